//! `libring.h` as compilers, linkers and foreign function interfaces see it. The programs that test
//! its behaviour are in `tests/c`.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::program::{Exit, Program};
use tests::skip::skip;

/// The exported symbols suffice: a caller needs no macro or inline function.
#[test]
fn a_program_runs_through_ctypes() {
    if !has_python_module("ctypes") {
        return skip("a_program_runs_through_ctypes", "no Python with ctypes");
    }
    assert_eq!(run_script("typed_ctypes.py").ok(), "ada is a countess\n");
}

#[test]
fn cffi_accepts_the_declarations() {
    if !has_python_module("cffi") {
        return skip("cffi_accepts_the_declarations", "no Python with cffi (pip install cffi)");
    }
    assert_eq!(run_script("typed_cffi.py").ok(), "ada is a countess\n");
}

/// Programs with ring buffers define `ring_put` and `ring_lock`.
#[test]
fn a_program_keeps_its_own_ring_names() {
    if !has_compiler() {
        return skip("a_program_keeps_its_own_ring_names", "no C compiler (cc)");
    }
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let source = root().join("tests/c/own_names.c");
    let dynamic_binary = dir.path().join("dynamic");
    // With `-rdynamic`, the program's symbols would replace equal ones inside the library.
    compile(&["cc", "-rdynamic"], &source, "c99", &dynamic_binary, (&libraries(), "ring"));

    let static_binary = dir.path().join("static");
    let mut link = compiler(&source, &static_binary);
    link.arg(libraries().join("libring.a")).args(["-s", "-lpthread", "-lm", "-ldl"]);
    let exit = run(link);
    assert_eq!(exit.code, Some(0), "{exit:#?}");

    for binary in [dynamic_binary, static_binary] {
        assert_eq!(run(Command::new(binary)).ok(), "1 lock, 1 put\n");
    }
}

#[test]
fn the_compiler_rejects_mistakes() {
    if !has_compiler() {
        return skip("the_compiler_rejects_mistakes", "no C compiler (cc)");
    }
    // A correct statement, its mistaken form, and a part of the diagnostic.
    let cases = [
        ("libring_op_free(libring_op_lock(\"a\"))", "libring_op_lock(\"a\")", "unused-result"),
        (
            "libring_set_int(NULL, LIBRING_LIMIT, 1)",
            "libring_set_int(NULL, LIBRING_PREFIX, 1)",
            "enum-conversion",
        ),
        (
            "libring_set_bytes(NULL, LIBRING_PREFIX, ring_text(\"1\"))",
            "libring_set_bytes(NULL, LIBRING_LIMIT, ring_text(\"1\"))",
            "enum-conversion",
        ),
    ];
    for (correct, mistaken, diagnostic) in cases {
        let accepted = compile_statement(correct);
        assert_eq!(accepted.code, Some(0), "{accepted:#?}");
        let rejected = compile_statement(mistaken);
        assert!(rejected.code == Some(1) && rejected.stderr.contains(diagnostic), "{rejected:#?}");
    }
}

fn has_python_module(name: &str) -> bool {
    let import = python().arg("-c").arg(format!("import {name}")).output();
    import.is_ok_and(|output| output.status.success())
}

fn run_script(name: &str) -> Exit {
    let mut command = python();
    let library = libraries().join("libring").with_extension(env::consts::DLL_EXTENSION);
    command.arg(root().join("tests/c").join(name)).arg(library);
    run(command)
}

fn python() -> Command {
    Command::new(env::var_os("RING_PYTHON").unwrap_or_else(|| "python3".into()))
}

fn has_compiler() -> bool {
    Command::new("cc").arg("--version").output().is_ok()
}

fn compile_statement(statement: &str) -> Exit {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let source = dir.path().join("statement.c");
    let text = format!("#include \"libring.h\"\nint main(void) {{ {statement}; }}\n");
    fs::write(&source, text).expect("the temporary directory can be written");
    let mut command = compiler(&source, &source.with_extension("o"));
    command.arg("-c");
    run(command)
}

fn compiler(source: &Path, output: &Path) -> Command {
    let mut command = Command::new("cc");
    command.args(["-std=c99", "-Wall", "-Wextra", "-Werror", "-I"]).arg(root().join("include"));
    command.arg(source).arg("-o").arg(output);
    command
}

/// A static link takes many seconds on cores that other tests share.
fn run(command: Command) -> Exit {
    let program = Program::spawn(command);
    let exit = program.exit_within(5 * WAIT_TIMEOUT);
    exit.unwrap_or_else(|| panic!("the program hangs:\n{}", program.output()))
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

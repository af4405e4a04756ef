//! Compiles and runs the C programs: those in `tests/c`, and the examples of `ring.h`. The module
//! `manual` has those of `libring.h`.
//!
//! Each program runs natively. With `RING_VALGRIND=some`, as in `make verify`, some also run under
//! valgrind, which must report no error and no leak. With `RING_VALGRIND=all` all of them do.

mod manual;
mod sans_io_host;

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::members::Members;
use tests::ports::Ports;
use tests::program::Program;
use tests::skip::{skip, skip_unless_linux};

/// A program under `tests/c`, its arguments, and whether `RING_VALGRIND=some` includes it.
struct Case {
    name: &'static str,
    arguments: &'static [&'static str],
    valgrind: bool,
}

/// Makes each program a test in the module `programs`.
macro_rules! programs {
    ($($name:ident: $arguments:expr, valgrind: $valgrind:literal;)*) => {
        mod programs {
            $(#[test]
            fn $name() {
                let name = stringify!($name);
                super::run_case(&super::Case { name, arguments: &$arguments, valgrind: $valgrind });
            })*
        }
    };
}

programs! {
    arguments: [], valgrind: true;
    backup: ["DIR"], valgrind: true;
    callback: [], valgrind: true;
    cancel: [], valgrind: false;
    close: [], valgrind: true;
    cluster: ["ADDRESS", "SECOND", "THIRD"], valgrind: false;
    drains: [], valgrind: false;
    ends: [], valgrind: true;
    errors: ["DIR", "ADDRESS"], valgrind: false;
    fork: [], valgrind: false;
    forked: ["DIR", "ADDRESS"], valgrind: false;
    jobs: [], valgrind: false;
    kv: ["DIR"], valgrind: false;
    leaving: ["ADDRESS", "SECOND"], valgrind: false;
    limits: [], valgrind: false;
    log: ["DIR", "ADDRESS"], valgrind: true;
    many: ["200"], valgrind: false;
    mirror: [], valgrind: true;
    one_done: ["DIR"], valgrind: true;
    opening: ["DIR", "ADDRESS"], valgrind: true;
    panic: [], valgrind: true;
    queue: [], valgrind: false;
    receiving: ["ADDRESS"], valgrind: true;
    requests: [], valgrind: true;
    sans: ["1", "2", "3", "4", "5"], valgrind: false;
    sans_calls: [], valgrind: false;
    sans_crashes: ["1", "10"], valgrind: false;
    sans_reopen: [concat!(env!("CARGO_MANIFEST_DIR"), "/formats/sans-io-1")], valgrind: false;
    secret: ["ADDRESS"], valgrind: false;
    sigpipe: ["ADDRESS"], valgrind: false;
    simulation: [], valgrind: false;
    streams: ["ADDRESS"], valgrind: true;
    taking: [], valgrind: true;
    topic: [], valgrind: false;
    transaction: [], valgrind: false;
    transport: [], valgrind: false;
    typed_calls: [], valgrind: true;
    typed_errors: [], valgrind: true;
    typed_iterators: [], valgrind: true;
    typed_job_results: [], valgrind: true;
    typed_jobs: [], valgrind: true;
    typed_loops: [], valgrind: true;
    typed_mirrors: [], valgrind: true;
    typed_simulation: [], valgrind: true;
    typed_taking: [], valgrind: true;
    typed_transactions: [], valgrind: true;
    typed_verdict: ["ADDRESS", "SECOND", "THIRD"], valgrind: false;
    url: [], valgrind: false;
    waiting: [], valgrind: true;
    watch: ["ADDRESS", "SECOND"], valgrind: false;
    work: [], valgrind: true;
}

fn run_case(case: &Case) {
    let test = format!("c::programs::{}", case.name);
    let needs = NEED_LINUX.iter().find(|(name, _)| *name == case.name);
    if needs.is_some_and(|(_, needs)| skip_unless_linux(&test, needs)) {
        return;
    }
    let Some(place) = Place::new(&test, Library::WithTestOps) else {
        return;
    };
    let binary = place.compile(&source(case.name), "c99", case.name);
    let binary = binary.to_string_lossy();
    place.run(case, &[&binary]);

    match env::var("RING_VALGRIND").as_deref() {
        Ok("all") => {}
        Ok("some") if case.valgrind => {}
        Ok("some") | Err(_) => return,
        Ok(other) => panic!("RING_VALGRIND={other}: expected `some` or `all`"),
    }
    if Command::new("valgrind").arg("--version").output().is_err() {
        return skip(&format!("{test} (valgrind)"), "valgrind is not installed");
    }
    place.run(case, &[VALGRIND, &[&*binary]].concat());
}

/// A write to a broken TLS connection from a thread of the C program raises no SIGPIPE.
#[test]
fn a_broken_secured_connection_is_no_signal() {
    let name = "a_broken_secured_connection_is_no_signal";
    let Some(place) = Place::new(name, Library::Plain) else {
        return;
    };
    let mut members = Members::new(1, 4).with_keys();
    members.start(0);
    members.wait_up(0);
    let binary = place.compile(&source("sigpipe_tls"), "c99", "sigpipe_tls");
    let keys = members.keys().join("clients/test");
    let words = [&*binary.to_string_lossy(), &members.address(0), &*keys.to_string_lossy()];
    let exit = Program::spawn(place.command(&words)).wait_exit();
    assert_eq!(exit.code, Some(0), "{exit:#?}");
}

/// The headers and the assertions on struct layouts compile as C and as C++, with all warnings.
#[test]
fn the_header_compiles_as_c_and_as_cpp() {
    let Some(place) = Place::new("the_header_compiles_as_c_and_as_cpp", Library::Plain) else {
        return;
    };
    let layout = source("layout");
    place.compile(&layout, "c11", "layout");
    let bare =
        place.write("bare.c", "#include \"ring.h\"\nint main(void) { return (int)ring_abi(); }\n");
    place.compile(&bare, "c99", "bare");
    let typed = "#include \"libring.h\"\nint main(void) { libring_op_free(libring_op_gc()); }\n";
    let typed = place.write("typed.c", typed);
    place.compile(&typed, "c99", "typed");
    if Command::new("c++").arg("--version").output().is_err() {
        return skip("the_header_compiles_as_c_and_as_cpp (C++)", "no C++ compiler");
    }
    for (from, name) in [(&layout, "layout-cpp"), (&bare, "bare-cpp"), (&typed, "typed-cpp")] {
        place.compile_with(&["c++", "-x", "c++"], from, "c++11", name);
    }
}

/// The library exports exactly the symbols in `ffi/exports.txt`.
#[test]
fn nothing_else_is_exported() {
    let name = "nothing_else_is_exported";
    if skip_unless_linux(name, "`nm -D`") {
        return;
    }
    if Command::new("nm").arg("--version").output().is_err() {
        return skip(name, "nm is not installed");
    }
    let Some(place) = Place::new(name, Library::Plain) else {
        return;
    };
    let mut nm = Command::new("nm");
    nm.args(["-D", "--defined-only", "-g"]).arg(place.libraries.join("libring.so"));
    let exit = Program::spawn(nm).wait_exit();
    let mut exported: Vec<&str> =
        exit.ok().lines().filter_map(|line| line.split_whitespace().last()).collect();
    exported.sort_unstable();
    let listed: Vec<&str> = include_str!("../../ffi/exports.txt").lines().collect();
    assert_eq!(exported, listed);
    for symbol in exported {
        assert!(symbol.starts_with("ring_") || symbol.starts_with("libring_"), "{symbol}");
    }
}

#[test]
fn the_program_in_the_header_works() {
    let Some(place) = Place::new("the_program_in_the_header_works", Library::Plain) else {
        return;
    };
    let (_, page) = HEADER.split_once("@code\n").expect("the header's page has a program");
    let (page, _) = page.split_once(" * @endcode").expect("the program has an end");
    let page: Vec<&str> = page.lines().map(|l| l.trim_start_matches(" *")).collect();
    let page = format!(
        "#include <stdio.h>\n#include <string.h>\n#include \"ring.h\"\n{}\nint main(void) {{ return \
         example(); }}\n",
        page.join("\n")
    );
    let page = place.compile(&place.write("page.c", &page), "c99", "page");
    assert_eq!(
        Program::spawn(place.command(&[&*page.to_string_lossy()])).wait_exit().ok(),
        "countess\n"
    );
}

/// Runs the examples of what only `ring.h` has.
#[test]
fn the_examples_print_their_results() {
    let Some(place) = Place::new("the_examples_print_their_results", Library::Plain) else {
        return;
    };
    let run = |name: &str| {
        let source = root().join("bindings/c/examples").join(name).with_extension("c");
        let binary = place.compile(&source, "c99", name);
        Program::spawn(place.command(&[&*binary.to_string_lossy()])).wait_exit().ok().to_owned()
    };
    assert_eq!(run("backup").lines().next_back(), Some("RING_OK"));
    assert_eq!(run("simulation"), "written without m2\n");
}

/// `operations.c` has each operation of the header, in C and in C++.
#[test]
fn every_operation_has_an_example() {
    let name = "every_operation_has_an_example";
    let Some(place) = Place::new(name, Library::Plain) else {
        return;
    };
    let source = source("operations");
    let text = fs::read_to_string(&source).expect("the example is committed");
    let operations = HEADER.lines().filter_map(|line| {
        line.strip_prefix("#define ").filter(|line| line.starts_with("RING_OP_"))?.split(' ').next()
    });
    let missing: Vec<&str> = operations.filter(|operation| !text.contains(operation)).collect();
    assert!(missing.is_empty(), "without an example: {missing:?}");
    let mut binaries = vec![place.compile(&source, "c99", "operations")];
    if Command::new("c++").arg("--version").output().is_ok() {
        let cpp = place.compile_with(&["c++", "-x", "c++"], &source, "c++11", "operations-cpp");
        binaries.push(cpp);
    } else {
        skip("every_operation_has_an_example (C++)", "no C++ compiler");
    }
    for binary in binaries {
        let exit = Program::spawn(place.command(&[&*binary.to_string_lossy()])).wait_exit();
        assert!(exit.ok().ends_with("all done\n"), "{exit:#?}");
    }
}

/// Runs the example of a request with streams in two processes, with short texts and with texts
/// that far exceed the processes' stream buffers.
#[test]
fn a_stream_goes_through_two_processes_and_back() {
    let Some(place) = Place::new("a_stream_goes_through_two_processes_and_back", Library::Plain)
    else {
        return;
    };
    let upper = place.compile(&root().join("bindings/c/examples/upper.c"), "c99", "upper");
    let upper = upper.to_string_lossy();
    let ports = Ports::reserve(1);
    let texts = [String::new(), String::from("hello\n"), "a line of a long text\n".repeat(400_000)];
    let count = texts.len().to_string();
    let server = Program::spawn(place.command(&[&*upper, "serve", &ports.address(0), &count]));
    drop(server.wait_line("ready"));
    for text in &texts {
        let from = place.write("text", text);
        let from = fs::File::open(from).expect("just written");
        let call = place.command(&[&*upper, "call", &ports.address(0)]);
        let exit = Program::spawn_with_input(call, from.into()).wait_exit();
        assert!(exit.ok() == text.to_uppercase(), "{} bytes came back", exit.ok().len());
    }
    assert_eq!(server.wait_exit().code, Some(0), "the server exited cleanly");
}

/// A directory for programs, and the library that they are linked with.
struct Place {
    dir: TempDir,
    library: Library,
    libraries: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Library {
    /// The library as it is shipped.
    Plain,
    /// The library with the extra operations that only tests use.
    WithTestOps,
}

impl Place {
    /// Returns `None` and records a skip if there is no C compiler.
    fn new(test: &str, library: Library) -> Option<Self> {
        if Command::new("cc").arg("--version").output().is_err() {
            skip(test, "no C compiler (cc)");
            return None;
        }
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        Some(Self { dir, libraries: libraries(), library })
    }

    fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.dir.path().join(name);
        fs::write(&path, text).expect("the temporary directory can be written");
        path
    }

    fn compile(&self, from: &Path, standard: &str, name: &str) -> PathBuf {
        self.compile_with(&["cc"], from, standard, name)
    }

    fn compile_with(&self, compiler: &[&str], from: &Path, standard: &str, name: &str) -> PathBuf {
        let binary = self.dir.path().join(name);
        compile(compiler, from, standard, &binary, (&self.libraries, self.library.name()));
        binary
    }

    fn command(&self, words: &[&str]) -> Command {
        let (first, rest) = words.split_first().expect("a program");
        let mut command = Command::new(first);
        command.args(rest).current_dir(self.dir.path());
        command
    }

    fn run(&self, case: &Case, words: &[&str]) {
        let ports = Ports::reserve(3);
        let data = tempfile::tempdir().expect("the temporary directory can be written");
        let mut command = self.command(words);
        command.args(case.arguments.iter().map(|argument| match *argument {
            "DIR" => data.path().join("data").to_string_lossy().into_owned(),
            "ADDRESS" => ports.address(0),
            "SECOND" => ports.address(1),
            "THIRD" => ports.address(2),
            argument => argument.to_owned(),
        }));
        // These programs compute for many seconds, on cores that they share with other tests.
        let program = Program::spawn(command);
        let exit = program.exit_within(10 * WAIT_TIMEOUT);
        let exit = exit.unwrap_or_else(|| panic!("{} hangs:\n{}", case.name, program.output()));
        assert_eq!(exit.code, Some(0), "{}: {exit:#?}", case.name);
    }
}

impl Library {
    /// The name for the linker.
    fn name(self) -> &'static str {
        match self {
            Self::Plain => "ring",
            Self::WithTestOps => "ring_test_ops",
        }
    }
}

fn source(name: &str) -> PathBuf {
    root().join("tests/c").join(name).with_extension("c")
}

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

/// The programs that run only on Linux, and what each needs.
const NEED_LINUX: [(&str, &str); 4] = [
    ("backup", "unnamed semaphores"),
    ("ends", "thread barriers"),
    ("forked", "a shared port"),
    ("many", "/proc"),
];

const VALGRIND: &[&str] = &[
    "valgrind",
    "--quiet",
    "--leak-check=full",
    "--show-leak-kinds=definite,indirect,possible",
    "--errors-for-leak-kinds=definite,indirect,possible",
    "--error-exitcode=9",
    "--fair-sched=try",
    // Core is optimized in a debug build too.
    concat!("--suppressions=", env!("CARGO_MANIFEST_DIR"), "/../bindings/c/ring.supp"),
];

const HEADER: &str = include_str!("../../include/ring.h");

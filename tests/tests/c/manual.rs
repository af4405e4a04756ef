//! Runs the examples of `libring.h`, and checks the C code of the manual and the README.

use std::env;
use std::fs;
use std::process::Command;

use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::Program;
use tests::skip::skip;

use super::{HEADER, Library, Place, VALGRIND, root};

/// Each example, and its output.
const EXAMPLES: [(&str, &str); 13] = [
    ("kv.c", "apple is red\npear is green\nplum is blue\n"),
    ("lock.c", "part 1, with token 1\npart 2, with token 1\nthe backup is recorded\n"),
    ("loop.c", "theme is dark\n"),
    ("members.c", "b has joined\na\nb\n"),
    ("mirror.c", "search is on\n"),
    ("owned.cpp", "countess\n"),
    ("pipeline.c", "HELLO\nWORLD\n"),
    ("pool.c", "remind ada\nwelcome ada\n"),
    ("queue.c", "attempt 1: welcome\n"),
    ("quick.c", "ada: countess\n"),
    ("request.c", "hello, Ada\n"),
    ("take.c", "mails: welcome\nalerts: disk full\n"),
    ("transfer.c", "the balance is too low\n70 left\n"),
];

#[test]
fn the_examples_work_as_cpp() {
    let name = "the_examples_work_as_cpp";
    if Command::new("c++").arg("--version").output().is_err() {
        return skip(name, "no C++ compiler");
    }
    if let Some(place) = Place::new(name, Library::Plain) {
        run_examples(&place, &["c++", "-x", "c++"], "c++17", &[]);
    }
}

/// With `RING_OPTIMIZED_LIB_DIR`, as in `make verify`, valgrind also runs them on that library.
#[test]
fn the_examples_work_as_c11() {
    let Some(mut place) = Place::new("the_examples_work_as_c11", Library::Plain) else {
        return;
    };
    run_examples(&place, &["cc"], "c11", &[]);

    let Ok(optimized) = env::var("RING_OPTIMIZED_LIB_DIR") else { return };
    if Command::new("valgrind").arg("--version").output().is_err() {
        return skip("the_examples_work_as_c11 (valgrind)", "valgrind is not installed");
    }
    // Cargo puts the debug library on this path, which takes precedence over a program's own.
    let search = format!("LD_LIBRARY_PATH={optimized}");
    place.libraries = optimized.into();
    let wrapper = [&["env", &*search], VALGRIND].concat();
    run_examples(&place, &["cc"], "c11", &wrapper);
}

/// A block has declarations of the headers, whole structs of `ring.h`, or parts of one example with
/// `// ...` between them.
#[test]
fn each_block_comes_from_a_header_or_an_example() {
    let headers = without_spaces(&[HEADER, TYPED_HEADER].concat());
    let headers = headers.replace("structlibring_", "libring_").replace("enumlibring_", "libring_");
    let is_declared = |declaration: &str| {
        [';', '{'].iter().any(|end| headers.contains(&format!("{declaration}{end}")))
    };
    let read = |file| fs::read_to_string(root().join(DIRECTORY).join(file)).expect("an example");
    let files = EXAMPLES.iter().map(|(file, _)| *file).chain(["example.h", "sans_io_host.c"]);
    let examples: Vec<String> = files.map(|file| without_spaces(&read(file))).collect();
    let structs = without_spaces(include_str!("../../../include/ring.cdef.h"));
    let is_struct =
        |text: &str| text.starts_with("typedef struct") && structs.contains(&without_spaces(text));
    for block in [blocks(MANUAL, "c"), blocks(MANUAL, "cpp"), blocks(SANS_IO, "c")].concat() {
        let code = without_spaces(block);
        let is_source = |example: &String| code.split("//...").all(|part| example.contains(part));
        let is_current = examples.iter().any(is_source)
            || code.split_terminator(';').all(is_declared)
            || block.split("\n\n").all(is_struct);
        assert!(is_current, "this block is in no example and no header:\n{block}");
    }
}

/// The manual must suffice without the header. The site generates its tables of constructors.
#[test]
fn the_manual_has_every_function_and_field() {
    let symbols = include_str!("../../../ffi/exports.txt").lines();
    for name in symbols.filter_map(|symbol| symbol.strip_prefix("libring_")) {
        let is_listed = MANUAL.contains(&format!(" libring_{name}("))
            || TYPED_HEADER.contains(&format!("libring_op_t *libring_{name}("));
        assert!(is_listed, "the manual lacks libring_{name}");
    }

    let mut structs = 0;
    for text in include_str!("../../../include/libring.cdef.h").split("typedef struct libring_") {
        let Some(name) = text.lines().next().and_then(|line| line.strip_suffix("_t {")) else {
            continue;
        };
        let row = MANUAL.lines().find(|line| line.starts_with(&format!("| `{name}` |")));
        let row = row.unwrap_or_else(|| panic!("the manual lacks libring_{name}_t"));
        let lines = text.lines().take_while(|line| !line.starts_with('}'));
        for field in lines.filter_map(|line| line.strip_suffix(';')?.rsplit([' ', '*']).next()) {
            let is_listed = match field.strip_suffix("_len") {
                Some(data) => row.contains(&format!("`{data}`°")),
                None if field.ends_with("_count") => MANUAL.contains(&format!("`{field}`")),
                None => field == "internal" || row.contains(&format!("`{field}`")),
            };
            assert!(is_listed, "the manual lacks `{field}` of libring_{name}_t");
        }
        structs += 1;
    }
    assert!(structs > 0, "the header's structs were not found");
}

#[test]
fn the_sans_io_page_has_every_function_flag_input_and_effect() {
    let symbols = include_str!("../../../ffi/exports.txt").lines();
    for name in symbols.filter(|symbol| symbol.contains("ring_core_")) {
        assert!(SANS_IO.contains(&format!(" {name}(")), "the page lacks {name}");
    }
    let constants =
        HEADER.lines().filter_map(|line| line.strip_prefix("#define ")?.split_once(' '));
    for (name, _) in constants.filter(|(name, _)| *name != "RING_IN_USE") {
        if ["RING_CORE_", "RING_IN_", "RING_FX_"].iter().any(|prefix| name.starts_with(prefix)) {
            assert!(SANS_IO.contains(&format!("`{name}`")), "the page lacks {name}");
        }
    }
}

/// Runs the page's commands, with this test's libraries instead of the checkout's.
#[test]
fn the_quick_start_runs_as_printed() {
    let Some(place) = Place::new("the_quick_start_runs_as_printed", Library::Plain) else {
        return;
    };
    place.write("quick.c", blocks(MANUAL, "c")[0]);
    let commands = blocks(MANUAL, "sh").concat();
    let (_, commands) = commands.split_once("-p ring-ffi\n").expect("the library is built first");
    let (commands, expected) = commands.split_once(" # ").expect("the page shows the output");
    let libraries = place.libraries.display();
    let commands = commands
        .replace("-Ltarget/release", &format!("-L{libraries}"))
        .replace("$PWD/target/release", &libraries.to_string())
        .replace("-Iinclude", &format!("-I{}", root().join("include").display()));
    assert_eq!(output(&place, &["sh", "-ec", &commands]), expected);
}

/// `tests/packages/all` compiles it with the README's command, which needs an installation.
#[test]
fn the_program_of_the_readme_works() {
    let Some(place) = Place::new("the_program_of_the_readme_works", Library::Plain) else {
        return;
    };
    let source = place.write("hello.c", &blocks(include_str!("../../../README.md"), "c").concat());
    let binary = place.compile(&source, "c11", "hello");
    assert_eq!(output(&place, &[&binary.to_string_lossy()]), "stored\n");
}

/// Compiles each example, and runs it under the command `wrapper`, which may be empty.
fn run_examples(place: &Place, compiler: &[&str], standard: &str, wrapper: &[&str]) {
    // Only `kv.c` connects to this member. The others ignore their argument.
    let mut members = Members::new(1, 4);
    members.start(0);
    members.wait_up(0);
    let address = members.address(0);
    for (file, expected) in EXAMPLES {
        if file.ends_with(".cpp") && !standard.starts_with("c++") {
            continue;
        }
        let source = root().join(DIRECTORY).join(file);
        let binary = place.compile_with(compiler, &source, standard, &file.replace('.', "-"));
        let printed = output(place, &[wrapper, &[&*binary.to_string_lossy(), &*address]].concat());
        let mut lines: Vec<&str> = printed.split_inclusive('\n').collect();
        if file == "pool.c" {
            lines.sort_unstable(); // records finish in any order
        }
        assert_eq!(lines.concat(), expected, "{file}");
    }
}

fn output(place: &Place, words: &[&str]) -> String {
    let program = Program::spawn(place.command(words));
    let exit = program.exit_within(5 * WAIT_TIMEOUT);
    exit.unwrap_or_else(|| panic!("{words:?} hangs:\n{}", program.output())).ok().to_owned()
}

/// The code blocks of a page in one language.
fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let all = page.split("```").skip(1).step_by(2);
    all.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect()
}

fn without_spaces(code: &str) -> String {
    code.split_whitespace().collect()
}

const DIRECTORY: &str = "bindings/c/examples";
const MANUAL: &str = include_str!("../../../docs/reference/c.md");
const SANS_IO: &str = include_str!("../../../docs/reference/sans-io.md");
const TYPED_HEADER: &str = include_str!("../../../include/libring.h");

//! Checks that `include/ring.h` and the packages' tables of errors match the sources, and that
//! `exports.txt` matches both headers.

mod generate;
#[path = "../src/header/status.rs"]
#[allow(dead_code, non_camel_case_types, unreachable_pub, reason = "a module of the library")]
mod status;
#[path = "../src/header/status_table.rs"]
mod status_table;

use std::collections::BTreeSet;
use std::fs;

use cbindgen::Config;

use self::generate::{check_fresh, root, run_cbindgen, source};
use self::status_table::STATUSES;

#[test]
fn the_header_is_fresh() {
    let header = header();
    let declarations = declarations(&header);
    let includes = [("include/ring.h", header), ("include/ring.cdef.h", declarations)];
    for (name, made) in includes.into_iter().chain(error_tables()) {
        check_fresh(name, &made);
    }
}

#[test]
fn the_list_of_exports_is_what_the_header_declares() {
    let listed = include_str!("../exports.txt").lines().map(String::from).collect();
    let header = header() + &fs::read_to_string(root().join("include/libring.h")).unwrap();
    let mut declared = BTreeSet::new();
    for declaration in header.split("\nRING_API").skip(1) {
        let name = declaration.split_once('(').and_then(|(left, _)| left.rsplit([' ', '*']).next());
        declared.insert(name.expect("a declaration has a name").to_owned());
    }
    assert_eq!(declared, listed);
}

#[test]
fn every_status_of_the_header_has_a_row() {
    let source = include_str!("../src/header/status.rs");
    let codes = STATUSES.iter().map(|status| -status.code);
    assert!(codes.eq((0..).take(source.matches(": ring_status_t = ").count())));
}

/// Returns the files of the packages that list the status codes, with fresh lists.
fn error_tables() -> [(&'static str, String); 2] {
    let (mut union, mut classes) = (String::new(), String::new());
    for status in STATUSES.iter().filter(|status| status.code != 0) {
        let symbol = status.symbol.trim_end_matches('\0');
        union += &format!("\n  | '{symbol}'");
        classes.extend(status.python.map(|class| format!("\n    lib.{symbol}: {class},")));
    }
    let replace = |name: &'static str, start: &str, list: String, end: &str| {
        let text = fs::read_to_string(root().join(name)).expect("the file is committed");
        let (head, rest) = text.split_once(start).expect("the file has the list");
        let (_, tail) = rest.split_once(end).expect("the list has an end");
        (name, format!("{head}{start}{list}{end}{tail}"))
    };
    [
        replace("bindings/node/errors.d.ts", "export type ErrorCode =", union, ";"),
        replace("bindings/python/src/libring/_errors.py", "type[RingError]]] = {", classes, "\n}"),
    ]
}

fn header() -> String {
    let types = [
        "header/status",
        "header/args",
        "header/types/mod",
        "header/sans_io",
        "header/keys",
        "header/topic",
        "header/work",
        "header/job",
        "header/mirror",
        "header/backup",
    ];
    let exports = [
        "export/abi",
        "header/limits",
        "export/limits",
        "export/url",
        "export/cq",
        "export/node",
        "export/run",
        "export/read_cache",
        "export/receiving",
        "export/mirror",
        "export/backup",
        "header/transport",
        "export/transport",
        "export/sans_io",
        "header/simulation",
        "export/simulation",
    ];
    let text = run_cbindgen(config(), types.into_iter().chain(exports).map(source));
    let end = text.rfind("#ifdef __cplusplus").expect("the end of extern \"C\"");
    let (head, tail) = text.split_at(end);
    format!("{head}{}\n{tail}", include_str!("../src/header/trailer.txt"))
}

/// Returns the header's constants, structs and function declarations, without comments, directives
/// or inline functions.
fn declarations(header: &str) -> String {
    let (_, body) = header.split_once("#ifndef RING_H").expect("the header has a guard");
    let inline =
        include_str!("../src/header/trailer.txt").lines().next().expect("it has a first line");
    let (body, _) = body.split_once(inline).expect("inline functions follow the others");
    format!("{DECLARATIONS}{}", generate::declarations(body))
}

const DECLARATIONS: &str = "/* Made from ring.h by `make header`: only its constants, structs and \
functions, for tools\n * that read C declarations, such as Python's cffi. Not for C compilers. \
*/\n";

fn config() -> Config {
    Config {
        header: Some(include_str!("../src/header/guide.txt").trim_end().into()),
        include_guard: Some("RING_H".into()),
        sys_includes: vec!["stddef.h".into(), "stdint.h".into(), "string.h".into()],
        after_includes: Some("\n#ifndef RING_API\n#define RING_API\n#endif".into()),
        ..generate::config()
    }
}

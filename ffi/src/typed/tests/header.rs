//! Generates `libring.h`. cbindgen does not expand macros, so it reads the constructors and options
//! as declarations that are rendered from their tables. `docs/site/hooks/tables.py` parses their
//! comments in the header.

use std::fs;

use cbindgen::{Config, Style};

use super::GROUPS;
use super::generate::{self, check_fresh, declarations, run_cbindgen, source};
use crate::typed::arguments::C_TYPES;
use crate::typed::constructors::{Constructor, NO_CODE, Parameter};
use crate::typed::options::{BYTES_SETTINGS, INT_SETTINGS, Kind, Setting};

#[test]
fn the_typed_header_is_fresh() {
    let header = header();
    check_fresh("include/libring.h", &header);

    let (_, body) = header.split_once(PROLOGUE).unwrap();
    let (body, _) = body.rsplit_once("#ifdef __cplusplus").unwrap();
    let bare = declarations(&body.replace("LIBRING_MUST_USE", ""));
    check_fresh("include/libring.cdef.h", &format!("{DECLARATIONS}{bare}"));
}

fn header() -> String {
    let mut rendered = enumeration("int", INT_SETTINGS) + &enumeration("bytes", BYTES_SETTINGS);
    for (heading, rows) in GROUPS {
        rendered += &comment(heading);
        rendered.extend(rows.iter().copied().map(declaration));
    }
    let directory = tempfile::tempdir().unwrap();
    let tables = directory.path().join("tables.rs");
    fs::write(&tables, rendered).unwrap();

    let mut config = Config {
        header: Some(include_str!("../guide.txt").trim_end().into()),
        include_guard: Some("LIBRING_H".into()),
        sys_includes: vec!["stdbool.h".into()],
        includes: vec!["ring.h".into()],
        after_includes: Some(PROLOGUE.into()),
        style: Style::Both,
        ..generate::config()
    };
    config.function.must_use = Some("LIBRING_MUST_USE".into());
    let mut header = run_cbindgen(config, MODULES.into_iter().map(source).chain([tables]));
    // cbindgen keeps only doc comments, so a heading arrives in that of its first constructor.
    for (heading, _) in GROUPS {
        header =
            header.replace(&format!("/**\n * {heading}\n"), &format!("/* {heading} */\n\n/**\n"));
    }
    // Rust has only pointers to functions. A function type can also declare a callback.
    header
        .replace("(*libring_callback_t)", "libring_callback_t")
        .replace("libring_callback_t callback", "libring_callback_t *callback")
}

fn enumeration(kind: &str, settings: &[&Setting]) -> String {
    let variants: String = settings.iter().copied().map(variant).collect();
    format!(
        "/// The options of libring_set_{kind}().\n\
         #[repr(C)] pub enum libring_{kind}_option_t {{ {variants} }}\n"
    )
}

fn variant(setting: &Setting) -> String {
    let values = if matches!(setting.kind, Kind::Switch) {
        "/// 0 or 1.\n"
    } else if matches!(setting.kind, Kind::Limit | Kind::Timeout | Kind::Wait) {
        "/// May be LIBRING_FOREVER.\n"
    } else {
        ""
    };
    format!("{}{values}{} = {},\n", comment(setting.doc), setting.name, setting.number)
}

fn declaration(row: &Constructor) -> String {
    let parameters = list(row.parameters.iter().map(|it| format!("{}: {}", it.name, type_of(it))));
    let options = list(row.accepted().map(|it| it.setting.name.into()));
    let mut doc = comment(row.doc);
    for (label, text) in [("Options", options), ("Result", results(row))] {
        if !text.is_empty() {
            doc += &comment(&format!("{label}: {text}."));
        }
    }
    format!(
        "{doc}#[must_use] #[unsafe(no_mangle)]\n\
         pub extern \"C\" fn {}({parameters}) -> *mut libring_op_t {{}}\n",
        row.name
    )
}

fn type_of(parameter: &Parameter) -> &'static str {
    C_TYPES.iter().find(|(kind, _)| *kind == parameter.kind).unwrap().1
}

fn results(row: &Constructor) -> String {
    let fields = row.shape.fields();
    match row.step {
        Some(_) if row.code == NO_CODE => "only a step".into(),
        Some(_) if fields.is_empty() => "also a step".into(),
        Some(_) => format!("{fields}; also a step"),
        None if row.shape.has_many() => format!("many: {fields}"),
        None => fields.into(),
    }
}

/// Wraps text as a doc comment.
fn comment(text: &str) -> String {
    let mut lines = vec![String::from("///")];
    for word in text.split_whitespace() {
        match lines.last_mut().filter(|line| line.len() + word.len() < 96) {
            Some(line) => *line += &format!(" {word}"),
            None => lines.push(format!("/// {word}")),
        }
    }
    lines.join("\n") + "\n"
}

fn list(elements: impl Iterator<Item = String>) -> String {
    elements.collect::<Vec<_>>().join(", ")
}

const MODULES: [&str; 12] = [
    "header/typed_status",
    "typed/types",
    "typed/operation",
    "typed/iterator",
    "typed/event_loop",
    "typed/transaction",
    "typed/export/node",
    "typed/export/blocking",
    "typed/export/event_loop",
    "typed/export/values",
    "typed/export/mirror",
    "typed/export/sans_io",
];
const PROLOGUE: &str = "
#ifdef __GNUC__
#define LIBRING_MUST_USE __attribute__((warn_unused_result))
#else
#define LIBRING_MUST_USE
#endif";
const DECLARATIONS: &str = "/* Made from libring.h by `make header`, for tools that read C \
declarations, such as Python's cffi.\n * Read ring.cdef.h first. Not for C compilers. */\n";

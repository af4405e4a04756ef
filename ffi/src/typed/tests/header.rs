//! Generates `libring.h` and the tables of the manual. cbindgen does not expand macros, so it reads
//! the constructors and options as declarations that are rendered from their tables.

use std::fs;

use cbindgen::{Config, Style};

use super::generate::{self, check_fresh, declarations, root, run_cbindgen, source};
use super::{GROUPS, constructors};
use crate::typed::arguments::C_TYPES;
use crate::typed::constructors::keys::EXPIRY;
use crate::typed::constructors::topics::PROC_OPTIONS;
use crate::typed::constructors::{Constructor, NO_CODE, Parameter};
use crate::typed::options::{Accepted, BYTES_SETTINGS, HEADER, INT_SETTINGS, Kind, Setting};

#[test]
fn the_typed_header_is_fresh() {
    let header = header();
    check_fresh("include/libring.h", &header);

    let (_, body) = header.split_once(PROLOGUE).unwrap();
    let (body, _) = body.rsplit_once("#ifdef __cplusplus").unwrap();
    let bare = declarations(&body.replace("LIBRING_MUST_USE", ""));
    check_fresh("include/libring.cdef.h", &format!("{DECLARATIONS}{bare}"));
}

#[test]
fn the_reference_in_the_manual_is_fresh() {
    let page = fs::read_to_string(root().join(MANUAL)).unwrap();
    let (prose, _) = page.split_once(MARKER).expect("the manual has the marker");
    check_fresh(MANUAL, &format!("{prose}{MARKER}{}", tables()));
}

fn header() -> String {
    let mut rendered = enumeration("int", INT_SETTINGS) + &enumeration("bytes", BYTES_SETTINGS);
    rendered.extend(constructors().map(declaration));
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
    let header = run_cbindgen(config, MODULES.into_iter().map(source).chain([tables]));
    // Rust has only pointers to functions. A function type can also declare a callback.
    header
        .replace("(*libring_callback_t)", "libring_callback_t")
        .replace("libring_callback_t callback", "libring_callback_t *callback")
}

fn enumeration(kind: &str, settings: &[&Setting]) -> String {
    let variant = |it: &&Setting| format!("{}{} = {},\n", comment(it.doc), it.name, it.number);
    let variants: String = settings.iter().map(variant).collect();
    format!(
        "/// The options of libring_set_{kind}().\n\
         #[repr(C)] pub enum libring_{kind}_option_t {{ {variants} }}\n"
    )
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

fn tables() -> String {
    let mut text = String::new();
    for (heading, rows) in GROUPS {
        text += &format!("\n### {heading}\n\n| constructor | options | result |\n|---|---|---|\n");
        text.extend(rows.iter().copied().map(table_row));
    }
    text += "\n### Options\n\n| option | meaning |\n|---|---|\n";
    for (name, group) in OPTION_GROUPS {
        text += &format!("| {name} | {} |\n", option_names(group));
    }
    for setting in INT_SETTINGS.iter().chain(BYTES_SETTINGS) {
        let value = match (setting.kind, BYTES_SETTINGS.contains(setting)) {
            (_, true) => " (bytes)",
            (Kind::Switch, _) => " (switch)",
            (Kind::Limit | Kind::Timeout | Kind::Wait, _) => " (or forever)",
            (_, false) => "",
        };
        text += &format!("| {}{value} | {} |\n", short_name(setting), setting.doc.trim());
    }
    text
}

fn table_row(row: &Constructor) -> String {
    let parameters = list(row.parameters.iter().map(|it| match type_of(it) {
        "*const c_char" => format!("\"{}\"", it.name),
        "u32" | "u64" | "i64" | "usize" => format!("#{}", it.name),
        _ => it.name.into(),
    }));
    let options = row.options.iter().map(|group| {
        let names = option_names(group);
        let known = OPTION_GROUPS.iter().find(|(_, known)| option_names(known) == names);
        known.map_or(names, |(name, _)| (*name).into())
    });
    let name = row.name.trim_start_matches("libring_op_");
    let mark = if row.timeout.is_none() { "†" } else { "" };
    format!(
        "| `{name}({parameters})`{mark}<br>{} | {} | {} |\n",
        row.doc.trim(),
        list(options),
        results(row)
    )
}

fn option_names(group: &[Accepted]) -> String {
    list(group.iter().map(|it| short_name(it.setting)))
}

fn short_name(setting: &Setting) -> String {
    if setting == HEADER {
        "headers".into()
    } else {
        format!("`{}`", setting.name.trim_start_matches("LIBRING_"))
    }
}

fn list(elements: impl Iterator<Item = String>) -> String {
    elements.collect::<Vec<_>>().join(", ")
}

/// The groups of options that the manual names, because many constructors have them.
const OPTION_GROUPS: [(&str, &[Accepted]); 2] =
    [("expiry", EXPIRY), ("proc options", PROC_OPTIONS)];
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
const MANUAL: &str = "docs/reference/c.md";
const MARKER: &str = "<!-- `make header` generates the rest of this page. -->\n";
const PROLOGUE: &str = "
#ifdef __GNUC__
#define LIBRING_MUST_USE __attribute__((warn_unused_result))
#else
#define LIBRING_MUST_USE
#endif";
const DECLARATIONS: &str = "/* Made from libring.h by `make header`, for tools that read C \
declarations, such as Python's cffi.\n * Read ring.cdef.h first. Not for C compilers. */\n";

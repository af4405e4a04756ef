//! What the generators of `ring.h` and `libring.h` share.

use std::path::{Path, PathBuf};
use std::{env, fs};

use cbindgen::{Builder, Config, DocumentationStyle, Language, Style};

/// The workspace. Two packages, at different depths, compile this file.
pub(crate) fn root() -> PathBuf {
    let mut directories = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    directories.find(|it| it.join("Cargo.lock").exists()).expect("a workspace").into()
}

/// Checks that a file of the repository has this text, or writes it for `make header`.
pub(crate) fn check_fresh(name: &str, made: &str) {
    let place = root().join(name);
    if env::var_os("RING_WRITE_HEADER").is_some() {
        fs::write(&place, made).expect("the file can be written");
    }
    let found = fs::read_to_string(&place).expect("the file is committed");
    assert!(found == made, "{name} does not match the sources: run `make header`");
}

/// The settings of both headers.
pub(crate) fn config() -> Config {
    let mut config = Config {
        language: Language::C,
        cpp_compat: true,
        no_includes: true,
        style: Style::Type,
        usize_is_size_t: true,
        documentation_style: DocumentationStyle::Doxy,
        line_length: 110,
        tab_width: 2,
        ..Config::default()
    };
    config.function.prefix = Some("RING_API".into());
    config
}

pub(crate) fn source(module: &str) -> PathBuf {
    root().join(format!("ffi/src/{module}.rs"))
}

pub(crate) fn run_cbindgen(config: Config, files: impl Iterator<Item = PathBuf>) -> String {
    let builder = files.fold(Builder::new().with_config(config), Builder::with_src);
    let mut text = Vec::new();
    builder.generate().expect("cbindgen understands the sources").write(&mut text);
    String::from_utf8(text).expect("a header is text")
}

/// Returns the constants, structs and function declarations in a part of a header, without comments
/// or directives.
pub(crate) fn declarations(body: &str) -> String {
    let mut bare = String::new();
    for part in body.split("/*") {
        bare.push_str(part.split_once("*/").map_or(part, |(_, code)| code));
    }
    let mut made = String::new();
    for line in bare.lines() {
        let line = line.split("//").next().unwrap_or_default().trim_end();
        let line = line.strip_prefix("RING_API").map_or(line, str::trim_start);
        let is_constant = || {
            let words: Vec<&str> = line.split(' ').collect();
            matches!(*words, ["#define", name, value]
                if name.contains("RING_") && value.parse::<i64>().is_ok())
        };
        if line.is_empty() || line == "extern \"C\" {" || line.starts_with('#') && !is_constant() {
            continue;
        }
        made.push_str(line);
        made.push('\n');
    }
    made
}

//! Finds declarations and their uses in source files. It relies on the layout of rustfmt.

use std::fs;
use std::path::Path;

/// A source file without its comments and unit tests.
pub(super) struct File {
    /// The path, from the root of the repository.
    pub(super) path: String,
    text: String,
}

/// The files in a folder and below it, apart from those of tests.
pub(super) fn files(folder: &str) -> Vec<File> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join(folder)).expect("the folder exists") {
        let name = entry.expect("the folder can be read").file_name();
        let path = format!("{folder}/{}", name.display());
        if name.to_string_lossy().starts_with("test") {
            continue;
        } else if root.join(&path).is_dir() {
            found.extend(files(&path));
        } else if path.ends_with(".rs") {
            let text = fs::read_to_string(root.join(&path)).expect("the file can be read");
            found.push(File::new(path, &text));
        }
    }
    found
}

impl File {
    fn new(path: String, text: &str) -> Self {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
        Self { path, text: lines.flat_map(|line| [line, "\n"]).collect() }
    }

    /// Each public enum, with the text of its variants.
    pub(super) fn enums(&self) -> impl Iterator<Item = (&str, &str)> {
        self.items("\npub enum ").map(|item| (first_word(item), item))
    }

    /// The public methods of a type.
    pub(super) fn methods_of(&self, name: &str) -> Vec<&str> {
        let start = format!("\nimpl {name} {{");
        let lines = self.items(&start).flat_map(str::lines);
        let methods = lines.filter_map(|line| line.strip_prefix("    pub ")?.split_once("fn "));
        methods.map(|(_, rest)| first_word(rest)).collect()
    }

    /// Whether the file has this text, if white space is ignored.
    pub(super) fn has(&self, text: &str) -> bool {
        self.text.split_whitespace().collect::<String>().contains(text)
    }

    /// Whether an expression builds this variant of an enum of core. Patterns do not count.
    pub(super) fn builds(&self, name: &str, variant: &str) -> bool {
        let Some(name) = self.local_name(name) else { return false };
        // A variant that is `#[non_exhaustive]` is built by a function of the same name, and `ALL`
        // lists every variant.
        [variant, &snake_case(variant), "ALL"].iter().any(|variant| {
            let path = format!("{name}::{variant}");
            self.text.match_indices(&path).any(|(at, _)| {
                let (before, after) = (&self.text[..at], &self.text[at + path.len()..]);
                !before.ends_with(is_in_word)
                    && !after.starts_with(is_in_word)
                    && !is_pattern(before, after)
            })
        })
    }

    /// The name under which the file has imported an item of core.
    fn local_name<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        if self.path.starts_with("core/") {
            return Some(name);
        }
        let imports = self.text.split("use ring_core::").skip(1);
        let imports = imports.filter_map(|rest| rest.split(';').next());
        let mut from_name = imports.flat_map(words).skip_while(|word| *word != name);
        from_name.next()?;
        if from_name.next() == Some("as") { from_name.next() } else { Some(name) }
    }

    /// The text of each top-level item, after its `start`.
    fn items<'a>(&'a self, start: &str) -> std::vec::IntoIter<&'a str> {
        let items = self.text.split(start).skip(1);
        Vec::from_iter(items.filter_map(|rest| rest.split("\n}").next())).into_iter()
    }
}

/// The variants in the text of an enum, each with the text of its fields.
pub(super) fn variants(text: &str) -> Vec<(&str, String)> {
    let mut found: Vec<(&str, String)> = Vec::new();
    for line in text.lines().skip(1) {
        let start = line.strip_prefix("    ").filter(|rest| rest.starts_with(char::is_uppercase));
        if let Some(start) = start {
            let name = first_word(start);
            found.push((name, start[name.len()..].to_owned()));
        } else if let Some((_, fields)) = found.last_mut().filter(|_| !line.starts_with("    #")) {
            fields.push_str(line);
        }
    }
    found
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_in_word(c)).filter(|word| !word.is_empty())
}

/// Whether the path between two texts is only matched or compared.
fn is_pattern(before: &str, after: &str) -> bool {
    let is_open = |text: &str| {
        let depths = text.chars().scan(1, |depth, c| {
            *depth += i32::from(c == '(') - i32::from(c == ')');
            Some(*depth)
        });
        depths.into_iter().all(|depth| depth > 0)
    };
    let is_in_matches = before.rsplit_once("matches!(").is_some_and(|(_, rest)| is_open(rest));
    let is_compared = ["==", "!="].iter().any(|sign| before.trim_end().ends_with(sign));
    is_in_matches || is_compared || ends_as_pattern(after)
}

/// Whether the first token outside all brackets that follow a path is one that ends a pattern.
fn ends_as_pattern(after: &str) -> bool {
    let mut depth = 0_u32;
    for (at, c) in after.char_indices() {
        let rest = &after[at..];
        match c {
            '(' | '{' | '[' => depth += 1,
            ')' | '}' | ']' => depth = depth.saturating_sub(1),
            _ if depth > 0 || c.is_whitespace() => {}
            // The other fields of an enclosing pattern follow on the same line.
            ',' if !rest.starts_with(",\n") => return ends_line_as_pattern(rest),
            _ => return rest.starts_with(['=', '|']) || rest.starts_with("if "),
        }
    }
    false
}

fn ends_line_as_pattern(rest: &str) -> bool {
    let line = rest.lines().next().unwrap_or_default();
    [" =>", " = ", " .. }"].iter().any(|sign| line.contains(sign))
}

fn first_word(text: &str) -> &str {
    words(text).next().unwrap_or_default()
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn snake_case(name: &str) -> String {
    let parts = name.chars().flat_map(|c| [c.is_uppercase().then_some('_'), Some(c)]);
    parts.flatten().skip(1).collect::<String>().to_lowercase()
}

#[test]
fn only_an_expression_builds_a_variant() {
    let builds = |code: &str| {
        let text = format!("use ring_core::call::{{Action as Call, Reply}};\n{code}\n");
        File::new(String::from("sim/a.rs"), &text).builds("Action", "Info")
    };
    for code in ["ask(Call::Info).await;", "[Call::Info, other];", "0 => Call::Info { a },"] {
        assert!(builds(code), "{code}");
    }
    for code in [
        "Call::Info => 1,",
        "Some(Call::Info { .. }) | None => 1,",
        "(Call::Info, _) => 1,",
        "if let Call::Info(a) = call {}",
        "matches!(f(a), Call::Info);",
        "call == Call::Info;",
        "ask(Call::InfoOfAll);",
        "ask(Action::Info);",
        "// ask(Call::Info);",
    ] {
        assert!(!builds(code), "{code}");
    }
}

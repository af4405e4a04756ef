//! Checks of the source tree: the layers of each crate, the vocabulary, the width of comments,
//! complete tables of modules, and the references of documents.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The files whose table of modules gives each module a layer. A module may import from its own
/// layer and from lower ones.
const CRATE_ROOTS: [&str; 5] = [
    "core/src/lib.rs",
    "runtime/src/lib.rs",
    "sim/src/lib.rs",
    "ffi/src/lib.rs",
    "cli/src/main.rs",
];

/// Paths that any layer may use.
const BELOW_ALL_LAYERS: [&str; 3] = [
    // An opaque pointer in the C options.
    "export::transport::ring_transport_t",
    // Raft's messages are plain data, which the registry and the WAL also store.
    "raft::message",
    // A shard counts the size of this type against its memory budget for each response.
    "wire::Message>()",
];

/// Words that comments and documents no longer use, and what to write instead.
const RETIRED: [(&str, &str); 13] = [
    ("whoever somebody", "the noun: member, caller, peer or holder"),
    ("refound refounds refounded refounding", "restore"),
    ("keys_that_end key_that_ends living_key living_keys", "keys with a TTL, or ephemeral keys"),
    ("beat beats", "heartbeat"),
    ("lost_promise lost_promises", "lost acknowledged write"),
    ("doubts succession contest", "data-loss rules, fast failover or duplicate member"),
    ("chore chores", "resolver task"),
    ("so_many", "the quantity, with its unit"),
    ("give_back gives_back given_back gave_back", "release"),
    ("turn_away turns_away turned_away lets_in", "reject or admit"),
    ("mend mends mended time-out time-outs", "fix or timeout"),
    ("processor_time in_good_order", "CPU time or cleanly"),
    ("dice heir heirs", "RNG or restored cluster"),
];

/// Words that no private identifier or file name contains, and what to write instead.
const RETIRED_IN_NAMES: [(&str, &str); 6] = [
    ("tell tells telling teller tellers told untold", "send, report, notify or completion"),
    ("say says saying said", "print, report, output or message"),
    ("who whom asker askers", "member, caller, peer or holder"),
    ("wanted unwanted wish wishes wished", "requested, expected or spec"),
    ("patience", "timeout or deadline"),
    ("hear hears hearing heard unheard", "receive or last contact"),
];

/// The forms in which released names with a retired word may appear.
const RELEASED_NAMES: [&str; 4] = [
    "tell_to_leave tellToLeave tellEarly",
    // Hidden aliases.
    "ClaimWish PATIENCE_MAX wish(&self hears(&self asker(&self",
    // Public fields. A variable with such a name is still found where it is used.
    ".who .wish .told .wanted .patience",
    "who: wish: told: wanted: patience:",
];

#[test]
fn imports_point_down_the_layers() {
    let mut flaws = Vec::new();
    let files = files();
    for root in CRATE_ROOTS {
        let layers = table_of_modules(&read(root));
        let layer = |module: &str| layers.get(module).copied().flatten();
        let (source, _) = root.rsplit_once('/').expect("a path");
        for file in files.iter().filter(|file| file.ends_with(".rs") && !file.contains("/tests")) {
            let Some(module) = file.strip_prefix(&format!("{source}/")).map(first_word) else {
                continue;
            };
            if ["lib", "main", "bin", "model_check"].contains(&module) {
                continue;
            }
            let Some(own) = layer(module) else {
                flaws.push(format!("{root} gives `{module}` no layer"));
                continue;
            };
            let code = production_code(&read(file));
            for path in code.split("crate::").skip(1) {
                let is_exempt = BELOW_ALL_LAYERS.iter().any(|low| path.starts_with(low));
                let group = path.strip_prefix('{').and_then(|group| group.split(';').next());
                let targets = group.map_or(vec![path], |group| group.split(',').collect());
                let targets = targets.into_iter().map(|target| first_word(target.trim_start()));
                let above = targets.filter(|target| !is_exempt && layer(target) > Some(own));
                flaws.extend(above.map(|target| format!("{file} imports `{target}`")));
            }
        }
    }
    assert!(flaws.is_empty(), "imports from a higher layer:\n{}", flaws.join("\n"));
}

/// Each part imports only lower parts, so that the parts form no cycle, and none knows `Node`.
#[test]
fn the_parts_of_a_node_import_only_lower_parts() {
    let layers = table_of_modules(&read("core/src/node/mod.rs"));
    let layer = |module: &str| layers.get(module).copied().flatten();
    assert!(layer("wal") < layer("handover"), "the table of parts was not found");
    let mut flaws = Vec::new();
    for file in files().iter().filter(|file| !file.contains("/tests")) {
        let Some(path) = file.strip_prefix("core/src/node/") else { continue };
        let part = first_word(path);
        let Some(own) = layer(part) else { continue };
        let is_root = !path.contains('/') || path == format!("{part}/mod.rs");
        let parent = if is_root { "super::" } else { "super::super::" };
        let code = production_code(&read(file)).replace(parent, "crate::node::");
        for target in code.split("crate::node::").skip(1).map(first_word) {
            if target != part && layer(target).is_none_or(|its| its >= own) {
                flaws.push(format!("{file} imports `{target}`"));
            }
        }
    }
    assert!(flaws.is_empty(), "imports of no lower part:\n{}", flaws.join("\n"));
}

#[test]
fn no_retired_word_returns() {
    let mut flaws = Vec::new();
    for file in files() {
        let text = match comment_marks(&file) {
            Some(marks) => comments(&read(&file), marks),
            None if file.ends_with(".md") => read(&file),
            None => continue,
        };
        let text: String = prose(&text).split('`').step_by(2).collect::<Vec<_>>().join(" code ");
        let words = text.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c));
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        let text = format!(" {} ", words.join(" ").to_lowercase());
        for (retired, instead) in RETIRED {
            let phrases = retired.split(' ').map(|phrase| phrase.replace('_', " "));
            let found = phrases.filter(|phrase| text.contains(&format!(" {phrase} ")));
            flaws.extend(found.map(|phrase| format!("{file}: \"{phrase}\": write {instead}")));
        }
    }
    assert!(flaws.is_empty(), "retired words:\n{}", flaws.join("\n"));
}

#[test]
fn no_name_has_a_retired_word() {
    let mut remedies = BTreeMap::new();
    for (retired, instead) in RETIRED_IN_NAMES {
        remedies.extend(retired.split(' ').map(|word| (word, instead)));
    }
    let mut flaws = BTreeSet::new();
    for file in files() {
        let code = comment_marks(&file).map(|_| without_comments_and_strings(&file, &read(&file)));
        let text = format!("{file} {}", code.unwrap_or_default());
        let released = RELEASED_NAMES.iter().flat_map(|names| names.split(' '));
        let text = released.fold(text, |text, name| text.replace(name, " "));
        for name in text.split(|c| !is_in_name(c)).collect::<BTreeSet<_>>() {
            for instead in words_of(name).iter().filter_map(|word| remedies.get(word.as_str())) {
                flaws.insert(format!("{file}: `{name}`: write {instead}"));
            }
        }
    }
    assert!(flaws.is_empty(), "retired names:\n{}", Vec::from_iter(flaws).join("\n"));
}

#[test]
fn names_are_found_only_in_code() {
    let rust = "a // b\n'\"' c \"d\\\"\n\" e<'f> r#\"\"g\"# /* h */ i";
    let python = "a # b\n\"\"\"c\n\"d\"\n\"\"\" e 'f' g // h";
    let javascript = "a `b\nc` d /'/\ne";
    for (file, text, expected) in
        [("x.rs", rust, "acefi"), ("x.py", python, "aegh"), ("x.js", javascript, "ade")]
    {
        let code = without_comments_and_strings(file, text);
        assert_eq!(code.replace(|c| !is_in_name(c), ""), expected, "{file}");
    }
    assert_eq!(words_of("MAX_onPeer2"), ["max", "on", "peer2"]);
}

/// The glossary defines a term, and other places use it without a gloss.
#[test]
fn a_proc_is_not_defined_everywhere() {
    let gloss = ["durable", "consumer"].join(" ");
    let mut places = Vec::new();
    for file in files().iter().filter(|file| comment_marks(file).is_some() || file.ends_with(".md"))
    {
        let text = read(file).to_lowercase();
        let words: Vec<&str> = text.split(|c| !is_in_name(c)).filter(|w| !w.is_empty()).collect();
        places.extend(words.join(" ").matches(&gloss).map(|_| file.clone()));
    }
    assert!(places.len() <= 10, "\"{gloss}\" appears in {places:#?}");
}

#[test]
fn comments_fit_and_tables_of_modules_are_complete() {
    let mut flaws = Vec::new();
    for file in files() {
        let Some(marks) = comment_marks(&file) else { continue };
        let text = read(&file);
        let unlisted = unlisted_modules(&text).into_iter();
        flaws.extend(unlisted.map(|module| format!("{file}: its table of modules lacks {module}")));
        let wide = wide_comments(&text, marks).into_iter();
        flaws.extend(wide.map(|line| format!("{file}:{line}: a comment is too wide")));
    }
    assert!(flaws.is_empty(), "not tidy:\n{}", flaws.join("\n"));
}

/// A simulated host does not know of tokio's own timers, and cannot replay tokio's random choices.
#[test]
fn the_library_uses_only_what_a_simulation_can_replay() {
    let is_library = |file: &&String| {
        (file.starts_with("runtime/src/") || file.starts_with("ffi/src/"))
            && file.ends_with(".rs")
            && !file.contains("/tests")
            && !file.starts_with("runtime/src/sys/")
            && *file != "runtime/src/security/reload.rs" // it does not run in a simulation
    };
    for file in files().iter().filter(is_library) {
        let code: String = production_code(&read(file)).split_whitespace().collect();
        for call in ["time::sleep", "time::timeout", "time::interval", "time::{", "sync::watch"] {
            assert!(!code.contains(&format!("tokio::{call}")), "{file}: use `sys`, not {call}");
        }
        let mut selects = code.split("select!{").skip(1);
        assert!(selects.all(|rest| rest.starts_with("biased;")), "{file}: `select!` is not biased");
    }
}

/// A bare number does not show which rule it selects, or which other places implement that rule.
#[test]
fn format_gates_are_named() {
    let is_core = |file: &&String| {
        file.starts_with("core/src/") && file.ends_with(".rs") && !file.contains("/tests")
    };
    for file in files().iter().filter(is_core) {
        let code = production_code(&read(file));
        assert!(!has_bare_gate(&code), "{file}: a version is a bare number: name it in format.rs");
    }
}

#[test]
fn bare_gates_are_found() {
    for code in [
        "self.versions.cluster >= N",
        "meta.version\n    < N",
        "own.min(self.version_of(peer.id())) == N",
        "self.decodes(peer.id(), N)",
        "applier.has(N)",
    ] {
        assert!(has_bare_gate(&code.replace('N', "7")), "{code}");
        assert!(!has_bare_gate(&code.replace('N', "format::ZONES")), "{code}");
    }
}

/// Cargo compiles only the test files that `main.rs` or the manifest names.
#[test]
fn every_test_file_is_compiled() {
    let files = files();
    let folders = |package| ["", "long/"].map(|sub| (package, format!("{package}/tests/{sub}")));
    for (package, folder) in ["runtime", "sim", "tests"].into_iter().flat_map(folders) {
        let manifest = read(&format!("{package}/Cargo.toml"));
        let main = read(&format!("{folder}main.rs"));
        let names = files.iter().filter_map(|file| file.strip_prefix(&folder)?.strip_suffix(".rs"));
        for name in names.filter(|name| *name != "main" && !name.contains('/')) {
            let is_compiled = main.contains(&format!("\nmod {name};"))
                || manifest.contains(&format!("[[test]]\nname = \"{name}\""));
            assert!(is_compiled, "{folder}{name}.rs never runs: add `mod {name};` to main.rs");
        }
    }
}

#[test]
fn no_reference_leads_nowhere() {
    let files = files();
    let mut flaws = Vec::new();
    for file in files.iter().filter(|file| file.ends_with(".md")) {
        let text = prose(&read(file));
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            if !leads_somewhere(file, link) {
                flaws.push(format!("{file}: the link {link}"));
            }
        }
        for path in text.split('`').skip(1).step_by(2).filter(|span| is_path(span)) {
            let is_end_of = |file: &String| file == path || file.ends_with(&format!("/{path}"));
            if !files.iter().any(is_end_of) {
                flaws.push(format!("{file}: the path {path}"));
            }
        }
    }
    assert!(flaws.is_empty(), "broken references:\n{}", flaws.join("\n"));
}

#[test]
fn the_contents_list_every_page() {
    let contents = read("docs/README.md");
    let items: Vec<&str> = contents.lines().filter(|line| line.starts_with("- [")).collect();
    for page in pages().iter().filter(|page| *page != "docs/README.md") {
        let link = format!("]({})", page.trim_start_matches("docs/"));
        assert!(items.iter().any(|item| item.contains(&link)), "list {page} in docs/README.md");
    }
}

/// The pages of the manual, by their paths from the root.
pub(crate) fn pages() -> Vec<String> {
    files().into_iter().filter(|file| file.starts_with("docs/") && file.ends_with(".md")).collect()
}

/// The source text with a blank in place of each comment and string literal.
fn without_comments_and_strings(file: &str, text: &str) -> String {
    // The delimiters of each kind, and whether it can span lines.
    let (line, block) = (("//", "\n", false), ("/*", "*/", true));
    let (single, double) = (("'", "'", false), ("\"", "\"", false));
    let kinds: &[(&str, &str, bool)] = match file.rsplit('.').next() {
        Some("rs") => {
            &[line, block, ("'\"", "'", false), ("r#\"", "\"#", true), ("\"", "\"", true)]
        }
        Some("py") => &[("#", "\n", false), ("\"\"\"", "\"\"\"", true), single, double],
        Some(_) | None => &[line, block, single, double, ("`", "`", true)],
    };
    let mut may_open = [false; 256];
    kinds.iter().for_each(|(open, ..)| may_open[usize::from(open.as_bytes()[0])] = true);
    let mut code = String::new();
    let mut rest = text;
    while let Some(start) = rest.bytes().position(|byte| may_open[usize::from(byte)]) {
        code.push_str(&rest[..start]);
        rest = &rest[start..];
        let Some(&(open, close, spans_lines)) = kinds.iter().find(|kind| rest.starts_with(kind.0))
        else {
            code.push_str(&rest[..1]);
            rest = &rest[1..];
            continue;
        };
        let mut inside = rest[open.len()..].chars();
        while !inside.as_str().starts_with(close) {
            match inside.next() {
                Some('\\') if open == close => drop(inside.next()),
                Some('\n') if !spans_lines => break,
                Some(_) => {}
                None => break,
            }
        }
        rest = inside.as_str().strip_prefix(close).unwrap_or(inside.as_str());
        code.push(' ');
    }
    code + rest
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The words of a name in snake case or camel case, in lower case.
fn words_of(name: &str) -> Vec<String> {
    let mut snake = String::new();
    for (previous, next) in "_".chars().chain(name.chars()).zip(name.chars()) {
        if next.is_uppercase() && previous.is_lowercase() {
            snake.push('_');
        }
        snake.push(next.to_ascii_lowercase());
    }
    snake.split('_').map(String::from).collect()
}

/// The prefixes of comment lines in this file, or `None` if it is not a source file.
fn comment_marks(file: &str) -> Option<&'static [&'static str]> {
    match file.rsplit_once('.')?.1 {
        "rs" => Some(&["//"]),
        "c" | "h" | "js" | "ts" => Some(&["//", "/*", "* "]),
        "py" => Some(&["#"]),
        _ => None,
    }
}

fn comments(text: &str, marks: &[&str]) -> String {
    let is_comment = |line: &&str| marks.iter().any(|mark| line.trim_start().starts_with(mark));
    text.lines().filter(is_comment).collect::<Vec<_>>().join("\n")
}

/// A Rust file without its comments, its test module and its hidden re-exports of old paths.
fn production_code(text: &str) -> String {
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or(text);
    let lines: Vec<&str> = text.lines().filter(|l| !l.trim_start().starts_with("//")).collect();
    let code = lines.join("\n");
    code.split(';')
        .filter(|item| !item.contains("#[doc(hidden)]\npub use"))
        .collect::<Vec<_>>()
        .join(";")
}

/// Whether the code tests a format version against a number.
fn has_bare_gate(code: &str) -> bool {
    let code: String = code.split_whitespace().collect();
    let after = |name: &'static str| code.split(name).skip(1);
    let is_number = |text: &str| text.starts_with(|c: char| c.is_ascii_digit());
    let is_compared = |rest: &str| {
        let rest = rest.trim_start_matches(')');
        let operators = ["<", "<=", "==", "!=", ">=", ">"];
        operators.iter().filter_map(|operator| rest.strip_prefix(operator)).any(is_number)
    };
    let has_number = |call: &str| split_call(call).0.split(',').any(is_number);
    after("versions.cluster").chain(after("meta.version")).any(is_compared)
        || after("version_of(").any(|call| is_compared(split_call(call).1))
        || after("decodes(").chain(after(".has(")).any(has_number)
}

/// Splits the text after a call's opening parenthesis into the arguments and the rest.
fn split_call(text: &str) -> (&str, &str) {
    let mut depth = 1;
    let is_end = |c: char| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth == 0
    };
    text.split_once(is_end).unwrap_or((text, ""))
}

fn first_word(text: &str) -> &str {
    text.split(|c| !is_in_name(c)).next().unwrap_or(text)
}

/// Numbers of the comment lines that are wider than code may be.
fn wide_comments(text: &str, marks: &[&str]) -> Vec<usize> {
    let is_wide = |line: &str| {
        let is_comment = marks.iter().any(|mark| line.trim_start().starts_with(mark));
        is_comment && line.chars().count() > COLUMNS
    };
    text.lines().zip(1..).filter(|(line, _)| is_wide(line)).map(|(_, number)| number).collect()
}

/// The modules that a file declares but does not list in its table of modules.
fn unlisted_modules(text: &str) -> Vec<String> {
    let names = table_of_modules(text);
    if names.is_empty() {
        return Vec::new();
    }
    let mut unlisted = Vec::new();
    let mut is_for_tests = false;
    for line in text.lines() {
        if line.starts_with("#[") {
            is_for_tests |= line.starts_with("#[cfg(test)]");
            continue;
        }
        let module = line.strip_suffix(';').and_then(|line| match line.split_once("mod ") {
            Some(("" | "pub " | "pub(crate) ", module)) => Some(module),
            Some(_) | None => None,
        });
        if let Some(module) = module.filter(|module| !is_for_tests && !names.contains_key(*module))
        {
            unlisted.push(module.to_owned());
        }
        is_for_tests = false;
    }
    unlisted
}

/// The modules in a file's table of modules, each with its layer if the table has that column.
fn table_of_modules(text: &str) -> BTreeMap<String, Option<u8>> {
    let mut modules = BTreeMap::new();
    // The columns of the names and of the layers, while within such a table.
    let mut columns = None;
    for line in text.lines() {
        let Some(row) = line.strip_prefix("//! |") else {
            columns = None;
            continue;
        };
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let column = |heads: &[&str]| cells.iter().take(2).position(|cell| heads.contains(cell));
        let Some((names, layers)) = columns else {
            columns = column(&["module", "file", "part"]).map(|names| (names, column(&["layer"])));
            continue;
        };
        let layer = layers.and_then(|column: usize| cells[column].parse().ok());
        // A cell may be written as [`mod@inspect`], `election.rs`, or [`Encoder`] for `encoder`.
        for name in cells[names].split('`').skip(1).step_by(2) {
            let name = name.trim_start_matches("mod@").trim_end_matches(".rs");
            modules.insert(name.trim_end_matches('/').to_ascii_lowercase(), layer);
        }
    }
    modules
}

/// Whether the target of a link exists: its file and, if it names one, its heading.
fn leads_somewhere(from: &str, link: &str) -> bool {
    let (path, heading) = link.split_once('#').unwrap_or((link, ""));
    let from = root().join(from);
    let to = match path {
        "" => from,
        path => from.parent().expect("a file is in a directory").join(path),
    };
    if heading.is_empty() {
        return to.exists();
    }
    let Ok(text) = fs::read_to_string(to) else { return false };
    let text = prose(&text);
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| anchor(line.trim_start_matches('#').trim()) == heading)
}

/// The anchor of a heading.
fn anchor(heading: &str) -> String {
    let letters = heading.to_lowercase().replace(' ', "-");
    letters.chars().filter(|c| c.is_alphanumeric() || ['-', '_'].contains(c)).collect()
}

/// A document without its fenced blocks.
fn prose(text: &str) -> String {
    text.split("```").step_by(2).collect()
}

/// Whether `span` looks like a file path, relative to the root or to any subdirectory.
fn is_path(span: &str) -> bool {
    let endings = ["rs", "md", "toml", "txt", "c", "h", "js", "ts", "py", "sh"];
    let ending = span.rsplit_once('.').map(|(_, ending)| ending);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/_-.".contains(c);
    span.contains('/') && span.chars().all(is_plain) && ending.is_some_and(|e| endings.contains(&e))
}

/// All files of the checkout, by their paths from the root, except hidden ones and those that a
/// `.gitignore` names.
fn files() -> Vec<String> {
    let root = root();
    let mut files = Vec::new();
    let mut dirs = vec![(root.clone(), Vec::new())];
    while let Some((dir, mut ignored)) = dirs.pop() {
        let own = fs::read_to_string(dir.join(".gitignore")).unwrap_or_default();
        // A pattern such as `/data` applies only in this directory. A pattern such as `target` also
        // applies in subdirectories.
        let (here, below): (Vec<&str>, Vec<&str>) =
            own.lines().partition(|line| line.starts_with('/'));
        ignored.extend(below.iter().map(|line| line.trim_end_matches('/').to_owned()));
        for entry in fs::read_dir(&dir).expect("the checkout can be read") {
            let path = entry.expect("the checkout can be read").path();
            let name = path.file_name().expect("an entry has a name").to_string_lossy();
            let is_ignored = here.iter().any(|line| line.trim_matches('/') == name)
                || ignored.iter().any(|line| *line == name);
            if is_ignored || name.starts_with('.') {
                continue;
            }
            if path.is_dir() {
                dirs.push((path.clone(), ignored.clone()));
            } else {
                let file = path.strip_prefix(&root).expect("the path is in the checkout");
                files.push(file.to_string_lossy().into_owned());
            }
        }
    }
    files
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

const COLUMNS: usize = 100;

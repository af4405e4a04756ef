//! Reads and updates the `.bug` files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::all_or_errors;
use crate::Error;

/// A bug to plant.
#[derive(Debug)]
pub(crate) struct Bug {
    pub(crate) id: String,
    pub(crate) name: String,
    /// The check of the simulator that must detect it. Without one, any failure counts.
    pub(crate) check: Option<String>,
    /// The test that detects it, or the last parts of that name.
    pub(crate) test: Option<String>,
    pub(crate) blocks: Vec<Block>,
    path: PathBuf,
}

/// Whole lines of the source, and the lines that replace them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) old: Vec<String>,
    pub(crate) new: Vec<String>,
}

/// Reads all bugs in a directory, in the order of their ids.
pub(crate) fn load(directory: &Path) -> Result<Vec<Bug>, Error> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = file_name(&path);
        if !name.starts_with('.') && !name.ends_with(".md") {
            let text = fs::read_to_string(&path).map_err(|error| format!("{name}: {error}"))?;
            files.push((path, text));
        }
    }
    Ok(parse_all(&files)?)
}

fn parse_all(files: &[(PathBuf, String)]) -> Result<Vec<Bug>, String> {
    let mut bugs = all_or_errors(files.iter().map(|(path, text)| Bug::parse(path, text)))?;
    bugs.sort_by_cached_key(|bug| {
        let digits: String = bug.id.chars().filter(char::is_ascii_digit).collect();
        (bug.id.chars().next(), digits.parse::<u64>().ok(), bug.id.clone(), bug.path.clone())
    });
    match bugs.array_windows().find(|[first, second]| first.id == second.id) {
        Some([first, second]) => {
            let other = file_name(&first.path);
            Err(second.problem(&format!("{other} has the same id; give one of them an unused id")))
        }
        None => Ok(bugs),
    }
}

impl Bug {
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, String> {
        let file = file_name(path);
        let located = |problem: String| format!("{file}: {problem}");
        let is_id = |id: &str| !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric());
        let parts = file.strip_suffix(".bug").and_then(|stem| stem.split_once('-'));
        let Some((id, name)) = parts.filter(|(id, _)| is_id(id)) else {
            return Err(located(String::from("name the file ID-name.bug, such as R2-a-name.bug")));
        };
        let lines: Vec<&str> = text.lines().collect();
        let (header, blocks) = split_at_line(&lines, OLD).unwrap_or((&lines[..], &[]));
        Ok(Self {
            id: id.to_owned(),
            name: name.replace('-', " "),
            check: field(header, CHECK).map_err(located)?,
            test: field(header, TEST).map_err(located)?,
            blocks: parse_blocks(blocks).map_err(located)?,
            path: path.to_owned(),
        })
    }

    /// A message about this bug, which names its file.
    pub(crate) fn problem(&self, problem: &str) -> String {
        format!("{}: {problem}", file_name(&self.path))
    }

    pub(crate) fn has_recorded(&self, test: &str) -> bool {
        let modules = self.test.as_ref().and_then(|own| test.strip_suffix(own));
        modules.is_some_and(|modules| modules.is_empty() || modules.ends_with("::"))
    }

    /// Writes the test that detects this bug to its file.
    pub(crate) fn record(&self, test: &str) -> io::Result<()> {
        fs::write(&self.path, with_test(&fs::read_to_string(&self.path)?, test))
    }
}

fn field(header: &[&str], key: &str) -> Result<Option<String>, String> {
    let mut values = header.iter().filter_map(|line| line.strip_prefix(key));
    match (values.next(), values.next()) {
        (value, None) => Ok(value.map(|value| value.trim().to_owned())),
        (_, Some(_)) => Err(format!("more than one `{key}` line; keep one")),
    }
}

/// Parses the lines that follow the first [`OLD`].
fn parse_blocks(lines: &[&str]) -> Result<Vec<Block>, String> {
    let mut blocks = Vec::new();
    for (lines, number) in lines.split(|line| *line == OLD).zip(1..) {
        let parts = split_at_line(lines, END)
            .filter(|(_, after)| after.iter().all(|line| line.trim().is_empty()))
            .and_then(|(block, _)| split_at_line(block, NEW))
            .filter(|(old, new)| !old.is_empty() && !new.contains(&NEW));
        let Some((old, new)) = parts else {
            return Err(format!(
                "block {number} is missing or malformed; write `{OLD}`, at least one old line, \
                 `{NEW}`, the new lines, and `{END}`, with only blank lines after it"
            ));
        };
        if old == new {
            return Err(format!("block {number} changes nothing; edit its new text or remove it"));
        }
        let owned = |lines: &[&str]| lines.iter().map(ToString::to_string).collect();
        blocks.push(Block { old: owned(old), new: owned(new) });
    }
    Ok(blocks)
}

/// The lines before and after the first `marker`.
fn split_at_line<'a>(lines: &'a [&'a str], marker: &str) -> Option<(&'a [&'a str], &'a [&'a str])> {
    let at = lines.iter().position(|line| *line == marker)?;
    Some((&lines[..at], &lines[at + 1..]))
}

/// The text of a bug's file, with `test` in place of the recorded one.
fn with_test(text: &str, test: &str) -> String {
    let (header, blocks) = text.split_at(text.find(OLD).unwrap_or(text.len()));
    let kept: Vec<&str> = header.lines().filter(|line| !line.starts_with(TEST)).collect();
    format!("{}\n{TEST} {test}\n\n{blocks}", kept.join("\n").trim_end())
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

const CHECK: &str = "Check:";
const TEST: &str = "Test:";
const OLD: &str = "<<<<<<< old";
const NEW: &str = "=======";
const END: &str = ">>>>>>> new";

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The text of a bug's file. Each old and new text ends with a line break, or is empty.
    fn text(header: &str, blocks: &[(&str, &str)]) -> String {
        let blocks = blocks.iter().map(|(old, new)| format!("\n{OLD}\n{old}{NEW}\n{new}{END}\n"));
        format!("A description.\n\n{header}\n{}", blocks.collect::<String>())
    }

    pub(crate) fn bug(id: &str, header: &str, blocks: &[(&str, &str)]) -> Bug {
        Bug::parse(Path::new(&format!("{id}-a-bug.bug")), &text(header, blocks)).unwrap()
    }

    fn error(text: &str) -> String {
        Bug::parse(Path::new("R1-a-bug.bug"), text).unwrap_err()
    }

    fn files(names: &[&str]) -> Vec<(PathBuf, String)> {
        names.iter().map(|name| (PathBuf::from(name), text("", EDIT))).collect()
    }

    const EDIT: &[(&str, &str)] = &[("a\n", "b\n")];

    #[test]
    fn a_file_has_a_check_a_test_and_blocks() {
        let bug = bug("R2b", "Check: MATCH\nTest: b::c", &[("a\n\n  b\n", "c\n"), ("d\n", "")]);
        assert_eq!((&*bug.id, &*bug.name, bug.check.as_deref()), ("R2b", "a bug", Some("MATCH")));
        let tests = ["b::c", "a::b::c", "ab::c", "c"];
        assert_eq!(tests.map(|test| bug.has_recorded(test)), [true, true, false, false]);
        let blocks = [
            Block { old: vec!["a".into(), "".into(), "  b".into()], new: vec!["c".into()] },
            Block { old: vec!["d".into()], new: vec![] },
        ];
        assert_eq!(bug.blocks, blocks);
    }

    #[test]
    fn a_repeated_field_is_rejected() {
        let error = error(&text("Test: a\nTest: b", EDIT));
        assert_eq!(error, "R1-a-bug.bug: more than one `Test:` line; keep one");
    }

    #[test]
    fn a_block_that_changes_nothing_is_rejected() {
        assert_eq!(
            error(&text("", &[("a\n", "b\n"), ("c\n", "c\n")])),
            "R1-a-bug.bug: block 2 changes nothing; edit its new text or remove it"
        );
    }

    #[test]
    fn a_missing_or_malformed_block_is_rejected() {
        let valid = text("", EDIT);
        for text in [
            text("", &[]),
            text("", &[("", "b\n")]),
            valid.replace(NEW, ""),
            valid.replace(NEW, &format!("{NEW}\n{NEW}")),
            valid.replace(END, ""),
            format!("{valid}\n<<<<<< old\nc\n{NEW}\n{END}\n"),
        ] {
            let error = error(&text);
            assert!(error.starts_with("R1-a-bug.bug: block 1 is missing or malformed;"), "{error}");
        }
    }

    #[test]
    fn a_duplicate_id_is_rejected() {
        assert_eq!(
            parse_all(&files(&["R1-b.bug", "R1b-c.bug", "R1-a.bug"])).unwrap_err(),
            "R1-b.bug: R1-a.bug has the same id; give one of them an unused id"
        );
    }

    #[test]
    fn every_misnamed_file_is_reported() {
        let names = ["R1-a.patch", "R2.bug", "-a.bug"];
        let expected =
            names.map(|name| format!("{name}: name the file ID-name.bug, such as R2-a-name.bug"));
        assert_eq!(parse_all(&files(&names)).unwrap_err(), expected.join("\n"));
    }

    #[test]
    fn ids_are_ordered_by_letter_and_number() {
        let bugs = parse_all(&files(&["R10-a.bug", "R2b-a.bug", "R2-a.bug", "D30-a.bug"])).unwrap();
        assert_eq!(
            bugs.iter().map(|bug| &*bug.id).collect::<Vec<_>>(),
            ["D30", "R2", "R2b", "R10"]
        );
    }

    #[test]
    fn recording_changes_only_the_line_of_the_test() {
        let blocks = [("Test: 1\n", "Check: 2\n")];
        for before in ["Check: MATCH", "Check: MATCH\nTest: a"] {
            let after = with_test(&text(before, &blocks), "suites::torn");
            assert_eq!(after, text("Check: MATCH\nTest: suites::torn", &blocks));
        }
    }
}

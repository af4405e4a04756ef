//! Finds a bug's old text in the source, and the function that encloses it.
//!
//! # Limits
//!
//! Functions are recognised by the layout that rustfmt gives them: a signature ends with the first
//! line that ends in `{`, and the body ends at the next `}` with the indentation of the signature.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::bug::{Block, Bug};
use crate::Error;
use crate::workspace::read_sources;

/// The lines of the files that a bug may change, by their paths from the repository's root.
pub(crate) struct Source {
    pub(crate) files: BTreeMap<PathBuf, Vec<String>>,
}

/// The body of one function, as one bug changes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mutant {
    pub(crate) id: String,
    pub(crate) file: PathBuf,
    /// The indexes of the original lines between the function's braces.
    pub(crate) body: Range<usize>,
    pub(crate) lines: Vec<String>,
}

/// A block at its place in a file, without the unchanged lines at its ends.
struct Edit<'a> {
    file: &'a Path,
    body: Range<usize>,
    old: Range<usize>,
    new: &'a [String],
}

impl Source {
    pub(crate) fn read(root: &Path) -> Result<Self, Error> {
        // A new test that repeats a line of the product must not make a match ambiguous.
        let files = read_sources(root, &DIRECTORIES)?.into_iter();
        let files = files.map(|(path, text)| (path, text.lines().map(String::from).collect()));
        Ok(Self { files: files.collect() })
    }

    /// Applies a bug, and returns each function body that it changes.
    pub(crate) fn mutants(&self, bug: &Bug) -> Result<Vec<Mutant>, String> {
        let mut edits = Vec::new();
        for (block, number) in bug.blocks.iter().zip(1..) {
            let edit = self.locate(block);
            edits.push(edit.map_err(|error| bug.problem(&format!("block {number} {error}")))?);
        }
        edits.sort_by_key(|edit| (edit.file, edit.old.start, edit.old.end));
        let mut mutants = Vec::new();
        for edits in edits.chunk_by(|a, b| (a.file, &a.body) == (b.file, &b.body)) {
            let (file, body) = (edits[0].file.to_owned(), edits[0].body.clone());
            let original = &self.files[&file];
            let mut lines = Vec::new();
            let mut next = body.start;
            for edit in edits {
                if edit.old.start < next {
                    let place = place(&file, edit.old.start);
                    return Err(bug.problem(&format!("two blocks change {place}; merge them")));
                }
                lines.extend_from_slice(&original[next..edit.old.start]);
                lines.extend_from_slice(edit.new);
                next = edit.old.end;
            }
            lines.extend_from_slice(&original[next..body.end]);
            mutants.push(Mutant { id: bug.id.clone(), file, body, lines });
        }
        Ok(mutants)
    }

    fn locate<'a>(&'a self, block: &'a Block) -> Result<Edit<'a>, String> {
        let Block { old, new } = block;
        let (file, start) = self.find(old)?;
        let before = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        let ends = old[before..].iter().rev().zip(new[before..].iter().rev());
        let after = ends.take_while(|(old, new)| old == new).count();
        let old = start + before..start + old.len() - after;
        let Some(body) = enclosing_body(&self.files[file], &old) else {
            return Err(format!(
                "changes {}, which is outside a function body or in a `const fn`; change the \
                 functions that use it instead",
                place(file, old.start)
            ));
        };
        Ok(Edit { file, body, old, new: &new[before..new.len() - after] })
    }

    /// The file and the index of the first line of the only occurrence of `old`.
    fn find(&self, old: &[String]) -> Result<(&Path, usize), String> {
        let mut matches = Vec::new();
        for (file, lines) in &self.files {
            let windows = lines.windows(old.len()).enumerate();
            matches.extend(windows.filter(|(_, lines)| *lines == old).map(|(at, _)| (&**file, at)));
        }
        match matches[..] {
            [only] => Ok(only),
            [] => Err(format!(
                "matches nothing in {}; update its old and new text to the current code, with \
                 whole lines and their indentation",
                DIRECTORIES.join(" or ")
            )),
            _ => {
                let places: Vec<_> = matches.iter().map(|(file, at)| place(file, *at)).collect();
                Err(format!(
                    "matches more than once ({}); add a neighbouring line to its old and new text",
                    places.join(", ")
                ))
            }
        }
    }
}

/// The body of the outermost function that contains `range`.
fn enclosing_body(lines: &[String], range: &Range<usize>) -> Option<Range<usize>> {
    let mut bodies = (0..range.start).filter_map(|at| body_at(lines, at));
    bodies.find(|body| body.start <= range.start && range.end <= body.end)
}

/// The body of the function that begins at line `at`. A `const fn` cannot read the switch, so it
/// does not count.
fn body_at(lines: &[String], at: usize) -> Option<Range<usize>> {
    let text = lines[at].trim_start();
    let is_qualifier = |word: &&str| {
        matches!(*word, "pub" | "async") || word.starts_with("pub(") || word.ends_with(')')
    };
    if text.split(' ').find(|word| !is_qualifier(word)) != Some("fn") {
        return None;
    }
    let open = at + lines[at..].iter().position(|line| line.ends_with(['{', '}', ';']))?;
    if !lines[open].ends_with('{') {
        return None;
    }
    let brace = format!("{}}}", &lines[at][..lines[at].len() - text.len()]);
    let close = open + lines[open..].iter().position(|line| *line == brace)?;
    Some(open + 1..close)
}

fn place(file: &Path, index: usize) -> String {
    format!("{}:{}", file.display(), index + 1)
}

/// Core, and the simulator's counterpart of the runtime, which carries out core's writes.
const DIRECTORIES: [&str; 2] = ["core/src", "sim/src/world"];

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::planted::bug::tests::bug;

    pub(crate) fn source(files: &[(&str, &str)]) -> Source {
        let lines = |text: &str| text.lines().map(String::from).collect();
        Source { files: files.iter().map(|(path, text)| (path.into(), lines(text))).collect() }
    }

    fn mutants(blocks: &[(&str, &str)]) -> Result<Vec<Mutant>, String> {
        let source = source(&[("a.rs", FILE), ("b.rs", "fn other() {\n    twice();\n}")]);
        source.mutants(&bug("R1", "", blocks))
    }

    fn mutant(body: Range<usize>, text: &str) -> Mutant {
        let lines = text.lines().map(String::from).collect();
        Mutant { id: "R1".into(), file: "a.rs".into(), body, lines }
    }

    const FILE: &str = "\
const MAX: u8 = 1;
trait T {
    fn declared();
    fn empty() {}
    const MIN: u8 = 0;
}
impl S {
    pub(in crate::a) fn long<A>(
        a: A,
    ) where
        A: Copy,
    {
        fn inner() {
            first();
        }
        second();
    }
    pub const fn constant() {
        third();
    }
}
fn free() {
    twice();
    last();
}";

    #[test]
    fn the_blocks_in_one_outermost_function_make_one_mutant() {
        let blocks = [
            ("        second();\n", "        a();\n        b();\n"),
            ("    last();\n", ""),
            ("            first();\n", ""),
        ];
        let long = "        fn inner() {\n        }\n        a();\n        b();";
        assert_eq!(
            mutants(&blocks),
            Ok(vec![mutant(12..16, long), mutant(22..24, "    twice();")])
        );
    }

    #[test]
    fn unchanged_lines_of_a_block_may_lie_outside_the_body() {
        let blocks =
            [("fn free() {\n", "fn free() {\n    a();\n"), ("    last();\n}\n", "    b();\n}\n")];
        assert_eq!(mutants(&blocks), Ok(vec![mutant(22..24, "    a();\n    twice();\n    b();")]));
    }

    #[test]
    fn a_missing_match_is_rejected() {
        for old in ["    gone();\n", "last();\n", "    last()\n"] {
            let error = mutants(&[("        second();\n", ""), (old, "")]).unwrap_err();
            let expected = "R1-a-bug.bug: block 2 matches nothing in core/src or sim/src/world; \
                            update its old and new text";
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn an_ambiguous_match_is_rejected() {
        assert_eq!(
            mutants(&[("    twice();\n", "")]).unwrap_err(),
            "R1-a-bug.bug: block 1 matches more than once (a.rs:23, b.rs:2); add a neighbouring \
             line to its old and new text"
        );
    }

    #[test]
    fn a_change_that_cannot_be_switched_is_rejected() {
        for (old, line) in [
            ("const MAX: u8 = 1;\n", 1),
            ("    const MIN: u8 = 0;\n", 5),
            ("        a: A,\n", 9),
            ("        third();\n", 19),
            ("    last();\n}\n", 24),
        ] {
            let error = mutants(&[(old, "")]).unwrap_err();
            let expected = format!("R1-a-bug.bug: block 1 changes a.rs:{line}, which is outside");
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn overlapping_blocks_are_rejected() {
        assert_eq!(
            mutants(&[("    twice();\n    last();\n", ""), ("    last();\n", "")]).unwrap_err(),
            "R1-a-bug.bug: two blocks change a.rs:24; merge them"
        );
    }
}

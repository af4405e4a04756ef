//! The lines of core that have changed since a commit.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::sites::{FOLDER, Site};
use crate::Error;

/// Ranges of lines in the working tree.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Changes(Vec<(PathBuf, Range<usize>)>);

impl Changes {
    /// A new file counts once git tracks it.
    pub(super) fn since(root: &Path, commit: &str) -> Result<Self, Error> {
        let diff = Command::new("git")
            .args(["diff", "--unified=0", "--no-prefix", "--no-color", "--no-ext-diff"])
            .args(["--end-of-options", commit, "--", FOLDER])
            .current_dir(root)
            .output()?;
        if !diff.status.success() {
            return Err(format!("--since: {}", String::from_utf8_lossy(&diff.stderr).trim()).into());
        }
        Ok(Self::parse(&String::from_utf8_lossy(&diff.stdout)))
    }

    pub(super) fn contains(&self, site: &Site) -> bool {
        self.0.iter().any(|(file, lines)| *file == site.file && lines.contains(site.lines.start()))
    }

    fn parse(diff: &str) -> Self {
        let (mut ranges, mut file) = (Vec::new(), "");
        for line in diff.lines() {
            if let Some(path) = line.strip_prefix("+++ ") {
                file = path;
            } else if let Some(lines) = new_lines(line) {
                ranges.push((PathBuf::from(file), lines));
            }
        }
        Self(ranges)
    }
}

/// Parses the header of a hunk, such as `@@ -3 +4,2 @@`.
fn new_lines(header: &str) -> Option<Range<usize>> {
    let range = header.strip_prefix("@@ ")?.split(' ').nth(1)?.strip_prefix('+')?;
    let (first, count) = range.split_once(',').unwrap_or((range, "1"));
    let first: usize = first.parse().ok()?;
    Some(first..first + count.parse::<usize>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hunk_has_one_new_line_several_or_none() {
        let diff = "--- a.rs\n+++ a.rs\n@@ -3 +4 @@ fn f() {\n-x\n+y\n@@ -8,0 +9,2 @@\n+y\n+z\n\
                    --- b.rs\n+++ b.rs\n@@ -5,2 +4,0 @@\n-x\n-y\n";
        let expected = [("a.rs", 4..5), ("a.rs", 9..11), ("b.rs", 4..4)];
        assert_eq!(Changes::parse(diff).0, expected.map(|(file, lines)| (file.into(), lines)));
    }
}

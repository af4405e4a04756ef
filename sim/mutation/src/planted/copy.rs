//! Puts the changed functions behind the switch.
//!
//! A function's body becomes `if is_on(7) { changed body } else { original body }`. Each changed
//! body is included from a file that is named after its bug, so a compiler error names the bug, and
//! the original code keeps its line numbers.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::source::{Mutant, Source};
use crate::workspace::Files;

/// The files in which the copy differs from the repository. A bug's number is its index.
pub(super) fn files(source: &Source, bugs: &[Vec<Mutant>]) -> Files {
    let mut files: BTreeMap<PathBuf, Vec<String>> = BTreeMap::new();
    for (number, mutants) in bugs.iter().enumerate() {
        for Mutant { id, file, body, lines } in mutants {
            let stem = file.file_stem().unwrap_or_default().to_string_lossy();
            let name = format!("{stem}.{}.{id}.rs", body.start);
            let block = format!("{{\n{}\n}}", lines.join("\n"));
            files.insert(file.with_file_name(&name), vec![block]);

            let lines = files.entry(file.clone()).or_insert_with(|| source.files[file].clone());
            lines[body.start - 1] +=
                &format!(" if ring_core::switch::is_on({number}) {{ include!({name:?}) }} else {{");
            lines[body.end].push('}');
        }
    }
    files.into_iter().map(|(path, lines)| (path, lines.join("\n") + "\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::planted::bug::tests::bug;
    use crate::planted::source::tests::source;

    #[test]
    fn bugs_share_a_function_whose_lines_keep_their_numbers() {
        let source = source(&[("core/src/a.rs", "fn f() -> u8 {\n    1\n}")]);
        let mutants = [("R1", "    2\n"), ("R2", "    3\n")]
            .map(|(id, new)| source.mutants(&bug(id, "", &[("    1\n", new)])).unwrap());

        let switched = "fn f() -> u8 { \
            if ring_core::switch::is_on(0) { include!(\"a.1.R1.rs\") } else { \
            if ring_core::switch::is_on(1) { include!(\"a.1.R2.rs\") } else {\n    1\n}}}\n";
        let expected = [
            ("core/src/a.1.R1.rs", "{\n    2\n}\n"),
            ("core/src/a.1.R2.rs", "{\n    3\n}\n"),
            ("core/src/a.rs", switched),
        ];
        let expected = expected.map(|(path, text)| (PathBuf::from(path), text.to_owned()));
        assert_eq!(files(&source, &mutants), Files::from(expected));
    }
}

//! Puts random mutants behind the switch. The code keeps its line numbers.

use std::cmp::Reverse;
use std::ops::Range;

use super::sites::{Change, Site};
use crate::workspace::Files;

/// Replaces some bytes of a file, or none.
struct Edit {
    bytes: Range<usize>,
    text: String,
}

/// The files in which the copy differs from the repository. A mutant's number is its index.
pub(super) fn files(sources: &Files, mutants: &[&Site]) -> Files {
    let mut files = Files::new();
    for (path, source) in sources {
        let mut own: Vec<(usize, &Site)> =
            mutants.iter().copied().enumerate().filter(|(_, site)| site.file == *path).collect();
        if own.is_empty() {
            continue;
        }
        own.sort_by_key(|(_, site)| (Reverse(site.bytes.len()), depth(&site.change)));
        // At the same byte, inner changes end first, and outer ones begin first.
        let ends = own.iter().rev().map(|(_, site)| end(site));
        let beginnings = own.iter().flat_map(|(number, site)| beginning(*number, site));
        let mut edits: Vec<Edit> = ends.chain(beginnings).collect();
        edits.sort_by_key(|edit| edit.bytes.start);
        let mut text = source.clone();
        for edit in edits.into_iter().rev() {
            text.replace_range(edit.bytes, &edit.text);
        }
        files.insert(path.clone(), text);
    }
    files
}

fn depth(change: &Change) -> u8 {
    match change {
        Change::Statement | Change::Guard(_) | Change::Operand(_) => 0,
        Change::Comparison(..) => 1,
    }
}

fn beginning(number: usize, site: &Site) -> Vec<Edit> {
    let insert = |text| Edit { bytes: site.bytes.start..site.bytes.start, text };
    match &site.change {
        Change::Statement => vec![insert(format!("if !crate::switch::is_on({number}) {{ "))],
        Change::Guard(_) | Change::Operand(_) => {
            vec![insert(format!("crate::switch::choose({number}, "))]
        }
        Change::Comparison(operator, function) => vec![
            insert(format!("crate::switch::{function}({number}, &(")),
            Edit { bytes: operator.clone(), text: String::from("), &(") },
        ],
    }
}

fn end(site: &Site) -> Edit {
    let text = match site.change {
        Change::Statement => String::from(" }"),
        Change::Guard(value) | Change::Operand(value) => format!(", {value})"),
        Change::Comparison(..) => String::from("))"),
    };
    Edit { bytes: site.bytes.end..site.bytes.end, text }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::random::sites::find;

    #[test]
    fn mutants_of_the_same_code_nest() {
        let (path, source) = (PathBuf::from("a.rs"), "fn f() { if é < b && c { d(); } }");
        let sites = find(&path, source).unwrap();
        let mutants: Vec<&Site> = sites.iter().rev().collect();

        let changed = files(&Files::from([(path.clone(), source.into())]), &mutants);

        let expected = "fn f() { if choose(4, choose(3, lt(2, &(é ), &( b)), true) && \
                        choose(1, c, true), true) { if !is_on(0) { d(); } } }";
        assert_eq!(changed[&path].replace("crate::switch::", ""), expected);
    }
}

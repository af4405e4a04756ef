//! Checks that `sim/GUARDS.md` names only files and tests that exist.

use std::fs;
use std::path::{Path, PathBuf};

/// A guard whose test was deleted would otherwise still appear to be tested.
#[test]
fn every_guard_has_its_file_and_its_tests() {
    let sim = Path::new(env!("CARGO_MANIFEST_DIR"));
    let core = sim.join("../core/src");
    let sources: Vec<String> = [&core, &sim.join("tests")]
        .into_iter()
        .flat_map(|directory| rust_files(directory))
        .map(|file| fs::read_to_string(file).unwrap())
        .collect();
    let tests: Vec<&str> = sources.iter().flat_map(|source| test_names(source)).collect();

    let page = fs::read_to_string(sim.join("GUARDS.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| rule |"));
    let rows: Vec<&str> = rows.collect();
    assert!(!rows.is_empty());
    for row in rows {
        let ["", _, files, named, ""] = row.split('|').collect::<Vec<_>>()[..] else {
            panic!("a row needs a rule, a file and a test: {row}");
        };
        assert!(quoted(files).next().and(quoted(named).next()).is_some(), "incomplete: {row}");
        for file in quoted(files) {
            assert!(core.join(file).is_file(), "GUARDS.md names core/src/{file}, which is missing");
        }
        for test in quoted(named) {
            assert!(tests.contains(&test), "GUARDS.md names the test {test}, which is missing");
        }
    }
}

fn rust_files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("the sources are readable");
        entries.flatten().flat_map(|entry| rust_files(&entry.path())).collect()
    } else {
        path.extension().filter(|it| *it == "rs").map(|_| path.to_owned()).into_iter().collect()
    }
}

/// The functions that follow `#[test]` or `#[madsim::test]`.
fn test_names(source: &str) -> impl Iterator<Item = &str> {
    let functions = source.split("test]\n").skip(1);
    functions.filter_map(|rest| rest.split_once("fn ")?.1.split('(').next())
}

fn quoted(cell: &str) -> impl Iterator<Item = &str> {
    cell.split('`').skip(1).step_by(2)
}

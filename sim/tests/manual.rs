//! Checks the code that `docs/internals/testing.md` quotes. It uses private items, so it cannot be
//! a doctest.

use std::fs;
use std::path::Path;

/// The examples of "How to add a workload" are parts of real workloads, and so they compile.
#[test]
fn the_example_workloads_match_the_source() {
    let page = read("../docs/internals/testing.md");
    let (_, section) = page.split_once("## How to add a workload").expect("the section exists");
    let mut blocks = section.split("```text\n").skip(1).filter_map(|rest| rest.split("```").next());
    for file in ["src/swarm/workloads/key_count.rs", "src/swarm/workloads/limits.rs"] {
        let block = blocks.next().expect("the section quotes each file");
        assert!(read(file).contains(block), "testing.md quotes what {file} lacks:\n{block}");
    }
}

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

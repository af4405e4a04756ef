//! The README's commands share their builds of the large crates.
//!
//! Cargo derives the features of a dependency from the packages that a command selects. If one
//! feature differs anywhere below a crate, it compiles that crate again.

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn the_chaos_suites_and_a_replay_share_the_build_of_all_tests() {
    let workspace = tree("--workspace");
    assert_shared("sim", &tree("-p sim"), &workspace, "sim/Cargo.toml");
    assert_shared("sim", &tree("-p sim --edges no-dev"), &workspace, "sim/Cargo.toml");
}

#[test]
fn the_library_shares_the_build_of_the_command() {
    let library = tree("-p ring-ffi --edges no-dev");
    let command = tree("-p ring-cli --edges no-dev");
    for name in ["ring-core", "lsm-tree", "rustls"] {
        assert_shared(name, &library, &command, "ffi/Cargo.toml");
    }
}

/// With that feature, tokio opens a socket pair that it never closes. A program that closes all its
/// descriptors would then lose the data of those that get the same numbers. The packages
/// build the library together with the command, so it also gets the command's features.
#[test]
fn the_library_does_not_handle_signals() {
    let tokio = subtree(&tree("-p ring-ffi -p ring-cli --edges no-dev"), "tokio");
    assert!(!tokio.iter().any(|package| package.contains("signal")), "{tokio:#?}");
}

/// Both packages compile the same source. A build of the workspace would hide a missing feature.
#[test]
fn the_library_for_tests_has_the_features_of_the_library() {
    let runtime = |package: &str| {
        let tree = tree(&format!("-p {package} --edges no-dev --depth 1"));
        subtree(&tree, "libring")
    };
    assert_eq!(runtime("ring-ffi-test-ops"), runtime("ring-ffi"));
}

/// Asserts that the crate `name` and its dependencies in `own` have the features of `other`.
fn assert_shared(name: &str, own: &[Line], other: &[Line], manifest: &str) {
    let own = subtree(own, name);
    let other = subtree(other, name);
    assert!(
        own.is_subset(&other),
        "{name} is compiled twice. Enable features in {manifest}, so that {:#?} becomes {:#?}",
        own.difference(&other).collect::<Vec<_>>(),
        other.difference(&own).collect::<Vec<_>>(),
    );
}

/// A line of `cargo tree`.
struct Line {
    depth: usize,
    /// A crate's name, version and features.
    package: String,
}

fn tree(selection: &str) -> Vec<Line> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--no-dedupe", "--prefix=depth", "--format= {p} [{f}]"]);
    cargo.args(selection.split(' ')).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let output = cargo.output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let parse = |(depth, package): (&str, &str)| Line {
        depth: depth.parse().expect("a line begins with its depth"),
        package: package.to_owned(),
    };
    lines.map(parse).collect()
}

/// A crate and all its dependencies. Only a root has dev-dependencies, so this takes the crate's
/// highest occurrence.
fn subtree(tree: &[Line], name: &str) -> BTreeSet<String> {
    let occurrences = (0..tree.len()).filter(|&k| tree[k].package.split(' ').next() == Some(name));
    let top = occurrences.min_by_key(|&k| tree[k].depth).expect("the crate is in the tree");
    let below = tree[top + 1..].iter().take_while(|line| line.depth > tree[top].depth);
    below.chain([&tree[top]]).map(|line| line.package.clone()).collect()
}

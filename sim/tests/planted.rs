//! Checks that every bug in `sim/planted` can still be planted. `make planted` checks that the bugs
//! are detected.

use std::process::Command;

/// Every bug is well-formed, and matches the source exactly once. A stale bug would go untested.
#[test]
fn every_bug_matches_the_source() {
    let planted = Command::new(env!("CARGO_BIN_EXE_planted"))
        .arg("--check")
        .output()
        .expect("a program that cargo has built");
    assert!(planted.status.success(), "{}", String::from_utf8_lossy(&planted.stderr));
}

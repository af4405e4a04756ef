//! Checks that every mutation patch in `sim/planted` still applies. To check that the bugs are
//! detected, run `cargo run --release -p sim --bin planted`.

use std::process::Command;

/// Every patch applies to the current sources. A stale patch would leave its bug untested.
#[test]
fn every_patch_applies() {
    let planted = Command::new(env!("CARGO_BIN_EXE_planted"))
        .arg("--check")
        .output()
        .expect("a program that cargo has built");
    let said = String::from_utf8_lossy(&planted.stderr);
    assert!(planted.status.success(), "{said}");
}

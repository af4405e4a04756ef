//! `bench scale --quick` runs the selected parts, and reports a failure of libring as a table row.

#![cfg(target_os = "linux")]

use std::ffi::OsStr;
use std::process::Command;

use tests::program::{Program, ring};

fn scale(ring: &OsStr, parts: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(["scale", "--quick", "--ring"]).arg(ring).arg("--data").arg(dir.path()).args(parts);
    Program::spawn(bench).wait_exit().ok().to_owned()
}

#[test]
fn the_bounds_and_a_dimension_run() {
    let report = scale(ring().get_program(), &["bounds", "soak", "keys"]);
    assert!(report.contains("| responses ") && report.contains("| keys "), "{report}");
    assert!(!report.contains("failed"), "{report}");
}

#[test]
fn a_member_that_ends_is_a_row_of_the_report() {
    // Use `bench` in place of `ring`. `bench serve` is a usage error, so the member exits at once.
    let report = scale(OsStr::new(env!("CARGO_BIN_EXE_bench")), &["queue"]);
    assert!(report.contains("**no**") && report.contains("`queue` failed at"), "{report}");
    assert!(!report.contains("| responses "), "{report}");
}

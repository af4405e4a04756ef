//! `bench growth` starts a cluster, and divides its members' CPU time by the puts.

#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;

use serde_json::Value;
use tests::program::{Program, ring};

#[test]
fn the_busiest_member_does_a_part_of_the_work() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("report.json");
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(["growth", "--short", "--members=2", "--shards=2"]);
    bench.arg("--ring").arg(ring().get_program());
    bench.arg("--data").arg(dir.path()).arg("--json").arg(&file);
    let table = Program::spawn(bench).wait_exit().ok().to_owned();
    assert!(table.contains("2 shards: all members"), "{table}");

    let report: Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let sample = &report["sections"][0]["figures"][0];
    let share = sample["busiest_us"].as_f64().unwrap() / sample["total_us"].as_f64().unwrap();
    assert!((0.5..1.0).contains(&share), "{sample}");
}

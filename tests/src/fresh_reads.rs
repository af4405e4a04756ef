//! Checks the read cache with real processes. One writes and signals through pipes, and two read at
//! once, while hosts are killed, and hosts and readers are paused.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::library::{compile, libraries};
use crate::program::Program;

/// Runs the processes until the readers have made `reads` reads, and the host has been killed at
/// least twice for each library. The hosts take turns with the libraries in these folders. Returns
/// the number of hits.
///
/// # Panics
/// When a read is stale, or a call fails.
#[must_use]
pub fn check(hosts: &[PathBuf], reads: u64) -> u64 {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let place = |name: &str| dir.path().join(name);
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for (source, name) in [("c/fresh_reads.c", "caller"), ("tests/rollback/embedded.c", "host")] {
        compile(&["cc"], &root.join(source), "c11", &place(name), (&libraries(), "ring"));
    }
    let start_host = |turn: usize| {
        let mut command = Command::new(place("host"));
        command.args(["one", ""]).arg(place("data")).arg("shared");
        command.env("LD_LIBRARY_PATH", &hosts[turn % hosts.len()]);
        let host = Program::spawn(command);
        drop(host.wait_line("open with"));
        host
    };
    let start_caller = |role: &str, fifos: &[PathBuf]| {
        let mut command = Command::new(place("caller"));
        command.arg(place("data")).arg(role).args(fifos);
        Program::spawn(command)
    };

    let (mut host, fifos) = (start_host(0), [place("first"), place("second")]);
    let mut mkfifo = Command::new("mkfifo");
    mkfifo.args(&fifos);
    Program::spawn(mkfifo).wait_exit().ok();
    let writer = start_caller("write", &fifos);
    let [paused, running] = fifos.map(|fifo| start_caller("read", &[fifo]));
    for turn in 1.. {
        await_progress(&paused);
        host.freeze();
        paused.freeze();
        host.thaw();
        await_progress(&running);
        paused.thaw();
        await_progress(&paused);

        // This reader notices nothing of the takeover, before it reads again.
        paused.freeze();
        host.kill();
        host = start_host(turn);
        await_progress(&running);
        paused.thaw();
        await_progress(&paused);
        if turn >= 2 * hosts.len() && progress(&paused).0 + progress(&running).0 >= reads {
            break;
        }
    }
    [&writer, &paused, &running, &host].into_iter().for_each(Program::kill);
    progress(&paused).1 + progress(&running).1
}

/// The reads and the hits that a reader has last reported.
fn progress(reader: &Program) -> (u64, u64) {
    let parse = |line: &str| {
        let (reads, hits) = line.strip_prefix("after ")?.split_once(" reads: ")?;
        reads.parse().ok().zip(hits.parse().ok())
    };
    reader.output().lines().rev().find_map(parse).unwrap_or_default()
}

/// Waits for a whole report of reads that begin after this call.
fn await_progress(reader: &Program) {
    let reads = progress(reader).0 + 2 * READS_PER_REPORT;
    drop(reader.wait_line(&format!("after {reads} reads: ")));
}

/// As in `fresh_reads.c`.
const READS_PER_REPORT: u64 = 5000;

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
        if turn >= 2 * hosts.len() && progress(&paused).reads + progress(&running).reads >= reads {
            break;
        }
    }
    [&writer, &paused, &running, &host].into_iter().for_each(Program::kill);
    progress(&paused).hits + progress(&running).hits
}

/// A line of a reader: `report NUMBER: READS HITS`.
#[derive(Default)]
struct Report {
    number: u64,
    reads: u64,
    hits: u64,
}

impl Report {
    fn parse(line: &str) -> Option<Self> {
        let (number, counts) = line.strip_prefix("report ")?.split_once(": ")?;
        let (reads, hits) = counts.split_once(' ')?;
        let [number, reads, hits] = [number, reads, hits].map(|text| text.parse().ok());
        Some(Self { number: number?, reads: reads?, hits: hits? })
    }
}

/// The last report of a reader.
fn progress(reader: &Program) -> Report {
    reader.output().lines().rev().find_map(Report::parse).unwrap_or_default()
}

/// Waits for a whole report of reads that begin after this call.
fn await_progress(reader: &Program) {
    drop(reader.wait_line(&format!("report {}: ", progress(reader).number + 2)));
}

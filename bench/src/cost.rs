//! `bench cost`: the instructions and allocations of each kind of call.
//!
//! The program `cost` makes the calls on simulated hosts, so the counts do not depend on the
//! machine's speed, and repeat within 1 %. Callgrind counts the instructions.
//!
//! Not measured: system calls, TLS, the LSM store, thread switches and cache misses. The counts
//! include the scheduler and the network of the simulation, and the members' idle work meanwhile.
//! The exceptions are `get-from-table` and the rows of mirrors, which need no cluster.
//! Whenever a simulated WAL file doubles its capacity, a row gains up to 3,000 allocated bytes.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::process::{self, Directory};
use crate::report::{Columns, Section, float, show};

/// Measures `program`, or builds it. If `profiles` is given, callgrind's file for each kind of call
/// is copied to that directory.
pub(crate) fn run(
    program: Option<&Path>,
    profiles: Option<&Path>,
    data: &Path,
) -> Result<Section, String> {
    let program =
        program.map_or_else(|| process::build("bench", "cost"), |path| Ok(path.into()))?;
    let dir = Directory::new(data, "cost")?;
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--dump-before=*callgrind_mark*"])
        .arg(format!("--callgrind-out-file={}/dump", dir.path().display()))
        .arg(&program)
        .output()
        .map_err(|e| format!("cannot run valgrind, which this benchmark needs: {e}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{} failed ({}):\n{stderr}", program.display(), output.status));
    }

    let mut table = Columns::new(&[
        "call",
        "instructions",
        "allocations",
        "allocated bytes",
        "entries",
        "commands per entry",
    ]);
    let mut figures = Vec::new();
    // The odd dumps cover the warm-ups.
    for (line, number) in String::from_utf8_lossy(&output.stdout).lines().zip((2..).step_by(2)) {
        let (name, [calls, allocations, bytes, entries, commands]) =
            parse_line(line).ok_or_else(|| format!("`cost` printed an invalid line: {line}"))?;
        let dump = dir.path().join(format!("dump.{number}"));
        let text = fs::read_to_string(&dump).map_err(|e| format!("{}: {e}", dump.display()))?;
        let instructions = total(&text).ok_or_else(|| format!("callgrind has no total: {name}"))?;
        if let Some(profiles) = profiles {
            let copy = profiles.join(name);
            let copied = fs::create_dir_all(profiles).and_then(|()| fs::write(&copy, text));
            copied.map_err(|e| format!("cannot write {}: {e}", copy.display()))?;
        }
        let counts = [instructions, allocations, bytes].map(|count| float(count) / float(calls));
        let batch = float(commands) / float(entries.max(1));
        let entries = float(entries) / float(calls);
        let batching = [format!("{entries:.3}"), format!("{batch:.1}")];
        let row = [name.to_owned()].into_iter().chain(counts.map(show)).chain(batching);
        table.rows.push(row.collect());
        let [instructions, allocations, bytes] = counts;
        figures.push(json!({
            "call": name, "instructions": instructions, "allocations": allocations, "bytes": bytes,
            "entries": entries, "commands_per_entry": batch,
        }));
    }
    Ok(Section {
        name: String::from("cost"),
        title: String::from("what one call costs"),
        about: vec![String::from(
            "Sums over a client and three members on simulated hosts, with 64 callers in 64 \
             partitions, and values of 64 bytes. A lock is acquired and released. A transaction \
             has two puts, usually in two shards. A job is added, run and completed. Four \
             rows run and complete a job with a result: as a child, and while callers wait \
             for other jobs. `get-from-table` is only the lookup in a cached block of a store on \
             disk, which a real member adds to `get`. The rows of mirrors are only the change \
             of the copy, while an iteration is open.",
        )],
        tables: vec![table],
        notes: Vec::new(),
        figures: figures.into(),
    })
}

/// A kind of call, with its number of calls, allocations, allocated bytes, entries and commands.
fn parse_line(line: &str) -> Option<(&str, [u64; 5])> {
    let mut words = line.split(' ');
    let name = words.next()?;
    let numbers: Option<Vec<u64>> = words.map(|word| word.parse().ok()).collect();
    Some((name, numbers?.try_into().ok()?))
}

/// The number of instructions in one of callgrind's files.
fn total(dump: &str) -> Option<u64> {
    dump.lines().find_map(|line| line.strip_prefix("totals: ")?.parse().ok())
}

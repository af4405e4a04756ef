//! Runs the seeds of a suite.

use std::fmt;
use std::io::{self, Write};
use std::ops::Range;
use std::time::Duration;

use sim::coverage::Table;
use sim::swarm::{Options, Report, Suite, run_many};

/// What some runs have done together.
#[derive(Default)]
pub(crate) struct Totals {
    pub(crate) coverage: Table,
    runs: u64,
    simulated: Duration,
    calls: u64,
    faults: u64,
    pub(crate) requests: u64,
    pub(crate) answered_requests: u64,
    pub(crate) ended_streams: u64,
    pub(crate) watched_changes: u64,
}

/// The seeds of a test that usually runs `count`. `SIM_SCALE` multiplies their number, and
/// `SIM_FIRST` is the first.
pub(crate) fn seeds(count: u64) -> Range<u64> {
    let first = variable("SIM_FIRST", 0);
    let scale = variable("SIM_SCALE", 1);
    assert!(scale > 0, "SIM_SCALE=0 would run no seed: set it to 1 or more");
    first..first + count * scale
}

/// Runs a suite's seeds, and prints their totals. Stops after three failures.
pub(crate) fn every_seed_passes(suite: Suite, count: u64) -> Totals {
    let seeds = seeds(count);
    let mut failures = Vec::new();
    let mut totals = Totals::default();
    run_many(seeds.clone(), 2, &Options { suite, ..Options::default() }, |report| {
        totals.add(&report);
        if !report.passed() || !report.unchecked.is_empty() {
            failures.push(report.to_string());
        }
        failures.len() < 3
    });
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert_eq!(totals.runs, seeds.end - seeds.start);
    let name = format!("{suite:?}").to_lowercase();
    let runs = format!("seeds {} to {}", seeds.start, seeds.end - 1);
    // `eprintln!` would go to the test harness, which hides the output of a test that passes.
    let line = format!("{name:>18}  {runs:<16}{totals}\n");
    io::stderr().write_all(line.as_bytes()).expect("standard error can be written");
    totals
}

impl Totals {
    pub(crate) fn add(&mut self, report: &Report) {
        self.coverage.add(&report.reached);
        self.runs += 1;
        self.simulated += report.simulated;
        self.calls += report.calls;
        self.faults += report.faults.0;
        self.requests += report.requests.asked;
        self.answered_requests += report.requests.answered;
        self.ended_streams += report.streams.1;
        self.watched_changes += report.watches.1;
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { simulated, calls, faults, .. } = self;
        let seconds = simulated.as_secs();
        write!(f, "{seconds:>5} s of virtual time, {calls:>7} calls, {faults:>4} faults")
    }
}

fn variable(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")),
        Err(_) => default,
    }
}

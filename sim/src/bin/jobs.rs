//! Checks the guarantees of job queues in random trials (`jobs --trials 2000`).

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;

/// Run random trials of the job queues of one shard, and stop at the first failure
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Seed of the first trial
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// Number of trials, with consecutive seeds
    #[arg(long, default_value_t = 100)]
    trials: u64,
}

fn main() -> io::Result<ExitCode> {
    let Args { seed, trials } = Args::parse();
    let mut out = io::stdout().lock();
    for seed in seed..seed.saturating_add(trials) {
        if let Err(problem) = sim::jobs::trial(seed) {
            writeln!(out, "trial {seed} FAILED: {problem}")?;
            return Ok(ExitCode::FAILURE);
        }
    }
    writeln!(out, "{trials} trials passed")?;
    Ok(ExitCode::SUCCESS)
}

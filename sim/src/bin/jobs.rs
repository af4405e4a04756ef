//! Checks the guarantees of job queues in random trials (`jobs --trials 2000`).

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;
use sim::coverage::{CoveragePoint, Reached};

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
    let mut total = Reached::default();
    for seed in seed..seed.saturating_add(trials) {
        match sim::jobs::trial(seed) {
            Ok(reached) => total.add_all(&reached),
            Err(problem) => {
                writeln!(out, "trial {seed} FAILED: {problem}")?;
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    for point in CoveragePoint::ALL.iter().filter(|point| total.count(**point) > 0) {
        writeln!(out, "{:>9}  {}", total.count(*point), point.words())?;
    }
    writeln!(out, "{trials} trials passed")?;
    Ok(ExitCode::SUCCESS)
}

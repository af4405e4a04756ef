//! Runs the public API under chaos, on simulated hosts. docs/internals/testing.md describes the
//! suite.
//!
//! - `chaos SEEDS` runs the Rust API.
//! - `chaos shared SEEDS` runs it with two workers that share each member.
//! - `chaos mirrors SEEDS` runs its mirrors.
//! - `chaos judge` checks the journal of one run, which it reads as JSON from standard input. The
//!   suites of the Python and Node.js packages call this.
//!
//! | module | contents |
//! |---|---|
//! | `journal` | what the programs of a run have seen |
//! | `checker` | the checks of a journal |
//! | `scenario`, `workloads` | the phases of a run, and the Rust programs |
//! | `mirrors` | the run of mirrors, and its checks |
//! | `steady` | the checks of a worker's attempts and slots, in a phase without faults |

mod checker;
mod journal;
mod mirrors;
mod scenario;
mod steady;
mod workloads;

use std::process::ExitCode;
use std::time::Duration;

use libring::simulation::Simulation;

fn main() -> ExitCode {
    let first = std::env::args().nth(1).unwrap_or_default();
    let seeds = std::env::args().next_back().unwrap_or_default().parse();
    let simulation = |seeds| Simulation::new().seeds(seeds).tick(Duration::from_millis(10));
    let result = match (first.as_str(), seeds) {
        ("judge", _) => serde_json::from_reader(std::io::stdin().lock())
            .map_err(|error| error.to_string())
            .and_then(|entries: Vec<journal::Entry>| checker::check(&entries, true)),
        ("mirrors", Ok(seeds)) => simulation(seeds).try_run(mirrors::run).map_err(|it| it.report),
        (_, Ok(seeds)) => simulation(seeds)
            .try_run(async |sim| scenario::run(sim, first == "shared").await)
            .map_err(|it| it.report),
        _ => Err(String::from("usage: chaos [mirrors|shared] SEEDS | chaos judge < JOURNAL")),
    };
    result
        .inspect_err(|problem| eprintln!("{problem}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

//! Mutation testing: changes core, and reports which tests notice.
//!
//! All changes of a run are built once, in a copy of core and sim, each behind a run-time switch.
//! `docs/internals/testing.md` describes the method.
//!
//! | module | job |
//! |---|---|
//! | `parallel` | runs jobs on all cores |
//! | `switch` | the module that the copy of core gains |
//! | `workspace` | writes the copy and builds it |
//! | `programs` | runs one test of the copy |
//! | `planted` | the bugs of `sim/planted` |
//! | `random` | mutants that are drawn at random |

mod parallel;
mod planted;
mod programs;
mod random;
mod switch;
mod workspace;

use std::path::Path;
use std::process::ExitCode;

use clap::Parser;

/// Changes core, and reports which tests notice.
#[derive(Parser)]
#[command(version)]
enum Command {
    /// Draws mutants, and prints the survivors and the score.
    Random(random::Args),
    /// Plants the known bugs, and fails unless each is detected.
    Planted(planted::Args),
}

type Error = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Random(args) => random::run(root(), &args),
        Command::Planted(args) => planted::run(root(), &args),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// The root of the repository.
fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
}

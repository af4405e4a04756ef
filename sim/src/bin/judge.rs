//! Checks a history file: `judge FILE`. Exit codes: 0 if every property holds, 1 on a violation, 2
//! if a check was inconclusive, 3 if the file cannot be read.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use sim::check::history::History;
use sim::check::{self, Checker, Linearizable, Outcomes, Tally, Verdict};

/// Check a history of client operations
#[derive(Parser)]
struct Arguments {
    /// History file, with one JSON object per line
    file: PathBuf,
    /// Maximum operations per thousand with an unknown outcome
    #[arg(long, default_value_t = Outcomes::default().info_permille_max)]
    info_permille_max: u64,
    /// Maximum steps of one search for a linearizable order
    #[arg(long, default_value_t = Linearizable::default().budget)]
    steps: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match check_file(&arguments) {
        Ok(code) => ExitCode::from(code),
        Err(problem) => {
            let file = arguments.file.display();
            // A failure to write to stderr cannot be reported.
            let _ = writeln!(io::stderr(), "{file}: {problem}");
            ExitCode::from(3)
        }
    }
}

fn check_file(arguments: &Arguments) -> Result<u8, Box<dyn std::error::Error>> {
    let history = History::read(BufReader::new(File::open(&arguments.file)?))?;
    let mut out = io::stdout().lock();
    for (f, tally) in Tally::of(&history) {
        writeln!(out, "{f}: {tally}")?;
    }
    let mut code = 0;
    for checker in checkers(arguments) {
        let verdict = checker.check(&history);
        writeln!(out, "{}: {verdict}", checker.name())?;
        code = match (&verdict, code) {
            (Verdict::Violation(_), _) | (_, 1) => 1,
            (Verdict::Unknown { .. }, _) => 2,
            (Verdict::Ok, code) => code,
        };
    }
    Ok(code)
}

fn checkers(arguments: &Arguments) -> Vec<Box<dyn Checker>> {
    let bounds = Outcomes { info_permille_max: arguments.info_permille_max, ..Outcomes::default() };
    check::all(bounds, Linearizable { budget: arguments.steps })
}

//! Mutation testing: plants the known bugs of `sim/planted`, and reports the check that detects
//! each. Usage: `planted`, `planted R1 W6`, `planted --check`.
//!
//! All selected bugs are built once, in a copy of the source, each behind a run-time switch.
//! `sim/planted/RESULTS.md` describes the format of a bug and the method.
//!
//! | module | job |
//! |---|---|
//! | `bug` | reads and updates the `.bug` files |
//! | `source` | finds a bug's old text, and the function that encloses it |
//! | `switch` | puts the changed functions behind the switch |
//! | `workspace` | writes the copy and builds it |
//! | `programs` | runs one seed or test, and interprets its output |
//! | `search` | searches for a seed or test that detects a bug, and runs the control |

mod bug;
mod programs;
mod search;
mod source;
mod switch;
mod workspace;

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;

use bug::Bug;
use programs::Programs;
use search::{Finding, Search};
use source::Source;
use workspace::Workspace;

/// Plants known bugs and reports the checks that detect them.
#[derive(Parser)]
#[command(version)]
struct Args {
    /// Ids of the bugs. Default: all.
    ids: Vec<String>,
    /// Maximum number of seeds to search if a bug's recorded seed does not detect it.
    #[arg(long, default_value_t = 1000)]
    seeds: u64,
    /// Ignore the recorded seeds, and search from this seed.
    #[arg(long)]
    first: Option<u64>,
    /// Number of bugs to run in parallel.
    #[arg(long, default_value = "2")]
    jobs: NonZeroUsize,
    /// Write each newly found seed or test to its bug's file.
    #[arg(long, conflicts_with_all = ["check", "list"])]
    record: bool,
    /// Only check that every bug matches the source.
    #[arg(long)]
    check: bool,
    /// Only list the bugs.
    #[arg(long)]
    list: bool,
}

type Error = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> Result<(), Error> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize()?;
    let mut bugs = bug::load(&root.join("sim/planted"))?;
    if let Some(id) = args.ids.iter().find(|id| bugs.iter().all(|bug| bug.id != **id)) {
        return Err(format!("no bug has the id {id}; --list prints all ids").into());
    }
    bugs.retain(|bug| args.ids.is_empty() || args.ids.contains(&bug.id));
    if args.list {
        for bug in &bugs {
            writeln!(io::stdout(), "{:5} {}", bug.id, bug.name)?;
        }
        return Ok(());
    }
    let source = Source::read(&root)?;
    let mutants = all_or_errors(bugs.iter().map(|bug| source.mutants(bug)))?.concat();
    if args.check {
        return Ok(writeln!(io::stdout(), "{} bugs match the source", bugs.len())?);
    }
    let workspace = Workspace::write(&root, switch::files(&source, &mutants))?;
    let programs = Programs::build(&workspace, &bugs)?;
    search_all(&Search::new(&programs, args.first, args.seeds), &bugs, args)
}

/// Prints a table with one row per bug, and fails unless all bugs are detected.
fn search_all(search: &Search<'_>, bugs: &[Bug], args: &Args) -> Result<(), Error> {
    let mut out = io::stdout().lock();
    writeln!(out, "| id | bug | detected by | with | runs | assertion | time |")?;
    writeln!(out, "|---|---|---|---|---|---|---|")?;
    let next = AtomicUsize::new(0);
    let mut summary = Summary::default();
    thread::scope(|scope| -> Result<(), Error> {
        let (sender, results) = mpsc::channel();
        for sender in vec![sender; args.jobs.get().min(bugs.len())] {
            let next = &next;
            scope.spawn(move || {
                while let Some(bug) = bugs.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let begun = Instant::now();
                    if sender.send((bug, search.run(bug), begun.elapsed())).is_err() {
                        return;
                    }
                }
            });
        }
        for (bug, result, time) in results {
            writeln!(out, "{}", row(bug, &result, time))?;
            summary.add(bug, result, args.record)?;
        }
        Ok(())
    })?;
    let Summary { assertion_only, outdated, failures } = summary;
    writeln!(out, "\n{} of {} bugs detected", bugs.len() - failures.len(), bugs.len())?;
    if !assertion_only.is_empty() {
        writeln!(out, "WARNING: only an assertion detects: {}", assertion_only.join(" "))?;
    }
    if !outdated.is_empty() {
        let remedy = if args.record { "recorded" } else { "--record saves it" };
        writeln!(out, "found a new seed or test ({remedy}): {}", outdated.join(" "))?;
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n").into()) }
}

fn row(bug: &Bug, result: &Result<Finding, Error>, time: Duration) -> String {
    let cells = match result {
        Ok(finding) => {
            let check = match (&finding.check, &finding.assertion) {
                (Some(check), _) => check.by.as_str(),
                (None, Some(_)) => "WARNING: only an assertion",
                (None, None) => "NOTHING",
            };
            let case = finding.best().map(|best| best.case.to_string());
            let assertion = finding.assertion.as_ref();
            let assertion = assertion.map(|first| format!("`{}` ({})", first.by, first.case));
            let (case, assertion) = (case.unwrap_or_default(), assertion.unwrap_or_default());
            format!("{check} | {case} | {} | {assertion}", finding.runs)
        }
        Err(_) => String::from("ERROR | | |"),
    };
    format!("| {} | {} | {cells} | {time:.1?} |", bug.id, bug.name)
}

/// The bugs that need attention after a run.
#[derive(Default)]
struct Summary {
    assertion_only: Vec<String>,
    /// The bugs that were detected by a seed or test other than the recorded one.
    outdated: Vec<String>,
    /// One message for each bug that was not detected.
    failures: Vec<String>,
}

impl Summary {
    fn add(&mut self, bug: &Bug, result: Result<Finding, Error>, record: bool) -> io::Result<()> {
        let finding = match result {
            Ok(finding) => finding,
            Err(error) => {
                self.failures.push(format!("{}: {error}", bug.id));
                return Ok(());
            }
        };
        let Some(best) = finding.best() else {
            self.failures.push(format!("{}: not detected in {} runs", bug.id, finding.runs));
            return Ok(());
        };
        if finding.check.is_none() {
            self.assertion_only.push(bug.id.clone());
        }
        if !bug.has_recorded(&best.case) {
            self.outdated.push(bug.id.clone());
            if record {
                bug.record(&best.case)?;
            }
        }
        Ok(())
    }
}

/// All values, or all errors with one on each line, so that one run reports every broken bug.
fn all_or_errors<T>(results: impl Iterator<Item = Result<T, String>>) -> Result<Vec<T>, String> {
    let mut values = Vec::new();
    let mut errors = Vec::new();
    for result in results {
        match result {
            Ok(value) => values.push(value),
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() { Ok(values) } else { Err(errors.join("\n")) }
}

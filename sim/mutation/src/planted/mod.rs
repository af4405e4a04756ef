//! Plants the known bugs of `sim/planted`, whose `README.md` describes them.
//!
//! | module | job |
//! |---|---|
//! | `bug` | reads and updates the `.bug` files |
//! | `source` | finds a bug's old text, and the function that encloses it |
//! | `copy` | puts the changed functions behind the switch |

mod bug;
mod copy;
mod source;

use std::io::{self, Write};
use std::path::Path;

use self::bug::Bug;
use self::source::Source;
use crate::programs::{CPU_MAX, Group, Program};
use crate::workspace::{Files, Workspace};
use crate::{Error, parallel};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Ids of the bugs. Default: all.
    ids: Vec<String>,
    /// If a bug's test does not detect it, search the suites for one, and write that to its file.
    #[arg(long)]
    record: bool,
}

/// The programs that contain the bugs.
struct Programs {
    suites: Program,
    /// Built only if a bug names a test that the suites lack.
    core: Option<Program>,
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<(), Error> {
    let mut bugs = bug::load(&root.join(FOLDER))?;
    if let Some(id) = args.ids.iter().find(|id| bugs.iter().all(|bug| bug.id != **id)) {
        return Err(format!("no file in {FOLDER} has the id {id}").into());
    }
    bugs.retain(|bug| args.ids.is_empty() || args.ids.contains(&bug.id));
    let workspace = Workspace::lock(root)?;
    let ids: Vec<&str> = bugs.iter().map(|bug| bug.id.as_str()).collect();
    workspace.write(changed_files(root, &bugs)?, &ids)?;
    let programs = Programs::build(&workspace, &bugs)?;

    let detections = parallel::map(&bugs, |bug| programs.detect(bug, args.record))?;
    let missed = bugs.iter().zip(&detections).filter(|(_, test)| test.is_none());
    let missed: Vec<&str> = missed.map(|(bug, _)| bug.id.as_str()).collect();
    let mut controls: Vec<(&Program, &str)> = detections.into_iter().flatten().collect();
    controls.sort_by_key(|(_, test)| *test);
    controls.dedup_by_key(|(_, test)| *test);
    parallel::map(&controls, |(program, test)| program.control(test).map(drop))?;

    writeln!(io::stdout(), "{} of {} bugs detected", bugs.len() - missed.len(), bugs.len())?;
    if !missed.is_empty() {
        return Err(format!("missed: {}; --record searches other tests", missed.join(" ")).into());
    }
    Ok(())
}

fn changed_files(root: &Path, bugs: &[Bug]) -> Result<Files, Error> {
    let source = Source::read(root)?;
    let mutants = all_or_errors(bugs.iter().map(|bug| source.mutants(bug)))?;
    Ok(copy::files(&source, &mutants))
}

impl Programs {
    fn build(workspace: &Workspace, bugs: &[Bug]) -> Result<Self, Error> {
        let suites = Program::build(workspace, Group::Suites)?;
        let needs_core = |bug: &Bug| bug.test.is_some() && recorded(&suites, bug).is_none();
        let core = bugs.iter().any(needs_core).then(|| Program::build(workspace, Group::Core));
        Ok(Self { suites, core: core.transpose()? })
    }

    /// Prints the result of each test that it runs, and returns the one that detects the bug.
    fn detect(&self, bug: &Bug, record: bool) -> Result<Option<(&Program, &str)>, Error> {
        let mut programs = std::iter::once(&self.suites).chain(&self.core);
        let own = programs.find_map(|program| Some((program, recorded(program, bug)?)));
        let mut others: Vec<&str> = self.suites.tests.iter().map(String::as_str).collect();
        others.sort_by_key(|test| !test.starts_with("suites::"));
        let others = others.into_iter().filter(|_| record).map(|test| (&self.suites, test));

        for (program, test) in own.into_iter().chain(others) {
            let expected = bug.check.as_deref();
            let run = program.run(test, &[&bug.id], expected, CPU_MAX)?;
            let check = run.checks().find(|it| Some(*it) == expected).or(run.checks().next());
            let result = if run.has_passed { "passes" } else { check.unwrap_or("fails") };
            let is_recorded = bug.has_recorded(test);
            if is_recorded || !run.has_passed {
                writeln!(io::stdout(), "{:5} {}: {test}: {result}", bug.id, bug.name)?;
            }
            if !run.has_passed && (expected.is_none() || check == expected) {
                if !is_recorded {
                    bug.record(test)?;
                }
                return Ok(Some((program, test)));
            }
        }
        Ok(None)
    }
}

fn recorded<'a>(program: &'a Program, bug: &Bug) -> Option<&'a str> {
    program.tests.iter().map(String::as_str).find(|test| bug.has_recorded(test))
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

const FOLDER: &str = "sim/planted";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root;

    /// Every bug is well-formed, and matches the source once. A stale bug would go untested.
    #[test]
    fn every_bug_matches_the_source() {
        let bugs = bug::load(&root().join(FOLDER)).unwrap_or_else(|error| panic!("{error}"));
        assert!(!changed_files(root(), &bugs).unwrap_or_else(|error| panic!("{error}")).is_empty());
    }
}

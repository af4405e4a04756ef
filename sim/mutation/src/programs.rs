//! Runs one test of the copy, in a process of its own.

use std::fmt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::workspace::{BuildError, Workspace};
use crate::{Error, switch};

/// The tests of one executable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    /// Core's unit tests.
    Core,
    /// The simulations of `cargo test -p sim`.
    Suites,
}

/// An executable that contains the mutants.
pub(crate) struct Program {
    executable: PathBuf,
    /// The working directory that cargo would give it.
    directory: PathBuf,
    pub(crate) tests: Vec<String>,
}

/// The result of one test.
pub(crate) struct Run {
    pub(crate) has_passed: bool,
    /// Standard output, and then standard error.
    pub(crate) output: String,
    pub(crate) time: Duration,
}

impl Program {
    pub(crate) fn build(workspace: &Workspace, group: Group) -> Result<Self, BuildError> {
        let (folder, selection): (&str, &[&str]) = match group {
            Group::Core => ("core", &["-p", "ring-core", "--lib"]),
            Group::Suites => ("sim", &["-p", "sim", "--test", "simulation"]),
        };
        let executable = workspace.build(selection)?;
        let listed = Command::new(&executable).arg("--list").output()?;
        let listed = String::from_utf8_lossy(&listed.stdout);
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        let runs_core = |name: &&str| !TEXTUAL.iter().any(|module| name.starts_with(module));
        let tests = names.filter(runs_core).map(String::from).collect();
        Ok(Self { executable, directory: workspace.directory.join(folder), tests })
    }

    /// Runs a test without mutants, which it must pass.
    pub(crate) fn control(&self, test: &str) -> Result<Run, Error> {
        let run = self.run(test, &[], None, CPU_MAX)?;
        if !run.has_passed {
            return Err(format!("{test} fails without a mutant:\n{}", run.output).into());
        }
        Ok(run)
    }

    /// A test also fails if it exceeds its CPU time or its memory, because a mutant may loop. With
    /// a `check`, the oracle ignores all others.
    pub(crate) fn run(
        &self,
        test: &str,
        mutants: &[&str],
        check: Option<&str>,
        cpu: Duration,
    ) -> Result<Run, Error> {
        let limited = format!(
            r#"ulimit -c 0; ulimit -d {MEMORY_KIB}; ulimit -t {}; exec "$0" --exact "$1""#,
            cpu.as_secs()
        );
        let begun = Instant::now();
        let ended = Command::new("sh")
            .args(["-c", &limited])
            .arg(&self.executable)
            .arg(test)
            .current_dir(&self.directory)
            .env(switch::VARIABLE, mutants.join(","))
            .envs(check.map(|name| ("SIM_CHECK", name)))
            .envs([("MADSIM_TEST_SEED", "1"), ("MADSIM_TEST_NUM", "20"), ("RUST_BACKTRACE", "0")])
            // The control must get the same inputs. Any failing input is enough, so it is neither
            // shrunk nor saved.
            .env("PROPTEST_RNG_SEED", "1")
            .env("PROPTEST_MAX_SHRINK_ITERS", "0")
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")
            .output()?;
        let output = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        Ok(Run { has_passed: ended.status.success(), output, time: begun.elapsed() })
    }
}

impl Run {
    /// The names of the simulator's checks that have failed, such as `MATCH`.
    pub(crate) fn checks(&self) -> impl Iterator<Item = &str> {
        let is_name = |word: &&str| {
            word.len() > 2
                && *word != "FAILED"
                && word.starts_with(|first: char| first.is_ascii_uppercase())
                && word.bytes().all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
        };
        let words = self.output.split([' ', '\n', '"']);
        words.filter_map(|word| word.strip_suffix(':')).filter(is_name)
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Core => "core's unit tests",
            Self::Suites => "the suites",
        })
    }
}

/// The CPU time of a test whose usual time is unknown.
pub(crate) const CPU_MAX: Duration = Duration::from_secs(600);
const MEMORY_KIB: u64 = 3 << 20;
/// The modules of the suites that only read the source and the manual.
const TEXTUAL: [&str; 3] = ["guards::", "manual::", "reach::"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_distinguished_from_an_assertion() {
        for (output, check) in [
            ("seed 7 FAILED: safety: MATCH: entry 3", Some("MATCH")),
            ("seed 7 FAILED: liveness: LIVE: a leader", Some("LIVE")),
            ("seed 7 FAILED: safety: R22: a voter", Some("R22")),
            ("  left: Err(\"GHOST: member 3\")", Some("GHOST")),
            ("seed 7 FAILED: crash: panicked at core/src/a.rs:5:9:\n123: 4", None),
        ] {
            let run = Run { has_passed: false, output: output.into(), time: Duration::ZERO };
            assert_eq!(run.checks().next(), check, "{output}");
        }
    }
}

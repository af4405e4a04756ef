//! Formats the report of a run, and the commands that repeat the run.

use std::env;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use super::{Class, Failure, Options, Report, Suite};
use crate::check::history::Counts;
use crate::plan::Plan;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let class = match self.class {
            Class::Crash => "crash",
            Class::Safety => "safety",
            Class::Liveness => "liveness",
            Class::Divergence => "divergence",
        };
        write!(f, "{class}: {}", self.problem)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { invoked, ok, fail, info } = self.counts;
        match &self.failure {
            None => write!(f, "seed {}: passed", self.plan.seed)?,
            Some(failure) => {
                writeln!(f, "seed {} FAILED: {failure}", self.plan.seed)?;
                writeln!(f, "{}", self.plan)?;
                writeln!(f, "{}", self.last_events)?;
                let seed = self.plan.seed;
                if let Some(flags) = flags_of(&self.plan) {
                    writeln!(f, "{}", commands(&format!("--seed {seed}{flags}"), seed))?;
                }
                write!(f, "seed {seed}")?;
            }
        }
        write!(
            f,
            "; {:.1} s simulated, {invoked} operations ({ok} ok, {fail} failed, {info} unknown), \
             {} faults ({} without a target), {} entries, trace {:016x}",
            self.simulated.as_secs_f64(),
            self.faults.0,
            self.faults.1,
            self.applied,
            self.trace_hash
        )?;
        for why in &self.unchecked {
            write!(f, "\n  not checked: {why}")?;
        }
        Ok(())
    }
}

/// Formats two commands, one per line: the first replays the run given by `arguments`, and the
/// second draws its timeline. They use this program's profile, so they have the same overflow
/// checks, and need no further build.
#[must_use]
pub fn commands(arguments: &str, seed: u64) -> String {
    let profile = profile_flag(&env::current_exe().unwrap_or_default());
    let command = format!("cargo run{profile} -p sim --bin swarm -- {arguments}");
    format!("replay: {command}\ntimeline: {command} --timeline seed-{seed}.html")
}

/// Cargo's flag for the profile of a program in `target/PROFILE`, or of a test, which is in
/// `build/PACKAGE/HASH/out` below that.
fn profile_flag(executable: &Path) -> &'static str {
    let is_test = executable.parent().is_some_and(|folder| folder.ends_with("out"));
    let folder = executable.iter().nth_back(if is_test { 5 } else { 1 });
    match folder.and_then(|name| name.to_str()) {
        Some("release") => " --release",
        Some("dist") => " --profile dist",
        Some(_) | None => "",
    }
}

/// The flags that make `swarm` generate this plan from its seed, or `None` if no flags do.
fn flags_of(plan: &Plan) -> Option<String> {
    let chaos = Some(Duration::from_secs(plan.chaos.as_secs()));
    let changes = [(false, None), (true, None), (false, chaos), (true, chaos)];
    let mut changes = [(false, false), (true, false), (false, true)]
        .into_iter()
        .flat_map(|kind| changes.map(|it| (kind, it)));
    changes.find_map(|((small_limits, queues), (calm, chaos))| {
        let single_connection = plan.single_connection;
        let options = |suite: Suite| Options {
            calm,
            single_connection,
            small_limits,
            queues,
            chaos,
            suite,
            ..Options::default()
        };
        let mut suites = Suite::FLAGS.into_iter();
        let (suite, flag) =
            suites.find(|(suite, _)| options(*suite).plan_of(plan.seed) == *plan)?;
        Some(format!("{flag}{}", options(suite).override_flags()))
    })
}

impl Options {
    /// Returns the `swarm` flags for those options that change a plan. Each flag is preceded by a
    /// space.
    #[must_use]
    pub fn override_flags(&self) -> String {
        let chaos = self.chaos.map(|chaos| format!(" --chaos {}", chaos.as_secs()));
        let calm = if self.calm { " --calm" } else { "" };
        let single = if self.single_connection { " --single-connection" } else { "" };
        let small = if self.small_limits { " --small-limits" } else { "" };
        let queues = if self.queues { " --queues" } else { "" };
        format!("{calm}{single}{small}{queues}{}", chaos.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_uses_the_profile_of_the_failed_run() {
        for (executable, flag) in [
            ("release/target/debug/build/sim/0f/out/simulation-0f", ""),
            ("target/debug/swarm", ""),
            ("target/release/build/sim/0f/out/simulation-0f", " --release"),
            ("target/release/swarm", " --release"),
            ("target/dist/swarm", " --profile dist"),
            ("", ""),
        ] {
            assert_eq!(profile_flag(Path::new(executable)), flag, "{executable}");
        }
    }
}

//! Compares the two runs of a seed, and writes the report of a failure.

use super::run::Run;
use super::series::{Settings, SimulationError};
use super::timeline;
use crate::sys::world::HostId;
use crate::sys::world::record::{CallStart, Failure, Record, TRAIL_MAX};

/// A run that has ended.
pub(super) struct Ended {
    pub(super) run: Run,
    pub(super) record: Record,
}

/// Returns `None` if both runs have passed, and differ at most in the contents of their packets.
pub(super) fn compare(settings: &Settings, runs: [&Ended; 2]) -> Option<SimulationError> {
    let [first, second] = runs;
    let seed = second.run.seed;
    let course = |Ended { record, .. }: &Ended| {
        (record.schedule, record.failure.as_ref().map(|it| (it.at, it.host)))
    };
    let is_deterministic = course(first) == course(second);
    let failure = second.failure().or_else(|| first.failure());
    if is_deterministic && failure.is_none() {
        return None;
    }
    let mut advice = settings.causes.lines().map(String::from);
    let causes = advice.next().unwrap_or_default();
    let mut lines = Vec::new();
    if is_deterministic {
        lines.extend(failure);
        if first.record.digest != second.record.digest {
            lines.push(OTHER_CONTENTS.to_owned());
            lines.extend(differing_calls(runs));
            lines.extend(advice);
        }
    } else {
        let place = first_difference(runs);
        lines.push(format!("seed {seed} is not deterministic: two runs differ {place}"));
        lines.extend(differing_calls(runs));
        lines.push(format!(
            "The usual causes are {causes}, and global variables that keep their values between \
             runs."
        ));
        lines.extend(advice.chain(failure));
    }
    let command = format!("RING_SEED={seed} {}", settings.command);
    let saved = timeline::save(seed, &timeline::page(&second.run, &second.record, &command));
    lines.push(format!("replay: {command}"));
    lines.push(match saved {
        Ok(path) => format!("timeline: {}", path.display()),
        Err(error) => format!("timeline: not written: {error}"),
    });
    Some(SimulationError { seed, is_deterministic, report: lines.join("\n") })
}

fn first_difference(runs: [&Ended; 2]) -> String {
    let [first, second] = runs.map(|run| &run.record.trail);
    let same = first.iter().zip(second).take_while(|(one, other)| one == other).count();
    let steps = runs.into_iter().filter_map(|run| Some((run, run.record.trail.get(same)?)));
    match steps.min_by_key(|(_, step)| step.at) {
        Some((run, step)) => run.place(step.at, step.host),
        None if same == TRAIL_MAX => String::from("late in the run"),
        None => String::from("in their result"),
    }
}

/// Shows the first calls that differ. Other keys and values may be the cause or harmless ids, so
/// the first calls that differ in more than those follow.
fn differing_calls(runs: [&Ended; 2]) -> Vec<String> {
    let [first, second] = runs.map(|run| &run.record.calls);
    let outline = |call: &CallStart| (call.at, call.host, call.operation);
    let all = || 0..first.len().max(second.len());
    let in_text = all().find(|&n| first.get(n) != second.get(n));
    let in_outline = all().find(|&n| first.get(n).map(outline) != second.get(n).map(outline));
    let mut lines = Vec::new();
    for index in in_text.into_iter().chain(in_outline.filter(|_| in_outline != in_text)) {
        for (name, run) in ["first run: ", "second run:"].into_iter().zip(runs) {
            lines.push(match run.record.calls.get(index) {
                Some(call) => format!("  {name} {}: {}", run.place(call.at, call.host), call.text),
                None => format!("  {name} no further call"),
            });
        }
    }
    lines
}

impl Ended {
    fn failure(&self) -> Option<String> {
        let Failure { at, host, text, .. } = self.record.failure.as_ref()?;
        let place = self.place(*at, *host);
        Some(format!("seed {} failed {place}: {}", self.run.seed, text.trim_end()))
    }

    fn place(&self, ms: u64, host: HostId) -> String {
        let state = self.run.world.lock();
        format!("at {}.{:03} s on host {:?}", ms / 1000, ms % 1000, state.hosts[host].name)
    }
}

impl std::fmt::Debug for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.run.fmt(f)
    }
}

const OTHER_CONTENTS: &str =
    "A second run failed at the same point, but sent other contents, such as ids or dates.";

//! The runs of one test: which seeds run, and which of them are repeated.
//!
//! The first seed runs twice, and so does a seed that fails. The second run records a timeline.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::report::{Ended, compare};
use super::run::Run;
use super::watchdog::Watchdog;
use crate::sys::world::record::Record;
use crate::sys::world::timeline::Timeline;

/// The settings of a [`Series`].
#[derive(Clone, Debug)]
pub struct Settings {
    /// The only seed to run. `RING_SEED` overrides it.
    pub seed: Option<u64>,
    /// Otherwise the seeds from 1 to this number run. `RING_SEEDS` overrides it.
    pub seeds: u64,
    /// The wall clock at the start of a run, in milliseconds since 1970.
    pub start_ms: u64,
    /// The virtual time at which a run fails.
    pub limit: Duration,
    /// The shell command that runs this test.
    pub command: String,
    /// The usual causes of nondeterminism in the caller's language. Further lines are advice.
    pub causes: String,
}

/// The runs of one test.
#[derive(Debug)]
pub struct Series {
    settings: Settings,
    seeds: RangeInclusive<u64>,
    run: Option<Run>,
    has_replayed: bool,
    /// A run that is to be repeated.
    original: Option<Box<Ended>>,
    failure: Option<SimulationError>,
    watchdog: Watchdog,
}

/// Why a simulation has failed. Its text is a report for people.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SimulationError {
    /// The seed that failed.
    pub seed: u64,
    /// Whether a second run of that seed was identical to the first, apart from stored contents.
    pub is_deterministic: bool,
    /// The failure, the command that replays it, and the path of its timeline.
    pub report: String,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            seed: None,
            seeds: 1,
            start_ms: 1_767_225_600_000, // 2026-01-01, 00:00 UTC
            limit: Duration::from_secs(24 * 3600),
            command: String::from("..."),
            causes: String::from("threads, real clocks and unseeded random numbers"),
        }
    }
}

impl Series {
    /// Selects the seeds. The error names a wrong setting or variable.
    pub fn new(settings: Settings) -> Result<Self, String> {
        let count = variable("RING_SEEDS")?.unwrap_or(settings.seeds);
        if count == 0 {
            return Err(String::from("the number of seeds must be greater than zero"));
        }
        let seeds = variable("RING_SEED")?.or(settings.seed).map_or(1..=count, |seed| seed..=seed);
        Self::of(settings, seeds)
    }

    /// Begins a single run, which records a timeline and is not repeated.
    pub fn single(seed: u64) -> Result<Self, String> {
        #[expect(clippy::reversed_empty_ranges, reason = "no run follows")]
        let mut series = Self::of(Settings::default(), 1..=0)?;
        series.begin(seed, true);
        Ok(series)
    }

    fn of(settings: Settings, seeds: RangeInclusive<u64>) -> Result<Self, String> {
        if crate::sys::world::is_active() {
            return Err(String::from("a simulation is already running on this thread"));
        }
        let (run, original, failure, watchdog) = (None, None, None, Watchdog::start());
        Ok(Self { settings, seeds, run, has_replayed: false, original, failure, watchdog })
    }

    /// The run in progress.
    #[must_use]
    pub fn run(&self) -> Option<&Run> {
        self.run.as_ref()
    }

    /// Ends the run in progress, and begins the next one. Returns `None` once all have passed.
    pub fn next_run(&mut self) -> Result<Option<Run>, SimulationError> {
        self.end_run();
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        let repeated = self.original.as_ref().map(|original| original.run.seed);
        let seed = repeated.or_else(|| self.seeds.next());
        Ok(seed.map(|seed| self.begin(seed, repeated.is_some())))
    }

    fn begin(&mut self, seed: u64, has_timeline: bool) -> Run {
        let record = Record { timeline: has_timeline.then(Timeline::default), ..Record::default() };
        let run = Run::new(seed, &self.settings, record);
        self.watchdog.watch(&run);
        self.run.insert(run).clone()
    }

    /// Ends all processes of the run in progress, if there is one.
    pub fn end_run(&mut self) {
        let Some(run) = self.run.take() else { return };
        let ended = Ended { record: run.end(), run };
        match self.original.take() {
            Some(original) => self.failure = compare(&self.settings, [&original, &ended]),
            None if ended.record.timeline.is_some() => {}
            None if !self.has_replayed || ended.record.failure.is_some() => {
                self.original = Some(Box::new(ended));
            }
            None => {}
        }
        self.has_replayed = true;
    }
}

impl Drop for Series {
    fn drop(&mut self) {
        self.run.take().iter().for_each(|run| drop(run.end()));
    }
}

impl std::fmt::Display for SimulationError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.report)
    }
}

impl std::error::Error for SimulationError {}

/// Reads a number from the environment. An empty variable counts as unset.
fn variable(name: &str) -> Result<Option<u64>, String> {
    let text = std::env::var_os(name).unwrap_or_default();
    match text.to_string_lossy().trim() {
        "" => Ok(None),
        text => {
            text.parse().map(Some).map_err(|_| format!("{name}: {text:?} is not a whole number"))
        }
    }
}

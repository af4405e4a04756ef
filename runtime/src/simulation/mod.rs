//! Runs an application, unchanged, on simulated hosts: real nodes on one thread, in virtual time,
//! with faults, and with a seed that replays the run.
//!
//! ```
//! use std::time::Duration;
//!
//! use libring::simulation::Simulation;
//! use libring::{Node, Options};
//!
//! Simulation::new().seeds(2).run(async |sim| {
//!     let join = sim.cluster(3);
//!     let node = Node::open(Options { client: true, join, ..Options::default() }).await.unwrap();
//!     node.partition("fruit").put("apple", "red").await.unwrap();
//!     sim.chaos(Duration::from_secs(10)).await;
//!     let apple = node.partition("fruit").get("apple").await.unwrap();
//!     assert_eq!(apple.unwrap().value, "red");
//! });
//! ```
//!
//! A *host* is a machine with a name, a disk and at most one process. The *scenario* runs on a host
//! of its own, which has no faults. A run fails if the scenario or the main future of a host panics
//! or returns an error, if a node halts, or at the limit of virtual time.
//!
//! Hosts may use `tokio::spawn` and `tokio::time`. They share the global variables of the test's
//! process, and a restart does not reset those.
//!
//! # Limits
//!
//! Threads, `std::time`, the order of a `HashMap`, unseeded random numbers and `select!` without
//! `biased` make a run nondeterministic, which the second run of the first seed reports. Keys and
//! values may differ between the two runs. Backups and custom transports are refused. The metrics
//! port is not opened, and key files are not reloaded.
//!
//! | module | contents |
//! |---|---|
//! | `run`, `chaos` | the hosts and faults of one run; faults drawn from the seed |
//! | `series`, `report` | the seeds of a test; the comparison of two runs, and the report |
//! | `applications` | the futures of Rust hosts |
//! | `timeline`, `watchdog` | the timeline page; the report of a run that hangs |
//! | `embedding` | the interface of the C library |

mod applications;
mod chaos;
#[doc(hidden)]
pub mod embedding;
mod report;
mod run;
mod series;
mod timeline;
mod watchdog;

use std::fmt::Debug;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use self::applications::Applications;
use self::run::{Fault, Run, millis};
pub use self::series::SimulationError;
use self::series::{Series, Settings};
use crate::options::Options;
use crate::sys::time::sleep;
use crate::sys::world::{self, Context};

/// The settings of a test.
#[derive(Clone, Debug)]
#[must_use = "a simulation does nothing until it is run"]
pub struct Simulation {
    settings: Settings,
    tick: Duration,
}

/// A scenario's handle to its run. Cheap to clone.
///
/// A fault takes effect between turns. Where it takes the name of a host, that of a zone stands for
/// all of the zone's hosts. An unknown name panics, which fails the run.
#[derive(Clone, Debug)]
pub struct Sim(Run);

/// The result of a scenario or of a host: `()`, or a `Result` whose error fails the run.
pub trait Outcome {
    /// Converts the outcome.
    ///
    /// # Errors
    /// The text of the failure, if there is one.
    fn into_result(self) -> Result<(), String>;
}

impl Simulation {
    /// A simulation of seed 1.
    pub fn new() -> Self {
        let test = std::thread::current().name().filter(|name| *name != "main").map(String::from);
        let program = || Vec::from_iter(std::env::args_os()).join(" ".as_ref());
        let command = test.map_or_else(
            || program().display().to_string(),
            |test| format!("cargo test {test} -- --exact"),
        );
        let causes = "threads, `std::time`, the order of a `HashMap`, unseeded random numbers, \
                      `select!` without `biased`";
        let settings = Settings { command, causes: causes.into(), ..Settings::default() };
        Self { settings, tick: Duration::from_millis(1) }
    }

    /// Runs the seeds from 1 to `count`. The variable `RING_SEEDS` overrides this.
    pub fn seeds(mut self, count: u64) -> Self {
        self.settings.seeds = count;
        self
    }

    /// Runs only this seed. The variable `RING_SEED` overrides this.
    pub fn seed(mut self, seed: u64) -> Self {
        self.settings.seed = Some(seed);
        self
    }

    /// Sets the wall clock at the start of a run. Default: 2026-01-01, 00:00 UTC.
    pub fn start(mut self, time: SystemTime) -> Self {
        self.settings.start_ms = millis(time.duration_since(UNIX_EPOCH).unwrap_or_default());
        self
    }

    /// Sets the virtual time at which a run fails. Default: 1 day.
    pub fn limit(mut self, limit: Duration) -> Self {
        self.settings.limit = limit;
        self
    }

    /// Sets the resolution of the applications' own tokio timers. Default: 1 ms. With 10 ms, long
    /// runs are several times faster.
    pub fn tick(mut self, tick: Duration) -> Self {
        self.tick = tick;
        self
    }

    /// Runs the scenario for each seed. The first seed runs twice, and so does one that fails.
    ///
    /// # Panics
    /// With the report, if a seed fails. See also [`Simulation::try_run`].
    #[track_caller]
    pub fn run<T: Outcome>(self, scenario: impl AsyncFn(Sim) -> T) {
        if let Err(error) = self.try_run(scenario) {
            panic!("{error}");
        }
    }

    /// Like [`Simulation::run`], but returns the failure.
    ///
    /// # Errors
    /// A seed has failed, or is not deterministic.
    ///
    /// # Panics
    /// Inside a tokio runtime, without seeds, or if `RING_SEED` or `RING_SEEDS` is not a number.
    #[track_caller]
    pub fn try_run<T: Outcome>(
        self,
        scenario: impl AsyncFn(Sim) -> T,
    ) -> Result<(), SimulationError> {
        assert!(
            tokio::runtime::Handle::try_current().is_err(),
            "a simulation has its own runtimes: use #[test], not #[tokio::test]"
        );
        let mut series = expect(Series::new(self.settings));
        while let Some(run) = series.next_run()? {
            let main = async { scenario(Sim(run.clone())).await.into_result() };
            let ended = Applications::run(run.clone(), millis(self.tick).max(1), Box::pin(main));
            series.end_run();
            drop(ended);
        }
        Ok(())
    }
}

impl Default for Simulation {
    fn default() -> Self {
        Self::new()
    }
}

impl Sim {
    /// Starts a cluster on the hosts `m1`, `m2` and so on, and returns their addresses.
    #[track_caller]
    pub fn cluster(&self, members: usize) -> Vec<String> {
        self.cluster_with(members, &Options::default())
    }

    /// Like [`Sim::cluster`], with these options apart from `name`, `members`, `data` and `zone`.
    #[track_caller]
    pub fn cluster_with(&self, members: usize, options: &Options) -> Vec<String> {
        expect(self.0.cluster(members, options))
    }

    /// Adds a host that runs `main()`, now and after each restart. When that future ends, the
    /// process exits.
    #[track_caller]
    pub fn host<F>(&self, name: &str, main: impl Fn() -> F + 'static)
    where
        F: Future<Output: Outcome> + 'static,
    {
        assert!(world::is_active(), "hosts are added on the thread of the simulation");
        expect(self.0.add_application(name));
        let start = move || -> applications::Main<'static> {
            let main = main();
            Box::pin(async move { main.await.into_result() })
        };
        applications::register(name, Rc::new(start));
    }

    /// Puts hosts into a zone, which [`Sim::chaos`] sometimes hits as a whole. The members of
    /// [`Sim::cluster`] take it as their [`Options::zone`] when they start, which is after the
    /// scenario's next `await`.
    #[track_caller]
    pub fn zone(&self, name: &str, hosts: impl IntoIterator<Item: AsRef<str>>) {
        for host in hosts {
            expect(self.0.set_zone(host.as_ref(), name));
        }
    }

    /// Ends a host's process. Its peers see closed connections. Destructors run, but reach nothing.
    #[track_caller]
    pub fn crash(&self, host: &str) {
        expect(self.0.inject(Fault::Crash(host)));
    }

    /// Like [`Sim::crash`], but the peers see only silence.
    #[track_caller]
    pub fn power_cut(&self, host: &str) {
        expect(self.0.inject(Fault::PowerCut(host)));
    }

    /// Starts a host's program again, on the same disk. A running process crashes first.
    #[track_caller]
    pub fn restart(&self, host: &str) {
        expect(self.0.inject(Fault::Restart(host)));
    }

    /// Gives a host no turn for this time. Its clocks run, and its input queues up.
    #[track_caller]
    pub fn pause(&self, host: &str, time: Duration) {
        expect(self.0.inject(Fault::Pause(host, time)));
    }

    /// Gives a host's application no turn while its nodes run on, as with a blocked executor.
    #[track_caller]
    pub fn stall(&self, host: &str, time: Duration) {
        expect(self.0.inject(Fault::Stall(host, time)));
    }

    /// Moves a host's wall clock by this number of milliseconds, forwards or backwards. Members
    /// outvote one wrong clock, so step all of them to move a cluster's time.
    #[track_caller]
    pub fn step_clock(&self, host: &str, milliseconds: i64) {
        expect(self.0.inject(Fault::StepClock(host, milliseconds)));
    }

    /// Makes a successful write of a host's nodes fail with [`Failure::OutcomeUnknown`], with this
    /// probability. The host may be `"scenario"`. The fault outlasts restarts, and 0 ends it.
    ///
    /// It affects writes of keys, records and jobs, also in transactions, but no lease, claim or
    /// ack of a worker. [`Sim::chaos`] neither begins nor ends it.
    ///
    /// [`Failure::OutcomeUnknown`]: crate::Failure::OutcomeUnknown
    #[track_caller]
    pub fn lose_responses(&self, host: &str, probability: f64) {
        expect(self.0.lose_responses(host, probability));
    }

    /// Cuts the links between two sets of hosts. Streams stall, and datagrams are lost.
    #[track_caller]
    pub fn partition(&self, left: &[&str], right: &[&str]) {
        expect(self.0.inject(Fault::Partition(left, right)));
    }

    /// Like [`Sim::partition`], in one direction only.
    #[track_caller]
    pub fn partition_one_way(&self, from: &[&str], to: &[&str]) {
        expect(self.0.inject(Fault::OneWayPartition(from, to)));
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        expect(self.0.inject(Fault::Heal));
    }

    /// Draws faults from the seed for this time, with lengths from 10 ms to 60 s. Afterwards all
    /// links are healed, and all hosts that have not exited run. A host with a member in memory
    /// does not crash. Dropping the future ends the faults early.
    pub async fn chaos(&self, time: Duration) {
        struct Ending<'a>(Option<&'a Run>);
        impl Drop for Ending<'_> {
            fn drop(&mut self) {
                self.0.iter().for_each(|run| expect(run.inject(Fault::Chaos(Duration::ZERO))));
            }
        }
        expect(self.0.inject(Fault::Chaos(time)));
        let mut ending = Ending(Some(&self.0));
        sleep(time).await;
        ending.0.take();
    }

    /// Runs `work` with another current host. The nodes that it opens suffer that host's faults,
    /// but `work` itself does not.
    pub async fn on<F: Future>(&self, host: &str, work: F) -> F::Output {
        let (process, mut work) = (self.0.world.process(expect(self.0.boot(host))), pin!(work));
        poll_fn(|context| {
            let _entered =
                Context { process: process.clone(), lane: world::current_lane() }.enter();
            work.as_mut().poll(context)
        })
        .await
    }

    /// Adds a text to the digest and to the timeline.
    pub fn note(&self, text: impl AsRef<str>) {
        self.0.note(text.as_ref());
    }

    /// Draws a number from the seed.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.0.random()
    }

    /// The virtual time since the start of the run.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.0.now()
    }

    /// The wall clock of the current host. `SystemTime::now` is not simulated.
    #[must_use]
    pub fn wall_clock(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.0.wall_ms())
    }

    /// The seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.seed()
    }

    /// A hash of the turns, packets, faults and notes so far. It is equal in all runs of a seed
    /// that send the same keys and values.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.0.digest()
    }
}

impl Outcome for () {
    fn into_result(self) -> Result<(), String> {
        Ok(())
    }
}

impl<E: Debug> Outcome for Result<(), E> {
    fn into_result(self) -> Result<(), String> {
        self.map_err(|error| format!("{error:?}"))
    }
}

#[track_caller]
fn expect<T>(result: Result<T, String>) -> T {
    match result {
        Ok(value) => value,
        Err(problem) => panic!("{problem}"),
    }
}

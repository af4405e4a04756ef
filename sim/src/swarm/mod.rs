//! Runs a seed and checks the result.
//!
//! A run has two phases. Under faults, safety must hold. After all faults have ended, liveness must
//! hold too: within bounded time every operation ends, every group has a leader, and all replicas
//! have applied the same entries. All data is then read once more, and the checkers check the
//! client history. Finally the clients stop, and no node may be left with unfinished work. The
//! replicas of each group must then compare as equal, also after the plan's drills.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use madsim::runtime::{Handle, NodeHandle, Runtime};
use madsim::task::NodeId;
use serde_json::{Map, Value as Json};

use crate::chaos::Chaos;
use crate::check::history::{Counts, History, Key, Recorder, Value};
use crate::check::{
    Answers, Checker, Committed, Durable, Linearizable, Lists, LocalReads, Outcomes, Sessions,
    Verdict,
};
use crate::cluster::{Cluster, Stuck};
use crate::coverage::{CoveragePoint, Reached};
use crate::lock;
use crate::oracle::{LeaseCounts, RequestCounts, Violation};
use crate::panics;
use crate::plan::Plan;
use crate::plan::shrink::{Shrunk, shrink};
use crate::workload::backup::RestoreSource;
use crate::workload::transaction::Notes;
use crate::world::Sim;
use crate::world::net::nanos;
use crate::world::release::CURRENT_FORMAT;
use crate::world::timeline::{Timeline, TimelineRecorder};

mod leaks;
mod restored;
mod show;
mod suite;
mod threads;
mod timeline;
pub mod unchecked;
mod workloads;

pub use show::commands;
pub use suite::Suite;
use threads::run_bounded;
pub use threads::{run_many, run_plans};
use workloads::wait::watched;
use workloads::{Phase, Round, Run, Workloads};

/// How to run a seed.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Print every event as it happens.
    pub aloud: bool,
    /// No faults.
    pub calm: bool,
    /// Every plan has a client node, and each client node connects to only one member.
    pub single_connection: bool,
    /// Every plan lowers constants of core, and not only one in eight.
    pub small_limits: bool,
    /// Every plan has job queues, if its suite has them in some.
    pub queues: bool,
    /// The kind of plan to generate from each seed.
    pub suite: Suite,
    /// Overrides the duration of the plan's fault phase.
    pub chaos: Option<Duration>,
    /// Record a timeline, for [`Report::write_timeline`].
    pub timeline: bool,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The plan that was run.
    pub plan: Plan,
    /// The failure, if any.
    pub failure: Option<Failure>,
    /// A hash of all events of the run. The same seed always gives the same hash.
    pub trace_hash: u64,
    /// How long the run was, in simulated time.
    pub simulated: Duration,
    /// The calls of all workloads.
    pub calls: u64,
    /// The numbers of operations on keys, by outcome.
    pub counts: Counts,
    /// The numbers of faults injected, and of faults skipped for lack of a target.
    pub faults: (u64, u64),
    /// Entries applied by all groups, each counted once.
    pub applied: u64,
    /// The coverage points that were reached.
    pub reached: Reached,
    /// Messages that members sent.
    pub messages: u64,
    /// Requests between the nodes.
    pub requests: RequestCounts,
    /// How many stream directions were opened, and how many were read to their end.
    pub streams: (u64, u64),
    /// The numbers of watches, reported changes and reported compactions.
    pub watches: (u64, u64, u64),
    /// The numbers of leases held, waited for and lost.
    pub leases: LeaseCounts,
    /// The longest time for which a transaction participant was in doubt in a healthy cluster.
    pub doubt_max: Duration,
    /// The checkers that were inconclusive, with their reasons.
    pub unchecked: Vec<String>,
    /// The client history.
    pub history: History,
    /// The last events of each machine; empty if the run passed.
    pub last_events: String,
    /// The timeline, if the options asked for one.
    pub timeline: Option<Timeline>,
}

/// The failure of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The class of the failure.
    pub class: Class,
    /// The name of the check, and its message.
    pub problem: String,
}

/// The classes of failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// An assertion failed.
    Crash,
    /// A safety property was violated.
    Safety,
    /// Something did not happen in time.
    Liveness,
    /// Two replicas' states differ.
    Divergence,
}

/// The part of a run's state that survives a panic.
#[derive(Default)]
struct RunState {
    sim: Option<Arc<Sim>>,
    /// The madsim node on which the clients run.
    workload_node: Option<NodeId>,
    recorder: Recorder,
    notes: Arc<Mutex<Notes>>,
    faults: (u64, u64),
    /// At the start, the data from which the cluster is restored; at the end, the data for the next
    /// cluster.
    restore_source: Option<RestoreSource>,
}

/// After the faults, every call must end within its own timeout plus this time.
const CALLS_MAX: Duration = Duration::from_secs(30);
/// The time within which the cluster must settle after the faults.
const SETTLE_MAX: Duration = Duration::from_secs(60);
/// The time that the members' views may take to agree after the cluster has settled. After a long
/// fault, a member's failure detector uses its longest timeouts: nine protocol periods per probe,
/// and 30 s for an unconfirmed suspicion.
const AGREE_MAX: Duration = Duration::from_secs(150);
/// The minimum duration of the last part of a run, in which no live member may be declared dead.
const QUIET: Duration = Duration::from_secs(5);

/// Runs a seed from its plan to its verdict. Must not be called inside a simulation.
#[must_use]
pub fn run_seed(seed: u64, options: &Options) -> Report {
    run_plan(&options.plan_of(seed), options)
}

impl Options {
    /// Generates the plan of a seed, and applies these options to it.
    #[must_use]
    pub fn plan_of(&self, seed: u64) -> Plan {
        self.applied_to(self.suite.plan_of(seed, self))
    }

    /// Applies these options to a plan.
    #[must_use]
    pub fn applied_to(&self, mut plan: Plan) -> Plan {
        if self.calm {
            plan = plan.calm();
        }
        if self.single_connection {
            (plan.single_connection, plan.clients) = (true, plan.clients.max(1));
            plan.clocks.resize(plan.members + plan.spares + plan.clients, (0, 0));
        }
        if let Some(chaos) = self.chaos {
            plan.chaos = chaos;
            plan.faults.retain(|fault| fault.at < nanos(chaos));
        }
        plan
    }
}

/// Shrinks a failing plan, as [`shrink()`] does. `each` is called with every plan tried and its
/// failure. Returns `None` if the plan does not fail. A run that never ends counts as a liveness
/// failure.
pub fn shrink_plan(
    plan: &Plan,
    tries_max: usize,
    mut each: impl FnMut(&Plan, Option<&Failure>),
) -> Option<(Failure, Shrunk)> {
    let found = run_bounded(plan.clone(), &Options::default()).failure?;
    let shrunk = shrink(plan, tries_max, |plan| {
        let failure = run_bounded(plan.clone(), &Options::default()).failure;
        each(plan, failure.as_ref());
        failure.is_some_and(|failure| failure.is_like(&found))
    });
    Some((found, shrunk))
}

/// Runs a plan. If the plan's clients take backups, a second run follows, on a cluster that is
/// restored from the saved data.
#[must_use]
pub fn run_plan(plan: &Plan, options: &Options) -> Report {
    let mut restore_source = None;
    let (mut report, _) = run_world(plan, options, &mut restore_source);
    if let Some(restore_source) = restore_source.filter(|_| report.passed()) {
        restored::run(&mut report, restore_source, options);
    }
    report
}

/// Runs a plan without a restore. Also returns whether the run has freed its shared state.
#[must_use]
pub fn run_and_free(plan: &Plan) -> (Report, bool) {
    let (report, world) = run_world(plan, &Options::default(), &mut None);
    (report, world.upgrade().is_none())
}

/// Runs a plan. Also returns a weak reference to the run's shared state, which should already be
/// freed.
fn run_world(
    plan: &Plan,
    options: &Options,
    restore_source: &mut Option<RestoreSource>,
) -> (Report, Weak<Sim>) {
    let state = Arc::new(Mutex::new(RunState {
        recorder: Recorder::new(meta(plan)),
        ..RunState::default()
    }));
    lock(&state).restore_source = restore_source.take();
    let runtime = Runtime::with_seed_and_config(plan.seed, madsim::Config::default());
    let result = panics::catch(AssertUnwindSafe(|| {
        runtime.block_on(live(plan.clone(), options.clone(), Arc::clone(&state)))
    }));
    // Copy the timeline before ending the tasks, because ending a task also ends its calls.
    let timeline = lock(&state).sim.as_ref().map(|sim| sim.timeline(TimelineRecorder::timeline));
    let mut timeline = timeline.flatten();
    // After a panic, the tasks that were ready run once more before they are killed. Each may fail
    // the same assertion, which ends that task.
    while let Err(panic) = panics::catch(AssertUnwindSafe(|| kill_tasks(&runtime, &state))) {
        assert!(result.is_err(), "a task failed after the run had ended: {panic}");
    }
    *restore_source = lock(&state).restore_source.take();
    let state = lock(&state);
    // If the oracle found a violation just before the panic, that violation is more informative
    // than the failed assertion.
    let noticed = || state.sim.as_ref().and_then(|sim| sim.violation(None));
    let mut failure = match result {
        Ok(Ok(())) => None,
        Ok(Err(failure)) => Some(failure),
        Err(panic) => match noticed() {
            Some(violation) => Some(broken(violation)),
            None => Some(Failure { class: Class::Crash, problem: panic }),
        },
    };
    let history = state.recorder.history();
    let counts = state.recorder.counts();
    let (sim, mut unchecked) = (state.sim.as_ref(), Vec::new());
    if failure.is_none() {
        let lists = &lock(&state.notes).lists;
        let committed =
            |key: &Key, value: &Value| sim?.oracle(|oracle| oracle.committed_at(key, value));
        let found = (&mut unchecked, timeline.as_mut());
        failure = check_history((&history, &committed), lists, plan.faults.is_empty(), found);
    }
    let applied = sim.map_or(0, |sim| {
        let groups = (1..=plan.shards).map(ring_core::ids::GroupId);
        sim.oracle(|oracle| groups.map(|group| oracle.applied(group).0).sum())
    });
    let report = Report {
        plan: plan.clone(),
        trace_hash: sim.map_or(0, |sim| sim.trace(|trace| trace.hash())),
        simulated: sim.map_or(Duration::ZERO, |sim| Duration::from_nanos(sim.now())),
        calls: sim.map_or(0, |sim| sim.oracle(|oracle| oracle.calls())),
        counts,
        faults: state.faults,
        applied,
        reached: sim.map_or_else(Reached::default, |sim| {
            let mut reached = sim.tracker(|tracker| tracker.reached.clone());
            sim.oracle(|oracle| oracle.count_transactions(&mut reached));
            sim.oracle(|oracle| oracle.count_topics(&mut reached));
            sim.oracle(|oracle| oracle.count_backups(&mut reached));
            sim.tracker(|tracker| tracker.limits.add_to(&mut reached));
            reached
        }),
        messages: sim.map_or(0, |sim| sim.oracle(|oracle| oracle.messages())),
        requests: sim
            .map_or_else(Default::default, |sim| sim.oracle(|oracle| oracle.requests.counts())),
        streams: sim
            .map_or_else(Default::default, |sim| sim.oracle(|oracle| oracle.streams.counts())),
        watches: sim
            .map_or_else(Default::default, |sim| sim.oracle(|oracle| oracle.watches.counts())),
        leases: sim
            .map_or_else(Default::default, |sim| sim.oracle(|oracle| oracle.leases.counts())),
        doubt_max: Duration::from_nanos(
            sim.map_or(0, |sim| sim.oracle(|o| o.transactions.doubt_max())),
        ),
        last_events: match (&failure, sim) {
            (Some(_), Some(sim)) => sim.trace(|trace| trace.last()),
            _ => String::new(),
        },
        failure,
        unchecked,
        history,
        timeline,
    };
    if let Some((sim, restore_source)) = sim.zip(restore_source.as_mut()) {
        sim.oracle(|oracle| oracle.move_final_shards(&mut restore_source.legacy));
    }
    (report, sim.map_or_else(Weak::new, Arc::downgrade))
}

/// Ends every task of a run. A waiting task lives as long as its waker, and the task often holds
/// its own waker (through its inbox, connections or timers). Without this function, no run would
/// ever be freed.
fn kill_tasks(runtime: &Runtime, state: &Mutex<RunState>) {
    let mut nodes: Vec<NodeId> = Vec::new();
    {
        let state = lock(state);
        let machines = state.sim.iter().flat_map(|sim| &sim.machines);
        nodes.extend(machines.filter_map(|machine| machine.node.get()));
        nodes.extend(state.workload_node);
    }
    runtime.block_on(async move {
        let handle = Handle::current();
        for node in nodes {
            handle.kill(node);
        }
        // Killed tasks are dropped when they are next scheduled, before any time passes.
        madsim::time::sleep(Duration::from_millis(1)).await;
    });
}

/// The `meta` line of a run's history.
fn meta(plan: &Plan) -> Map<String, Json> {
    let mut meta = Map::new();
    meta.insert(String::from("seed"), Json::from(plan.seed));
    meta.insert(String::from("build"), Json::from(env!("CARGO_PKG_VERSION")));
    meta.insert(String::from("w"), Json::from("kv"));
    meta.insert(String::from("plan"), Json::from(plan.to_string()));
    meta
}

/// The whole run, inside the simulation.
async fn live(plan: Plan, options: Options, state: Arc<Mutex<RunState>>) -> Result<(), Failure> {
    let (recorder, Options { aloud, timeline, .. }) = (lock(&state).recorder.clone(), options);
    let mut cluster = Cluster::new(plan.clone(), recorder, aloud).with_timeline(timeline);
    lock(&state).sim = Some(Arc::clone(&cluster.sim));
    let restore_source = lock(&state).restore_source.take();
    restored::boot(&mut cluster, restore_source).await?;

    let faults_end = cluster.sim.now() + nanos(plan.chaos);
    let workload_node = Handle::current().create_node().name("clients").build();
    lock(&state).workload_node = Some(workload_node.id());
    let notes = Arc::clone(&lock(&state).notes);
    let mut run = Run { cluster, workload_node, faults_end, notes, restore_source: None };
    let mut workloads = Workloads::start(&run);
    let mut chaos = Chaos::new(&run.cluster);
    let passed = chaos.run(&mut run.cluster, faults_end).await;
    lock(&state).faults = (chaos.done, chaos.skipped);
    passed.map_err(broken)?;

    chaos.end(&mut run.cluster);
    if plan.recovers_without_leader {
        let recovered = run.cluster.recover_without_leader().await;
        recovered
            .map_err(|why| run.cluster.sim.violation(None).map_or_else(|| stuck(why), broken))?;
    }
    run.cluster.founded(SETTLE_MAX).await.map_err(stuck)?;
    workloads.enter(Phase::BeforeRecovery, &mut run).await?;
    if plan.enlarges_disks && run.cluster.settled(SETTLE_MAX).await.is_err() {
        run.cluster.enlarge_disks();
    }
    recovered(&mut run.cluster).await?;
    workloads.enter(Phase::Unblock, &mut run).await?;
    workloads.enter(Phase::Ended, &mut run).await?;

    let living = run.cluster.living();
    run.cluster.sim.oracle(|oracle| {
        oracle.be_quiet(run.cluster.sim.now());
        oracle.requests.on_living(living);
    });
    workloads.enter(Phase::Resume(Round::First), &mut run).await?;
    workloads.enter(Phase::Finish(Round::First), &mut run).await?;
    watched(&run.cluster).await?;
    let quiet_until = run.cluster.sim.now() + nanos(QUIET);
    workloads.enter(Phase::Resume(Round::Second), &mut run).await?;
    workloads.enter(Phase::Finish(Round::Second), &mut run).await?;

    let Run { mut cluster, workload_node, restore_source, .. } = run;
    lock(&state).restore_source = restore_source;
    restored::audit(&cluster).await?;
    cluster.pass(quiet_until).await.map_err(broken)?;
    let now = cluster.sim.now();
    cluster.sim.check(|oracle| oracle.requests.on_run_ended(now));
    cluster.sim.check(|oracle| oracle.streams.on_run_ended(now, &oracle.requests));
    cluster.sim.oracle(|oracle| oracle.on_answers_over());
    if cluster.sim.oracle(|oracle| oracle.strays()) > 0 {
        cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::CallStrayed));
    }
    ends_clean(&mut cluster, &workload_node).await
}

/// Stops the clients, and compares the replicas. Neither may leave unfinished work.
async fn ends_clean(cluster: &mut Cluster, workload_node: &NodeHandle) -> Result<(), Failure> {
    cluster.settled(SETTLE_MAX).await.map_err(stuck)?;
    leaks::check(cluster, workload_node).await?;
    if cluster.sim.oracle(|oracle| oracle.cluster_format()) == CURRENT_FORMAT {
        cluster.watch_repairs();
        let verified = async {
            cluster.verified().await?;
            cluster.drill().await
        };
        let verified = verified.await;
        verified.map_err(|why| cluster.sim.violation(None).map_or_else(|| stuck(why), broken))?;
        leaks::check(cluster, workload_node).await?;
    }
    cluster.sim.violation(None).map_or(Ok(()), |violation| Err(broken(violation)))
}

/// Waits until the cluster has recovered from the faults.
async fn recovered(cluster: &mut Cluster) -> Result<(), Failure> {
    cluster.repaired(SETTLE_MAX).await.map_err(stuck)?;
    cluster.settled(SETTLE_MAX).await.map_err(stuck)?;
    cluster.agreed(AGREE_MAX).await.map_err(stuck)?;
    if cluster.sim.net.is_stalled() {
        cluster.noticed(SETTLE_MAX).await.map_err(stuck)?;
        // A connection that closed meanwhile must first be dialled again.
        cluster.settled(SETTLE_MAX).await.map_err(stuck)?;
        cluster.agreed(AGREE_MAX).await.map_err(stuck)?;
    }
    departed(cluster).await?;
    has_room(cluster).await
}

/// Waits for pending departures. This wait is needed because a cluster appears settled while a
/// request to leave has not yet reached the registry.
async fn departed(cluster: &mut Cluster) -> Result<(), Failure> {
    let sim = Arc::clone(&cluster.sim);
    let one_leaves = || sim.serving().iter().any(|m| sim.machines[*m].state().leaving);
    if !one_leaves() {
        return Ok(());
    }
    // A timeout is not a failure here: the registry may rightly refuse the departure.
    let end = sim.now() + nanos(CALLS_MAX);
    while one_leaves() && sim.now() < end {
        cluster.pass(sim.now() + 100_000_000).await.map_err(broken)?;
    }
    cluster.settled(SETTLE_MAX).await.map_err(stuck)?;
    cluster.agreed(AGREE_MAX).await.map(drop).map_err(stuck)
}

/// Waits until the members have measured their disks again, and have reported the result.
async fn has_room(cluster: &Cluster) -> Result<(), Failure> {
    let (sim, end) = (&cluster.sim, cluster.sim.now() + nanos(SETTLE_MAX));
    while sim.oracle(|oracle| oracle.has_any_shortage_since(sim.now())) {
        if sim.now() > end {
            let disks = Vec::from_iter(sim.machines.iter().map(|it| it.describe_disk(sim.now())));
            return Err(stuck(Stuck(format!("a disk with room still counts as full: {disks:?}"))));
        }
        cluster.pass(sim.now() + 100_000_000).await.map_err(broken)?;
    }
    Ok(())
}

/// Runs every checker on the history, with stricter bounds for a run without faults.
fn check_history(
    (history, committed): (&History, Committed<'_>),
    lists: &Lists,
    calm: bool,
    (unchecked, timeline): (&mut Vec<String>, Option<&mut Timeline>),
) -> Option<Failure> {
    let outcomes = if calm { Outcomes::CALM } else { Outcomes::default() };
    let linearizable = Linearizable::default();
    let first = [
        (Answers.name(), Answers.check(history)),
        (linearizable.name(), linearizable.check_with(history, Some(committed))),
    ];
    let checkers: [&dyn Checker; 4] = [&Sessions, &LocalReads, &Durable, &outcomes];
    let others = checkers.iter().map(|checker| (checker.name(), checker.check(history)));
    let verdicts = first.into_iter().chain(others);
    for (name, verdict) in verdicts.chain([("lists", lists.check())]) {
        match verdict {
            Verdict::Ok => {}
            Verdict::Unknown { why } => unchecked.push(format!("{name}: {why}")),
            Verdict::Violation(violation) => {
                if let Some(timeline) = timeline {
                    timeline.involved.clone_from(&violation.events);
                }
                return Some(Failure {
                    class: Class::Safety,
                    problem: format!("{name}: {violation}"),
                });
            }
        }
    }
    None
}

fn broken(violation: Violation) -> Failure {
    let class = match violation.check {
        "HASH" => Class::Divergence,
        "DOUBT" | "WAKE" | "TIMELY" => Class::Liveness,
        _ => Class::Safety,
    };
    Failure { class, problem: violation.to_string() }
}

fn stuck(stuck: Stuck) -> Failure {
    Failure { class: Class::Liveness, problem: stuck.0 }
}

impl Report {
    fn hung(plan: Plan) -> Self {
        let problem = String::from("the run never ends; use --aloud to see where it hangs");
        Self {
            plan,
            failure: Some(Failure { class: Class::Liveness, problem }),
            trace_hash: 0,
            simulated: Duration::ZERO,
            calls: 0,
            counts: Counts::default(),
            faults: (0, 0),
            applied: 0,
            reached: Reached::default(),
            messages: 0,
            requests: RequestCounts::default(),
            streams: (0, 0),
            watches: (0, 0, 0),
            leases: LeaseCounts::default(),
            doubt_max: Duration::ZERO,
            unchecked: Vec::new(),
            history: History::default(),
            last_events: String::new(),
            timeline: None,
        }
    }

    /// True if the run had no failure.
    #[must_use]
    pub fn passed(&self) -> bool {
        self.failure.is_none()
    }
}

impl Failure {
    /// True if both failures have the same class and come from the same check. Numbers in their
    /// messages are ignored.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        (self.class, self.check()) == (other.class, other.check())
    }

    /// Identifies the failure by the check's name, the location of a panic, or the start of a
    /// liveness message. The result contains no numbers except those in a source location.
    fn check(&self) -> String {
        let first = self.problem.lines().next().unwrap_or_default();
        match self.class {
            Class::Crash => first.to_owned(),
            Class::Safety | Class::Liveness | Class::Divergence => {
                let name = first.split(':').next().unwrap_or_default();
                name.chars().filter(|c| !c.is_ascii_digit()).collect()
            }
        }
    }
}

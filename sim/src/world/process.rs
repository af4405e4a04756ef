//! One process: a node and its loop, from its start to its death.
//!
//! The loop collects the pending inputs (deliveries, calls, completions of the disk and the store,
//! the node's deadline), passes them to the node, and carries out the node's outputs. One iteration
//! is a *turn*. The loop runs on its own madsim node, so that a crash can end it between any two
//! turns.

use std::cmp::Reverse;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use madsim::net::Endpoint;
use madsim::runtime::Handle;
use ring_core::call::{Action, Call};
use ring_core::config::Timers;
use ring_core::event::{Event, Halt, Peer};
use ring_core::ids::{ConnId, GroupId, LogIndex, RequestId};
use ring_core::io::ProgressMeter;
use ring_core::membership::Incarnation;
use ring_core::node::StartError;
use ring_core::rng::Rng;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::shard::{HashProgress, Worker};
use ring_core::wal::segment_name;
use ring_core::wire::Message;
use ring_core::{Input, Node, Outbox, Output, Restored, carry_out};

use crate::coverage::CoveragePoint;
use crate::jobs::CALENDARS;
use crate::lock;
use crate::oracle::GoesBy;
use crate::oracle::model::ring::{Ring, Set};
use crate::rng::substream;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::due::{Due, Timed};
use crate::world::host::SimWorld;
use crate::world::inbox::{Delivery, Look, Submission};
use crate::world::progress::Progress;
use crate::world::reads::StoreReads;
use crate::world::release::{CURRENT_FORMAT, limit_handshake};
use crate::world::requests::{RequestTask, Traffic};
use crate::world::store::SimStore;
use crate::world::trace::{Brief, LineKind};
use crate::world::wal::{WalResponse, judge_end, recover_disk, settle_disk};
use crate::world::{Sim, member_id, net};

mod catch_up;
mod clocks;
mod finalize;
mod lifecycle;
mod repair;
mod space;
mod stalls;
mod tracks;

/// A node, together with its simulated world and its checkers.
struct Process {
    node: Node,
    worker: Option<Worker<SimStore>>,
    reads: StoreReads,
    world: SimWorld,
    outbox: Outbox,
    /// The node's next deadline, in simulated time without clock drift.
    wake_at: Nanos,
    /// The earliest moment for which a timer is armed.
    armed: Nanos,
    requests: u64,
    traffic: Traffic,
    /// Since when the node has led some group and been connected to another voter of that group.
    /// `None` if that is not the case now.
    leads_since: Option<Nanos>,
    /// A summary of the node's view of the other members, as of the last check.
    viewed: Option<Viewed>,
    /// The version of the set of live members when the hash ring was last checked.
    ring_checked: Option<u64>,
    next_measurement: Nanos,
    next_survey: Nanos,
    lifecycle: lifecycle::Lifecycle,
    formats: finalize::FormatWatch,
    frozen: repair::Frozen,
    tracks: tracks::Tracks,
    stalls: stalls::StallWatch,
    scratch: Scratch,
}

/// A summary that changes whenever the view may have changed. The first element comes from gossip:
/// datagrams received, datagrams sent, the view's version and the node's own incarnation. The
/// second element is the version of the set of live members.
type Viewed = (Option<(u64, u64, u64, Incarnation)>, u64);

/// Buffers used again in each turn.
#[derive(Default)]
struct Scratch {
    deliveries: Vec<Delivery>,
    late: Vec<(Nanos, Delivery)>,
    calls: Vec<Submission>,
    messages: Vec<Message>,
    inputs: Vec<Input>,
}

/// Runs a process on machine `me` until it halts, shuts down or is killed.
pub(crate) async fn run(sim: Arc<Sim>, me: usize, seed: u64) {
    let mut rng = Rng::new(seed);
    let Some((restored, worker)) = boot(&sim, me, &mut rng).await else {
        lock(&sim.machines[me].state).starting = false;
        return;
    };
    let endpoint = Endpoint::bind(net::address(me)).await;
    let endpoint = endpoint.expect("a machine's port is free when its process is dead");
    sim.machines[me].inbox.open();
    sim.oracle(|oracle| oracle.clocks.on_started(me));
    sim.timeline(|timeline| timeline.on_up(me));
    madsim::task::spawn(net::accept(Arc::clone(&sim), me, endpoint.clone()));
    let halt = match Process::new(&sim, me, endpoint, restored, worker, rng) {
        Ok(process) => match process.live().await {
            Some(halt) => halt,
            None => return,
        },
        Err(halt) => {
            sim.note(me, format!("cannot start: {halt}"));
            halt
        }
    };
    sim.timeline(|timeline| timeline.on_down(me, &format!("halted: {halt}")));
    {
        let mut state = lock(&sim.machines[me].state);
        state.halted = Some(halt);
        (state.starting, state.is_stopping) = (false, false);
    }
    sim.close_process(me);
    if let Some(node) = sim.machines[me].node.get() {
        Handle::current().kill(*node); // whatever else the process had begun
    }
}

/// Reads the durable state. Returns `None` if the data directory is unusable; the machine's state
/// has the reason.
async fn boot(
    sim: &Arc<Sim>,
    me: usize,
    rng: &mut Rng,
) -> Option<(Restored, Option<Worker<SimStore>>)> {
    let machine = &sim.machines[me];
    let reading = rng.duration(Duration::from_millis(1), Duration::from_millis(40));
    sim.time.sleep(reading).await;
    if machine.config.client {
        return Some((Restored::default(), None));
    }
    let found = recover_disk(&lock(&machine.disk));
    let log = match found {
        Ok(log) => log,
        Err(error) => {
            let excused = machine.state().lost || lock(&machine.disk).faults().reads_fail;
            if !excused {
                let problem = format!("{}: {error}", member_id(me));
                sim.oracle(|oracle| oracle.fail("RECOVER", problem));
            }
            give_up(sim, me, error);
            return None;
        }
    };
    sim.time.sleep(reading).await;
    if let Err(error) = settle_disk(&mut lock(&machine.disk), rng) {
        give_up(sim, me, error.to_string());
        return None;
    }
    match Worker::new(machine.store.open(), &machine.config.limits) {
        Ok((mut worker, store)) => {
            worker.set_caps(&sim.caps());
            let judged = judge_end(sim, me, &log, &store);
            let is_in_doubt = judged.map_err(|lost| give_up(sim, me, lost)).ok()?;
            let torn = log.tail.last.is_some_and(|last| {
                let len = lock(&machine.disk).len(&segment_name(last));
                len.is_some_and(|len| len > log.tail.last_len)
            });
            sim.tracker(|tracker| tracker.on_boot(me, &log, &store, torn));
            if store.iter().any(|state| state.is_damaged) {
                sim.tracker(|tracker| tracker.reach(CoveragePoint::StartedDamaged));
            }
            sim.oracle(|oracle| oracle.on_boot(me, &log, &store));
            sim.note(me, format!("starts: boot {} seen, next {}", log.boot, log.tail.next_seq));
            let forgotten = machine.state().forgotten;
            let marker = lock(&machine.state).shutdown_marker.take();
            let closed = marker
                .is_some_and(|end| (end.last, end.last_len) == (log.tail.last, log.tail.last_len));
            if closed {
                sim.tracker(|tracker| tracker.reach(CoveragePoint::CleanStart));
            }
            Some((Restored { log, store, forgotten, closed, is_in_doubt }, Some(worker)))
        }
        Err(error) => {
            give_up(sim, me, error.to_string());
            None
        }
    }
}

fn give_up(sim: &Sim, me: usize, problem: String) {
    sim.note(me, format!("cannot start: {problem}"));
    sim.timeline(|timeline| timeline.on_down(me, &format!("cannot start: {problem}")));
    sim.tracker(|tracker| tracker.reach(CoveragePoint::Unrecoverable));
    lock(&sim.machines[me].state).unrecoverable = Some(problem);
}

impl Process {
    fn new(
        sim: &Arc<Sim>,
        me: usize,
        endpoint: Endpoint,
        restored: Restored,
        worker: Option<Worker<SimStore>>,
        mut rng: Rng,
    ) -> Result<Self, Halt> {
        let machine = &sim.machines[me];
        let now = lock(&machine.clock).now(sim.now());
        let (reads, is_clean) = (StoreReads::of(&restored.store), restored.closed);
        let format = *lock(&machine.format);
        let config = machine.config(me);
        sim.oracle(|oracle| oracle.on_process(me, (&config, &restored), now.instant));
        let mut node = match Node::new(config, restored, rng.next(), now) {
            Ok(node) => node,
            Err(StartError::Config(error)) => panic!("the plan generates valid limits: {error}"),
            Err(StartError::Halt(halt)) => return Err(halt),
        };
        node.set_caps(&sim.caps());
        node.place_with(crate::oracle::model::ring::placement_of);
        node.limit_format(format);
        if sim.releases.bootstraps_at_floor() {
            node.bootstrap_with_previous_format();
        }
        if sim.pace.caches_reads {
            node.keep_program_order();
            machine.cache.on_process_started();
        }
        if sim.pace.spools {
            node.enable_spools();
        }
        // A plan with slow redials also does without overlapping dials.
        if machine.config.timers.redial_max > Timers::default().redial_max {
            node.dial_one_at_a_time();
        }
        // Several initial members wait only in a plan with quick redials. The wait would otherwise
        // absorb the early faults, which are meant for the bootstrap.
        if (machine.config.members.len() > 1 || machine.config.expect > Some(1))
            && machine.config.timers.redial_max >= Timers::default().redial_max
        {
            node.expect_former_peers(false);
        }
        node.set_calendar(CALENDARS[me % CALENDARS.len()]);
        let votes_from = now.instant + machine.config.timers.election_max;
        sim.oracle(|oracle| oracle.on_process_started(me, node.view(), is_clean, votes_from));
        if me < sim.members {
            let id = node.view().me();
            sim.oracle(|oracle| {
                oracle.on_started(me, id);
                oracle.on_release(id, format);
                oracle.on_view_begun(me);
            });
            sim.tracker(|tracker| tracker.on_started(me, id));
        }
        let mut traffic = Traffic::new(rng.fork(substream::TRAFFIC), sim.pace.is_wide());
        let mut world = SimWorld::new(Arc::clone(sim), me, endpoint, rng);
        if sim.pace.requests > 0 {
            node.serve_requests();
            traffic.begin(sim.pace.requests);
        }
        if sim.pace.compactions > 0 {
            world.at(sim.now() + sim.pace.compactions, Due::CompactWal);
        }
        for (wait, request_task) in traffic.request_tasks() {
            world.at(sim.now() + net::nanos(wait), Due::RequestTask(request_task));
        }
        Ok(Self {
            node,
            worker,
            reads,
            world,
            traffic,
            outbox: Outbox::new(),
            wake_at: Nanos::MAX,
            armed: Nanos::MAX,
            requests: 0,
            leads_since: None,
            viewed: None,
            ring_checked: None,
            next_measurement: 0,
            next_survey: 0,
            lifecycle: lifecycle::Lifecycle::default(),
            formats: finalize::FormatWatch::default(),
            frozen: repair::Frozen::new(),
            tracks: tracks::Tracks::default(),
            stalls: stalls::StallWatch::default(),
            scratch: Scratch::default(),
        })
    }

    /// Runs turns until the node halts, or until it has shut down, which returns `None`.
    async fn live(mut self) -> Option<Halt> {
        self.turn();
        loop {
            if self.advance_shutdown() {
                self.exit().await;
                return None;
            }
            if let Some(halt) = self.world.halted.take() {
                return Some(halt);
            }
            poll_fn(|cx| self.poll_ready(cx)).await;
            self.turn();
        }
    }

    /// Returns `Ready` when an input is queued or a deadline has passed.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let sim = &self.world.sim;
        match sim.machines[self.world.me].inbox.look(cx.waker()) {
            Look::Something => return Poll::Ready(()),
            Look::Paused => return Poll::Pending,
            Look::Empty => {}
        }
        let first = self.world.due.peek().map_or(Nanos::MAX, |Reverse(t)| t.at);
        let next = first.min(self.wake_at);
        let now = sim.now();
        if next <= now {
            return Poll::Ready(());
        }
        if self.armed <= now {
            self.armed = Nanos::MAX;
        }
        if next < self.armed {
            self.armed = next;
            net::arm(&sim.time, next, cx);
        }
        Poll::Pending
    }

    /// Runs one turn: passes all pending inputs to the node, and carries out its outputs.
    fn turn(&mut self) {
        self.world.now = self.world.sim.now();
        Progress::report(self.world.now);
        let now = lock(&self.machine().clock).now(self.world.now);
        self.gather();
        let mut inputs = std::mem::take(&mut self.scratch.inputs);
        if self.wake_at <= self.world.now {
            inputs.push(Input::Wakeup);
        }
        self.trace_inputs(&inputs);
        self.stalls.begin_turn(
            now.instant,
            &self.world.sim.machines[self.world.me].config.timers,
            &inputs,
        );
        self.measure_disk(inputs.iter().any(|input| matches!(input, Input::Stored { .. })));
        for input in inputs.drain(..) {
            if let Input::Store(done) = &input {
                self.observe_done(done);
            }
            let end = self.end_behind_snapshot(&input);
            self.traffic.check_early(&self.node);
            if let Input::Message { conn, message } = &input {
                self.traffic.on_message(&self.node, *conn, message.inner());
                self.record_reading(now, *conn, message);
            }
            self.observe(now);
            self.node.handle(now, input);
            self.watch_end(end);
            self.check_decision();
        }
        self.scratch.inputs = inputs;
        self.traffic.check_early(&self.node);
        self.submit(now);
        self.poll_readiness(now);
        self.observe(now);
        self.node.flush(now, &mut self.outbox);
        let (node, times) = ((self.world.me, &self.node), (now.instant, self.world.now));
        self.world.sim.oracle(|oracle| oracle.on_outputs(node, self.outbox.outputs(), times));
        self.record_leads();
        self.check_clock(now);
        self.record_proposals();
        self.record_plan();
        self.record_shortage();
        self.node.check();
        self.machine().cache.set_generation(self.node.view().cache_generation());
        carry_out(&mut self.outbox, &mut self.world);
        self.record_repairs();
        self.excise();
        self.world.end_turn();
        self.check_stalls();
        self.check_decision();
        self.end_finalizations();
        self.on_effects(now);
        self.watch_memberships();
        self.watch_view();
        let reported = self.machine().config.watch_ring.then_some(self.world.placement.as_deref());
        let (me, node) = (self.world.me, (&self.node, self.lifecycle.is_shutting_down()));
        self.world.sim.oracle(|oracle| oracle.check_derived(me, node, reported));
        self.watch_tracks();
        self.watch_ring();
        self.check_heartbeats();
        self.world.sim.leaks.on_turn(self.world.me, &self.node, self.worker.as_ref());
        if self.machine().inbox.on_turn() {
            let (now, runs) = (self.world.now, self.world.sim.running());
            self.world.sim.check(|oracle| oracle.leases.on_went_on(self.world.me, now, &runs));
        }
        self.wake_at = self.node.wakeup().map_or(Nanos::MAX, |wakeup| {
            if wakeup.timer == ring_core::io::Timer::Transfer {
                self.world.sim.tracker(|tracker| tracker.limits.reach_if("transfer_bytes", true));
            }
            let at = lock(&self.machine().clock).true_time(wakeup.at);
            at.max(self.world.now + 1)
        });
    }

    fn observe_done(&self, done: &StoreDone) {
        let (sim, me) = (&self.world.sim, self.world.me);
        sim.oracle(|oracle| {
            oracle.on_done(me, done);
            oracle.on_news(me, done, |group| self.machine().store.is_unreadable(group));
            oracle.on_outcomes(me, self.world.now, done);
        });
        sim.tracker(|tracker| tracker.on_done(me, done, || sim.net.is_split()));
        if let StoreDone::Hashed { group, index, progress: HashProgress::Done(_) } = done
            && self.node.view().group(*group).is_some_and(|it| it.applied() > *index)
        {
            sim.tracker(|tracker| tracker.reach(CoveragePoint::HashedUnderLoad));
        }
    }

    fn observe(&self, now: ring_core::time::Now) {
        self.world.sim.oracle(|oracle| oracle.observe(self.world.me, &self.node, now.instant));
    }

    fn record_leads(&self) {
        self.world.sim.timeline(|timeline| {
            let led = self.node.view().groups().filter(|(_, group)| group.raft().is_leader());
            let leads: Vec<_> = led.map(|(id, group)| (id, group.raft().term())).collect();
            timeline.on_leads(self.world.me, &leads);
        });
    }

    /// Records the true time of the entries that this turn has proposed, and the wall clock.
    fn record_proposals(&self) {
        let wall_ms = lock(&self.machine().clock).corrected(self.world.now).wall_ms;
        self.world.sim.oracle(|oracle| {
            for (group, replica) in self.node.view().touched() {
                let (log, now) = (replica.raft().log(), self.world.now);
                oracle.ttls.on_clock(wall_ms, now);
                if let Some(term) = log.term_at(log.last_index()) {
                    oracle.ttls.on_logged(group, term, log.last_index(), now);
                }
            }
        });
    }

    /// Records the links with which the node may have planned the table that it is writing. It runs
    /// before the turn's events have changed `linked`.
    fn record_plan(&self) {
        let view = self.node.view();
        let Some(version) = view.planned_table_version() else { return };
        let new = self.outbox.outputs().iter().filter_map(|output| {
            let Output::Event(Event::PeerConnected { member, .. }) = output else { return None };
            Some(*member)
        });
        let present = self.world.linked.iter().copied().chain(new).chain([view.me()]);
        self.world.sim.oracle(|oracle| oracle.orders.on_planned(version, present));
    }

    /// Handles core's effects for requests between nodes.
    fn on_effects(&mut self, now: ring_core::time::Now) {
        let sim = Arc::clone(&self.world.sim);
        for effect in std::mem::take(&mut self.world.effects) {
            self.traffic.on_effect(&sim, self.world.me, &self.node, effect);
        }
        self.plan_request_tasks();
        // A halted node emits nothing more, and its open requests are ended outside core.
        if self.world.halted.is_none() {
            self.traffic.check(&sim, self.world.me, &self.node, now.instant);
        }
    }

    fn plan_request_tasks(&mut self) {
        for (wait, request_task) in self.traffic.request_tasks() {
            self.world.at(self.world.now + net::nanos(wait), Due::RequestTask(request_task));
        }
    }

    fn on_request_task(&mut self, request_task: RequestTask) {
        let sim = Arc::clone(&self.world.sim);
        let now = lock(&self.machine().clock).now(self.world.now);
        self.traffic.carry_out(&sim, self.world.me, &mut self.node, now, request_task);
        self.plan_request_tasks();
    }

    /// If the input reports an installed snapshot and the Raft log holds the snapshot's last entry
    /// or has compacted it, returns the group and the log's last index.
    fn end_behind_snapshot(&self, input: &Input) -> Option<(GroupId, LogIndex)> {
        let Input::Store(StoreDone::Installed { state, .. }) = input else { return None };
        let log = self.node.view().group(state.group)?.raft().log();
        let holds = state.index < log.cut_index() || log.term_at(state.index) == Some(state.term);
        holds.then(|| (state.group, log.last_index()))
    }

    /// Checks that the Raft log still reaches the index that `end_behind_snapshot` returned. The
    /// entries after the snapshot were accepted and may be committed (Raft, section 7).
    fn watch_end(&self, end: Option<(GroupId, LogIndex)>) {
        let Some((group, end)) = end else { return };
        let log = self.node.view().group(group).map(|group| group.raft().log().last_index());
        if let Some(last) = log.filter(|last| *last < end) {
            let me = member_id(self.world.me);
            let problem =
                format!("{me}: {group}: a snapshot truncates the log from {end} to {last}");
            self.world.sim.oracle(|oracle| oracle.fail("MATCH", problem));
        }
    }

    /// Checks that each replica uses the last membership in its log, and that the groups follow the
    /// registry.
    fn watch_memberships(&self) {
        let (view, me) = (self.node.view(), self.world.me);
        if view.is_halted() {
            return;
        }
        let table = view.directory().filter(|_| me < self.world.sim.members);
        if let Some(table) = table {
            self.world.sim.tracker(|tracker| tracker.on_table(table));
        }
        let mut trusts_former = false;
        self.world.sim.oracle(|oracle| {
            if let Some(table) = table {
                oracle.on_table(me, table);
            }
            // Until the bootstrap is durable, a crash may undo the replicas that this process has
            // created.
            let exists = lock(&self.machine().state).founded;
            for (group, replica) in view.touched().filter(|_| exists) {
                let raft = replica.raft();
                let mut voters = raft.membership().voters.iter();
                trusts_former |= raft.is_leader()
                    && voters.any(|voter| {
                        self.world.linked.contains(&voter.member)
                            && oracle.has_dropped(group, voter.id)
                    });
                let log = raft.log();
                let range = (log.cut_index(), log.membership_index(), log.last_index());
                oracle.on_goes_by(me, group, range, log.membership());
                let committed = raft.committed_membership().map(|_| log.membership_index());
                let leads = raft.is_leader().then(|| raft.term());
                let present = log.membership();
                oracle.leases.on_role(me, group, leads);
                oracle.on_replica(me, GoesBy { group, leads, present, committed });
            }
        });
        if trusts_former {
            self.world.sim.tracker(|tracker| tracker.reach(CoveragePoint::FormerVoter));
        }
    }

    /// Checks the node's view of the other members after each turn that may have changed it.
    fn watch_view(&mut self) {
        let (view, me) = (self.node.view(), self.world.me);
        if view.is_halted() || me >= self.world.sim.members {
            return;
        }
        let counters = view.gossip().map(|gossip| {
            let counters = gossip.counters();
            (counters.received, counters.sent, gossip.version(), gossip.incarnation())
        });
        let mark = (counters, view.alive_version());
        if self.viewed == Some(mark) {
            return;
        }
        self.viewed = Some(mark);
        let alive = view.alive().collect();
        self.world.sim.tracker(|tracker| tracker.on_alive(me, &alive));
        self.world.sim.oracle(|oracle| oracle.on_view(me, view.me(), alive, view.gossip()));
    }

    /// Checks that, in a healthy cluster, the member's ring consists of the live members.
    fn watch_ring(&mut self) {
        let (version, me) = (self.node.view().alive_version(), self.world.me);
        if self.ring_checked == Some(version) || me >= self.world.sim.members {
            return;
        }
        let Some(living) = self.world.sim.oracle(|oracle| oracle.requests.living().cloned()) else {
            return;
        };
        self.ring_checked = Some(version);
        let ring = Ring::of(&living);
        let asked = Arc::clone(self.node.ring().placement());
        // With `watch_ring`, the node emits the ring after each change. Check the last ring that it
        // emitted.
        let emitted = match self.machine().config.watch_ring {
            true => self.world.placement.clone(),
            false => Some(Arc::clone(&asked)),
        };
        if !ring.is(&asked) || !emitted.as_ref().is_some_and(|emitted| ring.is(emitted)) {
            let id = member_id(me);
            let problem = format!(
                "{id}: the live members are {living:?}, but its ring is {asked:?} and was \
                 emitted as {emitted:?}"
            );
            self.world.sim.oracle(|oracle| oracle.fail("RING", problem));
        }
        self.check_tags(&living);
    }

    /// Checks that, in a healthy cluster, the member knows the tags of the members that gossip.
    fn check_tags(&self, living: &Set) {
        let (sim, view) = (&self.world.sim, self.node.view());
        let Some(gossip) = view.gossip() else { return };
        let known = |peer: &&Peer| gossip.profile(peer.id).is_some();
        for peer in living.iter().filter_map(|(id, _)| view.peer(*id)).filter(known) {
            let machine = sim.oracle(|oracle| oracle.machine_of(peer.id));
            if machine.is_some_and(|machine| sim.machines[machine].config.tags != peer.tags) {
                let problem = format!("{}: wrong tags: {peer:?}", view.me());
                sim.oracle(|oracle| oracle.fail("MEMBER", problem));
            }
        }
    }

    /// Checks that a leader sends heartbeats on every tick, regardless of its disk, its store and
    /// its other groups.
    fn check_heartbeats(&mut self) {
        let (now, linked) = (self.world.now, &self.world.linked);
        let view = self.node.view();
        let leads = view.groups().any(|(_, group)| {
            let raft = group.raft();
            raft.is_leader() && raft.membership().voters.iter().any(|v| linked.contains(&v.member))
        });
        if !leads || view.is_halted() {
            self.leads_since = None;
            return;
        }
        let since = *self.leads_since.get_or_insert(now);
        let silent = now - since.max(self.world.heartbeat_at);
        if silent > HEARTBEATS_LOST_MAX * net::nanos(self.machine().config.timers.heartbeat) {
            let me = member_id(self.world.me);
            let problem = format!("{me}: is a leader, but has sent no heartbeat for {silent} ns");
            self.world.sim.oracle(|oracle| oracle.fail("BEAT", problem));
        }
    }

    fn machine(&self) -> &crate::world::machine::Machine {
        &self.world.sim.machines[self.world.me]
    }

    /// Turns the pending work into inputs, in arrival order.
    fn gather(&mut self) {
        let most = match self.world.sim.pace.turn_inputs {
            most if self.world.rng.chance(1, 4) => most,
            most => most.min(4),
        };
        let sim = Arc::clone(&self.world.sim);
        let mut deliveries = std::mem::take(&mut self.scratch.deliveries);
        let mut late = std::mem::take(&mut self.scratch.late);
        let inbox = &sim.machines[self.world.me].inbox;
        inbox.take(most, &mut deliveries, &mut late, &mut self.scratch.calls);
        for (at, delivery) in late.drain(..) {
            self.world.at(at, Due::Delivery(delivery));
        }
        let now = self.world.now;
        while let Some(Reverse(first)) = self.world.due.peek()
            && first.at <= now
        {
            let Some(Reverse(Timed { due, .. })) = self.world.due.pop() else {
                break;
            };
            self.on_due(due);
        }
        for delivery in deliveries.drain(..) {
            self.on_delivery(delivery);
        }
        self.scratch.deliveries = deliveries;
        self.scratch.late = late;
    }

    fn on_due(&mut self, due: Due) {
        let Some(due) = self.world.unless_hung(due) else { return };
        match due {
            Due::Log(event) => match self.world.on_wal(event) {
                WalResponse::Nothing => {}
                WalResponse::Stored(upto) => self.scratch.inputs.push(Input::Stored { upto }),
                WalResponse::Failed(error) => {
                    self.world.sim.note(self.world.me, format!("WAL failed: {error}"));
                    let problem = error.to_string();
                    self.scratch.inputs.push(Input::LogFailed { problem });
                }
            },
            Due::StoreRun(tasks) => self.run_store(tasks),
            Due::StoreDone(done) => {
                self.world.store_busy = false;
                // As late as is allowed: readers look between the store's run and this moment.
                if let Some(worker) =
                    self.worker.as_ref().filter(|_| self.world.sim.pace.caches_reads)
                {
                    self.machine().cache.count_changes(worker.changed_keys());
                }
                self.scratch.inputs.extend(done.into_iter().map(Input::Store));
            }
            Due::Delivery(delivery) => self.on_delivery(delivery),
            Due::Pump(conn) => self.world.pump(conn),
            Due::Sent(conn) => {
                self.scratch
                    .inputs
                    .extend(self.world.has_sent(conn).then_some(Input::Sent { conn }));
            }
            Due::CompactWal => {
                self.node.compact_wal(0);
                let wait = 1 + self.world.rng.below(2 * self.world.sim.pace.compactions);
                self.world.at(self.world.now + wait, Due::CompactWal);
            }
            Due::RequestTask(request_task) => self.on_request_task(request_task),
        }
    }

    fn run_store(&mut self, tasks: Vec<StoreTask>) {
        let is_limited = self.check_space("WAL").is_some();
        let worker = self.worker.as_mut().expect("only members have tasks");
        let mut done: Vec<StoreDone> = Vec::new();
        self.reads.on_tasks(&tasks);
        worker.run(tasks, &mut done);
        self.world.sim.machines[self.world.me].store.inspect(|| worker.check_changed(&done));
        self.reads.on_done(&self.world.sim, self.world.me, &done);
        // Garbage matters only on a limited disk.
        self.world.syncing = worker.is_syncing() || (is_limited && worker.has_garbage());
        self.check_space("store");
        self.on_store_run(&done);
        let wait = self.world.store_latency();
        self.world.at(self.world.now + wait, Due::StoreDone(done));
    }

    fn on_delivery(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Connected { conn, dial, wire } => {
                self.world.connected(conn, wire);
                self.scratch.inputs.push(Input::Connected { conn, dial });
            }
            Delivery::DialFailed { dial } => {
                self.scratch.inputs.push(Input::ConnectFailed { dial });
            }
            Delivery::FrameBatch { conn, batch } => self.on_frames(conn, &batch),
            Delivery::Broken { conn } => self.on_broken(conn),
            Delivery::Datagram { from, bytes } => {
                self.scratch.inputs.push(Input::Datagram { from, bytes });
            }
            Delivery::Reshape { group, voters, learners } => {
                let now = lock(&self.machine().clock).now(self.world.now);
                let changed = self.node.change_membership(now, group, &voters, &learners);
                self.world.sim.trace(|trace| trace.mix(u64::from(changed.is_ok()) << 59));
                if changed.is_ok() {
                    let words = format!(
                        "{group} is asked to change to voters {voters:?}, learners {learners:?}"
                    );
                    self.world.sim.note(self.world.me, words);
                }
            }
            Delivery::Leave { force } => {
                let how = if force { " by force" } else { "" };
                self.world.sim.note(self.world.me, format!("is asked to leave{how}"));
                self.node.leave(force);
            }
            Delivery::Resign => {
                let now = lock(&self.machine().clock).now(self.world.now);
                self.world.sim.note(self.world.me, String::from("resigns"));
                self.node.resign(now);
            }
            Delivery::Finalize { timeout } => self.begin_finalization(timeout),
            Delivery::Refill { group } => self.request_refill(group),
            Delivery::Compare { group, is_urgent } => {
                _ = self.node.compare_replicas(group, is_urgent)
            }
            Delivery::Shutdown => self.begin_shutdown(),
            Delivery::Join { addresses } => {
                let now = lock(&self.machine().clock).now(self.world.now);
                self.node.join(now, &addresses).expect("the addresses of members are valid");
            }
            Delivery::Reset { peer } => {
                for conn in self.world.reset(peer) {
                    self.scratch.inputs.push(Input::Disconnected { conn });
                }
            }
        }
    }

    fn on_frames(&mut self, conn: ConnId, batch: &net::FrameBatch) {
        if !self.world.conns.contains_key(&conn) {
            return;
        }
        // A batch arrives whole, so a large one stands for a transfer in many reads.
        if ProgressMeter::default().on_read(batch.bytes.len(), Default::default) {
            self.scratch.inputs.push(Input::Progress { conn });
        }
        let mut messages = std::mem::take(&mut self.scratch.messages);
        let whole = self.world.receive(conn, batch, &mut messages);
        if lock(&self.machine().state).uninformed {
            messages.retain(|message| {
                !matches!(message.inner(), Message::Table(_) | Message::TableVersion(_))
            });
        }
        net::drop_messages(&self.world.sim, self.world.me, &mut messages);
        let format = self.world.format;
        for message in &mut messages {
            limit_handshake(message, format, |to| to == self.node.view().me());
        }
        if format < CURRENT_FORMAT {
            self.world.sim.oracle(|oracle| oracle.on_received_by_older(format, &messages));
        }
        self.note_handshakes(conn, &messages);
        self.note_raft_messages(&messages);
        self.note_received(conn, &messages);
        let inputs = messages.drain(..).map(|message| Input::Message { conn, message });
        self.scratch.inputs.extend(inputs);
        self.scratch.messages = messages;
        if !whole {
            self.on_broken(conn);
        }
    }

    fn on_broken(&mut self, conn: ConnId) {
        if self.world.conns.remove(&conn).is_some() {
            self.scratch.inputs.push(Input::Disconnected { conn });
        }
    }

    fn note_received(&self, conn: ConnId, messages: &[Message]) {
        let (me, now) = (self.world.me, self.world.now);
        self.world.sim.trace(|trace| {
            for message in messages {
                trace.line(me, now, LineKind::Received(conn, Brief::of(message)));
            }
        });
    }

    fn submit(&mut self, now: ring_core::time::Now) {
        let mut calls = std::mem::take(&mut self.scratch.calls);
        for Submission { ask, promise } in calls.drain(..) {
            self.requests += 1;
            let request = RequestId(self.requests);
            let call = Call {
                deadline: now.instant + ask.timeout,
                partition: ask.partition,
                action: ask.action,
            };
            self.lifecycle.may_hold |= call.action.may_hold();
            let is_lease = matches!(call.action, Action::Semaphore(_) | Action::PutLiving { .. });
            let lease = is_lease.then(|| call.clone());
            match self.node.submit(now, request, call.clone()) {
                Ok(()) => {
                    let (key, times) = ((self.world.me, request), (now.instant, self.world.now));
                    self.world.sim.oracle(|oracle| oracle.on_call(key, call, times));
                    if let Some(call) = lease {
                        let words = format!("{request}: {} {:?}", call.partition, call.action);
                        self.world.sim.note(self.world.me, words);
                        let due = lock(&self.machine().clock).true_time(call.deadline);
                        let (me, at) = (self.world.me, (self.world.now, due));
                        let sim = &self.world.sim;
                        sim.oracle(|oracle| oracle.on_lease_call(me, request, &call, at));
                    }
                    promise.taken(request);
                    self.world.promises.insert(request, promise);
                }
                Err(refused) => {
                    self.world.sim.tracker(|tracker| tracker.reach(CoveragePoint::CallRefused));
                    self.world.sim.tracker(|tracker| tracker.limits.on_refused(&refused));
                    promise.end(Ended::Refused(refused));
                }
            }
        }
        self.scratch.calls = calls;
    }

    fn trace_inputs(&self, inputs: &[Input]) {
        let (me, now) = (self.world.me, self.world.now);
        self.world.sim.trace(|trace| {
            trace.mix(now);
            trace.mix(ring_core::ids::len_u64(me));
            for input in inputs {
                trace.mix(match input {
                    Input::Connected { conn, .. } => conn.0 ^ 1 << 60,
                    Input::ConnectFailed { dial } => dial.0 ^ 2 << 60,
                    Input::Message { conn, .. } => conn.0 ^ 3 << 60,
                    Input::Disconnected { conn } => conn.0 ^ 4 << 60,
                    Input::Datagram { bytes, .. } => ring_core::ids::len_u64(bytes.len()) ^ 9 << 60,
                    Input::Sent { conn } => conn.0 ^ 10 << 60,
                    Input::Progress { conn } => conn.0 ^ 11 << 60,
                    Input::Wakeup => 5 << 60,
                    Input::Stored { upto } => upto.0 ^ 6 << 60,
                    Input::LogFailed { .. } => 7 << 60,
                    Input::Store(done) => trace_done(done) ^ 8 << 60,
                });
            }
        });
    }
}

fn trace_done(done: &StoreDone) -> u64 {
    match done {
        StoreDone::Applied { index, digest, .. } => digest ^ index.0,
        StoreDone::Read { read, .. }
        | StoreDone::Locked { read }
        | StoreDone::ReadFailed { read, .. }
        | StoreDone::Deferred { read }
        | StoreDone::Cancelled { read } => read.0,
        StoreDone::AwaitSent { peer } => peer.0,
        StoreDone::Unfinished => 3,
        StoreDone::PollsHeld => 4,
        StoreDone::Probed => 5,
        StoreDone::Spooled { shard_bytes, .. } => *shard_bytes,
        StoreDone::SpoolRead { replica, .. } => replica.0,
        StoreDone::Persisted { groups } => ring_core::ids::len_u64(groups.len()),
        StoreDone::Loaded { chunk, .. } => *chunk,
        StoreDone::Staged { next, .. } => *next,
        StoreDone::Installed { state, .. } => state.digest,
        StoreDone::InstallRefused { .. } => 1,
        StoreDone::Failed { .. } => 2,
        StoreDone::Flaws(_) => 6,
        StoreDone::LoadFailed { id } => id.0,
        StoreDone::Hashed { index, .. } => index.0,
        StoreDone::Dropped { group } | StoreDone::Damaged { group } => u64::from(group.0),
    }
}

/// The longest silence of a leader, in heartbeat intervals, that clock drift can explain. A longer
/// silence is a bug.
const HEARTBEATS_LOST_MAX: u64 = 3;

/// True when a member that stopped for this reason may be started again on the same directory.
#[must_use]
pub fn may_start_again(halt: &Halt) -> bool {
    matches!(halt, Halt::Log { .. } | Halt::Store { .. })
}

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

use madsim::net::Endpoint;
use madsim::runtime::Handle;
use ring_core::event::Halt;
use ring_core::membership::Incarnation;
use ring_core::rng::Rng;
use ring_core::shard::Worker;
use ring_core::wire::Message;
use ring_core::{Input, Node, Outbox, carry_out};

use crate::lock;
use crate::world::clock::Nanos;
use crate::world::due::Due;
use crate::world::host::SimWorld;
use crate::world::inbox::{Delivery, Look, Submission};
use crate::world::progress::Progress;
use crate::world::reads::StoreReads;
use crate::world::requests::{RequestTask, Traffic};
use crate::world::store::SimStore;
use crate::world::{Sim, net};

mod catch_up;
mod checks;
mod clocks;
mod finalize;
mod inputs;
mod lifecycle;
mod repair;
mod space;
mod stalls;
mod start;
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
    let Some((restored, worker)) = start::boot(&sim, me, &mut rng).await else {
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

impl Process {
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
        self.check_member_events();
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

    fn machine(&self) -> &crate::world::machine::Machine {
        &self.world.sim.machines[self.world.me]
    }
}

/// True when a member that stopped for this reason may be started again on the same directory.
#[must_use]
pub fn may_start_again(halt: &Halt) -> bool {
    matches!(halt, Halt::Log { .. } | Halt::Store { .. })
}

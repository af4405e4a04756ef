//! The end of a turn, in five phases: timers, new work, settling, reports, and the WAL batch.
//!
//! Only phase 3 delivers local messages, and turns staged commands into entries. Whatever causes
//! either must come before its end, or it would wait for the next wake-up.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Node;
use super::caller::{Caller, RegistryReply, Role};
use super::controller::Controller;
use super::formation::Formation;
use super::lifecycle::Lifecycle;
use super::liveness::Liveness;
use super::reads::Reads;
use super::wall_clock::WallClock;
use crate::config::Timers;
use crate::event::Event;
use crate::ids::{GroupId, LogSeq};
use crate::io::{Outbox, Output, Timer, Wakeup};
use crate::shard::task::StoreTask;
use crate::time::{Instant, Now};
use crate::wire::message::Message;

/// Maximum iterations of local message delivery in one turn. Exceeding it is a bug.
const SETTLE_MAX: usize = 10_000;

/// The time of the current turn, and of the next periodic work.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Clock {
    /// The corrected wall clock of the current or the last turn. It stamps Raft entries and reads.
    pub(super) wall_ms: u64,
    next_tick: Instant,
    next_slow_tick: Instant,
}

impl Clock {
    pub(super) fn new(now: Now, timers: &Timers) -> Self {
        let next_slow_tick = now.instant + timers.election_max;
        Self { wall_ms: now.wall_ms, next_tick: now.instant, next_slow_tick }
    }

    pub(super) fn at(&self, instant: Instant) -> Now {
        Now { instant, wall_ms: self.wall_ms }
    }

    /// Whether the slow tick is due, which runs every two election timeouts.
    fn take_slow_tick(&mut self, now: Instant, timers: &Timers) -> bool {
        let is_due = now >= self.next_slow_tick;
        if is_due {
            self.next_slow_tick = now + timers.election_max * 2;
        }
        is_due
    }
}

impl Node {
    /// The next deadline and its timer. This is cheap to call.
    #[must_use]
    pub fn wakeup(&self) -> Option<Wakeup> {
        if self.halted {
            return None;
        }
        if self.wal.is_starting() {
            let call = self.caller.expiry().map(|at| (at, Timer::Call));
            let request = self.requests.expires().map(|at| (at, Timer::Request));
            let (at, timer) = [call, request].into_iter().flatten().min()?;
            return Some(Wakeup { at, timer });
        }
        let raft = self.replicas.next_timer().map(|(at, group)| (at, Timer::Raft(group)));
        let beat = Some((self.clock.next_tick, Timer::Beat));
        let link = self.peers.links().deadline().map(|at| (at, Timer::Link));
        let calls = [self.caller.deadline(), self.replicas.proposal_deadline()];
        let call = calls.into_iter().flatten().min();
        let call = call.map(|at| (at, Timer::Call));
        let lease = self.caller.lease_deadline().map(|at| (at, Timer::Lease));
        let request = self.requests.deadline().map(|at| (at, Timer::Request));
        let alive = self.liveness.deadline().map(|at| (at, Timer::Membership));
        let transfer = self.replicas.transfers().deadline().map(|at| (at, Timer::Transfer));
        let all = [raft, beat, link, call, request, alive, transfer, lease];
        let (at, timer) = all.into_iter().flatten().min()?;
        Some(Wakeup { at, timer })
    }

    /// Ends a turn, and appends all outputs that its inputs caused to `out`, in order.
    pub fn flush(&mut self, now: Now, out: &mut Outbox) {
        self.set_clocks(now);
        let now = now.instant;
        self.replicas.begin_turn();
        if self.halted || self.wal.is_starting() {
            self.time_out_calls(now);
        } else {
            self.run_timers(now);
            self.start_work(now);
            self.settle(now);
            while self.caller.has_held_reads() && self.with_caller(now, Caller::start_held_reads) {
                self.settle(now);
            }
            self.report(now);
        }
        if !self.halted && !self.config.client {
            self.write(now);
            self.solitude.review(&self.replicas, self.cluster.shards());
        }
        if self.caller.has_ordered_writes() {
            self.with_caller(now, Caller::start_held_reads);
        }
        // Last, because any earlier step may send on a tunnel.
        self.peers.wrap_tunnelled(&mut self.outputs.0);
        if out.outputs.is_empty() {
            core::mem::swap(&mut out.outputs, &mut self.outputs.0);
        } else {
            out.outputs.append(&mut self.outputs.0);
        }
    }

    pub(super) fn set_clocks(&mut self, now: Now) {
        self.wall_clock.set(now);
        self.correct_clock();
    }

    pub(super) fn correct_clock(&mut self) {
        // A reader's cache notices only the jumps of the uncorrected clock.
        if self.wall_clock.correct() {
            self.solitude.interrupt();
        }
        self.clock.wall_ms = self.wall_clock.wall_ms();
    }

    /// The clocks of a group's next data entry, or `None` while it may not write one.
    pub(super) fn entry_clocks(&self, now: Instant, id: GroupId) -> Option<Now> {
        self.wall_clock.may_stamp(self.replicas.get(&id)?).then(|| self.clock.at(now))
    }

    /// Replaces phases 1 to 4 while the node may not send. Its calls must still end on time.
    fn time_out_calls(&mut self, now: Instant) {
        self.caller.expire(now, &mut self.outputs.0);
        if !self.halted {
            self.on_own_replies(now);
            self.with_caller(now, Caller::queue_steps);
        }
        self.drive_waiting_calls(now);
        self.requests.expire(now);
        self.outputs.0.extend(self.requests.effects().map(Output::Request));
    }

    /// Phase 1: readings of clocks, dials, elections, and the tick.
    fn run_timers(&mut self, now: Instant) {
        if !self.config.client {
            self.with_wall_clock(WallClock::drive);
        }
        for (tunnel, dial) in self.peers.drive_dials(now, &mut self.outputs.0) {
            self.on_connected(now, tunnel, Some(dial));
        }
        while let Some((_, id)) = self.replicas.next_timer().filter(|&(at, _)| at <= now) {
            self.with_group(now, id, |group, fx| group.raft.on_wakeup(now, fx));
        }
        self.replicas.on_job_timers(now);
        if now < self.clock.next_tick {
            return;
        }
        self.keep_alive(now);
        self.isolation.expire(now);
        self.with_caller(now, Caller::on_tick);
        match self.config.client {
            true => self.client_tick(now),
            false => self.member_tick(now),
        }
    }

    /// Phase 2: the decisions that wait for the end of a turn, because they depend on all its
    /// inputs.
    fn start_work(&mut self, now: Instant) {
        self.drive_waiting_calls(now);
        self.replicas.drive_rounds(now);
        self.drive_offers(now);
        self.drive_resignation(now);
        self.with_caller(now, Caller::drive_removals);
        self.drive_allowances(now);
    }

    /// Phase 3. Routes calls, delivers the messages that the node has sent to itself, and drives
    /// the replicas, until no work is left. The replicas come last in each pass, so that the
    /// commands of a pass share entries.
    fn settle(&mut self, now: Instant) {
        for _ in 0..SETTLE_MAX {
            self.with_caller(now, Caller::send);
            self.on_own_replies(now);
            if self.with_caller(now, Caller::run_steps) {
                continue;
            }
            if self.controller.is_due() {
                if let Some(ask) = self.with_controller(now, Controller::drive) {
                    self.with_caller(now, |caller, cx| caller.call_for_controller(cx, ask));
                }
                continue;
            }
            if !self.peers.has_local() && !self.replicas.has_dirty() {
                return;
            }
            while let Some(message) = self.peers.pop_local() {
                self.on_peer_message(now, self.me(), message);
            }
            for id in self.replicas.take_dirty().iter() {
                self.drive_group(now, id);
            }
        }
        panic!("local message delivery does not terminate");
    }

    /// Phase 4: the work that depends on what has settled. Liveness precedes the requests and the
    /// ring, which use its members, and the ring precedes `Event::Ready`, on which an application
    /// may look up owners.
    fn report(&mut self, now: Instant) {
        self.drive_disk(now);
        self.replicas.load_next_chunk(now, &self.config.limits, &mut self.outputs.0);
        self.with_liveness(|liveness, cx| liveness.drive(now, cx));
        self.drive_requests(now);
        self.emit_ring_events();
        self.with_lifecycle(now, Lifecycle::report_majority);
    }

    /// Phase 5. No record may follow the seal. The sample of health follows it and the store's
    /// sync, because it starts the clocks for both.
    fn write(&mut self, now: Instant) {
        self.maybe_persist();
        self.seal();
        self.health.sample(now, &self.wal, &self.outputs.0);
        self.replicas.send_heartbeats(&mut self.peers, &mut self.outputs.0);
    }

    /// Emits ring changes, if the application waits for them.
    pub(super) fn emit_ring_events(&mut self) {
        if self.liveness.is_ring_watched(&self.config) {
            self.refresh_ring();
        }
    }

    /// Recomputes the ring if the set of live members has changed.
    pub(super) fn refresh_ring(&mut self) {
        if self.with_liveness(Liveness::refresh_ring) {
            self.requests.on_change();
        }
    }

    fn drive_waiting_calls(&mut self, now: Instant) {
        let role =
            Role { may_send: !self.wal.is_starting(), leads_registry: self.controller.leads() };
        self.with_caller(now, |caller, cx| caller.drive_waiting(cx, role));
    }

    /// Runs the work that is due for all requests, and emits the outputs.
    fn drive_requests(&mut self, now: Instant) {
        if self.requests.wants_ring(now) {
            self.refresh_ring();
        }
        loop {
            self.with_requests(|requests, reach| requests.drive(now, reach));
            let sends = self.requests.sends();
            self.outputs.0.extend(sends.map(|(conn, message)| Output::Send { conn, message }));
            self.outputs.0.extend(self.requests.effects().map(Output::Request));
            let Some((conn, how)) = self.requests.stuck() else { break };
            self.peer_fault(self.peers.links().member_of(conn), how);
            self.disconnect(now, conn);
        }
    }

    /// Dispatches the replies to the node's internal calls.
    fn on_own_replies(&mut self, now: Instant) {
        let wall_ms = self.clock.wall_ms;
        for reply in self.caller.take_replies() {
            match self.with_caller(now, |caller, cx| caller.on_reply(cx, wall_ms, reply)) {
                None => {}
                Some(RegistryReply::Read(result)) => {
                    let read = self.on_registry_read(now, result).ok();
                    self.controller.on_read(read, &self.cluster);
                }
                Some(RegistryReply::ReadForDoubt(result)) => {
                    let has_succeeded = self.on_registry_read(now, result).is_ok();
                    if let Some(doubt) = &mut self.doubt {
                        doubt.on_table_read(has_succeeded);
                    }
                }
                Some(RegistryReply::Written(revision)) => {
                    if let Some(stored) = self.controller.on_written(revision) {
                        self.adopt_stored(now, stored);
                    }
                }
                Some(RegistryReply::Replication(call, result)) => {
                    let stored = self.on_registry_read(now, result).map(|(it, _)| it.replication);
                    self.with_caller(now, |caller, cx| {
                        caller.on_replication_read(cx, call, stored)
                    });
                }
            }
        }
    }
}

/// Ticks.
impl Node {
    fn client_tick(&mut self, now: Instant) {
        // An idle client's CPU time is spent on wake-ups. With a gateway it needs one per ping.
        let ticks = if self.peers.links().gateway().is_some() { 1 } else { 2 };
        self.clock.next_tick = now + self.config.timers.election_max / ticks;
        self.check_gateway(now);
        if self.clock.take_slow_tick(now, &self.config.timers) {
            self.compare_tables();
        }
    }

    fn member_tick(&mut self, now: Instant) {
        self.clock.next_tick = now + self.config.timers.heartbeat;
        self.leader_tick(now);
        self.doubt_tick(now);
        let known = (&self.peers, &self.replicas);
        self.losses.report(now, known, &self.config.timers, &mut self.outputs.0);
        self.form(now, Formation::drive_wait);
        self.form(now, Formation::drive_discovery);
        if !self.cluster.is_bootstrapped() && self.me().is_founder() {
            self.advance_bootstrap(now);
        }
        self.registry_tick(now);
        if self.lifecycle.is_up() {
            let own = (self.lifecycle.has_majority(), &self.config.timers);
            self.isolation.review(now, own, &mut self.peers, &mut self.outputs.0);
        }
        // Health goes first, because it publishes the sickness and the defects that the others
        // read.
        self.health_tick(now);
        self.repair_tick(now);
        self.comparison_tick(now);
        self.disk_tick(now);
        self.catch_up_tick(now);
        if self.reads.take_confirmation_turn(now) {
            self.replicas.ids().into_iter().for_each(|id| self.confirm(now, id));
        }
        self.with_reads(now, Reads::on_tick);
        self.retry_blocked_writes(now);
        self.with_reads(now, Reads::close_idle_cursors);
        if self.clock.take_slow_tick(now, &self.config.timers) {
            self.offer_to_preferred(now);
            self.peers.tunnels().repeat_flushes(&mut self.outputs.0);
            self.compare_tables();
        }
    }

    /// Sends the heartbeats of the groups that this member leads, and advances their shard time.
    fn leader_tick(&mut self, now: Instant) {
        for id in self.replicas.ids() {
            if let Some(group) = self.replicas.led(id) {
                let clocks = self.entry_clocks(now, id);
                if let Some(clocks) = clocks {
                    self.caller.check_schedules(clocks, id, group);
                }
                let version = self.cluster.entry_version();
                self.with_group(now, id, |group, fx| {
                    group.raft.on_beat_due(now, fx);
                    let Some(clocks) = clocks else { return };
                    if group.wants_tick(now, version)
                        || group.wants_expiry_tick(clocks.wall_ms)
                        || group.wants_clock_tick(clocks)
                    {
                        group.tick(clocks, version, fx);
                    }
                });
            }
        }
    }

    /// Repeats this member's requests to the registry until the table reflects them, and advances
    /// the registry's orders.
    fn registry_tick(&mut self, now: Instant) {
        self.with_controller(now, Controller::on_tick);
        self.with_lifecycle(now, Lifecycle::on_tick);
        self.follow_orders(now);
    }

    /// Triggers a retry of the writes that have waited too long for a lock.
    fn retry_blocked_writes(&mut self, now: Instant) {
        let mut answers = Vec::new();
        for (&id, group) in self.replicas.iter_mut() {
            group.retry_blocked(now, id, &mut answers);
        }
        for (member, message) in answers {
            self.send(member, message);
        }
    }

    /// Detects a lost table update.
    fn compare_tables(&mut self) {
        self.peers.forget_strangers(self.cluster.genesis(), self.cluster.table());
        self.cluster.compare_tables(&mut self.rng, &mut self.peers, &mut self.outputs.0);
    }
}

/// The WAL.
impl Node {
    /// Hands this turn's WAL batch to the world. If that fills the segment, the checkpoint of the
    /// next segment follows as a second batch.
    fn seal(&mut self) {
        self.space.on_sealed();
        let mut batches: Vec<Output> = Vec::new();
        for _ in 0..2 {
            if let Some(batch) = self.wal.seal() {
                self.space.spend(batch.len);
                batches.push(Output::Append(batch));
            }
            if !self.wal.wants_segment() {
                break;
            }
            let groups = self.replicas.checkpoints();
            self.wal.open_segment(self.formation.checkpoint(&self.cluster, &self.peers, groups));
        }
        self.wal.end_turn();
        // WAL writes go first, so that the disk works while the other outputs are executed.
        self.outputs.0.splice(0..0, batches);
    }

    /// Resumes the work that waited for WAL batches up to `upto`, which are now durable.
    pub(super) fn on_stored(&mut self, now: Instant, upto: LogSeq) {
        let has_started = self.wal.on_stored(upto);
        self.health.on_stored(now, upto);
        if let Some(milestone) = self.formation.on_dial_stored(upto) {
            return self.on_milestone(now, milestone);
        }
        if has_started {
            self.wake(now);
        }
        if self.formation.on_genesis_stored(upto) {
            self.advance_bootstrap(now);
        }
        self.form(now, |it, cx| it.on_discovery_stored(cx, upto));
        while let Some(acknowledgements) = self.wal.pop_acknowledgements() {
            for (to, message) in acknowledgements {
                self.send(to, Message::Raft(message));
            }
        }
        while let Some(writers) = self.wal.pop_writers() {
            for id in writers.iter() {
                self.with_group(now, id, |group, fx| group.raft.on_stored(now, upto, fx));
            }
        }
        while let Some(group) = self.wal.pop_dropped() {
            self.outputs.0.push(Output::Store(StoreTask::Drop { group }));
        }
        self.open_ready_links(now);
        if let Some(below) = self.wal.pop_discardable() {
            self.outputs.0.push(Output::Discard { below });
        }
    }

    /// Activates the member once its start counter, which numbers its process runs, is durable. It
    /// may now send messages.
    fn wake(&mut self, now: Instant) {
        self.clock.next_tick = now;
        if self.cluster.is_bootstrapped() && !self.formation.awaits_former_peers() {
            self.come_up();
        }
        if let Some(table) = self.cluster.table() {
            self.event(Event::DirectoryChanged { table: Box::new(table.clone()) });
        }
        self.keep_links(now);
        self.apply_assignments(now);
        self.form(now, Formation::advance);
    }
}

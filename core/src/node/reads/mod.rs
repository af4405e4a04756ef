//! The queries that this member has received and not yet answered.
//!
//! ```text
//! linearizable:  admitted ─▶ AwaitingIndex ─▶ Waiting ─▶ Stored ─▶ response
//! local:         admitted ─▶ Confirming ───────────────▶ Stored ─▶ response
//! any other:     admitted ─────────────────────────────▶ Stored ─▶ response
//! ```
//!
//! A read index is a step of a replica, whose effects concern other parts too. The node therefore
//! runs that step, when [`Reads::on_request`] or [`Reads::begin_confirmation`] calls for one.
//!
//! | file | what it does |
//! |---|---|
//! | `admission.rs` | decides whether a replica serves a query |
//! | `pending.rs` | the admitted reads, and their stages |
//! | `local.rs` | reads from a local replica, and the bound on their staleness |
//! | `cursors.rs` | the open scans |
//! | `responses.rs` | outgoing responses, and repeated queries |

mod admission;
mod cursors;
mod local;
mod pending;
mod responses;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::mem;

use self::cursors::Cursors;
pub(super) use self::local::CONFIRM_EVERY;
pub(super) use self::pending::ReadRequest;
use self::pending::{PendingRead, PendingReads, ReadStage};
use self::responses::Responses;
use super::health::Health;
use super::peers::Peers;
use super::replica::Group;
use super::replicas::Replicas;
use super::space::Space;
use super::workers::{WorkerCounts, noted};
use crate::config::Config;
use crate::ids::{GroupId, LogIndex, MemberId, ReadId};
use crate::io::Output;
use crate::outstanding::Outstanding;
use crate::rng::Rng;
use crate::shard::command::{Answer, Query, WATCH_WAIT};
use crate::shard::task::StoreTask;
use crate::shard::topic::job::query::JobQuery;
use crate::time::Instant;
use crate::wire::message::{AskError, Message};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reads {
    pending: PendingReads,
    next_read: ReadId,
    /// When the replicas next request a read index, to bound their staleness.
    next_confirmation: Instant,
    cursors: Cursors,
    responses: Responses,
    workers: WorkerCounts,
    /// Whether the store waits for [`StoreTask::WakePolls`].
    has_held_polls: bool,
}

/// The replicas that reads wait for, and the way to their callers and to the store.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) wall_ms: u64,
    pub(super) config: &'a Config,
    pub(super) replicas: &'a mut Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) out: &'a mut Vec<Output>,
}

/// What an admitted read needs from its replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admitted {
    /// A read index, for [`Reads::on_read_index`].
    Linearizable(ReadId),
    /// A newer staleness bound if `confirms`, and then [`Reads::run_local`] unless it `waits`.
    Local { read: ReadId, confirms: bool, waits: bool },
}

impl Reads {
    pub(super) fn new(now: Instant, rng: &mut Rng) -> Self {
        Self {
            pending: PendingReads::default(),
            // Random, so that a late response to this member's previous run matches no read of this
            // run.
            next_read: ReadId(rng.next() >> 2),
            next_confirmation: now,
            cursors: Cursors::default(),
            responses: Responses::default(),
            workers: WorkerCounts::default(),
            has_held_polls: false,
        }
    }

    /// Handles a query from a local or remote caller.
    pub(super) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        request: ReadRequest,
        (health, space): (&Health, &Space),
    ) -> Option<Admitted> {
        let ReadRequest { caller, call, group: id, .. } = request;
        let is_too_sick = admission::is_too_sick(cx, &request, health);
        if !is_too_sick && self.absorb_repeat(cx, caller, call) {
            return None;
        }
        // The scan's snapshot is lost or wrong, and no other replica has it.
        let is_unsound = |group: &Group| group.raft.is_damaged() || group.is_diverged;
        if request.continues() && cx.replicas.get(&id).is_some_and(is_unsound) {
            cx.respond(caller, call, Ok(Answer::NoCursor));
        } else if let Some(error) =
            admission::refusal(cx, &request, &self.pending, (is_too_sick, space))
        {
            cx.respond(caller, call, Err(error));
        } else if let Some(JobQuery::Workers(list)) = request.query.of_queue() {
            self.workers.on_list(cx.now, id, caller, list);
            cx.respond(caller, call, Ok(Answer::Topic(noted())));
        } else {
            return self.admit(cx, request);
        }
        None
    }

    fn admit(&mut self, cx: &mut Context<'_>, request: ReadRequest) -> Option<Admitted> {
        let read = self.take_read_id();
        let mut pending = PendingRead::new(cx.now, &request);
        self.cursors.on_read(cx.now, &pending, &cx.config.timers);
        if pending.waits && request.query.prefers_leader() {
            name_leader(cx, &pending);
        }
        if pending.is_local {
            Some(self.admit_local(cx, read, pending, request.query))
        } else if request.needs_read_index() {
            pending.stage = ReadStage::AwaitingIndex(request.query);
            self.pending.insert(read, pending);
            Some(Admitted::Linearizable(read))
        } else {
            self.pending.insert(read, pending);
            self.read_from_store(cx, read, request.group, request.query);
            None
        }
    }

    fn take_read_id(&mut self) -> ReadId {
        let read = self.next_read;
        self.next_read = read.next();
        read
    }

    fn read_from_store(
        &mut self,
        cx: &mut Context<'_>,
        read: ReadId,
        group: GroupId,
        query: Query,
    ) {
        let mut stamp = 0;
        if let Some(replica) = cx.replicas.get_mut(&group) {
            replica.count_read();
            stamp = if replica.raft.is_leader() { replica.stamp_now(cx.now) } else { 0 };
        }
        let pending = self.pending.get(read);
        let peer = pending.map(|read| read.caller).filter(|&caller| caller != cx.peers.me());
        let is_local = pending.is_some_and(|read| read.is_local);
        let (wall_ms, stamp) = if is_local { (0, 0) } else { (cx.wall_ms, stamp) };
        cx.out.push(Output::Store(StoreTask::Read { read, group, peer, query, wall_ms, stamp }));
    }

    /// Handles the read index that a read must wait for.
    pub(super) fn on_read_index(
        &mut self,
        cx: &mut Context<'_>,
        group: GroupId,
        read: ReadId,
        index: Option<LogIndex>,
    ) {
        if local::on_confirmed(cx.replicas, group, read, index) {
            return;
        }
        let Some(pending) = self.pending.get_mut(read) else { return };
        // A duplicate response: the read has already advanced.
        if !matches!(pending.stage, ReadStage::AwaitingIndex(_)) {
            return;
        }
        let Some(index) = index else {
            return self.fail(cx, read, AskError::NoLeader);
        };
        let id = pending.group;
        let before = mem::replace(&mut pending.stage, ReadStage::Waiting(index));
        let ReadStage::AwaitingIndex(query) = before else { return };
        let group = cx.replicas.get_mut(&id).expect("the read's group exists");
        group.wait_to_read(index, read, query);
        cx.replicas.mark_dirty(id);
    }

    /// Runs the reads for which a group has now handed enough entries to the store. The store runs
    /// its tasks in order, so they need not wait until those are applied.
    pub(super) fn on_handed(&mut self, cx: &mut Context<'_>, id: GroupId) {
        while let Some((read, query)) = cx.replicas.get_mut(&id).and_then(Group::pop_readable) {
            if let Some(pending) = self.pending.get_mut(read) {
                pending.stage = ReadStage::Stored;
                pending.since = cx.now;
            }
            self.read_from_store(cx, read, id, query);
        }
        self.note_freshness(cx, id);
    }

    /// Handles the store's report that a read waits for a transaction's lock.
    pub(super) fn on_locked(&mut self, cx: &mut Context<'_>, read: ReadId) {
        let Some(pending) = self.pending.get_mut(read) else { return };
        (pending.is_locked, pending.is_deferred, pending.since) = (true, false, cx.now);
        if !pending.is_local {
            name_leader(cx, pending);
        }
    }

    pub(super) fn on_polls_held(&mut self) {
        self.has_held_polls = true;
    }

    #[cfg(test)]
    pub(super) fn open_scans(&self) -> usize {
        self.cursors.len()
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.pending.iter().count()
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("scans of replicas", self.cursors.len());
        self.pending.count_outstanding(all);
        self.responses.count_outstanding(all);
    }
}

/// Reads that cannot finish here. After a failure, a caller retries at another replica.
impl Reads {
    /// Ends a read, if it is still pending.
    pub(super) fn fail(&mut self, cx: &mut Context<'_>, id: ReadId, error: AskError) {
        if let Some(read) = self.pending.remove(id) {
            cx.respond(read.caller, read.call, Err(error));
        }
    }

    /// Ends a read whose data is lost or unreadable.
    pub(super) fn on_unreadable(&mut self, cx: &mut Context<'_>, id: ReadId) {
        if let Some(read) = self.pending.remove(id) {
            let result = read.continues.then_some(Answer::NoCursor).ok_or(AskError::NotReplica);
            cx.respond(read.caller, read.call, result);
        }
    }

    /// Ends all reads of a replica that has lost its state.
    pub(super) fn on_damaged(&mut self, cx: &mut Context<'_>, group: GroupId) {
        for id in self.pending.select(|read| read.group == group) {
            self.on_unreadable(cx, id);
        }
    }

    /// Ends all reads of a replica whose rows differ. Its store keeps working, so the reads that
    /// wait there are released.
    pub(super) fn on_diverged(&mut self, cx: &mut Context<'_>, group: GroupId) {
        self.close_waits(|read| read.group == group, cx.out);
        for (&read, pending) in self.pending.iter().filter(|(_, it)| it.group == group) {
            if pending.is_locked {
                cx.out.push(Output::Store(StoreTask::CloseLocked { read, group, answers: false }));
            } else if pending.is_deferred {
                cx.out.push(Output::Store(StoreTask::CancelRead { read, group }));
            }
        }
        self.on_damaged(cx, group);
    }

    /// Ends the reads of a dropped replica. The store still answers those that it has received.
    pub(super) fn on_dropped(&mut self, cx: &mut Context<'_>, group: GroupId) {
        for id in self.pending.select(|read| read.is_waiting_for(group)) {
            self.fail(cx, id, AskError::NotReplica);
        }
    }

    /// Ends the reads that await a read index from a peer, and that peer's long polls, so that a
    /// new job wakes a connected worker.
    pub(super) fn on_disconnected(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        let leader_of = |id| Some(cx.replicas.get(&id)?.raft.leader()?.member);
        let is_lost = |read: &PendingRead| {
            matches!(read.stage, ReadStage::AwaitingIndex(_)) && leader_of(read.group) == Some(peer)
        };
        for id in self.pending.select(is_lost) {
            self.fail(cx, id, AskError::NoLeader);
        }
        self.close_waits(|read| read.is_poll && read.caller == peer, cx.out);
    }

    /// Sends the callers that wait at a sick follower to the leader. Their reads stay pending, so
    /// the limit on reads still bounds the store's queue.
    pub(super) fn redirect_all(&mut self, cx: &mut Context<'_>) {
        for (_, read) in self.pending.iter_mut() {
            if !read.is_local && !read.is_redirected && admission::is_follower_in(cx, read.group) {
                read.is_redirected = true;
                let error = admission::redirection(cx, read.caller, read.group);
                cx.respond(read.caller, read.call, Err(error.unwrap_or(AskError::NoLeader)));
            }
        }
    }

    /// See [`Node::end_waits`](crate::Node::end_waits).
    pub(super) fn end_waits(&mut self, out: &mut Vec<Output>) {
        self.close_waits(|_| true, out);
    }

    pub(super) fn is_ending_waits(&self) -> bool {
        let mut reads = self.pending.iter();
        reads.any(|(_, read)| read.is_watch && !read.waits && read.stage == ReadStage::Stored)
    }

    fn close_waits(&mut self, is_due: impl Fn(&PendingRead) -> bool, out: &mut Vec<Output>) {
        for (&id, read) in self.pending.iter_mut() {
            if read.waits && read.stage == ReadStage::Stored && is_due(read) {
                read.waits = false;
                out.push(Output::Store(StoreTask::CloseWatch { read: id, group: read.group }));
            }
        }
    }
}

/// Timeouts.
impl Reads {
    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.workers.expire(cx.now);
        self.run_late_local_reads(cx);
        self.time_out_old_reads(cx);
        // Each caller then repeats its query, which forces the replica to confirm again that it is
        // up to date.
        self.close_waits(|read| cx.now.since(read.since) >= WATCH_WAIT, cx.out);
        if mem::take(&mut self.has_held_polls) {
            cx.out.push(Output::Store(StoreTask::WakePolls));
        }
        self.time_out_locked_reads(cx);
        self.drive_responses(cx);
    }

    pub(super) fn close_idle_cursors(&mut self, cx: &mut Context<'_>) {
        self.cursors.close_idle(cx);
    }

    /// Fails the reads whose leader has not responded in time.
    fn time_out_old_reads(&mut self, cx: &mut Context<'_>) {
        let timeout = cx.config.timers.election_max * READ_TIMEOUTS;
        // The store answers every read sent to it. Until then the read counts against the limit.
        let is_old = |read: &PendingRead| {
            read.stage != ReadStage::Stored && cx.now.since(read.since) > timeout
        };
        for id in self.pending.select(is_old) {
            let read = self.pending.remove(id).expect("the read was listed above");
            if let ReadStage::Waiting(index) = read.stage
                && let Some(group) = cx.replicas.get_mut(&read.group)
            {
                group.forget_read(index, id);
            }
            cx.respond(read.caller, read.call, Err(AskError::NoLeader));
        }
    }

    /// Times out the reads that wait for a lock. After two heartbeat intervals, a local read
    /// returns the value from before the lock. After a further `retry` interval, any other read
    /// fails with `Busy` and the caller's router retries the read. Reads that wait for a stuck
    /// transaction therefore cannot use up the limit on reads.
    fn time_out_locked_reads(&mut self, cx: &mut Context<'_>) {
        let short = cx.config.timers.heartbeat * 2;
        let long = short + cx.config.timers.retry;
        let mut over = Vec::new();
        for (&read, pending) in self.pending.iter_mut().filter(|(_, read)| read.is_locked) {
            let waited = cx.now.since(pending.since);
            let answers = waited < long;
            if !answers {
                over.push(read);
            } else if pending.is_local && waited >= short {
                pending.known = None;
            } else {
                continue;
            }
            let task = StoreTask::CloseLocked { read, group: pending.group, answers };
            cx.out.push(Output::Store(task));
        }
        for read in over {
            self.fail(cx, read, AskError::Busy);
        }
    }
}

impl Context<'_> {
    fn respond(&mut self, caller: MemberId, call: u64, result: Result<Answer, AskError>) {
        self.peers.send(caller, Message::Answer { call, result }, self.out);
    }
}

/// Redirects a caller to the leader, because the caller's query waits for a future entry. A
/// follower may learn that the entry has committed a full heartbeat interval later than the leader,
/// and one that is catching up much later.
fn name_leader(cx: &mut Context<'_>, read: &PendingRead) {
    if let Some(error) = admission::redirection(cx, read.caller, read.group) {
        cx.respond(read.caller, read.call, Err(error));
    }
}

/// How long a read waits for its index, in election timeouts. It outlasts a few failed elections.
const READ_TIMEOUTS: u32 = 4;

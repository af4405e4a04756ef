//! Local reads from one replica, with a bound on their staleness.
//!
//! A replica requests a read index from its leader (Raft dissertation, section 6.4) and records the
//! time of the request. Once the replica has applied that index, it has every write that was
//! acknowledged before the request was *sent*. The leader confirms its quorum after the request, so
//! a leader that has been deposed without knowing it cannot respond. Only the replica's own clock
//! is used.
//!
//! A response counts only for the request whose number it carries, so lost, late or duplicated
//! messages can only loosen the bound. None of this state is durable: after a restart the staleness
//! is unknown until the leader responds again.
//!
//! A local read reports the age of the last confirmed request as its staleness bound. If that age
//! exceeds the election timeout and there is a leader, the read waits briefly for a newer
//! confirmation. Without a leader, the read returns immediately. Every replica also requests a read
//! index periodically, so that an isolated replica can still report a bound.

use alloc::vec::Vec;
use core::time::Duration;

use super::Node;
use super::reads::{PendingRead, ReadStage};
use crate::ids::{GroupId, LogIndex, ReadId};
use crate::shard::command::Query;
use crate::time::Instant;

/// The maximum interval between a replica's read index requests.
pub(super) const CONFIRM_EVERY: Duration = Duration::from_secs(10);

impl Node {
    /// Starts a local read.
    pub(super) fn read_local(
        &mut self,
        now: Instant,
        read: ReadId,
        mut pending: PendingRead,
        query: Query,
    ) {
        let id = pending.group;
        let (heartbeat, timeout) = (self.config.timers.heartbeat, self.config.timers.election_max);
        let group = self.replicas.get(&id).expect("checked by the caller");
        let is_new = group.freshness.is_known_since(now - heartbeat);
        let may_do = group.freshness.is_known_since(now - timeout);
        let is_led = group.raft.leader().is_some();
        pending.stage = ReadStage::Confirming(query);
        self.reads.insert(read, pending);
        self.replicas.get_mut(&id).expect("checked above").confirming.insert(read);
        if !is_new && is_led {
            self.confirm(now, id);
        }
        if may_do || !is_led {
            self.read_now(now, read);
        }
    }

    /// Runs on each tick. Sends the periodic read index requests, and runs the local reads that
    /// have waited too long for their leader.
    pub(super) fn drive_local_reads(&mut self, now: Instant) {
        if now >= self.next_confirm {
            self.next_confirm = now + CONFIRM_EVERY;
            for id in self.replicas.ids() {
                self.confirm(now, id);
            }
        }
        let timeout = self.config.timers.heartbeat * 2;
        let waiting = self.replicas.values().flat_map(|group| &group.confirming).copied();
        let is_late =
            |read: &ReadId| self.reads.get(*read).is_some_and(|r| now.since(r.since) >= timeout);
        let late: Vec<ReadId> = waiting.filter(is_late).collect();
        for read in late {
            self.read_now(now, read);
        }
    }

    /// Requests a read index, unless an earlier request is pending and has not timed out.
    pub(super) fn confirm(&mut self, now: Instant, id: GroupId) {
        let timeout = self.config.timers.election_max;
        let read = self.next_read;
        let Some(group) = self.replicas.get(&id) else { return };
        if group.freshness.asked_at().is_some_and(|at| now.since(at) < timeout) {
            return;
        }
        self.next_read = read.next();
        self.with_group(now, id, |group, fx| {
            group.freshness.ask(read, now);
            group.raft.read_index(read.0, fx);
        });
    }

    /// Handles a read index for a replica's staleness bound. Returns false if `read` belongs to
    /// another request.
    pub(super) fn on_confirmed(
        &mut self,
        id: GroupId,
        read: ReadId,
        index: Option<LogIndex>,
    ) -> bool {
        let Some(group) = self.replicas.get_mut(&id) else { return false };
        let is_taken = group.freshness.on_answer(read, index);
        if is_taken {
            self.replicas.mark_dirty(id);
        }
        is_taken
    }

    /// Updates the staleness bound after a group has handled a batch of inputs, and runs the reads
    /// that waited for the new bound.
    pub(super) fn note_freshness(&mut self, now: Instant, id: GroupId) {
        let timeout = self.config.timers.election_max;
        let group = self.replicas.get_mut(&id).expect("the group was driven above");
        group.freshness.on_handed(group.raft.handed());
        if group.confirming.is_empty() {
            return;
        }
        let freshness = group.freshness;
        if freshness.is_known_since(now - timeout) || freshness.asked_at().is_none() {
            for read in group.confirming.clone() {
                self.read_now(now, read);
            }
        }
    }

    /// Sends a local read to the store. Its response reports the staleness bound known now.
    fn read_now(&mut self, now: Instant, read: ReadId) {
        let Some(pending) = self.reads.get_mut(read) else { return };
        let stage = core::mem::replace(&mut pending.stage, ReadStage::Stored);
        let ReadStage::Confirming(query) = stage else {
            pending.stage = stage;
            return;
        };
        let group = pending.group;
        pending.since = now;
        if let Some(group) = self.replicas.get_mut(&group) {
            group.confirming.remove(&read);
            pending.known = group.freshness.known();
        }
        self.read_from_store(read, group, query);
    }
}

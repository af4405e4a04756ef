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

use super::pending::{PendingRead, ReadStage};
use super::{Admitted, Context, Reads};
use crate::config::Timers;
use crate::ids::{GroupId, LogIndex, ReadId};
use crate::node::replicas::Replicas;
use crate::shard::command::Query;
use crate::time::Instant;

/// The maximum interval between a replica's read index requests.
pub(in crate::node) const CONFIRM_EVERY: Duration = Duration::from_secs(10);

impl Reads {
    pub(super) fn admit_local(
        &mut self,
        cx: &mut Context<'_>,
        read: ReadId,
        mut pending: PendingRead,
        query: Query,
    ) -> Admitted {
        let Timers { heartbeat, election_max, .. } = cx.config.timers;
        let group = cx.replicas.get_mut(&pending.group).expect("the read was admitted");
        let is_led = group.raft.leader().is_some();
        // A request per heartbeat interval keeps the bound tight for as long as reads arrive.
        let confirms = is_led && !group.freshness().is_known_since(cx.now - heartbeat);
        let waits = is_led && !group.freshness().is_known_since(cx.now - election_max);
        group.hold_local_read(read);
        pending.stage = ReadStage::Confirming(query);
        self.pending.insert(read, pending);
        Admitted::Local { read, confirms, waits }
    }

    /// Whether all replicas should now send their periodic request for a read index.
    pub(in crate::node) fn take_confirmation_turn(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next_confirmation;
        if is_due {
            self.next_confirmation = now + CONFIRM_EVERY;
        }
        is_due
    }

    /// Notes a replica's request for a read index, and returns its number. Returns `None` if an
    /// earlier request is pending and has not timed out.
    pub(in crate::node) fn begin_confirmation(
        &mut self,
        cx: &mut Context<'_>,
        id: GroupId,
    ) -> Option<ReadId> {
        let group = cx.replicas.get_mut(&id)?;
        let asked_at = group.freshness().asked_at();
        if asked_at.is_some_and(|at| cx.now.since(at) < cx.config.timers.election_max) {
            return None;
        }
        let read = self.take_read_id();
        group.begin_confirmation(read, cx.now);
        Some(read)
    }

    /// Runs the local reads that have waited too long for their leader. They report their old
    /// bound.
    pub(super) fn run_late_local_reads(&mut self, cx: &mut Context<'_>) {
        let timeout = cx.config.timers.heartbeat * 2;
        let waiting = cx.replicas.values().flat_map(|group| group.confirming()).copied();
        let is_late = |id: &ReadId| {
            self.pending.get(*id).is_some_and(|read| cx.now.since(read.since) >= timeout)
        };
        for read in waiting.filter(is_late).collect::<Vec<ReadId>>() {
            self.run_local(cx, read);
        }
    }

    /// Updates the staleness bound after a group has handled a batch of inputs, and runs the reads
    /// that waited for the new bound.
    pub(super) fn note_freshness(&mut self, cx: &mut Context<'_>, id: GroupId) {
        let timeout = cx.config.timers.election_max;
        let group = cx.replicas.get_mut(&id).expect("the group was driven above");
        group.update_freshness();
        if group.confirming().is_empty() {
            return;
        }
        let freshness = group.freshness();
        if freshness.is_known_since(cx.now - timeout) || freshness.asked_at().is_none() {
            for read in group.confirming().clone() {
                self.run_local(cx, read);
            }
        }
    }

    /// Sends a local read to the store. Its response reports the staleness bound known now.
    pub(in crate::node) fn run_local(&mut self, cx: &mut Context<'_>, read: ReadId) {
        let Some(pending) = self.pending.get_mut(read) else { return };
        let stage = core::mem::replace(&mut pending.stage, ReadStage::Stored);
        let ReadStage::Confirming(query) = stage else {
            pending.stage = stage;
            return;
        };
        let group = pending.group;
        pending.since = cx.now;
        if let Some(group) = cx.replicas.get_mut(&group) {
            group.release_local_read(read);
            pending.known = group.freshness().known();
        }
        self.read_from_store(cx, read, group, query);
    }
}

/// Handles a read index for a replica's staleness bound. Returns false if `read` belongs to another
/// request.
pub(super) fn on_confirmed(
    replicas: &mut Replicas,
    id: GroupId,
    read: ReadId,
    index: Option<LogIndex>,
) -> bool {
    let Some(group) = replicas.get_mut(&id) else { return false };
    let is_taken = group.on_confirmed(read, index);
    if is_taken {
        replicas.mark_dirty(id);
    }
    is_taken
}

//! The reads that have been admitted, and their stages.

use alloc::vec::Vec;

use super::cursors::cursor_of;
use crate::ids::{CursorId, GroupId, LogIndex, MemberId, ReadId};
use crate::ordered::{Iter, OrdMap};
use crate::outstanding::Outstanding;
use crate::shard::command::Query;
use crate::shard::topic::query::TopicQuery;
use crate::time::Instant;

/// A caller's query, as it has arrived.
pub(in crate::node) struct ReadRequest {
    pub(in crate::node) caller: MemberId,
    pub(in crate::node) call: u64,
    pub(in crate::node) group: GroupId,
    pub(in crate::node) query: Query,
    pub(in crate::node) linearizable: bool,
}

impl ReadRequest {
    pub(super) fn continues(&self) -> bool {
        matches!(self.query, Query::ScanNext { .. } | Query::ScanClose { .. })
    }

    pub(super) fn is_watch(&self) -> bool {
        self.query.may_wait() || matches!(self.query, Query::Watch(_))
    }

    pub(super) fn is_local(&self) -> bool {
        !self.linearizable && matches!(self.query, Query::Get { .. } | Query::Scan(_))
    }

    /// A later page comes from the snapshot of the first, so it needs no new read index.
    pub(super) fn needs_read_index(&self) -> bool {
        self.linearizable && !self.continues()
    }
}

/// A read that this member has not answered yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingRead {
    pub(super) caller: MemberId,
    pub(super) call: u64,
    pub(super) group: GroupId,
    pub(super) since: Instant,
    /// The scan that the read begins or continues.
    pub(super) cursor: Option<CursorId>,
    /// Whether the read continues a scan, which no other replica can do.
    pub(super) continues: bool,
    /// Whether the read ends a scan early.
    pub(super) closes: bool,
    /// Whether the read counts against the limit for reads that wait for changes.
    pub(super) is_watch: bool,
    /// Whether the read may still wait in the store for a change.
    pub(super) waits: bool,
    /// Whether the read polls a proc for records.
    pub(super) is_poll: bool,
    /// Whether this is a local read, which may return stale data.
    pub(super) is_local: bool,
    /// Whether the read waits in the store for a transaction's lock.
    pub(super) is_locked: bool,
    /// Whether the store has deferred the read, because too many response bytes are unsent or the
    /// read takes several steps.
    pub(super) is_deferred: bool,
    /// Whether the caller was sent elsewhere because this member is sick.
    pub(super) is_redirected: bool,
    /// When the store last deferred the read, or when the caller last repeated its query.
    pub(super) repeated: Instant,
    /// The staleness bound of a local read: it sees all writes that were acknowledged before this
    /// time.
    pub(super) known: Option<Instant>,
    pub(super) stage: ReadStage,
}

impl PendingRead {
    pub(super) fn new(now: Instant, request: &ReadRequest) -> Self {
        let &ReadRequest { caller, call, group, ref query, .. } = request;
        Self {
            caller,
            call,
            group,
            since: now,
            cursor: cursor_of(query),
            continues: request.continues(),
            closes: matches!(query, Query::ScanClose { .. }),
            is_watch: request.is_watch(),
            waits: query.may_wait(),
            is_poll: matches!(query, Query::Topic { query, .. }
                if matches!(**query, TopicQuery::Poll { .. })),
            is_local: request.is_local(),
            is_locked: false,
            is_deferred: false,
            is_redirected: false,
            repeated: now,
            known: None,
            stage: ReadStage::Stored,
        }
    }

    /// Whether the store is working on the read, as opposed to holding it until a change occurs or
    /// a lock is released.
    fn is_running(&self) -> bool {
        self.is_deferred || (self.stage == ReadStage::Stored && !self.is_watch && !self.is_locked)
    }

    /// Whether the read belongs to `group` and has not been sent to the store yet.
    pub(super) fn is_waiting_for(&self, group: GroupId) -> bool {
        self.group == group && self.stage != ReadStage::Stored
    }
}

/// The stage of a pending read.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum ReadStage {
    /// Waiting for the leader's read index.
    AwaitingIndex(Query),
    /// A local read that waits briefly for a newer staleness bound.
    Confirming(Query),
    /// Waiting for the entries up to the read index to be handed to the store.
    Waiting(LogIndex),
    /// Sent to the store, which will respond.
    Stored,
}

/// All pending reads. Reads that wait for changes have a separate limit, because they wait for
/// seconds and each watch has one such read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct PendingReads {
    all: OrdMap<ReadId, PendingRead>,
    watches: usize,
    /// Slow reads in the store, by caller and call. Most reads complete without being listed here.
    running: OrdMap<(MemberId, u64), ReadId>,
}

impl PendingReads {
    /// Whether another read fits. `limit` applies separately to watches and to other reads.
    pub(super) fn has_room(&self, is_watch: bool, limit: usize) -> bool {
        let taken = if is_watch { self.watches } else { self.all.len() - self.watches };
        taken < limit
    }

    pub(super) fn insert(&mut self, id: ReadId, read: PendingRead) {
        self.watches += usize::from(read.is_watch);
        let before = self.all.insert(id, read);
        assert!(before.is_none(), "read ids are unique");
    }

    pub(super) fn remove(&mut self, id: ReadId) -> Option<PendingRead> {
        let read = self.all.remove(&id)?;
        self.watches -= usize::from(read.is_watch);
        if self.running.get(&(read.caller, read.call)) == Some(&id) {
            self.running.remove(&(read.caller, read.call));
        }
        Some(read)
    }

    /// Indexes a read so that [`PendingReads::running`] finds it.
    pub(super) fn note_running(&mut self, id: ReadId) {
        if let Some(read) = self.all.get(&id) {
            self.running.insert((read.caller, read.call), id);
        }
    }

    /// Indexes all reads that the store is working on.
    pub(super) fn note_all_running(&mut self) {
        for (&id, read) in self.all.iter().filter(|(_, read)| read.is_running()) {
            self.running.insert((read.caller, read.call), id);
        }
    }

    /// The read that belongs to this call, if the store is working on it.
    pub(super) fn running(&mut self, caller: MemberId, call: u64) -> Option<&mut PendingRead> {
        self.all.get_mut(self.running.get(&(caller, call))?).filter(|read| read.is_running())
    }

    pub(super) fn get(&self, id: ReadId) -> Option<&PendingRead> {
        self.all.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: ReadId) -> Option<&mut PendingRead> {
        self.all.get_mut(&id)
    }

    /// The ids of the reads that match.
    pub(super) fn select(&self, matches: impl Fn(&PendingRead) -> bool) -> Vec<ReadId> {
        self.all.iter().filter(|(_, read)| matches(read)).map(|(&id, _)| id).collect()
    }

    pub(super) fn iter(&self) -> Iter<'_, ReadId, PendingRead> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&ReadId, &mut PendingRead)> {
        self.all.iter_mut()
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("reads", self.all.len());
        all.add("reads counted as waits", self.watches);
        all.add("reads indexed as running", self.running.len());
    }
}

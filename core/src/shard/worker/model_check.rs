//! Cloning, hashing and inspection of a worker, for the model checker.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use bytes::Bytes;

use super::{LockedReads, Pending, Read, Reader, Sender, Worker, key};
use crate::config::Limits;
use crate::ids::{GroupId, LogIndex, ReadId, Revision, Token};
use crate::shard::command::Query;
use crate::shard::semaphore::command::{Holder, SemaphoreAnswer};
use crate::shard::state::Meta;
use crate::shard::topic;
use crate::shard::topic::query::{TopicAnswer, TopicQuery};
use crate::store::{MemoryStore, View};

/// Copies a worker between two calls of `run`, with the default limits. The copy has no open scans
/// or snapshots.
impl Clone for Worker<MemoryStore> {
    fn clone(&self) -> Self {
        assert!(self.touched.is_empty() && !self.is_syncing(), "all changes are in the store");
        let limits = Limits::default();
        Self {
            store: self.store.clone(),
            groups: self.groups.clone(),
            pending: Pending::default(),
            touched: Vec::new(),
            answers: Vec::new(),
            syncing: VecDeque::new(),
            closing: Vec::new(),
            reader: Reader::new(&limits),
            waits: self.waits.clone(),
            holding: self.holding.clone(),
            watches: self.watches.clone(),
            memory: self.memory,
            oversized: self.oversized.clone(),
            locked: self.locked.clone(),
            admission: self.admission.clone(),
            awaits_step: self.awaits_step,
            sender: Sender::new(limits.chunk_bytes),
            spools: self.spools.clone(),
            containment: self.containment.clone(),
            pins: Default::default(),
            garbage: self.garbage.clone(),
            searches: self.searches.clone(),
            discarded: Vec::new(),
            written: (0, 0),
            failed: self.failed,
            caps: self.caps.clone(),
        }
    }
}

/// Hashes the store's contents, which also represent the in-memory state (invariant 1 in
/// `worker.rs`). The applied index and the digest of applied entries are excluded: no command reads
/// them, and including them would prevent different event orders from hashing to the same state.
impl Hash for Worker<MemoryStore> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.locked.hash(hasher);
        for state in self.groups.values().filter_map(|group| group.state.as_ref()) {
            Meta { index: LogIndex(0), digest: 0, ..state.meta.clone() }.encode().hash(hasher);
            state.transactions.reminders.hash(hasher);
            let (from, to) =
                (key::join(&state.prefix, &[key::META + 1]), key::after(&state.prefix));
            let scanned = self.store.scan(&from, &to, false, &mut |key, value| {
                (key, value).hash(hasher);
                true
            });
            scanned.expect("the memory store cannot fail");
        }
    }
}

impl Worker<MemoryStore> {
    /// Returns the result of a get now, or `None` if it would wait for a lock.
    pub(crate) fn peek(
        &self,
        group: GroupId,
        partition: &'static str,
        key: &'static str,
    ) -> Option<Option<(Bytes, Revision)>> {
        let state = self.state(group).expect("the group was created");
        let query = Query::Get { partition: partition.into(), key: key.into() };
        if LockedReads::default()
            .keep(&Read { id: ReadId(0), group, peer: None, query, wall_ms: 0, stamp: 0 }, state)
        {
            return None;
        }
        let full = key::data(&state.prefix, partition.as_bytes(), key.as_bytes()).unwrap();
        let split =
            |stored: Bytes| (stored.slice(key::REVISION..), key::split_value(&stored).unwrap().0);
        Some(self.store.get(&full).unwrap().map(split))
    }

    /// Returns the response to a topic query now, and whether the query would wait for a lock.
    pub(crate) fn peek_topic(
        &self,
        group: GroupId,
        topic: &'static str,
        query: TopicQuery,
    ) -> (TopicAnswer, bool) {
        let (state, topic) = (self.state(group).expect("the group was created"), topic.into());
        let answer = topic::answer(state, &self.store, (&topic, &query), (u32::MAX, usize::MAX));
        let query = Query::Topic { topic, query: query.into() };
        let read = Read { id: ReadId(0), group, peer: None, query, wall_ms: 0, stamp: 0 };
        (answer.unwrap(), LockedReads::default().keep(&read, state))
    }

    /// The holders of the semaphore, lock or election with this name.
    pub(crate) fn holders(&self, group: GroupId, name: &Bytes) -> Vec<Holder> {
        let state = self.state(group).expect("the group was created");
        let info = state.semaphores.info(name, None, state.meta.stamp);
        info.map(|info| info.holders).unwrap_or_default()
    }

    /// The waiters of all semaphores, locks and elections.
    pub(crate) fn waiters(&self, group: GroupId) -> Vec<Token> {
        let semaphores = &self.state(group).expect("the group was created").semaphores;
        let tokens = (1..=semaphores.last().0).map(Token);
        tokens.filter(|&token| semaphores.awaited(token) == SemaphoreAnswer::Waiting).collect()
    }

    /// Asserts the invariants of a group's state machines.
    pub(crate) fn check(&self, group: GroupId) {
        let state = self.state(group).expect("the group was created");
        state.semaphores.check(state.meta.stamp);
    }
}

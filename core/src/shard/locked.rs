//! Reads that have met a key which a prepared part writes. Its transaction may have committed
//! already, so the value in the store may be stale.
//!
//! 1. A get waits for that one part. A later part was prepared after the get began, so the value
//!    behind its lock was the newest at some moment of the call.
//! 2. A scan waits for a moment without such a lock in its whole range. Keys of different moments
//!    could show a transaction and miss an earlier one.
//! 3. A question about a topic or a proc waits for the parts that were prepared before it came.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::command::{Query, Scan};
use super::partition::KEY_BYTES_MAX;
use super::state::State;
use super::transaction::command::TxnId;
use super::transaction::{Span, is_name};
use super::{key, topic};
use crate::ids::{GroupId, ReadId};

/// The reads of all groups that wait for a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct LockedReads {
    all: BTreeMap<(GroupId, ReadId), Locked>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Locked {
    query: Query,
    /// The part that it met first, and at which shard time.
    txn: TxnId,
    since: u64,
}

impl LockedReads {
    /// Keeps a read if it has to wait.
    pub(super) fn keep(&mut self, read: ReadId, query: &Query, state: &State) -> bool {
        let Some(txn) = writer(query, state) else { return false };
        let locked = Locked { query: query.clone(), txn, since: state.meta.stamp };
        self.all.insert((state.meta.group, read), locked);
        true
    }

    /// Takes out the reads of a group that can be answered now. Scans that have waited for long
    /// ask for a reservation.
    pub(super) fn take_free(&mut self, state: &mut State) -> Vec<(ReadId, Query)> {
        let (group, now) = (state.meta.group, state.meta.stamp);
        let is_free = |_: &(GroupId, ReadId), locked: &mut Locked| {
            let Some(txn) = writer(&locked.query, state) else { return true };
            if matches!(locked.query, Query::Topic { .. }) {
                return state.transactions.since(txn) > locked.since;
            }
            let Query::Scan(scan) = &locked.query else { return txn != locked.txn };
            let waited = now.saturating_sub(locked.since);
            if waited >= SCAN_PATIENCE && !is_stuck(scan, state) {
                state.transactions.want_reserved(&scan.partition, waited);
            }
            false
        };
        let free = self.all.extract_if((group, ReadId(0))..=(group, ReadId(u64::MAX)), is_free);
        free.map(|((_, read), locked)| (read, locked.query)).collect()
    }

    pub(super) fn remove(&mut self, group: GroupId, read: ReadId) -> Option<Query> {
        self.all.remove(&(group, read)).map(|locked| locked.query)
    }

    pub(super) fn remove_group(&mut self, group: GroupId) {
        self.all.retain(|&(of, _), _| of != group);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

/// A part that writes what a question reads.
fn writer(query: &Query, state: &State) -> Option<TxnId> {
    if !state.transactions.has_parts() {
        return None;
    }
    let locks = &state.transactions.locks;
    if let Query::Get { partition, key } = query
        && is_name(partition)
        && key.len() <= KEY_BYTES_MAX
    {
        return locks.writer(&key::name(partition, key));
    }
    if let Query::Topic { topic, query } = query {
        let names = topic::locks_of(&state.topics, topic, query);
        let writers = names.iter().filter_map(|name| locks.writer(name));
        return writers.min_by_key(|&txn| state.transactions.since(txn));
    }
    let Query::Scan(scan) = query else { return None };
    locks.writers(&span(scan)?).next().map(|(_, txn)| txn)
}

/// Whether a stuck part is in a scan's way. A reservation would then hold up others for nothing.
fn is_stuck(scan: &Scan, state: &State) -> bool {
    let (transactions, now) = (&state.transactions, state.meta.stamp);
    span(scan).is_some_and(|span| {
        transactions.locks.writers(&span).any(|(_, txn)| transactions.is_stuck(txn, now))
    })
}

fn span(scan: &Scan) -> Option<Span> {
    is_name(&scan.partition).then(|| Span::new(&scan.partition, &scan.from, scan.to.as_deref()))
}

/// Nanoseconds that a scan waits before it asks for a reservation.
const SCAN_PATIENCE: u64 = 100_000_000;

//! A shard's side of transactions: prepared parts with their locks, and decisions.
//! `docs/design/transactions.md` describes the protocol.
//!
//! 1. A key that a prepared part has read or writes stays as it is until the part is resolved.
//! 2. Only `Resolve` ends a part. The shard's own clock only makes it ask.
//! 3. A transaction has committed exactly if its decision was recorded. The record stays until all
//!    its parts are resolved, so a part that finds no record has not committed.
//! 4. After an inquiry without a record the transaction never commits: its number, or its whole
//!    session, is barred.
//! 5. Outcomes depend on stored records alone. Reminders and counts are each replica's own.

pub(super) mod blocked_reads;
pub mod command;

mod apply;
mod locks;
mod records;

pub(super) use apply::{LockCheck, is_within_limits};
pub(super) use locks::{Span, is_name};
pub(super) use records::Record;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;

use bytes::Bytes;

use self::command::{InDoubt, LockedKey, OpenTransactions, SHOWN_MAX, STUCK, TxnId};
use self::locks::{Claim, Locks, Name};
use self::records::{
    ABORTED, DECISION, Decision, PART, Part, RESERVED_KEY, RESERVED_PARTITION, Records, WANTED_KEY,
};
use super::key;
use crate::ids::{GroupId, SessionId, Token};

/// All that is open in one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Transactions {
    parts: Records<PART, TxnId, Part>,
    decisions: Records<DECISION, TxnId, Decision>,
    /// By session the greatest number that an inquiry has aborted. No number up to it commits.
    aborted: Records<ABORTED, SessionId, u64>,
    /// Keys for which a plain write waits, and until when they refuse prepares.
    reserved_keys: Records<RESERVED_KEY, Name, u64>,
    /// The same for partitions and scans.
    reserved_partitions: Records<RESERVED_PARTITION, Vec<u8>, u64>,
    /// Keys whose readers have turned a transaction away, and until when they refuse new readers.
    wanted_keys: Records<WANTED_KEY, Name, u64>,
    pub(super) locks: Locks,
    /// Bytes of all parts.
    bytes: usize,
    /// The parts by the time at which they were prepared.
    ages: BTreeSet<(u64, TxnId)>,
    /// When each part and each decision becomes a chore next, by transaction and by time.
    pub(super) reminders: BTreeMap<TxnId, u64>,
    due: BTreeSet<(u64, TxnId)>,
    /// How many commands each part has turned away, by key.
    turned_away: BTreeMap<TxnId, BTreeMap<Name, u32>>,
    news: TransactionNews,
}

/// What the entries of one apply task mean for the member that holds the replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TransactionNews {
    /// What is to be done.
    pub chores: Vec<Chore>,
    /// Whether a lock was freed that had turned a command away.
    pub freed: bool,
    /// Numbers for metrics.
    pub counts: TransactionCounts,
}

/// Numbers about the transactions of one replica, or of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TransactionCounts {
    /// Parts that wait for their decision.
    pub prepared: u32,
    /// Nanoseconds for which the oldest of them has waited, as of the shard's last entry.
    pub oldest: u64,
    /// Decisions that are kept for other shards.
    pub decided: u32,
    /// Commands that locks have turned away since the replica's state was loaded.
    pub turned_away: u64,
}

/// A step that no caller takes. It is repeated for as long as it is needed, so one may be dropped.
#[doc(alias = "ResolverTask")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Chore {
    /// The leader brings a decision to the other shards.
    Deliver {
        /// The transaction, which has committed.
        txn: TxnId,
        /// Its other shards.
        others: Vec<GroupId>,
    },
    /// The leader asks for the decision on a part whose patience is over.
    Inquire {
        /// The transaction.
        txn: TxnId,
        /// Twice the patience is over, and followers ask too: the leader's link may be broken.
        is_late: bool,
    },
    /// A replica at which a scan waits in vain reserves the partition.
    Reserve {
        /// The partition.
        partition: Bytes,
        /// For how many nanoseconds.
        time: u64,
    },
}

impl Transactions {
    /// Takes up a record from the store.
    pub(super) fn restore(&mut self, record: Record) {
        match record {
            Record::Part(txn, part) => {
                let (patience, ops) = part.open();
                self.lock(txn, &part, patience, ops.iter().map(Claim::of));
                self.parts.restore(txn, part);
            }
            Record::Decision(txn, decision) => {
                self.remind(txn, Some(0));
                self.decisions.restore(txn, decision);
            }
            Record::Aborted(session, number) => self.aborted.restore(session, number),
            Record::WantedKey(name, until) => self.wanted_keys.restore(name, until),
            Record::ReservedKey(name, until) => self.reserved_keys.restore(name, until),
            Record::ReservedPartition(name, until) => self.reserved_partitions.restore(name, until),
        }
    }

    /// Hands over suffix and value of each record that the store lacks.
    pub(super) fn write(&mut self, mut put: impl FnMut(Vec<u8>, Option<Vec<u8>>)) {
        self.parts.write(&mut put);
        self.decisions.write(&mut put);
        self.aborted.write(&mut put);
        self.wanted_keys.write(&mut put);
        self.reserved_keys.write(&mut put);
        self.reserved_partitions.write(&mut put);
    }

    /// The shard time of the next chore.
    pub(super) fn due(&self) -> Option<u64> {
        self.due.first().map(|&(at, _)| at)
    }

    /// Whether any key may be locked.
    pub(super) fn has_parts(&self) -> bool {
        !self.parts.is_empty()
    }

    pub(super) fn prepared(&self) -> impl Iterator<Item = TxnId> {
        self.parts.keys().copied()
    }

    pub(super) fn decided(&self) -> impl Iterator<Item = TxnId> {
        self.decisions.keys().copied()
    }

    /// Whether a prepared part gives this lease back.
    pub(super) fn releases(&self, token: Token) -> bool {
        self.has_parts() && self.locks.writer(&locks::lease(token)).is_some()
    }

    /// When a part that holds a lock was prepared.
    pub(super) fn since(&self, txn: TxnId) -> u64 {
        self.parts[&txn].since
    }

    pub(super) fn is_stuck(&self, txn: TxnId, now: u64) -> bool {
        self.parts.get(&txn).is_some_and(|part| now.saturating_sub(part.since) >= STUCK)
    }

    /// Ends the reservations that are over.
    pub(super) fn expire(&mut self, now: u64) {
        self.wanted_keys.remove_if(|&until| until <= now);
        self.reserved_keys.remove_if(|&until| until <= now);
        self.reserved_partitions.remove_if(|&until| until <= now);
    }

    /// A session that is gone decides nothing, so none of its numbers has to be barred.
    pub(super) fn on_sessions_gone(&mut self, sessions: &[SessionId]) {
        for session in sessions {
            self.aborted.remove(session);
        }
    }

    /// A new leader does not know which decisions the last one has delivered.
    pub(super) fn on_new_leader(&mut self) {
        for txn in self.decisions.keys().copied().collect::<Vec<_>>() {
            self.remind(txn, Some(0));
        }
    }

    /// A scan has waited for `waited` nanoseconds. A slow cluster gets a longer reservation.
    pub(super) fn want_reserved(&mut self, partition: &Bytes, waited: u64) {
        if !self.reserved_partitions.contains_key(&partition[..]) {
            let time = waited.saturating_mul(2).min(command::RESERVED_MAX);
            self.news.chores.push(Chore::Reserve { partition: partition.clone(), time });
        }
    }

    /// The news since the last call, with the chores whose time has come.
    pub(super) fn take_news(&mut self, now: u64) -> TransactionNews {
        while let Some(&(at, txn)) = self.due.first()
            && at <= now
        {
            self.remind(txn, now.checked_add(REMIND_EVERY));
            if let Some(Decision { others }) = self.decisions.get(&txn) {
                self.news.chores.push(Chore::Deliver { txn, others: others.clone() });
            } else if let Some(part) = self.parts.get(&txn) {
                let (patience, _) = part.open();
                let is_late = now.saturating_sub(part.since) >= patience * 2;
                self.news.chores.push(Chore::Inquire { txn, is_late });
            }
        }
        let counts = self.counts(now);
        let (chores, freed) = (mem::take(&mut self.news.chores), mem::take(&mut self.news.freed));
        TransactionNews { chores, freed, counts }
    }

    /// What an operator is shown.
    pub(super) fn show(&self, shard: GroupId, now: u64) -> OpenTransactions {
        let oldest = self.ages.iter().take(SHOWN_MAX);
        let in_doubt: Vec<InDoubt> =
            oldest.map(|&(since, txn)| InDoubt { txn, age: now.saturating_sub(since) }).collect();
        let mut keys = BTreeMap::new();
        for &InDoubt { txn, .. } in &in_doubt {
            let (_, ops) = self.parts[&txn].open();
            let claims = ops.iter().map(Claim::of).take(SHOWN_MAX);
            keys.extend(claims.map(|claim| ((claim.into_name(), txn), 0)));
        }
        for (&txn, counts) in &self.turned_away {
            keys.extend(counts.iter().map(|(name, &count)| ((name.clone(), txn), count)));
        }
        let mut keys: Vec<((Name, TxnId), u32)> = keys.into_iter().collect();
        keys.sort_by_key(|((_, txn), count)| (Reverse(*count), self.parts[txn].since));
        let locked = keys.iter().take(SHOWN_MAX).filter_map(|&((ref name, txn), turned_away)| {
            let (partition, key) = key::split_name(name)?; // Leases and topics have none.
            let copy = Bytes::copy_from_slice;
            Some(LockedKey { partition: copy(partition), key: copy(key), txn, turned_away })
        });
        let TransactionCounts { prepared, decided, .. } = self.counts(now);
        OpenTransactions { shard, prepared, decided, in_doubt, locked: locked.collect() }
    }

    fn counts(&self, now: u64) -> TransactionCounts {
        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        TransactionCounts {
            prepared: count(self.parts.len()),
            oldest: self.ages.first().map_or(0, |&(since, _)| now.saturating_sub(since)),
            decided: count(self.decisions.len()),
            turned_away: self.news.counts.turned_away,
        }
    }

    /// Enters a part in all tables that are built from the parts.
    fn lock(
        &mut self,
        txn: TxnId,
        part: &Part,
        patience: u64,
        claims: impl Iterator<Item = Claim>,
    ) {
        for claim in claims {
            self.locks.take(txn, claim);
        }
        self.bytes += part.command.len();
        self.ages.insert((part.since, txn));
        self.remind(txn, Some(part.since.saturating_add(patience)));
    }

    /// Undoes `lock`.
    fn unlock(&mut self, txn: TxnId, part: &Part, claims: impl Iterator<Item = Claim>) {
        for claim in claims {
            self.locks.free(txn, claim);
        }
        self.bytes -= part.command.len();
        self.ages.remove(&(part.since, txn));
        self.remind(txn, None);
        self.news.freed |= self.turned_away.remove(&txn).is_some();
    }

    /// Counts a command that has met a lock.
    fn turn_away(&mut self, txn: TxnId, name: Name) {
        self.news.counts.turned_away += 1;
        let counts = self.turned_away.entry(txn).or_default();
        if counts.len() < SHOWN_MAX || counts.contains_key(&name) {
            let count = counts.entry(name).or_default();
            *count = count.saturating_add(1);
        }
    }

    fn remind(&mut self, txn: TxnId, at: Option<u64>) {
        if let Some(before) = self.reminders.remove(&txn) {
            self.due.remove(&(before, txn));
        }
        if let Some(at) = at {
            self.reminders.insert(txn, at);
            self.due.insert((at, txn));
        }
    }
}

/// Nanoseconds after which a chore is repeated.
const REMIND_EVERY: u64 = 1_000_000_000;

//! A summary of a shard's state after each entry. A store derives the same values from indexes and
//! counters that it keeps in memory, and the model computes them from the full state each time.

use std::sync::Arc;

use bytes::Bytes;
use ring_core::ids::{LogIndex, len_u64, len_usize};
use ring_core::shard::command::Query;
use ring_core::shard::task::News;
use ring_core::shard::topic::ProcCounts;
use ring_core::shard::transaction::command::{InDoubt, LockedKey, Op, OpenTransactions, TxnId};
use ring_core::shard::transaction::{Chore, TransactionCounts, TransactionNews};

use super::eviction::Evictables;
use super::transaction::{covers, written};
use super::{End, Found, Shard};

#[derive(Debug, Default)]
pub(super) struct Summary {
    stamp: u64,
    pub(super) real_time: u64,
    pub(super) version: u8,
    /// The shard time of the next expiry or timeout, apart from those of transactions.
    due: Option<u64>,
    schedule_due: Option<u64>,
    /// The unlocked keys that expire by the wall clock: their times, partitions and names.
    wall_keys: Vec<(u64, Bytes, Bytes)>,
    /// Whether the next entry must follow at once, for expired keys, evictions or the missed time.
    is_urgent: bool,
    /// Whether it may follow at once although nothing is due. A replica may ignore a locked TTL.
    may_be_urgent: bool,
    procs: ProcCounts,
    /// The prepared participants, oldest first, each with its prepare time and its operations.
    pub(super) prepared: Vec<(u64, TxnId, Vec<Op<Bytes>>)>,
    decided: Vec<TxnId>,
    pub(super) endings: Arc<Vec<(End, Bytes, Bytes)>>,
    pub(super) evictables: Arc<Evictables>,
}

impl Shard {
    /// Summarizes the current state.
    pub(super) fn summarize(&mut self) -> Summary {
        let has_transactions = self.parts().counts() != (0, 0);
        let is_evicting = self.is_evicting();
        let may_be_urgent = is_evicting || self.awaits_missed_time(|_, _| true);
        let jobs = self.content.jobs.as_mut();
        let jobs = jobs.map(|jobs| jobs.news(has_transactions, may_be_urgent));
        let jobs = jobs.unwrap_or_default();
        let (stamp, parts, topics) = (self.stamp(), self.parts(), self.topics());
        let places = self.queues().open().filter_map(|(_, place)| place.stage().ends());
        let keys = self.endings().map(|(_, _, at)| at);
        let backups = self.backups().ends().map(|(_, until)| until);
        let timeouts = topics.due_in().map(|time| stamp + time);
        let unlocked = topics.now.topics().filter(|topic| !parts.locks_end(topic));
        let scheduled = unlocked.filter_map(|topic| topics.now.schedule(topic).next());
        let wall_keys = self.content.endings.iter().filter_map(|(end, partition, key)| {
            let End::Wall(at) = *end else { return None };
            parts
                .locked_since(partition, key)
                .is_none()
                .then(|| (at, partition.clone(), key.clone()))
        });
        let wall_keys: Vec<_> = wall_keys.collect();
        let before = self.summaries.last().map(|summary| &summary.endings);
        let endings = before.filter(|before| ***before == self.content.endings).cloned();
        let before = self.summaries.last().map(|summary| &summary.evictables);
        let evictables = before.filter(|it| it.keys == self.content.evictables.keys).cloned();
        Summary {
            stamp,
            real_time: self.real_time(),
            version: self.version.max(1),
            due: places.chain(keys).chain(backups).chain(timeouts).chain(jobs.due).min(),
            schedule_due: scheduled
                .map(|id| id.due_ms.max(topics.deferred_ms))
                .chain(wall_keys.iter().map(|it| it.0))
                .chain(jobs.schedule_due)
                .min(),
            wall_keys,
            is_urgent: self.endings().any(|(_, _, at)| at <= stamp)
                || is_evicting
                || self.awaits_missed_time(|of, key| parts.locked_since(of, key).is_none()),
            may_be_urgent,
            procs: topics.proc_counts(jobs.procs),
            prepared: parts.by_age(),
            decided: parts.decided().collect(),
            endings: endings.unwrap_or_else(|| Arc::new(self.content.endings.clone())),
            evictables: evictables.unwrap_or_else(|| self.content.evictables.copy_keys().into()),
        }
    }

    /// The summary after an entry; `None` before the first entry.
    pub(super) fn summary_at(&self, index: LogIndex) -> Option<&Summary> {
        self.summaries.get(len_usize(index.0.checked_sub(1)?))
    }

    /// Checks what a store reports about its state after an entry.
    pub(in crate::oracle) fn check_news(
        &self,
        (index, stamp): (LogIndex, u64),
        news: &News,
        is_unreadable: bool,
    ) -> Found {
        match self.summary_at(index) {
            Some(summary) if stamp != summary.stamp || !summary.fits_news(news, is_unreadable) => {
                Err(format!(
                    "a store's report differs from the model: {index} at {stamp}: {news:?}, expected \
                 {summary:?}"
                ))
            }
            Some(_) | None => Ok(()),
        }
    }
}

impl Summary {
    /// Whether a query of single keys, answered in this state, reads a key that is due.
    pub(super) fn shows_due_key(&self, query: &Query, wall_ms: u64) -> bool {
        let mut due = self.wall_keys.iter().filter(|(at, ..)| *at.max(&1) <= wall_ms);
        due.any(|(_, of, name)| {
            if let Query::Key { partition, query } = query {
                return partition == of && query.keys().contains(name);
            }
            matches!(query, Query::Get { partition, key } if (partition, key) == (of, name))
        })
    }

    /// Whether a store may describe its open transactions in this way. The order of the locked keys
    /// depends on counters that each replica keeps for itself.
    pub(super) fn fits_open(&self, open: &OpenTransactions) -> bool {
        let OpenTransactions { shard: _, prepared, decided, in_doubt, locked } = open;
        let ages = self.prepared.iter().map(|&(since, txn, _)| (txn, self.stamp - since));
        let is_locked = |LockedKey { partition, key, txn, turned_away: _ }: &LockedKey| {
            let ops = self.prepared.iter().filter(|it| it.1 == *txn).flat_map(|it| &it.2);
            ops.into_iter().any(|op| op.subject() == (partition, key) || covers(op, partition, key))
        };
        let is_listed = |txn: TxnId, (partition, key): (&Bytes, &Bytes)| {
            locked.iter().any(|it| (it.txn, &it.partition, &it.key) == (txn, partition, key))
        };
        // A full list may omit keys. Locks of topics and leases use up room without being listed.
        let ops = self.prepared.iter().flat_map(|(_, txn, ops)| ops.iter().map(|op| (*txn, op)));
        let may_be_full = 2 * ops.clone().count() > SHOWN_MAX;
        let mut writes = ops.filter_map(|(txn, op)| Some((txn, written(op)?)));
        (*prepared, *decided) == self.counts()
            && in_doubt.iter().map(|&InDoubt { txn, age }| (txn, age)).eq(ages.take(SHOWN_MAX))
            && locked.iter().all(is_locked)
            && locked.is_sorted_by(|one, next| one.turned_away >= next.turned_away)
            && (may_be_full || writes.all(|(txn, key)| is_listed(txn, key)))
    }

    fn fits_news(&self, news: &News, is_unreadable: bool) -> bool {
        // `topic_ahead`, `evictions`, `freed` and `turned_away` depend on how long the replica has
        // been running. `topics` counts rows in memory, which the model does not have.
        let News {
            version,
            due,
            schedule_due,
            is_expiring,
            evictions: _,
            budgets,
            transactions,
            topic_ahead: _,
            jobs: _,
            space: _,
            procs,
            topics: _,
        } = news;
        let TransactionNews { chores, freed: _, counts } = transactions;
        let TransactionCounts { prepared, oldest, decided, turned_away: _ } = *counts;
        // All times that have passed mean the same: the next entry is due now.
        let [due, expected] = [*due, self.due].map(|due| due.map(|at| at.max(self.stamp)));
        // Each replica has its own schedule of resolver tasks, which can only advance the time.
        let fits_due = match self.counts() {
            (0, 0) => due == expected,
            _ => due.is_some_and(|due| expected.is_none_or(|expected| due <= expected)),
        };
        let fits_expiring = match is_expiring {
            true => expected == Some(self.stamp) || self.may_be_urgent,
            false => !self.is_urgent,
        };
        let is_needed = |chore: &Chore| match chore {
            Chore::Deliver { txn, others: _ } => self.decided.contains(txn),
            Chore::Inquire { txn, is_late: _ } => self.prepared.iter().any(|it| it.1 == *txn),
            Chore::Reserve { partition: _, time: _ } | Chore::Expire { partition: _, keys: _ } => {
                true
            }
        };
        // The age of the oldest record omits a topic whose record is unreadable.
        let mut procs = *procs;
        if is_unreadable
            && procs.oldest_ms.is_none_or(|ms| self.procs.oldest_ms.is_some_and(|it| ms > it))
        {
            procs.oldest_ms = self.procs.oldest_ms;
        }
        fits_due
            && chores.iter().all(is_needed)
            && (*version, *schedule_due, procs) == (self.version, self.schedule_due, self.procs)
            && fits_expiring
            && self.evictables.fits_totals(budgets)
            && (prepared, decided) == self.counts()
            && oldest == self.prepared.first().map_or(0, |(since, _, _)| self.stamp - since)
    }

    fn counts(&self) -> (u32, u32) {
        let count = |len| u32::try_from(len_u64(len)).expect("few transactions are open");
        (count(self.prepared.len()), count(self.decided.len()))
    }
}

/// The maximum number of participants, and of locked keys, in a description.
const SHOWN_MAX: usize = 16;

//! Counts the procs (durable consumers) of a shard and their lag, for metrics. Nothing here is
//! stored.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Topics;
use super::blocks::Blocks;
use crate::shard::key;
use crate::shard::pending::Pending;
use crate::store::{StoreError, View};

/// Statistics of a set of procs. Subscriptions count as procs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProcCounts {
    /// The number of procs.
    pub procs: u32,
    /// The number of disabled procs.
    pub disabled: u32,
    /// The *lag*: the number of records that are not fully processed yet, summed over the procs.
    pub lag: u64,
    /// The largest lag of one proc.
    pub lag_max: u64,
    /// The number of records that are currently handed out for processing.
    pub pending: u64,
    /// The number of records that await redelivery by *shared* procs, which serve many workers at
    /// once.
    pub retries: u64,
    /// The timestamp of the oldest unfinished record, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
}

/// The proc statistics of one shard. They are kept per topic, so that only the changed topics are
/// recounted after an apply.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// The counts of each topic that has procs, and the `seq` of its oldest unfinished record.
    topics: BTreeMap<Bytes, (ProcCounts, u64)>,
    /// The same topics, ordered by `lag_max`. `by_age` orders them by `oldest_ms`.
    by_lag: BTreeSet<(u64, Bytes)>,
    by_age: BTreeSet<(u64, Bytes)>,
    pending: u64,
    retries: u64,
    procs: u32,
    disabled: u32,
    lag: u128,
}

impl ProcCounts {
    /// Combines the counts of two sets of procs.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            procs: self.procs.saturating_add(other.procs),
            disabled: self.disabled.saturating_add(other.disabled),
            lag: self.lag.saturating_add(other.lag),
            lag_max: self.lag_max.max(other.lag_max),
            pending: self.pending.saturating_add(other.pending),
            retries: self.retries.saturating_add(other.retries),
            oldest_ms: self.oldest_ms.into_iter().chain(other.oldest_ms).min(),
        }
    }
}

impl Topics {
    /// Updates and returns the shard's counts after an apply. It must be called before the worker
    /// takes `Topics::changed`, the set of changed topics.
    pub(in crate::shard) fn count_procs(
        &mut self,
        prefix: &[u8; key::PREFIX],
        view: &impl View,
        pending: &mut Pending,
    ) -> Result<ProcCounts, StoreError> {
        let is_first = self.tally.is_none();
        let mut tally = self.tally.take().unwrap_or_default();
        for topic in is_first.then(|| self.heads.keys()).into_iter().flatten().chain(&self.changed)
        {
            let (head, (mut counts, oldest)) = (self.head(topic), self.counts_of(topic));
            if head.kept().contains(&oldest) {
                // Read the timestamp from the store only if the oldest unfinished record has
                // changed and is not the topic's last record.
                counts.oldest_ms = Some(match tally.topics.get(topic) {
                    Some(&(ProcCounts { oldest_ms: Some(ms), .. }, seq)) if seq == oldest => ms,
                    _ if oldest + 1 == head.next => head.ms,
                    _ => Blocks { prefix, topic, view, pending }.mark(oldest)?.id.ms,
                });
            }
            tally.set(topic, counts, oldest);
        }
        Ok(self.tally.insert(tally).total())
    }

    /// Returns the counts of a topic without `oldest_ms`, and the `seq` of its oldest unfinished
    /// record.
    fn counts_of(&self, topic: &[u8]) -> (ProcCounts, u64) {
        let end = self.head(topic).next;
        self.procs_of(topic).fold((ProcCounts::default(), end), |(all, oldest), (both, proc)| {
            let (lag, load) = (self.lag(both, proc, end), self.queues.load(both));
            let counts = ProcCounts {
                procs: 1,
                disabled: proc.is_disabled.into(),
                lag,
                lag_max: lag,
                pending: load.pending + u64::from(proc.claimed()),
                retries: load.retrying,
                oldest_ms: None,
            };
            (all.plus(counts), oldest.min(self.oldest(both, proc)))
        })
    }
}

impl Tally {
    fn set(&mut self, topic: &Bytes, counts: ProcCounts, oldest: u64) {
        if let Some((before, _)) = self.topics.remove(topic) {
            self.by_lag.remove(&(before.lag_max, topic.clone()));
            if let Some(ms) = before.oldest_ms {
                self.by_age.remove(&(ms, topic.clone()));
            }
            self.procs -= before.procs;
            self.disabled -= before.disabled;
            self.lag -= u128::from(before.lag);
            self.pending -= before.pending;
            self.retries -= before.retries;
        }
        if counts.procs > 0 {
            self.topics.insert(topic.clone(), (counts, oldest));
            self.by_lag.insert((counts.lag_max, topic.clone()));
            self.by_age.extend(counts.oldest_ms.map(|ms| (ms, topic.clone())));
            self.procs += counts.procs;
            self.disabled += counts.disabled;
            self.lag += u128::from(counts.lag);
            self.pending += counts.pending;
            self.retries += counts.retries;
        }
    }

    fn total(&self) -> ProcCounts {
        ProcCounts {
            procs: self.procs,
            disabled: self.disabled,
            lag: u64::try_from(self.lag).unwrap_or(u64::MAX),
            lag_max: self.by_lag.last().map_or(0, |&(lag, _)| lag),
            pending: self.pending,
            retries: self.retries,
            oldest_ms: self.by_age.first().map(|&(ms, _)| ms),
        }
    }
}

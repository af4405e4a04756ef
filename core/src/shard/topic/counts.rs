//! Counts the procs of a shard and their lag, for metrics. Nothing here is stored.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Topics;

/// Statistics of a set of procs. Subscriptions count as procs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ProcCounts {
    /// The number of procs.
    pub procs: u32,
    /// The number of disabled procs.
    pub disabled: u32,
    /// The number of records that are not acked, summed over the procs.
    pub lag: u64,
    /// The largest lag of one proc.
    pub lag_max: u64,
}

/// The counts of one shard, by topic, so that an apply counts only the topics that it has changed.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally {
    /// The counts of each topic that has procs.
    topics: BTreeMap<Bytes, ProcCounts>,
    /// The same topics, ordered by `lag_max`.
    by_lag: BTreeSet<(u64, Bytes)>,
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
        }
    }
}

impl Topics {
    /// Updates and returns the shard's counts after an apply. It must be called before the worker
    /// takes `changed`.
    pub(in crate::shard) fn count_procs(&mut self) -> ProcCounts {
        let is_first = self.tally.is_none();
        let mut tally = self.tally.take().unwrap_or_default();
        for topic in is_first.then(|| self.heads.keys()).into_iter().flatten().chain(&self.changed)
        {
            tally.set(topic, self.counts_of(topic));
        }
        self.tally.insert(tally).total()
    }

    fn counts_of(&self, topic: &[u8]) -> ProcCounts {
        let end = self.head(topic).next;
        self.procs_of(topic).fold(ProcCounts::default(), |all, proc| {
            let (disabled, lag) = (proc.is_disabled.into(), end.saturating_sub(proc.next));
            all.plus(ProcCounts { procs: 1, disabled, lag, lag_max: lag })
        })
    }
}

impl Tally {
    fn set(&mut self, topic: &Bytes, counts: ProcCounts) {
        if let Some(before) = self.topics.remove(topic) {
            self.by_lag.remove(&(before.lag_max, topic.clone()));
            self.procs -= before.procs;
            self.disabled -= before.disabled;
            self.lag -= u128::from(before.lag);
        }
        if counts.procs > 0 {
            self.topics.insert(topic.clone(), counts);
            self.by_lag.insert((counts.lag_max, topic.clone()));
            self.procs += counts.procs;
            self.disabled += counts.disabled;
            self.lag += u128::from(counts.lag);
        }
    }

    fn total(&self) -> ProcCounts {
        let lag = u64::try_from(self.lag).unwrap_or(u64::MAX);
        let lag_max = self.by_lag.last().map_or(0, |&(lag, _)| lag);
        ProcCounts { procs: self.procs, disabled: self.disabled, lag, lag_max }
    }
}

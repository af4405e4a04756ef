//! Checks that a queue's space is bounded by its unfinished and kept jobs.

use ring_core::ids::len_u64;

use super::oracle::Oracle;
use super::replica::Replica;
use super::{Checked, SECOND};

/// A period in which the log has had too many finished records, and has not advanced.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stall {
    first: u64,
    /// The hold times that have passed, each up to an entry, and when the last of them ended.
    holds: u32,
    since: u64,
}

impl Oracle {
    /// While the log has too many finished records, the shard must ask for entries, and must remove
    /// a record within a few hold times.
    pub(super) fn check_space(&mut self, replica: &Replica) -> Checked {
        let stall = self.stall.take().filter(|stall| stall.first == self.first);
        let period = replica.hold_time() + SECOND;
        let Some((news, finished)) = replica.news.as_ref().zip(self.excess(period)) else {
            return Ok(());
        };
        let now = self.clock.now;
        let is_planned = news.due.is_some_and(|due| due <= replica.state().stamp + period);
        let mut stall = stall.unwrap_or(Stall { first: self.first, holds: 0, since: now });
        if now >= stall.since + period {
            stall = Stall { holds: stall.holds + 1, since: now, ..stall };
        }
        ensure!(
            (is_planned || news.is_expiring) && stall.holds <= HOLDS_MAX,
            "BOUND: the log keeps {finished} finished records: {stall:?}, {news:?}"
        );
        self.stall = Some(stall);
        Ok(())
    }

    /// The number of finished records in the log, if they are at least as many as the active jobs,
    /// and nothing may keep retention from them.
    fn excess(&self, period: u64) -> Option<u64> {
        let queue = self.queues.values().next().filter(|_| self.queues.len() == 1)?;
        let in_log = len_u64(queue.jobs.range(self.first..).count());
        let finished = len_u64(self.log.len()) - self.first - in_log;
        let active = len_u64(queue.jobs.values().filter(|job| job.is_active()).count());
        let is_batch = |seqs: &[u64]| seqs.len() > 1 && seqs.contains(&self.first);
        let is_held = queue.claims.values().any(|claim| is_batch(&claim.seqs))
            || queue.jobs.get(&self.first).is_some_and(|job| {
                job.waits_after_batch(self.clock)
                    || (!job.is_active() && job.since + period > self.clock.now)
            });
        let applies =
            self.has_retention && queue.has_revised_completion && self.prepared.is_empty();
        (applies && !self.is_busy && !is_held && finished >= active.max(1)).then_some(finished)
    }
}

/// One hold time until retention runs, and two until its samples show a job to be old.
const HOLDS_MAX: u32 = 3;

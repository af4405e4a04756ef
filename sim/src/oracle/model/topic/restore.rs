//! Topics and procs in a backup, and in the cluster restored from it.

use std::sync::Arc;

use ring_core::backup::Found as Item;

use super::{Fate, Record, Topic, Topics};
use crate::coverage::{CoveragePoint, Reached};

impl Topics {
    /// The items that a backup lists.
    pub(in crate::oracle) fn items<'a>(&self) -> impl Iterator<Item = Item<'a>> {
        let topics = self.now.topics().filter(|name| self.now.exists(name)).map(|name| {
            let kept = self.now.kept(name);
            let (logs, bytes) = (kept.end - kept.start, self.bytes(name, &kept));
            Item::Topic { name: name.clone(), logs, bytes }
        });
        let procs = self.now.procs.keys().filter(|(_, name)| !name.starts_with(b"~")).cloned();
        topics.chain(procs.map(|(topic, name)| Item::Proc { name, topic }))
    }

    /// Copies the topics and proc names that `is_here` selects. `moved` converts their shard times
    /// to the new shard's clock, and `moved_real` their real times.
    pub(in crate::oracle) fn adopt(
        &mut self,
        from: &Self,
        is_here: impl Fn(&[u8]) -> bool,
        moved: impl Fn(u64) -> u64,
        moved_real: impl Fn(u64) -> u64,
    ) {
        self.stamp = self.stamp.max(moved(from.stamp));
        for (name, topic) in from.now.topics.iter().filter(|(name, _)| is_here(name)) {
            let collected_at = topic.collected_at.map(&moved);
            let swept_at = topic.swept_at.map(&moved_real);
            let mut topic = Topic { collected_at, swept_at, ..topic.clone() };
            topic.seen.values_mut().for_each(|(ends, _)| *ends = moved_real(*ends));
            *self.topic(name) = topic;
        }
        for (name, logs) in from.logs.iter().filter(|(name, _)| is_here(name)) {
            let logs = logs.iter().map(|it| Record { since: moved(it.since), ..it.clone() });
            self.logs.insert(name.clone(), logs.collect());
        }
        for (key, claim) in from.claims.iter().filter(|((topic, _), _)| is_here(topic)) {
            self.claims.insert(key.clone(), claim.clone());
        }
        for (key, proc) in from.now.procs.iter().filter(|((topic, _), _)| is_here(topic)) {
            let mut proc = proc.clone();
            let retries = proc.queue.iter_mut().flat_map(|queue| &mut queue.retries);
            retries.for_each(|retry| retry.due = moved(retry.due));
            self.state().procs.insert(key.clone(), proc);
        }
        for (name, topic) in from.now.names.iter().filter(|(name, _)| is_here(name)) {
            self.state().names.insert(name.clone(), topic.clone());
        }
    }

    /// Clears the wall clock, for changes that happen outside any entry.
    pub(in crate::oracle) fn forget_wall_clock(&mut self) {
        self.wall_ms = 0;
    }

    /// Advances the model to the state after the first entry of a restored cluster: all claims and
    /// subscriptions end. The records of open claims are delivered again, and no failed attempt is
    /// counted for those records.
    pub(in crate::oracle) fn restore(&mut self, raised: impl Fn(u64) -> u64) {
        self.reached = Reached::default();
        for (key, proc) in &Arc::clone(&self.now).procs {
            for id in proc.open_claims() {
                self.end_claim(key, id, Fate::Returned, None);
                self.reached.add_if(CoveragePoint::HeirClaims, id.is_shared());
            }
        }
        let has_schedule = self.now.topics.values().any(|topic| !topic.schedule.is_empty());
        self.reached.add_if(CoveragePoint::HeirSchedule, has_schedule);
        self.scheduled.clear();
        // Keep the claims of dead-lettered records: the oracle needs them to check the dead
        // letters.
        self.claims.retain(|_, claim| matches!(claim.fate, Fate::Buried | Fate::Moved));
        self.claims.values_mut().for_each(|claim| claim.index = 0);
        self.state().procs.retain(|_, proc| proc.lease_ends.is_none());
        for proc in self.state().procs.values_mut() {
            proc.next_claim.number = raised(proc.next_claim.number - 1) + 1;
            (proc.first_claim, proc.pause_ends) = (proc.next_claim.number, None);
        }
        self.unacked.clear();
        // Make every retention rule due, as if its topic had changed at shard time 0.
        let stamp = std::mem::take(&mut self.stamp);
        for name in Arc::clone(&self.now).topics.keys() {
            self.on_changed(name);
        }
        (self.stamp, self.past) = (stamp, vec![(Arc::default(), 0, 0)]);
    }
}

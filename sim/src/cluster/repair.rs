//! Damages and repairs the stores of a cluster, and compares its replicas.

use std::time::Duration;

use ring_core::ids::GroupId;
use ring_core::node::Comparison;
use ring_core::rng::Rng;
use ring_core::store::KeyRange;

use super::{Cluster, SETTLE_MAX, Stuck};
use crate::lock;
use crate::oracle::model::ring::shard_of;
use crate::world::inbox::Delivery;
use crate::world::machine::RepairRecord;
use crate::world::net::nanos;
use crate::world::store::Extent;

impl Cluster {
    /// Makes the members record their repairs and comparisons, which the methods below need.
    pub fn watch_repairs(&self) {
        for machine in &self.sim.machines[..self.sim.members] {
            machine.store.keep_stale_rows();
            lock(&machine.state).repairs.is_watched = true;
        }
    }

    /// The repairs and comparisons of a member, as of its last turn.
    #[must_use]
    pub fn repairs(&self, member: usize) -> RepairRecord {
        lock(&self.sim.machines[member - 1].state).repairs.clone()
    }

    /// Makes a part of a replica unreadable. Returns false if the member has no such part.
    pub fn damage(&mut self, member: usize, group: GroupId, extent: Extent) -> bool {
        let range = self.sim.machines[member - 1].store.range_of(group, extent, &mut self.rng);
        range.map(|range| self.spoil(member, range)).is_some()
    }

    /// Makes one key unreadable on a member that has a replica of its shard.
    pub fn damage_key(&mut self, member: usize, partition: &str, key: &str) {
        self.spoil(member, self.row_of(member, partition, key));
    }

    /// Makes the last row of a replica unreadable, with all later epochs of its group.
    pub fn damage_end(&mut self, member: usize, group: GroupId) {
        let range = self.sim.machines[member - 1].store.end_of(group);
        self.spoil(member, range.expect("the member has a replica"));
    }

    /// Silently removes one key from a member that has a replica of its shard.
    pub fn lose_key(&self, member: usize, partition: &str, key: &str) {
        self.sim.oracle(|oracle| oracle.expect_divergence());
        self.sim.machines[member - 1]
            .store
            .set_row(&self.row_of(member, partition, key).from, None);
    }

    /// Asks a member to give up its replica, as `ring verify --refill` does.
    pub fn refill(&self, member: usize, group: GroupId) {
        let machine = &self.sim.machines[member - 1];
        lock(&machine.state).repairs.requested.insert(group);
        machine.inbox.push(Delivery::Refill { group });
    }

    /// Scrubs the running members, and waits until none has any damage.
    ///
    /// # Panics
    /// Damage remains after `long`, or an invariant was violated.
    pub async fn repair(&self, long: Duration) {
        self.expect(self.repaired(long).await);
    }

    /// Asks a member to compare the replicas of a group that it leads.
    pub fn request_comparison(&self, member: usize, group: GroupId, is_urgent: bool) {
        self.sim.machines[member - 1].inbox.push(Delivery::Compare { group, is_urgent });
    }

    /// Compares the replicas of a group.
    ///
    /// # Panics
    /// No leader delivers a result in time, or an invariant was violated.
    pub async fn compare(&self, group: GroupId) -> Comparison {
        self.expect(self.compared(group, |_| true).await)
    }

    /// Compares the replicas of all groups.
    ///
    /// # Panics
    /// The replica of a running member does not match.
    pub async fn verify(&self) {
        self.expect(self.verified().await);
    }

    pub(crate) async fn repaired(&self, long: Duration) -> Result<(), Stuck> {
        let end = self.sim.now() + nanos(long);
        loop {
            self.sim.machines.iter().for_each(|machine| machine.store.scrub());
            let Some(problem) = (0..self.sim.members).find_map(|m| self.damage_of(m)) else {
                return Ok(());
            };
            self.poll(end, || format!("not repaired in {long:?}: {problem}")).await?;
        }
    }

    pub(crate) async fn verified(&self) -> Result<(), Stuck> {
        for group in (0..=self.plan.shards).map(GroupId) {
            let result = self.compared_fully(group).await?;
            if !result.differing.is_empty() {
                return Err(Stuck(format!("replicas differ: {result:?}")));
            }
        }
        Ok(())
    }

    /// The machines of a group's committed voters.
    pub(crate) fn voters(&self, group: GroupId) -> Vec<usize> {
        self.sim.oracle(|oracle| {
            let voters = oracle.membership(group).into_iter().flat_map(|it| it.voters);
            voters.filter_map(|voter| oracle.machine_of(voter.member)).collect()
        })
    }

    /// A change of the leader or of the voters leaves replicas unchecked, so this may repeat.
    pub(super) async fn compared_fully(&self, group: GroupId) -> Result<Comparison, Stuck> {
        let is_complete = |result: &Comparison| {
            let living = self.sim.serving().into_iter().filter(|m| *m < self.sim.members);
            let mut living = living.map(|m| self.sim.oracle(|oracle| oracle.id_of(m)));
            result.matching.len() + result.differing.len() > 0
                && living.all(|id| !result.unchecked.contains(&id))
        };
        self.compared(group, is_complete).await
    }

    async fn compared(
        &self,
        group: GroupId,
        is_final: impl Fn(&Comparison) -> bool,
    ) -> Result<Comparison, Stuck> {
        let end = self.sim.now() + nanos(SETTLE_MAX);
        let mut last = None;
        loop {
            let leader = self.leader(group).unwrap_or(1);
            self.request_comparison(leader, group, true);
            let why = || format!("not compared in {SETTLE_MAX:?}: {group}, last as {last:?}");
            self.poll(end, why).await?;
            while self.repairs(leader).pending_comparisons > 0 {
                self.poll(end, why).await?;
            }
            last = self.repairs(leader).comparisons.into_iter().find(|it| it.group == group);
            if let Some(result) = last.take_if(|result| is_final(result)) {
                return Ok(result);
            }
        }
    }

    fn damage_of(&self, m: usize) -> Option<String> {
        let machine = &self.sim.machines[m];
        let (state, ranges) = (machine.state(), machine.store.unreadable_ranges());
        let is_sound = ranges.is_empty() && state.repairs.defects.is_empty();
        (!is_sound && !state.idle && !state.left)
            .then(|| format!("n{} has {:?} and {ranges:x?}", m + 1, state.repairs.defects))
    }

    fn spoil(&mut self, member: usize, range: KeyRange) {
        self.sim.note(member - 1, format!("can no longer read {range:x?}"));
        self.sim.machines[member - 1].store.spoil(range, Rng::new(self.rng.next()));
    }

    pub(super) fn row_of(&self, member: usize, partition: &str, key: &str) -> KeyRange {
        let group = shard_of(partition.as_bytes(), self.plan.shards);
        let row = self.sim.machines[member - 1].store.row_of(group, partition, key);
        row.expect("the member has a replica")
    }

    fn expect<T>(&self, result: Result<T, Stuck>) -> T {
        result.unwrap_or_else(|stuck| panic!("{}\n{}", stuck.0, self.last_events()))
    }
}

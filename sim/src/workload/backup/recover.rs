//! Recovers the cluster's data from copies of some members' disks, as if all members had died at
//! this moment.

use std::collections::BTreeMap;

use ring_core::backup::{Remains, Salvage};
use ring_core::ids::{GroupId, LogIndex};

use super::{Operator, Origin, RestoreSource};
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::world::clock::Nanos;
use crate::world::disk::DiskFaults;
use crate::world::store::SimStore;
use crate::world::wal::recover_disk;

impl Operator {
    /// Recovers repeatedly until `until`. The running cluster is not affected.
    pub(crate) async fn recover(mut self, until: Nanos) {
        while self.await_turn(until).await {
            let remains: Vec<_> = (0..self.sim.members).filter_map(|m| self.remains(m)).collect();
            if !remains.is_empty() {
                self.keep("SALVAGE", self.salvage(remains));
            }
        }
    }

    /// Copies a member's disk and store as a crash would leave them, even if the member left long
    /// ago. One time in three, the disk counts as destroyed and the result is `None`.
    fn remains(&mut self, machine: usize) -> Option<Remains<SimStore>> {
        if self.rng.chance(1, 3) {
            return None;
        }
        let machine = &self.sim.machines[machine];
        let (mut disk, store) = (lock(&machine.disk).clone(), machine.store.copy());
        *disk.faults() = DiskFaults::default();
        match disk.deceives() || self.rng.chance(1, 2) {
            true => disk.power_cut(&mut self.rng),
            false => disk.crash(&mut self.rng),
        }
        store.cut(&mut self.rng);
        let log = recover_disk(&disk).expect("these plans damage no disk");
        log.founded.then_some(Remains { log, store })
    }

    fn salvage(&self, mut remains: Vec<Remains<SimStore>>) -> Result<RestoreSource, String> {
        let (mut found, mut pieces, mut origin) = (BTreeMap::new(), Vec::new(), Origin::Disks);
        for (shard, last) in (1..).map(GroupId).zip(self.sim.oracle(|oracle| oracle.committed())) {
            let newest = Salvage::of(&mut remains, shard).map_err(|(_, error)| error.0)?;
            if !newest.as_ref().is_some_and(|newest| newest.is_complete) {
                origin = Origin::TooFewDisks;
            }
            let index = newest.as_ref().map_or(LogIndex(0), |newest| newest.index);
            self.count(CoveragePoint::SalvageAhead, index > last);
            self.count(CoveragePoint::SalvageBehind, index < last);
            let Some(mut newest) = newest else { continue };
            let store = &remains[newest.source].store;
            while let Some(piece) = newest.next_piece(store).map_err(|error| error.0)? {
                pieces.push(piece);
            }
            found.insert(shard, newest);
        }
        let legacy = self.sim.oracle(|oracle| oracle.check_salvage(&found, &pieces))?;
        self.count(CoveragePoint::SalvageComplete, origin == Origin::Disks);
        let tails = found.into_iter().map(|(shard, newest)| (shard, newest.tail)).collect();
        Ok(RestoreSource { origin, pieces, tails, legacy })
    }
}

//! Reports the free space of a limited disk to the node, and checks that the node never uses it up
//! (check SPACE).

use std::sync::Arc;

use ring_core::disk::DiskLevel;

use super::Process;
use crate::lock;
use crate::world::clock::Nanos;
use crate::world::member_id;

impl Process {
    /// Measures the disk as the runtime does: after each sync of the WAL, and once a second.
    pub(super) fn measure_disk(&mut self, has_synced: bool) {
        if !has_synced && self.world.now < self.next_measurement {
            return;
        }
        self.next_measurement = self.world.now + MEASURE_EVERY;
        self.apply_shortage();
        let Some(disk) = self.machine().disk_space() else { return };
        if disk.free_bytes == 0 {
            let problem = format!("{}: its WAL has filled its disk", member_id(self.world.me));
            self.world.sim.oracle(|oracle| oracle.fail("SPACE", problem));
        }
        self.node.set_disk_space(disk);
    }

    /// Another program takes no space that the node has already committed to its WAL. No member can
    /// prevent a halt in that case.
    fn apply_shortage(&mut self) {
        let sim = Arc::clone(&self.world.sim);
        let machine = &sim.machines[self.world.me];
        let Some(percent) = lock(&machine.state).shortage.take() else { return };
        let Some(disk) = machine.disk_space() else { return };
        self.node.set_disk_space(disk);
        let free = self.node.view().disk().map_or(0, |(disk, _)| disk.free_bytes);
        let taken = free.saturating_sub(disk.reserve_bytes() * percent / 100);
        lock(&machine.state).foreign_bytes += taken;
    }

    /// Informs the oracle if the node regards its disk as full.
    pub(super) fn record_shortage(&self) {
        if self.node.view().disk().is_some_and(|(_, level)| level != DiskLevel::Normal) {
            self.world.sim.oracle(|oracle| oracle.on_shortage(self.world.now));
        }
    }
}

const MEASURE_EVERY: Nanos = 1_000_000_000;

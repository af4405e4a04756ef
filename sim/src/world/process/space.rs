//! Reports the free space of a limited disk to the node, and checks that the node never uses it up
//! (check SPACE).

use std::sync::Arc;

use ring_core::disk::{DiskLevel, DiskSpace};

use super::Process;
use crate::lock;
use crate::world::clock::Nanos;
use crate::world::member_id;

impl Process {
    /// Measures the disk as the runtime does: after each sync of the WAL, and once a second.
    pub(super) fn measure_disk(&mut self, has_synced: bool) {
        let now = self.world.now;
        if !has_synced && now < self.next_measurement {
            return;
        }
        self.next_measurement = now + MEASURE_EVERY;
        self.apply_shortage();
        let Some(disk) = self.check_space("WAL") else { return };
        self.node.set_disk_space(disk);
        if now >= self.next_survey {
            self.next_survey = now + MEASURE_EVERY;
            self.survey(disk);
        }
    }

    /// Measures the disk, if it is limited, after the WAL or the store has written.
    pub(super) fn check_space(&self, writer: &str) -> Option<DiskSpace> {
        let disk = self.machine().disk_space(self.world.now)?;
        if disk.free_bytes == 0 {
            let member = member_id(self.world.me);
            let usage = self.machine().describe_disk(self.world.now);
            let problem = format!("{member}: its {writer} has filled its disk: {usage}");
            self.world.sim.oracle(|oracle| oracle.fail("SPACE", problem));
        }
        Some(disk)
    }

    /// Informs the oracle if the node regards its disk as full or as too full for evictable writes,
    /// or if the entries that it has stored would leave less than half of the reserve.
    pub(super) fn record_shortage(&self) {
        let view = self.node.view();
        let Some((disk, level)) = view.disk() else { return };
        let groups = || view.groups().map(|(group, _)| group);
        self.world.sim.oracle(|oracle| oracle.on_disk(groups(), disk, self.world.now));
        if level != DiskLevel::Normal {
            self.world.sim.oracle(|oracle| oracle.on_shortage(groups(), self.world.now));
        }
        if disk.free_bytes.saturating_sub(view.owed_bytes()) < disk.reserve_bytes() / 2 {
            self.world.sim.oracle(|oracle| oracle.on_low_headroom(groups(), self.world.now));
        }
    }

    /// Reclaims deleted rows as the runtime's store does, which on a full disk also compacts the
    /// WAL.
    fn survey(&mut self, disk: DiskSpace) {
        let has_flushed = self.machine().store.flush_deletions(disk.free_bytes / 2);
        if has_flushed && disk.free_bytes < disk.resume_bytes() {
            self.node.compact_wal(0);
        }
    }

    /// Another program takes no space that the node has already committed to its WAL or its store.
    /// No member can prevent a halt in that case. The program therefore continues until a
    /// compaction has freed most of that space.
    fn apply_shortage(&mut self) {
        let sim = Arc::clone(&self.world.sim);
        let machine = &sim.machines[self.world.me];
        let Some(percent) = lock(&machine.state).shortage else { return };
        let Some(disk) = machine.disk_space(self.world.now) else { return };
        self.node.set_disk_space(disk);
        let free = self.node.view().disk().map_or(0, |(disk, _)| disk.free_bytes);
        let owed = self.node.view().owed_bytes();
        let state = &mut *lock(&machine.state);
        state.foreign_bytes += free.saturating_sub(owed + disk.reserve_bytes() * percent / 100);
        state.shortage.take_if(|_| owed < disk.reserve_bytes() / 8);
    }
}

const MEASURE_EVERY: Nanos = 1_000_000_000;

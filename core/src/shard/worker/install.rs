//! Installs received snapshots (invariants 5 and 6 of the worker).

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Stop, Worker, epoch_range, push_pointer, tolerate};
use crate::ids::{Epoch, GroupId, LogIndex, SnapshotId};
use crate::shard::state::State;
use crate::shard::task::StoreDone;
use crate::shard::transfer::{self, Receiving};
use crate::store::{Store, SyncNumber};

/// A completely received snapshot that waits for a sync. Its keys and the pointer to its epoch are
/// written but not yet durable. Reads use the old state until then.
pub(super) struct Closing {
    pub(super) group: GroupId,
    pub(super) receiving: Receiving,
    /// The epoch that was current before this snapshot.
    pub(super) before: Epoch,
    /// The sync that makes the snapshot durable; `None` until that sync starts.
    pub(super) sync: Option<SyncNumber>,
}

impl<S: Store> Worker<S> {
    pub(super) fn install(
        &mut self,
        group: GroupId,
        id: SnapshotId,
        chunk: u64,
        data: &[u8],
        last: bool,
    ) -> Result<Option<StoreDone>, Stop> {
        let slot = self.groups.get_or_default(group);
        if let (Some(state), Some((installed, hash))) = (&slot.state, slot.installed)
            && slot.receiving.is_none()
            && installed == id
            && (chunk != 0 || hash == transfer::first_hash(data))
        {
            // The sender resent the chunk before it learned that the snapshot was installed.
            let state = Box::new(state.store_state());
            return Ok(Some(StoreDone::Installed { state, id }));
        }
        let expected = match &slot.receiving {
            Some(receiving) if chunk == 0 && !last && receiving.is_repeated(id, data) => 1,
            Some(receiving) if chunk != 0 && receiving.id == id => receiving.next,
            Some(_) | None => 0,
        };
        if chunk != expected {
            let next = expected;
            return Ok(Some(StoreDone::Staged { group, id, next }));
        }
        let before = slot.receiving.take();
        let epoch_before = before.as_ref().map(|receiving| receiving.epoch);
        let result = match before {
            Some(mut receiving) if chunk != 0 => {
                let result = receiving.accept(data, &mut self.pending);
                result.map(|()| receiving)
            }
            before => {
                self.discarded.extend(before.map(|receiving| receiving.endings));
                Receiving::begin(group, id, slot.pointer.next, data, &mut self.pending)
            }
        };
        let applied = slot.state.as_ref().map(|state| state.meta.index);
        let result = result.and_then(|receiving| {
            receiving.check_newer(applied)?;
            Ok(receiving)
        });
        if let Some(epoch) = epoch_before
            && result.as_ref().map(|receiving| receiving.epoch) != Ok(epoch)
        {
            self.garbage.push_back(epoch_range(group, epoch)); // Refused or restarted.
        }
        let receiving = match result {
            Ok(receiving) => receiving,
            Err(problem) => {
                drop(self.pending.take(false));
                return Ok(Some(StoreDone::InstallRefused { group, id, problem }));
            }
        };
        // Startup deletes only epochs below `next`, so `next` advances with the first keys.
        if chunk == 0 {
            slot.pointer.next = receiving.epoch.next();
            push_pointer(&mut self.pending, group, slot.pointer);
        }
        let before = slot.pointer.current;
        if last {
            slot.pointer.current = receiving.epoch;
            push_pointer(&mut self.pending, group, slot.pointer);
        }
        self.store.write(self.pending.take(self.touched.is_empty()))?;
        if last {
            self.closing.push(Closing { group, receiving, before, sync: None });
            return Ok(None);
        }
        let next = receiving.next;
        slot.receiving = Some(receiving);
        self.store.expect_bulk();
        Ok(Some(StoreDone::Staged { group, id, next }))
    }

    /// Finishes the installation of a complete snapshot that waits for its sync. A new chunk must
    /// be checked against the installed state.
    pub(super) fn finish_installation(
        &mut self,
        group: GroupId,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        while self.closing.iter().any(|closing| closing.group == group) {
            self.flush_whole(done)?;
            self.store.sync()?;
            self.settle(done)?;
        }
        Ok(())
    }

    /// Makes a durable snapshot the current state of its group.
    pub(super) fn close(
        &mut self,
        closing: Closing,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        let Closing { group, receiving, before, .. } = closing;
        let (id, hash) = (receiving.id, receiving.hash());
        self.containment.reviewed = None;
        match State::load_with(&self.store, (group, receiving.epoch), Some(receiving.endings)) {
            Ok(mut state) => {
                state.set_caps(&self.caps);
                done.push(StoreDone::Installed { state: Box::new(state.store_state()), id });
                self.reader.pinned.follow(group, Some(&state));
                let slot = self.groups.get_or_default(group);
                self.discarded.extend(slot.state.replace(state).map(|state| state.endings));
                slot.installed = Some((id, hash));
                self.containment.forget(group);
                let woken = self.wake_reads(group, true, done);
                woken.or_else(|stop| self.abandon_state(group, stop, done))?;
            }
            Err(error) => {
                let problem = tolerate(error)?.cause().into();
                self.discard_state(group);
                self.answers.push(StoreDone::InstallRefused { group, id, problem });
            }
        }
        // Not before the sync: until then reads use the old epoch, and a crash may return to it.
        if before != Epoch(0) {
            self.garbage.push_back(epoch_range(group, before));
        }
        self.flush(done)
    }

    /// Frees a partly received snapshot if `is_obsolete` holds for it and the applied index.
    pub(super) fn discard_snapshot_if(
        &mut self,
        group: GroupId,
        is_obsolete: fn(&Receiving, LogIndex) -> bool,
    ) {
        let Some(slot) = self.groups.get_mut(&group) else { return };
        let applied = slot.state.as_ref().map_or(LogIndex(0), |state| state.meta.index);
        if let Some(receiving) = slot.receiving.take_if(|it| is_obsolete(it, applied)) {
            self.garbage.push_back(epoch_range(group, receiving.epoch));
            self.discarded.push(receiving.endings);
        }
    }
}

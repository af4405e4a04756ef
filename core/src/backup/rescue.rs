//! Recovers a shard from a damaged replica, if no directory has a sound one.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use super::salvage::{Logs, PIECE_BYTES, Remains, Salvage, first_membership, log_of, take_logs};
use crate::ids::{Epoch, GroupId};
use crate::ordered::{OrdMap, Order as _};
use crate::shard::backup::{Contents, DamagedView, Intake, Loss, Piece, Remnant};
use crate::shard::transaction::command::TxnId;
use crate::store::{MemoryStore, StoreError};

/// The state that a recovery keeps of one shard: a sound replica, or what remains of a damaged one.
#[derive(Debug)]
pub struct Rescue {
    /// The replica. Its `tail` is empty if the pieces already include those entries.
    pub salvage: Salvage,
    remnant: Option<Box<Remnant>>,
    intake: Intake,
}

impl Rescue {
    /// Like [`Salvage::of_sound`], but falls back on the newest damaged replica.
    pub fn of<V: DamagedView>(
        remains: &mut [Remains<V>],
        shard: GroupId,
        damage: &mut Vec<(usize, StoreError)>,
    ) -> Option<Self> {
        let logs = take_logs(remains, shard);
        if let Some(salvage) = Salvage::newest_sound(remains, shard, &logs, damage) {
            return Some(Self { salvage, remnant: None, intake: Intake::default() });
        }
        let mut all = Vec::new();
        for source in 0..remains.len() {
            match Self::of_damaged(remains, (source, shard), &logs) {
                Ok(found) => all.extend(found),
                Err(error) => damage.push((source, error)),
            }
        }
        all.order_by_key(|one| (one.salvage.position(), core::cmp::Reverse(one.losses().len())));
        all.pop()
    }

    /// Drops the prepared participants whose decisions a damaged shard may have lost. Aborting them
    /// would bring back the values that a committed transaction has overwritten.
    ///
    /// # Errors
    /// A store cannot be read. The error includes its index in `remains`.
    pub fn drop_undecided<V: DamagedView>(
        all: &mut OrdMap<GroupId, Self>,
        remains: &[Remains<V>],
    ) -> Result<(), (usize, StoreError)> {
        if all.values().all(|one| one.remnant.is_none()) {
            return Ok(());
        }
        for shard in all.keys().copied().collect::<Vec<_>>() {
            let mut one = all.remove(&shard).expect("just listed");
            let source = one.salvage.source;
            let doubts = |txn: TxnId| match all.get(&txn.group) {
                Some(Self { salvage, remnant: Some(remnant), .. }) => {
                    remnant.doubts(&remains[salvage.source].store, txn)
                }
                Some(_) | None => Ok(false),
            };
            let dropped = one.drop_participants(shard, &remains[source].store, &doubts);
            dropped.map_err(|error| (source, error))?;
            all.insert(shard, one);
        }
        Ok(())
    }

    /// What the shard has lost to damage.
    #[must_use]
    pub fn losses(&self) -> Vec<Loss> {
        self.remnant.as_ref().map(|remnant| remnant.losses()).unwrap_or_default()
    }

    /// Reads the next piece. `store` must be the store of the source member.
    ///
    /// # Errors
    /// The store has further damage.
    pub fn next_piece(&mut self, store: &impl DamagedView) -> Result<Option<Piece>, StoreError> {
        let Some(remnant) = &self.remnant else { return self.salvage.next_piece(store) };
        let empty = MemoryStore::new();
        let view = self.salvage.view(store, &empty);
        let pairs = remnant.read_pairs(view, self.intake.last(), PIECE_BYTES)?;
        if pairs.is_empty() {
            return Ok(None);
        }
        let piece = self.intake.accept(self.salvage.shard, pairs, &mut Contents::default());
        piece.map(Some).map_err(StoreError::failure)
    }

    fn of_damaged<V: DamagedView>(
        remains: &[Remains<V>],
        (source, shard): (usize, GroupId),
        logs: &Logs,
    ) -> Result<Option<Self>, StoreError> {
        let (store, log) = (&remains[source].store, log_of(logs, source));
        let Some(mut remnant) = Remnant::find(store, shard, log)? else { return Ok(None) };
        let (state, first) = (remnant.stored_state(log), first_membership(remains, shard));
        let Some(mut salvage) = Salvage::new(source, shard, Some(state), &first, logs) else {
            return Ok(None);
        };
        salvage.check_completeness(logs);
        if salvage.is_blank() {
            return Ok(None);
        }
        remnant.settle(store, &mem::take(&mut salvage.tail), log)?;
        let mut found = Self { salvage, remnant: Some(remnant.into()), intake: Intake::default() };
        // A caller cannot undo loading a piece.
        while found.next_piece(store)?.is_some() {}
        Ok(Some(Self { intake: Intake::default(), ..found }))
    }

    fn drop_participants(
        &mut self,
        shard: GroupId,
        store: &impl DamagedView,
        doubts: &dyn Fn(TxnId) -> Result<bool, StoreError>,
    ) -> Result<(), StoreError> {
        let empty = MemoryStore::new();
        let (view, was_sound) = (self.salvage.view(store, &empty), self.remnant.is_none());
        let mut remnant = match self.remnant.take() {
            Some(remnant) => remnant,
            None => Remnant::of(view, shard, self.salvage.epoch.unwrap_or(Epoch(1)))?.into(),
        };
        if was_sound {
            remnant.settle(view, &self.salvage.tail, None)?;
        }
        for txn in remnant.read_prepared(view)? {
            if doubts(txn)? {
                remnant.drop_participant(txn);
            }
        }
        if !was_sound || !remnant.losses().is_empty() {
            self.salvage.tail.clear();
            self.remnant = Some(remnant);
        }
        Ok(())
    }
}

impl Salvage {
    /// The store, or an empty one if the whole state comes from the Raft log.
    fn view<'a>(&self, store: &'a dyn DamagedView, empty: &'a MemoryStore) -> &'a dyn DamagedView {
        if self.epoch.is_some() { store } else { empty }
    }
}

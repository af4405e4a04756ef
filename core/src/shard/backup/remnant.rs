//! The part of a damaged replica that a recovery can keep.
//!
//! 1. A row is kept only if it is the newest version of its key.
//! 2. Raft entries are applied until one needs a row that may be lost, so each has its original
//!    result. What the others may have changed is reported, and their keys are dropped.
//! 3. A topic that may lack a row is dropped whole, even if only a command names it.
//! 4. A participant that cannot be resolved is dropped, with the keys that it writes.
//! 5. A replica with a hole may hold half of an entry, and rows that are newer than its metadata.
//!    No entry is applied to it, and the topics that those entries may have changed are dropped.

mod unapplied;

use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::{mem, slice};

use bytes::Bytes;

use super::loss::{Loss, LossKind};
use crate::format::{self, ROWS};
use crate::ids::{Epoch, GroupId, LogIndex};
use crate::ordered::{OrdMap, OrdSet};
use crate::raft::message::Entry;
use crate::shard::apply;
use crate::shard::key::{self, PREFIX, Pointer};
use crate::shard::pending::Pending;
use crate::shard::state::{Meta, State};
use crate::shard::topic::{Inventory, topic_of};
use crate::shard::transaction::Record;
use crate::shard::transaction::command::TxnId;
use crate::shard::transfer;
use crate::shard::ttl::End;
use crate::store::{KeyRange, MemoryStore, StoreError, StoreState, View};
use crate::wal::RecoveredGroup;

/// A store that can be read around its damage. Its [`View`] returns [`StoreError::damage`] for any
/// read whose result the damage could change. The defaults describe a sound store.
pub trait DamagedView: View {
    /// The ranges in which keys may be missing. They include the holes.
    fn gaps(&self) -> &[KeyRange] {
        &[]
    }

    /// The ranges that the store's worker has given up.
    fn holes(&self) -> &[KeyRange] {
        &[]
    }

    /// Visits the last readable value of each key in `from..to`, in ascending order, until `visit`
    /// returns false. The third argument is false if that value may be outdated or is unreadable,
    /// which happens only in a gap.
    ///
    /// # Errors
    /// A read failed outside the known damage.
    fn scan_readable(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> Result<(), StoreError> {
        self.scan(from, to, false, &mut |key, value| visit(key, value, true))
    }
}

impl DamagedView for MemoryStore {}

type Visit<'a> = &'a mut dyn FnMut(&[u8], &[u8], bool) -> bool;

/// What remains of one replica. It holds only the differences from the replica's store.
#[derive(Debug)]
pub(crate) struct Remnant {
    prefix: [u8; PREFIX],
    epoch: Epoch,
    meta: Meta,
    /// Whether `meta` is the newest version, and matches the rows.
    is_exact: bool,
    /// Rule 5.
    is_torn: bool,
    /// The rows that were written (`Some`) or dropped (`None`), by suffix.
    changes: OrdMap<Vec<u8>, Option<Bytes>>,
    dropped_topics: OrdSet<Vec<u8>>,
    inventory: Inventory,
    /// The ranges of suffixes in which rows may be missing.
    gaps: Vec<KeyRange>,
    /// The command of each prepared participant.
    prepared: OrdMap<TxnId, Bytes>,
    /// The transactions whose `Decide` was not applied.
    undecided: OrdSet<TxnId>,
    losses: OrdSet<Loss>,
}

impl Remnant {
    /// Finds a shard's rows. Returns `None` if it has none, or if their epoch is in doubt.
    pub(crate) fn find(
        view: &dyn DamagedView,
        shard: GroupId,
        log: Option<&RecoveredGroup>,
    ) -> Result<Option<Self>, StoreError> {
        if let Some(pointer) = unless_lost(view.get(&key::pointer(shard)))? {
            let epoch = pointer.and_then(|it| Pointer::decode(&it)).map(|it| it.current);
            let epoch = epoch.filter(|epoch| *epoch != Epoch(0));
            return epoch.map(|epoch| Self::of(view, shard, epoch)).transpose();
        }
        let first = first_epoch(view, shard, Epoch(0))?;
        let (Some(log), Some(epoch)) = (log, first) else { return Ok(None) };
        if first_epoch(view, shard, epoch.next())?.is_some() {
            return Ok(None);
        }
        // The only epoch could be an unfinished snapshot, or one that a snapshot has replaced.
        let found = Self::of(view, shard, epoch)?;
        let is_sole = matches!(&log.membership.voters[..], [only] if only.id == log.replica);
        let reaches_log = log.cut_index > LogIndex(0) && found.meta.index >= log.cut_index;
        Ok((is_sole || reaches_log).then_some(found))
    }

    /// The rows of one epoch.
    pub(crate) fn of(
        view: &dyn DamagedView,
        shard: GroupId,
        epoch: Epoch,
    ) -> Result<Self, StoreError> {
        let prefix = key::epoch(shard, epoch);
        let is_torn = view.holes().iter().any(|hole| hole.overlaps(&prefix, &key::after(&prefix)));
        let (row, mut stored) = (key::join(&prefix, &[key::META]), None);
        view.scan_readable(&row, &key::next(row.clone()), &mut |_, value, _| {
            stored = Meta::decode(value).ok().filter(|meta| meta.group == shard);
            false
        })?;
        let is_exact = match unless_lost(view.get(&row))? {
            Some(Some(_)) if stored.is_none() => {
                return Err(StoreError::failure(format!("the state of {shard} cannot be decoded")));
            }
            newest => newest.is_some() && !is_torn,
        };
        let meta = stored.unwrap_or_else(|| State::new(shard, epoch, Default::default()).meta);
        let (changes, dropped_topics, inventory, prepared, undecided, losses) = Default::default();
        Ok(Self {
            prefix,
            epoch,
            meta,
            is_exact,
            is_torn,
            changes,
            dropped_topics,
            inventory,
            gaps: Vec::new(),
            prepared,
            undecided,
            losses,
        })
    }

    /// The state that the rows have reached, or an earlier one if the metadata is lost.
    pub(crate) fn stored_state(&self, log: Option<&RecoveredGroup>) -> StoreState {
        let mut state = State::new(self.meta.group, self.epoch, Default::default());
        state.meta = self.meta.clone();
        if let Some(log) = log.filter(|log| !self.is_exact && self.meta.index <= log.cut_index) {
            (state.meta.index, state.meta.term) = (log.cut_index, log.cut_term);
            state.meta.membership = log.membership.clone();
        }
        state.store_state()
    }

    /// Applies the entries that follow [`Self::stored_state`], and decides what to drop. `log` is
    /// the replica's own Raft log.
    pub(crate) fn settle(
        &mut self,
        view: &dyn DamagedView,
        tail: &[Entry],
        log: Option<&RecoveredGroup>,
    ) -> Result<(), StoreError> {
        unapplied::check_decodable(tail)?;
        let rest = &tail[self.replay(view, tail)?..];
        let entries = log.map_or(&[][..], |log| &log.entries);
        let clocks = unapplied::clocks(entries).max(unapplied::clocks(rest));
        // Each entry carries the shard time, but the missed time is a sum over all entries.
        let has_history = self.is_exact || log.is_some_and(|log| self.meta.index >= log.cut_index);
        let knows_time = has_history || clocks.is_some();
        let (stamp, wall_ms) = clocks.unwrap_or_default();
        unapplied::advance(&mut self.meta, entries, rest);
        let knows_real_time = has_history || (knows_time && self.meta.version < format::REAL_TIME);
        self.meta.stamp = self.meta.stamp.max(stamp);
        let partitions = self.survey(view, knows_real_time)?;
        self.note_gaps(view, &partitions);
        if knows_time && !knows_real_time {
            self.drop_deduplication(view)?;
        }
        if !knows_time || (self.is_torn && log.is_none()) {
            self.drop_topics(self.inventory.all());
        } else if self.is_torn && !rest.is_empty() {
            self.drop_topics(self.inventory.due(stamp, wall_ms));
        }
        self.forgo(view, entries, rest)
    }

    /// Applies as many entries as rule 2 allows, and returns their number.
    fn replay(&mut self, view: &dyn DamagedView, tail: &[Entry]) -> Result<usize, StoreError> {
        let (group, mut count) = (self.meta.group, tail.len());
        while self.is_exact && count > 0 {
            let loaded = match self.meta.index {
                LogIndex(0) => Ok(State::new(group, self.epoch, Default::default())),
                LogIndex(_) => State::load(view, group, self.epoch),
            };
            let Some(mut state) = unless_lost(loaded)? else { break };
            let mut pending = Pending::default();
            let applied = apply_readable(&mut state, view, &mut pending, &tail[..count])?;
            // A failed entry has left the state half changed, so the others are applied again.
            if mem::replace(&mut count, applied) == applied {
                state.write(&mut pending);
                let writes = pending.take(true).writes.into_iter();
                self.changes.extend(writes.map(|(key, value)| (key[PREFIX..].to_vec(), value)));
                self.meta = state.meta;
                return Ok(count);
            }
        }
        Ok(0)
    }

    /// The transactions that are prepared in this shard.
    pub(crate) fn read_prepared(
        &mut self,
        view: &dyn DamagedView,
    ) -> Result<Vec<TxnId>, StoreError> {
        let (mut prepared, kind) = (OrdMap::new(), [key::TRANSACTION]);
        self.scan(view, &kind, &mut |suffix, value, _| {
            if let Some(Record::Part(txn, part)) = Record::decode(suffix, value) {
                prepared.insert(txn, part.command());
            }
            suffix.starts_with(&kind)
        })?;
        self.prepared = prepared;
        Ok(self.prepared.keys().copied().collect())
    }

    /// Whether this shard may have committed a transaction without a trace in its remaining rows.
    pub(crate) fn doubts(&self, view: &dyn DamagedView, txn: TxnId) -> Result<bool, StoreError> {
        Ok(match self.get(view, &Record::decision_suffix(txn))? {
            Some(Some(_)) => false,
            Some(None) => self.undecided.contains(&txn),
            None => true,
        })
    }

    pub(crate) fn losses(&self) -> Vec<Loss> {
        self.losses.iter().cloned().collect()
    }

    /// Reads the kept pairs that follow the suffix `after`, up to about `bytes` bytes. The result
    /// is empty after the last pair.
    pub(crate) fn read_pairs(
        &self,
        view: &dyn DamagedView,
        after: &[u8],
        bytes: usize,
    ) -> Result<Bytes, StoreError> {
        let (mut pairs, mut failure) = (Vec::new(), None);
        if after.is_empty() {
            let version = if self.is_exact { format::of_rows(self.meta.version) } else { ROWS };
            let meta = Meta { version, ..self.meta.clone() };
            transfer::encode_pair(&mut pairs, &[key::META], &meta.encode());
        }
        self.scan(view, &key::next(after.to_vec()), &mut |suffix, value, is_newest| {
            match self.keeps(view, suffix).map(|keeps| keeps && is_newest) {
                Ok(true) => transfer::encode_pair(&mut pairs, suffix, value),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
            failure.is_none() && pairs.len() < bytes
        })?;
        failure.map_or(Ok(pairs.into()), Err)
    }

    fn keeps(&self, view: &dyn DamagedView, suffix: &[u8]) -> Result<bool, StoreError> {
        if let Some((_, name)) = key::split_end(suffix) {
            // An expiry row goes with its key.
            let row = [&[key::DATA], name].concat();
            let full = key::join(&self.prefix, &row);
            let may_be_dropped =
                self.changes.contains_key(&row) || view.gaps().iter().any(|it| it.contains(&full));
            return Ok(!may_be_dropped || self.get(view, &row)?.flatten().is_some());
        }
        // A new cluster needs none of these, and they could contradict the metadata.
        let unused = [key::META, key::SESSION, key::HOLDER, key::BACKUP, key::LAST_CHANGES];
        Ok(!unused.contains(&suffix[0])
            && topic_of(suffix).is_none_or(|topic| !self.dropped_topics.contains(topic)))
    }

    /// Reads all rows once. Returns the partitions that they name.
    fn survey(
        &mut self,
        view: &dyn DamagedView,
        knows_real_time: bool,
    ) -> Result<OrdSet<Vec<u8>>, StoreError> {
        let (mut partitions, mut inventory) = (OrdSet::new(), Inventory::default());
        let (mut revision, mut expiring, mut semaphores) =
            (self.meta.revision, Vec::new(), Vec::new());
        self.scan(view, &[], &mut |suffix, value, is_newest| {
            if let Some((partition, _)) = key::split_data(suffix) {
                if !partitions.contains(partition) {
                    partitions.insert(partition.to_vec());
                }
                revision = revision.max(key::split_value(value).map_or(revision, |it| it.0));
            } else if let Some((end, name)) = key::split_end(suffix) {
                // Such a key may have expired.
                let is_in_doubt = !is_newest || (!knows_real_time && matches!(end, End::At(_)));
                expiring.extend(is_in_doubt.then(|| name.to_vec()));
            } else if let ([key::SEMAPHORE, name @ ..], false) = (suffix, is_newest) {
                semaphores.extend((!name.is_empty()).then(|| name.to_vec()));
            }
            inventory.note(suffix, value, is_newest);
            true
        })?;
        (self.meta.revision, self.inventory) = (revision, inventory);
        for (partition, key) in expiring.iter().filter_map(|name| key::split_name(name)) {
            self.drop_key(partition, key);
        }
        semaphores.iter().for_each(|name| self.drop_semaphore(name));
        Ok(partitions)
    }

    /// Reports what each gap may hold, and applies rule 3.
    fn note_gaps(&mut self, view: &dyn DamagedView, partitions: &OrdSet<Vec<u8>>) {
        let epoch = KeyRange::new(self.prefix.to_vec(), key::after(&self.prefix));
        let suffix = |key: &[u8]| key.strip_prefix(&epoch.from[..]).unwrap_or(&[u8::MAX]).to_vec();
        let gaps = view.gaps().iter().filter_map(|gap| gap.intersection(&epoch));
        let mut gaps =
            Vec::from_iter(gaps.map(|it| KeyRange::new(suffix(&it.from), suffix(&it.to))));
        let is_rewritten = |gap: &KeyRange| {
            gap.to.strip_suffix(&[0]) == Some(&gap.from)
                && self.changes.get(&gap.from).is_some_and(Option::is_some)
        };
        gaps.retain(|gap| !is_rewritten(gap));
        gaps.iter().for_each(|gap| self.losses.extend(lost_keys(gap, partitions)));

        let has_gap = |from: &[u8], to: &[u8]| gaps.iter().any(|gap| gap.overlaps(from, to));
        let lacks = |kind: u8| has_gap(&[kind], &[kind + 1]);
        let unnamed = [
            (LossKind::Expiries, key::EXPIRIES.into_iter().any(lacks)),
            (LossKind::Topic, Inventory::may_lack_topics(&has_gap)),
            (LossKind::ProcName, Inventory::may_lack_proc_names(&has_gap)),
            (LossKind::Semaphore, lacks(key::SEMAPHORE)),
            (LossKind::Transaction, lacks(key::TRANSACTION)),
        ];
        self.losses.extend(unnamed.into_iter().filter(|it| it.1).map(|it| Loss::unnamed(it.0)));
        self.drop_topics(self.inventory.incomplete(&has_gap));
        self.gaps = gaps;
    }

    /// Whether a topic was dropped, or may have lost all of its rows.
    fn is_lost(&self, topic: &[u8]) -> bool {
        let has_gap = |from: &[u8], to: &[u8]| self.gaps.iter().any(|gap| gap.overlaps(from, to));
        self.dropped_topics.contains(topic) || self.inventory.may_lack_whole(topic, &has_gap)
    }

    fn drop_key(&mut self, partition: &[u8], key: &[u8]) {
        if let Some(begin) = key::data_begin(partition) {
            self.changes.insert([&begin, partition, key].concat(), None);
            self.losses.insert(Loss::keys(partition, key, Some(&key::next(key.to_vec()))));
        }
    }

    /// A window of unknown length could discard new records for weeks.
    fn drop_deduplication(&mut self, view: &dyn DamagedView) -> Result<(), StoreError> {
        let mut rows = Vec::new();
        self.scan(view, &[key::DEDUPE], &mut |suffix, _, _| {
            let is_row = suffix[0] == key::DEDUPE;
            rows.extend(is_row.then(|| (suffix.to_vec(), None)));
            is_row
        })?;
        self.losses.extend((!rows.is_empty()).then(|| Loss::unnamed(LossKind::Deduplication)));
        self.changes.extend(rows);
        Ok(())
    }

    fn drop_semaphore(&mut self, name: &[u8]) {
        self.changes.insert(key::semaphore(name), None);
        self.losses.insert(Loss::named(LossKind::Semaphore, name));
    }

    fn drop_topics(&mut self, topics: Vec<Vec<u8>>) {
        for topic in topics {
            let is_queue = self.inventory.is_queue(&topic);
            let kind = if is_queue { LossKind::Queue } else { LossKind::Topic };
            self.losses.remove(&Loss::named(LossKind::LastChanges, &topic));
            self.losses.insert(Loss::named(kind, &topic));
            self.dropped_topics.insert(topic);
        }
    }

    fn note_transaction(&mut self, txn: TxnId) {
        self.losses.insert(Loss::named(LossKind::Transaction, txn.to_string().as_bytes()));
    }

    /// The value of a row, with the changes. The outer `None` means that it is unknown.
    fn get(
        &self,
        view: &dyn DamagedView,
        suffix: &[u8],
    ) -> Result<Option<Option<Bytes>>, StoreError> {
        match self.changes.get(suffix) {
            Some(changed) => Ok(Some(changed.clone())),
            None => unless_lost(view.get(&key::join(&self.prefix, suffix))),
        }
    }

    /// Visits the rows from a suffix on, with the changes.
    fn scan(
        &self,
        view: &dyn DamagedView,
        from: &[u8],
        visit: Visit<'_>,
    ) -> Result<(), StoreError> {
        let written = self.changes.range::<Vec<u8>, _>(from.to_vec()..);
        let mut written = written.filter_map(|(key, it)| Some((key, it.as_ref()?))).peekable();
        let (from, to) = (key::join(&self.prefix, from), key::after(&self.prefix));
        let mut goes_on = true;
        view.scan_readable(&from, &to, &mut |key, value, is_newest| {
            let suffix = &key[PREFIX..];
            while goes_on && let Some((its, value)) = written.next_if(|it| it.0[..] < *suffix) {
                goes_on = visit(its, value, true);
            }
            goes_on =
                goes_on && (self.changes.contains_key(suffix) || visit(suffix, value, is_newest));
            goes_on
        })?;
        while goes_on && let Some((suffix, value)) = written.next() {
            goes_on = visit(suffix, value, true);
        }
        Ok(())
    }
}

/// Applies entries until one meets damage. Returns the number of entries before that one.
fn apply_readable(
    state: &mut State,
    view: &dyn View,
    pending: &mut Pending,
    entries: &[Entry],
) -> Result<usize, StoreError> {
    for (count, entry) in entries.iter().enumerate() {
        if entry.term < state.meta.term {
            return Err(StoreError::failure(format!("the log of {} is damaged", state.meta.group)));
        }
        let applied = apply::apply(state, view, pending, slice::from_ref(entry), None);
        if unless_lost(applied.map_err(StoreError::from))?.is_none() {
            return Ok(count);
        }
        state.backups.pinning.clear();
        state.is_compared = false;
    }
    Ok(entries.len())
}

/// The first epoch from `least` on in which a shard has a readable row.
fn first_epoch(
    view: &dyn DamagedView,
    shard: GroupId,
    least: Epoch,
) -> Result<Option<Epoch>, StoreError> {
    let (to, mut found) = (key::epoch(shard, Epoch(u32::MAX)), None);
    view.scan_readable(&key::epoch(shard, least), &to, &mut |key, _, _| {
        let number = key.get(..PREFIX).and_then(|prefix| prefix.last_chunk().copied());
        found = number.map(|number| Epoch(u32::from_be_bytes(number)));
        false
    })?;
    Ok(found)
}

/// The ranges of keys in a gap, which is given by suffixes.
fn lost_keys(gap: &KeyRange, partitions: &OrdSet<Vec<u8>>) -> Vec<Loss> {
    if !gap.overlaps(&[key::DATA], &[key::DATA + 1]) {
        return Vec::new();
    }
    let [first, last] = [&gap.from, &gap.to].map(|it| key::split_data(it).map(|(name, _)| name));
    let is_within_one = first.is_some() && first == last;
    let others = partitions.iter().map(Vec::as_slice).filter(|_| !is_within_one);
    let named = others.chain(first).chain(last).filter_map(|name| {
        let begin = [&key::data_begin(name)?, name].concat();
        let [start, end] = [&gap.from, &gap.to].map(|it| it.strip_prefix(&begin[..]));
        let is_hit = gap.overlaps(&begin, &key::after(&begin));
        is_hit.then(|| Loss::keys(name, start.unwrap_or_default(), end))
    });
    named.chain((!is_within_one).then(|| Loss::unnamed(LossKind::Keys))).collect()
}

/// Returns `None` for a read that has met damage.
fn unless_lost<T>(read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match read {
        Err(error) if error.is_damage() => Ok(None),
        read => read.map(Some),
    }
}

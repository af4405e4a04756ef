//! The read path, newest first: the active memtable, frozen memtables, and tables.

use std::cmp::Ordering;
use std::sync::Arc;
use std::sync::atomic::{self, AtomicUsize};

use bytes::Bytes;
use ring_core::ids::len_usize;
use ring_core::store::{Range, StoreError};

use super::tables::Recent;
use super::version::{Value, Version};

/// A snapshot of the frozen memtables and the tables.
pub(super) struct Levels {
    /// Oldest first.
    pub(super) frozen: Vec<Arc<Recent>>,
    pub(super) tables: Arc<Version>,
    /// Counts the tombstones that the store's scans skip.
    pub(super) skipped: Arc<AtomicUsize>,
}

/// The inclusive start and the exclusive end of a scan.
type Bounds<'a> = (&'a [u8], &'a [u8]);

impl Levels {
    pub(super) fn of(tables: Arc<Version>) -> Self {
        Self { frozen: Vec::new(), tables, skipped: Arc::default() }
    }

    /// Returns a new snapshot of the same store, with these memtables and tables.
    pub(super) fn with(&self, frozen: Vec<Arc<Recent>>, tables: Arc<Version>) -> Self {
        Self { frozen, tables, skipped: Arc::clone(&self.skipped) }
    }

    /// A copy with one more frozen memtable.
    pub(super) fn with_map(&self, map: Recent) -> Self {
        let frozen = self.frozen.iter().cloned().chain([Arc::new(map)]);
        self.with(frozen.collect(), Arc::clone(&self.tables))
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if self.tables.holes.iter().any(|hole| hole.contains(key)) {
            return Err(self.tables.hole_error());
        }
        for map in self.frozen.iter().rev() {
            if let Some(value) = map.get(key) {
                return Ok(value.clone());
            }
        }
        self.tables.get(key)
    }

    /// See [`ring_core::store::View::scan_step`].
    pub(super) fn scan(
        &self,
        recent: Option<&Recent>,
        bounds: Bounds<'_>,
        reverse: bool,
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.walk(recent, bounds, reverse, true, tombstones_max, |key, value| match value {
            Value::Inline(value) => Ok(visit(key, value)),
            Value::Separate(pointer) => Ok(visit(key, &self.tables.follow(key, pointer)?)),
        })
    }

    /// See [`ring_core::store::View::scan_lengths`].
    pub(super) fn scan_lengths(
        &self,
        recent: Option<&Recent>,
        bounds: Bounds<'_>,
        tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], usize) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        self.walk(recent, bounds, false, false, tombstones_max, |key, value| match value {
            Value::Inline(value) => Ok(visit(key, value.len())),
            Value::Separate(pointer) => Ok(visit(key, len_usize(pointer.len.into()))),
        })
    }

    /// See [`ring_core::store::Store::approximate_bytes`]. Does not read the disk.
    pub(super) fn approximate_bytes(&self, recent: Option<&Recent>, (from, to): Bounds<'_>) -> u64 {
        let len = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        let maps = recent.into_iter().chain(self.frozen.iter().map(Arc::as_ref));
        let in_memory: u64 = maps.map(|map| map.approximate_bytes(from, to, len)).sum();
        in_memory + self.tables.totals.within(from, to)
    }

    fn walk(
        &self,
        recent: Option<&Recent>,
        (from, to): Bounds<'_>,
        reverse: bool,
        needs_values: bool,
        tombstones_max: usize,
        mut visit: impl FnMut(&[u8], Value<&[u8]>) -> Result<bool, StoreError>,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        if from >= to {
            return Ok(None);
        } else if self.tables.holes.iter().any(|hole| hole.overlaps(from, to)) {
            return Err(self.tables.hole_error());
        }
        let newest_first = recent.into_iter().chain(self.frozen.iter().rev().map(Arc::as_ref));
        let mut memory = Memory::new(newest_first.map(|map| map.range(from, to, reverse)), reverse);
        let mut tables = self.tables.scan(from, to, reverse);
        tables.needs_values = needs_values;
        let mut stored = tables.next().transpose()?;
        let mut skipped = 0;
        let stopped_at = loop {
            let order = match (memory.first(), &stored) {
                (None, _) => Ordering::Greater,
                (Some(_), None) => Ordering::Less,
                (Some((key, _)), Some((stored, _))) if reverse => stored.cmp(key),
                (Some((key, _)), Some((stored, _))) => key.cmp(stored),
            };
            let (key, value) = match (memory.first().filter(|_| order.is_le()), &stored) {
                (Some((key, value)), _) => (key, value.as_deref().map(Value::Inline)),
                (None, Some((key, value))) => (key, value.as_ref().map(Value::as_slice)),
                (None, None) => break None,
            };
            if let Some(value) = value {
                if !visit(key, value)? {
                    break None;
                }
            } else {
                skipped += 1;
                if skipped >= tombstones_max {
                    break Some(key.to_vec());
                }
            }
            if order.is_ge() {
                stored = tables.next().transpose()?;
            }
            if order.is_le() {
                memory.turn();
            }
        };
        self.skipped.fetch_add(skipped, atomic::Ordering::Relaxed);
        Ok(stopped_at)
    }
}

/// A merging iterator over ranges of memtables, newest first.
struct Memory<'a> {
    ranges: Vec<Range<'a, Option<Bytes>>>,
    /// The next pair of each range.
    heads: Vec<Option<Pair<'a>>>,
    /// The index of the range that has the next key. If several ranges have that key, the newest
    /// wins.
    first: Option<usize>,
    reverse: bool,
}

type Pair<'a> = (&'a Bytes, &'a Option<Bytes>);

impl<'a> Memory<'a> {
    fn new(ranges: impl Iterator<Item = Range<'a, Option<Bytes>>>, reverse: bool) -> Self {
        let mut ranges: Vec<_> = ranges.collect();
        let heads = ranges.iter_mut().map(Iterator::next).collect();
        let mut memory = Self { ranges, heads, first: None, reverse };
        memory.find_first();
        memory
    }

    fn first(&self) -> Option<Pair<'a>> {
        self.first.and_then(|place| self.heads[place])
    }

    /// Advances to the next key.
    fn turn(&mut self) {
        let Some((passed, _)) = self.first() else {
            return;
        };
        for (head, range) in self.heads.iter_mut().zip(&mut self.ranges) {
            if head.is_some_and(|(key, _)| key == passed) {
                *head = range.next();
            }
        }
        self.find_first();
    }

    fn find_first(&mut self) {
        self.first = None;
        for (place, head) in self.heads.iter().enumerate() {
            let Some((key, _)) = head else {
                continue;
            };
            let is_before = self.first().is_none_or(|(first, _)| match self.reverse {
                true => *key > first,
                false => *key < first,
            });
            if is_before {
                self.first = Some(place);
            }
        }
    }
}

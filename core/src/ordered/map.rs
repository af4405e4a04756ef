//! The map.

use alloc::vec::{self, Vec};
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::mem::{self, ManuallyDrop};
use core::ops::{Bound, RangeBounds};

use super::entry::{Entry, OccupiedEntry, VacantEntry};
use super::iter::{ExtractIf, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut};

/// An ordered map, with the methods of `BTreeMap` that libring uses.
///
/// The entries lie in sorted *chunks*. A small map is one vector. In a large one, a lookup is two
/// binary searches, and a change moves part of one chunk. Chunks grow with the cube root of the
/// length, which keeps the list of chunks cheap to change.
///
/// Invariants, which `check` asserts:
/// 1. The keys ascend, within each chunk and from one chunk to the next.
/// 2. No chunk is empty, except the only chunk of an empty map.
/// 3. `len` is the number of entries in all chunks.
#[derive(Clone)]
pub struct OrdMap<K, V> {
    /// Chunk 0. It is apart from the others, so that a small map needs one allocation.
    first: ManuallyDrop<Vec<(K, V)>>,
    rest: ManuallyDrop<Vec<Vec<(K, V)>>>,
    len: usize,
}

/// Ordinary drop glue is inlined into each owner, and is compiled again by each crate that drops an
/// owner. Crates share the instantiations of a function that is never inlined.
impl<K, V> Drop for OrdMap<K, V> {
    #[inline(never)]
    fn drop(&mut self) {
        drop(mem::take(&mut *self.first));
        drop(mem::take(&mut *self.rest));
    }
}

#[expect(missing_docs, reason = "the methods are those of `BTreeMap`")]
impl<K, V> OrdMap<K, V> {
    pub const fn new() -> Self {
        Self { first: ManuallyDrop::new(Vec::new()), rest: ManuallyDrop::new(Vec::new()), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { range: Range { front: &self.first, middle: &self.rest, back: &[] }, len: self.len }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        let range = RangeMut { front: &mut self.first, middle: &mut self.rest, back: &mut [] };
        IterMut { range, len: self.len }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter())
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter())
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut(self.iter_mut())
    }

    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> + ExactSizeIterator {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> + ExactSizeIterator {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        let [(key, value), ..] = self.first.as_slice() else { return None };
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        let [.., (key, value)] = self.chunk(self.rest.len()) else { return None };
        Some((key, value))
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.len == 0 { None } else { Some(OccupiedEntry { map: self, place: START }) }
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.len == 0 { None } else { Some(self.remove_at(&mut { START })) }
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let mut place = self.end();
        place.index = place.index.checked_sub(1)?;
        Some(self.remove_at(&mut place))
    }

    /// Adds an entry whose key is greater than all others.
    pub(super) fn push(&mut self, key: K, value: V) {
        self.insert_at(self.end(), (key, value));
    }

    fn chunk(&self, chunk: usize) -> &[(K, V)] {
        if chunk == 0 { &self.first } else { &self.rest.as_slice()[chunk - 1] }
    }

    fn chunk_mut(&mut self, chunk: usize) -> &mut Vec<(K, V)> {
        if chunk == 0 { &mut self.first } else { &mut self.rest.as_mut_slice()[chunk - 1] }
    }

    pub(super) fn at(&self, place: Place) -> &(K, V) {
        &self.chunk(place.chunk)[place.index]
    }

    pub(super) fn at_mut(&mut self, place: Place) -> &mut (K, V) {
        &mut self.chunk_mut(place.chunk).as_mut_slice()[place.index]
    }

    fn end(&self) -> Place {
        Place { chunk: self.rest.len(), index: self.chunk(self.rest.len()).len() }
    }

    #[inline(never)]
    pub(super) fn insert_at(&mut self, mut place: Place, entry: (K, V)) -> &mut V {
        let chunks = self.rest.len();
        let entries = self.chunk_mut(place.chunk);
        let len = entries.len();
        if len == entries.capacity() && is_large(len, size_of::<(K, V)>(), chunks) {
            // Ascending keys, such as ids and deadlines, leave full chunks behind.
            let kept = if place.chunk == chunks && place.index == len { len } else { len / 2 };
            self.split(place.chunk, kept);
            if place.index >= kept {
                place = Place { chunk: place.chunk + 1, index: place.index - kept };
            }
        }
        self.len += 1;
        &mut self.chunk_mut(place.chunk).insert_mut(place.index, entry).1
    }

    #[cold]
    #[inline(never)]
    fn split(&mut self, chunk: usize, kept: usize) {
        let upper = self.chunk_mut(chunk).split_off(kept);
        self.rest.insert(chunk, upper);
    }

    /// Removes an entry, and leaves `place` at the gap.
    #[inline(never)]
    pub(super) fn remove_at(&mut self, place: &mut Place) -> (K, V) {
        let chunks = self.rest.len();
        self.len -= 1;
        let entries = self.chunk_mut(place.chunk);
        let entry = entries.remove(place.index);
        let is_inner = 0 < place.chunk && place.chunk < chunks;
        // Without merges, scattered survivors would each keep a chunk. The outer chunks are exempt
        // until they are empty, because a queue drains the first and fills the last.
        if (chunks > 0 && entries.is_empty())
            || (is_inner && !is_large(4 * entries.len(), size_of::<(K, V)>(), chunks))
        {
            self.merge(place);
        }
        entry
    }

    /// Dissolves the chunk of `place`, and keeps `place` at the same gap.
    #[cold]
    #[inline(never)]
    fn merge(&mut self, place: &mut Place) {
        let chunks = self.rest.len();
        let mut upper = self.rest.remove(place.chunk.saturating_sub(1));
        if place.chunk == 0 {
            *self.first = upper;
            return;
        }
        let lower = self.chunk_mut(place.chunk - 1);
        *place = Place { chunk: place.chunk - 1, index: lower.len() + place.index };
        // A chunk is split only when it is full, so a doubled capacity would let it grow too long.
        lower.reserve_exact(upper.len());
        lower.append(&mut upper);
        let half = lower.len() / 2;
        if is_large(half, size_of::<(K, V)>(), chunks) {
            self.split(place.chunk, half);
            if place.index >= half {
                *place = Place { chunk: place.chunk + 1, index: place.index - half };
            }
        }
    }
}

/// Defines a method that returns the entry of a key.
macro_rules! lookup {
    ($name:ident, $split_at:ident $(, $mut:tt)?) => {
        #[inline(never)]
        fn $name<Q: Ord + ?Sized>(&$($mut)? self, key: &Q) -> Option<&$($mut)? (K, V)>
        where
            K: Borrow<Q>,
        {
            let (mut entries, mut chunks) = (&$($mut)? **self.first, &$($mut)? **self.rest);
            while !chunks.is_empty()
                && let (lower, [middle, upper @ ..]) = chunks.$split_at(chunks.len() / 2)
            {
                if key < middle.as_slice()[0].0.borrow() {
                    chunks = lower;
                } else {
                    (entries, chunks) = (middle, upper);
                }
            }
            while entries.len() > SCANNED_MAX {
                let (lower, upper) = entries.$split_at(entries.len() / 2);
                entries = if key < upper[0].0.borrow() { lower } else { upper };
            }
            while let [entry, later @ ..] = entries {
                if key.cmp(entry.0.borrow()).is_eq() {
                    return Some(entry);
                }
                entries = later;
            }
            None
        }
    };
}

#[expect(missing_docs, reason = "the methods are those of `BTreeMap`")]
impl<K: Ord, V> OrdMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.pair(key)?.1)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = self.pair(key)?;
        Some((key, value))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        Some(&mut self.pair_mut(key)?.1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.pair(key).is_some()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.find(&key) {
            Ok(place) => Some(mem::replace(&mut self.at_mut(place).1, value)),
            Err(place) => {
                self.insert_at(place, (key, value));
                None
            }
        }
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.find(&key) {
            Ok(place) => Entry::Occupied(OccupiedEntry { map: self, place }),
            Err(place) => Entry::Vacant(VacantEntry { map: self, place, key }),
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(mut place) = self.find(key) else { return None };
        Some(self.remove_at(&mut place).1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let Ok(mut place) = self.find(key) else { return None };
        Some(self.remove_at(&mut place))
    }

    /// # Panics
    /// As `BTreeMap::range`: the map has entries, and the range ends before its start.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.places_of(range.start_bound(), range.end_bound());
        self.between(start, end)
    }

    /// # Panics
    /// As [`Self::range`].
    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = self.places_of(range.start_bound(), range.end_bound());
        self.between_mut(start, end)
    }

    pub fn extract_if<R, F>(&mut self, range: R, is_taken: F) -> ExtractIf<'_, K, V, R, F>
    where
        R: RangeBounds<K>,
        F: FnMut(&K, &mut V) -> bool,
    {
        ExtractIf { place: self.start_of(range.start_bound()), map: self, range, is_taken }
    }

    pub fn retain(&mut self, mut is_kept: impl FnMut(&K, &mut V) -> bool) {
        let mut place = START;
        while let Some((key, value)) = self.entry_from(&mut place) {
            if is_kept(key, value) {
                place.index += 1;
            } else {
                self.remove_at(&mut place);
            }
        }
    }

    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }

    pub fn split_off(&mut self, key: &K) -> Self {
        let (Ok(place) | Err(place)) = self.find(key);
        if place == START {
            return mem::take(self);
        }
        let mut rest = self.rest.split_off(place.chunk);
        let mut first = self.chunk_mut(place.chunk).split_off(place.index);
        if place.index == 0 {
            self.rest.pop();
        }
        if first.is_empty() && !rest.is_empty() {
            first = rest.remove(0);
        }
        let len = first.len() + rest.iter().map(Vec::len).sum::<usize>();
        self.len -= len;
        Self { first: ManuallyDrop::new(first), rest: ManuallyDrop::new(rest), len }
    }

    /// The place of a key, or else the gap in which it belongs.
    #[inline(never)]
    pub(super) fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let (mut chunk, mut entries, mut chunks) = (0, &**self.first, &**self.rest);
        while !chunks.is_empty()
            && let (lower, [middle, upper @ ..]) = chunks.split_at(chunks.len() / 2)
        {
            if key < middle.as_slice()[0].0.borrow() {
                chunks = lower;
            } else {
                (chunk, entries, chunks) = (chunk + lower.len() + 1, middle, upper);
            }
        }
        let mut index = 0;
        while entries.len() > SCANNED_MAX {
            let (lower, upper) = entries.split_at(entries.len() / 2);
            if key < upper[0].0.borrow() {
                entries = lower;
            } else {
                (index, entries) = (index + lower.len(), upper);
            }
        }
        while let [entry, later @ ..] = entries {
            match key.cmp(entry.0.borrow()) {
                Ordering::Less => break,
                Ordering::Equal => return Ok(Place { chunk, index }),
                Ordering::Greater => (index, entries) = (index + 1, later),
            }
        }
        Err(Place { chunk, index })
    }

    // Lookups have searches of their own, because a `Place` would double their cost in small maps.
    lookup!(pair, split_at);
    lookup!(pair_mut, split_at_mut, mut);

    /// The gaps at both ends of a range.
    #[inline(never)]
    fn places_of<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Place, Place)
    where
        K: Borrow<Q>,
    {
        if self.len == 0 {
            return (START, START);
        }
        assert!(!is_reversed(start, end), "a range ends before its start");
        (self.start_of(start), self.end_of(end))
    }

    fn start_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Place
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Included(key) => self.gap(key, 0),
            Bound::Excluded(key) => self.gap(key, 1),
            Bound::Unbounded => START,
        }
    }

    fn end_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Place
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Included(key) => self.gap(key, 1),
            Bound::Excluded(key) => self.gap(key, 0),
            Bound::Unbounded => self.end(),
        }
    }

    /// The gap before `key` if `skip` is 0, or after it if `skip` is 1.
    fn gap<Q: Ord + ?Sized>(&self, key: &Q, skip: usize) -> Place
    where
        K: Borrow<Q>,
    {
        match self.find(key) {
            Ok(Place { chunk, index }) => Place { chunk, index: index + skip },
            Err(place) => place,
        }
    }

    fn between(&self, start: Place, end: Place) -> Range<'_, K, V> {
        let mut range = Range { front: &[], middle: &[], back: &[] };
        if start.chunk < end.chunk {
            range.front = &self.chunk(start.chunk)[start.index..];
            range.middle = &self.rest[start.chunk..end.chunk - 1];
            range.back = &self.chunk(end.chunk)[..end.index];
        } else if start.chunk == end.chunk && start.index < end.index {
            range.front = &self.chunk(start.chunk)[start.index..end.index];
        }
        range
    }

    fn between_mut(&mut self, start: Place, end: Place) -> RangeMut<'_, K, V> {
        let mut range = RangeMut { front: &mut [], middle: &mut [], back: &mut [] };
        if start.chunk < end.chunk {
            let (inner, later) = self.rest.split_at_mut(end.chunk - 1);
            let (earlier, middle) = inner.split_at_mut(start.chunk);
            range.front = &mut earlier.last_mut().unwrap_or(&mut self.first)[start.index..];
            range.middle = middle;
            range.back = &mut later[0][..end.index];
        } else if start.chunk == end.chunk && start.index < end.index {
            range.front = &mut self.chunk_mut(start.chunk)[start.index..end.index];
        }
        range
    }

    /// The entry after the gap `place`, to which `place` then points.
    pub(super) fn entry_from(&mut self, place: &mut Place) -> Option<&mut (K, V)> {
        if place.index == self.chunk(place.chunk).len() {
            if place.chunk == self.rest.len() {
                return None;
            }
            *place = Place { chunk: place.chunk + 1, index: 0 };
        }
        Some(self.at_mut(*place))
    }

    /// Asserts the invariants, and returns the length of each chunk.
    #[cfg(test)]
    pub(super) fn check(&self) -> Vec<usize> {
        let lens = Vec::from_iter((0..=self.rest.len()).map(|chunk| self.chunk(chunk).len()));
        assert!(self.keys().is_sorted_by(|one, next| one < next));
        assert!(lens == [0] || !lens.contains(&0), "{lens:?}");
        assert_eq!(lens.iter().sum::<usize>(), self.len);
        lens
    }
}

impl<K, V> IntoIterator for OrdMap<K, V> {
    type Item = (K, V);
    type IntoIter = vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        let mut chunks = self.rest.as_mut_slice();
        while let [chunk, later @ ..] = chunks {
            self.first.append(chunk);
            chunks = later;
        }
        mem::take(&mut *self.first).into_iter()
    }
}

/// The place of an entry, or of the gap before it. `index` may be the length of the chunk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    chunk: usize,
    pub(super) index: usize,
}

/// Whether a chunk of `len` entries of `size` bytes is worth splitting, in a map of `chunks`
/// chunks. Each change moves about `bytes / 2` within the chunk, and one change in `len / 2` moves
/// half of the list of chunks. The last condition keeps these two costs of the same order.
fn is_large(len: usize, size: usize, chunks: usize) -> bool {
    let bytes = len * size;
    len >= SPLIT_LEN_MIN && bytes >= SPLIT_BYTES_MIN && bytes.saturating_mul(len) >= 32 * chunks
}

fn is_reversed<Q: Ord + ?Sized>(start: Bound<&Q>, end: Bound<&Q>) -> bool {
    match (start, end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Excluded(start), Bound::Excluded(end)) => start.cmp(end).is_ge(),
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => start.cmp(end).is_gt(),
    }
}

/// The greatest number of entries that are searched one by one.
const SCANNED_MAX: usize = 4;

const START: Place = Place { chunk: 0, index: 0 };

/// A shorter chunk is never split, because moving its entries costs less than an allocation.
const SPLIT_LEN_MIN: usize = 8;
const SPLIT_BYTES_MIN: usize = 1024;

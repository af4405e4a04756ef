//! An ordered map with byte-string keys and O(1) clones. It is a copy-on-write B+tree: clones share
//! their nodes, and a write copies only the path to the changed leaf.
//!
//! Memory latency dominates the cost of a lookup, so the layout minimizes pointer chasing. A node
//! stores two things inline: the common prefix of its keys, and the next eight bytes of each key
//! (the key's *head*). Most lookups never read a full key.
//!
//! Invariants, checked by [`Map::check`] in tests:
//! 1. All leaves have the same depth. Only the root may be empty, and no node holds more than
//!    [`ROOM`] pairs.
//! 2. The keys of a node ascend. In an inner node, the keys below child `i` are at least key `i`
//!    and less than key `i + 1`.
//! 3. All keys of a node begin with the same `shared` bytes. Each head holds the next eight bytes
//!    of its key, padded with zeros.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::mem;

use bytes::Bytes;

use crate::ids::len_u64;

/// An ordered copy-on-write map. A clone shares all nodes with the original until either is
/// changed.
#[derive(Clone, Debug)]
pub struct Map<V> {
    root: Node<V>,
    len: usize,
}

#[derive(Clone, Debug)]
enum Node<V> {
    Leaf(Arc<Keyed<V>>),
    Inner(Arc<Keyed<Node<V>>>),
}

/// The contents of a leaf or an inner node: ascending keys, each with a value or a child.
#[derive(Clone, Debug)]
struct Keyed<T> {
    shared: usize,
    /// The common prefix, truncated to `PREFIX_MAX` bytes.
    prefix: [u8; PREFIX_MAX],
    /// One head per pair; unused slots hold `u64::MAX`.
    heads: [u64; ROOM],
    pairs: Vec<(Bytes, T)>,
}

/// The result of an insertion that split a node: the new right node and its first key.
type Split<V> = Option<(Bytes, Node<V>)>;

impl<V: Clone> Default for Map<V> {
    fn default() -> Self {
        Self { root: Node::Leaf(Arc::new(Keyed::new())), len: 0 }
    }
}

impl<V: Clone> Map<V> {
    /// Creates an empty map.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the map is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    return leaf.find(key).ok().map(|place| &leaf.pairs[place].1);
                }
                Node::Inner(inner) => node = &inner.pairs[inner.child(key)].1,
            }
        }
    }

    /// Returns the greatest key.
    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.pairs.last().map(|(key, _)| &key[..]),
                Node::Inner(inner) => node = &inner.pairs.last()?.1,
            }
        }
    }

    /// Sets the value of a key, and returns the previous value.
    pub fn insert(&mut self, key: Bytes, value: V) -> Option<V> {
        let (before, split) = self.root.insert(key, value);
        if let Some((key, right)) = split {
            let left = mem::replace(&mut self.root, Node::Leaf(Arc::new(Keyed::new())));
            let mut inner = Keyed::new();
            inner.put(0, left.first_key(), left);
            inner.put(1, key, right);
            self.root = Node::Inner(Arc::new(inner));
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        self.get(key)?; // Avoid copying nodes if the key is absent.
        let before = self.root.remove(key);
        self.len -= usize::from(before.is_some());
        while let Node::Inner(inner) = &mut self.root
            && inner.pairs.len() == 1
        {
            let inner = Arc::make_mut(inner);
            self.root = inner.pairs.pop().expect("the root has one child").1;
        }
        before
    }

    /// The keys in `from..to` (from inclusive, to exclusive) in order, or in reverse order.
    #[must_use]
    pub fn range<'a>(&'a self, from: &'a [u8], to: &'a [u8], reverse: bool) -> Range<'a, V> {
        let mut range =
            Range { path: Vec::new(), leaf: &[], place: 0, from, to: Some(to), reverse };
        let start = if reverse { to } else { from };
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    range.leaf = &leaf.pairs;
                    range.place = leaf.find(start).unwrap_or_else(|place| place);
                    return range;
                }
                Node::Inner(inner) => {
                    let child = inner.child(start);
                    range.path.push((&inner.pairs, child));
                    node = &inner.pairs[child].1;
                }
            }
        }
    }

    /// Estimates the bytes of the keys and values in `from..to` from a few dozen leaves. The result
    /// is exact for a small range. In a large one, rare large values may be missed or overrated.
    #[must_use]
    pub fn approximate_bytes(&self, from: &[u8], to: &[u8], len: impl Fn(&V) -> usize) -> u64 {
        let weigh = |pairs: Pairs<'_, V>| {
            pairs.iter().map(|(key, value)| len_u64(key.len() + len(value))).sum()
        };
        self.root.estimate(from, to.max(from), &weigh)
    }

    /// Returns a read-only copy that retains only the keys in `from..to`. Its nodes may be empty,
    /// and [`Map::len`] returns the length of the original.
    pub(super) fn within(&self, from: &[u8], to: &[u8]) -> Self {
        Self { root: self.root.within(from, to.max(from)), len: self.len }
    }

    /// All keys in order.
    #[must_use]
    pub fn iter(&self) -> Range<'_, V> {
        Range { to: None, ..self.range(&[], &[], false) }
    }
}

/// The pairs of a node.
type Pairs<'a, T> = &'a [(Bytes, T)];

/// The iterator returned by [`Map::range`].
#[derive(Clone, Debug)]
pub struct Range<'a, V> {
    /// The inner nodes on the way to `leaf`, each with the child that was taken.
    path: Vec<(Pairs<'a, Node<V>>, usize)>,
    leaf: Pairs<'a, V>,
    /// The index of the next pair. In reverse order, it is that index plus 1.
    place: usize,
    from: &'a [u8],
    to: Option<&'a [u8]>,
    reverse: bool,
}

impl<'a, V> Range<'a, V> {
    /// Moves to the next leaf in iteration order. Returns false if there is none.
    fn turn_leaf(&mut self) -> bool {
        let mut node = loop {
            let Some((pairs, child)) = self.path.pop() else {
                return false;
            };
            let next = if self.reverse { child.checked_sub(1) } else { Some(child + 1) };
            if let Some(next) = next
                && let Some((_, node)) = pairs.get(next)
            {
                self.path.push((pairs, next));
                break node;
            }
        };
        loop {
            match node {
                Node::Leaf(leaf) => {
                    self.leaf = &leaf.pairs;
                    self.place = if self.reverse { leaf.pairs.len() } else { 0 };
                    return true;
                }
                Node::Inner(inner) => {
                    let child = if self.reverse { inner.pairs.len() - 1 } else { 0 };
                    self.path.push((&inner.pairs, child));
                    node = &inner.pairs[child].1;
                }
            }
        }
    }

    fn end(&mut self) -> Option<(&'a Bytes, &'a V)> {
        self.path.clear();
        self.leaf = &[];
        self.place = 0;
        None
    }
}

impl<'a, V> Iterator for Range<'a, V> {
    type Item = (&'a Bytes, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let place = if self.reverse { self.place.checked_sub(1) } else { Some(self.place) };
            if let Some(place) = place
                && let Some((key, value)) = self.leaf.get(place)
            {
                self.place = if self.reverse { place } else { place + 1 };
                let is_in = match self.to {
                    _ if self.reverse => key[..] >= *self.from,
                    Some(to) => key[..] < *to,
                    None => true,
                };
                return if is_in { Some((key, value)) } else { self.end() };
            }
            if !self.turn_leaf() {
                return self.end();
            }
        }
    }
}

impl<V: Clone> Node<V> {
    fn first_key(&self) -> Bytes {
        match self {
            Node::Leaf(leaf) => leaf.pairs[0].0.clone(),
            Node::Inner(inner) => inner.pairs[0].0.clone(),
        }
    }

    fn within(&self, from: &[u8], to: &[u8]) -> Self {
        match self {
            Node::Leaf(leaf) => {
                let place = |key| leaf.find(key).unwrap_or_else(|place| place);
                Node::Leaf(Keyed::of(leaf.pairs[place(from)..place(to)].to_vec()))
            }
            Node::Inner(inner) => {
                let mut pairs = inner.pairs[inner.child(from)..=inner.child(to)].to_vec();
                let last = pairs.len() - 1;
                for edge in core::iter::once(0).chain((last > 0).then_some(last)) {
                    pairs[edge].1 = pairs[edge].1.within(from, to);
                }
                Node::Inner(Keyed::of(pairs))
            }
        }
    }

    /// Estimates the weight of `from..to`. Follows both bounds, and samples the nodes between them.
    fn estimate(&self, from: &[u8], to: &[u8], weigh: &impl Fn(Pairs<'_, V>) -> u64) -> u64 {
        match self {
            Node::Leaf(leaf) => {
                let place = |key| leaf.find(key).unwrap_or_else(|place| place);
                weigh(&leaf.pairs[place(from)..place(to)])
            }
            Node::Inner(inner) => {
                let (first, last) = (inner.child(from), inner.child(to));
                let edge = |place: usize| inner.pairs[place].1.estimate(from, to, weigh);
                let cuts_first = inner.pairs[first].0[..] < *from;
                if first == last {
                    return edge(last);
                }
                let whole = &inner.pairs[first + usize::from(cuts_first)..last];
                let rest = Self::sample(whole, SAMPLED_LEAVES, weigh) + edge(last);
                if cuts_first { edge(first) + rest } else { rest }
            }
        }
    }

    /// Extrapolates the weight of siblings from at most `leaves` evenly spaced leaves below them.
    fn sample(nodes: Pairs<'_, Self>, leaves: usize, weigh: &impl Fn(Pairs<'_, V>) -> u64) -> u64 {
        let count = nodes.len().min(leaves);
        let weights =
            (0..count).map(|part| match &nodes[(2 * part + 1) * nodes.len() / (2 * count)].1 {
                Node::Leaf(leaf) => weigh(&leaf.pairs),
                Node::Inner(inner) => Self::sample(&inner.pairs, leaves / count, weigh),
            });
        weights.sum::<u64>() * len_u64(nodes.len()) / len_u64(count.max(1))
    }

    fn insert(&mut self, key: Bytes, value: V) -> (Option<V>, Split<V>) {
        match self {
            Node::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                match leaf.find(&key) {
                    Ok(place) => (Some(mem::replace(&mut leaf.pairs[place].1, value)), None),
                    Err(place) => {
                        let right = leaf.insert(place, key, value);
                        (None, right.map(|(key, right)| (key, Node::Leaf(Arc::new(right)))))
                    }
                }
            }
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let place = match inner.find(&key) {
                    Ok(place) => place,
                    Err(0) => {
                        inner.lower(key.clone());
                        0
                    }
                    Err(place) => place - 1,
                };
                let (before, split) = inner.pairs[place].1.insert(key, value);
                let right = split.and_then(|(key, node)| inner.insert(place + 1, key, node));
                (before, right.map(|(key, right)| (key, Node::Inner(Arc::new(right)))))
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<V> {
        match self {
            Node::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                let place = leaf.find(key).ok()?;
                Some(leaf.take(place).1)
            }
            Node::Inner(inner) => {
                let inner = Arc::make_mut(inner);
                let place = inner.child(key);
                let before = inner.pairs[place].1.remove(key);
                inner.rebalance(place);
                before
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Node::Leaf(leaf) => leaf.pairs.len(),
            Node::Inner(inner) => inner.pairs.len(),
        }
    }

    /// Merges in the right sibling, which must be of the same kind.
    fn append(&mut self, right: Self) {
        match (self, right) {
            (Node::Leaf(left), Node::Leaf(right)) => Arc::make_mut(left).append(right),
            (Node::Inner(left), Node::Inner(right)) => Arc::make_mut(left).append(right),
            (Node::Leaf(_), Node::Inner(_)) | (Node::Inner(_), Node::Leaf(_)) => {
                unreachable!("all leaves are equally deep")
            }
        }
    }
}

impl<V: Clone> Keyed<Node<V>> {
    /// Removes a child that has become empty, or merges a child that has become small with a
    /// neighbour.
    fn rebalance(&mut self, place: usize) {
        let len = self.pairs[place].1.len();
        if len == 0 {
            self.take(place);
            return;
        }
        if len >= ROOM / 4 {
            return;
        }
        let fits = |left: usize| {
            let (left, right) = (self.pairs.get(left)?, self.pairs.get(left + 1)?);
            (left.1.len() + right.1.len() <= ROOM).then_some(())
        };
        let left = match place.checked_sub(1) {
            Some(before) if fits(before).is_some() => before,
            Some(_) | None if fits(place).is_some() => place,
            Some(_) | None => return,
        };
        let (_, right) = self.take(left + 1);
        self.pairs[left].1.append(right);
    }
}

impl<T: Clone> Keyed<T> {
    fn new() -> Self {
        Self { shared: 0, prefix: [0; PREFIX_MAX], heads: [u64::MAX; ROOM], pairs: Vec::new() }
    }

    fn of(pairs: Vec<(Bytes, T)>) -> Arc<Self> {
        let mut node = Self { pairs, ..Self::new() };
        node.renew();
        Arc::new(node)
    }

    /// The common prefix of all keys.
    fn shared(&self) -> &[u8] {
        self.prefix.get(..self.shared).unwrap_or_else(|| &self.pairs[0].0[..self.shared])
    }

    /// Returns `Ok` with the index of a key, or `Err` with its insertion point if it is absent.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = self.shared();
        let head = match key.get(..self.shared) {
            Some(begin) if begin == shared => head(&key[self.shared..]),
            Some(_) | None if key < shared => return Err(0),
            Some(_) | None => return Err(self.pairs.len()),
        };
        let mut low = self.count(|other| other < head);
        let mut high = self.count(|other| other <= head).min(self.pairs.len());
        // Unlike `binary_search_by`, this loop branches, so the CPU speculates and prefetches the
        // next key.
        while low < high {
            let middle = low.midpoint(high);
            let other = &self.pairs[middle].0;
            // If two keys have equal heads and one key ends within its head, the shorter key is a
            // prefix of the other.
            let is_prefix = other.len().min(key.len()) <= self.shared + size_of::<u64>();
            let order = if is_prefix { other.len().cmp(&key.len()) } else { other[..].cmp(key) };
            match order {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Counts the heads that satisfy `is_low`. It first reads one head per cache line, so that the
    /// cache misses overlap.
    fn count(&self, is_low: impl Fn(u64) -> bool) -> usize {
        let (lines, _) = self.heads.as_chunks::<8>();
        let line = lines[1..].iter().filter(|line| is_low(line[0])).count();
        8 * line + lines[line].iter().filter(|head| is_low(**head)).count()
    }

    /// The index of the child whose subtree covers a key.
    fn child(&self, key: &[u8]) -> usize {
        match self.find(key) {
            Ok(place) => place,
            Err(place) => place.saturating_sub(1),
        }
    }

    /// Replaces the first key with a smaller key.
    fn lower(&mut self, key: Bytes) {
        let fits = key.starts_with(self.shared());
        if fits {
            self.heads[0] = head(&key[self.shared..]);
        }
        self.pairs[0].0 = key;
        if !fits {
            self.renew();
        }
    }

    /// Inserts a pair at `place`. If the node is full, splits it and returns the new right node.
    fn insert(&mut self, place: usize, key: Bytes, what: T) -> Option<(Bytes, Self)> {
        if self.pairs.len() < ROOM {
            self.put(place, key, what);
            return None;
        }
        // Split at the end for ascending inserts, so that the left node stays nearly full.
        let middle = if place == ROOM { ROOM - 1 } else { ROOM / 2 };
        let mut right = Self::new();
        right.pairs.reserve_exact(ROOM);
        right.pairs.extend(self.pairs.drain(middle..));
        right.renew();
        self.renew();
        if place <= middle {
            self.put(place, key, what);
        } else {
            right.put(place - middle, key, what);
        }
        Some((right.pairs[0].0.clone(), right))
    }

    fn put(&mut self, place: usize, key: Bytes, what: T) {
        if !self.pairs.is_empty() && key.starts_with(self.shared()) {
            self.heads.copy_within(place..self.pairs.len(), place + 1);
            self.heads[place] = head(&key[self.shared..]);
            self.pairs.insert(place, (key, what));
        } else {
            self.pairs.insert(place, (key, what));
            self.renew();
        }
    }

    fn take(&mut self, place: usize) -> (Bytes, T) {
        self.heads.copy_within(place + 1.., place);
        self.heads[ROOM - 1] = u64::MAX;
        if self.pairs.len() == 1 {
            self.shared = 0;
        }
        self.pairs.remove(place)
    }

    fn append(&mut self, right: Arc<Self>) {
        let right = Arc::unwrap_or_clone(right);
        self.pairs.extend(right.pairs);
        self.renew();
    }

    /// Recomputes the common prefix and the heads.
    fn renew(&mut self) {
        self.heads = [u64::MAX; ROOM];
        let (Some((first, _)), Some((last, _))) = (self.pairs.first(), self.pairs.last()) else {
            self.shared = 0;
            return;
        };
        // The keys are sorted, so all of them share the common prefix of the first key and the last
        // key.
        let shared = first.iter().zip(last.iter()).take_while(|(a, b)| a == b).count();
        self.shared = shared;
        let kept = shared.min(PREFIX_MAX);
        self.prefix[..kept].copy_from_slice(&first[..kept]);
        for (place, (key, _)) in self.heads.iter_mut().zip(&self.pairs) {
            *place = head(&key[shared..]);
        }
    }
}

/// Returns the first eight bytes of a key as an integer with the same order.
fn head(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_be_bytes(*first),
        None => key.iter().rev().fold(0, |head, byte| head >> 8 | u64::from(*byte) << 56),
    }
}

/// The maximum number of pairs in a node. It is a multiple of the eight heads in a cache line.
const ROOM: usize = 48;
/// The maximum length of the prefix that a node stores inline.
const PREFIX_MAX: usize = 64;
/// The number of leaves from which the size of adjacent siblings is estimated.
const SAMPLED_LEAVES: usize = 16;

#[cfg(test)]
mod tests {
    #![expect(clippy::disallowed_types, reason = "the B-tree is the reference")]

    use alloc::collections::BTreeMap;
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    impl<V: Clone> Map<V> {
        /// Panics if an invariant does not hold.
        fn check(&self) {
            let mut depths = Vec::new();
            let mut keys = 0;
            walk(&self.root, 0, &mut depths, &mut keys);
            assert!(depths.windows(2).all(|two| two[0] == two[1]), "leaves at {depths:?}");
            assert_eq!(keys, self.len);
            assert!(self.len == 0 || self.root.len() > 0);
        }
    }

    fn walk<V: Clone>(node: &Node<V>, depth: usize, depths: &mut Vec<usize>, keys: &mut usize) {
        match node {
            Node::Leaf(leaf) => {
                leaf.check();
                depths.push(depth);
                *keys += leaf.pairs.len();
            }
            Node::Inner(inner) => {
                inner.check();
                for (place, (key, child)) in inner.pairs.iter().enumerate() {
                    assert!(child.len() > 0);
                    assert!(child.first_key() >= key);
                    if let Some((next, _)) = inner.pairs.get(place + 1) {
                        assert!(last_key(child) < *next);
                    }
                    walk(child, depth + 1, depths, keys);
                }
            }
        }
    }

    fn last_key<V>(node: &Node<V>) -> Bytes {
        match node {
            Node::Leaf(leaf) => leaf.pairs.last().expect("not empty").0.clone(),
            Node::Inner(inner) => last_key(&inner.pairs.last().expect("not empty").1),
        }
    }

    impl<T: Clone> Keyed<T> {
        fn check(&self) {
            assert!(self.pairs.len() <= ROOM);
            assert!(self.pairs.windows(2).all(|two| two[0].0 < two[1].0));
            assert!(self.heads[self.pairs.len()..].iter().all(|head| *head == u64::MAX));
            for ((key, _), head_of) in self.pairs.iter().zip(&self.heads) {
                assert!(key.starts_with(self.shared()));
                assert_eq!(head(&key[self.shared..]), *head_of);
            }
        }
    }

    #[derive(Clone, Debug)]
    enum Step {
        Insert(Vec<u8>, u16),
        Remove(Vec<u8>),
        /// Removes all keys that begin with this byte.
        Clear(u8),
        /// Keeps a clone, which later steps must not change.
        Copy,
        Range(Vec<u8>, Vec<u8>, bool),
    }

    /// Generates keys of varied lengths over a small alphabet, some with a long common prefix. Many
    /// keys therefore have equal heads or end in zeros.
    fn keys() -> impl Strategy<Value = Vec<u8>> {
        let letters = || prop_oneof![Just(0_u8), Just(1), Just(7), Just(255)];
        prop_oneof![
            proptest::collection::vec(letters(), 0..6),
            proptest::collection::vec(letters(), 0..4).prop_map(|end| [
                &b"a long beginning "[..],
                &end
            ]
            .concat()),
            // Keys that are about as long as a head. They include the lowest and highest possible
            // heads.
            (letters(), proptest::collection::vec(letters(), 0..4)).prop_map(|(letter, end)| [
                vec![letter; 7],
                end
            ]
            .concat()),
            any::<u16>().prop_map(|number| number.to_be_bytes().to_vec()),
        ]
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            12 => (keys(), any::<u16>()).prop_map(|(key, value)| Step::Insert(key, value)),
            4 => keys().prop_map(Step::Remove),
            1 => prop_oneof![Just(0), Just(1), Just(b'a'), any::<u8>()].prop_map(Step::Clear),
            1 => Just(Step::Copy),
            2 => (keys(), keys(), any::<bool>()).prop_map(|(a, b, r)| Step::Range(a, b, r)),
        ];
        proptest::collection::vec(step, 0..600)
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_map_matches_a_btree_map(steps in steps()) {
            let mut map = Map::new();
            let mut twin: BTreeMap<Vec<u8>, u16> = BTreeMap::new();
            let mut copies = vec![(map.clone(), twin.clone())];
            for step in steps {
                match step {
                    Step::Insert(key, value) => {
                        let before = map.insert(Bytes::from(key.clone()), value);
                        prop_assert_eq!(before, twin.insert(key, value));
                    }
                    Step::Remove(key) => prop_assert_eq!(map.remove(&key), twin.remove(&key)),
                    Step::Clear(first) => {
                        let gone: Vec<Vec<u8>> =
                            twin.keys().filter(|key| key.first() == Some(&first)).cloned().collect();
                        for key in gone {
                            prop_assert_eq!(map.remove(&key), twin.remove(&key));
                            map.check();
                        }
                    }
                    Step::Copy => copies.push((map.clone(), twin.clone())),
                    Step::Range(from, to, reverse) => {
                        let shown = map.range(&from, &to, reverse);
                        let shown: Vec<_> = shown.map(|(k, v)| (k.to_vec(), *v)).collect();
                        let within = map.within(&from, &to);
                        prop_assert!(within.iter().eq(map.range(&from, &to, false)));
                        let falling = within.range(&from, &to, true);
                        prop_assert!(falling.eq(map.range(&from, &to, true)));
                        let mut expected: Vec<_> = twin
                            .iter()
                            .filter(|(key, _)| **key >= from && **key < to)
                            .map(|(k, v)| (k.clone(), *v))
                            .collect();
                        if reverse {
                            expected.reverse();
                        }
                        prop_assert_eq!(shown, expected);
                    }
                }
            }
            copies.push((map, twin));
            for (map, twin) in copies {
                map.check();
                for (key, value) in &twin {
                    prop_assert_eq!(map.get(key), Some(value));
                }
                let all = map.iter().map(|(key, value)| (key.to_vec(), *value));
                prop_assert!(all.eq(twin));
            }
        }
    }

    #[test]
    fn keys_may_share_more_than_a_node_keeps() {
        for shared in PREFIX_MAX - 2..PREFIX_MAX + 2 {
            let key = |number: u16| [&vec![7; shared][..], &number.to_be_bytes()].concat();
            let mut map = Map::new();
            for number in (0..300).map(|step| step * 7 % 300).rev() {
                assert_eq!(map.insert(key(number).into(), number), None);
            }
            map.check();
            assert!(map.iter().map(|(_, number)| *number).eq(0..300));
            for number in 0..300 {
                let mut other = key(number);
                other[shared - 1] = 8;
                assert_eq!(map.get(&other), None);
                assert_eq!(map.remove(&key(number)), Some(number));
            }
            assert_eq!(map.get(&key(0)), None);
        }
    }

    #[test]
    fn a_new_first_key_may_lack_the_common_prefix() {
        let mut map = Map::new();
        for number in 0..200_u8 {
            map.insert(vec![7, number].into(), number);
        }
        map.insert(vec![6, 255].into(), 255);
        map.check();
        assert_eq!(map.get(&[6, 255]), Some(&255));
    }

    #[test]
    fn rising_keys_fill_their_nodes() {
        let mut map = Map::new();
        for number in 0..10_000_u32 {
            map.insert(Bytes::copy_from_slice(&number.to_be_bytes()), number);
        }
        map.check();
        let mut leaves = Vec::new();
        walk(&map.root, 0, &mut leaves, &mut 0);
        assert!(leaves.len() <= 10_000 / (ROOM - 1) + 1, "{} leaves", leaves.len());
    }
}

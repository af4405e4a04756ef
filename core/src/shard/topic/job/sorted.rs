//! Sorted sets whose elements are rows in the store. As in `lines.rs`, the rows name each other, so
//! no change passes deleted rows.
//!
//! Elements that arrive in ascending order form a list, in which a change takes a few point reads.
//! All others form a *heap*: a binary tree in which each element precedes its children. A hash of
//! an element's number gives its path from the root, so the tree needs no balancing and no links to
//! parents. A change reads and writes one row on each level: about log2(n), and never over 65.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::lines::{Elements, Lines, Links};
use crate::ordered::OrdMap;
use crate::store::StoreError;

/// One sorted set for each rank.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sorted<Rank: Ord, Row> {
    lists: Lines<Rank, Element<Row>>,
    roots: OrdMap<Rank, Element<Row>>,
}

/// A row, and the number by which it is sorted. The numbers in one set are distinct.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Element<Row> {
    pub(super) number: u64,
    pub(super) row: Row,
}

/// What the row of an element stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Node<Row> {
    Heap(Children<Row>),
    List(Links<Element<Row>>),
}

type Children<Row> = [Option<Element<Row>>; 2];

/// The rows that hold the elements.
pub(super) trait Nodes<Row> {
    fn node(&mut self, row: &Row) -> Result<Node<Row>, StoreError>;

    fn set_node(&mut self, row: &Row, node: Node<Row>) -> Result<(), StoreError>;
}

impl<Rank: Ord + Copy, Row: Clone + Default + Ord> Sorted<Rank, Row> {
    /// Iterates over the first elements of the lists and of the heaps, with their ranks.
    pub(super) fn firsts(&self) -> impl Iterator<Item = (Rank, &Element<Row>)> {
        self.lists.firsts().chain(self.roots.iter().map(|(rank, root)| (*rank, root)))
    }

    /// The first element of the highest rank.
    pub(super) fn first(&self) -> Option<(Rank, &Element<Row>)> {
        self.firsts().max_by_key(|&(rank, element)| (rank, core::cmp::Reverse(element.number)))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lists.is_empty() && self.roots.is_empty()
    }

    /// Adds an element. The caller must store the returned node in its row.
    pub(super) fn insert(
        &mut self,
        nodes: &mut impl Nodes<Row>,
        rank: Rank,
        element: &Element<Row>,
    ) -> Result<Node<Row>, StoreError> {
        if self.lists.last(rank).is_none_or(|last| last < element) {
            return self.lists.push(&mut Listed(nodes), rank, element).map(Node::List);
        }
        let (displaced, depth) = self.replace(nodes, rank, element, Some(element.clone()))?;
        sink(nodes, displaced, depth).map(Node::Heap)
    }

    pub(super) fn remove(
        &mut self,
        nodes: &mut impl Nodes<Row>,
        rank: Rank,
        element: &Element<Row>,
        node: Node<Row>,
    ) -> Result<(), StoreError> {
        match node {
            Node::List(links) => self.lists.remove(&mut Listed(nodes), rank, element, links),
            Node::Heap(children) => {
                let successor = lift(nodes, children, 0)?;
                self.replace(nodes, rank, element, successor).map(drop)
            }
        }
    }

    /// Lists up to `most` elements, in any order. `node` reads the row of one.
    pub(super) fn elements(
        &self,
        most: usize,
        mut node: impl FnMut(&Row) -> Result<Node<Row>, StoreError>,
    ) -> Result<Vec<Element<Row>>, StoreError> {
        let mut all = self.lists.elements(most, |element| Ok(node(&element.row)?.links()))?;
        let mut next: Vec<_> = self.roots.values().cloned().collect();
        while let Some(element) = next.pop().filter(|_| all.len() < most) {
            next.extend(node(&element.row)?.children().into_iter().flatten());
            all.push(element);
        }
        Ok(all)
    }

    /// Lists all elements with their ranks, and asserts their order and their paths.
    pub(super) fn checked_elements(
        &self,
        node: impl Fn(&Row) -> Node<Row>,
    ) -> Vec<(Rank, Element<Row>)> {
        let mut all = self.lists.checked_elements(|element| node(&element.row).links());
        assert!(all.is_sorted(), "the order of a sorted list");
        for (&rank, root) in &self.roots {
            let mut next = Vec::from([(root.clone(), Vec::new())]);
            while let Some((element, path)) = next.pop() {
                let is_on_path = (0..).zip(&path).all(|(depth, side)| element.side(depth) == *side);
                assert!(is_on_path, "the path of an element of a heap");
                for (side, child) in node(&element.row).children().into_iter().enumerate() {
                    let Some(child) = child else { continue };
                    assert!(element < child, "the order of a heap");
                    next.push((child, [&path[..], &[side]].concat()));
                }
                all.push((rank, element));
            }
        }
        all
    }

    /// Follows the path of `element` past all that precede it, and links `new` there. Returns what
    /// was there, and the depth.
    fn replace(
        &mut self,
        nodes: &mut impl Nodes<Row>,
        rank: Rank,
        element: &Element<Row>,
        new: Option<Element<Row>>,
    ) -> Result<(Option<Element<Row>>, u32), StoreError> {
        let precedes = |other: &Element<Row>| other < element;
        let Some(mut parent) = self.roots.get(&rank).cloned().filter(precedes) else {
            let old = self.roots.remove(&rank);
            self.roots.extend(new.map(|new| (rank, new)));
            return Ok((old, 0));
        };
        let mut depth = 0;
        loop {
            let mut children = nodes.node(&parent.row)?.children();
            let child = &mut children[element.side(depth)];
            depth += 1;
            if let Some(next) = child.take_if(|child| precedes(child) && depth <= DEPTH_MAX) {
                parent = next;
                continue;
            }
            let old = core::mem::replace(child, new);
            nodes.set_node(&parent.row, Node::Heap(children))?;
            return Ok((old, depth));
        }
    }
}

/// Moves an element that has lost its place at `depth` down by one level. Returns the children of
/// the element that has taken the place.
fn sink<Row: Clone>(
    nodes: &mut impl Nodes<Row>,
    displaced: Option<Element<Row>>,
    depth: u32,
) -> Result<Children<Row>, StoreError> {
    let Some(element) = displaced.filter(|_| depth <= DEPTH_MAX) else { return Ok([None, None]) };
    let mut children = nodes.node(&element.row)?.children();
    let next = children[element.side(depth)].replace(element.clone());
    let below = sink(nodes, next, depth + 1)?;
    nodes.set_node(&element.row, Node::Heap(below))?;
    Ok(children)
}

/// Moves the first child of an element that has left its place up by one level, and returns it.
fn lift<Row: Ord>(
    nodes: &mut impl Nodes<Row>,
    mut children: Children<Row>,
    lifted: u32,
) -> Result<Option<Element<Row>>, StoreError> {
    let side = match &children {
        [Some(left), Some(right)] => usize::from(right < left),
        [left, _] => usize::from(left.is_none()),
    };
    let Some(first) = children[side].take().filter(|_| lifted <= DEPTH_MAX) else {
        return Ok(None);
    };
    let below = nodes.node(&first.row)?.children();
    children[side] = lift(nodes, below, lifted + 1)?;
    nodes.set_node(&first.row, Node::Heap(children))?;
    Ok(Some(first))
}

impl<Row> Element<Row> {
    /// The child through which the element's path leaves this depth.
    fn side(&self, depth: u32) -> usize {
        usize::from(self.number.wrapping_mul(MULTIPLIER).rotate_left(depth + 1) & 1 == 1)
    }
}

impl<Row> Node<Row> {
    fn children(self) -> Children<Row> {
        match self {
            Self::Heap(children) => children,
            Self::List(_) => [None, None],
        }
    }

    fn links(self) -> Links<Element<Row>>
    where
        Row: Default,
    {
        match self {
            Self::List(links) => links,
            Self::Heap(_) => Links::default(),
        }
    }
}

/// The rows of the lists.
struct Listed<'a, N>(&'a mut N);

impl<Row: Default, N: Nodes<Row>> Elements<Element<Row>> for Listed<'_, N> {
    fn relink(
        &mut self,
        element: &Element<Row>,
        change: impl FnOnce(&mut Links<Element<Row>>),
    ) -> Result<(), StoreError> {
        let mut links = self.0.node(&element.row)?.links();
        change(&mut links);
        self.0.set_node(&element.row, Node::List(links))
    }
}

impl<Rank: Ord, Row> Default for Sorted<Rank, Row> {
    fn default() -> Self {
        Self { lists: Lines::default(), roots: OrdMap::new() }
    }
}

impl<Row> Default for Node<Row> {
    fn default() -> Self {
        Self::Heap([None, None])
    }
}

/// The factor of Fibonacci hashing. It is odd, so distinct numbers have distinct paths. Frozen.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// The length of a whole path. Only a faulty snapshot has a deeper heap.
const DEPTH_MAX: u32 = 64;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{len_u64, len_usize};
    use crate::ordered::OrdSet;
    use crate::rng::Rng;

    /// The rows are named by their numbers.
    #[derive(Default)]
    struct Fixture {
        nodes: OrdMap<u64, Node<u64>>,
        accesses: usize,
    }

    impl Nodes<u64> for Fixture {
        fn node(&mut self, row: &u64) -> Result<Node<u64>, StoreError> {
            self.accesses += 1;
            Ok(self.nodes[row].clone())
        }

        fn set_node(&mut self, row: &u64, node: Node<u64>) -> Result<(), StoreError> {
            self.accesses += 1;
            assert!(self.nodes.insert(*row, node).is_some(), "{row} is in the set");
            Ok(())
        }
    }

    impl Fixture {
        /// Inserts or removes an element. Returns the number of reads and writes.
        fn toggle(&mut self, set: &mut Sorted<(), u64>, number: u64) -> usize {
            let element = Element { number, row: number };
            match self.nodes.remove(&number) {
                Some(node) => set.remove(self, (), &element, node).unwrap(),
                None => {
                    let node = set.insert(self, (), &element).unwrap();
                    self.nodes.insert(number, node);
                }
            }
            core::mem::take(&mut self.accesses)
        }
    }

    #[test]
    fn a_sorted_set_agrees_with_one_in_memory() {
        let mut rng = Rng::new(1);
        let mut fixture = Fixture::default();
        let mut set = Sorted::default();
        for _ in 0..2000 {
            fixture.toggle(&mut set, rng.below(100));

            let expected: OrdSet<u64> = fixture.nodes.keys().copied().collect();
            let checked = set.checked_elements(|row| fixture.nodes[row].clone());
            let listed = set.elements(usize::MAX, |row| Ok(fixture.nodes[row].clone())).unwrap();
            assert_eq!((checked.len(), listed.len()), (expected.len(), expected.len()));
            assert_eq!(listed.iter().map(|it| it.row).collect::<OrdSet<_>>(), expected);
            assert_eq!(set.first().map(|((), it)| it.row), expected.first().copied());
        }
    }

    #[test]
    fn a_change_takes_few_rows_in_any_order() {
        let count = 4096;
        let ascending: Vec<u64> = (0..count).collect();
        let descending: Vec<u64> = (0..count).rev().collect();
        let strided: Vec<u64> = descending.iter().map(|number| number << 20).collect();
        let mut shuffled = ascending.clone();
        let mut rng = Rng::new(2);
        (1..shuffled.len()).for_each(|at| shuffled.swap(at, len_usize(rng.below(len_u64(at)))));

        for (numbers, most) in [(ascending, 2), (descending, 40), (strided, 40), (shuffled, 40)] {
            let mut fixture = Fixture::default();
            let mut set = Sorted::default();
            for &number in &numbers {
                assert!(fixture.toggle(&mut set, number) <= most);
            }
            for number in OrdSet::from_iter(numbers) {
                assert_eq!(set.first().map(|((), it)| it.number), Some(number));
                assert!(fixture.toggle(&mut set, number) <= most);
            }
            assert!(set.is_empty());
        }
    }
}

//! A map from Raft groups to their state, with lookups in constant time.

use alloc::vec::Vec;
use core::ops::Index;

use crate::ids::{GroupId, len_usize};

/// Values in the order of their groups. A replica looks its group up about 50 times for each Raft
/// entry, whereas groups are seldom added or removed. Those changes take linear time, except at the
/// end of the map.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct GroupMap<V> {
    entries: Vec<(GroupId, V)>,
    /// The position in `entries` of each id up to the greatest, or [`ABSENT`].
    positions: Vec<usize>,
}

impl<V> GroupMap<V> {
    pub(crate) fn new() -> Self {
        Self { entries: Vec::new(), positions: Vec::new() }
    }

    pub(crate) fn get(&self, id: &GroupId) -> Option<&V> {
        self.entries.get(self.position(*id)).map(|(_, value)| value)
    }

    pub(crate) fn get_mut(&mut self, id: &GroupId) -> Option<&mut V> {
        let position = self.position(*id);
        self.entries.get_mut(position).map(|(_, value)| value)
    }

    pub(crate) fn get_or_default(&mut self, id: GroupId) -> &mut V
    where
        V: Default,
    {
        if !self.contains_key(&id) {
            self.insert(id, V::default());
        }
        self.get_mut(&id).expect("the group was inserted above")
    }

    pub(crate) fn contains_key(&self, id: &GroupId) -> bool {
        self.get(id).is_some()
    }

    pub(crate) fn insert(&mut self, id: GroupId, value: V) {
        match self.search(id) {
            Ok(position) => self.entries[position].1 = value,
            Err(position) => {
                self.entries.insert(position, (id, value));
                self.index_from(position);
            }
        }
    }

    pub(crate) fn remove(&mut self, id: &GroupId) -> Option<V> {
        let position = self.search(*id).ok()?;
        let (_, value) = self.entries.remove(position);
        self.index_from(position);
        Some(value)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&GroupId, &V)> + Clone {
        self.entries.iter().map(|(id, value)| (id, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&GroupId, &mut V)> {
        self.entries.iter_mut().map(|(id, value)| (&*id, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &GroupId> {
        self.entries.iter().map(|(id, _)| id)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    fn position(&self, id: GroupId) -> usize {
        match self.positions.get(slot(id)) {
            Some(&position) => position,
            None => self.search(id).unwrap_or(ABSENT),
        }
    }

    #[cold]
    fn search(&self, id: GroupId) -> Result<usize, usize> {
        self.entries.binary_search_by_key(&id, |(id, _)| *id)
    }

    /// Records the positions of the entries from `first` on.
    fn index_from(&mut self, first: usize) {
        let unchanged = self.entries[..first].last();
        self.positions.truncate(unchanged.map_or(0, |(id, _)| slot(*id).saturating_add(1)));
        let changed = self.entries.iter().map(|(id, _)| *id).enumerate().skip(first);
        for (position, id) in changed.take_while(|(_, id)| *id <= INDEXED_MAX) {
            self.positions.resize(slot(id), ABSENT);
            self.positions.push(position);
        }
    }
}

impl<V> Index<&GroupId> for GroupMap<V> {
    type Output = V;

    fn index(&self, id: &GroupId) -> &V {
        self.get(id).expect("the caller knows that the group is present")
    }
}

fn slot(id: GroupId) -> usize {
    len_usize(id.0.into())
}

const ABSENT: usize = usize::MAX;
/// No cluster has a greater id. One from a faulty disk or peer must not cause a large allocation.
const INDEXED_MAX: GroupId = GroupId(65_536);

#[cfg(test)]
mod tests {
    #![expect(clippy::disallowed_types, reason = "the B-tree is the reference")]

    use alloc::collections::BTreeMap;

    use proptest::prelude::*;
    use proptest::{collection, option, sample};

    use super::*;

    const IDS: &[u32] = &[0, 1, 2, 3, 9, 10, INDEXED_MAX.0, INDEXED_MAX.0 + 1, u32::MAX];

    proptest! {
        #[test]
        fn the_map_behaves_like_a_tree(
            changes in collection::vec((sample::select(IDS), option::of(any::<u8>())), 0..40),
        ) {
            let mut map = GroupMap::new();
            let mut tree = BTreeMap::new();
            for (id, value) in changes {
                let id = GroupId(id);
                if let Some(value) = value {
                    map.insert(id, value);
                    tree.insert(id, value);
                } else {
                    prop_assert_eq!(map.remove(&id), tree.remove(&id));
                }
                prop_assert!(map.iter().eq(tree.iter()));
                for id in IDS.iter().copied().map(GroupId) {
                    prop_assert_eq!(map.get(&id), tree.get(&id));
                }
            }

            let mut rebuilt = GroupMap::new();
            tree.into_iter().for_each(|(id, value)| rebuilt.insert(id, value));
            prop_assert!(map == rebuilt, "equality does not depend on the order of changes");
        }
    }
}

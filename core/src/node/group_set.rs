//! A set of groups that is filled and emptied for each batch of the node's inputs.

use alloc::vec::Vec;

use crate::ids::GroupId;

/// Group ids in ascending order. Unlike a tree, the set keeps its allocation when it is cleared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct GroupSet(Vec<GroupId>);

impl GroupSet {
    pub(super) fn insert(&mut self, id: GroupId) {
        if let Err(place) = self.0.binary_search(&id) {
            self.0.insert(place, id);
        }
    }

    pub(super) fn remove(&mut self, id: GroupId) {
        if let Ok(place) = self.0.binary_search(&id) {
            self.0.remove(place);
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = GroupId> {
        self.0.iter().copied()
    }
}

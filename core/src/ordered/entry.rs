//! The entry of one key in an [`OrdMap`].

use core::mem;

use super::map::{OrdMap, Place};

/// The entry of a key, which the map may lack.
pub enum Entry<'a, K, V> {
    /// The map lacks the key.
    Vacant(VacantEntry<'a, K, V>),
    /// The map has the key.
    Occupied(OccupiedEntry<'a, K, V>),
}

/// The gap in which a key belongs.
pub struct VacantEntry<'a, K, V> {
    pub(super) map: &'a mut OrdMap<K, V>,
    pub(super) place: Place,
    pub(super) key: K,
}

/// An entry that a map has.
pub struct OccupiedEntry<'a, K, V> {
    pub(super) map: &'a mut OrdMap<K, V>,
    pub(super) place: Place,
}

#[expect(missing_docs, reason = "the methods are those of `BTreeMap`")]
impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => entry.insert(value),
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => entry.insert(value()),
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    pub fn or_insert_with_key(self, value: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Self::Vacant(entry) => {
                let value = value(&entry.key);
                entry.insert(value)
            }
            Self::Occupied(entry) => entry.into_mut(),
        }
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(mut self, change: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }
}

#[expect(missing_docs, reason = "the methods are those of `BTreeMap`")]
impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.key
    }

    pub fn insert(self, value: V) -> &'a mut V {
        self.map.insert_at(self.place, (self.key, value))
    }
}

#[expect(missing_docs, reason = "the methods are those of `BTreeMap`")]
impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.at(self.place).0
    }

    pub fn get(&self) -> &V {
        &self.map.at(self.place).1
    }

    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn insert(&mut self, value: V) -> V {
        mem::replace(self.get_mut(), value)
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    pub fn remove_entry(mut self) -> (K, V) {
        self.map.remove_at(&mut self.place)
    }
}

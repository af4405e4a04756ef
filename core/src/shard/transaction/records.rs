//! What a group stores of transactions. The records live in memory and go to the store with whole
//! batches, so one that comes and goes between two of them is never written.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::ops::Deref;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::apply::is_within_limits;
use super::command::{OPS_MAX, Op, TransactionCommand, TxnId};
use super::locks::Name;
use crate::ids::{GroupId, SessionId};
use crate::shard::command::Command;
use crate::shard::key;
use crate::wire::bounded;

/// All records of one kind. The suffix of each is `03`, `KIND`, and its key as postcard writes it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Records<const KIND: u8, K, V> {
    all: BTreeMap<K, V>,
    /// The store has another value for these, or one that is removed here.
    changed: BTreeSet<K>,
    /// The store has nothing for these.
    added: BTreeSet<K>,
}

/// A prepared part.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::shard) struct Part {
    /// When it was prepared.
    pub(super) since: u64,
    /// Its `Prepare`, as it stood in the log.
    pub(super) command: Bytes,
}

/// A transaction that has committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(in crate::shard) struct Decision {
    /// The shards that must hear of it.
    #[serde(deserialize_with = "bounded::list::<OPS_MAX, _, _>")]
    pub(super) others: Vec<GroupId>,
}

/// A record of any kind, as it was read from the store or from a snapshot.
pub(in crate::shard) enum Record {
    Part(TxnId, Part),
    Decision(TxnId, Decision),
    Aborted(SessionId, u64),
    ReservedKey(Name, u64),
    ReservedPartition(Vec<u8>, u64),
    WantedKey(Name, u64),
}

impl<const KIND: u8, K: Ord + Clone + Serialize, V: Serialize> Records<KIND, K, V> {
    pub(super) fn restore(&mut self, key: K, value: V) {
        self.all.insert(key, value);
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let is_new = self.all.insert(key.clone(), value).is_none();
        if !self.changed.contains(&key) && !self.added.contains(&key) {
            if is_new { &mut self.added } else { &mut self.changed }.insert(key);
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (key, value) = self.all.remove_entry(key)?;
        if !self.added.remove(&key) {
            self.changed.insert(key);
        }
        Some(value)
    }

    pub(super) fn remove_if(&mut self, is_over: impl Fn(&V) -> bool) {
        let over = self.all.iter().filter(|(_, value)| is_over(value)).map(|(key, _)| key.clone());
        for key in over.collect::<Vec<K>>() {
            self.remove(&key);
        }
    }

    /// Hands over suffix and value of each record that the store lacks.
    pub(super) fn write(&mut self, put: &mut impl FnMut(Vec<u8>, Option<Vec<u8>>)) {
        for key in mem::take(&mut self.changed).into_iter().chain(mem::take(&mut self.added)) {
            let suffix = [&[key::TRANSACTION, KIND], &encode(&key)[..]].concat();
            put(suffix, self.all.get(&key).map(encode));
        }
    }
}

impl<const KIND: u8, K, V> Default for Records<KIND, K, V> {
    fn default() -> Self {
        Self { all: BTreeMap::new(), changed: BTreeSet::new(), added: BTreeSet::new() }
    }
}

impl<const KIND: u8, K, V> Deref for Records<KIND, K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl Part {
    /// Its patience and its operations.
    pub(super) fn open(&self) -> (u64, Vec<Op<&[u8]>>) {
        let Ok(Command::Transaction(TransactionCommand::Prepare { patience, ops, .. })) =
            postcard::from_bytes(&self.command)
        else {
            unreachable!("a part is checked before it is kept");
        };
        (patience, ops)
    }

    fn is_sound(&self) -> bool {
        matches!(
            postcard::from_bytes(&self.command),
            Ok(Command::Transaction(command @ TransactionCommand::Prepare { .. }))
                if is_within_limits(&command)
        )
    }
}

impl Record {
    /// None when it is damaged.
    pub(in crate::shard) fn decode(suffix: &[u8], value: &[u8]) -> Option<Self> {
        let [key::TRANSACTION, kind, key @ ..] = suffix else { return None };
        let name = || decode::<Bytes>(key).filter(|name| name.len() <= RESERVED_BYTES);
        Some(match *kind {
            PART => Self::Part(decode(key)?, decode(value).filter(Part::is_sound)?),
            DECISION => Self::Decision(decode(key)?, decode(value)?),
            ABORTED => Self::Aborted(decode(key)?, decode(value)?),
            RESERVED_KEY => Self::ReservedKey(name()?.into(), decode(value)?),
            RESERVED_PARTITION => Self::ReservedPartition(name()?.into(), decode(value)?),
            WANTED_KEY => Self::WantedKey(name()?.into(), decode(value)?),
            _ => return None,
        })
    }
}

fn encode(what: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(what).expect("memory does not fail")
}

/// Takes only the bytes that `encode` writes: a key in another form could never be removed.
fn decode<T: DeserializeOwned + Serialize>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok().filter(|what| encode(what) == bytes)
}

pub(super) const PART: u8 = 0;
pub(super) const DECISION: u8 = 1;
pub(super) const ABORTED: u8 = 2;
pub(super) const RESERVED_KEY: u8 = 3;
pub(super) const RESERVED_PARTITION: u8 = 4;
pub(super) const WANTED_KEY: u8 = 5;
/// A key is reserved under this many bytes of its name, together with all that begin alike.
pub(super) const RESERVED_BYTES: usize = 1024;

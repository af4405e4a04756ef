//! A shard's keys outside of a cluster: how they are read and checked, and what they mean.
//!
//! They are pairs of suffix and value, as in the chunks of a snapshot, with the shard's state
//! first.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter;
use core::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::ids::{Epoch, GroupId, Revision};
use crate::shard::key::{self, Pointer};
use crate::shard::semaphore;
use crate::shard::state::State;
use crate::shard::topic::TopicRecord;
use crate::shard::transfer::{self, Checker};
use crate::shard::ttl::End;
use crate::store::{StoreError, StoreState, View};

/// The epoch of all shards of a new cluster.
pub(super) const EPOCH: Epoch = Epoch(1);

/// Some neighbouring keys of one shard. They were checked.
#[derive(Clone, Debug)]
pub struct Piece {
    pub(super) shard: GroupId,
    /// The shard's time.
    pub(super) stamp: u64,
    pub(super) pairs: Bytes,
}

/// What a key means to a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    /// A key of a partition.
    Key {
        /// The partition.
        partition: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// Its value.
        value: &'a [u8],
        /// When that was written.
        revision: Revision,
    },
    /// A key ends. This comes after all keys of the shard.
    End {
        /// The partition.
        partition: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// The time that it had left; zero if it lived with a lease.
        left: Duration,
    },
    /// A semaphore.
    Semaphore {
        /// Its name.
        name: &'a [u8],
        /// Its permits.
        permits: u32,
    },
    /// A topic that has had logs.
    Topic {
        /// Its name.
        name: Bytes,
        /// How many it keeps.
        logs: u64,
        /// The bytes of their bodies.
        bytes: u64,
    },
    /// A proc.
    Proc {
        /// Its name.
        name: Bytes,
        /// Its topic.
        topic: Bytes,
    },
}

/// How much a backup holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// Partitions.
    pub partitions: u64,
    /// Keys in all of them.
    pub keys: u64,
    /// Semaphores.
    pub semaphores: u64,
    /// Topics.
    pub topics: u64,
    /// Logs in all of them.
    pub logs: u64,
    /// Procs.
    pub procs: u64,
}

/// Checks the keys of one shard as they come.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    checker: Option<Checker>,
    /// That of the last key.
    partition: Vec<u8>,
}

impl Intake {
    /// Takes the next pairs and counts them. An error says what is wrong with them.
    pub(crate) fn accept(
        &mut self,
        shard: GroupId,
        pairs: Bytes,
        contents: &mut Contents,
    ) -> Result<Piece, String> {
        let checker = match &mut self.checker {
            Some(checker) => checker,
            none @ None => none.insert(Checker::begin(shard, &pairs)?),
        };
        let stamp = checker.meta.stamp;
        checker.accept(&pairs, |suffix, value| match Found::of(suffix, value, stamp) {
            Some(Found::Key { partition, .. }) => {
                contents.keys += 1;
                if partition != self.partition {
                    contents.partitions += 1;
                    partition.clone_into(&mut self.partition);
                }
            }
            Some(Found::Semaphore { .. }) => contents.semaphores += 1,
            Some(Found::Topic { logs, .. }) => {
                contents.topics += 1;
                contents.logs = contents.logs.saturating_add(logs);
            }
            Some(Found::Proc { .. }) => contents.procs += 1,
            Some(Found::End { .. }) | None => {}
        })?;
        Ok(Piece { shard, stamp, pairs })
    }

    /// The last suffix so far.
    pub(crate) fn last(&self) -> &[u8] {
        self.checker.as_ref().map_or(&[], |checker| &checker.last)
    }
}

impl Piece {
    /// Its shard.
    #[must_use]
    pub fn shard(&self) -> GroupId {
        self.shard
    }

    /// Its encoded form.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.pairs
    }

    /// What it holds for users.
    pub fn found(&self) -> impl Iterator<Item = Found<'_>> {
        self.pairs().filter_map(|(suffix, value)| Found::of(suffix, value, self.stamp))
    }

    /// Its keys and values for the store of a new cluster. Keys rise through all pieces of a shard,
    /// and no key of another shard lies between them.
    pub fn writes(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let (prefix, mut keys) = (key::epoch(self.shard, EPOCH), BytesMut::with_capacity(4096));
        self.pairs().map(move |(suffix, value)| {
            keys.extend_from_slice(&prefix);
            keys.extend_from_slice(suffix);
            (keys.split().freeze(), self.pairs.slice_ref(value))
        })
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut rest = &self.pairs[..];
        iter::from_fn(move || {
            let pair;
            (pair, rest) = transfer::decode_pair(rest).ok()?;
            Some(pair)
        })
    }
}

impl<'a> Found<'a> {
    fn of(suffix: &'a [u8], value: &'a [u8], stamp: u64) -> Option<Self> {
        match suffix.split_first()? {
            (&key::DATA, both) => {
                let ((partition, key), (revision, value)) =
                    (key::split_name(both)?, key::split_value(value)?);
                Some(Self::Key { partition, key, value, revision })
            }
            (&key::SEMAPHORE, name @ [_, ..]) => {
                Some(Self::Semaphore { name, permits: semaphore::decode_permits(value)? })
            }
            (&key::TOPIC, _) => TopicRecord::decode(suffix, value)?.found(),
            _ => {
                let (end, both) = key::split_end(suffix)?;
                let (partition, key) = key::split_name(both)?;
                let left = if let End::At(at) = end { at.saturating_sub(stamp) } else { 0 };
                Some(Self::End { partition, key, left: Duration::from_nanos(left) })
            }
        }
    }
}

/// About `bytes` of the pairs that follow the suffix `after`, and whether there are more.
pub(crate) fn read_pairs(
    view: &impl View,
    (group, epoch): (GroupId, Epoch),
    after: &[u8],
    bytes: usize,
) -> Result<(Bytes, bool), StoreError> {
    let mut pairs = pairs_after((group, epoch), after, bytes);
    let filled = pairs.step(view, bytes, usize::MAX)?;
    Ok((pairs.data.into(), filled != transfer::Filled::End))
}

/// Begins to gather about `bytes` of the pairs that follow the suffix `after`.
pub(super) fn pairs_after(
    (group, epoch): (GroupId, Epoch),
    after: &[u8],
    bytes: usize,
) -> transfer::Filling {
    let from = [&key::epoch(group, epoch), after, &[0]].concat();
    transfer::Filling::new(Vec::with_capacity(if after.is_empty() { 0 } else { bytes }), from)
}

/// Where a store has a group, if it has it.
pub(crate) fn stored_state(
    view: &impl View,
    group: GroupId,
) -> Result<Option<StoreState>, StoreError> {
    let Some(pointer) = view.get(&key::pointer(group))? else { return Ok(None) };
    match Pointer::decode(&pointer).map(|pointer| pointer.current) {
        None => Err(StoreError(format!("the record that names the state of {group} is damaged"))),
        Some(Epoch(0)) => Ok(None),
        Some(epoch) => Ok(Some(State::load(view, group, epoch)?.store_state())),
    }
}

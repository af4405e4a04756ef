//! Reads, validates and interprets a shard's keys without a running cluster.
//!
//! The data is a sequence of pairs, as in snapshot chunks. Each pair is a key without its group and
//! epoch prefix (the *suffix*) and a value. The shard's metadata is the first pair.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::iter;
use core::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::ids::{Epoch, GroupId, Revision};
use crate::shard::expiry_row::Usage;
use crate::shard::key::{self, Pointer};
use crate::shard::kv::command::Expiry;
use crate::shard::semaphore::Permits;
use crate::shard::state::State;
use crate::shard::topic::TopicRecord;
use crate::shard::transfer::{self, Checker};
use crate::shard::ttl::End;
use crate::store::{StoreError, StoreState, View};
use crate::time::{NANOS_PER_MS, nanos};

/// The *epoch* (the generation of a shard's state in the store) of all shards of a new cluster.
pub(super) const EPOCH: Epoch = Epoch(1);

/// A validated run of consecutive keys of one shard.
#[derive(Clone, Debug)]
pub struct Piece {
    pub(super) shard: GroupId,
    /// The reading of the shard's replicated clock when the snapshot was taken, in nanoseconds.
    pub(super) stamp: u64,
    /// The shard's real time at that moment.
    pub(super) real_time: u64,
    /// The wall time of that real time in nanoseconds, if the shard knows it.
    pub(super) date: Option<u64>,
    pub(super) pairs: Bytes,
}

/// The user-visible meaning of a stored key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    /// A key of a partition.
    Key {
        /// The partition.
        partition: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
        /// The revision at which the value was written.
        revision: Revision,
    },
    /// The expiry of a key. Within a shard, all `End` items come after all `Key` items.
    End {
        /// The partition.
        partition: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// The remaining TTL; zero for an ephemeral key.
        left: Duration,
    },
    /// A semaphore.
    Semaphore {
        /// The name.
        name: &'a [u8],
        /// The number of permits.
        permits: u32,
    },
    /// A topic to which at least one record was appended.
    Topic {
        /// The name.
        name: Bytes,
        /// The number of retained records.
        logs: u64,
        /// The total size of the record bodies in bytes.
        bytes: u64,
    },
    /// A proc.
    Proc {
        /// The name.
        name: Bytes,
        /// The topic that the proc consumes.
        topic: Bytes,
    },
    /// As `End`, for a key that expires by the wall clock.
    ExpiresAt {
        /// The partition.
        partition: &'a [u8],
        /// The key.
        key: &'a [u8],
        /// The time in milliseconds since 1970.
        ms: u64,
    },
}

/// The number of objects of each kind in a backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contents {
    /// Partitions.
    pub partitions: u64,
    /// Keys in all partitions.
    pub keys: u64,
    /// Semaphores.
    pub semaphores: u64,
    /// Topics.
    pub topics: u64,
    /// Records in all topics.
    pub logs: u64,
    /// Procs.
    pub procs: u64,
}

/// Validates the keys of one shard incrementally.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    checker: Option<Checker>,
    /// The partition of the last key accepted, used to count partitions.
    partition: Vec<u8>,
}

impl Intake {
    /// Validates and counts the next pairs. An error describes the corruption.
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
        let (stamp, real_time) = (checker.meta.stamp, checker.meta.real_time());
        checker.accept(&pairs, |suffix, value| match Found::of(suffix, value, real_time) {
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
            Some(Found::End { .. } | Found::ExpiresAt { .. }) | None => {}
        })?;
        Ok(Piece { shard, stamp, real_time, date: checker.meta.clock.date(), pairs })
    }

    /// The format of the shard's rows, once its first pairs are accepted.
    pub(crate) fn format(&self) -> Option<u8> {
        self.checker.as_ref().map(|checker| checker.meta.version)
    }

    /// Returns the suffix of the last pair accepted, or an empty slice if there is none yet.
    pub(crate) fn last(&self) -> &[u8] {
        self.checker.as_ref().map_or(&[], |checker| &checker.last)
    }
}

impl Piece {
    /// Reads and validates a whole shard as one piece. Only for the simulator.
    ///
    /// # Errors
    /// The store is damaged.
    #[doc(hidden)]
    pub fn of_shard(view: &impl View, state: &StoreState) -> Result<Self, StoreError> {
        let (pairs, _) = read_pairs(view, (state.group, state.epoch), &[], usize::MAX)?;
        Intake::default()
            .accept(state.group, pairs, &mut Contents::default())
            .map_err(StoreError::failure)
    }

    /// Returns the shard.
    #[must_use]
    pub fn shard(&self) -> GroupId {
        self.shard
    }

    /// Returns the encoded pairs.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.pairs
    }

    /// Iterates over the user-visible contents.
    pub fn found(&self) -> impl Iterator<Item = Found<'_>> {
        self.pairs().filter_map(|(suffix, value)| Found::of(suffix, value, self.real_time))
    }

    /// The expiry that restores a key with this much of its TTL [left](Found::End). It is a date,
    /// so that the time since the backup counts, unless the shard knew no wall time.
    #[must_use]
    pub fn restored_expiry(&self, left: Duration) -> Expiry {
        match self.date.filter(|_| !left.is_zero()) {
            Some(date) => Expiry::At(date.saturating_add(nanos(left)).div_ceil(NANOS_PER_MS)),
            None => Expiry::After(left),
        }
    }

    /// Iterates over the topics that have scheduled records, each with its count of such records.
    pub fn scheduled(&self) -> impl Iterator<Item = (Bytes, u64)> {
        self.topic_records().filter_map(TopicRecord::scheduled)
    }

    /// Iterates over the queues, each as its topic and its proc.
    pub fn queues(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.topic_records().filter_map(TopicRecord::queue)
    }

    /// Iterates over the evictable keys, each with its partition before it.
    pub fn evictables(&self) -> impl Iterator<Item = (&[u8], &[u8], Usage)> {
        self.pairs().filter_map(|(suffix, value)| {
            let (partition, key) = key::split_name(key::split_end(suffix)?.1)?;
            Some((partition, key, Usage::decode(value)??))
        })
    }

    fn topic_records(&self) -> impl Iterator<Item = TopicRecord> {
        let topics = self.pairs().filter(|(suffix, _)| suffix.first() == Some(&key::TOPIC));
        topics.filter_map(|(suffix, value)| TopicRecord::decode(suffix, value))
    }

    /// Returns the keys and values to write to the store of a new cluster. Keys ascend across all
    /// pieces of a shard, and no key of another shard lies between them.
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
    fn of(suffix: &'a [u8], value: &'a [u8], real_time: u64) -> Option<Self> {
        match suffix.split_first()? {
            (&key::DATA, joined) => {
                let ((partition, key), (revision, value)) =
                    (key::split_name(joined)?, key::split_value(value)?);
                Some(Self::Key { partition, key, value, revision })
            }
            (&key::SEMAPHORE, name @ [_, ..]) => {
                Some(Self::Semaphore { name, permits: Permits::decode(value)?.current })
            }
            (&key::TOPIC, _) => TopicRecord::decode(suffix, value)?.found(),
            _ => {
                let (end, joined) = key::split_end(suffix)?;
                let (partition, key) = key::split_name(joined)?;
                let left = match end {
                    End::At(at) => at.saturating_sub(real_time),
                    End::With(_) => 0,
                    End::Wall(ms) => return Some(Self::ExpiresAt { partition, key, ms }),
                };
                Some(Self::End { partition, key, left: Duration::from_nanos(left) })
            }
        }
    }
}

/// Reads the pairs that follow the suffix `after`, up to about `bytes` bytes. Also returns whether
/// more pairs follow.
pub(crate) fn read_pairs(
    view: &dyn View,
    (group, epoch): (GroupId, Epoch),
    after: &[u8],
    bytes: usize,
) -> Result<(Bytes, bool), StoreError> {
    let mut pairs = pairs_after((group, epoch), after, bytes);
    let filled = pairs.step(view, bytes, usize::MAX)?;
    Ok((pairs.data.into(), filled != transfer::Filled::End))
}

/// Starts an incremental read of the pairs that follow the suffix `after`, up to about `bytes`
/// bytes.
pub(super) fn pairs_after(
    (group, epoch): (GroupId, Epoch),
    after: &[u8],
    bytes: usize,
) -> transfer::Filling {
    let from = [&key::epoch(group, epoch), after, &[0]].concat();
    transfer::Filling::new(Vec::with_capacity(if after.is_empty() { 0 } else { bytes }), from)
        .for_backup()
}

/// Returns the applied state of a group, or `None` if the store does not have the group.
pub(crate) fn stored_state(
    view: &dyn View,
    group: GroupId,
) -> Result<Option<StoreState>, StoreError> {
    let Some(pointer) = view.get(&key::pointer(group))? else { return Ok(None) };
    match Pointer::decode(&pointer).map(|pointer| pointer.current) {
        None => Err(StoreError::failure(format!("the pointer to the state of {group} is damaged"))),
        Some(Epoch(0)) => Ok(None),
        Some(epoch) => Ok(Some(State::load(view, group, epoch)?.store_state())),
    }
}

//! The key-value queries and their responses, as encoded on the wire. A node sends them only in a
//! cluster of version 6 or later.

use alloc::vec::Vec;
use core::slice;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded::{self, PAGE_KEYS_MAX};
use crate::extensions::Extensions;
use crate::ids::Revision;
use crate::shard::{key, transaction};

/// A query about the keys of a partition, or about a shard's partitions. Add variants only at the
/// end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyQuery {
    /// When a key expires. Only the leader responds, because only it knows the current *shard
    /// time*, the clock by which keys expire. Answered with [`KeyAnswer::Ttl`] or
    /// [`KeyAnswer::EvictableTtl`].
    Ttl {
        /// The key.
        key: Bytes,
    },
    /// The values of several keys, read atomically. Answered with [`KeyAnswer::Values`] or
    /// [`KeyAnswer::TooLarge`].
    Many {
        /// The keys.
        #[serde(deserialize_with = "bounded::list::<MANY_KEYS_MAX, _, _>")]
        keys: Vec<Bytes>,
    },
    /// The first keys of a range, without their values. Answered with [`KeyAnswer::Names`].
    Keys {
        /// First key of the range (inclusive).
        from: Bytes,
        /// End of the range (exclusive); `None`: unbounded.
        to: Option<Bytes>,
        /// The maximum number of keys; 0 counts as 1.
        limit: u32,
    },
    /// The names of the shard's non-empty partitions, ordered by length and then by bytes. The
    /// query's `partition` field holds a prefix that the names must have. Answered with
    /// [`KeyAnswer::Names`].
    Partitions {
        /// Where to begin: empty, the `next` of a response, or the result of [`position_after`].
        from: Bytes,
        /// The maximum number of names; 0 counts as 1.
        limit: u32,
    },
    /// As `Many`, with the keys' expiries and the shard's clocks. Only the leader responds, with
    /// [`Answer::Expiring`](crate::shard::command::Answer::Expiring). Since version 11.
    Expiring {
        /// The keys. Without any, the query reads only the clocks and the use of the budget.
        #[serde(deserialize_with = "bounded::list::<MANY_KEYS_MAX, _, _>")]
        keys: Vec<Bytes>,
        /// Later fields.
        extensions: Extensions,
    },
}

impl KeyQuery {
    /// The individual keys that the query reads; none if the query lists keys or partitions.
    #[must_use]
    pub fn keys(&self) -> &[Bytes] {
        match self {
            Self::Ttl { key } => slice::from_ref(key),
            Self::Many { keys } | Self::Expiring { keys, .. } => keys,
            Self::Keys { .. } | Self::Partitions { .. } => &[],
        }
    }

    /// The total size of the query's keys in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        match self {
            Self::Ttl { .. } | Self::Many { .. } => self.keys().iter().map(Bytes::len).sum(),
            Self::Expiring { keys, extensions } => {
                keys.iter().map(Bytes::len).sum::<usize>() + extensions.weight()
            }
            Self::Keys { from, to, .. } => from.len() + to.as_ref().map_or(0, Bytes::len),
            Self::Partitions { from, .. } => from.len(),
        }
    }
}

/// The response to a [`KeyQuery`]. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyAnswer {
    /// When a key expires.
    Ttl {
        /// The time left at `stamp`; `None` if the key does not exist.
        ttl: Option<Ttl>,
        /// The shard time from which `ttl` counts; `u64::MAX` if the key expires by the wall clock,
        /// and `ttl` counts from the time of the read.
        stamp: u64,
    },
    /// The value and revision of each requested key, in the order of the query.
    Values(
        #[serde(deserialize_with = "bounded::list::<MANY_KEYS_MAX, _, _>")]
        Vec<Option<(Bytes, Revision)>>,
    ),
    /// The total size of the requested values exceeds [`MANY_BYTES_MAX`].
    TooLarge,
    /// One page of keys or partition names. A page may be short or empty even if more pages follow.
    Names {
        /// The keys or names.
        #[serde(deserialize_with = "bounded::list::<PAGE_KEYS_MAX, _, _>")]
        names: Vec<Bytes>,
        /// The `from` of the next page; `None` at the end.
        next: Option<Bytes>,
    },
    /// As `Ttl`, for an evictable key. Since version 12.
    EvictableTtl {
        /// The time left at `stamp`.
        left: Duration,
        /// As in `Ttl`.
        stamp: u64,
        /// Later fields.
        extensions: Extensions,
    },
}

impl KeyAnswer {
    /// Adjusts a TTL so that it counts from the shard time `now`. The store knows only the time of
    /// its last entry, which may be old in an idle shard.
    pub(crate) fn advance(&mut self, now: u64) {
        if let Self::Ttl { ttl: Some(Ttl::Left(left)), stamp }
        | Self::EvictableTtl { left, stamp, .. } = self
            && now > *stamp
        {
            *left = left.saturating_sub(Duration::from_nanos(now - *stamp));
            *stamp = now;
        }
    }

    /// Converts `EvictableTtl` into `Ttl`, and returns whether it did.
    pub fn take_evictable(&mut self) -> bool {
        let Self::EvictableTtl { left, stamp, .. } = *self else { return false };
        *self = Self::Ttl { ttl: Some(Ttl::Left(left)), stamp };
        true
    }
}

/// The remaining lifetime of a key. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ttl {
    /// The key does not expire.
    Never,
    /// The time that remains of the key's TTL. Zero means that the key's removal is due.
    Left(Duration),
    /// The key is ephemeral: it expires with the node that wrote it.
    WhileUp,
}

/// How long a key will exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Lifetime {
    /// When the key expires.
    pub ttl: Ttl,
    /// Whether the key counts towards its partition's budget, and may be evicted before it expires.
    pub is_evictable: bool,
}

/// The use of a partition's budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BudgetUse {
    /// The budget in force.
    pub max_bytes: u64,
    /// What the evictable keys count towards it.
    pub bytes: u64,
    /// The number of evictable keys.
    pub keys: u64,
    /// The keys that the replica has evicted since it loaded its state, and since the partition
    /// last had no evictable key.
    pub evictions: u64,
}

/// The position at which [`KeyQuery::Partitions`] continues after a partition. Returns `None` if
/// the name is empty or too long.
#[must_use]
pub fn position_after(partition: &str) -> Option<Bytes> {
    let name = partition.as_bytes();
    transaction::is_name(name).then(|| key::after(&key::name(name, &[])).into())
}

/// The maximum number of keys in a [`KeyQuery::Many`].
pub const MANY_KEYS_MAX: usize = 4096;
/// The maximum total size of the values in a [`KeyAnswer::Values`], in bytes.
pub const MANY_BYTES_MAX: usize = 12 << 20;

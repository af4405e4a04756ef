//! The key-value writes, as encoded in the Raft log and on the wire. Since entry version 6.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::query::MANY_BYTES_MAX;
use crate::bounded::{self, CHANGES_MAX};
use crate::error::Refused;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{Revision, Token, len_u64};
use crate::shard::command::Expect;
use crate::time::nanos;

/// When a written key expires. Add variants only at the end.
#[doc(alias("TTL", "ephemeral", "keep_ttl"))]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Expiry {
    /// The key does not expire, as after a plain put.
    #[default]
    Never,
    /// A TTL, above zero and at most ten years. The key expires shortly after the TTL has elapsed,
    /// which includes any time for which the cluster was stopped.
    After(Duration),
    /// An ephemeral key. It expires when this node closes, or after the node has been dead or
    /// unreachable for 10 s.
    WhileUp,
    /// The key keeps its TTL, or stays ephemeral. A new key does not expire.
    Keep,
    /// The internal form of `WhileUp`, which names the node's lease in the key's shard. An
    /// application that passes this variant gets an error.
    #[doc(hidden)]
    Lease(Token),
    /// The key expires when the wall clock of its shard's leader reaches this time, in milliseconds
    /// since 1970. A key with a time in the past expires at once.
    #[doc(alias = "expires_at")]
    At(u64),
    /// The result of [`Expiry::evictable`].
    #[doc(hidden)]
    Evictable(Evictable),
}

/// The expiry of a key that may be evicted before it. Since entry version 11.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Evictable {
    /// When the key expires.
    pub end: Deadline,
    /// The budget for all evictable keys of the partition.
    pub max_bytes: u64,
}

/// The expiries that an evictable key can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Deadline {
    /// As [`Expiry::After`], in nanoseconds.
    After(u64),
    /// As [`Expiry::At`].
    At(u64),
}

impl Expiry {
    /// Makes a key with a TTL or a time evictable: once such keys of its partition exceed
    /// `max_bytes`, those that were written longest ago are deleted. Any other expiry is returned
    /// unchanged.
    #[must_use]
    pub fn evictable(self, max_bytes: u64) -> Self {
        let end = match self {
            Self::After(time) => Deadline::After(nanos(time)),
            Self::At(ms) => Deadline::At(ms),
            Self::Evictable(Evictable { end, .. }) => end,
            Self::Never | Self::WhileUp | Self::Keep | Self::Lease(_) => return self,
        };
        Self::Evictable(Evictable { end, max_bytes })
    }

    /// Undoes [`Expiry::evictable`].
    #[must_use]
    pub fn plain(self) -> Self {
        let Self::Evictable(Evictable { end, .. }) = self else { return self };
        match end {
            Deadline::After(time) => Self::After(Duration::from_nanos(time)),
            Deadline::At(ms) => Self::At(ms),
        }
    }

    /// The entry version that a write with this expiry needs.
    pub(crate) fn since(self) -> u8 {
        match self {
            Self::Never | Self::After(_) | Self::WhileUp | Self::Keep | Self::Lease(_) => {
                format::KEY_COMMANDS
            }
            Self::At(_) => format::EXPIRES_AT,
            Self::Evictable(_) => format::EVICTION,
        }
    }

    /// Whether a key can get this expiry without a new value.
    pub(crate) fn stands_alone(self) -> bool {
        match self {
            Self::Never | Self::After(_) | Self::At(_) | Self::Evictable(_) => true,
            Self::WhileUp | Self::Keep | Self::Lease(_) => false,
        }
    }

    /// Replaces `WhileUp` with the node's lease.
    pub(crate) fn bind(&mut self, token: Token) {
        if *self == Self::WhileUp {
            *self = Self::Lease(token);
        }
    }
}

impl Evictable {
    /// Refuses a write that alone exceeds the budget. An increment has no value.
    ///
    /// # Errors
    /// [`Refused::OverBudget`].
    #[doc(hidden)]
    pub fn check_size(self, key: &[u8], value: Option<&[u8]>) -> Result<(), Refused> {
        let len = counted_bytes(key.len() + value.map_or(INTEGER_BYTES_MAX, <[u8]>::len));
        if len > self.max_bytes {
            return Err(Refused::OverBudget { len, max_bytes: self.max_bytes });
        }
        Ok(())
    }
}

/// What an evictable key counts towards its budget, given the size of the key and its value.
#[must_use]
pub fn counted_bytes(bytes: usize) -> u64 {
    len_u64(bytes).max(KEY_BYTES_MIN)
}

/// A write to one partition. Add variants only at the end.
///
/// If the node's lease has ended, or the shard has too many expiring keys, nothing changes and the
/// outcome is `Semaphore` with `NotHeld` or `Full`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyCommand<B> {
    /// Sets a key. The outcome is `Written`.
    Put {
        /// The key.
        key: B,
        /// The new value.
        value: B,
        /// When the key expires.
        expiry: Expiry,
    },
    /// Sets a key if it matches `expect`. The outcome is `Compared`.
    CompareAndSet {
        /// The key.
        key: B,
        /// The expected state of the key.
        expect: Expect<B>,
        /// The new value.
        value: B,
        /// When the key expires, if it is set.
        expiry: Expiry,
    },
    /// Applies several writes in order, at one revision. The outcome is `Written`.
    Batch {
        /// The writes.
        #[serde(deserialize_with = "bounded::list::<CHANGES_MAX, _, _>")]
        writes: Vec<Write<B>>,
    },
    /// Adds to a decimal 64-bit integer. An absent key counts as 0. The outcome is `Incremented` or
    /// `KeyRefused`.
    Increment {
        /// The key.
        key: B,
        /// The amount to add; it may be negative.
        by: i64,
        /// The expiry of the key if the increment creates it. An existing key keeps its expiry.
        expiry: Expiry,
    },
    /// Changes only the expiry of a key that exists. The outcome is `Compared`. Since version 12.
    Expire {
        /// The key.
        key: B,
        /// The revision that the key must have, if any.
        revision: Option<Revision>,
        /// A TTL, a time or `Never`.
        expiry: Expiry,
        /// The tagged fields: none yet.
        extensions: Extensions,
    },
}

/// One write of a batch. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write<B> {
    /// Sets a key.
    Put {
        /// The key.
        key: B,
        /// The new value.
        value: B,
        /// When the key expires.
        expiry: Expiry,
    },
    /// Removes a key.
    Delete {
        /// The key.
        key: B,
    },
}

impl<B> KeyCommand<B> {
    /// The command that changes only a key's expiry, optionally at an expected revision.
    #[must_use]
    pub fn expire(key: B, revision: Option<Revision>, expiry: Expiry) -> Self {
        Self::Expire { key, revision, expiry, extensions: Extensions::default() }
    }

    /// Iterates over the keys that the command may change. Each item also has the key's expiry, and
    /// the key's new value if the command carries one.
    pub fn writes(&self) -> impl Iterator<Item = (&B, Option<&B>, Expiry)> {
        let (one, many) = match self {
            Self::Put { key, value, expiry } | Self::CompareAndSet { key, value, expiry, .. } => {
                (Some((key, Some(value), *expiry)), &[][..])
            }
            Self::Increment { key, expiry, .. } | Self::Expire { key, expiry, .. } => {
                (Some((key, None, *expiry)), &[][..])
            }
            Self::Batch { writes } => (None, &writes[..]),
        };
        one.into_iter().chain(many.iter().map(|write| match write {
            Write::Put { key, value, expiry } => (key, Some(value), *expiry),
            Write::Delete { key } => (key, None, Expiry::Never),
        }))
    }

    /// The entry version that introduced this command.
    pub(crate) fn since(&self) -> u8 {
        if let Self::Expire { extensions, .. } = self {
            return extensions.since(&[]).max(format::CHANGES_EXPIRIES);
        }
        self.writes().map(|(.., expiry)| expiry.since()).fold(format::KEY_COMMANDS, u8::max)
    }

    /// Whether the command needs the node's lease for ephemeral keys.
    pub(crate) fn is_ephemeral(&self) -> bool {
        self.writes().any(|(.., expiry)| expiry == Expiry::WhileUp)
    }

    /// Calls `change` with each expiry of the command.
    pub fn change_expiries(&mut self, change: impl Fn(&mut Expiry)) {
        match self {
            Self::Put { expiry, .. }
            | Self::CompareAndSet { expiry, .. }
            | Self::Increment { expiry, .. }
            | Self::Expire { expiry, .. } => change(expiry),
            Self::Batch { writes } => {
                for write in writes {
                    if let Write::Put { expiry, .. } = write {
                        change(expiry);
                    }
                }
            }
        }
    }
}

/// Why a shard refused an operation on keys. Nothing changed. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyError {
    /// The value to increment is not a decimal 64-bit integer.
    NotAnInteger,
    /// The result of an increment does not fit in a signed 64-bit integer.
    Overflow,
    /// The values that a call reads, or whose expiries a transaction changes in one shard, total
    /// more than [`MANY_BYTES_MAX`]. A change of expiries is also limited to a 24th of the smallest
    /// disk among the shard's replicas.
    TooLarge,
    /// The result of an increment in a transaction is outside its bounds.
    OutOfBounds,
}

/// Adds to a decimal number, which may have a sign and leading zeros.
pub(in crate::shard) fn add(text: &[u8], by: i64) -> Result<i64, KeyError> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
    number.ok_or(KeyError::NotAnInteger)?.checked_add(by).ok_or(KeyError::Overflow)
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAnInteger => f.write_str(
                "the key's value is not a decimal 64-bit integer; nothing changed: put a number \
                 such as \"0\", or delete the key",
            ),
            Self::Overflow => f.write_str(
                "the sum does not fit in a signed 64-bit integer; nothing changed: reset the \
                 counter, or add less",
            ),
            Self::OutOfBounds => {
                f.write_str("the sum would be outside the bounds `min` and `max`; nothing changed")
            }
            Self::TooLarge => write!(
                f,
                "the values total more than {} MiB, or for `expire` a 24th of a member's disk: get \
                 or expire fewer keys in one call, read them with a scan, or put the key again",
                MANY_BYTES_MAX >> 20
            ),
        }
    }
}

impl core::error::Error for KeyError {}

/// The least size that an evictable key counts as, which bounds the memory of its index. Frozen.
pub const KEY_BYTES_MIN: u64 = 1024;
/// The length of the longest 64-bit integer.
const INTEGER_BYTES_MAX: usize = 20;

//! The commands and queries of semaphores, locks and elections, as encoded in the Raft log and on
//! the wire. Frozen since entry version 2, and covered by golden-byte tests.
//!
//! Times are nanoseconds of shard time. A grant carries two times: `at`, when the command was
//! applied, and `ends`. The sender may rely on the lease for the duration `ends - at`, minus an
//! allowance for clock drift ([`countable`]). That duration starts when the sender sends the
//! command.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded::{self, TOKENS_MAX};
use crate::extensions::Extensions;
use crate::ids::Token;

/// A change to one semaphore, lock or election. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreCommand<B> {
    /// Creates a semaphore. Answered with `Created` or `Exists`.
    Create {
        /// The name.
        name: B,
        /// The maximum number of concurrent holders.
        permits: u32,
    },
    /// Requests a lease. Answered with `Held`, `Queued` or `Taken`.
    Acquire(Acquire<B>),
    /// Renews a lease, counting from now, but never shortens it. Answered with `Held`, or with
    /// `Queued` for a waiter. A lease that has ended gives `Fenced` or `NotHeld`.
    Renew {
        /// The semaphore.
        name: B,
        /// The holder.
        holder: B,
        /// The token from `Held`.
        token: Token,
        /// The new duration of the lease. If the current duration is longer, it is kept.
        lease: u64,
    },
    /// Renews leases, each for the duration that its holder requested, and keeps waiters in their
    /// queues. Answered with `Kept`.
    Keep {
        /// The tokens of all leases and waiters that the sending node renews in this shard.
        #[serde(deserialize_with = "bounded::list::<TOKENS_MAX, _, _>")]
        tokens: Vec<Token>,
    },
    /// Releases a holder's lease or its place in the queue. Answered with `Released`, `NotHeld` or
    /// `Fenced`.
    Release {
        /// The semaphore.
        name: B,
        /// The holder.
        holder: B,
        /// The token from `Held` or `Queued`; `None` matches any token of this holder.
        token: Option<Token>,
    },
    /// Removes a semaphore and its waiters. Holders keep their permits until their leases end.
    /// Answered with `Destroyed`.
    Destroy {
        /// The semaphore.
        name: B,
    },
    /// As `Acquire`, but also records the call's id with the lease or waiter, so that `Withdraw`
    /// can undo the call. Since version 6.
    AcquireOnce {
        /// The request.
        acquire: Acquire<B>,
        /// A random id of the call.
        call: u64,
    },
    /// Undoes an `AcquireOnce`. The lease or the place in the queue is released if no other call
    /// relies on it. Answered with `Released` in that case, and otherwise with `NotHeld`. Since
    /// version 6.
    Withdraw {
        /// The semaphore.
        name: B,
        /// The holder.
        holder: B,
        /// The call id from `AcquireOnce`.
        call: u64,
    },
    /// As `AcquireOnce`, but a grant that follows a wait is *provisional*: it lasts at most
    /// [`PLACE`], until the holder confirms it by a renewal or by repeating this command. A waiter
    /// that has died therefore blocks the others no longer than its place would. Since version 7.
    AcquireProvisional {
        /// The request.
        acquire: Acquire<B>,
        /// A random id of the call.
        call: u64,
    },
    /// Changes a semaphore's number of permits, and grants those that become free. No lease ends.
    /// Answered with `Resized`. Since version 12.
    Resize {
        /// The semaphore.
        name: B,
        /// The new maximum number of concurrent holders.
        permits: u32,
        /// First creates the semaphore with this number of permits if it does not exist.
        create: Option<u32>,
        /// The tagged fields: none yet.
        extensions: Extensions,
    },
}

/// A request for a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acquire<B> {
    /// The semaphore, lock or election.
    pub name: B,
    /// The requesting holder. If the holder already has a lease or a place in the queue, the
    /// request returns that lease or place.
    pub holder: B,
    /// The kind of access.
    pub want: Want,
    /// The duration of the lease without renewal.
    pub lease: u64,
    /// Whether to join the queue if no permit is free.
    pub waits: bool,
    /// A value that others can read, such as a leader's address.
    pub value: B,
}

/// The kind of access that is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Want {
    /// One of a semaphore's permits.
    Permit {
        /// Creates the semaphore with this number of permits if it does not exist.
        create: Option<u32>,
    },
    /// A shared lock.
    Shared,
    /// An exclusive lock.
    Exclusive,
    /// Leadership in an election.
    Lead,
    /// A lease to which ephemeral keys can be bound. It is granted without waiting.
    Life,
}

/// The kind of object that a name refers to. A lock or an election exists only while it has holders
/// or waiters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// A counting semaphore.
    Semaphore,
    /// A read/write lock.
    Lock,
    /// An election.
    Election,
    /// The leases to which ephemeral keys are bound.
    Life,
}

impl Want {
    /// Returns the kind of object that this request applies to.
    #[must_use]
    pub fn kind(self) -> Kind {
        match self {
            Self::Permit { .. } => Kind::Semaphore,
            Self::Shared | Self::Exclusive => Kind::Lock,
            Self::Lead => Kind::Election,
            Self::Life => Kind::Life,
        }
    }

    /// Clears `create`, for a retry that must not recreate a destroyed semaphore.
    pub(crate) fn without_creating(self) -> Self {
        if matches!(self, Self::Permit { .. }) { Self::Permit { create: None } } else { self }
    }
}

/// The result of a semaphore command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreOutcome {
    /// The semaphore exists, and has or has had the requested number of permits.
    Created,
    /// The semaphore exists, and has never had the requested number of permits.
    Exists {
        /// The actual number of permits.
        permits: u32,
    },
    /// The lease is held.
    Held {
        /// The fencing token. It increases with each grant, even if the semaphore is destroyed and
        /// recreated.
        token: Token,
        /// The shard time at which the command was applied.
        at: u64,
        /// The shard time at which the lease ends.
        ends: u64,
    },
    /// The requester has joined the queue as a waiter. It is removed unless it renews its place
    /// within [`PLACE`].
    Queued {
        /// Identifies the waiter, and becomes its fencing token when the lease is granted.
        token: Token,
        /// The shard time at which the command was applied.
        at: u64,
    },
    /// The lease was not granted. Either no permit is free and the request does not wait, or a
    /// transaction is releasing the holder's lease.
    Taken,
    /// The leases and places in queues were renewed.
    Kept {
        /// The shard time at which the command was applied.
        at: u64,
        /// The tokens whose lease or place in the queue had already ended.
        #[serde(deserialize_with = "bounded::list::<TOKENS_MAX, _, _>")]
        lost: Vec<Token>,
    },
    /// The lease or the place in the queue was released.
    Released,
    /// The holder has neither a lease on this name nor a place in its queue.
    NotHeld,
    /// The lease has ended, and a later lease on this name has been granted.
    Fenced,
    /// There is no such semaphore.
    NotFound,
    /// The semaphore was removed.
    Destroyed,
    /// The name refers to another kind of object.
    OtherKind(Kind),
    /// The holder has a shared lock, and must release it before it can acquire the exclusive lock.
    Upgrade,
    /// The semaphore or the shard has too many holders and waiters.
    Full,
    /// The semaphore has the requested number of permits now. Since version 12.
    Resized {
        /// The number of permits before the command.
        previous: u32,
        /// The tagged fields: none yet.
        extensions: Extensions,
    },
}

/// A query about semaphores.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreQuery {
    /// Waits until a waiter is granted its lease. Answered with `Waiting` if the long poll times
    /// out.
    Await {
        /// The token from `Queued`.
        token: Token,
    },
    /// Reads the counts and the holders. Answered with `Info`.
    Read {
        /// The semaphore, lock or election.
        name: Bytes,
    },
    /// Reads the leader. Answered with `Leader` once the leader differs from `known`, or when the
    /// long poll times out.
    Leader {
        /// The election.
        name: Bytes,
        /// The leader that the caller last saw. `Some(None)`: it saw no leader. `None`: this is its
        /// first query.
        known: Option<Option<Token>>,
    },
    /// Lists the names in this shard with the most waiters. Answered with `Busiest`.
    Busiest,
    /// Lists the first [`IN_USE_MAX`] names in this shard that have holders or waiters. Answered
    /// with `InUse`. Needs version 6.
    InUse {
        /// The first name (inclusive).
        from: Bytes,
    },
}

/// The response to a semaphore query.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreAnswer {
    /// The lease has been granted.
    Held {
        /// The shard time at which the lease ends.
        ends: u64,
    },
    /// The waiter is still queued.
    Waiting,
    /// The waiter is gone: its place was not renewed, or the semaphore was removed.
    Over,
    /// The counts and holders; `None` if the name does not exist.
    Info(Option<SemaphoreInfo>),
    /// The leader, if there is one.
    Leader(Option<Holder>),
    /// The busiest names, in descending order of their number of waiters.
    Busiest(#[serde(deserialize_with = "bounded::list::<HOLDERS_MAX, _, _>")] Vec<SemaphoreInfo>),
    /// The names in use, in ascending order, each with only its first holder.
    InUse(#[serde(deserialize_with = "bounded::list::<IN_USE_MAX, _, _>")] Vec<SemaphoreInfo>),
}

/// The state of a semaphore, a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SemaphoreInfo {
    /// The name.
    pub name: String,
    /// The kind of object.
    pub kind: Kind,
    /// The maximum number of concurrent holders; 0 for a destroyed semaphore that is still held.
    pub permits: u32,
    /// The number of holders. After a resize, it may exceed `permits`.
    pub active: u32,
    /// The number of waiters.
    pub waiting: u32,
    /// The first [`HOLDERS_MAX`] holders.
    #[serde(deserialize_with = "bounded::list::<HOLDERS_MAX, _, _>")]
    pub holders: Vec<Holder>,
}

/// The holder of a lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The holder's name.
    pub holder: Bytes,
    /// The fencing token.
    pub token: Token,
    /// The remaining duration of the lease in nanoseconds, as of the shard's last entry. The age of
    /// that entry is at most a tenth of the lease or 1 s, whichever is greater.
    pub left: u64,
    /// The value that the holder published.
    pub value: Bytes,
}

/// A waiter is removed if its place is not renewed for this duration. All waiters of a dead process
/// therefore expire together.
pub const PLACE: Duration = Duration::from_secs(10);
/// The minimum lease duration.
pub const LEASE_MIN: Duration = Duration::from_millis(100);
/// The maximum lease duration. A lease can be renewed indefinitely.
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 3600);
/// The maximum length of a holder's name in bytes.
pub const HOLDER_BYTES_MAX: usize = 255;
/// The maximum length of a holder's value in bytes.
pub const HOLDER_VALUE_MAX: usize = 4096;
/// The maximum number of holders in a response.
pub const HOLDERS_MAX: usize = 256;
/// The maximum number of names in a [`SemaphoreAnswer::InUse`].
pub const IN_USE_MAX: usize = 64;
/// The assumed bound on clock drift: a clock runs at most 1/`DRIFT` too fast or too slow.
const DRIFT: u64 = 100;

/// Returns how long a holder may rely on a lease of `lease` nanoseconds. The holder measures this
/// time on its own clock, starting when it sends the command. The result allows for the holder's
/// clock running slow and the shard's clock running fast.
#[must_use]
pub fn countable(lease: u64) -> Duration {
    Duration::from_nanos(lease / (DRIFT + 1) * (DRIFT - 1))
}

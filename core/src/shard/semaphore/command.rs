//! What callers ask of semaphores, locks and elections, as it stands in the log and on the wire.
//! Frozen with version 2 of entries: golden-byte tests beside the types.
//!
//! Times are nanoseconds of shard time. An answer that grants something carries two stamps: `at`,
//! when this very command applied, and `ends`. Its sender may count on `ends - at`, less what
//! clocks drift, from the moment at which it sent the command ([`countable`]).

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded::{self, TOKENS_MAX};
use crate::ids::Token;

/// A change to one semaphore, lock or election. Variants are only added, at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreCommand<B> {
    /// Makes a semaphore. Answered with `Created` or `Exists`.
    Create {
        /// Its name.
        name: B,
        /// How many may hold it at once.
        permits: u32,
    },
    /// Asks for a place. Answered with `Held`, `Queued` or `Taken`.
    Acquire(Acquire<B>),
    /// Makes a lease last from now on, if it would end earlier. Answered with `Held` or `Fenced`.
    Renew {
        /// The semaphore.
        name: B,
        /// Who holds it.
        holder: B,
        /// As `Held` said.
        token: Token,
        /// How long it shall last from now on, if it did not last longer before.
        lease: u64,
    },
    /// Renews leases, each for as long as it was asked for, and keeps places in queues. Answered
    /// with `Kept`.
    Keep {
        /// All that a node keeps in this group.
        #[serde(deserialize_with = "bounded::list::<TOKENS_MAX, _, _>")]
        tokens: Vec<Token>,
    },
    /// Gives back what a holder has, or its place in the queue. Answered with `Released`, `NotHeld`
    /// or `Fenced`.
    Release {
        /// The semaphore.
        name: B,
        /// Who holds it.
        holder: B,
        /// As `Held` or `Queued` said; none: whatever this holder has.
        token: Option<Token>,
    },
    /// Removes a semaphore: nobody waits any more, and who holds a permit does so until it ends.
    /// Answered with `Destroyed`.
    Destroy {
        /// The semaphore.
        name: B,
    },
    /// As `Acquire`, and records the call in the row so that it can be withdrawn. Since version 6.
    AcquireOnce {
        /// The request.
        acquire: Acquire<B>,
        /// A random id of the call.
        call: u64,
    },
    /// Removes a call from the holder's row, and the row with its last call. Answered with
    /// `Released` if the row was removed, else with `NotHeld`. Since version 6.
    Withdraw {
        /// The semaphore.
        name: B,
        /// The holder.
        holder: B,
        /// As in `AcquireOnce`.
        call: u64,
    },
}

/// Who asks for a place, and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acquire<B> {
    /// The semaphore, lock or election.
    pub name: B,
    /// Who asks. A holder that asks again gets what it has.
    pub holder: B,
    /// What for.
    pub want: Want,
    /// How long it may be held without being renewed.
    pub lease: u64,
    /// Whether it takes a place in the queue when nothing is free.
    pub waits: bool,
    /// What others can read about it: a leader's address, say.
    pub value: B,
}

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Want {
    /// One of a semaphore's permits.
    Permit {
        /// Makes the semaphore with as many permits if there is none.
        create: Option<u32>,
    },
    /// A lock, beside others that want it shared.
    Shared,
    /// A lock, alone.
    Exclusive,
    /// To be the only leader.
    Lead,
    /// A lease to which keys can be bound. Nobody has to wait for one.
    Life,
}

/// What a name stands for. A lock or an election exists while somebody holds or awaits it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// Some permits.
    Semaphore,
    /// A read/write lock.
    Lock,
    /// An election.
    Election,
    /// Leases to which keys are bound.
    Life,
}

impl Want {
    /// The kind of thing that it is asked of.
    #[must_use]
    pub fn kind(self) -> Kind {
        match self {
            Self::Permit { .. } => Kind::Semaphore,
            Self::Shared | Self::Exclusive => Kind::Lock,
            Self::Lead => Kind::Election,
            Self::Life => Kind::Life,
        }
    }

    /// The same, for a retry that must not recreate a destroyed semaphore.
    pub(crate) fn without_creating(self) -> Self {
        if matches!(self, Self::Permit { .. }) { Self::Permit { create: None } } else { self }
    }
}

/// What became of a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreOutcome {
    /// The semaphore is there, with as many permits as asked for.
    Created,
    /// It is there with another number of permits.
    Exists {
        /// That number.
        permits: u32,
    },
    /// The holder has it.
    Held {
        /// Names this holding. Rises with each one, also after a semaphore was destroyed and made
        /// again.
        token: Token,
        /// When the command applied.
        at: u64,
        /// When the lease ends.
        ends: u64,
    },
    /// The holder has a place in the queue, for as long as it keeps it ([`PLACE`]).
    Queued {
        /// Names the place, and what it becomes.
        token: Token,
        /// When the command applied.
        at: u64,
    },
    /// Nothing is free, and the holder does not wait. Or a transaction is giving its lease back.
    Taken,
    /// Leases and places last on.
    Kept {
        /// When the command applied.
        at: u64,
        /// Those that had ended before.
        #[serde(deserialize_with = "bounded::list::<TOKENS_MAX, _, _>")]
        lost: Vec<Token>,
    },
    /// It was given back.
    Released,
    /// The holder has nothing there.
    NotHeld,
    /// The lease had ended, and somebody else has had its turn since.
    Fenced,
    /// There is no such semaphore.
    NotFound,
    /// The semaphore is removed.
    Destroyed,
    /// The name stands for something else.
    OtherKind(Kind),
    /// The holder has the lock shared: it must release that before it can have it alone.
    Upgrade,
    /// There are too many holders and waiters, here or in the shard.
    Full,
}

/// A question about semaphores.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreQuery {
    /// Whether a place has become a holding. Answered when it has, or with `Waiting` after a while.
    Await {
        /// As `Queued` said.
        token: Token,
    },
    /// Numbers and holders. Answered with `Info`.
    Read {
        /// The semaphore, lock or election.
        name: Bytes,
    },
    /// Who leads. Answered with `Leader`, as soon as that is another than is known, or after a
    /// while.
    Leader {
        /// The election.
        name: Bytes,
        /// The asker knows this leader, or that there is none; none: it knows nothing yet.
        known: Option<Option<Token>>,
    },
    /// The names in this shard for which most wait. Answered with `Busiest`.
    Busiest,
}

/// What a question found.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SemaphoreAnswer {
    /// The place is a holding now.
    Held {
        /// When the lease ends.
        ends: u64,
    },
    /// It is a place still.
    Waiting,
    /// It is neither: the place was not kept, or the semaphore was removed.
    Over,
    /// Numbers; none: there is no such thing.
    Info(Option<SemaphoreInfo>),
    /// Who leads; none: nobody.
    Leader(Option<Holder>),
    /// The busiest names, those with the most waiters first.
    Busiest(#[serde(deserialize_with = "bounded::list::<HOLDERS_MAX, _, _>")] Vec<SemaphoreInfo>),
}

/// What there is to know of a semaphore, a lock or an election.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SemaphoreInfo {
    /// Its name.
    pub name: String,
    /// What it is.
    pub kind: Kind,
    /// How many may hold it at once; 0 for one that was destroyed and is still held.
    pub permits: u32,
    /// How many do.
    pub active: u32,
    /// How many wait.
    pub waiting: u32,
    /// Who holds it, the first [`HOLDERS_MAX`].
    #[serde(deserialize_with = "bounded::list::<HOLDERS_MAX, _, _>")]
    pub holders: Vec<Holder>,
}

/// Who holds something.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Holder {
    /// The holder's name.
    pub holder: Bytes,
    /// Its token.
    pub token: Token,
    /// How much longer the lease lasts if it is not renewed, in nanoseconds, as of the shard's last
    /// entry. That is up to a tenth of it ago, or a second.
    pub left: u64,
    /// What it lets others read.
    pub value: Bytes,
}

/// A place in a queue ends when it was not kept for this long. So the places of a dead process end
/// together.
pub const PLACE: Duration = Duration::from_secs(10);
/// The shortest lease...
pub const LEASE_MIN: Duration = Duration::from_millis(100);
/// ... and the longest. It can be renewed for ever.
pub const LEASE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Most bytes of a holder's name.
pub const HOLDER_BYTES_MAX: usize = 255;
/// Most bytes that a holder lets others read.
pub const HOLDER_VALUE_MAX: usize = 4096;
/// Most holders that are told of.
pub const HOLDERS_MAX: usize = 256;
/// Clocks run by one part in this many too fast or too slow, at most.
const DRIFT: u64 = 100;

/// How much of a lease its holder may count on, on its own clock, from the moment at which it sent
/// the command: that clock may be slow, and the shard's fast.
#[must_use]
pub fn countable(lease: u64) -> Duration {
    Duration::from_nanos(lease / (DRIFT + 1) * (DRIFT - 1))
}

//! Lets the simulator lower constants of the core, so that short runs reach them.
//!
//! A *cap* is a limit that no configuration sets. Its constant stays next to the code that it
//! bounds, and is read through [`Caps`]. Replicas with different caps diverge, so lowered caps are
//! only for a simulation that gives the same ones to every node at every start.

use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};

macro_rules! caps {
    ($($name:ident: $doc:literal,)*) => {
        /// A constant that a simulation can lower.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum Cap {
            $(#[doc = $doc] $name,)*
        }

        impl Cap {
            /// All caps, in order.
            pub const ALL: &[Self] = &[$(Self::$name,)*];
        }
    };
}

caps! {
    // Replicated: these change the result of applying an entry.
    Sessions: "Sessions of a shard.",
    SessionReplies: "Stored replies of a session.",
    Replies: "Stored replies of a shard.",
    ExpiringKeys: "Expiring keys of a shard.",
    ExpiredKeys: "Expired keys that an entry removes at once.",
    Holders: "Holders and waiters of a shard.",
    NameHolders: "Holders and waiters of a name.",
    HolderCalls: "Call ids of a holder.",
    Participants: "Prepared participants of a shard.",
    ParticipantBytes: "Bytes of those participants.",
    Decisions: "Stored decisions of a shard.",
    Reservations: "Reservations of one kind in a shard.",
    ProcRecords: "Unfinished records of a shared proc.",
    ShardRecords: "Unfinished records of all shared procs of a shard.",
    ClaimBytes: "Bytes of a shared claim.",
    UnackedClaims: "Remembered claims that ended without an ack.",
    ClaimTimeouts: "Shared claims that time out in one entry.",
    ScheduledRecords: "Scheduled records that one entry appends, and rows that a queue handles.",
    ScheduledBytes: "Bytes of those records.",
    ScheduledTopics: "Topics of those records, and queues.",
    Retentions: "Retention policies that one entry applies.",
    DedupeKeys: "Deduplication keys that one entry removes.",
    BlockBytes: "Bytes of a block of records.",
    RewrittenBytes: "Bytes of the values whose expiries an entry or a participant changes.",
    // Pages: these change the responses to queries.
    ListedTopics: "Topics or procs on a page.",
    ListedNames: "Names of semaphores on a page.",
    ListedHolders: "Holders in a response.",
    BusiestNames: "Contended names in a response.",
    KeyPageBytes: "Bytes of keys on a page.",
    PartitionSeeks: "Seeks for a page of partitions.",
    ManyBytes: "Bytes of values in a read of many keys.",
    // Local: these divide or buffer a node's work.
    MeasuredKeys: "Keys whose values are measured before a read.",
    CountBytes: "Bytes that one step of a count covers.",
    LongReads: "Long reads in progress.",
    RunBytes: "Bytes of responses in one run of the store.",
    BatchKeys: "Keys of a write batch.",
    BatchBytes: "Bytes of a write batch.",
    GarbageKeys: "Keys that one step of garbage collection deletes.",
    GarbageBytes: "Bytes of those keys' values.",
    CachedPermits: "Cached permit counts.",
    OversizedHistories: "Groups whose history exceeds its limit.",
    WatchSweepBytes: "Bytes of watch positions between two sweeps.",
    ApplyTasks: "Outstanding apply tasks of a group.",
    ApplyBytes: "Bytes of an apply task.",
    HeldAcks: "Held acknowledgements beyond which duplicates are dropped.",
    Snapshots: "Snapshots that a member sends at once.",
    LeaderTransfers: "Leaderships that a member transfers at once.",
    ProposeBytes: "Bytes of commands in one message.",
    RememberedProcs: "Procs whose state a consumer caches.",
    // Replicated, and added later.
    HoldMs: "Milliseconds for which a job holds its record in the log.",
    QueueFailures: "Failures that a queue keeps.",
}

/// The caps in force. The default leaves every constant as it is, and records nothing.
#[derive(Clone, Debug, Default)]
pub struct Caps(Option<Arc<[Option<Lowered>]>>);

#[derive(Debug)]
struct Lowered {
    value: u32,
    /// Only the simulator reads this flag, so it cannot affect a node.
    was_reached: AtomicBool,
}

impl Caps {
    /// Lowers each cap for which `value_of` returns a value. No cap is raised, or lowered below 1.
    #[must_use]
    pub fn lowered_for_simulation(value_of: impl Fn(Cap) -> Option<u32>) -> Self {
        let lowered = |value: u32| Lowered { value: value.max(1), was_reached: false.into() };
        Self(Some(Cap::ALL.iter().map(|&cap| value_of(cap).map(lowered)).collect()))
    }

    /// The value of a cap whose production value is `constant`.
    #[inline]
    #[must_use]
    pub fn get<T: Ord + TryFrom<u32>>(&self, cap: Cap, constant: T) -> T {
        match self.lowered(cap).and_then(|lowered| T::try_from(lowered.value).ok()) {
            Some(value) => value.min(constant),
            None => constant,
        }
    }

    /// Whether a lowered cap has taken effect in any node that has a clone of these caps.
    #[must_use]
    pub fn was_reached(&self, cap: Cap) -> bool {
        self.lowered(cap).is_some_and(|lowered| lowered.was_reached.load(Ordering::Relaxed))
    }

    /// Whether `count` is at or above the cap.
    #[inline]
    pub(crate) fn is_reached<T: Ord + TryFrom<u32>>(
        &self,
        cap: Cap,
        count: T,
        constant: T,
    ) -> bool {
        self.note(cap, count >= self.get(cap, constant))
    }

    /// Whether `count` is above the cap.
    #[inline]
    pub(crate) fn is_exceeded<T: Ord + TryFrom<u32>>(
        &self,
        cap: Cap,
        count: T,
        constant: T,
    ) -> bool {
        self.note(cap, count > self.get(cap, constant))
    }

    /// The first items, up to the cap. The cap is reached when a further item is requested and
    /// exists.
    pub(crate) fn take<I: Iterator>(
        &self,
        cap: Cap,
        items: I,
        constant: usize,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let caps = self.clone();
        let counted = items.enumerate();
        counted.map_while(move |(n, item)| (!caps.is_reached(cap, n, constant)).then_some(item))
    }

    /// Records whether the cap has taken effect, and returns `is_reached`.
    #[inline]
    pub(crate) fn note(&self, cap: Cap, is_reached: bool) -> bool {
        if is_reached && let Some(lowered) = self.lowered(cap) {
            lowered.was_reached.store(true, Ordering::Relaxed);
        }
        is_reached
    }

    #[inline]
    #[expect(clippy::as_conversions, reason = "a variant's discriminant is its index in `ALL`")]
    fn lowered(&self, cap: Cap) -> Option<&Lowered> {
        self.0.as_ref()?[cap as usize].as_ref()
    }

    fn values(&self) -> impl Iterator<Item = Option<u32>> {
        self.0.iter().flat_map(|all| all.iter()).map(|cap| cap.as_ref().map(|cap| cap.value))
    }
}

impl PartialEq for Caps {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

impl Eq for Caps {}

impl Hash for Caps {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.values().for_each(|value| value.hash(state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cap_is_never_raised_or_zero() {
        let get = |value| Caps::lowered_for_simulation(|_| value).get(Cap::Holders, 10_usize);
        assert_eq!([None, Some(0), Some(3), Some(11)].map(get), [10, 1, 3, 10]);
        assert_eq!(Caps::default().get(Cap::Holders, 10_usize), 10);
    }

    #[test]
    fn a_cap_is_reached_only_when_it_takes_effect() {
        let caps = Caps::lowered_for_simulation(|cap| (cap == Cap::Holders).then_some(2));
        assert_eq!(caps.take(Cap::Holders, 0..2, 10).count(), 2);
        assert_eq!(caps.take(Cap::Sessions, 0..20, 10).count(), 10);
        assert!(!caps.is_exceeded(Cap::Holders, 2_usize, 10));
        assert!(!caps.was_reached(Cap::Holders) && !caps.was_reached(Cap::Sessions));

        assert_eq!(caps.clone().take(Cap::Holders, 0..3, 10).count(), 2);
        assert!(caps.was_reached(Cap::Holders));
    }
}

//! The read cache: a repeated `get`, `get_many` or `ttl` is answered in the caller's process, and
//! stays linearizable.
//!
//! While a member has the only replica of every group, all writes pass through it. It tells the
//! readers on its machine of them through a [`Table`] of one *generation* and many *counters*.
//!
//! The member's world keeps the table:
//! 1. After each run of the store's worker, and before its results go on, it increments the
//!    counters of [`Worker::changed_keys`](crate::shard::Worker::changed_keys).
//! 2. After each turn, and before its outputs leave, it publishes
//!    [`View::cache_generation`](crate::node::View::cache_generation).
//! 3. The table dies before another process can take the member's place.
//!
//! A reader follows these rules:
//! 1. It loads the generation and the key's counter *before* it sends a read, and keeps them with
//!    the response.
//! 2. An entry is a *hit* while both are unchanged, and the table lives.
//! 3. An expired key can be hidden before its counter moves, so the entry has its own deadline. It
//!    counts from the sending of the read. Ephemeral keys are not kept.
//! 4. No key hits while the reader's own write of it is in flight.
//!
//! The store runs its tasks in order, so a read that is sent after an increment sees that change. A
//! change that the counter does not show yet has no visible result, so the hit precedes it.
//!
//! | file | what it does |
//! |---|---|
//! | `entry.rs` | what is known about one key, and until when |
//! | `miss.rs` | turns the response to a read into entries |
//! | `own_writes.rs` | counts the reader's writes in flight |

mod entry;
mod miss;
mod own_writes;
#[cfg(test)]
mod tests;

use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::entry::Entry;
pub use self::miss::Miss;
use self::own_writes::OwnWrites;
use crate::call::{Action, KeyAction, KeyRead, Reply, WrittenKeys};
use crate::config::Limits;
use crate::key_hash::KeyHash;
use crate::shard::kv::query::{MANY_BYTES_MAX, MANY_KEYS_MAX};
use crate::time::Now;

/// A reader's handle to a member's table. Each method loads the current value, in program order.
pub trait Table: Clone {
    /// Whether the member still runs, and the reader's calls still go to it.
    fn is_alive(&self) -> bool;
    /// The generation. It is 0 while nothing may be cached, and never returns to another value.
    fn generation(&self) -> u64;
    /// The counter of a key.
    fn counter(&self, key: KeyHash) -> u64;
}

/// A bounded map of entries, which may drop any of them at any time.
pub trait Entries {
    /// The tables against which its entries are checked.
    type Table: Table;
    /// The entry under a hash. It may be that of another key.
    fn get(&self, key: KeyHash) -> Option<Arc<Entry<Self::Table>>>;
    /// Adds or replaces an entry.
    fn insert(&self, key: KeyHash, entry: Arc<Entry<Self::Table>>);
}

/// The reader's side of the cache, for one node. Any thread may use it.
pub struct ReadCache<E> {
    entries: E,
    own_writes: OwnWrites,
    /// The node refuses a get of many keys that are larger than this in total.
    keys_bytes_max: usize,
    /// Larger values are not kept, so that they cannot push out many others.
    value_bytes_max: usize,
}

impl<E: Entries> ReadCache<E> {
    /// Creates the cache of a node that has these limits.
    pub fn new(entries: E, limits: &Limits) -> Self {
        Self {
            entries,
            own_writes: OwnWrites::new(),
            keys_bytes_max: limits.batch_bytes,
            value_bytes_max: limits.cache_bytes / VALUES_MIN,
        }
    }

    /// The entries.
    pub fn entries(&self) -> &E {
        &self.entries
    }

    /// Answers a read if all its keys hit. `now` is called only for keys that expire.
    pub fn lookup<K: AsRef<[u8]>>(
        &self,
        partition: &[u8],
        read: &KeyRead<'_, K>,
        now: impl Fn() -> Now,
    ) -> Option<Reply> {
        let in_partition = KeyHash::of_partition(partition);
        // Own writes come first. One that has ended by then has also moved its counter.
        let find = |key: &K| {
            let hash = in_partition.with_key(key.as_ref());
            if self.own_writes.has(hash) || self.own_writes.has(in_partition) {
                return None;
            }
            self.entries.get(hash).filter(|entry| entry.is_of(partition, key.as_ref()))
        };
        match *read {
            KeyRead::Value(key) => {
                find(key).filter(|entry| entry.is_current(&now))?.value().map(Reply::Value)
            }
            KeyRead::Ttl(key) => {
                find(key).filter(|entry| entry.is_current(&now))?.ttl(&now).map(Reply::Ttl)
            }
            KeyRead::Values(keys) if self.is_accepted(keys) => {
                // All entries are taken before any is checked, so that they are one state.
                let entries: Vec<_> = keys.iter().map(find).collect::<Option<_>>()?;
                let value =
                    |entry: &Arc<Entry<_>>| entry.is_current(&now).then(|| entry.value())?;
                let values: Vec<_> = entries.iter().map(value).collect::<Option<_>>()?;
                let bytes: usize = values.iter().flatten().map(|(value, _)| value.len()).sum();
                (bytes <= MANY_BYTES_MAX).then_some(Reply::Values(values))
            }
            KeyRead::Values(_) => None,
        }
    }

    /// Prepares a read that has missed, just before it is sent. If this returns a value, the action
    /// may have changed, and its reply must pass through [`ReadCache::end_read`].
    pub fn begin_read(
        &self,
        table: E::Table,
        (partition, action): (&[u8], &mut Action),
        now: Now,
    ) -> Option<Miss<E::Table>> {
        let read = KeyRead::of(action).filter(|read| self.is_accepted(read.keys()))?;
        let miss = Miss::begin(table, partition, &read, now)?;
        // An entry must end with its key, so a get asks for the expiries too.
        if !matches!(read, KeyRead::Ttl(_)) {
            *action = Action::Key(KeyAction::GetExpiring { keys: read.keys().to_vec() });
        }
        Some(miss)
    }

    /// Keeps what a reply shows, and returns the reply to the original action.
    pub fn end_read(&self, miss: Miss<E::Table>, reply: Reply, now: Now) -> Reply {
        miss.end(reply, now, self.value_bytes_max, &mut |key, entry| {
            self.entries.insert(key, Arc::new(entry));
        })
    }

    /// Notes a call before its submission returns. Pass the result to [`ReadCache::end_write`]
    /// when the call ends.
    pub fn begin_write(&self, partition: &[u8], action: &Action) -> WrittenKeys {
        let keys = WrittenKeys::of(partition, action);
        self.own_writes.add(&keys);
        keys
    }

    /// Lets the keys of a call hit again.
    pub fn end_write(&self, keys: &WrittenKeys) {
        self.own_writes.remove(keys);
    }

    /// Whether the node would accept a get of these keys, and it reads any.
    fn is_accepted<K: AsRef<[u8]>>(&self, keys: &[K]) -> bool {
        (1..=MANY_KEYS_MAX).contains(&keys.len())
            && keys.iter().map(|key| key.as_ref().len()).sum::<usize>() <= self.keys_bytes_max
    }
}

/// The cache has room for at least this many values.
const VALUES_MIN: usize = 64;

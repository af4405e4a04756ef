//! The replicated state machine of a shard: partitions, key expiry, semaphores, transactions,
//! topics, backups and client sessions. It runs on the store thread.
//!
//! The node passes committed entries as [`StoreTask`](crate::shard::task::StoreTask)s to the
//! *world*, the code that performs its I/O. The world passes the tasks to a [`Worker`], which
//! executes them on the world's [`Store`](crate::store::Store). The world then returns the results
//! to the node. The state is a function of the entries alone, so all replicas agree.
//!
//! These modules use the following terms:
//!
//! - A *group* is the Raft group of one shard.
//! - *Shard time* (`stamp`) is a clock in nanoseconds that the leader records in its entries. It
//!   advances only while the group has a leader.
//! - A *revision* numbers the changes to a shard's keys.
//! - The *digest* is a hash of all applied entries and their effects. It verifies that replicas
//!   agree.
//! - The *entry version*, also called payload version or format, determines which commands an entry
//!   may contain and how they are applied.
//! - A *participant* is the part of a transaction that falls in one shard.
//! - A *whole* write batch leaves the store in a consistent state, to which a crash may roll back.
//!
//! | module | what it is |
//! |---|---|
//! | [`command`] | commands, queries and results, as encoded in the Raft log and on the wire |
//! | [`task`] | tasks for the store thread, and their results |
//! | `key` | the layout of keys in the store |
//! | `pending`, `records`, `lru` | the pending write batch; in-memory tables; an LRU cache |
//! | `session` | client sessions, which make each command apply exactly once |
//! | `state` | a group's state in memory, and its stored form |
//! | `partition` | the commands of partitions |
//! | [`kv`] | writes with an expiry, increments, changes of expiries, and queries for keys |
//! | [`ttl`] | keys with a TTL, and ephemeral keys |
//! | `expiry_row` | an expiring key in memory, and the orders of the expiry index |
//! | [`expiries`] | the expiries that responses carry |
//! | `clock` | real time, which TTLs and deduplication windows count |
//! | `eviction` | keeps a partition's evictable keys within their budget |
//! | [`semaphore`] | semaphores, locks and elections |
//! | [`transaction`] | prepared participants, their locks, decisions, and blocked reads |
//! | [`topic`] | topics and their procs |
//! | [`backup`] | snapshots for backups, and shards for a restored cluster |
//! | `apply` | applies one entry to a group: order, sessions, digest |
//! | `read` | queries, the snapshots of scans, and long reads in steps |
//! | `admission`, `size` | response budgets, and the reads that wait for them |
//! | `waits`, `wave` | queries that wait for a change; how many workers a job wakes |
//! | `history`, `watches` | recent changes; the watched ranges and their backlogs |
//! | `growth`, `allowance` | for a full disk: which commands add data; limits of background work |
//! | `rewrites` | bounds the values that an entry rewrites to change their expiries |
//! | `last_changes` | a durable bound on each partition's last change |
//! | `transfer` | sends a group's state to another replica, and installs it |
//! | `hashing` | hashes a replica's rows, to compare it with the others |
//! | `worker` | runs tasks in order, and collects their writes into one batch |
//!
//! # Exactly once
//!
//! The commands of a session apply exactly once, in sequence order, as in RIFL (Lee et al., SOSP
//! 2015). A duplicate gets the original outcome. A command that arrives before its predecessors is
//! rejected with the sequence number from which to resend. A command of an unknown session changes
//! nothing.
//!
//! A session expires after 60 s of shard time without a command. A group keeps at most 4096
//! sessions and 262,144 replies, and each session keeps at most its last 4096 replies. Shard time
//! is recorded in the entries, so all replicas expire a session at the same entry.
//!
//! # Installing a snapshot
//!
//! A group's keys are prefixed with an *epoch*. A received snapshot is written under a new epoch,
//! which nothing reads, and made durable. One pointer update then switches the applied index, the
//! sessions and the data together, so a crash leaves either the old state or the new state. The
//! keys of obsolete epochs are deleted incrementally, at the end of each [`Worker::run`].
//!
//! # Limits
//!
//! - An entry is applied in a single step. A transaction's range check must pass over every
//!   tombstone in the range.
//! - Every new variant of a command or an item needs a new payload version
//!   ([`Command::since`](command::Command::since)). An older library treats a command that it
//!   cannot decode as malformed, and all replicas must reach the same result.
//! - A session's record is rewritten in full by each batch that touches it, so a client should
//!   acknowledge its replies (`first`) promptly.

pub mod backup;
pub mod command;
pub mod expiries;
pub mod kv;
mod lru;
pub mod semaphore;
pub mod task;
pub mod topic;
pub mod transaction;
pub mod ttl;

mod admission;
mod allowance;
mod apply;
mod clock;
mod eviction;
mod expiry_row;
mod growth;
mod hashing;
mod history;
mod key;
mod last_changes;
mod partition;
mod pending;
mod read;
mod records;
mod rewrites;
mod session;
mod size;
mod state;
mod transfer;
mod waits;
mod watches;
mod wave;
mod worker;

#[cfg(test)]
mod tests;

pub(crate) use admission::is_large;
pub use allowance::{Allowance, SpaceNews};
pub use apply::PAYLOAD_VERSION;
pub(crate) use growth::{Growth, failure_without_details};
pub(crate) use hashing::HASH_VERSION;
pub use hashing::{HashProgress, RowHashes};
pub use partition::{KEY_BYTES_MAX, NAME_BYTES_MAX, VALUE_BYTES_MAX};
pub use rewrites::RewriteLimit;
pub use worker::Worker;

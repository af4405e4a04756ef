//! What a group replicates: partitions and client sessions, applied on the store thread.
//!
//! Core hands committed entries to the world as [`StoreTask`](crate::store::StoreTask)s; the world
//! runs them through a [`Worker`] over the [`Store`](crate::store::Store) that it brings, and hands
//! the answers back. Everything here is a function of the entries alone, so that all replicas
//! agree; a digest over the history shows whether they do.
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
//! | [`ttl`] | keys with a TTL, and ephemeral keys |
//! | [`semaphore`] | semaphores, locks and elections |
//! | [`transaction`] | prepared participants, their locks, decisions, and blocked reads |
//! | [`topic`] | topics and their procs |
//! | [`backup`] | snapshots for backups, and shards for a restored cluster |
//! | `apply` | applies one entry to a group: order, sessions, digest |
//! | `read` | queries, the snapshots of scans, and long reads in steps |
//! | `admission`, `size` | response budgets, and the reads that wait for them |
//! | `waits` | queries that wait for a change |
//! | `history`, `watches` | recent changes; the watched ranges and their backlogs |
//! | `transfer` | sends a group's state to another replica, and installs it |
//! | `worker` | runs tasks in order, and collects their writes into one batch |
//!
//! # Exactly once
//!
//! A session's commands apply in the order of their numbers, each once (RIFL). One that comes again
//! gets the outcome it had at first; one that comes too early is told where to go on; one of an
//! unknown session changes nothing. A session lives for 60 s of shard time after its last command,
//! and 4096 of them live at once in a group; a session keeps its last 4096 replies at most, a group
//! 262,144. Shard time stands in the entries, so all replicas forget at the same entry.
//!
//! # Installing a snapshot
//!
//! A group's keys stand under an *epoch*. A received snapshot is written under a new one, which
//! nothing reads, made durable, and becomes current when one pointer is turned; what is applied up
//! to, sessions and data turn with it. A crash leaves the old state or the new one, whole. The keys
//! of epochs that do not count are dropped bit by bit, some at the end of each [`Worker::run`].
//!
//! # Limits
//!
//! - An entry is applied in one piece. A transaction's check of a range skips all tombstones in it.
//! - Every variant added to a command or an item needs a new payload version
//!   ([`Command::since`](command::Command::since)): an older library calls a command that it cannot
//!   read malformed, and that must be what all replicas say.
//! - A session's record is rewritten whole with each batch that touches it: a client should declare
//!   its answered commands (`first`) as it goes.

pub mod backup;
pub mod command;
mod lru;
pub mod semaphore;
pub mod task;
pub mod topic;
pub mod transaction;
pub mod ttl;

mod admission;
mod apply;
mod history;
mod key;
mod partition;
mod pending;
mod read;
mod records;
mod session;
mod size;
mod state;
mod transfer;
mod waits;
mod watches;
mod worker;

#[cfg(test)]
mod tests;

pub(crate) use admission::is_large;
pub use apply::PAYLOAD_VERSION;
pub use partition::{KEY_BYTES_MAX, NAME_BYTES_MAX, VALUE_BYTES_MAX};
pub use worker::Worker;

// Paths of releases 0.1.0 and 0.2.0.
#[doc(hidden)]
pub use ttl as ending;

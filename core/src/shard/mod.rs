//! What a group replicates: partitions and client sessions, applied on the store thread.
//!
//! Core hands committed entries to the world as [`StoreTask`](crate::store::StoreTask)s; the world
//! runs them through a [`Worker`] over the [`Store`](crate::store::Store) that it brings, and hands
//! the answers back. Everything here is a function of the entries alone, so that all replicas
//! agree; a digest over the history shows whether they do.
//!
//! | part | what it is |
//! |---|---|
//! | [`command`] | what is asked and answered, as it stands in the log and on the wire |
//! | `worker` | carries tasks out in order; gathers what was applied into one batch of writes |
//! | `apply` | what an entry does to a group: order, sessions, digest |
//! | `partition` | the commands of partitions |
//! | [`ending`] | keys that end |
//! | [`semaphore`] | semaphores, locks and elections |
//! | [`transaction`] | prepared parts, their locks, and decisions |
//! | [`topic`] | topics and their procs |
//! | [`backup`] | snapshots for backups, and shards for a new cluster |
//! | `session` | exactly once: what a group remembers of each client |
//! | `state` | what a group has in memory, and how it stands in the store |
//! | `read` | questions, the snapshots of scans, and long reads in steps |
//! | `admission`, `size` | response budgets, and the reads that wait for them |
//! | `waits` | questions that wait for what is yet to happen |
//! | `locked` | reads that wait for a transaction, or for the removal of expired keys |
//! | `history`, `watches` | the last changes; the watched ranges and their backlogs |
//! | `transfer` | a group's state on its way to another replica, and its installation |
//! | `key` | the layout of keys in the store |
//! | `pending`, `records`, `kept` | the batch in the making; tables in memory; caches |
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
pub mod ending;
pub mod semaphore;
pub mod topic;
pub mod transaction;

mod admission;
mod apply;
mod history;
mod kept;
mod key;
mod locked;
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

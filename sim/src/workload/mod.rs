//! Simulated clients, which call the cluster during a run and record the results.
//!
//! | module | clients |
//! |---|---|
//! | [`kv`] | key-value operations, one at a time |
//! | `stale_read` | local reads from replicas, in bursts |
//! | `watch` | watches of key ranges |
//! | `ttl` | keys with a TTL, and ephemeral keys |
//! | `semaphore` | holders of semaphores, locks and leaderships |
//! | `named_holder` | named holders that repeat calls, use old tokens and take long leases |
//! | `transaction` | transactions on lists, bank accounts and bookings |
//! | `topic` | producers and consumers of records, and a pipeline |
//! | `backup` | operators that take backups, and recover from copies of disks |

pub(crate) mod backup;
pub mod kv;
pub(crate) mod named_holder;
pub(crate) mod semaphore;
pub(crate) mod stale_read;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod ttl;
pub(crate) mod watch;

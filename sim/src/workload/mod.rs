//! Simulated clients, which call the cluster during a run and record the results.
//!
//! | module | clients |
//! |---|---|
//! | [`kv`] | key-value operations, one at a time |
//! | `keys` | writes with an expiry, increments, TTL queries and listings |
//! | `cache` | evictable writes, beside keys that must stay; floods on limited disks |
//! | `stale_read` | local reads from replicas, in bursts |
//! | `watch` | watches of key ranges |
//! | `reader` | drivers of core's readers: scans, watches, mirrors, records and leaders |
//! | `ttl` | keys with a TTL, and ephemeral keys |
//! | `poller` | repeated reads through read caches |
//! | `semaphore` | holders of semaphores, locks and leaderships |
//! | `resizer` | operators that resize semaphores |
//! | `named_holder` | named holders that repeat calls, use old tokens and take long leases |
//! | `shared_holder` | callers that share one holder name and its tokens, in overlapping calls |
//! | `transaction` | transactions on lists, bank accounts and bookings |
//! | `topic` | producers and consumers of records, a pipeline, and shared procs |
//! | `jobs` | producers, workers and managers of job queues |
//! | `inspector` | queries of the members' status, the replication factor and partitions |
//! | `backup` | operators that take backups, and recover from copies of disks |

use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;

pub(crate) mod backup;
pub(crate) mod cache;
pub(crate) mod inspector;
pub(crate) mod jobs;
pub(crate) mod keys;
pub mod kv;
pub(crate) mod named_holder;
pub(crate) mod poller;
pub(crate) mod reader;
pub(crate) mod resizer;
pub(crate) mod semaphore;
pub(crate) mod shared_holder;
pub(crate) mod stale_read;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod ttl;
pub(crate) mod watch;

fn pick<T: Clone>(rng: &mut Rng, from: &[T]) -> T {
    from[len_usize(rng.below(len_u64(from.len())))].clone()
}

//! Deterministic simulation of libring clusters, with fault injection.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 0 | `panics` | captures the panics of a run |
//! | 0 | `rng` | the numbers of the RNG streams |
//! | 0 | [`check`] | histories of client operations, and their checkers |
//! | 0 | [`explore`] | exhaustive search of the states of a few Raft replicas, within bounds |
//! | 0 | [`gossip`] | many SWIM failure detectors on a simulated network of their own |
//! | 1 | [`jobs`] | random trials of the queues of one shard, against a model |
//! | 1 | [`world`] | simulated machines, disks, clocks and network, and the processes on them |
//! | 1 | [`oracle`] | invariants over the live state of all members, and the reference model |
//! | 1 | [`coverage`] | coverage points: rare states that runs should reach |
//! | 1 | [`plan`] | the configuration and faults that a seed generates; shrinking |
//! | 2 | [`workload`] | simulated clients of each feature |
//! | 3 | [`cluster`] | a cluster that a test controls |
//! | 4 | `chaos` | injects the faults of a plan |
//! | 5 | [`swarm`] | runs a seed from its plan to its verdict |
#![warn(clippy::disallowed_types)]

#[cfg(not(any(madsim, doc, doctest)))]
compile_error!(
    "sim needs `--cfg madsim`, which .cargo/config.toml sets for this workspace. A RUSTFLAGS \
     environment variable overrides that setting: unset RUSTFLAGS, or add `--cfg madsim` to it."
);

mod chaos;
pub mod check;
pub mod cluster;
pub mod coverage;
pub mod explore;
pub mod gossip;
pub mod jobs;
pub mod oracle;
mod panics;
pub mod plan;
mod rng;
pub mod swarm;
pub mod workload;
pub mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex that only one thread uses. Poisoning is ignored, so the data stays readable after
/// a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

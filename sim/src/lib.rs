//! libring in a simulated world.
//!
//! | module | what it is |
//! |---|---|
//! | [`disk`], [`store`], [`clock`], [`net`] | what a machine stands on, and how it fails |
//! | [`world`], [`member`], [`log`], [`inbox`] | one process: core's contract carried out on them |
//! | [`client`], `peek`, `requests`, `watch` | what clients and nodes ask during a run |
//! | `holders`, `keepers` | clients that hold locks, and those whose keys end |
//! | `repeaters` | named holders that repeat calls, use old tokens and take long leases |
//! | `transactors` | clients that run transactions: lists, a bank, bookings |
//! | `topic_users` | clients that commit logs, claim them, and run a pipeline |
//! | `backups` | operators who take backups, and recover from copies of disks |
//! | [`call`], [`history`] | what they asked, and what they saw |
//! | [`oracle`], [`trace`], [`rare`] | what sees all machines at once |
//! | `reads`, `ring`, `panics` | judges of answers and owners, and what a panic said |
//! | [`plan`], `chaos` | what a seed turns into, and its faults carried out |
//! | [`swarm`], [`mod@shrink`] | many seeds, and a failing plan made smaller |
//! | [`cluster`] | a cluster in the hands of a test |
//! | [`check`], [`mod@unjudged`] | judges the histories of the clients, and counts the unjudged |
//! | [`gossip`] | many failure detectors in a small world of their own |
//! | [`explore`] | no world at all: every state of a few replicas within bounds |

#[cfg(not(any(madsim, doc, doctest)))]
compile_error!(
    "sim needs `--cfg madsim`, which .cargo/config.toml sets for this workspace. A RUSTFLAGS environment variable \
     replaces that setting: unset RUSTFLAGS, or add `--cfg madsim` to it."
);

mod backups;
pub mod call;
mod chaos;
pub mod check;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod disk;
pub mod explore;
pub mod gossip;
pub mod history;
mod holders;
pub mod inbox;
mod keepers;
pub mod log;
pub mod member;
pub mod net;
pub mod oracle;
mod panics;
mod peek;
pub mod plan;
pub mod rare;
mod reads;
mod repeaters;
mod requests;
mod ring;
pub mod shrink;
pub mod store;
pub mod swarm;
mod topic_users;
pub mod trace;
mod transactors;
pub mod unjudged;
mod watch;
pub mod world;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks what only one thread ever uses; a panic elsewhere in the run does not hide what it holds.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

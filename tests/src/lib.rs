//! Support for tests of whole programs: `ring` processes on real sockets and disks, with injected
//! faults.
//!
//! | module | what it is |
//! |---|---|
//! | [`program`] | a process, its output, its end |
//! | `inherited` | the signals and variables that it must not inherit from the test run |
//! | [`members`] | a cluster of `ring serve` processes |
//! | [`network`] | network namespaces for members, with links that can be cut |
//! | [`ports`] | ports that no other test uses |
//! | [`disks`] | loop-mounted disks for members, with simulated power loss |
//! | [`native`] | C helpers for failing system calls and power loss |
//! | [`library`] | the C library, and programs that are linked with it |
//! | [`packages`] | the Node.js and Python packages |
//! | [`sans_io_hosts`] | a cluster of processes of the example `sans_io_host.c` |
//! | [`load`] | writing clients, and the check of their acknowledged writes |
//! | [`churn`] | large values and compactions beside that load |
//! | [`answers`] | code shared by the conformance suite |
//! | [`callers`] | clients whose requests must be answered |
//! | [`followers`] | watching clients, which must see every acknowledged write |
//! | [`fresh_reads`] | readers whose caches must never be stale |
//! | [`handled`] | the record that request handlers keep |
//! | [`one`] | a cluster of one with a tiny log, and a fixed workload |
//! | [`journal`] | the history of the clients' operations |
//! | [`recovery`] | waits until a cluster has recovered |
//! | [`wait`] | waits for any other condition |
//! | [`skip`] | tests that this machine cannot run |
//!
//! No test sleeps. Every wait is for a condition, has a deadline, and names the condition if it
//! times out.

pub mod answers;
pub mod callers;
pub mod churn;
pub mod disks;
pub mod followers;
pub mod fresh_reads;
pub mod handled;
mod inherited;
pub mod journal;
pub mod library;
pub mod load;
pub mod members;
pub mod native;
pub mod network;
pub mod one;
pub mod packages;
pub mod ports;
pub mod program;
pub mod recovery;
pub mod sans_io_hosts;
pub mod skip;
pub mod wait;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The timeout of every wait. It is generous, so that a slow machine passes too.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Locks a mutex even if it is poisoned, so that the first failure is the one reported.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A key or a value as readable text.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The examples of the page about Rust.
#[cfg(doctest)]
#[doc = include_str!("../../docs/reference/rust.md")]
pub struct Rust;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/kv.md")]
pub struct Keys;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/mirrors.md")]
pub struct Mirrors;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/transactions.md")]
pub struct Transactions;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/semaphores.md")]
pub struct Semaphores;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/queues.md")]
pub struct Queues;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/job-results.md")]
pub struct JobResults;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/topics.md")]
pub struct Topics;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/procs.md")]
pub struct Procs;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/requests.md")]
pub struct Requests;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/failures.md")]
pub struct Failures;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/web-servers.md")]
pub struct WebServers;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/testing.md")]
pub struct Testing;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/schedules.md")]
pub struct Schedules;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/health.md")]
pub struct Health;

#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/backups.md")]
pub struct Backups;

#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;

//! Tests of the Rust API, with whole nodes in this process. They form one executable, so that the
//! library is linked once and the tests of all files run concurrently. `leak.rs` and `logger.rs`
//! need a process of their own.
#![expect(clippy::unwrap_used, reason = "tests")]

mod admin_calls;
mod alone;
mod backpressure;
mod backup;
mod bad_input;
mod block_on;
mod cancelled_join;
mod closing;
mod cluster;
mod common;
mod compact;
mod datagrams;
mod early_times;
mod errors;
mod expire;
mod faults;
mod gaps;
mod grown;
mod jobs;
mod join;
mod json;
mod keys;
mod kv;
mod merge;
mod must_use;
mod opening;
mod operator;
mod outage;
mod read_cache;
mod readers;
mod receiving;
mod requests;
mod reshard;
mod ring;
mod secret;
mod semaphore;
mod shared_losses;
mod shared_members;
mod shared_procs;
mod simulation;
mod tls;
mod topic;
mod transaction;
mod transport;
mod waits_for_procs;
mod warnings;
mod workers;

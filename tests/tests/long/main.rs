//! Tests that keep a cluster of real processes under load for many seconds. `cargo test` runs them
//! only with `--test long_processes`, as `make verify` does.

mod autoscaling;
mod full_disk;
mod grow;
mod rollouts;
mod sans_io;
mod sans_io_host;
mod state_machine;
mod zones;

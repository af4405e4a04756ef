//! Tests with real processes and disks, and tests of the documentation. They form one executable,
//! so that the library is linked once and the tests of all files run concurrently.

mod alive;
mod backup;
mod byte_flips;
mod c;
mod causes;
mod chaos;
mod cli;
mod conformance;
mod crash_points;
mod data_dir;
mod dev;
mod expect;
mod formats;
mod handlers;
mod kill_holder;
mod kill_leader;
mod kill_workers;
mod limits;
mod lost;
mod power_cut;
mod queue;
mod queue_command;
mod readme;
mod refused;
mod requests;
mod semaphore;
mod serve;
mod shared_builds;
mod sick;
mod tidy;
mod tls;
mod topic;
mod transaction;
mod tutorial_cluster;
mod typed_c;

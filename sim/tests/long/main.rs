//! More seeds of the chaos suites, and the rare situations that they must reach. `cargo test` runs
//! them only with `--test long`, as `make verify` does.

#[path = "../common"]
mod common {
    pub(crate) mod seeds;
}

mod backups;
mod caches;
mod chaos;
mod churn;
mod clocks;
mod damage;
mod jobs;
mod leases;
mod limits;
mod mixed;
mod reach;
mod read_cache;
mod restarts;
mod sharing;
mod tails;
mod topics;
mod torn;
mod transactions;

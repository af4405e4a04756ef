//! Logical clients that drive the readers of `ring_core::reader`, as the runtime does. Each makes
//! one read after another, on data of its own or of other clients. `oracle/readers.rs` has the
//! rules.
//!
//! | module | readers |
//! |---|---|
//! | `connection` | the calls of one read, and its snapshots |
//! | `keys` | scans and watches |
//! | `mirror` | mirrors |
//! | `records` | ranges and tails of topics |
//! | `leader` | observers of elections |
//! | `writes` | none: the writes of the drivers' own keys and topics |

use std::sync::Arc;
use std::time::Duration;

use ring_core::ids::len_u64;
use ring_core::rng::Rng;

use crate::coverage::CoveragePoint;
use crate::oracle::KeyRange;
use crate::plan::Plan;
use crate::rng::RngStream;
use crate::workload::kv::partition_name;
use crate::workload::{pick, transaction, ttl};
use crate::world::Sim;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

mod connection;
mod keys;
mod leader;
mod mirror;
mod records;
mod writes;

use connection::Connection;

/// A client that makes each read through a random running node.
pub(crate) struct ReaderDriver {
    sim: Arc<Sim>,
    rng: Rng,
    number: usize,
    timeout: Duration,
    partitions: Vec<String>,
    elections: Vec<String>,
    has_topics: bool,
    has_expiries: bool,
    /// Whether the driver changes only expiries, which nodes of an earlier release never do.
    changes_expiries: bool,
    /// The number of values and records that this driver has written.
    values: u64,
}

impl ReaderDriver {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, elections: Vec<String>, number: usize) -> Self {
        let spec = &plan.workload;
        let mut partitions: Vec<String> = (0..spec.partitions.min(3)).map(partition_name).collect();
        if spec.transactors > 0 {
            partitions.extend((0..transaction::PARTITIONS).map(|n| plan.partition(n)));
        }
        partitions.extend((spec.keepers > 0).then(|| ttl::partition_of(0)));
        Self {
            sim: Arc::clone(sim),
            rng: RngStream::ReaderDrivers.of(plan.seed).fork(len_u64(number)),
            number,
            timeout: spec.timeout.min(TIMEOUT_MAX),
            partitions,
            elections,
            has_topics: spec.topic_users > 0,
            has_expiries: spec.keepers > 0,
            changes_expiries: spec.keepers > 0 && !plan.releases.has_older(),
            values: 0,
        }
    }

    /// Begins reads until `until`. Each driver keeps to one kind of reader, because the long reads
    /// would leave little time for the short ones.
    pub(crate) async fn work(mut self, until: Nanos) {
        loop {
            self.pause(Duration::from_millis(400)).await;
            if self.sim.now() >= until {
                return;
            }
            // Most reads are short, because a reader's start has the most cases.
            let length = self.rng.below(nanos(READ_MAX)) / pick(&mut self.rng, &[1, 10, 10]);
            let end = until.min(self.sim.now() + length);
            match self.number {
                0 => self.mirror(end).await,
                1 if self.has_topics => self.tail(end).await,
                2 if self.has_topics => self.record_range().await,
                3 if !self.elections.is_empty() && self.rng.chance(1, 2) => self.observe(end).await,
                3 => self.watch(end).await,
                4 => self.write_keys().await,
                _ => self.scan().await,
            };
        }
    }

    /// Begins a read on a running node, if there is one.
    fn connect(&mut self, partition: &str) -> Option<Connection> {
        let machines = Some(self.sim.serving()).filter(|machines| !machines.is_empty())?;
        Some(Connection::new(&self.sim, pick(&mut self.rng, &machines), partition, self.timeout))
    }

    fn a_range(&mut self) -> KeyRange {
        let (from, to) = pick(&mut self.rng, &RANGES);
        let other = pick(&mut self.rng, &self.partitions);
        let partition = if self.rng.chance(1, 2) { writes::PARTITION.to_owned() } else { other };
        KeyRange { partition, from: from.to_owned(), to: to.map(str::to_owned) }
    }

    /// Pauses between two pages. A long pause lets the data change, or the snapshot expire.
    async fn consume(&mut self) {
        let longest = if self.rng.chance(1, 12) { 2_000 } else { 60 };
        self.pause(Duration::from_millis(longest)).await;
    }

    async fn pause(&mut self, longest: Duration) {
        let time = self.rng.duration(Duration::from_millis(1), longest);
        self.sim.time.sleep(time).await;
    }

    fn reach_if(&self, point: CoveragePoint, is_reached: bool) {
        if is_reached {
            self.sim.tracker(|tracker| tracker.reach(point));
        }
    }

    fn require(&self, holds: bool, problem: impl FnOnce() -> String) {
        if !holds {
            self.sim.oracle(|oracle| oracle.fail("READER", problem()));
        }
    }
}

const RANGES: [(&str, Option<&str>); 5] =
    [("", None), ("", None), ("k1", None), ("", Some("k2")), ("k0", Some("l"))];
/// The longest time for which a read follows changes, before it catches up and ends.
const READ_MAX: Duration = Duration::from_secs(10);
/// Some plans have timeouts that outlast a session, which would delay the end of the run.
const TIMEOUT_MAX: Duration = Duration::from_secs(6);

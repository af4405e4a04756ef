//! Logical clients that make bursts of local reads, preferably from a replica that is receiving a
//! snapshot. The results and their staleness bounds are checked against the reference model. They
//! are not part of the run's history.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, Reply};
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use serde_json::Map;

use crate::check::history::{Key, Op, Recorder};
use crate::plan::WorkloadSpec;
use crate::workload::kv::{Client, partition_name};
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;

/// A client that only makes local reads.
pub(crate) struct StaleReader {
    sim: Arc<Sim>,
    rng: Rng,
    client: Client,
    workload: WorkloadSpec,
}

/// The longest pauses between two rounds, and between two reads of a round.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2_500), Duration::from_millis(15));
/// Maximum reads per round.
const ROUND_MAX: u64 = 8;

impl StaleReader {
    pub(crate) fn new(sim: Arc<Sim>, rng: Rng, workload: &WorkloadSpec) -> Self {
        let recorder = Recorder::new(Map::new());
        let client = Client::new(Arc::clone(&sim), recorder, rng.clone(), 0, workload);
        Self { sim, rng, client, workload: workload.clone() }
    }

    /// Reads until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            let pause = self.rng.duration(Duration::ZERO, PAUSES.0);
            self.sim.time.sleep(pause).await;
            let home = self.home();
            self.client.move_to(home);
            if self.rng.chance(1, 16) {
                self.ask_for_numbers(home).await;
            }
            for _ in 0..=self.rng.below(ROUND_MAX) {
                let op = self.draw();
                self.client.perform(&op).await;
                let pause = self.rng.duration(Duration::ZERO, PAUSES.1);
                self.sim.time.sleep(pause).await;
            }
        }
    }

    /// Picks a machine, preferring one that receives a snapshot.
    fn home(&mut self) -> usize {
        let receiver = self.sim.tracker(|tracker| tracker.receiver());
        let any = len_usize(self.rng.below(len_u64(self.sim.machines.len())));
        receiver.filter(|_| self.rng.chance(3, 4)).unwrap_or(any)
    }

    fn draw(&mut self) -> Op {
        let rng = &mut self.rng;
        let partition = partition_name(rng.below(self.workload.partitions));
        let slot = rng.below(self.workload.keys);
        match rng.below(4) {
            0 => Op::Get { key: Key::new(&partition, &format!("k{slot}.0")), local: true },
            // Some scans request only one item, because even a short page reports its revision.
            kind => {
                let limit = if kind == 1 { 100 } else { 1 };
                let from = Key::new(&partition, "");
                Op::Scan { from, to: None, limit, reverse: rng.chance(1, 4), local: true }
            }
        }
    }

    async fn ask_for_numbers(&mut self, home: usize) {
        let partition = partition_name(self.rng.below(self.workload.partitions));
        let question = self.sim.oracle(|oracle| oracle.on_question(&partition, self.sim.now()));
        let ask = Ask { timeout: self.workload.timeout, partition, action: Action::Info };
        if let Ended::Answered(Ok(reply)) = self.sim.machines[home].inbox.call(ask).await {
            let info = if let Reply::Info { info, .. } = &reply { Some(info) } else { None };
            self.sim.oracle(|oracle| oracle.on_numbers(question, info));
        }
    }
}

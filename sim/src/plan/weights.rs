//! Gives the members of a plan unequal weights.

use ring_core::ids::len_usize;
use ring_core::ordered::Order as _;

use super::{Change, Fault, Name, Plan, SECOND, Scheduled, pick};
use crate::rng::RngStream;
use crate::world::net::nanos;

impl Plan {
    /// Sets the weights, in one of three plans with membership changes. The checks of other plans
    /// expect the replicas to stay where the genesis has placed them.
    pub(crate) fn with_weights(mut self) -> Self {
        let rng = &mut RngStream::Weights.of(self.seed);
        if !rng.chance(1, 3) || !self.churns() {
            return self;
        }
        self.weights = (0..self.members + self.spares).map(|_| *pick(rng, &WEIGHTS)).collect();
        // The data needs a member that stores it.
        let storing = (0..self.members).max_by_key(|m| self.weights[*m]).unwrap_or(0);
        self.weights[storing] = self.weights[storing].max(1);
        if self.members > 2 {
            // An initial member begins with replicas and a vote, whatever its weight.
            self.weights[(storing + 1) % self.members] = 0;
        }
        self.make_weights_matter();
        self
    }

    /// The shares are checked after the faults. They depend on the weights only if there are then
    /// several shards, and more members than replicas.
    fn make_weights_matter(&mut self) {
        if self.disk_bytes.is_none() {
            self.shards = SHARDS;
            // A connection's queue must hold the data in flight for all shards.
            self.pace.queue_bytes *= len_usize(SHARDS.into());
        }
        let (at, all) = (nanos(self.chaos) - SECOND, Vec::from_iter(0..self.weights.len()));
        let joins = all.iter().map(|m| Fault::Churn(Change::Join(*m, Name::Own, all.clone())));
        self.faults.extend(joins.map(|fault| Scheduled { at, fault }));
        self.faults.order_by_key(|fault| fault.at);
    }
}

/// More than any other plan with membership changes has.
const SHARDS: u32 = 6;
const WEIGHTS: [u16; 10] = [0, 0, 0, 1, 1, 2, 3, 10, 100, u16::MAX];

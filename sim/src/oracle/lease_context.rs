//! Connects the checker of leases with the rest of the oracle: the reference model and the leaders.

use ring_core::call::{Call, Failure, Reply};
use ring_core::ids::{RequestId, Token};
use ring_core::time::Instant;

use super::{Health, Oracle, last_terms};
use crate::world::clock::Nanos;

impl Oracle {
    /// Records a call that a node accepted at `at`, with deadline `due`. Both are in true time.
    pub(crate) fn on_lease_call(
        &mut self,
        machine: usize,
        request: RequestId,
        call: &Call,
        (at, due): (Nanos, Nanos),
    ) {
        self.leases.on_accepted(&self.answers, machine, request, call, (at, due));
    }

    /// Checks a node's reply to a call. `true_time` converts an instant of the node's clock.
    pub(crate) fn on_lease_reply(
        &mut self,
        machine: usize,
        request: RequestId,
        result: &Result<Reply, Failure>,
        (now, runs): (Nanos, impl Fn() -> Vec<bool>),
        true_time: impl Fn(Instant) -> Nanos,
    ) {
        let checked =
            self.leases.on_replied(&self.answers, machine, request, result, (now, runs), true_time);
        self.record(checked);
    }

    /// Checks the time limits of leases. Must be called frequently.
    pub(crate) fn watch_leases(&mut self, now: Nanos, health: &Health) {
        let terms = last_terms(&self.groups);
        let checked = self.leases.check_time_limits(&self.answers, terms, now, health);
        self.record(checked);
    }

    /// The token of a holder's lease or place in the queue, in the committed state.
    pub(crate) fn token_of(&self, name: &str, holder: &[u8]) -> Option<Token> {
        let mut places = self.answers.shard_of_name(name)?.queues().open();
        Some(places.find(|(_, place)| place.name == name && place.holder == holder)?.0)
    }

    /// Whether more calls have shared a place than its shard records, so that none can be
    /// withdrawn.
    pub(crate) fn has_too_many_calls(&self, name: &str, token: Token) -> bool {
        let shard = self.answers.shard_of_name(name);
        shard.and_then(|shard| shard.queues().place(token)).is_some_and(|it| it.has_too_many_calls)
    }
}

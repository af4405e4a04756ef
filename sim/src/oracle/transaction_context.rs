//! Connects the checker of transactions with the rest of the oracle: the shard of each partition,
//! the leaders, and the reference model.

use bytes::Bytes;
use ring_core::ids::GroupId;
use ring_core::shard::transaction::command::Op;

use super::model::transaction::Step;
use super::transaction::key_of;
use super::{Health, Oracle, last_terms};
use crate::check::history;
use crate::coverage::{CoveragePoint, Reached};
use crate::plan::{Party, Phase};
use crate::world::call::Ended;
use crate::world::clock::Nanos;

impl Oracle {
    /// Registers a call that is about to commit, with `timeout`. Adds the mark to its participants,
    /// and returns the call's number.
    pub(crate) fn on_transaction(
        &mut self,
        machine: usize,
        timeout: Nanos,
        ops: &mut Vec<Op<Bytes>>,
    ) -> usize {
        self.transactions.on_call(machine, timeout, ops, |name| self.answers.home_of(name))
    }

    /// Checks the outcome that a caller received.
    pub(crate) fn on_transaction_ended(&mut self, number: usize, ended: &Ended, now: Nanos) {
        let checked = self.transactions.on_ended(number, ended, now, self.may_be_full());
        self.record(checked);
    }

    /// Checks a transaction step that a shard has committed.
    pub(super) fn on_step(&mut self, group: GroupId, step: &Step) {
        // No caller announces the sum of an increment, yet a watch may report it.
        for op in &step.sums {
            let (Some(key), Op::PutWith { value, .. }) = (key_of(op), op) else { continue };
            self.watches.on_writing(&history::Op::Put { key, value: history::parse(value) });
        }
        let checked = self.transactions.on_step(group, step);
        self.record(checked);
    }

    /// Checks the time limits of transactions. Must be called every 100 ms.
    pub(crate) fn watch_transactions(&mut self, now: Nanos, health: &Health) {
        let is_led = |(group, term)| self.leases.is_led(group, term, health);
        let is_healthy = health.well && last_terms(&self.groups).all(is_led);
        let checked = self.transactions.check_time_limits(now, &health.runs, is_healthy);
        self.record(checked);
    }

    /// The machine that has the role `party` in some attempt that is now in `phase`.
    pub(crate) fn party(&self, party: Party, phase: Phase) -> Option<usize> {
        let parties = self.transactions.parties(phase)?;
        let group = match party {
            Party::Caller => return Some(parties.caller),
            Party::Decider => parties.decider,
            Party::Participant => parties.participant?,
        };
        self.machine_of(self.leader(group)?)
    }

    /// Adds the coverage points that transactions have reached.
    pub(crate) fn count_transactions(&self, reached: &mut Reached) {
        reached.add_all(self.transactions.reached());
        self.count_increments(reached);
        self.count_replies(reached);
        reached.add_all(&self.ttls.reached);
        reached.add_all(&self.clocks.reached);
        reached.add_all(&self.evictions.reached);
        for shard in self.groups.keys().filter_map(|group| self.answers.shard(*group)) {
            shard.count_evictions(reached);
            reached.add_all(&shard.parts().reached);
            reached.add_times(CoveragePoint::WriteStuck, shard.parts().writes_failed);
        }
    }
}

//! Increments, and the condition that a lease is held.

use std::time::Duration;

use ring_core::call::{Action, SemaphoreAction};
use ring_core::shard::transaction::command::Op as TxnOp;

use super::{Draft, PARTITIONS, Transactor};
use crate::check::history::name_of;
use crate::world::call::Ended;

impl Transactor {
    /// Moves an amount between counters, without reading them.
    pub(super) async fn pay(&mut self) -> Option<()> {
        let mut draft = Draft::default();
        for _ in 0..=self.rng.below(2) {
            self.add_payment(&mut draft);
        }
        if draft.conditions.is_empty() { None } else { self.commit(draft).await }
    }

    /// Adds the two increments of a payment. Both may name the same counter.
    pub(super) fn add_payment(&mut self, draft: &mut Draft) {
        let amount = 1 + self.rng.below(LIMIT.unsigned_abs()).cast_signed();
        for (by, min, max) in [(-amount, Some(-LIMIT), None), (amount, None, Some(LIMIT))] {
            let counter = self.rng.below(PARTITIONS);
            let whole = self.key(counter, "c");
            let (partition, key) = (whole.partition().to_owned().into(), name_of(&whole));
            draft.conditions.push(TxnOp::Increment { partition, key, by, min, max });
        }
    }

    pub(super) async fn audit_counters(&mut self) -> Option<()> {
        let (mut draft, mut counters) = (Draft::default(), Vec::new());
        for counter in 0..PARTITIONS {
            let text = self.read(&mut draft, &self.key(counter, "c")).await?;
            counters.push(text.map_or(0, |text| text.parse().expect("only increments write it")));
        }
        self.commit(draft).await?;
        self.sim.check(|oracle| oracle.transactions.on_counters(&counters, LIMIT));
        Some(())
    }

    /// Writes keys on the condition that a lock is held, which may have expired meanwhile. After
    /// the lock's release, the same condition must fail.
    pub(super) async fn change_while_held(&mut self) -> Option<()> {
        let (name, holder, token) = self.acquire().await?;
        let held = TxnOp::ExpectHeld { name: name.clone().into(), holder: holder.clone(), token };
        let guarded = || Draft { conditions: vec![held.clone()], ..Draft::default() };
        let (home, pause) = (self.home, self.rng.duration(Duration::ZERO, PAUSE_MAX));
        self.sim.time.sleep(pause).await;
        self.change(guarded()).await;
        self.home = home;
        let release = SemaphoreAction::Release { holder, token: Some(token) };
        let is_released =
            matches!(self.ask(&name, Action::Semaphore(release)).await, Ended::Answered(Ok(_)));
        if is_released && self.rng.chance(1, 2) && self.change(guarded()).await.is_some() {
            let problem = format!("{held:?} holds after the release");
            self.sim.oracle(|oracle| oracle.fail("TXN", problem));
        }
        Some(())
    }
}

/// No counter may be further from 0 than this.
const LIMIT: i64 = 100;
/// The longest time between the acquisition of a lock and its transaction. Some leases are shorter.
const PAUSE_MAX: Duration = Duration::from_millis(800);

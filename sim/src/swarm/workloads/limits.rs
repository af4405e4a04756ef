//! A client that writes at the lowered limits on sizes, and one unit beyond them (check LIMIT).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Action;
use ring_core::config::Limits;
use ring_core::error::Refused;
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::command::Change;

use super::{Run, Workload};
use crate::rng::RngStream;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;

pub(super) struct LimitWriter;

impl Workload for LimitWriter {
    fn start(run: &Run) -> Self {
        let plan = run.plan();
        if plan.limits.key_bytes < Limits::default().key_bytes {
            let (sim, rng) = (Arc::clone(run.sim()), RngStream::LimitWriter.of(plan.seed));
            run.spawn(write_at_limits(sim, plan.limits.clone(), rng, run.faults_end));
        }
        Self
    }
}

async fn write_at_limits(sim: Arc<Sim>, limits: Limits, mut rng: Rng, end: Nanos) {
    let mut number = 0;
    while sim.now() < end {
        number += 1;
        let excess = number / 5 % 2;
        let (partition, action) = write(&limits, number, excess);
        let machine = &sim.machines[len_usize(rng.below(len_u64(sim.machines.len())))];
        let ended = machine.inbox.call(Ask { timeout: PAUSE, partition, action }).await;
        let is_right = match ended {
            Ended::Refused(Refused::TooLarge { len, limit, .. }) => excess > 0 && len == limit + 1,
            Ended::Refused(Refused::Halted) | Ended::Lost { taken: false } => true,
            Ended::Refused(_) | Ended::Answered(_) | Ended::Lost { taken: true } => excess == 0,
        };
        if !is_right {
            let problem = format!("write {number} is {excess} over a limit, but ends as {ended:?}");
            sim.oracle(|oracle| oracle.fail("LIMIT", problem));
        }
        sim.time.sleep(PAUSE).await;
    }
}

/// A write that exceeds one of the five limits by `excess`. Its values are unique.
fn write(limits: &Limits, number: usize, excess: usize) -> (String, Action) {
    let padded = |len: usize| Bytes::from(format!("{number:.<len$}"));
    let put = |key_len, value_len| Action::Put { key: padded(key_len), value: padded(value_len) };
    let batch = |lengths: &[usize]| {
        let change = |(key, len): (u8, &usize)| Change {
            key: vec![key].into(),
            value: Some(padded(len - 1)),
        };
        Action::Batch { changes: (b'a'..).zip(lengths).map(change).collect() }
    };
    let action = match number % 5 {
        0 => return ("l".repeat(limits.name_bytes + excess), put(8, 8)),
        1 => put(limits.key_bytes + excess, 8),
        2 => put(8, limits.value_bytes + excess),
        3 => batch(&vec![8; limits.batch_ops + excess]),
        _ => batch(&[limits.value_bytes, limits.batch_bytes - limits.value_bytes + excess]),
    };
    (String::from("limits"), action)
}

const PAUSE: Duration = Duration::from_millis(700);

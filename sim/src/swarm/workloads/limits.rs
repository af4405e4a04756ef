//! Clients for the lowered limits that no other workload reaches. One writes at the limits on
//! sizes, and one unit beyond them (check LIMIT). Another one overlaps long reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use madsim::runtime::NodeHandle;
use ring_core::call::Action;
use ring_core::caps::Cap;
use ring_core::config::Limits;
use ring_core::error::Refused;
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::command::Change;

use crate::cluster::Cluster;
use crate::rng::RngStream;
use crate::workload::kv::partition_name;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;

/// Starts the clients whose limits the plan lowers. They work until `end`.
pub(crate) fn start(cluster: &Cluster, workload_node: &NodeHandle, end: Nanos) {
    let plan = cluster.plan();
    if plan.limits.key_bytes < Limits::default().key_bytes {
        let (limits, rng) = (plan.limits.clone(), RngStream::LimitWriter.of(plan.seed));
        workload_node.spawn(write_at_limits(Arc::clone(&cluster.sim), limits, rng, end));
    }
    // A count is a long read if it takes several steps.
    if [Cap::LongReads, Cap::CountBytes].iter().all(|cap| plan.caps.contains_key(cap)) {
        let rng = RngStream::KeyCounter.of(plan.seed);
        workload_node.spawn(count_keys(
            Arc::clone(&cluster.sim),
            plan.workload.partitions,
            rng,
            end,
        ));
    }
}

/// Counts the keys of a partition in two calls at once. `oracle/replies` checks the replies.
async fn count_keys(sim: Arc<Sim>, partitions: u64, mut rng: Rng, end: Nanos) {
    while sim.now() < end {
        let partition = partition_name(rng.below(partitions));
        let machine = &sim.machines[len_usize(rng.below(len_u64(sim.machines.len())))];
        let ask = || Ask { timeout: PAUSE, partition: partition.clone(), action: Action::Info };
        for call in [machine.inbox.call(ask()), machine.inbox.call(ask())] {
            call.await;
        }
        sim.time.sleep(PAUSE).await;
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

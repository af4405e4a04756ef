//! The last check of a run: once the clients are gone, no node may have unfinished work or
//! obsolete rows. A caller does not notice a leak on one replica, because its retry succeeds on
//! another.

use std::time::Duration;

use madsim::runtime::{Handle, NodeHandle};
use ring_core::ordered::OrdMap;
use ring_core::store::View;

use super::{Failure, broken, stuck};
use crate::cluster::{Cluster, Stuck};
use crate::world::Sim;
use crate::world::net::nanos;

/// Stops the clients that run on `workload_node`, and waits for a moment at which no node has
/// unfinished work. Periodic work, such as the renewal of a lease, leaves many such moments.
pub(super) async fn check(cluster: &Cluster, workload_node: &NodeHandle) -> Result<(), Failure> {
    let sim = &cluster.sim;
    Handle::current().kill(workload_node.id());
    sim.leaks.begin_drain();
    let end = sim.now() + nanos(DRAIN_MAX);
    loop {
        cluster.pass(sim.now() + nanos(POLL)).await.map_err(broken)?;
        let mut left = Vec::from_iter(sim.serving().into_iter().filter_map(|m| sim.leaks.of(m)));
        if left.is_empty() {
            left.extend(sim.serving().into_iter().filter_map(|m| obsolete_rows(sim, m)));
        }
        if left.is_empty() {
            return Ok(());
        }
        if sim.now() > end {
            let left = left.join("; ");
            return Err(stuck(Stuck(format!("LEAK: {DRAIN_MAX:?} after the last call, {left}"))));
        }
    }
}

/// Describes rows that a member should have collected: those of two generations of a topic,
/// or of two rounds of a queue. `core/src/shard/key.rs` has the layout.
fn obsolete_rows(sim: &Sim, machine: usize) -> Option<String> {
    let mut newest: OrdMap<Vec<u8>, Vec<u8>> = OrdMap::new();
    let mut found = None;
    let scanned = sim.machines[machine].store.rows().scan(&[2], &[3], false, &mut |key, _| {
        if let Some((owner, age)) = owner_and_age(key)
            && let Some(other) = newest.insert(owner.to_vec(), age.to_vec())
            && other != age
        {
            found = Some(format!("n{} has rows of {other:?} beside {key:?}", machine + 1));
        }
        found.is_none()
    });
    scanned.expect("a store in memory does not fail");
    found
}

/// The start of a key up to its generation or round, and that number. Round 0 outlasts the others.
fn owner_and_age(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let [kind, topic_len, ..] = *key.get(9..)? else { return None };
    let after_topic = 11 + usize::from(topic_len);
    let (owner, rest) = key.split_at_checked(match kind {
        0x0b | 0x0c => after_topic,
        0x11 => after_topic + 8,
        _ => return None,
    })?;
    rest.get(..8).filter(|age| kind != 0x11 || *age != [0; 8]).map(|age| (owner, age))
}

/// Longer than any timeout that ends abandoned work. The longest is the idle timeout of a scan.
const DRAIN_MAX: Duration = Duration::from_secs(130);
/// Not a divisor of any period, so that the polls do not keep coinciding with periodic work.
const POLL: Duration = Duration::from_millis(37);

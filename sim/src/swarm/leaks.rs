//! The last check of a run: once the clients are gone, no node may have unfinished work. A caller
//! does not notice a leak on one replica, because its retry succeeds on another.

use std::time::Duration;

use madsim::runtime::{Handle, NodeHandle};

use super::{Failure, broken, stuck};
use crate::cluster::{Cluster, Stuck};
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
        let left: Vec<String> = sim.serving().into_iter().filter_map(|m| sim.leaks.of(m)).collect();
        if left.is_empty() {
            return Ok(());
        }
        if sim.now() > end {
            let left = left.join("; ");
            return Err(stuck(Stuck(format!("LEAK: {DRAIN_MAX:?} after the last call, {left}"))));
        }
    }
}

/// Longer than any timeout that ends abandoned work. The longest is the idle timeout of a scan.
const DRAIN_MAX: Duration = Duration::from_secs(130);
/// Not a divisor of any period, so that the polls do not keep coinciding with periodic work.
const POLL: Duration = Duration::from_millis(37);

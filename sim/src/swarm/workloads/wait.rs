//! The waits that workloads share.

use std::time::Duration;

use madsim::task::JoinHandle;

use crate::cluster::{Cluster, Stuck};
use crate::swarm::{Failure, broken, stuck};
use crate::world::net::nanos;

/// Waits for the tasks, without a time limit. Each must end by itself, whatever the cluster does.
pub(super) async fn join(tasks: &mut Vec<JoinHandle<()>>) {
    for task in tasks.drain(..) {
        task.await.expect("a client that panics ends the run");
    }
}

/// Waits until the tasks have ended, and no participant or decision is left.
pub(super) async fn all_ended(
    cluster: &Cluster,
    tasks: &[JoinHandle<()>],
    what: &str,
    within: Duration,
) -> Result<(), Failure> {
    let left = || {
        let works = tasks.iter().any(|task| !task.is_finished());
        let open = cluster.sim.oracle(|oracle| oracle.transactions.open_attempt());
        open.or_else(|| works.then(|| String::from("a call")))
    };
    none_left(cluster, what, within, left).await
}

/// Waits until `left` returns `None`. Fails if that takes longer than `within`.
pub(super) async fn none_left(
    cluster: &Cluster,
    what: &str,
    within: Duration,
    left: impl Fn() -> Option<String>,
) -> Result<(), Failure> {
    let end = cluster.sim.now() + nanos(within);
    loop {
        let Some(left) = left() else { return Ok(()) };
        if cluster.sim.now() > end {
            return Err(stuck(Stuck(format!("{what} do not end: {left}"))));
        }
        cluster.pass(cluster.sim.now() + 100_000_000).await.map_err(broken)?;
    }
}

/// Waits until every client node is connected to every member. The members may have settled while a
/// client node still waits for a lost handshake.
pub(super) async fn clients_linked(cluster: &Cluster) -> Result<(), Failure> {
    let sim = &cluster.sim;
    let end = sim.now() + nanos(LINKED_MAX);
    let (members, clients): (Vec<usize>, Vec<usize>) =
        sim.serving().into_iter().partition(|machine| *machine < sim.members);
    for client in clients {
        while !sim.oracle(|oracle| members.iter().all(|member| oracle.has_link(client, *member))) {
            if sim.now() > end {
                return Err(stuck(Stuck(format!("a client lacks a link: n{}", client + 1))));
            }
            cluster.pass(sim.now() + 100_000_000).await.map_err(broken)?;
        }
    }
    Ok(())
}

/// Waits until every watcher has received all changes.
pub(in crate::swarm) async fn watched(cluster: &Cluster) -> Result<(), Failure> {
    let end = cluster.sim.now() + nanos(WATCHED_MAX);
    while let Some(problem) = cluster.sim.oracle(|oracle| oracle.watches.behind()) {
        if cluster.sim.now() > end {
            return Err(stuck(Stuck(format!(
                "a watch did not catch up within {WATCHED_MAX:?}: {problem}"
            ))));
        }
        cluster.pass(cluster.sim.now() + 100_000_000).await.map_err(broken)?;
    }
    Ok(())
}

/// How long a client node may take to connect in a cluster that has settled.
const LINKED_MAX: Duration = Duration::from_secs(60);
/// The time within which every watcher must have caught up. A watcher pauses occasionally, and may
/// first have to try members that are gone.
const WATCHED_MAX: Duration = Duration::from_secs(30);

//! A cluster that an early release has stored restarts as the current release.

use ring_core::format::AUTOMATIC;
use sim::world::call::Ask;
use sim::world::release::CURRENT_FORMAT;

use super::*;

/// The members lose power while they write. Any two then reach the oldest supported format, and
/// serve every call. The checks compare all replicas with the reference model throughout.
#[madsim::test]
async fn two_members_of_an_old_cluster_serve_every_call() {
    let seed = madsim::runtime::Handle::current().seed();
    let format = u8::try_from(seed % 4).unwrap() + 5;
    let mut cluster = start(3, |plan| plan.releases.members = vec![format; 3]).await;
    cluster.on(1).call("p", put(), secs(5)).await;
    assert_eq!(cluster.sim().oracle(|oracle| oracle.cluster_format()), format);

    let ask = || Ask { timeout: secs(5), partition: "p".into(), action: put() };
    let _writes: Vec<_> = cluster.sim().machines.iter().map(|it| it.inbox.call(ask())).collect();
    cluster.run(Duration::from_micros(500 * (seed % 10))).await;
    for member in 1..=3 {
        cluster.power_cut(member);
        *cluster.sim().machines[member - 1].format.lock().unwrap() = CURRENT_FORMAT;
    }

    cluster.restart(1);
    cluster.restart(2);
    cluster.until(secs(20), |sim| is_ready(sim, 1)).await;
    let create = Action::Semaphore(SemaphoreAction::Create { permits: 1 });
    cluster.on(1).call("s", create, secs(10)).await;
    assert_eq!(cluster.sim().oracle(|oracle| oracle.cluster_format()), AUTOMATIC);

    cluster.restart(3);
    cluster.settle().await;
}

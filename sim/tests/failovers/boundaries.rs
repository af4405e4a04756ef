//! Branches of Raft and limits that random plans seldom meet, and the counts that make calls fast.

use sim::world::call::{Ask, Ended, Pending};
use sim::world::message_kind::MessageKind;
use sim::world::net::MessageDrop;

use super::*;

/// Of two voters, one has the longer log and the other a much higher term. Only the refusal of a
/// pre-vote tells the first of that term.
#[madsim::test]
async fn the_longer_log_wins_although_its_term_is_stale() {
    let mut cluster = start(3, |_| {}).await;
    let [old, second, third] = isolate_leader_with_entries(&mut cluster, 1).await;

    // One of the others wins election after election, but passes on none of its entries.
    for kind in [MessageKind::Append, MessageKind::Heartbeats] {
        cluster.sim().net.begin_drop(MessageDrop { kind, receiver: None });
    }
    cluster.run(secs(15)).await;
    let winner = cluster.leader(SHARD).filter(|it| *it != old).expect("the others have elected");
    cluster.crash(winner);
    cluster.heal();

    cluster.on(second + third - winner).call("p", put(), secs(20)).await;
    assert_eq!(cluster.leader(SHARD), Some(old));
}

/// The follower has an entry at the leader's compaction point, but of another term.
#[madsim::test]
async fn a_follower_that_diverges_at_the_compaction_point_gets_a_snapshot() {
    let mut cluster = start(3, |plan| {
        (plan.pace.compactions, plan.pace.spools) = (300_000_000, false);
        plan.limits.log_tail_bytes = 0;
    })
    .await;
    let [old, ..] = isolate_leader_with_entries(&mut cluster, 5).await;

    // The new leader compacts its only entry, which has the index of the old leader's first.
    cluster.run(secs(8)).await;
    cluster.heal();

    let has_snapshot = |sim: &Sim| !sim.machines[old - 1].state().catch_up.snapshots.is_empty();
    cluster.until(secs(10), has_snapshot).await;
    let machines = cluster.sim().machines.iter();
    let rejections: usize = machines.map(|machine| machine.state().catch_up.rejections).sum();
    assert!(rejections <= 5, "the leader has probed in vain {rejections} times");
    cluster.settle().await;
}

/// A watch that is further behind than the limit must learn that its changes are gone.
#[madsim::test]
async fn the_history_keeps_no_more_than_its_limit() {
    let mut cluster = start(1, |plan| plan.limits.history_bytes = 16 << 10).await;
    let mut revisions = Vec::new();
    for number in 0..20 {
        let action = Action::Put { key: "k".into(), value: format!("{number:.<2000}").into() };
        let reply = cluster.on(1).call("p", action, secs(1)).await;
        let Reply::Written { revision } = reply else { panic!("{reply:?}") };
        revisions.push(revision);
    }

    for (behind, is_kept) in [(2, true), (10, false)] {
        let after = Some(revisions[revisions.len() - 1 - behind]);
        let watch = Action::Watch { from: Bytes::new(), to: None, after, limit: 10.into() };
        let reply = cluster.on(1).call("p", watch, secs(1)).await;
        assert_eq!(matches!(reply, Reply::Changes { .. }), is_kept, "{behind}: {reply:?}");
    }
}

/// With lowered limits, some requests are exactly at a limit, and some beyond it.
#[test]
fn requests_are_refused_only_beyond_their_limits() {
    with_fewer_seeds(|| async {
        let lower =
            |plan: &mut Plan| (plan.pace.requests, plan.limits.body_bytes) = (50_000_000, 1 << 18);
        let cluster = start(3, lower).await;

        assert!(cluster.sim().oracle(|oracle| oracle.requests.next_number()) > 100);
    });
}

/// Concurrent writes share entries, and so syncs, whether or not their node leads.
#[madsim::test]
async fn concurrent_writes_share_entries() {
    let mut cluster = start(3, |plan| plan.pace.turn_inputs = 256).await;
    let applied = |cluster: &Cluster| cluster.sim().oracle(|oracle| oracle.applied(SHARD)).0;

    for member in 1..=3 {
        cluster.on(member).call("p", put(), secs(1)).await;
        let before = applied(&cluster);
        for write in Vec::from_iter((0..64).map(|_| begin_put(&cluster, member))) {
            assert!(matches!(write.await, Ended::Answered(Ok(_))));
        }
        assert!(applied(&cluster) - before <= 4, "{} entries", applied(&cluster) - before);
    }
}

/// Cuts the leader off, and lets it append entries. Returns it, and then the other two members.
async fn isolate_leader_with_entries(cluster: &mut Cluster, entries: usize) -> [usize; 3] {
    let old = cluster.leader(SHARD).expect("the cluster has settled");
    let members = [old, old % 3 + 1, (old + 1) % 3 + 1];
    cluster.on(old).call("p", put(), secs(1)).await;
    cluster.run(Duration::from_millis(500)).await;
    cluster.split([old], [members[1], members[2]]);
    for _ in 0..entries {
        drop(begin_put(cluster, old));
        cluster.run(Duration::from_millis(10)).await;
    }
    members
}

fn begin_put(cluster: &Cluster, member: usize) -> Pending {
    let ask = Ask { timeout: secs(1), partition: "p".into(), action: put() };
    cluster.sim().machines[member - 1].inbox.call(ask)
}

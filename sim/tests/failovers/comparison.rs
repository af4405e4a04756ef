//! Comparisons of replicas: what they report, and that they report nothing else.

use std::time::Duration;

use ring_core::call::{Action, Consistency, Reply};
use ring_core::ids::GroupId;
use sim::cluster::secs;
use sim::coverage::{CoveragePoint, Table};
use sim::plan::{Fault, Integrity, Plan, Scheduled, Target};
use sim::swarm::{Options, run_plan};
use sim::world::net::nanos;
use sim::world::{Sim, member_id};

use super::repair::{end_sound, start_filled, submit};
use super::{SHARD, leads, put, state, with_fewer_seeds};

#[test]
fn a_lost_row_is_reported_with_its_member_and_cured_by_a_refill() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, follower, _]) = start_filled(3, |_| ()).await;
        for victim in [follower, leader] {
            cluster.lose_key(victim, "p", "1");

            let found = cluster.compare(SHARD).await;
            assert_eq!((found.group, &found.differing[..]), (SHARD, &[member_id(victim - 1)][..]));
            cluster.run(secs(3)).await;
            assert!(!cluster.repairs(victim).defects.is_empty());
            assert_eq!(cluster.repairs(victim).refills, 0, "the majority can be wrong");

            cluster.refill(victim, SHARD);
            cluster
                .until(secs(5), |sim| sim.machines[victim - 1].state().repairs.refills == 1)
                .await;
            cluster.settle().await;
            cluster.verify().await;
            end_sound(&mut cluster).await;
        }
    });
}

#[test]
fn an_outvoted_replica_serves_no_read_and_no_write() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, ..]) = start_filled(3, |_| ()).await;
        cluster.lose_key(leader, "p", "1");
        cluster.compare(SHARD).await;

        for member in 1..=3 {
            for consistency in [Consistency::Linearizable, Consistency::Local] {
                let get = Action::Get { key: "1".into(), consistency };
                let reply = cluster.on(member).call("p", get, secs(5)).await;
                let (Reply::Value(found) | Reply::Local { found, .. }) = reply else {
                    panic!("{reply:?}")
                };
                assert!(found.is_some(), "member {member}");
            }
        }
        cluster.on(leader).call("p", put(), secs(5)).await;
        cluster.run(secs(10)).await;
        assert!(!leads(cluster.sim(), leader));
    });
}

/// Either of two replicas may be the wrong one.
#[test]
fn a_tie_stops_its_shard_until_one_replica_is_refilled() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, follower, _]) = start_filled(2, |_| ()).await;
        let wrong = if madsim::rand::random::<bool>() { leader } else { follower };
        cluster.lose_key(wrong, "p", "1");
        assert_eq!(cluster.compare(SHARD).await.differing.len(), 2);
        cluster.run(secs(1)).await;

        assert_eq!(cluster.on(wrong).get("p", "absent").await, None);

        cluster.refill(wrong, SHARD);
        let get = Action::Get { key: "1".into(), consistency: Consistency::Linearizable };
        let reply = cluster.on(wrong).call("p", get, secs(15)).await;
        assert!(matches!(reply, Reply::Value(Some(_))), "{reply:?}");
        cluster.verify().await;
        end_sound(&mut cluster).await;
    });
}

/// The leader may be one of the two wrong replicas.
#[test]
fn a_tie_of_three_is_refilled_from_the_replica_that_is_kept() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, follower, right]) = start_filled(3, |_| ()).await;
        cluster.lose_key(leader, "p", "1");
        cluster.lose_key(follower, "p", "3");
        assert_eq!(cluster.compare(SHARD).await.differing.len(), 3);
        cluster.run(secs(1)).await;

        cluster.refill(follower, SHARD);
        cluster.run(secs(5)).await;
        assert_eq!(cluster.repairs(follower).refills, 0);
        cluster.refill(leader, SHARD);
        let is_refilled = |sim: &Sim, m: usize| sim.machines[m - 1].state().repairs.refills == 1;
        cluster.until(secs(20), |sim| is_refilled(sim, leader) && is_refilled(sim, follower)).await;

        cluster.verify().await;
        assert_eq!(cluster.repairs(right).refills, 0);
        end_sound(&mut cluster).await;
    });
}

/// Otherwise the diverged rows would become the majority.
#[test]
fn a_diverged_leader_refills_no_follower() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, follower, _]) = start_filled(3, |_| ()).await;
        cluster.lose_key(leader, "p", "1");
        cluster.compare(SHARD).await;
        cluster.run(secs(1)).await;

        cluster.refill(follower, SHARD);
        cluster
            .until(secs(10), |sim| sim.machines[follower - 1].state().repairs.refills == 1)
            .await;
        cluster.settle().await;
        assert_eq!(cluster.compare(SHARD).await.differing, [member_id(leader - 1)]);
    });
}

#[test]
fn a_diverged_replica_does_not_become_the_only_copy() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, diverged, third]) = start_filled(3, |_| ()).await;
        cluster.lose_key(diverged, "p", "1");
        cluster.compare(SHARD).await;
        cluster.run(secs(1)).await;

        cluster.leave(third);
        cluster.until(secs(30), |sim| sim.machines[third - 1].state().left).await;
        cluster.leave(leader);
        cluster.run(secs(8)).await;
        let voters = cluster.sim().oracle(|oracle| oracle.membership(SHARD)).unwrap().voters;
        assert_eq!(voters.len(), 2);

        cluster.refill(diverged, SHARD);
        cluster.until(secs(30), |sim| sim.machines[leader - 1].state().left).await;
    });
}

#[test]
fn a_silent_replica_is_unchecked() {
    with_fewer_seeds(|| async {
        let (mut cluster, [_, silent, _]) = start_filled(3, |_| ()).await;
        cluster.lose_key(silent, "p", "1");
        cluster.pause(silent);

        let found = cluster.compare(SHARD).await;
        assert_eq!(found.unchecked, [member_id(silent - 1)]);
        assert_eq!((found.matching.len(), found.differing.len()), (2, 0));
    });
}

/// A slow replica applies the compared entry together with later ones.
#[test]
fn replicas_match_while_they_are_written() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, slow, _]) = start_filled(3, |_| ()).await;
        state(&cluster, slow).slow_store = 100;

        for round in 0..300 {
            submit(&cluster, leader, put());
            if round % 30 == 10 {
                cluster.request_comparison(leader, SHARD, true);
            }
            cluster.run(Duration::from_millis(2)).await;
        }
        end_sound(&mut cluster).await;
    });
}

/// Each replica collects the garbage of topics and queues at its own pace.
#[test]
fn replicas_match_among_the_garbage_of_topics_and_queues() {
    let mut plan = Plan::topics(1).with_jobs().calm();
    let times = (0..nanos(plan.chaos)).step_by(50_000_000);
    for (at, group) in times.zip((1..=plan.shards).map(GroupId).cycle()) {
        let fault = Fault::Integrity(Target::Leader(group), Integrity::Compare(group));
        plan.faults.push(Scheduled { at, fault });
    }

    let report = run_plan(&plan, &Options::default());
    assert!(report.passed(), "{report}");
    let mut table = Table::default();
    table.add(&report.reached);
    assert!(table.missed().all(|point| point != CoveragePoint::HashedUnderLoad));
}

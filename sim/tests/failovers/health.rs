//! Sick members: when their leaderships move, and when their health checks fail.

use std::time::Duration;

use ring_core::call::{Action, Reply};
use ring_core::node::{Sickness, Unready};
use sim::cluster::{Cluster, secs};
use sim::world::call::Ask;
use sim::world::machine::Hang;

use super::{SHARD, leads, put, start, state, with_fewer_seeds};

#[test]
fn a_member_that_keeps_stalling_leads_ever_less_often() {
    with_fewer_seeds(|| async {
        let (mut cluster, [sick, other, _]) = start_three().await;

        let mut leaders = Vec::new();
        for _ in 0..60 {
            state(&cluster, sick).hang = Some(Hang::Store);
            leaders.extend(write_for(&mut cluster, other, 4).await);
            state(&cluster, sick).hang = None;
            leaders.extend(write_for(&mut cluster, other, 6).await);
        }
        leaders.dedup();
        let returns = leaders.iter().skip(1).filter(|leader| **leader == Some(sick)).count();
        assert!((3..=8).contains(&returns), "{leaders:?}");
    });
}

/// Each pause costs the member its leadership, but is too short to make it slow.
#[test]
fn a_member_that_keeps_losing_its_leadership_is_held() {
    with_fewer_seeds(|| async {
        let (mut cluster, [sick, ..]) = start_three().await;

        let mut returns = 0;
        for _ in 0..20 {
            cluster.pause(sick);
            cluster.run(secs(2)).await;
            cluster.resume(sick);
            cluster.run(secs(6)).await;
            returns += usize::from(cluster.leader(SHARD) == Some(sick));
        }
        assert!((2..=6).contains(&returns), "{returns}");
    });
}

/// The member takes its shard back during its hold, once the load has made its successor slow.
#[test]
fn a_slow_leader_hands_over_and_relieves_a_slow_successor() {
    with_fewer_seeds(|| async {
        let (mut cluster, [sick, other, third]) = start_three().await;

        // Three handovers make the hold last 40 s.
        for _ in 0..3 {
            state(&cluster, sick).slow_store = 1;
            cluster.until(secs(40), |sim| leads(sim, sick)).await;
            state(&cluster, sick).slow_store = 2_000;
            write_for(&mut cluster, other, 10).await;
            assert_eq!(state(&cluster, sick).sickness, Some(Sickness::StoreSlow));
            assert_ne!(cluster.leader(SHARD), Some(sick));
        }

        state(&cluster, sick).slow_store = 1;
        state(&cluster, other).slow_store = 2_000;
        state(&cluster, third).slow_store = 2_000;
        write_for(&mut cluster, other, 20).await;
        assert_eq!(cluster.leader(SHARD), Some(sick));
    });
}

/// At the higher factor, every member stalls again and again.
#[test]
fn equally_slow_members_keep_their_leaderships_and_stay_live() {
    with_fewer_seeds(|| async {
        let (mut cluster, members) = start_three().await;

        for factor in [2_000, 10_000] {
            members.iter().for_each(|member| state(&cluster, *member).slow_store = factor);
            assert_eq!(write_for(&mut cluster, members[1], 70).await, [Some(members[0])]);
            let states = members.map(|member| state(&cluster, member).clone());
            assert!(states.iter().any(|state| state.sickness.is_some()));
            assert!(states.iter().all(|state| !state.has_failed_liveness));
        }
    });
}

#[test]
fn a_stall_fails_the_health_checks_of_a_dispensable_member() {
    with_fewer_seeds(|| async {
        let (mut cluster, [sick, other, _]) = start_three().await;

        state(&cluster, sick).hang = Some(Hang::Wal);
        write_for(&mut cluster, other, 9).await;
        assert_eq!(state(&cluster, sick).sickness, Some(Sickness::WalStalled));
        assert_ne!(state(&cluster, sick).readiness, Some(Err(Unready::Stalled)));
        write_for(&mut cluster, other, 3).await;
        assert_eq!(state(&cluster, sick).readiness, Some(Err(Unready::Stalled)));
        write_for(&mut cluster, other, 45).await;
        assert!(!state(&cluster, sick).has_failed_liveness);
        write_for(&mut cluster, other, 6).await;
        assert!(state(&cluster, sick).has_failed_liveness);

        state(&cluster, sick).hang = None;
        cluster.until(secs(10), |sim| leads(sim, sick) && super::is_ready(sim, sick)).await;
    });
}

#[test]
fn a_stall_of_all_members_moves_no_leader_and_fails_no_liveness_check() {
    with_fewer_seeds(|| async {
        let size = if madsim::runtime::Handle::current().seed() % 2 == 1 { 1 } else { 3 };
        let mut cluster = start(size, |_| ()).await;
        let leader = cluster.leader(SHARD);

        (1..=size).for_each(|member| state(&cluster, member).hang = Some(Hang::Both));
        assert_eq!(write_for(&mut cluster, 1, 80).await, [leader]);
        for state in (1..=size).map(|member| state(&cluster, member)) {
            assert!(state.sickness.is_some() && !state.has_failed_liveness);
        }
    });
}

/// The watch moves when the stall is detected, before its caller would repeat it.
#[madsim::test]
async fn a_waiting_watch_leaves_a_member_that_stalls() {
    let (mut cluster, [leader, sick, _]) = start_three().await;
    let reply = cluster.on(leader).call("p", put(), secs(1)).await;
    let Reply::Written { revision } = reply else { panic!("{reply:?}") };
    cluster.run(secs(1)).await;

    state(&cluster, sick).hang = Some(Hang::Store);
    cluster.on(leader).call("p", put(), secs(1)).await;
    cluster.run(Duration::from_millis(1_900)).await;
    let watch =
        Action::Watch { from: "k".into(), to: None, after: Some(revision), limit: 1.into() };
    let reply = cluster.on(sick).call("p", watch, Duration::from_millis(600)).await;
    assert!(matches!(&reply, Reply::Changes { changes, .. } if changes.len() == 1), "{reply:?}");
}

/// The successor could not be elected, and the shard would no longer serve even reads.
#[madsim::test]
async fn a_leader_whose_vote_is_needed_but_cannot_be_stored_stays() {
    let (mut cluster, [sick, other, third]) = start_three().await;

    cluster.crash(third);
    state(&cluster, sick).hang = Some(Hang::Wal);
    write_for(&mut cluster, other, 10).await;
    cluster.on(other).call("p", Action::Info, secs(1)).await;
}

#[madsim::test]
async fn a_stalled_member_with_the_longest_log_is_elected_and_hands_over() {
    let (mut cluster, [leader, sick, behind]) = start_three().await;

    cluster.crash(behind);
    state(&cluster, sick).hang = Some(Hang::Store);
    write_for(&mut cluster, leader, 4).await;

    cluster.crash(leader);
    cluster.restart(behind);
    cluster.run(secs(1)).await;
    cluster.on(behind).call("p", put(), secs(10)).await;
    assert_eq!(cluster.leader(SHARD), Some(behind));
}

/// The disk responds shortly after the process has resumed, as when a whole machine was suspended.
#[madsim::test]
async fn a_pause_of_the_process_is_no_sickness() {
    let (mut cluster, [leader, paused, _]) = start_three().await;

    state(&cluster, paused).hang = Some(Hang::Both);
    write_for(&mut cluster, leader, 1).await;
    cluster.pause(paused);
    cluster.run(secs(20)).await;

    cluster.resume(paused);
    cluster.run(STEP).await;
    assert_eq!(state(&cluster, paused).sickness, None);
}

/// Returns the members, beginning with the shard's leader.
async fn start_three() -> (Cluster, [usize; 3]) {
    let cluster = start(3, |_| ()).await;
    let leader = cluster.leader(SHARD).expect("the cluster has settled");
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

/// Keeps writing without awaiting the replies. Returns the shard's successive leaders.
async fn write_for(cluster: &mut Cluster, member: usize, seconds: u64) -> Vec<Option<usize>> {
    let mut leaders = Vec::new();
    for _ in 0..secs(seconds).as_millis() / STEP.as_millis() {
        let ask = Ask { timeout: secs(10), partition: String::from("p"), action: put() };
        drop(cluster.sim().machines[member - 1].inbox.call(ask));
        cluster.run(STEP).await;
        leaders.push(cluster.leader(SHARD));
    }
    leaders.dedup();
    leaders
}

const STEP: Duration = Duration::from_millis(250);

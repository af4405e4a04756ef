//! Damaged replicas: when they are given up, and how they are refilled.

use std::time::Duration;

use ring_core::call::{Action, Consistency, Reply};
use ring_core::ids::GroupId;
use ring_core::ring::shard_of;
use ring_core::shard::command::Change;
use ring_core::store::Store;
use sim::cluster::{Cluster, secs};
use sim::plan::Plan;
use sim::world::Sim;
use sim::world::call::Ask;
use sim::world::message_kind::MessageKind;
use sim::world::net::MessageDrop;
use sim::world::release::CURRENT_FORMAT;
use sim::world::store::Extent;

use super::{PAUSE_MAX, SHARD, add_client, is_ready, leads, put, start, state, with_fewer_seeds};

#[test]
fn each_member_repairs_a_different_shard() {
    with_fewer_seeds(|| async {
        let (mut cluster, _) = start_filled(3, |plan| plan.shards = 3).await;
        for (member, group) in (1..=3).zip((1..).map(GroupId)) {
            fill(&mut cluster, &partition_in(group, 3)).await;
            assert!(cluster.damage(member, group, Extent::Rows));
        }

        end_sound(&mut cluster).await;
        assert!((1..=3).all(|member| cluster.repairs(member).refills == 1));
    });
}

#[test]
fn a_damaged_leader_hands_over_and_another_replica_serves_the_read() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, ..]) = start_filled(3, |_| ()).await;
        drop_messages(&cluster, MessageKind::Snapshot);

        cluster.damage_key(leader, "p", "1");
        let reply = cluster.on(leader).call("p", get("1"), secs(2)).await;
        assert!(matches!(reply, Reply::Value(Some(_))), "{reply:?}");
        cluster.until(secs(1), |sim| !leads(sim, leader)).await;
        cluster.run(secs(5)).await;
        assert!(!leads(cluster.sim(), leader) && !is_ready(cluster.sim(), leader));

        end_sound(&mut cluster).await;
    });
}

/// The other replica cannot win an election before it has the damaged replica's entries.
#[madsim::test]
async fn a_damaged_replica_with_the_longest_log_passes_it_to_its_only_peer() {
    let (mut cluster, [leader, damaged, behind]) = start_filled(3, |_| ()).await;
    keep_damaged(&mut cluster, damaged).await;
    cluster.crash(behind);
    cluster.on(leader).call("p", put(), secs(5)).await;

    cluster.crash(leader);
    cluster.restart(behind);
    cluster.heal();
    cluster.on(damaged).call("p", put(), secs(15)).await;

    end_sound(&mut cluster).await;
}

/// The snapshot has the index that the replica had applied already.
#[madsim::test]
async fn an_idle_shard_and_the_registry_are_refilled() {
    let (mut cluster, _) = start_filled(3, |_| ()).await;
    for group in [SHARD, GroupId::DIRECTORY] {
        let follower = cluster.leader(group).unwrap() % 3 + 1;
        let applied = cluster.sim().oracle(|oracle| oracle.applied(group));

        assert!(cluster.damage(follower, group, Extent::Metadata));
        cluster.repair(secs(5)).await;
        assert_eq!(cluster.sim().oracle(|oracle| oracle.applied(group)), applied);
    }
    end_sound(&mut cluster).await;
}

/// A batch fails at its last key. The power fails after each further run of the store in turn.
#[test]
fn a_repair_survives_a_power_cut_at_each_point() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, |_| ()).await;
        for runs in (1..=12).chain(1..=12) {
            cluster.damage_key(victim, "p", "3");
            state(&cluster, victim).repairs.pause_after_runs = Some(runs);
            let change = |key| Change { key, value: Some(new_value()) };
            let keys = [format!("0.{runs}").into(), "3".into()];
            let batch = Action::Batch { changes: keys.map(change).into() };
            submit(&cluster, leader, batch);
            cluster.run(Duration::from_millis(1_300)).await;

            state(&cluster, victim).repairs.pause_after_runs = None;
            cluster.power_cut(victim);
            end_sound(&mut cluster).await;
        }
    });
}

/// A delete reads its key, so the entry fails between the puts. No refill hides the result.
#[test]
fn a_half_applied_entry_does_not_survive_a_power_cut() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, |_| ()).await;
        write_many(&mut cluster, leader, 1).await;
        drop_messages(&cluster, MessageKind::SnapshotNext);
        cluster.damage_key(victim, "p", "3");
        for action in [put_at("before"), Action::Delete { key: "3".into() }, put_at("after")] {
            submit(&cluster, leader, action);
        }
        for _ in 0..500 {
            if cluster.repairs(victim).damaged.is_empty() {
                cluster.run(Duration::from_millis(2)).await;
            }
        }
        assert!(cluster.repairs(victim).damaged.contains(&SHARD));

        cluster.power_cut(victim);
        cluster.boot_all();
        cluster.run(secs(3)).await;
        write_many(&mut cluster, leader, 3).await;
        end_sound(&mut cluster).await;
    });
}

/// The replica has compacted its log, so an empty state could not be brought up to date.
#[test]
fn a_state_that_cannot_be_loaded_is_refilled() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, shorten_logs).await;
        write_many(&mut cluster, leader, 40).await;
        cluster.crash(victim);

        assert!(cluster.damage(victim, SHARD, Extent::Metadata));
        end_sound(&mut cluster).await;
        assert_eq!(cluster.repairs(victim).refills, 1);
    });
}

/// The leader's store lags behind the point at which the follower has compacted its log.
#[test]
fn a_snapshot_from_before_the_damage_erases_no_entry() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, shorten_logs).await;
        state(&cluster, leader).slow_store = 1_000;
        for round in 0..200 {
            submit(&cluster, leader, put_at("k"));
            cluster.run(Duration::from_millis(5)).await;
            if round == 100 {
                cluster.refill(victim, SHARD);
            }
        }

        state(&cluster, leader).slow_store = 1;
        end_sound(&mut cluster).await;
        assert_eq!(cluster.repairs(victim).refills, 1);
    });
}

/// The replica's slow WAL acknowledges entries after the snapshot has begun.
#[test]
fn a_refill_under_load_takes_one_snapshot() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) =
            start_filled(3, |plan| plan.limits.chunk_bytes = VALUE_BYTES).await;
        state(&cluster, victim).slow = 50;

        for round in 0..150 {
            submit(&cluster, leader, put());
            cluster.run(Duration::from_millis(20)).await;
            if round == 10 {
                cluster.refill(victim, SHARD);
            }
        }
        assert_eq!(cluster.repairs(victim).refills, 1);
        assert_eq!(state(&cluster, victim).catch_up.snapshots.len(), 1);
        end_sound(&mut cluster).await;
    });
}

#[test]
fn a_replica_that_stays_damaged_does_not_pin_the_wal() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, |plan| {
            plan.shards = 2;
            shorten_logs(plan);
        })
        .await;
        cluster.on(leader).call(&partition_in(SHARD, 2), put(), secs(5)).await;
        keep_damaged(&mut cluster, victim).await;

        let other = partition_in(GroupId(2), 2);
        for _ in 0..300 {
            cluster.on(victim).call(&other, put_at("k"), secs(5)).await;
        }
        let bytes = cluster.sim().machines[victim - 1].disk.lock().unwrap().bytes();
        assert!(bytes < 3 * LOG_BYTES, "the WAL has {bytes} B");

        cluster.power_cut(victim);
        end_sound(&mut cluster).await;
    });
}

#[test]
fn the_last_sound_voter_is_not_removed() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, one, other]) = start_filled(3, add_client).await;
        drop_messages(&cluster, MessageKind::SnapshotNext);
        cluster.damage_key(one, "p", "1");
        cluster.damage_key(other, "p", "1");
        submit(&cluster, leader, Action::Delete { key: "1".into() });
        cluster.run(secs(2)).await;
        assert!(has_hole(&cluster, one) && has_hole(&cluster, other));

        cluster.leave(leader);
        cluster.run(secs(8)).await;
        let voters = cluster.sim().oracle(|oracle| oracle.membership(SHARD)).unwrap().voters;
        assert_eq!(voters.len(), 3);

        cluster.heal();
        cluster.until(secs(30), |sim| sim.machines[leader - 1].state().left).await;
        end_sound(&mut cluster).await;
    });
}

#[test]
fn a_scrub_makes_no_hole_while_the_third_member_is_down() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, follower, third]) = start_filled(3, |_| ()).await;
        cluster.crash(third);
        cluster.run(secs(3)).await;

        for (member, key) in [(follower, "1"), (leader, "3")] {
            cluster.damage_key(member, "p", key);
            cluster.sim().machines[member - 1].store.scrub();
            cluster.run(secs(4)).await;
            assert!(!has_hole(&cluster, member) && cluster.repairs(member).refills == 0);
        }
        cluster.on(leader).call("p", put(), PAUSE_MAX).await;

        end_sound(&mut cluster).await;
    });
}

#[test]
fn nothing_is_discarded_if_every_copy_is_unreadable() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, ..]) = start_filled(3, |plan| plan.shards = 2).await;
        for member in 1..=3 {
            cluster.damage_key(member, "p", "1");
            cluster.sim().machines[member - 1].store.scrub();
        }
        cluster.run(secs(3)).await;
        submit(&cluster, leader, get("1"));
        cluster.run(secs(6)).await;

        for member in 1..=3 {
            assert!(!has_hole(&cluster, member) && !cluster.repairs(member).defects.is_empty());
            cluster.on(member).call("p", get("3"), secs(1)).await;
            for group in [SHARD, GroupId(2)] {
                cluster.on(member).call(&partition_in(group, 2), put(), secs(1)).await;
            }
        }
    });
}

/// The second shard's finding alone would wait for the third member.
#[test]
fn a_refill_does_not_wait_for_a_latent_finding_in_its_table() {
    async fn run(is_shared: bool) {
        let (mut cluster, [leader, victim, third]) = start_filled(3, |plan| plan.shards = 2).await;
        let [first, second] = [SHARD, GroupId(2)].map(|group| partition_in(group, 2));
        fill(&mut cluster, &second).await;
        cluster.crash(third);
        cluster.run(secs(3)).await;

        cluster.damage_end(victim, SHARD);
        cluster.damage_key(victim, &second, "1");
        let store = cluster.sim().machines[victim - 1].store.clone();
        store.set_shared_table(is_shared);
        store.scrub();
        cluster.run(secs(1)).await;
        cluster.refill(victim, SHARD);
        cluster.run(secs(8)).await;
        assert_eq!(cluster.repairs(victim).refills, 1 + usize::from(is_shared));
        cluster.on(leader).call(&first, put(), PAUSE_MAX).await;

        end_sound(&mut cluster).await;
    }
    with_fewer_seeds(|| run(true));
    with_fewer_seeds(|| run(false));
}

#[test]
fn the_refills_of_a_failing_disk_pause() {
    with_fewer_seeds(|| async {
        let (mut cluster, [leader, victim, _]) = start_filled(3, |_| ()).await;
        for _ in 0..60 {
            if cluster.repairs(victim).damaged.is_empty() {
                cluster.damage_key(victim, "p", "1");
                submit(&cluster, leader, Action::Delete { key: "1".into() });
            }
            cluster.run(secs(1)).await;
        }
        let refills = cluster.repairs(victim).refills;
        assert!((5..=9).contains(&refills), "{refills}");

        cluster.crash(leader);
        cluster.on(victim).call("p", put(), secs(15)).await;
        end_sound(&mut cluster).await;
    });
}

/// The entry fails between two puts, after earlier entries whose rows are in the store.
#[test]
fn a_single_member_stops_one_shard_and_discards_nothing() {
    with_fewer_seeds(|| async {
        let (mut cluster, _) = start_filled(1, |plan| {
            plan.shards = 2;
            shorten_logs(plan);
        })
        .await;
        let other = partition_in(GroupId(3 - shard_of(b"p", 2).0), 2);
        let before = stop_shard(&mut cluster, 1).await;

        for _ in 0..2 {
            for _ in 0..60 {
                cluster.on(1).call(&other, put_at("k"), secs(5)).await;
            }
            assert!(is_ready(cluster.sim(), 1) && is_stopped(&cluster, 1));
            cluster.power_cut(1);
            cluster.restart(1);
            cluster.run(secs(6)).await;
        }
        end_transient_damage(&mut cluster, 1).await;

        // A delete that is applied twice finds no key, and takes no revision.
        let after = cluster.on(1).call("p", get("after"), secs(5)).await;
        let changes = 2 + u64::from(after != Reply::Value(None));
        assert_eq!(delete(&mut cluster, 1, "3").await, before + changes + 1);
    });
}

#[test]
fn a_single_member_starts_without_a_state_that_cannot_be_loaded() {
    async fn run(group: GroupId) {
        let (mut cluster, _) = start_filled(1, |plan| plan.shards = 2).await;
        cluster.shut_down(1).await;
        assert!(cluster.damage(1, group, Extent::Metadata));
        cluster.restart(1);
        cluster.until(secs(10), |sim| is_ready(sim, 1)).await;
        cluster.on(1).call(&partition_in(GroupId(2), 2), put(), secs(5)).await;
        assert!(is_stopped(&cluster, 1));

        end_transient_damage(&mut cluster, 1).await;
    }
    with_fewer_seeds(|| run(SHARD));
    with_fewer_seeds(|| run(GroupId::DIRECTORY));
}

#[test]
fn a_replica_stays_stopped_under_format_8() {
    async fn run(can_load: bool) {
        let (mut cluster, _) = start_filled(3, |plan| plan.releases.members = vec![8; 3]).await;
        for member in 1..=3 {
            restart_cleanly(&mut cluster, member).await;
        }
        stop_shard(&mut cluster, 1).await;
        cluster.shut_down(1).await;
        assert!(can_load || cluster.damage(1, SHARD, Extent::Metadata));
        cluster.restart(1);
        cluster.run(secs(5)).await;
        cluster.on(1).call("p", put(), secs(5)).await;
        assert!(is_stopped(&cluster, 1) && cluster.repairs(1).refills == 0);

        for member in 1..=3 {
            cluster.shut_down(member).await;
            *cluster.sim().machines[member - 1].format.lock().unwrap() = CURRENT_FORMAT;
        }
        end_sound(&mut cluster).await;
    }
    with_fewer_seeds(|| run(true));
    with_fewer_seeds(|| run(false));
}

#[madsim::test]
async fn a_running_member_rewrites_its_pointers() {
    let (mut cluster, [_, victim, _]) = start_filled(3, |_| ()).await;
    assert!(cluster.damage(victim, SHARD, Extent::Pointers));
    cluster.repair(secs(10)).await;

    cluster.power_cut(victim);
    end_sound(&mut cluster).await;

    cluster.crash(victim);
    assert!(cluster.damage(victim, SHARD, Extent::Pointers));
    cluster.restart(victim);
    cluster.until(secs(1), |sim| sim.machines[victim - 1].state().unrecoverable.is_some()).await;
}

/// Lets a read, and then an entry, meet damage in partition `p` where no refill is possible.
/// Returns the revision before that entry.
async fn stop_shard(cluster: &mut Cluster, member: usize) -> u64 {
    cluster.damage_key(member, "p", "1");
    cluster.sim().machines[member - 1].store.scrub();
    submit(cluster, member, get("1"));
    cluster.run(secs(6)).await;
    assert!(!cluster.repairs(member).defects.is_empty());
    cluster.on(member).call("p", get("3"), secs(5)).await;

    let mut revision = 0;
    for key in ["5", "7", "9"] {
        revision = delete(cluster, member, key).await;
    }
    let delete = |key: &'static str| Action::Delete { key: key.into() };
    for action in [delete("11"), delete("1"), put_at("after")] {
        submit(cluster, member, action);
    }
    cluster.run(secs(6)).await;
    assert!(is_stopped(cluster, member));
    revision
}

/// Returns the shard's revision afterwards.
async fn delete(cluster: &mut Cluster, member: usize, key: &'static str) -> u64 {
    let reply = cluster.on(member).call("p", Action::Delete { key: key.into() }, secs(5)).await;
    let Reply::Deleted { revision, .. } = reply else { panic!("{reply:?}") };
    revision.0
}

fn is_stopped(cluster: &Cluster, member: usize) -> bool {
    let is_running = state(cluster, member).halted.is_none();
    is_running && cluster.repairs(member).damaged.len() == 1 && !has_hole(cluster, member)
}

/// Restarts a member without its damage, so that it applies the rest of its Raft log.
async fn end_transient_damage(cluster: &mut Cluster, member: usize) {
    cluster.shut_down(member).await;
    cluster.sim().machines[member - 1].store.clear_bad_ranges();
    cluster.restart(member);
    cluster.run(secs(3)).await;
    cluster.on(member).call("p", get("3"), secs(15)).await;
    end_sound(cluster).await;
}

/// Returns a cluster whose partition `p` is filled, the first shard's leader, and two followers.
pub(super) async fn start_filled(
    members: usize,
    change: impl FnOnce(&mut Plan),
) -> (Cluster, [usize; 3]) {
    let mut cluster = start(members, change).await;
    cluster.watch_repairs();
    fill(&mut cluster, "p").await;
    let leader = cluster.leader(SHARD).expect("the cluster has settled");
    (cluster, [leader, leader % members + 1, (leader + 1) % members + 1])
}

/// Writes twelve keys and deletes the even ones, which an excision may bring back.
async fn fill(cluster: &mut Cluster, partition: &str) {
    let puts = (0..12).map(|key| put_at(&key.to_string()));
    let deletes = (0..12).step_by(2).map(|key| Action::Delete { key: key.to_string().into() });
    for action in puts.chain(deletes) {
        cluster.on(1).call(partition, action, secs(5)).await;
    }
    cluster.settle().await;
}

/// Also makes the member's store durable.
async fn restart_cleanly(cluster: &mut Cluster, member: usize) {
    cluster.shut_down(member).await;
    cluster.restart(member);
    cluster.until(secs(10), |sim| is_ready(sim, member)).await;
}

async fn write_many(cluster: &mut Cluster, member: usize, count: usize) {
    for _ in 0..count {
        cluster.on(member).call("p", put_at("k"), secs(5)).await;
    }
}

/// Damages a follower of the first shard, whose requests for a refill are lost until a `heal`.
async fn keep_damaged(cluster: &mut Cluster, member: usize) {
    drop_messages(cluster, MessageKind::SnapshotNext);
    assert!(cluster.damage(member, SHARD, Extent::Metadata));
    cluster.sim().machines[member - 1].store.scrub();
    let damaged = |sim: &Sim| sim.machines[member - 1].state().repairs.damaged;
    cluster.until(secs(5), |sim| damaged(sim).contains(&SHARD)).await;
}

/// Ends all faults. Every replica must then be repaired, and equal to the others.
pub(super) async fn end_sound(cluster: &mut Cluster) {
    assert!(cluster.sim().machines.iter().all(|machine| machine.state().halted.is_none()));
    cluster.heal();
    cluster.boot_all();
    cluster.repair(secs(30)).await;
    cluster.settle().await;
    cluster.verify().await;
}

pub(super) fn drop_messages(cluster: &Cluster, kind: MessageKind) {
    cluster.sim().net.begin_drop(MessageDrop { kind, receiver: None });
}

/// Makes a call in partition `p` without awaiting its reply.
pub(super) fn submit(cluster: &Cluster, member: usize, action: Action) {
    let ask = Ask { timeout: secs(5), partition: String::from("p"), action };
    drop(cluster.sim().machines[member - 1].inbox.call(ask));
}

fn has_hole(cluster: &Cluster, member: usize) -> bool {
    cluster.sim().machines[member - 1].store.damage().is_some_and(|it| !it.holes.is_empty())
}

fn shorten_logs(plan: &mut Plan) {
    let limits = &mut plan.limits;
    (limits.log_bytes, limits.segment_bytes, limits.log_tail_bytes) = (LOG_BYTES, LOG_BYTES / 4, 0);
}

fn partition_in(group: GroupId, shards: u32) -> String {
    let mut names = (0..u32::MAX).map(|number| format!("q{number}"));
    names.find(|name| shard_of(name.as_bytes(), shards) == group).expect("each shard has names")
}

fn get(key: &'static str) -> Action {
    Action::Get { key: key.into(), consistency: Consistency::Linearizable }
}

fn put_at(key: &str) -> Action {
    Action::Put { key: key.to_owned().into(), value: new_value() }
}

fn new_value() -> bytes::Bytes {
    format!("{:.<VALUE_BYTES$}", format!("{} ", madsim::rand::random::<u64>())).into()
}

const VALUE_BYTES: usize = 1 << 10;
const LOG_BYTES: u64 = 32 << 10;

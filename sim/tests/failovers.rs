//! Scripted failovers and restarts, with bounds on what a caller notices. Random plans do not check
//! such bounds, because their faults overlap.

mod boundaries;
mod catch_up;
mod comparison;
mod health;
mod old_formats;
mod repair;

use std::sync::MutexGuard;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, Reply, SemaphoreAction};
use ring_core::ids::GroupId;
use ring_core::shard::semaphore::command::Want;
use sim::cluster::{Cluster, secs};
use sim::plan::Plan;
use sim::world::machine::MachineState;
use sim::world::net::nanos;
use sim::world::{Sim, member_id};

/// A transfer that takes longer than every timeout of a connection completes, in both directions.
/// The write leaves no backlog of copies that would delay the read.
#[madsim::test]
async fn a_large_value_crosses_a_slow_link() {
    let mut cluster = start(1, |plan| {
        add_client(plan);
        plan.single_connection = plan.seed.is_multiple_of(2);
        // A ping waits over 6 s behind the bytes that the kernel holds.
        plan.pace.window_bytes = 128 << 10;
    })
    .await;
    cluster.sim().net.change_all(|_, _, link| link.bytes_per_second = Some(20_000));

    let value = Bytes::from(vec![b'7'; 200_000]);
    let action = Action::Put { key: Bytes::from("k"), value: value.clone() };
    cluster.on(3).call("p", action, secs(30)).await;

    let action = Action::Get { key: Bytes::from("k"), consistency: Consistency::Linearizable };
    let reply = cluster.on(3).call("p", action, secs(30)).await;
    assert!(matches!(reply, Reply::Value(Some((found, _))) if found == value));
}

/// The client moves before a default lease can expire.
#[madsim::test]
async fn a_client_leaves_a_gateway_that_is_cut_off_from_a_leader() {
    let (mut cluster, [leader, gateway, other]) = start_behind_balancer().await;

    balance(&cluster, &[other]);
    cluster.split([gateway], [leader]);
    cluster.on(CLIENT).call("p", put(), FAILOVER_MAX).await;
}

/// The client moves before a default lease can expire.
#[madsim::test]
async fn a_client_moves_on_when_a_load_balancer_picks_a_frozen_member() {
    let (mut cluster, [_, gateway, other]) = start_behind_balancer().await;

    balance(&cluster, &[gateway, gateway, other]);
    cluster.pause(gateway);
    cluster.on(CLIENT).call("p", put(), FAILOVER_MAX).await;
}

/// While a member waits for its running handlers, others handle the requests for its keys. One seed
/// in eight has no gossip, so that they never learn of its departure.
#[madsim::test]
async fn requests_pass_a_closing_member() {
    let mut cluster = start(3, |plan| plan.pace.requests = 50_000_000).await;

    let sim = cluster.sim().clone();
    sim.oracle(|oracle| oracle.requests.expect_responses(0, nanos(Duration::from_millis(500))));
    cluster.shut_down(1).await;
    cluster.run(secs(1)).await;

    sim.check(|oracle| oracle.requests.on_run_ended(sim.now()));
    cluster.run(Duration::ZERO).await;
    assert!(sim.oracle(|oracle| oracle.requests.counts().due) > 0);
}

/// New replicas stay learners until the absent member has its own, which delays no restart.
#[madsim::test]
async fn a_member_is_ready_while_its_promotion_waits_for_another() {
    let mut cluster = start(5, |plan| (plan.replication, plan.shards) = (3, 2)).await;
    // A paused member is still connected, so the orders include it.
    cluster.pause(5);
    cluster.on(1).call("", Action::SetReplication { replicas: 5 }, secs(10)).await;
    cluster.run(secs(1)).await;
    cluster.crash(5);
    cluster.run(secs(3)).await;

    for member in 1..=4 {
        cluster.shut_down(member).await;
        cluster.restart(member);
        cluster.until(secs(10), |sim| is_ready(sim, member)).await;
    }
}

/// Members of weight 0 get no vote, even in zones of their own. When they die, the others stay
/// ready, and forget them long before `replace_after`. They register again when they return.
#[test]
fn the_death_of_all_members_of_weight_0_changes_no_readiness() {
    with_fewer_seeds(|| async {
        let mut cluster = start(3, |plan| {
            (plan.spares, plan.weights) = (3, vec![1, 1, 1, 0, 0, 0]);
            plan.zones = [0, 0, 0, 1, 2, 3].map(Some).into();
            plan.clocks.resize(6, (0, 0));
        })
        .await;
        let registered =
            |sim: &Sim| sim.oracle(|oracle| oracle.newest_table().map(|it| it.members.len()));
        (4..=6).for_each(|member| cluster.join(member));
        cluster.until(secs(20), |sim| registered(sim) == Some(6)).await;
        cluster.settle().await;

        (4..=6).for_each(|member| cluster.crash(member));
        let are_forgotten = |sim: &Sim| {
            assert!((1..=3).all(|member| is_ready(sim, member)));
            registered(sim) == Some(3)
        };
        cluster.until(secs(45), are_forgotten).await;

        cluster.boot_all();
        cluster.until(secs(20), |sim| registered(sim) == Some(6)).await;
        cluster.settle().await;
    });
}

/// Leadership returns only after the time in which a member that has crashed does not campaign.
#[madsim::test]
async fn writes_do_not_pause_when_a_crashed_leader_returns() {
    let (mut cluster, old, other) = start_and_crash_leader().await;

    cluster.restart(old);
    write_without_pause(&mut cluster, other).await;
    assert_eq!(cluster.leader(SHARD), Some(old));
}

/// Leadership returns only after the member's store has applied the committed entries.
#[madsim::test]
async fn writes_do_not_pause_when_a_member_with_a_slow_store_returns() {
    let (mut cluster, old, other) = start_and_crash_leader().await;
    let sim = cluster.sim().clone();
    let slow_down = |factor| sim.machines[old - 1].state.lock().unwrap().slow_store = factor;

    slow_down(5_000);
    cluster.restart(old);
    write_without_pause(&mut cluster, other).await;

    slow_down(1);
    // The member may count as slow until its last long wait is ten election timeouts old.
    cluster.until(secs(20), |sim| leads(sim, old)).await;
}

/// The client may find the new leader without a hint. Its wait must not go to a follower whose
/// store is far behind, which would report the grant late.
#[madsim::test]
async fn a_lagging_replica_does_not_delay_the_grant_of_a_lock() {
    let mut cluster = start(3, add_client).await;
    acquire(&mut cluster, "before the crash", secs(1)).await;
    let old = cluster.leader(SHARD).expect("the cluster has settled");
    cluster.crash(old);
    acquire(&mut cluster, "after the crash", secs(10)).await;
    cluster.run(secs(2)).await;

    let leader = cluster.leader(SHARD);
    for follower in (1..=3).filter(|&member| Some(member) != leader) {
        state(&cluster, follower).slow_store = 25_000;
    }
    acquire(&mut cluster, "first", secs(1)).await;
    acquire(&mut cluster, "second", secs(2)).await;
}

/// Acquires a lock for the client, with a lease of 1 s that is not renewed.
async fn acquire(cluster: &mut Cluster, holder: &'static str, wait: Duration) {
    let (want, lease, value) = (Want::Exclusive, secs(1), Bytes::new());
    let action =
        SemaphoreAction::Acquire { holder: holder.into(), want, lease, wait, keep: false, value };
    let reply = cluster.on(CLIENT).call("lock", Action::Semaphore(action), wait + secs(1)).await;
    assert!(matches!(reply, Reply::Held { .. }), "{holder}: {reply:?}");
}

/// The leader comes from the member that responds, and not from the routes of earlier writes.
#[madsim::test]
async fn a_new_client_learns_the_leader() {
    let mut cluster = start(3, add_client).await;

    let reply = cluster.on(CLIENT).call("p", Action::Info, secs(1)).await;
    let Reply::Info { leader, voters, .. } = reply else { panic!("{reply:?}") };
    assert_eq!(leader, cluster.leader(SHARD).map(|leader| member_id(leader - 1)));
    assert_eq!(voters, [0, 1, 2].map(member_id));
}

/// The restart loses the history of the shard, but the watched partition had no change in it.
#[madsim::test]
async fn a_watch_of_a_quiet_partition_survives_a_blackout() {
    let mut cluster = start(3, |plan| plan.pace.compactions = 300_000_000).await;
    let reply = cluster.on(1).call("quiet", put(), secs(1)).await;
    let Reply::Written { revision } = reply else { panic!("{reply:?}") };
    cluster.on(1).call("busy", put(), secs(1)).await;
    cluster.run(secs(2)).await;

    (1..=3).for_each(|member| cluster.power_cut(member));
    cluster.boot_all();
    cluster.settle().await;

    cluster.on(1).call("quiet", put(), secs(5)).await;
    let watch =
        Action::Watch { from: Bytes::new(), to: None, after: Some(revision), limit: 10.into() };
    let reply = cluster.on(1).call("quiet", watch, secs(5)).await;
    assert!(matches!(&reply, Reply::Changes { changes, .. } if changes.len() == 1), "{reply:?}");
}

/// Starts a settled cluster with one shard, on machines so fast that only a fault delays a call.
pub(crate) async fn start(members: usize, change: impl FnOnce(&mut Plan)) -> Cluster {
    let mut cluster = Cluster::start_with(members, |plan| {
        plan.shards = 1;
        plan.latency = (Duration::from_micros(500), Duration::from_millis(2));
        let pace = &mut plan.pace;
        (pace.sync, pace.store) = (1_000_000, 200_000);
        (pace.queue_bytes, pace.window_bytes) = (64 << 20, 1 << 20);
        (pace.requests, pace.compactions, pace.polls_readiness) = (0, 0, true);
        change(plan);
    })
    .await;
    // The seed shifts the fault against the periodic timers of the nodes.
    let phase = Duration::from_millis(madsim::runtime::Handle::current().seed() % 20 * 100);
    cluster.run(secs(4) + phase).await;
    cluster.settle().await;
    cluster
}

/// Adds a client, which has the addresses of the members and of one spare machine.
fn add_client(plan: &mut Plan) {
    (plan.spares, plan.clients) = (1, 1);
    plan.clocks.resize(plan.members + 2, (0, 0));
}

/// Makes the spare machine a load balancer that passes the client to these members in turn.
fn balance(cluster: &Cluster, members: &[usize]) {
    let targets: Vec<usize> = members.iter().map(|member| member - 1).collect();
    cluster.sim().net.balance(CLIENT - 1, CLIENT - 2, &targets);
}

/// Starts three members and a client that reaches them only through a load balancer. Returns the
/// shard's leader, the client's gateway and the third member.
async fn start_behind_balancer() -> (Cluster, [usize; 3]) {
    let mut cluster = start(3, |plan| {
        add_client(plan);
        plan.single_connection = true;
    })
    .await;
    let leader = cluster.leader(SHARD).expect("the cluster has settled");
    let members = [leader, leader % 3 + 1, (leader + 1) % 3 + 1];

    cluster.crash(CLIENT);
    balance(&cluster, &[members[1]]);
    cluster.restart(CLIENT);
    cluster.until(secs(10), |sim| is_ready(sim, CLIENT)).await;
    cluster.on(CLIENT).call("p", put(), secs(5)).await;
    let phase = Duration::from_millis(madsim::runtime::Handle::current().seed() % 20 * 50);
    cluster.run(phase).await;
    (cluster, members)
}

/// Returns a cluster whose preferred leader has crashed and been replaced, that member, and a
/// member that runs.
async fn start_and_crash_leader() -> (Cluster, usize, usize) {
    let mut cluster = start(3, |_| {}).await;
    let old = cluster.leader(SHARD).expect("the cluster has settled");
    let other = old % 3 + 1;
    cluster.crash(old);
    cluster.on(other).call("p", put(), secs(10)).await;
    (cluster, old, other)
}

/// Writes for about 6 s, in which the leader tries to transfer its leadership three times.
async fn write_without_pause(cluster: &mut Cluster, member: usize) {
    for _ in 0..60 {
        cluster.on(member).call("p", put(), PAUSE_MAX).await;
        cluster.run(Duration::from_millis(100)).await;
    }
}

/// The oracles require a new value in each write.
fn put() -> Action {
    Action::Put { key: Bytes::from("k"), value: madsim::rand::random::<u64>().to_string().into() }
}

/// Runs a test that takes minutes of virtual time with a tenth of the seeds.
fn with_fewer_seeds<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    let mut builder = madsim::runtime::Builder::from_env();
    builder.count = builder.count.div_ceil(10);
    builder.run(test);
}

fn state(cluster: &Cluster, member: usize) -> MutexGuard<'_, MachineState> {
    cluster.sim().machines[member - 1].state.lock().expect("no thread has panicked")
}

fn is_ready(sim: &Sim, machine: usize) -> bool {
    sim.machines[machine - 1].state().readiness == Some(Ok(()))
}

fn leads(sim: &Sim, member: usize) -> bool {
    sim.oracle(|oracle| oracle.leader(SHARD)) == Some(member_id(member - 1))
}

const SHARD: GroupId = GroupId(1);
/// The machine of the client in a cluster of three members.
const CLIENT: usize = 5;
/// The outage that a default lease survives.
const FAILOVER_MAX: Duration = Duration::from_millis(5_500);
/// Well below the shortest election timeout.
const PAUSE_MAX: Duration = Duration::from_millis(200);

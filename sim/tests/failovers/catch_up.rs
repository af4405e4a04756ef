//! Replicas that catch up with a large, busy shard: the snapshots, bytes and memory that it takes.

use std::time::Duration;

use ring_core::call::Action;
use ring_core::ids::len_usize;
use ring_core::node::TransferPhase;
use sim::cluster::{Cluster, secs};
use sim::plan::Plan;
use sim::world::call::Ask;
use sim::world::machine::{CatchUpRecord, Joins};
use sim::world::message_kind::MessageKind;
use sim::world::net::{MessageDrop, address};

use super::{SHARD, is_ready, start, state, with_fewer_seeds};

#[test]
fn a_restarted_voter_needs_one_snapshot() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::with_absent_voter(|_| ()).await;

        shard.restart_behind_slow_link();
        shard.catch_up_at_half_of_the_link().await;
    });
}

#[test]
fn a_joining_member_needs_one_snapshot() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::start(2, add_spare).await;
        shard.fill(SHARD_BYTES).await;

        shard.join(3);
        shard.catch_up_at_half_of_the_link().await;
    });
}

#[test]
fn a_replacement_needs_one_snapshot() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::with_absent_voter(|plan| {
            add_spare(plan);
            plan.timers.replace_after = secs(3);
        })
        .await;

        shard.join(4);
        shard.catch_up_at_half_of_the_link().await;
    });
}

/// A former leader also has entries that the spool contradicts.
#[test]
fn a_short_absence_costs_only_what_was_missed() {
    with_fewer_seeds(|| short_absence(false));
    with_fewer_seeds(|| short_absence(true));
}

async fn short_absence(was_leader: bool) {
    let mut shard = Shard::start(3, |_| ()).await;
    shard.fill(SHARD_BYTES).await;
    if was_leader {
        shard.isolate_leader().await;
    }
    shard.cluster.crash(shard.behind);
    shard.cluster.heal();
    shard.fill(SHARD_BYTES / 10).await;

    shard.restart_behind_slow_link();
    shard.write_until_caught_up(0).await;
    let received = shard.record(shard.behind);
    assert!(received.snapshots.is_empty(), "{received:?}");
    assert!(received.entry_bytes < SHARD_BYTES / 9, "{received:?}");
    shard.end().await;
}

#[test]
fn a_spool_ends_with_its_limits_and_with_its_leadership() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::start(5, |plan| plan.timers.replace_after = secs(20)).await;
        shard.fill(SHARD_BYTES).await;

        for end in ["size", "time", "leadership"] {
            shard.cluster.crash(shard.behind);
            shard.fill(SHARD_BYTES / 10).await;
            assert!(shard.record(shard.leader).has_spool, "{end}");
            match end {
                "size" => shard.fill(SHARD_BYTES / 2).await,
                "time" => shard.cluster.run(secs(20)).await,
                _ => shard.cluster.resign(shard.leader),
            }
            shard.cluster.run(secs(2)).await;
            assert!(!shard.record(shard.leader).has_spool, "{end}");
            shard.cluster.restart(shard.behind);
            shard.write_until_caught_up(0).await;
        }
    });
}

/// Without a spool, even a replica that is faster than the writes cannot catch up.
#[test]
fn a_replica_that_is_outrun_is_reported_and_catches_up_after_the_writes() {
    with_fewer_seeds(|| outrun(true, 3 * LINK_RATE));
    with_fewer_seeds(|| outrun(false, LINK_RATE / 2));
}

async fn outrun(spools: bool, write_rate: usize) {
    let mut shard = Shard::with_absent_voter(|plan| plan.pace.spools = spools).await;

    shard.restart_behind_slow_link();
    shard.write_for(write_rate, secs(20)).await;
    let leader = shard.record(shard.leader);
    let [transfer] = leader.transfers[..] else { panic!("{leader:?}") };
    let is_near = |rate: u64, expected: usize| len_usize(rate).abs_diff(expected) < expected / 2;
    assert!((2..=6).contains(&transfer.restarts), "{transfer:?}");
    assert!(is_near(transfer.receive_rate, LINK_RATE), "{transfer:?}");
    assert!(is_near(transfer.write_rate, write_rate), "{transfer:?}");
    assert!(len_usize(leader.spooled_bytes_max) < SHARD_BYTES, "{leader:?}");

    shard.write_until_caught_up(0).await;
    shard.end().await;
}

/// The disk is tight once it holds a third more than the shard.
#[test]
fn a_spool_does_not_make_a_disk_tight() {
    with_fewer_seeds(|| async {
        let disk_bytes = u64::try_from(4 * SHARD_BYTES).ok();
        let mut shard = Shard::with_absent_voter(|plan| plan.disk_bytes = disk_bytes).await;

        shard.restart_behind_slow_link();
        shard.write_for(2 * LINK_RATE, secs(6)).await;
        let leader = shard.record(shard.leader);
        assert!((1..SHARD_BYTES / 3).contains(&len_usize(leader.spooled_bytes_max)), "{leader:?}");
        assert!(leader.transfers[0].restarts > 0, "{leader:?}");
        shard.write_until_caught_up(0).await;
    });
}

/// Each chunk takes several heartbeats, which overtake the later ones.
#[test]
fn a_slow_link_carries_no_chunk_twice() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::with_absent_voter(|plan| {
            plan.limits.chunk_bytes = LINK_RATE / 3;
            plan.pace.window_bytes = 16 << 10;
        })
        .await;

        shard.restart_behind_slow_link();
        shard.write_until_caught_up(0).await;
        let received = shard.record(shard.behind);
        assert!(received.chunk_bytes < SHARD_BYTES + SHARD_BYTES / 50, "{received:?}");
    });
}

#[test]
fn a_snapshot_survives_lost_messages_and_a_long_split() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::with_absent_voter(|_| ()).await;
        shard.restart_behind_slow_link();

        for kind in [MessageKind::Snapshot, MessageKind::SnapshotNext] {
            shard.cluster.run(secs(2)).await;
            let fault = MessageDrop { kind, receiver: None };
            shard.cluster.sim().net.begin_drop(fault);
            shard.cluster.run(secs(2)).await;
            shard.cluster.sim().net.end_drop(fault);
        }
        let behind = shard.behind;
        shard.cluster.split([behind], (1..=3).filter(|member| *member != behind));
        shard.cluster.run(secs(15)).await;
        assert_eq!(shard.record(shard.leader).transfers[0].phase, TransferPhase::Snapshot);

        shard.cluster.heal();
        shard.write_until_caught_up(0).await;
        assert_eq!(shard.record(behind).snapshots.len(), 1);
    });
}

#[test]
fn a_slow_store_does_not_fill_the_memory_of_its_member() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::start(3, |plan| plan.limits.chunk_bytes = 1 << 10).await;
        shard.fill(SHARD_BYTES).await;
        shard.cluster.crash(shard.behind);
        shard.fill(SHARD_BYTES / 3).await;

        // With a slower sync, the applied entries alone can fill the log, and appends are dropped.
        state(&shard.cluster, shard.behind).slow_store = 800;
        shard.restart_behind_slow_link();
        shard.write_until_caught_up(0).await;
        let received = shard.record(shard.behind);
        assert!(received.entry_bytes < SHARD_BYTES * 2 / 5, "{received:?}");
        assert!(received.log_bytes_max < 2 * LOG_BYTES, "{received:?}");
    });
}

#[test]
fn a_snapshot_moves_4_mib_in_a_round_trip_of_50_ms() {
    with_fewer_seeds(|| async {
        let mut shard = Shard::start(3, |plan| {
            plan.latency = (STEP / 2, STEP / 2 + Duration::from_micros(1));
            plan.limits = ring_core::config::Limits::default();
            (plan.limits.log_bytes, plan.limits.segment_bytes) = (8 << 20, 2 << 20);
            plan.pace.window_bytes = 16 << 20;
        })
        .await;
        shard.cluster.crash(shard.behind);
        for _ in 0..48 {
            let put = shard.next_put(1 << 20);
            shard.cluster.on(shard.leader).call("p", put, secs(10)).await;
        }

        shard.cluster.restart(shard.behind);
        let mut totals = Vec::new();
        for _ in 0..100 {
            shard.cluster.run(STEP).await;
            totals.push(shard.record(shard.behind).chunk_bytes >> 20);
        }
        assert!(totals.windows(5).any(|trips| trips[4] - trips[0] >= 4 * 4), "{totals:?}");
    });
}

/// A cluster with one shard, and the machines of its leader and of the replica that falls behind.
struct Shard {
    cluster: Cluster,
    leader: usize,
    behind: usize,
    puts: usize,
}

impl Shard {
    async fn start(members: usize, change: impl FnOnce(&mut Plan)) -> Self {
        let cluster = start(members, |plan| {
            let limits = &mut plan.limits;
            limits.log_bytes = u64::try_from(LOG_BYTES).expect("a small size");
            limits.segment_bytes = limits.log_bytes / 4;
            limits.log_tail_bytes = VALUE_BYTES;
            (limits.chunk_bytes, limits.append_bytes) = (4 * VALUE_BYTES, 4 * VALUE_BYTES);
            (plan.pace.spools, plan.pace.promise_sample) = (true, 0);
            change(plan);
        })
        .await;
        let leader = cluster.leader(SHARD).expect("the cluster has settled");
        Self { cluster, leader, behind: leader % members + 1, puts: 0 }
    }

    async fn with_absent_voter(change: impl FnOnce(&mut Plan)) -> Self {
        let mut shard = Self::start(3, change).await;
        shard.cluster.crash(shard.behind);
        shard.fill(SHARD_BYTES).await;
        shard
    }

    async fn fill(&mut self, bytes: usize) {
        for _ in 0..bytes / VALUE_BYTES {
            let put = self.next_put(VALUE_BYTES);
            self.cluster.on(self.leader).call("p", put, secs(10)).await;
        }
    }

    async fn isolate_leader(&mut self) {
        let old = self.leader;
        self.cluster.split([old], (1..=3).filter(|member| *member != old));
        self.write_for(LINK_RATE, STEP * 2).await;
        self.cluster.run(secs(5)).await;
        (self.behind, self.leader) = (old, self.cluster.leader(SHARD).expect("a new leader"));
    }

    fn join(&mut self, spare: usize) {
        let through = vec![address(self.leader - 1).to_string()];
        let joins = &self.cluster.sim().machines[spare - 1].joins;
        *joins.lock().expect("no panic") = Some(Joins { name: format!("n{spare}"), through });
        state(&self.cluster, spare).idle = false;
        self.behind = spare;
        self.restart_behind_slow_link();
    }

    fn restart_behind_slow_link(&mut self) {
        let rate = u64::try_from(LINK_RATE).ok();
        self.cluster.sim().net.change_all(|_, to, link| {
            link.bytes_per_second = rate.filter(|_| to + 1 == self.behind);
        });
        state(&self.cluster, self.behind).catch_up = CatchUpRecord::default();
        self.cluster.restart(self.behind);
    }

    async fn catch_up_at_half_of_the_link(&mut self) {
        self.write_until_caught_up(LINK_RATE / 2).await;
        let received = self.record(self.behind);
        assert_eq!(received.snapshots.len(), 1, "{received:?}");
        assert!(received.chunk_bytes >= SHARD_BYTES, "{received:?}");
        assert!(received.entry_bytes >= SHARD_BYTES / 2, "{received:?}");
        assert!(received.chunk_bytes + received.entry_bytes < 3 * SHARD_BYTES, "{received:?}");
        self.end().await;
    }

    async fn write_until_caught_up(&mut self, rate: usize) {
        for _ in 0..60 {
            self.write_for(rate, secs(1)).await;
            let received = self.record(self.behind);
            let mut all = (1..=3).map(|member| self.record(member));
            if received.chunk_bytes + received.entry_bytes > 0
                && is_ready(self.cluster.sim(), self.behind)
                && all.all(|record| record.transfers.is_empty())
            {
                return;
            }
        }
        panic!("{:?}\n{:?}", self.record(self.leader), self.record(self.behind));
    }

    /// Writes `rate` bytes per second, without awaiting the replies.
    async fn write_for(&mut self, rate: usize, long: Duration) {
        for _ in 0..long.as_millis() / STEP.as_millis() {
            for _ in 0..rate / STEPS_PER_SECOND / VALUE_BYTES {
                let action = self.next_put(VALUE_BYTES);
                let ask = Ask { timeout: secs(10), partition: String::from("p"), action };
                drop(self.cluster.sim().machines[self.leader - 1].inbox.call(ask));
            }
            self.cluster.run(STEP).await;
        }
    }

    /// Checks that the leader's Raft logs stayed near their limit, and that its spool is gone.
    async fn end(&mut self) {
        self.cluster.run(secs(1)).await;
        let leader = self.record(self.leader);
        assert!(leader.log_bytes_max < LOG_BYTES / 2 && !leader.has_spool, "{leader:?}");
    }

    /// Overwrites the keys in turn, so that the shard keeps its size.
    fn next_put(&mut self, bytes: usize) -> Action {
        self.puts += 1;
        let mut value = format!("{} ", self.puts).into_bytes();
        value.resize(bytes, b'.');
        let key = (self.puts % (SHARD_BYTES / VALUE_BYTES)).to_string();
        Action::Put { key: key.into(), value: value.into() }
    }

    fn record(&self, machine: usize) -> CatchUpRecord {
        state(&self.cluster, machine).catch_up.clone()
    }
}

fn add_spare(plan: &mut Plan) {
    (plan.spares, plan.replication) = (1, 3);
    plan.clocks.resize(plan.members + 1, (0, 0));
}

const VALUE_BYTES: usize = 4 << 10;
const LOG_BYTES: usize = 256 << 10;
const SHARD_BYTES: usize = 10 * LOG_BYTES;
/// The bytes per second that reach the replica. A snapshot takes 8 s.
const LINK_RATE: usize = 320 << 10;
const STEP: Duration = Duration::from_millis(50);
const STEPS_PER_SECOND: usize = 20;

//! Members whose disks are short of space.

use super::*;
use crate::call::{KeyAction, SemaphoreAction};
use crate::disk::DiskSpace;
use crate::ids::{LogIndex, SnapshotId, Term};
use crate::raft::Effects;
use crate::raft::message::{Body, Entry, EntryBody};
use crate::ring::shard_of;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::semaphore::command::Want;

const MIB: u64 = 1 << 20;
/// The reserve is 100 MiB.
const TOTAL: u64 = 600 * MIB;

impl Cluster {
    /// Three members that have stored the key `k`, and then have these MiB free.
    fn with_free(free: [u64; 3]) -> Self {
        let mut cluster = Self::start(3);
        cluster.call(0, put("k", "v")).unwrap();
        cluster.set_free(free);
        cluster
    }

    /// Three members, and a leader whose entry of a MiB reaches no follower.
    fn with_uncommitted_entry() -> (Self, usize) {
        let mut cluster = Self::with_free([500; 3]);
        let leader = cluster.leaders(shard_of(b"p", 4))[0];
        cluster.call(leader, put("k", "opens a session")).unwrap();
        cluster.net.loses = Some(|message| matches!(message, Message::Raft(_)));
        let value = Bytes::from(alloc::vec![0; 1 << 20]);
        cluster.submit(leader, "p", Action::Put { key: Bytes::from("large"), value });
        cluster.settle();
        (cluster, leader)
    }

    /// Compacts a member's WAL on a disk with these free bytes, and returns the size of the WAL.
    fn compact_with_free(&mut self, member: usize, free: u64) -> u64 {
        self.members[member].node.set_disk_space(DiskSpace::new(free, TOTAL));
        self.members[member].node.compact_wal(0);
        self.settle();
        self.members[member].node.wal.bytes()
    }

    fn set_free(&mut self, free: [u64; 3]) {
        for (member, free) in self.members.iter_mut().zip(free) {
            member.node.set_disk_space(DiskSpace::new(free * MIB, TOTAL));
        }
        self.run(Duration::from_secs(5));
    }

    /// The last log index of a member's replica of the partition that the calls use.
    fn last_index(&self, member: usize) -> u64 {
        self.members[member].node.replicas[&shard_of(b"p", 4)].raft.log().last_index().0
    }
}

fn put_page(bytes: usize) -> Action {
    let (key, value) = (Bytes::from("page"), Bytes::from(alloc::vec![0; bytes]));
    let expiry = Expiry::After(Duration::from_secs(3600)).evictable(64 * MIB);
    Action::Key(KeyAction::Write(KeyCommand::Put { key, value, expiry }))
}

fn is_absent(cluster: &mut Cluster, key: &'static str) -> bool {
    cluster.call(0, get(key)).unwrap() == Reply::Value(None)
}

/// The write arrives before any report of health has named the loss.
#[test]
fn a_lost_directory_is_not_reported_as_a_full_disk() {
    for caller in 0..3 {
        let mut cluster = Cluster::with_free([500; 3]);
        let now = cluster.now.instant;
        cluster.members.iter_mut().for_each(|member| member.node.note_lost_directory(now));
        cluster.settle();
        let result = cluster.call(caller, put("new", "v"));
        assert!(matches!(result, Err(Failure::DirectoryLost(_))), "{result:?}");
        assert!(is_absent(&mut cluster, "new"));
    }
}

#[test]
fn a_full_majority_refuses_new_data_until_it_has_room() {
    let mut cluster = Cluster::with_free([500, 80, 90]);
    let Err(Failure::DiskFull(full)) = cluster.call(0, put("new", "v")) else { panic!() };
    assert_eq!((full.member.as_str(), full.disk.total_bytes), ("m1", TOTAL));
    assert!(is_absent(&mut cluster, "new"));

    cluster.call(0, Action::Delete { key: Bytes::from("k") }).unwrap();
    assert!(is_absent(&mut cluster, "k"));

    cluster.set_free([500, 80, 200]);
    cluster.call(0, put("new", "v")).unwrap();
}

/// No time passes before the writes, so the followers must report the floor at once.
#[test]
fn a_refused_page_holds_up_no_other_write_of_its_session() {
    let mut cluster = Cluster::with_free([500; 3]);
    let leader = cluster.leaders(shard_of(b"p", 4))[0];
    for (free, is_refused) in [(190, true), (210, false)] {
        for follower in (0..3).filter(|it| *it != leader) {
            cluster.members[follower].node.set_disk_space(DiskSpace::new(free * MIB, TOTAL));
        }
        cluster.settle();
        let page = cluster.submit(0, "p", put_page(8000));
        let login = cluster.submit(0, "p", put("login", "v"));
        cluster.settle();
        let replies = &cluster.members[0].replies;
        assert_eq!(matches!(replies[&page], Err(Failure::DiskFull(_))), is_refused);
        assert!(replies[&login].is_ok(), "{:?}", replies[&login]);
        assert_eq!(is_absent(&mut cluster, "page"), is_refused);
    }
}

#[test]
fn a_page_that_would_take_the_reserve_of_a_sole_member_is_refused() {
    let mut cluster = Cluster::start(1);
    cluster.members[0].node.set_disk_space(DiskSpace::new(3 * MIB, 6 * MIB));
    assert!(matches!(cluster.call(0, put_page(1 << 20)), Err(Failure::DiskFull(_))));
    cluster.call(0, put_page(8000)).unwrap();
}

/// The reserve is 10 MiB, and the store may still have to write the 8 MiB in the WAL.
#[test]
fn a_page_waits_for_a_compaction_that_a_login_need_not_wait_for() {
    let mut cluster = Cluster::with_free([500; 3]);
    let leader = cluster.leaders(shard_of(b"p", 4))[0];
    (0..2).for_each(|_| _ = cluster.call(leader, put_page(4 << 20)).unwrap());
    cluster.members[leader].disk_stalls = true;
    cluster.members[leader].node.set_disk_space(DiskSpace::new(22 * MIB, 60 * MIB));
    cluster.settle();
    for (action, is_staged) in [(put("login", "v"), true), (put_page(8000), false)] {
        let before = cluster.last_index(leader);
        cluster.submit(leader, "p", action);
        cluster.settle();
        assert_eq!(cluster.last_index(leader) > before, is_staged);
    }
}

#[test]
fn one_small_disk_stops_no_shard_and_catches_up_later() {
    let mut cluster = Cluster::with_free([500, 500, 10]);
    assert!(!cluster.leads(2));
    let before = cluster.last_index(2);
    let request = cluster.submit(2, "p", put("new", "v"));
    cluster.settle();
    assert!(cluster.members[2].replies[&request].is_ok());
    assert_eq!(cluster.last_index(2), before);
    assert!(matches!(cluster.call(2, get("new")), Ok(Reply::Value(Some(_)))));

    cluster.set_free([500, 500, 500]);
    assert_eq!(cluster.last_index(2), cluster.last_index(0));
}

#[test]
fn a_member_without_room_learns_of_deletions_from_a_small_snapshot() {
    let mut cluster = Cluster::with_free([500, 500, 10]);
    cluster.call(0, Action::Delete { key: Bytes::from("k") }).unwrap();
    cluster.run(Duration::from_secs(20));
    assert_eq!(cluster.last_index(2), cluster.last_index(0));
}

#[test]
fn a_compaction_copies_an_uncommitted_entry_only_if_it_has_room() {
    for (free, is_copied) in [(500 * MIB, true), (MIB, false)] {
        let (mut cluster, leader) = Cluster::with_uncommitted_entry();
        let member = &mut cluster.members[leader];
        member.disk_stalls = true;
        member.node.set_disk_space(DiskSpace::new(free, TOTAL));
        member.node.compact_wal(0);
        cluster.settle();
        assert_eq!(cluster.members[leader].node.wal.unstored_bytes() > MIB, is_copied, "{free}");
    }
}

#[test]
fn further_compactions_without_room_for_a_copy_take_no_space() {
    let (mut cluster, leader) = Cluster::with_uncommitted_entry();
    let bytes = cluster.compact_with_free(leader, MIB);
    assert!(bytes > MIB);
    for _ in 0..10 {
        assert_eq!(cluster.compact_with_free(leader, MIB), bytes);
    }
}

#[test]
fn a_compaction_without_room_is_repeated_once_the_entry_is_applied() {
    let (mut cluster, leader) = Cluster::with_uncommitted_entry();
    assert!(cluster.compact_with_free(leader, 2 * MIB) > MIB);
    cluster.net.loses = None;
    cluster.run(Duration::from_secs(5));
    let bytes = cluster.members[leader].node.wal.bytes();
    assert!(bytes < MIB, "{bytes}");
}

/// The compaction's own sync may take a MiB of the free space, for the rows of the same entry.
#[test]
fn the_log_of_a_damaged_replica_is_copied_only_once_the_sync_is_measured() {
    let (shard, free) = (shard_of(b"p", 4), 5 * MIB / 2);
    for is_measured in [false, true] {
        let mut cluster = Cluster::with_free([500; 3]);
        let leader = cluster.leaders(shard)[0];
        let value = Bytes::from(alloc::vec![0; 1 << 20]);
        cluster.call(leader, Action::Put { key: Bytes::from("large"), value }).unwrap();
        cluster.run(Duration::from_secs(1));
        cluster.net.loses = Some(|message| matches!(message, Message::Raft(_)));
        let damaged = (leader + 1) % 3;
        let group = cluster.members[damaged].node.replicas.get_mut(&shard).unwrap();
        group.raft.on_damaged(&mut Effects::default());

        cluster.members[damaged].disk_stalls = !is_measured;
        cluster.compact_with_free(damaged, free);
        if is_measured {
            cluster.members[damaged].disk_stalls = true;
            cluster.members[damaged].node.set_disk_space(DiskSpace::new(free, TOTAL));
            cluster.run(Duration::from_millis(200));
        }
        assert_eq!(cluster.members[damaged].node.wal.unstored_bytes() > MIB, is_measured);
    }
}

/// A measurement may precede the store's writes, and the next one may come a second later.
#[test]
fn snapshot_chunks_use_up_the_room_between_two_measurements() {
    let mut cluster = Cluster::with_free([500, 500, 40]);
    let chunk = Body::Snapshot {
        id: SnapshotId(1),
        index: LogIndex(1),
        last_term: Term(1),
        chunk: 1,
        data: Bytes::from(alloc::vec![0; 4 << 20]),
        last: false,
    };
    let admit = |_: &u32| {
        let node = &mut cluster.members[2].node;
        let is_admitted = node.space.admit_message(&mut chunk.clone(), None, &node.wal);
        cluster.members[2].node.compact_wal(0);
        cluster.settle();
        is_admitted
    };
    // The disk is exhausted below 25 MiB.
    assert_eq!((0..10).take_while(admit).count(), 4);
}

/// The headroom is understated from the store's sync until the WAL has shrunk.
#[test]
fn a_leader_whose_wal_takes_its_headroom_compacts_and_refuses_nothing() {
    for (value_bytes, free) in [(1, 4 * MIB), (2 << 20, 6 * MIB)] {
        let mut cluster = Cluster::with_free([500; 3]);
        let leader = cluster.leaders(shard_of(b"p", 4))[0];
        let put = |len| Action::Put { key: "k".into(), value: Bytes::from(alloc::vec![0; len]) };
        cluster.call(leader, put(4 << 20)).unwrap();
        cluster.members[leader].node.set_disk_space(DiskSpace::new(free, 6 * MIB));
        let request = cluster.submit(leader, "p", put(value_bytes));
        cluster.settle();
        cluster.members[leader].node.set_disk_space(DiskSpace::new(free, 6 * MIB));
        cluster.run(Duration::from_secs(2));
        let reply = &cluster.members[leader].replies[&request];
        assert!(matches!(reply, Ok(Reply::Written { .. })), "{value_bytes}: {reply:?}");
    }
}

#[test]
fn a_resent_command_that_was_applied_reports_its_outcome() {
    let mut cluster = Cluster::with_free([500; 3]);
    let caller = (0..3).find(|&it| cluster.leaders(shard_of(b"p", 4)) != [it]).unwrap();
    cluster.call(caller, put("k", "opens a session")).unwrap();
    cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
    let request = cluster.submit(caller, "p", put("new", "v"));
    cluster.settle();
    cluster.set_free([80; 3]);
    cluster.net.loses = None;
    cluster.run(Duration::from_secs(4));
    let reply = &cluster.members[caller].replies[&request];
    assert!(matches!(reply, Ok(Reply::Written { .. })), "{reply:?}");
}

#[test]
fn a_measurement_counts_for_the_commands_of_its_own_turn() {
    let mut cluster = Cluster::start(1);
    cluster.call(0, put("k", "opens a session")).unwrap();
    cluster.members[0].node.set_disk_space(DiskSpace::new(80 * MIB, TOTAL));
    cluster.run(Duration::from_secs(1));
    cluster.members[0].node.set_disk_space(DiskSpace::new(500 * MIB, TOTAL));
    let request = cluster.submit(0, "p", put("new", "v"));
    cluster.settle();
    assert!(matches!(cluster.members[0].replies[&request], Ok(Reply::Written { .. })));
}

#[test]
fn acquires_leave_the_last_eighth_of_the_reserve_to_deletions() {
    let acquire = |holder: &'static str| {
        Action::Semaphore(SemaphoreAction::Acquire {
            holder: Bytes::from(holder),
            want: Want::Shared,
            lease: Duration::from_secs(60),
            wait: Duration::ZERO,
            keep: false,
            value: Bytes::new(),
        })
    };
    let mut cluster = Cluster::with_free([14; 3]);
    assert!(matches!(cluster.call(0, acquire("a")), Ok(Reply::Held { .. })));

    cluster.set_free([12; 3]);
    assert!(matches!(cluster.call(0, acquire("b")), Err(Failure::DiskFull(_))));
    cluster.call(0, Action::Delete { key: Bytes::from("k") }).unwrap();
}

#[test]
fn a_follower_takes_the_entries_of_an_append_that_it_has_room_for() {
    // Each needs twice its size, beyond a margin of 3 MiB.
    assert_eq!(admitted_entries(8, LogIndex(0)), 2);
}

#[test]
fn a_backlog_that_does_not_fit_leaves_room_for_other_shards() {
    assert_eq!(admitted_entries(8, LogIndex(2)), 2);
    assert_eq!(admitted_entries(8, LogIndex(20)), 0);
    assert_eq!(admitted_entries(20, LogIndex(20)), 2);
}

/// A member that was paused receives many appends at once.
#[test]
fn the_appends_of_one_turn_share_the_headroom() {
    let mut cluster = Cluster::with_free([500, 500, 60]);
    let admitted = [(); 3].map(|()| admit_entries(&mut cluster, LogIndex(0)));
    assert_eq!(admitted, [20, 8, 0]);
}

#[test]
fn a_prepared_transaction_is_owed_until_it_is_resolved() {
    let beyond_the_wal = |cluster: &Cluster| {
        let node = &cluster.members[0].node;
        node.view().owed_bytes() - node.wal.bytes()
    };
    let (mut cluster, _) = Cluster::in_doubt();
    assert!(beyond_the_wal(&cluster) > 0);

    cluster.net.loses = None;
    cluster.run(Duration::from_secs(5));
    assert_eq!(beyond_the_wal(&cluster), 0);
}

/// How many of 20 entries of 1 MiB a follower takes.
fn admitted_entries(free_mib: u64, commit: LogIndex) -> usize {
    admit_entries(&mut Cluster::with_free([500, 500, free_mib]), commit)
}

fn admit_entries(cluster: &mut Cluster, commit: LogIndex) -> usize {
    let entry = |index| Entry {
        index: LogIndex(index),
        term: Term(1),
        body: EntryBody::Data(Bytes::from(alloc::vec![0; 1 << 20])),
    };
    let entries = (1..=20).map(entry).collect();
    let mut append = Body::Append { prev_index: LogIndex(0), prev_term: Term(0), entries, commit };
    let node = &mut cluster.members[2].node;
    let is_admitted = node.space.admit_message(&mut append, None, &node.wal);
    let Body::Append { entries, .. } = append else { unreachable!() };
    assert_eq!(is_admitted, !entries.is_empty());
    entries.len()
}

#[test]
fn a_leader_without_room_writes_no_entry_for_a_session_or_a_refusal() {
    let mut cluster = Cluster::with_free([1; 3]);
    let before = cluster.last_index(0);
    // Only member 0 has a session.
    (0..2).for_each(|member| _ = cluster.submit(member, "p", put("new", "v")));
    cluster.run(Duration::from_secs(2));
    let leader = cluster.leaders(shard_of(b"p", 4))[0];
    assert_eq!(cluster.last_index(leader), before);
}

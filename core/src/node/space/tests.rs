use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::*;
use crate::encoding::encode;
use crate::ids::{LogIndex, MemberId, SegmentId, Seq, SessionId};
use crate::node::fixture::Is::{Absent, Defective, Free, Sound};
use crate::node::fixture::{Fixture, Is, MIB, SHARD, disk};
use crate::node::replicas::ApplyPace;
use crate::raft::{Effects, Flow};
use crate::shard::command::{Command, Item, Payload};
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::task::News;
use crate::shard::topic::job::command::{JobCommand, JobTarget};
use crate::shard::transaction::command::{Op, TransactionCommand, TxnId};
use crate::shard::{Allowance, PAYLOAD_VERSION, RewriteLimit, SpaceNews};
use crate::wal::Tail;
use crate::wire::health::Defect;

fn space_of(fixture: &Fixture) -> Space {
    let mut space = Space::default();
    if let Some((disk, _)) = fixture.members().disk_of(MemberId(1)) {
        space.on_measured(disk, &fixture.wal);
    }
    space
}

fn wal_of(mib: u64) -> Wal {
    Wal::new(&Tail { segments: Vec::from([(SegmentId(1), mib * MIB)]), ..Tail::default() }, MIB)
}

fn refused(member: &str, free_mib: u64) -> Verdict {
    Verdict::Refuse(Box::new(DiskFull { member: member.into(), disk: disk(free_mib) }))
}

#[test]
fn data_needs_a_connected_majority_with_room_and_a_deletion_does_not() {
    let (partition, key) = (Bytes::from("p"), Bytes::from("k"));
    let delete = encode(&Command::Delete { partition: partition.clone(), key: key.clone() });
    let put = encode(&Command::Put { partition, key, value: Bytes::from("v") });
    let table: [([Is; 3], Verdict, Verdict); 8] = [
        ([Sound, Sound, Sound], Verdict::Accept, Verdict::Accept),
        ([Sound, Sound, Free(10)], Verdict::Accept, Verdict::Accept),
        ([Sound, Free(200), Free(100)], refused("3", 100), Verdict::Accept),
        ([Sound, Absent, Free(200)], refused("3", 200), Verdict::Accept),
        ([Free(200), Sound, Sound], Verdict::Accept, Verdict::Accept),
        // A transfer will make room.
        ([Free(100), Sound, Sound], Verdict::Delay, Verdict::Accept),
        ([Free(9), Free(20), Free(30)], refused("1", 9), Verdict::Accept),
        // Not even a `Skip` fits.
        ([Free(7), Free(20), Free(30)], Verdict::Delay, Verdict::Delay),
    ];
    for (states, of_put, of_delete) in table {
        let fixture = Fixture::leader(states);
        let view = (fixture.members(), &fixture.wal, &fixture.replicas);
        for (command, expected) in [(&put, of_put), (&delete, of_delete)] {
            let mut command = Bytes::from(command.clone());
            let found = space_of(&fixture).admit(SHARD, &mut command, view);
            assert_eq!(found, (expected, false), "{states:?}");
        }
    }
}

fn evictable_put(value_bytes: usize) -> Bytes {
    let expiry = Expiry::After(Duration::from_secs(60)).evictable(64 * MIB);
    let value = Bytes::from(alloc::vec![0; value_bytes]);
    let command = KeyCommand::Put { key: Bytes::from("k"), value, expiry };
    encode(&Command::Key { partition: Bytes::from("p"), command }).into()
}

#[test]
fn large_evictable_keys_stop_before_small_ones_and_those_before_other_data() {
    let put = Command::<Bytes>::Put { partition: "p".into(), key: "k".into(), value: "v".into() };
    let commands = [evictable_put(8000), evictable_put(200), encode(&put).into()];
    // The number of these commands that are refused, for member 3 and its free MiB.
    let table: [([Is; 3], usize, u64); 8] = [
        ([Free(512), Free(512), Free(512)], 0, 0),
        ([Sound, Sound, Free(300)], 0, 0),
        ([Free(300), Sound, Sound], 0, 0),
        ([Sound, Free(511), Free(384)], 1, 384),
        ([Sound, Absent, Free(511)], 1, 511),
        ([Free(400), Sound, Free(300)], 1, 300),
        ([Free(383), Sound, Free(256)], 2, 256),
        ([Sound, Free(255), Free(200)], 3, 200),
    ];
    for (states, refusals, free) in table {
        let fixture = Fixture::leader(states);
        let view = (fixture.members(), &fixture.wal, &fixture.replicas);
        for (place, mut command) in commands.clone().into_iter().enumerate() {
            let expected = if place < refusals { refused("3", free) } else { Verdict::Accept };
            let found = space_of(&fixture).admit(SHARD, &mut command, view).0;
            assert_eq!(found, expected, "{states:?}: command {place}");
        }
    }
}

#[test]
fn evictable_keys_wait_only_for_a_compaction_that_frees_needed_room() {
    // The free space and the size of the WAL, in MiB. The lower floor is 384 MiB.
    let table =
        [(400, 100, Verdict::Delay), (900, 100, Verdict::Accept), (390, 10, Verdict::Accept)];
    for (free, wal_mib, expected) in table {
        let mut fixture = Fixture::leader([Free(free), Sound, Sound]);
        fixture.wal = wal_of(wal_mib);
        fixture.wal.request_compaction(0);
        let view = (fixture.members(), &fixture.wal, &fixture.replicas);
        let found = space_of(&fixture).admit(SHARD, &mut evictable_put(200), view).0;
        assert_eq!(found, expected, "{free} MiB free, {wal_mib} MiB in the WAL");
    }
}

#[test]
fn a_disk_is_reported_at_once_when_it_passes_a_floor_of_evictable_keys() {
    let (fixture, mut space) = (Fixture::leader([Sound; 3]), Space::default());
    let reports = [512, 511, 384, 383, 300, 384, 512, 900].map(|free| {
        space.on_measured(disk(free), &fixture.wal);
        space.on_turn(&fixture.wal).unwrap().has_new_level
    });
    assert_eq!(reports, [false, true, false, true, false, true, true, false]);
}

#[test]
fn a_follower_is_suspended_only_while_the_majority_can_spare_it() {
    let table = [
        ([Sound, Sound, Free(200)], Flow::Open),
        ([Sound, Sound, Free(100)], Flow::Snapshots),
        ([Sound, Sound, Free(50)], Flow::SmallSnapshots),
        ([Sound, Absent, Free(100)], Flow::Open),
        ([Sound, Free(100), Free(100)], Flow::Open),
        ([Defective(Defect::Damaged), Sound, Free(100)], Flow::Open),
    ];
    for (states, expected) in table {
        let fixture = Fixture::leader(states);
        let all = flows(fixture.members(), SHARD, fixture.group().raft.membership());
        assert!(all.contains(&(fixture.voter(3).id, expected)), "{states:?}: {all:?}");
    }
}

#[test]
fn a_leader_gives_way_if_a_majority_has_more_room() {
    let table = [
        ([Sound, Sound, Sound], false),
        ([Free(200), Sound, Sound], true),
        ([Free(200), Sound, Free(200)], false),
        ([Free(200), Sound, Absent], false),
        ([Free(100), Free(200), Free(200)], true),
    ];
    for (states, expected) in table {
        let fixture = Fixture::leader(states);
        let (group, members) = (fixture.group(), fixture.members());
        let found = space_of(&fixture).must_hand_over(SHARD, group, members, &fixture.wal);
        assert_eq!(found, expected, "{states:?}");
    }
}

#[test]
fn compactions_come_earlier_as_the_disk_fills() {
    // The free space and the growth of the WAL that causes a compaction, in MiB.
    for (free, step) in [(1000, 744), (260, 16), (20, 10), (1, 1)] {
        let fixture = Fixture::leader([Free(free), Sound, Sound]);
        let turn = Turn { compaction_bytes_min: step * MIB, has_new_level: free < 512 };
        assert_eq!(space_of(&fixture).on_turn(&fixture.wal), Some(turn), "{free}");
    }
}

/// A copy that cannot fit would otherwise cause a compaction after each measurement.
#[test]
fn a_compaction_is_repeated_for_the_log_of_a_damaged_replica_only_if_its_copy_may_fit() {
    // The log has 1 MiB of applied entries, and the sync may have written 40 MiB.
    let mut fixture = Fixture::leader_with([Sound; 3], &[alloc::vec![0; 1 << 20].into()]);
    fixture.wal = wal_of(40);
    let group = fixture.replicas.get_mut(&SHARD).unwrap();
    group.begin_applying(LogIndex(2), usize::MAX).unwrap();
    let report = (0, 0, News::default());
    group.on_applied(fixture.now, SHARD, LogIndex(2), Vec::new(), report, &mut Vec::new());
    group.raft.on_damaged(&mut Effects::default());
    for (free, is_repeated) in [(20, true), (1, false)] {
        let mut space = Space::default();
        space.on_measured(disk(free), &fixture.wal);
        space.on_turn(&fixture.wal);
        space.on_synced(&fixture.wal);
        assert_eq!(space.plan_copies(&fixture.replicas), 0);

        space.on_measured(disk(free), &fixture.wal);
        let turn = space.on_turn(&fixture.wal).unwrap();
        assert_eq!(turn.compaction_bytes_min == 0, is_repeated, "{free} MiB");
    }
}

#[test]
fn entries_have_an_allowance_while_a_disk_that_they_reach_is_tight() {
    let table = [
        ([Free(2000), Sound, Sound], None),
        ([Free(2000), Sound, Free(900)], Some(256 << 10)),
        ([Free(900), Sound, Free(200)], Some(0)),
        // The full follower is suspended.
        ([Free(2000), Sound, Free(100)], None),
    ];
    for (states, expected) in table {
        let fixture = Fixture::leader(states);
        let view = (fixture.members(), &fixture.wal, &fixture.replicas);
        let allowance = space_of(&fixture).ordinary_allowance(SHARD, view);
        assert_eq!(allowance.map(|it| it.bytes), expected, "{states:?}");
    }
}

#[test]
fn cancellations_in_flight_fit_into_a_quarter_of_the_spare_bytes() {
    // The disk has 12 MiB above half of its reserve, and a cancellation may write 1 MiB.
    let mut fixture = Fixture::leader([Sound, Sound, Free(140)]);
    fixture.replicas.get_mut(&SHARD).unwrap().set_allowance(Some(Allowance::new(0, false)));
    let mut space = space_of(&fixture);
    let view = (fixture.members(), &fixture.wal, &fixture.replicas);
    let command = JobCommand::Cancel(JobTarget::Ref("r".into()));
    let cancel = Command::<Bytes>::Job { topic: "t".into(), name: "q".into(), command };
    let mut cancel = Bytes::from(encode(&cancel));
    let mut verdict = |space: &mut Space| space.admit(SHARD, &mut cancel, view).0;
    for index in 1..=4 {
        assert_eq!(verdict(&mut space), Verdict::Accept, "cancellation {index}");
        space.on_cancellation_staged(SHARD, LogIndex(index));
    }
    assert_eq!(verdict(&mut space), Verdict::Delay);

    space.on_applied(fixture.now, (SHARD, LogIndex(1)), SpaceNews::default(), view);
    assert_eq!(verdict(&mut space), Verdict::Accept);
}

#[test]
fn a_follower_with_a_tight_disk_pauses_while_it_is_deep_in_debt() {
    let fixture = Fixture::follower([Free(900), Sound, Sound]);
    let (mut space, view) =
        (space_of(&fixture), (fixture.members(), &fixture.wal, &fixture.replicas));
    let pace = |space: &Space, seconds| {
        let now = fixture.now + Duration::from_secs(seconds);
        space.apply_pace(now, (SHARD, fixture.group()), fixture.members(), &fixture.wal)
    };
    assert_eq!(pace(&space, 0), ApplyPace::OneEntry);

    let news = SpaceNews { background_bytes: 400 * MIB, ..SpaceNews::default() };
    space.on_applied(fixture.now, (SHARD, LogIndex(1)), news, view);
    assert_eq!(
        [1, 2].map(|seconds| pace(&space, seconds)),
        [ApplyPace::Paused, ApplyPace::OneEntry]
    );
}

#[test]
fn a_leader_with_a_tight_disk_paces_only_the_entries_of_earlier_terms() {
    let table = [
        (Fixture::leader([Free(900), Sound, Sound]), [ApplyPace::Batches; 2]),
        (Fixture::successor([Free(9000), Sound, Sound]), [ApplyPace::Batches; 2]),
        (Fixture::successor([Free(900), Sound, Sound]), [ApplyPace::OneEntry, ApplyPace::Paused]),
    ];
    for (fixture, expected) in table {
        let (mut space, members) = (space_of(&fixture), fixture.members());
        let pace = |space: &Space| {
            space.apply_pace(fixture.now, (SHARD, fixture.group()), members, &fixture.wal)
        };
        let without_debt = pace(&space);

        let news = SpaceNews { background_bytes: 400 * MIB, ..SpaceNews::default() };
        let view = (members, &fixture.wal, &fixture.replicas);
        space.on_applied(fixture.now, (SHARD, LogIndex(1)), news, view);
        assert_eq!([without_debt, pace(&space)], expected);
    }
}

/// A leader with this many MiB free. After its no-op, it has committed an entry for each command.
fn with_entries(free_mib: u64, commands: &[Command<Bytes>], limit: RewriteLimit) -> Fixture {
    let entry = |command: &Command<Bytes>| {
        let (session, seq, command) = (SessionId(1), Seq(1), Bytes::from(encode(command)));
        let items = Vec::from([Item::Command { session, seq, first: seq, command }]);
        Payload { version: PAYLOAD_VERSION, stamp: 0, items }.encode_with_limits(0, None, limit)
    };
    let entries = Vec::from_iter(commands.iter().map(entry));
    Fixture::leader_with([Free(free_mib), Sound, Sound], &entries)
}

/// The number of the fixture's commands that a shard may apply.
fn cleared(space: &mut Space, fixture: &Fixture, id: GroupId) -> u64 {
    space.clear_entries((id, fixture.group()), ApplyPace::Batches, &fixture.wal).0 - 1
}

/// Applies the commands up to `count`, which write `news`. Returns the shards that resume.
fn apply(space: &mut Space, fixture: &mut Fixture, count: u64, news: SpaceNews) -> Vec<GroupId> {
    let index = LogIndex(count + 1);
    fixture.replicas.get_mut(&SHARD).unwrap().begin_applying(index, usize::MAX).unwrap();
    let view = (fixture.members(), &fixture.wal, &fixture.replicas);
    space.on_applied(fixture.now, (SHARD, index), news, view);
    space.resume_rewrites(&fixture.replicas, &fixture.wal)
}

fn expire() -> Command<Bytes> {
    Command::Key {
        partition: "p".into(),
        command: KeyCommand::expire("k".into(), None, Expiry::Never),
    }
}

fn delete() -> Command<Bytes> {
    Command::Delete { partition: "p".into(), key: "k".into() }
}

#[test]
fn changes_of_expiries_are_applied_only_as_far_as_their_values_must_fit() {
    // An entry may rewrite 24 MiB. The reserve is 256 MiB, and the floor 32 MiB.
    for (free, count) in
        [(90_000, 100), (2656, 100), (2655, 99), (304, 2), (303, 1), (56, 1), (55, 0)]
    {
        let fixture = with_entries(free, &alloc::vec![expire(); 100], RewriteLimit::NONE);
        assert_eq!(cleared(&mut space_of(&fixture), &fixture, SHARD), count, "{free} MiB");
    }
}

#[test]
fn other_entries_need_no_room_for_rewrites() {
    let fixture = with_entries(10, &[delete(), delete(), expire(), delete()], RewriteLimit::NONE);
    assert_eq!(cleared(&mut space_of(&fixture), &fixture, SHARD), 2);
}

#[test]
fn a_burst_of_rewrites_pauses_until_the_store_has_freed_the_old_values() {
    let mut fixture = with_entries(100, &alloc::vec![expire(); 3], RewriteLimit::NONE);
    let mut space = space_of(&fixture);
    let large = SpaceNews { excess_bytes: 24 * MIB, ..SpaceNews::default() };
    assert_eq!(cleared(&mut space, &fixture, SHARD), 1);
    assert_eq!(apply(&mut space, &mut fixture, 1, large), [SHARD]);
    assert_eq!(cleared(&mut space, &fixture, SHARD), 2);
    assert_eq!(apply(&mut space, &mut fixture, 2, large), []);
    assert_eq!(cleared(&mut space, &fixture, SHARD), 2);

    space.on_sync_begun();
    space.on_synced(&fixture.wal);
    assert_eq!(cleared(&mut space, &fixture, SHARD), 2);
    space.on_measured(disk(100), &fixture.wal);
    assert_eq!(cleared(&mut space, &fixture, SHARD), 3);
}

#[test]
fn shards_share_the_room_for_rewrites_in_turn() {
    let (fixture, other) = (with_entries(200, &[expire()], RewriteLimit::NONE), GroupId(2));
    let view = (fixture.members(), &fixture.wal, &fixture.replicas);
    let releases: [&dyn Fn(&mut Space); 2] = [
        &|space| space.on_applied(fixture.now, (other, LogIndex(2)), SpaceNews::default(), view),
        &|space| space.forget_dropped(&fixture.replicas),
    ];
    for release in releases {
        let mut space = space_of(&fixture);
        assert_eq!([other, SHARD].map(|id| cleared(&mut space, &fixture, id)), [1, 0]);

        release(&mut space);
        assert_eq!(space.resume_rewrites(&fixture.replicas, &fixture.wal), [SHARD]);
        assert_eq!([other, SHARD].map(|id| cleared(&mut space, &fixture, id)), [0, 1]);
    }
}

#[test]
fn a_commit_needs_room_only_if_a_prepared_participant_changes_an_expiry() {
    let txn = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };
    let resolve = |commits| Command::Transaction(TransactionCommand::Resolve { txn, commits });
    let prepare = |op| {
        Command::Transaction(TransactionCommand::Prepare { txn, patience: 1, ops: Vec::from([op]) })
    };
    let deletes = prepare(Op::Delete { partition: "p".into(), key: "k".into() });
    let expires = prepare(Op::expire(("p".into(), "k".into()), Expiry::Never));
    for (commands, count) in [
        ([deletes, resolve(true)], 2),
        ([expires.clone(), resolve(false)], 2),
        ([expires, resolve(true)], 1),
    ] {
        let fixture = with_entries(200, &commands, RewriteLimit::NONE);
        assert_eq!(cleared(&mut space_of(&fixture), &fixture, SHARD), count, "{commands:?}");
    }

    for (has_prepared_rewrites, count) in [(false, 1), (true, 0)] {
        let mut fixture = with_entries(40, &[resolve(true)], RewriteLimit::NONE);
        let group = fixture.replicas.get_mut(&SHARD).unwrap();
        group.begin_applying(LogIndex(1), usize::MAX).unwrap();
        let space = SpaceNews { has_prepared_rewrites, ..SpaceNews::default() };
        let report = (0, 0, News { space, ..News::default() });
        group.on_applied(fixture.now, SHARD, LogIndex(1), Vec::new(), report, &mut Vec::new());
        assert_eq!(cleared(&mut space_of(&fixture), &fixture, SHARD), count);
    }
}

#[test]
fn a_leader_limits_rewrites_to_what_the_smallest_disk_can_apply() {
    let mut fixture = Fixture::leader([Free(10), Sound, Sound]);
    assert_eq!(rewrite_limit(fixture.members(), fixture.group()), RewriteLimit::NONE);

    // Member 3 has a reserve of 16 MiB, and is about to become critical.
    let small = DiskSpace::new(8 * MIB, 96 * MIB);
    let timers = &fixture.config.timers;
    fixture.peers.on_disk_report(fixture.now, MemberId(3), (small, DiskLevel::Full), timers);
    let limit = rewrite_limit(fixture.members(), fixture.group());
    assert_eq!(limit, RewriteLimit(4 * MIB));

    for (limit, count) in [(limit, 1), (RewriteLimit::NONE, 0)] {
        let (fixture, mut space) = (with_entries(0, &[expire()], limit), Space::default());
        space.on_measured(small, &fixture.wal);
        assert_eq!(cleared(&mut space, &fixture, SHARD), count);
    }
}

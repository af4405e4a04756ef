//! The rules of `clock.rs`, and the reads that wait for the time.

use alloc::format;

use super::timed::{START_MS, Timed, get_of, put_with, seconds};
use super::*;
use crate::ids::Epoch;
use crate::shard::kv::command::Expiry;
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, Want};
use crate::shard::state::{Meta, State};
use crate::shard::transaction::Chore;
use crate::shard::transaction::command::{Op, TransactionCommand};

const HOUR: u64 = 3600;
const DAY: i64 = 86_400;
const YEAR: i64 = 365 * DAY;
const WAITS: [StoreDone; 1] = [StoreDone::Locked { read: ReadId(1) }];

/// A shard whose key `k` has a TTL of an hour.
fn with_key(version: u8) -> Timed {
    let mut timed = Timed::new(version);
    timed.apply(put_with("k", 1, seconds(HOUR)));
    timed
}

fn left_after_election(timed: &mut Timed, seconds: i64) -> Option<u64> {
    timed.elect(seconds);
    timed.tick();
    timed.left("k")
}

#[test]
fn a_ttl_counts_stops_and_the_time_since_the_last_entry() {
    let mut timed = with_key(11);
    timed.pass(10);
    timed.tick();
    assert_eq!(left_after_election(&mut timed, 90), Some(HOUR - 100));
    assert_eq!(timed.news.due, Some((HOUR - 90) * SECOND), "in shard time");
    assert_eq!(left_after_election(&mut timed, 3501), None);
}

#[test]
fn before_format_11_no_time_is_missed_and_its_first_entry_credits_nothing() {
    let mut timed = with_key(9);
    assert_eq!(left_after_election(&mut timed, 100), Some(HOUR));
    timed.shard.version = 11;
    assert_eq!(left_after_election(&mut timed, 100), Some(HOUR));
    assert_eq!(left_after_election(&mut timed, 100), Some(HOUR - 100));
}

#[test]
fn a_jump_under_one_leader_changes_nothing() {
    let mut timed = with_key(11);
    for wall_ms in [START_MS + 7_200_000, START_MS - 7_200_000, 0, u64::MAX, START_MS] {
        timed.wall_ms = wall_ms;
        timed.tick();
        assert_eq!(timed.left("k"), Some(HOUR));
    }
    assert_eq!(left_after_election(&mut timed, 5), Some(HOUR - 5));
}

#[test]
fn a_clock_that_is_ahead_costs_its_error_once() {
    let mut timed = with_key(11);
    assert_eq!(left_after_election(&mut timed, 600), Some(HOUR - 600));
    for round in 1..=5 {
        left_after_election(&mut timed, -600);
        timed.pass(30);
        timed.tick();
        assert_eq!(left_after_election(&mut timed, 600), Some(HOUR - 600 - round * 30));
    }
}

#[test]
fn after_a_wrong_clock_stops_are_counted_beyond_its_error() {
    let mut timed = with_key(11);
    left_after_election(&mut timed, 600);
    left_after_election(&mut timed, -600);
    assert_eq!(left_after_election(&mut timed, 500), Some(HOUR - 600));
    assert_eq!(left_after_election(&mut timed, 500), Some(HOUR - 1000));
}

#[test]
fn no_clock_leaves_later_ttls_without_room() {
    for version in [11, 12] {
        let mut timed = with_key(version);
        for _ in 0..80 {
            for wall_ms in [u64::MAX, START_MS] {
                timed.wall_ms = wall_ms;
                left_after_election(&mut timed, 0);
            }
        }
        timed.apply(put_with("k", 1, seconds(HOUR)));
        assert_eq!(timed.left("k"), Some(HOUR));
    }
}

#[test]
fn from_format_12_on_a_clock_that_is_behind_costs_nothing_however_often_it_leads() {
    for error in [DAY / 2, DAY + 60, 2 * DAY, 50 * YEAR] {
        let mut timed = with_key(12);
        for _ in 0..3 {
            assert_eq!(left_after_election(&mut timed, -error), Some(HOUR));
            assert_eq!(left_after_election(&mut timed, error), Some(HOUR));
        }
        assert_eq!(left_after_election(&mut timed, 100), Some(HOUR - 100), "stops count again");
    }
    let mut timed = with_key(11);
    left_after_election(&mut timed, -YEAR);
    assert_eq!(left_after_election(&mut timed, YEAR), None, "format 11 is frozen");
}

#[test]
fn a_jump_back_under_one_leader_costs_nothing_with_or_without_an_entry_after_it() {
    for has_entry in [false, true] {
        let mut timed = with_key(12);
        timed.wall_ms -= YEAR.unsigned_abs() * 1000;
        timed.tick();
        timed.wall_ms = START_MS;
        if has_entry {
            timed.tick();
        }
        assert_eq!(left_after_election(&mut timed, 0), Some(HOUR));
        assert_eq!(left_after_election(&mut timed, 100), Some(HOUR - 100));
    }
}

#[test]
fn a_stop_under_a_setback_counts_once_and_up_to_a_day() {
    let mut timed = with_key(12);
    left_after_election(&mut timed, -YEAR);
    assert_eq!(left_after_election(&mut timed, 100), Some(HOUR - 100));
    assert_eq!(left_after_election(&mut timed, YEAR - 50), Some(HOUR - 100));
    assert_eq!(left_after_election(&mut timed, 60), Some(HOUR - 110));

    let mut timed = Timed::new(12);
    timed.wall_ms += 10 * YEAR.unsigned_abs() * 1000;
    timed.tick();
    timed.elect(-10 * YEAR);
    timed.apply(put_with("k", 1, seconds(100 * HOUR)));
    assert_eq!(left_after_election(&mut timed, 3600), Some(99 * HOUR));
    assert_eq!(left_after_election(&mut timed, 3 * DAY), Some(75 * HOUR));
}

#[test]
fn a_clock_that_returns_in_steps_ends_its_setback() {
    let mut timed = with_key(12);
    left_after_election(&mut timed, -YEAR);
    for _ in 0..5 {
        timed.wall_ms += YEAR.unsigned_abs() * 1000 / 5;
        timed.tick();
    }
    timed.apply(put_with("k", 1, seconds(100 * HOUR)));
    assert_eq!(left_after_election(&mut timed, 3 * DAY), Some(28 * HOUR));
}

#[test]
fn a_lease_gets_no_missed_time() {
    let mut timed = Timed::new(11);
    let acquire = Acquire {
        name: Bytes::new(),
        holder: bytes("h"),
        want: Want::Life,
        lease: 10 * SECOND,
        waits: true,
        value: Bytes::new(),
    };
    timed.apply(Command::Semaphore(SemaphoreCommand::Acquire(acquire)));
    timed.elect(100);
    assert!(!timed.news.is_expiring, "nothing depends on the gap");
    timed.tick();
    assert_eq!(timed.news.due, Some(10 * SECOND));
}

#[test]
fn reads_of_ttls_wait_for_the_first_entry_of_a_leader() {
    let mut timed = with_key(11);
    timed.apply(put("lasting", "v"));
    timed.elect(7200);
    assert!(timed.news.is_expiring, "the leader must write an entry");
    assert_eq!(reported(&timed.read(get_of("lasting"))).len(), 1);
    assert!(timed.has("k"), "a local read may be stale");
    assert_eq!(timed.read(get_of("k")), WAITS);

    timed.tick();
    assert_eq!(timed.reads, [(1, Answer::Value(None))]);
    assert!(!timed.news.is_expiring);

    let mut timed = with_key(11);
    timed.elect(7200);
    assert_eq!(timed.read(scan_of("", None, false, 9, 1)), WAITS);
}

#[test]
fn a_leader_that_was_paused_returns_no_overdue_key() {
    let mut timed = with_key(11);
    timed.apply(put_with("later", 1, seconds(2 * HOUR)));
    timed.pass(HOUR + 1);
    assert_eq!(reported(&timed.read(get_of("k"))).len(), 1);
    timed.pass(1);
    for query in [get_of("later"), scan_of("l", None, false, 9, 1)] {
        assert_eq!(reported(&timed.read(query)).len(), 1, "other keys need no entry");
    }
    assert_eq!(timed.read(get_of("k")), WAITS);
    timed.tick();
    assert_eq!(timed.reads, [(1, Answer::Value(None))]);
}

#[test]
fn a_follower_of_a_paused_leader_goes_by_its_wall_clock() {
    let mut timed = with_key(11);
    timed.wall_ms += (HOUR + 1) * 1000;
    assert_eq!(reported(&timed.read(get_of("k"))).len(), 1);
    timed.wall_ms += 1;
    assert_eq!(timed.read(get_of("k")), WAITS);
}

#[test]
fn a_due_key_that_a_get_awaits_is_removed_before_the_others() {
    let mut timed = Timed::new(9);
    let put = |n| put_with(&format!("{n:04}"), 1, Expiry::At(START_MS + 1000));
    timed.apply_all(&Vec::from_iter((0..7000).map(put)));
    timed.pass(1);
    assert_eq!(timed.read(get_of("6999")), WAITS);
    timed.tick();
    let (partition, key) = (bytes("p"), bytes("6999"));
    let task = Chore::Expire { partition: partition.clone(), keys: vec![key.clone()] };
    assert_eq!(timed.news.transactions.chores, [task]);

    let ops = vec![Op::Expect { partition, key, expect: Expect::Revision(Revision(0)) }];
    timed.apply(Command::Transaction(TransactionCommand::Transact { ops }));
    assert_eq!(timed.reads, [(1, Answer::Value(None))]);
    assert!(timed.has("6998"));
}

#[test]
fn the_stored_clock_is_frozen() {
    let mut meta = State::new(GroupId(2), Epoch(1), membership(1)).meta;
    let before = meta.encode();
    let payload = Payload::<Bytes> { version: 11, stamp: 0, items: Vec::new() };
    meta.advance(Term(1), &payload, 1);
    meta.advance(Term(3), &payload, 2);

    let clock = [0xc0, 0x84, 0x3d, 0x80, 0x89, 0x7a, 3]; // 1 ms missed, at 2 ms, in term 3
    assert_eq!(meta.encode(), [&[11], &before[1..], &clock].concat());
    assert_eq!(Meta::decode(&meta.encode()), Ok(meta));
    assert!(Meta::decode(&[&[11], &before[1..]].concat()).is_err(), "without the clock");
}

#[test]
fn the_setback_follows_the_stored_clock() {
    let mut meta = State::new(GroupId(2), Epoch(1), membership(1)).meta;
    let before = meta.encode();
    let payload = Payload::<Bytes> { version: 12, stamp: 0, items: Vec::new() };
    meta.advance(Term(1), &payload, 100_000_001);
    meta.advance(Term(3), &payload, 1);

    let clock = [0, 0xc0, 0x84, 0x3d, 3]; // nothing missed, at 1 ms, in term 3
    let setback = [0x80, 0x80, 0xe9, 0x83, 0xb1, 0xde, 0x16]; // 100,000 s
    assert_eq!(meta.encode(), [&[12], &before[1..], &clock, &setback].concat());
    assert_eq!(Meta::decode(&meta.encode()), Ok(meta));
    assert!(Meta::decode(&[&[12], &before[1..], &clock].concat()).is_err(), "without it");
}

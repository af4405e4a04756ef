//! The time between a backup and its restore.

use alloc::vec;
use core::time::Duration;

use super::timed::{START_MS, Timed, put_with, seconds};
use super::*;
use crate::ids::MemberId;
use crate::ordered::OrdMap;
use crate::registry::genesis::{Founder, Genesis};
use crate::shard::backup::{Found, Piece, Resharder, restore_shards};
use crate::shard::kv::command::Expiry;
use crate::shard::state::State;
use crate::store::{Store, WriteBatch};

const HOUR: u64 = 3600;
const YEAR: i64 = 365 * 86_400;

/// The backup of a shard whose key has an hour left, after takeovers by clocks this far ahead.
fn backup(version: u8, takeovers: &[i64]) -> Piece {
    let mut timed = Timed::new(version);
    timed.apply(put_with("k", 1, seconds(HOUR)));
    for &seconds in takeovers {
        timed.elect(seconds);
        timed.tick();
    }
    let state = timed.shard.state();
    Piece::of_shard(timed.shard.worker.store(), &state).unwrap()
}

/// The seconds that the key has left after a restore and the first entry, which have these clocks.
fn left(piece: &Piece, reshards: bool, [restored, started]: [i64; 2]) -> Option<u64> {
    let wall_ms = |seconds: i64| START_MS.saturating_add_signed(seconds * 1000);
    let mut store = MemoryStore::new();
    if reshards {
        let mut resharder = Resharder::new(1, 1, wall_ms(restored)).unwrap();
        store.write(resharder.batch(piece).unwrap()).unwrap();
        store.write(resharder.finish()).unwrap();
    } else {
        let writes = piece.writes().map(|(key, value)| (key, Some(value))).collect();
        store.write(WriteBatch { writes, whole: true }).unwrap();
    }
    let members = vec![Founder { id: MemberId(1), name: "a".into(), address: "".into(), birth: 1 }];
    let (cluster, name) = Default::default();
    let genesis = Genesis { cluster, name, members, shards: 1, replication: 1 };
    let settled = restore_shards(&mut store, &genesis, OrdMap::new(), wall_ms(restored)).unwrap();

    let mut state = State::load(&store, GROUP, settled[0].state.epoch).unwrap();
    let (version, stamp) = (state.meta.version, state.meta.stamp);
    let payload = Payload::<Bytes> { version, stamp, items: Vec::new() };
    state.meta.advance(Term(2), &payload, wall_ms(started));
    Some(state.endings.due()?.checked_sub(state.real_time())? / SECOND)
}

#[test]
fn a_restore_counts_the_time_since_the_backup_once() {
    for (version, reshards) in [(11, false), (11, true), (12, false), (12, true)] {
        let piece = backup(version, &[]);
        assert_eq!(left(&piece, reshards, [100, 160]), Some(HOUR - 160));
        assert_eq!(left(&piece, reshards, [3601, 3601]), None);
        assert_eq!(left(&piece, reshards, [-YEAR, 160]), Some(HOUR - 160), "a clock is behind");
    }
}

#[test]
fn without_a_wall_time_or_with_a_setback_the_remaining_time_stays() {
    for piece in [backup(9, &[]), backup(12, &[-YEAR])] {
        for reshards in [false, true] {
            assert_eq!(left(&piece, reshards, [100, 160]), Some(HOUR));
        }
        assert_eq!(piece.restored_expiry(Duration::from_secs(HOUR)), seconds(HOUR));
    }
}

#[test]
fn a_restored_partition_gets_dates_from_the_clock_of_its_shard() {
    let piece = backup(12, &[100]);
    let Some(Found::End { left, .. }) = piece.found().last() else { panic!("no expiry") };
    assert_eq!(piece.restored_expiry(left), Expiry::At(START_MS + HOUR * 1000));
    assert_eq!(piece.restored_expiry(Duration::ZERO), seconds(0), "an ephemeral key");
}

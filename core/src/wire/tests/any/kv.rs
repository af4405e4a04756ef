//! Strategies for the key-value messages since version 6. Each builds all variants and picks one.

use core::time::Duration;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::topic::one_of;
use super::{changed, data, number, revision, term};
use crate::extensions::Extensions;
use crate::shard::command::{Answer, Outcome, Page, Query};
use crate::shard::expiries::{Expiries, ExpiringAnswer, ExpiringKeys, KeyEnd, ShardClocks};
use crate::shard::kv::command::KeyError;
use crate::shard::kv::query::{KeyAnswer, KeyQuery, Ttl};

pub(super) fn outcome() -> BoxedStrategy<Outcome> {
    one_of((any::<i64>(), revision()).prop_map(|(value, revision)| {
        [
            Outcome::Incremented { value, revision },
            Outcome::KeyRefused(KeyError::NotAnInteger),
            Outcome::KeyRefused(KeyError::Overflow),
            Outcome::KeyRefused(KeyError::TooLarge),
        ]
    }))
}

pub(super) fn query() -> BoxedStrategy<Query> {
    let parts = (data(), data(), option::of(data()), vec(data(), 0..3), any::<u32>());
    one_of(parts.prop_map(|(partition, from, to, keys, limit)| {
        [
            KeyQuery::Ttl { key: from.clone() },
            KeyQuery::Many { keys: keys.clone() },
            KeyQuery::Expiring { keys, extensions: Extensions::default() },
            KeyQuery::Keys { from: from.clone(), to, limit },
            KeyQuery::Partitions { from, limit },
        ]
        .map(|query| Query::Key { partition: partition.clone(), query: query.into() })
    }))
}

pub(super) fn answer() -> BoxedStrategy<Answer> {
    let ttl = |left| [Ttl::Never, Ttl::Left(Duration::from_nanos(left)), Ttl::WhileUp];
    let (ttl, values) =
        (one_of(number().prop_map(ttl)), vec(option::of((data(), revision())), 0..3));
    let parts = (option::of(ttl), number(), values, vec(data(), 0..3), option::of(data()));
    one_of(parts.prop_map(|(ttl, stamp, values, names, next)| {
        [
            KeyAnswer::Ttl { ttl, stamp },
            KeyAnswer::Values(values),
            KeyAnswer::TooLarge,
            KeyAnswer::Names { names, next },
            KeyAnswer::EvictableTtl {
                left: Duration::from_nanos(stamp),
                stamp,
                extensions: Extensions::default(),
            },
        ]
        .map(|answer| Answer::Key(answer.into()))
    }))
}

pub(super) fn expiring() -> BoxedStrategy<Answer> {
    let values = vec(option::of((data(), revision())), 0..3);
    let (items, changes) = (vec((data(), data(), revision()), 0..3), vec(changed(), 0..3));
    let parts = (values, items, changes, any::<bool>(), revision(), expiries());
    one_of(parts.prop_map(|(values, items, changes, more, revision, expiries)| {
        [
            ExpiringKeys::Values(values),
            ExpiringKeys::Page(Page { items, more, revision }),
            ExpiringKeys::Changes { changes, upto: revision },
        ]
        .map(|keys| {
            let (expiries, extensions) = (expiries.clone(), Extensions::default());
            Answer::Expiring(ExpiringAnswer { keys, expiries, extensions }.into())
        })
    }))
}

fn expiries() -> BoxedStrategy<Expiries> {
    let end = |time| [KeyEnd::RealTime(time), KeyEnd::WallClock(time), KeyEnd::Ephemeral];
    let clocks = (term(), number(), number(), any::<[bool; 2]>()).prop_map(
        |(term, real_time, wall_ms, [is_leader, lacks_missed_time])| ShardClocks {
            term,
            real_time,
            wall_ms,
            is_leader,
            lacks_missed_time,
        },
    );
    let parts = (vec((number(), one_of(number().prop_map(end))), 0..3), revision(), clocks);
    parts.prop_map(|(ends, revision, clocks)| Expiries { ends, revision, clocks }).boxed()
}

//! The messages of version 11.

use super::*;
use crate::extensions::Extensions;
use crate::shard::expiries::{Expiries, ExpiringAnswer, ExpiringKeys, KeyEnd, ShardClocks};
use crate::shard::kv::query::KeyQuery;

pub(super) fn all() -> Vec<Golden> {
    let query = KeyQuery::Expiring { keys: vec![b(b"k")], extensions: Extensions::default() };
    let page =
        Page { items: vec![(b(b"k"), b(b"v"), Revision(5))], more: true, revision: Revision(6) };
    let changes = vec![Changed { revision: Revision(5), key: b(b"k"), value: Some(b(b"v")) }];
    vec![
        (
            "ask expiring",
            ask(Query::Key { partition: b(b"p"), query: query.into() }),
            "0dc801030a01700401016b0001",
        ),
        (
            "expiring values",
            expiring(ExpiringKeys::Values(vec![Some((b(b"v"), Revision(5)))]), KeyEnd::Ephemeral),
            "0ec801000c000101017605010002070209ac02010000",
        ),
        (
            "expiring page",
            expiring(ExpiringKeys::Page(page), KeyEnd::RealTime(10)),
            "0ec801000c0101016b01760501060100000a070209ac02010000",
        ),
        (
            "expiring changes",
            expiring(ExpiringKeys::Changes { changes, upto: Revision(6) }, KeyEnd::WallClock(301)),
            "0ec801000c020105016b01017606010001ad02070209ac02010000",
        ),
    ]
}

fn expiring(keys: ExpiringKeys, end: KeyEnd) -> Message {
    let clocks = ShardClocks {
        term: Term(2),
        real_time: 9,
        wall_ms: 300,
        is_leader: true,
        lacks_missed_time: false,
    };
    let expiries = Expiries { ends: vec![(0, end)], revision: Revision(7), clocks };
    let extensions = Extensions::default();
    answer(Answer::Expiring(ExpiringAnswer { keys, expiries, extensions }.into()))
}

//! The rules that no run of the simulator reaches. Its suite `read-cache` checks the others.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::vec;
use core::cell::{Cell, RefCell};
use core::time::Duration;

use bytes::Bytes;

use super::*;
use crate::call::{Consistency, KeyAction};
use crate::ids::Revision;
use crate::ordered::OrdMap;
use crate::shard::expiries::{Expiries, KeyEnd, ShardClocks};
use crate::shard::kv::query::{Lifetime, Ttl};
use crate::time::Instant;

/// All keys have this counter.
#[derive(Clone, Default)]
struct OneCounter(Rc<Cell<u64>>);

impl Table for OneCounter {
    fn is_alive(&self) -> bool {
        true
    }

    fn generation(&self) -> u64 {
        1
    }

    fn counter(&self, _: KeyHash) -> u64 {
        self.0.get()
    }
}

#[derive(Default)]
struct Map(RefCell<OrdMap<KeyHash, Arc<Entry<OneCounter>>>>);

impl Entries for Map {
    type Table = OneCounter;

    fn get(&self, key: KeyHash) -> Option<Arc<Entry<OneCounter>>> {
        self.0.borrow().get(&key).cloned()
    }

    fn insert(&self, key: KeyHash, entry: Arc<Entry<OneCounter>>) {
        self.0.borrow_mut().insert(key, entry);
    }
}

fn at(ms: u64) -> Now {
    Now { instant: Instant(ms * 1_000_000), wall_ms: 5000 + ms }
}

fn cache() -> ReadCache<Map> {
    let limits = Limits { cache_bytes: 64 << 10, batch_bytes: 1024, ..Limits::default() };
    ReadCache::new(Map::default(), &limits)
}

/// Lets a get of the key `k` miss from time 0 until `ended`.
fn fill(cache: &ReadCache<Map>, value: Bytes, expiries: Expiries, ended: Now) {
    let mut get = Action::Get { key: "k".into(), consistency: Consistency::Linearizable };
    let miss = cache.begin_read(OneCounter::default(), (b"p", &mut get), at(0)).unwrap();
    assert_eq!(get, Action::Key(KeyAction::GetExpiring { keys: vec!["k".into()] }));
    let found = Some((value, Revision(7)));
    let (values, expiries) = (vec![found.clone()], Box::new(expiries));
    let reply = Reply::Expiring { values, expiries, evictable: vec![], budget: None };
    assert_eq!(cache.end_read(miss, reply, ended), Reply::Value(found));
}

fn ttl(cache: &ReadCache<Map>, now: Now) -> Option<Reply> {
    cache.lookup(b"p", &KeyRead::Ttl(&"k"), || now)
}

fn lasts(ttl: Ttl, is_evictable: bool) -> Reply {
    Reply::Ttl(Some(Lifetime { ttl, is_evictable }))
}

fn in_a_second(clocks: ShardClocks) -> Expiries {
    Expiries { ends: vec![(0, KeyEnd::RealTime(1_000_000_000))], clocks, ..Expiries::default() }
}

#[test]
fn the_counter_of_a_key_is_frozen() {
    assert_eq!(KeyHash::of(b"sessions", b"42").counter(), 0x242b);
}

#[test]
fn a_ttl_counts_from_the_sending_of_a_prompt_read_by_a_leader_with_all_its_time() {
    let (cache, leader) = (cache(), ShardClocks { is_leader: true, ..ShardClocks::default() });
    fill(&cache, "v".into(), in_a_second(leader), at(51));
    fill(&cache, "v".into(), in_a_second(ShardClocks::default()), at(1));
    fill(&cache, "v".into(), in_a_second(ShardClocks { lacks_missed_time: true, ..leader }), at(1));
    assert_eq!(ttl(&cache, at(100)), None);

    fill(&cache, "v".into(), in_a_second(leader), at(50));
    let left = Ttl::Left(Duration::from_millis(900));
    assert_eq!(ttl(&cache, at(100)), Some(lasts(left, false)));
    assert_eq!(ttl(&cache, at(995)), None);
}

#[test]
fn a_key_that_ends_in_many_centuries_hits_only_with_its_value() {
    let (cache, clocks) = (cache(), ShardClocks { is_leader: true, ..ShardClocks::default() });
    let ends = vec![(0, KeyEnd::WallClock(32_000_000_000_000))];
    fill(&cache, "v".into(), Expiries { ends, clocks, ..Expiries::default() }, at(1));
    assert!(cache.lookup(b"p", &KeyRead::Value(&"k"), || at(2)).is_some());
    assert_eq!(ttl(&cache, at(2)), None);
}

#[test]
fn a_large_value_is_not_kept() {
    let cache = cache();
    fill(&cache, vec![0; 1025].into(), Expiries::default(), at(1));
    assert_eq!(ttl(&cache, at(2)), None);
    fill(&cache, vec![0; 1024].into(), Expiries::default(), at(1));
    assert_eq!(ttl(&cache, at(2)), Some(lasts(Ttl::Never, false)));
}

#[test]
fn a_read_of_a_ttl_does_not_answer_a_get() {
    let (cache, mut read) = (cache(), Action::Key(KeyAction::Ttl { key: "k".into() }));
    let miss = cache.begin_read(OneCounter::default(), (b"p", &mut read), at(0)).unwrap();
    let reply = cache.end_read(miss, lasts(Ttl::Never, false), at(1));
    assert_eq!(ttl(&cache, at(2)), Some(reply));
    assert_eq!(cache.lookup(b"p", &KeyRead::Value(&"k"), || at(2)), None);
}

#[test]
fn a_get_and_a_read_of_a_ttl_both_keep_whether_the_key_is_evictable() {
    let left = |ms| lasts(Ttl::Left(Duration::from_millis(ms)), true);
    let expiries = in_a_second(ShardClocks { is_leader: true, ..ShardClocks::default() }).into();
    let values = vec![Some(("v".into(), Revision(7)))];
    let got = Reply::Expiring { values, expiries, evictable: vec![0], budget: None };
    let get = KeyAction::GetMany { keys: vec!["k".into()] };
    for (read, reply) in [(get, got), (KeyAction::Ttl { key: "k".into() }, left(1000))] {
        let (cache, mut read) = (cache(), Action::Key(read));
        let miss = cache.begin_read(OneCounter::default(), (b"p", &mut read), at(0)).unwrap();
        cache.end_read(miss, reply, at(1));
        assert_eq!(ttl(&cache, at(100)), Some(left(900)));
    }
}

#[test]
fn a_get_that_the_node_would_refuse_neither_hits_nor_changes() {
    let cache = cache();
    fill(&cache, "v".into(), Expiries::default(), at(1));
    let hits = |count| cache.lookup(b"p", &KeyRead::Values(&vec!["k"; count]), || at(2)).is_some();
    assert_eq!([0, 1024, 1025].map(hits), [false, true, false]);

    let long = Action::Get { key: vec![0; 1025].into(), consistency: Consistency::Linearizable };
    let mut sent = long.clone();
    assert!(cache.begin_read(OneCounter::default(), (b"p", &mut sent), at(0)).is_none());
    assert_eq!(sent, long);
}

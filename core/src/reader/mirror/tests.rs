use alloc::string::String;
use alloc::{format, vec};

use super::*;
use crate::ids::{CursorId, Term};
use crate::shard::command::Page;
use crate::time::nanos;

/// A reader whose calls the test answers by hand.
struct Fixture {
    reader: MirrorReader,
    now: Instant,
    /// The ids of the latest call of each sequence.
    watching: u64,
    reading: u64,
    timing: u64,
}

impl Fixture {
    fn new(max_bytes: u64) -> Self {
        let reader = MirrorReader::new(Bytes::new(), None, max_bytes, Some(SECOND * 3));
        Self { reader, now: Instant(0), watching: 0, reading: 0, timing: 0 }
    }

    /// Has `a` at revision 1, and a long poll in flight.
    fn loaded() -> Self {
        let mut this = Self::new(1000);
        assert_eq!(this.calls(), ["open"]);
        this.watched(changes(&[], 1)).unwrap();
        assert_eq!(this.calls(), ["watch 1", "scan"]);
        this.read(page(&[("a", 1)], 1, None)).unwrap();
        assert_eq!((this.state(), this.calls()), ("a=1 at 1".into(), vec![]));
        this
    }

    fn calls(&mut self) -> Vec<String> {
        let mut names = Vec::new();
        while let Some(MirrorCall { id, action, .. }) = self.reader.poll(self.now) {
            let (slot, name) = match action {
                Action::Watch { after: Some(after), limit: WatchLimit::CatchUp, .. } => {
                    (&mut self.reading, format!("catch up {}", after.0))
                }
                Action::Watch { after: Some(after), .. } => {
                    (&mut self.watching, format!("watch {}", after.0))
                }
                Action::Watch { after: None, .. } => (&mut self.watching, "open".into()),
                Action::Key(KeyAction::Keys { limit: 1, .. }) => {
                    (&mut self.reading, "confirm".into())
                }
                Action::Scan { from, to: Some(to), .. } if from == to => {
                    (&mut self.reading, "revision".into())
                }
                Action::Key(KeyAction::GetExpiring { .. }) => (&mut self.timing, "clocks".into()),
                Action::Scan { .. } => (&mut self.reading, "scan".into()),
                Action::ScanNext { .. } => (&mut self.reading, "next".into()),
                Action::ScanClose { cursor } => (&mut 0, format!("close {}", cursor.0)),
                other => panic!("{other:?}"),
            };
            *slot = id;
            names.push(name);
        }
        names
    }

    fn watched(&mut self, reply: Reply) -> Result<(), MirrorEnd> {
        self.reader.on_reply(self.now, self.watching, reply)
    }

    fn read(&mut self, reply: Reply) -> Result<(), MirrorEnd> {
        self.reader.on_reply(self.now, self.reading, reply)
    }

    fn timed(&mut self, clocks: ShardClocks) {
        let expiries = Box::new(Expiries { clocks, ..Expiries::default() });
        let reply =
            Reply::Expiring { values: Vec::new(), expiries, evictable: Vec::new(), budget: None };
        self.reader.on_reply(self.now, self.timing, reply).unwrap();
    }

    /// Has also `b`, which a response with these clocks has delivered, and a call of each sequence
    /// but the confirmations in flight.
    fn with_expiring(end: KeyEnd, clocks: ShardClocks) -> Self {
        let mut this = Self::loaded();
        this.watched(expiring(changes(&[("b", 2)], 2), &[(0, end)], 2, clocks)).unwrap();
        assert_eq!(this.calls(), ["watch 2", "clocks"]);
        this
    }

    /// The first whole second, by the mirror's clock, at which `b` is hidden.
    fn hidden_at(&self) -> Option<u32> {
        let copy = self.copy();
        (0..1000).find(|second| {
            let now = Instant(0) + SECOND * *second;
            let is_hidden = copy.get(b"b", || now).is_none();
            let shown = copy.page((&[], None), false, 9, now).len();
            assert_eq!([copy.count(now), shown], [2 - usize::from(is_hidden); 2]);
            is_hidden
        })
    }

    /// Answers both reads of a confirmation that has begun.
    fn confirm_at(&mut self, revision: u64) {
        self.read(NAMES).unwrap();
        assert_eq!(self.calls(), ["revision"]);
        self.read(page(&[], revision, None)).unwrap();
    }

    fn copy(&self) -> MirrorCopy {
        self.reader.copy().unwrap()
    }

    fn state(&self) -> String {
        let items = self.copy().page((&[], None), false, 100, self.now).into_iter();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let items = items.map(|(key, value, _)| format!("{}={} ", text(&key), text(&value)));
        format!("{}at {}", items.collect::<String>(), self.copy().revision.0)
    }
}

/// Each value is the revision of its write.
fn page(items: &[(&'static str, u64)], revision: u64, cursor: Option<u64>) -> Reply {
    let item =
        |&(key, at): &(&'static str, u64)| (key.into(), format!("{at}").into(), Revision(at));
    let items = items.iter().map(item).collect();
    let page = Page { items, more: cursor.is_some(), revision: Revision(revision) };
    Reply::Page { page, cursor: cursor.map(CursorId), age: None, expiries: None }
}

/// A key that begins with `-` is removed.
fn changes(keys: &[(&'static str, u64)], upto: u64) -> Reply {
    let changed = |&(key, at): &(&'static str, u64)| Changed {
        revision: Revision(at),
        key: key.trim_start_matches('-').into(),
        value: (!key.starts_with('-')).then(|| format!("{at}").into()),
    };
    Reply::Changes {
        changes: keys.iter().map(changed).collect(),
        upto: Revision(upto),
        expiries: None,
    }
}

/// Adds expiries, which the replica has read at `revision`.
fn expiring(mut reply: Reply, ends: &[(u64, KeyEnd)], revision: u64, clocks: ShardClocks) -> Reply {
    let (Reply::Page { expiries, .. } | Reply::Changes { expiries, .. }) = &mut reply else {
        panic!("{reply:?}")
    };
    *expiries = Some(Expiries { ends: ends.into(), revision: Revision(revision), clocks }.into());
    reply
}

fn ttl_until(second: u32) -> KeyEnd {
    KeyEnd::RealTime(nanos(SECOND * second))
}

/// A reading in which both clocks show this second.
fn follower(term: u64, second: u32) -> ShardClocks {
    let (real_time, wall_ms) = (nanos(SECOND * second), u64::from(second) * 1000);
    ShardClocks { term: Term(term), real_time, wall_ms, ..ShardClocks::default() }
}

fn leader(term: u64, second: u32) -> ShardClocks {
    ShardClocks { is_leader: true, ..follower(term, second) }
}

#[test]
fn a_load_drains_the_watch_and_skips_what_the_scan_has() {
    let mut mirror = Fixture::new(1000);
    assert_eq!(mirror.calls(), ["open"]);
    mirror.watched(changes(&[], 1)).unwrap();
    assert_eq!(mirror.calls(), ["watch 1", "scan"]);
    mirror.read(page(&[("a", 3)], 3, Some(7))).unwrap();
    mirror.watched(changes(&[("-b", 2), ("a", 3), ("b", 3), ("-a", 4), ("c", 4)], 5)).unwrap();
    assert_eq!(mirror.calls(), ["watch 5", "next"]);
    assert!(mirror.reader.copy().is_none());

    mirror.read(page(&[("b", 3)], 3, None)).unwrap();
    assert_eq!(mirror.state(), "b=3 c=4 at 4");
}

#[test]
fn a_watch_that_lags_behind_the_scan_does_not_take_the_copy_back() {
    let mut mirror = Fixture::new(1000);
    mirror.calls();
    mirror.watched(changes(&[], 1)).unwrap();
    mirror.calls();
    mirror.read(page(&[("a", 3)], 3, None)).unwrap();
    mirror.watched(changes(&[("a", 2)], 2)).unwrap();
    assert_eq!(mirror.state(), "a=3 at 3");
}

#[test]
fn staleness_counts_from_the_start_of_a_read_that_the_copy_has_reached() {
    let mut mirror = Fixture::loaded();
    assert_eq!(mirror.reader.due(), Some(Instant(0) + SECOND));
    mirror.now = Instant(0) + SECOND;
    assert_eq!(mirror.calls(), ["confirm"]);

    mirror.now = Instant(0) + SECOND * 2;
    mirror.confirm_at(4);
    assert_eq!(mirror.calls(), ["catch up 1"]);
    mirror.read(changes(&[("b", 2)], 2)).unwrap();
    assert_eq!((mirror.calls(), mirror.copy().confirmed), (vec!["catch up 2".into()], Instant(0)));

    mirror.watched(changes(&[("b", 2), ("c", 4)], 4)).unwrap();
    assert_eq!(mirror.state(), "a=1 b=2 c=4 at 4");
    assert_eq!(mirror.copy().confirmed, Instant(0) + SECOND);
}

#[test]
fn a_refresh_needs_a_read_that_begins_after_it() {
    let mut mirror = Fixture::loaded();
    mirror.reader.request_refreshes(1);
    assert_eq!(mirror.calls(), ["confirm"]);
    mirror.reader.request_refreshes(3);
    mirror.confirm_at(1);
    assert_eq!((mirror.copy().refreshes, mirror.calls()), (1, vec!["confirm".into()]));
    mirror.confirm_at(1);
    assert_eq!((mirror.copy().refreshes, mirror.calls()), (3, vec![]));
}

#[test]
fn the_old_copy_stays_during_a_reload() {
    let mut mirror = Fixture::loaded();
    let before = mirror.copy();
    mirror.watched(COMPACTED).unwrap();
    assert_eq!(mirror.calls(), ["open"]);
    mirror.watched(changes(&[], 8)).unwrap();
    assert_eq!(mirror.calls(), ["watch 8", "scan"]);
    mirror.read(page(&[("b", 8)], 8, Some(7))).unwrap();
    mirror.watched(changes(&[("a", 9)], 9)).unwrap();
    assert_eq!((mirror.state(), mirror.calls().len()), ("a=1 at 1".into(), 2));

    mirror.read(page(&[("c", 7)], 8, None)).unwrap();
    assert_eq!(mirror.state(), "a=9 b=8 c=7 at 9");
    assert_eq!(
        (before.count(mirror.now), before.get(b"a", || mirror.now).unwrap().1),
        (1, Revision(1))
    );
}

#[test]
fn a_call_that_was_overtaken_causes_no_reload() {
    let mut mirror = Fixture::loaded();
    mirror.reader.request_refreshes(1);
    mirror.calls();
    mirror.confirm_at(6);
    mirror.calls();
    mirror.watched(changes(&[("b", 2)], 2)).unwrap();
    mirror.read(COMPACTED).unwrap();
    assert_eq!(mirror.calls(), ["watch 2", "catch up 2"]);

    mirror.read(changes(&[], 6)).unwrap();
    mirror.watched(COMPACTED).unwrap();
    assert_eq!(mirror.calls(), ["watch 6"]);
}

#[test]
fn failed_calls_are_repeated_after_a_pause() {
    let mut mirror = Fixture::loaded();
    mirror.now = Instant(0) + SECOND;
    assert_eq!(mirror.calls(), ["confirm"]);
    for id in [mirror.watching, mirror.reading] {
        mirror.reader.on_failure(mirror.now, id).unwrap();
    }
    assert_eq!((mirror.calls(), mirror.reader.due()), (vec![], Some(mirror.now + RETRY_PAUSE)));
    mirror.now = mirror.now + RETRY_PAUSE;
    assert_eq!(mirror.calls(), ["watch 1", "confirm"]);
    assert_eq!(mirror.reader.due(), None);

    mirror.read(NAMES).unwrap();
    assert_eq!(mirror.calls(), ["revision"]);
    mirror.reader.on_failure(mirror.now, mirror.reading).unwrap();
    mirror.now = mirror.now + RETRY_PAUSE;
    assert_eq!(mirror.calls(), ["confirm"]);
}

#[test]
fn a_first_load_that_is_interrupted_again_and_again_fails() {
    let mut mirror = Fixture::new(1000);
    let mut results = Vec::new();
    for _ in 0..=FIRST_LOAD_RESTARTS_MAX {
        mirror.now = mirror.now + SECOND;
        assert_eq!(mirror.calls(), ["open"]);
        mirror.watched(changes(&[], 1)).unwrap();
        mirror.calls();
        results.push(mirror.reader.on_failure(mirror.now, mirror.reading));
    }
    assert_eq!(results, [Ok(()), Ok(()), Ok(()), Err(MirrorEnd::Failed(Failure::Interrupted))]);
}

#[test]
fn only_the_present_keys_count_towards_the_limit() {
    let mut mirror = Fixture::new(2 * size(b"a", b"1"));
    mirror.calls();
    mirror.watched(changes(&[], 1)).unwrap();
    mirror.calls();
    mirror.read(page(&[("a", 1), ("b", 1)], 1, None)).unwrap();
    mirror.watched(changes(&[("a", 2), ("c", 3), ("-b", 3)], 3)).unwrap();
    mirror.calls();
    assert_eq!(mirror.watched(changes(&[("d", 4)], 4)), Err(MirrorEnd::TooLarge));
}

#[test]
fn a_load_that_is_too_large_releases_its_snapshot() {
    let mut mirror = Fixture::new(1);
    mirror.calls();
    mirror.watched(changes(&[], 1)).unwrap();
    mirror.calls();
    assert_eq!(mirror.read(page(&[("a", 1)], 1, Some(7))), Err(MirrorEnd::TooLarge));
    assert_eq!(Vec::from_iter(mirror.reader.close()), [Action::ScanClose { cursor: CursorId(7) }]);
}

#[test]
fn a_key_is_hidden_by_the_leaders_clocks() {
    for end in [ttl_until(130), KeyEnd::WallClock(130_000)] {
        let mut mirror = Fixture::with_expiring(end, follower(1, 100));
        assert_eq!(mirror.hidden_at(), Some(30));
        mirror.timed(leader(1, 120));
        assert_eq!(mirror.hidden_at(), Some(10));
    }
}

#[test]
fn a_write_replaces_the_expiry() {
    let mut mirror = Fixture::with_expiring(ttl_until(110), leader(1, 100));
    let later = [(1, ttl_until(120))];
    mirror.watched(expiring(changes(&[("a", 3), ("b", 3)], 3), &later, 3, leader(1, 100))).unwrap();
    assert_eq!((mirror.hidden_at(), mirror.calls().len()), (Some(20), 1));
    mirror.watched(changes(&[("b", 4)], 4)).unwrap();
    assert_eq!(mirror.hidden_at(), None);

    mirror.timed(leader(1, 100));
    mirror.now = mirror.now + INTERVAL_MAX;
    assert_eq!(mirror.calls(), ["watch 4", "confirm"], "no key needs the clocks");
}

#[test]
fn neither_a_long_poll_nor_a_late_reply_moves_an_expiry() {
    // The leader has responded at the end of the call, or at its start.
    for second in [104, 100] {
        let mut mirror = Fixture::with_expiring(ttl_until(110), leader(1, 100));
        mirror.now = mirror.now + SECOND * 4;
        let ends = [(0, ttl_until(110))];
        mirror.watched(expiring(changes(&[("b", 3)], 3), &ends, 3, leader(1, second))).unwrap();
        assert_eq!(mirror.hidden_at(), Some(10));
    }
}

#[test]
fn a_key_returns_if_its_shard_has_not_counted_an_outage() {
    let mut mirror = Fixture::with_expiring(ttl_until(110), leader(1, 100));
    mirror.now = mirror.now + SECOND * 60;
    mirror.reader.on_failure(mirror.now, mirror.timing).unwrap();
    mirror.now = mirror.now + SECOND;
    assert_eq!(mirror.calls(), ["clocks", "confirm"]);
    mirror.timed(ShardClocks { lacks_missed_time: true, ..leader(2, 101) });
    assert_eq!(mirror.hidden_at(), Some(10), "this leader will count it");

    mirror.now = mirror.now + INTERVAL_MAX;
    assert_eq!(mirror.calls(), ["clocks"]);
    mirror.timed(leader(3, 102));
    assert_eq!(mirror.hidden_at(), Some(74));

    let ends = [(0, ttl_until(110))];
    mirror.watched(expiring(changes(&[("b", 3)], 3), &ends, 3, leader(1, 166))).unwrap();
    assert_eq!(mirror.hidden_at(), Some(74), "a deposed leader does not count");
}

#[test]
fn a_key_of_a_new_term_is_not_hidden_by_the_time_of_the_old_one() {
    let mut mirror = Fixture::with_expiring(ttl_until(900), leader(1, 100));
    mirror.timed(leader(1, 100));
    let ends = [(0, ttl_until(52))];
    mirror.watched(expiring(changes(&[("b", 3)], 3), &ends, 3, follower(2, 50))).unwrap();
    assert_eq!(mirror.hidden_at(), Some(2));
    assert_eq!(mirror.calls(), ["watch 3", "clocks"]);
}

#[test]
fn a_long_poll_that_a_new_leader_answers_keeps_no_uncounted_time() {
    let mut mirror = Fixture::with_expiring(ttl_until(900), leader(1, 100));
    mirror.timed(leader(1, 100));
    mirror.now = mirror.now + SECOND * 4;
    let ends = [(0, ttl_until(103))];
    mirror.watched(expiring(changes(&[("b", 3)], 3), &ends, 3, leader(2, 101))).unwrap();
    assert_eq!(mirror.hidden_at(), Some(6));
    assert!(mirror.calls().contains(&"clocks".into()), "the reply may have been late");
}

#[test]
fn the_wall_clock_of_a_follower_counts_only_if_the_leader_is_silent() {
    let mut mirror = Fixture::with_expiring(KeyEnd::WallClock(130_000), follower(1, 9000));
    assert_eq!(mirror.hidden_at(), Some(1));
    mirror.timed(leader(1, 100));
    let ends = [(0, KeyEnd::WallClock(130_000))];
    mirror.watched(expiring(changes(&[("b", 3)], 3), &ends, 3, follower(1, 9000))).unwrap();
    assert_eq!(mirror.hidden_at(), Some(30));
}

#[test]
fn a_load_is_shown_once_it_has_the_state_of_its_expiries() {
    let mut mirror = Fixture::loaded();
    mirror.watched(COMPACTED).unwrap();
    mirror.calls();
    mirror.watched(changes(&[], 8)).unwrap();
    mirror.calls();
    mirror.read(page(&[("a", 8)], 8, Some(7))).unwrap();
    mirror.calls();
    // The key has expired since the snapshot, so the replica no longer knows its expiry.
    mirror.read(expiring(page(&[("b", 7)], 8, None), &[], 9, leader(1, 100))).unwrap();
    assert_eq!((mirror.state(), mirror.calls()), ("a=1 at 1".into(), vec!["catch up 8".into()]));

    mirror.read(changes(&[("-b", 9)], 9)).unwrap();
    assert_eq!(mirror.state(), "a=8 at 9");
}

const SECOND: Duration = Duration::from_secs(1);
const COMPACTED: Reply = Reply::Compacted { first: Revision(8) };
const NAMES: Reply = Reply::Names { names: Vec::new(), next: None };

use alloc::string::String;
use alloc::{format, vec};

use super::*;
use crate::ids::CursorId;
use crate::shard::command::Page;

/// A reader whose calls the test answers by hand.
struct Fixture {
    reader: MirrorReader,
    now: Instant,
    /// The ids of the latest call of the watch, and of the other sequence.
    watching: u64,
    reading: u64,
}

impl Fixture {
    fn new(max_bytes: u64) -> Self {
        let reader = MirrorReader::new(Bytes::new(), None, max_bytes, Some(SECOND * 3));
        Self { reader, now: Instant(0), watching: 0, reading: 0 }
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
        let items = self.copy().page((&[], None), false, 100).into_iter();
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
    Reply::Page { page, cursor: cursor.map(CursorId), age: None }
}

/// A key that begins with `-` is removed.
fn changes(keys: &[(&'static str, u64)], upto: u64) -> Reply {
    let changed = |&(key, at): &(&'static str, u64)| Changed {
        revision: Revision(at),
        key: key.trim_start_matches('-').into(),
        value: (!key.starts_with('-')).then(|| format!("{at}").into()),
    };
    Reply::Changes { changes: keys.iter().map(changed).collect(), upto: Revision(upto) }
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
    assert_eq!((before.count(), before.get(b"a").unwrap().1), (1, Revision(1)));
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

const SECOND: Duration = Duration::from_secs(1);
const COMPACTED: Reply = Reply::Compacted { first: Revision(8) };
const NAMES: Reply = Reply::Names { names: Vec::new(), next: None };

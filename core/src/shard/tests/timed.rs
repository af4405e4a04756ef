//! A shard of format 11 whose entries have terms and wall clocks. Each entry is also applied to a
//! second replica, freshly built from a snapshot, which must reach the same digest.

use core::time::Duration;

use super::*;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::kv::query::{KeyAnswer, KeyQuery, Ttl};

pub(super) const START_MS: u64 = 1_800_000_000_000;

pub(super) struct Timed {
    pub(super) shard: Shard,
    seq: u64,
    term: u64,
    pub(super) stamp: u64,
    pub(super) wall_ms: u64,
    /// The results of the last entry.
    pub(super) news: News,
    pub(super) reads: Vec<(u64, Answer)>,
}

impl Timed {
    pub(super) fn new(version: u8) -> Self {
        Self {
            shard: Shard { version, ..Shard::with_limits(&Limits::default()) },
            seq: 0,
            term: 1,
            stamp: 0,
            wall_ms: START_MS,
            news: News::default(),
            reads: Vec::new(),
        }
    }

    /// Lets time pass under the current leader, without an entry.
    pub(super) fn pass(&mut self, seconds: u64) {
        self.stamp += seconds * SECOND;
        self.wall_ms += seconds * 1000;
    }

    /// Elects a leader whose wall clock is this far ahead of the last one's.
    pub(super) fn elect(&mut self, seconds: i64) {
        self.term += 1;
        self.wall_ms = self.wall_ms.checked_add_signed(seconds * 1000).unwrap();
        self.append(EntryBody::Noop);
    }

    pub(super) fn tick(&mut self) {
        self.apply_all(&[]);
    }

    pub(super) fn apply(&mut self, command: Command<Bytes>) -> Outcome {
        self.apply_all(&[command]).remove(0)
    }

    pub(super) fn apply_all(&mut self, commands: &[Command<Bytes>]) -> Vec<Outcome> {
        let first = self.seq + 1;
        let items = (first..).zip(commands).map(|(seq, it)| item(1, seq, first, it)).collect();
        self.seq += u64::try_from(commands.len()).unwrap();
        let payload = Payload { version: self.shard.version, stamp: self.stamp, items };
        let outcome = |outcome| match outcome {
            ItemOutcome::Done(outcome) => outcome,
            other => panic!("{other:?}"),
        };
        let outcomes = self.append(EntryBody::Data(payload.encode(self.wall_ms)));
        outcomes.into_iter().map(outcome).collect()
    }

    /// A linearizable read on the leader.
    pub(super) fn read(&mut self, query: Query) -> Vec<StoreDone> {
        let (read, wall_ms, stamp) = (ReadId(1), self.wall_ms, self.stamp);
        let task = StoreTask::Read { read, group: GROUP, peer: None, query, wall_ms, stamp };
        run(&mut self.shard.worker, [task])
    }

    /// The whole seconds that a key has left, as of the last entry.
    pub(super) fn left(&mut self, key: &str) -> Option<u64> {
        let query = Box::new(KeyQuery::Ttl { key: bytes(key) });
        let answer = ask(&mut self.shard.worker, Query::Key { partition: bytes("p"), query });
        let Answer::Key(mut answer) = answer else { panic!("{answer:?}") };
        answer.take_evictable();
        match *answer {
            KeyAnswer::Ttl { ttl: Some(Ttl::Left(left)), .. } => {
                Some((left + Duration::from_millis(500)).as_secs())
            }
            KeyAnswer::Ttl { ttl: None, .. } => None,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn has(&mut self, key: &str) -> bool {
        get(&mut self.shard.worker, key).is_some()
    }

    fn append(&mut self, body: EntryBody) -> Vec<ItemOutcome> {
        let mut twin = Shard::empty(&Limits::default());
        install::install_all(&mut twin.worker, 1, &chunks(&mut self.shard.worker, self.shard.last));
        self.shard.last += 1;
        let entries = [Entry { index: LogIndex(self.shard.last), term: Term(self.term), body }];
        run(&mut twin.worker, [apply(&entries)]);
        let mut done = run(&mut self.shard.worker, [apply(&entries)]);
        assert_eq!(twin.state().digest, self.shard.state().digest);
        self.reads = reported(&done);
        let StoreDone::Applied { mut outcomes, news, .. } = done.remove(0) else { panic!() };
        self.news = news;
        outcomes.remove(0)
    }
}

pub(super) fn seconds(seconds: u64) -> Expiry {
    Expiry::After(Duration::from_secs(seconds))
}

pub(super) fn put_with(key: &str, len: usize, expiry: Expiry) -> Command<Bytes> {
    let command = KeyCommand::Put { key: bytes(key), value: vec![b'1'; len].into(), expiry };
    Command::Key { partition: bytes("p"), command }
}

pub(super) fn get_of(key: &str) -> Query {
    Query::Get { partition: bytes("p"), key: bytes(key) }
}

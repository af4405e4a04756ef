//! A call of `Worker::run` examines a bounded number of keys and tombstones, however long a read
//! is.

use alloc::format;
use alloc::rc::Rc;
use core::cell::Cell;

use super::*;
use crate::shard::backup::command::BackupStep;
use crate::store::{Map, StoreError, View, WriteBatch};

const STEP: usize = 10;

/// A store that never drops tombstones, and counts the entries that scans examine.
#[derive(Clone, Default)]
struct Tombstones {
    map: Map<Option<Bytes>>,
    examined: Rc<Cell<usize>>,
}

impl View for Tombstones {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.map.get(key).cloned().flatten())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.scan_step(from, to, reverse, usize::MAX, visit).map(drop)
    }

    fn scan_step(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        mut tombstones_max: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        for (key, value) in self.map.range(from, to, reverse) {
            self.examined.set(self.examined.get() + 1);
            match value {
                Some(value) if !visit(key, value) => break,
                Some(_) => {}
                None if tombstones_max <= 1 => return Ok(Some(key.to_vec())),
                None => tombstones_max -= 1,
            }
        }
        Ok(None)
    }
}

impl Store for Tombstones {
    type Snapshot = Self;

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        for (key, value) in batch.writes {
            self.map.insert(key, value);
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn snapshot(&self) -> Self {
        self.clone()
    }
}

type Bench = Shard<Tombstones>;

impl Bench {
    /// Writes keys 000 to 299, and deletes those for which `is_live` is false.
    fn with_keys(is_live: impl Fn(usize) -> bool) -> Self {
        let limits = Limits { scan_keys: 4 * STEP, ..Limits::default() };
        let shard = Self::with_session_on(Tombstones::default(), &limits);
        let mut bench = Self { version: PAYLOAD_VERSION, ..shard };
        let keys: Vec<_> = (0..300).map(|n| (format!("{n:03}"), is_live(n))).collect();
        let changes: Vec<_> =
            keys.iter().map(|(key, live)| (&**key, live.then_some("v"))).collect();
        bench.write(&batch(&changes));
        bench
    }

    fn write(&mut self, command: &Command<Bytes>) -> Vec<StoreDone> {
        self.done(0, vec![item(1, self.last, 1, command)])
    }

    /// Runs a task and all its steps. Returns its result and the number of calls of `Worker::run`.
    fn finish(&mut self, mut task: StoreTask) -> (StoreDone, usize) {
        for runs in 1.. {
            let before = self.worker.store().examined.get();
            let mut done = run(&mut self.worker, [task]);
            let examined = self.worker.store().examined.get() - before;
            assert!(examined <= 2 * STEP, "one run examines {examined} entries");
            match done.pop().unwrap() {
                StoreDone::Unfinished => task = StoreTask::Step,
                result => return (result, runs),
            }
        }
        unreachable!()
    }

    fn ask(&mut self, query: Query) -> (Answer, usize) {
        match self.finish(read(1, query)) {
            (StoreDone::Read { answer, .. }, runs) => (answer, runs),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_count_takes_steps_and_reads_one_snapshot() {
    let mut bench = Bench::with_keys(|n| !(100..200).contains(&n));
    let done = run(&mut bench.worker, [read(1, Query::Info { partition: bytes("p") })]);
    assert_eq!(done, [StoreDone::Deferred { read: ReadId(1) }, StoreDone::Unfinished]);

    assert!(matches!(bench.write(&delete("299"))[..], [StoreDone::Applied { .. }]));
    assert_eq!(get(&mut bench.worker, "299"), None, "other reads proceed");

    let (StoreDone::Read { answer: Answer::Info(info), .. }, _) = bench.finish(StoreTask::Step)
    else {
        panic!("no count")
    };
    assert_eq!((info.keys, info.bytes, info.revision), (200, 800, Revision(1)));
}

#[test]
fn a_count_can_be_cancelled() {
    let worker = &mut Bench::with_keys(|_| true).worker;
    run(worker, [read(1, Query::Info { partition: bytes("p") })]);
    let cancel = StoreTask::CancelRead { read: ReadId(1), group: GROUP };
    assert_eq!(run(worker, [cancel, StoreTask::Step]), [StoreDone::Cancelled { read: ReadId(1) }]);
}

#[test]
fn a_scan_crosses_tombstones_in_steps() {
    for reverse in [false, true] {
        let mut bench = Bench::with_keys(|n| [100, 101, 200].contains(&n));
        let (mut query, mut keys) = (scan_of("", None, reverse, 100, 1), Vec::new());
        for page in 1.. {
            let (Answer::Page(found), runs) = bench.ask(query) else { panic!("no page") };
            assert!(runs >= 9 && (!found.items.is_empty() || !found.more), "{runs}: {found:?}");
            keys.extend(found.items.into_iter().map(|(key, ..)| key));
            if !found.more {
                break;
            }
            let (cursor, revision) = (CursorId(1), found.revision);
            query = Query::ScanNext { cursor, page, revision, limit: 100 };
        }
        if reverse {
            keys.reverse();
        }
        assert_eq!(keys, ["100", "101", "200"].map(bytes));
    }
}

#[test]
fn a_snapshot_crosses_tombstones_in_steps() {
    let mut bench = Bench::with_keys(|n| n == 150);
    let load = StoreTask::Load { group: GROUP, id: SnapshotId(1), chunk: 0 };
    let (StoreDone::Loaded { data, last: true, .. }, 30..) = bench.finish(load) else {
        panic!("expected one chunk after many steps")
    };
    let mut other = Shard::new();
    run(&mut other.worker, [install(1, 0, &data, true)]);
    assert_eq!(get(&mut other.worker, "150"), Some((bytes("v"), Revision(1))));
}

#[test]
fn a_backup_crosses_tombstones_in_steps() {
    let mut bench = Bench::with_keys(|n| n == 150);
    for step in [BackupStep::Hold, BackupStep::Pin] {
        bench.write(&Command::Backup { id: 9, step });
    }
    let (answer, runs) = bench.ask(Query::Backup { id: 9, after: Bytes::new() });
    let Answer::Pairs { pairs, more: false } = answer else { panic!("{answer:?}") };
    assert!(runs >= 30 && pairs.windows(4).any(|window| window == b"p150"));
}

#[test]
fn garbage_behind_tombstones_is_dropped_in_steps() {
    let mut bench = Bench::with_keys(|n| n == 299);
    run(&mut bench.worker, [StoreTask::Drop { group: GROUP }]);
    let live = |bench: &Bench| {
        bench
            .worker
            .store()
            .map
            .iter()
            .filter(|(key, value)| key[0] == 2 && value.is_some())
            .count()
    };
    // The last key and the row of the last changes lie behind the tombstones.
    assert_eq!(live(&bench), 2, "the first step ends among the tombstones");
    while bench.worker.has_garbage() {
        run(&mut bench.worker, []);
    }
    assert_eq!(live(&bench), 0);
}

//! Tests of how topics access the store, and of their behaviour when the store is full or damaged.

use core::cell::Cell;

use super::*;
use crate::shard::HashProgress;
use crate::store::{StoreError, WriteBatch};

/// A store that counts its reads and runs out of room.
#[derive(Default)]
struct Disk {
    now: MemoryStore,
    /// The state that a restart recovers: the state after the last *whole* batch, one that leaves
    /// the store consistent.
    whole: MemoryStore,
    batches: usize,
    batches_max: Option<usize>,
    /// Whether the store requests a whole batch only for every third batch.
    is_lazy: bool,
    /// The total count of gets, scans and scanned keys.
    reads: Cell<usize>,
}

impl View for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.reads.update(|reads| reads + 1);
        self.now.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.reads.update(|reads| reads + 1);
        self.now.scan(from, to, reverse, &mut |key, value| {
            self.reads.update(|reads| reads + 1);
            visit(key, value)
        })
    }
}

impl Store for Disk {
    type Snapshot = MemoryStore;

    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError> {
        if Some(self.batches) == self.batches_max {
            return Err(StoreError::failure("the disk is full"));
        }
        self.batches += 1;
        let is_whole = batch.whole;
        self.now.write(batch)?;
        if is_whole {
            self.whole = self.now.clone();
        }
        Ok(())
    }

    fn wants_whole(&self) -> bool {
        !self.is_lazy || self.batches.is_multiple_of(3)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn snapshot(&self) -> MemoryStore {
        self.now.clone()
    }
}

/// A topic with `count` blocks of two records each.
fn with_blocks(count: usize) -> Bench {
    let mut bench = Bench { has_twin: false, ..Bench::new() };
    bench.all(&vec![plain(commit(&["a", "b"])); count]);
    bench
}

#[test]
fn the_reads_of_a_claim_an_ack_and_a_commit_do_not_grow_with_the_topic() {
    for blocks in [10, 5000] {
        let mut bench = with_blocks(blocks);
        bench.change(make(Offset::After(Position::Seq(blocks as u64)))).unwrap();
        let mut counted = start(Disk { now: bench.worker.store().clone(), ..Disk::default() });
        counted.store().reads.take();
        let offer = bench.claim(3);
        bench.change(ProcOp::Ack(offer.id)).unwrap();
        bench.commit(&["c"]);

        assert_eq!(ask_topic(&mut counted, "t", next("p", 3, None)), offered(offer));
        assert_eq!(counted.store().reads.take(), 3, "one scan of two blocks");
        run(&mut counted, [apply(&bench.entries[2..])]);
        assert_eq!(counted.states(), bench.worker.states());
        let reads = counted.store().reads.take();
        assert_eq!(reads, 2, "one block, for the age of the oldest unfinished record");
    }
}

#[test]
fn small_records_of_a_commit_share_a_key() {
    for (length, count, keys) in [(100, 100, 1), (16_383, 4, 2), (16_384, 4, 4), (40_000, 2, 2)] {
        let mut bench = Bench::new();
        bench.commit(&vec![&*"x".repeat(length); count]);
        assert_eq!(stored(&bench.worker, key::BLOCK).len(), keys);
    }
}

#[test]
fn removed_records_are_deleted_in_steps_even_after_a_restart_or_snapshot() {
    let mut bench = with_blocks(2000);
    assert_eq!(bench.write(keep_last(3)), TopicOutcome::Collected(3997));

    let restarted = start(bench.worker.store().clone());
    for mut worker in [restarted, copy_of(&mut bench.worker), bench.worker] {
        assert!(stored(&worker, key::BLOCK).len() > 500);
        assert_eq!(bodies(&logs_of(&mut worker, "t")), ["b", "a", "b"]);
        drop_garbage(&mut worker);
        assert_eq!(stored(&worker, key::BLOCK).len(), 2);
        assert_eq!(bodies(&logs_of(&mut worker, "t")), ["b", "a", "b"]);
    }
}

#[test]
fn a_comparison_skips_the_removed_records_that_are_not_deleted_yet() {
    let mut bench = with_blocks(2000);
    bench.write(keep_last(3));
    let mut collected = copy_of(&mut bench.worker);
    drop_garbage(&mut collected);
    assert!(stored(&bench.worker, key::BLOCK).len() > 500);

    let verify = [entry(bench.entries.len() as u64 + 1, data_of(9, 0, vec![Item::Verify]))];
    let [first, second] = [bench.worker, collected].map(|mut worker| {
        run(&mut worker, [apply(&verify)]);
        loop {
            let hash = StoreTask::Hash { group: GROUP, index: verify[0].index };
            match run(&mut worker, [hash]).pop() {
                Some(StoreDone::Hashed { progress: HashProgress::Done(hashes), .. }) => {
                    break hashes;
                }
                Some(StoreDone::Hashed { progress: HashProgress::Steps(_), .. }) => {}
                other => panic!("{other:?}"),
            }
        }
    });
    assert_eq!(first, second);
}

/// A transaction survives entirely or not at all when the store runs out of space. Each transaction
/// has an ack and several blocks in two topics. The test makes each batch fail in turn.
#[test]
fn a_full_store_leaves_all_of_a_commit_or_nothing() {
    let mut bench = Bench::with_proc(ProcRules::default());
    let large = "x".repeat(20_000);
    for _ in 0..4 {
        let ack = change("p", ProcOp::Ack(bench.claim(3).id));
        bench.transact(vec![append("t", &[&*large; 2]), ack, append("u", &[&*large; 3])]).unwrap();
        bench.write(keep_last(0));
    }
    let contents = |worker: &mut Worker<MemoryStore>| {
        drop_garbage(worker);
        (standing(worker), [key::TOPIC, key::BLOCK].map(|kind| stored(worker, kind)))
    };
    for (is_lazy, batches) in (1..19).map(|n| (false, n)).chain((1..9).map(|n| (true, n))) {
        let mut full = start(Disk { is_lazy, batches_max: Some(batches), ..Disk::default() });
        let done = bench.entries.chunks(1).flat_map(|entry| run(&mut full, [apply(entry)]));
        assert_eq!(
            done.last(),
            Some(StoreDone::Failed { error: StoreError::failure("the disk is full") })
        );

        let mut restarted = start(full.store().whole.clone());
        let (applied, rest) = bench.entries.split_at(restarted.states()[0].index.0 as usize);
        let mut sound = start(MemoryStore::new());
        run(&mut sound, [apply(applied)]);
        assert!(contents(&mut restarted) == contents(&mut sound), "after {batches} batches");
        run(&mut restarted, [apply(rest)]);
        assert!(contents(&mut restarted) == contents(&mut bench.worker));
    }
}

#[test]
fn a_missing_block_halts_the_member_and_is_never_skipped() {
    let bench = with_blocks(3);
    let mut store = bench.worker.store().clone();
    let lost = key::block(&bench.worker.state(GROUP).unwrap().prefix, b"t", 3);
    store.write(WriteBatch { writes: vec![(lost.into(), None)], whole: true }).unwrap();
    let mut worker = start(store);

    let before = ask_topic(&mut worker, "t", follow(0, 9));
    assert!(matches!(before, TopicAnswer::Records { rest, .. } if rest == (2..6)));
    let done = run(&mut worker, [question("t", follow(2, 9))]);
    let [StoreDone::Failed { error }] = &done[..] else { panic!("{done:?}") };
    assert!(error.cause().contains("missing or damaged"), "{error}");
}

/// Damages the topic data in a snapshot by every possible bit flip and truncation. The snapshot is
/// either refused or can be loaded. If it is loaded, the member may halt later, but nothing panics.
#[test]
fn a_damaged_snapshot_is_refused_or_harmless() {
    let mut bench = Bench::with_proc(rules(OnMaxReclaims::DeadLetter(bytes("dead"))));
    let early = change("~s", make(Offset::After(Position::Ms(120))));
    bench
        .transact(vec![append("t", &["d"]), early, on("t", TopicOp::Register(bytes("p")))])
        .unwrap();
    let excess = Excess { age: Some(9), bytes: Some(2), count: Some(2) };
    bench.write(TopicCommand::Retain(Some(Retention { excess, interval: SECOND })));
    let id = bench.claim(2).id;
    let (good, applied) = (chunks(&mut bench.worker, 99).remove(0), bench.entries.len());
    bench.transact(vec![change("p", ProcOp::Ack(id)), append("t", &["e"])]).unwrap();
    bench.tick(100 * SECOND);

    let begin = good.windows(4).rposition(|suffix| suffix == b"\x06\0\x01t").unwrap();
    let flipped = (begin * 8..good.len() * 8).map(|bit| {
        let mut bad = good.to_vec();
        bad[bit / 8] ^= 1 << (bit % 8);
        Bytes::from(bad)
    });
    let (from, to) = (Bound::Included(Position::Ms(100)), Bound::Unbounded);
    let range = TopicQuery::Page { from, to, reverse: true, limit: 9 };
    let queries = [TopicQuery::Info, inspect("p", false), next("p", 9, None), range];
    let mut problems = Vec::new();
    for bad in flipped.chain((begin..good.len()).map(|len| good.slice(..len))) {
        let mut worker = start(MemoryStore::new());
        match run(&mut worker, [install(1, 0, &bad, true)]).remove(0) {
            StoreDone::InstallRefused { problem, .. } => {
                assert_eq!(worker.store().len(), 2, "pointer and meta");
                problems.push(problem);
            }
            StoreDone::Installed { .. } => {
                let questions = queries.iter().map(|query| question("t", query.clone()));
                run(&mut worker.clone(), questions.clone());
                run(&mut worker, [apply(&bench.entries[applied..])].into_iter().chain(questions));
            }
            other => panic!("{other:?}"),
        }
    }
    for what in ["a damaged topic", "damaged records"] {
        assert!(problems.iter().any(|problem| problem.contains(what)), "{what}");
    }
}

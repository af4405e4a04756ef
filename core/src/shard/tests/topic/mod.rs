//! Tests of topics and procs in one shard. Most tests have the topic `t` and its proc `p`.

mod bench_6;
mod golden;
mod golden_6;
mod golden_7;
mod golden_8;
mod job_order;
mod lifetime;
mod locks;
mod logs;
mod model;
mod procs;
mod publish;
mod replicas;
mod shared;
mod store;
mod waves;

use core::ops::Bound;

use self::bench_6::*;
use super::install::install_all;
use super::*;
use crate::shard::key;
use crate::shard::topic::ProcCounts;
use crate::shard::topic::command::TopicError::*;
use crate::shard::topic::command::*;
use crate::shard::topic::id::*;
use crate::shard::topic::options::{Backoff, GivenOptions};
use crate::shard::topic::query::*;
use crate::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use crate::store::View;

/// A shard with its Raft log. Each entry opens its own session.
struct Bench {
    worker: Worker<MemoryStore>,
    entries: Vec<Entry>,
    version: u8,
    now: u64,
    wall_ms: u64,
    /// Whether each entry is also applied to a copy of the shard, built from a snapshot. Both must
    /// reach the same digest.
    has_twin: bool,
    /// The `News` that the last entry produced.
    news: News,
    woken: Vec<TopicAnswer>,
}

impl Bench {
    fn new() -> Self {
        let (worker, (entries, news, woken)) = (start(MemoryStore::new()), Default::default());
        Self { worker, entries, version: 4, now: 0, wall_ms: 100, has_twin: true, news, woken }
    }

    /// A shard with the records `a`, `b` and `c`, and a proc that has acked none.
    fn with_proc(rules: ProcRules<Bytes>) -> Self {
        let mut bench = Self::new();
        bench.commit(&["a", "b", "c"]);
        bench.change(ProcOp::Create { offset: Offset::All, rules, updates: false }).unwrap();
        bench
    }

    fn all(&mut self, commands: &[Command<Bytes>]) -> Vec<ItemOutcome> {
        let index = self.entries.len() as u64 + 1;
        let session = self.worker.state(GROUP).unwrap().meta.next_session.0;
        let items = (1..).zip(commands).map(|(seq, command)| item(session, seq, seq, command));
        let items = [open()].into_iter().chain(items).collect();
        let payload = Payload { version: self.version, stamp: self.now, items };
        self.entries.push(entry(index, EntryBody::Data(payload.encode(self.wall_ms))));
        let task = apply(&self.entries[self.entries.len() - 1..]);

        let twin = (self.has_twin && index > 1).then(|| copy_of(&mut self.worker));
        let mut done = run(&mut self.worker, [task.clone()]);
        if let Some(mut twin) = twin {
            // The copy counts all procs from scratch, while the original worker recounts only the
            // procs of changed topics. The results must agree.
            assert_eq!(counts_in(&run(&mut twin, [task])), counts_in(&done));
            assert_eq!(standing(&twin), standing(&self.worker));
        }
        done.retain(|done| *done != StoreDone::PollsHeld);
        self.woken = done.drain(1..).map(answer_in).collect();
        let [StoreDone::Applied { outcomes, news, .. }] = &done[..] else { panic!("{done:?}") };
        self.news = news.clone();
        outcomes[0][1..].to_vec()
    }

    fn one(&mut self, command: Command<Bytes>) -> Outcome {
        match self.all(&[command]).remove(0) {
            ItemOutcome::Done(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn tick(&mut self, at: u64) {
        self.now = at;
        self.all(&[]);
    }

    fn write(&mut self, command: TopicCommand<Bytes>) -> TopicOutcome {
        match self.one(plain(command)) {
            Outcome::Topic(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, bodies: &[&str]) -> LogId {
        match self.write(commit(bodies)) {
            TopicOutcome::Appended(id) => id,
            other => panic!("{other:?}"),
        }
    }

    fn transact(&mut self, ops: Vec<Op<Bytes>>) -> Result<(), TopicError> {
        match self.one(transact(ops)) {
            Outcome::Transaction(TransactionOutcome::Committed) | Outcome::Placed { .. } => Ok(()),
            Outcome::Transaction(TransactionOutcome::Refused(error)) => Err(error),
            other => panic!("{other:?}"),
        }
    }

    fn change(&mut self, op: ProcOp<Bytes>) -> Result<(), TopicError> {
        self.transact(vec![change("p", op)])
    }

    fn ask(&mut self, query: TopicQuery) -> TopicAnswer {
        ask_topic(&mut self.worker, "t", query)
    }

    /// Starts a query that is not answered at once. Returns whether it waits for a lock.
    fn begin(&mut self, query: TopicQuery) -> bool {
        match &run(&mut self.worker, [question("t", query)])[..] {
            [] => false,
            [StoreDone::Locked { .. }] => true,
            other => panic!("{other:?}"),
        }
    }

    fn offer(&mut self, count: u32) -> Offer {
        match self.ask(next("p", count, None)) {
            TopicAnswer::Offered { offer, .. } => offer,
            other => panic!("{other:?}"),
        }
    }

    fn claim(&mut self, count: u32) -> Offer {
        let offer = self.offer(count);
        self.change(take(&offer)).unwrap();
        offer
    }

    fn proc(&mut self) -> ProcInfo {
        match self.ask(inspect("p", false)) {
            TopicAnswer::Proc(info) => info,
            other => panic!("{other:?}"),
        }
    }

    fn bodies(&mut self) -> Vec<Bytes> {
        bodies(&logs_of(&mut self.worker, "t"))
    }
}

fn start<S: Store>(store: S) -> Worker<S> {
    let limits = Limits { scan_keys: PAGE_LOGS, scan_bytes: PAGE_BYTES, ..Limits::default() };
    let (mut worker, _) = Worker::new(store, &limits).unwrap();
    run(&mut worker, [create()]);
    worker
}

/// A replica that is built from a snapshot.
fn copy_of(worker: &mut Worker<MemoryStore>) -> Worker<MemoryStore> {
    let (mut copy, id) = (start(MemoryStore::new()), worker.states()[0].index.0);
    install_all(&mut copy, id, &chunks(worker, id));
    copy
}

fn counts_in(done: &[StoreDone]) -> ProcCounts {
    let [StoreDone::Applied { news, .. }, ..] = done else { panic!("{done:?}") };
    news.procs
}

/// Returns the digest, and the shard time of the next expiry or timeout.
fn standing(worker: &Worker<MemoryStore>) -> (u64, Option<u64>) {
    (worker.states()[0].digest, worker.state(GROUP).unwrap().due())
}

/// All stored key-value pairs of one kind. Each key is returned without the group's prefix.
fn stored(worker: &Worker<MemoryStore>, kind: u8) -> Vec<(Vec<u8>, Vec<u8>)> {
    let from = key::join(&worker.state(GROUP).unwrap().prefix, &[kind]);
    let mut pairs = Vec::new();
    let mut note = |full: &[u8], value: &[u8]| {
        pairs.push((full[key::PREFIX..].to_vec(), value.to_vec()));
        true
    };
    worker.store().scan(&from, &key::after(&from), false, &mut note).unwrap();
    pairs
}

fn drop_garbage(worker: &mut Worker<MemoryStore>) {
    while worker.has_garbage() {
        assert_eq!(run(worker, []), []);
    }
}

fn question(topic: &str, query: TopicQuery) -> StoreTask {
    let query = Query::Topic { topic: bytes(topic), query: query.into() };
    StoreTask::Read { read: ReadId(1), group: GROUP, peer: None, query, wall_ms: 0, stamp: 0 }
}

fn answer_in(done: StoreDone) -> TopicAnswer {
    let StoreDone::Read { answer: Answer::Topic(answer), .. } = done else { panic!("{done:?}") };
    *answer
}

fn ask_topic<S: Store>(worker: &mut Worker<S>, topic: &str, query: TopicQuery) -> TopicAnswer {
    answer_in(run(worker, [question(topic, query)]).pop().expect("the query does not wait"))
}

type Bounds = (Bound<Position>, Bound<Position>);

/// Reads all pages of a range and returns their records. A topic that does not exist has no
/// records.
fn range_of(
    worker: &mut Worker<MemoryStore>,
    topic: &str,
    (mut from, mut to): Bounds,
    reverse: bool,
    limit: u32,
) -> Vec<Log> {
    let mut all = Vec::new();
    loop {
        let answer = ask_topic(worker, topic, TopicQuery::Page { from, to, reverse, limit });
        let TopicAnswer::Records { page: RecordPage { logs, .. }, rest, .. } = answer else {
            assert_eq!(answer, TopicAnswer::Refused(NoTopic));
            return all;
        };
        assert!(logs.len() <= PAGE_LOGS.min(limit as usize));
        assert!(logs.len() == 1 || bodies(&logs).concat().len() <= PAGE_BYTES);
        assert!(rest.is_empty() || !logs.is_empty());
        all.extend(logs);
        if rest.is_empty() {
            return all;
        }
        from = Bound::Included(Position::Seq(rest.start));
        to = Bound::Excluded(Position::Seq(rest.end));
    }
}

fn logs_of(worker: &mut Worker<MemoryStore>, topic: &str) -> Vec<Log> {
    range_of(worker, topic, (Bound::Unbounded, Bound::Unbounded), false, u32::MAX)
}

fn bodies(logs: &[Log]) -> Vec<Bytes> {
    logs.iter().map(|log| log.body.clone()).collect()
}

fn id(ms: u64, seq: u64) -> LogId {
    LogId { ms, seq }
}

fn plain(command: TopicCommand<Bytes>) -> Command<Bytes> {
    Command::Topic { topic: bytes("t"), command }
}

fn commit(bodies: &[&str]) -> TopicCommand<Bytes> {
    TopicCommand::Commit { bodies: bodies.iter().copied().map(bytes).collect() }
}

fn keep_last(count: u64) -> TopicCommand<Bytes> {
    TopicCommand::Collect(Excess { count: Some(count), ..Excess::default() })
}

fn transact(ops: Vec<Op<Bytes>>) -> Command<Bytes> {
    Command::Transaction(TransactionCommand::Transact { ops })
}

fn prepare(ops: Vec<Op<Bytes>>) -> Command<Bytes> {
    Command::Transaction(TransactionCommand::Prepare { txn: FOREIGN, patience: 5, ops })
}

fn resolve(commits: bool) -> Command<Bytes> {
    Command::Transaction(TransactionCommand::Resolve { txn: FOREIGN, commits })
}

fn on(topic: &str, op: TopicOp<Bytes>) -> Op<Bytes> {
    Op::Topic { topic: bytes(topic), op }
}

fn append(topic: &str, bodies: &[&str]) -> Op<Bytes> {
    on(topic, TopicOp::Append { ms: None, bodies: bodies.iter().copied().map(bytes).collect() })
}

fn change(name: &str, op: ProcOp<Bytes>) -> Op<Bytes> {
    on("t", TopicOp::Proc { name: bytes(name), op })
}

fn make(offset: Offset) -> ProcOp<Bytes> {
    ProcOp::Create { offset, rules: ProcRules::default(), updates: false }
}

fn take(offer: &Offer) -> ProcOp<Bytes> {
    let count = offer.logs.len() as u32;
    ProcOp::Claim { id: offer.id, count, holder: HOLDER, timeout: offer.timeout }
}

/// Rules that allow two attempts of 1 s each.
fn rules(on_max_reclaims: OnMaxReclaims<Bytes>) -> ProcRules<Bytes> {
    ProcRules { max_reclaims: 2, reclaim_timeout: Some(SECOND), on_max_reclaims }
}

fn next(name: &str, count: u32, known: Option<Idle>) -> TopicQuery {
    TopicQuery::Poll { name: bytes(name), count, known }
}

/// A long poll for the records of a topic that was never deleted.
fn follow(from: u64, limit: u32) -> TopicQuery {
    TopicQuery::Follow { from, limit, generation: Some(0) }
}

/// The offer of a proc without a backoff, for records without headers.
fn offered(offer: Offer) -> TopicAnswer {
    TopicAnswer::Offered { offer, headers: vec![], has_backoff: false }
}

fn inspect(name: &str, waits: bool) -> TopicQuery {
    TopicQuery::Proc { name: bytes(name), waits }
}

const PAGE_LOGS: usize = 7;
const PAGE_BYTES: usize = 36_000;
const HOLDER: u64 = 7;
const NOTHING: TopicAnswer = TopicAnswer::Idle(Idle::Nothing);
/// A transaction whose outcome is decided in another shard.
const FOREIGN: TxnId = TxnId { group: GroupId(2), session: SessionId(9), number: 1 };

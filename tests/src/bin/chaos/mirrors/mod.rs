//! Mirrors under chaos. Each of five programs writes keys of its own, and mirrors those of all.
//!
//! A write sets its program's keys `a` and `b` and one of four slots to the write's number, and
//! deletes the other slots. It is a batch, or a transaction that also writes to another shard. The
//! members have small pages and buffers, so loads take several pages, and watches are compacted.

mod checker;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use libring::simulation::Sim;
use libring::{
    Bytes, Change, Error, Item, Limits, Mirror, MirrorError, MirrorOptions, Node, OpenError,
    Options, Range,
};
use ring_core::ids::GroupId;
use ring_core::ring::shard_of;
use tokio::time::{sleep, timeout};

use self::checker::{History, Observation, Outcome, Write};
use crate::scenario::{self, CLIENTS, MEMBERS, seconds, until};
use crate::workloads::number;

/// What the scenario and the hosts share.
struct Run {
    sim: Sim,
    history: RefCell<History>,
    /// Whether the cluster has recovered from the chaos.
    is_calm: Cell<bool>,
    is_idle: Cell<bool>,
    last_mirror: Cell<u64>,
    /// The mirrors that are open once the writers are idle.
    last: RefCell<Vec<Reader>>,
}

/// One mirror.
#[derive(Clone)]
struct Reader {
    id: u64,
    mirror: Mirror,
    max_staleness: Option<Duration>,
    /// The revision that `changed` has last returned.
    notified: Rc<Cell<u64>>,
}

pub(crate) async fn run(sim: Sim) -> Result<(), String> {
    assert_eq!(shard_of(PARTITION.as_bytes(), 2), GroupId(1));
    let run = Rc::new(Run {
        sim: sim.clone(),
        history: RefCell::default(),
        is_calm: Cell::new(false),
        is_idle: Cell::new(false),
        last_mirror: Cell::new(0),
        last: RefCell::default(),
    });
    for host in MEMBERS.into_iter().chain(CLIENTS) {
        let run = Rc::clone(&run);
        sim.host(host, move || program(host, Rc::clone(&run)));
    }
    sleep(seconds(2)).await;
    sim.chaos(seconds(40)).await;
    sleep(seconds(20)).await;
    run.is_calm.set(true);
    sleep(seconds(3)).await;
    run.is_idle.set(true);
    until("a mirror has not opened", async || run.last.borrow().len() == 5).await;
    sleep(seconds(8)).await;
    check_last(&run).await;
    checker::check(&run.history.borrow())
}

/// Without a refresh, every mirror has reached the partition's state, and has reported it.
async fn check_last(run: &Run) {
    let node = Node::open(scenario::options(CLIENTS[0])).await.unwrap();
    let (mut scan, mut items) = (node.partition(PARTITION).scan(Range::all()), Vec::new());
    while let Some(item) = scan.next().await.unwrap() {
        items.push(item);
    }
    for Reader { mirror, notified, .. } in run.last.borrow().iter() {
        assert_eq!(Vec::from_iter(mirror.scan(Range::all()).unwrap()), items);
        assert_eq!(notified.get(), mirror.revision().unwrap().0, "a change was not reported");
    }
}

async fn program(host: &'static str, run: Rc<Run>) {
    let limits = Limits { scan_keys: 4, history_bytes: 1 << 10, ..Limits::default() };
    let node = loop {
        match Node::open(Options { limits: limits.clone(), ..scenario::options(host) }).await {
            Err(OpenError::Unreachable { .. }) => {}
            opened => break opened.unwrap(),
        }
    };
    loop {
        let max_staleness = (run.below(2) == 0).then(|| seconds(1 + run.below(3)));
        let options = max_staleness
            .into_iter()
            .fold(MirrorOptions::new(), |options, max| options.max_staleness(max));
        let begun = run.sim.now();
        match node.partition(PARTITION).mirror_with(Range::all(), options).await {
            Ok(mirror) => {
                let id = run.last_mirror.get() + 1;
                run.last_mirror.set(id);
                let notified = Rc::new(Cell::new(mirror.revision().unwrap().0));
                let reader = Reader { id, mirror, max_staleness, notified };
                run.observe(&reader, Some(begun));
                run.use_mirror(&node, host, &reader).await;
            }
            Err(MirrorError::Call(_)) => sleep(seconds(1)).await,
            Err(error) => panic!("{error}"),
        }
    }
}

impl Run {
    /// Returns after a random time, unless the writers become idle first.
    async fn use_mirror(&self, node: &Node, host: &'static str, reader: &Reader) {
        let write = async {
            let end = self.sim.now() + seconds(self.below(90));
            while !self.is_idle.get() {
                if self.sim.now() > end {
                    return;
                }
                if self.write(node, host).await && self.below(2) == 0 {
                    self.refresh(reader).await;
                }
                self.pause(800).await;
            }
            self.last.borrow_mut().push(reader.clone());
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = write => {}
            () = self.read(reader) => {}
            () = self.follow(reader) => {}
        }
    }

    /// Returns whether the write was acknowledged.
    async fn write(&self, node: &Node, writer: &'static str) -> bool {
        let write = Write { writer, begun: self.sim.now(), outcome: Outcome::Unknown };
        let id = self.history.borrow_mut().begin(write);
        let changes = checker::keys_of(writer, id).map(|(key, is_set)| Change {
            key: Bytes::from(key),
            value: is_set.then(|| id.to_string().into()),
        });
        let result = if self.below(3) == 0 {
            node.partition(PARTITION).batch(changes.collect()).await.map(|it| Some(it.0))
        } else {
            self.commit(node, changes).await.map(|()| None)
        };
        let outcome = match &result {
            Ok(revision) => Outcome::Acknowledged { at: self.sim.now(), revision: *revision },
            Err(error) if error.is_outcome_unknown() => Outcome::Unknown,
            Err(_) => Outcome::Failed,
        };
        self.history.borrow_mut().end(id, outcome);
        result.is_ok()
    }

    async fn commit(
        &self,
        node: &Node,
        changes: impl Iterator<Item = Change<Bytes>>,
    ) -> Result<(), Error> {
        let transaction = node.transaction();
        // About half of these partitions are in the other shard, which then decides.
        transaction.put(&format!("other-{}", self.below(16)), self.below(1000).to_string(), "");
        for Change { key, value } in changes {
            match value {
                Some(value) => transaction.put(PARTITION, key, value),
                None => transaction.delete(PARTITION, key),
            }
        }
        transaction.commit().await
    }

    async fn refresh(&self, reader: &Reader) {
        let (begun, is_calm) = (self.sim.now(), self.is_calm.get());
        match reader.mirror.refresh().await {
            Ok(()) => self.observe(reader, Some(begun)),
            Err(MirrorError::Call(_)) if !is_calm => {}
            Err(error) => panic!("a refresh has failed: {error}"),
        }
    }

    /// Reads now and then, and keeps an iteration open meanwhile.
    async fn read(&self, reader: &Reader) {
        loop {
            self.observe(reader, None);
            let open = reader.mirror.scan(Range::all()).ok();
            let expected = open.clone().map(Vec::from_iter);
            self.pause(400).await;
            assert_eq!(open.map(Vec::from_iter), expected, "an iteration has changed");
        }
    }

    /// Reads each new state. Some waits are cancelled.
    async fn follow(&self, reader: &Reader) {
        loop {
            let limit = Duration::from_millis(10 + self.below(3000));
            if let Ok(changed) = timeout(limit, reader.mirror.changed()).await {
                let revision = changed.unwrap().0;
                assert!(revision > reader.notified.replace(revision), "no state is newer");
                self.observe(reader, None);
            }
        }
    }

    /// Records the state of a mirror. `refreshed` is the start of a refresh that has just ended.
    fn observe(&self, reader: &Reader, refreshed: Option<Duration>) {
        let Reader { id, mirror, max_staleness, .. } = reader;
        let staleness = mirror.staleness().unwrap();
        let is_too_stale = max_staleness.is_some_and(|max| staleness > max);
        let scan = match mirror.scan(Range::all()) {
            Err(MirrorError::Stale { .. }) if is_too_stale && !self.is_calm.get() => return,
            scan => scan.unwrap(),
        };
        assert!(!is_too_stale, "a mirror serves beyond its maximum staleness");
        let revision = scan.revision().0;
        let items: Vec<Item> = scan.collect();
        assert_eq!(mirror.len(), Ok(items.len()));
        for item in &items {
            assert_eq!(mirror.get(&item.key).unwrap().unwrap().value, item.value);
        }
        let items = items.iter().map(|item| {
            let key = String::from_utf8(item.key.to_vec()).unwrap();
            (key, (number(&item.value), item.revision.0))
        });
        let (at, items) = (self.sim.now(), items.collect());
        let seen = Observation { mirror: *id, at, revision, staleness, refreshed, items };
        self.history.borrow_mut().observe(seen);
    }

    async fn pause(&self, milliseconds_max: u64) {
        sleep(Duration::from_millis(1 + self.below(milliseconds_max))).await;
    }

    fn below(&self, limit: u64) -> u64 {
        self.sim.random() % limit
    }
}

/// It is in the first shard, because the last shard of a transaction decides it, and so never lags.
const PARTITION: &str = "shared";

//! Logical clients that use partitions as caches. The reference model checks each reply, and these
//! clients check what a program relies on (check EVICT):
//!
//! 1. A *session*, which is a key without a budget, stays until its TTL may have ended.
//! 2. A write is refused exactly if it exceeds its budget.
//! 3. In the end, the *pages*, which are only ever written with a budget, fit into the last budget,
//!    and include the newest.

pub(crate) mod flood;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, Failure, KeyAction, Reply, TransactionAction};
use ring_core::error::Refused;
use ring_core::format::{CHANGES_EXPIRIES, EVICTION};
use ring_core::ids::{Revision, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::command::{Command, Expect};
use ring_core::shard::kv::command::{Expiry, KeyCommand, Write};
use ring_core::shard::transaction::command::{Op, TransactionCommand};

use super::pick;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::oracle::model::eviction::counted_bytes;
use crate::oracle::model::kv::{changes_expiry, is_over_budget};
use crate::plan::Plan;
use crate::rng::RngStream;
use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// A client that calls any running node of the current release.
pub(crate) struct CacheUser {
    sim: Arc<Sim>,
    rng: Rng,
    home: usize,
    timeout: Duration,
    latency: Duration,
    /// The first two are in different shards, if there are two. The third shares the first's shard.
    partitions: [String; 3],
    /// The counter from which this client derives unique values and amounts.
    number: u64,
    sessions: Vec<Session>,
    is_quiet: bool,
    /// Whether every node of the current release knows that the cluster has its format.
    is_finalized: bool,
    /// The same for the format that can change only an expiry.
    can_expire: bool,
    /// Nodes of an earlier release never change only an expiry.
    has_older_clients: bool,
}

/// A key that no other write follows, and that must not be evicted.
#[derive(Clone)]
struct Session {
    partition: String,
    key: Bytes,
    begun: Nanos,
}

impl CacheUser {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, number: usize) -> Self {
        let (is_quiet, format) = sim.oracle(|oracle| (oracle.is_quiet(), oracle.cluster_format()));
        let user = 2 * len_u64(number) + u64::from(is_quiet);
        Self {
            sim: Arc::clone(sim),
            rng: RngStream::CacheUsers.of(plan.seed).fork(user),
            home: 0,
            timeout: if is_quiet { QUIET_TIMEOUT } else { plan.workload.timeout },
            latency: plan.latency.1 + Duration::from_nanos(plan.pace.sync),
            partitions: [8, 9, 8 + u64::from(plan.shards)].map(|number| plan.partition(number)),
            number: plan.workload.first_value + user * 10_000,
            sessions: Vec::new(),
            is_quiet,
            is_finalized: !plan.releases.has_older_members() || format >= EVICTION,
            can_expire: !plan.releases.has_older_members() || format >= CHANGES_EXPIRIES,
            has_older_clients: plan.releases.clients.is_some(),
        }
    }

    /// Makes a few calls a second until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            if self.roam() {
                let partition = pick(&mut self.rng, &self.partitions);
                match self.rng.below(26) {
                    0..=6 => self.write(&partition).await,
                    7..=9 => self.transact().await,
                    10 | 11 => self.write_under_locks().await,
                    12..=16 => self.read(&partition).await,
                    17 => self.read_due_key(&partition).await,
                    18 if self.rng.chance(1, 2) => self.outgrow_budget(&partition).await,
                    22..=24 if !self.has_older_clients => self.expire(&partition).await,
                    25 if !self.has_older_clients => self.expire_in_transaction().await,
                    _ => self.use_session(partition).await,
                }
            }
            let pause = self.rng.duration(Duration::from_millis(1), Duration::from_millis(300));
            self.sim.time.sleep(pause).await;
        }
    }

    /// Checks rule 3, once all other clients have stopped. Ends when the pages fit.
    pub(crate) async fn audit(mut self) {
        if !self.roam() || !self.is_finalized {
            return;
        }
        for partition in self.partitions.clone() {
            let (key, begun) = (Bytes::from(PAGES[0]), self.sim.now());
            let expiry = Expiry::After(LONG_TTL).evictable(SMALL_BUDGET);
            if !self.put(&partition, key.clone(), expiry).await {
                continue;
            }
            while self.page_bytes(&partition).await > SMALL_BUDGET {
                self.sim.time.sleep(Duration::from_millis(100)).await;
            }
            self.check_kept(&Session { partition, key, begun }).await;
        }
    }

    /// Moves to another node. Returns false if none runs.
    fn roam(&mut self) -> bool {
        let homes = self.sim.serving();
        if !homes.is_empty() {
            self.home = pick(&mut self.rng, &homes);
        }
        !homes.is_empty()
    }

    async fn write(&mut self, partition: &str) {
        let (key, expiry) = self.key_and_expiry();
        let value = self.value();
        let command = match self.rng.below(8) {
            0 => KeyCommand::CompareAndSet { key, expect: Expect::Value(None), value, expiry },
            1 | 2 => {
                let mut writes = vec![Write::Put { key, value, expiry }];
                for _ in 0..=self.rng.below(3) {
                    let (key, expiry) = self.key_and_expiry();
                    writes.push(match self.rng.chance(1, 5) {
                        true => Write::Delete { key },
                        false => Write::Put { key, value: self.value(), expiry },
                    });
                }
                KeyCommand::Batch { writes }
            }
            3 => {
                let key = pick(&mut self.rng, &COUNTERS).into();
                KeyCommand::Increment { key, by: self.amount(), expiry: self.any_expiry() }
            }
            _ => KeyCommand::Put { key, value, expiry },
        };
        self.submit(partition, command).await;
    }

    /// Changes or reads keys in two partitions, which locks them while they may be evicted.
    async fn transact(&mut self) {
        let mut ops = Vec::new();
        for name in &self.partitions.clone()[len_usize(self.rng.below(2))..][..2] {
            let partition = Bytes::from(name.clone());
            let (key, expiry) = self.key_and_expiry();
            match self.rng.below(6) {
                0 | 1 => {
                    let found = self.get(name, key.clone()).await.flatten();
                    let expect = Expect::Revision(found.map_or(Revision(0), |(_, at)| at));
                    ops.push(Op::Expect { partition, key, expect });
                }
                2 | 3 => {
                    let counter = (partition, Bytes::from(pick(&mut self.rng, &COUNTERS)));
                    if self.rng.chance(1, 4) {
                        let (partition, key) = counter.clone();
                        ops.push(Op::Delete { partition, key });
                    }
                    for _ in 0..=self.rng.below(2) {
                        let bounds = (None, self.rng.chance(1, 8).then_some(0));
                        let (by, expiry) = (self.amount(), self.any_expiry());
                        ops.push(Op::increment(counter.clone(), by, bounds, expiry));
                    }
                }
                _ => ops.push(Op::PutWith { partition, key, value: self.value(), expiry }),
            }
        }
        self.commit(ops, Vec::new()).await;
    }

    /// Changes the expiries of a few keys at once, some of them at a revision that was read.
    async fn expire(&mut self, partition: &str) {
        let mut commands = Vec::new();
        for _ in 0..=self.rng.below(3) {
            let (key, expiry) = self.key_and_new_expiry();
            let mut revision = None;
            if self.rng.chance(1, 2) {
                let found = self.get(partition, key.clone()).await.flatten();
                let read = found.map_or(0, |(_, at)| at.0);
                revision = Some(Revision(read + u64::from(self.rng.chance(1, 5))));
            }
            commands.push(KeyCommand::expire(key, revision, expiry));
        }
        let calls = Vec::from_iter(commands.into_iter().map(|it| self.begin_write(partition, it)));
        for (command, pending) in calls {
            self.end_change(&command, pending).await;
        }
    }

    /// Changes expiries in two partitions, also between other changes of the same key, and while
    /// a plain call waits for the lock.
    async fn expire_in_transaction(&mut self) {
        let (mut ops, mut writes) = (Vec::new(), Vec::new());
        for name in &self.partitions.clone()[..2] {
            let partition = Bytes::from(name.clone());
            let (key, expiry) = self.key_and_new_expiry();
            writes.push((name.clone(), KeyCommand::expire(key.clone(), None, expiry)));
            let expire = Op::expire((partition.clone(), key.clone()), expiry);
            match self.rng.below(6) {
                0 => {
                    let (value, expiry) = (self.value(), self.evictable());
                    ops.extend([Op::PutWith { partition, key, value, expiry }, expire]);
                }
                1 => ops.extend([Op::Delete { partition, key }, expire]),
                2 => {
                    let counter = (partition, Bytes::from(pick(&mut self.rng, &COUNTERS)));
                    let add = |by| Op::increment(counter.clone(), by, (None, None), Expiry::Keep);
                    let expire = Op::expire(counter.clone(), expiry);
                    ops.extend([add(self.amount()), expire, add(self.amount())]);
                }
                _ => ops.push(expire),
            }
        }
        self.commit(ops, writes).await;
    }

    /// Writes other evictable keys while a transaction has read-locked the pages.
    async fn write_under_locks(&mut self) {
        let (mut ops, mut writes) = (Vec::new(), Vec::new());
        for name in &self.partitions.clone()[..2] {
            let keys = Vec::from(PAGES.map(Bytes::from));
            let action = Action::Key(KeyAction::GetMany { keys: keys.clone() });
            let Ended::Answered(Ok(Reply::Values(values))) = self.call(name, action).await else {
                return;
            };
            ops.extend(keys.into_iter().zip(values).map(|(key, found)| Op::Expect {
                partition: name.clone().into(),
                key,
                expect: Expect::Revision(found.map_or(Revision(0), |(_, at)| at)),
            }));
            let (partition, key) = (name.clone().into(), COUNTERS[0].into());
            ops.push(Op::Delete { partition, key });
            let (key, value) = (pick(&mut self.rng, &OTHERS).into(), self.value());
            writes.push((name.clone(), KeyCommand::Put { key, value, expiry: self.evictable() }));
        }
        self.commit(ops, writes).await;
    }

    /// Commits a transaction, and makes the `writes` as soon as one participant is prepared.
    async fn commit(&mut self, mut ops: Vec<Op<Bytes>>, writes: Vec<(String, KeyCommand<Bytes>)>) {
        if !self.roam() {
            return;
        }
        let timeout = nanos(self.timeout);
        let number = self.sim.oracle(|oracle| oracle.on_transaction(self.home, timeout, &mut ops));
        let command = Command::Transaction(TransactionCommand::Transact { ops: ops.clone() });
        self.announce(&command);
        let pending = self.begin("", Action::Transaction(TransactionAction::Commit { ops }));
        let mut others = Vec::new();
        if !writes.is_empty() {
            for _ in 0..POLLS_MAX {
                if self.sim.oracle(|oracle| oracle.transactions.is_prepared(number)) {
                    break;
                }
                self.sim.time.sleep(self.latency / 2).await;
            }
        }
        if self.roam() {
            others.extend(writes.into_iter().map(|(name, write)| self.begin_write(&name, write)));
        }
        let ended = self.end_change(&command, pending).await;
        self.sim.oracle(|oracle| oracle.on_transaction_ended(number, &ended, self.sim.now()));
        for (command, pending) in others {
            self.end_change(&command, pending).await;
        }
    }

    /// Keeps the TTL of a key while its value grows beyond the budget.
    async fn outgrow_budget(&mut self, partition: &str) {
        let key = Bytes::from(pick(&mut self.rng, &OTHERS));
        self.put(partition, key.clone(), Expiry::After(LONG_TTL).evictable(SMALL_BUDGET)).await;
        let value = self.value_of(SMALL_BUDGET + 1);
        self.submit(partition, KeyCommand::Put { key, value, expiry: Expiry::Keep }).await;
    }

    async fn read(&mut self, partition: &str) {
        let (key, _) = self.key_and_expiry();
        let action = match self.rng.below(6) {
            0 => KeyAction::Ttl { key },
            4 if self.can_expire && !self.has_older_clients && self.rng.chance(1, 2) => {
                KeyAction::GetExpiring { keys: Vec::new() }
            }
            1 | 2 => {
                let keys = PAGES.into_iter().chain(OTHERS).chain(COUNTERS);
                KeyAction::GetMany { keys: keys.map(Bytes::from).collect() }
            }
            3 => KeyAction::Keys { from: Bytes::new(), to: None, limit: 100 },
            4 => return drop(self.call(partition, Action::Info).await),
            _ => return drop(self.get(partition, key).await),
        };
        self.call(partition, Action::Key(action)).await;
    }

    /// Gets the last of several keys that are due by the wall clock.
    async fn read_due_key(&mut self, partition: &str) {
        let wall_ms = lock(&self.sim.machines[self.home].clock).now(self.sim.now()).wall_ms;
        let expiry = Expiry::At(wall_ms + self.rng.below(20));
        let put = |key: &'static [u8]| Write::Put { key: key.into(), value: self.tag(), expiry };
        let writes = Vec::from(DUE.map(put));
        self.submit(partition, KeyCommand::Batch { writes }).await;
        self.get(partition, DUE[DUE.len() - 1].into()).await;
    }

    /// Creates a session, sometimes in place of an evictable key, or checks one.
    async fn use_session(&mut self, partition: String) {
        if self.sessions.len() >= SESSIONS_MAX {
            let session = pick(&mut self.rng, &self.sessions);
            return self.check_kept(&session).await;
        }
        let (key, begun) = (Bytes::from(format!("s{}", self.amount())), self.sim.now());
        let expiry = Expiry::After(LONG_TTL);
        if self.rng.chance(1, 2)
            && !self.put(&partition, key.clone(), expiry.evictable(BUDGET)).await
        {
            return;
        }
        if self.put(&partition, key.clone(), expiry).await {
            self.sessions.push(Session { partition, key, begun });
        }
    }

    async fn check_kept(&self, Session { partition, key, begun }: &Session) {
        if self.get(partition, key.clone()).await == Some(None) {
            let (ttl, now) = (nanos(LONG_TTL), self.sim.now());
            if !self.sim.oracle(|oracle| oracle.may_have_ended(partition, *begun, ttl, now)) {
                self.fail(format!("{partition}/{key:?} was set at {begun}, and is gone at {now}"));
            }
        }
    }

    async fn page_bytes(&self, partition: &str) -> u64 {
        let mut bytes = 0;
        for key in PAGES {
            let found = self.get(partition, key.into()).await.flatten();
            bytes += found.map_or(0, |(value, _)| counted_bytes(key, Some(&value)));
        }
        bytes
    }

    /// Returns `None` if the call fails.
    async fn get(&self, partition: &str, key: Bytes) -> Option<Option<(Bytes, Revision)>> {
        let action = Action::Get { key, consistency: Consistency::Linearizable };
        let Ended::Answered(Ok(Reply::Value(found))) = self.call(partition, action).await else {
            return None;
        };
        Some(found)
    }

    /// Puts a small value, and returns whether that was acknowledged.
    async fn put(&mut self, partition: &str, key: Bytes, expiry: Expiry) -> bool {
        let command = KeyCommand::Put { key, value: self.tag(), expiry };
        matches!(self.submit(partition, command).await, Ended::Answered(Ok(Reply::Written { .. })))
    }

    async fn submit(&self, partition: &str, write: KeyCommand<Bytes>) -> Ended {
        let (command, pending) = self.begin_write(partition, write);
        self.end_change(&command, pending).await
    }

    fn begin_write(&self, partition: &str, write: KeyCommand<Bytes>) -> (Command<Bytes>, Pending) {
        let command =
            Command::Key { partition: partition.to_owned().into(), command: write.clone() };
        self.announce(&command);
        (command, self.begin(partition, Action::Key(KeyAction::Write(write))))
    }

    fn announce(&self, command: &Command<Bytes>) {
        self.sim.oracle(|oracle| oracle.evictions.on_request(command, !self.is_finalized));
    }

    /// Waits for the end of a call whose writes are those of `command`, and checks rule 2.
    async fn end_change(&self, command: &Command<Bytes>, pending: Pending) -> Ended {
        let is_supported =
            if changes_expiry(command) { self.can_expire } else { self.is_finalized };
        let ended = self.end(pending, is_supported).await;
        let is_right = match ended {
            Ended::Refused(Refused::OverBudget { .. }) => {
                self.sim.tracker(|tracker| tracker.reach(CoveragePoint::OverBudgetRefused));
                is_over_budget(command)
            }
            Ended::Refused(_) | Ended::Lost { taken: false } => true,
            Ended::Answered(_) | Ended::Lost { taken: true } => !is_over_budget(command),
        };
        if !is_right {
            self.fail(format!("{command:?} ends with {ended:?}"));
        }
        ended
    }

    async fn call(&self, partition: &str, action: Action) -> Ended {
        self.end(self.begin(partition, action), self.is_finalized).await
    }

    fn begin(&self, partition: &str, action: Action) -> Pending {
        let ask = Ask { timeout: self.timeout, partition: partition.to_owned(), action };
        self.sim.machines[self.home].inbox.call(ask)
    }

    /// Waits for the end of a call, which must succeed in a healthy cluster that has room.
    async fn end(&self, pending: Pending, is_supported: bool) -> Ended {
        let ended = pending.await;
        let is_excused = match &ended {
            Ended::Answered(Ok(_)) | Ended::Refused(Refused::OverBudget { .. }) => true,
            Ended::Answered(Err(Failure::Older)) => !is_supported,
            // Live data can take a small disk below the floors. The oracle checks each such reply.
            Ended::Answered(Err(Failure::DiskFull(_))) if self.is_quiet => {
                self.sim.oracle(|oracle| oracle.may_refuse_evictables_since(self.sim.now()))
            }
            Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. } => !self.is_quiet,
        };
        if !is_excused {
            self.fail(format!("a call ends with {ended:?}"));
        }
        ended
    }

    fn fail(&self, problem: String) {
        self.sim.oracle(|oracle| oracle.fail("EVICT", problem));
    }

    /// A page with a budget, or another key with any expiry.
    fn key_and_expiry(&mut self) -> (Bytes, Expiry) {
        match self.is_finalized && self.rng.chance(1, 2) {
            true => (pick(&mut self.rng, &PAGES).into(), self.evictable()),
            false => (pick(&mut self.rng, &OTHERS).into(), self.any_expiry()),
        }
    }

    /// A key and an expiry that it can get without a value. A page always stays evictable.
    fn key_and_new_expiry(&mut self) -> (Bytes, Expiry) {
        let (key, _) = self.key_and_expiry();
        let evictable = self.evictable();
        let lasting = if PAGES.contains(&&key[..]) { evictable.plain() } else { Expiry::Never };
        (key, pick(&mut self.rng, &[evictable, evictable.plain(), lasting]))
    }

    fn any_expiry(&mut self) -> Expiry {
        let evictable = self.evictable();
        let others =
            [evictable.plain(), Expiry::Keep, Expiry::Keep, Expiry::Never, Expiry::WhileUp];
        if self.rng.chance(3, 5) { evictable } else { pick(&mut self.rng, &others) }
    }

    fn evictable(&mut self) -> Expiry {
        let wall_ms = lock(&self.sim.machines[self.home].clock).now(self.sim.now()).wall_ms;
        let expiry = match self.rng.below(6) {
            0 => Expiry::At(wall_ms + self.rng.below(5_000)),
            1 | 2 => Expiry::After(LONG_TTL),
            _ => {
                Expiry::After(self.rng.duration(Duration::from_millis(50), Duration::from_secs(5)))
            }
        };
        let rare = pick(&mut self.rng, &[1023, 1024, 1024, SMALL_BUDGET, 3000, 2 * BUDGET]);
        expiry.evictable(if self.rng.chance(1, 4) { rare } else { BUDGET })
    }

    /// A unique value. Some are the largest small or the smallest large ones, and some fill a
    /// budget or exceed it by one byte.
    fn value(&mut self) -> Bytes {
        let counted = pick(&mut self.rng, &[1024, 1025, 1025, SMALL_BUDGET, SMALL_BUDGET + 1]);
        if self.rng.chance(1, 3) { self.value_of(counted) } else { self.tag() }
    }

    /// A unique value that counts as this size, with its key.
    fn value_of(&mut self, counted: u64) -> Bytes {
        let mut value = self.tag().to_vec();
        value.resize(len_usize(counted) - PAGES[0].len(), b'.');
        value.into()
    }

    /// A short unique value.
    fn tag(&mut self) -> Bytes {
        format!("c{}", self.amount()).into()
    }

    fn amount(&mut self) -> i64 {
        self.number += 1;
        self.number.cast_signed()
    }
}

const PAGES: [&[u8]; 5] = [b"p0", b"p1", b"p2", b"p3", b"p4"];
/// The keys that change their class.
const OTHERS: [&[u8]; 4] = [b"m0", b"m1", b"m2", b"m3"];
const COUNTERS: [&[u8]; 2] = [b"n0", b"n1"];
const DUE: [&[u8]; 8] = [b"d0", b"d1", b"d2", b"d3", b"d4", b"d5", b"d6", b"d7"];
/// The usual budget, which has room for four keys.
const BUDGET: u64 = 4096;
const SMALL_BUDGET: u64 = 2048;
/// How often a client looks for a prepared participant, twice in each `latency`.
const POLLS_MAX: usize = 12;
const SESSIONS_MAX: usize = 2;
/// A TTL that only a wrong clock can end during a run.
const LONG_TTL: Duration = Duration::from_secs(3 * 3600);
/// The timeout of a call in a healthy cluster.
const QUIET_TIMEOUT: Duration = Duration::from_secs(15);

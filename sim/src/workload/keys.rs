//! Logical clients that use the key operations of protocol version 6: writes with an expiry,
//! increments, TTL queries, multi-key gets, and listings. `oracle/keys.rs` checks the replies.
//!
//! In a mixed plan, transactions and other clients write these keys too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, KeyAction, Reply, SemaphoreAction, TransactionAction};
use ring_core::ids::{Revision, len_u64};
use ring_core::rng::Rng;
use ring_core::shard::command::Expect;
use ring_core::shard::kv::command::{Expiry, KeyCommand, Write};
use ring_core::shard::transaction::command::Op;

use super::pick;
use crate::lock;
use crate::oracle::COUNTER;
use crate::plan::Plan;
use crate::rng::RngStream;
use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// A client that calls any running node.
pub(crate) struct KeyUser {
    sim: Arc<Sim>,
    rng: Rng,
    home: usize,
    timeout: Duration,
    round_trip: Duration,
    /// Two partitions, which are in different shards unless the cluster has only one shard.
    partitions: [String; 2],
    /// The counter from which this client derives unique values and the amounts of its increments.
    number: u64,
    is_quiet: bool,
}

impl KeyUser {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, number: usize) -> Self {
        let is_quiet = sim.oracle(|oracle| oracle.is_quiet());
        let user = 2 * len_u64(number) + u64::from(is_quiet);
        // Choose partitions that no client watches.
        let first = if plan.workload.is_mixed { 1 } else { 5 };
        Self {
            sim: Arc::clone(sim),
            rng: RngStream::KeyUsers.of(plan.seed).fork(user),
            home: 0,
            timeout: if is_quiet { QUIET_TIMEOUT } else { plan.workload.timeout },
            round_trip: 2 * plan.latency.1 + Duration::from_nanos(plan.pace.sync),
            partitions: [first, first + 1].map(|number| plan.partition(number)),
            number: plan.workload.first_value + user * 10_000,
            is_quiet,
        }
    }

    /// Makes a few calls a second until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            let homes = self.sim.serving();
            if !homes.is_empty() {
                self.home = pick(&mut self.rng, &homes);
            }
            match self.rng.below(10) {
                0..=2 => self.transact().await,
                3..=6 => self.write().await,
                _ => self.read().await,
            }
            let pause = self.rng.duration(Duration::ZERO, Duration::from_millis(500));
            self.sim.time.sleep(pause).await;
        }
    }

    async fn write(&mut self) {
        let (key, value, expiry) = (pick(&mut self.rng, &KEYS).into(), self.value(), self.expiry());
        let command = match self.rng.below(10) {
            0 => KeyCommand::Put { key, value, expiry },
            1 => {
                let absent = [Expect::Revision(Revision(0)), Expect::Value(None)];
                KeyCommand::CompareAndSet {
                    key,
                    expect: pick(&mut self.rng, &absent),
                    value,
                    expiry,
                }
            }
            2 | 3 => {
                let other = match (self.rng.chance(1, 2), Bytes::from(KEYS[0])) {
                    (true, key) => Write::Delete { key },
                    (false, key) => Write::Put { key, value: self.value(), expiry: self.expiry() },
                };
                let key = pick(&mut self.rng, &KEYS[1..]).into();
                KeyCommand::Batch { writes: vec![Write::Put { key, value, expiry }, other] }
            }
            4 | 5 => {
                let by = pick(&mut self.rng, &[1, 7, i64::MAX]);
                KeyCommand::Increment { key: KEYS[2].into(), by, expiry }
            }
            _ => {
                let by = i64::try_from(self.number).expect("the numbers are small");
                KeyCommand::Increment { key: COUNTER.into(), by, expiry: Expiry::Never }
            }
        };
        let partition = pick(&mut self.rng, &self.partitions);
        let at = command.writes().find(|(.., expiry)| matches!(expiry, Expiry::At(_)));
        let read = at.map(|(key, ..)| KeyAction::Ttl { key: key.clone() });
        self.call(&partition, KeyAction::Write(command)).await;
        // Such a key is short-lived, so other reads rarely find it.
        if let Some(read) = read {
            self.call(&partition, read).await;
        }
    }

    async fn read(&mut self) {
        let partition = pick(&mut self.rng, &self.partitions);
        let (key, limit) = (pick(&mut self.rng, &KEYS).into(), pick(&mut self.rng, &[1, 2, 100]));
        let (partition, mut action) = match self.rng.below(6) {
            0 | 1 => (partition, KeyAction::Ttl { key }),
            2 | 3 => {
                let keys = KEYS.into_iter().chain([COUNTER]).map(Bytes::from).chain([key]);
                (partition, KeyAction::GetMany { keys: keys.collect() })
            }
            4 => {
                let to = self.rng.chance(1, 2).then(|| Bytes::from(COUNTER));
                (partition, KeyAction::Keys { from: KEYS[0].into(), to, limit })
            }
            _ => {
                let shard = self.sim.oracle(|oracle| oracle.home_of(&partition));
                let prefix = pick(&mut self.rng, &["", "x", "p"]).to_owned();
                (prefix, KeyAction::Partitions { shard, from: Bytes::new(), limit })
            }
        };
        for _ in 0..PAGES_MAX {
            let ended = self.call(&partition, action.clone()).await;
            let (
                KeyAction::Keys { from, .. } | KeyAction::Partitions { from, .. },
                Ended::Answered(Ok(Reply::Names { next: Some(next), .. })),
            ) = (&mut action, ended)
            else {
                return;
            };
            *from = next;
        }
    }

    /// Writes a key with an expiry to each partition, in one transaction. Sometimes releases the
    /// node's leases while the transaction is in progress.
    async fn transact(&mut self) {
        // Releasing the node's leases makes the node's other calls fail, which is not allowed in a
        // healthy cluster.
        let releases = !self.is_quiet && self.rng.chance(1, 2);
        let partitions = self.partitions.clone();
        let put = |partition: String| Op::PutWith {
            partition: partition.into(),
            key: pick(&mut self.rng, &KEYS).into(),
            value: self.value(),
            expiry: if releases { Expiry::WhileUp } else { self.expiry() },
        };
        let mut ops = Vec::from(partitions.map(put));
        let timeout = nanos(self.timeout);
        let number = self.sim.oracle(|oracle| oracle.on_transaction(self.home, timeout, &mut ops));
        let pending = self.begin("", Action::Transaction(TransactionAction::Commit { ops }));
        let mut release = None;
        if releases {
            // Wait until a participant of the transaction is prepared, or the call has ended.
            self.sim.time.sleep(self.round_trip).await;
            while pending.request().is_some()
                && !self.sim.oracle(|it| it.transactions.is_prepared(number))
            {
                self.sim.time.sleep(self.round_trip / 4).await;
            }
            release = Some(self.begin("", Action::Semaphore(SemaphoreAction::ReleaseAll)));
        }
        let ended = self.end(pending).await;
        self.sim.oracle(|oracle| oracle.on_transaction_ended(number, &ended, self.sim.now()));
        if let Some(release) = release {
            release.await;
        }
    }

    async fn call(&self, partition: &str, action: KeyAction) -> Ended {
        let begun = self.sim.oracle(|oracle| oracle.on_key_call(partition, self.sim.now()));
        let ended = self.end(self.begin(partition, Action::Key(action.clone()))).await;
        self.sim.oracle(|oracle| oracle.on_key_ended((partition, &action), begun, &ended));
        ended
    }

    fn begin(&self, partition: &str, action: Action) -> Pending {
        self.sim.note(self.home, format!("key call: {partition} {action:?}"));
        let ask = Ask { timeout: self.timeout, partition: partition.to_owned(), action };
        self.sim.machines[self.home].inbox.call(ask)
    }

    /// Waits for the end of a call, which must succeed in a healthy cluster.
    async fn end(&self, pending: Pending) -> Ended {
        let ended = pending.await;
        let is_excused = match &ended {
            Ended::Answered(Ok(_)) => true,
            Ended::Answered(Err(Failure::Malformed | Failure::Older)) => false,
            Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. } => !self.is_quiet,
        };
        self.sim.note(self.home, format!("key call: {ended:?}"));
        if !is_excused {
            self.sim.oracle(|oracle| oracle.fail("KEY", format!("a call ends with {ended:?}")));
        }
        ended
    }

    fn expiry(&mut self) -> Expiry {
        let short = self.rng.duration(self.round_trip, 6 * self.round_trip);
        let long = self.rng.duration(self.round_trip, Duration::from_secs(3) + self.round_trip);
        let wall_ms = lock(&self.sim.machines[self.home].clock).now(self.sim.now()).wall_ms;
        let at = Expiry::At(wall_ms + self.rng.below(3_500) - 500);
        let [short, long] = [short, long].map(Expiry::After);
        let all = [short, long, long, at, at, Expiry::WhileUp, Expiry::Keep, Expiry::Never];
        pick(&mut self.rng, &all)
    }

    /// Returns a unique value.
    fn value(&mut self) -> Bytes {
        self.number += 1;
        format!("w{}", self.number).into()
    }
}

/// The keys that expire. The last key is also used for increments.
const KEYS: [&[u8]; 3] = [b"k0", b"k1", b"n1"];
/// The maximum number of pages that one listing reads.
const PAGES_MAX: usize = 3;
/// The timeout of a call in a healthy cluster.
const QUIET_TIMEOUT: Duration = Duration::from_secs(15);

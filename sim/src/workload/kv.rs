//! Key-value clients. Each makes one call at a time and records the result.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, Failure, Reply, put_action};
use ring_core::ids::{CursorId, Revision, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::command::{Change, Expect, Page};
use ring_core::shard::kv::command::Expiry;
use serde_json::Value as Json;

use crate::check::history::{Done, Key, Op, ProcessId, Recorder, Value, name_of, parse};
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::plan::WorkloadSpec;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};
use crate::world::clock::Nanos;

/// A logical client of one machine's node.
pub struct Client {
    sim: Arc<Sim>,
    recorder: Recorder,
    process: ProcessId,
    rng: Rng,
    /// The machine whose node the client calls, unless that node is down.
    home: usize,
    timeout: Duration,
    padding: u64,
}

/// The keys that all clients use. A key is retired after about 100 writes, so that its history
/// stays short enough to check.
#[derive(Debug)]
pub struct Keys {
    partitions: Vec<String>,
    /// True if other kinds of clients write these keys too. Shared keys are never retired.
    is_shared: bool,
    slots: Vec<Slot>,
    next_value: u64,
}

#[derive(Clone, Debug, Default)]
struct Slot {
    generation: u64,
    writes: u64,
    /// The value and revision that a client last read or wrote.
    seen: Option<(Value, u64)>,
}

/// The number of writes after which a key is retired.
const WRITES_MAX: u64 = 100;
/// Groups forget a session that is idle for longer than this.
const SESSION_MEMORY: Nanos = 60_000_000_000;

impl Keys {
    /// The partitions and keys of a workload.
    #[must_use]
    pub fn new(&WorkloadSpec { partitions, keys, first_value, .. }: &WorkloadSpec) -> Self {
        Self {
            partitions: (0..partitions).map(partition_name).collect(),
            is_shared: false,
            slots: vec![Slot::default(); len_usize(partitions * keys)],
            next_value: first_value + 1,
        }
    }

    /// The keys `k0` and `k1` of these partitions, which other kinds of clients write too.
    pub(crate) fn shared(partitions: Vec<String>, first_value: u64) -> Self {
        let slots = vec![Slot::default(); 2 * partitions.len()];
        Self { partitions, is_shared: true, slots, next_value: first_value + 1 }
    }

    /// Every key that was ever written, and every partition.
    #[must_use]
    pub fn all(&self) -> (Vec<Key>, Vec<String>) {
        let mut keys = Vec::new();
        for (place, slot) in self.slots.iter().enumerate() {
            for generation in 0..=slot.generation {
                keys.push(self.key(place, generation));
            }
        }
        (keys, self.partitions.clone())
    }

    fn key(&self, place: usize, generation: u64) -> Key {
        let (partition, slot) = (self.partition(place), place / self.partitions.len());
        match self.is_shared {
            true => Key::new(partition, &format!("k{slot}")),
            false => Key::new(partition, &format!("k{slot}.{generation}")),
        }
    }

    fn partition(&self, place: usize) -> &str {
        &self.partitions[place % self.partitions.len()]
    }

    fn read(&self, rng: &mut Rng) -> Key {
        let place = len_usize(rng.below(len_u64(self.slots.len())));
        let generation = self.slots[place].generation;
        self.key(place, generation.saturating_sub(u64::from(rng.chance(1, 20))))
    }

    fn write(&mut self, place: usize) -> Key {
        let slot = &mut self.slots[place];
        slot.writes += 1;
        if slot.writes > WRITES_MAX {
            *slot = Slot { generation: slot.generation + 1, writes: 1, seen: None };
        }
        let generation = slot.generation;
        self.key(place, generation)
    }

    fn value(&mut self) -> Value {
        self.next_value += 1;
        Value::Number(self.next_value)
    }

    /// Generates an operation.
    fn draw(&mut self, workload: &WorkloadSpec, rng: &mut Rng) -> Op {
        let place = len_usize(rng.below(len_u64(self.slots.len())));
        let local = rng.chance(workload.local, 100);
        let mut roll = rng.below(workload.mix.iter().sum());
        let kind = workload.mix.iter().position(|weight| {
            let hit = roll < *weight;
            roll = roll.saturating_sub(*weight);
            hit
        });
        match kind {
            Some(0) | None => Op::Get { key: self.read(rng), local },
            Some(1) => Op::Put { key: self.write(place), value: self.value() },
            Some(2) => Op::Delete { key: self.write(place) },
            Some(3) => {
                let key = self.write(place);
                let seen = self.slots[place].seen.clone();
                Op::Cas {
                    key,
                    old: seen.map(|(value, _)| value),
                    new: (!rng.chance(1, 8)).then(|| self.value()),
                }
            }
            Some(4) => {
                let key = self.write(place);
                let seen = self.slots[place].seen.as_ref();
                Op::CasRev {
                    key,
                    revision: seen.map_or(0, |(_, revision)| *revision),
                    new: (!rng.chance(1, 8)).then(|| self.value()),
                }
            }
            Some(5) => self.draw_batch(place, rng),
            Some(_) => self.draw_scan(place, local, rng),
        }
    }

    fn draw_batch(&mut self, place: usize, rng: &mut Rng) -> Op {
        let partition = place % self.partitions.len();
        let mut changes = Vec::new();
        for place in (partition..self.slots.len()).step_by(self.partitions.len()) {
            if rng.chance(1, 2) || (changes.is_empty() && place + 1 >= self.slots.len()) {
                let value = (!rng.chance(1, 6)).then(|| self.value());
                changes.push((self.write(place), value));
            }
        }
        if changes.is_empty() {
            let value = self.value();
            changes.push((self.write(place), Some(value)));
        }
        Op::Batch { changes }
    }

    fn draw_scan(&mut self, place: usize, local: bool, rng: &mut Rng) -> Op {
        let partition = self.partition(place);
        let bound = |rng: &mut Rng| Key::new(partition, &format!("k{}", rng.below(4)));
        let from = match rng.chance(1, 2) {
            true => Key::new(partition, ""),
            false => bound(rng),
        };
        let to = rng.chance(1, 3).then(|| bound(rng));
        Op::Scan { from, to, limit: 1 + rng.below(12), reverse: rng.chance(1, 3), local }
    }

    /// Remembers a response's value and revision for later compare-and-sets.
    fn learn(&mut self, op: &Op, done: &Done) {
        let (key, seen) = match (op, done) {
            (Op::Get { key, .. }, Done::Value(found)) => {
                let found = found.as_ref();
                (key, found.and_then(|(value, revision)| Some((value.clone(), (*revision)?))))
            }
            (Op::Put { key, value }, Done::Written { revision: Some(r) }) => {
                (key, Some((value.clone(), *r)))
            }
            _ => return,
        };
        for place in 0..self.slots.len() {
            let slot = &self.slots[place];
            if self.key(place, slot.generation) == *key {
                self.slots[place].seen = seen;
                return;
            }
        }
    }
}

pub(crate) fn partition_name(partition: u64) -> String {
    format!("p{partition}")
}

impl Client {
    /// Creates a client that calls the node on machine `home`.
    #[must_use]
    pub fn new(
        sim: Arc<Sim>,
        recorder: Recorder,
        rng: Rng,
        home: usize,
        workload: &WorkloadSpec,
    ) -> Self {
        Self {
            process: recorder.process(),
            sim,
            recorder,
            rng,
            home,
            timeout: workload.timeout,
            padding: workload.padding,
        }
    }

    /// Performs one operation at a time until `until`.
    pub async fn work(mut self, keys: Arc<Mutex<Keys>>, workload: WorkloadSpec, until: Nanos) {
        let pause = 2_000_000_000 * len_u64(workload.clients) / workload.rate.max(1);
        while self.sim.now() < until {
            let wait = self.rng.below(pause);
            self.sim.time.sleep(Duration::from_nanos(wait)).await;
            let op = lock(&keys).draw(&workload, &mut self.rng);
            if let Some(done) = self.perform(&op).await {
                lock(&keys).learn(&op, &done);
            }
        }
    }

    /// Performs and records one operation. Returns `None` if it failed or its outcome is unknown.
    pub async fn perform(&mut self, op: &Op) -> Option<Done> {
        let machine = self.host();
        self.perform_at(machine, op, action_of(op, self.padding)).await
    }

    /// Puts an expiring key through the node of `machine`.
    pub(crate) async fn put_living(
        &mut self,
        machine: usize,
        key: &Key,
        value: Value,
        life: Expiry,
    ) -> Option<Done> {
        let encoded = encode(&value, self.padding);
        let action = put_action(name_of(key), encoded, life);
        let op = Op::Put { key: key.clone(), value };
        self.perform_at(machine, &op, (key.partition().to_owned(), action)).await
    }

    async fn perform_at(
        &mut self,
        machine: usize,
        op: &Op,
        (partition, action): (String, Action),
    ) -> Option<Done> {
        let node = Some(len_u64(machine) + 1);
        let begun = self.sim.now();
        self.recorder.invoke(begun, self.process, node, op.clone());
        let question = self.sim.oracle(|oracle| {
            oracle.watches.on_writing(op);
            oracle.on_question(&partition, begun)
        });
        let ended = self.ask(machine, partition, action).await;
        let answered = self.sim.now();
        if answered - begun > SESSION_MEMORY {
            self.sim.tracker(|tracker| tracker.reach(CoveragePoint::CallOutlasts));
        }
        let (age, done) = match ended {
            // The put tried to bind the key to the node's lease, but that lease had expired. The
            // call had no effect.
            Ended::Answered(Ok(Reply::Semaphore(_))) => {
                (None, Err(Ended::Answered(Err(Failure::Closed { maybe: false }))))
            }
            Ended::Answered(Ok(reply)) => {
                let age = age_of(&reply).map(|age| (answered, age));
                (age, Ok(self.complete(machine, op, reply).await))
            }
            ended @ (Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. }) => {
                (None, Err(ended))
            }
        };
        let now = self.sim.now();
        match done {
            Ok(done) => {
                self.sim.check(|oracle| {
                    oracle.on_answer(op, question, &done, age);
                    oracle.on_acknowledged(question, &done, answered);
                    oracle.watches.on_done(op, &done)
                });
                self.recorder.ok(now, self.process, done.clone());
                Some(done)
            }
            Err(ended) => {
                let timeout = crate::world::net::nanos(self.timeout);
                let is_over = is_read(op) || ended.certainly_not();
                self.sim.oracle(|oracle| {
                    if let Ended::Answered(Err(failure)) = &ended {
                        oracle.on_failure(op, question, failure, (now, timeout));
                    }
                    if is_over {
                        oracle.on_refused(op);
                    }
                });
                if is_over {
                    self.recorder.fail(now, self.process, word(&ended));
                } else {
                    self.recorder.info(now, self.process, word(&ended));
                    self.process = self.recorder.process();
                }
                None
            }
        }
    }

    /// Directs later calls to the node on machine `home`.
    pub(crate) fn move_to(&mut self, home: usize) {
        self.home = home;
    }

    async fn ask(&self, machine: usize, partition: String, action: Action) -> Ended {
        let ask = Ask { timeout: self.timeout, partition, action };
        if self.sim.pace.caches_reads {
            return self.sim.call_cached(machine, ask, true).await;
        }
        self.sim.machines[machine].inbox.call_unrecorded(ask).await
    }

    /// Chooses the machine to call: `home` if it is up, and otherwise usually a random one.
    fn host(&mut self) -> usize {
        let machines = len_u64(self.sim.machines.len());
        if self.sim.machines[self.home].inbox.is_up() || self.rng.chance(1, 4) {
            return self.home;
        }
        len_usize(self.rng.below(machines))
    }

    /// Converts a reply to its recorded form, fetching the remaining pages of a scan.
    async fn complete(&mut self, machine: usize, op: &Op, reply: Reply) -> Done {
        match reply {
            Reply::Written { revision } => Done::Written { revision: Some(revision.0) },
            Reply::Deleted { existed, revision } => {
                Done::Deleted { existed: Some(existed), revision: Some(revision.0) }
            }
            Reply::Compared { swapped, revision } => {
                Done::Compared { swapped, revision: Some(revision.0) }
            }
            Reply::Value(found) if !is_local(op) => self.found(found),
            Reply::Local { found, .. } if is_local(op) => self.found(found),
            Reply::Page { page, cursor, age, .. } if is_local(op) || age.is_none() => {
                self.rest_of_scan(machine, op, page, cursor).await
            }
            Reply::Value(_)
            | Reply::Local { .. }
            | Reply::Page { .. }
            | Reply::Info { .. }
            | Reply::Status(_)
            | Reply::Changes { .. }
            | Reply::Compacted { .. }
            | Reply::Held { .. }
            | Reply::Semaphore(_)
            | Reply::SemaphoreAnswer(_)
            | Reply::Committed
            | Reply::Conflict(_)
            | Reply::Transactions(_)
            | Reply::Placed { .. }
            | Reply::Appended(_)
            | Reply::Topic(_)
            | Reply::TopicAnswer(_)
            | Reply::Replication(_)
            | Reply::Unclaimed
            | Reply::Delivered(_)
            | Reply::Incremented { .. }
            | Reply::Ttl(_)
            | Reply::Values(_)
            | Reply::Expiring { .. }
            | Reply::Names { .. }
            | Reply::KeyRefused(_)
            | Reply::Pairs { .. }
            | Reply::Step(_) => odd(&reply),
        }
    }

    fn found(&self, found: Option<(Bytes, Revision)>) -> Done {
        Done::Value(found.map(|(value, revision)| (self.read(&value), Some(revision.0))))
    }

    /// Decodes a value. With wrong padding, the result matches no written value.
    fn read(&self, bytes: &[u8]) -> Value {
        let value = parse(bytes);
        match encode(&value, self.padding) == bytes {
            true => value,
            false => Value::from(&*format!("{value}, damaged: {} B", bytes.len())),
        }
    }

    async fn rest_of_scan(
        &mut self,
        machine: usize,
        op: &Op,
        first: Page,
        mut cursor: Option<CursorId>,
    ) -> Done {
        let Op::Scan { from, limit, .. } = op else { return odd(&first) };
        if !is_sound(&first, cursor) {
            return odd(&first);
        }
        let limit = len_usize(*limit);
        let revision = first.revision;
        let mut more = first.more;
        let mut items = first.items;
        while let Some(open) = cursor {
            let missing = limit.saturating_sub(items.len());
            let partition = from.partition().to_owned();
            if missing == 0 || self.rng.chance(1, 16) {
                let end = Action::ScanClose { cursor: open };
                match self.ask(machine, partition, end).await {
                    Ended::Answered(Ok(Reply::Page { page, cursor: None, .. }))
                        if page.items.is_empty() => {}
                    Ended::Answered(Ok(other)) => return odd(&other),
                    Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. } => {}
                }
                break;
            }
            let next = Action::ScanNext {
                cursor: open,
                limit: u32::try_from(missing).expect("scans are short"),
            };
            match self.ask(machine, partition, next).await {
                Ended::Answered(Ok(Reply::Page { page, cursor: then, .. }))
                    if is_sound(&page, then) && page.revision == revision =>
                {
                    items.extend(page.items);
                    more = page.more;
                    cursor = then;
                }
                Ended::Answered(Ok(other)) => return odd(&other),
                Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. } => break,
            }
        }
        let partition = from.partition();
        let item = |(key, value, revision): (Bytes, Bytes, Revision)| {
            let name = String::from_utf8_lossy(&key).into_owned();
            (Key::new(partition, &name), self.read(&value), Some(revision.0))
        };
        Done::Page {
            items: items.into_iter().map(item).collect(),
            more,
            revision: Some(revision.0),
        }
    }
}

/// Records a reply that does not fit its request, for the checkers to report.
fn odd(reply: &impl std::fmt::Debug) -> Done {
    Done::Other(Json::from(format!("{reply:?}")))
}

/// Whether a page is well formed: it has a cursor exactly when more items follow, and a page with a
/// cursor is not empty.
fn is_sound(page: &Page, cursor: Option<CursorId>) -> bool {
    cursor.is_some() == page.more && !(page.more && page.items.is_empty())
}

/// The staleness bound that a read reports, if any.
fn age_of(reply: &Reply) -> Option<Option<Duration>> {
    let (Reply::Local { age, .. } | Reply::Page { age, .. }) = reply else { return None };
    Some(*age)
}

fn is_local(op: &Op) -> bool {
    matches!(op, Op::Get { local: true, .. } | Op::Scan { local: true, .. })
}

fn is_read(op: &Op) -> bool {
    matches!(op, Op::Get { .. } | Op::Scan { .. })
}

fn word(ended: &Ended) -> String {
    match ended {
        Ended::Answered(Ok(_)) => String::from("answered"),
        Ended::Answered(Err(failure)) => match failure {
            Failure::Deadline => String::from("deadline"),
            Failure::OutcomeUnknown => String::from("unknown"),
            Failure::Interrupted => String::from("interrupted"),
            Failure::Older => String::from("older"),
            Failure::Locked => String::from("locked"),
            Failure::DiskFull(_) => String::from("disk full"),
            Failure::DirectoryLost(_) => String::from("directory lost"),
            Failure::Malformed => String::from("malformed"),
            Failure::Closed { .. } => String::from("closed"),
        },
        Ended::Refused(refused) => format!("refused: {refused}"),
        Ended::Lost { taken: true } => String::from("lost"),
        Ended::Lost { taken: false } => String::from("down"),
    }
}

/// Encodes a value for the store. A number is followed by padding.
fn encode(value: &Value, padding: u64) -> Bytes {
    let text = match value {
        Value::Number(number) => {
            let pad = len_usize(number.wrapping_mul(0x9e37_79b9) % (padding + 1));
            format!("{number}{:.<pad$}", "")
        }
        Value::Text(text) => text.to_string(),
    };
    Bytes::from(text)
}

/// Converts an operation to the partition and action of a call.
fn action_of(op: &Op, padding: u64) -> (String, Action) {
    let value = |value: &Value| encode(value, padding);
    let consistency = |local: bool| match local {
        true => Consistency::Local,
        false => Consistency::Linearizable,
    };
    match op {
        Op::Put { key, value: v } => {
            (key.partition().to_owned(), Action::Put { key: name_of(key), value: value(v) })
        }
        Op::Get { key, local } => (
            key.partition().to_owned(),
            Action::Get { key: name_of(key), consistency: consistency(*local) },
        ),
        Op::Delete { key } => (key.partition().to_owned(), Action::Delete { key: name_of(key) }),
        Op::Cas { key, old, new } => (
            key.partition().to_owned(),
            Action::CompareAndSet {
                key: name_of(key),
                expect: Expect::Value(old.as_ref().map(value)),
                value: new.as_ref().map(value),
            },
        ),
        Op::CasRev { key, revision, new } => (
            key.partition().to_owned(),
            Action::CompareAndSet {
                key: name_of(key),
                expect: Expect::Revision(Revision(*revision)),
                value: new.as_ref().map(value),
            },
        ),
        Op::Batch { changes } => {
            let (first, _) = changes.first().expect("a batch changes something");
            let change = |(key, v): &(Key, Option<Value>)| Change {
                key: name_of(key),
                value: v.as_ref().map(value),
            };
            (
                first.partition().to_owned(),
                Action::Batch { changes: changes.iter().map(change).collect() },
            )
        }
        Op::Scan { from, to, limit, reverse, local } => (
            from.partition().to_owned(),
            Action::Scan {
                from: name_of(from),
                to: to.as_ref().map(name_of),
                reverse: *reverse,
                limit: u32::try_from(*limit).expect("scans are short"),
                consistency: consistency(*local),
            },
        ),
        Op::Other { w, f, .. } => panic!("{w} {f} is not a call of this workload"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_their_padding() {
        for number in [0, 1, 77, 123_456_789] {
            for padding in [0, 64, 2048] {
                let bytes = encode(&Value::Number(number), padding);
                assert_eq!(parse(&bytes), Value::Number(number));
            }
        }
        assert_eq!(parse(b"abc"), Value::from("abc"));
    }

    #[test]
    fn keys_are_retired_and_remembered() {
        let mut keys = Keys::new(&WorkloadSpec {
            partitions: 2,
            keys: 1,
            ..crate::plan::Plan::steady(1).workload
        });
        let first = keys.write(0);
        for _ in 1..WRITES_MAX {
            assert_eq!(keys.write(0), first);
        }
        assert_ne!(keys.write(0), first);
        let (all, partitions) = keys.all();
        assert_eq!(all.len(), 3);
        assert!(all.contains(&first));
        assert_eq!(partitions, ["p0", "p1"]);
    }
}

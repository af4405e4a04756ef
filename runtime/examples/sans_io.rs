//! Three members of `ring-core` alone, with no thread, socket, file or clock. They crash, and
//! recover from their WALs.
//!
//! Run it with `cargo run -p libring --example sans_io`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::collections::BTreeMap;
use std::error::Error;
use std::mem;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Call, Consistency, Failure, Reply};
use ring_core::event::{Event, Halt};
use ring_core::ids::{ConnId, RequestId, SegmentId};
use ring_core::io::Dial;
use ring_core::request::Effect;
use ring_core::rng::Rng;
use ring_core::shard::Worker;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::MemoryStore;
use ring_core::time::Now;
use ring_core::wal::record::Batch;
use ring_core::wire::Message;
use ring_core::{Config, Input, Node, Outbox, Restored, World, carry_out, wal};

fn main() -> Result<(), Box<dyn Error>> {
    // The seed is the only source of randomness, so every run is identical.
    println!("after the recovery, a reads: {:?}", run(42)?);
    Ok(())
}

fn run(seed: u64) -> Result<Bytes, Box<dyn Error>> {
    let mut cluster = Cluster::new(seed);
    for name in NAMES {
        cluster.start(name)?;
    }
    cluster.call("a", Action::Put { key: "ada".into(), value: "countess".into() })?;

    // Two of three members are a majority.
    cluster.crash("a");
    cluster.call("b", Action::Put { key: "ada".into(), value: "programmer".into() })?;

    // Now the second write exists only in two WALs. c recovers it, and replicates it to a.
    cluster.crash("b");
    cluster.crash("c");
    cluster.start("a")?;
    cluster.start("c")?;
    let get = Action::Get { key: "ada".into(), consistency: Consistency::Linearizable };
    let Reply::Value(Some((value, _))) = cluster.call("a", get)? else {
        return Err("the key is lost".into());
    };
    assert_eq!(value, "programmer");
    Ok(value)
}

/// The members and their environment.
struct Cluster {
    now: Now,
    rng: Rng,
    processes: BTreeMap<Name, Process>,
    disks: BTreeMap<Name, Disk>,
    network: Network,
    last_request: u64,
    replies: BTreeMap<RequestId, Result<Reply, Failure>>,
}

/// The state that a crash destroys.
struct Process {
    node: Node,
    worker: Worker<MemoryStore>,
}

/// The state that survives a crash.
#[derive(Default)]
struct Disk {
    segments: BTreeMap<SegmentId, Bytes>,
    /// The store as of its last sync. The WAL has all later writes.
    store: MemoryStore,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        Self {
            now: Now::default(),
            rng: Rng::new(seed),
            processes: BTreeMap::new(),
            disks: BTreeMap::new(),
            network: Network::default(),
            last_request: 0,
            replies: BTreeMap::new(),
        }
    }

    /// Starts a member from its disk, which is empty at first.
    fn start(&mut self, name: Name) -> Result<(), Box<dyn Error>> {
        let members = NAMES.map(|name| (name.into(), name.into())).into();
        let config = Config { name: name.into(), members, shards: 2, ..Config::default() };
        let disk = self.disks.entry(name).or_default();
        let log = wal::recover(&mut disk.segments)?;
        let (worker, store) = Worker::new(disk.store.clone(), &config.limits)?;
        let restored = Restored { log, store, ..Restored::default() };
        // Each start needs a seed of its own.
        let node = Node::new(config, restored, self.rng.next(), self.now)?;
        self.processes.insert(name, Process { node, worker });
        self.network.inboxes.insert(name, Vec::new());
        Ok(())
    }

    fn crash(&mut self, name: Name) {
        self.processes.remove(name);
        self.network.detach(name);
    }

    /// Submits a call to a member, and runs the cluster until that member replies.
    fn call(&mut self, name: Name, action: Action) -> Result<Reply, Box<dyn Error>> {
        self.last_request += 1;
        let request = RequestId(self.last_request);
        let deadline = self.now.instant + Duration::from_secs(30);
        let call = Call { deadline, partition: "users".into(), action };
        let process = self.processes.get_mut(name).ok_or("the member is down")?;
        process.node.submit(self.now, request, call)?;
        loop {
            for name in NAMES {
                self.turn(name);
            }
            if let Some(reply) = self.replies.remove(&request) {
                return Ok(reply?);
            }
            if self.network.inboxes.values().all(Vec::is_empty) {
                self.advance_to_next_timer();
            }
        }
    }

    /// Passes a running member its inputs, and carries out its outputs.
    fn turn(&mut self, name: Name) {
        let Some(Process { node, worker }) = self.processes.get_mut(name) else { return };
        for input in mem::take(self.network.inbox(name)) {
            node.handle(self.now, input);
        }
        if node.wakeup().is_some_and(|wakeup| wakeup.at <= self.now.instant) {
            node.handle(self.now, Input::Wakeup);
        }
        let mut outbox = Outbox::new();
        node.flush(self.now, &mut outbox);

        let disk = self.disks.entry(name).or_default();
        let network = &mut self.network;
        let replies = &mut self.replies;
        carry_out(&mut outbox, &mut Host { name, worker, disk, network, replies });
    }

    fn advance_to_next_timer(&mut self) {
        let wakeups = self.processes.values().filter_map(|process| process.node.wakeup());
        let next = wakeups.map(|wakeup| wakeup.at).min().expect("a call has a deadline");
        self.now.instant = self.now.instant.max(next);
    }
}

/// Connections without delay or loss. Over sockets, `ring_core::wire` would encode the messages.
#[derive(Default)]
struct Network {
    /// The inputs of each running member's next turn.
    inboxes: BTreeMap<Name, Vec<Input>>,
    /// The two ends of each open connection.
    connections: BTreeMap<ConnId, [Name; 2]>,
    last_conn: u64,
}

impl Network {
    fn inbox(&mut self, name: Name) -> &mut Vec<Input> {
        self.inboxes.get_mut(name).expect("only running members have turns and connections")
    }

    fn connect(&mut self, from: Name, dial: Dial, address: &str) {
        let Some((&to, _)) = self.inboxes.get_key_value(address) else {
            self.inbox(from).push(Input::ConnectFailed { dial });
            return;
        };
        self.last_conn += 1;
        let conn = ConnId(self.last_conn);
        self.connections.insert(conn, [from, to]);
        self.inbox(from).push(Input::Connected { conn, dial: Some(dial) });
        self.inbox(to).push(Input::Connected { conn, dial: None });
    }

    /// Passes an input to the other end of a connection, unless the connection has closed.
    fn deliver(&mut self, from: Name, conn: ConnId, input: Input) {
        if let Some(&[dialer, listener]) = self.connections.get(&conn) {
            self.inbox(if from == dialer { listener } else { dialer }).push(input);
        }
    }

    fn disconnect(&mut self, from: Name, conn: ConnId) {
        self.deliver(from, conn, Input::Disconnected { conn });
        self.connections.remove(&conn);
    }

    fn detach(&mut self, name: Name) {
        for (conn, ends) in self.connections.clone() {
            if ends.contains(&name) {
                self.disconnect(name, conn);
            }
        }
        self.inboxes.remove(name);
    }
}

/// The world of one member, during one turn.
struct Host<'a> {
    name: Name,
    worker: &'a mut Worker<MemoryStore>,
    disk: &'a mut Disk,
    network: &'a mut Network,
    replies: &'a mut BTreeMap<RequestId, Result<Reply, Failure>>,
}

impl World for Host<'_> {
    fn connect(&mut self, dial: Dial, address: String) {
        self.network.connect(self.name, dial, &address);
    }

    fn disconnect(&mut self, conn: ConnId) {
        self.network.disconnect(self.name, conn);
    }

    fn send(&mut self, conn: ConnId, message: Message) {
        self.network.deliver(self.name, conn, Input::Message { conn, message });
    }

    fn await_sent(&mut self, conn: ConnId) {
        if self.network.connections.contains_key(&conn) {
            self.network.inbox(self.name).push(Input::Sent { conn });
        }
    }

    fn append(&mut self, batch: Batch) {
        let segment = self.disk.segments.entry(batch.segment).or_default();
        let mut bytes = Vec::from(mem::take(segment));
        wal::encode_batch(&batch, &mut bytes);
        *segment = bytes.into();
        // With files, `Stored` must wait for the fsyncs that `encode_batch` describes.
        self.network.inbox(self.name).push(Input::Stored { upto: batch.seq });
    }

    fn discard(&mut self, below: SegmentId) {
        self.disk.segments.retain(|segment, _| *segment >= below);
    }

    fn store(&mut self, task: StoreTask) {
        let mut results = Vec::new();
        self.worker.run([task], &mut results);
        // A store on disk would implement `Store::sync` instead.
        if results.iter().any(follows_sync) {
            self.disk.store = self.worker.store().clone();
        }
        self.network.inbox(self.name).extend(results.into_iter().map(Input::Store));
    }

    fn reply(&mut self, request: RequestId, result: Result<Reply, Failure>) {
        self.replies.insert(request, result);
    }

    fn halt(&mut self, reason: Halt) {
        panic!("{} has halted: {reason}", self.name);
    }

    // These members have no gossip address, no request handlers and no use for events.
    fn datagram(&mut self, _: SocketAddr, _: Vec<u8>) {}
    fn request(&mut self, _: Effect) {}
    fn event(&mut self, _: Event) {}
}

/// Whether the node relies on the store being durable once it has this result.
fn follows_sync(result: &StoreDone) -> bool {
    matches!(
        result,
        StoreDone::Persisted { .. } | StoreDone::Installed { .. } | StoreDone::Dropped { .. }
    )
}

/// A member's name, which is also its address.
type Name = &'static str;

const NAMES: [Name; 3] = ["a", "b", "c"];

#[test]
fn recovers_with_several_seeds() -> Result<(), Box<dyn Error>> {
    (1..=3).try_for_each(|seed| run(seed).map(drop))
}

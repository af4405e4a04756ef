//! The sans-IO member. The host program supplies bytes and time, and stores WAL batches. The
//! replicated state is in an in-memory store, whose tasks run synchronously.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::{
    Action, Error, Event as NodeEvent, Failure, Halt, MemberId, MemberState, Operation, Refused,
    Registered, Reply,
};
use ring_core::call::Call;
use ring_core::ids::{ConnId, LogSeq, RequestId, SegmentId};
use ring_core::io::Dial;
use ring_core::shard::Worker;
use ring_core::shard::task::StoreTask;
use ring_core::store::MemoryStore;
use ring_core::time::{Instant, Now};
use ring_core::wal::codec::encode_batch;
use ring_core::wal::record::Batch;
use ring_core::wire::{Decoder, Encoder, Message};
use ring_core::{Config, Input, Node, Outbox, Restored, World, carry_out};

use super::event::{done, event_from, failed};
use crate::error::{Fault, code_of_refused};
use crate::header::sans_io::{
    RING_FX_CONNECT, RING_FX_DISCARD, RING_FX_DISCONNECT, RING_FX_EVENT, RING_FX_HALT,
    RING_FX_SEND, RING_FX_STORE, RING_IN_BYTES, RING_IN_CONNECT_FAILED, RING_IN_CONNECTED,
    RING_IN_DISCONNECTED, RING_IN_STORE_FAILED, RING_IN_STORED, RING_IN_WAKEUP, RING_IN_WALL_CLOCK,
};
use crate::header::status;
use crate::header::types::RING_EV_DONE;
use crate::op::scan::Paging;
use crate::op::topic::{self, Ending, encode};
use crate::op::{Command, Listed, LocalQuery, Membership, Op, query_completion};
use crate::queue::Event;

/// A member and its pending effects.
pub(crate) struct Machine {
    node: Node,
    /// Runs the store tasks; `None` for a client.
    worker: Option<Worker<MemoryStore>>,
    now: Instant,
    /// The monotonic and wall clocks at the last RING_IN_WALL_CLOCK.
    wall: Now,
    outbox: Outbox,
    desk: Desk,
    /// Whether there has been an input since the node last processed its inputs (`turn`).
    dirty: bool,
    ops: BTreeMap<RequestId, Pending>,
    last_request: u64,
}

/// An action for the host to carry out.
#[derive(Default)]
pub(crate) struct Effect {
    pub(crate) kind: u32,
    pub(crate) peer: u64,
    pub(crate) token: u64,
    pub(crate) data: Bytes,
    pub(crate) event: Option<Event>,
}

/// An operation in flight.
struct Pending {
    tag: u64,
    /// The operation's id, which is the request id of its first call to the node.
    id: u64,
    operation: Operation,
    scan: Option<ScanOf>,
    ending: Ending,
}

struct ScanOf {
    pages: Paging,
    partition: String,
    /// The host's timeout. If there is none, a watch or an observer waits through any outage.
    timeout: Option<Duration>,
}

/// The node's I/O interface (`World`). It records the node's outputs as effects for the host.
#[derive(Default)]
struct Desk {
    conns: BTreeMap<ConnId, Conn>,
    dials: BTreeSet<u64>,
    effects: VecDeque<Effect>,
    tasks: Vec<StoreTask>,
    next: Vec<Input>,
    replies: Vec<(RequestId, Result<Reply, Error>)>,
    /// The last batch that the host was asked to store.
    appended: LogSeq,
    halt: Option<Halt>,
    digest: Fnv,
}

struct Conn {
    encoder: Encoder,
    decoder: Decoder,
}

impl Machine {
    pub(crate) fn new(config: Config, seed: u64, now: u64) -> Result<Self, Fault> {
        let now = Instant(now);
        let wall = Now { instant: Instant(0), wall_ms: 0 };
        let client = config.client;
        let made = Worker::new(MemoryStore::new(), &config.limits);
        let (worker, _) = made.map_err(|e| Fault::new(status::RING_IO, e.to_string()))?;
        let started = Node::new(config, Restored::default(), seed, clocks(now, wall));
        let mut node = started.map_err(|e| Fault::invalid(e.to_string()))?;
        node.set_calendar(libring::BUNDLED_CALENDAR);
        Ok(Self {
            node,
            worker: Some(worker).filter(|_| !client),
            now,
            wall,
            outbox: Outbox::new(),
            desk: Desk::default(),
            dirty: true,
            ops: BTreeMap::new(),
            last_request: 0,
        })
    }

    /// Passes an input to the member.
    pub(crate) fn input(
        &mut self,
        now: u64,
        kind: u32,
        peer: u64,
        token: u64,
        data: &[u8],
    ) -> Result<(), Fault> {
        self.advance(now);
        let conn = ConnId(peer);
        match kind {
            RING_IN_WAKEUP => self.handle(Input::Wakeup),
            RING_IN_WALL_CLOCK => self.wall = Now { instant: self.now, wall_ms: token },
            RING_IN_CONNECTED => return self.connected(conn, token),
            RING_IN_CONNECT_FAILED => {
                let dial = self.desk.take_dial(token)?;
                self.handle(Input::ConnectFailed { dial });
            }
            RING_IN_BYTES => self.bytes(conn, data),
            RING_IN_DISCONNECTED => {
                // An unknown connection is one that the member has already closed.
                if self.desk.conns.remove(&conn).is_some() {
                    self.handle(Input::Disconnected { conn });
                }
            }
            RING_IN_STORED => {
                if LogSeq(token) > self.desk.appended {
                    return Err(Fault::invalid("token: no such RING_FX_STORE"));
                }
                self.handle(Input::Stored { upto: LogSeq(token) });
            }
            RING_IN_STORE_FAILED => {
                let problem = String::from_utf8_lossy(data).into_owned();
                self.handle(Input::LogFailed { problem });
            }
            unknown => return Err(Fault::invalid(format!("unknown input {unknown}"))),
        }
        Ok(())
    }

    /// Starts an operation and returns its id.
    pub(crate) fn submit(&mut self, now: u64, op: Op<'_>) -> Result<u64, Fault> {
        self.advance(now);
        let operation = op.operation();
        self.begin(op, operation).map_err(|fault| fault.of(&operation))
    }

    fn begin(&mut self, op: Op<'_>, operation: Operation) -> Result<u64, Fault> {
        let mut timeout = op.timeout.unwrap_or(TIMEOUT);
        let (action, scan) = match op.command {
            Command::Call(action) => (action, None),
            Command::Topic(call) => return self.begin_topic((op.tag, operation), *call, timeout),
            Command::TopicTask(_) | Command::Loop(_) | Command::Queue(_) | Command::Work(_) => {
                let text = "a sans-IO member does not support this operation: open a node";
                return Err(Fault::new(status::RING_UNSUPPORTED, text));
            }
            Command::Status(member) => {
                let member = member.unwrap_or(self.node.view().me());
                (Action::Status { member }, None)
            }
            Command::Leave { member, force } => {
                let member = member.unwrap_or(self.node.view().me());
                (Action::Leave { member, force }, None)
            }
            Command::Join(address) => {
                self.node.join(self.clocks(), &[address]).map_err(refused)?;
                self.dirty = true;
                self.desk.event(Event { tag: op.tag, kind: RING_EV_DONE, ..Event::default() });
                return Ok(0);
            }
            Command::Query(query) => {
                let answer = self.answer(op.tag, &query);
                self.dirty = true;
                self.desk.event(answer);
                return Ok(0);
            }
            Command::Request(_)
            | Command::Respond(_)
            | Command::Handle(_)
            | Command::Serve
            | Command::Drain
            | Command::Track(..) => {
                let text =
                    "a sans-IO member has no requests, handlers or tracks: open a node for that";
                return Err(Fault::new(status::RING_UNSUPPORTED, text));
            }
            Command::Hold(hold) => {
                let (action, time_limit) = hold.named()?.action(op.timeout, TIMEOUT);
                timeout = time_limit;
                (action, None)
            }
            Command::Contended => {
                let text = "a sans-IO member cannot list semaphores: give a name, or open a node";
                return Err(Fault::new(status::RING_UNSUPPORTED, text));
            }
            Command::Metrics => {
                let text = "a sans-IO member keeps no metrics: use RING_OP_STATUS, or open a node";
                return Err(Fault::new(status::RING_UNSUPPORTED, text));
            }
            Command::Pages(pages) => {
                let partition = op.partition.to_owned();
                timeout = pages.timeout(op.timeout, TIMEOUT);
                (pages.action(), Some(ScanOf { pages, timeout: op.timeout, partition }))
            }
            #[cfg(feature = "test-ops")]
            Command::Echo(_) | Command::PanicInCompletion => {
                return Err(Fault::invalid("this test needs a node"));
            }
            #[cfg(feature = "test-ops")]
            #[expect(clippy::panic, reason = "this test operation must panic")]
            Command::PanicInCall => panic!("a test asked for a panic in a call"),
        };
        let request = self.call(op.partition, action, timeout).map_err(refused)?;
        self.ops.insert(
            request,
            Pending { tag: op.tag, id: request.0, operation, scan, ending: Ending::Plain },
        );
        Ok(request.0)
    }

    /// The time at which RING_IN_WAKEUP is due.
    pub(crate) fn deadline(&self) -> Option<u64> {
        if self.dirty {
            return Some(self.now.0);
        }
        self.node.wakeup().map(|wakeup| wakeup.at.0)
    }

    pub(crate) fn next(&mut self) -> Option<Effect> {
        while self.desk.effects.is_empty() && self.dirty {
            self.turn();
        }
        self.desk.effects.pop_front()
    }

    /// A hash of the whole state and all effects so far.
    pub(crate) fn digest(&self) -> u64 {
        let mut hash = self.desk.digest.clone();
        self.node.hash(&mut hash);
        hash.finish()
    }

    fn answer(&mut self, tag: u64, query: &LocalQuery) -> Event {
        let ring = Arc::clone(self.node.ring().placement());
        let view = self.node.view();
        let connected: BTreeSet<MemberId> = view.connected().collect();
        let listed = |m: Registered| {
            let Registered { id, name, address, birth: _, weight, standing } = m;
            let peer = view.peer(id);
            let own = (id == view.me()).then_some(MemberState::Alive);
            let state = own.or(peer.map(|peer| peer.state));
            let tags = peer.map_or_else(Vec::new, |peer| peer.tags.clone());
            let connected = own.is_some() || connected.contains(&id);
            let zone = view.zones().of(id).map(String::from);
            Listed { id, name, address, weight, zone, standing, state, tags, connected }
        };
        let membership = || {
            let members = view.registered().into_iter().map(listed).collect();
            let clients = connected.iter().copied().filter(|id| id.is_client()).collect();
            Membership { members, clients }
        };
        let ids = (view.me(), view.genesis().map(|genesis| genesis.cluster));
        query_completion(tag, query, ids, &ring, membership)
    }

    fn begin_topic(
        &mut self,
        (tag, operation): (u64, Operation),
        call: topic::Call,
        timeout: Duration,
    ) -> Result<u64, Fault> {
        if call.ending.skips_transient() {
            let text = "a sans-IO member does not support RING_ARG_SKIP_TRANSIENT: open a node";
            return Err(Fault::new(status::RING_UNSUPPORTED, text));
        }
        let timeout = timeout.saturating_add(call.wait().unwrap_or_default());
        let request = self.call(&call.topic, call.action, timeout).map_err(refused)?;
        self.ops.insert(
            request,
            Pending { tag, id: request.0, operation, scan: None, ending: call.ending },
        );
        Ok(request.0)
    }

    fn clocks(&self) -> Now {
        clocks(self.now, self.wall)
    }

    fn advance(&mut self, now: u64) {
        self.now = self.now.max(Instant(now)); // a monotonic clock does not go back
    }

    fn handle(&mut self, input: Input) {
        self.node.handle(self.clocks(), input);
        self.dirty = true;
    }

    fn call(
        &mut self,
        partition: &str,
        action: Action,
        timeout: Duration,
    ) -> Result<RequestId, Refused> {
        let request = RequestId(self.last_request + 1);
        let call = Call { deadline: self.now + timeout, partition: partition.to_owned(), action };
        self.node.submit(self.clocks(), request, call)?;
        self.last_request = request.0;
        self.dirty = true;
        Ok(request)
    }

    fn connected(&mut self, conn: ConnId, token: u64) -> Result<(), Fault> {
        if conn.0 == 0 || self.desk.conns.contains_key(&conn) {
            return Err(Fault::invalid(
                "peer: must not be 0 or the number of an existing connection",
            ));
        }
        let dial = match token {
            0 => None,
            token => Some(self.desk.take_dial(token)?),
        };
        let decoder = if dial.is_some() { Decoder::dialled() } else { Decoder::accepted() };
        self.desk.conns.insert(conn, Conn { encoder: Encoder::new(), decoder });
        self.handle(Input::Connected { conn, dial });
        Ok(())
    }

    fn bytes(&mut self, conn: ConnId, data: &[u8]) {
        // Bytes on a connection that the member has closed are dropped, as on a socket.
        if let Some(known) = self.desk.conns.get_mut(&conn) {
            known.decoder.feed(data);
        }
        while let Some(known) = self.desk.conns.get_mut(&conn) {
            match known.decoder.next() {
                Ok(Some(message)) => {
                    if matches!(message, Message::Welcome(_)) {
                        known.decoder.authenticated();
                    }
                    self.handle(Input::Message { conn, message });
                }
                Ok(None) => return,
                Err(_) => {
                    self.desk.drop_conn(conn);
                    self.handle(Input::Disconnected { conn });
                }
            }
        }
    }

    fn turn(&mut self) {
        self.dirty = false;
        let now = self.clocks();
        for input in std::mem::take(&mut self.desk.next) {
            self.node.handle(now, input);
        }
        self.node.flush(now, &mut self.outbox);
        carry_out(&mut self.outbox, &mut self.desk);
        if cfg!(debug_assertions) {
            self.node.check();
        }
        let conns: Vec<ConnId> = self.desk.conns.keys().copied().collect();
        for conn in conns {
            self.desk.send_frames(conn);
        }
        if let Some(worker) = &mut self.worker {
            let mut done = Vec::new();
            worker.run(self.desk.tasks.drain(..), &mut done);
            self.desk.next.extend(done.into_iter().map(Input::Store));
        }
        self.dirty |= !self.desk.next.is_empty();
        for (request, result) in std::mem::take(&mut self.desk.replies) {
            self.on_reply(request, result);
        }
        if let Some(halt) = self.desk.halt.take() {
            let data = Bytes::from(halt.to_string());
            self.desk.effect(Effect { kind: RING_FX_HALT, data, ..Effect::default() });
        }
    }

    fn on_reply(&mut self, request: RequestId, result: Result<Reply, Error>) {
        // Only the call that releases a scan's snapshot has no pending operation.
        let Some(Pending { tag, id, operation, scan, ending }) = self.ops.remove(&request) else {
            return;
        };
        if let Ok(Reply::Delivered(claim)) = &result {
            let event = Event { tag, id, kind: RING_EV_DONE, ..Event::default() };
            let left = claim.claimed.until.map(|until| until.since(self.now));
            return self.desk.event(encode::claimed(event, claim, left, ending.has_headers()));
        }
        let Some(mut scan) = scan else {
            let mut event = ending.event(result, |result| done(tag, id, result));
            event.name_failure(&operation);
            self.desk.event(event);
            return;
        };
        let mut events = Vec::new();
        let resumes = scan.timeout.is_none() && scan.pages.can_resume();
        let more = (resumes && result == Err(Failure::Deadline.into()))
            || scan.pages.on_answer(tag, id, result, &mut events);
        let timeout = scan.pages.timeout(scan.timeout, TIMEOUT);
        for mut event in events {
            event.name_failure(&operation);
            self.desk.event(event);
        }
        if more {
            let partition = scan.partition.clone();
            match self.call(&partition, scan.pages.action(), timeout) {
                Ok(next) => {
                    self.ops.insert(next, Pending { tag, id, operation, scan: Some(scan), ending });
                }
                Err(refused) => {
                    let fault = Fault::from(Error::Refused(refused)).of(&operation);
                    let done = failed(tag, id, &fault);
                    self.desk.event(scan.pages.ended(done));
                }
            }
        } else if let Some(close) = scan.pages.close() {
            // Best effort: if this fails, the snapshot expires after its idle timeout.
            let _: Result<RequestId, Refused> = self.call(&scan.partition, close, timeout);
        }
    }
}

impl Desk {
    fn take_dial(&mut self, token: u64) -> Result<Dial, Fault> {
        if !self.dials.remove(&token) {
            return Err(Fault::invalid("token: no such RING_FX_CONNECT, or it was answered"));
        }
        Ok(Dial(token - 1))
    }

    fn effect(&mut self, effect: Effect) {
        let Effect { kind, peer, token, data, event } = &effect;
        (kind, peer, token).hash(&mut self.digest);
        self.digest.write(data);
        if let Some(event) = event {
            (event.tag, event.id, event.kind, event.status, event.a, event.b)
                .hash(&mut self.digest);
            self.digest.write(&event.data);
        }
        self.effects.push_back(effect);
    }

    fn event(&mut self, event: Event) {
        self.effect(Effect { kind: RING_FX_EVENT, event: Some(event), ..Effect::default() });
    }

    fn send_frames(&mut self, conn: ConnId) {
        let Some(known) = self.conns.get_mut(&conn) else { return };
        let mut frames = Vec::new();
        while known.encoder.frame(&mut frames) {}
        if !frames.is_empty() {
            let data = Bytes::from(frames);
            self.effect(Effect { kind: RING_FX_SEND, peer: conn.0, data, ..Effect::default() });
        }
    }

    /// Closes a connection after its pending frames.
    fn drop_conn(&mut self, conn: ConnId) {
        self.send_frames(conn);
        if self.conns.remove(&conn).is_some() {
            let kind = RING_FX_DISCONNECT;
            self.effect(Effect { kind, peer: conn.0, ..Effect::default() });
        }
    }
}

impl World for Desk {
    fn connect(&mut self, dial: Dial, address: String) {
        let token = dial.0 + 1; // 0 is none
        self.dials.insert(token);
        let data = Bytes::from(address);
        self.effect(Effect { kind: RING_FX_CONNECT, token, data, ..Effect::default() });
    }

    fn disconnect(&mut self, conn: ConnId) {
        self.drop_conn(conn);
    }

    fn send(&mut self, conn: ConnId, message: Message) {
        let Some(known) = self.conns.get_mut(&conn) else { return };
        if matches!(message, Message::Welcome(_)) {
            known.decoder.authenticated();
        }
        if known.encoder.push(&message).is_err() {
            // A connection cannot recover from a gap in its stream.
            self.drop_conn(conn);
            self.next.push(Input::Disconnected { conn });
        }
    }

    fn await_sent(&mut self, conn: ConnId) {
        // The host does the buffering. All frames are passed to the host at once, so they count as
        // sent.
        self.next.push(Input::Sent { conn });
    }

    fn datagram(&mut self, _to: SocketAddr, _bytes: Vec<u8>) {
        // A sans-IO member has no UDP address, so core never sends a datagram.
    }

    fn append(&mut self, batch: Batch) {
        let mut bytes = Vec::new();
        encode_batch(&batch, &mut bytes);
        self.appended = batch.seq;
        self.effect(Effect {
            kind: RING_FX_STORE,
            peer: batch.segment.0,
            token: batch.seq.0,
            data: bytes.into(),
            ..Effect::default()
        });
    }

    fn discard(&mut self, below: SegmentId) {
        self.effect(Effect { kind: RING_FX_DISCARD, token: below.0, ..Effect::default() });
    }

    fn store(&mut self, task: StoreTask) {
        self.tasks.push(task);
    }

    fn reply(&mut self, request: RequestId, result: Result<Reply, Failure>) {
        self.replies.push((request, result.map_err(Error::Failed)));
    }

    /// This member neither sends nor handles requests. Core responds that there is no route.
    fn request(&mut self, _effect: ring_core::request::Effect) {}

    fn event(&mut self, event: NodeEvent) {
        if let Some(event) = event_from(&event) {
            self.event(event);
        }
    }

    fn halt(&mut self, reason: Halt) {
        self.halt.get_or_insert(reason);
    }
}

fn refused(refused: Refused) -> Fault {
    Fault::new(code_of_refused(&refused), refused.to_string())
}

/// 64-bit FNV-1a, which gives the same hash on every platform.
#[derive(Clone)]
struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Extrapolates both clocks to `instant` from an earlier reading.
fn clocks(instant: Instant, known: Now) -> Now {
    let passed = instant.0.saturating_sub(known.instant.0) / 1_000_000;
    Now { instant, wall_ms: known.wall_ms.saturating_add(passed) }
}

/// The default timeout of operations.
const TIMEOUT: Duration = Duration::from_secs(10);

//! Requests: a caller sends bytes to the owner of a key, to a member or to a partition's leader,
//! and receives the handler's response. Byte streams in both directions can accompany a request.
//!
//! Requests travel over the connections between nodes. A request to this node itself takes the same
//! steps without a connection. The guarantees, and the effect of faults on them:
//!
//! 1. *A request ends exactly once*, at its deadline at the latest. The caller's table holds it
//!    from `request` until its single [`Effect::Answered`]. No durable state is needed, because a
//!    crashed caller awaits no response.
//! 2. *At most one delivery per connection.* Each message of this protocol (a *part*) carries its
//!    offset in the connection's traffic (`lanes.rs`), and the receiver accepts only increasing
//!    offsets. So nothing is handled twice if a connection duplicates or reorders messages, and a
//!    lost message does not affect other messages.
//! 3. *A rejection is definite.* The receiver sends [`Fault::NotOwner`], [`Fault::NoRoute`],
//!    [`Fault::Busy`] or [`Fault::TooLarge`] before it invokes the handler, so these errors mean
//!    that the request was not handled. If the connection is lost after a request was sent, the
//!    outcome is unknown: the request ends with [`Failure::OutcomeUnknown`] unless a later attempt
//!    gets a response. A request that never left this node was not handled, and neither was one
//!    that a stopping receiver has excluded with [`Message::RequestsEnd`].
//! 4. *Only a [`Kind::Retried`] request without streams is retried after an unknown outcome.* The
//!    retry goes to the next candidate, with the same request number and a higher attempt count.
//!    The handler can read that count. Such a request may be handled twice: by two members, or by
//!    the same member after a broken connection. After a definite rejection, a request of any kind
//!    is tried elsewhere.
//! 5. *Only the response to the current attempt counts.* An earlier attempt has lost its connection
//!    or was rejected, so the caller accepts nothing further from it.
//! 6. *The receiver checks that it is the owner*, using its own view of the hash ring. The
//!    *candidates* for a key are the members in the key's preference order, and the receiver must
//!    be the first candidate that the caller has not skipped. The caller skips members whose
//!    connection it has lost, members to which it cannot connect within 500 ms, members that
//!    are closing, and members that have lost a majority which the caller reaches. While two
//!    members' rings differ, both may handle requests for a key. Likewise, a handler may outlast
//!    the leadership of its partition. Routing provides no mutual exclusion.
//! 7. *A stream neither loses nor repeats bytes.* Data carries its offset, and a gap ends the
//!    stream with an error. The streams of a rejected request never start: a stream sends nothing
//!    without flow-control credit, which is first granted when the request is accepted.
//! 8. *Memory is bounded.* Limits apply to the number and bytes of outgoing requests, and of
//!    requests being handled. A connection carries at most 4 MiB plus one message without
//!    acknowledgement ([`WINDOW`]), and each stream holds at most [`STREAM_WINDOW`] unread bytes.
//!    So requests never fill a connection's queue, which also carries the cluster's own messages.
//!
//! | file | what it is |
//! |---|---|
//! | `interface.rs` | requests, effects and failures, as the application sees them |
//! | `lanes.rs` | the send queue and window of each connection |
//! | `streams.rs` | open streams: credit and closing |
//! | `caller.rs` | outgoing requests: target selection, retries, deadlines |
//! | `server.rs` | incoming requests: admission, concurrency limits, deadlines |
//! | `mod.rs` | the state machine's state and inputs; [`crate::wire::request`] has the format |
//!
//! # Limits
//!
//! - Responses are not cached: a retry whose first response was lost is handled again.
//! - A caller that has lost its connection to a member skips that member, even if the member is
//!   alive.
//! - Streams have no deadline. An idle stream stays open as long as its connection and both of its
//!   ends exist.
//! - The transport must not lose messages on an open connection. Otherwise a lost credit stalls its
//!   stream until either end cancels the stream.

mod caller;
mod interface;
mod lanes;
mod server;
mod streams;
#[cfg(test)]
mod tests;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::{Drain, Vec};

use bytes::Bytes;

use crate::config::Limits;
use crate::error::Refused;
use crate::ids::{Boot, ConnId, MemberId, RequestId, len_u64};
use crate::outstanding::Outstanding;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::Message;
pub use crate::wire::request::{
    Fault, HEADERS_MAX, Kind, Large, Response, STREAMS_MAX, Target, Way,
};
use crate::wire::request::{Part, StreamOf, WEIGHT_MIN, headers_bytes};
use caller::Callers;
pub use interface::{
    Broken, Effect, Failure, Gone, Half, Handle, HandleId, Request, RequestName, Side, StreamId,
    Waited,
};
use lanes::Lanes;
use server::Server;
use streams::Streams;

/// Maximum unacknowledged bytes on a connection, as counted by `Part::weight`. One part may exceed
/// it.
pub const WINDOW: u64 = 4 << 20;
/// Maximum number of parts in a window.
const WINDOW_PARTS: u64 = WINDOW / WEIGHT_MIN;
/// Maximum number of responses that may be queued on a connection, in addition to one per handler.
/// A correct peer never causes this many. Once its window is full, it must wait for an
/// acknowledgement, which arrives only after the earlier responses.
const REPLIES_MAX: u64 = 4 * WINDOW_PARTS;
/// Maximum number of bytes by which a stream's writer may be ahead of its reader.
pub const STREAM_WINDOW: u64 = 512 << 10;
/// Maximum size in bytes of one write to a stream.
pub const STREAM_CHUNK_MAX: usize = 256 << 10;
/// Maximum length in bytes of a route, a header name or a stream name.
pub const NAME_BYTES_MAX: usize = 255;
/// Maximum length in bytes of a handler's error text. Longer text is truncated.
pub const TEXT_BYTES_MAX: usize = 4 << 10;

/// The state machine's view of connections, key owners and partition leaders.
pub(crate) trait Reach {
    /// The path to a node; `None` if there is no connection.
    fn via(&self, member: MemberId) -> Option<Via>;
    /// Whether there has been a connection to this node before.
    fn was_reached(&self, member: MemberId) -> bool;
    /// Whether a member has lost a majority that this node still reaches.
    fn is_bypassed(&self, member: MemberId) -> bool;
    /// The first `count` members of a key's preference order.
    fn owners(&self, key: &[u8], count: usize) -> Vec<MemberId>;
    /// The candidates for leader of a partition's shard: the known leader, then the other replicas.
    fn leaders(&self, partition: &[u8]) -> Vec<MemberId>;
    /// The leader of a partition's shard, according to this node's replica.
    fn leader_here(&self, partition: &[u8]) -> Option<MemberId>;
    /// The *boot* of the peer on a connection: an identifier that changes when the peer restarts.
    fn boot(&self, conn: ConnId) -> Boot;
}

/// A path to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Via {
    /// The node is this one, so no connection is needed.
    Local,
    /// The node is reached over this connection.
    Conn(ConnId),
}

/// All outgoing and incoming requests of a node.
///
/// Invariants, checked by [`Requests::check`]:
/// 1. The byte counters equal the sums over the held requests.
/// 2. Each outgoing request without a response has one deadline and is due, queued or sent.
/// 3. Each stream belongs to a request that is held.
/// 4. A connection has parts waiting only while its window is full.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Requests {
    me: MemberId,
    boot: Boot,
    limits: RequestLimits,
    callers: Callers,
    server: Server,
    streams: Streams,
    lanes: Lanes,
    /// Whether connections, the ring or a leader have changed, so that waiting requests should be
    /// retried.
    has_changed: bool,
    /// Messages from this node to itself.
    local: VecDeque<Part>,
    effects: Vec<Effect>,
    sends: Vec<(ConnId, Message)>,
}

/// The limits that apply to requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct RequestLimits {
    key: usize,
    headers: usize,
    body: usize,
    requests: usize,
    requests_bytes: usize,
    handlers: usize,
    handlers_bytes: usize,
    streams: usize,
}

impl Requests {
    pub(crate) fn new(me: MemberId, boot: Boot, limits: &Limits, rng: Rng) -> Self {
        Self {
            me,
            boot,
            limits: RequestLimits {
                key: limits.key_bytes,
                headers: limits.headers_bytes,
                body: limits.body_bytes,
                requests: limits.requests,
                requests_bytes: limits.requests_bytes,
                handlers: limits.handlers,
                handlers_bytes: limits.handlers_bytes,
                streams: limits.streams,
            },
            callers: Callers::new(rng),
            server: Server::default(),
            streams: Streams::default(),
            lanes: Lanes::default(),
            has_changed: false,
            local: VecDeque::new(),
            effects: Vec::new(),
            sends: Vec::new(),
        }
    }

    /// Starts passing incoming requests to the application. Until then they are rejected with
    /// [`Fault::NoRoute`].
    pub(crate) fn serve(&mut self) {
        self.server.is_serving = true;
    }

    /// Handles a received part. If it violates the protocol, drops it and returns a description.
    pub(crate) fn on_part(
        &mut self,
        now: Instant,
        from: MemberId,
        conn: ConnId,
        (at, part): (u64, Part),
        reach: &impl Reach,
    ) -> Result<(), &'static str> {
        if !self.lanes.take(conn, at, part.weight()) {
            return Ok(()); // repeated, or overtaken by a later one
        }
        self.take(now, from, Via::Conn(conn), part, reach)
    }

    fn take(
        &mut self,
        now: Instant,
        from: MemberId,
        via: Via,
        part: Part,
        reach: &impl Reach,
    ) -> Result<(), &'static str> {
        match part {
            Part::Ask(ask) => self.on_ask(now, from, via, *ask, reach),
            Part::Answer { number, result } => {
                self.on_answer(now, via, RequestId(number), result.map(|response| *response));
                Ok(())
            }
            Part::Cancel { number } => {
                self.on_cancel(via, number);
                Ok(())
            }
            Part::Data { of, offset, data, last } => self.on_data(via, of, offset, data, last),
            Part::Abort { of } => {
                self.on_cancelled(via, of, Half::Read);
                Ok(())
            }
            Part::Stop { of } => {
                self.on_cancelled(via, of, Half::Write);
                Ok(())
            }
        }
    }

    /// Handles the peer's acknowledgement of all parts up to offset `upto`.
    pub(crate) fn on_taken(&mut self, conn: ConnId, upto: u64) {
        self.lanes.on_taken(conn, upto);
    }

    /// Handles the peer's report that it has sent all parts up to offset `upto` and awaits an
    /// acknowledgement.
    pub(crate) fn on_sent(&mut self, conn: ConnId, upto: u64) {
        self.lanes.on_sent(conn, upto);
    }

    /// The offset from which no request on a connection will be handled; `None` unless this node is
    /// stopping.
    pub(crate) fn end_of(&self, conn: ConnId) -> Option<u64> {
        self.is_stopping().then(|| self.lanes.taken(conn))
    }

    /// Handles the peer's report that it handles no request from offset `upto` on.
    pub(crate) fn on_end(&mut self, conn: ConnId, upto: u64) {
        self.lanes.on_end(conn, upto);
    }

    /// Handles the loss of a connection and of everything in flight on it.
    pub(crate) fn on_conn_lost(&mut self, now: Instant, conn: ConnId) {
        let via = Via::Conn(conn);
        let end = self.lanes.end(conn);
        let freed = self.lanes.drop_conn(conn);
        self.server.release(freed);
        self.on_callee_lost(now, via, end);
        self.on_caller_lost(via);
    }

    /// Notes a new connection, ring or leader. Waiting requests are retried immediately.
    pub(crate) fn on_change(&mut self) {
        self.has_changed = true;
    }

    /// Immediately retries the requests that wait for partitions whose leader has just become
    /// known.
    pub(crate) fn on_leader(&mut self, now: Instant, leads: impl Fn(&[u8]) -> bool) {
        self.callers.wake_partitions(now, leads);
    }

    /// Runs everything that is due. Collect the output with [`Requests::sends`] and
    /// [`Requests::effects`].
    pub(crate) fn drive(&mut self, now: Instant, reach: &impl Reach) {
        self.expire(now);
        if core::mem::take(&mut self.has_changed) {
            self.callers.wake(now);
        }
        self.try_due(now, reach);
        while let Some(part) = self.local.pop_front() {
            let taken = self.take(now, self.me, Via::Local, part, reach);
            taken.expect("local messages follow the protocol");
            self.try_due(now, reach);
        }
        self.flush_lanes(now);
    }

    /// Ends the requests whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Instant) {
        while let Some(request) = self.callers.overdue(now) {
            self.on_deadline(request);
        }
        while let Some(handle) = self.server.overdue(now) {
            self.on_late(handle);
        }
    }

    /// Whether `drive` will look up the owner of a key.
    pub(crate) fn wants_ring(&self, now: Instant) -> bool {
        let asks =
            |part: &Part| matches!(part, Part::Ask(ask) if matches!(ask.target, Target::Key(_)));
        let until = if self.has_changed { Instant(u64::MAX) } else { now };
        self.local.iter().any(asks) || self.callers.wants_ring(until)
    }

    /// Drains the messages to send, in order.
    pub(crate) fn sends(&mut self) -> Drain<'_, (ConnId, Message)> {
        self.sends.drain(..)
    }

    /// Drains the effects, in order.
    pub(crate) fn effects(&mut self) -> Drain<'_, Effect> {
        self.effects.drain(..)
    }

    /// A connection whose peer violates the protocol, with a description. The connection must be
    /// dropped.
    pub(crate) fn stuck(&self) -> Option<(ConnId, &'static str)> {
        self.lanes.stuck()
    }

    /// The next time at which `drive` has work. Valid right after a call to `drive`.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let asked = self.callers.deadline();
        [asked, self.server.deadline(), self.lanes.deadline()].into_iter().flatten().min()
    }

    /// The next time at which `expire` has work.
    pub(crate) fn expires(&self) -> Option<Instant> {
        [self.callers.expires(), self.server.deadline()].into_iter().flatten().min()
    }

    /// Ends all requests and streams because the node has halted.
    pub(crate) fn close(&mut self) {
        let sides: Vec<Side> = self.streams.sides().collect();
        for side in sides {
            self.streams.break_all(side, Broken::Closed, &mut self.effects);
        }
        self.callers.close(&mut self.effects);
        self.server = Server::default();
        self.lanes = Lanes::default();
        self.local.clear();
        self.sends.clear();
    }

    /// The number of outgoing requests that await a response.
    pub(crate) fn asked(&self) -> usize {
        self.callers.waiting()
    }

    /// The number of requests that this node is handling.
    pub(crate) fn handled(&self) -> usize {
        self.server.len()
    }

    pub(crate) fn check(&self) {
        self.callers.check();
        self.server.check(self.lanes.answers_bytes());
        self.lanes.check();
        for side in self.streams.sides() {
            let is_held = match side {
                Side::Caller(request) => self.callers.has(request),
                Side::Handler(handle) => self.server.has(handle),
            };
            assert!(is_held, "3: a stream belongs to a request");
        }
    }

    /// Sends a part, or queues it for its connection's window.
    fn send(&mut self, via: Via, part: Part) {
        match via {
            Via::Local => self.local.push_back(part),
            Via::Conn(conn) => self.lanes.push(conn, part),
        }
    }

    /// Sends a response to the peer. `bytes` count against the handlers' limit until it is sent.
    fn reply(&mut self, via: Via, part: Part, bytes: usize) {
        match via {
            Via::Local => self.local.push_back(part),
            Via::Conn(conn) => {
                self.server.hold(bytes);
                let most = len_u64(self.limits.handlers) + REPLIES_MAX;
                self.lanes.reply(conn, part, bytes, most);
            }
        }
    }

    /// Sends the queued parts that the windows allow.
    fn flush_lanes(&mut self, now: Instant) {
        while let Some((conn, waiting)) = self.lanes.next() {
            match waiting {
                lanes::Waiting::Part(part) => _ = self.put(conn, part),
                lanes::Waiting::Reply(part, bytes) => {
                    self.server.release(bytes);
                    self.put(conn, part);
                }
                lanes::Waiting::Ask(request) => {
                    if let Some(ask) = self.leave(now, conn, request) {
                        let at = self.put(conn, ask);
                        self.callers.set_offset(request, at);
                    }
                }
            }
        }
        self.lanes.report(now, &mut self.sends);
    }

    /// Sends a part, and returns its offset.
    fn put(&mut self, conn: ConnId, part: Part) -> u64 {
        let at = self.lanes.advance(conn, part.weight());
        self.sends.push((conn, Message::Request { at, part }));
        at
    }

    /// The path to a stream's other end, and the stream's id on the wire; `None` if the other end
    /// is gone.
    fn address(&self, stream: StreamId) -> Option<(Via, StreamOf)> {
        let index = stream.index;
        match stream.side {
            Side::Caller(request) => {
                let via = self.callers.via(request)?;
                Some((via, StreamOf { by_caller: true, number: request.0, index }))
            }
            Side::Handler(handle) => {
                let (via, number) = self.server.caller(handle)?;
                Some((via, StreamOf { by_caller: false, number, index }))
            }
        }
    }

    /// Resolves a stream id from the peer to this node's end of the stream.
    fn stream_of(&self, via: Via, of: StreamOf) -> Option<StreamId> {
        let side = if of.by_caller {
            Side::Handler(self.server.find(via, of.number)?)
        } else {
            let request = RequestId(of.number);
            self.callers.via(request).filter(|&way| way == via)?;
            Side::Caller(request)
        };
        Some(StreamId { side, index: of.index })
    }

    /// Forgets a request that already has its response and has no open streams.
    fn forget_if_done(&mut self, side: Side) {
        if self.streams.is_open(side) {
            return;
        }
        match side {
            Side::Caller(request) => self.callers.forget_answered(request),
            Side::Handler(handle) => self.server.forget_answered(handle),
        }
    }

    pub(crate) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("streams", self.streams.len());
        self.callers.count_outstanding(all);
        self.server.count_outstanding(all);
        self.lanes.count_outstanding(all);
    }
}

/// Checks the headers, body and streams of a request or response against the limits.
fn check_parts(
    limits: &RequestLimits,
    headers: &[(String, Bytes)],
    body: &Bytes,
    streams: &[(String, Way)],
) -> Result<(), TooLarge> {
    let within = |what, len: usize, limit: usize| {
        if len > limit { Err(TooLarge { what, len, limit }) } else { Ok(()) }
    };
    within(Large::Body, body.len(), limits.body)?;
    within(Large::Headers, headers.len(), HEADERS_MAX)?;
    within(Large::Headers, headers_bytes(headers), limits.headers)?;
    within(Large::Streams, streams.len(), STREAMS_MAX)?;
    let names = headers.iter().map(|(name, _)| name).chain(streams.iter().map(|(name, _)| name));
    for name in names {
        within(Large::Name, name.len(), NAME_BYTES_MAX)?;
    }
    Ok(())
}

/// A size limit that was exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TooLarge {
    what: Large,
    len: usize,
    limit: usize,
}

impl From<TooLarge> for Refused {
    fn from(large: TooLarge) -> Self {
        Self::TooLarge {
            what: large.what.what_at(len_u64(large.limit)),
            len: len_u64(large.len),
            limit: len_u64(large.limit),
        }
    }
}

impl From<TooLarge> for Fault {
    fn from(large: TooLarge) -> Self {
        Self::TooLarge { what: large.what, limit: len_u64(large.limit) }
    }
}

//! Requests in the node: finds their destinations and dispatches their messages.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Node;
use super::reach::{Reachable, Responsible};
use crate::error::Refused;
use crate::format;
use crate::ids::{ConnId, GroupId, MemberId, RequestId};
use crate::io::Output;
use crate::request::{Half, HandleId, Request, Requests, Response, StreamId, Target};
use crate::ring::shard_of;
use crate::time::{Instant, Now};
use crate::wire::message::Message;
use crate::wire::request::{Fault, Part};

impl Node {
    /// Submits an application's request. Each accepted request produces exactly one
    /// [`Effect::Answered`], at its deadline at the latest.
    ///
    /// # Errors
    /// The request was not accepted. Nothing changed.
    ///
    /// [`Effect::Answered`]: crate::request::Effect::Answered
    pub fn request(&mut self, now: Now, request: RequestId, what: Request) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        self.requests.request(now.instant, request, what)
    }

    /// Cancels a request and its open streams. A request without a response ends with
    /// [`Failure::Cancelled`](crate::request::Failure::Cancelled).
    pub fn cancel_request(&mut self, request: RequestId) {
        self.requests.cancel(request);
    }

    /// Starts passing the requests that this node is responsible for to the application. Before
    /// this call, these requests fail with [`Fault::NoRoute`].
    pub fn serve_requests(&mut self) {
        self.requests.serve();
    }

    /// Responds to an incoming request. Returns true if the response and its streams are being
    /// sent. Returns false if `result` is an error, if the response was rejected and replaced by an
    /// error, or if the caller no longer waits.
    pub fn respond(&mut self, handle: HandleId, result: Result<Response, Fault>) -> bool {
        self.requests.respond(handle, result)
    }

    /// Ends an incoming request without a response, because the node is about to stop. The caller
    /// continues as after a crash of this node.
    pub fn abandon_request(&mut self, handle: HandleId) {
        self.requests.abandon(handle);
    }

    /// Writes to a stream, and ends it if `last` is set. Does nothing if the stream has ended.
    ///
    /// # Errors
    /// `data` is longer than [`STREAM_CHUNK_MAX`](crate::request::STREAM_CHUNK_MAX), or longer than
    /// the last [`Effect::Credit`](crate::request::Effect::Credit) allows. Nothing changed.
    pub fn stream_write(
        &mut self,
        stream: StreamId,
        data: Bytes,
        last: bool,
    ) -> Result<(), Refused> {
        self.requests.stream_write(stream, data, last)
    }

    /// Reports that a stream's reader has consumed another `bytes` bytes.
    pub fn stream_taken(&mut self, stream: StreamId, bytes: u64) {
        self.requests.stream_taken(stream, bytes);
    }

    /// Aborts one direction of a stream.
    pub fn stream_give_up(&mut self, stream: StreamId, half: Half) {
        self.requests.stream_give_up(stream, half);
    }

    /// Handles a message about requests. Returns any other message unchanged.
    pub(super) fn on_request_message(
        &mut self,
        now: Instant,
        from: MemberId,
        conn: ConnId,
        message: Message,
    ) -> Option<Message> {
        if let Message::Request { at, part } = message {
            // Only requests to a key's owner need the ring, and rebuilding it can take
            // milliseconds.
            if let Part::Ask(ask) = &part
                && matches!(ask.target, Target::Key(_))
            {
                self.refresh_ring();
            }
            let result = self.with_requests(|requests, reach| {
                requests.on_part(now, from, conn, (at, part), reach)
            });
            if let Err(what) = result {
                self.peer_fault(Some(from), what);
            }
        } else if let Message::RequestsTaken { upto } = message {
            self.requests.on_taken(conn, upto);
        } else if let Message::RequestsSent { upto } = message {
            self.requests.on_sent(conn, upto);
        } else if let Message::RequestsEnd { upto } = message {
            self.requests.on_end(conn, upto);
        } else if let Message::StreamCredit { of, upto } = message {
            self.requests.on_credit(conn, of, upto);
        } else {
            return Some(message);
        }
        None
    }

    /// Notifies all peers that their requests in flight will not be handled.
    pub(super) fn send_requests_end(&mut self) {
        let peers: Vec<MemberId> = self.peers.links().connected().collect();
        for peer in peers {
            let upto = self.peers.links().conn_of(peer).and_then(|conn| self.requests.end_of(conn));
            if let Some(upto) = upto.filter(|_| self.peers.decodes(peer, format::REQUESTS_END)) {
                self.send(peer, Message::RequestsEnd { upto });
            }
        }
    }

    /// Redirects the requests for a group's partitions to its newly known leader.
    pub(super) fn on_leader_for_requests(&mut self, now: Instant, group: GroupId) {
        let shards = self.cluster.shards();
        self.requests.on_leader(now, |partition| shard_of(partition, shards) == group);
    }

    /// Runs the work that is due for all requests, and emits the outputs.
    pub(super) fn drive_requests(&mut self, now: Instant) {
        if self.requests.wants_ring(now) {
            self.refresh_ring();
        }
        loop {
            self.with_requests(|requests, reach| requests.drive(now, reach));
            let sends = self.requests.sends();
            self.outputs.0.extend(sends.map(|(conn, message)| Output::Send { conn, message }));
            self.outputs.0.extend(self.requests.effects().map(Output::Request));
            let Some((conn, how)) = self.requests.stuck() else { break };
            self.peer_fault(self.peers.links().member_of(conn), how);
            self.disconnect(now, conn);
        }
    }

    /// Times out overdue requests. Used while the node is not yet allowed to send messages.
    pub(super) fn expire_requests(&mut self, now: Instant) {
        self.requests.expire(now);
        self.outputs.0.extend(self.requests.effects().map(Output::Request));
    }

    fn with_requests<T>(&mut self, act: impl FnOnce(&mut Requests, &Responsible<'_>) -> T) -> T {
        let reach =
            Reachable { peers: &self.peers, cluster: &self.cluster, replicas: &self.replicas };
        let reach = Responsible { reach, ring: self.liveness.ring(), router: self.caller.router() };
        act(&mut self.requests, &reach)
    }
}

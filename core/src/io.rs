//! The sans-IO contract between core and a world, which is the code that performs the I/O: inputs,
//! outputs, and the trait that executes outputs. The application's calls are in [`crate::call`],
//! and its events in [`crate::event`].
//!
//! A world drives a node in *turns*. It calls [`Node::handle`] and [`Node::submit`] for each
//! pending input, and then [`Node::flush`] once. `flush` fills an [`Outbox`], and [`carry_out`]
//! passes each output to the world. The inputs of one turn share one WAL batch, one append per
//! follower and one round of heartbeats. Nothing is pending after `flush`.
//!
//! [`Node::handle`]: crate::Node::handle
//! [`Node::submit`]: crate::Node::submit
//! [`Node::flush`]: crate::Node::flush

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use crate::call::{Failure, NotFinalized, Reply};
use crate::event::{Event, Halt};
use crate::ids::{ConnId, GroupId, LogSeq, MemberId, RequestId, SegmentId};
use crate::request::Effect;
use crate::shard::task::{StoreDone, StoreTask};
use crate::time::Instant;
use crate::wal::record::Batch;
use crate::wire::message::Message;

/// An input from the world to a node.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "a box would add an allocation to each write")]
pub enum Input {
    /// A connection is established.
    Connected {
        /// The id that the world assigned to the connection.
        conn: ConnId,
        /// The id from the `Connect` that requested the connection, or `None` for an inbound
        /// connection.
        dial: Option<Dial>,
    },
    /// A dial failed.
    ConnectFailed {
        /// The dial.
        dial: Dial,
    },
    /// A whole, valid message arrived. Messages of one connection keep their order.
    Message {
        /// The connection.
        conn: ConnId,
        /// The message.
        message: Message,
    },
    /// A connection has closed. No more messages arrive on it.
    Disconnected {
        /// The connection.
        conn: ConnId,
    },
    /// Completes [`Output::AwaitSent`].
    Sent {
        /// The connection.
        conn: ConnId,
    },
    /// A datagram arrived. It may be delayed, duplicated or from any sender. The world has already
    /// dropped datagrams that were modified in transit.
    Datagram {
        /// The source address, to which a response is sent.
        from: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// The deadline that `wakeup` returned has been reached.
    Wakeup,
    /// All WAL batches up to this one are durable.
    Stored {
        /// The last durable batch.
        upto: LogSeq,
    },
    /// A write or sync of the WAL failed. The node halts.
    LogFailed {
        /// The world's description of the error.
        problem: String,
    },
    /// The store thread has finished a task.
    Store(StoreDone),
    /// Bulk data is arriving, whether or not it has completed a message. [`ProgressMeter`] decides
    /// when to send this input. Without it, a slow link counts as silent during a large message.
    Progress {
        /// The connection.
        conn: ConnId,
    },
}

/// Counts the bytes that arrive on one connection, for [`Input::Progress`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ProgressMeter {
    bytes: usize,
    next: Instant,
}

impl ProgressMeter {
    /// Counts bytes that were read. Returns true if the node must be sent [`Input::Progress`]. The
    /// clock is read only after several kilobytes, which pings and heartbeats take long to reach.
    pub fn on_read(&mut self, bytes: usize, now: impl FnOnce() -> Instant) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes < PROGRESS_BYTES {
            return false;
        }
        self.bytes = 0;
        let now = now();
        let is_due = now >= self.next;
        if is_due {
            self.next = now + PROGRESS_INTERVAL;
        }
        is_due
    }
}

const PROGRESS_BYTES: usize = 4 << 10;
/// Half of the shortest `election_max`, so that even the shortest timeout sees every transfer.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// An action that a node requests from the world. Outputs must be executed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Open a connection to an address. The world responds with `Connected` or `ConnectFailed`.
    Connect {
        /// Identifies the attempt.
        dial: Dial,
        /// The destination.
        address: String,
    },
    /// Close a connection after the messages already sent on it. There is no response.
    Disconnect {
        /// The connection.
        conn: ConnId,
    },
    /// Send a message, or drop it silently if the connection has closed. When the send queue is
    /// full, a world may close the connection, or drop a proposal, an append or a snapshot chunk,
    /// all of which are retransmitted.
    Send {
        /// The connection.
        conn: ConnId,
        /// The message.
        message: Message,
    },
    /// Respond with [`Input::Sent`] when all earlier messages have left the connection's queue.
    /// There is no response if the connection closes first.
    AwaitSent {
        /// The connection.
        conn: ConnId,
    },
    /// Send a datagram. It may be lost, and the world may drop it when too many are queued. There
    /// is no response.
    Datagram {
        /// The destination.
        to: SocketAddr,
        /// The payload.
        bytes: Vec<u8>,
    },
    /// Write a batch to the WAL. Batches are written in order, and one sync may cover several. The
    /// world responds with `Stored`.
    Append(Batch),
    /// Delete every WAL segment before this one.
    Discard {
        /// The first segment to keep.
        below: SegmentId,
    },
    /// A task for the store thread.
    Store(StoreTask),
    /// An application's call has completed.
    Reply {
        /// The call.
        request: RequestId,
        /// The result of the call.
        result: Result<Reply, Failure>,
    },
    /// Progress of a request that this node sent or is handling.
    Request(Effect),
    /// A notification for the application or the operator.
    Event(Event),
    /// Stop this member. The reason describes the cause and the remedy.
    Halt(Halt),
    /// A call of [`Node::finalize_upgrade`](crate::Node::finalize_upgrade) has completed.
    Finalization {
        /// The call.
        request: RequestId,
        /// The result of the call.
        result: Result<(), NotFinalized>,
    },
    /// A call that belongs in the member's log output.
    AdminCall(Box<AdminCall>),
    /// A damaged replica on this member has been refilled from another.
    Refilled {
        /// Its group.
        group: GroupId,
    },
    /// The member has all that its WAL may have lost, so its next start needs no
    /// [`Restored::is_in_doubt`](crate::Restored::is_in_doubt).
    DoubtEnded,
}

/// An administrative or destructive call that this member has received as its leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminCall {
    /// The caller's id.
    pub caller: MemberId,
    /// The name in the caller's handshake, unescaped. A client may choose any.
    pub name: String,
    /// The caller's connection, unless the caller is this member.
    pub conn: Option<ConnId>,
    /// The name of the gateway, if that connection is a tunnel.
    pub gateway: Option<String>,
    /// The request, such as `delete the topic "t"`. Names in it are escaped.
    pub what: String,
}

/// Executes the outputs of a node. Each output has its own method. Only those that a world may
/// ignore have a default, which does nothing.
pub trait World {
    /// See [`Output::Connect`].
    fn connect(&mut self, dial: Dial, address: String);
    /// See [`Output::Disconnect`].
    fn disconnect(&mut self, conn: ConnId);
    /// See [`Output::Send`].
    fn send(&mut self, conn: ConnId, message: Message);
    /// See [`Output::AwaitSent`].
    fn await_sent(&mut self, conn: ConnId);
    /// See [`Output::Datagram`].
    fn datagram(&mut self, to: SocketAddr, bytes: Vec<u8>);
    /// See [`Output::Append`].
    fn append(&mut self, batch: Batch);
    /// See [`Output::Discard`].
    fn discard(&mut self, below: SegmentId);
    /// See [`Output::Store`].
    fn store(&mut self, task: StoreTask);
    /// See [`Output::Reply`].
    fn reply(&mut self, request: RequestId, result: Result<Reply, Failure>);
    /// See [`Output::Request`].
    fn request(&mut self, effect: Effect);
    /// See [`Output::Event`].
    fn event(&mut self, event: Event);
    /// See [`Output::Halt`].
    fn halt(&mut self, reason: Halt);
    /// See [`Output::Finalization`].
    fn finalization(&mut self, _request: RequestId, _result: Result<(), NotFinalized>) {}
    /// See [`Output::AdminCall`].
    fn admin_call(&mut self, _call: AdminCall) {}
    /// See [`Output::Refilled`].
    fn refilled(&mut self, _group: GroupId) {}
    /// See [`Output::DoubtEnded`].
    fn doubt_ended(&mut self) {}
}

/// The outputs of one turn. The world reuses the outbox to avoid an allocation in each turn.
#[derive(Debug, Default)]
pub struct Outbox {
    pub(crate) outputs: Vec<Output>,
}

impl Outbox {
    /// An empty outbox.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The queued outputs, for tests and oracles.
    #[must_use]
    pub fn outputs(&self) -> &[Output] {
        &self.outputs
    }
}

/// Passes each output to the world and empties the outbox. Every world uses this one loop.
pub fn carry_out(outbox: &mut Outbox, world: &mut impl World) {
    for output in outbox.outputs.drain(..) {
        match output {
            Output::Connect { dial, address } => world.connect(dial, address),
            Output::Disconnect { conn } => world.disconnect(conn),
            Output::Send { conn, message } => world.send(conn, message),
            Output::AwaitSent { conn } => world.await_sent(conn),
            Output::Datagram { to, bytes } => world.datagram(to, bytes),
            Output::Append(batch) => world.append(batch),
            Output::Discard { below } => world.discard(below),
            Output::Store(task) => world.store(task),
            Output::Reply { request, result } => world.reply(request, result),
            Output::Request(effect) => world.request(effect),
            Output::Event(event) => world.event(event),
            Output::Halt(reason) => world.halt(reason),
            Output::Finalization { request, result } => world.finalization(request, result),
            Output::AdminCall(call) => world.admin_call(*call),
            Output::Refilled { group } => world.refilled(group),
            Output::DoubtEnded => world.doubt_ended(),
        }
    }
}

/// Identifies a connection attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dial(pub u64);

/// The node's next deadline, and the timer that set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wakeup {
    /// When `Input::Wakeup` is due.
    pub at: Instant,
    /// The timer that expires then.
    pub timer: Timer,
}

/// The kinds of timer in a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A group's election timeout, or its leader's periodic work.
    Raft(GroupId),
    /// The round of heartbeats to all peers.
    Beat,
    /// A reconnection attempt or a handshake timeout.
    Link,
    /// A call's deadline or its next retry.
    Call,
    /// A request's deadline or its next retry.
    Request,
    /// A snapshot's next chunk may be sent.
    Transfer,
    /// The timeout of an idle scan.
    Cursor,
    /// The renewal or expiry of a lease.
    Lease,
    /// The failure detector's next probe, suspicion timeout or state sync.
    Membership,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_reads_after_a_transfer_are_not_progress() {
        let mut meter = ProgressMeter::default();
        assert!(meter.on_read(PROGRESS_BYTES, || Instant(0)));

        let later = || Instant(0) + PROGRESS_INTERVAL;
        assert!(!meter.on_read(100, later));
        assert!(meter.on_read(PROGRESS_BYTES, later));
    }
}

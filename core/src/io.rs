//! The contract between core and a world, on one screen: inputs, outputs, and who carries them out.
//! What an application asks is in [`crate::call`], what it is told in [`crate::event`].
//!
//! A *turn*: the world calls [`Node::handle`] and [`Node::submit`] as often as it has inputs, then [`Node::flush`]
//! once, which fills an [`Outbox`], and [`carry_out`] hands each output to the world. Everything that several inputs
//! of a turn share (a log batch, an append, a round of beats) is made once. Nothing is pending after `flush`.
//!
//! [`Node::handle`]: crate::Node::handle
//! [`Node::submit`]: crate::Node::submit
//! [`Node::flush`]: crate::Node::flush

use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::ids::{ConnId, GroupId, LogSeq, RequestId, SegmentId};
use crate::request::Effect;
use crate::shard::task::{StoreDone, StoreTask};
use crate::time::Instant;
use crate::wal::record::Batch;
use crate::wire::message::Message;

// Paths of releases 0.1.0 and 0.2.0.
#[doc(hidden)]
pub use crate::call::{
    Action, BackupAction, Call, ClaimWish, Claimed, Conflict, Consistency, Failure, GivenOptions,
    KeyLife, Reply, SemaphoreAction, Source, TopicAction, TransactionAction,
};
#[doc(hidden)]
pub use crate::error::Refused;
#[doc(hidden)]
pub use crate::event::{Event, Halt, MemberChange, Peer};

/// Everything that the world can tell a node.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A connection can carry messages. `dial` is that of the `Connect` that asked for it; none: it was accepted.
    Connected {
        /// The world's number of the connection.
        conn: ConnId,
        /// The dial it answers.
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
    /// A connection is gone; nothing more arrives on it.
    Disconnected {
        /// The connection.
        conn: ConnId,
    },
    /// Answers [`Output::AwaitSent`].
    Sent {
        /// The connection.
        conn: ConnId,
    },
    /// A datagram arrived. It may be late, repeated or anybody's; the world has dropped what was changed on the way.
    Datagram {
        /// Where it came from: an answer goes there.
        from: SocketAddr,
        /// What was in it.
        bytes: Vec<u8>,
    },
    /// The deadline that `wakeup` named has come.
    Wakeup,
    /// All batches up to this one are durable.
    Stored {
        /// The last durable batch.
        upto: LogSeq,
    },
    /// A write or sync of the log failed. The node halts.
    LogFailed {
        /// What happened, in the world's words.
        problem: String,
    },
    /// The store thread has finished a task.
    Store(StoreDone),
}

/// Everything that a node can ask of the world, in the order in which it must be carried out.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Open a connection to an address. Answered with `Connected` or `ConnectFailed`.
    Connect {
        /// Names the attempt.
        dial: Dial,
        /// Where to.
        address: String,
    },
    /// Close a connection, after what was sent on it. Not answered.
    Disconnect {
        /// The connection.
        conn: ConnId,
    },
    /// Send a message; dropped silently if the connection is gone. When its queue is full, a world
    /// may drop a proposal, an append or a snapshot chunk, which are retransmitted, or close the
    /// connection.
    Send {
        /// The connection.
        conn: ConnId,
        /// The message.
        message: Message,
    },
    /// Answered with [`Input::Sent`] when the messages so far have left the connection's queue.
    /// Not answered if the connection ends first.
    AwaitSent {
        /// The connection.
        conn: ConnId,
    },
    /// Send a datagram. It may be lost, also on purpose when too many wait. Not answered.
    Datagram {
        /// Where to.
        to: SocketAddr,
        /// What is in it.
        bytes: Vec<u8>,
    },
    /// Write a batch to the log. Batches are written in this order; one sync may cover many. Answered with `Stored`.
    Append(Batch),
    /// Delete every segment before this one.
    Discard {
        /// The first segment to keep.
        below: SegmentId,
    },
    /// A task for the store thread.
    Store(StoreTask),
    /// An application's call has ended.
    Reply {
        /// The call.
        request: RequestId,
        /// How.
        result: Result<Reply, Failure>,
    },
    /// What becomes of requests, of this node's and of those that it handles.
    Request(Effect),
    /// Something that the application or an operator wants to know.
    Event(Event),
    /// Stop this member for good: it must not go on with what its disk holds.
    Halt(Halt),
}

/// A world carries outputs out. Every output has its method, so that a new one breaks each world when it compiles.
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
}

/// What one turn asks of the world. Kept by the world and used again, so that a turn allocates nothing for it.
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

    /// What is in it, for tests and oracles.
    #[must_use]
    pub fn outputs(&self) -> &[Output] {
        &self.outputs
    }
}

/// Carries an outbox out and empties it. The only loop that does so, for every world.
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
        }
    }
}

/// Names an attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dial(pub u64);

/// The next deadline and what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wakeup {
    /// When `Input::Wakeup` is due.
    pub at: Instant,
    /// What is due then.
    pub timer: Timer,
}

/// What a node waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    /// A group's election time-out or its leader's duties.
    Raft(GroupId),
    /// The round of beats to all peers.
    Beat,
    /// A dial that failed is due again, or a handshake took too long.
    Link,
    /// A call's deadline or its next try.
    Call,
    /// A request's deadline or its next try.
    Request,
    /// A snapshot's next chunk may be sent.
    Transfer,
    /// An idle scan.
    Cursor,
    /// A lease is to be renewed, or ends.
    Lease,
    /// The failure detector: a probe, a suspicion, a comparison.
    Membership,
}

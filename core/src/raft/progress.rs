//! What a leader knows about each other replica, and how it sends entries to that replica.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use super::Flow;
use super::catch_up::CatchUp;
use super::message::Replica;
use super::sending::Sending;
use crate::ids::LogIndex;
use crate::time::Instant;

/// The leader's replication state for one other replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Progress {
    pub(super) replica: Replica,
    /// The highest index that the replica has acknowledged as durable on the current connection.
    pub(super) matched: LogIndex,
    /// The highest index acknowledged on earlier connections. It is kept until the replica has
    /// reported the state of its log again.
    pub(super) confirmed: LogIndex,
    /// The compaction point when this leader began to track the replica, which it may have reached.
    pub(super) presumed: LogIndex,
    /// The next index to send.
    pub(super) next: LogIndex,
    pub(super) mode: Mode,
    pub(super) flow: Flow,
    pub(super) catch_up: Option<Box<CatchUp>>,
    /// When the replica last reported that it is damaged.
    pub(super) refill_requested: Option<Instant>,
    /// Time of the last message from the replica in this term. It also stands for the time of
    /// sending, because a response or a heartbeat shortly precedes whatever is sent.
    pub(super) last_contact: Instant,
    /// The last heartbeat round that the replica responded to.
    pub(super) round: u64,
    /// The heartbeat round that was current when an append or a snapshot chunk was last sent to the
    /// replica.
    pub(super) sent_round: u64,
    /// The heartbeat round sent by the last periodic tick. Between ticks, further rounds are
    /// started for reads.
    pub(super) tick_round: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Mode {
    /// One append at a time, to find where the logs agree.
    Probe { sent: bool },
    /// Pipelined appends.
    Replicate { flight: VecDeque<SentAppend> },
    /// The replica needs entries that have been compacted.
    Snapshot(Sending),
}

/// An append in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct SentAppend {
    pub(super) last: LogIndex,
    pub(super) bytes: usize,
    /// Recorded only during a catch-up.
    pub(super) sent_at: Option<Instant>,
}

//! The failure detector's outputs: effects, events and counters.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::member::{Incarnation, Member};
use super::wire::SyncMessage;
use crate::ids::{ClusterId, MemberId};

/// The effects accumulated since the last flush. The node carries out all of them; order matters
/// only for events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// Datagrams with their destinations. They may be lost, duplicated or delayed.
    pub datagrams: Vec<(SocketAddr, Vec<u8>)>,
    /// Sync messages, each to be sent over a stream that has completed its handshake. They may be
    /// lost.
    pub syncs: Vec<(MemberId, SyncMessage)>,
    /// Members that did not respond to a datagram in time. The node also pings them over a stream,
    /// if a stream is open, and calls [`vouch`](super::Membership::vouch) for those that respond.
    pub asks: Vec<MemberId>,
    /// Incarnations to persist; it is enough to write the highest incarnation. Call
    /// [`on_persisted`](super::Membership::on_persisted) afterwards. An incarnation is not used
    /// until then.
    pub persist: Vec<Incarnation>,
    /// Events for the application.
    pub events: Vec<Event>,
}

/// A membership event for the application. Between two `Joined` events of a member there is always
/// a `Failed` or a `Left`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// A member has joined this member's view of the cluster.
    Joined(Member),
    /// A member has failed a probe. It is still a member.
    Suspected(Member),
    /// A suspect has refuted the suspicion.
    Recovered(Member),
    /// A member was declared dead because it did not refute a suspicion in time.
    Failed(Member),
    /// A member left voluntarily.
    Left(Member),
    /// An alive or suspect member has changed its profile or restarted.
    Updated {
        /// The member with its current profile.
        member: Member,
        /// Whether the member restarted without being detected as failed.
        restarted: bool,
    },
    /// This member was reported as suspect, dead or departed, and has refuted the report.
    Refuted {
        /// This member's new incarnation.
        incarnation: Incarnation,
    },
    /// A seed did not admit this member. The join is retried.
    JoinFailed {
        /// The seed's address.
        address: core::net::SocketAddr,
        /// The number of attempts since the seed last responded.
        attempts: u32,
        /// The cause of the failure.
        why: JoinFailure,
    },
    /// This member has finished gossiping its departure and can stop.
    Departed,
    /// Another process uses this member's id, or this member was rolled back to an earlier state.
    Twin {
        /// The other process's address; `None` if it is known only through gossip.
        address: Option<SocketAddr>,
    },
    /// This process was paused. The paused time does not count against other members.
    Stalled {
        /// How late the timer fired.
        lateness: Duration,
    },
}

/// The reason why a seed did not admit a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum JoinFailure {
    /// The seed did not respond.
    Silent,
    /// The seed belongs to another cluster.
    OtherCluster(ClusterId),
    /// The seed uses another protocol version.
    OtherVersion,
    /// The seed's response could not be decoded.
    Garbage,
    /// The seed is this member itself, and is not contacted again.
    Own,
}

/// Counters since startup, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counters {
    /// Datagrams sent.
    pub sent: u64,
    /// Bytes sent in datagrams, excluding authentication.
    pub sent_bytes: u64,
    /// Datagrams received, dropped ones included.
    pub received: u64,
    /// Datagrams dropped because they were too long, undecodable or held an invalid profile.
    /// Invalid sync messages are also counted.
    pub malformed: u64,
    /// Datagrams dropped because they came from another cluster.
    pub other_cluster: u64,
    /// Datagrams dropped because they used another protocol version.
    pub other_version: u64,
    /// Datagrams dropped as duplicates, or as older than the replay window.
    pub replayed: u64,
    /// Datagrams dropped because they were sent before their sender's latest restart.
    pub stale: u64,
    /// Datagrams ignored because their sender had not yet passed the replay check.
    pub unproven: u64,
    /// Pings dropped because they were meant for a previous owner of this address.
    pub misdirected: u64,
    /// Datagrams dropped because they came from another process with this member's id.
    pub twin: u64,
    /// Updates dropped because the member table was full.
    pub full: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes that received no ack.
    pub probes_failed: u64,
    /// Syncs started.
    pub syncs: u64,
}

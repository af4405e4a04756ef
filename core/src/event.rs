//! What the application or an operator wants to know, and why a member halts.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::ids::{Boot, ClusterId, GroupId, MemberId, Term, Token};
use crate::membership::State;
use crate::raft::Loss;
use crate::registry::genesis::Genesis;
use crate::registry::{ChangeRefused, Table};
use crate::ring::{Placement, RingEvent};
use crate::shard::topic::id::Offset;
use crate::time::Instant;
use crate::wire::message::Refusal;

/// What the application or an operator wants to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The cluster exists and this node is part of it.
    Up {
        /// The cluster.
        genesis: Genesis,
    },
    /// This member looks for others to found the cluster with.
    #[doc(alias = "PeerDiscovery")]
    Gathering {
        /// Who was found, by name, this member included.
        found: Vec<String>,
        /// How many are expected.
        expect: u16,
        /// All agreed, and this one, who is not connected, knows whether the cluster exists.
        missing: Option<String>,
    },
    /// A peer can be talked to.
    PeerConnected {
        /// The peer.
        member: MemberId,
        /// Where it is reached, if that is known; a client is not.
        address: Option<String>,
    },
    /// The connection to a peer is lost; whichever side knows where dials again.
    PeerDisconnected {
        /// The peer.
        member: MemberId,
        /// Where it was reached, if that is known.
        address: Option<String>,
    },
    /// A peer whose connection is lost is dialled again, for the first time since.
    PeerReconnecting {
        /// The peer.
        member: MemberId,
        /// Where.
        address: String,
    },
    /// Nobody answers at an address. It is dialled on; only the first failure of a row is told.
    PeerFailed {
        /// Who is expected there, if that is known.
        member: Option<MemberId>,
        /// Where.
        address: String,
    },
    /// More than half of the registered members are connected to this node, itself counted: what
    /// needs a majority can be done.
    Ready,
    /// They are not any more: what needs a majority waits.
    NotReady,
    /// This member has halted. The last event.
    Halted {
        /// Why, and what to do.
        reason: Halt,
    },
    /// A connection was refused: wrong cluster, wrong version, wiped or rolled-back peer.
    PeerRefused {
        /// The peer, as it called itself; none when it did not get to say.
        member: Option<MemberId>,
        /// Where it was dialled, or is known to listen; none when neither is known, as of a client.
        address: Option<String>,
        /// Why.
        reason: Refusal,
        /// True when this node refused, false when the peer did.
        by_us: bool,
    },
    /// A group of which this member has a replica has another leader, or none.
    LeaderChanged {
        /// The group.
        group: GroupId,
        /// Its term.
        term: Term,
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// The directory is another: who is registered, or who is to hold what.
    #[doc(alias = "RegistryChanged")]
    DirectoryChanged {
        /// What it says now.
        table: Box<Table>,
    },
    /// Shards are to have another number of replicas than this node knew. At its start a node knows
    /// the number that the cluster was created with.
    ReplicationChanged {
        /// The number now.
        replicas: u32,
    },
    /// Other members are alive than before: who owns which keys now.
    RingChanged {
        /// The new placement, which others may keep to look keys up.
        placement: Arc<Placement>,
    },
    /// What that means for this member.
    Ring(RingEvent),
    /// The directory's leader cannot do what this member asked for.
    ChangeRefused {
        /// Why.
        reason: ChangeRefused,
    },
    /// This member asked to be let go, and holds nothing any more: it may be closed for good.
    Left,
    /// What this node thinks of another registered member has changed.
    Member {
        /// The member, as it is thought of now.
        peer: Box<Peer>,
        /// What is different.
        change: MemberChange,
    },
    /// This node does not hold a permit, a lock or a leadership any more, or will not in a moment:
    /// what relies on it must stop now. Also of the lease of its living keys, whose name is empty:
    /// they end.
    LeaseLost {
        /// The semaphore, lock or election.
        name: String,
        /// Who held it.
        holder: Bytes,
        /// Its token.
        token: Token,
    },
    /// The ids of a topic are a minute or more ahead of the clock of this member, which leads its
    /// shard. Their `ms` stands still until the clock has caught up. Told every ten minutes.
    TopicAhead {
        /// The topic.
        topic: String,
        /// By how many milliseconds.
        ms: u64,
    },
    /// A processor, a subscription or `available` of this node has skipped a disabled proc. The
    /// proc delivers no records until it is resumed. Emitted once each time the proc is disabled.
    ProcDisabled {
        /// Its topic.
        topic: String,
        /// The proc. The name of a subscription begins with `~`.
        name: String,
    },
    /// A claim of this node gave an offset for a proc that was created with another. An offset
    /// applies only to a new proc, so the proc keeps its position.
    OffsetIgnored {
        /// The proc.
        name: String,
        /// The offset that the claim gave.
        offset: Offset,
    },
    /// A lease that this node keeps lasts on. Only for who counts it; told every few seconds.
    LeaseRenewed {
        /// Who holds it.
        holder: Bytes,
        /// Its token.
        token: Token,
        /// Until then it may be relied on now.
        until: Instant,
    },
    /// A disk holds less than its member had confirmed; see [`Loss::explain`]. Told once for all
    /// shards that it concerns.
    #[doc(alias = "AcknowledgedWriteLost")]
    PromiseLost {
        /// What was lost. Its numbers are of the first shard.
        loss: Loss,
        /// The shards.
        groups: Vec<GroupId>,
    },
    /// A peer sent something that the protocol forbids; it was dropped and counted.
    PeerFault {
        /// The peer, if the connection had one.
        member: Option<MemberId>,
        /// The other end's address, where the world noticed and not core.
        address: Option<String>,
        /// What.
        what: &'static str,
    },
}

/// A registered member, as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// Its id.
    pub id: MemberId,
    /// Its name.
    pub name: String,
    /// What is thought of it. Where no gossip tells of it, alive is who is connected.
    pub state: State,
    /// The application's own data, as the member said it; empty where nothing was heard.
    pub tags: Vec<(String, String)>,
}

/// What is different about a member. It joins and then fails or leaves, in turns; what happened
/// between two turns of the node is not told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberChange {
    /// It is there: for the first time, or again.
    Joined,
    /// It does not answer somebody. It still owns its slots.
    Suspect,
    /// It was a suspect, and has answered.
    Recovered,
    /// It is dead: it did not answer in time. Also the first that is told of a member that is
    /// registered and away.
    Failed,
    /// It left, or the directory let it go.
    Left,
    /// It was started again, unnoticed, or says something else of itself.
    Updated,
}

/// Why a member must stop. Its text says what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Halt {
    /// The log could not be written or synced; what is durable is unknown until it is read again.
    Log {
        /// What happened.
        problem: String,
    },
    /// The store failed.
    Store {
        /// What happened.
        problem: String,
    },
    /// A peer has seen a later state of this directory.
    RolledBack {
        /// The start counter that the peer has seen.
        seen: Boot,
    },
    /// A peer knows this member from another directory: this one is empty, the old one is lost.
    Wiped,
    /// Another member is connected to a later start of this directory's member: one of the two is a
    /// copy.
    Twin,
    /// A peer with this cluster's name belongs to another cluster.
    OtherCluster {
        /// The peer's cluster.
        theirs: ClusterId,
    },
    /// The founders were not configured alike.
    Agreement,
    /// What is durable contradicts the protocol.
    Contradiction {
        /// What was found.
        what: String,
    },
    /// The library found a defect of its own; what is durable is as it was.
    Defect {
        /// What was found.
        what: String,
    },
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log { problem } => {
                write!(f, "the log failed: {problem}; mend the disk and start this member again")
            }
            Self::Store { problem } => {
                write!(f, "the store failed: {problem}; mend the disk and start this member again")
            }
            Self::RolledBack { seen } => write!(
                f,
                "this data directory is older than what a peer has seen of it (start {}): a backup was \
                 restored or a disk rolled back, and promises made since are lost; bring back the newer \
                 directory, or replace this member by a new one on an empty directory",
                seen.count()
            ),
            Self::Wiped => write!(
                f,
                "this data directory is new, but the cluster knows this member from another one: bring the \
                 old directory back, or replace this member by a new one"
            ),
            Self::Twin => write!(
                f,
                "the member of this data directory runs elsewhere, and this directory is a copy of its own: never \
                 start a copy; start this member under another name on an empty directory"
            ),
            Self::OtherCluster { theirs } => write!(
                f,
                "a peer has this cluster's name but belongs to another cluster ({theirs}): two clusters \
                 cannot merge; correct the list of members, or empty the directory that is wrong"
            ),
            Self::Agreement => write!(
                f,
                "a peer was configured with other members, shards or replication: give all members the same"
            ),
            Self::Contradiction { what } => write!(
                f,
                "durable data contradicts the protocol: {what}; keep a copy of the directory and report this"
            ),
            Self::Defect { what } => write!(
                f,
                "a defect of libring: {what}; nothing was written since: report this, and start this member again"
            ),
        }
    }
}

impl core::error::Error for Halt {}

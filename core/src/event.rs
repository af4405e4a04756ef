//! Events for the application and the operator, and the reasons why a member halts.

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
use crate::remedy::Remedy;
use crate::ring::{Placement, RingEvent};
use crate::shard::topic::id::Offset;
use crate::time::Instant;
use crate::wire::message::Refusal;

/// A notification for the application or the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The cluster exists and this node is part of it.
    Up {
        /// The cluster.
        genesis: Genesis,
    },
    /// This member is discovering peers with which to bootstrap the cluster.
    #[doc(alias = "PeerDiscovery")]
    Gathering {
        /// The names of the members discovered so far, including this one.
        found: Vec<String>,
        /// The expected number of initial members.
        expect: u16,
        /// The name of the member that proposed the cluster, if this member has accepted the
        /// proposal and the proposer is not connected. Only the proposer knows whether the cluster
        /// was created.
        missing: Option<String>,
    },
    /// A connection to a peer is established.
    PeerConnected {
        /// The peer.
        member: MemberId,
        /// The peer's address, if known. A client has none.
        address: Option<String>,
    },
    /// The connection to a peer was lost. The side that knows the other side's address reconnects.
    PeerDisconnected {
        /// The peer.
        member: MemberId,
        /// The peer's address, if known.
        address: Option<String>,
    },
    /// The first attempt to reconnect to a disconnected peer has begun.
    PeerReconnecting {
        /// The peer.
        member: MemberId,
        /// The address dialled.
        address: String,
    },
    /// A connection attempt failed. The node keeps retrying, and reports only the first of
    /// consecutive failures.
    PeerFailed {
        /// The member expected at the address, if known.
        member: Option<MemberId>,
        /// The address dialled.
        address: String,
    },
    /// More than half of the members that store data are connected to this node. A member counts
    /// itself. Operations that need a majority can proceed. A client first waits for the
    /// registry.
    Ready,
    /// A majority is no longer connected. Operations that need a majority wait.
    NotReady,
    /// This member has halted. No event follows.
    Halted {
        /// The cause and the remedy.
        reason: Halt,
    },
    /// A connection was refused: wrong cluster, wrong version, wiped or rolled-back peer.
    PeerRefused {
        /// The id that the peer presented, or `None` if it presented none.
        member: Option<MemberId>,
        /// The address at which the peer was dialled or is known to listen. `None` if neither is
        /// known, as for a client.
        address: Option<String>,
        /// The reason for the refusal.
        reason: Refusal,
        /// True when this node refused, false when the peer did.
        by_us: bool,
        /// The name that the peer presented, if this node refused it because its release is too
        /// old.
        older: Option<String>,
    },
    /// The leader of a group with a replica on this member has changed, or is now unknown.
    LeaderChanged {
        /// The group.
        group: GroupId,
        /// Its term.
        term: Term,
        /// The leader, if known.
        leader: Option<MemberId>,
    },
    /// The registry has changed: the set of registered members, or the assignment of replicas.
    #[doc(alias = "RegistryChanged")]
    DirectoryChanged {
        /// The new registry table.
        table: Box<Table>,
    },
    /// The replication factor has changed. At startup a node assumes the factor that the cluster
    /// was created with. A restarted node therefore also emits this event if the factor was changed
    /// before the restart.
    ReplicationChanged {
        /// The new number of replicas per shard.
        replicas: u32,
    },
    /// The set of live members has changed, and with it the ownership of keys.
    RingChanged {
        /// The new placement. The application may keep it to look up the owners of keys.
        placement: Arc<Placement>,
    },
    /// The effect of a ring change on this member.
    Ring(RingEvent),
    /// The registry's leader has refused a change that this member requested.
    ChangeRefused {
        /// The reason for the refusal.
        reason: ChangeRefused,
    },
    /// This member has left as requested and holds no more replicas. It can be closed permanently.
    Left,
    /// This node's view of another registered member has changed.
    Member {
        /// The member, in its new state.
        peer: Box<Peer>,
        /// The kind of change.
        change: MemberChange,
    },
    /// This node has lost a permit, a lock or leadership, or is about to lose it. Work that depends
    /// on the lease must stop now. An empty name refers to the lease of the node's ephemeral keys,
    /// which then expire.
    LeaseLost {
        /// The semaphore, lock or election.
        name: String,
        /// The former holder.
        holder: Bytes,
        /// The lease's fencing token.
        token: Token,
    },
    /// This member leads a topic's shard, and the topic's record ids are at least one minute ahead
    /// of this member's clock. The timestamp (`ms`) in new ids does not advance until the clock has
    /// caught up. Emitted every 10 minutes.
    TopicAhead {
        /// The topic.
        topic: String,
        /// The difference, in milliseconds.
        ms: u64,
    },
    /// This node skipped a disabled proc when it tried to claim records. Processors, subscriptions
    /// and `available` calls all skip disabled procs. The proc delivers no records until it is
    /// resumed. Emitted once each time the proc is disabled.
    ProcDisabled {
        /// Its topic.
        topic: String,
        /// The proc. The name of a subscription begins with `~`.
        name: String,
    },
    /// This node specified a starting offset when it claimed records, but the proc already exists
    /// and was created with a different offset. An offset applies only to a new proc, so the proc
    /// keeps its position.
    OffsetIgnored {
        /// The proc.
        name: String,
        /// The offset that the claim specified.
        offset: Offset,
    },
    /// This node has renewed one of its leases automatically. Emitted every few seconds. Only code
    /// that tracks the expiry time needs this event.
    LeaseRenewed {
        /// The semaphore, lock or election. Tokens count per shard, so they identify no lease.
        name: String,
        /// The holder of the lease.
        holder: Bytes,
        /// The lease's fencing token.
        token: Token,
        /// The lease is now guaranteed until this time.
        until: Instant,
    },
    /// A member's disk has lost acknowledged writes; see [`Loss::explain`]. Emitted once for all
    /// affected shards.
    #[doc(alias = "AcknowledgedWriteLost")]
    PromiseLost {
        /// The loss. Its details describe the first shard in `groups`.
        loss: Loss,
        /// The affected shards.
        groups: Vec<GroupId>,
    },
    /// A peer sent a message that violates the protocol. The message was dropped and counted.
    PeerFault {
        /// The peer, if it is known.
        member: Option<MemberId>,
        /// The remote address. Set only if the I/O layer (the world) detected the fault.
        address: Option<String>,
        /// A description of the violation.
        what: &'static str,
    },
    /// This member leads a queue's shard, and cannot compute the next occurrence of a schedule, or
    /// finds the schedule ahead of its clock. Emitted once a minute for each shard.
    ScheduleStalled {
        /// The queue.
        queue: String,
        /// The schedule.
        name: String,
        /// The cause.
        problem: String,
    },
}

/// A registered member, as another node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Peer {
    /// Its id.
    pub id: MemberId,
    /// Its name.
    pub name: String,
    /// The member's state according to this node. If the failure detector has no information about
    /// the member, the member counts as alive while it is connected.
    pub state: State,
    /// The application-defined tags that the member announced. Empty if none have been received.
    pub tags: Vec<(String, String)>,
}

/// A change in a member's state. Between two `Joined` events of a member there is always a `Failed`
/// or a `Left`. The node reports changes once per batch of inputs, and omits intermediate states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberChange {
    /// The member has joined for the first time, or has returned after `Failed` or `Left`.
    Joined,
    /// The member has failed to answer a probe. It still owns its slots of the hash ring.
    Suspect,
    /// The member was suspected and has responded.
    Recovered,
    /// The member was declared dead because it did not respond in time. This is also the first
    /// change reported for a registered member that is down.
    Failed,
    /// The member has left, or was removed from the registry.
    Left,
    /// The member restarted without being declared dead, or changed its name or tags.
    Updated,
}

/// The reason why a member must stop. Its `Display` text includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Halt {
    /// The WAL could not be written or synced. Its durable contents are unknown until it is read
    /// again.
    Log {
        /// The underlying error.
        problem: String,
    },
    /// The store failed.
    Store {
        /// The underlying error.
        problem: String,
        /// What to do. Damage survives a restart, so it has another remedy than a failed disk.
        remedy: Remedy,
    },
    /// A peer has seen a later state of this data directory.
    RolledBack {
        /// The start counter (which numbers this member's process runs) that the peer has seen.
        seen: Boot,
    },
    /// A peer has seen this member run on another data directory. The current directory is empty,
    /// and the old directory is lost.
    Wiped,
    /// A peer is connected to another running instance of this member. One of the two data
    /// directories is a copy.
    Twin,
    /// This member bootstraps a cluster, or runs one that no member has joined, but a member of
    /// another cluster with the same name has dialled it. It may have lost the data with which it
    /// belonged to that one.
    OtherCluster {
        /// The peer's cluster.
        theirs: ClusterId,
        /// The cluster of this member's data directory, if it has one yet.
        own: Option<ClusterId>,
    },
    /// The data directory of this shared node was new, and its member has joined another cluster
    /// of the same name than the node's client.
    WrongCluster {
        /// The directory's cluster.
        expected: ClusterId,
        /// The client's cluster.
        found: ClusterId,
    },
    /// The configurations of the initial members differ.
    Agreement,
    /// The durable state contradicts the protocol.
    Contradiction {
        /// A description of the problem.
        what: String,
    },
    /// The library has detected a bug in itself. The durable state is unchanged.
    Defect {
        /// A description of the problem.
        what: String,
    },
}

impl fmt::Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log { problem } => write!(f, "the WAL failed: {problem}; {}", Remedy::FixDisk),
            Self::Store { problem, remedy } => write!(f, "the store failed: {problem}; {remedy}"),
            Self::RolledBack { seen } => write!(
                f,
                "this data directory is older than what a peer has seen of it (start {}): a backup \
                 was restored or a disk rolled back, and writes acknowledged since then are lost; \
                 bring back the newer directory, or replace this member by a new one on an empty \
                 directory, with `join` in place of any `members`",
                seen.count()
            ),
            Self::Wiped => write!(
                f,
                "this data directory is new, but the cluster knows this member from another \
                 directory: to replace this member, empty this directory again, and start it with \
                 `join` (the address of another member) in place of `members`; or bring the old \
                 directory back"
            ),
            Self::Twin => write!(
                f,
                "the member of this data directory runs elsewhere, and this directory is a copy: \
                 never start a copy; start this member under another name on an empty directory, \
                 with `join` in place of any `members`"
            ),
            Self::OtherCluster { theirs, own: None } => write!(
                f,
                "a running cluster of this name ({theirs}) expects a member at this address, and \
                 this one, which has no data, would serve a second cluster beside it: to replace \
                 the lost member, start this one on an empty directory with `join` (the address of \
                 another member) in place of any `members`; for a new cluster, stop the old members"
            ),
            Self::OtherCluster { theirs, own: Some(own) } => write!(
                f,
                "this data directory holds the data of {own}, but a running cluster of this name \
                 ({theirs}) expects a member at this address, and this one would serve a second \
                 cluster beside it. Both keep their data: list that of the other with \
                 `ring --connect ADDRESS kv partitions`. If yours is missing there, it is in this \
                 directory: stop the other members, and start them on empty directories with \
                 `join`. Otherwise start this member on an empty directory with `join` (the \
                 address of another member) in place of any `members`"
            ),
            Self::WrongCluster { expected, found } => write!(
                f,
                "the member of this data directory has joined {expected}, but this process has \
                 reached another cluster of the same name ({found}): remove the addresses of one \
                 of them from `join`, and open the node again"
            ),
            Self::Agreement => write!(
                f,
                "a peer was configured with other members, shards or replication: give all members \
                 the same settings"
            ),
            Self::Contradiction { what } => write!(
                f,
                "durable data contradicts the protocol: {what}; keep a copy of the directory and \
                 report this"
            ),
            Self::Defect { what } => write!(
                f,
                "a defect of libring: {what}; nothing was written after it: report this, and start \
                 this member again"
            ),
        }
    }
}

impl core::error::Error for Halt {}

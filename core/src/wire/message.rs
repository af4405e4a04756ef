//! The messages between nodes. Every list is bounded when decoded. Only a tunnel nests one message
//! in another, and only once.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::clock::ClockMessage;
use super::comparison::ComparisonMessage;
use super::health::HealthReport;
use crate::bounded::{self, COMMANDS_MAX, GROUPS_MAX, MEMBERS_MAX};
use crate::disk::{DiskFull, DiskLevel, DiskSpace};
use crate::extensions::Extensions;
use crate::ids::{Boot, ClusterId, GroupId, LogIndex, MemberId, ReplicaId, Seq, SessionId, Term};
use crate::membership::{State, SyncMessage, TAGS_MAX};
use crate::raft;
use crate::raft::message::Role;
use crate::registry::genesis::Genesis;
use crate::registry::{ChangeRefused, Replication, Table, Zones};
use crate::shard::command::{Answer, ItemOutcome, Query};
use crate::wire::finalize::{FinalizeRequest, FinalizeResponse};
use crate::wire::request::{Part, StreamOf};
use crate::wire::roll_call::{RollCall, RollCallResponse};
use crate::wire::tunnel::Tunneled;

/// One message between two connected nodes. Add variants only at the end. Large, infrequent
/// variants are boxed, because messages are moved several times and many wait in queues.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// First message on a connection, from the side that dialled.
    Hello(Box<Hello>),
    /// Accepts a `Hello`.
    Welcome(Box<Welcome>),
    /// Rejects a `Hello`. The connection is then closed.
    Refuse(Refusal),
    /// Exchanged by the initial members until the cluster is bootstrapped.
    Founding(Founding),
    /// A Raft message of one group.
    Raft(raft::message::Message),
    /// The heartbeats of all groups for one member, batched.
    Beats(
        #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
        Vec<BeatOf<raft::message::Beat>>,
    ),
    /// The responses to `Beats`.
    BeatAnswers(
        #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
        Vec<BeatOf<raft::message::BeatAnswer>>,
    ),
    /// Asks a group's leader to open a client session, which deduplicates retried commands.
    Open {
        /// The group.
        group: GroupId,
        /// Identifies this attempt among the sender's attempts to open a session.
        nonce: u64,
    },
    /// The response to an `Open`: the session is open.
    Opened {
        /// The group.
        group: GroupId,
        /// As in `Open`.
        nonce: u64,
        /// The new session.
        session: SessionId,
    },
    /// Proposes commands of one session to the group's leader, in order of their sequence numbers.
    Propose {
        /// The group.
        group: GroupId,
        /// The session.
        session: SessionId,
        /// The sender has the replies to all commands before `first`.
        first: Seq,
        /// Encoded [`crate::shard::command::Command`]s.
        #[serde(deserialize_with = "bounded::list::<COMMANDS_MAX, _, _>")]
        commands: Vec<(Seq, Bytes)>,
    },
    /// The outcomes of proposed commands.
    Proposed {
        /// The group.
        group: GroupId,
        /// The session.
        session: SessionId,
        /// One outcome for each command that was applied or refused.
        #[serde(deserialize_with = "bounded::list::<COMMANDS_MAX, _, _>")]
        outcomes: Vec<(Seq, ItemOutcome)>,
    },
    /// The sender is not, or no longer, the group's leader. The receiver must resend all of its
    /// unanswered messages for this group.
    NotLeader {
        /// The group.
        group: GroupId,
        /// The leader, if the sender knows it.
        hint: Option<MemberId>,
    },
    /// The leader has no room for more commands of this group now: send again later.
    Busy {
        /// The group.
        group: GroupId,
    },
    /// A query to a replica of a group.
    #[doc(alias = "Query")]
    Ask {
        /// The caller's id for this request.
        call: u64,
        /// The group.
        group: GroupId,
        /// The query.
        query: Query,
        /// Whether the read must be linearizable. If false, the replica answers from its applied
        /// state, however stale, and sends a value or a range as `LocalAnswer`.
        linearizable: bool,
    },
    /// The response to an `Ask`.
    Answer {
        /// As in `Ask`.
        call: u64,
        /// The result, or an error if this member cannot answer and the caller should try another.
        result: Result<Answer, AskError>,
    },
    /// Requests a member's status. Any connected node may send it.
    AskStatus {
        /// The caller's id for this request.
        call: u64,
        /// Whether the member should also leave the cluster.
        leave: Leave,
    },
    /// The response to an `AskStatus`.
    Status {
        /// As in `AskStatus`.
        call: u64,
        /// The member's status.
        status: Box<MemberStatus>,
    },
    /// A liveness check of the connection. Answered with `Pong`.
    Ping,
    /// The response to a `Ping`.
    Pong,
    /// The sender's copy of the registry. A receiver with an older copy adopts it.
    Table(Table),
    /// The version of the sender's registry. A receiver with a newer registry replies with that
    /// registry. A receiver with an older registry replies with its own version number.
    TableVersion(u64),
    /// Asks the registry's leader to register the sender with these values.
    Register {
        /// The member's address.
        address: String,
        /// The member's weight.
        weight: u16,
    },
    /// Asks the registry's leader to remove the sender from the cluster.
    Leave {
        /// Whether to proceed even if absent members must be declared dead.
        force: bool,
    },
    /// A group's leader reports to the registry's leader that the group has committed the
    /// membership change that the registry requested.
    Settled {
        /// The group.
        group: GroupId,
        /// The version of the registry that requested the change.
        order: u64,
    },
    /// The registry's leader refuses a requested change.
    ChangeRefused(ChangeRefused),
    /// Synchronizes the SWIM membership state of two members.
    Sync(SyncMessage),
    /// One message of the request protocol.
    Request {
        /// The offset of this message: the total size (`Part::weight`) of all earlier `Part`s on
        /// this connection.
        at: u64,
        /// The part.
        part: Part,
    },
    /// Acknowledges the `Request` messages up to this offset.
    RequestsTaken {
        /// The offset: the total `Part::weight` of the parts since the connection began.
        upto: u64,
    },
    /// Asks the receiver to acknowledge the `Request` messages up to this offset. Answered with
    /// `RequestsTaken`.
    RequestsSent {
        /// The offset: the total `Part::weight` of the parts since the connection began.
        upto: u64,
    },
    /// Flow control: the reader of a stream grants credit up to a byte offset.
    StreamCredit {
        /// The stream, as the reader identifies it.
        of: StreamOf,
        /// The offset in bytes from the start of the stream.
        upto: u64,
    },
    /// Peer discovery between members that are bootstrapping a cluster. A member that already
    /// belongs to a cluster replies with that cluster's genesis (its initial configuration).
    Gather(Box<Gather>),
    /// The response to a non-linearizable `Ask` for a value or a range.
    LocalAnswer {
        /// As in `Ask`.
        call: u64,
        /// The result.
        answer: Answer,
        /// The staleness bound in nanoseconds: the result includes every write that was
        /// acknowledged more than this time ago. `None` if no bound is known.
        age: Option<u64>,
    },
    /// The Raft entry format that all members of the cluster support. Since protocol version 2.
    Version(u8),
    /// A member or client asks the registry's leader to change the replication factor. Since
    /// version 5.
    SetReplication(Replication),
    /// The replication factor in the sender's copy of the registry. Since version 5.
    Replication(Replication),
    /// A message of a tunnel between a client and a member. Since version 6.
    Tunnel {
        /// Identifies the tunnel on this connection. Its width is fixed, so that a message that
        /// fits on the way to the gateway also fits on the way onward.
        #[serde(with = "postcard::fixint::le")]
        channel: u64,
        /// The contents.
        item: Tunneled,
    },
    /// A leader asks whether the receiver could take over a group now. Since version 7.
    Offer {
        /// The group.
        group: GroupId,
        /// The leader's term.
        term: Term,
    },
    /// The response to an `Offer`, or to a `TimeoutNow` that was ignored. Since version 7.
    OfferResponse {
        /// The group.
        group: GroupId,
        /// The term of the offer.
        term: Term,
        /// Whether the sender could take over.
        fitness: Fitness,
    },
    /// The receiver's bytes keep arriving at the sender, although a `Ping` may be stuck behind
    /// them. It is never sent through a tunnel. Since version 7.
    Receiving {
        /// Whether the latest bytes have completed no bulk message, so that a large one is on its
        /// way.
        is_midway: bool,
    },
    /// As `Register`, for a member that has a zone. Since version 7.
    RegisterInZone {
        /// The member's address.
        address: String,
        /// The member's weight.
        weight: u16,
        /// The member's zone.
        zone: String,
    },
    /// The zones in the sender's copy of the registry. Since version 7.
    Zones(Zones),
    /// A member or client asks the registry's leader to remove a member that is down. Since
    /// version 7.
    Remove {
        /// The member to remove.
        member: MemberId,
        /// As in `Leave`.
        force: bool,
    },
    /// The registry's leader refuses a `Remove`. Since version 7.
    RemovalRefused {
        /// As in `Remove`.
        member: MemberId,
        /// As in `Remove`.
        force: bool,
        /// The reason.
        reason: ChangeRefused,
    },
    /// The state of the sender's disk. Since version 7.
    Disk {
        /// Its size.
        disk: DiskSpace,
        /// Its level.
        level: DiskLevel,
    },
    /// The leader skips these commands for lack of disk space. Their outcomes follow in `Proposed`.
    /// Since version 7.
    DiskFull {
        /// The group.
        group: GroupId,
        /// The session.
        session: SessionId,
        /// The sequence numbers of the commands.
        #[serde(deserialize_with = "bounded::list::<COMMANDS_MAX, _, _>")]
        seqs: Vec<Seq>,
        /// The disk.
        full: Box<DiskFull>,
    },
    /// The sender is about to close the connection, like `GOAWAY` in HTTP/2. Since version 7.
    RequestsEnd {
        /// No request at this offset or a later one reaches a handler, unless it is one-way.
        upto: u64,
    },
    /// A member or client asks the registry's leader to finalize an upgrade. Since version 9.
    Finalize(FinalizeRequest),
    /// The response to a `Finalize`. Since version 9.
    FinalizeResponse(FinalizeResponse),
    /// A member reports its health to another. Since version 9.
    Health(HealthReport),
    /// A step in the comparison of a group's replicas. Since version 9.
    Comparison(Box<ComparisonMessage>),
    /// A member whose WAL may have lost its end asks for the state of replicas. Since version 12.
    RollCall(Box<RollCall>),
    /// The response to a `RollCall`. Since version 12.
    RollCallResponse(Box<RollCallResponse>),
    /// A member reports to a linked node that it has lost or regained its majority. Since
    /// version 12.
    Isolation {
        /// Whether the sender lacks a connected majority.
        is_isolated: bool,
        /// Later fields.
        extensions: Extensions,
    },
    /// A member reads another's wall clock. Since version 12.
    Clock(ClockMessage),
}

/// Whether a member could take over the leadership of a group. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Fitness {
    /// It would win the election, and serve calls at once.
    Ready,
    /// It would win the election, but its store has a backlog or its disk is full.
    Behind,
    /// It would not campaign, or does not reach a majority of the voters.
    Unable,
    /// It is shutting down.
    Stopping,
}

const _: () = assert!(size_of::<Message>() <= 128, "box large, infrequent variants");

/// The dialling side's half of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Hello {
    /// The lowest protocol version that the sender supports.
    pub version_min: u16,
    /// The highest protocol version that the sender supports.
    pub version_max: u16,
    /// The sender's identity.
    pub who: Identity,
}

/// The accepting side's half of the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Welcome {
    /// The negotiated protocol version: the highest that both sides support.
    pub version: u16,
    /// The sender's identity.
    pub who: Identity,
    /// For a client, the cluster's members and shards; `None` until the cluster is bootstrapped.
    pub genesis: Option<Genesis>,
}

/// The identity that a node presents when it connects.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The name of the node's cluster.
    pub cluster_name: String,
    /// The cluster id; `None` if the node does not belong to a cluster yet.
    pub cluster: Option<ClusterId>,
    /// The member id.
    pub member: MemberId,
    /// The node's name.
    pub name: String,
    /// The boot counter; 0 for clients.
    pub boot: Boot,
    /// The random numbers that the node generated at its earlier starts from this data directory,
    /// oldest first. To detect a rolled-back directory, a peer checks that the list contains the
    /// last random number that the peer received from this node.
    #[serde(deserialize_with = "bounded::list::<{ Boot::EARLIER_MAX }, _, _>")]
    pub earlier: Vec<u32>,
    /// The random number generated when the node's data directory was created (its *birth number*).
    /// A client sends 0, which the receiving world may replace with a
    /// [`Credential`](crate::rights::Credential).
    pub birth: u64,
    /// A hash of the settings that all initial members must share: the members or their expected
    /// number, the shard count and the replication factor. 0 for clients and joining members.
    pub agreement: u64,
    /// The parameters by which the node places slots and shards on the hash ring:
    /// [`crate::ring::parameters`].
    pub ring: u64,
}

/// Why a connection is refused. The variant determines how the refused node reacts.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Refusal {
    /// No common protocol version.
    Version {
        /// The lowest version that the refusing side supports.
        min: u16,
        /// The highest version that the refusing side supports.
        max: u16,
    },
    /// The cluster names differ.
    ClusterName {
        /// The refusing side's value.
        expected: String,
    },
    /// The cluster names are equal, but the cluster ids differ.
    Cluster {
        /// The refusing side's value.
        expected: ClusterId,
    },
    /// The two nodes were configured with different initial members, shard counts or replication
    /// factors.
    Agreement,
    /// The refused node's data directory was rolled back: the refusing side has seen a later state
    /// of that directory.
    RolledBack {
        /// The boot counter that the refusing side has seen.
        seen: Boot,
    },
    /// The refused node's data directory was wiped: the refusing side knows the same member with an
    /// earlier data directory.
    Wiped,
    /// The refusing side does not know the refused node as a member.
    Stranger,
    /// The refusing side has reached its limit of clients, or of members that are not registered
    /// yet.
    Full,
    /// Two different processes have the same member id: one runs on a copy of the other's data
    /// directory.
    Twin,
    /// The refused node presented an identity that its certificate does not name.
    Certificate,
    /// The two nodes have different ring parameters, so they would place keys and shards on
    /// different members.
    Ring,
    /// The node dialled one of its own addresses.
    Itself,
    /// The refusing side has no keys or secret, and the refused node runs as another user of the
    /// machine.
    OtherUser,
    /// The refusing side is a shared member without peers, and some processes of its machine lack
    /// its secret. Only a member that supports version 12 receives this.
    SecretPending,
}

/// An initial member's view of the bootstrap.
#[doc(alias = "Bootstrap")]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Founding {
    /// The id and birth number of every initial member whose birth number is known.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub births: Vec<(MemberId, u64)>,
    /// The cluster id of the genesis (the initial cluster configuration) that the sender has
    /// persisted, if any.
    pub holds: Option<ClusterId>,
    /// Whether the sender knows that the cluster exists.
    pub founded: bool,
}

/// A member's state during peer discovery; see `expect` of [`Config`](crate::Config).
#[doc(alias = "PeerDiscovery")]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Gather {
    /// The sender's address.
    pub address: String,
    /// The members that the sender found at its configured join addresses.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub told: Vec<MemberId>,
    /// Whether `told` covers all of the sender's join addresses.
    pub is_complete: bool,
    /// Other connected members and their addresses, except the members that were already reported
    /// to the receiver.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub others: Vec<(MemberId, String)>,
    /// The cluster id of the genesis (the initial cluster configuration) that the sender has
    /// persisted, if any.
    pub holds: Option<ClusterId>,
    /// The genesis that the sender proposes to the receiver.
    pub proposal: Option<Genesis>,
    /// The id of a cluster whose genesis the receiver has persisted, but which the sender will
    /// never bootstrap. The receiver discards that genesis if the sender proposed it.
    pub void: Option<ClusterId>,
    /// The genesis of the cluster that the sender belongs to, if any.
    pub cluster: Option<Genesis>,
}

/// A heartbeat or its response, with its group and replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BeatOf<T> {
    /// The group.
    pub group: GroupId,
    /// The sending replica.
    pub from: ReplicaId,
    /// The receiving replica.
    pub to: ReplicaId,
    /// The sender's term.
    pub term: Term,
    /// The heartbeat or the response.
    pub beat: T,
}

/// Why a member did not answer a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum AskError {
    /// The member has no replica of the group.
    NotReplica,
    /// No leader could be reached to make the read linearizable.
    NoLeader,
    /// Too many reads are waiting at the member.
    Busy,
    /// The read is waiting at this member for a transaction's lock, and may yet be answered. Since
    /// version 3.
    Locked {
        /// The group's leader, which is the first to learn that the lock is released.
        leader: MemberId,
    },
    /// The read is queued at this member, or its response is being sent. Retry it only at this
    /// member. Since version 6.
    Pending,
}

/// Whether and how a member is asked to leave the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Leave {
    /// The member stays.
    #[default]
    No,
    /// The member's replicas move to other members, after which the member may be shut down.
    /// Refused if too many other members are absent.
    Drained,
    /// As `Drained`, but absent members are declared dead if they would block the move.
    Forced,
}

/// The status that a member reports.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member id.
    pub member: MemberId,
    /// The node's name.
    pub name: String,
    /// The boot counter.
    pub boot: Boot,
    /// The nanoseconds since the member was started.
    pub uptime: u64,
    /// The other members that this member is connected to.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub connected: Vec<MemberId>,
    /// The number of clients connected to the member.
    pub clients: u64,
    /// The total size of the member's WAL files in bytes.
    pub log_bytes: u64,
    /// The status of each of the member's replicas.
    #[serde(deserialize_with = "bounded::list::<GROUPS_MAX, _, _>")]
    pub groups: Vec<GroupStatus>,
    /// The member's view of the state of the other registered members.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub members: Vec<(MemberId, State)>,
    /// The tags that the application set on this member.
    #[serde(deserialize_with = "bounded::list::<TAGS_MAX, _, _>")]
    pub tags: Vec<(String, String)>,
    /// Why the registry refused the member's last request to leave. `None` if the member has not
    /// asked, is waiting for a response, or is leaving.
    pub stays: Option<ChangeRefused>,
}

/// The status of one of a member's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// The replica.
    pub replica: ReplicaId,
    /// The replica's current term.
    pub term: Term,
    /// The replica's Raft role.
    pub role: Role,
    /// The group's leader, if the replica knows it.
    pub leader: Option<MemberId>,
    /// The last index of the replica's Raft log.
    pub last: LogIndex,
    /// The replica's commit index.
    pub commit: LogIndex,
    /// The last index that the replica has applied to the store.
    pub applied: LogIndex,
}

/// The lowest protocol version that this library supports: that of release 0.8.0.
pub const VERSION_MIN: u16 = 11;
/// The highest protocol version that this library supports.
pub const VERSION_MAX: u16 = 12;

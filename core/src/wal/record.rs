//! WAL records and batches. The format of every WAL record is frozen by golden tests beside the
//! codec.

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Boot, GroupId, LogIndex, LogSeq, MemberId, ReplicaId, SegmentId, Term};
use crate::raft::message::{Entry, Membership};
use crate::registry::Table;
use crate::registry::genesis::Genesis;

/// A WAL record. Add variants only at the end, and never change existing ones.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Record {
    /// The random id generated when this data directory was created.
    Birth {
        /// The id.
        birth: u64,
    },
    /// The genesis (the initial cluster configuration) that the initial members agreed on. This
    /// member writes it before acknowledging it.
    Genesis(Genesis),
    /// Every initial member has acknowledged the genesis, so the cluster exists.
    Founded,
    /// This member has started, with this *boot*: a start counter and a random number.
    Boot(Boot),
    /// A peer was admitted with this boot. A lower boot counter from that peer is rejected from now
    /// on.
    PeerBoot {
        /// The peer.
        member: MemberId,
        /// The peer's boot: its start counter and random number.
        boot: Boot,
    },
    /// Term and vote of a replica (Raft section 3.4).
    Vote {
        /// The group.
        group: GroupId,
        /// This member's replica of the group.
        replica: ReplicaId,
        /// The replica's current term.
        term: Term,
        /// The replica's vote in that term.
        vote: Option<ReplicaId>,
    },
    /// Entries of a group's Raft log. They replace all existing entries at or after their first
    /// index.
    Entries {
        /// The group.
        group: GroupId,
        /// This member's replica of the group.
        replica: ReplicaId,
        /// The entries: at least one, with contiguous indexes.
        entries: Vec<Entry>,
    },
    /// A compaction: the store durably holds this group's state up to `index`, so the Raft log up
    /// to there is not needed. If the log has no entry (`index`, `term`), a snapshot has replaced
    /// the log, and later entries are discarded too.
    #[doc(alias = "Compact")]
    Cut {
        /// The group.
        group: GroupId,
        /// This member's replica of the group.
        replica: ReplicaId,
        /// The last index that the store holds.
        index: LogIndex,
        /// The term at that index.
        term: Term,
        /// The membership at `index`.
        membership: Membership,
    },
    /// All state except the uncompacted entries. The first WAL record of each segment.
    Checkpoint(Checkpoint),
    /// An empty replica was created.
    Replica {
        /// The group.
        group: GroupId,
        /// This member's replica of the group.
        replica: ReplicaId,
    },
    /// The newest registry table (members and shard placement) that this member has adopted.
    Table(Box<Table>),
    /// This member's replica of a group was removed. Its earlier WAL records are obsolete.
    Dropped {
        /// The group.
        group: GroupId,
    },
    /// The last genesis written is void: the member that proposed it abandoned the bootstrap before
    /// any member took part in the cluster.
    Released,
}

impl Record {
    /// The group that this WAL record belongs to, if any.
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        match self {
            Self::Vote { group, .. }
            | Self::Entries { group, .. }
            | Self::Cut { group, .. }
            | Self::Replica { group, .. }
            | Self::Dropped { group } => Some(*group),
            Self::Birth { .. }
            | Self::Genesis(_)
            | Self::Founded
            | Self::Released
            | Self::Boot(_)
            | Self::PeerBoot { .. }
            | Self::Table(_)
            | Self::Checkpoint(_) => None,
        }
    }
}

/// A member's whole state except its entries. A checkpoint supersedes all earlier WAL records,
/// except for the uncompacted entries.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The data directory's random id.
    pub birth: u64,
    /// The genesis that the initial members agreed on, if any.
    pub genesis: Option<Genesis>,
    /// Whether the cluster is known to exist.
    pub founded: bool,
    /// The boot (start counter and random number) of the running process.
    pub boot: Boot,
    /// The random numbers of earlier boots, oldest first; at most [`Boot::EARLIER_MAX`].
    pub earlier: Vec<u32>,
    /// Each peer's boot when this member last admitted that peer, sorted by member id.
    pub peers: Vec<(MemberId, Boot)>,
    /// The newest registry table that this member has adopted.
    pub table: Option<Box<Table>>,
    /// The groups in which this member has a replica, sorted by group id.
    pub groups: Vec<GroupCheckpoint>,
}

/// One group in a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GroupCheckpoint {
    /// The group.
    pub group: GroupId,
    /// This member's replica of the group.
    pub replica: ReplicaId,
    /// The replica's current term.
    pub term: Term,
    /// The replica's vote in that term.
    pub vote: Option<ReplicaId>,
    /// An index known to be committed.
    pub commit: LogIndex,
    /// The last compacted index.
    pub cut_index: LogIndex,
    /// The term at that index.
    pub cut_term: Term,
    /// The membership at `cut_index`.
    pub membership: Membership,
    /// The last index of the Raft log. The recovered entries must reach it.
    pub last_index: LogIndex,
}

/// WAL records that become durable together. The core assigns the position. The world (the runtime
/// or the simulator) encodes the batch and writes it at exactly that position. See
/// [`crate::wal::encode_batch`] for the rules that the world must follow.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Batch {
    /// The sequence number, which increases by one per batch.
    pub seq: LogSeq,
    /// The segment that the batch belongs to.
    pub segment: SegmentId,
    /// The batch's offset in the segment, in bytes.
    pub offset: u64,
    /// The batch's encoded length in bytes.
    pub len: u64,
    /// The last batch known to be durable when this one was created. For a segment's first batch
    /// this is the preceding batch, because the world syncs the previous segment first.
    pub durable: LogSeq,
    /// `Some` on the first batch of a segment. The world syncs the previous file and the directory,
    /// creates the new file, and syncs the directory again before it reports the batch as stored.
    pub opens: Option<Opening>,
    /// The WAL records. A segment's first batch starts with a checkpoint.
    pub records: Vec<Record>,
}

impl Batch {
    /// The id of the data directory, if the batch opens a segment.
    #[must_use]
    pub fn birth(&self) -> Option<u64> {
        let Some(Record::Checkpoint(checkpoint)) = self.records.first() else { return None };
        Some(checkpoint.birth)
    }
}

/// The link from a segment's first batch to the previous segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Opening {
    /// The previous segment, if any.
    pub previous: Option<SegmentId>,
    /// The valid length of the previous segment in bytes. Later bytes were torn and are ignored.
    pub previous_len: u64,
}

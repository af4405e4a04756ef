//! Raft entries, membership and messages.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use bytes::Bytes;
use serde::de::{Deserializer, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use crate::bounded::{self, ENTRIES_MAX, MEMBERS_MAX};
use crate::extensions::Extensions;
use crate::ids::{GroupId, LogIndex, MemberId, ReplicaId, SnapshotId, Term};

/// One replica of a group and the member that hosts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Replica {
    /// The replica's id, which is never reused.
    pub id: ReplicaId,
    /// The member that hosts the replica.
    pub member: MemberId,
}

/// The Raft role of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// The replica follows a leader, or waits for one.
    Follower,
    /// The replica is in the pre-vote phase.
    PreCandidate,
    /// The replica is requesting votes.
    Candidate,
    /// The replica is the leader.
    Leader,
    /// The replica receives the Raft log but is not a voter.
    Learner,
}

/// The replicas of a group. While `outgoing` is not empty the group is in a joint configuration
/// (Raft dissertation, section 4.3): every decision needs a majority of `voters` and a majority of
/// `outgoing`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Membership {
    /// Voters; in a joint configuration the new ones. Sorted by id.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub voters: Vec<Replica>,
    /// The old voters of a joint configuration, else empty. Sorted by id.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub outgoing: Vec<Replica>,
    /// Replicas that receive the log but do not vote. Sorted by id and disjoint from `voters`.
    #[serde(deserialize_with = "bounded::list::<MEMBERS_MAX, _, _>")]
    pub learners: Vec<Replica>,
    /// The number of the reconfiguration that produced this membership, or 0 for the group's
    /// initial membership. The registry, which places replicas on members, assigns these numbers.
    /// See [`crate::registry`].
    pub order: u64,
}

/// One entry of a group's Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// The entry's position in the log.
    pub index: LogIndex,
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The content.
    pub body: EntryBody,
}

/// The content of an entry. Part of the WAL format: only add variants, at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EntryBody {
    /// A new leader's first entry.
    Noop,
    /// A new membership, which takes effect as soon as it is in the log.
    Membership(Box<Membership>),
    /// Commands of the shard (an encoded [`crate::shard::command::Payload`]); opaque to Raft.
    Data(Bytes),
}

impl EntryBody {
    /// The size in bytes that counts against the append and log size limits.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Noop => 0,
            Self::Membership(m) => 16 * (m.voters.len() + m.outgoing.len() + m.learners.len()),
            Self::Data(data) => data.len(),
        }
    }
}

/// A message from one replica of a group to another.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    /// The group.
    pub group: GroupId,
    /// The sending replica.
    pub from: ReplicaId,
    /// The destination replica; any other replica drops the message.
    pub to: ReplicaId,
    /// The sender's term; in a pre-vote request or grant, the proposed term.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// The content of a Raft message. Part of the wire format: only add variants, at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in this term. Changes nothing at the
    /// receiver (dissertation, section 9.6).
    PreVote {
        /// Last index of the candidate's log.
        last_index: LogIndex,
        /// The term at that index.
        last_term: Term,
    },
    /// Response to `PreVote`. A grant carries the proposed term, and a denial carries the
    /// responder's own term.
    PreVoteAnswer {
        /// Whether the responder would vote for the candidate.
        granted: bool,
    },
    /// Requests a vote in this term (section 3.4).
    Vote {
        /// Last index of the candidate's log.
        last_index: LogIndex,
        /// The term at that index.
        last_term: Term,
        /// Whether the leader requested this election (section 3.10). If so, the vote may be
        /// granted even though a leader was heard from recently.
        transfer: bool,
    },
    /// Response to `Vote`. A grant is sent only once it is durable.
    VoteAnswer {
        /// Whether the vote was granted.
        granted: bool,
    },
    /// Entries to append (section 3.5).
    Append {
        /// Index of the entry before the first of `entries`.
        prev_index: LogIndex,
        /// The term at that index.
        prev_term: Term,
        /// The leader's commit index.
        commit: LogIndex,
        /// Contiguous entries from `prev_index + 1` on; may be empty (a probe).
        #[serde(deserialize_with = "entries_together")]
        entries: Vec<Entry>,
    },
    /// Response to `Append`: the follower's log durably matches the leader's up to `index`.
    Accepted {
        /// The last index that is known to match and is durable.
        index: LogIndex,
    },
    /// Response to `Append`: the follower's log lacks the preceding entry.
    Rejected {
        /// `prev_index` of the refused append.
        prev_index: LogIndex,
        /// The highest index at which the logs may still agree.
        hint_index: LogIndex,
        /// The term at `hint_index`.
        hint_term: Term,
    },
    /// A heartbeat. This form is sent between the periodic heartbeats, to confirm leadership for
    /// waiting reads (section 6.4) or to notify a follower of a commit.
    #[doc(alias = "Heartbeat")]
    Beat(Beat),
    /// Response to `Beat`.
    BeatAnswer(BeatAnswer),
    /// A chunk of a snapshot (section 5). Chunks are numbered from 0.
    Snapshot {
        /// Identifies this snapshot transfer.
        id: SnapshotId,
        /// The last index that the snapshot contains.
        index: LogIndex,
        /// The term at `index`.
        last_term: Term,
        /// Number of this chunk.
        chunk: u64,
        /// The chunk's data.
        data: Bytes,
        /// True on the last chunk.
        last: bool,
    },
    /// Response to `Snapshot`: requests the next chunk, and acknowledges all earlier ones.
    SnapshotNext {
        /// Identifies the snapshot transfer.
        id: SnapshotId,
        /// The number of the requested chunk.
        chunk: u64,
    },
    /// Makes the receiver start an election immediately, for a leadership transfer (section 3.10).
    TimeoutNow,
    /// A follower's request to the leader for the index that it must apply before a linearizable
    /// read.
    ReadIndex {
        /// The follower's number for this request.
        read: u64,
    },
    /// Response to `ReadIndex`. The index is `None` if the responder is not the leader.
    ReadIndexAnswer {
        /// The number of the request.
        read: u64,
        /// The index to wait for.
        index: Option<LogIndex>,
    },
    /// Asks which chunks of a snapshot have arrived. It never overtakes them.
    SnapshotProbe {
        /// What the response repeats.
        probe: SnapshotProbe,
        /// The last index that the snapshot contains.
        index: LogIndex,
        /// The term at `index`.
        last_term: Term,
        /// Later fields.
        extensions: Extensions,
    },
    /// Response to `SnapshotProbe`.
    ProbeResponse {
        /// The probe.
        probe: SnapshotProbe,
        /// The number of chunks that have arrived without a gap.
        received: u64,
        /// The number of those that the store has written.
        staged: u64,
        /// Later fields.
        extensions: Extensions,
    },
    /// A damaged replica asks its leader for a snapshot. Since version 9.
    NeedSnapshot {
        /// A committed index, which the snapshot must contain.
        index: LogIndex,
        /// The term at `index`.
        last_term: Term,
        /// Later fields.
        extensions: Extensions,
    },
}

/// The state of a snapshot transfer when its leader sent a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotProbe {
    /// Identifies the snapshot transfer.
    pub id: SnapshotId,
    /// How often the leader had gone back to a missing chunk.
    pub attempt: u64,
    /// The number of chunks that it had sent.
    pub sent: u64,
}

impl Body {
    /// The highest index that the message mentions, not counting the entries of an append.
    #[must_use]
    pub fn greatest_index(&self) -> LogIndex {
        match self {
            Self::PreVote { last_index, .. } | Self::Vote { last_index, .. } => *last_index,
            Self::Append { prev_index, commit, .. } => *prev_index.max(commit),
            Self::Accepted { index }
            | Self::Snapshot { index, .. }
            | Self::NeedSnapshot { index, .. }
            | Self::SnapshotProbe { index, .. } => *index,
            Self::Rejected { prev_index, hint_index, .. } => *prev_index.max(hint_index),
            Self::Beat(beat) => beat.commit,
            Self::BeatAnswer(answer) => answer.last_index,
            Self::ReadIndexAnswer { index, .. } => index.unwrap_or_default(),
            Self::PreVoteAnswer { .. }
            | Self::VoteAnswer { .. }
            | Self::SnapshotNext { .. }
            | Self::ProbeResponse { .. }
            | Self::TimeoutNow
            | Self::ReadIndex { .. } => LogIndex(0),
        }
    }
}

/// A leader's heartbeat to one follower of one group. All heartbeats between two members share one
/// frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Beat {
    /// The minimum of the leader's commit index and the follower's matched index.
    pub commit: LogIndex,
    /// The heartbeat round. It increases by one per round, and the response echoes it.
    pub round: u64,
}

/// A leader's heartbeat to one follower: the standard name of [`Beat`].
pub type Heartbeat = Beat;

/// A follower's response to a heartbeat.
#[doc(alias = "HeartbeatResponse")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BeatAnswer {
    /// The round of the heartbeat.
    pub round: u64,
    /// The last index of the follower's log, whether or not that entry matches the leader's. It
    /// lets the leader detect a lost append.
    pub last_index: LogIndex,
}

/// Decodes the entries of an append and copies their data into one shared allocation. The entries
/// are appended together and compacted together.
fn entries_together<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Entry>, D::Error> {
    deserializer.deserialize_seq(Entries)
}

/// An entry whose data is borrowed from the input buffer.
#[derive(Deserialize)]
struct BorrowedEntry<'a> {
    index: LogIndex,
    term: Term,
    #[serde(borrow)]
    body: BorrowedBody<'a>,
}

/// The borrowed form of [`EntryBody`]. It must have the same variants in the same order.
#[derive(Deserialize)]
enum BorrowedBody<'a> {
    Noop,
    Membership(Box<Membership>),
    Data(#[serde(borrow)] &'a [u8]),
}

struct Entries;

impl<'de> Visitor<'de> for Entries {
    type Value = Vec<Entry>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at most {ENTRIES_MAX} entries")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<Entry>, A::Error> {
        let count = bounded::count::<ENTRIES_MAX, _>(&elements)?;
        let mut entries = Vec::with_capacity(bounded::reserve::<Entry>(count));
        let mut together = Vec::new();
        let mut ranges: Vec<Range<usize>> = Vec::with_capacity(bounded::reserve::<Entry>(count));
        while let Some(BorrowedEntry { index, term, body }) = elements.next_element()? {
            let begin = together.len();
            let body = match body {
                BorrowedBody::Noop => EntryBody::Noop,
                BorrowedBody::Membership(membership) => EntryBody::Membership(membership),
                BorrowedBody::Data(data) => {
                    together.extend_from_slice(data);
                    EntryBody::Data(Bytes::new())
                }
            };
            ranges.push(begin..together.len());
            entries.push(Entry { index, term, body });
        }
        let together = Bytes::from(together);
        for (entry, range) in entries.iter_mut().zip(ranges) {
            if let EntryBody::Data(data) = &mut entry.body {
                *data = together.slice(range);
            }
        }
        Ok(entries)
    }
}

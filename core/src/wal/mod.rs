//! The member's write-ahead log (WAL), shared by all its Raft groups.
//!
//! | module | what it is |
//! |---|---|
//! | [`record`] | the WAL records |
//! | [`codec`] | the on-disk format of a batch of WAL records |
//! | [`extent`] | the segments that hold each group's entries |
//! | [`log`] | the WAL of a running member: positions of batches, removable segments |
//! | `replay` | rebuilds a member's state from WAL records |
//! | [`recovery`] | reads and validates the WAL after a crash |
//! | `newest` | [`check_newest`]: detects the loss of the newest segments |
//! | `end` | [`check_end`]: detects the loss of the last batches |
//! | [`mod@inspect`] | a human-readable report on a WAL |
//!
//! The WAL is a chain of *segments*, one file each. A segment consists of *batches*, each written
//! as a whole. The first batch *opens* the segment: it names the previous segment and that
//! segment's valid length, and starts with a checkpoint of all state except the entries. Older
//! segments are therefore needed only for their entries, and are deleted once no group needs these
//! entries.
//!
//! # What a crash leaves
//!
//! A batch is *durable* once it has been synced. Each new batch records the number of the last
//! batch that is known to be durable. Any part of the unsynced data may be missing after a crash,
//! in any order. Recovery therefore applies these rules along the chain:
//!
//! 1. A segment ends at the length stated in the next segment's opening batch. All data before that
//!    point was durable, because a segment is synced before the next segment is created. A bad byte
//!    there is damage.
//! 2. In the last segment, the first bad batch marks the point of the crash. If a later batch
//!    records the bad batch as durable, recovery reports damage instead.
//! 3. A file with a bad opening batch is ignored, unless a later batch in the file records the
//!    opening batch as durable. Bytes past a segment's recorded end (rule 1) are ignored too.
//! 4. Recovery writes nothing, so it can be interrupted and repeated. The member continues in a new
//!    file with an id above all existing ids. Nothing is ever written after a torn tail, because a
//!    stale batch could then appear to follow the new data.
//! 5. Any subset of the deleted files may reappear after a crash, so segments older than a gap in
//!    the chain are ignored. Recovery finally checks that each group's entries are complete. That
//!    check fails if the missing file was still needed.
//!
//! # Limits
//!
//! - Recovery drops corrupt batches that no intact batch records as durable, like a torn tail. For
//!   example, the last 4 KiB block can hold about 30 small writes. Only [`check_end`] detects that,
//!   and only [`check_newest`] a last segment that is missing, or has lost its opening batch.
//! - After a failed sync the kernel may return bytes that are not on disk, and mark them clean. The
//!   member halts. If the member is restarted without a reboot, recovery trusts the bytes that it
//!   reads. So at startup the caller must rewrite and sync the data that no batch records as
//!   durable ([`unsure_from`]).
//! - A stored value could contain bytes that form a valid batch for their exact position on disk.
//!   If that value is in a torn tail, recovery may report damage. An attacker who can predict a
//!   member's offsets can use this to prevent that member from starting, but cannot cause any other
//!   harm this way.

pub mod codec;
mod end;
pub mod extent;
pub mod inspect;
pub mod log;
mod newest;
pub mod record;
pub mod recovery;
mod replay;

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::ids::{Boot, GroupId, LogIndex, LogSeq, MemberId, ReplicaId, SegmentId, Term};
use crate::ordered::OrdMap;
use crate::raft::message::{Entry, Membership};
use crate::registry::Table;
use crate::registry::genesis::Genesis;

pub use codec::{BatchError, Flaw, decode_batch, encode_batch};
pub use end::{EndMark, LostEnd, MarkSchedule, check_end};
pub use extent::Extent;
pub use inspect::{Report, inspect};
pub use log::Log;
pub use newest::{LostSegment, check_newest};
pub use recovery::{
    RecoveryError, SegmentSource, parse_segment_name, recover, segment_name, unsure_from,
};

/// The state recovered from a WAL directory.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Recovered {
    /// The data directory's random id; 0 in an empty directory.
    pub birth: u64,
    /// The genesis (the initial cluster configuration) that the initial members agreed on, if any.
    pub genesis: Option<Genesis>,
    /// Whether the cluster is known to exist.
    pub founded: bool,
    /// The *boot* that identifies the member's latest startup: a counter and a random number. It is
    /// 0 in an empty directory.
    pub boot: Boot,
    /// The random numbers of the boots before `boot`, oldest first.
    pub earlier: Vec<u32>,
    /// Each peer's boot when this member last admitted that peer.
    pub peers: OrdMap<MemberId, Boot>,
    /// The newest registry table (members and shard placement) that this member has adopted.
    pub table: Option<Box<Table>>,
    /// Every group that appears in the WAL.
    pub groups: OrdMap<GroupId, RecoveredGroup>,
    /// The position at which the WAL continues.
    pub tail: Tail,
}

impl Recovered {
    /// The random numbers of all remembered boots, including the last. The next startup uses them
    /// as `earlier`.
    #[must_use]
    pub fn starts(&self) -> Vec<u32> {
        let last = (self.boot != Boot::default()).then(|| self.boot.drawn());
        let all = self.earlier.len() + usize::from(last.is_some());
        let forgotten = all.saturating_sub(Boot::EARLIER_MAX);
        self.earlier.iter().copied().chain(last).skip(forgotten).collect()
    }
}

/// One group's durable state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredGroup {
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
    /// The term at `cut_index`.
    pub cut_term: Term,
    /// The membership at `cut_index`.
    pub membership: Membership,
    /// The entries after the compaction point, contiguous from `cut_index + 1`.
    pub entries: Vec<Entry>,
}

/// The position at which a recovered WAL continues. It is always in a new segment, so that nothing
/// is written after a torn tail.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Tail {
    /// The sequence number of the next batch; 1 in an empty directory. A value of 0 is treated
    /// as 1.
    pub next_seq: LogSeq,
    /// The id of the next segment to open, above the id of every existing file. A value of 0 is
    /// treated as 1.
    pub next_segment: SegmentId,
    /// The last valid segment.
    pub last: Option<SegmentId>,
    /// The valid length of that segment in bytes.
    pub last_len: u64,
    /// Whether bytes follow the valid ones that an interrupted write does not explain.
    pub is_garbled: bool,
    /// Every valid segment with its length, and every ignored file with length 0.
    pub segments: Vec<(SegmentId, u64)>,
    /// For each group, the entries that the WAL holds and their segments.
    pub extents: OrdMap<GroupId, Extent>,
}

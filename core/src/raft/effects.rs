//! The outputs of a replica.

use alloc::vec::Vec;

use super::message::Message;
use super::{Loss, SpoolTask};
use crate::ids::{LogIndex, MemberId, SnapshotId};
use crate::wal::record::Record;

/// The output of one or more steps of a replica, for the node to carry out.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// WAL records to persist, in order.
    pub records: Vec<Record>,
    /// Messages to send immediately.
    pub sends: Vec<(MemberId, Message)>,
    /// Messages to send once all of this replica's WAL records so far are durable.
    #[doc(alias = "acknowledgements")]
    pub promises: Vec<(MemberId, Message)>,
    /// Local reads, each with the index that must be applied before it is served. `None` means that
    /// the read must be retried elsewhere.
    pub reads: Vec<(u64, Option<LogIndex>)>,
    /// Snapshot chunks to read from the store, by snapshot and chunk number.
    pub loads: Vec<(SnapshotId, u64)>,
    /// Snapshots that are no longer being sent, which the store can release.
    pub unloads: Vec<SnapshotId>,
    /// Snapshot chunks to write to the store.
    pub installs: Vec<Install>,
    /// Operations on the spool, in order.
    pub spools: Vec<SpoolTask>,
    /// Whether the known leader has changed, including to or from no leader.
    pub leader_changed: bool,
    /// Protocol violations: the peer and a description.
    pub faults: Vec<(MemberId, &'static str)>,
    /// Detected losses of acknowledged writes.
    pub losses: Vec<Loss>,
}

impl Effects {
    /// Whether the step had no effect, as most steps of an idle group have.
    pub(crate) fn is_empty(&self) -> bool {
        let Self {
            records,
            sends,
            promises,
            reads,
            loads,
            unloads,
            installs,
            spools,
            leader_changed,
            faults,
            losses,
        } = self;
        let messages = sends.len() + promises.len() + reads.len();
        let snapshots = loads.len() + unloads.len() + installs.len() + spools.len();
        records.len() + messages + snapshots + faults.len() + losses.len() == 0 && !leader_changed
    }
}

/// A chunk of a snapshot for the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Install {
    /// The snapshot's id.
    pub id: SnapshotId,
    /// Number of the chunk.
    pub chunk: u64,
    /// The chunk's data.
    pub data: bytes::Bytes,
    /// Whether this is the last chunk.
    pub last: bool,
}

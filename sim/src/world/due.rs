//! Work that is scheduled inside one process, ordered by time.

use ring_core::ids::ConnId;
use ring_core::shard::task::{StoreDone, StoreTask};

use crate::world::clock::Nanos;
use crate::world::inbox::Delivery;
use crate::world::requests::RequestTask;
use crate::world::wal::WalEvent;

/// A scheduled event of a process.
pub(crate) enum Due {
    Log(WalEvent),
    /// The store thread starts to run these tasks.
    StoreRun(Vec<StoreTask>),
    /// The store thread has finished its tasks, with these results.
    StoreDone(Vec<StoreDone>),
    Delivery(Delivery),
    /// A connection with a backlog may have room again.
    Pump(ConnId),
    /// Checks whether a connection has sent its queued data. The node is waiting to be notified of
    /// that.
    Sent(ConnId),
    /// An operator, or an idle store, asks for a compaction of the WAL.
    CompactWal,
    /// A task of the request workload.
    RequestTask(RequestTask),
}

/// A scheduled event, ordered by time and then by insertion.
pub(crate) struct Timed {
    pub(crate) at: Nanos,
    pub(super) number: u64,
    pub(crate) due: Due,
}

impl PartialEq for Timed {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Timed {}

impl PartialOrd for Timed {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Timed {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

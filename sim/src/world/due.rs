//! Work that is scheduled inside one process, ordered by time.

use ring_core::ids::ConnId;
use ring_core::shard::task::{StoreDone, StoreTask};

use crate::world::clock::Nanos;
use crate::world::inbox::Delivery;
use crate::world::requests::RequestTask;
use crate::world::wal::WalEvent;

/// What is due in a process at some moment.
pub(crate) enum Due {
    Log(WalEvent),
    /// The store thread begins with these.
    StoreRun(Vec<StoreTask>),
    /// The store thread has answered.
    StoreDone(Vec<StoreDone>),
    Delivery(Delivery),
    /// A connection with a backlog may have room again.
    Pump(ConnId),
    /// What core awaits of a connection may have been sent.
    Sent(ConnId),
    /// An operator, or an idle store, asks for a compaction of the WAL.
    CompactWal,
    /// It does something about its requests.
    RequestTask(RequestTask),
}

/// Something due, in the order of time and then of asking.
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

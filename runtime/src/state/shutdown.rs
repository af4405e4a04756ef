//! How a node stops: at once or cleanly, and whether it first leaves its cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::runtime::Handle;

use super::inbox::Inbox;
use crate::sys::locks::Mutex;

pub(crate) struct Shutdown {
    inbox: Arc<Inbox>,
    /// Set once writes to the data directory are forbidden.
    is_sealed: AtomicBool,
    /// The first bug detected in libring, in core or a layer above it.
    defect: OnceLock<String>,
    is_sure: AtomicBool,
    /// How long a clean shutdown tries to leave the cluster. Zero if it does not leave.
    pub(crate) leave_limit: Mutex<Duration>,
    /// The runtime of that leave while it runs, for the timers of the calls meanwhile.
    pub(crate) leave_runtime: Mutex<Option<Handle>>,
}

impl Shutdown {
    pub(super) fn new(inbox: Arc<Inbox>) -> Self {
        Self {
            inbox,
            is_sealed: AtomicBool::new(false),
            defect: OnceLock::new(),
            is_sure: AtomicBool::new(false),
            leave_limit: Mutex::new(Duration::ZERO),
            leave_runtime: Mutex::new(None),
        }
    }

    /// Forbids all further writes to the data directory.
    pub(crate) fn seal(&self) {
        self.is_sealed.store(true, Ordering::Release);
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.is_sealed.load(Ordering::Acquire)
    }

    /// Stops writes immediately. The node stops when the core thread next runs.
    pub(crate) fn stop_at_once(&self) {
        self.seal();
        self.inbox.close();
    }

    /// Records a bug in libring, and makes the node halt.
    pub(crate) fn halt_on_defect(&self, what: String) {
        self.record_defect(what);
        self.stop_at_once();
    }

    /// Keeps the description of a bug, unless there is an earlier one.
    pub(crate) fn record_defect(&self, what: String) {
        self.defect.get_or_init(|| what);
    }

    pub(crate) fn defect(&self) -> Option<&str> {
        self.defect.get().map(String::as_str)
    }

    pub(crate) fn set_sure(&self, is_sure: bool) {
        self.is_sure.store(is_sure, Ordering::Release);
    }

    /// True if, when the node stopped, it had no reason to suspect data loss on its disk. See
    /// [`crate::data_dir::clean_shutdown`].
    pub(crate) fn is_sure(&self) -> bool {
        self.is_sure.load(Ordering::Acquire)
    }
}

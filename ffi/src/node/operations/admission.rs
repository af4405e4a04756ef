//! Counts what is in flight on a node, and admits nothing more once the node closes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::error::Fault;

#[derive(Default)]
pub(super) struct Admission {
    is_closing: AtomicBool,
    tickets: AtomicUsize,
    guests: AtomicUsize,
    /// Wakes [`Self::until`].
    changed: Notify,
}

/// What a close waits for.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    /// An operation. It ends soon after the node has stopped.
    Ticket,
    /// Work on another thread, such as the body of a transaction. It may outlast the node.
    Guest,
}

/// Counts as in flight until it is dropped.
pub(crate) struct InFlight {
    admission: Arc<Admission>,
    kind: Kind,
}

impl Admission {
    pub(super) fn enter(self: &Arc<Self>, kind: Kind) -> Result<InFlight, Fault> {
        // Count before the check, so that either a concurrent close sees the count, or the check
        // sees the close.
        self.count(kind).fetch_add(1, Ordering::SeqCst);
        let in_flight = InFlight { admission: Arc::clone(self), kind };
        if self.is_closing() { Err(Fault::closed()) } else { Ok(in_flight) }
    }

    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::SeqCst)
    }

    /// Returns the previous value.
    pub(super) fn set_closing(&self, is_closing: bool) -> bool {
        self.is_closing.swap(is_closing, Ordering::SeqCst)
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.count(kind).load(Ordering::SeqCst) > 0
    }

    /// Waits until `is_over` holds. It is checked when a count of a closing node reaches zero, and
    /// after [`Self::wake`]. Only one task may wait at a time.
    pub(super) async fn until(&self, is_over: impl Fn() -> bool) {
        while !is_over() {
            self.changed.notified().await;
        }
    }

    pub(super) fn wake(&self) {
        self.changed.notify_one();
    }

    fn count(&self, kind: Kind) -> &AtomicUsize {
        match kind {
            Kind::Ticket => &self.tickets,
            Kind::Guest => &self.guests,
        }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let before = self.admission.count(self.kind).fetch_sub(1, Ordering::SeqCst);
        if before == 1 && self.admission.is_closing() {
            self.admission.wake();
        }
    }
}

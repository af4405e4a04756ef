//! Waits for a queue's events that end with an event in another queue, as ring_cq_notify() starts
//! them. Any number of queues can thus share one file descriptor.

use std::sync::{Arc, Weak};

use super::{Event, Queue};
use crate::error::Fault;
use crate::header::status::{RING_AGAIN, ring_status_t};
use crate::header::types::RING_EV_DONE;

/// The pending waits for one queue.
#[derive(Default)]
pub(super) struct Notices(Vec<Notice>);

struct Notice {
    /// A weak reference, so that a freed queue closes its descriptor.
    to: Weak<Queue>,
    tag: u64,
}

impl Notices {
    pub(super) fn add(&mut self, to: &Arc<Queue>, tag: u64) -> Result<(), Fault> {
        if self.0.len() == NOTICES_MAX {
            let text = "too many notifications of this queue are pending; see ring_cq_wakeup()";
            return Err(Fault::new(RING_AGAIN, text));
        }
        self.0.push(Notice { to: Arc::downgrade(to), tag });
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ends the waits. No lock may be held, because this calls the host.
    pub(super) fn send(self, status: ring_status_t) {
        for Notice { to, tag } in self.0 {
            if let Some(to) = to.upgrade() {
                to.push(Event { tag, kind: RING_EV_DONE, status, ..Event::default() });
            }
        }
    }
}

pub(super) const NOTICES_MAX: usize = 1 << 16;

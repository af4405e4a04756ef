//! The destination of an operation's completion event (DONE).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use super::{Event, Queue};
use crate::sys::sync::{lock, wait};

/// The receiver of the event.
pub(crate) enum Target {
    Queue(Arc<Queue>),
    /// A thread that waits in `ring_call`.
    Call(Arc<OneEvent>),
}

/// An event that a thread waits for.
#[derive(Default)]
pub(crate) struct OneEvent {
    event: Mutex<Option<Event>>,
    came: Condvar,
    /// Set under the lock of `event`. A notification is a system call, which a hit must not make.
    is_awaited: AtomicBool,
}

impl OneEvent {
    pub(crate) fn set(&self, event: Event) {
        *lock(&self.event) = Some(event);
        if self.is_awaited.load(Ordering::Relaxed) {
            self.came.notify_one();
        }
    }

    pub(crate) fn has_come(&self) -> bool {
        lock(&self.event).is_some()
    }

    pub(crate) fn wait(&self) -> Event {
        let mut event = lock(&self.event);
        loop {
            if let Some(event) = event.take() {
                return event;
            }
            self.is_awaited.store(true, Ordering::Relaxed);
            event = wait(&self.came, event);
        }
    }
}

//! The destination of an operation's completion event (DONE).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use libring::raw::Operation;

use super::{Event, Queue};
use crate::error::Fault;
use crate::sys::sync::{lock, wait};

/// Takes the DONE event of one operation.
#[derive(Clone)]
pub(crate) struct Sink {
    pub(crate) target: Target,
    pub(crate) operation: Operation,
}

/// The receiver of the event.
#[derive(Clone)]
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

impl Sink {
    /// Returns the target queue, which an operation needs if it emits several events.
    pub(crate) fn queue(&self) -> Result<Arc<Queue>, Fault> {
        match &self.target {
            Target::Queue(queue) => Ok(Arc::clone(queue)),
            Target::Call(_) => {
                Err(Fault::invalid("this operation needs a queue: use ring_submit()"))
            }
        }
    }

    pub(crate) fn push(&self, mut event: Event) {
        event.name_failure(&self.operation);
        match &self.target {
            Target::Queue(queue) => queue.push(event),
            Target::Call(one) => {
                *lock(&one.event) = Some(event);
                if one.is_awaited.load(Ordering::Relaxed) {
                    one.came.notify_one();
                }
            }
        }
    }
}

impl OneEvent {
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

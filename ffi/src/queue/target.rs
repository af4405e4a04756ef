//! The destination of an operation's completion event (DONE).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::task::Waker;

use libring::raw::Loan;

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
    /// Interrupts the thread while it reads the sockets. Set under the lock of `event`.
    reader: OnceLock<Waker>,
}

impl OneEvent {
    pub(crate) fn set(&self, event: Event) {
        *lock(&self.event) = Some(event);
        if self.is_awaited.load(Ordering::Relaxed) {
            self.came.notify_one();
        }
        self.reader.get().into_iter().for_each(Waker::wake_by_ref);
    }

    pub(crate) fn has_come(&self) -> bool {
        lock(&self.event).is_some()
    }

    /// Waits for the event. During a loan, this thread reads the reply itself.
    pub(crate) fn wait(&self, loan: Option<Loan>) -> Event {
        if let Some(loan) = loan {
            loan.receive_until(None, |reader| {
                let event = lock(&self.event);
                self.reader.get_or_init(|| reader.clone());
                event.is_some()
            });
        }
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

//! The end of a node's shutdown, for which any number of callers can wait.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

use crate::sys::watched::Watched;

/// Waits until a node has released its resources.
#[derive(Clone, Default)]
pub(super) struct Stopped(Arc<Watched<Option<bool>>>);

/// Ends the waits when it is dropped, so that every kind of shutdown ends them.
#[derive(Default)]
pub(super) struct StopGuard {
    pub(super) stopped: Stopped,
    /// Whether a thread has failed to exit.
    pub(super) is_stuck: bool,
}

struct Unpark(Thread);

impl Stopped {
    /// Returns whether all threads have exited.
    pub(super) async fn wait(&self) -> bool {
        self.0.until(|have_exited| *have_exited).await
    }

    /// Like `wait`, but blocks the thread.
    pub(super) fn wait_blocking(&self) -> bool {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        let mut wait = pin!(self.wait());
        loop {
            match wait.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(have_exited) => return have_exited,
                Poll::Pending => thread::park(),
            }
        }
    }
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.stopped.0.set(Some(!self.is_stuck));
    }
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

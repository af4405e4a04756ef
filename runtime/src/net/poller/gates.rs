//! The descriptors on which threads wait for a node's sockets.
//!
//! All sockets are in one set (epoll or kqueue). A *gate* is another set, which contains that one,
//! and reports it only while the gate is open. Each kind of reader waits for its own gate, so a
//! message wakes one thread.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use tokio::sync::Notify;

use super::LOAN_TIME;
use super::duty::Signals;
use crate::sys::platform::{self, Alarm};

pub(super) struct Gate {
    set: Poll,
    events: Events,
    sockets: RawFd,
}

/// Ends the wait for a gate.
pub(super) struct Bell {
    waker: mio::Waker,
    /// Whether a thread may be waiting. Otherwise a wake saves its system call.
    is_awaited: AtomicBool,
}

/// What a duty controls.
pub(super) struct Gates {
    pub(super) standby: Gate,
    /// Set once an event loop has asked for it.
    pub(super) event_loop: Option<(Gate, Bell)>,
    pub(super) thread_bell: Arc<Bell>,
    /// Set on a node that lends its sockets.
    pub(super) alarm: Option<Arc<Alarm>>,
    pub(super) standby_call: Arc<Notify>,
}

impl Gate {
    /// Returns an open gate, which must not be changed after `sockets` is dropped.
    pub(super) fn new(sockets: &Poll) -> io::Result<Self> {
        let (set, sockets) = (Poll::new()?, sockets.as_raw_fd());
        set.registry().register(&mut SourceFd(&sockets), Token(0), Interest::READABLE)?;
        Ok(Self { set, events: Events::with_capacity(2), sockets })
    }

    pub(super) fn with_bell(sockets: &Poll) -> io::Result<(Self, Bell)> {
        let gate = Self::new(sockets)?;
        let waker = mio::Waker::new(gate.set.registry(), Token(1))?;
        Ok((gate, Bell { waker, is_awaited: AtomicBool::new(false) }))
    }

    /// A new descriptor that is readable from a report of the gate until the next [`Gate::wait`].
    pub(super) fn descriptor(&self) -> io::Result<OwnedFd> {
        self.set.registry().as_fd().try_clone_to_owned()
    }

    /// Waits for a report, and consumes it. A signal ends the wait early.
    pub(super) fn wait(&mut self, timeout: Option<Duration>) {
        let _: io::Result<()> = self.set.poll(&mut self.events, timeout);
    }

    pub(super) fn set(&self, is_open: bool) {
        if let Err(error) = platform::set_gate(self.set.registry(), self.sockets, is_open) {
            tracing::error!(%error, "cannot pass the sockets to another thread");
        }
    }
}

impl Bell {
    /// The waiter must check its condition after it has announced itself.
    pub(super) fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::SeqCst);
    }

    fn ring(&self) {
        // mio resets a counter that is full, so this cannot fail.
        let _: io::Result<()> = self.waker.wake();
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_awaited.load(Ordering::SeqCst) {
            self.ring();
        }
    }
}

impl Signals for Gates {
    fn set_standby_gate(&mut self, is_open: bool) {
        self.standby.set(is_open);
    }

    fn set_loop_gate(&mut self, is_open: bool) {
        self.event_loop.iter().for_each(|(gate, _)| gate.set(is_open));
    }

    fn set_alarm(&mut self, is_set: bool) {
        self.alarm.iter().for_each(|alarm| alarm.set(is_set.then_some(LOAN_TIME)));
    }

    fn call_standby(&mut self) {
        self.standby_call.notify_one();
    }

    fn ring_loop(&mut self) {
        self.event_loop.iter().for_each(|(_, bell)| bell.ring());
    }

    fn interrupt_thread(&mut self) {
        self.thread_bell.wake_by_ref();
    }
}

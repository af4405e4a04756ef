//! A completion queue: filled by many threads, drained by one at a time. It has two buffers:
//! producers append to `incoming`, and the draining thread reads from `ready`, swapping the two
//! when `ready` is empty.
//!
//! Invariants:
//! 1. `signalled` is set when an event is queued, and stays set until a drain finds both buffers
//!    empty. The queue's file descriptor is made readable after the flag is set. The flag and the
//!    descriptor are only cleared together, under the lock. An unreadable descriptor therefore
//!    means an empty queue; at worst there is a spurious wakeup.
//! 2. After `free`, no call of the host program's `wake` callback is running, and none follows.
//! 3. A notice is pending only while `signalled` is clear, or until `announce` runs.
//! 4. A loan of a node's sockets is kept only while no thread waits, so the next wait reads them.
//!
//! No lock is held while the host's `wake` runs.
//!
//! | module | contents |
//! |---|---|
//! | `ageing` | relative times that stay current while their event is queued |
//! | `line` | incoming requests that wait for room in a queue |
//! | `notices` | waits for a queue that end with an event in another queue |
//! | `target` | the destination of an operation's result |

pub(crate) mod ageing;
pub(crate) mod line;
mod notices;
pub(crate) mod target;

use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, TryLockError, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::raw::Loan;
use libring::simulation::embedding::{self, Watched};

use self::line::Line;
use self::notices::Notices;
use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::ring_id_t;
use crate::node::would_block;
use crate::op::backup::Jobs;
use crate::sys::guard;
use crate::sys::sync::{lock, wait, wait_until};
use crate::sys::wake::WakeFd;

#[derive(Default)]
pub(crate) struct Event {
    pub(crate) tag: u64,
    pub(crate) id: ring_id_t,
    pub(crate) kind: u32,
    pub(crate) status: ring_status_t,
    pub(crate) a: u64,
    pub(crate) b: u64,
    pub(crate) data: Bytes,
    /// Completes the event when the host drains it.
    pub(crate) source: Option<Arc<dyn Source>>,
    /// Notified when the host drains this event.
    pub(crate) then: Option<Arc<dyn Taken>>,
}

/// Supplies an event's content when the host drains it. `Queue::ready` is locked during these
/// calls, so implementations must not push events.
pub(crate) trait Source: Send + Sync {
    /// Completes the event, which the host may take now or in a later drain. Returns false if the
    /// event is obsolete and must be dropped.
    fn fill(&self, event: &mut Event) -> bool;

    /// Called when the host has taken the event.
    fn on_shown(&self);
}

/// An object that passes resources to the host through a queue, and must reclaim them when the
/// queue is freed.
pub(crate) trait User: Send + Sync {
    /// Called when the queue will never be drained again. No lock is held.
    fn on_queue_freed(self: Arc<Self>, queue: &Queue);
}

/// A callback that runs when an event leaves its queue.
pub(crate) trait Taken: Send + Sync {
    /// Called when the host has taken the event, or the event was dropped with its queue. No lock
    /// is held.
    fn on_taken(self: Arc<Self>);
}

/// The host's callback, called when the queue becomes non-empty.
pub(crate) type Wake = Box<dyn Fn() + Send + Sync>;

pub(crate) struct Queue {
    forks: u32,
    fd: Option<WakeFd>,
    wake: Option<Wake>,
    incoming: Mutex<Incoming>,
    /// Notifies waiting threads.
    changed: Condvar,
    /// Whether a wait has ended since the last loan, so that another will probably follow.
    expects_wait: AtomicBool,
    /// The buffer of the draining thread. If this mutex is already locked, another thread is
    /// draining, and the second drain is refused.
    ready: Mutex<VecDeque<Event>>,
    /// The users to notify when the queue is freed.
    users: Mutex<Vec<Weak<dyn User>>>,
    pub(crate) line: Line,
    pub(crate) jobs: Jobs,
    /// True after ring_node_cancel_open().
    pub(crate) cancels_opens: Watched<bool>,
}

#[derive(Default)]
struct Incoming {
    events: VecDeque<Event>,
    signalled: bool,
    /// `wakeup` was called.
    woken: bool,
    waiting: usize,
    loan: Option<Loan>,
    /// Interrupts the waiting thread that has taken the loan.
    reader: Option<Waker>,
    notices: Notices,
    /// The number of running calls of `wake`.
    waking: usize,
    freed: bool,
}

impl Incoming {
    fn interrupt_reader(&self) {
        self.reader.iter().for_each(Waker::wake_by_ref);
    }
}

/// The result of adding events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Added {
    /// The queue is freed, so the events were dropped.
    Dropped,
    /// Other events were already queued.
    Quietly,
    /// The queue was empty.
    First {
        /// Whether a thread or a notice is waiting for events.
        waiting: bool,
    },
}

/// The result of offering an event to a drain.
pub(crate) enum Take {
    Took,
    /// The event was taken, and the drain ends without a look at the next one.
    TookLast,
    /// There is no room; the event stays queued.
    Full,
}

impl Queue {
    pub(crate) fn new(wake: Option<Wake>) -> io::Result<Self> {
        Ok(Self { fd: Some(WakeFd::new()?), ..Self::without_fd(wake) })
    }

    pub(crate) fn without_fd(wake: Option<Wake>) -> Self {
        Self {
            forks: guard::forks(),
            fd: None,
            wake,
            incoming: Mutex::default(),
            changed: Condvar::new(),
            expects_wait: AtomicBool::new(false),
            ready: Mutex::default(),
            users: Mutex::default(),
            line: Line::default(),
            jobs: Jobs::default(),
            cancels_opens: Watched::new(false),
        }
    }

    /// Registers `user` to be notified when the queue is freed. Registering again has no effect.
    pub(crate) fn join(&self, user: &Weak<dyn User>) {
        let mut users = lock(&self.users);
        if users.iter().any(|known| known.ptr_eq(user)) {
            return;
        }
        users.retain(|known| known.strong_count() > 0);
        users.push(Weak::clone(user));
    }

    /// Fails unless this process created the queue.
    pub(crate) fn same_process(&self) -> Result<(), Fault> {
        guard::same_process(self.forks)
    }

    /// Returns the descriptor, or RING_INVALID if the queue has none.
    pub(crate) fn fd(&self) -> RawFd {
        self.fd.as_ref().map_or(status::RING_INVALID, WakeFd::raw)
    }

    /// Adds an event, or drops it if the queue is freed.
    pub(crate) fn push(&self, event: Event) {
        self.push_all([event]);
    }

    /// Adds events, with one wake-up for all.
    pub(crate) fn push_all(&self, events: impl IntoIterator<Item = Event>) {
        self.announce(self.add(events));
    }

    /// Adds events without invoking callbacks, so the caller may hold a lock. `announce` must
    /// follow.
    pub(crate) fn add(&self, events: impl IntoIterator<Item = Event>) -> Added {
        let mut incoming = self.lock();
        if incoming.freed {
            return Added::Dropped;
        }
        incoming.events.extend(events);
        if incoming.signalled || incoming.events.is_empty() {
            return Added::Quietly;
        }
        incoming.signalled = true;
        incoming.waking += usize::from(self.wake.is_some());
        Added::First { waiting: incoming.waiting > 0 || !incoming.notices.is_empty() }
    }

    /// Wakes the waiting threads and the host. No lock may be held, because this calls the host.
    pub(crate) fn announce(&self, added: Added) {
        let waiting = match added {
            Added::Dropped | Added::Quietly => return,
            Added::First { waiting } => waiting,
        };
        self.fd.iter().for_each(WakeFd::set);
        embedding::interrupt();
        if waiting {
            self.changed.notify_all();
            self.lock().interrupt_reader();
            self.send_notices(status::RING_OK);
        }
        if let Some(wake) = &self.wake {
            guard::callback(wake);
            let mut incoming = self.lock();
            incoming.waking -= 1;
            if incoming.freed {
                self.changed.notify_all();
            }
        }
    }

    pub(crate) fn expects_wait(&self) -> bool {
        self.expects_wait.load(Ordering::Relaxed)
    }

    /// Keeps a loan for the next wait.
    pub(crate) fn keep(&self, loan: Loan) {
        self.expects_wait.store(false, Ordering::Relaxed);
        let mut incoming = self.lock();
        let unused = if incoming.waiting == 0 { incoming.loan.replace(loan) } else { Some(loan) };
        drop(incoming);
        drop(unused); // with no lock held
    }

    /// Blocks until the queue has events.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> Result<(), Fault> {
        let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        self.expects_wait.store(false, Ordering::Relaxed);
        let mut incoming = self.lock();
        incoming.waiting += 1;
        let result = loop {
            if incoming.freed {
                break Err(Fault::closed());
            }
            if std::mem::take(&mut incoming.woken) {
                break Err(Fault::new(status::RING_AGAIN, "woken"));
            }
            if incoming.signalled {
                break Ok(());
            }
            if embedding::is_active() && timeout != Some(Duration::ZERO) {
                break Err(would_block("ring_cq_wait()", "ring_sim_run()"));
            }
            if let Some(loan) = incoming.loan.take() {
                drop(incoming);
                loan.receive_until(until, |reader| {
                    let mut incoming = self.lock();
                    incoming.reader = Some(reader.clone());
                    incoming.freed || incoming.woken || incoming.signalled
                });
                incoming = self.lock();
                incoming.reader = None;
                continue;
            }
            match wait_until(&self.changed, incoming, until) {
                Ok(woken) => incoming = woken,
                Err(same) => {
                    incoming = same;
                    break Err(Fault::new(status::RING_TIMEOUT, "no event came in time"));
                }
            }
        };
        incoming.waiting -= 1;
        let is_blocking = timeout != Some(Duration::ZERO);
        self.expects_wait.store(is_blocking && incoming.waiting == 0, Ordering::Relaxed);
        result
    }

    /// Adds one DONE with `tag` to `to` when this queue has events, which may be at once.
    pub(crate) fn notify(&self, to: &Arc<Self>, tag: u64) -> Result<(), Fault> {
        let mut incoming = self.lock();
        incoming.notices.add(to, tag)?;
        let has_events = incoming.signalled;
        drop(incoming);
        if has_events {
            self.send_notices(status::RING_OK);
        }
        Ok(())
    }

    /// Ends the current or the next `wait` and the pending notices, and makes the descriptor
    /// readable until the next drain.
    pub(crate) fn wakeup(&self) {
        let mut incoming = self.lock();
        incoming.woken = true;
        incoming.interrupt_reader();
        drop(incoming);
        self.fd.iter().for_each(WakeFd::set);
        self.changed.notify_one();
        self.send_notices(status::RING_AGAIN);
    }

    /// Passes events to `take`, in order, until `take` returns `Take::Full` or no event is left.
    /// Returns the number taken. An event that its source declares obsolete is dropped.
    pub(crate) fn drain(&self, mut take: impl FnMut(&mut Event) -> Take) -> Result<u32, Fault> {
        let mut ready = match self.ready.try_lock() {
            Ok(ready) => ready,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {
                let text = "another thread is already draining this queue";
                return Err(Fault::new(status::RING_MISUSE, text));
            }
        };
        let mut taken = 0;
        let mut followers: Vec<Arc<dyn Taken>> = Vec::new();
        'all: loop {
            while let Some(event) = ready.front_mut() {
                let source = event.source.clone();
                if source.as_ref().is_some_and(|source| !source.fill(event)) {
                    ready.pop_front();
                    continue;
                }
                let verdict = take(event);
                if matches!(verdict, Take::Full) {
                    break 'all;
                }
                source.iter().for_each(|source| source.on_shown());
                followers.extend(event.then.take());
                ready.pop_front();
                taken += 1;
                if matches!(verdict, Take::TookLast) {
                    break 'all;
                }
            }
            let mut incoming = self.lock();
            if incoming.events.is_empty() {
                incoming.signalled = false;
                self.fd.iter().for_each(WakeFd::clear);
                break;
            }
            std::mem::swap(&mut incoming.events, &mut *ready);
        }
        if ready.is_empty() && ready.capacity() > SPARE_EVENTS {
            *ready = VecDeque::new();
        }
        drop(ready);
        self.announce(self.line.admit(self));
        for follower in followers {
            follower.on_taken();
        }
        Ok(taken)
    }

    /// Drains one event. The queue stays signalled until a drain finds none.
    pub(crate) fn take_one(&self) -> Result<Option<Event>, Fault> {
        let mut taken = None;
        self.drain(|event| {
            let data = std::mem::take(&mut event.data);
            taken = Some(Event { data, source: None, then: None, ..*event });
            Take::TookLast
        })?;
        Ok(taken)
    }

    /// Frees the queue: queued and future events are dropped.
    pub(crate) fn free(&self) {
        self.line.close();
        let mut incoming = self.lock();
        incoming.freed = true;
        incoming.interrupt_reader();
        let dropped = std::mem::take(&mut incoming.events);
        self.changed.notify_all();
        while incoming.waking > 0 {
            incoming = wait(&self.changed, incoming);
        }
        drop(incoming);
        self.send_notices(status::RING_CLOSED);
        let ready = self.ready.try_lock().map(|mut ready| std::mem::take(&mut *ready));
        // Without holding a lock, notify the waiters that these events will never be taken.
        for event in dropped.into_iter().chain(ready.unwrap_or_default()) {
            if let Some(follower) = event.then {
                follower.on_taken();
            }
        }
        let users = std::mem::take(&mut *lock(&self.users));
        for user in users.iter().filter_map(Weak::upgrade) {
            user.on_queue_freed(self);
        }
        self.jobs.stop();
    }

    fn send_notices(&self, status: ring_status_t) {
        let notices = std::mem::take(&mut self.lock().notices);
        notices.send(status);
    }

    fn lock(&self) -> MutexGuard<'_, Incoming> {
        lock(&self.incoming)
    }
}

/// The capacity, in events, that an empty queue may keep.
const SPARE_EVENTS: usize = 1 << 16;

#[cfg(test)]
mod tests;

//! One poller for all connections of a node, so that any thread can read them.
//!
//! A wakeup of a thread costs more than all the work of a small call. The thread that needs a
//! message therefore reads it:
//!
//! | reader | when |
//! |---|---|
//! | the program's thread or event loop | on a client, for a *loan* after it has begun a call |
//! | the *server*, `ring-serve` | on a lightly loaded member, except during its disk operations |
//! | the *standby*, a task on `ring-net` | otherwise. It runs no disk job, and no program's code |
//!
//! The standby wakes the tasks of the connections, which run on all threads of `ring-net`. The
//! other readers poll those tasks themselves ([`crate::sys::errand`]), and then run a turn.
//!
//! | module | contents |
//! |---|---|
//! | `duty` | the protocol that decides which thread is woken |
//! | `gates` | the descriptors on which they wait |
//! | `polled` | a socket in the poller |

mod duty;
mod gates;
mod polled;

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use tokio::net::unix::pipe;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use self::duty::Duty;
pub(crate) use self::duty::LoanId;
use self::gates::{Bell, Gate, Gates};
pub(crate) use self::polled::Polled;
use self::polled::Readiness;
use crate::logger::Logger;
use crate::sys::errand;
use crate::sys::locks::{Mutex, RwLock};
use crate::sys::platform::Alarm;
use crate::sys::task::boxed;

pub(crate) struct Poller {
    duty: Mutex<Duty<Gates>>,
    /// No thread waits while it holds this lock.
    sockets: Mutex<Sockets>,
    /// The gate of the server or of a borrowing thread, which holds the lock while it waits.
    thread_gate: Mutex<Gate>,
    thread_bell: Arc<Bell>,
    /// The [`thread_mark`] of the event loop, or 0.
    loop_thread: AtomicUsize,
    /// The runtime of the connections, until the node stops. The readers that poll its tasks hold
    /// the lock, because its timers must not be used during its shutdown.
    runtime: RwLock<Option<Handle>>,
    logger: Logger,
}

struct Sockets {
    set: Poll,
    events: Events,
    by_token: FxHashMap<Token, Arc<Mutex<Readiness>>>,
    tokens: usize,
}

/// Starts the calls that a blocked event loop has held back.
pub(crate) type StartCalls = Box<dyn Fn() + Send + Sync>;

impl Poller {
    /// Starts the standby on `runtime`. The sockets can be lent only with `start_calls`.
    pub(crate) fn start(
        runtime: &Handle,
        logger: Logger,
        start_calls: Option<StartCalls>,
    ) -> io::Result<Arc<Self>> {
        let _entered = runtime.enter();
        let set = Poll::new()?;
        let (thread_gate, thread_bell) = Gate::with_bell(&set)?;
        let gates = Gates {
            standby: Gate::new(&set)?,
            event_loop: None,
            thread_bell: Arc::new(thread_bell),
            alarm: start_calls.as_ref().map(|_| Alarm::new()).transpose()?.map(Arc::new),
            standby_call: Arc::default(),
        };
        let standby = Standby {
            gate: pipe::Receiver::from_owned_fd_unchecked(gates.standby.descriptor()?)?,
            call: Arc::clone(&gates.standby_call),
            loans: gates.alarm.clone().zip(start_calls),
        };
        let events = Events::with_capacity(EVENTS_MAX);
        let poller = Arc::new(Self {
            thread_bell: Arc::clone(&gates.thread_bell),
            duty: Mutex::new(Duty::new(gates)),
            sockets: Mutex::new(Sockets { set, events, by_token: FxHashMap::default(), tokens: 0 }),
            thread_gate: Mutex::new(thread_gate),
            loop_thread: AtomicUsize::new(0),
            runtime: RwLock::new(Some(runtime.clone())),
            logger,
        });
        runtime.spawn(boxed(standby.run(Arc::clone(&poller))));
        Ok(poller)
    }

    /// Ends all loans, and waits until no other thread polls a task of the runtime.
    pub(crate) fn stop(&self) {
        self.duty.lock().stop();
        self.runtime.write().take();
    }

    /// Runs the readers of the connections that have input on this thread. They only queue their
    /// messages, so the caller must run a turn next.
    pub(crate) fn read_here(&self) {
        if !can_enter_runtime() {
            self.dispatch(Waker::wake);
        } else if let Some(runtime) = &*self.runtime.read() {
            let _entered = runtime.enter();
            self.logger.run(|| self.dispatch(errand::wake_here));
        }
    }

    /// Waits until a connection may have input, or until `until`. Returns false without waiting if
    /// `is_over`. Whatever makes that true must then wake [`Poller::interrupter`].
    pub(crate) fn wait_here(&self, until: Option<Instant>, is_over: impl FnOnce() -> bool) -> bool {
        // The thread of an earlier loan may not have noticed its end yet.
        let Some(mut gate) = self.thread_gate.try_lock() else { return false };
        self.thread_bell.set_awaited(true);
        let waits = !is_over();
        if waits {
            gate.wait(until.map(|until| until.saturating_duration_since(Instant::now())));
        }
        self.thread_bell.set_awaited(false);
        waits
    }

    /// Ends [`Poller::wait_here`].
    pub(crate) fn interrupter(&self) -> Waker {
        Waker::from(Arc::clone(&self.thread_bell))
    }

    /// See [`Duty::set_serving`].
    pub(crate) fn set_serving(&self, is_serving: bool) {
        self.duty.lock().set_serving(is_serving);
    }

    /// See [`Duty::on_call`].
    pub(crate) fn on_call(&self, will_wait: bool) -> Option<LoanId> {
        self.duty.lock().on_call(will_wait)
    }

    /// See [`Duty::begin_wait`].
    pub(crate) fn begin_wait(&self, loan: LoanId) -> bool {
        self.duty.lock().begin_wait(loan)
    }

    /// See [`Duty::release`].
    pub(crate) fn release(&self, loan: LoanId, has_read: bool) {
        self.duty.lock().release(loan, has_read);
    }

    /// Makes this thread the event loop. Returns a descriptor that is readable when the loop must
    /// call [`Poller::read_in_loop`].
    pub(crate) fn attach_loop(&self) -> io::Result<OwnedFd> {
        let mut duty = self.duty.lock();
        let (gate, _) = match &mut duty.signals.event_loop {
            Some(known) => known,
            none @ None => {
                let (gate, bell) = Gate::with_bell(&self.sockets.lock().set)?;
                gate.set(false);
                none.insert((gate, bell))
            }
        };
        gate.descriptor().inspect(|_| self.loop_thread.store(thread_mark(), Ordering::Relaxed))
    }

    pub(crate) fn is_loop_here(&self) -> bool {
        self.loop_thread.load(Ordering::Relaxed) == thread_mark()
    }

    /// See [`Duty::lend_to_loop`].
    pub(crate) fn lend_to_loop(&self) {
        self.duty.lock().lend_to_loop();
    }

    /// See [`Duty::hold_call`].
    pub(crate) fn hold_call(&self) -> bool {
        self.duty.lock().hold_call()
    }

    /// See [`Duty::relieve_loop`].
    pub(crate) fn relieve_loop(&self) {
        self.duty.lock().relieve_loop();
    }

    /// [`Poller::read_here`] for the event loop, which may have moved to this thread.
    pub(crate) fn read_in_loop(&self) {
        if let Some((gate, _)) = &mut self.duty.lock().signals.event_loop {
            self.loop_thread.store(thread_mark(), Ordering::Relaxed);
            gate.wait(Some(Duration::ZERO));
        }
        self.read_here();
        self.duty.lock().on_loop_read();
    }

    /// Passes the waker of each task whose socket is ready to `wake`, with no lock held.
    fn dispatch(&self, wake: fn(Waker)) {
        let mut wakers = SmallVec::<Waker, 8>::new();
        let mut sockets = self.sockets.lock();
        let Sockets { set, events, by_token, .. } = &mut *sockets;
        loop {
            // Without a wait, even a signal causes no error.
            let _: io::Result<()> = set.poll(events, Some(Duration::ZERO));
            for event in &*events {
                if let Some(readiness) = by_token.get(&event.token()) {
                    wakers.extend(readiness.lock().on_event(event));
                }
            }
            if events.iter().count() < EVENTS_MAX {
                break;
            }
        }
        drop(sockets);
        wakers.into_iter().for_each(wake);
    }

    fn add(&self, socket: &impl AsRawFd, readiness: Arc<Mutex<Readiness>>) -> io::Result<Token> {
        let mut sockets = self.sockets.lock();
        sockets.tokens = sockets.tokens.wrapping_add(1);
        let (token, socket) = (Token(sockets.tokens), socket.as_raw_fd());
        sockets.set.registry().register(&mut SourceFd(&socket), token, Interest::READABLE)?;
        sockets.by_token.insert(token, readiness);
        Ok(token)
    }

    /// Changes the events of a socket. Those that apply already are reported again.
    fn change(&self, socket: &impl AsRawFd, token: Token, interest: Interest) -> io::Result<()> {
        let socket = socket.as_raw_fd();
        self.sockets.lock().set.registry().reregister(&mut SourceFd(&socket), token, interest)
    }

    /// Closing a socket would not remove it while a forked child has a copy.
    fn remove(&self, socket: &impl AsRawFd, token: Token) {
        let mut sockets = self.sockets.lock();
        let _: io::Result<()> =
            sockets.set.registry().deregister(&mut SourceFd(&socket.as_raw_fd()));
        sockets.by_token.remove(&token);
    }
}

/// What wakes the standby.
struct Standby {
    /// tokio's end of a pipe serves for any descriptor that can be readable.
    gate: pipe::Receiver,
    call: Arc<Notify>,
    loans: Option<(Arc<Alarm>, StartCalls)>,
}

impl Standby {
    async fn run(self, poller: Arc<Poller>) {
        loop {
            tokio::select! {
                biased;
                start_calls = self.alarm() => {
                    poller.duty.lock().on_alarm();
                    start_calls();
                }
                () = self.call.notified() => {}
                _ = self.gate.readable() => {
                    consume(&self.gate, || {
                        poller.duty.lock().signals.standby.wait(Some(Duration::ZERO));
                    });
                }
            }
            poller.dispatch(Waker::wake);
        }
    }

    async fn alarm(&self) -> &StartCalls {
        let Some((alarm, start_calls)) = &self.loans else { return std::future::pending().await };
        alarm.rung().await;
        start_calls
    }
}

/// Runs `drain`, after which a gate is not readable, and makes tokio wait for its next report.
pub(crate) fn consume(gate: &pipe::Receiver, drain: impl FnOnce()) {
    let _: io::Result<()> = gate.try_io(|| {
        drain();
        Err(io::ErrorKind::WouldBlock.into())
    });
}

/// False on a thread that is exiting, as in a handler of `atexit`.
fn can_enter_runtime() -> bool {
    !Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed())
}

/// A number other than 0 that no other running thread has.
fn thread_mark() -> usize {
    thread_local!(static MARK: u8 = const { 0 });
    MARK.with(|mark| std::ptr::from_ref(mark).addr())
}

/// How long a blocked program can delay a message or a call.
const LOAN_TIME: Duration = Duration::from_millis(5);
/// The number of events that one system call returns.
const EVENTS_MAX: usize = 256;

#[cfg(test)]
impl Poller {
    /// A poller on the current runtime that does not lend.
    pub(crate) fn for_test() -> Arc<Self> {
        Self::start(&Handle::current(), Logger::new(None), None).expect("descriptors are left")
    }
}

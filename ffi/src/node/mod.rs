//! A node's life cycle. The *host* is the program that uses this library.
//!
//! Invariant: when the node's last event (CLOSED) is pushed, every accepted operation has its
//! completion event (DONE) queued, and no more are accepted.
//!
//! | module | contents |
//! |---|---|
//! | `opening` | opening a node, while its caller waits or in the background |
//! | `operations` | the life cycle of every operation |
//! | `ids` | the ids of operations, delivered requests and streams |
//! | `call` | operations that are a call to core |
//! | `task` | operations that run a future |
//! | `pending` | the requests, runs and streams that the host holds |
//! | `event` | conversion of node events and operation results to C events |
//! | `logger` | log output, passed to the host's callback |
//! | `transport` | connections that the host opens and accepts |
//! | `sans_io` | a member whose I/O the host performs |

pub(crate) mod call;
pub(crate) mod event;
pub(crate) mod ids;
pub(crate) mod logger;
pub(crate) mod opening;
pub(crate) mod operations;
pub(crate) mod pending;
pub(crate) mod sans_io;
pub(crate) mod task;
pub(crate) mod transport;

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::Duration;

use libring::raw::{Operation, Reply, RequestId};
use libring::simulation::embedding::{self, Task};
use libring::{Error, Event as NodeEvent, MirrorError, Node, Options};
use ring_core::call::KeyRead;
use tracing::Dispatch;

use self::event::event_from;
use self::ids::PENDING_BIT;
use self::operations::{Cancel, InFlight, Operations, Policy, Ticket};
use self::pending::Pending;
use crate::error::{Fault, cause_of_refusal, code_of};
use crate::header::status;
use crate::header::types::RING_EV_CLOSED;
use crate::op::backup::Jobs;
use crate::op::mirror::slot::Mirrors;
use crate::op::request::handler::Session;
use crate::op::request::stream::Stream;
use crate::op::{Command, Op};
use crate::queue::target::{OneEvent, Target};
use crate::queue::{Event, Queue, User};
use crate::sys::guard;
use crate::sys::sync::lock;
use crate::sys::thread::{block_on, spawn};

/// A node and its operations.
pub(crate) struct Handle {
    pub(crate) node: Node,
    pub(crate) operations: Operations,
    /// Set by RING_OP_DRAIN. Operations are still accepted, so that handlers can finish.
    pub(crate) draining: AtomicBool,
    /// Makes a close stop waiting for operations in flight.
    hurry: AtomicBool,
    leaves_on_close: bool,
    pub(crate) pending: Pending,
    pub(crate) jobs: Jobs,
    pub(crate) mirrors: Mirrors,
    /// The receiver of the node's own events.
    audience: Option<Arc<Audience>>,
    /// The default timeout of operations.
    pub(crate) deadline: Duration,
    closer: Mutex<Option<JoinHandle<()>>>,
    /// Whether the node is on a simulated host. A task then replaces the closing thread.
    pub(crate) is_simulated: bool,
    closing_task: Mutex<Option<Task>>,
    /// The node's logger, which this layer's threads also use.
    logger: Option<Dispatch>,
}

/// The destination of a node's own events.
struct Audience {
    queue: Arc<Queue>,
    /// Whether the node's halt event has been emitted. It is emitted at most once.
    is_halt_emitted: AtomicBool,
    /// Whether refusals have their cause in `id`.
    has_causes: bool,
}

/// Emits a node's last event when it is dropped, also by the crash of a simulated host.
struct Closing {
    handle: Arc<Handle>,
    queue: Option<Arc<Queue>>,
    tag: u64,
    /// Whether all of the node's threads have exited.
    is_gone: bool,
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.handle.stop_now();
        if !self.handle.is_simulated {
            block_on(self.handle.operations.ended(), Some(LAST_DONE_TIMEOUT));
        }
        let status = if self.is_gone { status::RING_OK } else { status::RING_OUTCOME_UNKNOWN };
        if let Some(queue) = &self.queue {
            queue.push(Event { tag: self.tag, kind: RING_EV_CLOSED, status, ..Event::default() });
        }
    }
}

impl Audience {
    fn new(queue: Arc<Queue>, has_causes: bool) -> Self {
        Self { queue, is_halt_emitted: AtomicBool::new(false), has_causes }
    }

    fn emit(&self, event: &NodeEvent) {
        if let NodeEvent::Halted { .. } = event
            && self.is_halt_emitted.swap(true, Ordering::SeqCst)
        {
            return;
        }
        let Some(mut converted) = event_from(event) else { return };
        if let NodeEvent::PeerRefused { reason, .. } = event
            && self.has_causes
        {
            converted.id = cause_of_refusal(reason);
        }
        self.queue.push(converted);
    }
}

impl Handle {
    fn new(node: Node, options: &Options, audience: Option<Arc<Audience>>) -> Arc<Self> {
        let handle = Arc::new(Self {
            node,
            operations: Operations::new(options.limits.requests, options.limits.tracks),
            draining: AtomicBool::new(false),
            hurry: AtomicBool::new(false),
            leaves_on_close: !options.leave_limit().is_zero(),
            pending: Pending::default(),
            jobs: Jobs::default(),
            mirrors: Mirrors::default(),
            audience,
            deadline: options.deadline,
            closer: Mutex::new(None),
            is_simulated: embedding::is_active(),
            closing_task: Mutex::new(None),
            logger: options.logger.clone(),
        });
        if handle.is_simulated {
            handle.end_with_host();
        }
        handle
    }

    /// Emits the halt event of a stopped node, if it halted. The event listener stopped with the
    /// node, possibly before it received that event.
    fn emit_halt(&self) {
        if let (Some(audience), Some(reason)) = (&self.audience, self.node.halt()) {
            audience.emit(&NodeEvent::Halted { reason });
        }
    }

    /// Begins an operation.
    pub(crate) fn submit(self: &Arc<Self>, op: Op<'_>, target: Target) -> Result<u64, Fault> {
        let Op { tag, partition, timeout, operation, command } = op;
        let ticket = self.admit(tag, timeout, operation, target).map_err(|fault| {
            match (&command, fault.code) {
                (Command::Mirror(_), status::RING_CLOSED) => MirrorError::Closed.into(),
                _ => fault,
            }
        });
        let begun = ticket.and_then(|ticket| command.begin(self, ticket, partition));
        begun.map_err(|fault| fault.of(&operation))
    }

    /// Begins an operation that reports to `queue`. If the host waits for that queue in
    /// ring_cq_wait(), that wait reads the reply.
    pub(crate) fn submit_to(
        self: &Arc<Self>,
        op: Op<'_>,
        queue: &Arc<Queue>,
    ) -> Result<u64, Fault> {
        let submit = || self.submit(op, Target::Queue(Arc::clone(queue)));
        if !queue.expects_wait() {
            return submit();
        }
        let (begun, loan) = self.node.borrowing(submit);
        loan.filter(|_| begun.is_ok()).into_iter().for_each(|loan| queue.keep(loan));
        begun
    }

    /// Admits an operation, unless the node is closing or has a defect.
    pub(crate) fn admit(
        &self,
        tag: u64,
        timeout: Option<Duration>,
        operation: Operation,
        target: Target,
    ) -> Result<Ticket, Fault> {
        self.check_sound()?;
        self.operations.admit(tag, timeout, operation, target)
    }

    /// Likewise, for work that has no ticket.
    pub(crate) fn admit_guest(&self) -> Result<InFlight, Fault> {
        self.check_sound()?;
        self.operations.admit_guest()
    }

    /// [`Operations::start`], for an operation that must learn when its queue is freed.
    pub(crate) fn start<W: Cancel + 'static>(
        self: &Arc<Self>,
        ticket: Ticket,
        policy: Policy,
        begin: impl FnOnce(u64) -> Result<Arc<W>, Fault>,
    ) -> Result<u64, Fault> {
        if let Some(queue) = ticket.queue() {
            let this: Weak<Self> = Arc::downgrade(self);
            let this: Weak<dyn User> = this;
            queue.join(&this);
        }
        self.operations.start(ticket, policy, begin)
    }

    /// [`Operations::end`], for a thread of the node. Never unwinds.
    pub(crate) fn end(&self, id: u64, done: impl FnOnce(&Ticket) -> Event) -> bool {
        self.operations.end(id, |ticket| self.event_or_panic(ticket, done))
    }

    /// The operation's timeout, or else the node's.
    pub(crate) fn timeout_of(&self, ticket: &Ticket) -> Duration {
        ticket.timeout.unwrap_or(self.deadline)
    }

    /// A stream that has not ended.
    pub(crate) fn stream(&self, id: u64) -> Result<Arc<Stream>, Fault> {
        match self.pending.stream(id) {
            Some(stream) => Ok(stream),
            None if self.operations.ids().was_stream(id) => Err(Fault::closed()),
            None => Err(Fault::invalid("no such stream: the id was never assigned to a stream")),
        }
    }

    /// The reply to a read, if the read cache has it. An operation reports why the node has ended.
    pub(crate) fn cached(&self, partition: &[u8], read: &KeyRead<'_, &[u8]>) -> Option<Reply> {
        if self.operations.is_closing() || self.node.defect().is_some() {
            return None;
        }
        self.node.cached(partition, read)
    }

    /// Runs an operation to completion. Returns its event, and its failure if any.
    pub(crate) fn call(self: &Arc<Self>, op: Op<'_>) -> Result<(Event, Option<Fault>), Fault> {
        let (one, operation) = (Arc::new(OneEvent::default()), op.operation);
        let has_cause = matches!(op.command, Command::Mirror(_));
        let (begun, loan) = self.node.borrowing(|| self.submit(op, Target::Call(Arc::clone(&one))));
        begun?;
        if self.is_simulated && !one.has_come() {
            return Err(would_block("ring_call()", "ring_submit()"));
        }
        let event = one.wait(loan);
        let fault = match (event.status, &*event.data) {
            (status::RING_OK, _) => None,
            // A failed get or compare-and-set has no message in its event, so supply the message
            // here.
            (code @ status::RING_NOT_FOUND, []) => {
                Some(Fault::new(code, "there is no such key").of(&operation))
            }
            (code @ status::RING_CONFLICT, []) => {
                Some(Fault::new(code, "the key is not as expected").of(&operation))
            }
            (code, text) => Some(Fault::new(code, String::from_utf8_lossy(text).into_owned())),
        };
        let detail = if has_cause { event.b } else { 0 };
        Ok((event, fault.map(|fault| Fault { detail, ..fault })))
    }

    /// Cancels an operation, or drops a delivered request.
    pub(crate) fn cancel(&self, id: u64) -> Result<(), Fault> {
        let found = if id >= PENDING_BIT {
            self.operations.cancel(id) || self.pending.drop_request(id)
        } else {
            self.node.abandon(RequestId(id))
        };
        if found { Ok(()) } else { Err(Fault::invalid("no such operation, or it has ended")) }
    }

    /// Starts closing: refuses new operations, and pushes CLOSED once no operation is in flight or
    /// `timeout` has passed.
    pub(crate) fn close(
        self: &Arc<Self>,
        queue: Option<Arc<Queue>>,
        tag: u64,
        timeout: Option<Duration>,
    ) -> Result<(), Fault> {
        let mut closer = lock(&self.closer);
        // Core must begin to drain before the first request is declined, or the request would fail.
        self.node.drain();
        if !self.operations.begin_close() {
            return Err(Fault::closed());
        }
        let handle = Arc::clone(self);
        if self.is_simulated {
            let closing = Closing { handle, queue, tag, is_gone: true };
            let task = Task::spawn(async move {
                let handle = &closing.handle;
                let _: Result<(), _> =
                    embedding::timeout(timeout.unwrap_or(Duration::MAX), handle.settled()).await;
                // This fails only on a disk that hangs.
                let _: Result<(), Error> = handle.node.clone().close().await;
                drop(closing);
            });
            *lock(&self.closing_task) = Some(task);
            return Ok(());
        }
        let thread = spawn("ring-close", &self.logger, move || {
            block_on(handle.settled(), timeout);
            let is_gone = handle.node.shut_down(!handle.hurry.load(Ordering::SeqCst));
            drop(Closing { handle, queue, tag, is_gone });
        });
        match thread {
            Ok(thread) => *closer = Some(thread),
            Err(error) => {
                self.operations.reopen();
                return Err(system(error));
            }
        }
        Ok(())
    }

    /// Waits for the end of a close that has begun.
    pub(crate) fn await_close(&self) {
        let thread = lock(&self.closer).take();
        if let Some(Err(panic)) = thread.map(JoinHandle::join) {
            guard::let_go(panic);
        }
    }

    /// Stops the node unless it has stopped, and ends all that is pending.
    fn stop_now(&self) {
        self.cancel_lasting();
        self.node.shut_down(false);
        self.end_pending();
        self.emit_halt();
    }

    /// Cancels all that lasts until it is cancelled, because the node is closing.
    fn cancel_lasting(&self) {
        self.jobs.cancel_all();
        self.mirrors.close();
        self.operations.cancel_lasting();
        self.pending.drop_requests(|_| true);
    }

    /// Ends all pending work, after the node has stopped.
    fn end_pending(&self) {
        self.jobs.stop();
        self.mirrors.close();
        self.pending.clear();
        for id in self.operations.seal() {
            self.end_as_stopped(id);
        }
    }

    /// Ends an operation whose work has stopped with the node.
    fn end_as_stopped(&self, id: u64) {
        self.operations.end_as_stopped(id, |error| match error {
            Some(error) => self.fault(error),
            None => self.check_sound().err().unwrap_or_else(Fault::cancelled),
        });
    }

    /// Sends new and undrained requests to other members.
    pub(crate) fn drain(&self) {
        self.node.drain();
        self.draining.store(true, Ordering::SeqCst);
        self.pending.drop_requests(Session::is_waiting);
    }

    /// Stops the node at once and waits until it has stopped. All operations in flight end.
    pub(crate) fn stop(self: Arc<Self>) {
        let mut closer = lock(&self.closer);
        self.operations.begin_close();
        self.hurry.store(true, Ordering::SeqCst);
        self.operations.wake();
        if self.is_simulated {
            let task = lock(&self.closing_task).take();
            drop(task);
            return self.stop_now();
        }
        if self.leaves_on_close {
            // The closing thread, which is joined below, may be waiting for replicas to move.
            self.node.fail_stop();
        }
        let this = Arc::clone(&self);
        let stop = || spawn("ring-free", &self.logger, move || this.stop_now());
        let thread = closer.take().map_or_else(stop, Ok);
        drop(closer);
        match thread {
            Ok(thread) => {
                if let Err(panic) = thread.join() {
                    guard::let_go(panic);
                }
            }
            // No thread could be started. The node's threads stop without being joined.
            Err(_) => self.node.fail_stop(),
        }
    }

    /// Halts the node because of a bug in this layer. Later calls report the bug.
    pub(crate) fn defect(&self, text: &str) {
        self.node.halt_on_defect(text);
        self.operations.wake();
    }

    /// Runs `act` on a thread of the node. A panic halts the node.
    pub(crate) fn safely(&self, act: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(act)) {
            self.on_panic(panic);
        }
    }

    /// Halts the node because of a panic, and returns the failure of the work that has panicked.
    pub(crate) fn on_panic(&self, panic: Box<dyn Any + Send>) -> Fault {
        let text = guard::panic_text(&*panic);
        guard::let_go(panic);
        self.defect(&text);
        Fault::panicked(&text)
    }

    /// Wraps a future of this crate that will run on a node's thread. If it panics, the node halts
    /// and the result is `None`.
    pub(crate) async fn task<T>(handle: Weak<Self>, task: impl Future<Output = T>) -> Option<T> {
        let mut task = Box::pin(task);
        poll_fn(move |cx| match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(cx))) {
            Ok(polled) => polled.map(Some),
            Err(panic) => {
                let text = guard::panic_text(&*panic);
                guard::let_go(panic);
                if let Some(handle) = handle.upgrade() {
                    handle.defect(&text);
                }
                Poll::Ready(None)
            }
        })
        .await
    }

    /// Runs a future on the node's own threads. A panic halts the node.
    pub(crate) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        let task = Self::task(Arc::downgrade(self), task);
        self.node.spawn(async {
            let _: Option<()> = task.await;
        });
    }

    /// See [`Node::start_errand`]. A panic halts the node.
    pub(crate) fn start_errand(
        self: &Arc<Self>,
        errand: impl Future<Output = ()> + Send + 'static,
    ) {
        let errand = Self::task(Arc::downgrade(self), errand);
        self.node.start_errand(async {
            let _: Option<()> = errand.await;
        });
    }

    /// Converts `error` for the host. If a bug or a halt caused the error, the result names that
    /// cause.
    pub(crate) fn fault(&self, error: Error) -> Fault {
        let text = self.node.diagnostics().explain(&error);
        let fault = Fault::new(code_of(error.kind()), text);
        if fault.code != status::RING_CLOSED
            && fault.code != status::RING_HALTED
            && fault.code != status::RING_OUTCOME_UNKNOWN
        {
            return fault;
        }
        if let Some(what) = self.node.defect() {
            return Fault::panicked(what);
        }
        match self.node.halt() {
            Some(halt) if fault.code == status::RING_HALTED => {
                Fault::new(status::RING_HALTED, halt.to_string())
            }
            Some(_) | None => fault,
        }
    }

    fn check_sound(&self) -> Result<(), Fault> {
        self.node.defect().map_or(Ok(()), |what| Err(Fault::panicked(what)))
    }

    /// The event that `done` builds, or a failure if it panics.
    fn event_or_panic(&self, ticket: &Ticket, done: impl FnOnce(&Ticket) -> Event) -> Event {
        let made = catch_unwind(AssertUnwindSafe(|| done(ticket)));
        made.unwrap_or_else(|panic| ticket.failed(&self.on_panic(panic)))
    }

    /// Cancels the lasting operations, and waits for the others. It stops waiting after a panic,
    /// because the operation that panicked may never end.
    async fn settled(&self) {
        self.cancel_lasting();
        let is_urgent = || self.hurry.load(Ordering::SeqCst) || self.node.defect().is_some();
        self.operations.settled(is_urgent).await;
    }
}

impl User for Handle {
    fn on_queue_freed(self: Arc<Self>, queue: &Queue) {
        self.operations.on_queue_freed(queue);
        self.pending.on_queue_freed(queue);
    }
}

/// Fails a simulation whose thread would block in `call`.
pub(crate) fn would_block(call: &str, instead: &str) -> Fault {
    let text = format!("{call} would block the thread of the simulation: use {instead}");
    embedding::fail(&text);
    Fault::new(status::RING_MISUSE, text)
}

pub(crate) fn system(error: std::io::Error) -> Fault {
    Fault::new(status::RING_IO, format!("the system refused a resource: {error}"))
}

/// How long CLOSED waits for another thread that is about to queue a DONE. A thread of the node
/// that hangs on its disk may never do so.
const LAST_DONE_TIMEOUT: Duration = Duration::from_secs(5);

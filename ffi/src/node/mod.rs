//! A node's lifecycle and operations. The *host* is the program that uses this library.
//!
//! Invariants:
//! 1. Every operation that was accepted ends with exactly one completion event (DONE), which is
//!    pushed while the operation still counts as in flight.
//! 2. When the node's last event (CLOSED) is pushed, no operation is in flight and no more are
//!    accepted.
//!
//! No lock is held while an event is pushed.
//!
//! | module | contents |
//! |---|---|
//! | `opening` | opening a node, while its caller waits or in the background |
//! | `pending` | operations, streams and requests that are open outside core |
//! | `event` | conversion of node events and operation results to C events |
//! | `logger` | log output, passed to the host's callback |
//! | `transport` | connections that the host opens and accepts |
//! | `sans_io` | a member whose I/O the host performs |

pub(crate) mod event;
pub(crate) mod logger;
pub(crate) mod opening;
pub(crate) mod pending;
pub(crate) mod sans_io;
pub(crate) mod transport;

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::raw::{Action, Reply, RequestId, SemaphoreAction, TransactionAction};
use libring::simulation::embedding::{self, Task};
use libring::{Error, Event as NodeEvent, Member, MirrorError, Node, Options, Refused};
use ring_core::call::KeyRead;
use tokio::sync::Notify;
use tracing::Dispatch;
use tracing::dispatcher::with_default;

use self::event::{done, event_from, failed};
use self::pending::{PENDING_BIT, PendingOps};
use crate::error::{Fault, cause_of_refusal, code_of};
use crate::header::status;
use crate::header::types::{RING_EV_CLOSED, RING_EV_DONE};
use crate::op::backup::Jobs;
use crate::op::mirror::slot::Mirrors;
use crate::op::pager::Pager;
use crate::op::request::handler::Route;
use crate::op::retried::is_retried;
use crate::op::topic::Ending;
use crate::op::{Command, Listed, Membership, Op, query_completion};
use crate::queue::ageing::Time;
use crate::queue::sink::{OneEvent, Sink, Target};
use crate::queue::{Event, Queue, User};
use crate::sys::guard;
use crate::sys::sync::{lock, wait_until};

/// A node and its pending operations.
pub(crate) struct Handle {
    pub(crate) node: Node,
    in_flight: AtomicUsize,
    /// Set by RING_OP_DRAIN. Operations are still accepted, so that handlers can finish.
    pub(crate) draining: AtomicBool,
    pub(crate) closing: AtomicBool,
    /// Makes a close stop waiting for operations in flight.
    hurry: AtomicBool,
    leaves_on_close: bool,
    /// Wakes [`Self::settled`].
    changed: Notify,
    pub(crate) pending: PendingOps,
    pub(crate) jobs: Jobs,
    pub(crate) mirrors: Mirrors,
    /// The receiver of the node's own events.
    audience: Option<Arc<Audience>>,
    /// The default timeout of operations.
    pub(crate) deadline: Duration,
    /// The maximum number of outgoing requests and short tasks in `pending`.
    pub(crate) requests_max: usize,
    pub(crate) tracks_max: usize,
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
            in_flight: AtomicUsize::new(0),
            draining: AtomicBool::new(false),
            closing: AtomicBool::new(false),
            hurry: AtomicBool::new(false),
            leaves_on_close: !options.leave_limit().is_zero(),
            changed: Notify::new(),
            pending: PendingOps::default(),
            jobs: Jobs::default(),
            mirrors: Mirrors::default(),
            audience,
            deadline: options.deadline,
            requests_max: options.limits.requests,
            tracks_max: options.limits.tracks,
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
        let operation = op.operation();
        let admitted = self.begin_one().map_err(|fault| match (&op.command, fault.code) {
            (Command::Mirror(_), status::RING_CLOSED) => MirrorError::Closed.into(),
            _ => fault,
        });
        let begun = admitted.and_then(|()| {
            self.begin(op, Sink { target, operation }).inspect_err(|_| self.end_one())
        });
        begun.map_err(|fault| fault.of(&operation))
    }

    /// The reply to a read, if the read cache has it. An operation reports why the node has ended.
    pub(crate) fn cached(&self, partition: &[u8], read: &KeyRead<'_, &[u8]>) -> Option<Reply> {
        if self.closing.load(Ordering::SeqCst) || self.node.defect().is_some() {
            return None;
        }
        self.node.cached(partition, read)
    }

    /// Runs an operation to completion. Returns its event, and its failure if any.
    pub(crate) fn call(self: &Arc<Self>, op: Op<'_>) -> Result<(Event, Option<Fault>), Fault> {
        let (one, operation) = (Arc::new(OneEvent::default()), op.operation());
        let has_cause = matches!(op.command, Command::Mirror(_));
        self.submit(op, Target::Call(Arc::clone(&one)))?;
        if self.is_simulated && !one.has_come() {
            return Err(would_block("ring_call()", "ring_submit()"));
        }
        let event = one.wait();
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

    /// Cancels an operation at its submitter's request.
    pub(crate) fn cancel(self: &Arc<Self>, id: u64) -> Result<(), Fault> {
        let found = if id >= PENDING_BIT {
            self.cancel_pending(id)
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
        if self.closing.swap(true, Ordering::SeqCst) {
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
                self.closing.store(false, Ordering::SeqCst);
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
    fn stop_now(self: &Arc<Self>) {
        self.cancel_lasting();
        self.node.shut_down(false);
        self.end_pending();
        self.emit_halt();
    }

    /// Sends new and undrained requests to other members.
    fn drain(&self) {
        self.node.drain();
        self.draining.store(true, Ordering::SeqCst);
        self.withdraw_waiting_requests(None);
    }

    /// Stops the node at once and waits until it has stopped. All operations in flight end.
    pub(crate) fn stop(self: Arc<Self>) {
        let mut closer = lock(&self.closer);
        self.closing.store(true, Ordering::SeqCst);
        self.hurry.store(true, Ordering::SeqCst);
        self.changed.notify_one();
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
        self.changed.notify_one();
    }

    /// Runs `act` on a thread of the node. A panic halts the node.
    pub(crate) fn safely(&self, act: impl FnOnce()) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(act)) {
            let text = guard::panic_text(&*panic);
            guard::let_go(panic);
            self.defect(&text);
        }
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

    pub(crate) fn begin_one(&self) -> Result<(), Fault> {
        if let Some(what) = self.node.defect() {
            return Err(Fault::panicked(what));
        }
        // Increment before checking `closing`, so that either a concurrent close sees this
        // operation or the check sees the close.
        self.in_flight.fetch_add(1, Ordering::SeqCst);
        if self.closing.load(Ordering::SeqCst) {
            self.end_one();
            return Err(Fault::closed());
        }
        Ok(())
    }

    pub(crate) fn end_one(&self) {
        let before = self.in_flight.fetch_sub(1, Ordering::SeqCst);
        if before == 1 && self.closing.load(Ordering::SeqCst) {
            self.changed.notify_one();
        }
    }

    fn begin(self: &Arc<Self>, op: Op<'_>, sink: Sink) -> Result<u64, Fault> {
        let (partition, tag, timeout) = (op.partition, op.tag, op.timeout);
        if let (Target::Queue(queue), true) = (&sink.target, op.command.outlives_its_submission()) {
            let this: Weak<Self> = Arc::downgrade(self);
            let this: Weak<dyn User> = this;
            queue.join(&this);
        }
        let action = match op.command {
            Command::Call(action) => action,
            Command::Topic(call) => return self.begin_topic((tag, timeout), *call, sink),
            Command::TopicTask(task) => {
                return self.begin_topic_task((tag, partition, timeout), *task, sink);
            }
            Command::Loop(work) => return self.begin_loop((tag, partition, timeout), work, sink),
            Command::Queue(op) => return self.begin_queue((tag, timeout), *op, sink),
            Command::Mirror(op) => return self.begin_mirror((tag, partition, timeout), *op, sink),
            Command::Work(op) => return self.begin_work(tag, op, sink),
            Command::Hold(hold) => return self.begin_hold((tag, partition, timeout), *hold, sink),
            Command::Contended => return self.begin_contended((tag, timeout), sink),
            Command::Status(member) => {
                Action::Status { member: member.unwrap_or(self.node.whoami()) }
            }
            Command::Leave { member, force } => {
                Action::Leave { member: member.unwrap_or(self.node.whoami()), force }
            }
            Command::Query(query) => {
                let zones = self.node.zones();
                let listed = |m: Member| {
                    let Member { id, name, address, weight, standing, state, tags, connected } = m;
                    let zone = zones.of(id).map(String::from);
                    Listed { id, name, address, weight, zone, standing, state, tags, connected }
                };
                let membership = || {
                    let view = self.node.view();
                    let members = view.members.into_iter().map(listed).collect();
                    Membership { members, clients: view.clients }
                };
                let ids = (self.node.whoami(), Some(self.node.cluster_id()));
                sink.push(query_completion(tag, &query, ids, &self.node.ring(), membership));
                self.end_one();
                return Ok(0);
            }
            Command::Pages(pages) => {
                return Pager::begin(self, sink, (tag, partition, timeout), pages);
            }
            Command::Request(outgoing) => {
                return self.begin_request((tag, partition, timeout), *outgoing, sink);
            }
            Command::Respond(reply) => return self.begin_respond(tag, *reply, sink),
            Command::Handle(_) if self.node.is_shared() => {
                return Err(Fault::invalid(libring::raw::HANDLES_WHILE_SHARED));
            }
            Command::Handle(spec) => return Route::begin(self, tag, spec, sink),
            Command::Track(key, awaited) => return self.begin_track(tag, key, awaited, sink),
            Command::Join(address) => return self.begin_join((tag, timeout), address, sink),
            Command::Finalize(format) => return self.begin_finalize((tag, timeout), format, sink),
            Command::Metrics => return self.begin_metrics((tag, timeout), sink),
            Command::Serve | Command::Drain => {
                if matches!(op.command, Command::Serve) {
                    self.node.serve();
                } else {
                    self.drain();
                }
                sink.push(Event { tag, kind: RING_EV_DONE, ..Event::default() });
                self.end_one();
                return Ok(0);
            }
            #[cfg(feature = "test-ops")]
            Command::Echo(data) => {
                let kind = RING_EV_DONE;
                sink.push(Event { tag, kind, data, ..Event::default() });
                self.end_one();
                return Ok(0);
            }
            #[cfg(feature = "test-ops")]
            #[expect(clippy::panic, reason = "this test operation must panic")]
            Command::PanicInCall => panic!("a test asked for a panic in a call"),
            #[cfg(feature = "test-ops")]
            Command::PanicInCompletion => return self.begin_panic(tag, sink),
        };
        self.begin_call((tag, partition, timeout), action, sink)
    }

    /// Starts a call to core.
    pub(crate) fn begin_call(
        self: &Arc<Self>,
        (tag, partition, timeout): (u64, &str, Option<Duration>),
        action: Action,
        sink: Sink,
    ) -> Result<u64, Fault> {
        if is_retried(&action, &Ending::Plain) {
            return self.begin_retried((tag, partition, timeout), action, Ending::Plain, sink);
        }
        let this = Arc::clone(self);
        let renewed = holder_of(&action);
        let callback = move |request: RequestId, answer| match (answer, renewed) {
            (Ok(Reply::Held { token, until }), Some(holder)) => {
                sink.push(this.held((tag, request.0), holder, token, until));
                this.end_one();
            }
            (answer, _) => this.end(tag, request, answer, &sink),
        };
        self.submit_action(partition, action, timeout, callback)
    }

    /// Submits a call to the node and returns its id.
    pub(crate) fn submit_action(
        &self,
        partition: &str,
        action: Action,
        timeout: Option<Duration>,
        callback: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<u64, Fault> {
        let begun = if let Action::Transaction(TransactionAction::Commit { ops }) = action {
            self.node.submit_transaction(ops, timeout, callback)
        } else {
            self.node.submit(partition, action, timeout, callback)
        };
        begun.map(|request| request.0).map_err(|error| self.fault(error))
    }

    /// Completes an operation. Never unwinds, because it runs on the node's thread.
    fn end(&self, tag: u64, request: RequestId, answer: Result<Reply, Error>, sink: &Sink) {
        sink.push(self.event_of(tag, request.0, answer));
        self.end_one();
    }

    /// The DONE of a call to core. Never unwinds.
    pub(crate) fn event_of(&self, tag: u64, id: u64, answer: Result<Reply, Error>) -> Event {
        let made = catch_unwind(AssertUnwindSafe(|| self.done(tag, id, answer)));
        made.unwrap_or_else(|panic| self.event_of_panic(tag, id, panic))
    }

    fn done(&self, tag: u64, id: u64, answer: Result<Reply, Error>) -> Event {
        match answer {
            Err(error @ (Error::Refused(Refused::Halted) | Error::Failed(_)))
                if !matches!(error, Error::Failed(libring::Failure::Interrupted)) =>
            {
                failed(tag, id, &self.fault(error))
            }
            answer => {
                let is_local = matches!(answer, Ok(Reply::Local { .. }));
                let is_ttl = matches!(answer, Ok(Reply::Ttl(Some(_))));
                let mut event = done(tag, id, answer);
                if is_local || is_ttl {
                    event.keep_current(if is_local { Time::AgeInB } else { Time::LeftInA });
                }
                event
            }
        }
    }

    pub(crate) fn event_of_panic(
        &self,
        tag: u64,
        id: u64,
        panic: Box<dyn std::any::Any + Send>,
    ) -> Event {
        let text = guard::panic_text(&*panic);
        guard::let_go(panic);
        self.defect(&text);
        failed(tag, id, &Fault::panicked(&text))
    }

    #[cfg(feature = "test-ops")]
    fn begin_panic(self: &Arc<Self>, tag: u64, sink: Sink) -> Result<u64, Fault> {
        let this = Arc::clone(self);
        let action = Action::Status { member: self.node.whoami() };
        #[expect(clippy::panic, reason = "this test operation must panic")]
        let callback = move |request: RequestId, _| {
            let made =
                catch_unwind(|| -> Event { panic!("a test asked for a panic in a completion") });
            let event = made.unwrap_or_else(|panic| this.event_of_panic(tag, request.0, panic));
            sink.push(event);
            this.end_one();
        };
        let begun = self.node.submit("", action, None, callback);
        begun.map(|request| request.0).map_err(|error| self.fault(error))
    }

    /// Cancels the lasting operations, and waits for the others. It stops waiting after a panic,
    /// because the operation that panicked may never be counted as ended.
    async fn settled(self: &Arc<Self>) {
        self.cancel_lasting();
        while self.in_flight.load(Ordering::SeqCst) > 0
            && !self.hurry.load(Ordering::SeqCst)
            && self.node.defect().is_none()
        {
            self.changed.notified().await;
        }
    }
}

/// The holder whose lease `action` renews, if any.
fn holder_of(action: &Action) -> Option<Bytes> {
    if let Action::Semaphore(SemaphoreAction::Renew { holder, .. }) = action {
        Some(holder.clone())
    } else {
        None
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

/// Starts a thread of this layer.
fn spawn<T: Send + 'static>(
    name: &str,
    logger: &Option<Dispatch>,
    body: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<JoinHandle<T>> {
    match logger.clone() {
        Some(logger) => guard::spawn(name, move || with_default(&logger, body)),
        None => guard::spawn(name, body),
    }
}

/// Blocks this thread on a future. On timeout it drops the future and returns `None`.
pub(crate) fn block_on<F: Future>(future: F, timeout: Option<Duration>) -> Option<F::Output> {
    #[derive(Default)]
    struct Signal {
        ready: Mutex<bool>,
        came: Condvar,
    }
    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            *lock(&self.ready) = true;
            self.came.notify_one();
        }
    }
    let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = std::pin::pin!(future);
    loop {
        if let Poll::Ready(done) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(done);
        }
        let mut ready = lock(&signal.ready);
        while !std::mem::take(&mut *ready) {
            ready = wait_until(&signal.came, ready, until).ok()?;
        }
    }
}

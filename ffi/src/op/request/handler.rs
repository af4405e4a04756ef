//! This node's handlers, and the requests that they have delivered to the host program.
//!
//! A request takes these steps, each at most once:
//!
//! 1. The runtime passes it to [`Route::hand_out`], in arrival order. A [`Session`] keeps the
//!    request's content until the host drains its event, and a *task* awaits the response. That is
//!    a future without an executor, which runs on the thread that wakes it.
//! 2. Each handler has a fixed number of *places* in its completion queue. The request waits in the
//!    queue's [`Line`](crate::queue::line::Line) for a free place, and then becomes an event. The
//!    event keeps its place until it leaves the queue, even if the request ends earlier. Core
//!    rejects further requests when too many wait.
//! 3. The host responds. The response goes to the task, and from there to core.
//!
//! At the request's deadline core drops the task, at any step. An undrained request is then
//! withdrawn, and for a drained request the host gets RING_EV_GONE. If the queue is freed, every
//! request gets an error response. Cancelling the handler fails only the undrained requests in this
//! way. Closing the node sends the undrained ones to other members, and drops the others.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::errors::RequestFailure;
use libring::simulation::embedding;
use libring::{Error, HandlerError, Incoming, Response, Way};
use ring_core::request;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::fields::{Fields, ways};
use super::stream::{End, Stream};
use super::{Parts, open_stream, queue_for_streams};
use crate::error::Fault;
use crate::header::status;
use crate::header::types::{
    RING_EV_GONE, RING_EV_REQUEST, RING_FIELD_KEY, RING_FIELD_PARTITION, RING_FIELD_ROUTE,
};
use crate::node::Handle;
use crate::node::operations::{Cancel, Cancelled, Effect, Policy, Ticket};
use crate::queue::{Added, Event, Queue, Source, Taken};
use crate::sys::sync::lock;

#[derive(Debug)]
pub(crate) struct HandlerSpec {
    /// `None` stands for all routes without a handler.
    pub(crate) route: Option<String>,
    /// The maximum number of requests in the queue.
    pub(crate) places: usize,
}

/// A response, and the request that it answers.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) session: u64,
    pub(crate) result: Result<Parts, HandlerError>,
}

/// A handler.
struct Route {
    id: u64,
    tag: u64,
    queue: Arc<Queue>,
    name: Option<String>,
    /// A weak reference, because the node's route table holds this handler.
    handle: Weak<Handle>,
    places: Arc<Semaphore>,
    /// Whether the handler is closed. The lock is held while a request is queued, so that no
    /// request is queued after the close.
    is_closed: Mutex<bool>,
}

/// Adds a handler.
pub(crate) fn begin(handle: &Arc<Handle>, ticket: Ticket, spec: HandlerSpec) -> Result<u64, Fault> {
    if handle.node.is_shared() {
        return Err(Fault::invalid(libring::raw::HANDLES_WHILE_SHARED));
    }
    let (queue, tag) = (ticket.required_queue()?, ticket.tag);
    handle.start(ticket, Policy::lasting(Effect::None), |id| {
        let route = Arc::new(Route {
            id,
            tag,
            queue,
            name: spec.route,
            handle: Arc::downgrade(handle),
            places: Arc::new(Semaphore::new(spec.places)),
            is_closed: Mutex::new(false),
        });
        let serving = Arc::clone(&route);
        let serve = move |mut incoming| {
            let (handle, mut handed) = (Weak::clone(&serving.handle), None);
            if let Some(handle) = handle.upgrade() {
                handle.safely(|| handed = serving.hand_out(&handle, &mut incoming));
            }
            async move {
                let served = Handle::task(handle, await_answer(handed, incoming)).await;
                // After a panic the node halts, so the caller never gets this error, and the
                // request's outcome stays unknown.
                served.unwrap_or_else(|| Err(given_up()))
            }
        };
        handle.node.handle_as_errands(route.name.as_deref(), serve)?;
        Ok(route)
    })
}

/// Declares that all handlers are added.
pub(crate) fn serve(handle: &Handle, ticket: Ticket) -> u64 {
    handle.node.serve();
    ticket.succeed()
}

pub(crate) fn drain(handle: &Handle, ticket: Ticket) -> u64 {
    handle.drain();
    ticket.succeed()
}

impl Cancel for Route {
    /// Stops delivering requests and drops the undrained ones. If another thread has closed the
    /// handler, that thread ends the operation.
    fn cancel(&self) -> Cancelled {
        if std::mem::replace(&mut *lock(&self.is_closed), true) {
            return Cancelled::TooLate;
        }
        if let Some(handle) = self.handle.upgrade() {
            handle.node.unhandle(self.name.as_deref());
            handle.pending.drop_requests(|it| it.route == self.id && it.is_waiting());
        }
        Cancelled::Now
    }
}

impl Route {
    /// Queues a request for the host. Returns `None` if the handler is closed.
    fn hand_out(&self, handle: &Arc<Handle>, incoming: &mut Incoming) -> Option<Handed> {
        #[cfg(feature = "test-ops")]
        assert_ne!(incoming.route(), TEST_PANIC_ROUTE, "a test asked for a panic in dispatch");
        let streams = incoming.streams().to_vec();
        let id = handle.operations.ids().new_session(streams.len());
        let mut opened = Vec::with_capacity(streams.len());
        for (id, (name, way)) in (id + 1..).zip(&streams) {
            let end = End { id, tag: self.tag, writes_up: false };
            let (reads, writes) = (*way != Way::Down, *way != Way::Up);
            let reader = if reads { incoming.reader(name) } else { None };
            let writer = if writes { incoming.writer(name) } else { None };
            opened.push(open_stream(handle, end, &self.queue, reader, writer));
        }
        let (answer, answered) = oneshot::channel();
        let head = RequestHead::of(incoming, streams);
        let session = Arc::new(Session {
            id,
            tag: self.tag,
            route: self.id,
            attempt: incoming.attempt(),
            places: Arc::clone(&self.places),
            queue: Arc::clone(&self.queue),
            handle: Weak::clone(&self.handle),
            streams: opened,
            is_gone: AtomicBool::new(false),
            state: Mutex::new(State { shown: Shown::No(Box::new(head)), answer: Some(answer) }),
        });
        let is_closed = lock(&self.is_closed);
        // Check under the lock of the sessions, so that a concurrent drain either finds the request
        // or is seen here. No other member would get a one-way request.
        let mut sessions = lock(&handle.pending.sessions);
        let is_passed_on = handle.draining.load(Ordering::SeqCst) && !incoming.is_one_way();
        if *is_closed || is_passed_on || handle.operations.is_closing() {
            drop((sessions, is_closed));
            session.abandon();
            return None;
        }
        sessions.open.insert(id, Arc::clone(&session));
        drop(sessions);
        let added = self.queue.line.push(Arc::clone(&session), &self.queue);
        drop(is_closed);
        self.queue.announce(added);
        if added == Added::Dropped {
            lock(&handle.pending.sessions).open.remove(&id);
            session.abandon();
            return None;
        }
        Some((Expiry(session), answered))
    }
}

/// A delivered request, and the channel for its response.
type Handed = (Expiry, oneshot::Receiver<Answer>);

async fn await_answer(
    handed: Option<Handed>,
    mut incoming: Incoming,
) -> Result<Response, HandlerError> {
    let Some((expiry, mut answered)) = handed else {
        incoming.decline();
        return Err(given_up());
    };
    let answer = tokio::select! {
        biased;
        answer = &mut answered => answer,
        () = incoming.cancelled() => {
            if !expiry.0.emit_gone() {
                return Err(given_up());
            }
            answered.await
        }
    };
    if answer.is_err() && matches!(lock(&expiry.0.state).shown, Shown::Never) {
        incoming.decline();
    }
    answer.map_err(|_| given_up())?.give(&mut incoming)
}

/// A delivered request.
pub(crate) struct Session {
    id: u64,
    tag: u64,
    /// The id of the handler's RING_OP_HANDLE operation.
    route: u64,
    attempt: u32,
    /// Limits the number of the handler's events in the queue, with one permit per place.
    places: Arc<Semaphore>,
    queue: Arc<Queue>,
    handle: Weak<Handle>,
    streams: Vec<Arc<Stream>>,
    /// Whether the caller no longer waits.
    is_gone: AtomicBool,
    state: Mutex<State>,
}

struct State {
    shown: Shown,
    /// The channel to the task; `None` once no response is expected.
    answer: Option<oneshot::Sender<Answer>>,
}

/// Whether the host has received a request.
enum Shown {
    /// The request is waiting, and its event has no content yet.
    No(Box<RequestHead>),
    /// The request's event is complete, but the host has not taken it yet.
    Made,
    Yes,
    /// The request ended before the host received it.
    Never,
    /// The request ended while the host was draining its event, so the host must be sent
    /// RING_EV_GONE.
    Missed,
}

impl Shown {
    /// Withdraws the request unless the host has received it. Returns true if the request was
    /// withdrawn.
    fn take_back(&mut self) -> bool {
        match self {
            Self::No(_) | Self::Made => {
                *self = Self::Never;
                true
            }
            Self::Yes | Self::Never | Self::Missed => false,
        }
    }
}

/// The content of a request.
pub(crate) struct RequestHead {
    route: String,
    target: Option<(u32, Bytes)>,
    headers: Vec<(String, Bytes)>,
    streams: Vec<(String, Way)>,
    name: libring::RequestName,
    deadline: Option<Instant>,
    one_way: bool,
    body: Bytes,
}

impl RequestHead {
    fn of(incoming: &Incoming, streams: Vec<(String, Way)>) -> Self {
        let key = incoming.key().map(|key| (RING_FIELD_KEY, key.clone()));
        let partition = || {
            let name = incoming.partition_name()?;
            Some((RING_FIELD_PARTITION, Bytes::copy_from_slice(name.as_bytes())))
        };
        Self {
            route: incoming.route().to_owned(),
            target: key.or_else(partition),
            headers: incoming.headers().to_vec(),
            streams,
            name: incoming.id(),
            deadline: embedding::now().checked_add(incoming.time_left()),
            one_way: incoming.is_one_way(),
            body: incoming.body().clone(),
        }
    }

    /// A request of a sans-IO member, whose deadline is on the host's clock.
    pub(crate) fn of_core(handle: request::Handle) -> Self {
        let request::Handle { id: name, target, one_way, route, headers, body, streams, .. } =
            handle;
        let target = match target {
            request::Target::Key(key) => Some((RING_FIELD_KEY, key)),
            request::Target::Partition(name) => Some((RING_FIELD_PARTITION, name)),
            request::Target::Member(_) => None,
        };
        Self { route, target, headers, streams, name, deadline: None, one_way, body }
    }

    /// The data of the request's event, and the offset of its body.
    pub(crate) fn encode(self, id: u64, left: Option<Duration>) -> (Bytes, u64) {
        let mut fields = Fields::default();
        fields.bytes(RING_FIELD_ROUTE, self.route.as_bytes());
        if let Some((kind, target)) = &self.target {
            fields.bytes(*kind, target);
        }
        for (name, value) in &self.headers {
            fields.header(name, value);
        }
        for (stream, (name, way)) in (id + 1..).zip(&self.streams) {
            fields.stream(name, stream, ways(*way));
        }
        fields.request(self.name.caller.0, self.name.boot.0, self.name.number);
        let left = left.and_then(|left| u64::try_from(left.as_nanos()).ok());
        fields.time_left(left.unwrap_or(u64::MAX));
        if self.one_way {
            fields.one_way();
        }
        fields.with_body(self.body)
    }
}

impl Session {
    pub(crate) fn queue(&self) -> &Arc<Queue> {
        &self.queue
    }

    /// Whether the caller still waits.
    pub(crate) fn is_awaited(&self) -> bool {
        !self.is_gone.load(Ordering::SeqCst)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(lock(&self.state).shown, Shown::No(_) | Shown::Made)
    }

    /// Creates the request's event. While queued, the event occupies one of the handler's places,
    /// even after the request has ended. Returns `None` if all places are taken.
    pub(crate) fn event(self: &Arc<Self>) -> Option<Event> {
        let place = Arc::clone(&self.places).try_acquire_owned().ok()?;
        Some(Event {
            tag: self.tag,
            id: self.id,
            kind: RING_EV_REQUEST,
            b: u64::from(self.attempt),
            source: Some(Arc::new(Placed { session: Arc::clone(self), _place: place })),
            then: Some(Arc::<Self>::clone(self)),
            ..Event::default()
        })
    }

    /// Drops the request, so that its caller gets an error. Call it only after removing the request
    /// from `Sessions::open`.
    pub(crate) fn abandon(&self) {
        let mut state = lock(&self.state);
        let was_waiting = state.shown.take_back();
        let answer = state.answer.take();
        drop(state);
        if was_waiting {
            self.reset_streams(); // the host never learned their ids
        }
        drop(answer);
    }

    /// Returns the channel for the response, unless none is expected.
    fn on_responded(&self) -> Option<oneshot::Sender<Answer>> {
        self.streams.iter().for_each(|stream| stream.reset_if_unread());
        let mut state = lock(&self.state);
        state.shown.take_back(); // in case the host responds to an undrained request
        state.answer.take()
    }

    /// Notifies the host that the caller no longer waits. Returns false if the host does not have
    /// the request.
    fn emit_gone(&self) -> bool {
        if !matches!(lock(&self.state).shown, Shown::Yes) {
            return false;
        }
        self.push_gone(0);
        true
    }

    /// Handles a task that ended without a response.
    fn on_late(&self) {
        let Some(handle) = self.handle.upgrade() else { return };
        let mut sessions = lock(&handle.pending.sessions);
        if sessions.open.remove(&self.id).is_none() {
            return; // the request was already answered or dropped
        }
        let was_waiting = {
            let mut state = lock(&self.state);
            state.answer = None;
            state.shown.take_back()
        };
        if !was_waiting {
            // Record the request as late under the same lock, so that a concurrent response finds
            // the request in either `open` or `late`.
            sessions.is_late(self.id);
        }
        drop(sessions);
        if was_waiting {
            self.reset_streams();
        } else {
            self.push_gone(1);
        }
    }

    fn reset_streams(&self) {
        for stream in &self.streams {
            stream.reset(true, true);
        }
    }

    /// Pushes GONE, unless the node is closing: the host is done with requests then, and no event
    /// may follow CLOSED.
    fn push_gone(&self, a: u64) {
        self.is_gone.store(true, Ordering::SeqCst);
        let is_open = |handle: Arc<Handle>| !handle.operations.is_closing();
        if self.handle.upgrade().is_some_and(is_open) {
            let (tag, id, kind) = (self.tag, self.id, RING_EV_GONE);
            self.queue.push(Event { tag, id, kind, a, ..Event::default() });
        }
    }
}

/// A delivered request, as the queue holds it.
struct Placed {
    session: Arc<Session>,
    _place: OwnedSemaphorePermit,
}

impl Source for Placed {
    fn fill(&self, event: &mut Event) -> bool {
        let mut state = lock(&self.session.state);
        let head = match std::mem::replace(&mut state.shown, Shown::Made) {
            Shown::No(head) => head,
            Shown::Made => return true,
            ended @ (Shown::Yes | Shown::Never | Shown::Missed) => {
                state.shown = ended;
                return false;
            }
        };
        let left = head.deadline.map(|at| at.saturating_duration_since(embedding::now()));
        (event.data, event.a) = head.encode(self.session.id, left);
        true
    }

    fn on_shown(&self) {
        let mut state = lock(&self.session.state);
        let made = matches!(state.shown, Shown::Made);
        state.shown = if made { Shown::Yes } else { Shown::Missed };
    }
}

impl Taken for Session {
    fn on_taken(self: Arc<Self>) {
        let Some(handle) = self.handle.upgrade() else { return };
        handle.safely(|| {
            self.streams.iter().for_each(|stream| stream.start());
            let was_missed = matches!(lock(&self.state).shown, Shown::Missed);
            if was_missed {
                lock(&handle.pending.sessions).is_late(self.id);
                self.push_gone(1);
            }
        });
    }
}

/// A guard that the task of a delivered request holds. If the guard is dropped before the host has
/// responded, the request expires.
struct Expiry(Arc<Session>);

impl Drop for Expiry {
    fn drop(&mut self) {
        if let Some(handle) = self.0.handle.upgrade() {
            handle.safely(|| self.0.on_late());
        }
    }
}

/// A response on its way to the task. If it is dropped undelivered, the caller is no longer
/// waiting, and the RING_OP_RESPOND operation ends with RING_CANCELLED.
struct Answer {
    handle: Weak<Handle>,
    queue: Option<Arc<Queue>>,
    id: u64,
    tag: u64,
    result: Option<Result<Parts, HandlerError>>,
}

impl Answer {
    /// Passes the response to the runtime. The RING_OP_RESPOND operation ends only when core has
    /// the response. From then on, the response is sent even if the node closes, and core owns the
    /// streams that the response adds.
    fn give(mut self, incoming: &mut Incoming) -> Result<Response, HandlerError> {
        let (result, handle) = (self.result.take(), self.handle.upgrade());
        let (Some(result), Some(handle)) = (result, handle) else { return Err(given_up()) };
        if incoming.is_cancelled() {
            return Err(given_up()); // dropping `self` cancels the operation
        }
        let mut opened = Vec::new();
        let answer = result.map(|Parts { headers, body, streams }| {
            if let Some(queue) = &self.queue {
                for (id, (name, way)) in (self.id + 1..).zip(&streams) {
                    let end = End { id, tag: self.tag, writes_up: false };
                    let (reader, writer) = incoming.add_stream(name, *way);
                    opened.push(Stream::new(&handle, end, queue, reader, writer));
                }
            }
            let mut response = Response::new(body);
            response.headers = headers;
            response
        });
        incoming.on_answered(move |is_given| self.given(&opened, is_given));
        answer
    }

    /// Ends the operation. Called once core has received the response, or can no longer receive it.
    fn given(self, opened: &[Arc<Stream>], is_given: bool) {
        let Some(handle) = self.handle.upgrade() else { return };
        handle.safely(|| {
            if !is_given {
                let closed = RequestFailure::Closed { maybe: false };
                handle.operations.fail(self.id, &handle.fault(Error::Request(closed)));
                return;
            }
            opened.iter().for_each(|stream| handle.pending.add_stream(stream));
            handle.operations.end(self.id, Ticket::done);
            opened.iter().for_each(|stream| stream.start());
        });
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        if let Some(handle) = self.handle.upgrade() {
            handle.safely(|| {
                handle.operations.fail(self.id, &Fault::cancelled());
            });
        }
    }
}

/// Responds to a request. The ids of the streams that the response adds follow the operation's id.
pub(crate) fn respond(
    handle: &Arc<Handle>,
    mut ticket: Ticket,
    Reply { session, result }: Reply,
) -> Result<u64, Fault> {
    ticket.streams = result.as_ref().map_or(0, |parts| parts.streams.len());
    let (queue, tag) = (queue_for_streams(&ticket, ticket.streams > 0)?, ticket.tag);
    handle.start(ticket, Policy::short(Effect::None).unlimited(), |id| {
        let session = take_session(handle, session)?;
        let answer =
            Answer { handle: Arc::downgrade(handle), queue, id, tag, result: Some(result) };
        // If the request has expired, or its task is gone, dropping the response ends the
        // operation.
        if let Some(sender) = session.and_then(|session| session.on_responded()) {
            handle.node.wake_errand(move || drop(sender.send(answer)));
        }
        Ok(Arc::new(Responding))
    })
}

/// Removes a delivered request. Returns `None` if it has expired.
fn take_session(handle: &Handle, id: u64) -> Result<Option<Arc<Session>>, Fault> {
    let mut sessions = lock(&handle.pending.sessions);
    let found = sessions.open.remove(&id);
    if found.is_some() || sessions.late.remove(&id) {
        Ok(found)
    } else if handle.operations.ids().was_session(id) {
        let text = "the host or the library has already responded to the request";
        Err(Fault::new(status::RING_MISUSE, text))
    } else {
        Err(Fault::invalid("target: no such request"))
    }
}

/// A response cannot be taken back.
struct Responding;

impl Cancel for Responding {
    fn cancel(&self) -> Cancelled {
        Cancelled::TooLate
    }

    fn stopped(&self, ticket: &Ticket) -> Option<Event> {
        Some(ticket.failed(&Fault::cancelled()))
    }
}

fn given_up() -> HandlerError {
    let text = "the host dropped the request: its handler, its queue or its node is closing";
    HandlerError::new(HandlerError::DROPPED, text)
}

/// A route that panics when a request for it is delivered.
#[cfg(feature = "test-ops")]
const TEST_PANIC_ROUTE: &str = "test-panic";

#[cfg(test)]
mod tests;

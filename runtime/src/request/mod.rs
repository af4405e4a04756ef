//! Requests to the owner of a key, to a member, or to the leader of a partition, and the handlers
//! that answer them.

mod handler;
mod host;
mod launch;
pub(crate) mod monitoring;
mod pending;
mod stream;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use ring_core::error::Refused;
use ring_core::ids::{MemberId, RequestId};
use ring_core::request::{self as core, Failure, Kind, Side, StreamId, Target, Way};
use tokio::sync::oneshot;

use self::handler::{Executor, Handler, Routes};
pub use self::handler::{HandlerError, Incoming};
pub(crate) use self::host::RequestHost;
use self::monitoring::Trace;
pub(crate) use self::monitoring::{BACKUP, COMPACT, INFO, VERIFY, add as add_monitoring};
use self::pending::PendingRequests;
use self::stream::Open;
pub use self::stream::{StreamReader, StreamWriter};
use crate::error::Error;
use crate::error::handle::HandleError;
use crate::error::open::HANDLES_WHILE_SHARED;
use crate::error::operation::Operation;
use crate::key::IntoKey;
use crate::node::{Inner, Node};
use crate::partition::Partition;
use crate::state::Shared;
use crate::state::inbox::{Inbox, Item};
use crate::state::observer::{report_error, text};
use crate::state::request_command::{OutgoingRequest, RequestCommand};
use crate::sys::coop::on_any_executor;
use crate::sys::mailbox::PushError;
use crate::sys::world::timeline::{Bar, Verdict};

/// A request to a handler: a route with headers, a body and streams.
///
/// A request has an unknown outcome if the owner dies or the connection to it is lost. By default,
/// such a request is sent again to the key's next owner. The handler can detect a retry with
/// [`Incoming::attempt`]. A request that is marked [`once`](Request::once) or has streams fails
/// with [`Failure::OutcomeUnknown`] instead.
#[derive(Clone, Debug)]
pub struct Request {
    route: String,
    headers: Vec<(String, Bytes)>,
    body: Bytes,
    streams: Vec<(String, Way)>,
    kind: Kind,
    deadline: Option<Duration>,
}

impl Request {
    /// Creates a request with an empty body and the node's default deadline.
    #[must_use]
    pub fn new(route: impl Into<String>) -> Self {
        Self {
            route: route.into(),
            headers: Vec::new(),
            body: Bytes::new(),
            streams: Vec::new(),
            kind: Kind::Retried,
            deadline: None,
        }
    }

    /// Sets the body.
    #[must_use]
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Adds a stream that carries bytes to the handler, from the handler, or in both directions.
    #[must_use]
    pub fn stream(mut self, name: impl Into<String>, way: Way) -> Self {
        self.streams.push((name.into(), way));
        self
    }

    /// Requires that the request is handled at most once.
    #[must_use]
    pub fn once(mut self) -> Self {
        self.kind = Kind::Once;
        self
    }

    /// Makes the request one-way, without a response. See [`Node::fire`].
    #[must_use]
    pub fn one_way(mut self) -> Self {
        self.kind = Kind::OneWay;
        self
    }

    /// Sets the deadline for the response.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = Some(deadline);
        self
    }
}

/// A handler's response.
#[derive(Debug, Default)]
pub struct Response {
    /// The headers, as name-value pairs.
    pub headers: Vec<(String, Bytes)>,
    /// The body.
    pub body: Bytes,
    streams: Open,
}

impl Response {
    /// Creates a response with this body.
    #[must_use]
    pub fn new(body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::default() }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Takes the reading end of a stream of the request or the response. Returns `None` if there is
    /// no such end or it was already taken. Stream ends that are not taken are cancelled when the
    /// response is dropped.
    pub fn reader(&mut self, name: &str) -> Option<StreamReader> {
        self.streams.reader(name)
    }

    /// Takes the writing end of a stream. See [`Response::reader`].
    pub fn writer(&mut self, name: &str) -> Option<StreamWriter> {
        self.streams.writer(name)
    }

    /// Takes all remaining stream ends, with the names of their streams.
    pub fn ends(&mut self) -> Vec<(String, Option<StreamReader>, Option<StreamWriter>)> {
        self.streams.drain()
    }
}

impl<T: Into<Bytes>> From<T> for Response {
    fn from(body: T) -> Self {
        Self::new(body)
    }
}

/// A request in flight. Dropping it before the response arrives cancels it.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use libring::{Incoming, Request};
///
/// node.handle("echo", |request: Incoming| async move { Ok(request.body().clone()) })?;
///
/// // Both requests are in flight at once.
/// let first = node.call("ada", Request::new("echo").body("one"))?;
/// let second = node.call("bob", Request::new("echo").body("two"))?;
/// assert_eq!(first.response().await?.body, "one");
/// assert_eq!(second.response().await?.body, "two");
/// # Ok(node.close().await?) }
/// ```
#[must_use = "a request is cancelled when its call is dropped"]
pub struct Call {
    request: RequestId,
    operation: Operation,
    shared: Arc<Shared>,
    answer: Option<oneshot::Receiver<Result<Response, Error>>>,
    streams: Open,
    /// Set if a simulation records a timeline.
    bar: Option<Bar>,
}

impl Call {
    /// Takes the reading end of a stream. Returns `None` if there is no such end or it was already
    /// taken.
    pub fn reader(&mut self, name: &str) -> Option<StreamReader> {
        self.streams.reader(name)
    }

    /// Takes the writing end of a stream. Writes wait until the request reaches its handler. See
    /// [`Call::reader`].
    pub fn writer(&mut self, name: &str) -> Option<StreamWriter> {
        self.streams.writer(name)
    }

    /// Returns a handle that cancels the request while another task awaits its response.
    #[must_use]
    pub fn canceller(&self) -> Canceller {
        Canceller { request: self.request, inbox: Arc::clone(&self.shared.inbox) }
    }

    /// Waits for the response. Stream ends that were not taken move to the response.
    ///
    /// # Errors
    /// [`Error::Request`] describes the outcome.
    pub async fn response(mut self) -> Result<Response, Error> {
        let answer = self.answer.as_mut().expect("the receiver is taken only when the call ends");
        // A dropped sender means that the node stopped before the request reached core.
        let closed = Err(Failure::Closed { maybe: false }.into());
        let result = on_any_executor(answer).await.unwrap_or(closed);
        self.answer = None;
        match (&self.bar, &result) {
            (Some(bar), Ok(response)) => bar.report(Verdict::Ok, &text::shown(&response.body)),
            (Some(bar), Err(error)) => report_error(bar, error),
            (None, _) => {}
        }
        let mut response =
            result.inspect_err(|error| self.shared.log_failure(&self.operation, error))?;
        response.streams.extend(std::mem::take(&mut self.streams));
        Ok(response)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.answer.is_some() {
            self.shared.inbox.command(RequestCommand::Cancel(self.request));
        }
    }
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("request", &self.request).finish_non_exhaustive()
    }
}

/// Cancels a request. See [`Call::canceller`].
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use libring::errors::RequestFailure;
/// use libring::{Error, Incoming, Request};
///
/// node.handle("wait", |request: Incoming| async move {
///     request.cancelled().await;
///     Ok("too late")
/// })?;
/// let call = node.call("ada", Request::new("wait"))?;
/// call.canceller().cancel();
/// let result = call.response().await;
/// assert!(matches!(result, Err(Error::Request(RequestFailure::Cancelled { .. }))));
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone)]
pub struct Canceller {
    request: RequestId,
    inbox: Arc<Inbox>,
}

impl Canceller {
    /// Cancels the request. It fails with [`Failure::Cancelled`], which reports whether it may have
    /// been handled. If the request has already ended, this ends its streams.
    pub fn cancel(&self) {
        self.inbox.command(RequestCommand::Cancel(self.request));
    }
}

impl fmt::Debug for Canceller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Canceller").field("request", &self.request).finish_non_exhaustive()
    }
}

/// Requests. Each request ends within its deadline. After an error, [`Error::is_outcome_unknown`]
/// reports whether the request may have been handled. A request that this node handles itself
/// behaves exactly like a remote one.
///
/// The hash ring is not a lock: while a change propagates, two members may handle requests for the
/// same key or partition. For mutual exclusion, use [`Node::transact`], or a lock with
/// [`Transaction::expect_held`](crate::Transaction::expect_held).
impl Node {
    /// Sends a request to the owner of a key and waits for the response.
    ///
    /// # Errors
    /// [`Error::Refused`] if the request was not accepted. Otherwise [`Error::Request`] describes
    /// the outcome.
    pub async fn request<M>(
        &self,
        key: impl IntoKey<M>,
        request: Request,
    ) -> Result<Response, Error> {
        self.call(key, request)?.response().await
    }

    /// Starts a request to the owner of a key. Use this for requests with streams, which can be
    /// written and read before the response arrives.
    ///
    /// # Errors
    /// [`Error::Refused`] if the request was not accepted. It then has no effect.
    pub fn call<M>(&self, key: impl IntoKey<M>, request: Request) -> Result<Call, Error> {
        self.inner.requests.call_handler(Target::Key(key.into_key()), request)
    }

    /// Sends a request to a member, which may be this one, and waits for the response.
    ///
    /// # Errors
    /// The same as [`Node::request`].
    pub async fn request_to(&self, member: MemberId, request: Request) -> Result<Response, Error> {
        self.call_member(member, request)?.response().await
    }

    /// Starts a request to a member. See [`Node::call`].
    ///
    /// # Errors
    /// [`Error::Refused`] if the request was not accepted. It then has no effect.
    pub fn call_member(&self, member: MemberId, request: Request) -> Result<Call, Error> {
        self.inner.requests.call_member(member, request)
    }

    /// Sends a one-way request to the owner of a key, and resolves when the request is handed to
    /// the connection. The request is handled at most once, without confirmation, and does not
    /// count towards the limit of requests in flight.
    ///
    /// # Errors
    /// [`Error::Refused`] if the request was not accepted, [`Error::Request`] if it was not sent.
    pub async fn fire<M>(&self, key: impl IntoKey<M>, request: Request) -> Result<(), Error> {
        self.call(key, request.one_way())?.response().await?;
        Ok(())
    }

    /// Registers the handler for requests to `route` that reach this node.
    ///
    /// The handler runs on the tokio runtime from which this method is called. If the caller has no
    /// runtime, the handler runs on the node's own runtime and must not block. If the caller has a
    /// current-thread runtime, whose tasks run only during `block_on`, the node starts a thread for
    /// handlers. Keep the runtime alive as long as the node: once the runtime is dropped, requests
    /// fail with [`HandlerError::DROPPED`].
    ///
    /// A handler that panics responds with [`HandlerError::PANICKED`]. A handler that is still
    /// running at the caller's deadline is dropped.
    ///
    /// The handler's captured state lives as long as the node. Use [`Incoming::node`] instead of
    /// capturing a clone of the node, which would keep the node open forever.
    ///
    /// # Errors
    /// [`HandleError`] if the route is invalid or already has a handler, or if the node is shared.
    pub fn handle<F, A, R>(&self, route: &str, handler: F) -> Result<(), HandleError>
    where
        F: Fn(Incoming) -> A + Send + Sync + 'static,
        A: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: Into<Response> + 'static,
    {
        self.add_handler(Some(route), Handler::new(handler, self.inner.executor()))
    }

    /// Registers the fallback handler for all routes that have no handler of their own. It never
    /// receives requests for the built-in `monitoring/…` routes.
    ///
    /// # Errors
    /// [`HandleError::Taken`] if a fallback handler is already registered.
    #[doc(alias = "fallback")]
    pub fn handle_rest<F, A, R>(&self, handler: F) -> Result<(), HandleError>
    where
        F: Fn(Incoming) -> A + Send + Sync + 'static,
        A: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: Into<Response> + 'static,
    {
        self.add_handler(None, Handler::new(handler, self.inner.executor()))
    }

    /// Like [`Node::handle`] (or [`Node::handle_rest`] if `route` is `None`), but calls `handler`
    /// for one request at a time, in arrival order across all such routes. The futures that it
    /// returns run concurrently. Except for retries, requests from one node arrive in the order in
    /// which they were started.
    ///
    /// The whole node waits while `handler` runs: it must return its future without blocking.
    ///
    /// # Errors
    /// The same as [`Node::handle`].
    pub fn handle_in_order<F, A, R>(
        &self,
        route: Option<&str>,
        handler: F,
    ) -> Result<(), HandleError>
    where
        F: Fn(Incoming) -> A + Send + Sync + 'static,
        A: Future<Output = Result<R, HandlerError>> + Send + 'static,
        R: Into<Response> + 'static,
    {
        self.add_handler(route, Handler::new(handler, self.inner.executor()).in_order())
    }

    /// Like [`Node::handle_in_order`], but the handler's future needs no task: each thread that
    /// wakes it polls it. It must not block or use timers.
    ///
    /// # Errors
    /// The same as [`Node::handle`].
    #[doc(hidden)]
    pub fn handle_as_errands<F, A>(
        &self,
        route: Option<&str>,
        handler: F,
    ) -> Result<(), HandleError>
    where
        F: Fn(Incoming) -> A + Send + Sync + 'static,
        A: Future<Output = Result<Response, HandlerError>> + Send + 'static,
    {
        let is_simulated = self.inner.shared.lane.is_some();
        let executor = if is_simulated { self.inner.executor().into() } else { Executor::Wakers };
        self.add_handler(route, Handler::new(handler, executor).in_order())
    }

    /// Declares that all handlers are registered. From now on, a request without a handler fails
    /// with [`RequestFailure::NoRoute`](crate::errors::RequestFailure::NoRoute). Only a node opened
    /// with [`Options::hold_requests`](crate::Options::hold_requests) needs this call.
    pub fn serve(&self) {
        self.inner.requests.routes.serve();
    }

    /// Removes the handler of a route, or the fallback handler if `route` is `None`. Requests in
    /// progress continue. Returns false if there was no such handler.
    pub fn unhandle(&self, route: Option<&str>) -> bool {
        self.inner.requests.routes.remove(route)
    }

    fn add_handler(&self, route: Option<&str>, handler: Handler) -> Result<(), HandleError> {
        if self.is_shared() {
            self.inner.shared.logger.run(|| tracing::error!("{HANDLES_WHILE_SHARED}"));
            return Err(HandleError::Taken);
        }
        self.inner.requests.routes.add(route, handler)
    }
}

impl Partition {
    /// Sends a request to the leader of the partition's shard, so that the handler runs next to the
    /// data, and waits for the response. See [`Incoming::partition`].
    ///
    /// This gives no mutual exclusion: a handler keeps running after its member has lost the
    /// leadership.
    ///
    /// # Errors
    /// The same as [`Node::request`].
    pub async fn request(&self, request: Request) -> Result<Response, Error> {
        self.begin(request)?.response().await
    }

    /// Starts a request to the leader of the partition's shard. See [`Node::call`].
    ///
    /// # Errors
    /// [`Error::Refused`] if the request was not accepted. It then has no effect.
    pub fn begin(&self, request: Request) -> Result<Call, Error> {
        let deadline = request.deadline.or(Some(self.deadline()));
        let target = Target::Partition(Bytes::copy_from_slice(self.name().as_bytes()));
        self.requests().call_handler(target, Request { deadline, ..request })
    }
}

/// The request state that is kept outside core: the callers of outgoing requests and the handlers
/// of incoming ones.
pub(crate) struct Requests {
    shared: Arc<Shared>,
    pending: PendingRequests,
    next: AtomicU64,
    routes: Routes,
    trace: Trace,
    /// The node, set once its handle exists.
    inner: OnceLock<Weak<Inner>>,
}

impl Requests {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let routes = Routes::new(shared.options.hold_requests);
        Self {
            shared,
            pending: PendingRequests::default(),
            next: AtomicU64::new(1),
            routes,
            trace: Trace::default(),
            inner: OnceLock::new(),
        }
    }

    /// Makes the node available to handlers.
    pub(crate) fn hand_out(&self, inner: &Arc<Inner>) {
        self.inner.get_or_init(|| Arc::downgrade(inner));
    }

    /// The node, unless it is being dropped.
    fn node(&self) -> Option<Node> {
        self.inner.get()?.upgrade().map(Node::of)
    }

    /// Whether no outgoing request is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Fails the requests that were overdue at the time `checked`. See [`PendingRequests`].
    pub(crate) fn fail_overdue(&self, checked: ring_core::time::Instant) {
        self.pending.fail_overdue(checked);
    }

    /// See [`Node::call_member`].
    pub(crate) fn call_member(&self, member: MemberId, request: Request) -> Result<Call, Error> {
        self.call_handler(Target::Member(member), request)
    }

    fn call_handler(&self, target: Target, request: Request) -> Result<Call, Error> {
        let inbox = &self.shared.inbox;
        let Request { route, headers, body, streams, kind, deadline } = request;
        let operation = Operation::on("request to route", &route);
        let lane = self.shared.lane.as_ref().filter(|_| self.shared.calls.observer.is_some());
        let bar = lane.and_then(|lane| {
            lane.record_call(&operation.to_string(), &text::request(&target, &body))
        });
        let number = RequestId(self.next.fetch_add(1, Ordering::Relaxed));
        let mut open = Open::default();
        let mut ends = Vec::with_capacity(streams.len());
        for (index, (name, way)) in (0..).zip(&streams) {
            let stream = StreamId { side: Side::Caller(number), index };
            ends.push((stream, open.add(inbox, stream, name, *way, Way::Up)));
        }
        let held =
            route.len() + body.len() + headers.iter().map(|h| h.0.len() + h.1.len()).sum::<usize>();
        let deadline =
            self.shared.clock.instant() + deadline.unwrap_or(self.shared.options.deadline);
        let (receiver, others) = self.pending.begin(number, deadline);
        if others == 0 {
            self.shared.calls.began.notify_one();
        }
        let what = core::Request { target, kind, route, headers, body, streams, deadline };
        let outgoing = OutgoingRequest { request: number, what, ends };
        let item = Item::RequestCommand(RequestCommand::Ask(Box::new(outgoing)));
        let put = inbox.put_call_if_room(item, held + ITEM_BYTES, others);
        if let Err(error) = put {
            drop(self.pending.end(number));
            let error = match error {
                PushError::Full { limit } => {
                    Refused::Full { what: "the core's inbox", limit }.into()
                }
                PushError::Closed => Failure::Closed { maybe: false }.into(),
            };
            bar.iter().for_each(|bar| report_error(bar, &error));
            return Err(error);
        }
        let shared = Arc::clone(&self.shared);
        Ok(Call { request: number, operation, shared, answer: Some(receiver), streams: open, bar })
    }
}

/// The overhead charged for a queued request, in addition to its payload.
const ITEM_BYTES: usize = 512;

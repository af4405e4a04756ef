//! Outgoing requests, and waits for a change of a key's owner (*tracking*). This module converts
//! the runtime's futures to events.
//!
//! | module | contents |
//! |---|---|
//! | `handler` | handlers, and the incoming requests that the host program holds |
//! | `stream` | the ends of streams |
//! | `fields` | the fields of requests and responses in events |

pub(crate) mod fields;
pub(crate) mod handler;
pub(crate) mod stream;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use libring::errors::RequestFailure;
use libring::{
    Error, Failure, MemberId, Refused, Request, Response, StreamReader, StreamWriter, Tracked, Way,
};
use ring_core::node::Awaited;
use tokio::sync::oneshot;

use self::fields::Fields;
use self::stream::{End, Stream};
use crate::error::Fault;
use crate::header::status;
use crate::header::types::{RING_DOWN, RING_EV_DONE, RING_EV_NEXT, RING_UP};
use crate::node::Handle;
use crate::node::event::failed;
use crate::node::pending::{Entry, OpKind};
use crate::queue::sink::{Sink, Target};
use crate::queue::{Event, Queue, Taken};
use crate::sys::sync::lock;

/// An outgoing request.
#[derive(Debug)]
pub(crate) struct OutgoingRequest {
    pub(crate) to: To,
    pub(crate) route: String,
    pub(crate) parts: Parts,
    pub(crate) once: bool,
    pub(crate) one_way: bool,
    /// Whether it accepts the streams that the response adds.
    pub(crate) takes_streams: bool,
}

/// The target of a request.
#[derive(Debug)]
pub(crate) enum To {
    Owner(Bytes),
    /// `None` is this member.
    Member(Option<MemberId>),
    /// The leader of the operation's partition.
    Leader,
}

/// The parts common to requests and responses.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    pub(crate) headers: Vec<(String, Bytes)>,
    pub(crate) body: Bytes,
    pub(crate) streams: Vec<(String, Way)>,
}

/// An operation that a task must complete. If the task is dropped, this guard ends the operation.
struct Owed {
    handle: Weak<Handle>,
    id: u64,
    is_emitted: bool,
}

impl Owed {
    fn new(handle: &Arc<Handle>, id: u64) -> Self {
        Self { handle: Arc::downgrade(handle), id, is_emitted: false }
    }

    fn answered(mut self, result: Result<Response, Error>) {
        self.is_emitted = true;
        if let Some(handle) = self.handle.upgrade() {
            handle.safely(|| handle.on_response(self.id, result));
        }
    }

    fn ended(mut self, result: Result<u64, Error>) {
        self.is_emitted = true;
        if let Some(handle) = self.handle.upgrade() {
            handle.safely(|| {
                handle.end_op(self.id, result.map_err(|error| handle.fault(error)));
            });
        }
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        if self.is_emitted {
            return;
        }
        if let Some(handle) = self.handle.upgrade() {
            let closed = Error::Request(RequestFailure::Closed { maybe: true });
            handle.safely(|| {
                handle.end_op(self.id, Err(handle.fault(closed)));
            });
        }
    }
}

impl Handle {
    /// Begins a request. The ids of its streams follow the request's id.
    pub(crate) fn begin_request(
        self: &Arc<Self>,
        (tag, partition, timeout): (u64, &str, Option<Duration>),
        outgoing: OutgoingRequest,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let OutgoingRequest { to, route, parts, once, one_way, takes_streams } = outgoing;
        let Parts { headers, body, streams } = parts;
        let queue = match &sink.target {
            Target::Queue(queue) => Some(Arc::clone(queue)),
            Target::Call(_) if streams.is_empty() && !takes_streams => None,
            Target::Call(_) => {
                return Err(Fault::invalid("streams need a queue: ring_submit()"));
            }
        };
        if !one_way {
            self.pending.check_requests(self.requests_max)?;
        }
        let mut request = Request::new(route).body(body);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        for (name, way) in &streams {
            request = request.stream(name.clone(), *way);
        }
        request = if once { request.once() } else { request };
        request = if one_way { request.one_way() } else { request };
        request = match timeout {
            Some(timeout) => request.deadline(timeout),
            None => request,
        };
        let begun = match to {
            To::Owner(key) => self.node.call(key, request),
            To::Member(member) => {
                let member = member.unwrap_or_else(|| self.node.whoami());
                self.node.call_member(member, request)
            }
            To::Leader => self.node.partition(partition).begin(request),
        };
        let mut call = begun.map_err(|error| self.fault(error))?;
        let id = self.pending.new_op(streams.len());
        let mut opened = Vec::with_capacity(streams.len());
        if let Some(queue) = queue {
            for (id, (name, way)) in (id + 1..).zip(&streams) {
                let end = End { id, tag, writes_up: true };
                let (reads, writes) = (*way != Way::Up, *way != Way::Down);
                let reader = if reads { call.reader(name) } else { None };
                let writer = if writes { call.writer(name) } else { None };
                opened.push(self.open_stream(end, &queue, reader, writer));
            }
        }
        self.pending.add_op(
            id,
            Entry { tag, sink, op_kind: OpKind::Request(call.canceller(), takes_streams) },
        );
        let owed = Owed::new(self, id);
        let answered = async move { owed.answered(call.response().await) };
        self.spawn(answered);
        for stream in opened {
            stream.start();
        }
        Ok(id)
    }

    /// Opens this node's end of a stream, without emitting events yet.
    pub(crate) fn open_stream(
        self: &Arc<Self>,
        end: End,
        queue: &Arc<Queue>,
        reader: Option<StreamReader>,
        writer: Option<StreamWriter>,
    ) -> Arc<Stream> {
        let stream = Stream::new(self, end, queue, reader, writer);
        self.pending.add_stream(&stream);
        stream
    }

    fn on_response(self: &Arc<Self>, id: u64, result: Result<Response, Error>) {
        let Some(Entry { tag, sink, op_kind }) = self.pending.take_op(id) else { return };
        let takers = if let OpKind::Request(_, true) = op_kind { Some(&sink.target) } else { None };
        let mut opened = Vec::new();
        let make = || match result {
            Ok(response) => self.response(tag, id, response, takers, &mut opened),
            Err(Error::Request(RequestFailure::Handler { code, text })) => {
                handler_error(tag, id, code, text)
            }
            Err(error) => failed(tag, id, &self.fault(error)),
        };
        let made = catch_unwind(AssertUnwindSafe(make));
        let event = made.unwrap_or_else(|panic| self.event_of_panic(tag, id, panic));
        self.emit_end(&sink, event);
        for stream in opened {
            stream.start();
        }
    }

    fn response(
        self: &Arc<Self>,
        tag: u64,
        id: u64,
        mut response: Response,
        takers: Option<&Target>,
        opened: &mut Vec<Arc<Stream>>,
    ) -> Event {
        let mut fields = Fields::default();
        for (name, value) in &response.headers {
            fields.header(name, value);
        }
        // Open the response's streams only if the caller accepts them, because a handler may add
        // any number of streams. Otherwise they are reset.
        if let Some(Target::Queue(queue)) = takers {
            for (name, reader, writer) in response.ends() {
                let stream = self.pending.new_stream();
                let down = if reader.is_some() { RING_DOWN } else { 0 };
                let up = if writer.is_some() { RING_UP } else { 0 };
                fields.stream(&name, stream, down | up);
                let end = End { id: stream, tag, writes_up: true };
                opened.push(self.open_stream(end, queue, reader, writer));
            }
        }
        let (data, a) = fields.with_body(response.body);
        Event { tag, id, kind: RING_EV_DONE, a, data, ..Event::default() }
    }

    /// Adds an address to dial.
    pub(crate) fn begin_join(
        self: &Arc<Self>,
        about: (u64, Option<Duration>),
        address: String,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let node = self.node.clone();
        let joined = async move { node.join([address]).await.map(|()| Bytes::new()) };
        self.begin_task(about, sink, true, joined)
    }

    /// Collects the node's metrics in the Prometheus format.
    pub(crate) fn begin_metrics(
        self: &Arc<Self>,
        about: (u64, Option<Duration>),
        sink: Sink,
    ) -> Result<u64, Fault> {
        let node = self.node.clone();
        let measured = async move { Ok(node.metrics_text().await?.into()) };
        self.begin_task(about, sink, false, measured)
    }

    /// Starts a short task, which completes as soon as the node processes its inputs. `changes` is
    /// true if the task changes state.
    pub(crate) fn begin_task(
        self: &Arc<Self>,
        (tag, timeout): (u64, Option<Duration>),
        sink: Sink,
        changes: bool,
        task: impl Future<Output = Result<Bytes, Error>> + Send + 'static,
    ) -> Result<u64, Fault> {
        self.begin_counting((tag, timeout), sink, changes, async { Ok((0, task.await?)) })
    }

    /// Like `begin_task`, for a task that also returns a number. The completion event carries that
    /// number in its field `a`.
    pub(crate) fn begin_counting(
        self: &Arc<Self>,
        (tag, timeout): (u64, Option<Duration>),
        sink: Sink,
        changes: bool,
        task: impl Future<Output = Result<(u64, Bytes), Error>> + Send + 'static,
    ) -> Result<u64, Fault> {
        self.pending.check_requests(self.requests_max)?;
        let id = self.pending.new_op(0);
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Task { changes } });
        let timeout = timeout.unwrap_or(self.deadline);
        let handle = Arc::downgrade(self);
        self.spawn(async move {
            let late = if changes { Failure::OutcomeUnknown } else { Failure::Deadline };
            let result = libring::simulation::embedding::timeout(timeout, task).await;
            let result = result.unwrap_or(Err(Error::Failed(late)));
            // If the task has no result, for example because the node stops, `end_pending` emits
            // the completion.
            if let Some(handle) = handle.upgrade() {
                let result = result.map_err(|error| handle.fault(error));
                handle.end_op_with(id, result);
            }
        });
        Ok(id)
    }

    /// Starts waiting for a change of a key's owner.
    pub(crate) fn begin_track(
        self: &Arc<Self>,
        tag: u64,
        key: Bytes,
        awaited: Awaited,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let queue = sink.queue()?;
        self.pending.check_lasting(self.tracks_max)?;
        let id = self.pending.new_op(0);
        let (stop, stopped) = oneshot::channel();
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Track(stop) });
        let owed = Owed::new(self, id);
        let node = self.node.clone();
        let task = async move {
            let tracked = async {
                let mut track = match awaited {
                    Awaited::Leaving => node.track(&key).await?,
                    Awaited::LeavingOrNext => node.track_with_replica(&key).await?,
                    Awaited::Coming => node.replica(&key).await?,
                };
                let mut owner = None;
                while let Some(tracked) = track.next().await {
                    match tracked {
                        Tracked::Left { to } => owner = to,
                        Tracked::Came => owner = Some(node.whoami()),
                        Tracked::Next { new, old } => {
                            let (a, b) = (new.0, old.map_or(0, |old| old.0));
                            let event =
                                Event { tag, id, kind: RING_EV_NEXT, a, b, ..Event::default() };
                            drained(&queue, event).await;
                        }
                    }
                }
                match (owner, node.halt()) {
                    (Some(owner), _) => Ok(owner.0),
                    (None, Some(_)) => Err(Refused::Halted.into()),
                    // Tracking ended without an owner. A key that moves to this member always has
                    // an owner, so the node must have stopped.
                    (None, None) if matches!(awaited, Awaited::Coming) => {
                        Err(Error::Failed(Failure::Closed { maybe: false }))
                    }
                    (None, None) => Ok(0),
                }
            };
            tokio::select! {
                biased;
                _ = stopped => {}
                result = tracked => owed.ended(result),
            }
        };
        self.spawn(task);
        if self.closing.load(Ordering::SeqCst) {
            self.cancel_pending(id); // a concurrent close may have missed this operation
        }
        Ok(id)
    }
}

/// The DONE of a request whose handler has failed.
pub(crate) fn handler_error(tag: u64, id: u64, code: u32, text: String) -> Event {
    Event { a: code.into(), ..failed(tag, id, &Fault::new(status::RING_HANDLER_ERROR, text)) }
}

/// Emits an event and waits until the host has drained it.
async fn drained(queue: &Queue, mut event: Event) {
    let taken = when_taken(&mut event);
    queue.push(event);
    let _: Result<(), oneshot::error::RecvError> = taken.await;
}

/// Returns a channel that closes when the event is drained, or dropped with its queue.
pub(crate) fn when_taken(event: &mut Event) -> oneshot::Receiver<()> {
    struct Signal(Mutex<Option<oneshot::Sender<()>>>);
    impl Taken for Signal {
        fn on_taken(self: Arc<Self>) {
            drop(lock(&self.0).take());
        }
    }
    let (signal, taken) = oneshot::channel();
    event.then = Some(Arc::new(Signal(Mutex::new(Some(signal)))));
    taken
}

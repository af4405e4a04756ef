//! Outgoing requests. This module converts the runtime's futures to events.
//!
//! | module | contents |
//! |---|---|
//! | `read` | the readers of all operations here |
//! | `handler` | handlers, and the incoming requests that the host program holds |
//! | `stream` | the ends of streams |
//! | `fields` | the fields of requests and responses in events |
//! | `track` | waits for a change of a key's owner |

pub(crate) mod fields;
pub(crate) mod handler;
pub(super) mod read;
pub(crate) mod stream;
pub(super) mod track;

use std::sync::Arc;

use bytes::Bytes;
use libring::errors::RequestFailure;
use libring::{Canceller, Error, MemberId, Request, Response, StreamReader, StreamWriter, Way};

use self::fields::Fields;
use self::stream::{End, Stream};
use crate::error::Fault;
use crate::header::status;
use crate::header::status_table::STATUSES;
use crate::header::types::{RING_DOWN, RING_UP};
use crate::node::Handle;
use crate::node::event::failed;
use crate::node::operations::{Cancel, Cancelled, Effect, Policy, Ticket};
use crate::node::task::Duty;
use crate::queue::{Event, Queue};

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

/// Begins a request. The ids of its streams follow the request's id.
pub(super) fn begin(
    handle: &Arc<Handle>,
    mut ticket: Ticket,
    partition: &str,
    outgoing: OutgoingRequest,
) -> Result<u64, Fault> {
    let OutgoingRequest { to, route, parts, once, one_way, takes_streams } = outgoing;
    let Parts { headers, body, streams } = parts;
    let queue = queue_for_streams(&ticket, takes_streams || !streams.is_empty())?;
    let mut request = Request::new(route).body(body);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    for (name, way) in &streams {
        request = request.stream(name.clone(), *way);
    }
    request = if once { request.once() } else { request };
    request = if one_way { request.one_way() } else { request };
    request = ticket.timeout.into_iter().fold(request, Request::deadline);
    let policy = Policy::short(Effect::Request);
    let (policy, tag) = (if one_way { policy.unlimited() } else { policy }, ticket.tag);
    ticket.streams = streams.len();
    handle.start(ticket, policy, |id| {
        let node = &handle.node;
        let begun = match to {
            To::Owner(key) => node.call(key, request),
            To::Member(member) => {
                node.call_member(member.unwrap_or_else(|| node.whoami()), request)
            }
            To::Leader => node.partition(partition).begin(request),
        };
        let mut call = begun.map_err(|error| handle.fault(error))?;
        let mut opened = Vec::with_capacity(streams.len());
        if let Some(queue) = &queue {
            for (id, (name, way)) in (id + 1..).zip(&streams) {
                let end = End { id, tag, writes_up: true };
                let (reads, writes) = (*way != Way::Up, *way != Way::Down);
                let reader = if reads { call.reader(name) } else { None };
                let writer = if writes { call.writer(name) } else { None };
                opened.push(open_stream(handle, end, queue, reader, writer));
            }
        }
        let (canceller, duty) = (Arc::new(call.canceller()), Duty::new(handle, id));
        let takers = queue.filter(|_| takes_streams);
        let answered = async move { on_response(duty, call.response().await, takers.as_ref()) };
        handle.start_errand(answered);
        opened.iter().for_each(|stream| stream.start());
        Ok(canceller)
    })
}

impl Cancel for Canceller {
    /// The request's DONE follows once core knows the outcome.
    fn cancel(&self) -> Cancelled {
        Self::cancel(self);
        Cancelled::ByWork
    }
}

/// The queue of a request or a response, if it has streams.
fn queue_for_streams(ticket: &Ticket, has_streams: bool) -> Result<Option<Arc<Queue>>, Fault> {
    let queue =
        || ticket.queue().cloned().ok_or(Fault::invalid("streams need a queue: ring_submit()"));
    has_streams.then(queue).transpose()
}

/// Opens this node's end of a stream, without emitting events yet.
fn open_stream(
    handle: &Arc<Handle>,
    end: End,
    queue: &Arc<Queue>,
    reader: Option<StreamReader>,
    writer: Option<StreamWriter>,
) -> Arc<Stream> {
    let stream = Stream::new(handle, end, queue, reader, writer);
    handle.pending.add_stream(&stream);
    stream
}

/// Ends a request. `takers` is its queue, if it accepts the streams that the response adds.
fn on_response(duty: Duty, result: Result<Response, Error>, takers: Option<&Arc<Queue>>) {
    let mut opened = Vec::new();
    duty.end(|handle, ticket| match result {
        Ok(response) => responded(handle, ticket, response, takers, &mut opened),
        Err(Error::Request(RequestFailure::Handler { code, text })) => {
            handler_error(ticket.tag, ticket.id, code, text)
        }
        Err(error) => ticket.failed(&handle.fault(error)),
    });
    opened.iter().for_each(|stream| stream.start());
}

fn responded(
    handle: &Arc<Handle>,
    ticket: &Ticket,
    mut response: Response,
    takers: Option<&Arc<Queue>>,
    opened: &mut Vec<Arc<Stream>>,
) -> Event {
    let mut fields = Fields::default();
    for (name, value) in &response.headers {
        fields.header(name, value);
    }
    // Open the response's streams only if the caller accepts them, because a handler may add any
    // number of streams. Otherwise they are reset.
    if let Some(queue) = takers {
        for (name, reader, writer) in response.ends() {
            let id = handle.operations.ids().new_stream();
            let down = if reader.is_some() { RING_DOWN } else { 0 };
            let up = if writer.is_some() { RING_UP } else { 0 };
            fields.stream(&name, id, down | up);
            let end = End { id, tag: ticket.tag, writes_up: true };
            opened.push(open_stream(handle, end, queue, reader, writer));
        }
    }
    let (data, a) = fields.with_body(response.body);
    Event { a, data, ..ticket.done() }
}

/// The DONE of a request whose handler has failed.
pub(crate) fn handler_error(tag: u64, id: u64, code: u32, text: String) -> Event {
    let name = libring::raw::handler_status(code, &text);
    let cause = STATUSES.iter().find(|it| it.code < 0 && it.symbol.strip_suffix('\0') == name);
    let b = cause.map_or(0, |cause| cause.code.unsigned_abs().into());
    Event { a: code.into(), b, ..failed(tag, id, &Fault::new(status::RING_HANDLER_ERROR, text)) }
}

//! The readers of requests, responses, handlers and tracked keys.

#![expect(unsafe_code, reason = "reads the host's views")]

use bytes::Bytes;
use libring::raw::Operation;
use libring::{HandlerError, Way};
use ring_core::node::Awaited;
use ring_core::request::{HEADERS_MAX, STREAMS_MAX};

use super::handler::{HandlerSpec, Reply};
use super::{OutgoingRequest, Parts, To};
use crate::error::Fault;
use crate::header::types::{
    RING_CODE_DROPPED, RING_CODE_PANICKED, RING_CODE_TOO_LARGE, RING_DOWN, RING_ERROR, RING_NEXT,
    RING_ONCE, RING_ONE_WAY, RING_REST, RING_STREAMS, RING_TO_LEADER, RING_TO_MEMBER, RING_UP,
    ring_pair_t, ring_stream_t,
};
use crate::op::Command;
use crate::op::input::{Input, Read};
use crate::op::options::read_header;
use crate::sys::raw;

pub(in crate::op) fn request(input: &mut Input<'_>) -> Read {
    let to = match (input.has(RING_TO_MEMBER), input.has(RING_TO_LEADER)) {
        (false, false) => To::Owner(input.key()?),
        (true, false) => To::Member(input.member()),
        (false, true) => To::Leader,
        (true, true) => {
            return Err(Fault::invalid("a request goes to a member or to a leader, not to both"));
        }
    };
    let route = input.route()?;
    input.name_after(route);
    Ok(Command::Request(Box::new(OutgoingRequest {
        to,
        route: route.to_owned(),
        parts: parts(input)?,
        once: input.has(RING_ONCE),
        one_way: input.has(RING_ONE_WAY),
        takes_streams: input.has(RING_STREAMS),
    })))
}

pub(in crate::op) fn respond(input: &mut Input<'_>) -> Read {
    let op = input.op();
    let result = if input.has(RING_ERROR) {
        if op.n_headers != 0 || op.n_streams != 0 {
            return Err(Fault::invalid("an error response cannot have headers or streams"));
        }
        if op.code >= CODES {
            return Err(Fault::invalid(format!("code: {} is reserved for the library", op.code)));
        }
        Err(HandlerError::new(op.code, input.value_text()?))
    } else {
        Ok(parts(input)?)
    };
    Ok(Command::Respond(Box::new(Reply { session: op.target, result })))
}

pub(in crate::op) fn handle(input: &mut Input<'_>) -> Read {
    let (route, is_rest) = (input.route()?, input.has(RING_REST));
    if is_rest && !route.is_empty() {
        return Err(Fault::invalid("route: must be empty with RING_REST"));
    }
    if is_rest {
        input.operation = Some(Operation::new("handler of all other routes"));
    } else {
        input.name_after(route);
    }
    let places = match input.op().limit {
        0 => PLACES,
        limit => usize::try_from(limit).unwrap_or(PLACES_MAX).min(PLACES_MAX),
    };
    Ok(Command::Handle(HandlerSpec { route: (!is_rest).then(|| route.to_owned()), places }))
}

pub(in crate::op) fn track(input: &mut Input<'_>) -> Read {
    let awaited = if input.has(RING_NEXT) { Awaited::LeavingOrNext } else { Awaited::Leaving };
    tracking(input, awaited)
}

pub(in crate::op) fn replica(input: &mut Input<'_>) -> Read {
    tracking(input, Awaited::Coming)
}

fn tracking(input: &mut Input<'_>, awaited: Awaited) -> Read {
    let key = input.key()?;
    input.operation = Some(Operation::on("track of key", &key));
    Ok(Command::Track(key, awaited))
}

fn parts(input: &Input<'_>) -> Result<Parts, Fault> {
    let (op, body) = (input.op(), input.value()?);
    // SAFETY: the arrays of an input are readable.
    let (headers, streams) = unsafe {
        let headers = raw::array(op.headers, op.n_headers, HEADERS_MAX, "headers")?;
        (headers, raw::array(op.streams, op.n_streams, STREAMS_MAX, "streams")?)
    };
    let header = |pair: &ring_pair_t| {
        // SAFETY: so are the views in those arrays.
        let (name, value) = unsafe { read_header(pair)? };
        Ok((name.to_owned(), Bytes::copy_from_slice(value)))
    };
    let stream = |stream: &ring_stream_t| {
        // SAFETY: so are the views in those arrays.
        let name = unsafe { raw::text(stream.name, "a stream's name")? };
        if name.is_empty() {
            return Err(Fault::invalid("a stream's name is empty"));
        }
        let way = match (stream.ways, stream.reserved) {
            (RING_UP, 0) => Way::Up,
            (RING_DOWN, 0) => Way::Down,
            (BOTH, 0) => Way::Both,
            _ => return Err(Fault::invalid("a stream's ways: must be RING_UP, RING_DOWN or both")),
        };
        Ok((name.to_owned(), way))
    };
    Ok(Parts {
        headers: headers.iter().map(header).collect::<Result<_, Fault>>()?,
        body,
        streams: streams.iter().map(stream).collect::<Result<_, Fault>>()?,
    })
}

const BOTH: u32 = RING_UP | RING_DOWN;
/// The first error code that is reserved for the library.
const CODES: u32 = 0xFFFF_FFF0;
/// The default number of a handler's requests that may wait in a queue.
const PLACES: usize = 1024;
/// The maximum number of a handler's requests that may wait in a queue.
const PLACES_MAX: usize = 1 << 20;
const _: () = assert!(
    HandlerError::TOO_LARGE == RING_CODE_TOO_LARGE
        && HandlerError::PANICKED == RING_CODE_PANICKED
        && HandlerError::DROPPED == RING_CODE_DROPPED
        && RING_CODE_DROPPED >= CODES
);

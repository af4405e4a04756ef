//! The types that an application exchanges with the state machine: requests, effects and failures.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

#[cfg(doc)]
use super::{HEADERS_MAX, Limits, NAME_BYTES_MAX, STREAMS_MAX, TEXT_BYTES_MAX};
use super::{Kind, Large, Response, Target, Way};
use crate::ids::{Boot, MemberId, RequestId};
use crate::time::Instant;

/// A request of the application.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Request {
    /// The target that should handle the request.
    pub target: Target,
    /// Whether the request gets a response and is retried.
    pub kind: Kind,
    /// The route, which names the requested operation: 1 to [`NAME_BYTES_MAX`] bytes of UTF-8.
    pub route: String,
    /// The headers, as names and values: at most [`HEADERS_MAX`], and at most `headers_bytes` of
    /// [`Limits`] in total.
    pub headers: Vec<(String, Bytes)>,
    /// The body: at most `body_bytes` of [`Limits`].
    pub body: Bytes,
    /// Streams to open, by name: at most [`STREAMS_MAX`]. A request with streams is never retried
    /// once it may have been handled.
    pub streams: Vec<(String, Way)>,
    /// The deadline for the response. Streams that are already open continue past it.
    pub deadline: Instant,
}

/// A request as its handler sees it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Handle {
    /// Identifies the request on this node, until the node restarts.
    pub handle: HandleId,
    /// Identifies the request across all its attempts.
    pub id: RequestName,
    /// The number of this attempt, from 1. The count includes attempts that were rejected because
    /// the receiver was not the owner or was busy. A value of 1 guarantees that the request was not
    /// handled before. With a higher number, an earlier attempt may have been handled.
    pub attempt: u32,
    /// The target that the caller specified.
    pub target: Target,
    /// Whether the caller expects no response.
    pub one_way: bool,
    /// The route, which names the requested operation.
    pub route: String,
    /// The headers, as names and values.
    pub headers: Vec<(String, Bytes)>,
    /// The body.
    pub body: Bytes,
    /// The request's streams, in index order.
    pub streams: Vec<(String, Way)>,
    /// The caller's deadline.
    pub deadline: Instant,
}

/// The permanent, cluster-wide identity of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestName {
    /// The calling node.
    pub caller: MemberId,
    /// An identifier that changes when the caller restarts. It is 0 for a client, because a client
    /// gets a new id at each start.
    pub boot: Boot,
    /// The caller's number for the request.
    pub number: u64,
}

impl fmt::Display for RequestName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.caller, self.boot, self.number)
    }
}

/// Identifies a request that this node handles. The core assigns the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HandleId(pub u64);

/// Which end of a request's streams this node is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// The caller's end.
    Caller(RequestId),
    /// The handler's end.
    Handler(HandleId),
}

/// One end of a stream on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// The request and the side that this end belongs to.
    pub side: Side,
    /// The stream's index. The request's streams are numbered from 0, and the response's streams
    /// continue that numbering.
    pub index: u16,
}

/// A direction of a stream, as seen from this node's end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Half {
    /// The incoming direction.
    Read,
    /// The outgoing direction.
    Write,
}

/// The reason why a direction of a stream ended prematurely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Broken {
    /// The other end cancelled this direction.
    GivenUp,
    /// The stream's request failed, was cancelled, or got no response in time.
    Request,
    /// The connection to the other end is lost.
    Lost,
    /// This node has halted or was closed.
    Closed,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::GivenUp => "the other end cancelled the stream",
            Self::Request => "the stream's request failed or was cancelled",
            Self::Lost => "the connection to the stream's other end is lost",
            Self::Closed => "the node has ended",
        })
    }
}

impl core::error::Error for Broken {}

/// An output of the request state machine, for the runtime to carry out.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Effect {
    /// A request to handle. Respond with `Node::respond`, unless the caller expects no response.
    Handle(alloc::boxed::Box<Handle>),
    /// The caller no longer awaits this response. After [`Gone::Late`] the request is forgotten.
    /// After [`Gone::Caller`] the request counts against the limits until the handler responds or
    /// the deadline passes.
    Gone {
        /// The request.
        handle: HandleId,
        /// The cause.
        why: Gone,
    },
    /// An outgoing request has ended. Its streams may still be open.
    Answered {
        /// The request.
        request: RequestId,
        /// The outcome.
        result: Result<Response, Failure>,
    },
    /// Bytes of a stream, in order. The reader calls `Node::stream_taken` once it has consumed
    /// them.
    Data {
        /// The stream.
        stream: StreamId,
        /// The bytes.
        data: Bytes,
        /// Whether these are the last bytes, so that this direction has ended cleanly.
        last: bool,
    },
    /// A stream's writer may write up to a total of `upto` bytes.
    Credit {
        /// The stream.
        stream: StreamId,
        /// Bytes since the start of the stream. Never decreases.
        upto: u64,
    },
    /// A direction of a stream has ended prematurely.
    Broken {
        /// The stream.
        stream: StreamId,
        /// The direction.
        half: Half,
        /// The cause.
        why: Broken,
    },
}

/// The reason why a handler's response is no longer awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Gone {
    /// The caller has cancelled the request, or the connection to the caller is lost.
    Caller,
    /// The caller's deadline has passed.
    Late,
}

/// The reason why an accepted request ended without a response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// The handler returned an error.
    Handler {
        /// The error code.
        code: u32,
        /// The error text, truncated at [`TEXT_BYTES_MAX`].
        text: String,
    },
    /// The receiver has no handler for this route. The request was not handled.
    NoRoute,
    /// The request exceeds a limit of the receiver, and was not handled.
    TooLarge {
        /// The component of the request that is too large.
        what: Large,
        /// The receiver's limit.
        limit: u64,
    },
    /// The deadline passed. The request was not handled and never will be.
    Deadline {
        /// The last thing that the request waited for.
        waited: Waited,
    },
    /// The request was sent, and the response was lost or late. The request may have been handled,
    /// or may still be.
    OutcomeUnknown,
    /// The caller cancelled the request.
    Cancelled {
        /// Whether the request may have been handled.
        maybe: bool,
    },
    /// The node halted or was closed.
    Closed {
        /// Whether the request may have been handled.
        maybe: bool,
    },
}

/// The reason why an unhandled request was waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Waited {
    /// No member is responsible for the request's target, as far as this node knows.
    Owner,
    /// No responsible member was connected.
    Connection,
    /// The receiver is not the owner according to its own ring, or is not the leader.
    Agreement,
    /// The receiver had too many requests.
    Room,
    /// The connection's window is full.
    Window,
}

impl Failure {
    /// Whether the request may have been handled, or may still be.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::OutcomeUnknown
            | Self::Cancelled { maybe: true }
            | Self::Closed { maybe: true } => true,
            Self::Handler { .. }
            | Self::NoRoute
            | Self::TooLarge { .. }
            | Self::Deadline { .. }
            | Self::Cancelled { maybe: false }
            | Self::Closed { maybe: false } => false,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handler { code, text } => write!(f, "the handler answered error {code}: {text}"),
            Self::NoRoute => f.write_str("no handler has this route on the receiving member"),
            Self::TooLarge { what, limit } => {
                let what = what.what_at(*limit);
                write!(f, "the {what} is longer than the other side's limit of {limit}")?;
                crate::config::Limit::behind(what).map_or(Ok(()), |limit| {
                    write!(f, ": make it smaller, or raise limits.{} there", limit.name)
                })
            }
            Self::Deadline { waited } => write!(
                f,
                "timed out; the request was not handled: {}",
                match waited {
                    Waited::Owner => "no member is known to be responsible",
                    Waited::Connection => "no responsible member could be reached",
                    Waited::Agreement => "the members do not agree yet on the responsible member",
                    Waited::Room => "the responsible member is too busy",
                    Waited::Window => "the responsible member has not read earlier requests",
                }
            ),
            Self::OutcomeUnknown => f.write_str("no answer: the request may have been handled"),
            Self::Cancelled { maybe: true } => {
                f.write_str("cancelled: the request may have been handled")
            }
            Self::Cancelled { maybe: false } => {
                f.write_str("cancelled; the request was not handled")
            }
            Self::Closed { maybe: true } => {
                f.write_str("the node closed: the request may have been handled")
            }
            Self::Closed { maybe: false } => {
                f.write_str("the node closed; the request was not handled")
            }
        }
    }
}

impl core::error::Error for Failure {}

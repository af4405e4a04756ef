//! The wire format of requests. During decoding, every count and length is bounded, either by a
//! constant or by the length of the enclosing message. A member checks its configured limits when a
//! request arrives.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::ids::{MemberId, len_u64};

/// Maximum number of headers of a request or a response.
pub const HEADERS_MAX: usize = 64;
/// Maximum number of streams that a request opens. The same limit applies to a response.
pub const STREAMS_MAX: usize = 64;
/// Maximum number of unreachable members that a request lists in `Ask::skipped`.
pub const SKIPPED_MAX: usize = 16;

/// One message of the request protocol on a connection. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Part {
    /// A request.
    Ask(Box<Ask>),
    /// The outcome of a request, from the member that received it.
    Answer {
        /// The caller's number for the request.
        number: u64,
        /// The response, or why there is none.
        result: Result<Box<Response>, Fault>,
    },
    /// The caller no longer wants a response.
    Cancel {
        /// The caller's number for the request.
        number: u64,
    },
    /// The next bytes of a stream.
    Data {
        /// The stream.
        of: StreamOf,
        /// The number of earlier bytes on this stream.
        offset: u64,
        /// The bytes.
        data: Bytes,
        /// Whether these are the last bytes.
        last: bool,
    },
    /// The sender of this message stops writing to a stream without finishing it.
    Abort {
        /// The stream.
        of: StreamOf,
    },
    /// The sender of this message stops reading from a stream.
    Stop {
        /// The stream.
        of: StreamOf,
    },
}

/// Identifies a stream to both ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StreamOf {
    /// Whether the sender of this message is the request's caller.
    pub by_caller: bool,
    /// The caller's number for the request.
    pub number: u64,
    /// The stream's index: the request's own streams from 0, then the streams of its response.
    pub index: u16,
}

/// A request on the wire.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Ask {
    /// The caller's number for the request. It is the same in every attempt, and unique until the
    /// caller restarts.
    pub number: u64,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The request's delivery semantics.
    pub kind: Kind,
    /// The target that should handle the request.
    pub target: Target,
    /// The members that the caller skipped as unreachable. They precede the receiver in the list of
    /// candidates for the target.
    #[serde(deserialize_with = "bounded::list::<SKIPPED_MAX, _, _>")]
    pub skipped: Vec<MemberId>,
    /// Nanoseconds until the caller's deadline.
    pub left: u64,
    /// The route, which names the requested operation.
    pub route: String,
    /// The headers, as names and values.
    #[serde(deserialize_with = "bounded::list::<HEADERS_MAX, _, _>")]
    pub headers: Vec<(String, Bytes)>,
    /// The body.
    pub body: Bytes,
    /// The streams that the request opens, each with its name and direction.
    #[serde(deserialize_with = "bounded::list::<STREAMS_MAX, _, _>")]
    pub streams: Vec<(String, Way)>,
}

/// The delivery semantics of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// The request has one response. If its outcome is unknown, it is retried at the next candidate
    /// member.
    Retried,
    /// The request has one response, and is handled at most once.
    Once,
    /// The request has no response, and is handled at most once. The caller does not learn the
    /// outcome.
    OneWay,
}

/// The target that should handle a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Target {
    /// The member that owns this key on the hash ring.
    Key(Bytes),
    /// A member, or a client that is connected to the caller.
    Member(MemberId),
    /// The leader of the shard that holds a partition.
    Partition(Bytes),
}

/// The direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Way {
    /// From the caller to the handler.
    Up,
    /// From the handler to the caller.
    Down,
    /// In both directions.
    Both,
}

/// A handler's response.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Response {
    /// The headers, as names and values.
    #[serde(deserialize_with = "bounded::list::<HEADERS_MAX, _, _>")]
    pub headers: Vec<(String, Bytes)>,
    /// The body.
    pub body: Bytes,
    /// The streams that the response opens in addition to the streams of the request.
    #[serde(deserialize_with = "bounded::list::<STREAMS_MAX, _, _>")]
    pub streams: Vec<(String, Way)>,
}

/// Why there is no response.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Fault {
    /// The handler returned an error.
    Handler {
        /// The error code.
        code: u32,
        /// The error text.
        text: String,
    },
    /// The receiver has no handler for this route. The request was not handled.
    NoRoute,
    /// The receiver is not responsible for the target. The request was not handled.
    NotOwner {
        /// The responsible member, if the receiver knows it. A receiver that is closing names
        /// itself, and the caller then skips it.
        hint: Option<MemberId>,
    },
    /// The receiver is handling too many requests. The request was not handled.
    Busy,
    /// The request exceeds a limit of the receiver, and was not handled.
    TooLarge {
        /// The part that is too large.
        what: Large,
        /// The limit.
        limit: u64,
    },
}

/// The part of a request or response that is too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Large {
    /// The key, or the name of the partition.
    Key,
    /// The route, or the name of a header or a stream.
    Name,
    /// The total size of the headers, or their number.
    Headers,
    /// The body.
    Body,
    /// The number of streams.
    Streams,
    /// The text of an error.
    Text,
}

impl Large {
    /// The name of this part in messages to users.
    #[must_use]
    pub fn what(self) -> &'static str {
        match self {
            Self::Key => "key of a request",
            Self::Name => "route, header name or stream name",
            Self::Headers => "size of the headers",
            Self::Body => "body of a request or response",
            Self::Streams => "number of streams",
            Self::Text => "text of an error",
        }
    }

    /// Like `what`, but uses the exceeded limit to distinguish the number of headers from their
    /// size.
    pub(crate) fn what_at(self, limit: u64) -> &'static str {
        let is_number = self == Self::Headers && limit == len_u64(HEADERS_MAX);
        if is_number { "number of headers" } else { self.what() }
    }
}

/// The weight of a part without a payload; see `Part::weight`.
pub(crate) const WEIGHT_MIN: u64 = 64;

impl Part {
    /// Returns the approximate size of this part in bytes, which counts towards the connection's
    /// flow-control window. Both sides compute the same value.
    #[must_use]
    pub fn weight(&self) -> u64 {
        let held = match self {
            Self::Ask(ask) => {
                let target = match &ask.target {
                    Target::Key(name) | Target::Partition(name) => name.len(),
                    Target::Member(_) => 0,
                };
                target
                    + ask.route.len()
                    + headers_bytes(&ask.headers)
                    + ask.body.len()
                    + streams_bytes(&ask.streams)
            }
            Self::Answer { result: Ok(response), .. } => response.bytes(),
            Self::Answer { result: Err(Fault::Handler { text, .. }), .. } => text.len(),
            Self::Data { data, .. } => data.len(),
            Self::Answer {
                result:
                    Err(
                        Fault::NoRoute
                        | Fault::NotOwner { .. }
                        | Fault::Busy
                        | Fault::TooLarge { .. },
                    ),
                ..
            }
            | Self::Cancel { .. }
            | Self::Abort { .. }
            | Self::Stop { .. } => 0,
        };
        WEIGHT_MIN + len_u64(held)
    }
}

impl Response {
    pub(crate) fn bytes(&self) -> usize {
        headers_bytes(&self.headers) + self.body.len() + streams_bytes(&self.streams)
    }
}

/// The bytes of all names and values, plus a fixed overhead per header.
pub(crate) fn headers_bytes(headers: &[(String, Bytes)]) -> usize {
    headers.iter().map(|(name, value)| name.len() + value.len() + 32).sum()
}

pub(crate) fn streams_bytes(streams: &[(String, Way)]) -> usize {
    streams.iter().map(|(name, _)| name.len() + 32).sum()
}

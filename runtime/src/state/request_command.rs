//! Commands about requests, sent from the application's threads to core.

use bytes::Bytes;
use ring_core::ids::RequestId;
use ring_core::request::{self as core, Half, HandleId, StreamId};
use ring_core::wire::request::Fault;

use super::stream_state::Ends;

/// A command about a request or stream, for the core thread.
pub(crate) enum RequestCommand {
    Ask(Box<OutgoingRequest>),
    Cancel(RequestId),
    /// A handler's response. `ends` holds the local ends of the streams that the response adds.
    Respond {
        handle: HandleId,
        result: Result<core::Response, Fault>,
        ends: Vec<Ends>,
    },
    Write {
        stream: StreamId,
        data: Bytes,
        last: bool,
    },
    Taken {
        stream: StreamId,
        bytes: u64,
    },
    GiveUp {
        stream: StreamId,
        half: Half,
    },
}

/// A new outgoing request. Its caller waits in the node's `PendingRequests`.
pub(crate) struct OutgoingRequest {
    pub(crate) request: RequestId,
    pub(crate) what: core::Request,
    pub(crate) ends: Vec<(StreamId, Ends)>,
}

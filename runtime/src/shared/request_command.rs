//! What the application's threads say to core about requests.

use bytes::Bytes;
use ring_core::ids::RequestId;
use ring_core::request::{self as core, Half, HandleId, StreamId};
use ring_core::wire::request::Fault;

use super::stream_state::Ends;

/// What the application tells core's thread about requests.
pub(crate) enum RequestCommand {
    Ask(Box<OutgoingRequest>),
    Cancel(RequestId),
    /// `ends`: of the streams that the response adds.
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

/// A request. Who waits for its answer stands in the node's `AskingTable`.
pub(crate) struct OutgoingRequest {
    pub(crate) request: RequestId,
    pub(crate) what: core::Request,
    pub(crate) ends: Vec<(StreamId, Ends)>,
}

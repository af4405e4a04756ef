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
        receipt: Receipt,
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

/// A callback whose argument is true if a response has reached core.
pub(crate) type OnAnswered = Box<dyn FnOnce(bool) + Send>;

/// Calls its callback, if any, with false unless it is confirmed.
#[derive(Default)]
pub(crate) struct Receipt(pub(crate) Option<OnAnswered>);

impl Receipt {
    pub(crate) fn confirm(mut self) {
        self.0.take().into_iter().for_each(|callback| callback(true));
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|callback| callback(false));
    }
}

/// A new outgoing request. Its caller waits in the node's `PendingRequests`.
pub(crate) struct OutgoingRequest {
    pub(crate) request: RequestId,
    pub(crate) what: core::Request,
    pub(crate) ends: Vec<(StreamId, Ends)>,
}

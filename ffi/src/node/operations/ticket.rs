//! The duty to end one operation.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::Operation;

use super::admission::InFlight;
use crate::error::Fault;
use crate::header::types::RING_EV_DONE;
use crate::node::event::failed;
use crate::queue::target::Target;
use crate::queue::{Event, Queue};

/// An admitted operation. Emitting its DONE consumes the ticket, so no operation has
/// two. A ticket that is dropped belongs to a refused operation, which has none.
///
/// The ticket of a plain call moves into its completion, which the node calls exactly once unless
/// it refuses the call. All others go to [`Operations::start`](super::Operations::start).
pub(crate) struct Ticket {
    pub(crate) tag: u64,
    /// 0 until the operation is registered, or its call has completed.
    pub(crate) id: u64,
    /// The host's timeout; `None` uses the one in the node's options.
    pub(crate) timeout: Option<Duration>,
    /// The number of streams, whose ids follow the operation's.
    pub(crate) streams: usize,
    pub(super) target: Target,
    /// The operation's name for error messages.
    pub(super) operation: Operation,
    pub(super) _in_flight: InFlight,
}

impl Ticket {
    /// The operation's queue; `None` if a thread waits for it in `ring_call`.
    pub(crate) fn queue(&self) -> Option<&Arc<Queue>> {
        match &self.target {
            Target::Queue(queue) => Some(queue),
            Target::Call(_) => None,
        }
    }

    /// The queue of an operation that emits several events.
    pub(crate) fn required_queue(&self) -> Result<Arc<Queue>, Fault> {
        let text = "this operation needs a queue: use ring_submit()";
        self.queue().cloned().ok_or(Fault::invalid(text))
    }

    /// The DONE of a success without a result.
    pub(crate) fn done(&self) -> Event {
        Event { tag: self.tag, id: self.id, kind: RING_EV_DONE, ..Event::default() }
    }

    pub(crate) fn failed(&self, fault: &Fault) -> Event {
        failed(self.tag, self.id, fault)
    }

    /// The DONE with these fields `a` and `data`, or with this failure.
    pub(crate) fn result(&self, result: Result<(u64, Bytes), Fault>) -> Event {
        match result {
            Ok((a, data)) => Event { a, data, ..self.done() },
            Err(fault) => self.failed(&fault),
        }
    }

    /// Emits the DONE, and returns the operation's id. The operation counts as in flight until its
    /// event is queued.
    pub(crate) fn end(self, done: Event) -> u64 {
        self.end_after(Vec::new(), done)
    }

    /// Like [`Self::end`], with one wake-up for the operation's last events and its DONE.
    pub(crate) fn end_after(self, events: Vec<Event>, mut done: Event) -> u64 {
        done.name_failure(&self.operation);
        match &self.target {
            Target::Queue(queue) => queue.push_all(events.into_iter().chain([done])),
            Target::Call(one) => one.set(done),
        }
        self.id
    }

    /// Ends the operation without a result.
    pub(crate) fn succeed(self) -> u64 {
        let done = self.done();
        self.end(done)
    }
}

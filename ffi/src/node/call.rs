//! Calls to core, and the conversion of their replies to completion events (DONE).

use std::sync::{Arc, Weak};
use std::time::Duration;

use libring::raw::{Action, Reply, RequestId, TransactionAction};
use libring::{Error, Failure, Node, Refused};

use super::Handle;
use super::event::done;
use super::operations::{Cancel, Ticket};
use crate::error::Fault;
use crate::queue::Event;
use crate::queue::ageing::Time;

/// The call of a registered operation, which is withdrawn if the operation is cancelled.
pub(crate) struct Withdrawal {
    pub(crate) handle: Weak<Handle>,
    pub(crate) request: RequestId,
    pub(crate) withdraw: fn(&Node, RequestId),
}

impl Cancel for Withdrawal {
    fn on_cancelled(&self) {
        if let Some(handle) = self.handle.upgrade() {
            (self.withdraw)(&handle.node, self.request);
        }
    }
}

impl Handle {
    /// Starts a plain call. It is not registered: its id is that of the call, and its ticket moves
    /// into the completion. `done` builds the DONE.
    pub(crate) fn start_call(
        self: &Arc<Self>,
        ticket: Ticket,
        partition: &str,
        action: Action,
        done: impl FnOnce(&Self, &Ticket, Result<Reply, Error>) -> Event + Send + 'static,
    ) -> Result<u64, Fault> {
        let (this, timeout) = (Arc::clone(self), ticket.timeout);
        self.submit_action(partition, action, timeout, move |request, reply| {
            this.end_call(ticket, request, |ticket| done(&this, ticket, reply));
        })
    }

    /// Ends a plain call. Never unwinds, because it runs on the node's thread.
    pub(crate) fn end_call(
        &self,
        mut ticket: Ticket,
        request: RequestId,
        done: impl FnOnce(&Ticket) -> Event,
    ) {
        ticket.id = request.0;
        let event = self.event_or_panic(&ticket, done);
        ticket.end(event);
    }

    /// Submits a call to the node and returns its id.
    pub(crate) fn submit_action(
        &self,
        partition: &str,
        action: Action,
        timeout: Option<Duration>,
        callback: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<u64, Fault> {
        let begun = if let Action::Transaction(TransactionAction::Commit { ops }) = action {
            self.node.submit_transaction(ops, timeout, callback)
        } else {
            self.node.submit(partition, action, timeout, callback)
        };
        begun.map(|request| request.0).map_err(|error| self.fault(error))
    }

    /// The usual DONE for a reply.
    pub(crate) fn event_of(&self, ticket: &Ticket, reply: Result<Reply, Error>) -> Event {
        match reply {
            Err(error @ (Error::Refused(Refused::Halted) | Error::Failed(_)))
                if !matches!(error, Error::Failed(Failure::Interrupted)) =>
            {
                ticket.failed(&self.fault(error))
            }
            reply => {
                let is_local = matches!(reply, Ok(Reply::Local { .. }));
                let is_ttl = matches!(reply, Ok(Reply::Ttl(Some(_))));
                let mut event = done(ticket.tag, ticket.id, reply);
                if is_local || is_ttl {
                    event.keep_current(if is_local { Time::AgeInB } else { Time::LeftInA });
                }
                event
            }
        }
    }
}

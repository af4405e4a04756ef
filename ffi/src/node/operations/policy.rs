//! All that the table of operations knows about one of them.

use libring::errors::RequestFailure;
use libring::{Error, Failure};

use super::Ticket;
use crate::error::Fault;
use crate::queue::Event;

#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) limit: Option<Limit>,
    pub(crate) effect: Effect,
    pub(crate) at_close: AtClose,
}

/// A bound on a number of operations. Those without one are bounded elsewhere, as by core's limit
/// on calls.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    /// Outgoing requests and short tasks.
    Requests,
    /// Handlers, tracked keys, reads of topics, loops and waits.
    Lasting,
}

/// What an interrupted operation may have done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Nothing that remains.
    None,
    /// It may have written to the cluster. It also continues when its queue is freed.
    Write,
    /// A handler may have received it.
    Request,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum AtClose {
    Cancel,
    /// Only for an operation that ends within its timeout, or with an object that the close ends.
    Wait,
}

/// The work of an operation, as far as a cancellation concerns it. It is dropped when the operation
/// ends. No lock is held during these calls.
pub(crate) trait Cancel: Send + Sync {
    /// Decides who ends a cancelled operation.
    fn cancel(&self) -> Cancelled {
        Cancelled::Now
    }

    /// Called if [`Cancelled::Now`] has ended the operation, so that the host never gets a result.
    fn on_cancelled(&self) {}

    /// The DONE after the node has stopped, if it differs from that of the policy.
    fn stopped(&self, _: &Ticket) -> Option<Event> {
        None
    }
}

/// The work of an operation that ends at once, and leaves nothing to undo.
impl Cancel for () {}

pub(crate) enum Cancelled {
    /// The table ends the operation, unless it has just completed.
    Now,
    /// The work ends the operation.
    ByWork,
    /// The operation completes as usual.
    TooLate,
}

impl Policy {
    /// An operation that completes as soon as the cluster responds.
    pub(crate) const fn short(effect: Effect) -> Self {
        Self { limit: Some(Limit::Requests), effect, at_close: AtClose::Wait }
    }

    /// An operation that may last until it is cancelled.
    pub(crate) const fn lasting(effect: Effect) -> Self {
        Self { limit: Some(Limit::Lasting), effect, at_close: AtClose::Cancel }
    }

    pub(crate) const fn unlimited(self) -> Self {
        Self { limit: None, ..self }
    }

    /// The failure of an operation that is cancelled.
    pub(super) fn fault_of_cancellation(self) -> Fault {
        match self.effect {
            Effect::None => Fault::cancelled(),
            Effect::Write | Effect::Request => Error::Failed(Failure::OutcomeUnknown).into(),
        }
    }

    /// The failure of an operation whose node has stopped; `None` if it counts as cancelled.
    pub(super) fn error_of_stop(self) -> Option<Error> {
        match (self.effect, self.at_close) {
            (Effect::None, AtClose::Cancel) => None,
            (Effect::None, AtClose::Wait) => Some(Failure::Closed { maybe: false }.into()),
            (Effect::Write, _) => Some(Failure::Closed { maybe: true }.into()),
            (Effect::Request, _) => Some(Error::Request(RequestFailure::Closed { maybe: true })),
        }
    }
}

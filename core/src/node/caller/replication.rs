//! The calls that read and set the replication factor.
//!
//! 1. Every call first reads the current setting, which has a serial number, from the registry. A
//!    call that sets the factor then sends the registry controller a request with the next serial
//!    number. The call repeats the request until it sees a setting with that serial or higher.
//! 2. If another call has used the serial for a different factor, the request can never apply, and
//!    the call sends a new request.
//! 3. If the call sees a later serial without having seen its own, it succeeds. The later setting
//!    was requested while this call ran, so this call can be ordered just before that setting. The
//!    call sends no new request, because a new request could apply the call twice.

use alloc::vec::Vec;
use core::mem;

use super::Context;
use crate::call::{Failure, Reply};
use crate::ids::RequestId;
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::outstanding::Outstanding;
use crate::registry::Replication;
use crate::time::Instant;
use crate::wire::message::Message;

/// The pending calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ReplicationCalls {
    calls: OrdMap<RequestId, Call>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Call {
    /// The registry is being read. The router enforces the deadline.
    Reads { deadline: Instant, set: Option<u32> },
    /// The request has been sent, and is repeated at `again`.
    Sets { deadline: Instant, requested: Replication, again: Instant },
}

impl ReplicationCalls {
    /// The number of pending calls.
    pub(super) fn len(&self) -> usize {
        self.calls.len()
    }

    /// When the next request is repeated or times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let due = self.calls.values().filter_map(|call| match *call {
            Call::Reads { .. } => None,
            Call::Sets { deadline, again, .. } => Some(deadline.min(again)),
        });
        due.min()
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("calls on the replication factor", self.calls.len());
    }

    /// Notes a call whose read of the registry has begun.
    pub(super) fn start(&mut self, request: RequestId, deadline: Instant, set: Option<u32>) {
        self.calls.insert(request, Call::Reads { deadline, set });
    }

    pub(super) fn on_read(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        stored: Result<Option<Replication>, Failure>,
    ) {
        let Some(&Call::Reads { deadline, set }) = self.calls.get(&request) else {
            return;
        };
        match (stored, set) {
            (Err(failure), _) => self.end(cx, request, Err(failure)),
            (Ok(stored), None) => {
                self.end(cx, request, Ok(cx.cluster.replicas_under(stored)));
            }
            (Ok(_), Some(replicas)) => {
                let requested = Replication::after(cx.cluster.replication(), replicas);
                self.send(cx, request, deadline, requested);
            }
        }
    }

    /// Completes the requests that are decided or overdue, and repeats those that are due.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>) {
        if self.calls.is_empty() {
            return;
        }
        for (request, call) in self.calls.clone() {
            let Call::Sets { deadline, requested, again } = call else { continue };
            let decided = cx.cluster.replication().filter(|known| known.serial >= requested.serial);
            if decided.is_some_and(|known| known == requested || known.serial > requested.serial) {
                self.end(cx, request, Ok(requested.replicas));
            } else if deadline <= cx.now {
                self.end(cx, request, Err(Failure::OutcomeUnknown));
            } else if decided.is_some() {
                self.send(cx, request, deadline, Replication::after(decided, requested.replicas));
            } else if again <= cx.now {
                self.send(cx, request, deadline, requested);
            }
        }
    }

    /// Fails all pending calls after a halt.
    pub(super) fn close(&mut self, out: &mut Vec<Output>) {
        for (request, call) in mem::take(&mut self.calls) {
            let maybe = matches!(call, Call::Sets { .. });
            out.push(Output::Reply { request, result: Err(Failure::Closed { maybe }) });
        }
    }

    fn send(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        deadline: Instant,
        requested: Replication,
    ) {
        let again = cx.now + cx.config.timers.retry;
        self.calls.insert(request, Call::Sets { deadline, requested, again });
        cx.cluster.send_to_registry(&Message::SetReplication(requested), cx.peers, cx.out);
    }

    fn end(&mut self, cx: &mut Context<'_>, request: RequestId, result: Result<u32, Failure>) {
        self.calls.remove(&request);
        cx.reply(request, result.map(Reply::Replication));
    }
}

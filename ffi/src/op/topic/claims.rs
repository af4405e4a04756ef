//! Claims and subscriptions. A claim or subscription is undone if it never reaches the host
//! program, because its operation was cancelled or its event was dropped with the queue.

use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::diagnostics::Diagnostics;
use libring::raw::{ProcOp, Reply, RequestId};
use libring::simulation::embedding;
use libring::{Error, Node};

use super::{Call, encode};
use crate::error::Fault;
use crate::header::status;
use crate::node::Handle;
use crate::node::call::Withdrawal;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::queue::{Event, Source};
use crate::sys::sync::lock;

/// A guard that releases a claim or destroys a subscription when it is dropped, unless the host has
/// taken the event.
struct Undo {
    handle: Weak<Handle>,
    call: Mutex<Option<Call>>,
    /// The earliest time at which the claim can time out, if it has a timeout.
    until: Option<Instant>,
}

/// Begins a claim that waits up to `wait` for records.
pub(super) fn begin_claim(
    handle: &Arc<Handle>,
    ticket: Ticket,
    wait: Duration,
    Call { action, ending, .. }: Call,
) -> Result<u64, Fault> {
    let timeout = handle.timeout_of(&ticket).saturating_add(wait);
    let has_headers = ending.has_headers();
    let skips_transient = ending.skips_transient();
    let is_skipped = move |handle: &Handle, error: &Error| {
        skips_transient && handle.node.diagnostics().is_transient(error)
    };
    handle.start(ticket, POLICY, |id| {
        let this = Arc::clone(handle);
        let on_reply = move |_, reply| {
            this.safely(|| match reply {
                Err(error) if is_skipped(&this, &error) => skip(&this, id),
                reply => on_claimed(&this, id, reply, has_headers),
            });
        };
        let request = match handle.node.submit("", action, Some(timeout), on_reply) {
            Ok(request) => request,
            Err(error) if is_skipped(handle, &error) => {
                skip(handle, id);
                NO_CALL
            }
            Err(error) => return Err(handle.fault(error)),
        };
        let withdraw = |node: &Node, request| _ = node.abandon(request);
        Ok(Arc::new(Withdrawal { handle: Arc::downgrade(handle), request, withdraw }))
    })
}

pub(super) fn begin_subscription(
    handle: &Arc<Handle>,
    ticket: Ticket,
    topic: Bytes,
    create: ProcOp<Bytes>,
) -> Result<u64, Fault> {
    let (name, timeout) = (Bytes::from(handle.node.new_subscription()), ticket.timeout);
    let call = Call::on_proc(&topic, name.clone(), create);
    handle.start(ticket, POLICY, |id| {
        let this = Arc::clone(handle);
        let on_reply = move |_, reply| {
            let undo = Undo::new(&this, Call::on_proc(&topic, name.clone(), ProcOp::Destroy), None);
            this.end(id, |ticket| match this.event_of(ticket, reply) {
                done if done.status == status::RING_OK => {
                    undo.attach(ticket, Event { data: name, ..done })
                }
                failure => failure,
            });
        };
        handle.submit_action(&call.topic, call.action, timeout, on_reply).map(|_| Arc::new(()))
    })
}

/// Ends a claim without records, after a pause that keeps the host's loop from spinning.
fn skip(handle: &Arc<Handle>, id: u64) {
    let this = Arc::clone(handle);
    handle.spawn(async move {
        embedding::sleep(Diagnostics::RETRY_PAUSE).await;
        this.end(id, |ticket| this.event_of(ticket, Ok(Reply::Unclaimed)));
    });
}

fn on_claimed(handle: &Arc<Handle>, id: u64, reply: Result<Reply, Error>, has_headers: bool) {
    let Ok(Reply::Delivered(delivery)) = reply else {
        handle.end(id, |ticket| handle.event_of(ticket, reply));
        return;
    };
    let (claimed, now) = (&delivery.claimed, embedding::now());
    let left = claimed.until.map(|until| handle.node.time_until(until));
    let until = left.and_then(|left| now.checked_add(left));
    let undo = Undo::new(handle, Call::withdraw(&claimed.token), until);
    handle.end(id, |ticket| {
        undo.attach(ticket, encode::claimed(ticket.done(), &delivery, left, has_headers))
    });
}

impl Undo {
    fn new(handle: &Arc<Handle>, call: Call, until: Option<Instant>) -> Self {
        Self { handle: Arc::downgrade(handle), call: Mutex::new(Some(call)), until }
    }

    /// Makes the guard last until the host takes `done`. A thread that waits for it always does.
    fn attach(self, ticket: &Ticket, done: Event) -> Event {
        if ticket.queue().is_some() {
            return Event { source: Some(Arc::new(self)), ..done };
        }
        self.on_shown();
        done
    }
}

impl Source for Undo {
    /// Updates the time left, which decreases while the event is queued.
    fn fill(&self, event: &mut Event) -> bool {
        if let Some(until) = self.until {
            event.b = encode::nanos_left(Some(until.saturating_duration_since(embedding::now())));
        }
        true
    }

    fn on_shown(&self) {
        lock(&self.call).take();
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        let Some(Call { topic, action, .. }) = lock(&self.call).take() else { return };
        if let Some(handle) = self.handle.upgrade() {
            // Best effort: if this call fails, the claim times out or the subscription's lease
            // expires.
            let _: Result<RequestId, Error> = handle.node.submit(&topic, action, None, |_, _| ());
        }
    }
}

/// Core's limit on calls bounds these operations.
const POLICY: Policy = Policy::lasting(Effect::None).unlimited();
/// The node's calls are numbered from 1.
const NO_CALL: RequestId = RequestId(0);

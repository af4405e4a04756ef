//! Claims and subscriptions. A claim or subscription is undone if it never reaches the host
//! program, because its operation was cancelled or its event was dropped with the queue.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::Error;
use libring::diagnostics::Diagnostics;
use libring::raw::{ProcOp, Reply, RequestId};
use libring::simulation::embedding;

use super::{Call, encode};
use crate::error::Fault;
use crate::header::status;
use crate::header::types::RING_EV_DONE;
use crate::node::Handle;
use crate::node::pending::{Entry, OpKind};
use crate::queue::sink::{Sink, Target};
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

impl Handle {
    pub(super) fn begin_claim(
        self: &Arc<Self>,
        tag: u64,
        deadline: Duration,
        Call { action, ending, .. }: Call,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let (id, this, call) =
            (self.pending.new_op(0), Arc::clone(self), Arc::new(OnceLock::new()));
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Claim(Arc::clone(&call)) });
        let has_headers = ending.has_headers();
        let skips_transient = ending.skips_transient();
        let is_skipped = move |handle: &Self, error: &Error| {
            skips_transient && handle.node.diagnostics().is_transient(error)
        };
        let callback = move |_, answer| {
            this.safely(|| match answer {
                Err(error) if is_skipped(&this, &error) => this.skip_claim(tag, id),
                answer => this.on_claimed((tag, id), answer, has_headers),
            });
        };
        match self.node.submit("", action, Some(deadline), callback) {
            Ok(request) => {
                call.get_or_init(|| request);
                if !self.pending.has_op(id) {
                    self.node.abandon(request); // cancelled before the request id was stored
                }
            }
            Err(error) if is_skipped(self, &error) => self.skip_claim(tag, id),
            Err(error) => return self.on_submitted(id, Err(error)),
        }
        self.on_submitted(id, Ok(()))
    }

    pub(super) fn begin_subscription(
        self: &Arc<Self>,
        (tag, timeout): (u64, Option<Duration>),
        (topic, create): (Bytes, ProcOp<Bytes>),
        sink: Sink,
    ) -> Result<u64, Fault> {
        let (id, this) = (self.pending.new_op(0), Arc::clone(self));
        let name = Bytes::from(self.node.new_subscription());
        let call = Call::on_proc(&topic, name.clone(), create);
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Claim(Arc::default()) });
        let callback = move |_, answer| {
            let undo = Undo::new(&this, Call::on_proc(&topic, name.clone(), ProcOp::Destroy), None);
            let event = this.event_of(tag, id, answer);
            match event.status {
                status::RING_OK => this.hand_over(Event { data: name, ..event }, Some(undo)),
                _ => this.hand_over(event, None),
            }
        };
        let begun = self.node.submit(&call.topic, call.action, timeout, callback);
        self.on_submitted(id, begun.map(drop))
    }

    /// Ends a claim without records, after a pause that keeps the host's loop from spinning.
    fn skip_claim(self: &Arc<Self>, tag: u64, id: u64) {
        let this = Arc::clone(self);
        self.spawn(async move {
            embedding::sleep(Diagnostics::RETRY_PAUSE).await;
            this.hand_over(this.event_of(tag, id, Ok(Reply::Unclaimed)), None);
        });
    }

    fn on_submitted(self: &Arc<Self>, id: u64, begun: Result<(), Error>) -> Result<u64, Fault> {
        // If the operation was cancelled meanwhile, its completion event has been emitted, so this
        // function must not also return an error.
        if let Err(error) = begun
            && self.pending.take_op(id).is_some()
        {
            return Err(self.fault(error));
        }
        if self.closing.load(Ordering::SeqCst) {
            self.cancel_pending(id); // a concurrent close may have missed this operation
        }
        Ok(id)
    }

    fn on_claimed(
        self: &Arc<Self>,
        (tag, id): (u64, u64),
        answer: Result<Reply, Error>,
        has_headers: bool,
    ) {
        let Ok(Reply::Delivered(delivery)) = answer else {
            return self.hand_over(self.event_of(tag, id, answer), None);
        };
        let (claimed, now) = (&delivery.claimed, embedding::now());
        let left = claimed.until.map(|until| self.node.time_until(until));
        let until = left.and_then(|left| now.checked_add(left));
        let undo = Undo::new(self, Call::release(&claimed.token), until);
        let event = Event { tag, id, kind: RING_EV_DONE, ..Event::default() };
        self.hand_over(encode::claimed(event, &delivery, left, has_headers), Some(undo));
    }

    fn hand_over(&self, mut event: Event, undo: Option<Undo>) {
        let Some(Entry { sink, .. }) = self.pending.take_op(event.id) else { return };
        match (&sink.target, undo) {
            (Target::Queue(_), Some(undo)) => event.source = Some(Arc::new(undo)),
            (Target::Call(_), Some(undo)) => undo.on_shown(),
            (_, None) => {}
        }
        self.emit_end(&sink, event);
    }
}

impl Undo {
    fn new(handle: &Arc<Handle>, call: Call, until: Option<Instant>) -> Self {
        Self { handle: Arc::downgrade(handle), call: Mutex::new(Some(call)), until }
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

//! Scans and watches in progress. Each page is requested once the host program has drained the
//! previous one from its completion queue.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libring::Error;
use libring::diagnostics::Diagnostics;
use libring::raw::{Action, Reply, RequestId};
use ring_core::reader::close_abandoned;

use super::scan::Paging;
use crate::error::Fault;
use crate::header::types::RING_EV_STALENESS;
use crate::node::Handle;
use crate::node::operations::{Cancel, Cancelled, Effect, Policy, Ticket};
use crate::queue::ageing::Time;
use crate::queue::{Added, Event, Queue, Taken};
use crate::sys::sync::lock;

/// A running scan or watch.
struct Pager {
    /// A weak reference, because queues hold the pager and may outlive the node.
    handle: Weak<Handle>,
    queue: Arc<Queue>,
    tag: u64,
    id: u64,
    partition: Box<str>,
    /// The host's timeout. If there is none, a watch or an election's observer waits through any
    /// outage.
    timeout: Option<Duration>,
    /// The position of the operation. The thread that takes it ends the operation.
    pages: Mutex<Option<Paging>>,
}

pub(super) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    partition: &str,
    pages: Paging,
) -> Result<u64, Fault> {
    let (queue, tag, timeout) = (ticket.required_queue()?, ticket.tag, ticket.timeout);
    handle.start(ticket, Policy::lasting(Effect::None).unlimited(), |id| {
        let pager = Arc::new(Pager {
            handle: Arc::downgrade(handle),
            queue,
            tag,
            id,
            partition: partition.into(),
            timeout,
            pages: Mutex::new(Some(pages)),
        });
        pager.fetch(handle).map_err(|error| handle.fault(error))?;
        Ok(pager)
    })
}

impl Pager {
    fn fetch(self: &Arc<Self>, handle: &Handle) -> Result<(), Error> {
        let next = |pages: &Paging| (pages.action(), pages.timeout(self.timeout, handle.deadline));
        let next = lock(&self.pages).as_ref().map(next);
        let Some((action, timeout)) = next else {
            return Ok(()); // It was cancelled.
        };
        // A long poll outlives a cancellation by seconds, and must not keep the queue's descriptor.
        let (this, node) = (Arc::downgrade(self), Weak::clone(&self.handle));
        let callback = move |_, answer| match (this.upgrade(), node.upgrade(), answer) {
            (Some(this), Some(handle), answer) => this.on_answer(&handle, answer),
            (None, Some(handle), Ok(reply)) => {
                let Some(close) = close_abandoned(&reply) else { return };
                let _: Result<RequestId, Error> = handle.node.submit("", close, None, |_, _| {});
            }
            _ => {}
        };
        handle.node.submit(&self.partition, action, Some(timeout), callback).map(drop)
    }

    /// Handles a failed page: retries after a pause, or ends the operation.
    fn on_error(self: &Arc<Self>, handle: &Arc<Handle>, error: Error) {
        let can_resume = lock(&self.pages).as_ref().is_some_and(Paging::can_resume);
        if can_resume && self.timeout.is_none() && handle.node.diagnostics().is_transient(&error) {
            let this = Arc::clone(self);
            // If the node halts during the pause, the next call ends the operation. If the node
            // closes, it cancels the operation and drops this task.
            return handle.spawn(async move {
                libring::simulation::embedding::sleep(Diagnostics::RETRY_PAUSE).await;
                this.on_taken();
            });
        }
        let pages = lock(&self.pages).take();
        if let Some(pages) = pages {
            self.fail(handle, &pages, &handle.fault(error));
        }
    }

    /// Handles the reply to a page request. Never unwinds, because it runs on the node's thread.
    fn on_answer(self: &Arc<Self>, handle: &Arc<Handle>, answer: Result<Reply, Error>) {
        let work = || match answer {
            Err(error) if error != Error::Failed(libring::Failure::Interrupted) => {
                self.on_error(handle, error)
            }
            answer => self.take_page(handle, answer),
        };
        if let Err(panic) = catch_unwind(AssertUnwindSafe(work)) {
            let fault = handle.on_panic(panic);
            lock(&self.pages).take();
            handle.operations.fail(self.id, &fault);
        }
    }

    fn take_page(self: &Arc<Self>, handle: &Handle, answer: Result<Reply, Error>) {
        let mut events = Vec::new();
        let mut state = lock(&self.pages);
        let Some(pages) = state.as_mut() else {
            drop(state);
            // The operation was cancelled meanwhile: close the cursor that it opened.
            if let Some(close) = answer.as_ref().ok().and_then(close_abandoned) {
                self.let_go(handle, close);
            }
            return;
        };
        let more = pages.on_answer(self.tag, self.id, answer, &mut events);
        if let Some(event) = events.first_mut().filter(|event| event.kind == RING_EV_STALENESS) {
            event.keep_current(Time::AgeInA);
        }
        if more {
            let Some(last) = events.last_mut() else {
                drop(state);
                Arc::clone(self).on_taken();
                return;
            };
            let follower: Arc<dyn Taken> = Arc::<Self>::clone(self);
            last.then = Some(follower);
            // Add the events under the lock, so that the DONE of a concurrent cancellation follows
            // these events.
            let added = self.queue.add(events);
            drop(state);
            self.queue.announce(added);
            if added == Added::Dropped {
                self.cancel();
            }
            return;
        }
        let close = pages.close();
        state.take();
        drop(state);
        if let Some(close) = close {
            self.let_go(handle, close);
        }
        if let Some(done) = events.pop()
            && let Some(ticket) = handle.operations.take(self.id)
        {
            ticket.end_after(events, done);
        }
    }

    fn fail(&self, handle: &Handle, pages: &Paging, fault: &Fault) {
        handle.operations.end(self.id, |ticket| pages.ended(ticket.failed(fault)));
    }

    fn let_go(&self, handle: &Handle, close: Action) {
        // Best effort: if this fails, the snapshot expires after its idle timeout.
        let _: Result<RequestId, Error> =
            handle.node.submit(&self.partition, close, self.timeout, |_, _| {});
    }
}

impl Cancel for Pager {
    fn cancel(&self) -> Cancelled {
        let pages = lock(&self.pages).take();
        let (Some(mut pages), Some(handle)) = (pages, self.handle.upgrade()) else {
            return Cancelled::TooLate;
        };
        if let Some(close) = pages.close() {
            self.let_go(&handle, close);
        }
        self.fail(&handle, &pages, &Fault::cancelled());
        Cancelled::ByWork
    }

    fn stopped(&self, ticket: &Ticket) -> Option<Event> {
        let (pages, handle) = (lock(&self.pages).take()?, self.handle.upgrade()?);
        let closed = handle.fault(libring::Failure::Closed { maybe: false }.into());
        Some(pages.ended(ticket.failed(&closed)))
    }
}

impl Taken for Pager {
    fn on_taken(self: Arc<Self>) {
        let Some(handle) = self.handle.upgrade() else {
            return;
        };
        if let Err(error) = self.fetch(&handle) {
            self.on_error(&handle, error);
        }
    }
}

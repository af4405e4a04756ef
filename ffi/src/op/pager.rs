//! Scans and watches in progress. Each page is requested once the host program has drained the
//! previous one from its completion queue.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libring::Error;
use libring::diagnostics::Diagnostics;
use libring::raw::{Action, Operation, Reply, RequestId};
use ring_core::reader::close_abandoned;

use super::scan::Paging;
use crate::error::Fault;
use crate::header::status;
use crate::header::types::RING_EV_STALENESS;
use crate::node::Handle;
use crate::node::event::failed;
use crate::queue::ageing::Time;
use crate::queue::sink::Sink;
use crate::queue::{Added, Event, Queue, Taken};
use crate::sys::sync::lock;

/// A running scan or watch.
pub(crate) struct Pager {
    /// A weak reference, because queues hold the pager and may outlive the node.
    handle: Weak<Handle>,
    pub(crate) queue: Arc<Queue>,
    tag: u64,
    id: u64,
    partition: Box<str>,
    operation: Operation,
    /// The host's timeout. If there is none, a watch or an election's observer waits through any
    /// outage.
    timeout: Option<Duration>,
    /// The position of the operation; `None` once it has ended.
    pages: Mutex<Option<Paging>>,
}

impl Pager {
    pub(crate) fn begin(
        handle: &Arc<Handle>,
        sink: Sink,
        (tag, partition, timeout): (u64, &str, Option<Duration>),
        pages: Paging,
    ) -> Result<u64, Fault> {
        let id = handle.pending.new_op(0);
        let pager = Arc::new(Self {
            handle: Arc::downgrade(handle),
            queue: sink.queue()?,
            operation: sink.operation,
            tag,
            id,
            partition: partition.into(),
            timeout,
            pages: Mutex::new(Some(pages)),
        });
        lock(&handle.pending.pagers).insert(id, Arc::clone(&pager));
        let begun = pager.fetch(handle).map_err(|error| handle.fault(error));
        // If the operation was cancelled meanwhile, its completion event (DONE) has been emitted,
        // so this function must not also return an error.
        if let Err(fault) = begun
            && lock(&pager.pages).take().is_some()
        {
            lock(&handle.pending.pagers).remove(&id);
            return Err(fault);
        }
        if handle.closing.load(Ordering::SeqCst) {
            pager.cancel(handle); // a concurrent close may have missed this operation
        }
        Ok(id)
    }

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
            self.end(handle, pages.ended(failed(self.tag, self.id, &handle.fault(error))));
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
            let event = handle.event_of_panic(self.tag, self.id, panic);
            if lock(&self.pages).take().is_some() {
                self.end(handle, event);
            }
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
                self.cancel(handle);
            }
            return;
        }
        let close = pages.close();
        state.take();
        drop(state);
        if let Some(close) = close {
            self.let_go(handle, close);
        }
        events.iter_mut().for_each(|event| event.name_failure(&self.operation));
        self.queue.push_all(events);
        self.forget(handle);
    }

    /// Cancels the operation. Returns false if it had already ended.
    pub(crate) fn cancel(&self, handle: &Handle) -> bool {
        let Some(mut pages) = lock(&self.pages).take() else {
            return false;
        };
        if let Some(close) = pages.close() {
            self.let_go(handle, close);
        }
        let fault = Fault::new(status::RING_CANCELLED, "cancelled");
        self.end(handle, pages.ended(failed(self.tag, self.id, &fault)));
        true
    }

    fn end(&self, handle: &Handle, mut event: Event) {
        event.name_failure(&self.operation);
        self.queue.push(event);
        self.forget(handle);
    }

    fn forget(&self, handle: &Handle) {
        lock(&handle.pending.pagers).remove(&self.id);
        handle.end_one();
    }

    fn let_go(&self, handle: &Handle, close: Action) {
        // Best effort: if this fails, the snapshot expires after its idle timeout.
        let _: Result<RequestId, Error> =
            handle.node.submit(&self.partition, close, self.timeout, |_, _| {});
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

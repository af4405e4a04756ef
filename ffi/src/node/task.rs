//! Operations that run a future on the node's threads.

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use libring::simulation::embedding;
use libring::{Error, Failure};
use tokio::sync::oneshot;

use super::Handle;
use super::operations::{AtClose, Cancel, Effect, Policy, Ticket};
use crate::error::Fault;
use crate::queue::{Event, Taken};
use crate::sys::sync::lock;

/// Runs a future of the Rust API, which returns the fields `a` and `data` of DONE. If a close would
/// wait for the operation, its timeout applies to the whole future.
pub(crate) fn spawn(
    handle: &Arc<Handle>,
    ticket: Ticket,
    policy: Policy,
    work: impl Future<Output = Result<(u64, Bytes), Error>> + Send + 'static,
) -> Result<u64, Fault> {
    let timeout = handle.timeout_of(&ticket);
    let late =
        if policy.effect == Effect::None { Failure::Deadline } else { Failure::OutcomeUnknown };
    let work = Box::pin(work);
    let bounded = async move {
        match policy.at_close {
            AtClose::Wait => embedding::timeout(timeout, work).await.unwrap_or(Err(late.into())),
            AtClose::Cancel => work.await,
        }
    };
    spawn_with(handle, ticket, policy, |_| Ok(bounded), finish)
}

/// Runs the future that `work` makes for the operation's id, until it ends or the operation does.
/// `done` converts its output, and is called only if the host will receive that.
pub(crate) fn spawn_with<F: Future<Output: Send> + Send + 'static>(
    handle: &Arc<Handle>,
    ticket: Ticket,
    policy: Policy,
    work: impl FnOnce(u64) -> Result<F, Fault>,
    done: impl FnOnce(&Arc<Handle>, &Ticket, F::Output) -> Event + Send + 'static,
) -> Result<u64, Fault> {
    handle.start(ticket, policy, |id| {
        // After a panic the node has its defect before the duty is dropped.
        let work = Handle::task(Arc::downgrade(handle), work(id)?);
        let (duty, (stop, stopped)) = (Duty::new(handle, id), oneshot::channel());
        handle.spawn(async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                output = work => {
                    if let Some(output) = output {
                        duty.end(|handle, ticket| done(handle, ticket, output));
                    }
                }
            }
        });
        Ok(Arc::new(Stop { _sender: stop }))
    })
}

/// The DONE for the result of a future of the Rust API.
pub(crate) fn finish(
    handle: &Arc<Handle>,
    ticket: &Ticket,
    result: Result<(u64, Bytes), Error>,
) -> Event {
    ticket.result(result.map_err(|error| handle.fault(error)))
}

/// Adds events of an operation, and waits until the host has taken them or they are dropped.
pub(crate) async fn emit(handle: &Handle, id: u64, mut events: Vec<Event>) {
    let Some(last) = events.last_mut() else { return };
    let (signal, taken) = oneshot::channel();
    last.then = Some(Arc::new(Signal(Mutex::new(Some(signal)))));
    handle.operations.emit(id, events);
    let _: Result<(), oneshot::error::RecvError> = taken.await;
}

/// A task's duty to end a registered operation. If the task is dropped first, as when the node
/// stops, this ends the operation.
pub(crate) struct Duty {
    handle: Weak<Handle>,
    id: u64,
}

impl Duty {
    pub(crate) fn new(handle: &Arc<Handle>, id: u64) -> Self {
        Self { handle: Arc::downgrade(handle), id }
    }

    pub(crate) fn end(mut self, done: impl FnOnce(&Arc<Handle>, &Ticket) -> Event) {
        let Some(handle) = std::mem::take(&mut self.handle).upgrade() else { return };
        handle.end(self.id, |ticket| done(&handle, ticket));
    }
}

impl Drop for Duty {
    fn drop(&mut self) {
        if let Some(handle) = self.handle.upgrade() {
            handle.safely(|| handle.end_as_stopped(self.id));
        }
    }
}

/// Dropping it ends a task.
struct Stop {
    _sender: oneshot::Sender<()>,
}

impl Cancel for Stop {}

/// Closes its channel when an event leaves its queue.
struct Signal(Mutex<Option<oneshot::Sender<()>>>);

impl Taken for Signal {
    fn on_taken(self: Arc<Self>) {
        drop(lock(&self.0).take());
    }
}

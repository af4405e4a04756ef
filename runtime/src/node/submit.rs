//! The node for a binding to another language: calls that end in a completion instead of a future,
//! and an end that blocks. A program in Rust wants [`crate::Partition`].

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply, TransactionAction};
use ring_core::event::{Event, Halt};
use ring_core::ids::{RequestId, Token};
use ring_core::shard::transaction::command::Op;
use ring_core::time::Instant;

use super::Node;
use crate::error::Error;
use crate::semaphore::new_holder;
use crate::shared::events::Phase;
use crate::shared::leases::Offer;

impl Node {
    /// Begins a call on a partition and gives its number, which no other call of this node ever
    /// has. `done` is told exactly once how it ended, possibly before this returns; after an error
    /// it never is. It runs on a thread of the node, or on one that has just begun a call or a request of
    /// it; it must not hold that up, and no lock is held that another call of the node waits for. Writes to a partition keep their order. Without `deadline` the node's own counts.
    ///
    /// # Errors
    /// [`Error::Refused`] when there is no room or the node has ended: nothing happened.
    pub fn submit(
        &self,
        partition: &str,
        action: Action,
        deadline: Option<Duration>,
        done: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<RequestId, Error> {
        let shared = &self.inner.shared;
        let deadline = deadline.unwrap_or(shared.options.deadline);
        shared.calls.begin(partition, action, deadline, Box::new(done))
    }

    /// As [`Node::submit`], for a transaction. Its commit ends the leases that it releases.
    ///
    /// # Errors
    /// As [`Node::submit`].
    pub fn submit_transaction(
        &self,
        ops: Vec<Op<Bytes>>,
        deadline: Option<Duration>,
        done: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<RequestId, Error> {
        let released = ops.iter().filter_map(|op| {
            let Op::Release { holder, token, .. } = op else { return None };
            self.inner.shared.events.held.offer(holder, *token)
        });
        let released: Vec<Offer> = released.collect();
        let shared = Arc::clone(&self.inner.shared);
        let action = Action::Transaction(TransactionAction::Commit { ops });
        self.submit("", action, deadline, move |request, result| {
            for offer in released {
                if result.as_ref().is_ok_and(Reply::is_committed) {
                    shared.events.held.end(&offer);
                } else if result.as_ref().is_err_and(Error::is_outcome_unknown) {
                    offer.lose();
                }
            }
            done(request, result);
        })
    }

    /// Ends a call for its caller, on the caller's thread: its completion is told
    /// [`Failure::OutcomeUnknown`] if it may have changed something, else
    /// [`Failure::Interrupted`]. It goes on inside, and its room is free when it has ended there. False: it has ended before.
    ///
    /// A claim or an acquire also ends inside, and what it has got is released.
    pub fn abandon(&self, request: RequestId) -> bool {
        let Some((done, write)) = self.inner.shared.calls.abandon(request) else {
            return false;
        };
        let failure = if write { Failure::OutcomeUnknown } else { Failure::Interrupted };
        done(request, Err(failure.into()));
        true
    }

    /// Ends the node, for all who hold a clone of it, and waits for that: in good order as
    /// [`Node::close`], or at once, as if the process had been killed. Only for a thread that is
    /// none of a node's and outside of any executor. False: a disk that does not answer keeps a
    /// thread from ending.
    pub fn shut_down(&self, in_order: bool) -> bool {
        let threads = self.inner.threads.lock().take();
        threads.is_none_or(|threads| threads.stop_here(in_order))
    }

    /// Stops the node without waiting for it: from now on nothing is written to its directory, and
    /// its calls end with [`Failure::Closed`].
    pub fn fail_stop(&self) {
        self.inner.shared.seal();
        self.inner.shared.inbox.close();
    }

    /// For who has found a defect of this library: stops the node as [`Node::fail_stop`], and it halts, which
    /// [`Event::Halted`] tells: [`Halt::Defect`] with what was found, the first of several.
    pub fn halt_on_defect(&self, what: impl Into<String>) {
        self.inner.shared.halt_on_defect(what.into());
    }

    /// Tells `listener` what happens, on a thread of the node, until the node ends. It must not block. Its panic is a defect,
    /// and the node halts.
    pub fn listen(&self, listener: impl FnMut(Event) + Send + 'static) {
        if let Some(threads) = &*self.inner.threads.lock() {
            threads.listen(self.events(), Box::new(listener));
        }
    }

    /// A name that no other holder of a semaphore has.
    #[must_use]
    pub fn new_holder(&self) -> Bytes {
        new_holder(&self.inner.shared)
    }

    /// A host holds something from now on; says for how long it may rely on that. To be called from the completion that
    /// said so.
    pub fn note_held(&self, holder: Bytes, token: Token, until: Instant) -> Duration {
        let shared = &self.inner.shared;
        shared.events.held.add(holder, token, until);
        until.since(shared.clock.instant())
    }

    /// It gives that back.
    pub fn note_released(&self, holder: &Bytes) {
        self.inner.shared.events.held.remove(holder);
    }

    /// How much longer a holder may rely on what it has; zero: it has nothing.
    #[must_use]
    pub fn lease_left(&self, holder: &[u8]) -> Duration {
        let shared = &self.inner.shared;
        let until = shared.events.held.until(holder);
        until.map_or(Duration::ZERO, |until| until.since(shared.clock.instant()))
    }

    /// Runs something on the node's own threads, until the node ends: then it is dropped, as it is here when the node has
    /// ended.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(executor) = self.inner.own_executor() {
            executor.spawn(task);
        }
    }

    /// Why the node has halted, if it has.
    #[must_use]
    pub fn halt(&self) -> Option<Halt> {
        match &*self.inner.shared.events.phase().borrow() {
            Phase::Halted(halt) => Some(halt.clone()),
            Phase::Opening { .. } | Phase::Up | Phase::Closed => None,
        }
    }

    /// The defect of this library for which the node halts, or has halted.
    #[must_use]
    pub fn defect(&self) -> Option<&str> {
        self.inner.shared.defect.get().map(String::as_str)
    }
}

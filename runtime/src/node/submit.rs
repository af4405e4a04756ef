//! The API for bindings to other languages: calls with callbacks instead of futures, and a blocking
//! shutdown. Rust programs should use [`crate::Partition`].

use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, KeyRead, Reply, TransactionAction};
use ring_core::event::{Event, Halt};
use ring_core::ids::{RequestId, Token};
use ring_core::shard::topic::command::TopicOutcome;
use ring_core::shard::topic::job::command::NOT_KEPT;
use ring_core::shard::transaction::command::Op;

use super::Node;
use crate::error::Error;
use crate::state::events::Phase;
use crate::state::inbox::Item;
use crate::state::leases::LeaseId;
use crate::sys::errand;
use crate::sys::mailbox::Closed;
use crate::sys::task::Task;
use crate::topic::job::not_kept;
use crate::topic::work::staging::stage_and_commit;

impl Node {
    /// Starts a call on a partition and returns its id, which is unique within this node. Writes to
    /// a partition keep their order. Without `deadline`, the node's default applies.
    ///
    /// `done` receives the result exactly once, possibly before this method returns. If this method
    /// returns an error, `done` is never called.
    ///
    /// `done` must not block. It runs on one of the node's threads, or on a thread that has just
    /// started a call or request on the node. `done` may start other calls, because its thread
    /// holds no lock that those calls would wait for.
    ///
    /// # Errors
    /// [`Error::Refused`] if a limit is reached or the node has stopped. The call then has no
    /// effect.
    #[doc(hidden)]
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

    /// The reply to a read, if the read cache has it. Otherwise [submit](Node::submit) the read.
    #[doc(hidden)]
    #[must_use]
    pub fn cached(&self, partition: &[u8], read: &KeyRead<'_, &[u8]>) -> Option<Reply> {
        self.inner.shared.calls.cache.as_ref()?.lookup(partition, read)
    }

    /// Like [`Node::submit`], for a transaction. It publishes the results of the jobs that it acks.
    ///
    /// # Errors
    /// The same as [`Node::submit`].
    #[doc(hidden)]
    pub fn submit_transaction(
        &self,
        ops: Vec<Op<Bytes>>,
        deadline: Option<Duration>,
        done: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<RequestId, Error> {
        let released = ops.iter().filter_map(|op| {
            let Op::Release { name, holder, token } = op else { return None };
            let name = String::from_utf8_lossy(name).into();
            Some(LeaseId { name, holder: holder.clone(), token: *token })
        });
        let released: Vec<LeaseId> = released.collect();
        let shared = Arc::clone(&self.inner.shared);
        let deadline = deadline.unwrap_or(shared.options.deadline);
        let results = self.unstaged_results(&ops);
        let action = Action::Transaction(TransactionAction::Commit { ops });
        let done = move |request, result: Result<Reply, Error>| {
            // The caller may not learn an outcome that core knows.
            if result.as_ref().is_err_and(Error::is_outcome_unknown) {
                released.iter().for_each(|lease| shared.calls.leases.lose(lease));
            }
            match result {
                Ok(Reply::Topic(TopicOutcome::Refused(NOT_KEPT))) => done(request, Err(not_kept())),
                result => done(request, result),
            }
        };
        stage_and_commit(&self.inner.shared, results, action, deadline, Box::new(done))
    }

    /// Abandons a call and runs its callback on this thread. The callback receives
    /// [`Failure::OutcomeUnknown`] for a write, and [`Failure::Interrupted`] otherwise. The call
    /// continues inside the node, and counts towards the limits until core completes it. Returns
    /// false if the call has already ended.
    ///
    /// A call that claims records or acquires a lease is also cancelled inside the node, and any
    /// claim or lease that it obtained is released.
    #[doc(hidden)]
    pub fn abandon(&self, request: RequestId) -> bool {
        let Some((done, write)) = self.inner.shared.calls.abandon(request) else {
            return false;
        };
        let failure = if write { Failure::OutcomeUnknown } else { Failure::Interrupted };
        done(request, Err(failure.into()));
        true
    }

    /// Takes the first step of a clean shutdown: this member leaves the hash ring, and sends new
    /// requests to other members. It does not wait.
    #[doc(hidden)]
    pub fn drain(&self) {
        let _: Result<(), Closed> = self.inner.shared.inbox.put(Item::Drain(mpsc::channel().0), 0);
    }

    /// Stops the node, for all clones of this handle, and blocks until it has stopped. With
    /// `in_order` it shuts down cleanly, like [`Node::close`]; otherwise it stops immediately, as
    /// if the process had been killed. Returns false if an unresponsive disk prevents a thread from
    /// exiting. If a shutdown has already begun, this waits for its end.
    ///
    /// Do not call this on a node's thread or inside an executor.
    #[doc(hidden)]
    pub fn shut_down(&self, in_order: bool) -> bool {
        let threads = self.inner.threads.lock().take();
        match (threads, self.inner.shared.lane.as_ref()) {
            (Some(threads), _) => threads.stop_here(in_order),
            (None, None) => self.inner.stopped.wait_blocking(),
            // A simulated host cannot block, so the node stops at once.
            (None, Some(lane)) => {
                lane.end();
                true
            }
        }
    }

    /// Stops the node without waiting. Nothing more is written to its data directory, and its calls
    /// fail with [`Failure::Closed`].
    #[doc(hidden)]
    pub fn fail_stop(&self) {
        self.inner.shared.shutdown.seal();
        self.inner.shared.inbox.close();
    }

    /// Halts the node because a binding has detected a bug in libring. The node stops as with
    /// [`Node::fail_stop`], and emits [`Event::Halted`] with a [`Halt::Defect`] that describes the
    /// first bug reported.
    #[doc(hidden)]
    pub fn halt_on_defect(&self, what: impl Into<String>) {
        self.inner.shared.shutdown.halt_on_defect(what.into());
    }

    /// Passes each event to `listener`, on one of the node's threads, until the node stops. The
    /// listener must not block. If it panics, the node halts.
    #[doc(hidden)]
    pub fn listen(&self, listener: impl FnMut(Event) + Send + 'static) {
        if let Some(threads) = &*self.inner.threads.lock() {
            threads.listen(self.events(), Box::new(listener));
        }
    }

    /// Generates a unique holder name for a semaphore.
    #[doc(hidden)]
    #[must_use]
    pub fn new_holder(&self) -> Bytes {
        self.inner.shared.holders.generate()
    }

    /// Whether a lease is valid.
    #[doc(hidden)]
    #[must_use]
    pub fn is_lease_held(&self, name: &[u8], holder: &[u8], token: Token) -> bool {
        !self.inner.shared.calls.leases.left(name, holder, token).is_zero()
    }

    /// The remaining validity of the holder's latest lease, or zero if that has ended.
    #[doc(hidden)]
    #[must_use]
    pub fn lease_left(&self, holder: &[u8]) -> Duration {
        self.inner.shared.calls.leases.latest_of(holder).map_or(Duration::ZERO, |(.., left)| left)
    }

    /// The name and the token of the lease that `lease_left` describes.
    #[doc(hidden)]
    #[must_use]
    pub fn valid_lease(&self, holder: &[u8]) -> Option<(String, Token)> {
        self.inner.shared.calls.leases.latest_of(holder).map(|(name, token, _)| (name, token))
    }

    /// Runs a task on the node's own threads. The task is dropped when the node stops, or
    /// immediately if it has already stopped.
    #[doc(hidden)]
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    /// Polls a future now, and again on each thread that wakes it, so it needs no task. It must not
    /// block or use timers, and may await only the response to a request of this node.
    #[doc(hidden)]
    pub fn start_errand(&self, errand: impl Future<Output = ()> + Send + 'static) {
        if self.inner.shared.lane.is_some() { self.spawn(errand) } else { errand::start(errand) }
    }

    /// Runs `wake`, which gives a response to a handler's errand. While several requests are being
    /// handled, the core thread runs it, so that the program's thread does not poll the errands.
    #[doc(hidden)]
    pub fn wake_errand(&self, wake: impl FnOnce() + Send + 'static) {
        let shared = &self.inner.shared;
        if shared.lane.is_some() || !shared.inbox.is_handling_several() {
            return wake();
        }
        let _: Result<(), Closed> = shared.inbox.put(Item::Visit(Box::new(|_, _| wake())), 0);
    }

    fn spawn_boxed(&self, task: Task) {
        match (self.inner.own_executor(), self.inner.shared.lane.as_ref()) {
            (Some(_), Some(lane)) => lane.spawn_boxed(task),
            (Some(executor), None) => drop(executor.spawn(task)),
            (None, _) => {}
        }
    }

    /// Why the node has halted, if it has.
    #[doc(hidden)]
    #[must_use]
    pub fn halt(&self) -> Option<Halt> {
        match &*self.inner.shared.events.phase().borrow() {
            Phase::Halted(halt) => Some(halt.clone()),
            Phase::Opening { .. } | Phase::Up | Phase::Closed => None,
        }
    }

    /// The bug in libring, if any, that has halted the node or is about to halt it.
    #[doc(hidden)]
    #[must_use]
    pub fn defect(&self) -> Option<&str> {
        self.inner.shared.shutdown.defect()
    }
}

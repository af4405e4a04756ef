//! The task that keeps a mirror current. It runs on the node's own threads, so an application that
//! blocks its executor still has a current mirror.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::reader::{MirrorCall, MirrorCopy, MirrorEnd, MirrorReader, close_abandoned};
use tokio::sync::{Notify, mpsc};

use crate::error::Error;
use crate::error::mirror::MirrorError;
use crate::partition::Partition;
use crate::state::Shared;
use crate::state::calls::{Answer, Origin};
use crate::state::events::Phase;
use crate::sys::locks::RwLock;
use crate::sys::{time, watched};

/// What a mirror's task shares with its handles.
pub(super) struct Published {
    /// The lock is held only for a lookup or an exchange. An error is final.
    state: RwLock<Result<Option<MirrorCopy>, MirrorError>>,
    changed: Notify,
    /// The number of refreshes that have been requested.
    refreshes: AtomicU64,
    /// Wakes the task.
    requested: Notify,
    /// A child of `fork()` has no task, and may have inherited a held lock.
    fork: forkguard::Guard,
}

/// The task. It does not keep the node up, and ends the mirror when it is dropped.
pub(super) struct Follower {
    shared: Arc<Shared>,
    partition: Arc<str>,
    deadline: Duration,
    max_bytes: u64,
    published: Arc<Published>,
}

impl Published {
    /// Reads the copy of a mirror that has been loaded.
    pub(super) fn read<T>(&self, read: impl FnOnce(&MirrorCopy) -> T) -> Result<T, MirrorError> {
        Ok(self.inspect(|copy| Some(read(copy)))?.expect("a handle exists only after the load"))
    }

    /// Waits until `check` returns a result for the copy.
    pub(super) async fn until<T>(
        &self,
        check: impl Fn(&MirrorCopy) -> Option<T>,
    ) -> Result<T, MirrorError> {
        watched::until(&self.changed, || self.inspect(&check).transpose()).await
    }

    /// Returns the number of the new refresh.
    pub(super) fn request_refresh(&self) -> Result<u64, MirrorError> {
        self.read(|_| ())?;
        let number = self.refreshes.fetch_add(1, Ordering::SeqCst) + 1;
        self.requested.notify_one();
        Ok(number)
    }

    /// Ends the mirror, unless it has ended.
    pub(super) fn end(&self, error: MirrorError) {
        if !self.is_forked() {
            self.set(Err(error));
            self.requested.notify_one();
        }
    }

    fn set(&self, new: Result<Option<MirrorCopy>, MirrorError>) {
        let mut state = self.state.write();
        let old = state.is_ok().then(|| std::mem::replace(&mut *state, new));
        drop(state);
        self.changed.notify_waiters();
        // Freeing a large copy takes time, for which no reader waits.
        drop(old);
    }

    fn inspect<T>(
        &self,
        check: impl FnOnce(&MirrorCopy) -> Option<T>,
    ) -> Result<Option<T>, MirrorError> {
        if self.is_forked() {
            return Err(MirrorError::Forked);
        }
        Ok(self.state.read().as_ref().map_err(Clone::clone)?.as_ref().and_then(check))
    }

    fn is_forked(&self) -> bool {
        self.fork.clone().detected_fork()
    }
}

impl Follower {
    pub(super) fn spawn(
        partition: &Partition,
        reader: MirrorReader,
        max_bytes: u64,
    ) -> Result<Arc<Published>, MirrorError> {
        let published = Arc::new(Published {
            state: RwLock::new(Ok(None)),
            changed: Notify::new(),
            refreshes: AtomicU64::new(0),
            requested: Notify::new(),
            fork: forkguard::new(),
        });
        let follower = Self {
            shared: Arc::clone(partition.shared()),
            partition: Arc::clone(&partition.name),
            deadline: partition.deadline,
            max_bytes,
            published: Arc::clone(&published),
        };
        let threads = partition.node.threads.lock();
        threads.as_ref().ok_or(MirrorError::Closed)?.spawn(follower.run(reader));
        Ok(published)
    }

    async fn run(self, mut reader: MirrorReader) {
        // It holds one result for each call in flight.
        let (sender, mut results) = mpsc::unbounded_channel();
        let Err(error) = self.follow(&mut reader, sender, &mut results).await;
        self.published.end(error);

        // Best effort: if a call fails, the snapshot expires after its idle timeout.
        let close = |action| drop(self.shared.calls.call(&self.partition, action, self.deadline));
        reader.close().for_each(close);
        while let Some((_, answer)) = results.recv().await {
            if let Some(action) = answer.as_ref().ok().and_then(close_abandoned) {
                close(action);
            }
        }
    }

    async fn follow(
        &self,
        reader: &mut MirrorReader,
        sender: mpsc::UnboundedSender<(u64, Answer)>,
        results: &mut mpsc::UnboundedReceiver<(u64, Answer)>,
    ) -> Result<Infallible, MirrorError> {
        loop {
            self.published.inspect(|_| Some(()))?;
            let now = self.shared.clock.instant();
            reader.request_refreshes(self.published.refreshes.load(Ordering::SeqCst));
            while let Some(call) = reader.poll(now) {
                self.submit(call, &sender);
            }
            let timer = async {
                match reader.due() {
                    Some(due) => time::sleep(due.since(now)).await,
                    None => pending().await,
                }
            };
            let result = tokio::select! {
                biased;
                result = results.recv() => result,
                () = self.published.requested.notified() => None,
                () = timer => None,
            };
            if let Some((id, answer)) = result {
                self.on_answer(reader, id, answer)?;
                self.published.set(Ok(reader.copy()));
            }
        }
    }

    fn submit(&self, call: MirrorCall, results: &mpsc::UnboundedSender<(u64, Answer)>) {
        let MirrorCall { id, action, wait, .. } = call;
        let (calls, sender) = (&self.shared.calls, results.clone());
        let done = Box::new(move |_, answer| drop(sender.send((id, answer))));
        let deadline = self.deadline.saturating_add(wait);
        if let Err(error) =
            calls.begin_for(Origin::WorkLoop, &self.partition, action, deadline, done)
        {
            drop(results.send((id, Err(error))));
        }
    }

    fn on_answer(
        &self,
        reader: &mut MirrorReader,
        id: u64,
        answer: Answer,
    ) -> Result<(), MirrorError> {
        let now = self.shared.clock.instant();
        let handled = match answer {
            Ok(reply) => reader.on_reply(now, id, reply),
            Err(Error::Failed(Failure::Interrupted)) => reader.on_failure(now, id),
            Err(Error::Failed(Failure::Closed { .. })) => return Err(self.stopped()),
            Err(error) if error.is_transient() && self.shared.last_turn.is_replaced() => {
                return Err(MirrorError::Replaced);
            }
            Err(error) if error.is_transient() && reader.resumes() => reader.on_failure(now, id),
            Err(error) => return Err(MirrorError::Call(error)),
        };
        handled.map_err(|end| match end {
            MirrorEnd::TooLarge => MirrorError::TooLarge { max_bytes: self.max_bytes },
            MirrorEnd::Failed(failure) => MirrorError::Call(failure.into()),
            _ => MirrorError::Call(Failure::Malformed.into()),
        })
    }

    /// The error for a node that has stopped.
    fn stopped(&self) -> MirrorError {
        match *self.shared.events.phase().borrow() {
            Phase::Halted(_) => MirrorError::Call(Refused::Halted.into()),
            Phase::Opening { .. } | Phase::Up | Phase::Closed => MirrorError::Closed,
        }
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.published.end(self.stopped());
    }
}

//! A multi-producer, single-consumer queue whose consumer takes all queued items at once.

use std::time::{Duration, Instant};

use ring_core::ids::len_u64;
use tokio::sync::Notify;

use super::locks::{Condvar, Mutex, MutexGuard};
use super::{time, world};

/// The queue. The consumer swaps out the whole vector, so it takes the lock only once per batch.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    state: Mutex<State<T>>,
    ready: Condvar,
    /// Replaces `ready` on a simulated host, where the consumer is a task.
    woken: Option<Notify>,
}

#[derive(Debug)]
struct State<T> {
    items: Vec<T>,
    bytes: usize,
    nudged: bool,
    /// Whether the consumer waits and no producer has woken it yet.
    is_asleep: bool,
    closed: bool,
}

/// The mailbox is closed and accepts no more items.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Closed;

/// Why a mailbox rejected an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PushError {
    /// The queued bytes have reached `limit`.
    Full {
        limit: u64,
    },
    Closed,
}

/// The result of taking from a mailbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    /// Items were taken, with this total size in bytes.
    Items(usize),
    /// No item arrived in time.
    Late,
    /// The mailbox is empty and closed.
    Closed,
}

impl<T> Mailbox<T> {
    pub(crate) fn new() -> Self {
        let state =
            State { items: Vec::new(), bytes: 0, nudged: false, is_asleep: false, closed: false };
        Self {
            state: Mutex::new(state),
            ready: Condvar::new(),
            woken: world::is_active().then(Notify::new),
        }
    }

    /// Queues an item and wakes the consumer.
    pub(crate) fn push(&self, item: T, bytes: usize) -> Result<(), Closed> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Closed);
        }
        state.items.push(item);
        state.bytes += bytes;
        self.unlock_and_wake(state);
        Ok(())
    }

    /// Like `push`, but does not wake the consumer. The caller must drain the mailbox itself or
    /// call [`Mailbox::nudge`].
    pub(crate) fn push_quietly(&self, item: T, bytes: usize) -> Result<(), Closed> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(Closed);
        }
        state.items.push(item);
        state.bytes += bytes;
        Ok(())
    }

    /// Like `push_quietly`, but fails if at least `most` bytes are already queued.
    pub(crate) fn push_quietly_if_room(
        &self,
        item: T,
        bytes: usize,
        most: usize,
    ) -> Result<(), PushError> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(PushError::Closed);
        }
        if state.bytes >= most {
            return Err(PushError::Full { limit: len_u64(most) });
        }
        state.items.push(item);
        state.bytes += bytes;
        Ok(())
    }

    /// Queues all items in order and leaves `items` empty. Drops them if the mailbox is closed.
    /// With `wakes`, the consumer is woken for these items, and for earlier quiet ones.
    pub(crate) fn push_all(&self, items: &mut Vec<T>, wakes: bool) {
        let mut state = self.state.lock();
        if state.closed {
            items.clear();
        } else if state.items.is_empty() && !items.is_empty() {
            std::mem::swap(&mut state.items, items);
        } else {
            state.items.append(items);
        }
        if wakes && !state.items.is_empty() {
            self.unlock_and_wake(state);
        }
    }

    /// Wakes the consumer after a quiet push.
    pub(crate) fn wake(&self) {
        self.unlock_and_wake(self.state.lock());
    }

    /// Makes the consumer's wait return even if the mailbox is empty.
    pub(crate) fn nudge(&self) {
        let mut state = self.state.lock();
        state.nudged = true;
        self.unlock_and_wake(state);
    }

    /// The total size of the queued items.
    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Shows the queued items to `look`, which must be quick.
    pub(crate) fn peek<R>(&self, look: impl FnOnce(&[T]) -> R) -> R {
        look(&self.state.lock().items)
    }

    /// [`Mailbox::wait`] for the body of a thread, which may be a task of a simulation.
    pub(crate) async fn idle(&self, until: Option<Instant>) {
        match &self.woken {
            Some(woken) => self.await_wake(woken, until).await,
            None => self.wait(until),
        }
    }

    /// Like `wait`, but yields.
    async fn await_wake(&self, woken: &Notify, until: Option<Instant>) {
        loop {
            let left = until.map_or(Duration::MAX, |until| until - time::now());
            {
                let mut state = self.state.lock();
                let is_nudged = std::mem::take(&mut state.nudged);
                let is_ready = is_nudged || !state.items.is_empty() || state.closed;
                state.is_asleep = !is_ready && !left.is_zero();
                if !state.is_asleep {
                    return;
                }
            }
            let _: Result<(), _> = time::timeout(left, woken.notified()).await;
        }
    }

    /// [`Mailbox::wait`], and then [`Mailbox::take_now`].
    #[cfg(test)]
    pub(crate) fn take(&self, into: &mut Vec<T>, until: Option<Instant>) -> Taken {
        self.wait(until);
        self.take_now(into)
    }

    /// Moves all queued items into `into`, which must be empty.
    pub(crate) fn take_now(&self, into: &mut Vec<T>) -> Taken {
        self.state.lock().take(into)
    }

    /// Waits for an item, the deadline `until`, a nudge, or the closing of the mailbox.
    pub(crate) fn wait(&self, until: Option<Instant>) {
        let mut state = self.state.lock();
        while !std::mem::take(&mut state.nudged) && state.items.is_empty() && !state.closed {
            if until.is_some_and(|until| Instant::now() >= until) {
                return;
            }
            state = self.sleep(state, until);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().items.is_empty()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Rejects further items. Those already queued can still be taken.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.ready.notify_all();
        self.woken.iter().for_each(Notify::notify_one);
    }

    fn sleep<'a>(
        &self,
        mut state: MutexGuard<'a, State<T>>,
        until: Option<Instant>,
    ) -> MutexGuard<'a, State<T>> {
        state.is_asleep = true;
        state = self.ready.wait(state, until);
        state.is_asleep = false;
        state
    }

    /// Notifies the consumer once per sleep. Many items may arrive before a woken consumer runs,
    /// and a notification can cost a system call.
    fn unlock_and_wake(&self, mut state: MutexGuard<'_, State<T>>) {
        let was_asleep = std::mem::take(&mut state.is_asleep);
        drop(state);
        if was_asleep {
            self.ready.notify_one();
            self.woken.iter().for_each(Notify::notify_one);
        }
    }
}

impl<T> State<T> {
    fn take(&mut self, into: &mut Vec<T>) -> Taken {
        debug_assert!(into.is_empty(), "the previous items have been processed");
        if self.items.is_empty() {
            return if self.closed { Taken::Closed } else { Taken::Late };
        }
        std::mem::swap(&mut self.items, into);
        Taken::Items(std::mem::take(&mut self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_that_waits_is_taken_at_once_and_in_order() {
        let mailbox = Mailbox::new();
        mailbox.push(1, 10).unwrap();
        mailbox.push(2, 5).unwrap();
        assert_eq!(mailbox.bytes(), 15);
        let mut taken = Vec::new();
        assert_eq!(mailbox.take(&mut taken, None), Taken::Items(15));
        assert_eq!(taken, [1, 2]);
        assert_eq!(mailbox.bytes(), 0);
    }

    #[test]
    fn a_consumer_waits_only_until_its_deadline() {
        let mailbox = Mailbox::<u8>::new();
        let until = Instant::now() + Duration::from_millis(5);
        assert_eq!(mailbox.take(&mut Vec::new(), Some(until)), Taken::Late);
        assert!(Instant::now() >= until);
    }

    #[test]
    fn a_nudge_wakes_once() {
        let mailbox = Mailbox::<u8>::new();
        mailbox.nudge();
        assert_eq!(mailbox.take(&mut Vec::new(), None), Taken::Late);
        assert!(!mailbox.state.lock().nudged);
        mailbox.close();
        mailbox.nudge();
        assert_eq!(mailbox.take(&mut Vec::new(), None), Taken::Closed);
    }

    /// A quietly pushed item is visible, and a consumer that starts waiting afterwards does not
    /// sleep.
    #[test]
    fn a_quiet_push_is_visible() {
        let mailbox = Mailbox::new();
        let mut taken = Vec::new();
        assert_eq!(mailbox.take_now(&mut taken), Taken::Late);
        mailbox.push_quietly(1, 3).unwrap();
        assert!(!mailbox.is_empty());
        mailbox.wait(None);
        assert_eq!(mailbox.take_now(&mut taken), Taken::Items(3));
        assert_eq!(taken, [1]);
        mailbox.nudge();
        mailbox.wait(None);
        let until = Instant::now() + Duration::from_millis(5);
        mailbox.wait(Some(until));
        assert!(Instant::now() >= until, "a nudge ends only one wait");
        mailbox.close();
        mailbox.wait(None);
        taken.clear();
        assert_eq!(mailbox.take_now(&mut taken), Taken::Closed);
        assert_eq!(mailbox.push_quietly(2, 0), Err(Closed));
    }

    #[test]
    fn a_full_mailbox_rejects_only_bounded_pushes() {
        let mailbox = Mailbox::new();
        mailbox.push_quietly_if_room(1, 10, 10).unwrap();
        assert_eq!(mailbox.push_quietly_if_room(2, 0, 10), Err(PushError::Full { limit: 10 }));
        mailbox.push(3, 0).unwrap();
        mailbox.close();
        assert_eq!(mailbox.push_quietly_if_room(4, 0, 100), Err(PushError::Closed));
    }

    #[test]
    fn a_closed_mailbox_drains_and_rejects_new_items() {
        let mailbox = Mailbox::new();
        mailbox.push(1, 0).unwrap();
        mailbox.close();
        assert_eq!(mailbox.push(2, 0), Err(Closed));
        let mut taken = Vec::new();
        assert_eq!(mailbox.take(&mut taken, None), Taken::Items(0));
        taken.clear();
        assert_eq!(mailbox.take(&mut taken, None), Taken::Closed);
    }
}

//! Futures that run on the thread that wakes them, which saves a switch to an executor's thread.
//!
//! An *errand* must never block. It has one of two forms:
//!
//! - [`start`] needs no executor: every wake polls the future at once.
//! - [`host`] gives the future a *home*, which is an ordinary task. Only a wake from
//!   [`wake_here`] polls it *away* from there.
//!
//! Invariants:
//! 1. One thread at a time polls an errand, and holds no lock of the errand meanwhile.
//! 2. A wake during a poll causes another poll.
//! 3. A poll away from home makes at most [`READS_MAX`] reads, and its home does the rest.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use tokio::task::coop::{poll_proceed, unconstrained};

use super::locks::Mutex;
use super::task::{Task, boxed};

struct Errand(Mutex<State>);

struct State {
    stage: Stage,
    home: Option<Waker>,
}

enum Stage {
    Idle(Task),
    Polled { is_woken: bool },
    Over,
}

/// What a poll has left to do.
#[derive(PartialEq, Eq)]
enum Left {
    /// A wake will follow, or another thread is polling.
    Nothing,
    AnotherPoll,
    /// The future has ended, or has panicked.
    End,
}

/// Drops the future together with its home.
struct Hosted(Arc<Errand>);

thread_local! {
    /// Set while [`wake_here`] calls a waker.
    static IS_INVITED: Cell<bool> = const { Cell::new(false) };
    /// Set during a poll away from home.
    static READS_LEFT: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Polls `future` now, and again inside each wake. Its wakers must be called with no lock held
/// that it needs, and something must wake it when its node stops.
pub(crate) fn start(future: impl Future<Output = ()> + Send + 'static) {
    // The waking thread may be inside a task of tokio that has spent its budget.
    Errand::new(boxed(unconstrained(future))).wake();
}

/// Runs `task` in the calling task, or on a thread that wakes it through [`wake_here`].
pub(crate) async fn host(task: Task) {
    let hosted = Hosted(Errand::new(task));
    poll_fn(|cx| {
        hosted.0.0.lock().home = Some(cx.waker().clone());
        match hosted.0.poll() {
            Left::End => return Poll::Ready(()),
            Left::AnotherPoll => cx.waker().wake_by_ref(),
            Left::Nothing => {}
        }
        Poll::Pending
    })
    .await;
}

/// Wakes a task. If it is a hosted errand, this thread polls it.
pub(crate) fn wake_here(waker: Waker) {
    IS_INVITED.set(true);
    waker.wake();
    IS_INVITED.set(false);
}

/// Whether this thread is polling a hosted errand away from its home.
pub(crate) fn is_away() -> bool {
    READS_LEFT.get().is_some()
}

/// Makes a read, unless the task must first yield, so that no connection monopolizes a thread.
pub(crate) fn poll_read<T>(
    cx: &mut Context<'_>,
    read: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<T> {
    match READS_LEFT.get() {
        None => {
            let budget = ready!(poll_proceed(cx));
            read(cx).map(|done| {
                budget.made_progress();
                done
            })
        }
        Some(0) => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
        Some(left) => {
            READS_LEFT.set(Some(left - 1));
            read(cx)
        }
    }
}

impl Errand {
    fn new(task: Task) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { stage: Stage::Idle(task), home: None })))
    }

    fn poll(self: &Arc<Self>) -> Left {
        let mut state = self.0.lock();
        let mut task = match std::mem::replace(&mut state.stage, Stage::Over) {
            Stage::Idle(task) => task,
            Stage::Polled { .. } => {
                state.stage = Stage::Polled { is_woken: true };
                return Left::Nothing;
            }
            Stage::Over => return Left::End,
        };
        state.stage = Stage::Polled { is_woken: false };
        drop(state);

        let waker = Waker::from(Arc::clone(self));
        let poll = || task.as_mut().poll(&mut Context::from_waker(&waker));
        let is_pending = matches!(catch_unwind(AssertUnwindSafe(poll)), Ok(Poll::Pending));

        let mut state = self.0.lock();
        if let (Stage::Polled { is_woken }, true) = (&state.stage, is_pending) {
            let left = if *is_woken { Left::AnotherPoll } else { Left::Nothing };
            state.stage = Stage::Idle(task);
            return left;
        }
        state.stage = Stage::Over;
        drop(state);
        drop(task); // with no lock held
        Left::End
    }
}

impl Wake for Errand {
    fn wake(self: Arc<Self>) {
        let is_invited = IS_INVITED.take();
        let home = self.0.lock().home.clone();
        let Some(home) = home else {
            while self.poll() == Left::AnotherPoll {}
            return;
        };
        if is_invited {
            let before = READS_LEFT.replace(Some(READS_MAX));
            let left = self.poll();
            READS_LEFT.set(before);
            if left == Left::Nothing {
                return;
            }
        }
        home.wake();
    }
}

impl Drop for Hosted {
    fn drop(&mut self) {
        let stage = std::mem::replace(&mut self.0.0.lock().stage, Stage::Over);
        drop(stage); // with no lock held
    }
}

const READS_MAX: u32 = 8;

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::sync::oneshot;

    use super::*;

    /// Counts the wakes of a home.
    #[derive(Default)]
    struct Home(AtomicU32);

    impl Wake for Home {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn a_started_errand_runs_inside_its_wake_and_again_after_a_wake_during_its_poll() {
        let (sender, receiver) = oneshot::channel();
        let (done, mut result) = oneshot::channel();
        start(async move {
            let value: u8 = receiver.await.unwrap();
            tokio::task::yield_now().await;
            done.send(value).unwrap();
        });
        assert!(result.try_recv().is_err());
        sender.send(7).unwrap();
        assert_eq!(result.try_recv(), Ok(7));
    }

    #[test]
    fn a_hosted_errand_leaves_its_home_only_if_invited_and_returns_after_a_few_reads() {
        let (wakers, reads) = (Arc::new(Mutex::new(Vec::new())), Arc::new(AtomicU32::new(0)));
        let (seen, counted) = (Arc::clone(&wakers), Arc::clone(&reads));
        let flooded = poll_fn(move |cx| {
            seen.lock().push(cx.waker().clone());
            let read = |_: &mut Context<'_>| Poll::Ready(counted.fetch_add(1, Ordering::Relaxed));
            while is_away() && poll_read(cx, read).is_ready() {}
            Poll::Pending
        });
        let home = Arc::new(Home::default());
        let counts = || (reads.load(Ordering::Relaxed), home.0.load(Ordering::Relaxed));
        let waker = || wakers.lock()[0].clone();
        {
            let home = Waker::from(Arc::clone(&home));
            let mut hosted = pin!(host(boxed(flooded)));
            assert!(hosted.as_mut().poll(&mut Context::from_waker(&home)).is_pending());
            waker().wake();
            assert_eq!(counts(), (0, 1));
            wake_here(waker());
            assert_eq!(counts().0, READS_MAX);
            assert!(counts().1 > 1, "nothing continues the reads");
        }
        assert_eq!(Arc::strong_count(&reads), 1, "the future has outlived its home");
        wake_here(waker());
        assert_eq!(counts().0, READS_MAX);
    }
}

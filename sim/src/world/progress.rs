//! Lets another thread see whether a run still advances.

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::clock::Nanos;

/// The simulated second that the run on some thread has reached.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<AtomicU64>);

thread_local! {
    static OF_THIS_THREAD: OnceCell<Progress> = const { OnceCell::new() };
}

impl Progress {
    /// Follows the runs of the current thread, which must have no other `Progress`.
    pub(crate) fn follow_this_thread(self) {
        OF_THIS_THREAD.with(|cell| cell.set(self)).expect("a thread is followed only once");
    }

    pub(crate) fn second(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Reports the time of the current thread's run.
    pub(crate) fn report(now: Nanos) {
        OF_THIS_THREAD.with(|cell| {
            if let Some(Self(second)) = cell.get() {
                second.store(now / 1_000_000_000, Ordering::Relaxed);
            }
        });
    }
}

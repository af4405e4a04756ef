//! Lets another thread see whether a run still advances.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::clock::Nanos;

/// How often the simulated second has changed on some thread. The second itself would not show
/// progress, because the run of a restored cluster passes through the same seconds again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<AtomicU64>);

thread_local! {
    static OF_THIS_THREAD: OnceCell<Progress> = const { OnceCell::new() };
    static SECOND: Cell<u64> = const { Cell::new(0) };
}

impl Progress {
    /// Follows the runs of the current thread, which must have no other `Progress`.
    pub(crate) fn follow_this_thread(self) {
        OF_THIS_THREAD.with(|cell| cell.set(self)).expect("a thread is followed only once");
    }

    pub(crate) fn changes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Reports the time of the current thread's run.
    pub(crate) fn report(now: Nanos) {
        let second = now / 1_000_000_000;
        if SECOND.replace(second) == second {
            return;
        }
        OF_THIS_THREAD.with(|cell| {
            if let Some(Self(changes)) = cell.get() {
                changes.fetch_add(1, Ordering::Relaxed);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_second_is_progress_even_in_a_second_run() {
        let progress = Progress::default();
        progress.clone().follow_this_thread();
        Progress::report(5_000_000_000);
        let before = progress.changes();

        Progress::report(5_999_999_999);
        assert_eq!(progress.changes(), before);

        Progress::report(0);
        Progress::report(5_000_000_000);
        assert_ne!(progress.changes(), before);
    }
}

//! Runs plans on threads, and detects the runs that hang.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{mem, panic, thread};

use super::{Options, Report, run_plan};
use crate::lock;
use crate::plan::Plan;
use crate::world::progress::Progress;

/// Runs the plans of many seeds, as [`run_plans`] does.
pub fn run_many(
    seeds: Range<u64>,
    jobs: usize,
    options: &Options,
    each: impl FnMut(Report) -> bool,
) {
    run_plans(seeds.map(|seed| options.plan_of(seed)), jobs, options, each);
}

/// Runs `jobs` plans at a time, and passes each report to `each` until `each` returns false. A run
/// whose simulated time stops advancing counts as a failure, and its thread is leaked.
pub fn run_plans(
    plans: impl Iterator<Item = Plan> + Send,
    jobs: usize,
    options: &Options,
    each: impl FnMut(Report) -> bool,
) {
    let plans = Mutex::new(plans);
    let next = || lock(&plans).next();
    thread::scope(|scope| {
        let (sender, reports) = mpsc::channel();
        for sender in vec![sender; jobs.max(1)] {
            scope.spawn(move || {
                std::iter::from_fn(next).all(|plan| sender.send(run_bounded(plan, options)).is_ok())
            });
        }
        reports.into_iter().all(each);
    });
}

/// Runs a plan on its own thread, which is leaked if the run hangs.
pub(super) fn run_bounded(plan: Plan, options: &Options) -> Report {
    let (copy, options) = (plan.clone(), options.clone());
    unless_hung(HUNG_AFTER, move || run_plan(&copy, &options)).unwrap_or_else(|| Report::hung(plan))
}

/// Returns `None` if the simulated time of `run` stays within one second for a whole `timeout`.
fn unless_hung<T: Send + 'static>(
    timeout: Duration,
    run: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = mpsc::channel();
    let progress = Progress::default();
    let followed = progress.clone();
    let thread = thread::spawn(move || {
        followed.follow_this_thread();
        // The receiver is gone if the run was reported as hung.
        let _ = sender.send(run());
    });
    let mut changes = 0;
    loop {
        match receiver.recv_timeout(timeout) {
            Ok(result) => return Some(result),
            Err(RecvTimeoutError::Disconnected) => {
                panic::resume_unwind(thread.join().expect_err("only a panic prevents the send"));
            }
            Err(RecvTimeoutError::Timeout) => {
                if mem::replace(&mut changes, progress.changes()) == changes {
                    return None;
                }
            }
        }
    }
}

/// The real time without progress after which a run counts as hung. The duration of the whole run
/// has no limit, because it depends on the machine's load. One simulated second can take about a
/// second of CPU time, and on a busy machine a thread may get only a fiftieth of a core.
const HUNG_AFTER: Duration = Duration::from_secs(120);

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn a_run_without_progress_is_hung() {
        let (_sender, receiver) = mpsc::channel::<()>();
        let run = move || {
            Progress::report(5_000_000_000);
            receiver.recv()
        };
        assert_eq!(unless_hung(Duration::from_millis(10), run), None);
    }

    #[test]
    fn a_slow_run_is_not_hung() {
        let (timeout, begun) = (Duration::from_secs(2), Instant::now());
        let run = move || {
            for second in (1..).take_while(|_| begun.elapsed() < timeout * 3 / 2) {
                Progress::report(second * 1_000_000_000);
                thread::sleep(Duration::from_millis(10));
            }
        };
        assert_eq!(unless_hung(timeout, run), Some(()));
    }

    #[test]
    #[should_panic(expected = "a checker failed")]
    fn a_panic_outside_the_simulation_reaches_the_caller() {
        unless_hung(HUNG_AFTER, || panic!("a checker failed"));
    }
}

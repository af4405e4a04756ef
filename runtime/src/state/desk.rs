//! A job that waits for the disk: the WAL or the store.
//!
//! Each job has its own thread. A *guest*, which is the thread `ring-serve`, may do the job's
//! queued tasks instead of waking that thread.
//!
//! 1. One thread at a time has the desk, and only that thread takes tasks, so they stay in order.
//! 2. A guest never waits for the desk. It wakes the job's thread if the desk is taken.
//! 3. The job's thread does the upkeep, which must not delay a guest's reply, and ends the job. A
//!    guest wakes it if upkeep is due earlier than it expects, or the job is over.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use super::inbox::Runner;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::{Mailbox, Taken};
use crate::sys::panics::panic_text;
use crate::sys::time;

pub(crate) trait Job: Send + 'static {
    type Task: Send;

    /// Whether a wakeup without tasks takes time on a simulated disk.
    const IS_ALWAYS_SLOW: bool;

    /// Whether a caller may be waiting for the task's result.
    fn is_awaited(task: &Self::Task) -> bool;

    /// Does the work that is due without a task. Returns when more will be due.
    fn keep_up(&mut self) -> Option<Instant>;

    /// When the upkeep that [`Job::work`] has caused is due. It does not touch the disk.
    fn upkeep_due(&self) -> Option<Instant>;

    /// Does the tasks, of which there may be none, and passes their results to core.
    fn work(&mut self, tasks: &mut Vec<Self::Task>, runner: Runner) -> Result<(), Stop>;

    /// The last step, after the mailbox was closed.
    fn finish(&mut self) -> Result<(), Stop>;

    /// Reports a failure to core.
    fn fail(&self, problem: String);
}

/// Why a job has ended early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// Writes are forbidden, or core knows of the failure already.
    Quiet,
    /// Core must learn of this problem.
    Failed(String),
}

/// The desks of a member, while their jobs run.
#[derive(Default)]
pub(crate) struct Desks {
    pub(crate) log: Entrance,
    pub(crate) store: Entrance,
}

#[derive(Default)]
pub(crate) struct Entrance(OnceLock<Weak<dyn Visited>>);

/// A desk, as a guest sees it.
pub(crate) trait Visited: Send + Sync {
    /// The queued tasks, if there are any.
    fn backlog(&self) -> Option<Backlog>;
    /// Does the queued tasks, and only queues their results. Returns false if it has left them to
    /// the job's thread.
    fn visit(&self) -> bool;
    /// Leaves the queued tasks to the job's thread.
    fn wake(&self);
}

#[derive(Clone, Copy)]
pub(crate) struct Backlog {
    pub(crate) tasks: usize,
    pub(crate) is_awaited: bool,
}

struct Desk<J: Job> {
    tasks: Arc<Mailbox<J::Task>>,
    /// `None` once the job's thread has ended it.
    state: Mutex<Option<State<J>>>,
}

struct State<J: Job> {
    job: J,
    taken: Vec<J::Task>,
    /// When the wait of the job's thread ends.
    alarm: Option<Instant>,
    stop: Option<Stop>,
}

impl Entrance {
    /// Runs a job on this thread until its mailbox is closed and empty, or the job stops. A panic
    /// counts as a failure. Returns whether the job has finished.
    pub(crate) async fn run<J: Job>(&self, job: J, tasks: Arc<Mailbox<J::Task>>) -> bool {
        let state = State { job, taken: Vec::new(), alarm: None, stop: None };
        let desk = Arc::new(Desk { tasks, state: Mutex::new(Some(state)) });
        let visited: Weak<Desk<J>> = Arc::downgrade(&desk);
        self.0.get_or_init(|| visited);
        let ended = desk.attend().await;
        // A guest may keep the desk for longer than the files may stay open.
        let state = desk.state.lock().take();
        let is_finished = ended.is_ok();
        if let (Err(Stop::Failed(problem)), Some(state)) = (ended, &state) {
            state.job.fail(problem);
        }
        is_finished
    }

    pub(crate) fn desk(&self) -> Option<Arc<dyn Visited>> {
        self.0.get()?.upgrade()
    }
}

impl<J: Job> Desk<J> {
    async fn attend(&self) -> Result<(), Stop> {
        loop {
            let until = self.step(|state| {
                state.alarm = state.job.keep_up();
                Ok(state.alarm)
            })?;
            self.tasks.idle(until).await;
            let taken = self.step(|state| Ok(self.tasks.take_now(&mut state.taken)))?;
            if taken == Taken::Closed {
                return self.step(|state| state.job.finish());
            }
            if taken != Taken::Late || J::IS_ALWAYS_SLOW {
                // In a simulation, a loop of calls must let the clock advance.
                time::disk_delay().await;
            }
            self.step(|state| state.job.work(&mut state.taken, Runner::Other))?;
        }
    }

    /// One step of the job's thread, unless a guest has seen the job stop.
    fn step<T>(&self, step: impl FnOnce(&mut State<J>) -> Result<T, Stop>) -> Result<T, Stop> {
        let mut state = self.state.lock();
        let state = state.as_mut().expect("only the job's thread removes the state");
        // The failure must stay, or a guest could use a WAL whose sync has failed.
        if let Some(stop) = &mut state.stop {
            return Err(std::mem::replace(stop, Stop::Quiet));
        }
        guarded(|| step(state)).inspect_err(|_| state.stop = Some(Stop::Quiet))
    }
}

impl<J: Job> Visited for Desk<J> {
    fn backlog(&self) -> Option<Backlog> {
        self.tasks.peek(|tasks| {
            let is_awaited = tasks.iter().any(J::is_awaited);
            (!tasks.is_empty()).then_some(Backlog { tasks: tasks.len(), is_awaited })
        })
    }

    fn visit(&self) -> bool {
        let mut state = self.state.try_lock();
        let state = state.as_mut().and_then(|state| state.as_mut());
        let Some(state) = state.filter(|it| it.stop.is_none() && it.taken.is_empty()) else {
            self.wake();
            return false;
        };
        if !matches!(self.tasks.take_now(&mut state.taken), Taken::Items(_)) {
            return false;
        }
        let worked = guarded(|| {
            state.job.work(&mut state.taken, Runner::Server)?;
            Ok(state.job.upkeep_due())
        });
        match worked {
            Ok(Some(due)) if state.alarm.is_none_or(|alarm| due + SLACK < alarm) => {
                state.alarm = Some(due);
            }
            Ok(_) => return true,
            Err(stop) => state.stop = Some(stop),
        }
        self.tasks.nudge();
        true
    }

    fn wake(&self) {
        self.tasks.wake();
    }
}

fn guarded<T>(step: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
    catch_unwind(AssertUnwindSafe(step)).unwrap_or_else(|panic| {
        Err(Stop::Failed(format!("a defect of libring: {}", panic_text(&*panic))))
    })
}

/// A deadline that is converted from another clock varies a little between two conversions.
const SLACK: std::time::Duration = std::time::Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    /// Reports each task with its runner, and fails at the task 0.
    struct Reporter(mpsc::Sender<(u8, Runner)>);

    impl Job for Reporter {
        type Task = u8;
        const IS_ALWAYS_SLOW: bool = false;

        fn is_awaited(_: &u8) -> bool {
            true
        }

        fn keep_up(&mut self) -> Option<Instant> {
            None
        }

        fn upkeep_due(&self) -> Option<Instant> {
            None
        }

        fn work(&mut self, tasks: &mut Vec<u8>, runner: Runner) -> Result<(), Stop> {
            for task in tasks.drain(..) {
                self.0.send((task, runner)).unwrap();
                assert_ne!(task, 0, "the disk has failed");
            }
            Ok(())
        }

        fn finish(&mut self) -> Result<(), Stop> {
            Ok(())
        }

        fn fail(&self, problem: String) {
            assert!(problem.contains("the disk has failed"), "{problem}");
            self.0.send((FAILED, Runner::Other)).unwrap();
        }
    }

    const FAILED: u8 = 100;

    #[test]
    fn tasks_keep_their_order_and_none_follows_a_failure_whichever_thread_does_them() {
        for _ in 0..200 {
            let (entrance, tasks) = (Entrance::default(), Arc::new(Mailbox::new()));
            let (sender, done) = mpsc::channel();
            let is_finished = thread::scope(|scope| {
                let job = entrance.run(Reporter(sender), Arc::clone(&tasks));
                let thread = scope.spawn(|| time::block(job));
                tasks.push(9, 0).unwrap();
                assert_eq!(done.recv(), Ok((9, Runner::Other)));
                let desk = entrance.desk().unwrap();
                for task in [4, 3, 2, 1, 0, 7, 8] {
                    tasks.push_quietly(task, 0).unwrap();
                    desk.visit();
                }
                thread.join().unwrap()
            });
            let tasks: Vec<u8> = done.iter().map(|(task, _)| task).collect();
            assert_eq!((is_finished, &*tasks), (false, &[4, 3, 2, 1, 0, FAILED][..]));
        }
    }
}

//! What a queue's worker reports beyond acks and failures: progress, results, stacks, and its own
//! existence.

use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::len_u64;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::id::{ClaimToken, LogId};
use ring_core::shard::topic::job::attempt::{
    Attempt, Cause, NAME_BYTES_MAX, PROGRESS_BYTES_MAX, RESULT_BYTES_MAX, STACK_BYTES_MAX,
};
use ring_core::shard::topic::job::command::JobTarget;
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::staging::JobResult;
use super::state::RunId;
use super::{Driver, Run};
use crate::error::Error;

/// Sets the progress and the result of one attempt of a job, from any thread. Cheap to clone.
#[derive(Clone)]
pub struct JobReporter {
    driver: Weak<Driver>,
    id: RunId,
}

impl Run {
    /// The reporter of a queue's job. It calls nothing back, so a host may hold a lock.
    #[must_use]
    pub fn reporter(&self) -> JobReporter {
        let driver = self.driver.as_ref().filter(|driver| driver.is_queue);
        JobReporter { driver: driver.map(Arc::downgrade).unwrap_or_default(), id: self.id }
    }

    /// Gives a queue's job the type and the stack of the error with which `finish` fails it. Either
    /// may be empty. A stack above 4 KiB loses its middle.
    pub fn describe_failure(&self, kind: &str, stack: &str) {
        let Some(driver) = &self.driver else { return };
        let cause = Cause::new(name_of(kind), Bytes::new(), abridge(stack).into());
        driver.inner.lock().state.describe_failure(self.id, cause);
    }
}

impl JobReporter {
    /// Sets the progress, without blocking. The queue receives the first value at once, and then
    /// the latest at most once a second. Progress ends with the attempt.
    ///
    /// # Errors
    /// [`Refused::TooLarge`] above 1 KiB.
    pub fn set_progress(&self, progress: impl Into<Bytes>) -> Result<(), Error> {
        let progress = progress.into();
        check_size("a job's progress", &progress, PROGRESS_BYTES_MAX)?;
        if let Some(driver) = self.driver.upgrade() {
            let mut inner = driver.inner.lock();
            inner.state.set_progress(driver.now(), self.id, progress);
            driver.wake_timer(&mut inner);
        }
        Ok(())
    }

    /// Sets the result, without blocking. It appears atomically with the job's completion by this
    /// attempt. Set it before the commit of a transaction that acks the job.
    ///
    /// # Errors
    /// [`Refused::TooLarge`] above 64 KiB, [`Refused::Invalid`] if the attempt has a different
    /// result already, and [`TopicError::Fenced`] once its handler has ended.
    pub fn set_result(&self, result: impl Into<Bytes>) -> Result<(), Error> {
        let value = result.into();
        check_result(&value)?;
        let driver = self.driver.upgrade().ok_or(TopicError::Fenced)?;
        let new = |token, began_at| JobResult::new(&driver.node, token, began_at, value.clone());
        let first = driver.inner.lock().state.result_or_insert(self.id, new);
        if first.ok_or(TopicError::Fenced)? != value {
            let what = "a second, different result of a job: set it once, outside a transaction";
            return Err(Refused::Invalid { what }.into());
        }
        Ok(())
    }
}

impl Driver {
    pub(super) fn attempt(&self, id: RunId, token: &ClaimToken) -> Attempt<Bytes> {
        let began_at = self.inner.lock().state.began_at(id);
        let elapsed = began_at.map(|at| self.now().since(at)).unwrap_or_default();
        attempt_of(token, &self.node.inner.shared.options.name, elapsed)
    }

    /// Notifies the node that this worker has started or stopped. Returns whether it was accepted.
    pub(super) fn notify_node(&self, notice: JobQuery) -> bool {
        self.submit(&self.name, self.query(notice), None, Box::new(|_, _| ())).is_ok()
    }

    /// Finds out whether a job was cancelled. A job that cannot be read in time was not.
    pub(super) fn check_cancelled(
        &self,
        job: LogId,
        done: impl FnOnce(bool) + Clone + Send + 'static,
    ) {
        let action = self.query(JobQuery::Inspect(JobTarget::Id(job)));
        let on_refusal = done.clone();
        let on_reply = move |_, reply: Result<Reply, Error>| done(reply.is_ok_and(shows_cancelled));
        if self.submit(&self.name, action, Some(CHECK_TIMEOUT), Box::new(on_reply)).is_err() {
            on_refusal(false);
        }
    }

    fn query(&self, query: JobQuery) -> Action {
        let name = Bytes::from(self.lanes[0][0].name().to_owned());
        Action::Topic(TopicAction::Ask { query: TopicQuery::Job { name, query }, shard: None })
    }
}

impl PartialEq for JobReporter {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.driver.ptr_eq(&other.driver)
    }
}

impl Eq for JobReporter {}

// A `Job` holds a reporter, and was released with these traits. No code of the application runs
// while a reporter changes the loop.
impl UnwindSafe for JobReporter {}
impl RefUnwindSafe for JobReporter {}

impl fmt::Debug for JobReporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobReporter").finish_non_exhaustive()
    }
}

pub(super) fn attempt_of(token: &ClaimToken, worker: &str, elapsed: Duration) -> Attempt<Bytes> {
    Attempt::new(token.id, name_of(worker), elapsed.as_millis().try_into().unwrap_or(u64::MAX))
}

pub(super) fn check_result(result: &[u8]) -> Result<(), Refused> {
    check_size("a job's result", result, RESULT_BYTES_MAX)
}

fn check_size(what: &'static str, data: &[u8], limit: usize) -> Result<(), Refused> {
    if data.len() > limit {
        return Err(Refused::TooLarge { what, len: len_u64(data.len()), limit: len_u64(limit) });
    }
    Ok(())
}

fn shows_cancelled(reply: Reply) -> bool {
    let Reply::TopicAnswer(answer) = reply else { return false };
    let TopicAnswer::Job(answer) = *answer else { return false };
    matches!(*answer, JobAnswer::Views { jobs, .. } if jobs.iter().any(|job| job.is_cancelled))
}

fn name_of(text: &str) -> Bytes {
    text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned().into()
}

/// Keeps both ends of a stack, because languages differ in which one has the innermost frame.
fn abridge(stack: &str) -> String {
    if stack.len() <= STACK_BYTES_MAX {
        return stack.to_owned();
    }
    let half = (STACK_BYTES_MAX - GAP.len()) / 2;
    let start = &stack[..stack.floor_char_boundary(half)];
    let end = &stack[stack.ceil_char_boundary(stack.len() - half)..];
    [start, GAP, end].concat()
}

const GAP: &str = "\n[...]\n";
/// A handler whose claim was refused runs on for at most this time.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

//! What the jobs of Celery's queues mean, for `ring queue` and the console.
//!
//! A job ends when Celery acknowledges its task, which by default precedes the task's start. So the
//! state of a job is not that of its task, and the texts here explain the difference.

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::Offset;
use libring::diagnostics::QueueStatus;
use libring::{JobInfo, JobState};
use ring_cli_bulk::task::{Match, Task};
use ring_core::shard::topic::job::command::default_proc;

use crate::{output, text};

/// A queue that the transport for Celery fills.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CeleryQueue<'a> {
    /// Celery's name for it, with the transport's escapes.
    escaped: &'a str,
}

impl<'a> CeleryQueue<'a> {
    /// Returns `None` for any other queue, also for a second one on the same topic.
    pub(crate) fn new(queue: &'a [u8], proc: Option<&[u8]>) -> Option<Self> {
        let escaped = str::from_utf8(queue).ok()?.strip_prefix("celery.")?;
        proc.is_none_or(|proc| default_proc(queue) == proc).then_some(Self { escaped })
    }

    pub(crate) fn of(queue: &'a QueueStatus) -> Option<Self> {
        Self::new(&queue.name, Some(&queue.proc))
    }

    /// The command that starts a worker. The name includes any `global_keyprefix`.
    pub(crate) fn worker_command(self) -> String {
        let mut parts = self.escaped.split(':');
        let mut name = Vec::from(parts.next().unwrap_or_default());
        for part in parts {
            let byte = part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok());
            name.push(byte.unwrap_or(b':'));
            name.extend(part.bytes().skip(if byte.is_some() { 2 } else { 0 }));
        }
        let name = output::show(&name);
        format!("celery -A APP worker -Q {}", shlex::try_quote(&name).unwrap_or_default())
    }
}

/// Selects the jobs that have the id of a result, and counts those that it has examined.
#[derive(Debug)]
pub(crate) struct TaskSearch<'a> {
    id: &'a str,
    pub(crate) examined: u64,
    /// The jobs whose body is not JSON, so that the tasks which follow them are unknown.
    pub(crate) opaque: u64,
}

impl<'a> TaskSearch<'a> {
    pub(crate) fn new(id: &'a str) -> Self {
        Self { id, examined: 0, opaque: 0 }
    }

    pub(crate) fn matches(&mut self, job: &JobInfo) -> bool {
        let found = match (Task::find(&job.payload, self.id), text::trim(self.id)) {
            (Match::No | Match::Unknown, id) if id != self.id => Task::find(&job.payload, id),
            (found, _) => found,
        };
        self.examined += 1;
        self.opaque += u64::from(found == Match::Unknown);
        found == Match::Yes
    }
}

/// Whether the ETA of a task is still ahead.
pub(crate) fn awaits_eta(task: &Task) -> bool {
    task.eta.as_deref().and_then(parse_eta).is_some_and(|eta| eta > Timestamp::now())
}

/// An ETA without a zone is in UTC, as in Celery's workers.
fn parse_eta(eta: &str) -> Option<Timestamp> {
    eta.parse().ok().or_else(|| {
        // A timestamp does not reach the last day of 9999.
        Some(Offset::UTC.to_timestamp(eta.parse().ok()?).unwrap_or(Timestamp::MAX))
    })
}

/// Explains the state of a task's job, unless its name says everything.
pub(crate) fn note(job: &JobInfo, task: &Task) -> Option<&'static str> {
    match job.state {
        _ if job.is_cancelled => Some(CANCELLED),
        JobState::Running => Some(RUNNING),
        JobState::Completed => Some(COMPLETED),
        JobState::Delayed | JobState::Retrying => awaits_eta(task).then_some(AWAITS_ETA),
        JobState::Waiting | JobState::Dead | _ => None,
    }
}

/// What becomes of a task whose job has just been cancelled. `may_be_held` is false only if no
/// worker had it before or after the cancellation.
pub(crate) fn after_cancellation(may_be_held: bool, stall_timeout: Duration) -> String {
    if !may_be_held {
        return format!("No worker will receive its task. {UNREPORTED}");
    }
    format!(
        "A worker has received its task, and drops it unless it has started or starts within {}. A \
         task that has started runs to its end: only `revoke` with `terminate` in Celery stops it.",
        output::span(stall_timeout / 3)
    )
}

/// Explains the counts of a queue.
pub(crate) const COUNTS: &str = "Celery's tasks count as completed when a worker acknowledges \
    them, also if they raise. Failed attempts count only tasks that a worker has lost or requeued.";
/// Why a queue may have no job for a task.
pub(crate) const GONE: &str = "Celery acknowledges a task when it starts, by default, and that \
    completes its job. So the task may be running, or may have succeeded or raised: its result has \
    its state.";
pub(crate) const COMPLETED: &str = "A completed job means only that Celery has acknowledged its \
    task. The task may be running, or may have raised: see its result, or the worker's log.";
pub(super) const AWAITS_ETA: &str = "No worker starts a task before its ETA. To run it earlier, \
    cancel its job, and send the task again.";
const RUNNING: &str = "A running job means that a worker holds its task: the task is prefetched, \
    waits for its ETA, or runs with a late acknowledgement.";
const CANCELLED: &str = "Cancelling a job does not interrupt a task that has started, which may \
    still succeed, retry, or continue its chain.";
const UNREPORTED: &str =
    "Celery records no result for it, so a chain or a chord does not continue.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_of_a_worker_has_the_name_that_celery_uses() {
        let command =
            |queue: &str| Some(CeleryQueue::new(queue.as_bytes(), None)?.worker_command());
        for (queue, name) in [("celery.mail", "mail"), ("celery.a:20:C3:A9:3A", "'a é:'")] {
            assert_eq!(command(queue), Some(format!("celery -A APP worker -Q {name}")));
        }
        assert_eq!(command("celery"), None);
        assert!(CeleryQueue::new(b"celery.mail", Some(b"queue:celery.mail")).is_some());
        assert!(CeleryQueue::new(b"celery.mail", Some(b"audit")).is_none());
    }

    #[test]
    fn an_eta_without_a_zone_is_in_utc() {
        let noon = "2030-01-01T12:00:00Z".parse().ok();
        assert_eq!(parse_eta("2030-01-01T14:00:00.000000+02:00"), noon);
        assert_eq!(parse_eta("2030-01-01T12:00:00"), noon);
        assert_eq!(parse_eta("9999-12-31T23:59:59+00:00"), Some(Timestamp::MAX));
        assert_eq!(parse_eta("tomorrow"), None);
    }
}

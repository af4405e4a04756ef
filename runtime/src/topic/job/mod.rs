//! Job queues.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | a queue's options and keys |
//! | `single.rs`, `info.rs` | calls on one job; what they report |
//! | `add.rs` | adding jobs |
//! | `payload.rs` | the encoding of payloads |
//! | `lists.rs` | lists of jobs, keys and queues |
//! | `schedule.rs`, `calendar.rs` | schedules; cron expressions and time zones |
//! | `wait.rs` | the wait until a queue is done |
//! | `take.rs` | taking jobs, in place of a handler |
//! | `worker.rs` | handlers, on the loop of `work/` |

mod add;
pub(crate) mod calendar;
mod info;
mod lists;
mod payload;
mod schedule;
mod single;
mod take;
mod wait;
mod worker;

pub use add::{Added, JobOptions};
pub use info::{FailedAttempt, JobInfo};
pub use lists::{JobFilter, JobPage, Jobs, KeyPage};
pub use payload::Payload;
pub use schedule::Schedule;
pub use take::TakenJob;
pub use worker::{Job, JobError, Worker, WorkerOptions};

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::shard::topic::command::{TopicError, TopicOutcome};
use ring_core::shard::topic::id::Offset;
use ring_core::shard::topic::job::command::{JobCommand, NOT_KEPT, default_proc};
use ring_core::shard::topic::job::options::{KeySettings, QueueSettings};
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, QueueStatus};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::{Proc, Topic, accepted, unless_gone, wrong_answer};
use crate::error::Error;
use crate::key::IntoKey;
use crate::node::Node;
use crate::state::calls::wrong;

/// A queue of jobs with payloads of type `T`. Cheap to clone.
///
/// The first call that adds a job, sets an option or starts a worker creates the queue. A read of a
/// missing queue is empty. Calls are linearizable, apart from lists, and fail with an [`Error`],
/// such as [`TopicError::HasWorkers`] if the queue would be created on a topic that has another
/// shared proc.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use std::time::Duration;
///
/// use libring::{JobOptions, JobState, QueueSettings};
///
/// let mails = node.queue::<String>("mails");
/// mails.configure(QueueSettings::new().attempts(5)).await?;
///
/// let later = JobOptions::new().key("ada").delay(Duration::from_secs(3600));
/// let id = mails.add_with("Reminder".into(), later).await?;
/// assert_eq!(mails.get(id).await?.expect("just added").state, JobState::Delayed);
/// assert!(mails.remove(id).await?);
/// # Ok(node.close().await?) }
/// ```
pub struct Queue<T: Payload = Bytes> {
    topic: Topic,
    proc: Bytes,
    payload: PhantomData<fn(T) -> T>,
}

/// One key of a queue. Its settings stay until [`QueueKey::reset`].
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let mails = node.queue::<String>("mails");
/// let ada = mails.key("ada");
/// ada.pause().await?; // The jobs of other keys still start.
/// assert_eq!(mails.keys().await?[0].key, "ada");
/// ada.resume().await?;
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
pub struct QueueKey {
    queue: Queue,
    key: Bytes,
}

impl Node {
    /// Returns a handle to the queue in the topic `name`.
    #[must_use]
    pub fn queue<T: Payload>(&self, name: &str) -> Queue<T> {
        let proc = default_proc(name.as_bytes()).into();
        Queue { topic: self.topic(name), proc, payload: PhantomData }
    }
}

impl<T: Payload> Queue<T> {
    /// Names the queue's proc, instead of `queue:NAME`. An existing shared proc is adopted with its
    /// options and its position. A new one receives every job beside the topic's other procs.
    #[must_use]
    pub fn with_proc(self, name: &str) -> Self {
        Self { proc: Bytes::from(name.to_owned()), ..self }
    }

    /// Sets the deadline of each call.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { topic: self.topic.with_deadline(deadline), ..self }
    }

    /// The queue's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.topic.name()
    }

    /// The queue's proc.
    #[must_use]
    pub fn proc(&self) -> Proc {
        self.topic.existing_proc(&String::from_utf8_lossy(&self.proc))
    }

    /// Returns a handle to one key of 1 to 255 bytes.
    #[must_use]
    pub fn key<M>(&self, key: impl IntoKey<M>) -> QueueKey {
        QueueKey { queue: self.untyped(), key: key.into_key() }
    }

    /// Changes the options that are set in `settings`, for all workers.
    ///
    /// # Errors
    /// [`Refused::Invalid`](crate::Refused::Invalid) for an option that is out of range.
    pub async fn configure(&self, settings: QueueSettings) -> Result<(), Error> {
        self.create_with(settings, None).await
    }

    /// Returns the queue's options and counts, or `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn status(&self) -> Result<Option<QueueStatus>, Error> {
        match self.query(JobQuery::Measure).await? {
            Some(JobAnswer::Queues { mut queues, .. }) => Ok(queues.pop()),
            other => other.map_or(Ok(None), unexpected),
        }
    }

    /// Stops new starts. Running jobs finish, and jobs can still be added.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn pause(&self) -> Result<(), Error> {
        self.create_with(QueueSettings::new(), Some(true)).await
    }

    /// Ends a pause.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn resume(&self) -> Result<(), Error> {
        let (settings, paused) = (Box::default(), Some(false));
        self.change(JobCommand::Configure { settings, paused, creates: false }).await.map(drop)
    }

    /// Removes all jobs, and cancels those that are running. Options and schedules stay.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn clear(&self) -> Result<(), Error> {
        if self.status().await?.is_some() {
            unless_gone(self.proc().seek(Offset::Live).await)?;
        }
        Ok(())
    }

    /// Removes the queue with its jobs, options and schedules, and then its topic unless that has
    /// another proc. Its workers end with [`TopicError::NoProc`]. Returns whether it existed.
    ///
    /// # Errors
    /// [`Error::Incomplete`] if the queue is removed but its topic is not; repeat the call then.
    /// See also [`Queue`].
    pub async fn destroy(&self) -> Result<bool, Error> {
        let Some(remains) = self.query(JobQuery::Remains).await? else { return Ok(false) };
        let exists = remains != JobAnswer::LeftTopic;
        if exists && unless_gone(self.proc().destroy().await)?.is_none() {
            return Ok(false);
        }
        match self.topic.delete().await {
            Ok(()) | Err(Error::Topic(TopicError::InUse | TopicError::NoTopic)) => Ok(exists),
            Err(error) => Err(error.after(exists.into(), "procs destroyed")),
        }
    }

    /// Its topic and its proc.
    pub(super) fn names(&self) -> (Bytes, Bytes) {
        (Bytes::copy_from_slice(self.name().as_bytes()), self.proc.clone())
    }

    pub(super) fn deadline(&self) -> Duration {
        self.topic.deadline
    }

    fn untyped(&self) -> Queue {
        Queue { topic: self.topic.clone(), proc: self.proc.clone(), payload: PhantomData }
    }

    /// A full disk refuses a command that may create the queue, so an existing queue gets one that
    /// may not.
    async fn create_with(
        &self,
        settings: QueueSettings,
        paused: Option<bool>,
    ) -> Result<(), Error> {
        let settings = Box::new(settings);
        let command =
            |creates| JobCommand::Configure { settings: settings.clone(), paused, creates };
        if !self.change(command(false)).await? {
            self.write(command(true)).await?;
        }
        Ok(())
    }

    /// Returns false if the queue, or what the command names, does not exist.
    async fn change(&self, command: JobCommand<Bytes>) -> Result<bool, Error> {
        let outcome = unless_gone(self.write(command).await)?;
        Ok(outcome.is_some_and(|outcome| outcome != TopicOutcome::Changed(false)))
    }

    async fn write(&self, command: JobCommand<Bytes>) -> Result<TopicOutcome, Error> {
        let Topic { node, name, deadline } = &self.topic;
        let action = Action::Topic(TopicAction::Job { name: self.proc.clone(), command });
        let reply = accepted(node.inner.call_with_retries(name, action, *deadline).await?)?;
        let Reply::Topic(outcome) = reply else { return wrong(&reply) };
        Ok(outcome)
    }

    /// Returns `None` if the queue does not exist. Repeats a long poll, and a query for a ref while
    /// the queue is indexing.
    async fn query(&self, query: JobQuery) -> Result<Option<JobAnswer>, Error> {
        let query = TopicQuery::Job { name: self.proc.clone(), query };
        let node = &self.topic.node;
        let end = node.inner.shared.clock.instant() + self.topic.deadline;
        let mut pause = REPEAT_PAUSE_MIN;
        loop {
            let began = node.inner.shared.clock.instant();
            let topic = self.topic.clone().with_deadline(node.time_until(end));
            match unless_gone(topic.ask(query.clone()).await)? {
                Some(TopicAnswer::Again) if node.time_until(end).is_zero() => {
                    return Err(Failure::Deadline.into());
                }
                Some(TopicAnswer::Again) => {
                    node.inner.alarm(node.time_until(end.min(began + pause))).await;
                    pause = (2 * pause).min(REPEAT_PAUSE_MAX);
                }
                answer => return answer.map(job_answer).transpose(),
            }
        }
    }
}

impl QueueKey {
    /// Overrides the limits that are set in `settings`.
    ///
    /// # Errors
    /// The same as [`Queue::configure`].
    pub async fn configure(&self, settings: KeySettings) -> Result<(), Error> {
        self.set(settings, None).await
    }

    /// Stops new starts of the key's jobs.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn pause(&self) -> Result<(), Error> {
        self.set(KeySettings::new(), Some(true)).await
    }

    /// Ends the key's pause.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn resume(&self) -> Result<(), Error> {
        self.set(KeySettings::new(), Some(false)).await
    }

    /// Removes the key's overrides and its pause.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn reset(&self) -> Result<(), Error> {
        self.queue.change(JobCommand::ResetKey(self.key.clone())).await.map(drop)
    }

    async fn set(&self, settings: KeySettings, paused: Option<bool>) -> Result<(), Error> {
        let command = JobCommand::SetKey { key: self.key.clone(), settings, paused };
        match self.queue.change(command).await {
            Err(Error::Failed(Failure::DiskFull(_) | Failure::DirectoryLost(_)))
                if self.has(settings, paused).await =>
            {
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Whether the key is known to have these settings already.
    async fn has(&self, settings: KeySettings, paused: Option<bool>) -> bool {
        let page = self.queue.key_page(self.key.clone(), 1).await.unwrap_or_default();
        page.keys.first().is_some_and(|found| {
            found.key == self.key
                && paused.is_none_or(|paused| paused == found.is_paused)
                && settings.concurrency.is_none_or(|it| found.overrides.concurrency == Some(it))
                && settings.rate.is_none_or(|it| found.overrides.rate == Some(it))
        })
    }
}

impl<T: Payload> Clone for Queue<T> {
    fn clone(&self) -> Self {
        Self { topic: self.topic.clone(), proc: self.proc.clone(), payload: PhantomData }
    }
}

impl<T: Payload> fmt::Debug for Queue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue").field("name", &self.name()).field("proc", &self.proc).finish()
    }
}

/// The error of a ref or a wait on a queue that does not keep its ended jobs.
pub(crate) fn not_kept() -> Error {
    let what = "a ref or a wait on a queue that does not keep its ended jobs: set keep_completed \
                (keepCompleted, --keep-completed) and keep_dead above 0. The latter replaces a \
                dead-letter topic";
    Refused::Invalid { what }.into()
}

fn explain_not_kept(error: Error) -> Error {
    if error == NOT_KEPT.into() { not_kept() } else { error }
}

fn job_answer(answer: TopicAnswer) -> Result<JobAnswer, Error> {
    if let TopicAnswer::Job(answer) = answer {
        Ok(answer.into_queues().into_views())
    } else {
        wrong_answer(answer)
    }
}

fn unexpected<T>(answer: JobAnswer) -> Result<T, Error> {
    wrong_answer(TopicAnswer::Job(answer.into()))
}

/// The least time between the starts of two tries of a query. It doubles with each try.
const REPEAT_PAUSE_MIN: Duration = Duration::from_millis(5);
const REPEAT_PAUSE_MAX: Duration = Duration::from_millis(500);

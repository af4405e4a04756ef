//! Workers: handlers that run on the jobs of a queue, each as a task.

use std::any::type_name;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ring_core::call::Delivery;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::{ClaimToken, LogId};
use ring_core::shard::topic::job::options::QueueSettings;
use ring_core::shard::topic::job::view::ChildCounts;
use tracing::Instrument as _;

use super::info::system_time;
use super::{Payload, Queue};
use crate::error::Error;
use crate::error::causes::{is_storage_refusal, list_causes, with_causes};
use crate::error::input::InvalidInput;
use crate::error::operation::Operation;
use crate::topic::processor::run_handler;
use crate::topic::work::{Cancellation, JobReporter, Outcome, Prepared, Report, Run};
use crate::topic::{Processor, ProcessorSettings};

/// One attempt of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Job<T = Bytes> {
    /// The id.
    pub id: LogId,
    /// The payload.
    pub data: T,
    /// The key.
    pub key: Option<Bytes>,
    /// The priority.
    pub priority: i8,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// Whether a program may have had the job before: an attempt has failed or stalled, or, from
    /// format 12, the job was released or postponed.
    pub was_delivered: bool,
    /// The first KiB of the error of the last failed attempt.
    pub last_error: Option<String>,
    /// The schedule that added the job.
    pub schedule: Option<String>,
    /// The occurrence of that schedule. The two together identify the job's work.
    pub scheduled_at: Option<SystemTime>,
    /// The headers.
    pub headers: Headers,
    /// Completes the job in a transaction, through [`Transaction::ack`](crate::Transaction::ack).
    pub token: ClaimToken,
    /// The [ref](crate::JobOptions::reference).
    pub reference: Option<Bytes>,
    /// The parent, while the queue has it.
    pub parent: Option<LogId>,
    /// The outcomes of a parent's children, none of which is pending.
    pub children: Option<ChildCounts>,
    /// Sets the progress and the result after `data` has been moved, or on another thread.
    pub reporter: JobReporter,
}

/// Why a handler has not completed its job.
///
/// `?` converts the same errors as for a [`HandlerError`](crate::HandlerError) into a failed
/// attempt, whose text includes the causes. If the error or one of its causes is an [`Error`] for a
/// full disk, the job is postponed instead.
///
/// The constructors format their argument with `{:#}`, which includes the causes of an
/// `anyhow::Error`. A [failure](crate::FailedAttempt) has the argument's type, and after `?` its
/// causes as the stack. Equality ignores both.
#[derive(Clone, Debug, Eq)]
pub struct JobError {
    outcome: Outcome,
    kind: &'static str,
    stack: String,
}

/// The options of one worker.
#[derive(Clone, Default)]
#[must_use]
pub struct WorkerOptions {
    concurrency: Option<usize>,
    max_run_time: Option<Duration>,
    is_bridge: bool,
    on_error: Option<OnError>,
}

type OnError = Arc<dyn Fn(LogId, &str) + Send + Sync>;

/// A running worker.
///
/// Dropping it cancels its handlers, as dropping a future would, and returns their jobs to the
/// queue without counting an attempt. [`Worker::stop`] lets them finish.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use std::time::Duration;
///
/// use libring::{Job, JobError, JobState, WorkerOptions};
///
/// async fn send(job: Job<String>) -> Result<(), JobError> {
///     if job.data.is_empty() {
///         return Err(JobError::permanent("no text"));
///     }
///     println!("sending {}", job.data);
///     Ok(())
/// }
///
/// let mails = node.queue::<String>("mails");
/// let worker = mails.work(WorkerOptions::new().concurrency(64), send).await?;
/// let id = mails.add(String::new()).await?;
/// mails.wait_until_done(Duration::from_secs(60)).await?;
/// assert_eq!(mails.get(id).await?.expect("dead jobs are kept").state, JobState::Dead);
/// worker.stop().await;
/// # Ok(node.close().await?) }
/// ```
#[derive(Debug)]
#[must_use = "a worker stops when it is dropped"]
pub struct Worker {
    processor: Processor,
    /// False after a stop, which does not wait if a handler has called it.
    cancels_on_drop: bool,
}

impl<T: Payload> Queue<T> {
    /// Runs `handler` on the queue's jobs, as tasks of the current tokio runtime. A job completes
    /// when its handler returns `Ok`. A panic, or a payload that cannot be decoded, is a failed
    /// attempt. The handler's future is dropped if its job is cancelled or lost to another worker,
    /// after `max_run_time`, or when the [`Worker`] is dropped.
    ///
    /// Each attempt calls its own clone of `handler`, so the handler may consume what it captures.
    /// It runs in a `tracing` span named `job`, with the fields `queue`, `id` and `attempt`.
    ///
    /// ```
    /// # use std::sync::Arc;
    /// # use libring::{Job, JobError, Queue, Worker, WorkerOptions};
    /// # struct App;
    /// # impl App {
    /// #     async fn deliver(&self, _: Job) -> Result<(), JobError> { Ok(()) }
    /// # }
    /// async fn start(app: Arc<App>, hooks: &Queue) -> libring::Result<Worker> {
    ///     hooks.work(WorkerOptions::new(), async move |job| app.deliver(job).await).await
    /// }
    /// ```
    ///
    /// On a member that has had no majority since it was opened, the call first waits for one,
    /// until the node is closed or the future is dropped.
    ///
    /// # Errors
    /// [`Refused::Invalid`](crate::Refused::Invalid) for an option that is out of range. See also
    /// [`Queue`].
    pub async fn work<F>(
        &self,
        options: WorkerOptions,
        handler: impl FnOnce(Job<T>) -> F + Clone + Send + Sync + 'static,
    ) -> Result<Worker, Error>
    where
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let (prepared, handler) = (self.prepare_work(&options).await?, Arc::new(handler));
        let (node, queue) = (self.topic.node.clone(), self.name().to_owned());
        let on_error = options.on_error.unwrap_or_else(|| {
            Arc::new(move |job, problem| {
                let logger = &node.inner.shared.logger;
                logger.run(|| tracing::warn!(queue, %job, problem, "a job failed"));
            })
        });
        let process = move |run| process(run, Arc::clone(&handler), Arc::clone(&on_error));
        let processor = self.topic.node.spawn_runs(prepared, process)?;
        Ok(Worker { processor, cancels_on_drop: true })
    }

    /// Creates the queue if necessary, and prepares a worker loop for it. Used by bindings.
    ///
    /// # Errors
    /// The same as [`Queue::work`].
    #[doc(hidden)]
    pub async fn prepare_work(&self, options: &WorkerOptions) -> Result<Prepared, Error> {
        let mut settings = ProcessorSettings::new(&[self.name()]).shared();
        (settings.concurrency, settings.max_run_time) = (options.concurrency, options.max_run_time);
        settings.check_runs()?;
        self.topic.node.wait_to_start(Operation::on("worker of queue", self.name())).await?;
        self.create_with(QueueSettings::new(), None).await?;
        Ok(Prepared::of_queue(self.proc(), &settings, options.is_bridge))
    }
}

impl<T> Job<T> {
    /// As [`JobReporter::set_progress`].
    ///
    /// # Errors
    /// The progress exceeds 1 KiB.
    pub fn set_progress(&self, progress: impl Into<Bytes>) -> Result<(), Error> {
        self.reporter.set_progress(progress)
    }

    /// As [`JobReporter::set_result`].
    ///
    /// # Errors
    /// The result exceeds 64 KiB, differs from an earlier one, or follows the handler's end.
    pub fn set_result(&self, result: impl Into<Bytes>) -> Result<(), Error> {
        self.reporter.set_result(result)
    }
}

impl Job {
    /// The job that a queue's worker loop has offered. Used by bindings.
    #[doc(hidden)]
    #[must_use]
    pub fn of(run: &Run) -> Self {
        let Delivery { claimed, headers, job, relations, was_delivered, .. } = run.delivery();
        let relations = relations.as_deref().cloned().unwrap_or_default();
        let details = job.as_deref().cloned().unwrap_or_default();
        Self {
            id: claimed.logs[0].id,
            data: claimed.logs[0].body.clone(),
            key: details.key,
            priority: details.priority,
            attempt: claimed.reclaims.saturating_add(1),
            was_delivered: *was_delivered,
            last_error: details.last_error.map(|error| error.to_string()),
            schedule: details.schedule.as_ref().map(|(name, _)| show_name(name)),
            scheduled_at: details.schedule.map(|(_, ms)| system_time(ms)),
            headers: headers.first().cloned().unwrap_or_default(),
            token: claimed.token.clone(),
            reference: relations.reference,
            parent: relations.parent.map(|seq| LogId { seq, ..claimed.logs[0].id }),
            children: relations.children,
            reporter: run.reporter(),
        }
    }

    pub(super) fn decode<T: Payload>(self) -> Result<Job<T>, InvalidInput> {
        Ok(Job {
            id: self.id,
            data: T::decode(self.data)?,
            key: self.key,
            priority: self.priority,
            attempt: self.attempt,
            was_delivered: self.was_delivered,
            last_error: self.last_error,
            schedule: self.schedule,
            scheduled_at: self.scheduled_at,
            headers: self.headers,
            token: self.token,
            reference: self.reference,
            parent: self.parent,
            children: self.children,
            reporter: self.reporter,
        })
    }
}

impl JobError {
    /// A failed attempt. The job is retried after the queue's backoff.
    pub fn new(error: impl fmt::Display) -> Self {
        Self::of(Outcome::Failed { error: format!("{error:#}"), delay: None }, kind_of(&error))
    }

    /// A failed attempt, after which the job is retried in `delay`.
    pub fn retry_after(delay: Duration, error: impl fmt::Display) -> Self {
        Self::of(
            Outcome::Failed { error: format!("{error:#}"), delay: Some(delay) },
            kind_of(&error),
        )
    }

    /// A failure that makes the job dead at once.
    pub fn permanent(error: impl fmt::Display) -> Self {
        Self::of(Outcome::FailedPermanently { error: format!("{error:#}") }, kind_of(&error))
    }

    /// Runs the job again after `delay`, without counting an attempt.
    #[must_use]
    pub fn postpone(delay: Duration) -> Self {
        Self::of(Outcome::Postponed(delay), "")
    }

    /// Sets the stack of the failure, such as a [`Backtrace`](std::backtrace::Backtrace).
    #[must_use]
    pub fn with_stack(self, stack: impl fmt::Display) -> Self {
        Self { stack: stack.to_string(), ..self }
    }

    /// The outcome for a run, which also gets the type and the stack of the failure.
    pub(super) fn into_outcome(self, run: &Run) -> Outcome {
        run.describe_failure(self.kind, &self.stack);
        self.outcome
    }

    fn of(outcome: Outcome, kind: &'static str) -> Self {
        Self { outcome, kind, stack: String::new() }
    }
}

impl<E: Into<Box<dyn std::error::Error>>> From<E> for JobError {
    fn from(error: E) -> Self {
        let kind = kind_of(&error);
        let error = error.into();
        if is_storage_refusal(&*error) {
            return Self::of(Outcome::DISK_FULL, "");
        }
        let stack = if kind.is_empty() { String::new() } else { list_causes(&*error) };
        Self { kind, stack, ..Self::new(with_causes(&*error)) }
    }
}

/// Shows the text of the failure. A `JobError` is no [`std::error::Error`], because every such
/// error converts into it.
impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Outcome::Failed { error, .. } | Outcome::FailedPermanently { error } => {
                f.write_str(error)
            }
            Outcome::Postponed(delay) => write!(f, "the job is postponed by {delay:?}"),
            Outcome::Succeeded(_) | Outcome::Released => f.write_str("the job has not failed"),
        }
    }
}

impl PartialEq for JobError {
    fn eq(&self, other: &Self) -> bool {
        self.outcome == other.outcome
    }
}

impl WorkerOptions {
    /// Returns the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the most handlers that run at once: 1 to 4,096. Default: 16.
    pub fn concurrency(self, runs: usize) -> Self {
        Self { concurrency: Some(runs), ..self }
    }

    /// Sets the time after which a handler is cancelled, and its attempt fails. Default: 1 h.
    pub fn max_run_time(self, time: Duration) -> Self {
        Self { max_run_time: Some(time), ..self }
    }

    /// Makes the worker a *bridge*, whose handlers pass their jobs on to another scheduler, and
    /// wait for it. No job then runs alone, an outage cancels no handler, and a late start of
    /// handlers causes no warning.
    pub fn bridge(self) -> Self {
        Self { is_bridge: true, ..self }
    }

    /// Reports the id and the error of each attempt that fails in this worker, instead of a warning
    /// in the log output. `on_error` must not block.
    pub fn on_error(self, on_error: impl Fn(LogId, &str) + Send + Sync + 'static) -> Self {
        Self { on_error: Some(Arc::new(on_error)), ..self }
    }
}

impl Worker {
    /// Changes the most handlers that run at once. Running handlers continue, and with 0 the worker
    /// takes no jobs.
    ///
    /// # Errors
    /// [`Refused::Invalid`](crate::Refused::Invalid) for a value above 4,096.
    pub fn set_concurrency(&self, runs: usize) -> Result<(), Error> {
        self.processor.set_concurrency(runs)
    }

    /// As [`Processor::stop`]. Dropping the future drops the worker.
    pub async fn stop(self) {
        self.stop_after(None).await;
    }

    /// As [`Processor::stop_within`].
    pub async fn stop_within(self, limit: Duration) {
        self.stop_after(Some(limit)).await;
    }

    /// Waits until the worker has stopped by itself, because its queue was destroyed or its node
    /// has stopped, and returns the cause.
    pub async fn ended(&mut self) -> Error {
        self.processor.ended().await
    }

    async fn stop_after(mut self, limit: Option<Duration>) {
        self.processor.stop_after(limit).await;
        self.cancels_on_drop = false;
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        if self.cancels_on_drop {
            self.processor.abort();
        }
    }
}

impl fmt::Debug for WorkerOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut options = f.debug_struct("WorkerOptions");
        options.field("concurrency", &self.concurrency).field("max_run_time", &self.max_run_time);
        options.field("is_bridge", &self.is_bridge).finish_non_exhaustive()
    }
}

/// The name of an error's type, which is empty for mere text.
fn kind_of<E>(_: &E) -> &'static str {
    let name = type_name::<E>().trim_start_matches('&');
    if [type_name::<str>(), type_name::<String>()].contains(&name) { "" } else { name }
}

async fn process<T: Payload, H, F>(run: Run, handler: Arc<H>, on_error: OnError)
where
    H: FnOnce(Job<T>) -> F + Clone,
    F: Future<Output = Result<(), JobError>>,
{
    let job = Job::of(&run);
    let (id, queue) = (job.id, &job.token.topic);
    let span = tracing::info_span!("job", queue = %show_name(queue), %id, attempt = job.attempt);
    let handled = async move { H::clone(&handler)(job.decode()?).await };
    let outcome = match run_handler(&run, handled.instrument(span)).await {
        Ok(Ok(Ok(()))) => Outcome::Succeeded(Vec::new()),
        Ok(Ok(Err(error))) => error.into_outcome(&run),
        Ok(Err(panic)) => {
            run.describe_failure("panic", "");
            Outcome::Failed { error: panic, delay: None }
        }
        Err(None | Some(Cancellation::Aborted | Cancellation::JobCancelled)) => return,
        Err(Some(cause)) => return on_error(id, &cause.to_string()),
    };
    let mut error = match &outcome {
        Outcome::Failed { error, .. } | Outcome::FailedPermanently { error } => Some(error.clone()),
        Outcome::Succeeded(_) | Outcome::Released | Outcome::Postponed(_) => None,
    };
    let on_report = Arc::clone(&on_error);
    let doubtful = error.take_if(|_| run.may_be_cancelled());
    run.finish(outcome, move |report| match report {
        Report::NotAcked(error) | Report::OutputRejected(error) => {
            on_report(id, &format!("the handler succeeded, but the job may run again: {error}"));
        }
        Report::OutputDiscarded => {
            on_report(id, "the result is discarded: set it before the commit that acks the job");
        }
        Report::Done | Report::Ignored => doubtful.iter().for_each(|error| on_report(id, error)),
        Report::JobCancelled => {}
    });
    error.into_iter().for_each(|error| on_error(id, &error));
}

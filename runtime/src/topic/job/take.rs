//! Taking jobs, for a program that schedules its work itself.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::shard::topic::command::TopicError;
use tokio::sync::oneshot;

use super::{Job, JobError, Payload, Queue};
use crate::error::Error;
use crate::node::Node;
use crate::topic::work::{Outcome, Report, Run};

/// A job that [`Node::take`] has returned. The node extends its claim until the program completes,
/// fails or releases it. Dropping it releases it.
#[must_use = "a taken job is released when it is dropped"]
pub struct TakenJob<T = bytes::Bytes> {
    job: Job<T>,
    run: Run,
}

impl Node {
    /// Takes up to `count` of the most urgent jobs of these queues, and waits up to `wait` for the
    /// first. Returns no job if all queues were empty. Queues of equal priority take turns, each
    /// keeps its order, and one that is unavailable holds up no other. A missing queue is created.
    ///
    /// The node remembers what it knows of a list of queues, so pass the same list each time.
    /// Dropping the future loses nothing: its jobs keep their places. A payload that cannot be
    /// decoded is a failed attempt.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
    /// # let node = libring::Node::open(options).await?;
    /// use std::time::Duration;
    ///
    /// let queues = [node.queue::<String>("mails"), node.queue("exports")];
    /// queues[1].add("report".into()).await?;
    ///
    /// for job in node.take(&queues, 10, Duration::from_secs(5)).await? {
    ///     println!("{} from {}", job.data, job.queue());
    ///     job.complete().await?;
    /// }
    /// # Ok(node.close().await?) }
    /// ```
    ///
    /// # Errors
    /// [`Refused::Invalid`](crate::Refused::Invalid) unless there are 1 to 1,024 distinct queues,
    /// and `count` is 1 to 4,096. [`TopicError::NoProc`], once, after a queue was destroyed.
    /// [`Failure::Deadline`] if `wait` is over, and a queue has not responded within its deadline.
    pub async fn take<T: Payload>(
        &self,
        queues: &[Queue<T>],
        count: usize,
        wait: Duration,
    ) -> Result<Vec<TakenJob<T>>, Error> {
        let queues: Vec<Queue> = queues.iter().map(Queue::untyped).collect();
        let end = self.inner.shared.clock.instant() + wait;
        loop {
            let runs = self.take_runs(&queues, count, self.time_until(end)).await?;
            let is_last = runs.is_empty() || self.time_until(end).is_zero();
            let jobs: Vec<_> = runs.into_iter().filter_map(|(_, run)| self.decode(run)).collect();
            if is_last || !jobs.is_empty() {
                return Ok(jobs);
            }
        }
    }

    fn decode<T: Payload>(&self, run: Run) -> Option<TakenJob<T>> {
        run.receive();
        let job = Job::of(&run);
        let id = job.id;
        match job.decode() {
            Ok(job) => Some(TakenJob { job, run }),
            Err(error) => {
                let queue = queue_of(&run);
                let logger = &self.inner.shared.logger;
                logger.run(|| tracing::warn!(queue, job = %id, problem = %error, "a job failed"));
                let outcome = JobError::from(error).into_outcome(&run);
                run.finish(outcome, drop);
                None
            }
        }
    }
}

impl<T> TakenJob<T> {
    /// The name of its queue.
    #[must_use]
    pub fn queue(&self) -> &str {
        queue_of(&self.run)
    }

    /// Whether the job is still this program's, by the node's own clock and without a call: its
    /// claim cannot have timed out, and is not known to be ended or cancelled. After an outage this
    /// can become true again, since the claim's time stands still while its shard is down.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.run.is_held()
    }

    /// Completes the job. The node begins at once, and continues through an outage, even if the
    /// future is dropped.
    ///
    /// # Errors
    /// [`TopicError::Fenced`] if the job was cancelled or its claim has ended.
    pub fn complete(self) -> impl Future<Output = Result<(), Error>> + use<T> {
        finish(self.run, Outcome::Succeeded(Vec::new()))
    }

    /// Ends the attempt as a worker's handler does with this error. Like [`TakenJob::complete`], it
    /// begins at once.
    ///
    /// # Errors
    /// [`TopicError::Fenced`] if the node knows that the job is no longer held.
    pub fn fail(self, error: JobError) -> impl Future<Output = Result<(), Error>> + use<T> {
        let outcome = error.into_outcome(&self.run);
        finish(self.run, outcome)
    }

    /// Returns the job to its queue, without counting an attempt. Its next delivery has
    /// [`Job::was_delivered`]. Like [`TakenJob::complete`], it begins at once.
    ///
    /// # Errors
    /// As [`TakenJob::fail`].
    pub fn release(self) -> impl Future<Output = Result<(), Error>> + use<T> {
        finish(self.run, Outcome::Released)
    }
}

impl<T> Deref for TakenJob<T> {
    type Target = Job<T>;

    fn deref(&self) -> &Job<T> {
        &self.job
    }
}

impl<T: fmt::Debug> fmt::Debug for TakenJob<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TakenJob").field(&self.job).finish()
    }
}

/// A topic's name is ASCII.
fn queue_of(run: &Run) -> &str {
    str::from_utf8(&run.delivery().claimed.token.topic).unwrap_or_default()
}

fn finish(run: Run, outcome: Outcome) -> impl Future<Output = Result<(), Error>> {
    let (sender, receiver) = oneshot::channel();
    run.finish(outcome, move |report| drop(sender.send(report)));
    async {
        match receiver.await.map_err(|_| Failure::Closed { maybe: true })? {
            Report::Done => Ok(()),
            Report::OutputDiscarded => Err(TopicError::Acked.into()),
            Report::OutputRejected(error) | Report::NotAcked(error) => Err(error),
            Report::Ignored | Report::JobCancelled => Err(TopicError::Fenced.into()),
        }
    }
}

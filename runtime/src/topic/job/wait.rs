//! Waits until a queue has nothing left to run.

use std::time::{Duration, UNIX_EPOCH};

use ring_core::call::Failure;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::job::query::{JobCursor, JobState};
use ring_core::shard::topic::query::ProcInfo;
use ring_core::time::Instant;

use super::{JobFilter, Payload, Queue};
use crate::error::Error;
use crate::topic::unless_gone;

impl<T: Payload> Queue<T> {
    /// Waits for a moment at which no job is waiting, running or retrying, on any node. The jobs of
    /// a paused queue are waiting. Dead jobs are done, and so are delayed jobs that are not due
    /// when the call begins. A queue whose topic does not exist is done too, because nothing has
    /// been added to it. The call waits through outages.
    ///
    /// # Errors
    /// [`Failure::Deadline`] once `within` has elapsed, and [`TopicError::Disabled`] if the queue's
    /// proc is disabled while it has such jobs. [`TopicError::NoProc`] if the topic exists without
    /// this queue, as when the handle names the wrong proc. See also [`Queue`].
    pub async fn wait_until_done(&self, within: Duration) -> Result<(), Error> {
        self.topic.node.wait_through_outages(within, |end| self.wait_until(end)).await.map(drop)
    }

    /// Returns the proc's state once the queue is done, or `None` if its topic does not exist.
    pub(in crate::topic) async fn wait_until(
        &self,
        end: Instant,
    ) -> Result<Option<ProcInfo>, Error> {
        if let Some(info) = unless_gone(self.wait_for_jobs(end).await)? {
            return Ok(Some(info));
        }
        let node = &self.topic.node;
        match self.topic.clone().with_deadline(node.time_until(end)).status().await {
            // The first job may have created the topic and the queue just now.
            Ok(_) => self.wait_for_jobs(end).await.map(Some),
            Err(Error::Topic(TopicError::NoTopic)) => {
                node.warn_of_proc(&format!(
                    "the wait for queue {:?} ends at once: there is no such queue. Check its name \
                     with `ring queue list`",
                    self.name()
                ));
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Waits for the due jobs, and then for the proc, which must exist but need not be a queue.
    pub(in crate::topic) async fn wait_for_jobs(&self, end: Instant) -> Result<ProcInfo, Error> {
        let node = &self.topic.node;
        // A due job stays delayed until the shard's next entry, and is no part of the proc's lag.
        let began_ms = node.inner.shared.clock.wall_ms();
        while self.has_due_job(began_ms, end).await? {
            if node.time_until(end).is_zero() {
                return Err(Failure::Deadline.into());
            }
            node.inner.alarm(DUE_PAUSE.min(node.time_until(end))).await;
        }
        self.proc().wait_until(end).await
    }

    /// Whether the first delayed job was due at `wall_ms` by this node's clock, or when it was
    /// added.
    async fn has_due_job(&self, wall_ms: u64, end: Instant) -> Result<bool, Error> {
        let filter = JobFilter::new().state(JobState::Delayed);
        let mut next = Some(JobCursor::default());
        while let Some(from) = next {
            let queue = self.clone().with_deadline(self.topic.node.time_until(end));
            let page = queue.job_page(&filter, from, 1).await?;
            if let Some(job) = page.jobs.first() {
                let time = |ms| UNIX_EPOCH + Duration::from_millis(ms);
                let is_due = |due_at| due_at <= time(wall_ms) || due_at == time(job.id.ms);
                return Ok(job.due_at.is_some_and(is_due));
            }
            next = page.next;
        }
        Ok(false)
    }
}

/// The pause between two looks at a due job.
const DUE_PAUSE: Duration = Duration::from_millis(20);

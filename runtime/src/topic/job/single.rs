//! The calls on one job, which is named by its id or by its ref.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::command::{JobCommand, JobTarget};
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery};
use ring_core::shard::topic::job::view::{Child, ChildPage};

use super::{JobInfo, Payload, Queue, explain_not_kept, unexpected};
use crate::error::Error;
use crate::key::IntoKey;

impl<T: Payload> Queue<T> {
    /// Returns a job, or `None` if it is unknown, removed or no longer kept.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn get(&self, id: LogId) -> Result<Option<JobInfo<T>>, Error> {
        self.read_job(JobQuery::Inspect(JobTarget::Id(id))).await
    }

    /// Makes a delayed or retrying job due now, or restarts a dead job with no attempts at the back
    /// of its key. Returns false for any other job, for a cancelled job, for a blocked parent, and
    /// for a child whose parent is waiting, running, retrying or cancelled.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn retry(&self, id: LogId) -> Result<bool, Error> {
        self.change(JobCommand::Retry(id)).await
    }

    /// Removes a job. If the result is true, the job never starts again. Its children become
    /// ordinary jobs.
    ///
    /// # Errors
    /// [`TopicError::Running`](crate::errors::TopicError::Running) if a worker has claimed the job.
    pub async fn remove(&self, id: LogId) -> Result<bool, Error> {
        self.change(JobCommand::Remove(id)).await
    }

    /// Cancels an unfinished job, and its unfinished children. If the result is true, the job is
    /// never granted again, never completes, and no transaction that acks it commits. It becomes
    /// dead; a running handler is first cancelled, within 5 s. Returns true again while the job is
    /// kept, and false for a job that is unknown or has ended otherwise.
    ///
    /// # Errors
    /// [`TopicError::Running`](crate::errors::TopicError::Running) if a processor has claimed the
    /// job together with other records. See also [`Queue`].
    pub async fn cancel(&self, id: LogId) -> Result<bool, Error> {
        self.change(JobCommand::Cancel(JobTarget::Id(id))).await
    }

    /// Returns a job once it is completed or dead, or `None` once it is unknown or removed. The
    /// call waits through outages. If `within` is zero, it reads the job once.
    ///
    /// # Errors
    /// [`Failure::Deadline`] once `within` has elapsed.
    /// [`Refused::Invalid`](crate::Refused::Invalid) unless the queue keeps its completed and dead
    /// jobs. See also [`Queue`].
    pub async fn wait(&self, id: LogId, within: Duration) -> Result<Option<JobInfo<T>>, Error> {
        self.wait_for(JobTarget::Id(id), within).await
    }

    /// Lists a job's children in order, with their results. An unknown job has none.
    ///
    /// # Errors
    /// [`Failure::Interrupted`] if the job is removed meanwhile. See also [`Queue`].
    pub async fn children(&self, id: LogId) -> Result<Vec<Child>, Error> {
        self.all_children(JobTarget::Id(id)).await
    }

    /// Reads one page of [`Queue::children`], from the child with the index `from`. Returns `None`
    /// if the job is unknown.
    ///
    /// # Errors
    /// See [`Queue`].
    pub async fn child_page(&self, id: LogId, from: u32) -> Result<Option<ChildPage>, Error> {
        self.read_children(JobTarget::Id(id), from).await
    }

    /// Like [`Queue::get`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::get`].
    pub async fn get_by_ref<M>(&self, name: impl IntoKey<M>) -> Result<Option<JobInfo<T>>, Error> {
        self.read_job(JobQuery::Inspect(JobTarget::Ref(name.into_key()))).await
    }

    /// Like [`Queue::retry`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::retry`].
    pub async fn retry_by_ref<M>(&self, name: impl IntoKey<M>) -> Result<bool, Error> {
        self.change(JobCommand::RetryRef(name.into_key())).await
    }

    /// Like [`Queue::remove`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::remove`].
    pub async fn remove_by_ref<M>(&self, name: impl IntoKey<M>) -> Result<bool, Error> {
        self.change(JobCommand::RemoveRef(name.into_key())).await
    }

    /// Like [`Queue::cancel`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::cancel`].
    pub async fn cancel_by_ref<M>(&self, name: impl IntoKey<M>) -> Result<bool, Error> {
        self.change(JobCommand::Cancel(JobTarget::Ref(name.into_key()))).await
    }

    /// Like [`Queue::wait`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::wait`].
    pub async fn wait_by_ref<M>(
        &self,
        name: impl IntoKey<M>,
        within: Duration,
    ) -> Result<Option<JobInfo<T>>, Error> {
        self.wait_for(JobTarget::Ref(name.into_key()), within).await
    }

    /// Like [`Queue::children`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::children`].
    pub async fn children_by_ref<M>(&self, name: impl IntoKey<M>) -> Result<Vec<Child>, Error> {
        self.all_children(JobTarget::Ref(name.into_key())).await
    }

    /// Like [`Queue::child_page`], for the job with a ref.
    ///
    /// # Errors
    /// The same as [`Queue::child_page`].
    pub async fn child_page_by_ref<M>(
        &self,
        name: impl IntoKey<M>,
        from: u32,
    ) -> Result<Option<ChildPage>, Error> {
        self.read_children(JobTarget::Ref(name.into_key()), from).await
    }

    async fn read_job(&self, query: JobQuery) -> Result<Option<JobInfo<T>>, Error> {
        match self.query(query).await? {
            Some(JobAnswer::Views { mut jobs, .. }) => Ok(jobs.pop().map(JobInfo::new)),
            other => other.map_or(Ok(None), unexpected),
        }
    }

    async fn wait_for(
        &self,
        job: JobTarget<Bytes>,
        within: Duration,
    ) -> Result<Option<JobInfo<T>>, Error> {
        if within.is_zero() {
            let found = self.read_job(JobQuery::Inspect(job)).await?;
            let has_ended = found.as_ref().is_none_or(|job| job.state.is_finished());
            return if has_ended { Ok(found) } else { Err(Failure::Deadline.into()) };
        }
        let node = &self.topic.node;
        let waited = node.wait_through_outages(within, |end| {
            let queue = self.clone().with_deadline(node.time_until(end));
            let query = JobQuery::Wait(job.clone());
            async move { queue.read_job(query).await }
        });
        waited.await.map_err(explain_not_kept)
    }

    async fn all_children(&self, parent: JobTarget<Bytes>) -> Result<Vec<Child>, Error> {
        let Some(mut all) = self.read_children(parent, 0).await? else { return Ok(Vec::new()) };
        while let Some(from) = all.next {
            let page = self.child_page(all.parent, from).await?.ok_or(Failure::Interrupted)?;
            all.children.extend(page.children);
            all.next = page.next;
        }
        Ok(all.children)
    }

    async fn read_children(
        &self,
        parent: JobTarget<Bytes>,
        from: u32,
    ) -> Result<Option<ChildPage>, Error> {
        match self.query(JobQuery::children(parent, from)).await? {
            Some(JobAnswer::Children(page)) => Ok(page),
            other => other.map_or(Ok(None), unexpected),
        }
    }
}

//! Adds jobs to a queue.

use std::iter;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::shard::topic::command::{Receipt, TopicOutcome};
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::command::{JobCommand, NewJob};

use super::{Payload, Queue, explain_not_kept};
use crate::error::Error;
use crate::key::IntoKey;
use crate::state::calls::wrong;
use crate::topic::{Appends, CommitOptions, accepted};

/// The options of one job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct JobOptions {
    key: Option<Bytes>,
    priority: i8,
    commit: CommitOptions,
    reference: Option<Bytes>,
    children: Option<Box<Result<Vec<NewJob<Bytes>>, Error>>>,
}

/// The result of adding jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Added {
    /// The ids of the jobs, in order, without those of children.
    pub ids: Vec<LogId>,
    /// True if an earlier call had the same deduplication key or ref. Nothing was added then, and
    /// the ids are those of that call.
    pub is_duplicate: bool,
}

impl<T: Payload> Queue<T> {
    /// Adds a job, and returns its id. One node's additions apply in the order in which they
    /// started.
    ///
    /// # Errors
    /// [`Error::Input`] if the payload cannot be encoded. See also [`Queue`].
    pub async fn add(&self, data: T) -> Result<LogId, Error> {
        self.add_with(data, JobOptions::new()).await
    }

    /// Like [`Queue::add`], with options. For a duplicate, it returns the id of the earlier job.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for an option that is out of range. See also [`Queue::add`].
    pub async fn add_with(&self, data: T, options: JobOptions) -> Result<LogId, Error> {
        let added = self.add_many([(data, options)]).await?;
        added.ids.first().copied().map_or_else(|| wrong(&Reply::Committed), Ok)
    }

    /// Adds up to 1,000 jobs atomically. A deduplication key covers the whole call, so the jobs
    /// that have one must agree on it. A job with a ref or children must be the only one.
    ///
    /// # Errors
    /// The same as [`Queue::add_with`].
    pub async fn add_many(
        &self,
        jobs: impl IntoIterator<Item = (T, JobOptions)>,
    ) -> Result<Added, Error> {
        let Some(action) = self.add_action(jobs)? else { return Ok(Added::default()) };
        // A ref cannot be checked while the queue is indexing, which `write` waits for.
        if let Action::Topic(TopicAction::Job { command, .. }) = &action
            && matches!(command, JobCommand::Add { jobs, .. } if jobs[0].reference.is_some())
        {
            let outcome = Box::pin(self.write(command.clone())).await.map_err(explain_not_kept)?;
            return Added::of(Reply::Topic(outcome));
        }
        let calls = &self.topic.node.inner.shared.calls;
        Added::of(calls.ask(self.name(), action, self.topic.deadline).await?)
    }

    /// The call of [`Queue::add_many`], whose partition is the queue's name, or `None` without
    /// jobs.
    fn add_action(
        &self,
        all: impl IntoIterator<Item = (T, JobOptions)>,
    ) -> Result<Option<Action>, Error> {
        let (mut jobs, mut dedupe) = (Vec::new(), None);
        for (data, options) in all {
            if let Some(key) = options.commit.key()?
                && *dedupe.get_or_insert_with(|| key.clone()) != key
            {
                let what = "different deduplication keys in one call: add the jobs separately";
                return Err(Refused::Invalid { what }.into());
            }
            jobs.extend(options.into_jobs(data)?);
        }
        let (name, is_empty) = (self.proc.clone(), jobs.is_empty());
        let action = TopicAction::Job { name, command: JobCommand::Add { jobs, dedupe } };
        Ok((!is_empty).then_some(Action::Topic(action)))
    }
}

impl Appends {
    /// Adds a job.
    ///
    /// # Errors
    /// The same as [`Transaction::add_with`](crate::Transaction::add_with).
    pub fn push_job<T: Payload>(
        &mut self,
        queue: &Queue<T>,
        data: T,
        options: JobOptions,
    ) -> Result<(), Error> {
        options.commit.check_in_transaction()?;
        self.push_family(queue.name().as_bytes(), &queue.proc, options.into_jobs(data)?);
        Ok(())
    }
}

impl Added {
    /// Converts the reply to a call that adds jobs. Used by bindings.
    ///
    /// # Errors
    /// The queue has refused the jobs.
    #[doc(hidden)]
    pub fn of(reply: Reply) -> Result<Self, Error> {
        let reply = accepted(reply).map_err(explain_not_kept)?;
        let Reply::Topic(TopicOutcome::Published(receipt)) = reply else { return wrong(&reply) };
        let Receipt { first, count, is_duplicate, .. } = receipt;
        Ok(Self { ids: (0..count.into()).map(|place| first.plus(place)).collect(), is_duplicate })
    }
}

impl JobOptions {
    /// Returns the options of a plain job: no key, priority 0, and no delay.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key of 1 to 255 bytes. Keys take turns, and each has its own concurrency and rate. By
    /// default the jobs of a key run one at a time, in order.
    pub fn key<M>(self, key: impl IntoKey<M>) -> Self {
        Self { key: Some(key.into_key()), ..self }
    }

    /// Sets the priority, from -5 to 5. A job starts only while none of a higher priority can.
    pub fn priority(self, priority: i8) -> Self {
        Self { priority, ..self }
    }

    /// Delays the job by up to 10 years.
    pub fn delay(self, delay: Duration) -> Self {
        Self { commit: self.commit.delay(delay), ..self }
    }

    /// Delays the job until a time, by the clock of the shard's leader.
    pub fn at(self, at: SystemTime) -> Self {
        Self { commit: self.commit.at(at), ..self }
    }

    /// Sets the job's headers.
    pub fn headers(self, headers: Headers) -> Self {
        Self { commit: self.commit.headers(headers), ..self }
    }

    /// As [`CommitOptions::dedupe`].
    pub fn dedupe<M>(self, key: impl IntoKey<M>) -> Self {
        Self { commit: self.commit.dedupe(key), ..self }
    }

    /// As [`CommitOptions::dedupe_window`].
    pub fn dedupe_window(self, window: Duration) -> Self {
        Self { commit: self.commit.dedupe_window(window), ..self }
    }

    /// Sets a *ref*: a name of 1 to 255 bytes, which is unique among the queue's unfinished and
    /// kept jobs. If it is taken, an addition returns the earlier job, and a transaction fails with
    /// [`TopicError::NameTaken`](crate::errors::TopicError::NameTaken). The queue must keep its
    /// completed and dead jobs.
    #[doc(alias = "ref")]
    pub fn reference<M>(self, name: impl IntoKey<M>) -> Self {
        Self { reference: Some(name.into_key()), ..self }
    }

    /// Adds up to 999 children with the job, to the same queue. The job stays delayed until all of
    /// them have ended, in any way, and can have no other delay. A child has no ref, children or
    /// deduplication key. The addition fails if a child is invalid or cannot be encoded.
    pub fn children<T: Payload>(self, children: impl IntoIterator<Item = (T, Self)>) -> Self {
        let encoded = children.into_iter().try_fold(Vec::new(), |mut jobs, (data, options)| {
            if options.commit.key()?.is_some() {
                let what = "a deduplication key for a child: give it to the parent";
                return Err(Refused::Invalid { what }.into());
            }
            jobs.extend(options.into_jobs(data)?);
            Ok(jobs)
        });
        Self { children: Some(Box::new(encoded)), ..self }
    }

    /// The job, followed by its children.
    fn into_jobs<T: Payload>(self, data: T) -> Result<impl Iterator<Item = NewJob<Bytes>>, Error> {
        let children = self.children.map(|children| *children).transpose()?;
        let mut job = NewJob::default();
        (job.body, job.due) = (data.encode()?, self.commit.due()?);
        (job.key, job.priority) = (self.key, self.priority);
        job.headers = self.commit.headers.encoded().clone();
        job.reference = self.reference;
        job.children = children.as_ref().map(|all| all.len().try_into().unwrap_or(u32::MAX));
        Ok(iter::once(job).chain(children.unwrap_or_default()))
    }
}

impl From<CommitOptions> for JobOptions {
    fn from(commit: CommitOptions) -> Self {
        Self { commit, ..Self::default() }
    }
}

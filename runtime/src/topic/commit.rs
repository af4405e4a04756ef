//! A *commit* appends records to a topic. Its options are headers, a due time and a deduplication
//! key. This module also has the calls on a topic's scheduled records.

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ring_core::call::{Failure, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::len_u64;
use ring_core::shard::topic::command::{
    DEDUPE_WINDOW_DEFAULT, Dedupe, Due, Publish, Receipt, TopicCommand, TopicOp, TopicOutcome,
};
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::{LogId, ScheduleId};
use ring_core::shard::topic::job::command::NewJob;
use ring_core::shard::topic::query::{ScheduleInfo, TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;
use ring_core::time::nanos;

use super::{Topic, wrong_answer};
use crate::error::Error;
use crate::key::IntoKey;
use crate::node::Node;
use crate::state::calls::wrong;

/// The options of a commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct CommitOptions {
    pub(super) headers: Headers,
    delay: Option<Duration>,
    at: Option<SystemTime>,
    dedupe: Option<Bytes>,
    dedupe_window: Option<Duration>,
}

/// The result of a commit with options. Either `ids` or `scheduled` is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The ids of the appended records.
    pub ids: Vec<LogId>,
    /// The ids of the scheduled records, for [`Topic::cancel`].
    pub scheduled: Vec<ScheduleId>,
    /// True if an earlier commit had the same deduplication key. In that case nothing was added,
    /// and the ids refer to the earlier commit's records.
    pub is_duplicate: bool,
    /// True if this is a duplicate, and a scheduled record of the earlier commit was cancelled.
    pub is_cancelled: bool,
}

/// The records of one transaction, grouped by topic and due time. Used by bindings, which submit
/// raw operations.
#[derive(Clone, Debug, Default)]
pub struct Appends {
    groups: Vec<(Bytes, Publish<Bytes>)>,
    places: HashMap<(Bytes, Option<Due>), usize>,
    /// The topic, the proc and the jobs of each queue.
    queues: Vec<(Bytes, Bytes, Vec<NewJob<Bytes>>)>,
    /// For each record, its group and its index within that group.
    order: Vec<(Group, u64)>,
    /// The number of operations that `take_ops` has made of `groups`.
    taken: usize,
}

/// An index in `groups` or in `queues`.
#[derive(Clone, Copy, Debug)]
enum Group {
    Records(usize),
    Jobs(usize),
}

impl Topic {
    /// Like [`Topic::commit`], with headers, a due time or a deduplication key.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for options that contradict each other or are out of range. See also
    /// [`Topic`].
    pub async fn commit_with(
        &self,
        body: impl Into<Bytes>,
        options: CommitOptions,
    ) -> Result<Committed, Error> {
        self.publish(vec![body.into()], options).await
    }

    /// Like [`Topic::commit_all`], with options. Each record gets the headers and the due time, and
    /// the deduplication key covers the whole commit.
    ///
    /// # Errors
    /// The same as [`Topic::commit_with`].
    pub async fn commit_all_with(
        &self,
        bodies: impl IntoIterator<Item = impl Into<Bytes>>,
        options: CommitOptions,
    ) -> Result<Committed, Error> {
        let bodies = bodies.into_iter().map(Into::into).collect();
        self.publish(bodies, options).await
    }

    /// Removes a scheduled record. Returns true if the record was removed. A removed record is
    /// never appended.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn cancel(&self, id: ScheduleId) -> Result<bool, Error> {
        self.unschedule(TopicCommand::Cancel(id)).await
    }

    /// Like [`Topic::cancel`], but also frees the deduplication key with which the record was
    /// committed.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn cancel_and_free_key(&self, id: ScheduleId) -> Result<bool, Error> {
        self.unschedule(TopicCommand::CancelAndFree(id)).await
    }

    /// Returns the number of scheduled records, and when the first of them is due.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn scheduled(&self) -> Result<ScheduleInfo, Error> {
        let answer = self.ask(TopicQuery::Schedule).await?;
        if let TopicAnswer::Schedule(info) = answer { Ok(info) } else { wrong_answer(answer) }
    }

    async fn unschedule(&self, command: TopicCommand<Bytes>) -> Result<bool, Error> {
        let reply = self.call(TopicAction::Write(command)).await?;
        let Reply::Topic(TopicOutcome::Cancelled(removed)) = reply else { return wrong(&reply) };
        Ok(removed)
    }

    async fn publish(
        &self,
        bodies: Vec<Bytes>,
        options: CommitOptions,
    ) -> Result<Committed, Error> {
        let (due, dedupe) = (options.due()?, options.key()?);
        if bodies.is_empty() {
            return Ok(Committed::default());
        }
        let mut records = Publish { bodies, headers: Vec::new(), due };
        if !options.headers.is_empty() {
            records.headers = vec![options.headers.encoded().clone(); records.bodies.len()];
        }
        if records.is_plain() && dedupe.is_none() {
            let ids = self.commit_all(records.bodies).await?;
            return Ok(Committed { ids, ..Committed::default() });
        }
        let (reply, is_cancelled) = self.write(TopicCommand::Publish { records, dedupe }).await?;
        let Reply::Topic(TopicOutcome::Published(receipt)) = reply else { return wrong(&reply) };
        Ok(Committed { is_cancelled, ..receipt.into() })
    }
}

impl Node {
    /// Like [`Node::commit`], with headers or a due time for each record. The id of a scheduled
    /// record converts into a [`ScheduleId`].
    ///
    /// # Errors
    /// The same as [`crate::Transaction::append_with`] and [`crate::Transaction::commit`].
    pub async fn commit_with(
        &self,
        records: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>, CommitOptions)>,
    ) -> Result<Vec<LogId>, Error> {
        let transaction = self.transaction();
        for (topic, body, options) in records {
            transaction.append_with(topic.as_ref(), body, options)?;
        }
        transaction.commit_with_ids().await
    }
}

impl CommitOptions {
    /// Returns the default options: no headers, no due time and no deduplication key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the record's headers.
    pub fn headers(self, headers: Headers) -> Self {
        Self { headers, ..self }
    }

    /// Schedules the record to be appended `delay` after the commit. The delay is rounded up to
    /// whole milliseconds, and may be at most 10 years.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay: Some(delay), ..self }
    }

    /// Schedules the record to be appended at the time `at`, by the clock of the shard's leader. If
    /// that time has passed, the record is due immediately.
    pub fn at(self, at: SystemTime) -> Self {
        Self { at: Some(at), ..self }
    }

    /// Sets a deduplication key of 1 to 255 bytes. The commit adds nothing if the topic still
    /// remembers the key from an earlier commit (see `dedupe_window`). A commit with a key is
    /// therefore safe to repeat after an unknown outcome.
    pub fn dedupe<M>(self, key: impl IntoKey<M>) -> Self {
        Self { dedupe: Some(key.into_key()), ..self }
    }

    /// Sets how long the topic remembers the deduplication key: at most 24 h. Default: 10 min.
    pub fn dedupe_window(self, window: Duration) -> Self {
        Self { dedupe_window: Some(window), ..self }
    }

    /// Returns the headers and the due time of a record in a transaction.
    pub(crate) fn in_transaction(self) -> Result<(Headers, Option<Due>), Refused> {
        self.check_in_transaction()?;
        self.due().map(|due| (self.headers, due))
    }

    pub(super) fn check_in_transaction(&self) -> Result<(), Refused> {
        if self.key()?.is_some() {
            let what = "dedupe in a transaction: expect a key to be absent, and put it with a TTL";
            return Err(Refused::Invalid { what });
        }
        Ok(())
    }

    pub(super) fn due(&self) -> Result<Option<Due>, Refused> {
        let ms =
            |time: Duration| time.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        match (self.delay, self.at) {
            (Some(_), Some(_)) => Err(Refused::Invalid { what: "both delay and at: give one" }),
            (Some(delay), None) => Ok(Some(Due::After(ms(delay)))),
            (None, Some(at)) => Ok(Some(Due::At(at.duration_since(UNIX_EPOCH).map_or(0, ms)))),
            (None, None) => Ok(None),
        }
    }

    pub(super) fn key(&self) -> Result<Option<Dedupe<Bytes>>, Refused> {
        if self.dedupe.is_none() && self.dedupe_window.is_some() {
            return Err(Refused::Invalid { what: "a deduplication window without a key" });
        }
        let window = self.dedupe_window.map_or(DEDUPE_WINDOW_DEFAULT, nanos);
        Ok(self.dedupe.clone().map(|key| Dedupe { key, window }))
    }
}

impl From<Receipt> for Committed {
    fn from(Receipt { first, count, is_scheduled, is_duplicate }: Receipt) -> Self {
        let ids = (0..count.into()).map(|place| first.plus(place));
        match is_scheduled {
            true => {
                Self { scheduled: ids.map(Into::into).collect(), is_duplicate, ..Self::default() }
            }
            false => Self { ids: ids.collect(), is_duplicate, ..Self::default() },
        }
    }
}

impl Appends {
    /// Adds a record.
    pub fn push(&mut self, topic: &[u8], body: Bytes) {
        self.push_with(topic, body, &Headers::default(), None);
    }

    /// Adds a record with headers, which may be empty, and an optional due time.
    pub fn push_with(&mut self, topic: &[u8], body: Bytes, headers: &Headers, due: Option<Due>) {
        let (topic, groups) = (Bytes::copy_from_slice(topic), &mut self.groups);
        let place = *self.places.entry((topic, due)).or_insert_with_key(|(topic, _)| {
            groups.push((topic.clone(), Publish { bodies: Vec::new(), headers: Vec::new(), due }));
            groups.len() - 1
        });
        let (_, records) = &mut groups[place];
        self.order.push((Group::Records(place), len_u64(records.bodies.len())));
        if !headers.is_empty() || !records.headers.is_empty() {
            records.headers.resize(records.bodies.len(), Bytes::new());
            records.headers.push(headers.encoded().clone());
        }
        records.bodies.push(body);
    }

    /// The refs of the jobs.
    pub(crate) fn refs(&self) -> impl Iterator<Item = &Bytes> {
        self.queues.iter().flat_map(|(.., jobs)| jobs).filter_map(|job| job.reference.as_ref())
    }

    /// Adds a job to the queue with this topic and this proc.
    pub fn push_new_job(&mut self, topic: &[u8], proc: &Bytes, job: NewJob<Bytes>) {
        self.push_family(topic, proc, [job]);
    }

    /// Like [`Appends::push_new_job`], for a job that its children follow. Only that job has an id
    /// in [`Appends::ids`].
    #[doc(hidden)]
    pub fn push_family(
        &mut self,
        topic: &[u8],
        proc: &Bytes,
        jobs: impl IntoIterator<Item = NewJob<Bytes>>,
    ) {
        let known = self.queues.iter().position(|queue| queue.0 == topic && queue.1 == proc);
        let place = known.unwrap_or_else(|| {
            self.queues.push((Bytes::copy_from_slice(topic), proc.clone(), Vec::new()));
            self.queues.len() - 1
        });
        self.order.push((Group::Jobs(place), len_u64(self.queues[place].2.len())));
        self.queues[place].2.extend(jobs);
    }

    /// Takes the records as one operation per topic and due time, and one per queue.
    pub fn take_ops(&mut self) -> impl Iterator<Item = Op<Bytes>> {
        self.places.clear();
        self.taken = self.groups.len();
        let jobs = self.queues.drain(..).map(|(topic, name, jobs)| Op::Topic {
            topic,
            op: TopicOp::Add { ms: None, name, jobs },
        });
        let records = self.groups.drain(..).map(|(topic, records)| {
            let op = match records.is_plain() {
                true => TopicOp::Append { ms: None, bodies: records.bodies },
                false => TopicOp::Publish { ms: None, number: 0, records },
            };
            Op::Topic { topic, op }
        });
        records.chain(jobs)
    }

    /// Returns the id of each record in `push` order, given the first id of each operation from
    /// [`Reply::Appended`]. The id of a scheduled record converts into a [`ScheduleId`].
    ///
    /// # Errors
    /// [`Failure::OutcomeUnknown`] if the reply has too few ids, which is a bug in the member that
    /// sent it.
    pub fn ids(&self, firsts: &[LogId]) -> Result<Vec<LogId>, Error> {
        let first = |group| match group {
            Group::Records(index) => firsts.get(index),
            Group::Jobs(index) => firsts.get(self.taken + index),
        };
        let ids = self.order.iter().map(|&(group, place)| Some(first(group)?.plus(place)));
        ids.collect::<Option<_>>().ok_or(Failure::OutcomeUnknown.into())
    }
}

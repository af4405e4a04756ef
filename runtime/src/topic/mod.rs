//! Topics: ordered, replicated sequences of records.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | appending and removing records |
//! | `commit.rs` | headers, scheduled records and deduplication |
//! | `records.rs` | reading ranges and tails |
//! | `proc.rs` | procs, claims and subscriptions |
//! | `settings.rs` | the options of procs |
//! | `replay.rs` | moving dead letters back to their source topics |
//! | `lists.rs` | operations on all topics or all procs |
//! | `wait.rs` | waiting until procs have finished their records |
//! | `processor.rs`, `work/` | handlers that process records automatically; their loop |
//! | `job/` | queues of jobs, with keys, priorities and schedules |
//! | `writes.rs` | writes, and duplicates of cancelled records |

mod commit;
pub(crate) mod job;
mod lists;
mod proc;
mod processor;
mod records;
mod replay;
mod settings;
mod wait;
pub mod work;
mod writes;

pub use commit::{Appends, CommitOptions, Committed};
pub use proc::{Claim, Proc, Subscription};
pub use processor::{Processor, ProcessorSettings};
pub use records::{Logs, Record, RecordId, Records};
pub use settings::{ProcOptions, ProcSettings};
pub use writes::Written;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::{GroupId, len_u64};
use ring_core::ring::home_shard;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{Excess, Retention, TopicCommand, TopicError, TopicOutcome};
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::query::{TopicAnswer, TopicInfo, TopicQuery, TopicStatus};
use ring_core::time::nanos;

use crate::error::Error;
use crate::error::proc_warnings;
use crate::node::Node;
use crate::state::calls::wrong;

/// An ordered, replicated sequence of records. The first commit creates the topic. Cheap to clone.
///
/// Calls are linearizable, except that listing and pruning may miss a very recent ack. Calls fail
/// with an [`Error`]; errors specific to topics are [`Error::Topic`].
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let clicks = node.topic("clicks");
/// let ids = clicks.commit_all(["/home", "/cart"]).await?;
///
/// let newest = clicks.revrange(..).next().await?.expect("just committed");
/// assert_eq!(newest.id, ids[1]);
/// assert_eq!(newest.body, "/cart");
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
pub struct Topic {
    node: Node,
    name: Arc<str>,
    deadline: Duration,
}

/// A pruning rule. A record is pruned if it exceeds any of these limits, but only after every proc
/// has acked the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prune {
    /// Prunes records that are at least this old. Time counts only while the shard has a leader.
    pub age: Option<Duration>,
    /// Prunes the oldest records until the remaining bodies total at most this number of bytes.
    pub bytes: Option<u64>,
    /// Prunes all but this number of the newest records.
    pub count: Option<u64>,
}

impl Node {
    /// Returns a handle to a topic. The name must match `[a-zA-Z0-9_.:-]+`. With the prefix
    /// `{partition}`, the topic is stored in the shard of that partition.
    #[must_use]
    pub fn topic(&self, name: &str) -> Topic {
        Topic { node: self.clone(), name: name.into(), deadline: self.deadline }
    }

    /// Appends records to any topics atomically, and returns their ids in the same order. A commit
    /// to several topics may overtake other commits in flight.
    ///
    /// # Errors
    /// The same as [`crate::Transaction::commit`].
    pub async fn commit(
        &self,
        logs: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
    ) -> Result<Vec<LogId>, Error> {
        let logs: Vec<(String, Bytes)> =
            logs.into_iter().map(|(topic, body)| (topic.as_ref().into(), body.into())).collect();
        if let Some((first, _)) = logs.first()
            && logs.iter().all(|(topic, _)| topic == first)
        {
            let topic = self.topic(first);
            let bodies: Vec<Bytes> = logs.into_iter().map(|(_, body)| body).collect();
            return topic.commit_all(bodies).await;
        }
        let transaction = self.transaction();
        logs.into_iter().for_each(|(topic, body)| transaction.append(topic.as_ref(), body));
        transaction.commit_with_ids().await
    }

    /// Logs a warning about a proc to this node's logger, from the caller's task.
    fn warn_of_proc(&self, text: &str) {
        self.inner.shared.logger.run(|| proc_warnings::warn(text));
    }
}

impl Topic {
    /// Sets the deadline of each call.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { node: self.node.allowing(Some(deadline)), deadline, ..self }
    }

    /// The shard that holds the topic, and the queue of the same name. This makes no call.
    #[must_use]
    pub fn shard(&self) -> GroupId {
        let genesis = self.node.inner.shared.events.genesis();
        let shards = genesis.expect("a node that is up knows its cluster").shards;
        home_shard(self.name.as_bytes(), shards)
    }

    /// The topic's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Appends a record. One node's commits to one topic apply in the order in which they started.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn commit(&self, body: impl Into<Bytes>) -> Result<LogId, Error> {
        self.append(vec![body.into()]).await
    }

    /// Appends records atomically and contiguously.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn commit_all(
        &self,
        bodies: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<Vec<LogId>, Error> {
        let bodies: Vec<Bytes> = bodies.into_iter().map(Into::into).collect();
        let count @ 1.. = len_u64(bodies.len()) else { return Ok(Vec::new()) };
        let first = self.append(bodies).await?;
        Ok((0..count).map(|place| first.plus(place)).collect())
    }

    /// Returns the number of retained records.
    ///
    /// # Errors
    /// [`TopicError::NoTopic`] before the first record. See also [`Topic`].
    pub async fn length(&self) -> Result<u64, Error> {
        Ok(self.appended().await?.length)
    }

    /// The part of [`Topic::status`] that describes the appended records, if there were any.
    async fn appended(&self) -> Result<TopicInfo, Error> {
        let answer = self.ask(TopicQuery::Info).await?;
        if let TopicAnswer::Topic(info) = answer { Ok(info) } else { wrong_answer(answer) }
    }

    /// Returns the topic's length, size, last id, retention rule and number of scheduled records.
    ///
    /// # Errors
    /// [`TopicError::NoTopic`] if no record was appended and none is scheduled. See also [`Topic`].
    pub async fn status(&self) -> Result<TopicStatus, Error> {
        let answer = self.ask(TopicQuery::Describe).await?;
        let TopicAnswer::Described(mut all) = answer else { return wrong_answer(answer) };
        all.pop().ok_or(TopicError::NoTopic.into())
    }

    /// Prunes the topic once, and returns the number of records removed.
    ///
    /// # Errors
    /// [`TopicError::NoTopic`] before the first record. [`Refused::Invalid`] for an age of 0 while
    /// the topic has no proc, because no record has been read then. See also [`Topic`].
    pub async fn gc(&self, prune: Prune) -> Result<u64, Error> {
        if self.would_lose_unread(prune).await? {
            let what = "an age of 0 for a topic that has no proc, which would remove unread \
                        records: create the proc first, or empty the topic with a count of 0";
            return Err(Refused::Invalid { what }.into());
        }
        let (reply, _) = self.write(TopicCommand::Collect(prune.into())).await?;
        let Reply::Topic(TopicOutcome::Collected(count)) = reply else { return wrong(&reply) };
        Ok(count)
    }

    /// Sets a retention rule, which is stored with the topic. The cluster then prunes each excess
    /// record within `interval` (100 ms or more). A `prune` without limits removes the rule.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for an age of 0 while the topic has no proc, because that rule would
    /// remove each record before a proc can read it. See also [`Topic`].
    pub async fn retain(&self, prune: Prune, interval: Duration) -> Result<(), Error> {
        if self.would_lose_unread(prune).await? {
            let what = "a rule with an age of 0 for a topic that has no proc, which would remove \
                        unread records: create the proc first, or retain only finished records";
            return Err(Refused::Invalid { what }.into());
        }
        let retention = Retention { excess: prune.into(), interval: nanos(interval) };
        let retention = (prune != Prune::default()).then_some(retention);
        self.write(TopicCommand::Retain(retention)).await.map(|_| ())
    }

    /// An age of 0 stands for the acked records, but without a proc it covers all.
    async fn would_lose_unread(&self, prune: Prune) -> Result<bool, Error> {
        Ok(prune.age == Some(Duration::ZERO) && self.proc_statuses().await?.is_empty())
    }

    /// Like [`Topic::retain`], but the rule removes only finished records: while the topic has no
    /// proc, it removes nothing.
    ///
    /// # Errors
    /// [`Refused::Invalid`] if `prune` has no limit. See also [`Topic`].
    pub async fn retain_finished(&self, prune: Prune, interval: Duration) -> Result<(), Error> {
        let retention = Retention { excess: prune.into(), interval: nanos(interval) };
        self.write(TopicCommand::RetainFinished(retention)).await.map(|_| ())
    }

    /// Removes the topic's records, scheduled records, deduplication keys and retention rule. A
    /// later commit creates the topic again. Record ids are never reused.
    ///
    /// # Errors
    /// [`TopicError::InUse`] while the topic has procs or subscriptions, and
    /// [`TopicError::NoTopic`] if there is nothing to remove. See also [`Topic`].
    pub async fn delete(&self) -> Result<(), Error> {
        self.call(TopicAction::Write(TopicCommand::Delete)).await.map(|_| ())
    }

    /// Destroys the topic's procs and subscriptions, and then deletes the topic. This is not
    /// atomic.
    ///
    /// # Errors
    /// See [`Topic`]. A failure after the first proc was destroyed is [`Error::Incomplete`]. Its
    /// cause is [`TopicError::InUse`] if other callers keep creating procs.
    pub async fn force_delete(&self) -> Result<(), Error> {
        let mut destroyed = 0;
        let result = self.delete_with_procs(&mut destroyed).await;
        result.map_err(|error| error.after(destroyed, "procs destroyed"))
    }

    async fn delete_with_procs(&self, destroyed: &mut u64) -> Result<(), Error> {
        let mut result = self.delete().await;
        for _ in 0..DELETE_ROUNDS {
            if result != Err(TopicError::InUse.into()) {
                break;
            }
            for status in self.proc_statuses().await? {
                let proc = self.existing_proc(&show_name(&status.info.name));
                *destroyed += u64::from(unless_gone(proc.destroy().await)?.is_some());
            }
            result = match self.delete().await {
                Err(Error::Topic(TopicError::NoTopic)) => Ok(()), // The topic had only procs.
                result => result,
            };
        }
        result
    }

    async fn append(&self, bodies: Vec<Bytes>) -> Result<LogId, Error> {
        let reply = self.call(TopicAction::Write(TopicCommand::Commit { bodies })).await?;
        let Reply::Topic(TopicOutcome::Appended(id)) = reply else { return wrong(&reply) };
        Ok(id)
    }

    async fn ask(&self, query: TopicQuery) -> Result<TopicAnswer, Error> {
        answer_in(self.call(TopicAction::Ask { query, shard: None }).await?)
    }

    async fn call(&self, action: TopicAction) -> Result<Reply, Error> {
        let calls = &self.node.inner.shared.calls;
        accepted(calls.ask(&self.name, Action::Topic(action), self.deadline).await?)
    }
}

impl From<Prune> for Excess {
    fn from(Prune { age, bytes, count }: Prune) -> Self {
        Self { age: age.map(nanos), bytes, count }
    }
}

/// Converts a rejection by a topic or a proc into an error.
pub(crate) fn accepted(reply: Reply) -> Result<Reply, Error> {
    if let Reply::Topic(TopicOutcome::Refused(error)) = reply {
        Err(error.into())
    } else {
        Ok(reply)
    }
}

fn answer_in(reply: Reply) -> Result<TopicAnswer, Error> {
    let reply = accepted(reply)?;
    if let Reply::TopicAnswer(answer) = reply { Ok(*answer) } else { wrong(&reply) }
}

fn wrong_answer<T>(answer: TopicAnswer) -> Result<T, Error> {
    wrong(&Reply::TopicAnswer(answer.into()))
}

fn unless_gone<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Topic(TopicError::NoProc)) => Ok(None),
        result => result.map(Some),
    }
}

/// How many times a forced deletion destroys the topic's procs before it gives up.
const DELETE_ROUNDS: u32 = 5;

//! Topics: ordered, replicated logs.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | appending and removing records |
//! | `records.rs` | reading ranges and tails |
//! | `proc.rs` | procs (durable consumers), claims and subscriptions |
//! | `lists.rs` | operations on all topics or all procs |
//! | `processor.rs` | handlers that claim and process records automatically |

mod lists;
mod proc;
mod processor;
mod records;

pub use proc::{Claim, Proc, ProcOptions, Subscription};
pub use processor::{Processor, ProcessorOptions};
pub use records::{Logs, Record, RecordId, Records};

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply, TopicAction};
use ring_core::ids::len_u64;
use ring_core::shard::topic::command::{Excess, Retention, TopicCommand, TopicOp, TopicOutcome};
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::query::{TopicAnswer, TopicInfo, TopicQuery};
use ring_core::shard::transaction::command::Op;
use ring_core::time::nanos;

use crate::error::Error;
use crate::error::proc_warnings;
use crate::node::Node;
use crate::shared::calls::wrong;

/// An ordered, replicated log. It begins with its first commit. Cheap to clone.
///
/// Calls are linearizable, but lists and removals may miss an ack of a moment ago. Errors are those
/// of [`Error`]; what the topic itself says is [`Error::Topic`].
#[derive(Clone, Debug)]
pub struct Topic {
    node: Node,
    name: Arc<str>,
    deadline: Duration,
}

/// Which logs are removed: those that pass any of these limits, unless a proc has yet to ack them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Prune {
    /// Logs that are at least this old. Time counts while their shard has a leader.
    pub age: Option<Duration>,
    /// The oldest logs, until the bodies of the others have this many bytes at most.
    pub bytes: Option<u64>,
    /// All but so many of the newest logs.
    pub count: Option<u64>,
}

/// The logs of one commit, gathered by topic. For a binding, which submits operations.
#[derive(Clone, Debug, Default)]
pub struct Appends {
    topics: Vec<(Bytes, Vec<Bytes>)>,
    places: HashMap<Bytes, usize>,
    /// Of each log its topic's place, and its own among that topic's.
    order: Vec<(usize, u64)>,
}

impl Node {
    /// A topic. Its name is `[a-zA-Z0-9_-]+`. With `{partition}` in front it lives in the shard of
    /// that partition.
    #[must_use]
    pub fn topic(&self, name: &str) -> Topic {
        Topic {
            node: self.clone(),
            name: name.into(),
            deadline: self.inner.shared.options.deadline,
        }
    }

    /// Adds logs to any topics, all of them or none. Answers their ids, in the same order. A commit
    /// over several topics may overtake others that are under way.
    ///
    /// # Errors
    /// As [`crate::Transaction::commit`].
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
    /// The same topic with another deadline for each call.
    #[must_use]
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Adds a log. Commits of one node to one topic keep the order in which they began.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn commit(&self, body: impl Into<Bytes>) -> Result<LogId, Error> {
        self.append(vec![body.into()]).await
    }

    /// Adds logs, all of them or none, with no other log between them.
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

    /// How many logs it keeps.
    ///
    /// # Errors
    /// As [`Topic::info`].
    pub async fn length(&self) -> Result<u64, Error> {
        Ok(self.info().await?.length)
    }

    /// Its length, size, last id and retention.
    ///
    /// # Errors
    /// [`TopicError::NoTopic`](crate::TopicError::NoTopic) before its first log; see [`Topic`].
    pub async fn info(&self) -> Result<TopicInfo, Error> {
        let answer = self.ask(TopicQuery::Info).await?;
        if let TopicAnswer::Topic(info) = answer { Ok(info) } else { wrong_answer(answer) }
    }

    /// Removes logs once, and says how many.
    ///
    /// # Errors
    /// As [`Topic::info`].
    pub async fn gc(&self, prune: Prune) -> Result<u64, Error> {
        let reply = self.call(TopicAction::Write(TopicCommand::Collect(prune.into()))).await?;
        let Reply::Topic(TopicOutcome::Collected(count)) = reply else { return wrong(&reply) };
        Ok(count)
    }

    /// Lets the cluster remove logs from now on, each within `interval` (100 ms or more). The rule
    /// is stored with the topic. A `prune` without limits takes it away.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn retain(&self, prune: Prune, interval: Duration) -> Result<(), Error> {
        let retention = Retention { excess: prune.into(), interval: nanos(interval) };
        let retention = (prune != Prune::default()).then_some(retention);
        self.call(TopicAction::Write(TopicCommand::Retain(retention))).await.map(|_| ())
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

impl Appends {
    /// Adds a log.
    pub fn push(&mut self, topic: &[u8], body: Bytes) {
        let place = self.places.get(topic).copied().unwrap_or(self.topics.len());
        if place == self.topics.len() {
            let topic = Bytes::copy_from_slice(topic);
            self.places.insert(topic.clone(), place);
            self.topics.push((topic, Vec::new()));
        }
        let (_, bodies) = &mut self.topics[place];
        self.order.push((place, len_u64(bodies.len())));
        bodies.push(body);
    }

    /// Takes the logs out, as one operation for each topic.
    pub fn take_ops(&mut self) -> impl Iterator<Item = Op<Bytes>> {
        self.places.clear();
        let topics = self.topics.drain(..);
        topics.map(|(topic, bodies)| Op::Topic { topic, op: TopicOp::Append { ms: None, bodies } })
    }

    /// The id of each log in the order of `push`, given those of [`Reply::Appended`].
    ///
    /// # Errors
    /// [`Failure::OutcomeUnknown`] if the reply has too few: a defect of the member that gave it.
    pub fn ids(&self, firsts: &[LogId]) -> Result<Vec<LogId>, Error> {
        let ids = self.order.iter().map(|&(topic, place)| Some(firsts.get(topic)?.plus(place)));
        ids.collect::<Option<_>>().ok_or(Failure::OutcomeUnknown.into())
    }
}

impl From<Prune> for Excess {
    fn from(Prune { age, bytes, count }: Prune) -> Self {
        Self { age: age.map(nanos), bytes, count }
    }
}

/// A reply, unless it is the refusal of a topic or a proc.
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

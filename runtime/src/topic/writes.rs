//! Submits writes to a topic, and warns about those whose effect is probably unintended.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::RequestId;
use ring_core::shard::topic::command::{Receipt, TopicCommand, TopicOutcome};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use tokio::sync::oneshot;

use super::{Topic, accepted};
use crate::error::Error;
use crate::node::Node;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;

/// The reply to a write on a topic.
#[derive(Debug)]
#[non_exhaustive]
pub struct Written {
    /// The reply.
    pub result: Result<Reply, Error>,
    /// Whether the write was a duplicate of a commit whose scheduled record has been cancelled.
    pub is_cancelled_duplicate: bool,
}

/// A doubt about a write, which a query after the write settles.
enum Doubt {
    /// A duplicate may refer to a cancelled record.
    Cancelled(Bytes),
    /// Records may have been removed before any proc could read them.
    Unread,
}

impl Node {
    /// Like [`Node::submit`], for a write to a topic. It logs a warning if a duplicate refers to a
    /// cancelled record, or if a gc with an age of 0 finds no proc. Used by bindings.
    ///
    /// # Errors
    /// The same as [`Node::submit`].
    #[doc(hidden)]
    pub fn submit_write(
        &self,
        topic: &str,
        command: TopicCommand<Bytes>,
        deadline: Option<Duration>,
        done: impl FnOnce(RequestId, Written) + Send + 'static,
    ) -> Result<RequestId, Error> {
        let doubt = Doubt::of(&command).map(|doubt| (doubt, self.topic(topic)));
        let action = Action::Topic(TopicAction::Write(command));
        self.submit(topic, action, deadline, move |request, result| {
            let doubt = doubt.filter(|(doubt, _)| result.as_ref().is_ok_and(|it| doubt.stays(it)));
            let done = move |is_cancelled_duplicate| {
                done(request, Written { result, is_cancelled_duplicate });
            };
            match doubt {
                Some((doubt, topic)) => topic.settle(doubt, done),
                None => done(false),
            }
        })
    }
}

impl Topic {
    /// Returns the reply, and `Written::is_cancelled_duplicate`.
    pub(super) async fn write(&self, command: TopicCommand<Bytes>) -> Result<(Reply, bool), Error> {
        let (sender, written) = oneshot::channel();
        let done = move |_, written| drop(sender.send(written));
        self.node.submit_write(self.name(), command, Some(self.deadline), done)?;
        let written: Written = on_any_executor(written).await.map_err(|_| Refused::Halted)?;
        Ok((accepted(written.result?)?, written.is_cancelled_duplicate))
    }

    /// The write has succeeded, so a query that fails only costs the warning.
    fn settle(self, doubt: Doubt, done: impl FnOnce(bool) + Send + 'static) {
        let query = match &doubt {
            Doubt::Cancelled(key) => TopicQuery::WasCancelled { key: key.clone() },
            Doubt::Unread => TopicQuery::Procs { after: Bytes::new() },
        };
        let done = Arc::new(Mutex::new(Some(done)));
        let finish = move |is_cancelled| {
            let done = done.lock().take();
            done.into_iter().for_each(|done| done(is_cancelled));
        };
        let (topic, on_answer) = (self.clone(), finish.clone());
        let action = Action::Topic(TopicAction::Ask { query, shard: None });
        let submitted =
            self.node.submit(self.name(), action, Some(QUERY_TIME), move |_, result| {
                let is_confirmed = match result {
                    Ok(Reply::TopicAnswer(answer)) => topic.confirms(&answer),
                    Ok(_) | Err(_) => false,
                };
                if is_confirmed {
                    topic.node.warn_of_proc(&doubt.explain(topic.name()));
                }
                on_answer(is_confirmed && matches!(doubt, Doubt::Cancelled(_)));
            });
        if submitted.is_err() {
            finish(false);
        }
    }

    fn confirms(&self, answer: &TopicAnswer) -> bool {
        if let TopicAnswer::Procs(procs) = answer {
            return procs.first().is_none_or(|proc| proc.topic != self.name());
        }
        *answer == TopicAnswer::WasCancelled(true)
    }
}

impl Doubt {
    fn of(command: &TopicCommand<Bytes>) -> Option<Self> {
        match command {
            TopicCommand::Publish { dedupe, .. } => {
                Some(Self::Cancelled(dedupe.as_ref()?.key.clone()))
            }
            TopicCommand::Collect(excess) => (excess.age == Some(0)).then_some(Self::Unread),
            TopicCommand::Commit { .. }
            | TopicCommand::Cancel(_)
            | TopicCommand::Delete
            | TopicCommand::Retain(_)
            | TopicCommand::RetainFinished(_)
            | TopicCommand::CancelAndFree(_) => None,
        }
    }

    /// Whether the doubt remains after this reply.
    fn stays(&self, reply: &Reply) -> bool {
        let Reply::Topic(outcome) = reply else { return false };
        matches!(
            (self, outcome),
            (
                Self::Cancelled(_),
                TopicOutcome::Published(Receipt { is_duplicate: true, is_scheduled: true, .. })
            ) | (Self::Unread, TopicOutcome::Collected(1..))
        )
    }

    fn explain(&self, topic: &str) -> String {
        match self {
            Self::Cancelled(key) => format!(
                "nothing is scheduled in topic {topic:?}: the deduplication key \"{}\" belongs to \
                 a record that was cancelled. Use a new key, or free the key when you cancel",
                key.escape_ascii()
            ),
            Self::Unread => format!(
                "the topic {topic:?} has no proc, so an age of 0 removes records that nothing has \
                 read, such as jobs and dead letters. A retention rule for finished records only \
                 keeps them"
            ),
        }
    }
}

const QUERY_TIME: Duration = Duration::from_secs(2);

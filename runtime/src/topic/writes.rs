//! Submits writes to a topic, and finds out whether a duplicate refers to a cancelled record.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::RequestId;
use ring_core::shard::topic::command::{TopicCommand, TopicOutcome};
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

impl Node {
    /// Like [`Node::submit`], for a write to a topic. It logs a warning if a duplicate refers to a
    /// cancelled record. Used by bindings.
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
        let dedupe = dedupe_key(&command).map(|key| (key, self.topic(topic)));
        let action = Action::Topic(TopicAction::Write(command));
        self.submit(topic, action, deadline, move |request, result| {
            let dedupe = dedupe.filter(|_| result.as_ref().is_ok_and(is_scheduled_duplicate));
            let done = move |is_cancelled_duplicate| {
                done(request, Written { result, is_cancelled_duplicate });
            };
            match dedupe {
                Some((key, topic)) => topic.check_cancelled(key, done),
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
    fn check_cancelled(self, key: Bytes, done: impl FnOnce(bool) + Send + 'static) {
        let query = TopicQuery::WasCancelled { key: key.clone() };
        let done = Arc::new(Mutex::new(Some(done)));
        let finish = move |is_cancelled| {
            let done = done.lock().take();
            done.into_iter().for_each(|done| done(is_cancelled));
        };
        let (topic, on_answer) = (self.clone(), finish.clone());
        let action = Action::Topic(TopicAction::Ask { query, shard: None });
        let submitted =
            self.node.submit(self.name(), action, Some(QUERY_TIME), move |_, result| {
                let is_cancelled = match result {
                    Ok(Reply::TopicAnswer(answer)) => *answer == TopicAnswer::WasCancelled(true),
                    Ok(_) | Err(_) => false,
                };
                if is_cancelled {
                    topic.node.warn_of_proc(&format!(
                        "nothing is scheduled in topic {:?}: the deduplication key \"{}\" belongs \
                         to a record that was cancelled. Use a new key, or free the key when you \
                         cancel",
                        topic.name(),
                        key.escape_ascii()
                    ));
                }
                on_answer(is_cancelled);
            });
        if submitted.is_err() {
            finish(false);
        }
    }
}

fn dedupe_key(command: &TopicCommand<Bytes>) -> Option<Bytes> {
    let TopicCommand::Publish { dedupe, .. } = command else { return None };
    Some(dedupe.as_ref()?.key.clone())
}

fn is_scheduled_duplicate(reply: &Reply) -> bool {
    let Reply::Topic(TopicOutcome::Published(receipt)) = reply else { return false };
    receipt.is_duplicate && receipt.is_scheduled
}

const QUERY_TIME: Duration = Duration::from_secs(2);

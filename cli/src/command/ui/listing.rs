//! Builds one sorted page from the pages of all shards, so that the cost of a page does not depend
//! on the length of the list.

use libring::diagnostics::GroupId;
use libring::errors::TopicError;
use libring::raw::{Action, Reply};
use libring::{Error, Failure, Node, Refused};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::PAGE_ROWS;
use crate::exit::Stop;

/// The rows of the shards that responded.
#[derive(Debug)]
pub(super) struct Listing<T> {
    pub(super) rows: Vec<T>,
    /// The shards whose rows are missing.
    pub(super) unanswered: Vec<GroupId>,
}

impl<T> Listing<T> {
    /// Sends a query to every shard. `rows` extracts the rows from a reply. Fails if no shard
    /// responds.
    pub(super) async fn of(
        node: &Node,
        name: &str,
        action: impl Fn(GroupId) -> Action,
        rows: impl Fn(Reply) -> Option<Vec<T>>,
    ) -> Result<Self, Error> {
        let table = node.registry();
        let groups = table.iter().flat_map(|table| &table.groups).map(|group| group.group);
        let mut asked = Vec::new();
        for shard in groups.filter(|group| *group != GroupId::DIRECTORY) {
            let (done, reply) = oneshot::channel();
            node.submit(name, action(shard), None, move |_, result| drop(done.send(result)))?;
            asked.push((shard, reply));
        }
        let (count, mut all) = (asked.len(), Self { rows: Vec::new(), unanswered: Vec::new() });
        for (shard, reply) in asked {
            match reply.await.unwrap_or(Err(Refused::Halted.into())) {
                Ok(reply) => all.rows.extend(rows(reply).ok_or(Failure::Malformed)?),
                Err(Error::Failed(Failure::Deadline)) => all.unanswered.push(shard),
                Err(error) => return Err(error),
            }
        }
        if all.unanswered.len() == count { Err(Failure::Deadline.into()) } else { Ok(all) }
    }

    /// Truncates the sorted rows to one page, and returns the first row of the next page. The page
    /// has no gaps, because each shard can return more than `PAGE_ROWS` rows.
    pub(super) fn cut(&mut self) -> Option<T> {
        self.rows.drain(self.rows.len().min(PAGE_ROWS)..).next()
    }

    /// The page as JSON, with `rows` in place of the listed items.
    pub(super) fn json(&self, rows: Vec<Value>, next: Option<Value>) -> Value {
        let unanswered: Vec<u32> = self.unanswered.iter().map(|shard| shard.0).collect();
        json!({ "rows": rows, "next": next, "unanswered": unanswered })
    }
}

/// The error of a listing of `what`.
pub(super) fn failed(what: &str) -> impl Fn(Error) -> Stop {
    move |error| Stop::call(&format!("list of {what}"), &error)
}

/// Turns the error for an absent topic or proc into `None`.
pub(super) fn if_exists<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Topic(TopicError::NoTopic | TopicError::NoProc)) => Ok(None),
        result => result.map(Some),
    }
}

/// A page of keys or records ends once this many bytes of values have been read for it.
pub(super) const READ_BYTES_MAX: usize = 4 << 20;

const _: () = assert!(PAGE_ROWS < ring_core::shard::topic::query::LISTED_MAX);
const _: () = assert!(PAGE_ROWS < ring_core::shard::semaphore::command::IN_USE_MAX);

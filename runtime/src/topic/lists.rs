//! What concerns all topics, or all procs.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ring_core::ids::GroupId;
use ring_core::io::{Action, Refused, TopicAction};
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::query::{LISTED_MAX, ProcInfo, TopicAnswer, TopicInfo, TopicQuery};
use ring_core::time::Instant;

use super::{Proc, Prune, Topic, answer_in, wrong_answer};
use crate::coop::on_any_executor;
use crate::error::Error;
use crate::node::Node;

impl Node {
    /// All topics, by name. The list is not of one moment.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn topics(&self) -> Result<Vec<TopicInfo>, Error> {
        let mut all = Vec::new();
        self.list(TopicQuery::Topics, |answer| {
            let TopicAnswer::Topics(page) = answer else { return wrong_answer(answer) };
            let next =
                page.get(LISTED_MAX - 1).map(|last| (last.topic.clone(), TopicQuery::Topics));
            all.extend(page);
            Ok(next)
        })
        .await?;
        all.sort_by(|a, b| a.topic.cmp(&b.topic));
        Ok(all)
    }

    /// All procs and subscriptions, by topic and name. The list is not of one moment.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn procs(&self) -> Result<Vec<ProcInfo>, Error> {
        let mut all = Vec::new();
        self.list(TopicQuery::Procs { after: Bytes::new() }, |answer| {
            let TopicAnswer::Procs(page) = answer else { return wrong_answer(answer) };
            let last = page.get(LISTED_MAX - 1).cloned();
            all.extend(page);
            Ok(last.map(|last| (last.topic, TopicQuery::Procs { after: last.name })))
        })
        .await?;
        all.sort_by(|a, b| (&a.topic, &a.name).cmp(&(&b.topic, &b.name)));
        Ok(all)
    }

    /// As [`Topic::gc`], for every topic.
    ///
    /// # Errors
    /// See [`Topic`]. Some topics may be done by then.
    pub async fn gc(&self, prune: Prune) -> Result<u64, Error> {
        let mut removed = 0;
        for info in self.topics().await? {
            removed += self.topic(&show_name(&info.topic)).gc(prune).await?;
        }
        Ok(removed)
    }

    /// Waits for a moment at which each of these procs has acked the last log of its topic, so also
    /// the logs that they give to each other. Without names it waits for all procs. One that is
    /// disabled or does not exist counts as done. It waits through an outage.
    ///
    /// # Errors
    /// [`Failure::Deadline`](crate::Failure::Deadline) after `within`; see [`Topic`].
    pub async fn wait_for_procs(&self, names: &[&str], within: Duration) -> Result<(), Error> {
        let end = self.inner.shared.clock.instant() + within;
        loop {
            match self.wait_for_procs_until(names, end).await {
                Err(error) if !self.time_until(end).is_zero() => {
                    self.inner.before_retry(error).await?
                }
                result => return result,
            }
        }
    }

    async fn wait_for_procs_until(&self, names: &[&str], end: Instant) -> Result<(), Error> {
        let mut procs = self.procs_named(names).await?;
        let mut before = None;
        // Two rounds that find all done, and at the same places, have such a moment between them.
        loop {
            let mut places = Vec::new();
            for proc in &mut procs {
                places.push(loop {
                    proc.topic.deadline = self.time_until(end);
                    let info = unless_gone(proc.inspect().await)?;
                    if info.as_ref().is_none_or(ProcInfo::is_done) {
                        break info.map(|info| (info.next, info.is_disabled));
                    }
                    proc.topic.deadline = self.time_until(end);
                    unless_gone(proc.topic.ask(proc.question(true)).await)?;
                });
            }
            if procs.len() < 2 || before.as_ref() == Some(&places) {
                return Ok(());
            }
            before = Some(places);
        }
    }

    async fn procs_named(&self, names: &[&str]) -> Result<Vec<Proc>, Error> {
        let mut procs = Vec::new();
        if names.is_empty() {
            for ProcInfo { topic, name, .. } in self.procs().await? {
                procs.push(self.topic(&show_name(&topic)).existing_proc(&show_name(&name)));
            }
        }
        for name in names {
            procs.extend(unless_gone(self.find_proc(name).await)?);
        }
        Ok(procs)
    }

    /// Asks all shards. `take` gets each page, and answers topic and question for the next one.
    async fn list(
        &self,
        first: TopicQuery,
        mut take: impl FnMut(TopicAnswer) -> Result<Option<(Bytes, TopicQuery)>, Error>,
    ) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let ask = |shard: GroupId, topic: &[u8], query| {
            let action = Action::Topic(TopicAction::Ask { query, shard: Some(shard) });
            let answer = shared.calls.call(&show_name(topic), action, shared.options.deadline);
            answer.map(|answer| (shard, answer))
        };
        let mut asked: VecDeque<_> = shared
            .shards()
            .map(|shard| ask(shard, b"", first.clone()))
            .collect::<Result<_, _>>()?;
        while let Some((shard, answer)) = asked.pop_front() {
            let reply = on_any_executor(answer).await.unwrap_or(Err(Refused::Halted.into()))?;
            if let Some((topic, query)) = take(answer_in(reply)?)? {
                asked.push_back(ask(shard, &topic, query)?);
            }
        }
        Ok(())
    }
}

impl Topic {
    /// Its procs and subscriptions, by name.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn procs(&self) -> Result<Vec<ProcInfo>, Error> {
        let mut all: Vec<ProcInfo> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let answer = self.ask(TopicQuery::Procs { after }).await?;
            let TopicAnswer::Procs(page) = answer else { return wrong_answer(answer) };
            let before = all.len();
            all.extend(page.into_iter().take_while(|info| info.topic == self.name()));
            if all.len() - before < LISTED_MAX {
                return Ok(all);
            }
        }
    }
}

fn unless_gone<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Topic(TopicError::NoProc)) => Ok(None),
        result => result.map(Some),
    }
}

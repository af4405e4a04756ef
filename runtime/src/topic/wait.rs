//! Waits until procs have finished their records. A wait never succeeds while a record that its
//! names stand for is unfinished.

use std::time::Duration;

use bytes::Bytes;
use ring_core::ordered::OrdMap;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::id::is_topic;
use ring_core::shard::topic::job::command::DEFAULT_PREFIX;
use ring_core::shard::topic::query::{ProcInfo, ProcStatus};
use ring_core::time::Instant;

use super::lists::source_proc_name;
use super::{Proc, replay, unless_gone};
use crate::error::Error;
use crate::node::Node;

/// The procs of a wait, by topic and name, each with whether it may be a queue.
type Awaited = OrdMap<(String, String), bool>;

impl Node {
    /// Waits for a moment at which none of the named procs has an unfinished record. The wait
    /// therefore covers records that the procs produce for each other. With no names, it waits for
    /// all procs except those that [`Topic::replay`](crate::Topic::replay) creates.
    ///
    /// A name stands for the procs of that name, and for all procs of a processor of that name. If
    /// there is none, it stands for the queue of that name. `queue:NAME` also stands for a queue to
    /// which nothing has been added yet.
    ///
    /// The call waits for retries and through outages, but not for scheduled records.
    ///
    /// # Errors
    /// [`TopicError::Disabled`] if one of the procs is disabled and has unfinished records.
    /// [`TopicError::NoProc`] if a name stands for nothing, or its proc is destroyed meanwhile.
    /// [`Failure::Deadline`](crate::Failure::Deadline) once `within` has elapsed. See also
    /// [`Topic`](crate::Topic).
    pub async fn wait_for_procs(&self, names: &[&str], within: Duration) -> Result<(), Error> {
        self.wait_through_outages(within, |end| self.wait_for_procs_until(names, end)).await
    }

    /// Repeats a wait after each transient error. `wait` receives the end of `within`.
    pub(super) async fn wait_through_outages<T, F: Future<Output = Result<T, Error>>>(
        &self,
        within: Duration,
        wait: impl Fn(Instant) -> F,
    ) -> Result<T, Error> {
        let end = self.inner.shared.clock.instant() + within;
        loop {
            match wait(end).await {
                Err(error) if !self.time_until(end).is_zero() => {
                    self.inner.retry_pause(error)?.await
                }
                result => return result,
            }
        }
    }

    async fn wait_for_procs_until(&self, names: &[&str], end: Instant) -> Result<(), Error> {
        let mut awaited = select(&self.proc_statuses().await?, names)?;
        loop {
            self.wait_for_all(&awaited, !names.is_empty(), end).await?;
            // A handler, or another node, may have created further procs meanwhile.
            let current = select(&self.proc_statuses().await?, names)?;
            if current.keys().all(|proc| awaited.contains_key(proc)) {
                return Ok(());
            }
            awaited = current;
        }
    }

    async fn wait_for_all(
        &self,
        all: &Awaited,
        are_named: bool,
        end: Instant,
    ) -> Result<(), Error> {
        let mut before = None;
        // If two consecutive rounds find all procs done at the same positions, then all procs were
        // done at the same moment between the rounds.
        loop {
            let mut positions = Vec::new();
            for ((topic, name), &may_be_queue) in all.iter() {
                let found = match may_be_queue {
                    true => self.queue::<Bytes>(topic).with_proc(name).wait_until(end).await,
                    false => self.topic(topic).existing_proc(name).wait_until(end).await.map(Some),
                };
                let found = if are_named { found? } else { unless_gone(found)?.flatten() };
                positions.push(found.map(|info| info.next));
            }
            if all.len() < 2 || before.as_ref() == Some(&positions) {
                return Ok(());
            }
            before = Some(positions);
        }
    }
}

impl Proc {
    /// Waits for a moment at which this proc has no unfinished record. Unlike
    /// [`Node::wait_for_procs`], it needs only the shard of its topic.
    ///
    /// # Errors
    /// The same as [`Node::wait_for_procs`].
    #[doc(hidden)]
    pub async fn wait_until_done(&self, within: Duration) -> Result<(), Error> {
        let queue = self.topic.node.queue::<Bytes>(self.topic.name()).with_proc(self.name());
        let wait = async |end| match self.status().await?.is_shared {
            true => queue.wait_for_jobs(end).await,
            false => self.clone().wait_until(end).await,
        };
        self.topic.node.wait_through_outages(within, &wait).await.map(drop)
    }

    /// Returns the proc's state once it has no lag.
    pub(super) async fn wait_until(mut self, end: Instant) -> Result<ProcInfo, Error> {
        loop {
            self.topic.deadline = self.topic.node.time_until(end);
            let info = self.info().await?;
            if info.lag == 0 {
                return Ok(info);
            }
            if info.is_disabled {
                return Err(TopicError::Disabled.into());
            }
            self.topic.deadline = self.topic.node.time_until(end);
            self.topic.ask(self.question(true)).await?;
        }
    }
}

/// Selects the procs that the names stand for.
fn select(all: &[ProcStatus], names: &[&str]) -> Result<Awaited, Error> {
    let all = Vec::from_iter(all.iter().map(|ProcStatus { info, is_shared, .. }| {
        ((show_name(&info.topic), show_name(&info.name)), *is_shared)
    }));
    let matching = |is_meant: &dyn Fn(&str, &str) -> bool| {
        Vec::from_iter(all.iter().filter(|((topic, name), _)| is_meant(topic, name)).cloned())
    };
    if names.is_empty() {
        // The proc of a replay has no worker between replays, so it might never catch up.
        return Ok(matching(&|topic, name| name != replay::proc_name(topic)).into_iter().collect());
    }
    let mut awaited = Awaited::new();
    for &given in names {
        // A processor that has gained a source has procs with both kinds of names.
        let mut found =
            matching(&|topic, name| name == given || name == source_proc_name(given, topic));
        if found.is_empty() {
            found = matching(&|_, name| name.strip_prefix(DEFAULT_PREFIX) == Some(given));
        }
        if found.is_empty() {
            let queue = given.strip_prefix(DEFAULT_PREFIX).filter(|it| is_topic(it.as_bytes()));
            found.push(((queue.ok_or(TopicError::NoProc)?.to_owned(), given.to_owned()), true));
        }
        awaited.extend(found);
    }
    Ok(awaited)
}

//! Connects the model of a shard's job queues to the rest of the reference model.

use bytes::Bytes;
use ring_core::shard::command::Outcome;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;

use super::{Content, Found, Shard};
use crate::jobs::Setup;
use crate::jobs::cluster::{ShardQueues, is_queue, of_queue};

impl Shard {
    /// This new shard, with a model of job queues if there is a setup for one.
    pub(in crate::oracle) fn with_jobs(mut self, setup: Option<Setup>) -> Self {
        self.content.jobs = setup.map(ShardQueues::new);
        self
    }

    pub(in crate::oracle) fn jobs(&self) -> Option<&ShardQueues> {
        self.content.jobs.as_ref()
    }
}

impl Content {
    /// The outcome of the current item, which is a command on a queue.
    pub(super) fn job_outcome(&self) -> Found<Outcome> {
        self.jobs.as_ref().ok_or("a plan without job users has a queue")?.outcome()
    }

    /// Returns whether the entry has done work for a queue.
    pub(super) fn end_entry_of_jobs(&mut self) -> Found<bool> {
        self.jobs.as_mut().map_or(Ok(false), ShardQueues::end_entry)
    }

    /// The reason why an operation on a topic or a queue is refused, if any.
    pub(super) fn topic_refusal(&self, op: &Op<Bytes>) -> Option<TopicError> {
        match self.jobs.as_ref().zip(of_queue(op)) {
            Some((jobs, (topic, op))) => jobs.refusal(topic, op),
            None => self.topics.refusal(op),
        }
    }

    /// Whether a response about topics or queues is correct after an entry. A list of a shard's
    /// topics or procs concerns both models.
    pub(super) fn fits_topics(
        &self,
        index: u64,
        (topic, query): (&Bytes, &TopicQuery),
        answer: &TopicAnswer,
    ) -> bool {
        let is_list = matches!(query, TopicQuery::DescribeAll | TopicQuery::InspectAll { .. });
        // Two replicas may break the ties among the worst procs differently.
        if matches!(query, TopicQuery::WorstProcs { .. }) {
            return self.topics.fits(index, (topic, query), answer);
        }
        let is_of_queue = matches!(query, TopicQuery::Job { .. }) || (is_queue(topic) && !is_list);
        let fits_jobs = || self.jobs.as_ref().map(|it| it.answer(index, topic, query) == *answer);
        if is_of_queue {
            return fits_jobs() == Some(true);
        }
        self.topics.fits(index, (topic, query), answer) && (!is_list || fits_jobs() != Some(false))
    }
}

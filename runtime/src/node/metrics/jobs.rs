//! The metrics of job queues.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::ids::GroupId;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::job::command::default_proc;
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, JobState, QueueStatus};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};

use super::Text;
use crate::state::Shared;
use crate::state::meters::{Histogram, LABELLED_QUEUES_MAX};
use crate::sys::coop::on_any_executor;

/// Lists up to `LABELLED_QUEUES_MAX` queues of these shards. A shard that fails to respond within
/// `DEADLINE` is left out, so that a scrape succeeds during an outage.
///
/// The shards are queried in parallel, but their pages are taken in a fixed order. Each scrape
/// therefore reports the same queues if there are too many.
pub(super) async fn list(shared: &Shared, shards: Vec<GroupId>) -> Vec<QueueStatus> {
    let end = shared.clock.instant() + DEADLINE;
    let ask = |shard: GroupId, topic: &[u8], name: Bytes| {
        let query = TopicQuery::Job { name, query: JobQuery::MeasureAll };
        let action = Action::Topic(TopicAction::Ask { query, shard: Some(shard) });
        let left = end.since(shared.clock.instant());
        Some((shard, shared.calls.call(&show_name(topic), action, left).ok()?))
    };
    let first_pages = shards.into_iter().filter_map(|shard| ask(shard, b"", Bytes::new()));
    let (mut all, mut asked) = (Vec::new(), first_pages.collect::<VecDeque<_>>());
    while all.len() < LABELLED_QUEUES_MAX
        && let Some((shard, reply)) = asked.pop_front()
    {
        if let Ok(Ok(Reply::TopicAnswer(answer))) = on_any_executor(reply).await
            && let TopicAnswer::Job(answer) = *answer
            && let JobAnswer::Queues { queues, has_more } = answer.into_queues()
        {
            let last = queues.last().filter(|_| has_more);
            asked.extend(last.and_then(|last| ask(shard, &last.name, last.proc.clone())));
            all.extend(queues);
        }
    }
    all.truncate(LABELLED_QUEUES_MAX);
    all
}

impl Text {
    pub(super) fn queues(&mut self, queues: &[QueueStatus], now_ms: u64) {
        let queues: Vec<_> = queues.iter().map(|queue| (labels(queue), queue)).collect();
        self.head("ring_queue_jobs", "gauge", "Jobs of the queues that this member leads");
        for (labels, queue) in &queues {
            for state in JobState::ALL {
                let labels = format!("{{{labels},state=\"{state}\"}}");
                let cancelled = if state == JobState::Dead { queue.cancelled } else { 0 };
                let count = queue.counts.of(state).saturating_sub(cancelled);
                self.sample("ring_queue_jobs", &labels, count);
            }
        }
        self.head("ring_queue_workers", "gauge", "Workers of the queue; absent while unknown");
        for (labels, queue) in &queues {
            if let Some(workers) = queue.workers {
                self.sample("ring_queue_workers", &format!("{{{labels}}}"), u64::from(workers));
            }
        }
        let mut by_queue = |name, kind, help, value: &dyn Fn(&QueueStatus) -> u64| {
            self.head(name, kind, help);
            for (labels, queue) in &queues {
                self.sample(name, &format!("{{{labels}}}"), value(queue));
            }
        };
        let help = "1 while the queue is paused";
        by_queue("ring_queue_paused", "gauge", help, &|it| it.is_paused.into());
        let help = "The longest time for which a job that could start has waited";
        by_queue("ring_queue_wait_seconds", "gauge", help, &|it| {
            it.waiting_since_ms.map_or(0, |since| now_ms.saturating_sub(since) / 1000)
        });
        let help = "The age of the oldest job that is waiting, running or retrying";
        by_queue("ring_queue_oldest_job_seconds", "gauge", help, &|it| {
            it.oldest_job.map_or(0, |id| now_ms.saturating_sub(id.ms) / 1000)
        });
        let help = "The size of the payloads and headers that the queue keeps, without results";
        by_queue("ring_queue_bytes", "gauge", help, &|it| it.bytes.unwrap_or(0));
        let help = "Jobs that have completed";
        by_queue("ring_queue_completed_jobs_total", "counter", help, &|it| it.totals.completed);
        let help = "Attempts that have failed or timed out";
        by_queue("ring_queue_failed_attempts_total", "counter", help, &|it| it.totals.failed);
        by_queue("ring_queue_dead_jobs_total", "counter", "Jobs that have died", &|it| {
            it.totals.dead
        });
        let help = "Occurrences of schedules that added no job";
        by_queue("ring_queue_skipped_occurrences_total", "counter", help, &|it| it.totals.skipped);
        let help = "The Unix time of the next occurrence of a schedule; 0 without schedules";
        by_queue("ring_queue_next_occurrence_timestamp_seconds", "gauge", help, &|it| {
            it.next_occurrence_ms.unwrap_or(0) / 1000
        });
    }

    pub(super) fn job_runs(&mut self, all: &[(String, Histogram)]) {
        let name = "ring_job_run_seconds";
        self.head(name, "histogram", "Run time of the job handlers");
        for (queue, times) in all {
            self.histogram(name, &label("queue", queue), times);
        }
    }
}

/// Several procs of one topic are queues of the same name, so a proc without the default name adds
/// a label.
fn labels(QueueStatus { name, proc, .. }: &QueueStatus) -> String {
    let queue = label("queue", &show_name(name));
    match *proc == default_proc(name) {
        true => queue,
        false => format!("{queue},{}", label("proc", &show_name(proc))),
    }
}

pub(super) fn label(name: &str, value: &str) -> String {
    let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    format!("{name}=\"{value}\"")
}

const DEADLINE: Duration = Duration::from_secs(1);

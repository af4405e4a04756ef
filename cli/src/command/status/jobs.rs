//! The part of `ring status` about job queues.

use std::cmp::Reverse;
use std::time::Duration;

use libring::Node;
use libring::diagnostics::{GroupId, QueueStatus};
use ring_core::ordered::Order as _;
use serde_json::{Value, json};

use super::health::problem::WorkProblem;
use crate::command::queue::show;

/// The queues of the shards that answered.
#[derive(Debug)]
pub(crate) struct Queues {
    /// Sorted by name and proc.
    pub(crate) all: Vec<QueueStatus>,
    pub(crate) unanswered: Vec<GroupId>,
}

impl Queues {
    /// Returns `None` if the query fails.
    pub(crate) async fn of(node: Node, within: Duration) -> Option<Self> {
        let (all, unanswered) = node.queues_within(within).await.ok()?;
        Some(Self { all, unanswered })
    }

    /// The first `NAMED_MAX` queues with an overdue schedule, and the number of the others.
    pub(crate) fn problems(&self) -> Vec<WorkProblem<'_>> {
        let mut overdue = self.all.iter().filter_map(|queue| {
            overdue_schedule(&queue.name, show::since(queue.next_occurrence_ms?))
        });
        let mut problems: Vec<_> = overdue.by_ref().take(NAMED_MAX).collect();
        if let more @ 1.. = overdue.count() {
            problems.push(WorkProblem::MoreOverdueQueues(more));
        }
        problems
    }

    /// Formats up to `most` queues that have unfinished or dead jobs. Also returns the number
    /// omitted.
    pub(crate) fn text(&self, most: usize) -> (String, usize) {
        let busy = self.busy();
        let shown: Vec<QueueStatus> = busy.iter().take(most).copied().cloned().collect();
        let table = (!shown.is_empty()).then(|| format!("\n{}\n", show::queues(&shown)));
        (table.unwrap_or_default(), busy.len() - shown.len())
    }

    /// Whether a proc is that of a queue.
    pub(crate) fn has(&self, topic: &[u8], proc: &[u8]) -> bool {
        self.all.binary_search_by(|it| (&it.name[..], &it.proc[..]).cmp(&(topic, proc))).is_ok()
    }

    /// The number of queues that have waiting, running or retrying jobs.
    pub(crate) fn count_behind(&self) -> usize {
        self.all.iter().filter(|queue| is_behind(queue)).count()
    }

    /// The sums over all queues.
    pub(crate) fn json_of_sums(&self) -> Value {
        let counts = || self.all.iter().map(|queue| queue.counts);
        json!({
            "count": self.all.len(),
            "waiting": counts().map(|counts| counts.waiting).sum::<u64>(),
            "dead": counts().map(|counts| counts.dead).sum::<u64>(),
            "unanswered_shards": self.unanswered.iter().map(|shard| shard.0).collect::<Value>(),
        })
    }

    pub(crate) fn json(&self) -> Value {
        let mut all = self.json_of_sums();
        all["busy"] = self.busy().into_iter().map(show::json_of_queue).collect();
        all
    }

    /// The queues that have waiting, running, retrying or dead jobs: most dead jobs first, then
    /// most waiting jobs.
    fn busy(&self) -> Vec<&QueueStatus> {
        let is_busy = |queue: &&QueueStatus| is_behind(queue) || queue.counts.dead > 0;
        let mut busy: Vec<_> = self.all.iter().filter(is_busy).collect();
        busy.order_by_key(|queue| Reverse((queue.counts.dead, queue.counts.waiting)));
        busy
    }
}

fn is_behind(QueueStatus { counts, .. }: &QueueStatus) -> bool {
    counts.waiting + counts.running + counts.retrying > 0
}

fn overdue_schedule(queue: &[u8], late: Duration) -> Option<WorkProblem<'_>> {
    (late > OVERDUE).then_some(WorkProblem::OverdueSchedule { queue, late })
}

/// The maximum number of queues that get their own line.
const NAMED_MAX: usize = 8;
/// The delay beyond which a schedule is reported.
const OVERDUE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::status::health::problem::Problem;

    #[test]
    fn a_schedule_is_overdue_after_a_minute() {
        assert!(overdue_schedule(b"q", show::since(u64::MAX)).is_none(), "it is still ahead");
        assert!(overdue_schedule(b"q", OVERDUE).is_none());
        let problem = overdue_schedule(b"q\x1b", Duration::from_secs(61)).expect("it is overdue");
        let line = Problem::Work(problem).to_string();
        assert!(line.starts_with(r#"a schedule of queue "q\u{1b}" is 1m01s overdue"#), "{line}");
    }
}

//! The part of a survey about job queues.

use std::time::Duration;

use ring_core::ids::GroupId;
use ring_core::shard::topic::job::query::QueueStatus;

use super::problem::WorkProblem;
use crate::node::Node;

/// The queues of the shards that answered.
#[derive(Debug)]
pub struct Queues {
    /// Sorted by name and proc.
    pub all: Vec<QueueStatus>,
    pub unanswered: Vec<GroupId>,
    /// When the list was complete, in milliseconds since 1970.
    at_ms: u64,
}

impl Queues {
    /// Returns `None` if the query fails.
    pub(super) async fn of(node: &Node, within: Duration) -> Option<Self> {
        let (all, unanswered) = node.queues_within(within).await.ok()?;
        Some(Self { all, unanswered, at_ms: node.inner.shared.clock.wall_ms() })
    }

    /// The first `NAMED_MAX` queues with an overdue schedule, and the number of the others.
    pub(super) fn problems(&self) -> Vec<WorkProblem<'_>> {
        let mut overdue = self.all.iter().filter_map(|queue| {
            let late_ms = self.at_ms.checked_sub(queue.next_occurrence_ms?)?;
            overdue_schedule(&queue.name, Duration::from_millis(late_ms))
        });
        let mut problems: Vec<_> = overdue.by_ref().take(NAMED_MAX).collect();
        if let more @ 1.. = overdue.count() {
            problems.push(WorkProblem::MoreOverdueQueues(more));
        }
        problems
    }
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
    use crate::survey::problem::Problem;

    #[test]
    fn a_schedule_is_overdue_after_a_minute() {
        assert!(overdue_schedule(b"q", OVERDUE).is_none());
        let problem = overdue_schedule(b"q\x1b", Duration::from_secs(61)).expect("it is overdue");
        let line = Problem::Work(problem).to_string();
        assert!(line.starts_with(r#"a schedule of queue "q\u{1b}" is 1m01s overdue"#), "{line}");
    }
}

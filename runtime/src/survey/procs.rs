//! The part of a survey about disabled or lagging procs.

use std::time::Duration;

use ring_core::ids::GroupId;
use ring_core::ordered::Order as _;
use ring_core::shard::topic::options::UNFINISHED_MAX;
use ring_core::shard::topic::query::ProcStatus;

use super::problem::WorkProblem;
use crate::node::Node;

/// The procs of the shards that answered.
#[derive(Debug)]
pub struct Procs {
    /// The disabled procs, largest lag first.
    pub disabled: Vec<ProcStatus>,
    /// The procs that have unfinished records, largest lag first.
    pub behind: Vec<ProcStatus>,
    /// The numbers of all such procs, of which the lists may have only the worst.
    disabled_count: usize,
    pub behind_count: usize,
    pub unanswered: Vec<GroupId>,
}

impl Procs {
    /// Queries the procs. Returns `None` if the query fails.
    pub(super) async fn of(node: &Node, within: Duration, lists_all: bool) -> Option<Self> {
        let (mut procs, unanswered, counts) = if lists_all {
            let (procs, unanswered) = node.proc_statuses_within(within).await.ok()?;
            (procs, unanswered, None)
        } else {
            let worst = node.worst_procs(WORST_MAX, within).await.ok()?;
            (worst.procs, worst.unanswered, Some([worst.disabled, worst.behind]))
        };
        procs.order_by_key(|proc| std::cmp::Reverse(proc.info.lag));
        let disabled: Vec<_> = procs.iter().filter(|proc| proc.info.is_disabled).cloned().collect();
        procs.retain(|proc| proc.info.lag > 0);
        let counts = counts.map(|all| all.map(|it| usize::try_from(it).unwrap_or(usize::MAX)));
        let [disabled_count, behind_count] = counts.unwrap_or([disabled.len(), procs.len()]);
        Some(Self { disabled, behind: procs, disabled_count, behind_count, unanswered })
    }

    /// The first `NAMED_MAX` disabled procs, the number of the others, and the first `NAMED_MAX`
    /// full procs.
    pub(super) fn problems(&self) -> Vec<WorkProblem<'_>> {
        let disabled = self.disabled.iter().take(NAMED_MAX);
        let mut problems: Vec<_> = disabled.map(WorkProblem::DisabledProc).collect();
        if let more @ 1.. = self.disabled_count.saturating_sub(problems.len()) {
            problems.push(WorkProblem::MoreDisabledProcs(more));
        }
        let full = self.behind.iter().filter(|proc| is_full(proc));
        problems.extend(full.take(NAMED_MAX).map(WorkProblem::FullProc));
        problems
    }

    /// The disabled procs, then the other procs that have unfinished records.
    pub fn worst(&self) -> impl Iterator<Item = &ProcStatus> {
        self.disabled.iter().chain(self.behind.iter().filter(|proc| !proc.info.is_disabled))
    }

    /// The number of procs that are disabled or have unfinished records. A disabled proc that is
    /// not listed is assumed to have some.
    pub fn count(&self) -> usize {
        self.behind_count + self.disabled.iter().filter(|proc| proc.info.lag == 0).count()
    }
}

/// Whether a shared proc has reached its limit of claims and retries, and delivers no new record.
pub fn is_full(proc: &ProcStatus) -> bool {
    proc.retries > 0 && proc.pending + proc.retries >= UNFINISHED_MAX.into()
}

/// The maximum number of procs that get their own line.
const NAMED_MAX: usize = 8;
/// The number of worst procs that each shard lists. It covers a page of the console.
const WORST_MAX: u32 = 50;

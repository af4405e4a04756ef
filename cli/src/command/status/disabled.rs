//! The disabled procs in `ring status`.

use std::time::Duration;

use libring::{GroupId, Node, ProcInfo};
use serde_json::{Value, json};

use crate::command::topic::json_of_proc;
use crate::output;

/// The disabled procs of the shards that answered.
#[derive(Debug)]
pub(crate) struct Disabled {
    /// The disabled procs, largest lag first.
    procs: Vec<ProcInfo>,
    unanswered: Vec<GroupId>,
}

impl Disabled {
    /// Queries the disabled procs. Returns `None` if the cluster refuses the query, as releases
    /// without topics do.
    pub(crate) async fn of(node: Node, within: Duration) -> Option<Self> {
        let (mut procs, unanswered) = node.procs_within(within).await.ok()?;
        procs.retain(|info| info.is_disabled);
        procs.sort_by_key(|info| std::cmp::Reverse(info.lag));
        Some(Self { procs, unanswered })
    }

    /// One line for each of the first `NAMED_MAX` procs, and one line that counts the rest.
    pub(crate) fn problems(&self) -> Vec<String> {
        let line = |info: &ProcInfo| {
            let [topic, name] = [&info.topic, &info.name].map(|it| String::from_utf8_lossy(it));
            let lag = output::count(usize::try_from(info.lag).unwrap_or(usize::MAX), "record");
            format!("{} ({lag} not acked)", libring::explain_disabled(&topic, &name))
        };
        let mut lines: Vec<String> = self.procs.iter().take(NAMED_MAX).map(line).collect();
        if let more @ 1.. = self.procs.len() - lines.len() {
            let more = output::count(more, "more disabled proc");
            lines.push(format!("{more}: `ring topic procs` lists all"));
        }
        lines
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "disabled": self.procs.iter().map(json_of_proc).collect::<Value>(),
            "unanswered_shards": self.unanswered.iter().map(|shard| shard.0).collect::<Value>(),
        })
    }
}

/// The maximum number of procs that get their own line.
const NAMED_MAX: usize = 8;

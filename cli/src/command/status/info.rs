//! The part of a report that comes from `monitoring/info`: disk usage, activity, integrity and
//! replacements.

use std::time::Duration;

use libring::diagnostics::Sickness;
use libring::{MemberId, Node};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::command::compact;
use crate::command::status::health::Report;
use crate::command::status::integrity::Integrity;
use crate::command::status::replacement::Replacement;

impl Report {
    /// Adds what the members report within `time_limit`.
    pub(crate) async fn add_info(&mut self, node: &Node, time_limit: Duration) {
        let up: Vec<MemberId> = self.answering().collect();
        let mut queries = JoinSet::new();
        for &id in &up {
            let node = node.clone();
            queries.spawn(async move {
                Some((id, timeout(time_limit, node.activity(id)).await.ok()?.ok()?))
            });
        }
        let mut checks = JoinSet::new();
        for &id in &up {
            let node = node.clone();
            checks.spawn(async move {
                Some((id, timeout(time_limit, Integrity::of(&node, id)).await.ok()?.ok()?))
            });
        }
        let mut replacements = JoinSet::new();
        for &id in &up {
            let node = node.clone();
            replacements.spawn(async move {
                Some((id, timeout(time_limit, Replacement::of(&node, id)).await.ok()??))
            });
        }
        self.disk = compact::usage(node, up.into_iter(), time_limit).await;
        self.integrity = checks.join_all().await.into_iter().flatten().collect();
        self.replacements = replacements.join_all().await.into_iter().flatten().collect();
        self.activity = queries.join_all().await.into_iter().flatten().collect();
    }

    pub(super) fn sickness(&self, member: MemberId) -> Option<Sickness> {
        self.activity.get(&member)?.sickness
    }

    pub(super) fn sickness_problems(&self) -> impl Iterator<Item = String> + '_ {
        self.activity.iter().filter_map(|(member, activity)| {
            let sickness = activity.sickness?;
            Some(format!("{} is sick: {sickness}", self.names.name(*member)))
        })
    }
}

#[cfg(test)]
mod tests {
    use libring::diagnostics::Standing;

    use super::*;
    use crate::command::status::health::tests::report;

    #[test]
    fn a_sick_member_puts_the_cluster_at_risk() {
        let mut report = report(&[1, 2, 3], Standing::Active);
        report.activity.entry(MemberId(2)).or_default().sickness = Some(Sickness::WalStalled);
        assert!(report.summary().ends_with(&format!("; m2 is sick: {}", Sickness::WalStalled)));
        assert!(report.verdict().is_ok());
        let json = report.json_of_health();
        assert_eq!(json["state"], "at risk");
        assert!(json["members"][0]["sickness"].is_null());
        assert_eq!(json["members"][1]["sickness"], "wal_stalled");
    }
}

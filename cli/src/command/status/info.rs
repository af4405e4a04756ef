//! The part of a report that comes from `monitoring/info`: disk usage, activity, integrity and
//! replacements.

use std::time::Duration;

use libring::diagnostics::Sickness;
use libring::{MemberId, Node};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::command::status::health::Report;

impl Report {
    /// Adds what the members report within `time_limit`.
    pub(crate) async fn add_info(&mut self, node: &Node, time_limit: Duration) {
        let mut queries = JoinSet::new();
        for id in self.answering() {
            let node = node.clone();
            queries.spawn(async move {
                Some((id, timeout(time_limit, node.member_report(id)).await.ok()?.ok()?))
            });
        }
        for (id, info) in queries.join_all().await.into_iter().flatten() {
            self.disk.insert(id, info.disk_usage());
            self.activity.insert(id, info.activity());
            self.integrity.insert(id, info.integrity);
            self.replacements.extend(info.replacement.map(|replacement| (id, replacement)));
        }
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

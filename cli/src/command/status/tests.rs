//! Tests of the text and the JSON, and a report for the tests of other modules.

use std::sync::Arc;

use libring::diagnostics::{MemberStatus, ReplicaId, Table, Term};
use libring::survey::{Survey, Vantage};
use libring::{Member, Placement};

use super::*;

/// A healthy cluster of three members and two shards, which member 1 leads.
pub(crate) fn report() -> Report {
    let ids = [1, 2, 3].map(MemberId);
    let up = ids.map(|id| {
        let (name, address, tags) = (format!("m{}", id.0), String::new(), Vec::new());
        let (weight, standing) = (1, Standing::Active);
        let member =
            Member { id, name, address, weight, standing, state: None, tags, connected: true };
        (member, Ok(MemberStatus { connected: ids.into(), ..MemberStatus::default() }))
    });
    let ring = Arc::new(Placement::new(ids.map(|id| (id, 1))));
    let mut survey = Survey::new(Vantage::Command, ring, up.into());
    let mut groups = Vec::new();
    for group in [1, 2].map(GroupId) {
        let lag = ids.map(|id| (id, 0)).into();
        survey.shards.push(Shard { group, leader: Some(ids[0]), term: Term(1), commit: 5, lag });
        let voters = ids.map(|member| Replica { id: ReplicaId(member.0), member }).into();
        let (learners, retiring) = (Vec::new(), Vec::new());
        groups.push(Assignment { group, order: 0, voters, learners, retiring, settled: true });
    }
    let table = Table { version: 1, next_replica: ReplicaId(9), groups, members: Vec::new() };
    survey.directory = Some(Arc::new(table));
    Report { survey, contended: None, transactions: None, load: None }
}

#[test]
fn members_share_the_keys() {
    let whole = report();
    let shares: f64 = (1..=3).map(|id| whole.share(MemberId(id))).sum();
    assert!((shares - 100.0).abs() < 0.1, "{shares}");
    assert_eq!(whole.holds(MemberId(2)), 2);
}

#[test]
fn only_shards_with_a_problem_are_shown() {
    let mut whole = report();
    assert!(!whole.text(false).contains("LEADER"));
    assert_eq!(whole.text(false).lines().next(), Some(&*whole.summary()));
    assert!(whole.text(true).contains("LEADER"));

    whole.survey.shards[1].leader = None;
    let text = whole.text(false);
    let rows: Vec<&str> = text.lines().skip_while(|line| !line.starts_with("SHARD")).collect();
    assert_eq!(rows.len(), 2, "{text}");
    assert!(rows[1].starts_with("2 ") && rows[1].contains("NONE"), "{text}");
}

#[test]
fn the_json_has_the_sickness_and_the_clock_of_each_member() {
    let mut report = report();
    let activity = report.survey.activity.entry(MemberId(2)).or_default();
    (activity.sickness, activity.clock_error_ms) = (Some(Sickness::WalStalled), Some(-90_000));
    let json = report.json_of_health();
    assert_eq!(json["state"], "at risk");
    let [sound, sick] = [0, 1].map(|place| &json["members"][place]);
    assert!(sound["sickness"].is_null() && sound["clock_error_ms"].is_null());
    assert_eq!(sick["sickness"], "wal_stalled");
    assert_eq!(sick["clock_error_ms"], -90_000);
}

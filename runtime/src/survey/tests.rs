//! Tests of the summary and the problems.

use ring_core::ids::{LogIndex, ReplicaId};
use ring_core::node::Sickness;
use ring_core::raft::message::{Replica, Role};
use ring_core::registry::{Registered, Standing};
use ring_core::wire::message::GroupStatus;

use super::problem::{Cause, Leaderless, Outage};
use super::queries::shards;
use super::*;
use crate::verdict::Level;

fn member_status(member: u64, term: u64, role: Role, commit: u64, applied: u64) -> MemberStatus {
    MemberStatus {
        member: MemberId(member),
        groups: vec![GroupStatus {
            group: GroupId(1),
            replica: ReplicaId(member),
            term: Term(term),
            role,
            leader: None,
            last: LogIndex(commit),
            commit: LogIndex(commit),
            applied: LogIndex(applied),
        }],
        ..MemberStatus::default()
    }
}

#[test]
fn the_leader_is_that_of_the_highest_term() {
    let cut_off = member_status(1, 4, Role::Leader, 7, 7);
    let leader = member_status(2, 5, Role::Leader, 9, 8);
    let follower = member_status(3, 5, Role::Follower, 8, 5);
    let expected = Shard {
        group: GroupId(1),
        leader: Some(MemberId(2)),
        term: Term(5),
        commit: 9,
        lag: [(MemberId(1), 2), (MemberId(2), 1), (MemberId(3), 4)].into(),
    };
    assert_eq!(shards([&cut_off, &leader, &follower].into_iter()), [expected]);
}

#[test]
fn a_leader_of_an_older_term_does_not_count() {
    let cut_off = member_status(1, 4, Role::Leader, 7, 7);
    let candidate = member_status(2, 5, Role::Candidate, 7, 7);
    for order in [[&cut_off, &candidate], [&candidate, &cut_off]] {
        let shards = shards(order.into_iter());
        assert_eq!(shards.first().and_then(|shard| shard.leader), None);
    }
}

/// A cluster of three members, of which `reached` respond. The third member has the given
/// `standing`.
pub(super) fn survey(reached: &[u64], standing: Standing) -> Survey {
    let member = |id: u64| Member {
        id: MemberId(id),
        name: format!("m{id}"),
        address: String::new(),
        weight: 1,
        standing: if id == 3 { standing } else { Standing::Active },
        state: None,
        tags: Vec::new(),
        connected: false,
    };
    let listed = |member: &Member| Registered {
        id: member.id,
        name: member.name.clone(),
        address: String::new(),
        birth: member.id.0,
        weight: 1,
        standing: member.standing,
    };
    let voters = (1..=3).map(|id| Replica { id: ReplicaId(id), member: MemberId(id) });
    let assignment = |group| Assignment {
        group: GroupId(group),
        order: 0,
        voters: voters.clone().collect(),
        learners: Vec::new(),
        retiring: Vec::new(),
        settled: true,
    };
    let members: Vec<Member> = (1..=3).map(member).collect();
    let connected: Vec<MemberId> = reached.iter().copied().map(MemberId).collect();
    let status = |member: &Member| match reached.contains(&member.id.0) {
        true => Ok(MemberStatus { connected: connected.clone(), ..MemberStatus::default() }),
        false => Err(Absence::TimedOut(Duration::from_secs(3))),
    };
    let shard = |group| Shard {
        group: GroupId(group),
        leader: connected.first().copied().filter(|_| connected.len() > 1),
        term: Term(1),
        commit: 5,
        lag: connected.iter().map(|&member| (member, 0)).collect(),
    };
    let ring = Arc::new(Placement::new(members.iter().map(|member| (member.id, 1))));
    let statuses = members.iter().map(|it| (it.clone(), status(it))).collect();
    Survey {
        replication: 3,
        shards: (1..=2).map(shard).filter(|_| !connected.is_empty()).collect(),
        format: 8,
        format_available: 8,
        directory: Some(Arc::new(Table {
            version: 1,
            next_replica: ReplicaId(9),
            groups: vec![assignment(0), assignment(1), assignment(2)],
            members: members.iter().map(listed).collect(),
        })),
        ..Survey::new(Vantage::Command, ring, statuses)
    }
}

#[test]
fn a_silent_member_of_weight_0_is_a_problem_only_while_it_has_replicas() {
    let mut survey = Survey { replication: 2, ..survey(&[1, 2], Standing::Active) };
    Arc::make_mut(survey.directory.as_mut().unwrap()).members[2].weight = 0;
    assert!(survey.summary().contains("m3 does not answer"));

    for group in &mut Arc::make_mut(survey.directory.as_mut().unwrap()).groups {
        group.voters.truncate(2);
    }
    let healthy = "healthy: 2 of 3 members answer, 2 shards, nothing on the move";
    assert_eq!(survey.summary(), healthy);
}

#[test]
fn a_member_that_was_replaced_needs_no_start() {
    let mut survey = survey(&[1, 2], Standing::Lost);
    survey.members[2].0.name = String::from("m2 (lost)");
    assert!(survey.summary().ends_with("; wait until the replicas of m2 (lost) have moved"));
    assert!(survey.problems()[0].starts_with("m2 (lost) was replaced: wait"));
}

/// The verdict is a failure in both cases: when the shard still reports a leader, and when no
/// replica reports the shard at all.
#[test]
fn a_shard_without_a_majority_fails_the_verdict() {
    let mut survey = survey(&[1, 2], Standing::Active);
    assert!(survey.failure().is_none());
    if let Some(table) = &mut survey.directory {
        Arc::make_mut(table).groups[2].voters.remove(0);
    }
    assert!(survey.failure().is_some());
    survey.shards.pop();
    assert!(survey.failure().is_some());
}

#[test]
fn the_summary_names_the_option_for_a_client_that_reaches_only_one_member() {
    let mut survey = survey(&[2], Standing::Active);
    assert!(!survey.summary().contains("reach each other"));
    for (member, status) in &mut survey.members {
        member.connected = status.is_ok();
        status.iter_mut().for_each(|it| it.connected = vec![MemberId(1), MemberId(3)]);
    }
    for (vantage, remedy) in [
        (Vantage::Command, "add `--single-connection`"),
        (Vantage::Client, "open this client with a single connection"),
        (Vantage::Member, "check the network of this machine"),
    ] {
        survey.vantage = vantage;
        assert!(survey.summary().contains(remedy) && survey.failure().unwrap().contains(remedy));
    }
}

#[test]
fn the_summary_gives_the_state_and_the_remedy() {
    let assert_summary = |survey: &Survey, expected: &str| assert_eq!(survey.summary(), expected);
    let mut whole = survey(&[1, 2, 3], Standing::Active);
    assert_summary(&whole, "healthy: 3 members, 2 shards, nothing on the move");
    if let Some(table) = &mut whole.directory {
        Arc::make_mut(table).groups[1].settled = false;
    }
    assert_summary(&whole, "healthy: 3 members, 2 shards, 1 on the move");

    assert_summary(
        &survey(&[1, 2], Standing::Active),
        "at risk: 2 of 3 members answer, all 2 shards work, nothing on the move; m3 does not \
         answer: start it, or check its network",
    );
    assert_summary(
        &survey(&[1, 2], Standing::Lost),
        "at risk: 2 of 3 members answer, all 2 shards work, nothing on the move; m3 is lost: \
         start it, or another member in its place",
    );
    let mut two = survey(&[1, 2], Standing::Lost);
    if let Some(table) = &mut two.directory {
        Arc::make_mut(table).groups[1].voters.remove(0);
    }
    let summary = two.summary();
    assert!(
        summary.contains("; there is no majority without m3: start each lost member"),
        "{summary}"
    );
    assert_summary(
        &survey(&[2], Standing::Active),
        "not working: 1 of 3 members answers, 2 of 2 shards cannot be used, nothing on the \
         move; m1 and m3 do not answer: start them, or check their network",
    );
    assert_summary(
        &survey(&[], Standing::Active),
        "not working: 0 of 3 members answer, 2 of 2 shards cannot be used, nothing on the \
         move; m1, m2 and m3 do not answer: start them, or check their network",
    );

    let mut elects = survey(&[1, 2, 3], Standing::Active);
    elects.shards[0].leader = None;
    assert!(elects.summary().ends_with("a leader is being elected: check again in a few seconds"));
    assert!(elects.summary().starts_with("not working: 3 members, 1 of 2 shards"));
    assert!(matches!(elects.outage(), Some(Outage::Leaderless(_, Leaderless::Election))));

    let mut few = survey(&[1, 2, 3], Standing::Active);
    few.replication = 5;
    let summary = few.summary();
    assert!(summary.ends_with("than the 5 configured: start 2 more members"), "{summary}");

    let mut late = survey(&[1, 2, 3], Standing::Active);
    late.behind = OrdMap::from([(MemberId(2), vec![GroupId(1)])]);
    let summary = late.summary();
    assert!(summary.starts_with("at risk: 3 members"), "{summary}");
    assert!(summary.contains("m2 does not keep up in 1 shard (1): check"), "{summary}");
}

#[test]
fn no_member_is_asked_for_while_replicas_are_being_made() {
    let mut grows = survey(&[1, 2, 3], Standing::Active);
    Arc::make_mut(grows.directory.as_mut().unwrap()).groups[1].voters.truncate(1);
    assert!(grows.summary().ends_with("than the 3 configured: more are being created"));
}

#[test]
fn a_leave_that_waits_for_a_missing_member_is_a_problem() {
    let is_reported = |reached: &[u64]| {
        let problems = survey(reached, Standing::Leaving).problems();
        problems.into_iter().find(|problem| problem.starts_with("the leave of"))
    };
    assert_eq!(is_reported(&[1, 2, 3]), None);
    let expected = "the leave of m3 waits for m2, and 3 shards (registry, 1, 2) may have no majority \
                    without m3: start m2 or another member, or remove m2 with `ring leave`";
    assert_eq!(is_reported(&[1, 3]).as_deref(), Some(expected));
}

#[test]
fn problems_give_the_cause_and_the_remedy() {
    assert_eq!(survey(&[1, 2, 3], Standing::Active).problems(), [""; 0]);
    let thin = survey(&[1, 2], Standing::Active).problems();
    assert_eq!(thin.len(), 2, "{thin:?}");
    assert!(thin[0].starts_with("m3 is unreachable: no answer"), "{thin:?}");
    assert!(thin[1].starts_with("3 shards (registry, 1, 2): some replicas"), "{thin:?}");

    let lost = survey(&[1, 2], Standing::Lost).problems();
    assert!(lost[0].starts_with("m3 is lost (no answer"), "{lost:?}");

    let stuck = survey(&[2], Standing::Active).problems();
    assert!(stuck.last().is_some_and(|last| last.contains("no majority")), "{stuck:?}");

    let mut few = survey(&[1, 2, 3], Standing::Active);
    few.replication = 5;
    assert_eq!(few.problems().len(), 1);
    assert!(few.problems()[0].starts_with("2 shards (1, 2): fewer replicas"));

    let mut apart = survey(&[1, 2, 3], Standing::Active);
    if let Ok(status) = &mut apart.members[0].1 {
        status.connected = vec![MemberId(2)];
    }
    assert_eq!(apart.problems(), ["m1 is not connected to m3: check the network between them"]);
}

#[test]
fn a_sick_member_puts_the_cluster_at_risk() {
    let mut survey = survey(&[1, 2, 3], Standing::Active);
    survey.activity.entry(MemberId(2)).or_default().sickness = Some(Sickness::WalStalled);
    assert!(survey.summary().ends_with(&format!("; m2 is sick: {}", Sickness::WalStalled)));
    assert!(survey.failure().is_none());
    assert_eq!(survey.level(), Level::AtRisk);
}

#[test]
fn a_corrected_clock_puts_the_cluster_at_risk() {
    for (error_ms, words) in [(-90_000, "1m30s behind"), (172_800_000, "2d00h ahead of")] {
        let mut survey = survey(&[1, 2, 3], Standing::Active);
        survey.activity.entry(MemberId(2)).or_default().clock_error_ms = Some(error_ms);
        let remedy =
            "so it uses theirs: synchronize the clocks; of only two, either may be the wrong one";
        let expected = format!("the clock of m2 is {words} the other members' clocks, {remedy}");
        assert_eq!(survey.problems(), [expected]);
        assert_eq!(survey.level(), Level::AtRisk);
    }
}

#[test]
fn a_rejection_precedes_other_causes() {
    let mut survey = survey(&[2], Standing::Active);
    assert!(matches!(survey.outage(), Some(Outage::Leaderless(_, Leaderless::MajorityAbsent))));

    survey.members[2].1 = Err(Absence::Rejected(String::from("another secret")));
    assert!(matches!(survey.outage(), Some(Outage::Leaderless(_, Leaderless::Rejection(_)))));
    assert!(matches!(survey.cause(), Some(Cause::Rejection(it)) if it.name == "m3"));
    assert_eq!(survey.problems()[1], "this client cannot connect to m3: another secret");
}

#[test]
fn another_cluster_of_the_same_name_precedes_the_advice_to_grow() {
    let mut survey = survey(&[1, 2, 3], Standing::Active);
    survey.replication = 5;
    survey.other_clusters.insert(MemberId(2), "cluster-7, at a:1".into());
    assert_eq!(survey.level(), Level::AtRisk);
    let summary = survey.summary();
    assert!(summary.contains("m2 has met another cluster of the same name (cluster-7, at a:1)"));
}

#[test]
fn the_remedy_for_a_member_on_a_unix_socket_involves_no_network() {
    let mut local = survey(&[1, 2], Standing::Active);
    local.members[2].0.address = String::from("unix:/data/LIBRING.sock");
    let remedy = "start the service, or resume it if it is suspended";
    assert!(local.summary().ends_with(&format!("; m3 does not answer: {remedy}")));
    assert_eq!(local.problems()[0], format!("m3 is unreachable: no answer within 3.0s; {remedy}"));
}

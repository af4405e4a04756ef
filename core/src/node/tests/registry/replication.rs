//! Changes of the replication factor in a running cluster.

use super::*;
use crate::error::Refused;
use crate::registry::Replication;

const SECOND: Duration = Duration::from_secs(1);

impl Cluster {
    /// Starts five members with three replicas of each shard, and writes one key.
    fn of_five() -> Self {
        let mut cluster = Self::alone();
        for name in ["m1", "m2", "m3", "m4"] {
            cluster.join(name);
        }
        cluster.call(0, put("k", "v")).unwrap();
        cluster
    }

    #[track_caller]
    fn set_replicas(&mut self, node: usize, replicas: u32) {
        assert_eq!(self.call(node, set(replicas)), Ok(Reply::Replication(replicas)));
    }

    #[track_caller]
    fn assert_replicas(&self, replicas: usize) {
        assert!(self.is_idle());
        for group in &GROUPS[1..] {
            assert_eq!(self.voters(*group).len(), replicas, "{group}");
        }
    }

    /// The replication factors that a node has reported to its application.
    fn reported_factors(&self, node: usize) -> Vec<u32> {
        let number = |event: &Event| match event {
            Event::ReplicationChanged { replicas } => Some(*replicas),
            _ => None,
        };
        self.members[node].events.iter().filter_map(number).collect()
    }

    fn controller(&self) -> usize {
        self.leaders(GroupId::DIRECTORY)[0]
    }

    /// Delivers a long-delayed request to the registry controller.
    fn deliver_late_request(&mut self, serial: u64, replicas: u32) {
        let (controller, from) = (self.controller(), self.id(1));
        let message = Message::SetReplication(Replication { serial, replicas });
        self.members[controller].node.on_peer_message(self.now.instant, from, message);
        self.run(SECOND);
    }
}

fn set(replicas: u32) -> Action {
    Action::SetReplication { replicas }
}

fn is_set_replication(message: &Message) -> bool {
    matches!(message, Message::SetReplication(_))
}

#[test]
fn three_become_five_and_three_again() {
    let mut cluster = Cluster::of_five();
    let client = cluster.client("m0", settings());
    cluster.run(SECOND);
    assert_eq!(cluster.call(client, Action::Replication), Ok(Reply::Replication(3)));

    cluster.set_replicas(client, 5);
    cluster.assert_replicas(5);
    assert_eq!(cluster.call(2, Action::Replication), Ok(Reply::Replication(5)));

    cluster.set_replicas(cluster.controller(), 3);
    cluster.assert_replicas(3);
    cluster.assert_reads(client, "v");
    assert!((0..=client).all(|node| cluster.reported_factors(node) == [5, 3]));
}

#[test]
fn the_next_controller_and_later_members_use_the_factor() {
    let mut cluster = Cluster::of_five();
    cluster.set_replicas(0, 6);
    cluster.assert_replicas(5);

    // The next registry controller can get the factor only from the store.
    cluster.members.iter_mut().for_each(|member| member.node.cluster.forget_replication());
    cluster.cut_off(cluster.controller());
    cluster.run(SECOND * 5);
    cluster.net.isolated.clear();
    let late = cluster.join("m5");
    cluster.run(SECOND * 15);
    cluster.assert_replicas(6);
    assert_eq!(cluster.reported_factors(late), [6]);
}

#[test]
fn a_late_or_repeated_request_undoes_nothing() {
    let mut cluster = Cluster::of_five();
    let caller = (cluster.controller() + 1) % 5;
    cluster.net.loses = Some(is_set_replication);
    assert_eq!(cluster.call(caller, set(1)), Err(Failure::OutcomeUnknown));
    cluster.net.loses = None;

    // Setting the factor to its current value also uses up a serial number, so the lost request can
    // no longer apply.
    cluster.set_replicas(caller, 3);
    cluster.deliver_late_request(1, 1);
    cluster.set_replicas(caller, 5);
    cluster.deliver_late_request(1, 3);
    assert_eq!(cluster.reported_factors(caller), [5]);
}

#[test]
fn a_call_that_a_late_request_overtakes_still_applies_last() {
    let mut cluster = Cluster::of_five();
    let caller = (cluster.controller() + 1) % 5;
    cluster.net.loses = Some(is_set_replication);
    let request = cluster.submit(caller, "", set(5));
    cluster.run(SECOND);
    cluster.deliver_late_request(1, 4);

    cluster.net.loses = None;
    cluster.run(SECOND * 5);
    assert_eq!(cluster.members[caller].replies[&request], Ok(Reply::Replication(5)));
    assert_eq!(cluster.reported_factors(caller), [4, 5]);
}

#[test]
fn a_call_that_has_missed_its_outcome_is_not_applied_twice() {
    let mut cluster = Cluster::of_five();
    let caller = (cluster.controller() + 1) % 5;
    cluster.net.loses = Some(|message| matches!(message, Message::Replication(_)));
    let request = cluster.submit(caller, "", set(5));
    cluster.run(SECOND);
    cluster.deliver_late_request(2, 4);

    cluster.net.loses = None;
    cluster.run(SECOND * 5);
    assert_eq!(cluster.members[caller].replies[&request], Ok(Reply::Replication(5)));
    assert_eq!(cluster.reported_factors(cluster.controller()), [5, 4]);
}

/// The factor is lowered from five to three. Three members are to keep a shard's replicas, and two
/// of them have just failed. Their replicas are the ones that go.
#[test]
fn lowering_drops_the_replicas_of_members_that_are_away() {
    for comes_back in [true, false] {
        let mut cluster = Cluster::of_five();
        let (controller, keepers) = (cluster.controller(), cluster.voters(GroupId(1)));
        cluster.set_replicas(controller, 5);
        let away = (0..5).filter(|&m| m != controller && keepers.contains(&cluster.id(m)));
        let away: Vec<usize> = away.take(2).collect();
        away.iter().for_each(|&member| cluster.cut_off(member));

        cluster.set_replicas(controller, 3);
        let voters = cluster.voters(GroupId(1));
        assert!(voters.len() == 3 && away.iter().all(|&it| !voters.contains(&cluster.id(it))));
        assert!(GROUPS.iter().all(|&group| cluster.leaders(group).len() == 1));

        cluster.net.isolated.retain(|_| !comes_back);
        cluster.run(SECOND * 20);
        cluster.assert_replicas(3);
        cluster.assert_reads(controller, "v");
    }
}

#[test]
fn bad_numbers_are_refused() {
    let mut cluster = Cluster::of_five();
    for replicas in [0, 10, u32::MAX] {
        let deadline = cluster.now.instant + SECOND;
        let call = Call { deadline, partition: String::new(), action: set(replicas) };
        let refused = cluster.members[0].node.submit(cluster.now, RequestId(99), call);
        assert!(matches!(refused, Err(Refused::Invalid { .. })), "{refused:?}");
        cluster.deliver_late_request(1, replicas);
    }
    assert_eq!(cluster.members[cluster.controller()].node.view().peer_faults(), 3);
    cluster.assert_replicas(3);
}

#[test]
fn calls_end_without_a_majority_and_with_their_node() {
    let mut cluster = Cluster::of_five();
    let caller = (cluster.controller() + 1) % 5;
    cluster.net.loses = Some(is_set_replication);
    let sent = cluster.submit(caller, "", set(5));
    cluster.run(SECOND);
    let unsent = cluster.submit(caller, "", set(5));
    cluster.members[caller].inputs.push_back(Input::LogFailed { problem: String::new() });
    cluster.settle();
    for (request, maybe) in [(sent, true), (unsent, false)] {
        assert_eq!(cluster.members[caller].replies[&request], Err(Failure::Closed { maybe }));
    }

    let alone = (caller + 1) % 5;
    cluster.cut_off(alone);
    assert_eq!(cluster.call(alone, set(5)), Err(Failure::Deadline));
}

//! A member of the previous release joins while an upgrade is being finalized.

use super::*;
use crate::shard::PAYLOAD_VERSION;
use crate::wire::finalize::FinalizeRequest;

const SECOND: Duration = Duration::from_secs(1);
const JOINER: usize = 3;

impl Cluster {
    /// An upgraded cluster that has the previous format. An older joiner is connected, but its
    /// requests to register are lost. Also returns the registry's leader.
    fn before_finalization() -> (Self, usize) {
        let mut cluster = Self::start(3);
        cluster.net.loses = Some(|message| matches!(message, Message::Register { .. }));
        cluster.join("m3");
        cluster.set_older(&[1, JOINER]);
        cluster.run(SECOND * 10);
        cluster.set_older(&[JOINER]);
        cluster.break_links(|from, _| from == 1);
        cluster.run(SECOND * 10);
        let leader = cluster.leaders(GroupId::DIRECTORY)[0];
        (cluster, leader)
    }

    fn commit_finalization_at(&mut self, leader: usize) {
        let commit = FinalizeRequest::new(1, PAYLOAD_VERSION, true);
        self.members[leader].node.on_finalize(self.now.instant, MemberId(1), &commit);
    }

    fn run_until(&mut self, member: usize, holds: impl Fn(&Node) -> bool) {
        let end = self.now.instant + SECOND * 5;
        while !holds(&self.members[member].node) {
            assert!(self.now.instant < end, "the condition does not hold in time");
            self.run(Duration::from_millis(1));
        }
    }

    fn register_joiner_at(&mut self, leader: usize) {
        let (joiner, weight) = (self.id(JOINER), self.members[JOINER].node.config.weight);
        let message = Message::Register { address: "m3".to_string(), weight };
        self.members[leader].node.on_peer_message(self.now.instant, joiner, message);
    }

    /// The cluster's format, and whether the joiner is registered.
    fn upgrade_outcome(&self, member: usize) -> (u8, bool) {
        let is_registered = self.table(member).member(self.id(JOINER)).is_some();
        (self.members[member].node.cluster.version(), is_registered)
    }
}

#[test]
fn an_older_member_is_not_registered_once_the_upgrade_is_decided() {
    let (mut cluster, leader) = Cluster::before_finalization();
    cluster.commit_finalization_at(leader);

    cluster.register_joiner_at(leader);
    cluster.run(SECOND * 3);

    assert_eq!(cluster.upgrade_outcome(leader), (PAYLOAD_VERSION, false));
}

#[test]
fn a_queued_registration_prevents_the_upgrade() {
    let (mut cluster, leader) = Cluster::before_finalization();

    cluster.register_joiner_at(leader);
    cluster.commit_finalization_at(leader);
    cluster.run(SECOND * 3);

    assert_eq!(cluster.upgrade_outcome(leader), (PREVIOUS, true));
}

#[test]
fn an_overwritten_upgrade_is_not_resumed_in_a_later_term() {
    let (mut cluster, first) = Cluster::before_finalization();
    cluster.net.loses =
        Some(|message| matches!(message, Message::Register { .. } | Message::Raft(_)));
    cluster.commit_finalization_at(first);
    assert_eq!(
        cluster.members[first].node.replicas[&GroupId::DIRECTORY].version(),
        PAYLOAD_VERSION
    );

    cluster.cut_off(first);
    cluster.net.loses = None;
    cluster.run(SECOND * 5);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 10);
    let second = cluster.leaders(GroupId::DIRECTORY)[0];
    if second != first {
        let replica = cluster.members[first].node.replicas[&GroupId::DIRECTORY].raft.id();
        let now = cluster.now.instant;
        cluster.members[second].node.transfer_leadership(now, GroupId::DIRECTORY, replica);
    }
    cluster.run_until(first, |node| node.replicas[&GroupId::DIRECTORY].raft.is_leader());

    assert_eq!(cluster.members[first].node.replicas[&GroupId::DIRECTORY].version(), PREVIOUS);
    assert_eq!(cluster.upgrade_outcome(first), (PREVIOUS, true));
}

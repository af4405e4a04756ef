//! A member of an earlier release joins while the cluster is being upgraded.

use super::*;
use crate::format::AUTOMATIC;
use crate::shard::PAYLOAD_VERSION;

const SECOND: Duration = Duration::from_secs(1);
const JOINER: usize = 3;

impl Cluster {
    /// A cluster of format 6 whose last older member has just connected to the registry's leader
    /// with the current release. An older joiner is connected, but its requests to register are
    /// lost. Also returns the leader.
    fn before_upgrade() -> (Self, usize) {
        let mut cluster = Self::start(3);
        (cluster.net.old, cluster.net.old_version) = ([1, JOINER].into(), Some(6));
        cluster.net.loses = Some(|message| matches!(message, Message::Register { .. }));
        cluster.join("m3");
        cluster.run(SECOND * 10);
        let leader = cluster.leaders(GroupId::DIRECTORY)[0];
        assert_ne!(leader, 1, "the upgrade must not interrupt the registry's leader");

        cluster.net.old.remove(&1);
        cluster.break_links(|from, _| from == 1);
        let upgraded = cluster.id(1);
        cluster.run_until(leader, |node| node.peers.version_of(upgraded) == PAYLOAD_VERSION);
        assert_eq!(cluster.members[leader].node.cluster.version_for(GroupId::DIRECTORY), 6);
        (cluster, leader)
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
    let (mut cluster, leader) = Cluster::before_upgrade();
    cluster.run_until(leader, |node| node.cluster.version_for(GroupId::DIRECTORY) == AUTOMATIC);

    cluster.register_joiner_at(leader);
    cluster.run(SECOND * 3);

    assert_eq!(cluster.upgrade_outcome(leader), (AUTOMATIC, false));
}

#[test]
fn a_queued_registration_prevents_the_upgrade() {
    let (mut cluster, leader) = Cluster::before_upgrade();

    // The request arrives in the turn in which the leader would decide on the upgrade.
    cluster.now.instant = cluster.members[leader].node.clock.next_tick();
    cluster.register_joiner_at(leader);
    cluster.run(SECOND * 3);

    assert_eq!(cluster.upgrade_outcome(leader), (6, true));
}

#[test]
fn an_overwritten_upgrade_is_not_resumed_in_a_later_term() {
    let (mut cluster, first) = Cluster::before_upgrade();
    cluster.net.loses =
        Some(|message| matches!(message, Message::Register { .. } | Message::Raft(_)));
    cluster.run_until(first, |node| node.replicas[&GroupId::DIRECTORY].version() == AUTOMATIC);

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

    assert_eq!(cluster.members[first].node.replicas[&GroupId::DIRECTORY].version(), 6);
    assert_eq!(cluster.upgrade_outcome(first), (6, true));
}

//! Where calls and requests can go: the views that the router and the requests have of the node.

use alloc::vec::Vec;

use super::cluster::Cluster;
use super::isolation::Isolation;
use super::peers::Peers;
use super::replica::Group;
use super::replicas::Replicas;
use crate::ids::{Boot, ConnId, GroupId, MemberId};
use crate::request::{self, Via};
use crate::ring::{RingView, shard_of};
use crate::router::{self, Router};

/// The reachable members and replicas, for the router.
pub(super) struct Reachable<'a> {
    pub(super) peers: &'a Peers,
    pub(super) cluster: &'a Cluster,
    pub(super) replicas: &'a Replicas,
}

impl router::Reach for Reachable<'_> {
    fn is_connected(&self, member: MemberId) -> bool {
        (member == self.peers.me() && !member.is_client()) || self.peers.is_linked(member)
    }

    fn replicas(&self, group: GroupId) -> Vec<MemberId> {
        self.cluster.holders(group)
    }

    fn local_replica(&self, group: GroupId) -> Option<MemberId> {
        let replica = self.replicas.get(&group).filter(|group| group.serves_reads());
        replica.map(|_| self.peers.me())
    }

    fn local_leader(&self, group: GroupId) -> Option<MemberId> {
        Some(self.replicas.get(&group)?.raft.leader()?.member)
    }
}

/// The owners of keys and the leaders of partitions, for requests.
pub(super) struct Responsible<'a> {
    pub(super) reach: Reachable<'a>,
    pub(super) ring: &'a RingView,
    pub(super) router: &'a Router,
    pub(super) isolation: &'a Isolation,
}

impl request::Reach for Responsible<'_> {
    fn via(&self, member: MemberId) -> Option<Via> {
        if member == self.reach.peers.me() {
            return Some(Via::Local);
        }
        self.reach.peers.links().conn_of(member).map(Via::Conn)
    }

    fn was_reached(&self, member: MemberId) -> bool {
        self.reach.peers.links().was_up(member)
    }

    fn is_bypassed(&self, member: MemberId) -> bool {
        let storing = || self.reach.cluster.storing().into_iter().map(|(id, _)| id).collect();
        self.isolation.is_bypassed(member, self.reach.peers, storing)
    }

    fn owners(&self, key: &[u8], count: usize) -> Vec<MemberId> {
        self.ring.owners(key, count)
    }

    fn leaders(&self, partition: &[u8]) -> Vec<MemberId> {
        let group = shard_of(partition, self.reach.cluster.shards());
        let known = self.leader_here(partition).or_else(|| self.router.leader(group));
        let replicas = self.reach.cluster.holders(group);
        let mut leaders: Vec<MemberId> = known.into_iter().collect();
        leaders.extend(replicas.into_iter().filter(|&replica| known != Some(replica)));
        leaders
    }

    fn leader_here(&self, partition: &[u8]) -> Option<MemberId> {
        let group: Option<&Group> =
            self.reach.replicas.get(&shard_of(partition, self.reach.cluster.shards()));
        group.and_then(|group| group.raft.leader()).map(|leader| leader.member)
    }

    fn boot(&self, conn: ConnId) -> Boot {
        self.reach.peers.links().boot_of(conn)
    }
}

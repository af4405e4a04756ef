//! Read-only access to a node's state.

use alloc::string::String;
use alloc::vec::Vec;

use super::Node;
use super::replica::Group;
use crate::disk::{DiskLevel, DiskSpace};
use crate::event::Peer;
use crate::ids::{Boot, ConnId, GroupId, LogIndex, LogSeq, MemberId};
use crate::membership::Membership;
use crate::outstanding::Outstanding;
use crate::raft::Raft;
use crate::registry::genesis::Genesis;
use crate::registry::{Registered, Table, Zones};
use crate::ring::RingView;
use crate::shard::task::BudgetTotals;
use crate::shard::topic::ProcCounts;
use crate::shard::transaction::TransactionCounts;
use crate::time::Instant;
use crate::wire::message::MemberStatus;

/// A read-only view of a node.
#[derive(Clone, Copy, Debug)]
pub struct View<'a>(&'a Node);

/// A read-only view of one replica.
#[derive(Clone, Copy, Debug)]
pub struct GroupView<'a>(&'a Group);

impl<'a> View<'a> {
    pub(super) fn of(node: &'a Node) -> Self {
        Self(node)
    }

    /// This node's id.
    #[must_use]
    pub fn me(&self) -> MemberId {
        self.0.me()
    }

    /// The cluster's initial configuration, once the cluster exists and this node knows it.
    #[must_use]
    pub fn genesis(&self) -> Option<&'a Genesis> {
        self.0.cluster.confirmed_genesis()
    }

    /// The newest registry table that this node knows.
    #[doc(alias = "registry")]
    #[must_use]
    pub fn directory(&self) -> Option<&'a Table> {
        self.0.cluster.table()
    }

    /// The version of the table that this node, as the registry's leader, is writing.
    #[doc(hidden)]
    #[must_use]
    pub fn planned_table_version(&self) -> Option<u64> {
        self.0.controller.planned_version()
    }

    /// The registered members known to this node, sorted by id. Before the first registry table,
    /// these are the initial members.
    #[must_use]
    pub fn registered(&self) -> Vec<Registered> {
        self.0.cluster.registered()
    }

    /// The registered members, except those of weight 0 without replicas.
    #[must_use]
    pub fn storing(&self) -> Vec<MemberId> {
        match self.0.cluster.table() {
            Some(table) => table.storing().map(|member| member.id).collect(),
            None => self.registered().iter().map(|member| member.id).collect(),
        }
    }

    /// The registered members among this node and those connected to it.
    #[must_use]
    pub fn reached_members(&self) -> Vec<MemberId> {
        let members = self.registered().into_iter().map(|member| member.id);
        members.filter(|&member| self.0.peers.is_reached(member)).collect()
    }

    /// The members and clients that are connected, sorted.
    pub fn connected(&self) -> impl Iterator<Item = MemberId> + use<'a> {
        self.0.peers.links().connected()
    }

    /// Whether a peer's link is a tunnel through a gateway.
    #[doc(hidden)]
    #[must_use]
    pub fn is_tunnelled(&self, peer: MemberId) -> bool {
        self.0.peers.links().conn_of(peer).is_some_and(ConnId::is_tunnel)
    }

    /// Members by id, with name and address.
    pub fn members(&self) -> impl Iterator<Item = (MemberId, &'a String, &'a String)> + use<'a> {
        self.0.peers.addresses().iter().map(|(&id, (name, address))| (id, name, address))
    }

    /// The leader of a group, if this node knows it.
    #[must_use]
    pub fn leader(&self, group: GroupId) -> Option<MemberId> {
        let local = self.0.replicas.get(&group).and_then(|group| group.raft.leader());
        local.map(|leader| leader.member).or_else(|| self.0.caller.router().leader(group))
    }

    /// The registered members that were alive in the last turn, sorted by id. This member is
    /// included if it is registered. A member that gossips is alive while the failure detector
    /// considers it alive or suspect. Any other member is alive while it is connected.
    pub fn alive(&self) -> impl Iterator<Item = MemberId> + use<'a> {
        self.0.liveness.members().iter().copied()
    }

    /// A counter that increases when the set of live members changes.
    #[must_use]
    pub fn alive_version(&self) -> u64 {
        self.0.liveness.version()
    }

    /// The hash ring, unless it will be recomputed at its next use. Unlike [`Node::ring`], this
    /// changes nothing, so the simulator can call it after every turn.
    #[doc(hidden)]
    #[must_use]
    pub fn computed_ring(&self) -> Option<&'a RingView> {
        (!self.0.liveness.is_ring_due()).then(|| self.0.liveness.ring())
    }

    /// The other registered members that this node has heard of, sorted by id, as last reported to
    /// the application.
    pub fn peers(&self) -> impl Iterator<Item = &'a Peer> + use<'a> {
        self.0.liveness.peers()
    }

    /// One of the members that `peers` lists.
    #[must_use]
    pub fn peer(&self, id: MemberId) -> Option<&'a Peer> {
        self.0.liveness.peer(id)
    }

    /// The failure detector, if this node gossips.
    #[must_use]
    pub fn gossip(&self) -> Option<&'a Membership> {
        self.0.liveness.gossip()
    }

    /// Identifies the current *start* (process run) of this member.
    #[must_use]
    pub fn boot(&self) -> Boot {
        self.0.formation.start().boot
    }

    /// This member's replicas.
    pub fn groups(&self) -> impl Iterator<Item = (GroupId, GroupView<'a>)> + use<'a> {
        self.0.replicas.iter().map(|(&id, group)| (id, GroupView(group)))
    }

    /// One of this member's replicas.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Option<GroupView<'a>> {
        self.0.replicas.get(&group).map(GroupView)
    }

    /// The replicas that were active in the last turn (batch of inputs).
    pub fn touched(&self) -> impl Iterator<Item = (GroupId, GroupView<'a>)> + use<'a> {
        self.0.replicas.touched().map(|(id, group)| (id, GroupView(group)))
    }

    /// This member's status.
    #[must_use]
    pub fn status(&self, now: Instant) -> MemberStatus {
        self.0.status(now)
    }

    /// Whether a [`Node::compact_wal`] is under way.
    #[must_use]
    pub fn compacts_wal(&self) -> bool {
        self.0.wal.is_compacting()
    }

    /// This member's disk and its level, once [`Node::set_disk_space`] has reported it.
    #[must_use]
    pub fn disk(&self) -> Option<(DiskSpace, DiskLevel)> {
        self.0.space.own()
    }

    /// Why this member cannot do its work, if it is sick.
    #[must_use]
    pub fn sickness(&self) -> Option<super::Sickness> {
        self.0.peers.own_health().sickness
    }

    /// The corrected wall clock, in milliseconds since 1970.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.0.wall_clock.wall_ms()
    }

    /// The milliseconds by which this member's wall clock is ahead of the other members' clocks, if
    /// it is so far from them that it uses theirs. They are negative if it is behind.
    #[must_use]
    pub fn clock_error_ms(&self) -> Option<i64> {
        self.0.wall_clock.error_ms()
    }

    /// This member's replicas that are not sound, each with its most severe defect.
    pub fn defects(&self) -> impl Iterator<Item = (GroupId, super::Defect)> + use<> {
        self.0.repairs.defects().into_iter()
    }

    /// Why this member's unsound replica of a group is not being repaired.
    #[must_use]
    pub fn repair_obstacle(&self, now: Instant, group: GroupId) -> Option<super::RepairObstacle> {
        self.0.repairs.obstacle(group, &self.0.sources(now))
    }

    /// The groups in which this member's replica has diverged.
    pub fn diverged(&self) -> impl Iterator<Item = GroupId> + use<'a> {
        self.0.repairs.diverged()
    }

    /// `None` unless this member's WAL may have lost acknowledged writes. Lists the replicas that
    /// may still lack some, each with the absent members that it waits for.
    #[must_use]
    pub fn doubt(&self) -> Option<Vec<(GroupId, Vec<MemberId>)>> {
        Some(self.0.doubt.as_ref()?.waits(&self.0.replicas, &self.0.peers))
    }

    /// The number of comparisons that this member has queued or is running.
    #[must_use]
    pub fn pending_comparisons(&self) -> usize {
        self.0.comparisons.pending()
    }

    /// The last result of [`Node::compare_replicas`] for each group.
    pub fn comparisons(&self) -> impl Iterator<Item = &'a super::Comparison> + use<'a> {
        self.0.comparisons.results()
    }

    /// The replicas that this member, as their leader, is bringing up to date from its store.
    pub fn transfers(&self) -> impl Iterator<Item = super::Transfer> + use<'a> {
        self.0.replicas.values().flat_map(|group| group.raft.transfers())
    }

    /// The size of the entries that this member keeps in its store for replicas that are behind.
    #[must_use]
    pub fn spooled_bytes(&self) -> u64 {
        self.0.replicas.spooled_bytes()
    }

    /// For each replica, the reads that it has served and the commands that it has accepted as the
    /// leader, since it started.
    pub fn calls_served(&self) -> impl Iterator<Item = (GroupId, u64)> + use<'a> {
        self.0.replicas.iter().map(|(&id, group)| (id, group.calls()))
    }

    /// The disk that has recently kept a write of this node from ending. Such a disk has no room to
    /// record even a refusal, so the call times out.
    #[must_use]
    pub fn blocking_disk(&self, now: Instant) -> Option<&crate::disk::DiskFull> {
        self.0.space.notice(now)
    }

    /// The bytes that the store may have to write for the stored entries. Merges must leave this
    /// much of the disk free.
    #[must_use]
    pub fn owed_bytes(&self) -> u64 {
        self.0.space.owed_bytes(&self.0.wal)
    }

    /// The generation of the [read cache](crate::read_cache), as of the last turn. It is 0 unless
    /// this member leads the only replica of every group.
    #[must_use]
    pub fn cache_generation(&self) -> u64 {
        self.0.solitude.generation()
    }

    /// The cluster's data format, as far as this node knows it.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.0.cluster.version()
    }

    /// Whether the cluster lacks the newest format, although this node does not ask for the
    /// previous one. A restarted member knows that only once it has caught up.
    #[must_use]
    pub fn is_finalization_due(&self) -> bool {
        self.0.cluster.is_finalization_due()
    }

    /// The newest format that this node and all registered members are known to support.
    #[must_use]
    pub fn format_available(&self) -> u8 {
        let versions =
            self.registered().into_iter().map(|member| self.0.peers.version_of(member.id));
        versions.min().unwrap_or_default().max(self.format())
    }

    /// The members' zones, as far as this node knows them.
    #[must_use]
    pub fn zones(&self) -> &'a Zones {
        self.0.cluster.zones()
    }

    /// Counters of the transactions in this member's replicas.
    #[must_use]
    pub fn transactions(&self) -> TransactionCounts {
        let counts = self.0.replicas.values().map(|group| group.news().transactions.counts);
        counts.fold(TransactionCounts::default(), |all, one| TransactionCounts {
            prepared: all.prepared.saturating_add(one.prepared),
            oldest: all.oldest.max(one.oldest),
            decided: all.decided.saturating_add(one.decided),
            turned_away: all.turned_away + one.turned_away,
        })
    }

    /// The number of keys that this member's replicas have evicted since they were loaded.
    #[must_use]
    pub fn evictions(&self) -> u64 {
        self.0.replicas.values().map(|group| group.news().evictions).sum()
    }

    /// The budgets of the partitions in this member's replicas.
    #[must_use]
    pub fn budgets(&self) -> BudgetTotals {
        let totals = self.0.replicas.values().map(|group| group.news().budgets);
        totals.fold(BudgetTotals::default(), |all, one| BudgetTotals {
            max_bytes: all.max_bytes.saturating_add(one.max_bytes),
            bytes: all.bytes + one.bytes,
            keys: all.keys + one.keys,
        })
    }

    /// Counters of the procs in the shards that this member leads.
    #[must_use]
    pub fn procs(&self) -> ProcCounts {
        let led = self.0.replicas.values().filter(|group| group.raft.is_leader());
        led.map(|group| group.news().procs).fold(ProcCounts::default(), ProcCounts::plus)
    }

    /// The shards that this member leads and that have queues.
    pub fn led_queue_shards(&self) -> impl Iterator<Item = GroupId> {
        let led = self.0.replicas.iter().filter(|(_, group)| group.raft.is_leader());
        led.filter(|(_, group)| group.news().jobs.queues > 0).map(|(id, _)| *id)
    }

    /// The largest number of topics, and of procs, in any shard that this member leads.
    #[must_use]
    pub fn fullest_shards(&self) -> (u32, u32) {
        let led = self.0.replicas.values().filter(|group| group.raft.is_leader());
        led.fold((0, 0), |most, it| {
            (most.0.max(it.news().topics), most.1.max(it.news().procs.procs))
        })
    }

    /// The number of pending application calls.
    #[must_use]
    pub fn calls(&self) -> usize {
        self.0.caller.router().len()
    }

    /// The number of this node's requests that await a response, and the number that it is
    /// handling.
    #[must_use]
    pub fn requests(&self) -> (usize, usize) {
        (self.0.requests.asked(), self.0.requests.handled())
    }

    /// The last durable WAL batch.
    #[must_use]
    pub fn stored(&self) -> LogSeq {
        self.0.wal.stored()
    }

    /// The number of peer messages that violated the protocol and were dropped.
    #[must_use]
    pub fn peer_faults(&self) -> u64 {
        self.0.peers.faults()
    }

    /// The peer that was admitted on a connection.
    #[must_use]
    pub fn member_on(&self, conn: ConnId) -> Option<MemberId> {
        self.0.peers.links().member_of(conn)
    }

    /// Whether a connection's peer has passed the handshake, and waits for this node to persist the
    /// peer's start counter.
    #[must_use]
    pub fn is_pending(&self, conn: ConnId) -> bool {
        self.0.peers.links().is_pending(conn)
    }

    /// True when the node has halted.
    #[must_use]
    pub fn is_halted(&self) -> bool {
        self.0.halted
    }

    /// The node's unfinished work.
    #[doc(hidden)]
    #[must_use]
    pub fn outstanding(&self) -> Outstanding {
        let (node, mut outstanding) = (self.0, Outstanding::default());
        let all = &mut outstanding;
        all.add("comparisons", node.comparisons.pending());
        all.add("doubts about the WAL", node.doubt.iter().count());
        let defects = node.repairs.damaged().chain(node.repairs.diverged());
        let dropped = defects.filter(|id| node.replicas.get(id).is_none());
        all.add("defects of dropped replicas", dropped.count());
        node.wal.count_outstanding(all);
        node.caller.count_outstanding(all);
        node.reads.count_outstanding(all);
        node.replicas.count_outstanding(all);
        node.requests.count_outstanding(all);
        outstanding
    }
}

impl<'a> GroupView<'a> {
    /// The Raft replica.
    #[must_use]
    pub fn raft(&self) -> &'a Raft {
        &self.0.raft
    }

    /// The last index that the store has applied.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.0.applied()
    }

    /// A hash of the applied history. It is equal on all replicas that have applied the same index.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.0.digest()
    }
}

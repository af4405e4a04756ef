//! The cluster version, which is the entry format that all members understand, and its upgrade.
//!
//! 1. Every node supports [`format::AUTOMATIC`], so no leader writes an older entry. A cluster that
//!    an earlier release has stored reaches that format with each group's first entry, for which
//!    the group needs only its own majority.
//! 2. The registry's leader goes further only on request (`caller/finalize.rs`), so that the
//!    members can return to the previous release until then. Every member that is registered or
//!    holds replicas must be connected, and support the new version. The leader then writes an
//!    entry of that version in the registry's group.
//! 3. A member that applies an entry of a greater version adopts it as the cluster version, and
//!    sends the version to all its peers. From then on every leader writes entries of that version,
//!    and members reject peers that do not support that version. Older clients are still admitted.
//! 4. Versions never decrease along a Raft log (`Group::on_lead`), so a restarted member learns the
//!    version from its own store. Each entry is applied by the rules of its own version.
//! 5. A new cluster starts with the greatest version that all initial members announced in their
//!    handshakes. It thus needs no upgrade. (A single stopped member could block an upgrade.) Peer
//!    discovery can abort, so there a member adopts the version only once the cluster exists.
//! 6. Once the registry's leader has decided on an upgrade, it registers no older member. That
//!    member would be assigned replicas, and then be rejected by all its peers.
//!
//! The decision is made once for the whole cluster, for two reasons. If each call checked the
//! members' versions, one dead member could make a new kind of call fail long after an upgrade. If
//! only some members rejected older peers, a shard could lose its majority unnoticed.
//!
//! # Limits
//!
//! Only entries record the version. If all initial members crash before the first entry, the
//! cluster cannot be distinguished from one that an earlier release created, and needs a
//! finalization too.
//!
//! A bootstrap from a fixed list cannot abort, so its version applies as soon as one member has met
//! all others. A member that is rolled back after that is refused, as in any new cluster.

use alloc::vec::Vec;

use super::Cluster;
use crate::format;
use crate::ids::MemberId;
use crate::io::Output;
use crate::node::peers::Peers;
use crate::node::replicas::Replicas;
use crate::registry::genesis::Genesis;
use crate::shard::PAYLOAD_VERSION;
use crate::store::StoreState;
use crate::wire::message::Message;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Versions {
    /// The version of entries that all members understand, as far as this node knows. It does not
    /// start at `floor`: a new client would then assume that the cluster awaits a finalization.
    cluster: u8,
    /// The newest version with which this node creates a cluster.
    initial_max: u8,
    /// The oldest version that this node writes (rule 1). Only tests lower it.
    floor: u8,
}

impl Versions {
    /// Recovers the cluster version from the stored states of the groups.
    pub(super) fn of(store: &[StoreState]) -> Self {
        Self {
            cluster: store.iter().map(|state| state.version).max().unwrap_or(format::BASE),
            initial_max: PAYLOAD_VERSION,
            floor: format::AUTOMATIC,
        }
    }
}

impl Cluster {
    /// The cluster version, as far as this node knows it.
    pub(in crate::node) fn version(&self) -> u8 {
        self.versions.cluster
    }

    /// The version of the entries that this node writes in the groups that it leads.
    pub(in crate::node) fn entry_version(&self) -> u8 {
        self.versions.cluster.max(self.versions.floor)
    }

    /// See [`Node::limit_format`](crate::Node::limit_format).
    pub(in crate::node) fn limit_format(&mut self, format: u8) {
        self.versions.floor = format.min(format::AUTOMATIC);
    }

    /// Adopts a greater version that this node supports, and returns whether it did.
    pub(in crate::node) fn raise_version(&mut self, version: u8, peers: &Peers) -> bool {
        let supported = peers.version_of(self.me);
        let is_new = version > self.versions.cluster && format::is_known(version, supported);
        if is_new {
            self.versions.cluster = version;
        }
        is_new
    }

    /// Whether the version may stay as it is until a finalization. After a restart, the Raft logs
    /// may hold a finalization that the store has not applied yet.
    pub(in crate::node) fn awaits_finalization(&self, replicas: &Replicas) -> bool {
        let Versions { cluster, floor, .. } = self.versions;
        cluster >= floor && replicas.values().all(|group| group.logged_version() <= cluster)
    }

    /// See [`View::is_finalization_due`](crate::node::View::is_finalization_due).
    pub(in crate::node) fn is_finalization_due(&self) -> bool {
        let Versions { cluster, floor, initial_max } = self.versions;
        (floor..initial_max).contains(&cluster)
    }

    /// False until this member of a new cluster has the first entry, which alone records the
    /// version. A clean shutdown waits for that entry.
    pub(in crate::node) fn is_version_logged(&self, replicas: &Replicas) -> bool {
        let Versions { cluster, floor, .. } = self.versions;
        let logged = replicas.values().map(|group| group.logged_version()).max();
        cluster <= floor || logged.is_none_or(|logged| logged > format::BASE)
    }

    /// See [`Node::bootstrap_with_previous_format`](crate::Node::bootstrap_with_previous_format).
    pub(in crate::node) fn bootstrap_with_previous_format(&mut self) {
        self.versions.initial_max = format::AUTOMATIC;
    }

    /// The version that all initial members support (rule 5). It counts only when this member is
    /// about to store the genesis. Later, the members may have been upgraded with their data.
    pub(in crate::node) fn initial_version(&self, genesis: &Genesis, peers: &Peers) -> u8 {
        let others = genesis.members.iter().filter(|founder| founder.id != self.me);
        let formats = others.map(|other| {
            let peer = peers.handshake_of(other.id);
            peer.map_or(format::BASE, |peer| u8::try_from(peer.version).unwrap_or(u8::MAX))
        });
        formats.fold(peers.version_of(self.me).min(self.versions.initial_max), u8::min)
    }

    /// Sends the cluster version to a node. An older client receives the newest version that it
    /// supports.
    pub(in crate::node) fn send_version(
        &self,
        to: MemberId,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        let version = self.versions.cluster.min(peers.version_of(to));
        if version > format::BASE && !self.me.is_client() {
            peers.send(to, Message::Version(version), out);
        }
    }

    /// The registered members that lack `format`, or to which this node has no link.
    pub(in crate::node) fn members_without(
        &self,
        format: u8,
        peers: &Peers,
    ) -> impl Iterator<Item = MemberId> {
        let members = self.registered().into_iter().map(|member| member.id);
        members.filter(move |member| peers.version_of(*member) < format)
    }

    /// A registered member that is known to lack `format`.
    pub(in crate::node) fn older_member(&self, format: u8, peers: &Peers) -> Option<MemberId> {
        self.members_without(format, peers).find(|&member| peers.is_reached(member))
    }

    #[cfg(test)]
    pub(in crate::node) fn set_version(&mut self, version: u8) {
        self.versions.cluster = version;
    }
}

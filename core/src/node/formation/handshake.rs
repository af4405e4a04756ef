//! The side of a handshake that depends on the cluster: what this node presents, which peers it
//! needs, and what it learns from them.

use alloc::string::String;
use alloc::vec::Vec;

use super::{Context, Formation, Milestone};
use crate::ids::{Boot, ClusterId, ConnId, MemberId};
use crate::io::Dial;
use crate::node::cluster::Cluster;
use crate::node::link::{Accepted, Handshake, common_version};
use crate::node::peers::OwnSide;
use crate::ordered::OrdMap;
use crate::registry::genesis::{Genesis, agreement, discovery_agreement};
use crate::wire::message::{Identity, Message, VERSION_MIN, Welcome};

impl Formation {
    /// See [`Node::expect_cluster`](crate::Node::expect_cluster).
    pub(in crate::node) fn expect_cluster(&mut self, cluster: ClusterId) {
        self.expected_cluster = Some(cluster);
    }

    pub(in crate::node) fn on_connected(
        &self,
        cx: &mut Context<'_>,
        conn: ConnId,
        dial: Option<Dial>,
    ) {
        let me = self.identity(cx);
        cx.peers.on_connected(cx.now, (conn, dial), &me, cx.out);
    }

    /// Validates a message of a handshake.
    pub(in crate::node) fn check_handshake(
        &self,
        cx: &mut Context<'_>,
        conn: ConnId,
        message: &Message,
    ) -> Option<Handshake> {
        let me = self.identity(cx);
        let members = known_members(cx);
        let held = self.proposal();
        let version = u16::from(cx.cluster.version());
        cx.peers.on_handshake(conn, message, OwnSide { me: &me, members: &members, version, held })
    }

    /// Whether this node has a use for a valid peer yet. Any other reconnects later.
    pub(in crate::node) fn needs(&self, cluster: &Cluster, accepted: &Accepted) -> bool {
        let Accepted { peer, welcome, .. } = accepted;
        if peer.member.is_client() && !self.may_send_genesis(cluster) {
            return false;
        }
        // A joining member first needs the genesis, from the peer or through peer discovery.
        let lacks_genesis = cluster.me().is_joiner() && cluster.genesis().is_none();
        let is_discovering = self.discovery.is_some()
            && (peer.agreement != 0 || peer.cluster.is_some())
            && !peer.member.is_client();
        !lacks_genesis || is_discovering || welcome.as_ref().is_some_and(|it| it.genesis.is_some())
    }

    /// Admits a peer. Its link comes up once its start is durable.
    pub(in crate::node) fn admit(
        &mut self,
        cx: &mut Context<'_>,
        (conn, message): (ConnId, &Message),
        Accepted { peer, new_boot, welcome }: Accepted,
    ) -> Option<Milestone> {
        let version = match (message, &welcome) {
            (Message::Hello(hello), _) => common_version(hello),
            (_, Some(welcome)) => welcome.version,
            (_, None) => VERSION_MIN,
        };
        let is_listed = cx.cluster.listed(peer.member).is_some();
        cx.peers.note_admitted((&peer, version), new_boot, is_listed, cx.wal);
        if peer.member.is_founder() && cx.peers.me().is_founder() {
            self.fixed.on_birth(peer.member, peer.birth, peer.cluster);
            if cx.cluster.genesis().is_none() {
                cx.peers.note_start(peer.member, peer.boot);
            }
        }
        let mut milestone = None;
        // The accepting side still has to send its `Welcome`.
        let response = if let Message::Hello(_) = message {
            let lacks_genesis = peer.member.is_client() || peer.cluster.is_none();
            let genesis = if lacks_genesis { self.shared_genesis(cx) } else { None };
            Some(Welcome { version, who: self.identity(cx), genesis })
        } else {
            cx.peers.identify(cx.now, conn, peer.member);
            self.note_found_at(cx, conn, peer.member);
            milestone = self.on_welcome(cx, peer.member, welcome.and_then(|it| it.genesis));
            None
        };
        cx.peers.hold_link(conn, (&peer, version), response, cx.wal);
        milestone
    }

    fn on_welcome(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        genesis: Option<Genesis>,
    ) -> Option<Milestone> {
        let genesis = genesis.filter(|_| cx.cluster.genesis().is_none())?;
        if cx.config.client {
            cx.peers.dial_founders(cx.now, &genesis);
            cx.cluster.set_genesis(genesis);
            Some(Milestone::Welcomed)
        } else if cx.peers.me().is_joiner() {
            self.on_genesis(cx, from, genesis)
        } else {
            None
        }
    }

    /// Whether the cluster exists, and this member has durably recorded that it belongs to it.
    /// A member that still awaits former peers admits no client and no new member.
    fn may_send_genesis(&self, cluster: &Cluster) -> bool {
        cluster.is_bootstrapped() && self.joined_at.is_none() && !self.awaits_former_peers()
    }

    /// The genesis, once the cluster exists, with the members' currently known addresses.
    pub(super) fn shared_genesis(&self, cx: &Context<'_>) -> Option<Genesis> {
        let mut genesis =
            cx.cluster.genesis().filter(|_| self.may_send_genesis(cx.cluster))?.clone();
        for founder in &mut genesis.members {
            if let Some(address) = cx.peers.address_of(founder.id) {
                founder.address = address;
            }
        }
        Some(genesis)
    }

    pub(in crate::node) fn identity(&self, cx: &Context<'_>) -> Identity {
        let shards = cx.cluster.shards();
        let client = cx.config.client;
        let replication = cx.config.replication;
        let cluster = &cx.config.cluster;
        Identity {
            cluster_name: cluster.clone(),
            cluster: cx.cluster.genesis().map(|genesis| genesis.cluster).or(self.expected_cluster),
            member: cx.peers.me(),
            name: cx.config.name.clone(),
            boot: if client { Boot(0) } else { self.own.boot },
            earlier: if client { Vec::new() } else { self.own.earlier.clone() },
            birth: if client { 0 } else { self.own.birth },
            agreement: if client {
                0
            } else if cx.peers.me().is_joiner() {
                let expect = cx.config.expect.filter(|_| self.discovery.is_some());
                expect.map_or(0, |expect| {
                    discovery_agreement(cluster, expect.into(), shards, replication)
                })
            } else {
                agreement(cluster, &founders(cx), shards, cx.cluster.replicas_under(None))
            },
            ring: crate::ring::parameters(),
        }
    }
}

fn known_members(cx: &Context<'_>) -> OrdMap<MemberId, (String, Option<u64>)> {
    let births = cx.cluster.genesis().map(|genesis| &genesis.members);
    let birth = |id: &MemberId| {
        let listed = cx.cluster.listed(*id);
        let founder = births.and_then(|founders| founders.iter().find(|f| f.id == *id));
        listed.map(|listed| listed.birth).or_else(|| founder.map(|founder| founder.birth))
    };
    // Include the initial members, because an initial member that was removed while it was down
    // may register again.
    let founders = births.into_iter().flatten().map(|f| (f.id, (f.name.clone(), Some(f.birth))));
    let known =
        cx.peers.addresses().iter().map(|(&id, (name, _))| (id, (name.clone(), birth(&id))));
    founders.chain(known).collect()
}

/// The initial members. Handshakes compare a hash of this list, so it omits later members.
fn founders(cx: &Context<'_>) -> OrdMap<MemberId, (String, Option<u64>)> {
    match cx.cluster.genesis() {
        Some(genesis) => {
            let all = genesis.members.iter();
            all.map(|f| (f.id, (f.name.clone(), Some(f.birth)))).collect()
        }
        None => known_members(cx),
    }
}

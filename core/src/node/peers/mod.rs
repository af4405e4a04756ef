//! This node among the others: who they are, which of them are connected, and what they understand.
//!
//! | file | what it does |
//! |---|---|
//! | `links.rs` | dials, and the changes of connections |
//! | `members.rs` | reports of disks and health, and the policies' view of the members |
//! | `starts.rs` | tracks the start in which each peer was last admitted |
//! | `tunnels.rs` | connections between clients and members that run through a gateway |

mod links;
mod members;
mod starts;
mod tunnels;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use self::members::Reports;
pub(super) use self::members::{Members, has_majority};
use self::starts::Starts;
pub(super) use self::tunnels::TunnelEvent;
use self::tunnels::Tunnels;
use super::link::{Handshake, HandshakeState, Links};
use super::wal::Wal;
use crate::event::Event;
use crate::format;
use crate::ids::{Boot, ConnId, MemberId};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::registry::Table;
use crate::registry::genesis::Genesis;
use crate::shard::PAYLOAD_VERSION;
use crate::time::Instant;
use crate::wal::Recovered;
use crate::wire::message::{Identity, Message, Welcome};
use crate::wire::tunnel::Tunneled;

/// The members and clients that this node knows, and its connections to them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Peers {
    me: MemberId,
    /// The newest format that this node supports.
    own_version: u8,
    /// Members by id: name and address. An address is empty if it is unknown.
    members: OrdMap<MemberId, (String, String)>,
    /// Connected members, with the identity that each presented in its handshake.
    connected: OrdMap<MemberId, ConnectedPeer>,
    starts: Starts,
    reports: Reports,
    links: Links,
    tunnels: Tunnels,
    /// Messages that this node has sent to itself.
    local: VecDeque<Message>,
    faults: u64,
}

/// Sending.
impl Peers {
    pub(super) fn new(
        me: MemberId,
        members: OrdMap<MemberId, (String, String)>,
        links: Links,
        recovered: &Recovered,
    ) -> Self {
        Self {
            me,
            own_version: PAYLOAD_VERSION,
            members,
            connected: OrdMap::new(),
            starts: Starts::of(recovered),
            reports: Reports::default(),
            links,
            tunnels: Tunnels::default(),
            local: VecDeque::new(),
            faults: 0,
        }
    }

    pub(super) fn me(&self) -> MemberId {
        self.me
    }

    /// Sends a message to a member or client, or drops it if there is no link. A message to this
    /// node itself waits for [`Peers::pop_local`].
    pub(super) fn send(&mut self, to: MemberId, message: Message, out: &mut Vec<Output>) {
        if to == self.me {
            self.local.push_back(message);
        } else if let Some(conn) = self.links.conn_of(to) {
            out.push(Output::Send { conn, message });
        }
    }

    pub(super) fn ping(&mut self, now: Instant, conn: ConnId, out: &mut Vec<Output>) {
        self.links.on_pinged(now, conn);
        out.push(Output::Send { conn, message: Message::Ping });
    }

    pub(super) fn has_local(&self) -> bool {
        !self.local.is_empty()
    }

    pub(super) fn pop_local(&mut self) -> Option<Message> {
        self.local.pop_front()
    }

    /// Counts and reports a peer's violation of the protocol.
    pub(super) fn report_fault(
        &mut self,
        member: Option<MemberId>,
        what: &'static str,
        out: &mut Vec<Output>,
    ) {
        self.faults += 1;
        let address = member.and_then(|member| self.address_of(member));
        out.push(Output::Event(Event::PeerFault { member, address, what }));
    }

    pub(super) fn faults(&self) -> u64 {
        self.faults
    }

    pub(super) fn check(&self) {
        self.links.check();
        self.tunnels.check();
    }
}

/// Connections and versions.
impl Peers {
    pub(super) fn links(&self) -> &Links {
        &self.links
    }

    pub(super) fn tunnels(&self) -> &Tunnels {
        &self.tunnels
    }

    /// Handles a tunnel's message that arrived on a real connection.
    pub(super) fn on_tunnel_message(
        &mut self,
        (conn, channel): (ConnId, u64),
        item: Tunneled,
        out: &mut Vec<Output>,
    ) -> Option<TunnelEvent> {
        self.tunnels.on_message((conn, channel), item, (self.me, &mut self.links), out)
    }

    /// Validates a message of a handshake.
    pub(super) fn on_handshake(
        &mut self,
        conn: ConnId,
        message: &Message,
        OwnSide { me, members, version, held }: OwnSide<'_>,
    ) -> Option<Handshake> {
        let (boots, former) = (self.starts.boots(), self.starts.former());
        let admission = HandshakeState { me, members, boots, former, version, held };
        self.links.on_handshake(conn, message, &admission)
    }

    /// Whether this node has a link to a peer. It has none to itself.
    pub(super) fn is_linked(&self, peer: MemberId) -> bool {
        self.links.conn_of(peer).is_some()
    }

    /// Whether a member is this node, or has a link to it.
    pub(super) fn is_reached(&self, member: MemberId) -> bool {
        member == self.me || self.is_linked(member)
    }

    pub(super) fn connected_members(&self) -> Vec<MemberId> {
        // Clients have the highest ids.
        self.links.connected().take_while(|member| !member.is_client()).collect()
    }

    /// Dials the members with higher ids at once, and those with lower ids after `delay`.
    pub(super) fn dial_members(&mut self, now: Instant, delay: Duration) {
        let others = self.members.iter().filter(|(id, _)| **id != self.me);
        for (&id, (_, address)) in others.filter(|(_, (_, address))| !address.is_empty()) {
            let at = if id > self.me { now } else { now + delay };
            self.links.add_target(at, Some(id), address.clone());
        }
    }

    /// See [`Node::limit_format`](super::Node::limit_format).
    pub(super) fn limit_format(&mut self, format: u8) {
        self.own_version = format.min(PAYLOAD_VERSION);
        if format < format::PREVIOUS {
            self.links.admit_version(format);
        }
    }

    /// The newest format that a node is known to understand.
    pub(super) fn version_of(&self, member: MemberId) -> u8 {
        if member == self.me {
            return self.own_version;
        }
        let speaks = self.links.speaks_of(member).unwrap_or(u16::from(format::BASE));
        u8::try_from(speaks).unwrap_or(u8::MAX).min(PAYLOAD_VERSION)
    }

    /// Whether a peer can decode the messages of a version, and so can any gateway on the way.
    pub(super) fn decodes(&self, peer: MemberId, version: u8) -> bool {
        let carrier = self.links.conn_of(peer).and_then(|conn| self.tunnels.carrier(conn));
        let gateway = carrier.and_then(|conn| self.links.member_of(conn));
        self.version_of(peer) >= version && gateway.is_none_or(|it| self.version_of(it) >= version)
    }
}

/// Names and addresses.
impl Peers {
    /// The known members by id, each with its name and address.
    pub(super) fn addresses(&self) -> &OrdMap<MemberId, (String, String)> {
        &self.members
    }

    pub(super) fn name_of(&self, member: MemberId) -> Option<&String> {
        self.members.get(&member).map(|(name, _)| name)
    }

    pub(super) fn address_of(&self, member: MemberId) -> Option<String> {
        let known = self.members.get(&member).map(|(_, address)| address.clone());
        known.filter(|address| !address.is_empty())
    }

    /// The identity in a member's last handshake. It is forgotten some time after its link.
    pub(super) fn handshake_of(&self, member: MemberId) -> Option<&ConnectedPeer> {
        self.connected.get(&member)
    }

    #[cfg(test)]
    pub(super) fn handshakes(&self) -> usize {
        self.connected.len()
    }

    /// Notes the identity and the start of a peer whose handshake has succeeded. `new_boot` is a
    /// start that must be persisted.
    pub(super) fn note_admitted(
        &mut self,
        (peer, version): (&Identity, u16),
        new_boot: Option<Boot>,
        is_registered: bool,
        wal: &mut Wal,
    ) {
        // Keep the identity even of a registered member: it may be removed while the link is up,
        // and then register again.
        if !peer.member.is_client() {
            let (name, birth, boot) = (peer.name.clone(), peer.birth, peer.boot);
            self.connected.insert(peer.member, ConnectedPeer { name, birth, boot, version });
        }
        // An unregistered member has acknowledged nothing, so its start is not persisted yet. It
        // may be assigned replicas during that start, though.
        if peer.member.is_joiner() && !is_registered {
            self.starts.note(peer.member, peer.boot);
        }
        // A client persists nothing. A rollback of a peer's disk cannot break any guarantee that a
        // client gives.
        if let Some(boot) = new_boot.filter(|_| !self.me.is_client()) {
            self.starts.note(peer.member, boot);
            self.starts.persist(peer.member, wal);
        }
    }

    /// Holds back an admitted peer's link until its start is durable. A client has none to persist.
    pub(super) fn hold_link(
        &mut self,
        conn: ConnId,
        (peer, version): (&Identity, u16),
        response: Option<Welcome>,
        wal: &Wal,
    ) {
        let seq = if peer.member.is_client() { wal.stored() } else { self.starts.persisted_at() };
        self.links.hold(conn, (peer.member, peer.boot, version), seq, response);
    }

    /// Notes a member's start in memory, until [`Peers::persist_starts`].
    pub(super) fn note_start(&mut self, member: MemberId, boot: Boot) {
        self.starts.note(member, boot);
    }

    pub(super) fn persist_starts(&mut self, wal: &mut Wal) {
        self.starts.persist_all(wal);
    }

    /// The start in which each member was last admitted.
    pub(super) fn starts(&self) -> &OrdMap<MemberId, Boot> {
        self.starts.boots()
    }

    /// On a client, adopts the initial members and dials them.
    pub(super) fn dial_founders(&mut self, now: Instant, genesis: &Genesis) {
        for founder in &genesis.members {
            if !founder.address.is_empty() {
                self.links.add_target(now, Some(founder.id), founder.address.clone());
            }
            self.members.insert(founder.id, (founder.name.clone(), founder.address.clone()));
        }
    }

    /// On a member, adopts the initial members, and persists the starts of the connected ones. This
    /// member may be assigned replicas, so it must be able to reject an initial member that returns
    /// on an older copy of its data directory.
    pub(super) fn adopt_founders(&mut self, genesis: &Genesis, wal: &mut Wal) {
        for founder in &genesis.members {
            self.members.insert(founder.id, (founder.name.clone(), founder.address.clone()));
            // Compare births (data directory ids), because a node with another data directory may
            // have used the same id.
            let peer = self.connected.get(&founder.id).filter(|peer| peer.birth == founder.birth);
            if let Some(peer) = peer {
                self.starts.note(founder.id, peer.boot);
            }
            self.starts.persist(founder.id, wal);
        }
    }

    /// Prepares to accept a proposed genesis. From then on this member relies on the durable state
    /// of the listed members, especially the proposer's, so it must detect a rollback of that
    /// state. The start of a disconnected member is taken from its next handshake.
    pub(super) fn rely_on_founders(&mut self, genesis: &Genesis, wal: &mut Wal) {
        for founder in &genesis.members {
            if let Some(conn) = self.links.conn_of(founder.id) {
                self.starts.note(founder.id, self.links.boot_of(conn));
                self.starts.persist(founder.id, wal);
            } else {
                self.starts.forget(founder.id);
            }
        }
    }

    /// Updates names, addresses and dials from a new table. Returns whether it has a new member.
    pub(super) fn adopt_table(
        &mut self,
        now: Instant,
        (before, table): (Option<&Table>, &Table),
        genesis: Option<&Genesis>,
        wal: &mut Wal,
    ) -> bool {
        let listed_before = before.iter().flat_map(|table| &table.members);
        for member in listed_before.filter(|member| table.member(member.id).is_none()) {
            // Keep dialling removed initial members, whose addresses are in the genesis. Otherwise
            // a removed member that waits to be dialled could neither register again nor learn of
            // its removal.
            if genesis.is_none_or(|genesis| genesis.founder(member.id).is_none()) {
                self.members.remove(&member.id);
                self.links.readdress(now, member.id, None);
            }
        }
        self.starts.note_former(before, table);
        let mut has_new_member = false;
        for member in &table.members {
            let known = self.members.get(&member.id).map(|(_, address)| address);
            if known.is_some_and(|known| !known.is_empty() && member.address.is_empty()) {
                continue; // Only this node's configuration has the initial member's address.
            }
            let is_new = known.is_none();
            self.members.insert(member.id, (member.name.clone(), member.address.clone()));
            self.links.readdress(now, member.id, Some(&member.address));
            has_new_member |= is_new;
            if is_new && !self.me.is_client() {
                self.starts.persist(member.id, wal);
            }
        }
        has_new_member
    }

    /// Forgets the identities and starts of members that are neither registered nor connected.
    /// Otherwise a peer that keeps returning with a new data directory would fill memory and the
    /// WAL checkpoints. No group relies on the acknowledgements of these members.
    pub(super) fn forget_strangers(&mut self, genesis: Option<&Genesis>, table: Option<&Table>) {
        self.connected.retain(|&id, _| self.links.has_conn(id));
        let Some(table) = table else { return };
        let is_founder = |id| genesis.is_some_and(|genesis| genesis.founder(id).is_some());
        let is_known = |id| table.member(id).is_some() || is_founder(id);
        self.starts.retain(|id| is_known(id) || self.links.has_conn(id));
    }
}

/// The fields of a [`HandshakeState`] that depend on the cluster.
pub(super) struct OwnSide<'a> {
    pub(super) me: &'a Identity,
    pub(super) members: &'a OrdMap<MemberId, (String, Option<u64>)>,
    pub(super) version: u16,
    pub(super) held: Option<&'a Genesis>,
}

/// The identity that a connected member presented in its handshake.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ConnectedPeer {
    pub(super) name: String,
    pub(super) birth: u64,
    /// The member's current start.
    boot: Boot,
    /// The protocol version of its last handshake.
    pub(super) version: u16,
}

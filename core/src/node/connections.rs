//! Connections, handshakes and the fixed-list bootstrap.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::Node;
use super::caller::Caller;
use super::link::{Accepted, DuplicateCheck, GatewayCheck, Handshake, common_version};
use super::peers::{ConnectedPeer, OwnSide, TunnelEvent};
use crate::bootstrap::discovery::Discovery;
use crate::bootstrap::fixed::Step;
use crate::bounded::MEMBERS_MAX;
use crate::error::Refused;
use crate::event::{Event, Halt};
use crate::ids::{Boot, ConnId, MemberId};
use crate::io::{Dial, Output};
use crate::ordered::OrdMap;
use crate::registry::genesis::{Genesis, agreement, discovery_agreement};
use crate::registry::{Standing, is_called};
use crate::time::{Instant, Now};
use crate::wal::record::Record;
use crate::wire::message::{
    Founding as BootstrapReport, Identity, MemberStatus, Message, Refusal, Welcome,
};
use crate::wire::tunnel::Tunneled;

/// Maximum number of addresses to dial: twice the maximum number of members.
const TARGETS_MAX: usize = 2 * MEMBERS_MAX;

impl Node {
    pub(super) fn on_connected(&mut self, now: Instant, conn: ConnId, dial: Option<Dial>) {
        if self.wal.is_starting() || (self.config.client && dial.is_none()) {
            self.outputs.0.push(Output::Disconnect { conn });
            return;
        }
        let shards = self.shards_to_offer(dial);
        let me = self.identity(shards);
        self.peers.links_mut().on_connected(now, conn, dial, &me, &mut self.outputs.0);
    }

    pub(super) fn on_disconnected(&mut self, now: Instant, conn: ConnId) {
        self.close_tunnels_on(now, conn);
        self.requests.on_conn_lost(now, conn);
        if let Some(member) = self.peers.links_mut().drop_conn(now, conn) {
            self.caller.on_disconnected(now, member);
            self.suspect_peer_data_loss(now, member);
            self.with_reads(now, |reads, cx| reads.on_disconnected(cx, member));
            self.lose_leader(now, member);
            self.miss_link(now, member);
            if let Some(discovery) = &mut self.discovery {
                discovery.on_lost(member);
            }
            self.ready_due = true;
            let address = self.peers.address_of(member);
            self.event(Event::PeerDisconnected { member, address });
        }
    }

    /// On a client, opens a tunnel through its gateway for a dial of `member`.
    pub(super) fn open_tunnel(&mut self, now: Instant, (dial, member): (Dial, MemberId)) {
        let gateway =
            self.peers.links().gateway().expect("tunnels are dialled only through a gateway");
        let conn = self.peers.tunnels_mut().open(gateway, member);
        self.on_connected(now, conn, Some(dial));
    }

    /// On each tick of a client, pings its gateway, or leaves a gateway that is slow or isolated.
    pub(super) fn check_gateway(&mut self, now: Instant) {
        match self.peers.links_mut().check_gateway(now, self.is_ready) {
            Some(GatewayCheck::Ping(conn)) => self.peers.ping(now, conn, &mut self.outputs.0),
            Some(GatewayCheck::Leave(conn)) => {
                let member = self.peers.links().member_of(conn).expect("the gateway's link is up");
                self.on_disconnected(now, conn);
                self.outputs.0.push(Output::Disconnect { conn });
                self.peers.links_mut().avoid(now, member);
            }
            None => {}
        }
    }

    /// Handles a tunnel's message that arrived on a real connection.
    pub(super) fn on_tunnel_message(
        &mut self,
        now: Instant,
        conn: ConnId,
        channel: u64,
        item: Tunneled,
    ) {
        match self.peers.on_tunnel_message((conn, channel), item, &mut self.outputs.0) {
            None => {}
            Some(TunnelEvent::Opened { conn, hello }) => {
                self.on_connected(now, conn, None);
                self.on_handshake(now, conn, &Message::Hello(hello));
            }
            Some(TunnelEvent::Received { conn, message }) => self.on_message(now, conn, *message),
            Some(TunnelEvent::Sent { conn }) => {
                self.with_reads(now, |reads, cx| reads.on_sent(cx, conn))
            }
            Some(TunnelEvent::Closed { conn, response }) => {
                self.on_disconnected(now, conn);
                self.outputs.0.extend(response);
            }
            Some(TunnelEvent::Invalid { from }) => {
                self.peer_fault(Some(from), "opened an invalid tunnel")
            }
        }
    }

    /// Ends the tunnels on a real connection that has closed.
    fn close_tunnels_on(&mut self, now: Instant, conn: ConnId) {
        while let Some(end) = self.peers.tunnels_mut().close_next_on(conn, &mut self.outputs.0) {
            self.on_disconnected(now, end);
        }
    }

    /// Adds seed addresses to dial. They belong to members of this node's cluster, or of the
    /// cluster that it is to join.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for an invalid address, and [`Refused::Full`] if there are too many.
    /// Nothing was changed.
    pub fn join(&mut self, now: Now, addresses: &[String]) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        let is_address =
            |address: &String| !address.is_empty() && super::bootstrap::is_address(address);
        if !addresses.iter().all(is_address) {
            return Err(Refused::Invalid { what: "a malformed or overlong member address" });
        }
        if self.peers.links().targets() + addresses.len() > TARGETS_MAX {
            let limit = crate::ids::len_u64(TARGETS_MAX);
            return Err(Refused::Full { what: "the list of addresses to dial", limit });
        }
        for address in addresses {
            self.peers.links_mut().add_target(now.instant, None, address.clone());
        }
        Ok(())
    }

    /// Pings idle links and closes those that stay silent. A network can lose a connection without
    /// notifying either end.
    pub(super) fn keep_alive(&mut self, now: Instant) {
        for (conn, is_broken) in self.peers.links_mut().idle(now, self.config.timers.election_max) {
            if is_broken {
                self.on_disconnected(now, conn);
                self.outputs.0.push(Output::Disconnect { conn });
            } else {
                self.peers.ping(now, conn, &mut self.outputs.0);
            }
        }
    }

    /// Limits this node to one dial per address at a time. By default, a client without a link
    /// dials a seed again while a slow dial continues.
    pub fn dial_one_at_a_time(&mut self) {
        self.peers.links_mut().overlaps_dials = false;
    }

    pub(super) fn on_progress(&mut self, now: Instant, conn: ConnId) {
        if let Some(message) = self.peers.links_mut().on_progress(now, conn) {
            self.outputs.0.push(Output::Send { conn, message });
        }
    }

    pub(super) fn on_handshake(&mut self, now: Instant, conn: ConnId, message: &Message) {
        let me = self.identity(self.cluster.shards());
        let members = self.known_members();
        let held = self.discovery.as_ref().and_then(Discovery::written);
        let version = u16::from(self.cluster.version());
        let own = OwnSide { me: &me, members: &members, version, held };
        match self.peers.on_handshake(conn, message, own) {
            None => {}
            Some(Handshake::Refused { peer, reason }) => {
                let by_us = !matches!(message, Message::Refuse(_));
                self.on_refused(now, conn, peer, reason, by_us);
            }
            Some(Handshake::Accepted(accepted)) => {
                let Accepted { peer, new_boot, welcome } = *accepted;
                if !self.passes_duplicate_check(now, conn, peer.member, peer.boot) {
                    return;
                }
                // Disconnect a client that arrives before the cluster exists. It reconnects later.
                if peer.member.is_client() && !self.may_send_genesis() {
                    self.peers.links_mut().drop_conn(now, conn);
                    self.outputs.0.push(Output::Disconnect { conn });
                    return;
                }
                // A joining member first needs the genesis. Until it has one, it closes each
                // connection that neither provides the genesis nor serves peer discovery.
                let is_unborn = self.me.is_joiner() && self.cluster.genesis().is_none();
                let is_discovering = self.discovery.is_some()
                    && (peer.agreement != 0 || peer.cluster.is_some())
                    && !peer.member.is_client();
                if is_unborn
                    && !is_discovering
                    && welcome.as_ref().is_none_or(|welcome| welcome.genesis.is_none())
                {
                    self.peers.links_mut().drop_conn(now, conn);
                    self.outputs.0.push(Output::Disconnect { conn });
                    return;
                }
                let version = match (message, &welcome) {
                    (Message::Hello(hello), _) => common_version(hello),
                    (_, Some(welcome)) => welcome.version,
                    (_, None) => 1,
                };
                let is_listed = self.cluster.listed(peer.member).is_some();
                if !peer.member.is_client() {
                    let (name, birth, boot) = (peer.name.clone(), peer.birth, peer.boot);
                    let connected_peer = ConnectedPeer { name, birth, boot, version };
                    self.peers.note_handshake(peer.member, connected_peer);
                }
                if peer.member.is_joiner() && !is_listed {
                    // An unregistered member has acknowledged nothing, so its start (the identity
                    // of its current process run) is not persisted yet. Keep the start in memory,
                    // because the member may be assigned replicas during that run.
                    self.peers.starts_mut().note(peer.member, peer.boot);
                }
                // A client persists nothing. A rollback of a peer's disk cannot break any guarantee
                // that a client gives.
                if let Some(boot) = new_boot.filter(|_| !self.config.client) {
                    self.peers.starts_mut().note(peer.member, boot);
                    self.peers.starts_mut().persist(peer.member, &mut self.wal);
                }
                if peer.member.is_founder() && self.me.is_founder() {
                    self.bootstrap.on_birth(peer.member, peer.birth, peer.cluster);
                    if self.cluster.genesis().is_none() {
                        self.peers.starts_mut().note(peer.member, peer.boot);
                    }
                }
                // The accepting side still has to send its `Welcome`.
                let answer = if let Message::Hello(_) = message {
                    let wants = peer.member.is_client() || peer.cluster.is_none();
                    let genesis = if wants { self.known_genesis() } else { None };
                    Some(Welcome { version, who: me.clone(), genesis })
                } else {
                    self.peers.links_mut().identify(now, conn, peer.member);
                    self.note_found_at(conn, peer.member);
                    let genesis = welcome.and_then(|welcome| welcome.genesis);
                    if self.config.client {
                        self.learn_genesis(now, genesis);
                    } else if self.me.is_joiner() {
                        self.join_cluster(now, peer.member, genesis);
                    }
                    None
                };
                // A client has no start to persist.
                let is_client = peer.member.is_client();
                let seq =
                    if is_client { self.wal.stored() } else { self.peers.starts().persisted_at() };
                self.peers.links_mut().hold(conn, (peer.member, peer.boot, version), seq, answer);
                self.open_ready_links(now);
            }
        }
    }

    /// Whether this start (process run) of a member may connect, which requires that no other start
    /// of that member is connected and responsive. See [`DuplicateCheck`].
    fn passes_duplicate_check(
        &mut self,
        now: Instant,
        conn: ConnId,
        peer: MemberId,
        boot: Boot,
    ) -> bool {
        match self.peers.links_mut().check_duplicate(now, peer, boot) {
            DuplicateCheck::Free => return true,
            DuplicateCheck::Won(silent) => {
                self.on_disconnected(now, silent);
                self.outputs.0.push(Output::Disconnect { conn: silent });
                return true;
            }
            DuplicateCheck::Lost => self.on_refused(now, conn, Some(peer), Refusal::Twin, true),
            DuplicateCheck::Open(asked) => {
                if let Some(asked) = asked {
                    self.peers.ping(now, asked, &mut self.outputs.0);
                }
                self.on_disconnected(now, conn);
                self.outputs.0.push(Output::Disconnect { conn });
            }
        }
        false
    }

    /// Brings up each link for which the peer's start counter is now durable.
    pub(super) fn open_ready_links(&mut self, now: Instant) {
        for (conn, member, answer) in self.peers.links_mut().ready(self.wal.stored()) {
            let surplus = self.peers.links_mut().set_up(self.me, conn, member);
            let is_taken = answer.is_none();
            // During peer discovery even a surplus connection gets a `Welcome`, which identifies
            // the member at the dialled address.
            if (surplus != Some(conn) || self.discovery.is_some())
                && let Some(welcome) = answer
            {
                self.outputs
                    .0
                    .push(Output::Send { conn, message: Message::Welcome(Box::new(welcome)) });
            }
            if let Some(surplus) = surplus {
                self.close_tunnels_on(now, surplus);
                self.requests.on_conn_lost(now, surplus);
                self.peers.links_mut().drop_conn(now, surplus);
                self.outputs.0.push(Output::Disconnect { conn: surplus });
            }
            if surplus == Some(conn) {
                continue;
            }
            self.peers.links_mut().adopt_gateway(now, conn);
            // Only a connection that this node dialled proves that the peer has admitted this node.
            if is_taken {
                self.losses.rejected_by.remove(&member);
            }
            if !member.is_client() {
                self.with_led_groups(now, |raft| raft.on_peer_linked(member));
                self.introduce_defects(member);
            }
            self.ready_due = true;
            let address = self.peers.address_of(member);
            self.event(Event::PeerConnected { member, address });
            self.compare_views(now, member);
            self.requests.on_change();
            if self.cluster.is_bootstrapped() || self.config.client {
                self.cluster.send_table_version(member, &mut self.peers, &mut self.outputs.0);
            }
            self.cluster.send_version(member, &mut self.peers, &mut self.outputs.0);
            self.introduce_disk(member);
            if !member.is_client() {
                self.caller.fail_calls_above(self.peers.version_of(member), &mut self.outputs.0);
            }
            self.on_discovery_link(member);
            if member.is_founder() && self.me.is_founder() {
                let report = self.bootstrap.report();
                self.send(member, Message::Founding(report));
                self.advance_bootstrap(now);
            }
            // The accepting side considers the link up as soon as it has sent `Welcome`, so its
            // requests can arrive early.
            for (at, part) in self.peers.links_mut().take_early(conn) {
                self.on_request_message(now, member, conn, Message::Request { at, part });
            }
        }
    }

    pub(super) fn on_refused(
        &mut self,
        now: Instant,
        conn: ConnId,
        peer: Option<MemberId>,
        reason: Refusal,
        by_us: bool,
    ) {
        let dialled = self.peers.links().dialled(conn).map(String::from);
        let address = dialled.or_else(|| self.peers.address_of(peer?));
        if by_us {
            let message = Message::Refuse(reason.clone());
            self.outputs.0.push(Output::Send { conn, message });
        }
        let met_itself = reason == Refusal::Itself;
        if met_itself && !by_us {
            self.note_found_at(conn, self.me);
            // This node has dialled itself. The address may be a host name that later resolves to
            // another member, so keep dialling the address until a registry table supplies other
            // addresses.
            if self.cluster.table().is_some() {
                self.peers.links_mut().on_dialled_itself(conn);
            }
        }
        let offers_again = !by_us
            && reason == Refusal::Agreement
            && self.may_adopt_shards()
            && self.peers.links_mut().note_disagreement(conn);
        self.on_disconnected(now, conn);
        self.outputs.0.push(Output::Disconnect { conn });
        if offers_again {
            return;
        }
        if let (Refusal::Cluster { .. }, Some(address), false) = (&reason, &address, by_us) {
            self.with_caller(now, |caller, cx| {
                caller.on_refused_by_other_cluster(cx, address.clone())
            });
        }
        if !by_us && !self.config.client {
            match &reason {
                Refusal::RolledBack { seen } => self.halt(Halt::RolledBack { seen: *seen }),
                Refusal::Wiped => self.halt(Halt::Wiped),
                Refusal::Agreement if !self.cluster.is_bootstrapped() => self.halt(Halt::Agreement),
                Refusal::Twin if self.is_rejected_for_too_long(now, peer) => self.halt(Halt::Twin),
                Refusal::Agreement
                | Refusal::Version { .. }
                | Refusal::ClusterName { .. }
                | Refusal::Cluster { .. }
                | Refusal::Stranger
                | Refusal::Full
                | Refusal::Twin
                | Refusal::Certificate
                | Refusal::Ring
                | Refusal::Itself => {}
            }
        }
        // All members may share one address list, so a node that dials itself normally reports
        // nothing. The node does report the refusal if another member is expected at that address,
        // except when this node has replaced the expected member.
        let is_other = |name: &String| !is_called(name, &self.config.name);
        let is_anothers =
            peer.filter(|peer| *peer != self.me).is_some_and(|peer| match self.cluster.table() {
                Some(table) => table.member(peer).is_some_and(|member| {
                    member.standing != Standing::Lost && is_other(&member.name)
                }),
                None => self.peers.name_of(peer).is_some_and(is_other),
            });
        if !met_itself || (!by_us && is_anothers) {
            self.event(Event::PeerRefused { member: peer, address, reason, by_us });
        }
    }

    /// Adopts the genesis from the first member that welcomes this client.
    fn learn_genesis(&mut self, now: Instant, genesis: Option<Genesis>) {
        let Some(genesis) = genesis else { return };
        if self.cluster.genesis().is_some() {
            return;
        }
        self.peers.dial_founders(now, &genesis);
        self.cluster.set_genesis(genesis);
        self.come_up();
    }

    /// Adopts and persists the cluster's genesis. A joining member does this before it sends any
    /// request.
    pub(super) fn join_cluster(&mut self, now: Instant, from: MemberId, genesis: Option<Genesis>) {
        let Some(genesis) = genesis.filter(|_| self.cluster.genesis().is_none()) else { return };
        if let Some(discovery) = &mut self.discovery {
            let step = discovery.on_cluster(from, genesis);
            return self.on_discovery_step(now, step);
        }
        self.take_genesis(&genesis);
        self.bootstrap.join(genesis.clone());
        self.cluster.on_bootstrapped();
        self.cluster.set_genesis(genesis);
        self.keep_links(now);
        self.with_caller(now, Caller::route_early);
    }

    /// Persists the genesis of the cluster that this member now belongs to.
    pub(super) fn take_genesis(&mut self, genesis: &Genesis) {
        self.peers.adopt_founders(genesis, &mut self.wal);
        self.wal.append(Record::Genesis(genesis.clone()));
        self.discovery_state.bootstrapped_at = Some(self.wal.append(Record::Founded));
    }

    /// Whether the cluster exists, and this member has durably recorded that it belongs to it.
    fn may_send_genesis(&self) -> bool {
        self.cluster.is_bootstrapped() && self.discovery_state.bootstrapped_at.is_none()
    }

    /// The genesis, once the cluster exists, with the members' currently known addresses.
    pub(super) fn known_genesis(&self) -> Option<Genesis> {
        let mut genesis = self.cluster.genesis().cloned().filter(|_| self.may_send_genesis())?;
        for founder in &mut genesis.members {
            if let Some(address) = self.peers.address_of(founder.id) {
                founder.address = address;
            }
        }
        Some(genesis)
    }

    pub(super) fn identity(&self, shards: u32) -> Identity {
        let client = self.config.client;
        let replication = self.config.replication;
        let cluster = &self.config.cluster;
        Identity {
            cluster_name: cluster.clone(),
            cluster: self.cluster.genesis().map(|genesis| genesis.cluster),
            member: self.me,
            name: self.config.name.clone(),
            boot: if client { Boot(0) } else { self.boot },
            earlier: if client { Vec::new() } else { self.earlier.clone() },
            birth: if client { 0 } else { self.birth },
            agreement: if client {
                0
            } else if self.me.is_joiner() {
                let expect = self.config.expect.filter(|_| self.discovery.is_some());
                expect.map_or(0, |expect| {
                    discovery_agreement(cluster, expect.into(), shards, replication)
                })
            } else {
                agreement(cluster, &self.founders(), shards, self.cluster.replicas_under(None))
            },
            ring: crate::ring::parameters(),
        }
    }

    fn known_members(&self) -> OrdMap<MemberId, (String, Option<u64>)> {
        let births = self.cluster.genesis().map(|genesis| &genesis.members);
        let birth = |id: &MemberId| {
            let listed = self.cluster.listed(*id);
            let founder = births.and_then(|founders| founders.iter().find(|f| f.id == *id));
            listed.map(|listed| listed.birth).or_else(|| founder.map(|founder| founder.birth))
        };
        // Include the initial members, because an initial member that was removed while it was down
        // may register again.
        let founders =
            births.into_iter().flatten().map(|f| (f.id, (f.name.clone(), Some(f.birth))));
        let known =
            self.peers.addresses().iter().map(|(&id, (name, _))| (id, (name.clone(), birth(&id))));
        founders.chain(known).collect()
    }

    /// The initial members. Handshakes compare a hash of this list, so it omits later members.
    fn founders(&self) -> OrdMap<MemberId, (String, Option<u64>)> {
        match self.cluster.genesis() {
            Some(genesis) => {
                let all = genesis.members.iter();
                all.map(|f| (f.id, (f.name.clone(), Some(f.birth)))).collect()
            }
            None => self.known_members(),
        }
    }

    /// Advances the fixed-list bootstrap as far as possible.
    pub(super) fn advance_bootstrap(&mut self, now: Instant) {
        if self.me.is_joiner() {
            return;
        }
        let (shards, replication) = (self.cluster.shards(), self.config.replication);
        let name = self.config.cluster.clone();
        let step = self.bootstrap.advance(&name, self.peers.addresses(), shards, replication);
        self.on_bootstrap_step(now, step);
    }

    pub(super) fn on_bootstrap_step(&mut self, now: Instant, step: Step) {
        match step {
            Step::Wait => {}
            Step::Hold(genesis) => {
                self.learn_version(now, self.cluster.initial_version(&genesis, &self.peers));
                self.cluster.set_genesis(genesis.clone());
                self.wal.append(Record::Genesis(genesis));
                self.peers.starts_mut().persist_all(&mut self.wal);
                self.genesis_at = Some(self.wal.next_seq());
                self.with_caller(now, Caller::route_early);
            }
            Step::Founded => {
                self.cluster.on_bootstrapped();
                self.wal.append(Record::Founded);
                self.bootstrap_groups(now);
                self.come_up();
            }
            Step::Split(theirs) => self.halt(Halt::Contradiction {
                what: format!(
                    "another initial member agreed on {theirs}: a directory was emptied while the \
                     cluster was being created; nothing has been stored yet, empty all members' \
                     directories and start again"
                ),
            }),
        }
    }

    /// Broadcasts this member's bootstrap state. The broadcast is repeated on each tick until
    /// bootstrap completes.
    pub(super) fn send_bootstrap_report(&mut self) {
        let report = self.bootstrap.report();
        for member in self.peers.connected_members() {
            self.send(member, Message::Founding(report.clone()));
        }
    }

    pub(super) fn on_bootstrap_report(
        &mut self,
        now: Instant,
        from: MemberId,
        report: &BootstrapReport,
    ) {
        if self.me.is_joiner() {
            return;
        }
        let step = self.bootstrap.on_report(from, report);
        let peer_is_bootstrapped = report.founded;
        self.on_bootstrap_step(now, step);
        self.advance_bootstrap(now);
        // A member that has finished bootstrap responds to a peer that is still bootstrapping.
        if !peer_is_bootstrapped && self.cluster.is_bootstrapped() {
            let report = self.bootstrap.report();
            self.send(from, Message::Founding(report));
        }
    }

    pub(super) fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message, &mut self.outputs.0);
    }

    pub(super) fn peer_fault(&mut self, member: Option<MemberId>, what: &'static str) {
        self.peers.report_fault(member, what, &mut self.outputs.0);
    }

    pub(super) fn status(&self, now: Instant) -> MemberStatus {
        MemberStatus {
            member: self.me,
            name: self.config.name.clone(),
            boot: self.boot,
            uptime: u64::try_from(now.since(self.started).as_nanos()).unwrap_or(u64::MAX),
            connected: self.peers.connected_members(),
            clients: crate::ids::len_u64(self.peers.links().clients()),
            log_bytes: self.wal.bytes(),
            groups: self.replicas.iter().map(|(&id, group)| group.status(id)).collect(),
            tags: self.config.tags.clone(),
            members: self.alive.peers().map(|peer| (peer.id, peer.state)).collect(),
            stays: self.stays,
        }
    }
}

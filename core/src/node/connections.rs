//! Opens and closes connections, and notifies the parts that depend on a peer.

use alloc::boxed::Box;
use alloc::string::String;

use super::Node;
use super::formation::Formation;
use super::link::{DuplicateCheck, Handshake};
use super::peers::TunnelEvent;
use super::wall_clock::WallClock;
use crate::event::{Event, Halt};
use crate::ids::{Boot, ConnId, MemberId};
use crate::io::{Dial, Output};
use crate::registry::{Standing, is_called};
use crate::time::{Instant, nanos};
use crate::wire::message::{MemberStatus, Message, Refusal};
use crate::wire::tunnel::Tunneled;

impl Node {
    pub(super) fn on_connected(&mut self, now: Instant, conn: ConnId, dial: Option<Dial>) {
        if self.wal.is_starting() || (self.config.client && dial.is_none()) {
            self.outputs.0.push(Output::Disconnect { conn });
            return;
        }
        self.with_formation(now, |it, cx| it.on_connected(cx, conn, dial));
    }

    pub(super) fn on_disconnected(&mut self, now: Instant, conn: ConnId) {
        self.close_tunnels_on(now, conn);
        self.requests.on_conn_lost(now, conn);
        if let Some(member) = self.peers.drop_conn(now, conn) {
            self.caller.on_disconnected(now, member);
            if !member.is_client() {
                self.with_wall_clock(WallClock::update_median);
            }
            self.suspect_peer_data_loss(now, member);
            self.with_reads(now, |reads, cx| reads.on_disconnected(cx, member));
            self.lose_leader(now, member);
            self.liveness.on_disconnected(now, member);
            self.isolation.on_disconnected(member);
            self.formation.on_disconnected(member);
            self.lifecycle.on_members_changed();
            let address = self.peers.address_of(member);
            self.event(Event::PeerDisconnected { member, address });
        }
    }

    /// Closes a connection on this node's own decision.
    pub(super) fn disconnect(&mut self, now: Instant, conn: ConnId) {
        self.on_disconnected(now, conn);
        self.outputs.0.push(Output::Disconnect { conn });
    }

    /// On each tick of a client, pings its gateway, or leaves a gateway that is slow or isolated.
    pub(super) fn check_gateway(&mut self, now: Instant) {
        let has_majority = self.lifecycle.has_majority();
        if let Some(conn) = self.peers.check_gateway(now, has_majority, &mut self.outputs.0) {
            let member = self.peers.links().member_of(conn).expect("the gateway's link is up");
            self.disconnect(now, conn);
            self.peers.avoid_gateway(now, member);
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
        while let Some(end) = self.peers.close_next_tunnel(conn, &mut self.outputs.0) {
            self.on_disconnected(now, end);
        }
    }

    /// Pings idle links and closes those that stay silent. A network can lose a connection without
    /// notifying either end.
    pub(super) fn keep_alive(&mut self, now: Instant) {
        for (conn, is_broken) in self.peers.links().idle(now, self.config.timers.election_max) {
            if is_broken {
                self.disconnect(now, conn);
            } else {
                self.peers.ping(now, conn, &mut self.outputs.0);
            }
        }
    }

    pub(super) fn on_handshake(&mut self, now: Instant, conn: ConnId, message: &Message) {
        let handshake = self.with_formation(now, |it, cx| it.check_handshake(cx, conn, message));
        if let (Some(_), Message::Hello(hello)) = (&handshake, message) {
            self.form(now, |it, cx| it.on_dialled_by(cx, &hello.who));
        }
        match handshake {
            None => {}
            Some(_) if self.halted => {}
            // A new member is a stranger only until this one has bootstrapped, and dials again.
            Some(Handshake::Refused { reason: Refusal::Stranger, .. })
                if self.formation.awaits_former_peers() =>
            {
                self.disconnect(now, conn);
            }
            Some(Handshake::Refused { peer, reason }) => {
                let by_us = !matches!(message, Message::Refuse(_));
                self.on_refused(now, conn, (peer, None), reason, by_us);
            }
            Some(Handshake::TooOld { peer, name, reason }) => {
                self.on_refused(now, conn, (Some(peer), Some(name)), reason, true);
            }
            Some(Handshake::Accepted(accepted)) => {
                if !self.passes_duplicate_check(now, conn, accepted.peer.member, accepted.peer.boot)
                {
                    return;
                }
                if !self.formation.needs(&self.cluster, &accepted) {
                    self.peers.drop_conn(now, conn);
                    return self.outputs.0.push(Output::Disconnect { conn });
                }
                self.form(now, |it, cx| it.admit(cx, (conn, message), *accepted));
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
        match self.peers.check_duplicate(now, (peer, boot), &mut self.outputs.0) {
            DuplicateCheck::Free => return true,
            DuplicateCheck::Won(silent) => {
                self.disconnect(now, silent);
                return true;
            }
            DuplicateCheck::Lost => {
                self.on_refused(now, conn, (Some(peer), None), Refusal::Twin, true)
            }
            DuplicateCheck::Open(_) => self.disconnect(now, conn),
        }
        false
    }

    /// Brings up each link for which the peer's start counter is now durable.
    pub(super) fn open_ready_links(&mut self, now: Instant) {
        for (conn, member, answer) in self.peers.links().ready(self.wal.stored()) {
            let surplus = self.peers.set_up(conn, member);
            let is_taken = answer.is_none();
            // During peer discovery even a surplus connection gets a `Welcome`, which identifies
            // the member at the dialled address.
            if (surplus != Some(conn) || self.formation.is_discovering())
                && let Some(welcome) = answer
            {
                self.outputs
                    .0
                    .push(Output::Send { conn, message: Message::Welcome(Box::new(welcome)) });
            }
            if let Some(surplus) = surplus {
                self.close_tunnels_on(now, surplus);
                self.requests.on_conn_lost(now, surplus);
                self.peers.drop_conn(now, surplus);
                self.outputs.0.push(Output::Disconnect { conn: surplus });
            }
            if surplus == Some(conn) {
                continue;
            }
            self.peers.adopt_gateway(now, conn);
            // Only a connection that this node dialled proves that the peer has admitted this node.
            if is_taken {
                self.losses.on_admitted_by(member);
            }
            if !member.is_client() {
                self.with_led_groups(now, |raft| raft.on_peer_linked(member));
                self.introduce_defects(member);
            }
            if !member.is_client() && !self.config.client {
                self.with_wall_clock(|it, cx| it.on_linked(cx, member));
            }
            self.lifecycle.on_members_changed();
            let address = self.peers.address_of(member);
            self.event(Event::PeerConnected { member, address });
            self.liveness.on_connected(now, member);
            self.requests.on_change();
            // The registry's leader may broadcast a table before the client has requested one.
            if member.is_client() {
                self.cluster.send_settings(member, &mut self.peers, &mut self.outputs.0);
            }
            if self.cluster.is_bootstrapped() || self.config.client {
                self.cluster.send_table_version(member, &mut self.peers, &mut self.outputs.0);
            }
            self.cluster.send_version(member, &mut self.peers, &mut self.outputs.0);
            self.introduce_disk(member);
            self.isolation.on_connected(member, &mut self.peers, &mut self.outputs.0);
            if !member.is_client() {
                self.caller.fail_calls_above(self.peers.version_of(member), &mut self.outputs.0);
            }
            self.with_formation(now, |it, cx| it.on_discovery_link(cx, member));
            if member.is_founder() && self.me().is_founder() {
                self.send(member, self.formation.report());
                self.form(now, Formation::advance);
            }
            // The accepting side considers the link up as soon as it has sent `Welcome`, so its
            // requests can arrive early.
            for (at, part) in self.peers.take_early(conn) {
                self.on_request_message(now, member, conn, Message::Request { at, part });
            }
        }
    }

    /// Closes a refused connection. `older` is as in [`Event::PeerRefused`].
    pub(super) fn on_refused(
        &mut self,
        now: Instant,
        conn: ConnId,
        (peer, older): (Option<MemberId>, Option<String>),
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
            self.with_formation(now, |it, cx| it.note_found_at(cx, conn, cx.peers.me()));
            // This node has dialled itself. The address may be a host name that later resolves to
            // another member, so keep dialling the address until a registry table supplies other
            // addresses.
            if self.cluster.table().is_some() {
                self.peers.on_dialled_itself(conn);
            }
        }
        self.disconnect(now, conn);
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
                | Refusal::Itself
                | Refusal::OtherUser
                | Refusal::SecretPending => {}
            }
        }
        // All members may share one address list, so a node that dials itself normally reports
        // nothing. The node does report the refusal if another member is expected at that address,
        // except when this node has replaced the expected member.
        let is_other = |name: &String| !is_called(name, &self.config.name);
        let is_anothers =
            peer.filter(|peer| *peer != self.me()).is_some_and(|peer| match self.cluster.table() {
                Some(table) => table.member(peer).is_some_and(|member| {
                    member.standing != Standing::Lost && is_other(&member.name)
                }),
                None => self.peers.name_of(peer).is_some_and(is_other),
            });
        if !met_itself || (!by_us && is_anothers) {
            self.event(Event::PeerRefused { member: peer, address, reason, by_us, older });
        }
    }

    pub(super) fn is_rejected_for_too_long(&mut self, now: Instant, by: Option<MemberId>) -> bool {
        let others = (&self.cluster, &self.liveness, &self.peers);
        self.losses.is_rejected_for_too_long(now, by, others, &self.config.timers)
    }

    pub(super) fn status(&self, now: Instant) -> MemberStatus {
        MemberStatus {
            member: self.me(),
            name: self.config.name.clone(),
            boot: self.formation.start().boot,
            uptime: nanos(self.formation.uptime(now)),
            connected: self.peers.connected_members(),
            clients: crate::ids::len_u64(self.peers.links().clients()),
            log_bytes: self.wal.bytes(),
            groups: self.replicas.iter().map(|(&id, group)| group.status(id)).collect(),
            tags: self.config.tags.clone(),
            members: self.liveness.peers().map(|peer| (peer.id, peer.state)).collect(),
            stays: self.lifecycle.refusal(),
        }
    }
}

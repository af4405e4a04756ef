//! Every change of the links. Other parts only read them.

use alloc::string::String;
use alloc::vec::Vec;

use super::Peers;
use crate::event::Event;
use crate::ids::{Boot, ConnId, MemberId};
use crate::io::{Dial, Output};
use crate::node::link::{DuplicateCheck, GatewayCheck};
use crate::time::Instant;
use crate::wire::message::{Identity, Message};
use crate::wire::request::Part;

/// Dialling.
impl Peers {
    pub(in crate::node) fn dial_one_at_a_time(&mut self) {
        self.links.overlaps_dials = false;
    }

    pub(in crate::node) fn use_gateway(&mut self) {
        self.links.use_gateway(self.me().0);
    }

    pub(in crate::node) fn dial_member(&mut self, now: Instant, member: MemberId, address: String) {
        self.links.add_target(now, Some(member), address);
    }

    pub(in crate::node) fn add_seed(&mut self, now: Instant, address: String) {
        self.links.add_target(now, None, address);
    }

    pub(in crate::node) fn forget_seed(&mut self, address: &str) {
        self.links.forget_seed(address);
    }

    pub(in crate::node) fn on_dialled_itself(&mut self, conn: ConnId) {
        self.links.on_dialled_itself(conn);
    }

    /// Begins the dials that are due, and ends overdue handshakes. Returns the tunnels that it has
    /// opened, which count as connected at once.
    pub(in crate::node) fn drive_dials(
        &mut self,
        now: Instant,
        out: &mut Vec<Output>,
    ) -> Vec<(ConnId, Dial)> {
        let mut opened = Vec::new();
        for (dial, member) in self.links.drive(now, out) {
            let gateway = self.links.gateway().expect("tunnels are dialled only through a gateway");
            opened.push((self.tunnels.open(gateway, member), dial));
        }
        opened
    }

    pub(in crate::node) fn on_connect_failed(&mut self, now: Instant, dial: Dial) -> Option<Event> {
        self.links.on_connect_failed(now, dial)
    }

    /// Notes that a call needs this leader, and dials it early or probes its tunnel.
    pub(in crate::node) fn need_leader(
        &mut self,
        now: Instant,
        leader: MemberId,
        out: &mut Vec<Output>,
    ) {
        if !self.is_linked(leader) {
            self.links.hurry(now, leader);
        }
        if let Some(tunnel) = self.links.need_leader(now, leader) {
            self.ping(now, tunnel, out);
        }
    }
}

/// A connection, from its handshake to its end.
impl Peers {
    pub(in crate::node) fn on_connected(
        &mut self,
        now: Instant,
        (conn, dial): (ConnId, Option<Dial>),
        me: &Identity,
        out: &mut Vec<Output>,
    ) {
        self.links.on_connected(now, conn, dial, me, out);
    }

    /// Records which member has answered on a dialled connection.
    pub(in crate::node) fn identify(&mut self, now: Instant, conn: ConnId, peer: MemberId) {
        self.links.identify(now, conn, peer);
    }

    /// Checks a start of a member against the one that is connected, and pings that one if needed.
    pub(in crate::node) fn check_duplicate(
        &mut self,
        now: Instant,
        (peer, boot): (MemberId, Boot),
        out: &mut Vec<Output>,
    ) -> DuplicateCheck {
        let check = self.links.check_duplicate(now, peer, boot);
        if let DuplicateCheck::Open(Some(link)) = check {
            self.ping(now, link, out);
        }
        check
    }

    /// Admits a peer without a handshake. Its link is pending until WAL batch `seq` is durable.
    #[cfg(test)]
    pub(in crate::node) fn hold_until(
        &mut self,
        conn: ConnId,
        peer: (MemberId, Boot, u16),
        seq: crate::ids::LogSeq,
    ) {
        self.links.hold(conn, peer, seq, None);
    }

    /// Buffers a request's part until its link is up. Returns false if the peer has sent too much.
    pub(in crate::node) fn keep_early(&mut self, conn: ConnId, at: u64, part: Part) -> bool {
        self.links.keep_early(conn, at, part)
    }

    /// Makes a connection the link to a peer. Returns the surplus connection, which may be `conn`.
    pub(in crate::node) fn set_up(&mut self, conn: ConnId, peer: MemberId) -> Option<ConnId> {
        self.links.set_up(self.me, conn, peer)
    }

    pub(in crate::node) fn take_early(&mut self, conn: ConnId) -> Vec<(u64, Part)> {
        self.links.take_early(conn)
    }

    #[inline]
    pub(in crate::node) fn on_received(&mut self, now: Instant, conn: ConnId, message: &Message) {
        self.links.on_received(now, conn, message);
    }

    /// Notes that bulk data is arriving, and confirms it if that is due.
    pub(in crate::node) fn on_progress(
        &mut self,
        now: Instant,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) {
        let confirmation = self.links.on_progress(now, conn);
        out.extend(confirmation.map(|message| Output::Send { conn, message }));
    }

    /// Removes a connection. Returns the peer if the connection was its link.
    pub(in crate::node) fn drop_conn(&mut self, now: Instant, conn: ConnId) -> Option<MemberId> {
        self.links.drop_conn(now, conn)
    }
}

/// Gateways and their tunnels.
impl Peers {
    pub(in crate::node) fn adopt_gateway(&mut self, now: Instant, conn: ConnId) {
        self.links.adopt_gateway(now, conn);
    }

    /// Pings this client's gateway. Returns its link instead if the client should leave it.
    pub(in crate::node) fn check_gateway(
        &mut self,
        now: Instant,
        has_majority: bool,
        out: &mut Vec<Output>,
    ) -> Option<ConnId> {
        match self.links.check_gateway(now, has_majority)? {
            GatewayCheck::Ping(conn) => self.ping(now, conn, out),
            GatewayCheck::Leave(conn) => return Some(conn),
        }
        None
    }

    /// Postpones the dials of a gateway that this client has left.
    pub(in crate::node) fn avoid_gateway(&mut self, now: Instant, member: MemberId) {
        self.links.avoid(now, member);
    }

    /// Ends the tunnels on a closed connection, up to the next that ends here, and returns that.
    pub(in crate::node) fn close_next_tunnel(
        &mut self,
        conn: ConnId,
        out: &mut Vec<Output>,
    ) -> Option<ConnId> {
        self.tunnels.close_next_on(conn, out)
    }

    /// Rewrites the outputs for tunnels into messages on real connections.
    pub(in crate::node) fn wrap_tunnelled(&mut self, outputs: &mut [Output]) {
        self.tunnels.wrap(outputs);
    }
}

//! Passes the registry's table, zones and replication factor from node to node.
//!
//! The registry's leader broadcasts each change. Two nodes also compare the versions of their
//! tables when they connect, and from time to time, which makes up for a lost broadcast.
//!
//! # Limits
//!
//! Only the registry's group stores the zones and the factor. After startup, a node knows no zones,
//! and uses the factor in the genesis, until a peer or a read supplies newer values. Placement
//! never uses a value that was only received from a peer.

use alloc::vec::Vec;

use super::Cluster;
use crate::event::Event;
use crate::ids::{MemberId, len_u64, len_usize};
use crate::io::Output;
use crate::node::peers::Peers;
use crate::node::wal::Wal;
use crate::registry::{Replication, Table, Zones};
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::Message;

impl Cluster {
    /// Checks the table that a peer has sent, and returns whether it may be adopted.
    ///
    /// The sender must be an initial member, or be registered in the current table or in the
    /// received one. Trusting the received table lets this node catch up if it knows no current
    /// member: the node may be new, or may have been down while all other members were replaced. A
    /// table from any other sender could name arbitrary members.
    ///
    /// # Errors
    /// The peer's violation of the protocol.
    pub(in crate::node) fn check_table(
        &self,
        from: MemberId,
        table: &Table,
    ) -> Result<bool, &'static str> {
        // A member that lost its genesis in a crash may receive a table before it has received the
        // genesis again.
        let Some(genesis) = self.genesis() else { return Ok(false) };
        if !table.is_of(genesis) {
            return Err("a registry table of another cluster");
        }
        let is_known = self.is_initial_member(from) || self.listed(from).is_some();
        if !is_known && table.member(from).is_none() {
            return Err("a registry table from an unregistered member");
        }
        Ok(true)
    }

    /// Whether a table is valid, and newer than this node's.
    pub(in crate::node) fn is_newer(&self, table: &Table) -> bool {
        table.version > self.table_version() && table.is_sound()
    }

    /// Adopts a newer table, and the names and addresses in it. Returns whether it has a new
    /// member.
    pub(in crate::node) fn adopt_table(
        &mut self,
        now: Instant,
        table: Table,
        peers: &mut Peers,
        wal: &mut Wal,
    ) -> bool {
        if !self.me.is_client() {
            // Record the table before any of its consequences. A member that restarted with an
            // older table could recreate a replica under an id that it has already dropped.
            wal.append_table(&table);
        }
        let has_new_member = peers.adopt_table(now, (self.table(), &table), self.genesis(), wal);
        self.table = Some(table);
        has_new_member
    }

    /// Adopts the stored zones if they are newer, and returns whether they were.
    pub(in crate::node) fn adopt_zones(&mut self, zones: Zones) -> bool {
        let is_newer = zones.version() > self.zones.version();
        if is_newer {
            self.zones = zones;
        }
        is_newer
    }

    /// Adopts a stored replication factor if it is newer, and returns whether it was.
    pub(in crate::node) fn adopt_replication(
        &mut self,
        setting: Replication,
        out: &mut Vec<Output>,
    ) -> bool {
        if self.replication.is_some_and(|known| known.serial >= setting.serial) {
            return false;
        }
        let before = self.replication.replace(setting);
        if self.genesis.is_none() || setting.replicas != self.replicas_under(before) {
            out.push(Output::Event(Event::ReplicationChanged { replicas: setting.replicas }));
        }
        true
    }

    /// Sends this node's table version to one random member.
    pub(in crate::node) fn compare_tables(
        &self,
        rng: &mut Rng,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        let members = peers.connected_members();
        if !members.is_empty() {
            let member = members[len_usize(rng.below(len_u64(members.len())))];
            self.send_table_version(member, peers, out);
        }
    }

    /// Sends a peer a newer table than it has, or requests its own if that is newer.
    pub(in crate::node) fn on_table_version(
        &self,
        from: MemberId,
        version: u64,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        self.send_settings(from, peers, out);
        match self.table() {
            Some(table) if table.version > version && self.may_send_table() => {
                peers.send(from, Message::Table(table.clone()), out);
            }
            _ if self.table_version() < version => self.send_table_version(from, peers, out),
            _ => {}
        }
    }

    /// Sends a message to every member that may lead the registry. Only the leader acts on it.
    pub(in crate::node) fn send_to_registry(
        &self,
        message: &Message,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        for member in self.registry_members(peers) {
            peers.send(member, message.clone(), out);
        }
    }

    pub(in crate::node) fn send_table_version(
        &self,
        to: MemberId,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        peers.send(to, Message::TableVersion(self.table_version()), out);
    }

    /// Sends the replication factor and the zones. They must precede a peer's first table, so that
    /// the peer evaluates the table with the matching ones.
    pub(in crate::node) fn send_settings(
        &self,
        to: MemberId,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        self.send_replication(to, peers, out);
        self.send_zones(to, peers, out);
    }

    pub(in crate::node) fn send_zones(
        &self,
        to: MemberId,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        if self.zones.version() > 0 && self.may_send_table() {
            peers.send(to, Message::Zones(self.zones.clone()), out);
        }
    }

    pub(in crate::node) fn send_replication(
        &self,
        to: MemberId,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        if let Some(known) = self.replication
            && self.may_send_table()
        {
            peers.send(to, Message::Replication(known), out);
        }
    }

    /// Whether peers accept a table from this node; see [`Cluster::check_table`]. Clients and
    /// unregistered members request tables, but never send them.
    fn may_send_table(&self) -> bool {
        self.listed(self.me).is_some() || self.is_initial_member(self.me)
    }

    /// Forgets the replication factor, as a restart does.
    #[cfg(test)]
    pub(in crate::node) fn forget_replication(&mut self) {
        self.replication = None;
    }
}

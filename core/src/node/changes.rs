//! Carries out the changes of the cluster: its formation, and each new table, setting and version.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Node;
use super::caller::Caller;
use super::formation::{self, Formation, Milestone};
use super::lifecycle::Lifecycle;
use crate::call::{Failure, Reply};
use crate::event::{Event, Halt};
use crate::ids::{GroupId, MemberId, Revision};
use crate::registry::{Replication, Stored, Table, Zones};
use crate::time::Instant;
use crate::wire::finalize::FinalizeRequest;
use crate::wire::message::{Founding as BootstrapReport, Message, Refusal};

/// Formation.
impl Node {
    /// Runs a step of the cluster's formation, and carries out its milestone.
    pub(super) fn form(
        &mut self,
        now: Instant,
        step: impl FnOnce(&mut Formation, &mut formation::Context<'_>) -> Option<Milestone>,
    ) {
        if let Some(milestone) = self.with_formation(now, step) {
            self.on_milestone(now, milestone);
        }
    }

    pub(super) fn on_milestone(&mut self, now: Instant, milestone: Milestone) {
        match milestone {
            Milestone::Held { version } => {
                self.learn_version(now, version);
                self.with_caller(now, Caller::route_early);
            }
            Milestone::Confirmed => {
                self.bootstrap_groups(now);
                self.come_up();
            }
            Milestone::Split(halt) => self.halt(halt),
            Milestone::Joined { is_initial } => {
                match is_initial {
                    true => self.bootstrap_groups(now),
                    false => self.keep_links(now),
                }
                self.with_caller(now, Caller::route_early);
            }
            Milestone::Durable { version } => {
                self.learn_version(now, version);
                self.come_up();
            }
            Milestone::Welcomed | Milestone::Resumed => self.come_up(),
            Milestone::Superfluous { theirs } => {
                let own = self.cluster.confirmed_genesis().map(|genesis| genesis.cluster);
                self.halt(Halt::OtherCluster { theirs, own });
            }
        }
    }

    /// Advances the bootstrap from a fixed list, and broadcasts its state. Each tick repeats this
    /// until the cluster exists.
    pub(super) fn advance_bootstrap(&mut self, now: Instant) {
        self.form(now, Formation::advance);
        for member in self.peers.connected_members() {
            self.send(member, self.formation.report());
        }
    }

    pub(super) fn on_bootstrap_report(
        &mut self,
        now: Instant,
        from: MemberId,
        report: &BootstrapReport,
    ) {
        if self.me().is_joiner() {
            return;
        }
        self.form(now, |it, cx| it.on_report(cx, from, report));
        self.form(now, Formation::advance);
        // A member that has finished bootstrap responds to a peer that is still bootstrapping.
        if !report.founded && self.cluster.is_bootstrapped() {
            self.send(from, self.formation.report());
        }
    }

    /// Emits `Event::Up`. The ring is updated first, so that the application can look up owners
    /// immediately.
    pub(super) fn come_up(&mut self) {
        let genesis =
            self.cluster.genesis().cloned().expect("a node has a genesis before it is up");
        self.lifecycle.come_up();
        self.liveness.on_table();
        self.emit_ring_events();
        self.event(Event::Up { genesis });
    }

    /// Ensures that every known member is dialled. In each pair, the member with the lower id dials
    /// first. Its peer also dials, after a delay, because that member may not know the peer's
    /// address.
    ///
    /// A client dials every member in the registry.
    pub(super) fn keep_links(&mut self, now: Instant) {
        if self.config.client {
            let listed = self.cluster.table().into_iter().flat_map(|table| &table.members);
            for member in listed.filter(|member| !member.address.is_empty()) {
                self.peers.dial_member(now, member.id, member.address.clone());
            }
            return;
        }
        self.peers.dial_members(now, self.config.timers.redial_max);
    }
}

/// The registry.
impl Node {
    /// Decodes the result of a registry read, and adopts the stored state if it is newer than this
    /// node's copy.
    pub(super) fn on_registry_read(
        &mut self,
        now: Instant,
        result: Result<Reply, Failure>,
    ) -> Result<(Stored, Revision), Failure> {
        let (Reply::Value(found), Some(genesis)) = (result?, self.cluster.genesis()) else {
            return Err(Failure::Malformed);
        };
        let Some((bytes, revision)) = found else {
            let (table, zones) = (Table::of_genesis(genesis), Zones::default());
            return Ok((Stored { table, replication: None, zones }, Revision(0)));
        };
        let stored = Stored::decode(&bytes).map_err(|what| {
            self.peer_fault(None, what);
            Failure::Malformed
        })?;
        self.adopt_stored(now, stored.clone());
        Ok((stored, revision))
    }

    /// Adopts the settings before the table, which was computed with them.
    pub(super) fn adopt_stored(
        &mut self,
        now: Instant,
        Stored { table, replication, zones }: Stored,
    ) {
        if let Some(setting) = replication {
            self.adopt_replication(now, setting);
        }
        self.adopt_zones(zones);
        self.adopt_table(now, table);
    }

    /// Adopts a table if it is newer than the current one, and carries it out.
    pub(super) fn adopt_table(&mut self, now: Instant, table: Table) {
        if !self.cluster.is_newer(&table) {
            return;
        }
        for peer in self.broadcast_targets() {
            self.send(peer, Message::Table(table.clone()));
        }
        self.event(Event::DirectoryChanged { table: Box::new(table.clone()) });
        self.controller.on_table(table.version);
        self.liveness.on_table();
        self.lifecycle.on_members_changed();
        if self.cluster.adopt_table(now, table, &mut self.peers, &mut self.wal) {
            self.lifecycle.on_new_member(now, &self.config.timers);
        }
        self.keep_links(now);
        // A joining member is up when it is first registered. An initial member is up from
        // bootstrap, and a restarted member is up once its first WAL batch is durable.
        if self.me().is_joiner()
            && !self.lifecycle.is_up()
            && !self.formation.awaits_former_peers()
            && self.cluster.listed(self.me()).is_some()
        {
            self.come_up();
        }
        if !self.config.client {
            self.apply_assignments(now);
            self.follow_orders(now);
        }
        self.with_lifecycle(now, Lifecycle::note_departure);
    }

    pub(super) fn adopt_zones(&mut self, zones: Zones) {
        if self.cluster.adopt_zones(zones) {
            for peer in self.broadcast_targets() {
                self.cluster.send_zones(peer, &mut self.peers, &mut self.outputs.0);
            }
        }
    }

    pub(super) fn adopt_replication(&mut self, now: Instant, setting: Replication) {
        if self.cluster.adopt_replication(setting, &mut self.outputs.0) {
            for peer in self.broadcast_targets() {
                self.cluster.send_replication(peer, &mut self.peers, &mut self.outputs.0);
            }
            self.with_caller(now, Caller::on_replication);
        }
    }

    /// Only the registry's leader broadcasts a change, so that each node receives it once.
    fn broadcast_targets(&self) -> Vec<MemberId> {
        self.peers.links().connected().filter(|_| self.controller.leads()).collect()
    }
}

/// The version.
impl Node {
    /// Raises the known cluster version to `version`.
    pub(super) fn learn_version(&mut self, now: Instant, version: u8) {
        if !self.cluster.raise_version(version, &self.peers) {
            return;
        }
        // A client learns the version from a member and does not forward it.
        let connected: Vec<MemberId> = match self.config.client {
            true => Vec::new(),
            false => self.peers.links().connected().collect(),
        };
        for member in connected {
            if member.is_client() || self.peers.version_of(member) >= version {
                self.cluster.send_version(member, &mut self.peers, &mut self.outputs.0);
            } else {
                self.reject_older_member(now, member);
            }
        }
        self.with_caller(now, Caller::on_version);
    }

    /// Disconnects a member that does not support the cluster version.
    fn reject_older_member(&mut self, now: Instant, member: MemberId) {
        if let Some(conn) = self.peers.links().conn_of(member) {
            let (min, max) = (u16::from(self.cluster.version()), crate::wire::message::VERSION_MAX);
            let name = self.peers.handshake_of(member).map(|peer| peer.name.clone());
            self.on_refused(now, conn, (Some(member), name), Refusal::Version { min, max }, true);
        }
    }

    pub(super) fn on_finalize(&mut self, now: Instant, from: MemberId, request: &FinalizeRequest) {
        let verdict = self.with_controller(now, |it, cx| it.on_finalize(cx, from, request));
        let Some((response, writes)) = verdict else { return };
        if writes {
            self.write_format(now, request.format);
        }
        self.send(from, Message::FinalizeResponse(response));
    }

    /// Writes the first entry of `format`. During a transfer of leadership, the caller's next
    /// request does that: a deferred write could follow the rollback of a member.
    fn write_format(&mut self, now: Instant, format: u8) {
        let Some(clocks) = self.entry_clocks(now, GroupId::DIRECTORY) else { return };
        self.with_group(now, GroupId::DIRECTORY, |group, fx| {
            if group.version() < format && group.raft.may_propose().is_ok() {
                group.tick(clocks, format, fx);
            }
        });
    }
}

//! Runs the registry controller on the member that leads the registry's group. The decisions are in
//! [`crate::registry`]. This part passes it the presence of the members, and their requests.
//!
//! | file | what it does |
//! |---|---|
//! | `requests.rs` | validates the requests to the registry's leader |
//! | `orders.rs` | on the leader of any group, follows the controller's orders for its voters |

mod orders;
mod requests;

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

pub(super) use self::orders::{DueOrders, follow_order};
use super::admin_calls::AdminCalls;
use super::cluster::Cluster;
use super::link::flap;
use super::peers::Peers;
use super::replicas::Replicas;
use crate::config::Config;
use crate::format;
use crate::ids::{GroupId, MemberId, Revision};
use crate::io::Output;
use crate::registry::{Ask, Director, DirectorSettings, Policy, Stored};
use crate::time::Instant;
use crate::wire::message::Message;

#[cfg(test)]
pub(super) use self::requests::registration;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Controller {
    director: Director,
    /// Whether it has received input since its last step.
    is_due: bool,
    recipient_timeout: Duration,
}

/// What the controller reads, and where its responses go.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) wall_ms: u64,
    pub(super) cluster: &'a Cluster,
    pub(super) replicas: &'a Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) admin_calls: &'a mut AdminCalls,
    pub(super) out: &'a mut Vec<Output>,
}

impl Controller {
    pub(super) fn new(config: &Config) -> Self {
        let director = Director::new(DirectorSettings {
            replace_after: config.timers.replace_after,
            name_after: flap(&config.timers),
            moving_max: config.limits.moves,
            members_max: config.limits.members,
        });
        // Long enough for a broken link to return, and short compared with the limit of a leave.
        let recipient_timeout = config.timers.election_max * 2;
        Self { director, is_due: false, recipient_timeout }
    }

    /// Whether this member led the registry's group at the last tick or step.
    pub(super) fn leads(&self) -> bool {
        self.director.leads()
    }

    #[cfg(test)]
    pub(super) fn director_mut(&mut self) -> &mut Director {
        self.is_due = true;
        &mut self.director
    }

    pub(super) fn planned_version(&self) -> Option<u64> {
        self.director.planned_version()
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.note_presence(cx);
        self.is_due = true;
    }

    /// Runs one step, and returns the read or write of the registry that it needs.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>) -> Option<Ask> {
        self.is_due = false;
        // Update presence before any decision depends on it.
        self.note_presence(cx);
        cx.cluster.genesis().filter(|_| self.leads())?;
        let policy = Policy {
            replicas: cx.cluster.replicas_under(self.director.replication()),
            recipient_timeout: self.recipient_timeout,
        };
        self.director.drive_with(cx.now, policy);
        for (member, reason) in self.director.take_refused() {
            cx.send(member, Message::ChangeRefused(reason));
        }
        for (removal, reason) in self.director.take_refused_removals() {
            let (member, force) = (removal.member, removal.force);
            cx.send(removal.requester, Message::RemovalRefused { member, force, reason });
        }
        self.director.take_ask()
    }

    /// Handles the result of its read. The node may know a newer table than the read has returned.
    pub(super) fn on_read(&mut self, read: Option<(Stored, Revision)>, cluster: &Cluster) {
        self.director.on_read_with(read);
        self.on_table(cluster.table_version());
    }

    /// Handles the result of its write, and returns what is now stored.
    pub(super) fn on_written(&mut self, revision: Option<Revision>) -> Option<Stored> {
        self.is_due = true;
        let table = self.director.on_written(revision)?;
        let (replication, zones) = (self.director.replication(), self.director.zones().clone());
        Some(Stored { table, replication, zones })
    }

    /// Notes the version of the node's newest table.
    pub(super) fn on_table(&mut self, version: u64) {
        self.director.on_version(version);
        self.is_due = true;
    }

    /// Reports each member's presence to the registry controller. A member without a link to the
    /// controller is absent, regardless of gossip, because replication runs over links. If the
    /// member is cut off only from the controller, its replicas move needlessly, but no data is
    /// lost.
    fn note_presence(&mut self, cx: &mut Context<'_>) {
        self.director.on_lead(cx.replicas.led(GroupId::DIRECTORY).map(|it| it.raft.term()));
        let Some(table) = cx.cluster.table().filter(|_| self.director.leads()) else { return };
        for member in &table.members {
            let is_here = cx.peers.is_reached(member.id);
            self.director.on_presence(cx.now, member.id, is_here);
        }
    }

    /// The newest version that all members support. It is the lowest version while the members or
    /// their replicas are changing, and on any member but the registry's leader.
    pub(super) fn settled_version(&self, peers: &Peers) -> u8 {
        let Some(table) = self.director.settled_table() else { return format::BASE };
        let replicas = table.groups.iter().flat_map(|assignment| assignment.replicas());
        let registered = table.members.iter().map(|member| member.id);
        let all = registered.chain(replicas.map(|replica| replica.member));
        all.map(|member| peers.version_of(member)).min().unwrap_or(format::BASE)
    }
}

impl Context<'_> {
    fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message, self.out);
    }

    fn peer_fault(&mut self, member: Option<MemberId>, what: &'static str) {
        self.peers.report_fault(member, what, self.out);
    }

    fn note_admin_call(&mut self, caller: MemberId, id: u64, what: String) {
        self.admin_calls.note((self.wall_ms, self.peers, self.out), caller, (id, 0), what);
    }
}

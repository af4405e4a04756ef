//! Passes the requests to the registry's leader on to its controller.
//!
//! A sender repeats its request until it sees the result. A request may therefore be dropped, and
//! each handler also sends what its sender may have missed.

use alloc::format;
use alloc::string::String;

use super::{Context, Controller};
use crate::config::TEXT_MAX;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{GroupId, MemberId};
use crate::registry::{Change, Registration, Replication, is_zone};
use crate::wire::finalize::{FinalizeRequest, FinalizeResponse, Obstacle};
use crate::wire::message::Message;

impl Controller {
    /// Handles a request for a change of the registry. Ignores all other messages.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the node's dispatch lists every message")]
    pub(in crate::node) fn on_request(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        message: Message,
    ) {
        match message {
            Message::Register { address, weight } => {
                self.on_register(cx, from, (address, weight, None))
            }
            Message::RegisterInZone { address, weight, zone } => {
                self.on_register(cx, from, (address, weight, Some(zone)));
            }
            Message::Leave { force } => {
                self.on_change(cx, from, Change::Leave { member: from, force })
            }
            Message::Settled { group, order } => {
                self.on_change(cx, from, Change::Settle { group, order })
            }
            Message::Remove { member, force } => self.on_remove(cx, from, member, force),
            Message::SetReplication(requested) => self.on_set_replication(cx, from, requested),
            _ => {}
        }
    }

    fn on_register(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        (address, weight, zone): (String, u16, Option<String>),
    ) {
        if zone.as_deref().is_some_and(|zone| !is_zone(zone)) {
            return cx.peer_fault(Some(from), "an invalid zone");
        }
        if !is_too_old_to_register(cx, from)
            && let Some(registration) = registration(cx, from, address, weight)
        {
            // A restarted member registers until it has learned the stored zones again.
            cx.cluster.send_zones(from, cx.peers, cx.out);
            self.director.request_zone(from, zone);
            self.on_change(cx, from, Change::Register(registration));
        }
    }

    /// Passes a member's change request to the registry controller.
    fn on_change(&mut self, cx: &mut Context<'_>, from: MemberId, change: Change) {
        if self.director.leads() {
            self.director.ask(change);
            self.is_due = true;
        } else if matches!(change, Change::Settle { .. }) {
            // This node is not the registry's leader. The sender repeats the message on its next
            // tick.
        } else {
            // The sender may have a stale table. Send this node's table version, so that the sender
            // can fetch a newer table and find the current leader.
            cx.cluster.send_table_version(from, cx.peers, cx.out);
        }
    }

    /// Handles a request to remove a member that is down.
    fn on_remove(&mut self, cx: &mut Context<'_>, from: MemberId, member: MemberId, force: bool) {
        if self.leads() && cx.peers.addresses().contains_key(&member) {
            cx.admin_calls.note_removal((cx.wall_ms, cx.peers, cx.out), from, member, force);
        }
        self.director.request_removal(from, member, force);
        self.is_due = true;
        cx.cluster.send_table_version(from, cx.peers, cx.out);
    }

    /// Handles a request to change the replication factor.
    fn on_set_replication(&mut self, cx: &mut Context<'_>, from: MemberId, requested: Replication) {
        if self.leads() {
            let what = format!("set the number of replicas to {}", requested.replicas);
            cx.note_admin_call(from, requested.serial, what);
        }
        self.director.request_replication(requested);
        self.is_due = true;
        cx.cluster.send_replication(from, cx.peers, cx.out);
    }

    /// Handles a check or a commit of a finalization; see `caller/finalize.rs`. Returns the
    /// response, and whether to write the first entry of the new format before it is sent.
    pub(in crate::node) fn on_finalize(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        request: &FinalizeRequest,
    ) -> Option<(FinalizeResponse, bool)> {
        let is_known = request.since() <= cx.peers.version_of(cx.peers.me());
        let Some(commits) = request.extensions.get(&FinalizeRequest::COMMITS).filter(|_| is_known)
        else {
            cx.peer_fault(Some(from), "an unknown or malformed field in a finalization");
            return None;
        };
        if request.format == format::SKIPPED {
            cx.peer_fault(Some(from), "a finalization of a format that does not exist");
            return None;
        }
        if cx.cluster.version() >= request.format {
            cx.cluster.send_version(from, cx.peers, cx.out);
            return None;
        }
        // The controller's table must be that of the current term.
        self.note_presence(cx);
        if !self.leads() {
            return None;
        }
        let what = format!("finalize the upgrade to format {}", request.format);
        cx.note_admin_call(from, request.call, what);
        let obstacle = self.obstacle_to(cx, request.format);
        let writes = commits && obstacle.is_none();
        let extensions = Extensions::default();
        Some((FinalizeResponse { call: request.call, obstacle, extensions }, writes))
    }

    /// What prevents a switch to `format` now.
    fn obstacle_to(&self, cx: &Context<'_>, format: u8) -> Option<Obstacle> {
        if let Some(member) = cx.cluster.older_member(format, cx.peers) {
            return Some(Obstacle::Older(member));
        }
        if let Some(member) = cx.cluster.members_without(format, cx.peers).next() {
            return Some(Obstacle::Unreachable(member));
        }
        (self.settled_version(cx.peers) < format).then_some(Obstacle::Changing)
    }
}

/// Whether an upgrade that this node has begun as the registry's leader excludes a member (rule 6
/// of `cluster/version.rs`). The member repeats its request until the upgrade has ended.
fn is_too_old_to_register(cx: &Context<'_>, member: MemberId) -> bool {
    let written =
        cx.replicas.get(&GroupId::DIRECTORY).map_or(format::BASE, |group| group.version());
    let version = written.max(cx.cluster.entry_version());
    cx.peers.handshake_of(member).is_some_and(|peer| peer.version < version.into())
}

/// Builds a member's registration from its handshake. Returns `None` if the member is unknown,
/// or if its name or address is not valid in the registry table.
pub(in crate::node) fn registration(
    cx: &mut Context<'_>,
    id: MemberId,
    address: String,
    weight: u16,
) -> Option<Registration> {
    let connected_peer = cx
        .peers
        .handshake_of(id)
        .map(|connected_peer| (connected_peer.name.clone(), connected_peer.birth));
    let (name, birth) = connected_peer.or_else(|| {
        let listed = cx.cluster.listed(id);
        let listed = listed.map(|listed| (listed.name.clone(), listed.birth));
        // Fall back to the genesis, for an initial member that was removed while it was down.
        listed.or_else(|| {
            let mut founders = cx.cluster.genesis()?.members.iter();
            let founder = founders.find(|founder| founder.id == id)?;
            Some((founder.name.clone(), founder.birth))
        })
    })?;
    let is_name = (1..=TEXT_MAX).contains(&name.len()) && !name.contains(char::is_control);
    if !is_name || address.len() > TEXT_MAX || address.contains(char::is_control) {
        cx.peer_fault(Some(id), "an invalid member name or address");
        return None;
    }
    Some(Registration { id, name, address, birth, weight })
}

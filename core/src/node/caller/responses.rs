//! Passes the members' responses to the calls that wait for them.

use alloc::vec::Vec;

use super::{Caller, Context};
use crate::ids::{GroupId, MemberId};
use crate::node::cluster::Cluster;
use crate::node::replicas::Replicas;
use crate::ordered::Order as _;
use crate::router::KnownGroup;
use crate::wire::message::Message;

impl Caller {
    /// Handles a response to one of this node's calls. Ignores all other messages.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the node's dispatch lists every message")]
    #[inline]
    pub(in crate::node) fn on_response(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        message: Message,
    ) {
        let (now, router) = (cx.now, &mut self.router);
        match message {
            Message::Opened { group, nonce, session } => {
                router.on_opened(now, from, group, nonce, session);
            }
            Message::Proposed { group, session, outcomes } => {
                router.on_proposed(now, from, group, session, outcomes, cx.out);
            }
            Message::NotLeader { group, hint } => self.on_not_leader(cx, from, group, hint),
            Message::Busy { group } => router.on_busy(now, from, group),
            Message::DiskFull { group, session, seqs, full } => {
                router.on_disk_full(group, session, &seqs, &full);
            }
            // All writes of a client with a gateway wait behind the large message.
            Message::Receiving { is_midway: true } => {
                router.postpone_retries(now, cx.peers.links().gateway().is_none().then_some(from));
            }
            Message::Answer { call, result } => {
                let describe = |id| describe(id, cx.cluster, cx.replicas);
                router.on_answer(now, from, call, result, cx.out, describe);
            }
            Message::LocalAnswer { call, answer, age } => {
                router.on_local_answer(now, from, call, answer, age, cx.out);
            }
            Message::Status { call, status } => router.on_status(call, status, cx.out),
            Message::RemovalRefused { member, force, reason } => {
                self.removals.on_refused((member, force), reason, router, cx.out);
            }
            Message::FinalizeResponse(response) => self.finalizations.on_response(now, &response),
            _ => {}
        }
    }

    fn on_not_leader(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        group: GroupId,
        hint: Option<MemberId>,
    ) {
        // Ignore the hint if this node has no link to the leader that the hint names. Following
        // such a hint would cause a retry loop.
        let linked = hint.filter(|&hint| cx.peers.is_linked(hint));
        if let Some(leader) = hint {
            cx.peers.need_leader(cx.now, leader, cx.out);
        }
        self.router.on_not_leader(cx.now, from, group, linked);
    }
}

/// What this node knows of a group, for a response that does not describe it.
fn describe(id: GroupId, cluster: &Cluster, local: &Replicas) -> KnownGroup {
    let voters = cluster.voters(id);
    let mut replicas: Vec<MemberId> = voters.iter().map(|voter| voter.member).collect();
    replicas.order();
    let leader = local.get(&id).and_then(|group| group.raft.leader());
    let is_settled = cluster.assignment(id).is_none_or(|assignment| assignment.settled);
    KnownGroup { replicas, is_settled, leader: leader.map(|leader| leader.member) }
}

//! Finalizes an upgrade: switches the cluster to a format above [`format::AUTOMATIC`].
//!
//! 1. The caller repeats a *check* to the registry's replicas. Their leader responds with the
//!    obstacle, if there is one. A check has no effect, however late it arrives, so a call that
//!    fails in this phase has changed nothing and never will.
//! 2. After a response without an obstacle, the caller repeats a *commit* instead. From then on, a
//!    failure has an unknown outcome.
//! 3. The leader checks again, and writes an entry of the new format in the same step. It keeps no
//!    request. That entry is the only record of the decision; see `cluster/version.rs`.
//! 4. The call succeeds when its node learns the format.
//!
//! An older member fails a check at once. The call waits for other obstacles until its deadline.
//!
//! # Limits
//!
//! A member may be rolled back after the leader has last seen it. Its peers then refuse it until it
//! is upgraded again. No protocol prevents that, because the earlier release takes no part.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::mem;

use super::Context;
use crate::call::{Failure, NotFinalized};
use crate::error::Refused;
use crate::format;
use crate::ids::{RequestId, len_u64};
use crate::io::Output;
use crate::node::cluster::Cluster;
use crate::node::peers::Peers;
use crate::ordered::OrdMap;
use crate::time::Instant;
use crate::wire::finalize::{FinalizeRequest, FinalizeResponse, Obstacle};
use crate::wire::message::Message;

/// This node's calls that finalize an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::node) struct Finalizations {
    pending: OrdMap<RequestId, Finalization>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Finalization {
    format: u8,
    deadline: Instant,
    /// When the request is next sent.
    due: Instant,
    /// Whether a check has succeeded.
    commits: bool,
    /// The obstacle that was reported last.
    obstacle: Option<Obstacle>,
}

/// The state of the node, as far as it affects where a request goes.
#[derive(Clone, Copy)]
pub(in crate::node) struct Role {
    /// Whether the node's start is durable.
    pub(in crate::node) may_send: bool,
    pub(in crate::node) leads_registry: bool,
}

impl Finalizations {
    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.values().map(|call| call.due.min(call.deadline)).min()
    }

    /// See [`Node::finalize_upgrade`](crate::Node::finalize_upgrade). `supported` is this node's
    /// newest format.
    pub(in crate::node) fn start(
        &mut self,
        now: Instant,
        (request, deadline): (RequestId, Instant),
        format: u8,
        supported: u8,
    ) -> Result<(), Refused> {
        if !format::is_known(format, supported) {
            let what = "a format that this release does not know: `ring status` shows the number";
            return Err(Refused::Invalid { what });
        }
        if self.len() >= CALLS_MAX {
            let limit = len_u64(CALLS_MAX);
            return Err(Refused::Full { what: "the table of finalizations", limit });
        }
        let call = Finalization { format, deadline, due: now, commits: false, obstacle: None };
        self.pending.insert(request, call);
        Ok(())
    }

    pub(in crate::node) fn cancel(&mut self, request: RequestId) {
        self.pending.remove(&request);
    }

    /// Ends the calls that are decided or overdue, and repeats the requests that are due.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>, role: Role) {
        if self.pending.is_empty() {
            return;
        }
        let now = cx.now;
        for (request, mut call) in mem::take(&mut self.pending) {
            // A leader of an earlier release takes every member to be older, so the caller's own
            // view comes first.
            let older = cx.cluster.older_member(call.format, cx.peers);
            call.obstacle = older.map(Obstacle::Older).or(call.obstacle);
            if cx.cluster.version() >= call.format {
                cx.out.push(Output::Finalization { request, result: Ok(()) });
            } else if !call.commits && matches!(call.obstacle, Some(Obstacle::Older(_))) {
                cx.out.push(call.fail(request, Failure::Older, cx.cluster, cx.peers));
            } else if call.deadline <= now {
                let failure =
                    if call.commits { Failure::OutcomeUnknown } else { Failure::Deadline };
                cx.out.push(call.fail(request, failure, cx.cluster, cx.peers));
            } else {
                if call.due <= now {
                    call.due = now + cx.config.timers.retry;
                    if role.may_send {
                        send(cx, &FinalizeRequest::new(request.0, call.format, call.commits), role);
                    }
                }
                self.pending.insert(request, call);
            }
        }
    }

    pub(in crate::node) fn on_response(&mut self, now: Instant, response: &FinalizeResponse) {
        let Some(call) = self.pending.get_mut(&RequestId(response.call)) else {
            return;
        };
        call.obstacle = response.obstacle;
        if !call.commits && call.obstacle.is_none() {
            call.commits = true;
            call.due = now;
        }
    }

    /// Fails all pending calls after a halt.
    pub(super) fn close(&mut self, cluster: &Cluster, peers: &Peers, out: &mut Vec<Output>) {
        for (request, call) in mem::take(&mut self.pending) {
            out.push(call.fail(request, Failure::Closed { maybe: call.commits }, cluster, peers));
        }
    }
}

impl Finalization {
    fn fail(
        self,
        request: RequestId,
        failure: Failure,
        cluster: &Cluster,
        peers: &Peers,
    ) -> Output {
        // Without a majority, the registry has no leader that could name the missing members.
        let unreachable =
            || cluster.members_without(self.format, peers).next().map(Obstacle::Unreachable);
        let obstacle = self.obstacle.or_else(unreachable);
        let member = obstacle.and_then(Obstacle::member).map(|id| match peers.name_of(id) {
            Some(name) => name.clone(),
            None => id.to_string(),
        });
        Output::Finalization { request, result: Err(NotFinalized { failure, member, obstacle }) }
    }
}

fn send(cx: &mut Context<'_>, request: &FinalizeRequest, role: Role) {
    let mut members = cx.cluster.registry_members(cx.peers);
    // Until the first table, that list has only the other members.
    if role.leads_registry && !members.contains(&cx.peers.me()) {
        members.push(cx.peers.me());
    }
    for member in members {
        if cx.peers.decodes(member, request.since()) {
            cx.send(member, Message::Finalize(request.clone()));
        }
    }
}

/// The maximum number of finalizations that one node has in flight.
const CALLS_MAX: usize = 64;

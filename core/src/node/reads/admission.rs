//! Decides whether a replica serves a query, or sends its caller elsewhere.
//!
//! A refusal costs the caller one round trip, whereas a read that cannot finish costs it a timeout.
//! A replica therefore refuses whenever it can foresee that.

use super::Context;
use super::pending::{PendingReads, ReadRequest};
use crate::config::Limits;
use crate::ids::{GroupId, MemberId};
use crate::node::health::Health;
use crate::node::space::Space;
use crate::shard::command::Query;
use crate::shard::topic::job::query::JobQuery;
use crate::wire::message::AskError;

/// The reason to refuse a query, if there is one.
pub(super) fn refusal(
    cx: &Context<'_>,
    request: &ReadRequest,
    pending: &PendingReads,
    (is_too_sick, space): (bool, &Space),
) -> Option<AskError> {
    let Some(group) = cx.replicas.get(&request.group).filter(|group| group.serves_reads()) else {
        return Some(AskError::NotReplica);
    };
    let leader = group.raft.leader().map(|leader| leader.member);
    if request.needs_read_index() && space.may_be_suspended(group) {
        Some(AskError::NoLeader)
    } else if is_too_sick {
        Some(redirection(cx, request.caller, request.group).unwrap_or(AskError::NoLeader))
    } else if !pending.has_room(request.is_watch(), reads_max(&request.query, &cx.config.limits)) {
        Some(AskError::Busy)
    } else if request.linearizable && leader.is_some_and(|leader| !cx.peers.is_reached(leader)) {
        // The request for a read index would be lost.
        Some(AskError::NoLeader)
    } else if request.query.needs_leader() && !group.raft.is_leader() {
        Some(leader.map_or(AskError::NoLeader, |leader| AskError::Locked { leader }))
    } else {
        None
    }
}

/// Whether a sick follower leaves a query to the other replicas. It keeps those that they cannot
/// serve as well: later pages, backups while its store works, and its own application's local
/// reads.
pub(super) fn is_too_sick(cx: &Context<'_>, request: &ReadRequest, health: &Health) -> bool {
    if !health.is_out_of_service() || !is_follower_in(cx, request.group) {
        return false;
    }
    if matches!(request.query, Query::Backup { .. }) {
        return health.is_store_stalled();
    }
    let is_remote = request.caller != cx.peers.me();
    !request.continues() && (!request.is_local() || (is_remote && health.is_store_stalled()))
}

pub(super) fn is_follower_in(cx: &Context<'_>, id: GroupId) -> bool {
    cx.replicas.get(&id).is_some_and(|group| !group.raft.is_leader())
}

/// The error that sends a caller to the leader at once, if another member is known to lead.
pub(super) fn redirection(cx: &Context<'_>, caller: MemberId, group: GroupId) -> Option<AskError> {
    let leader = cx.replicas.get(&group)?.raft.leader()?.member;
    (leader != cx.peers.me() && cx.peers.is_reached(caller)).then_some(AskError::Locked { leader })
}

/// Waits for jobs leave a quarter of the limit to the polls of the workers that will end them.
fn reads_max(query: &Query, limits: &Limits) -> usize {
    match query.of_queue() {
        Some(JobQuery::Wait(_)) => limits.reads - limits.reads / 4,
        Some(_) | None => limits.reads,
    }
}

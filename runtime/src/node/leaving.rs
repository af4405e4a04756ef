//! The step of a clean shutdown in which a member leaves its cluster.
//!
//! A member in memory can never return. If it only closed, it would remain a voter, and replacing a
//! few such members would cost shards their majority. It therefore leaves by default.

use std::time::Duration;

use ring_core::event::Event;
use ring_core::ids::MemberId;
use ring_core::registry::{Assignment, ChangeRefused, Table};

use super::Node;
use super::metrics::with_core;
use crate::error::open::LEAVES_WHILE_SHARED;
use crate::options::Data;
use crate::state::Shared;
use crate::state::events::{Events, Phase};
use crate::sys::time;

impl Node {
    /// Makes [`Node::close`] first [leave](Node::leave) the cluster, which may take up to `limit`.
    /// Use it for a member that will not return. A member in memory has a limit of 8 s by default.
    /// A limit of zero turns it off, as for a test that imitates a crash. It has no effect on a
    /// client, a shared node, or one that is dropped.
    ///
    /// The leave is never forced. The member closes without it at the limit, or as soon as no
    /// connected member could take its replicas. It then logs those that other members still need.
    pub fn leave_on_close(&self, limit: Duration) {
        if self.is_shared() && !limit.is_zero() {
            self.inner.shared.logger.run(|| tracing::error!("{}", LEAVES_WHILE_SHARED));
        }
        *self.inner.shared.shutdown.leave_limit.lock() = limit;
    }
}

/// Leaves the cluster if the member has a limit for that. Needs the timers of a runtime.
pub(super) async fn before_close(shared: &Shared) {
    let is_up = *shared.events.phase().borrow() == Phase::Up;
    let limit = *shared.shutdown.leave_limit.lock();
    if !is_up || shared.options.client || limit.is_zero() {
        return;
    }
    let me = shared.me;
    *shared.shutdown.leave_runtime.lock() = tokio::runtime::Handle::try_current().ok();
    let cause = match time::timeout(limit, leave(shared, me)).await {
        Ok(()) => "no connected member could take them".into(),
        Err(_) => format!("they did not move within {limit:?}"),
    };
    *shared.shutdown.leave_runtime.lock() = None;
    warn_of_replicas(shared, me, &cause);
}

/// Whether this member is in memory and alone, so that it has nothing to hand over or to record.
pub(super) fn ends_its_cluster(shared: &Shared) -> bool {
    shared.options.data == Data::Memory && !has_connected_member(shared)
}

/// Resolves once this member has left, or cannot leave. The request is repeated, because a refusal
/// is transient while links are coming up.
async fn leave(shared: &Shared, me: MemberId) {
    let mut events = Events::of(&shared.events);
    while has_connected_successor(shared, me) {
        if with_core(shared, |node, _| node.leave(false)).await.is_err()
            || time::timeout(shared.options.timers.heartbeat, ended(&mut events)).await.is_ok()
        {
            return;
        }
    }
}

async fn ended(events: &mut Events) {
    while let Some(event) = events.next().await {
        let is_last = matches!(event, Event::ChangeRefused { reason: ChangeRefused::LastMember });
        if is_last || event == Event::Left {
            return;
        }
    }
}

fn has_connected_successor(shared: &Shared, me: MemberId) -> bool {
    let connected = shared.events.connected();
    match shared.events.table() {
        Some(table) => successors(&table, me).any(|member| connected.contains(&member)),
        // Initial members are up before they have a table.
        None => has_connected_member(shared),
    }
}

fn has_connected_member(shared: &Shared) -> bool {
    shared.events.connected().iter().any(|&peer| peer != shared.me && !peer.is_client())
}

/// Warns of the replicas that remain after an attempt to leave, unless this is the last member.
fn warn_of_replicas(shared: &Shared, me: MemberId, cause: &str) {
    let Some(table) = shared.events.table() else { return };
    let groups: Vec<String> = held(&table, me).map(|it| it.group.to_string()).collect();
    if !groups.is_empty() && successors(&table, me).next().is_some() {
        tracing::warn!(
            target: "libring::health",
            replicas = groups.len(),
            groups = groups[..groups.len().min(LISTED_MAX)].join(", "),
            "closing before the leave has ended: member {:?} still holds replicas, because \
             {cause}. {}If the cluster keeps running, remove this member with `ring leave` before \
             you stop another",
            shared.options.name,
            describe_obstacle(shared, &table, me).unwrap_or_default()
        );
    }
}

/// Names the missing members for which the leave has waited, and what is at risk without them.
fn describe_obstacle(shared: &Shared, table: &Table, me: MemberId) -> Option<String> {
    let connected = shared.events.connected();
    let stuck = table.stuck_leave(me, |member| connected.contains(&member))?;
    let names = stuck.awaited.iter().filter_map(|&member| table.member(member));
    let names = names.map(|member| format!("{:?}", member.name)).collect::<Vec<_>>().join(", ");
    let risk = match stuck.at_risk.len() {
        0 => String::from("these groups will lack a replica"),
        groups => format!("{groups} of these groups may have no majority without this member"),
    };
    let otherwise = match stuck.is_majority_lost {
        true => "see `ring recover`",
        false => "remove it with `ring leave`",
    };
    Some(format!(
        "The leave has waited for {names}, and {risk}. Start each missing member, or {otherwise}. "
    ))
}

/// The other members that may receive replicas.
fn successors(table: &Table, me: MemberId) -> impl Iterator<Item = MemberId> {
    table.active().filter(move |&(id, weight)| id != me && weight > 0).map(|(id, _)| id)
}

/// The groups that have a replica on this member.
fn held(table: &Table, me: MemberId) -> impl Iterator<Item = &Assignment> {
    table.groups.iter().filter(move |group| group.replicas().any(|replica| replica.member == me))
}

/// The maximum number of groups that a warning names.
const LISTED_MAX: usize = 32;

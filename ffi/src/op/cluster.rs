//! Operations on the cluster and on this node: members, owners, replicas, upgrades and health.

use std::sync::Arc;

use bytes::Bytes;
use libring::diagnostics::{Level, Standing, Verdict};
use libring::raw::{Action, Operation};
use libring::{ClusterId, Member, MemberId, MemberState, Placement, slot_of};
use ring_core::ids::len_u64;
use serde_json::{Value, json};

use super::input::{Input, Read};
use super::{Command, plain};
use crate::error::Fault;
use crate::header::types::{
    RING_EV_DONE, RING_FORCE, RING_VERDICT_AT_RISK, RING_VERDICT_HEALTHY, RING_VERDICT_NOT_WORKING,
    RING_WITH_CLIENTS,
};
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;

pub(super) fn status(input: &mut Input<'_>) -> Read {
    input.operation = Some(match input.member() {
        Some(member) => Operation::of("", &Action::Status { member }),
        None => Operation::new("status of this member"),
    });
    Ok(Command::Status(input.member()))
}

pub(super) fn leave(input: &mut Input<'_>) -> Read {
    let force = input.has(RING_FORCE);
    input.operation = Some(match input.member() {
        Some(member) => Operation::of("", &Action::Leave { member, force }),
        None => Operation::new("leave of this member"),
    });
    Ok(Command::Leave { member: input.member(), force })
}

pub(super) fn owners(input: &mut Input<'_>) -> Read {
    let key = input.key()?;
    input.name_after(&key);
    Ok(Command::Query(LocalQuery::Owners { key, count: count_of_owners(input) }))
}

pub(super) fn slot_owners(input: &mut Input<'_>) -> Read {
    let target = input.op().target;
    let wrong = |_| Fault::invalid(format!("target: {target}; a slot is 0 to 65,535"));
    let slot = u16::try_from(target).map_err(wrong)?;
    Ok(Command::Query(LocalQuery::SlotOwners { slot, count: count_of_owners(input) }))
}

pub(super) fn members(input: &mut Input<'_>) -> Read {
    Ok(Command::Query(LocalQuery::Members { with_clients: input.has(RING_WITH_CLIENTS) }))
}

pub(super) fn id(_: &mut Input<'_>) -> Read {
    Ok(Command::Query(LocalQuery::ClusterId))
}

pub(super) fn join(input: &mut Input<'_>) -> Read {
    let address = input.value_text()?;
    input.operation = Some(Operation::on("join of", address));
    Ok(Command::Join(address.to_owned()))
}

pub(super) fn replication(_: &mut Input<'_>) -> Read {
    Ok(Command::Call(Action::Replication))
}

pub(super) fn set_replication(input: &mut Input<'_>) -> Read {
    let replicas = u32::try_from(input.op().limit).unwrap_or(u32::MAX);
    Ok(Command::Call(Action::SetReplication { replicas }))
}

pub(super) fn finalize(input: &mut Input<'_>) -> Read {
    Ok(Command::Finalize(u8::try_from(input.op().limit).unwrap_or(u8::MAX)))
}

fn count_of_owners(input: &Input<'_>) -> usize {
    usize::try_from(input.op().limit.max(1)).unwrap_or(usize::MAX)
}

pub(super) fn begin_status(
    handle: &Arc<Handle>,
    ticket: Ticket,
    member: Option<MemberId>,
) -> Result<u64, Fault> {
    let member = member.unwrap_or(handle.node.whoami());
    plain::begin(handle, ticket, "", Action::Status { member })
}

pub(super) fn begin_leave(
    handle: &Arc<Handle>,
    ticket: Ticket,
    member: Option<MemberId>,
    force: bool,
) -> Result<u64, Fault> {
    let member = member.unwrap_or(handle.node.whoami());
    plain::begin(handle, ticket, "", Action::Leave { member, force })
}

/// Adds an address to dial.
pub(super) fn begin_join(
    handle: &Arc<Handle>,
    ticket: Ticket,
    address: String,
) -> Result<u64, Fault> {
    let node = handle.node.clone();
    let joined = async move { node.join([address]).await.map(|()| (0, Bytes::new())) };
    task::spawn(handle, ticket, Policy::short(Effect::Write), joined)
}

/// Core repeats this call's requests. It also enforces the timeout, because only core knows the
/// outcome and the obstacle.
pub(super) fn begin_finalize(
    handle: &Arc<Handle>,
    ticket: Ticket,
    format: u8,
) -> Result<u64, Fault> {
    let (node, timeout) = (handle.node.clone(), handle.timeout_of(&ticket));
    let work = |_| Ok(async move { node.finalize_upgrade_within(format, timeout).await });
    task::spawn_with(handle, ticket, Policy::lasting(Effect::Write), work, |_, ticket, result| {
        result.map_or_else(|error| ticket.failed(&error.into()), |_| ticket.done())
    })
}

/// Collects the node's metrics in the Prometheus format.
pub(super) fn begin_metrics(handle: &Arc<Handle>, ticket: Ticket) -> Result<u64, Fault> {
    let node = handle.node.clone();
    let measured = async move { Ok((0, node.metrics_text().await?.into())) };
    task::spawn(handle, ticket, Policy::short(Effect::None), measured)
}

/// The verdict enforces its own timeout, at which it reports the members that have not responded.
pub(super) fn begin_verdict(handle: &Arc<Handle>, ticket: Ticket) -> Result<u64, Fault> {
    let (node, timeout) = (handle.node.clone(), ticket.timeout.unwrap_or(Verdict::TIMEOUT));
    task::spawn(handle, ticket, Policy::lasting(Effect::None), async move {
        let Verdict { level, summary, problems, notes, .. } = node.verdict_within(timeout).await?;
        let code = match level {
            Level::Healthy => RING_VERDICT_HEALTHY,
            Level::AtRisk => RING_VERDICT_AT_RISK,
            Level::NotWorking => RING_VERDICT_NOT_WORKING,
        };
        let json = json!({
            "level": level.as_str(),
            "summary": summary,
            "problems": problems,
            "notes": notes,
        });
        Ok((code.into(), json.to_string().into()))
    })
}

pub(super) fn answer(handle: &Handle, ticket: Ticket, query: &LocalQuery) -> u64 {
    let node = &handle.node;
    let zones = node.zones();
    let listed = |member: Member| {
        let Member { id, name, address, weight, standing, state, tags, connected } = member;
        let zone = zones.of(id).map(String::from);
        Listed { id, name, address, weight, zone, standing, state, tags, connected }
    };
    let membership = || {
        let view = node.view();
        let members = view.members.into_iter().map(listed).collect();
        Membership { members, clients: view.clients }
    };
    let ids = (node.whoami(), Some(node.cluster_id()));
    let done = query_completion(ticket.tag, query, ids, &node.ring(), membership);
    ticket.end(done)
}

/// A query that a node answers from its local state.
#[derive(Debug)]
pub(crate) enum LocalQuery {
    Owners { key: Bytes, count: usize },
    SlotOwners { slot: u16, count: usize },
    Members { with_clients: bool },
    ClusterId,
}

/// Builds the completion event of a local query, such as a lookup of a key's owners.
pub(crate) fn query_completion(
    tag: u64,
    query: &LocalQuery,
    (me, cluster): (MemberId, Option<ClusterId>),
    ring: &Placement,
    membership: impl FnOnce() -> Membership,
) -> Event {
    let event = Event { tag, kind: RING_EV_DONE, ..Event::default() };
    let owners = |slot, count, event| {
        let owners = ring.owners(slot, count);
        let data: Vec<u8> = owners.iter().flat_map(|id| id.0.to_ne_bytes()).collect();
        let a = owners.first().map_or(0, |owner| owner.0);
        Event { a, b: len_u64(owners.len()), data: data.into(), ..event }
    };
    match query {
        LocalQuery::Owners { key, count } => owners(slot_of(key), *count, event),
        LocalQuery::SlotOwners { slot, count } => owners(*slot, *count, event),
        LocalQuery::ClusterId => Event { a: cluster.map_or(0, |cluster| cluster.0), ..event },
        LocalQuery::Members { with_clients } => {
            let Membership { members, clients } = membership();
            let mut listed: Vec<Value> = members.into_iter().map(Listed::json).collect();
            if *with_clients {
                let client = |id: MemberId| json!({ "id": id.0, "client": true });
                listed.extend(clients.into_iter().map(client));
            }
            let b = len_u64(listed.len());
            Event { a: me.0, b, data: Value::from(listed).to_string().into(), ..event }
        }
    }
}

/// The members and clients that a node knows.
pub(crate) struct Membership {
    pub(crate) members: Vec<Listed>,
    /// The clients that are connected to this node.
    pub(crate) clients: Vec<MemberId>,
}

/// A registered member and its state.
pub(crate) struct Listed {
    pub(crate) id: MemberId,
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) weight: u16,
    pub(crate) zone: Option<String>,
    pub(crate) standing: Standing,
    pub(crate) state: Option<MemberState>,
    pub(crate) tags: Vec<(String, String)>,
    pub(crate) connected: bool,
}

impl Listed {
    fn json(self) -> Value {
        let standing = match self.standing {
            Standing::Active => "Active",
            Standing::Leaving => "Leaving",
            Standing::Lost => "Lost",
        };
        let state = self.state.map(|state| match state {
            MemberState::Alive => "alive",
            MemberState::Suspect => "suspect",
            MemberState::Dead => "failed",
            MemberState::Left => "left",
        });
        let tags: serde_json::Map<String, Value> =
            self.tags.into_iter().map(|(key, value)| (key, Value::from(value))).collect();
        json!({
            "id": self.id.0,
            "name": self.name,
            "address": self.address,
            "weight": self.weight,
            "zone": self.zone,
            "standing": standing,
            "state": state,
            "tags": tags,
            "connected": self.connected,
        })
    }
}

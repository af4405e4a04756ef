//! Converts node events and the results of operations to C events for the host program.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::{Operation, Reply};
use libring::{
    Error, Event as NodeEvent, Failure, Halt, MemberChange, MemberId, Revision, RingEvent,
};
use ring_core::ids::len_u64;
use serde_json::{Value, json};

use crate::error::{Fault, cause_of_halt, message};
use crate::header::job::RING_EV_SCHEDULE_STALLED;
use crate::header::status::{self, ring_status_t};
use crate::header::topic::RING_EV_PROC_DISABLED;
use crate::header::types::{
    RING_EV_DONE, RING_EV_FAULT, RING_EV_GATHERING, RING_EV_HALTED, RING_EV_LEADER,
    RING_EV_LEASE_LOST, RING_EV_LEFT, RING_EV_LOST, RING_EV_MEMBER, RING_EV_MOVE, RING_EV_READY,
    RING_EV_RECONNECTING, RING_EV_REFUSED, RING_EV_REFUSED_BY, RING_EV_STATE, RING_EV_STAYS,
    RING_EV_STEAL, RING_EV_TOPIC_AHEAD, RING_EV_UNREACHABLE, RING_MEMBER_FAILED,
    RING_MEMBER_JOINED, RING_MEMBER_LEFT, RING_MEMBER_RECOVERED, RING_MEMBER_SUSPECT,
    RING_MEMBER_UPDATED,
};
use crate::op::topic::encode;
use crate::op::{keys, semaphore, transaction};
use crate::queue::Event;

/// The completion event (DONE) of a failed operation.
pub(crate) fn failed(tag: u64, id: u64, fault: &Fault) -> Event {
    let data = match &fault.text {
        Cow::Borrowed(text) => Bytes::from_static(text.as_bytes()),
        Cow::Owned(text) => Bytes::copy_from_slice(text.as_bytes()),
    };
    Event { tag, id, kind: RING_EV_DONE, status: fault.code, data, ..Event::default() }
}

impl Event {
    /// Prefixes the message of a failure with the name of the call and of the object that it acted
    /// on. Two kinds of event data are left unchanged: a handler's error message, and the key at
    /// which a scan resumes.
    pub(crate) fn name_failure(&mut self, operation: &Operation) {
        let has_text = !matches!(
            self.status,
            status::RING_OK | status::RING_HANDLER_ERROR | status::RING_INTERRUPTED
        );
        if has_text && !self.data.is_empty() {
            self.data =
                message(operation, self.status, &String::from_utf8_lossy(&self.data)).into();
        }
    }
}

/// The DONE of an operation other than a scan.
pub(crate) fn done(tag: u64, id: u64, answer: Result<Reply, Error>) -> Event {
    let event = Event { tag, id, kind: RING_EV_DONE, ..Event::default() };
    match answer {
        Ok(Reply::Written { revision }) => Event { a: revision.0, ..event },
        Ok(Reply::Deleted { existed, revision }) => {
            Event { a: revision.0, b: u64::from(existed), ..event }
        }
        Ok(Reply::Compared { swapped, revision }) => {
            let status = if swapped { status::RING_OK } else { status::RING_CONFLICT };
            Event { status, a: revision.0, ..event }
        }
        Ok(Reply::Value(found)) => value(event, found),
        Ok(Reply::Local { found, age }) => Event { b: staleness(age), ..value(event, found) },
        Ok(Reply::Info { info, replicas, voters, leader }) => {
            let ids = |members: Vec<MemberId>| Vec::from_iter(members.iter().map(|id| id.0));
            let data = json!({
                "shard": info.group.0,
                "replicas": ids(replicas),
                "voters": ids(voters),
                "leader": leader.map(|member| member.0),
                "keys": info.keys,
                "bytes": info.bytes,
                "revision": info.revision.0,
                "applied": info.applied.0,
                "applied_term": info.applied_term.0,
                "budget": info.budget.map(|budget| json!({
                    "max_bytes": budget.max_bytes,
                    "bytes": budget.bytes,
                    "keys": budget.keys,
                    "evictions": budget.evictions,
                })),
            });
            let (a, b) = (info.revision.0, info.keys);
            Event { a, b, data: data.to_string().into(), ..event }
        }
        Ok(Reply::Status(status)) => match serde_json::to_vec(&status) {
            Ok(data) => Event { a: status.member.0, data: data.into(), ..event },
            Err(e) => failed(tag, id, &Fault::new(status::RING_IO, e.to_string())),
        },
        Ok(Reply::Semaphore(outcome)) => semaphore::done(event, &outcome),
        Ok(Reply::SemaphoreAnswer(answer)) => semaphore::found(event, &answer),
        Ok(Reply::Committed) => event,
        Ok(Reply::Replication(replicas)) => Event { a: replicas.into(), ..event },
        Ok(Reply::Appended(ids)) => encode::appended(event, &ids),
        Ok(Reply::Topic(outcome)) => encode::done(event, outcome),
        Ok(Reply::TopicAnswer(answer)) => encode::found(event, *answer),
        Ok(Reply::Unclaimed) => encode::unclaimed(tag, id),
        Ok(Reply::Conflict(conflict)) => transaction::conflict(tag, id, conflict),
        Ok(Reply::Incremented { value, revision }) => {
            let data = value.to_string().into();
            Event { a: revision.0, b: value.cast_unsigned(), data, ..event }
        }
        Ok(Reply::Ttl(found)) => keys::lifetime(event, found),
        Ok(Reply::Values(values)) => keys::values(event, &values),
        Ok(Reply::KeyRefused(error)) => failed(tag, id, &Error::Key(error).into()),
        Ok(
            Reply::Page { .. }
            | Reply::Held { .. }
            | Reply::Changes { .. }
            | Reply::Expiring { .. }
            | Reply::Compacted { .. }
            | Reply::Transactions(_)
            | Reply::Placed { .. }
            | Reply::Names { .. }
            | Reply::Pairs { .. }
            | Reply::Delivered(_)
            | Reply::Step(_),
        ) => {
            let fault = Fault::new(status::RING_PANICKED, "a reply of the wrong kind");
            failed(tag, id, &fault)
        }
        // The result of a read that its caller abandoned.
        Err(Error::Failed(Failure::Interrupted)) => {
            let fault = Fault::new(status::RING_CANCELLED, "cancelled; the call had no effect");
            failed(tag, id, &fault)
        }
        Err(error) => failed(tag, id, &error.into()),
    }
}

fn value(event: Event, found: Option<(Bytes, Revision)>) -> Event {
    match found {
        Some((data, revision)) => Event { a: revision.0, data, ..event },
        None => Event { status: status::RING_NOT_FOUND, ..event },
    }
}

/// Encodes a read's staleness bound as ring.h specifies: nanoseconds, or `u64::MAX` if unknown.
pub(crate) fn staleness(age: Option<Duration>) -> u64 {
    age.map_or(u64::MAX, |age| u64::try_from(age.as_nanos()).unwrap_or(u64::MAX - 1))
}

/// Converts a node event; `None` if the host does not receive it.
pub(crate) fn event_from(event: &NodeEvent) -> Option<Event> {
    let at = |address: &Option<String>| address.as_deref().map_or_else(Bytes::new, bytes_of);
    let id = |member: &Option<MemberId>| member.map_or(0, |member| member.0);
    let made = |kind, a, b, data| Some(Event { kind, a, b, data, ..Event::default() });
    match event {
        NodeEvent::PeerConnected { member, address } => {
            made(RING_EV_MEMBER, member.0, 1, at(address))
        }
        NodeEvent::PeerDisconnected { member, address } => {
            made(RING_EV_MEMBER, member.0, 0, at(address))
        }
        NodeEvent::PeerReconnecting { member, address } => {
            made(RING_EV_RECONNECTING, member.0, 0, bytes_of(address))
        }
        NodeEvent::PeerFailed { member, address } => {
            made(RING_EV_UNREACHABLE, id(member), 0, bytes_of(address))
        }
        NodeEvent::PeerRefused { member, address, reason, by_us, older } => {
            let kind = if *by_us { RING_EV_REFUSED } else { RING_EV_REFUSED_BY };
            let address = address.as_deref().unwrap_or_default();
            let why = libring::diagnostics::explain_refused(reason, older.as_deref());
            let data = Bytes::from(format!("{address}{why}"));
            made(kind, id(member), len_u64(address.len()), data)
        }
        NodeEvent::PeerFault { member, address, what } => {
            let address = address.as_deref().unwrap_or_default();
            let data = Bytes::from(format!("{address}{what}"));
            made(RING_EV_FAULT, id(member), len_u64(address.len()), data)
        }
        NodeEvent::PromiseLost { loss, groups } => {
            let name = loss.member().map_or_else(String::new, |member| member.to_string());
            let data = bytes_of(loss.explain(&name, groups));
            made(RING_EV_LOST, id(&loss.member()), len_u64(groups.len()), data)
        }
        NodeEvent::LeaseLost { name, holder, token } => {
            let data = [name.as_bytes(), holder].concat();
            made(RING_EV_LEASE_LOST, token.0, len_u64(name.len()), data.into())
        }
        NodeEvent::LeaderChanged { group, leader, .. } => {
            made(RING_EV_LEADER, u64::from(group.0), id(leader), Bytes::new())
        }
        NodeEvent::Member { peer, change } => {
            made(RING_EV_STATE, peer.id.0, code_of(*change), bytes_of(&peer.name))
        }
        NodeEvent::TopicAhead { topic, ms } => made(RING_EV_TOPIC_AHEAD, *ms, 0, bytes_of(topic)),
        NodeEvent::ProcDisabled { topic, name } => {
            made(RING_EV_PROC_DISABLED, 0, len_u64(name.len()), format!("{name}{topic}").into())
        }
        NodeEvent::ScheduleStalled { queue, name, problem } => {
            let data = json!({ "queue": queue, "name": name, "problem": problem });
            made(RING_EV_SCHEDULE_STALLED, 0, 0, data.to_string().into())
        }
        NodeEvent::Ready => made(RING_EV_READY, 0, 1, Bytes::new()),
        NodeEvent::NotReady => made(RING_EV_READY, 0, 0, Bytes::new()),
        NodeEvent::Gathering { found, expect, .. } => {
            let data = Bytes::from(Value::from(found.clone()).to_string());
            made(RING_EV_GATHERING, len_u64(found.len()), u64::from(*expect), data)
        }
        NodeEvent::ChangeRefused { reason } => {
            made(RING_EV_STAYS, 0, 0, Bytes::from(reason.to_string()))
        }
        NodeEvent::Left => made(RING_EV_LEFT, 0, 0, Bytes::new()),
        NodeEvent::Halted { reason } => {
            let status = code_of_halt(reason);
            let data = Bytes::from(reason.to_string());
            let b = cause_of_halt(reason);
            Some(Event { kind: RING_EV_HALTED, status, b, data, ..Event::default() })
        }
        NodeEvent::Ring(RingEvent::Move { to, slots }) => Some(slots_of(RING_EV_MOVE, *to, slots)),
        NodeEvent::Ring(RingEvent::Steal { from, slots }) => {
            Some(slots_of(RING_EV_STEAL, *from, slots))
        }
        // The host gets this information from RING_OP_TRACK, ring_node_open(), RING_OP_MEMBERS,
        // RING_OP_OWNERS and RING_OP_REPLICATION instead.
        NodeEvent::Ring(_)
        | NodeEvent::LeaseRenewed { .. }
        | NodeEvent::Up { .. }
        | NodeEvent::DirectoryChanged { .. }
        | NodeEvent::ReplicationChanged { .. }
        | NodeEvent::RingChanged { .. } => None,
        // This event appears only as a warning in the log output.
        NodeEvent::OffsetIgnored { .. } => None,
        _ => None,
    }
}

fn bytes_of(text: impl AsRef<str>) -> Bytes {
    Bytes::copy_from_slice(text.as_ref().as_bytes())
}

fn code_of_halt(reason: &Halt) -> ring_status_t {
    if matches!(reason, Halt::Defect { .. }) { status::RING_PANICKED } else { status::RING_HALTED }
}

/// The event for hash ring slots that moved to or from `member`.
fn slots_of(kind: u32, member: Option<MemberId>, slots: &[Range<u32>]) -> Event {
    let data = slots.iter().flat_map(|range| [range.start, range.end]).flat_map(u32::to_ne_bytes);
    let data: Vec<u8> = data.collect();
    let count: u64 = slots.iter().map(|range| u64::from(range.end - range.start)).sum();
    let a = member.map_or(0, |member| member.0);
    Event { kind, a, b: count, data: data.into(), ..Event::default() }
}

fn code_of(change: MemberChange) -> u64 {
    match change {
        MemberChange::Joined => RING_MEMBER_JOINED,
        MemberChange::Suspect => RING_MEMBER_SUSPECT,
        MemberChange::Recovered => RING_MEMBER_RECOVERED,
        MemberChange::Failed => RING_MEMBER_FAILED,
        MemberChange::Left => RING_MEMBER_LEFT,
        MemberChange::Updated => RING_MEMBER_UPDATED,
    }
}

//! The events of a node as an operation with many results.

use std::sync::Arc;

use libring::raw::Operation;
use serde_json::Value;

use super::arena::Arena;
use super::decode::lease;
use super::packed::Packed;
use super::types::{libring_event_t, libring_slots_t};
use crate::error::Fault;
use crate::header::job::RING_EV_SCHEDULE_STALLED;
use crate::header::topic::RING_EV_PROC_DISABLED;
use crate::header::types::*;
use crate::node::event::event_from;
use crate::node::operations::{Effect, Policy};
use crate::node::{Handle, task};
use crate::queue::Event;
use crate::queue::target::Target;

/// Passes the node's events to a queue, one at a time, so that the node's bounded buffer holds the
/// others. The `id` of each is the number of events missed so far.
pub(super) fn follow(handle: &Arc<Handle>, tag: u64, target: Target) -> Result<u64, Fault> {
    let ticket = handle.admit(tag, None, Operation::new("events of the node"), target)?;
    ticket.required_queue()?;
    let (this, mut events) = (Arc::clone(handle), handle.node.events());
    let work = |id| {
        Ok(async move {
            while let Some(event) = events.next().await {
                let Some(event) = event_from(&event) else { continue };
                task::emit(&this, id, vec![Event { id: events.missed(), ..event }]).await;
            }
            Err(libring::Failure::Closed { maybe: false }.into())
        })
    };
    task::spawn_with(handle, ticket, Policy::lasting(Effect::None), work, task::finish)
}

pub(super) fn decode(event: &Event, arena: &mut Arena) -> libring_event_t {
    let Event { kind, a, b, id: missed, .. } = *event;
    let mut data = Packed(&event.data);
    let bare = || libring_event_t { kind, missed, ..libring_event_t::default() };
    let of_member = libring_event_t { member_id: a, ..bare() };
    match kind {
        RING_EV_MEMBER | RING_EV_RECONNECTING | RING_EV_UNREACHABLE => {
            libring_event_t { up: b != 0, address: arena.text(data.0), ..of_member }
        }
        RING_EV_STATE => libring_event_t { change: b, name: arena.text(data.0), ..of_member },
        RING_EV_LEADER => libring_event_t { shard: a, member_id: b, ..bare() },
        RING_EV_READY => libring_event_t { up: b != 0, ..bare() },
        RING_EV_MOVE | RING_EV_STEAL => {
            let ranges =
                data.each(|range| libring_slots_t { start: range.u32(), end: range.u32() });
            let ranges: Vec<libring_slots_t> = ranges.collect();
            libring_event_t { range_count: ranges.len(), slots: arena.array(ranges), ..of_member }
        }
        RING_EV_REFUSED | RING_EV_REFUSED_BY | RING_EV_FAULT => {
            let address = arena.text(data.take(b));
            libring_event_t { address, message: arena.text(data.0), ..of_member }
        }
        RING_EV_LOST | RING_EV_STAYS | RING_EV_LEFT | RING_EV_HALTED => {
            libring_event_t { message: arena.text(data.0), ..of_member }
        }
        RING_EV_LEASE_LOST => {
            let lease = lease(data.take(b), data.0, a, arena);
            libring_event_t { lease: arena.keep(lease), ..bare() }
        }
        RING_EV_TOPIC_AHEAD => {
            let message = arena.text(format!("the ids are {a} ms ahead of this member's clock"));
            libring_event_t { topic: arena.text(data.0), message, ..bare() }
        }
        RING_EV_PROC_DISABLED => {
            libring_event_t { name: arena.text(data.take(b)), topic: arena.text(data.0), ..bare() }
        }
        RING_EV_SCHEDULE_STALLED => {
            let json: Value = serde_json::from_slice(data.0).unwrap_or_default();
            let [topic, name, message] = ["queue", "name", "problem"]
                .map(|field| arena.optional(json.get(field).and_then(Value::as_str)));
            libring_event_t { topic, name, message, ..bare() }
        }
        _ => bare(),
    }
}

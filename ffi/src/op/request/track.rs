//! Waits for a change of a key's owner.

use std::sync::Arc;

use bytes::Bytes;
use libring::{Error, Failure, Refused, Tracked};
use ring_core::node::Awaited;

use crate::error::Fault;
use crate::header::types::RING_EV_NEXT;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;

pub(crate) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    key: Bytes,
    awaited: Awaited,
) -> Result<u64, Fault> {
    ticket.required_queue()?;
    let work = |id| Ok(track(Arc::clone(handle), id, key, awaited));
    task::spawn_with(handle, ticket, Policy::lasting(Effect::None), work, task::finish)
}

/// Returns the key's new owner, or 0 if it has none.
async fn track(
    handle: Arc<Handle>,
    id: u64,
    key: Bytes,
    awaited: Awaited,
) -> Result<(u64, Bytes), Error> {
    let node = &handle.node;
    let mut track = match awaited {
        Awaited::Leaving => node.track(&key).await?,
        Awaited::LeavingOrNext => node.track_with_replica(&key).await?,
        Awaited::Coming => node.replica(&key).await?,
    };
    let mut owner = None;
    while let Some(tracked) = track.next().await {
        match tracked {
            Tracked::Left { to } => owner = to,
            Tracked::Came => owner = Some(node.whoami()),
            Tracked::Next { new, old } => {
                let (a, b) = (new.0, old.map_or(0, |old| old.0));
                let next = Event { id, kind: RING_EV_NEXT, a, b, ..Event::default() };
                task::emit(&handle, id, vec![next]).await;
            }
        }
    }
    match (owner, node.halt()) {
        (Some(owner), _) => Ok((owner.0, Bytes::new())),
        (None, Some(_)) => Err(Refused::Halted.into()),
        // Tracking ended without an owner. A key that moves to this member always has an owner, so
        // the node must have stopped.
        (None, None) if matches!(awaited, Awaited::Coming) => {
            Err(Error::Failed(Failure::Closed { maybe: false }))
        }
        (None, None) => Ok((0, Bytes::new())),
    }
}

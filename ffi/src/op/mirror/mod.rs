//! The operations on mirrors. Each runs a future of the Rust API on the node's threads. The host
//! owns a mirror's handle before it opens the mirror, so an open that it abandons leaks nothing.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | opening, refreshing, and waiting for a change |
//! | `slot.rs` | the state behind a handle; the mirrors of a node |

pub(crate) mod slot;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use libring::simulation::embedding;
use libring::{MirrorOptions, Range, Revision};

use self::slot::Slot;
use super::Command;
use super::input::{Input, Read};
use crate::error::Fault;
use crate::header::mirror::*;
use crate::header::status::RING_TIMEOUT;
use crate::header::types::RING_AFTER;
use crate::node::operations::{AtClose, Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;

/// An operation on a mirror.
#[derive(Debug)]
pub(crate) struct MirrorOp {
    mirror: u64,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Open(Range, MirrorOptions),
    Refresh,
    /// Waits for a state after this revision, or else after the mirror's position.
    Changed(Option<Revision>),
}

pub(super) fn open(input: &mut Input<'_>) -> Read {
    let mut options = MirrorOptions::new();
    if let Some(max_bytes) = input.args.number(RING_ARG_MAX_BYTES) {
        options = options.max_bytes(max_bytes.unsigned_abs());
    }
    if let Some(max_staleness) = input.args.time(RING_ARG_MAX_STALENESS) {
        options = options.max_staleness(max_staleness);
    }
    command(input, Kind::Open(range(input.op().flags, input.key()?, input.value()?)?, options))
}

pub(super) fn refresh(input: &mut Input<'_>) -> Read {
    command(input, Kind::Refresh)
}

pub(super) fn changed(input: &mut Input<'_>) -> Read {
    command(input, Kind::Changed(input.has(RING_AFTER).then_some(Revision(input.op().expect))))
}

fn command(input: &Input<'_>, kind: Kind) -> Read {
    Ok(Command::Mirror(Box::new(MirrorOp { mirror: input.op().target, kind })))
}

/// The range that `key`, `value` and RING_PREFIX define.
pub(crate) fn range(flags: u16, key: Bytes, value: Bytes) -> Result<Range, Fault> {
    let (from, to) = super::range(flags, key, value)?;
    Ok(to.into_iter().fold(Range::all().from(from), Range::to))
}

pub(super) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    partition: &str,
    op: MirrorOp,
) -> Result<u64, Fault> {
    let slot = handle.mirrors.find(op.mirror)?;
    let own = Arc::clone(&slot);
    let (timeout, deadline) = (ticket.timeout, handle.timeout_of(&ticket));
    match op.kind {
        Kind::Open(range, options) => spawn(handle, ticket, &slot, false, || {
            slot.begin_open()?;
            let partition = handle.node.partition(partition).with_deadline(deadline);
            Ok(async move {
                let opened = partition.mirror_with(range, options).await;
                opened.and_then(|it| own.on_loaded(it)).map_err(|error| own.fault(error))
            })
        }),
        Kind::Refresh => spawn(handle, ticket, &slot, false, || {
            let mirror = slot.read(|mirror| Ok(mirror.with_deadline(deadline)))?;
            Ok(async move {
                let revision = mirror.refresh().await.and_then(|()| mirror.revision());
                revision.map(|revision| revision.0).map_err(|error| own.fault(error))
            })
        }),
        Kind::Changed(after) => spawn(handle, ticket, &slot, after.is_none(), || {
            let mirror = slot.read(|mirror| Ok(mirror.clone()))?;
            let seen = after.unwrap_or(Revision(slot.position.load(Ordering::SeqCst)));
            Ok(async move {
                let changed = mirror.changed_after(seen);
                let revision = match timeout {
                    Some(timeout) => embedding::timeout(timeout, changed)
                        .await
                        .map_err(|_| Fault::new(RING_TIMEOUT, "no change came in time"))?,
                    None => changed.await,
                };
                revision.map(|revision| revision.0).map_err(|error| own.fault(error))
            })
        }),
    }
}

/// Runs the future that `work` makes, which returns a revision. Closing the mirror ends it.
fn spawn<F: Future<Output = Result<u64, Fault>> + Send + 'static>(
    handle: &Arc<Handle>,
    ticket: Ticket,
    slot: &Arc<Slot>,
    moves_position: bool,
    work: impl FnOnce() -> Result<F, Fault>,
) -> Result<u64, Fault> {
    let begin = |id| {
        let (work, user) = (work()?, slot.add_user(id)?);
        Ok(async move {
            let _user = user;
            work.await
        })
    };
    // A close of the node closes its mirrors, which ends their operations with a cause.
    let policy = Policy { at_close: AtClose::Wait, ..Policy::lasting(Effect::None) };
    let moved = moves_position.then(|| Arc::clone(slot));
    task::spawn_with(handle, ticket, policy, begin, move |_, ticket, result| {
        // Only a revision that the host receives counts, so a cancellation loses no change.
        if let (Some(slot), &Ok(revision)) = (moved, &result) {
            slot.position.fetch_max(revision, Ordering::SeqCst);
        }
        done(ticket, result)
    })
}

fn done(ticket: &Ticket, result: Result<u64, Fault>) -> Event {
    match result {
        Ok(revision) => Event { a: revision, ..ticket.done() },
        Err(fault) => Event { b: fault.detail, ..ticket.failed(&fault) },
    }
}

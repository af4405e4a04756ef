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
use std::time::Duration;

use bytes::Bytes;
use libring::raw::Operation;
use libring::simulation::embedding;
use libring::{MirrorError, MirrorOptions, Range, Revision};
use tokio::sync::oneshot;

use self::slot::Slot;
use super::args::Args;
use crate::error::Fault;
use crate::header::mirror::*;
use crate::header::status::RING_TIMEOUT;
use crate::header::types::{RING_AFTER, RING_EV_DONE, ring_op_t};
use crate::node::Handle;
use crate::node::event::failed;
use crate::node::pending::{Entry, OpKind};
use crate::queue::Event;
use crate::queue::sink::Sink;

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

impl MirrorOp {
    /// `key` and `value` are copies of those fields of `op`.
    pub(super) fn read(
        op: &ring_op_t,
        args: &Args<'_>,
        (key, value): (Bytes, Bytes),
    ) -> Result<Self, Fault> {
        let kind = match op.op {
            RING_OP_MIRROR_OPEN => {
                let mut options = MirrorOptions::new();
                if let Some(max_bytes) = args.number(RING_ARG_MAX_BYTES) {
                    options = options.max_bytes(max_bytes.unsigned_abs());
                }
                if let Some(max_staleness) = args.time(RING_ARG_MAX_STALENESS) {
                    options = options.max_staleness(max_staleness);
                }
                Kind::Open(range(op.flags, key, value)?, options)
            }
            RING_OP_MIRROR_REFRESH => Kind::Refresh,
            _ => Kind::Changed((op.flags & RING_AFTER != 0).then_some(Revision(op.expect))),
        };
        Ok(Self { mirror: op.target, kind })
    }

    /// The operation's name for error messages.
    pub(super) fn operation(&self, partition: &str) -> Operation {
        match self.kind {
            Kind::Open(..) => Operation::on("mirror of", partition),
            Kind::Refresh => Operation::new("refresh of a mirror"),
            Kind::Changed(_) => Operation::new("wait for a change of a mirror"),
        }
    }
}

/// The range that `key`, `value` and RING_PREFIX define.
pub(crate) fn range(flags: u16, key: Bytes, value: Bytes) -> Result<Range, Fault> {
    let (from, to) = super::range(flags, key, value)?;
    Ok(to.into_iter().fold(Range::all().from(from), Range::to))
}

impl Handle {
    pub(crate) fn begin_mirror(
        self: &Arc<Self>,
        (tag, partition, timeout): (u64, &str, Option<Duration>),
        op: MirrorOp,
        sink: Sink,
    ) -> Result<u64, Fault> {
        self.pending.check_lasting(self.tracks_max)?;
        let slot = self.mirrors.find(op.mirror)?;
        let own = Arc::clone(&slot);
        let deadline = timeout.unwrap_or(self.deadline);
        Ok(match op.kind {
            Kind::Open(range, options) => {
                slot.begin_open()?;
                let partition = self.node.partition(partition).with_deadline(deadline);
                self.spawn_mirror_op((tag, sink), slot, false, async move {
                    let opened = partition.mirror_with(range, options).await;
                    opened.and_then(|it| own.on_loaded(it)).map_err(|error| own.fault(error))
                })
            }
            Kind::Refresh => {
                let mirror = slot.read(|mirror| Ok(mirror.with_deadline(deadline)))?;
                self.spawn_mirror_op((tag, sink), slot, false, async move {
                    let revision = mirror.refresh().await.and_then(|()| mirror.revision());
                    revision.map(|revision| revision.0).map_err(|error| own.fault(error))
                })
            }
            Kind::Changed(after) => {
                let mirror = slot.read(|mirror| Ok(mirror.clone()))?;
                let seen = after.unwrap_or(Revision(slot.position.load(Ordering::SeqCst)));
                self.spawn_mirror_op((tag, sink), slot, after.is_none(), async move {
                    let changed = mirror.changed_after(seen);
                    let revision = match timeout {
                        Some(timeout) => embedding::timeout(timeout, changed)
                            .await
                            .map_err(|_| Fault::new(RING_TIMEOUT, "no change came in time"))?,
                        None => changed.await,
                    };
                    revision.map(|revision| revision.0).map_err(|error| own.fault(error))
                })
            }
        })
    }

    /// Runs `work`, which returns a revision, until it ends or is cancelled. Returns the id.
    fn spawn_mirror_op(
        self: &Arc<Self>,
        (tag, sink): (u64, Sink),
        slot: Arc<Slot>,
        moves_position: bool,
        work: impl Future<Output = Result<u64, Fault>> + Send + 'static,
    ) -> u64 {
        let (id, (stop, stopped)) = (self.pending.new_op(0), oneshot::channel());
        let wait = MirrorWait { slot: Arc::clone(&slot), moves_position, _stop: stop };
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Mirror(wait) });
        let this = Arc::clone(self);
        self.spawn(async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                result = work => this.end_mirror_op(id, result),
            }
        });
        if slot.is_closed() {
            // A concurrent close may have missed this operation.
            self.end_mirror_op(id, Err(MirrorError::Closed.into()));
        }
        id
    }

    /// Ends an operation on a mirror, unless it has ended.
    fn end_mirror_op(&self, id: u64, result: Result<u64, Fault>) {
        let Some(Entry { tag, sink, op_kind }) = self.pending.take_op(id) else { return };
        let event = match result {
            Ok(revision) => {
                // Only a revision that the host receives counts, so a cancellation loses no change.
                if let OpKind::Mirror(MirrorWait { slot, moves_position: true, .. }) = op_kind {
                    slot.position.fetch_max(revision, Ordering::SeqCst);
                }
                Event { tag, id, kind: RING_EV_DONE, a: revision, ..Event::default() }
            }
            Err(fault) => Event { b: fault.detail, ..failed(tag, id, &fault) },
        };
        self.emit_end(&sink, event);
    }
}

/// A pending operation on a mirror. Dropping it ends the operation's task.
pub(crate) struct MirrorWait {
    pub(crate) slot: Arc<Slot>,
    moves_position: bool,
    _stop: oneshot::Sender<()>,
}

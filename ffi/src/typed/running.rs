//! An operation that has been submitted. Calls, iterators and loops all pass its events here.

use std::sync::Arc;
use std::time::Duration;

use super::arena::OwnedResult;
use super::decode::{Decoder, Shape};
use super::delivery::{Delivery, Origin, Owner, submit_detached};
use super::node_event;
use super::operation::libring_op_t;
use super::options::{HOLDER, OUTPUT_TOPIC};
use super::types::libring_result_t;
use crate::error::Fault;
use crate::export::mirror::ring_mirror_t;
use crate::header::status::*;
use crate::header::topic::{RING_EV_LOG, RING_EV_RECORD};
use crate::header::typed_status::LIBRING_END;
use crate::header::types::*;
use crate::header::work::{RING_EV_RUN, RING_EV_WORKING};
use crate::node::sans_io::Machine;
use crate::node::{Handle, would_block};
use crate::op::topic::work::WorkOp;
use crate::op::{Command, Op};
use crate::queue::Event;
use crate::queue::target::{OneEvent, Target};

pub(super) struct Running {
    owner: Owner,
    id: u64,
    decoder: Decoder,
    /// Set for a worker loop.
    origin: Option<Origin>,
    reports_start: bool,
    stop_within: Option<Duration>,
    is_stopped: bool,
    /// The jobs that are completed if this transaction commits.
    completed: Vec<Arc<Delivery>>,
    /// The mirror that is being loaded. It is closed with this struct, unless a result shares it.
    mirror: Option<Arc<ring_mirror_t>>,
}

/// What an event means to the program. Some events mean nothing.
pub(super) struct Progress {
    pub(super) result: Option<Box<OwnedResult>>,
    /// The last status, which need not be a failure.
    pub(super) end: Option<Fault>,
}

/// Runs an operation with one result, and waits for it.
pub(super) fn call(
    handle: &Arc<Handle>,
    op: &mut libring_op_t,
    needs_result: bool,
) -> Result<Option<Box<OwnedResult>>, Fault> {
    let shape = op.constructor.shape;
    if shape.has_many() {
        return Err(op.invalid("it has many results: use libring_iter_open or a loop"));
    }
    let acquires = op.constructor.code == RING_OP_ACQUIRE;
    let holds = matches!(shape, Shape::Claim | Shape::Taken | Shape::Name | Shape::Mirror);
    if !needs_result && (acquires || holds) {
        return Err(op.invalid("out must not be NULL, or nothing could release what it returns"));
    }
    let slot = Arc::new(OneEvent::default());
    let start = || Running::start(handle, op, 0, Target::Call(Arc::clone(&slot)));
    let (running, loan) = handle.node.borrowing(start);
    let running = running?;
    if handle.is_simulated && !slot.has_come() {
        return Err(would_block("libring_call()", "libring_loop_start()"));
    }
    let done = slot.wait(loan);
    running.complete(&done)?;
    Ok(needs_result.then(|| running.decode(&done, None)))
}

impl Running {
    pub(super) fn start(
        handle: &Arc<Handle>,
        op: &mut libring_op_t,
        tag: u64,
        target: Target,
    ) -> Result<Self, Fault> {
        let mut mirror = None;
        if op.constructor.shape == Shape::Mirror {
            let empty = mirror.insert(Arc::new(ring_mirror_t::new(handle)?));
            op.draft.op.target = empty.slot.id;
        }
        let running = Self::submit(Owner::Node(Arc::downgrade(handle)), op, |op| {
            check_holder(op, |holder| handle.node.valid_lease(holder).map(|(name, _)| name))?;
            if op.constructor.shape == Shape::Events {
                op.check()?;
                return node_event::follow(handle, tag, target);
            }
            handle.submit(Op { tag, ..op.parse()? }, target)
        })?;
        Ok(Self { mirror, ..running })
    }

    pub(super) fn start_sans_io(
        machine: &mut Machine,
        op: &mut libring_op_t,
        tag: u64,
    ) -> Result<Self, Fault> {
        Self::submit(Owner::SansIo(machine.delivered()), op, |op| {
            check_holder(op, |holder| machine.name_held_by(holder))?;
            if op.constructor.shape == Shape::Events {
                let fault = op.invalid("a sans-IO member always emits its events, with the tag 0");
                return Err(Fault { code: RING_UNSUPPORTED, ..fault });
            }
            machine.submit(Op { tag, ..op.parse()? })
        })
    }

    fn submit(
        owner: Owner,
        op: &mut libring_op_t,
        submit: impl FnOnce(&mut libring_op_t) -> Result<u64, Fault>,
    ) -> Result<Self, Fault> {
        let decoder = Decoder::of(op);
        let mut deliveries = op.deliveries();
        deliveries.iter().try_for_each(|delivery| delivery.check(&owner))?;
        let code = op.constructor.code;
        let id = submit(op).map_err(|fault| match fault.code {
            RING_MISUSE if code == RING_OP_RESPOND => {
                Fault::new(RING_CANCELLED, "the request has ended with its handler")
            }
            _ => fault,
        })?;
        if code != RING_OP_TRANSACT {
            deliveries.drain(..).for_each(|delivery| delivery.on_answered());
        }
        let origin = if decoder.shape == Shape::ClaimRuns {
            Some(Origin::Processor { has_output: op.has(OUTPUT_TOPIC) })
        } else {
            (decoder.shape == Shape::JobRuns).then_some(Origin::Queue)
        };
        Ok(Self {
            owner,
            id,
            decoder,
            origin,
            reports_start: op.draft.reports_start,
            stop_within: op.draft.stop_within_ns.map(|it| Duration::from_nanos(it.unsigned_abs())),
            is_stopped: false,
            completed: deliveries,
            mirror: None,
        })
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    pub(super) fn shape(&self) -> Shape {
        self.decoder.shape
    }

    /// Ends the operation. A worker loop first lets its running jobs finish.
    pub(super) fn stop(&mut self) {
        if self.origin.is_none() {
            self.cancel();
        } else if let Some(handle) = self.owner.handle() {
            self.is_stopped = true;
            let stop = WorkOp::Stop { work: self.id, limit: self.stop_within };
            submit_detached(&handle, Command::Work(stop));
        }
    }

    pub(super) fn set_concurrency(&self, runs: u32) -> Result<(), Fault> {
        if self.shape() != Shape::JobRuns {
            return Err(Fault::invalid("only libring_op_queue_work() can change its concurrency"));
        }
        let change = WorkOp::concurrency(self.id, runs.into())?;
        if let Some(handle) = self.owner.handle() {
            submit_detached(&handle, Command::Work(change));
        }
        Ok(())
    }

    pub(super) fn cancel(&mut self) {
        self.is_stopped = true;
        if let Some(handle) = self.owner.handle().filter(|_| self.id != 0) {
            // It fails only if the operation has ended.
            let _: Result<(), Fault> = handle.cancel(self.id);
        }
    }

    /// The end of a cancelled operation whose completion event will not be awaited.
    pub(super) fn abandoned(&self) -> Fault {
        if self.shape().has_many() {
            clean_end(0)
        } else {
            Fault::new(RING_OUTCOME_UNKNOWN, "the loop was freed; the operation may take effect")
        }
    }

    pub(super) fn on_event(&mut self, event: &Event) -> Progress {
        if event.kind != RING_EV_DONE {
            return Progress { result: self.item(event), end: None };
        }
        let shape = self.shape();
        let (has_result, end) = match self.complete(event) {
            Ok(()) if !shape.has_many() => (true, Fault::new(RING_OK, "")),
            Ok(()) if shape == Shape::Keys => (false, clean_end(event.a)),
            Ok(()) => (shape == Shape::Moves, clean_end(0)),
            // To the caller of an iterator, RING_AGAIN means that more results may follow.
            Err(fault) if fault.code == RING_AGAIN && shape.has_many() => {
                (false, Fault { code: RING_INTERRUPTED, ..fault })
            }
            Err(fault) if fault.code != RING_CANCELLED || !shape.has_many() => (false, fault),
            Err(_) if self.is_stopped => (false, clean_end(0)),
            Err(_) => (false, Fault::new(RING_CLOSED, "the node was closed")),
        };
        Progress { result: has_result.then(|| self.decode(event, None)), end: Some(end) }
    }

    fn complete(&self, done: &Event) -> Result<(), Fault> {
        self.decoder.check(done)?;
        self.completed.iter().for_each(|job| job.on_committed());
        Ok(())
    }

    /// The result in an event before the last.
    fn item(&mut self, event: &Event) -> Option<Box<OwnedResult>> {
        let delivery = match event.kind {
            // A request that has left the queue needs a response, even after a stop.
            RING_EV_REQUEST => Some(Delivery::of_request(&self.owner, event)),
            // After a stop, this withdraws the offer.
            RING_EV_RUN => Some(Delivery::of_run(&self.owner, event, self.origin?)?),
            _ if self.is_stopped => return None,
            RING_EV_WATCHING | RING_EV_WORKING if self.reports_start => {
                let revision = if self.shape() == Shape::Changes { event.a } else { 0 };
                let start = libring_result_t { started: true, revision, ..Default::default() };
                return Some(OwnedResult::build(|_| start));
            }
            RING_EV_STALENESS => {
                self.decoder.staleness_ns = event.a;
                return None;
            }
            RING_EV_ITEM | RING_EV_CHANGED | RING_EV_REMOVED | RING_EV_ELECTED | RING_EV_NEXT
            | RING_EV_LOG | RING_EV_RECORD => None,
            _ if self.shape() == Shape::Events => None,
            _ => return None,
        };
        Some(self.decode(event, delivery))
    }

    fn decode(&self, event: &Event, delivery: Option<Delivery>) -> Box<OwnedResult> {
        let deliveries = match self.shape() == Shape::Taken {
            true => Delivery::of_taken(&self.owner, event),
            false => Vec::from_iter(delivery),
        };
        OwnedResult::build(|arena| {
            let internals: Vec<_> =
                deliveries.into_iter().map(|it| arena.keep(Arc::new(it)).cast()).collect();
            let mut result = self.decoder.result(event, &internals, arena);
            if let Some(mirror) = &self.mirror {
                arena.keep(Arc::clone(mirror));
                result.mirror = Arc::as_ptr(mirror);
            }
            result
        })
    }
}

/// The node tracks one lease for each holder, so a second one would hide the first.
fn check_holder(
    op: &libring_op_t,
    held_by: impl FnOnce(&[u8]) -> Option<String>,
) -> Result<(), Fault> {
    if op.has(HOLDER)
        && let Some(name) = held_by(op.bytes(|op| op.key))
        && name.as_bytes() != op.bytes(|op| op.partition)
    {
        return Err(op.invalid(&format!("LIBRING_HOLDER already holds {name:?}: use another name")));
    }
    Ok(())
}

fn clean_end(detail: u64) -> Fault {
    Fault { detail, ..Fault::new(LIBRING_END, "there are no more results") }
}

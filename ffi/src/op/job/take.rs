//! Taking jobs. A taken job is a run without a worker loop: `topic/work.rs` finishes it.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use libring::raw::Operation;
use libring::raw::work::Run;
use libring::{Error, Queue};

use super::{QueueName, encode};
use crate::error::Fault;
use crate::header::status;
use crate::header::topic::ring_proc_t;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::op::Command;
use crate::op::input::{Input, Read};
use crate::op::topic::read::PROCS_MAX;
use crate::op::topic::work;
use crate::queue::{Event, Source, Taken};
use crate::sys::raw;
use crate::sys::sync::lock;

/// The arguments of RING_OP_JOB_TAKE. The runtime checks their ranges.
#[derive(Debug)]
pub(crate) struct Take {
    queues: Vec<QueueName>,
    count: usize,
    wait: Duration,
}

/// A job that the host has not received yet. Dropping it returns the job as never received.
pub(super) struct TakenRun {
    pub(super) id: u64,
    /// The index of its queue.
    pub(super) queue: usize,
    pub(super) run: Run,
}

/// The jobs of a DONE that the host has not drained.
struct Undrained {
    handle: Weak<Handle>,
    jobs: Mutex<Vec<TakenRun>>,
    /// Whether the DONE has become a failure, because the node began to close.
    is_withdrawn: AtomicBool,
}

pub(in crate::op) fn read(input: &mut Input<'_>) -> Read {
    let op = input.op();
    // SAFETY: the arrays of an input are readable.
    let procs = unsafe { raw::array(op.procs, op.n_procs, PROCS_MAX, "procs")? };
    // SAFETY: so are the views in those arrays.
    let queues = procs.iter().map(|proc| unsafe { read_queue(proc) });
    let queues: Vec<QueueName> = queues.collect::<Result<_, _>>()?;
    let names: Vec<Bytes> = queues.iter().map(|queue| queue.name.clone().into()).collect();
    input.operation = Some(match names.is_empty() {
        true => Operation::new("take"),
        false => Operation::on_all("take from queue", &names),
    });
    let count = op.limit.max(1).try_into().unwrap_or(usize::MAX);
    let wait = op.wait_ns.try_into().map_or(Duration::MAX, Duration::from_nanos);
    Ok(Command::Take(Take { queues, count, wait }))
}

pub(crate) fn begin(handle: &Arc<Handle>, ticket: Ticket, take: Take) -> Result<u64, Fault> {
    let Take { queues, count, wait } = take;
    let (node, timeout) = (handle.node.allowing(ticket.timeout), handle.timeout_of(&ticket));
    let queues: Vec<Queue> =
        queues.iter().map(|queue| queue.on(&handle.node).with_deadline(timeout)).collect();
    let work = Box::pin(async move { node.take_runs(&queues, count, wait).await });
    task::spawn_with(handle, ticket, Policy::lasting(Effect::None), |_| Ok(work), done)
}

/// # Safety
/// Every view in `proc` meets the requirements of [`raw::bytes`].
unsafe fn read_queue(proc: &ring_proc_t) -> Result<QueueName, Fault> {
    let has_numbers = (proc.flags, proc.max_reclaims, proc.reclaim_timeout_ns) != (0, 0, 0);
    if has_numbers || proc.offset.len != 0 || proc.dead_letter.len != 0 {
        let text = "procs: a queue has only `topic` and `name`; RING_OP_QUEUE_CONFIGURE sets its \
                    options";
        return Err(Fault::invalid(text));
    }
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) }.map(str::to_owned);
    let name = text(proc.topic, "a queue's name")?;
    let proc = Some(text(proc.name, "a queue's proc")?).filter(|proc| !proc.is_empty());
    Ok(QueueName { name, proc })
}

fn done(handle: &Arc<Handle>, ticket: &Ticket, taken: Result<Vec<(usize, Run)>, Error>) -> Event {
    let with_id = |(queue, run)| TakenRun { id: handle.operations.ids().new_op(0), queue, run };
    let jobs: Vec<TakenRun> = match taken {
        Ok(runs) => runs.into_iter().map(with_id).collect(),
        Err(error) => return ticket.failed(&handle.fault(error)),
    };
    let done = ticket.result(Ok(encode::taken(&jobs)));
    // A thread that waits for the DONE always receives it.
    if ticket.queue().is_none() {
        receive(handle, jobs);
        return done;
    }
    let undrained = Arc::new(Undrained {
        handle: Arc::downgrade(handle),
        jobs: Mutex::new(jobs),
        is_withdrawn: AtomicBool::new(false),
    });
    Event { source: Some(Arc::<Undrained>::clone(&undrained)), then: Some(undrained), ..done }
}

fn receive(handle: &Handle, jobs: Vec<TakenRun>) {
    for TakenRun { id, run, .. } in jobs {
        run.receive();
        work::add_taken(handle, id, run);
    }
}

impl Source for Undrained {
    /// A closing node releases the jobs and accepts no outcome, so the host must not begin them.
    fn fill(&self, event: &mut Event) -> bool {
        if self.handle.upgrade().is_none_or(|handle| handle.operations.is_closing()) {
            self.is_withdrawn.store(true, Ordering::SeqCst);
            event.status = status::RING_CANCELLED;
            event.a = 0;
            event.data = Bytes::from_static(b"take: the node is closing, and returns the jobs");
        }
        true
    }

    fn on_shown(&self) {
        if !self.is_withdrawn.load(Ordering::SeqCst)
            && let Some(handle) = self.handle.upgrade()
        {
            receive(&handle, std::mem::take(&mut *lock(&self.jobs)));
        }
    }
}

impl Taken for Undrained {
    /// Returns the jobs that the host has not received. That may push events, which `Source` must
    /// not do.
    fn on_taken(self: Arc<Self>) {
        let unreceived = std::mem::take(&mut *lock(&self.jobs));
        drop(unreceived);
    }
}

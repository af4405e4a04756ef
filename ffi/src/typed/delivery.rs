//! A job or a request that the program has received. Its result and the operations that refer to it
//! share it. If the last of them is freed before an answer, the job or the request fails, except
//! that a taken job is released.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use libring::HandlerError;
use libring::raw::Operation;
use libring::raw::work::Outcome;

use super::packed::Packed;
use crate::error::Fault;
use crate::header::args::{RING_ARG_OUTPUT, ring_arg_t};
use crate::header::job::{
    RING_ARG_ERROR_TYPE, RING_ARG_PERMANENT, RING_ARG_POSTPONE, RING_ARG_STACK, RING_FIELD_RUN,
    RING_FIELD_TOKEN,
};
use crate::header::status::RING_MISUSE;
use crate::node::Handle;
use crate::node::sans_io::Delivered;
use crate::op::request::handler::Reply;
use crate::op::topic::work::{self, WorkOp};
use crate::op::{Command, Op};
use crate::queue::Event;
use crate::queue::target::Target;
use crate::sys::guard;
use crate::sys::sync::lock;

pub(super) struct Delivery {
    owner: Owner,
    forks: u32,
    id: u64,
    /// `None` for a request.
    run: Option<Run>,
    is_answered: AtomicBool,
}

/// The node that runs an operation.
#[derive(Clone)]
pub(super) enum Owner {
    Node(Weak<Handle>),
    SansIo(Weak<Mutex<Delivered>>),
}

struct Run {
    origin: Origin,
    token: Vec<u8>,
    is_cancelled: Arc<AtomicBool>,
}

/// What has delivered a run: a take, or a kind of worker loop.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Take,
    Queue,
    Processor { has_output: bool },
}

impl Owner {
    pub(super) fn handle(&self) -> Option<Arc<Handle>> {
        let Self::Node(handle) = self else { return None };
        handle.upgrade()
    }

    fn delivered(&self) -> Option<Arc<Mutex<Delivered>>> {
        let Self::SansIo(delivered) = self else { return None };
        delivered.upgrade()
    }

    fn address(&self) -> usize {
        match self {
            Self::Node(handle) => handle.as_ptr().addr(),
            Self::SansIo(delivered) => delivered.as_ptr().addr(),
        }
    }
}

impl Delivery {
    pub(super) fn of_request(owner: &Owner, event: &Event) -> Self {
        Self::new(owner, event.id, None)
    }

    /// Begins the run that an event offers. Returns `None` if the offer was withdrawn.
    pub(super) fn of_run(owner: &Owner, event: &Event, origin: Origin) -> Option<Self> {
        // The program checks for a cancellation without reading further events.
        let is_cancelled = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_cancelled);
        let handle = owner.handle()?;
        work::begin_run(&handle, event.id, move |_, _| flag.store(true, Ordering::SeqCst))
            .ok()??;
        let token = Packed(&event.data).sized().to_vec();
        Some(Self::new(owner, event.id, Some(Run { origin, token, is_cancelled })))
    }

    /// The jobs in the completion event of a take.
    pub(super) fn of_taken(owner: &Owner, done: &Event) -> Vec<Self> {
        let mut page = Packed(&done.data);
        page.sized();
        let jobs = page.each(Packed::record).map(|record| {
            let token = record.fields.find(RING_FIELD_TOKEN).unwrap_or_default().to_vec();
            let run = Run { origin: Origin::Take, token, is_cancelled: Arc::default() };
            Self::new(owner, record.fields.numbers(RING_FIELD_RUN).u64(), Some(run))
        });
        jobs.collect()
    }

    pub(super) fn id(&self) -> u64 {
        self.id
    }

    /// The token of a run's claim.
    pub(super) fn token(&self) -> &[u8] {
        self.run.as_ref().map_or(&[], |run| &run.token)
    }

    /// The node of a run.
    pub(super) fn node(&self) -> Result<Arc<Handle>, Fault> {
        guard::same_process(self.forks)?;
        self.owner.handle().ok_or_else(Fault::closed)
    }

    /// Whether the work has become pointless.
    pub(super) fn is_cancelled(&self) -> bool {
        if let Some(delivered) = self.owner.delivered() {
            return !lock(&delivered).awaited.contains(&self.id);
        }
        self.handle().is_none_or(|handle| match &self.run {
            Some(Run { origin: Origin::Take, .. }) => !self.is_held(),
            Some(run) => run.is_cancelled.load(Ordering::SeqCst) || handle.operations.is_closing(),
            None => !handle.pending.is_awaited(self.id),
        })
    }

    /// Whether the node holds the claim of a run.
    pub(super) fn is_held(&self) -> bool {
        self.node().and_then(|handle| work::is_held(&handle, self.id)).unwrap_or(false)
    }

    /// Names an argument of an answer that this kind of run would ignore.
    pub(super) fn problem(&self, args: &[ring_arg_t]) -> Option<&'static str> {
        let origin = self.run.as_ref()?.origin;
        let is_job = matches!(origin, Origin::Take | Origin::Queue);
        args.iter().find_map(|arg| match (arg.name, arg.number) {
            (RING_ARG_OUTPUT, _) if origin != (Origin::Processor { has_output: true }) => {
                Some("LIBRING_OUTPUT needs a processor with a LIBRING_OUTPUT_TOPIC")
            }
            (RING_ARG_POSTPONE, _) | (RING_ARG_PERMANENT, 1) if !is_job => {
                Some("only the job of a queue can be postponed or fail permanently")
            }
            (RING_ARG_ERROR_TYPE | RING_ARG_STACK, _) if !is_job => {
                Some("only the job of a queue keeps LIBRING_ERROR_TYPE and LIBRING_STACK")
            }
            _ => None,
        })
    }

    /// Fails unless this node may still answer. On another node, the id would name another job.
    pub(super) fn check(&self, owner: &Owner) -> Result<(), Fault> {
        if self.owner.address() != owner.address() {
            return Err(Fault::invalid("answer a job or a request on the node that delivered it"));
        }
        if self.is_answered.load(Ordering::SeqCst) {
            return Err(Fault::new(RING_MISUSE, "the job or request has been answered already"));
        }
        Ok(())
    }

    pub(super) fn on_answered(&self) {
        self.is_answered.store(true, Ordering::SeqCst);
    }

    /// Ends the run of a job that a transaction has completed, which frees its slot.
    pub(super) fn on_committed(&self) {
        self.finish(Outcome::Succeeded(Vec::new()));
    }

    fn new(owner: &Owner, id: u64, run: Option<Run>) -> Self {
        let owner = owner.clone();
        Self { owner, forks: guard::forks(), id, run, is_answered: AtomicBool::new(false) }
    }

    fn handle(&self) -> Option<Arc<Handle>> {
        self.node().ok()
    }

    fn finish(&self, outcome: Outcome) {
        self.answer(Command::Work(WorkOp::Finish { run: self.id, outcome, trace: None }));
    }

    fn answer(&self, command: Command) {
        if !self.is_answered.swap(true, Ordering::SeqCst)
            && let Some(handle) = self.handle()
        {
            submit_detached(&handle, command);
        }
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if let Some(Run { origin: Origin::Take, .. }) = self.run {
            self.finish(Outcome::Released);
        } else if self.run.is_some() {
            let error = "the program freed the job without completing it".into();
            self.finish(Outcome::Failed { error, delay: None });
        } else if let Some(delivered) = self.owner.delivered() {
            if !*self.is_answered.get_mut() {
                lock(&delivered).dropped.push(self.id);
            }
        } else {
            let text = "the program freed the request without a response";
            let result = Err(HandlerError::new(HandlerError::DROPPED, text));
            self.answer(Command::Respond(Box::new(Reply { session: self.id, result })));
        }
    }
}

/// Submits a command that ends a run, a request or a worker loop, without awaiting its result. It
/// is refused only if its object has ended already, or ends with the node.
pub(super) fn submit_detached(handle: &Arc<Handle>, command: Command) {
    let op =
        Op { tag: 0, partition: "", timeout: None, operation: Operation::new("answer"), command };
    let _: Result<u64, Fault> = handle.submit(op, Target::Call(Arc::default()));
}

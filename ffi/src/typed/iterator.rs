//! Blocking access to an operation with many results, which threads may share.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::arena::OwnedResult;
use super::operation::libring_op_t;
use super::options::AFTER_REVISION;
use super::running::{Progress, Running};
use crate::error::Fault;
use crate::header::job::RING_OP_QUEUE_WORK;
use crate::header::status::{RING_AGAIN, RING_TIMEOUT};
use crate::header::topic::RING_OP_TAIL;
use crate::header::typed_status::LIBRING_END;
use crate::header::types::{RING_EV_DONE, RING_OP_WATCH};
use crate::header::work::RING_OP_WORK;
use crate::node::{Handle, would_block};
use crate::queue::target::Target;
use crate::queue::{Event, Queue};
use crate::sys::sync::lock;

/// The results of one operation.
pub struct libring_iter_t {
    pub(super) queue: Arc<Queue>,
    state: Mutex<State>,
}

struct State {
    running: Running,
    /// The event that `open` has waited for.
    first: Option<Event>,
    end: Option<Fault>,
}

impl libring_iter_t {
    /// Starts the operation. Waits until a watch, a tail or a worker is established, so that it
    /// sees whatever the program does next.
    pub(super) fn open(handle: &Arc<Handle>, op: &mut libring_op_t) -> Result<Self, Fault> {
        if !op.constructor.shape.has_many() {
            return Err(op.invalid("it has one result: use libring_call or a loop"));
        }
        if handle.is_simulated {
            return Err(would_block("libring_iter_open()", "libring_loop_start()"));
        }
        let queue = Arc::new(Queue::without_fd(None));
        let running = Running::start(handle, op, 0, Target::Queue(Arc::clone(&queue)))?;
        let this = Self { queue, state: Mutex::new(State { running, first: None, end: None }) };
        let code = op.constructor.code;
        // A watch after a revision misses nothing, and would wait through an outage of any length.
        if matches!(code, RING_OP_WATCH | RING_OP_TAIL | RING_OP_WORK | RING_OP_QUEUE_WORK)
            && !op.has(AFTER_REVISION)
        {
            this.await_start().inspect_err(|_| this.close())?;
        }
        Ok(this)
    }

    pub(super) fn next(&self, timeout: Option<Duration>) -> Result<Box<OwnedResult>, Fault> {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        loop {
            if let Some(result) = self.poll()? {
                return Ok(result);
            }
            let left = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            self.queue.wait(left).map_err(|fault| match fault.code {
                RING_TIMEOUT => Fault::new(RING_AGAIN, "no result came in time; call again"),
                _ => fault,
            })?;
        }
    }

    pub(super) fn stop(&self) {
        lock(&self.state).running.stop();
    }

    pub(super) fn set_concurrency(&self, runs: u32) -> Result<(), Fault> {
        lock(&self.state).running.set_concurrency(runs)
    }

    /// Cancels the operation and its jobs, and wakes the threads that wait.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.end.get_or_insert_with(Fault::closed);
        state.running.cancel();
        self.queue.free();
    }

    fn await_start(&self) -> Result<(), Fault> {
        self.queue.wait(None)?;
        let mut state = lock(&self.state);
        state.first = self.queue.take_one()?;
        if let Some(done) = state.first.take_if(|event| event.kind == RING_EV_DONE) {
            state.end = state.running.on_event(&done).end;
        }
        state.end.clone().filter(|end| end.code != LIBRING_END).map_or(Ok(()), Err)
    }

    fn poll(&self) -> Result<Option<Box<OwnedResult>>, Fault> {
        let mut state = lock(&self.state);
        loop {
            if let Some(end) = &state.end {
                return Err(end.clone());
            }
            let event = match state.first.take() {
                Some(first) => Some(first),
                None => self.queue.take_one()?,
            };
            let Some(event) = event else { return Ok(None) };
            // Nothing is taken after the end. The queue thus stays signalled, and no thread waits.
            let Progress { result, end } = state.running.on_event(&event);
            state.end = end;
            if result.is_some() {
                return Ok(result);
            }
        }
    }
}

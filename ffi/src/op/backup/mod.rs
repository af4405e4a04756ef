//! Backups, restores and recoveries. Each runs as a job that belongs to a completion queue, since
//! most kinds need no node.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | the life cycle of a job: its thread, progress and result |
//! | `work.rs` | the calls of the Rust API, and the status codes of their errors |
//! | `encode.rs` | results as JSON |
//!
//! Invariants:
//! 1. A job's thread pushes exactly one completion event, after the job has cleaned up.
//! 2. Before its thread starts, a job is registered with its queue and with its node, if any. When
//!    a queue or a node ends, it cancels its jobs and joins their threads.

mod encode;
pub(crate) mod work;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread::JoinHandle;

use libring::backup::Control;

use self::work::Work;
use crate::error::Fault;
use crate::header::backup::RING_EV_PROGRESS;
use crate::header::types::RING_EV_DONE;
use crate::node::event::failed;
use crate::node::system;
use crate::queue::{Event, Queue, Taken};
use crate::sys::guard;
use crate::sys::sync::lock;
use crate::sys::thread::block_on;

/// The jobs of a queue or of a node.
#[derive(Default)]
pub(crate) struct Jobs(Mutex<Vec<Arc<Job>>>);

impl Jobs {
    pub(crate) fn cancel_all(&self) {
        lock(&self.0).iter().for_each(|job| job.control.cancel());
    }

    /// Cancels all jobs and joins their threads.
    pub(crate) fn stop(&self) {
        self.cancel_all();
        let jobs = std::mem::take(&mut *lock(&self.0));
        jobs.iter().for_each(|job| job.join());
    }

    pub(crate) fn cancel(&self, id: u64) -> Result<(), Fault> {
        let jobs = lock(&self.0);
        let job = jobs.iter().find(|job| job.id == id && !job.is_over());
        job.ok_or_else(|| Fault::invalid("no such job, or it has ended"))?.control.cancel();
        Ok(())
    }

    fn add(&self, job: &Arc<Job>) {
        let mut jobs = lock(&self.0);
        jobs.extract_if(.., |job| job.is_over()).for_each(|job| job.join());
        jobs.push(Arc::clone(job));
    }
}

pub(crate) struct Job {
    id: u64,
    tag: u64,
    control: Control,
    /// Whether the job has finished or failed to start. Its completion event may still be pending.
    is_over: AtomicBool,
    /// Locked while the thread is started and while it is joined.
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Job {
    /// Starts a job and returns its id.
    pub(crate) fn start(queue: &Arc<Queue>, tag: u64, work: Work) -> Result<u64, Fault> {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        if libring::simulation::embedding::is_active() {
            return Err(Fault::invalid(libring::backup::BackupError::Simulated.to_string()));
        }
        let id = NEXT.fetch_add(1, Ordering::Relaxed);
        let control = reporting(Arc::downgrade(queue), tag, id);
        let job = Arc::new(Self { id, tag, control, is_over: false.into(), thread: None.into() });
        let mut thread = lock(&job.thread);
        let started = job.spawn(Arc::clone(queue), work);
        *thread = Some(started.inspect_err(|_| job.is_over.store(true, Ordering::SeqCst))?);
        Ok(id)
    }

    fn spawn(self: &Arc<Self>, queue: Arc<Queue>, work: Work) -> Result<JoinHandle<()>, Fault> {
        let this = Arc::clone(self);
        queue.jobs.add(self);
        // Register first, so that either a concurrent close sees the job or the node refuses it.
        let registered = work.handle().inspect(|handle| handle.jobs.add(self));
        let in_flight = registered.map(|handle| handle.admit_guest()).transpose()?;
        let run = move || {
            this.run(&queue, &work);
            drop(in_flight);
        };
        guard::spawn("ring-job", run).map_err(system)
    }

    fn run(&self, queue: &Queue, work: &Work) {
        let (tag, id) = (self.tag, self.id);
        let end = guard::run_or(
            |fault| failed(tag, id, &fault),
            || {
                let outcome = block_on(work.run(self.control.clone()), None);
                let (a, data) = outcome.ok_or_else(Fault::cancelled)??;
                Ok(Event { tag, id, kind: RING_EV_DONE, a, data, ..Event::default() })
            },
        );
        self.is_over.store(true, Ordering::SeqCst);
        queue.push(end);
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::SeqCst)
    }

    fn join(&self) {
        let mut thread = lock(&self.thread);
        if let Some(Err(panic)) = thread.take().map(JoinHandle::join) {
            guard::let_go(panic);
        }
    }
}

/// Returns a `Control` that keeps at most one progress event in the queue.
fn reporting(queue: Weak<Queue>, tag: u64, id: u64) -> Control {
    let unread = Arc::new(Unread::default());
    Control::on_progress(move |progress| {
        if let Some(queue) = queue.upgrade()
            && !unread.0.swap(true, Ordering::SeqCst)
        {
            let (a, b) = (progress.bytes, progress.percent.unwrap_or(0));
            let then: Option<Arc<dyn Taken>> = Some(Arc::<Unread>::clone(&unread));
            queue.push(Event { tag, id, kind: RING_EV_PROGRESS, a, b, then, ..Event::default() });
        }
    })
}

/// Whether a progress event is in the queue.
#[derive(Default)]
struct Unread(AtomicBool);

impl Taken for Unread {
    fn on_taken(self: Arc<Self>) {
        self.0.store(false, Ordering::SeqCst);
    }
}

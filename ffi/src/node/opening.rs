//! Opens a node: on the caller's behalf while it waits, or in the background.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;
use std::time::Duration;

use libring::simulation::embedding::{self, Task, Watched};
use libring::{Keys, Node, Options};
use ring_core::config::{LIMITS, Scope};
use tracing::dispatcher::with_default;

use super::event::failed;
use super::transport::Opening as Attached;
use super::{Audience, Handle, block_on, spawn, system, would_block};
use crate::error::Fault;
use crate::header::status;
use crate::header::types::RING_EV_OPENED;
use crate::queue::{Event, Queue};
use crate::sys::guard;

/// A node that is to be opened.
pub(crate) struct Request {
    pub(crate) options: Options,
    pub(crate) keys_dir: Option<String>,
    pub(crate) timeout: Option<Duration>,
    /// The queue for the node's own events.
    pub(crate) events: Option<Arc<Queue>>,
}

/// An open in the background. Dropping it cancels the open, and waits until it has ended.
pub(crate) struct Opener {
    is_cancelled: Arc<Watched<bool>>,
    thread: Option<JoinHandle<()>>,
    /// Replaces the thread on a simulated host.
    _task: Option<Task>,
}

/// Emits the event that ends an open in the background, at the latest when it is dropped.
struct Completion {
    queue: Arc<Queue>,
    tag: u64,
    slot: Arc<OnceLock<Arc<Handle>>>,
    failure: Option<Fault>,
    attached: Option<Attached>,
}

impl Request {
    /// Blocks until the node is up.
    pub(crate) fn open(self) -> Result<Arc<Handle>, Fault> {
        if embedding::is_active() {
            return Err(would_block("ring_node_open()", "ring_node_start()"));
        }
        let logger = self.options.logger.clone();
        let opened = spawn("ring-open", &logger, move || self.block(&Watched::default()));
        opened.map_err(system)?.join().map_err(panicked)?
    }

    /// Opens the node in the background. Stores its handle in `slot`, and then emits OPENED.
    pub(crate) fn start(
        mut self,
        (queue, tag): (Arc<Queue>, u64),
        slot: Arc<OnceLock<Arc<Handle>>>,
        attached: Option<Attached>,
    ) -> Result<Opener, Fault> {
        let (is_cancelled, logger) = (Arc::new(Watched::default()), self.options.logger.clone());
        let cancel = Arc::clone(&is_cancelled);
        let completion =
            move || Completion { queue, tag, slot, failure: Some(cancelled()), attached };
        if !embedding::is_active() {
            let open = move || {
                let opened =
                    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.block(&cancel)));
                completion().end(opened.unwrap_or_else(|panic| Err(panicked(panic))));
            };
            let thread = spawn("ring-open", &logger, open).map_err(system)?;
            return Ok(Opener { is_cancelled, thread: Some(thread), _task: None });
        }
        let prepared = match &logger {
            Some(logger) => with_default(logger, || self.prepare()),
            None => self.prepare(),
        };
        let completion = completion();
        let task = Task::spawn(async move {
            let time = self.timeout.unwrap_or(Duration::MAX);
            let opening = async { prepared.map(|()| self)?.until_up(&cancel).await };
            completion.end(embedding::timeout(time, opening).await.unwrap_or_else(|_| Err(late())));
        });
        Ok(Opener { is_cancelled, thread: None, _task: Some(task) })
    }

    fn block(mut self, is_cancelled: &Watched<bool>) -> Result<Arc<Handle>, Fault> {
        self.prepare()?;
        let timeout = self.timeout;
        block_on(self.until_up(is_cancelled), timeout).ok_or_else(late)?
    }

    fn prepare(&mut self) -> Result<(), Fault> {
        warn_of_unused(&self.options);
        read_keys(&mut self.options, self.keys_dir.take())
    }

    /// If a queue receives the node's events, the host can also cancel the wait through that queue.
    async fn until_up(self, is_cancelled: &Watched<bool>) -> Result<Arc<Handle>, Fault> {
        let Self { options, events, timeout, .. } = self;
        let Some(queue) = events else {
            let opened = Node::open_within(options.clone(), None, std::future::pending(), timeout);
            return Ok(Handle::new(opened.await?.ok_or_else(cancelled)?, &options, None));
        };
        if *queue.cancels_opens.borrow() {
            return Err(cancelled());
        }
        let audience = Arc::new(Audience::new(Arc::clone(&queue)));
        let cancel = async {
            tokio::select! {
                biased;
                () = queue.cancels_opens.until(|is_set| is_set.then_some(())) => {}
                () = is_cancelled.until(|is_set| is_set.then_some(())) => {}
            }
        };
        let listener = Arc::clone(&audience);
        let listener = Box::new(move |event| listener.emit(&event));
        let opened = Node::open_within(options.clone(), Some(listener), cancel, timeout);
        Ok(Handle::new(opened.await?.ok_or_else(cancelled)?, &options, Some(audience)))
    }
}

impl Drop for Opener {
    fn drop(&mut self) {
        self.is_cancelled.set(true);
        if let Some(Err(panic)) = self.thread.take().map(JoinHandle::join) {
            guard::let_go(panic);
        }
    }
}

impl Completion {
    fn end(mut self, opened: Result<Arc<Handle>, Fault>) {
        self.failure = opened.map(|handle| drop(self.slot.set(handle))).err();
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.attached = None;
        let event = self.failure.as_ref().map(|fault| failed(self.tag, 0, fault));
        self.queue.push(Event { tag: self.tag, kind: RING_EV_OPENED, ..event.unwrap_or_default() });
    }
}

impl Handle {
    /// On a simulated host, ends the pending operations when a crash drops the node's tasks.
    pub(super) fn end_with_host(self: &Arc<Self>) {
        struct Ending(std::sync::Weak<Handle>);
        impl Drop for Ending {
            fn drop(&mut self) {
                self.0.upgrade().iter().for_each(|handle| handle.end_pending());
            }
        }
        let ending = Ending(Arc::downgrade(self));
        self.node.spawn(async move {
            let _ending = ending;
            pending::<()>().await;
        });
    }
}

/// Loads the TLS keys from a key directory, if one is given.
pub(crate) fn read_keys(options: &mut Options, dir: Option<String>) -> Result<(), Fault> {
    let keys = dir.map(Keys::read).transpose();
    options.keys = keys.map_err(|e| Fault::invalid(format!("keys_dir: {e}")))?;
    Ok(())
}

/// On a client, warns about each configured limit that only members apply.
fn warn_of_unused(options: &Options) {
    for limit in LIMITS.iter().filter(|limit| options.client && limit.scope == Scope::Member) {
        if limit.value(&options.limits, &options.timers) != limit.default_value() {
            tracing::warn!("limits.{} has no effect on a client: set it on members", limit.name);
        }
    }
}

fn late() -> Fault {
    let text = "the node was not up in time: is a majority of the members running?";
    Fault::new(status::RING_TIMEOUT, text)
}

fn cancelled() -> Fault {
    Fault::new(status::RING_CANCELLED, "the open was cancelled")
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Fault {
    let text = guard::panic_text(&*panic);
    guard::let_go(panic);
    Fault::panicked(&text)
}

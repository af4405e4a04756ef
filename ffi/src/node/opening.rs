//! Opens a node: on the caller's behalf while it waits, or in the background.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use libring::raw::Opening;
use libring::simulation::embedding::{self, Task, Watched};
use libring::{Keys, Node, OpenError, Options};
use ring_core::config::{LIMITS, Scope};
use tracing::dispatcher::with_default;

use super::event::failed;
use super::transport::Opening as Attached;
use super::{Audience, Handle, system, would_block};
use crate::error::Fault;
use crate::header::status;
use crate::header::types::RING_EV_OPENED;
use crate::queue::{Event, Queue};
use crate::sys::guard;
use crate::sys::thread::{block_on, spawn};

/// A node that is to be opened.
pub(crate) struct Request {
    pub(crate) options: Options,
    pub(crate) keys_dir: Option<String>,
    /// Whether RING_KEEP_ADMITTED is set.
    pub(crate) keeps_admitted: bool,
    /// Whether RING_REFUSAL_CAUSES is set.
    pub(crate) has_causes: bool,
    /// Whether RING_PREVIOUS_FORMAT is set.
    pub(crate) has_previous_format: bool,
    /// Whether RING_START_ALONE is set.
    pub(crate) starts_alone: bool,
    /// The queue for the node's own events.
    pub(crate) events: Option<Arc<Queue>>,
}

/// An open in the background. Dropping it stops the node, and waits until the open has ended.
pub(crate) struct Opener {
    is_freed: Arc<Watched<bool>>,
    thread: Option<JoinHandle<()>>,
    /// Replaces the thread on a simulated host.
    _task: Option<Task>,
}

/// A node that may not be up yet.
struct Started {
    opening: Opening,
    audience: Option<Arc<Audience>>,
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
        // The caller's `ring_error_t` may be too short for the message.
        let log = |fault: &Fault| match fault.code {
            status::RING_CANCELLED => {}
            _ => tracing::error!("cannot open the node: {}", fault.text),
        };
        let open = move || self.block(&Watched::default()).inspect_err(log);
        let opened = spawn("ring-open", &logger, open);
        opened.map_err(system)?.join().map_err(panicked)?
    }

    /// Opens the node in the background. Stores its handle in `slot`, and then emits OPENED.
    pub(crate) fn start(
        mut self,
        (queue, tag): (Arc<Queue>, u64),
        slot: Arc<OnceLock<Arc<Handle>>>,
        attached: Option<Attached>,
    ) -> Result<Opener, Fault> {
        let is_freed = Arc::new(Watched::default());
        let logger = self.options.logger.clone();
        let freed = Arc::clone(&is_freed);
        let completion = move || Completion {
            queue,
            tag,
            slot,
            failure: Some(OpenError::Cancelled.into()),
            attached,
        };
        if !embedding::is_active() {
            let open = move || {
                let opened =
                    std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| self.block(&freed)));
                completion().end(opened.unwrap_or_else(|panic| Err(panicked(panic))));
            };
            let thread = spawn("ring-open", &logger, open).map_err(system)?;
            return Ok(Opener { is_freed, thread: Some(thread), _task: None });
        }
        let prepared = match &logger {
            Some(logger) => with_default(logger, || self.prepare()),
            None => self.prepare(),
        };
        let completion = completion();
        let task = Task::spawn(async move {
            let opening = async {
                prepared?;
                self.until_up(self.start_node().await?, &freed).await
            };
            completion.end(opening.await);
        });
        Ok(Opener { is_freed, thread: None, _task: Some(task) })
    }

    fn block(mut self, is_freed: &Watched<bool>) -> Result<Arc<Handle>, Fault> {
        self.prepare()?;
        let opening = async { self.until_up(self.start_node().await?, is_freed).await };
        block_on(opening, None).unwrap_or_else(|| unreachable!("the wait has no timeout"))
    }

    fn prepare(&mut self) -> Result<(), Fault> {
        warn_of_unused(&self.options);
        read_keys(&mut self.options, self.keys_dir.take())
    }

    async fn start_node(&self) -> Result<Started, Fault> {
        if self.events.as_ref().is_some_and(|queue| *queue.cancels_opens.borrow()) {
            return Err(OpenError::Cancelled.into());
        }
        let audience =
            self.events.clone().map(|queue| Arc::new(Audience::new(queue, self.has_causes)));
        let builder = Node::builder(self.options.clone());
        let mut builder =
            builder.previous_format(self.has_previous_format).start_alone(self.starts_alone);
        if let Some(audience) = audience.clone() {
            builder = builder.listener(move |event| audience.emit(&event));
        }
        Ok(Started { opening: builder.start().await?, audience })
    }

    /// If a queue receives the node's events, the host can cancel the wait through that queue.
    async fn until_up(
        &self,
        started: Started,
        is_freed: &Watched<bool>,
    ) -> Result<Arc<Handle>, Fault> {
        let cancelled = async {
            match &self.events {
                Some(queue) => queue.cancels_opens.until(|is_set| is_set.then_some(())).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            () = is_freed.until(|is_set| is_set.then_some(())) => Err(OpenError::Cancelled.into()),
            node = started.opening.finish(cancelled, self.keeps_admitted) => {
                Ok(Handle::new(node?, &self.options, started.audience))
            }
        }
    }
}

impl Drop for Opener {
    fn drop(&mut self) {
        self.is_freed.set(true);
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
        let event_of = |fault: &Fault| Event { b: fault.detail, ..failed(self.tag, 0, fault) };
        let event = self.failure.as_ref().map(event_of);
        self.queue.push(Event { tag: self.tag, kind: RING_EV_OPENED, ..event.unwrap_or_default() });
    }
}

impl Handle {
    /// Cancels an open that has already succeeded, and then emits OPENED again.
    pub(crate) fn withdraw(self: &Arc<Self>, queue: Arc<Queue>, tag: u64) {
        let text = "the node stopped before it had left its cluster";
        let failure = Some(Fault::new(status::RING_OUTCOME_UNKNOWN, text));
        let completion = Completion { queue, tag, slot: Arc::default(), failure, attached: None };
        let node = self.node.clone();
        self.spawn(async move {
            let failure = node.withdraw().await.err();
            completion.end(Err(failure.unwrap_or(OpenError::Cancelled).into()));
        });
    }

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
    // A shared node has the options of its member.
    let is_client = options.client && !options.shared;
    for limit in LIMITS.iter().filter(|limit| is_client && limit.scope == Scope::Member) {
        if limit.value(&options.limits, &options.timers) != limit.default_value() {
            tracing::warn!("limits.{} has no effect on a client: set it on members", limit.name);
        }
    }
}

fn panicked(panic: Box<dyn std::any::Any + Send>) -> Fault {
    let text = guard::panic_text(&*panic);
    guard::let_go(panic);
    Fault::panicked(&text)
}

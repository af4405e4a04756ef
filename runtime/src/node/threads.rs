//! Startup and shutdown of a node's threads. On a simulated host they are tasks of one lane.
//!
//! | module | contents |
//! |---|---|
//! | `startup` | the steps of a start |
//! | `resources` | the runtime of the sockets, the ports and the data directory's lock |
//! | `recovery` | the recovery of the WAL and the store |
//! | `server` | the thread that does all the work of a lightly loaded member |
//! | `simulated` | binding and recovery on a simulated host |

mod recovery;
mod resources;
mod server;
mod simulated;
mod startup;

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ring_core::shard::task::StoreTask;
use tokio::runtime::{Handle, Runtime};
use tokio::task::AbortHandle;

use self::resources::Resources;
pub(crate) use self::startup::{Role, Startup, start, validate};
use super::connection::Net;
use super::hosting::Hosting;
use super::inquiry::Inquiry;
use super::leaving;
use super::stopped::{StopGuard, Stopped};
use crate::error::open::OpenError;
use crate::logger::{self, Logger};
use crate::net::Entrance;
use crate::net::unix::{self, FileId};
use crate::request::Requests;
use crate::state::Shared;
use crate::state::events::{Events, Listener};
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Mailbox;
use crate::sys::node_thread::{is_node_thread, mark_node_thread};
use crate::sys::panics::panic_text;
use crate::sys::task::{Task, boxed};
use crate::sys::time::{self, block, disconnected};
use crate::wal::WalTask;

/// A node's threads and resources. Dropping it stops the node immediately.
pub(crate) struct Threads {
    shared: Arc<Shared>,
    pub(crate) requests: Arc<Requests>,
    appends: Arc<Mailbox<WalTask>>,
    tasks: Arc<Mailbox<StoreTask>>,
    /// Cloned into each thread, so that `gone` disconnects when all threads have exited.
    running: Option<mpsc::Sender<()>>,
    gone: mpsc::Receiver<()>,
    /// Joined at shutdown, so that no thread outlives the node.
    handles: Mutex<Vec<JoinHandle<()>>>,
    /// Runs the request handlers that were registered from a current-thread runtime. Created on
    /// first use.
    handlers: OnceLock<Runtime>,
    listening: Option<AbortHandle>,
    /// The listener of [`Threads::listen_at_socket`].
    socket: Mutex<Option<AbortHandle>>,
    net: Weak<Net>,
    /// Closes when all connections have ended.
    connections: tokio::sync::mpsc::Receiver<()>,
    /// How long a clean shutdown waits for the running handlers.
    drain_time: Duration,
    resources: Resources,
    /// Set on the client of a shared member.
    pub(super) hosting: Option<Hosting>,
    /// The last field, so that it is dropped after all resources.
    guard: StopGuard,
}

impl Threads {
    fn new(
        shared: &Arc<Shared>,
        resources: Resources,
        (appends, tasks): (Arc<Mailbox<WalTask>>, Arc<Mailbox<StoreTask>>),
        connections: tokio::sync::mpsc::Receiver<()>,
    ) -> Self {
        let (running, gone) = mpsc::channel();
        Self {
            shared: Arc::clone(shared),
            requests: Arc::new(Requests::new(Arc::clone(shared))),
            appends,
            tasks,
            running: Some(running),
            gone,
            handles: Mutex::default(),
            handlers: OnceLock::new(),
            listening: None,
            socket: Mutex::default(),
            net: Weak::new(),
            connections,
            drain_time: DRAIN_TIME,
            resources,
            hosting: None,
            guard: StopGuard::default(),
        }
    }

    fn begin(&self, name: &str, body: Task) -> Result<(), OpenError> {
        let (running, logger) = (self.running.clone(), self.shared.logger.clone());
        if let Some(lane) = &self.shared.lane {
            lane.spawn(async move {
                body.await;
                drop(running);
            });
            return Ok(());
        }
        let thread = std::thread::Builder::new().name(name.into());
        let started = thread.spawn(move || {
            mark_node_thread();
            logger.run(|| block(body));
            drop(running);
        });
        self.handles.lock().push(started.map_err(OpenError::System)?);
        Ok(())
    }

    /// The runtime that serves the sockets.
    pub(crate) fn executor(&self) -> Option<Handle> {
        self.resources.executor()
    }

    /// Returns the runtime in `handlers`, or `None` if that runtime cannot start.
    pub(crate) fn handlers(&self) -> Option<Handle> {
        if self.handlers.get().is_none() {
            let made = runtime("ring-handler", 1, &self.shared.logger);
            // The lock around `Threads` excludes concurrent callers.
            drop(self.handlers.set(made.ok()?));
        }
        self.handlers.get().map(|handlers| handlers.handle().clone())
    }

    /// Passes events to `listener`. A panic in the listener halts the node.
    pub(crate) fn listen(&self, mut events: Events, mut listener: Listener) {
        let shared = Arc::clone(&self.shared);
        self.spawn(async move {
            while let Some(event) = events.next().await {
                if let Err(panic) = catch_unwind(AssertUnwindSafe(|| listener(event))) {
                    return shared.shutdown.halt_on_defect(panic_text(&*panic).to_owned());
                }
            }
        });
    }

    /// Also accepts connections at a Unix socket, in place of the one from the previous call.
    /// Returns `None` if the node has stopped.
    pub(super) fn listen_at_socket(&self, path: &Path) -> Option<io::Result<FileId>> {
        let net = self.net.upgrade()?;
        let executor = net.tasks.clone();
        let _entered = executor.enter();
        Some(unix::Listener::bind(path).map(|listener| {
            let file = listener.file();
            let entrance = Entrance::Unix(listener);
            let exclusive = entrance.make_exclusive();
            let task = executor.spawn(boxed(async move {
                let _exclusive = exclusive;
                net.listen(entrance).await;
            }));
            self.socket.lock().replace(task.abort_handle()).inspect(AbortHandle::abort);
            file
        }))
    }

    /// Runs a task on the sockets' runtime.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.resources.spawn(task);
    }

    pub(super) fn stopped(&self) -> Stopped {
        self.guard.stopped.clone()
    }

    /// Begins a clean shutdown on a new thread.
    pub(crate) fn close(mut self, drain_time: Duration) {
        self.shared.health.set_stopping();
        self.drain_time = drain_time;
        // A client without leases or claims can stop immediately. A member must first respond to
        // the watches that are waiting on it.
        if self.shared.options.client && !self.shared.calls.may_hold() {
            self.shared.inbox.close();
        }
        if let Some(lane) = self.shared.lane.clone() {
            return lane.spawn(async move {
                self.shut_logged(true).await;
            });
        }
        let thread = std::thread::Builder::new().name("ring-stop".into());
        // If the thread cannot start, dropping the closure stops the node.
        let _ = thread.spawn(move || {
            self.shut(true);
        });
    }

    /// Stops immediately and waits, so that a dropped node's port and directory can be reused.
    pub(crate) fn stop(mut self) {
        self.shared.shutdown.stop_at_once();
        if self.shared.lane.is_some() {
            return drop(self);
        }
        let (done, stopped) = mpsc::channel();
        let thread = std::thread::Builder::new().name("ring-stop".into());
        let started = thread.spawn(move || {
            self.shut(false);
            drop(self);
            let _: Result<(), mpsc::SendError<()>> = done.send(());
        });
        // This may run on one of the node's own threads, if a waker drops the node's last handle
        // there. A thread cannot wait for its own exit.
        if let Ok(thread) = started
            && !is_node_thread()
            && stopped.recv_timeout(STOP_TIME).is_ok()
        {
            let _: Result<(), _> = thread.join();
        }
    }

    /// Like `close` or `stop`, but on the caller's thread, which must not be a node's thread or
    /// inside an executor. Returns whether all threads have exited.
    pub(crate) fn stop_here(mut self, in_order: bool) -> bool {
        self.shut(in_order)
    }

    fn shut(&mut self, in_order: bool) -> bool {
        if let Some(lane) = &self.shared.lane {
            self.shared.health.set_stopping();
            lane.end();
            return true;
        }
        let logger = self.shared.logger.clone();
        logger.run(|| block(self.shut_logged(in_order)))
    }

    /// Waits for the threads and then the connections. Returns whether the threads have exited.
    async fn shut_logged(&mut self, in_order: bool) -> bool {
        let Some(running) = self.running.take() else {
            return true;
        };
        drop(running);
        self.shared.health.set_stopping();
        if in_order {
            // Running handlers may still need their leases.
            self.shared.inbox.drain(self.drain_time).await;
            // Mark the leases as lost before releasing them, so that local holders see the loss
            // before other nodes can acquire the leases.
            self.shared.calls.leases.lose_all();
            self.shared.takers.release_all();
            self.shared.calls.release_all().await;
            let leave = leaving::before_close(&self.shared);
            match &self.resources.sockets {
                Some(sockets) => sockets.block_on(leave),
                None => leave.await,
            }
            if !leaving::ends_its_cluster(&self.shared) {
                self.shared.inbox.resign().await;
            }
            self.shared.inbox.end_waits().await;
        } else {
            self.shared.shutdown.seal();
        }
        self.shared.inbox.close();
        for listening in self.listening.take().into_iter().chain(self.socket.get_mut().take()) {
            listening.abort();
        }
        // The core thread closes the mailboxes after queuing its last tasks, but that thread may
        // never have started.
        let ended = disconnected(&mut self.gone, CORE_TIME).await;
        if !ended {
            tracing::error!("a thread of this node does not end; the data directory stays locked");
            self.guard.is_stuck = true;
            std::mem::forget(self.resources.directory.take());
        } else if !is_node_thread() {
            for thread in self.handles.get_mut().drain(..) {
                let _: Result<(), _> = thread.join(); // It is about to exit, or has panicked.
            }
        }
        if let Some(handlers) = self.handlers.take() {
            handlers.shutdown_background();
        }
        if in_order {
            let connections = self.connections.recv();
            let wait = async { time::timeout(CONNECTIONS_TIME, connections).await };
            let _: Result<_, _> = match &self.resources.sockets {
                Some(sockets) => sockets.block_on(wait),
                None => wait.await,
            };
        }
        self.resources.release();
        if let Some(hosting) = self.hosting.take() {
            self.guard.is_stuck |= !hosting.stop(&self.shared, in_order).await;
        }
        !self.guard.is_stuck
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if self.running.is_some() {
            // Startup failed or the shutdown is not clean, so prevent the clean-shutdown marker
            // from being written.
            self.shared.shutdown.seal();
        }
        self.appends.close();
        self.tasks.close();
        self.shut(false);
    }
}

fn runtime(name: &str, threads: usize, logger: &Logger) -> Result<Runtime, OpenError> {
    let logger = logger.clone();
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(name)
        .on_thread_start(move || {
            mark_node_thread();
            logger.enter();
        })
        .on_thread_stop(logger::leave)
        .enable_io()
        .enable_time()
        .build()
        .map_err(OpenError::System)
}

/// A watchdog that fails overdue calls and requests if the core thread is stuck. It needs no timer
/// while none is in flight.
///
/// Each round fails only what was overdue in the previous round. After a pause of the whole
/// process, core thus has a round's time to end the calls itself.
async fn watch_core(shared: Weak<Shared>, requests: Weak<Requests>) {
    let Some(began) = shared.upgrade().map(|shared| Arc::clone(&shared.calls.began)) else {
        return;
    };
    let mut is_idle = true;
    let mut checked = ring_core::time::Instant(0);
    let mut inquiry = Inquiry::default();
    loop {
        if is_idle {
            began.notified().await;
        }
        time::sleep(Duration::from_secs(1)).await;
        let (Some(shared), Some(requests)) = (shared.upgrade(), requests.upgrade()) else {
            return;
        };
        shared.calls.fail_overdue(checked);
        requests.fail_overdue(checked);
        inquiry.run(&shared, &requests, checked).await;
        checked = shared.clock.instant();
        is_idle = shared.calls.is_empty() && requests.is_empty();
    }
}

/// The maximum time for which dropping a node blocks.
pub(crate) const STOP_TIME: Duration = Duration::from_secs(5);
/// How long a closing member waits for its running handlers, unless the caller gives a time.
pub(crate) const DRAIN_TIME: Duration = Duration::from_secs(2);
/// How long the threads may take to exit, allowing for a sync on a slow disk.
const CORE_TIME: Duration = Duration::from_secs(30);
/// How long the connections may take to send their queues.
const CONNECTIONS_TIME: Duration = Duration::from_secs(4);

#[cfg(test)]
mod tests;

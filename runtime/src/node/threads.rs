//! Startup and shutdown of a node's threads. On a simulated host they are tasks of one lane.

mod simulated;

use std::io;
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use ring_core::Config;
use ring_core::node::{Node, Restored};
use ring_core::shard::Worker;
use ring_core::shard::task::StoreTask;
use ring_core::wal::Recovered;
use tokio::runtime::{Handle, Runtime};
use tokio::task::AbortHandle;
use tracing::field::display;

use super::connection::Net;
use super::datagrams::{receive, scope_of, transmit};
use super::engine::{Engine, Log};
use super::hosting::{Conditions, Hosting};
use super::replacement::{self, Attempt, OnCheck};
use super::stopped::{StopGuard, Stopped};
use super::{http, leaving, placements};
use crate::data_dir::clean_shutdown;
use crate::data_dir::host_file::HostFile;
use crate::data_dir::quarantine;
use crate::data_dir::{self, Directory, Segments, newest};
use crate::error::open::OpenError;
use crate::logger::{self, Logger};
use crate::net::listen::{Listeners, listen};
use crate::net::{DatagramSocket, Datagrams, Entrance, Port};
use crate::options::preflight::{check_options, fits, has_store, warn_of_surroundings};
use crate::options::{Data, Options};
use crate::request::{RequestHost, Requests};
use crate::security::{Keys, follow};
use crate::state::Shared;
use crate::state::events::{Events, Listener};
use crate::state::host_status::HostStatus;
use crate::state::inbox::Item;
use crate::store::{self, DiskStore, ScrubbedWal, Upkept, VolumeStore, store_error};
use crate::sys::clock::Clock;
use crate::sys::fd_retry::FdRetry;
use crate::sys::fork::Exclusive;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Mailbox;
use crate::sys::node_thread::{is_node_thread, mark_node_thread};
use crate::sys::panics::panic_text;
use crate::sys::task::{Task, boxed};
use crate::sys::time::{self, block, disconnected};
use crate::sys::world;
use crate::topic::job::calendar::{Zones, zone_files_warning};
use crate::wal::{self, Files, WalTask, Writer};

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
    /// `None` on a simulated host, and after the shutdown.
    sockets: Option<Runtime>,
    /// Runs the request handlers that were registered from a current-thread runtime. Created on
    /// first use.
    handlers: OnceLock<Runtime>,
    listening: Option<AbortHandle>,
    /// Closes when all connections have ended.
    connections: tokio::sync::mpsc::Receiver<()>,
    /// How long a clean shutdown waits for the running handlers.
    drain_time: Duration,
    /// The node's ports, released after the sockets are closed.
    ports: Vec<Port>,
    /// Keeps the listening sockets from forked children.
    exclusive: Vec<Exclusive>,
    /// The locked data directory, released last. A shared member's host has it too.
    directory: Option<Arc<Directory>>,
    /// Set on a shared member.
    conditions: Option<Conditions>,
    /// Set on the client of a shared member.
    pub(super) hosting: Option<Hosting>,
    /// The last field, so that it is dropped after all resources.
    guard: StopGuard,
}

/// The recovered state, and the bodies of the WAL and store threads.
struct Prepared {
    restored: Restored,
    log: Option<Task>,
    store: Task,
}

/// The arguments of an open that are not options of the application.
#[derive(Default)]
pub(crate) struct Startup {
    pub(crate) listener: Option<Listener>,
    /// See [`Node::bootstrap_with_previous_format`].
    pub(crate) has_previous_format: bool,
    pub(crate) role: Role,
    pub(crate) on_check: Option<OnCheck>,
}

/// The part that a node has in [sharing a member](super::hosting).
#[derive(Default)]
pub(crate) enum Role {
    /// The program has the node for itself.
    #[default]
    Own,
    SharedClient(Box<HostStatus>),
    /// The host has locked `directory`, unless it is simulated.
    SharedMember {
        directory: Option<Arc<Directory>>,
        conditions: Conditions,
    },
}

/// A started node's shared state, threads and listening address.
type Started = (Arc<Shared>, Threads, Option<SocketAddr>);

/// Starts a node. On failure, everything started so far is stopped.
pub(crate) fn start(options: Options, startup: Startup) -> Result<Started, OpenError> {
    let shared = Arc::new(Shared::new(options.without_blanks().with_client_name()));
    let logger = shared.logger.clone();
    logger.run(|| start_logged(shared, startup))
}

/// Checks the options without touching any resource.
pub(super) fn validate(options: &Options) -> Result<(), OpenError> {
    check_options(options)?;
    Node::new(options.config(None), Restored::default(), 0, Clock::start().now())?;
    Ok(())
}

fn start_logged(shared: Arc<Shared>, startup: Startup) -> Result<Started, OpenError> {
    let options = &shared.options;
    validate(options)?;
    warn_of_surroundings(options);
    if !options.client
        && let Some(warning) = zone_files_warning()
    {
        tracing::warn!("{warning}");
    }
    let (sockets, executor, listeners) = bind(&shared)?;
    let address = listeners.entrance.as_ref().and_then(Entrance::address);
    let mut config = options.config(address.map(|address| address.port()));
    shared.advertised.get_or_init(|| config.address.clone());
    config.gossip = listeners.datagrams.as_ref().map(|(_, address)| *address);
    let (net, connections) = Net::new(Arc::clone(&shared), executor.clone(), config.members.len());
    let mut threads = Threads::new(&shared, sockets, &listeners, connections);
    let Listeners { entrance, datagrams, scraped } = listeners;
    threads.assume(startup.role)?;
    if let Some(listener) = startup.listener {
        threads.listen(Events::of(&shared.events), listener);
    }
    // Start the HTTP endpoint first, because health probes must get a response during a long
    // recovery.
    for scraped in scraped {
        if let Ok(address) = scraped.local_addr() {
            shared.metrics_address.get_or_init(|| address);
        }
        threads.spawn(http::serve(scraped, Arc::downgrade(&shared)));
    }
    let Prepared { restored, log, store } = match (&threads.directory, shared.lane.get()) {
        (Some(directory), _) => threads.prepare_or_replace(directory, startup.on_check)?,
        (None, Some(lane)) => threads.prepare_simulated(lane)?,
        (None, None) => threads.prepare_memory(VolumeStore::new(None))?,
    };
    let stays_out = threads.conditions.is_some_and(|it| it.stays_out(&restored.log));
    let mut node = new_core(config, restored, &shared)?;
    if stays_out {
        tracing::warn!(target: "libring::health", "{STAYS_OUT}");
        node.leave(false);
    }
    if startup.has_previous_format {
        node.bootstrap_with_previous_format();
    }
    shared.me.get_or_init(|| node.view().me());
    let gossip = datagrams
        .as_ref()
        .and_then(|(udp, advertised)| Some((udp.local_addr().ok()?, *advertised)));
    net.resolve_names(&mut node, gossip);
    if let Some((socket, advertised)) = datagrams {
        threads.carry_datagrams((socket, scope_of(advertised)), &node, &net);
    }
    threads.follow_keys();
    let (appends, tasks) = (Arc::clone(&threads.appends), Arc::clone(&threads.tasks));
    let way = if log.is_some() { Log::Disk(appends) } else { Log::Memory };
    let request_host = RequestHost::new(Arc::clone(&threads.requests));
    let engine = Engine::new(node, Arc::clone(&shared), Arc::clone(&net), request_host, way, tasks);
    if let Some(log) = log {
        threads.begin("ring-log", log)?;
    }
    threads.begin("ring-store", store)?;
    threads.begin("ring-core", Box::pin(engine.run()))?;
    threads.listening = entrance.map(|it| executor.spawn(boxed(net.listen(it))).abort_handle());
    threads.spawn(watch_core(Arc::downgrade(&shared), Arc::downgrade(&threads.requests)));
    if let Some(directory) = &threads.directory {
        replacement::follow(&threads, &shared, directory);
        if threads.conditions.is_none() {
            HostFile::remove(directory.path());
        }
    }
    log_start(&shared.options, address);
    Ok((shared, threads, address))
}

/// Starts the runtime that serves the sockets, or the node's lane, and binds the sockets.
fn bind(shared: &Arc<Shared>) -> Result<(Option<Runtime>, Handle, Listeners), OpenError> {
    if let Some(process) = world::current() {
        return simulated::bind(&process, shared).map(|(lane, bound)| (None, lane, bound));
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let sockets = runtime("ring-net", (cores / 2).clamp(1, 4), &shared.logger)?;
    let (executor, bound) = (sockets.handle().clone(), sockets.block_on(listen(&shared.options))?);
    Ok((Some(sockets), executor, bound))
}

fn new_core(config: Config, restored: Restored, shared: &Shared) -> Result<Node, OpenError> {
    let seed = shared.lane.get().map_or_else(getrandom::u64, |lane| Ok(lane.process.random()));
    let seed = seed.map_err(|e| OpenError::System(io::Error::other(e)))?;
    let mut node = Node::new(config, restored, seed, shared.clock.now())?;
    // Make core deliver every request to the runtime. The runtime rejects those that have no
    // handler.
    node.serve_requests();
    node.set_calendar(Zones::of(shared).calendar());
    // Only a store on disk has a handle. A spool in any other store would fill the memory.
    if shared.store.get().is_some() {
        node.enable_spools();
    }
    // The attempts of a custom transport may be slow and costly.
    if shared.options.transport.is_some() {
        node.dial_one_at_a_time();
    }
    if shared.options.client {
        node.place_with(placements::shared);
    }
    Ok(node)
}

fn log_start(Options { name, data, .. }: &Options, address: Option<SocketAddr>) {
    let data = match data {
        Data::Dir(dir) => Some(display(dir.display())),
        Data::Memory => None,
    };
    tracing::info!(name, address = address.map(display), data, "started");
}

impl Threads {
    fn new(
        shared: &Arc<Shared>,
        sockets: Option<Runtime>,
        listeners: &Listeners,
        connections: tokio::sync::mpsc::Receiver<()>,
    ) -> Self {
        let datagrams = listeners.datagrams.iter().filter_map(|it| Port::of_datagrams(&it.0));
        let ports: Vec<Port> =
            datagrams.chain(listeners.scraped.iter().filter_map(Port::of_listener)).collect();
        let mut exclusive = listeners.make_exclusive();
        exclusive.extend(ports.iter().map(Port::make_exclusive));
        let (running, gone) = mpsc::channel();
        Self {
            shared: Arc::clone(shared),
            requests: Arc::new(Requests::new(Arc::clone(shared))),
            appends: Arc::new(Mailbox::new()),
            tasks: Arc::new(Mailbox::new()),
            running: Some(running),
            gone,
            handles: Mutex::default(),
            sockets,
            handlers: OnceLock::new(),
            listening: None,
            connections,
            drain_time: DRAIN_TIME,
            ports,
            exclusive,
            directory: None,
            conditions: None,
            hosting: None,
            guard: StopGuard::default(),
        }
    }

    /// Takes on a role, and locks the data directory unless a host has done that.
    fn assume(&mut self, role: Role) -> Result<(), OpenError> {
        let options = &self.shared.options;
        match (role, &options.data) {
            (Role::SharedClient(status), _) => _ = self.shared.host.get_or_init(|| *status),
            (Role::SharedMember { directory, conditions }, _) => {
                (self.directory, self.conditions) = (directory, Some(conditions));
            }
            (Role::Own, Data::Dir(path)) if !options.client && self.sockets.is_some() => {
                self.directory = Some(Arc::new(Directory::open(path)?));
            }
            (Role::Own, _) => {}
        }
        Ok(())
    }

    /// Checks a shared member's WAL before anything is written.
    fn check_conditions(&self, wal: &Recovered) -> Result<(), OpenError> {
        self.conditions.map_or(Ok(()), |conditions| conditions.check(wal))
    }

    /// Recovers the member, or else a new one that replaces it.
    fn prepare_or_replace(
        &self,
        directory: &Directory,
        on_check: Option<OnCheck>,
    ) -> Result<Prepared, OpenError> {
        // A replacement that has begun is finished even without the option.
        data_dir::replacement::resume(directory, DiskStore::make)?;
        let replaces = self.shared.options.replace_if_damaged == Some(true);
        let (error, sockets) = match (self.prepare_disk(directory), &self.sockets) {
            (Err(error), Some(sockets)) if replaces => (error, sockets),
            (prepared, _) => return prepared,
        };
        let (shared, executor) = (&*self.shared, sockets.handle());
        let has_left = self.conditions.is_some_and(|it| it.has_left);
        Attempt { shared, directory, executor, has_left, on_check }.begin(error)?;
        data_dir::replacement::resume(directory, DiskStore::make)?;
        self.prepare_disk(directory)
    }

    /// Recovers the WAL and the store. A failure leaves no trace in the shared state.
    fn prepare_disk(&self, directory: &Directory) -> Result<Prepared, OpenError> {
        let (dir, path) = (directory.log(), directory.store());
        let log = Segments::of(&dir)?.recover()?;
        self.check_conditions(&log)?;
        newest::check(directory.path(), &log.tail)?;
        let appends = Arc::clone(&self.appends);
        let files = Files::of(&dir, FdRetry::until(move || appends.is_closed()));
        files.secure(&log.tail)?;
        let files = files.inside(directory.path(), &log.tail)?;
        let torn = |problem: String| OpenError::torn(directory.path(), problem);
        if !path.is_dir() {
            has_store(&log, directory.path(), &path)?;
            directory.make_store(DiskStore::make)?;
        }
        let (tasks, waited_for) = (Arc::clone(&self.tasks), Arc::clone(&self.tasks));
        let wake = Box::new(move || tasks.nudge());
        let fd_retry = FdRetry::until(move || waited_for.is_closed());
        let inbox = Arc::clone(&self.shared.inbox);
        // The node may have stopped in the meantime.
        let compact =
            Box::new(move || inbox.put(Item::CompactWal { bytes_min: 0 }, 0).unwrap_or(()));
        let wal = ScrubbedWal { dir: dir.clone(), durable: Arc::clone(&files.durable), compact };
        let store = DiskStore::open_member(&path, wal, wake, fd_retry, &self.shared.logger)?;
        let control = store.control();
        let (worker, states) =
            Worker::new(store, &self.shared.options.limits).map_err(store_error(&path))?;
        fits(&log, &states).map_err(torn)?;
        let root = directory.path().to_path_buf();
        wal::space::check_room(&root, &log, &states)?;
        wal::torn_end::warn(&root, &log.tail)?;
        let closed =
            clean_shutdown::take(&root, &log.tail).map_err(OpenError::directory(&root, "write"))?;
        let forgotten = quarantine::read(&root).map_err(OpenError::read(&root))?;
        self.shared.store.get_or_init(|| control);
        self.shared.root.get_or_init(|| root.clone());
        let (appends, shared) = (Arc::clone(&self.appends), Arc::clone(&self.shared));
        Ok(Prepared {
            restored: Restored { log, store: states, closed, forgotten },
            log: Some(Box::pin(async move {
                if wal::run(Writer::new(files), &appends, &shared).await
                    && shared.is_sure.load(Ordering::Acquire)
                    && let Err(error) = clean_shutdown::mark(&root, &dir)
                {
                    tracing::warn!(
                        %error,
                        "cannot mark the directory as closed: the next start takes a second longer"
                    );
                }
            })),
            store: self.store_thread(worker, path),
        })
    }

    fn prepare_memory(&self, store: VolumeStore) -> Result<Prepared, OpenError> {
        let limits = &self.shared.options.limits;
        let place = PathBuf::from("memory");
        let worker = Worker::new(store, limits);
        let (worker, store) = worker.map_err(store_error(&place))?;
        Ok(Prepared {
            restored: Restored { store, ..Restored::default() },
            log: None,
            store: self.store_thread(worker, place),
        })
    }

    fn store_thread<S: Upkept + Send + 'static>(&self, worker: Worker<S>, place: PathBuf) -> Task
    where
        S::Snapshot: Send,
    {
        let (tasks, shared) = (Arc::clone(&self.tasks), Arc::clone(&self.shared));
        shared.shard_sizes.tasks.get_or_init(|| Arc::clone(&tasks));
        Box::pin(async move { store::run(worker, &place, &tasks, &shared).await })
    }

    /// Starts the tasks that receive and send datagrams.
    fn carry_datagrams(&self, (socket, scope): (DatagramSocket, u32), node: &Node, net: &Net) {
        let (shared, socket) = (&self.shared, Arc::new(socket));
        let keys = shared.options.keys.as_ref().and_then(Keys::datagram);
        let (me, boot) = (node.view().me(), node.view().boot());
        let (datagrams, outgoing) = Datagrams::new(&shared.options.cluster, keys, me, boot);
        let datagrams = shared.datagrams.get_or_init(|| datagrams);
        let (received, sent) = (Arc::clone(datagrams), Arc::clone(datagrams));
        self.spawn(receive(received, Arc::clone(shared), Arc::clone(&socket)));
        self.spawn(transmit(sent, socket, scope, outgoing, net.alive()));
    }

    /// Reloads the key files now and whenever they change. Call this before the first connection.
    fn follow_keys(&self) {
        if let (Some(keys), Some(_)) = (&self.shared.options.keys, &self.sockets) {
            let shared = Arc::clone(&self.shared);
            self.spawn(follow(keys.clone(), move |keys| shared.set_keys(keys)));
        }
    }

    fn begin(&self, name: &str, body: Task) -> Result<(), OpenError> {
        let (running, logger) = (self.running.clone(), self.shared.logger.clone());
        if let Some(lane) = self.shared.lane.get() {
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
        let lane = || self.shared.lane.get().map(|lane| &lane.handle);
        self.sockets.as_ref().map(Runtime::handle).or_else(lane).cloned()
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
                    return shared.halt_on_defect(panic_text(&*panic).to_owned());
                }
            }
        });
    }

    /// Runs a task on the sockets' runtime.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(sockets) = &self.sockets {
            sockets.spawn(boxed(task));
        } else if let Some(lane) = self.shared.lane.get() {
            lane.spawn(task);
        }
    }

    pub(super) fn stopped(&self) -> Stopped {
        self.guard.stopped.clone()
    }

    /// Begins a clean shutdown on a new thread.
    pub(crate) fn close(mut self, drain_time: Duration) {
        self.shared.set_stopping();
        self.drain_time = drain_time;
        // A client without leases or claims can stop immediately. A member must first respond to
        // the watches that are waiting on it.
        if self.shared.options.client && !self.shared.calls.may_hold() {
            self.shared.inbox.close();
        }
        if let Some(lane) = self.shared.lane.get().cloned() {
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
        self.shared.seal();
        self.shared.inbox.close();
        if self.shared.lane.get().is_some() {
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
        if let Some(lane) = self.shared.lane.get() {
            self.shared.set_stopping();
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
        self.shared.set_stopping();
        if in_order {
            // Running handlers may still need their leases.
            self.shared.inbox.drain(self.drain_time).await;
            // Mark the leases as lost before releasing them, so that local holders see the loss
            // before other nodes can acquire the leases.
            self.shared.calls.leases.lose_all();
            self.shared.calls.release_all().await;
            let leave = leaving::before_close(&self.shared);
            match &self.sockets {
                Some(sockets) => sockets.block_on(leave),
                None => leave.await,
            }
            self.shared.inbox.resign().await;
            self.shared.inbox.end_waits().await;
        } else {
            self.shared.seal();
        }
        self.shared.inbox.close();
        if let Some(listening) = self.listening.take() {
            listening.abort();
        }
        // The core thread closes the mailboxes after queuing its last tasks, but that thread may
        // never have started.
        let ended = disconnected(&mut self.gone, CORE_TIME).await;
        if !ended {
            tracing::error!("a thread of this node does not end; the data directory stays locked");
            self.guard.is_stuck = true;
            std::mem::forget(self.directory.take());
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
            let _: Result<_, _> = match &self.sockets {
                Some(sockets) => sockets.block_on(wait),
                None => wait.await,
            };
        }
        if let Some(sockets) = self.sockets.take() {
            if Handle::try_current().is_ok() {
                sockets.shutdown_background();
            } else {
                sockets.shutdown_timeout(SOCKETS_TIME);
            }
        }
        self.ports.clear();
        self.exclusive.clear();
        self.directory = None;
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
            self.shared.seal();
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
        checked = shared.clock.instant();
        is_idle = shared.calls.is_empty() && requests.is_empty();
    }
}

const STAYS_OUT: &str = "this shared member was removed from its cluster, and stays out: to add it \
                         again, stop its processes and empty its data directory";
/// The maximum time for which dropping a node blocks.
pub(crate) const STOP_TIME: Duration = Duration::from_secs(5);
/// How long a closing member waits for its running handlers, unless the caller gives a time.
pub(crate) const DRAIN_TIME: Duration = Duration::from_secs(2);
/// How long the threads may take to exit, allowing for a sync on a slow disk.
const CORE_TIME: Duration = Duration::from_secs(30);
/// How long the connections may take to send their queues.
const CONNECTIONS_TIME: Duration = Duration::from_secs(4);
const SOCKETS_TIME: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;

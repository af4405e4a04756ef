//! The steps of a start: binding, recovery, the shared state, and the threads.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use ring_core::Config;
use ring_core::ids::ClusterId;
use ring_core::node::{Node, Restored};
use tokio::sync::mpsc;
use tracing::field::display;

use super::recovery::{Body, Prepared, Recovery};
use super::resources::Resources;
use super::{Threads, server, watch_core};
use crate::data_dir::host_file::HostFile;
use crate::data_dir::{Directory, peers};
use crate::error::open::OpenError;
use crate::net::listen::Listeners;
use crate::net::udp::Addressed;
use crate::net::{DatagramSocket, Datagrams, Entrance};
use crate::node::connection::Net;
use crate::node::datagrams::{receive, scope_of, transmit};
use crate::node::engine::{Engine, Log};
use crate::node::hosting::Conditions;
use crate::node::http::{self, Endpoint};
use crate::node::replacement::{self, OnCheck};
use crate::node::{metrics, placements};
use crate::options::preflight::{check_options, warn_of_surroundings};
use crate::options::{Data, Options};
use crate::request::RequestHost;
use crate::security::{Keys, follow};
use crate::state::clients::Clients;
use crate::state::events::{Events, Listener};
use crate::state::host_status::HostStatus;
use crate::state::ledger::{Inheritance, Ledger};
use crate::state::tally::Tally;
use crate::state::{Base, Setup, Shared};
use crate::sys::clock::Clock;
use crate::sys::mailbox::Mailbox;
use crate::sys::shared_table::TableWriter;
use crate::sys::task::boxed;
use crate::sys::time;
use crate::topic::job::calendar::{Zones, zone_files_warning};

/// The arguments of an open that are not options of the application.
#[derive(Default)]
pub(crate) struct Startup {
    pub(crate) listener: Option<Listener>,
    /// See [`Node::bootstrap_with_previous_format`].
    pub(crate) has_previous_format: bool,
    /// Whether the member may create a cluster beside one that still dials its address.
    pub(crate) starts_alone: bool,
    /// Overrides whether a shared node counts as having a terminal.
    pub(crate) has_terminal: Option<bool>,
    pub(crate) role: Role,
    /// The only cluster that a client may use.
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) on_check: Option<OnCheck>,
    pub(crate) inheritance: Option<Inheritance>,
}

/// The part that a node has in [sharing a member](crate::node::hosting).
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
    let base = Base::new(options.without_blanks().with_client_name());
    let logger = base.logger.clone();
    logger.run(|| start_logged(base, startup))
}

/// Checks the options without touching any resource.
pub(crate) fn validate(options: &Options) -> Result<(), OpenError> {
    check_options(options)?;
    Node::new(options.config(None), Restored::default(), 0, Clock::start().now())?;
    Ok(())
}

fn start_logged(base: Base, startup: Startup) -> Result<Started, OpenError> {
    let options = &base.options;
    validate(options)?;
    warn_of_surroundings(options);
    if !options.client
        && let Some(warning) = zone_files_warning()
    {
        tracing::warn!("{warning}");
    }
    let (mut resources, Listeners { entrance, datagrams, scraped }) = Resources::bind(&base)?;
    let executor = resources.executor().expect("the resources are not released yet");
    let address = entrance.as_ref().and_then(Entrance::address);
    let mut config = options.config(address.map(|address| address.port()));
    config.gossip = datagrams.as_ref().map(|(_, address)| *address);
    let (host, conditions) = assume(startup.role, options, &mut resources)?;

    // Start the HTTP endpoint first, because health probes must get a response during a long
    // recovery.
    let endpoint = Endpoint::new(Arc::clone(&base.health), metrics::while_starting(options));
    let metrics_address = scraped.iter().find_map(|listener| listener.local_addr().ok());
    for listener in scraped {
        resources.spawn(http::serve(listener, Arc::clone(&endpoint)));
    }

    let (appends, tasks) = (Arc::new(Mailbox::new()), Arc::clone(&base.tasks));
    let recovery = Recovery { base: &base, resources: &resources, appends: &appends, conditions };
    let Prepared { restored, disk, log, store } = recovery.run(startup.on_check)?;
    let stays_out = conditions.is_some_and(|it| it.stays_out(&restored.log));
    let had_peers = peers::are_in(&restored.log);
    let (advertised, members) = (config.address.clone(), config.members.len());
    let mut node = new_core(config, restored, &base, &resources)?;

    let (datagrams, gossip) = datagrams.map(|bound| Gossip::new(bound, options, &node)).unzip();
    let (me, lane) = (node.view().me(), resources.lane.clone());
    let has_table = !options.client && lane.is_none();
    let table = has_table.then(|| new_table(conditions.is_some())).transpose()?;
    let clients = (has_table && conditions.is_some())
        .then(|| Clients::new(time::now(), options.timers.redial_max, had_peers));
    // Without shared memory, the client still counts for itself.
    let tally = (host.is_some() && lane.is_none()).then(Tally::shared).and_then(Result::ok);
    let tally = Arc::new(tally.unwrap_or_default());
    let ledger = start_ledger(options, &resources, &tally, startup.inheritance);
    let setup = Setup {
        me,
        advertised,
        metrics_address,
        datagrams,
        disk,
        host,
        clients,
        lane,
        table,
        tally,
        ledger,
    };
    let shared = Arc::new(Shared::new(base, setup));
    endpoint.attach(&shared);
    configure_core(&mut node, &shared);
    if stays_out {
        tracing::warn!(target: "libring::health", "{STAYS_OUT}");
        node.leave(false);
    }
    if startup.has_previous_format {
        node.bootstrap_with_previous_format();
    }
    if let Some(cluster) = startup.cluster {
        node.expect_cluster(cluster);
    }
    let is_alone = startup.starts_alone || conditions.is_some_and(|it| it.is_local);
    node.expect_former_peers(!is_alone && shared.options.has_fixed_address());

    let (net, connections) =
        Net::new(Arc::clone(&shared), executor, resources.poller.clone(), members);
    let mut threads = Threads::new(&shared, resources, (appends, tasks), connections);
    if let Some(listener) = startup.listener {
        threads.listen(Events::of(&shared.events), listener);
    }
    threads.run(node, net, Ready { entrance, gossip, log, store })?;
    if let Some(directory) = &threads.resources.directory {
        replacement::follow(&threads, &shared, directory);
        if conditions.is_none() {
            HostFile::remove(directory.path());
        }
    }
    log_start(&shared.options, address);
    Ok((shared, threads, address))
}

/// Takes on a role, and locks the data directory unless a host has done that.
fn assume(
    role: Role,
    options: &Options,
    resources: &mut Resources,
) -> Result<(Option<HostStatus>, Option<Conditions>), OpenError> {
    match (role, &options.data) {
        (Role::SharedClient(status), _) => Ok((Some(*status), None)),
        (Role::SharedMember { directory, conditions }, _) => {
            resources.directory = directory;
            Ok((None, Some(conditions)))
        }
        (Role::Own, Data::Dir(path)) if !options.client && resources.sockets.is_some() => {
            resources.directory = Some(Arc::new(Directory::open(path)?));
            Ok((None, None))
        }
        (Role::Own, _) => Ok((None, None)),
    }
}

fn new_core(
    config: Config,
    restored: Restored,
    base: &Base,
    resources: &Resources,
) -> Result<Node, OpenError> {
    let seed = resources.lane.as_ref().map_or_else(getrandom::u64, |it| Ok(it.process.random()));
    let seed = seed.map_err(|e| OpenError::System(io::Error::other(e)))?;
    Ok(Node::new(config, restored, seed, base.clock.now())?)
}

/// Creates the table of the read cache.
fn new_table(is_shared: bool) -> Result<TableWriter, OpenError> {
    match is_shared.then(TableWriter::shared) {
        Some(Ok(table)) => return Ok(table),
        Some(Err(error)) => tracing::info!(%error, "this system offers no read cache"),
        None => {}
    }
    TableWriter::private().map_err(OpenError::System)
}

/// Collects the metrics of the processes that may share this member, if it serves any.
fn start_ledger(
    options: &Options,
    resources: &Resources,
    tally: &Arc<Tally>,
    inheritance: Option<Inheritance>,
) -> Option<Arc<Ledger>> {
    let (directory, executor) = resources.directory.as_ref().zip(resources.executor())?;
    options.metrics.as_ref().and(options.listen_address())?;
    let ledger = Arc::new(Ledger::new(Arc::clone(tally), inheritance).ok()?);
    let (poller, clients_max) = (resources.poller.clone()?, options.limits.clients);
    metrics::collector::start(&executor, poller, Arc::clone(&ledger), directory, clients_max);
    Some(ledger)
}

fn configure_core(node: &mut Node, shared: &Shared) {
    // Make core deliver every request to the runtime. The runtime rejects those that have no
    // handler.
    node.serve_requests();
    node.keep_program_order();
    node.set_calendar(Zones::of(shared).calendar());
    // Only a store on disk has a handle. A spool in any other store would fill the memory.
    if shared.store().is_some() {
        node.enable_spools();
    }
    // The attempts of a custom transport may be slow and costly.
    if shared.options.transport.is_some() {
        node.dial_one_at_a_time();
    }
    if shared.options.client {
        node.place_with(placements::shared);
    }
}

fn log_start(Options { name, data, .. }: &Options, address: Option<SocketAddr>) {
    let data = match data {
        Data::Dir(dir) => Some(display(dir.display())),
        Data::Memory => None,
    };
    tracing::info!(name, address = address.map(display), data, "started");
}

/// What the threads and tasks take over from the start.
struct Ready {
    entrance: Option<Entrance>,
    gossip: Option<Gossip>,
    log: Option<Body>,
    store: Body,
}

/// The socket of a node that gossips, and the queue of its outgoing datagrams.
struct Gossip {
    socket: DatagramSocket,
    advertised: SocketAddr,
    datagrams: Arc<Datagrams>,
    outgoing: mpsc::Receiver<Addressed>,
}

impl Gossip {
    fn new(
        (socket, advertised): (DatagramSocket, SocketAddr),
        options: &Options,
        node: &Node,
    ) -> (Arc<Datagrams>, Self) {
        let keys = options.keys.as_ref().and_then(Keys::datagram);
        let (me, boot) = (node.view().me(), node.view().boot());
        let (datagrams, outgoing) = Datagrams::new(&options.cluster, keys, me, boot);
        (Arc::clone(&datagrams), Self { socket, advertised, datagrams, outgoing })
    }
}

impl Threads {
    /// Starts the threads and tasks. On failure, the files in `ready` are closed before the caller
    /// unlocks their directory.
    fn run(&mut self, mut node: Node, net: Arc<Net>, ready: Ready) -> Result<(), OpenError> {
        let Ready { entrance, gossip, log, store } = ready;
        let shared = Arc::clone(&self.shared);
        let addresses =
            gossip.as_ref().and_then(|it| Some((it.socket.local_addr().ok()?, it.advertised)));
        net.resolve_names(&mut node, addresses);
        if let Some(gossip) = gossip {
            self.carry_datagrams(gossip, &net);
        }
        self.follow_keys();
        let (appends, tasks) = (Arc::clone(&self.appends), Arc::clone(&self.tasks));
        let way = if log.is_some() { Log::Disk(appends) } else { Log::Memory };
        let requests = RequestHost::new(Arc::clone(&self.requests));
        let engine = Engine::new(node, Arc::clone(&shared), Arc::clone(&net), requests, way, tasks);
        if let Some(log) = log {
            self.begin("ring-log", log(Arc::clone(&shared)))?;
        }
        self.begin("ring-store", store(Arc::clone(&shared)))?;
        self.begin("ring-core", Box::pin(engine.run()))?;
        let is_served = !shared.options.client && shared.options.transport.is_none();
        if let Some(poller) = self.resources.poller.clone().filter(|_| is_served) {
            let shared = Arc::clone(&shared);
            self.begin("ring-serve", Box::pin(async move { server::run(&shared, &poller) }))?;
        }
        let executor = net.tasks.clone();
        self.net = Arc::downgrade(&net);
        self.listening = entrance.map(|it| executor.spawn(boxed(net.listen(it))).abort_handle());
        self.spawn(watch_core(Arc::downgrade(&shared), Arc::downgrade(&self.requests)));
        Ok(())
    }

    /// Starts the tasks that receive and send datagrams.
    fn carry_datagrams(&self, gossip: Gossip, net: &Net) {
        let Gossip { socket, advertised, datagrams, outgoing } = gossip;
        let socket = Arc::new(socket);
        self.spawn(receive(Arc::clone(&datagrams), Arc::clone(&self.shared), Arc::clone(&socket)));
        self.spawn(transmit(datagrams, socket, scope_of(advertised), outgoing, net.alive()));
    }

    /// Reloads the key files now and whenever they change. Call this before the first connection.
    fn follow_keys(&self) {
        if let (Some(keys), Some(_)) = (&self.shared.options.keys, &self.resources.sockets) {
            let shared = Arc::clone(&self.shared);
            self.spawn(follow(keys.clone(), move |keys| shared.access.set_keys(keys)));
        }
    }
}

const STAYS_OUT: &str = "this shared member was removed from its cluster, and stays out: to add it \
                         again, stop its processes and empty its data directory";

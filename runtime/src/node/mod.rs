//! The application's handle to a node.
//!
//! | module | contents |
//! |---|---|
//! | `starting`, `threads`, `stopped` | starting and stopping a node's threads |
//! | `builder` | the settings of an open |
//! | `hosting` | shared members: which process runs the member, and its takeover |
//! | `replacement` | a damaged member that replaces itself |
//! | `opening` | the wait until a node is up, and its cancellation |
//! | `waiting` | the waits for readiness, and of a worker for the first majority |
//! | `leaving` | leaving the cluster on close |
//! | `engine` | feeds inputs to core and carries out its outputs |
//! | `connection`, `access` | accepting, dialling and serving connections; permission checks |
//! | `datagrams`, `resolve` | the tasks that carry UDP datagrams; repeated host name lookups |
//! | `view`, `metrics`, `diagnostics` | the membership view, metrics, causes of failed calls |
//! | `activity`, `commit_timer` | latencies and throughput; the timing of commits |
//! | `condition` | the log output about a full disk, a sick member or a restarted transfer |
//! | `load`, `transfers` | each shard's size and calls; the replicas that are catching up |
//! | `integrity`, `repairs` | reports on damage, and verification; the engine's part in repairs |
//! | `doubt` | the report on a WAL that may have lost its end |
//! | `inquiry` | a node's query for the damage that makes its calls late |
//! | `report` | the JSON of a member's monitoring routes |
//! | `placements` | the placements of the hash ring that clients share |
//! | `fetch` | the call in flight of a scan, a watch or another reader |
//! | `retry` | the calls that may take several attempts |
//! | `http` | the HTTP endpoint for metrics |
//! | `replication`, `compaction` | changing the replica count; disk usage and manual compaction |
//! | `admin_calls` | the log output about administrative calls; the notice of a backup |
//! | `upgrade` | finalizing an upgrade |
//! | `receiving` | the program's threads and event loop as readers of their own replies |
//! | `submit` | the callback interface for language bindings |

mod access;
pub(crate) mod activity;
mod admin_calls;
pub(crate) mod builder;
mod commit_timer;
pub(crate) mod compaction;
mod condition;
mod connection;
mod datagrams;
pub(crate) mod diagnostics;
mod doubt;
mod engine;
pub(crate) mod fetch;
pub(crate) mod hosting;
mod http;
mod inquiry;
pub(crate) mod integrity;
mod leaving;
pub(crate) mod load;
pub(crate) mod metrics;
pub(crate) mod opening;
mod placements;
pub(crate) mod receiving;
mod repairs;
pub(crate) mod replacement;
mod replication;
pub mod report;
mod resolve;
#[cfg_attr(not(feature = "__sans-io"), expect(unreachable_pub, reason = "exported by `sans_io`"))]
pub(crate) mod retry;
mod starting;
mod stopped;
mod submit;
pub(crate) mod threads;
pub(crate) mod transfers;
mod upgrade;
pub(crate) mod view;
mod waiting;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, Failure, Reply};
use ring_core::error::Refused;
use ring_core::event::{Event, Halt};
use ring_core::ids::MemberId;
use ring_core::node::Unready;
use ring_core::registry::Table;
use ring_core::wire::message::MemberStatus;
use tokio::runtime::{self, RuntimeFlavor};
use tokio::sync::oneshot;

use self::metrics::{Metrics, measure};
use self::stopped::Stopped;
use self::threads::{DRAIN_TIME, Startup, Threads};
use crate::error::Error;
use crate::error::open::OpenError;
use crate::net::{Connections, DatagramCounts};
use crate::options::Options;
use crate::options::preflight::with_derived_keys;
use crate::partition::Partition;
use crate::request::{self, Requests};
use crate::state::Shared;
use crate::state::calls::wrong;
use crate::state::events::{Events, Phase};
use crate::state::inbox::Item;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;
use crate::sys::task::boxed;
use crate::sys::time;

/// A member of a cluster, or a client of one, in this process. Cheap to clone.
///
/// The node stays up while a `Node`, [`Partition`] or [`crate::Scan`] refers to it. Dropping the
/// last handle stops it immediately, as if the process had been killed; no acknowledged write is
/// lost. [`Node::close`] shuts it down cleanly.
///
/// Dropping the last handle blocks until the node's threads exit, which takes as long as an fsync
/// and at most 5 s. In an async task, await [`Node::close`] first to avoid blocking the executor.
///
/// | to | start with |
/// |---|---|
/// | start and stop | [`Node::open`], [`Node::builder`], [`Node::close`], [`Node::leave`] |
/// | store data | [`Node::partition`], [`Node::transact`], [`Node::backup`] |
/// | coordinate | [`Node::lock`], [`Node::semaphore`], [`Node::election`] |
/// | pass on work | [`Node::queue`], [`Node::topic`], [`Node::processor_with`] |
/// | call other members | [`Node::handle`], [`Node::request`], [`Node::owner`] |
/// | follow the cluster | [`Node::members`], [`Node::events`] |
/// | check health | [`Node::readiness`], [`Node::verdict`], [`Node::halted`], [`Node::metrics`] |
/// | wait for the cluster | [`Node::wait_until_ready`] |
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let path = directory.path().to_owned();
/// use libring::{Data, Node, Options};
///
/// let options = Options { data: Data::Dir(path), ..Options::default() };
/// let node = Node::open(options.clone()).await?;
/// node.partition("users").put("ada", "countess").await?;
/// node.close().await?;
///
/// let node = Node::open(options).await?;
/// assert!(node.partition("users").get("ada").await?.is_some());
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) inner: Arc<Inner>,
    /// The deadline of this handle's listings, topics and transactions.
    pub(crate) deadline: Duration,
}

/// The state behind all handles to a node. Dropping it stops the node.
pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) requests: Arc<Requests>,
    address: Option<SocketAddr>,
    pub(crate) threads: Mutex<Option<Threads>>,
    stopped: Stopped,
}

impl Node {
    /// Starts a node and resolves when it is up.
    ///
    /// A member is up once it knows that the cluster is bootstrapped, a wait that only
    /// [`Options::open_timeout`] limits. A client is up once a member has admitted it, and fails if
    /// its deadline passes first. It then waits up to 0.5 s for the registry and its connections to
    /// a majority. Dropping the future stops the node and waits up to 5 s for its port and data
    /// directory to be released.
    ///
    /// A member that restarts on its data directory is up at once, even without a majority. Use
    /// [`Node::wait_until_ready`] before calls that must not time out meanwhile.
    ///
    /// # Errors
    /// See [`OpenError`]. Each error names the cause, its location and the remedy.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        Self::builder(options).open().await
    }

    /// Like [`Node::open`], but passes every event to `listener` from startup until the node stops.
    /// The listener runs on one of the node's threads, and must not block. If it panics, the node
    /// halts. While the node is not yet up, [`Event::Gathering`], [`Event::PeerFailed`] and
    /// [`Event::PeerRefused`] give the reason.
    ///
    /// # Errors
    /// The same as [`Node::open`].
    pub async fn open_listening(
        options: Options,
        listener: impl FnMut(Event) + Send + 'static,
    ) -> Result<Self, OpenError> {
        Self::builder(options).listener(listener).open().await
    }

    /// Like [`Node::open_listening`], but stops the node and returns `None` if `cancelled` resolves
    /// first. Unlike dropping the future, this also waits for a long recovery of the data
    /// directory, so the port and the directory are free afterwards.
    ///
    /// A member in memory that is joining a cluster first tries for up to 10 s to leave it, because
    /// it may be a voter already. A member with a data directory stays registered.
    ///
    /// # Errors
    /// The same as [`Node::open`], and [`OpenError::NotLeft`] if such a member could not leave.
    pub async fn open_until(
        options: Options,
        listener: impl FnMut(Event) + Send + 'static,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Option<Self>, OpenError> {
        Self::builder(options).listener(listener).open_until(cancelled).await
    }

    /// Returns a handle for an operation of several calls that may take `timeout`, so that the
    /// default deadline of those calls does not end it earlier. Only for the C library.
    #[doc(hidden)]
    #[must_use]
    pub fn allowing(&self, timeout: Option<Duration>) -> Self {
        let deadline = self.inner.shared.options.deadline.max(timeout.unwrap_or_default());
        Self { deadline, ..self.clone() }
    }

    /// This node's id.
    #[must_use]
    pub fn whoami(&self) -> MemberId {
        self.inner.shared.me
    }

    /// Datagram counters, or `None` if this node does not gossip.
    #[must_use]
    pub fn datagrams(&self) -> Option<DatagramCounts> {
        self.inner.shared.datagrams.as_ref().map(|datagrams| datagrams.counts())
    }

    /// This node's latest copy of the registry: the registered members and their shard assignments.
    #[must_use]
    pub fn registry(&self) -> Option<Arc<Table>> {
        self.inner.shared.events.table()
    }

    /// Adds seed addresses (`host:port` or `unix:/path`) of this node's cluster, or of the cluster
    /// that it is to join. The node dials them repeatedly until a member responds. Clusters never
    /// merge: if a member dials another cluster, it is rejected and keeps running.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for a malformed address and [`Refused::Full`] for too many addresses;
    /// in both cases nothing changes. [`Failure::Closed`] if the node has stopped.
    pub async fn join(
        &self,
        addresses: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<(), Error> {
        let options = &self.inner.shared.options;
        let read = |address: String| options.read_address(&address);
        let addresses = addresses.into_iter().map(Into::into).map(read).collect();
        let Ok(addresses): Result<Vec<String>, String> = addresses else {
            let what = "an address that is neither host:port nor unix:/path";
            return Err(Refused::Invalid { what }.into());
        };
        let bytes = addresses.iter().map(String::len).sum();
        let (answer, answered) = oneshot::channel();
        let closed = || Error::from(Failure::Closed { maybe: false });
        let item = Item::Join { addresses, answer };
        self.inner.shared.inbox.put(item, bytes).map_err(|_| closed())?;
        on_any_executor(answered).await.map_err(|_| closed())?.map_err(Error::Refused)
    }

    /// Leaves the cluster. This member's replicas first move to other members, and it keeps serving
    /// during the transfer. Resolves when the member holds no replica; the node may then be closed
    /// and its data directory deleted.
    ///
    /// # Errors
    /// [`Error::Leave`] if the registry rejects the change; the node then keeps running. The
    /// registry rejects the change if no other member could hold the data, or if the reachable
    /// members that remain would not be a majority. [`Node::tell_to_leave`] can override the second
    /// check. [`Failure::Closed`] if the node stops first.
    pub async fn leave(&self) -> Result<(), Error> {
        let mut events = self.events();
        self.tell_to_leave(self.whoami(), false).await?;
        loop {
            match events.next().await {
                Some(Event::Left) => return Ok(()),
                Some(Event::ChangeRefused { reason }) => return Err(Error::Leave(reason)),
                Some(_) => {}
                None => return Err(Failure::Closed { maybe: true }.into()),
            }
        }
    }

    /// Requests that a member leave the cluster, and resolves when that member has received the
    /// request. The member has left once [`Node::members`] no longer lists it. If the member cannot
    /// leave, its [`MemberStatus::stays`] gives the reason.
    ///
    /// If the member is down, the registry decides in its place, and the status has only `member`,
    /// `name` and `stays`. The registry refuses if a shard would have no majority. A member that
    /// starts again on its data directory joins again.
    ///
    /// With `force`, the member may leave even if too many others are unreachable
    /// ([`ChangeRefused::NoMajority`]). Those members are then declared dead, so their shards are
    /// under-replicated, at worst down to one replica, until they return or new members join.
    /// `force` does not restore a majority that a shard has already lost: see [`crate::backup`] for
    /// recovery.
    ///
    /// # Errors
    /// Fails if neither the member nor the registry responds within the default deadline, or if
    /// this node has stopped.
    ///
    /// [`ChangeRefused::NoMajority`]: crate::errors::ChangeRefused::NoMajority
    #[doc(alias("remove_member", "decommission"))]
    pub async fn tell_to_leave(
        &self,
        member: MemberId,
        force: bool,
    ) -> Result<MemberStatus, Error> {
        let shared = &self.inner.shared;
        let action = Action::Leave { member, force };
        let reply = shared.calls.ask("", action, shared.options.deadline).await?;
        let Reply::Status(status) = reply else {
            return wrong(&reply);
        };
        Ok(*status)
    }

    /// The address on which this node listens. `None` if it does not listen, or uses a Unix domain
    /// socket.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.inner.address
    }

    /// The address on which this node serves metrics, if any.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.inner.shared.metrics_address
    }

    /// Returns a handle to a partition. The first write creates the partition.
    #[must_use]
    pub fn partition(&self, name: &str) -> Partition {
        Partition::new(Arc::clone(&self.inner), name)
    }

    /// Queries a member, which may be this one, for its status.
    ///
    /// # Errors
    /// Fails if the member does not respond within the default deadline, or if this node has
    /// stopped.
    pub async fn status(&self, member: MemberId) -> Result<MemberStatus, Error> {
        let shared = &self.inner.shared;
        let reply =
            shared.calls.ask("", Action::Status { member }, shared.options.deadline).await?;
        let Reply::Status(status) = reply else {
            return wrong(&reply);
        };
        Ok(*status)
    }

    /// Subscribes to this node's events, starting now.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::of(&self.inner.shared.events)
    }

    /// Connection counters.
    #[must_use]
    pub fn connections(&self) -> Connections {
        self.inner.shared.counters.read()
    }

    /// Returns a consistent snapshot of this node's metrics.
    ///
    /// # Errors
    /// [`Failure::Closed`] if the node has stopped.
    pub async fn metrics(&self) -> Result<Metrics, Error> {
        measure(&self.inner.shared).await
    }

    /// Returns the body of `GET /metrics`: [`Node::metrics`], this node's [`Activity`] and the
    /// library's version, in the Prometheus text format.
    ///
    /// # Errors
    /// [`Failure::Closed`] if the node has stopped.
    ///
    /// [`Activity`]: crate::diagnostics::Activity
    pub async fn metrics_text(&self) -> Result<String, Error> {
        metrics::scrape(&self.inner.shared).await
    }

    /// Checks whether this node is ready. Use it in a service's health endpoint. This never blocks:
    /// it returns the result of a check that runs once per heartbeat.
    ///
    /// A client is ready while it is connected to a majority of the members. A member must also
    /// have caught up: each of its replicas hears from a leader, and has applied all entries that
    /// were committed when the replica rejoined its group. Another member can then be restarted. An
    /// ordinary election does not make a node unready. [`Event::Ready`] reports only that a
    /// majority is connected.
    ///
    /// # Errors
    /// The reason why the node is not ready.
    #[doc(alias("health", "readyz", "is_ready"))]
    pub fn readiness(&self) -> Result<(), Unready> {
        self.inner.shared.health.readiness()
    }

    /// Checks whether this node is running. An outage of others never fails it. This never blocks.
    ///
    /// # Errors
    /// [`Unready::Halted`]; [`Unready::Stopping`] once the node is closed; [`Unready::Stalled`] if
    /// its core thread has made no progress for 10 s, or for four times `election_max` if that is
    /// longer, or if its disk has stalled for a minute and no shard needs this member.
    #[doc(alias("health", "livez"))]
    pub fn liveness(&self) -> Result<(), Unready> {
        self.inner.shared.health.liveness()
    }

    /// Resolves with the cause if the node halts because it cannot continue safely. Otherwise it
    /// never resolves.
    pub async fn halted(&self) -> Halt {
        let halt = |phase: &Phase| match phase {
            Phase::Halted(halt) => Some(halt.clone()),
            Phase::Opening { .. } | Phase::Up | Phase::Closed => None,
        };
        self.inner.shared.events.phase().until(halt).await
    }

    /// Shuts down the node, for all clones of this handle.
    ///
    /// A member first leaves the hash ring, sends new requests on to other members, and waits up to
    /// 2 s for its running handlers. It then transfers its leaderships, and waits at most
    /// `election_min` for that. Then this node's calls in flight fail with [`Failure::Closed`], all
    /// data is written and synced, and connections, threads and files are closed.
    ///
    /// A member in memory first leaves its cluster, and a member on disk stays registered.
    /// [`Node::leave_on_close`] changes that.
    ///
    /// When this resolves, another node can open the data directory. Closing a halted node only
    /// releases its resources, and closing a closed node does nothing. If a shutdown has already
    /// begun, this waits for its end, and does not change its time limit.
    ///
    /// # Errors
    /// [`Failure::OutcomeUnknown`] if an unresponsive disk prevents a thread from exiting. The data
    /// directory then stays locked until the process exits.
    pub async fn close(self) -> Result<(), Error> {
        self.close_within(DRAIN_TIME).await
    }

    /// Like [`Node::close`], but waits up to `time` for the running handlers. The callers of those
    /// that take longer continue as after a crash of this member.
    ///
    /// # Errors
    /// The same as [`Node::close`].
    pub async fn close_within(self, time: Duration) -> Result<(), Error> {
        let threads = self.inner.threads.lock().take();
        if let Some(threads) = threads {
            threads.close(time);
        }
        if !self.inner.stopped.wait().await {
            return Err(Failure::OutcomeUnknown.into());
        }
        Ok(())
    }

    pub(crate) fn start(options: Options, startup: Startup) -> Result<Self, OpenError> {
        if options.shared && startup.starts_alone {
            let problem = "conflicts with starting alone: remove one of the two".into();
            return Err(OpenError::Config(ring_core::ConfigError { field: "shared", problem }));
        }
        if options.shared {
            return hosting::start(options, startup);
        }
        let suit_remedy = replacement::suit_remedy(&options);
        let started = threads::start(with_derived_keys(options)?, startup);
        let (shared, threads, address) = started.map_err(suit_remedy)?;
        let requests = Arc::clone(&threads.requests);
        let stopped = threads.stopped();
        let inner =
            Inner { shared, requests, address, threads: Mutex::new(Some(threads)), stopped };
        let inner = Arc::new(inner);
        inner.requests.hand_out(&inner);
        request::add_monitoring(&inner).expect("a new node has no routes");
        Ok(Self::of(inner))
    }

    pub(crate) fn of(inner: Arc<Inner>) -> Self {
        Self { deadline: inner.shared.options.deadline, inner }
    }
}

impl Inner {
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Returns the runtime for the application's tasks: the caller's runtime if there is one, and
    /// otherwise the node's own runtime. A caller's current-thread runtime runs tasks only during
    /// `block_on`, so the node's handler runtime is used in its place.
    pub(crate) fn executor(&self) -> Option<runtime::Handle> {
        match runtime::Handle::try_current() {
            Ok(lane) if self.shared.lane.is_some() => Some(lane),
            Ok(callers) if callers.runtime_flavor() == RuntimeFlavor::CurrentThread => {
                self.threads.lock().as_ref().and_then(Threads::handlers)
            }
            Ok(callers) => Some(callers),
            Err(_) => self.own_executor(),
        }
    }

    /// The node's own runtime, or `None` once the node is closed.
    pub(crate) fn own_executor(&self) -> Option<runtime::Handle> {
        self.threads.lock().as_ref().and_then(Threads::executor)
    }

    /// A timer on the node's own runtime, so that the caller may use any executor.
    pub(crate) fn alarm(&self, after: Duration) -> impl Future<Output = ()> + use<> {
        let (mut ring, rung) = oneshot::channel();
        let timer = async move {
            // An alarm that is dropped leaves no task behind.
            let _: Result<(), _> = time::timeout(after, ring.closed()).await;
            let _: Result<(), ()> = ring.send(());
        };
        if let Some(threads) = &*self.threads.lock() {
            threads.spawn(timer);
        } else if let Some(runtime) = &*self.shared.shutdown.leave_runtime.lock() {
            runtime.spawn(boxed(timer));
        }
        async {
            let _: Result<(), oneshot::error::RecvError> = on_any_executor(rung).await;
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if let Some(threads) = self.threads.get_mut().take() {
            threads.stop();
        }
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("name", &self.shared.options.name)
            .field("member", &self.shared.me)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

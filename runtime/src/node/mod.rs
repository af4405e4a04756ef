//! The node, as the application sees it.
//!
//! | module | contents |
//! |---|---|
//! | `starting`, `threads` | starting and stopping a node's threads |
//! | `engine` | the turn: feeds inputs to core and carries out its outputs |
//! | `connection`, `access` | accepting, dialling and serving connections; permission checks |
//! | `datagrams`, `resolve` | the tasks that carry UDP datagrams; repeated host name lookups |
//! | `view`, `metrics`, `diagnostics` | the membership view, metrics, causes of failed calls |
//! | `replication`, `compaction` | changing the replica count; disk usage and manual compaction |
//! | `submit` | the callback interface for language bindings |

mod access;
pub(crate) mod compaction;
mod connection;
mod datagrams;
pub(crate) mod diagnostics;
mod engine;
pub(crate) mod metrics;
mod replication;
mod resolve;
mod starting;
mod submit;
pub(crate) mod threads;
pub(crate) mod view;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use ring_core::call::{Action, Failure, Reply};
use ring_core::error::Refused;
use ring_core::event::{Event, Halt};
use ring_core::ids::MemberId;
use ring_core::registry::Table;
use ring_core::wire::message::MemberStatus;
use tokio::runtime::{self, RuntimeFlavor};
use tokio::sync::{oneshot, watch};

use self::metrics::{Metrics, measure};
use self::starting::Starting;
use self::threads::Threads;
use crate::error::{Error, OpenError};
use crate::net::{Connections, DatagramCounts};
use crate::options::Options;
use crate::options::preflight::with_derived_keys;
use crate::partition::Partition;
use crate::request::{self, Requests};
use crate::shared::Shared;
use crate::shared::calls::wrong;
use crate::shared::events::{Events, Listener, Phase};
use crate::shared::inbox::Item;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;

/// A member of a cluster, or a client of one, in this process. Cheap to clone.
///
/// The node stays up while there is a `Node`, a [`Partition`] or a [`crate::Scan`] of it. When the
/// last one is dropped it stops at once, as if the process had been killed: nothing acknowledged is
/// lost. [`Node::close`] ends it in good order.
///
/// To drop the last one waits for the node's threads, as long as a sync of its disk takes and five
/// seconds at most. In a task that holds up all others of its thread: await [`Node::close`] first.
#[derive(Clone, Debug)]
pub struct Node {
    pub(crate) inner: Arc<Inner>,
}

/// A node and what stops it.
pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) requests: Arc<Requests>,
    address: Option<SocketAddr>,
    pub(crate) threads: Mutex<Option<Threads>>,
}

impl Node {
    /// Starts a node; resolves when it is up. For a member that is when the cluster is founded and
    /// known, however long that takes; for a client when a member has let it in, or its deadline
    /// has passed. Dropping the future stops the node, and waits up to five seconds until its port
    /// and its directory are free.
    ///
    /// # Errors
    /// See [`OpenError`]: each says what is wrong, where, and what to do.
    pub async fn open(options: Options) -> Result<Self, OpenError> {
        Self::open_with(options, None).await
    }

    /// As [`Node::open`], and `listener` is told what happens from the start, also while the node is not up
    /// ([`Event::Gathering`], [`Event::PeerFailed`], [`Event::PeerRefused`] say why not), until it ends: see
    /// [`Node::listen`].
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn open_listening(
        options: Options,
        listener: impl FnMut(Event) + Send + 'static,
    ) -> Result<Self, OpenError> {
        Self::open_with(options, Some(Box::new(listener))).await
    }

    /// As [`Node::open_listening`], until `cancelled` resolves: then the node stops and the result
    /// is none. Unlike dropping the future, this also waits for a long recovery of the data
    /// directory, so the port and the directory are free afterwards.
    ///
    /// # Errors
    /// As [`Node::open`].
    pub async fn open_until(
        options: Options,
        listener: impl FnMut(Event) + Send + 'static,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Option<Self>, OpenError> {
        let node = Starting::begin(options, Some(Box::new(listener)))?.node().await?;
        tokio::select! {
            biased;
            () = on_any_executor(cancelled) => return Ok(None),
            up = on_any_executor(node.wait_until_up()) => up?,
        }
        Ok(Some(node))
    }

    async fn open_with(options: Options, listener: Option<Listener>) -> Result<Self, OpenError> {
        let node = Starting::begin(options, listener)?.node().await?;
        on_any_executor(node.wait_until_up()).await?;
        Ok(node)
    }

    /// This node's id.
    #[must_use]
    pub fn whoami(&self) -> MemberId {
        *self.inner.shared.me.get().expect("set before the node is handed out")
    }

    /// Numbers about datagrams; none if this node does not gossip.
    #[must_use]
    pub fn datagrams(&self) -> Option<DatagramCounts> {
        self.inner.shared.datagrams.get().map(|datagrams| datagrams.counts())
    }

    /// Who is registered and who is to hold which shard, as far as this node has been told.
    #[must_use]
    pub fn directory(&self) -> Option<Arc<Table>> {
        self.inner.shared.events.table()
    }

    /// Returns this node's latest copy of the registry: the registered members and the placement
    /// of each shard. This is an alias of [`Node::directory`].
    #[must_use]
    pub fn registry(&self) -> Option<Arc<Table>> {
        self.directory()
    }

    /// Dials these addresses (`host:port`, or `unix:/path`), too, from now on, again and again until somebody answers: more
    /// ways to the members of this node's cluster, or to the one that it is to join. Two clusters do not merge: a member
    /// of one is refused by the other, and goes on.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for what is no address, [`Refused::Full`] when there are too many: nothing was changed.
    /// [`Failure::Closed`] when the node has ended.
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

    /// Leaves the cluster: what this member holds moves to others first, which takes as long as the data needs; until
    /// then it serves as before. Resolves when nothing is held here any more: the node may be closed and its directory
    /// deleted.
    ///
    /// # Errors
    /// [`Error::Leave`] when the directory refuses, as it does for the only member that could hold the data, and where
    /// others are away so that no majority would be left ([`Node::tell_to_leave`] can force that); the node goes on then. [`Failure::Closed`] when the node ends first.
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

    /// Tells a member to leave the cluster. Resolves when it knows; it is gone when [`Node::members`] has it no more, and
    /// stays when [`MemberStatus::stays`] of it says why.
    ///
    /// With `force` it may also go when too many others are away ([`ChangeRefused::NoMajority`]): those are given up
    /// then, so what they held too is left to fewer members than it should have, to a single one at worst, until
    /// they come back or others join. Force does not restore a majority that a shard has already
    /// lost: see [`crate::backup`] for recovery.
    ///
    /// # Errors
    /// The member did not answer within the default deadline, or this node has ended.
    ///
    /// [`ChangeRefused::NoMajority`]: crate::ChangeRefused::NoMajority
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

    /// Where this node listens, if it does; none at a Unix domain socket.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.inner.address
    }

    /// Where this node tells its metrics, if it does.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.inner.shared.metrics_address.get().copied()
    }

    /// A partition. It need not exist: it does when something is written to it.
    #[must_use]
    pub fn partition(&self, name: &str) -> Partition {
        Partition::new(Arc::clone(&self.inner), name)
    }

    /// What a member says of itself. The member may be this one.
    ///
    /// # Errors
    /// The member did not answer within the default deadline, or this node has ended.
    pub async fn status(&self, member: MemberId) -> Result<MemberStatus, Error> {
        let shared = &self.inner.shared;
        let reply =
            shared.calls.ask("", Action::Status { member }, shared.options.deadline).await?;
        let Reply::Status(status) = reply else {
            return wrong(&reply);
        };
        Ok(*status)
    }

    /// What happens from now on.
    #[must_use]
    pub fn events(&self) -> Events {
        Events::of(&self.inner.shared.events)
    }

    /// Numbers about connections.
    #[must_use]
    pub fn connections(&self) -> Connections {
        self.inner.shared.counters.read()
    }

    /// Numbers about this node, all of one moment.
    ///
    /// # Errors
    /// [`Failure::Closed`] when the node has ended.
    pub async fn metrics(&self) -> Result<Metrics, Error> {
        measure(&self.inner.shared).await
    }

    /// Resolves when the node halts: it met something that it must not go on with. Never resolves
    /// otherwise.
    pub async fn halted(&self) -> Halt {
        let mut phase = self.inner.shared.events.phase();
        loop {
            if let Phase::Halted(halt) = &*phase.borrow_and_update() {
                return halt.clone();
            }
            if phase.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Ends the node, for all who hold a clone of it: calls under way end with [`Failure::Closed`],
    /// everything is written and synced, connections, threads and files are closed, the directory
    /// is free for another when this resolves. Closing a node that has halted only frees what it
    /// holds; one that is closed is closed.
    ///
    /// # Errors
    /// [`Failure::OutcomeUnknown`]: a disk that does not answer keeps a thread from ending. Its
    /// directory stays locked as long as the process lives.
    pub async fn close(self) -> Result<(), Error> {
        let threads = self.inner.threads.lock().take();
        if let Some(threads) = threads {
            let (done, stopped) = oneshot::channel();
            threads.close(move |gone| {
                let _: Result<(), bool> = done.send(gone);
            });
            // An error means that there was no thread to wait on: what could be stopped is stopped.
            if !on_any_executor(stopped).await.unwrap_or(true) {
                return Err(Failure::OutcomeUnknown.into());
            }
        }
        Ok(())
    }

    pub(crate) fn start(options: Options, listener: Option<Listener>) -> Result<Self, OpenError> {
        let (shared, threads, address) = threads::start(with_derived_keys(options)?, listener)?;
        let requests = Arc::clone(&threads.requests);
        let inner = Inner { shared, requests, address, threads: Mutex::new(Some(threads)) };
        let inner = Arc::new(inner);
        inner.requests.hand_out(&inner);
        request::add_monitoring(&inner).expect("nobody has added a route yet");
        Ok(Self { inner })
    }

    async fn wait_until_up(&self) -> Result<(), OpenError> {
        let shared = &self.inner.shared;
        let up = reached(shared.events.phase());
        if !shared.options.client {
            return up.await;
        }
        let late = self.inner.alarm(shared.options.deadline);
        let given_up = async {
            tokio::select! {
                () = late => {}
                () = secret_mismatch(shared), if shared.options.secret.is_some() => {}
            }
        };
        tokio::select! {
            done = up => done,
            () = given_up => {
                let refused = match &*shared.events.phase().borrow() {
                    Phase::Opening { refused } => refused.clone(),
                    Phase::Up | Phase::Halted(_) | Phase::Closed => None,
                };
                Err(OpenError::Unreachable { join: shared.options.join.clone(), refused })
            }
        }
    }
}

/// Resolves when the members at all addresses of `join` have another secret or cluster name. Unlike
/// keys, these do not change while a node runs, so a client need not wait for its deadline.
async fn secret_mismatch(shared: &Shared) {
    let mut phase = shared.events.phase();
    while !shared.rejections.are_all_foreign(Instant::now(), &shared.options.join) {
        if phase.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

async fn reached(mut phase: watch::Receiver<Phase>) -> Result<(), OpenError> {
    loop {
        match &*phase.borrow_and_update() {
            Phase::Opening { .. } => {}
            Phase::Up => return Ok(()),
            Phase::Halted(halt) => return Err(OpenError::Halted(halt.clone())),
            Phase::Closed => return Err(OpenError::Closed),
        }
        phase.changed().await.map_err(|_| OpenError::Closed)?;
    }
}

impl Inner {
    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Where the application's tasks run: on the caller's runtime, or on the node's own. A runtime of
    /// one thread runs tasks only while somebody waits in `block_on`, and tasks are to go on after it.
    pub(crate) fn executor(&self) -> Option<runtime::Handle> {
        match runtime::Handle::try_current() {
            Ok(callers) if callers.runtime_flavor() == RuntimeFlavor::CurrentThread => {
                self.threads.lock().as_ref().and_then(Threads::handlers)
            }
            Ok(callers) => Some(callers),
            Err(_) => self.own_executor(),
        }
    }

    /// The node's own; none when it is closed.
    pub(crate) fn own_executor(&self) -> Option<runtime::Handle> {
        self.threads.lock().as_ref().and_then(Threads::executor)
    }

    /// A timer of the node's own, so that the caller may use any executor.
    pub(crate) fn alarm(&self, after: std::time::Duration) -> impl Future<Output = ()> + use<> {
        let (ring, rung) = oneshot::channel();
        if let Some(threads) = &*self.threads.lock() {
            threads.spawn(async move {
                tokio::time::sleep(after).await;
                let _: Result<(), ()> = ring.send(());
            });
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
            .field("member", &self.shared.me.get())
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

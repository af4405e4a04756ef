//! The wait until a started node is up, and its cancellation.
//!
//! A joining member receives replicas as soon as it is up, and soon becomes a voter. If it runs in
//! memory, it can never return. Stopping it would then cost a small cluster its majority for good,
//! so a cancelled open leaves the cluster first.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Node;
use super::starting::Starting;
use super::threads::Startup;
use crate::error::Error;
use crate::error::open::{OpenError, UnreachableCause};
use crate::options::{Data, Options};
use crate::state::Shared;
use crate::state::events::Phase;
use crate::state::host_status::HostStatus;
use crate::state::rejections::Rejection;
use crate::sys::coop::on_any_executor;
use crate::sys::{time, world};

/// A node that has started, and may not be up yet. Dropping it stops the node at once. Only for the
/// C library.
#[derive(Debug)]
pub struct Opening {
    node: Node,
    begun: Instant,
}

impl Opening {
    /// Starts a node, which includes the recovery of its data directory.
    pub(super) async fn begin(options: Options, startup: Startup) -> Result<Self, OpenError> {
        let (begun, timeout) = (time::now(), options.open_timeout);
        let started = Starting::begin(options, startup)?.node();
        let node = match timeout.filter(|_| !world::is_active()) {
            Some(timeout) => on_any_executor(started_within(timeout, started)).await?,
            None => started.await?,
        };
        Ok(Self { node, begun })
    }

    /// Waits until the node is up, `cancelled` resolves, or [`Options::open_timeout`] has passed
    /// since the start. With `keeps_admitted`, the open succeeds unless the node can be stopped
    /// before it is up.
    ///
    /// # Errors
    /// The same as [`Node::open_until`], and [`OpenError::Cancelled`].
    pub async fn finish(
        self,
        cancelled: impl Future<Output = ()>,
        keeps_admitted: bool,
    ) -> Result<Node, OpenError> {
        // `select!` itself stays pending while the task's budget is spent.
        let node = on_any_executor(self.wait(cancelled, keeps_admitted)).await?;
        node.leave_on_close(node.inner.shared.options.leave_limit());
        Ok(node)
    }

    async fn wait(
        self,
        cancelled: impl Future<Output = ()>,
        keeps_admitted: bool,
    ) -> Result<Node, OpenError> {
        let Self { node, begun } = self;
        // The client of a shared member may be up before its options are checked.
        let keeps_admitted = keeps_admitted && !node.is_shared();
        let timeout = node.inner.shared.options.open_timeout;
        let timeout = timeout.map(|timeout| timeout.saturating_sub(time::now() - begun));
        node.warn_while_waiting(timeout);
        let late = async {
            match timeout {
                Some(timeout) if !node.inner.shared.options.client || node.is_shared() => {
                    node.inner.alarm(timeout).await;
                }
                Some(_) | None => pending().await,
            }
        };
        // The reason is read before the withdrawal, which the registry may also refuse.
        let interruption = tokio::select! {
            biased;
            () = cancelled => Some(OpenError::Cancelled),
            up = node.wait_until_up(timeout) => up.map(|()| None)?,
            () = late => Some(OpenError::TimedOut { reason: reason_of_wait(&node.inner.shared) }),
        };
        let Some(error) = interruption.filter(|_| !keeps_admitted || node.stop_unless_up()) else {
            return Ok(node);
        };
        if !keeps_admitted && node.withdraw().await? {
            // A clean shutdown delivers the request that revokes a registration in flight.
            let _: Result<(), Error> = node.close_within(Duration::ZERO).await;
        }
        Err(error)
    }
}

/// Limits the wait for a start. A node has no timers until it has started, so a thread keeps the
/// time.
async fn started_within(
    timeout: Duration,
    started: impl Future<Output = Result<Node, OpenError>>,
) -> Result<Node, OpenError> {
    let (waiting, ended) = mpsc::channel::<()>();
    let (expire, expired) = oneshot::channel();
    let timer = std::thread::Builder::new().name("ring-open".into()).spawn(move || {
        if ended.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout) {
            let _: Result<(), ()> = expire.send(()); // The start may just have ended.
        }
    });
    let timer = timer.map_err(OpenError::System)?;
    let result = tokio::select! {
        biased;
        result = started => result,
        Ok(()) = expired => {
            let reason = "it is still starting or recovering: allow more time".into();
            Err(OpenError::TimedOut { reason })
        }
    };
    drop(waiting);
    let _: Result<(), _> = timer.join(); // It is about to exit.
    result
}

impl Node {
    /// Undoes the join of a member in memory whose open was cancelled, and returns whether it has
    /// left a cluster. The caller then stops the node. Only for the C library.
    ///
    /// # Errors
    /// [`OpenError::NotLeft`] if the member may still hold replicas after 10 s.
    #[doc(hidden)]
    pub async fn withdraw(&self) -> Result<bool, OpenError> {
        let shared = &self.inner.shared;
        if !self.is_joiner_in_memory() {
            return Ok(false);
        }
        let late = self.inner.alarm(LEAVE_TIME);
        let mut left = pin!(self.leave_with_retries());
        let is_discovering = shared.options.expect.is_some() && self.registry().is_none();
        if !is_discovering && !shared.events.connected().is_empty() {
            tokio::select! {
                biased;
                () = &mut left => return Ok(true),
                () = self.inner.alarm(UNREGISTER_TIME) => {}
            }
        }
        if self.stop_unless_up() {
            return Ok(false);
        }
        tokio::select! {
            biased;
            () = left => return Ok(true),
            () = late => {}
        }
        shared.logger.run(|| tracing::error!("{}", OpenError::NotLeft));
        Err(OpenError::NotLeft)
    }

    fn is_joiner_in_memory(&self) -> bool {
        let shared = &self.inner.shared;
        let me = self.whoami();
        let initial = shared.events.genesis().and_then(|genesis| genesis.founder(me));
        shared.options.data == Data::Memory && me.is_joiner() && initial.is_none()
    }

    /// Resolves once this member has left. A refusal is transient while links are coming up.
    async fn leave_with_retries(&self) {
        while self.leave().await.is_err() {
            if self.inner.own_executor().is_none() {
                // The alarms of a stopped node do not wait.
                return pending().await;
            }
            self.inner.alarm(self.inner.shared.options.timers.heartbeat).await;
        }
    }

    /// Stops the node and returns true, unless it is up. The lock on the phase keeps the node from
    /// coming up in between, so a node that is stopped here never becomes a voter.
    fn stop_unless_up(&self) -> bool {
        let phase = self.inner.shared.events.phase().borrow();
        if *phase == Phase::Up {
            return false;
        }
        self.fail_stop();
        true
    }

    /// Starts the warnings of a long wait, unless a timeout will soon report the reason.
    pub(super) fn warn_while_waiting(&self, timeout: Option<Duration>) {
        // The host warns once for all processes that share its member.
        if self.is_shared() {
            return;
        }
        let shared = &self.inner.shared;
        let timeout = timeout.or(shared.options.client.then_some(shared.options.deadline));
        if has_peers(&shared.options) && timeout.is_none_or(|timeout| timeout > QUIET_TIMEOUT_MAX) {
            self.spawn(warn_of_reasons(Arc::clone(shared)));
        }
    }

    /// Only a client observes `timeout`. Its default is the deadline of calls.
    async fn wait_until_up(&self, timeout: Option<Duration>) -> Result<(), OpenError> {
        let shared = &self.inner.shared;
        let up = shared.events.phase().until(open_result);
        if !shared.options.client {
            return up.await;
        }
        let begun = time::now();
        if let Some(host) = &shared.host {
            tokio::try_join!(biased; host.decision(), up)?;
        } else {
            tokio::select! {
                biased;
                done = up => done?,
                () = self.inner.alarm(timeout.unwrap_or(shared.options.deadline)) => {
                    return Err(unreachable(shared));
                }
                () = exclusion(shared) => {
                    return Err(unreachable(shared));
                }
            }
        }
        let left = timeout.unwrap_or(Duration::MAX).saturating_sub(time::now() - begun);
        tokio::select! {
            biased;
            () = self.connected() => {}
            () = self.inner.alarm(CONNECT_TIME.min(left / 2)) => {}
        }
        Ok(())
    }

    /// Resolves once a client is connected to a majority and knows the owners of keys.
    async fn connected(&self) {
        let mut events = self.events();
        let state = &self.inner.shared.events;
        while !(state.is_ready() && state.placement().members().len() > 0) {
            if events.next().await.is_none() {
                return;
            }
        }
    }
}

/// Logs each reason once, until the node is up.
async fn warn_of_reasons(shared: Arc<Shared>) {
    let mut logged = Vec::new();
    while logged.len() < WARNINGS_MAX {
        time::sleep(WARNING_INTERVAL).await;
        if open_result(&shared.events.phase().borrow()).is_some() {
            return;
        }
        let (name, reason) = (&shared.options.name, reason_of_wait(&shared));
        if !logged.contains(&reason) {
            shared.logger.run(|| {
                tracing::warn!(target: "libring::health", "node {name:?} is not up yet: {reason}");
            });
            logged.push(reason);
        }
    }
}

/// The last known reason why a node is not up, with its remedy.
pub(super) fn reason_of_wait(shared: &Shared) -> String {
    if let Some(obstacle) = shared.host.as_ref().and_then(HostStatus::obstacle) {
        return obstacle;
    }
    let rejection = shared.rejections.recent(time::now()).pop_first();
    let rejection = rejection.map(|(address, last)| format!("{address}: {}", last.why));
    let known = shared.events.obstacles().reason(rejection);
    known.unwrap_or_else(|| {
        if !has_peers(&shared.options) {
            "it is still starting: allow more time".to_owned()
        } else if shared.events.connected().is_empty() {
            let silence = "no member has answered: start the members, or correct their addresses";
            last_refusal(shared).unwrap_or_else(|| silence.to_owned())
        } else {
            "the cluster has not admitted it: is a majority of the members running?".to_owned()
        }
    })
}

pub(super) fn has_peers(options: &Options) -> bool {
    options.client
        || !options.join.is_empty()
        || options.expect > Some(1)
        || options.members.len() > 1
}

fn last_refusal(shared: &Shared) -> Option<String> {
    match &*shared.events.phase().borrow() {
        Phase::Opening { refused } => refused.clone(),
        Phase::Up | Phase::Halted(_) | Phase::Closed => None,
    }
}

/// Resolves once every peer in `join` has turned out to use another secret or cluster name than
/// this client, or to refuse its user. Unlike TLS keys, these settings cannot change while a node
/// runs, so the client can fail without waiting for its deadline.
async fn exclusion(shared: &Shared) {
    let excludes: fn(&Rejection) -> bool = match shared.options.secret {
        Some(_) => |last| last.is_foreign,
        None => |last| last.is_other_user,
    };
    // Each rejection also changes the phase.
    let is_excluded = || shared.rejections.are_all(time::now(), &shared.options.join, excludes);
    shared.events.phase().until(|_| is_excluded().then_some(())).await;
}

/// The result of opening, once a node has left the phase `Opening`.
fn open_result(phase: &Phase) -> Option<Result<(), OpenError>> {
    match phase {
        Phase::Opening { .. } => None,
        Phase::Up => Some(Ok(())),
        Phase::Halted(halt) => Some(Err(OpenError::Halted(halt.clone()))),
        Phase::Closed => Some(Err(OpenError::Closed)),
    }
}

/// The error of a client that no member has admitted.
fn unreachable(shared: &Shared) -> OpenError {
    let (join, refusal) = (shared.options.join.clone(), last_refusal(shared));
    let dial = || shared.events.obstacles().dial();
    let (cause, detail) = if shared.rejections.are_all_closed(&join) {
        (UnreachableCause::ConnectionRefused, dial())
    } else if shared.rejections.are_all(time::now(), &join, |last| last.has_other_name) {
        (UnreachableCause::ClusterName, refusal)
    } else if refusal.is_some() {
        (UnreachableCause::Rejected, refusal)
    } else {
        (UnreachableCause::Silence, dial())
    };
    OpenError::Unreachable { join, cause, detail }
}

/// How often a waiting open looks for a new reason to log.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
const WARNINGS_MAX: usize = 32;
/// The longest timeout with which a waiting open logs no reason.
const QUIET_TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// How long a client that is up waits for its other connections before `open` returns.
const CONNECT_TIME: Duration = Duration::from_millis(500);
/// How long a member whose open was interrupted tries to leave.
const LEAVE_TIME: Duration = Duration::from_secs(10);
/// The same limit for a member that is not up. It holds no replicas, but may be registered.
const UNREGISTER_TIME: Duration = Duration::from_secs(1);

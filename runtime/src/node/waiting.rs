//! The waits of a node that is up: for readiness, and for its first majority.
//!
//! A member that restarts on its data directory is up before it has reached any peer. A program
//! starts its workers right after `open`, so their start waits as the first `open` did.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::node::Unready;

use super::Node;
use crate::error::Error;
use crate::error::operation::Operation;
use crate::state::Shared;
use crate::sys::coop::on_any_executor;
use crate::sys::time;

impl Node {
    /// Waits until this node is [ready](Node::readiness). The wait has no limit, and after 5 s the
    /// log output gives its reason. Dropping the future cancels it.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
    /// let node = libring::Node::open(options).await?;
    /// node.wait_until_ready().await?;
    /// node.partition("users").put("ada", "countess").await?;
    /// # Ok(node.close().await?) }
    /// ```
    ///
    /// # Errors
    /// The reason why the node is not ready, once it cannot become ready: it is closing, has halted
    /// or has left, or another cluster has replaced its cluster.
    pub async fn wait_until_ready(&self) -> Result<(), Unready> {
        self.wait_for_readiness(None).await
    }

    /// Like [`Node::wait_until_ready`], for at most `timeout`.
    ///
    /// # Errors
    /// The reason why the node is not ready when the wait ends.
    pub async fn wait_until_ready_within(&self, timeout: Duration) -> Result<(), Unready> {
        self.wait_for_readiness(Some(timeout)).await
    }

    /// Waits until `worker`, which may also be a processor, can make the calls of its start.
    pub(crate) async fn wait_to_start(&self, worker: Operation) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let timeout = shared.options.open_timeout;
        let subject = format!("the {worker} has not started yet");
        let waited = self.wait_for(|shared| !delays_workers(shared), &subject, timeout).await;
        waited.map_err(|reason| match reason {
            Unready::Halted => Refused::Halted.into(),
            Unready::Stopping => Failure::Closed { maybe: false }.into(),
            Unready::Starting
            | Unready::NoMajority { .. }
            | Unready::NoLeader { .. }
            | Unready::CatchingUp { .. }
            | Unready::Quarantined { .. }
            | Unready::Left
            | Unready::Stalled => Failure::Deadline.into(),
        })
    }

    async fn wait_for_readiness(&self, timeout: Option<Duration>) -> Result<(), Unready> {
        let subject = format!("node {:?} is not ready yet", self.inner.shared.options.name);
        self.wait_for(|shared| shared.health.readiness().is_ok(), &subject, timeout).await
    }

    /// Waits for a condition that holds at the latest when the node is ready.
    async fn wait_for(
        &self,
        holds: fn(&Shared) -> bool,
        subject: &str,
        timeout: Option<Duration>,
    ) -> Result<(), Unready> {
        let shared = &self.inner.shared;
        let check = || if holds(shared) { Ok(()) } else { shared.health.readiness() };
        let ended = || Some(check()).filter(|it| it.err().is_none_or(|why| is_final(shared, why)));
        let late = async {
            match timeout {
                Some(timeout) => self.sleep(timeout).await,
                None => pending().await,
            }
        };
        on_any_executor(async {
            tokio::select! {
                biased;
                result = shared.health.until(ended) => result,
                () = late => check(),
                never = self.warn_of_reasons(subject) => match never {},
            }
        })
        .await
    }

    /// Logs each kind of reason once.
    async fn warn_of_reasons(&self, subject: &str) -> Infallible {
        let shared = &self.inner.shared;
        let mut logged = Vec::new();
        loop {
            self.sleep(WARNING_INTERVAL).await;
            let Err(reason) = shared.health.readiness() else { continue };
            let rejection = shared.rejections.recent(time::now()).pop_first();
            let kind = (reason.code(), rejection.is_some());
            if logged.contains(&kind) {
                continue;
            }
            logged.push(kind);
            let detail = rejection.map(|(address, last)| format!(" ({address}: {})", last.why));
            let detail = detail.unwrap_or_default();
            shared.logger.run(|| {
                tracing::warn!(target: "libring::health", "{subject}: {reason}{detail}");
            });
        }
    }

    /// Unlike an alarm, this does not resolve early when the node stops.
    async fn sleep(&self, time: Duration) {
        self.inner.alarm(time).await;
        if self.inner.own_executor().is_none() {
            pending().await
        }
    }
}

/// Whether the start of a worker or a processor has to wait on this node.
fn delays_workers(shared: &Shared) -> bool {
    let has_member = !shared.options.client || shared.host.is_some();
    has_member && !shared.events.has_had_majority()
}

/// Whether a node that is unready for this reason can never become ready.
fn is_final(shared: &Shared, reason: Unready) -> bool {
    matches!(reason, Unready::Stopping | Unready::Halted | Unready::Left)
        || shared.last_turn.is_replaced()
}

/// How often a wait looks for a new reason to log.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

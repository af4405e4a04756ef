//! The verdict of `ring status`, for programs.

use std::fmt;
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::error::Refused;

use crate::error::Error;
use crate::node::Node;
use crate::state::events::Phase;
use crate::survey::{Absence, Scope, Survey, Vantage, await_registry};

/// The health of a whole cluster, as `ring status` reports it. The texts are for people, and may
/// change between releases.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verdict {
    /// Whether the cluster works, and whether it has problems.
    pub level: Level,
    /// One sentence with the level, the members that respond, and the worst problem.
    pub summary: String,
    /// Each problem with its remedy, the worst first.
    pub problems: Vec<String>,
    /// Advice that does not affect the level, such as an upgrade that is not finalized.
    pub notes: Vec<String>,
}

/// The level of a [`Verdict`]. A worse level is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Level {
    /// There are no problems.
    Healthy,
    /// All data can be read and written, but there are problems.
    AtRisk,
    /// Some data cannot be written, or no member responds. `ring status` fails at this level.
    NotWorking,
}

impl Node {
    /// Queries all members, and returns the verdict of `ring status`. Use it for a status page, or
    /// before a step of a deployment. For a load balancer's probe, use [`Node::readiness`].
    ///
    /// An outage is a verdict, not an error: a node that reaches no majority reports
    /// [`Level::NotWorking`]. The call takes 3 s while a member is down, and at most 6 s. It needs
    /// only the permission `read`. Dropping the future cancels it.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
    /// # let node = libring::Node::open(options).await?;
    /// use libring::diagnostics::Level;
    ///
    /// let verdict = node.verdict().await?;
    /// if verdict.level != Level::Healthy {
    ///     eprintln!("{}", verdict.summary);
    /// }
    /// # Ok(node.close().await?) }
    /// ```
    ///
    /// # Errors
    /// Only this node's own state fails the call: [`Failure::Closed`] if it is closed,
    /// [`Refused::Halted`] if it has halted, and [`Refused::Full`] if it has twice its limit of
    /// calls in flight.
    #[doc(alias("health", "cluster_status"))]
    pub async fn verdict(&self) -> Result<Verdict, Error> {
        self.verdict_within(Verdict::TIMEOUT).await
    }

    /// Like [`Node::verdict`], but ends within `timeout`, or within a minute if that is shorter. A
    /// member that does not respond within half of this time counts as unreachable. A timeout of
    /// 1 s or less may miss a lagging replica.
    ///
    /// # Errors
    /// The same as [`Node::verdict`].
    pub async fn verdict_within(&self, timeout: Duration) -> Result<Verdict, Error> {
        let (shared, timeout) = (&self.inner.shared, timeout.min(TIMEOUT_MAX));
        let end = shared.clock.instant() + timeout;
        let is_client = shared.options.client && shared.host.is_none();
        let scope = Scope {
            vantage: if is_client { Vantage::Client } else { Vantage::Member },
            time_limit: timeout / 2,
            end: Some(end),
            lists_all_procs: false,
            is_asked: &|_| true,
        };
        await_registry(self, timeout / 6).await;
        let mut survey = Survey::of(self, scope).await;
        survey.add_info(self, self.time_until(end)).await;
        self.check_surveyor(&survey)?;
        Ok(Verdict::of(&survey))
    }

    /// Fails if this node itself has kept a survey from reaching the members.
    fn check_surveyor(&self, survey: &Survey) -> Result<(), Error> {
        match *self.inner.shared.events.phase().borrow() {
            Phase::Halted(_) => return Err(Refused::Halted.into()),
            Phase::Closed => return Err(Failure::Closed { maybe: false }.into()),
            Phase::Opening { .. } | Phase::Up => {}
        }
        for (_, status) in &survey.members {
            if let Err(Absence::Failed(error)) = status
                && matches!(
                    error,
                    Error::Failed(Failure::Closed { .. })
                        | Error::Refused(Refused::Halted | Refused::Full { .. })
                )
            {
                return Err(error.clone());
            }
        }
        Ok(())
    }
}

impl Verdict {
    /// The timeout of [`Node::verdict`]. It gives a member as much time as `ring status` does.
    pub const TIMEOUT: Duration = Duration::from_secs(6);

    fn of(survey: &Survey) -> Self {
        Self {
            level: survey.level(),
            summary: survey.summary(),
            problems: survey.problems(),
            notes: survey.notes(),
        }
    }
}

impl Level {
    /// `healthy`, `at risk` or `not working`, as in the output of `ring status`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::NotWorking => "not working",
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Without it, a call without a time limit would wait forever for a member that is down.
const TIMEOUT_MAX: Duration = Duration::from_secs(60);

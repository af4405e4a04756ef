//! The kinds of plan that a seed can generate.

use super::Options;
use crate::plan::Plan;

/// Selects the function that generates a plan from a seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Suite {
    /// [`Plan::of`].
    #[default]
    Any,
    /// [`Plan::steady`].
    Steady,
    /// [`Plan::churning`].
    Churn,
    /// Members join and leave, and the number of replicas changes.
    Replicas,
    /// [`Plan::torn`].
    Torn,
    /// [`Plan::tails`].
    Tails,
    /// [`Plan::leases`].
    Leases,
    /// [`Plan::transactions`].
    Transactions,
    /// [`Plan::topics`].
    Topics,
    /// [`Plan::backups`].
    Backups,
    /// [`Plan::mixed`].
    Mixed,
    /// [`Plan::production`].
    Production,
    /// [`Plan::rollbacks`].
    Rollbacks,
    /// [`Plan::sick`].
    Sick,
    /// [`Plan::damage`].
    Damage,
    /// [`Plan::deployment`].
    Deployments,
    /// [`Plan::shrinkage`].
    Shrinkage,
    /// [`Plan::first_member`].
    FirstMember,
    /// [`Plan::caches`].
    Caches,
    /// [`Plan::full_caches`].
    FullCaches,
    /// [`Plan::read_cache`].
    ReadCache,
    /// [`Plan::clocks`].
    Clocks,
    /// [`Plan::takers`].
    Takers,
}

impl Suite {
    /// The `swarm` flag of each suite.
    pub(super) const FLAGS: [(Self, &str); 23] = [
        (Self::Any, ""),
        (Self::Churn, " --churn"),
        (Self::Replicas, " --replicas"),
        (Self::Steady, " --steady"),
        (Self::Torn, " --torn"),
        (Self::Tails, " --tails"),
        (Self::Leases, " --leases"),
        (Self::Transactions, " --transactions"),
        (Self::Topics, " --topics"),
        (Self::Backups, " --backups"),
        (Self::Mixed, " --mixed"),
        (Self::Production, " --production"),
        (Self::Rollbacks, " --rollbacks"),
        (Self::Sick, " --sick"),
        (Self::Damage, " --damage"),
        (Self::Deployments, " --deployments"),
        (Self::Shrinkage, " --shrinkage"),
        (Self::FirstMember, " --first-member"),
        (Self::Caches, " --caches"),
        (Self::FullCaches, " --full-caches"),
        (Self::ReadCache, " --read-cache"),
        (Self::Clocks, " --clocks"),
        (Self::Takers, " --takers"),
    ];

    /// Every suite.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::FLAGS.into_iter().map(|(suite, _)| suite)
    }

    /// Whether some of the suite's plans have job queues.
    #[must_use]
    pub fn has_queues(self) -> bool {
        matches!(
            self,
            Self::Topics
                | Self::Mixed
                | Self::Backups
                | Self::Production
                | Self::Rollbacks
                | Self::Damage
                | Self::Clocks
                | Self::Takers
        )
    }

    pub(super) fn plan_of(self, seed: u64, options: &Options) -> Plan {
        let plan = match self {
            Self::Any => Plan::of(seed),
            Self::Steady => Plan::steady(seed),
            Self::Churn => Plan::churning(seed).with_weights(),
            Self::Replicas => Plan::replicas(seed).with_weights(),
            Self::Torn => Plan::torn(seed),
            Self::Tails => Plan::tails(seed),
            Self::Leases => Plan::leases(seed),
            Self::Transactions => Plan::transactions(seed),
            Self::Topics => Plan::topics(seed),
            Self::Backups => Plan::backups(seed),
            Self::Mixed => Plan::mixed(seed),
            Self::Production => Plan::production(seed).with_weights(),
            Self::Rollbacks => Plan::rollbacks(seed),
            Self::Damage => Plan::damage(seed),
            Self::Caches => Plan::caches(seed),
            // Drops and small limits would exempt these plans from their main check.
            Self::Sick => return Plan::sick(seed),
            Self::Deployments => return Plan::deployment(seed),
            Self::Shrinkage => return Plan::shrinkage(seed),
            Self::FirstMember => return Plan::first_member(seed),
            Self::FullCaches => return Plan::full_caches(seed),
            Self::ReadCache => return Plan::read_cache(seed),
            Self::Clocks => return Plan::clocks(seed),
            Self::Takers => return Plan::takers(seed),
        };
        let mut plan = plan.with_drops();
        plan.recovers_without_leader =
            matches!(self, Self::Any | Self::Steady | Self::Leases | Self::Transactions);
        let has_queues = options.queues || (seed % 2 == 1 && !options.small_limits);
        let plan = match self.has_queues() && has_queues {
            true => plan.with_jobs(),
            false => plan.with_small_limits(options.small_limits),
        };
        let plan = if self == Self::Any { plan.with_tuning() } else { plan };
        // Pairs of seeds, so that plans with and without queues have readers.
        let has_readers = (matches!(self, Self::Any | Self::Mixed) && seed % 4 < 2)
            || (self == Self::Topics && seed % 8 / 2 == 1);
        if has_readers { plan.with_readers() } else { plan }
    }
}

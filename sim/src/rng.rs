//! The RNG streams of a run.
//!
//! Each part of a plan and each workload draws from a stream of its own, so that one more draw in
//! one part leaves all others unchanged. Never change a number: the saved plans would no longer
//! reproduce their runs.

use ring_core::ids::len_u64;
use ring_core::rng::Rng;

/// The streams that derive from the seed. A new stream takes any unused number; the compiler
/// rejects a duplicate.
#[derive(Clone, Copy, Debug)]
#[repr(u64)]
pub(crate) enum RngStream {
    /// The machines, timers and network of a steady plan.
    Topology = 1,
    Limits = 2,
    Pace = 3,
    WorkloadSpec = 4,
    Faults = 5,
    ChaosTime = 6,
    /// The choices that the cluster makes during a run.
    Cluster = 7,
    KeyValueClients = 8,
    Theme = 9,
    ChurnPlan = 21,
    ChurnTheme = 22,
    ChurnReturns = 23,
    ChurnOldTables = 24,
    /// Whether a default plan has membership changes.
    PlanKind = 31,
    PeerDiscovery = 36,
    Watchers = 52,
    HistoryLimits = 53,
    TransferLimits = 54,
    StaleReaders = 56,
    TargetedFaults = 57,
    LeasesPlan = 58,
    Holders = 59,
    TtlClients = 60,
    ChurnRestores = 67,
    TransactionsPlan = 70,
    TransactionBursts = 71,
    Transactors = 72,
    TransactionWatcher = 73,
    TopicsPlan = 80,
    TopicScene = 81,
    TopicUsers = 82,
    KeyUsers = 83,
    SharedProcScene = 84,
    SharedProcsPlan = 85,
    BackupsPlan = 90,
    Operators = 91,
    RestoreSource = 92,
    RestoredPlan = 93,
    /// Machine `m` has the number `100 + m`, so the numbers up to 124 are taken.
    Clocks = 100,
    ChurnAbandonment = 125,
    ChurnTargetedFaults = 126,
    ReplicasPlan = 140,
    MixedPlan = 150,
    NamedHolders = 151,
    LostResponses = 152,
    Contenders = 153,
    ResponseLimits = 155,
    SharerCount = 170,
    Sharers = 171,
    Spools = 190,
    Drops = 370,
    SmallLimits = 371,
    LimitWriter = 372,
    KeyCounter = 373,
    ReadersPlan = 410,
    ReaderDrivers = 411,
    Tuning = 412,
    SteadyRestarts = 461,
    ChurnRestarts = 462,
    ProductionPlan = 490,
    DeploymentPlan = 495,
    ShrinkagePlan = 496,
    FirstMemberPlan = 497,
    JobsPlan = 740,
    JobScene = 741,
    JobUsers = 742,
    RollbacksPlan = 920,
    SickPlan = 940,
    Crawls = 941,
    DamagePlan = 960,
    Drills = 961,
    MajorityDamage = 962,
    CachesPlan = 1250,
    CacheUsers = 1251,
    ReadCachePlan = 1260,
    Pollers = 1261,
    TailsPlan = 1351,
    ClocksPlan = 1352,
    ResizerCount = 1384,
    Resizers = 1385,
    Weights = 13886,
}

impl RngStream {
    // The network shares two numbers with the generator of plans, whose draws end before a run.
    pub(crate) const DATAGRAMS: Self = Self::Topology;
    pub(crate) const DATAGRAM_REPLAYS: Self = Self::Limits;

    /// The start of this stream. Clients of one kind each take a `fork` of it.
    pub(crate) fn of(self, seed: u64) -> Rng {
        Rng::new(seed).fork(self.number())
    }

    /// The stream of one machine's clock.
    pub(crate) fn of_clock(seed: u64, machine: usize) -> Rng {
        Rng::new(seed).fork(Self::Clocks.number() + len_u64(machine))
    }

    #[expect(clippy::as_conversions, reason = "only a cast yields a discriminant")]
    fn number(self) -> u64 {
        self as u64
    }
}

/// The streams that are forked from another RNG. A number must be unique only within its parent.
pub(crate) mod substream {
    // Of the cluster's RNG.
    pub(crate) const POWER_CUT: u64 = 0;
    pub(crate) const SCRIPTED_CLIENT: u64 = 1;
    pub(crate) const LAST_CLIENT: u64 = 9;

    // Of `RngStream::Pace`.
    pub(crate) const REQUEST_PACE: u64 = 41;
    pub(crate) const COMPACTION_PACE: u64 = 156;

    // Of `RngStream::WorkloadSpec`.
    pub(crate) const WATCHER_COUNT: u64 = 51;
    pub(crate) const STALE_READER_COUNT: u64 = 55;
    pub(crate) const HOLDER_COUNT: u64 = 61;
    pub(crate) const TTL_CLIENT_COUNT: u64 = 62;

    // Of `RngStream::TopicScene`.
    pub(crate) const TOPIC_BURSTS: u64 = 1;

    // Of a process's RNG.
    pub(crate) const TRAFFIC: u64 = 41;

    // Of the RNG of a client that contains a key-value client.
    pub(crate) const INNER_CLIENT: u64 = 1;
}

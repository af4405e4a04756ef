//! The configuration of a member: its identity, its peers, timers and limits.

mod limits;
mod validate;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

pub use limits::{LIMITS, Limit, Scope, Unit};
pub(crate) use validate::{
    EXPECT_MAX, REPLICAS, SESSION_TTL, TEXT_MAX, validate, validate_bootstrap,
};

/// The number of shards of a new cluster if the initial members configure none.
pub const SHARDS_DEFAULT: u32 = 16;

/// The configuration of one member. Durations are measured on the member's monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The name of the cluster, 1 to 255 bytes. Nodes with different cluster names reject each
    /// other.
    pub cluster: String,
    /// This node's name, 1 to 255 bytes. On a member with a non-empty `members` list, the name must
    /// be in that list.
    pub name: String,
    /// Whether this node is a client. A client connects, routes and makes calls, but owns no keys
    /// and stores no data.
    pub client: bool,
    /// Whether this client connects to only one member, which forwards its messages to the others.
    pub single_connection: bool,
    /// The name and address of every initial member, including this one. All members need the same
    /// list, in any order. A client uses the addresses as seeds and ignores the names. On a member,
    /// an empty list means a single-member cluster.
    pub members: Vec<(String, String)>,
    /// Seed addresses of an existing cluster to join. The member retries the addresses until one of
    /// them responds, and does not create a cluster. `members` must be empty, and the cluster's own
    /// shard count and replication factor apply.
    pub join: Vec<String>,
    /// The number of initial members, for bootstrapping without a `members` list. These members
    /// discover each other through `join`, and create the cluster once, when all are present. Later
    /// members join that cluster. The value must be the same on all members. With `None`, this
    /// member does not take part in peer discovery.
    pub expect: Option<u16>,
    /// The address at which peers reach this member, if it joins a cluster.
    pub address: String,
    /// This member's share of the shards, relative to the other members. A member with weight 0
    /// holds no replicas.
    pub weight: u16,
    /// This member's zone: a name for the members that may fail together. Replicas are spread over
    /// the zones. A member without a zone is a zone of its own.
    pub zone: Option<String>,
    /// Whether the application receives an event as soon as this member gains or loses ownership of
    /// keys.
    pub watch_ring: bool,
    /// The address at which peers reach this member with datagrams. With `None` the member does not
    /// gossip, and considers a peer alive while that peer is connected. A client never gossips.
    pub gossip: Option<SocketAddr>,
    /// Application-defined tags that are gossiped to the other members. Keys must be sorted and
    /// unique. The limit is 32 tags, and about 480 bytes including the member's name.
    pub tags: Vec<(String, String)>,
    /// The number of shards, fixed when the cluster is created. The default, 0, adopts the number
    /// of an existing cluster, and means [`SHARDS_DEFAULT`] for a new cluster.
    pub shards: u32,
    /// The replication factor of a new cluster: the maximum number of replicas per shard.
    pub replication: u32,
    /// All timers.
    pub timers: Timers,
    /// The timing of the failure detector, if this member gossips.
    pub detector: Detector,
    /// All limits.
    pub limits: Limits,
}

/// Timeouts and intervals of the protocols.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Timers {
    /// A follower starts an election after it has heard no leader for a random time in
    /// `election_min..election_max`. If its connection to the leader closes, it may start the
    /// election after as little as a fifth of `election_min`. See
    /// [`set_election_timeout`](Self::set_election_timeout).
    pub election_min: Duration,
    /// See `election_min`.
    pub election_max: Duration,
    /// The interval between a leader's heartbeats.
    pub heartbeat: Duration,
    /// The initial backoff before a lost connection is dialled again. It doubles with each failure.
    pub redial_min: Duration,
    /// The maximum reconnection backoff.
    pub redial_max: Duration,
    /// A connection is closed if its handshake takes longer than this.
    pub handshake: Duration,
    /// The time after which a call without a response is sent again.
    pub retry: Duration,
    /// A node does not reuse a session that has been idle for half of this time, because the shard
    /// may have expired it. (A session deduplicates a node's retried writes.) Shards expire
    /// sessions after 60 s on their replicated clock, regardless of this value.
    pub session_ttl: Duration,
    /// The idle time after which a scan's snapshot is closed.
    pub cursor_ttl: Duration,
    /// The time for which a member must be unreachable before its replicas move to other members.
    pub replace_after: Duration,
}

/// The timing of the failure detector, which is SWIM with Lifeguard; see
/// [`membership`](crate::membership). Faster settings send more datagrams, and cause more false
/// suspicions of members on slow machines. Members of one cluster may use different settings, and
/// each then detects failures at its own rate.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Detector {
    /// The interval at which each member probes one peer (SWIM's protocol period). 10 ms to 1 hour.
    /// Default: 1 s.
    pub probe_interval: Duration,
    /// The time that a probe waits for a direct response before it requests indirect probes. At
    /// least 1 ms, and less than `probe_timeout`. Default: 300 ms.
    pub ping_timeout: Duration,
    /// The time after which a probe without any response marks its target as suspect. At most
    /// `probe_interval`. Default: 750 ms.
    pub probe_timeout: Duration,
    /// The number of members that are asked for an indirect probe (k in SWIM). At most 16.
    /// Default: 3.
    pub indirect_probes: u32,
    /// The suspicion timeout, in probe intervals, when other members confirm the suspicion (alpha
    /// in Lifeguard). The timeout is longer in clusters of more than 10 members. 1 to 100.
    /// Default: 5.
    pub suspicion_min: u32,
    /// The multiplier for the suspicion timeout while no other member confirms the suspicion (beta
    /// in Lifeguard). 1 to 100. Default: 6.
    pub suspicion_max: u32,
    /// The interval at which two members sync their full membership state. From `probe_interval` to
    /// 1 day. Default: 30 s.
    pub sync_interval: Duration,
    /// The interval at which a dead member is probed, to detect that a network split has healed.
    /// From `probe_interval` to 1 day. Default: 10 s.
    pub dead_probe_interval: Duration,
}

impl Detector {
    /// Returns settings with the given probe interval and timeout. `probe_timeout` defaults to 3/4
    /// of the interval, and `ping_timeout` is 2/5 of `probe_timeout`. The other fields have their
    /// default values.
    #[must_use]
    pub fn paced(probe_interval: Duration, probe_timeout: Option<Duration>) -> Self {
        let probe_timeout = probe_timeout.unwrap_or(probe_interval / 4 * 3);
        let ping_timeout = probe_timeout / 5 * 2;
        Self { probe_interval, ping_timeout, probe_timeout, ..Self::default() }
    }

    /// Checks every field.
    ///
    /// # Errors
    /// A field is invalid. The error names the first such field, its allowed range and the remedy.
    pub fn check(&self) -> Result<(), ConfigError> {
        let (hour, day) = (Duration::from_secs(3600), Duration::from_secs(24 * 3600));
        let interval = self.probe_interval;
        let wrong = |field, problem| Err(ConfigError { field, problem });
        if interval < PROBE_INTERVAL_MIN || interval > hour {
            let problem = format!("{interval:?}; {PROBE_INTERVAL_MIN:?} to an hour are allowed");
            return wrong("detector.probe_interval", problem);
        }
        if self.probe_timeout > interval {
            let problem = format!(
                "{:?} is longer than probe_interval, {interval:?}: a probe must end before the \
                 next begins; lower probe_timeout or raise probe_interval",
                self.probe_timeout
            );
            return wrong("detector.probe_timeout", problem);
        }
        if self.ping_timeout < PING_TIMEOUT_MIN || self.ping_timeout >= self.probe_timeout {
            let problem = format!(
                "{:?}; it must be at least {PING_TIMEOUT_MIN:?} and less than probe_timeout, {:?}, \
                 to leave time for indirect probes",
                self.ping_timeout, self.probe_timeout
            );
            return wrong("detector.ping_timeout", problem);
        }
        for (field, time) in [
            ("detector.sync_interval", self.sync_interval),
            ("detector.dead_probe_interval", self.dead_probe_interval),
        ] {
            if time < interval || time > day {
                let problem = format!(
                    "{time:?}; it must be between probe_interval ({interval:?}) and one day"
                );
                return wrong(field, problem);
            }
        }
        for (field, number, min, max) in [
            ("detector.indirect_probes", self.indirect_probes, 0, 16),
            ("detector.suspicion_min", self.suspicion_min, 1, 100),
            ("detector.suspicion_max", self.suspicion_max, 1, 100),
        ] {
            if number < min || number > max {
                return wrong(field, format!("{number}; {min} to {max} are allowed"));
            }
        }
        Ok(())
    }
}

impl Default for Detector {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            ping_timeout: Duration::from_millis(300),
            probe_timeout: Duration::from_millis(750),
            indirect_probes: 3,
            suspicion_min: 5,
            suspicion_max: 6,
            sync_interval: Duration::from_secs(30),
            dead_probe_interval: Duration::from_secs(10),
        }
    }
}

/// The name of the clients that administer a cluster, such as `ring status`. A member admits
/// [`ADMIN_CLIENTS_MAX`] of them beyond [`Limits::clients`]. The name grants no permission.
pub const ADMIN_CLIENT: &str = "ring-admin";
/// See [`ADMIN_CLIENT`].
pub const ADMIN_CLIENTS_MAX: usize = 4;

const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(10);
const PING_TIMEOUT_MIN: Duration = Duration::from_millis(1);

/// Limits on every resource that can grow. Resources that hold data are limited in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// Maximum length of a key.
    pub key_bytes: usize,
    /// Maximum length of a value.
    pub value_bytes: usize,
    /// Maximum length of a partition name.
    pub name_bytes: usize,
    /// Maximum bytes of keys and values in one batch command.
    pub batch_bytes: usize,
    /// Maximum number of operations in one batch command.
    pub batch_ops: usize,
    /// Maximum number of keys in one page of a scan.
    pub scan_keys: usize,
    /// Maximum bytes in one page of a scan.
    pub scan_bytes: usize,
    /// Maximum number of application calls in flight on this member.
    pub calls: usize,
    /// Maximum total bytes of the application calls in flight on this member.
    pub calls_bytes: usize,
    /// Maximum bytes in this node's [read cache](crate::read_cache). 0 turns the cache off.
    pub cache_bytes: usize,
    /// Maximum number of commands in flight in one session.
    pub session_window: u64,
    /// Maximum bytes of unapplied proposals on a member, over all groups that it leads. A group
    /// with no pending proposal always accepts one proposal.
    pub proposal_bytes: usize,
    /// Maximum bytes of entries in one append message.
    pub append_bytes: usize,
    /// Maximum number of entries in one append message.
    pub append_entries: usize,
    /// Maximum number of appends in flight to one follower of one group.
    pub appends_in_flight: usize,
    /// Maximum bytes of a group's Raft log that stay in memory for lagging followers after the
    /// store has synced them.
    pub log_tail_bytes: usize,
    /// The size beyond which a WAL segment is closed.
    pub segment_bytes: u64,
    /// The size of the WAL beyond which the store is synced and the WAL is compacted.
    pub log_bytes: u64,
    /// Bytes of change history that a replica keeps for watches, per group.
    pub history_bytes: usize,
    /// How long a replica keeps the change history, measured on the shard's replicated clock.
    pub history_time: Duration,
    /// Maximum bytes of changes that a member keeps until open watches fetch them, over all groups.
    /// Beyond this limit, the watches that are furthest behind can read only the changes that are
    /// still in the history.
    pub watch_bytes: usize,
    /// The size of one snapshot chunk.
    pub chunk_bytes: usize,
    /// The rate limit, in bytes per second, for the snapshots that a member sends in order to move
    /// replicas to other members. It applies to the total over all groups that the member leads.
    /// The limit is eight times higher while the member serves no calls. Throttling leaves CPU,
    /// disk and network capacity for calls, and determines how long a move takes. The limit does
    /// not apply to a snapshot for a voter. It also does not apply when the Raft log grows too fast
    /// for a throttled transfer to catch up. At least 4 KiB.
    pub transfer_bytes: u64,
    /// Maximum number of scan snapshots open on this member.
    pub cursors: usize,
    /// Maximum number of pending reads on this member. The same limit applies separately to reads
    /// that wait for changes.
    pub reads: usize,
    /// Maximum bytes of read responses queued on one connection. Further reads from that peer wait
    /// before they reach the store. One response of any size always fits.
    pub response_bytes: usize,
    /// Maximum number of connections with an incomplete handshake. The same limit applies
    /// separately to members that are connected but not registered.
    pub strangers: usize,
    /// Maximum number of clients connected to this member.
    pub clients: usize,
    /// Maximum number of groups that change their membership concurrently.
    pub moves: u64,
    /// Maximum number of members in the cluster.
    pub members: usize,
    /// Maximum number of keys whose ownership is tracked.
    pub tracks: usize,
    /// Maximum length of the body of a request or a response.
    pub body_bytes: usize,
    /// Maximum bytes of headers in a request or a response.
    pub headers_bytes: usize,
    /// Maximum number of this node's requests that await a response.
    pub requests: usize,
    /// Maximum total bytes of this node's requests that await a response.
    pub requests_bytes: usize,
    /// Maximum number of requests that this node handles concurrently.
    pub handlers: usize,
    /// Maximum total bytes of the requests being handled and of their unsent responses.
    pub handlers_bytes: usize,
    /// Maximum number of streams open on this node, for both outgoing and incoming requests. Each
    /// stream can buffer [`STREAM_WINDOW`](crate::request::STREAM_WINDOW) bytes.
    pub streams: usize,
}

impl Timers {
    /// Sets `election_min` to `timeout`, `election_max` to twice `timeout`, and `heartbeat` to a
    /// fifth of `timeout`. The default timers correspond to 500 ms.
    ///
    /// The timeouts of a cluster's members may differ by a factor of at most 2, so that every
    /// follower tolerates the loss of a heartbeat. A client may use any timeout.
    ///
    /// # Errors
    /// `timeout` is not between 100 ms and 5 s. The timers are unchanged.
    pub fn set_election_timeout(&mut self, timeout: Duration) -> Result<(), ConfigError> {
        let (min, max) = (ELECTION_TIMEOUT_MIN, ELECTION_TIMEOUT_MAX);
        if !(min..=max).contains(&timeout) {
            let problem = format!("{timeout:?}; {min:?} to {max:?} are allowed");
            return Err(ConfigError { field: "election_timeout", problem });
        }
        self.election_min = timeout;
        self.election_max = timeout * 2;
        self.heartbeat = timeout / 5;
        Ok(())
    }

    /// The idle timeout of a scan after a page of `keys` keys. The replica cannot observe the
    /// reader's progress through the page, so the timeout grows by one `cursor_ttl` for every 32
    /// keys.
    pub(crate) fn cursor_idle(&self, keys: usize) -> Duration {
        self.cursor_ttl.saturating_mul(u32::try_from(1 + keys / 32).unwrap_or(u32::MAX))
    }
}

/// A vote must be durable on two members within the timeout, and a link is closed after a silence
/// of eight timeouts. Below this value, ordinary disk and scheduling delays exceed those times.
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// Above this value, an election outlasts the default deadline of a call (10 s), and the tick that
/// expires leases and keys occurs less than once per second.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(5);

impl Default for Timers {
    fn default() -> Self {
        Self {
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
            heartbeat: Duration::from_millis(100),
            redial_min: Duration::from_millis(50),
            redial_max: Duration::from_secs(1),
            handshake: Duration::from_secs(5),
            retry: Duration::from_millis(500),
            session_ttl: Duration::from_secs(60),
            cursor_ttl: Duration::from_secs(30),
            replace_after: Duration::from_secs(300),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            key_bytes: 64 << 10,
            value_bytes: 8 << 20,
            name_bytes: 255,
            batch_bytes: 12 << 20,
            batch_ops: 4096,
            scan_keys: 4096,
            scan_bytes: 1 << 20,
            calls: 65_536,
            cache_bytes: 32 << 20,
            calls_bytes: 64 << 20,
            session_window: 4096,
            proposal_bytes: 32 << 20,
            append_bytes: 256 << 10,
            append_entries: 1024,
            appends_in_flight: 64,
            log_tail_bytes: 1 << 20,
            segment_bytes: 64 << 20,
            log_bytes: 256 << 20,
            history_bytes: 1 << 20,
            history_time: Duration::from_secs(600),
            watch_bytes: 64 << 20,
            chunk_bytes: 256 << 10,
            transfer_bytes: 16 << 20,
            cursors: 1024,
            reads: 65_536,
            response_bytes: 8 << 20,
            strangers: 128,
            clients: 1024,
            moves: 8,
            members: 255,
            tracks: 65_536,
            body_bytes: 8 << 20,
            headers_bytes: 64 << 10,
            requests: 65_536,
            requests_bytes: 64 << 20,
            handlers: 16_384,
            handlers_bytes: 64 << 20,
            streams: 1024,
        }
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cluster: String::from("ring"),
            name: String::from("one"),
            client: false,
            single_connection: false,
            members: Vec::new(),
            join: Vec::new(),
            expect: None,
            address: String::new(),
            weight: 1,
            zone: None,
            watch_ring: true,
            gossip: None,
            tags: Vec::new(),
            shards: 0,
            replication: 3,
            timers: Timers::default(),
            detector: Detector::default(),
            limits: Limits::default(),
        }
    }
}

/// An invalid configuration. The error names the field, the problem and the allowed values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The field of [`Config`].
    pub field: &'static str,
    /// The problem and the allowed values.
    pub problem: String,
}

impl ConfigError {
    /// The error of a member called `name` that starts on the data directory of `owner`.
    #[doc(hidden)]
    #[must_use]
    pub fn other_owner(owner: &str, name: &str) -> Self {
        let problem = alloc::format!(
            "the data directory belongs to member {owner:?}, not {name:?}: a member keeps its \
             name, so set `name` to {owner:?}, or use another directory"
        );
        Self { field: "name", problem }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "configuration: {}: {}", self.field, self.problem)
    }
}

impl core::error::Error for ConfigError {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::ClusterId;
    use crate::membership;

    fn of(detector: &Detector) -> Result<(), ConfigError> {
        membership::Config::new(ClusterId(1)).paced(detector).check()
    }

    #[test]
    fn the_election_timeout_sets_three_valid_timers() {
        let ms = Duration::from_millis;
        for (timeout, max, heartbeat) in [(100, 200, 20), (150, 300, 30), (5000, 10_000, 1000)] {
            let others = Timers { replace_after: ms(7), ..Timers::default() };
            let mut timers = others.clone();
            assert_eq!(timers.set_election_timeout(ms(timeout)), Ok(()));
            let (election_min, election_max, heartbeat) = (ms(timeout), ms(max), ms(heartbeat));
            assert_eq!(timers, Timers { election_min, election_max, heartbeat, ..others });
            assert!(validate(&Config { timers, ..Config::default() }).is_ok());
        }
    }

    #[test]
    fn the_default_election_timeout_is_500_ms() {
        let mut timers = Timers::default();
        assert_eq!(timers.set_election_timeout(Duration::from_millis(500)), Ok(()));
        assert_eq!(timers, Timers::default());
    }

    #[test]
    fn an_election_timeout_out_of_range_changes_nothing() {
        let ms = Duration::from_millis;
        for timeout in [Duration::ZERO, ms(99), ms(5001), Duration::MAX] {
            let mut timers = Timers::default();
            let error = timers.set_election_timeout(timeout).unwrap_err();
            assert_eq!(error.field, "election_timeout");
            assert_eq!(error.problem, format!("{timeout:?}; 100ms to 5s are allowed"));
            assert_eq!(timers, Timers::default());
        }
    }

    #[test]
    fn the_default_detector_is_the_default_of_membership() {
        let config = membership::Config::new(ClusterId(1));
        assert_eq!(config.clone().paced(&Detector::default()), config);
        assert_eq!(Detector::paced(Duration::from_secs(1), None), Detector::default());
    }

    /// The failure detector must accept all settings that pass `Detector::check`. The detector
    /// starts only when the member is up, which is too late to reject a configuration.
    #[test]
    fn membership_accepts_every_valid_detector() {
        let (ms, hour) = (Duration::from_millis, Duration::from_secs(3600));
        let fastest = Detector {
            ping_timeout: PING_TIMEOUT_MIN,
            probe_timeout: ms(2),
            indirect_probes: 0,
            suspicion_min: 1,
            suspicion_max: 1,
            sync_interval: PROBE_INTERVAL_MIN,
            dead_probe_interval: PROBE_INTERVAL_MIN,
            probe_interval: PROBE_INTERVAL_MIN,
        };
        let slowest = Detector {
            probe_timeout: hour,
            ping_timeout: hour - ms(1),
            indirect_probes: 16,
            suspicion_min: 100,
            suspicion_max: 100,
            sync_interval: hour * 24,
            dead_probe_interval: hour * 24,
            probe_interval: hour,
        };
        for detector in [fastest, slowest, Detector::paced(ms(10), None)] {
            assert_eq!((detector.check(), of(&detector)), (Ok(()), Ok(())), "{detector:?}");
        }
    }

    #[test]
    fn an_invalid_detector_names_the_field_and_its_range() {
        let (ms, good) = (Duration::from_millis, Detector::default());
        for (detector, field, problem) in [
            (
                Detector { probe_interval: ms(9), ..good.clone() },
                "probe_interval",
                "9ms; 10ms to an hour",
            ),
            (
                Detector { probe_interval: ms(700), ..good.clone() },
                "probe_timeout",
                "longer than probe_interval, 700ms",
            ),
            (
                Detector { ping_timeout: ms(750), ..good.clone() },
                "ping_timeout",
                "less than probe_timeout, 750ms",
            ),
            (Detector { ping_timeout: ms(0), ..good.clone() }, "ping_timeout", "at least 1ms"),
            (
                Detector { sync_interval: ms(999), ..good.clone() },
                "sync_interval",
                "between probe_interval (1s) and one day",
            ),
            (
                Detector { dead_probe_interval: ms(1), ..good.clone() },
                "dead_probe_interval",
                "and one day",
            ),
            (Detector { indirect_probes: 17, ..good.clone() }, "indirect_probes", "17; 0 to 16"),
            (Detector { suspicion_min: 0, ..good.clone() }, "suspicion_min", "0; 1 to 100"),
            (Detector { suspicion_max: 101, ..good.clone() }, "suspicion_max", "101; 1 to 100"),
        ] {
            let refused = detector.check().unwrap_err();
            assert_eq!(refused.field.strip_prefix("detector."), Some(field));
            assert!(refused.problem.contains(problem), "{refused}");
        }
    }
}

//! The failure detector's timeouts and limits.

use alloc::format;
use core::time::Duration;

use super::member::PROFILE_BYTES_MAX;
use super::wire::{BODY_BYTES_MAX, PREFIX_BYTES, UPDATE_BYTES_MAX};
use crate::config::{ConfigError, Detector};
use crate::ids::ClusterId;

/// The configuration of the failure detector. Times refer to the member's own monotonic clock.
/// Members of one cluster may differ in everything but `cluster`; each then detects failures at its
/// own pace.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    /// The cluster's id. Datagrams from other clusters are dropped.
    pub cluster: ClusterId,
    /// The protocol period: each member probes one other member per period. Default 1 s.
    pub period: Duration,
    /// Maximum wait for a direct ack before probing indirectly. The wait is shorter when the
    /// target's round-trip time is known. Default 300 ms.
    pub ping_timeout: Duration,
    /// Minimum wait for a direct ack. Default 50 ms.
    pub ping_timeout_min: Duration,
    /// Time after which a probe without any ack makes its target a suspect. More than
    /// `ping_timeout`, at most `period`. Default 750 ms.
    pub probe_timeout: Duration,
    /// Number of members asked to probe an unresponsive member indirectly (k in SWIM). 0 to 16.
    /// Default 3.
    pub indirect_probes: u32,
    /// A suspect has at least `suspicion_min` * max(1, log10(n)) periods to refute the suspicion
    /// (alpha in Lifeguard). 1 to 100. Default 5.
    pub suspicion_min: u32,
    /// Multiplier for the suspicion timeout while no other member confirms the suspicion (beta in
    /// Lifeguard). 1 to 100. Default 6.
    pub suspicion_max: u32,
    /// Number of confirmations that reduce the suspicion timeout to its minimum (K in Lifeguard). 0
    /// to 7. Default 3.
    pub suspicion_confirmations: u32,
    /// Maximum local health multiplier (S in Lifeguard); 0 disables local health. At most 16.
    /// Default 8.
    pub health_max: u32,
    /// Each update is sent `transmissions` * ceil(log2(n + 1)) times (lambda in SWIM). 1 to 16.
    /// Default 3.
    pub transmissions: u32,
    /// Interval between syncs of the view with another member, over a stream. Default 30 s.
    pub sync_interval: Duration,
    /// Approximate size limit of one sync message, in bytes. 1 KiB to 256 KiB. Default 16 KiB.
    pub sync_bytes: usize,
    /// Interval between probes of a random dead member. These probes detect a healed network split.
    /// Default 10 s.
    pub dead_probe_interval: Duration,
    /// How long dead and departed members are remembered, so that late updates do not revive them.
    /// Default 1 h.
    pub dead_retention: Duration,
    /// Maximum number of dead and departed members remembered. Default 1,024.
    pub dead_max: usize,
    /// Maximum number of known members, including this one and excluding dead ones. Default 4,096.
    pub members_max: usize,
    /// Initial backoff before an unresponsive seed is contacted again. It doubles with each
    /// failure. Default 1 s.
    pub join_retry_min: Duration,
    /// Maximum backoff for an unresponsive seed. Default 30 s.
    pub join_retry_max: Duration,
    /// Maximum time spent gossiping this member's departure. Default 5 s.
    pub leave_timeout: Duration,
    /// Maximum datagram size in bytes, including authentication. 773 to 65,507. Default 1,232,
    /// which every IPv6 network carries unfragmented (RFC 8200, section 5). Some networks allow
    /// more.
    pub datagram_bytes: usize,
}

/// Maximum number of bytes that authentication adds to a datagram. Every datagram reserves this
/// space. The overhead is small because the authentication header replaces the datagram's
/// [`Stamp`](super::Stamp), whose fields the header already includes.
pub const AUTHENTICATION_BYTES: usize = 7;
/// Maximum number of seeds.
pub const SEEDS_MAX: usize = 64;
/// Maximum number of accusers (members whose probes failed) that a suspicion lists.
pub const ACCUSERS_MAX: usize = 8;

impl Config {
    /// The default configuration of a cluster.
    #[must_use]
    pub fn new(cluster: ClusterId) -> Self {
        Self {
            cluster,
            period: Duration::from_secs(1),
            ping_timeout: Duration::from_millis(300),
            ping_timeout_min: Duration::from_millis(50),
            probe_timeout: Duration::from_millis(750),
            indirect_probes: 3,
            suspicion_min: 5,
            suspicion_max: 6,
            suspicion_confirmations: 3,
            health_max: 8,
            transmissions: 3,
            sync_interval: Duration::from_secs(30),
            sync_bytes: 16 << 10,
            dead_probe_interval: Duration::from_secs(10),
            dead_retention: Duration::from_secs(3600),
            dead_max: 1024,
            members_max: 4096,
            join_retry_min: Duration::from_secs(1),
            join_retry_max: Duration::from_secs(30),
            leave_timeout: Duration::from_secs(5),
            datagram_bytes: 1232,
        }
    }

    /// Applies the member's configured detector settings.
    #[must_use]
    pub fn paced(self, detector: &Detector) -> Self {
        Self {
            period: detector.probe_interval,
            ping_timeout: detector.ping_timeout,
            ping_timeout_min: self.ping_timeout_min.min(detector.ping_timeout),
            probe_timeout: detector.probe_timeout,
            indirect_probes: detector.indirect_probes,
            suspicion_min: detector.suspicion_min,
            suspicion_max: detector.suspicion_max,
            sync_interval: detector.sync_interval,
            dead_probe_interval: detector.dead_probe_interval,
            ..self
        }
    }

    /// Checks every field.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), ConfigError> {
        let wrong = |field, problem| Err(ConfigError { field, problem });
        let hour = Duration::from_secs(3600);
        for (field, time, max) in [
            ("period", self.period, hour),
            ("ping_timeout", self.ping_timeout, self.probe_timeout),
            ("ping_timeout_min", self.ping_timeout_min, self.ping_timeout),
            ("probe_timeout", self.probe_timeout, self.period),
            ("sync_interval", self.sync_interval, hour * 24),
            ("dead_probe_interval", self.dead_probe_interval, hour * 24),
            ("dead_retention", self.dead_retention, hour * 24 * 365),
            ("join_retry_min", self.join_retry_min, self.join_retry_max),
            ("join_retry_max", self.join_retry_max, hour * 24),
            ("leave_timeout", self.leave_timeout, hour),
        ] {
            if time < Duration::from_millis(1) || time > max {
                return wrong(field, format!("{time:?}, must be 1 ms to {max:?}"));
            }
        }
        if self.ping_timeout >= self.probe_timeout {
            return wrong("ping_timeout", format!("must be less than {:?}", self.probe_timeout));
        }
        for (field, number, min, max) in [
            ("indirect_probes", self.indirect_probes, 0, 16),
            ("suspicion_min", self.suspicion_min, 1, 100),
            ("suspicion_max", self.suspicion_max, 1, 100),
            ("suspicion_confirmations", self.suspicion_confirmations, 0, 7),
            ("health_max", self.health_max, 0, 16),
            ("transmissions", self.transmissions, 1, 16),
        ] {
            if number < min || number > max {
                return wrong(field, format!("{number}, must be {min} to {max}"));
            }
        }
        let least = PREFIX_BYTES
            + BODY_BYTES_MAX
            + PROFILE_BYTES_MAX
            + 2 * UPDATE_BYTES_MAX
            + AUTHENTICATION_BYTES;
        for (field, number, min, max) in [
            ("datagram_bytes", self.datagram_bytes, least, 65_507),
            ("sync_bytes", self.sync_bytes, 1 << 10, 256 << 10),
            ("dead_max", self.dead_max, 1, 1 << 20),
            ("members_max", self.members_max, 1, 1 << 20),
        ] {
            if number < min || number > max {
                return wrong(field, format!("{number}, must be {min} to {max}"));
            }
        }
        Ok(())
    }

    /// Maximum datagram size in bytes, excluding authentication.
    pub(crate) fn plain_bytes(&self) -> usize {
        self.datagram_bytes - AUTHENTICATION_BYTES
    }
}

//! Changes the settings that the other generators leave at their defaults: those of the failure
//! detector and of dials, the members' tags, and the limit on tracked keys.

use std::fmt;
use std::time::Duration;

use ring_core::config::{Config, Detector};
use ring_core::ids::len_usize;
use serde::{Deserialize, Serialize};

use super::{Plan, pick};
use crate::rng::RngStream;

/// The settings of two machines in three. The others keep the defaults, because the members of a
/// cluster may differ.
///
/// No detector is slower than the default one, on which the time limits of a run rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tuning {
    probe_interval: Duration,
    indirect_probes: u32,
    suspicion_min: u32,
    suspicion_max: u32,
    sync_interval: Duration,
    dead_probe_interval: Duration,
    /// The length of a tag's value. A long one leaves little room for other gossip in a datagram.
    tag_bytes: u64,
}

impl Plan {
    /// Tunes one plan of three, unless it has a checked restart, whose bound assumes the defaults.
    pub(crate) fn with_tuning(mut self) -> Self {
        let rng = &mut RngStream::Tuning.of(self.seed);
        if !rng.chance(1, 3) || self.has_checked_restart() {
            return self;
        }
        let ms = Duration::from_millis;
        self.timers.redial_min = ms(*pick(rng, &[10, 50, 200]));
        self.timers.redial_max = ms(*pick(rng, &[300, 1_000, 2_000]));
        self.timers.handshake = ms(*pick(rng, &[1_500, 5_000]));
        self.limits.tracks = 6;
        self.tuning = Some(Tuning {
            probe_interval: ms(*pick(rng, &[400, 700, 1_000])),
            indirect_probes: *pick(rng, &[0, 1, 5]),
            suspicion_min: *pick(rng, &[3, 5]),
            suspicion_max: *pick(rng, &[2, 6]),
            sync_interval: ms(*pick(rng, &[3_000, 30_000])),
            dead_probe_interval: ms(*pick(rng, &[1_000, 10_000])),
            tag_bytes: *pick(rng, &[1, 350]),
        });
        self
    }

    pub(super) fn show_tuning(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(tuning) = &self.tuning else { return Ok(()) };
        writeln!(f, "  {tuning:?}\n  {:?}", self.timers)
    }
}

impl Tuning {
    /// Applies these settings to the configuration of a machine.
    pub(crate) fn apply(&self, machine: usize, config: &mut Config) {
        if machine % 3 == 2 {
            return;
        }
        config.detector = Detector {
            indirect_probes: self.indirect_probes,
            suspicion_min: self.suspicion_min,
            suspicion_max: self.suspicion_max,
            sync_interval: self.sync_interval,
            dead_probe_interval: self.dead_probe_interval,
            ..Detector::paced(self.probe_interval, None)
        };
        config.tags = vec![(format!("m{machine}"), ".".repeat(len_usize(self.tag_bytes)))];
    }
}

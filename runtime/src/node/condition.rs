//! Decides when changes of a member's disk level and sickness are logged.

use std::collections::BTreeMap;
use std::time::Duration;

use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::node::{Sickness, View};
use ring_core::time::Instant;

/// A member's condition, as it was last logged.
pub(super) struct Condition {
    disk_level: DiskLevel,
    sickness: Option<Sickness>,
    /// When each cause was last logged, by its code.
    warned_at: BTreeMap<&'static str, Instant>,
}

/// A change that is due to be logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Full(DiskSpace),
    HasRoom(DiskSpace),
    Sick(Sickness),
    Recovered,
}

impl Condition {
    pub(super) fn new() -> Self {
        Self { disk_level: DiskLevel::Normal, sickness: None, warned_at: BTreeMap::new() }
    }

    pub(super) fn on_disk(&mut self, view: View<'_>) -> Option<Change> {
        let (disk, level) = disk_space(view)?;
        let before = std::mem::replace(&mut self.disk_level, level);
        if level > before {
            return Some(Change::Full(disk));
        }
        (level < before && level == DiskLevel::Normal).then_some(Change::HasRoom(disk))
    }

    /// A cause that returns within `WARNING_PAUSE` is logged only if it outlasts that time.
    pub(super) fn on_health(&mut self, now: Instant, sickness: Option<Sickness>) -> Option<Change> {
        if sickness == self.sickness {
            return None;
        }
        if let Some(code) = sickness.map(Sickness::code) {
            if self.warned_at.get(code).is_some_and(|at| now.since(*at) < WARNING_PAUSE) {
                return None;
            }
            self.warned_at.insert(code, now);
        }
        self.sickness = sickness;
        Some(sickness.map_or(Change::Recovered, Change::Sick))
    }
}

impl Change {
    /// The Node.js package prints the warnings of the target `libring::health` by default.
    pub(super) fn log(self, name: &str) {
        match self {
            Self::Full(disk) => tracing::warn!(
                free_bytes = disk.free_bytes,
                reserve_bytes = disk.reserve_bytes(),
                "the disk is full: delete data, or enlarge it"
            ),
            Self::HasRoom(disk) => {
                tracing::info!(free_bytes = disk.free_bytes, "the disk has room again");
            }
            Self::Sick(sickness) => tracing::warn!(
                target: "libring::health",
                cause = sickness.code(),
                "member {name:?} is sick: {sickness}"
            ),
            Self::Recovered => {
                tracing::info!(target: "libring::health", "member {name:?} is no longer sick");
            }
        }
    }
}

/// A member's disk, with the level that follows from its free space alone. Core also counts a
/// member as full if its data directory is lost, which has another remedy.
pub(super) fn disk_space(view: View<'_>) -> Option<(DiskSpace, DiskLevel)> {
    view.disk().map(|(disk, level)| (disk, disk.level_after(level)))
}

const WARNING_PAUSE: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_of_sickness_is_logged_at_most_once_a_minute() {
        let (slow, stalled) = (Some(Sickness::WalSlow), Some(Sickness::WalStalled));
        let mut condition = Condition::new();
        for (seconds, sickness, expected) in [
            (0, None, None),
            (1, slow, slow.map(Change::Sick)),
            (2, stalled, stalled.map(Change::Sick)),
            (3, None, Some(Change::Recovered)),
            (4, stalled, None),
            (5, None, None),
            (61, stalled, None),
            (62, stalled, stalled.map(Change::Sick)),
            (200, stalled, None),
        ] {
            let now = Instant(0) + Duration::from_secs(seconds);
            assert_eq!(condition.on_health(now, sickness), expected, "at {seconds} s");
        }
    }
}

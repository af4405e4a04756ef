//! Spaces the refills of a replica that is damaged again and again.

use core::time::Duration;

use crate::ids::GroupId;
use crate::ordered::OrdMap;
use crate::time::Instant;

/// The recent refills of each replica. A failing disk would otherwise receive one snapshot after
/// another, which also loads the leader and the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Backoff {
    /// The number of refills, and the end of the pause after the last one.
    refills: OrdMap<GroupId, (u32, Instant)>,
}

impl Backoff {
    /// `timeout` is the longest election timeout.
    pub(super) fn on_refilled(&mut self, now: Instant, id: GroupId, timeout: Duration) {
        let recent = self.refills.get(&id).filter(|(_, until)| now < *until + MEMORY);
        let count = recent.map_or(1, |(count, _)| count.saturating_add(1));
        let pause = match count.saturating_sub(FREE_REFILLS) {
            0 => Duration::ZERO,
            excess => timeout * (1 << excess.min(DOUBLINGS_MAX)),
        };
        self.refills.insert(id, (count, now + pause));
    }

    pub(super) fn holds(&self, now: Instant, id: GroupId) -> bool {
        self.refills.get(&id).is_some_and(|(_, until)| now < *until)
    }

    pub(super) fn reset(&mut self, id: GroupId) {
        self.refills.remove(&id);
    }
}

/// The number of refills that no pause follows.
const FREE_REFILLS: u32 = 3;
const DOUBLINGS_MAX: u32 = 10;
/// The count begins again after this time without a refill.
const MEMORY: Duration = Duration::from_secs(24 * 3600);

//! The *hold*: a time in which a member that has failed as a leader declines new leaderships.

use core::time::Duration;

use crate::time::Instant;

/// Each hold lasts twice as long as the last, unless that ended ten minutes ago or earlier.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Hold {
    began: Instant,
    /// Zero before the first hold.
    length: Duration,
    /// When this member last lost leaderships without transferring them.
    last_loss: Option<Instant>,
}

impl Hold {
    /// Begins a hold, unless one is in progress.
    pub(super) fn begin(&mut self, now: Instant) {
        if self.age(now).is_some() {
            return;
        }
        let was_calm = now.since(self.began + self.length) >= LENGTH_MAX;
        let doubled = (self.length * 2).clamp(LENGTH_MIN, LENGTH_MAX);
        self.length = if was_calm { LENGTH_MIN } else { doubled };
        self.began = now;
    }

    /// The second loss within a minute begins a hold. Losses within an election timeout have one
    /// cause, and count once.
    pub(super) fn on_leadership_lost(&mut self, now: Instant, timeout: Duration) {
        match self.last_loss.map(|at| now.since(at)) {
            Some(gap) if gap < timeout => return,
            Some(gap) if gap < LOSS_GAP_MAX => self.begin(now),
            Some(_) | None => {}
        }
        self.last_loss = Some(now);
    }

    /// The time since the hold in progress began.
    pub(super) fn age(&self, now: Instant) -> Option<Duration> {
        Some(now.since(self.began)).filter(|age| *age < self.length)
    }
}

const LENGTH_MIN: Duration = Duration::from_secs(10);
const LENGTH_MAX: Duration = Duration::from_secs(600);
const LOSS_GAP_MAX: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_hold_doubles_up_to_ten_minutes_and_resets_after_ten_calm_ones() {
        let mut hold = Hold::default();
        let mut now = Instant(0);
        for seconds in [10, 20, 40, 80, 160, 320, 600, 600] {
            hold.begin(now);
            hold.begin(now + SECOND);
            assert_eq!(hold.length, SECOND * seconds);
            now = now + hold.length;
            assert_eq!(hold.age(now), None);
        }
        hold.begin(now + LENGTH_MAX);
        assert_eq!(hold.length, LENGTH_MIN);
    }

    #[test]
    fn only_two_separate_losses_within_a_minute_begin_a_hold() {
        let mut hold = Hold::default();
        for (ms, is_held) in [(0, false), (900, false), (61_000, false), (63_000, true)] {
            let now = Instant(0) + Duration::from_millis(ms);
            hold.on_leadership_lost(now, SECOND);
            assert_eq!(hold.age(now).is_some(), is_held, "{ms}");
        }
    }
}

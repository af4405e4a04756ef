//! Counts the starts of a queue or a key against its rate.

use serde::{Deserialize, Serialize};

use super::options::Rate;

/// The state of the generic cell rate algorithm (ITU-T I.371).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meter {
    /// The time at which the starts so far would have ended if they had been evenly spaced.
    pub(super) state: u64,
    /// `None` if version 7 has counted the last start.
    pub(super) last: Option<LastStart>,
}

/// What converts a meter's state to another rate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastStart {
    time: u64,
    /// The interval of the rate that was in force.
    interval: u64,
    /// The number of the first claim that was granted at `time`.
    first_claim: u64,
}

impl Meter {
    /// The meter to store under a rate that may have changed.
    pub(super) fn settled(self, rate: Option<Rate>, now: u64) -> Self {
        match rate {
            None => Self::default(),
            Some(_) if self.last.is_some() => self,
            Some(rate) => {
                let state = self.state.min(now.saturating_add(rate.burst_time()));
                Self { state, last: None }
            }
        }
    }

    /// The time from which the starts so far no longer count. Under a changed rate, as many starts
    /// count as did after the last one, up to the burst, and they expire at the new interval.
    pub(super) fn ends(self, rate: Option<Rate>) -> u64 {
        let Some(rate) = rate else { return 0 };
        let Some(last) = self.last else { return self.state };
        let counted = u128::from(self.state.saturating_sub(last.time));
        let scaled = (counted * u128::from(rate.interval())).div_ceil(last.interval.max(1).into());
        last.time.saturating_add(u64::try_from(scaled).unwrap_or(u64::MAX).min(rate.burst_time()))
    }

    /// The time from which a start is allowed.
    pub(super) fn allows_at(self, rate: Option<Rate>) -> u64 {
        let slack = |it: Rate| it.interval().saturating_mul(it.burst.saturating_sub(1).into());
        self.ends(rate).saturating_sub(rate.map_or(0, slack))
    }

    /// Counts a start. `claim` is the number of its claim, or `None` in version 7.
    pub(super) fn after_start(self, rate: Option<Rate>, now: u64, claim: Option<u64>) -> Self {
        let Some(interval) = rate.map(Rate::interval) else { return Self::default() };
        let earlier = self.last.filter(|last| last.time == now).map(|last| last.first_claim);
        let last = |first_claim| LastStart { time: now, interval, first_claim };
        let state = self.ends(rate).max(now).saturating_add(interval);
        Self { state, last: earlier.or(claim).map(last) }
    }

    /// Takes back the start of a claim that has reached no handler. Only the latest starts can be
    /// taken back: the refund of an earlier one would allow a start too close to the latest.
    pub(super) fn refunded(self, claim: u64) -> Self {
        let refund = self.last.filter(|last| last.first_claim <= claim).map(|last| last.interval);
        Self { state: self.state.saturating_sub(refund.unwrap_or(0)), ..self }
    }
}

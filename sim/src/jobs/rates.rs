//! Checks the starts of a queue or a key against its rate.
//!
//! A shard may forget starts that no longer count, and a lowered rate would count them again. The
//! model therefore keeps two bounds: one that forgets as early as a shard may, and one as late.

use ring_core::ids::len_u64;
use ring_core::shard::topic::job::options::Rate;
use ring_core::time::nanos;

use super::Checked;
use super::queue::Clock;

/// The starts under one rate.
#[derive(Clone, Debug, Default)]
pub(super) struct Meter {
    rate: Option<Rate>,
    /// The starts since the rate was last changed.
    starts: Vec<u64>,
    least: Debt,
    most: Debt,
    /// The claims that were granted at the time of the last start.
    latest_claims: Vec<u64>,
}

/// The starts that counted after the last one, as the time in which they expire.
#[derive(Clone, Copy, Debug, Default)]
struct Debt {
    since: u64,
    time: u64,
    /// The time of one start. Version 7 has none, because it converts nothing to a new rate.
    unit: Option<u64>,
}

impl Meter {
    pub(super) fn start(&mut self, rate: Option<Rate>, claim: u64, clock: Clock) -> Checked {
        let now = clock.now;
        self.follow(rate, now, rate.is_none());
        let Some(rate) = rate else { return Ok(()) };
        ensure!(self.least.allows(rate, now), "RATE: {rate:?} allowed a start at {now}: {self:?}");
        if self.most.since != now {
            self.latest_claims.clear();
        }
        self.most = self.most.after_start(rate, clock);
        if clock.is_revised {
            self.least = self.least.after_start(rate, clock);
            self.latest_claims.push(claim);
        }
        self.starts.push(now);
        let within = |span: u64| len_u64(self.starts.iter().filter(|at| now - **at < span).count());
        let holds = within(nanos(rate.per)) < u64::from(rate.limit + rate.burst)
            && within(1) <= rate.burst.into();
        ensure!(holds, "RATE: {rate:?} allowed starts at {:?}", self.starts);
        Ok(())
    }

    /// Takes back the start of a claim that has reached no handler, unless a later one followed.
    pub(super) fn refund(&mut self, claim: u64) {
        if self.latest_claims.contains(&claim) {
            self.starts.pop();
            for debt in [&mut self.least, &mut self.most] {
                debt.time = debt.time.saturating_sub(debt.unit.unwrap_or(0));
            }
        }
    }

    /// Whether the shard must allow a start.
    pub(super) fn allows(&self, rate: Rate, now: u64) -> bool {
        self.most.allows(rate, now)
    }

    /// Adopts the rate in force. `is_settled` is set if the shard has certainly applied it.
    pub(super) fn follow(&mut self, rate: Option<Rate>, now: u64, is_settled: bool) {
        if std::mem::replace(&mut self.rate, rate) != rate {
            self.starts.clear();
        }
        if rate.is_none_or(|rate| self.least.ends(rate) <= now) {
            self.least = Debt::default();
        }
        match rate {
            None if is_settled => *self = Self::default(),
            Some(rate) if is_settled && self.most.unit.is_none() => {
                let time_max = now - self.most.since + interval(rate) * u64::from(rate.burst);
                self.most.time = self.most.time.min(time_max);
            }
            None | Some(_) => {}
        }
    }
}

impl Debt {
    fn ends(self, rate: Rate) -> u64 {
        let Some(unit) = self.unit else { return self.since + self.time };
        let counted = self.time.min(unit * u64::from(rate.burst));
        let time = (u128::from(counted) * u128::from(interval(rate))).div_ceil(unit.into());
        self.since + u64::try_from(time).expect("it is at most the time of a burst")
    }

    fn allows(self, rate: Rate, now: u64) -> bool {
        self.ends(rate) <= now + interval(rate) * u64::from(rate.burst - 1)
    }

    fn after_start(self, rate: Rate, clock: Clock) -> Self {
        let time = self.ends(rate).saturating_sub(clock.now) + interval(rate);
        Self { since: clock.now, time, unit: clock.is_revised.then(|| interval(rate)) }
    }
}

fn interval(rate: Rate) -> u64 {
    nanos(rate.per).div_ceil(rate.limit.into())
}

//! The options of a queue and of its keys.

use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::shard::topic::command::PERIOD_MIN;
use crate::shard::topic::options::UNFINISHED_MAX;
use crate::shard::ttl::LIFE_MAX;
use crate::time::nanos;

/// Changes to the options of a queue. An option that is not set keeps its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use]
#[expect(missing_docs, reason = "the method of the same name describes each field")]
pub struct QueueSettings {
    pub attempts: Option<Option<u32>>,
    pub backoff: Option<(Duration, Duration)>,
    /// In thousandths.
    pub jitter: Option<u16>,
    pub stall_timeout: Option<Duration>,
    pub max_running: Option<u32>,
    pub rate: Option<Option<Rate>>,
    pub per_key: KeySettings,
    pub keep_dead: Option<Duration>,
    pub keep_completed: Option<Duration>,
}

/// Changes to the limits of keys. A limit that is not set keeps its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[must_use]
#[expect(missing_docs, reason = "the method of the same name describes each field")]
pub struct KeySettings {
    pub concurrency: Option<u32>,
    pub rate: Option<Option<Rate>>,
}

/// The options of a queue. [`QueueSettings`] describes them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`QueueSettings` describes each field")]
pub struct QueueOptions {
    pub attempts: Option<u32>,
    pub backoff: (Duration, Duration),
    /// In thousandths.
    pub jitter: u16,
    pub stall_timeout: Duration,
    pub max_running: u32,
    pub rate: Option<Rate>,
    pub per_key: KeyLimits,
    pub keep_dead: Duration,
    pub keep_completed: Duration,
    /// The topic to which dead jobs move, if the queue has adopted a proc that has one.
    pub dead_letter: Option<Bytes>,
}

/// The limits of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KeyLimits {
    /// The most jobs of the key that run at once. With 1, they also finish in order.
    pub concurrency: u32,
    /// The limit on starts of the key's jobs.
    pub rate: Option<Rate>,
}

/// A limit on starts: any span shorter than `per` holds at most `limit + burst - 1` of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rate {
    /// The number of starts in each period: 1 to 1,000,000.
    pub limit: u32,
    /// The period: 1 ms to 10 years.
    pub per: Duration,
    /// The most starts at one moment; at least 1.
    pub burst: u32,
}

impl QueueSettings {
    /// Returns settings that change nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the number of failed attempts after which a job is dead, or `None` for no limit.
    /// Default: 10.
    pub fn attempts(self, attempts: impl Into<Option<u32>>) -> Self {
        Self { attempts: Some(attempts.into()), ..self }
    }

    /// Sets the delay after a failed attempt, which doubles from `min` to `max`. Default: 1 s to
    /// 10 min.
    pub fn backoff(self, min: Duration, max: Duration) -> Self {
        Self { backoff: Some((min, max)), ..self }
    }

    /// Sets the largest fraction, from 0 to 1, by which a backoff is shortened. Default: 0.2.
    #[expect(clippy::as_conversions, reason = "the value is within 0 and 1,000")]
    pub fn jitter(self, fraction: f64) -> Self {
        let is_valid = (0.0..=1.0).contains(&fraction);
        let jitter = if is_valid { (fraction * 1000.0 + 0.5) as u16 } else { u16::MAX };
        Self { jitter: Some(jitter), ..self }
    }

    /// Sets the time after which the attempt of a silent worker fails, at least 100 ms. Default:
    /// 10 s.
    pub fn stall_timeout(self, timeout: Duration) -> Self {
        Self { stall_timeout: Some(timeout), ..self }
    }

    /// Sets the most jobs that run at once over all workers: 1 to 100,000. Default: 10,000.
    pub fn max_running(self, jobs: u32) -> Self {
        Self { max_running: Some(jobs), ..self }
    }

    /// Limits the starts of the whole queue, or removes the limit. Default: none.
    pub fn rate(self, rate: impl Into<Option<Rate>>) -> Self {
        Self { rate: Some(rate.into()), ..self }
    }

    /// Changes the limits of every key that does not override them. Default: concurrency 1, and no
    /// rate.
    pub fn per_key(self, per_key: KeySettings) -> Self {
        Self { per_key, ..self }
    }

    /// Sets how long a dead job is kept. It replaces the dead-letter topic of an adopted proc.
    /// Default: 30 days.
    pub fn keep_dead(self, time: Duration) -> Self {
        Self { keep_dead: Some(time), ..self }
    }

    /// Sets how long a completed job is kept. Default: 0.
    pub fn keep_completed(self, time: Duration) -> Self {
        Self { keep_completed: Some(time), ..self }
    }

    /// Describes the first option that is out of range.
    pub(super) fn problem(&self) -> Option<&'static str> {
        let is_too_long = |time: Duration| nanos(time) > LIFE_MAX;
        let (min, max) = self.backoff.unwrap_or_default();
        Some(if self.attempts == Some(Some(0)) {
            "0 attempts: give at least 1, or no limit"
        } else if min > max || is_too_long(max) || (min.is_zero() && !max.is_zero()) {
            "a backoff: min must be above 0 and at most max, and max at most 10 years"
        } else if self.jitter.is_some_and(|jitter| jitter > 1000) {
            "a jitter outside 0 to 1"
        } else if self.stall_timeout.is_some_and(|it| nanos(it) < PERIOD_MIN || is_too_long(it)) {
            "a stall timeout below 100 ms or above 10 years"
        } else if self.max_running.is_some_and(|most| !(1..=UNFINISHED_MAX).contains(&most)) {
            "a limit on running jobs outside 1 to 100,000"
        } else if self.keep_dead.into_iter().chain(self.keep_completed).any(is_too_long) {
            "a time to keep jobs of more than 10 years"
        } else {
            return self.rate.flatten().and_then(Rate::problem).or(self.per_key.problem());
        })
    }
}

impl KeySettings {
    /// Returns settings that change nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the most jobs of a key that run at once: 1 to 100,000.
    pub fn concurrency(self, jobs: u32) -> Self {
        Self { concurrency: Some(jobs), ..self }
    }

    /// Limits the starts of a key's jobs, or removes the limit.
    pub fn rate(self, rate: impl Into<Option<Rate>>) -> Self {
        Self { rate: Some(rate.into()), ..self }
    }

    /// Returns `limits`, with each limit that is set here replaced.
    #[must_use]
    pub fn over(self, limits: KeyLimits) -> KeyLimits {
        let concurrency = self.concurrency.unwrap_or(limits.concurrency);
        KeyLimits { concurrency, rate: self.rate.unwrap_or(limits.rate) }
    }

    pub(super) fn problem(self) -> Option<&'static str> {
        if self.concurrency.is_some_and(|most| !(1..=UNFINISHED_MAX).contains(&most)) {
            return Some("a key's concurrency outside 1 to 100,000");
        }
        self.rate.flatten().and_then(Rate::problem)
    }
}

impl Default for KeyLimits {
    fn default() -> Self {
        Self { concurrency: 1, rate: None }
    }
}

impl Rate {
    /// Creates a rate whose burst is 1 plus the whole starts of 100 ms.
    #[must_use]
    pub fn new(limit: u32, per: Duration) -> Self {
        let extra = u64::from(limit) * 100_000_000 / nanos(per).max(1);
        Self { limit, per, burst: u32::try_from(extra + 1).unwrap_or(u32::MAX) }
    }

    /// Sets the burst.
    #[must_use]
    pub fn burst(self, burst: u32) -> Self {
        Self { burst, ..self }
    }

    /// The time in which the rate allows a whole burst.
    pub(super) fn burst_time(self) -> u64 {
        self.interval().saturating_mul(self.burst.into())
    }

    pub(super) fn interval(self) -> u64 {
        nanos(self.per).div_ceil(self.limit.max(1).into())
    }

    fn problem(self) -> Option<&'static str> {
        let is_valid = (1..=1_000_000).contains(&self.limit)
            && (1_000_000..=LIFE_MAX).contains(&nanos(self.per))
            && self.burst > 0;
        (!is_valid).then_some(
            "a rate: give a limit of 1 to 1,000,000, a period of 1 ms to 10 years, and a burst of \
             at least 1",
        )
    }
}

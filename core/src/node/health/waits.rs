//! Measures how long this member waits for its WAL, its store and its ticks.
//!
//! Each disk queue has one *sample* at a time: a WAL batch, or a probe behind the store's tasks.
//! Samples are timed on a clock that stops while a tick is overdue, so a pause of the process does
//! not count against its disk.

use alloc::collections::VecDeque;
use core::mem;
use core::time::Duration;

use crate::config::Timers;
use crate::time::Instant;
use crate::wire::health::Sickness;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Waits {
    /// The election timeout, T.
    timeout: Duration,
    heartbeat: Duration,
    last_tick: Option<Instant>,
    /// The samples' clock at the last tick.
    clock: Instant,
    wal: Option<Sample>,
    store: Option<Sample>,
    /// The waits above T/8 that have ended within the window, oldest first.
    long: VecDeque<Wait>,
    slowness: Option<Sickness>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    Wal,
    Store,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Sample {
    began: Instant,
    /// Since when the queue has completed nothing, as of the last tick.
    silent_since: Instant,
    has_progressed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Wait {
    ended: Instant,
    time: Duration,
    kind: Sickness,
}

impl Waits {
    pub(super) fn new(timers: &Timers) -> Self {
        Self { timeout: timers.election_max, heartbeat: timers.heartbeat, ..Self::default() }
    }

    /// Begins a sample. Returns false if the queue still has one.
    pub(super) fn begin(&mut self, now: Instant, queue: Queue) -> bool {
        if self.sample(queue).is_some() {
            return false;
        }
        let began = self.clock_at(now);
        *self.sample(queue) = Some(Sample { began, silent_since: began, has_progressed: false });
        true
    }

    /// Notes that a queue has completed something.
    pub(super) fn on_progress(&mut self, queue: Queue) {
        self.sample(queue).iter_mut().for_each(|sample| sample.has_progressed = true);
    }

    pub(super) fn end(&mut self, now: Instant, queue: Queue) {
        let Some(sample) = self.sample(queue).take() else { return };
        let kind = if queue == Queue::Wal { Sickness::WalSlow } else { Sickness::StoreSlow };
        self.record(now, self.clock_at(now).since(sample.began), kind);
    }

    pub(super) fn on_tick(&mut self, now: Instant) {
        self.clock = self.clock_at(now);
        if let Some(last) = self.last_tick.replace(now) {
            let lateness = now.since(last + self.heartbeat).min(self.timeout * STALL);
            self.record(now, lateness, Sickness::Starved);
        }
        for sample in self.wal.iter_mut().chain(&mut self.store) {
            if mem::take(&mut sample.has_progressed) {
                sample.silent_since = self.clock;
            }
        }
        let window = self.timeout * WINDOW;
        self.long.retain(|wait| now.since(wait.ended) < window);
        // Slowness ends at a lower threshold than it begins, so that it does not flap.
        let lasting = self.slowness.filter(|kind| self.slow_time(*kind) >= window / 4);
        let mut kinds = [Sickness::WalSlow, Sickness::StoreSlow, Sickness::Starved].into_iter();
        self.slowness = lasting.or_else(|| kinds.find(|kind| self.slow_time(*kind) >= window / 2));
    }

    /// For how long a queue with a sample has completed nothing.
    pub(super) fn silence(&self, queue: Queue) -> Duration {
        let sample = if queue == Queue::Wal { self.wal } else { self.store };
        sample.map_or(Duration::ZERO, |sample| self.clock.since(sample.silent_since))
    }

    pub(super) fn is_stalled(&self, queue: Queue) -> bool {
        self.silence(queue) >= self.timeout * STALL
    }

    pub(super) fn slowness(&self) -> Option<Sickness> {
        self.slowness
    }

    pub(super) fn is_strained(&self, now: Instant) -> bool {
        !self.long.is_empty() || self.longest(now) > self.timeout / 8
    }

    /// The longest wait that is in progress or has just ended. A slow member considers its whole
    /// window, because such waits will recur.
    pub(super) fn longest(&self, now: Instant) -> Duration {
        let age_max = self.timeout * if self.slowness.is_some() { WINDOW } else { STALL };
        let ended = self.long.iter().filter(|wait| now.since(wait.ended) < age_max);
        let running = self.wal.iter().chain(&self.store).map(|it| self.clock.since(it.began));
        ended.map(|wait| wait.time).chain(running).max().unwrap_or_default()
    }

    fn clock_at(&self, now: Instant) -> Instant {
        let elapsed = self.last_tick.map_or(Duration::ZERO, |tick| now.since(tick));
        self.clock + elapsed.min(self.heartbeat)
    }

    fn sample(&mut self, queue: Queue) -> &mut Option<Sample> {
        if queue == Queue::Wal { &mut self.wal } else { &mut self.store }
    }

    fn record(&mut self, now: Instant, time: Duration, kind: Sickness) {
        if time > self.timeout / 8 {
            self.long.push_back(Wait { ended: now, time, kind });
        }
    }

    /// The longest wait counts for at most 2 T, so that a single one is no slowness.
    fn slow_time(&self, kind: Sickness) -> Duration {
        let slow = self.long.iter().filter(|it| it.kind == kind && it.time > self.timeout / 4);
        let times = slow.map(|wait| wait.time);
        let longest = times.clone().max().unwrap_or_default();
        times.sum::<Duration>() - longest.saturating_sub(self.timeout * STALL)
    }
}

/// The silence that is a stall, and the window in which waits count, in election timeouts.
const STALL: u32 = 2;
pub(super) const WINDOW: u32 = 10;

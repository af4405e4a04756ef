//! Relative times in queued events. They count from the moment at which the host drains the event,
//! however long it was queued.

use std::sync::Arc;
use std::time::{Duration, Instant};

use libring::simulation::embedding::now;
use ring_core::time::nanos;

use super::{Event, Source};

/// The field of an event that holds a relative time, in nanoseconds. `u64::MAX` is not a time.
#[derive(Clone, Copy)]
pub(crate) enum Time {
    LeftInA,
    LeftInB,
    AgeInA,
    AgeInB,
}

struct Ageing {
    time: Time,
    /// The field's value at `since`.
    value: u64,
    since: Instant,
}

impl Time {
    /// Accounts for the time that an event has waited.
    pub(crate) fn pass(self, event: &mut Event, waited: Duration) {
        let field = self.field(event);
        *field = match self {
            _ if *field == u64::MAX => return,
            Self::LeftInA | Self::LeftInB => field.saturating_sub(nanos(waited)),
            Self::AgeInA | Self::AgeInB => field.saturating_add(nanos(waited)).min(u64::MAX - 1),
        };
    }

    fn field(self, event: &mut Event) -> &mut u64 {
        match self {
            Self::LeftInA | Self::AgeInA => &mut event.a,
            Self::LeftInB | Self::AgeInB => &mut event.b,
        }
    }
}

impl Event {
    /// Keeps a relative time current until the event is drained.
    pub(crate) fn keep_current(&mut self, time: Time) {
        let value = *time.field(self);
        if value != u64::MAX {
            self.source = Some(Arc::new(Ageing { time, value, since: now() }));
        }
    }
}

impl Source for Ageing {
    fn fill(&self, event: &mut Event) -> bool {
        *self.time.field(event) = self.value;
        self.time.pass(event, now() - self.since);
        true
    }

    fn on_shown(&self) {}
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The fields `a` and `b`, which begin at 5 s, after two drain attempts `seconds` later.
    fn after(seconds: u64, time: Time) -> (u64, u64) {
        let value = 5_000_000_000;
        let mut event = Event { a: value, b: value, ..Event::default() };
        let since = Instant::now() - Duration::from_secs(seconds);
        let ageing = Ageing { time, value, since };
        assert!(ageing.fill(&mut event) && ageing.fill(&mut event));
        (event.a, event.b)
    }

    #[test]
    fn a_time_left_falls_and_an_age_rises_while_the_event_is_queued() {
        assert_eq!(after(6, Time::LeftInA), (0, 5_000_000_000));
        assert!(after(2, Time::LeftInB).1 <= 3_000_000_000);
        assert!(after(2, Time::AgeInA).0 >= 7_000_000_000);
        assert!(after(2, Time::AgeInB).1 >= 7_000_000_000);
    }

    #[test]
    fn an_unknown_time_stays_unknown() {
        let mut event = Event { a: u64::MAX, ..Event::default() };
        event.keep_current(Time::LeftInA);
        assert!(event.source.is_none());
    }
}

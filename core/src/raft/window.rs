//! The number of bytes that may be in flight to a replica that is catching up.
//!
//! Other shards share the connection, so the window must fill the link without building a long
//! queue. A queue shows as a round trip above the shortest one. The window doubles in each round
//! trip while there is no queue, and halves in each round trip while the queue is long.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Window {
    bytes: usize,
    bytes_max: usize,
    /// The queueing delay that is tolerated however short the round trip is.
    slack: Duration,
    round_trip_min: Option<Duration>,
    halved_at: Instant,
}

impl Window {
    /// A message may be sent while fewer bytes than this are in flight, so one always may.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + 1
    }

    pub(super) fn limit(&mut self, bytes_max: usize, slack: Duration) {
        self.bytes = self.bytes.min(bytes_max);
        self.bytes_max = bytes_max;
        self.slack = slack;
    }

    /// Returns to one message in flight, after a loss.
    pub(super) fn reset(&mut self) {
        self.bytes = 0;
        self.round_trip_min = None;
    }

    pub(super) fn on_acknowledged(&mut self, now: Instant, sent_at: Instant, bytes: usize) {
        let round_trip = now.since(sent_at);
        let least = self.round_trip_min.map_or(round_trip, |least| least.min(round_trip));
        self.round_trip_min = Some(least);
        if round_trip <= least + least / 2 + self.slack {
            self.bytes = (self.bytes + bytes).min(self.bytes_max);
        } else if round_trip > least * 2 + self.slack && sent_at >= self.halved_at {
            self.bytes /= 2;
            self.halved_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_grows_to_its_limit_and_halves_once_in_each_late_round_trip() {
        let at = |millis| Instant(0) + Duration::from_millis(millis);
        let mut window = Window::default();
        window.limit(240, Duration::from_millis(100));
        for (sent, acknowledged, bytes) in [
            (0, 50, 100),
            (50, 240, 100),
            (240, 300, 200),
            (240, 310, 240),
            (300, 600, 120),
            (310, 700, 120),
            (600, 900, 60),
        ] {
            window.on_acknowledged(at(acknowledged), at(sent), 100);
            assert_eq!(window.bytes, bytes, "at {acknowledged} ms");
        }
    }
}

//! Waits for a condition that no event announces.

use std::time::{Duration, Instant};

use crate::WAIT_TIMEOUT;

/// Polls until the condition is met.
///
/// # Panics
/// When [`WAIT_TIMEOUT`] elapses first. The message has `what`.
#[track_caller]
pub fn until(what: &str, mut is_met: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_met() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

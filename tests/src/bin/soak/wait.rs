//! Waits for a condition that has no event.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::{Checked, WAIT_LIMIT};

/// Polls until `poll` returns a value, for at most [`WAIT_LIMIT`].
pub(crate) async fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> Checked<T> {
    let deadline = Instant::now() + WAIT_LIMIT;
    while Instant::now() < deadline {
        match poll() {
            Some(value) => return Ok(value),
            None => sleep(POLL_INTERVAL).await,
        }
    }
    Err(format!("timed out after {WAIT_LIMIT:?} waiting until {what}"))
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);

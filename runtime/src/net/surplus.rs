//! Frees the buffers that large messages have grown, so that an idle connection stays small.

use std::time::{Duration, Instant};

use crate::sys::time::{now, timeout};

/// The timer of one direction of a connection. Large buffers are kept for [`KEEP_TIME`], so a busy
/// connection allocates them again only that often. Traffic does not extend the time, because small
/// messages would then keep large buffers.
#[derive(Debug, Default)]
pub(crate) struct Surplus {
    until: Option<Instant>,
}

impl Surplus {
    /// Waits for `work`. Drops it and returns `None` when the caller must free its large buffers.
    pub(crate) async fn wait<F: Future>(&mut self, is_large: bool, work: F) -> Option<F::Output> {
        if !is_large {
            self.until = None;
            return Some(work.await);
        }
        let now = now();
        let until = *self.until.get_or_insert(now + KEEP_TIME);
        let done = timeout(until.saturating_duration_since(now), work).await.ok();
        self.until = done.is_some().then_some(until);
        done
    }
}

/// The largest buffer that an idle connection keeps.
pub(crate) const IDLE_BYTES: usize = 32 << 10;
const KEEP_TIME: Duration = Duration::from_secs(1);

//! The worker thread of a long-running call, with progress reports and cancellation.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::BackupError;
use crate::error::open::OpenError;
use crate::sys::coop::on_any_executor;

/// Reports the progress of a long-running call and cancels it. Clones control the same call.
#[derive(Clone, Default)]
pub struct Control {
    is_cancelled: Arc<AtomicBool>,
    listener: Option<Arc<dyn Fn(Progress) + Send + Sync>>,
}

/// The progress of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The number of bytes copied or read so far. It returns to 0 if a backup begins again.
    pub bytes: u64,
    /// The completed percentage of the file or of the shards. `None` when reading a stream.
    pub percent: Option<u64>,
}

impl Control {
    /// Reports progress to `listener` at the start and then every 100 ms, on the call's thread.
    #[must_use]
    pub fn on_progress(listener: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self { listener: Some(Arc::new(listener)), ..Self::default() }
    }

    /// Cancels the call. Unless the call has already completed, it cleans up and fails with
    /// [`BackupError::Cancelled`]. A blocked stream delays the cancellation.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut Job<'_>) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        if crate::sys::world::is_active() {
            return Err(BackupError::Simulated);
        }
        let (done, outcome) = oneshot::channel();
        let thread = std::thread::Builder::new().name("ring-backup".into()).spawn(move || {
            let outcome = work(&mut Job {
                control: self,
                is_dropped: &|| done.is_closed(),
                reported_at: None,
            });
            drop(done.send(outcome));
        });
        let thread = thread.map_err(OpenError::System)?;
        let outcome = on_any_executor(outcome).await;
        // The thread is about to exit, so this does not block for long.
        match thread.join() {
            Ok(()) => outcome.unwrap_or(Err(BackupError::Cancelled)),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

impl fmt::Debug for Control {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Control").field("is_cancelled", &self.is_cancelled).finish_non_exhaustive()
    }
}

/// The worker thread's side of a [`Control`].
pub(super) struct Job<'a> {
    control: Control,
    is_dropped: &'a dyn Fn() -> bool,
    reported_at: Option<Instant>,
}

impl Job<'_> {
    /// Reports progress if a report is due. Fails if the call was cancelled.
    pub(super) fn report(&mut self, bytes: u64, percent: Option<u64>) -> Result<(), BackupError> {
        if let Some(listener) = &self.control.listener
            && self.reported_at.is_none_or(|reported_at| reported_at.elapsed() >= REPORT_EVERY)
        {
            self.reported_at = Some(Instant::now());
            listener(Progress { bytes, percent });
        }
        self.go_on()
    }

    /// Fails if the call was cancelled.
    pub(super) fn go_on(&self) -> Result<(), BackupError> {
        let is_over = self.control.is_cancelled.load(Ordering::Relaxed) || (self.is_dropped)();
        if is_over { Err(BackupError::Cancelled) } else { Ok(()) }
    }
}

pub(super) const REPORT_EVERY: Duration = Duration::from_millis(100);

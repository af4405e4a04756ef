//! The thread on which a long call works, and how its caller follows and cancels it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::BackupError;
use crate::error::OpenError;
use crate::sys::coop::on_any_executor;

/// Follows and cancels a long call. Its clones control the same call.
#[derive(Clone, Default)]
pub struct Control {
    is_cancelled: Arc<AtomicBool>,
    listener: Option<Arc<dyn Fn(Progress) + Send + Sync>>,
}

/// How far a call has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Bytes that were copied or read.
    pub bytes: u64,
    /// The share of the file or of the shards that is done; none for a stream that is read.
    pub percent: Option<u64>,
}

impl Control {
    /// Tells `listener` the progress at the start and then ten times a second, on the call's
    /// thread.
    #[must_use]
    pub fn on_progress(listener: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        Self { listener: Some(Arc::new(listener)), ..Self::default() }
    }

    /// Lets the call clean up and end with [`BackupError::Cancelled`], unless it is complete. A
    /// stream that blocks delays that.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub(super) async fn run<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut Job<'_>) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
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
        // It is at its very end.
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

/// The working thread's side of a [`Control`].
pub(super) struct Job<'a> {
    control: Control,
    is_dropped: &'a dyn Fn() -> bool,
    reported_at: Option<Instant>,
}

impl Job<'_> {
    /// Tells the progress if it is time. Fails if the call was cancelled.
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

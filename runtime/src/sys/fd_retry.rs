//! Retries after file descriptor exhaustion.
//!
//! Reaching the process's or the system's limit of open files is not a disk error. The condition
//! ends when files or connections are closed. The WAL and the store therefore log a warning and
//! retry, provided that the operation has written nothing yet.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::locks::Mutex;

/// A retry policy that waits for a free descriptor for as long as the node runs.
pub(crate) struct FdRetry {
    is_over: Box<dyn Fn() -> bool + Send + Sync>,
    /// The time of the last warning.
    warned_at: Mutex<Option<Instant>>,
}

/// Errors that can report file descriptor exhaustion.
pub(crate) trait IsFdExhausted {
    /// True for EMFILE and ENFILE.
    fn is_fd_exhausted(&self) -> bool;
}

impl IsFdExhausted for io::Error {
    fn is_fd_exhausted(&self) -> bool {
        self.raw_os_error().is_some_and(|number| [ENFILE, EMFILE].contains(&number))
    }
}

impl FdRetry {
    /// Creates a policy that retries until `is_over` returns true.
    pub(crate) fn until(is_over: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { is_over: Box::new(is_over), warned_at: Mutex::new(None) }
    }

    /// Retries `act` while it fails for lack of a descriptor. `act` must open its files before it
    /// writes anything.
    pub(crate) fn run<T, E: IsFdExhausted>(
        &self,
        mut act: impl FnMut() -> Result<T, E>,
    ) -> Result<T, E> {
        loop {
            match act() {
                Err(error) if error.is_fd_exhausted() && self.wait() => {}
                done => return done,
            }
        }
    }

    /// Pauses before the next attempt. Returns false if the node has stopped.
    pub(crate) fn wait(&self) -> bool {
        if (self.is_over)() {
            return false;
        }
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|warned_at| warned_at.elapsed() > WARN_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                "no file descriptor is left, and the data directory needs one: waiting until a \
                 file or a connection is closed; {RAISE}"
            );
        }
        drop(warned_at);
        thread::sleep(PAUSE);
        true
    }
}

/// These numbers are the same on all Unix systems.
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

/// The remedy for descriptor exhaustion.
pub(crate) const RAISE: &str =
    "raise the limit of open files (`ulimit -n`, `LimitNOFILE=` of systemd)";

const PAUSE: Duration = Duration::from_millis(50);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn only_descriptor_exhaustion_is_retried() {
        let fd_retry = FdRetry::until(|| false);
        let mut answers = vec![Ok(7), Err(EMFILE), Err(ENFILE)];
        let act = || answers.pop().unwrap().map_err(io::Error::from_raw_os_error);
        assert_eq!(fd_retry.run(act).unwrap(), 7);

        let quoting = io::Error::other(format!("a file named \"(os error {EMFILE})\""));
        assert!(!quoting.is_fd_exhausted());

        let mut tries = 0;
        let full = fd_retry.run(|| {
            tries += 1;
            Err::<(), _>(io::Error::from(io::ErrorKind::StorageFull))
        });
        assert_eq!((full.unwrap_err().kind(), tries), (io::ErrorKind::StorageFull, 1));
    }

    #[test]
    fn retries_stop_when_the_node_stops() {
        let ended = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&ended);
        let fd_retry = FdRetry::until(move || seen.load(Ordering::Relaxed));
        let mut tries = 0;
        let failed = fd_retry.run(|| {
            tries += 1;
            ended.store(tries == 3, Ordering::Relaxed);
            Err::<(), _>(io::Error::from_raw_os_error(EMFILE))
        });
        assert!(failed.unwrap_err().is_fd_exhausted());
        assert_eq!(tries, 3);
    }
}

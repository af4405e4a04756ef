//! The threads of this layer, and blocking on a future.

use std::sync::{Arc, Condvar, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tracing::Dispatch;
use tracing::dispatcher::with_default;

use super::guard;
use super::sync::{lock, wait_until};

/// Starts a thread that writes its log output to a node's logger.
pub(crate) fn spawn<T: Send + 'static>(
    name: &str,
    logger: &Option<Dispatch>,
    body: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<JoinHandle<T>> {
    match logger.clone() {
        Some(logger) => guard::spawn(name, move || with_default(&logger, body)),
        None => guard::spawn(name, body),
    }
}

/// Blocks this thread on a future. On timeout it drops the future and returns `None`.
pub(crate) fn block_on<F: Future>(future: F, timeout: Option<Duration>) -> Option<F::Output> {
    #[derive(Default)]
    struct Signal {
        ready: Mutex<bool>,
        came: Condvar,
    }
    impl Wake for Signal {
        fn wake(self: Arc<Self>) {
            *lock(&self.ready) = true;
            self.came.notify_one();
        }
    }
    let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let signal = Arc::new(Signal::default());
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = std::pin::pin!(future);
    loop {
        if let Poll::Ready(done) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(done);
        }
        let mut ready = lock(&signal.ready);
        while !std::mem::take(&mut *ready) {
            ready = wait_until(&signal.came, ready, until).ok()?;
        }
    }
}

//! Setup of the process for a long-running command: stop signals, the descriptor limit, and keys.

use std::path::Path;
use std::time::{Duration, Instant};

use libring::Keys;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::{Code, Stop, say};

/// The two ways to be told to stop.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on they do not end the process by themselves.
    pub(crate) fn new() -> Result<Self, Stop> {
        let listen = |kind| signal(kind).map_err(|e| Stop::io("cannot listen for signals", &e));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Resolves at the next Ctrl-C or SIGTERM.
    pub(crate) async fn stop(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Resolves when a person does not want to wait for the stop that was asked for just now: at a
    /// Ctrl-C that comes a while after it. A further SIGTERM changes nothing. `timeout` and
    /// supervisors send the first signal twice, to a process and to its group.
    pub(crate) async fn insist(&mut self) {
        let asked = Instant::now();
        while self.interrupt.recv().await.is_some() {
            if asked.elapsed() >= SAME_STOP {
                return;
            }
        }
        std::future::pending().await
    }
}

/// Signals that follow the first one within this time say the same.
const SAME_STOP: Duration = Duration::from_secs(1);

/// Every client takes a descriptor; the usual limit is for programs that have few.
pub(crate) fn raise_descriptor_limit() {
    if let Err(error) = libring::raise_descriptor_limit() {
        say(&format!("cannot raise the limit of open files and connections: {error}"));
    }
}

/// The keys of a directory.
pub(crate) fn read_keys(dir: &Path) -> Result<Keys, Stop> {
    Keys::read(dir).map_err(|e| Stop::new(Code::Usage, format!("keys: {e}")))
}

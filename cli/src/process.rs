//! Setup of the process for a long-running command: stop signals, the descriptor limit, and keys.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use libring::Keys;
use rustix::process::Signal;

use crate::child::platform::ignored;
use crate::exit::{Code, Stop, warn};
use crate::signal::{Listener, listen};

/// The two stop signals, SIGINT and SIGTERM.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Listener,
    terminate: Listener,
    hangup: Option<Listener>,
}

impl Signals {
    /// Catches both signals, so that they no longer end the process.
    pub(crate) fn new() -> Result<Self, Stop> {
        HANDLES_SIGTERM.store(true, Ordering::Relaxed);
        Ok(Self { interrupt: listen(Signal::INT)?, terminate: listen(Signal::TERM)?, hangup: None })
    }

    /// Makes SIGHUP a stop signal too, unless it is ignored, as under `nohup`.
    pub(crate) fn with_hangup(self) -> Result<Self, Stop> {
        let is_ignored = !ignored(&[Signal::HUP]).is_empty();
        let hangup = (!is_ignored).then(|| listen(Signal::HUP)).transpose()?;
        Ok(Self { hangup, ..self })
    }

    /// Resolves at the next stop signal.
    pub(crate) async fn stop(&mut self) {
        let hangup = async {
            self.hangup.as_mut()?.recv().await;
            Some(())
        };
        tokio::select! {
            () = self.interrupt.recv() => {}
            () = self.terminate.recv() => {}
            Some(()) = hangup => {}
        }
    }

    /// Resolves when the user presses Ctrl-C again to skip the graceful shutdown. A SIGINT within
    /// `SAME_STOP` of the first signal is ignored, because `timeout` and supervisors send that
    /// signal twice, to the process and to its group. A further SIGTERM is always ignored.
    pub(crate) async fn insist(&mut self) {
        let asked = Instant::now();
        while asked.elapsed() < SAME_STOP {
            self.interrupt.recv().await;
        }
    }

    /// Like [`Signals::insist`], but also resolves on a further SIGTERM.
    pub(crate) async fn stop_again(&mut self) {
        let asked = Instant::now();
        while asked.elapsed() < SAME_STOP {
            self.stop().await;
        }
    }
}

/// Gives SIGTERM its default effect in the first process of a container, to which the kernel
/// delivers only the signals that it handles.
pub(crate) fn exit_on_sigterm_as_init(runtime: &tokio::runtime::Runtime) {
    // Listen before the command starts. An earlier signal would be lost.
    let _context = runtime.enter();
    if std::process::id() == 1
        && let Ok(mut terminate) = listen(Signal::TERM)
    {
        runtime.spawn(async move {
            terminate.recv().await;
            if !HANDLES_SIGTERM.load(Ordering::Relaxed) {
                std::process::exit(128 + Signal::TERM.as_raw());
            }
        });
    }
}

/// Whether the command has its own handling of SIGTERM.
pub(crate) static HANDLES_SIGTERM: AtomicBool = AtomicBool::new(false);

/// Signals within this time of the first one count as duplicates.
const SAME_STOP: Duration = Duration::from_secs(1);

/// Raises the file descriptor limit. Every client needs a descriptor, and the usual limit is low.
pub(crate) fn raise_descriptor_limit() {
    if let Err(error) = libring::raise_descriptor_limit() {
        warn(&format!("cannot raise the limit of open files and connections: {error}"));
    }
}

/// Reads a node's keys from a directory.
pub(crate) fn read_keys(dir: &Path) -> Result<Keys, Stop> {
    Keys::read(dir).map_err(|e| Stop::new(Code::Usage, format!("keys: {e}")))
}

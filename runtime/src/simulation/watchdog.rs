//! Names the host whose code hangs a simulation. Nothing can interrupt that code, so the watchdog
//! only writes to stderr.

use std::io::Write;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use super::run::Run;
use crate::sys::world::World;

/// A thread on real time. Dropping this value ends it.
#[derive(Debug)]
pub(super) struct Watchdog(Option<(mpsc::Sender<Watched>, JoinHandle<()>)>);

/// A run's seed and world.
type Watched = (u64, Weak<World>);

impl Watchdog {
    /// Without a thread, a simulation runs unwatched.
    pub(super) fn start() -> Self {
        let (runs, received) = mpsc::channel();
        let thread = std::thread::Builder::new().name("ring-watchdog".into());
        Self(thread.spawn(move || watch(&received)).ok().map(|thread| (runs, thread)))
    }

    pub(super) fn watch(&self, run: &Run) {
        if let Some((runs, _)) = &self.0 {
            drop(runs.send((run.seed, Arc::downgrade(&run.world))));
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((runs, thread)) = self.0.take() {
            drop(runs);
            drop(thread.join());
        }
    }
}

fn watch(runs: &mpsc::Receiver<(u64, Weak<World>)>) {
    let (mut seed, mut world) = (0, Weak::new());
    let (mut seen, mut seconds) = (0, 0);
    loop {
        match runs.recv_timeout(Duration::from_secs(1)) {
            Ok(run) => ((seed, world), seconds) = (run, 0),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let Some(world) = world.upgrade() else { continue };
        let state = world.lock();
        let (Some(host), turn) = state.running else { continue };
        let (name, now) = (state.hosts[host].name.clone(), state.now);
        drop(state);
        seconds = if std::mem::replace(&mut seen, turn) == turn { seconds + 1 } else { 0 };
        if seconds == HANG_SECONDS {
            drop(writeln!(
                std::io::stderr(),
                "libring: seed {seed} hangs at {now} ms on host {name:?}: its code has blocked the \
                 thread, or has not waited, for {HANG_SECONDS} s"
            ));
        }
    }
}

const HANG_SECONDS: u32 = 10;

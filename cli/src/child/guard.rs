//! The guard: a helper process between `ring lock` and its command. `ring topic work` uses it in
//! the same way, with a claim in place of the lease.
//!
//! The guard leads the command's process group, starts the command, and exits with the command's
//! exit code. It is needed for four reasons:
//!
//! 1. If `ring lock` is killed or suspended, it cannot stop the command. The guard knows when the
//!    lease ends ([`super::countdown`]), and stops the group before that time.
//! 2. Only the foreground process group can hand over the terminal without being suspended. The
//!    guard returns the terminal when the command has exited.
//! 3. The group's id cannot be reused while its leader is alive.
//! 4. A signal ends a shell at once, while the shell's children may still be cleaning up. The guard
//!    adopts them, and exits after the last of them has ended.
//!
//! Limits: only Linux lets a process adopt orphans; elsewhere the guard waits for the command
//! alone. Jobs of a shell with job control are in groups of their own and are not stopped.

use std::ffi::OsString;
use std::fs::File;
use std::future::poll_fn;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::task::Poll;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus, getpgrp, kill_process_group, wait,
    waitid,
};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use tokio::time::{sleep, timeout};

use crate::child::countdown::{Notice, Schedule, ToHolder, now};
use crate::child::{interpreter, platform};
use crate::exit::{Code, Stop};
use crate::signal::{Listener, listen};

/// The program name under which a guard runs.
pub(crate) const NAME: &str = "ring-guard";

/// Prepares a guard that runs `command`. `link` is the guard's end of the socket pair. The command
/// inherits the guard's environment, stdout and stderr.
pub(crate) fn command(command: &[OsString], link: OwnedFd) -> Command {
    let mut guard = Command::new(platform::own_program());
    guard.arg0(NAME).arg(getpgrp().as_raw_nonzero().to_string()).args(command);
    guard.stdin(link).process_group(0);
    guard
}

/// Starts a guard. Returns its process id, which is also the id of its group.
pub(crate) fn start(mut guard: Command) -> Result<Pid, Stop> {
    let guard = guard.spawn().map_err(|e| Stop::io("cannot start a process", &e))?;
    Ok(Pid::from_child(&guard))
}

/// The guard's main function: runs the command, and stops its group before the lease ends.
pub(crate) fn run(words: impl Iterator<Item = OsString>) -> Result<(), Stop> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|e| Stop::io("cannot watch a command", &e))?.block_on(guard(words))
}

async fn guard(mut words: impl Iterator<Item = OsString>) -> Result<(), Stop> {
    // The process group of `ring lock`; `None` if that group is outside this PID namespace.
    let job = words.next().and_then(|word| Pid::from_raw(word.to_str()?.parse().ok()?));
    let (Some(program), Ok((holder, stdin))) = (words.next(), ToHolder::new()) else {
        return Err(Stop::new(Code::Usage, "this helper is internal to `ring lock`"));
    };
    // Signals reach the whole group, but are meant for the command.
    let signals = Signals::catch()?;
    let changed = listen(Signal::CHILD)?;
    platform::adopt_orphans()
        .map_err(|e| Stop::io("cannot watch the children of a command", &e))?;
    let mut schedule = Schedule::OVER;
    if !holder.update(&mut schedule) || now() >= schedule.terminate {
        holder.notify(Notice::Stopping);
        return Err(Stop::Silent(Code::Lost));
    }

    let spawned = Command::new(&program).args(words).stdin(stdin).spawn();
    let command = spawned.map_err(|error| {
        let (code, problem) = match error.kind() == io::ErrorKind::NotFound {
            true => (127, interpreter::problem(&program)),
            false => (126, None),
        };
        let problem = problem.unwrap_or_else(|| error.to_string());
        Stop::new(Code::Ended(code), format!("cannot run \"{}\": {problem}", program.display()))
    })?;
    holder.notify(Notice::Started);
    let command = Pid::from_child(&command);
    let mut guard = Guard { holder, schedule, signals, changed, command, status: None };
    let Some(status) = guard.watch().await else {
        guard.stop(job).await;
        return Err(Stop::Silent(Code::Lost));
    };
    job.map(hand_terminal);
    match exit_code(status) {
        0 => Ok(()),
        code => Err(Stop::Silent(Code::Ended(code))),
    }
}

/// A running command.
struct Guard {
    holder: ToHolder,
    schedule: Schedule,
    signals: Signals,
    changed: Listener,
    /// The command's process id. It is also a group id if the command has created its own group, as
    /// `timeout` and interactive shells do.
    command: Pid,
    /// The command's exit status, once it has ended.
    status: Option<WaitStatus>,
}

impl Guard {
    /// Waits for the command to exit and, if a signal arrived, for the rest of its group. Returns
    /// `None` if the lease ends first.
    async fn watch(&mut self) -> Option<WaitStatus> {
        let (mut is_signalled, mut ended_at, mut has_notified) = (false, None, false);
        loop {
            if !self.holder.update(&mut self.schedule) || now() >= self.schedule.terminate {
                return None;
            }
            self.reap();
            if let Some(status) = self.status {
                if !self.has_processes() {
                    return Some(status);
                }
                // The command's exit may be observed before the signal that caused it, so wait
                // briefly for that signal.
                is_signalled = is_signalled
                    || status.signaled()
                    || timeout(SIGNAL_DELAY, self.signals.next()).await.is_ok();
                if !is_signalled {
                    return Some(status);
                }
                if !has_notified && now() >= *ended_at.get_or_insert_with(now) + NAP {
                    has_notified = true;
                    self.holder.notify(Notice::Waiting);
                }
            }
            tokio::select! {
                signal = self.signals.next() => {
                    is_signalled = true;
                    self.send_to_own_group(signal);
                }
                _ = self.changed.recv() => {}
                () = self.holder.changed() => {}
                () = nap_until(self.schedule.terminate) => {}
            }
        }
    }

    /// Sends SIGTERM, and SIGKILL at the end of the grace period or of the lease. SIGKILL also ends
    /// this process.
    async fn stop(&mut self, job: Option<Pid>) {
        self.holder.notify(Notice::Stopping);
        let latest = now() + self.schedule.grace;
        // Send SIGTERM and SIGCONT only if time remains: a suspended command must not resume after
        // its lease has ended.
        if now() < latest.min(self.schedule.kill) {
            self.send(Signal::TERM);
            self.send(Signal::CONT);
        }
        loop {
            self.reap();
            self.holder.update(&mut self.schedule);
            let deadline = latest.min(self.schedule.kill);
            if now() >= deadline || !self.has_processes() {
                break;
            }
            tokio::select! {
                _ = self.changed.recv() => {}
                () = nap_until(deadline) => {}
            }
        }
        job.map(hand_terminal);
        self.send(Signal::KILL);
    }

    /// Reaps the children that have ended: the command and any adopted orphans.
    fn reap(&mut self) {
        while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
            if child == self.command {
                self.status.get_or_insert(status);
            }
        }
    }

    fn has_processes(&self) -> bool {
        self.status.is_none() || has_children_in(getpgrp()) || has_children_in(self.command)
    }

    fn send(&self, signal: Signal) {
        self.send_to_own_group(signal);
        send(getpgrp(), signal);
    }

    /// Sends a signal to the command's own process group, if it has created one.
    fn send_to_own_group(&self, signal: Signal) {
        // If no child of the guard is in that group, its id may have been reused by an unrelated
        // group.
        if has_children_in(self.command) {
            send(self.command, signal);
        }
    }
}

fn has_children_in(group: Pid) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pgid(Some(group)), options).is_ok()
}

async fn nap_until(time: Duration) {
    sleep(time.saturating_sub(now()).min(NAP)).await;
}

/// The exit code that a shell reports for a process.
pub(crate) fn exit_code(status: WaitStatus) -> u8 {
    let killed = status.terminating_signal().map(|signal| BY_SIGNAL + signal);
    u8::try_from(killed.or(status.exit_status()).unwrap_or_default()).unwrap_or(u8::MAX)
}

/// Sends a signal to a process group, which may have ended by now.
pub(crate) fn send(group: Pid, signal: Signal) {
    let _: rustix::io::Result<()> = kill_process_group(group, signal);
}

/// Passes the terminal from this process's group to another. Returns false if this process's group
/// does not have the terminal.
pub(crate) fn hand_terminal(to: Pid) -> bool {
    let Ok(terminal) = File::open("/dev/tty") else { return false };
    tcgetpgrp(&terminal) == Ok(getpgrp()) && tcsetpgrp(&terminal, to).is_ok()
}

/// The signals that are forwarded to a command under a lock.
#[derive(Debug)]
pub(crate) struct Signals(Vec<(Signal, Listener)>);

impl Signals {
    /// Catches the terminating signals, so that they no longer end this process.
    pub(crate) fn catch() -> Result<Self, Stop> {
        crate::process::HANDLES_SIGTERM.store(true, std::sync::atomic::Ordering::Relaxed);
        let mut signals = Self(Vec::new());
        let ignored = platform::ignored(&ENDING);
        for signal in ENDING {
            // A signal that is ignored (by `nohup`, or `&` in a script) stays ignored, also for the
            // command.
            if !ignored.contains(&signal) {
                signals.add(signal)?;
            }
        }
        Ok(signals)
    }

    /// Catches one more signal.
    pub(crate) fn add(&mut self, signal: Signal) -> Result<(), Stop> {
        self.0.push((signal, listen(signal)?));
        Ok(())
    }

    pub(crate) async fn next(&mut self) -> Signal {
        let mut arrivals: Vec<_> = self
            .0
            .iter_mut()
            .map(|(signal, listener)| (*signal, Box::pin(listener.recv())))
            .collect();
        poll_fn(|context| {
            for (signal, arrival) in &mut arrivals {
                if arrival.as_mut().poll(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// The offset that a shell adds to a fatal signal's number to form an exit code.
pub(crate) const BY_SIGNAL: i32 = 128;
/// The maximum time between two checks. Polling is needed because timers stop while the machine
/// sleeps, and because no signal reports that a process has left its group.
const NAP: Duration = Duration::from_secs(1);
/// The time allowed for the runtime to deliver a signal that has already arrived.
const SIGNAL_DELAY: Duration = Duration::from_millis(1);
/// Signals whose default action terminates a process.
const ENDING: [Signal; 6] =
    [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

//! Runs a command while this process holds a lease.
//! A helper process, the *guard*, starts the command and stops it before the lease expires.
//!
//! The command runs in its own process group, so that all its processes can be stopped. That group
//! starts in the background. When the command reads from the terminal, the kernel suspends the
//! group, and this process then moves the group to the foreground. Until then, Ctrl-C and Ctrl-Z
//! reach this process, which forwards them.

pub(crate) mod countdown;
pub(crate) mod guard;
mod interpreter;
pub(crate) mod job;
pub(crate) mod platform;

use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use libring::errors::SemaphoreError;
use libring::{Error, Lease, Node};
use rustix::process::{
    Pid, Signal, WaitOptions, getpgrp, kill_current_process_group, kill_process, waitpid,
};
use tokio::time::{sleep, timeout};

use crate::child::countdown::{Notice, Reserve, Schedule, ToGuard, now};
use crate::child::guard::{BY_SIGNAL, Signals, exit_code, hand_terminal, send};
use crate::exit::{Code, Stop, warn};
use crate::flags::time::parse_wait;
use crate::signal::{Listener, listen};

/// The `--grace` flag of the subcommands that run a child command.
#[derive(Debug, Args)]
pub(crate) struct Grace {
    /// Time between SIGTERM and SIGKILL when the lease cannot be renewed, at most half of the
    /// lease. SIGKILL comes before the lease ends [default: a fifth of the lease, at most 5s]
    #[arg(long, value_name = "TIME", value_parser = parse_wait, requires = "command")]
    grace: Option<Duration>,
}

impl Grace {
    /// Checks the flag against the lease.
    pub(crate) fn reserve(&self, lease: Duration) -> Result<Reserve, Stop> {
        Reserve::new(lease, self.grace).map_err(|problem| Stop::new(Code::Usage, problem))
    }
}

/// The flag of the subcommands that wait for other holders.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Conflict {
    /// The exit code if the wait for other holders times out
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = 1)]
    conflict_exit_code: u8,
}

/// The lock, semaphore or election that a subcommand waits for.
pub(crate) struct LeaseTarget<'a> {
    pub(crate) node: &'a Node,
    /// `lock`, `semaphore` or `election`.
    pub(crate) kind: &'static str,
    pub(crate) name: &'a str,
    pub(crate) conflict: Conflict,
}

impl LeaseTarget<'_> {
    /// The kind and name for messages, such as `lock "backup"`.
    pub(crate) fn what(&self) -> String {
        format!("{} \"{}\"", self.kind, self.name)
    }
}

/// Acquires the lease, runs the command, and releases the lease.
pub(crate) async fn run(
    target: &LeaseTarget<'_>,
    turn: impl Future<Output = Result<Lease, Error>>,
    reserve: Reserve,
    command: &[OsString],
) -> Result<(), Stop> {
    let mut signals = Signals::catch()?;
    let lease = take(target, turn, &mut signals).await?;
    let variables = [
        ("RING_LOCK_NAME", target.name.to_owned()),
        ("RING_LOCK_TOKEN", lease.token().0.to_string()),
    ];
    let what = &target.what();
    let mut running = Running { lease: &lease, reserve, what, has_terminal: false, is_lost: false };
    let ended = running.run(command, variables, &mut signals).await;
    let has_terminal = running.has_terminal;
    release(lease).await;
    match ended? {
        0 => Ok(()),
        code => Err(exit_as(code, has_terminal)),
    }
}

/// Waits to acquire the lease. A signal cancels the wait.
pub(crate) async fn take<T>(
    target: &LeaseTarget<'_>,
    turn: impl Future<Output = Result<T, Error>>,
    signals: &mut Signals,
) -> Result<T, Stop> {
    let failure = tokio::select! {
        biased;
        held = turn => match held {
            Ok(held) => return Ok(held),
            Err(error) => Ok(refusal(target, &error)),
        },
        signal = signals.next() => Err(signal),
    };
    // Close the node to withdraw the waiter. Otherwise the abandoned waiter would be granted the
    // lease, and would block others until that lease expires.
    let _: Result<(), Error> = target.node.clone().close().await;
    Err(failure.unwrap_or_else(|signal| {
        exit_as(u8::try_from(BY_SIGNAL + signal.as_raw()).unwrap_or(u8::MAX), false)
    }))
}

fn refusal(target: &LeaseTarget<'_>, error: &Error) -> Stop {
    let mut stop = Stop::call(&format!("acquire of {}", target.what()), error);
    if let (Error::Semaphore(SemaphoreError::Taken), Stop::Error { code, .. }) = (error, &mut stop)
    {
        *code = Code::Ended(target.conflict.conflict_exit_code);
    }
    stop
}

/// Exits in the same way as the command, whose exit code is `code`.
fn exit_as(code: u8, had_terminal: bool) -> Stop {
    if i32::from(code) == BY_SIGNAL + Signal::INT.as_raw() && hand_terminal(getpgrp()) {
        end_by_interrupt(had_terminal);
    }
    Stop::Silent(Code::Ended(code))
}

/// Releases a lease. Gives up when the lease expires.
pub(crate) async fn release(lease: Lease) {
    let _ = timeout(lease.left(), lease.release()).await;
}

/// A command that runs under a lease.
struct Running<'a> {
    lease: &'a Lease,
    reserve: Reserve,
    what: &'a str,
    /// Whether the command was given the terminal.
    has_terminal: bool,
    /// Whether the guard has stopped the command.
    is_lost: bool,
}

impl Running<'_> {
    /// Runs the command to completion and returns its exit code.
    async fn run(
        &mut self,
        command: &[OsString],
        variables: [(&str, String); 2],
        signals: &mut Signals,
    ) -> Result<u8, Stop> {
        signals.add(Signal::TSTP)?;
        let mut changed = listen(Signal::CHILD)?;
        let mut resumed = listen(Signal::CONT)?;
        let interval = self.reserve.interval;
        // If the grant arrived late, too little of the lease is left to start the command, so wait
        // for a renewal.
        while self.schedule().terminate <= now() + interval && self.lease.is_held() {
            sleep(interval).await;
        }
        let mut sent = self.schedule();
        let (mut link, guards_end) = ToGuard::new(sent, io::stdin().as_fd())
            .map_err(|e| Stop::io("cannot start a process", &e))?;
        let mut guard = guard::command(command, guards_end);
        guard.envs(variables);
        let guard = guard::start(guard)?;
        let mut is_renewed = true;
        let status = loop {
            let schedule = self.schedule();
            if schedule.kill > sent.kill + interval {
                link.send(schedule);
                sent = schedule;
            }
            tokio::select! {
                () = sleep(interval), if is_renewed => {}
                () = self.lease.lost(), if is_renewed => {
                    is_renewed = false;
                    link.stop();
                    // Wake the guard in case it is suspended. The guard then decides whether the
                    // command resumes.
                    let _: rustix::io::Result<()> = kill_process(guard, Signal::CONT);
                }
                notice = link.notice() => self.on_notice(notice),
                signal = signals.next() => send(guard, signal),
                () = changed.recv() => {
                    let seen = waitpid(Some(guard), WaitOptions::NOHANG | WaitOptions::UNTRACED);
                    let seen =
                        seen.map_err(|e| Stop::io("cannot wait for the command", &e.into()))?;
                    let Some((_, status)) = seen else { continue };
                    match status.stopping_signal().and_then(Signal::from_named_raw) {
                        None => break status,
                        Some(signal) => self.on_stopped(guard, signal, &mut resumed).await,
                    }
                }
            }
        };
        if status.signaled() {
            send(guard, Signal::KILL); // The guard was killed; the command may still be running.
        }
        while let Some(notice) = link.try_notice() {
            self.on_notice(notice);
        }
        if self.is_lost { Err(Stop::Silent(Code::Lost)) } else { Ok(exit_code(status)) }
    }

    fn schedule(&self) -> Schedule {
        // Read the clock first, so that a pause between the two reads can only make the computed
        // end earlier.
        self.reserve.schedule(now() + self.lease.left())
    }

    fn on_notice(&mut self, notice: Notice) {
        let what = self.what;
        self.is_lost |= notice == Notice::Stopping;
        // A stalled reader must not delay the stop of the command.
        crate::exit::STDERR.detach();
        warn(&match notice {
            Notice::Started => return,
            Notice::Stopping => format!("{what} is lost: the command is stopped"),
            Notice::Waiting => format!("{what} is held until the command's children have ended"),
        });
    }

    /// Handles the command's suspension by Ctrl-Z, or by terminal access from the background.
    async fn on_stopped(&mut self, guard: Pid, signal: Signal, resumed: &mut Listener) {
        if ![Signal::TSTP, Signal::TTIN, Signal::TTOU].contains(&signal) {
            return; // A deliberate SIGSTOP: its sender is responsible for resuming the command.
        }
        if signal != Signal::TSTP && hand_terminal(guard) {
            self.has_terminal = true;
        } else {
            // Suspend the whole shell job until the shell resumes it, as would happen if the
            // command had no group of its own. Use SIGTTOU, because this process catches and
            // forwards SIGTSTP.
            self.has_terminal = false;
            let _: rustix::io::Result<()> = kill_current_process_group(Signal::TTOU);
            // The wait has a timeout, because the job is not suspended unless a shell with job
            // control runs it.
            let _ = timeout(STOPPED, resumed.recv()).await;
        }
        // The lease was not renewed while the job was suspended. If time remains, resume the whole
        // group. Otherwise resume only the guard, which terminates the command.
        if now() < self.schedule().terminate {
            send(guard, Signal::CONT);
        } else {
            let _: rustix::io::Result<()> = kill_process(guard, Signal::CONT);
        }
    }
}

/// Ends this process with SIGINT. A shell aborts its loops and scripts only if a process died of
/// the signal, not if it exited with the equivalent code.
fn end_by_interrupt(had_terminal: bool) {
    if had_terminal {
        // Only the command received Ctrl-C, because it had the terminal. Pass the signal on to the
        // rest of the job.
        let _: rustix::io::Result<()> = kill_current_process_group(Signal::INT);
    }
    // `exec` removes this process's SIGINT handler, so that the signal is fatal. If `exec` fails,
    // the caller falls back on the exit code.
    let _failed = Command::new("sh").args(["-c", "kill -s INT $$"]).exec();
}

/// The time within which a stop signal takes effect.
const STOPPED: Duration = Duration::from_millis(100);

//! A child process, with its output and exit status.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::library::libraries;
use crate::{WAIT_TIMEOUT, inherited, lock};

/// The command `ring`, built from this source, with log output off. It does not discover a running
/// `ring dev` unless the test sets a home directory.
#[must_use]
pub fn ring() -> Command {
    let mut command = Command::new(libraries().join("ring"));
    inherited::isolate(&mut command);
    command.env("RING_LOG", "off").env("XDG_STATE_HOME", "/nonexistent/ring-tests");
    command
}

/// Runs `ring` with these arguments and waits for it to exit.
#[must_use]
pub fn run_ring(words: &[&str]) -> Exit {
    let mut command = ring();
    command.args(words);
    Program::spawn(command).wait_exit()
}

/// Copies a file, and makes the copy executable.
///
/// Another process writes the copy. If this one did, a child that another test forks meanwhile
/// would inherit the open file, and running the copy would fail with "Text file busy".
///
/// # Panics
/// When the copy fails.
pub fn install(from: impl AsRef<Path>, to: &Path) {
    let mut install = Command::new("install");
    install.args(["-m", "755"]).arg(from.as_ref()).arg(to);
    Program::spawn(install).wait_exit().ok();
}

/// A running process. Killed when it is dropped.
#[derive(Debug)]
pub struct Program {
    what: String,
    pid: Pid,
    state: Arc<State>,
}

/// How a process ended.
#[derive(Clone, Debug)]
pub struct Exit {
    /// The command line.
    pub what: String,
    /// The exit code, or `None` if a signal ended the process.
    pub code: Option<i32>,
    /// All of its stdout.
    pub stdout: String,
    /// All of its stderr.
    pub stderr: String,
}

#[derive(Debug, Default)]
struct State {
    seen: Mutex<Seen>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Seen {
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    /// The number of output streams (stdout, stderr) that have ended.
    ended: usize,
    exit: Option<ExitStatus>,
}

/// Which stream of a process.
#[derive(Clone, Copy, Debug)]
enum Stream {
    Stdout,
    Stderr,
}

impl Program {
    /// Starts a process, with nothing on its stdin.
    ///
    /// # Panics
    /// When it cannot be started.
    #[must_use]
    pub fn spawn(command: Command) -> Self {
        Self::spawn_with_input(command, Stdio::null())
    }

    /// Starts a process with the given standard input.
    ///
    /// # Panics
    /// When it cannot be started.
    #[must_use]
    pub fn spawn_with_input(mut command: Command, stdin: Stdio) -> Self {
        let what = describe(&command);
        inherited::isolate(&mut command);
        command.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{what}: {e}"));
        let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
        let state = Arc::new(State::default());
        let stdout = child.stdout.take().expect("piped above");
        let stderr = child.stderr.take().expect("piped above");
        state.collect(stdout, Stream::Stdout);
        state.collect(stderr, Stream::Stderr);
        state.reap(child);
        Self { what, pid: pid.expect("process ids are positive"), state }
    }

    /// Waits for a line that contains `needle` or for the exit, and returns whether the line
    /// appeared.
    ///
    /// # Panics
    /// When [`WAIT_TIMEOUT`] elapses first.
    #[must_use]
    pub fn prints_before_exit(&self, needle: &str) -> bool {
        self.wait_for_line(needle).is_some()
    }

    /// Waits for a line that contains `needle`, on stdout or stderr, and returns it.
    ///
    /// # Panics
    /// When the process exits or [`WAIT_TIMEOUT`] elapses first.
    #[must_use]
    pub fn wait_line(&self, needle: &str) -> String {
        self.wait_for_line(needle).unwrap_or_else(|| {
            panic!("{}: no line with \"{needle}\":\n{}", self.what, self.output())
        })
    }

    /// Waits until stdout has a line with `needle` after the first line with `mark`.
    ///
    /// # Panics
    /// When the process exits or [`WAIT_TIMEOUT`] elapses first.
    pub fn wait_line_after(&self, mark: &str, needle: &str) {
        let found = self.wait(WAIT_TIMEOUT, |seen| {
            let text = String::from_utf8_lossy(&seen.stdout);
            let mut after = text.lines().skip_while(|line| !line.contains(mark));
            let found = after.any(|line| line.contains(needle));
            (found || seen.is_over()).then_some(found)
        });
        let what = &self.what;
        let output = || self.output();
        assert!(found == Some(true), "{what}: no \"{needle}\" after \"{mark}\":\n{}", output());
    }

    /// Waits for the process to exit.
    ///
    /// # Panics
    /// When [`WAIT_TIMEOUT`] elapses first.
    #[must_use]
    pub fn wait_exit(&self) -> Exit {
        let exit = self.exit_within(WAIT_TIMEOUT);
        exit.unwrap_or_else(|| panic!("{} did not exit:\n{}", self.what, self.output()))
    }

    /// Waits for the process to exit. Returns `None` on timeout.
    #[must_use]
    pub fn exit_within(&self, timeout: Duration) -> Option<Exit> {
        self.wait(timeout, |seen| {
            let status = seen.exit.filter(|_| seen.is_over())?;
            Some(Exit {
                what: self.what.clone(),
                code: status.code(),
                stdout: String::from_utf8_lossy(&seen.stdout).into_owned(),
                stderr: String::from_utf8_lossy(&seen.stderr).into_owned(),
            })
        })
    }

    /// Whether the process has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.state.lock().exit.is_some()
    }

    /// Sends SIGKILL. The process has exited when this returns.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
        let gone = self.wait(WAIT_TIMEOUT, |seen| seen.exit);
        let status = gone.unwrap_or_else(|| panic!("{} cannot be killed", self.what));
        let ended_before = status.signal() != Some(Signal::KILL.as_raw());
        assert!(
            !ended_before || thread::panicking(),
            "{} had ended before it was killed ({status}):\n{}",
            self.what,
            self.output()
        );
    }

    /// Suspends the process. After this returns, none of its threads runs or returns from a system
    /// call until the process is resumed or killed.
    ///
    /// # Panics
    /// When the process does not stop within [`WAIT_TIMEOUT`].
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while let Some(thread) = self.running_thread() {
            assert!(Instant::now() < deadline, "{} does not stop: {thread}", self.what);
            thread::yield_now();
        }
    }

    /// Resumes a suspended process.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    /// Finds a thread that may still run. A thread cannot run if it is stopped, or will stop when
    /// its current system call returns.
    fn running_thread(&self) -> Option<String> {
        let threads = format!("/proc/{}/task", self.pid.as_raw_nonzero());
        // The process may have exited. The test will notice that when it kills the process.
        let threads = fs::read_dir(threads).ok()?;
        // A thread that ends meanwhile has no state.
        let states =
            threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("stat")).ok());
        states.into_iter().find(|line| {
            let (_, state) = line.rsplit_once(") ").expect("the name of a thread is in brackets");
            !state.starts_with(['T', 'D', 'Z', 'X'])
        })
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        self.signal(Signal::TERM);
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        self.signal(Signal::INT);
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> i32 {
        self.pid.as_raw_nonzero().get()
    }

    /// The output so far, for failure messages.
    #[must_use]
    pub fn output(&self) -> String {
        let seen = self.state.lock();
        format!(
            "--- stdout\n{}--- stderr\n{}---",
            String::from_utf8_lossy(&seen.stdout),
            String::from_utf8_lossy(&seen.stderr)
        )
    }

    fn signal(&self, signal: Signal) {
        // Hold the lock, so that the process cannot be reaped and its id reused before the signal.
        let seen = self.state.lock();
        if seen.exit.is_none() {
            kill_process(self.pid, signal).expect("the test owns the process");
        }
    }

    /// Returns `None` if the process exits without printing the line.
    fn wait_for_line(&self, needle: &str) -> Option<String> {
        let found = self.wait(WAIT_TIMEOUT, |seen| {
            let line =
                [&seen.stdout, &seen.stderr].into_iter().find_map(|text| find_line(text, needle));
            match line {
                None if seen.is_over() => Some(None),
                None => None,
                Some(line) => Some(Some(line)),
            }
        });
        found.unwrap_or_else(|| {
            panic!("{}: did not print \"{needle}\" or exit:\n{}", self.what, self.output())
        })
    }

    fn wait<T>(&self, timeout: Duration, mut look: impl FnMut(&Seen) -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + timeout;
        let mut seen = self.state.lock();
        loop {
            if let Some(found) = look(&seen) {
                return Some(found);
            }
            let left = deadline.checked_duration_since(Instant::now())?;
            let woken = self.state.changed.wait_timeout(seen, left);
            seen = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        self.wait(WAIT_TIMEOUT, |seen| seen.exit);
    }
}

impl Exit {
    /// Asserts that the process succeeded, and returns its output.
    ///
    /// # Panics
    /// When the process failed.
    #[track_caller]
    pub fn ok(&self) -> &str {
        assert_eq!(self.code, Some(0), "{self:?}");
        &self.stdout
    }

    /// Asserts the error format that users should see: this exit code, and one line on stderr that
    /// begins with `ring: ` and contains each of `needles`. Returns that line.
    ///
    /// # Panics
    /// When the assertion fails.
    #[track_caller]
    pub fn refused(&self, code: i32, needles: &[&str]) -> &str {
        assert_eq!(self.code, Some(code), "{self:?}");
        assert_eq!(self.stderr.lines().count(), 1, "not one line: {self:?}");
        let line = self.stderr.trim_end();
        assert!(line.starts_with("ring: "), "{self:?}");
        for needle in needles {
            assert!(line.contains(needle), "no \"{needle}\" in: {line}");
        }
        line
    }
}

impl State {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        lock(&self.seen)
    }

    fn collect(self: &Arc<Self>, from: impl Read + Send + 'static, stream: Stream) {
        let state = Arc::clone(self);
        thread::spawn(move || {
            let mut from = BufReader::new(from);
            let mut line = Vec::new();
            // A read error counts as the end of the stream.
            while from.read_until(b'\n', &mut line).is_ok_and(|n| n > 0) {
                let mut seen = state.lock();
                match stream {
                    Stream::Stdout => seen.stdout.append(&mut line),
                    Stream::Stderr => seen.stderr.append(&mut line),
                }
                state.changed.notify_all();
            }
            state.lock().ended += 1;
            state.changed.notify_all();
        });
    }

    fn reap(self: &Arc<Self>, mut child: Child) {
        let state = Arc::clone(self);
        thread::spawn(move || {
            // First wait without reaping, so that the process id is not reused before the lock is
            // held.
            wait_without_reaping(&child);
            let mut seen = state.lock();
            seen.exit = Some(child.wait().expect("a child can be waited for"));
            state.changed.notify_all();
        });
    }
}

impl Seen {
    fn is_over(&self) -> bool {
        self.exit.is_some() && self.ended == 2
    }
}

fn wait_without_reaping(child: &Child) {
    use rustix::process::{WaitId, WaitIdOptions, waitid};
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
    let pid = pid.expect("process ids are positive");
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    while let Err(e) = waitid(WaitId::Pid(pid), options) {
        assert_eq!(e, rustix::io::Errno::INTR, "a child can be waited for");
    }
}

fn find_line(text: &[u8], needle: &str) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    text.lines().find(|line| line.contains(needle)).map(String::from)
}

fn describe(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or_default();
    let words = command.get_args().map(|word| word.to_string_lossy());
    format!("{} {}", program.display(), words.collect::<Vec<_>>().join(" "))
}

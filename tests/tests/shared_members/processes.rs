//! Processes of `tests/c/shared.c`, and the waits that their tests need.

use std::io::{self, PipeWriter, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::ports::Ports;
use tests::program::{Exit, Program};
use tests::skip::skip;

/// The compiled program, a folder for data directories, and ports for three members and their
/// metrics.
pub(super) struct Fixture {
    dir: TempDir,
    ports: Ports,
}

/// A program that replies to each line of its input.
pub(super) struct Process {
    pub(super) program: Program,
    input: PipeWriter,
    sent: usize,
}

impl Fixture {
    /// Returns `None` and records a skip if there is no C compiler.
    pub(super) fn new(test: &str) -> Option<Self> {
        if Command::new("cc").arg("--version").output().is_err() {
            skip(test, "no C compiler (cc)");
            return None;
        }
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        let source = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/c/shared.c"));
        compile(&["cc"], source, "c99", &dir.path().join("shared"), (&libraries(), "ring"));
        Some(Self { dir, ports: Ports::reserve(6) })
    }

    pub(super) fn folder(&self) -> PathBuf {
        self.dir.path().canonicalize().expect("the folder exists")
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.folder().join(name).display().to_string()
    }

    pub(super) fn data(&self, machine: usize) -> String {
        self.path(&format!("data-{machine}"))
    }

    pub(super) fn address(&self, machine: usize) -> String {
        self.ports.address(machine)
    }

    pub(super) fn metrics(&self, machine: usize) -> String {
        self.ports.address(3 + machine)
    }

    /// The options with which a machine is one of three.
    pub(super) fn with_peers(&self, machine: usize) -> Vec<String> {
        let own = [
            format!("name={}", ["one", "two", "three"][machine]),
            format!("listen={}", self.address(machine)),
            format!("secret={SECRET}"),
        ];
        own.into_iter().chain((0..3).map(|k| format!("join={}", self.address(k)))).collect()
    }

    pub(super) fn command(&self, options: &[String]) -> Command {
        let mut command = Command::new(self.path("shared"));
        command.args(options);
        command
    }

    /// Starts a process on a machine's directory. Its first command opens its node.
    pub(super) fn start(&self, machine: usize, options: &[String]) -> Process {
        let mut command = self.command(options);
        command.arg(format!("data={}", self.data(machine)));
        Process::spawn(command)
    }
}

impl Process {
    pub(super) fn spawn(command: Command) -> Self {
        let (output, input) = io::pipe().expect("a pipe can be created");
        Self { program: Program::spawn_with_input(command, output.into()), input, sent: 0 }
    }

    pub(super) fn send(&mut self, command: &str) {
        self.sent += 1;
        let written = self.input.write_all(format!("{command}\n").as_bytes());
        assert!(written.is_ok(), "the process has ended:\n{}", self.program.output());
    }

    /// Waits for the reply to the last command.
    pub(super) fn reply(&self) -> u64 {
        let prefix = format!("reply {}: ", self.sent);
        self.program.wait_line(&prefix)[prefix.len()..].parse().expect("a number")
    }

    pub(super) fn call(&mut self, command: &str) -> u64 {
        self.send(command);
        self.reply()
    }

    pub(super) fn is_host(&mut self) -> bool {
        self.call("host") == 1
    }

    /// Ends the input, and waits until the process and its children have exited.
    pub(super) fn end(self) -> Exit {
        drop(self.input);
        self.program.wait_exit()
    }

    /// Asserts that the open fails, with each of `needles` in its error.
    #[track_caller]
    pub(super) fn assert_open_fails(mut self, needles: &[&str]) {
        self.send("increment");
        let line = self.program.wait_line("the open failed: ");
        assert!(needles.iter().all(|needle| line.contains(needle)), "{needles:?}: {line}");
    }
}

/// Sends a command to all processes at once, and returns their replies.
pub(super) fn call_all(processes: &mut [Process], command: &str) -> Vec<u64> {
    processes.iter_mut().for_each(|process| process.send(command));
    processes.iter().map(Process::reply).collect()
}

/// Polls until `check` succeeds.
#[track_caller]
pub(super) fn until(what: &str, mut check: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while let Err(last) = check() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}: {last}");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Sends an HTTP request. Returns the response, which is an error unless its status is 200.
pub(super) fn http(
    address: &str,
    start: &str,
    headers: &str,
    body: &str,
) -> Result<String, String> {
    let exchange = || {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let length = body.len();
        let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {length}\r\n");
        stream.write_all(format!("{start} HTTP/1.1\r\n{head}{headers}\r\n{body}").as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response).map(|_| response)
    };
    let response = exchange().map_err(|error| error.to_string())?;
    if response.get(9..12) == Some("200") { Ok(response) } else { Err(response) }
}

/// Waits until the member that serves metrics at `address` is ready.
#[track_caller]
pub(super) fn wait_ready(address: &str) {
    until("the member is ready", || http(address, "GET /readyz", "", "").map(drop));
}

pub(super) const SECRET: &str = "5f0c3b6e9a1d4c7f8e2b5a6d9c0f3e1b";
const POLL_INTERVAL: Duration = Duration::from_millis(50);

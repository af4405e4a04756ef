//! The members' processes and files, and the supervisor that restarts a process after its exit.

use std::cell::RefCell;
use std::convert::Infallible;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use libring::{Node, Options};
use rustix::process::{Pid, Signal, kill_process};
use tests::native;
use tests::ports::Ports;
use tests::program::{Exit, Program};
use tokio::time::sleep;

use crate::output::{note, print};
use crate::{Checked, WAIT_LIMIT};

pub(crate) const MEMBERS: usize = 5;

/// Five `ring serve` processes with default options. They are killed when this is dropped.
pub(crate) struct Cluster {
    ring: PathBuf,
    hang_library: PathBuf,
    dir: PathBuf,
    ports: Ports,
    /// A member has no process while a fault keeps it down.
    processes: RefCell<[Option<Process>; MEMBERS]>,
    /// The exits that no fault has caused.
    exits: RefCell<Vec<String>>,
}

impl Cluster {
    pub(crate) fn start(ring: &Path) -> Self {
        let dir = tempfile::Builder::new().prefix("ring-soak-").tempdir();
        let cluster = Self {
            ring: ring.into(),
            hang_library: native::hang().expect("the soak test needs Linux and a C compiler"),
            dir: dir.expect("the temporary directory can be written").keep(),
            ports: Ports::reserve(MEMBERS.try_into().expect("few")),
            processes: RefCell::default(),
            exits: RefCell::default(),
        };
        (0..MEMBERS).for_each(|member| cluster.start_member(member));
        cluster
    }

    /// Every start has the same flags, also the first one on an empty disk.
    pub(crate) fn start_member(&self, member: usize) {
        fs::create_dir_all(self.disk(member)).expect("the directory can be written");
        let log = File::options().create(true).append(true).open(self.log_path(member));
        let log = log.expect("the directory can be written");
        let mut command = self.command();
        command.args(["serve", "--name", &name(member), "--listen", &self.ports.address(member)]);
        command.args(["--expect", &MEMBERS.to_string()]).arg("--data").arg(self.data(member));
        command.args(self.addresses().iter().flat_map(|address| ["--join", address]));
        command.env("LD_PRELOAD", &self.hang_library).env("RING_HANG_DIR", self.disk(member));
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a descriptor is free"));
        let child = command.stderr(log).spawn().expect("setpriv, of util-linux, is installed");
        self.processes.borrow_mut()[member] = Some(Process(child));
    }

    /// Sends a signal and waits for the exit. The member stays down until it is started again.
    pub(crate) async fn end_member(&self, member: usize, signal: Signal) -> Checked<ExitStatus> {
        self.restart_exited();
        self.signal(member, signal);
        let mut process = self.processes.borrow_mut()[member].take().expect("the member runs");
        let deadline = Instant::now() + WAIT_LIMIT;
        while Instant::now() < deadline {
            match process.exit() {
                Some(status) => return Ok(status),
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Err(format!("{} does not exit after {signal:?}", name(member)))
    }

    pub(crate) fn signal(&self, member: usize, signal: Signal) {
        let processes = self.processes.borrow();
        let Process(child) = processes[member].as_ref().expect("the member runs");
        kill_process(Pid::from_child(child), signal).expect("the child has not been reaped");
    }

    pub(crate) async fn supervise(&self) -> Infallible {
        loop {
            sleep(RESTART_INTERVAL).await;
            self.restart_exited();
        }
    }

    /// No tolerated fault may halt a member, even though a restart may heal it.
    pub(crate) fn check_exits(&self) -> Checked {
        self.exits.borrow().first().cloned().map_or(Ok(()), Err)
    }

    pub(crate) async fn client(&self, name: &str) -> Checked<Node> {
        let (name, join) = (name.into(), self.addresses());
        let opened = Node::open(Options { name, client: true, join, ..Options::default() }).await;
        opened.map_err(|error| format!("a client cannot connect: {error}"))
    }

    /// Runs `ring` as a client of the cluster.
    pub(crate) async fn run(&self, words: &[&str]) -> Checked<Exit> {
        let mut command = self.command();
        command.args(["--connect", &self.addresses().join(",")]).args(words);
        let (program, deadline) = (Program::spawn(command), Instant::now() + WAIT_LIMIT);
        while Instant::now() < deadline {
            match program.exit_within(Duration::ZERO) {
                Some(exit) => return Ok(exit),
                None => sleep(POLL_INTERVAL).await,
            }
        }
        Err(format!("ring {} does not exit:\n{}", words.join(" "), program.output()))
    }

    pub(crate) fn pid(&self, member: usize) -> Option<u32> {
        self.processes.borrow()[member].as_ref().map(|Process(child)| child.id())
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory with a member's data directory, and with the files that make its disk hang.
    pub(crate) fn disk(&self, member: usize) -> PathBuf {
        self.dir.join(name(member))
    }

    pub(crate) fn data(&self, member: usize) -> PathBuf {
        self.disk(member).join("data")
    }

    /// The number of lines with `needle` that all processes of a member have logged.
    pub(crate) fn count_logged(&self, member: usize, needle: &str) -> usize {
        let log = fs::read(self.log_path(member)).expect("the log output is readable");
        String::from_utf8_lossy(&log).matches(needle).count()
    }

    pub(crate) fn log_paths(&self) -> String {
        let paths = (0..MEMBERS).map(|member| self.log_path(member).display().to_string());
        Vec::from_iter(paths).join("\n")
    }

    pub(crate) fn report(&self) {
        print("\nmember       starts  bad blocks   repairs  sicknesses    errors");
        for member in 0..MEMBERS {
            let [starts, found, repairs, sick, errors] =
                ["starting member", DAMAGE_FOUND, "has refilled", "is sick: ", " ERROR "]
                    .map(|needle| self.count_logged(member, needle));
            let name = name(member);
            print(&format!("{name:<10}{starts:>9}{found:>12}{repairs:>10}{sick:>12}{errors:>10}"));
        }
        print(&format!("exits that no fault caused: {}", self.exits.borrow().len()));
    }

    /// Kills the members, and keeps only their log output.
    pub(crate) fn remove_data(&self) {
        drop(self.processes.take());
        for member in 0..MEMBERS {
            fs::remove_dir_all(self.disk(member)).expect("the directory can be removed");
        }
    }

    fn restart_exited(&self) {
        for member in 0..MEMBERS {
            let exit = self.processes.borrow_mut()[member].as_mut().and_then(Process::exit);
            if let Some(status) = exit {
                let problem = format!("{} has exited by itself ({status})", name(member));
                note(&format!("{problem}, and is restarted"));
                self.exits.borrow_mut().push(problem);
                self.start_member(member);
            }
        }
    }

    /// The kernel kills this command when the soak test ends in any way, even if it is paused.
    fn command(&self) -> Command {
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]).arg(&self.ring);
        // Each flag of `ring` has a variable, which would replace its default.
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"RING_")) {
            command.env_remove(name);
        }
        command
    }

    fn addresses(&self) -> Vec<String> {
        (0..MEMBERS).map(|member| self.ports.address(member)).collect()
    }

    fn log_path(&self, member: usize) -> PathBuf {
        self.dir.join(format!("{}.log", name(member)))
    }
}

pub(crate) fn name(member: usize) -> String {
    format!("member-{}", member + 1)
}

/// Unlike a [`Program`], it writes its output to a file. Killed when it is dropped.
struct Process(Child);

impl Process {
    fn exit(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("a child can be waited for")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// What a member logs for each bad block.
pub(crate) const DAMAGE_FOUND: &str = "found damaged data";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

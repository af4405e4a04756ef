//! The members' processes and files, and the supervisor that restarts a process after its exit.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use libring::{Node, Options};
use rustix::process::{Pid, Signal, kill_process};
use tests::native;
use tests::ports::Ports;
use tests::program::{Exit, Program};
use tokio::time::sleep;

use crate::Checked;
use crate::output::{note, print};
use crate::wait::until;
use crate::workers::{self, Channels};

pub(crate) const MEMBERS: usize = 5;
/// The members below this number are shared by workers. The others are `ring serve` processes.
pub(crate) const SHARED: usize = 2;

/// Five members with `replace_if_damaged`, and otherwise default options. Their processes are
/// killed when this is dropped.
pub(crate) struct Cluster {
    ring: PathBuf,
    worker: PathBuf,
    hang_library: PathBuf,
    dir: PathBuf,
    ports: Ports,
    /// A unit has no process while a fault keeps it down.
    processes: RefCell<BTreeMap<Unit, Process>>,
    channels: Channels,
    /// The exits that no fault has caused.
    exits: RefCell<Vec<String>>,
}

impl Cluster {
    pub(crate) fn start(ring: &Path) -> Self {
        let dir = tempfile::Builder::new().prefix("ring-soak-").tempdir();
        let dir = dir.expect("the temporary directory can be written").keep();
        let cluster = Self {
            ring: ring.into(),
            worker: workers::compile(ring, &dir),
            hang_library: native::hang().expect("the soak test needs Linux and a C compiler"),
            dir,
            ports: Ports::reserve(MEMBERS.try_into().expect("few")),
            processes: RefCell::default(),
            channels: Channels::default(),
            exits: RefCell::default(),
        };
        (0..MEMBERS).for_each(|member| cluster.start_member(member));
        cluster
    }

    pub(crate) fn start_member(&self, member: usize) {
        Unit::of(member).for_each(|unit| self.start_process(unit));
    }

    /// Every start has the same options, also the first one on an empty or a damaged disk.
    pub(crate) fn start_process(&self, unit: Unit) {
        let member = unit.member;
        fs::create_dir_all(self.disk(member)).expect("the directory can be written");
        let log = File::options().create(true).append(true).open(self.log_path(member));
        let log = log.expect("the directory can be written");
        let (name, listen) = (name(member), self.ports.address(member));
        let mut command = command(if member < SHARED { &self.worker } else { &self.ring });
        if member < SHARED {
            command.arg(name).arg(self.data(member)).arg(listen).args(self.addresses());
            self.channels.attach(unit, &mut command);
        } else {
            command.args(["serve", "--replace-if-damaged", "--name", &name, "--listen", &listen]);
            command.args(["--expect", &MEMBERS.to_string()]).arg("--data").arg(self.data(member));
            command.args(self.addresses().iter().flat_map(|address| ["--join", address]));
            command.stdin(Stdio::null()).stdout(log.try_clone().expect("a descriptor is free"));
        }
        command.env("LD_PRELOAD", &self.hang_library).env("RING_HANG_DIR", self.disk(member));
        let child = command.stderr(log).spawn().expect("setpriv, of util-linux, is installed");
        self.processes.borrow_mut().insert(unit, Process(child));
    }

    pub(crate) async fn end_member(&self, member: usize, signal: Signal) -> Checked {
        self.end_processes(Unit::of(member), signal).await
    }

    /// Sends a signal and waits for the exits, which must be clean after `SIGTERM`. The units stay
    /// down until they are started again.
    pub(crate) async fn end_processes(
        &self,
        units: impl IntoIterator<Item = Unit>,
        signal: Signal,
    ) -> Checked {
        self.restart_exited();
        let take = |unit| (unit, self.processes.borrow_mut().remove(&unit).expect("it runs"));
        let ending = Vec::from_iter(units.into_iter().map(take));
        ending.iter().for_each(|(_, process)| process.signal(signal));
        for (unit, mut process) in ending {
            let status =
                until(&format!("{unit} exits after {signal:?}"), || process.exit()).await?;
            if signal == Signal::TERM && !status.success() {
                return Err(format!("{unit} has not shut down cleanly ({status})"));
            }
        }
        Ok(())
    }

    /// Sends a signal to all processes of a member.
    pub(crate) fn signal(&self, member: usize, signal: Signal) {
        Unit::of(member).for_each(|unit| self.processes.borrow()[&unit].signal(signal));
    }

    pub(crate) async fn supervise(&self) -> Infallible {
        loop {
            sleep(RESTART_INTERVAL).await;
            self.restart_exited();
        }
    }

    /// No tolerated fault may halt a member, even though a restart may heal it.
    pub(crate) fn check_exits(&self) -> Checked {
        // The host of a halted shared member does not exit, but starts the member again.
        if let Some(member) = (0..SHARED).find(|it| self.count_logged(*it, CANNOT_RUN) > 0) {
            return Err(format!("{} has logged: {CANNOT_RUN}", name(member)));
        }
        self.exits.borrow().first().cloned().map_or(Ok(()), Err)
    }

    pub(crate) async fn client(&self, name: &str) -> Checked<Node> {
        let (name, join) = (name.into(), self.addresses());
        let opened = Node::open(Options { name, client: true, join, ..Options::default() }).await;
        opened.map_err(|error| format!("a client cannot connect: {error}"))
    }

    /// Runs `ring` as a client of the cluster.
    pub(crate) async fn run(&self, words: &[&str]) -> Checked<Exit> {
        let mut command = command(&self.ring);
        command.args(["--connect", &self.addresses().join(",")]).args(words);
        let (program, what) = (Program::spawn(command), format!("ring {} exits", words.join(" ")));
        let exit = until(&what, || program.exit_within(Duration::ZERO)).await;
        exit.map_err(|problem| format!("{problem}:\n{}", program.output()))
    }

    /// The unit that runs a member.
    pub(crate) fn host(&self, member: usize) -> Option<Unit> {
        if member >= SHARED {
            return Unit::of(member).next();
        }
        let file = fs::read_to_string(self.data(member).join("HOST")).ok()?;
        let process = file.lines().find_map(|line| line.strip_prefix("process "))?;
        let pid = process.rsplit(':').next()?.parse().ok()?;
        Unit::of(member).find(|unit| self.pid_of(*unit) == Some(pid))
    }

    pub(crate) fn pid(&self, member: usize) -> Option<u32> {
        self.pid_of(self.host(member)?)
    }

    pub(crate) fn channels(&self) -> &Channels {
        &self.channels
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
        print("\nmember      starts  self-replacements  bad blocks  repairs  sicknesses  errors");
        for member in 0..MEMBERS {
            let start = if member < SHARED { "hosts the shared member" } else { "starting member" };
            let [starts, replaced, found, repairs, sick, errors] =
                [start, REPLACES_ITSELF, DAMAGE_FOUND, "has refilled", "is sick: ", " ERROR "]
                    .map(|needle| self.count_logged(member, needle));
            let name = name(member);
            print(&format!(
                "{name:<10}{starts:>8}{replaced:>19}{found:>12}{repairs:>9}{sick:>12}{errors:>8}"
            ));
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
        for unit in (0..MEMBERS).flat_map(Unit::of) {
            let exit = self.processes.borrow_mut().get_mut(&unit).and_then(Process::exit);
            if let Some(status) = exit {
                let problem = format!("{unit} has exited by itself ({status})");
                note(&format!("{problem}, and is restarted"));
                self.exits.borrow_mut().push(problem);
                self.start_process(unit);
            }
        }
    }

    fn pid_of(&self, unit: Unit) -> Option<u32> {
        self.processes.borrow().get(&unit).map(|Process(child)| child.id())
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        (0..MEMBERS).map(|member| self.ports.address(member)).collect()
    }

    fn log_path(&self, member: usize) -> PathBuf {
        self.dir.join(format!("{}.log", name(member)))
    }
}

pub(crate) fn name(member: usize) -> String {
    format!("member-{}", member + 1)
}

/// The kernel kills this command when the soak test ends in any way, even if it is paused.
fn command(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "--"]).arg(program);
    // Each flag of `ring` has a variable, which would replace its default.
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"RING_")) {
        command.env_remove(name);
    }
    command
}

/// A supervised process, across its restarts. A shared member has several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Unit {
    pub(crate) member: usize,
    pub(crate) index: usize,
}

impl Unit {
    pub(crate) fn of_workers() -> impl Iterator<Item = Self> {
        (0..SHARED).flat_map(Self::of)
    }

    fn of(member: usize) -> impl Iterator<Item = Self> {
        let count = if member < SHARED { WORKERS_PER_MEMBER } else { 1 };
        (0..count).map(move |index| Self { member, index })
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.member < SHARED {
            write!(f, "worker {} of ", self.index + 1)?;
        }
        f.write_str(&name(self.member))
    }
}

/// Unlike a [`Program`], it writes its output to a file. Killed when it is dropped.
struct Process(Child);

impl Process {
    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("the child has not been reaped");
    }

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
/// What a member logs once for each replacement of itself.
pub(crate) const REPLACES_ITSELF: &str = "replaces itself, and keeps its old files";
const CANNOT_RUN: &str = "the shared member cannot run";
/// Two survivors compete for each takeover.
const WORKERS_PER_MEMBER: usize = 3;
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

//! Server processes that do not outlive the benchmark, and their resource usage.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Command, Stdio};
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// A running server. Dropping this value kills the server. If the benchmark dies first, the kernel
/// kills the server.
#[derive(Debug)]
pub(crate) struct Server {
    name: String,
    child: Child,
    log: PathBuf,
}

/// Memory of a process, in KiB.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory {
    /// The resident set size.
    pub(crate) rss: u64,
    /// The proportional set size, in which a shared page is divided among its processes.
    pub(crate) pss: u64,
}

impl Server {
    /// Starts a program, with its output in `<name>.log` in the directory.
    pub(crate) fn spawn(name: &str, words: &[String], dir: &Path) -> Result<Self, String> {
        let log = dir.join(format!("{name}.log"));
        let problem = |e: io::Error| format!("cannot start {}: {e}", words[0]);
        let own = env::current_exe().map_err(problem)?;
        let out = File::create(&log).map_err(problem)?;
        let child = Command::new(own)
            .arg(RUN_SERVER)
            .args(words)
            .stdin(Stdio::null())
            .stdout(out.try_clone().map_err(problem)?)
            .stderr(out)
            .spawn()
            .map_err(problem)?;
        Ok(Self { name: String::from(name), child, log })
    }

    /// Fails with the server's output if it has exited.
    pub(crate) fn check(&mut self) -> Result<(), String> {
        match self.child.try_wait() {
            Ok(None) => Ok(()),
            Ok(Some(status)) => {
                Err(format!("{} ended ({status}):\n{}", self.name, tail(&self.log)))
            }
            Err(e) => Err(format!("{}: {e}", self.name)),
        }
    }

    /// Whether a command has exited successfully. Fails with its output if it exited with an error.
    pub(crate) fn has_succeeded(&mut self) -> Result<bool, String> {
        match self.child.try_wait() {
            Ok(None) => Ok(false),
            Ok(Some(status)) if status.success() => Ok(true),
            Ok(Some(_)) | Err(_) => self.check().map(|()| false),
        }
    }

    /// The CPU time used, in user and kernel mode.
    pub(crate) fn cpu(&self) -> Duration {
        cpu_of(&format!("/proc/{}/stat", self.child.id()))
    }

    /// The CPU time of the server's live threads. Finer than [`Self::cpu`], which counts in clock
    /// ticks.
    pub(crate) fn thread_cpu(&self) -> Duration {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()));
        let nanos = |thread: fs::DirEntry| {
            let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            text.split(' ').next()?.parse::<u64>().ok()
        };
        Duration::from_nanos(threads.into_iter().flatten().flatten().filter_map(nanos).sum())
    }

    /// The peak resident memory, in KiB.
    pub(crate) fn peak_rss(&self) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        let (text, field) = (text.unwrap_or_default(), "VmHWM:");
        let line = text.lines().find_map(|line| line.strip_prefix(field));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
    }

    /// The bytes written to disks, if the kernel counts them.
    pub(crate) fn written_bytes(&self) -> Option<u64> {
        let text = fs::read_to_string(format!("/proc/{}/io", self.child.id())).ok()?;
        text.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse().ok()
    }

    /// The number of open file descriptors.
    pub(crate) fn descriptors(&self) -> std::io::Result<usize> {
        Ok(std::fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.count())
    }

    pub(crate) fn memory(&self) -> Memory {
        let path = format!("/proc/{}/smaps_rollup", self.child.id());
        let text = fs::read_to_string(path).unwrap_or_default();
        let field = |name: &str| {
            let line = text.lines().find(|line| line.starts_with(name));
            line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok()).unwrap_or(0)
        };
        Memory { rss: field("Rss:"), pss: field("Pss:") }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

/// Builds a program of the workspace from this source, so that it cannot be stale, and returns its
/// path.
pub(crate) fn build(package: &str, program: &str) -> Result<PathBuf, String> {
    let problem = |e: io::Error| format!("cannot build the program {program}: {e}");
    let path = env::current_exe().map_err(problem)?.with_file_name(program);
    if !path.ends_with(Path::new("dist").join(program)) {
        return Err(String::from("build this benchmark with `--profile dist`, as the command is"));
    }
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--quiet", "--profile", "dist", "--package", package, "--bin", program]);
    // Other features would compile this package's dependencies again.
    if package == env!("CARGO_PKG_NAME") && cfg!(feature = "peers") {
        cargo.args(["--features", "peers"]);
    }
    let status = cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).status();
    if !status.map_err(problem)?.success() || !path.exists() {
        return Err(format!("cannot build the program {program}"));
    }
    Ok(path)
}

/// Executes the server in place of this process, which [`Server::spawn`] started.
pub(crate) fn run_server(words: &[String]) -> Result<(), String> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .map_err(|e| format!("cannot bind this process to its parent: {e}"))?;
    let (program, words) = words.split_first().ok_or("no program named")?;
    Err(format!("cannot run {program}: {}", Command::new(program).args(words).exec()))
}

/// The CPU time of this process.
pub(crate) fn own_cpu() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("not negative")
}

/// A temporary directory, removed with its contents when this value is dropped.
#[derive(Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Creates an empty directory in `place`, named after `name` and the process id.
    pub(crate) fn new(place: &Path, name: &str) -> Result<Self, String> {
        let path = place.join(format!("{name}-{}", process::id()));
        let problem = |e| format!("cannot make {}: {e}", path.display());
        if path.exists() {
            fs::remove_dir_all(&path).map_err(problem)?;
        }
        fs::create_dir_all(&path).map_err(problem)?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Removes the directories that a killed benchmark left in `place`.
    pub(crate) fn remove_orphans(place: &Path) -> Result<(), String> {
        let problem = |e| format!("cannot clear {}: {e}", place.display());
        for entry in fs::read_dir(place).map_err(problem)? {
            let path = entry.map_err(problem)?.path();
            let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
            let pid = name.rsplit_once('-').and_then(|(_, pid)| pid.parse::<u32>().ok());
            if pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
                fs::remove_dir_all(&path).map_err(problem)?;
            }
        }
        Ok(())
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // A failure is harmless: the next run removes the directory.
        drop(fs::remove_dir_all(&self.0));
    }
}

/// Free ports of 127.0.0.1, below the system's ephemeral range.
pub(crate) fn free_ports(count: usize) -> Result<Vec<u16>, String> {
    let begin = u16::try_from(process::id() % 10_000).expect("less than 10 000");
    let ports: Vec<u16> = (0..10_000)
        .map(|k| 20_000 + (begin + k) % 10_000)
        .filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .take(count)
        .collect();
    if ports.len() < count { Err(String::from("no free ports")) } else { Ok(ports) }
}

fn cpu_of(path: &str) -> Duration {
    let text = fs::read_to_string(path).unwrap_or_default();
    let ticks = ticks(&text).unwrap_or(0);
    let per_second = rustix::param::clock_ticks_per_second();
    Duration::from_micros(ticks * 1_000_000 / per_second)
}

/// The sum of user and system time, fields 14 and 15 of `/proc/<pid>/stat`. Field 2 is the name in
/// parentheses, which can contain any character.
fn ticks(stat: &str) -> Option<u64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut fields = fields.split_whitespace().skip(11);
    let mut next = || fields.next()?.parse::<u64>().ok();
    Some(next()? + next()?)
}

fn tail(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(10)..].join("\n")
}

/// The hidden command by which this program becomes a server.
pub(crate) const RUN_SERVER: &str = "run-server";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_whatever_the_name() {
        let stat = "12 (a b) c) S 1 2 3 4 5 6 7 8 9 10 70 30 0 0 20";
        assert_eq!(ticks(stat), Some(100));
        assert_eq!(ticks("12 (a"), None);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn only_directories_of_dead_processes_are_removed() {
        let place = tempfile::tempdir().expect("the temporary directory can be written");
        let own = Directory::new(place.path(), "own").expect("a new directory");
        let [orphan, other] = ["dead-4294967295", "other"].map(|name| place.path().join(name));
        fs::create_dir(&orphan).expect("a new directory");
        fs::create_dir(&other).expect("a new directory");

        Directory::remove_orphans(place.path()).expect("the directories can be removed");
        assert!(own.path().exists() && other.exists() && !orphan.exists());
        let path = own.path().to_path_buf();
        drop(own);
        assert!(!path.exists());
    }

    #[test]
    fn ports_are_free_and_differ() {
        let ports = free_ports(5).expect("thousands of ports are not all in use");
        let mut unique = ports.clone();
        unique.dedup();
        assert_eq!((ports.len(), unique), (5, ports.clone()));
    }
}

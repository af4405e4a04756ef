//! A description of the machine, which is needed to interpret the figures.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::thread;

use serde::{Deserialize, Serialize};

/// The properties of the machine that affect the results.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Machine {
    cpu: String,
    cores: usize,
    memory_mib: u64,
    kernel: String,
    /// The file system, device and mount options of the data directories.
    filesystem: String,
    /// The one-minute load average before the benchmark. A high value means that other processes
    /// were running.
    load_average: String,
    /// The installed peers, each with its version.
    #[serde(default)]
    peers: Vec<String>,
}

impl Machine {
    /// Describes this machine. The directory `data` must exist.
    pub(crate) fn here(data: &Path) -> Self {
        let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
        let first = |text: String| text.split_whitespace().next().unwrap_or("?").to_owned();
        Self {
            cpu: field(&read("/proc/cpuinfo"), "model name").unwrap_or_else(|| "?".to_owned()),
            cores: thread::available_parallelism().map_or(1, usize::from),
            memory_mib: field(&read("/proc/meminfo"), "MemTotal")
                .and_then(|text| text.trim_end_matches(" kB").parse().ok())
                .map_or(0, |kib: u64| kib / 1024),
            kernel: first(read("/proc/sys/kernel/osrelease")),
            filesystem: filesystem(data, &read("/proc/self/mountinfo")),
            load_average: first(read("/proc/loadavg")),
            peers: PEERS.into_iter().filter_map(version_of).collect(),
        }
    }

    pub(crate) fn markdown(&self) -> String {
        let load = self.load_average.parse().unwrap_or(0.0);
        let busy = if load < BUSY {
            ""
        } else {
            "\nThe machine was busy with other work: only ratios are meaningful, and disk \
             latencies include scheduling delays.\n"
        };
        let peers = if self.peers.is_empty() { "none".into() } else { self.peers.join(", ") };
        format!(
            "Machine: {} cores of {}, {} MiB of memory, Linux {}; data on {}; load average before \
             the run {}.\nPeers: {peers}.\n{busy}",
            self.cores, self.cpu, self.memory_mib, self.kernel, self.filesystem, self.load_average
        )
    }
}

/// The name and version of a program, if it is installed.
pub(crate) fn version_of(program: &str) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let version = text[text.find(char::is_numeric)?..].split_whitespace().next()?;
    Some(format!("{program} {version}"))
}

/// The value of the first line of the form `name: value`.
fn field(text: &str, name: &str) -> Option<String> {
    text.lines().find_map(|line| {
        let (key, value) = line.split_once(':')?;
        (key.trim() == name).then(|| value.trim().to_owned())
    })
}

/// Describes the innermost mount that holds the path.
fn filesystem(path: &Path, mounts: &str) -> String {
    let Ok(path) = path.canonicalize() else {
        return String::from("?");
    };
    let holding = mounts.lines().filter_map(|line| {
        let (mount, kind) = line.split_once(" - ")?;
        let (place, options) = (mount.split(' ').nth(4)?, mount.split(' ').nth(5)?);
        let mut kind = kind.split(' ');
        let (kind, source) = (kind.next()?, kind.next()?);
        path.starts_with(place).then(|| (place.len(), format!("{kind} ({source}, {options})")))
    });
    // Of two mounts at the same path, the later one is visible.
    holding.max_by_key(|(len, _)| *len).map_or_else(|| String::from("?"), |(_, text)| text)
}

const PEERS: [&str; 3] = ["etcd", "nats-server", "redis-server"];
/// Drops the clean pages of a file from the page cache.
#[cfg(target_os = "linux")]
pub(crate) fn evict(file: &fs::File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn evict(_: &fs::File) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The load average at which the report marks the machine as busy.
const BUSY: f64 = 1.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn the_innermost_mount_counts() {
        let mounts = "1 0 8:1 / / rw,relatime - ext4 /dev/a rw\n\
                      2 1 0:5 / /proc rw - proc proc rw\n\
                      3 1 8:2 / /elsewhere rw - xfs /dev/b rw\n";
        assert_eq!(filesystem(Path::new("/"), mounts), "ext4 (/dev/a, rw,relatime)");
        assert_eq!(filesystem(Path::new("/proc/self/fd"), mounts), "proc (proc, rw)");
        assert_eq!(filesystem(Path::new("/not/there"), mounts), "?");
    }

    #[test]
    fn fields_are_found() {
        assert_eq!(field("a : 1\nmodel name\t: Fast 9\n", "model name"), Some("Fast 9".into()));
        assert_eq!(field("a : 1\n", "b"), None);
    }
}

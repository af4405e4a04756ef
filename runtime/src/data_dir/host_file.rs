//! The file `HOST`, in which the host of a shared member informs the other processes.
//!
//! It is only a hint: the lock decides who hosts, and the WAL what the member is. Only the holder
//! of the lock writes it. It is overwritten in place, which works on a full disk too, and a
//! checksum reveals a read that overlaps a write. Each line has a key and a value. Unknown keys are
//! ignored, because processes of two releases may share a directory.

use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use ring_core::ids::{ClusterId, len_u64};

use crate::options::Options;
use crate::options::address::unix_path;

/// What the last host has published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostFile {
    /// The host's machine and process id.
    pub(crate) process: String,
    pub(crate) state: HostState,
    /// The member that has last started in this directory.
    pub(crate) member: Option<HostedMember>,
    /// The directory's cluster, for the processes that cannot read it from the WAL.
    pub(crate) cluster_id: Option<ClusterId>,
    /// Why the member waits, or has failed.
    pub(crate) problem: String,
    /// A hash of the host's release and options.
    pub(crate) settings: u32,
    /// The number of consecutive failures with these settings.
    pub(crate) failures: u32,
    /// Whether the host has a terminal, and therefore hands the member over on request.
    pub(crate) has_terminal: bool,
    /// The host's option `metrics`.
    pub(crate) metrics: Option<String>,
    /// `None` if the host's release does not publish it. A host writes it before it binds the
    /// socket.
    pub(crate) protection: Option<Protection>,
    /// Whether files of the running member were removed or replaced.
    pub(crate) has_lost_files: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostState {
    /// The member is recovering its files.
    Starting,
    /// It runs, but its cluster has not formed, or has not admitted it.
    Waiting,
    Up,
    /// It has halted, or could not start.
    Failed,
    #[default]
    Stopped,
}

/// How a node authenticates its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    Plain,
    Secret,
    Keys,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostedMember {
    pub(crate) name: String,
    pub(crate) cluster: String,
    /// Where this machine reaches it. `None` for the socket in the directory, whose path may differ
    /// between containers.
    pub(crate) address: Option<String>,
    /// Whether its cluster has other members, or, before it has a cluster, its options name some.
    pub(crate) has_peers: bool,
}

impl Protection {
    pub(crate) fn of(options: &Options) -> Self {
        match (&options.secret, &options.keys) {
            (Some(_), _) => Self::Secret,
            (None, Some(_)) => Self::Keys,
            (None, None) => Self::Plain,
        }
    }
}

impl HostFile {
    /// See [`HostedMember::has_peers`].
    pub(crate) fn has_peers(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.has_peers)
    }

    /// Returns `None` if the file is missing, unreadable or damaged.
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        for _ in 0..READS_MAX {
            let mut bytes = Vec::new();
            File::open(dir.join(FILE)).ok()?.take(BYTES_MAX).read_to_end(&mut bytes).ok()?;
            if let Some(file) = Self::decode(&String::from_utf8_lossy(&bytes)) {
                return Some(file);
            }
        }
        None
    }

    /// Why the member of `dir` may not answer at `address`, with the remedy.
    pub(crate) fn explain_silence(&self, address: &str, dir: &Path) -> String {
        const HOST: &str = "the host of the shared member";
        let Self { process, problem, .. } = self;
        match self.state {
            HostState::Starting => format!(
                "{HOST}, process {process}, is still starting it at {address}: allow time for its \
                 recovery, and check that the process is not stopped"
            ),
            HostState::Waiting => {
                format!("{HOST}, process {process} at {address}, is waiting: {problem}")
            }
            HostState::Up => {
                let network = match unix_path(address) {
                    Some(_) => "",
                    None => ", and that this process shares its network",
                };
                format!(
                    "{HOST}, process {process}, does not answer at {address}: check that it runs \
                     and is not stopped{network}"
                )
            }
            HostState::Failed => format!("{HOST} cannot run the member: {problem}"),
            HostState::Stopped => format!(
                "{HOST} is missing: if another member uses {}, stop it or give it the address \
                 {address}",
                dir.display()
            ),
        }
    }

    /// The message for a process with `client` that finds the lock of `dir` free.
    pub(crate) fn explain_absence(&self, dir: &Path) -> String {
        let remedy = match self.state {
            HostState::Failed => format!("the last host could not run it: {}", self.problem),
            HostState::Starting | HostState::Waiting | HostState::Up | HostState::Stopped => {
                String::from("start the service, or remove `client`")
            }
        };
        let dir = dir.display();
        format!(
            "no process hosts the shared member of {dir}, and one with `client` never does: \
             {remedy}"
        )
    }

    pub(crate) fn write(&self, dir: &Path, is_synced: bool) -> io::Result<()> {
        let file =
            OpenOptions::new().create(true).truncate(false).write(true).open(dir.join(FILE))?;
        let text = self.encode();
        file.write_all_at(text.as_bytes(), 0)?;
        file.set_len(len_u64(text.len()))?;
        if is_synced {
            file.sync_all()?;
            super::sync_directory(dir)?;
        }
        Ok(())
    }

    /// Whether a member runs, and needs no secret at its address. The protection of a member that
    /// does not run proves nothing: a process without the secret may have tried to start it.
    pub(crate) fn serves_plain(&self) -> bool {
        self.is_running() && self.protection != Some(Protection::Secret)
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state, HostState::Waiting | HostState::Up)
    }

    /// A member that is not shared removes the file, which would name a wrong address.
    pub(crate) fn remove(dir: &Path) {
        let _: io::Result<()> = std::fs::remove_file(dir.join(FILE)); // Usually there is none.
    }

    pub(crate) fn encode(&self) -> String {
        let mut text = String::new();
        let mut line = |key: &str, value: &str| {
            let value = value[..value.floor_char_boundary(VALUE_BYTES_MAX)].replace('\n', " ");
            let _: std::fmt::Result = writeln!(text, "{key} {value}");
        };
        line("process", &self.process);
        line("state", STATES.iter().find(|it| it.0 == self.state).map_or("", |it| it.1));
        if let Some(HostedMember { name, cluster, address, has_peers }) = &self.member {
            line("name", name);
            line("cluster", cluster);
            address.iter().for_each(|address| line("address", address));
            line("peers", &has_peers.to_string());
        }
        self.cluster_id.iter().for_each(|id| line("id", &id.0.to_string()));
        line("problem", &self.problem);
        line("settings", &self.settings.to_string());
        line("failures", &self.failures.to_string());
        line("terminal", &self.has_terminal.to_string());
        self.metrics.iter().for_each(|address| line("metrics", address));
        if let Some((_, name)) = PROTECTIONS.iter().find(|it| Some(it.0) == self.protection) {
            line("protection", name);
        }
        line("lost", &self.has_lost_files.to_string());
        format!("{text}checksum {:08x}\n", crc32fast::hash(text.as_bytes()))
    }

    pub(crate) fn decode(text: &str) -> Option<Self> {
        let (body, end) = text.split_at(text.find("\nchecksum ")? + 1);
        if !end.starts_with(&format!("checksum {:08x}\n", crc32fast::hash(body.as_bytes()))) {
            return None;
        }
        let value = |key: &str| body.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix(' '));
        let number = |key: &str| value(key).and_then(|it| it.parse().ok()).unwrap_or(0);
        let member = value("name").zip(value("cluster")).map(|(name, cluster)| HostedMember {
            name: name.into(),
            cluster: cluster.into(),
            address: value("address").map(String::from),
            has_peers: value("peers") == Some("true"),
        });
        let state = STATES.iter().find(|it| Some(it.1) == value("state"));
        Some(Self {
            process: value("process")?.into(),
            state: state.map_or(HostState::Starting, |it| it.0),
            member,
            cluster_id: value("id").and_then(|it| it.parse().ok()).map(ClusterId),
            problem: value("problem").unwrap_or_default().into(),
            settings: number("settings"),
            failures: number("failures"),
            has_terminal: value("terminal") == Some("true"),
            metrics: value("metrics").map(String::from),
            protection: PROTECTIONS
                .iter()
                .find(|it| Some(it.1) == value("protection"))
                .map(|it| it.0),
            has_lost_files: value("lost") == Some("true"),
        })
    }
}

const FILE: &str = "HOST";
const STATES: [(HostState, &str); 5] = [
    (HostState::Starting, "starting"),
    (HostState::Waiting, "waiting"),
    (HostState::Up, "up"),
    (HostState::Failed, "failed"),
    (HostState::Stopped, "stopped"),
];
const PROTECTIONS: [(Protection, &str); 3] =
    [(Protection::Plain, "plain"), (Protection::Secret, "secret"), (Protection::Keys, "keys")];
/// A read that overlaps a write is repeated.
const READS_MAX: usize = 3;
const VALUE_BYTES_MAX: usize = 1024;
const BYTES_MAX: u64 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> HostFile {
        let member = HostedMember {
            name: "checksum a".into(),
            cluster: "shop".into(),
            address: Some("127.0.0.1:4701".into()),
            has_peers: true,
        };
        HostFile {
            process: "web-3:4711".into(),
            state: HostState::Failed,
            member: Some(member),
            cluster_id: Some(ClusterId(u64::MAX)),
            problem: "the disk is full".into(),
            settings: 7,
            failures: 2,
            has_terminal: true,
            metrics: Some("127.0.0.1:9701".into()),
            protection: Some(Protection::Secret),
            has_lost_files: true,
        }
    }

    #[test]
    fn a_shorter_file_replaces_a_longer_one() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(HostFile::read(dir.path()), None);
        for file in [sample(), HostFile::default()] {
            file.write(dir.path(), true).unwrap();
            assert_eq!(HostFile::read(dir.path()), Some(file));
        }
    }

    #[test]
    fn a_mixture_of_two_versions_is_never_read_as_a_third() {
        let (old, new) = (sample(), HostFile { state: HostState::Up, ..HostFile::default() });
        let (old_text, new_text) = (old.encode(), new.encode());
        for written in 0..=new_text.len() {
            let read = HostFile::decode(&[&new_text[..written], &old_text[written..]].concat());
            assert!(read.is_none_or(|read| read == old || read == new), "after {written} bytes");
        }
    }

    #[test]
    fn a_problem_cannot_add_a_line() {
        let file = HostFile { problem: "a\nname b\ncluster c".into(), ..HostFile::default() };
        let read = HostFile::decode(&file.encode()).unwrap();
        assert_eq!((read.member, &*read.problem), (None, "a name b cluster c"));
    }
}

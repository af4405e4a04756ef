//! The error of a node that cannot start.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use ring_core::config::ConfigError;
use ring_core::error::ErrorKind;
use ring_core::event::Halt;
use ring_core::node::StartError;
use ring_core::remedy::Remedy;
use ring_core::store::{StoreError, StoreErrorKind};
use ring_core::wal::RecoveryError;
use rustix::io::Errno;

use super::hint::{hint, listen_hint};
use super::obstacle::ReplacementObstacle;

/// Why a node could not start. The data directory is unchanged unless the variant documents
/// otherwise.
#[derive(Debug)]
#[non_exhaustive]
pub enum OpenError {
    /// An option is invalid. The error names the field.
    Config(ConfigError),
    /// The listening address cannot be bound.
    Listen {
        /// The address.
        address: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// The listening address is reachable from other machines, but connections would be neither
    /// encrypted nor authenticated.
    NotLoopback {
        /// The address.
        address: String,
    },
    /// Another node, in this process or another, is using the data directory.
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory contains files that are not a member's data.
    Foreign {
        /// The directory.
        dir: PathBuf,
        /// A file that does not belong there.
        found: String,
    },
    /// The data directory has a format that this version of libring does not support.
    Format {
        /// The file that records the format.
        path: PathBuf,
        /// The contents of that file.
        found: String,
    },
    /// A file or directory cannot be read or written.
    Directory {
        /// The path of the file or directory.
        path: PathBuf,
        /// The operation that failed.
        attempt: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// The WAL is damaged, or has a format that this version of libring does not support.
    Log {
        /// The WAL's directory.
        dir: PathBuf,
        /// The file, the offset and the problem.
        source: RecoveryError,
        /// What to do.
        remedy: Remedy,
    },
    /// The store and the WAL in the data directory do not match.
    Torn {
        /// The directory.
        dir: PathBuf,
        /// A description of the missing part.
        problem: String,
        /// What to do if that part cannot be brought back.
        remedy: Remedy,
    },
    /// The store cannot be opened.
    Store {
        /// The store's directory.
        path: PathBuf,
        /// The kind of the problem, and the affected file.
        source: StoreError,
        /// What to do.
        remedy: Remedy,
    },
    /// A read of the data directory has failed with `EIO`, as at a bad sector.
    Unreadable {
        /// The path of the file or directory.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
        /// What to do.
        remedy: Remedy,
    },
    /// A damaged member has not [replaced itself](crate::Options::replace_if_damaged).
    NotReplaced {
        /// The error that the damage has caused.
        damage: Box<Self>,
        /// The check that has failed.
        obstacle: ReplacementObstacle,
    },
    /// The disk has no room for the entries that the store lacks.
    DiskFull {
        /// The data directory.
        dir: PathBuf,
        /// The space that a start needs.
        needed_bytes: u64,
        /// The space that is free.
        free_bytes: u64,
    },
    /// The operating system could not provide a thread, random numbers or an event queue.
    System(io::Error),
    /// A client could not connect to any member in time.
    Unreachable {
        /// The seed addresses.
        join: Vec<String>,
        /// What the client has found at them.
        cause: UnreachableCause,
        /// The reason for the latest rejection, or the error of a failed dial.
        detail: Option<String>,
    },
    /// The host of a shared member does not answer, cannot run the member, or is missing.
    Host {
        /// The host's process and address, its problem and the remedy.
        problem: String,
    },
    /// A member was not up within [`Options::open_timeout`](crate::Options::open_timeout).
    TimedOut {
        /// The last known reason why it was not up, with the remedy.
        reason: String,
    },
    /// The caller cancelled the open. [`Node::open_until`](crate::Node::open_until) returns `None`
    /// instead.
    Cancelled,
    /// The open was cancelled or timed out, and the member, which is in memory, could not leave the
    /// cluster that had admitted it. Its replicas are lost, so check the cluster before a retry.
    NotLeft,
    /// The shared member has peers, so a process without `listen` cannot host it.
    HasPeers(ConfigError),
    /// The node halted before it was up.
    Halted(Halt),
    /// The node was closed before it was up.
    Closed,
    /// A restore into the directory is in progress or has failed.
    Unfinished {
        /// The directory.
        dir: PathBuf,
    },
}

/// Why a client has reached no member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnreachableCause {
    /// No seed has answered.
    Silence,
    /// Nothing listens at any seed.
    ConnectionRefused,
    /// All seeds belong to clusters of other names.
    ClusterName,
    /// A member has rejected the client for another reason, or the TLS handshake has failed.
    Rejected,
}

impl OpenError {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Config(_) | Self::NotLoopback { .. } | Self::HasPeers(_) => ErrorKind::Invalid,
            Self::Listen { .. }
            | Self::InUse { .. }
            | Self::Foreign { .. }
            | Self::Format { .. }
            | Self::Directory { .. }
            | Self::Log { .. }
            | Self::Torn { .. }
            | Self::Store { .. }
            | Self::Unreadable { .. }
            | Self::NotReplaced { .. }
            | Self::DiskFull { .. }
            | Self::System(_)
            | Self::Unfinished { .. } => ErrorKind::Io,
            Self::Unreachable { .. } | Self::Host { .. } | Self::TimedOut { .. } => {
                ErrorKind::Timeout
            }
            Self::Cancelled => ErrorKind::Cancelled,
            Self::NotLeft => ErrorKind::OutcomeUnknown,
            Self::Halted(_) => ErrorKind::Halted,
            Self::Closed => ErrorKind::Closed,
        }
    }

    /// Whether the open has timed out, so that another attempt may succeed. A recovery that has
    /// outlasted the timeout keeps its directory and its port until it ends.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        self.kind().is_retryable()
    }

    /// Returns a `map_err` adapter for a failed operation on `path`.
    pub(crate) fn directory(
        path: &Path,
        attempt: &'static str,
    ) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Directory { path, attempt, source }
    }

    /// Returns a `map_err` adapter for a failed read of `path`, which may have met a bad sector.
    pub(crate) fn read(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| match Errno::from_io_error(&source) == Some(Errno::IO) {
            true => Self::Unreadable { path, source, remedy: Remedy::Replace },
            false => Self::Directory { path, attempt: "read", source },
        }
    }

    pub(crate) fn wal(dir: &Path, source: RecoveryError) -> Self {
        Self::Log { dir: dir.into(), remedy: source.remedy(), source }
    }

    pub(crate) fn torn(dir: &Path, problem: String) -> Self {
        Self::Torn { dir: dir.into(), problem, remedy: Remedy::Replace }
    }

    /// Whether the member's files are damaged, so that it may replace itself. This is false for a
    /// newer format, a foreign file, a permission and a full disk.
    pub(crate) fn is_damage(&self) -> bool {
        if let Self::Log { source, .. } = self {
            // A contradiction between intact batches is a bug, or the work of two processes.
            matches!(source, RecoveryError::Damaged { .. } | RecoveryError::Missing { .. })
        } else if let Self::Store { source, .. } = self {
            matches!(source.kind(), StoreErrorKind::Damage | StoreErrorKind::Corruption)
        } else {
            matches!(self, Self::Torn { .. } | Self::Unreadable { .. })
        }
    }

    /// The message without the text of [`Self::remedy`].
    #[expect(clippy::wildcard_enum_match_arm, reason = "only these variants have a `Remedy`")]
    pub(crate) fn problem(&self) -> String {
        match self {
            Self::Log { dir, source, .. } => format!("the WAL in {}: {source}", dir.display()),
            Self::Torn { dir, problem, .. } => {
                format!("the data directory {} is incomplete: {problem}", dir.display())
            }
            Self::Store { path, source, .. } => {
                format!("cannot open the store in {}: {source}", path.display())
            }
            Self::Unreadable { path, source, .. } => {
                format!("cannot read {}: {source}", path.display())
            }
            _ => self.to_string(),
        }
    }

    /// The advice of a variant that has a [`Remedy`].
    #[expect(clippy::wildcard_enum_match_arm, reason = "only these variants have a `Remedy`")]
    pub(crate) fn remedy(&self) -> Option<String> {
        match self {
            Self::Torn { remedy, .. } => Some(format!("bring the missing part back, or {remedy}")),
            // The tables of other members have the same names, but other contents.
            Self::Store { remedy: remedy @ Remedy::Replace, .. } => {
                Some(format!("never copy another member's files; {remedy}"))
            }
            Self::Log { remedy, .. }
            | Self::Store { remedy, .. }
            | Self::Unreadable { remedy, .. } => Some(remedy.to_string()),
            _ => None,
        }
    }

    /// Changes the remedy to that of a member without peers.
    pub(crate) fn suit_sole_member(&mut self) {
        if let Self::NotReplaced { damage, .. } = self {
            damage.suit_sole_member();
        } else if let Self::Log { remedy, .. }
        | Self::Torn { remedy, .. }
        | Self::Store { remedy, .. }
        | Self::Unreadable { remedy, .. } = self
        {
            *remedy = remedy.without_peers();
        }
    }
}

impl From<StartError> for OpenError {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Config(error) => Self::Config(error),
            StartError::Halt(halt) => Self::Halted(halt),
        }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(error) | Self::HasPeers(error) => error.fmt(f),
            Self::Listen { address, source } => {
                write!(f, "cannot listen on {address}: {source}; {}", listen_hint(source))
            }
            Self::NotLoopback { address } => write!(
                f,
                "will not listen on {address}: other machines could connect without encryption or \
                 authentication; give it a `secret` or keys (`ring keys new`), listen on \
                 127.0.0.1, or set `insecure` if you trust the network"
            ),
            Self::InUse { dir } => write!(
                f,
                "the data directory {} is in use by another member; if this is one of several \
                 workers of a server, open each of them with `shared`; otherwise give each member \
                 its own directory",
                dir.display()
            ),
            Self::Foreign { dir, found } => write!(
                f,
                "{} is not empty and not a data directory of libring (it holds \"{found}\"): \
                 choose an empty or a new directory; if a member has lost its file LIBRING, copy \
                 that file from another member",
                dir.display()
            ),
            Self::Format { path, found } => write!(
                f,
                "{} says \"{found}\", which this version of libring does not know: use the version \
                 that wrote it; if the file is damaged, copy it from another member",
                path.display()
            ),
            Self::Directory { path, attempt, source } => write!(
                f,
                "cannot {attempt} {}: {source}; {}",
                path.display(),
                hint(attempt, path, source)
            ),
            Self::Log { .. } | Self::Torn { .. } | Self::Store { .. } | Self::Unreadable { .. } => {
                write!(f, "{}; {}", self.problem(), self.remedy().unwrap_or_default())
            }
            Self::NotReplaced { damage, obstacle } if obstacle.is_in_cluster() => write!(
                f,
                "{}. It has not replaced itself, because {obstacle}. Its files may hold the last \
                 copy of some data: keep them, and start it again once the other members work, or \
                 use `ring recover`",
                damage.problem()
            ),
            Self::NotReplaced { damage, obstacle } => {
                write!(f, "{damage}. It has not replaced itself, because {obstacle}")
            }
            Self::DiskFull { dir, needed_bytes, free_bytes } => write!(
                f,
                "cannot start in {}: its disk is full: the member needs {needed_bytes} free bytes \
                 to start, and has {free_bytes}; free {} MiB, or enlarge the disk",
                dir.display(),
                needed_bytes.saturating_sub(*free_bytes).div_ceil(1 << 20)
            ),
            Self::System(source) => write!(f, "the system refused a resource: {source}"),
            Self::Unreachable { join, cause, detail } => {
                write!(f, "no member answers at {}", join.join(", "))?;
                cause.explain(detail.as_deref(), f)
            }
            Self::Host { problem } => f.write_str(problem),
            Self::TimedOut { reason } => write!(f, "the node was not up in time: {reason}"),
            Self::Cancelled => f.write_str("the open was cancelled"),
            Self::NotLeft => f.write_str(
                "the open was interrupted, and this member could not leave the cluster that had \
                 admitted it: its replicas are lost. Check with `ring status` that every shard \
                 still has a majority",
            ),
            Self::Unfinished { dir } => write!(
                f,
                "a restore into {} has not finished: wait for it, or run it again",
                dir.display()
            ),
            Self::Halted(halt) => write!(f, "halted: {halt}"),
            Self::Closed => write!(f, "closed before it was up"),
        }
    }
}

impl UnreachableCause {
    fn explain(self, detail: Option<&str>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ClusterName | Self::Rejected => {
                detail.iter().try_for_each(|why| write!(f, "; one refused: {why}"))
            }
            Self::Silence | Self::ConnectionRefused => {
                detail.iter().try_for_each(|problem| write!(f, "; {problem}"))?;
                write!(f, "; check that the cluster runs and that the addresses are right")
            }
        }
    }
}

/// Why a shared node does not leave on close.
pub(crate) const LEAVES_WHILE_SHARED: &str = "a shared node cannot leave on close, because other \
                                              processes still use its member: use `ring leave`";

/// Why a shared node has no request handlers.
#[doc(hidden)]
pub const HANDLES_WHILE_SHARED: &str = "a shared node cannot handle requests, because its member \
                                        moves between processes: use a job queue, or a member \
                                        that is not shared";

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.kind());
        match self {
            Self::Config(error) | Self::HasPeers(error) => Some(error),
            Self::Listen { source, .. }
            | Self::Directory { source, .. }
            | Self::Unreadable { source, .. } => Some(source),
            Self::System(source) => Some(source),
            Self::Log { source, .. } => Some(source),
            Self::Store { source, .. } => Some(source),
            Self::NotReplaced { damage, .. } => Some(damage),
            Self::Halted(halt) => Some(halt),
            Self::NotLoopback { .. }
            | Self::InUse { .. }
            | Self::Foreign { .. }
            | Self::Format { .. }
            | Self::Torn { .. }
            | Self::Unfinished { .. }
            | Self::DiskFull { .. }
            | Self::Unreachable { .. }
            | Self::Host { .. }
            | Self::TimedOut { .. }
            | Self::Cancelled
            | Self::NotLeft
            | Self::Closed => None,
        }
    }
}

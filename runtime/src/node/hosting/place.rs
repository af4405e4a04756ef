//! The data directory of a shared member, on a disk or on a simulated host.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ring_core::ConfigError;
use rustix::fs::{Timespec, Timestamps, UTIME_NOW, futimens};

use super::handover::Stamp;
use crate::data_dir::affiliation::Affiliation;
use crate::data_dir::host_file::HostFile;
use crate::data_dir::{
    self, Directory, LOCK, MARKER, SOCKET, STORE, WAL_DIR, is_displaced, is_gone,
};
use crate::error::open::OpenError;
use crate::net::unix;
use crate::options::address::UNIX;
use crate::sys::fork::ExclusiveFile;
use crate::sys::world::{self, Process};

pub(super) struct Place {
    /// Absolute on a disk, because the program may change its working directory.
    path: PathBuf,
    simulated: Option<Process>,
    /// The directory and its file `LOCK`, as this process first found them. They stay open, so that
    /// no other file gets their inodes.
    originals: Vec<(ExclusiveFile, PathBuf)>,
    /// The WAL's directory, in the same way. A damaged member replaces it, and may still be hosted.
    wal: Option<ExclusiveFile>,
}

/// The right to run the member. On a simulated host the member itself mounts the volume, in the
/// same turn.
pub(super) struct Lock(pub(super) Option<Arc<Directory>>);

impl Place {
    /// Creates the directory if it is missing, and this process may host.
    pub(super) fn find(path: &Path, may_host: bool) -> Result<Self, OpenError> {
        if let simulated @ Some(_) = world::current() {
            return Ok(Self { path: path.into(), simulated, originals: Vec::new(), wal: None });
        }
        let path = match may_host {
            true => data_dir::create(path)?,
            false => path.canonicalize().map_err(OpenError::directory(path, "find"))?,
        };
        let dir = File::open(&path).map_err(OpenError::read(&path))?;
        Ok(Self { originals: vec![(dir.into(), path.clone())], path, simulated: None, wal: None })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has_lost_marker(&self) -> bool {
        self.simulated.is_none() && !self.path.join(MARKER).exists()
    }

    pub(super) fn socket_path(&self) -> PathBuf {
        self.path.join(SOCKET)
    }

    /// The address of the socket in the directory.
    pub(super) fn socket(&self) -> String {
        let socket = self.socket_path();
        match &self.simulated {
            // Other hosts may use the same path.
            Some(process) => format!("{UNIX}/{}/{}", process.host, socket.display()),
            None => format!("{UNIX}{}", socket.display()),
        }
    }

    /// Checks that the socket is usable, and that not every user can put another in its place. The
    /// directory's group may write, as with a umask of 002 or Kubernetes' `fsGroup`.
    pub(super) fn check_socket(&self) -> Result<(), OpenError> {
        let Some(dir) = self.metadata()? else { return Ok(()) };
        let (path, mode) = (self.path.display(), dir.mode() & 0o7777);
        let problem = if self.path.to_str().is_none_or(|path| path.contains(char::is_control)) {
            format!("{:?} cannot be part of a socket's address: choose a plain path", self.path)
        } else if mode & 0o002 != 0 {
            format!("every user may write to {path} (mode {mode:o}): run `chmod 700` on it")
        } else if ![0, dir.uid()].contains(&effective_user()) {
            let denied = io::Error::from(ErrorKind::PermissionDenied);
            return Err(OpenError::directory(&self.socket_path(), "connect to")(denied));
        } else if let Err(error) = unix::check_length(&self.socket_path()) {
            format!("{path}: {error}; choose a shorter path")
        } else {
            return Ok(());
        };
        Err(OpenError::Config(ConfigError { field: "data", problem }))
    }

    /// Why this process may not host, if it does not own the directory. Its files would stop the
    /// owner's next start.
    pub(super) fn check_owner(&self) -> Result<Option<ConfigError>, OpenError> {
        let (user, owner) = (effective_user(), self.metadata()?.map(|dir| dir.uid()));
        Ok(owner.filter(|owner| *owner != user).map(|owner| ConfigError {
            field: "data",
            problem: format!(
                "{} belongs to user {owner}, so this process of user {user} cannot host its \
                 member, and no other process does. Start the service, or run this program as \
                 the owner, or use a new directory inside that one",
                self.path.display()
            ),
        }))
    }

    /// Why this process may not host, if the directory was removed or emptied. A member in the new
    /// one could start a second cluster.
    pub(super) fn check_presence(&self, may_be_empty: bool) -> Option<ConfigError> {
        let is_empty = || self.simulated.is_none() && is_gone(&self.path.join(MARKER));
        (self.is_displaced() || (!may_be_empty && is_empty())).then(|| ConfigError {
            field: "data",
            problem: format!(
                "{} was removed or replaced, so this process cannot host its member: restart all \
                 processes that use it",
                self.path.display()
            ),
        })
    }

    /// Whether the directory or its file `LOCK` was removed or replaced.
    pub(super) fn is_displaced(&self) -> bool {
        self.originals.iter().any(|(file, path)| is_displaced(file, path))
    }

    /// Whether other data has taken this path, and is in use. A new `LOCK` alone is no such sign:
    /// it also results from a restart of the host.
    pub(super) fn has_successor(&self) -> bool {
        let has_other_data = match (&self.wal, self.originals.first()) {
            (Some(wal), _) => is_displaced(wal, &self.path.join(WAL_DIR)),
            (None, dir) => dir.is_some_and(|(dir, path)| is_displaced(dir, path)),
        };
        has_other_data && self.is_displaced() && self.is_locked().unwrap_or(false)
    }

    /// Remembers the file `LOCK` and the WAL's directory, once they exist.
    pub(super) fn note_files(&mut self) {
        if self.wal.is_none() && self.simulated.is_none() && !self.is_displaced() {
            self.wal = File::open(self.path.join(WAL_DIR)).ok().map(ExclusiveFile::from);
        }
        if self.originals.len() == 1 {
            let path = self.path.join(LOCK);
            self.originals.extend(File::open(&path).map(|file| (file.into(), path)));
        }
    }

    /// Takes the lock, or returns `None` if another process has it.
    pub(super) fn lock(&mut self) -> Result<Option<Lock>, OpenError> {
        if self.simulated.is_some() {
            return Ok((!self.is_locked()?).then_some(Lock(None)));
        }
        let opened = Directory::open(&self.path);
        self.note_files();
        match opened {
            Err(OpenError::InUse { .. }) => Ok(None),
            opened => Ok(Some(Lock(Some(Arc::new(opened?))))),
        }
    }

    pub(super) fn is_locked(&self) -> Result<bool, OpenError> {
        match &self.simulated {
            Some(process) => Ok(process.with_volume(&self.path, |volume| volume.is_mounted())),
            None => data_dir::is_locked(&self.path),
        }
    }

    /// The time of the last change of `LOCK`, which nothing but a request changes. It needs no
    /// room on the disk, and no file that another release would not know.
    pub(super) fn stamp(&self) -> Option<Stamp> {
        if let Some(process) = &self.simulated {
            return Some(Stamp(process.with_volume(&self.path, |it| it.requests).into()));
        }
        let lock = self.lock_file()?.metadata().ok()?;
        Some(Stamp(i128::from(lock.mtime()) << 32 | i128::from(lock.mtime_nsec())))
    }

    pub(super) fn change_stamp(&self) {
        let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
        if let Some(process) = &self.simulated {
            process.with_volume(&self.path, |volume| volume.requests += 1);
        } else if let Some(lock) = self.lock_file()
            && let Err(error) =
                futimens(lock, &Timestamps { last_access: now, last_modification: now })
        {
            tracing::debug!(dir = %self.path.display(), %error, "cannot request the member");
        }
    }

    pub(super) fn host_file(&self) -> Option<HostFile> {
        match &self.simulated {
            Some(process) => process.with_volume(&self.path, |it| HostFile::decode(&it.host_file)),
            None => HostFile::read(&self.path),
        }
    }

    /// The directory's cluster. The file `HOST` counts only where the WAL does not show it.
    pub(super) fn affiliation(&self) -> Affiliation {
        let in_wal = match &self.simulated {
            Some(process) => process.with_volume(&self.path, |volume| {
                let segments = volume.segments.iter();
                Affiliation::of_segments(
                    segments.map(|(id, bytes)| Affiliation::of_segment(bytes, *id).0),
                )
            }),
            None => Affiliation::of_directory(&self.path),
        };
        // Beside a store, a WAL without a cluster may have been removed or zeroed.
        let has_store = || self.simulated.is_none() && self.path.join(STORE).exists();
        if in_wal.cluster().is_some() || (in_wal == Affiliation::New && !has_store()) {
            return in_wal;
        }
        self.host_file().and_then(|file| file.cluster_id).map_or(in_wal, Affiliation::Cluster)
    }

    /// Writes the file `HOST`. It is only a hint, so the member runs even if this fails.
    pub(super) fn publish(&self, lock: &Lock, file: &HostFile, is_synced: bool) {
        if let Some(process) = &self.simulated {
            process.with_volume(&self.path, |volume| volume.host_file = file.encode());
        } else if !lock.is_lost()
            && let Err(error) = file.write(&self.path, is_synced)
        {
            tracing::debug!(dir = %self.path.display(), %error, "cannot write the file HOST");
        }
    }

    /// Whether the member has begun to leave its cluster.
    pub(super) fn has_left(&self) -> bool {
        match &self.simulated {
            Some(process) => process.with_volume(&self.path, |volume| volume.has_left),
            None => self.path.join(LEFT).exists(),
        }
    }

    pub(super) fn set_left(&self, has_left: bool) -> io::Result<()> {
        match &self.simulated {
            Some(process) => process.with_volume(&self.path, |volume| volume.has_left = has_left),
            None if has_left => drop(fs::File::create(self.path.join(LEFT))?),
            None => fs::remove_file(self.path.join(LEFT))?,
        }
        if self.simulated.is_some() { Ok(()) } else { data_dir::sync_directory(&self.path) }
    }

    fn lock_file(&self) -> Option<&File> {
        self.originals.get(1).map(|(file, _)| &**file)
    }

    /// `None` on a simulated host, which has no users.
    fn metadata(&self) -> Result<Option<fs::Metadata>, OpenError> {
        let read = self.simulated.is_none().then(|| fs::metadata(&self.path));
        read.transpose().map_err(OpenError::directory(&self.path, "find"))
    }
}

impl Lock {
    /// Whether the file `LOCK` was removed or replaced, so that it excludes no other process.
    pub(super) fn is_lost(&self) -> bool {
        self.0.as_ref().is_some_and(|directory| directory.has_lost_lock())
    }
}

fn effective_user() -> u32 {
    rustix::process::geteuid().as_raw()
}

const LEFT: &str = "LEFT";

#[cfg(test)]
mod tests {
    use ring_core::ids::ClusterId;

    use super::*;

    #[test]
    fn a_directory_that_has_lost_its_wal_keeps_its_cluster_until_the_store_is_gone_too() {
        let (dir, cluster) = (tempfile::tempdir().unwrap(), ClusterId(7));
        let file = HostFile { cluster_id: Some(cluster), ..HostFile::default() };
        file.write(dir.path(), false).unwrap();
        let place = Place::find(dir.path(), false).unwrap();
        assert_eq!(place.affiliation(), Affiliation::New);

        fs::create_dir(dir.path().join(STORE)).unwrap();
        assert_eq!(place.affiliation(), Affiliation::Cluster(cluster));
    }
}

//! Hints for operating system errors on a file, directory or address. Such an error does not mean
//! that data is damaged, so a hint never suggests discarding data.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fmt, fs};

use crate::sys::fd_retry::{IsFdExhausted, RAISE};
use crate::sys::platform::file_system;

/// The name of the operation that creates a temporary directory.
pub(crate) const USE_TEMPORARY: &str = "make a temporary directory in";

/// The limits that give the error of a full disk although bytes are free.
pub(crate) const OTHER_LIMITS: &str = "if bytes are free, check inodes (`df -i`) and quotas";

/// The remedy after `attempt` failed on a file or directory.
pub(crate) fn hint(attempt: &str, path: &Path, error: &io::Error) -> String {
    if error.is_fd_exhausted() {
        return String::from(RAISE);
    }
    if attempt == USE_TEMPORARY {
        return String::from("set TMPDIR to a writable directory; a few KiB are enough");
    }
    let kind = error.kind();
    let cannot_sync = [ErrorKind::InvalidInput, ErrorKind::Unsupported].contains(&kind);
    if kind == ErrorKind::PermissionDenied {
        whose(path)
    } else if attempt == "find" && kind == ErrorKind::NotFound {
        String::from("check the path")
    } else if kind == ErrorKind::ReadOnlyFilesystem {
        String::from("mount its file system read-write")
    } else if [ErrorKind::StorageFull, ErrorKind::QuotaExceeded].contains(&kind) {
        format!("free some space there; {OTHER_LIMITS}")
    } else if attempt == "sync" && cannot_sync {
        let kind = file_system(path).map_or(String::new(), |kind| format!(" ({kind})"));
        format!(
            "its file system{kind} cannot make the names of new files durable, so a power failure \
             could lose them: put the data directory on a file system that can, such as ext4 or \
             XFS, and not on a shared folder"
        )
    } else {
        String::from("check its permissions and its disk")
    }
}

/// The remedy when an address cannot be bound.
pub(crate) fn listen_hint(error: &io::Error) -> &'static str {
    let kind = error.kind();
    if error.is_fd_exhausted() {
        RAISE
    } else if error.get_ref().is_some_and(|cause| cause.is::<Unresolved>()) {
        "the name does not resolve: correct it, or, if its DNS record is created later, listen on \
         an IP address or on 0.0.0.0"
    } else if kind == ErrorKind::AddrInUse {
        "stop the process that listens there or choose another address"
    } else if kind == ErrorKind::AlreadyExists {
        "move that file away"
    } else if kind == ErrorKind::InvalidFilename {
        "choose a shorter path"
    } else if kind == ErrorKind::AddrNotAvailable {
        "this machine does not have that address: correct the address or its DNS record, or listen \
         on 0.0.0.0"
    } else if kind == ErrorKind::PermissionDenied {
        "choose a port above 1023, or a socket path that this user may write"
    } else if kind == ErrorKind::NotFound {
        "create the socket's directory, or choose another address"
    } else {
        "choose another address"
    }
}

/// Marks the error of a failed host name lookup, for which the standard library has no `ErrorKind`.
#[derive(Debug)]
pub(crate) struct Unresolved(pub(crate) io::Error);

impl fmt::Display for Unresolved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Unresolved {}

/// Describes the owner and mode of a file that this process may not access.
fn whose(path: &Path) -> String {
    let known = path.ancestors().find_map(|place| Some((place, fs::metadata(place).ok()?)));
    let Some((place, found)) = known else {
        return String::from("check its permissions");
    };
    let (owner, mode, place) = (found.uid(), found.mode() & 0o7777, place.display());
    match rustix::process::geteuid().as_raw() {
        0 => {
            format!("{place} belongs to user {owner} and has mode {mode:o}: check its permissions")
        }
        user if user == owner => {
            format!("{place} has mode {mode:o}: give its owner access (`chmod -R u+rwX`)")
        }
        user => format!(
            "{place} belongs to user {owner} and has mode {mode:o}, and this process runs as user \
             {user}: start it as the owner, or give the whole data directory to this user \
             (`chown -R`)"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advise(attempt: &str, path: &str, number: i32) -> String {
        hint(attempt, Path::new(path), &io::Error::from_raw_os_error(number))
    }

    #[test]
    fn each_cause_has_its_own_remedy() {
        let (eacces, einval, emfile, enospc, eio) = (13, 22, 24, 28, 5);
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().to_string_lossy();
        let denied = advise("write to", &format!("{place}/nowhere/at all"), eacces);
        assert!(denied.starts_with(&*place) && denied.contains(" has mode "), "{denied}");
        if cfg!(target_os = "linux") {
            let folder = advise("sync", "/proc/self", einval);
            assert!(folder.contains("its file system (proc) cannot"), "{folder}");
        }
        assert!(advise("open", "/", emfile).contains("ulimit -n"));
        assert!(advise("write", "/", enospc).contains("free some space"));
        assert!(advise("write", "/", eio).contains("its disk"));
        for number in [eacces, einval, emfile, enospc, eio] {
            assert!(!advise("sync", "/", number).contains("replace"), "error {number}");
        }
    }
}

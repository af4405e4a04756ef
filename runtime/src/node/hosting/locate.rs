//! Finds a shared member by its directory, for a client that never hosts.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use ring_core::ConfigError;

use super::takeover::UNHOSTED_MAX;
use crate::data_dir::host_file::{HostFile, HostState};
use crate::data_dir::{self, LOCK, SOCKET};
use crate::error::open::OpenError;
use crate::net::unix;
use crate::options::address::UNIX;

/// A running shared member. Only for the command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Located {
    /// Where this machine reaches the member.
    pub address: String,
    /// The name of its cluster.
    pub cluster: String,
    /// The message for a member that does not answer. It names the host and its state.
    pub silence: String,
}

impl Located {
    /// Reads what the host of a directory has published. Returns `None` if no process hosts its
    /// member. It blocks for up to a second, in case a takeover is in progress.
    ///
    /// # Errors
    /// The directory is unreadable, no shared member has ever run in it, or its host cannot run
    /// the member.
    pub fn find(dir: &Path) -> Result<Option<Self>, OpenError> {
        let dir = dir.canonicalize().map_err(OpenError::directory(dir, "find"))?;
        let began = Instant::now();
        loop {
            let (is_locked, file) = (data_dir::is_locked(&dir)?, HostFile::read(&dir));
            let is_late = began.elapsed() >= UNHOSTED_MAX;
            let Some(file) = file else {
                let problem = format!("{} is not the directory of a shared member", dir.display());
                return Err(OpenError::Config(ConfigError { field: "data", problem }));
            };
            let is_up = file.state == HostState::Up && file.member.is_some();
            // A member whose LOCK was removed keeps running, so that it can be backed up.
            let is_locked = is_locked || (is_up && !dir.join(LOCK).exists());
            if is_late || (is_locked && is_up) {
                return Self::of(&dir, file, is_locked);
            }
            std::thread::sleep(INTERVAL);
        }
    }

    fn of(dir: &Path, file: HostFile, is_locked: bool) -> Result<Option<Self>, OpenError> {
        let socket = || format!("{UNIX}{}", dir.join(SOCKET).display());
        // The socket also works from another network. Any user could replace one in an open folder.
        let is_private = dir.metadata().is_ok_and(|dir| dir.mode() & 0o002 == 0);
        let has_socket = || is_private && unix::probe(&dir.join(SOCKET)).is_ok();
        let address = file.member.as_ref().and_then(|it| it.address.clone());
        let address = address.filter(|_| !has_socket()).unwrap_or_else(socket);
        let silence = file.explain_silence(&address, dir);
        match file.member {
            Some(member) if is_locked => {
                Ok(Some(Self { address, cluster: member.cluster, silence }))
            }
            _ if is_locked => Err(OpenError::Host { problem: silence }),
            // A host that has failed releases the lock until its next attempt, but may also have
            // exited.
            _ if file.state == HostState::Failed => {
                let problem =
                    format!("no process runs the member now; at the last attempt, {silence}");
                Err(OpenError::Host { problem })
            }
            _ => Ok(None),
        }
    }
}

const INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_that_has_failed_is_not_reported_as_missing() {
        let locate = |state| {
            let file = HostFile { state, problem: "no disk".into(), ..HostFile::default() };
            Located::of(Path::new("/data"), file, false)
        };
        let Err(OpenError::Host { problem }) = locate(HostState::Failed) else { panic!() };
        assert!(problem.ends_with("cannot run the member: no disk"), "{problem}");
        assert_eq!(locate(HostState::Up).unwrap(), None, "its process was killed");
    }
}

//! Finds a shared member by its directory, for a client that never hosts.

use std::path::Path;
use std::time::{Duration, Instant};

use ring_core::ConfigError;

use super::takeover::UNHOSTED_MAX;
use crate::data_dir::host_file::{HostFile, HostState};
use crate::data_dir::{self, SOCKET};
use crate::error::open::OpenError;
use crate::options::address::UNIX;

/// A running shared member. Only for the command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Located {
    /// Where this machine reaches the member.
    pub address: String,
    /// The name of its cluster.
    pub cluster: String,
}

impl Located {
    /// Reads what the host of a directory has published. Returns `None` if no process hosts its
    /// member. It blocks for up to a second, in case a takeover is in progress.
    ///
    /// # Errors
    /// The directory is unreadable, or no shared member has ever run in it.
    pub fn find(dir: &Path) -> Result<Option<Self>, OpenError> {
        let dir = dir.canonicalize().map_err(OpenError::directory(dir, "find"))?;
        let began = Instant::now();
        loop {
            let (is_locked, file) = (data_dir::is_locked(&dir)?, HostFile::read(&dir));
            let is_late = began.elapsed() >= UNHOSTED_MAX;
            match file {
                Some(HostFile { member: Some(member), state, .. })
                    if is_locked && (state == HostState::Up || is_late) =>
                {
                    let socket = || format!("{UNIX}{}", dir.join(SOCKET).display());
                    let address = member.address.unwrap_or_else(socket);
                    return Ok(Some(Self { address, cluster: member.cluster }));
                }
                Some(_) if is_late => return Ok(None),
                Some(_) => {}
                None => {
                    let problem =
                        format!("{} is not the directory of a shared member", dir.display());
                    return Err(OpenError::Config(ConfigError { field: "data", problem }));
                }
            }
            std::thread::sleep(INTERVAL);
        }
    }
}

const INTERVAL: Duration = Duration::from_millis(20);

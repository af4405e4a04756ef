//! The shared secret of a command: from `--secret-file`, or from the environment.

use std::env;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use libring::Secret;

use crate::exit::{Code, Stop, warn};
use crate::flags::Common;

/// The environment variable that holds the secret itself. No flag takes the secret directly,
/// because other users can read a command line.
pub(crate) const VARIABLE: &str = "RING_SECRET";
const FILE_VARIABLE: &str = "RING_SECRET_FILE";

/// Reads the secret from `--secret-file`. If neither that flag nor keys are given, falls back to
/// `RING_SECRET`.
pub(crate) fn read(common: &Common) -> Result<Option<Secret>, Stop> {
    match (&common.secret_file, env::var_os(VARIABLE)) {
        (Some(path), _) => from_file("--secret-file", path).map(Some),
        (None, Some(value)) if common.keys.is_none() => {
            Secret::new(value.as_bytes()).map(Some).map_err(|error| wrong(VARIABLE, &error.problem))
        }
        (None, _) => Ok(None),
    }
}

/// Like [`read`], but falls back to `RING_SECRET_FILE`, so that a client works in the environment
/// of a member.
pub(crate) fn read_for_client(common: &Common) -> Result<Option<Secret>, Stop> {
    let path = env::var_os(FILE_VARIABLE).filter(|path| !path.is_empty() && common.keys.is_none());
    match (read(common)?, path) {
        (None, Some(path)) => from_file(FILE_VARIABLE, Path::new(&path)).map(Some),
        (secret, _) => Ok(secret),
    }
}

/// Prints the warning about a client's secret, because the command hides a client's log output.
pub(crate) fn warn_if_odd(secret: &Secret) {
    if let Some(warning) = secret.warning() {
        warn(&format!("warning: {warning}"));
    }
}

fn from_file(setting: &str, path: &Path) -> Result<Secret, Stop> {
    Secret::read(path)
        .map_err(|error| Stop::new(Code::Usage, format!("{setting} {}", error.problem)))
}

fn wrong(source: &str, problem: &str) -> Stop {
    Stop::new(Code::Usage, format!("{source}: {problem}"))
}

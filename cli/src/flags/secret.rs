//! The shared secret of a command: from `--secret-file`, or from the environment.

use std::env;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use libring::Secret;

use crate::exit::{Code, Stop};
use crate::flags::Common;

/// The environment variable that holds the secret itself. No flag takes the secret directly,
/// because other users can read a command line.
pub(crate) const VARIABLE: &str = "RING_SECRET";

/// Reads the secret from `--secret-file`. If neither that flag nor keys are given, falls back to
/// `RING_SECRET`.
pub(crate) fn read(common: &Common) -> Result<Option<Secret>, Stop> {
    let (source, secret) = match (&common.secret_file, env::var_os(VARIABLE)) {
        (Some(path), _) => {
            let source = format!("--secret-file {}", path.display());
            let bytes = read_file(path).map_err(|e| wrong(&source, &e.to_string()))?;
            (source, Secret::new(bytes))
        }
        (None, Some(value)) if common.keys.is_none() => {
            (String::from(VARIABLE), Secret::new(value.as_bytes()))
        }
        (None, _) => return Ok(None),
    };
    secret.map(Some).map_err(|error| wrong(&source, &error.problem))
}

/// Reads a file, but stops once it is too long for a secret: the path may name an endless device.
fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(ring_core::ids::len_u64(2 * Secret::BYTES_MAX))
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn wrong(source: &str, problem: &str) -> Stop {
    Stop::new(Code::Usage, format!("{source}: {problem}"))
}

//! The shared secret of a command, and the one that it also accepts: from a URL, from files, or
//! from the environment.

use std::env;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use libring::Secret;

use crate::exit::{Code, Stop, warn};
use crate::flags::{Common, parse_switch};

/// The environment variable that holds the secret itself. No flag takes the secret directly,
/// because other users can read a command line.
pub(crate) const VARIABLE: &str = "RING_SECRET";
const FILE_VARIABLE: &str = "RING_SECRET_FILE";
/// The same two variables for the accepted secret.
pub(crate) const ACCEPT_VARIABLE: &str = "RING_ACCEPT_SECRET";
const ACCEPT_FILE_VARIABLE: &str = "RING_ACCEPT_SECRET_FILE";

/// Reads the main secret, together with the accepted one.
pub(crate) fn read(common: &Common) -> Result<Option<Secret>, Stop> {
    with_accepted(common, read_main(common)?, None)
}

/// Reads the secret from the URL or from `--secret-file`. If neither these nor keys are given,
/// falls back to `RING_SECRET`.
pub(crate) fn read_main(common: &Common) -> Result<Option<Secret>, Stop> {
    if let Some(url) = common.url.as_ref().filter(|url| url.get("secret").is_some()) {
        return url.secret().map_err(|error| wrong("URL", &error.to_string()));
    }
    match (&common.secret_file, read_variable(VARIABLE)) {
        (Some(path), _) => from_file("--secret-file", path).map(Some),
        (None, Some(value)) if common.keys.is_none() => {
            Secret::new(value.as_bytes()).map(Some).map_err(|error| wrong(VARIABLE, &error.problem))
        }
        (None, _) => Ok(None),
    }
}

/// Like [`read`], but falls back to the variables that name files, so that a client works in the
/// environment of a member.
pub(crate) fn read_for_client(common: &Common) -> Result<Option<Secret>, Stop> {
    let path = |name: &str| variable(common, name).map(PathBuf::from);
    let main = match (read_main(common)?, path(FILE_VARIABLE)) {
        (None, Some(path)) => Some(from_file(FILE_VARIABLE, &path)?),
        (main, _) => main,
    };
    with_accepted(common, main, path(ACCEPT_FILE_VARIABLE))
}

/// Adds the accepted secret: from its flag, from its variable, or else from the file `fallback`.
pub(crate) fn with_accepted(
    common: &Common,
    main: Option<Secret>,
    fallback: Option<PathBuf>,
) -> Result<Option<Secret>, Stop> {
    if common.url.as_ref().is_some_and(|url| url.get("accept_secret").is_some()) {
        return Ok(main);
    }
    let value = variable(common, ACCEPT_VARIABLE);
    let (source, accepted) = match (&common.accept_secret_file, value, fallback) {
        (Some(path), _, _) => ("--accept-secret-file", Secret::read(path)),
        (None, Some(value), _) => (ACCEPT_VARIABLE, Secret::new(value.as_bytes())),
        (None, None, Some(path)) => (ACCEPT_FILE_VARIABLE, Secret::read(path)),
        (None, None, None) => return Ok(main),
    };
    let Some(main) = main else {
        return Err(wrong(source, "needs a main secret: give --secret-file, or set RING_SECRET"));
    };
    Ok(Some(main.accepting(accepted.map_err(|error| wrong(source, &error.problem))?)))
}

/// Prints the warnings about a client's secret, because the command hides a client's log output.
pub(crate) fn warn_if_odd(secret: &Secret) {
    for problem in secret.problems() {
        warn(&format!("warning: {problem}"));
    }
}

/// Whether a client may accept a weak secret, as the members of its URL or environment do.
pub(crate) fn allows_weak(common: &Common) -> bool {
    let value = read_variable("RING_INSECURE");
    common.url.as_ref().is_some_and(|url| url.is_on("insecure"))
        || value.is_some_and(|value| parse_switch(&value.to_string_lossy()) == Ok(true))
}

/// The value of a variable, unless it is empty or keys override it.
fn variable(common: &Common, name: &str) -> Option<OsString> {
    read_variable(name).filter(|value| !value.is_empty() && common.keys.is_none())
}

fn from_file(setting: &str, path: &Path) -> Result<Secret, Stop> {
    Secret::read(path)
        .map_err(|error| Stop::new(Code::Usage, format!("{setting} {}", error.problem)))
}

fn wrong(source: &str, problem: &str) -> Stop {
    Stop::new(Code::Usage, format!("{source}: {problem}"))
}

/// A variable's value. The unit tests must not see the secret of the user who runs them.
fn read_variable(name: &str) -> Option<OsString> {
    env::var_os(name).filter(|_| !cfg!(test))
}

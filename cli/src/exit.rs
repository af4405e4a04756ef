//! Errors and exit codes.

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use libring::diagnostics::Diagnostics;
use libring::errors::SemaphoreError;
use libring::{Error, ErrorKind, Halt, OpenError};
use ring_cli_bulk::escape::{escape, escape_lines, json_text};
use serde_json::{Map, Value};
use tracing::Level;

use crate::date::format_date;
use crate::outlet::Outlet;

/// Why a command ends early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The reader closed stdout. There is nothing left to do, and this is not an error.
    Unread,
    /// A failure that has already been printed.
    Silent(Code),
    /// An error with a message for the user.
    Error {
        code: Code,
        /// One line with the cause, location and remedy.
        line: String,
    },
}

/// Exit codes. The crate's documentation has the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    /// A negative result, such as a missing key.
    No,
    /// Invalid usage or configuration.
    Usage,
    /// No cluster was found, or the call timed out without effect.
    Unreachable,
    /// A write may or may not have happened.
    Unknown,
    /// The cluster refused the call.
    Refused,
    /// A member cannot start or has halted.
    Member,
    /// A file or stream of the command itself failed.
    Io,
    /// The client's certificate does not allow the call.
    Denied,
    /// The awaited job is dead.
    JobDead,
    /// The awaited job was cancelled.
    JobCancelled,
    /// A lock was lost, and the child command that depended on the lock was stopped.
    Lost,
    /// A signal has cancelled a long call.
    Cancelled,
    /// The exit code of the child command that ran while a lock was held, or the value of
    /// `--conflict-exit-code`.
    Ended(u8),
}

impl Stop {
    /// Creates an error. The lines of a multi-line `text` are joined into one.
    pub(crate) fn new(code: Code, text: impl AsRef<str>) -> Self {
        let lines: Vec<&str> =
            text.as_ref().lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        Self::Error { code, line: escape(&lines.join("; ")) }
    }

    /// The error for a refused or failed call. `what` names the call.
    pub(crate) fn call(what: &str, error: &Error) -> Self {
        let shown = &what[..what.floor_char_boundary(CALL_BYTES_MAX)];
        let more = if shown.len() < what.len() { "…" } else { "" };
        Self::new(Self::code_of(error), format!("{shown}{more}: {}", explain(error)))
    }

    /// The exit code of a refused or failed call.
    pub(crate) fn code_of(error: &Error) -> Code {
        match (error.kind(), error) {
            (ErrorKind::OutcomeUnknown, _) => Code::Unknown,
            (ErrorKind::Denied, _) => Code::Denied,
            (_, Error::Semaphore(SemaphoreError::Lost)) => Code::Refused,
            (_, Error::Conflict(_))
            | (
                ErrorKind::Taken
                | ErrorKind::NotFound
                | ErrorKind::NotHeld
                | ErrorKind::Fenced
                | ErrorKind::NoTopic
                | ErrorKind::NoProc
                | ErrorKind::Deleted,
                _,
            ) => Code::No,
            (
                ErrorKind::Timeout
                | ErrorKind::Locked
                | ErrorKind::Interrupted
                | ErrorKind::Cancelled
                | ErrorKind::Closed,
                _,
            ) => Code::Unreachable,
            _ => Code::Refused,
        }
    }

    /// The error for a node that could not be opened. `what` names the node.
    pub(crate) fn open(what: &str, error: &OpenError) -> Self {
        let code = if matches!(error, OpenError::Config(_) | OpenError::NotLoopback { .. }) {
            Code::Usage
        } else if matches!(error, OpenError::Unreachable { .. }) {
            Code::Unreachable
        } else if let OpenError::Halted(halt) = error {
            Code::of_halt(halt)
        } else {
            Code::Member
        };
        Self::new(code, format!("{what}: {error}"))
    }

    /// The error for a failed operation on one of the command's own files.
    pub(crate) fn io(what: impl AsRef<str>, error: &io::Error) -> Self {
        Self::new(Code::Io, format!("{}: {error}", what.as_ref()))
    }

    /// Prints the error on stderr and returns the exit code.
    pub(crate) fn report(self) -> ExitCode {
        match self {
            Self::Unread => ExitCode::SUCCESS,
            Self::Silent(code) => code.into(),
            Self::Error { code, line } => {
                print_at(Level::ERROR, &line);
                code.into()
            }
        }
    }
}

impl Code {
    /// No restart with the same flags helps a member that would serve a second cluster.
    pub(crate) fn of_halt(halt: &Halt) -> Self {
        if matches!(halt, Halt::OtherCluster { .. }) { Self::Usage } else { Self::Member }
    }
}

impl From<Code> for ExitCode {
    fn from(code: Code) -> Self {
        Self::from(match code {
            Code::No => 1,
            Code::Usage => 2,
            Code::Unreachable => 3,
            Code::Unknown => 4,
            Code::Refused => 5,
            Code::Member => 6,
            Code::Io => 7,
            Code::Denied => 8,
            Code::JobDead => 9,
            Code::JobCancelled => 10,
            Code::Lost => 125,
            Code::Cancelled => 130,
            Code::Ended(code) => code,
        })
    }
}

/// Prints one line on stderr, without panicking if stderr is closed.
pub(crate) fn warn(line: &str) {
    print_at(Level::WARN, line);
}

fn print_at(level: Level, line: &str) {
    let line = &without_secrets(line);
    aside(&match is_json() {
        true => json_line(level, line, Map::new()),
        false => format!("ring: {}", escape(line)),
    });
}

/// Masks each URL with a secret. A message quotes one that was given to a flag that takes no URL.
fn without_secrets(line: &str) -> String {
    let mask = |word: &str| {
        let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
        // Advice shows the syntax with this placeholder.
        let is_syntax = rest.starts_with(":SECRET@") || rest.starts_with(":SECRET&");
        let has_secret = rest.starts_with(':') || rest.contains('@') || rest.contains("secret=");
        if is_syntax || !has_secret {
            return word.to_owned();
        }
        let closing = &rest[rest.trim_end_matches(['"', '\'', ':', ' ']).len()..];
        format!("{scheme}://**{closing}")
    };
    line.split_inclusive(' ').map(mask).collect()
}

/// The maximum length, in bytes, of a call's description in an error message. The description
/// includes names and keys.
const CALL_BYTES_MAX: usize = 400;

/// Writes one line of commentary to stderr, ignoring errors.
pub(crate) fn aside(text: &str) {
    STDERR.send(format!("{}\n", escape_lines(text)).as_bytes());
}

/// Gives the queued output some time before the process exits.
pub(crate) fn drain_output() {
    for outlet in [&STDOUT, &STDERR] {
        outlet.drain(Duration::from_secs(2));
    }
}

/// A member's events. The results of calls do not pass here, because they must never be dropped.
pub(crate) static STDOUT: Outlet = Outlet::new(
    |line| drop(io::stdout().write_all(line)),
    |count| warn(&format!("stdout was not read in time; lines dropped: {count}")),
);
/// Log output, warnings and errors.
pub(crate) static STDERR: Outlet = Outlet::new(
    |line| drop(io::stderr().write_all(line)),
    |count| warn(&format!("stderr was not read in time; lines dropped: {count}")),
);

/// Whether this process writes JSON lines to stderr.
pub(crate) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Formats a JSON line with the current time, the level, the message and `fields`.
pub(crate) fn json_line(level: Level, message: &str, mut fields: Map<String, Value>) -> String {
    fields.insert("time".into(), format_date(SystemTime::now(), 6).into());
    fields.insert("level".into(), level.as_str().into());
    fields.insert("message".into(), message.into());
    json_text(&fields.into())
}

pub(crate) static IS_JSON: AtomicBool = AtomicBool::new(false);

/// The message for an error, followed by its cause if the diagnostics in `CLIENT` provide one.
pub(crate) fn explain(error: &Error) -> String {
    CLIENT.get().map_or_else(|| error.to_string(), |client| client.explain(error))
}

/// Whether a read that has failed with this error may succeed later.
pub(crate) fn is_transient(error: &Error) -> bool {
    CLIENT.get().is_some_and(|client| client.is_transient(error))
}

/// The diagnostics of the command's client, once it is connected. A command has at most one client.
pub(crate) static CLIENT: OnceLock<Diagnostics> = OnceLock::new();

#[cfg(test)]
mod tests {
    use libring::Failure;

    use super::*;

    #[test]
    fn an_error_is_one_line() {
        let stop = Stop::new(Code::No, "first\n\n   second  \n");
        assert!(matches!(&stop, Stop::Error { line, .. } if line == "first; second"), "{stop:?}");
    }

    #[test]
    fn an_error_has_no_terminal_control_characters() {
        let stop = Stop::new(Code::No, "\u{1b}[2J\r\u{202e}");
        let expected = r"\u{1b}[2J\u{d}\u{202e}";
        assert!(matches!(&stop, Stop::Error { line, .. } if line == expected), "{stop:?}");
    }

    #[test]
    fn a_quoted_url_loses_its_secret() {
        for (line, expected) in [
            ("argument 'libring://:hidden@/r?a=b' found", "argument 'libring://**' found"),
            ("\"libring://a:1?secret=hidden\": no port", "\"libring://**\": no port"),
            (
                "write libring://:SECRET@; see http://a:1",
                "write libring://:SECRET@; see http://a:1",
            ),
        ] {
            assert_eq!(without_secrets(line), expected);
        }
    }

    #[test]
    fn an_unknown_outcome_differs_from_a_call_without_effect() {
        let code = |failure| match Stop::call("put", &Error::Failed(failure)) {
            Stop::Error { code, .. } => code,
            other @ (Stop::Unread | Stop::Silent(_)) => panic!("{other:?}"),
        };
        assert_eq!(code(Failure::OutcomeUnknown), Code::Unknown);
        assert_eq!(code(Failure::Closed { maybe: true }), Code::Unknown);
        assert_eq!(code(Failure::Closed { maybe: false }), Code::Unreachable);
        assert_eq!(code(Failure::Deadline), Code::Unreachable);
    }
}

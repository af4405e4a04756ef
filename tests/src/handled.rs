//! The *record*: a file in which the program `handler` notes each request. Tests parse it.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libring::{Incoming, Timers};

/// The environment variable that holds the path of the record.
pub const RECORD: &str = "RING_TESTS_HANDLED";

/// The route of recorded requests. Their body is a token that identifies the request.
pub const WORK: &str = "work";

/// The route of requests whose stream [`STREAM`] is echoed.
pub const ECHO: &str = "echo";

/// The name of the stream of an [`ECHO`] request.
pub const STREAM: &str = "s";

/// The time that a handler takes per request.
pub const TAKES: Duration = Duration::from_millis(200);

/// Timers for members and clients. A silent connection is dropped after four maximum election
/// timeouts (2 s).
#[must_use]
pub fn timers() -> Timers {
    Timers {
        election_min: Duration::from_millis(250),
        election_max: Duration::from_millis(500),
        heartbeat: Duration::from_millis(60),
        ..Timers::default()
    }
}

/// The record file, opened by one process of one member. Its contents survive a crash of the
/// process, but not of the machine.
#[derive(Debug)]
pub struct Record {
    file: File,
    member: String,
}

/// The outcome of a request at one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handled {
    /// The member's name.
    pub member: String,
    /// The request's id.
    pub id: String,
    /// The number of times that the request had been sent.
    pub attempt: u32,
    /// Whether the handler finished.
    pub is_done: bool,
}

/// All handled requests by token, in the order in which their handlers started.
pub type ByToken = BTreeMap<String, Vec<Handled>>;

impl Record {
    /// Opens the record for one member. All members write to the same file.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(path: &Path, member: &str) -> std::io::Result<Self> {
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        Ok(Self { file, member: member.to_owned() })
    }

    /// Records that a handler has started.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn begins(&self, incoming: &Incoming) -> std::io::Result<()> {
        self.line(BEGINS, incoming)
    }

    /// Records that a handler has finished its work.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn ends(&self, incoming: &Incoming) -> std::io::Result<()> {
        self.line(ENDS, incoming)
    }

    fn line(&self, what: &str, incoming: &Incoming) -> std::io::Result<()> {
        let token = String::from_utf8_lossy(incoming.body());
        let (id, attempt) = (incoming.id(), incoming.attempt());
        let line = format!("{what} {} {token} {id} {attempt}\n", self.member);
        // One system call: lines of several processes do not mix.
        (&self.file).write_all(line.as_bytes())
    }
}

/// Reads the records of all members.
///
/// # Panics
/// When the file cannot be read, or a line was not written by [`Record`].
#[must_use]
pub fn read(path: &PathBuf) -> ByToken {
    let text = fs::read_to_string(path).expect("a member created the record file");
    let mut found = ByToken::new();
    // A reader can see part of a line while another process appends it.
    for line in text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
        let words: Vec<&str> = line.split(' ').collect();
        let [what, member, token, id, attempt] = words[..] else { panic!("{line}") };
        let attempt = attempt.parse().expect("a number");
        let all = found.entry(token.to_owned()).or_default();
        match what {
            BEGINS => all.push(Handled {
                member: member.to_owned(),
                id: id.to_owned(),
                attempt,
                is_done: false,
            }),
            ENDS => {
                let mut begun = all.iter_mut();
                let begun = begun.find(|one| one.member == member && one.attempt == attempt);
                begun.unwrap_or_else(|| panic!("{line}: never begun")).is_done = true;
            }
            _ => panic!("{line}"),
        }
    }
    found
}

const BEGINS: &str = "begins";
const ENDS: &str = "ends";

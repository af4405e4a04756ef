//! The command line.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::Checked;

pub(crate) struct Settings {
    /// The command that runs the members. The C library for the shared members lies beside it.
    pub(crate) ring: PathBuf,
    /// A Python that has Celery and the package.
    pub(crate) python: PathBuf,
    pub(crate) seed: u64,
    /// The time after which no new fault begins, once every kind has occurred. With zero, there are
    /// no faults.
    pub(crate) duration: Duration,
    /// The size of the values that are loaded, before replication and compression.
    pub(crate) megabytes: u32,
    /// Whether to revert an acknowledged write, which the final check must detect.
    pub(crate) loses_write: bool,
}

impl Settings {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Checked<Self> {
        let (mut ring, mut loses_write) = (PathBuf::new(), false);
        let mut python = None;
        let (mut seed, mut minutes, mut megabytes) = (1, 60_u32, 2000);
        while let Some(flag) = words.next() {
            match flag.as_str() {
                "--ring" => ring = value(&flag, words.next())?,
                "--python" => python = Some(value(&flag, words.next())?),
                "--seed" => seed = value(&flag, words.next())?,
                "--minutes" => minutes = value(&flag, words.next())?,
                "--megabytes" => megabytes = value(&flag, words.next())?,
                "--lose-write" => loses_write = true,
                _ => return Err(format!("unknown flag {flag}\n{USAGE}")),
            }
        }
        if !ring.is_file() {
            return Err(format!("--ring must be the path of the command `ring`\n{USAGE}"));
        }
        if !ring.with_file_name("libring.so").is_file() {
            return Err(format!("the library libring.so must be beside {}", ring.display()));
        }
        // With less data, the members may have no table in which to flip a bit.
        if !(100..=1_000_000).contains(&megabytes) {
            return Err(String::from("--megabytes must be between 100 and 1000000"));
        }
        let python = python.ok_or_else(|| format!("--python is missing\n{USAGE}"))?;
        let duration = Duration::from_secs(60) * minutes;
        Ok(Self { ring, python, seed, duration, megabytes, loses_write })
    }
}

impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let minutes = self.duration.as_secs() / 60;
        write!(f, "seed {}, {minutes} min, {} MB", self.seed, self.megabytes)
    }
}

fn value<T: std::str::FromStr>(flag: &str, word: Option<String>) -> Checked<T> {
    let value = word.and_then(|word| word.parse().ok());
    value.ok_or_else(|| format!("{flag} lacks a valid value\n{USAGE}"))
}

const USAGE: &str =
    "usage: soak --ring PATH --python PATH [--seed N] [--minutes N] [--megabytes N] [--lose-write]";

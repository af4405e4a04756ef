//! The options of a write, which `ring kv`, `ring topic` and `ring txn` share.

use std::ffi::OsString;
use std::time::{Duration, SystemTime};

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use libring::units::parse_size;
use libring::{CommitOptions, Expiry, Headers, Refused};

use crate::flags::time::{parse_date, parse_ttl, parse_wait};

/// The expiry of the keys that a write sets.
#[derive(Debug, Args)]
pub(crate) struct TtlFlags {
    /// Remove the key after this time, unless it is written again
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// Remove the key at a date with a time zone, like 2030-01-31T08:00:00Z
    #[arg(long, value_name = "DATE", value_parser = parse_date, conflicts_with = "ttl")]
    expires_at: Option<SystemTime>,
    /// Keep the expiry that the key has
    #[arg(long, conflicts_with_all = ["ttl", "expires_at"])]
    keep_ttl: bool,
    #[command(flatten)]
    budget: BudgetFlag,
}

/// The expiry of a key that an increment creates.
#[derive(Debug, Args)]
pub(crate) struct CounterFlags {
    /// Remove a new key after this time. An existing key keeps its expiry
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// Remove a new key at a date with a time zone, like 2030-01-31T08:00:00Z
    #[arg(long, value_name = "DATE", value_parser = parse_date, conflicts_with = "ttl")]
    expires_at: Option<SystemTime>,
    #[command(flatten)]
    budget: BudgetFlag,
}

/// The new expiry of a key whose value stays.
#[derive(Debug, Args)]
pub(crate) struct ExpireFlags {
    /// Remove the key after this time from now
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    ttl: Option<Duration>,
    /// Remove the key at a date with a time zone, like 2030-01-31T08:00:00Z
    #[arg(long, value_name = "DATE", value_parser = parse_date, conflicts_with = "ttl")]
    expires_at: Option<SystemTime>,
    #[command(flatten)]
    budget: BudgetFlag,
}

#[derive(Debug, Args)]
struct BudgetFlag {
    /// With --ttl or --expires-at: make the key evictable, and evict the partition's oldest
    /// evictable keys beyond this size, like 256MiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    max_bytes: Option<u64>,
}

/// The headers and the due time of records.
#[derive(Debug, Args)]
pub(crate) struct RecordFlags {
    /// A header of each record; may be given several times
    #[arg(long, value_name = "NAME=VALUE")]
    #[arg(value_parser = OsStringValueParser::new().try_map(parse_header))]
    header: Vec<(String, Vec<u8>)>,
    /// Schedule the records: append them after this time
    #[arg(long, value_name = "TIME", value_parser = parse_wait)]
    delay: Option<Duration>,
    /// Schedule the records for a date with a time zone, like 2030-01-31T08:00:00Z
    #[arg(long, value_name = "DATE", value_parser = parse_date, conflicts_with = "delay")]
    at: Option<SystemTime>,
}

impl TtlFlags {
    pub(crate) fn expiry(&self) -> Result<Expiry, &'static str> {
        let timed = timed_expiry(self.ttl, self.expires_at);
        self.budget.apply(if self.keep_ttl { Expiry::Keep } else { timed })
    }
}

impl CounterFlags {
    pub(crate) fn expiry(&self) -> Result<Expiry, &'static str> {
        self.budget.apply(timed_expiry(self.ttl, self.expires_at))
    }
}

impl ExpireFlags {
    pub(crate) fn expiry(&self) -> Result<Expiry, &'static str> {
        let timed = timed_expiry(self.ttl, self.expires_at);
        if timed == Expiry::Never {
            return Err("expire needs --ttl or --expires-at: to remove an expiry, use `persist`");
        }
        self.budget.apply(timed)
    }
}

impl BudgetFlag {
    fn apply(&self, expiry: Expiry) -> Result<Expiry, &'static str> {
        let Some(max_bytes) = self.max_bytes else { return Ok(expiry) };
        if !matches!(expiry, Expiry::After(_) | Expiry::At(_)) {
            return Err("--max-bytes needs --ttl or --expires-at: other keys are never evicted");
        }
        Ok(expiry.evictable(max_bytes))
    }
}

/// The expiry that `--ttl` or `--expires-at` sets.
fn timed_expiry(ttl: Option<Duration>, at: Option<SystemTime>) -> Expiry {
    ttl.map(Expiry::After).or(at.map(libring::expires_at)).unwrap_or(Expiry::Never)
}

impl RecordFlags {
    pub(crate) fn headers(&self) -> Result<Headers, Refused> {
        Headers::new(self.header.iter().map(|(name, value)| (name, value)))
    }

    pub(crate) fn options(&self) -> Result<CommitOptions, Refused> {
        let options = CommitOptions::new().headers(self.headers()?);
        Ok(match (self.delay, self.at) {
            (Some(delay), _) => options.delay(delay),
            (None, Some(at)) => options.at(at),
            (None, None) => options,
        })
    }
}

/// Parses `NAME=VALUE`. The value may be any bytes.
fn parse_header(text: OsString) -> Result<(String, Vec<u8>), &'static str> {
    let bytes = text.into_encoded_bytes();
    let at = bytes.iter().position(|&byte| byte == b'=').ok_or("expected NAME=VALUE")?;
    let name = str::from_utf8(&bytes[..at]).map_err(|_| "the name is not UTF-8")?;
    Ok((name.into(), bytes[at + 1..].into()))
}

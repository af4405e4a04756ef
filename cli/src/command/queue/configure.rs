//! `ring queue configure`. The library checks the ranges.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use libring::diagnostics::Backoff;
use libring::{KeySettings, Node, QueueSettings, Rate};

use super::{Name, bytes_of};
use crate::command::topic::options::parse_backoff;
use crate::exit::Stop;
use crate::flags::time::{parse_age, parse_duration};

/// The queue or the key keeps each option that is not given.
#[derive(Debug, Args)]
pub(super) struct Configure {
    #[command(flatten)]
    name: Name,
    /// Set --concurrency and --rate for this key, until `ring queue reset`
    #[arg(long, conflicts_with = "QueueFlags")]
    key: Option<OsString>,
    /// Maximum number of running jobs of the key
    #[arg(long, value_name = "N", requires = "key", conflicts_with = "QueueFlags")]
    concurrency: Option<u32>,
    /// Limit on the starts of the queue or the key, like 5/s, 100/10m, 5/s,burst=20 or none
    /// [new queue: none]
    #[arg(long, value_parser = parse_rate)]
    rate: Option<Limit<Rate>>,
    #[command(flatten)]
    flags: QueueFlags,
}

/// The options that one key cannot override.
#[derive(Debug, Args)]
struct QueueFlags {
    /// Number of failed attempts after which a job is dead, or "unlimited" [new queue: 10]
    #[arg(long, value_name = "N", value_parser = parse_attempts)]
    attempts: Option<Limit<u32>>,
    /// Delay after a failed attempt, which doubles from MIN to MAX. Give a single duration for a
    /// constant delay, or "none" [new queue: 1s..10m]
    #[arg(long, value_name = "MIN..MAX", value_parser = parse_backoff)]
    backoff: Option<Backoff>,
    /// Largest fraction, from 0 to 1, by which a backoff is shortened [new queue: 0.2]
    #[arg(long, value_name = "FRACTION", value_parser = parse_fraction)]
    jitter: Option<f64>,
    /// Time after which the attempt of a silent worker fails [new queue: 10s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    stall_timeout: Option<Duration>,
    /// Maximum number of running jobs over all workers [new queue: 10000]
    #[arg(long, value_name = "N")]
    max_running: Option<u32>,
    /// Maximum number of running jobs of each key; with 1, they run in order [new queue: 1]
    #[arg(long, value_name = "N")]
    per_key_concurrency: Option<u32>,
    /// Limit on the starts of each key, written as for --rate [new queue: none]
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    per_key_rate: Option<Limit<Rate>>,
    /// How long a dead job is kept [new queue: 30d]
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    keep_dead: Option<Duration>,
    /// How long a completed job is kept [new queue: 0s]
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    keep_completed: Option<Duration>,
}

/// A limit; `None` removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limit<T>(Option<T>);

impl Configure {
    pub(super) async fn run(&self, node: &Node) -> Result<(), Stop> {
        let queue = self.name.handle(node);
        match &self.key {
            Some(key) => {
                queue.key(bytes_of(key)).configure(key_settings(self.concurrency, self.rate)).await
            }
            None => queue.configure(self.settings()).await,
        }
        .map_err(self.name.failed("configuration of"))
    }

    fn settings(&self) -> QueueSettings {
        let flags = &self.flags;
        let mut all = flags.jitter.into_iter().fold(QueueSettings::new(), QueueSettings::jitter);
        all.attempts = flags.attempts.map(|limit| limit.0);
        all.backoff = flags.backoff.map(|it| [it.min, it.max].map(Duration::from_nanos).into());
        all.stall_timeout = flags.stall_timeout;
        all.max_running = flags.max_running;
        all.rate = self.rate.map(|limit| limit.0);
        all.per_key = key_settings(flags.per_key_concurrency, flags.per_key_rate);
        all.keep_dead = flags.keep_dead;
        all.keep_completed = flags.keep_completed;
        all
    }
}

fn key_settings(concurrency: Option<u32>, rate: Option<Limit<Rate>>) -> KeySettings {
    let mut settings = KeySettings::new();
    (settings.concurrency, settings.rate) = (concurrency, rate.map(|limit| limit.0));
    settings
}

fn parse_fraction(text: &str) -> Result<f64, &'static str> {
    text.parse().map_err(|_| "expected a fraction from 0 to 1, like 0.2 for 20%")
}

fn parse_attempts(text: &str) -> Result<Limit<u32>, &'static str> {
    if text == "unlimited" {
        return Ok(Limit(None));
    }
    text.parse().map(|count| Limit(Some(count))).map_err(|_| "expected a number, or unlimited")
}

/// Parses `LIMIT/PERIOD[,burst=N]` or `none`. A period of one unit may omit its number.
fn parse_rate(text: &str) -> Result<Limit<Rate>, &'static str> {
    const SYNTAX: &str = "not a rate like 5/s, 100/10m, 5/s,burst=20 or none";
    if text == "none" {
        return Ok(Limit(None));
    }
    let number = |text: &str| text.trim().parse().map_err(|_| SYNTAX);
    let (rate, burst) = match text.split_once(',').map(|(rate, rest)| (rate, rest.split_once('=')))
    {
        None => (text, None),
        Some((rate, Some((name, burst)))) if name.trim() == "burst" => (rate, Some(burst)),
        Some(_) => return Err(SYNTAX),
    };
    let (limit, per) = rate.split_once('/').ok_or(SYNTAX)?;
    let one = if per.trim_start().starts_with(char::is_alphabetic) { "1" } else { "" };
    let rate = Rate::new(number(limit)?, parse_age(&format!("{one}{per}")).map_err(|_| SYNTAX)?);
    Ok(Limit(Some(burst.map(number).transpose()?.map_or(rate, |burst| rate.burst(burst)))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::queue::show;

    #[test]
    fn a_printed_rate_can_be_read() {
        for text in ["5/s", "100/10m", "5/s,burst=20", "3/1500ms", "1/d", "none"] {
            assert_eq!(show::rate(parse_rate(text).expect(text).0), text);
        }
        assert_eq!(parse_rate("5/1s"), Ok(Limit(Some(Rate::new(5, Duration::from_secs(1))))));
        for (text, short) in [
            ("100/min", "100/m"),
            ("10 / hour", "10/h"),
            ("1/2 days", "1/2d"),
            ("5/sec, burst = 20", "5/s,burst=20"),
        ] {
            assert_eq!(show::rate(parse_rate(text).expect(text).0), short);
        }
        for text in ["", "5", "5/", "5/10", "/s", "-1/s", "0.5/s", "5/week", "5/s,burst=", "5/s,2"]
        {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }
}

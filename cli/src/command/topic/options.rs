//! The flags that set the options of a proc.

use clap::{Args, ValueEnum};
use libring::diagnostics::Backoff;
use libring::raw::GivenOptions;
use libring::{Error, Offset, OnMaxReclaims, Topic};
use ring_core::time::nanos;

use crate::exit;
use crate::flags::time::parse_duration;

/// An existing proc keeps each option that is not given.
#[derive(Debug, Args)]
pub(super) struct ProcFlags {
    /// Start position of a new proc: > for the first record (the default), $> for the next one, or
    /// after MS-SEQ, MS or :SEQ
    #[arg(long)]
    offset: Option<Offset>,
    /// Time after which an unacknowledged claim fails, or "never" [new proc: 10s]
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    reclaim_timeout: Option<Timeout>,
    /// Number of consecutive failed claims after which --on-max-reclaims or --dead-letter applies
    /// [new proc: 10]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    max_reclaims: Option<u32>,
    /// Action after --max-reclaims failed claims [new proc: disable; if shared, a move to the
    /// topic TOPIC-dead]
    #[arg(long, value_name = "ACTION", value_enum)]
    on_max_reclaims: Option<Then>,
    /// Move the failing record to this topic instead
    #[arg(long, value_name = "TOPIC", conflicts_with = "on_max_reclaims")]
    dead_letter: Option<String>,
    /// Deliver different records to many workers at once, in any order. This is fixed when the proc
    /// is created
    #[arg(long)]
    pub(super) shared: bool,
    /// Maximum number of records in the open claims of a shared proc [new proc: 10000]
    #[arg(long, value_name = "N")]
    max_pending: Option<u32>,
    /// Delay after a failure, which doubles from MIN to MAX. Give a single duration for a constant
    /// delay, or "none" [new proc: none; if shared, 1s..10m]
    #[arg(long, value_name = "MIN..MAX", value_parser = parse_backoff)]
    backoff: Option<Backoff>,
}

/// A timeout in nanoseconds; `None` means never.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeout(pub(crate) Option<u64>);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Then {
    Disable,
    Continue,
}

impl ProcFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.given().is_empty()
    }

    /// Creates the proc. If the proc already exists, applies the given options to it.
    pub(super) async fn apply(&self, topic: &Topic, name: &str) -> Result<(), Error> {
        let given = self.given();
        let found = topic.proc_with(name, given.clone().into()).apply_options().await?;
        if let Some(offset) = found.and_then(|found| given.ignored_offset(&found.info)) {
            exit::warn(&libring::raw::explain_ignored_offset(name, offset));
        }
        Ok(())
    }

    fn given(&self) -> GivenOptions {
        let then = self.on_max_reclaims.map(|then| match then {
            Then::Disable => OnMaxReclaims::Disable,
            Then::Continue => OnMaxReclaims::Continue,
        });
        let dead_letter = self.dead_letter.clone().map(|to| OnMaxReclaims::DeadLetter(to.into()));
        GivenOptions {
            offset: self.offset,
            max_reclaims: self.max_reclaims,
            reclaim_timeout: self.reclaim_timeout.map(|timeout| timeout.0),
            on_max_reclaims: then.or(dead_letter),
            shared: self.shared.then_some(true),
            max_pending: self.max_pending,
            backoff: self.backoff,
        }
    }
}

pub(crate) fn parse_timeout(text: &str) -> Result<Timeout, String> {
    Ok(Timeout(if text == "never" { None } else { Some(nanos(parse_duration(text)?)) }))
}

/// Parses `MIN..MAX`, a single duration (a constant delay), or `none`.
pub(crate) fn parse_backoff(text: &str) -> Result<Backoff, String> {
    if text == "none" {
        return Ok(Backoff::default());
    }
    let (min, max) = text.split_once("..").unwrap_or((text, text));
    let time = |text| parse_duration(text).map(nanos);
    let backoff = time(min).and_then(|min| Ok(Backoff { min, max: time(max)? }));
    backoff.map_err(|problem| format!("{problem}; a backoff is like 1s..10m, 5s or none"))
}

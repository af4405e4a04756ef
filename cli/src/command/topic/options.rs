//! The flags that set the options of a proc.

use std::time::Duration;

use clap::{Args, ValueEnum};
use libring::{
    Error, GivenOptions, Offset, OnMaxReclaims, ProcOptions, ProcRules, Topic, TopicError,
};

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
    /// Action after --max-reclaims failed claims [new proc: disable]
    #[arg(long, value_name = "ACTION", value_enum)]
    on_max_reclaims: Option<Then>,
    /// Move the failing record to this topic instead
    #[arg(long, value_name = "TOPIC", conflicts_with = "on_max_reclaims")]
    dead_letter: Option<String>,
}

/// A timeout in nanoseconds; `None` means never.
#[derive(Clone, Copy, Debug)]
struct Timeout(Option<u64>);

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Then {
    Disable,
    Continue,
}

impl ProcFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.given().is_empty()
    }

    /// Creates the proc, or stores the given options in the one that exists.
    pub(super) async fn apply(&self, topic: &Topic, name: &str) -> Result<(), Error> {
        let given = self.given();
        let found = match topic.existing_proc(name).inspect().await {
            Err(Error::Topic(TopicError::NoProc)) => None,
            result => Some(result?),
        };
        if let Some(offset) = found.as_ref().and_then(|info| given.ignored_offset(info)) {
            exit::aside(&format!("ring: {}", libring::explain_ignored_offset(name, offset)));
        }
        let before = found.map(|info| info.rules);
        let rules = given.over(&before.clone().unwrap_or_default());
        if before.as_ref() == Some(&rules) {
            return Ok(());
        }
        let ProcRules { max_reclaims, reclaim_timeout, on_max_reclaims } = rules;
        let offset = given.offset.unwrap_or_default();
        let reclaim_timeout = reclaim_timeout.map(Duration::from_nanos);
        let options = ProcOptions { offset, max_reclaims, reclaim_timeout, on_max_reclaims };
        topic.proc(name, options).create().await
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
        }
    }
}

fn parse_timeout(text: &str) -> Result<Timeout, String> {
    if text == "never" {
        return Ok(Timeout(None));
    }
    let nanos = parse_duration(text)?.as_nanos();
    Ok(Timeout(Some(u64::try_from(nanos).unwrap_or(u64::MAX))))
}

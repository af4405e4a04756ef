//! Refuses a point in time that was probably given in seconds, or as a duration.

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, TopicAction, TransactionAction};
use ring_core::error::Refused;
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::topic::command::{Due, TopicCommand, TopicOp};
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::transaction::command::Op;

use super::Error;

/// Fails if a call has an expiry or a due time before 1973.
#[inline]
#[expect(clippy::wildcard_enum_match_arm, reason = "no other call has such a time")]
pub(crate) fn check(action: &Action) -> Result<(), Error> {
    let is_early = match action {
        Action::Key(KeyAction::Write(command)) => {
            command.writes().any(|(.., expiry)| expires_early(expiry))
        }
        Action::Topic(TopicAction::Write(TopicCommand::Publish { records, .. })) => {
            is_due_early(records.due)
        }
        Action::Topic(TopicAction::Job { command: JobCommand::Add { jobs, .. }, .. }) => {
            jobs.iter().any(|job| is_due_early(job.due))
        }
        Action::Transaction(TransactionAction::Commit { ops }) => ops.iter().any(has_early_time),
        _ => false,
    };
    let what = "a time before 1973: give milliseconds since 1970, not seconds or a duration";
    if is_early { Err(Refused::Invalid { what }.into()) } else { Ok(()) }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other operation has such a time")]
fn has_early_time(op: &Op<Bytes>) -> bool {
    match op {
        Op::PutWith { expiry, .. }
        | Op::IncrementWith { expiry, .. }
        | Op::Expire { expiry, .. } => expires_early(*expiry),
        Op::Topic { op: TopicOp::Publish { records, .. }, .. } => is_due_early(records.due),
        Op::Topic { op: TopicOp::Add { jobs, .. }, .. } => {
            jobs.iter().any(|job| is_due_early(job.due))
        }
        _ => false,
    }
}

/// Whether [`check`] refuses this expiry.
pub(crate) fn expires_early(expiry: Expiry) -> bool {
    matches!(expiry.plain(), Expiry::At(FIRST_MS..END_MS))
}

fn is_due_early(due: Option<Due>) -> bool {
    matches!(due, Some(Due::At(FIRST_MS..END_MS)))
}

/// The epoch itself is a deliberate "at once". The bindings pass it as 1.
const FIRST_MS: u64 = 2;
/// The year 1973 in milliseconds, and the year 5138 in seconds.
const END_MS: u64 = 100_000_000_000;

//! Detects a point in time that was probably given in seconds, or as a duration.

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, TopicAction, TransactionAction};
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::topic::command::{Due, TopicCommand, TopicOp};
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::transaction::command::Op;

/// The first expiry or due time of a call that is before 1973, in milliseconds since 1970.
#[inline]
#[expect(clippy::wildcard_enum_match_arm, reason = "no other call has such a time")]
pub(crate) fn find(action: &Action) -> Option<u64> {
    match action {
        Action::Key(KeyAction::Write(command)) => {
            command.writes().find_map(|(.., expiry)| in_expiry(expiry))
        }
        Action::Topic(TopicAction::Write(TopicCommand::Publish { records, .. })) => {
            in_due(records.due)
        }
        Action::Topic(TopicAction::Job { command: JobCommand::Add { jobs, .. }, .. }) => {
            jobs.iter().find_map(|job| in_due(job.due))
        }
        Action::Transaction(TransactionAction::Commit { ops }) => ops.iter().find_map(in_op),
        _ => None,
    }
}

/// Describes a time that [`find`] has returned.
pub(crate) fn explain(ms: u64) -> String {
    format!(
        "the time {ms} is before 1973, so a key expires at once, and a job or record is due at \
         once: give milliseconds since 1970, not seconds or a duration"
    )
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other operation has such a time")]
fn in_op(op: &Op<Bytes>) -> Option<u64> {
    match op {
        Op::PutWith { expiry, .. } => in_expiry(*expiry),
        Op::Topic { op: TopicOp::Publish { records, .. }, .. } => in_due(records.due),
        Op::Topic { op: TopicOp::Add { jobs, .. }, .. } => {
            jobs.iter().find_map(|job| in_due(job.due))
        }
        _ => None,
    }
}

fn in_expiry(expiry: Expiry) -> Option<u64> {
    if let Expiry::At(ms @ FIRST_MS..END_MS) = expiry { Some(ms) } else { None }
}

fn in_due(due: Option<Due>) -> Option<u64> {
    if let Some(Due::At(ms @ FIRST_MS..END_MS)) = due { Some(ms) } else { None }
}

/// The epoch itself is a deliberate "at once". The bindings pass it as 1.
const FIRST_MS: u64 = 2;
/// The year 1973 in milliseconds, and the year 5138 in seconds.
const END_MS: u64 = 100_000_000_000;

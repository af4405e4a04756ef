//! The texts of the timeline: the keys and values of a call, and its outcome.

#![expect(clippy::wildcard_enum_match_arm, reason = "other calls and replies show no details")]

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, Reply, TopicAction, TransactionAction};
use ring_core::ids::Token;
use ring_core::request::Target;
use ring_core::shard::kv::command::KeyCommand;
use ring_core::shard::semaphore::command::Want;
use ring_core::shard::topic::command::{ProcOp, TopicCommand, TopicOp, TopicOutcome};
use ring_core::shard::topic::job::command::{JobCommand, JobTarget, NewJob};
use ring_core::shard::transaction::command::Op;

use crate::sys::world::timeline::Verdict;

/// The start of a name, a key or a value. Quotes stay as they are, so that a search finds JSON.
pub(crate) fn shown(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes[..bytes.len().min(BYTES_MAX)].utf8_chunks() {
        for char in chunk.valid().chars() {
            match char.is_control() {
                true => text.extend(char.escape_debug()),
                false => text.push(char),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text.extend((bytes.len() > BYTES_MAX).then_some('…'));
    text
}

/// A job's data, and its key if it has one.
pub(crate) fn job(body: &[u8], key: Option<&Bytes>) -> String {
    key.map_or_else(|| shown(body), |key| format!("{} (key {})", shown(body), shown(key)))
}

pub(crate) fn request(target: &Target, body: &[u8]) -> String {
    match target {
        Target::Key(key) => format!("{} (key {})", shown(body), shown(key)),
        Target::Member(member) => format!("{} (member {member})", shown(body)),
        Target::Partition(name) => format!("{} (partition {})", shown(body), shown(name)),
    }
}

/// The first texts, and the number of the others.
pub(crate) fn list(mut texts: impl Iterator<Item = String>) -> String {
    let first = Vec::from_iter(texts.by_ref().take(LISTED_MAX)).join(", ");
    match texts.size_hint().0 {
        0 => first,
        others => format!("{first} and {others} more"),
    }
}

pub(super) fn lease(name: &str, want: Want, token: Token) -> String {
    let what = match want {
        Want::Permit { .. } => "permit of",
        Want::Shared => "shared lock",
        Want::Exclusive => "lock",
        Want::Lead => "leader of",
        Want::Life => "lease on",
    };
    format!("{what} \"{}\", token {}", shown(name.as_bytes()), token.0)
}

pub(super) fn arguments(action: &Action) -> String {
    match action {
        Action::Put { key, value } => change(key, Some(value)),
        Action::CompareAndSet { key, value, .. } => change(key, value.as_ref()),
        Action::Batch { changes } => {
            list(changes.iter().map(|it| change(&it.key, it.value.as_ref())))
        }
        Action::Get { key, .. } | Action::Delete { key } | Action::Key(KeyAction::Ttl { key }) => {
            shown(key)
        }
        Action::Scan { from, .. } | Action::Watch { from, .. } if !from.is_empty() => {
            format!("from {}", shown(from))
        }
        Action::Key(KeyAction::GetMany { keys }) => all(keys),
        Action::Key(KeyAction::Write(KeyCommand::Increment { key, by, .. })) => increment(key, *by),
        Action::Key(KeyAction::Write(KeyCommand::Expire { key, .. })) => expire(key),
        Action::Key(KeyAction::Write(command)) => {
            list(command.writes().map(|(key, value, _)| change(key, value)))
        }
        Action::Transaction(TransactionAction::Commit { ops }) => list(ops.iter().map(step)),
        Action::Topic(TopicAction::Write(TopicCommand::Commit { bodies })) => all(bodies),
        Action::Topic(TopicAction::Write(TopicCommand::Publish { records, .. })) => {
            all(&records.bodies)
        }
        Action::Topic(TopicAction::Job { command, .. }) => match command {
            JobCommand::Add { jobs: added, .. } => jobs(added),
            JobCommand::Retry(id) => format!("retry {id}"),
            JobCommand::Remove(id) => format!("remove {id}"),
            JobCommand::RetryRef(name) => format!("retry {}", shown(name)),
            JobCommand::RemoveRef(name) => format!("remove {}", shown(name)),
            JobCommand::Cancel(JobTarget::Id(id)) => format!("cancel {id}"),
            JobCommand::Cancel(JobTarget::Ref(name)) => format!("cancel {}", shown(name)),
            JobCommand::Report { result: Some(result), .. } => format!("result {}", shown(result)),
            _ => String::new(),
        },
        _ => String::new(),
    }
}

pub(super) fn outcome(reply: &Reply) -> (Verdict, String) {
    if let Some(claimed) = reply.claimed() {
        return (Verdict::Ok, list(claimed.logs.iter().map(|log| log.id.to_string())));
    }
    let text = match reply {
        Reply::KeyRefused(error) => return (Verdict::Failed, error.to_string()),
        Reply::Compared { swapped: false, .. } => return (Verdict::Failed, "no match".into()),
        Reply::Value(found) | Reply::Local { found, .. } => {
            found.as_ref().map_or_else(|| "not found".into(), |(value, _)| shown(value))
        }
        Reply::Incremented { value, .. } => value.to_string(),
        Reply::Changes { changes, .. } => {
            list(changes.iter().map(|it| change(&it.key, it.value.as_ref())))
        }
        Reply::Held { token, .. } => format!("token {}", token.0),
        Reply::Unclaimed => "no record".into(),
        Reply::Appended(ids) if !ids.is_empty() => list(ids.iter().map(ToString::to_string)),
        Reply::Topic(TopicOutcome::Appended(id)) => id.to_string(),
        Reply::Topic(TopicOutcome::Published(receipt)) if receipt.is_duplicate => {
            format!("duplicate of {}", receipt.first)
        }
        Reply::Topic(TopicOutcome::Published(receipt)) => {
            list((0..receipt.count).map(|place| receipt.first.plus(place.into()).to_string()))
        }
        _ => "ok".into(),
    };
    (Verdict::Ok, text)
}

/// One operation of a transaction.
fn step(op: &Op<Bytes>) -> String {
    let (text, subject) = match op {
        Op::Expect { partition, key, .. } => (format!("check {} in", shown(key)), partition),
        Op::ExpectRange { partition, .. } => ("check a range of".into(), partition),
        Op::Put { partition, key, value } | Op::PutWith { partition, key, value, .. } => {
            (change(key, Some(value)) + " in", partition)
        }
        Op::Delete { partition, key } => (change(key, None) + " in", partition),
        Op::Increment { partition, key, by, .. } | Op::IncrementWith { partition, key, by, .. } => {
            (increment(key, *by) + " in", partition)
        }
        Op::Expire { partition, key, .. } => (expire(key) + " in", partition),
        Op::Release { name, .. } => ("release".into(), name),
        Op::ExpectHeld { name, .. } => ("check the lease on".into(), name),
        Op::Topic { topic, op } => match op {
            TopicOp::Append { bodies, .. } => (all(bodies) + " to", topic),
            TopicOp::Publish { records, .. } => (all(&records.bodies) + " to", topic),
            TopicOp::Add { jobs: added, .. } => (jobs(added) + " to", topic),
            TopicOp::Proc { op: ProcOp::Ack(_), .. } => ("ack in".into(), topic),
            _ => ("use".into(), topic),
        },
    };
    format!("{text} \"{}\"", shown(subject))
}

fn change(key: &[u8], value: Option<&Bytes>) -> String {
    match value {
        Some(value) => format!("{} = {}", shown(key), shown(value)),
        None => format!("delete {}", shown(key)),
    }
}

fn increment(key: &[u8], by: i64) -> String {
    format!("{} += {by}", shown(key))
}

fn expire(key: &[u8]) -> String {
    format!("expire {}", shown(key))
}

fn jobs(jobs: &[NewJob<Bytes>]) -> String {
    list(jobs.iter().map(|it| job(&it.body, it.key.as_ref())))
}

fn all(values: &[Bytes]) -> String {
    list(values.iter().map(|value| shown(value)))
}

const BYTES_MAX: usize = 100;
const LISTED_MAX: usize = 16;

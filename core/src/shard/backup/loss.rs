//! What a recovery reports about a damaged shard.

use alloc::format;
use alloc::string::String;
use core::fmt;

use bytes::Bytes;
use serde::ser::SerializeStruct;
use serde::{Serialize, Serializer};

/// Data of one shard that damage has made unreadable or uncertain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Loss {
    /// The kind of data.
    pub kind: LossKind,
    /// The partition, topic, queue, proc or semaphore, or the id of the transaction. `None` stands
    /// for any of the shard whose name was lost with it.
    pub name: Option<Bytes>,
    /// The first key of a range of [`LossKind::Keys`]. Otherwise empty.
    pub start: Bytes,
    /// The exclusive end of that range. `None` at the end of the partition.
    pub end: Option<Bytes>,
}

/// The kinds of lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LossKind {
    /// Keys of a range may be missing. Those that remain have their newest values.
    Keys,
    /// Keys that had a TTL or were ephemeral may no longer expire.
    Expiries,
    /// A topic was dropped, with its procs.
    Topic,
    /// A queue was dropped.
    Queue,
    /// A topic or queue is intact, but may lack its last records, acks and removals.
    LastChanges,
    /// A proc cannot be found by its name alone until it is created again.
    ProcName,
    /// A semaphore was dropped.
    Semaphore,
    /// A transaction over several shards may be only partly applied. Its keys may then have their
    /// earlier values.
    Transaction,
    /// Deduplication keys were dropped, so a repeated commit or job may be added again.
    Deduplication,
}

impl Loss {
    pub(super) fn named(kind: LossKind, name: &[u8]) -> Self {
        Self { name: Some(Bytes::copy_from_slice(name)), ..Self::unnamed(kind) }
    }

    pub(super) fn unnamed(kind: LossKind) -> Self {
        Self { kind, name: None, start: Bytes::new(), end: None }
    }

    pub(super) fn keys(partition: &[u8], start: &[u8], end: Option<&[u8]>) -> Self {
        let (start, end) = (Bytes::copy_from_slice(start), end.map(Bytes::copy_from_slice));
        Self { start, end, ..Self::named(LossKind::Keys, partition) }
    }

    fn describe_keys(&self) -> String {
        let last = self.end.as_deref().and_then(|end| end.strip_suffix(&[0]));
        if last == Some(&self.start) {
            return format!("the key {}", quoted(&self.start));
        }
        let start = match &self.start[..] {
            [] => String::new(),
            [before @ .., 0] => format!(" after {}", quoted(before)),
            start => format!(" from {}", quoted(start)),
        };
        match (last, &self.end) {
            (Some(last), _) => format!("keys{start} up to {}", quoted(last)),
            (None, Some(end)) => format!("keys{start} before {}", quoted(end)),
            (None, None) if start.is_empty() => String::from("any keys"),
            (None, None) => format!("keys{start}"),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(name) = self.name.as_deref().map(quoted) else {
            return f.write_str(match self.kind {
                LossKind::Keys => "whole partitions may be missing",
                LossKind::Expiries => "keys that had a TTL or were ephemeral may no longer expire",
                LossKind::Topic | LossKind::Queue | LossKind::LastChanges => {
                    "topics and queues whose names are unreadable may be missing"
                }
                LossKind::ProcName => "procs may not be found by name until they are created again",
                LossKind::Semaphore => "semaphores whose names are unreadable may be missing",
                LossKind::Transaction => "transactions that were open may be only partly applied",
                LossKind::Deduplication => "deduplication keys were dropped",
            });
        };
        match self.kind {
            LossKind::Keys => write!(f, "partition {name} may lack {}", self.describe_keys()),
            LossKind::Expiries => write!(f, "keys of partition {name} may no longer expire"),
            LossKind::Topic => write!(f, "topic {name} was dropped, with its procs"),
            LossKind::Queue => write!(f, "queue {name} was dropped"),
            LossKind::LastChanges => {
                write!(f, "topic or queue {name} may lack its last records, acks and removals")
            }
            LossKind::ProcName => {
                write!(f, "proc {name} is not found by name until it is created again")
            }
            LossKind::Semaphore => write!(f, "semaphore {name} was dropped"),
            LossKind::Transaction => write!(f, "transaction {name} may be only partly applied"),
            LossKind::Deduplication => write!(f, "topic {name} has lost its deduplication keys"),
        }
    }
}

/// Serializes the fields that `--json` and the bindings show. Keys may be any bytes.
impl Serialize for Loss {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let hex = |key: &[u8]| String::from_iter(key.iter().map(|byte| format!("{byte:02x}")));
        let mut all = to.serialize_struct("Loss", 5)?;
        all.serialize_field("kind", &self.kind)?;
        all.serialize_field("name", &self.name.as_deref().map(String::from_utf8_lossy).as_deref())?;
        all.serialize_field("start_hex", &hex(&self.start))?;
        all.serialize_field("end_hex", &self.end.as_deref().map(hex))?;
        all.serialize_field("text", format!("{self}").as_str())?;
        all.end()
    }
}

fn quoted(name: &[u8]) -> String {
    match str::from_utf8(name) {
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("\"{}\"", name.escape_ascii()),
    }
}

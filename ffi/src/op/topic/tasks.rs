//! The operations on topics and procs that take several calls. On a node, most of them run a future
//! of the Rust API.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::{GivenOptions, ProcOp, Source};
use libring::{Error, Offset, Position, Prune, Topic};
use ring_core::ids::len_u64;
use ring_core::reader::RecordReader;
use ring_core::shard::topic::headers::Headers;
use serde_json::Value;

use super::encode::{diagnosis_json, proc_json, record, topic_json};
use super::{claims, text};
use crate::error::Fault;
use crate::header::topic::RING_EV_LOG;
use crate::header::types::RING_EV_WATCHING;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;

/// An operation on topics or procs that is more than one call.
#[derive(Debug)]
pub(crate) enum TopicTask {
    Read {
        reading: Reading,
        /// The maximum number of records; 0 means all.
        limit: u64,
        has_headers: bool,
    },
    Topics {
        has_scheduled: bool,
    },
    Apply((Source, GivenOptions)),
    Procs,
    Find(String),
    Gc(Prune),
    Wait(Vec<Bytes>),
    Subscribe(Bytes, ProcOp<Bytes>),
}

/// The records to read.
#[derive(Debug)]
pub(crate) enum Reading {
    Range { bounds: (Bound<Position>, Bound<Position>), reverse: bool },
    Tail(Offset),
}

/// The destination of the records of a range read, or of a *tail*: a read that follows new records.
struct Reader {
    handle: Arc<Handle>,
    id: u64,
    /// Whether a tail resumes after an outage. True if the host program has set no timeout.
    resumes: bool,
    /// Whether the host has requested the headers of the records.
    has_headers: bool,
}

impl Reading {
    /// A `limit` of 0 reads all records.
    pub(crate) fn reader(self, limit: u64) -> RecordReader {
        let mut reader = match self {
            Self::Range { bounds: (from, to), reverse } => RecordReader::range(from, to, reverse),
            Self::Tail(offset) => RecordReader::tail(offset),
        };
        if limit > 0 {
            reader.set_limit(limit);
        }
        reader
    }
}

pub(crate) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    topic: &str,
    task: TopicTask,
) -> Result<u64, Fault> {
    let (timeout, deadline) = (ticket.timeout, handle.timeout_of(&ticket));
    let node = handle.node.allowing(timeout);
    let topic = node.topic(topic).with_deadline(deadline);
    let (read, write) = (Policy::short(Effect::None), Policy::short(Effect::Write));
    let lasting = Policy::lasting(Effect::None);
    match task {
        TopicTask::Read { reading, limit, has_headers } => {
            ticket.required_queue()?;
            let work = |id| {
                let (handle, resumes) = (Arc::clone(handle), timeout.is_none());
                Ok(Reader { handle, id, resumes, has_headers }.read(topic, reading, limit))
            };
            task::spawn_with(handle, ticket, lasting, work, task::finish)
        }
        TopicTask::Wait(names) => task::spawn(handle, ticket, lasting, async move {
            let names: Vec<String> = names.iter().map(|name| text(name)).collect();
            let names: Vec<&str> = names.iter().map(String::as_str).collect();
            node.wait_for_procs(&names, timeout.unwrap_or(NO_LIMIT)).await?;
            Ok((0, Bytes::new()))
        }),
        TopicTask::Apply((proc, given)) => task::spawn(handle, ticket, write, async move {
            let topic = node.topic(&text(&proc.topic)).with_deadline(deadline);
            let found = topic.proc_with(&text(&proc.name), given.into()).apply_options().await?;
            Ok((0, found.map(|proc| diagnosis_json(&proc, None)).unwrap_or_default()))
        }),
        TopicTask::Topics { has_scheduled } => task::spawn(handle, ticket, read, async move {
            let mut topics = node.topic_statuses().await?;
            topics.retain(|topic| has_scheduled || !topic.is_only_scheduled());
            Ok(list(&topics, |topic| topic_json(topic, has_scheduled)))
        }),
        TopicTask::Procs => task::spawn(handle, ticket, read, async move {
            let is_all = topic.name().is_empty();
            let procs =
                if is_all { node.proc_statuses().await? } else { topic.proc_statuses().await? };
            Ok(list(&procs, proc_json))
        }),
        TopicTask::Find(name) => task::spawn(handle, ticket, read, async move {
            let (proc, failure) = node.find_proc(&name).await?.diagnose().await?;
            Ok((proc.info.lag, diagnosis_json(&proc, failure.as_ref())))
        }),
        TopicTask::Gc(prune) => {
            task::spawn(
                handle,
                ticket,
                write,
                async move { Ok((node.gc(prune).await?, Bytes::new())) },
            )
        }
        TopicTask::Subscribe(topic, create) => {
            claims::begin_subscription(handle, ticket, topic, create)
        }
    }
}

impl Reader {
    async fn read(self, topic: Topic, reading: Reading, limit: u64) -> Result<(u64, Bytes), Error> {
        let event = |kind| Event { id: self.id, kind, ..Event::default() };
        let logs = match reading {
            Reading::Range { bounds, reverse: false } => topic.range(bounds),
            Reading::Range { bounds, reverse: true } => topic.revrange(bounds),
            Reading::Tail(offset) => {
                let logs = topic.tail(offset).await?;
                task::emit(&self.handle, self.id, vec![event(RING_EV_WATCHING)]).await;
                if self.resumes { logs } else { logs.without_retry() }
            }
        };
        let mut logs = if limit == 0 { logs } else { logs.limit(limit) };
        let mut page = Vec::new();
        while let Some((log, headers)) = logs.next_with_headers().await? {
            let headers = if self.has_headers { headers } else { Headers::default() };
            page.push(record(event(RING_EV_LOG), log, &headers));
            if !logs.is_ready() {
                task::emit(&self.handle, self.id, std::mem::take(&mut page)).await;
            }
        }
        Ok((0, Bytes::new()))
    }
}

pub(crate) fn list<T>(all: &[T], json: impl Fn(&T) -> Value) -> (u64, Bytes) {
    (len_u64(all.len()), all.iter().map(json).collect::<Value>().to_string().into())
}

/// The timeout that stands for no limit: 100 years.
pub(crate) const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

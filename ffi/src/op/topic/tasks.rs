//! The operations on topics and procs that take several calls. On a node, most of them run a future
//! of the Rust API.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::{GivenOptions, Operation, ProcOp, Source};
use libring::{Error, Offset, Position, Prune, Topic};
use ring_core::ids::len_u64;
use ring_core::reader::RecordReader;
use ring_core::shard::topic::headers::Headers;
use serde_json::Value;
use tokio::sync::oneshot;

use super::encode::{diagnosis_json, proc_json, record, topic_json};
use super::text;
use crate::error::Fault;
use crate::header::topic::RING_EV_LOG;
use crate::header::types::RING_EV_WATCHING;
use crate::node::Handle;
use crate::node::pending::{Entry, OpKind};
use crate::op::request::when_taken;
use crate::queue::sink::Sink;
use crate::queue::{Event, Queue};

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
    queue: Arc<Queue>,
    tag: u64,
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

impl TopicTask {
    /// The operation's name for error messages. `topic` is its `partition` field.
    pub(crate) fn operation(&self, topic: &str) -> Operation {
        match self {
            Self::Read { reading: Reading::Range { .. }, .. } => {
                Operation::on("range of topic", topic)
            }
            Self::Read { reading: Reading::Tail(_), .. } => Operation::on("tail of topic", topic),
            Self::Apply((proc, _)) => Operation::on("update of proc", &proc.name),
            Self::Topics { .. } => Operation::new("list of topics"),
            Self::Procs if topic.is_empty() => Operation::new("list of procs"),
            Self::Procs => Operation::on("list of procs of topic", topic),
            Self::Find(name) => Operation::on("inspect of proc", name),
            Self::Gc(_) => Operation::new("gc of all topics"),
            Self::Wait(names) if names.is_empty() => Operation::new("wait for all procs"),
            Self::Wait(names) => Operation::on_all("wait for proc", names),
            Self::Subscribe(topic, _) => Operation::on("subscribe to topic", topic),
        }
    }
}

impl Handle {
    pub(crate) fn begin_topic_task(
        self: &Arc<Self>,
        (tag, topic, timeout): (u64, &str, Option<Duration>),
        task: TopicTask,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let node = self.node.allowing(timeout);
        let about = (tag, timeout);
        let deadline = timeout.unwrap_or(self.deadline);
        let topic = node.topic(topic).with_deadline(deadline);
        match task {
            TopicTask::Read { reading, limit, has_headers } => {
                let (handle, queue) = (Arc::clone(self), sink.queue()?);
                let resumes = timeout.is_none();
                self.begin_lasting(tag, sink, false, |id| async move {
                    let reader = Reader { handle, queue, tag, id, resumes, has_headers };
                    reader.read(topic, reading, limit).await.map(|()| (0, Bytes::new()))
                })
            }
            TopicTask::Wait(names) => self.begin_lasting(tag, sink, false, |_| async move {
                let names: Vec<String> = names.iter().map(|name| text(name)).collect();
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                node.wait_for_procs(&names, timeout.unwrap_or(NO_LIMIT)).await?;
                Ok((0, Bytes::new()))
            }),
            TopicTask::Apply((proc, given)) => self.begin_counting(about, sink, true, async move {
                let topic = node.topic(&text(&proc.topic)).with_deadline(deadline);
                let found =
                    topic.proc_with(&text(&proc.name), given.into()).apply_options().await?;
                Ok((0, found.map(|proc| diagnosis_json(&proc, None)).unwrap_or_default()))
            }),
            TopicTask::Topics { has_scheduled } => {
                self.begin_counting(about, sink, false, async move {
                    let mut topics = node.topic_statuses().await?;
                    topics.retain(|topic| has_scheduled || !topic.is_only_scheduled());
                    Ok(list(&topics, |topic| topic_json(topic, has_scheduled)))
                })
            }
            TopicTask::Procs => self.begin_counting(about, sink, false, async move {
                let is_all = topic.name().is_empty();
                let procs = if is_all {
                    node.proc_statuses().await?
                } else {
                    topic.proc_statuses().await?
                };
                Ok(list(&procs, proc_json))
            }),
            TopicTask::Find(name) => self.begin_counting(about, sink, false, async move {
                let (proc, failure) = node.find_proc(&name).await?.diagnose().await?;
                Ok((proc.info.lag, diagnosis_json(&proc, failure.as_ref())))
            }),
            TopicTask::Gc(prune) => self.begin_counting(about, sink, true, async move {
                Ok((node.gc(prune).await?, Bytes::new()))
            }),
            TopicTask::Subscribe(topic, create) => {
                self.begin_subscription(about, (topic, create), sink)
            }
        }
    }

    /// Calls `work` with the operation's id, and runs the returned future until it ends or is
    /// cancelled. `changes` is true if the future writes to the cluster, in which case a cancelled
    /// operation has an unknown outcome.
    pub(crate) fn begin_lasting<
        F: Future<Output = Result<(u64, Bytes), Error>> + Send + 'static,
    >(
        self: &Arc<Self>,
        tag: u64,
        sink: Sink,
        changes: bool,
        work: impl FnOnce(u64) -> F,
    ) -> Result<u64, Fault> {
        self.begin_lasting_with(tag, sink, changes, Self::fault, work)
    }

    /// As [`Handle::begin_lasting`], for a future with any error, which `fault` converts.
    pub(crate) fn begin_lasting_with<
        E: Send + 'static,
        F: Future<Output = Result<(u64, Bytes), E>> + Send + 'static,
    >(
        self: &Arc<Self>,
        tag: u64,
        sink: Sink,
        changes: bool,
        fault: fn(&Self, E) -> Fault,
        work: impl FnOnce(u64) -> F,
    ) -> Result<u64, Fault> {
        self.pending.check_lasting(self.tracks_max)?;
        let (id, (stop, stopped)) = (self.pending.new_op(0), oneshot::channel());
        let op_kind = if changes { OpKind::Loop(stop) } else { OpKind::Track(stop) };
        self.pending.add_op(id, Entry { tag, sink, op_kind });
        let (this, work) = (Arc::clone(self), work(id));
        self.spawn(async move {
            tokio::select! {
                biased;
                _ = stopped => {}
                result = work => {
                    this.end_op_with(id, result.map_err(|error| fault(&this, error)));
                }
            }
        });
        if self.closing.load(Ordering::SeqCst) {
            self.cancel_pending(id); // a concurrent close may have missed this operation
        }
        Ok(id)
    }
}

impl Reader {
    async fn read(self, topic: Topic, reading: Reading, limit: u64) -> Result<(), Error> {
        let event = |kind| Event { tag: self.tag, id: self.id, kind, ..Event::default() };
        let logs = match reading {
            Reading::Range { bounds, reverse: false } => topic.range(bounds),
            Reading::Range { bounds, reverse: true } => topic.revrange(bounds),
            Reading::Tail(offset) => {
                let logs = topic.tail(offset).await?;
                self.emit(vec![event(RING_EV_WATCHING)]).await;
                if self.resumes { logs } else { logs.without_retry() }
            }
        };
        let mut logs = if limit == 0 { logs } else { logs.limit(limit) };
        let mut page = Vec::new();
        while let Some((log, headers)) = logs.next_with_headers().await? {
            let headers = if self.has_headers { headers } else { Headers::default() };
            page.push(record(event(RING_EV_LOG), log, &headers));
            if !logs.is_ready() {
                self.emit(std::mem::take(&mut page)).await;
            }
        }
        Ok(())
    }

    /// Adds events, and waits until the host has taken them.
    async fn emit(&self, mut events: Vec<Event>) {
        let Some(taken) = events.last_mut().map(when_taken) else { return };
        self.handle.pending.push_while_open(self.id, &self.queue, events);
        let _: Result<(), oneshot::error::RecvError> = taken.await;
    }
}

pub(crate) fn list<T>(all: &[T], json: impl Fn(&T) -> Value) -> (u64, Bytes) {
    (len_u64(all.len()), all.iter().map(json).collect::<Value>().to_string().into())
}

/// The timeout that stands for no limit: 100 years.
pub(crate) const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

//! Warns when a reader starts at an id or a `seq`, and records from there on have been removed.
//!
//! A shard raises such a position to the first kept record, and does not report that. The caller
//! therefore reads that record after the call has succeeded, and before it delivers the result.
//!
//! # Limits
//!
//! A query that fails only costs the warning. A claim that creates its proc is checked when it
//! receives the proc's first records, so that claims need no state and no further query.

use std::ops::{Bound, Range};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, TopicAction};
use ring_core::ids::RequestId;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{ProcOp, TopicOutcome};
use ring_core::shard::topic::id::{Offset, Position, is_subscription};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use tokio::sync::oneshot;

use super::Topic;
use crate::error::Error;
use crate::node::Node;
use crate::security::NoticeSource;
use crate::sys::coop::on_any_executor;
use crate::sys::time;

/// A reader that starts at an id or a `seq`.
#[derive(Debug)]
pub(super) struct Start {
    topic: String,
    reader: Reader,
    position: Position,
    /// The `seq`s of the requested records.
    seqs: Range<u64>,
}

#[derive(Debug)]
enum Reader {
    /// A proc that the call creates, unless it exists.
    NewProc(Bytes),
    MovedProc(Bytes),
    Range {
        reverse: bool,
    },
}

/// Runs a function when it is dropped, which a task also is when its node stops.
struct OnDrop(Option<Box<dyn FnOnce() + Send>>);

impl Node {
    /// Like [`Node::submit`], for a call that may create or move a proc. It logs a warning if the
    /// proc skips removed records. Used by bindings.
    ///
    /// # Errors
    /// The same as [`Node::submit`].
    #[doc(hidden)]
    pub fn submit_to_proc(
        &self,
        topic: &str,
        action: Action,
        deadline: Option<Duration>,
        done: impl FnOnce(RequestId, Result<Reply, Error>) + Send + 'static,
    ) -> Result<RequestId, Error> {
        let starts = Start::of_call(topic, &action);
        if starts.is_empty() {
            return self.submit(topic, action, deadline, done);
        }
        let node = self.clone();
        self.submit(topic, action, deadline, move |request, result| {
            let is_suspect = |start: &Start| result.as_ref().is_ok_and(|it| start.may_skip(it));
            match starts.into_iter().find(is_suspect) {
                Some(start) => node.check_start(start, move || done(request, result)),
                None => done(request, result),
            }
        })
    }

    /// Logs a warning if the reader skips removed records, even if the future is then dropped.
    pub(super) async fn warn_of_gap(&self, start: Start) {
        let (sender, checked) = oneshot::channel::<()>();
        self.check_start(start, move || drop(sender));
        let _: Result<(), oneshot::error::RecvError> = on_any_executor(checked).await;
    }

    fn check_start(&self, start: Start, then: impl FnOnce() + Send + 'static) {
        let topic = self.topic(&start.topic).with_deadline(QUERY_TIME);
        let then = OnDrop(Some(Box::new(then)));
        self.spawn(async move {
            if let Some(gap) = start.find_gap(&topic).await {
                start.warn(&topic.node, gap);
            }
            // The caller may rely on its own handle being the last.
            drop(topic);
            drop(then);
        });
    }
}

impl Start {
    /// Returns `None` unless `op` starts the proc at an id or a `seq`.
    pub(super) fn of_proc(topic: &str, name: &Bytes, op: &ProcOp<Bytes>) -> Option<Self> {
        if let ProcOp::Seek(offset) = op {
            Self::at(topic.as_bytes(), Reader::MovedProc(name.clone()), *offset)
        } else if let ProcOp::Create { offset, .. } = op {
            Self::at(topic.as_bytes(), Reader::NewProc(name.clone()), *offset)
        } else if let ProcOp::Configure { options, creates: true } = op {
            Self::at(topic.as_bytes(), Reader::NewProc(name.clone()), options.offset?)
        } else {
            None
        }
    }

    /// Returns `None` unless the older bound is an id or a `seq`.
    pub(super) fn of_range(
        topic: &str,
        (from, to): (Bound<Position>, Bound<Position>),
        reverse: bool,
    ) -> Option<Self> {
        let (position, first) = match from {
            Bound::Included(position) => (position, seq_of(position)?),
            Bound::Excluded(position) => (position, seq_of(position)?.checked_add(1)?),
            Bound::Unbounded => return None,
        };
        let end = match to {
            Bound::Included(position) => seq_of(position).and_then(|seq| seq.checked_add(1)),
            Bound::Excluded(position) => seq_of(position),
            Bound::Unbounded => None,
        };
        let seqs = first..end.unwrap_or(u64::MAX);
        Some(Self { topic: topic.to_owned(), reader: Reader::Range { reverse }, position, seqs })
    }

    /// Whether this reply to the reader's call leaves a gap possible.
    pub(super) fn may_skip(&self, reply: &Reply) -> bool {
        match &self.reader {
            &Reader::Range { reverse } => {
                let Reply::TopicAnswer(answer) = reply else { return false };
                let (logs, rest) = if let TopicAnswer::Records { page, rest, .. } = &**answer {
                    (&page.logs, rest)
                } else if let TopicAnswer::Logs { logs, rest } = &**answer {
                    (logs, rest)
                } else {
                    return false;
                };
                // A reverse range reaches its start with its last page.
                let oldest = if reverse { logs.last() } else { logs.first() };
                (!reverse || rest.is_empty())
                    && oldest.map_or(rest.start, |log| log.id.seq) > self.seqs.start
            }
            Reader::NewProc(name) | Reader::MovedProc(name) => match reply.claimed() {
                Some(claimed) => claimed.token.name == name && claimed.token.id.number == 1,
                None => {
                    !matches!(reply, Reply::Claimed(_) | Reply::Topic(TopicOutcome::Refused(_)))
                }
            },
        }
    }

    pub(super) fn is_reverse(&self) -> bool {
        matches!(self.reader, Reader::Range { reverse: true })
    }

    fn of_call(topic: &str, action: &Action) -> Vec<Self> {
        let Action::Topic(action) = action else { return Vec::new() };
        if let TopicAction::Proc { name, op } = action {
            return Self::of_proc(topic, name, op).into_iter().collect();
        }
        let procs = action.claim_request().into_iter().flat_map(|request| &request.procs);
        let starts = procs.filter_map(|proc| {
            let offset @ Offset::After(_) = proc.create.as_ref()?.0 else { return None };
            Self::at(&proc.topic, Reader::NewProc(proc.name.clone()), offset)
        });
        starts.collect()
    }

    fn at(topic: &[u8], reader: Reader, offset: Offset) -> Option<Self> {
        let Offset::After(position) = offset else { return None };
        let seqs = seq_of(position)?.checked_add(1)?..u64::MAX;
        Some(Self { topic: show_name(topic), reader, position, seqs })
    }

    /// Returns the `seq`s of the requested records that have been removed.
    async fn find_gap(&self, topic: &Topic) -> Option<Range<u64>> {
        if let Reader::NewProc(name) | Reader::MovedProc(name) = &self.reader {
            let proc = topic.existing_proc(&show_name(name)).info().await.ok()?;
            // An existing proc ignores the offset, and may have finished the removed records.
            let starts_here = matches!(self.reader, Reader::MovedProc(_))
                || (proc.offset == Offset::After(self.position) && proc.acked_ms.is_none());
            if !starts_here || proc.next <= self.seqs.start {
                return None;
            }
        }
        // Unlike a range, this query also shows where a deleted topic ended.
        let query = TopicQuery::Follow { from: self.seqs.start, limit: 1, generation: None };
        let TopicAnswer::Records { page, rest, .. } = topic.ask(query).await.ok()? else {
            return None;
        };
        let oldest = page.logs.first().map(|log| log.id);
        // An id that is newer than a kept record is not that of a removed one, whatever its `seq`.
        if matches!((self.position, oldest), (Position::Id(id), Some(oldest)) if id.ms > oldest.ms)
        {
            return None;
        }
        let gap = self.seqs.start..oldest.map_or(rest.start, |id| id.seq).min(self.seqs.end);
        (!gap.is_empty()).then_some(gap)
    }

    /// Logs at most one warning a minute for each reader and position.
    fn warn(&self, node: &Node, gap: Range<u64>) {
        let reader = match &self.reader {
            Reader::Range { .. } => "a range".to_owned(),
            Reader::NewProc(name) | Reader::MovedProc(name) if is_subscription(name) => {
                "a subscription".to_owned()
            }
            Reader::NewProc(name) | Reader::MovedProc(name) => {
                format!("proc {:?}", show_name(name))
            }
        };
        let start = format!("{reader} of topic {:?} skips the records :{}", self.topic, gap.start);
        let warnings = &node.inner.shared.log_limits.gap_warnings;
        if warnings.admit(time::now(), NoticeSource::Member(None), start.clone()).is_some() {
            node.warn_of_proc(&format!(
                "{start} to :{}, which were removed before it started at {}: retain records for \
                 longer, or keep the position in a named proc, whose records are not pruned",
                gap.end - 1,
                self.position
            ));
        }
    }
}

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|then| then());
    }
}

fn seq_of(position: Position) -> Option<u64> {
    match position {
        Position::Id(id) => Some(id.seq),
        Position::Seq(seq) => Some(seq),
        Position::Ms(_) => None,
    }
}

/// The timeout of each query of a check.
const QUERY_TIME: Duration = Duration::from_secs(2);

//! The position of a range or a tail of a topic.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::ops::{Bound, Range};
use core::time::Duration;

use super::Reader;
use crate::call::{Action, Reply, TopicAction};
use crate::ids::len_u64;
use crate::shard::command::WATCH_WAIT;
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::{LogId, Offset, Position};
use crate::shard::topic::query::{Log, RecordPage, TopicAnswer, TopicQuery};
use crate::shard::topic::start::Start;

/// Reads a topic's records, in order and without duplicates.
#[derive(Clone, Debug)]
pub struct RecordReader {
    rest: Rest,
    reverse: bool,
    retries: bool,
    /// The number of records that may still be read.
    left: u64,
    /// The number of times that the topic was deleted before this tail began.
    generation: u64,
    /// The start of a range at a particular record, until a page has reached it.
    start: Option<Start>,
    /// A start that a page has not begun with, and the records that wait for its check.
    check: Option<(Start, Vec<(Log, Headers)>)>,
}

/// The records of one reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordBatch {
    /// The records, if any.
    pub records: Vec<(Log, Headers)>,
    /// Whether earlier records were pruned before they were read. The driver reports
    /// [`TopicError::Collected`] before this batch, and may continue.
    pub follows_gap: bool,
}

/// The records not yet read.
#[derive(Clone, Debug)]
enum Rest {
    Between(Bound<Position>, Bound<Position>),
    /// The remaining sequence numbers of a range, fixed by its first page.
    Seqs(Range<u64>),
    /// A tail that is converting its offset to a sequence number.
    Opening(Lookup, Offset),
    /// The rest of a tail: all records that come after the offset and have at least this sequence
    /// number. The offset may lie in the future.
    Tail(u64, Offset),
}

/// The queries that open a tail, in order. `kept` has the sequence numbers of the retained records.
#[derive(Clone, Debug)]
enum Lookup {
    /// The topic's generation and its end. Only this query shows where a deleted topic ended.
    End,
    Kept {
        end: u64,
    },
    /// The oldest record, whose time shows whether `after` can be the id of a pruned record.
    Oldest {
        after: LogId,
        kept: Range<u64>,
    },
    /// The first record after a position.
    Successor {
        after: Position,
        kept: Range<u64>,
    },
}

impl RecordReader {
    /// Reads the records between two positions that were committed before the first page. If
    /// `from` names a removed record, a batch reports the gap.
    #[must_use]
    pub fn range(from: Bound<Position>, to: Bound<Position>, reverse: bool) -> Self {
        Self { reverse, start: Start::of_range(from, to), ..Self::new(Rest::Between(from, to)) }
    }

    /// Follows a topic from `offset`. The topic need not exist yet.
    #[must_use]
    pub fn tail(offset: Offset) -> Self {
        Self::new(Rest::Opening(Lookup::End, offset))
    }

    /// Limits the number of further records.
    pub fn set_limit(&mut self, records: u64) {
        self.left = records;
    }

    /// Makes a tail fail in an outage, as a range does.
    pub fn disable_retries(&mut self) {
        self.retries = false;
    }

    /// Whether this is a tail whose start is not fixed yet. Until then its batches are empty.
    #[must_use]
    pub fn is_opening(&self) -> bool {
        matches!(self.rest, Rest::Opening(..))
    }

    /// Whether no page follows.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.check.is_none() && (self.left == 0 || self.rest.is_empty())
    }

    /// Returns the records of a page.
    ///
    /// # Errors
    /// The reply, if it is a refusal or of another kind.
    pub fn on_reply(&mut self, reply: Reply) -> Result<RecordBatch, Box<Reply>> {
        let answer = match (reply, &self.rest) {
            (Reply::TopicAnswer(answer), _) => *answer,
            (Reply::Topic(TopicOutcome::Refused(TopicError::NoTopic)), Rest::Opening(..)) => {
                TopicAnswer::Refused(TopicError::NoTopic)
            }
            (other, _) => return Err(other.into()),
        };
        if answer == TopicAnswer::Again {
            return Ok(RecordBatch::default());
        }
        if let Rest::Opening(lookup, offset) = self.rest.clone() {
            self.rest = self.on_lookup(lookup, offset, answer)?;
            return Ok(RecordBatch::default());
        }
        if let Some((start, records)) = self.check.take() {
            return Ok(RecordBatch { records, follows_gap: start.has_gap(&answer) });
        }
        let page = Page::of(answer)?;
        let unread = page.rest.start;
        let mut batch = self.on_page(page);
        self.note_start(&mut batch, unread);
        Ok(batch)
    }

    fn new(rest: Rest) -> Self {
        let (start, check) = (None, None);
        Self { rest, reverse: false, retries: true, left: u64::MAX, generation: 0, start, check }
    }

    fn on_lookup(
        &mut self,
        lookup: Lookup,
        offset: Offset,
        answer: TopicAnswer,
    ) -> Result<Rest, Box<Reply>> {
        let is_absent = answer == TopicAnswer::Refused(TopicError::NoTopic);
        Ok(match lookup {
            Lookup::End => {
                let page = Page::of(answer)?;
                self.generation = page.generation;
                Rest::Opening(Lookup::Kept { end: page.rest.end }, offset)
            }
            Lookup::Kept { end } if is_absent => Rest::of_tail(offset, end..end),
            Lookup::Kept { .. } => {
                let TopicAnswer::Topic(info) = answer else { return Err(reply_of(answer)) };
                let end = info.last.seq + 1;
                Rest::of_tail(offset, end.saturating_sub(info.length)..end)
            }
            Lookup::Oldest { after, kept } => {
                let oldest = if is_absent { None } else { Page::of(answer)?.first() };
                if oldest.is_none_or(|oldest| after.ms <= oldest.ms) {
                    Rest::Tail(after.seq + 1, offset)
                } else {
                    Rest::after(Position::Id(after), kept)
                }
            }
            Lookup::Successor { after: _, kept } => {
                Rest::Tail(Page::of(answer)?.first().map_or(kept.end, |id| id.seq), offset)
            }
        })
    }

    fn on_page(&mut self, page: Page) -> RecordBatch {
        let first = page.first().map(|id| id.seq);
        let mut rest = page.rest;
        let due = match self.rest {
            Rest::Between(..) | Rest::Opening(..) => first,
            Rest::Seqs(ref seqs) if self.reverse => {
                // Records pruned in the meantime are reported when the read reaches them.
                rest.start = if first.is_none() { rest.end } else { seqs.start };
                seqs.end.checked_sub(1)
            }
            Rest::Seqs(ref seqs) => Some(seqs.start),
            // A page without a new record does not move the tail.
            Rest::Tail(from, _) if first.is_none() && rest.start <= from => {
                return RecordBatch::default();
            }
            Rest::Tail(from, _) => Some(from),
        };
        let mut records: Vec<_> = page.records.into_records().collect();
        if let Rest::Tail(from, offset) = &mut self.rest {
            records.retain(|(log, _)| offset.takes(log.id));
            *from = rest.start;
        } else {
            self.rest = Rest::Seqs(rest);
        }
        self.left = self.left.saturating_sub(len_u64(records.len()));
        RecordBatch { records, follows_gap: first != due }
    }

    /// Begins the check if a page reaches the start of a range, and lacks its first record. The gap
    /// precedes the records of a forward range, and follows those of a reverse one.
    fn note_start(&mut self, batch: &mut RecordBatch, unread: u64) {
        let is_reached = !self.reverse || (self.rest.is_empty() && self.left > 0);
        let start = self.start.take_if(|_| is_reached).filter(|_| !batch.follows_gap);
        let oldest = if self.reverse { batch.records.last() } else { batch.records.first() };
        let oldest = oldest.map_or(unread, |(log, _)| log.id.seq);
        if let Some(start) = start.filter(|start| start.precedes(oldest)) {
            let held = if self.reverse { Vec::new() } else { mem::take(&mut batch.records) };
            self.check = Some((start, held));
        }
    }

    fn query(&self) -> TopicQuery {
        if let Some((start, _)) = &self.check {
            return start.query();
        }
        let limit = u32::try_from(self.left).unwrap_or(u32::MAX);
        let page = |from, to, limit| TopicQuery::Page { from, to, reverse: self.reverse, limit };
        let at = |seq| Bound::Included(Position::Seq(seq));
        match self.rest {
            Rest::Between(from, to) => page(from, to, limit),
            Rest::Seqs(ref seqs) => page(at(seqs.start), at(seqs.end.saturating_sub(1)), limit),
            Rest::Opening(Lookup::End, _) => {
                TopicQuery::Follow { from: u64::MAX, limit: 1, generation: None }
            }
            Rest::Opening(Lookup::Kept { .. }, _) => TopicQuery::Info,
            Rest::Opening(Lookup::Oldest { .. }, _) => page(Bound::Unbounded, Bound::Unbounded, 1),
            Rest::Opening(Lookup::Successor { after, .. }, _) => {
                page(Bound::Excluded(after), Bound::Unbounded, 1)
            }
            Rest::Tail(from, _) => {
                TopicQuery::Follow { from, limit, generation: Some(self.generation) }
            }
        }
    }
}

impl Reader for RecordReader {
    fn action(&self) -> Action {
        Action::Topic(TopicAction::Ask { query: self.query(), shard: None })
    }

    fn wait(&self) -> Duration {
        WATCH_WAIT * u32::from(matches!(self.rest, Rest::Tail(..)))
    }

    fn resumes(&self) -> bool {
        self.retries && matches!(self.rest, Rest::Tail(..))
    }
}

impl Rest {
    fn is_empty(&self) -> bool {
        matches!(self, Self::Seqs(seqs) if seqs.is_empty())
    }

    fn of_tail(offset: Offset, kept: Range<u64>) -> Self {
        match offset {
            Offset::All => Self::Tail(kept.start, offset),
            Offset::Live => Self::Tail(kept.end, offset),
            Offset::After(Position::Seq(seq)) => Self::Tail(seq.saturating_add(1), offset),
            Offset::After(Position::Id(after)) if after.seq < kept.start => {
                Self::Opening(Lookup::Oldest { after, kept }, offset)
            }
            Offset::After(position) => Self::after(position, kept),
        }
    }

    fn after(after: Position, kept: Range<u64>) -> Self {
        if kept.is_empty() {
            Self::Tail(kept.end, Offset::After(after))
        } else {
            Self::Opening(Lookup::Successor { after, kept }, Offset::After(after))
        }
    }
}

/// The fields of [`TopicAnswer::Records`].
struct Page {
    records: RecordPage,
    rest: Range<u64>,
    generation: u64,
}

impl Page {
    fn of(answer: TopicAnswer) -> Result<Self, Box<Reply>> {
        let TopicAnswer::Records { page, rest, generation } = answer else {
            return Err(reply_of(answer));
        };
        Ok(Self { records: page, rest, generation })
    }

    fn first(&self) -> Option<LogId> {
        self.records.logs.first().map(|log| log.id)
    }
}

/// The reply in which a node delivers this response.
fn reply_of(answer: TopicAnswer) -> Box<Reply> {
    Box::new(if let TopicAnswer::Refused(error) = answer {
        Reply::Topic(TopicOutcome::Refused(error))
    } else {
        Reply::TopicAnswer(answer.into())
    })
}

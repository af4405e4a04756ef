//! Detects that a reader starts at removed records.
//!
//! A shard raises such a position to the first kept record, and does not report that. The caller
//! therefore reads that record itself.

use core::ops::{Bound, Range};

use super::id::{Offset, Position};
use super::query::{TopicAnswer, TopicQuery};

/// The start of a reader at a particular record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Start {
    position: Position,
    /// The `seq`s of the requested records.
    seqs: Range<u64>,
}

impl Start {
    /// Returns `None` unless the offset names a record.
    pub(crate) fn of_offset(offset: Offset) -> Option<Self> {
        let Offset::After(position) = offset else { return None };
        Self::of_range(Bound::Excluded(position), Bound::Unbounded)
    }

    /// Returns `None` unless the older bound names a record. A time names none, and neither do the
    /// two ways to write "from the beginning": the id `0-0`, and a range that includes `:0`.
    pub(crate) fn of_range(from: Bound<Position>, to: Bound<Position>) -> Option<Self> {
        let (position, first) = match from {
            Bound::Unbounded | Bound::Included(Position::Seq(0)) => return None,
            Bound::Included(position) => (position, seq_of(position)?),
            Bound::Excluded(position) => (position, seq_of(position)?.checked_add(1)?),
        };
        let end = match to {
            Bound::Included(position) => seq_of(position).and_then(|seq| seq.checked_add(1)),
            Bound::Excluded(position) => seq_of(position),
            Bound::Unbounded => None,
        };
        Some(Self { position, seqs: first..end.unwrap_or(u64::MAX) })
    }

    /// Whether the reader requests a record before this `seq`.
    pub(crate) fn precedes(&self, seq: u64) -> bool {
        self.seqs.start < seq.min(self.seqs.end)
    }

    /// The query for the first kept record from the start on. Unlike a range, it also shows where a
    /// deleted topic ended.
    pub(crate) fn query(&self) -> TopicQuery {
        TopicQuery::Follow { from: self.seqs.start, limit: 1, generation: None }
    }

    /// Whether the response to [`Self::query`] shows that requested records have been removed.
    pub(crate) fn has_gap(&self, answer: &TopicAnswer) -> bool {
        let TopicAnswer::Records { page, rest, .. } = answer else { return false };
        let Some(oldest) = page.logs.first() else { return self.precedes(rest.start) };
        // An id that is newer than a kept record is not that of a removed one, whatever its `seq`.
        let is_newer = matches!(self.position, Position::Id(id) if id.ms > oldest.id.ms);
        !is_newer && self.precedes(oldest.id.seq)
    }
}

fn seq_of(position: Position) -> Option<u64> {
    match position {
        Position::Id(id) => (id.ms > 0).then_some(id.seq),
        Position::Seq(seq) => Some(seq),
        Position::Ms(_) => None,
    }
}

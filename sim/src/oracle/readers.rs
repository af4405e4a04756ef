//! Checks what the readers of `ring_core::reader` deliver, against the reference model (check
//! READER). REPLY checks each call; these rules concern a whole read.
//!
//! 1. A scan delivers the first keys of its range at one revision. It ends only at its limit or at
//!    the end of the range, and its resume key is where the rest begins.
//! 2. A watch begins in the present, and delivers exactly the changes between its positions.
//! 3. Each copy of a mirror is its range at one revision, which never decreases. It hides
//!    exactly the keys that have a TTL or a time, and a key with a TTL neither early nor late.
//! 4. A scan and a copy have every write that was acknowledged before the read began, before its
//!    staleness bound, or before a completed refresh was requested.
//! 5. A reader of records delivers its records in order and once. It skips only pruned records, and
//!    reports that.
//!
//! The drivers in `workload/reader.rs` make some of these comparisons, and add three rules: a
//! reader releases its snapshots, an observer reports each change of the leader once, and watches,
//! mirrors and tails catch up after the faults.

use std::cmp::Ordering;
use std::ops::{Bound, Range};

use bytes::Bytes;
use ring_core::ids::{Revision, len_u64, len_usize};
use ring_core::ordered::Order as _;
use ring_core::reader::RecordBatch;
use ring_core::shard::command::Changed;
use ring_core::shard::expiries::KeyEnd;
use ring_core::shard::topic::id::{LogId, Offset, Position};

use super::answers::fresh_since;
use super::model::Shard;
use super::model::topic::{Record, compare, is_within};
use super::replies::Deferred;
use super::{Age, Checked, Oracle, violated};
use crate::check::history::{Key, Op};
use crate::world::clock::Nanos;

/// A range of keys in a partition.
#[derive(Clone, Debug)]
pub(crate) struct KeyRange {
    pub(crate) partition: String,
    pub(crate) from: String,
    pub(crate) to: Option<String>,
}

/// A key, its value, and the revision that set it.
pub(crate) type Item = (Bytes, Bytes, Revision);

/// What a reader of records has been asked for, and what it has delivered.
#[derive(Debug)]
pub(crate) struct RecordRead {
    topic: Bytes,
    spec: RecordSpec,
    /// The records that the topic retained when the read began.
    kept_before: Range<u64>,
    /// The same once the read had fixed its start. The truth lies between the two.
    kept_after: Option<Range<u64>>,
    last: Option<u64>,
    /// Whether a gap has been reported since the last record.
    is_gap_reported: bool,
}

/// The records that a reader is asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RecordSpec {
    Range { from: Bound<Position>, to: Bound<Position>, reverse: bool },
    Tail(Offset),
}

impl Oracle {
    /// The last revision of a range's shard.
    pub(crate) fn revision_of(&self, range: &KeyRange) -> Revision {
        Revision(self.shard_of(range).revision())
    }

    /// The keys of a range at a revision.
    pub(crate) fn items_at(&self, range: &KeyRange, reverse: bool, at: Revision) -> Vec<Item> {
        let items = self.shard_of(range).range(range.name(), range.bounds(), reverse, at.0);
        items
            .into_iter()
            .map(|(key, value, at)| (key.clone(), value.clone(), Revision(at)))
            .collect()
    }

    /// Whether the write of an item has left its key with a TTL or a time, if the model knows.
    pub(crate) fn is_timed(&self, range: &KeyRange, (key, _, revision): &Item) -> Option<bool> {
        let end = self.shard_of(range).end_at((range.name(), key), revision.0)?;
        Some(end.is_some_and(|end| end != KeyEnd::Ephemeral))
    }

    /// The most by which wrong wall clocks can have shortened a TTL in a range.
    pub(crate) fn missed_time(&self, range: &KeyRange) -> Nanos {
        self.shard_of(range).missed_time()
    }

    /// The changes to a range after one revision and up to another, by revision and key.
    pub(crate) fn changes_in(
        &self,
        range: &KeyRange,
        after: Revision,
        upto: Revision,
    ) -> Vec<Changed> {
        self.shard_of(range).changes(range.name(), range.bounds(), after.0, upto.0)
    }

    /// Checks that a range at revision `at` has every write that was acknowledged before `time`.
    pub(crate) fn check_fresh(&self, range: &KeyRange, at: Revision, time: Nanos) -> Checked {
        let group = self.home_of(&range.partition);
        let key = |name: &String| Key::new(&range.partition, name);
        let (from, to) = (key(&range.from), range.to.as_ref().map(key));
        let scan = Op::Scan { from, to, limit: u64::MAX, reverse: false, local: false };
        let problem = match self.transactions.revision_before(&scan, group, time) {
            Ok(transacted) => {
                let least = Revision(transacted.max(self.acknowledged_before(group, time)));
                let missed = self.changes_in(range, at, least);
                let Some(missed) = missed.first() else { return Ok(()) };
                format!("it misses {missed:?}")
            }
            Err(problem) => problem,
        };
        violated("READER", format!("{range:?} at {at} is not as fresh as {time}: {problem}"))
    }

    /// Checks the staleness bound of a local scan.
    pub(crate) fn on_local_scan(&mut self, range: &KeyRange, at: Revision, age: Age) -> Checked {
        self.on_checked(Deferred::Age);
        self.check_fresh(range, at, fresh_since(age))
    }

    /// Checks the changes that a watch has delivered between two positions.
    pub(crate) fn check_delivered(
        &self,
        range: &KeyRange,
        (after, upto): (Revision, Revision),
        mut changes: Vec<Changed>,
    ) -> Checked {
        let due = self.changes_in(range, after, upto);
        let is_ordered = changes.is_sorted_by_key(|change| change.revision);
        changes.order_by(|one, other| (one.revision, &one.key).cmp(&(other.revision, &other.key)));
        if is_ordered && changes == due && after <= upto {
            return Ok(());
        }
        let watch = format!("a watch of {range:?} from {after} to {upto}");
        violated("READER", format!("{watch} delivers {changes:?} instead of {due:?}"))
    }

    pub(crate) fn begin_record_read(&self, topic: &Bytes, spec: RecordSpec) -> RecordRead {
        RecordRead {
            topic: topic.clone(),
            spec,
            kept_before: self.kept(topic),
            kept_after: None,
            last: None,
            is_gap_reported: false,
        }
    }

    /// The sequence numbers of the records that a topic retains.
    pub(crate) fn kept(&self, topic: &Bytes) -> Range<u64> {
        self.answers.shard_or_empty(self.topic_home(topic)).topics().now.kept(topic)
    }

    /// Checks a batch of a reader that has fixed its start.
    pub(crate) fn on_records(&self, read: &mut RecordRead, batch: &RecordBatch) -> Checked {
        let (all, kept) = (self.records_of(&read.topic), self.kept(&read.topic));
        read.kept_after.get_or_insert(kept.clone());
        if batch.follows_gap && kept.start <= read.lowest_unread() {
            return violated("READER", format!("a gap is reported, but {kept:?} remain: {read:?}"));
        }
        read.is_gap_reported |= batch.follows_gap;
        for (log, headers) in &batch.records {
            let seq = log.id.seq;
            let is_stored = all
                .get(len_usize(seq))
                .is_some_and(|record| record.log == *log && record.headers == *headers);
            if !is_stored || !read.may_deliver(log.id) {
                return violated("READER", format!("{log:?} is wrongly delivered: {read:?}"));
            }
            let passed = read.owed(all).filter(|owed| read.precedes(*owed, seq));
            read.check_skipped(passed, &kept)?;
            (read.last, read.is_gap_reported) = (Some(seq), false);
        }
        Ok(())
    }

    /// Checks a range that has ended before its limit.
    pub(crate) fn on_records_ended(&self, read: &RecordRead) -> Checked {
        read.check_skipped(read.owed(self.records_of(&read.topic)), &self.kept(&read.topic))
    }

    /// Whether a tail has yet to deliver a retained record before `end`.
    pub(crate) fn is_tail_behind(&self, read: &RecordRead, end: u64) -> bool {
        let retained = self.kept(&read.topic).start..end;
        read.owed(self.records_of(&read.topic)).any(|seq| retained.contains(&seq))
    }

    /// Whether the record that follows an id or a `seq` has been removed.
    pub(super) fn starts_at_removed(&self, topic: &Bytes, offset: Offset) -> bool {
        let Offset::After(position) = offset else { return false };
        named_seq(Bound::Excluded(position)).is_some_and(|seq| seq < self.kept(topic).start)
    }

    fn shard_of(&self, range: &KeyRange) -> &Shard {
        self.answers.shard_or_empty(self.home_of(&range.partition))
    }

    fn records_of(&self, topic: &Bytes) -> &[Record] {
        self.answers.shard_or_empty(self.topic_home(topic)).topics().all(topic)
    }
}

impl KeyRange {
    /// The bounds, as a reader takes them.
    pub(crate) fn to_bytes(&self) -> (Bytes, Option<Bytes>) {
        (self.from.clone().into(), self.to.clone().map(Bytes::from))
    }

    fn name(&self) -> &[u8] {
        self.partition.as_bytes()
    }

    fn bounds(&self) -> (&[u8], Option<&[u8]>) {
        (self.from.as_bytes(), self.to.as_ref().map(String::as_bytes))
    }
}

impl RecordRead {
    fn may_deliver(&self, id: LogId) -> bool {
        let end_after = self.kept_after.as_ref().map_or(0, |kept| kept.end);
        let possible = match self.spec {
            RecordSpec::Range { .. } => self.kept_before.start..end_after,
            RecordSpec::Tail(Offset::Live) => self.kept_before.end..u64::MAX,
            RecordSpec::Tail(Offset::All | Offset::After(_)) => self.kept_before.start..u64::MAX,
        };
        possible.contains(&id.seq) && self.is_unread(id)
    }

    /// The unread records that the read must deliver or report as pruned.
    fn owed<'a>(&'a self, all: &'a [Record]) -> impl Iterator<Item = u64> + 'a {
        let after = self.kept_after.clone().unwrap_or(u64::MAX..u64::MAX);
        let certain = match self.spec {
            RecordSpec::Range { .. } => after.start..self.kept_before.end,
            RecordSpec::Tail(Offset::Live) => after.end..len_u64(all.len()),
            RecordSpec::Tail(Offset::All | Offset::After(_)) => after.start..len_u64(all.len()),
        };
        certain.filter(move |seq| self.is_unread(all[len_usize(*seq)].log.id))
    }

    fn check_skipped(&self, mut skipped: impl Iterator<Item = u64>, kept: &Range<u64>) -> Checked {
        match skipped.find(|seq| !self.is_gap_reported || *seq >= kept.start) {
            Some(seq) => violated("READER", format!("{seq} is skipped, with {kept:?}: {self:?}")),
            None => Ok(()),
        }
    }

    /// No gap can lie below this sequence number. An offset may name a record that is long gone.
    fn lowest_unread(&self) -> u64 {
        match (self.spec, self.last) {
            (RecordSpec::Range { from, reverse: true, .. }, _)
            | (RecordSpec::Range { from, .. }, None) => {
                named_seq(from).unwrap_or(u64::MAX).min(self.kept_before.start)
            }
            (RecordSpec::Tail(Offset::All), None) => self.kept_before.start,
            (_, Some(last)) => last + 1,
            (RecordSpec::Tail(Offset::Live), None) => self.kept_before.end,
            (RecordSpec::Tail(Offset::After(_)), None) => 0,
        }
    }

    fn is_unread(&self, id: LogId) -> bool {
        let is_requested = match self.spec {
            RecordSpec::Range { from, to, reverse: _ } => {
                is_within(id, from, Ordering::Greater) && is_within(id, to, Ordering::Less)
            }
            RecordSpec::Tail(Offset::All | Offset::Live) => true,
            RecordSpec::Tail(Offset::After(position)) => compare(id, position).is_gt(),
        };
        is_requested && self.last.is_none_or(|last| self.precedes(last, id.seq))
    }

    /// Whether one record comes before another in the order of this read.
    fn precedes(&self, one: u64, other: u64) -> bool {
        match self.spec {
            RecordSpec::Range { reverse: true, .. } => one > other,
            RecordSpec::Range { .. } | RecordSpec::Tail(_) => one < other,
        }
    }
}

/// The first `seq` of a range that starts at an id or a `seq`.
fn named_seq(from: Bound<Position>) -> Option<u64> {
    let (Bound::Included(position) | Bound::Excluded(position)) = from else { return None };
    let (Position::Seq(seq) | Position::Id(LogId { seq, .. })) = position else { return None };
    Some(seq.saturating_add(matches!(from, Bound::Excluded(_)).into()))
}

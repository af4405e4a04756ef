//! A replica's in-memory Raft log: the entries after the compaction point, and the memberships that
//! they set.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::message::{Entry, EntryBody, Membership};
use crate::ids::{LogIndex, Term, len_u64};

/// The Raft log after the compaction point. Earlier entries are durably applied to the store.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Log {
    cut_index: LogIndex,
    cut_term: Term,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The last index that is durable on this member.
    stored: LogIndex,
    /// The membership at the compaction point, followed by the memberships from later entries.
    /// Never empty.
    memberships: VecDeque<(LogIndex, Membership)>,
}

impl Log {
    /// Creates a log from recovered entries, all of which count as durable.
    ///
    /// # Panics
    /// If the entries are not contiguous from the compaction point. Recovery has checked this.
    #[must_use]
    pub fn new(
        cut_index: LogIndex,
        cut_term: Term,
        membership: Membership,
        entries: Vec<Entry>,
    ) -> Self {
        let mut log = Self {
            cut_index,
            cut_term,
            entries: VecDeque::new(),
            bytes: 0,
            stored: cut_index,
            memberships: VecDeque::from([(cut_index, membership)]),
        };
        for entry in entries {
            log.push(entry);
        }
        log.stored = log.last_index();
        log
    }

    /// The last compacted index.
    #[must_use]
    pub fn cut_index(&self) -> LogIndex {
        self.cut_index
    }

    /// The term of the last compacted entry.
    #[must_use]
    pub fn cut_term(&self) -> Term {
        self.cut_term
    }

    /// The membership at the compaction point.
    #[must_use]
    pub fn cut_membership(&self) -> &Membership {
        &self.memberships.front().expect("never empty").1
    }

    /// The last index.
    #[must_use]
    pub fn last_index(&self) -> LogIndex {
        self.entries.back().map_or(self.cut_index, |entry| entry.index)
    }

    /// The term at the last index.
    #[must_use]
    pub fn last_term(&self) -> Term {
        self.entries.back().map_or(self.cut_term, |entry| entry.term)
    }

    /// The last index that is durable on this member.
    #[must_use]
    pub fn stored(&self) -> LogIndex {
        self.stored
    }

    /// Size in bytes of the entries after the compaction point.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The term at an index; `None` before the compaction point or past the end.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.cut_index {
            return Some(self.cut_term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// The entry at an index.
    #[must_use]
    pub fn entry(&self, index: LogIndex) -> Option<&Entry> {
        let place = index.0.checked_sub(self.cut_index.0)?.checked_sub(1)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// The current membership: the last one in the log.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.memberships.back().expect("never empty").1
    }

    /// The index of the current membership.
    #[must_use]
    pub fn membership_index(&self) -> LogIndex {
        self.memberships.back().expect("never empty").0
    }

    /// The memberships that may be in effect given the commit index `commit`: the last membership
    /// at or before that index, and all later memberships.
    pub(super) fn memberships_since(&self, commit: LogIndex) -> impl Iterator<Item = &Membership> {
        let later = self.memberships.iter().skip(1).map(|(at, _)| *at).chain([LogIndex(u64::MAX)]);
        let spans = self.memberships.iter().zip(later);
        spans.filter(move |(_, next)| *next > commit).map(|((_, membership), _)| membership)
    }

    /// Returns cheap clones of the entries `from..=to`, limited to `count` entries and `bytes`
    /// bytes. The first entry is included even if it exceeds `bytes`.
    #[must_use]
    pub fn slice(&self, from: LogIndex, to: LogIndex, count: usize, bytes: usize) -> Vec<Entry> {
        let most = usize::try_from((to.0 + 1).saturating_sub(from.0)).unwrap_or(usize::MAX);
        let mut slice = Vec::with_capacity(most.min(count).min(SLICE_AT_ONCE));
        let mut total = 0;
        let mut index = from;
        while index <= to && slice.len() < count {
            let Some(entry) = self.entry(index) else {
                break;
            };
            total += entry.body.size();
            if total > bytes && !slice.is_empty() {
                break;
            }
            slice.push(entry.clone());
            index = index.next();
        }
        slice
    }

    /// Returns the last entry at or before `index` whose term is at most `term`, as an index and a
    /// term. This is the last point at which two logs may still agree (the dissertation's faster
    /// backtracking, section 3.5). The result is never before the compaction point.
    #[must_use]
    pub fn agree_at_most(&self, index: LogIndex, term: Term) -> (LogIndex, Term) {
        let mut index = index.min(self.last_index());
        while index > self.cut_index {
            let here = self.term_at(index).expect("the index is in the log");
            if here <= term {
                return (index, here);
            }
            index = index.prev();
        }
        (self.cut_index, self.cut_term)
    }

    /// Whether a log with this last index and term is at least as up to date as this one (section
    /// 3.6.1). Terms are compared first.
    #[must_use]
    pub fn is_up_to_date(&self, last_index: LogIndex, last_term: Term) -> bool {
        (last_term, last_index) >= (self.last_term(), self.last_index())
    }

    pub(super) fn push(&mut self, entry: Entry) {
        assert_eq!(entry.index, self.last_index().next(), "entries are contiguous");
        assert!(entry.term >= self.last_term(), "terms never decrease");
        if let EntryBody::Membership(membership) = &entry.body {
            self.memberships.push_back((entry.index, Membership::clone(membership)));
        }
        self.bytes += entry.body.size();
        self.entries.push_back(entry);
    }

    /// Drops everything from `index` on.
    pub(super) fn truncate_from(&mut self, index: LogIndex) {
        assert!(index > self.cut_index, "compacted entries are never truncated");
        while self.entries.back().is_some_and(|entry| entry.index >= index) {
            let entry = self.entries.pop_back().expect("checked above");
            self.bytes -= entry.body.size();
        }
        while self.memberships.len() > 1 && self.membership_index() >= index {
            self.memberships.pop_back();
        }
        self.stored = self.stored.min(index.prev());
    }

    /// Marks the entry (`last`, `term`) and all earlier ones as durable. Returns true if the
    /// durable index advanced.
    pub(super) fn on_stored(&mut self, last: LogIndex, term: Term) -> bool {
        // The entry may have been replaced since, and its replacement may not be durable.
        if self.term_at(last) != Some(term) || last <= self.stored {
            return false;
        }
        self.stored = last;
        true
    }

    /// Drops everything up to `index`, which must be in the log.
    pub(super) fn cut(&mut self, index: LogIndex) {
        let term = self.term_at(index).expect("the compaction point is in the log");
        self.drop_front(index, term);
        while self.memberships.get(1).is_some_and(|&(at, _)| at <= index) {
            self.memberships.pop_front();
        }
        self.memberships.front_mut().expect("never empty").0 = index;
    }

    /// Replaces the log up to `index` with a snapshot. Later entries are kept only if the log holds
    /// the entry (`index`, `term`) (section 5.1).
    pub(super) fn reset(&mut self, index: LogIndex, term: Term, membership: Membership) {
        if self.term_at(index) == Some(term) {
            self.drop_front(index, term);
            self.memberships.retain(|&(at, _)| at > index);
        } else {
            self.entries.clear();
            self.bytes = 0;
            self.memberships.clear();
            self.cut_index = index;
            self.cut_term = term;
            self.stored = index;
        }
        self.memberships.push_front((index, membership));
    }

    fn drop_front(&mut self, index: LogIndex, term: Term) {
        while self.entries.front().is_some_and(|entry| entry.index <= index) {
            let entry = self.entries.pop_front().expect("checked above");
            self.bytes -= entry.body.size();
        }
        self.cut_index = index;
        self.cut_term = term;
        self.stored = self.stored.max(index);
    }

    pub(super) fn check(&self) {
        assert_eq!(
            self.last_index().0 - self.cut_index.0,
            len_u64(self.entries.len()),
            "5: entries are contiguous"
        );
        assert!(self.stored >= self.cut_index, "2: the compaction point is durable");
        assert!(!self.memberships.is_empty(), "a membership is always in force");
    }
}

/// Maximum number of entries preallocated for a slice, before it is known how many fit.
const SLICE_AT_ONCE: usize = 256;

//! How far a replica may be behind its leader, for local reads and for readiness.

use crate::ids::{LogIndex, ReadId};
use crate::time::Instant;

/// A replica's staleness bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Freshness {
    /// Every write that was acknowledged before this moment has been handed to the store.
    known: Option<Instant>,
    asked: Option<ReadIndexRequest>,
}

/// A pending read index request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ReadIndexRequest {
    read: ReadId,
    at: Instant,
    /// The read index from the response. The request is confirmed once the entries up to that index
    /// have been handed to the store.
    index: Option<LogIndex>,
}

impl Freshness {
    pub(crate) fn known(&self) -> Option<Instant> {
        self.known
    }

    /// When the pending request was sent.
    pub(crate) fn asked_at(&self) -> Option<Instant> {
        self.asked.map(|asked| asked.at)
    }

    pub(crate) fn is_known_since(&self, since: Instant) -> bool {
        self.known.is_some_and(|known| known >= since)
    }

    pub(crate) fn ask(&mut self, read: ReadId, at: Instant) {
        self.asked = Some(ReadIndexRequest { read, at, index: None });
    }

    /// Handles the leader's read index, or `None` if the request failed. Returns false if `read` is
    /// not the pending request.
    pub(crate) fn on_answer(&mut self, read: ReadId, index: Option<LogIndex>) -> bool {
        let Some(asked) = self.asked.as_mut().filter(|asked| asked.read == read) else {
            return false;
        };
        match index {
            // A duplicate response carries the same index.
            Some(_) => asked.index = index,
            None => self.asked = None,
        }
        true
    }

    /// Notes that all entries up to `handed` have been handed to the store.
    pub(crate) fn on_handed(&mut self, handed: LogIndex) {
        if let Some(ReadIndexRequest { at, index: Some(index), .. }) = self.asked
            && index <= handed
        {
            self.known = self.known.max(Some(at));
            self.asked = None;
        }
    }
}

/// A replica's progress towards readiness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct CatchUp {
    /// When the replica rejoined its group, and when it last heard from a leader.
    pub(crate) contact: Option<(Instant, Instant)>,
    /// Until this moment, the replica is known to be less than `readiness::LAG_MAX` behind.
    pub(crate) current_until: Instant,
    /// The next value of `current_until`, and the index that the store must reach first.
    pub(crate) applying: Option<(Instant, LogIndex)>,
}

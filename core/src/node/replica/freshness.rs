//! How far a replica may be behind its leader, for local reads and for readiness.

use core::time::Duration;

use super::Group;
use crate::ids::{LogIndex, ReadId};
use crate::ordered::OrdSet;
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
}

/// Local reads.
impl Group {
    pub(crate) fn freshness(&self) -> Freshness {
        self.freshness
    }

    pub(crate) fn confirming(&self) -> &OrdSet<ReadId> {
        &self.confirming
    }

    pub(crate) fn hold_local_read(&mut self, read: ReadId) {
        self.confirming.insert(read);
    }

    pub(crate) fn release_local_read(&mut self, read: ReadId) {
        self.confirming.remove(&read);
    }

    /// Notes a request for a read index.
    pub(crate) fn begin_confirmation(&mut self, read: ReadId, at: Instant) {
        self.freshness.asked = Some(ReadIndexRequest { read, at, index: None });
    }

    /// Handles the leader's read index, or `None` if the request failed. Returns false if `read` is
    /// not the pending request.
    pub(crate) fn on_confirmed(&mut self, read: ReadId, index: Option<LogIndex>) -> bool {
        let Some(asked) = self.freshness.asked.as_mut().filter(|asked| asked.read == read) else {
            return false;
        };
        match index {
            // A duplicate response carries the same index.
            Some(_) => asked.index = index,
            None => self.freshness.asked = None,
        }
        true
    }

    /// Ends the pending request once its read index has been handed to the store.
    pub(crate) fn update_freshness(&mut self) {
        if let Some(ReadIndexRequest { at, index: Some(index), .. }) = self.freshness.asked
            && index <= self.raft.handed()
        {
            self.freshness = Freshness { known: self.freshness.known.max(Some(at)), asked: None };
        }
    }
}

/// A replica's progress towards readiness.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct CatchUp {
    /// When the replica rejoined its group, and when it last heard from a leader.
    contact: Option<(Instant, Instant)>,
    /// Until this moment, the replica is known to be less than `readiness::LAG_MAX` behind.
    current_until: Instant,
    /// The next value of `current_until`, and the index that the store must reach first.
    applying: Option<(Instant, LogIndex)>,
}

/// Readiness.
impl Group {
    pub(crate) fn restart_catch_up(&mut self) {
        self.catch_up = CatchUp::default();
    }

    /// Takes the replica to have rejoined and caught up just now.
    pub(crate) fn assume_current(&mut self, now: Instant, lag_max: Duration) {
        let contact = Some((now, now));
        self.catch_up = CatchUp { contact, current_until: now + lag_max, applying: None };
    }

    /// Whether the store has yet to reach a read index that the replica has received.
    pub(crate) fn is_applying_read_index(&self) -> bool {
        self.catch_up.applying.is_some()
    }

    /// Returns when this replica rejoined, or `None` if it has had no leader for `timeout`.
    pub(crate) fn note_contact(&mut self, now: Instant, timeout: Duration) -> Option<Instant> {
        let state = &mut self.catch_up;
        if state.contact.is_some_and(|(_, last)| now.since(last) > timeout) {
            *state = CatchUp::default();
        }
        if self.raft.has_leader_contact(now) {
            state.contact = Some((state.contact.map_or(now, |(rejoined, _)| rejoined), now));
        }
        state.contact.map(|(rejoined, _)| rejoined)
    }

    /// Returns until when the replica is known to be less than `lag_max` behind. Only a read index
    /// that was requested at or after `rejoined` counts.
    pub(crate) fn note_applied(&mut self, rejoined: Instant, lag_max: Duration) -> Instant {
        let state = &mut self.catch_up;
        if let Some(known) = self.freshness.known().filter(|&at| at >= rejoined) {
            let until = known + lag_max;
            if until > state.current_until && state.applying.is_none() {
                state.applying = Some((until, self.raft.handed()));
            }
        }
        if let Some((until, _)) = state.applying.take_if(|(_, index)| *index <= self.applied) {
            state.current_until = until;
        }
        state.current_until
    }
}

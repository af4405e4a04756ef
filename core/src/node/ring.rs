//! The hash ring in the node, which maps each key to its owner among the live members.
//!
//! Computing a placement takes a few milliseconds, so it is done lazily. If the application watches
//! the ring ([`Config::watch_ring`]) or tracks a key, the placement is recomputed at the end of the
//! turn (the current batch of inputs). Otherwise the placement is recomputed at the next lookup.
//!
//! [`Config::watch_ring`]: crate::Config::watch_ring

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::Hash;
use core::mem;

use super::Node;
use crate::event::Event;
use crate::ids::MemberId;
use crate::ring::{Place, RingView, TrackError, TrackId};

/// The ownership change that a tracked key waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Awaited {
    /// The key moves away from this member, its current owner.
    Leaving,
    /// Like `Leaving`, but also reports each change of the member that would own the key next.
    LeavingOrNext,
    /// The key moves to this member, which does not own it yet.
    Coming,
}

impl Node {
    /// The ring of the members that this node considers alive.
    pub fn ring(&mut self) -> &RingView {
        self.refresh_ring();
        &self.ring
    }

    /// Uses `place` to compute all further placements.
    pub fn place_with(&mut self, place: Place) {
        self.ring.place_with(place);
    }

    /// Tracks a key, and emits [`Event::Ring`] when the awaited change occurs. Tracking ends
    /// automatically, as described in [`RingView`].
    ///
    /// # Errors
    /// [`TrackError`] if the key's current owner does not match `awaited`, or too many keys are
    /// tracked.
    pub fn track(&mut self, key: &[u8], awaited: Awaited) -> Result<TrackId, TrackError> {
        self.refresh_ring();
        match awaited {
            Awaited::Leaving => self.ring.track(key),
            Awaited::LeavingOrNext => {
                let (track, next) = self.ring.track_with_replica(key)?;
                if let Some(next) = next {
                    self.event(Event::Ring(next));
                }
                Ok(track)
            }
            Awaited::Coming => self.ring.replica(key),
        }
    }

    /// Stops tracking a key, without emitting an event. Returns false if tracking had already
    /// ended.
    pub fn untrack(&mut self, track: TrackId) -> bool {
        self.ring.cancel(track)
    }

    /// Emits `Event::Up`. The ring is updated first, so that the application can look up owners
    /// immediately.
    pub(super) fn come_up(&mut self) {
        let genesis =
            self.cluster.genesis().cloned().expect("a node has a genesis before it is up");
        self.ring_due = true;
        self.is_up = true;
        self.ready_due = true;
        self.emit_ring_events();
        self.event(Event::Up { genesis });
    }

    /// Emits ring changes at the end of a turn, if the application watches the ring or tracks a
    /// key.
    pub(super) fn emit_ring_events(&mut self) {
        if self.config.watch_ring || self.ring.tracked() > 0 {
            self.refresh_ring();
        }
    }

    /// Recomputes the placement if the set of live members has changed.
    pub(super) fn refresh_ring(&mut self) {
        if !mem::take(&mut self.ring_due) {
            return;
        }
        let before = Arc::clone(self.ring.placement());
        let events = self.ring.set_members(self.alive_members());
        let placement = Arc::clone(self.ring.placement());
        if before != placement {
            self.requests.on_change();
            self.event(Event::RingChanged { placement });
        }
        for event in events {
            self.event(Event::Ring(event));
        }
    }

    /// The members that can own keys, with their weights: registered, not leaving, and alive.
    fn alive_members(&self) -> Vec<(MemberId, u16)> {
        let mut able = self.cluster.active();
        able.retain(|&(id, _)| self.is_alive(id));
        able
    }
}

//! The hash ring in the node, which maps each key to its owner among the live members.
//!
//! Computing a placement takes a few milliseconds, so it is done lazily. If the application watches
//! the ring ([`Config::watch_ring`]) or tracks a key, the placement is recomputed at the end of the
//! turn (the current batch of inputs). Otherwise the placement is recomputed at the next lookup.
//!
//! [`Config::watch_ring`]: crate::Config::watch_ring

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;

use super::{Context, Liveness};
use crate::config::Config;
use crate::event::Event;
use crate::io::Output;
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

impl Liveness {
    /// The ring as last computed.
    pub(in crate::node) fn ring(&self) -> &RingView {
        &self.ring
    }

    pub(in crate::node) fn is_ring_due(&self) -> bool {
        self.is_ring_due
    }

    /// Whether the application waits for changes, so that the ring cannot wait for a lookup.
    pub(in crate::node) fn is_ring_watched(&self, config: &Config) -> bool {
        config.watch_ring || self.ring.tracked() > 0
    }

    /// Runs when the registered members, or their weights, may have changed.
    pub(in crate::node) fn on_table(&mut self) {
        self.is_ring_due = true;
    }

    /// Places the keys on the members that are registered, not leaving, and alive. Returns whether
    /// any key has moved.
    pub(in crate::node) fn refresh_ring(&mut self, cx: &mut Context<'_>) -> bool {
        if !mem::take(&mut self.is_ring_due) {
            return false;
        }
        let before = Arc::clone(self.ring.placement());
        let mut members = cx.cluster.active();
        members.retain(|&(id, _)| self.is_alive(cx, id));
        let events = self.ring.set_members(members);
        let placement = Arc::clone(self.ring.placement());
        let has_changed = before != placement;
        if has_changed {
            cx.event(Event::RingChanged { placement });
        }
        for event in events {
            cx.event(Event::Ring(event));
        }
        has_changed
    }

    pub(in crate::node) fn place_with(&mut self, place: Place) {
        self.ring.place_with(place);
    }

    pub(in crate::node) fn track(
        &mut self,
        key: &[u8],
        awaited: Awaited,
        out: &mut Vec<Output>,
    ) -> Result<TrackId, TrackError> {
        match awaited {
            Awaited::Leaving => self.ring.track(key),
            Awaited::LeavingOrNext => {
                let (track, next) = self.ring.track_with_replica(key)?;
                if let Some(next) = next {
                    out.push(Output::Event(Event::Ring(next)));
                }
                Ok(track)
            }
            Awaited::Coming => self.ring.replica(key),
        }
    }

    pub(in crate::node) fn untrack(&mut self, track: TrackId) -> bool {
        self.ring.cancel(track)
    }
}

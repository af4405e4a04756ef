//! Tracks the ownership of keys, in plans that lower `limits.tracks` (check TRACK). The owners come
//! from the simulator's own hash ring.
//!
//! 1. A track is refused exactly if the key's owner does not match, or the limit is reached.
//! 2. A track ends with one event, at the first ring in which the awaited change has happened.
//! 3. A track with a successor has reported the current one.

use std::sync::Arc;

use ring_core::Node;
use ring_core::config::Limits;
use ring_core::event::Event;
use ring_core::ids::MemberId;
use ring_core::node::Awaited;
use ring_core::ordered::OrdMap;
use ring_core::ring::{Placement, RingEvent, TrackError, TrackId};

use super::Process;
use crate::coverage::CoveragePoint;
use crate::oracle::model::ring::{Ring, slot_of};
use crate::world::clock::Nanos;

/// The tracks of one process.
#[derive(Default)]
pub(super) struct Tracks {
    open: OrdMap<TrackId, Track>,
    /// The number of keys that have been tried.
    keys: usize,
    next_change: Nanos,
    /// The ring of the last `Event::RingChanged`, which precedes the events of tracks.
    reported: Option<Arc<Placement>>,
}

#[derive(Debug)]
struct Track {
    slot: usize,
    awaited: Awaited,
    successor: Option<MemberId>,
}

type Found<T = ()> = Result<T, String>;

impl Process {
    /// Checks the events of a turn, and now and then replaces a track. Must run after the flush.
    pub(super) fn watch_tracks(&mut self) {
        let (events, config) =
            (std::mem::take(&mut self.world.ring_events), &self.machine().config);
        let limit = config.limits.tracks;
        if limit == Limits::default().tracks || config.client || self.node.view().is_halted() {
            return;
        }
        let (me, before) = (self.node.view().me(), self.tracks.open.len());
        let mut found = events.into_iter().try_for_each(|event| self.tracks.on_event(me, event));
        if self.tracks.open.len() < before {
            self.world.sim.tracker(|tracker| tracker.reach(CoveragePoint::TrackFired));
        }
        if self.world.now >= self.tracks.next_change {
            // A lookup may compute a new ring, whose events arrive only in the next turn.
            let ring = self.node.ring().placement();
            if self.tracks.reported.as_ref() == Some(ring) {
                self.tracks.next_change = self.world.now + CHANGE_EVERY;
                found = found.and_then(|()| self.tracks.change(&mut self.node, limit));
            }
        }
        if let Err(problem) = found {
            self.world.sim.oracle(|oracle| oracle.fail("TRACK", format!("{me}: {problem}")));
        }
    }
}

impl Tracks {
    fn on_event(&mut self, me: MemberId, event: Event) -> Found {
        if let Event::RingChanged { placement } = event {
            self.check_open(me)?;
            self.reported = Some(placement);
            return Ok(());
        }
        let Event::Ring(event) = event else { return Ok(()) };
        let is_right = match event {
            RingEvent::Move { .. } | RingEvent::Steal { .. } => true,
            RingEvent::Left { track, to } => self.open.remove(&track).is_some_and(|track| {
                let owner = self.line(track.slot).first().copied();
                track.awaited != Awaited::Coming && to == owner && to != Some(me)
            }),
            RingEvent::Came { track } => self.open.remove(&track).is_some_and(|track| {
                track.awaited == Awaited::Coming && self.line(track.slot).first() == Some(&me)
            }),
            RingEvent::NextChanged { track, new, old: _ } => {
                self.open.get_mut(&track).is_some_and(|track| {
                    track.successor = Some(new);
                    track.awaited == Awaited::LeavingOrNext
                })
            }
        };
        if is_right { Ok(()) } else { Err(format!("{event:?} is wrong, in {:?}", self.reported)) }
    }

    /// Tries to track a new key. At the limit, ends the oldest track.
    fn change(&mut self, node: &mut Node, limit: usize) -> Found {
        let me = node.view().me();
        self.check_open(me)?;
        self.keys += 1;
        let key = format!("tracked{}", self.keys);
        let awaited = [Awaited::Leaving, Awaited::LeavingOrNext, Awaited::Coming][self.keys % 3];
        let slot = slot_of(key.as_bytes());
        let owner = self.line(slot).first().copied();
        let refusal = match (awaited == Awaited::Coming, owner == Some(me)) {
            (true, true) => Some(TrackError::Mine),
            (false, false) => Some(TrackError::NotMine(owner)),
            (true, false) | (false, true) => (self.open.len() >= limit).then_some(TrackError::Full),
        };
        let result = node.track(key.as_bytes(), awaited);
        if result.err() != refusal {
            return Err(format!("{awaited:?} of {key} gives {result:?}, not {refusal:?}"));
        }
        if let Ok(id) = result {
            self.open.insert(id, Track { slot, awaited, successor: None });
        } else if refusal == Some(TrackError::Full)
            && let Some((id, _)) = self.open.pop_first()
            && [node.untrack(id), node.untrack(id)] != [true, false]
        {
            return Err(format!("{id:?} does not end exactly once"));
        }
        Ok(())
    }

    /// Checks that no event of the last ring is missing.
    fn check_open(&self, me: MemberId) -> Found {
        let is_overdue = |track: &&Track| {
            let line = self.line(track.slot);
            let is_stale = line.get(1).is_some_and(|next| track.successor != Some(*next));
            (line.first() == Some(&me)) == (track.awaited == Awaited::Coming)
                || (track.awaited == Awaited::LeavingOrNext && is_stale)
        };
        match self.open.values().find(is_overdue) {
            Some(track) => Err(format!("{track:?} lacks an event, in {:?}", self.reported)),
            None => Ok(()),
        }
    }

    /// The preference order of a slot in the last ring.
    fn line(&self, slot: usize) -> Vec<MemberId> {
        let members = self.reported.iter().flat_map(|placement| placement.members());
        Ring::of(&members.collect()).line(slot)
    }
}

const CHANGE_EVERY: Nanos = 250_000_000;

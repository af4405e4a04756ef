//! Keys that are tracked: what core is asked to track, and what it tells of it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ring_core::Node;
use ring_core::ids::MemberId;
use ring_core::node::Awaited;
use ring_core::ring::{RingEvent, TrackError, TrackId};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};

use crate::sys::locks::Mutex;

/// What is told of a key that is tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tracked {
    /// It has left this member. Nothing follows.
    Left {
        /// The new owner; none when there is none, or when this node has ended.
        to: Option<MemberId>,
    },
    /// Another member is the next in line.
    Next {
        /// It.
        new: MemberId,
        /// Who was it until now, if anybody.
        old: Option<MemberId>,
    },
    /// This member owns it now. Nothing follows.
    Came,
}

/// A wish to track, on its way to core.
pub(crate) struct Tracking {
    pub(crate) key: Bytes,
    pub(crate) awaited: Awaited,
    pub(crate) queue: Arc<Queue>,
    pub(crate) answer: oneshot::Sender<Result<TrackId, TrackError>>,
}

/// What was told and not taken.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    more: Notify,
}

#[derive(Debug, Default)]
struct State {
    events: VecDeque<Tracked>,
    ended: bool,
}

/// Changes of the next in line that wait; of more, the last two become one.
const WAITING: usize = 16;

impl Queue {
    /// Resolves when something was told since it last did, or the node has ended.
    pub(crate) fn more(&self) -> Notified<'_> {
        self.more.notified()
    }

    /// What was told first of what waits, and whether the node has ended.
    pub(crate) fn take(&self) -> (Option<Tracked>, bool) {
        let mut state = self.state.lock();
        (state.events.pop_front(), state.ended)
    }

    fn emit(&self, tracked: Tracked) {
        let mut state = self.state.lock();
        let is_full = state.events.len() >= WAITING;
        match (state.events.back_mut(), tracked) {
            (Some(Tracked::Next { new, .. }), Tracked::Next { new: newer, .. }) if is_full => {
                *new = newer;
            }
            _ => state.events.push_back(tracked),
        }
        drop(state);
        self.more.notify_one();
    }
}

/// Core's side: who is told of which track.
#[derive(Default)]
pub(crate) struct Tracks(BTreeMap<TrackId, Arc<Queue>>);

impl Tracks {
    /// Begins what was wished for. Nobody may wait for it any more.
    pub(crate) fn begin(&mut self, node: &mut Node, tracking: Tracking) {
        let Tracking { key, awaited, queue, answer } = tracking;
        let result = node.track(&key, awaited);
        let begun = result.ok();
        if answer.send(result).is_err() {
            begun.map(|track| node.untrack(track));
        } else if let Some(track) = begun {
            self.0.insert(track, queue);
        }
    }

    /// Ends a track that nobody wants any more.
    pub(crate) fn end(&mut self, node: &mut Node, track: TrackId) {
        self.0.remove(&track);
        node.untrack(track);
    }

    /// Tells what concerns one track; what concerns the whole member is given back.
    pub(crate) fn emit(&mut self, event: RingEvent) -> Option<RingEvent> {
        let (track, tracked) = match event {
            RingEvent::Move { .. } | RingEvent::Steal { .. } => return Some(event),
            RingEvent::Left { track, to } => (track, Tracked::Left { to }),
            RingEvent::NextChanged { track, new, old } => (track, Tracked::Next { new, old }),
            RingEvent::Came { track } => (track, Tracked::Came),
        };
        if let Some(queue) = self.0.get(&track) {
            queue.emit(tracked);
        }
        if !matches!(tracked, Tracked::Next { .. }) {
            self.0.remove(&track);
        }
        None
    }
}

impl Drop for Tracks {
    fn drop(&mut self) {
        for queue in self.0.values() {
            queue.state.lock().ended = true;
            queue.more.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_that_nobody_takes_become_one_and_the_end_stays() {
        let queue = Queue::default();
        let member = |n| MemberId(u64::try_from(n).unwrap());
        for n in 1..=100 {
            queue.emit(Tracked::Next { new: member(n + 1), old: Some(member(n)) });
        }
        queue.emit(Tracked::Left { to: None });
        let events = std::mem::take(&mut queue.state.lock().events);
        assert_eq!(events.len(), WAITING + 1);
        assert_eq!(events[WAITING - 1], Tracked::Next { new: member(101), old: Some(member(16)) });
        assert_eq!(events[WAITING], Tracked::Left { to: None });
    }
}

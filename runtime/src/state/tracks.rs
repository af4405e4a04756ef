//! Tracked keys: keys for which the application is notified when their owner changes. This module
//! passes tracking requests to core and queues the notifications.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ring_core::Node;
use ring_core::ids::MemberId;
use ring_core::node::Awaited;
use ring_core::ordered::OrdMap;
use ring_core::ring::{RingEvent, TrackError, TrackId};
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};

use crate::sys::locks::Mutex;

/// A notification about a tracked key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tracked {
    /// This member no longer owns the key. This is the last notification.
    Left {
        /// The new owner. `None` if there is none or this node has stopped.
        to: Option<MemberId>,
    },
    /// A different member is now next in line. That member would own the key if the current owner
    /// failed.
    Next {
        /// The member that is now next in line.
        new: MemberId,
        /// The member that was next in line, if any.
        old: Option<MemberId>,
    },
    /// This member now owns the key. This is the last notification.
    Came,
}

/// A tracking request on its way to core.
pub(crate) struct Tracking {
    pub(crate) key: Bytes,
    pub(crate) awaited: Awaited,
    pub(crate) queue: Arc<Queue>,
    pub(crate) answer: oneshot::Sender<Result<TrackId, TrackError>>,
}

/// Notifications that the application has not yet read.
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

/// The maximum number of queued `Tracked::Next` notifications. Further notifications are merged
/// into the last queued one.
const WAITING: usize = 16;

impl Queue {
    /// Resolves after a new notification, or when the node stops.
    pub(crate) fn more(&self) -> Notified<'_> {
        self.more.notified()
    }

    /// Returns the oldest notification, and whether the node has stopped.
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

/// The core thread's map from the id of each tracked key to its notification queue.
#[derive(Default)]
pub(crate) struct Tracks(OrdMap<TrackId, Arc<Queue>>);

impl Tracks {
    /// Starts tracking a key. The tracking is undone if the caller is already gone.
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

    /// Stops tracking a key after the application has dropped its `Track`.
    pub(crate) fn end(&mut self, node: &mut Node, track: TrackId) {
        self.0.remove(&track);
        node.untrack(track);
    }

    /// Queues an event for the `Track` that it concerns. An event that concerns no `Track` is
    /// returned instead.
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
    fn unread_changes_are_merged_and_the_last_notification_is_kept() {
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

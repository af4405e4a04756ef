//! Requests that wait for room in a queue, in arrival order.
//!
//! Each handler has a fixed number of places in its queue. A request that finds none blocks the
//! later requests of all handlers of that queue, so that the host gets them in order. The next
//! drain frees places.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use super::{Added, Queue};
use crate::op::request::handler::Session;
use crate::sys::sync::lock;

/// The waiting requests of one queue. Core bounds the number of them that have not ended.
#[derive(Default)]
pub(crate) struct Line(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    sessions: VecDeque<Arc<Session>>,
    /// The number of requests left after ended ones were last removed.
    kept: usize,
    is_closed: bool,
}

impl Line {
    /// Adds a request, and admits those that have a place. [`Queue::announce`] must follow.
    pub(crate) fn push(&self, session: Arc<Session>, queue: &Queue) -> Added {
        let mut waiting = lock(&self.0);
        if waiting.is_closed {
            return Added::Dropped;
        }
        if waiting.sessions.len() >= 2 * waiting.kept + ENDED_SPARE {
            waiting.sessions.retain(|session| session.is_waiting());
            waiting.kept = waiting.sessions.len();
        }
        waiting.sessions.push_back(session);
        waiting.admit(queue)
    }

    /// Admits the requests that now have a place. [`Queue::announce`] must follow.
    pub(crate) fn admit(&self, queue: &Queue) -> Added {
        lock(&self.0).admit(queue)
    }

    /// Drops all requests and refuses later ones, because the queue is freed.
    pub(crate) fn close(&self) {
        let closed = Waiting { is_closed: true, ..Waiting::default() };
        let before = std::mem::replace(&mut *lock(&self.0), closed);
        drop(before); // with no lock held
    }
}

impl Waiting {
    /// Adds the events under the line's lock, so that two threads cannot swap them.
    fn admit(&mut self, queue: &Queue) -> Added {
        let mut events = Vec::new();
        while let Some(session) = self.sessions.front() {
            if session.is_waiting() {
                let Some(event) = session.event() else { break };
                events.push(event);
            }
            self.sessions.pop_front();
        }
        if events.is_empty() { Added::Quietly } else { queue.add(events) }
    }
}

/// The number of ended requests that a short line may keep.
const ENDED_SPARE: usize = 64;

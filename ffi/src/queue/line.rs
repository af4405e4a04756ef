//! Requests that wait for room in a queue, in arrival order.
//!
//! Each handler has a fixed number of *places* in its queue, and each queued request takes one. A
//! request that finds no free place blocks the later requests of all handlers of that queue, so
//! that the host program gets the requests in order. Places become free when the host drains the
//! queue.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use super::{Added, Queue};
use crate::op::request::handler::Session;
use crate::sys::sync::lock;

/// The waiting requests of one queue. The node limits the number of live requests, and `push`
/// prunes the requests that have ended.
#[derive(Default)]
pub(crate) struct Line(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    sessions: VecDeque<Arc<Session>>,
    /// The length of `sessions` after it was last pruned of ended requests.
    kept: usize,
    is_closed: bool,
}

impl Line {
    /// Adds a request, and moves the waiting requests that have a free place into the queue.
    /// [`Queue::announce`] must follow.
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
    /// Moves requests that have a place into the queue. The line's lock is held meanwhile, so that
    /// concurrent threads cannot reorder the events.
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

/// The line is pruned when its length reaches twice `kept` plus this margin.
const ENDED_SPARE: usize = 64;

//! What a node owes its host beside core's calls: operations of its own, requests that it handed out, ends of streams.
//!
//! Invariants:
//! 1. Whoever takes an operation out of `ops` tells its DONE, and nobody else: so each has exactly one.
//! 2. A request that was handed out is in `sessions` until it is answered, given up or late. Whoever takes it out
//!    decides which.
//! 3. When the node has ended, `end_own` has emptied all of it: nothing is told afterwards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use libring::{Canceller, Failure, RequestId};
use ring_core::ids::len_u64;
use ring_core::request::STREAMS_MAX;
use tokio::sync::oneshot;

use super::Handle;
use super::event::failed;
use crate::error::Fault;
use crate::header::status;
use crate::header::types::RING_EV_DONE;
use crate::op::pager::Pager;
use crate::op::request::handler::{Route, Session};
use crate::op::request::stream::Stream;
use crate::op::semaphore::Waiting;
use crate::queue::sink::{Sink, Target};
use crate::queue::{Event, Queue, User};
use crate::sys::sync::lock;

/// Ids from here on are given here; core never makes so many calls. They say what they name, so that one that was
/// never given, or to something else, is known as such for ever: bits 0 to 6 are 0, or the place of a stream among those
/// that follow an id; 7 to 13 how many follow it; 14 whether it is that of a request that was handed out; from 15 on
/// a number that counts up. Of these there are 2^48: as many as a million a second make in nine years.
pub(crate) const PENDING_BIT: u64 = 1 << 63;
const INDEX: u64 = 127;
const COUNT_SHIFT: u32 = 7;
const SESSION: u64 = 1 << 14;
const NUMBER_SHIFT: u32 = 15;
const _: () = assert!(STREAMS_MAX <= 127);

/// All of it, of one node.
#[derive(Default)]
pub(crate) struct PendingOps {
    /// So many numbers were given.
    given: AtomicU64,
    ops: Mutex<Ops>,
    pub(crate) pagers: Mutex<BTreeMap<u64, Arc<Pager>>>,
    pub(crate) sessions: Mutex<Sessions>,
    streams: Mutex<BTreeMap<u64, Arc<Stream>>>,
}

/// Requests that were handed out.
#[derive(Default)]
pub(crate) struct Sessions {
    pub(crate) open: BTreeMap<u64, Arc<Session>>,
    /// Those whose deadline passed before they were answered, the latest [`LATE_MAX`]: their hosts may answer them still.
    pub(crate) late: BTreeSet<u64>,
}

impl Sessions {
    pub(crate) fn is_late(&mut self, session: u64) {
        self.late.insert(session);
        if self.late.len() > LATE_MAX {
            self.late.pop_first();
        }
    }
}

/// Operations that have not ended.
#[derive(Default)]
struct Ops {
    all: BTreeMap<u64, Entry>,
    /// So many are requests of this node...
    requests: usize,
    /// ... and so many last until something happens.
    lasting: usize,
}

impl Ops {
    fn count_of(&mut self, op_kind: &OpKind) -> Option<&mut usize> {
        match op_kind {
            OpKind::Request(..) | OpKind::Task { .. } => Some(&mut self.requests),
            OpKind::Handle(_) | OpKind::Track(_) => Some(&mut self.lasting),
            OpKind::Respond => None, // as many as there are requests handed out
            OpKind::Hold(_) | OpKind::Claim(_) => None, // as many as core has calls
        }
    }
}

/// An operation that has not ended.
pub(crate) struct Entry {
    pub(crate) tag: u64,
    pub(crate) sink: Sink,
    pub(crate) op_kind: OpKind,
}

pub(crate) enum OpKind {
    /// And whether the streams of its response are taken.
    Request(Canceller, bool),
    Handle(Arc<Route>),
    Respond,
    /// Something short.
    Task {
        /// It changes something.
        changes: bool,
    },
    /// Waits for a permit, a lock or a leadership.
    Hold(Arc<Waiting>),
    /// Waits for a subscription, or for a claim: then with the call that ends when it is cancelled.
    Claim(Arc<OnceLock<RequestId>>),
    /// Dropped, it ends the task.
    Track(#[expect(dead_code, reason = "it is only dropped")] oneshot::Sender<()>),
}

/// What is to be cancelled.
enum Found {
    Request(Canceller),
    Handle(Arc<Route>),
    Respond,
    Hold(Arc<Waiting>),
    Claim(Arc<OnceLock<RequestId>>),
    Track,
    Task { changes: bool },
}

impl PendingOps {
    /// An operation's id; those of its streams, [`STREAMS_MAX`] at most, follow it.
    pub(crate) fn new_op(&self, streams: usize) -> u64 {
        self.new_ids(0, streams)
    }

    /// The id of a request that is handed out; those of its streams follow it.
    pub(crate) fn new_session(&self, streams: usize) -> u64 {
        self.new_ids(SESSION, streams)
    }

    /// The id of a stream that follows nothing.
    pub(crate) fn new_stream(&self) -> u64 {
        self.new_ids(0, 1) + 1
    }

    fn new_ids(&self, kind: u64, streams: usize) -> u64 {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        PENDING_BIT | number << NUMBER_SHIFT | kind | len_u64(streams) << COUNT_SHIFT
    }

    /// Whether an id was given to a request that was handed out.
    pub(crate) fn was_session(&self, id: u64) -> bool {
        self.was_given(id) && id & SESSION != 0 && id & INDEX == 0
    }

    /// Whether an id was given to a stream.
    fn was_stream(&self, id: u64) -> bool {
        let (index, count) = (id & INDEX, id >> COUNT_SHIFT & INDEX);
        self.was_given(id) && (1..=count).contains(&index)
    }

    fn was_given(&self, id: u64) -> bool {
        id >= PENDING_BIT
            && (id & !PENDING_BIT) >> NUMBER_SHIFT < self.given.load(Ordering::Relaxed)
    }

    /// Whether so many requests of this node have not ended: RING_AGAIN.
    pub(crate) fn check_requests(&self, most: usize) -> Result<(), Fault> {
        check_room("the table of requests", lock(&self.ops).requests, most)
    }

    /// Whether too many handlers and tracked keys have not ended: RING_AGAIN.
    pub(crate) fn check_lasting(&self, tracks: usize) -> Result<(), Fault> {
        check_room(
            "the table of handlers and tracks",
            lock(&self.ops).lasting,
            LASTING_MAX.max(tracks),
        )
    }

    pub(crate) fn add_op(&self, id: u64, entry: Entry) {
        let mut ops = lock(&self.ops);
        if let Some(count) = ops.count_of(&entry.op_kind) {
            *count += 1;
        }
        ops.all.insert(id, entry);
    }

    /// Takes an operation out: its end is to be told.
    pub(crate) fn take_op(&self, id: u64) -> Option<Entry> {
        let mut ops = lock(&self.ops);
        let entry = ops.all.remove(&id)?;
        if let Some(count) = ops.count_of(&entry.op_kind) {
            *count -= 1;
        }
        Some(entry)
    }

    pub(crate) fn has_op(&self, id: u64) -> bool {
        lock(&self.ops).all.contains_key(&id)
    }

    /// Adds events of an operation, unless it has ended: none may follow its DONE.
    pub(crate) fn push_while_open(&self, id: u64, queue: &Queue, events: Vec<Event>) {
        let ops = lock(&self.ops);
        if ops.all.contains_key(&id) {
            let added = queue.add(events);
            drop(ops);
            queue.announce(added);
        }
    }

    pub(crate) fn add_stream(&self, stream: &Arc<Stream>) {
        lock(&self.streams).insert(stream.id(), Arc::clone(stream));
    }

    /// A stream that has not ended.
    pub(crate) fn stream(&self, id: u64) -> Result<Arc<Stream>, Fault> {
        match lock(&self.streams).get(&id) {
            Some(stream) => Ok(Arc::clone(stream)),
            None if self.was_stream(id) => Err(Fault::closed()),
            None => Err(Fault::invalid("no such stream: the id was never given to one")),
        }
    }

    fn ops_that(&self, matches: impl Fn(&Entry) -> bool) -> Vec<u64> {
        lock(&self.ops).all.iter().filter(|(_, entry)| matches(entry)).map(|(&id, _)| id).collect()
    }
}

impl Handle {
    /// Ends an operation; false: it has ended before.
    pub(crate) fn end_op(&self, id: u64, status: Result<u64, Fault>) -> bool {
        self.end_op_with(id, status.map(|a| (a, Bytes::new())))
    }

    /// As `end_op`, with what the operation found.
    pub(crate) fn end_op_with(&self, id: u64, status: Result<(u64, Bytes), Fault>) -> bool {
        let Some(entry) = self.pending.take_op(id) else { return false };
        let (tag, kind) = (entry.tag, RING_EV_DONE);
        let event = match status {
            Ok((a, data)) => Event { tag, id, kind, a, data, ..Event::default() },
            Err(fault) => failed(entry.tag, id, &fault),
        };
        self.emit_end(&entry.sink, event);
        true
    }

    /// Tells the end of an operation that was taken out.
    pub(crate) fn emit_end(&self, sink: &Sink, event: Event) {
        sink.push(event);
        self.end_one();
    }

    pub(crate) fn forget_stream(&self, id: u64) {
        let forgotten = lock(&self.pending.streams).remove(&id);
        drop(forgotten); // with no lock held
    }

    /// Cancels an operation of this layer, or gives up a request that was handed out. False: it has ended.
    pub(crate) fn cancel_pending(self: &Arc<Self>, id: u64) -> bool {
        let pager = lock(&self.pending.pagers).get(&id).cloned();
        if let Some(pager) = pager {
            return pager.cancel(self);
        }
        let found = lock(&self.pending.ops).all.get(&id).map(|entry| match &entry.op_kind {
            OpKind::Request(canceller, _) => Found::Request(canceller.clone()),
            OpKind::Handle(route) => Found::Handle(Arc::clone(route)),
            OpKind::Respond => Found::Respond,
            OpKind::Hold(waiting) => Found::Hold(Arc::clone(waiting)),
            OpKind::Task { changes } => Found::Task { changes: *changes },
            OpKind::Track(_) => Found::Track,
            OpKind::Claim(call) => Found::Claim(Arc::clone(call)),
        });
        match found {
            // Its DONE comes when core knows what became of it.
            Some(Found::Request(canceller)) => {
                canceller.cancel();
                true
            }
            Some(Found::Handle(route)) => route.close(self) && self.end_op(id, Err(cancelled())),
            Some(Found::Track | Found::Task { changes: false }) => {
                self.end_op(id, Err(cancelled()))
            }
            Some(Found::Task { changes: true }) => self.end_op(id, Err(unknown())),
            Some(Found::Hold(waiting)) => {
                let ended = self.end_op(id, Err(cancelled()));
                if ended {
                    self.abandon(&waiting);
                }
                ended
            }
            Some(Found::Claim(call)) => {
                let ended = self.end_op(id, Err(cancelled()));
                if let Some(&request) = call.get() {
                    self.node.abandon(request);
                }
                ended
            }
            Some(Found::Respond) => false,
            None => {
                let session = lock(&self.pending.sessions).open.remove(&id);
                session.is_some_and(|session| session.abandon())
            }
        }
    }

    /// The node is to end: what lasts until it is cancelled is cancelled.
    pub(crate) fn cancel_lasting(self: &Arc<Self>) {
        self.jobs.cancel_all();
        let lasts = |entry: &Entry| match entry.op_kind {
            OpKind::Handle(_) | OpKind::Track(_) | OpKind::Hold(_) | OpKind::Claim(_) => true,
            OpKind::Request(..) | OpKind::Respond | OpKind::Task { .. } => false,
        };
        let pagers: Vec<u64> = lock(&self.pending.pagers).keys().copied().collect();
        for id in pagers.into_iter().chain(self.pending.ops_that(lasts)) {
            self.cancel_pending(id);
        }
        let sessions = std::mem::take(&mut lock(&self.pending.sessions).open);
        for session in sessions.into_values() {
            session.abandon();
        }
    }

    /// The node has ended: so has everything of it.
    pub(crate) fn end_pending(&self) {
        self.jobs.stop();
        let sessions = std::mem::take(&mut *lock(&self.pending.sessions));
        drop(sessions); // with no lock held
        let streams = std::mem::take(&mut *lock(&self.pending.streams));
        for stream in streams.into_values() {
            stream.end();
        }
        for id in self.pending.ops_that(|_| true) {
            let Some(entry) = self.pending.take_op(id) else { continue };
            let fault = match &entry.op_kind {
                // Core's thread has ended and said nothing: it may have been handled.
                OpKind::Request(..) => {
                    let maybe = libring::RequestFailure::Closed { maybe: true };
                    self.fault(libring::Error::Request(maybe))
                }
                OpKind::Task { changes: true } => {
                    self.fault(libring::Error::Failed(Failure::Closed { maybe: true }))
                }
                OpKind::Task { changes: false } => {
                    self.fault(libring::Error::Failed(Failure::Closed { maybe: false }))
                }
                OpKind::Handle(_)
                | OpKind::Respond
                | OpKind::Track(_)
                | OpKind::Hold(_)
                | OpKind::Claim(_) => cancelled(),
            };
            self.emit_end(&entry.sink, failed(entry.tag, id, &fault));
        }
    }
}

impl User for Handle {
    fn on_queue_freed(self: Arc<Self>, queue: &Queue) {
        let is_it = |other: &Arc<Queue>| std::ptr::eq(Arc::as_ptr(other), queue);
        let pagers: Vec<u64> = lock(&self.pending.pagers)
            .iter()
            .filter(|(_, pager)| is_it(&pager.queue))
            .map(|(&id, _)| id)
            .collect();
        let ops = self.pending.ops_that(|entry| match &entry.sink.target {
            Target::Queue(other) => is_it(other),
            Target::Call(_) => false,
        });
        for id in pagers.into_iter().chain(ops) {
            self.cancel_pending(id);
        }
        let sessions: Vec<Arc<Session>> = {
            let mut sessions = lock(&self.pending.sessions);
            sessions
                .open
                .extract_if(.., |_, session| is_it(session.queue()))
                .map(|(_, s)| s)
                .collect()
        };
        for session in sessions {
            session.abandon();
        }
        let streams: Vec<Arc<Stream>> = lock(&self.pending.streams)
            .values()
            .filter(|stream| is_it(&stream.queue))
            .cloned()
            .collect();
        for stream in streams {
            stream.reset(true, true);
        }
    }
}

pub(crate) fn cancelled() -> Fault {
    Fault::new(status::RING_CANCELLED, "cancelled")
}

fn unknown() -> Fault {
    Fault::from(libring::Error::Failed(Failure::OutcomeUnknown))
}

fn check_room(what: &'static str, count: usize, most: usize) -> Result<(), Fault> {
    if count < most {
        return Ok(());
    }
    let limit = ring_core::ids::len_u64(most);
    Err(libring::Error::from(libring::Refused::Full { what, limit }).into())
}

/// Handlers and tracked keys of a node, unless `limits.tracks` is higher.
const LASTING_MAX: usize = 1 << 16;
/// So many requests that were late are known as such.
const LATE_MAX: usize = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// Streams, operations and requests are told apart by their ids alone, also long after they ended.
    #[test]
    fn an_id_says_what_it_was_given_to() {
        let pending = PendingOps::default();
        let (op, session, alone) =
            (pending.new_op(2), pending.new_session(STREAMS_MAX), pending.new_stream());
        let last = session + len_u64(STREAMS_MAX);
        for stream in [op + 1, op + 2, session + 1, last, alone] {
            assert!(pending.was_stream(stream) && !pending.was_session(stream), "{stream:#x}");
            assert_eq!(
                pending.stream(stream).err().map(|fault| fault.code),
                Some(status::RING_CLOSED)
            );
        }
        assert!(
            pending.was_session(session) && !pending.was_session(op) && !pending.was_session(alone)
        );
        let later = PendingOps::default();
        for _ in 0..4 {
            later.new_op(0);
        }
        let never = later.new_session(1);
        for other in
            [0, 1, PENDING_BIT - 1, op, op + 3, session, last + 1, alone + 1, never, never + 1]
        {
            assert!(!pending.was_stream(other), "{other:#x}");
            assert_eq!(
                pending.stream(other).err().map(|fault| fault.code),
                Some(status::RING_INVALID)
            );
        }
        assert!(!pending.was_session(never));
        assert!(pending.new_op(0) > alone, "they rise");
    }
}

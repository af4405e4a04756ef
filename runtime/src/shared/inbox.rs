//! Core's inbox, and the seat of the thread that works it off.
//!
//! One thread at a time runs core: the one that holds the *seat*. That is core's own thread, which
//! the inbox wakes, or a thread that has just put something in and found the seat free. The second
//! way saves two hand-overs, and each costs as much as many turns. It is the way of tasks that have
//! read from a connection, of the log's and the store's threads, and of a caller that is alone.
//! Under load a task first lets the other tasks run, so that they share the turn ([`Deferred`]).
//!
//! 1. *Order.* Only the holder of the seat takes from the inbox. It works off what it took before
//!    it lets go.
//! 2. *Nothing is left.* A thread that leaves the seat looks into the inbox once more. A thread
//!    that puts something in and finds the seat taken does nothing. One of the two sees what the
//!    other did.
//! 3. *Few turns.* A thread that is not core's makes one turn, and up to [`TURNS_MAX`] if more has
//!    come meanwhile. It leaves the rest to core's thread. So core's thread works under load, and
//!    the task of a connection reads on.
//! 4. *Core's thread keeps time.* It is woken when the turn of another thread has brought a
//!    deadline forward. It also ends the node: other threads leave an end, a halt or a defect to
//!    it.
//! 5. *No lock but the seat* is held by the thread that runs core, and only core's own thread
//!    blocks on the seat. So what a turn calls may do anything, also put something into the inbox.
//!
//! A thread that the system suspends while it holds the seat holds core up, as core's thread would.

use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, mpsc};

use ring_core::call::Call;
use ring_core::error::Refused;
use ring_core::ids::{ConnId, LogSeq, RequestId};
use ring_core::io::{Dial, Input};
use ring_core::node::View;
use ring_core::ring::TrackId;
use ring_core::shard::task::StoreDone;
use ring_core::time::Instant;
use ring_core::wire::Message;
use tokio::sync::{Notify, oneshot};

use super::request_command::RequestCommand;
use super::resolved::Resolved;
use super::tracks::Tracking;
use crate::net::link::Link;
use crate::net::udp::Addressed;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::{Closed, Mailbox, PushError, Taken};
use crate::sys::node_thread::as_node_thread;

/// Everything that waits for core, and core itself.
pub(crate) struct Inbox {
    items: Mailbox<Item>,
    /// None: core has not begun, or has ended.
    core_lock: Mutex<Option<Box<dyn Core>>>,
    /// Woken when the inbox was full and is not any more.
    room: Notify,
    /// Requests of this node that core has.
    asked: AtomicUsize,
    /// Requests that this node handles.
    handling: AtomicUsize,
}

/// What reaches core.
pub(crate) enum Item {
    Connected {
        link: Arc<Link>,
        dial: Option<Dial>,
    },
    Messages {
        conn: ConnId,
        messages: Vec<Message>,
    },
    Disconnected {
        conn: ConnId,
    },
    Datagrams(Vec<Addressed>),
    Stored {
        upto: LogSeq,
    },
    Store(Vec<StoreDone>),
    /// See [`ring_core::node::Node::compact_wal`].
    CompactWal {
        bytes_min: u64,
    },
    Input(Input),
    Call {
        request: RequestId,
        call: Call,
    },
    RequestCommand(RequestCommand),
    Join {
        addresses: Vec<String>,
        answer: oneshot::Sender<Result<(), Refused>>,
    },
    Resolved(Resolved),
    Look(Look),
    /// Log output that arose on a thread which does not log for this node.
    Log(Box<dyn FnOnce() + Send>),
    /// The node is about to close: answer the waiting watches, then drop the sender.
    EndWaits(mpsc::Sender<()>),
    Track(Tracking),
    Untrack(TrackId),
}

/// Looks at core between two turns, and must not hold it up.
pub(crate) type Look = Box<dyn FnOnce(View<'_>, Instant) + Send>;

/// Core and its world, as the threads see them that run it.
pub(crate) trait Core: Send {
    /// On core's thread: works off everything that waits.
    fn work(&mut self) -> Next;
    /// On another thread: works off what waits. True: there is something to do for core's thread.
    fn work_here(&mut self) -> bool;
    /// On core's thread, at last: tells all others that the node has ended.
    fn end(self: Box<Self>);
}

/// What core's thread does next.
pub(crate) enum Next {
    /// It waits: without an end if there is none.
    Wait(Option<std::time::Instant>),
    /// The node ends.
    End,
}

/// A turn that a task owes. When it is dropped, core's thread makes it.
#[must_use]
pub(crate) struct Deferred<'a>(Option<&'a Inbox>);

impl Deferred<'_> {
    /// Lets the other tasks that are ready put theirs in, and makes one turn for all.
    pub(crate) async fn turn(mut self) {
        tokio::task::yield_now().await;
        if let Some(inbox) = self.0.take().filter(|inbox| !inbox.items.is_empty()) {
            inbox.work_here();
        }
    }
}

impl Drop for Deferred<'_> {
    fn drop(&mut self) {
        if let Some(inbox) = self.0 {
            inbox.items.wake();
        }
    }
}

impl Inbox {
    pub(crate) fn new() -> Self {
        Self {
            items: Mailbox::new(),
            core_lock: Mutex::new(None),
            room: Notify::new(),
            asked: AtomicUsize::new(0),
            handling: AtomicUsize::new(0),
        }
    }

    /// Hands something to core's thread, unless the node has ended.
    pub(crate) fn put(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        self.items.push(item, bytes)
    }

    /// As `put`; if core is idle it runs on this very thread. Call it only from a thread that has
    /// nothing better to do and holds no lock.
    pub(crate) fn put_here(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        self.items.push_quietly(item, bytes)?;
        self.work_here();
        Ok(())
    }

    /// As `put`, but the turn is up to the caller.
    pub(crate) fn put_deferred(&self, item: Item, bytes: usize) -> Result<Deferred<'_>, Closed> {
        self.items.push_quietly(item, bytes)?;
        Ok(Deferred(Some(self)))
    }

    /// As `put`, unless the inbox is full; with `here` as `put_here`.
    pub(crate) fn put_if_room(
        &self,
        item: Item,
        bytes: usize,
        here: bool,
    ) -> Result<(), PushError> {
        self.items.push_quietly_if_room(item, bytes, BYTES_MAX)?;
        if here {
            self.work_here();
        } else {
            self.items.wake();
        }
        Ok(())
    }

    /// Waits while the inbox is full. Then as `put` or, if there are few bytes and this node has
    /// little to do, as `put_here`.
    pub(crate) async fn put_when_room(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            // Before the look: a wake-up in between is not lost.
            room.as_mut().enable();
            if self.items.bytes() < BYTES_MAX {
                break;
            }
            room.await;
        }
        if bytes > HERE_BYTES || !self.is_calm() {
            return self.put(item, bytes);
        }
        // Several messages in one read are a sign of load: other connections may have some, too.
        if matches!(&item, Item::Messages { messages, .. } if messages.len() > 1) {
            self.put_deferred(item, bytes)?.turn().await;
            return Ok(());
        }
        self.put_here(item, bytes)
    }

    /// Hands core an input, unless the node has ended.
    pub(crate) fn put_input(&self, input: Input) {
        let _: Result<(), Closed> = self.put(Item::Input(input), 0);
    }

    /// Hands core something about requests, unless the node has ended.
    pub(crate) fn command(&self, command: RequestCommand) {
        let _: Result<(), Closed> = self.put(Item::RequestCommand(command), 0);
    }

    /// Hands core a handler's answer. The only handler that runs has nobody to share a turn with.
    pub(crate) fn respond(&self, command: RequestCommand) -> Result<(), Closed> {
        let is_alone = self.handling.load(Ordering::Relaxed) <= 1;
        let item = Item::RequestCommand(command);
        if is_alone { self.put_here(item, 0) } else { self.put(item, 0) }
    }

    /// Runs core, on its own thread, until the node ends.
    pub(crate) fn serve(&self, core: Box<dyn Core>) {
        *self.core_lock.lock() = Some(core);
        loop {
            let mut core_lock = self.core_lock.lock();
            let core = core_lock.as_mut().expect("only this thread takes it away");
            match core.work() {
                Next::Wait(until) => {
                    drop(core_lock);
                    // As in `is_waited_for`.
                    fence(Ordering::SeqCst);
                    self.items.wait(until);
                }
                Next::End => {
                    let core = core_lock.take();
                    drop(core_lock);
                    return core.into_iter().for_each(|core| core.end());
                }
            }
        }
    }

    /// Lets core work off what waits, on this thread if the seat is free.
    fn work_here(&self) {
        for _ in 0..TURNS_MAX {
            // The other half is in `is_waited_for` and `serve`. One thread puts something in and
            // finds the seat taken; another leaves the seat and looks into the inbox. One of them
            // sees what the other did.
            fence(Ordering::SeqCst);
            let Some(mut core_lock) = self.core_lock.try_lock() else { return };
            let Some(core) = &mut *core_lock else {
                return self.items.wake();
            };
            let wants_thread = as_node_thread(|| core.work_here());
            drop(core_lock);
            if wants_thread {
                break;
            }
            // Mostly an answer that has come meanwhile: to wake another thread for it takes longer
            // than to take it.
            if !self.is_waited_for() {
                return;
            }
        }
        self.items.nudge();
    }

    /// For a thread that has just left the seat: whether something has come meanwhile.
    fn is_waited_for(&self) -> bool {
        fence(Ordering::SeqCst);
        !self.items.is_empty()
    }

    /// For the holder of the seat: everything that waits.
    pub(crate) fn take_now(&self, into: &mut Vec<Item>) -> Taken {
        self.note_room(self.items.take_now(into))
    }

    /// Everything that waits, or comes until then. Where there is no core.
    #[cfg(any(test, feature = "__bench"))]
    pub(crate) fn take(&self, into: &mut Vec<Item>, until: Option<std::time::Instant>) -> Taken {
        self.note_room(self.items.take(into, until))
    }

    fn note_room(&self, taken: Taken) -> Taken {
        if matches!(taken, Taken::Items(bytes) if bytes >= BYTES_MAX) {
            self.room.notify_waiters();
        }
        taken
    }

    /// Core says how many requests it has: of this node, and handled by it.
    pub(crate) fn set_load(&self, asked: usize, handling: usize) {
        self.asked.store(asked, Ordering::Relaxed);
        self.handling.store(handling, Ordering::Relaxed);
    }

    /// True when nothing waits for core, nor is much to come soon.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_calm() && self.items.is_empty()
    }

    /// True while few requests are under way. With many it is worth while to wait for more to share
    /// a turn or a write.
    fn is_calm(&self) -> bool {
        let few = |count: &AtomicUsize| count.load(Ordering::Relaxed) <= CALM_MAX;
        few(&self.asked) && few(&self.handling)
    }

    /// Answers the watches that wait at this member with its present revision, and blocks until
    /// then. A restarted replica has no history, so a watch can resume only from that revision.
    pub(crate) fn end_waits(&self) {
        let (done, ended) = mpsc::channel();
        if self.put(Item::EndWaits(done), 0).is_ok() {
            let _: Result<(), mpsc::RecvTimeoutError> = ended.recv_timeout(END_WAITS_TIMEOUT);
        }
    }

    /// Takes nothing more. Core works off what waits, and the node ends.
    pub(crate) fn close(&self) {
        self.items.close();
        self.room.notify_waiters();
    }

    /// Drops what came after core had taken its last. A caller that waits for it hears of the
    /// end by that.
    pub(crate) fn clear(&self) {
        let mut left = Vec::new();
        let _: Taken = self.take_now(&mut left);
        drop(left); // with no lock held
    }
}

/// Bytes that wait for core; readers of connections wait at more.
const BYTES_MAX: usize = 64 << 20;
/// Most bytes that are worked off by the task that has read them.
const HERE_BYTES: usize = 16 << 10;
/// Most turns in a row of a thread that is not core's, in case more has come meanwhile.
const TURNS_MAX: usize = 3;
/// How long a closing member waits for its store to answer the watches.
const END_WAITS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);
/// Most requests that count as few.
const CALM_MAX: usize = 4;

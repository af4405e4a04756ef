//! The input queue of core, and the lock that decides which thread processes the queue.
//!
//! In a *turn*, core processes the queued items. One thread at a time runs core: the holder of the
//! *core lock*. The holder is either the core thread, which the inbox wakes, or a thread that has
//! just queued an item and found the lock free. Running core on the queuing thread saves two thread
//! switches, and a single thread switch costs as much time as many turns. This shortcut is used by
//! connection readers, the WAL and store threads, and a caller whose call is the only one in
//! flight. Under load, a task first yields to other tasks, so that one turn processes the items of
//! all those tasks ([`Deferred`]).
//!
//! 1. *Order.* Only the holder of the core lock takes items from the inbox, and it processes them
//!    before it releases the lock.
//! 2. *No lost items.* A thread checks the inbox again after releasing the lock. A thread that
//!    queues an item and finds the lock held does nothing more. At least one of these two threads
//!    sees the other's action.
//! 3. *Few turns.* A thread other than the core thread runs one turn, or up to [`TURNS_MAX`] if
//!    more items arrive, and leaves the remainder to the core thread. Under load the core thread
//!    therefore does the work, and connection tasks keep reading.
//! 4. *The core thread runs the timers.* It is woken when another thread's turn moves a deadline
//!    earlier. It also handles shutdown, halts and panics, which no other thread handles.
//! 5. *No other lock* is held by the thread that runs core, except that of a desk, and only the
//!    core thread blocks on the core lock. Code called from a turn may therefore do anything,
//!    including queuing an item.
//!
//! Core stalls while the holder of the core lock is descheduled, whichever thread that is.

use std::sync::atomic::{AtomicUsize, Ordering, fence};
use std::sync::{Arc, mpsc};
use std::task::Waker;

use ring_core::call::Call;
use ring_core::error::Refused;
use ring_core::ids::{ConnId, LogSeq, RequestId};
use ring_core::io::{Dial, Input};
use ring_core::ring::TrackId;
use ring_core::shard::task::StoreDone;
use ring_core::time::Instant;
use ring_core::wire::Message;
use tokio::sync::{Notify, oneshot};

use super::loans::Lender;
use super::request_command::RequestCommand;
use super::resolved::Resolved;
use super::tracks::Tracking;
use crate::error::finalize::FinalizeError;
use crate::net::link::Link;
use crate::net::udp::Addressed;
use crate::sys::errand;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::{Closed, Mailbox, PushError, Taken};
use crate::sys::node_thread::as_node_thread;
use crate::sys::time::disconnected;
use crate::sys::world::{self, Process};

/// Core's input queue, and core itself behind the core lock.
pub(crate) struct Inbox {
    items: Mailbox<Item>,
    /// The core lock. `None` before core starts and after it stops.
    core_lock: Mutex<Option<Box<dyn Core>>>,
    /// Notified when a full inbox has room again.
    room: Notify,
    /// The number of outgoing requests in core.
    asked: AtomicUsize,
    /// The number of incoming requests being handled.
    handling: AtomicUsize,
    /// The node's process, on a simulated host.
    process: Option<Process>,
    pub(crate) lender: Lender,
    /// Woken when the inbox closes.
    server: Mutex<Option<Waker>>,
}

/// The kind of thread that runs a turn or a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Runner {
    /// `ring-serve`, which does the turn's jobs next, and runs the turn after a job.
    Server,
    /// A thread or the event loop of the program, which has borrowed the sockets.
    Borrower,
    Other,
}

/// An input for core.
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
    /// See [`ring_core::node::Node::set_disk_space`].
    Disk(ring_core::disk::DiskSpace),
    /// A file of the data directory was removed or replaced. Sent once.
    DirectoryLost,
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
    Finalize(Finalization),
    Resolved(Resolved),
    Visit(Visit),
    /// Log output from a thread whose own output does not reach this node's logger.
    Log(Box<dyn FnOnce() + Send>),
    /// The node is about to close: send new requests to other members. Drop the channel's sender
    /// when the running handlers have responded.
    Drain(mpsc::Sender<()>),
    /// The node is about to close: transfer its leaderships, then drop the channel's sender.
    Resign(mpsc::Sender<()>),
    /// The node is about to close: respond to the waiting watches, then drop the channel's sender.
    EndWaits(mpsc::Sender<()>),
    Track(Tracking),
    Untrack(TrackId),
}

/// A call that finalizes an upgrade.
pub(crate) struct Finalization {
    pub(crate) format: u8,
    pub(crate) deadline: Instant,
    pub(crate) result: oneshot::Sender<Result<(), FinalizeError>>,
}

/// A callback that reads or changes core's state. It must not block.
pub(crate) type Visit = Box<dyn FnOnce(&mut ring_core::Node, Instant) + Send>;

/// The interface through which threads run core and carry out its outputs.
pub(crate) trait Core: Send {
    /// Processes all queued items on the core thread.
    fn work(&mut self) -> Next;
    /// Processes queued items on another thread. Returns true if the core thread must be woken.
    fn work_here(&mut self, runner: Runner) -> bool;
    /// Notifies all other threads that the node has stopped. This is the core thread's last step.
    fn end(self: Box<Self>);
}

/// The core thread's next step.
pub(crate) enum Next {
    /// Wait for input, until the deadline if there is one.
    Wait(Option<std::time::Instant>),
    /// Stop the node.
    End,
}

/// A turn that a task has deferred. If this value is dropped, the core thread runs the turn.
#[must_use]
pub(crate) struct Deferred<'a>(Option<&'a Inbox>);

impl Deferred<'_> {
    /// Yields so that other ready tasks can queue their items, then runs one turn for all of them.
    pub(crate) async fn turn(mut self) {
        tokio::task::yield_now().await;
        if let Some(inbox) = self.0.take().filter(|inbox| !inbox.items.is_empty()) {
            inbox.work_here(Runner::Other);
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
            process: world::current(),
            lender: Lender::default(),
            server: Mutex::default(),
        }
    }

    /// Queues an item for the core thread, unless the node has stopped.
    pub(crate) fn put(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        self.items.push(item, bytes)
    }

    /// Like `put`, but runs core on this thread if core is idle. The calling thread must hold no
    /// lock and have no more urgent work.
    pub(crate) fn put_here(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        self.items.push_quietly(item, bytes)?;
        self.work_here(Runner::Other);
        Ok(())
    }

    /// Queues the result of a job, unless the node has stopped.
    pub(crate) fn put_result(&self, item: Item, runner: Runner) {
        let _: Result<(), Closed> = match runner {
            Runner::Server => self.items.push_quietly(item, 0),
            Runner::Borrower | Runner::Other => self.put_here(item, 0),
        };
    }

    /// Queues a call or a request, beside `others` in flight. A lone one runs on the caller's
    /// thread. Concurrent ones are batched, by the caller's event loop or else by the core thread.
    pub(crate) fn put_call(&self, item: Item, others: usize) -> Result<(), Closed> {
        self.items.push_quietly(item, 0).map(|()| self.start_call(others))
    }

    /// Like `put`, but does not wake the core thread. The caller runs the turn through the returned
    /// value.
    pub(crate) fn put_deferred(&self, item: Item, bytes: usize) -> Result<Deferred<'_>, Closed> {
        self.items.push_quietly(item, bytes)?;
        Ok(Deferred(Some(self)))
    }

    /// Like `put_call`, but fails if the inbox is full.
    pub(crate) fn put_call_if_room(
        &self,
        item: Item,
        bytes: usize,
        others: usize,
    ) -> Result<(), PushError> {
        self.items.push_quietly_if_room(item, bytes, BYTES_MAX).map(|()| self.start_call(others))
    }

    fn start_call(&self, others: usize) {
        let is_held = self.lender.on_call(others);
        if others == 0 {
            self.work_here(Runner::Other);
        } else if !is_held {
            self.items.wake();
        }
    }

    /// Makes the core thread start the calls that a blocked event loop has left in the inbox.
    pub(crate) fn start_held_calls(&self) {
        if !self.items.is_empty() {
            self.items.wake();
        }
    }

    /// Waits while the inbox is full, then queues the item. Runs core on this thread if the item is
    /// small and the node is lightly loaded.
    pub(crate) async fn put_when_room(&self, item: Item, bytes: usize) -> Result<(), Closed> {
        loop {
            let room = self.room.notified();
            tokio::pin!(room);
            // Register before checking, so that no wake-up is lost in between.
            room.as_mut().enable();
            if !self.is_full() {
                break;
            }
            room.await;
        }
        // The thread that has read the item runs a turn next.
        if errand::is_away() {
            return self.items.push_quietly(item, bytes);
        }
        if bytes > HERE_BYTES || !self.is_calm() {
            return self.put(item, bytes);
        }
        // Several messages in one read indicate load, so other connections may have messages too.
        if matches!(&item, Item::Messages { messages, .. } if messages.len() > 1) {
            self.put_deferred(item, bytes)?.turn().await;
            return Ok(());
        }
        self.put_here(item, bytes)
    }

    /// Queues an input for core, unless the node has stopped.
    pub(crate) fn put_input(&self, input: Input) {
        let _: Result<(), Closed> = self.put(Item::Input(input), 0);
    }

    /// Queues a request command for core, unless the node has stopped.
    pub(crate) fn command(&self, command: RequestCommand) {
        let _: Result<(), Closed> = self.put(Item::RequestCommand(command), 0);
    }

    /// Queues a handler's response. If no other handler is running, there is nothing to batch, so
    /// this thread runs the turn.
    pub(crate) fn respond(&self, command: RequestCommand) -> Result<(), Closed> {
        let item = Item::RequestCommand(command);
        if self.is_handling_several() { self.put(item, 0) } else { self.put_here(item, 0) }
    }

    pub(crate) fn is_handling_several(&self) -> bool {
        self.handling.load(Ordering::Relaxed) > 1
    }

    /// Runs the core thread's loop until the node stops.
    pub(crate) async fn serve(&self, core: Box<dyn Core>) {
        *self.core_lock.lock() = Some(core);
        while let Next::Wait(until) = self.work() {
            // Check the inbox only after releasing the lock, as `is_waited_for` does.
            fence(Ordering::SeqCst);
            self.items.idle(until).await;
        }
    }

    /// Processes queued items on the core thread, and ends core if the node has stopped.
    fn work(&self) -> Next {
        let mut core_lock = self.core_lock.lock();
        let next = core_lock.as_mut().expect("only the core thread removes core").work();
        let ended = core_lock.take_if(|_| matches!(next, Next::End));
        drop(core_lock);
        ended.into_iter().for_each(|core| core.end());
        next
    }

    /// Processes queued items on this thread if the core lock is free.
    pub(crate) fn work_here(&self, runner: Runner) {
        // A scenario may hold the node of a host that is paused.
        if self.process.as_ref().is_some_and(|process| !process.is_running_here()) {
            return self.items.wake();
        }
        for _ in 0..TURNS_MAX {
            // Pairs with the fences in `is_waited_for` and `serve`. One thread queues an item and
            // finds the lock held; another releases the lock and checks the inbox. At least one of
            // them sees the other's action.
            fence(Ordering::SeqCst);
            let Some(mut core_lock) = self.core_lock.try_lock() else { return };
            let Some(core) = &mut *core_lock else {
                return self.items.wake();
            };
            let wants_thread = as_node_thread(|| core.work_here(runner));
            drop(core_lock);
            if wants_thread {
                break;
            }
            // A new item is usually a response, and processing it is faster than waking another
            // thread.
            if !self.is_waited_for() {
                return;
            }
        }
        self.items.nudge();
    }

    /// Whether items are queued. Called right after releasing the core lock.
    fn is_waited_for(&self) -> bool {
        fence(Ordering::SeqCst);
        !self.items.is_empty()
    }

    /// Takes all queued items. The caller must hold the core lock.
    pub(crate) fn take_now(&self, into: &mut Vec<Item>) -> Taken {
        self.note_room(self.items.take_now(into))
    }

    /// Takes all queued items, waiting until `until` for the first. For tests without core.
    #[cfg(test)]
    pub(crate) fn take(&self, into: &mut Vec<Item>, until: Option<std::time::Instant>) -> Taken {
        self.note_room(self.items.take(into, until))
    }

    fn note_room(&self, taken: Taken) -> Taken {
        if matches!(taken, Taken::Items(bytes) if bytes >= BYTES_MAX) {
            self.room.notify_waiters();
        }
        taken
    }

    /// Records the numbers of outgoing and incoming requests in core.
    pub(crate) fn set_load(&self, asked: usize, handling: usize) {
        self.asked.store(asked, Ordering::Relaxed);
        self.handling.store(handling, Ordering::Relaxed);
    }

    /// The number of queued messages, without heartbeats and votes.
    pub(crate) fn queued_load(&self) -> usize {
        let load = |item: &Item| {
            let Item::Messages { messages, .. } = item else { return 0 };
            messages.iter().filter(|message| !message.urgent()).count()
        };
        self.items.peek(|items| items.iter().map(load).sum())
    }

    /// Whether connection readers must wait.
    pub(crate) fn is_full(&self) -> bool {
        self.items.bytes() >= BYTES_MAX
    }

    /// Whether the inbox is empty and few requests are in flight.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_calm() && self.items.is_empty()
    }

    /// Whether few requests are in flight. With many in flight, batching turns and socket writes is
    /// faster than running each immediately.
    fn is_calm(&self) -> bool {
        let few = |count: &AtomicUsize| count.load(Ordering::Relaxed) <= CALM_MAX;
        few(&self.asked) && few(&self.handling)
    }

    /// Sends the current revision to each watch that is waiting on this member, and blocks until
    /// the responses have been produced. A restarted replica has no change history, so a watch can
    /// resume on that replica only from the current revision.
    pub(crate) async fn end_waits(&self) {
        self.put_and_wait(Item::EndWaits, END_WAITS_TIMEOUT).await;
    }

    /// Sends new requests to other members, and blocks until the running handlers have responded
    /// or `timeout` has passed.
    pub(crate) async fn drain(&self, timeout: std::time::Duration) {
        self.put_and_wait(Item::Drain, timeout).await;
    }

    /// Transfers this member's leaderships, and blocks until the transfers end or time out.
    pub(crate) async fn resign(&self) {
        self.put_and_wait(Item::Resign, RESIGN_TIMEOUT).await;
    }

    /// Queues an item, and blocks until core drops the channel sender in the item.
    async fn put_and_wait(&self, item: fn(mpsc::Sender<()>) -> Item, timeout: std::time::Duration) {
        let (done, mut ended) = mpsc::channel();
        if self.put(item(done), 0).is_ok() {
            disconnected(&mut ended, timeout).await;
        }
    }

    /// Rejects further items. Core processes those already queued, and the node stops.
    pub(crate) fn close(&self) {
        self.items.close();
        self.room.notify_waiters();
        self.server.lock().take().into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.items.is_closed()
    }

    pub(crate) fn wake_at_close(&self, server: Waker) {
        *self.server.lock() = Some(server);
    }

    /// Drops the items queued after core's last turn, which signals the shutdown to their callers.
    pub(crate) fn clear(&self) {
        let mut left = Vec::new();
        let _: Taken = self.take_now(&mut left);
        drop(left); // with no lock held
    }
}

/// The inbox's capacity in bytes. When the inbox is full, connection readers wait.
const BYTES_MAX: usize = 64 << 20;
/// The maximum size of an input that its reader task processes itself.
const HERE_BYTES: usize = 16 << 10;
/// The maximum number of consecutive turns on a thread other than the core thread.
const TURNS_MAX: usize = 3;
/// How long a closing member waits for its store to respond to the waiting watches.
const END_WAITS_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);
/// How long a closing member waits for its leadership transfers, even if core is stuck.
const RESIGN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);
/// The maximum number of requests in flight that counts as a light load.
const CALM_MAX: usize = 4;

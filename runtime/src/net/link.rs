//! The state that a connection's tasks share with core.

use std::future::poll_fn;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ring_core::ids::ConnId;
use ring_core::raft::message::Body;
use ring_core::wire::message::Identity;
use ring_core::wire::tunnel::Tunneled;
use ring_core::wire::{MESSAGE_BYTES_MAX, Message, WireError};
use tokio::io::AsyncWrite;
use tokio::sync::{Notify, OwnedSemaphorePermit};

use super::backlog::OVERTAKING_BYTES_MAX;
use super::outlet::{Outlet, Sent};
use super::size::size;
use super::unix::Passed;
use crate::security::{Fault, Proof};
use crate::sys::locks::Mutex;
use crate::sys::time::sleep;

/// A connection's send queue, bounded in bytes. Core queues messages without waiting, and the
/// connection's writer task encodes and sends them. On an idle connection, the thread that runs
/// core sends small messages itself, which saves a thread switch. Order is preserved because only
/// the thread that holds the `outlet` lock takes messages from the queue.
#[derive(Debug)]
pub(crate) struct Link {
    conn: ConnId,
    queue: Mutex<Queue>,
    /// The sending side of the socket. `None` before the connection opens and after it ends.
    outlet: Mutex<Option<Outlet>>,
    /// Empty vectors for incoming messages. Core returns these vectors for reuse.
    spare: Mutex<Vec<Vec<Message>>>,
    /// Wakes the writer.
    more: Notify,
    /// Signals that the connection must end.
    over: Notify,
    /// Signals that the queued messages have been sent, if core has asked for this notification.
    sent: Notify,
    /// Bytes that the writer has taken but not yet sent.
    backlog: AtomicUsize,
    /// The byte limit of the queue and the backlog together.
    most: AtomicUsize,
    /// See [`Limits::response_bytes`](crate::Limits::response_bytes).
    response_bytes: usize,
    /// Set once the handshake is complete.
    welcome: AtomicBool,
    /// The identity in a member's first handshake message, and the matching certificate.
    pub(crate) proven: OnceLock<Box<(Identity, Proof)>>,
    /// The name in the peer's certificate. A client may give another in its handshake.
    pub(crate) certified_name: OnceLock<String>,
    /// Set if the peer may pass the table of the read cache.
    pub(crate) passed: OnceLock<Passed>,
    /// The permit that counts this connection against the limit on handshakes in progress. It is
    /// released at the `Welcome` message.
    stranger: Mutex<Option<OwnedSemaphorePermit>>,
}

#[derive(Debug, Default)]
struct Queue {
    messages: Vec<Message>,
    bytes: usize,
    /// Whether messages were queued since the last flush.
    has_unannounced: bool,
    /// Whether core awaits a notification that the messages have been sent.
    is_awaited: bool,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
enum Phase {
    #[default]
    Open,
    /// The queued messages are sent, and then the connection is closed.
    Closing,
    /// Nothing more is sent.
    Dead,
}

/// A connection's queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Overflow {
    /// The queue's limit in bytes.
    pub(crate) most: usize,
}

/// Why a connection ended.
#[derive(Debug)]
pub(crate) enum End {
    /// The peer closed it.
    Closed,
    /// This node closed it after sending everything.
    Sent,
    /// This node aborted it, or has stopped.
    Dropped,
    /// The socket failed.
    Io(io::Error),
    /// The peer stopped reading for too long.
    Stalled,
    /// The peer sent malformed data.
    Garbage(WireError),
    /// A message was too long to be sent.
    TooLong(WireError),
    /// TLS failed, or the peer's certificate is not acceptable.
    Unsecured(Fault),
}

/// A summary of the messages taken from a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Took {
    pub(super) bytes: usize,
    pub(super) is_awaited: bool,
    /// Whether no more messages will follow.
    pub(super) last: bool,
}

impl Link {
    pub(crate) fn new(
        conn: ConnId,
        stranger: Option<OwnedSemaphorePermit>,
        response_bytes: usize,
    ) -> Self {
        Self {
            conn,
            queue: Mutex::default(),
            outlet: Mutex::new(None),
            spare: Mutex::default(),
            more: Notify::new(),
            over: Notify::new(),
            sent: Notify::new(),
            backlog: AtomicUsize::new(0),
            response_bytes,
            most: AtomicUsize::new(STRANGER_QUEUE_BYTES),
            welcome: AtomicBool::new(false),
            proven: OnceLock::new(),
            certified_name: OnceLock::new(),
            passed: OnceLock::new(),
            stranger: Mutex::new(stranger),
        }
    }

    pub(crate) fn conn(&self) -> ConnId {
        self.conn
    }

    /// Queues a message and wakes the writer: [`Link::put`] followed by [`Link::flush`].
    pub(crate) fn send(&self, message: Message) -> Result<(), Overflow> {
        if self.put(message)? {
            self.flush(None);
        }
        Ok(())
    }

    /// Queues a message. Returns true for the first message since the last flush; the caller must
    /// then call [`Link::flush`].
    ///
    /// Core limits the bytes of responses and requests in flight, so those messages fit in the
    /// queue. Large writes have no such limit. They are dropped if they would use the queue's
    /// reserve, and their senders retransmit them. Only a peer that sends requests without reading
    /// can overflow the queue. An overflow empties the queue and closes the connection.
    ///
    /// The messages of tunnels have a lower limit, so that clients cannot overflow a link between
    /// members. A message that exceeds it is dropped if it will be repeated, and otherwise closes
    /// only its tunnel.
    pub(crate) fn put(&self, mut message: Message) -> Result<bool, Overflow> {
        if matches!(message, Message::Welcome(_)) {
            self.shake_hands();
        }
        let mut bytes = size(&message);
        let most = self.most.load(Ordering::Relaxed);
        let mut queue = self.queue.lock();
        if queue.phase != Phase::Open {
            return Ok(false);
        }
        let queued = queue.bytes + self.backlog.load(Ordering::Relaxed);
        if let Message::Tunnel { channel, item: Tunneled::Data(inner) } = &message
            && queued > if bytes > OVERTAKING_BYTES_MAX { TUNNEL_BYTES } else { SMALL_TUNNEL_BYTES }
        {
            let is_response =
                matches!(**inner, Message::Answer { .. } | Message::LocalAnswer { .. });
            if is_response || is_retransmitted(inner) {
                return Ok(false);
            }
            message = Message::Tunnel { channel: *channel, item: Tunneled::Overflow };
            bytes = size(&message);
        }
        let total = queued + bytes;
        if bytes > OVERTAKING_BYTES_MAX
            && total > self.room_for_writes(most)
            && is_retransmitted(&message)
        {
            return Ok(false);
        }
        if total > most {
            drop(queue);
            self.kill();
            return Err(Overflow { most });
        }
        queue.bytes += bytes;
        queue.messages.push(message);
        Ok(!std::mem::replace(&mut queue.has_unannounced, true))
    }

    /// Makes [`Link::sent`] return once all queued messages have been written. As with
    /// [`Link::put`], the caller must call [`Link::flush`] if this returns true.
    pub(crate) fn await_sent(&self) -> bool {
        let mut queue = self.queue.lock();
        queue.is_awaited = true;
        !std::mem::replace(&mut queue.has_unannounced, true)
    }

    pub(super) fn notify_sent(&self) {
        self.sent.notify_one();
    }

    pub(crate) async fn sent(&self) {
        self.sent.notified().await;
    }

    /// The part of the queue that large writes may not use. It has room for core's two response
    /// budgets (`response_bytes` each), for one response that exceeds those budgets, and for one
    /// message of any other kind.
    fn reserve(&self) -> usize {
        self.response_bytes.saturating_add(MESSAGE_BYTES_MAX).saturating_mul(2)
    }

    fn room_for_writes(&self, most: usize) -> usize {
        most.checked_sub(self.reserve()).unwrap_or(most)
    }

    /// Starts sending the queued messages. The messages are sent on this thread if they have at
    /// most `here_bytes`, and no other write is in progress.
    pub(crate) fn flush(&self, here_bytes: Option<usize>) {
        let mut queue = self.queue.lock();
        queue.has_unannounced = false;
        let is_here = queue.phase == Phase::Open && Some(queue.bytes) <= here_bytes;
        drop(queue);
        if !(is_here && self.flush_here()) {
            self.more.notify_one();
        }
    }

    /// Sends as much as possible without waiting. Returns false if work remains for the writer.
    fn flush_here(&self) -> bool {
        let Some(mut outlet) = self.outlet.try_lock() else { return false };
        let Some(outlet) = &mut *outlet else { return false };
        // The writer is waiting for the socket, and polling here would replace its waker.
        if outlet.is_busy() {
            return false;
        }
        match outlet.poll(&mut Context::from_waker(Waker::noop()), self) {
            Poll::Ready(Ok(Sent::All)) => true,
            Poll::Ready(Ok(Sent::Some | Sent::Last)) | Poll::Pending => false,
            Poll::Ready(Err(end)) => {
                outlet.fail(end);
                false
            }
        }
    }

    /// Starts sending queued messages to `to`.
    pub(crate) fn open(&self, to: impl AsyncWrite + Unpin + Send + 'static) {
        *self.outlet.lock() = Some(Outlet::new(to));
    }

    /// Sends some of the queued messages. Called by the writer.
    pub(crate) async fn send_some(&self) -> Result<Sent, End> {
        poll_fn(|cx| match &mut *self.outlet.lock() {
            Some(outlet) => outlet.poll(cx, self),
            None => Poll::Ready(Err(End::Dropped)),
        })
        .await
    }

    /// Whether the sending side holds large buffers.
    pub(crate) fn is_large(&self) -> bool {
        self.outlet.lock().as_ref().is_some_and(Outlet::is_large)
    }

    /// Frees the unused buffers of the sending side. Called by the writer.
    pub(crate) fn shrink(&self) {
        self.outlet.lock().iter_mut().for_each(Outlet::shrink);
        self.queue.lock().messages.shrink_to_fit();
    }

    /// Shuts down the sending direction. Called by the writer.
    pub(crate) async fn shut(&self) -> io::Result<()> {
        poll_fn(|cx| match &mut *self.outlet.lock() {
            Some(outlet) => outlet.poll_shut(cx),
            None => Poll::Ready(Ok(())),
        })
        .await
    }

    /// Drops the socket after the connection has ended.
    pub(crate) fn end(&self) {
        let outlet = self.outlet.lock().take();
        drop(outlet); // with no lock held
    }

    /// Ends the connection once the queue has been sent, or after a timeout.
    pub(crate) fn close(&self) {
        let mut queue = self.queue.lock();
        if queue.phase == Phase::Open {
            queue.phase = Phase::Closing;
        }
        drop(queue);
        self.more.notify_one();
        self.over.notify_one();
    }

    /// Ends the connection now.
    pub(crate) fn kill(&self) {
        *self.queue.lock() = Queue { phase: Phase::Dead, ..Queue::default() };
        self.more.notify_one();
        self.over.notify_one();
    }

    /// Returns an empty vector for incoming messages.
    pub(crate) fn spare(&self) -> Vec<Message> {
        self.spare.lock().pop().unwrap_or_default()
    }

    /// Hands an empty vector back for reuse.
    pub(crate) fn put_back(&self, messages: Vec<Message>) {
        debug_assert!(messages.is_empty(), "all messages have been handled");
        let mut spare = self.spare.lock();
        if spare.len() < SPARES_MAX && messages.capacity() <= SPARE_MESSAGES_MAX {
            spare.push(messages);
        }
    }

    /// Moves the queued messages into `into`, which must be empty.
    pub(crate) fn take(&self, into: &mut Vec<Message>) -> Took {
        let mut queue = self.queue.lock();
        std::mem::swap(&mut queue.messages, into);
        let bytes = std::mem::take(&mut queue.bytes);
        // This is an estimate until the writer reports the encoded size of the messages.
        self.backlog.fetch_add(bytes, Ordering::Relaxed);
        let is_awaited = std::mem::take(&mut queue.is_awaited);
        Took { bytes, is_awaited, last: queue.phase != Phase::Open }
    }

    /// Whether the connection is open and the writer has nothing to do.
    pub(super) fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.messages.is_empty() && !queue.is_awaited && queue.phase == Phase::Open
    }

    pub(super) fn set_backlog(&self, bytes: usize) {
        self.backlog.store(bytes, Ordering::Relaxed);
    }

    /// Waits until the writer has work.
    pub(crate) async fn more(&self) {
        self.more.notified().await;
    }

    /// Waits until the connection must be dropped.
    pub(crate) async fn over(&self) {
        self.over.notified().await;
        if self.queue.lock().phase == Phase::Closing {
            sleep(FLUSH_TIME).await;
        }
    }

    /// Records the peer's identity if the incoming message is part of the handshake.
    pub(crate) fn note(&self, message: &Message, proof: Option<&Proof>) {
        let identity = if let Message::Hello(hello) = message {
            &hello.who
        } else if let Message::Welcome(welcome) = message {
            self.shake_hands();
            &welcome.who
        } else {
            // A client with tunnels receives the responses of all members on this connection.
            if matches!(message, Message::Tunnel { item: Tunneled::Open { .. }, .. })
                && self.is_welcome()
            {
                let most = MEMBER_QUEUE_BYTES.saturating_add(self.reserve());
                self.most.store(most, Ordering::Relaxed);
            }
            return;
        };
        if let Some(proof) = proof {
            self.certified_name.get_or_init(|| proof.subject.name.clone());
        }
        if let Some(proof) = proof.filter(|_| !identity.member.is_client()) {
            self.proven.get_or_init(|| Box::new((identity.clone(), proof.clone())));
        }
        let most =
            if identity.member.is_client() { CLIENT_QUEUE_BYTES } else { MEMBER_QUEUE_BYTES };
        self.most.store(most.saturating_add(self.reserve()), Ordering::Relaxed);
    }

    pub(crate) fn is_welcome(&self) -> bool {
        self.welcome.load(Ordering::Acquire)
    }

    fn shake_hands(&self) {
        self.welcome.store(true, Ordering::Release);
        self.stranger.lock().take();
    }
}

fn is_retransmitted(message: &Message) -> bool {
    if let Message::Raft(message) = message {
        matches!(message.body, Body::Append { .. } | Body::Snapshot { .. })
    } else {
        matches!(message, Message::Propose { .. })
    }
}

/// The queue limit before the peer is known. It is enough for the initial configuration of a large
/// cluster.
const STRANGER_QUEUE_BYTES: usize = 2 << 20;
/// The queue limits of connections to clients and to members, in addition to the reserve.
const CLIENT_QUEUE_BYTES: usize = 16 << 20;
const MEMBER_QUEUE_BYTES: usize = 80 << 20;
/// A tunnel's message is queued only while the queue holds at most this number of bytes. Small
/// messages have the higher limit, which is above what large writes may queue.
const TUNNEL_BYTES: usize = 48 << 20;
const SMALL_TUNNEL_BYTES: usize = MEMBER_QUEUE_BYTES + (8 << 20);
/// The number of spare vectors. The reader fills one vector while core processes the other.
const SPARES_MAX: usize = 2;
/// The maximum capacity of a spare vector. Larger ones are freed, to bound the memory of an idle
/// connection.
const SPARE_MESSAGES_MAX: usize = 512;
/// How long a closing connection may keep sending.
const FLUSH_TIME: Duration = Duration::from_secs(2);

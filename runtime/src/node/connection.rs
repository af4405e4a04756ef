//! TCP, Unix domain sockets, and transports of the application's: listening, dialling, and the two tasks of each connection. Bytes become messages here.
//!
//! # What a peer cannot do
//!
//! 1. Fill memory: what it sends waits in its socket while core's inbox is full, what it does not
//!    read is bounded by its connection's queue ([`Link`]), and a connection whose queue is full is
//!    closed.
//! 2. Hold up another: no task waits for two connections, and core's thread waits for none.
//! 3. Take all places: strangers, who have not shaken hands, and connections altogether are
//!    counted.
//! 4. Take all file descriptors: the last ones are for members, and for log and store
//!    ([`crate::sys::fd_limit`]).
//!
//! With keys a connection is secured first ([`crate::security`]), by the task that will serve it;
//! core hears of it when that is done. Without, its bytes are the socket's.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ring_core::ids::ConnId;
use ring_core::io::{Dial, Input};
use ring_core::wire::message::Refusal;
use ring_core::wire::{Decoder, Message};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{sleep, timeout};

use crate::error::explain;
use crate::net::link::{self, End, Link};
use crate::net::outlet::Sent;
use crate::net::socket::{Entrance, Socket};
use crate::net::stream::{Peer, Stream};
use crate::options::Data;
use crate::options::address::is_host_name;
use crate::security::{Fault, NoticeSource};
use crate::shared::Shared;
use crate::shared::client_ids::Binding;
use crate::shared::inbox::Item;
use crate::shared::rejections::Rejection;
use crate::sys::fd_limit::{Room, Shares};
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Closed;

/// One member's connections.
pub(crate) struct Net {
    pub(super) shared: Arc<Shared>,
    pub(super) tasks: Handle,
    next_conn: AtomicU64,
    /// Places for accepted connections, and among them for strangers.
    places: Arc<Semaphore>,
    strangers: Arc<Semaphore>,
    /// Places for strangers where only members may stay: some are left for those dialled.
    late_strangers: Arc<Semaphore>,
    dial_time: Duration,
    /// Addresses that were dialled in vain, and since when.
    pub(super) unreached: Mutex<BTreeMap<String, Instant>>,
    /// How often each host name was dialled.
    dials: Mutex<BTreeMap<String, usize>>,
    /// Cloned into each connection: who holds the other end learns when all are gone.
    alive: mpsc::Sender<()>,
}

impl Net {
    /// Connections are served by `tasks`. The receiver ends when all are gone, and the `Net` with
    /// them.
    pub(crate) fn new(
        shared: Arc<Shared>,
        tasks: Handle,
        members: usize,
    ) -> (Arc<Self>, mpsc::Receiver<()>) {
        let (alive, gone) = mpsc::channel(1);
        let limits = &shared.options.limits;
        let places = limits.strangers + limits.clients + 2 * members;
        let net = Self {
            tasks,
            next_conn: AtomicU64::new(1),
            places: Arc::new(Semaphore::new(places.min(Semaphore::MAX_PERMITS))),
            strangers: Arc::new(Semaphore::new(limits.strangers.min(Semaphore::MAX_PERMITS))),
            late_strangers: Arc::new(Semaphore::new(Shares::now().members() / 2)),
            dial_time: shared.options.timers.handshake,
            unreached: Mutex::default(),
            dials: Mutex::default(),
            alive,
            shared,
        };
        (Arc::new(net), gone)
    }

    /// To be held by what a node that ends waits for.
    pub(crate) fn alive(&self) -> mpsc::Sender<()> {
        self.alive.clone()
    }

    /// Accepts connections until it is aborted.
    pub(crate) async fn listen(self: Arc<Self>, mut listener: Entrance) {
        loop {
            match listener.accept().await {
                Ok((socket, peer)) => self.accept(socket, peer),
                Err(error) => {
                    // Out of descriptors, mostly: a loop without a pause would only burn time.
                    self.shared.cannot("cannot accept connections", &error);
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn accept(self: &Arc<Self>, socket: Socket, peer: String) {
        let room = self.room(&socket);
        let strangers = match room {
            Room::All => &self.strangers,
            Room::Members => &self.late_strangers,
            Room::Files => return self.shared.no_descriptor_for(&peer),
        };
        let place = Arc::clone(&self.places).try_acquire_owned();
        let stranger = Arc::clone(strangers).try_acquire_owned();
        let (Ok(place), Ok(stranger)) = (place, stranger) else {
            if room == Room::Members {
                return self.shared.no_descriptor_for(&peer);
            }
            self.shared.counters.turned_away.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(peer, "turned away: too many connections");
            return;
        };
        self.shared.counters.accepted.fetch_add(1, Ordering::Relaxed);
        let net = Arc::clone(self);
        self.tasks.spawn(async move {
            let secured = net.secure(socket, peer, false).await;
            if let Some((stream, mut peer)) = secured {
                peer.must_be_member = room == Room::Members;
                let link = net.link(Some(stranger));
                net.serve(stream, link, None, Some(place), peer).await;
            }
        });
    }

    /// For whom there is room where this connection is.
    fn room(&self, socket: &Socket) -> Room {
        let options = &self.shared.options;
        let room = socket.descriptor().map_or(Room::All, |at| Shares::now().room(at));
        let has_files = !options.client && options.data != Data::Memory;
        if room == Room::Files && !has_files { Room::Members } else { room }
    }

    /// Opens a connection; answers core with `Connected` or `ConnectFailed`.
    pub(crate) fn dial(self: &Arc<Self>, dial: Dial, address: String) {
        let net = Arc::clone(self);
        self.tasks.spawn(async move {
            let transport = net.shared.options.transport.as_deref();
            let connecting = Socket::connect(&address, net.count_dial(&address), transport);
            let problem = match timeout(net.dial_time, connecting).await {
                Ok(Ok(socket)) if net.room(&socket) == Room::Files => {
                    Some("too many files and connections are open in this process".to_owned())
                }
                Ok(Ok(socket)) => match net.secure(socket, address.clone(), true).await {
                    Some((stream, peer)) => {
                        net.unreached.lock().remove(&address);
                        let link = net.link(None);
                        return net.serve(stream, link, Some(dial), None, peer).await;
                    }
                    None => None,
                },
                Ok(Err(error)) => Some(error.to_string()),
                Err(_) => Some("no answer in time".to_owned()),
            };
            if let Some(problem) = problem {
                net.note_unreached(address, problem);
            }
            net.shared.inbox.put_input(Input::ConnectFailed { dial });
        });
    }

    /// Counts a dial of a host name, and returns the number of earlier ones.
    fn count_dial(&self, address: &str) -> usize {
        if !is_host_name(address) {
            return 0;
        }
        let mut dials = self.dials.lock();
        if dials.len() >= UNREACHED_MAX {
            dials.clear();
        }
        let count = dials.entry(address.to_owned()).or_default();
        std::mem::replace(count, count.wrapping_add(1))
    }

    /// Nobody is at an address that was dialled. A member that is being started is not told of, nor is anyone each time
    /// that it is dialled again.
    fn note_unreached(&self, address: String, problem: String) {
        tracing::debug!(address, problem, "cannot connect");
        let now = Instant::now();
        let mut unreached = self.unreached.lock();
        if unreached.len() >= UNREACHED_MAX {
            unreached.clear();
        }
        let since = *unreached.entry(address.clone()).or_insert(now);
        drop(unreached);
        if now.duration_since(since) >= UNREACHED_AFTER
            && self
                .shared
                .events
                .notice(NoticeSource::At(address.clone()), problem.clone())
                .is_some()
        {
            tracing::warn!(address, problem, "cannot connect: it is dialled again and again");
        }
    }

    /// Shakes hands over TLS if this node has keys. None: it failed, and that was told.
    async fn secure(
        &self,
        socket: Socket,
        address: String,
        dialled: bool,
    ) -> Option<(Stream, Peer)> {
        if let Err(error) = socket.set_low_latency() {
            tracing::debug!(address, %error, "cannot set TCP options");
        }
        let mut peer = Peer::new(&socket, address, dialled);
        let Some(keys) = self.shared.keys.as_ref().map(|keys| keys.borrow().clone()) else {
            return Some((Stream::Plain(socket), peer));
        };
        let securing =
            async { if dialled { keys.dial(socket).await } else { keys.accept(socket).await } };
        let secured = tokio::select! {
            secured = timeout(self.dial_time, securing) => secured,
            () = self.shared.events.is_over() => return None,
        };
        let failed = match secured {
            // A list may have come since the handshake began.
            Ok(Ok(secured)) if self.shared.revokes(&secured.proof) => {
                self.shared.unsecured(&Fault::revoked(), &peer);
                return None;
            }
            Ok(Ok(secured)) => {
                (peer.proof, peer.own_right) = (Some(secured.proof), keys.right());
                return Some((Stream::Tls(Box::new(secured.stream)), peer));
            }
            Err(_) => {
                self.shared.unsecured(&Fault::TooSlow, &peer);
                return None;
            }
            Ok(Err(failed)) => failed,
        };
        match &failed.fault {
            // Somebody only looked whether the port is open.
            Some(Fault::Cut) if !dialled && !failed.heard => {
                tracing::debug!(peer = peer.address, "closed before it said anything");
            }
            Some(fault) => self.shared.unsecured(fault, &peer),
            None => tracing::debug!(peer = peer.address, error = %failed.error, "connection lost"),
        }
        if let Some(mut socket) = failed.socket {
            // The alert says why. To close with bytes unread would throw it away.
            let _: io::Result<()> = socket.shutdown().await;
            let _ = timeout(LINGER, drain(&mut socket.take(LINGER_BYTES))).await;
        }
        None
    }

    fn link(&self, stranger: Option<OwnedSemaphorePermit>) -> Arc<Link> {
        let conn = ConnId(self.next_conn.fetch_add(1, Ordering::Relaxed));
        Arc::new(Link::new(conn, stranger, self.shared.options.limits.response_bytes))
    }

    /// Serves a connection until it ends, and tells core of both.
    async fn serve(
        self: Arc<Self>,
        stream: Stream,
        link: Arc<Link>,
        dial: Option<Dial>,
        place: Option<OwnedSemaphorePermit>,
        peer: Peer,
    ) {
        let alive = self.alive.clone();
        let shared = Arc::clone(&self.shared);
        // What the task below needs, and no more: the node must not wait for the connections to end
        // it.
        drop(self);
        if shared.inbox.put(Item::Connected { link: Arc::clone(&link), dial }, 0).is_err() {
            return;
        }
        match stream {
            Stream::Plain(Socket::Tcp(socket)) => {
                let (from, to) = socket.into_split();
                exchange(&shared, &link, from, to, &peer).await;
            }
            Stream::Plain(Socket::Unix(socket)) => {
                let (from, to) = socket.into_split();
                exchange(&shared, &link, from, to, &peer).await;
            }
            Stream::Plain(Socket::Custom(connection)) => {
                let (from, to) = tokio::io::split(connection);
                exchange(&shared, &link, from, to, &peer).await;
            }
            Stream::Tls(stream) => {
                let (from, to) = tokio::io::split(*stream);
                exchange(&shared, &link, from, to, &peer).await;
            }
        }
        drop((place, alive));
    }
}

/// Reads and writes until the connection ends, and tells core that it did.
async fn exchange<R, W>(shared: &Shared, link: &Arc<Link>, mut from: R, to: W, peer: &Peer)
where
    R: AsyncRead + Unpin,
    W: AsyncWrite + Unpin + Send + 'static,
{
    let conn = link.conn();
    link.open(to);
    let mut writer = tokio::spawn(write(Arc::clone(link)));
    let end = tokio::select! {
        end = read(shared, link, &mut from, peer) => end,
        end = &mut writer => end.unwrap_or(End::Dropped),
        () = link.over() => End::Dropped,
        end = confirm(shared, link) => end,
        end = shared.outdated(peer) => end,
    };
    link.kill();
    writer.abort();
    link.end();
    shared.count(&end, conn, peer);
    let _: Result<(), Closed> = shared.inbox.put(Item::Disconnected { conn }, 0);
    if matches!(end, End::Sent) {
        // To close now would throw away what the other side has not read yet if it has sent
        // more to us.
        let _ = timeout(LINGER, drain(&mut from)).await;
    }
}

impl Shared {
    /// Something fails that is tried again at once: that is told once a minute.
    pub(crate) fn cannot(&self, what: &'static str, error: &io::Error) {
        if let Some(before) = self.events.notice(NoticeSource::Member(None), what) {
            tracing::warn!(%error, before, "{what}");
        }
    }

    /// A connection is closed for want of descriptors.
    fn no_descriptor_for(&self, peer: &str) {
        self.counters.turned_away.fetch_add(1, Ordering::Relaxed);
        let what = "clients are turned away: this process has nearly as many files and connections \
                    open as it may; raise the limit (`ulimit -n`)";
        if let Some(before) = self.events.notice(NoticeSource::Member(None), what) {
            tracing::warn!(peer, before, limit = Shares::now().limit, "{what}");
        }
    }

    fn count(&self, end: &End, conn: ConnId, peer: &Peer) {
        let from = peer;
        let peer = &*from.address;
        match end {
            End::Closed | End::Sent | End::Dropped => {
                tracing::debug!(%conn, peer, ?end, "connection ended");
            }
            End::Io(error) => tracing::debug!(%conn, peer, %error, "connection lost"),
            End::Stalled => {
                self.counters.overflows.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(%conn, peer, "closed: it takes nothing");
                self.events.report(from.fault("takes nothing"));
            }
            End::Garbage(error) => {
                self.counters.garbage.fetch_add(1, Ordering::Relaxed);
                let what = "sent what is no message";
                if self.events.notice(from.source(), what).is_some() {
                    tracing::warn!(%conn, peer, %error, "closed: it sent what is no message");
                    self.events.report(from.fault(what));
                }
            }
            End::TooLong(error) => tracing::error!(%conn, peer, %error, "a message was not sent"),
            End::Unsecured(fault) => self.unsecured(fault, from),
        }
    }

    /// Counts and tells of a connection that could not be secured.
    fn unsecured(&self, fault: &Fault, peer: &Peer) {
        let counters = &self.counters;
        let counter = if fault.is_refusal() { &counters.refused } else { &counters.unsecured };
        counter.fetch_add(1, Ordering::Relaxed);
        let with_secret = self.options.secret.as_ref().and_then(|_| fault.with_secret());
        let (what, why) = with_secret.unwrap_or_else(|| (fault.what(), fault.to_string()));
        if peer.dialled {
            // Recorded first: the next line wakes an opening client, which reads the record.
            let rejection = Rejection::of_fault(fault, why.clone());
            self.rejections.record(Instant::now(), &peer.address, rejection);
            self.events.refused(&format!("{}: {why}", peer.address));
        }
        let Some(before) = self.events.notice(peer.source(), what) else {
            return;
        };
        tracing::warn!(peer = peer.address, before, "not connected: {why}");
        self.events.report(peer.fault(what));
    }

    /// Whoever is at an address that was dialled does not let this node in. Core is told of it too.
    fn turned_away(&self, address: &str, reason: &Refusal) {
        let why = explain(reason);
        if *reason == Refusal::Itself {
            return self.events.met_itself(&format!("{address}: {why}"));
        }
        self.events.refused(&format!("{address}: {why}"));
        self.rejections.record(std::time::Instant::now(), address, reason.into());
        if self.events.notice(NoticeSource::At(address.to_owned()), why.clone()).is_some() {
            tracing::warn!(address, "refused: {why}");
            if matches!(reason, Refusal::Cluster { .. }) && self.options.expect.is_some() {
                tracing::error!(address, "{SECOND_CLUSTER}");
            }
        }
    }
}

/// Reads messages and hands them to core, several at once.
async fn read(
    shared: &Shared,
    link: &Link,
    from: &mut (impl AsyncRead + Unpin),
    peer: &Peer,
) -> End {
    let mut decoder = if peer.dialled { Decoder::dialled() } else { Decoder::accepted() };
    let mut known = false;
    let mut binding = Binding::new(shared, link.conn());
    // What came since messages were last handed over: a long one comes in many reads.
    let mut bytes = 0;
    loop {
        bytes += match from.read_buf(decoder.buffer()).await {
            Ok(0) => return End::Closed,
            Ok(read) => read,
            Err(error) => return Fault::of_io(&error).map_or(End::Io(error), End::Unsecured),
        };
        if !known && peer.speaks_tls_to_plain(decoder.buffer()) {
            return End::Unsecured(Fault::WantsTls);
        }
        let mut messages = link.spare();
        let end = loop {
            if !known && link.is_welcome() {
                decoder.authenticated();
                known = true;
            }
            match decoder.next() {
                Ok(Some(message)) if !shared.admits(link, peer, &message) => {}
                Ok(Some(message)) => {
                    if let Err(fault) = peer.check_identity(&message, shared.events.genesis()) {
                        shared.unsecured(&fault, peer);
                        return refuse(link, Refusal::Certificate).await;
                    }
                    if peer.must_be_member && is_client(&message) {
                        shared.no_descriptor_for(&peer.address);
                        return refuse(link, Refusal::Full).await;
                    }
                    if !binding.admits(peer, &message) {
                        return refuse(link, Refusal::Certificate).await;
                    }
                    if let Message::Refuse(reason) = &message
                        && peer.dialled
                    {
                        shared.turned_away(&peer.address, reason);
                    }
                    link.note(&message, peer.proof.as_ref());
                    bytes += size_of::<Message>();
                    messages.push(message);
                }
                Ok(None) => break None,
                Err(error) => break Some(End::Garbage(error)),
            }
        };
        if messages.is_empty() {
            link.put_back(messages);
        } else {
            let item = Item::Messages { conn: link.conn(), messages };
            if shared.inbox.put_when_room(item, bytes).await.is_err() {
                // The node has ended: nothing more is heard, and what it said last is still sent.
                link.close();
                return std::future::pending().await;
            }
            bytes = 0;
        }
        if let Some(end) = end {
            return end;
        }
    }
}

/// Tells core each time that the messages which it awaits have been written.
async fn confirm(shared: &Shared, link: &Link) -> End {
    loop {
        link.sent().await;
        shared.inbox.put_input(Input::Sent { conn: link.conn() });
    }
}

/// Whether a client introduces itself.
fn is_client(message: &Message) -> bool {
    if let Message::Hello(hello) = message { hello.who.member.is_client() } else { false }
}

/// Tells a peer why it is not let in, and ends the connection. Core never hears what it said.
async fn refuse(link: &Link, reason: Refusal) -> End {
    // A full queue ends the connection too.
    let _: Result<(), link::Overflow> = link.send(Message::Refuse(reason));
    link.close();
    std::future::pending().await
}

/// Writes everything that is queued together, until the connection is to end.
async fn write(link: Arc<Link>) -> End {
    loop {
        match timeout(STALL, link.send_some()).await {
            Ok(Ok(Sent::Some)) => {}
            Ok(Ok(Sent::All)) => link.more().await,
            Ok(Ok(Sent::Last)) => {
                return match link.shut().await {
                    Ok(()) => End::Sent,
                    Err(error) => End::Io(error),
                };
            }
            Ok(Err(end)) => return end,
            Err(_) => return End::Stalled,
        }
    }
}

/// Reads on until the other side has closed.
async fn drain(from: &mut (impl AsyncRead + Unpin)) {
    let mut scrap = [0; 1024];
    while matches!(from.read(&mut scrap).await, Ok(1..)) {}
}

const SECOND_CLUSTER: &str = "a second cluster of this name is running. The two never merge, and \
                              clients may write to either: stop the members of one, save the data \
                              that you need from it, and restart them on empty data directories";
/// A connection that takes none of a write's bytes... for this long is closed.
const STALL: Duration = Duration::from_secs(30);
/// How long a connection that is closed waits for the other side to close too.
const LINGER: Duration = Duration::from_secs(1);
/// As many bytes of a stranger are read on, so that it sees why it was refused.
const LINGER_BYTES: u64 = 64 << 10;
/// Who was dialled in vain for so long is told of.
const UNREACHED_AFTER: Duration = Duration::from_secs(2);
/// Of so many addresses it is known since when.
const UNREACHED_MAX: usize = 4096;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;

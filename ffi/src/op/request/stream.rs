//! The local ends of streams, exposed to the host program as events.
//!
//! Invariants:
//! 1. At most one chunk has been read but not emitted, and bytes are emitted only within the host's
//!    credit. A reset drops the bytes that are waiting for credit, because the credit may never
//!    come.
//! 2. Each direction of this end finishes exactly once: with a last RING_EV_BODY, with a
//!    RING_EV_WRITABLE whose status is RING_RESET, or through a call by the host, which emits no
//!    event.
//! 3. A RING_EV_WRITABLE follows every write that found no room, because the runtime's
//!    `StreamWriter` wakes this stream, and `armed` is set and read under the same lock.
//!
//! The runtime's `StreamReader` and `StreamWriter` wake the stream on the node's protocol thread,
//! with no lock held. Wakers hold weak references to the stream, because the stream indirectly owns
//! the wakers.

use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use libring::errors::Broken;
use libring::{StreamReader, StreamWriter};
use ring_core::ids::{len_u64, len_usize};
use tokio::io::AsyncWrite;

use crate::error::Fault;
use crate::header::status;
use crate::header::types::{RING_EV_BODY, RING_EV_WRITABLE};
use crate::node::Handle;
use crate::queue::{Added, Event, Queue};
use crate::sys::sync::lock;

/// This node's end of a stream.
pub(crate) struct Stream {
    id: u64,
    tag: u64,
    pub(crate) queue: Arc<Queue>,
    handle: Weak<Handle>,
    /// Whether this end writes in the up direction: from the request's caller to its handler.
    writes_up: bool,
    reads: bool,
    writes: bool,
    read: Mutex<Reading>,
    write: Mutex<Writing>,
    on_readable: Waker,
    on_writable: Waker,
}

/// Identifies one end of a stream.
#[derive(Clone, Copy)]
pub(crate) struct End {
    pub(crate) id: u64,
    pub(crate) tag: u64,
    /// True for the caller's end.
    pub(crate) writes_up: bool,
}

#[derive(Default)]
struct Reading {
    /// `None` if this direction has ended or does not exist.
    reader: Option<StreamReader>,
    /// Bytes that have been read but not emitted.
    rest: Bytes,
    credit: u64,
    /// Whether the host has ever granted credit.
    has_had_credit: bool,
}

#[derive(Default)]
struct Writing {
    /// `None` if this direction has ended or does not exist.
    writer: Option<StreamWriter>,
    /// A write found no room, and no WRITABLE has been emitted since.
    armed: bool,
}

/// The events to emit, and whether a direction has ended.
#[derive(Default)]
struct News {
    events: Vec<Event>,
    is_over: bool,
}

struct OnReadable(Weak<Stream>);
struct OnWritable(Weak<Stream>);

impl Wake for OnReadable {
    fn wake(self: Arc<Self>) {
        if let Some(stream) = self.0.upgrade() {
            stream.safely(Stream::read_on);
        }
    }
}

impl Wake for OnWritable {
    fn wake(self: Arc<Self>) {
        if let Some(stream) = self.0.upgrade() {
            stream.safely(Stream::look);
        }
    }
}

impl Stream {
    /// Takes ownership of the runtime's reader and writer. No event is emitted before `start`.
    pub(crate) fn new(
        handle: &Arc<Handle>,
        End { id, tag, writes_up }: End,
        queue: &Arc<Queue>,
        reader: Option<StreamReader>,
        writer: Option<StreamWriter>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            id,
            tag,
            queue: Arc::clone(queue),
            handle: Arc::downgrade(handle),
            writes_up,
            reads: reader.is_some(),
            writes: writer.is_some(),
            read: Mutex::new(Reading { reader, ..Reading::default() }),
            write: Mutex::new(Writing { writer, armed: false }),
            on_readable: Waker::from(Arc::new(OnReadable(Weak::clone(this)))),
            on_writable: Waker::from(Arc::new(OnWritable(Weak::clone(this)))),
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    /// Starts emitting events: received bytes within the host's credit, and the end or reset of
    /// each direction.
    pub(crate) fn start(&self) {
        self.read_on();
        self.look();
    }

    /// Adds `bytes` to the host's credit.
    pub(crate) fn credit(&self, bytes: u64) -> Result<(), Fault> {
        if !self.reads {
            return Err(Fault::invalid("this end cannot read the stream"));
        }
        {
            let mut reading = lock(&self.read);
            if reading.reader.is_none() && reading.rest.is_empty() {
                return Err(Fault::closed());
            }
            reading.credit = reading.credit.saturating_add(bytes);
            reading.has_had_credit = true;
        }
        self.read_on();
        Ok(())
    }

    /// Writes as much of `chunk` as fits. With `fin`, it also ends the stream if all bytes fit.
    /// Returns the number of bytes accepted and the status.
    pub(crate) fn write(&self, chunk: &[u8], fin: bool) -> (usize, Result<(), Fault>) {
        if !self.writes {
            return (0, Err(Fault::invalid("this end cannot write to the stream")));
        }
        let mut news = News::default();
        let mut writing = lock(&self.write);
        let written = self.write_on(&mut writing, chunk, fin, &mut news);
        drop(writing);
        self.emit_over(&news);
        written
    }

    fn write_on(
        &self,
        writing: &mut Writing,
        chunk: &[u8],
        fin: bool,
        news: &mut News,
    ) -> (usize, Result<(), Fault>) {
        let mut cx = Context::from_waker(&self.on_writable);
        let Some(writer) = writing.writer.as_mut() else { return (0, Err(Fault::closed())) };
        let mut taken = 0;
        let written = loop {
            let Some(left) = chunk.get(taken..).filter(|left| !left.is_empty()) else {
                break if fin { Pin::new(&mut *writer).poll_shutdown(&mut cx) } else { READY };
            };
            match Pin::new(&mut *writer).poll_write(&mut cx, left) {
                Poll::Ready(Ok(n)) if n > 0 => taken += n,
                Poll::Ready(Ok(_)) => break Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Err(error)) => break Poll::Ready(Err(error)),
                Poll::Pending => break Poll::Pending,
            }
        };
        let written = match written {
            Poll::Pending => {
                writing.armed = true;
                let text = "the stream cannot accept more bytes now";
                return (taken, Err(Fault::new(status::RING_AGAIN, text)));
            }
            Poll::Ready(Ok(())) if !fin => return (taken, Ok(())),
            Poll::Ready(Ok(())) => Ok(()),
            // The return value reports the failure, so no event follows.
            Poll::Ready(Err(_)) => Err(match broken(writer, &mut cx) {
                Poll::Ready(why) => reset(why),
                Poll::Pending => Fault::closed(), // the stream had already ended cleanly
            }),
        };
        writing.writer = None;
        news.is_over = true;
        (taken, written)
    }

    /// Resets directions at the host's request, and notifies the other end.
    pub(crate) fn abandon(&self, up: bool, down: bool) -> Result<(), Fault> {
        let (reads, writes) = if self.writes_up { (down, up) } else { (up, down) };
        if (reads && !self.reads) || (writes && !self.writes) {
            return Err(Fault::invalid("ways: the stream lacks one of these directions"));
        }
        self.reset(reads, writes);
        Ok(())
    }

    /// Resets the given directions if they are open.
    pub(crate) fn reset(&self, reads: bool, writes: bool) {
        let mut was_open = false;
        if reads {
            let mut reading = lock(&self.read);
            let old = std::mem::take(&mut *reading);
            drop(reading);
            was_open |= old.reader.is_some() || !old.rest.is_empty();
        }
        if writes {
            let mut writing = lock(&self.write);
            let old = std::mem::take(&mut *writing);
            drop(writing);
            was_open |= old.writer.is_some();
        }
        if was_open {
            self.emit_over(&News { is_over: true, ..News::default() });
        }
    }

    /// Resets the incoming direction unless the host has ever granted credit for it.
    pub(crate) fn reset_if_unread(&self) {
        if !lock(&self.read).has_had_credit {
            self.reset(true, false);
        }
    }

    /// Ends the open directions because the node has stopped.
    pub(crate) fn end(&self) {
        let mut events = Vec::new();
        let mut reading = lock(&self.read);
        let old = std::mem::take(&mut *reading);
        drop(reading);
        if old.reader.is_some() || !old.rest.is_empty() {
            events.push(self.body_end(Err(Broken::Closed)));
        }
        let mut writing = lock(&self.write);
        let old = std::mem::take(&mut *writing);
        drop(writing);
        if old.writer.is_some() {
            events.push(self.write_end(Broken::Closed));
        }
        self.queue.push_all(events);
    }

    /// Emits received bytes, up to the host's credit.
    fn read_on(&self) {
        let mut news = News::default();
        let mut reading = lock(&self.read);
        loop {
            let mut cx = Context::from_waker(&self.on_readable);
            if !reading.rest.is_empty() && reading.credit == 0 {
                let Some(reader) = reading.reader.as_mut() else { break };
                if let Poll::Ready(why) = stopped(reader, &mut cx) {
                    news.events.push(self.body_end(Err(why)));
                    news.is_over = true;
                    *reading = Reading::default();
                }
                break;
            }
            if !reading.rest.is_empty() {
                let most = len_usize(reading.credit).min(reading.rest.len());
                let data = reading.rest.split_to(most);
                reading.credit -= len_u64(data.len());
                news.events.push(Event { data, ..self.event(RING_EV_BODY) });
                continue;
            }
            let Some(reader) = reading.reader.as_mut() else { break };
            match next(reader, &mut cx) {
                Poll::Pending => break,
                Poll::Ready(Ok(Some(data))) => reading.rest = data,
                Poll::Ready(end) => {
                    news.events.push(self.body_end(end.map(|_| ())));
                    news.is_over = true;
                    reading.reader = None;
                    break;
                }
            }
        }
        // Add the events under the lock, so that bytes keep their order whichever thread emits
        // them.
        let added = self.queue.add(std::mem::take(&mut news.events));
        drop(reading);
        self.queue.announce(added);
        if added == Added::Dropped {
            self.reset(true, true);
        }
        self.emit_over(&news);
    }

    /// Checks whether the stream was reset or is writable again.
    fn look(&self) {
        let mut news = News::default();
        let mut writing = lock(&self.write);
        let Some(writer) = writing.writer.as_mut() else { return };
        let mut cx = Context::from_waker(&self.on_writable);
        if let Poll::Ready(why) = broken(writer, &mut cx) {
            news.events.push(self.write_end(why));
            news.is_over = true;
            writing.writer = None;
        } else if std::mem::take(&mut writing.armed) {
            news.events.push(self.event(RING_EV_WRITABLE));
        }
        let added = self.queue.add(std::mem::take(&mut news.events));
        drop(writing);
        self.queue.announce(added);
        self.emit_over(&news);
    }

    /// Removes a stream from the table once all its directions have ended.
    fn emit_over(&self, news: &News) {
        if !news.is_over {
            return;
        }
        let reads = {
            let reading = lock(&self.read);
            reading.reader.is_some() || !reading.rest.is_empty()
        };
        if !reads
            && lock(&self.write).writer.is_none()
            && let Some(handle) = self.handle.upgrade()
        {
            handle.pending.forget_stream(self.id);
        }
    }

    fn safely(&self, act: impl FnOnce(&Self)) {
        if let Some(handle) = self.handle.upgrade() {
            handle.safely(|| act(self));
        }
    }

    fn body_end(&self, end: Result<(), Broken>) -> Event {
        let event = Event { b: 1, ..self.event(RING_EV_BODY) };
        match end {
            Ok(()) => event,
            Err(why) => with_fault(event, &reset(why)),
        }
    }

    fn write_end(&self, why: Broken) -> Event {
        with_fault(self.event(RING_EV_WRITABLE), &reset(why))
    }

    fn event(&self, kind: u32) -> Event {
        Event { tag: self.tag, id: self.id, kind, ..Event::default() }
    }
}

fn next(reader: &mut StreamReader, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Broken>> {
    pin!(reader.next()).poll(cx)
}

fn stopped(reader: &mut StreamReader, cx: &mut Context<'_>) -> Poll<Broken> {
    pin!(reader.broken()).poll(cx)
}

fn broken(writer: &mut StreamWriter, cx: &mut Context<'_>) -> Poll<Broken> {
    pin!(writer.broken()).poll(cx)
}

fn reset(why: Broken) -> Fault {
    Fault::new(status::RING_RESET, why.to_string())
}

fn with_fault(event: Event, fault: &Fault) -> Event {
    let data = Bytes::copy_from_slice(fault.text.as_bytes());
    Event { status: fault.code, data, ..event }
}

const READY: Poll<io::Result<()>> = Poll::Ready(Ok(()));

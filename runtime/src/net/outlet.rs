//! The sending side of a connection, which encodes, frames and writes messages.

use std::fmt;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use ring_core::wire::{Encoder, FRAME_BYTES_MAX, Message};
use tokio::io::AsyncWrite;

use super::backlog::Backlog;
use super::link::{End, Link};
use super::size::size;
use super::surplus::IDLE_BYTES;
use crate::security::Fault;

/// The messages taken from a connection's queue but not yet written. One thread at a time holds the
/// outlet.
pub(super) struct Outlet {
    encoder: Encoder,
    messages: Vec<Message>,
    /// Bulk (non-urgent) messages that are not yet encoded. Messages are encoded in batches of
    /// about one socket write.
    waiting: Backlog,
    /// The node is notified when the bulk message with this number has been written.
    awaited: Option<usize>,
    /// Frames, of which the first `sent` bytes have been written.
    buffer: Vec<u8>,
    sent: usize,
    /// Whether a large write has grown the buffers since they were last freed.
    is_large: bool,
    /// An error that another thread encountered, kept for the connection's writer task.
    end: Option<End>,
    to: Box<dyn AsyncWrite + Send + Unpin>,
}

/// The progress of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sent {
    /// Some messages were sent, and more may remain.
    Some,
    /// All queued messages were sent.
    All,
    /// All messages were sent, and the connection is closing.
    Last,
}

impl Outlet {
    pub(super) fn new(to: impl AsyncWrite + Send + Unpin + 'static) -> Self {
        Self {
            encoder: Encoder::new(),
            messages: Vec::new(),
            waiting: Backlog::default(),
            awaited: None,
            buffer: Vec::new(),
            sent: 0,
            is_large: false,
            end: None,
            to: Box::new(to),
        }
    }

    /// Whether there is unwritten data, or an error for the writer.
    pub(super) fn is_busy(&self) -> bool {
        !self.buffer.is_empty() || self.has_more() || self.end.is_some()
    }

    /// Whether any message is not yet fully framed.
    fn has_more(&self) -> bool {
        !self.encoder.is_empty() || !self.waiting.is_empty()
    }

    /// The bytes taken from the queue but not yet written.
    fn backlog(&self) -> usize {
        self.encoder.queued_bytes() + self.buffer.len() + self.waiting.bytes()
    }

    pub(super) fn is_large(&self) -> bool {
        self.is_large
    }

    /// Frees the buffers, unless they are in use.
    pub(super) fn shrink(&mut self) {
        if self.is_busy() {
            return;
        }
        self.encoder.shrink();
        self.waiting.shrink();
        self.messages = Vec::new();
        self.buffer = Vec::new();
        self.is_large = false;
    }

    /// Stores an error for the writer to report.
    pub(super) fn fail(&mut self, end: End) {
        self.end = Some(end);
    }

    /// Sends up to one write's worth of the link's queue.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, link: &Link) -> Poll<Result<Sent, End>> {
        if let Some(end) = self.end.take() {
            return Poll::Ready(Err(end));
        }
        if self.buffer.is_empty() {
            let last = self.fill(link)?;
            if self.buffer.is_empty() {
                self.notify_sent(link);
                return Poll::Ready(Ok(if last { Sent::Last } else { Sent::All }));
            }
        }
        ready!(self.poll_write(cx))
            .map_err(|error| Fault::of_io(&error).map_or(End::Io(error), End::Unsecured))?;
        self.sent = 0;
        self.is_large |= self.buffer.len() > IDLE_BYTES;
        self.buffer.clear();
        if self.buffer.capacity() > 2 * WRITE_BYTES {
            self.buffer = Vec::new();
        }
        link.set_backlog(self.backlog());
        self.notify_sent(link);
        Poll::Ready(Ok(if self.has_more() || !link.is_empty() { Sent::Some } else { Sent::All }))
    }

    /// Signals the link if the awaited message has been written. The buffer must be empty.
    fn notify_sent(&mut self, link: &Link) {
        if self.awaited.take_if(|last| *last <= self.waiting.framed(&self.encoder)).is_some() {
            link.notify_sent();
        }
    }

    /// Takes the queued messages and builds the next frames. Returns true if no more will follow.
    fn fill(&mut self, link: &Link) -> Result<bool, End> {
        let taken = link.take(&mut self.messages);
        let mut messages = std::mem::take(&mut self.messages);
        let encoded = self.encoder.queued_bytes();
        if self.waiting.is_empty() && encoded + taken.bytes <= WRITE_BYTES {
            self.waiting.note_encoded(messages.len());
            for message in messages.drain(..) {
                self.encode(&message)?;
            }
        } else {
            // Messages that overtake the backlog may fill at most half of a write, so that the
            // backlog also progresses.
            let mut passed = 0;
            for message in messages.drain(..) {
                if message.urgent() {
                    self.encode(&message)?;
                } else if passed < WRITE_BYTES / 2
                    && self.waiting.may_overtake(&message, &self.encoder)
                {
                    passed += size(&message);
                    self.encoder.push_ahead(&message).map_err(End::TooLong)?;
                } else {
                    self.waiting.push(message, &self.encoder);
                }
            }
            while self.buffer.len() + self.encoder.queued_bytes() < WRITE_BYTES
                && let Some(message) = self.waiting.pop()
            {
                self.encode(&message)?;
            }
        }
        if taken.is_awaited {
            self.awaited = Some(self.waiting.newest());
        }
        self.messages = messages;
        self.frame();
        link.set_backlog(self.backlog());
        Ok(taken.last)
    }

    /// Encodes a message. If the message fills at least a quarter of a frame and no other message
    /// precedes it, the message is encoded directly into the write buffer. This saves a copy.
    fn encode(&mut self, message: &Message) -> Result<(), End> {
        if (FRAME_BYTES_MAX / 4..FRAME_BYTES_MAX).contains(&size(message)) {
            self.frame();
            if self.buffer.len() < WRITE_BYTES
                && self.encoder.frame_alone(message, &mut self.buffer)
            {
                return Ok(());
            }
        }
        self.encoder.push(message).map_err(End::TooLong)
    }

    /// Moves encoded messages into frames, up to the size of one write.
    fn frame(&mut self) {
        while self.buffer.len() < WRITE_BYTES && self.encoder.frame(&mut self.buffer) {}
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.sent < self.buffer.len() {
            let written = Pin::new(&mut *self.to).poll_write(cx, &self.buffer[self.sent..]);
            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.sent += written,
            }
        }
        // TLS may buffer data until it is flushed; a plain socket does not.
        Pin::new(&mut *self.to).poll_flush(cx)
    }

    pub(super) fn poll_shut(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.to).poll_shutdown(cx)
    }
}

impl fmt::Debug for Outlet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outlet")
            .field("left", &(self.buffer.len() - self.sent))
            .finish_non_exhaustive()
    }
}

/// The target size of one write.
const WRITE_BYTES: usize = 256 << 10;

//! The send queue of a connection whose host confirms the bytes that it has sent.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use ring_core::ids::ConnId;
use ring_core::wire::Message;
use tokio::io::AsyncWrite;

use crate::net::Link;
use crate::net::outlet::Sent;
use crate::sys::locks::Mutex;

/// An ordinary member's queue, with its bounds and priorities. A window takes the socket's place.
pub struct SendQueue {
    link: Link,
    window: SharedWindow,
}

#[derive(Clone, Default)]
struct SharedWindow(Arc<Mutex<Window>>);

#[derive(Default)]
struct Window {
    /// The bytes that the host has yet to take.
    frames: Vec<u8>,
    /// The number of bytes that the host has yet to confirm, including `frames`.
    unconfirmed: usize,
}

impl SendQueue {
    /// An empty queue.
    #[must_use]
    pub fn new(conn: ConnId, response_bytes: usize) -> Self {
        let link = Link::new(conn, None, response_bytes);
        let window = SharedWindow::default();
        link.open(window.clone());
        Self { link, window }
    }

    /// Notes an incoming message. The handshake determines the queue's limit.
    pub fn on_received(&self, message: &Message) {
        self.link.note(message, None);
    }

    /// Queues a message. Returns false if the queue has overflowed, so the connection must end.
    #[must_use]
    pub fn push(&self, message: Message) -> bool {
        self.link.put(message).is_ok()
    }

    /// Makes [`SendQueue::take_sent`] return true once the earlier messages have left the queue.
    pub fn await_sent(&self) {
        self.link.await_sent();
    }

    /// Whether the awaited messages have left the queue since the last call.
    #[must_use]
    pub fn take_sent(&self) -> bool {
        poll_once(self.link.sent()).is_ready()
    }

    /// The bytes that fit in the window, or `None` if a message is too long to be sent.
    #[must_use]
    pub fn take_frames(&self) -> Option<Vec<u8>> {
        while let Poll::Ready(sent) = poll_once(self.link.send_some())
            && sent.ok()? == Sent::Some
        {}
        Some(std::mem::take(&mut self.window.0.lock().frames))
    }

    /// Opens the window by the bytes that the host has sent. Returns false if it never had them.
    #[must_use]
    pub fn confirm(&self, bytes: usize) -> bool {
        let mut window = self.window.0.lock();
        window.unconfirmed.checked_sub(bytes).map(|rest| window.unconfirmed = rest).is_some()
    }
}

impl AsyncWrite for SharedWindow {
    /// Registers no waker, because the member polls its queues in each turn.
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut window = self.0.lock();
        let len = data.len().min(WINDOW_BYTES - window.unconfirmed);
        window.frames.extend_from_slice(&data[..len]);
        window.unconfirmed += len;
        if len == 0 { Poll::Pending } else { Poll::Ready(Ok(len)) }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn poll_once<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

/// The maximum number of unconfirmed bytes. `RING_CORE_FLOW_CONTROL` promises this value.
const WINDOW_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use ring_core::ids::{GroupId, Seq, SessionId};
    use ring_core::wire::Decoder;

    use super::*;

    fn proposal(bytes: usize) -> Message {
        let commands = vec![(Seq(1), vec![0; bytes].into())];
        Message::Propose { group: GroupId(1), session: SessionId(1), first: Seq(1), commands }
    }

    #[test]
    fn the_window_delays_bulk_data_and_lets_a_small_message_overtake_it() {
        let queue = SendQueue::new(ConnId(1), 1 << 20);
        let mut decoder = Decoder::dialled();
        decoder.authenticated();
        let (large, small) = (proposal(1900 << 10), Message::Busy { group: GroupId(2) });
        assert!(queue.push(large.clone()));
        queue.await_sent();
        let first = queue.take_frames().unwrap();
        assert_eq!(first.len(), WINDOW_BYTES);
        assert!(queue.push(small.clone()));
        assert_eq!(queue.take_frames(), Some(Vec::new()));
        assert!(!queue.take_sent());

        assert!(!queue.confirm(WINDOW_BYTES + 1));
        assert!(queue.confirm(WINDOW_BYTES));
        decoder.feed(&[first, queue.take_frames().unwrap()].concat());
        assert!(queue.take_sent());
        assert!(decoder.next() == Ok(Some(small)) && decoder.next() == Ok(Some(large)));
    }

    #[test]
    fn a_peer_that_does_not_read_overflows_the_queue() {
        let queue = SendQueue::new(ConnId(1), 1 << 20);
        assert!((0..1000).any(|_| !queue.push(proposal(10 << 10))));
    }
}

//! A TCP or Unix socket in a node's poller.
//!
//! The kernel reports a Unix socket as writable each time that its peer reads, which would wake an
//! idle thread for every message sent. A socket therefore subscribes to that event only while a
//! write is blocked.

use std::io::{self, ErrorKind, IoSlice};
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use mio::event::Event;
use mio::{Interest, Token};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::poll_proceed;

use super::Poller;
use crate::sys::locks::Mutex;
use crate::sys::{errand, platform};

pub(crate) struct Polled<S: AsRawFd> {
    socket: S,
    poller: Arc<Poller>,
    token: Token,
    readiness: Arc<Mutex<Readiness>>,
    /// Whether the last write has found too little room.
    is_blocked: bool,
    /// The room for the next read. It is zeroed first, so it follows the size of the input.
    window: usize,
    has_read: bool,
}

/// What the poller has reported. It reports only changes.
#[derive(Default)]
pub(super) struct Readiness {
    /// Cleared before a read, so that a report during the read is kept.
    may_have_input: bool,
    /// The end of the input may follow other bytes without a further report.
    has_ended: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Readiness {
    /// Returns the tasks to wake.
    pub(super) fn on_event(&mut self, event: &Event) -> impl Iterator<Item = Waker> + use<> {
        self.has_ended |= event.is_read_closed();
        self.may_have_input |= event.is_readable() || event.is_error();
        let has_input = self.may_have_input || self.has_ended;
        let has_room = event.is_writable() || event.is_write_closed() || event.is_error();
        self.reader.take_if(|_| has_input).into_iter().chain(self.writer.take_if(|_| has_room))
    }
}

impl<S: AsFd + AsRawFd> Polled<S> {
    /// Adds a socket that does not block.
    pub(crate) fn new(socket: S, poller: &Arc<Poller>) -> io::Result<Self> {
        let readiness = Readiness { may_have_input: true, ..Readiness::default() };
        let readiness = Arc::new(Mutex::new(readiness));
        let token = poller.add(&socket, Arc::clone(&readiness))?;
        let poller = Arc::clone(poller);
        Ok(Self {
            socket,
            poller,
            token,
            readiness,
            is_blocked: false,
            window: WINDOW_MIN,
            has_read: false,
        })
    }

    pub(crate) fn socket(&self) -> &S {
        &self.socket
    }

    /// Calls `read` once the socket has input.
    pub(crate) fn poll_read_with(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
        mut read: impl FnMut(BorrowedFd<'_>, &mut [u8]) -> io::Result<usize>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining().min(self.window);
        let len = ready!(errand::poll_read(cx, |cx| {
            loop {
                ready!(self.poll_input(cx));
                match read(self.socket.as_fd(), buffer.initialize_unfilled_to(room)) {
                    Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                    done => return Poll::Ready(done),
                }
            }
        }))?;
        buffer.advance(len);
        self.window = (4 * len).max(self.window / 4 * 3).max(WINDOW_MIN);
        // A shorter read has emptied the socket, unless a file that came with the first bytes has
        // ended it.
        if !std::mem::replace(&mut self.has_read, true) || len == room {
            self.readiness.lock().may_have_input = true;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_input(&self, cx: &Context<'_>) -> Poll<()> {
        let mut readiness = self.readiness.lock();
        if std::mem::take(&mut readiness.may_have_input) || readiness.has_ended {
            return Poll::Ready(());
        }
        readiness.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl<S: AsFd + AsRawFd + Unpin> AsyncRead for Polled<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut()
            .poll_read_with(cx, buffer, |socket, room| Ok(rustix::io::read(socket, room)?))
    }
}

impl<S: AsFd + AsRawFd + Unpin> AsyncWrite for Polled<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let (this, budget) = (self.get_mut(), ready!(poll_proceed(cx)));
        let sent = match platform::send_slices(&this.socket, slices) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                this.readiness.lock().writer = Some(cx.waker().clone());
                this.is_blocked = true;
                let both = Interest::READABLE | Interest::WRITABLE;
                this.poller.change(&this.socket, this.token, both)?;
                return Poll::Pending;
            }
            sent => sent?,
        };
        budget.made_progress();
        if this.is_blocked && sent == slices.iter().map(|slice| slice.len()).sum::<usize>() {
            this.is_blocked = false;
            this.poller.change(&this.socket, this.token, Interest::READABLE)?;
        }
        Poll::Ready(Ok(sent))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&self.socket).shutdown(Shutdown::Write))
    }
}

impl<S: AsRawFd> Drop for Polled<S> {
    fn drop(&mut self) {
        self.poller.remove(&self.socket, self.token);
    }
}

const WINDOW_MIN: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn pair() -> [Polled<UnixStream>; 2] {
        let poller = Poller::for_test();
        <[UnixStream; 2]>::from(UnixStream::pair().unwrap()).map(|end| {
            end.set_nonblocking(true).unwrap();
            Polled::new(end, &poller).unwrap()
        })
    }

    #[tokio::test]
    async fn more_than_a_buffer_arrives_whole_and_only_a_blocked_write_waits_for_room() {
        let [mut writer, mut reader] = pair();
        let sent: Vec<u8> = (0..=250).cycle().take(4 << 20).collect();
        let mut received = Vec::new();
        let write = async {
            writer.write_all(&sent).await.unwrap();
            assert!(!writer.is_blocked, "an idle connection must not wait for room");
            drop(writer);
        };
        let ((), read) = tokio::join!(write, reader.read_to_end(&mut received));
        read.unwrap();
        assert!(received == sent);
    }

    #[tokio::test]
    async fn an_end_that_is_reported_together_with_the_last_bytes_is_read() {
        let [mut writer, mut reader] = pair();
        writer.write_all(b"a").await.unwrap();
        assert_eq!(reader.read(&mut [0; 8]).await.unwrap(), 1);
        writer.write_all(b"bc").await.unwrap();
        drop(writer);
        reader.poller.dispatch(Waker::wake);
        assert_eq!(reader.read(&mut [0; 8]).await.unwrap(), 2);
        assert_eq!(reader.read(&mut [0; 8]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_blocked_write_fails_when_its_peer_closes() {
        let [mut writer, reader] = pair();
        let bytes = vec![0; 4 << 20];
        let (written, ()) = tokio::join!(biased; writer.write_all(&bytes), async { drop(reader) });
        assert!(written.is_err());
    }
}

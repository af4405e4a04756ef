//! Adapts a socket that the host program supplies to a node's `Connection`.

#![expect(unsafe_code, reason = "system calls on descriptors")]

use std::io;
use std::mem::{size_of, zeroed};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::pin::Pin;
use std::task::{Context, Poll};

use libring::transport::Connection;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::error::Fault;
use crate::node::system;
use crate::sys::platform;

/// The library's duplicate of the host's descriptor: a connected stream socket of any family.
pub(crate) struct Socket(OwnedFd);

impl Socket {
    /// Checks the host's descriptor and duplicates it. The original is never closed.
    pub(crate) fn duplicate(fd: RawFd) -> Result<Self, Fault> {
        check(fd).map_err(|problem| {
            Fault::invalid(format!("fd {fd}: a connected stream socket is needed: {problem}"))
        })?;
        // Use a descriptor number above 2: a daemon may have closed its standard streams and still
        // write to descriptors 1 and 2.
        // SAFETY: no pointers.
        let copy = unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, libc::STDERR_FILENO + 1) };
        if copy < 0 {
            return Err(system(io::Error::last_os_error()));
        }
        // SAFETY: just opened, and not shared.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(copy) }))
    }

    /// Registers the socket with the runtime of the calling task.
    pub(super) fn register(self) -> io::Result<Box<dyn Connection>> {
        // `TcpStream` only needs `recv` and `send`, which work for every family.
        let stream = std::net::TcpStream::from(self.0);
        stream.set_nonblocking(true)?;
        platform::suppress_sigpipe(&stream)?;
        // This fails for sockets other than TCP, which do not delay small writes anyway.
        let _: io::Result<()> = stream.set_nodelay(true);
        Ok(Box::new(Registered(TcpStream::from_std(stream)?)))
    }
}

fn check(fd: RawFd) -> io::Result<()> {
    let length_of = |size| libc::socklen_t::try_from(size).map_err(io::Error::other);
    let succeeded = |result| if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
    let (mut kind, mut length): (libc::c_int, _) = (0, length_of(size_of::<libc::c_int>())?);
    // SAFETY: both pointers refer to locals, and `length` is the size of `kind`.
    succeeded(unsafe {
        let kind = (&raw mut kind).cast();
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_TYPE, kind, &raw mut length)
    })?;
    if kind != libc::SOCK_STREAM {
        return Err(io::Error::other("its type is not SOCK_STREAM"));
    }
    let mut length = length_of(size_of::<libc::sockaddr_storage>())?;
    // SAFETY: zeros are a valid address, and `length` is its size.
    succeeded(unsafe {
        let mut peer: libc::sockaddr_storage = zeroed();
        libc::getpeername(fd, (&raw mut peer).cast(), &raw mut length)
    })
}

/// A socket that is registered with the runtime. It omits vectored writes, because the vectored
/// writes of `TcpStream` can raise SIGPIPE. Writes also happen on the host's threads, where that
/// signal might not be blocked.
struct Registered(TcpStream);

impl Drop for Registered {
    fn drop(&mut self) {
        // Shut the socket down, so that the peer sees the connection end even if the host or a
        // child process still has a descriptor.
        // SAFETY: no pointers; the descriptor is open.
        unsafe { libc::shutdown(self.0.as_raw_fd(), libc::SHUT_RDWR) };
    }
}

impl AsyncRead for Registered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Registered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

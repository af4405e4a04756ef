//! The transports of connections: TCP, Unix domain sockets, or a custom transport.

use std::any::Any;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UdpSocket, UnixListener, UnixStream};

use super::port::stop_listening;
use super::reach;
use crate::options::Options;
use crate::options::address::{UNIX, unix_path};
use crate::options::transport::{Acceptor, Connection, Pending};
use crate::sys::panics::{catch, panic_text};
use crate::sys::platform;
use crate::sys::world::{
    self,
    network::{Endpoint, Listener},
};

/// One end of a connection.
pub(crate) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Custom(Box<dyn Connection>),
}

/// A listener for incoming connections.
pub(crate) enum Entrance {
    /// One listener per address of a name, and at least one.
    Tcp(Vec<TcpListener>),
    /// A Unix domain socket. On drop, the file is removed before the listener is closed, because
    /// another process may reuse the path after the close.
    Unix(SocketFile, UnixListener),
    Custom(Box<dyn Acceptor>),
    Simulated(Listener),
}

/// The socket of the failure detector.
pub(crate) enum DatagramSocket {
    Udp(UdpSocket),
    Simulated(Endpoint),
}

/// The file of a listening Unix domain socket. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct SocketFile(PathBuf);

impl Socket {
    /// Connects to an address. `earlier` is the number of previous dials of this address.
    pub(crate) async fn connect(
        address: &str,
        earlier: usize,
        options: &Options,
    ) -> io::Result<Self> {
        if let Some(transport) = &options.transport {
            return guarded(|| transport.connect(address)).await.map(Self::Custom);
        }
        if let Some(lane) = world::current_lane() {
            let stream = lane.connect(address, options.keys.is_none()).await?;
            return Ok(Self::Custom(Box::new(stream)));
        }
        match unix_path(address) {
            Some(path) => UnixStream::connect(path).await.map(Self::Unix),
            None => reach::connect(address, earlier).await.map(Self::Tcp),
        }
    }

    /// Disables Nagle's algorithm. On Linux it also limits the unsent data that the kernel buffers,
    /// because urgent messages cannot overtake that data.
    pub(crate) fn set_low_latency(&self) -> io::Result<()> {
        let Self::Tcp(socket) = self else { return Ok(()) };
        socket.set_nodelay(true)?;
        platform::limit_unsent(socket, UNSENT_BYTES)
    }

    /// The socket's file descriptor number, if it has a descriptor.
    pub(crate) fn descriptor(&self) -> Option<u64> {
        let descriptor = match self {
            Self::Tcp(socket) => socket.as_raw_fd(),
            Self::Unix(socket) => socket.as_raw_fd(),
            Self::Custom(_) => return None,
        };
        u64::try_from(descriptor).ok()
    }

    /// The peer's IP address. `None` except for TCP.
    pub(crate) fn peer_ip(&self) -> Option<IpAddr> {
        match self {
            Self::Tcp(socket) => socket.peer_addr().ok().map(|address| address.ip()),
            Self::Unix(_) | Self::Custom(_) => None,
        }
    }
}

impl Entrance {
    /// Listens on a Unix domain socket, replacing any stale socket file that a killed process left
    /// behind.
    pub(crate) async fn at(path: &Path) -> io::Result<Self> {
        let listener = match UnixListener::bind(path) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && is_left(path).await => {
                std::fs::remove_file(path)?;
                UnixListener::bind(path)?
            }
            bound => bound?,
        };
        Ok(Self::Unix(SocketFile(path.to_owned()), listener))
    }

    /// Accepts the next connection, and returns it with the peer's address.
    pub(crate) async fn accept(&mut self) -> io::Result<(Socket, String)> {
        match self {
            Self::Tcp(listeners) => {
                let (socket, peer) = accept_any(listeners).await?;
                Ok((Socket::Tcp(socket), peer.to_string()))
            }
            Self::Unix(SocketFile(path), listener) => {
                let (socket, _) = listener.accept().await?;
                Ok((Socket::Unix(socket), format!("{UNIX}{}", path.display())))
            }
            Self::Custom(acceptor) => {
                let (connection, from) = guarded(|| acceptor.accept()).await?;
                Ok((Socket::Custom(connection), from))
            }
            Self::Simulated(listener) => {
                let (stream, from) = listener.accept().await;
                Ok((Socket::Custom(Box::new(stream)), from))
            }
        }
    }

    /// The first listening address, or `None` if it is not an IP address.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(listeners) => listeners.first()?.local_addr().ok(),
            Self::Simulated(listener) => listener.endpoint().address(),
            Self::Unix(..) | Self::Custom(_) => None,
        }
    }
}

impl DatagramSocket {
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Udp(socket) => socket.local_addr(),
            Self::Simulated(port) => port.address().ok_or(io::ErrorKind::Unsupported.into()),
        }
    }

    pub(crate) async fn readable(&self) -> io::Result<()> {
        match self {
            Self::Udp(socket) => socket.readable().await?,
            Self::Simulated(port) => port.readable().await,
        }
        Ok(())
    }

    pub(crate) fn try_recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        match self {
            Self::Udp(socket) => socket.try_recv_from(buffer),
            Self::Simulated(port) => port.try_recv_from(buffer),
        }
    }

    pub(crate) async fn send_to(&self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        match self {
            Self::Udp(socket) => _ = socket.send_to(bytes, to).await?,
            Self::Simulated(port) => port.send_to(bytes, to),
        }
        Ok(())
    }
}

/// Whether the write would block.
fn is_early(sent: &io::Result<usize>) -> bool {
    sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
}

/// Sends as much of `slices` as one system call accepts, without raising `SIGPIPE`.
fn send_all(socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    platform::send_slices(socket, &slices[..slices.len().min(SLICES_MAX)])
}

/// Accepts the next connection on any of the listeners.
async fn accept_any(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    poll_fn(|cx| {
        let mut accepted = listeners.iter().map(|listener| listener.poll_accept(cx));
        accepted.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// Awaits a call to a custom transport. A panic becomes an error, so that the transport cannot kill
/// one of the node's tasks.
pub(crate) async fn guarded<'a, T>(begin: impl FnOnce() -> Pending<'a, T> + Send) -> io::Result<T> {
    let panicked = |panic: Box<dyn Any + Send>| {
        io::Error::other(format!("the transport panicked: {}", panic_text(&*panic)))
    };
    let begun = catch(Box::pin(async { begin().await })).await;
    begun.unwrap_or_else(|panic| Err(panicked(panic)))
}

/// Whether a file is a socket without a listener.
async fn is_left(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt;
    std::fs::symlink_metadata(path).is_ok_and(|file| file.file_type().is_socket())
        && UnixStream::connect(path)
            .await
            .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

impl Drop for Entrance {
    fn drop(&mut self) {
        match self {
            Self::Tcp(listeners) => listeners.iter().for_each(stop_listening),
            Self::Unix(..) | Self::Custom(_) | Self::Simulated(_) => {}
        }
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            tracing::debug!(path = %self.0.display(), %error, "cannot remove a socket");
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_read(cx, buf),
            Self::Unix(socket) => Pin::new(socket).poll_read(cx, buf),
            Self::Custom(connection) => Pin::new(connection).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Unix(socket) => Pin::new(socket).poll_write(cx, bytes),
            Self::Custom(connection) => Pin::new(connection).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tcp(socket) => loop {
                ready!(socket.poll_write_ready(cx))?;
                let sent = socket.try_io(Interest::WRITABLE, || send_all(&*socket, slices));
                if !is_early(&sent) {
                    return Poll::Ready(sent);
                }
            },
            Self::Unix(socket) => loop {
                ready!(socket.poll_write_ready(cx))?;
                let sent = socket.try_io(Interest::WRITABLE, || send_all(&*socket, slices));
                if !is_early(&sent) {
                    return Poll::Ready(sent);
                }
            },
            Self::Custom(connection) => Pin::new(connection).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Tcp(socket) => socket.is_write_vectored(),
            Self::Unix(socket) => socket.is_write_vectored(),
            Self::Custom(connection) => connection.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_flush(cx),
            Self::Unix(socket) => Pin::new(socket).poll_flush(cx),
            Self::Custom(connection) => Pin::new(connection).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tcp(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Unix(socket) => Pin::new(socket).poll_shutdown(cx),
            Self::Custom(connection) => Pin::new(connection).poll_shutdown(cx),
        }
    }
}

/// The limit on a socket's unsent bytes, excluding those in flight. The default allows 4 MiB, which
/// delays a lease renewal by seconds on a slow link.
const UNSENT_BYTES: u32 = 256 << 10;
/// The kernel's limit on slices per write (`IOV_MAX`).
const SLICES_MAX: usize = 1024;

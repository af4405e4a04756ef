//! The transports of connections: TCP, Unix domain sockets, or a custom transport.

use std::any::Any;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::{AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, UdpSocket};

use super::poller::{Polled, Poller};
use super::port::stop_listening;
use super::{reach, unix};
use crate::options::Options;
use crate::options::address::{UNIX, unix_path};
use crate::options::transport::{Acceptor, Connection, Pending};
use crate::sys::fork::Exclusive;
use crate::sys::panics::{catch, panic_text};
use crate::sys::platform;
use crate::sys::world::{
    self,
    network::{Endpoint, Listener},
};

/// One end of a connection.
pub(crate) enum Socket {
    Tcp(Polled<TcpStream>),
    Unix(unix::Connection),
    Custom(Box<dyn Connection>),
}

/// A listener for incoming connections.
pub(crate) enum Entrance {
    /// One listener per address of a name, and at least one.
    Tcp(Vec<TcpListener>),
    Unix(unix::Listener),
    Custom(Box<dyn Acceptor>),
    Simulated(Listener),
}

/// The socket of the failure detector.
pub(crate) enum DatagramSocket {
    Udp(UdpSocket),
    Simulated(Endpoint),
}

impl Socket {
    /// Connects to an address. `earlier` is the number of previous dials of this address.
    pub(crate) async fn connect(
        address: &str,
        earlier: usize,
        options: &Options,
        poller: Option<&Arc<Poller>>,
    ) -> io::Result<Self> {
        if let Some(transport) = &options.transport {
            return guarded(|| transport.connect(address)).await.map(Self::Custom);
        }
        if let Some(lane) = world::current_lane() {
            let stream = lane.connect(address, options.keys.is_none()).await?;
            return Ok(Self::Custom(Box::new(stream)));
        }
        match unix_path(address) {
            Some(path) => unix::Connection::open(path, real(poller)).await.map(Self::Unix),
            None => Self::tcp(reach::connect(address, earlier).await?, real(poller)),
        }
    }

    fn tcp(socket: tokio::net::TcpStream, poller: &Arc<Poller>) -> io::Result<Self> {
        Polled::new(socket.into_std()?, poller).map(Self::Tcp)
    }

    /// Disables Nagle's algorithm. On Linux it also limits the unsent data that the kernel buffers,
    /// because urgent messages cannot overtake that data.
    pub(crate) fn set_low_latency(&self) -> io::Result<()> {
        let Self::Tcp(socket) = self else { return Ok(()) };
        socket.socket().set_nodelay(true)?;
        platform::limit_unsent(socket.socket(), UNSENT_BYTES)
    }

    /// The socket's file descriptor number, if it has a descriptor.
    pub(crate) fn descriptor(&self) -> Option<u64> {
        u64::try_from(self.raw_descriptor()?).ok()
    }

    /// Keeps the socket from forked children.
    pub(crate) fn make_exclusive(&self) -> Option<Exclusive> {
        self.raw_descriptor().as_ref().map(Exclusive::new)
    }

    fn raw_descriptor(&self) -> Option<RawFd> {
        match self {
            Self::Tcp(socket) => Some(socket.socket().as_raw_fd()),
            Self::Unix(socket) => Some(socket.as_raw_fd()),
            Self::Custom(_) => None,
        }
    }

    /// Whether the peer is on another machine, as far as the addresses show.
    pub(crate) fn is_remote(&self) -> bool {
        let (Self::Tcp(socket), Some(peer)) = (self, self.peer_ip()) else { return false };
        !peer.to_canonical().is_loopback()
            && socket.socket().local_addr().is_ok_and(|own| own.ip() != peer)
    }

    /// The peer's IP address. `None` except for TCP.
    pub(crate) fn peer_ip(&self) -> Option<IpAddr> {
        match self {
            Self::Tcp(socket) => socket.socket().peer_addr().ok().map(|address| address.ip()),
            Self::Unix(_) | Self::Custom(_) => None,
        }
    }
}

impl Entrance {
    /// Keeps the listeners from forked children.
    pub(crate) fn make_exclusive(&self) -> Vec<Exclusive> {
        match self {
            Self::Tcp(listeners) => listeners.iter().map(Exclusive::new).collect(),
            Self::Unix(listener) => vec![Exclusive::new(listener)],
            Self::Custom(_) | Self::Simulated(_) => Vec::new(),
        }
    }

    /// Accepts the next connection, and returns it with the peer's address.
    pub(crate) async fn accept(
        &mut self,
        poller: Option<&Arc<Poller>>,
    ) -> io::Result<(Socket, String)> {
        match self {
            Self::Tcp(listeners) => {
                let (socket, peer) = accept_any(listeners).await?;
                Ok((Socket::tcp(socket, real(poller))?, peer.to_string()))
            }
            Self::Unix(listener) => {
                let socket = listener.accept(real(poller)).await?;
                Ok((Socket::Unix(socket), format!("{UNIX}{}", listener.path().display())))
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

fn real(poller: Option<&Arc<Poller>>) -> &Arc<Poller> {
    poller.expect("only a simulated node lacks a poller, and it has no real sockets")
}

/// Accepts the next connection on any of the listeners.
async fn accept_any(listeners: &[TcpListener]) -> io::Result<(tokio::net::TcpStream, SocketAddr)> {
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

impl Drop for Entrance {
    fn drop(&mut self) {
        match self {
            Self::Tcp(listeners) => listeners.iter().for_each(stop_listening),
            Self::Unix(..) | Self::Custom(_) | Self::Simulated(_) => {}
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
            Self::Tcp(socket) => Pin::new(socket).poll_write_vectored(cx, slices),
            Self::Unix(socket) => Pin::new(socket).poll_write_vectored(cx, slices),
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

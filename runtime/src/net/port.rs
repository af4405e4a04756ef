//! Frees a node's ports even while a forked child holds copies of their sockets.
//!
//! `fork()` copies descriptors, and a port stays taken while any process has its socket. Without
//! this module, a program that forks workers and closes its node could not open another node at the
//! same address until the last worker has ended.
//!
//! Limits: the ports are freed only on Linux. macOS cannot shut down a listening socket while
//! another process holds a copy of it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpStream};
use std::os::fd::{AsFd, OwnedFd};

use tokio::net::{TcpListener, UdpSocket};

use super::socket::DatagramSocket;
use crate::sys::fork::Exclusive;
use crate::sys::platform;

/// Stops a listener in every process that has a copy of its descriptor.
pub(super) fn stop_listening(listener: &impl AsFd) {
    // The standard library offers `shutdown` for streams only. The system call is the same for a
    // listener.
    let stopped = listener.as_fd().try_clone_to_owned().map(TcpStream::from);
    if let Err(error) = stopped.and_then(|socket| socket.shutdown(Shutdown::Both)) {
        tracing::debug!(%error, "cannot free a port for connections while a child has its socket");
    }
}

/// A guard that frees a port when dropped. The guard must be dropped after the socket itself.
#[derive(Debug)]
pub(crate) enum Port {
    Connections(OwnedFd),
    Datagrams(OwnedFd),
}

impl Port {
    /// Returns a guard for the listener's port, or `None` if no file descriptor is available for
    /// it.
    pub(crate) fn of_listener(listener: &TcpListener) -> Option<Self> {
        listener.as_fd().try_clone_to_owned().ok().map(Self::Connections)
    }

    /// Keeps the guard's own descriptor from forked children.
    pub(crate) fn make_exclusive(&self) -> Exclusive {
        let (Self::Connections(socket) | Self::Datagrams(socket)) = self;
        Exclusive::new(socket)
    }

    /// Like `of_listener`, for a UDP socket.
    pub(crate) fn of_datagrams(socket: &DatagramSocket) -> Option<Self> {
        let DatagramSocket::Udp(socket) = socket else { return None };
        socket.as_fd().try_clone_to_owned().ok().map(Self::Datagrams)
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        match self {
            Self::Connections(listener) => stop_listening(listener),
            Self::Datagrams(socket) => {
                if let Err(error) = release_port(socket) {
                    tracing::debug!(%error, "cannot free a port for datagrams");
                }
            }
        }
    }
}

/// Lets another socket bind this UDP port. The child's copy of the socket receives nothing
/// afterwards, because it is connected to a port that never sends.
fn release_port(socket: &OwnedFd) -> io::Result<()> {
    let socket = std::net::UdpSocket::from(socket.try_clone()?);
    let here = match socket.local_addr()?.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip @ (IpAddr::V4(_) | IpAddr::V6(_)) => ip,
    };
    socket.connect(SocketAddr::new(here, DISCARD))?;
    platform::share_port(&socket)
}

/// Binds a UDP socket. This also succeeds on a port that was freed while a forked child still has a
/// copy of the old socket.
pub(crate) async fn bind_datagrams(address: SocketAddr) -> io::Result<UdpSocket> {
    match UdpSocket::bind(address).await {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            // This fails unless `release_port` has released the other socket.
            UdpSocket::from_std(platform::bind_beside(address)?.ok_or(error)?.into())
        }
        bound => bound,
    }
}

/// The discard port (RFC 863), which never answers.
const DISCARD: u16 = 9;

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    /// Ports can be bound again while copies of their descriptors are still open, as in a forked
    /// child.
    #[tokio::test]
    async fn ports_are_free_while_a_copy_of_their_sockets_lives() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let datagrams = bind_datagrams(address).await.unwrap();
        let copies = (
            listener.as_fd().try_clone_to_owned().unwrap(),
            datagrams.as_fd().try_clone_to_owned().unwrap(),
        );
        let datagrams = DatagramSocket::Udp(datagrams);
        let port = Port::of_datagrams(&datagrams).unwrap();
        drop(datagrams);
        assert!(bind_datagrams(address).await.is_err(), "it is still in use");
        drop(port);
        stop_listening(&listener);
        drop(listener);

        let _listener = TcpListener::bind(address).await.unwrap();
        let datagrams = bind_datagrams(address).await.unwrap();
        assert!(bind_datagrams(address).await.is_err(), "the freed port is in use again");
        let from = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        from.send_to(b"hello", address).await.unwrap();
        let mut bytes = [0; 9];
        assert_eq!(datagrams.recv(&mut bytes).await.unwrap(), 5);
        drop(copies);
    }
}

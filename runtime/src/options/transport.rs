//! Custom transports, which replace the operating system's sockets.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};

/// The future returned by a transport's methods.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// A reliable, ordered, bidirectional byte stream. Implemented for every type that can be read and
/// written like a socket.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// A replacement for TCP, such as a tunnel, an in-process channel or a bus. All nodes of a cluster
/// must use the same transport.
///
/// The transport defines its addresses: strings of 1 to 255 bytes without control characters, with
/// the same meaning on all nodes. A node with a transport opens no socket except for metrics, and
/// sends no datagrams, so members treat their connected peers as alive. If the node has TLS keys,
/// TLS runs over the transport as it does over TCP. Without keys, the transport is responsible for
/// access control.
///
/// The transport's futures run on the node's own threads. They are dropped on a timeout or when the
/// node stops.
pub trait Transport: fmt::Debug + Send + Sync {
    /// Starts listening on this node's address. Called once, when a listening node is opened.
    fn listen<'a>(&'a self, address: &'a str) -> Pending<'a, Box<dyn Acceptor>>;

    /// Connects to the node at `address`. An error fails only this attempt; the node retries.
    fn connect<'a>(&'a self, address: &'a str) -> Pending<'a, Box<dyn Connection>>;
}

/// The source of a transport's incoming connections. It is dropped when the node stops.
pub trait Acceptor: Send {
    /// Returns the next connection and a human-readable description of its origin. After an error,
    /// the node calls this method again shortly. The method must be cancel safe: dropping the
    /// future must not lose a connection.
    fn accept(&mut self) -> Pending<'_, (Box<dyn Connection>, String)>;
}

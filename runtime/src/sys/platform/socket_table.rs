//! What the sources of socket owners have in common.

use std::io;
use std::net::SocketAddr;

/// The kernel's table of TCP sockets. Both lookups return a user's id.
pub(super) trait SocketTable {
    /// The owner of the socket at `local` that is connected to `remote`. `None` if no process has
    /// that socket: it is closed, or not accepted yet. The kernel may report the user 0 for those.
    fn connection(&self, local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>>;

    /// The owner of the listener that receives the connections to `local`.
    fn listener(&self, local: SocketAddr) -> io::Result<Option<u32>>;
}

/// The state of a listener.
pub(super) const TCP_LISTEN: u8 = 10;

//! Results of host name lookups, which are queued for core.

use std::net::SocketAddr;

use ring_core::Node;
use ring_core::time::Now;
use tokio::sync::oneshot;

/// The result of a lookup, on its way to core.
pub(crate) enum Resolved {
    /// The addresses of a host name in `join`. `reply` receives the addresses that have not
    /// answered and therefore delay the bootstrap.
    Join { name: String, found: Vec<SocketAddr>, reply: oneshot::Sender<Vec<SocketAddr>> },
    /// The address to which other members send datagrams for this member.
    Gossip(SocketAddr),
}

impl Resolved {
    pub(crate) fn apply(self, node: &mut Node, now: Now) {
        match self {
            Self::Join { name, found, reply } => {
                drop(reply.send(node.on_resolved(now, &name, &found)));
            }
            Self::Gossip(address) => node.set_gossip_address(now, address),
        }
    }
}

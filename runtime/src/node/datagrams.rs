//! The two tasks that carry datagrams between the UDP socket and core.

use std::io;
use std::net::{IpAddr, SocketAddr, SocketAddrV6};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use crate::net::DatagramSocket;
use crate::net::udp::{Addressed, Datagrams};
use crate::security::datagram::DATAGRAM_BYTES_MAX;
use crate::state::Shared;
use crate::state::inbox::Item;
use crate::sys::mailbox::Closed;
use crate::sys::time::sleep;

/// Receives datagrams until the node stops.
pub(super) async fn receive(
    datagrams: Arc<Datagrams>,
    shared: Arc<Shared>,
    socket: Arc<DatagramSocket>,
) {
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    let mut over = pin!(shared.events.is_over());
    loop {
        let ready = tokio::select! {
            biased;
            () = &mut over => return,
            ready = socket.readable() => ready,
        };
        if let Err(error) = ready {
            shared.cannot("cannot receive datagrams", &error);
            sleep(PAUSE).await;
        }
        let mut batch: Vec<Addressed> = Vec::new();
        for _ in 0..BATCH_MAX {
            match socket.try_recv_from(&mut buffer) {
                Ok((len, from)) => {
                    let now = shared.clock.instant();
                    if let Some(bytes) = datagrams.receive(now, &mut buffer[..len]) {
                        batch.push((plain_address(from), bytes));
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                // Some systems report here that an earlier datagram was undeliverable.
                Err(error) => {
                    tracing::debug!(%error, "no datagram");
                    break;
                }
            }
        }
        datagrams.admit(&mut batch);
        if !batch.is_empty() && hand_over(&shared, batch).is_err() {
            return;
        }
    }
}

fn hand_over(shared: &Shared, batch: Vec<Addressed>) -> Result<(), Closed> {
    let bytes = batch.iter().map(|(_, bytes)| bytes.len()).sum();
    shared.inbox.put_here(Item::Datagrams(batch), bytes)
}

/// Sends datagrams until the node has stopped and the queue is empty. Shutdown waits for `alive` to
/// be dropped. `scope` is the scope id of this node's address, if the address is link-local.
pub(super) async fn transmit(
    datagrams: Arc<Datagrams>,
    socket: Arc<DatagramSocket>,
    scope: u32,
    mut outgoing: mpsc::Receiver<Addressed>,
    alive: mpsc::Sender<()>,
) {
    let is_v6 = socket.local_addr().is_ok_and(|address| address.is_ipv6());
    let mut batch = Vec::with_capacity(BATCH_MAX);
    let mut bytes = Vec::new();
    while outgoing.recv_many(&mut batch, BATCH_MAX).await > 0 {
        for (to, plain) in batch.drain(..) {
            bytes.clear();
            if !datagrams.close(&plain, &mut bytes) {
                datagrams.count_sent(false);
                continue;
            }
            let sent = socket.send_to(&bytes, reachable(to, is_v6, scope)).await;
            if let Err(error) = &sent {
                tracing::debug!(%to, %error, "a datagram was not sent");
            }
            datagrams.count_sent(sent.is_ok());
        }
    }
    drop(alive);
}

/// Converts an IPv4-mapped address, as a dual-stack socket reports it, to plain IPv4.
fn plain_address(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Converts an address to the form that this socket can send to. Scope ids are local to a machine,
/// so the peer's scope id is replaced with this node's. Members with link-local addresses must
/// therefore share one link.
fn reachable(address: SocketAddr, is_v6: bool, scope: u32) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if is_v6 => SocketAddr::new(ip.to_ipv6_mapped().into(), address.port()),
        IpAddr::V6(ip) if ip.is_unicast_link_local() && scope > 0 => {
            SocketAddrV6::new(ip, address.port(), 0, scope).into()
        }
        IpAddr::V4(_) | IpAddr::V6(_) => address,
    }
}

/// The scope id of an address, or 0 if it has none.
pub(super) fn scope_of(address: SocketAddr) -> u32 {
    match address {
        SocketAddr::V6(address) => address.scope_id(),
        SocketAddr::V4(_) => 0,
    }
}

/// The maximum number of datagrams received or sent in one batch.
const BATCH_MAX: usize = 64;
const PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_mapped_addresses_are_converted() {
        let v4 = SocketAddr::from(([10, 0, 0, 1], 7));
        let mapped: SocketAddr = "[::ffff:10.0.0.1]:7".parse().expect("an address");
        assert_eq!(plain_address(mapped), v4);
        assert_eq!((reachable(v4, true, 0), reachable(v4, false, 0)), (mapped, v4));
    }

    #[test]
    fn a_link_local_address_uses_the_local_scope_id() {
        let address = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let own = scope_of(address("[fe80::1%3]:7"));
        for other in ["[fe80::2]:7", "[fe80::2%9]:7"] {
            assert_eq!(reachable(address(other), true, own), address("[fe80::2%3]:7"));
        }
        assert_eq!(reachable(address("[2001:db8::2]:7"), true, own), address("[2001:db8::2]:7"));
    }
}

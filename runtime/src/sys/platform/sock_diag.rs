//! Looks up one TCP socket of this network namespace through netlink; see sock_diag(7). A lookup
//! needs no privilege, and its cost does not depend on the number of sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

use super::Owner;

/// The user at the other end of a TCP connection. `dialled` is whether this end has made it.
///
/// # Errors
/// A transient failure, such as a lack of descriptors. Another user could cause one, so it must
/// not count as [`Owner::Unknown`].
pub(crate) fn peer_owner(local: SocketAddr, peer: SocketAddr, dialled: bool) -> io::Result<Owner> {
    match Table::open().and_then(|table| table.peer_owner(local, peer, dialled)) {
        Err(error) if UNSUPPORTED.contains(&error) => Ok(Owner::Unknown),
        owner => Ok(owner?),
    }
}

/// The kernel's table of sockets.
struct Table(OwnedFd);

/// The fields of `inet_diag_msg` that tell a socket's owner.
#[derive(Clone, Copy)]
struct Entry {
    is_listener: bool,
    uid: u32,
    /// 0 if no process has the socket: it is closed, or not accepted yet. `uid` may then be 0 too.
    inode: u32,
}

impl Table {
    fn open() -> Result<Self, Errno> {
        let (flags, protocol) = (SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG));
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, protocol).map(Self)
    }

    fn peer_owner(
        &self,
        local: SocketAddr,
        peer: SocketAddr,
        dialled: bool,
    ) -> Result<Owner, Errno> {
        let mut found = self.find(peer, local)?.filter(|it| !it.is_listener && it.inode != 0);
        if dialled && found.is_none() {
            // The peer may not have accepted the connection yet.
            found = self.find(peer, unconnected(peer))?;
        }
        Ok(match found {
            Some(entry) => Owner::User(entry.uid),
            // A kernel without the module `tcp_diag` finds no socket at all.
            None if self.find(local, peer)?.is_none() => Owner::Unknown,
            None => Owner::Nobody,
        })
    }

    /// The socket at `local` that is connected to `remote`, or else the listener at `local`.
    fn find(&self, local: SocketAddr, remote: SocketAddr) -> Result<Option<Entry>, Errno> {
        send(&self.0, &request(local, remote), SendFlags::empty())?;
        // The kernel has responded when `send` returns.
        let mut response = [0; 256];
        let (len, _) = recv(&self.0, &mut response, RecvFlags::DONTWAIT)?;
        parse(&response[..len])
    }
}

/// The remote address of a listener at `local`.
fn unconnected(local: SocketAddr) -> SocketAddr {
    match local.ip().to_canonical() {
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

/// An `nlmsghdr` and an `inet_diag_req_v2`. The kernel files a socket with IPv4-mapped addresses
/// under IPv4.
fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let octets = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let family = if local.ip().to_canonical().is_ipv4() { AF_INET } else { AF_INET6 };
    let (sequence_and_sender, all_states, any_cookie) = ([0; 8], [0xff; 4], [0xff; 8]);
    let fields: [&[u8]; 12] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family, IPPROTO_TCP, 0, 0],
        &all_states,
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &octets(local),
        &octets(remote),
        // This also finds a socket that is bound to the loopback device.
        &LOOPBACK_IFINDEX.to_ne_bytes(),
        &any_cookie,
    ];
    fields.concat()
}

/// Reads an `nlmsghdr`, and then an `nlmsgerr` or an `inet_diag_msg`.
fn parse(response: &[u8]) -> Result<Option<Entry>, Errno> {
    let word = |at: usize| {
        response.get(at..).and_then(<[u8]>::first_chunk::<4>).copied().ok_or(Errno::BADMSG)
    };
    if word(4)?.starts_with(&NLMSG_ERROR.to_ne_bytes()) {
        let error = Errno::from_raw_os_error(-i32::from_ne_bytes(word(16)?));
        return if error == Errno::NOENT { Ok(None) } else { Err(error) };
    }
    let [_, state, ..] = word(16)?;
    let (uid, inode) = (u32::from_ne_bytes(word(80)?), u32::from_ne_bytes(word(84)?));
    Ok(Some(Entry { is_listener: state == TCP_LISTEN, uid, inode }))
}

/// The errors of kernels without the interface, and of sandboxes that forbid it.
const UNSUPPORTED: [Errno; 7] = [
    Errno::AFNOSUPPORT,
    Errno::PROTONOSUPPORT,
    Errno::OPNOTSUPP,
    Errno::NOSYS,
    Errno::INVAL,
    Errno::PERM,
    Errno::ACCESS,
];
const REQUEST_BYTES: u32 = 72;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const NLMSG_ERROR: u16 = 2;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const TCP_LISTEN: u8 = 10;
const LOOPBACK_IFINDEX: u32 = 1;

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::time::Duration;

    use super::*;

    /// A connection that the listener has not accepted yet.
    struct Pair {
        listener: TcpListener,
        stream: TcpStream,
        client: SocketAddr,
        server: SocketAddr,
    }

    impl Pair {
        fn new(listen: &str, dial: &str) -> io::Result<Self> {
            let listener = TcpListener::bind((listen, 0))?;
            let stream = TcpStream::connect((dial, listener.local_addr()?.port()))?;
            let (client, server) = (stream.local_addr()?, stream.peer_addr()?);
            Ok(Self { listener, stream, client, server })
        }
    }

    fn me() -> Owner {
        Owner::User(rustix::process::geteuid().as_raw())
    }

    #[test]
    fn both_ends_are_found_in_each_address_family() {
        let mut routes = vec![("127.0.0.1", "127.0.0.1"), ("127.0.1.1", "127.0.1.1")];
        if TcpListener::bind("[::1]:0").is_ok() {
            let mapped = "::ffff:127.0.0.1";
            routes.extend([("::1", "::1"), ("127.0.0.1", mapped), (mapped, "127.0.0.1")]);
        }
        for (listen, dial) in routes {
            let Pair { listener, stream: _stream, client, server } =
                Pair::new(listen, dial).unwrap();
            assert_eq!(peer_owner(client, server, true).unwrap(), me(), "{listen} {dial}");

            let (accepted, from) = listener.accept().unwrap();
            drop(listener);
            let local = accepted.local_addr().unwrap();
            assert_eq!(peer_owner(local, from, false).unwrap(), me(), "{listen} {dial}");
            assert_eq!(peer_owner(client, server, true).unwrap(), me(), "{listen} {dial}");
        }
    }

    /// The kernel reports the user 0 for a closed socket.
    #[test]
    fn a_closed_socket_does_not_belong_to_root() {
        let Pair { listener, stream, client, server } =
            Pair::new("127.0.0.1", "127.0.0.1").unwrap();
        let _accepted = listener.accept().unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(peer_owner(server, client, false).unwrap(), me());
        drop(stream);
        assert_eq!(peer_owner(server, client, false).unwrap(), Owner::Nobody);
    }

    #[test]
    fn neither_a_reset_socket_nor_a_listener_is_a_peer() {
        let Pair { listener, stream, client, server } =
            Pair::new("127.0.0.1", "127.0.0.1").unwrap();
        let _accepted = listener.accept().unwrap();
        socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
        drop(stream);
        assert_eq!(peer_owner(server, client, false).unwrap(), Owner::Nobody);
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let from = other.local_addr().unwrap();
        assert_eq!(peer_owner(server, from, false).unwrap(), Owner::Nobody);
    }
}

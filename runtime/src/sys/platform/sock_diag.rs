//! Looks up one TCP socket of this network namespace through netlink; see sock_diag(7). A lookup
//! needs no privilege, and its cost does not depend on the number of sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

use super::socket_table::{SocketTable, TCP_LISTEN};

/// A netlink socket.
pub(super) struct SockDiag(OwnedFd);

/// The fields of `inet_diag_msg` that tell a socket's owner.
#[derive(Clone, Copy)]
struct Entry {
    is_listener: bool,
    uid: u32,
    /// 0 if no process has the socket.
    inode: u32,
}

impl SockDiag {
    pub(super) fn open() -> io::Result<Self> {
        let (flags, protocol) = (SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG));
        Ok(Self(socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, protocol)?))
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

impl SocketTable for SockDiag {
    fn connection(&self, local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
        Ok(self.find(local, remote)?.filter(|it| !it.is_listener && it.inode != 0).map(|it| it.uid))
    }

    fn listener(&self, local: SocketAddr) -> io::Result<Option<u32>> {
        Ok(self.find(local, unconnected(local))?.map(|it| it.uid))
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

const REQUEST_BYTES: u32 = 72;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const NLMSG_ERROR: u16 = 2;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const IPPROTO_TCP: u8 = 6;
const LOOPBACK_IFINDEX: u32 = 1;

//! The Linux implementation of the platform functions.

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, bind, recvmsg, sendmsg, socket_with,
};
use rustix::time::ClockId;

use super::link::DirectoryLink;
pub(crate) use super::owners::{listener_owner, may_be_unmapped, peer_owner};
pub(crate) use super::timerfd::Alarm;
use super::{Memory, SLICES_MAX};

/// A monotonic clock that keeps running while the machine sleeps.
pub(crate) const CLOCK: ClockId = ClockId::Boottime;

/// Whether the platform has a way to tell who owns a TCP socket.
pub(crate) const REPORTS_OWNERS: bool = true;

/// A short path to a directory, valid until it is dropped.
pub(crate) enum DirectoryAlias {
    Descriptor(OwnedFd),
    /// Where `/proc` is not mounted.
    Link(DirectoryLink),
}

impl DirectoryAlias {
    pub(crate) fn of(dir: &Path) -> io::Result<Self> {
        let flags = rustix::fs::OFlags::PATH | rustix::fs::OFlags::CLOEXEC;
        let alias = Self::Descriptor(rustix::fs::open(dir, flags, rustix::fs::Mode::empty())?);
        if alias.path().exists() { Ok(alias) } else { DirectoryLink::of(dir).map(Self::Link) }
    }

    pub(crate) fn path(&self) -> PathBuf {
        match self {
            Self::Descriptor(dir) => format!("/proc/self/fd/{}", dir.as_raw_fd()).into(),
            Self::Link(link) => link.path(),
        }
    }
}

/// Switches direct I/O on or off.
pub(crate) fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    let mut flags = rustix::fs::fcntl_getfl(file)?;
    flags.set(rustix::fs::OFlags::DIRECT, is_direct);
    Ok(rustix::fs::fcntl_setfl(file, flags)?)
}

/// Advises the kernel to write a file's dirty pages now.
pub(crate) fn start_writeback(file: &File) {
    let _: rustix::io::Result<()> =
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

/// Advises the kernel to drop a file's cached pages, so that the next read comes from the disk.
pub(crate) fn drop_cached(file: &File) {
    start_writeback(file); // The same advice drops the clean pages.
}

/// The type of the file system under a path.
pub(crate) fn file_system(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let mounts = mounts.lines().filter_map(|line| {
        let (mount, kind) = line.split_once(" - ")?;
        // Spaces and backslashes are escaped as octal numbers.
        let place = mount.split(' ').nth(4)?.replace("\\040", " ").replace("\\134", "\\");
        Some((PathBuf::from(place), kind.split(' ').next()?))
    });
    // If two file systems are mounted at the same path, the later one hides the earlier.
    let mount = mounts.filter(|(place, _)| path.starts_with(place));
    mount.max_by_key(|(place, _)| place.components().count()).map(|(_, kind)| kind.to_owned())
}

/// Whether something is mounted at a path, also from the same file system.
pub(crate) fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
    let found = statx(CWD, path, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty());
    found.is_ok_and(|file| file.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

/// The memory use of this process, if the system reports it.
pub(crate) fn memory() -> Option<Memory> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let of = |name| {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
    };
    Some(Memory { resident: of("VmRSS:")?, mapped: of("VmSize:")? })
}

/// Sends several slices in one call. The standard library's vectored write omits `MSG_NOSIGNAL`, so
/// a closed connection would raise `SIGPIPE` and could kill a C program that embeds the node.
pub(crate) fn send_slices(socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    let slices = &slices[..slices.len().min(SLICES_MAX)];
    Ok(sendmsg(socket, slices, &mut SendAncillaryBuffer::default(), SendFlags::NOSIGNAL)?)
}

/// Like [`send_slices`], and passes a file with the bytes.
pub(crate) fn send_with_file(
    socket: impl AsFd,
    slices: &[IoSlice<'_>],
    file: BorrowedFd<'_>,
) -> io::Result<usize> {
    let (mut space, files) = ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [file]);
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    let slices = &slices[..slices.len().min(SLICES_MAX)];
    Ok(sendmsg(socket, slices, &mut control, SendFlags::NOSIGNAL)?)
}

/// Reads from a Unix socket, and returns the number of bytes, and a file that came with them.
pub(crate) fn receive_with_file(
    socket: impl AsFd,
    buffer: &mut [u8],
) -> io::Result<(usize, Option<OwnedFd>)> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let slices = &mut [IoSliceMut::new(buffer)];
    let received = recvmsg(socket, slices, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let file = control.drain().find_map(|message| {
        if let RecvAncillaryMessage::ScmRights(mut files) = message { files.next() } else { None }
    });
    Ok((received.bytes, file))
}

/// Makes a set of descriptors report that the set `inner` has events, or not. A set is never
/// writable. Removing it instead would be slow, because adding it visits all of its sockets.
pub(crate) fn set_gate(outer: &Registry, inner: RawFd, is_open: bool) -> io::Result<()> {
    let interest = if is_open { Interest::READABLE } else { Interest::WRITABLE };
    outer.reregister(&mut SourceFd(&inner), Token(0), interest)
}

/// Limits the number of unsent bytes in a TCP socket's buffer.
pub(crate) fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Lets [`bind_beside`] bind the port of this UDP socket.
pub(crate) fn share_port(socket: &impl AsFd) -> io::Result<()> {
    Ok(set_socket_reuseaddr(socket, true)?)
}

/// Binds a second, non-blocking UDP socket to a port that is in use. Returns `None` unless
/// [`share_port`] was called on the socket that holds the port.
pub(crate) fn bind_beside(address: SocketAddr) -> io::Result<Option<OwnedFd>> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(family, SocketType::DGRAM, flags, None)?;
    // Both sockets must allow the sharing.
    share_port(&socket)?;
    if bind(&socket, &address).is_err() {
        return Ok(None);
    }
    set_socket_reuseaddr(&socket, false)?;
    Ok(Some(socket))
}

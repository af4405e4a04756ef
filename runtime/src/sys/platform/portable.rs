//! The macOS versions of the functions in `linux`. Functions that only tune the kernel do nothing.

#![cfg_attr(target_os = "linux", expect(dead_code, reason = "Linux only runs the tests"))]

use std::fs::File;
use std::io::{self, ErrorKind, IoSlice};
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::path::Path;
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Interest, Registry, Token};
use rustix::time::ClockId;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

#[cfg(target_vendor = "apple")]
pub(crate) use apple::{file_system, memory};

/// A short path to a directory, valid until it is dropped.
pub(crate) type DirectoryAlias = super::link::DirectoryLink;

/// Unlike the standard library's clock, this one keeps running while a Mac sleeps.
pub(crate) const CLOCK: ClockId = ClockId::Monotonic;

/// A timer that any thread can set.
pub(crate) struct Alarm(watch::Sender<Option<Instant>>);

impl Alarm {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(watch::Sender::new(None)))
    }

    pub(crate) fn set(&self, after: Option<Duration>) {
        self.0.send_if_modified(|due| {
            *due = after.map(|after| Instant::now() + after);
            due.is_some()
        });
    }

    pub(crate) async fn rung(&self) {
        let mut setting = self.0.subscribe();
        let is_due = |due: &mut Instant| *due <= Instant::now();
        while !self.0.send_if_modified(|due| due.take_if(is_due).is_some()) {
            let due = *setting.borrow_and_update();
            match due {
                Some(due) => drop(timeout_at(due, setting.changed()).await),
                None => drop(setting.changed().await),
            }
        }
    }
}

pub(crate) fn set_gate(outer: &Registry, inner: RawFd, is_open: bool) -> io::Result<()> {
    if is_open {
        outer.register(&mut SourceFd(&inner), Token(0), Interest::READABLE)
    } else {
        outer.deregister(&mut SourceFd(&inner))
    }
}

pub(crate) fn set_direct(_: &File, _: bool) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Without bind mounts, a mount point always shows as another device.
pub(crate) fn is_mount_point(_: &Path) -> bool {
    false
}

pub(crate) fn start_writeback(_: &File) {}

pub(crate) fn drop_cached(_: &File) {}

/// Sends several slices in one call. This cannot raise `SIGPIPE` on macOS, because tokio sets
/// `SO_NOSIGPIPE` on every socket.
pub(crate) fn send_slices(socket: impl AsFd, slices: &[IoSlice<'_>]) -> io::Result<usize> {
    Ok(rustix::io::writev(socket, &slices[..slices.len().min(super::SLICES_MAX)])?)
}

pub(crate) fn send_with_file(
    _: impl AsFd,
    _: &[IoSlice<'_>],
    _: std::os::fd::BorrowedFd<'_>,
) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn receive_with_file(
    socket: impl AsFd,
    buffer: &mut [u8],
) -> io::Result<(usize, Option<OwnedFd>)> {
    Ok((rustix::io::read(socket, buffer)?, None))
}

/// Only Linux has user namespaces.
pub(crate) fn may_be_unmapped(_: u32) -> io::Result<bool> {
    Ok(false)
}

pub(crate) fn limit_unsent(_: &impl AsFd, _: u32) -> io::Result<()> {
    Ok(())
}

pub(crate) fn share_port(_: &impl AsFd) -> io::Result<()> {
    Ok(())
}

pub(crate) fn bind_beside(_: SocketAddr) -> io::Result<Option<OwnedFd>> {
    Ok(None)
}

pub(crate) const REPORTS_OWNERS: bool = false;

pub(crate) fn listener_owner(_: SocketAddr) -> io::Result<super::Owner> {
    Ok(super::Owner::Unknown)
}

pub(crate) fn peer_owner(_: SocketAddr, _: SocketAddr, _: bool) -> io::Result<super::Owner> {
    Ok(super::Owner::Unknown)
}

/// System information that POSIX does not provide.
#[cfg(target_vendor = "apple")]
mod apple {
    use std::path::Path;

    use ring_core::ids::len_u64;

    use crate::sys::platform::Memory;

    pub(crate) fn file_system(path: &Path) -> Option<String> {
        let name = rustix::fs::statfs(path).ok()?.f_fstypename;
        let name = name.into_iter().map(i8::cast_unsigned).take_while(|&byte| byte != 0);
        Some(name.map(char::from).collect())
    }

    pub(crate) fn memory() -> Option<Memory> {
        let stats = memory_stats::memory_stats()?;
        Some(Memory { resident: len_u64(stats.physical_mem), mapped: len_u64(stats.virtual_mem) })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn an_alias_leads_to_its_directory_and_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let alias = DirectoryAlias::of(dir.path()).unwrap();
        let path = alias.path();
        File::create(path.join("file")).unwrap();
        drop(alias);
        assert!(dir.path().join("file").exists() && path.symlink_metadata().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn an_alarm_rings_once_for_its_last_setting() {
        let (alarm, began, second) =
            (Alarm::new().unwrap(), Instant::now(), Duration::from_secs(1));
        alarm.set(Some(second));
        tokio::join!(biased; alarm.rung(), async { alarm.set(Some(2 * second)) });
        assert_eq!(began.elapsed(), 2 * second);
        assert!(tokio::time::timeout(9 * second, alarm.rung()).await.is_err());
        alarm.set(Some(second));
        alarm.set(None);
        assert!(tokio::time::timeout(9 * second, alarm.rung()).await.is_err());
    }

    #[test]
    fn slices_arrive_in_order_and_a_full_socket_does_not_block() {
        let (from, mut to) = UnixStream::pair().unwrap();
        from.set_nonblocking(true).unwrap();
        assert_eq!(send_slices(&from, &[IoSlice::new(b"ab"), IoSlice::new(b"cde")]).unwrap(), 5);
        let mut bytes = [0; 5];
        to.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes, b"abcde");

        let mut sent = std::iter::repeat_with(|| send_slices(&from, &[IoSlice::new(&[0; 4096])]));
        assert_eq!(sent.find_map(Result::err).unwrap().kind(), ErrorKind::WouldBlock);
    }
}

//! The system calls that differ between Linux and macOS.

#![expect(unsafe_code, reason = "system calls on descriptors")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// Creates a non-blocking eventfd, if the system has them.
#[cfg(target_os = "linux")]
pub(crate) fn eventfd() -> io::Result<Option<File>> {
    use std::os::fd::FromRawFd;
    // SAFETY: no pointers.
    let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: just opened, and not shared.
    Ok(Some(unsafe { File::from_raw_fd(fd) }))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn eventfd() -> io::Result<Option<File>> {
    Ok(None)
}

/// Prevents SIGPIPE when the standard library's `send` writes to the host program's socket.
#[cfg(target_vendor = "apple")]
pub(crate) fn suppress_sigpipe(socket: &impl AsRawFd) -> io::Result<()> {
    let on: libc::c_int = 1;
    let length = libc::socklen_t::try_from(size_of_val(&on)).map_err(io::Error::other)?;
    // SAFETY: the pointer refers to a local, and `length` is its size.
    let result = unsafe {
        let on = (&raw const on).cast();
        libc::setsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_NOSIGPIPE, on, length)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// The standard library's `send` passes `MSG_NOSIGNAL` here.
#[cfg(not(target_vendor = "apple"))]
pub(crate) fn suppress_sigpipe(_: &impl AsRawFd) -> io::Result<()> {
    Ok(())
}

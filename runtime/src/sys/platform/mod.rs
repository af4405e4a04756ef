//! Everything that differs between operating systems.
//!
//! The modules `linux` and `portable` have the same functions. macOS uses `portable`. The tests of
//! `portable` also run on Linux.
//!
//! Limits: with `portable`, the WAL goes through the page cache, urgent messages wait behind a full
//! socket buffer, and the ports of a closed node stay taken while a forked child holds the node's
//! sockets. The owner of a TCP connection is unknown, so every user of the machine is admitted.
//! No file is passed over a socket, so the processes of a shared member have no read cache.
//! Each loan of the sockets wakes the standby, to set its timer.

mod link;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "linux")]
mod owners;
#[cfg(any(test, not(target_os = "linux")))]
mod portable;
#[cfg(target_os = "linux")]
mod proc_net;
#[cfg(target_os = "linux")]
mod sock_diag;
#[cfg(target_os = "linux")]
mod socket_table;
#[cfg(target_os = "linux")]
mod timerfd;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

/// The kernel's limit on slices per write (`IOV_MAX`).
const SLICES_MAX: usize = 1024;

/// The user at the other end of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux knows the owner"))]
pub(crate) enum Owner {
    User(u32),
    /// Possibly a user who has no id in the user namespace of this process.
    Unmapped,
    /// No process of this machine has that end: it is closed, or its address was translated.
    Nobody,
    /// The system cannot tell.
    Unknown,
}

/// The memory use of this process, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory {
    pub(crate) resident: u64,
    /// The size of the address space in use.
    pub(crate) mapped: u64,
}

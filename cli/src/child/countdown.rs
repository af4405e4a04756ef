//! The countdown to the end of a lease. `ring lock` shares the countdown with its guard, the helper
//! process that starts and stops the command.
//!
//! The two processes are connected by a socket pair, which is the guard's stdin:
//!
//! | direction | message |
//! |---|---|
//! | to the guard, first | one byte with the descriptor of the command's stdin |
//! | to the guard | a [`Schedule`], at the start and after each renewal |
//! | to the guard | end of file: the lease is lost, or `ring lock` is gone |
//! | from the guard | a [`Notice`] |
//!
//! The guard enforces the last schedule with its own timer, so the command is stopped in time even
//! if `ring lock` is killed or suspended.

use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net;
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, Shutdown, recvmsg, sendmsg, shutdown,
};
use rustix::time::clock_gettime;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use crate::child::platform;

/// When to stop a command if its lease is not renewed. Times are readings of [`now`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schedule {
    /// The time of SIGTERM.
    pub(crate) terminate: Duration,
    /// The latest time of SIGKILL.
    pub(crate) kill: Duration,
    /// The longest time between the two signals.
    pub(crate) grace: Duration,
}

/// The part of a lease that is reserved for stopping the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reserve {
    grace: Duration,
    /// The time between the scheduled SIGTERM and SIGKILL: the part of `grace` that is reserved
    /// within the lease.
    lead: Duration,
    /// The time between SIGKILL and the end of the lease. It lets the signal take effect.
    slack: Duration,
    /// How often the lease is checked for a renewal.
    pub(crate) interval: Duration,
}

/// A report from the guard. The guard never writes to stderr, because that could block it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The command has been started.
    Started,
    /// The lease is ending, and the command is being stopped.
    Stopping,
    /// The command has ended after a signal, and other processes of its group still run.
    Waiting,
}

/// The end of the socket pair that `ring lock` holds.
#[derive(Debug)]
pub(crate) struct ToGuard {
    socket: Socket,
    /// A copy of the guard's end. When the socket is full because the guard is suspended, this
    /// process reads from the copy to discard old schedules.
    guards_end: net::UnixStream,
}

/// The end of the socket pair that the guard holds.
#[derive(Debug)]
pub(crate) struct ToHolder {
    socket: Socket,
}

/// Two handles to one socket. Reads and writes that must not wait bypass tokio's cached readiness.
#[derive(Debug)]
struct Socket {
    direct: net::UnixStream,
    polled: UnixStream,
}

impl Reserve {
    /// Computes the reserve from `--lease` and `--grace`.
    ///
    /// A lease is renewed when two thirds of it are left. The larger the reserve, the shorter the
    /// outage that a command can survive, so `grace` may be at most half of the lease.
    pub(crate) fn new(lease: Duration, grace: Option<Duration>) -> Result<Self, String> {
        let lead = grace.unwrap_or(GRACE.min(lease / 5));
        if lead > lease / 2 {
            return Err(format!(
                "--grace {lead:?} is more than half of the lease, {lease:?}: lower it, or raise \
                 --lease"
            ));
        }
        Ok(Self {
            grace: grace.unwrap_or(GRACE),
            lead,
            slack: (lease / 20).min(Duration::from_millis(250)),
            interval: (lease / 50).min(Duration::from_secs(1)),
        })
    }

    /// The schedule for a lease that ends at this time.
    pub(crate) fn schedule(self, end: Duration) -> Schedule {
        let kill = end.saturating_sub(self.slack);
        Schedule { terminate: kill.saturating_sub(self.lead), kill, grace: self.grace }
    }
}

impl ToGuard {
    /// Creates the socket pair and sends the command's stdin and the first schedule. Returns this
    /// end, and the other end for use as the guard's stdin.
    pub(crate) fn new(first: Schedule, stdin: BorrowedFd<'_>) -> io::Result<(Self, OwnedFd)> {
        let (own, guards_end) = net::UnixStream::pair()?;
        let descriptors = [stdin];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(&own, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
        guards_end.set_nonblocking(true)?;
        let for_guard = guards_end.try_clone()?.into();
        let link = Self { socket: Socket::new(own)?, guards_end };
        link.send(first);
        Ok((link, for_guard))
    }

    /// Replaces the schedule. If that fails, the guard keeps the earlier one, which is safe.
    pub(crate) fn send(&self, schedule: Schedule) {
        let times = [schedule.terminate, schedule.kill, schedule.grace];
        let message = times.map(|time| ring_core::time::nanos(time).to_le_bytes());
        let write = || (&self.socket.direct).write_all(message.as_flattened());
        while write().is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            && (&self.guards_end).read_exact(&mut [0; SCHEDULE_BYTES]).is_ok()
        {}
    }

    /// Makes the guard stop the command now.
    pub(crate) fn stop(&self) {
        let _: rustix::io::Result<()> = shutdown(&self.socket.direct, Shutdown::Write);
    }

    /// Waits for the next notice.
    pub(crate) async fn notice(&mut self) -> Notice {
        match self.socket.polled.read_u8().await {
            Ok(byte) => Notice::of(byte),
            Err(_) => std::future::pending().await,
        }
    }

    /// The next notice, if it has arrived.
    pub(crate) fn try_notice(&self) -> Option<Notice> {
        let mut byte = [0];
        (&self.socket.direct).read_exact(&mut byte).ok().map(|()| Notice::of(byte[0]))
    }
}

impl ToHolder {
    /// Opens the socket on the guard's stdin. Returns this end, and the descriptor for the
    /// command's stdin, which `ring lock` has sent over the socket.
    pub(crate) fn new() -> io::Result<(Self, OwnedFd)> {
        let own = net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        recvmsg(&own, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
        let Some(RecvAncillaryMessage::ScmRights(mut received)) = control.drain().next() else {
            return Err(ErrorKind::InvalidData.into());
        };
        let stdin = received.next().ok_or(ErrorKind::InvalidData)?;
        fcntl_setfd(&stdin, FdFlags::CLOEXEC)?;
        Ok((Self { socket: Socket::new(own)? }, stdin))
    }

    /// Reads the schedules that have arrived. Returns false if no more can follow.
    pub(crate) fn update(&self, schedule: &mut Schedule) -> bool {
        let mut message = [[0; 8]; 3];
        loop {
            // Each message is sent in a single write, so a read never returns a part of one.
            if let Err(error) = (&self.socket.direct).read_exact(message.as_flattened_mut()) {
                return error.kind() == ErrorKind::WouldBlock;
            }
            let [terminate, kill, grace] =
                message.map(u64::from_le_bytes).map(Duration::from_nanos);
            *schedule = Schedule { terminate, kill, grace };
        }
    }

    /// Resolves when [`Self::update`] may have something to read.
    pub(crate) async fn changed(&self) {
        let polled = &self.socket.polled;
        if polled.readable().await.is_ok() {
            // Clears the readiness, so that the next call waits for the next message.
            let clear = || Err(ErrorKind::WouldBlock.into());
            let _: io::Result<()> = polled.try_io(tokio::io::Interest::READABLE, clear);
        }
    }

    /// Sends a notice, unless `ring lock` is gone.
    pub(crate) fn notify(&self, notice: Notice) {
        let byte = match notice {
            Notice::Waiting => 0,
            Notice::Stopping => 1,
            Notice::Started => 2,
        };
        let _: io::Result<()> = (&self.socket.direct).write_all(&[byte]);
    }
}

impl Socket {
    fn new(direct: net::UnixStream) -> io::Result<Self> {
        direct.set_nonblocking(true)?;
        Ok(Self { polled: UnixStream::from_std(direct.try_clone()?)?, direct })
    }
}

impl Schedule {
    /// The schedule of a lease that has ended.
    pub(crate) const OVER: Self =
        Self { terminate: Duration::ZERO, kill: Duration::ZERO, grace: Duration::ZERO };
}

impl Notice {
    fn of(byte: u8) -> Self {
        match byte {
            0 => Self::Waiting,
            2 => Self::Started,
            _ => Self::Stopping,
        }
    }
}

/// Reads the clock on which the library measures leases. All processes share this clock, and it
/// keeps running while the machine sleeps.
pub(crate) fn now() -> Duration {
    Duration::try_from(clock_gettime(platform::CLOCK)).expect("a monotonic clock is not negative")
}

/// The default of `--grace`.
const GRACE: Duration = Duration::from_secs(5);
const SCHEDULE_BYTES: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_signals_come_before_the_end_of_the_lease() {
        let ms = Duration::from_millis;
        for (lease, grace, [terminate, kill, longest]) in [
            (100, None, [75, 95, 5_000]),
            (10_000, None, [7_750, 9_750, 5_000]),
            (60_000, None, [54_750, 59_750, 5_000]),
            (60_000, Some(30_000), [29_750, 59_750, 30_000]),
            (2_000, Some(0), [1_900, 1_900, 0]),
        ] {
            let reserve = Reserve::new(ms(lease), grace.map(ms)).expect("the grace period fits");
            let expected =
                Schedule { terminate: ms(terminate), kill: ms(kill), grace: ms(longest) };
            assert_eq!(reserve.schedule(ms(lease)), expected);
        }
        assert!(Reserve::new(ms(2_000), Some(ms(1_001))).is_err());
    }

    #[tokio::test]
    async fn a_guard_that_was_suspended_for_long_gets_the_last_schedule() {
        let at = |seconds| Schedule { kill: Duration::from_secs(seconds), ..Schedule::OVER };
        let (holder, guards_end) = ToGuard::new(at(0), io::stdin().as_fd()).expect("a socket pair");
        let mut guards_end = net::UnixStream::from(guards_end);
        guards_end.read_exact(&mut [0]).expect("the byte with the descriptor");
        let guard = ToHolder { socket: Socket::new(guards_end).expect("a socket") };

        (1..=20_000).for_each(|seconds| holder.send(at(seconds)));
        let mut schedule = Schedule::OVER;
        assert!(guard.update(&mut schedule));
        assert_eq!(schedule, at(20_000));

        holder.stop();
        assert!(!guard.update(&mut schedule));
    }
}

//! Linux's [`Alarm`].

use std::io;
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::net::unix::pipe;

/// A timer that any thread can set without waking the task that awaits it, unlike one of tokio.
pub(crate) struct Alarm(pipe::Receiver);

impl Alarm {
    /// It needs a tokio runtime.
    pub(crate) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        pipe::Receiver::from_owned_fd_unchecked(timer).map(Self)
    }

    /// Replaces the previous setting.
    pub(crate) fn set(&self, after: Option<Duration>) {
        let never = Timespec::default();
        let it_value = after.and_then(|after| after.try_into().ok()).unwrap_or(never);
        let setting = Itimerspec { it_interval: never, it_value };
        let set = timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &setting);
        debug_assert!(set.is_ok(), "only an invalid time is refused");
    }

    pub(crate) async fn rung(&self) {
        while self.0.readable().await.is_ok() && self.0.try_read(&mut [0; 8]).is_err() {}
    }
}

//! Writes the WAL's [`EndMark`] on a thread of its own, so that no write waits for that sync.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use ring_core::wal::{EndMark, MarkSchedule};

use crate::error::open::OpenError;
use crate::logger::Logger;
use crate::sys::clock::Clock;
use crate::sys::fork::ExclusiveFile;
use crate::sys::time;

/// The WAL thread's side. Dropping it waits for the marks that it has sent.
#[derive(Debug)]
pub(crate) struct Marker {
    schedule: MarkSchedule,
    marks: SyncSender<EndMark>,
    /// Declared after `marks`, whose drop ends the thread.
    _thread: Joined,
}

#[derive(Debug)]
struct Joined(Option<JoinHandle<()>>);

impl Marker {
    pub(crate) fn start(file: File, logger: Logger) -> Result<Self, OpenError> {
        let file = ExclusiveFile::from(file);
        let (marks, received) = mpsc::sync_channel(1);
        let thread = thread::Builder::new().name("ring-mark".into());
        let started = thread.spawn(move || logger.run(|| write_marks(&file, &received)));
        let thread = Joined(Some(started.map_err(OpenError::System)?));
        Ok(Self { schedule: MarkSchedule::default(), marks, _thread: thread })
    }

    /// Notes a sync of the WAL, without a system call.
    pub(super) fn on_synced(&mut self, clock: &Clock, mark: EndMark) {
        self.schedule.note(clock.instant(), mark);
    }

    /// Sends the mark if it is due. Returns when to call this again.
    pub(super) fn drive(&mut self, clock: &Clock) -> Option<Instant> {
        let now = clock.instant();
        if let Some(mark) = self.schedule.take_due(now)
            && self.marks.try_send(mark).is_err()
        {
            self.schedule.note(now, mark);
        }
        self.deadline(clock)
    }

    pub(super) fn deadline(&self, clock: &Clock) -> Option<Instant> {
        self.schedule.deadline().map(|due| time::now() + due.since(clock.instant()))
    }

    /// Writes the last mark, and waits for it.
    pub(super) fn close(mut self) {
        if let Some(mark) = self.schedule.take_due(ring_core::time::Instant::NEVER) {
            // The thread ends earlier only by a panic.
            let _: Result<(), _> = self.marks.send(mark);
        }
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        drop(self.0.take().map(JoinHandle::join));
    }
}

/// A failure leaves an earlier mark, which is still true, so the member continues.
fn write_marks(file: &File, marks: &Receiver<EndMark>) {
    let (mut written, mut has_warned) = (0, false);
    for mark in marks {
        let offset = EndMark::offset(written);
        match file.write_all_at(&mark.encode(), offset).and_then(|()| file.sync_data()) {
            Ok(()) => written += 1,
            Err(_) if has_warned => {}
            Err(error) => {
                has_warned = true;
                tracing::warn!(
                    %error,
                    "cannot write the file END, so a loss of the end of the WAL could go \
                     unnoticed: check the disk"
                );
            }
        }
    }
}

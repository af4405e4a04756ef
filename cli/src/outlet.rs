//! Output that cannot block a long-running command.
//!
//! A node logs on its network and core threads, so a stalled reader would freeze it. Each stream
//! therefore has a thread and a bounded queue, which drops and counts the lines that do not fit.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

/// A stream of lines.
pub(crate) struct Outlet {
    write: fn(&[u8]),
    report_dropped: fn(usize),
    is_detached: AtomicBool,
    has_thread: OnceLock<bool>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    lines: VecDeque<Vec<u8>>,
    /// The size of `lines`, and of the line that is being written.
    bytes: usize,
    dropped: usize,
}

impl Outlet {
    /// Until [`Self::detach`], lines are written on the caller's thread.
    pub(crate) const fn new(write: fn(&[u8]), report_dropped: fn(usize)) -> Self {
        Self {
            write,
            report_dropped,
            is_detached: AtomicBool::new(false),
            has_thread: OnceLock::new(),
            queue: Mutex::new(Queue { lines: VecDeque::new(), bytes: 0, dropped: 0 }),
            changed: Condvar::new(),
        }
    }

    pub(crate) fn detach(&self) {
        self.is_detached.store(true, Ordering::Relaxed);
    }

    /// Writes a line, which includes its newline.
    pub(crate) fn send(&'static self, line: &[u8]) {
        let spawn =
            || std::thread::Builder::new().name("ring-output".into()).spawn(|| self.run()).is_ok();
        if !(self.is_detached.load(Ordering::Relaxed) && *self.has_thread.get_or_init(spawn)) {
            return (self.write)(line);
        }
        let mut queue = self.lock();
        if queue.bytes >= QUEUE_BYTES {
            queue.dropped += 1;
            return;
        }
        let was_idle = queue.bytes == 0;
        queue.bytes += line.len();
        queue.lines.push_back(line.into());
        drop(queue);
        self.changed.notify_all();
        // While the reader keeps up, the line precedes the caller's other output, or its crash.
        if was_idle {
            self.drain(LINE_TIME);
        }
    }

    /// Waits until all lines are written, for at most `timeout`.
    pub(crate) fn drain(&self, timeout: Duration) {
        drop(self.changed.wait_timeout_while(self.lock(), timeout, |queue| queue.bytes > 0));
    }

    fn run(&self) {
        loop {
            let queue = self.changed.wait_while(self.lock(), |queue| queue.lines.is_empty());
            let line = queue.unwrap_or_else(PoisonError::into_inner).lines.pop_front();
            let line = line.unwrap_or_default();
            (self.write)(&line);
            let mut queue = self.lock();
            queue.bytes -= line.len();
            let has_room = queue.bytes < QUEUE_BYTES / 2;
            let dropped = if has_room { std::mem::take(&mut queue.dropped) } else { 0 };
            drop(queue);
            if dropped > 0 {
                (self.report_dropped)(dropped);
            }
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

const QUEUE_BYTES: usize = 1 << 20;
const LINE_TIME: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_stream_keeps_the_first_lines_and_counts_the_rest() {
        static WRITTEN: Mutex<Vec<u8>> = Mutex::new(Vec::new());
        static DROPPED: OnceLock<usize> = OnceLock::new();
        static OUTLET: Outlet = Outlet::new(
            |line| WRITTEN.lock().unwrap().push(line[0]),
            |count| DROPPED.set(count).unwrap(),
        );
        OUTLET.detach();
        let stalled = WRITTEN.lock().unwrap();
        (0..7).for_each(|number| OUTLET.send(&vec![number; QUEUE_BYTES / 4]));

        drop(stalled);
        OUTLET.drain(Duration::from_secs(60));
        assert_eq!(*WRITTEN.lock().unwrap(), [0, 1, 2, 3]);
        assert_eq!(DROPPED.get(), Some(&3));
    }
}

//! Passes a node's log output, line by line, to the host program's callback.
//!
//! Invariants:
//! 1. `free` is called once. No call of `write_line` is running at that time, and none follows.
//! 2. Neither callback is called in a child of fork().
//! 3. No lock is held while a callback runs, and a line logged inside a callback is dropped.
//!
//! A [`Log`] belongs to its node's handle and ends when the handle is freed. Parts of the node may
//! still be running then, such as a thread that hangs on a disk, or an abandoned startup. Their
//! output is dropped.

use std::fmt::{self, Debug, Write};
use std::sync::{Arc, Condvar, Mutex, OnceLock};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

use crate::error::Fault;
use crate::header::types::{
    RING_LOG_DEBUG, RING_LOG_ERROR, RING_LOG_INFO, RING_LOG_TRACE, RING_LOG_WARN,
};
use crate::sys::guard;
use crate::sys::sync::{lock, wait};

/// The host's callback for a line and its level.
pub(crate) type LogFn = Box<dyn Fn(i32, &str) + Send + Sync>;
/// The host's callback for the end of the log output.
pub(crate) type Free = Box<dyn FnOnce() + Send>;

/// A node's log output. Dropping it ends the output.
pub(crate) struct Log {
    host: Arc<Host>,
    free: Option<Free>,
}

/// The host's callbacks and their state.
struct Host {
    forks: u32,
    write_line: Option<LogFn>,
    calls: Mutex<Calls>,
    /// Notified when no callback is running.
    quiet: Condvar,
}

#[derive(Default)]
struct Calls {
    under_way: usize,
    ended: bool,
}

impl Log {
    pub(crate) fn new(write_line: Option<LogFn>, free: Option<Free>) -> Self {
        let (calls, quiet) = (Mutex::default(), Condvar::new());
        Self { host: Arc::new(Host { forks: guard::forks(), write_line, calls, quiet }), free }
    }

    /// Returns the node's `tracing` subscriber for lines up to `level` (0: RING_LOG_INFO), or
    /// `None` if the host has no callback.
    pub(crate) fn dispatch(&self, level: i32) -> Result<Option<Dispatch>, Fault> {
        let most = match level {
            0 | RING_LOG_INFO => LevelFilter::INFO,
            RING_LOG_ERROR => LevelFilter::ERROR,
            RING_LOG_WARN => LevelFilter::WARN,
            RING_LOG_DEBUG => LevelFilter::DEBUG,
            RING_LOG_TRACE => LevelFilter::TRACE,
            _ => {
                return Err(Fault::invalid(format!(
                    "log_level: {level}; must be RING_LOG_ERROR to RING_LOG_TRACE"
                )));
            }
        };
        // Register a dummy subscriber first. With only one subscriber, `tracing` permanently
        // disables a call site if the first thread to reach it lacks that subscriber. The runtime
        // crate applies the same workaround, but later.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        let host = Arc::clone(&self.host);
        // `Dispatch::new` locks the process's list of subscribers.
        Ok(guard::between_forks(|| {
            SECOND.get_or_init(|| Dispatch::new(NoSubscriber::default()));
            self.host.write_line.as_ref().map(|_| Dispatch::new(Lines { host, most }))
        }))
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if guard::forks() != self.host.forks {
            return;
        }
        self.host.end();
        if let Some(free) = self.free.take() {
            guard::callback(free);
        }
    }
}

impl Host {
    fn write_line(&self, level: i32, line: &str) {
        let Some(write_line) = &self.write_line else { return };
        if guard::in_callback() || guard::forks() != self.forks {
            return;
        }
        let mut calls = lock(&self.calls);
        if calls.ended {
            return;
        }
        calls.under_way += 1;
        drop(calls);
        guard::callback(|| write_line(level, line));
        let mut calls = lock(&self.calls);
        calls.under_way -= 1;
        if calls.ended && calls.under_way == 0 {
            self.quiet.notify_all();
        }
    }

    /// Stops the output and waits for running callbacks to return. This cannot deadlock, because a
    /// callback cannot free the node.
    fn end(&self) {
        let mut calls = lock(&self.calls);
        calls.ended = true;
        while calls.under_way > 0 {
            calls = wait(&self.quiet, calls);
        }
    }
}

/// Formats each event as a line. The library has no spans.
struct Lines {
    host: Arc<Host>,
    most: LevelFilter,
}

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= self.most
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.most)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        self.host.write_line(code_of(*event.metadata().level()), &line_of(event));
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

fn code_of(level: Level) -> i32 {
    match level {
        Level::ERROR => RING_LOG_ERROR,
        Level::WARN => RING_LOG_WARN,
        Level::INFO => RING_LOG_INFO,
        Level::DEBUG => RING_LOG_DEBUG,
        Level::TRACE => RING_LOG_TRACE,
    }
}

/// Formats an event as one line: its message, its fields, and its location in the library.
fn line_of(event: &Event<'_>) -> String {
    let place = event.metadata().target();
    let around = place.len() + ELLIPSIS.len_utf8() + " []".len();
    let mut line =
        Line { text: String::new(), most: LINE_BYTES.saturating_sub(around), is_full: false };
    if let Some(place) = libring::simulation::embedding::place() {
        let _: fmt::Result = write!(line, "{place}: ");
    }
    event.record(&mut Message(&mut line));
    event.record(&mut Fields(&mut line));
    let mut text = line.text;
    text.extend([" [", place, "]"]);
    text
}

/// A line under construction. Its length is bounded, and control characters are escaped, because
/// the text may come from peers.
struct Line {
    text: String,
    /// The maximum length in bytes, before the ellipsis.
    most: usize,
    is_full: bool,
}

impl Line {
    fn push(&mut self, char: char) -> fmt::Result {
        if self.is_full {
            return Err(fmt::Error);
        }
        if self.text.len() + char.len_utf8() > self.most {
            self.is_full = true;
            self.text.push(ELLIPSIS);
            return Err(fmt::Error);
        }
        self.text.push(char);
        Ok(())
    }
}

impl Write for Line {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for char in text.chars() {
            if libring::is_hidden(char) {
                char.escape_debug().try_for_each(|escaped| self.push(escaped))?;
            } else {
                self.push(char)?;
            }
        }
        Ok(())
    }
}

/// Writes an event's message, truncated when the line is full.
struct Message<'a>(&'a mut Line);

impl Visit for Message<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == MESSAGE {
            let _: fmt::Result = write!(self.0, "{value:?}");
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == MESSAGE {
            let _: fmt::Result = self.0.write_str(value);
        }
    }
}

/// Writes an event's other fields, truncated in the same way.
struct Fields<'a>(&'a mut Line);

impl Visit for Fields<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() != MESSAGE {
            let _: fmt::Result = write!(self.0, " {}={value:?}", field.name());
        }
    }
}

const MESSAGE: &str = "message";
const ELLIPSIS: char = '\u{2026}';
/// The maximum length of a line, in bytes.
const LINE_BYTES: usize = 4096;

#[cfg(test)]
mod tests;

//! The decisions that keep a member away from a terminal, without I/O. A person can suspend a
//! process that has one, and every other process would then wait for it.
//!
//! A candidate without a terminal *requests* the member from a host with one, by changing a stamp
//! at each check of the lock. The host then stops the member cleanly and releases the lock.
//!
//! Invariants:
//! 1. A request is an event, not a state. A candidate that is then killed or paused costs one
//!    restart of the member.
//! 2. Only a host with a terminal hands over, and only a candidate without one requests, so the
//!    member does not move back and forth. A candidate that fails to run it waits ever longer.
//! 3. A process with a terminal only delays its attempt, by [`HEAD_START`]. It hosts if no other
//!    process does.

use std::time::{Duration, Instant};

use crate::data_dir::host_file::HostFile;

pub(super) struct Handover {
    has_terminal: bool,
    stamp: Option<Stamp>,
    /// Whether the stamp has changed since this process last started the member.
    is_requested: bool,
    has_seen_host: bool,
    /// Whether this process has made a request since its last failure.
    has_requested: bool,
    /// The pause after the last request that ended in a failure, and the end of that pause.
    pause: Option<(Duration, Instant)>,
}

/// A value that each request changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp(pub(super) i128);

impl Handover {
    pub(super) fn new(has_terminal: bool) -> Self {
        Self {
            has_terminal,
            stamp: None,
            is_requested: false,
            has_seen_host: false,
            has_requested: false,
            pause: None,
        }
    }

    pub(super) fn has_terminal(&self) -> bool {
        self.has_terminal
    }

    /// The first stamp is no request, because it may have any age.
    pub(super) fn on_stamp(&mut self, stamp: Stamp) {
        self.is_requested |= self.stamp.replace(stamp).is_some_and(|last| last != stamp);
    }

    /// Whether this process, if it hosts, must hand the member over.
    pub(super) fn must_yield(&self) -> bool {
        self.has_terminal && self.is_requested
    }

    /// Whether other processes get a head start for the lock. A host without a terminal receives
    /// no requests, but usually has siblings. A script that finds no host does not wait.
    pub(super) fn gives_head_start(&self, last: &HostFile) -> bool {
        self.must_yield() || (self.has_terminal && self.has_seen_host && !last.has_terminal)
    }

    /// Another process holds the lock.
    pub(super) fn on_held(&mut self) {
        self.has_seen_host = true;
    }

    /// This process could run the member in place of `host`. Returns whether it requests that.
    pub(super) fn requests(&mut self, now: Instant, host: &HostFile) -> bool {
        let is_paused = self.pause.is_some_and(|(_, end)| now < end);
        let requests = host.has_terminal && !self.has_terminal && !is_paused;
        self.has_requested |= requests;
        requests
    }

    /// This process begins to start the member, so the earlier requests have had their chance.
    pub(super) fn on_starting(&mut self) {
        self.is_requested = false;
    }

    /// The member cannot run here, or in another process with the same settings.
    pub(super) fn on_failed(&mut self, now: Instant) {
        if std::mem::take(&mut self.has_requested) {
            let pause = self.pause.map_or(PAUSE_MIN, |(last, _)| (last * 2).min(PAUSE_MAX));
            self.pause = Some((pause, now + pause));
        }
    }
}

/// Several checks of a candidate without a link, and less than `UNHOSTED_MAX`.
pub(super) const HEAD_START: Duration = Duration::from_millis(500);
/// How often a host with a terminal looks for a request.
pub(super) const STAMP_INTERVAL: Duration = Duration::from_millis(200);
const PAUSE_MIN: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use super::*;

    fn host(has_terminal: bool) -> HostFile {
        HostFile { has_terminal, ..HostFile::default() }
    }

    #[test]
    fn one_request_causes_one_handover_and_only_from_a_terminal() {
        for has_terminal in [false, true] {
            let mut handover = Handover::new(has_terminal);
            handover.on_stamp(Stamp(7));
            assert!(!handover.must_yield() && !handover.gives_head_start(&host(false)));
            handover.on_stamp(Stamp(3));
            assert_eq!(handover.must_yield(), has_terminal);
            assert_eq!(handover.gives_head_start(&host(true)), has_terminal);

            handover.on_starting();
            handover.on_stamp(Stamp(3));
            assert!(!handover.must_yield());
        }
    }

    #[test]
    fn terminals_neither_wait_for_each_other_nor_make_requests() {
        let mut handover = Handover::new(true);
        handover.on_held();
        assert!(!handover.requests(Instant::now(), &host(true)));
        assert!(!handover.gives_head_start(&host(true)));
        assert!(handover.gives_head_start(&host(false)));
    }

    #[test]
    fn the_pause_doubles_with_each_request_that_ends_in_failures() {
        let (mut handover, mut now) = (Handover::new(false), Instant::now());
        handover.on_failed(now);
        assert!(!handover.requests(now, &host(false)));
        for seconds in [60, 120, 240, 480, 960, 1920, 3600, 3600] {
            assert!(handover.requests(now, &host(true)));
            handover.on_failed(now);
            handover.on_failed(now);
            now += Duration::from_secs(seconds);
            assert!(!handover.requests(now - Duration::from_millis(1), &host(true)));
        }
    }
}

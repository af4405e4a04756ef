//! The decisions of a process that shares a member, without I/O: when it tries the lock, whether it
//! starts the member, and when its open ends.
//!
//! Invariants:
//! 1. A check of the lock is always scheduled. It comes at once when the link to the member ends.
//! 2. Processes with the same settings share one pause after a failure, so they make one attempt
//!    for each pause. A process with other settings does not wait for them.
//! 3. An open succeeds only after the process has started the member, or has compared its options
//!    with the host's, or has tried for [`GRACE`]. A wrong option therefore fails the open,
//!    although other machines could serve the client.
//! 4. In a new directory, an open also waits that long for the member to have a cluster, with which
//!    the client's is compared.

use std::time::{Duration, Instant};

use crate::data_dir::host_file::{HostFile, HostState};

pub(super) struct Takeover {
    settings: Settings,
    /// `None` once the open has succeeded.
    open: Option<Open>,
    /// Whether the client is connected to this machine's member.
    is_linked: bool,
    next_check: Instant,
    paused_until: Option<Instant>,
    /// The time between two checks while there is no link.
    interval: Duration,
    /// The number of recent failures, and the time of the last one.
    failures: Option<(u32, Instant)>,
    /// The process and the count of the last published failure whose pause has begun here.
    known_failure: Option<(String, u32)>,
    silence: Option<Silence>,
    /// Since when this process has left a free lock to others.
    free_since: Option<Instant>,
}

/// A time during which another host has stayed in one state, and has not been reachable.
struct Silence {
    state: HostState,
    since: Instant,
    is_reported: bool,
}

/// What does not change while the node is open.
pub(super) struct Settings {
    /// See [`HostFile::settings`].
    pub(super) hash: u32,
    /// Whether the options name other members.
    pub(super) has_peers: bool,
    /// How long an open on a machine without peers waits for a host that does not answer.
    pub(super) timeout: Duration,
}

/// The progress of the open.
#[derive(Default)]
struct Open {
    /// Whether the member has started here, or has failed for a cause that the open tolerates.
    has_tried: bool,
    has_compared: bool,
    awaits_cluster: bool,
    client_up_since: Option<Instant>,
    /// Since when no process has hosted, while this one may not.
    unhosted_since: Option<Instant>,
    port_failures: u32,
}

/// Why a member could not start, or has halted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// Only a person can change it: an option, a permission, or the wrong directory.
    Configuration,
    /// A port is in use. The kernel may release a killed host's lock before its ports.
    Port,
    /// The disk has failed, or the data is damaged.
    Storage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AfterFailure {
    FailOpen,
    RetryQuietly,
    /// Log and publish the failure. The next attempt follows the pause.
    Report {
        failures: u32,
        pause: Duration,
    },
}

/// What follows from a lock that another process holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Held {
    Wait,
    /// The host has been silent for a while.
    Warn,
    FailOpen,
}

impl Takeover {
    /// A failure in `file` precedes this open. Its cause may be gone, so it delays nothing.
    pub(super) fn new(now: Instant, settings: Settings, file: Option<&HostFile>) -> Self {
        Self {
            known_failure: file.map(|file| (file.process.clone(), file.failures)),
            settings,
            open: Some(Open::default()),
            is_linked: false,
            next_check: now,
            paused_until: None,
            interval: INTERVAL_MIN,
            failures: None,
            silence: None,
            free_since: None,
        }
    }

    pub(super) fn is_opening(&self) -> bool {
        self.open.is_some()
    }

    /// Whether a member may start in a directory without data. After the open, a sole one would
    /// start a second cluster. One with peers may have failed before its first write.
    pub(super) fn may_start_empty(&self) -> bool {
        self.is_opening() || self.settings.has_peers
    }

    pub(super) fn next_check(&self) -> Instant {
        self.next_check.max(self.paused_until.unwrap_or(self.next_check))
    }

    /// Notes whether the client is connected to this machine's member. A new link ends a pause,
    /// because it proves that the member can run.
    pub(super) fn set_linked(&mut self, now: Instant, is_linked: bool) {
        let was_linked = std::mem::replace(&mut self.is_linked, is_linked);
        if is_linked != was_linked {
            self.paused_until.take_if(|_| is_linked);
            self.next_check = now;
            self.interval = INTERVAL_MIN;
        }
    }

    /// Notes whether the directory has no cluster yet, and its member may still get one.
    pub(super) fn set_awaits_cluster(&mut self, awaits_cluster: bool) {
        self.open.iter_mut().for_each(|open| open.awaits_cluster = awaits_cluster);
    }

    /// Returns true once, when the open succeeds.
    pub(super) fn ends_open(&mut self, now: Instant, is_client_up: bool) -> bool {
        let is_linked = self.is_linked;
        let is_over = |open: &mut Open| {
            let is_late = now - *open.client_up_since.get_or_insert(now) >= GRACE;
            let is_checked = open.has_tried || (open.has_compared && is_linked);
            (is_checked && !open.awaits_cluster) || is_late
        };
        is_client_up && self.open.take_if(is_over).is_some()
    }

    /// Another process holds the lock. `state` is what it has published.
    pub(super) fn on_held(&mut self, now: Instant, state: HostState) -> Held {
        self.schedule(now);
        self.free_since = None;
        let is_running = state != HostState::Starting;
        if let Some(open) = &mut self.open {
            open.unhosted_since = None;
            open.has_compared |= is_running;
        }
        // A host that waits for its peers reports that itself.
        if self.is_linked || state == HostState::Waiting {
            self.silence = None;
            return Held::Wait;
        }
        self.silence.take_if(|silence| silence.state != state);
        let Silence { since, is_reported, .. } =
            self.silence.get_or_insert(Silence { state, since: now, is_reported: false });
        let silence = now - *since;
        // A recovery may take any time.
        let may_fail = is_running && self.open.is_some() && !self.settings.has_peers;
        if may_fail && silence >= self.settings.timeout {
            Held::FailOpen
        } else if silence >= SILENCE_REPORTED && !std::mem::replace(is_reported, true) {
            Held::Warn
        } else {
            Held::Wait
        }
    }

    /// No process holds the lock, and this one may not host. Returns whether the open fails.
    pub(super) fn on_unhosted(&mut self, now: Instant) -> bool {
        self.schedule(now);
        self.silence = None;
        let since = self.open.as_mut().map(|open| *open.unhosted_since.get_or_insert(now));
        since.is_some_and(|since| now - since >= UNHOSTED_MAX)
    }

    /// No process holds the lock, and another one should take it. Returns false once that has not
    /// happened for `time`.
    pub(super) fn waits_for_others(&mut self, now: Instant, time: Duration) -> bool {
        self.schedule(now);
        self.silence = None;
        now - *self.free_since.get_or_insert(now) < time
    }

    /// Whether the open has succeeded, and the client is connected to this machine's member.
    pub(super) fn is_served(&self) -> bool {
        self.is_linked && self.open.is_none()
    }

    /// This process has taken the lock. Returns false if it must release the lock again, because
    /// another one with the same settings has just failed.
    pub(super) fn on_locked(&mut self, now: Instant, file: Option<&HostFile>) -> bool {
        (self.silence, self.free_since) = (None, None);
        let is_ours = |file: &&HostFile| file.settings == self.settings.hash;
        let failed = file.filter(|file| file.state == HostState::Failed).filter(is_ours);
        let failure = failed.map(|file| (file.process.clone(), file.failures));
        let Some(failure) = failure.filter(|it| self.known_failure.as_ref() != Some(it)) else {
            return true;
        };
        if let Some(open) = &mut self.open {
            // Without peers the open needs the member, or else the cause of its failure.
            if !self.settings.has_peers {
                return true;
            }
            open.has_tried = true;
        }
        self.pause(now, failure.1);
        self.known_failure = Some(failure);
        false
    }

    /// The open has succeeded during a start of the member, so no later failure can end it.
    pub(super) fn on_opened(&mut self) {
        self.open = None;
    }

    pub(super) fn on_started(&mut self) {
        self.open.iter_mut().for_each(|open| open.has_tried = true);
    }

    /// The member of this process could not start, or has halted.
    pub(super) fn on_failed(&mut self, now: Instant, process: &str, cause: Cause) -> AfterFailure {
        if let Some(open) = &mut self.open {
            open.port_failures += u32::from(cause == Cause::Port);
            if cause == Cause::Port && open.port_failures < PORT_ATTEMPTS {
                self.next_check = now + PORT_PAUSE;
                return AfterFailure::RetryQuietly;
            }
            if cause != Cause::Storage || !self.settings.has_peers {
                return AfterFailure::FailOpen;
            }
            open.has_tried = true;
        }
        let recent = self.failures.filter(|(_, at)| now - *at < FAILURES_TTL);
        let failures = recent.map_or(1, |(count, _)| count.saturating_add(1));
        self.known_failure = Some((process.into(), failures));
        AfterFailure::Report { failures, pause: self.pause(now, failures) }
    }

    fn schedule(&mut self, now: Instant) {
        self.next_check = now + if self.is_linked { LINKED_INTERVAL } else { self.interval };
        self.interval = (self.interval * 2).min(INTERVAL_MAX);
    }

    fn pause(&mut self, now: Instant, failures: u32) -> Duration {
        self.failures = Some((failures, now));
        let pause = (PAUSE_MIN * (1 << failures.saturating_sub(1).min(16))).min(PAUSE_MAX);
        self.paused_until = Some(now + pause);
        self.interval = INTERVAL_MIN;
        pause
    }
}

/// A host that closes releases the lock a little after its connections, so the first checks are
/// frequent.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
const INTERVAL_MAX: Duration = Duration::from_millis(100);
/// A link may outlast its host, if a child has inherited the host's end.
pub(super) const LINKED_INTERVAL: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A failure after this long without one begins with the shortest pause again.
const FAILURES_TTL: Duration = Duration::from_secs(120);
const PORT_ATTEMPTS: u32 = 3;
const PORT_PAUSE: Duration = Duration::from_millis(100);
/// How long an open whose client is up waits for this machine's member.
const GRACE: Duration = Duration::from_secs(2);
/// Longer than a takeover leaves the lock free.
pub(crate) const UNHOSTED_MAX: Duration = Duration::from_secs(1);
const SILENCE_REPORTED: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests;

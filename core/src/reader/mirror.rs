//! Keeps a copy of a range of keys in memory, and knows how stale it is.
//!
//! The reader makes two sequences of calls at once. One is a watch, which delivers the changes. The
//! other first scans the range, and then *confirms* the copy again and again.
//!
//! A watch proves no freshness. It does not wait for a prepared transaction, which may have been
//! acknowledged already, and it is silent for seconds while nothing changes. A confirmation
//! therefore has three steps, none of which transfers an unchanged value or takes a cursor:
//! 1. It lists the first key of the range, which does wait for such transactions.
//! 2. It scans an empty range, because a listing has no revision. That scan alone would wait for
//!    no transaction.
//! 3. It fetches the changes up to that revision, unless the copy has them.
//!
//! Pages and changes carry the expiries of their keys, and reads of the copy omit a key whose time
//! has come. Only the leader knows that time (`clock.rs`). While any key expires, a third sequence
//! of calls therefore reads the leader's clocks.
//!
//! Invariants:
//! 1. The copy is the range as of `State::upto`. Pages of changes hold whole revisions, and a load
//!    replaces the copy only when it is complete.
//! 2. `State::upto` never decreases: changes at or below it are skipped, and a load reads
//!    linearizably.
//! 3. The copy has every write that was acknowledged before the read in `State::confirmed` began.
//! 4. The watch opens before the scan, so it never passes a change that the copy lacks.
//! 5. Each key that is shown has its own expiry. A later page has those of a later state than its
//!    snapshot, so a load is shown only once it has the changes up to that state.
//!
//! # Limits
//! During a reload, the old copy, the new copy and the changes in between may each take
//! `max_bytes`. The index of expiries does not count towards that limit, so that a range fits with
//! members of any release.
//!
//! Until the leader has responded once, the time is that of a follower's last entry, so a key may
//! be hidden late.

mod clock;
mod copy;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use self::clock::Clock;
pub use self::copy::MirrorCopy;
use self::copy::{Keys, size};
use super::{Reader, ScanReader, WatchReader, close_abandoned};
use crate::call::{Action, Consistency, Failure, KeyAction, Reply};
use crate::ids::Revision;
use crate::shard::command::{Changed, WatchLimit};
use crate::shard::expiries::{Expiries, KeyEnd, ShardClocks};
use crate::time::Instant;

/// The state of a mirror.
///
/// A driver submits every call that [`MirrorReader::poll`] returns, and reports each result. It
/// polls again after each report, and at [`MirrorReader::due`].
#[derive(Clone, Debug)]
pub struct MirrorReader {
    from: Bytes,
    to: Option<Bytes>,
    max_bytes: u64,
    /// The time between the starts of two confirmations.
    interval: Duration,
    copy: Option<State>,
    /// What is shown in place of a new `copy`, until that is complete.
    previous: Option<State>,
    clock: Option<Clock>,
    timing: Slot,
    watch: WatchReader,
    watching: Slot,
    task: Task,
    reading: Slot,
    /// The number of refreshes that have been requested.
    refreshes: u64,
    /// The number of loads that were abandoned since the last complete one.
    restarts: u32,
    /// Actions that release snapshots.
    closes: VecDeque<Action>,
    last_call: u64,
}

/// A call that the driver submits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MirrorCall {
    /// The number with which the driver reports the result.
    pub id: u64,
    /// The action, on the mirror's partition.
    pub action: Action,
    /// How long a replica may hold the call. Add it to the call's timeout.
    pub wait: Duration,
}

/// Why a mirror cannot continue.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MirrorEnd {
    /// The range has outgrown `max_bytes`.
    TooLarge,
    /// The first load was interrupted again and again, or a reply was of the wrong kind.
    Failed(Failure),
}

#[derive(Clone, Debug)]
struct State {
    keys: Keys,
    /// The revision of the load, or of the last change since then.
    revision: Revision,
    /// The range has not changed between `revision` and this revision.
    upto: Revision,
    confirmed: Start,
    /// Whether invariant 5 holds.
    is_complete: bool,
}

/// The moment at which a linearizable read began.
#[derive(Clone, Copy, Debug, Default)]
struct Start {
    at: Instant,
    /// The number of refreshes that were requested before it. Two events may share an instant.
    refreshes: u64,
}

/// What the second sequence of calls is doing.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "a mirror has one task")]
enum Task {
    Load(Load),
    Idle,
    /// Waits for the prepared transactions that write to the range.
    Barrier(Start),
    /// Reads the revision that the copy must reach.
    ReadRevision(Start),
    CatchUp(Start, Revision),
}

#[derive(Clone, Debug)]
struct Load {
    scan: ScanReader,
    start: Start,
    keys: Keys,
    /// The latest revision from which a page has its expiries.
    expiries_revision: Revision,
    /// The changes that the watch has delivered meanwhile, and their size.
    changes: Vec<(Changed, Option<KeyEnd>)>,
    changes_bytes: u64,
}

/// The one call that a sequence may have in flight.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// The call's id, and `State::upto` or the watch's position when it began.
    call: Option<(u64, Revision)>,
    /// When the last call began.
    sent: Instant,
    /// The end of the pause before the next call.
    pause: Option<Instant>,
}

impl MirrorReader {
    /// Mirrors the keys in `from..to`. With `max_staleness`, it confirms the copy often enough to
    /// stay within that bound on a healthy cluster.
    #[must_use]
    pub fn new(
        from: Bytes,
        to: Option<Bytes>,
        max_bytes: u64,
        max_staleness: Option<Duration>,
    ) -> Self {
        Self {
            max_bytes,
            interval: max_staleness.map_or(INTERVAL_MAX, |max| (max / 3).min(INTERVAL_MAX)),
            copy: None,
            previous: None,
            clock: None,
            timing: Slot::default(),
            watch: WatchReader::new(from.clone(), to.clone(), None),
            watching: Slot::default(),
            task: Task::Load(Load::new(&from, to.as_ref())),
            reading: Slot::default(),
            refreshes: 0,
            restarts: 0,
            closes: VecDeque::new(),
            last_call: 0,
            from,
            to,
        }
    }

    /// The current copy, once the first load is complete. This takes constant time.
    #[must_use]
    pub fn copy(&self) -> Option<MirrorCopy> {
        let State { keys, revision, confirmed, .. } = self.shown()?.clone();
        let (confirmed, refreshes) = (confirmed.at, confirmed.refreshes);
        Some(MirrorCopy { keys, clock: self.clock, revision, confirmed, refreshes })
    }

    /// Whether the mirror waits through outages, which it does once it has a copy. Otherwise the
    /// driver ends it at the first failed call.
    #[must_use]
    pub fn resumes(&self) -> bool {
        self.shown().is_some()
    }

    /// Sets the number of refreshes that callers have requested so far. Each is complete once
    /// [`MirrorCopy::refreshes`] has reached its number.
    pub fn request_refreshes(&mut self, count: u64) {
        self.refreshes = self.refreshes.max(count);
    }

    /// Returns the next call to submit, if there is one.
    pub fn poll(&mut self, now: Instant) -> Option<MirrorCall> {
        let id = self.last_call + 1;
        let (action, wait) = if let Some(close) = self.closes.pop_front() {
            (close, Duration::ZERO)
        } else if self.watching.is_free(now) && self.has_room_for_changes() {
            self.watching.begin(now, id, self.watch.revision().unwrap_or_default());
            (self.watch.action(), self.watch.wait())
        } else if self.timing.is_free(now) && self.has_expiring() {
            self.timing.begin(now, id, self.upto());
            (Action::Key(KeyAction::GetExpiring { keys: Vec::new() }), Duration::ZERO)
        } else if self.reading.is_free(now) {
            let action = self.next_read(now)?;
            self.reading.begin(now, id, self.upto());
            (action, Duration::ZERO)
        } else {
            return None;
        };
        self.last_call = id;
        Some(MirrorCall { id, action, wait })
    }

    /// When [`MirrorReader::poll`] may have a further call, unless a result arrives first.
    #[must_use]
    pub fn due(&self) -> Option<Instant> {
        let is_idle = matches!(self.task, Task::Idle);
        let confirmation = self.copy.as_ref().filter(|_| is_idle);
        let confirmation = confirmation.map(|copy| copy.confirmed.at + self.interval);
        let reading = self.reading.pause.or(confirmation);
        [self.watching.pause, self.timing.pause, reading].into_iter().flatten().min()
    }

    /// Handles the reply to a call.
    ///
    /// # Errors
    /// The mirror has ended, and the driver closes it.
    pub fn on_reply(&mut self, now: Instant, id: u64, mut reply: Reply) -> Result<(), MirrorEnd> {
        if let Some(after) = self.watching.finish(id) {
            let expiries = self.take_expiries(&mut reply, self.watching.sent, now);
            self.on_watched(now, after, reply, expiries.as_deref())?;
        } else if let Some(after) = self.reading.finish(id) {
            let expiries = self.take_expiries(&mut reply, self.reading.sent, now);
            self.on_read(now, after, reply, expiries.as_deref())?;
        } else if self.timing.finish(id).is_some() {
            self.on_timed(now, &reply)?;
        } else {
            self.closes.extend(close_abandoned(&reply));
        }
        self.end_confirmation();
        Ok(())
    }

    /// Handles a call that was interrupted, or that has failed for a transient reason.
    ///
    /// # Errors
    /// The mirror has ended, and the driver closes it.
    pub fn on_failure(&mut self, now: Instant, id: u64) -> Result<(), MirrorEnd> {
        if self.watching.finish(id).is_some() {
            self.watching.pause = Some(now + RETRY_PAUSE);
        } else if self.timing.finish(id).is_some() {
            self.timing.pause = Some(now + RETRY_PAUSE);
        } else if self.reading.finish(id).is_some() {
            match self.task {
                // The page may have been read, so the snapshot cannot be continued.
                Task::Load(_) => return self.reload(now),
                Task::Barrier(_) | Task::ReadRevision(_) => self.task = Task::Idle,
                Task::Idle | Task::CatchUp(..) => {}
            }
            self.reading.pause = Some(now + RETRY_PAUSE);
        }
        Ok(())
    }

    /// Ends the mirror. Returns the actions that release its snapshots.
    pub fn close(mut self) -> impl Iterator<Item = Action> {
        self.close_load();
        self.closes.into_iter()
    }

    fn shown(&self) -> Option<&State> {
        self.copy.as_ref().filter(|copy| copy.is_complete).or(self.previous.as_ref())
    }

    fn has_expiring(&self) -> bool {
        self.shown().is_some_and(|copy| copy.keys.has_expiring())
    }

    fn upto(&self) -> Revision {
        self.copy.as_ref().map_or(Revision(0), |copy| copy.upto)
    }

    /// Beyond this bound, the changes during a load wait in the replica.
    fn has_room_for_changes(&self) -> bool {
        !matches!(&self.task, Task::Load(load) if load.changes_bytes > self.max_bytes)
    }

    fn next_read(&mut self, now: Instant) -> Option<Action> {
        let start = Start { at: now, refreshes: self.refreshes };
        let (from, to) = (self.from.clone(), self.to.clone());
        match &mut self.task {
            Task::Load(load) => {
                if load.scan.revision().is_none() {
                    load.start = start;
                }
                self.watch.is_open().then(|| load.scan.action())
            }
            Task::Idle | Task::Barrier(_) => {
                let last = self.copy.as_ref()?.confirmed;
                if last.refreshes == self.refreshes && now < last.at + self.interval {
                    return None;
                }
                self.task = Task::Barrier(start);
                Some(Action::Key(KeyAction::Keys { from, to, limit: 1 }))
            }
            Task::ReadRevision(_) => Some(Action::Scan {
                from: Bytes::new(),
                to: Some(Bytes::new()),
                reverse: false,
                limit: 1,
                consistency: Consistency::Linearizable,
            }),
            Task::CatchUp(..) => {
                let limit = WatchLimit::CatchUp;
                Some(Action::Watch { from, to, after: Some(self.upto()), limit })
            }
        }
    }

    /// Takes the expiries of a page or of changes, and notes their reading of the clocks.
    fn take_expiries(
        &mut self,
        reply: &mut Reply,
        sent: Instant,
        now: Instant,
    ) -> Option<Box<Expiries>> {
        let (Reply::Page { expiries, .. } | Reply::Changes { expiries, .. }) = reply else {
            return None;
        };
        expiries.take().inspect(|expiries| self.on_clocks(expiries.clocks, sent, now))
    }

    fn on_clocks(&mut self, reading: ShardClocks, sent: Instant, now: Instant) {
        if self.clock.map_or(!reading.is_leader, |clock| clock.term() < reading.term) {
            self.timing.pause = None;
        }
        self.clock.get_or_insert(Clock::new(reading, now)).on_reading(reading, sent, now);
    }

    fn on_timed(&mut self, now: Instant, reply: &Reply) -> Result<(), MirrorEnd> {
        let Reply::Expiring { expiries, .. } = reply else { return Err(MALFORMED) };
        self.on_clocks(expiries.clocks, self.timing.sent, now);
        self.timing.pause = Some(now + INTERVAL_MAX);
        Ok(())
    }

    fn on_watched(
        &mut self,
        now: Instant,
        after: Revision,
        reply: Reply,
        expiries: Option<&Expiries>,
    ) -> Result<(), MirrorEnd> {
        let is_loading = matches!(self.task, Task::Load(_));
        if matches!(reply, Reply::Compacted { .. }) {
            if is_loading || self.upto() <= after {
                return self.reload(now);
            }
            // A scan or a catch-up has overtaken the watch.
            self.watch = WatchReader::new(self.from.clone(), self.to.clone(), Some(self.upto()));
            return Ok(());
        }
        let changes = self.watch.on_reply(reply).map_err(|_| MALFORMED)?;
        if let Task::Load(load) = &mut self.task {
            let sizes = changes.iter().map(|it| size(&it.key, it.value.as_deref().unwrap_or(&[])));
            load.changes_bytes += sizes.sum::<u64>();
            load.changes.extend(with_ends(changes, expiries));
            return Ok(());
        }
        self.apply(with_ends(changes, expiries), self.watch.revision().unwrap_or_default())
    }

    fn on_read(
        &mut self,
        now: Instant,
        after: Revision,
        reply: Reply,
        expiries: Option<&Expiries>,
    ) -> Result<(), MirrorEnd> {
        match (&mut self.task, reply) {
            (Task::Load(load), reply) => {
                let items = load.scan.on_reply(reply).map_err(|_| MALFORMED)?;
                for ((key, value, revision), end) in with_ends(items, expiries) {
                    load.keys.set(&key, Some(&value), revision, end);
                }
                load.expiries_revision = expiries.map_or(load.expiries_revision, |it| it.revision);
                if load.keys.bytes() > self.max_bytes {
                    return Err(MirrorEnd::TooLarge);
                }
                self.end_load()
            }
            (&mut Task::Barrier(start), Reply::Names { .. }) => {
                self.task = Task::ReadRevision(start);
                Ok(())
            }
            (&mut Task::ReadRevision(start), Reply::Page { page, .. }) => {
                self.task = Task::CatchUp(start, page.revision);
                Ok(())
            }
            (Task::CatchUp(..), Reply::Changes { changes, upto, .. }) => {
                self.apply(with_ends(changes, expiries), upto)
            }
            // The watch has fetched the missing changes, so the replica has dropped them.
            (Task::CatchUp(..), Reply::Compacted { .. })
                if self.copy.as_ref().is_some_and(|copy| copy.upto > after) =>
            {
                Ok(())
            }
            (Task::CatchUp(..), Reply::Compacted { .. }) => self.reload(now),
            (Task::Idle | Task::Barrier(_) | Task::ReadRevision(_) | Task::CatchUp(..), _) => {
                Err(MALFORMED)
            }
        }
    }

    /// Replaces the copy if the scan is complete. [`Self::end_confirmation`] then shows it.
    fn end_load(&mut self) -> Result<(), MirrorEnd> {
        let Task::Load(load) = &mut self.task else { return Ok(()) };
        let Some(revision) = load.scan.revision().filter(|_| load.scan.is_done()) else {
            return Ok(());
        };
        let (keys, changes) = (load.keys.clone(), core::mem::take(&mut load.changes));
        let confirmed = load.start;
        self.task = Task::CatchUp(confirmed, load.expiries_revision);
        self.previous = self.shown().cloned();
        self.copy = Some(State { keys, revision, upto: revision, confirmed, is_complete: false });
        self.apply(changes.into_iter(), self.watch.revision().unwrap_or_default())
    }

    /// Applies the changes up to `upto`, which must begin at or before the copy's position.
    fn apply(
        &mut self,
        changes: impl Iterator<Item = (Changed, Option<KeyEnd>)>,
        upto: Revision,
    ) -> Result<(), MirrorEnd> {
        let Some(copy) = &mut self.copy else { return Ok(()) };
        for (changed, end) in changes.filter(|(changed, _)| changed.revision > copy.upto) {
            copy.keys.set(&changed.key, changed.value.as_deref(), changed.revision, end);
            copy.revision = changed.revision;
        }
        copy.upto = copy.upto.max(upto);
        if copy.keys.bytes() > self.max_bytes { Err(MirrorEnd::TooLarge) } else { Ok(()) }
    }

    /// Ends a catch-up that has reached its revision, whichever call has brought the changes.
    fn end_confirmation(&mut self) {
        if let Task::CatchUp(start, revision) = self.task
            && let Some(copy) = &mut self.copy
            && copy.upto >= revision
        {
            (copy.confirmed, copy.is_complete) = (start, true);
            // The estimate would drift, because no call corrects it.
            self.clock.take_if(|_| !copy.keys.has_expiring());
            self.previous = None;
            self.task = Task::Idle;
            self.reading = Slot::default();
            self.restarts = 0;
        }
    }

    /// Begins a new watch and a new scan. The old copy stays until they are complete.
    fn reload(&mut self, now: Instant) -> Result<(), MirrorEnd> {
        // Each load reads the whole range, so repeated ones back off.
        let pause = (RETRY_PAUSE * ((1 << self.restarts.min(8)) - 1)).min(INTERVAL_MAX);
        self.restarts = self.restarts.saturating_add(1);
        if !self.resumes() && self.restarts > FIRST_LOAD_RESTARTS_MAX {
            return Err(MirrorEnd::Failed(Failure::Interrupted));
        }
        self.close_load();
        self.task = Task::Load(Load::new(&self.from, self.to.as_ref()));
        self.watch = WatchReader::new(self.from.clone(), self.to.clone(), None);
        self.watching = Slot { pause: Some(now + pause), ..Slot::default() };
        self.reading = Slot::default();
        Ok(())
    }

    fn close_load(&mut self) {
        if let Task::Load(load) = &mut self.task {
            self.closes.extend(load.scan.close());
        }
    }
}

impl Load {
    fn new(from: &Bytes, to: Option<&Bytes>) -> Self {
        let (from, to, consistency) = (from.clone(), to.cloned(), Consistency::Linearizable);
        Self {
            scan: ScanReader::new(from, to, false, None, consistency, PAGE_KEYS),
            start: Start::default(),
            keys: Keys::default(),
            expiries_revision: Revision(0),
            changes: Vec::new(),
            changes_bytes: 0,
        }
    }
}

impl Slot {
    /// Whether a call may begin. Forgets a pause that has ended.
    fn is_free(&mut self, now: Instant) -> bool {
        self.pause.take_if(|end| *end <= now);
        self.call.is_none() && self.pause.is_none()
    }

    fn begin(&mut self, now: Instant, id: u64, after: Revision) {
        (self.call, self.sent) = (Some((id, after)), now);
    }

    /// Ends the call with this id, if it is in flight. Returns the position at its start.
    fn finish(&mut self, id: u64) -> Option<Revision> {
        self.call.take_if(|(call, _)| *call == id).map(|(_, after)| after)
    }
}

/// Pairs the keys of a reply with their expiries.
fn with_ends<T>(
    keys: Vec<T>,
    expiries: Option<&Expiries>,
) -> impl Iterator<Item = (T, Option<KeyEnd>)> {
    keys.into_iter().enumerate().map(move |(at, key)| (key, expiries.and_then(|it| it.of(at))))
}

const MALFORMED: MirrorEnd = MirrorEnd::Failed(Failure::Malformed);
const INTERVAL_MAX: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const FIRST_LOAD_RESTARTS_MAX: u32 = 3;
const PAGE_KEYS: u64 = 4096;

#[cfg(test)]
mod tests;

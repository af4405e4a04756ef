//! A *catch-up*: the time in which a leader brings a replica up to date, with a snapshot, with
//! spooled entries, or with a long run of entries from memory.
//!
//! One snapshot suffices if the leader stays, has room for a spool, and the replica receives faster
//! than the shard is written. Otherwise the writes *outrun* the replica: the entries that it needs
//! are deleted. The catch-up then restarts with a new snapshot, after a backoff.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::window::Window;
use super::{Effects, Flow, Mode, Progress, Raft, State};
use crate::ids::{GroupId, LogIndex, MemberId, ReplicaId, len_u64};
use crate::time::{Instant, nanos};

/// The progress of a replica that its leader is bringing up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transfer {
    /// The replica's group.
    pub group: GroupId,
    /// The member that receives the data.
    pub member: MemberId,
    /// What is being sent.
    pub phase: TransferPhase,
    /// The bytes of the current snapshot that the replica has acknowledged.
    pub snapshot_bytes: u64,
    /// The approximate size of the entries that the replica lacks, beyond the snapshot.
    pub behind_bytes: u64,
    /// The bytes per second that the replica has received during the latest attempt.
    pub receive_rate: u64,
    /// The bytes per second that were written to the shard during that attempt.
    pub write_rate: u64,
    /// How often the writes have outrun the replica, so that it needed a new snapshot.
    pub restarts: u32,
}

/// The phase of a [`Transfer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferPhase {
    /// The snapshot waits for other transfers, or for the end of a backoff.
    Waiting,
    /// The replica receives a snapshot.
    Snapshot,
    /// The replica receives the entries that it has missed.
    Entries,
}

/// What the node allows the catch-ups of one peer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub(crate) window_bytes_max: usize,
    pub(crate) heartbeat: Duration,
    /// Whether the peer is connected, so that it can respond to snapshot probes.
    pub(crate) is_linked: bool,
    /// Whether the spool may be read for this catch-up.
    pub(crate) may_read: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct CatchUp {
    pub(super) window: Window,
    pub(super) has_probes: bool,
    pub(super) may_read: bool,
    /// Whether a read of the spool is outstanding.
    pub(super) is_reading: bool,
    /// Whether the replica has needed a snapshot or the spool.
    pub(super) is_from_store: bool,
    pub(super) snapshot_bytes: u64,
    /// The end of the backoff, during which no snapshot is read.
    pub(super) retry_at: Option<Instant>,
    restarts: u32,
    meter: Meter,
}

/// Measures the rates of one attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Meter {
    since: Instant,
    received_bytes: u64,
    received_at: Instant,
    /// The size of the entries that were committed up to `counted`, and when that last grew.
    written_bytes: u64,
    counted: LogIndex,
    written_at: Instant,
    receive_rate: u64,
    write_rate: u64,
}

impl Raft {
    /// The highest index up to which the log can be compacted without forcing another snapshot, or
    /// `None` if there is no such limit. It accounts for catch-ups and for responsive learners. If
    /// `of_voters` is true, it also accounts for all responsive voters.
    #[must_use]
    pub fn needed_index(&self, now: Instant, of_voters: bool) -> Option<LogIndex> {
        let learners = &self.log.membership().learners;
        let protected = self.followers().filter(|progress| {
            let is_responsive = progress.held() > LogIndex(0)
                && now.since(progress.last_contact) < self.settings.election_max;
            progress.is_fed_from_store()
                || (is_responsive && (of_voters || learners.contains(&progress.replica)))
        });
        protected.filter_map(|progress| progress.needs_after(self.retained_after())).min()
    }

    /// Whether this leader has a catch-up or a spool.
    pub(crate) fn has_laggards(&self) -> bool {
        self.spool().is_some() || self.followers().any(|progress| progress.catch_up.is_some())
    }

    /// Whether a change of leader would undo a catch-up that is making progress.
    pub(crate) fn is_feeding(&self, now: Instant) -> bool {
        self.followers().any(|progress| progress.is_being_fed(now, self.settings.election_max))
    }

    /// The member of each catch-up that needs a window, and whether its next entries are spooled.
    pub(crate) fn catch_ups(&self) -> impl Iterator<Item = (MemberId, bool)> {
        let active = self.followers().filter(|it| it.phase() != TransferPhase::Waiting);
        let active = active.filter(|it| it.catch_up.is_some());
        active.map(|it| (it.replica.member, it.needs_spool(self.log.cut_index())))
    }

    /// The size of the appends in flight to a member.
    pub(crate) fn flight_bytes(&self, member: MemberId) -> usize {
        self.followers().filter(|it| it.replica.member == member).map(Progress::flight_bytes).sum()
    }

    pub(crate) fn set_pace(&mut self, member: MemberId, pace: Pace) {
        let is_meant = |it: &&mut Progress| it.replica.member == member && it.catch_up.is_some();
        let Some(progress) = self.followers_mut().filter(is_meant).last() else { return };
        let Some(catch_up) = &mut progress.catch_up else { return };
        catch_up.window.limit(pace.window_bytes_max, pace.heartbeat);
        catch_up.has_probes = pace.is_linked;
        catch_up.may_read = pace.may_read;
    }

    /// The catch-ups that have needed a snapshot or the spool.
    pub(crate) fn transfers(&self) -> impl Iterator<Item = Transfer> {
        self.followers().filter(|it| it.is_fed_from_store()).filter_map(|progress| {
            let catch_up = progress.catch_up.as_ref()?;
            let needed = progress.needs_after(self.retained_after());
            Some(Transfer {
                group: self.group,
                member: progress.replica.member,
                phase: progress.phase(),
                snapshot_bytes: catch_up.snapshot_bytes,
                behind_bytes: needed.map_or(0, |index| self.bytes_after(index)),
                receive_rate: catch_up.meter.receive_rate,
                write_rate: catch_up.meter.write_rate,
                restarts: catch_up.restarts,
            })
        })
    }

    /// Ends the snapshots of unresponsive followers, so that other snapshots can begin.
    pub(crate) fn end_silent_snapshots(&mut self, now: Instant, fx: &mut Effects) {
        let timeout = self.settings.election_max;
        for progress in self.followers_mut().filter(|it| now.since(it.last_contact) > timeout) {
            progress.end_snapshot(fx);
        }
    }

    /// Begins, measures and ends catch-ups. Runs on each tick.
    pub(super) fn review_catch_ups(&mut self, now: Instant, fx: &mut Effects) {
        let (commit, timeout) = (self.commit, self.settings.election_max);
        let is_affected = |progress: &&Progress| {
            progress.catch_up.is_some()
                || (matches!(progress.mode, Mode::Replicate { .. })
                    && progress.next <= commit
                    && self.bytes_after(progress.next) > len_u64(self.flight_bytes_max()))
        };
        let affected = self.followers().filter(is_affected).map(|progress| progress.replica.id);
        for replica in affected.collect::<Vec<ReplicaId>>() {
            let flight_bytes_max = self.flight_bytes_max();
            let progress = self.follower_mut(replica).expect("listed above");
            progress.begin_catch_up(commit);
            progress.end_catch_up_if_due((now, timeout), commit, flight_bytes_max, fx);
            let is_waiting = progress.phase() == TransferPhase::Waiting;
            let Some(catch_up) = &mut progress.catch_up else { continue };
            if is_waiting {
                catch_up.meter.restart(now);
            } else if now.since(catch_up.meter.since) >= timeout {
                catch_up.meter.update_rates(now);
            }
            // Without commits there is nothing to wait for, and the majority may need the replica.
            let is_quiet = now.since(catch_up.meter.written_at) >= timeout;
            catch_up.retry_at.take_if(|at| *at <= now || is_quiet);
            self.send_chunks(replica, fx);
        }
        self.count_writes();
    }

    /// Adds the newly committed entries to the meters. Must precede their compaction.
    pub(super) fn count_writes(&mut self) {
        let State::Leader(leader) = &mut self.state else { return };
        for progress in leader.progress.values_mut() {
            let Some(CatchUp { meter, .. }) = progress.catch_up.as_deref_mut() else { continue };
            while meter.counted < self.commit {
                meter.counted = meter.counted.next();
                let entry = self.log.entry(meter.counted);
                meter.written_bytes += entry.map_or(0, |entry| len_u64(entry.body.size()));
                meter.written_at = progress.last_contact;
            }
        }
    }

    /// Restarts the catch-ups whose entries have just been deleted.
    pub(super) fn restart_outrun(&mut self, fx: &mut Effects) {
        let (start, timeout) = (self.retained_after(), self.settings.election_max);
        let mut outrun = Vec::new();
        for progress in self.followers_mut().filter(|it| it.is_outrun(start)) {
            let Some(catch_up) = &mut progress.catch_up else { continue };
            // The first restart has no backoff, because a burst of writes may have caused it.
            let backoff = timeout * ((1 << catch_up.restarts.min(BACKOFF_DOUBLINGS)) - 1);
            catch_up.retry_at = Some(progress.last_contact + backoff);
            catch_up.restarts += 1;
            catch_up.meter.update_rates(progress.last_contact);
            catch_up.meter.restart(progress.last_contact);
            outrun.push(progress.replica.id);
        }
        outrun.into_iter().for_each(|replica| self.begin_snapshot(replica, fx));
    }

    /// Estimates the size of the entries after `index`, as if those in memory had equal sizes.
    pub(crate) fn bytes_after(&self, index: LogIndex) -> u64 {
        let (cut, last) = (self.log.cut_index(), self.log.last_index());
        let mean = len_u64(self.log.bytes()).checked_div(last.0 - cut.0).unwrap_or(0);
        let spooled = self.spool().map_or(0, |spool| spool.bytes_after(index));
        spooled + mean * last.0.saturating_sub(index.max(cut).0)
    }
}

impl Progress {
    pub(super) fn begin_catch_up(&mut self, commit: LogIndex) -> &mut CatchUp {
        let now = self.last_contact;
        self.catch_up.get_or_insert_with(|| {
            let meter = Meter { since: now, received_at: now, counted: commit, ..Meter::default() };
            Box::new(CatchUp { meter, ..CatchUp::default() })
        })
    }

    /// The index after which the replica needs entries, if those after `start` suffice.
    pub(super) fn needs_after(&self, start: LogIndex) -> Option<LogIndex> {
        match &self.mode {
            Mode::Snapshot(sending) => sending.index.filter(|index| *index >= start),
            Mode::Probe { .. } | Mode::Replicate { .. }
                if self.flow != Flow::Open && !self.is_fed_from_store() =>
            {
                None
            }
            Mode::Replicate { .. } => (self.next > start).then_some(self.matched.max(start)),
            Mode::Probe { .. } => Some(self.held().max(self.presumed)).filter(|it| *it >= start),
        }
    }

    pub(super) fn flight_bytes(&self) -> usize {
        let Mode::Replicate { flight } = &self.mode else { return 0 };
        flight.iter().map(|append| append.bytes).sum()
    }

    /// Whether a catch-up from the store is making progress.
    pub(super) fn is_being_fed(&self, now: Instant, timeout: Duration) -> bool {
        let catch_up = self.catch_up.as_ref().filter(|it| it.is_from_store && it.restarts == 0);
        catch_up.is_some_and(|it| now.since(it.meter.received_at) < timeout * STUCK_TIMEOUTS)
    }

    fn needs_spool(&self, cut: LogIndex) -> bool {
        matches!(self.mode, Mode::Replicate { .. }) && self.next <= cut
    }

    /// A restarted replica most likely still has the entries that it acknowledged.
    fn held(&self) -> LogIndex {
        self.matched.max(self.confirmed)
    }

    fn is_fed_from_store(&self) -> bool {
        self.catch_up.as_ref().is_some_and(|catch_up| catch_up.is_from_store)
    }

    /// A follower without disk space is never outrun: it gets only snapshots anyway.
    pub(super) fn is_outrun(&self, start: LogIndex) -> bool {
        self.is_fed_from_store()
            && self.flow == Flow::Open
            && !matches!(self.mode, Mode::Probe { .. })
            && self.phase() != TransferPhase::Waiting
            && self.needs_after(start).is_none()
    }

    fn phase(&self) -> TransferPhase {
        match &self.mode {
            Mode::Snapshot(sending) if sending.index.is_none() => TransferPhase::Waiting,
            Mode::Snapshot(_) => TransferPhase::Snapshot,
            Mode::Probe { .. } | Mode::Replicate { .. } => TransferPhase::Entries,
        }
    }

    fn end_catch_up_if_due(
        &mut self,
        (now, timeout): (Instant, Duration),
        commit: LogIndex,
        flight_bytes_max: usize,
        fx: &mut Effects,
    ) {
        let Some(catch_up) = &mut self.catch_up else { return };
        let has_progress = catch_up.is_from_store && catch_up.meter.received_bytes > 0;
        let silence_max = if has_progress { timeout * SILENT_TIMEOUTS } else { timeout };
        let is_over = match &self.mode {
            Mode::Snapshot(_) => false,
            Mode::Replicate { .. } if self.next > commit => {
                // A distant replica of a busy shard keeps its window, to stay up to date.
                catch_up.is_from_store = false;
                catch_up.restarts = 0;
                self.flight_bytes() < flight_bytes_max
            }
            // A follower that a snapshot has filled has room again once it deletes its old state.
            Mode::Probe { .. } | Mode::Replicate { .. } => {
                self.flow != Flow::Open
                    && (!has_progress
                        || now.since(catch_up.meter.received_at) > timeout * STUCK_TIMEOUTS)
            }
        };
        if is_over || now.since(self.last_contact) > silence_max {
            self.end_snapshot(fx);
            self.catch_up = None;
        }
    }
}

impl CatchUp {
    pub(super) fn on_snapshot_begun(&mut self) {
        self.is_from_store = true;
        self.snapshot_bytes = 0;
        self.window.reset();
    }

    pub(super) fn on_acknowledged(&mut self, now: Instant, sent_at: Instant, bytes: usize) {
        self.window.on_acknowledged(now, sent_at, bytes);
        self.meter.received_bytes += len_u64(bytes);
        self.meter.received_at = now;
    }
}

impl Meter {
    /// Begins a new attempt. The rates of the last one stay until they are updated.
    fn restart(&mut self, now: Instant) {
        self.since = now;
        self.received_bytes = 0;
        self.written_bytes = 0;
    }

    fn update_rates(&mut self, now: Instant) {
        let millis = (nanos(now.since(self.since)) / 1_000_000).max(1);
        self.receive_rate = self.received_bytes.saturating_mul(1000) / millis;
        self.write_rate = self.written_bytes.saturating_mul(1000) / millis;
    }
}

impl Transfer {
    /// A transfer that has not begun.
    #[must_use]
    pub fn new(group: GroupId, member: MemberId) -> Self {
        Self {
            group,
            member,
            phase: TransferPhase::Waiting,
            snapshot_bytes: 0,
            behind_bytes: 0,
            receive_rate: 0,
            write_rate: 0,
            restarts: 0,
        }
    }
}

impl TransferPhase {
    /// All phases, in order.
    pub const ALL: &[Self] = &[Self::Waiting, Self::Snapshot, Self::Entries];

    /// A stable name for the phase, such as `snapshot`.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Snapshot => "snapshot",
            Self::Entries => "entries",
        }
    }
}

/// A catch-up survives this many election timeouts without a message from the replica.
const SILENT_TIMEOUTS: u32 = 30;
/// After this many election timeouts without an acknowledgement, it no longer keeps its leader.
const STUCK_TIMEOUTS: u32 = 10;
/// The backoff grows to 31 election timeouts.
const BACKOFF_DOUBLINGS: u32 = 5;

//! The leader's side of a snapshot (section 5): a window of chunks, which the follower acknowledges
//! cumulatively.
//!
//! A live connection can lose a chunk, because a full queue or a full disk drops it. A chunk that
//! is merely slow must not be sent twice, though. So the leader sends a *probe*, which stays behind
//! the chunks, and resends only what its response reports missing. A follower that knows no probes
//! gets one chunk at a time, which is resent after a long timeout.

use alloc::collections::VecDeque;

use bytes::Bytes;

use super::catch_up::CatchUp;
use super::message::{Body, Replica, SnapshotProbe};
use super::{Effects, Flow, Mode, Progress, Raft, Soundness};
use crate::extensions::Extensions;
use crate::ids::{LogIndex, ReplicaId, SnapshotId, Term, len_u64};
use crate::store::StoreState;
use crate::time::Instant;

/// A snapshot being sent to a follower, whose [`Progress`] therefore has a [`CatchUp`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Sending {
    pub(super) id: SnapshotId,
    /// The last index in the snapshot; `None` until the first chunk has been read.
    pub(super) index: Option<LogIndex>,
    term: Term,
    /// The number of acknowledged chunks.
    acknowledged: u64,
    /// The later chunks that the store has read. The first `in_flight` of them have been sent.
    chunks: VecDeque<Chunk>,
    in_flight: usize,
    is_loading: bool,
    /// How often the transfer has gone back to a missing chunk.
    attempt: u64,
    /// Without probes: the timeouts of the oldest chunk, and whether its connection has closed.
    timeouts: u32,
    pub(super) is_interrupted: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Chunk {
    data: Bytes,
    last: bool,
    sent_at: Instant,
}

impl Raft {
    /// Sends a chunk that the store has read.
    pub fn on_loaded(
        &mut self,
        id: SnapshotId,
        chunk: u64,
        data: Bytes,
        last: bool,
        state: &StoreState,
        fx: &mut Effects,
    ) {
        let Some(progress) = self.followers_mut().find(|it| it.snapshot_id() == Some(id)) else {
            return fx.unloads.push(id);
        };
        let to = progress.replica.id;
        let Some((sending, _)) = progress.sending(id) else { return };
        // A store that has lost the snapshot responds with the first chunk of a new one.
        if chunk != sending.loaded() {
            return self.begin_snapshot(to, fx);
        }
        sending.index = Some(state.index);
        sending.term = state.term;
        sending.is_loading = false;
        sending.chunks.push_back(Chunk { data, last, sent_at: Instant(0) });
        self.send_chunks(to, fx);
    }

    /// Ends a snapshot that the store cannot read.
    pub fn on_load_failed(&mut self, id: SnapshotId, fx: &mut Effects) {
        match self.followers_mut().find(|it| it.snapshot_id() == Some(id)) {
            Some(progress) => progress.end_snapshot(fx),
            None => fx.unloads.push(id),
        }
    }

    /// Whether a snapshot is being sent to a voter. The group may be unable to commit until the
    /// snapshot has arrived.
    #[must_use]
    pub fn sends_to_voter(&self) -> bool {
        let membership = self.log.membership();
        self.followers().any(|progress| {
            matches!(progress.mode, Mode::Snapshot(_))
                && membership.all_voters().any(|voter| *voter == progress.replica)
        })
    }

    pub(super) fn begin_snapshot(&mut self, replica: ReplicaId, fx: &mut Effects) {
        let (id, commit) = (SnapshotId(self.rng.next()), self.commit);
        let is_sound = self.soundness == Soundness::Sound;
        let Some(progress) = self.follower_mut(replica) else { return };
        progress.end_snapshot(fx);
        if !is_sound {
            progress.mode = Mode::Probe { sent: true };
            return;
        }
        progress.mode = Mode::Snapshot(Sending::new(id));
        progress.begin_catch_up(commit).on_snapshot_begun();
        self.send_chunks(replica, fx);
    }

    /// Fills the window, from the chunks in memory and then from the store.
    pub(super) fn send_chunks(&mut self, replica: ReplicaId, fx: &mut Effects) {
        let round = self.heartbeat_round();
        while let Some(progress) = self.follower_mut(replica) {
            let Some(body) = progress.next_chunk(fx) else { return };
            progress.sent_round = round;
            let to = progress.replica;
            self.send(to, body, fx);
        }
    }

    pub(super) fn on_snapshot_next(
        &mut self,
        now: Instant,
        sender: Replica,
        id: SnapshotId,
        chunk: u64,
        fx: &mut Effects,
    ) {
        let Some(progress) = self.follower_mut(sender.id) else { return };
        progress.last_contact = now;
        let Some((sending, catch_up)) = progress.sending(id) else { return };
        // The follower has lost earlier chunks. If it knows probes, this may be a late response.
        if chunk < sending.acknowledged && !catch_up.has_probes {
            return self.begin_snapshot(sender.id, fx);
        }
        // Only `Accepted` acknowledges the last chunk.
        while sending.acknowledged < chunk
            && let Some(oldest) = sending.chunks.pop_front_if(|oldest| !oldest.last)
        {
            sending.acknowledged += 1;
            sending.in_flight = sending.in_flight.saturating_sub(1);
            sending.timeouts = 0;
            catch_up.snapshot_bytes += len_u64(oldest.data.len());
            catch_up.on_acknowledged(now, oldest.sent_at, oldest.data.len());
        }
        self.send_chunks(sender.id, fx);
    }

    /// Handles a follower's response to a heartbeat that was sent after the last chunk.
    pub(super) fn on_chunks_overdue(&mut self, now: Instant, to: Replica, fx: &mut Effects) {
        let timeout = self.settings.election_max;
        let Some(progress) = self.follower_mut(to.id) else { return };
        let (Some(id), flow) = (progress.snapshot_id(), progress.flow) else { return };
        let Some((sending, catch_up)) = progress.sending(id) else { return };
        let (Some(oldest), Some(index)) = (sending.chunks.front(), sending.index) else { return };
        if flow == Flow::SmallSnapshots {
            progress.end_snapshot(fx);
        } else if catch_up.has_probes {
            let sent = sending.acknowledged + len_u64(sending.in_flight);
            let probe = SnapshotProbe { id, attempt: sending.attempt, sent };
            let (last_term, extensions) = (sending.term, Extensions::default());
            self.send(to, Body::SnapshotProbe { probe, index, last_term, extensions }, fx);
        } else if core::mem::take(&mut sending.is_interrupted)
            || now.since(oldest.sent_at) >= timeout * (RESEND_TIMEOUTS << sending.timeouts)
        {
            sending.timeouts = (sending.timeouts + 1).min(DOUBLINGS_MAX);
            sending.in_flight = 0;
            self.send_chunks(to.id, fx);
        }
    }

    pub(super) fn on_probe_response(
        &mut self,
        now: Instant,
        sender: Replica,
        probe: SnapshotProbe,
        (received, staged): (u64, u64),
        fx: &mut Effects,
    ) {
        let found = self.follower_mut(sender.id).and_then(|it| it.sending(probe.id));
        let Some((sending, catch_up)) = found else { return };
        if probe.attempt == sending.attempt && received < probe.sent {
            let Some(arrived) = received.checked_sub(sending.acknowledged) else {
                return self.begin_snapshot(sender.id, fx);
            };
            let arrived = usize::try_from(arrived).unwrap_or(usize::MAX);
            sending.in_flight = sending.in_flight.min(arrived);
            sending.attempt += 1;
            catch_up.window.reset();
        }
        self.on_snapshot_next(now, sender, probe.id, staged, fx);
    }
}

impl Progress {
    fn snapshot_id(&self) -> Option<SnapshotId> {
        if let Mode::Snapshot(sending) = &self.mode { Some(sending.id) } else { None }
    }

    fn sending(&mut self, id: SnapshotId) -> Option<(&mut Sending, &mut CatchUp)> {
        let Mode::Snapshot(sending) = &mut self.mode else { return None };
        Some(sending).filter(|sending| sending.id == id).zip(self.catch_up.as_deref_mut())
    }

    /// The next chunk, if the window has room for it. Requests it from the store if necessary.
    fn next_chunk(&mut self, fx: &mut Effects) -> Option<Body> {
        let (id, now) = (self.snapshot_id()?, self.last_contact);
        let (sending, catch_up) = self.sending(id)?;
        let flight = sending.chunks.range(..sending.in_flight).map(|chunk| chunk.data.len());
        let window = if catch_up.has_probes { catch_up.window.bytes() } else { 1 };
        if flight.sum::<usize>() >= window || catch_up.retry_at.is_some() {
            return None;
        }
        let chunk = sending.acknowledged + len_u64(sending.in_flight);
        let Some(next) = sending.chunks.get_mut(sending.in_flight) else {
            if !sending.is_loading && !sending.chunks.back().is_some_and(|newest| newest.last) {
                sending.is_loading = true;
                fx.loads.push((id, chunk));
            }
            return None;
        };
        next.sent_at = now;
        sending.in_flight += 1;
        let (index, last_term) = (sending.index?, sending.term);
        let (data, last) = (next.data.clone(), next.last);
        Some(Body::Snapshot { id, index, last_term, chunk, data, last })
    }
}

impl Sending {
    fn new(id: SnapshotId) -> Self {
        Self {
            id,
            index: None,
            term: Term(0),
            acknowledged: 0,
            chunks: VecDeque::new(),
            in_flight: 0,
            is_loading: false,
            attempt: 0,
            timeouts: 0,
            is_interrupted: false,
        }
    }

    pub(super) fn has_sent_all(&self) -> bool {
        self.chunks.range(..self.in_flight).any(|chunk| chunk.last)
    }

    fn loaded(&self) -> u64 {
        self.acknowledged + len_u64(self.chunks.len())
    }
}

/// Without probes, a chunk is resent after this many election timeouts, and the time then doubles.
const RESEND_TIMEOUTS: u32 = 4;
const DOUBLINGS_MAX: u32 = 2;

//! Admits one incoming snapshot at a time, once one has lacked room (rule 9).
//!
//! Snapshots that would each fit may not fit together. They would then fill the disk, be abandoned,
//! and begin together again without end.

use crate::config::Timers;
use crate::ids::{GroupId, SnapshotId};
use crate::raft::message::{Body, Message};
use crate::time::Instant;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::node) struct SnapshotTurns {
    /// Until when snapshots take turns.
    rationed_until: Instant,
    /// The unfinished snapshot whose chunk was admitted last, and when.
    turn: Option<(GroupId, SnapshotId, Instant)>,
}

impl SnapshotTurns {
    /// Whether a message is a chunk that must wait for another snapshot. Its leader repeats it.
    pub(in crate::node) fn defers(&self, now: Instant, message: &Message, timers: &Timers) -> bool {
        let (Some((id, _)), Some((group, holder, at))) = (chunk_of(message), self.turn) else {
            return false;
        };
        // The next attempt of the same shard waits longer, because its snapshot may never fit.
        let timeouts = if message.group == group { 2 * SILENCE_TIMEOUTS } else { SILENCE_TIMEOUTS };
        now < self.rationed_until
            && (message.group, id) != (group, holder)
            && now < at + timers.election_max * timeouts
    }

    /// Notes a message that was not deferred.
    pub(in crate::node) fn on_judged(
        &mut self,
        now: Instant,
        message: &Message,
        has_room: bool,
        timers: &Timers,
    ) {
        let Some((id, is_last)) = chunk_of(message) else { return };
        if !has_room || now < self.rationed_until {
            self.rationed_until = now + timers.election_max * RATIONED_TIMEOUTS;
        }
        if has_room {
            self.turn = (!is_last).then_some((message.group, id, now));
        }
    }
}

/// The snapshot of a chunk, and whether the chunk is its last. A snapshot of one chunk needs no
/// turn, and neither does the registry's.
fn chunk_of(message: &Message) -> Option<(SnapshotId, bool)> {
    let Body::Snapshot { id, chunk, last, .. } = message.body else { return None };
    let is_whole = chunk == 0 && last;
    (!is_whole && message.group != GroupId::DIRECTORY).then_some((id, last))
}

// These times are in maximum election timeouts.

/// A snapshot loses its turn if none of its chunks is admitted for this long.
const SILENCE_TIMEOUTS: u32 = 4;
/// The turns end this long after the last chunk. It exceeds the interval between offers (rule 5).
const RATIONED_TIMEOUTS: u32 = 4 * super::SNAPSHOT_TIMEOUTS;

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::ids::{LogIndex, ReplicaId, Term};

    /// Offers a chunk at a time in election timeouts, and returns whether it was admitted.
    fn offer(turns: &mut SnapshotTurns, at: u32, (group, id): (u32, u64), part: Part) -> bool {
        let (timers, term, last) = (Timers::default(), Term(1), part == Part::Last);
        let (id, index, data) = (SnapshotId(id), LogIndex(1), Bytes::new());
        let body = Body::Snapshot { id, index, last_term: term, chunk: 1, data, last };
        let (group, from, to) = (GroupId(group), ReplicaId(1), ReplicaId(2));
        let message = Message { group, from, to, term, body };
        let now = Instant(0) + timers.election_max * at;
        if turns.defers(now, &message, &timers) {
            return false;
        }
        turns.on_judged(now, &message, part != Part::WithoutRoom, &timers);
        part != Part::WithoutRoom
    }

    #[derive(Clone, Copy, PartialEq)]
    enum Part {
        Middle,
        Last,
        WithoutRoom,
    }

    #[test]
    fn snapshots_take_turns_only_for_a_while_after_one_has_lacked_room() {
        let turns = &mut SnapshotTurns::default();
        let steps = [
            (0, (1, 1), Part::Middle, true),
            (0, (2, 1), Part::Middle, true),
            (0, (2, 1), Part::WithoutRoom, false),
            (1, (1, 1), Part::Middle, false),
            (1, (0, 1), Part::Middle, true),
            // The shard that has failed yields to the other.
            (4, (2, 2), Part::Middle, false),
            (4, (1, 2), Part::Middle, true),
            (7, (1, 2), Part::Middle, true),
            (9, (2, 2), Part::Middle, false),
            (9, (1, 2), Part::Last, true),
            (9, (2, 2), Part::Middle, true),
            (9 + RATIONED_TIMEOUTS, (2, 2), Part::Middle, true),
            (9 + RATIONED_TIMEOUTS, (1, 3), Part::Middle, true),
        ];
        for (step, (at, snapshot, part, is_admitted)) in steps.into_iter().enumerate() {
            assert_eq!(offer(turns, at, snapshot, part), is_admitted, "step {step}");
        }
    }
}

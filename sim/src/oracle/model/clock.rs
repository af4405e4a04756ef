//! The reference model of *real time*: shard time plus the time that the shard has missed. TTLs and
//! deduplication windows count it. `oracle/ttl.rs` compares it with true time.

use ring_core::ids::{LogIndex, Term};

use super::transaction::covers;
use super::{End, Shard};

/// What a shard knows about wall time, in nanoseconds.
#[derive(Debug, Default)]
pub(super) struct Clock {
    pub(super) missed: u64,
    latest: Option<u64>,
    /// The term of the last data entry of format 11.
    term: Option<Term>,
}

impl Clock {
    /// Accounts for a data entry of format 11. Returns whether it is the first of its term.
    pub(super) fn advance(&mut self, term: Term, elapsed: u64, wall_ms: u64) -> bool {
        let is_takeover = self.term.replace(term) != Some(term);
        let wall = (wall_ms > 0).then(|| wall_ms * 1_000_000);
        let expected = self.latest.map(|latest| latest + elapsed - elapsed / 1000);
        self.latest = match (expected, wall) {
            (Some(expected), Some(wall)) if expected > wall + DAY => Some(wall),
            _ => expected.max(wall),
        };
        if let (true, Some(expected), Some(wall)) = (is_takeover, expected, wall) {
            let gap = wall.saturating_sub(expected).min(3650 * DAY);
            self.missed = (self.missed + gap).min(1 << 63);
        }
        is_takeover
    }

    pub(super) fn restore(&mut self) {
        (self.latest, self.term) = (None, None);
    }
}

impl Shard {
    /// The real time of the last entry.
    pub(in crate::oracle) fn real_time(&self) -> u64 {
        self.stamp() + self.clock.missed
    }

    /// The states from entry `first` on in which a get returns a key, each with the rest of the
    /// key's TTL. That is `None` if the key has none, is locked, or precedes format 11.
    pub(in crate::oracle) fn ttls_since(
        &self,
        first: LogIndex,
        (partition, key): (&[u8], &[u8]),
    ) -> impl Iterator<Item = (LogIndex, Option<u64>)> {
        let indexes = (first.0.max(1)..).map(LogIndex);
        let states = indexes.map_while(|index| Some((index, self.summary_at(index)?)));
        let present = states
            .filter(move |(index, _)| self.at(partition, key, self.revision_at(*index)).is_some());
        present.map(move |(index, state)| {
            let mut locks = state.prepared.iter().flat_map(|(_, _, ops)| ops);
            let is_exempt = state.version < 11 || locks.any(|op| covers(op, partition, key));
            let ending = state.endings.iter().find(|(_, of, name)| of == partition && name == key);
            match ending {
                Some((End::At(at), ..)) if !is_exempt => {
                    (index, Some(at.saturating_sub(state.real_time)))
                }
                Some(_) | None => (index, None),
            }
        })
    }

    /// Whether the leader of the last entry has yet to record the missed time, which a
    /// deduplication window or the TTL of a key that `counts` depends on.
    pub(super) fn awaits_missed_time(&self, counts: impl Fn(&[u8], &[u8]) -> bool) -> bool {
        let is_recorded = self.entries.last().is_some_and(|it| self.clock.term == Some(it.term));
        let mut keys = self.content.endings.iter();
        let has_ttl = keys.any(|(end, of, key)| matches!(end, End::At(_)) && counts(of, key));
        self.version >= 11 && !is_recorded && (has_ttl || self.topics().has_dedupe_keys())
    }
}

const DAY: u64 = 86_400_000_000_000;

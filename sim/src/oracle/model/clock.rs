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
    /// From format 12 on, the wall time that a reset has given up, until a clock regains it.
    given_up: Option<u64>,
}

impl Clock {
    /// Accounts for a data entry of format 11 or later. Returns whether it is its term's first.
    pub(super) fn advance(&mut self, version: u8, term: Term, elapsed: u64, wall_ms: u64) -> bool {
        let is_takeover = self.term.replace(term) != Some(term);
        let wall = (wall_ms > 0).then(|| wall_ms * 1_000_000);
        let expected = self.latest.map(|latest| latest + elapsed - elapsed / 1000);
        self.latest = match (expected, wall) {
            (Some(expected), Some(wall)) if expected > wall + DAY => Some(wall),
            _ => expected.max(wall),
        };
        self.given_up = self.given_up.map(|time| time + elapsed - elapsed / 1000);
        let (Some(expected), Some(wall)) = (expected, wall) else { return is_takeover };
        let stop = if is_takeover { wall.saturating_sub(expected) } else { 0 };
        let credit = match self.given_up {
            None => stop.min(3650 * DAY),
            Some(time) if wall + DAY >= time => {
                (self.latest, self.given_up) = (Some(time.max(wall)), None);
                0
            }
            Some(time) => {
                self.given_up = Some(time + stop.min(DAY));
                stop.min(DAY)
            }
        };
        if version >= 12 && expected > wall + DAY {
            self.given_up.get_or_insert(expected);
        }
        self.missed = (self.missed + credit).min(1 << 63);
        is_takeover
    }

    /// The clock of a shard that a resharding has made.
    pub(super) fn at(date: Option<u64>) -> Self {
        Self { latest: date, ..Self::default() }
    }

    pub(super) fn restore(&mut self) {
        (self.latest, self.term, self.given_up) = (self.date(), None, None);
    }

    fn date(&self) -> Option<u64> {
        self.latest.filter(|_| self.given_up.is_none())
    }
}

impl Shard {
    /// The real time of the last entry.
    pub(in crate::oracle) fn real_time(&self) -> u64 {
        self.stamp() + self.clock.missed
    }

    /// The wall time of the last entry in nanoseconds, from which a restore counts.
    pub(in crate::oracle) fn date(&self) -> Option<u64> {
        self.clock.date()
    }

    /// The real time that a restore at this wall time finds.
    pub(super) fn real_time_at(&self, wall: u64) -> u64 {
        self.real_time() + self.date().map_or(0, |date| wall.saturating_sub(date).min(3650 * DAY))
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

//! Checks the guarantee of TTLs and deduplication windows against true time (check TTL). It uses
//! the real time that results from each entry, but none of the rules that compute it. A clock's
//! *error* is the distance from true time to its corrected wall time, which `clocks.rs` bounds.
//!
//! Between any two entries of a shard, apart from drift:
//!
//! 1. Under one leader, real time advances as true time does, whatever the wall clock shows.
//! 2. It gains at most the amount by which one later leader's error exceeds that of the first
//!    entry, however often the leadership moves. A clock that is behind thus costs earlier TTLs
//!    nothing. Only a move from one clock to a later one, both over a day behind a third, costs up
//!    to a day. Before format 12, clocks that differ by a day cost their difference at each move.
//! 3. From format 11 on, it loses at most the difference between the clocks that have led, and the
//!    forward jumps of their wall times. With correct clocks it thus counts every stop.
//!
//! And for reads:
//!
//! 4. From format 11 on, a linearizable read that begins over 2 s after the end of a TTL does not
//!    return the key, unless a transaction has locked it. A follower has only its wall clock to
//!    notice that its leader is silent, so the difference between the members' clocks is added.
//!
//! The check LEASE shows that leases get no missed time: their holders would overlap.

use ring_core::ids::{GroupId, LogIndex, Term};
use ring_core::ordered::OrdMap;
use ring_core::raft::message::{Entry, EntryBody};
use ring_core::shard::command::Payload;

use super::{Checked, violated};
use crate::coverage::{CoveragePoint, Reached};
use crate::world::clock::Nanos;

/// The clocks of all shards.
#[derive(Debug, Default)]
pub(crate) struct Ttls {
    /// The true time at which a Raft log first ended with each entry.
    proposed: OrdMap<(GroupId, Term, LogIndex), Nanos>,
    shards: OrdMap<GroupId, History>,
    /// The errors of all members' clocks.
    errors: Errors,
    pub(super) reached: Reached,
}

/// The committed data entries of a shard.
#[derive(Debug, Default)]
struct History {
    moments: Vec<Moment>,
    /// The place in `moments` of the first entry of the last term.
    term_start: usize,
    errors: Errors,
    /// The greatest error so far, plus the penalties since.
    ceiling: Option<i128>,
}

/// The least and the greatest error of some clocks.
#[derive(Debug, Default)]
struct Errors(Option<(i128, i128)>);

/// The clocks when an entry was proposed, in nanoseconds.
#[derive(Clone, Copy, Debug)]
struct Moment {
    index: LogIndex,
    term: Term,
    counts_stops: bool,
    keeps_setback: bool,
    /// What this takeover may cost, because it has moved between two clocks that are far behind.
    penalty: i128,
    true_time: i128,
    real_time: i128,
    shard_time: i128,
    wall_time: i128,
}

/// How far real time may deviate from an earlier entry to the last one, apart from drift.
#[derive(Clone, Copy, Debug, Default)]
struct Tolerance {
    gain: i128,
    /// `None` if the interval has a takeover that precedes format 11.
    loss: Option<i128>,
}

impl Ttls {
    /// Records the last entry of a replica's Raft log after a turn.
    pub(crate) fn on_logged(&mut self, group: GroupId, term: Term, index: LogIndex, now: Nanos) {
        if self.proposed_at(group, term, index).is_none() {
            self.proposed.insert((group, term, index), now);
        }
    }

    /// Records a reading of a member's wall clock.
    pub(crate) fn on_clock(&mut self, wall_ms: u64, now: Nanos) {
        self.errors.add(i128::from(wall_ms) * MS - i128::from(now));
    }

    /// Records the wall time, in nanoseconds, with which a restored shard begins this run.
    pub(super) fn on_restored(&mut self, group: GroupId, date: u64) {
        let history = self.shards.entry(group).or_default();
        history.errors.add(date.into());
        history.ceiling = Some(date.into());
        self.errors.add(date.into());
    }

    /// Checks the real time that results from a committed entry.
    pub(super) fn on_entry(&mut self, group: GroupId, entry: &Entry, real_time: u64) -> Checked {
        let EntryBody::Data(data) = &entry.body else { return Ok(()) };
        // The oracle's unit tests apply entries without any node.
        let (Some((payload, wall_ms)), Some(true_time)) =
            (Payload::decode(data), self.proposed_at(group, entry.term, entry.index))
        else {
            return Ok(());
        };
        let moment = Moment {
            index: entry.index,
            term: entry.term,
            counts_stops: payload.version >= 11,
            keeps_setback: payload.version >= 12,
            penalty: 0,
            true_time: true_time.into(),
            real_time: real_time.into(),
            shard_time: payload.stamp.into(),
            wall_time: i128::from(wall_ms) * MS,
        };
        let checked = self.shards.entry(group).or_default().add(moment, &mut self.reached);
        checked.or_else(|problem| violated("TTL", format!("{group}: {problem}")))
    }

    /// Checks a linearizable read that began at `begun`, and returned a key. `states` are those in
    /// which it may have found the key, each with the rest of the TTL if rule 4 applies.
    pub(super) fn on_shown(
        &self,
        group: GroupId,
        begun: Nanos,
        states: impl Iterator<Item = (LogIndex, Option<u64>)>,
    ) -> Checked {
        let moments = self.shards.get(&group).map_or(&[][..], |history| &history.moments);
        let mut last = None;
        for (index, left) in states {
            let before = &moments[..moments.partition_point(|moment| moment.index <= index)];
            let (Some(moment), Some(left)) = (before.last(), left) else { return Ok(()) };
            let end = moment.true_time + i128::from(left) * 100 / 99;
            if i128::from(begun) <= end + LATE_MAX + self.errors.spread() {
                return Ok(());
            }
            last = Some((index, end));
        }
        let Some((index, end)) = last else { return Ok(()) };
        let problem = format!("a read from {begun} returns a key whose TTL ended by {end}");
        violated("TTL", format!("{group} {index}: {problem}"))
    }

    /// Whether a TTL that was set after `begun` may have ended by `now`.
    pub(super) fn may_have_ended(
        &self,
        group: GroupId,
        begun: Nanos,
        ttl: u64,
        now: Nanos,
    ) -> bool {
        let since = self.shards.get(&group).into_iter().flat_map(History::tolerances);
        let since = since.take_while(|(moment, _)| moment.true_time >= begun.into());
        let gain = since.map(|(_, tolerance)| tolerance.gain).max().unwrap_or(0);
        i128::from(now - begun) * 101 / 100 + gain + ROUNDING >= ttl.into()
    }

    fn proposed_at(&self, group: GroupId, term: Term, index: LogIndex) -> Option<Nanos> {
        let mut later =
            self.proposed.range((group, term, index)..=(group, term, LogIndex(u64::MAX)));
        later.next().map(|(_, at)| *at)
    }
}

impl History {
    fn add(&mut self, mut moment: Moment, reached: &mut Reached) -> Result<(), String> {
        self.errors.add(moment.error());
        let previous = self.moments.last().copied();
        let ceiling = self.ceiling.unwrap_or(moment.error()).max(moment.error());
        if let Some(previous) = previous.filter(|previous| previous.term != moment.term)
            && moment.error() + DAY < ceiling + moment.true_time / 100 + CORRECT
        {
            moment.penalty = (moment.error() - previous.error()).clamp(0, DAY);
        }
        self.ceiling = Some(ceiling + moment.penalty);
        self.moments.push(moment);
        let Some(previous) = previous else { return Ok(()) };
        if previous.term == moment.term {
            let exact = Tolerance { gain: 0, loss: Some(0) };
            moment.check(&previous, exact)?;
            return moment.check(&self.moments[self.term_start], exact);
        }
        self.term_start = self.moments.len() - 1;
        let passed = moment.true_time - previous.true_time;
        let gain = moment.real_time - previous.real_time - passed;
        if previous.counts_stops {
            let is_stop = passed - (moment.shard_time - previous.shard_time) > LATE_MAX;
            let is_ahead = moment.error() - previous.error() > LATE_MAX;
            reached.add_if(CoveragePoint::StopCounted, is_stop && self.errors.spread() <= CORRECT);
            reached.add_if(CoveragePoint::WrongClockCredited, gain > LATE_MAX);
            reached.add_if(CoveragePoint::WrongClockReturned, is_ahead && gain < LATE_MAX / 2);
            let is_regained = moment.error() - previous.error() > DAY && gain < LATE_MAX / 2;
            reached.add_if(CoveragePoint::ClockBehindRegained, is_regained);
        }
        self.tolerances().try_for_each(|(earlier, tolerance)| moment.check(earlier, tolerance))
    }

    /// Iterates over the entries from the last to the first, each with its tolerance.
    fn tolerances(&self) -> impl Iterator<Item = (&Moment, Tolerance)> {
        let end = self.moments.last().map_or(0, |last| last.true_time);
        let spread = self.errors.spread();
        // A fast monotonic clock builds up a lead on the wall clocks during the whole run.
        let lead = if spread > CORRECT { end / 100 } else { 0 };
        let mut later: Option<&Moment> = None;
        let mut tolerance = Tolerance { gain: 0, loss: Some(0) };
        let (mut worst, mut steps, mut jumps, mut takeovers, mut penalties) = (None, 0, 0, 0, 0);
        self.moments.iter().rev().map(move |moment| {
            let Some(next) = later.replace(moment) else { return (moment, tolerance) };
            if !moment.counts_stops {
                tolerance.loss = tolerance.loss.filter(|_| moment.term == next.term);
                return (moment, tolerance);
            }
            if moment.term == next.term {
                let jump =
                    next.wall_time - moment.wall_time - (next.shard_time - moment.shard_time);
                jumps += if jump > CORRECT { jump } else { 0 };
            } else {
                worst = worst.max(Some(next.error()));
                steps += (next.error() - moment.error()).max(0);
                takeovers += 1;
                penalties += next.penalty;
            }
            if let Some(worst) = worst {
                let once = (worst - moment.error()).clamp(0, steps);
                let gain = match moment.keeps_setback {
                    true => (once + penalties).min(steps),
                    false if spread + lead < DAY => once,
                    false => steps,
                };
                tolerance.gain = gain + (end - moment.true_time) / 990;
                tolerance.loss = Some(spread + lead + jumps + takeovers * CORRECT);
            }
            (moment, tolerance)
        })
    }
}

impl Errors {
    fn add(&mut self, error: i128) {
        let (least, most) = self.0.unwrap_or((error, error));
        self.0 = Some((least.min(error), most.max(error)));
    }

    fn spread(&self) -> i128 {
        self.0.map_or(0, |(least, most)| most - least)
    }
}

impl Moment {
    /// The error of the wall clock, plus a constant.
    fn error(&self) -> i128 {
        self.wall_time - self.true_time
    }

    fn check(&self, earlier: &Self, tolerance: Tolerance) -> Result<(), String> {
        let passed = self.true_time - earlier.true_time;
        let gain = self.real_time - earlier.real_time - passed;
        let drift = passed / 100 + ROUNDING;
        if gain <= drift + tolerance.gain && tolerance.loss.is_none_or(|loss| -gain <= drift + loss)
        {
            return Ok(());
        }
        Err(format!("real time gains {gain} ns from {earlier:?} to {self:?}, beyond {tolerance:?}"))
    }
}

const MS: i128 = 1_000_000;
/// The difference up to which wall clocks count as equal. They show whole milliseconds.
const CORRECT: i128 = 2 * MS;
/// The nanoseconds that the integer arithmetic of drift may lose.
const ROUNDING: i128 = 1000;
const LATE_MAX: i128 = 2000 * MS;
const DAY: i128 = 86_400_000 * MS;

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks entries, each given as its term, true time, clock error and real time, in seconds.
    fn verdict(entries: &[(u64, i128, i128, i128)]) -> Result<(), String> {
        let mut history = History::default();
        entries.iter().try_for_each(|&(term, at, error, real)| {
            let [true_time, wall_time, real_time] = [at, at + error, real].map(|s| s * 1000 * MS);
            let moment = Moment {
                index: LogIndex(1),
                term: Term(term),
                counts_stops: true,
                keeps_setback: true,
                penalty: 0,
                true_time,
                real_time,
                shard_time: true_time,
                wall_time,
            };
            history.add(moment, &mut Reached::default())
        })
    }

    #[test]
    fn correct_clocks_count_a_stop_exactly() {
        assert_eq!(verdict(&[(1, 0, 0, 0), (2, 10, 0, 10)]), Ok(()));
        assert!(verdict(&[(1, 0, 0, 0), (2, 10, 0, 9)]).is_err());
        assert!(verdict(&[(1, 0, 0, 0), (2, 10, 0, 11)]).is_err());
    }

    #[test]
    fn a_jump_under_one_leader_changes_nothing() {
        assert_eq!(verdict(&[(1, 0, 0, 0), (1, 1, 60, 1)]), Ok(()));
        assert!(verdict(&[(1, 0, 0, 0), (1, 1, 60, 61)]).is_err());
    }

    #[test]
    fn a_wrong_clock_costs_its_error_once() {
        let returns =
            |real| verdict(&[(1, 0, 0, 0), (2, 1, 60, 61), (3, 2, 0, 62), (4, 3, 60, real)]);
        assert_eq!(returns(63), Ok(()));
        assert!(returns(64).is_err());
    }

    #[test]
    fn a_clock_that_is_far_behind_costs_nothing_and_a_second_one_a_day() {
        let (day, year) = (86_400, 365 * 86_400);
        let returns = |real| verdict(&[(1, 0, 0, 0), (2, 1, -year, 1), (3, 2, 0, real)]);
        assert_eq!(returns(2), Ok(()));
        assert!(returns(3).is_err());

        let moves = |real| verdict(&[(1, 0, 0, 0), (2, 1, -2 * year, 1), (3, 2, -year, real)]);
        assert_eq!(moves(2 + day), Ok(()));
        assert!(moves(3 + day).is_err());
    }
}

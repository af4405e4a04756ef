//! The model of the places that jobs keep from format 12 on: after a return, a delay or a
//! postponement.

use std::cmp::Reverse;
use std::mem;

use bytes::Bytes;
use ring_core::shard::topic::job::query::JobState;

use super::Checked;
use super::queue::{Clock, Job, Queue};

/// Why a job precedes others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Place {
    #[default]
    None,
    /// It has no key, and its delay has ended.
    Due,
    /// It has no key, and was postponed.
    Postponed,
    /// It runs. `number` is that of the first of its consecutive claims that were returned.
    Claimed {
        number: u64,
        had_started: bool,
    },
    Returned {
        number: u64,
        is_received: bool,
    },
}

impl Queue {
    /// Checks the start of a job without a key against the other such jobs of its priority.
    pub(super) fn check_keyless(&self, job: &Job) -> Checked {
        let rivals = self
            .of_key(None)
            .filter(|other| other.state == JobState::Waiting && other.priority() == job.priority());
        let follows_postponed = self.served_postponed.contains(&job.priority());
        for other in rivals.filter(|other| other.record.id != job.record.id) {
            let is_older = other.record.id < job.record.id;
            let is_first = match (job.place, other.place) {
                (_, Place::Returned { number, .. }) => job.returned().is_none_or(|it| number < it),
                (Place::Returned { .. }, _) => false,
                (Place::Postponed, Place::Postponed) => {
                    other.waits_from.end() < job.waits_from.start()
                }
                (Place::Postponed, _) => {
                    follows_postponed && (other.is_fresh || other.place == Place::Due)
                }
                _ if job.has_started => false,
                (_, Place::Postponed) => !follows_postponed,
                (_, Place::Due) => is_older,
                (Place::Due, _) => is_older && other.is_fresh,
                (Place::None | Place::Claimed { .. }, Place::None | Place::Claimed { .. }) => false,
            };
            ensure!(!is_first, "ORDER: {job:?} overtook {other:?}");
        }
        Ok(())
    }

    /// The number of a source's next job, if that was returned before any program received it.
    pub(super) fn kept_turn(&self, source: Option<&Bytes>) -> Option<u64> {
        let is_bound = source.is_some_and(|key| self.is_bound(key));
        let waiting = self.of_key(source).filter(|job| job.state == JobState::Waiting);
        let allowed = waiting.filter(|job| job.has_started || !is_bound);
        allowed.max_by_key(|job| job.rank())?.kept_turn()
    }

    /// Marks the jobs of a claim as running.
    pub(super) fn note_claimed(&mut self, claim: u64, seqs: &[u64], clock: Clock) {
        let first = &self.jobs[&seqs[0]];
        if first.place == Place::Postponed {
            self.served_postponed.insert(first.priority());
        } else if first.key().is_none() && first.returned().is_none() {
            self.served_postponed.remove(&first.priority());
        }
        for &seq in seqs {
            let job = self.job(seq);
            let number = job.returned().unwrap_or(claim);
            let place = Place::Claimed { number, had_started: job.has_started };
            job.place = if clock.keeps_places { place } else { Place::None };
            job.enter(JobState::Running, clock);
        }
    }
}

impl Job {
    /// Gives a job its place after the return of a claim that held only this job.
    pub(super) fn note_returned(&mut self, claim: u64, is_received: bool) {
        let (number, had_started) = match mem::take(&mut self.place) {
            Place::Claimed { number, had_started } => (number, had_started),
            Place::None | Place::Due | Place::Postponed | Place::Returned { .. } => (claim, true),
        };
        self.place = Place::Returned { number, is_received };
        self.has_started = had_started || is_received;
        self.is_marked |= is_received;
    }

    /// Orders the waiting jobs of a source. The greatest is the first.
    pub(super) fn rank(&self) -> (i8, Option<Reverse<u64>>, bool) {
        (self.priority(), self.returned().map(Reverse), self.has_started)
    }

    pub(super) fn kept_turn(&self) -> Option<u64> {
        self.returned().filter(|_| matches!(self.place, Place::Returned { is_received: false, .. }))
    }

    fn returned(&self) -> Option<u64> {
        if let Place::Returned { number, .. } = self.place { Some(number) } else { None }
    }
}

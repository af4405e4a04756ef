//! The order in which waiting jobs start. Since entry version 12, a job has a [`Seat`], which can
//! put it elsewhere than at the back of its line. The choice depends only on the stored seats, so
//! it needs no gate.
//!
//! At one priority, the jobs of a key, and those without one, start in this order:
//!
//! 1. Returned jobs, by the number of the claim that took them from their line.
//! 2. Jobs that have failed, in the order in which their backoffs ended.
//! 3. All others. Without a key, a job whose delay has ended precedes those that were added after
//!    it, and postponed jobs get every second start.
//!
//! A returned job that reached no program also *keeps its turn*: its key, or the jobs without one,
//! have already paid for its start, so it precedes all other keys.

use core::cmp::Reverse;
use core::mem;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::editor::Editor;
use super::lines::Lines;
use super::options::KeyLimits;
use super::rows::{Job, Key, Rank};
use super::sorted::{Element, Node, Nodes, Sorted};
use super::summary::{Round, Source};
use crate::ordered::OrdSet;
use crate::store::StoreError;

/// The fields of a [`Job`] that version 12 added. They are stored only if one of them is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Standing {
    /// Whether a program has received the job, although `attempts` may be 0.
    pub(super) was_delivered: bool,
    pub(super) seat: Seat,
    /// The neighbours of a job that waits in a sorted set.
    pub(super) node: Node<Seated>,
}

/// Where a job waits, or will wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Seat {
    /// At the back of the line of its rank.
    #[default]
    Back,
    /// Before the jobs without a key that were added after it.
    ByAge,
    /// At the back of the postponed jobs without a key.
    Postponed,
    /// It runs, and a return would restore its place from these fields.
    Claimed { number: u64, had_started: bool },
    /// Before all jobs that were not returned.
    Returned { number: u64, keeps_turn: bool },
}

/// A job in a sorted set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Seated {
    pub(super) seq: u64,
    pub(super) keeps_turn: bool,
}

/// The fields of a [`Round`] that version 12 added. They are stored only if one of them is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seats {
    /// The waiting jobs without a key, by their seat and their priority.
    pub(super) returned: Sorted<i8, Seated>,
    pub(super) by_age: Sorted<i8, Seated>,
    pub(super) postponed: Lines<i8, u64>,
    /// The priorities at which a postponed job has had the latest start without a key.
    pub(super) served_postponed: OrdSet<i8>,
    /// The ready keys whose next job keeps its turn. They are not in the ready list.
    pub(super) keys: Sorted<i8, Bytes>,
}

/// The fields of a [`Key`] that version 12 added. They are stored only if one of them is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeySeats {
    pub(super) returned: Sorted<Rank, Seated>,
    /// The key's number and its neighbours in `Seats::keys`.
    pub(super) turn: Option<(u64, Node<Bytes>)>,
}

impl Seats {
    /// Whether no job waits here.
    pub(super) fn is_empty(&self) -> bool {
        self.returned.is_empty()
            && self.by_age.is_empty()
            && self.postponed.is_empty()
            && self.keys.is_empty()
    }

    /// The first of the jobs that keep their turn.
    pub(super) fn first_with_turn(&self) -> Option<Source> {
        let job = self.returned.first().filter(|(_, job)| job.row.keeps_turn);
        let job = job.map(|(priority, job)| (job.number, Source::Returned(priority, job.row)));
        let key = self.keys.first();
        let key = key.map(|(priority, key)| (key.number, Source::Turn(priority, key.row.clone())));
        let order = |(number, source): &(u64, Source)| (Reverse(source.priority()), *number);
        job.into_iter().chain(key).min_by_key(order).map(|(_, source)| source)
    }

    fn set_of(&mut self, seat: Seat) -> &mut Sorted<i8, Seated> {
        if seat == Seat::ByAge { &mut self.by_age } else { &mut self.returned }
    }
}

impl Round {
    /// The next job without a key. `plain` is the `seq` of the oldest plain job that can start.
    pub(super) fn next_keyless(&self, plain: Option<u64>) -> Option<Source> {
        let Seats { returned, by_age, postponed, served_postponed, .. } = &self.extras.seats;
        let returned = returned.first().map(|(priority, job)| Source::Returned(priority, job.row));
        let line = self.keyless.firsts().next().map(|(rank, &seq)| Source::Line(rank, seq));
        let by_age = by_age.first().map(|(priority, job)| Source::ByAge(priority, job.row.seq));
        let postponed = postponed.firsts().next().map(|(its, &seq)| Source::Postponed(its, seq));
        let mut firsts = [returned, line, plain.map(|_| Source::Plain), by_age, postponed];
        let priority = firsts.iter().flatten().map(Source::priority).max()?;
        for first in &mut firsts {
            first.take_if(|source| source.priority() < priority);
        }
        let [returned, line, next_plain, by_age, postponed] = firsts;
        if returned.is_some() || matches!(line, Some(Source::Line((_, true), _))) {
            return returned.or(line);
        }

        let end = if let Some(Source::ByAge(_, seq)) = by_age { seq } else { u64::MAX };
        let plain = next_plain.filter(|_| plain.is_some_and(|seq| seq < end));
        let line = line.filter(|line| matches!(line, Source::Line(_, seq) if *seq < end));
        let added = line.filter(|_| plain.is_none() || !self.served_line).or(plain).or(by_age);
        postponed.filter(|_| added.is_none() || !served_postponed.contains(&priority)).or(added)
    }

    /// Passes the turn on after a start.
    pub(super) fn note_start(&mut self, source: &Source) {
        let priority = source.priority();
        let served_postponed = &mut self.extras.seats.served_postponed;
        match source {
            Source::Turn(..) | Source::Returned(_, Seated { keeps_turn: true, .. }) => return,
            Source::Key(..) => {
                self.served_keys.insert(priority);
                return;
            }
            Source::Returned(..) => {}
            Source::Postponed(..) => _ = served_postponed.insert(priority),
            Source::Line(..) | Source::ByAge(..) | Source::Plain => {
                served_postponed.remove(&priority);
            }
        }
        self.served_keys.remove(&priority);
        self.served_line |= matches!(source, Source::Line((0, _), _));
        self.served_line &= *source != Source::Plain;
    }
}

impl Key {
    /// The highest priority of the key's waiting jobs.
    pub(super) fn priority(&self) -> Option<i8> {
        let lined = self.lines.firsts().next().map(|(rank, _)| rank);
        let returned = self.extras.seats.returned.first().map(|(rank, _)| rank);
        lined.max(returned).map(|(priority, _)| priority)
    }

    /// The job that the key may start next, apart from its rate and its pause.
    pub(super) fn next_job(&self, limits: KeyLimits) -> Option<Element<Seated>> {
        let is_bound = limits.concurrency == 1 && self.started > 0;
        let may_start = |(_, has_started): Rank| has_started || !is_bound;
        let lined = self.lines.firsts().find(|&(rank, _)| may_start(rank)).map(|(rank, &seq)| {
            (rank, Element { number: u64::MAX, row: Seated { seq, keeps_turn: false } })
        });
        let returned = self.extras.seats.returned.firsts().filter(|&(rank, _)| may_start(rank));
        let all = returned.map(|(rank, job)| (rank, job.clone())).chain(lined);
        let next = all.min_by_key(|((priority, _), job)| (Reverse(*priority), job.number));
        next.filter(|_| self.running < limits.concurrency.into()).map(|(_, job)| job)
    }

    /// The key's number in `Seats::keys`, if it is there.
    pub(super) fn turn(&self) -> Option<u64> {
        self.extras.seats.turn.as_ref().map(|(number, _)| *number)
    }

    /// The key's neighbours in `Seats::keys`.
    pub(super) fn node(&self) -> Node<Bytes> {
        self.extras.seats.turn.clone().map(|(_, node)| node).unwrap_or_default()
    }
}

impl Job {
    /// The job's element, if its seat is in a sorted set.
    pub(super) fn element(&self, seq: u64) -> Option<Element<Seated>> {
        let (number, keeps_turn) = match self.extras.standing.seat {
            Seat::Returned { number, keeps_turn } => (number, keeps_turn),
            Seat::ByAge => (seq, false),
            Seat::Back | Seat::Postponed | Seat::Claimed { .. } => return None,
        };
        Some(Element { number, row: Seated { seq, keeps_turn } })
    }
}

impl Editor<'_, '_> {
    /// Adds a waiting job to the line or the set of its seat, and sets its neighbours.
    pub(super) fn take_seat(
        &mut self,
        seq: u64,
        job: &mut Job,
        key: Option<&mut Key>,
    ) -> Result<(), StoreError> {
        let (rank, element) = (job.rank(), job.element(seq));
        let Standing { seat, node, .. } = &mut job.extras.standing;
        self.with_keyless(|editor, lines, seats| {
            match (key, element) {
                (Some(key), Some(it)) => {
                    *node = key.extras.seats.returned.insert(editor, rank, &it)?;
                }
                (Some(key), None) => job.links = key.lines.push(editor, rank, &seq)?,
                (None, Some(it)) => *node = seats.set_of(*seat).insert(editor, rank.0, &it)?,
                (None, None) if *seat == Seat::Postponed => {
                    job.links = seats.postponed.push(editor, rank.0, &seq)?;
                }
                (None, None) => job.links = lines.push(editor, rank, &seq)?,
            }
            Ok(())
        })
    }

    /// Removes a waiting job from its line or its set.
    pub(super) fn leave_seat(
        &mut self,
        seq: u64,
        job: Job,
        key: Option<&mut Key>,
    ) -> Result<(), StoreError> {
        let (rank, element) = (job.rank(), job.element(seq));
        let Standing { seat, node, .. } = job.extras.standing;
        self.with_keyless(|editor, lines, seats| match (key, element) {
            (Some(key), Some(it)) => key.extras.seats.returned.remove(editor, rank, &it, node),
            (Some(key), None) => key.lines.remove(editor, rank, &seq, job.links),
            (None, Some(it)) => seats.set_of(seat).remove(editor, rank.0, &it, node),
            (None, None) if seat == Seat::Postponed => {
                seats.postponed.remove(editor, rank.0, &seq, job.links)
            }
            (None, None) => lines.remove(editor, rank, &seq, job.links),
        })
    }

    /// Takes the lines and the sets out of the summary, so that `change` can edit their rows.
    fn with_keyless(
        &mut self,
        change: impl FnOnce(&mut Self, &mut Lines<Rank, u64>, &mut Seats) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut lines = mem::take(&mut self.queue.round.keyless);
        let mut seats = mem::take(&mut self.queue.round.extras.seats);
        change(self, &mut lines, &mut seats)?;
        self.queue.round.keyless = lines;
        self.queue.round.extras.seats = seats;
        Ok(())
    }
}

impl Nodes<Seated> for Editor<'_, '_> {
    fn node(&mut self, row: &Seated) -> Result<Node<Seated>, StoreError> {
        Ok(self.existing_job(row.seq)?.extras.standing.node)
    }

    fn set_node(&mut self, row: &Seated, node: Node<Seated>) -> Result<(), StoreError> {
        let mut job = self.existing_job(row.seq)?;
        job.extras.standing.node = node;
        self.put_job(row.seq, job);
        Ok(())
    }
}

impl Nodes<Bytes> for Editor<'_, '_> {
    fn node(&mut self, name: &Bytes) -> Result<Node<Bytes>, StoreError> {
        Ok(self.key(name)?.node())
    }

    fn set_node(&mut self, name: &Bytes, node: Node<Bytes>) -> Result<(), StoreError> {
        let mut key = self.key(name)?;
        if let Some((_, its)) = &mut key.extras.seats.turn {
            *its = node;
            self.put_key(name, Some(key));
        }
        Ok(())
    }
}

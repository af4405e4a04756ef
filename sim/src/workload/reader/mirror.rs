//! Drives mirrors.

use std::time::Duration;

use ring_core::call::{Action, Failure};
use ring_core::ids::{Revision, len_u64, len_usize};
use ring_core::reader::{MirrorCopy, MirrorEnd, MirrorReader, close_abandoned};
use ring_core::time::Instant;

use super::ReaderDriver;
use super::connection::{Connection, Outcome};
use super::writes::ttl_of;
use crate::coverage::CoveragePoint;
use crate::oracle::{KeyRange, RangeItem};
use crate::workload::pick;
use crate::world::call::Pending;
use crate::world::clock::Nanos;

/// A mirror, whose clock is the true time.
struct Mirror {
    range: KeyRange,
    began: Nanos,
    reader: MirrorReader,
    connection: Connection,
    calls: Vec<(u64, Pending)>,
    /// The time at which each refresh was requested.
    refreshes: Vec<Nanos>,
    /// The revision of the last copy, and its number of complete refreshes.
    shown: (Revision, u64),
}

impl ReaderDriver {
    /// Mirrors a range, until a refresh that was requested after `end` is complete.
    pub(super) async fn mirror(&mut self, end: Nanos) -> Option<()> {
        let range = self.a_range();
        let max_staleness = pick(&mut self.rng, &[None, Some(Duration::from_millis(900))]);
        let (from, to) = range.to_bytes();
        let mut mirror = Mirror {
            reader: MirrorReader::new(from, to, u64::MAX, max_staleness),
            connection: self.connect(&range.partition)?,
            range,
            began: self.sim.now(),
            calls: Vec::new(),
            refreshes: Vec::new(),
            shown: Default::default(),
        };
        self.follow(&mut mirror, end).await;
        let Mirror { reader, mut connection, calls, .. } = mirror;
        let mut closes: Vec<Action> = reader.close().collect();
        for (_, mut call) in calls {
            if let Some(Outcome::Reply(reply)) = call.take().map(|it| connection.on_ended(it)) {
                closes.extend(close_abandoned(&reply));
            }
        }
        connection.close(closes);
        Some(())
    }

    /// Polls the reader only when its contract requires that, so that a wrong `due` stalls it.
    async fn follow(&mut self, mirror: &mut Mirror, end: Nanos) -> Option<()> {
        let mut has_news = true;
        loop {
            let now = self.sim.now();
            let is_ending = mirror.refreshes.last().is_some_and(|at| *at >= end);
            if is_ending && mirror.shown.1 == len_u64(mirror.refreshes.len()) {
                return Some(());
            }
            if !is_ending && (now >= end || self.rng.chance(1, 30)) {
                mirror.refreshes.push(now);
                mirror.reader.request_refreshes(len_u64(mirror.refreshes.len()));
                has_news = true;
            }
            if has_news || mirror.reader.due().is_some_and(|due| due <= Instant(now)) {
                self.submit_calls(mirror)?;
            }
            // In a long pause, the changes that the watch needs next may be compacted.
            let longest = if self.rng.chance(1, 150) { 3_000 } else { 40 };
            self.pause(Duration::from_millis(longest)).await;
            has_news = self.report_result(mirror)?;
        }
    }

    fn submit_calls(&self, mirror: &mut Mirror) -> Option<()> {
        while let Some(call) = mirror.reader.poll(Instant(self.sim.now())) {
            let is_new_watch = matches!(call.action, Action::Watch { after: None, .. });
            self.reach_if(CoveragePoint::MirrorReloaded, is_new_watch && mirror.reader.resumes());
            mirror.calls.push((call.id, mirror.connection.submit(call.action, call.wait)?));
        }
        Some(())
    }

    /// Reports a random call if it has ended, so that results overtake each other. Returns whether
    /// there was a result, or `None` if the mirror has ended.
    fn report_result(&mut self, mirror: &mut Mirror) -> Option<bool> {
        let place = len_usize(self.rng.below(len_u64(mirror.calls.len().max(1))));
        let Some(ended) = mirror.calls.get_mut(place).and_then(|(_, call)| call.take()) else {
            return Some(false);
        };
        let (now, (id, _)) = (Instant(self.sim.now()), mirror.calls.remove(place));
        let result = match mirror.connection.on_ended(ended) {
            Outcome::Reply(reply) => mirror.reader.on_reply(now, id, reply),
            Outcome::Interrupted => mirror.reader.on_failure(now, id),
            Outcome::Transient if mirror.reader.resumes() => {
                self.reach_if(CoveragePoint::ReaderResumed, true);
                mirror.reader.on_failure(now, id)
            }
            Outcome::Transient | Outcome::Fatal => return None,
        };
        if let Err(end) = result {
            // Only a first load may give up.
            let is_right = mirror.reader.copy().is_none() && end == INTERRUPTED;
            self.require(is_right, || format!("the mirror of {:?} ends: {end:?}", mirror.range));
            return None;
        }
        self.check_copy(mirror);
        Some(true)
    }

    fn check_copy(&self, mirror: &mut Mirror) {
        let Some(copy) = mirror.reader.copy() else { return };
        let (range, (revision, refreshes)) = (&mirror.range, mirror.shown);
        let now = Instant(self.sim.now());
        let items = copy.page((&[], None), false, usize::MAX, now);
        let mut due = self.sim.oracle(|oracle| oracle.items_at(range, false, copy.revision));
        due.retain(|item| self.check_expiry(mirror, &copy, item));
        self.require(copy.count(now) == items.len(), || format!("{items:?} are miscounted"));
        let is_right = items == due && copy.revision >= revision && copy.refreshes >= refreshes;
        self.require(is_right, || {
            let (at, before) = ((copy.revision, copy.refreshes), mirror.shown);
            format!(
                "the mirror of {range:?} at {at:?}, after {before:?}, is {items:?}, not {due:?}"
            )
        });
        let refreshed = mirror.refreshes.iter().take(len_usize(copy.refreshes)).next_back();
        let time = copy.confirmed.0.max(refreshed.copied().unwrap_or(0));
        self.sim.check(|oracle| oracle.check_fresh(range, copy.revision, time));
        self.reach_if(CoveragePoint::MirrorRefreshed, copy.refreshes > refreshes);
        mirror.shown = (copy.revision, copy.refreshes);
    }

    /// Checks when a copy hides an item of its revision, if no further reply arrives. Returns
    /// whether the item must be shown now.
    fn check_expiry(&self, mirror: &Mirror, copy: &MirrorCopy, item: &RangeItem) -> bool {
        let (range, now) = (&mirror.range, self.sim.now());
        let is_hidden = |at: Nanos| copy.get(&item.0, || Instant(at)).is_none();
        let require = |holds, problem: &str| {
            self.require(holds, || format!("the mirror of {range:?} {problem}: {item:?}"));
        };
        let (is_timed, missed) =
            self.sim.oracle(|oracle| (oracle.is_timed(range, item), oracle.missed_time(range)));
        match is_timed {
            Some(true) => require(is_hidden(Nanos::MAX), "never hides"),
            Some(false) => require(!is_hidden(Nanos::MAX), "lacks or will hide"),
            None => {}
        }
        if let Some((submitted, ttl)) = ttl_of(&item.1) {
            let drift = (now - mirror.began.min(submitted) + ttl) / 50;
            let earliest = (submitted + ttl).saturating_sub(drift + missed);
            require(earliest <= now || !is_hidden(earliest), "hides early");
            require(is_hidden(now + ttl + drift), "hides late");
        }
        self.reach_if(CoveragePoint::MirrorHidKey, is_hidden(now));
        !is_hidden(now)
    }
}

const INTERRUPTED: MirrorEnd = MirrorEnd::Failed(Failure::Interrupted);

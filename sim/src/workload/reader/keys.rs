//! Drives scans and watches.

use bytes::Bytes;
use ring_core::call::{Consistency, Reply};
use ring_core::ids::{Revision, len_u64, len_usize};
use ring_core::reader::{Reader, ScanReader, WatchReader};

use super::ReaderDriver;
use super::connection::Outcome;
use crate::coverage::CoveragePoint;
use crate::oracle::KeyRange;
use crate::workload::pick;
use crate::world::clock::Nanos;

impl ReaderDriver {
    /// Scans a range in small pages. Sometimes abandons the scan.
    pub(super) async fn scan(&mut self) -> Option<()> {
        let (range, reverse) = (self.a_range(), self.rng.chance(1, 2));
        let mut connection = self.connect(&range.partition)?;
        let limit = pick(&mut self.rng, &[None, None, Some(1), Some(3), Some(7)]);
        let is_local = self.rng.chance(1, 4);
        let consistency = if is_local { Consistency::Local } else { Consistency::Linearizable };
        let ((from, to), page_keys) = (range.to_bytes(), pick(&mut self.rng, &[1, 2, 5]));
        let mut reader = ScanReader::new(from, to, reverse, limit, consistency, page_keys);
        let (began, mut items, mut snapshot) = (self.sim.now(), Vec::new(), None);
        while !reader.is_done() && !self.rng.chance(1, 20) {
            let reply = match connection.next(&reader).await {
                Outcome::Reply(reply) => reply,
                Outcome::Interrupted => {
                    let restarts = reader.on_interrupted();
                    let problem = || format!("a scan restarts after it has delivered {items:?}");
                    self.require(!restarts || items.is_empty(), problem);
                    continue;
                }
                Outcome::Transient | Outcome::Fatal => break,
            };
            items.extend(self.accepted(reader.on_reply(reply))?);
            let revision = reader.revision().unwrap_or_default();
            if snapshot.is_none() {
                let age = (self.sim.now(), reader.staleness());
                self.sim.check(|oracle| match is_local {
                    true => oracle.on_local_scan(&range, revision, age),
                    false => oracle.check_fresh(&range, revision, began),
                });
            }
            let at = *snapshot.get_or_insert(revision);
            let all = self.sim.oracle(|oracle| oracle.items_at(&range, reverse, at));
            let due = &all[..all.len().min(limit.map_or(usize::MAX, len_usize))];
            let keys: Vec<&Bytes> = all.iter().map(|(key, ..)| key).collect();
            let is_right = due.starts_with(&items)
                && revision == at
                && reader.is_done() == (items.len() == due.len())
                && reader.count() == len_u64(items.len())
                && unread(&keys, reader.resume_key(), reverse) == keys[items.len()..];
            self.require(is_right, || format!("{reader:?} has read {items:?} of {due:?}"));
            self.reach_if(CoveragePoint::ScanPaged, reader.is_done() && reader.count() > page_keys);
            self.consume().await;
        }
        connection.close(reader.close());
        Some(())
    }

    /// Watches a range until it has received the changes that were committed at `end`.
    pub(super) async fn watch(&mut self, end: Nanos) -> Option<()> {
        let range = self.a_range();
        let mut connection = self.connect(&range.partition)?;
        let last = self.sim.oracle(|oracle| oracle.revision_of(&range));
        let earlier = Revision(last.0.saturating_sub(self.rng.below(8)));
        let mut position = self.rng.chance(1, 2).then_some(earlier);
        let (from, to) = range.to_bytes();
        let (mut reader, mut goal) = (WatchReader::new(from, to, position), None);
        loop {
            if let Some(position) = position.filter(|_| self.sim.now() >= end) {
                let now = self.sim.oracle(|oracle| oracle.revision_of(&range));
                if !self.has_changed(&range, position, *goal.get_or_insert(now)) {
                    return Some(());
                }
            }
            match connection.next(&reader).await {
                Outcome::Reply(Reply::Compacted { .. }) | Outcome::Fatal => return None,
                Outcome::Reply(reply) => {
                    let changes = self.accepted(reader.on_reply(reply))?;
                    let upto = reader.revision().unwrap_or_default();
                    if position.is_none() {
                        self.require(upto >= last, || format!("{reader:?} begins before {last}"));
                    }
                    let span = (position.replace(upto).unwrap_or(upto), upto);
                    self.sim.check(|oracle| oracle.check_delivered(&range, span, changes));
                }
                Outcome::Interrupted | Outcome::Transient => {
                    // Without a position, the changes during the outage would be lost.
                    let is_right = reader.resumes() == position.is_some();
                    self.require(is_right, || format!("whether {reader:?} resumes is wrong"));
                    position?;
                    self.reach_if(CoveragePoint::ReaderResumed, true);
                }
            }
            self.consume().await;
        }
    }

    /// Unwraps a page that a reader has no reason to reject.
    pub(super) fn accepted<T>(&self, result: Result<T, Box<Reply>>) -> Option<T> {
        let rejected = result.as_ref().err();
        self.require(rejected.is_none(), || format!("a reader rejects {rejected:?}"));
        result.ok()
    }

    fn has_changed(&self, range: &KeyRange, after: Revision, upto: Revision) -> bool {
        !self.sim.oracle(|oracle| oracle.changes_in(range, after, upto)).is_empty()
    }
}

/// The keys that a new scan from a resume key would return.
fn unread<'a>(keys: &[&'a Bytes], resume: Option<Bytes>, reverse: bool) -> Vec<&'a Bytes> {
    let is_unread = |key: &&Bytes| resume.as_ref().is_none_or(|resume| (*key < resume) == reverse);
    keys.iter().copied().filter(is_unread).collect()
}

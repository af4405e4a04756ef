//! The worker's read path. A read is checked for these conditions in order, and may wait at each:
//!
//! | condition | the read waits for | kept in |
//! |---|---|---|
//! | an awaited job has not ended | its end | `waits.rs` |
//! | a topic has nothing to report | records, or a change of a consumer | `waits.rs` |
//! | other nodes were woken for a proc's records | their `Take`, or a heartbeat | `waits.rs` |
//! | a prepared transaction writes the data | the lock | `shard/transaction/blocked_reads.rs` |
//! | expired keys are in its range | their removal | `shard/transaction/blocked_reads.rs` |
//! | the response budget of its peer is used up | the connection | `admission.rs` |
//! | the read is too long for one step | the next step | `read.rs` |
//! | a watch or a semaphore has nothing to report | a change | `watches.rs`, `waits.rs` |

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Stop, Worker, state_of, tolerate};
use crate::caps::Cap;
use crate::ids::{CursorId, GroupId, ReadId};
use crate::shard::admission::{Peer, Read};
use crate::shard::command::{Answer, Query};
use crate::shard::expiries::StoredExpiries;
use crate::shard::kv;
use crate::shard::kv::query::{KeyAnswer, KeyQuery};
use crate::shard::read::{Finished, Progress, value_len};
use crate::shard::state::State;
use crate::shard::task::StoreDone;
use crate::shard::topic::job::awaited_job;
use crate::shard::watches::Watches;
use crate::store::Store;

/// Whether a read is new, or has already waited in the queue of deferred reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    New,
    Resumed,
}

impl<S: Store> Worker<S> {
    pub(super) fn read(
        &mut self,
        read: Read,
        turn: Turn,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        let id = read.id;
        self.try_read(read, turn, done).or_else(|stop| self.fail_read(id, stop))
    }

    fn try_read(&mut self, read: Read, turn: Turn, done: &mut Vec<StoreDone>) -> Result<(), Stop> {
        let state = state_of(&mut self.groups, read.group);
        if let Query::Topic { topic, query } = &read.query
            && let Some(seq) = awaited_job(state, &self.store, &mut self.pending, topic, query)?
        {
            let names = (topic.clone(), bytes::Bytes::copy_from_slice(query.proc()));
            self.waits.entry(read.group).or_default().keep_job(names, seq, read);
            return Ok(());
        }
        if let Query::Topic { topic, query } = &read.query
            && query.may_wait()
            && let head = state.find_head(&self.store, &mut self.pending, topic)?
            && let waits = self.waits.entry(read.group).or_default()
            && (state.topics.must_wait((topic, &head), query, state.meta.stamp)
                || waits.holds(state, &read))
        {
            let names = (topic.clone(), bytes::Bytes::copy_from_slice(query.proc()));
            let group = read.group;
            waits.keep_topic(names, read);
            self.request_heartbeat(group);
            return Ok(());
        }
        if self.locked.keep(&read, state) {
            self.answers.push(StoreDone::Locked { read: read.id });
            return Ok(());
        }
        self.read_unlocked(read, turn, done)
    }

    pub(super) fn read_unlocked(
        &mut self,
        read: Read,
        turn: Turn,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        if self.locked.keep_for_expiry(&read, state_of(&mut self.groups, read.group)) {
            self.answers.push(StoreDone::Locked { read: read.id });
            return Ok(());
        }
        self.admit(read, turn, done)
    }

    pub(super) fn admit(
        &mut self,
        read: Read,
        turn: Turn,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        let id = read.id;
        self.try_admit(read, turn, done).or_else(|stop| self.fail_read(id, stop))
    }

    fn try_admit(&mut self, read: Read, turn: Turn, done: &mut Vec<StoreDone>) -> Result<(), Stop> {
        // A resumed read has had its turn; `admits_any` would defer it again while its peer has
        // other deferred reads. `is_small` comes last, because it may read the store.
        if turn == Turn::Resumed
            || self.admission.admits_any(read.peer)
            || (self.admission.admits_small(read.peer) && self.is_small(&read)?)
        {
            return self.answer(read, done);
        }
        self.answers.push(StoreDone::Deferred { read: read.id });
        self.admission.defer(read);
        Ok(())
    }

    /// Whether the response is known to be small, without reading it.
    fn is_small(&mut self, read: &Read) -> Result<bool, Stop> {
        let state = state_of(&mut self.groups, read.group);
        let size = match &read.query {
            Query::Get { partition, key } => {
                value_len(state, &self.store, &mut self.pending, partition, key)?
            }
            Query::Watch(watch) => {
                let watches = self.watches.entry(read.group).or_default();
                watches.poll((read.id, read.peer), watch, state, &self.memory).0.size()
            }
            Query::Key { partition, query } => {
                let size =
                    kv::size_bound(state, &self.store, &mut self.pending, (partition, query));
                let Some(size) = size? else { return Ok(false) };
                size
            }
            Query::Topic { query, .. } => return Ok(!query.reads_logs()),
            Query::Scan(_) | Query::ScanNext { .. } | Query::Backup { .. } => return Ok(false),
            Query::ScanClose { .. }
            | Query::Info { .. }
            | Query::Semaphore(_)
            | Query::Transactions => 0,
        };
        Ok(!self.admission.is_large(size))
    }

    fn answer(&mut self, read: Read, done: &mut Vec<StoreDone>) -> Result<(), Stop> {
        // A get or a watch sees pending writes, so it needs no flush. The puts before and after it
        // can therefore share a batch.
        let is_get = matches!(&read.query, Query::Key { query, .. } if !query.keys().is_empty());
        if !is_get && !matches!(read.query, Query::Get { .. } | Query::Watch(_)) {
            self.flush(done)?;
        }
        let state = state_of(&mut self.groups, read.group);
        if let Query::Watch(watch) = &read.query {
            let watches = self.watches.entry(read.group).or_default();
            let (answer, ends) = watches.poll((read.id, read.peer), watch, state, &self.memory);
            if let Answer::Changes { changes, upto } = &answer {
                if watch.wait && watch.after.is_some() && changes.is_empty() {
                    watches.wait(read);
                    return Ok(());
                }
                watches.finish(read.id, Some(*upto));
            }
            let expiries = StoredExpiries::of_changes(state, ends);
            self.respond(read.id, read.peer, answer, expiries);
            self.bound_backlogs(read.group);
            return Ok(());
        }
        let expiring = self.reader.expiring(state, &read.query);
        let progress = self.reader.answer(state, &self.store, &mut self.pending, &read)?;
        if let Query::Scan(scan) = &read.query
            && progress.has_further_steps()
        {
            self.watches.entry(read.group).or_default().retain_for(read.id, scan, state);
        } else if let Query::ScanNext { cursor, .. } = read.query {
            self.watches.entry(read.group).and_modify(|watches| watches.on_page(cursor));
        } else if let Query::ScanClose { cursor } = read.query {
            self.watches.entry(read.group).and_modify(|watches| watches.release(cursor));
        }
        match progress {
            Progress::Unfinished => self.answers.push(StoreDone::Deferred { read: read.id }),
            Progress::Refused => self.answers.push(StoreDone::Cancelled { read: read.id }),
            Progress::Done(answer) => {
                let waits = read.query.may_wait()
                    && self.waits.entry(read.group).or_default().keep(
                        read.id,
                        &read.query,
                        &answer,
                    );
                if !waits {
                    let expiries = match (&answer, expiring) {
                        (Answer::Page(page), Some(partition)) => {
                            StoredExpiries::of_page(state, &partition, page)
                        }
                        _ => expiries_of_get(state, &read.query, &answer),
                    };
                    self.respond(read.id, read.peer, answer, expiries);
                }
            }
        }
        Ok(())
    }

    fn respond(
        &mut self,
        read: ReadId,
        peer: Peer,
        answer: Answer,
        expiries: Option<Box<StoredExpiries>>,
    ) {
        self.admission.charge(peer, answer.size() + expiries.as_ref().map_or(0, |it| it.size()));
        self.answers.push(StoreDone::Read { read, answer, expiries });
    }

    /// Releases the snapshot of a scan, and the changes that were retained for it.
    pub(super) fn close_cursor(&mut self, cursor: CursorId) {
        self.reader.close(cursor);
        self.watches.values_mut().for_each(|watches| watches.release(cursor));
    }

    /// Runs the deferred reads whose budgets now have room.
    pub(super) fn resume_reads(&mut self, done: &mut Vec<StoreDone>) -> Result<(), Stop> {
        while let Some(deferred) = self.admission.resume() {
            let (read, group) = (deferred.read.id, deferred.read.group);
            self.read(deferred.read, Turn::Resumed, done)?;
            if deferred.is_closed {
                self.close_wait(read, group);
            }
        }
        Ok(())
    }

    /// One step of a long read.
    pub(super) fn step_read(&mut self) -> Result<(), Stop> {
        let has_room = |peer, is_large| self.admission.has_room_for(peer, is_large);
        let Some(Finished { read, peer, result, expiring }) = self.reader.step(has_room) else {
            return Ok(());
        };
        match (result, expiring) {
            (Ok(Answer::Page(page)), Some((group, partition))) => {
                match self.groups.get(&group).and_then(|group| group.state.as_ref()) {
                    Some(state) => {
                        let expiries = StoredExpiries::of_page(state, &partition, &page);
                        self.respond(read, peer, Answer::Page(page), expiries);
                    }
                    // The snapshot has outlived its replica, and so the expiries of its keys.
                    None => self.answers.push(StoreDone::Cancelled { read }),
                }
            }
            (Ok(answer), _) => self.respond(read, peer, answer, None),
            (Err(error), _) => self.fail_read(read, error.into())?,
        }
        Ok(())
    }

    /// A read changes no state, so damage fails only the read.
    fn fail_read(&mut self, read: ReadId, stop: Stop) -> Result<(), Stop> {
        let problem = tolerate(stop)?.cause().into();
        self.answers.push(StoreDone::ReadFailed { read, problem });
        Ok(())
    }

    /// Resumes the reads that wait for a group's latest changes. `as_whole` is set if a snapshot
    /// replaced the state.
    pub(super) fn wake_reads(
        &mut self,
        group: GroupId,
        as_whole: bool,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        self.follow_topics(group, as_whole, done)?;
        self.wake_watches(group, as_whole, done)?;
        let state = state_of(&mut self.groups, group);
        match self.waits.get_mut(&group) {
            None => drop(state.semaphores.take_news()),
            Some(waits) if as_whole => waits.notify_all(state, &mut self.answers),
            Some(waits) => waits.notify(state, &mut self.answers),
        }
        if !self.locked.is_empty() {
            for read in self.locked.take_free(state_of(&mut self.groups, group)) {
                self.read_unlocked(read, Turn::New, done)?;
            }
            for read in self.locked.take_expired(state_of(&mut self.groups, group)) {
                self.read(read, Turn::New, done)?;
            }
        }
        Ok(())
    }

    fn wake_watches(
        &mut self,
        group: GroupId,
        as_whole: bool,
        done: &mut Vec<StoreDone>,
    ) -> Result<(), Stop> {
        let woken = match self.watches.get_mut(&group) {
            None => Vec::new(),
            Some(watches) if as_whole => core::mem::take(watches).into_waiting(),
            Some(watches) => watches.on_applied(state_of(&mut self.groups, group), &self.memory),
        };
        for read in woken {
            self.admit(read, Turn::New, done)?;
        }
        self.bound_backlogs(group);
        self.bound_history(group);
        Ok(())
    }

    /// Bounds the history between two entries of one task. The watches are woken after the task.
    pub(super) fn trim_history_early(&mut self, group: GroupId) {
        if let Some(watches) = self.watches.get_mut(&group) {
            watches.fill_backlogs(state_of(&mut self.groups, group), &self.memory);
        }
        self.bound_backlogs(group);
        self.bound_history(group);
    }

    /// Keeps the backlogs (the changes that watches have yet to fetch) of all groups within
    /// `watch_bytes`. Call it whenever the backlogs of `group` may have grown.
    fn bound_backlogs(&mut self, group: GroupId) {
        match self.watches.get(&group) {
            Some(watches) if watches.is_empty() => return drop(self.watches.remove(&group)),
            Some(watches) if watches.bytes() > 0 => {}
            Some(_) | None => return,
        }
        loop {
            let bytes: usize = self.watches.values().map(Watches::bytes).sum();
            if bytes <= self.memory.watch_bytes {
                return;
            }
            // No watch may ever follow a scan, so its changes go first.
            let priority = |watches: &&mut Watches| {
                (watches.bytes() > 0 && watches.has_scans(), watches.bytes())
            };
            let Some(largest) = self.watches.values_mut().max_by_key(priority) else { return };
            if !largest.release_oldest() {
                largest.shed(bytes - self.memory.watch_bytes);
            }
        }
    }

    /// Trims a group's history. The newest revision is kept even if it exceeds the size limit, so
    /// that a watch can start just before it. This exception is limited to the last `OVERSIZED_MAX`
    /// groups that applied an oversized revision.
    fn bound_history(&mut self, group: GroupId) {
        let state = state_of(&mut self.groups, group);
        state.history.forget(&self.memory, state.meta.stamp, Some(state.meta.revision));
        if !state.history.is_oversized(&self.memory) {
            return;
        }
        self.oversized.retain(|&other| other != group);
        self.oversized.push_back(group);
        if self.caps.is_exceeded(Cap::OversizedHistories, self.oversized.len(), OVERSIZED_MAX)
            && let Some(oldest) = self.oversized.pop_front()
            && let Some(state) = self.groups.get_mut(&oldest).and_then(|slot| slot.state.as_mut())
        {
            state.history.forget(&self.memory, state.meta.stamp, None);
        }
    }

    /// Ends a long poll that has timed out.
    pub(super) fn close_wait(&mut self, read: ReadId, group: GroupId) {
        if self.waits.get_mut(&group).is_some_and(|waits| waits.postpone_close(read)) {
            return self.request_heartbeat(group);
        }
        let state = self.groups.get(&group).and_then(|group| group.state.as_ref());
        let answer = self.watches.get_mut(&group).and_then(|watches| watches.close(read));
        match answer.or_else(|| self.waits.get_mut(&group)?.close(read, state)) {
            Some(answer) => self.answers.push(StoreDone::Read { read, answer, expiries: None }),
            None => self.admission.close(read),
        }
    }

    pub(super) fn cancel_read(&mut self, read: ReadId, group: GroupId) {
        if self.admission.cancel(read) || self.reader.cancel(read) {
            self.watches.entry(group).and_modify(|watches| watches.finish(read, None));
            self.answers.push(StoreDone::Cancelled { read });
        }
    }

    /// Ends the reads of a dropped or damaged group. Long reads continue on their own snapshots.
    pub(super) fn end_reads(&mut self, group: GroupId) {
        self.locked.remove_group(group);
        self.pins.remove(&group);
        self.reader.pinned.follow(group, None);
        // Otherwise `close_wait` would postpone the polls of a wave, and never answer them.
        self.waits.entry(group).and_modify(|waits| waits.end_waves());
        let watching = self.watches.get(&group).map(Watches::waiting).unwrap_or_default();
        let waiting = self.waits.get(&group).map(|waits| waits.reads()).unwrap_or_default();
        for read in watching.into_iter().chain(waiting) {
            self.close_wait(read, group);
        }
        self.watches.remove(&group);
        self.waits.remove(&group);
        let deferred = self.admission.cancel_group(group);
        self.answers.extend(deferred.into_iter().map(|read| StoreDone::Cancelled { read }));
    }
}

/// The expiries of the values in a response, if its query requests them.
fn expiries_of_get(state: &State, query: &Query, answer: &Answer) -> Option<Box<StoredExpiries>> {
    let (Query::Key { partition, query }, Answer::Key(answer)) = (query, answer) else {
        return None;
    };
    let (KeyQuery::Expiring { keys, .. }, KeyAnswer::Values(values)) = (&**query, &**answer) else {
        return None;
    };
    Some(StoredExpiries::of_values(state, (partition, keys), values))
}

/// The maximum number of groups whose history may exceed `history_bytes` because of its newest
/// revision.
const OVERSIZED_MAX: usize = 4;

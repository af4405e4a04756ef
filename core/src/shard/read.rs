//! Executes queries, and keeps the snapshots of open scans.
//!
//! One step of a read examines a bounded number of keys and tombstones. A read that needs more
//! becomes a [`Job`] on a snapshot of its range, and jobs take turns, one step at a time.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::ops::Bound;
use core::ops::ControlFlow::{self, Break, Continue};

use bytes::Bytes;

use super::admission::{Peer, Read};
use super::backup::Pinned;
use super::command::{Answer, Page, PartitionInfo, Query, Scan};
use super::key;
use super::lru::{Lru, Priority};
use super::partition::damaged;
use super::pending::Pending;
use super::semaphore::command::{SemaphoreAnswer, SemaphoreQuery};
use super::state::State;
use super::transaction::{Span, is_name};
use super::transfer::Filling;
use super::{kv, semaphore, topic};
use crate::bounded::FULL_PAGE_KEYS;
use crate::caps::{Cap, Caps};
use crate::config::Limits;
use crate::ids::{CursorId, GroupId, ReadId, Revision, len_u64, len_usize};
use crate::outstanding::Outstanding;
use crate::store::{Store, StoreError, View};

/// Answers queries and keeps the snapshots of open scans.
pub(super) struct Reader<S: Store> {
    cursors: Lru<CursorId, Cursor<S::Snapshot>>,
    pub(super) pinned: Pinned<S::Snapshot>,
    page_keys: u32,
    page_bytes: usize,
    /// The maximum number of keys, and of tombstones, that one step examines.
    pub(super) step_keys: usize,
    jobs: VecDeque<(ReadId, Peer, Job<S::Snapshot>)>,
    pub(super) caps: Caps,
}

/// The result of starting a read.
pub(super) enum Progress {
    Done(Answer),
    /// The read needs further steps, and [`Reader::step`] will answer it.
    Unfinished,
    /// The read was refused, because too many long reads are in progress.
    Refused,
}

impl Progress {
    /// Whether a scan goes on, in further steps or pages.
    pub(super) fn has_further_steps(&self) -> bool {
        matches!(self, Self::Unfinished | Self::Done(Answer::Page(Page { more: true, .. })))
    }
}

/// A read that needs further steps.
enum Job<V> {
    Count {
        snapshot: V,
        rest: Range,
        info: PartitionInfo,
    },
    /// A scan page that is still empty, because its steps so far have found only tombstones.
    Page {
        id: CursorId,
        cursor: Cursor<V>,
        limit: u32,
    },
    Backup {
        of: (GroupId, u64),
        pairs: Filling,
    },
}

/// The state of an open scan between two pages.
struct Cursor<V> {
    group: GroupId,
    snapshot: V,
    rest: Range,
    revision: Revision,
    /// The number of the next page.
    page: u32,
    /// The partition, if the range had expiring keys when the scan began.
    expiring: Option<Bytes>,
}

/// A long read that has ended.
pub(super) struct Finished {
    pub(super) read: ReadId,
    pub(super) peer: Peer,
    pub(super) result: Result<Answer, StoreError>,
    /// The group and the partition, if the response is a page that needs expiries.
    pub(super) expiring: Option<(GroupId, Bytes)>,
}

/// The remaining range of a scan.
struct Range {
    from: Vec<u8>,
    to: Vec<u8>,
    reverse: bool,
    /// The length of the prefix before the user's key.
    strip: usize,
}

impl<S: Store> Reader<S> {
    pub(super) fn new(limits: &Limits) -> Self {
        Self {
            cursors: Lru::new(limits.cursors),
            pinned: Pinned::new(limits.chunk_bytes),
            page_keys: u32::try_from(limits.scan_keys).unwrap_or(u32::MAX),
            page_bytes: limits.scan_bytes,
            step_keys: limits.scan_keys.div_ceil(4),
            jobs: VecDeque::new(),
            caps: Caps::default(),
        }
    }

    /// Answers a query. Only reads of single keys see `pending` writes. For any other query, the
    /// group must have no pending writes.
    pub(super) fn answer(
        &mut self,
        state: &State,
        store: &S,
        pending: &mut Pending,
        read: &Read,
    ) -> Result<Progress, StoreError> {
        let step = match &read.query {
            Query::Get { partition, key } => {
                Break(Answer::Value(stored_value(state, store, pending, partition, key)?))
            }
            Query::Scan(scan) => self.scan(state, store, scan)?,
            Query::ScanNext { cursor, page, revision, limit } => {
                self.scan_next(state, *cursor, (*page, *revision), *limit)?
            }
            Query::ScanClose { cursor } => {
                self.close(*cursor);
                Break(Answer::Page(Page { revision: state.meta.revision, ..Page::default() }))
            }
            Query::Info { partition } => self.info(state, store, partition)?,
            Query::Watch(_) => unreachable!("the worker answers watches from their backlogs"),
            Query::Topic { topic, query } => {
                let page = (self.page_keys, self.page_bytes);
                Break(Answer::Topic(topic::answer(state, store, (topic, query), page)?.into()))
            }
            Query::Backup { id, after } => match self.pinned.begin((read.group, *id), after) {
                Some(pairs) => self.advance(Job::Backup { of: (read.group, *id), pairs })?,
                None => Break(Answer::NoCursor),
            },
            Query::Key { partition, query } => {
                let asked = (&partition[..], &**query, read.wall_ms);
                let answer = kv::answer(state, store, pending, asked, self.step_keys)?;
                Break(Answer::Key(Box::new(answer)))
            }
            Query::Transactions => {
                let open = state.transactions.show(state.meta.group, state.meta.stamp);
                Break(Answer::Transactions(Box::new(open)))
            }
            Query::Semaphore(query) => {
                Break(Answer::Semaphore(Box::new(about_semaphore(state, store, pending, query)?)))
            }
        };
        // Only the first page of a scan can be retried, so the job for a later page is never
        // refused. The limit on cursors bounds the number of such jobs.
        let may_refuse = !matches!(read.query, Query::ScanNext { .. });
        Ok(match step {
            Break(answer) => Progress::Done(answer),
            Continue(_)
                if may_refuse
                    && self.caps.is_reached(Cap::LongReads, self.jobs.len(), JOBS_MAX) =>
            {
                Progress::Refused
            }
            Continue(job) => {
                self.jobs.push_back((read.id, read.peer, job));
                Progress::Unfinished
            }
        })
    }

    /// The partition, if the query is for a page of a range that had expiring keys at its snapshot.
    pub(super) fn expiring(&mut self, state: &State, query: &Query) -> Option<Bytes> {
        if let Query::Scan(scan) = query {
            expiring_partition(state, scan)
        } else if let Query::ScanNext { cursor, .. } = query {
            self.cursors.get_mut(*cursor)?.expiring.clone()
        } else {
            None
        }
    }

    /// Returns the index of the next job whose peer has room for another unsent response. The flag
    /// passed to `has_room` says whether the response may be large.
    pub(super) fn next_job(&self, has_room: impl Fn(Peer, bool) -> bool) -> Option<usize> {
        self.jobs
            .iter()
            .position(|(_, peer, job)| has_room(*peer, !matches!(job, Job::Count { .. })))
    }

    /// Runs one step of the job that [`Reader::next_job`] selects. Returns the response if the job
    /// has finished.
    pub(super) fn step(&mut self, has_room: impl Fn(Peer, bool) -> bool) -> Option<Finished> {
        let (read, peer, job) = self.jobs.remove(self.next_job(has_room)?)?;
        let expiring = match &job {
            Job::Page { cursor, .. } => cursor.expiring.clone().map(|name| (cursor.group, name)),
            Job::Count { .. } | Job::Backup { .. } => None,
        };
        let result = match self.advance(job) {
            Ok(Continue(job)) => {
                self.jobs.push_back((read, peer, job));
                return None;
            }
            Ok(Break(answer)) => Ok(answer),
            Err(error) => Err(error),
        };
        Some(Finished { read, peer, result, expiring })
    }

    /// Cancels a job. Returns whether the read had a job.
    pub(super) fn cancel(&mut self, read: ReadId) -> bool {
        let place = self.jobs.iter().position(|&(of, ..)| of == read);
        place.and_then(|place| self.jobs.remove(place)).is_some()
    }

    fn advance(&mut self, job: Job<S::Snapshot>) -> Step<S::Snapshot> {
        Ok(match job {
            Job::Count { snapshot, rest, mut info } => {
                match self.count(&snapshot, rest, &mut info)? {
                    Some(rest) => Continue(Job::Count { snapshot, rest, info }),
                    None => Break(Answer::Info(info)),
                }
            }
            Job::Page { id, cursor, limit } => {
                let Cursor { group, snapshot, rest, revision, page, expiring } = cursor;
                let (items, rest) = self.page(&snapshot, rest, limit)?;
                let cursor =
                    rest.map(|rest| Cursor { group, snapshot, rest, revision, page, expiring });
                self.end_step(id, (items, revision), cursor, limit)
            }
            Job::Backup { of, mut pairs } => {
                match self.pinned.step(of, &mut pairs, self.step_keys)? {
                    Some(answer) => Break(answer),
                    None => Continue(Job::Backup { of, pairs }),
                }
            }
        })
    }

    pub(super) fn close(&mut self, cursor: CursorId) {
        self.cursors.remove(cursor);
    }

    fn scan(&mut self, state: &State, store: &S, scan: &Scan) -> Step<S::Snapshot> {
        let revision = state.meta.revision;
        let Some(partition) = key::data(&state.prefix, &scan.partition, &[]) else {
            return Ok(Break(Answer::Page(Page { revision, ..Page::default() })));
        };
        let bound = |key: &[u8]| [&partition[..], key].concat();
        let range = Range {
            from: bound(&scan.from),
            to: match &scan.to {
                Some(to) => bound(to),
                None => key::after(&partition),
            },
            reverse: scan.reverse,
            strip: partition.len(),
        };
        let (items, rest) = self.page(store, range, scan.limit)?;
        let cursor = rest.map(|rest| {
            // Nothing was written since the page was read, so the snapshot matches the page.
            let snapshot = store.snapshot_range(&rest.from, &rest.to);
            let expiring = expiring_partition(state, scan);
            Cursor { group: state.meta.group, snapshot, rest, revision, page: 0, expiring }
        });
        Ok(self.end_step(scan.cursor, (items, revision), cursor, scan.limit))
    }

    fn scan_next(
        &mut self,
        state: &State,
        id: CursorId,
        (number, shown): (u32, Revision),
        limit: u32,
    ) -> Step<S::Snapshot> {
        // The page number detects a duplicate query, which would otherwise skip a page.
        let is_match = |cursor: &Cursor<S::Snapshot>| {
            cursor.group == state.meta.group && cursor.page == number && cursor.revision == shown
        };
        let Some(cursor) = self.cursors.take_if(id, is_match) else {
            return Ok(Break(Answer::NoCursor));
        };
        self.advance(Job::Page { id, cursor, limit })
    }

    /// Returns a page, or continues the job if the page is empty and the range is not exhausted.
    fn end_step(
        &mut self,
        id: CursorId,
        (items, revision): (Vec<Item>, Revision),
        cursor: Option<Cursor<S::Snapshot>>,
        limit: u32,
    ) -> ControlFlow<Answer, Job<S::Snapshot>> {
        let more = cursor.is_some();
        match cursor {
            Some(cursor) if items.is_empty() => return Continue(Job::Page { id, cursor, limit }),
            Some(cursor) => {
                // A query does not say whether its scan will be continued. A caller asks for less
                // than a full page when that completes its limit, and then only closes the cursor.
                // A later page is more likely one of a caller that always asks for small ones.
                let is_filled = len_u64(items.len()) == u64::from(limit);
                let is_complete = cursor.page == 0 && limit < FULL_PAGE_KEYS && is_filled;
                let priority = if is_complete { Priority::Expendable } else { Priority::Normal };
                self.cursors.insert_as(id, Cursor { page: cursor.page + 1, ..cursor }, priority);
            }
            // An earlier copy of a scan's first query may have left a cursor. The node forgets the
            // scan after its last page, and would never close that cursor.
            None => self.close(id),
        }
        Break(Answer::Page(Page { items, more, revision }))
    }

    fn info(&self, state: &State, store: &S, partition: &[u8]) -> Step<S::Snapshot> {
        let mut info = PartitionInfo {
            keys: 0,
            bytes: 0,
            revision: state.meta.revision,
            applied: state.meta.index,
            applied_term: state.meta.term,
            group: state.meta.group,
            budget: None,
        };
        let Some(from) = key::data(&state.prefix, partition, &[]) else {
            return Ok(Break(Answer::Info(info)));
        };
        info.budget = state.endings.evictables.use_of(&key::name(partition, &[]));
        let range = Range { to: key::after(&from), strip: from.len(), from, reverse: false };
        Ok(match self.count(store, range, &mut info)? {
            Some(rest) => {
                let snapshot = store.snapshot_range(&rest.from, &rest.to);
                Continue(Job::Count { snapshot, rest, info })
            }
            None => Break(Answer::Info(info)),
        })
    }

    /// Runs one step of counting the keys in a range, and adds the counts to `info`. Returns the
    /// remaining range, if any.
    fn count(
        &self,
        view: &dyn View,
        range: Range,
        info: &mut PartitionInfo,
    ) -> Result<Option<Range>, StoreError> {
        let (mut keys, mut bytes, mut last) = (0, 0, None);
        let paused =
            view.scan_lengths(&range.from, &range.to, self.step_keys, &mut |full, len| {
                keys += 1;
                bytes += full.len() - range.strip + len.saturating_sub(key::REVISION);
                if keys >= self.step_keys
                    || self.caps.is_reached(Cap::CountBytes, bytes, STEP_BYTES)
                {
                    last = Some(full.to_vec());
                }
                last.is_none()
            })?;
        info.keys += len_u64(keys);
        info.bytes += len_u64(bytes);
        Ok(last.or(paused).map(|last| range.beyond(last)))
    }

    /// Reads one step of a page, and returns its keys and the remaining range, if any. It returns
    /// no keys only at the end of the range, or if the step found only tombstones.
    fn page(
        &self,
        view: &dyn View,
        mut range: Range,
        limit: u32,
    ) -> Result<(Vec<Item>, Option<Range>), StoreError> {
        // With a limit of 0 every page would be empty, and its job would never end.
        let limit = len_usize(limit.clamp(1, self.page_keys.max(1)).into());
        let mut items: Vec<Item> = Vec::new();
        let mut bytes = 0;
        let mut stopped_at = None;
        let mut problem = None;
        let Range { from, to, reverse, .. } = &range;
        let paused = view.scan_step(from, to, *reverse, self.step_keys, &mut |full, stored| {
            let Some((revision, value)) = key::split_value(stored) else {
                problem = Some(damaged(full));
                return false;
            };
            let key = &full[range.strip..];
            bytes += key.len() + value.len();
            // The first item may exceed `page_bytes`, or the scan could never pass a large value.
            if items.len() == limit || (bytes > self.page_bytes && !items.is_empty()) {
                stopped_at = Some(full.to_vec());
                return false;
            }
            let copy = Bytes::copy_from_slice;
            items.push((copy(key), copy(value), revision));
            true
        })?;
        if let Some(problem) = problem {
            return Err(problem);
        }
        if let Some(last) = paused {
            return Ok((items, Some(range.beyond(last))));
        }
        let rest = stopped_at.map(|mut key| {
            if range.reverse {
                key.push(0); // The end is exclusive, so use the key's successor.
                range.to = key;
            } else {
                range.from = key;
            }
            range
        });
        Ok((items, rest))
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("scans in the store", self.cursors.len());
        all.add("long reads", self.jobs.len());
    }
}

impl Range {
    /// The remaining range after the key `last`.
    fn beyond(self, last: Vec<u8>) -> Self {
        if self.reverse {
            Self { to: last, ..self }
        } else {
            Self { from: key::next(last), ..self }
        }
    }
}

/// The partition of a scan, if its range has expiring keys.
fn expiring_partition(state: &State, scan: &Scan) -> Option<Bytes> {
    if state.endings.is_empty() || !is_name(&scan.partition) {
        return None;
    }
    let Span { from, to } = Span::new(&scan.partition, &scan.from, scan.to.as_deref());
    let first = state.endings.within((Bound::Included(&from), Bound::Excluded(&to))).next();
    // A slice would keep the query's whole message in memory.
    first.map(|_| Bytes::copy_from_slice(&scan.partition))
}

/// Returns the length of a key's value, or 0 if the key is absent.
pub(super) fn value_len(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    partition: &[u8],
    key: &[u8],
) -> Result<usize, StoreError> {
    let Some(full) = key::data(&state.prefix, partition, key) else { return Ok(0) };
    Ok(pending.value_len(store, &full)?.saturating_sub(key::REVISION))
}

/// Returns the store key for a user's key, or `None` if the partition name is invalid or the key is
/// hidden because it has expired.
pub(super) fn visible_key(state: &State, partition: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let full = key::data(&state.prefix, partition, key)?;
    let is_hidden =
        state.is_expiring() && state.hides_expired() && state.is_expired(&full[key::PREFIX + 1..]);
    (!is_hidden).then_some(full)
}

/// Returns a key's value and revision.
pub(super) fn stored_value(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    partition: &[u8],
    key: &[u8],
) -> Result<Option<(Bytes, Revision)>, StoreError> {
    let Some(full) = visible_key(state, partition, key) else { return Ok(None) };
    let Some(stored) = pending.get(store, &full)? else { return Ok(None) };
    let (revision, _) = key::split_value(&stored).ok_or_else(|| damaged(&full))?;
    Ok(Some((stored.slice(key::REVISION..), revision)))
}

fn about_semaphore(
    state: &State,
    store: &dyn View,
    pending: &mut Pending,
    query: &SemaphoreQuery,
) -> Result<SemaphoreAnswer, StoreError> {
    let now = state.meta.stamp;
    Ok(match query {
        SemaphoreQuery::Await { token } => state.semaphores.awaited(*token),
        SemaphoreQuery::Read { name } => {
            let is_name = (1..=key::NAME_MAX).contains(&name.len());
            let permits = match is_name {
                true => semaphore::permits(&state.prefix, store, pending, name)?,
                false => None,
            };
            SemaphoreAnswer::Info(state.semaphores.info(name, permits, now))
        }
        SemaphoreQuery::Leader { name, known: _ } => {
            SemaphoreAnswer::Leader(state.semaphores.leader(name, now))
        }
        SemaphoreQuery::Busiest => SemaphoreAnswer::Busiest(state.semaphores.busiest()),
        SemaphoreQuery::InUse { from } => {
            SemaphoreAnswer::InUse(state.semaphores.in_use(from, now))
        }
    })
}

type Item = (Bytes, Bytes, Revision);
/// The response to a read, or the job that continues it.
type Step<V> = Result<ControlFlow<Answer, Job<V>>, StoreError>;

/// The maximum number of bytes that one step of a count covers, since a store may have to read the
/// values.
const STEP_BYTES: usize = 4 << 20;
/// The maximum number of long reads in progress. Each holds a snapshot.
const JOBS_MAX: usize = 256;

//! Answers queries about topics and procs, and decides when a query must wait.

use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;

use super::blocks::Blocks;
use super::claims::granted;
use super::command::TopicError;
use super::dedupe::was_cancelled;
use super::id::{LogId, Position};
use super::job::{self, Queue};
use super::ops::{claims_lock, end_lock, name_lock, proc_lock};
use super::proc::Proc;
use super::proc_key::ProcKey;
use super::query::{
    Idle, LISTED_MAX, Offer, ProcInfo, ProcStatus, RecordPage, ScheduleInfo, TopicAnswer,
    TopicInfo, TopicQuery, TopicStatus,
};
use super::{Head, Topics};
use crate::caps::Cap;
use crate::ids::{len_u64, len_usize};
use crate::shard::key;
use crate::shard::pending::Pending;
use crate::shard::state::State;
use crate::store::{StoreError, View};

/// The maximum number of records, and of bytes, in one response.
type PageLimits = (u64, usize);

/// Answers a query with up to `logs_max` records and about `bytes_max` bytes. The group must have
/// no pending writes.
pub(in crate::shard) fn answer(
    state: &State,
    view: &dyn View,
    (topic, query): (&Bytes, &TopicQuery),
    (logs_max, bytes_max): (u32, usize),
) -> Result<TopicAnswer, StoreError> {
    let (topics, head) = (&state.topics, state.find_head(view, &mut Pending::default(), topic)?);
    let mut blocks =
        Blocks { prefix: &state.prefix, topic, view, pending: &mut Pending::default() };
    let most = |limit: u32| (u64::from(limit.min(logs_max).max(1)), bytes_max);
    let records = |(page, rest): (RecordPage, Range<u64>)| TopicAnswer::Records {
        page,
        rest,
        generation: head.extras.generation,
    };

    Ok(match *query {
        TopicQuery::Range { .. }
        | TopicQuery::Tail { .. }
        | TopicQuery::Next { .. }
        | TopicQuery::Topics
        | TopicQuery::Procs { .. }
        | TopicQuery::Claims { .. } => TopicAnswer::Refused(TopicError::WrongKind),
        TopicQuery::Page { .. } | TopicQuery::Info if !head.exists() => {
            TopicAnswer::Refused(TopicError::NoTopic)
        }
        TopicQuery::Describe if !head.is_listed() => TopicAnswer::Refused(TopicError::NoTopic),
        TopicQuery::Follow { generation: Some(seen), .. } if seen != head.extras.generation => {
            TopicAnswer::Refused(TopicError::Deleted)
        }
        TopicQuery::Page { from, to, reverse, limit } => {
            let mut seek = |bound, is_end, otherwise| match bound {
                Bound::Included(position) => blocks.seek(head.kept(), position, is_end),
                Bound::Excluded(position) => blocks.seek(head.kept(), position, !is_end),
                Bound::Unbounded => Ok(otherwise),
            };
            let seqs = seek(from, false, head.first)?..seek(to, true, head.next)?;
            records(page(&mut blocks, seqs, reverse, most(limit))?)
        }
        TopicQuery::Follow { from, limit, .. } => {
            records(page(&mut blocks, from.max(head.first)..head.next, false, most(limit))?)
        }
        TopicQuery::Info => TopicAnswer::Topic(head.info(topic)),
        TopicQuery::Schedule => TopicAnswer::Schedule(ScheduleInfo {
            records: head.extras.scheduled,
            next_due_ms: head.extras.first_scheduled.map(|first| first.due_ms),
        }),
        TopicQuery::Describe => TopicAnswer::Described(Vec::from([head.status(topic)])),
        TopicQuery::DescribeAll => {
            let later = topics.heads.range::<Bytes, _>((Bound::Excluded(topic), Bound::Unbounded));
            let listed = later.filter(|(_, head)| head.is_listed());
            let listed = state.caps.take(Cap::ListedTopics, listed, LISTED_MAX);
            TopicAnswer::Described(listed.map(|(topic, head)| head.status(topic)).collect())
        }
        TopicQuery::WasCancelled { ref key } => {
            TopicAnswer::WasCancelled(was_cancelled(state, view, topic, key)?)
        }
        TopicQuery::WorstProcs { limit } => {
            let (worst, disabled, behind) =
                topics.worst_procs(len_usize(limit.into()).min(LISTED_MAX / 2));
            let procs = worst.into_iter().map(|(key, proc)| status(state, view, key, proc));
            TopicAnswer::Worst { procs: procs.collect::<Result<_, _>>()?, disabled, behind }
        }
        TopicQuery::Job { ref name, ref query } => {
            job::answer(state, view, (topic, name), query, bytes_max)?
        }
        TopicQuery::Find => topics.find(topic),
        TopicQuery::InspectAll { ref after } => {
            let procs = topics.procs_after(topic, after);
            let all = procs.map(|(proc_key, proc)| status(state, view, proc_key, proc));
            TopicAnswer::Statuses(all.collect::<Result<_, _>>()?)
        }
        TopicQuery::Poll { count, .. } => answer_proc(state, &mut blocks, query, most(count))?,
        TopicQuery::Proc { .. }
        | TopicQuery::Inspect { .. }
        | TopicQuery::LastAttempt { .. }
        | TopicQuery::Granted { .. }
        | TopicQuery::Diagnose { .. } => answer_proc(state, &mut blocks, query, most(u32::MAX))?,
    })
}

/// Answers a query about one proc.
fn answer_proc(
    state: &State,
    blocks: &mut Blocks<'_>,
    query: &TopicQuery,
    limits: PageLimits,
) -> Result<TopicAnswer, StoreError> {
    let (topics, end) = (&state.topics, state.topics.head(blocks.topic).next);
    let Some((proc_key, proc)) = topics.asked_proc(blocks.topic, query) else {
        return Ok(TopicAnswer::Refused(TopicError::NoProc));
    };
    if let TopicQuery::Granted { first, claims, .. } = *query {
        let (claims, next) =
            topics.read_claims(blocks, (proc_key, proc), (first, claims), limits)?;
        return match topics.jobs.queue(proc_key) {
            Some(queue) => {
                job::granted(state, blocks.view, (proc_key, proc, queue), (claims, next))
            }
            None => Ok(granted(proc, claims, next)),
        };
    }
    if let TopicQuery::LastAttempt { id, .. } = *query {
        return topics.read_last_attempt(blocks, (proc_key, proc), id);
    }
    let idle = topics.idle(proc_key, proc, end, state.meta.stamp);
    Ok(match (query, idle) {
        (TopicQuery::Proc { .. }, _) => TopicAnswer::Proc(topics.info(proc_key, proc)),
        (TopicQuery::Inspect { .. }, _) => {
            TopicAnswer::Status(status(state, blocks.view, proc_key, proc)?)
        }
        (TopicQuery::Diagnose { .. }, _) => {
            TopicAnswer::Diagnosis(status(state, blocks.view, proc_key, proc)?, proc.last_failure())
        }
        _ if proc.is_shared() => TopicAnswer::Shared(idle),
        (_, Some(idle)) => TopicAnswer::Idle(idle),
        (_, None) => offer(blocks, proc, end, limits)?,
    })
}

/// Returns the names of the locks that a query must wait for. The holder of such a lock may have
/// committed a change that the response must include.
pub(in crate::shard) fn locks_of(state: &State, topic: &[u8], query: &TopicQuery) -> Vec<Vec<u8>> {
    let (topics, end) = (&state.topics, state.topics.head(topic).next);
    let proc = topics.asked_proc(topic, query);
    let has_jobs = |proc_key| topics.jobs.queue(proc_key).map_or(0, Queue::backlog) > 0;
    let has_logs = proc.is_some_and(|(proc_key, proc)| proc.next < end || has_jobs(proc_key));
    let shared = proc.filter(|(_, proc)| proc.is_shared());
    match query {
        TopicQuery::Job { query, .. } if query.is_of_shard() => Vec::new(),
        TopicQuery::Range { .. }
        | TopicQuery::Tail { .. }
        | TopicQuery::Follow { .. }
        | TopicQuery::Next { .. }
        | TopicQuery::Poll { known: Some(_), .. }
        | TopicQuery::Proc { waits: true, .. }
        | TopicQuery::Topics
        | TopicQuery::Procs { .. }
        | TopicQuery::InspectAll { .. }
        | TopicQuery::Claims { .. }
        | TopicQuery::LastAttempt { .. }
        | TopicQuery::Granted { .. }
        | TopicQuery::DescribeAll
        | TopicQuery::WorstProcs { .. }
        | TopicQuery::WasCancelled { .. } => Vec::new(),
        TopicQuery::Page { to: Bound::Included(Position::Seq(last)), .. } if *last < end => {
            Vec::new()
        }
        TopicQuery::Page { .. }
        | TopicQuery::Info
        | TopicQuery::Describe
        | TopicQuery::Schedule => Vec::from([end_lock(topic)]),
        // A poll waits for an ack in a prepared transaction only if that ack would let the proc
        // hand out more records. It always waits for a prepared `Destroy`, which would block the
        // `Take` that follows the poll.
        TopicQuery::Poll { name, .. } if let Some((proc_key, proc)) = shared => {
            let claims = claims_lock(topic, name);
            match topics.shared_idle(proc_key, proc, end, state.meta.stamp) {
                _ if state.transactions.locks.writer(&claims).is_some() => Vec::from([claims]),
                None => Vec::new(),
                Some(_) if has_logs || topics.room(proc_key, proc) == 0 => {
                    let adds = topics.jobs.queue(proc_key).map(|_| end_lock(topic));
                    [claims, proc_lock(topic, name)].into_iter().chain(adds).collect()
                }
                Some(_) => Vec::from([end_lock(topic)]),
            }
        }
        TopicQuery::Poll { name, .. } if has_logs => Vec::from([proc_lock(topic, name)]),
        TopicQuery::Poll { name, .. }
        | TopicQuery::Proc { name, .. }
        | TopicQuery::Inspect { name }
        | TopicQuery::Job { name, .. }
        | TopicQuery::Diagnose { name } => {
            Vec::from([proc_lock(topic, name), end_lock(topic), claims_lock(topic, name)])
        }
        TopicQuery::Find => Vec::from([name_lock(topic)]),
    }
}

impl Topics {
    /// Whether a long poll has nothing to report at `now`, by the shard's replicated clock.
    pub(in crate::shard) fn must_wait(
        &self,
        (topic, head): (&[u8], &Head),
        query: &TopicQuery,
        now: u64,
    ) -> bool {
        let end = head.next;
        match (query, self.asked_proc(topic, query)) {
            (TopicQuery::Follow { from, generation, .. }, _) => {
                *from >= end && *generation == Some(head.extras.generation)
            }
            (TopicQuery::Poll { known, .. }, Some((proc_key, proc))) => {
                known.is_some() && self.idle(proc_key, proc, end, now) == *known
            }
            (TopicQuery::Proc { waits: true, .. }, Some((proc_key, proc))) => {
                !self.info(proc_key, proc).is_done()
            }
            _ => false,
        }
    }

    /// Returns why a proc has no records to deliver, or `None` if it has records.
    fn idle(&self, proc_key: &ProcKey, proc: &Proc, end: u64, now: u64) -> Option<Idle> {
        if proc.is_shared() { self.shared_idle(proc_key, proc, end, now) } else { proc.idle(end) }
    }

    fn find(&self, name: &[u8]) -> TopicAnswer {
        let topic = self.names.get(name).cloned();
        topic.map_or(TopicAnswer::Refused(TopicError::NoProc), TopicAnswer::Found)
    }

    pub(super) fn is_paused(&self, proc_key: &ProcKey) -> bool {
        self.jobs.queue(proc_key).is_some_and(|queue| queue.is_paused)
    }

    /// Looks up the queried proc. The names come from a peer and may have any length.
    pub(super) fn asked_proc(&self, topic: &[u8], query: &TopicQuery) -> Option<(&ProcKey, &Proc)> {
        self.heads.get(topic)?;
        self.procs.get_key_value(&ProcKey::new(topic, query.proc()))
    }

    /// Iterates over one page of the shard's procs.
    fn procs_after(&self, topic: &[u8], name: &[u8]) -> impl Iterator<Item = (&ProcKey, &Proc)> {
        let after = (topic.len() <= key::NAME_MAX).then(|| ProcKey::new(topic, name));
        let later = after.map(|after| self.procs.range((Bound::Excluded(after), Bound::Unbounded)));
        self.caps.take(Cap::ListedTopics, later.into_iter().flatten(), LISTED_MAX)
    }

    fn info(&self, proc_key: &ProcKey, proc: &Proc) -> ProcInfo {
        let (topic, name) = proc_key.to_names();
        let next = self.oldest(proc_key, proc);
        let lag = self.lag(proc_key, proc, self.head(&topic).next);
        proc.info(topic, name, next, lag)
    }
}

impl Head {
    fn is_listed(&self) -> bool {
        self.exists() || self.extras.scheduled > 0
    }

    fn status(&self, topic: &Bytes) -> TopicStatus {
        let info = self.info(topic);
        TopicStatus {
            info: if self.exists() { info } else { TopicInfo { last: LogId::default(), ..info } },
            scheduled: self.extras.scheduled,
            removes_only_finished: self.extras.jobs.removes_only_finished,
        }
    }

    fn info(&self, topic: &Bytes) -> TopicInfo {
        TopicInfo {
            topic: topic.clone(),
            length: self.next - self.first,
            bytes: self.bytes - self.removed_bytes,
            last: LogId { ms: self.ms, seq: self.next.saturating_sub(1) },
            retention: self.retention,
        }
    }
}

fn status(
    state: &State,
    view: &dyn View,
    proc_key: &ProcKey,
    proc: &Proc,
) -> Result<ProcStatus, StoreError> {
    let info = state.topics.info(proc_key, proc);
    let load = state.topics.deliveries.load(proc_key);
    let (topic, pending) = (&info.topic, &mut Pending::default());
    let oldest = match state.topics.head(topic).kept().contains(&info.next)
        && !state.topics.is_paused(proc_key)
    {
        true => Some(Blocks { prefix: &state.prefix, topic, view, pending }.mark(info.next)?.id),
        false => None,
    };
    Ok(ProcStatus {
        is_shared: proc.is_shared(),
        max_pending: proc.is_shared().then(|| proc.max_pending()),
        backoff: proc.backoff(),
        pending: load.pending + u64::from(proc.claimed()),
        retries: load.retrying,
        oldest,
        info,
    })
}

/// Reads one page of a range of `seq`s. Also returns the rest of the range.
fn page(
    blocks: &mut Blocks<'_>,
    Range { start, end }: Range<u64>,
    reverse: bool,
    (logs_max, bytes_max): PageLimits,
) -> Result<(RecordPage, Range<u64>), StoreError> {
    let count = end.saturating_sub(start).min(logs_max);
    let requested = if reverse { end - count..end } else { start..start + count };
    let page = blocks.read(requested, reverse, bytes_max)?;
    let count = len_u64(page.logs.len());
    Ok((page, if reverse { start..end - count } else { start + count..end }))
}

/// Reads the next records of a *serial* proc (one that hands out one batch at a time). The proc
/// must not be idle.
fn offer(
    blocks: &mut Blocks<'_>,
    proc: &Proc,
    end: u64,
    (logs_max, bytes_max): PageLimits,
) -> Result<TopicAnswer, StoreError> {
    let count = if proc.is_suspect() { 1 } else { logs_max };
    let RecordPage { logs, headers } =
        blocks.read(proc.next..end.min(proc.next + count), false, bytes_max)?;
    let offer = Offer {
        id: proc.next_claim(),
        logs,
        reclaims: proc.reclaims,
        timeout: proc.rules.reclaim_timeout,
        dead_letter: proc.dead_letter().cloned(),
    };
    Ok(TopicAnswer::Offered { offer, headers, has_backoff: proc.backoff().max > 0 })
}

//! Answers queries about topics and procs, and decides when they must wait.

use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;

use super::blocks::Blocks;
use super::command::TopicError;
use super::id::{LogId, Position};
use super::ops::{end_lock, name_lock, proc_lock};
use super::proc::Proc;
use super::query::{LISTED_MAX, Offer, ProcInfo, TopicAnswer, TopicInfo, TopicQuery};
use super::{Head, Topics};
use crate::ids::len_u64;
use crate::shard::key;
use crate::shard::pending::Pending;
use crate::shard::state::State;
use crate::store::{StoreError, View};

/// Answers a query with up to `logs_max` records and about `bytes_max` bytes. The group must have
/// no pending writes.
pub(in crate::shard) fn answer(
    state: &State,
    view: &impl View,
    (topic, query): (&Bytes, &TopicQuery),
    (logs_max, bytes_max): (u32, usize),
) -> Result<TopicAnswer, StoreError> {
    let topics = &state.topics;
    let (head, proc) = (topics.head(topic), topics.asked_proc(topic, query));
    let mut blocks =
        Blocks { prefix: &state.prefix, topic, view, pending: &mut Pending::default() };
    let most = |limit: u32| (u64::from(limit.min(logs_max).max(1)), bytes_max);
    let no_proc = TopicAnswer::Refused(TopicError::NoProc);
    Ok(match *query {
        TopicQuery::Range { .. } | TopicQuery::Info if head.next == 0 => {
            TopicAnswer::Refused(TopicError::NoTopic)
        }
        TopicQuery::Range { from, to, reverse, limit } => {
            let mut seek = |bound, is_end, otherwise| match bound {
                Bound::Included(position) => blocks.seek(head.kept(), position, is_end),
                Bound::Excluded(position) => blocks.seek(head.kept(), position, !is_end),
                Bound::Unbounded => Ok(otherwise),
            };
            let seqs = seek(from, false, head.first)?..seek(to, true, head.next)?;
            page(&mut blocks, seqs, reverse, most(limit))?
        }
        TopicQuery::Tail { from, limit } => {
            page(&mut blocks, from.max(head.first)..head.next, false, most(limit))?
        }
        TopicQuery::Info => TopicAnswer::Topic(head.info(topic)),
        TopicQuery::Next { count, .. } => match proc {
            Some(proc) => offer(&mut blocks, proc, head.next, most(count))?,
            None => no_proc,
        },
        TopicQuery::Proc { ref name, .. } => proc.map_or(no_proc, |proc| {
            TopicAnswer::Proc(proc.info(topic.clone(), name.clone(), head.next))
        }),
        TopicQuery::Find => topics.names.get(topic).cloned().map_or(no_proc, TopicAnswer::Found),
        TopicQuery::Topics => {
            let later = topics.heads.range::<Bytes, _>((Bound::Excluded(topic), Bound::Unbounded));
            let born = later.filter(|(_, head)| head.next > 0).take(LISTED_MAX);
            TopicAnswer::Topics(born.map(|(topic, head)| head.info(topic)).collect())
        }
        TopicQuery::Procs { ref after } => TopicAnswer::Procs(topics.procs_after(topic, after)),
    })
}

/// Returns the names of the locks that a query must wait for. The holder of such a lock may have
/// committed a change that the response must include.
pub(in crate::shard) fn locks_of(
    topics: &Topics,
    topic: &[u8],
    query: &TopicQuery,
) -> Vec<Vec<u8>> {
    let end = topics.head(topic).next;
    let has_logs = topics.asked_proc(topic, query).is_some_and(|proc| proc.next < end);
    match query {
        TopicQuery::Tail { .. }
        | TopicQuery::Next { known: Some(_), .. }
        | TopicQuery::Proc { waits: true, .. }
        | TopicQuery::Topics
        | TopicQuery::Procs { .. } => Vec::new(),
        TopicQuery::Range { to: Bound::Included(Position::Seq(last)), .. } if *last < end => {
            Vec::new()
        }
        TopicQuery::Range { .. } | TopicQuery::Info => Vec::from([end_lock(topic)]),
        TopicQuery::Next { name, .. } if has_logs => Vec::from([proc_lock(topic, name)]),
        TopicQuery::Next { name, .. } | TopicQuery::Proc { name, .. } => {
            Vec::from([proc_lock(topic, name), end_lock(topic)])
        }
        TopicQuery::Find => Vec::from([name_lock(topic)]),
    }
}

impl Topics {
    /// Whether a long poll has nothing to report yet.
    pub(in crate::shard) fn must_wait(&self, topic: &[u8], query: &TopicQuery) -> bool {
        let end = self.head(topic).next;
        match (query, self.asked_proc(topic, query)) {
            (TopicQuery::Tail { from, .. }, _) => *from >= end,
            (TopicQuery::Next { known: known @ Some(_), .. }, Some(proc)) => {
                proc.idle(end) == *known
            }
            (TopicQuery::Proc { waits: true, .. }, Some(proc)) => {
                !proc.info(Bytes::new(), Bytes::new(), end).is_done()
            }
            _ => false,
        }
    }

    /// Looks up the queried proc. The names come from a peer and may have any length.
    fn asked_proc(&self, topic: &[u8], query: &TopicQuery) -> Option<&Proc> {
        self.heads.get(topic).and_then(|_| self.proc(topic, query.proc()))
    }

    fn procs_after(&self, topic: &[u8], name: &[u8]) -> Vec<ProcInfo> {
        if topic.len() > key::NAME_MAX {
            return Vec::new();
        }
        let after = Bytes::from(key::name(topic, name));
        let later = self.procs.range((Bound::Excluded(after), Bound::Unbounded));
        let info = |(both, proc): (&Bytes, &Proc)| {
            let (topic, name) = key::split_name(both).expect("the names were checked");
            proc.info(both.slice_ref(topic), both.slice_ref(name), self.head(topic).next)
        };
        later.take(LISTED_MAX).map(info).collect()
    }
}

impl Head {
    fn info(&self, topic: &Bytes) -> TopicInfo {
        TopicInfo {
            topic: topic.clone(),
            length: self.next - self.first,
            bytes: self.bytes - self.removed_bytes,
            last: LogId { ms: self.ms, seq: self.next - 1 },
            retention: self.retention,
        }
    }
}

fn page(
    blocks: &mut Blocks<'_, impl View>,
    Range { start, end }: Range<u64>,
    reverse: bool,
    (logs_max, bytes_max): (u64, usize),
) -> Result<TopicAnswer, StoreError> {
    let count = end.saturating_sub(start).min(logs_max);
    let wanted = if reverse { end - count..end } else { start..start + count };
    let logs = blocks.read(wanted, reverse, bytes_max)?;
    let count = len_u64(logs.len());
    let rest = if reverse { start..end - count } else { start + count..end };
    Ok(TopicAnswer::Logs { logs, rest })
}

fn offer(
    blocks: &mut Blocks<'_, impl View>,
    proc: &Proc,
    end: u64,
    (logs_max, bytes_max): (u64, usize),
) -> Result<TopicAnswer, StoreError> {
    if let Some(idle) = proc.idle(end) {
        return Ok(TopicAnswer::Idle(idle));
    }
    let count = if proc.is_suspect() { 1 } else { logs_max };
    Ok(TopicAnswer::Offer(Offer {
        id: proc.next_claim(),
        logs: blocks.read(proc.next..end.min(proc.next + count), false, bytes_max)?,
        reclaims: proc.reclaims,
        timeout: proc.rules.reclaim_timeout,
        dead_letter: proc.dead_letter().cloned(),
    }))
}

//! Flow control for read responses, and deduplication of repeated queries.
//!
//! The store's worker limits the bytes of unsent responses to each peer (`shard/admission.rs`). To
//! learn that responses have left a connection's queue, the worker asks the node for a
//! confirmation. The node relays that request to the I/O layer, and passes the confirmation back to
//! the worker.
//!
//! A caller that gets no response within `timers.retry` normally repeats its query at the next
//! replica. A replica that has deferred the query, or is sending a large response, prevents this by
//! sending [`AskError::Pending`]. The caller then repeats the query at the same replica, and that
//! replica does not run the query again. The replica repeats `Pending` only while its store or the
//! connection makes progress, so callers move away from a stuck replica.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use super::pending::PendingRead;
use super::{Context, Reads};
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{ConnId, MemberId, ReadId};
use crate::io::Output;
use crate::ordered::{OrdMap, OrdSet};
use crate::outstanding::Outstanding;
use crate::shard::command::{Answer, BudgetedDescription, Description, WATCH_WAIT};
use crate::shard::expiries::StoredExpiries;
use crate::shard::is_large;
use crate::shard::kv::query::KeyAnswer;
use crate::shard::task::StoreTask;
use crate::shard::topic::job::query::JobAnswer;
use crate::shard::topic::query::TopicAnswer;
use crate::time::{Instant, nanos};
use crate::wire::message::{AskError, Message};

/// The large responses that may still be in the queue of a connection.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Responses {
    by_peer: OrdMap<MemberId, Outgoing>,
    /// When the store last made progress with deferred or long reads.
    progress: Option<Instant>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Outgoing {
    /// The connection on which `Input::Sent` is awaited, and the calls whose responses it will
    /// confirm as sent.
    awaited: Option<(ConnId, OrdSet<u64>)>,
    /// Calls that were answered after the confirmation in `awaited` was requested.
    later: OrdSet<u64>,
}

impl Reads {
    /// Sends the caller the result of a read that the store has completed.
    pub(in crate::node) fn on_done(
        &mut self,
        cx: &mut Context<'_>,
        id: ReadId,
        mut answer: Answer,
        expiries: Option<Box<StoredExpiries>>,
    ) {
        let now = cx.now;
        let Some(read) = self.pending.remove(id) else { return };
        let (caller, call) = (read.caller, read.call);
        if let Answer::Key(answer) = &mut answer
            && let Some(group) = cx.replicas.get(&read.group).filter(|group| group.raft.is_leader())
        {
            answer.advance(group.stamp_now(now));
        }
        if let Answer::Key(answer) = &mut answer
            && let KeyAnswer::EvictableTtl { .. } = **answer
            && !cx.peers.decodes(caller, format::REPORTS_BUDGETS)
        {
            answer.take_evictable();
        }
        if let Answer::Info(info) = &mut answer
            && let budget = info.budget.take()
            && let Some(raft) = cx.replicas.get(&read.group).map(|group| &group.raft)
        {
            let voters = raft.membership().all_voters().map(|voter| voter.member);
            let voters = OrdSet::from_iter(voters).into_iter().collect();
            let (info, leader) = (info.clone(), raft.leader().map(|leader| leader.member));
            let description = Description { info, leader, voters };
            answer = match budget.filter(|_| cx.peers.decodes(caller, format::REPORTS_BUDGETS)) {
                Some(budget) => {
                    let extensions = Extensions::default();
                    Answer::Budgeted(BudgetedDescription { description, budget, extensions }.into())
                }
                None => Answer::Described(Box::new(description)),
            };
        }
        if let Answer::Topic(answer) = &mut answer
            && let TopicAnswer::Job(answer) = &mut **answer
        {
            self.count_workers(cx, &read, answer);
            if !cx.peers.decodes(caller, format::MARKS_DELIVERIES) {
                answer.take_marks();
            }
        }
        self.cursors.on_page(now, &read, &answer, &cx.config.timers);
        if let Some(expiries) = expiries
            && !read.is_local
        {
            let led = cx.replicas.get(&read.group).filter(|group| group.raft.is_leader());
            let leading = led.map(|group| (group.raft.term(), group.stamp_now(now)));
            answer = expiries.join(answer, cx.wall_ms, leading);
        }
        if caller != cx.peers.me() && is_large(answer.size(), cx.config.limits.response_bytes) {
            self.responses.by_peer.entry(caller).or_default().later.insert(call);
            if !read.is_deferred {
                cx.respond(caller, call, Err(AskError::Pending));
            }
        }
        let response = if read.is_local {
            let age = read.known.map(|known| nanos(now.since(known)));
            Message::LocalAnswer { call, answer, age }
        } else {
            Message::Answer { call, result: Ok(answer) }
        };
        cx.peers.send(caller, response, cx.out);
    }

    pub(in crate::node) fn on_deferred(&mut self, cx: &mut Context<'_>, id: ReadId) {
        let now = cx.now;
        self.responses.progress = Some(now);
        let Some(read) = self.pending.get_mut(id) else { return };
        (read.is_locked, read.since, read.repeated) = (false, now, now);
        if !mem::replace(&mut read.is_deferred, true) {
            let (caller, call) = (read.caller, read.call);
            self.pending.note_running(id);
            cx.respond(caller, call, Err(AskError::Pending));
        }
    }

    /// Schedules the next step of the store's unfinished work, behind the tasks that have arrived
    /// meanwhile.
    pub(in crate::node) fn on_store_unfinished(&mut self, cx: &mut Context<'_>) {
        self.responses.progress = Some(cx.now);
        cx.out.push(Output::Store(StoreTask::Step));
    }

    /// Notifies the store once the queued responses to a peer have been sent.
    pub(in crate::node) fn await_sent(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        let Some(conn) = cx.peers.links().conn_of(peer) else {
            self.responses.by_peer.remove(&peer);
            return cx.out.push(Output::Store(StoreTask::Sent { peer }));
        };
        self.responses.progress = Some(cx.now);
        let outgoing = self.responses.by_peer.entry(peer).or_default();
        outgoing.awaited = Some((conn, mem::take(&mut outgoing.later)));
        cx.out.push(Output::AwaitSent { conn });
    }

    pub(in crate::node) fn on_sent(&mut self, cx: &mut Context<'_>, conn: ConnId) {
        let Some(peer) = cx.peers.links().member_of(conn) else { return };
        let awaited = self.responses.by_peer.get(&peer).and_then(Outgoing::awaited_conn);
        if awaited == Some(conn) {
            self.responses.progress = Some(cx.now);
            self.confirm_sent(cx, peer);
        }
    }

    fn confirm_sent(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        if let Some(Outgoing { later, .. }) = self.responses.by_peer.remove(&peer)
            && !later.is_empty()
        {
            self.responses.by_peer.insert(peer, Outgoing { awaited: None, later });
        }
        cx.out.push(Output::Store(StoreTask::Sent { peer }));
    }

    /// Whether this query is already being run or answered. If the query is making progress, the
    /// caller is sent `Pending`.
    pub(super) fn absorb_repeat(
        &mut self,
        cx: &mut Context<'_>,
        caller: MemberId,
        call: u64,
    ) -> bool {
        let outgoing = self.responses.by_peer.get(&caller);
        let is_pending = if outgoing.is_some_and(|outgoing| outgoing.has(call)) {
            true
        } else {
            let Some(read) = self.pending.running(caller, call) else { return false };
            read.repeated = cx.now;
            let retry = cx.config.timers.retry;
            let store_works = self.responses.progress.is_some_and(|at| cx.now.since(at) < retry);
            read.is_deferred && (store_works || outgoing.and_then(Outgoing::awaited_conn).is_some())
        };
        if is_pending {
            cx.respond(caller, call, Err(AskError::Pending));
        }
        true
    }

    /// Releases the flow-control budget of closed connections, and cancels
    /// deferred reads whose caller has disconnected or has stopped repeating the query.
    pub(super) fn drive_responses(&mut self, cx: &mut Context<'_>) {
        let is_closed = |(&peer, outgoing): (&MemberId, &Outgoing)| {
            (cx.peers.links().conn_of(peer) != Some(outgoing.awaited_conn()?)).then_some(peer)
        };
        for peer in self.responses.by_peer.iter().filter_map(is_closed).collect::<Vec<_>>() {
            self.confirm_sent(cx, peer);
        }
        // Forget responses for which the store has requested no confirmation, because the store
        // does not count these responses against a budget.
        self.responses.by_peer.retain(|_, outgoing| outgoing.awaited.is_some());
        self.pending.note_all_running();
        let retry = cx.config.timers.retry;
        for (&id, read) in self.pending.iter().filter(|(_, read)| read.is_deferred) {
            let is_gone = !cx.peers.is_reached(read.caller);
            // The silence spans several repeats, so that a lost one cancels nothing. Watches and
            // later pages of a scan are repeated less often than other reads.
            let is_patient = read.is_watch || read.cursor.is_some();
            let silence = if is_patient { WATCH_WAIT + retry * 12 } else { retry * 8 };
            if is_gone || cx.now.since(read.repeated) >= silence {
                let task = StoreTask::CancelRead { read: id, group: read.group };
                cx.out.push(Output::Store(task));
            }
        }
    }

    /// Adds the numbers of workers, which the store does not know, to a response.
    fn count_workers(&self, cx: &mut Context<'_>, read: &PendingRead, answer: &mut JobAnswer) {
        if let JobAnswer::Measured { queues, .. } = answer {
            for (status, usage) in queues {
                let names = (status.name.clone(), status.proc.clone());
                usage.workers = cx
                    .replicas
                    .get(&read.group)
                    .and_then(|it| self.workers.count_in(cx.now, it, &names));
            }
        }
    }
}

impl Responses {
    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("peers with unsent responses", self.by_peer.len());
    }
}

impl Outgoing {
    fn awaited_conn(&self) -> Option<ConnId> {
        self.awaited.as_ref().map(|&(conn, _)| conn)
    }

    fn has(&self, call: u64) -> bool {
        self.later.contains(&call)
            || self.awaited.as_ref().is_some_and(|(_, calls)| calls.contains(&call))
    }
}

//! Routing of queries: reads, scan pages and member status.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::{At, Lane, PAUSE, Reach, Route, Router, choose_replica, leader_of};
use crate::call::{Failure, Reply};
use crate::ids::{CursorId, GroupId, MemberId, RequestId, Revision};
use crate::io::Output;
use crate::shard::command::{Answer, Description, Page, PartitionInfo, Query, WATCH_WAIT};
use crate::shard::expiries::{ExpiringAnswer, ExpiringKeys};
use crate::shard::kv::command::KeyError;
use crate::shard::kv::query::{BudgetUse, KeyAnswer, Lifetime, Ttl};
use crate::shard::topic::command::TopicOutcome;
use crate::shard::topic::query::TopicAnswer;
use crate::time::Instant;
use crate::wire::message::{AskError, Leave, MemberStatus, Message};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingQuery {
    pub(super) request: RequestId,
    pub(super) kind: QueryKind,
    pub(super) turn: usize,
    pub(super) target: Option<MemberId>,
    /// The member to try next, as suggested by the last member queried. That member suggests itself
    /// if the query is still pending there, and otherwise suggests the leader.
    pub(super) hint: Option<MemberId>,
    pub(super) begun: Instant,
    pub(super) due: Instant,
    /// The number of `Compacted` responses that a watch has received.
    pub(super) compacted: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum QueryKind {
    Query {
        group: GroupId,
        query: Query,
        linearizable: bool,
    },
    /// A later page of a scan. The query goes only to the member where the scan began, and runs
    /// only once.
    Page {
        group: GroupId,
        member: MemberId,
        cursor: CursorId,
        query: Query,
    },
    Status {
        member: MemberId,
        /// Whether the member is also requested to leave.
        leave: Leave,
    },
}

/// The node's own knowledge of a group.
#[derive(Default)]
pub(crate) struct KnownGroup {
    /// The members to which the registry assigns voters, in ascending order.
    pub(crate) replicas: Vec<MemberId>,
    /// Whether those members are the current voters.
    pub(crate) is_settled: bool,
    /// The leader according to this node's replica.
    pub(crate) leader: Option<MemberId>,
}

/// An open scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cursor {
    pub(super) group: GroupId,
    pub(super) member: MemberId,
    pub(super) page: u32,
    pub(super) revision: Revision,
    pub(super) idle_until: Instant,
}

impl Router {
    pub(crate) fn query(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        group: GroupId,
        query: Query,
        linearizable: bool,
    ) {
        self.add_query(now, request, deadline, QueryKind::Query { group, query, linearizable });
    }

    pub(crate) fn status(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        member: MemberId,
        leave: Leave,
    ) {
        self.add_query(now, request, deadline, QueryKind::Status { member, leave });
    }

    /// Requests the next page of a scan, or closes the scan. Returns false if the cursor is unknown
    /// or has expired.
    pub(crate) fn page(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        cursor: CursorId,
        limit: Option<u32>,
    ) -> bool {
        let Some(known) = self.cursors.get_mut(&cursor) else { return false };
        known.page += 1;
        known.idle_until = deadline.max(now + self.timers.cursor_ttl);
        let (group, member) = (known.group, known.member);
        let (page, revision) = (known.page, known.revision);
        let query = match limit {
            Some(limit) => Query::ScanNext { cursor, page, revision, limit },
            None => Query::ScanClose { cursor },
        };
        if limit.is_none() {
            self.cursors.remove(&cursor);
        }
        self.add_query(now, request, deadline, QueryKind::Page { group, member, cursor, query });
        true
    }

    /// Generates the id of a new scan's snapshot.
    pub(crate) fn new_cursor(&mut self) -> CursorId {
        CursorId(self.rng.next())
    }

    fn add_query(&mut self, now: Instant, request: RequestId, deadline: Instant, kind: QueryKind) {
        let id = self.next_ask;
        self.next_ask += 1;
        self.add_call(request, deadline, 64, At::Query(id));
        let pending = PendingQuery {
            request,
            kind,
            turn: 0,
            target: None,
            hint: None,
            begun: now,
            due: now,
            compacted: 0,
        };
        self.queries.insert(id, pending);
        self.query_due.insert((now, id));
    }

    pub(super) fn drive_query(
        &mut self,
        now: Instant,
        id: u64,
        reach: &impl Reach,
        send: &mut Vec<(MemberId, Message)>,
        out: &mut Vec<Output>,
    ) {
        let Some(pending) = self.queries.get_mut(&id) else { return };
        let routes = &self.routes;
        let mut wait = self.timers.retry;
        match &pending.kind {
            QueryKind::Query { group, query, linearizable } => {
                let hint = pending.hint.take();
                if hint.is_some_and(|leader| !reach.is_connected(leader)) {
                    // The suggested member is not connected. Keep waiting, because the query is
                    // still pending at the replica that made the suggestion.
                    pending.due = now + wait;
                    self.query_due.insert((pending.due, id));
                    return;
                }
                // Try the local replica first, or else the leader, and then each replica in turn.
                let leader = leader_of(routes, *group);
                let own = reach.local_replica(*group);
                let is_for_leader = query.prefers_leader() || query.needs_leader();
                let first = if is_for_leader { leader.or(own) } else { own.or(leader) };
                let is_backup = matches!(query, Query::Backup { .. });
                let first = self.copied_from.get(group).copied().filter(|_| is_backup).or(first);
                let first = hint.or(first.filter(|_| pending.turn == 0));
                pending.target = choose_replica(*group, pending.turn, first, reach);
                pending.turn += 1;
                if let Some(target) = pending.target {
                    if query.may_wait() {
                        wait += WATCH_WAIT;
                    } else if is_backup {
                        wait *= 4; // On a slow link a second large response adds congestion.
                    }
                    let query = query.clone();
                    let (linearizable, group) = (*linearizable, *group);
                    let message = Message::Ask { call: id, group, query, linearizable };
                    send.push((target, message));
                } else {
                    wait = PAUSE;
                }
            }
            QueryKind::Page { group, member, cursor, query } => {
                let (group, member, cursor) = (*group, *member, *cursor);
                // Running the query twice would skip a page, so the query is resent only while the
                // replica reports it as pending.
                if (pending.turn > 0 && pending.hint.take().is_none())
                    || !reach.is_connected(member)
                {
                    let request = pending.request;
                    self.cursors.remove(&cursor);
                    self.queries.remove(&id);
                    self.end_call(request, Err(Failure::Interrupted), out);
                    return;
                }
                pending.turn = 1;
                pending.target = Some(member);
                wait = self.timers.retry * 10;
                let query = query.clone();
                send.push((member, Message::Ask { call: id, group, query, linearizable: false }));
            }
            QueryKind::Status { member, leave } => {
                pending.target = Some(*member);
                if reach.is_connected(*member) {
                    send.push((*member, Message::AskStatus { call: id, leave: *leave }));
                } else {
                    wait = PAUSE;
                }
            }
        }
        pending.due = now + wait;
        self.query_due.insert((pending.due, id));
    }

    /// Handles the response to a query.
    pub(crate) fn on_answer(
        &mut self,
        now: Instant,
        from: MemberId,
        id: u64,
        result: Result<Answer, AskError>,
        out: &mut Vec<Output>,
        describe: impl Fn(GroupId) -> KnownGroup,
    ) {
        let Some(pending) = self.queries.get_mut(&id) else { return };
        let is_backup =
            matches!(pending.kind, QueryKind::Query { query: Query::Backup { .. }, .. });
        let lacks_snapshot = is_backup && matches!(result, Ok(Answer::NoCursor));
        let mut result = if lacks_snapshot { Err(AskError::NotReplica) } else { result };
        // Each replica keeps its own history of changes, and a restarted replica may lack changes
        // that another still has.
        if let (Ok(Answer::Compacted { .. }), QueryKind::Query { group, .. }) =
            (&result, &pending.kind)
        {
            let replicas = describe(*group).replicas;
            pending.compacted += 1;
            if replicas.len() > 1 && pending.compacted <= replicas.len() {
                result = Err(AskError::NotReplica);
            }
        }
        if matches!(result, Err(AskError::Pending)) {
            if pending.target == Some(from) {
                pending.hint = Some(from);
            }
            return;
        }
        let Ok(answer) = result else {
            // Ignore errors from an earlier target.
            if pending.target == Some(from) && matches!(pending.kind, QueryKind::Query { .. }) {
                self.retry_query(now, id, &result);
            }
            return;
        };
        self.query_due.remove(&(pending.due, id));
        let pending = self.queries.remove(&id).expect("the query was just found");
        let result = match answer {
            Answer::Value(value) => Ok(Reply::Value(value)),
            Answer::Info(info) => {
                let KnownGroup { replicas, is_settled, leader } = describe(info.group);
                let voters = if is_settled { replicas.clone() } else { Vec::new() };
                Ok(Reply::Info { info, replicas, voters, leader })
            }
            Answer::Described(it) => Ok(info_of(*it, None, describe)),
            Answer::Budgeted(it) => Ok(info_of(it.description, Some(it.budget), describe)),
            Answer::Changes { changes, upto } => {
                Ok(Reply::Changes { changes, upto, expiries: None })
            }
            Answer::Expiring(answer) => Ok(self.on_expiring(now, from, &pending.kind, *answer)),
            Answer::Compacted { first } => Ok(Reply::Compacted { first }),
            Answer::NoCursor => Err(Failure::Interrupted),
            Answer::Pairs { pairs, more } => {
                if let QueryKind::Query { group, .. } = pending.kind {
                    self.copied_from.insert(group, from);
                }
                Ok(Reply::Pairs { pairs, more })
            }
            Answer::Semaphore(answer) => Ok(Reply::SemaphoreAnswer(answer)),
            Answer::Key(answer) => Ok(reply_of(*answer)),
            Answer::Transactions(open) => Ok(Reply::Transactions(open)),
            Answer::Topic(answer) => Ok(if let TopicAnswer::Refused(error) = *answer {
                Reply::Topic(TopicOutcome::Refused(error))
            } else {
                Reply::TopicAnswer(answer)
            }),
            Answer::Page(page) => {
                let cursor = self.note_cursor(now, from, &pending.kind, &page);
                Ok(Reply::Page { page, cursor, age: None, expiries: None })
            }
        };
        self.end_call(pending.request, result, out);
    }

    fn on_expiring(
        &mut self,
        now: Instant,
        from: MemberId,
        kind: &QueryKind,
        answer: ExpiringAnswer,
    ) -> Reply {
        let (evictable, budget) = (answer.evictable(), answer.budget().map(Box::new));
        let expiries = Box::new(answer.expiries);
        match answer.keys {
            ExpiringKeys::Values(values) => Reply::Expiring { values, expiries, evictable, budget },
            ExpiringKeys::Page(page) => {
                let cursor = self.note_cursor(now, from, kind, &page);
                Reply::Page { page, cursor, age: None, expiries: Some(expiries) }
            }
            ExpiringKeys::Changes { changes, upto } => {
                Reply::Changes { changes, upto, expiries: Some(expiries) }
            }
        }
    }

    /// Retries a failed query at another replica after a pause, or at once at the leader that the
    /// error names.
    fn retry_query(&mut self, now: Instant, id: u64, result: &Result<Answer, AskError>) {
        let pending = self.queries.get_mut(&id).expect("the query is pending");
        self.query_due.remove(&(pending.due, id));
        (pending.hint, pending.due) = (None, now + PAUSE);
        if let Err(AskError::Locked { leader }) = *result {
            (pending.hint, pending.due) = (Some(leader), now);
        }
        self.query_due.insert((pending.due, id));
        // Remember the leader, which a node that never writes cannot learn in any other way.
        // Otherwise such a node would get each page twice: once from this replica and once from the
        // leader.
        if let QueryKind::Query { group, query: Query::Topic { .. }, .. } = pending.kind
            && let Some(leader) = pending.hint
        {
            self.routes.entry(*Lane::both(group).start()).or_insert_with(|| Route::new(now));
            self.on_leader(group, leader);
        }
    }

    /// Handles the response to a local read. `age` is the staleness bound when the response was
    /// sent. The transit time is unknown, so the reply adds the whole time since the query began.
    pub(crate) fn on_local_answer(
        &mut self,
        now: Instant,
        from: MemberId,
        id: u64,
        answer: Answer,
        age: Option<u64>,
        out: &mut Vec<Output>,
    ) {
        let is_local = |pending: &&PendingQuery| {
            matches!(pending.kind, QueryKind::Query { linearizable: false, .. })
        };
        let Some(begun) = self.queries.get(&id).filter(is_local).map(|pending| pending.begun)
        else {
            return;
        };
        let age = age.map(|age| Duration::from_nanos(age).saturating_add(now.since(begun)));
        let pending = self.queries.remove(&id).expect("the query was just found");
        self.query_due.remove(&(pending.due, id));
        let result = if let Answer::Value(found) = answer {
            Ok(Reply::Local { found, age })
        } else if let Answer::Page(page) = answer {
            let cursor = self.note_cursor(now, from, &pending.kind, &page);
            Ok(Reply::Page { page, cursor, age, expiries: None })
        } else {
            // Only gets and scans are sent as local reads.
            Err(Failure::Malformed)
        };
        self.end_call(pending.request, result, out);
    }

    /// Records where a scan continues, or forgets a finished scan.
    fn note_cursor(
        &mut self,
        now: Instant,
        from: MemberId,
        kind: &QueryKind,
        page: &Page,
    ) -> Option<CursorId> {
        let (more, revision) = (page.more, page.revision);
        let idle_until = now + self.timers.cursor_idle(page.items.len());
        match kind {
            QueryKind::Query { group, query: Query::Scan(scan), .. } if more => {
                let cursor = Cursor { group: *group, member: from, page: 0, revision, idle_until };
                self.cursors.insert(scan.cursor, cursor);
                Some(scan.cursor)
            }
            QueryKind::Page { cursor, .. } if more => {
                self.cursors.entry(*cursor).and_modify(|known| known.idle_until = idle_until);
                Some(*cursor)
            }
            QueryKind::Page { cursor, .. } => {
                self.cursors.remove(cursor);
                None
            }
            QueryKind::Query { .. } | QueryKind::Status { .. } => None,
        }
    }

    /// Handles a member's status response.
    pub(crate) fn on_status(&mut self, id: u64, status: Box<MemberStatus>, out: &mut Vec<Output>) {
        if let Some(pending) = self.queries.remove(&id) {
            self.query_due.remove(&(pending.due, id));
            self.end_call(pending.request, Ok(Reply::Status(status)), out);
        }
    }
}

fn info_of(
    Description { info, leader, voters }: Description,
    budget: Option<BudgetUse>,
    describe: impl Fn(GroupId) -> KnownGroup,
) -> Reply {
    let replicas = describe(info.group).replicas;
    Reply::Info { info: PartitionInfo { budget, ..info }, replicas, voters, leader }
}

fn reply_of(answer: KeyAnswer) -> Reply {
    match answer {
        KeyAnswer::Ttl { ttl, stamp: _ } => {
            Reply::Ttl(ttl.map(|ttl| Lifetime { ttl, is_evictable: false }))
        }
        KeyAnswer::EvictableTtl { left, .. } => {
            Reply::Ttl(Some(Lifetime { ttl: Ttl::Left(left), is_evictable: true }))
        }
        KeyAnswer::Values(values) => Reply::Values(values),
        KeyAnswer::TooLarge => Reply::KeyRefused(KeyError::TooLarge),
        KeyAnswer::Names { names, next } => Reply::Names { names, next },
    }
}

//! Validates the application's calls and routes each to its shard.

use alloc::boxed::Box;

use bytes::Bytes;

use super::{Caller, Context, kv, semaphore, topic, transaction};
use crate::call::{
    Action, BackupAction, Call, Consistency, Failure, KeyAction, SemaphoreAction, TopicAction,
    TransactionAction,
};
use crate::config::{Limits, REPLICAS};
use crate::error::Refused;
use crate::ids::RequestId;
use crate::ring::{home_shard, shard_of};
use crate::shard::command::{Command, Query, Scan, Watch, WatchLimit};
use crate::time::Instant;
use crate::wire::message::Leave;

impl Caller {
    /// See [`Node::submit`](crate::Node::submit).
    pub(in crate::node) fn submit(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        call: Call,
    ) -> Result<(), Refused> {
        let limits = &cx.config.limits;
        let bytes = check_call(&call, limits)?;
        // An outage fills the table, and must not prevent the queries that diagnose it.
        let is_urgent = call.action.frees() || matches!(call.action, Action::Status { .. });
        let needs_room = !is_urgent || self.router.len() >= limits.calls * 2;
        if needs_room && let Some((what, limit)) = self.router.full(bytes) {
            return Err(Refused::Full { what, limit: crate::ids::len_u64(limit) });
        }
        let open = self.leases.len()
            + self.coordinator.len()
            + self.consumer.len()
            + self.replications.len()
            + self.early.len()
            + self.order.held_reads();
        if needs_room && open >= cx.config.limits.calls {
            let limit = crate::ids::len_u64(cx.config.limits.calls);
            return Err(Refused::Full { what: "the lease and open-call table", limit });
        }
        if cx.cluster.genesis().is_none() && cx.config.client {
            return Err(Refused::Invalid { what: "a call before the cluster is known" });
        }
        if let Action::Leave { member, .. } = call.action
            && member.is_client()
        {
            return Err(Refused::Invalid {
                what: "a leave of a node that is a client, not a member, as every shared node is: \
                       pass the id of a member to `tell_to_leave` (`tellToLeave` in Node.js), or \
                       run `ring leave NAME`",
            });
        }
        if let Action::Status { member } = call.action
            && member.is_client()
        {
            return Err(Refused::Invalid {
                what: "a call about a node that is a client, not a member: give the id of a member",
            });
        }
        if let Action::Transaction(TransactionAction::Open { shard })
        | Action::Backup { shard, .. }
        | Action::Semaphore(SemaphoreAction::InUse { shard, .. })
        | Action::Key(KeyAction::Partitions { shard, .. })
        | Action::Topic(TopicAction::Ask { shard: Some(shard), .. }) = call.action
            && !(1..=cx.cluster.shards()).contains(&shard.0)
        {
            return Err(Refused::Invalid { what: "a shard that the cluster does not have" });
        }
        if let Some(call) = self.order.admit(request, call) {
            self.start(cx, request, call);
        }
        Ok(())
    }

    /// Routes an accepted call, or holds it until that is possible.
    pub(super) fn start(&mut self, cx: &mut Context<'_>, request: RequestId, call: Call) {
        if call.action.since() > cx.cluster.version() {
            self.wait_for_version(cx, request, call);
        } else if !cx.cluster.knows_shards() && needs_shards(&call.action) {
            self.early.hold(request, call);
        } else {
            self.route(cx, request, call);
        }
    }

    /// Routes an accepted call to its shard.
    pub(super) fn route(&mut self, cx: &mut Context<'_>, request: RequestId, call: Call) {
        let now = cx.now;
        let has_home = matches!(call.action, Action::Semaphore(_) | Action::Topic(_));
        let place = if has_home { home_shard } else { shard_of };
        let group = place(call.partition.as_bytes(), cx.cluster.shards());
        let deadline = call.deadline;
        let partition = Bytes::from(call.partition.into_bytes());
        let linear = |consistency| consistency == Consistency::Linearizable;
        let mut write = |command: Command<Bytes>| {
            self.router.write(now, request, deadline, group, &command);
        };
        match call.action {
            Action::Put { key, value } => write(Command::Put { partition, key, value }),
            Action::Delete { key } => write(Command::Delete { partition, key }),
            Action::CompareAndSet { key, expect, value } => {
                write(Command::CompareAndSet { partition, key, expect, value });
            }
            Action::Batch { changes } => write(Command::Batch { partition, changes }),
            Action::Get { key, consistency } => {
                let query = Query::Get { partition, key };
                self.router.query(now, request, deadline, group, query, linear(consistency));
            }
            Action::Scan { from, to, reverse, limit, consistency } => {
                let cursor = self.router.new_cursor();
                let scan = Scan { partition, from, to, reverse, limit, cursor };
                let query = Query::Scan(Box::new(scan));
                self.router.query(now, request, deadline, group, query, linear(consistency));
            }
            Action::ScanNext { cursor, limit } => {
                self.next_page(cx, request, deadline, cursor, Some(limit));
            }
            Action::ScanClose { cursor } => self.next_page(cx, request, deadline, cursor, None),
            Action::Watch { from, to, after, limit } => {
                let wait = limit != WatchLimit::CatchUp;
                let watch = Watch { partition, from, to, after, limit, wait };
                let query = Query::Watch(Box::new(watch));
                self.router.query(now, request, deadline, group, query, true);
            }
            Action::Info => {
                let query = Query::Info { partition };
                self.router.query(now, request, deadline, group, query, true);
            }
            Action::Key(key) => self.route_key(cx, (request, deadline, group), partition, key),
            Action::Semaphore(action) => {
                self.route_semaphore(cx, (request, deadline, group), partition, action);
            }
            Action::Transaction(action) => self.route_transaction(cx, request, deadline, action),
            Action::Backup { shard, id, action: BackupAction::Step(step) } => {
                self.router.write(now, request, deadline, shard, &Command::Backup { id, step });
            }
            Action::Backup { shard, id, action: BackupAction::Read { after } } => {
                let query = Query::Backup { id, after };
                self.router.query(now, request, deadline, shard, query, false);
            }
            Action::Topic(action) => {
                self.route_topic(cx, (request, deadline, group), partition, action);
            }
            Action::Replication => self.route_replication(cx, request, deadline, None),
            Action::SetReplication { replicas } => {
                self.route_replication(cx, request, deadline, Some(replicas));
            }
            Action::Status { member } => {
                self.router.status(now, request, deadline, member, Leave::No);
            }
            Action::Leave { member, force } => {
                self.removals.start(cx, &mut self.router, (request, deadline), member, force);
            }
        }
    }

    fn next_page(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        deadline: Instant,
        cursor: crate::ids::CursorId,
        limit: Option<u32>,
    ) {
        if !self.router.page(cx.now, request, deadline, cursor, limit) {
            let result = Err(Failure::Interrupted);
            cx.reply(request, result);
        }
    }
}

/// Whether routing the action requires the number of shards.
fn needs_shards(action: &Action) -> bool {
    !matches!(
        action,
        Action::Status { .. }
            | Action::Leave { .. }
            | Action::Replication
            | Action::SetReplication { .. }
            | Action::ScanNext { .. }
            | Action::ScanClose { .. }
            | Action::Semaphore(SemaphoreAction::ReleaseAll | SemaphoreAction::Cancel(_))
            | Action::Topic(TopicAction::Cancel(_) | TopicAction::Close)
    )
}

/// Returns `len` if it is within `limit`.
pub(super) fn within(what: &'static str, len: usize, limit: usize) -> Result<usize, Refused> {
    if len > limit {
        let (len, limit) = (crate::ids::len_u64(len), crate::ids::len_u64(limit));
        return Err(Refused::TooLarge { what, len, limit });
    }
    Ok(len)
}

/// Validates a call's arguments against the limits, and returns the call's size in bytes.
fn check_call(call: &Call, limits: &Limits) -> Result<usize, Refused> {
    let key = |key: &Bytes| within("key", key.len(), limits.key_bytes);
    let value = |value: &Bytes| within("value", value.len(), limits.value_bytes);
    let name = within("partition name", call.partition.len(), limits.name_bytes)?;
    let needs_name = !matches!(
        call.action,
        Action::Status { .. }
            | Action::Leave { .. }
            | Action::Replication
            | Action::SetReplication { .. }
            | Action::ScanNext { .. }
            | Action::ScanClose { .. }
            | Action::Transaction(_)
            | Action::Key(KeyAction::Partitions { .. })
            | Action::Topic(_)
            | Action::Backup { .. }
            | Action::Semaphore(
                SemaphoreAction::Busiest { .. }
                    | SemaphoreAction::InUse { .. }
                    | SemaphoreAction::ReleaseAll
                    | SemaphoreAction::Cancel(_)
            )
    );
    if name == 0 && needs_name {
        return Err(Refused::Invalid { what: "an empty partition name" });
    }
    let bytes = match &call.action {
        Action::Put { key: k, value: v } => key(k)? + value(v)?,
        Action::Semaphore(action) => {
            semaphore::check(action)?;
            call.action.weight()
        }
        Action::Transaction(TransactionAction::Commit { ops }) => transaction::check(ops, limits)?,
        Action::Topic(action) => {
            topic::check(call.partition.as_bytes(), action, limits)?;
            call.action.weight()
        }
        Action::Key(action) => kv::check(action, limits)?,
        Action::SetReplication { replicas } if !REPLICAS.contains(replicas) => {
            return Err(Refused::Invalid { what: "a replication factor outside the range 1 to 9" });
        }
        Action::Delete { key: k } | Action::Get { key: k, .. } => key(k)?,
        Action::CompareAndSet { key: k, expect, value: v } => {
            let expected = match expect {
                crate::shard::command::Expect::Value(Some(expected)) => value(expected)?,
                crate::shard::command::Expect::Value(None)
                | crate::shard::command::Expect::Revision(_) => 0,
            };
            let bytes = key(k)? + expected + v.as_ref().map_or(Ok(0), value)?;
            within("compare-and-set (both values)", bytes, limits.batch_bytes)?
        }
        Action::Batch { changes } => {
            within("batch (operations)", changes.len(), limits.batch_ops)?;
            let mut bytes = 0;
            for change in changes {
                bytes += key(&change.key)? + change.value.as_ref().map_or(Ok(0), value)?;
            }
            within("batch", bytes, limits.batch_bytes)?
        }
        Action::Scan { from, to, .. } | Action::Watch { from, to, .. } => {
            key(from)? + to.as_ref().map_or(Ok(0), key)?
        }
        Action::ScanNext { .. }
        | Action::ScanClose { .. }
        | Action::Backup { .. }
        | Action::Info
        | Action::Transaction(TransactionAction::Open { .. })
        | Action::Leave { .. }
        | Action::Replication
        | Action::SetReplication { .. }
        | Action::Status { .. } => 0,
    };
    Ok(name + bytes)
}

//! Translates transaction calls and resolver tasks into shard commands. A *resolver task* is
//! follow-up work of two-phase commit, such as delivering a commit to the other participants.

use alloc::vec::Vec;

use bytes::Bytes;

use super::calls::within;
use super::{Caller, Context, Purpose, kv, topic};
use crate::call::TransactionAction;
use crate::config::Limits;
use crate::error::Refused;
use crate::ids::{RequestId, len_usize};
use crate::io::Output;
use crate::ring::{home_name, home_shard, shard_of};
use crate::semaphore::Ephemeral;
use crate::shard::command::{Command, Expect, Query};
use crate::shard::semaphore::command::HOLDER_BYTES_MAX;
use crate::shard::topic::command::{APPENDS_MAX, LOGS_MAX};
use crate::shard::transaction::command::{OPS_MAX, Op, RANGE_KEYS_MAX, TransactionOutcome};
use crate::time::Instant;
use crate::transaction::coordinator::{STEP_TIME, Step};
use crate::transaction::resolver;

impl Caller {
    pub(super) fn route_transaction(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        deadline: Instant,
        action: TransactionAction,
    ) {
        match action {
            TransactionAction::Commit { ops } => self.commit(cx, request, deadline, ops),
            TransactionAction::Open { shard } => {
                self.router.query(cx.now, request, deadline, shard, Query::Transactions, true);
            }
        }
    }

    /// Starts a transaction, for the application or for the node itself.
    pub(super) fn commit(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        deadline: Instant,
        mut ops: Vec<Op<Bytes>>,
    ) {
        for op in &mut ops {
            topic::convert_ending(op);
            if let Op::PutWith { expiry, .. } = op {
                kv::fit_to_format(expiry, cx.cluster.version());
            }
        }
        let shards = cx.cluster.shards();
        if let Some(partition) = ops.iter().find_map(Op::ephemeral_in) {
            let group = shard_of(partition, shards);
            return self.await_lease(cx, (request, deadline, group), Ephemeral::Transaction(ops));
        }
        let placed = ops.into_iter().map(|op| {
            let Op::Release { name, holder, token } = &op else {
                let is_named = matches!(op, Op::Topic { .. } | Op::ExpectHeld { .. });
                let place = if is_named { home_shard } else { shard_of };
                return (place(op.subject().0, shards), op);
            };
            let group = home_shard(name, shards);
            self.leases.on_transaction_begun(request, group, (name, holder, *token));
            (group, op)
        });
        self.coordinator.commit(cx.now, request, deadline, placed);
    }

    /// Executes the pending steps of transactions. Returns true if there were any.
    pub(super) fn drive_transactions(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now;
        self.coordinator.drive(now);
        self.resolver.drive(now);
        let (steps, tasks) = (self.coordinator.take_steps(), self.resolver.take_steps());
        let is_busy = !steps.is_empty() || !tasks.is_empty();
        // Resolver tasks go first, because they release locks that would block this node's next
        // transaction.
        for resolver::Step { group, command, what } in tasks {
            if !(1..=cx.cluster.shards()).contains(&group.0) {
                cx.peer_fault(None, "a transaction that names a shard which does not exist");
                let is_inquiry = matches!(what, resolver::CallPurpose::Inquire(..));
                let outcome =
                    if is_inquiry { TransactionOutcome::Aborted } else { TransactionOutcome::Done };
                self.resolver.on_answer(now, what, &Ok(outcome));
                continue;
            }
            let request = self.own.begin(Purpose::Resolver(what));
            self.router.write(now, request, now + STEP_TIME, group, &Command::Transaction(command));
        }
        for step in steps {
            match step {
                Step::Write { group, command, deadline, what } => {
                    let request = self.own.begin(Purpose::Transaction(what));
                    self.router.write(
                        now,
                        request,
                        deadline,
                        group,
                        &Command::Transaction(command),
                    );
                }
                Step::Reply { request, result } => {
                    self.leases.on_transaction_ended(request, &result);
                    self.subscriptions.on_ended(request, &result);
                    if let Some(Purpose::Claim(asked)) = self.own.end(request) {
                        self.consumer.on_answer(now, asked, result.clone());
                    }
                    if !request.is_internal() {
                        cx.reply(request, result);
                    }
                }
            }
        }
        is_busy
    }

    /// Fails all pending transactions after a halt.
    pub(super) fn close_transactions(&mut self, out: &mut Vec<Output>) {
        self.coordinator.close();
        for step in self.coordinator.take_steps() {
            if let Step::Reply { request, result } = step
                && !request.is_internal()
            {
                out.push(Output::Reply { request, result });
            }
        }
    }
}

/// Checks every size limit of a transaction, and returns its size in bytes.
pub(super) fn check(ops: &[Op<Bytes>], limits: &Limits) -> Result<usize, Refused> {
    within("transaction (operations)", ops.len(), OPS_MAX)?;
    within("batch (operations)", ops.len(), limits.batch_ops)?;
    within("commit (topics)", ops.iter().filter(|op| op.is_append()).count(), APPENDS_MAX)?;
    within("commit (logs)", ops.iter().map(Op::logs).sum(), LOGS_MAX)?;
    check_held(ops)?;
    let mut range_keys: usize = 0;
    for op in ops {
        if let Op::Topic { topic, op } = op {
            topic::check_op(topic, op, limits)?;
            continue;
        }
        let (name, key) = op.subject();
        within("partition name", name.len(), limits.name_bytes)?;
        if name.is_empty() || str::from_utf8(name).is_err() {
            return Err(Refused::Invalid { what: "a partition name that is empty or not UTF-8" });
        }
        if matches!(op, Op::Release { .. } | Op::ExpectHeld { .. }) {
            within("holder's name", key.len(), HOLDER_BYTES_MAX)?;
        } else {
            within("key", key.len(), limits.key_bytes)?;
        }
        match op {
            Op::Put { value, .. } | Op::Expect { expect: Expect::Value(Some(value)), .. } => {
                within("value", value.len(), limits.value_bytes)?;
            }
            Op::PutWith { value, expiry, .. } => {
                within("value", value.len(), limits.value_bytes)?;
                kv::check_expiry(*expiry, key, Some(value))?;
            }
            Op::ExpectRange { to, keys, .. } => {
                // Allow one extra byte, because the exclusive end of a range that includes a key of
                // maximum length is one byte longer than that key.
                within("key", to.as_ref().map_or(0, Bytes::len), limits.key_bytes + 1)?;
                range_keys = range_keys.saturating_add(len_usize(u64::from(*keys)));
            }
            Op::Increment { min: Some(min), max: Some(max), .. }
            | Op::IncrementWith { min: Some(min), max: Some(max), .. }
                if min > max =>
            {
                return Err(Refused::Invalid { what: "an increment whose min is above its max" });
            }
            Op::IncrementWith { expiry, .. } => kv::check_expiry(*expiry, key, None)?,
            Op::Expire { expiry, .. } => {
                kv::check_expiry(*expiry, key, None)?;
                kv::check_alone(*expiry)?;
            }
            Op::Expect { .. }
            | Op::Delete { .. }
            | Op::Release { .. }
            | Op::Increment { .. }
            | Op::ExpectHeld { .. }
            | Op::Topic { .. } => {}
        }
    }
    within("transaction (keys in scanned ranges)", range_keys, RANGE_KEYS_MAX)?;
    within("transaction", ops.iter().map(Op::weight).sum(), limits.batch_bytes)
}

/// Only the deciding shard can tell that a lease is held at the commit. All expected leases must
/// therefore be in one shard, whatever the number of shards.
fn check_held(ops: &[Op<Bytes>]) -> Result<(), Refused> {
    let held = ops.iter().filter(|op| matches!(op, Op::ExpectHeld { .. }));
    let mut homes = held.map(|op| home_name(op.subject().0));
    let first = homes.next();
    if homes.all(|home| Some(home) == first) {
        return Ok(());
    }
    let what = "expected leases that may be in different shards: begin their names with one \
                {partition}";
    Err(Refused::Invalid { what })
}

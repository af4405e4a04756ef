//! Checks the replies to transactions, changes of procs and claims against the steps that the
//! shards applied for them. `oracle/transaction.rs` checks that those steps are atomic.

use bytes::Bytes;
use ring_core::call::{ClaimRequest, Claimed, Conflict, Reply};
use ring_core::ids::len_usize;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::kv::command::KeyError;
use ring_core::shard::semaphore::command::SemaphoreOutcome;
use ring_core::shard::topic::command::{
    Ending, Grant, ProcOp, ProcStep, TopicError, TopicOp, TopicOutcome,
};
use ring_core::shard::topic::id::{ClaimId, ClaimToken, LogId};
use ring_core::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};

use super::{
    Applied, Deferred, Expected, Found, OpenCall, Oracle, Replies, reliable, require, unchecked,
};
use crate::oracle::transaction::as_given;

impl Oracle {
    pub(super) fn check_transaction(&mut self, open: &OpenCall, reply: &Reply) -> Found {
        let had = |outcome| self.replies.had_outcome(open, outcome);
        let has_cause = if let Reply::Committed | Reply::Appended(_) = reply {
            return self.check_commit(open, reply);
        } else if let Reply::Conflict(conflict) = reply {
            self.replies.had_conflict(open, conflict)
        } else if let Reply::Topic(TopicOutcome::Refused(error)) = reply {
            had(TransactionOutcome::Refused(*error))
                || open.check_read(reply).is_ok()
                || (*error == TopicError::Collected && self.would_skip_records(open))
        } else if let Reply::Semaphore(SemaphoreOutcome::NotHeld) = reply {
            had(TransactionOutcome::LeaseEnded)
        } else if let Reply::Semaphore(SemaphoreOutcome::Full) = reply {
            had(TransactionOutcome::Full)
        } else if let Reply::KeyRefused(KeyError::TooLarge) = reply {
            had(TransactionOutcome::TooLarge)
        } else {
            return unchecked();
        };
        require(has_cause, "no step of the transaction was refused for this reason")
    }

    pub(super) fn check_claim(&mut self, open: &OpenCall, claimed: &Claimed) -> Found {
        let Expected::Claim(_) = open.expected else { return unchecked() };
        // `Deferred::Claim` covers the token, the records and the number of failures.
        let Claimed { token, logs: _, reclaims: _, until } = claimed;
        self.replies.defer(Deferred::Claim);
        // A claim that was read ahead is older than its call, so search the whole journal.
        let mut journal = self.replies.journal.iter().rev();
        let fits = journal.any(|it| match (it.timeout_of(token), until) {
            (Some(None), None) => true,
            (Some(Some(timeout)), Some(until)) => {
                let least = match token.id.is_shared() {
                    true => self.replies.clocks[open.machine],
                    false => open.submitted + reliable(timeout),
                };
                (least..=it.clocks[open.machine] + reliable(timeout)).contains(until)
            }
            (None | Some(_), _) => false,
        });
        require(fits, "`until` does not follow from the claim's timeout")
    }

    pub(super) fn check_no_claim(&mut self, open: &OpenCall) -> Found {
        let Expected::Claim(request) = &open.expected else { return unchecked() };
        self.replies.defer(Deferred::Claim);
        let until = open.call.deadline.min(open.submitted + request.wait);
        require(self.replies.clocks[open.machine] >= until, "the call did not wait for records")
    }

    /// Whether a call would start a proc at removed records, which its node refuses by itself.
    fn would_skip_records(&self, open: &OpenCall) -> bool {
        let Expected::ProcChange { topic, op, .. } = &open.expected else { return false };
        let offset = if let ProcOp::Seek(offset) | ProcOp::Create { offset, .. } = op {
            Some(*offset)
        } else if let ProcOp::Configure { options, creates: true } = op {
            options.offset
        } else {
            None
        };
        offset.is_some_and(|offset| self.starts_at_removed(topic, offset))
    }

    fn check_commit(&mut self, open: &OpenCall, reply: &Reply) -> Found {
        let Some(ids) = self.replies.take_commit(open) else {
            // If the move to the dead-letter topic has an unknown outcome and the claim has ended
            // since, the node reports the failure of the claim as recorded.
            let timeout = open.call.deadline.since(open.submitted);
            let waited = self.replies.clocks[open.machine].since(open.submitted);
            let may_have_moved = open.fails_claim()
                && (waited >= timeout / 2 || self.has_forgotten_sessions())
                && self.replies.had_outcome(open, TransactionOutcome::Refused(TopicError::Fenced));
            return require(may_have_moved, "no unreported commit belongs to this call");
        };
        let due = if ids.is_empty() { Reply::Committed } else { Reply::Appended(ids) };
        if *reply == due { Ok(()) } else { Err(format!("the reply differs: expected {due:?}")) }
    }
}

impl Replies {
    pub(super) fn check_claim_refusal(
        &mut self,
        open: &OpenCall,
        request: &ClaimRequest,
        reply: &Reply,
    ) -> Found {
        let Reply::Topic(TopicOutcome::Refused(error)) = *reply else { return unchecked() };
        self.defer(Deferred::Claim);
        // The other refusals also result from queries, which `Deferred::Claim` covers.
        let needs_step = matches!(error, TopicError::WrongKind | TopicError::Full);
        let is_requested = |op: &Op<Bytes>| {
            matches!(op, Op::Topic { op: TopicOp::Proc { name, .. } | TopicOp::Register(name), .. }
                if request.procs.iter().any(|source| source.name == name))
        };
        let refusal = Outcome::Transaction(TransactionOutcome::Refused(error));
        let mut steps = self.during(open).iter().filter(|it| it.outcome == refusal);
        let has_step = steps.any(|it| it.ops().iter().any(is_requested));
        require(has_step || !needs_step, "no change of these procs was refused for this reason")
    }

    /// Whether a step of a call's transaction had this outcome.
    pub(super) fn had_outcome(&self, open: &OpenCall, outcome: TransactionOutcome) -> bool {
        let names_proc = |op: &Op<Bytes>| {
            matches!((op, &open.expected), (
                Op::Topic { op: TopicOp::Register(name) | TopicOp::Unregister(name), .. },
                Expected::ProcChange { name: own, .. },
            ) if name == own)
        };
        let outcome = Outcome::Transaction(outcome);
        let mut steps = self.during(open).iter().filter(|it| it.outcome == outcome);
        steps.any(|it| open.owns(it.ops()) || it.ops().iter().any(names_proc))
    }

    fn had_conflict(&self, open: &OpenCall, conflict: &Conflict) -> bool {
        let Conflict { op, partition, key, increment, .. } = conflict;
        let Expected::Transaction(ops) = &open.expected else { return false };
        let Some(condition) = ops.get(len_usize((*op).into())) else { return false };
        let failed = |it: &Applied| {
            let op = match (&it.outcome, increment) {
                (Outcome::Transaction(TransactionOutcome::Conflict { op }), None) => op,
                (
                    Outcome::Transaction(TransactionOutcome::NotIncremented { op, error }),
                    Some(its),
                ) if error == its => op,
                _ => return false,
            };
            open.owns(it.ops()) && as_given(it.ops()[len_usize((*op).into())].clone()) == *condition
        };
        let subject = condition.subject();
        *subject.0 == *partition && subject.1 == key && self.during(open).iter().any(failed)
    }

    /// Marks the step that committed a call's transaction as reported. Returns the ids of the
    /// call's appends, in the caller's order.
    fn take_commit(&mut self, open: &OpenCall) -> Option<Vec<LogId>> {
        let during = self.during(open);
        let steps_of = |txn: Option<TxnId>| {
            during.iter().filter(move |it| txn.is_some() && it.txn() == txn && it.has_succeeded())
        };
        let place = during.iter().position(|it| {
            let is_own = || open.owns(it.ops()) || steps_of(it.txn()).any(|it| open.owns(it.ops()));
            let is_prepare =
                matches!(it.command, Command::Transaction(TransactionCommand::Prepare { .. }));
            !it.is_reported && !is_prepare && it.has_succeeded() && is_own()
        })?;
        let mut placed: Vec<(Op<Bytes>, LogId)> = Vec::new();
        for it in steps_of(during[place].txn()).chain([&during[place]]) {
            if let Outcome::Placed { wall_ms: _, ids } = &it.outcome {
                let appends = it.ops().iter().filter(|op| op.is_append());
                placed.extend(appends.cloned().map(as_given).zip(ids.iter().copied()));
            }
        }
        let ops = if let Expected::Transaction(ops) = &open.expected { &ops[..] } else { &[] };
        let id_of = |op: &Op<Bytes>| Some(placed.iter().find(|(other, _)| other == op)?.1);
        let ids = ops.iter().filter(|op| op.is_append()).map(id_of).collect();
        self.journal[open.journal_start + place].is_reported = true;
        ids
    }
}

impl OpenCall {
    /// Whether the call reports a claim as failed.
    pub(super) fn fails_claim(&self) -> bool {
        matches!(&self.expected, Expected::ProcChange { op, .. }
            if matches!(ending_of(op), Some((_, Ending::Fail { .. }))))
    }

    /// Whether a step with these operations can belong to the call.
    fn owns(&self, step: &[Op<Bytes>]) -> bool {
        if let Expected::Transaction(ops) = &self.expected {
            return !step.is_empty() && step.iter().all(|op| ops.contains(&as_given(op.clone())));
        }
        let Expected::ProcChange { topic, name, op: own } = &self.expected else { return false };
        let is_own = |op: &ProcOp<Bytes>| match (ending_of(own), ending_of(op)) {
            (Some((own, Ending::Fail { .. })), Some((id, Ending::Bury))) => own == id,
            (Some(own), Some(ending)) => own == ending,
            _ => own == op,
        };
        step.iter().any(|op| {
            matches!(op, Op::Topic { topic: of, op: TopicOp::Proc { name: proc, op } }
                if (of, proc) == (topic, name) && is_own(op))
        })
    }
}

impl Applied {
    /// The operations of a transaction step. Other commands have none.
    fn ops(&self) -> &[Op<Bytes>] {
        let Command::Transaction(
            TransactionCommand::Transact { ops }
            | TransactionCommand::Prepare { ops, .. }
            | TransactionCommand::Decide { ops, .. },
        ) = &self.command
        else {
            return &[];
        };
        ops
    }

    fn txn(&self) -> Option<TxnId> {
        let Command::Transaction(
            TransactionCommand::Prepare { txn, .. } | TransactionCommand::Decide { txn, .. },
        ) = self.command
        else {
            return None;
        };
        Some(txn)
    }

    fn has_succeeded(&self) -> bool {
        use TransactionOutcome::{Committed, Prepared};
        matches!(self.outcome, Outcome::Placed { .. } | Outcome::Transaction(Committed | Prepared))
    }

    /// The timeout of a claim, if this command granted the claim, or extended a shared one.
    pub(super) fn timeout_of(&self, token: &ClaimToken) -> Option<Option<u64>> {
        let ClaimToken { topic, name, id } = token;
        if let Command::Proc { topic: of, name: proc, step: ProcStep::Take { .. } } = &self.command
            && let Outcome::Topic(TopicOutcome::Granted(grant)) = self.outcome
        {
            let Grant { first, claims, timeout } = grant;
            let granted = first..ClaimId { number: first.number + u64::from(claims), ..first };
            return ((of, proc) == (topic, name) && granted.contains(id)).then_some(Some(timeout));
        }
        if let Command::Proc { topic: of, name: proc, step } = &self.command
            && let ProcStep::Extend { id: extended, time } = step
            && self.outcome == Outcome::Topic(TopicOutcome::Done)
        {
            let is_its = id.is_shared() && (of, proc, extended) == (topic, name, id);
            return is_its.then_some(Some(*time));
        }
        let [Op::Topic { topic: of, op: TopicOp::Proc { name: proc, op } }] = self.ops() else {
            return None;
        };
        let ProcOp::Claim { id: granted, timeout, .. } = op else { return None };
        (self.has_succeeded() && (of, proc, granted) == (topic, name, id)).then_some(*timeout)
    }
}

/// The claim that an operation ends, and how. A node may use either form of an ending.
fn ending_of(op: &ProcOp<Bytes>) -> Option<(ClaimId, Ending)> {
    match *op {
        ProcOp::Ack(id) => Some((id, Ending::Ack)),
        ProcOp::Reclaim(id) => Some((id, Ending::Fail { delay: None })),
        ProcOp::Return { id, holder: None } => Some((id, Ending::Return)),
        ProcOp::End { id, ending } => Some((id, ending)),
        ProcOp::Return { .. }
        | ProcOp::Create { .. }
        | ProcOp::Destroy
        | ProcOp::Disable
        | ProcOp::Resume
        | ProcOp::Keep
        | ProcOp::Claim { .. }
        | ProcOp::Bury(_)
        | ProcOp::Configure { .. }
        | ProcOp::StoreError(_)
        | ProcOp::Seek(_) => None,
    }
}

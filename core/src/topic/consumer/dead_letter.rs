//! Reports claims as failed. A record that has used all its attempts moves to the dead-letter
//! topic.
//!
//! One transaction ends the claim and appends the dead letter. If that transaction does not commit,
//! the claim is reported as an ordinary failure. The proc then redelivers the record with a flag
//! that marks it as a dead letter, and the node that receives the record retries the move.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::{CallPurpose, Consumer, Place, ProcKey, Step, key, ops_of, refusal_in};
use crate::call::{Failure, Reply};
use crate::ids::RequestId;
use crate::shard::topic::command::{Ending, ProcOp, Publish, TopicError, TopicOp};
use crate::shard::topic::headers::{ERROR_BYTES_MAX, Origin};
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::query::{LastFailure, OpenClaim, TopicAnswer, TopicQuery};
use crate::shard::transaction::command::Op;
use crate::time::Instant;
use crate::transaction::coordinator::STEP_TIME;

/// A proc and one of its claims.
pub(crate) type ClaimKey = (ProcKey, ClaimId);

/// An application's call that reports a claim as failed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Failing {
    pub(crate) claim: ClaimKey,
    pub(crate) delay: Option<u64>,
    pub(crate) error: Option<String>,
    pub(crate) deadline: Instant,
}

/// The purpose of an internal call. Each `RequestId` identifies a [`Failing`] call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Checks whether the failed attempt was the record's last allowed attempt.
    Check(RequestId),
    Move(ClaimKey, Option<RequestId>),
    /// Reports the claim as failed. `may_have_moved` is set if an earlier move had an unknown
    /// outcome.
    Fail {
        request: Option<RequestId>,
        may_have_moved: bool,
    },
}

impl Consumer {
    /// Starts a call that reports a claim as failed.
    pub(crate) fn fail(&mut self, request: RequestId, failing: Failing) {
        let (((topic, name), id), deadline) = (failing.claim.clone(), failing.deadline);
        self.failing.insert(request, failing);
        let (query, what) = (TopicQuery::LastAttempt { name, id }, Purpose::Check(request));
        self.steps.push(Step::Ask { topic, query, deadline, what: CallPurpose::Failing(what) });
    }

    /// Moves the record of an open claim to its dead-letter topic. Without a call that reports a
    /// failure, `cause` is the letter's error.
    pub(super) fn move_dead_letter(
        &mut self,
        (proc, id): ClaimKey,
        (claim, cause): (OpenClaim, Option<LastFailure>),
        deadline: Instant,
        request: Option<RequestId>,
    ) {
        let cause = cause.map(|cause| cause.to_string());
        let error = request.and_then(|request| self.failing.get(&request)?.error.as_deref());
        let mut ops = ops_of(proc.clone(), ProcOp::End { id, ending: Ending::Bury });
        ops.extend(dead_letter(&proc, claim, error.or(cause.as_deref())));
        let what = CallPurpose::Failing(Purpose::Move((proc, id), request));
        self.steps.push(Step::Commit { ops, deadline, what });
    }

    /// Moves the offered record of a serial proc to its dead-letter topic.
    pub(super) fn bury(&mut self, now: Instant, place: Place, (id, claim): (ClaimId, OpenClaim)) {
        let call = self.all.get_mut(&place.0).expect("the call is pending");
        call.busy.insert(place.1);
        let (topic, name) = key(&call.spec.procs[place.1]);
        let (query, deadline) = (TopicQuery::Diagnose { name }, call.deadline.min(now + STEP_TIME));
        let what = CallPurpose::Diagnose(place, id, Box::new(claim));
        self.steps.push(Step::Ask { topic, query, deadline, what });
        self.advance(now, place.0);
    }

    /// The cause belongs to the offered record: any claim since the offer makes the burial fail.
    pub(super) fn on_diagnosed(
        &mut self,
        now: Instant,
        place: Place,
        offer: (ClaimId, OpenClaim),
        result: Result<Reply, Failure>,
    ) {
        let Some(call) = self.all.get_mut(&place.0) else { return };
        call.busy.remove(&place.1);
        if let Ok(Reply::TopicAnswer(answer)) = result
            && let TopicAnswer::Diagnosis(_, cause) = *answer
        {
            return self.commit_burial(now, place, offer, cause);
        }
        self.look_again(now, place);
    }

    fn commit_burial(
        &mut self,
        now: Instant,
        place: Place,
        (id, claim): (ClaimId, OpenClaim),
        cause: Option<LastFailure>,
    ) {
        let proc = key(&self.all[&place.0].spec.procs[place.1]);
        let mut ops = ops_of(proc.clone(), ProcOp::Bury(id));
        ops.extend(dead_letter(&proc, claim, cause.map(|cause| cause.to_string()).as_deref()));
        self.repair(now, place, ops);
    }

    pub(super) fn on_failing(
        &mut self,
        now: Instant,
        purpose: Purpose,
        result: Result<Reply, Failure>,
    ) {
        match purpose {
            Purpose::Check(request) => {
                let Some(failing) = self.failing.get(&request) else { return };
                let (key, left) = (failing.claim.clone(), failing.deadline.since(now));
                let Ok(Reply::TopicAnswer(answer)) = result else {
                    return self.end_failing(Some(request), result);
                };
                let TopicAnswer::Claims { mut claims, .. } = *answer else {
                    return self.end_failing(Some(request), Err(Failure::Malformed));
                };
                match claims.pop().filter(|it| it.dead_letter.is_some() && it.page.logs.len() == 1)
                {
                    // Reserve half of the time to report the failure if the move does not commit.
                    Some(claim) => {
                        self.move_dead_letter(key, (claim, None), now + left / 2, Some(request));
                    }
                    None => self.send_failure(now, key, Some(request), false),
                }
            }
            Purpose::Move(key, request) => match refusal_in(&result) {
                None if result.as_ref().is_ok_and(Reply::is_committed) => {
                    self.end_failing(request, Ok(Reply::Committed));
                }
                None | Some(TopicError::Full) => {
                    self.send_failure(now, key, request, result == Err(Failure::OutcomeUnknown));
                }
                Some(_) => self.end_failing(request, result),
            },
            Purpose::Fail { request, may_have_moved } => {
                let is_over = refusal_in(&result) == Some(TopicError::Fenced);
                let result = match result {
                    Ok(_) if may_have_moved && is_over => Ok(Reply::Committed),
                    Err(_) if may_have_moved => Err(Failure::OutcomeUnknown),
                    result => result,
                };
                self.end_failing(request, result);
            }
        }
    }

    /// Reports a claim as failed. No retry is needed: if the report is lost, the claim times out.
    fn send_failure(
        &mut self,
        now: Instant,
        (proc, id): ClaimKey,
        request: Option<RequestId>,
        may_have_moved: bool,
    ) {
        let failing = request.and_then(|request| self.failing.get(&request));
        let (delay, deadline) =
            failing.map_or((None, now + STEP_TIME), |it| (it.delay, it.deadline));
        let mut ops = ops_of(proc.clone(), ProcOp::End { id, ending: Ending::Fail { delay } });
        let error = failing.and_then(|failing| failing.error.as_deref());
        if let Some(error) = error.filter(|_| !id.is_shared()) {
            let kept = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
            ops.extend(ops_of(proc, ProcOp::StoreError(Bytes::copy_from_slice(kept.as_bytes()))));
        }
        let what = CallPurpose::Failing(Purpose::Fail { request, may_have_moved });
        self.steps.push(Step::Commit { ops, deadline, what });
    }

    pub(super) fn end_failing(
        &mut self,
        request: Option<RequestId>,
        result: Result<Reply, Failure>,
    ) {
        if let Some(request) = request.filter(|request| self.failing.remove(request).is_some()) {
            self.steps.push(Step::Reply { request, result });
        }
    }
}

/// The operation that appends the first record of a claim to its dead-letter topic.
fn dead_letter(
    (topic, proc): &ProcKey,
    claim: OpenClaim,
    error: Option<&str>,
) -> Option<Op<Bytes>> {
    let (log, headers) = claim.page.into_records().next()?;
    let origin = Origin { topic, id: log.id, proc, attempts: claim.attempts, error };
    let headers = Vec::from([headers.with_origin(origin).encoded().clone()]);
    let records = Publish { bodies: Vec::from([log.body]), headers, due: None };
    Some(Op::Topic {
        topic: claim.dead_letter?,
        op: TopicOp::Publish { ms: None, number: 0, records },
    })
}

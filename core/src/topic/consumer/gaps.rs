//! Refuses to create or move a proc if it would skip removed records. The check precedes the
//! change, so a refusal changes nothing.
//!
//! # Limits
//!
//! The check and the change are two steps. A proc skips records that are removed between them.

use bytes::Bytes;

use super::{CallPurpose, Consumer, Place, ProcKey, Step, key, refusal_in};
use crate::call::{Failure, Reply};
use crate::ids::RequestId;
use crate::shard::topic::command::{ProcOp, TopicError, TopicOutcome};
use crate::shard::topic::id::is_subscription;
use crate::shard::topic::query::{TopicAnswer, TopicQuery};
use crate::shard::topic::start::Start;
use crate::time::Instant;
use crate::transaction::coordinator::STEP_TIME;

/// An application's call that creates or moves a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Positioning {
    pub(crate) proc: ProcKey,
    pub(crate) op: ProcOp<Bytes>,
    pub(crate) deadline: Instant,
    pub(crate) start: Start,
}

/// The purpose of an internal call. Each `RequestId` identifies a [`Positioning`] call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Looks for a gap.
    Records(RequestId),
    /// Reads the proc, which may already be beyond the gap.
    Proc(RequestId),
    /// Looks for a gap, for a claim call that has to create its proc.
    Claim(Place, Start),
}

impl Positioning {
    /// Returns `None` unless `op` starts a proc at a particular record.
    pub(crate) fn start_of(op: &ProcOp<Bytes>) -> Option<Start> {
        if let ProcOp::Seek(offset) | ProcOp::Create { offset, .. } = op {
            Start::of_offset(*offset)
        } else if let ProcOp::Configure { options, creates: true } = op {
            Start::of_offset(options.offset?)
        } else {
            None
        }
    }

    /// Whether the proc would skip a gap at its start. An existing proc ignores the offset of a
    /// creation. A seek forward passes a gap only in a queue, whose finished jobs are removed.
    fn skips_gap(&self, proc: &Result<Reply, Failure>) -> bool {
        let is_seek = matches!(self.op, ProcOp::Seek(_));
        if let Some(TopicAnswer::Proc(info)) = answer_in(proc) {
            return is_seek && self.start.precedes(info.next);
        }
        !is_seek && refusal_in(proc) == Some(TopicError::NoProc)
    }
}

impl Consumer {
    /// Starts a call. It ends with a reply, or continues with a [`Step::Change`].
    pub(crate) fn position(&mut self, request: RequestId, call: Positioning) {
        self.ask_for(&call, call.start.query(), Purpose::Records(request));
        self.positioning.insert(request, call);
    }

    /// Ends the pending creation of a subscription, which must not overtake its removal.
    pub(crate) fn on_destroying(&mut self, proc: &ProcKey) {
        let is_ended = |call: &Positioning| call.proc == *proc && is_subscription(&proc.1);
        self.end_positioning(is_ended, Failure::Interrupted);
    }

    pub(super) fn end_positioning(
        &mut self,
        is_ended: impl Fn(&Positioning) -> bool,
        failure: Failure,
    ) {
        self.positioning.retain(|&request, call| {
            let ends = is_ended(call);
            if ends {
                self.steps.push(Step::Reply { request, result: Err(failure.clone()) });
            }
            !ends
        });
    }

    /// Looks for a gap before a claim call creates its proc.
    pub(super) fn check_start(&mut self, now: Instant, place: Place, start: Start) {
        let call = self.all.get_mut(&place.0).expect("the call is pending");
        call.busy.insert(place.1);
        let (topic, _) = key(&call.spec.procs[place.1]);
        let (query, deadline) = (start.query(), call.deadline.min(now + STEP_TIME));
        let what = CallPurpose::Gap(Purpose::Claim(place, start));
        self.steps.push(Step::Ask { topic, query, deadline, what });
        self.advance(now, place.0);
    }

    pub(super) fn on_checked(
        &mut self,
        now: Instant,
        purpose: Purpose,
        result: Result<Reply, Failure>,
    ) {
        match purpose {
            Purpose::Records(request) => {
                let Some(call) = self.positioning.remove(&request) else { return };
                match answer_in(&result) {
                    None => self.steps.push(Step::Reply { request, result }),
                    Some(TopicAnswer::Again) => self.position(request, call),
                    Some(answer) if call.start.has_gap(answer) => {
                        let query = TopicQuery::Proc { name: call.proc.1.clone(), waits: false };
                        self.ask_for(&call, query, Purpose::Proc(request));
                        self.positioning.insert(request, call);
                    }
                    Some(_) => self.steps.push(Step::Change(request, call.into())),
                }
            }
            Purpose::Proc(request) => {
                let Some(call) = self.positioning.remove(&request) else { return };
                self.steps.push(match result {
                    Err(_) => Step::Reply { request, result },
                    Ok(_) if call.skips_gap(&result) => Step::Reply { request, result: Ok(GAP) },
                    Ok(_) => Step::Change(request, call.into()),
                });
            }
            Purpose::Claim(place, start) => {
                let Some(call) = self.all.get_mut(&place.0) else { return };
                call.busy.remove(&place.1);
                match answer_in(&result) {
                    None | Some(TopicAnswer::Again) => self.look_again(now, place),
                    Some(answer) if start.has_gap(answer) => self.end(place.0, Ok(GAP)),
                    Some(_) => self.create(now, place),
                }
            }
        }
    }

    fn ask_for(&mut self, call: &Positioning, query: TopicQuery, purpose: Purpose) {
        let (topic, what) = (call.proc.0.clone(), CallPurpose::Gap(purpose));
        self.steps.push(Step::Ask { topic, query, deadline: call.deadline, what });
    }
}

fn answer_in(result: &Result<Reply, Failure>) -> Option<&TopicAnswer> {
    if let Ok(Reply::TopicAnswer(answer)) = result { Some(answer) } else { None }
}

const GAP: Reply = Reply::Topic(TopicOutcome::Refused(TopicError::Collected));

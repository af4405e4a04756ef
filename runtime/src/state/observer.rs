//! Follows the calls that a program makes on a simulated host. It records them and their leases for
//! the timeline, and applies the fault `lose_responses`.

pub(crate) mod text;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use ring_core::call::{
    Action, Failure, KeyAction, Reply, SemaphoreAction, TopicAction, TransactionAction,
};
use ring_core::event::Event;
use ring_core::ids::{RequestId, Token};
use ring_core::ordered::OrdMap;
use ring_core::shard::command::show_name;
use ring_core::shard::semaphore::command::Want;
use ring_core::shard::topic::command::{ProcOp, TopicCommand, TopicError, TopicOutcome};
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::topic::job::query::JobQuery;
use ring_core::shard::topic::query::TopicQuery;
use ring_core::shard::transaction::command::Op;
use ring_core::time::Instant;

use super::calls::{Answer, error_in, is_lookup};
use crate::error::Error;
use crate::error::operation::Operation;
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::sys::world::lane::Lane;
use crate::sys::world::timeline::{Band, Bar, Verdict};

/// Set by the benchmark that counts the cost of calls on simulated hosts.
pub(crate) static IS_DISABLED: AtomicBool = AtomicBool::new(false);

/// The observer of one node.
pub(crate) struct Observer {
    lane: Arc<Lane>,
    clock: Clock,
    /// The leases on the timeline, by holder and name.
    leases: Mutex<OrdMap<(Bytes, String), Lease>>,
}

/// A call in flight.
pub(super) struct Observed {
    observer: Arc<Observer>,
    partition: String,
    action: Action,
    bar: Option<Bar>,
}

struct Lease {
    /// The call that has acquired it.
    request: RequestId,
    token: Token,
    until: Instant,
    bar: Bar,
}

impl Observer {
    pub(crate) fn new(lane: Arc<Lane>, clock: Clock) -> Arc<Self> {
        Arc::new(Self { lane, clock, leases: Mutex::default() })
    }

    /// Returns `None` for a call that the library makes to clean up.
    pub(super) fn on_call(self: &Arc<Self>, name: &str, action: &Action) -> Option<Box<Observed>> {
        if let Action::Semaphore(action) = action {
            self.on_semaphore_call(name, action);
        }
        if is_upkeep(action) {
            return None;
        }
        let operation = Operation::of(name, action).to_string();
        Some(Box::new(Observed {
            observer: Arc::clone(self),
            partition: name.to_owned(),
            action: action.clone(),
            bar: self.lane.record_call(&operation, &text::arguments(action)),
        }))
    }

    pub(crate) fn on_event(&self, event: &Event) {
        if let Event::LeaseLost { name, holder, token } = event {
            self.end_lease(name, holder, Some(*token), (Verdict::Failed, "lost"));
        } else if let Event::LeaseRenewed { name, holder, token, until } = event {
            self.renew(name, holder, *token, *until);
        }
    }

    /// A lease ends when its release begins: the next holder may get it before the response comes.
    fn on_semaphore_call(&self, name: &str, action: &SemaphoreAction) {
        if let SemaphoreAction::Release { holder, token } = action {
            self.end_lease(name, holder, *token, RELEASED);
        } else if let SemaphoreAction::Cancel(request) = action {
            self.leases.lock().retain(|_, lease| lease.request != *request);
        } else if let SemaphoreAction::ReleaseAll = action {
            for lease in std::mem::take(&mut *self.leases.lock()).into_values() {
                lease.bar.report(Verdict::Ok, "its node has closed");
            }
        }
    }

    fn on_reply(&self, request: RequestId, name: &str, action: &Action, reply: &Reply) {
        if let (Action::Semaphore(action), &Reply::Held { token, until }) = (action, reply) {
            if let SemaphoreAction::Acquire { holder, want, .. } = action {
                self.begin_lease(request, (holder.clone(), name.to_owned()), *want, token);
            }
            if let SemaphoreAction::Acquire { holder, .. } | SemaphoreAction::Renew { holder, .. } =
                action
            {
                self.renew(name, holder, token, until);
            }
        } else if let Action::Transaction(TransactionAction::Commit { ops }) = action
            && reply.is_committed()
        {
            for op in ops {
                if let Op::Release { name, holder, token } = op {
                    self.end_lease(&show_name(name), holder, Some(*token), RELEASED);
                }
            }
        }
    }

    fn begin_lease(&self, request: RequestId, key: (Bytes, String), want: Want, token: Token) {
        let now = self.clock.instant();
        let mut leases = self.leases.lock();
        // No event reports the expiry of a lease that the program renews by itself.
        if leases.len().is_multiple_of(SWEEP_EVERY) {
            leases.retain(|_, lease| lease.until >= now);
        }
        if leases.get(&key).is_none_or(|lease| lease.token != token)
            && let Some(bar) = self.lane.begin_bar(Band::Lease, &text::lease(&key.1, want, token))
        {
            leases.insert(key, Lease { request, token, until: now, bar });
        }
    }

    fn renew(&self, name: &str, holder: &Bytes, token: Token, until: Instant) {
        let left = until.since(self.clock.instant());
        if let Some(lease) = self.leases.lock().get_mut(&(holder.clone(), name.to_owned()))
            && lease.token == token
        {
            lease.until = until;
            lease.bar.expire_in(u64::try_from(left.as_millis()).unwrap_or(u64::MAX));
        }
    }

    fn end_lease(&self, name: &str, holder: &Bytes, token: Option<Token>, end: (Verdict, &str)) {
        let key = (holder.clone(), name.to_owned());
        let mut leases = self.leases.lock();
        if let Some(lease) = leases.get(&key)
            && token.is_none_or(|token| token == lease.token)
        {
            lease.bar.report(end.0, end.1);
            leases.remove(&key);
        }
    }
}

impl Observed {
    /// Ends the call with core's result. Returns the result that the caller receives.
    pub(super) fn end(&self, request: RequestId, answer: Answer) -> Answer {
        if let Some(error) = error_in(&answer) {
            self.fail(&error);
            return answer;
        }
        let reply = answer?;
        self.observer.on_reply(request, &self.partition, &self.action, &reply);
        // Such a reply holds no claim and no lease, so its loss leaves nothing to cancel.
        let is_lost = writes_data(&self.action)
            && has_written(&reply)
            && self.observer.lane.process.loses_response();
        if let Some(bar) = &self.bar {
            let (verdict, outcome) = text::outcome(&reply);
            bar.report(verdict, &outcome);
            if is_lost {
                bar.report(Verdict::Unknown, "response lost: the program saw an unknown outcome");
            } else if matches!(&reply, Reply::Changes { changes, .. } if changes.is_empty()) {
                bar.discard();
            }
        }
        if is_lost { Err(Failure::OutcomeUnknown.into()) } else { Ok(reply) }
    }

    pub(super) fn fail(&self, error: &Error) {
        let Some(bar) = &self.bar else { return };
        let is_missing = is_lookup(&self.action) && *error == TopicError::NoProc.into();
        // The library first tries to change a queue, and then creates it.
        let is_probe = is_missing
            && matches!(
                self.action,
                Action::Topic(TopicAction::Job { command: JobCommand::Configure { .. }, .. })
            );
        if is_probe || (is_poll(&self.action) && error.is_transient()) {
            bar.discard();
        } else if is_missing {
            bar.report(Verdict::Ok, "not found");
        } else {
            report_error(bar, error);
        }
    }
}

pub(crate) fn report_error(bar: &Bar, error: &Error) {
    let verdict = if error.is_outcome_unknown() { Verdict::Unknown } else { Verdict::Failed };
    bar.report(verdict, &error.to_string());
}

fn is_upkeep(action: &Action) -> bool {
    matches!(
        action,
        Action::ScanClose { .. }
            | Action::Semaphore(SemaphoreAction::Cancel(_) | SemaphoreAction::ReleaseAll)
            | Action::Topic(
                TopicAction::Cancel(_)
                    | TopicAction::Close
                    | TopicAction::Proc { op: ProcOp::Keep | ProcOp::Return { .. }, .. }
                    | TopicAction::Job { command: JobCommand::Defer { delay: 0, .. }, .. }
            )
    )
}

/// Whether the library repeats the call after a transient error, which the program does not see.
fn is_poll(action: &Action) -> bool {
    matches!(
        action,
        Action::Watch { after: Some(_), .. }
            | Action::Semaphore(SemaphoreAction::Leader { known: Some(_) })
            | Action::Topic(TopicAction::Ask {
                query: TopicQuery::Follow { .. }
                    | TopicQuery::Job { query: JobQuery::Wait(_), .. }
                    | TopicQuery::Proc { waits: true, .. },
                ..
            })
    )
}

/// Whether the call writes keys, records or jobs.
fn writes_data(action: &Action) -> bool {
    if let Action::Transaction(TransactionAction::Commit { ops }) = action {
        return ops.iter().any(|op| match op {
            Op::Put { .. }
            | Op::PutWith { .. }
            | Op::Delete { .. }
            | Op::Increment { .. }
            | Op::IncrementWith { .. }
            | Op::Expire { .. } => true,
            Op::Topic { .. } => op.is_append(),
            Op::Expect { .. }
            | Op::ExpectRange { .. }
            | Op::ExpectHeld { .. }
            | Op::Release { .. } => false,
        });
    }
    matches!(
        action,
        Action::Put { .. }
            | Action::Delete { .. }
            | Action::CompareAndSet { .. }
            | Action::Batch { .. }
            | Action::Key(KeyAction::Write(_))
            | Action::Topic(
                TopicAction::Write(TopicCommand::Commit { .. } | TopicCommand::Publish { .. })
                    | TopicAction::Job { command: JobCommand::Add { .. }, .. }
            )
    )
}

fn has_written(reply: &Reply) -> bool {
    reply.is_committed()
        || matches!(
            reply,
            Reply::Written { .. }
                | Reply::Deleted { .. }
                | Reply::Compared { swapped: true, .. }
                | Reply::Incremented { .. }
                | Reply::Topic(TopicOutcome::Appended(_) | TopicOutcome::Published(_))
        )
}

const RELEASED: (Verdict, &str) = (Verdict::Ok, "released");
/// Expired leases are removed whenever the number of leases is a multiple of this.
const SWEEP_EVERY: usize = 256;

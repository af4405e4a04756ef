//! Topics and procs.
//!
//! | file | contents |
//! |---|---|
//! | `read.rs` | the readers, which decode the structs in `header/topic.rs` |
//! | `commit.rs` | decoding of commits and acks |
//! | `mod.rs` | operations that are a single call to core |
//! | `encode.rs` | encoding of ids, claims and states for events |
//! | `claims.rs` | claims and subscriptions, which are undone if the host never receives them |
//! | `tasks.rs` | operations that run a future of the Rust API |
//! | `work.rs` | worker loops and their runs |

mod claims;
pub(crate) mod commit;
pub(crate) mod encode;
pub(crate) mod read;
pub(crate) mod tasks;
pub(crate) mod work;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::errors::TopicError;
use libring::raw::{
    Action, Appends, Op, ProcOp, Reply, TopicAction, TopicOutcome, TransactionAction, Written,
};
use libring::{Added, ClaimToken, Error, Prune};
use ring_core::ids::len_usize;
use ring_core::shard::topic::command::TopicCommand;
use ring_core::shard::topic::job::command::NOT_KEPT;

use crate::error::Fault;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::op::retried;
use crate::queue::Event;

/// A call to core that operates on topics.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) topic: String,
    pub(crate) action: Action,
    pub(crate) ending: Ending,
}

/// The post-processing that an operation applies to core's reply.
#[derive(Debug)]
pub(crate) enum Ending {
    Plain,
    /// A commit of this number of records to one topic.
    Run(u64),
    /// A commit with a deduplication key.
    Deduplicated {
        reports_cancelled: bool,
    },
    /// The addition of a job with a ref.
    NamedJob,
    /// The state of one topic.
    Described {
        has_scheduled: bool,
    },
    /// An extension of a claim, with the time in nanoseconds for which the claim is sure to stay
    /// open.
    Extension(u64),
    /// A claim with its RING_WITH_HEADERS and RING_ARG_SKIP_TRANSIENT.
    Claim {
        has_headers: bool,
        skips_transient: bool,
    },
    /// A commit to several topics, or a commit with an ack.
    Commit(Appends),
    /// A transaction. For each of core's operations except appends, the vector holds the index of
    /// the step that the host passed, so that a conflict can name that step.
    Steps(Appends, Vec<u32>),
}

impl Call {
    pub(crate) fn transaction(ops: Vec<Op<Bytes>>, ending: Ending) -> Self {
        let action = Action::Transaction(TransactionAction::Commit { ops });
        Self { topic: String::new(), action, ending }
    }

    /// How long a claim waits for records; `None` for other calls.
    pub(crate) fn wait(&self) -> Option<Duration> {
        let Action::Topic(action) = &self.action else { return None };
        action.claim_request().map(|request| request.wait)
    }

    fn new(topic: &[u8], action: TopicAction) -> Self {
        Self { topic: text(topic), action: Action::Topic(action), ending: Ending::Plain }
    }

    fn on_proc(topic: &[u8], name: Bytes, op: ProcOp<Bytes>) -> Self {
        Self::new(topic, TopicAction::Proc { name, op })
    }

    /// Returns a claim that never reached the host.
    pub(crate) fn withdraw(token: &ClaimToken) -> Self {
        Self::new(&token.topic, TopicAction::withdraw(token))
    }

    /// Returns a claim that the host has received.
    fn release(token: &ClaimToken) -> Self {
        let op = ProcOp::Return { id: token.id, holder: None };
        Self::on_proc(&token.topic, token.name.clone(), op)
    }
}

impl Ending {
    /// Builds the operation's completion event. `done` is the default conversion of a reply to an
    /// event.
    pub(crate) fn event(
        &self,
        answer: Result<Reply, Error>,
        done: impl FnOnce(Result<Reply, Error>) -> Event,
    ) -> Event {
        match (self, &answer) {
            (
                Self::Deduplicated { .. } | Self::NamedJob,
                &Ok(Reply::Topic(TopicOutcome::Published(receipt))),
            ) => Event {
                a: receipt.is_duplicate.into(),
                b: receipt.is_scheduled.into(),
                ..done(answer)
            },
            (&Self::Extension(a), Ok(Reply::Topic(TopicOutcome::Done))) => {
                Event { a, ..done(answer) }
            }
            (&Self::Described { has_scheduled }, Ok(Reply::TopicAnswer(_))) => {
                encode::described(answer, has_scheduled, done)
            }
            _ => done(self.apply(answer)),
        }
    }

    /// Whether the host has requested the headers of claimed records.
    pub(crate) fn has_headers(&self) -> bool {
        matches!(self, Self::Claim { has_headers: true, .. })
    }

    /// Whether a claim reports a transient error as if there were no records.
    pub(crate) fn skips_transient(&self) -> bool {
        matches!(self, Self::Claim { skips_transient: true, .. })
    }

    /// Converts the reply for the host, so that `Appended` has the id of every record.
    fn apply(&self, answer: Result<Reply, Error>) -> Result<Reply, Error> {
        Ok(match (self, answer?) {
            (Self::Run(count), Reply::Topic(TopicOutcome::Appended(first))) => {
                Reply::Appended((0..*count).map(|place| first.plus(place)).collect())
            }
            (Self::Commit(logs) | Self::Steps(logs, _), Reply::Appended(firsts)) => {
                Reply::Appended(logs.ids(&firsts)?)
            }
            (Self::Commit(_), Reply::Topic(TopicOutcome::Refused(TopicError::Acked))) => {
                Reply::Committed
            }
            (Self::Steps(_, places), Reply::Conflict(mut conflict)) => {
                conflict.op = *places.get(len_usize(conflict.op.into())).unwrap_or(&conflict.op);
                Reply::Conflict(conflict)
            }
            // `Added` explains this refusal of a ref.
            (
                Self::NamedJob | Self::Steps(..),
                reply @ Reply::Topic(TopicOutcome::Refused(NOT_KEPT)),
            ) => Reply::Appended(Added::of(reply)?.ids),
            (_, reply) => reply,
        })
    }
}

pub(super) fn begin(handle: &Arc<Handle>, ticket: Ticket, call: Call) -> Result<u64, Fault> {
    if let Some(wait) = call.wait() {
        return claims::begin_claim(handle, ticket, wait, call);
    }
    let Call { topic, action, ending } = call;
    if retried::is_retried(&action, &ending) {
        return retried::begin(handle, ticket, &topic, action, ending);
    }
    // Only an age of 0 needs the check of the Rust API, which takes a further call.
    if let Some((prune, interval)) = without_age(&action) {
        let topic = handle.node.topic(&topic).with_deadline(handle.timeout_of(&ticket));
        return task::spawn(handle, ticket, Policy::short(Effect::Write), async move {
            let removed = match interval {
                Some(interval) => topic.retain(prune, interval).await.map(|()| 0),
                None => topic.gc(prune).await,
            };
            Ok((removed?, Bytes::new()))
        });
    }
    let Action::Topic(TopicAction::Write(command)) = action else {
        return handle.start_call(ticket, &topic, action, move |handle, ticket, reply| {
            ending.event(reply, |reply| handle.event_of(ticket, reply))
        });
    };
    let (this, timeout) = (Arc::clone(handle), ticket.timeout);
    let on_written = move |request, written: Written| {
        this.end_call(ticket, request, |ticket| {
            let mut event = ending.event(written.result, |reply| this.event_of(ticket, reply));
            if let Ending::Deduplicated { reports_cancelled: true } = ending {
                event.a += u64::from(written.is_cancelled_duplicate);
            }
            event
        });
    };
    let begun = handle.node.submit_write(&topic, command, timeout, on_written);
    begun.map(|request| request.0).map_err(|error| handle.fault(error))
}

/// The limits of a gc or a retention rule with an age of 0, and the interval of the rule.
fn without_age(action: &Action) -> Option<(Prune, Option<Duration>)> {
    let Action::Topic(TopicAction::Write(command)) = action else { return None };
    let (excess, interval) = if let TopicCommand::Retain(Some(rule)) = command {
        (rule.excess, Some(Duration::from_nanos(rule.interval)))
    } else if let TopicCommand::Collect(excess) = command {
        (*excess, None)
    } else {
        return None;
    };
    let prune = Prune { age: Some(Duration::ZERO), bytes: excess.bytes, count: excess.count };
    (excess.age == Some(0)).then_some((prune, interval))
}

pub(crate) fn text(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

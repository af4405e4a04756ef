//! Calls on topics and procs.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::format;
use crate::ids::{GroupId, RequestId};
use crate::shard::topic::command::{ProcOp, ProcRules, TopicCommand};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::{ClaimId, ClaimToken, Offset};
use crate::shard::topic::job::command::JobCommand;
use crate::shard::topic::job::query::JobDetails;
use crate::shard::topic::job::view::Relations;
use crate::shard::topic::options::GivenOptions;
use crate::shard::topic::query::{Log, TopicQuery};
use crate::time::Instant;

/// An operation on a topic. The call's `partition` field holds the topic's name. A topic whose name
/// begins with `{partition}` is stored in the shard of that partition. Any operation can return
/// `Reply::Topic` with a refusal. To commit to several topics, or to commit together with an ack,
/// use a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicAction {
    /// Appends or removes records. Returns `Reply::Topic`. Writes to one topic keep their order.
    Write(TopicCommand<Bytes>),
    /// Runs a query. Returns `Reply::TopicAnswer`.
    Ask {
        /// The query.
        query: TopicQuery,
        /// For list queries, the shard to list if it is not the topic's shard.
        shard: Option<GroupId>,
    },
    /// Changes a proc. Returns `Reply::Committed`. If the call creates a subscription, the node
    /// keeps renewing the subscription until another call destroys it.
    Proc {
        /// The proc.
        name: Bytes,
        /// Any operation except `Claim`, `Bury` and `Keep`.
        op: ProcOp<Bytes>,
    },
    /// Ends a pending `ClaimWith` call with `Interrupted`. Returns `Reply::Committed`. The call's
    /// partition is ignored.
    Cancel(RequestId),
    /// Ends the node's `ClaimWith` calls and subscriptions before it closes. Releases the claims
    /// that were granted but never delivered to a caller. Returns `Reply::Committed` when that is
    /// done, or at the deadline.
    Close,
    /// Claims the next records from one of several procs. The node writes the options in `given` to
    /// each proc before it first claims from that proc. Returns `Reply::Delivered`, or
    /// `Reply::Unclaimed` if there are no records. The call's partition is ignored.
    ClaimWith {
        /// The claim.
        wish: ClaimRequest,
        /// The options for each proc in `wish.procs`, in the same order.
        given: Vec<GivenOptions>,
        /// The number of extra claims that the node may prefetch from a *shared* proc (a work queue
        /// with many concurrent consumers), so that the next calls return at once. The node
        /// releases a prefetched claim if no call takes it within 100 ms. Use a nonzero value only
        /// while handlers take less than [`AHEAD_RUN_TIME`].
        ahead: u32,
    },
    /// Marks a claim as failed, as `ProcOp::Reclaim` does. If the claim was the record's last
    /// allowed attempt, the node moves the record to the dead-letter topic. Returns
    /// `Reply::Committed`.
    Fail {
        /// The proc.
        name: Bytes,
        /// The claim.
        id: ClaimId,
        /// The delay before the next delivery; `None` uses the proc's backoff.
        delay: Option<Duration>,
        /// The error text to store in the dead letter's headers.
        error: Option<String>,
    },
    /// Extends a claim, so that it stays open for at least `time` from now. Returns `Reply::Topic`.
    /// To allow for clock drift, the caller may rely on the claim only for the shorter duration
    /// that [`countable`](crate::shard::semaphore::command::countable) returns for `time`. That
    /// duration starts just before the call is submitted.
    Extend {
        /// The proc.
        name: Bytes,
        /// The claim.
        id: ClaimId,
        /// The time for which the claim stays open: 100 ms to 10 years.
        time: Duration,
    },
    /// Changes the queue whose topic is the call's partition. Returns `Reply::Topic`. Additions to
    /// one queue keep their order.
    Job {
        /// The queue's proc.
        name: Bytes,
        /// Any command except the steps of a schedule.
        command: JobCommand<Bytes>,
    },
}

/// A request to claim records.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClaimRequest {
    /// The procs to claim from. Successive calls rotate among the procs that have records.
    pub procs: Vec<Source>,
    /// Maximum number of records. A claim has fewer if their total size would exceed the byte limit
    /// of a scan page.
    pub count: u32,
    /// The maximum time to wait for records, bounded by the call's deadline. Zero does not wait.
    pub wait: Duration,
    /// Whether a disabled proc is treated as having no records. Otherwise the call is refused.
    pub skips_disabled: bool,
}

/// A proc to claim from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    /// Its topic.
    pub topic: Bytes,
    /// Its name.
    pub name: Bytes,
    /// The offset and rules with which to create the proc if it does not exist. With `None` it must
    /// exist.
    pub create: Option<(Offset, ProcRules<Bytes>)>,
}

/// Records that the caller has claimed exclusively.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claimed {
    /// The token that is needed to end the claim.
    pub token: ClaimToken,
    /// The records, in order. There is at least one.
    pub logs: Vec<Log>,
    /// The number of consecutive failed claims on the proc before this one.
    pub reclaims: u32,
    /// The claim does not time out before this time. `None` means that it never times out.
    pub until: Option<Instant>,
}

/// A [`Claimed`] together with its records' headers and the proc's backoff flag.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Delivery {
    /// The claim. For a shared proc, `reclaims` is the number of failed attempts of its record.
    pub claimed: Claimed,
    /// The headers of each record. The list is empty if no record has headers.
    pub headers: Vec<Headers>,
    /// Whether the proc itself delays the next delivery after a failure, so that the caller does
    /// not have to pause. Always true for a shared proc.
    pub has_backoff: bool,
    /// Whether the records may have killed earlier workers, because their claims timed out
    /// repeatedly. The caller should hold no other claim while it processes them.
    pub runs_alone: bool,
    /// Whether a program has received the records before: an attempt has failed or timed out, or,
    /// since format 12, a program has released or postponed the job.
    pub was_delivered: bool,
    /// The timeout with which the claim was granted.
    pub timeout: Option<Duration>,
    /// The details of a queue's job, unless it is plain and was never granted before.
    pub job: Option<Box<JobDetails>>,
    /// The job's ref, parent and children, if it has any.
    pub relations: Option<Box<Relations>>,
}

impl TopicAction {
    /// Returns a claim that has reached no program. A job keeps its place and its turn, and does
    /// not count as delivered. As after `ProcOp::Return`, the node repeats the command until its
    /// outcome is known, even if the call has failed.
    #[must_use]
    pub fn withdraw(token: &ClaimToken) -> Self {
        let (name, id) = (token.name.clone(), token.id);
        match id.is_shared() {
            true => Self::Job { name, command: JobCommand::defer(id, 0) },
            false => Self::Proc { name, op: ProcOp::Return { id, holder: None } },
        }
    }

    /// The claim request, if this action is a claim.
    #[must_use]
    pub fn claim_request(&self) -> Option<&ClaimRequest> {
        let Self::ClaimWith { wish: request, .. } = self else {
            return None;
        };
        Some(request)
    }

    /// The format that introduced this action's command or query.
    pub(super) fn since(&self) -> u8 {
        match self {
            Self::Write(command) => command.since(),
            Self::Job { command, .. } => command.since(),
            Self::Ask { query: TopicQuery::Job { query, .. }, .. } => query.since(),
            Self::Proc { op, .. } => op.since(),
            Self::Ask { .. }
            | Self::ClaimWith { .. }
            | Self::Fail { .. }
            | Self::Extend { .. }
            | Self::Cancel(_)
            | Self::Close => format::AUTOMATIC,
        }
    }

    /// The approximate size in bytes of the action's record bodies or its list of procs.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Write(TopicCommand::Commit { bodies }) => {
                bodies.iter().map(|body| body.len() + 1).sum()
            }
            Self::Write(TopicCommand::Publish { records, .. }) => records.weight(),
            Self::Job { command, .. } => command.weight(),
            Self::Fail { error, .. } => error.as_ref().map_or(0, String::len),
            Self::ClaimWith { wish: request, given, .. } => {
                size_of_val(&*request.procs) + size_of_val(&**given)
            }
            Self::Write(_)
            | Self::Ask { .. }
            | Self::Proc { .. }
            | Self::Extend { .. }
            | Self::Cancel(_)
            | Self::Close => 0,
        }
    }
}

/// A worker should prefetch claims only while its handlers take less than this time.
pub const AHEAD_RUN_TIME: Duration = Duration::from_millis(50);

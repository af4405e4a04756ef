//! The operations of the C header, `ring.h`. A row of `table` names the *reader* that converts an
//! operation to a [`Command`], and the command's feature begins it.
//!
//! | module | contents |
//! |---|---|
//! | `table`, `args` | what each operation accepts, and its reader; its tagged arguments |
//! | `input` | an operation as its reader sees it |
//! | `keys` | reads and writes of keys |
//! | `options` | the expiry of a key; the headers and due time of a record |
//! | `cluster` | members, owners, and the settings of the cluster |
//! | `loops` | operations that repeat calls, such as the deletion of a range |
//! | `plain`, `retried` | single calls; calls that may take several attempts |
//! | `scan`, `pager` | the pages of scans and watches; scans and watches in progress |
//! | `mirror` | mirrors |
//! | `semaphore` | semaphores, locks and elections |
//! | `transaction` | the steps of a transaction, and its conflict |
//! | `topic` | topics and procs |
//! | `job` | job queues |
//! | `request` | requests, handlers, streams and tracked keys |
//! | `backup` | backup, restore and recovery jobs |
//! | `test_ops` | operations that only a build for tests has |

mod args;
pub(crate) mod backup;
pub(crate) mod cluster;
mod input;
pub(crate) mod job;
pub(crate) mod keys;
pub(crate) mod loops;
pub(crate) mod mirror;
mod options;
mod pager;
mod plain;
pub(crate) mod request;
pub(crate) mod retried;
pub(crate) mod scan;
pub(crate) mod semaphore;
pub(crate) mod table;
#[cfg(feature = "test-ops")]
mod test_ops;
pub(crate) mod topic;
pub(crate) mod transaction;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::{Action, Operation};
use libring::{MemberId, Range};
use ring_core::node::Awaited;

use self::cluster::LocalQuery;
use self::loops::Loop;
use self::mirror::MirrorOp;
use self::request::OutgoingRequest;
use self::request::handler::{self, HandlerSpec, Reply};
use self::scan::Paging;
use self::semaphore::Hold;
use self::topic::work::WorkOp;
use crate::error::Fault;
use crate::header::types::RING_PREFIX;
use crate::node::Handle;
use crate::node::operations::Ticket;

/// A parsed operation. Only the partition's name still points to the host program's memory.
#[derive(Debug)]
pub(crate) struct Op<'a> {
    pub(crate) tag: u64,
    pub(crate) partition: &'a str,
    /// `None` uses the timeout in the node's options.
    pub(crate) timeout: Option<Duration>,
    /// The operation's name for error messages.
    pub(crate) operation: Operation,
    pub(crate) command: Command,
}

/// The kind of an operation, with its arguments.
#[derive(Debug)]
pub(crate) enum Command {
    Call(Action),
    Topic(Box<topic::Call>),
    TopicTask(Box<topic::tasks::TopicTask>),
    Loop(Loop),
    Queue(Box<job::QueueOp>),
    Take(job::take::Take),
    Work(WorkOp),
    /// Acquires a permit, a lock or a leadership.
    Hold(Box<Hold>),
    /// Lists the semaphores with the most waiters.
    Contended,
    /// The status of a member; `None` means the local member.
    Status(Option<MemberId>),
    /// Makes a member leave; `None` means the local member.
    Leave {
        member: Option<MemberId>,
        /// Leave even if too many other members are down.
        force: bool,
    },
    Pages(Paging),
    Mirror(Box<MirrorOp>),
    /// A query that completes immediately.
    Query(LocalQuery),
    Request(Box<OutgoingRequest>),
    Respond(Box<Reply>),
    Handle(HandlerSpec),
    Track(Bytes, Awaited),
    /// Adds an address to dial.
    Join(String),
    /// Switches the cluster to this format.
    Finalize(u8),
    Metrics,
    Verdict,
    /// Declares that all handlers are registered.
    Serve,
    Drain,
    #[cfg(feature = "test-ops")]
    Test(test_ops::TestOp),
}

impl Command {
    /// Begins the operation on a node, and returns its id.
    pub(crate) fn begin(
        self,
        handle: &Arc<Handle>,
        ticket: Ticket,
        partition: &str,
    ) -> Result<u64, Fault> {
        match self {
            Self::Call(action) => plain::begin(handle, ticket, partition, action),
            Self::Topic(call) => topic::begin(handle, ticket, *call),
            Self::TopicTask(task) => topic::tasks::begin(handle, ticket, partition, *task),
            Self::Loop(work) => loops::begin(handle, ticket, partition, work),
            Self::Queue(op) => job::begin(handle, ticket, *op),
            Self::Take(take) => job::take::begin(handle, ticket, take),
            Self::Work(op) => topic::work::begin(handle, ticket, op),
            Self::Hold(hold) => semaphore::begin_hold(handle, ticket, partition, *hold),
            Self::Contended => semaphore::begin_contended(handle, ticket),
            Self::Status(member) => cluster::begin_status(handle, ticket, member),
            Self::Leave { member, force } => cluster::begin_leave(handle, ticket, member, force),
            Self::Pages(pages) => pager::begin(handle, ticket, partition, pages),
            Self::Mirror(op) => mirror::begin(handle, ticket, partition, *op),
            Self::Query(query) => Ok(cluster::answer(handle, ticket, &query)),
            Self::Request(outgoing) => request::begin(handle, ticket, partition, *outgoing),
            Self::Respond(reply) => handler::respond(handle, ticket, *reply),
            Self::Handle(spec) => handler::begin(handle, ticket, spec),
            Self::Track(key, awaited) => request::track::begin(handle, ticket, key, awaited),
            Self::Join(address) => cluster::begin_join(handle, ticket, address),
            Self::Finalize(format) => cluster::begin_finalize(handle, ticket, format),
            Self::Metrics => cluster::begin_metrics(handle, ticket),
            Self::Verdict => cluster::begin_verdict(handle, ticket),
            Self::Serve => Ok(handler::serve(handle, ticket)),
            Self::Drain => Ok(handler::drain(handle, ticket)),
            #[cfg(feature = "test-ops")]
            Self::Test(test) => test.begin(handle, ticket),
        }
    }
}

/// Decodes a duration in nanoseconds; `None` unless it is positive.
pub(crate) fn nanos(ns: i64) -> Option<Duration> {
    u64::try_from(ns).ok().filter(|ns| *ns > 0).map(Duration::from_nanos)
}

/// The key range of a scan, a watch or a condition: its start, and its exclusive end if any.
pub(crate) fn range(flags: u16, key: Bytes, value: Bytes) -> Result<(Bytes, Option<Bytes>), Fault> {
    if flags & RING_PREFIX == 0 {
        return Ok((key, Some(value).filter(|to| !to.is_empty())));
    }
    if !value.is_empty() {
        return Err(Fault::invalid("`value` cannot end a range with RING_PREFIX"));
    }
    let to = Range::after_prefix(&key);
    Ok((key, to))
}

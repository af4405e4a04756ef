//! Converts the operations of the C header, `ring.h`, to actions for core.
//!
//! | module | contents |
//! |---|---|
//! | `table`, `args` | what each operation accepts; its tagged arguments |
//! | `keys` | key writes, counter increments, and multi-key reads |
//! | `options` | the expiry of a key; the headers and due time of a record |
//! | `loops` | operations that repeat calls, such as the deletion of a range |
//! | `retried` | calls that may take several attempts |
//! | `scan`, `pager` | the pages of scans and watches; scans and watches in progress |
//! | `mirror` | mirrors |
//! | `semaphore` | semaphores, locks and elections |
//! | `transaction` | the steps of a transaction, and its conflict |
//! | `topic` | topics and procs |
//! | `job` | job queues |
//! | `request` | requests, handlers, streams and tracked keys |
//! | `backup` | backup, restore and recovery jobs |

#![expect(unsafe_code, reason = "reads the host's views")]

mod args;
#[deny(unsafe_code)]
pub(crate) mod backup;
#[deny(unsafe_code)]
pub(crate) mod job;
pub(crate) mod keys;
#[deny(unsafe_code)]
pub(crate) mod loops;
#[deny(unsafe_code)]
pub(crate) mod mirror;
mod options;
#[deny(unsafe_code)]
pub(crate) mod pager;
#[deny(unsafe_code)]
pub(crate) mod request;
#[deny(unsafe_code)]
pub(crate) mod retried;
#[deny(unsafe_code)]
pub(crate) mod scan;
pub(crate) mod semaphore;
#[deny(unsafe_code)]
pub(crate) mod table;
#[deny(unsafe_code)]
pub(crate) mod topic;
pub(crate) mod transaction;

use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::Standing;
use libring::raw::{Action, Operation};
use libring::{
    ClusterId, Consistency, HandlerError, MemberId, MemberState, Placement, Range, Revision, Way,
    slot_of,
};
use ring_core::bounded::FULL_PAGE_KEYS;
use ring_core::ids::len_u64;
use ring_core::node::Awaited;
use ring_core::reader::{ScanReader, WatchReader};
use ring_core::request::{HEADERS_MAX, STREAMS_MAX};
use ring_core::shard::command::WATCH_WAIT;
use serde_json::{Value, json};

use self::args::Args;
use self::loops::Loop;
use self::mirror::MirrorOp;
use self::request::handler::{HandlerSpec, Reply};
use self::request::{OutgoingRequest, Parts, To};
use self::scan::Paging;
use self::semaphore::Hold;
use self::table::Row;
use self::topic::work::WorkOp;
use crate::error::Fault;
use crate::header::job::{
    RING_OP_JOB_ADD, RING_OP_JOB_STAGE_RESULT, RING_OP_QUEUE_WORK_CONCURRENCY,
};
use crate::header::keys::*;
use crate::header::mirror::{RING_OP_MIRROR_CHANGED, RING_OP_MIRROR_OPEN};
use crate::header::topic::{
    RING_OP_COMMIT, RING_OP_PROC_APPLY, RING_OP_PROC_SEEK, RING_OP_UNSCHEDULE,
    RING_OP_WAIT_FOR_PROCS,
};
use crate::header::types::{
    RING_AFTER, RING_CODE_DROPPED, RING_CODE_PANICKED, RING_CODE_TOO_LARGE, RING_DOWN, RING_ERROR,
    RING_EV_DONE, RING_FORCE, RING_LOCAL, RING_ONCE, RING_ONE_WAY, RING_OP_ACQUIRE, RING_OP_BATCH,
    RING_OP_CLUSTER_ID, RING_OP_CREATE, RING_OP_DESTROY, RING_OP_DRAIN, RING_OP_FINALIZE_UPGRADE,
    RING_OP_GET, RING_OP_HANDLE, RING_OP_HOLDERS, RING_OP_INFO, RING_OP_JOIN, RING_OP_LEAVE,
    RING_OP_MEMBERS, RING_OP_METRICS, RING_OP_OBSERVE, RING_OP_OWNERS, RING_OP_PUT,
    RING_OP_RELEASE, RING_OP_RENEW, RING_OP_REPLICA, RING_OP_REPLICATION, RING_OP_REQUEST,
    RING_OP_RESPOND, RING_OP_SCAN, RING_OP_SERVE, RING_OP_SET_REPLICATION, RING_OP_SLOT_OWNERS,
    RING_OP_STATUS, RING_OP_TRACK, RING_OP_TRANSACT, RING_OP_WAIT_UNTIL_READY, RING_OP_WATCH,
    RING_PREFIX, RING_REST, RING_REVERSE, RING_STREAMS, RING_TO_LEADER, RING_TO_MEMBER, RING_UP,
    RING_WITH_CLIENTS, ring_bytes_t, ring_op_t, ring_pair_t, ring_stream_t,
};
use crate::header::work::{RING_OP_RUN_FINISH, RING_OP_WORK, RING_OP_WORK_STOP};
use crate::queue::Event;
use crate::sys::raw;

/// A parsed operation. Only the partition's name still points to the host program's memory.
#[derive(Debug)]
pub(crate) struct Op<'a> {
    pub(crate) tag: u64,
    pub(crate) partition: &'a str,
    /// `None` uses the timeout in the node's options.
    pub(crate) timeout: Option<Duration>,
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
    /// Declares that all handlers are registered.
    Serve,
    Drain,
    #[cfg(feature = "test-ops")]
    Echo(Bytes),
    #[cfg(feature = "test-ops")]
    PanicInCall,
    /// Panics in the completion, on a thread of the library.
    #[cfg(feature = "test-ops")]
    PanicInCompletion,
}

impl Command {
    /// Whether the operation gives the host a resource that must be reclaimed when the queue is
    /// freed.
    pub(crate) fn outlives_its_submission(&self) -> bool {
        match self {
            Self::Pages(_) | Self::Request(_) | Self::Respond(_) => true,
            Self::Handle(_) | Self::Track(..) | Self::Hold(_) | Self::TopicTask(_) => true,
            Self::Mirror(_) => true,
            Self::Loop(work) => matches!(work, Loop::UntilReady),
            Self::Finalize(_) => false,
            Self::Queue(op) => op.is_wait(),
            Self::Work(op) => matches!(op, WorkOp::Start(_)),
            Self::Topic(call) => call.wait().is_some(),
            Self::Call(_) | Self::Status(_) | Self::Leave { .. } | Self::Query(_) => false,
            Self::Join(_) | Self::Metrics | Self::Serve | Self::Drain | Self::Contended => false,
            #[cfg(feature = "test-ops")]
            Self::Echo(_) | Self::PanicInCall | Self::PanicInCompletion => false,
        }
    }
}

/// A query that a node answers from its local state.
#[derive(Debug)]
pub(crate) enum LocalQuery {
    Owners { key: Bytes, count: usize },
    SlotOwners { slot: u16, count: usize },
    Members { with_clients: bool },
    ClusterId,
}

/// Builds the completion event of a local query, such as a lookup of a key's owners.
pub(crate) fn query_completion(
    tag: u64,
    query: &LocalQuery,
    (me, cluster): (MemberId, Option<ClusterId>),
    ring: &Placement,
    membership: impl FnOnce() -> Membership,
) -> Event {
    let event = Event { tag, kind: RING_EV_DONE, ..Event::default() };
    let owners = |slot, count, event| {
        let owners = ring.owners(slot, count);
        let data: Vec<u8> = owners.iter().flat_map(|id| id.0.to_ne_bytes()).collect();
        let a = owners.first().map_or(0, |owner| owner.0);
        Event { a, b: len_u64(owners.len()), data: data.into(), ..event }
    };
    match query {
        LocalQuery::Owners { key, count } => owners(slot_of(key), *count, event),
        LocalQuery::SlotOwners { slot, count } => owners(*slot, *count, event),
        LocalQuery::ClusterId => Event { a: cluster.map_or(0, |cluster| cluster.0), ..event },
        LocalQuery::Members { with_clients } => {
            let Membership { members, clients } = membership();
            let mut listed: Vec<Value> = members.into_iter().map(Listed::json).collect();
            if *with_clients {
                let client = |id: MemberId| json!({ "id": id.0, "client": true });
                listed.extend(clients.into_iter().map(client));
            }
            let b = len_u64(listed.len());
            Event { a: me.0, b, data: Value::from(listed).to_string().into(), ..event }
        }
    }
}

/// The members and clients that a node knows.
pub(crate) struct Membership {
    pub(crate) members: Vec<Listed>,
    /// The clients that are connected to this node.
    pub(crate) clients: Vec<MemberId>,
}

/// A registered member and its state.
pub(crate) struct Listed {
    pub(crate) id: MemberId,
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) weight: u16,
    pub(crate) zone: Option<String>,
    pub(crate) standing: Standing,
    pub(crate) state: Option<MemberState>,
    pub(crate) tags: Vec<(String, String)>,
    pub(crate) connected: bool,
}

impl Listed {
    fn json(self) -> Value {
        let standing = match self.standing {
            Standing::Active => "Active",
            Standing::Leaving => "Leaving",
            Standing::Lost => "Lost",
        };
        let state = self.state.map(|state| match state {
            MemberState::Alive => "alive",
            MemberState::Suspect => "suspect",
            MemberState::Dead => "failed",
            MemberState::Left => "left",
        });
        let tags: serde_json::Map<String, Value> =
            self.tags.into_iter().map(|(key, value)| (key, Value::from(value))).collect();
        json!({
            "id": self.id.0,
            "name": self.name,
            "address": self.address,
            "weight": self.weight,
            "zone": self.zone,
            "standing": standing,
            "state": state,
            "tags": tags,
            "connected": self.connected,
        })
    }
}

impl Op<'_> {
    /// The operation's name for error messages.
    pub(crate) fn operation(&self) -> Operation {
        match &self.command {
            Command::Call(action) => Operation::of(self.partition, action),
            Command::Topic(call) => Operation::of(&call.topic, &call.action),
            Command::TopicTask(task) => task.operation(self.partition),
            Command::Loop(work) => work.operation(self.partition),
            Command::Queue(op) => op.operation,
            Command::Work(op) => op.operation(),
            Command::Hold(hold) => Operation::acquire(self.partition, hold.want),
            Command::Contended => Operation::new("list of semaphores"),
            &Command::Status(Some(member)) => Operation::of("", &Action::Status { member }),
            Command::Status(None) => Operation::new("status of this member"),
            &Command::Leave { member: Some(member), force } => {
                Operation::of("", &Action::Leave { member, force })
            }
            Command::Leave { member: None, .. } => Operation::new("leave of this member"),
            Command::Pages(pages) => Operation::of(self.partition, &pages.action()),
            Command::Mirror(op) => op.operation(self.partition),
            Command::Query(LocalQuery::Owners { key, .. }) => Operation::on("owners of key", key),
            Command::Query(LocalQuery::SlotOwners { .. }) => Operation::new("owners of a slot"),
            Command::Query(LocalQuery::ClusterId) => Operation::new("id of the cluster"),
            Command::Query(LocalQuery::Members { .. }) => Operation::new("list of members"),
            Command::Request(outgoing) => Operation::on("request to route", &outgoing.route),
            Command::Respond(_) => Operation::new("response to a request"),
            Command::Handle(HandlerSpec { route: Some(route), .. }) => {
                Operation::on("handler of route", route)
            }
            Command::Handle(HandlerSpec { route: None, .. }) => {
                Operation::new("handler of all other routes")
            }
            Command::Track(key, _) => Operation::on("track of key", key),
            Command::Join(address) => Operation::on("join of", address),
            Command::Finalize(_) => Operation::new("finalization of the upgrade"),
            Command::Metrics => Operation::new("metrics"),
            Command::Serve => Operation::new("serve"),
            Command::Drain => Operation::new("drain"),
            #[cfg(feature = "test-ops")]
            Command::Echo(_) | Command::PanicInCall | Command::PanicInCompletion => {
                Operation::new("test")
            }
        }
    }

    /// Reads an operation.
    ///
    /// # Safety
    /// `op` meets the requirements of ring_submit().
    pub(crate) unsafe fn read<'a>(op: *const ring_op_t) -> Result<Op<'a>, Fault> {
        // SAFETY: the caller guarantees that `op` is readable for its `size`.
        let op = unsafe { raw::read(op, "ring_op_t")? };
        let row = Row::of(op.op);
        let args = match row {
            // SAFETY: the caller passes readable views and arrays in `op`.
            Some(row) => check_fields(&op, row).and_then(|()| unsafe { Args::read(&op, row) })?,
            None => Args::default(),
        };
        // SAFETY: the caller guarantees that every view in `op` is readable.
        let partition = unsafe { raw::text(op.partition, "partition")? };
        let command = match (op.op, row) {
            // SAFETY: the caller passes readable views and arrays in `op`.
            (RING_OP_JOB_ADD..=RING_OP_JOB_STAGE_RESULT, Some(row)) => unsafe {
                job::read::read(&op, row, args)?
            },
            // SAFETY: the caller passes readable views and arrays in `op`.
            _ => unsafe { read_command(&op, args)? },
        };
        let mut timeout = nanos(op.timeout_ns);
        if let Command::Pages(Paging::Watch(_) | Paging::Election(_)) = &command {
            // A replica delays its response while nothing changes, and the timeout must exceed that
            // delay.
            timeout = timeout.map(|timeout| timeout.max(WATCH_PAGE_MIN));
        }
        Ok(Op { tag: op.tag, partition, timeout, command })
    }
}

/// Returns an error if the host has set a field that the operation would ignore.
fn check_fields(op: &ring_op_t, row: &Row) -> Result<(), Fault> {
    if op.reserved != 0 || op.reserved2 != 0 || op.reserved3 != 0 {
        return Err(Fault::invalid("reserved: 0"));
    }
    row.check(op)?;
    if op.code != 0 && op.flags & RING_ERROR == 0 {
        return Err(Fault::invalid("code: only with RING_ERROR"));
    }
    keys::check_fields(op)?;
    topic::read::check_fields(op)
}

/// Decodes a member id as `ring.h` encodes it; 0 is `None`.
fn member(id: u64) -> Option<MemberId> {
    Some(MemberId(id)).filter(|member| member.0 != 0)
}

/// Decodes a duration in nanoseconds; `None` unless it is positive.
pub(crate) fn nanos(ns: i64) -> Option<Duration> {
    u64::try_from(ns).ok().filter(|ns| *ns > 0).map(Duration::from_nanos)
}

/// # Safety
/// Every view in `op` meets the requirements of [`raw::bytes`].
unsafe fn read_command(op: &ring_op_t, args: Args<'_>) -> Result<Command, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let copy =
        |view: ring_bytes_t, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    let consistency = match op.flags & RING_LOCAL {
        0 => Consistency::Linearizable,
        _ => Consistency::Local,
    };
    let call = match op.op {
        RING_OP_GET => Action::Get { key: copy(op.key, "key")?, consistency },
        RING_OP_PUT..=RING_OP_BATCH | RING_OP_TTL..=RING_OP_GET_MANY => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            unsafe { keys::read(op, &args)? }
        }
        RING_OP_DELETE_RANGE => {
            let (from, to) = range(op.flags, copy(op.key, "key")?, copy(op.value, "value")?)?;
            return Ok(Command::Loop(Loop::DeleteRange(from, to)));
        }
        RING_OP_PARTITIONS => {
            // SAFETY: the caller guarantees that the view is readable.
            let after = Some(unsafe { raw::text(op.key, "key")? }).filter(|name| !name.is_empty());
            let limit = usize::try_from(op.limit).ok().filter(|&it| it != 0).unwrap_or(usize::MAX);
            return Ok(Command::Loop(Loop::Partitions { after: after.map(str::to_owned), limit }));
        }
        // SAFETY: the caller passes readable views and arrays in `op`.
        RING_OP_TRANSACT => return unsafe { transaction::read(op, args) },
        RING_OP_WORK_STOP..=RING_OP_RUN_FINISH | RING_OP_QUEUE_WORK_CONCURRENCY => {
            return WorkOp::read(op, &args).map(Command::Work);
        }
        RING_OP_COMMIT..=RING_OP_WAIT_FOR_PROCS
        | RING_OP_UNSCHEDULE..=RING_OP_PROC_SEEK
        | RING_OP_PROC_APPLY
        | RING_OP_WORK => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            return unsafe { topic::read::read(op, &args) };
        }
        RING_OP_SCAN => {
            return scan(op, copy(op.key, "key")?, copy(op.value, "value")?, consistency);
        }
        RING_OP_MIRROR_OPEN..=RING_OP_MIRROR_CHANGED => {
            let range = (copy(op.key, "key")?, copy(op.value, "value")?);
            return MirrorOp::read(op, &args, range).map(Box::new).map(Command::Mirror);
        }
        RING_OP_STATUS => {
            return Ok(Command::Status(member(op.target)));
        }
        RING_OP_LEAVE => {
            let force = op.flags & RING_FORCE != 0;
            return Ok(Command::Leave { member: member(op.target), force });
        }
        RING_OP_FINALIZE_UPGRADE => {
            return Ok(Command::Finalize(u8::try_from(op.limit).unwrap_or(u8::MAX)));
        }
        RING_OP_WAIT_UNTIL_READY => return Ok(Command::Loop(Loop::UntilReady)),
        RING_OP_INFO => Action::Info,
        RING_OP_REPLICATION => Action::Replication,
        RING_OP_SET_REPLICATION => {
            Action::SetReplication { replicas: u32::try_from(op.limit).unwrap_or(u32::MAX) }
        }
        RING_OP_OWNERS | RING_OP_SLOT_OWNERS | RING_OP_MEMBERS | RING_OP_CLUSTER_ID => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            return unsafe { read_query(op) }.map(Command::Query);
        }
        RING_OP_WATCH | RING_OP_REQUEST | RING_OP_RESPOND | RING_OP_HANDLE | RING_OP_TRACK
        | RING_OP_REPLICA | RING_OP_METRICS | RING_OP_JOIN | RING_OP_SERVE | RING_OP_DRAIN
        | RING_OP_ACQUIRE | RING_OP_RENEW | RING_OP_RELEASE | RING_OP_CREATE | RING_OP_DESTROY
        | RING_OP_HOLDERS | RING_OP_OBSERVE => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            return unsafe { read_own(op) };
        }
        #[cfg(feature = "test-ops")]
        TEST_ECHO => return Ok(Command::Echo(copy(op.value, "value")?)),
        #[cfg(feature = "test-ops")]
        TEST_PANIC_IN_CALL => return Ok(Command::PanicInCall),
        #[cfg(feature = "test-ops")]
        TEST_PANIC_IN_COMPLETION => return Ok(Command::PanicInCompletion),
        unknown => return Err(Fault::invalid(format!("unknown op {unknown}"))),
    };
    Ok(Command::Call(call))
}

/// # Safety
/// As for [`read_command`].
unsafe fn read_query(op: &ring_op_t) -> Result<LocalQuery, Fault> {
    let count = usize::try_from(op.limit.max(1)).unwrap_or(usize::MAX);
    Ok(match op.op {
        RING_OP_OWNERS => {
            // SAFETY: the caller guarantees that the view is readable.
            let key = Bytes::copy_from_slice(unsafe { raw::bytes(op.key, "key")? });
            LocalQuery::Owners { key, count }
        }
        RING_OP_SLOT_OWNERS => {
            let wrong = |_| Fault::invalid(format!("target: {}; a slot is 0 to 65,535", op.target));
            LocalQuery::SlotOwners { slot: u16::try_from(op.target).map_err(wrong)?, count }
        }
        RING_OP_MEMBERS => LocalQuery::Members { with_clients: op.flags & RING_WITH_CLIENTS != 0 },
        _ => LocalQuery::ClusterId,
    })
}

/// Reads the remaining operations: watches, requests, handlers, key tracking, metrics, joins and
/// semaphores.
///
/// # Safety
/// As for [`read_command`].
unsafe fn read_own(op: &ring_op_t) -> Result<Command, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let copy =
        |view: ring_bytes_t, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    match op.op {
        RING_OP_WATCH => {
            let (from, to) = range(op.flags, copy(op.key, "key")?, copy(op.value, "value")?)?;
            let after = (op.flags & RING_AFTER != 0).then_some(Revision(op.expect));
            Ok(Command::Pages(Paging::Watch(WatchReader::new(from, to, after))))
        }
        RING_OP_REQUEST => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            Ok(Command::Request(Box::new(unsafe { read_request(op)? })))
        }
        RING_OP_RESPOND => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            Ok(Command::Respond(Box::new(unsafe { read_reply(op)? })))
        }
        RING_OP_HANDLE => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            Ok(Command::Handle(unsafe { read_handler_spec(op)? }))
        }
        RING_OP_TRACK => {
            let awaited = match op.flags {
                0 => Awaited::Leaving,
                _ => Awaited::LeavingOrNext,
            };
            Ok(Command::Track(copy(op.key, "key")?, awaited))
        }
        RING_OP_REPLICA => Ok(Command::Track(copy(op.key, "key")?, Awaited::Coming)),
        RING_OP_METRICS => Ok(Command::Metrics),
        RING_OP_SERVE | RING_OP_DRAIN => {
            Ok(if op.op == RING_OP_SERVE { Command::Serve } else { Command::Drain })
        }
        RING_OP_JOIN => {
            // SAFETY: the caller guarantees that the view is readable.
            let address = unsafe { raw::text(op.value, "value")? };
            Ok(Command::Join(address.to_owned()))
        }
        _ => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            unsafe { semaphore::read(op) }
        }
    }
}

fn scan(
    op: &ring_op_t,
    key: Bytes,
    value: Bytes,
    consistency: Consistency,
) -> Result<Command, Fault> {
    let reverse = op.flags & RING_REVERSE != 0;
    let limit = Some(op.limit).filter(|limit| *limit != 0);
    let (from, to) = range(op.flags, key, value)?;
    let pages = ScanReader::new(from, to, reverse, limit, consistency, FULL_PAGE_KEYS.into());
    Ok(Command::Pages(Paging::Scan(pages)))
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

/// # Safety
/// Every view in `op` meets the requirements of [`raw::bytes`].
unsafe fn read_request(op: &ring_op_t) -> Result<OutgoingRequest, Fault> {
    let to = match op.flags & (RING_TO_MEMBER | RING_TO_LEADER) {
        // SAFETY: the caller guarantees that the view is readable.
        0 => To::Owner(Bytes::copy_from_slice(unsafe { raw::bytes(op.key, "key")? })),
        RING_TO_MEMBER => To::Member(member(op.target)),
        RING_TO_LEADER => To::Leader,
        _ => return Err(Fault::invalid("a request goes to a member or to a leader, not to both")),
    };
    let (once, one_way) = (op.flags & RING_ONCE != 0, op.flags & RING_ONE_WAY != 0);
    // SAFETY: the caller passes readable views and arrays in `op`.
    let (route, parts) = unsafe { (raw::text(op.route, "route")?, read_parts(op)?) };
    let takes_streams = op.flags & RING_STREAMS != 0;
    Ok(OutgoingRequest { to, route: route.to_owned(), parts, once, one_way, takes_streams })
}

/// # Safety
/// As for [`read_request`].
unsafe fn read_reply(op: &ring_op_t) -> Result<Reply, Fault> {
    let result = if op.flags & RING_ERROR == 0 {
        // SAFETY: the caller passes readable views and arrays in `op`.
        Ok(unsafe { read_parts(op)? })
    } else {
        if op.n_headers != 0 || op.n_streams != 0 {
            return Err(Fault::invalid("an error response cannot have headers or streams"));
        }
        if op.code >= CODES {
            return Err(Fault::invalid(format!("code: {} is reserved for the library", op.code)));
        }
        // SAFETY: the caller guarantees that the view is readable.
        let text = unsafe { raw::text(op.value, "value")? };
        Err(HandlerError::new(op.code, text))
    };
    Ok(Reply { session: op.target, result })
}

/// # Safety
/// As for [`read_request`].
unsafe fn read_handler_spec(op: &ring_op_t) -> Result<HandlerSpec, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let route = unsafe { raw::text(op.route, "route")? };
    let is_rest = op.flags & RING_REST != 0;
    if is_rest && !route.is_empty() {
        return Err(Fault::invalid("route: must be empty with RING_REST"));
    }
    let places = match op.limit {
        0 => PLACES,
        limit => usize::try_from(limit).unwrap_or(PLACES_MAX).min(PLACES_MAX),
    };
    Ok(HandlerSpec { route: (!is_rest).then(|| route.to_owned()), places })
}

/// # Safety
/// As for [`read_request`].
unsafe fn read_parts(op: &ring_op_t) -> Result<Parts, Fault> {
    // SAFETY: the caller passes readable views and arrays in `op`.
    let (body, headers, streams) = unsafe {
        let body = Bytes::copy_from_slice(raw::bytes(op.value, "value")?);
        let headers = raw::array(op.headers, op.n_headers, HEADERS_MAX, "headers")?;
        (body, headers, raw::array(op.streams, op.n_streams, STREAMS_MAX, "streams")?)
    };
    let header = |pair: &ring_pair_t| {
        // SAFETY: the caller guarantees that both views of a header are readable.
        let (name, value) = unsafe { read_header(pair)? };
        Ok((name.to_owned(), Bytes::copy_from_slice(value)))
    };
    let stream = |stream: &ring_stream_t| {
        // SAFETY: the caller guarantees that the view is readable.
        let name = unsafe { raw::text(stream.name, "a stream's name")? };
        if name.is_empty() {
            return Err(Fault::invalid("a stream's name is empty"));
        }
        let way = match (stream.ways, stream.reserved) {
            (RING_UP, 0) => Way::Up,
            (RING_DOWN, 0) => Way::Down,
            (BOTH, 0) => Way::Both,
            _ => return Err(Fault::invalid("a stream's ways: must be RING_UP, RING_DOWN or both")),
        };
        Ok((name.to_owned(), way))
    };
    Ok(Parts {
        headers: headers.iter().map(header).collect::<Result<_, Fault>>()?,
        body,
        streams: streams.iter().map(stream).collect::<Result<_, Fault>>()?,
    })
}

/// # Safety
/// Both views meet the requirements of [`raw::bytes`].
unsafe fn read_header<'a>(pair: &ring_pair_t) -> Result<(&'a str, &'a [u8]), Fault> {
    // SAFETY: the caller guarantees that both views are readable.
    unsafe {
        Ok((raw::text(pair.name, "a header's name")?, raw::bytes(pair.value, "a header's value")?))
    }
}

const BOTH: u32 = RING_UP | RING_DOWN;
/// The first error code that is reserved for the library.
const CODES: u32 = 0xFFFF_FFF0;
/// The default number of a handler's requests that may wait in a queue.
const PLACES: usize = 1024;
/// The maximum number of a handler's requests that may wait in a queue.
const PLACES_MAX: usize = 1 << 20;
/// The minimum timeout for a page of a watch or of an election's observer: twice the time for which
/// a replica holds the query while nothing changes.
const WATCH_PAGE_MIN: Duration = WATCH_WAIT.saturating_mul(2);
const _: () = assert!(
    HandlerError::TOO_LARGE == RING_CODE_TOO_LARGE
        && HandlerError::PANICKED == RING_CODE_PANICKED
        && HandlerError::DROPPED == RING_CODE_DROPPED
        && RING_CODE_DROPPED >= CODES
);
#[cfg(feature = "test-ops")]
const TEST_ECHO: u16 = 0xF001;
#[cfg(feature = "test-ops")]
const TEST_PANIC_IN_CALL: u16 = 0xF002;
#[cfg(feature = "test-ops")]
const TEST_PANIC_IN_COMPLETION: u16 = 0xF003;

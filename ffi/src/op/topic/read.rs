//! Converts the C structs of operations on topics and procs into calls to `ring_core` and
//! asynchronous tasks.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::ops::Bound;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::Retention;
use libring::raw::{
    ClaimRequest, GivenOptions, Op, ProcOp, ProcRules, Source, TopicAction, TopicCommand, TopicOp,
    TopicQuery,
};
use libring::{ClaimToken, Error, OnMaxReclaims, Prune, Refused};
use ring_core::shard::semaphore::command::countable;
use ring_core::shard::topic::id::is_subscription;
use ring_core::shard::topic::options::Backoff;
use ring_core::time;

use super::tasks::{Reading, TopicTask};
use super::work::WorkOp;
use super::{Call, Ending, commit};
use crate::error::Fault;
use crate::header::args::*;
use crate::header::job::RING_OP_JOB_ADD;
use crate::header::topic::*;
use crate::header::types::ring_op_t;
use crate::header::work::RING_OP_WORK;
use crate::op::args::Args;
use crate::op::loops::Loop;
use crate::op::{Command, nanos};
use crate::sys::raw;

/// The procs of an operation, each with the options that the host program has set.
type Procs = Vec<(Source, GivenOptions)>;

/// Returns an error if the topic-related fields contradict each other.
pub(crate) fn check_fields(op: &ring_op_t) -> Result<(), Fault> {
    let commits = matches!(op.op, RING_OP_COMMIT | RING_OP_ACK | RING_OP_JOB_ADD);
    let prunes = matches!(op.op, RING_OP_GC | RING_OP_RETAIN);
    let text = if op.n_proc_options != 0 && op.n_proc_options != op.n_procs {
        "proc_options: none, or one for each of `procs`"
    } else if op.dedupe_window_ns < 0 || (op.dedupe_window_ns != 0 && op.dedupe.len == 0) {
        "dedupe_window_ns: must not be negative, and requires `dedupe`"
    } else if op.n_headers != 0 && commits {
        "headers: only for requests; put a record's headers in `write_options`"
    } else if op.age_ns < 0 || (op.age_ns != 0 && op.more_flags & RING_BY_AGE == 0) {
        "age_ns: must not be negative, and requires RING_BY_AGE"
    } else if op.max_bytes != 0 && op.more_flags & RING_BY_BYTES == 0 {
        "max_bytes: only with RING_BY_BYTES"
    } else if prunes && op.limit != 0 && op.more_flags & RING_BY_COUNT == 0 {
        "limit: only with RING_BY_COUNT"
    } else {
        return Ok(());
    };
    Err(Fault::invalid(text))
}

/// Reads an operation on topics or procs.
///
/// # Safety
/// Every view and array in `op` is readable, as is every view in those arrays.
pub(crate) unsafe fn read(op: &ring_op_t, args: &Args<'_>) -> Result<Command, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) };
    let (topic, key) = (text(op.partition, "partition")?, text(op.key, "key")?);
    // SAFETY: the caller passes readable views and arrays in `op`.
    let procs = unsafe { read_procs(op)? };
    let (limit, has_headers) = (op.limit, op.more_flags & RING_WITH_HEADERS != 0);
    let task = match op.op {
        RING_OP_COMMIT | RING_OP_ACK => {
            // SAFETY: the caller passes readable views and arrays in `op`.
            let mut call = unsafe { commit::read(op, topic, key)? };
            if let Ending::Deduplicated { reports_cancelled } = &mut call.ending {
                *reports_cancelled = args.is_on(RING_ARG_CANCELLED);
            }
            return Ok(Command::Topic(Box::new(call)));
        }
        RING_OP_RANGE => {
            let bound = |text: &str, skip: u32| match text {
                "" => Ok(Bound::Unbounded),
                _ if op.more_flags & skip != 0 => parse(text).map(Bound::Excluded),
                _ => parse(text).map(Bound::Included),
            };
            let end = bound(text(op.value, "value")?, RING_SKIP_END)?;
            let bounds = (bound(key, RING_SKIP_START)?, end);
            let reading = Reading::Range { bounds, reverse: op.flags != 0 };
            TopicTask::Read { reading, limit, has_headers }
        }
        RING_OP_TAIL => {
            TopicTask::Read { reading: Reading::Tail(parse(or_first(key))?), limit, has_headers }
        }
        RING_OP_TOPICS if topic.is_empty() => {
            TopicTask::Topics { has_scheduled: args.is_on(RING_ARG_SCHEDULED) }
        }
        RING_OP_WORK => return WorkOp::start(single(procs)?, limit, args).map(Command::Work),
        RING_OP_PROC_APPLY => TopicTask::Apply(single(procs)?),
        RING_OP_GC if topic.is_empty() => TopicTask::Gc(prune(op)),
        RING_OP_PROC_INSPECT if topic.is_empty() => TopicTask::Find(key.to_owned()),
        RING_OP_PROCS => TopicTask::Procs,
        RING_OP_WAIT_FOR_PROCS => {
            TopicTask::Wait(procs.into_iter().map(|(proc, _)| proc.name).collect())
        }
        RING_OP_SUBSCRIBE => match creation(procs, false)? {
            (topic, name, create) if name.is_empty() => TopicTask::Subscribe(topic, create),
            _ => return Err(Fault::invalid("a subscription has no name: libring generates it")),
        },
        RING_OP_TOPIC_DELETE if op.flags != 0 => return Ok(Command::Loop(Loop::DeleteTopic)),
        RING_OP_REPLAY => {
            let to = (!key.is_empty()).then(|| key.to_owned());
            let of = args.text(RING_ARG_PROC)?.map(str::to_owned);
            return Ok(Command::Loop(Loop::Replay { to, of }));
        }
        RING_OP_CLAIM => {
            let (procs, given) = procs.into_iter().unzip();
            let request = ClaimRequest {
                procs,
                count: u32::try_from(op.limit.max(1)).unwrap_or(u32::MAX),
                wait: nanos(op.wait_ns).unwrap_or_default(),
                skips_disabled: op.more_flags & RING_SKIP_DISABLED != 0,
            };
            let action = TopicAction::ClaimWith { wish: request, given, ahead: op.ahead };
            let skips_transient = args.is_on(RING_ARG_SKIP_TRANSIENT);
            let ending = Ending::Claim { has_headers, skips_transient };
            let call = Call { ending, ..Call::new(topic.as_bytes(), action) };
            return Ok(Command::Topic(Box::new(call)));
        }
        RING_OP_RECLAIM => {
            // SAFETY: the caller guarantees that the view is readable.
            let error = unsafe { raw::bytes(op.value, "value")? };
            return Ok(Command::Topic(Box::new(reclaim(op, parse(key)?, error)?)));
        }
        RING_OP_PROC_SEEK => {
            let seek = ProcOp::Seek(parse(text(op.value, "value")?)?);
            return Ok(Command::Topic(Box::new(Call::on_proc(topic.as_bytes(), owned(key), seek))));
        }
        _ => return Ok(Command::Topic(Box::new(call(op, (topic, key), procs, args)?))),
    };
    Ok(Command::TopicTask(Box::new(task)))
}

/// Returns the transaction operation that acks the claim with this token.
pub(crate) fn ack(token: &str) -> Result<Op<Bytes>, Fault> {
    let ClaimToken { topic, name, id } = parse(token)?;
    Ok(Op::Topic { topic, op: TopicOp::Proc { name, op: ProcOp::Ack(id) } })
}

fn call(
    op: &ring_op_t,
    (topic, key): (&str, &str),
    procs: Procs,
    args: &Args<'_>,
) -> Result<Call, Fault> {
    let ask = |query| TopicAction::Ask { query, shard: None };
    let action = match op.op {
        RING_OP_TOPICS => {
            let ending = Ending::Described { has_scheduled: args.is_on(RING_ARG_SCHEDULED) };
            return Ok(Call { ending, ..Call::new(topic.as_bytes(), ask(TopicQuery::Describe)) });
        }
        RING_OP_PROC_INSPECT => ask(TopicQuery::Diagnose { name: owned(key) }),
        RING_OP_GC => TopicAction::Write(TopicCommand::Collect(prune(op).into())),
        RING_OP_RETAIN => {
            let interval = if op.wait_ns > 0 { op.wait_ns.unsigned_abs() } else { INTERVAL_NS };
            let retention = Retention { excess: prune(op).into(), interval };
            TopicAction::Write(match args.is_on(RING_ARG_FINISHED) {
                true => TopicCommand::RetainFinished(retention),
                false => TopicCommand::Retain((op.more_flags != 0).then_some(retention)),
            })
        }
        RING_OP_PROC_CREATE => {
            let (topic, name, op) = creation(procs, true)?;
            return Ok(Call::on_proc(&topic, name, op));
        }
        RING_OP_PROC_UPDATE => {
            let (Source { topic, name, .. }, given) = single(procs)?;
            let update = ProcOp::Configure { options: Box::new(given), creates: false };
            return Ok(Call::on_proc(&topic, name, update));
        }
        RING_OP_EXTEND => {
            let ClaimToken { topic, name, id } = parse(key)?;
            let time = nanos(op.lease_ns).unwrap_or_default();
            let ending = Ending::Extension(time::nanos(countable(time::nanos(time))));
            return Ok(Call {
                ending,
                ..Call::new(&topic, TopicAction::Extend { name, id, time })
            });
        }
        RING_OP_UNSCHEDULE if args.is_on(RING_ARG_FREE_KEY) => {
            TopicAction::Write(TopicCommand::CancelAndFree(parse(key)?))
        }
        RING_OP_UNSCHEDULE => TopicAction::Write(TopicCommand::Cancel(parse(key)?)),
        RING_OP_SCHEDULED => ask(TopicQuery::Schedule),
        RING_OP_TOPIC_DELETE => TopicAction::Write(TopicCommand::Delete),
        RING_OP_GIVE_BACK => return Ok(Call::release(&parse(key)?)),
        RING_OP_PROC_DISABLE => TopicAction::Proc { name: owned(key), op: ProcOp::Disable },
        RING_OP_PROC_RESUME => TopicAction::Proc { name: owned(key), op: ProcOp::Resume },
        RING_OP_PROC_DESTROY => TopicAction::Proc { name: owned(key), op: ProcOp::Destroy },
        unknown => return Err(Fault::invalid(format!("unknown op {unknown}"))),
    };
    Ok(Call::new(topic.as_bytes(), action))
}

fn reclaim(op: &ring_op_t, token: ClaimToken, error: &[u8]) -> Result<Call, Fault> {
    let ClaimToken { topic, name, id } = token;
    let delay = u64::try_from(op.wait_ns).map(Duration::from_nanos);
    let delay = delay.map_err(|_| Fault::invalid("wait_ns: must not be negative"))?;
    let delay = (!delay.is_zero() || op.more_flags & RING_DELAYED != 0).then_some(delay);
    // Replace invalid UTF-8 in the message. Refusing the call would leave the claim open.
    let error = (!error.is_empty()).then(|| super::text(error));
    if delay.is_none() && error.is_none() {
        return Ok(Call::on_proc(&topic, name, ProcOp::Reclaim(id)));
    }
    Ok(Call::new(&topic, TopicAction::Fail { name, id, delay, error }))
}

/// Reads `procs`, each with its element of `proc_options`.
///
/// # Safety
/// As for [`read`].
unsafe fn read_procs(op: &ring_op_t) -> Result<Procs, Fault> {
    // SAFETY: the caller passes readable views and arrays in `op`.
    let (procs, options) = unsafe {
        let procs = raw::array(op.procs, op.n_procs, PROCS_MAX, "procs")?;
        (procs, raw::array(op.proc_options, op.n_proc_options, PROCS_MAX, "proc_options")?)
    };
    let procs = procs.iter().enumerate().map(|(place, proc)| {
        // SAFETY: the caller guarantees that the views of a proc are readable.
        let (source, mut given) = unsafe { read_proc(proc)? };
        if let Some(options) = options.get(place) {
            (given.max_pending, given.backoff) = further_options(options)?;
        }
        Ok((source, given))
    });
    procs.collect()
}

/// # Safety
/// Every view in `proc` meets the requirements of [`raw::bytes`].
unsafe fn read_proc(proc: &ring_proc_t) -> Result<(Source, GivenOptions), Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) };
    let dead_letter = text(proc.dead_letter, "a proc's dead_letter")?;
    let unknown = proc.flags & !(RING_PROC_EXISTING | POLICIES | KINDS);
    if unknown != 0 {
        return Err(Fault::invalid(format!("a proc has unknown flags {unknown:#x}")));
    }
    let on_max_reclaims = match (proc.flags & POLICIES, dead_letter) {
        (0, "") => None,
        (0, topic) => Some(OnMaxReclaims::DeadLetter(owned(topic))),
        (RING_PROC_CONTINUE, "") => Some(OnMaxReclaims::Continue),
        (RING_PROC_DISABLE, "") => Some(OnMaxReclaims::Disable),
        _ => {
            return Err(Fault::invalid(
                "a proc has at most one of RING_PROC_CONTINUE, RING_PROC_DISABLE and a \
                 dead-letter topic",
            ));
        }
    };
    let shared = match proc.flags & KINDS {
        0 => None,
        KINDS => return Err(Fault::invalid("a proc cannot be both shared and serial")),
        kind => Some(kind == RING_PROC_SHARED),
    };
    let offset = Some(text(proc.offset, "a proc's offset")?).filter(|offset| !offset.is_empty());
    let timeout = proc.reclaim_timeout_ns;
    let given = GivenOptions {
        offset: offset.map(parse).transpose()?,
        max_reclaims: Some(proc.max_reclaims).filter(|&count| count != 0),
        reclaim_timeout: (timeout != 0).then(|| u64::try_from(timeout).ok()),
        on_max_reclaims,
        shared,
        ..GivenOptions::default()
    };
    let name = owned(text(proc.name, "a proc's name")?);
    let is_made = proc.flags & RING_PROC_EXISTING == 0 && !is_subscription(&name);
    let create =
        is_made.then(|| (given.offset.unwrap_or_default(), given.over(&ProcRules::default())));
    Ok((Source { topic: owned(text(proc.topic, "a proc's topic")?), name, create }, given))
}

/// Decodes `max_pending` and the backoff.
fn further_options(options: &ring_proc_options_t) -> Result<(Option<u32>, Option<Backoff>), Fault> {
    if options.reserved != 0 {
        return Err(Fault::invalid("proc_options: `reserved` must be 0"));
    }
    let backoff = match (options.backoff_min_ns, options.backoff_max_ns) {
        (0, 0) => None,
        (..0, 0) => Some(Backoff::default()),
        (min @ 1.., max @ 1..) => {
            Some(Backoff { min: min.unsigned_abs(), max: max.unsigned_abs() })
        }
        _ => {
            let text = "backoff_max_ns: must be positive if backoff_min_ns is, and else 0";
            return Err(Fault::invalid(text));
        }
    };
    Ok((Some(options.max_pending).filter(|&most| most != 0), backoff))
}

fn single(procs: Procs) -> Result<(Source, GivenOptions), Fault> {
    let proc = <[(Source, GivenOptions); 1]>::try_from(procs).map(|[proc]| proc);
    proc.map_err(|_| Fault::invalid("procs: expected exactly one"))
}

/// Returns the topic and name of the single proc, and the operation that creates it.
fn creation(procs: Procs, updates: bool) -> Result<(Bytes, Bytes, ProcOp<Bytes>), Fault> {
    let (Source { topic, name, create }, given) = single(procs)?;
    let text = "cannot create a proc with RING_PROC_EXISTING, or with a name that begins with ~";
    let (offset, rules) = create.ok_or(Fault::invalid(text))?;
    let op = if given.exceeds_rules() {
        let given = GivenOptions { shared: given.shared.or(Some(false)), ..given };
        ProcOp::Configure { options: Box::new(given.with_default_rules(&topic)), creates: true }
    } else {
        ProcOp::Create { offset, rules, updates }
    };
    Ok((topic, name, op))
}

fn prune(op: &ring_op_t) -> Prune {
    let by = |flag: u32, limit: u64| (op.more_flags & flag != 0).then_some(limit);
    Prune {
        age: by(RING_BY_AGE, op.age_ns.unsigned_abs()).map(Duration::from_nanos),
        bytes: by(RING_BY_BYTES, op.max_bytes),
        count: by(RING_BY_COUNT, op.limit),
    }
}

pub(crate) fn parse<T: FromStr<Err = Refused>>(text: &str) -> Result<T, Fault> {
    text.parse().map_err(|refused| Error::Refused(refused).into())
}

fn or_first(offset: &str) -> &str {
    if offset.is_empty() { ">" } else { offset }
}

fn owned(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

const POLICIES: u32 = RING_PROC_CONTINUE | RING_PROC_DISABLE;
const KINDS: u32 = RING_PROC_SHARED | RING_PROC_SERIAL;
const PROCS_MAX: usize = 1 << 16;
/// The default interval of a retention policy.
const INTERVAL_NS: u64 = 30_000_000_000;

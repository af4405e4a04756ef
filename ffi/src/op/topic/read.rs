//! The readers of operations on topics and procs. They convert the C structs into calls to
//! `ring_core` and asynchronous tasks.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::ops::Bound;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::Retention;
use libring::raw::{
    ClaimRequest, GivenOptions, Op, Operation, ProcOp, ProcRules, Source, TopicAction,
    TopicCommand, TopicOp, TopicQuery,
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
use crate::header::types::{RING_FORCE, RING_REVERSE, ring_op_t};
use crate::op::input::{Input, Read};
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

/// Reads RING_OP_COMMIT or RING_OP_ACK.
pub(in crate::op) fn commit(input: &mut Input<'_>) -> Read {
    // SAFETY: the views and arrays of an input are readable, as is all that they point to.
    let mut call = unsafe { commit::read(input.op(), input.partition, input.key_text()?)? };
    if let Ending::Deduplicated { reports_cancelled } = &mut call.ending {
        *reports_cancelled = input.args.is_on(RING_ARG_CANCELLED);
    }
    call.into()
}

pub(in crate::op) fn range(input: &mut Input<'_>) -> Read {
    let bound = |text: &str, skip: u32| match text {
        "" => Ok(Bound::Unbounded),
        _ if input.has_more(skip) => parse(text).map(Bound::Excluded),
        _ => parse(text).map(Bound::Included),
    };
    let end = bound(input.value_text()?, RING_SKIP_END)?;
    let bounds = (bound(input.key_text()?, RING_SKIP_START)?, end);
    records(input, Reading::Range { bounds, reverse: input.has(RING_REVERSE) })
}

pub(in crate::op) fn tail(input: &mut Input<'_>) -> Read {
    let offset = Some(input.key_text()?).filter(|offset| !offset.is_empty());
    records(input, Reading::Tail(parse(offset.unwrap_or(">"))?))
}

pub(in crate::op) fn topics(input: &mut Input<'_>) -> Read {
    let has_scheduled = input.args.is_on(RING_ARG_SCHEDULED);
    if input.partition.is_empty() {
        input.operation = Some(Operation::new("list of topics"));
        return TopicTask::Topics { has_scheduled }.into();
    }
    Call { ending: Ending::Described { has_scheduled }, ..query(input, TopicQuery::Describe) }
        .into()
}

pub(in crate::op) fn gc(input: &mut Input<'_>) -> Read {
    let prune = prune(input.op());
    if input.partition.is_empty() {
        input.operation = Some(Operation::new("gc of all topics"));
        return TopicTask::Gc(prune).into();
    }
    write(input, TopicCommand::Collect(prune.into()))
}

pub(in crate::op) fn retain(input: &mut Input<'_>) -> Read {
    let op = input.op();
    let interval = if op.wait_ns > 0 { op.wait_ns.unsigned_abs() } else { INTERVAL_NS };
    let retention = Retention { excess: prune(op).into(), interval };
    let command = match input.args.is_on(RING_ARG_FINISHED) {
        true => TopicCommand::RetainFinished(retention),
        false => TopicCommand::Retain((op.more_flags != 0).then_some(retention)),
    };
    write(input, command)
}

pub(in crate::op) fn unschedule(input: &mut Input<'_>) -> Read {
    let id = parse(input.key_text()?)?;
    let frees_key = input.args.is_on(RING_ARG_FREE_KEY);
    write(input, if frees_key { TopicCommand::CancelAndFree(id) } else { TopicCommand::Cancel(id) })
}

pub(in crate::op) fn scheduled(input: &mut Input<'_>) -> Read {
    query(input, TopicQuery::Schedule).into()
}

pub(in crate::op) fn delete(input: &mut Input<'_>) -> Read {
    if input.has(RING_FORCE) {
        return Ok(Command::Loop(Loop::DeleteTopic));
    }
    write(input, TopicCommand::Delete)
}

pub(in crate::op) fn replay(input: &mut Input<'_>) -> Read {
    let to = Some(input.key_text()?).filter(|to| !to.is_empty()).map(str::to_owned);
    let of = input.args.text(RING_ARG_PROC)?.map(str::to_owned);
    Ok(Command::Loop(Loop::Replay { to, of }))
}

pub(in crate::op) fn create(input: &mut Input<'_>) -> Read {
    let (topic, name, op) = creation(read_procs(input)?, true)?;
    Call::on_proc(&topic, name, op).into()
}

pub(in crate::op) fn subscribe(input: &mut Input<'_>) -> Read {
    let (topic, name, create) = creation(read_procs(input)?, false)?;
    if !name.is_empty() {
        return Err(Fault::invalid("a subscription has no name: libring generates it"));
    }
    input.name_after(&topic);
    TopicTask::Subscribe(topic, create).into()
}

pub(in crate::op) fn update(input: &mut Input<'_>) -> Read {
    let (Source { topic, name, .. }, given) = single(read_procs(input)?)?;
    let update = ProcOp::Configure { options: Box::new(given), creates: false };
    Call::on_proc(&topic, name, update).into()
}

pub(in crate::op) fn apply(input: &mut Input<'_>) -> Read {
    let proc = single(read_procs(input)?)?;
    input.name_after(&proc.0.name);
    TopicTask::Apply(proc).into()
}

pub(in crate::op) fn inspect(input: &mut Input<'_>) -> Read {
    let name = input.key_text()?;
    if input.partition.is_empty() {
        input.name_after(name);
        return TopicTask::Find(name.to_owned()).into();
    }
    query(input, TopicQuery::Diagnose { name: owned(name) }).into()
}

pub(in crate::op) fn seek(input: &mut Input<'_>) -> Read {
    on_proc(input, ProcOp::Seek(parse(input.value_text()?)?))
}

pub(in crate::op) fn disable(input: &mut Input<'_>) -> Read {
    on_proc(input, ProcOp::Disable)
}

pub(in crate::op) fn resume(input: &mut Input<'_>) -> Read {
    on_proc(input, ProcOp::Resume)
}

pub(in crate::op) fn destroy(input: &mut Input<'_>) -> Read {
    on_proc(input, ProcOp::Destroy)
}

pub(in crate::op) fn procs(input: &mut Input<'_>) -> Read {
    if input.partition.is_empty() {
        input.operation = Some(Operation::new("list of procs"));
    }
    TopicTask::Procs.into()
}

pub(in crate::op) fn wait(input: &mut Input<'_>) -> Read {
    let names: Vec<Bytes> = read_procs(input)?.into_iter().map(|(proc, _)| proc.name).collect();
    input.operation = Some(match names.is_empty() {
        true => Operation::new("wait for all procs"),
        false => Operation::on_all("wait for proc", &names),
    });
    TopicTask::Wait(names).into()
}

pub(in crate::op) fn work(input: &mut Input<'_>) -> Read {
    let proc = single(read_procs(input)?)?;
    input.operation = Some(Operation::on("processor", &proc.0.name));
    WorkOp::start(proc, input.op().limit, &input.args).map(Command::Work)
}

pub(in crate::op) fn claim(input: &mut Input<'_>) -> Read {
    let op = input.op();
    let (procs, given) = read_procs(input)?.into_iter().unzip();
    let request = ClaimRequest {
        procs,
        count: u32::try_from(op.limit.max(1)).unwrap_or(u32::MAX),
        wait: nanos(op.wait_ns).unwrap_or_default(),
        skips_disabled: input.has_more(RING_SKIP_DISABLED),
    };
    let action = TopicAction::ClaimWith { wish: request, given, ahead: op.ahead };
    let has_headers = input.has_more(RING_WITH_HEADERS);
    let skips_transient = input.args.is_on(RING_ARG_SKIP_TRANSIENT);
    let ending = Ending::Claim { has_headers, skips_transient };
    Call { ending, ..Call::new(input.partition.as_bytes(), action) }.into()
}

pub(in crate::op) fn extend(input: &mut Input<'_>) -> Read {
    let ClaimToken { topic, name, id } = parse(input.key_text()?)?;
    let time = nanos(input.op().lease_ns).unwrap_or_default();
    let ending = Ending::Extension(time::nanos(countable(time::nanos(time))));
    Call { ending, ..Call::new(&topic, TopicAction::Extend { name, id, time }) }.into()
}

pub(in crate::op) fn reclaim(input: &mut Input<'_>) -> Read {
    let error = input.value()?;
    let ClaimToken { topic, name, id } = parse(input.key_text()?)?;
    let delay = u64::try_from(input.op().wait_ns).map(Duration::from_nanos);
    let delay = delay.map_err(|_| Fault::invalid("wait_ns: must not be negative"))?;
    let delay = (!delay.is_zero() || input.has_more(RING_DELAYED)).then_some(delay);
    // Replace invalid UTF-8 in the message. Refusing the call would leave the claim open.
    let error = (!error.is_empty()).then(|| super::text(&error));
    if delay.is_none() && error.is_none() {
        return Call::on_proc(&topic, name, ProcOp::Reclaim(id)).into();
    }
    Call::new(&topic, TopicAction::Fail { name, id, delay, error }).into()
}

pub(in crate::op) fn release(input: &mut Input<'_>) -> Read {
    Call::release(&parse(input.key_text()?)?).into()
}

/// Returns the transaction operation that acks the claim with this token.
pub(crate) fn ack(token: &str) -> Result<Op<Bytes>, Fault> {
    let ClaimToken { topic, name, id } = parse(token)?;
    Ok(Op::Topic { topic, op: TopicOp::Proc { name, op: ProcOp::Ack(id) } })
}

impl From<Call> for Read {
    fn from(call: Call) -> Self {
        Ok(Command::Topic(Box::new(call)))
    }
}

impl From<TopicTask> for Read {
    fn from(task: TopicTask) -> Self {
        Ok(Command::TopicTask(Box::new(task)))
    }
}

fn records(input: &Input<'_>, reading: Reading) -> Read {
    let has_headers = input.has_more(RING_WITH_HEADERS);
    TopicTask::Read { reading, limit: input.op().limit, has_headers }.into()
}

fn query(input: &Input<'_>, query: TopicQuery) -> Call {
    Call::new(input.partition.as_bytes(), TopicAction::Ask { query, shard: None })
}

fn write(input: &Input<'_>, command: TopicCommand<Bytes>) -> Read {
    Call::new(input.partition.as_bytes(), TopicAction::Write(command)).into()
}

/// An operation on the proc that `key` names.
fn on_proc(input: &Input<'_>, op: ProcOp<Bytes>) -> Read {
    Call::on_proc(input.partition.as_bytes(), owned(input.key_text()?), op).into()
}

/// Reads `procs`, each with its element of `proc_options`.
fn read_procs(input: &Input<'_>) -> Result<Procs, Fault> {
    let op = input.op();
    // SAFETY: the arrays of an input are readable.
    let (procs, options) = unsafe {
        let procs = raw::array(op.procs, op.n_procs, PROCS_MAX, "procs")?;
        (procs, raw::array(op.proc_options, op.n_proc_options, PROCS_MAX, "proc_options")?)
    };
    let procs = procs.iter().enumerate().map(|(place, proc)| {
        // SAFETY: so are the views in those arrays.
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

fn owned(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

const POLICIES: u32 = RING_PROC_CONTINUE | RING_PROC_DISABLE;
const KINDS: u32 = RING_PROC_SHARED | RING_PROC_SERIAL;
pub(in crate::op) const PROCS_MAX: usize = 1 << 16;
/// The default interval of a retention policy.
const INTERVAL_NS: u64 = 30_000_000_000;

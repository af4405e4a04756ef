//! Generates commands, operations, queries and calls for topics. Names and numbers come from small
//! sets, so that operations collide.

use std::ops::Bound;
use std::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use ring_core::call::{ClaimRequest, GivenOptions, Source, TopicAction};
use ring_core::ids::RequestId;
use ring_core::shard::command::{Command, Query};
use ring_core::shard::topic::command::{
    Dedupe, Due, Ending, Excess, OnMaxReclaims, ProcOp, ProcRules, ProcStep, Publish, Retention,
    TopicCommand, TopicOp,
};
use ring_core::shard::topic::id::{ClaimId, LogId, Offset, Position, ScheduleId};
use ring_core::shard::topic::options::Backoff;
use ring_core::shard::topic::query::{Idle, TopicQuery};
use ring_core::shard::transaction::command::Op;

use crate::jobs;

/// Generates a topic write outside a transaction, or an operation on the claims of a proc.
pub fn command(u: &mut Unstructured<'_>) -> Result<Command<Bytes>> {
    Ok(match u.int_in_range(0..=4)? {
        0 => Command::Proc { topic: name(u)?, name: name(u)?, step: step(u)? },
        1 | 2 => Command::Topic { topic: name(u)?, command: write(u)? },
        _ => Command::Job { topic: name(u)?, name: name(u)?, command: jobs::command(u)? },
    })
}

/// Generates a topic operation of a transaction.
pub fn op(u: &mut Unstructured<'_>) -> Result<Op<Bytes>> {
    let op = match u.int_in_range(0..=11)? {
        0 | 1 => TopicOp::Append { ms: optional(u, 8)?, bodies: bodies(u)? },
        2 => TopicOp::ReadEnd,
        3 => TopicOp::Register(name(u)?),
        4 => TopicOp::Unregister(name(u)?),
        5 => TopicOp::Publish { ms: optional(u, 8)?, number: number(u, 3)?, records: records(u)? },
        6 => TopicOp::Add { ms: optional(u, 8)?, name: name(u)?, jobs: jobs::jobs(u)? },
        _ => TopicOp::Proc { name: name(u)?, op: proc_op(u)? },
    };
    Ok(Op::Topic { topic: name(u)?, op })
}

/// Generates a topic query to a replica.
pub fn query(u: &mut Unstructured<'_>) -> Result<Query> {
    Ok(Query::Topic { topic: name(u)?, query: Box::new(question(u)?) })
}

/// Generates an application's topic call.
pub fn action(u: &mut Unstructured<'_>) -> Result<TopicAction> {
    Ok(match u.int_in_range(0..=8)? {
        0 => TopicAction::Write(write(u)?),
        1 => TopicAction::Ask { query: question(u)?, shard: None },
        2 => TopicAction::Proc { name: name(u)?, op: proc_op(u)? },
        3 if u.ratio(1, 4)? => TopicAction::Close,
        3 => TopicAction::Cancel(RequestId(number(u, 8)?)),
        4 | 5 => {
            let request = claim_request(u)?;
            let given = request.procs.iter().map(|_| options(u)).collect::<Result<_>>()?;
            TopicAction::ClaimWith { wish: request, given, ahead: count(u)? }
        }
        6 => TopicAction::Fail {
            name: name(u)?,
            id: claim(u)?,
            delay: optional(u, TIME)?.map(Duration::from_nanos),
            error: u.arbitrary()?,
        },
        7 => TopicAction::Job { name: name(u)?, command: jobs::command(u)? },
        _ => {
            let time = Duration::from_nanos(number(u, TIME)?);
            TopicAction::Extend { name: name(u)?, id: claim(u)?, time }
        }
    })
}

fn claim_request(u: &mut Unstructured<'_>) -> Result<ClaimRequest> {
    let mut procs = Vec::new();
    for _ in 0..u.int_in_range(0..=3)? {
        let create = u.arbitrary::<bool>()?.then_some((offset(u)?, rules(u)?));
        procs.push(Source { topic: name(u)?, name: name(u)?, create });
    }
    let wait = Duration::from_millis(number(u, 2_000)?);
    Ok(ClaimRequest { procs, count: count(u)?, wait, skips_disabled: u.arbitrary()? })
}

fn step(u: &mut Unstructured<'_>) -> Result<ProcStep> {
    Ok(match u.int_in_range(0..=3)? {
        0 => ProcStep::Release { holder: number(u, 1)?, from: number(u, 3)? },
        1 => ProcStep::Extend { id: claim(u)?, time: number(u, TIME)? },
        _ => ProcStep::Take { holder: number(u, 1)?, claims: count(u)?, count: count(u)? },
    })
}

/// Generates a claim id, for either a serial or a shared proc.
pub(crate) fn claim(u: &mut Unstructured<'_>) -> Result<ClaimId> {
    Ok(ClaimId { proc: number(u, 2)? | *u.choose(&[0, 1 << 63])?, number: number(u, 3)? })
}

/// Generates records with a due time and headers. Some headers are invalid.
fn records(u: &mut Unstructured<'_>) -> Result<Publish<Bytes>> {
    let (bodies, at) = (bodies(u)?, number(u, 8)?);
    let all: [&[u8]; 6] = [b"", b"", b"\x01k\x01v", b"\x01k\0\x01k\0", b"\0\0", b"\x09k"];
    let headers = (0..*u.choose(&[0, 1, bodies.len(), bodies.len()])?)
        .map(|_| Ok(Bytes::from_static(u.choose(&all)?)))
        .collect::<Result<_>>()?;
    Ok(Publish {
        bodies,
        headers,
        due: *u.choose(&[None, Some(Due::At(at)), Some(Due::After(at))])?,
    })
}

fn options(u: &mut Unstructured<'_>) -> Result<GivenOptions> {
    Ok(GivenOptions {
        offset: rarely(u, offset)?,
        max_reclaims: rarely(u, count)?,
        reclaim_timeout: rarely(u, |u| optional(u, TIME))?,
        on_max_reclaims: rarely(u, rules)?.map(|rules| rules.on_max_reclaims),
        shared: *u.choose(&[Some(true), Some(true), Some(false), None])?,
        max_pending: rarely(u, count)?,
        backoff: rarely(u, |u| Ok(Backoff { min: number(u, TIME / 8)?, max: number(u, TIME)? }))?,
    })
}

fn write(u: &mut Unstructured<'_>) -> Result<TopicCommand<Bytes>> {
    Ok(match u.int_in_range(0..=10)? {
        0 => TopicCommand::Collect(excess(u)?),
        1 => {
            TopicCommand::Retain(Some(Retention { excess: excess(u)?, interval: number(u, TIME)? }))
        }
        2 => TopicCommand::Retain(None),
        3 => TopicCommand::Cancel(ScheduleId { due_ms: number(u, 8)?, number: number(u, 3)? }),
        4 => TopicCommand::Delete,
        5..=7 => {
            let dedupe = rarely(u, |u| Ok(Dedupe { key: name(u)?, window: number(u, TIME)? }))?;
            TopicCommand::Publish { records: records(u)?, dedupe }
        }
        _ => TopicCommand::Commit { bodies: bodies(u)? },
    })
}

fn proc_op(u: &mut Unstructured<'_>) -> Result<ProcOp<Bytes>> {
    let id = claim(u)?;
    Ok(match u.int_in_range(0..=19)? {
        0 => ProcOp::Destroy,
        1 => ProcOp::Disable,
        2 => ProcOp::Resume,
        3 => ProcOp::Keep,
        4 => ProcOp::Bury(id),
        5 => ProcOp::Ack(id),
        6 => ProcOp::Reclaim(id),
        7 => ProcOp::Return { id, holder: optional(u, 1)? },
        8..=10 => ProcOp::Claim {
            id,
            count: count(u)?,
            holder: number(u, 1)?,
            timeout: optional(u, TIME)?,
        },
        11 => ProcOp::Seek(offset(u)?),
        12..=14 => {
            let fail = Ending::Fail { delay: optional(u, TIME)? };
            ProcOp::End {
                id,
                ending: *u.choose(&[Ending::Ack, fail, Ending::Return, Ending::Bury])?,
            }
        }
        15..=17 => ProcOp::Configure { options: Box::new(options(u)?), creates: u.ratio(3, 4)? },
        _ => ProcOp::Create { offset: offset(u)?, rules: rules(u)?, updates: u.arbitrary()? },
    })
}

fn question(u: &mut Unstructured<'_>) -> Result<TopicQuery> {
    let known = *u.choose(&[None, Some(Idle::Nothing), Some(Idle::Disabled)])?;
    Ok(match u.int_in_range(0..=19)? {
        0 => TopicQuery::Range {
            from: bound(u)?,
            to: bound(u)?,
            reverse: u.arbitrary()?,
            limit: count(u)?,
        },
        1 => TopicQuery::Tail { from: number(u, 8)?, limit: count(u)? },
        2 => TopicQuery::Info,
        3 => TopicQuery::Next { name: name(u)?, count: count(u)?, known },
        4 => TopicQuery::Proc { name: name(u)?, waits: u.arbitrary()? },
        5 => TopicQuery::Find,
        6 => u.choose(&[TopicQuery::Topics, TopicQuery::DescribeAll])?.clone(),
        7 => TopicQuery::Procs { after: name(u)? },
        8 => TopicQuery::Page {
            from: bound(u)?,
            to: bound(u)?,
            reverse: u.arbitrary()?,
            limit: count(u)?,
        },
        9 => TopicQuery::Follow {
            from: number(u, 8)?,
            limit: count(u)?,
            generation: optional(u, 1)?,
        },
        10 => TopicQuery::Poll { name: name(u)?, count: count(u)?, known },
        11 => TopicQuery::Inspect { name: name(u)? },
        12 => TopicQuery::InspectAll { after: name(u)? },
        13 => TopicQuery::Granted { name: name(u)?, first: claim(u)?, claims: count(u)? },
        14 => TopicQuery::LastAttempt { name: name(u)?, id: claim(u)? },
        15 => TopicQuery::Schedule,
        _ => TopicQuery::Job { name: name(u)?, query: jobs::query(u)? },
    })
}

fn rules(u: &mut Unstructured<'_>) -> Result<ProcRules<Bytes>> {
    let all =
        [OnMaxReclaims::Disable, OnMaxReclaims::Continue, OnMaxReclaims::DeadLetter(name(u)?)];
    let on_max_reclaims = u.choose(&all)?.clone();
    Ok(ProcRules { max_reclaims: count(u)?, reclaim_timeout: optional(u, TIME)?, on_max_reclaims })
}

fn excess(u: &mut Unstructured<'_>) -> Result<Excess> {
    Ok(Excess { age: optional(u, TIME)?, bytes: optional(u, 16)?, count: optional(u, 4)? })
}

fn offset(u: &mut Unstructured<'_>) -> Result<Offset> {
    let all = [Offset::All, Offset::Live, Offset::After(position(u)?)];
    u.choose(&all).copied()
}

fn bound(u: &mut Unstructured<'_>) -> Result<Bound<Position>> {
    let at = position(u)?;
    u.choose(&[Bound::Unbounded, Bound::Included(at), Bound::Excluded(at)]).copied()
}

fn position(u: &mut Unstructured<'_>) -> Result<Position> {
    let (ms, seq) = (number(u, 8)?, number(u, 8)?);
    u.choose(&[Position::Seq(seq), Position::Ms(ms), Position::Id(LogId { ms, seq })]).copied()
}

/// Generates record bodies. Two bodies of the largest size do not fit into one block.
fn bodies(u: &mut Unstructured<'_>) -> Result<Vec<Bytes>> {
    let count: u8 = u.int_in_range(0..=4)?;
    (0..count).map(|n| Ok(vec![n; *u.choose(&[0, 1, 2, 3, 5, 8, 13, 17_000])?].into())).collect()
}

/// Generates a name, for example for a topic or a proc. Some names are invalid.
pub(crate) fn name(u: &mut Unstructured<'_>) -> Result<Bytes> {
    let rare: [&[u8]; 8] = [b"q", b"a.b", b"~s", b"{p}q", b"", b"a@b", &[b'n'; 255], &[b'n'; 256]];
    let name = if u.ratio(3, 4)? { &b"p"[..] } else { *u.choose(&rare)? };
    Ok(Bytes::copy_from_slice(name))
}

pub(crate) fn count(u: &mut Unstructured<'_>) -> Result<u32> {
    Ok(u32::try_from(number(u, 3)?).unwrap_or(u32::MAX))
}

pub(crate) fn rarely<'a, T>(
    u: &mut Unstructured<'a>,
    generate: impl FnOnce(&mut Unstructured<'a>) -> Result<T>,
) -> Result<Option<T>> {
    u.ratio(1, 3)?.then(|| generate(u)).transpose()
}

pub(crate) fn optional(u: &mut Unstructured<'_>, max: u64) -> Result<Option<u64>> {
    u.arbitrary::<bool>()?.then(|| number(u, max)).transpose()
}

/// Generates a number that is usually at most `max`, and sometimes close to `u64::MAX`.
pub(crate) fn number(u: &mut Unstructured<'_>, max: u64) -> Result<u64> {
    let small = u.int_in_range(0..=max)?;
    Ok(if u.ratio(15, 16)? { small } else { u64::MAX - small })
}

/// The usual upper bound of generated times, in nanoseconds.
pub(crate) const TIME: u64 = 1 << 38;

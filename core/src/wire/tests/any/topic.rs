//! Strategies for the messages of topics and procs. Each builds all variants and picks one.

use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;
use proptest::array::uniform;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{data, number};
use crate::shard::command::{Answer, Outcome, Query};
use crate::shard::topic::command::TopicError::{self, *};
use crate::shard::topic::command::{
    Excess, Grant, OnMaxReclaims, ProcRules, Receipt, Retention, TopicOutcome,
};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::{ClaimId, LogId, Offset, Position};
use crate::shard::topic::options::Backoff;
use crate::shard::topic::query::{
    Idle, Log, Offer, OpenClaim, ProcInfo, ProcStatus, RecordPage, ScheduleInfo, TopicAnswer,
    TopicInfo, TopicQuery,
};
use crate::shard::transaction::command::TransactionOutcome;

pub(super) fn one_of<T: Clone + core::fmt::Debug, const N: usize>(
    all: impl Strategy<Value = [T; N]> + 'static,
) -> BoxedStrategy<T> {
    (all, any::<Index>()).prop_map(|(all, at)| at.get(&all).clone()).boxed()
}

fn id() -> impl Strategy<Value = LogId> {
    (number(), number()).prop_map(|(ms, seq)| LogId { ms, seq })
}

fn position() -> BoxedStrategy<Position> {
    one_of(id().prop_map(|id| [Position::Id(id), Position::Ms(id.ms), Position::Seq(id.seq)]))
}

fn error() -> impl Strategy<Value = TopicError> {
    select(
        &[
            NoTopic, NoProc, NameTaken, Disabled, Fenced, Acked, NoClaim, Full, Collected, Deleted,
            InUse, WrongKind,
        ][..],
    )
}

fn idle() -> impl Strategy<Value = Idle> {
    select(&[Idle::Nothing, Idle::Disabled][..])
}

/// Random values from which the strategies fill the scalar fields of a message.
type Fields = (Bytes, [u64; 3], [Option<u64>; 3], u32, bool);

fn fields() -> BoxedStrategy<Fields> {
    (data(), uniform(number()), uniform(option::of(number())), any::<u32>(), any::<bool>()).boxed()
}

pub(super) fn outcome() -> BoxedStrategy<Outcome> {
    one_of((id(), vec(id(), 0..3), error(), any::<(u32, bool, bool)>()).prop_map(
        |(id, ids, error, (count, is_scheduled, is_duplicate))| {
            let first = ClaimId { proc: id.ms, number: id.seq };
            let receipt = Receipt { first: id, count, is_scheduled, is_duplicate };
            [
                Outcome::Topic(TopicOutcome::Published(receipt)),
                Outcome::Topic(TopicOutcome::Cancelled(is_scheduled)),
                Outcome::Topic(TopicOutcome::Granted(Grant {
                    first,
                    claims: count,
                    timeout: id.ms,
                })),
                Outcome::Topic(TopicOutcome::Appended(id)),
                Outcome::Topic(TopicOutcome::Collected(id.seq)),
                Outcome::Topic(TopicOutcome::Done),
                Outcome::Topic(TopicOutcome::Refused(error)),
                Outcome::Transaction(TransactionOutcome::Refused(error)),
                Outcome::Placed { wall_ms: id.ms, ids },
            ]
        },
    ))
}

pub(super) fn query() -> BoxedStrategy<Query> {
    let bounds = |at| [Bound::Included(at), Bound::Excluded(at), Bound::Unbounded];
    let bound = one_of(position().prop_map(bounds));
    let parts = (data(), bound.clone(), bound, option::of(idle()), fields());
    one_of(parts.prop_map(
        |(topic, from, to, known, (name, [seq, proc, _], [generation, ..], limit, flag))| {
            let id = ClaimId { proc, number: seq };
            [
                TopicQuery::Range { from, to, reverse: flag, limit },
                TopicQuery::Tail { from: seq, limit },
                TopicQuery::Info,
                TopicQuery::Next { name: name.clone(), count: limit, known },
                TopicQuery::Proc { name: name.clone(), waits: flag },
                TopicQuery::Find,
                TopicQuery::Topics,
                TopicQuery::Procs { after: name.clone() },
                TopicQuery::Page { from, to, reverse: flag, limit },
                TopicQuery::Follow { from: seq, limit, generation },
                TopicQuery::Poll { name: name.clone(), count: limit, known },
                TopicQuery::Inspect { name: name.clone() },
                TopicQuery::InspectAll { after: name.clone() },
                TopicQuery::Claims { name: name.clone(), first: id, claims: limit },
                TopicQuery::LastAttempt { name, id },
                TopicQuery::Schedule,
            ]
            .map(|query| Query::Topic { topic: topic.clone(), query: query.into() })
        },
    ))
}

fn topic() -> impl Strategy<Value = TopicInfo> {
    (id(), fields()).prop_map(|(last, (topic, [length, bytes, interval], limits, _, retains))| {
        let excess = Excess { age: limits[0], bytes: limits[1], count: limits[2] };
        let retention = retains.then_some(Retention { excess, interval });
        TopicInfo { topic, length, bytes, last, retention }
    })
}

fn proc() -> impl Strategy<Value = ProcInfo> {
    let offset = one_of(position().prop_map(|at| [Offset::All, Offset::Live, Offset::After(at)]));
    let ends =
        |to| [OnMaxReclaims::Disable, OnMaxReclaims::Continue, OnMaxReclaims::DeadLetter(to)];
    let parts = (data(), offset, one_of(data().prop_map(ends)), fields());
    parts.prop_map(|(topic, offset, on_max_reclaims, (name, numbers, times, count, flag))| {
        ProcInfo {
            topic,
            name,
            offset,
            rules: ProcRules { max_reclaims: count, reclaim_timeout: times[0], on_max_reclaims },
            is_disabled: flag,
            next: numbers[0],
            lag: numbers[1],
            claim: times[1].map(|number| (ClaimId { proc: numbers[0], number }, count)),
            reclaims: count,
            created_ms: numbers[2],
            claimed_ms: times[1],
            acked_ms: times[2],
        }
    })
}

pub(super) fn answer() -> BoxedStrategy<Answer> {
    let logs = vec((id(), data()).prop_map(|(id, body)| Log { id, body }), 0..3);
    let parts = (logs, vec(topic(), 1..4), vec(proc(), 1..4), idle(), error(), fields());
    one_of(parts.prop_map(|(logs, mut topics, mut procs, idle, error, fields)| {
        let (name, [proc, number, _], [timeout, ..], reclaims, is_dead) = fields;
        let (id, dead_letter) = (ClaimId { proc, number }, is_dead.then(|| name.clone()));
        let headers = alloc::vec![Headers::from_encoded(name.clone()); Vec::len(&logs)];
        let page = RecordPage { logs: logs.clone(), headers: headers.clone() };
        let claim = OpenClaim {
            number,
            attempts: reclaims,
            dead_letter: dead_letter.clone(),
            page: page.clone(),
        };
        let offer = Offer { id, logs: logs.clone(), reclaims, timeout, dead_letter };
        let status = ProcStatus {
            is_shared: is_dead,
            max_pending: is_dead.then_some(reclaims),
            backoff: Backoff { min: proc, max: number },
            retries: number,
            oldest: logs.first().map(|log| log.id),
            info: procs[0].clone(),
            pending: proc,
        };
        [
            TopicAnswer::Records { page, rest: proc..number, generation: proc },
            TopicAnswer::Offered { offer: offer.clone(), headers, has_backoff: is_dead },
            TopicAnswer::Shared(is_dead.then_some(idle)),
            TopicAnswer::Status(status.clone()),
            TopicAnswer::Statuses(Vec::from([status])),
            TopicAnswer::Claims { claims: Vec::from([claim]), next: proc },
            TopicAnswer::Schedule(ScheduleInfo { records: number, next_due_ms: timeout }),
            TopicAnswer::Logs { logs, rest: proc..number },
            TopicAnswer::Topic(topics.remove(0)),
            TopicAnswer::Offer(offer),
            TopicAnswer::Idle(idle),
            TopicAnswer::Proc(procs.remove(0)),
            TopicAnswer::Found(name),
            TopicAnswer::Topics(topics),
            TopicAnswer::Procs(procs),
            TopicAnswer::Again,
            TopicAnswer::Refused(error),
        ]
        .map(|answer| Answer::Topic(answer.into()))
    }))
}

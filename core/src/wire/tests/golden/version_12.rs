//! The messages of version 12.

use super::*;
use crate::extensions::Extensions;
use crate::shard::command::{BudgetedDescription, Description};
use crate::shard::kv::query::{BudgetUse, KeyAnswer};
use crate::shard::topic::job::query::{JobAnswer, JobQuery};
use crate::shard::topic::query::{TopicAnswer, TopicQuery};
use crate::time::Instant;
use crate::wire::clock::{ClockMessage, ClockResponse};
use crate::wire::roll_call::{ReplicaReport, RollCall, RollCallResponse};

pub(super) fn all() -> Vec<Golden> {
    [roll_calls(), isolation(), clock(), queues(), budgets()].concat()
}

fn queues() -> Vec<Golden> {
    let query = |query| {
        let query = TopicQuery::Job { name: b(b"p"), query };
        ask(Query::Topic { topic: b(b"t"), query: query.into() })
    };
    let response = |job| answer(Answer::Topic(TopicAnswer::Job(Box::new(job)).into()));
    let marked = JobAnswer::GrantedMarked {
        claims: vec![],
        next: 9,
        has_rate: true,
        relations: vec![],
        delivered: vec![7],
        extensions: Extensions::default(),
    };
    let next = JobAnswer::Next { priority: Some(-2), extensions: Extensions::default() };
    vec![
        ("marked claims", response(marked), "0ec8010008160d00090100010700"),
        ("next job", query(JobQuery::next()), "0dc80103080174160170130001"),
        ("next priority", response(next), "0ec8010008160c01fe00"),
    ]
}

fn budgets() -> Vec<Golden> {
    let none = Extensions::default;
    let budgeted = BudgetedDescription {
        description: Description { info: PartitionInfo::default(), leader: None, voters: vec![] },
        budget: BudgetUse { max_bytes: 1, bytes: 2, keys: 3, evictions: 4 },
        extensions: none(),
    };
    let left = core::time::Duration::new(5, 6);
    let ttl = KeyAnswer::EvictableTtl { left, stamp: 7, extensions: none() };
    vec![
        (
            "budget",
            answer(Answer::Budgeted(budgeted.into())),
            "0ec801000d00000000000000000102030400",
        ),
        ("evictable TTL", answer(Answer::Key(ttl.into())), "0ec801000a0405060700"),
    ]
}

fn isolation() -> Vec<Golden> {
    let isolation = Message::Isolation { is_isolated: true, extensions: Extensions::default() };
    vec![("isolation", isolation, "340100")]
}

fn roll_calls() -> Vec<Golden> {
    let (boot, number, group, none) = (Boot(7), 300, GroupId(3), Extensions::default);
    let voters = vec![Replica { id: ReplicaId(10), member: MemberId(1) }];
    let report = ReplicaReport {
        group,
        replica: ReplicaId(10),
        term: Term(4),
        last: (Term(2), LogIndex(9)),
        membership: Membership { voters, outgoing: vec![], learners: vec![], order: 5 },
        is_in_doubt: true,
    };
    let call = RollCall { boot, number, groups: vec![group], extensions: none() };
    let response = RollCallResponse { boot, number, replicas: vec![report], extensions: none() };
    vec![
        ("roll call", Message::RollCall(call.into()), "3207ac02010300"),
        (
            "roll call response",
            Message::RollCallResponse(response.into()),
            "3307ac0201030a040209010a010000050100",
        ),
    ]
}

fn clock() -> Vec<Golden> {
    let response = Some(ClockResponse { requested_at: Instant(7), wall_ms: 300 });
    let clock = ClockMessage { request: Some(Instant(9)), response, ..ClockMessage::default() };
    vec![("clock", Message::Clock(clock), "3501090107ac0200")]
}

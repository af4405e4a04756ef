//! Encodes record ids, claims and states as events.

use std::slice;
use std::time::Duration;

use bytes::BufMut;
use libring::{
    ClaimToken, Claimed, Error, LogId, OnMaxReclaims, ProcInfo, Retention, TopicAnswer, TopicInfo,
    TopicOutcome,
};
use ring_core::ids::len_u64;
use ring_core::time::Instant;
use serde_json::{Value, json};

use super::text;
use crate::error::Fault;
use crate::header::status;
use crate::node::event::failed;
use crate::queue::Event;

/// The DONE of a commit.
pub(crate) fn appended(event: Event, ids: &[LogId]) -> Event {
    let mut data = Vec::with_capacity(size_of_val(ids));
    for id in ids {
        data.put_u64_ne(id.ms);
        data.put_u64_ne(id.seq);
    }
    let first = ids.first().copied().unwrap_or_default();
    Event { a: first.ms, b: first.seq, data: data.into(), ..event }
}

/// The DONE of a write to a topic, or of any refusal.
pub(crate) fn done(event: Event, outcome: TopicOutcome) -> Event {
    match outcome {
        TopicOutcome::Appended(id) => appended(event, slice::from_ref(&id)),
        TopicOutcome::Collected(a) => Event { a, ..event },
        TopicOutcome::Done => event,
        TopicOutcome::Refused(error) => failed(event.tag, event.id, &Error::from(error).into()),
    }
}

/// The DONE of a query.
pub(crate) fn found(event: Event, answer: &TopicAnswer) -> Event {
    if let TopicAnswer::Topic(info) = answer {
        Event { a: info.length, b: info.bytes, data: topic_json(info).to_string().into(), ..event }
    } else if let TopicAnswer::Proc(info) = answer {
        Event { a: info.lag, data: proc_json(info).to_string().into(), ..event }
    } else {
        failed(event.tag, event.id, &Fault::panicked("an answer of the wrong kind"))
    }
}

/// The DONE of RING_OP_CLAIM, in the format that ring_logs() reads. `left` converts a deadline to
/// the time remaining.
pub(crate) fn claimed(
    event: Event,
    claimed: &Claimed,
    left: impl FnOnce(Instant) -> Duration,
) -> Event {
    let token = claimed.token.to_string();
    let logs: usize = claimed.logs.iter().map(|log| RECORD_HEAD + log.body.len()).sum();
    let mut data = Vec::with_capacity(size_of::<u64>() + token.len() + logs);
    data.put_u64_ne(len_u64(token.len()));
    data.put_slice(token.as_bytes());
    for log in &claimed.logs {
        data.put_u64_ne(log.id.ms);
        data.put_u64_ne(log.id.seq);
        data.put_u64_ne(len_u64(log.body.len()));
        data.put_slice(&log.body);
    }
    let b = nanos_left(claimed.until.map(left));
    Event { a: claimed.reclaims.into(), b, data: data.into(), ..event }
}

/// The DONE of RING_OP_CLAIM without records.
pub(crate) fn unclaimed(tag: u64, id: u64) -> Event {
    failed(tag, id, &Fault::new(status::RING_NOT_FOUND, "there were no records to claim"))
}

pub(super) fn nanos_left(left: Option<Duration>) -> u64 {
    left.and_then(|left| left.as_nanos().try_into().ok()).unwrap_or(u64::MAX)
}

pub(super) fn topic_json(info: &TopicInfo) -> Value {
    let retention = |Retention { excess, interval }| {
        json!({
            "age_ms": excess.age.map(millis),
            "bytes": excess.bytes,
            "count": excess.count,
            "interval_ms": millis(interval),
        })
    };
    json!({
        "topic": text(&info.topic),
        "length": info.length,
        "bytes": info.bytes,
        "last": info.last.to_string(),
        "retention": info.retention.map(retention),
    })
}

pub(super) fn proc_json(info: &ProcInfo) -> Value {
    let (on_max_reclaims, dead_letter) = match &info.rules.on_max_reclaims {
        OnMaxReclaims::Disable => ("disable", None),
        OnMaxReclaims::Continue => ("continue", None),
        OnMaxReclaims::DeadLetter(topic) => ("dead_letter", Some(text(topic))),
    };
    let token = |(id, _)| ClaimToken { topic: info.topic.clone(), name: info.name.clone(), id };
    json!({
        "topic": text(&info.topic),
        "name": text(&info.name),
        "offset": info.offset.to_string(),
        "max_reclaims": info.rules.max_reclaims,
        "reclaim_timeout_ms": info.rules.reclaim_timeout.map(millis),
        "on_max_reclaims": on_max_reclaims,
        "dead_letter": dead_letter,
        "disabled": info.is_disabled,
        "next": info.next,
        "lag": info.lag,
        "claimed": info.claim.map_or(0, |(_, count)| count),
        "token": info.claim.map(|claim| token(claim).to_string()),
        "reclaims": info.reclaims,
        "created_ms": info.created_ms,
        "claimed_ms": info.claimed_ms,
        "acked_ms": info.acked_ms,
    })
}

fn millis(nanos: u64) -> u64 {
    nanos / 1_000_000
}

/// The size of the id and length that precede the body of a claimed record.
const RECORD_HEAD: usize = 3 * size_of::<u64>();

//! Encodes the results of topic operations as events.

use std::slice;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use libring::diagnostics::{LastFailure, TopicStatus};
use libring::errors::TopicError;
use libring::raw::{Reply, TopicAnswer, TopicOutcome};
use libring::{Error, Log, LogId, status_json};
use ring_core::call::Delivery;
use ring_core::ids::len_u64;
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::query::ProcStatus;
use serde_json::Value;

use crate::error::Fault;
use crate::header::status;
use crate::header::topic::{RING_CLAIM_BACKOFF, RING_CLAIM_HEADERS, RING_EV_RECORD};
use crate::node::event::failed;
use crate::op::request::fields::Fields;
use crate::queue::Event;

/// The completion event (DONE) of a commit.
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
        TopicOutcome::Published(receipt) => {
            let ids = (0..receipt.count).map(|place| receipt.first.plus(place.into()));
            appended(event, &ids.collect::<Vec<LogId>>())
        }
        TopicOutcome::Cancelled(is_done) | TopicOutcome::Changed(is_done) => {
            Event { a: is_done.into(), ..event }
        }
        TopicOutcome::Granted(_) => wrong_kind(&event),
        TopicOutcome::Refused(error) => failed(event.tag, event.id, &Error::from(error).into()),
    }
}

/// The DONE of a query.
pub(crate) fn found(event: Event, answer: TopicAnswer) -> Event {
    if let TopicAnswer::Diagnosis(proc, failure) = &answer {
        Event { a: proc.info.lag, data: diagnosis_json(proc, failure.as_ref()), ..event }
    } else if let TopicAnswer::Schedule(schedule) = answer {
        Event { a: schedule.records, b: schedule.next_due_ms.unwrap_or(0), ..event }
    } else {
        wrong_kind(&event)
    }
}

/// The DONE of RING_OP_TOPICS for one topic. `done` converts any other reply.
pub(super) fn described(
    reply: Result<Reply, Error>,
    has_scheduled: bool,
    done: impl FnOnce(Result<Reply, Error>) -> Event,
) -> Event {
    let Ok(Reply::TopicAnswer(answer)) = reply else { return done(reply) };
    let all = if let TopicAnswer::Described(all) = *answer { all } else { Vec::new() };
    let Some(topic) = all.first().filter(|topic| has_scheduled || !topic.is_only_scheduled())
    else {
        return done(Err(TopicError::NoTopic.into()));
    };
    let data = topic_json(topic, has_scheduled).to_string().into();
    Event { a: topic.info.length, b: topic.info.bytes, data, ..done(Ok(Reply::Committed)) }
}

/// The event for a record that was read from a topic, in the format that ring_event_record() reads.
pub(crate) fn record(event: Event, Log { id, body }: Log, headers: &Headers) -> Event {
    let event = Event { a: id.ms, b: id.seq, ..event };
    if headers.is_empty() {
        return Event { data: body, ..event };
    }
    let fields = fields_of(headers);
    let data = [&len_u64(fields.len()).to_ne_bytes()[..], &fields, &body].concat();
    Event { kind: RING_EV_RECORD, data: data.into(), ..event }
}

/// The DONE of RING_OP_CLAIM. The host program reads it with ring_records() if `has_headers` is
/// set, and with ring_logs() otherwise.
pub(crate) fn claimed(
    event: Event,
    delivery: &Delivery,
    left: Option<Duration>,
    has_headers: bool,
) -> Event {
    let claimed = &delivery.claimed;
    let token = claimed.token.to_string();
    let logs: usize = claimed.logs.iter().map(|log| RECORD_HEAD + log.body.len()).sum();
    let mut data = Vec::with_capacity(size_of::<u64>() + token.len() + logs);
    data.put_u64_ne(len_u64(token.len()));
    data.put_slice(token.as_bytes());
    for (place, log) in claimed.logs.iter().enumerate() {
        data.put_u64_ne(log.id.ms);
        data.put_u64_ne(log.id.seq);
        data.put_u64_ne(len_u64(log.body.len()));
        if has_headers {
            let fields = delivery.headers.get(place).map(fields_of).unwrap_or_default();
            data.put_u64_ne(len_u64(fields.len()));
            data.put_slice(&fields);
        }
        data.put_slice(&log.body);
    }
    let flags = match (has_headers, delivery.has_backoff) {
        (false, _) => 0,
        (true, false) => RING_CLAIM_HEADERS,
        (true, true) => RING_CLAIM_HEADERS | RING_CLAIM_BACKOFF,
    };
    let a = u64::from(claimed.reclaims) | flags;
    Event { a, b: nanos_left(left), data: data.into(), ..event }
}

/// The DONE of RING_OP_CLAIM without records.
pub(crate) fn unclaimed(tag: u64, id: u64) -> Event {
    failed(tag, id, &Fault::new(status::RING_NOT_FOUND, "there were no records to claim"))
}

pub(crate) fn nanos_left(left: Option<Duration>) -> u64 {
    left.and_then(|left| left.as_nanos().try_into().ok()).unwrap_or(u64::MAX)
}

/// Fields that release 0.3.0 lacks are present only on request, or if their feature is in use.
pub(super) fn topic_json(topic: &TopicStatus, has_scheduled: bool) -> Value {
    let mut json = status_json::topic(topic);
    if let Some(retention) = json.get_mut("retention").filter(|_| topic.removes_only_finished) {
        set(retention, "finished", true);
    }
    with(json, "scheduled", has_scheduled.then_some(topic.scheduled))
}

pub(super) fn diagnosis_json(proc: &ProcStatus, failure: Option<&LastFailure>) -> Bytes {
    with(proc_json(proc), "last_error", failure.map(ToString::to_string)).to_string().into()
}

pub(super) fn proc_json(proc: &ProcStatus) -> Value {
    let info = &proc.info;
    let mut json = status_json::proc(proc);
    set(&mut json, "disabled", info.is_disabled);
    set(&mut json, "claimed", info.claim.map_or(0, |(_, count)| count));
    set(&mut json, "token", status_json::claim_token(info));
    set(&mut json, "oldest", proc.oldest.map(|id| id.to_string()));
    set(&mut json, "oldest_ms", proc.oldest.map(|id| id.ms));
    json
}

pub(crate) fn with(mut object: Value, name: &str, value: Option<impl Into<Value>>) -> Value {
    if let Some(value) = value {
        set(&mut object, name, value);
    }
    object
}

/// Sets a field of an object. Null stays null.
pub(crate) fn set(object: &mut Value, name: &str, value: impl Into<Value>) {
    if let Value::Object(fields) = object {
        fields.insert(name.into(), value.into());
    }
}

fn fields_of(headers: &Headers) -> Bytes {
    let mut fields = Fields::default();
    headers.iter().for_each(|(name, value)| fields.header(name, value));
    fields.with_body(Bytes::new()).0
}

fn wrong_kind(event: &Event) -> Event {
    failed(event.tag, event.id, &Fault::panicked("an answer of the wrong kind"))
}

/// The size of the id and lengths that precede a claimed record.
const RECORD_HEAD: usize = 4 * size_of::<u64>();

//! Encodes jobs, keys, schedules and the states of queues. A *page* has the layout of a claim with
//! headers, and a cursor in place of the token.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{BufMut, Bytes};
use libring::diagnostics::{KeyStatus, QueueStatus, ScheduleStatus};
use libring::raw::work::Run;
use libring::{
    ChildCounts, ChildPage, FailedAttempt, Headers, Job, JobCursor, JobInfo, KeyPage, LogId,
    status_json,
};
use ring_core::ids::len_u64;
use serde_json::{Value, json};

use super::take::TakenRun;
use crate::header::job::*;
use crate::header::topic::RING_CLAIM_HEADERS;
use crate::header::types::RING_FIELD_KEY;
use crate::op::request::fields::Fields;
use crate::op::topic::encode::{nanos_left, set, with};
use crate::op::topic::text;
use crate::queue::Event;

/// One record of a page.
struct Item<'a> {
    id: LogId,
    fields: Fields,
    body: &'a [u8],
}

/// The RING_EV_RUN of a queue's worker loop.
pub(crate) fn offered(event: Event, run: &Run) -> Event {
    let claimed = &run.delivery().claimed;
    let (_, data) = page(claimed.token.to_string().as_bytes(), [attempt(run)].into_iter());
    let a = u64::from(claimed.reclaims) | RING_CLAIM_HEADERS;
    Event { a, b: nanos_left(run.left()), data, ..event }
}

pub(super) fn taken(jobs: &[TakenRun]) -> (u64, Bytes) {
    let items = jobs.iter().map(|TakenRun { id, queue, run }| {
        let mut item = attempt(run);
        let queue = u32::try_from(*queue).unwrap_or(u32::MAX);
        item.fields.bytes(RING_FIELD_RUN, &id.to_ne_bytes());
        item.fields.bytes(RING_FIELD_QUEUE, &queue.to_ne_bytes());
        item.fields.bytes(RING_FIELD_TOKEN, run.delivery().claimed.token.to_string().as_bytes());
        item
    });
    page(&[], items)
}

pub(super) fn jobs(jobs: &[JobInfo], next: Option<JobCursor>) -> (u64, Bytes) {
    let items = jobs.iter().map(|job| {
        let texts = [job.last_error.as_deref(), job.schedule.as_deref(), Some(job.state.name())];
        let numbers = (job.attempts, job.priority, [job.due_at, job.scheduled_at]);
        let mut fields = job_fields(numbers, job.key.as_deref(), texts, &job.headers);
        add_relations(&mut fields, job.reference.as_deref(), job.parent, job.children);
        add_history(&mut fields, job);
        Item { id: job.id, fields, body: &job.payload }
    });
    page(next.map(|next| next.to_string()).unwrap_or_default().as_bytes(), items)
}

pub(super) fn children(found: Option<ChildPage>) -> (u64, Bytes) {
    let cursor = found.as_ref().and_then(|page| Some(format!("{}/{}", page.parent, page.next?)));
    let items = found.map(|page| page.children).unwrap_or_default().into_iter().map(|child| {
        let mut fields = Fields::default();
        fields.bytes(RING_FIELD_STATE, child.outcome.name().as_bytes());
        child.result.inspect(|result| fields.bytes(RING_FIELD_RESULT, result));
        Item { id: child.id, fields, body: &[] }
    });
    page(cursor.unwrap_or_default().as_bytes(), items)
}

pub(super) fn keys(keys: &KeyPage) -> (u64, Bytes) {
    let items = keys.keys.iter().map(|key| described(Some(&key.key), &key_json(key), &[]));
    page(keys.next.as_deref().unwrap_or_default(), items)
}

pub(super) fn schedules(all: &[ScheduleStatus]) -> (u64, Bytes) {
    page(
        &[],
        all.iter()
            .map(|it| described(it.spec.key.as_deref(), &status_json::schedule(it), &it.payload)),
    )
}

pub(super) fn queue_json(queue: &QueueStatus) -> Value {
    let mut json = status_json::queue(queue);
    set(&mut json, "name", text(&queue.name));
    set(&mut json, "waiting_since_ms", queue.waiting_since_ms);
    json
}

/// Returns the fields `a` and `data` of a page.
fn page<'a>(cursor: &[u8], items: impl ExactSizeIterator<Item = Item<'a>>) -> (u64, Bytes) {
    let (count, mut data) = (len_u64(items.len()), Vec::new());
    data.put_u64_ne(len_u64(cursor.len()));
    data.put_slice(cursor);
    for Item { id, fields, body } in items {
        let (fields, _) = fields.with_body(Bytes::new());
        for number in [id.ms, id.seq, len_u64(body.len()), len_u64(fields.len())] {
            data.put_u64_ne(number);
        }
        data.put_slice(&fields);
        data.put_slice(body);
    }
    (count | RING_CLAIM_HEADERS, data.into())
}

/// The record of a run's job.
fn attempt(run: &Run) -> Item<'_> {
    let (job, claimed) = (Job::of(run), &run.delivery().claimed);
    let texts = [job.last_error.as_deref(), job.schedule.as_deref(), None];
    let numbers = (claimed.reclaims, job.priority, [None, job.scheduled_at]);
    let mut fields = job_fields(numbers, job.key.as_deref(), texts, &job.headers);
    add_relations(&mut fields, job.reference.as_deref(), job.parent, job.children);
    if job.was_delivered {
        fields.add(RING_FIELD_WAS_DELIVERED, &[]);
    }
    Item { id: job.id, fields, body: claimed.logs.first().map_or(&[], |log| &log.body) }
}

/// `times` are the due time and the occurrence, and `texts` the error, the schedule and the state.
fn job_fields(
    (attempts, priority, times): (u32, i8, [Option<SystemTime>; 2]),
    key: Option<&[u8]>,
    texts: [Option<&str>; 3],
    headers: &Headers,
) -> Fields {
    let [due, scheduled] = times.map(|time| time.map_or(0, since_1970).to_ne_bytes());
    let (attempts, priority) = (attempts.to_ne_bytes(), i32::from(priority).to_ne_bytes());
    let mut fields = Fields::default();
    fields.add(RING_FIELD_JOB, &[&attempts, &priority, &due, &scheduled]);
    key.inspect(|key| fields.bytes(RING_FIELD_KEY, key));
    let kinds = [RING_FIELD_ERROR, RING_FIELD_SCHEDULE, RING_FIELD_STATE];
    for (kind, text) in kinds.into_iter().zip(texts) {
        text.inspect(|text| fields.bytes(kind, text.as_bytes()));
    }
    headers.iter().for_each(|(name, value)| fields.header(name, value));
    fields
}

fn add_relations(
    fields: &mut Fields,
    reference: Option<&[u8]>,
    parent: Option<LogId>,
    children: Option<ChildCounts>,
) {
    reference.inspect(|name| fields.bytes(RING_FIELD_REF, name));
    parent.inspect(|id| fields.bytes(RING_FIELD_PARENT, id.to_string().as_bytes()));
    if let Some(ChildCounts { pending, completed, dead, cancelled, removed, .. }) = children {
        let counts = [pending, completed, dead, cancelled, removed].map(u32::to_ne_bytes);
        fields.bytes(RING_FIELD_CHILDREN, counts.as_flattened());
    }
}

fn add_history(fields: &mut Fields, job: &JobInfo) {
    if job.is_cancelled {
        fields.bytes(RING_FIELD_CANCELLED, &[1]);
    }
    job.progress.as_ref().inspect(|progress| fields.bytes(RING_FIELD_PROGRESS, progress));
    job.result.as_ref().inspect(|result| fields.bytes(RING_FIELD_RESULT, result));
    let json = json!({
        "worker": job.worker,
        "started_at_ms": job.started_at.map(since_1970),
        "ended_at_ms": job.ended_at.map(since_1970),
        "failures": job.failures.iter().map(failure_json).collect::<Value>(),
    });
    fields.bytes(RING_FIELD_JSON, json.to_string().as_bytes());
}

fn failure_json(failure: &FailedAttempt) -> Value {
    json!({
        "attempt": failure.attempt,
        "type": failure.kind,
        "error": failure.error,
        "stack": failure.stack,
        "worker": failure.worker,
        "started_at_ms": failure.started_at.map(since_1970),
        "ended_at_ms": since_1970(failure.ended_at),
    })
}

/// The record of a key or of a schedule. Keys and payloads need not be text, so they are not in
/// the JSON.
fn described<'a>(key: Option<&[u8]>, json: &Value, body: &'a [u8]) -> Item<'a> {
    let mut fields = Fields::default();
    key.inspect(|key| fields.bytes(RING_FIELD_KEY, key));
    fields.bytes(RING_FIELD_JSON, json.to_string().as_bytes());
    Item { id: LogId::default(), fields, body }
}

fn key_json(key: &KeyStatus) -> Value {
    let overrides = with(json!({}), "concurrency", key.overrides.concurrency);
    let mut json = status_json::key(key);
    set(&mut json, "overrides", with(overrides, "rate", key.overrides.rate.map(status_json::rate)));
    json
}

fn since_1970(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis().try_into().unwrap_or(u64::MAX)
}

//! Converts the record of a job to its struct.

use std::ptr;

use libring::ClaimToken;
use ring_core::ids::len_usize;
use serde_json::Value;

use super::arena::Arena;
use super::decode::headers;
use super::packed::{Packed, Record};
use super::types::{libring_children_t, libring_failure_t, libring_job_t};
use crate::header::job::*;
use crate::header::types::RING_FIELD_KEY;

pub(super) fn job(Record { id, fields, body }: Record<'_>, arena: &mut Arena) -> libring_job_t {
    let key = fields.find(RING_FIELD_KEY);
    let reference = fields.find(RING_FIELD_REF);
    let progress = fields.find(RING_FIELD_PROGRESS);
    let result = fields.find(RING_FIELD_RESULT);
    let children = fields.find(RING_FIELD_CHILDREN).map(Packed).map(counts);
    let json = fields.find(RING_FIELD_JSON).and_then(|json| serde_json::from_slice(json).ok());
    let json: Value = json.unwrap_or_default();
    let failures = json.get("failures").and_then(Value::as_array).into_iter().flatten();
    let failures: Vec<_> = failures.map(|json| failure(json, arena)).collect();
    let token = fields.find(RING_FIELD_TOKEN).map(String::from_utf8_lossy);
    let token = token.and_then(|token| token.parse::<ClaimToken>().ok());
    let mut numbers = fields.numbers(RING_FIELD_JOB);
    let (headers, header_count) = headers(fields.headers(), arena);
    libring_job_t {
        id: arena.text(id.to_string()),
        payload: arena.text(body),
        payload_len: body.len(),
        key: arena.optional(key),
        key_len: key.map_or(0, <[u8]>::len),
        headers,
        header_count,
        failures: numbers.u32(),
        priority: numbers.u32().cast_signed(),
        due_ms: numbers.u64(),
        occurrence_ms: numbers.u64(),
        state: arena.text(fields.find(RING_FIELD_STATE).unwrap_or(b"running")),
        last_error: arena.optional(fields.find(RING_FIELD_ERROR)),
        schedule: arena.optional(fields.find(RING_FIELD_SCHEDULE)),
        internal: ptr::null(),
        r#ref: arena.optional(reference),
        ref_len: reference.map_or(0, <[u8]>::len),
        parent: arena.optional(fields.find(RING_FIELD_PARENT)),
        children: children.map_or(ptr::null(), |counts| arena.keep(counts)),
        cancelled: fields.find(RING_FIELD_CANCELLED).is_some(),
        progress: arena.optional(progress),
        progress_len: progress.map_or(0, <[u8]>::len),
        result: arena.optional(result),
        result_len: result.map_or(0, <[u8]>::len),
        worker: arena.optional(text(&json, "worker")),
        started_ms: number(&json, "started_at_ms"),
        ended_ms: number(&json, "ended_at_ms"),
        last_failure_count: failures.len(),
        last_failures: arena.array(failures),
        was_delivered: fields.find(RING_FIELD_WAS_DELIVERED).is_some(),
        queue: arena.optional(token.map(|token| token.topic)),
        queue_index: len_usize(fields.numbers(RING_FIELD_QUEUE).u32().into()),
    }
}

fn counts(mut numbers: Packed<'_>) -> libring_children_t {
    libring_children_t {
        pending: numbers.u32(),
        completed: numbers.u32(),
        dead: numbers.u32(),
        cancelled: numbers.u32(),
        removed: numbers.u32(),
    }
}

fn failure(json: &Value, arena: &mut Arena) -> libring_failure_t {
    libring_failure_t {
        attempt: number(json, "attempt"),
        error_type: arena.optional(text(json, "type")),
        error: arena.optional(text(json, "error")),
        stack: arena.optional(text(json, "stack")),
        worker: arena.optional(text(json, "worker")),
        started_ms: number(json, "started_at_ms"),
        ended_ms: number(json, "ended_at_ms"),
    }
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

fn number(object: &Value, name: &str) -> u64 {
    object.get(name).and_then(Value::as_u64).unwrap_or(0)
}

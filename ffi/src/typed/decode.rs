//! Converts the events of an operation to results and errors.

use std::ffi::c_void;

use libring::{ClaimToken, LogId};
use ring_core::ids::{len_u64, len_usize};
use serde_json::Value;

use super::arena::Arena;
use super::job::job;
use super::node_event;
use super::operation::libring_op_t;
use super::options::DEDUPE_KEY;
use super::packed::{Fields, Packed, Record};
use super::types::*;
use crate::error::Fault;
use crate::header::job::*;
use crate::header::keys::RING_OP_EXPIRE;
use crate::header::mirror::{RING_OP_MIRROR_CHANGED, RING_OP_MIRROR_OPEN};
use crate::header::status::*;
use crate::header::topic::RING_EV_RECORD;
use crate::header::types::*;
use crate::queue::Event;

macro_rules! shapes {
    ($($shape:ident: $fields:literal,)+ --- $($many:ident: $many_fields:literal,)+) => {
        /// The fields that the results of an operation have.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Shape {
            $($shape,)+
            $($many,)+
        }

        impl Shape {
            /// Whether the operation has any number of results, and not exactly one.
            pub(super) fn has_many(self) -> bool {
                matches!(self, $(Self::$many)|+)
            }

            /// The fields as the header and the manual list them.
            #[cfg(test)]
            pub(super) fn fields(self) -> &'static str {
                match self {
                    $(Self::$shape => $fields,)+
                    $(Self::$many => $many_fields,)+
                }
            }
        }
    };
}

shapes! {
    Nothing: "",
    Value: "value, revision, staleness_ms",
    Values: "items (value, revision)",
    Revision: "revision",
    Deleted: "revision, changed",
    Sum: "sum, revision",
    Ttl: "ttl_ms, ephemeral, evictable",
    Count: "count",
    Changed: "changed",
    Name: "name",
    Names: "items (name), cursor",
    Text: "value",
    Report: "json",
    CountedReport: "json, count",
    PartitionReport: "json, count, revision",
    MemberReport: "json, member_id",
    Members: "items (member), member_id",
    Owners: "member_id, items (member_id)",
    ClusterId: "cluster_id",
    Verdict: "verdict, json",
    Response: "value, headers",
    Lease: "lease",
    Mirror: "mirror, revision",
    Ids: "id, items (id)",
    Committed: "id, items (id), duplicate, cancelled, scheduled",
    Added: "id, items (id), duplicate",
    Schedule: "count, due_ms",
    Claim: "claim, ttl_ms, items (id, value, headers)",
    Extended: "ttl_ms",
    Job: "job",
    Jobs: "items (job), cursor",
    Taken: "items (job)",
    Children: "items (id, outcome, value), cursor",
    QueueKeys: "items (key, json), cursor",
    Schedules: "items (key, value, json)",
    ---
    Keys: "key, value, revision, staleness_ms",
    Changes: "key, value, revision, deleted",
    Leaders: "token, value",
    Moves: "member_id, moved",
    Events: "event",
    Requests: "request",
    Records: "id, value, headers",
    JobRuns: "job",
    ClaimRuns: "job, claim, items (id, value, headers)",
}

/// What the results of an operation need besides its events.
pub(super) struct Decoder {
    pub(super) shape: Shape,
    /// The staleness of a local scan.
    pub(super) staleness_ns: u64,
    constructor: &'static str,
    lease_name: Vec<u8>,
    limit: u64,
    is_deduplicated: bool,
    /// Whether a conflict with revision 0 means only that the key is missing.
    needs_key: bool,
    /// Whether a failure has its cause in `b`.
    has_cause: bool,
    /// The indexes of the steps that require a lease.
    lease_steps: Vec<u64>,
    /// For each step of `ring.h`, the index of its part. A child has that of its parent.
    parts_by_step: Vec<u64>,
}

impl Decoder {
    pub(super) fn of(op: &libring_op_t) -> Self {
        let shape = op.constructor.shape;
        let lease_name = if shape == Shape::Lease { op.bytes(|op| op.partition) } else { &[] };
        let steps = (0..).zip(&op.parts).filter(|(_, part)| {
            matches!(part.constructor.step, Some(RING_STEP_RELEASE | RING_STEP_EXPECT_HELD))
        });
        let parts = (0..).zip(&op.parts).filter(|_| op.constructor.code == RING_OP_TRANSACT);
        Self {
            shape,
            staleness_ns: 0,
            constructor: op.constructor.name,
            lease_name: lease_name.to_vec(),
            limit: op.draft.op.limit,
            is_deduplicated: op.has(DEDUPE_KEY),
            needs_key: op.constructor.code == RING_OP_EXPIRE,
            has_cause: matches!(op.constructor.code, RING_OP_MIRROR_OPEN..=RING_OP_MIRROR_CHANGED),
            lease_steps: steps.map(|(index, _)| index).collect(),
            parts_by_step: parts.flat_map(|(at, part)| part.family().map(move |_| at)).collect(),
        }
    }

    /// Fails if the completion event reports a failure.
    pub(super) fn check(&self, done: &Event) -> Result<(), Fault> {
        let own = |code, text: &str| Fault::new(code, format!("{}: {text}", self.constructor));
        let a = self.parts_by_step.get(len_usize(done.a)).copied().unwrap_or(done.a);
        let fault = match (done.status, &*done.data) {
            (RING_OK, page) if self.shape == Shape::Job && page.len() <= size_of::<u64>() => {
                return Err(own(RING_NOT_FOUND, "there is no such job"));
            }
            (RING_OK, _) => return Ok(()),
            (RING_NOT_FOUND, []) => own(done.status, "there is no such key"),
            (RING_CONFLICT, []) if self.needs_key && a == 0 => {
                own(RING_NOT_FOUND, "there is no such key")
            }
            // Programs retry after a conflict, but no retry brings a lease back.
            (RING_CONFLICT, _) if self.lease_steps.contains(&a) => {
                own(RING_NOT_HELD, &format!("owned[{a}]: the lease has ended"))
            }
            (RING_CONFLICT, []) => own(done.status, "the key is not as expected"),
            (RING_INTERRUPTED, _) if self.shape == Shape::Keys => {
                own(done.status, "the snapshot is gone; scan again after the last key")
            }
            (code, text) => Fault::new(code, String::from_utf8_lossy(text).into_owned()),
        };
        let detail = match done.status {
            _ if self.has_cause => done.b,
            RING_CONFLICT | RING_HANDLER_ERROR => a,
            RING_OUT_OF_BOUNDS | RING_NOT_INTEGER | RING_OVERFLOW => a,
            RING_COMPACTED => done.b,
            _ => 0,
        };
        Err(Fault { detail, ..fault })
    }

    /// The result in an event. `deliveries` has the field `internal` of each job or request in it.
    #[expect(clippy::too_many_lines, reason = "one short arm for each shape")]
    pub(super) fn result(
        &self,
        event: &Event,
        deliveries: &[*const c_void],
        arena: &mut Arena,
    ) -> libring_result_t {
        let Event { a, b, kind, .. } = *event;
        let internal = deliveries.first().copied().unwrap_or_default();
        let mut data = Packed(&event.data);
        let mut out = libring_result_t::default();
        match self.shape {
            Shape::Nothing => {}
            Shape::Value => {
                out.set_value(data.0, arena);
                out.revision = a;
                out.staleness_ms = age_ms(b);
            }
            Shape::Values => {
                let values = data.each(|value| (value.u64(), value.sized()));
                out.set_items(values, arena, |item, (revision, value), arena| {
                    item.revision = revision;
                    if revision != 0 {
                        item.set_value(value, arena);
                    }
                });
            }
            Shape::Revision | Shape::Mirror => out.revision = a,
            Shape::Deleted => {
                out.revision = a;
                out.changed = b != 0;
            }
            Shape::Sum => {
                out.revision = a;
                out.sum = b.cast_signed();
            }
            Shape::Ttl => {
                out.ttl_ms = left_ms(a);
                out.ephemeral = b != 0;
                out.evictable = !data.0.is_empty();
            }
            Shape::Extended => out.ttl_ms = left_ms(a),
            Shape::Count => out.count = a,
            Shape::Changed => out.changed = a != 0,
            Shape::Name => out.name = arena.text(data.0),
            Shape::Names => out.set_names(data.0, self.limit, arena),
            Shape::Text => out.set_value(data.0, arena),
            Shape::Report => {
                out.json = arena.text(if data.0.is_empty() { b"null" } else { data.0 })
            }
            Shape::CountedReport => {
                out.json = arena.text(data.0);
                out.count = a;
            }
            Shape::PartitionReport => {
                out.json = arena.text(data.0);
                out.revision = a;
                out.count = b;
            }
            Shape::MemberReport => {
                out.json = arena.text(data.0);
                out.member_id = a;
            }
            Shape::Members => {
                let members: Vec<Value> = serde_json::from_slice(data.0).unwrap_or_default();
                out.set_items(&members, arena, libring_result_t::set_member);
                out.member_id = a;
            }
            Shape::Owners => {
                out.set_items(data.each(Packed::u64), arena, |item, id, _| item.member_id = id);
                out.member_id = a;
            }
            Shape::ClusterId => out.cluster_id = a,
            Shape::Verdict => out.set_verdict(a, data.0, arena),
            Shape::Response => {
                out.set_headers(Fields(data.take(a)), arena);
                out.set_value(data.0, arena);
            }
            Shape::Lease => {
                let lease = lease(&self.lease_name, data.0, a, arena);
                out.lease = arena.keep(libring_lease_t { ttl_ms: left_ms(b), ..lease });
            }
            Shape::Ids | Shape::Committed | Shape::Added => {
                out.set_ids(data, arena);
                if self.is_deduplicated {
                    out.duplicate = a != 0;
                    out.cancelled = a == 2;
                    out.scheduled = b != 0;
                } else if self.shape == Shape::Added {
                    out.duplicate = a != 0;
                }
            }
            Shape::Schedule => {
                out.count = a;
                out.due_ms = b;
            }
            Shape::Claim => {
                out.set_claim(event, arena);
                out.ttl_ms = left_ms(b);
            }
            Shape::Job | Shape::JobRuns | Shape::ClaimRuns => {
                data.sized();
                let mut job = libring_job_t { internal, ..job(data.record(), arena) };
                if self.shape == Shape::ClaimRuns {
                    job.failures = failures(event);
                    out.set_claim(event, arena);
                }
                out.job = arena.keep(job);
            }
            Shape::Jobs => out.set_page(data, arena, |item, record, arena| {
                let job = job(record, arena);
                item.job = arena.keep(job);
            }),
            Shape::Taken => out.set_taken(data, deliveries, arena),
            Shape::Children => out.set_page(data, arena, libring_result_t::set_child),
            Shape::QueueKeys => out.set_page(data, arena, libring_result_t::set_description),
            Shape::Schedules => out.set_page(data, arena, |item, record, arena| {
                item.set_description(record, arena);
                item.set_value(record.body, arena);
            }),
            Shape::Keys | Shape::Changes => {
                out.set_key(data.take(a), arena);
                out.deleted = kind == RING_EV_REMOVED;
                if !out.deleted {
                    out.set_value(data.0, arena);
                }
                out.revision = b;
                out.staleness_ms = age_ms(self.staleness_ns);
            }
            Shape::Leaders => {
                out.set_value(data.0, arena);
                out.token = a;
            }
            Shape::Moves => {
                out.member_id = a;
                out.moved = kind == RING_EV_DONE;
            }
            Shape::Events => {
                let event = node_event::decode(event, arena);
                out.event = arena.keep(event);
            }
            Shape::Requests => {
                let request = libring_request_t { internal, ..request(event, arena) };
                out.request = arena.keep(request);
            }
            Shape::Records => {
                let fields = Fields(if kind == RING_EV_RECORD { data.sized() } else { &[] });
                out.set_record(Record { id: LogId { ms: a, seq: b }, fields, body: data.0 }, arena);
            }
        }
        out
    }
}

impl libring_result_t {
    pub(super) fn set_key(&mut self, key: &[u8], arena: &mut Arena) {
        self.key = arena.text(key);
        self.key_len = key.len();
    }

    pub(super) fn set_value(&mut self, value: &[u8], arena: &mut Arena) {
        self.value = arena.text(value);
        self.value_len = value.len();
    }

    pub(super) fn set_items<T>(
        &mut self,
        elements: impl IntoIterator<Item = T>,
        arena: &mut Arena,
        fill: fn(&mut Self, T, &mut Arena),
    ) {
        let item = |element| {
            let mut item = Self::default();
            fill(&mut item, element, arena);
            item
        };
        let items: Vec<Self> = elements.into_iter().map(item).collect();
        self.item_count = items.len();
        let first = arena.array(items);
        self.items = arena.array((0..self.item_count).map(|at| first.wrapping_add(at)).collect());
    }

    fn set_headers(&mut self, fields: Fields<'_>, arena: &mut Arena) {
        (self.headers, self.header_count) = headers(fields.headers(), arena);
    }

    fn set_cursor(&mut self, cursor: &[u8], arena: &mut Arena) {
        self.cursor = arena.text(cursor);
        self.cursor_len = cursor.len();
    }

    fn set_names(&mut self, json: &[u8], limit: u64, arena: &mut Arena) {
        let names: Vec<String> = serde_json::from_slice(json).unwrap_or_default();
        if let Some(last) = names.last().filter(|_| len_u64(names.len()) == limit) {
            self.set_cursor(last.as_bytes(), arena);
        }
        self.set_items(names, arena, |item, name, arena| item.name = arena.text(name));
    }

    fn set_ids(&mut self, data: Packed<'_>, arena: &mut Arena) {
        let ids = || data.each(Packed::id).map(|id| id.to_string());
        self.id = arena.optional(ids().next());
        self.set_items(ids(), arena, |item, id, arena| item.id = arena.text(id));
    }

    fn set_record(&mut self, record: Record<'_>, arena: &mut Arena) {
        self.id = arena.text(record.id.to_string());
        self.set_headers(record.fields, arena);
        self.set_value(record.body, arena);
    }

    fn set_claim(&mut self, event: &Event, arena: &mut Arena) {
        let mut data = Packed(&event.data);
        let token = data.sized();
        let parsed = String::from_utf8_lossy(token).parse::<ClaimToken>().ok();
        let claim = libring_claim_t {
            token: arena.text(token),
            topic: arena.optional(parsed.as_ref().map(|token| &token.topic)),
            proc_name: arena.optional(parsed.as_ref().map(|token| &token.name)),
            failures: failures(event),
        };
        self.claim = arena.keep(claim);
        self.set_items(data.each(Packed::record), arena, Self::set_record);
    }

    fn set_page<'a>(
        &mut self,
        mut data: Packed<'a>,
        arena: &mut Arena,
        fill: fn(&mut Self, Record<'a>, &mut Arena),
    ) {
        let cursor = data.sized();
        if !cursor.is_empty() {
            self.set_cursor(cursor, arena);
        }
        self.set_items(data.each(Packed::record), arena, fill);
    }

    fn set_taken(&mut self, mut data: Packed<'_>, deliveries: &[*const c_void], arena: &mut Arena) {
        data.sized();
        let jobs = data.each(Packed::record).zip(deliveries);
        self.set_items(jobs, arena, |item, (record, &internal), arena| {
            let job = libring_job_t { internal, ..job(record, arena) };
            item.job = arena.keep(job);
        });
    }

    fn set_child(&mut self, record: Record<'_>, arena: &mut Arena) {
        self.id = arena.text(record.id.to_string());
        self.outcome = arena.optional(record.fields.find(RING_FIELD_STATE));
        if let Some(result) = record.fields.find(RING_FIELD_RESULT) {
            self.set_value(result, arena);
        }
    }

    /// Describes a key or a schedule of a queue.
    fn set_description(&mut self, record: Record<'_>, arena: &mut Arena) {
        if let Some(key) = record.fields.find(RING_FIELD_KEY) {
            self.set_key(key, arena);
        }
        self.json = arena.optional(record.fields.find(RING_FIELD_JSON));
    }

    fn set_verdict(&mut self, level: u64, json: &[u8], arena: &mut Arena) {
        self.json = arena.text(json);
        let json: Value = serde_json::from_slice(json).unwrap_or_default();
        let [(problems, problem_count), (notes, note_count)] = ["problems", "notes"].map(|name| {
            let lines = json.get(name).and_then(Value::as_array).into_iter().flatten();
            let lines: Vec<_> = lines.filter_map(Value::as_str).map(|it| arena.text(it)).collect();
            let count = lines.len();
            (arena.array(lines), count)
        });
        let level = u32::try_from(level).unwrap_or(RING_VERDICT_NOT_WORKING);
        let summary = arena.optional(json.get("summary").and_then(Value::as_str));
        let verdict =
            libring_verdict_t { level, summary, problems, problem_count, notes, note_count };
        self.verdict = arena.keep(verdict);
    }

    fn set_member(&mut self, json: &Value, arena: &mut Arena) {
        let field = |name| json.get(name).unwrap_or(&Value::Null);
        let tags = field("tags").as_object().into_iter().flatten();
        let tags = tags.filter_map(|(name, tag)| Some((name.as_bytes(), tag.as_str()?.as_bytes())));
        let (tags, tag_count) = headers(tags, arena);
        let client = field("client") == true;
        let member = libring_member_t {
            id: field("id").as_u64().unwrap_or(0),
            name: arena.optional(field("name").as_str()),
            address: arena.optional(field("address").as_str()),
            zone: arena.optional(field("zone").as_str()),
            state: arena.text(field("state").as_str().unwrap_or("unknown")),
            standing: arena.optional(field("standing").as_str()),
            weight: field("weight").as_u64().unwrap_or(0),
            tags,
            tag_count,
            connected: client || field("connected") == true,
            client,
        };
        self.member = arena.keep(member);
    }
}

pub(super) fn lease(name: &[u8], holder: &[u8], token: u64, arena: &mut Arena) -> libring_lease_t {
    libring_lease_t {
        name: arena.text(name),
        holder: arena.text(holder),
        holder_len: holder.len(),
        token,
        ttl_ms: 0,
    }
}

fn request(event: &Event, arena: &mut Arena) -> libring_request_t {
    let mut data = Packed(&event.data);
    let fields = Fields(data.take(event.a));
    let key = fields.find(RING_FIELD_KEY);
    let mut id = fields.numbers(RING_FIELD_REQUEST);
    let caller_id = id.u64();
    let (headers, header_count) = headers(fields.headers(), arena);
    libring_request_t {
        id: arena.text(format!("{caller_id}-{}-{}", id.u64(), id.u64())),
        route: arena.optional(fields.find(RING_FIELD_ROUTE)),
        key: arena.optional(key),
        key_len: key.map_or(0, <[u8]>::len),
        partition: arena.optional(fields.find(RING_FIELD_PARTITION)),
        body: arena.text(data.0),
        body_len: data.0.len(),
        headers,
        header_count,
        caller_id,
        timeout_ms: left_ms(fields.numbers(RING_FIELD_TIME_LEFT).u64()),
        attempt: event.b,
        one_way: fields.find(RING_FIELD_ONE_WAY).is_some(),
        ..libring_request_t::default()
    }
}

pub(super) fn headers<'a>(
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    arena: &mut Arena,
) -> (*const libring_header_t, usize) {
    let header = |(name, value): (&[u8], &[u8])| libring_header_t {
        name: arena.text(name),
        value: arena.text(value),
        value_len: value.len(),
    };
    let all: Vec<libring_header_t> = pairs.map(header).collect();
    let count = all.len();
    (arena.array(all), count)
}

/// The failures of a claim, without the flags above them.
fn failures(event: &Event) -> u32 {
    u32::try_from(event.a & u64::from(u32::MAX)).unwrap_or(u32::MAX)
}

/// Rounds down, so that a program never relies on more time than is left.
fn left_ms(nanos: u64) -> i64 {
    if nanos == u64::MAX { LIBRING_FOREVER } else { (nanos / 1_000_000).cast_signed() }
}

/// Rounds up, so that data never seems fresher than it is.
pub(super) fn age_ms(nanos: u64) -> i64 {
    left_ms(nanos.saturating_add(999_999))
}

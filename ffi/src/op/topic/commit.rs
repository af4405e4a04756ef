//! Decodes acks and commits. A commit is a plain write if all its records have the same topic and
//! due time. Other commits, and all acks, are transactions.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::slice;

use bytes::Bytes;
use libring::raw::{Appends, TopicAction, TopicCommand};
use ring_core::ids::len_u64;
use ring_core::shard::topic::command::{DEDUPE_WINDOW_DEFAULT, Dedupe, Due, Publish};
use ring_core::shard::topic::headers::Headers;

use super::read::ack;
use super::{Call, Ending};
use crate::error::Fault;
use crate::header::topic::RING_OP_ACK;
use crate::header::types::{ring_op_t, ring_pair_t};
use crate::op::options::WriteOptions;
use crate::sys::raw;

struct Record<'a> {
    topic: &'a [u8],
    body: Bytes,
    headers: Headers,
    due: Option<Due>,
}

/// Reads RING_OP_COMMIT or RING_OP_ACK.
///
/// # Safety
/// Every view and array in `op` is readable, as is every view and array in those arrays.
pub(super) unsafe fn read(op: &ring_op_t, topic: &str, token: &str) -> Result<Call, Fault> {
    let acks = op.op == RING_OP_ACK;
    // SAFETY: the caller passes readable views and arrays in `op`.
    let (records, dedupe) = unsafe { (read_records(op, topic)?, read_dedupe(op)?) };
    if let Some(&Record { topic, due, .. }) = records.first()
        && !acks
        && str::from_utf8(topic).is_ok()
        && records.iter().all(|record| record.topic == topic && record.due == due)
    {
        return Ok(write(topic, records, due, dedupe));
    }
    if dedupe.is_some() {
        return Err(Fault::invalid("dedupe: only for records with one topic and one due time"));
    }
    let mut appends = Appends::default();
    for Record { topic, body, headers, due } in records {
        appends.push_with(topic, body, &headers, due);
    }
    let mut ops = if acks { vec![ack(token)?] } else { Vec::new() };
    ops.extend(appends.take_ops());
    Ok(Call::transaction(ops, Ending::Commit(appends)))
}

/// # Safety
/// The view `op.dedupe` is readable.
pub(crate) unsafe fn read_dedupe(op: &ring_op_t) -> Result<Option<Dedupe<Bytes>>, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let key = unsafe { raw::bytes(op.dedupe, "dedupe")? };
    let window = Some(op.dedupe_window_ns.unsigned_abs()).filter(|&window| window != 0);
    let window = window.unwrap_or(DEDUPE_WINDOW_DEFAULT);
    Ok((!key.is_empty()).then(|| Dedupe { key: Bytes::copy_from_slice(key), window }))
}

/// # Safety
/// As for [`read`].
unsafe fn read_records<'a>(op: &ring_op_t, topic: &str) -> Result<Vec<Record<'a>>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let mut logs = unsafe { raw::array(op.logs, op.n_logs, RECORDS_MAX, "logs")? };
    let single = ring_pair_t { name: op.partition, value: op.value };
    let mut body = "a record's body";
    if !topic.is_empty() && logs.is_empty() && op.op != RING_OP_ACK {
        (logs, body) = (slice::from_ref(&single), "value");
    } else if !topic.is_empty() || op.value.len != 0 {
        let text = "a commit has `partition` and `value`, or `logs`; an ack has `key` and `logs`";
        return Err(Fault::invalid(text));
    }
    // SAFETY: the caller passes readable views and arrays in `op`.
    let options = unsafe { WriteOptions::read(op, logs.len())? };
    // SAFETY: it reads only the caller's views, which are readable.
    let bytes = |view, what| unsafe { raw::bytes(view, what) };
    let records = logs.iter().enumerate().map(|(place, log)| {
        let body = Bytes::copy_from_slice(bytes(log.value, body)?);
        let (headers, due) = options.of_record(place)?;
        Ok(Record { topic: bytes(log.name, "a record's topic")?, body, headers, due })
    });
    records.collect()
}

/// Builds the write to one topic. The write requires data format 6 only if it has headers, a due
/// time or a deduplication key.
fn write(
    topic: &[u8],
    records: Vec<Record<'_>>,
    due: Option<Due>,
    dedupe: Option<Dedupe<Bytes>>,
) -> Call {
    let mut headers = Vec::new();
    if records.iter().any(|record| !record.headers.is_empty()) {
        headers.extend(records.iter().map(|record| record.headers.encoded().clone()));
    }
    let ending = match dedupe {
        Some(_) => Ending::Deduplicated { reports_cancelled: false },
        None => Ending::Run(len_u64(records.len())),
    };
    let bodies = records.into_iter().map(|record| record.body).collect();
    let records = Publish { bodies, headers, due };
    let command = if records.is_plain() && dedupe.is_none() {
        TopicCommand::Commit { bodies: records.bodies }
    } else {
        TopicCommand::Publish { records, dedupe }
    };
    Call { ending, ..Call::new(topic, TopicAction::Write(command)) }
}

/// A sanity bound on the length of `logs`. `ring_core` enforces a stricter limit.
pub(crate) const RECORDS_MAX: usize = 1 << 24;

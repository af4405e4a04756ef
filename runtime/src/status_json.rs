//! The JSON of statuses, as far as the C library and the command have the same keys. Each adds its
//! own keys to these objects. Public only for those two.

use std::time::Duration;

use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{OnMaxReclaims, Retention};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::topic::job::cron::Recurrence;
use ring_core::shard::topic::job::options::{KeyLimits, Rate};
use ring_core::shard::topic::job::query::{JobState, KeyStatus, QueueStatus, ScheduleStatus};
use ring_core::shard::topic::options::Backoff;
use ring_core::shard::topic::query::{ProcInfo, ProcStatus, TopicStatus};
use serde_json::{Map, Value, json};

/// A queue, without its name and its longest wait.
pub fn queue(queue: &QueueStatus) -> Value {
    let QueueStatus { options, totals, .. } = queue;
    let count = |state: JobState| (state.name().to_owned(), queue.counts.of(state).into());
    json!({
        "proc": show_name(&queue.proc),
        "paused": queue.is_paused,
        "options": {
            "attempts": options.attempts,
            "backoff": { "min_ms": millis(options.backoff.0), "max_ms": millis(options.backoff.1) },
            "jitter": f64::from(options.jitter) / 1000.0,
            "stall_timeout_ms": millis(options.stall_timeout),
            "max_running": options.max_running,
            "rate": rate(options.rate),
            "per_key": limits(options.per_key),
            "keep_dead_ms": millis(options.keep_dead),
            "keep_completed_ms": millis(options.keep_completed),
            "dead_letter": options.dead_letter.as_deref().map(show_name),
        },
        "counts": Map::from_iter(JobState::ALL.map(count)),
        "totals": {
            "completed": totals.completed,
            "failed": totals.failed,
            "dead": totals.dead,
            "skipped": totals.skipped,
        },
        "cancelled": queue.cancelled,
        "workers": queue.workers,
        "bytes": queue.bytes,
        "oldest_job": queue.oldest_job.map(|id| id.to_string()),
        "schedules": queue.schedules,
        "next_occurrence_ms": queue.next_occurrence_ms,
    })
}

/// A key of a queue, without its name and its overrides.
pub fn key(key: &KeyStatus) -> Value {
    json!({
        "waiting": key.waiting,
        "running": key.running,
        "retrying": key.retrying,
        "paused": key.is_paused,
        "limits": limits(key.limits),
    })
}

/// A schedule, without its key and its payload.
pub fn schedule(schedule: &ScheduleStatus) -> Value {
    let (cron, time_zone, every_ms) = match &schedule.spec.rule {
        Recurrence::Cron { expression, time_zone } => (Some(expression), Some(time_zone), None),
        Recurrence::Every(ms) => (None, None, Some(ms)),
        _ => (None, None, None),
    };
    json!({
        "name": show_name(&schedule.name),
        "cron": cron,
        "time_zone": time_zone,
        "every_ms": every_ms,
        "priority": schedule.spec.priority,
        "overlap": schedule.spec.overlap,
        "next_ms": schedule.next_ms,
        "last_job": schedule.last_job.map(|id| id.to_string()),
        "added": schedule.added,
        "skipped": schedule.skipped,
    })
}

/// A rate, or null.
pub fn rate(rate: Option<Rate>) -> Value {
    rate.map(|it| json!({ "limit": it.limit, "per_ms": millis(it.per), "burst": it.burst })).into()
}

/// A topic, with the keys of release 0.3.0.
pub fn topic(topic: &TopicStatus) -> Value {
    let info = &topic.info;
    let retention = |Retention { excess, interval }| {
        json!({
            "age_ms": excess.age.map(nanos_to_millis),
            "bytes": excess.bytes,
            "count": excess.count,
            "interval_ms": nanos_to_millis(interval),
        })
    };
    json!({
        "topic": show_name(&info.topic),
        "length": info.length,
        "bytes": info.bytes,
        "last": info.last.to_string(),
        "retention": info.retention.map(retention),
    })
}

/// A proc, without its state, its claim and its oldest record.
pub fn proc(proc: &ProcStatus) -> Value {
    let info = &proc.info;
    let (on_max_reclaims, dead_letter) = match &info.rules.on_max_reclaims {
        OnMaxReclaims::Disable => ("disable", None),
        OnMaxReclaims::Continue => ("continue", None),
        OnMaxReclaims::DeadLetter(topic) => ("dead_letter", Some(show_name(topic))),
    };
    let backoff = |Backoff { min, max }| json!({ "min_ms": nanos_to_millis(min), "max_ms": nanos_to_millis(max) });
    json!({
        "topic": show_name(&info.topic),
        "name": show_name(&info.name),
        "offset": info.offset.to_string(),
        "max_reclaims": info.rules.max_reclaims,
        "reclaim_timeout_ms": info.rules.reclaim_timeout.map(nanos_to_millis),
        "on_max_reclaims": on_max_reclaims,
        "dead_letter": dead_letter,
        "next": info.next,
        "lag": info.lag,
        "reclaims": info.reclaims,
        "created_ms": info.created_ms,
        "claimed_ms": info.claimed_ms,
        "acked_ms": info.acked_ms,
        "shared": proc.is_shared,
        "max_pending": proc.max_pending,
        "backoff": (proc.backoff != Backoff::default()).then(|| backoff(proc.backoff)),
        "pending": proc.pending,
        "retries": proc.retries,
    })
}

/// The token of a proc's open claim.
pub fn claim_token(info: &ProcInfo) -> Option<String> {
    let (id, _) = info.claim?;
    Some(ClaimToken { topic: info.topic.clone(), name: info.name.clone(), id }.to_string())
}

fn limits(limits: KeyLimits) -> Value {
    json!({ "concurrency": limits.concurrency, "rate": rate(limits.rate) })
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

fn nanos_to_millis(nanos: u64) -> u64 {
    nanos / 1_000_000
}

//! Formats queues, jobs, keys and schedules as text and as JSON.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::diagnostics::{
    GroupId, KeyStatus, QueueOptions, QueueStatus, Recurrence, ScheduleStatus,
};
use libring::{
    Child, ChildCounts, ChildOutcome, FailedAttempt, JobInfo, JobState, Rate, status_json,
};
use ring_cli_bulk::escape::escape;
use ring_cli_bulk::record::put_headers;
use ring_cli_bulk::task::{Successor, Task};
use ring_core::shard::command::show_name;
use ring_core::shard::topic::job::command::default_proc;
use serde_json::{Map, Value, json};

use super::celery::{self, CeleryQueue};
use crate::output::{self, show};

/// A table of queues. It has the column PROC only if a queue has a proc of its own choice.
/// DEAD omits cancelled jobs, which have their own column if there are any.
pub(crate) fn queues(all: &[QueueStatus]) -> String {
    let has_procs = all.iter().any(|queue| own_proc(queue).is_some());
    let has_cancelled = all.iter().any(|queue| queue.cancelled > 0);
    let row = |queue: &QueueStatus| {
        let count =
            |state| if state == JobState::Dead { failed(queue) } else { queue.counts.of(state) };
        let mut row = vec![show(&queue.name), state(queue.is_paused)];
        row.extend(JobState::ALL.map(|state| count(state).to_string()));
        row.push(or_dash(wait(queue).map(output::span)));
        row.push(queue.schedules.to_string());
        row.extend(has_procs.then(|| show(&queue.proc)));
        row.push(or_dash(queue.workers.map(|count| count.to_string())));
        row.extend(has_cancelled.then(|| queue.cancelled.to_string()));
        row
    };
    let head = "QUEUE STATE DELAYED WAITING RUNNING RETRYING DEAD COMPLETED WAIT SCHEDULES";
    let proc = if has_procs { " PROC" } else { "" };
    let cancelled = if has_cancelled { " CANCELLED" } else { "" };
    table(&format!("{head}{proc} WORKERS{cancelled}"), all.iter().map(row))
}

/// The number of dead jobs that were not cancelled.
pub(crate) fn failed(queue: &QueueStatus) -> u64 {
    queue.counts.dead.saturating_sub(queue.cancelled)
}

pub(super) fn status(queue: &QueueStatus, shard: GroupId) -> String {
    let QueueStatus { options, totals, .. } = queue;
    let counts = JobState::ALL.map(|state| format!("{} {state}", queue.counts.of(state)));
    let totals = format!(
        "{} completed, {} failed attempts, {} dead, {} skipped occurrences",
        totals.completed, totals.failed, totals.dead, totals.skipped
    );
    let backoff = match options.backoff {
        (_, Duration::ZERO) => String::from("none"),
        (min, max) => format!("{}..{}", exact(min), exact(max)),
    };
    fields([
        ("queue", Some(show(&queue.name))),
        ("proc", own_proc(queue)),
        ("shard", Some(shard.0.to_string())),
        ("state", Some(state(queue.is_paused))),
        ("jobs", Some(counts.join(", "))),
        (
            "cancelled",
            (queue.cancelled > 0).then(|| format!("{} of the dead jobs", queue.cancelled)),
        ),
        ("workers", Some(queue.workers.map_or("unknown".into(), |count| count.to_string()))),
        ("totals", Some(totals)),
        ("longest wait", wait(queue).map(output::span)),
        (
            "oldest job",
            queue.oldest_job.map(|id| format!("{id}, {} old", output::span(since(id.ms)))),
        ),
        ("size", queue.bytes.map(|bytes| output::bytes(bytes) + ", without results")),
        ("schedules", Some(queue.schedules.to_string())),
        ("next occurrence", queue.next_occurrence_ms.map(output::date)),
        ("attempts", Some(options.attempts.map_or("unlimited".into(), |it| it.to_string()))),
        ("backoff", Some(backoff)),
        ("jitter", Some(jitter(options).to_string())),
        ("stall-timeout", Some(exact(options.stall_timeout))),
        ("max-running", Some(options.max_running.to_string())),
        ("rate", Some(rate(options.rate))),
        ("per-key-concurrency", Some(options.per_key.concurrency.to_string())),
        ("per-key-rate", Some(rate(options.per_key.rate))),
        ("keep-dead", Some(exact(options.keep_dead))),
        ("keep-completed", Some(exact(options.keep_completed))),
        ("dead-letter topic", options.dead_letter.as_deref().map(show)),
        ("note", CeleryQueue::of(queue).map(|_| celery::COUNTS.into())),
    ])
}

pub(crate) fn json_of_queue(queue: &QueueStatus) -> Value {
    let mut json = status_json::queue(queue);
    json["queue"] = json!(show_name(&queue.name));
    json["wait_ms"] = json!(wait(queue).map(|time| time.as_millis()));
    json
}

/// A job on one line: its id, state and payload, and `NAME=VALUE` for each of its details, all
/// separated by tabs.
pub(super) fn job_line(job: &JobInfo, task: Option<&Task>) -> String {
    let details = details(job).chain(task.into_iter().flat_map(task_details));
    let details = details.filter_map(|(name, value)| Some(format!("\t{name}={}", value?)));
    format!("{}\t{}\t{}{}", job.id, job.state, show(&job.payload), details.collect::<String>())
}

pub(super) fn job(job: &JobInfo, task: Option<&Task>) -> String {
    let first = [("id", Some(job.id.to_string())), ("state", Some(job.state.to_string()))];
    let headers = job.headers.iter().map(|(name, value)| {
        ("header", Some(format!("{}={}", show(name.as_bytes()), show(value))))
    });
    let last = [("payload", Some(show(&job.payload))), ("result", job.result.as_deref().map(show))];
    let attempt = attempt(&job.worker, job.started_at, job.ended_at);
    let first = first.into_iter().chain(task.into_iter().flat_map(|task| whole_task(job, task)));
    let own = fields(first.chain(details(job)).chain(attempt).chain(headers).chain(last));
    [own].into_iter().chain(job.failures.iter().map(failure)).collect::<Vec<_>>().join("\n\n")
}

fn whole_task(job: &JobInfo, task: &Task) -> Vec<(&'static str, Option<String>)> {
    let mut all = vec![("note", celery::note(job, task).map(String::from))];
    all.extend(task_details(task));
    let Some(call) = &task.call else {
        all.extend([("arguments", text(&task.summary)), ("body", Some(escape(&task.format)))]);
        return all;
    };
    all.extend([("args", Some(escape(&call.args))), ("kwargs", Some(escape(&call.kwargs)))]);
    all.extend(call.successors.iter().map(|Successor { relation, name, id, arguments }| {
        let id = id.as_deref().unwrap_or("-");
        (*relation, Some(escape(&format!("{name} {id} {arguments}"))))
    }));
    all
}

fn task_details(task: &Task) -> [(&'static str, Option<String>); 4] {
    [
        ("task", text(&task.name)),
        ("task-id", Some(show(task.id.as_bytes()))),
        ("eta", text(&task.eta)),
        ("retries", (task.retries > 0).then(|| task.retries.to_string())),
    ]
}

/// The stack is indented, so that none of its lines looks like a field.
fn failure(failed: &FailedAttempt) -> String {
    let first =
        [("failure", Some(format!("attempt {}", failed.attempt))), ("type", text(&failed.kind))];
    let attempt = attempt(&failed.worker, failed.started_at, Some(failed.ended_at));
    // The error of a command ends with its stderr, which is also its stack.
    let message = match (failed.error.split_once('\n'), &failed.stack) {
        (Some((first, rest)), Some(stack)) if stack.contains(rest) => first,
        _ => &failed.error,
    };
    let message = ("message", Some(show(message.as_bytes())));
    let stack = failed.stack.iter().flat_map(|stack| stack.lines());
    let stack: String = stack.map(|line| format!("\n    {line}")).collect();
    fields(first.into_iter().chain(attempt).chain([message])) + &stack
}

fn attempt(
    worker: &Option<String>,
    started_at: Option<SystemTime>,
    ended_at: Option<SystemTime>,
) -> [(&'static str, Option<String>); 3] {
    [("worker", text(worker)), ("started", date(started_at)), ("ended", date(ended_at))]
}

fn details(job: &JobInfo) -> impl Iterator<Item = (&'static str, Option<String>)> {
    let outcomes = |counts: ChildCounts| {
        ChildOutcome::ALL.map(|outcome| format!("{} {outcome}", counts.of(outcome))).join(", ")
    };
    [
        ("key", job.key.as_deref().map(show)),
        ("priority", (job.priority != 0).then(|| job.priority.to_string())),
        ("attempts", (job.attempts > 0).then(|| job.attempts.to_string())),
        ("due", date(job.due_at)),
        ("schedule", text(&job.schedule)),
        ("occurrence", date(job.scheduled_at)),
        ("ref", job.reference.as_deref().map(show)),
        ("parent", job.parent.map(|id| id.to_string())),
        ("children", job.children.map(outcomes)),
        ("cancelled", job.is_cancelled.then(|| String::from("true"))),
        ("progress", job.progress.as_deref().map(show)),
        ("error", text(&job.last_error)),
    ]
    .into_iter()
}

/// A job with the fields that lists omit.
pub(super) fn json_of_whole_job(job: &JobInfo, task: Option<&Task>) -> Value {
    let mut object = Map::from_iter([("failures".into(), json_of_failures(job))]);
    put_optional(&mut object, "result", job.result.as_deref());
    join(object, json_of_job(job, task))
}

pub(super) fn json_of_job(job: &JobInfo, task: Option<&Task>) -> Value {
    let mut object = Map::from_iter(task.map(|task| ("task".into(), json_of_task(task))));
    output::put_bytes(&mut object, "payload", &job.payload);
    put_headers(&mut object, &job.headers);
    put_optional(&mut object, "ref", job.reference.as_deref());
    put_optional(&mut object, "progress", job.progress.as_deref());
    with_key(object, job.key.as_deref(), json_of_job_state(job))
}

/// `args` and `kwargs` are JSON text, in which large numbers stay exact.
fn json_of_task(task: &Task) -> Value {
    json!({
        "name": task.name,
        "id": task.id,
        "eta": task.eta,
        "retries": task.retries,
        "args": task.call.as_ref().map(|call| &call.args),
        "kwargs": task.call.as_ref().map(|call| &call.kwargs),
    })
}

/// The fields of a listed job that hold no arbitrary bytes.
pub(crate) fn json_of_job_state(job: &JobInfo) -> Value {
    let outcomes = |counts: ChildCounts| {
        Value::from_iter(ChildOutcome::ALL.map(|outcome| (outcome.name(), counts.of(outcome))))
    };
    json!({
        "id": job.id.to_string(),
        "state": job.state.name(),
        "priority": job.priority,
        "attempts": job.attempts,
        "last_error": job.last_error,
        "due_ms": job.due_at.map(millis),
        "schedule": job.schedule,
        "scheduled_ms": job.scheduled_at.map(millis),
        "parent": job.parent.map(|id| id.to_string()),
        "children": job.children.map(outcomes),
        "cancelled": job.is_cancelled,
        "worker": job.worker,
        "started_ms": job.started_at.map(millis),
        "ended_ms": job.ended_at.map(millis),
    })
}

pub(crate) fn json_of_failures(job: &JobInfo) -> Value {
    let json = |failed: &FailedAttempt| {
        json!({
            "attempt": failed.attempt,
            "type": failed.kind,
            "error": failed.error,
            "stack": failed.stack,
            "worker": failed.worker,
            "started_ms": failed.started_at.map(millis),
            "ended_ms": millis(failed.ended_at),
        })
    };
    job.failures.iter().map(json).collect()
}

/// The id, the outcome and any result, separated by tabs.
pub(super) fn child_line(child: &Child) -> String {
    let result = child.result.as_deref().map(|result| format!("\t{}", show(result)));
    format!("{}\t{}{}", child.id, child.outcome, result.unwrap_or_default())
}

pub(super) fn json_of_child(child: &Child) -> Value {
    let mut object = Map::new();
    put_optional(&mut object, "result", child.result.as_deref());
    join(object, json!({ "id": child.id.to_string(), "outcome": child.outcome.name() }))
}

pub(super) fn keys(all: &[KeyStatus]) -> String {
    let row = |key: &KeyStatus| {
        let mut row = vec![show(&key.key), state(key.is_paused)];
        row.extend([key.waiting, key.running, key.retrying].map(|count| count.to_string()));
        row.extend([key.limits.concurrency.to_string(), rate(key.limits.rate)]);
        let overrides = overrides(key);
        row.push(or_dash((!overrides.is_empty()).then(|| overrides.join(","))));
        row
    };
    table("KEY STATE WAITING RUNNING RETRYING CONCURRENCY RATE OVERRIDES", all.iter().map(row))
}

pub(crate) fn json_of_key(key: &KeyStatus) -> Value {
    let mut rest = status_json::key(key);
    rest["overrides"] = json!(overrides(key));
    with_key(Map::new(), Some(&key.key), rest)
}

/// The names of the limits that a key overrides.
fn overrides(KeyStatus { overrides, .. }: &KeyStatus) -> Vec<&'static str> {
    let all = [overrides.concurrency.and(Some("concurrency")), overrides.rate.and(Some("rate"))];
    all.into_iter().flatten().collect()
}

pub(super) fn schedules(all: &[ScheduleStatus]) -> String {
    let row = |schedule: &ScheduleStatus| {
        vec![
            show(&schedule.name),
            or_dash(schedule.next_ms.map(output::date)),
            schedule.added.to_string(),
            schedule.skipped.to_string(),
            or_dash(schedule.last_job.map(|id| id.to_string())),
            or_dash(schedule.spec.key.as_deref().map(show)),
            rule(&schedule.spec.rule),
        ]
    };
    table("SCHEDULE NEXT ADDED SKIPPED LAST-JOB KEY RULE", all.iter().map(row))
}

pub(super) fn json_of_schedule(schedule: &ScheduleStatus) -> Value {
    let mut object = Map::new();
    output::put_bytes(&mut object, "payload", &schedule.payload);
    with_key(object, schedule.spec.key.as_deref(), status_json::schedule(schedule))
}

pub(crate) fn rule(rule: &Recurrence) -> String {
    match rule {
        Recurrence::Cron { expression, time_zone } => format!("{expression} ({time_zone})"),
        Recurrence::Every(ms) => format!("every {}", exact(Duration::from_millis(*ms))),
        other => format!("{other:?}"),
    }
}

/// A rate in the syntax of `--rate`.
pub(crate) fn rate(rate: Option<Rate>) -> String {
    let Some(rate @ Rate { limit, per, burst, .. }) = rate else { return String::from("none") };
    let period = exact(per);
    let unit = period.strip_prefix('1').filter(|rest| rest.starts_with(char::is_alphabetic));
    let text = format!("{limit}/{}", unit.unwrap_or(&period));
    if rate == Rate::new(limit, per) { text } else { format!("{text},burst={burst}") }
}

/// Joins two objects, and adds `key` or `key_hex`.
fn with_key(mut object: Map<String, Value>, key: Option<&[u8]>, rest: Value) -> Value {
    put_optional(&mut object, "key", key);
    join(object, rest)
}

fn put_optional(object: &mut Map<String, Value>, name: &str, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => output::put_bytes(object, name, bytes),
        None => drop(object.insert(name.into(), Value::Null)),
    }
}

fn join(mut object: Map<String, Value>, rest: Value) -> Value {
    if let Value::Object(rest) = rest {
        object.extend(rest);
    }
    object.into()
}

/// The queue's proc, unless it has the default name.
pub(crate) fn own_proc(queue: &QueueStatus) -> Option<String> {
    (queue.proc != default_proc(&queue.name)).then(|| show(&queue.proc))
}

/// The time since a moment in milliseconds since 1970, by this machine's clock.
fn since(ms: u64) -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(Duration::from_millis(ms))
}

fn wait(queue: &QueueStatus) -> Option<Duration> {
    queue.waiting_since_ms.map(since)
}

fn jitter(options: &QueueOptions) -> f64 {
    f64::from(options.jitter) / 1000.0
}

fn text(text: &Option<String>) -> Option<String> {
    text.as_ref().map(|text| show(text.as_bytes()))
}

fn date(time: Option<SystemTime>) -> Option<String> {
    time.map(millis).map(output::date)
}

fn millis(time: SystemTime) -> u64 {
    let time = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Formats a duration in the largest unit that divides it.
fn exact(time: Duration) -> String {
    let ms = time.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)];
    match units.into_iter().find(|(_, length)| ms.is_multiple_of(*length)) {
        _ if ms == 0 => String::from("0s"),
        Some((unit, length)) => format!("{}{unit}", ms / length),
        None => format!("{ms}ms"),
    }
}

fn state(is_paused: bool) -> String {
    String::from(if is_paused { "paused" } else { "active" })
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| String::from("-"))
}

fn table(head: &str, rows: impl Iterator<Item = Vec<String>>) -> String {
    output::table(&head.split(' ').collect::<Vec<_>>(), rows.collect()).trim_end().to_owned()
}

/// One line for each field that has a value.
fn fields(all: impl IntoIterator<Item = (&'static str, Option<String>)>) -> String {
    let all: Vec<_> = all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let width = all.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines = all.iter().map(|(name, value)| format!("{name:width$}  {value}"));
    lines.collect::<Vec<_>>().join("\n")
}

//! Job queues with their jobs, keys and schedules.

use std::time::{Duration, Instant};

use libring::diagnostics::ScheduleStatus;
use libring::raw::{Action, Reply, TopicAction, TopicAnswer, TopicQuery};
use libring::{Bytes, Error, Failure, JobCursor, JobFilter, JobInfo, LogId, Node, Refused};
use ring_core::ids::len_usize;
use ring_core::shard::topic::job::attempt::RESULT_BYTES_MAX;
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::listing::Listing;
use super::shown::{self, Extent, Hex};
use super::{PAGE_ROWS, tasks};
use crate::command::queue::celery::TaskSearch;
use crate::command::queue::job::OneJob;
use crate::command::queue::{Name, parse_id, show};
use crate::command::status::Report;
use crate::exit::{Code, Stop};
use crate::{output, text};

/// A queue's name, and its proc unless that is the default one.
#[derive(Debug, Deserialize)]
pub(super) struct Target(String, Option<String>);

/// One page of the queues with a prefix, sorted by name. `from` is the number of queues before it.
pub(super) fn list(report: &Report, prefix: &str, from: usize) -> Result<Value, Stop> {
    let text = "the cluster has not listed its queues in time: see `ring status`";
    let queues = report.queues.as_ref().ok_or_else(|| Stop::new(Code::Unreachable, text))?;
    let rows = queues.all.iter().filter(|queue| queue.name.starts_with(prefix.as_bytes()));
    let rows = rows.skip(from).take(PAGE_ROWS + 1).collect();
    let mut page = Listing { rows, unanswered: queues.unanswered.clone() };
    let next = page.cut().map(|_| json!(from.saturating_add(PAGE_ROWS)));
    Ok(page.json(page.rows.iter().copied().map(show::json_of_queue).collect(), next))
}

/// The status of a queue, or null if it does not exist.
pub(super) async fn status(node: &Node, name: Name) -> Result<Value, Stop> {
    let status = name.handle(node).status().await.map_err(name.failed("status of"))?;
    let Some(status) = status else { return Ok(Value::Null) };
    let mut queue = show::json_of_queue(&status);
    queue["celery"] = name.celery().map(tasks::json_of_queue).into();
    Ok(queue)
}

/// One page of the jobs in a state. A cursor is valid only in the order of its page.
pub(super) async fn jobs(
    node: &Node,
    name: Name,
    state: &str,
    is_newest_first: bool,
    from: Option<String>,
) -> Result<Value, Stop> {
    let invalid = |refused: Refused| name.failed("jobs of")(refused.into());
    let (queue, filter) =
        (name.handle(node), JobFilter::new().state(state.parse().map_err(invalid)?));
    let filter = if is_newest_first { filter.newest_first() } else { filter };
    let from = from.map(|from| from.parse::<JobCursor>()).transpose().map_err(invalid)?;
    let (mut rows, mut next) = (Vec::new(), Some(from.unwrap_or_default()));
    for _ in 0..READS_MAX {
        let Some(from) = next.filter(|_| rows.is_empty()) else { break };
        let page = queue.job_page(&filter, from, JOBS_MAX).await.map_err(name.failed("jobs of"))?;
        rows = page.jobs.iter().map(|job| json_of_job(&name, job, Extent::Listed)).collect();
        next = page.next;
    }
    Ok(json!({ "rows": rows, "next": next.map(|next| next.to_string()) }))
}

/// A page with the job that has this id, or else this ref. A ref is tried as it was typed, without
/// the white space around it, and as `unescaped`: the bytes that the page would show as this text.
pub(super) async fn job(
    node: &Node,
    name: Name,
    typed: &str,
    Hex(unescaped): Hex,
) -> Result<Value, Stop> {
    let (queue, trimmed) = (name.handle(node), text::trim(typed));
    // The id of a result in Django is `QUEUE:JOB`.
    let id = trimmed.strip_prefix(&format!("{}:", name.queue)).unwrap_or(trimmed);
    let mut job = match parse_id(id) {
        Ok(id) => queue.get(id).await.map_err(name.failed("read of"))?,
        Err(_) => None,
    };
    let mut refs = vec![typed.as_bytes(), trimmed.as_bytes(), &unescaped];
    refs.dedup();
    for reference in refs {
        if job.is_some() {
            break;
        }
        job = match queue.get_by_ref(Bytes::copy_from_slice(reference)).await {
            // The text is no valid ref.
            Err(Error::Refused(Refused::Invalid { .. })) => None,
            found => found.map_err(name.failed("read of"))?,
        };
    }
    let rows = job.iter().map(|job| json_of_job(&name, job, Extent::Alone));
    Ok(json!({ "rows": rows.collect::<Value>(), "next": null }))
}

/// One step of the search for the jobs of a Celery task. A retry reuses the id of its task, so no
/// index has these ids, and the search reads the jobs in the order of their own ids.
pub(super) async fn of_task(
    node: &Node,
    name: Name,
    id: &str,
    from: Option<String>,
) -> Result<Value, Stop> {
    let invalid = |refused: Refused| name.failed("jobs of")(refused.into());
    let from = from.map(|from| from.parse::<JobCursor>()).transpose().map_err(invalid)?;
    let (queue, mut search) = (name.handle(node), TaskSearch::new(id));
    let (mut found, mut next, mut bytes) = (Vec::new(), Some(from.unwrap_or_default()), 0);
    let end = Instant::now() + SEARCH_TIME_MAX;
    for _ in 0..SEARCHED_PAGES_MAX {
        let has_room = found.len() < len_usize(JOBS_MAX.into()) && bytes < SEARCHED_BYTES_MAX;
        let Some(from) = next.filter(|_| has_room && Instant::now() < end) else { break };
        let page = queue.job_page(&JobFilter::new(), from, u32::MAX).await;
        let page = page.map_err(name.failed("jobs of"))?;
        bytes += page.jobs.iter().map(|job| job.payload.len()).sum::<usize>();
        found.extend(page.jobs.into_iter().filter(|job| search.matches(job)));
        next = page.next;
    }
    let extent = if found.len() == 1 { Extent::Alone } else { Extent::Listed };
    Ok(json!({
        "rows": found.iter().map(|job| json_of_job(&name, job, extent)).collect::<Value>(),
        "next": next.map(|next| next.to_string()),
        "examined": search.examined,
        "opaque": search.opaque,
    }))
}

/// The whole payload of a job, or the whole body of its task.
pub(super) async fn payload(
    node: &Node,
    name: Name,
    id: &str,
    is_task_body: bool,
) -> Result<Value, Stop> {
    let job = name.handle(node).get(valid_id(id)?).await.map_err(name.failed("read of"))?;
    let job = job.ok_or_else(|| Stop::new(Code::No, "the job is no longer kept"))?;
    let task = name.task_of(&job).filter(|_| is_task_body);
    Ok(shown::whole(task.as_ref().map_or(&job.payload[..], |task| &task.body)))
}

/// One page of a job's children. `from` is the number of children before it.
pub(super) async fn children(node: &Node, name: Name, id: &str, from: u32) -> Result<Value, Stop> {
    let page = name.handle(node).child_page(valid_id(id)?, from).await;
    let page = page.map_err(name.failed("read of"))?;
    let (all, next) = page.map(|page| (page.children, page.next)).unwrap_or_default();
    let most = len_usize(JOBS_MAX.into());
    let next = if all.len() > most { Some(from + JOBS_MAX) } else { next };
    let rows = all.iter().take(most).map(|child| {
        json!({
            "id": child.id.to_string(),
            "outcome": child.outcome.name(),
            "result": child.result.as_deref().map(shown::label),
        })
    });
    Ok(json!({ "rows": rows.collect::<Value>(), "next": next }))
}

/// One page of keys.
pub(super) async fn keys(node: &Node, name: Name, from: Option<Hex>) -> Result<Value, Stop> {
    let (queue, limit) = (name.handle(node), u32::try_from(PAGE_ROWS).unwrap_or(u32::MAX));
    let (mut keys, mut next) = (Vec::new(), Some(from.map(|from| from.0).unwrap_or_default()));
    for _ in 0..READS_MAX {
        let Some(from) = next.clone().filter(|_| keys.is_empty()) else { break };
        let page = queue.key_page(from, limit).await.map_err(name.failed("keys of"))?;
        (keys, next) = (page.keys, page.next);
    }
    let rows = keys.iter().map(|key| {
        let mut row = show::json_of_key(key);
        (row["key"], row["rate"]) =
            (shown::label(&key.key).into(), show::rate(key.limits.rate).into());
        row
    });
    Ok(json!({ "rows": rows.collect::<Value>(), "next": next.as_deref().map(output::hex) }))
}

/// One page of schedules.
pub(super) async fn schedules(node: &Node, name: Name, from: Option<Hex>) -> Result<Value, Stop> {
    let from = from.map(|from| from.0).unwrap_or_default();
    let page = schedule_page(node, &name, from).await;
    let (all, next) = page.map_err(name.failed("schedules of"))?;
    let next = all.get(PAGE_ROWS).map(|first| first.name.clone()).or(next);
    let rows = all.iter().take(PAGE_ROWS).map(|schedule| {
        json!({
            "name": shown::label(&schedule.name),
            "rule": show::rule(&schedule.spec.rule),
            "key": schedule.spec.key.as_deref().map(shown::label),
            "payload": shown::label(&schedule.payload),
            "next_ms": schedule.next_ms,
            "last_job": schedule.last_job.map(|id| id.to_string()),
            "added": schedule.added,
            "skipped": schedule.skipped,
        })
    });
    Ok(json!({ "rows": rows.collect::<Value>(), "next": next.as_deref().map(output::hex) }))
}

/// `Queue::schedules` would read all schedules with their payloads at each refresh.
async fn schedule_page(
    node: &Node,
    name: &Name,
    from: Bytes,
) -> Result<(Vec<ScheduleStatus>, Option<Bytes>), Error> {
    let proc = Bytes::from(name.handle(node).proc().name().to_owned());
    let query = TopicQuery::Job { name: proc, query: JobQuery::Schedules { from } };
    let action = Action::Topic(TopicAction::Ask { query, shard: None });
    let (done, reply) = oneshot::channel();
    node.submit(&name.queue, action, None, move |_, result| drop(done.send(result)))?;
    let reply = reply.await.unwrap_or(Err(Refused::Halted.into()))?;
    if let Reply::TopicAnswer(answer) = reply {
        if let TopicAnswer::Refused(error) = *answer {
            return Err(error.into());
        }
        if let TopicAnswer::Job(answer) = *answer
            && let JobAnswer::Schedules { schedules, next } = *answer
        {
            return Ok((schedules, next));
        }
    }
    Err(Failure::Malformed.into())
}

pub(super) async fn pause(node: &Node, name: Name, is_paused: bool) -> Result<Value, Stop> {
    // A pause would create a queue that has been destroyed since the page was drawn.
    let queue = name.existing(node).await?;
    match is_paused {
        true => queue.pause().await.map_err(name.failed("pause of"))?,
        false => queue.resume().await.map_err(name.failed("resume of"))?,
    }
    Ok(json!({}))
}

pub(super) async fn retry(node: &Node, name: Name, id: &str) -> Result<Value, Stop> {
    OneJob::new(name, valid_id(id)?).retry(node).await.map(|()| json!({}))
}

pub(super) async fn retry_dead(node: &Node, name: Name) -> Result<Value, Stop> {
    name.retry_dead(node).await.map(|count| json!({ "retried": count }))
}

pub(super) async fn cancel(node: &Node, name: Name, id: &str) -> Result<Value, Stop> {
    OneJob::new(name, valid_id(id)?).cancel(node).await.map(|text| json!({ "task": text }))
}

pub(super) async fn remove(node: &Node, name: Name, id: &str) -> Result<Value, Stop> {
    OneJob::new(name, valid_id(id)?).remove(node).await.map(|()| json!({}))
}

fn valid_id(id: &str) -> Result<LogId, Stop> {
    parse_id(id).map_err(|problem| Stop::new(Code::Usage, problem))
}

fn json_of_job(name: &Name, job: &JobInfo, extent: Extent) -> Value {
    let mut row = show::json_of_job_state(job);
    row["ms"] = job.id.ms.into();
    row["key"] = job.key.as_deref().map(shown::label).into();
    row["payload"] = shown::content(&job.payload, extent.bytes_max());
    row["task"] = name.task_of(job).map(|task| tasks::json(job, &task, extent)).into();
    row["ref"] = job.reference.as_deref().map(shown::label).into();
    for (name, value) in [("progress", &job.progress), ("result", &job.result)] {
        row[name] = value.as_ref().map(|value| shown::content(value, RESULT_BYTES_MAX)).into();
    }
    row["failures"] = show::json_of_failures(job);
    row["headers"] = shown::headers(&job.headers);
    row
}

impl From<Target> for Name {
    fn from(Target(queue, proc): Target) -> Self {
        Self { queue, proc }
    }
}

/// The maximum number of jobs on a page.
const JOBS_MAX: u32 = 20;
/// A shard's page can be empty and still have a successor. This many are read to find a row.
const READS_MAX: usize = 16;
/// One step of a search reads at most this many of a shard's pages, of up to 256 jobs each.
const SEARCHED_PAGES_MAX: usize = 200;
/// It also ends once it has read this many bytes of payloads.
const SEARCHED_BYTES_MAX: usize = 64 << 20;
/// On a slow link it ends after this time, well before the page stops waiting for it.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(5);

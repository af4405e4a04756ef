//! The calls that the console's web page makes: `POST /api/read/NAME` and `POST /api/write/NAME`,
//! each with a JSON object of arguments. The API is private to the page, and may change in any
//! release. `POST /api/ping` responds without a query to the cluster.

use std::sync::Arc;

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::jobs::{self, Target};
use super::shown::{Content, Hex};
use super::{ACTIONS_MAX, Console, keys, locks, overview, topics};
use crate::command::status::load::Load;
use crate::exit::{Code, Stop};

/// A call that changes nothing. To continue a listing, pass the `next` of the previous response as
/// `from` or `after`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Read {
    Overview {},
    Load {},
    Partitions { prefix: String, after: Option<String> },
    Partition { partition: String },
    Budget { partition: String },
    Keys { partition: String, prefix: Hex, from: Option<Hex> },
    Key { partition: String, key: Hex },
    Queues { prefix: String, from: Option<usize> },
    Queue { target: Target },
    Jobs { target: Target, state: String, newest_first: Option<bool>, from: Option<String> },
    Job { target: Target, id: String, unescaped: Hex },
    Payload { target: Target, id: String, is_task_body: bool },
    TaskJobs { target: Target, id: String, from: Option<String> },
    Children { target: Target, id: String, from: Option<u32> },
    QueueKeys { target: Target, from: Option<Hex> },
    Schedules { target: Target, from: Option<Hex> },
    Topics { prefix: String, after: Option<String> },
    Records { topic: String, before: Option<u64> },
    Record { topic: String, seq: u64 },
    Procs { topic: Option<String>, after: Option<(String, String)> },
    WorstProcs {},
    Locks { prefix: String, from: Option<String> },
    Lock { name: String },
    Transactions {},
}

/// An action, which needs `--allow-writes`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum Write {
    Key { partition: String, key: Hex, revision: u64, value: Content, lenient: Option<bool> },
    PauseQueue { target: Target, paused: bool },
    RetryJob { target: Target, id: String },
    RetryDead { target: Target },
    CancelJob { target: Target, id: String },
    RemoveJob { target: Target, id: String },
    Resume { topic: String, proc: String },
    Replay { topic: String, proc: Option<String> },
    Member { name: String, runs: bool },
    Remove { name: String },
}

/// A failed request.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) text: String,
}

/// Runs the call at `path`, which follows `/api/`.
pub(super) async fn call(console: Arc<Console>, path: &str, body: &[u8]) -> Result<Value, Problem> {
    match path.split_once('/') {
        Some(("read", name)) => Ok(read(&console, parse(name, body)?).await?),
        Some(("write", _)) if !console.allows_writes => {
            let text = "this console is read-only: start it with `ring ui --allow-writes`";
            Err(Problem::new(StatusCode::FORBIDDEN, text))
        }
        Some(("write", name)) => act(console, parse(name, body)?).await,
        None if path == "ping" => Ok(json!({})),
        Some(_) | None => Err(Problem::new(StatusCode::NOT_FOUND, "no such call")),
    }
}

fn parse<T: DeserializeOwned>(name: &str, body: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice::<Value>(body)
        .and_then(|arguments| T::deserialize(json!({ name: arguments })))
        .map_err(|e| Problem::new(StatusCode::BAD_REQUEST, format!("invalid call: {e}")))
}

async fn read(console: &Console, call: Read) -> Result<Value, Stop> {
    let node = console.node().await?;
    match call {
        Read::Overview {} => Ok(overview::json(console, node).await),
        Read::Load {} => {
            let sample = console.sampler.sample(node, console.deadline).await;
            Ok(Load::of(node, &sample.report, console.deadline).await.json(&sample.report))
        }
        Read::Partitions { prefix, after } => keys::partitions(node, &prefix, after).await,
        Read::Partition { partition } => keys::partition(node, &partition).await,
        Read::Budget { partition } => keys::budget(node, &partition).await,
        Read::Keys { partition, prefix, from } => keys::list(node, &partition, prefix, from).await,
        Read::Key { partition, key } => keys::get(node, &partition, key).await,
        Read::Queues { prefix, from } => {
            let sample = console.sampler.sample(node, console.deadline).await;
            jobs::list(sample.report_of_shards()?, &prefix, from.unwrap_or(0))
        }
        Read::Queue { target } => jobs::status(node, target.into()).await,
        Read::Jobs { target, state, newest_first, from } => {
            jobs::jobs(node, target.into(), &state, newest_first.unwrap_or(false), from).await
        }
        Read::Job { target, id, unescaped } => jobs::job(node, target.into(), &id, unescaped).await,
        Read::Payload { target, id, is_task_body } => {
            jobs::payload(node, target.into(), &id, is_task_body).await
        }
        Read::TaskJobs { target, id, from } => jobs::of_task(node, target.into(), &id, from).await,
        Read::Children { target, id, from } => {
            jobs::children(node, target.into(), &id, from.unwrap_or(0)).await
        }
        Read::QueueKeys { target, from } => jobs::keys(node, target.into(), from).await,
        Read::Schedules { target, from } => jobs::schedules(node, target.into(), from).await,
        Read::Topics { prefix, after } => topics::list(node, &prefix, after).await,
        Read::Records { topic, before } => topics::records(node, &topic, before).await,
        Read::Record { topic, seq } => topics::record(node, &topic, seq).await,
        Read::Procs { topic, after } => topics::procs(node, topic, after).await,
        Read::WorstProcs {} => {
            let sample = console.sampler.sample(node, console.deadline).await;
            topics::worst_procs(node, sample.report_of_shards()?).await
        }
        Read::Locks { prefix, from } => locks::list(node, &prefix, from).await,
        Read::Lock { name } => locks::get(node, &name).await,
        Read::Transactions {} => locks::transactions(node).await,
    }
}

/// Runs an action in its own task, so that closing the page does not cancel it halfway.
async fn act(console: Arc<Console>, call: Write) -> Result<Value, Problem> {
    let permit = Arc::clone(&console.actions).try_acquire_owned().map_err(|_| {
        let text = format!("{ACTIONS_MAX} actions are in progress: wait until one has finished");
        Problem::new(StatusCode::TOO_MANY_REQUESTS, text)
    })?;
    let task = tokio::spawn(async move {
        let result = write(&console, call).await;
        console.sampler.expire();
        drop(permit);
        result
    });
    Ok(task.await.map_err(|e| Stop::new(Code::Unknown, format!("the action failed: {e}")))??)
}

async fn write(console: &Console, call: Write) -> Result<Value, Stop> {
    let node = console.node().await?;
    match call {
        Write::Key { partition, key, revision, value, lenient } => {
            keys::replace(node, &partition, key, revision, value, lenient.unwrap_or(false)).await
        }
        Write::PauseQueue { target, paused } => jobs::pause(node, target.into(), paused).await,
        Write::RetryJob { target, id } => jobs::retry(node, target.into(), &id).await,
        Write::RetryDead { target } => jobs::retry_dead(node, target.into()).await,
        Write::CancelJob { target, id } => jobs::cancel(node, target.into(), &id).await,
        Write::RemoveJob { target, id } => jobs::remove(node, target.into(), &id).await,
        Write::Resume { topic, proc } => topics::resume(node, &topic, &proc).await,
        Write::Replay { topic, proc } => topics::replay(node, &topic, proc.as_deref()).await,
        Write::Remove { name } => {
            crate::command::members::remove(node, &name).await.map(|()| json!({}))
        }
        Write::Member { name, runs } => {
            let why = "only the console of `ring dev` can stop and start members";
            let members = console.members.as_ref().ok_or_else(|| Stop::new(Code::Refused, why))?;
            members.switch(&name, runs).await.map(|()| json!({}))
        }
    }
}

impl Problem {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Self {
        Self { status, text: text.into() }
    }
}

impl From<Stop> for Problem {
    fn from(stop: Stop) -> Self {
        let Stop::Error { code, line } = stop else {
            return Self::new(StatusCode::INTERNAL_SERVER_ERROR, "the call was interrupted");
        };
        let status = match code {
            Code::No | Code::JobDead | Code::JobCancelled => StatusCode::CONFLICT,
            Code::Usage | Code::Refused => StatusCode::BAD_REQUEST,
            Code::Denied => StatusCode::FORBIDDEN,
            Code::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
            Code::Unknown => StatusCode::GATEWAY_TIMEOUT,
            Code::Member | Code::Io | Code::Lost | Code::Cancelled | Code::Ended(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        Self::new(status, line)
    }
}

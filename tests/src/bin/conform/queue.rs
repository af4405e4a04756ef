//! Work queues: records with options, schedules, shared procs and the deletion of topics.

use std::time::UNIX_EPOCH;

use libring::diagnostics::{Backoff, ProcStatus};
use libring::{CommitOptions, Error, Headers, LogId, Node, ScheduleId};

use crate::topic::{ids, pairs, parse, settings, time};
use crate::{Answer, Call};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("publish", "Topic::commit_all_with"),
    ("unschedule", "Topic::cancel"),
    ("scheduled", "Topic::scheduled"),
    ("topic_delete", "Topic::delete"),
    ("replay", "Topic::replay"),
    ("proc_update", "Proc::update"),
    ("seek", "Proc::seek"),
    ("extend", "Node::extend"),
    ("proc_status", "Proc::status"),
];

pub(crate) async fn call(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (mut done, topic) = (Answer::default(), node.topic(&call.text("topic")));
    let proc = topic.existing_proc(&call.text("name"));
    match &*call.name {
        "publish" => {
            let added = topic.commit_all_with(call.all("body").flatten(), options(call)?).await?;
            done = added.scheduled.iter().fold(ids(&added.ids), |it, id| it.with("scheduled", id));
            if call.raw("dedupe").is_some() {
                done = done.with("duplicate", added.is_duplicate);
            }
        }
        "unschedule" => done = done.with("removed", topic.cancel(parse(call, "id")?).await?),
        "scheduled" => {
            let schedule = topic.scheduled().await?;
            done = done.with("records", schedule.records);
            done = schedule.next_due_ms.iter().fold(done, |it, due| it.with("next_due", due));
        }
        "topic_delete" if call.is("force") => topic.force_delete().await?,
        "topic_delete" => topic.delete().await?,
        "replay" => done = done.with("moved", topic.replay(text(call, "to").as_deref()).await?),
        "proc_update" => proc.update(settings(call)?).await?,
        "seek" => proc.seek(parse(call, "offset")?).await?,
        "extend" => node.extend(&parse(call, "token")?, time(call, "ms").expect("a time")).await?,
        _ => done = status(&proc.status().await?),
    }
    Ok(done)
}

pub(crate) fn has_options(call: &Call) -> bool {
    is_scheduled(call) || call.raw("header").is_some()
}

pub(crate) fn options(call: &Call) -> Result<CommitOptions, Error> {
    let header = |parts: Vec<_>| match <[libring::Bytes; 2]>::try_from(parts) {
        Ok([name, value]) => (String::from_utf8_lossy(&name).into_owned(), value),
        Err(parts) => panic!("a header has a name and a value: {parts:?}"),
    };
    let mut options = CommitOptions::new().headers(Headers::new(call.all("header").map(header))?);
    if let Some(delay) = time(call, "delay_ms") {
        options = options.delay(delay);
    }
    if let Some(at) = time(call, "at_ms") {
        options = options.at(UNIX_EPOCH + at);
    }
    if let Some(key) = text(call, "dedupe") {
        options = options.dedupe(key);
    }
    if let Some(window) = time(call, "window_ms") {
        options = options.dedupe_window(window);
    }
    Ok(options)
}

/// Parses the call's `log=` pairs as records. Each record gets the call's options.
pub(crate) fn records(call: &Call) -> Result<Vec<(String, String, CommitOptions)>, Error> {
    pairs(call, "log").map(|(topic, body)| Ok((topic, body, options(call)?))).collect()
}

/// Builds the response from the ids that were assigned to the [`records`] of a call.
pub(crate) fn added(call: &Call, added: &[LogId]) -> Answer {
    if !is_scheduled(call) {
        return ids(added);
    }
    added.iter().fold(Answer::default(), |it, &id| it.with("scheduled", ScheduleId::from(id)))
}

pub(crate) fn text(call: &Call, name: &str) -> Option<String> {
    call.raw(name).map(|_| call.text(name))
}

fn is_scheduled(call: &Call) -> bool {
    call.raw("delay_ms").or(call.raw("at_ms")).is_some()
}

fn status(proc: &ProcStatus) -> Answer {
    let mut answer = Answer::default().with("shared", proc.is_shared);
    if let Some(most) = proc.max_pending {
        answer = answer.with("max_pending", most);
    }
    if proc.backoff != Backoff::default() {
        let [min, max] = [proc.backoff.min, proc.backoff.max].map(|nanos| nanos / 1_000_000);
        answer = answer.with("backoff", format!("{min},{max}"));
    }
    answer.with("pending", proc.pending).with("retries", proc.retries)
}

//! Topics and procs.

use std::ops::Bound;
use std::str::FromStr;
use std::time::Duration;

use libring::diagnostics::Backoff;
use libring::raw::GivenOptions;
use libring::{
    Bytes, Claim, Error, Headers, Log, LogId, Logs, Node, Offset, OnMaxReclaims, Position,
    ProcSettings, ProcessorSettings, Prune, Refused,
};
use tests::WAIT_TIMEOUT;

use crate::{Answer, Call, queue};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("commit", "Topic::commit"),
    ("commit_all", "Topic::commit_all"),
    ("commit_many", "Node::commit"),
    ("range", "Topic::range"),
    ("revrange", "Topic::revrange"),
    ("tail", "Topic::tail"),
    ("length", "Topic::length"),
    ("topics", "Node::topic_statuses"),
    ("gc", "Topic::gc"),
    ("retain", "Topic::retain"),
    ("procs", "Topic::proc_statuses"),
    ("proc_create", "Proc::create"),
    ("claim", "Proc::claim"),
    ("available", "Node::available"),
    ("ack", "Node::ack"),
    ("ack_commit", "Node::ack_commit"),
    ("reclaim", "Node::reclaim"),
    ("give_back", "Node::release_claim"),
    ("inspect", "Proc::status"),
    ("disable", "Proc::disable"),
    ("resume", "Proc::resume"),
    ("proc_destroy", "Proc::destroy"),
    ("find_proc", "Node::find_proc"),
    ("wait_for_procs", "Node::wait_for_procs"),
    ("subscribe", "Topic::subscribe"),
    ("processor", "Node::processor_with"),
];

pub(crate) async fn call(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (done, topic) = (Answer::default(), node.topic(&call.text("topic")));
    let limit = call.number("limit").unwrap_or(u64::MAX);
    let bound = |name| match call.raw(name) {
        None => Ok(Bound::<Position>::Unbounded),
        Some(_) if call.is("exclusive") => parse(call, name).map(Bound::Excluded),
        Some(_) => parse(call, name).map(Bound::Included),
    };
    let bounds = (bound("start")?, bound("end")?);
    let (bytes, count) = (call.number("bytes"), call.number("count"));
    let prune = Prune { age: time(call, "age_ms"), bytes, count };
    Ok(match &*call.name {
        "commit" => ids(&[topic.commit(call.bytes("body")).await?]),
        "commit_all" => ids(&topic.commit_all(call.all("body").flatten()).await?),
        "commit_many" if queue::has_options(call) => {
            queue::added(call, &node.commit_with(queue::records(call)?).await?)
        }
        "commit_many" => ids(&node.commit(pairs(call, "log")).await?),
        "range" => logs(call, topic.range(bounds).limit(limit)).await?,
        "revrange" => logs(call, topic.revrange(bounds).limit(limit)).await?,
        "tail" => logs(call, topic.tail(offset(call)?).await?.limit(limit)).await?,
        "length" => done.with("length", topic.length().await?),
        "topics" => names(node.topic_statuses().await?.iter().map(|status| &status.info.topic)),
        "gc" if topic.name().is_empty() => done.with("removed", node.gc(prune).await?),
        "gc" => done.with("removed", topic.gc(prune).await?),
        "retain" => topic.retain(prune, Duration::from_millis(100)).await.map(|()| done)?,
        "procs" if topic.name().is_empty() => {
            names(node.proc_statuses().await?.iter().map(|status| &status.info.name))
        }
        "procs" => names(topic.proc_statuses().await?.iter().map(|status| &status.info.name)),
        _ => on_proc(node, call).await?,
    })
}

pub(crate) fn parse<T: FromStr<Err = Refused>>(call: &Call, name: &str) -> Result<T, Error> {
    Ok(call.text(name).parse::<T>()?)
}

async fn on_proc(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (mut done, name) = (Answer::default(), call.text("name"));
    let topic = node.topic(&call.text("topic"));
    let proc = topic.proc_with(&name, settings(call)?);
    let count = u32::try_from(call.number("count").unwrap_or(1)).expect("few");
    let wait = time(call, "wait_ms");
    match &*call.name {
        "proc_create" => proc.create().await?,
        "claim" => done = claimed(call, proc.claim(count, wait.unwrap_or_default()).await?),
        "available" => {
            let procs = pairs(call, "proc");
            let procs = procs.map(|(topic, name)| node.topic(&topic).existing_proc(&name));
            done =
                claimed(call, node.available(&Vec::from_iter(procs), count, Duration::ZERO).await?);
        }
        "ack" => node.ack(&parse(call, "token")?).await?,
        "ack_commit" if queue::has_options(call) => {
            let (token, records) = (parse(call, "token")?, queue::records(call)?);
            done = queue::added(call, &node.ack_commit_with(&token, records).await?);
        }
        "ack_commit" => {
            done = ids(&node.ack_commit(&parse(call, "token")?, pairs(call, "log")).await?);
        }
        "reclaim" if call.raw("delay_ms").or(call.raw("error")).is_some() => {
            let (delay, error) = (time(call, "delay_ms"), queue::text(call, "error"));
            node.reclaim_with(&parse(call, "token")?, delay, error.as_deref()).await?;
        }
        "reclaim" => node.reclaim(&parse(call, "token")?).await?,
        "give_back" => node.release_claim(&parse(call, "token")?),
        "inspect" => {
            let info = proc.status().await?.info;
            done = done.with("lag", info.lag).with("disabled", info.is_disabled);
        }
        "disable" => proc.disable().await?,
        "resume" => proc.resume().await?,
        "proc_destroy" => proc.destroy().await?,
        "find_proc" => done = done.with("topic", node.find_proc(&name).await?.topic().name()),
        "wait_for_procs" => node.wait_for_procs(&[&name], wait.unwrap_or(WAIT_TIMEOUT)).await?,
        "subscribe" => {
            let subscription = topic.subscribe(offset(call)?, count).await?;
            done = claimed(call, Some(subscription.next().await?));
            subscription.cancel().await?;
        }
        _ => {
            let mut options = ProcessorSettings::new(&[topic.name()]).to(&[&call.text("to")]);
            if let Some(runs) = call.number("concurrency") {
                options = options.concurrency(runs.try_into().expect("few"));
            }
            let options = options.proc(settings(call)?);
            let upper = |claim: Claim| async move {
                Ok(vec![Bytes::from(claim.records()[0].body.to_ascii_uppercase())])
            };
            let processor = node.processor_with(&name, options, upper).await?;
            node.wait_for_procs(&[&name], WAIT_TIMEOUT).await?;
            processor.stop().await;
        }
    }
    Ok(done)
}

pub(crate) fn settings(call: &Call) -> Result<ProcSettings, Error> {
    let few = |name| call.number(name).map(|number| u32::try_from(number).expect("few"));
    let nanos = |name| call.number(name).map(|ms| ms * 1_000_000);
    let dead_letter = call.raw("dead_letter").map(|_| call.bytes("dead_letter"));
    let backoff = nanos("backoff_min_ms").zip(nanos("backoff_max_ms"));
    let given = GivenOptions {
        offset: call.raw("offset").map(|_| parse(call, "offset")).transpose()?,
        max_reclaims: few("max_reclaims"),
        reclaim_timeout: nanos("timeout_ms").map(Some),
        on_max_reclaims: (call.is("continue").then_some(OnMaxReclaims::Continue))
            .or(dead_letter.map(OnMaxReclaims::DeadLetter)),
        shared: call.is("shared").then_some(true),
        max_pending: few("max_pending"),
        backoff: backoff.map(|(min, max)| Backoff { min, max }),
    };
    Ok(given.into())
}

fn offset(call: &Call) -> Result<Offset, Error> {
    call.raw("offset").map_or(Ok(Offset::All), |_| parse(call, "offset"))
}

pub(crate) fn time(call: &Call, name: &str) -> Option<Duration> {
    call.number(name).map(Duration::from_millis)
}

pub(crate) fn pairs(call: &Call, name: &str) -> impl Iterator<Item = (String, String)> {
    let text = |part: &Bytes| String::from_utf8_lossy(part).into_owned();
    call.all(name).map(move |parts| (text(&parts[0]), text(&parts[1])))
}

pub(crate) fn ids(ids: &[LogId]) -> Answer {
    let add = |answer: Answer, id: &LogId| answer.with("id", format!("{id},{},{}", id.ms, id.seq));
    ids.iter().fold(Answer::default(), add)
}

async fn logs(call: &Call, mut logs: Logs) -> Result<Answer, Error> {
    let mut answer = Answer::default();
    while let Some((log, headers)) = logs.next_with_headers().await? {
        answer = record(answer, call, &log, &headers);
    }
    Ok(answer)
}

fn record(answer: Answer, call: &Call, log: &Log, headers: &Headers) -> Answer {
    let answer = answer.bytes("log", &[log.id.seq.to_string().as_bytes(), &log.body]);
    let headers = headers.iter().filter(|_| call.is("headers"));
    headers.fold(answer, |answer, (name, value)| answer.bytes("header", &[name.as_bytes(), value]))
}

fn names<'a>(names: impl Iterator<Item = &'a Bytes>) -> Answer {
    names.fold(Answer::default(), |answer, name| answer.bytes("name", &[name]))
}

fn claimed(call: &Call, claim: Option<Claim>) -> Answer {
    let Some(claim) = claim else { return Answer::default() };
    let answer = Answer::default().bytes("token", &[claim.token.to_string().as_bytes()]);
    let add = |answer, (place, log)| record(answer, call, log, &claim.headers(place));
    claim.records().iter().enumerate().fold(answer.with("reclaims", claim.reclaims), add)
}

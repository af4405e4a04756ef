//! The calls on one job, which is named by its id or by its ref.

use libring::{Bytes, Child, ChildCounts, Error, JobInfo, LogId, Queue};
use tests::WAIT_TIMEOUT;

use crate::job::described;
use crate::topic::{parse, time};
use crate::{Answer, Call};

pub(crate) async fn call(queue: &Queue, call: &Call) -> Result<Answer, Error> {
    let done = Answer::default();
    let within = time(call, "wait_ms").unwrap_or(WAIT_TIMEOUT);
    let found = |job: Option<JobInfo>| job.map(described).unwrap_or_default();
    Ok(match (&*call.name, call.raw("ref").map(|_| call.bytes("ref"))) {
        ("job_get", None) => found(queue.get(id(call)?).await?),
        ("job_get", Some(name)) => found(queue.get_by_ref(name).await?),
        ("job_retry", None) => done.with("retried", queue.retry(id(call)?).await?),
        ("job_retry", Some(name)) => done.with("retried", queue.retry_by_ref(name).await?),
        ("job_remove", None) => done.with("removed", queue.remove(id(call)?).await?),
        ("job_remove", Some(name)) => done.with("removed", queue.remove_by_ref(name).await?),
        ("job_cancel", None) => done.with("cancelled", queue.cancel(id(call)?).await?),
        ("job_cancel", Some(name)) => done.with("cancelled", queue.cancel_by_ref(name).await?),
        ("job_wait", None) => queue.wait(id(call)?, within).await?.map_or(done, ended),
        ("job_wait", Some(name)) => queue.wait_by_ref(name, within).await?.map_or(done, ended),
        (_, None) => queue.children(id(call)?).await?.into_iter().fold(done, with_child),
        (_, Some(name)) => queue.children_by_ref(name).await?.into_iter().fold(done, with_child),
    })
}

pub(crate) fn with_relations(
    answer: Answer,
    name: Option<&Bytes>,
    parent: Option<LogId>,
    children: Option<ChildCounts>,
) -> Answer {
    let answer = name.iter().fold(answer, |it, name| it.bytes("ref", &[name]));
    let answer = parent.iter().fold(answer, |it, id| it.with("parent", id));
    children.iter().fold(answer, |it, counts| {
        let ChildCounts { pending, completed, dead, cancelled, removed, .. } = counts;
        it.with("children", format!("{pending},{completed},{dead},{cancelled},{removed}"))
    })
}

/// Waits until the queue has the progress of a running job.
pub(crate) async fn stored_progress(queue: &Queue, id: LogId) -> Result<Bytes, Error> {
    loop {
        if let Some(progress) = queue.get(id).await?.expect("the job is running").progress {
            return Ok(progress);
        }
    }
}

fn ended(job: JobInfo) -> Answer {
    let answer = Answer::default().bytes("job", &[&job.payload, job.state.name().as_bytes()]);
    let answer = answer.with("cancelled", job.is_cancelled);
    let answer = job.result.iter().fold(answer, |it, result| it.bytes("result", &[result]));
    let answer = job.worker.iter().fold(answer, |it, worker| it.with("worker", worker));
    job.failures.into_iter().fold(answer, |it, failure| {
        it.with("failure", format!("{},{}", failure.attempt, failure.worker.unwrap_or_default()))
    })
}

fn with_child(answer: Answer, child: Child) -> Answer {
    let answer = answer.with("child", format!("{},{}", child.id, child.outcome.name()));
    child.result.iter().fold(answer, |it, result| it.bytes("result", &[result]))
}

fn id(call: &Call) -> Result<LogId, Error> {
    parse(call, "id")
}

//! Job queues.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::diagnostics::{QueueOptions, QueueStatus, Recurrence, ScheduleStatus};
use libring::{
    Bytes, Error, Job, JobError, JobFilter, JobInfo, JobOptions, JobState, KeySettings, Node,
    Queue, QueueSettings, Rate, Schedule, WorkerOptions,
};
use tests::WAIT_TIMEOUT;
use tokio::sync::mpsc;

use crate::queue::text;
use crate::single_job::{self, stored_progress, with_relations};
use crate::topic::{parse, time};
use crate::{Answer, Call, Failed};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("job_add", "Queue::add_with"),
    ("job_add_many", "Queue::add_many"),
    ("job_get", "Queue::get"),
    ("jobs", "Queue::jobs"),
    ("job_retry", "Queue::retry"),
    ("job_retry_dead", "Queue::retry_dead"),
    ("job_remove", "Queue::remove"),
    ("job_cancel", "Queue::cancel"),
    ("job_wait", "Queue::wait"),
    ("job_children", "Queue::children"),
    ("work", "Queue::work"),
    ("worker_ended", "Worker::ended"),
    ("queue_configure", "Queue::configure"),
    ("queue_status", "Queue::status"),
    ("queues", "Node::queues"),
    ("queue_pause", "Queue::pause"),
    ("queue_resume", "Queue::resume"),
    ("queue_clear", "Queue::clear"),
    ("queue_wait", "Queue::wait_until_done"),
    ("queue_destroy", "Queue::destroy"),
    ("queue_keys", "Queue::keys"),
    ("key_configure", "QueueKey::configure"),
    ("key_pause", "QueueKey::pause"),
    ("key_resume", "QueueKey::resume"),
    ("key_reset", "QueueKey::reset"),
    ("schedule_set", "Queue::schedule"),
    ("schedule_remove", "Queue::unschedule"),
    ("schedules", "Queue::schedules"),
];

pub(crate) async fn call(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (mut done, queue) = (Answer::default(), queue(node, call));
    let (key, name, body) = (queue.key(call.bytes("key")), call.text("name"), call.bytes("body"));
    match &*call.name {
        "job_add" => done = done.with("id", queue.add_with(body, options(call)?).await?),
        "job_add_many" => {
            let added = queue.add_many(call.all("job").map(listed)).await?;
            done = added.ids.iter().fold(done, |it, id| it.with("id", id));
        }
        "job_get" | "job_retry" | "job_remove" | "job_cancel" | "job_wait" | "job_children" => {
            done = single_job::call(&queue, call).await?;
        }
        "jobs" => {
            let state = call.raw("state").map(|_| parse(call, "state")).transpose()?;
            let filter = state.into_iter().fold(JobFilter::new(), JobFilter::state);
            let mut jobs = queue.jobs(text(call, "key").into_iter().fold(filter, JobFilter::key));
            while let Some(job) = jobs.next().await? {
                done = done.bytes("job", &[&job.payload, job.state.name().as_bytes()]);
            }
        }
        "job_retry_dead" => done = done.with("retried", queue.retry_dead().await?),
        "work" => done = work(node, call).await?,
        "worker_ended" => {
            let mut worker = queue.work(WorkerOptions::new(), |_| async { Ok(()) }).await?;
            queue.destroy().await?;
            return Err(worker.ended().await);
        }
        "queue_configure" => queue.configure(settings(call)).await?,
        "queue_status" => match queue.status().await? {
            Some(status) if call.is("options") => done = options_of(&status.options),
            status => done = status.as_ref().map(counts).unwrap_or_default(),
        },
        "queues" => {
            let all = node.queues().await?;
            done =
                all.iter().fold(done, |it, queue| it.bytes("queue", &[&queue.name, &queue.proc]));
        }
        "queue_pause" => queue.pause().await?,
        "queue_resume" => queue.resume().await?,
        "queue_clear" => queue.clear().await?,
        "queue_wait" => {
            queue.wait_until_done(time(call, "wait_ms").unwrap_or(WAIT_TIMEOUT)).await?
        }
        "queue_destroy" => done = done.with("existed", queue.destroy().await?),
        "queue_keys" => {
            for key in queue.keys().await? {
                let counts = format!("{},{},{}", key.waiting, key.running, key.retrying);
                done = done.bytes("key", &[&key.key]).with("counts", counts);
                done = done.with("paused", key.is_paused);
                done = done.with("key_concurrency", key.limits.concurrency);
                done = with_rate(done, "key_rate", key.limits.rate);
            }
        }
        "key_configure" => key.configure(key_settings(call)).await?,
        "key_pause" => key.pause().await?,
        "key_resume" => key.resume().await?,
        "key_reset" => key.reset().await?,
        "schedule_set" => queue.schedule(&name, schedule(call), body).await?,
        "schedule_remove" => done = done.with("removed", queue.unschedule(&name).await?),
        _ => done = queue.schedules().await?.iter().fold(done, with_schedule),
    }
    Ok(done)
}

pub(crate) fn queue(node: &Node, call: &Call) -> Queue {
    let queue = node.queue(&call.text("queue"));
    text(call, "proc").iter().fold(queue, |queue, proc| queue.with_proc(proc))
}

pub(crate) fn options(call: &Call) -> Result<JobOptions, Error> {
    let options = JobOptions::from(crate::queue::options(call)?).priority(priority(call));
    let options = text(call, "ref").into_iter().fold(options, JobOptions::reference);
    let children = call.raw("child").map(|_| call.all("child").map(listed));
    let options = children.into_iter().fold(options, JobOptions::children);
    Ok(text(call, "key").into_iter().fold(options, JobOptions::key))
}

async fn work(node: &Node, call: &Call) -> Result<Answer, Error> {
    let (queue, does, (report, mut reports)) =
        (queue(node, call), call.text("does"), mpsc::unbounded_channel());
    let (node, own) = (node.clone(), queue.clone());
    let values = ["progress", "result"].map(|name| text(call, name));
    let handler = move |job: Job| {
        let [progress, result] = values.clone();
        let (node, queue, does, report) = (node.clone(), own.clone(), does.clone(), report.clone());
        async move {
            let mut answer = with_attempt(Answer::default().bytes("job", &[&job.data]), &job);
            if let Some(progress) = progress {
                job.set_progress(progress)?;
                answer = answer.bytes("progress", &[&stored_progress(&queue, job.id).await?]);
            }
            if let Some(result) = result {
                job.set_result(result)?;
            }
            if does == "remove" {
                let Failed(code, _) = queue.remove(job.id).await.expect_err("it runs").into();
                answer = answer.with("refused", code);
            } else if does == "ack" {
                let transaction = node.transaction();
                transaction.ack(&job.token);
                transaction.put("acked", job.data, "yes");
                transaction.commit().await?;
            }
            report.send(answer).expect("the driver waits for the worker");
            failure(&does).map_or(Ok(()), Err)
        }
    };
    let concurrency = call.number("concurrency").unwrap_or(1).try_into().expect("few");
    let worker = queue.work(WorkerOptions::new().concurrency(concurrency), handler).await?;
    let mut done = Answer::default();
    for _ in 0..call.number("count").unwrap_or(1) {
        done.0 += &reports.recv().await.expect("the worker runs").0;
    }
    worker.stop().await;
    Ok(done)
}

/// The error with which a handler that `does` this ends.
pub(crate) fn failure(does: &str) -> Option<JobError> {
    match does {
        "fail" => Some(JobError::new("no luck")),
        "retry" => Some(JobError::retry_after(Duration::ZERO, "busy")),
        "permanent" => Some(JobError::permanent("gone")),
        "postpone" => Some(JobError::postpone(Duration::from_secs(3600))),
        _ => None,
    }
}

pub(crate) fn with_attempt(answer: Answer, job: &Job) -> Answer {
    let answer = answer.with("attempt", job.attempt);
    let answer = with_details(answer, job.key.as_ref(), job.priority, job.last_error.as_ref());
    let answer = with_relations(answer, job.reference.as_ref(), job.parent, job.children);
    let schedule = job.schedule.iter().zip(job.scheduled_at);
    let answer = schedule.fold(answer, |it, (name, at)| {
        it.bytes("schedule", &[name.as_bytes(), ms(at).to_string().as_bytes()])
    });
    job.headers.iter().fold(answer, with_header)
}

pub(crate) fn described(job: JobInfo) -> Answer {
    let answer = Answer::default().bytes("job", &[&job.payload, job.state.name().as_bytes()]);
    let answer = answer.with("id", job.id).with("attempts", job.attempts);
    let answer = with_details(answer, job.key.as_ref(), job.priority, job.last_error.as_ref());
    let answer = with_relations(answer, job.reference.as_ref(), job.parent, job.children);
    let answer = job.due_at.iter().fold(answer, |it, &at| it.with("due", ms(at)));
    job.headers.iter().fold(answer, with_header)
}

fn with_details(
    answer: Answer,
    key: Option<&Bytes>,
    priority: i8,
    error: Option<&String>,
) -> Answer {
    let answer = key.iter().fold(answer, |it, key| it.bytes("key", &[key]));
    let answer = if priority == 0 { answer } else { answer.with("priority", priority) };
    error.iter().fold(answer, |it, error| it.bytes("error", &[error.as_bytes()]))
}

fn with_header(answer: Answer, (name, value): (&str, &[u8])) -> Answer {
    answer.bytes("header", &[name.as_bytes(), value])
}

fn with_rate(answer: Answer, name: &str, rate: Option<Rate>) -> Answer {
    let text = |rate: &Rate| format!("{},{},{}", rate.limit, rate.per.as_millis(), rate.burst);
    rate.iter().fold(answer, |it, rate| it.with(name, text(rate)))
}

fn with_schedule(answer: Answer, schedule: &ScheduleStatus) -> Answer {
    let (spec, mut answer) =
        (&schedule.spec, answer.bytes("schedule", &[&schedule.name, &schedule.payload]));
    if let Recurrence::Cron { expression, time_zone } = &spec.rule {
        answer = answer.bytes("cron", &[expression.as_bytes(), time_zone.as_bytes()]);
    } else if let Recurrence::Every(ms) = spec.rule {
        answer = answer.with("every_ms", ms);
    }
    with_details(answer, spec.key.as_ref(), spec.priority, None).with("overlap", spec.overlap)
}

fn counts(status: &QueueStatus) -> Answer {
    let (counts, totals) =
        (JobState::ALL.map(|it| status.counts.of(it).to_string()), status.totals);
    let answer =
        Answer::default().with("paused", status.is_paused).with("counts", counts.join(","));
    answer.with("totals", format!("{},{},{}", totals.completed, totals.failed, totals.dead))
}

fn options_of(options: &QueueOptions) -> Answer {
    let answer = options.attempts.iter().fold(Answer::default(), |it, n| it.with("attempts", n));
    let (min, max) = options.backoff;
    let answer = answer
        .with("backoff", format!("{},{}", min.as_millis(), max.as_millis()))
        .with("jitter_percent", options.jitter / 10)
        .with("stall_timeout_ms", options.stall_timeout.as_millis())
        .with("max_running", options.max_running);
    let answer = with_rate(answer, "rate", options.rate);
    let answer = answer.with("key_concurrency", options.per_key.concurrency);
    with_rate(answer, "key_rate", options.per_key.rate)
        .with("keep_dead_ms", options.keep_dead.as_millis())
        .with("keep_completed_ms", options.keep_completed.as_millis())
}

fn settings(call: &Call) -> QueueSettings {
    let mut settings = QueueSettings::new().per_key(key_settings(call));
    if let Some(percent) = few(call, "jitter_percent") {
        settings = settings.jitter(f64::from(percent) / 100.0);
    }
    settings.attempts = call.raw("attempts").map(|attempts| attempts.parse().ok());
    settings.backoff = time(call, "backoff_min_ms").zip(time(call, "backoff_max_ms"));
    settings.stall_timeout = time(call, "stall_timeout_ms");
    (settings.max_running, settings.rate) = (few(call, "max_running"), rate(call, "rate"));
    settings.keep_dead = time(call, "keep_dead_ms");
    settings.keep_completed = time(call, "keep_completed_ms");
    settings
}

fn key_settings(call: &Call) -> KeySettings {
    let mut settings = KeySettings::new();
    (settings.concurrency, settings.rate) = (few(call, "key_concurrency"), rate(call, "key_rate"));
    settings
}

fn rate(call: &Call, name: &str) -> Option<Option<Rate>> {
    let mut numbers = call.raw(name)?.split(',').map_while(|part| part.parse::<u32>().ok());
    let rate = numbers.next().zip(numbers.next());
    let rate = rate.map(|(limit, ms)| Rate::new(limit, Duration::from_millis(ms.into())));
    Some(rate.map(|rate| numbers.fold(rate, Rate::burst)))
}

fn schedule(call: &Call) -> Schedule {
    let schedule = match (time(call, "every_ms"), text(call, "time_zone")) {
        (Some(interval), _) => Schedule::every(interval),
        (None, Some(zone)) => Schedule::cron_in(&call.text("cron"), &zone),
        (None, None) => Schedule::cron(&call.text("cron")),
    };
    let schedule = text(call, "key").into_iter().fold(schedule, Schedule::key);
    if call.is("overlap") { schedule.overlap() } else { schedule }.priority(priority(call))
}

/// Parses `BODY,KEY,PRIORITY`.
fn listed(parts: Vec<Bytes>) -> (Bytes, JobOptions) {
    let [body, key, priority] = parts.try_into().expect("a job has three parts");
    let priority = String::from_utf8_lossy(&priority).parse().expect("a priority");
    let options = JobOptions::new().priority(priority);
    (body, if key.is_empty() { options } else { options.key(key) })
}

fn priority(call: &Call) -> i8 {
    call.raw("priority").map_or(0, |text| text.parse().expect("a priority"))
}

fn few(call: &Call, name: &str) -> Option<u32> {
    call.number(name).map(|number| number.try_into().expect("few"))
}

fn ms(time: SystemTime) -> u128 {
    time.duration_since(UNIX_EPOCH).expect("a time after 1970").as_millis()
}

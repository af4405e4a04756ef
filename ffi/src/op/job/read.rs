//! The readers of operations on job queues. Ranges are checked by core, so a number that does not
//! fit its type becomes one that core refuses.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::slice;

use bytes::Bytes;
use libring::raw::{Action, TopicAction};
use libring::{JobCursor, JobFilter, KeySettings, QueueSettings, Rate, Schedule};
use ring_core::ids::len_usize;
use ring_core::shard::topic::job::command::{JobCommand, NewJob, default_proc};

use super::single::{JobCall, JobName};
use super::{QueueCall, QueueName, QueueOp};
use crate::error::Fault;
use crate::header::args::RING_ARG_PROC;
use crate::header::job::*;
use crate::header::types::{ring_bytes_t, ring_pair_t};
use crate::op::Command;
use crate::op::args::Args;
use crate::op::input::{Input, Read};
use crate::op::options::WriteOptions;
use crate::op::topic::commit::{RECORDS_MAX, read_dedupe};
use crate::op::topic::read::parse;
use crate::op::topic::work::WorkOp;
use crate::op::topic::{Call, Ending};
use crate::sys::raw;

pub(in crate::op) fn add(input: &mut Input<'_>) -> Read {
    let (op, topic, args) = (input.op(), input.partition.to_owned(), &mut input.args);
    // SAFETY: the arrays of an input are readable.
    let mut logs = unsafe { raw::array(op.logs, op.n_logs, RECORDS_MAX, "logs")? };
    let single = ring_pair_t { name: ring_bytes_t::lend(&[]), value: op.value };
    if logs.is_empty() {
        logs = slice::from_ref(&single);
    } else if op.value.len != 0 || logs.iter().any(|log| log.name.len != 0) {
        return Err(Fault::invalid("give one job in `value`, or several in `logs` without names"));
    }
    if op.key.len != 0 {
        return Err(Fault::invalid(KEY_IS_AN_ARGUMENT));
    }
    // SAFETY: so are its views, and all that the arrays point to.
    let (options, dedupe) = unsafe { (WriteOptions::read(op, logs.len())?, read_dedupe(op)?) };
    let ending = match args.bytes(RING_ARG_REF) {
        Some(_) => Ending::NamedJob,
        None => Ending::Deduplicated { reports_cancelled: false },
    };
    let jobs = (0..).zip(logs).map(|(index, log)| {
        // SAFETY: the views of an input are readable, also in its arrays.
        let body = Bytes::copy_from_slice(unsafe { raw::bytes(log.value, "a job's payload")? });
        take_job(body, (options, args, index))
    });
    let command = JobCommand::Add { jobs: jobs.collect::<Result<_, Fault>>()?, dedupe };
    let name = take_proc(topic.as_bytes(), args, 0);
    args.check_taken("logs")?;
    let action = Action::Topic(TopicAction::Job { name, command });
    Call { topic, action, ending }.into()
}

pub(in crate::op) fn work(input: &mut Input<'_>) -> Read {
    Ok(Command::Work(WorkOp::on_queue(queue(input)?, &input.args)))
}

pub(in crate::op) fn get(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::Get)
}

pub(in crate::op) fn retry(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::Retry)
}

pub(in crate::op) fn remove(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::Remove)
}

pub(in crate::op) fn cancel(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::Cancel)
}

pub(in crate::op) fn wait_for_job(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::Wait)
}

pub(in crate::op) fn children(input: &mut Input<'_>) -> Read {
    on_job(input, JobCall::children(input.value_text()?)?)
}

pub(in crate::op) fn jobs(input: &mut Input<'_>) -> Read {
    let from = match input.key_text()? {
        "" => JobCursor::default(),
        cursor => parse(cursor)?,
    };
    on_queue(input, QueueCall::Jobs(filter(&input.args)?, from, limit(input)))
}

pub(in crate::op) fn stage_result(input: &mut Input<'_>) -> Read {
    let elapsed = input.args.time(RING_ARG_ELAPSED).unwrap_or_default();
    on_queue(input, QueueCall::StageResult(parse(input.key_text()?)?, input.value()?, elapsed))
}

pub(in crate::op) fn retry_dead(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::RetryDead)
}

pub(in crate::op) fn configure(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Configure(queue_settings(&input.args)?))
}

pub(in crate::op) fn status(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Status)
}

pub(in crate::op) fn queues(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Queues)
}

pub(in crate::op) fn pause(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Pause)
}

pub(in crate::op) fn resume(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Resume)
}

pub(in crate::op) fn clear(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Clear)
}

pub(in crate::op) fn wait(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Wait)
}

pub(in crate::op) fn destroy(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Destroy)
}

pub(in crate::op) fn keys(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Keys(input.key()?, limit(input)))
}

pub(in crate::op) fn configure_key(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::ConfigureKey(input.key()?, key_settings(&input.args)?))
}

pub(in crate::op) fn pause_key(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::PauseKey(input.key()?))
}

pub(in crate::op) fn resume_key(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::ResumeKey(input.key()?))
}

pub(in crate::op) fn reset_key(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::ResetKey(input.key()?))
}

pub(in crate::op) fn set_schedule(input: &mut Input<'_>) -> Read {
    let name = input.key_text()?.to_owned();
    on_queue(input, QueueCall::Schedule(name, schedule(&input.args)?, input.value()?))
}

pub(in crate::op) fn remove_schedule(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Unschedule(input.key_text()?.to_owned()))
}

pub(in crate::op) fn schedules(input: &mut Input<'_>) -> Read {
    on_queue(input, QueueCall::Schedules)
}

/// Builds the job at `index` of an addition or of a transaction, and takes its arguments.
pub(crate) fn take_job(
    body: Bytes,
    (options, args, index): (WriteOptions<'_>, &mut Args<'_>, u32),
) -> Result<NewJob<Bytes>, Fault> {
    let (headers, due) = options.of_record(len_usize(index.into()))?;
    let mut job = NewJob::default();
    (job.body, job.headers, job.due) = (body, headers.encoded().clone(), due);
    job.key = args.take_bytes(index, RING_ARG_KEY).map(Bytes::copy_from_slice);
    job.priority = args.take(index, RING_ARG_PRIORITY).map_or(0, priority);
    job.reference = args.take_bytes(index, RING_ARG_REF).map(Bytes::copy_from_slice);
    job.children = args.take(index, RING_ARG_CHILDREN).map(|it| it.try_into().unwrap_or(u32::MAX));
    Ok(job)
}

/// Takes the name of a queue's proc.
pub(crate) fn take_proc(queue: &[u8], args: &mut Args<'_>, index: u32) -> Bytes {
    args.take_bytes(index, RING_ARG_PROC).map_or_else(|| default_proc(queue), Vec::from).into()
}

fn queue(input: &Input<'_>) -> Result<QueueName, Fault> {
    let proc = input.args.text(RING_ARG_PROC)?.map(str::to_owned);
    Ok(QueueName { name: input.partition.to_owned(), proc })
}

fn on_queue(input: &Input<'_>, call: QueueCall) -> Read {
    Ok(Command::Queue(Box::new(QueueOp { queue: queue(input)?, call })))
}

fn on_job(input: &Input<'_>, call: JobCall) -> Read {
    let job = JobName::read(input.key_text()?, input.args.bytes(RING_ARG_REF))?;
    on_queue(input, QueueCall::Job(call, job))
}

/// The size of a page.
fn limit(input: &Input<'_>) -> u32 {
    u32::try_from(input.op().limit).ok().filter(|&limit| limit != 0).unwrap_or(u32::MAX)
}

fn filter(args: &Args<'_>) -> Result<JobFilter, Fault> {
    let state = args.text(RING_ARG_STATE)?.map(parse).transpose()?;
    let filter = state.into_iter().fold(JobFilter::new(), JobFilter::state);
    Ok(args
        .bytes(RING_ARG_KEY)
        .map(Bytes::copy_from_slice)
        .into_iter()
        .fold(filter, JobFilter::key))
}

fn queue_settings(args: &Args<'_>) -> Result<QueueSettings, Fault> {
    let mut settings = QueueSettings::new().per_key(key_settings(args)?);
    if let Some(millionths) = args.number(RING_ARG_JITTER) {
        settings = settings.jitter(f64::from(i32::try_from(millionths).unwrap_or(-1)) / 1e6);
    }
    settings.attempts = match args.number(RING_ARG_ATTEMPTS) {
        Some(RING_UNLIMITED) => Some(None),
        // Core has no upper limit, so a number that is too large must not become another one.
        Some(attempts) if attempts > u32::MAX.into() => {
            return Err(Fault::invalid("attempts: give at most 4,294,967,295, or no limit"));
        }
        attempts => attempts.map(|attempts| Some(count(attempts))),
    };
    settings.backoff = match (args.time(RING_ARG_BACKOFF_MIN), args.time(RING_ARG_BACKOFF_MAX)) {
        (None, None) => None,
        (Some(min), Some(max)) => Some((min, max)),
        _ => return Err(Fault::invalid("a backoff: give both its minimum and its maximum")),
    };
    settings.stall_timeout = args.time(RING_ARG_STALL_TIMEOUT);
    settings.max_running = args.number(RING_ARG_MAX_RUNNING).map(count);
    settings.rate = rate(args, [RING_ARG_RATE_LIMIT, RING_ARG_RATE_PER, RING_ARG_RATE_BURST])?;
    settings.keep_dead = args.time(RING_ARG_KEEP_DEAD);
    settings.keep_completed = args.time(RING_ARG_KEEP_COMPLETED);
    Ok(settings)
}

fn key_settings(args: &Args<'_>) -> Result<KeySettings, Fault> {
    let mut settings = KeySettings::new();
    settings.concurrency = args.number(RING_ARG_KEY_CONCURRENCY).map(count);
    settings.rate =
        rate(args, [RING_ARG_KEY_RATE_LIMIT, RING_ARG_KEY_RATE_PER, RING_ARG_KEY_RATE_BURST])?;
    Ok(settings)
}

/// Returns `None` if the rate is not given, and `Some(None)` if it is removed.
fn rate(args: &Args<'_>, [limit, per, burst]: [u32; 3]) -> Result<Option<Option<Rate>>, Fault> {
    match (args.number(limit), args.time(per), args.number(burst)) {
        (None, None, None) => Ok(None),
        (Some(RING_UNLIMITED), None, None) => Ok(Some(None)),
        (Some(limit), Some(per), burst) => {
            let rate = Rate::new(count(limit), per);
            Ok(Some(Some(burst.map(count).into_iter().fold(rate, Rate::burst))))
        }
        _ => Err(Fault::invalid("a rate: give both its limit and its period")),
    }
}

fn schedule(args: &Args<'_>) -> Result<Schedule, Fault> {
    let (cron, zone) = (args.text(RING_ARG_CRON)?, args.text(RING_ARG_TIME_ZONE)?);
    let mut schedule = match (cron, zone, args.time(RING_ARG_EVERY)) {
        (Some(cron), None, None) => Schedule::cron(cron),
        (Some(cron), Some(zone), None) => Schedule::cron_in(cron, zone),
        (None, None, Some(interval)) => Schedule::every(interval),
        _ => {
            let text = "a schedule: give `cron`, perhaps with a time zone, or else `every`";
            return Err(Fault::invalid(text));
        }
    };
    if let Some(key) = args.bytes(RING_ARG_KEY) {
        schedule = schedule.key(Bytes::copy_from_slice(key));
    }
    schedule = schedule.priority(args.number(RING_ARG_PRIORITY).map_or(0, priority));
    Ok(if args.is_on(RING_ARG_OVERLAP) { schedule.overlap() } else { schedule })
}

fn count(number: i64) -> u32 {
    number.try_into().unwrap_or(0)
}

fn priority(number: i64) -> i8 {
    number.try_into().unwrap_or(i8::MAX)
}

/// A key in the field `key` would be ignored, and the jobs would lose their order.
pub(crate) const KEY_IS_AN_ARGUMENT: &str = "key: must be empty; a job's key is RING_ARG_KEY";

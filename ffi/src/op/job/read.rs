//! Decodes the operations on job queues. Ranges are checked by core, so a number that does not fit
//! its type becomes one that core refuses.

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
use crate::header::types::{ring_bytes_t, ring_op_t, ring_pair_t};
use crate::op::Command;
use crate::op::args::Args;
use crate::op::options::WriteOptions;
use crate::op::table::Row;
use crate::op::topic::commit::{RECORDS_MAX, read_dedupe};
use crate::op::topic::read::parse;
use crate::op::topic::work::WorkOp;
use crate::op::topic::{Call, Ending};
use crate::sys::raw;

/// Reads an operation on a job queue.
///
/// # Safety
/// Every view and array in `op` is readable, as is every view and array in those arrays.
pub(crate) unsafe fn read(op: &ring_op_t, row: &Row, args: Args<'_>) -> Result<Command, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) };
    // SAFETY: it reads only the caller's views, which are readable.
    let copy = |view, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    let name = text(op.partition, "partition")?.to_owned();
    if op.op == RING_OP_JOB_ADD {
        // SAFETY: the caller passes readable views and arrays in `op`.
        return Ok(Command::Topic(Box::new(unsafe { read_add(op, name, args)? })));
    }
    let (key, key_text) = (|| copy(op.key, "key"), || text(op.key, "key"));
    let limit = u32::try_from(op.limit).ok().filter(|&limit| limit != 0).unwrap_or(u32::MAX);
    let proc = args.text(RING_ARG_PROC)?.map(str::to_owned);
    let (operation, queue) = (row.operation(&name), QueueName { name, proc });
    let job = || JobName::read(key_text()?, args.bytes(RING_ARG_REF));
    let call = match op.op {
        RING_OP_QUEUE_WORK => return Ok(Command::Work(WorkOp::on_queue(queue, &args))),
        RING_OP_JOB_GET => QueueCall::Job(JobCall::Get, job()?),
        RING_OP_JOB_LIST => {
            let from = if op.key.len == 0 { JobCursor::default() } else { parse(key_text()?)? };
            QueueCall::Jobs(filter(&args)?, from, limit)
        }
        RING_OP_JOB_RETRY => QueueCall::Job(JobCall::Retry, job()?),
        RING_OP_JOB_REMOVE => QueueCall::Job(JobCall::Remove, job()?),
        RING_OP_JOB_CANCEL => QueueCall::Job(JobCall::Cancel, job()?),
        RING_OP_JOB_WAIT => QueueCall::Job(JobCall::Wait, job()?),
        RING_OP_JOB_CHILDREN => {
            QueueCall::Job(JobCall::children(text(op.value, "value")?)?, job()?)
        }
        RING_OP_JOB_STAGE_RESULT => {
            let elapsed = args.time(RING_ARG_ELAPSED).unwrap_or_default();
            QueueCall::StageResult(parse(key_text()?)?, copy(op.value, "value")?, elapsed)
        }
        RING_OP_JOB_RETRY_DEAD => QueueCall::RetryDead,
        RING_OP_QUEUE_CONFIGURE => QueueCall::Configure(queue_settings(&args)?),
        RING_OP_QUEUE_STATUS => QueueCall::Status,
        RING_OP_QUEUE_LIST => QueueCall::Queues,
        RING_OP_QUEUE_PAUSE => QueueCall::Pause,
        RING_OP_QUEUE_RESUME => QueueCall::Resume,
        RING_OP_QUEUE_CLEAR => QueueCall::Clear,
        RING_OP_QUEUE_WAIT => QueueCall::Wait,
        RING_OP_QUEUE_DESTROY => QueueCall::Destroy,
        RING_OP_QUEUE_KEYS => QueueCall::Keys(key()?, limit),
        RING_OP_QUEUE_KEY_CONFIGURE => QueueCall::ConfigureKey(key()?, key_settings(&args)?),
        RING_OP_QUEUE_KEY_PAUSE => QueueCall::PauseKey(key()?),
        RING_OP_QUEUE_KEY_RESUME => QueueCall::ResumeKey(key()?),
        RING_OP_QUEUE_KEY_RESET => QueueCall::ResetKey(key()?),
        RING_OP_SCHEDULE_SET => {
            QueueCall::Schedule(key_text()?.to_owned(), schedule(&args)?, copy(op.value, "value")?)
        }
        RING_OP_SCHEDULE_REMOVE => QueueCall::Unschedule(key_text()?.to_owned()),
        _ => QueueCall::Schedules,
    };
    Ok(Command::Queue(Box::new(QueueOp { operation, queue, call })))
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

/// # Safety
/// As for [`read`].
unsafe fn read_add(op: &ring_op_t, topic: String, mut args: Args<'_>) -> Result<Call, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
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
    // SAFETY: the caller passes readable views and arrays in `op`.
    let (options, dedupe) = unsafe { (WriteOptions::read(op, logs.len())?, read_dedupe(op)?) };
    let ending = match args.bytes(RING_ARG_REF) {
        Some(_) => Ending::NamedJob,
        None => Ending::Deduplicated { reports_cancelled: false },
    };
    let jobs = (0..).zip(logs).map(|(index, log)| {
        // SAFETY: the caller guarantees that the view is readable.
        let body = Bytes::copy_from_slice(unsafe { raw::bytes(log.value, "a job's payload")? });
        take_job(body, (options, &mut args, index))
    });
    let command = JobCommand::Add { jobs: jobs.collect::<Result<_, Fault>>()?, dedupe };
    let name = take_proc(topic.as_bytes(), &mut args, 0);
    args.check_taken("logs")?;
    let action = Action::Topic(TopicAction::Job { name, command });
    Ok(Call { topic, action, ending })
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

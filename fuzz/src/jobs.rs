//! Generates commands and queries for queues. Ids, keys and times come from small sets, so that
//! operations collide.

use std::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use ring_core::shard::topic::command::{Dedupe, Due};
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure, JobTarget, NewJob};
use ring_core::shard::topic::job::cron::{CronStep, Recurrence};
use ring_core::shard::topic::job::options::{KeySettings, QueueSettings, Rate};
use ring_core::shard::topic::job::query::{JobQuery, JobState};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::topics::{TIME, claim, count, name, number, optional, rarely};

/// Generates a command on a queue.
pub fn command(u: &mut Unstructured<'_>) -> Result<JobCommand<Bytes>> {
    Ok(match u.int_in_range(0..=18)? {
        0 | 1 => JobCommand::Configure {
            settings: Box::new(settings(u)?),
            paused: rarely(u, Unstructured::arbitrary)?,
            creates: u.ratio(3, 4)?,
        },
        2..=4 => {
            let (retry, later) = (JobFailure::Retry(optional(u, TIME)?), number(u, TIME)?);
            let failure =
                *u.choose(&[retry, JobFailure::Permanent, JobFailure::Postponed(later)])?;
            match u.arbitrary()? {
                true => attempt(u)?.fail(failure, Cause::new(name(u)?, name(u)?, name(u)?)),
                false => JobCommand::Finish { id: claim(u)?, failure, error: name(u)? },
            }
        }
        5 if u.arbitrary()? => JobCommand::defer(claim(u)?, number(u, TIME)?),
        5 => JobCommand::Retry(id(u)?),
        6 => JobCommand::Remove(id(u)?),
        7 => JobCommand::SetKey { key: name(u)?, settings: limits(u)?, paused: u.arbitrary()? },
        8 if u.arbitrary()? => JobCommand::ResetKey(name(u)?),
        8 => JobCommand::RemoveCron(name(u)?),
        9 => {
            let rule = Recurrence::Every(number(u, 2)?.saturating_mul(1000));
            let spec = from_fields(&(rule, rarely(u, name)?, priority(u)?, u.arbitrary::<bool>()?));
            JobCommand::SetCron { name: name(u)?, spec, body: name(u)? }
        }
        10 if u.ratio(1, 4)? => from_fields(&(REWIND_CRON, name(u)?, step(u)?)),
        10 => JobCommand::PlanCron { name: name(u)?, step: step(u)? },
        11 if u.ratio(1, 4)? => from_fields(&(FIRE_LATE, name(u)?, step(u)?, count(u)?)),
        11 => JobCommand::Fire { name: name(u)?, step: step(u)? },
        12 if u.arbitrary()? => attempt(u)?.complete(name(u)?),
        12 => attempt(u)?.report(rarely(u, name)?, rarely(u, name)?),
        13 => JobCommand::Cancel(target(u)?),
        14 if u.arbitrary()? => JobCommand::RetryRef(name(u)?),
        14 => JobCommand::RemoveRef(name(u)?),
        _ => {
            let dedupe = rarely(u, |u| Ok(Dedupe { key: name(u)?, window: number(u, TIME)? }))?;
            JobCommand::Add { jobs: jobs(u)?, dedupe }
        }
    })
}

/// Generates a query of a queue.
pub fn query(u: &mut Unstructured<'_>) -> Result<JobQuery> {
    use JobState::{Completed, Dead, Delayed, Retrying, Running, Waiting};
    Ok(match u.int_in_range(0..=10)? {
        0 => u.choose(&[JobQuery::Status, JobQuery::Measure, JobQuery::Remains])?.clone(),
        1 => u.choose(&[JobQuery::Queues, JobQuery::MeasureAll, JobQuery::next()])?.clone(),
        2 => JobQuery::Get(id(u)?),
        3 => JobQuery::Keys { from: name(u)?, limit: count(u)? },
        4 => JobQuery::Schedules { from: name(u)? },
        5 => JobQuery::Due { after: None, until_ms: number(u, 8)? },
        6 if u.arbitrary()? => JobQuery::Wait(target(u)?),
        6 => JobQuery::Inspect(target(u)?),
        7 => JobQuery::children(target(u)?, count(u)?),
        8 if u.arbitrary()? => JobQuery::Workers(vec![((name(u)?, name(u)?), count(u)?)]),
        8 => {
            let from = from_fields(&(number(u, 1)?, number(u, 3)?));
            JobQuery::list(u.arbitrary::<bool>()?.then_some(Delayed), None, from, count(u)?)
        }
        _ => {
            let states = [Delayed, Waiting, Running, Retrying, Dead, Completed];
            let (state, key) = (rarely(u, |u| u.choose(&states).copied())?, rarely(u, name)?);
            let from = from_fields(&(number(u, 1)?, number(u, 3)?));
            match optional(u, TIME)? {
                None => JobQuery::list(state, key, from, count(u)?),
                until => JobQuery::dead(from, until),
            }
        }
    })
}

/// Generates the jobs of one addition.
pub fn jobs(u: &mut Unstructured<'_>) -> Result<Vec<NewJob<Bytes>>> {
    let job = |u: &mut Unstructured<'_>| {
        let at = number(u, 8)?;
        let mut job = NewJob::default();
        (job.body, job.key, job.priority) = (name(u)?, rarely(u, name)?, priority(u)?);
        job.due = *u.choose(&[None, None, Some(Due::At(at)), Some(Due::After(at))])?;
        Ok(job)
    };
    let count = u.int_in_range(0..=4)?;
    let mut jobs = (0..count).map(|_| job(u)).collect::<Result<Vec<_>>>()?;
    if let Some(first) = jobs.first_mut() {
        first.reference = rarely(u, name)?;
        first.children = rarely(u, |u| u.choose(&[count - 1, count - 1, 0, u32::MAX]).copied())?;
    }
    Ok(jobs)
}

fn attempt(u: &mut Unstructured<'_>) -> Result<Attempt<Bytes>> {
    Ok(Attempt::new(claim(u)?, name(u)?, number(u, 8)?))
}

fn target(u: &mut Unstructured<'_>) -> Result<JobTarget<Bytes>> {
    Ok(if u.arbitrary()? { JobTarget::Id(id(u)?) } else { JobTarget::Ref(name(u)?) })
}

fn settings(u: &mut Unstructured<'_>) -> Result<QueueSettings> {
    let mut settings = QueueSettings::default();
    settings.attempts = rarely(u, |u| rarely(u, count))?;
    settings.backoff = rarely(u, |u| Ok((duration(u)?, duration(u)?)))?;
    settings.jitter = rarely(u, Unstructured::arbitrary)?;
    settings.stall_timeout = rarely(u, duration)?;
    settings.max_running = rarely(u, count)?;
    settings.rate = rarely(u, rate)?;
    settings.per_key = limits(u)?;
    settings.keep_dead = rarely(u, duration)?;
    settings.keep_completed = rarely(u, duration)?;
    Ok(settings)
}

fn limits(u: &mut Unstructured<'_>) -> Result<KeySettings> {
    Ok(from_fields(&(rarely(u, count)?, rarely(u, rate)?)))
}

fn rate(u: &mut Unstructured<'_>) -> Result<Option<Rate>> {
    let fields = (count(u)?, duration(u)?, count(u)?);
    Ok(u.ratio(3, 4)?.then(|| from_fields(&fields)))
}

fn step(u: &mut Unstructured<'_>) -> Result<CronStep> {
    let mut moment = || Ok((number(u, 8)?, rarely(u, Unstructured::arbitrary::<i32>)?));
    let (after, due) = (moment()?, moment()?);
    Ok(from_fields(&(number(u, 4)?, after, due)))
}

fn id(u: &mut Unstructured<'_>) -> Result<LogId> {
    Ok(LogId { ms: number(u, 8)?, seq: number(u, 8)? })
}

fn priority(u: &mut Unstructured<'_>) -> Result<i8> {
    u.choose(&[0, 0, 0, 0, 1, -5, 5, i8::MIN]).copied()
}

fn duration(u: &mut Unstructured<'_>) -> Result<Duration> {
    number(u, TIME).map(Duration::from_nanos)
}

/// Builds a struct from the encoding of its fields, as a peer can, although they are private.
fn from_fields<T: DeserializeOwned>(fields: &impl Serialize) -> T {
    let encoded = postcard::to_vec(fields).expect("encoding into memory succeeds");
    postcard::from_bytes(&encoded).expect("the fields are those of the struct")
}

/// The numbers of the variants of `JobCommand` that only core can construct.
const FIRE_LATE: u8 = 12;
const REWIND_CRON: u8 = 13;

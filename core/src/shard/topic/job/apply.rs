//! Applies the commands of queues, apart from those on single jobs, claims and schedules.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;

use super::ALL_SEQS;
use super::command::{JobCommand, NOT_KEPT, NewJob, default_proc};
use super::editor::Editor;
use super::options::{KeySettings, QueueSettings};
use super::query::JobDetails;
use super::read::Place;
use super::refs::Owner;
use super::reports::FailureDetails;
use super::rows::{Attributes, Override, Table};
use super::summary::Queue;
use super::view::{ChildCounts, Relations};
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::Outcome;
use crate::shard::topic::command::{
    Dedupe, Excess, OnMaxReclaims, ProcOp, Receipt, Retention, TopicError, TopicOutcome,
};
use crate::shard::topic::id::LogId;
use crate::shard::topic::ops::proc_lock;
use crate::shard::topic::options::{Backoff, GivenOptions};
use crate::shard::topic::proc_key::ProcKey;
use crate::shard::topic::{RECORDS_MAX, Topics};
use crate::store::StoreError;
use crate::time::nanos;

impl Topics {
    /// Checks that a proc is a queue, or can become one.
    pub(in crate::shard::topic) fn check_queue(
        &self,
        topic: &[u8],
        name: &[u8],
        creates: bool,
    ) -> Result<(), TopicError> {
        match self.procs.get(&ProcKey::new(topic, name)) {
            Some(proc) if proc.is_shared() => Ok(()),
            Some(_) => Err(TopicError::WrongKind),
            None if !creates => Err(TopicError::NoProc),
            None if self.procs.len() >= RECORDS_MAX || !self.has_room_for(topic) => {
                Err(TopicError::Full)
            }
            None if name == default_proc(topic)
                && self.procs_of(topic).any(|it| it.1.is_shared()) =>
            {
                Err(TopicError::HasWorkers)
            }
            None => Ok(()),
        }
    }
}

impl Applier<'_> {
    pub(in crate::shard) fn apply_job(
        &mut self,
        (topic, name): (&[u8], &[u8]),
        command: &JobCommand<&[u8]>,
    ) -> Result<Outcome, Stop> {
        if let JobCommand::Report { attempt, progress, result } = command {
            let outcome = self.report(&ProcKey::new(topic, name), attempt, *progress, *result)?;
            return Ok(Outcome::Topic(outcome));
        }
        // A prepared seek or destruction may have committed already.
        if self.has_writer(|| proc_lock(topic, name)) {
            return Ok(Outcome::Skipped);
        }
        self.load_head(topic)?;
        if let Some(target) = command.target() {
            let outcome = self.manage_job(&ProcKey::new(topic, name), target, command)?;
            return Ok(outcome.map_or(Outcome::Skipped, Outcome::Topic));
        }
        if let Err(error) = self.state.topics.check_queue(topic, name, command.creates()) {
            return Ok(Outcome::Topic(TopicOutcome::Refused(error)));
        }
        if let JobCommand::Defer { id, delay } = *command {
            return self.defer(topic, name, id, delay);
        }
        if let JobCommand::Add { jobs, .. } = command
            && jobs[0].reference.is_some()
            && !self.allows_refs(&ProcKey::new(topic, name))
        {
            return Ok(Outcome::Topic(TopicOutcome::Refused(NOT_KEPT)));
        }
        let proc_key = self.open_queue(topic, name)?;
        Ok(self.change_queue(proc_key, command)?.map_or(Outcome::Skipped, Outcome::Topic))
    }

    /// Returns `None` if the command must be repeated later.
    fn change_queue(
        &mut self,
        proc_key: ProcKey,
        command: &JobCommand<&[u8]>,
    ) -> Result<Option<TopicOutcome>, Stop> {
        let copy = Bytes::copy_from_slice;
        Ok(match command {
            JobCommand::Add { jobs, dedupe } => {
                self.add_once(&proc_key, jobs, dedupe.as_ref())?.map(TopicOutcome::Published)
            }
            JobCommand::Configure { settings, paused, .. } => {
                self.edit_queue(&proc_key, |editor| {
                    editor.configure(settings, *paused);
                    Ok(TopicOutcome::Done)
                })?
            }
            JobCommand::Finish { id, failure, error } => {
                self.edit_queue(&proc_key, |it| it.finish(*id, *failure, error, None))?.flatten()
            }
            JobCommand::Fail { attempt, failure, cause } => {
                let details = Some(FailureDetails { attempt, cause });
                self.edit_queue(&proc_key, |it| {
                    it.finish(attempt.id, *failure, cause.error, details)
                })?
                .flatten()
            }
            JobCommand::Complete { attempt, result } => {
                self.edit_queue(&proc_key, |editor| editor.complete(attempt, result))?.flatten()
            }
            JobCommand::Defer { .. }
            | JobCommand::Report { .. }
            | JobCommand::Retry(_)
            | JobCommand::RetryRef(_)
            | JobCommand::Remove(_)
            | JobCommand::RemoveRef(_)
            | JobCommand::Cancel(_) => unreachable!("`apply_job` has applied it"),
            JobCommand::SetKey { key, settings, paused } => {
                self.edit_queue(&proc_key, |editor| {
                    editor.change_override(&copy(key), |old| old.with(*settings, *paused))?;
                    Ok(TopicOutcome::Done)
                })?
            }
            JobCommand::ResetKey(key) => self.edit_queue(&proc_key, |editor| {
                Ok(TopicOutcome::Changed(
                    editor.change_override(&copy(key), |_| Override::default())?,
                ))
            })?,
            JobCommand::SetCron { name, spec, body } => {
                Some(self.set_cron((proc_key, copy(name)), spec, body)?)
            }
            JobCommand::RemoveCron(name) => Some(self.remove_cron(&(proc_key, copy(name)))?),
            JobCommand::PlanCron { name, step } => {
                Some(self.plan_cron((proc_key, copy(name)), *step))
            }
            JobCommand::Fire { name, step } => Some(self.fire((proc_key, copy(name)), *step, 0)?),
            JobCommand::FireLate { name, step, missed } => {
                Some(self.fire((proc_key, copy(name)), *step, *missed)?)
            }
            JobCommand::RewindCron { name, step } => {
                Some(self.rewind_cron((proc_key, copy(name)), *step))
            }
        })
    }

    /// Adds the jobs of a committed transaction.
    pub(in crate::shard::topic) fn add_jobs(
        &mut self,
        (topic, name): (&[u8], &[u8]),
        ms: u64,
        jobs: &[NewJob<&[u8]>],
    ) -> Result<(), Stop> {
        let proc_key = self.open_queue(topic, name)?;
        self.add(&proc_key, ms, jobs, None).map(drop)
    }

    /// Appends jobs, and indexes as many attribute rows as it writes, so that the queue never falls
    /// further behind. Other queues of the topic catch up in the background.
    pub(super) fn add(
        &mut self,
        proc_key: &ProcKey,
        ms: u64,
        jobs: &[NewJob<&[u8]>],
        schedule: Option<(Bytes, u64)>,
    ) -> Result<LogId, Stop> {
        let topic = proc_key.topic();
        let (bodies, headers): (Vec<&[u8]>, Vec<&[u8]>) =
            jobs.iter().map(|job| (job.body, job.headers)).unzip();
        let first = self.append(topic, ms, &bodies, &headers);
        // `ms` may come from another leader's clock. A delay of 0 is over by either clock.
        let is_delayed =
            |due_ms: &u64| !self.has(format::DUE_JOBS_WAIT) || *due_ms > ms.max(self.wall_ms);
        let mut attributed = Vec::new();
        let mut children = 0..0;
        for (seq, job) in (first.seq..).zip(jobs) {
            let details = JobDetails {
                key: job.key.map(Bytes::copy_from_slice),
                priority: job.priority,
                due_ms: job.due.map(|due| due.at(ms)).filter(is_delayed),
                schedule: schedule.clone(),
                last_error: None,
            };
            let relations = Relations {
                reference: job.reference.map(Bytes::copy_from_slice),
                parent: children.contains(&seq).then(|| children.start - 1),
                children: job.children.map(|pending| ChildCounts { pending, ..Default::default() }),
            };
            if job.children.is_some() {
                children = relations.child_seqs(seq);
            }
            let attributes = Attributes { details, relations };
            if attributes != Attributes::default() {
                attributed.push((seq, attributes));
            }
        }
        let Some(&(last, _)) = attributed.last() else { return Ok(first) };
        // Before the edits, which compare each proc with this end to see whether it is behind.
        let mut head = self.state.topics.head(topic);
        head.extras.jobs.attributed_end = last + 1;
        self.state.topics.set_head(topic, head);
        self.edit_queue(proc_key, |editor| {
            attributed.iter().for_each(|(seq, row)| editor.rows().put_attributes(*seq, row));
            if editor.queue.round.is_behind {
                return Ok(editor.index(attributed.len())?);
            }
            let next = editor.proc.next;
            let mut own = attributed.into_iter().filter(|(seq, _)| *seq >= next);
            Ok(own.try_for_each(|(seq, row)| editor.index_job(seq, row))?)
        })?;
        let others = self.state.topics.jobs.queues_of(topic);
        let others = others.filter(|(other, queue)| *other != proc_key && !queue.round.is_behind);
        for other in others.map(|(other, _)| other.clone()).collect::<Vec<ProcKey>>() {
            // An empty edit sets `is_behind`, or the queue would grant these jobs as plain ones.
            self.edit_queue(&other, |_| Ok(()))?;
        }
        Ok(first)
    }

    /// Returns a number that the topic has never used, for a space or a revision.
    pub(super) fn next_serial(&mut self, topic: &[u8]) -> u64 {
        let mut head = self.state.topics.head(topic);
        head.extras.jobs.serial += 1;
        self.state.topics.set_head(topic, head);
        head.extras.jobs.serial
    }

    /// Creates the proc unless it exists, and makes it a queue unless it is one. Returns its key.
    pub(super) fn open_queue(&mut self, topic: &[u8], name: &[u8]) -> Result<ProcKey, Stop> {
        let proc_key = ProcKey::new(topic, name);
        if self.state.topics.jobs.queue(&proc_key).is_some() {
            return Ok(proc_key);
        }
        let is_new = !self.state.topics.procs.contains_key(&proc_key);
        if is_new {
            let on_max_reclaims = Some(OnMaxReclaims::Continue);
            let options =
                GivenOptions { shared: Some(true), on_max_reclaims, ..Default::default() };
            self.change_proc(
                topic,
                name,
                &ProcOp::Configure { options: options.into(), creates: true },
            )?;
            let head = self.state.topics.head(topic);
            if head.kept().is_empty() && head.retention.is_none() {
                self.retain(topic, Some(RETENTION), true);
            }
        }
        // Always a new space: the rows of a destroyed queue may still await deletion.
        let queue = Queue::new(self.next_serial(topic), self.state.meta.stamp);
        let queue = Box::new(Queue { limits_attempts: is_new, ..queue });
        self.state.topics.jobs.put_queue(proc_key.clone(), queue);
        let start = self.take_destroyed_end(topic, name)?.filter(|_| is_new);
        self.edit_queue(&proc_key, |editor| {
            editor.proc.next = editor.proc.next.max(start.unwrap_or(0));
            Ok(())
        })?;
        Ok(proc_key)
    }

    /// Returns `None` while it is unknown whether the first job's ref is free.
    fn add_once(
        &mut self,
        proc_key: &ProcKey,
        jobs: &[NewJob<&[u8]>],
        dedupe: Option<&Dedupe<&[u8]>>,
    ) -> Result<Option<Receipt>, Stop> {
        let topic = proc_key.topic();
        if let Some(dedupe) = dedupe
            && let Some(receipt) = self.duplicate(topic, dedupe.key)?
        {
            return Ok(Some(receipt));
        }
        match jobs[0]
            .reference
            .map_or(Ok(Owner::None), |name| self.owner_in_topic(proc_key, name))?
        {
            Owner::None => {}
            Owner::Unknown => return Ok(None),
            Owner::Job(first) => {
                let is_duplicate = true;
                return Ok(Some(Receipt { first, count: 1, is_scheduled: false, is_duplicate }));
            }
        }
        let first = self.add(proc_key, self.wall_ms, jobs, None)?;
        let count = u32::try_from(jobs.len()).expect("at most `JOBS_MAX`");
        let count = count - jobs[0].children.unwrap_or(0);
        let receipt = Receipt { first, count, is_scheduled: false, is_duplicate: false };
        dedupe.into_iter().for_each(|dedupe| self.remember(topic, dedupe, receipt));
        Ok(Some(receipt))
    }
}

impl Editor<'_, '_> {
    /// Indexes up to `most` attribute rows.
    pub(super) fn index(&mut self, most: usize) -> Result<(), StoreError> {
        let end = self.applier.state.topics.head(self.topic).extras.jobs.attributed_end;
        let seqs = self.proc.next.min(end)..end;
        let found = self.rows().attributes_in(seqs, most)?;
        let is_complete = found.len() < most;
        found.into_iter().try_for_each(|(seq, row)| self.index_job(seq, row))?;
        if is_complete && self.proc.next < end {
            self.index_job(end - 1, Attributes::default())?; // Only a faulty snapshot lacks the row.
        }
        Ok(())
    }

    pub(super) fn locate(&mut self, seq: u64) -> Result<Option<Place>, StoreError> {
        self.write_rows();
        let held = self.applier.state.topics.deliveries.held(self.proc_key, seq);
        let (next, end) = (self.proc.next, self.applier.state.topics.head(self.topic).next);
        let first_ranged = self.queue.first_ranged();
        self.rows().locate(seq, next..end, held, first_ranged)
    }

    fn configure(&mut self, settings: &QueueSettings, paused: Option<bool>) {
        let QueueSettings { attempts, backoff, keep_dead, .. } = *settings;
        let attempts = attempts.unwrap_or(self.queue.attempts(self.proc));
        let ends_dead_letters = attempts.is_none() || keep_dead.is_some();
        let options = Box::new(GivenOptions {
            max_reclaims: attempts,
            reclaim_timeout: settings.stall_timeout.map(|timeout| Some(nanos(timeout))),
            on_max_reclaims: ends_dead_letters.then_some(OnMaxReclaims::Continue),
            max_pending: settings.max_running,
            backoff: backoff.map(|(min, max)| Backoff { min: nanos(min), max: nanos(max) }),
            ..GivenOptions::default()
        });
        let op = ProcOp::Configure { options, creates: false };
        let proc = mem::take(self.proc).change(&op, self.applier.clocks());
        *self.proc = proc.expect("the operation destroys no proc");
        settings.jitter.into_iter().for_each(|jitter| self.proc.set_jitter(jitter));

        let queue = &mut *self.queue;
        queue.limits_attempts = attempts.is_some();
        queue.is_paused = paused.unwrap_or(queue.is_paused);
        queue.keep_dead = keep_dead.map_or(queue.keep_dead, nanos);
        queue.keep_completed = settings.keep_completed.map_or(queue.keep_completed, nanos);
        queue.rate = settings.rate.unwrap_or(queue.rate);
        let per_key = settings.per_key.over(queue.per_key);
        // A raised limit can make keys ready that no other change would settle.
        if mem::replace(&mut queue.per_key, per_key) != per_key {
            queue.round.pass = Some(Bytes::new());
        }
        if !queue.keeps_ended(self.proc) {
            self.applier.state.topics.jobs.wake_waiters(self.proc_key, ALL_SEQS);
        }
        self.settle_rate();
    }

    /// Returns whether the override has changed.
    fn change_override(
        &mut self,
        name: &Bytes,
        change: impl FnOnce(Override) -> Override,
    ) -> Result<bool, StoreError> {
        let old: Override = self.rows().get(Table::Overrides, name)?.unwrap_or_default();
        let new = change(old);
        if new == old {
            return Ok(false);
        }
        let exists = |it: &Override| *it != Override::default();
        let has_rate = |it: &Override| it.settings.rate.flatten().is_some();
        let recount = |count: &mut u64, counts: fn(&Override) -> bool| {
            *count = (*count + u64::from(counts(&new))).saturating_sub(counts(&old).into());
        };
        recount(&mut self.queue.overrides, exists);
        recount(&mut self.queue.overridden_rates, has_rate);
        self.rows().put(Table::Overrides, name, Some(&new).filter(|new| exists(new)));
        let key = self.key(name)?;
        self.settle(name, key).map(|()| true)
    }
}

impl Override {
    fn with(self, KeySettings { concurrency, rate }: KeySettings, paused: Option<bool>) -> Self {
        let concurrency = concurrency.or(self.settings.concurrency);
        let settings = KeySettings { concurrency, rate: rate.or(self.settings.rate) };
        Self { settings, is_paused: paused.unwrap_or(self.is_paused) }
    }
}

/// The rule of a topic that a queue creates: finished records are removed within 1 s.
const RETENTION: Retention = Retention {
    excess: Excess { age: Some(0), bytes: None, count: None },
    interval: 1_000_000_000,
};

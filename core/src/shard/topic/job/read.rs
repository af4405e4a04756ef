//! Answers the queries about queues. A shared proc that is not yet a queue reads as a new one.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;

use super::destroy::has_left_topic;
use super::query::{
    DueSchedule, JobAnswer, JobCounts, JobDetails, JobQuery, JobRecord, JobState, QueueStatus,
    ScheduleStatus, Usage,
};
use super::rows::{Job, Key, Record, Rows, Table, number};
use super::summary::Queue;
use crate::caps::Cap;
use crate::extensions::Extensions;
use crate::shard::pending::Pending;
use crate::shard::state::State;
use crate::shard::topic::blocks::Blocks;
use crate::shard::topic::command::TopicError;
use crate::shard::topic::deliveries::Held;
use crate::shard::topic::id::{LogId, is_proc, is_topic};
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::shard::topic::query::{LISTED_MAX, OpenClaim, Timeouts, TopicAnswer};
use crate::shard::topic::{Head, is_default};
use crate::store::{StoreError, View};

/// One queue, for a query.
pub(super) struct Reader<'a> {
    pub(super) state: &'a State,
    pub(super) proc_key: &'a ProcKey,
    pub(super) proc: &'a Proc,
    pub(super) queue: &'a Queue,
    pub(super) head: Head,
    pub(super) rows: Rows<'a>,
}

/// Where a job is.
pub(super) enum Place {
    Row(Box<Job>),
    /// A plain job in a claim or a retry of the proc.
    Held(Held),
    Range(Range<u64>),
    /// At or above the proc's `next`.
    Log,
}

/// Answers a query with about `bytes_max` bytes. The group must have no pending writes.
pub(in crate::shard::topic) fn answer(
    state: &State,
    view: &dyn View,
    (topic, name): (&[u8], &[u8]),
    query: &JobQuery,
    bytes_max: usize,
) -> Result<TopicAnswer, StoreError> {
    let proc_key = (is_topic(topic) && is_proc(name)).then(|| ProcKey::new(topic, name));
    let (topics, pending, new) = (&state.topics, &mut Pending::default(), Queue::new(0, 0));
    let answer = match (
        query,
        proc_key.as_ref().and_then(|proc_key| topics.procs.get_key_value(proc_key)),
    ) {
        _ if query.is_retired() => return Ok(TopicAnswer::Refused(TopicError::WrongKind)),
        (JobQuery::MeasureAll, _) => {
            let (queues, has_more) = queues(state, view, proc_key)?;
            JobAnswer::Measured { queues, has_more }
        }
        (JobQuery::Remains, None)
            if proc_key
                .as_ref()
                .map_or(Ok(false), |proc_key| has_left_topic(state, view, proc_key))? =>
        {
            JobAnswer::LeftTopic
        }
        (JobQuery::Due { after, until_ms }, _) => due(state, after.as_deref(), *until_ms),
        (_, None) => return Ok(TopicAnswer::Refused(TopicError::NoProc)),
        (_, Some((_, proc))) if !proc.is_shared() => {
            return Ok(TopicAnswer::Refused(TopicError::WrongKind));
        }
        (_, Some((proc_key, proc))) => {
            let queue = topics.jobs.queue(proc_key).unwrap_or(&new);
            let mut reader = Reader::new(state, (view, pending), (proc_key, proc, queue));
            if let Some(target) = query.target() {
                return reader.inspect(target, query, bytes_max);
            }
            reader.answer(query, bytes_max)?
        }
    };
    Ok(TopicAnswer::Job(Box::new(answer)))
}

/// Completes a queue's response to `TopicQuery::Granted`.
pub(in crate::shard::topic) fn granted(
    state: &State,
    view: &dyn View,
    (proc_key, proc, queue): (&ProcKey, &Proc, &Queue),
    (claims, next): (Vec<(OpenClaim, Timeouts)>, u64),
) -> Result<TopicAnswer, StoreError> {
    let pending = &mut Pending::default();
    let mut reader = Reader::new(state, (view, pending), (proc_key, proc, queue));
    let mut relations = Vec::new();
    let mut delivered = Vec::new();
    let mut has_last_attempt = false;
    let claims = claims.into_iter().map(|(claim, mut timeouts)| {
        let open = state.topics.deliveries.claim(&(proc_key.clone(), claim.number));
        let row = open.filter(|open| open.trailer.has_row).map(|open| open.first.to_be_bytes());
        let job = row.map(|seq| reader.rows.existing::<Job>(Table::Jobs, &seq)).transpose()?;
        if let Some(its) =
            job.as_ref().map(|job| &job.extras.relations).filter(|it| !is_default(*it))
        {
            relations.push((claim.number, reader.current_relations(its.clone())?));
        }
        if job.as_ref().is_some_and(|job| job.extras.standing.was_delivered) {
            delivered.push(claim.number);
        }
        let is_last = queue.attempts(proc).is_some_and(|most| claim.attempts >= most - 1);
        has_last_attempt |= is_last;
        timeouts.runs_alone |= is_last && timeouts.count > 0;
        Ok((claim, timeouts, job.map(|job| Box::new(job.details))))
    });
    let claims = claims.collect::<Result<_, StoreError>>()?;
    let has_rate = queue.has_rate() || has_last_attempt;
    Ok(TopicAnswer::Job(Box::new(match relations.is_empty() {
        _ if !delivered.is_empty() => {
            let extensions = Extensions::default();
            JobAnswer::GrantedMarked { claims, next, has_rate, relations, delivered, extensions }
        }
        true => JobAnswer::Granted { claims, next, has_rate },
        false => JobAnswer::GrantedRelated { claims, next, has_rate, relations },
    })))
}

/// Reads the record of a job that retention has passed.
pub(in crate::shard::topic) fn read_copy(
    Blocks { prefix, topic, view, pending }: &mut Blocks<'_>,
    queue: &Queue,
    seq: u64,
) -> Result<Record, StoreError> {
    let blocks = Blocks { prefix, topic, view: *view, pending };
    Rows { blocks, space: queue.space }.existing(Table::Copies, &seq.to_be_bytes())
}

/// Reads one page of queues, and returns whether more follow.
fn queues(
    state: &State,
    view: &dyn View,
    after: Option<ProcKey>,
) -> Result<(Vec<(QueueStatus, Usage)>, bool), StoreError> {
    let from = after.map_or(Bound::Unbounded, Bound::Excluded);
    let all = state.topics.jobs.queues.range((from, Bound::Unbounded));
    let mut all = all.filter_map(|(proc_key, queue)| {
        Some((proc_key, state.topics.procs.get(proc_key)?, &**queue))
    });
    let page = all.by_ref().take(state.caps.get(Cap::ListedTopics, LISTED_MAX));
    let status = |queue| Reader::new(state, (view, &mut Pending::default()), queue).measure();
    let queues = page.map(status).collect::<Result<_, _>>()?;
    Ok((queues, all.next().is_some()))
}

fn due(state: &State, after: Option<&DueSchedule>, until_ms: u64) -> JobAnswer {
    let jobs = &state.topics.jobs;
    let from = after.filter(|it| is_topic(&it.topic)).map_or(Bound::Unbounded, |it| {
        let key = (ProcKey::new(&it.topic, &it.proc), it.name.clone());
        Bound::Excluded((it.timing.due_ms(), key))
    });
    let mut all = jobs.crons_due.range((from, Bound::Unbounded)).peekable();
    let mut schedules = Vec::new();
    while schedules.len() < state.caps.get(Cap::ListedTopics, LISTED_MAX)
        && let Some((_, key)) = all.next_if(|(ms, _)| *ms <= until_ms)
    {
        let (topic, proc) = key.0.to_names();
        let timing = jobs.crons[key].timing.clone();
        schedules.push(DueSchedule { topic, proc, name: key.1.clone(), timing });
    }
    JobAnswer::Due { schedules, next_ms: all.next().map(|(ms, _)| *ms) }
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        state: &'a State,
        (view, pending): (&'a dyn View, &'a mut Pending),
        (proc_key, proc, queue): (&'a ProcKey, &'a Proc, &'a Queue),
    ) -> Self {
        let topic = proc_key.topic();
        let blocks = Blocks { prefix: &state.prefix, topic, view, pending };
        let (head, rows) = (state.topics.head(topic), Rows { blocks, space: queue.space });
        Self { state, proc_key, proc, queue, head, rows }
    }

    /// Reads a job with its record.
    pub(super) fn job(&mut self, seq: u64) -> Result<Option<JobRecord>, StoreError> {
        let log = self.proc.next..self.head.next;
        let held = self.state.topics.deliveries.held(self.proc_key, seq);
        let Some(place) = self.rows.locate(seq, log, held, self.queue.first_ranged())? else {
            return Ok(None);
        };
        let mut state = place.state();
        let (attempts, details) = match place {
            Place::Row(job) => (job.attempts, job.details),
            Place::Held(held) => (held.attempts, JobDetails::default()),
            Place::Log if seq < self.head.extras.jobs.attributed_end => {
                let job = Job::of_attributes(self.rows.attributes(seq)?.unwrap_or_default());
                state = job.state;
                (0, job.details)
            }
            Place::Log | Place::Range(_) => (0, JobDetails::default()),
        };
        let (log, headers) = self.rows.record(seq, self.head.first)?;
        Ok(Some(JobRecord { id: log.id, state, attempts, details, headers, payload: log.body }))
    }

    pub(super) fn now(&self) -> u64 {
        self.queue.time(self.state.meta.stamp)
    }

    fn with_views(&mut self, answer: JobAnswer) -> Result<JobAnswer, StoreError> {
        let JobAnswer::Jobs { jobs, next, now } = answer else { return Ok(answer) };
        let views = jobs.into_iter().map(|job| self.view(job, false));
        Ok(JobAnswer::Views { jobs: views.collect::<Result<_, _>>()?, next, now })
    }

    fn answer(&mut self, query: &JobQuery, bytes_max: usize) -> Result<JobAnswer, StoreError> {
        Ok(match query {
            JobQuery::Status | JobQuery::Queues | JobQuery::Get(_) | JobQuery::Jobs { .. } => {
                unreachable!("the function `answer` refuses it")
            }
            JobQuery::Keys { from, limit } => self.list_keys(from, *limit)?,
            JobQuery::Schedules { from } => self.schedules(from, bytes_max)?,
            JobQuery::Dead { from, until } => {
                let dead = (Some(JobState::Dead), None);
                let mut answer = self.list_jobs(dead, (*from, *until), (u32::MAX, bytes_max))?;
                if let JobAnswer::Jobs { jobs, .. } = &mut answer {
                    jobs.iter_mut().for_each(|job| job.payload = Bytes::new());
                }
                answer
            }
            JobQuery::List { state, key, from, limit } => {
                let answer =
                    self.list_jobs((*state, key.as_ref()), (*from, None), (*limit, bytes_max))?;
                self.with_views(answer)?
            }
            JobQuery::Newest { state, key, from, limit, .. } => {
                let answer =
                    self.list_newest((*state, key.as_ref()), *from, (*limit, bytes_max))?;
                self.with_views(answer)?
            }
            JobQuery::Inspect(_) | JobQuery::Wait(_) | JobQuery::Children { .. } => {
                unreachable!("`inspect` answers it")
            }
            // Nodes answer these themselves.
            JobQuery::WorkerStarted | JobQuery::WorkerStopped | JobQuery::Workers(_) => {
                JobAnswer::Noted
            }
            JobQuery::Next { .. } => JobAnswer::Next {
                priority: self.next_priority(),
                extensions: Extensions::default(),
            },
            JobQuery::Measure | JobQuery::MeasureAll => {
                JobAnswer::Measured { queues: Vec::from([self.measure()?]), has_more: false }
            }
            JobQuery::Remains | JobQuery::Due { .. } => {
                JobAnswer::Queues { queues: Vec::from([self.status()?]), has_more: false }
            }
        })
    }

    fn next_priority(&self) -> Option<i8> {
        let State { topics, meta, .. } = self.state;
        let source = topics.next_source((self.proc_key, self.queue), self.proc, meta.stamp);
        source.filter(|_| !self.proc.is_disabled).map(|source| source.priority())
    }

    fn status(&mut self) -> Result<QueueStatus, StoreError> {
        let queue = self.queue;
        let load = self.state.topics.deliveries.load(self.proc_key);
        let plain =
            self.head.next.saturating_sub(self.proc.next) + queue.round.ranged + load.retrying;
        let rows = queue.round.rows;
        let (name, proc) = self.proc_key.to_names();
        let mut schedules = 0;
        let crons = self.state.topics.jobs.crons_of(self.proc_key, Bytes::new());
        let occurrences = crons.map(|(_, cron)| cron.timing.due.unwrap_or(cron.timing.after).ms);
        let next_occurrence_ms = occurrences.inspect(|_| schedules += 1).min();
        Ok(QueueStatus {
            name,
            proc,
            options: queue.options(self.proc),
            is_paused: queue.is_paused,
            counts: JobCounts { waiting: rows.waiting + plain, running: load.pending, ..rows },
            totals: queue.totals,
            schedules,
            next_occurrence_ms,
            bytes: None,
            oldest_job: None,
            cancelled: 0,
            workers: None,
            waiting_since_ms: if queue.is_paused { None } else { self.waiting_since_ms()? },
        })
    }

    fn measure(&mut self) -> Result<(QueueStatus, Usage), StoreError> {
        let in_log = self.head.bytes - self.head.removed_bytes;
        let bytes = in_log.saturating_add(self.queue.round.extras.copy_bytes);
        let cancelled = self.queue.round.extras.cancelled;
        let usage = Usage { bytes, oldest_job: self.oldest_job()?, cancelled, workers: None };
        Ok((self.status()?, usage))
    }

    /// Finds the oldest active job, with a bounded number of reads.
    fn oldest_job(&mut self) -> Result<Option<LogId>, StoreError> {
        let round = &self.queue.round;
        let mut copied = None;
        if round.extras.active_copies > 0 {
            self.rows.page(Table::ActiveCopies, (&[], SEARCHED_MAX), |seq, ms| {
                copied = Some(LogId { ms, seq: number(seq) });
                false
            })?;
        }
        if copied.is_some() {
            return Ok(copied);
        }
        let mut row = None;
        if round.rows.waiting + round.rows.retrying > 0 {
            let from = self.head.first.max(round.floor).to_be_bytes();
            self.rows.page(Table::Jobs, (&from, SEARCHED_MAX), |seq, job: Job| {
                row = job.state.is_active().then(|| number(seq));
                row.is_none()
            })?;
        }
        let held = self.state.topics.deliveries.held_from(self.proc_key, self.head.first).next();
        let all = [row, held.map(|it| it.first), self.queue.first_ranged(), Some(self.proc.next)];
        let oldest = all.into_iter().flatten().min().filter(|seq| self.head.kept().contains(seq));
        oldest.map(|seq| Ok(self.rows.blocks.mark(seq)?.id)).transpose()
    }

    fn waiting_since_ms(&mut self) -> Result<Option<u64>, StoreError> {
        let (round, mut all) = (&self.queue.round, Vec::new());
        let seats = &round.extras.seats;
        let turns = seats.keys.firsts().map(|(_, key)| &key.row);
        for name in round.ready.firsts().map(|(_, name)| name).chain(turns) {
            let key: Key = self.rows.existing(Table::Keys, name)?;
            all.extend(key.ready.map(|ready| ready.since_ms));
        }
        let lined = round.keyless.firsts().map(|(_, seq)| *seq);
        let postponed = seats.postponed.firsts().map(|(_, seq)| *seq);
        let sorted = seats.returned.firsts().chain(seats.by_age.firsts());
        for seq in lined.chain(postponed).chain(sorted.map(|(_, job)| job.row.seq)) {
            all.push(self.rows.existing::<Job>(Table::Jobs, &seq.to_be_bytes())?.since_ms);
        }
        let retry = self.state.topics.deliveries.due_retry(self.proc_key, self.state.meta.stamp);
        let next =
            Some(self.proc.next).filter(|next| *next >= self.head.extras.jobs.attributed_end);
        let plain = [retry, self.queue.first_ranged(), next].into_iter().flatten().min();
        if let Some(seq) = plain.filter(|seq| self.head.kept().contains(seq)) {
            all.push(self.rows.blocks.mark(seq)?.id.ms);
        }
        Ok(all.into_iter().min())
    }

    fn schedules(&mut self, from: &Bytes, bytes_max: usize) -> Result<JobAnswer, StoreError> {
        let (mut schedules, mut bytes) = (Vec::new(), 0);
        for ((_, name), cron) in self.state.topics.jobs.crons_of(self.proc_key, from.clone()) {
            if schedules.len() >= self.state.caps.get(Cap::ListedTopics, LISTED_MAX)
                || bytes > bytes_max
            {
                return Ok(JobAnswer::Schedules { schedules, next: Some(name.clone()) });
            }
            let payload: Bytes = self.rows.existing(Table::Templates, name)?;
            bytes += payload.len();
            schedules.push(ScheduleStatus {
                name: name.clone(),
                spec: cron.spec(),
                payload,
                next_ms: cron.timing.due.map(|due| due.ms),
                last_job: cron.last_job,
                added: cron.added,
                skipped: cron.skipped,
            });
        }
        Ok(JobAnswer::Schedules { schedules, next: None })
    }
}

impl Rows<'_> {
    /// Finds a job. `log` is the records that the proc has not reached, and `held` the claim or
    /// retry that contains the job.
    pub(super) fn locate(
        &mut self,
        seq: u64,
        log: Range<u64>,
        held: Option<Held>,
        first_ranged: Option<u64>,
    ) -> Result<Option<Place>, StoreError> {
        if seq >= log.start {
            return Ok((seq < log.end).then_some(Place::Log));
        }
        let row = self.get(Table::Jobs, &seq.to_be_bytes())?.map(Place::Row);
        let place = row.or(held.map(Place::Held));
        if place.is_some() || first_ranged.is_none_or(|first| seq < first) {
            return Ok(place);
        }
        Ok(self.range_from(seq)?.filter(|range| range.contains(&seq)).map(Place::Range))
    }
}

impl Place {
    pub(super) fn state(&self) -> JobState {
        match self {
            Self::Row(job) => job.state,
            Self::Held(held) if held.is_claimed() => JobState::Running,
            Self::Held(_) | Self::Range(_) | Self::Log => JobState::Waiting,
        }
    }
}

/// The most rows that a status searches for the oldest job.
const SEARCHED_MAX: usize = 1000;

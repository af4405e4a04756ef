//! The random steps of a trial, and its end without faults.

use std::time::Duration;

use bytes::Bytes;
use ring_core::caps::{Cap, Caps};
use ring_core::format;
use ring_core::ids::{GroupId, SessionId, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::topic::command::{
    Due, Ending, Excess, OnMaxReclaims, ProcOp, ProcStep, Retention, TopicCommand, TopicOp,
};
use ring_core::shard::topic::id::{ClaimId, LogId, Offset};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure, NewJob};
use ring_core::shard::topic::job::cron::{CronSpec, Recurrence};
use ring_core::shard::topic::job::options::{KeySettings, QueueSettings, Rate};
use ring_core::shard::topic::job::query::JobState;
use ring_core::shard::topic::options::GivenOptions;
use ring_core::shard::transaction::command::{Op, TransactionCommand, TxnId};
use ring_core::shard::{Allowance, PAYLOAD_VERSION};

use super::oracle::REVISED;
use super::schedules::{CALENDARS, DAY_MS};
use super::{Checked, PROCS, SECOND, TOPIC, Trial, bytes, on_proc};
use crate::coverage::Reached;

mod tracking;

struct Workload {
    trial: Trial,
    rng: Rng,
    /// The steps with their frequencies. A seed leaves some out, so that others reach depth.
    steps: Vec<(Step, u64)>,
    /// Of 8, how many jobs have a key, a priority and a delay, and how many commands go to the
    /// second queue.
    shares: [u64; 4],
    /// The leader's calendar, and the error of its clock.
    member: usize,
    skew_ms: u64,
    /// Recent claims, and commands of schedules, which may be repeated late.
    claims: Vec<(&'static str, ClaimId)>,
    schedule_steps: Vec<(String, JobCommand<Bytes>)>,
    last_number: u64,
}

type Step = fn(&mut Workload, &'static str) -> Checked;

/// Each step, its weight, and whether every trial has it.
const STEPS: [(Step, u64, bool); 18] = [
    (Workload::add, 20, true),
    (Workload::take, 24, true),
    (Workload::end_claim, 36, true),
    (Workload::pass_time, 14, true),
    (Workload::resolve, 8, true),
    (Workload::replicate, 4, true),
    (Workload::retry_or_remove, 8, false),
    (Workload::configure, 4, false),
    (Workload::configure_key, 4, false),
    (Workload::seek_or_destroy, 2, false),
    (Workload::schedule, 14, false),
    (Workload::change_leader, 3, false),
    (Workload::restore, 1, false),
    (Workload::act_as_old_client, 3, false),
    (Workload::lower_limit_of_ready_keys, 1, false),
    (Workload::fail_again_after_retry, 1, false),
    (Workload::reschedule_after_failover, 1, false),
    (Workload::change_allowance, 3, false),
];

pub(super) fn run(seed: u64) -> Checked<Reached> {
    let mut rng = Rng::new(seed);
    let lowered = [
        Cap::ScheduledRecords,
        Cap::ScheduledBytes,
        Cap::ScheduledTopics,
        Cap::ListedTopics,
        Cap::BlockBytes,
        Cap::GarbageKeys,
    ];
    let values = lowered.map(|_| rng.chance(2, 3).then(|| 1 + small(rng.below(6))));
    let value_of = |cap| lowered.iter().position(|it| *it == cap).and_then(|at| values[at]);
    let fixed = [(Cap::Sessions, 2), (Cap::QueueFailures, 2 + small(seed % 20))];
    let fixed_of = |cap| fixed.iter().find(|it| it.0 == cap).map(|it| it.1);
    let caps = Caps::lowered_for_simulation(|cap| value_of(cap).or(fixed_of(cap)));
    let mut workload = Workload {
        trial: Trial::new(seed, &caps),
        steps: choose(&STEPS, &mut rng),
        shares: [rng.below(9), rng.below(5), rng.below(4), rng.below(2) * 3],
        rng,
        member: 0,
        skew_ms: 0,
        claims: Vec::new(),
        schedule_steps: Vec::new(),
        last_number: 0,
    };
    workload.upgrade()?;
    workload.configure(PROCS[0])?;
    // For half of their steps, one trial in four keeps version 7, and one in eight that of 0.8.0.
    let upgrade_at = if seed % 4 == 3 || seed % 8 == 6 { STEPS_PER_TRIAL / 2 } else { 0 };
    if seed % 8 == 6 {
        workload.trial.shard.version = format::PREVIOUS;
    }
    // A third of the trials track single jobs from the start, and a third in a second half.
    let tracks_at = [u32::MAX, 0, STEPS_PER_TRIAL][len_usize(seed % 3)];
    let count = if tracks_at == STEPS_PER_TRIAL { 2 * tracks_at } else { STEPS_PER_TRIAL };
    for number in 0..count {
        if number == upgrade_at {
            workload.trial.shard.version = PAYLOAD_VERSION;
        }
        if number == tracks_at {
            workload.steps.extend(choose(&tracking::STEPS, &mut workload.rng));
            workload.keep_ended(PROCS[0])?;
        }
        workload.step().map_err(|problem| format!("{problem} (step {number})"))?;
    }
    workload.trial.shard.allowance = None;
    workload.finish()?;
    Ok(workload.trial.oracle.reached)
}

fn choose(steps: &[(Step, u64, bool)], rng: &mut Rng) -> Vec<(Step, u64)> {
    steps.iter().filter(|step| step.2 || rng.chance(2, 3)).map(|step| (step.0, step.1)).collect()
}

impl Workload {
    fn upgrade(&mut self) -> Checked {
        let command = JobCommand::Add { jobs: self.jobs(), dedupe: None };
        let shard = &mut self.trial.shard;
        shard.version = 6;
        let outcome =
            shard.apply(Some(&Command::Job { topic: TOPIC, name: bytes(PROCS[0]), command }))?;
        ensure!(outcome == Some(Outcome::Malformed), "OUTCOME: version 6 applied {outcome:?}");
        shard.version = REVISED - 1;
        self.trial.tick()
    }

    fn step(&mut self) -> Checked {
        let mut left = self.rng.below(self.steps.iter().map(|(_, weight)| weight).sum());
        let at = self
            .steps
            .iter()
            .position(|(_, weight)| left.checked_sub(*weight).map(|rest| left = rest).is_none());
        let proc = PROCS[usize::from(self.rng.chance(self.shares[3], 8))];
        let pause = Duration::from_millis(self.pick(&[0, 0, 1, 30]));
        self.trial.shard.pass(pause);
        self.steps[at.unwrap_or(0)].0(self, proc)
    }

    fn add(&mut self, proc: &'static str) -> Checked {
        let jobs = self.jobs();
        if self.rng.chance(4, 5) {
            return self.trial.job(proc, JobCommand::Add { jobs, dedupe: None }).map(drop);
        }
        self.transact(vec![Op::Topic {
            topic: TOPIC,
            op: TopicOp::Add { ms: None, name: bytes(proc), jobs },
        }])
    }

    fn take(&mut self, proc: &'static str) -> Checked {
        let (claims, count) = (self.pick(&[1, 1, 2, 5]), self.pick(&[1, 1, 1, 3]));
        self.claims
            .extend(self.trial.take(proc, claims, count)?.into_iter().map(|(id, _)| (proc, id)));
        Ok(())
    }

    /// Mostly an open claim, with its proc.
    fn any_claim(&mut self) -> Option<(&'static str, ClaimId)> {
        let queues = PROCS.iter().filter_map(|it| Some((*it, self.trial.oracle.queues.get(*it)?)));
        let mut claims: Vec<_> =
            queues.flat_map(|(proc, it)| it.claims.keys().map(move |id| (proc, *id))).collect();
        if self.rng.chance(1, 10) {
            claims.clone_from(&self.claims);
        }
        (!claims.is_empty()).then(|| self.pick(&claims))
    }

    fn end_claim(&mut self, proc: &'static str) -> Checked {
        let Some((proc, id)) = self.any_claim() else { return self.take(proc) };
        let delay = self.pick(&[0, 1, 3, 200]) * SECOND;
        let has_row = self.trial.oracle.queues.get(proc).is_some_and(|queue| queue.has_row(id));
        let failure = match self.rng.below(12) {
            0..=4 => {
                return self.transact(vec![on_proc(proc, ProcOp::End { id, ending: Ending::Ack })]);
            }
            5 => return self.return_claims(proc, id),
            6 | 7 => JobFailure::Retry(None),
            8 => JobFailure::Retry(Some(delay)),
            9 => JobFailure::Permanent,
            10 if has_row && self.trial.shard.version >= REVISED => {
                return self.trial.job(proc, JobCommand::defer(id, delay)).map(drop);
            }
            _ => JobFailure::Postponed(delay),
        };
        let error = self.unique();
        self.trial.job(proc, JobCommand::Finish { id, failure, error }).map(drop)
    }

    /// Returns a claim, and sometimes further ones in any order.
    fn return_claims(&mut self, proc: &'static str, id: ClaimId) -> Checked {
        let more = self.pick(&[0, 0, 2, 8]);
        let mut next = Some((proc, id));
        for _ in 0..=more {
            let Some((proc, id)) = next else { break };
            if self.trial.shard.version >= REVISED && self.rng.chance(1, 2) {
                self.trial.job(proc, JobCommand::defer(id, 0))?;
            } else {
                self.trial.end(proc, id, Ending::Return)?;
            }
            next = self.any_claim();
        }
        Ok(())
    }

    fn pass_time(&mut self, _: &'static str) -> Checked {
        let time =
            Duration::from_millis(self.pick(&[100, 300, 300, 1000, 1000, 2500, 7000, 65_000]));
        let due = self.trial.shard.next_due().filter(|_| self.rng.chance(1, 3));
        self.trial.shard.pass(due.unwrap_or(time).min(time));
        if self.rng.chance(1, 2) { self.trial.tick() } else { Ok(()) }
    }

    fn change_allowance(&mut self, _: &'static str) -> Checked {
        let allowance = Allowance::new(self.pick(&[0, 300, 600, 5000]), self.rng.chance(1, 2));
        self.trial.shard.allowance = self.rng.chance(1, 2).then_some(allowance);
        Ok(())
    }

    fn resolve(&mut self, _: &'static str) -> Checked {
        let Some(&txn) = self.trial.oracle.prepared.keys().next() else { return Ok(()) };
        let step = TransactionCommand::Resolve { txn, commits: self.rng.chance(3, 4) };
        self.trial.run(&Command::Transaction(step)).map(drop)
    }

    fn replicate(&mut self, _: &'static str) -> Checked {
        if self.rng.chance(3, 4) {
            self.trial.shard.catch_up()
        } else {
            self.trial.shard.send_snapshot()
        }
    }

    fn retry_or_remove(&mut self, proc: &'static str) -> Checked {
        let oracle = &self.trial.oracle;
        let jobs = oracle.queues.get(proc).into_iter().flat_map(|queue| queue.jobs.values());
        let any = oracle.log.first().into_iter().chain(oracle.log.last());
        let ids: Vec<LogId> = jobs
            .map(|job| &job.record)
            .chain(any)
            .map(|record| record.id)
            .chain(oracle.prepared_jobs())
            .collect();
        let mut id = if ids.is_empty() { LogId::default() } else { self.pick(&ids) };
        id.ms += u64::from(self.rng.chance(1, 10));
        let command =
            if self.rng.chance(3, 5) { JobCommand::Retry(id) } else { JobCommand::Remove(id) };
        self.trial.job(proc, command).map(drop)
    }

    fn configure(&mut self, proc: &'static str) -> Checked {
        let (mut settings, seconds) = (QueueSettings::new(), Duration::from_secs);
        settings.attempts = self.maybe(&[Some(1), Some(2), Some(3), None]);
        settings.backoff =
            self.maybe(&[(0, 0), (1, 1), (1, 100)]).map(|it| (seconds(it.0), seconds(it.1)));
        settings.jitter = self.maybe(&[0, 500]);
        settings.stall_timeout = self.maybe(&[1, 10, 300]).map(seconds);
        settings.max_running = self.maybe(&[3, 100, 100]);
        settings.rate = self.rate(5);
        settings.per_key = self.key_settings();
        settings.keep_dead = self.maybe(&[0, 5, 500]).map(seconds);
        settings.keep_completed = self.maybe(&[0, 0, 5, 500]).map(seconds);
        let paused = self.maybe(&[true, false, false, false, false, false]);
        let command = JobCommand::Configure { settings: settings.into(), paused, creates: true };
        self.trial.job(proc, command).map(drop)
    }

    fn configure_key(&mut self, proc: &'static str) -> Checked {
        let (key, settings, paused) = (self.key(), self.key_settings(), self.maybe(&[true, false]));
        let is_reset = self.rng.chance(1, 3);
        let command = if is_reset {
            JobCommand::ResetKey(key)
        } else {
            JobCommand::SetKey { key, settings, paused }
        };
        self.trial.job(proc, command).map(drop)
    }

    fn seek_or_destroy(&mut self, proc: &'static str) -> Checked {
        let op = match self.rng.below(5) {
            0 | 1 => ProcOp::Seek(Offset::All),
            2 => return self.trial.change(proc, ProcOp::Seek(Offset::Live)).map(drop),
            _ => ProcOp::Destroy,
        };
        self.transact(vec![on_proc(proc, op)])?;
        if self.rng.chance(1, 2) { self.write(TopicCommand::Delete) } else { Ok(()) }
    }

    fn schedule(&mut self, proc: &'static str) -> Checked {
        let name = bytes(self.pick(&["x", "y"]));
        let (proc, command) = match self.rng.below(16) {
            0..=3 => {
                let cron = |second: &str| Recurrence::Cron {
                    expression: second.into(),
                    time_zone: String::new(),
                };
                let rules = [cron("5"), cron("5"), cron("12"), Recurrence::Every(2000)];
                let mut spec = CronSpec::new(self.pick(&rules));
                (spec.key, spec.overlap) =
                    (self.rng.chance(1, 2).then(|| self.key()), self.rng.chance(1, 2));
                (proc.into(), JobCommand::SetCron { name, spec: spec.into(), body: self.unique() })
            }
            4 => (proc.into(), JobCommand::RemoveCron(name)),
            5..=7 if !self.schedule_steps.is_empty() => self.pick(&self.schedule_steps.clone()),
            turn => {
                for (proc, command) in self.trial.schedule_steps(CALENDARS[self.member], turn > 12)
                {
                    self.schedule_steps.push((proc.clone(), command.clone()));
                    if self.rng.chance(5, 6) {
                        self.trial.job(&proc, command)?;
                    }
                }
                return Ok(());
            }
        };
        self.trial.job(&proc, command).map(drop)
    }

    fn change_leader(&mut self, _: &'static str) -> Checked {
        self.trial.shard.fail_over(self.rng.chance(1, 2))?;
        let skew_ms = self.pick(&[0, 0, 1500, 4000]);
        self.trial.shard.wall_ms = self.trial.shard.wall_ms + skew_ms - self.skew_ms;
        (self.member, self.skew_ms) = (1 - self.member, skew_ms);
        self.trial.tick()?;
        if self.rng.chance(1, 8) {
            self.trial.shard.wall_ms += YEAR_MS;
            self.trial.run_schedules(CALENDARS[self.member], false)?;
            self.trial.shard.wall_ms -= YEAR_MS;
        }
        Ok(())
    }

    /// A backup is taken only while no transaction is prepared.
    fn restore(&mut self, proc: &'static str) -> Checked {
        if !self.trial.oracle.prepared.is_empty() {
            return self.resolve(proc);
        }
        self.trial.restore(self.rng.chance(1, 2))
    }

    fn act_as_old_client(&mut self, proc: &'static str) -> Checked {
        let claim = self.claims.last().copied();
        let step = match (self.rng.below(6), claim) {
            (0, Some((proc, id))) => {
                return self.trial.end(proc, id, Ending::Fail { delay: None }).map(drop);
            }
            (1, Some((_, id))) => ProcStep::Extend { id, time: 20 * SECOND },
            (2, _) => ProcStep::Release { holder: 0, from: 0 },
            (3, _) => return self.write(TopicCommand::Collect(RETENTION.excess)),
            (4, _) => {
                let (max_reclaims, on_max_reclaims) = (Some(3), Some(OnMaxReclaims::Continue));
                let options =
                    GivenOptions { max_reclaims, on_max_reclaims, ..Default::default() }.into();
                return self
                    .trial
                    .change(proc, ProcOp::Configure { options, creates: false })
                    .map(drop);
            }
            _ => {
                let bodies = vec![self.unique(), self.unique()];
                return self.write(TopicCommand::Commit { bodies });
            }
        };
        self.trial.run(&Command::Proc { topic: TOPIC, name: bytes(proc), step }).map(drop)
    }

    /// Takes jobs before the pass over the keys has applied a lower limit.
    fn lower_limit_of_ready_keys(&mut self, proc: &'static str) -> Checked {
        for concurrency in [4, 1] {
            let mut settings = Box::new(QueueSettings::new());
            settings.per_key.concurrency = Some(concurrency);
            self.trial
                .job(proc, JobCommand::Configure { settings, paused: None, creates: true })?;
            self.trial.take(proc, 5, 1)?;
        }
        Ok(())
    }

    /// Leaves an obsolete timer that is due before the job.
    fn fail_again_after_retry(&mut self, proc: &'static str) -> Checked {
        for delay in [3, 200] {
            let Some(&(id, job)) = self.trial.take(proc, 1, 1)?.first() else { break };
            let (failure, error) = (JobFailure::Retry(Some(delay * SECOND)), self.unique());
            self.trial.job(proc, JobCommand::Finish { id, failure, error })?;
            if delay == 3 {
                self.trial.job(proc, JobCommand::Retry(job))?;
            }
        }
        Ok(())
    }

    /// Changes a rule that has just fired, under a leader whose clock may be slower.
    fn reschedule_after_failover(&mut self, proc: &'static str) -> Checked {
        for period in [4000, 2000] {
            let (spec, body) = (CronSpec::new(Recurrence::Every(period)).into(), self.unique());
            self.trial.job(proc, JobCommand::SetCron { name: bytes("x"), spec, body })?;
            self.trial.run_schedules(CALENDARS[self.member], false)?;
            self.trial.shard.pass(Duration::from_millis(period));
            self.trial.run_schedules(CALENDARS[self.member], false)?;
            self.change_leader(proc)?;
        }
        Ok(())
    }

    /// Ends all faults, and lets the leader propose only the entries that the shard asks for.
    fn finish(&mut self) -> Checked {
        while !self.trial.oracle.prepared.is_empty() {
            self.resolve(PROCS[0])?;
        }
        self.trial.shard.pass(Duration::from_secs(5));
        self.write(TopicCommand::RetainFinished(RETENTION))?;
        self.check_schedules()?;
        let exists = |proc: &&str| self.trial.oracle.queues.contains_key(*proc);
        let procs: Vec<&'static str> = PROCS.into_iter().filter(exists).collect();
        for &proc in &procs {
            let queue = &self.trial.oracle.queues[proc];
            let resets = queue.overrides.keys().cloned().map(JobCommand::ResetKey);
            let removals = queue.schedules.keys().cloned().map(JobCommand::RemoveCron);
            let resume = JobCommand::Configure {
                settings: Box::default(),
                paused: Some(false),
                creates: false,
            };
            for command in resets.chain(removals).chain([resume]).collect::<Vec<_>>() {
                self.trial.job(proc, command)?;
            }
        }
        for _ in 0..10_000 {
            let mut has_worked = false;
            for &proc in &procs {
                while !self.trial.shard.leader.has_waiting_poll(proc)
                    && let claims @ [_, ..] = &self.trial.take(proc, 8, 8)?[..]
                {
                    claims
                        .iter()
                        .try_for_each(|(id, _)| self.trial.end(proc, *id, Ending::Ack).map(drop))?;
                    has_worked = true;
                }
            }
            match self.trial.shard.next_due() {
                Some(time) if time > Duration::from_secs(100) && !has_worked => {
                    self.check_log()?;
                    self.trial.shard.pass(time);
                }
                Some(time) => self.trial.shard.pass(time),
                None if has_worked => continue,
                None => return self.check_end(!procs.is_empty()),
            }
            self.trial.tick()?;
        }
        Err("LIVE: the shard stops writing entries".into())
    }

    /// Runs the schedules for a day under a leader with a steady clock.
    fn check_schedules(&mut self) -> Checked {
        let calendar = CALENDARS[self.member];
        let counts = |trial: &Trial| -> Vec<(u64, u64)> {
            let all = trial.oracle.queues.values().flat_map(|queue| queue.schedules.values());
            all.map(|it| {
                (it.occurrences, if let Recurrence::Every(ms) = it.spec.rule { ms } else { DAY_MS })
            })
            .collect()
        };
        if counts(&self.trial).is_empty() {
            return Ok(());
        }
        // The first day under other zone rules may be longer.
        for _ in 0..3 {
            self.trial.shard.pass(Duration::from_secs(2));
            self.trial.run_schedules(calendar, true)?;
        }
        let before = counts(&self.trial);
        for _ in 0..DAY_MS / 2000 {
            self.trial.shard.pass(Duration::from_secs(2));
            self.trial.run_schedules(calendar, false)?;
        }
        for ((before, period), (after, _)) in before.into_iter().zip(counts(&self.trial)) {
            let count = after - before;
            ensure!(count == DAY_MS / period, "CRON: {count} occurrences in a day");
        }
        Ok(())
    }

    /// Call it when no retention run is near.
    fn check_log(&self) -> Checked {
        let oracle = &self.trial.oracle;
        let mut jobs = oracle.queues.values().flat_map(|queue| queue.jobs.values());
        let is_held = jobs.any(|job| job.state != JobState::Delayed && !job.state.is_finished());
        let is_empty = oracle.first == len_u64(oracle.log.len());
        ensure!(is_held || is_empty, "RETAIN: no job holds the log at {}", oracle.first);
        Ok(())
    }

    fn check_end(&mut self, has_queues: bool) -> Checked {
        let oracle = &self.trial.oracle;
        let left = oracle.queues.values().flat_map(|queue| queue.jobs.values()).next();
        ensure!(left.is_none(), "LIVE: every job finishes: {left:?}");
        let is_empty = oracle.first == len_u64(oracle.log.len());
        ensure!(is_empty || !has_queues, "LIVE: the log is emptied: it begins at {}", oracle.first);
        let rows = self.trial.shard.job_rows()?;
        let expected = 2 * oracle.destroyed.len(); // Each replica has a row for each.
        ensure!(rows == expected || !is_empty, "LIVE: all rows are deleted: {rows} are left");
        Ok(())
    }

    fn transact(&mut self, ops: Vec<Op<Bytes>>) -> Checked {
        if self.rng.chance(1, 3) {
            return self.prepare(ops);
        }
        self.trial.run(&Command::Transaction(TransactionCommand::Transact { ops })).map(drop)
    }

    fn prepare(&mut self, ops: Vec<Op<Bytes>>) -> Checked {
        self.last_number += 1;
        let txn = TxnId { group: GroupId(2), session: SessionId(1), number: self.last_number };
        let step = TransactionCommand::Prepare { txn, patience: SECOND, ops };
        self.trial.run(&Command::Transaction(step)).map(drop)
    }

    fn write(&mut self, command: TopicCommand<Bytes>) -> Checked {
        self.trial.run(&Command::Topic { topic: TOPIC, command }).map(drop)
    }

    fn jobs(&mut self) -> Vec<NewJob<Bytes>> {
        let ([keyed, prioritized, delayed, _], wall_ms) = (self.shares, self.trial.shard.wall_ms);
        let dues = [
            Due::After(0),
            Due::After(700),
            Due::After(5000),
            Due::After(400_000),
            Due::At(wall_ms - 9),
        ];
        let count = self.pick(&[1, 1, 2, 6]);
        let job = |_| {
            let mut job = NewJob::default();
            job.body = self.unique();
            job.key = self.rng.chance(keyed, 8).then(|| self.key());
            job.priority =
                if self.rng.chance(prioritized, 8) { self.pick(&[-1, 1, 1, 5]) } else { 0 };
            job.due = self.rng.chance(delayed, 8).then(|| self.pick(&dues));
            job
        };
        (0..count).map(job).collect()
    }

    fn key(&mut self) -> Bytes {
        bytes(self.pick(&["a", "a", "a", "b", "b", "c", "ca", "d"]))
    }

    fn key_settings(&mut self) -> KeySettings {
        let mut settings = KeySettings::new();
        (settings.concurrency, settings.rate) = (self.maybe(&[1, 1, 2, 4]), self.rate(2));
        settings
    }

    /// Changes the rate every second time. Of those changes, one in `odds` sets a limit.
    fn rate(&mut self, odds: u64) -> Option<Option<Rate>> {
        let rate = Rate::new(self.pick(&[1, 3]), Duration::from_secs(self.pick(&[1, 20])));
        let rate = self.rng.chance(1, odds).then_some(rate.burst(self.pick(&[1, 1, 3])));
        self.rng.chance(1, 2).then_some(rate)
    }

    fn unique(&mut self) -> Bytes {
        self.last_number += 1;
        self.last_number.to_string().into()
    }

    fn maybe<T: Clone>(&mut self, all: &[T]) -> Option<T> {
        self.rng.chance(1, 2).then(|| self.pick(all))
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[len_usize(self.rng.below(len_u64(all.len())))].clone()
    }
}

fn small(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

const STEPS_PER_TRIAL: u32 = 200;
const RETENTION: Retention =
    Retention { excess: Excess { age: Some(0), bytes: None, count: None }, interval: SECOND };
const YEAR_MS: u64 = 365 * 86_400_000;

//! The steps of a trial that track single jobs: results, cancellation, refs, children and waits.

use std::time::Duration;

use bytes::Bytes;
use ring_core::ids::{len_u64, len_usize};
use ring_core::shard::command::Command;
use ring_core::shard::topic::command::{Ending, ProcOp, ProcStep, TopicOp};
use ring_core::shard::topic::id::{ClaimId, LogId, Offset, Position};
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure, JobTarget, NewJob};
use ring_core::shard::topic::job::options::QueueSettings;
use ring_core::shard::topic::job::query::JobState;
use ring_core::shard::transaction::command::Op;

use super::{Step, Workload, small};
use crate::jobs::queue::Job;
use crate::jobs::{Checked, SECOND, TOPIC, bytes, on_proc};

/// Each step, its weight, and whether every trial has it.
pub(super) const STEPS: [(Step, u64, bool); 10] = [
    (Workload::add_related, 16, true),
    (Workload::report, 14, true),
    (Workload::end_attempt, 30, true),
    (Workload::wait, 10, true),
    (Workload::keep_ended, 6, false),
    (Workload::cancel, 8, false),
    (Workload::retry_or_remove_any, 6, false),
    (Workload::seek_into_log, 2, false),
    (Workload::cancel_during_ack, 3, false),
    (Workload::fail_and_repair_families, 2, false),
];

impl Workload {
    pub(super) fn keep_ended(&mut self, proc: &'static str) -> Checked {
        let mut settings = Box::new(QueueSettings::new());
        settings.keep_dead = Some(Duration::from_secs(self.pick(&[5, 500])));
        settings.keep_completed = Some(Duration::from_secs(self.pick(&[5, 500])));
        self.submit(proc, JobCommand::Configure { settings, paused: None, creates: true })
    }

    fn add_related(&mut self, proc: &'static str) -> Checked {
        if self.rng.chance(1, 2) {
            let jobs = self.family();
            return self.submit(proc, JobCommand::Add { jobs, dedupe: None });
        }
        let ops = (0..self.pick(&[1, 1, 2])).map(|_| self.addition(proc)).collect();
        self.transact(ops)
    }

    fn report(&mut self, proc: &'static str) -> Checked {
        let Some((proc, id)) = self.any_claim() else { return self.take(proc) };
        if self.rng.chance(1, 5) {
            let step = ProcStep::Extend { id, time: 70 * SECOND };
            let command = Command::Proc { topic: TOPIC, name: bytes(proc), step };
            return self.trial.run(&command).map(drop);
        }
        let [progress, result] = [(); 2].map(|()| self.rng.chance(2, 3).then(|| self.unique()));
        let command = self.attempt(id).report(progress, result);
        self.submit(proc, command)
    }

    fn end_attempt(&mut self, proc: &'static str) -> Checked {
        let Some((proc, id)) = self.any_claim() else { return self.take(proc) };
        let failure = match self.rng.below(10) {
            0..=3 => {
                let command = self.attempt(id).complete(self.unique());
                return self.submit(proc, command);
            }
            4 => {
                let ops = vec![ack(proc, id), self.addition(proc)];
                return self.transact(ops);
            }
            5 => JobFailure::Permanent,
            6 => JobFailure::Postponed(SECOND),
            7 => JobFailure::Retry(None),
            _ => JobFailure::Retry(Some(0)),
        };
        self.fail(proc, id, failure)
    }

    fn wait(&mut self, proc: &'static str) -> Checked {
        let target = self.target(proc);
        self.trial.tick()?;
        self.trial.oracle.wait(proc, &target, &mut self.trial.shard.leader)
    }

    fn cancel(&mut self, proc: &'static str) -> Checked {
        let target = self.target(proc);
        self.submit(proc, JobCommand::Cancel(target))
    }

    fn retry_or_remove_any(&mut self, proc: &'static str) -> Checked {
        let commands = match self.target(proc) {
            JobTarget::Id(id) => [JobCommand::Retry(id), JobCommand::Remove(id)],
            JobTarget::Ref(name) => {
                [JobCommand::RetryRef(name.clone()), JobCommand::RemoveRef(name)]
            }
            _ => unreachable!("a job has an id and a ref"),
        };
        let command = self.pick(&commands);
        self.submit(proc, command)
    }

    /// Seeks to the start or to any retained record, and uses the queue while it is indexing.
    fn seek_into_log(&mut self, proc: &'static str) -> Checked {
        self.trial.tick()?;
        let oracle = &self.trial.oracle;
        let offsets = oracle.log[len_usize(oracle.first)..].iter();
        let offsets: Vec<_> = offsets.map(|it| Offset::After(Position::Seq(it.id.seq))).collect();
        let is_whole = offsets.is_empty() || self.rng.chance(1, 2);
        let offset = if is_whole { Offset::All } else { self.pick(&offsets) };
        self.trial.change(proc, ProcOp::Seek(offset))?;
        let steps: [Step; 3] = [Self::cancel, Self::add_related, Self::retry_or_remove_any];
        self.pick(&steps)(self, proc)
    }

    /// Cancels a job or its parent while the job's ack is prepared.
    fn cancel_during_ack(&mut self, proc: &'static str) -> Checked {
        let Some(&(claim, id)) = self.trial.take(proc, 1, 1)?.first() else { return Ok(()) };
        self.prepare(vec![ack(proc, claim)])?;
        let parent = self.trial.oracle.log[len_usize(id.seq)].parent;
        let id = LogId { seq: parent.unwrap_or(id.seq), ..id };
        self.submit(proc, JobCommand::Cancel(JobTarget::Id(id)))
    }

    /// Lets children and then their parents die, and retries them from the newest to the oldest.
    fn fail_and_repair_families(&mut self, proc: &'static str) -> Checked {
        for _ in 0..3 {
            for (claim, _) in self.trial.take(proc, 3, 1)? {
                self.fail(proc, claim, JobFailure::Permanent)?;
            }
        }
        let dead = self.ids(proc, |job| job.state == JobState::Dead);
        dead.into_iter().rev().take(6).try_for_each(|id| self.submit(proc, JobCommand::Retry(id)))
    }

    fn fail(&mut self, proc: &str, id: ClaimId, failure: JobFailure) -> Checked {
        let cause = Cause::new(self.unique(), self.unique(), self.unique());
        let command = self.attempt(id).fail(failure, cause);
        self.submit(proc, command)
    }

    fn submit(&mut self, proc: &str, command: JobCommand<Bytes>) -> Checked {
        self.trial.job(proc, command).map(drop)
    }

    fn attempt(&mut self, id: ClaimId) -> Attempt<Bytes> {
        Attempt::new(id, self.unique(), self.rng.below(100))
    }

    fn addition(&mut self, proc: &str) -> Op<Bytes> {
        let jobs = (0..self.pick(&[1, 1, 1, 2])).flat_map(|_| self.family()).collect();
        Op::Topic { topic: TOPIC, op: TopicOp::Add { ms: None, name: bytes(proc), jobs } }
    }

    /// A job with a ref, or with any number of children, or with both.
    fn family(&mut self) -> Vec<NewJob<Bytes>> {
        let mut first = self.jobs().swap_remove(0);
        let is_parent = self.rng.chance(2, 3);
        let children = if is_parent && self.rng.chance(7, 8) { self.jobs() } else { Vec::new() };
        first.reference = (!is_parent || self.rng.chance(1, 3)).then(|| self.reference());
        first.children = is_parent.then(|| small(len_u64(children.len())));
        first.due.take_if(|_| is_parent);
        [first].into_iter().chain(children).collect()
    }

    fn reference(&mut self) -> Bytes {
        bytes(self.pick(&["r", "r", "r", "ra", "s", "t", "u"]))
    }

    fn target(&mut self, proc: &str) -> JobTarget<Bytes> {
        let kinds: [fn(&Job) -> bool; 4] = [
            |_| true,
            |job| job.state == JobState::Running,
            |job| job.record.children.is_some(),
            |job| job.record.parent.is_some(),
        ];
        let kind = self.pick(&kinds);
        let mut targets = self.trial.oracle.prepared_targets();
        if targets.is_empty() || self.rng.chance(1, 2) {
            targets = self.ids(proc, kind).into_iter().map(JobTarget::Id).collect();
        }
        if targets.is_empty() || self.rng.chance(1, 4) {
            return JobTarget::Ref(self.reference());
        }
        self.pick(&targets)
    }

    fn ids(&self, proc: &str, is_chosen: fn(&Job) -> bool) -> Vec<LogId> {
        let jobs = self.trial.oracle.queues.get(proc).into_iter().flat_map(|it| it.jobs.values());
        jobs.filter(|job| is_chosen(job)).map(|job| job.record.id).collect()
    }
}

fn ack(proc: &str, id: ClaimId) -> Op<Bytes> {
    on_proc(proc, ProcOp::End { id, ending: Ending::Ack })
}

//! Loads that fill a disk with calls that all have room, and then make the shards write more.

use std::time::Duration;

use ring_core::call::{Failure, Reply, Source};
use ring_core::shard::topic::command::{Due, ProcOp, TopicOutcome};
use ring_core::shard::topic::id::Offset;
use ring_core::shard::topic::job::command::{JobCommand, JobFailure};
use ring_core::shard::topic::job::options::QueueSettings;

use super::{JobUser, outcome_of, plain};
use crate::plan::JobLoad;
use crate::world::call::Ended;
use crate::world::clock::Nanos;

impl JobUser {
    /// Runs the plan's heavy load, if it has one, until `until` at the latest.
    pub(crate) async fn fill_disks(mut self, until: Nanos) {
        match self.scene.load {
            JobLoad::Light | JobLoad::Large | JobLoad::Takes => {}
            JobLoad::Delayed => self.hoard(Some(Due::After(86_400_000)), until).await,
            JobLoad::Failing => self.fail_on_full_disks(until).await,
        }
    }

    /// Clears the queues of the heavy load. Repeats each call until it succeeds.
    pub(crate) async fn clear_heavy_queues(mut self) {
        for queue in self.scene.heavy.clone() {
            while !matches!(
                self.change(&queue, ProcOp::Seek(Offset::Live)).await,
                Ended::Answered(Ok(Reply::Committed | Reply::Topic(TopicOutcome::Refused(_))))
            ) {
                self.rest().await;
            }
        }
    }

    /// Adds large jobs, for which there is no worker, until a disk is full.
    async fn hoard(&mut self, due: Option<Due>, until: Nanos) {
        let queues = self.scene.heavy[1..].to_vec();
        let len = self.scene.disk_bytes / 256;
        for queue in queues.iter().cycle() {
            let mut jobs = Vec::from([(); 2].map(|()| plain(self.unique(len))));
            jobs.iter_mut().for_each(|job| job.due = due);
            let ended = self.write(queue, JobCommand::Add { jobs, dedupe: None }).await;
            if matches!(ended, Ended::Answered(Err(Failure::DiskFull(_))))
                || self.sim.now() >= until
            {
                return;
            }
            if outcome_of(&ended).is_none() {
                self.rest().await;
            }
        }
    }

    /// Fills the disks, and then fails small jobs with errors that exceed the reserve together.
    async fn fail_on_full_disks(&mut self, until: Nanos) {
        let queue = self.scene.heavy[0].clone();
        let hour = Duration::from_secs(3_600);
        let settings = Box::new(QueueSettings::new().backoff(hour, hour).keep_completed(hour));
        let count = self.scene.disk_bytes / 4 / ERROR_BYTES;
        let jobs = (0..count).map(|_| plain(self.unique(0))).collect();
        let configure = JobCommand::Configure { settings, paused: None, creates: true };
        for command in [configure, JobCommand::Add { jobs, dedupe: None }] {
            while self.sim.now() < until
                && self.write(&queue, command.clone()).await.certainly_not()
            {
                self.rest().await;
            }
        }
        self.hoard(None, until).await;
        let slots = (0..SLOTS).map(|_| self.fork().fail_jobs(queue.clone(), until));
        let slots: Vec<_> = slots.map(madsim::task::spawn).collect();
        if self.scene.is_calm {
            self.check_deletions(until).await;
        }
        for slot in slots {
            slot.await.expect("a client that panics ends the run");
        }
    }

    /// Checks that the failures of jobs never hold up a deletion on the same node. The cleared
    /// queue is empty, so the disks stay full.
    async fn check_deletions(&self, until: Nanos) {
        while self.sim.now() < until {
            let begun = self.sim.now();
            let ended = self.change(&self.scene.paced, ProcOp::Seek(Offset::Live)).await;
            let elapsed = Duration::from_nanos(self.sim.now() - begun);
            if !matches!(ended, Ended::Answered(Ok(_))) || elapsed > DELETION_TIME_MAX {
                let problem = format!("a deletion ended after {elapsed:?} with {ended:?}");
                self.sim.oracle(|oracle| oracle.fail("SPACE", problem));
            }
            self.sim.time.sleep(Duration::from_millis(500)).await;
        }
    }

    async fn fail_jobs(mut self, queue: Source, until: Nanos) {
        while self.sim.now() < until {
            let Some(job) = self.take(&queue, 0, Duration::from_secs(1)).await else {
                self.rest().await;
                continue;
            };
            let token = &job.claimed.token;
            if self.rng.chance(1, 8) {
                self.report(&queue, token, ERROR_BYTES).await;
                if !self.complete_with_result(&queue, token, RESULT_BYTES).await.certainly_not() {
                    continue;
                }
            }
            self.fail(&queue, token, JobFailure::Retry(None), ERROR_BYTES).await;
        }
    }

    /// Pauses after a failure, and switches to another node.
    async fn rest(&mut self) {
        self.sim.time.sleep(Duration::from_millis(500)).await;
        self.roam();
    }
}

/// The longest time that a deletion may wait for a compaction in a cluster without faults.
const DELETION_TIME_MAX: Duration = Duration::from_secs(5);
/// The size of each failure's error.
const ERROR_BYTES: u64 = 1_000;
/// The size of the results with which some of those jobs complete.
const RESULT_BYTES: u64 = 8_000;
/// The number of jobs that fail at once.
const SLOTS: usize = 8;

//! A queue with keyed, delayed and scheduled jobs. Each job's effect is a record of the topic
//! `effects`, which is committed with the job's ack.

use std::time::{Duration, UNIX_EPOCH};

use libring::{
    Error, Job, JobError, JobFilter, JobOptions, JobState, Node, Queue, QueueSettings, Schedule,
    Worker, WorkerOptions,
};
use tokio::time::sleep;

use super::{KEYS, Life};
use crate::journal::{Attempt, CONCURRENCY, Call, Event, Journal};
use crate::scenario::{seconds, until};

impl Life {
    pub(super) async fn add_job(&self) {
        let key = (self.below(4) > 0).then(|| self.below(KEYS));
        let is_delayed = self.below(4) == 0;
        let options =
            key.map_or_else(JobOptions::new, |key| JobOptions::new().key(key.to_string()));
        let options = if is_delayed { options.delay(self.up_to(seconds(5))) } else { options };
        let add = async |id: u64| {
            let added = match self.below(2) {
                0 => self.queue().add_with(id.to_string(), options).await?,
                _ => {
                    let transaction = self.node.transaction();
                    transaction.add_with(&self.queue(), id.to_string(), options)?;
                    transaction.put(&format!("list-{}", id % KEYS), "last job", "");
                    transaction.commit_with_ids().await?[0]
                }
            };
            Ok(vec![vec![added.seq]])
        };
        self.journal.call(Call::Add { key, is_delayed }, add).await;
    }

    /// Each client sets the schedule whenever it starts.
    pub(super) async fn work_on_queue(&self) {
        let (mut worker, schedule) = (None, Schedule::every(seconds(3)).overlap());
        while self.is_client && self.is_active() {
            if worker.is_none()
                && self.queue().schedule("tick", schedule.clone(), String::new()).await.is_ok()
            {
                worker = self.start_queue_worker().await.ok();
            }
            sleep(Duration::from_millis(200)).await;
        }
        if let Some(worker) = worker {
            worker.stop().await;
        }
    }

    /// Runs the remaining jobs, and records the outcomes of all.
    pub(crate) async fn finish_queue(&self) -> Result<(), Error> {
        let (queue, worker) = (self.queue(), self.start_queue_worker().await?);
        queue.unschedule("tick").await?;
        until("a job has not finished", async || {
            let counts = queue.status().await.unwrap().unwrap().counts;
            JobState::ALL.into_iter().all(|state| state.is_finished() || counts.of(state) == 0)
        })
        .await;
        worker.stop().await;
        let (mut jobs, mut dead) = (queue.jobs(JobFilter::new().state(JobState::Dead)), Vec::new());
        while let Some(job) = jobs.next().await? {
            dead.push(job.id.seq);
        }
        let effects = self.node.topic("effects").range(..).collect().await?;
        let effects =
            effects.iter().map(|log| serde_json::from_slice(&log.body).unwrap()).collect();
        self.journal.record(Event::Outcomes { effects, dead });
        Ok(())
    }

    async fn start_queue_worker(&self) -> Result<Worker, Error> {
        let settings = QueueSettings::new().attempts(None).stall_timeout(seconds(2));
        self.queue().configure(settings.backoff(seconds(1), seconds(1))).await?;
        let (node, journal) = (self.node.clone(), self.journal.clone());
        let options = WorkerOptions::new().concurrency(CONCURRENCY).max_run_time(seconds(3));
        self.queue().work(options, move |job| handle(node.clone(), journal.clone(), job)).await
    }

    fn queue(&self) -> Queue<String> {
        self.node.queue("tasks")
    }
}

/// Some attempts postpone their job, some fail, and some outlast their run time.
async fn handle(node: Node, journal: Journal, job: Job<String>) -> Result<(), JobError> {
    let (claim, seq, luck) = (job.token.id.number, job.id.seq, journal.sim.random() % 20);
    let occurrence = job.scheduled_at.map(|at| at.duration_since(UNIX_EPOCH).unwrap().as_secs());
    let (call, charged) = (job.data.parse().ok(), u64::from(job.attempt - 1));
    journal.record(Event::Attempt(Attempt { claim, seq, call, occurrence, charged }));
    if luck >= 17 {
        journal.record(Event::Postponed { claim });
        return Err(JobError::postpone(Duration::from_millis(500)));
    }
    sleep(Duration::from_millis(if luck == 0 { 5000 } else { luck * 20 })).await;
    if luck <= 2 {
        return Err(JobError::new("bad luck"));
    }
    journal.record(Event::Finishing { claim });
    if luck == 3 {
        return Err(JobError::permanent("very bad luck"));
    }
    let transaction = node.transaction();
    transaction.append("effects", format!("[{seq}, {claim}]"));
    transaction.ack(&job.token);
    Ok(transaction.commit().await?)
}

//! Takes a backup by driving `Taker`, the backup state machine of `ring_core`. This module submits
//! the calls that `Taker` asks for, and writes the resulting data to the target.
//!
//! 1. A read that times out is repeated if a replica still has the snapshot. `Taker` cannot know
//!    that: a replica without the snapshot only passes the read on, so both cases are a timeout.
//! 2. After the loss of a snapshot, a file is emptied, and a new `Taker` begins with new snapshots
//!    of all shards. The shards of two attempts could each hold a part of a transaction.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use std::{io, mem};

use bytes::Bytes;
use ring_core::backup::{Asked, Header, Summary, TakeError, Taker};
use ring_core::call::{Action, BackupAction, Failure, Reply};
use ring_core::ids::GroupId;
use ring_core::rights::Right;
use ring_core::shard::backup::command::BackupStep;

use super::control::{Job, REPORT_EVERY};
use super::pace::Pace;
use super::target::Output;
use super::{BackupError, Control, Target};
use crate::error::Error;
use crate::error::open::OpenError;
use crate::node::Node;

impl Node {
    /// Takes an online backup of the whole cluster. The backup contains every write acknowledged
    /// before this call, a consistent snapshot of each shard, and no partial transaction.
    ///
    /// New multi-shard transactions wait, for at most 2 s, until the multi-shard transactions in
    /// flight have ended. Each step of the backup may take as long as the node's call timeout.
    /// While the cluster is being written to, the backup is throttled and pauses most of the time.
    ///
    /// Replicas keep their snapshots in memory. If all replicas of a shard restart or move, a
    /// backup to a file begins again, at most twice, and so does its progress. A backup to a stream
    /// fails with [`TakeError::Lost`].
    ///
    /// # Errors
    /// See [`BackupError`]. An earlier backup in the same file is unchanged, unless the error
    /// states that the new backup is complete. In that case only the final sync of its directory
    /// failed.
    pub async fn backup(
        &self,
        to: impl Into<Target>,
        control: Control,
    ) -> Result<Summary, BackupError> {
        self.inner.shared.access.check_right(Right::Admin)?;
        let (node, target) = (self.clone(), to.into());
        let take = move |job: &mut Job<'_>| {
            let mut output = Output::open(target)?;
            let summary = node.take_backup(&mut output, job)?;
            output.finish().map(|()| summary)
        };
        let summary = control.run(take).await?;
        self.announce_backup().await;
        Ok(summary)
    }

    fn take_backup(&self, output: &mut Output, job: &mut Job<'_>) -> Result<Summary, BackupError> {
        for attempt in 2..=ATTEMPTS_MAX {
            let outcome = self.attempt_backup(output, job);
            let (Err(BackupError::Take(TakeError::Lost(shard))), Output::File(part)) =
                (&outcome, &mut *output)
            else {
                return outcome;
            };
            part.clear()?;
            self.inner.shared.logger.run(|| {
                tracing::warn!(
                    target: "libring::backup",
                    "the backup begins again (attempt {attempt} of {ATTEMPTS_MAX}): no member has \
                     the snapshot of shard {} any more",
                    shard.0
                );
            });
        }
        self.attempt_backup(output, job)
    }

    fn attempt_backup(
        &self,
        output: &mut Output,
        job: &mut Job<'_>,
    ) -> Result<Summary, BackupError> {
        let (shared, clock) = (&self.inner.shared, &self.inner.shared.clock);
        let genesis = shared.events.genesis().expect("a node that is up knows its cluster");
        let header = Header {
            cluster: genesis.name.clone(),
            cluster_id: genesis.cluster,
            shards: genesis.shards,
            replication: self.newest_replication(job)?,
            begun_ms: clock.now().wall_ms,
        };
        let mut taker = Taker::new(clock.instant(), header, random_u64()?, shared.options.deadline);
        let (sender, replies) = mpsc::channel();
        let (mut problem, mut pace, mut idle) = (None, None, Duration::ZERO);
        loop {
            for (asked, call) in taker.calls(clock.instant()) {
                let step = Step { asked, action: call.action, timeouts: 0 };
                self.submit_step(step, call.deadline.since(clock.instant()), &sender);
            }
            if problem.is_none() {
                let ((bytes, percent), began) = (taker.progress(), Instant::now());
                let written = taker.bytes().iter().try_for_each(|bytes| output.write(bytes));
                // Time spent writing to a stream counts as idle, because the stream's reader is
                // assumed not to share a disk with a member. Time spent writing to a file counts as
                // work, because the file may be on a member's disk.
                if matches!(output, Output::Stream(..)) {
                    idle += began.elapsed();
                }
                problem = written.and_then(|()| job.report(bytes, Some(percent))).err();
                if problem.is_some() {
                    taker.cancel(clock.instant());
                    continue;
                }
            }
            if let Some(outcome) = taker.outcome() {
                return problem.map_or_else(|| Ok(outcome?), Err);
            }
            let wait = taker.deadline().map_or(REPORT_EVERY, |at| at.since(clock.instant()));
            let Ok((mut step, result)) = replies.recv_timeout(wait.min(REPORT_EVERY)) else {
                continue;
            };
            if let Action::Backup { shard, id, action: BackupAction::Read { .. } } = step.action
                && matches!(result, Err(Error::Failed(Failure::Deadline)))
                && problem.is_none()
            {
                step.timeouts += 1;
                problem = self.on_read_timeout(shard, id, step.timeouts, job).err();
                if problem.is_none() {
                    self.submit_step(step, shared.options.deadline, &sender);
                    continue;
                }
                taker.cancel(clock.instant());
            }
            // Pause before passing on the reply, so that the pause does not count against the next
            // read's deadline.
            if problem.is_none() && matches!(result, Ok(Reply::Pairs { .. })) {
                pace.get_or_insert_with(Pace::new).on_piece(self, mem::take(&mut idle));
            }
            let result = result.map_err(|error| {
                let Error::Failed(failure) = error else {
                    problem.get_or_insert(error.into());
                    taker.cancel(clock.instant());
                    return Failure::Interrupted;
                };
                failure
            });
            taker.on_reply(clock.instant(), step.asked, result);
        }
    }

    fn submit_step(&self, step: Step, time: Duration, to: &Sender<(Step, Result<Reply, Error>)>) {
        let (submitted, sender) = (step.clone(), to.clone());
        let done = move |_, result| drop(sender.send((submitted, result)));
        if let Err(refused) = self.submit("", step.action.clone(), Some(time), done) {
            drop(to.send((step, Err(refused))));
        }
    }

    /// Finds out why a read has timed out, and fails unless the read should be repeated.
    fn on_read_timeout(
        &self,
        shard: GroupId,
        id: u64,
        timeouts: u32,
        job: &Job<'_>,
    ) -> Result<(), BackupError> {
        let shared = &self.inner.shared;
        shared.logger.run(|| tracing::info!(shard = shard.0, "a read of the backup has timed out"));
        let succeeds = |action| {
            let (probe, time) = (Action::Backup { shard, id, action }, shared.options.deadline);
            let reply = self.call_blocking(probe, time.min(PROBE_TIMEOUT), || job.go_on());
            reply.map(|reply| reply.is_some())
        };
        // In the other order, an outage that ends between the two calls would look like a loss.
        let has_majority = succeeds(BackupAction::Step(BackupStep::Keep))?;
        let has_snapshot = succeeds(BackupAction::Read { after: AFTER_ALL_KEYS })?;
        if has_snapshot && timeouts < READ_TIMEOUTS_MAX {
            Ok(())
        } else if has_majority && !has_snapshot {
            Err(TakeError::Lost(shard).into())
        } else {
            Err(TakeError::Silent(shard).into())
        }
    }

    /// Queries the registry for the replication factor, and falls back to the last known value, so
    /// that a backup also works while the registry has no majority.
    fn newest_replication(&self, job: &mut Job<'_>) -> Result<u32, BackupError> {
        let time = self.inner.shared.options.deadline;
        match self.call_blocking(Action::Replication, time, || job.report(0, Some(0)))? {
            Some(Reply::Replication(replicas)) => Ok(replicas),
            _ => Ok(self.replication()),
        }
    }

    /// Returns the reply to a call, or `None` if the call fails. An error of `go_on` abandons it.
    fn call_blocking(
        &self,
        action: Action,
        time: Duration,
        mut go_on: impl FnMut() -> Result<(), BackupError>,
    ) -> Result<Option<Reply>, BackupError> {
        let (sender, reply) = mpsc::channel();
        let done = move |_, result| drop(sender.send(result));
        let request = self.submit("", action, Some(time), done)?;
        loop {
            if let Err(cancelled) = go_on() {
                self.abandon(request);
                return Err(cancelled);
            }
            match reply.recv_timeout(REPORT_EVERY) {
                Ok(result) => return Ok(result.ok()),
                Err(RecvTimeoutError::Disconnected) => return Ok(None),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}

/// A call of a `Taker`.
#[derive(Clone)]
struct Step {
    asked: Asked,
    action: Action,
    /// How often the call has timed out.
    timeouts: u32,
}

pub(super) fn random_u64() -> Result<u64, OpenError> {
    getrandom::u64().map_err(|e| OpenError::System(io::Error::other(e)))
}

const ATTEMPTS_MAX: u32 = 3;
/// One read may time out this often. A link may carry a probe in time, and never a full response.
const READ_TIMEOUTS_MAX: u32 = 3;
/// The longest wait for each of the two probes after a timeout, whose responses are small.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Sorts after every key of a shard, so a replica with the snapshot responds without data.
const AFTER_ALL_KEYS: Bytes = Bytes::from_static(&[u8::MAX]);

//! Takes a backup by driving `Taker`, the backup state machine of `ring_core`. This module submits
//! the calls that `Taker` asks for, and writes the resulting data to the target.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use std::{io, mem};

use ring_core::backup::{Header, Summary, Taker};
use ring_core::call::{Action, Failure, Reply};
use ring_core::rights::Right;

use super::control::{Job, REPORT_EVERY};
use super::pace::Pace;
use super::target::Output;
use super::{BackupError, Control, Target};
use crate::error::{Error, OpenError};
use crate::node::Node;

impl Node {
    /// Takes an online backup of the whole cluster. The backup contains every write acknowledged
    /// before this call, a consistent snapshot of each shard, and no partial transaction.
    ///
    /// New multi-shard transactions wait, for at most 2 s, until the multi-shard transactions in
    /// flight have ended. Each step of the backup may take as long as the node's call timeout.
    /// While the cluster is being written to, the backup is throttled and pauses most of the time.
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
        self.inner.shared.check_right(Right::Admin)?;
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
                let (time, done) = (call.deadline.since(clock.instant()), sender.clone());
                let done = move |_, result| drop(done.send((asked, result)));
                if let Err(refused) = self.submit("", call.action, Some(time), done) {
                    drop(sender.send((asked, Err(refused))));
                }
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
            let Ok((asked, result)) = replies.recv_timeout(wait.min(REPORT_EVERY)) else {
                continue;
            };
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
            taker.on_reply(clock.instant(), asked, result);
        }
    }

    /// Queries the registry for the replication factor, and falls back to the last known value, so
    /// that a backup also works while the registry has no majority.
    fn newest_replication(&self, job: &mut Job<'_>) -> Result<u32, BackupError> {
        let (sender, reply) = mpsc::channel();
        let done = move |_, result| drop(sender.send(result));
        let asked = self.submit("", Action::Replication, None, done)?;
        loop {
            if let Err(cancelled) = job.report(0, Some(0)) {
                self.abandon(asked);
                return Err(cancelled);
            }
            match reply.recv_timeout(REPORT_EVERY) {
                Ok(Ok(Reply::Replication(replicas))) => return Ok(replicas),
                Ok(_) | Err(RecvTimeoutError::Disconnected) => return Ok(self.replication()),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}

pub(super) fn random_u64() -> Result<u64, OpenError> {
    getrandom::u64().map_err(|e| OpenError::System(io::Error::other(e)))
}

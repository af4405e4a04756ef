//! Reads the records of open claims.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use super::Topics;
use super::blocks::Blocks;
use super::command::CLAIMS_MAX;
use super::deliveries::Open;
use super::id::ClaimId;
use super::job::query::JobAnswer;
use super::job::read_copy;
use super::proc::Proc;
use super::proc_key::ProcKey;
use super::query::{OpenClaim, RecordPage, Timeouts, TopicAnswer};
use super::shared::is_dead;
use crate::ids::len_usize;
use crate::store::StoreError;

impl Topics {
    /// Reads the open claims among the `count` consecutive claims that start at `first`. Returns as
    /// many claims as fit in `logs_max` records and `bytes_max` bytes. A claim is never split, and
    /// the first open claim is returned even if it exceeds these limits. Also returns the number of
    /// the first claim that the result does not cover.
    pub(super) fn read_claims(
        &self,
        blocks: &mut Blocks<'_>,
        (proc_key, proc): (&ProcKey, &Proc),
        (first, count): (ClaimId, u32),
        (mut logs_max, mut bytes_max): (u64, usize),
    ) -> Result<(Vec<(OpenClaim, Timeouts)>, u64), StoreError> {
        let end = first.number.saturating_add(count.min(CLAIMS_MAX).into());
        let is_its = first.proc == proc.next_claim().proc;
        let open = self.deliveries.claims_of(proc_key, first.number);
        let open: Vec<(u64, Open)> =
            open.take_while(|&(number, _)| is_its && number < end).collect();
        let mut claims = Vec::new();
        // Consecutive claims mostly hold consecutive records, so one scan of the store usually
        // reads the records of many claims.
        let retained = self.head(blocks.topic).first;
        let follows = |before: &Open, after: &Open| {
            before.first >= retained && before.seqs().end == after.first
        };
        for run in open.chunk_by(|(_, before), (_, after)| follows(before, after)) {
            let (own, all) = (run[0].1.seqs(), run[run.len() - 1].1.seqs().end);
            if !claims.is_empty() && (logs_max == 0 || bytes_max == 0) {
                return Ok((claims, run[0].0));
            }
            let mut page = self.read_claimed(
                blocks,
                proc_key,
                own.start..all.min(own.start + logs_max),
                bytes_max,
            )?;
            if claims.is_empty() && page.logs.len() < len_usize(own.end - own.start) {
                page = blocks.read(own, false, usize::MAX)?;
            }
            let mut left = page.logs.len();
            let mut records = page.into_records();
            for &(number, claim) in run {
                let Some(rest) = left.checked_sub(len_usize(claim.count.into())) else {
                    return Ok((claims, number));
                };
                let mut page = RecordPage::default();
                for (log, headers) in records.by_ref().take(left - rest) {
                    bytes_max = bytes_max.saturating_sub(log.body.len() + headers.encoded().len());
                    page.push(log, headers);
                }
                (left, logs_max) = (rest, logs_max.saturating_sub(claim.count.into()));
                let dead_letter = proc.dead_letter_topic().cloned().filter(|_| claim.is_dead);
                let open = OpenClaim { number, attempts: claim.attempts, dead_letter, page };
                claims.push((open, timeouts_of(claim, proc)));
            }
        }
        Ok((claims, end))
    }

    /// Reads the record of an open claim if one more failure would move the record to the
    /// dead-letter topic.
    pub(super) fn read_last_attempt(
        &self,
        blocks: &mut Blocks<'_>,
        (proc_key, proc): (&ProcKey, &Proc),
        id: ClaimId,
    ) -> Result<TopicAnswer, StoreError> {
        if let Err(error) = self.check_claim(proc_key, proc, id) {
            return Ok(TopicAnswer::Refused(error));
        }
        let (first, count, failures) = match self.deliveries.claim(&(proc_key.clone(), id.number)) {
            Some(claim) => (claim.first, claim.count, claim.attempts),
            None => (proc.next, proc.claimed(), proc.reclaims),
        };
        let (mut claims, attempts) = (Vec::new(), failures.saturating_add(1));
        if count == 1
            && is_dead(proc, attempts)
            && self.check_uncancelled(proc_key, proc, id).is_ok()
        {
            let page = self.read_claimed(blocks, proc_key, first..first + 1, usize::MAX)?;
            let dead_letter = proc.dead_letter_topic().cloned();
            claims.push(OpenClaim { number: id.number, attempts, dead_letter, page });
        }
        Ok(TopicAnswer::Claims { claims, next: id.number + 1 })
    }

    /// Reads records from the log, or the copy of a job that retention has passed.
    fn read_claimed(
        &self,
        blocks: &mut Blocks<'_>,
        proc_key: &ProcKey,
        seqs: Range<u64>,
        bytes_max: usize,
    ) -> Result<RecordPage, StoreError> {
        let is_copied = seqs.start < self.head(blocks.topic).first;
        let Some(queue) = self.jobs.queue(proc_key).filter(|_| is_copied) else {
            return blocks.read(seqs, false, bytes_max);
        };
        let (mut page, (log, headers)) =
            (RecordPage::default(), read_copy(blocks, queue, seqs.start)?);
        page.push(log, headers);
        Ok(page)
    }
}

/// The response to `TopicQuery::Granted` of a proc that is no queue. Only a queue's form of the
/// response can keep a node from reading last attempts ahead, and all nodes accept both forms.
pub(super) fn granted(proc: &Proc, claims: Vec<(OpenClaim, Timeouts)>, next: u64) -> TopicAnswer {
    if !claims.iter().any(|(claim, _)| is_dead(proc, claim.attempts.saturating_add(1))) {
        return TopicAnswer::Granted { claims, next };
    }
    let claims = claims.into_iter().map(|(claim, timeouts)| (claim, timeouts, None)).collect();
    TopicAnswer::Job(Box::new(JobAnswer::Granted { claims, next, has_rate: true }))
}

/// Records run alone after two consecutive timeouts. One timeout is enough before their last
/// attempt, which a neighbour's crash must not take from them.
fn timeouts_of(claim: Open, proc: &Proc) -> Timeouts {
    let is_last = is_dead(proc, claim.attempts.saturating_add(1));
    let count = claim.trailer.timeouts;
    Timeouts { count, runs_alone: count >= if is_last { 1 } else { 2 } }
}

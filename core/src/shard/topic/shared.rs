//! Applies changes to the claims of shared procs: grants, extensions, acks, failures and timeouts.
//! `deliveries.rs` stores the claims.

use alloc::vec::Vec;
use core::ops::Range;

use super::Topics;
use super::command::{
    CLAIM_RECORDS_MAX, CLAIMS_MAX, Ending, Grant, OnMaxReclaims, ProcStep, TopicError, TopicOutcome,
};
use super::deliveries::{Open, Retry, RowKey, Trailer};
use super::id::{ClaimId, is_proc, is_topic};
use super::ops::{POSTPONED, claim_lock, claims_lock};
use super::options::UNFINISHED_MAX;
use super::proc::Proc;
use super::proc_key::ProcKey;
use super::query::Idle;
use crate::caps::Cap;
use crate::format;
use crate::shard::apply::{Applier, Stop, note};
use crate::shard::command::Outcome;
use crate::shard::state::State;
use crate::shard::ttl::LIFE_MAX;

/// Whether a step is within the limits that all replicas share.
pub(in crate::shard) fn is_step(topic: &[u8], name: &[u8], step: ProcStep) -> bool {
    is_topic(topic)
        && is_proc(name)
        && match step {
            ProcStep::Take { claims, count, .. } => (1..=CLAIMS_MAX).contains(&claims) && count > 0,
            ProcStep::Release { .. } => true,
            ProcStep::Extend { time, .. } => time <= LIFE_MAX,
        }
}

impl Topics {
    /// Checks that a claim of a serial or a shared proc is open.
    pub(super) fn check_claim(
        &self,
        proc_key: &ProcKey,
        proc: &Proc,
        id: ClaimId,
    ) -> Result<(), TopicError> {
        proc.check_issued(id)?;
        if !proc.is_shared() {
            return proc.open_claim(id).map(|_| ());
        }
        let key = (proc_key.clone(), id.number);
        if self.deliveries.claim(&key).is_some() {
            Ok(())
        } else if id.number <= proc.floor() || self.deliveries.is_unacked(&key) {
            Err(TopicError::Fenced)
        } else {
            Err(TopicError::Acked)
        }
    }

    /// Like `check_claim`, but also refuses the claim of a cancelled job.
    pub(super) fn check_uncancelled(
        &self,
        proc_key: &ProcKey,
        proc: &Proc,
        id: ClaimId,
    ) -> Result<(), TopicError> {
        proc.check_issued(id)?;
        match self.deliveries.claim(&(proc_key.clone(), id.number)) {
            Some(claim) if claim.is_cancelled() => Err(TopicError::Fenced),
            Some(_) => Ok(()),
            None => self.check_claim(proc_key, proc, id),
        }
    }

    /// Returns why a shared proc has nothing to grant at `now`, or `None` if it has records to
    /// grant. `end` is the topic's next `seq`.
    pub(super) fn shared_idle(
        &self,
        proc_key: &ProcKey,
        proc: &Proc,
        end: u64,
        now: u64,
    ) -> Option<Idle> {
        if proc.is_disabled {
            return Some(Idle::Disabled);
        }
        if let Some(queue) = self.jobs.queue(proc_key) {
            return (!self.has_job((proc_key, queue), proc, now)).then_some(Idle::Nothing);
        }
        let has_retry = self.deliveries.due_retry(proc_key, now).is_some();
        let has_new = proc.next < end && self.room_for_new(proc_key) > 0;
        (self.room(proc_key, proc) == 0 || !(has_retry || has_new)).then_some(Idle::Nothing)
    }

    /// Wakes the consumers of each proc with a retry that became due between `before` and `now`.
    pub(in crate::shard) fn wake_retries(&mut self, before: u64, now: u64) {
        let due = self.deliveries.retries_due_after(before).take_while(|(at, _)| *at <= now);
        self.woken.extend(due.map(|(_, (proc_key, _))| proc_key.to_names()));
    }

    /// Ends the open claims of a proc without an ack, and drops its retries.
    pub(super) fn drop_work(&mut self, proc_key: &ProcKey) {
        let was_full = self.is_full();
        for (number, _) in self.deliveries.claims_of(proc_key, 0).collect::<Vec<_>>() {
            self.deliveries.take_claim(&(proc_key.clone(), number));
            self.deliveries.note_unacked((proc_key.clone(), number));
        }
        self.deliveries.drop_retries(proc_key);
        self.wake_if_freed(was_full);
    }

    /// Forgets the oldest unacked claims beyond the shard's limit, and raises the floors of their
    /// procs. A proc's *floor* is the highest claim number whose outcome it may have forgotten. All
    /// procs must be in `procs`.
    pub(super) fn raise_floors(&mut self) {
        while let Some((proc_key, number)) = self.deliveries.forget_unacked(&self.caps) {
            if let Some(proc) = self.take_proc(&proc_key) {
                self.put_proc(proc_key, proc.with_floor(number));
            }
        }
    }

    /// Removes one record from the retry with this key.
    pub(super) fn remove_from_retry(&mut self, key: RowKey, seq: u64) {
        let was_full = self.is_full();
        let Some(retry) = self.deliveries.take_retry(&key) else { return };
        for part in [key.1..seq, seq + 1..key.1 + u64::from(retry.count)] {
            if let Ok(count @ 1..) = u32::try_from(part.end - part.start) {
                self.deliveries.put_retry((key.0.clone(), part.start), Retry { count, ..retry });
            }
        }
        self.wake_if_freed(was_full);
    }

    /// Ends an open claim of `proc`, without regard to job rows. `is_timeout` is set if the failure
    /// counts as a timeout of the claim's records.
    pub(super) fn end_claim(
        &mut self,
        key: RowKey,
        proc: &Proc,
        ending: Ending,
        now: u64,
        is_timeout: bool,
    ) {
        let was_full = self.is_full();
        let Some(claim) = self.deliveries.take_claim(&key) else { return };
        let retry = match ending {
            Ending::Ack | Ending::Bury => None,
            Ending::Return => Some(claim.returned(now)),
            Ending::Fail { delay } => {
                let timeouts = match is_timeout {
                    _ if claim.is_dead => claim.trailer.timeouts, // No handler has run.
                    true => claim.trailer.timeouts.saturating_add(1),
                    false => 0,
                };
                Some(Retry { timeouts, ..after_failure(claim, proc, delay, now) })
            }
        };
        if let Some(retry) = retry {
            self.deliveries.put_retry((key.0.clone(), claim.first), retry);
        }
        if ending != Ending::Ack {
            self.deliveries.note_unacked(key);
        }
        self.wake_if_freed(was_full);
    }

    /// The number of further records that a proc's open claims may hold.
    pub(super) fn room(&self, proc_key: &ProcKey, proc: &Proc) -> u64 {
        u64::from(proc.max_pending()).saturating_sub(self.deliveries.load(proc_key).pending)
    }

    /// The number of new records that a proc may add to its claims and retries. A proc without
    /// claims or retries may always add one record, so that the backlog of other procs cannot
    /// starve it.
    pub(super) fn room_for_new(&self, proc_key: &ProcKey) -> u64 {
        let own = self.deliveries.load(proc_key).total();
        let shard_max = self.caps.get(Cap::ShardRecords, SHARD_RECORDS_MAX);
        let in_shard = shard_max.saturating_sub(self.deliveries.records());
        let own_max = self.caps.get(Cap::ProcRecords, u64::from(UNFINISHED_MAX));
        self.caps.note(Cap::ProcRecords, own >= own_max);
        own_max.saturating_sub(own).min(in_shard).max((own == 0).into())
    }

    pub(super) fn wake_proc(&mut self, proc_key: &ProcKey) {
        self.woken.insert(proc_key.to_names());
    }

    fn is_full(&self) -> bool {
        self.caps.is_reached(Cap::ShardRecords, self.deliveries.records(), SHARD_RECORDS_MAX)
    }

    /// Wakes the consumers of all shared procs if the shard has just fallen below
    /// `SHARD_RECORDS_MAX`.
    fn wake_if_freed(&mut self, was_full: bool) {
        if was_full && !self.is_full() {
            let shared = self.procs.iter().filter(|(_, proc)| proc.is_shared());
            self.woken.extend(shared.map(|(proc_key, _)| proc_key.to_names()));
        }
    }
}

impl Applier<'_> {
    pub(in crate::shard) fn apply_proc_step(
        &mut self,
        (topic, name): (&[u8], &[u8]),
        step: ProcStep,
    ) -> Result<Outcome, Stop> {
        // Refuse the step while a `Seek` or a `Destroy` is prepared, because that transaction may
        // have committed already. A `Release` is still allowed.
        let is_release = matches!(step, ProcStep::Release { .. });
        if !is_release && self.has_writer(|| claims_lock(topic, name)) {
            return Ok(Outcome::Skipped);
        }
        let proc_key = ProcKey::new(topic, name);
        let Some(mut proc) = self.state.topics.take_proc(&proc_key) else {
            return Ok(Outcome::Topic(TopicOutcome::Refused(TopicError::NoProc)));
        };
        let outcome = match step {
            ProcStep::Extend { id, time } => self.extend(&proc_key, &mut proc, id, time),
            _ if !proc.is_shared() => TopicOutcome::Refused(TopicError::WrongKind),
            ProcStep::Take { .. } if proc.is_disabled => {
                TopicOutcome::Refused(TopicError::Disabled)
            }
            ProcStep::Take { holder, claims, count } => TopicOutcome::Granted(self.take_jobs(
                &proc_key,
                &mut proc,
                (holder, claims, count),
            )?),
            ProcStep::Release { holder, from } => {
                self.release_held(&proc_key, &mut proc, holder, from)?
            }
        };
        self.keep_proc(topic, self.state.topics.head(topic), proc_key, Some(proc));
        Ok(Outcome::Topic(outcome))
    }

    /// Fails a bounded number of the claims that have timed out.
    pub(in crate::shard) fn expire_claims(&mut self) -> Result<(), Stop> {
        let now = self.state.meta.stamp;
        for _ in 0..self.state.caps.get(Cap::ClaimTimeouts, TIMEOUTS_MAX) {
            let Some(key) = self.state.topics.deliveries.first_overdue(now).cloned() else {
                return Ok(());
            };
            let topic = key.0.topic();
            note(&mut self.trail, &key);
            let Some(mut proc) = self.state.topics.take_proc(&key.0) else {
                self.state.topics.deliveries.take_claim(&key); // Only a faulty snapshot has such a row.
                continue;
            };
            // Postpone the timeout of a locked claim, because the transaction that acks the claim
            // may have committed already.
            if self.is_claim_locked(&key, &proc) {
                self.postpone(key.clone(), now.saturating_add(POSTPONED));
            } else {
                let ending = Ending::Fail { delay: None };
                let counts = self.has(format::COUNTS_TIMEOUTS);
                self.end_shared_claim(key.clone(), &mut proc, ending, counts)?;
            }
            self.keep_proc(topic, self.state.topics.head(topic), key.0.clone(), Some(proc));
        }
        let State { topics, caps, .. } = &*self.state;
        caps.note(Cap::ClaimTimeouts, topics.deliveries.first_overdue(now).is_some());
        Ok(())
    }

    /// Grants up to `claims` claims of up to `count` records each. Retries that are due come first,
    /// then new records.
    pub(super) fn take(
        &mut self,
        proc_key: &ProcKey,
        proc: &mut Proc,
        holder: u64,
        claims: u32,
        count: u32,
    ) -> Result<Grant, Stop> {
        let now = self.state.meta.stamp;
        let topic = proc_key.topic();
        let timeout = proc.rules.reclaim_timeout.unwrap_or(u64::MAX);
        let mut grant = Grant { first: proc.next_claim(), claims: 0, timeout };
        let end = self.state.topics.head(topic).next;
        while grant.claims < claims
            && self.state.topics.shared_idle(proc_key, proc, end, now).is_none()
        {
            let topics = &mut self.state.topics;
            let most = topics.room(proc_key, proc).min(count.min(CLAIM_RECORDS_MAX).into());
            let (seqs, attempts, timeouts) = match topics.deliveries.due_retry(proc_key, now) {
                Some(first) => self.take_retry((proc_key.clone(), first), most),
                None => {
                    let most = most.min(topics.room_for_new(proc_key));
                    let seqs = self.fitting(topic, proc.next..end.min(proc.next + most))?;
                    proc.next = seqs.end;
                    (seqs, 0, 0)
                }
            };
            let claim = Open {
                first: seqs.start,
                count: u32::try_from(seqs.end - seqs.start).expect("at most `count`"),
                attempts,
                is_dead: is_dead(proc, attempts),
                holder,
                ends: now.saturating_add(timeout),
                trailer: Trailer { timeouts, ..Trailer::default() },
            };
            note(&mut self.trail, &claim);
            self.state
                .topics
                .deliveries
                .put_claim((proc_key.clone(), proc.issue(self.wall_ms)), claim);
            grant.claims += 1;
        }
        Ok(grant)
    }

    /// Removes up to `most` records from the start of a retry. Returns their `seq`s, and their
    /// numbers of failed attempts and of timeouts.
    fn take_retry(&mut self, key: RowKey, most: u64) -> (Range<u64>, u32, u32) {
        let deliveries = &mut self.state.topics.deliveries;
        let retry = deliveries.take_retry(&key).expect("a due retry exists");
        let most = if retry.is_split { 1 } else { u32::try_from(most).unwrap_or(u32::MAX) };
        let (proc_key, first) = key;
        let end = first + u64::from(retry.count.min(most));
        if retry.count > most {
            deliveries.put_retry((proc_key, end), Retry { count: retry.count - most, ..retry });
        }
        (first..end, retry.attempts, retry.timeouts)
    }

    /// Shortens a range of records to fit in `CLAIM_BYTES_MAX`, but keeps at least one record.
    fn fitting(&mut self, topic: &[u8], seqs: Range<u64>) -> Result<Range<u64>, Stop> {
        let head = self.state.topics.head(topic);
        let bytes_max = self.state.caps.get(Cap::ClaimBytes, CLAIM_BYTES_MAX);
        if seqs.end - seqs.start == 1 || head.bytes - head.removed_bytes <= bytes_max {
            return Ok(seqs);
        }
        let mut blocks = self.blocks(topic);
        let limit = blocks.mark(seqs.start)?.before + bytes_max;
        let after = if seqs.end == head.next { head.bytes } else { blocks.mark(seqs.end)?.before };
        if after <= limit {
            return Ok(seqs);
        }
        // Find the first record that begins beyond the limit. The record before it crosses the
        // limit.
        let beyond = blocks.search(seqs.clone(), |mark| mark.before > limit)?;
        let crossing = beyond.map_or(seqs.end, |mark| mark.id.seq) - 1;
        self.state.caps.note(Cap::ClaimBytes, true);
        Ok(seqs.start..crossing.max(seqs.start + 1))
    }

    /// Releases a holder's open claims, starting at the claim number `from`. This does not count as
    /// a failed attempt.
    fn release_held(
        &mut self,
        proc_key: &ProcKey,
        proc: &mut Proc,
        holder: u64,
        from: u64,
    ) -> Result<TopicOutcome, Stop> {
        let held = self.state.topics.deliveries.claims_of(proc_key, from);
        let held = held.filter(|(_, claim)| claim.holder == holder);
        for key in held.map(|(number, _)| (proc_key.clone(), number)).collect::<Vec<RowKey>>() {
            if !self.is_claim_locked(&key, proc) {
                note(&mut self.trail, &key.1);
                self.release_claim(key, proc)?;
            }
        }
        Ok(TopicOutcome::Done)
    }

    fn extend(
        &mut self,
        proc_key: &ProcKey,
        proc: &mut Proc,
        id: ClaimId,
        time: u64,
    ) -> TopicOutcome {
        if let Err(error) = self.state.topics.check_uncancelled(proc_key, proc, id) {
            return TopicOutcome::Refused(error);
        }
        let until = self.state.meta.stamp.saturating_add(time);
        proc.extend(until);
        self.postpone((proc_key.clone(), id.number), until);
        TopicOutcome::Done
    }

    /// Delays the timeout of a shared claim to at least `until`.
    fn postpone(&mut self, key: RowKey, until: u64) {
        let deliveries = &mut self.state.topics.deliveries;
        if let Some(claim) = deliveries.take_claim(&key) {
            deliveries.put_claim(key, Open { ends: claim.ends.max(until), ..claim });
        }
    }

    pub(super) fn is_claim_locked(&self, (proc_key, number): &RowKey, proc: &Proc) -> bool {
        let (topic, name) = proc_key.names();
        self.has_writer(|| {
            claim_lock(topic, name, ClaimId { number: *number, ..proc.next_claim() })
        })
    }

    pub(super) fn has_writer(&self, lock: impl FnOnce() -> Vec<u8>) -> bool {
        let transactions = &self.state.transactions;
        transactions.has_parts() && transactions.locks.writer(&lock()).is_some()
    }
}

/// The retry that follows a failed claim.
fn after_failure(claim: Open, proc: &Proc, delay: Option<u64>, now: u64) -> Retry {
    // An attempt is not counted if several records fail together, because it is unknown which
    // record is at fault. Nor is it counted for a dead letter: in that case the move to the
    // dead-letter topic has failed, and no handler has run.
    let counts = claim.count == 1 && !claim.is_dead;
    let attempts = claim.attempts.saturating_add(counts.into());
    let delay = match delay {
        _ if counts && is_dead(proc, attempts) => 0,
        Some(delay) => delay,
        // Even if the proc has no backoff, a failed move to the dead-letter topic must not be
        // retried in a busy loop.
        None if claim.is_dead => proc.backoff().delay(attempts).max(POSTPONED),
        None => proc.jittered_delay(claim.first, attempts),
    };
    let due = now.saturating_add(delay);
    Retry { count: claim.count, attempts, is_split: true, due, timeouts: 0 }
}

/// Whether a record with this number of failed attempts must move to the dead-letter topic.
pub(super) fn is_dead(proc: &Proc, attempts: u32) -> bool {
    matches!(proc.rules.on_max_reclaims, OnMaxReclaims::DeadLetter(_))
        && attempts >= proc.rules.max_reclaims.max(1)
}

// These limits are frozen: replicas with different values would grant different claims.

/// The maximum size in bytes of a shared proc's claim, unless the claim has only one record.
const CLAIM_BYTES_MAX: u64 = 1 << 20;
/// Shared procs deliver no new records while the shard's claims and retries hold this number of
/// records, except as `room_for_new` describes.
const SHARD_RECORDS_MAX: u64 = 1 << 20;
/// The maximum number of shared claims that time out in one entry.
const TIMEOUTS_MAX: usize = 1000;

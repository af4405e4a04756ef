//! The options and positions of procs, and the claims of serial procs.

use std::ops::Range;

use bytes::Bytes;
use ring_core::shard::topic::command::{Ending, OnMaxReclaims, ProcOp, ProcRules, TopicError};
use ring_core::shard::topic::id::{ClaimId, Offset};
use ring_core::shard::topic::options::{Backoff, GivenOptions};
use ring_core::shard::topic::query::{Idle, LastFailure, ProcInfo};

use super::shared::Queue;
use super::{Parts, ProcKey, SECOND, Topics};
use crate::coverage::CoveragePoint;

#[derive(Clone, Debug)]
pub(in crate::oracle) struct Proc {
    /// The proc's description. `lag` stays 0 here, and is computed for each query. For a shared
    /// proc, `next` is the `seq` of the first record that has never been claimed.
    pub(in crate::oracle) info: ProcInfo,
    /// The `seq` at which the proc began.
    pub(in crate::oracle) first: u64,
    pub(in crate::oracle) next_claim: ClaimId,
    pub(in crate::oracle) backoff: Backoff,
    /// The claims and retries, if the proc is shared.
    pub(super) queue: Option<Queue>,
    /// Claims with a lower number were issued before the cluster was restored.
    pub(super) first_claim: u64,
    /// Records before this `seq` were part of a failed claim.
    pub(super) suspect_until: u64,
    /// Whether a seek has replaced the starting offset.
    pub(super) was_sought: bool,
    pub(super) claim_ends: Option<u64>,
    pub(super) lease_ends: Option<u64>,
    pub(super) pause_ends: Option<u64>,
    pub(super) has_jitter: bool,
    pub(super) last_failure: Option<LastFailure>,
}

#[derive(Clone, Debug)]
pub(in crate::oracle) struct Claim {
    pub(in crate::oracle) name: Bytes,
    pub(in crate::oracle) seqs: Range<u64>,
    /// The index of the entry that granted the claim.
    pub(in crate::oracle) index: u64,
    pub(in crate::oracle) fate: Fate,
    /// The number of earlier failed attempts.
    pub(in crate::oracle) attempts: u32,
    /// Whether this claim of a shared proc serves only to move its record to the dead-letter topic.
    pub(in crate::oracle) is_dead: bool,
    /// Whether the serial proc was resumed while this claim was open. Resuming resets the proc's
    /// failure count.
    pub(in crate::oracle) was_reset: bool,
    /// The number of consecutive earlier claims of a shared proc's records that timed out.
    pub(super) timeouts: u32,
    pub(super) holder: u64,
    /// The index of the entry that ended the claim.
    pub(super) ended: u64,
}

/// The outcome of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::oracle) enum Fate {
    Open,
    Acked,
    /// The record became a dead letter, and was claimed and acked in one step.
    Buried,
    /// The claim's holder moved the record to the dead-letter topic.
    Moved,
    Failed,
    Returned,
    /// The claim ended because its proc was destroyed or repositioned by a seek.
    Orphaned,
}

impl Topics {
    /// Checks that a change of a proc is allowed.
    pub(super) fn check_change(&self, key: &ProcKey, op: &ProcOp<Bytes>) -> Result<(), TopicError> {
        let Some(proc) = self.now.procs.get(key) else {
            if let ProcOp::Configure { options, creates: true } = op {
                return check_options(options.shared == Some(true), options);
            }
            return matches!(op, ProcOp::Create { .. }).then_some(()).ok_or(TopicError::NoProc);
        };
        let end = self.now.kept(&key.0).end;
        let is_next = |id, count| {
            id == proc.next_claim && proc.idle(end, 0).is_none() && proc.info.next + count <= end
        };
        let fenced_unless = |holds: bool| holds.then_some(()).ok_or(TopicError::Fenced);
        let (id, holder) = match *op {
            ProcOp::Create { .. } | ProcOp::Claim { .. } | ProcOp::Bury(_) if proc.is_shared() => {
                return Err(TopicError::NameTaken);
            }
            ProcOp::Claim { .. } | ProcOp::Bury(_) if proc.info.is_disabled => {
                return Err(TopicError::Disabled);
            }
            ProcOp::Claim { id, count, .. } => return fenced_unless(is_next(id, u64::from(count))),
            ProcOp::Bury(id) => {
                return fenced_unless(is_next(id, 1) && proc.dead_letter().is_some());
            }
            ProcOp::Ack(id) | ProcOp::Reclaim(id) | ProcOp::Return { id, .. }
                if proc.is_shared() || id.is_shared() =>
            {
                return Err(TopicError::NoClaim);
            }
            ProcOp::Ack(id) | ProcOp::Reclaim(id) | ProcOp::End { id, .. } => (id, None),
            ProcOp::Return { id, holder } => (id, holder),
            ProcOp::Configure { ref options, .. } => {
                return check_options(proc.is_shared(), options);
            }
            ProcOp::Create { .. }
            | ProcOp::Destroy
            | ProcOp::Disable
            | ProcOp::Resume
            | ProcOp::Keep
            | ProcOp::Seek(_)
            | ProcOp::StoreError(_) => return Ok(()),
        };
        let claim = self.open_claim(u64::MAX, proc, id)?;
        fenced_unless(holder.is_none_or(|holder| holder == claim.holder))
    }

    /// Returns the claim `id` if it is open after the entry at `index`. `proc` is the state after
    /// that entry.
    pub(super) fn open_claim(
        &self,
        index: u64,
        proc: &Proc,
        id: ClaimId,
    ) -> Result<&Claim, TopicError> {
        let next = proc.next_claim;
        let order = |id: ClaimId| (id.proc & !SHARED, id.number);
        if order(id) >= order(next) || (order(id).0 == order(next).0 && id.proc != next.proc) {
            return Err(TopicError::NoClaim);
        }
        if id.proc != next.proc || id.number < proc.first_claim {
            return Err(TopicError::Fenced);
        }
        let claim = |number| self.claims.get(&(proc.info.topic.clone(), ClaimId { number, ..id }));
        if let Some(open) = claim(id.number).filter(|it| it.fate == Fate::Open || it.ended > index)
        {
            return Ok(open);
        }
        if proc.queue.as_ref().is_some_and(|queue| id.number <= queue.floor) {
            return Err(TopicError::Fenced);
        }
        // A serial proc remembers the outcomes of its last 64 claims. Of the older claims, it
        // remembers only the last unacked one.
        let forgotten = if proc.is_shared() { 0 } else { next.number.saturating_sub(65) };
        let is_acked =
            |number| claim(number).is_some_and(|it| matches!(it.fate, Fate::Acked | Fate::Buried));
        match (id.number..=forgotten.max(id.number)).all(is_acked) {
            true => Err(TopicError::Acked),
            false => Err(TopicError::Fenced),
        }
    }

    /// Applies an allowed change.
    pub(super) fn change_proc(&mut self, key: &ProcKey, op: &ProcOp<Bytes>) {
        match *op {
            ProcOp::Create { offset, ref rules, .. } if !self.now.procs.contains_key(key) => {
                self.create(key, offset, rules.clone())
            }
            ProcOp::Create { ref rules, updates: true, .. } => {
                self.proc(key).info.rules = rules.clone()
            }
            ProcOp::Create { .. } => {}
            ProcOp::Configure { ref options, .. } => self.configure(key, options),
            ProcOp::Destroy => self.destroy(key),
            ProcOp::Disable => self.proc(key).info.is_disabled = true,
            ProcOp::Resume => {
                let Proc { info, pause_ends, last_failure, .. } = self.proc(key);
                *last_failure = None;
                (info.is_disabled, info.reclaims, *pause_ends) = (false, 0, None);
                if let Some((id, _)) = info.claim {
                    self.claims.entry((key.0.clone(), id)).and_modify(|it| it.was_reset = true);
                }
            }
            ProcOp::Keep => self.proc(key).lease_ends = Some(self.stamp + LEASE),
            ProcOp::Seek(offset) => self.seek(key, offset),
            ProcOp::StoreError(ref text) => {
                let proc = self.proc(key);
                proc.last_failure = (!proc.is_shared()).then(|| LastFailure::Error(text.clone()));
            }
            ProcOp::Claim { count, holder, timeout, .. } => {
                self.grant(key, count, holder);
                self.proc(key).claim_ends = timeout.map(|timeout| self.stamp + timeout);
            }
            ProcOp::Bury(id) => {
                self.grant(key, 1, 0);
                self.end_claim(key, id, Fate::Buried, None);
            }
            ProcOp::Ack(id) | ProcOp::End { id, ending: Ending::Ack } => {
                self.end_claim(key, id, Fate::Acked, None)
            }
            ProcOp::Reclaim(id) => self.end_claim(key, id, Fate::Failed, None),
            ProcOp::End { id, ending: Ending::Fail { delay } } => {
                self.end_claim(key, id, Fate::Failed, delay)
            }
            ProcOp::End { id, ending: Ending::Bury } => self.end_claim(key, id, Fate::Moved, None),
            ProcOp::End { id, ending: Ending::Return } => {
                self.end_claim(key, id, Fate::Returned, None)
            }
            ProcOp::Return { id, holder } => {
                self.end_claim(key, id, Fate::Returned, None);
                self.reached.add_if(CoveragePoint::ClaimUndelivered, holder.is_some());
            }
        }
    }

    /// Ends a serial proc's claim, backoff pause and subscription lease if they have expired.
    pub(super) fn time_out(&mut self, key: &ProcKey, parts: &Parts) {
        let (stamp, proc) = (self.stamp, &self.now.procs[key]);
        if proc.timeouts().all(|at| at > stamp) {
            return;
        }
        if parts.pins(key) {
            let Proc { claim_ends, lease_ends, pause_ends, .. } = self.proc(key);
            for at in [claim_ends, lease_ends, pause_ends].into_iter().flatten() {
                *at = (stamp + SECOND).max(*at);
            }
            self.reached.add(CoveragePoint::ClaimPinned);
        } else if proc.lease_ends.is_some_and(|at| at <= stamp) {
            self.destroy(key);
            self.reached.add(CoveragePoint::SubscriptionEnded);
        } else if let Some((id, _)) = proc.info.claim {
            self.end_claim(key, id, Fate::Failed, None);
            self.proc(key).last_failure = (self.version >= 7).then_some(LastFailure::TimedOut);
            self.reached.add(CoveragePoint::ClaimTimedOut);
        } else {
            self.proc(key).pause_ends = None;
            self.reached.add(CoveragePoint::PauseEnded);
        }
        self.on_changed(&key.0);
    }

    /// Records a new claim, and returns its id.
    pub(super) fn issue(
        &mut self,
        key: &ProcKey,
        seqs: Range<u64>,
        attempts: u32,
        holder: u64,
    ) -> ClaimId {
        let (index, wall_ms) = (self.index(), self.wall_ms);
        let proc = self.proc(key);
        let (id, is_dead) = (proc.next_claim, proc.is_shared() && proc.is_exhausted(attempts));
        proc.next_claim.number += 1;
        proc.info.claimed_ms = Some(wall_ms);
        let (name, fate) = (key.1.clone(), Fate::Open);
        let claim = Claim {
            name,
            seqs,
            index,
            fate,
            attempts,
            is_dead,
            was_reset: false,
            timeouts: 0,
            holder,
            ended: 0,
        };
        self.claims.insert((key.0.clone(), id), claim);
        id
    }

    /// Ends an open claim. After a failure, `delay` overrides the backoff.
    pub(super) fn end_claim(&mut self, key: &ProcKey, id: ClaimId, fate: Fate, delay: Option<u64>) {
        let (index, stamp, wall_ms) = (self.index(), self.stamp, self.wall_ms);
        let claim = self.claims.get_mut(&(key.0.clone(), id)).expect("the claim was granted");
        (claim.fate, claim.ended) = (fate, index);
        let claim = claim.clone();
        let proc = self.proc(key);
        if matches!(fate, Fate::Acked | Fate::Buried) {
            proc.info.acked_ms = Some(wall_ms);
        }
        match proc.is_shared() {
            true => proc.end_shared(id.number, &claim, stamp, delay),
            false => proc.end_serial(&claim, stamp, delay),
        }
        if id.is_shared() && fate != Fate::Acked {
            self.unacked.push_back((key.clone(), id.number));
        }
        self.reached.add_if(CoveragePoint::LogBuried, fate == Fate::Buried);
        self.reached.add_if(CoveragePoint::LetterMoved, fate == Fate::Moved && !claim.is_dead);
        self.reached.add_if(CoveragePoint::LetterMovedLate, fate == Fate::Moved && claim.is_dead);
        self.reached.add_if(CoveragePoint::MoveFailed, fate == Fate::Failed && claim.is_dead);
    }

    pub(super) fn proc(&mut self, key: &ProcKey) -> &mut Proc {
        self.state().procs.get_mut(key).expect("the change was allowed")
    }

    fn create(&mut self, key: &ProcKey, offset: Offset, rules: ProcRules<Bytes>) {
        let (topic, name) = key.clone();
        self.topic(&topic).procs_made += 1;
        let next_claim = ClaimId { proc: self.topic(&topic).procs_made, number: 1 };
        let first = self.first_after(&topic, offset);
        let lease_ends = name.starts_with(b"~").then_some(self.stamp + LEASE);
        let info = ProcInfo {
            topic,
            name,
            offset,
            rules,
            is_disabled: false,
            next: first,
            lag: 0,
            claim: None,
            reclaims: 0,
            created_ms: self.wall_ms,
            claimed_ms: None,
            acked_ms: None,
        };
        let proc = Proc {
            info,
            first,
            next_claim,
            backoff: Backoff::default(),
            queue: None,
            first_claim: 1,
            suspect_until: 0,
            was_sought: false,
            claim_ends: None,
            lease_ends,
            pause_ends: None,
            has_jitter: false,
            last_failure: None,
        };
        self.state().procs.insert(key.clone(), proc);
    }

    fn configure(&mut self, key: &ProcKey, options: &GivenOptions) {
        if !self.now.procs.contains_key(key) {
            let on_max_reclaims = match options.shared {
                Some(true) => OnMaxReclaims::DeadLetter([&key.0[..], b"-dead"].concat().into()),
                Some(false) | None => OnMaxReclaims::Disable,
            };
            let rules =
                ProcRules { max_reclaims: 10, reclaim_timeout: Some(10 * SECOND), on_max_reclaims };
            self.create(key, options.offset.unwrap_or(Offset::All), rules);
            if options.shared == Some(true) {
                let has_jitter = self.version >= 7;
                let proc = self.proc(key);
                proc.has_jitter = has_jitter;
                proc.next_claim.proc |= SHARED;
                proc.backoff = Backoff { min: SECOND, max: 600 * SECOND };
                proc.queue = Some(Queue { max_pending: 10_000, ..Queue::default() });
            }
        }
        let Proc { info: ProcInfo { rules, .. }, backoff, queue, .. } = self.proc(key);
        rules.max_reclaims = options.max_reclaims.unwrap_or(rules.max_reclaims);
        rules.reclaim_timeout = options.reclaim_timeout.unwrap_or(rules.reclaim_timeout);
        if let Some(policy) = &options.on_max_reclaims {
            rules.on_max_reclaims = policy.clone();
        }
        *backoff = options.backoff.unwrap_or(*backoff);
        if let Some((queue, most)) = queue.as_mut().zip(options.max_pending) {
            queue.max_pending = most;
        }
    }

    fn destroy(&mut self, key: &ProcKey) {
        self.orphan_claims(key);
        self.unacked.retain(|(of, _)| of != key);
        self.state().procs.remove(key);
    }

    fn seek(&mut self, key: &ProcKey, offset: Offset) {
        let had_claims = self.orphan_claims(key);
        self.reached.add_if(CoveragePoint::SeekFenced, had_claims);
        let next = self.first_after(&key.0, offset).min(self.now.kept(&key.0).end);
        let proc = self.proc(key);
        (proc.info.next, proc.info.reclaims, proc.suspect_until) = (next, 0, 0);
        (proc.was_sought, proc.pause_ends, proc.last_failure) = (true, None, None);
        match &mut proc.queue {
            Some(queue) => queue.retries.clear(),
            // Skip a claim number, so that records offered before the seek cannot be claimed.
            None => proc.next_claim.number += 1,
        }
    }

    /// Ends all open claims of a proc. Returns whether it had any.
    fn orphan_claims(&mut self, key: &ProcKey) -> bool {
        let open = self.now.procs[key].open_claims();
        open.iter().for_each(|id| self.end_claim(key, *id, Fate::Orphaned, None));
        !open.is_empty()
    }

    fn grant(&mut self, key: &ProcKey, count: u32, holder: u64) {
        let ProcInfo { next, reclaims, .. } = self.now.procs[key].info;
        let id = self.issue(key, next..next + u64::from(count), reclaims, holder);
        self.proc(key).info.claim = Some((id, count));
    }
}

impl Proc {
    pub(in crate::oracle) fn is_shared(&self) -> bool {
        self.queue.is_some()
    }

    /// The reason why the proc has nothing to deliver at shard time `stamp`, or `None` if it can
    /// deliver a record. `end` is the end of the proc's topic.
    pub(super) fn idle(&self, end: u64, stamp: u64) -> Option<Idle> {
        if self.info.is_disabled {
            return Some(Idle::Disabled);
        }
        let has_new = self.info.next < end;
        let has_any = match &self.queue {
            Some(queue) => {
                let has_new = has_new && queue.room_for_new > 0;
                queue.room() > 0 && (has_new || queue.due_retry(stamp).is_some())
            }
            None => has_new && self.info.claim.is_none() && self.pause_ends.is_none(),
        };
        (!has_any).then_some(Idle::Nothing)
    }

    /// The shard times at which the open claims, the backoff pause and the subscription lease
    /// expire.
    pub(super) fn timeouts(&self) -> impl Iterator<Item = u64> {
        let shared = self.queue.iter().flat_map(|queue| queue.open.values().map(|open| open.ends));
        [self.claim_ends, self.lease_ends, self.pause_ends].into_iter().flatten().chain(shared)
    }

    pub(super) fn open_claims(&self) -> Vec<ClaimId> {
        let shared = self.queue.iter().flat_map(|queue| queue.open.keys());
        let shared = shared.map(|&number| ClaimId { number, ..self.next_claim });
        shared.chain(self.info.claim.map(|(id, _)| id)).collect()
    }

    pub(in crate::oracle) fn dead_letter_topic(&self) -> Option<Bytes> {
        let OnMaxReclaims::DeadLetter(topic) = &self.info.rules.on_max_reclaims else {
            return None;
        };
        Some(topic.clone())
    }

    /// Whether a record with this number of failed attempts must become a dead letter.
    pub(super) fn is_exhausted(&self, attempts: u32) -> bool {
        self.dead_letter_topic().is_some() && attempts >= self.info.rules.max_reclaims
    }

    /// The dead-letter topic, if the next record of a serial proc must move there.
    pub(super) fn dead_letter(&self) -> Option<Bytes> {
        let is_dead = self.info.next < self.suspect_until && self.is_exhausted(self.info.reclaims);
        self.dead_letter_topic().filter(|_| is_dead)
    }

    /// The backoff after this number of failures.
    pub(super) fn delay(&self, failures: u32) -> u64 {
        let Backoff { min, max } = self.backoff;
        (1..failures).fold(min, |delay, _| max.min(2 * delay))
    }

    fn end_serial(&mut self, claim: &Claim, stamp: u64, delay: Option<u64>) {
        if claim.fate != Fate::Returned {
            self.last_failure = None;
        }
        let Self { info, claim_ends, suspect_until, .. } = self;
        (info.claim, *claim_ends) = (None, None);
        match (claim.fate, &info.rules.on_max_reclaims) {
            (Fate::Acked | Fate::Buried | Fate::Moved, _) => {
                (info.next, info.reclaims) = (claim.seqs.end, 0)
            }
            (Fate::Failed, OnMaxReclaims::DeadLetter(_)) => {
                *suspect_until = claim.seqs.end.max(*suspect_until);
                info.reclaims = if claim.seqs.clone().count() == 1 { info.reclaims + 1 } else { 0 };
            }
            (Fate::Failed, then) => {
                info.reclaims += 1;
                info.is_disabled |=
                    *then == OnMaxReclaims::Disable && info.reclaims >= info.rules.max_reclaims;
            }
            (Fate::Open | Fate::Returned | Fate::Orphaned, _) => {}
        }
        let delay = delay.unwrap_or(self.delay(self.info.reclaims));
        if claim.fate == Fate::Failed && delay > 0 && self.dead_letter().is_none() {
            self.pause_ends = Some(stamp + delay);
        }
    }
}

/// Checks that the options are valid for the kind of proc, shared or serial.
fn check_options(is_shared: bool, options: &GivenOptions) -> Result<(), TopicError> {
    let needs_serial = options.shared == Some(false)
        || options.reclaim_timeout == Some(None)
        || options.on_max_reclaims == Some(OnMaxReclaims::Disable);
    let needs_shared = options.shared == Some(true) || options.max_pending.is_some();
    let is_wrong = if is_shared { needs_serial } else { needs_shared };
    if is_wrong { Err(TopicError::WrongKind) } else { Ok(()) }
}

/// The bit of `ClaimId::proc` that marks a shared proc.
const SHARED: u64 = 1 << 63;
/// How long a subscription lasts without a renewal.
const LEASE: u64 = 60 * SECOND;

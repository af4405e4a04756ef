//! The state of one proc and its transitions.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{OnMaxReclaims, ProcOp, ProcRules, SUBSCRIPTION_LEASE, TopicError};
use super::id::{ClaimId, LogId, Offset};
use super::query::{Idle, ProcInfo};
use crate::shard::state::COUNTER_MAX;

/// The stored state of a proc, a named durable consumer of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::shard) struct Proc {
    /// The proc's number among those created for the topic.
    number: u64,
    offset: Offset,
    pub(super) rules: ProcRules<Bytes>,
    pub(super) is_disabled: bool,
    /// The `seq` of the first record that is not acked.
    pub(super) next: u64,
    /// Whether the starting offset is a timestamp or id that no record of the topic has passed yet.
    pub(super) is_early: bool,
    /// The number of the last claim.
    claims: u64,
    /// Bit n is set if claim `claims - n` was acked.
    acked: u64,
    /// The number of the newest unacked claim that is older than the 64 claims that `acked` covers.
    unacked: u64,
    claim: Option<Claim>,
    pub(super) reclaims: u32,
    /// Records before this `seq` are delivered one at a time, to identify the one that fails.
    suspect_until: u64,
    /// The shard time at which a subscription expires; `None` for any other proc.
    lease: Option<u64>,
    created_ms: u64,
    claimed_ms: Option<u64>,
    acked_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Claim {
    count: u32,
    holder: u64,
    ends: Option<u64>,
}

/// The shard time and the leader's wall clock of an entry.
#[derive(Clone, Copy)]
pub(super) struct Clocks {
    pub(super) stamp: u64,
    pub(super) wall_ms: u64,
}

impl Proc {
    /// Creates a proc at the start of its topic.
    pub(super) fn new(
        number: u64,
        offset: Offset,
        rules: &ProcRules<&[u8]>,
        is_subscription: bool,
        now: Clocks,
    ) -> Self {
        let lease = is_subscription.then(|| now.stamp.saturating_add(SUBSCRIPTION_LEASE));
        let (rules, created_ms) = (owned(rules), now.wall_ms);
        Self { number, offset, rules, lease, created_ms, ..Self::default() }
    }

    /// Returns the reason why the proc cannot offer records, or `None` if it can. `end` is the
    /// topic's next `seq`.
    pub(super) fn idle(&self, end: u64) -> Option<Idle> {
        if self.is_disabled {
            return Some(Idle::Disabled);
        }
        (self.claim.is_some() || self.next >= end).then_some(Idle::Nothing)
    }

    pub(super) fn next_claim(&self) -> ClaimId {
        ClaimId { proc: self.number, number: self.claims + 1 }
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.next < self.suspect_until
    }

    /// Returns the dead-letter topic if the next record must move there.
    pub(super) fn dead_letter(&self) -> Option<&Bytes> {
        let OnMaxReclaims::DeadLetter(topic) = &self.rules.on_max_reclaims else { return None };
        (self.is_suspect() && self.reclaims >= self.rules.max_reclaims).then_some(topic)
    }

    /// Checks that a change is allowed. `end` is the topic's next `seq`.
    pub(super) fn allows(&self, op: &ProcOp<&[u8]>, end: u64) -> Result<(), TopicError> {
        let is_offered = |id| id == self.next_claim() && self.idle(end).is_none();
        let holds = match *op {
            ProcOp::Claim { .. } | ProcOp::Bury(_) if self.is_disabled => {
                return Err(TopicError::Disabled);
            }
            ProcOp::Claim { id, count, .. } => {
                is_offered(id) && u64::from(count) <= end - self.next
            }
            ProcOp::Bury(id) => is_offered(id) && self.dead_letter().is_some(),
            ProcOp::Ack(id) | ProcOp::Reclaim(id) => return self.open_claim(id).map(|_| ()),
            ProcOp::Return { id, holder } => {
                let claim = self.open_claim(id)?;
                holder.is_none_or(|holder| holder == claim.holder)
            }
            ProcOp::Create { .. }
            | ProcOp::Destroy
            | ProcOp::Disable
            | ProcOp::Resume
            | ProcOp::Keep => true,
        };
        if holds { Ok(()) } else { Err(TopicError::Fenced) }
    }

    /// Applies an allowed change. Returns `None` if the proc is destroyed.
    pub(super) fn change(mut self, op: &ProcOp<&[u8]>, now: Clocks) -> Option<Self> {
        let after = |time: u64| now.stamp.saturating_add(time);
        match *op {
            ProcOp::Create { ref rules, updates: true, .. } => self.rules = owned(rules),
            ProcOp::Create { .. } => {}
            ProcOp::Destroy => return None,
            ProcOp::Disable => self.is_disabled = true,
            ProcOp::Resume => (self.is_disabled, self.reclaims) = (false, 0),
            ProcOp::Keep => self.lease = self.lease.map(|_| after(SUBSCRIPTION_LEASE)),
            ProcOp::Claim { count, holder, timeout, .. } => {
                self.grant(Claim { count, holder, ends: timeout.map(after) }, now);
            }
            ProcOp::Bury(_) => {
                self.grant(Claim { count: 1, holder: 0, ends: None }, now);
                self.ack(now);
            }
            ProcOp::Ack(_) => self.ack(now),
            ProcOp::Reclaim(_) => self.fail(),
            ProcOp::Return { .. } => self.claim = None,
        }
        Some(self)
    }

    /// Returns when the claim or the subscription's lease expires.
    pub(super) fn due(&self) -> Option<u64> {
        self.claim.and_then(|claim| claim.ends).into_iter().chain(self.lease).min()
    }

    /// Fails the open claim once the time that `due` returned has come. Returns `None` if the proc
    /// is a subscription whose lease has ended.
    pub(super) fn time_out(mut self, now: u64) -> Option<Self> {
        self.fail();
        self.lease.is_none_or(|ends| ends > now).then_some(self)
    }

    /// Delays the expiry of the claim and of the lease to at least `until`.
    pub(super) fn postpone(mut self, until: u64) -> Self {
        let claim = self.claim.iter_mut().flat_map(|claim| &mut claim.ends);
        for ends in claim.chain(&mut self.lease) {
            *ends = until.max(*ends);
        }
        self
    }

    /// Fences all earlier claims, without counting a failure. Returns `None` for a subscription.
    pub(super) fn end_claims(mut self, raise: impl Fn(&mut u64)) -> Option<Self> {
        raise(&mut self.claims);
        (self.claim, self.acked, self.unacked) = (None, 0, self.claims);
        self.lease.is_none().then_some(self)
    }

    /// Advances a proc with `is_early` set past the new records in `first..end` that its starting
    /// offset excludes.
    pub(super) fn pass_over(&mut self, first: LogId, end: u64) {
        self.next =
            (first.seq..end).find(|&seq| self.offset.takes(LogId { seq, ..first })).unwrap_or(end);
        self.is_early = self.next == end;
    }

    pub(super) fn info(&self, topic: Bytes, name: Bytes, end: u64) -> ProcInfo {
        let id = ClaimId { proc: self.number, number: self.claims };
        ProcInfo {
            topic,
            name,
            offset: self.offset,
            rules: self.rules.clone(),
            is_disabled: self.is_disabled,
            next: self.next,
            lag: end.saturating_sub(self.next),
            claim: self.claim.map(|claim| (id, claim.count)),
            reclaims: self.reclaims,
            created_ms: self.created_ms,
            claimed_ms: self.claimed_ms,
            acked_ms: self.acked_ms,
        }
    }

    pub(super) fn is_sound(&self) -> bool {
        self.claims < COUNTER_MAX && (self.claim.is_none() || self.next < COUNTER_MAX)
    }

    fn open_claim(&self, id: ClaimId) -> Result<Claim, TopicError> {
        if id.number == 0 || id >= self.next_claim() {
            return Err(TopicError::NoClaim);
        }
        if id.proc != self.number {
            return Err(TopicError::Fenced);
        }
        match (self.claims - id.number, self.claim) {
            (0, Some(claim)) => Ok(claim),
            (back @ ..64, _) if (self.acked >> back) & 1 == 1 => Err(TopicError::Acked),
            (64.., _) if id.number > self.unacked => Err(TopicError::Acked),
            _ => Err(TopicError::Fenced),
        }
    }

    fn grant(&mut self, claim: Claim, now: Clocks) {
        self.claims += 1;
        if self.acked >> 63 == 0 {
            self.unacked = self.claims.saturating_sub(64);
        }
        self.acked <<= 1;
        (self.claim, self.claimed_ms) = (Some(claim), Some(now.wall_ms));
    }

    fn ack(&mut self, now: Clocks) {
        let Some(claim) = self.claim.take() else { return };
        self.next += u64::from(claim.count);
        self.acked |= 1;
        (self.reclaims, self.acked_ms) = (0, Some(now.wall_ms));
    }

    fn fail(&mut self) {
        let Some(claim) = self.claim.take() else { return };
        self.reclaims = self.reclaims.saturating_add(1);
        match self.rules.on_max_reclaims {
            OnMaxReclaims::Disable => self.is_disabled |= self.reclaims >= self.rules.max_reclaims,
            OnMaxReclaims::Continue => {}
            OnMaxReclaims::DeadLetter(_) => {
                self.suspect_until = self.suspect_until.max(self.next + u64::from(claim.count));
                if claim.count > 1 {
                    self.reclaims = 0; // It is unknown which record failed.
                }
            }
        }
    }
}

fn owned(rules: &ProcRules<&[u8]>) -> ProcRules<Bytes> {
    let ProcRules { max_reclaims, reclaim_timeout, .. } = *rules;
    let on_max_reclaims = match rules.on_max_reclaims {
        OnMaxReclaims::Disable => OnMaxReclaims::Disable,
        OnMaxReclaims::Continue => OnMaxReclaims::Continue,
        OnMaxReclaims::DeadLetter(to) => OnMaxReclaims::DeadLetter(Bytes::copy_from_slice(to)),
    };
    ProcRules { max_reclaims, reclaim_timeout, on_max_reclaims }
}

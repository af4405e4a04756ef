//! The state of one proc and its transitions. The claims of a shared proc are in `deliveries.rs`.
//!
//! A *claim* is a batch of records that a proc has handed out for processing. A *serial* proc has
//! one open claim at a time, and a *shared* proc can have many. A *subscription* is a proc that
//! expires unless its lease is renewed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

use super::command::{Ending, OnMaxReclaims, ProcOp, ProcRules, SUBSCRIPTION_LEASE, TopicError};
use super::id::{ClaimId, LogId, Offset};
use super::options::{Backoff, GivenOptions, PENDING_DEFAULT};
use super::query::{Idle, LastFailure, ProcInfo};
use super::{is_default, or_default};
use crate::format;
use crate::shard::state::COUNTER_MAX;

/// The stored state of a proc, a named durable consumer of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::shard) struct Proc {
    /// The sequence number of the proc among all procs created for the topic.
    number: u64,
    offset: Offset,
    pub(super) rules: ProcRules<Bytes>,
    pub(super) is_disabled: bool,
    /// The `seq` of the first record that is not acked. For a shared proc, the `seq` of the first
    /// record that was never claimed.
    pub(super) next: u64,
    /// Whether the starting offset is a timestamp or an id, and the topic has no record after that
    /// position yet.
    pub(super) is_early: bool,
    /// The number of the last claim.
    claims: u64,
    /// Bit n is set if claim `claims - n` was acked.
    acked: u64,
    /// The number of the newest unacked claim that is too old for the 64 bits of `acked`. For a
    /// shared proc, this field is the *floor*: the proc may have forgotten the outcome of any claim
    /// up to this number.
    unacked: u64,
    claim: Option<Claim>,
    pub(super) reclaims: u32,
    /// Records before this `seq` are delivered one at a time, to identify the record that fails.
    suspect_until: u64,
    /// The shard time at which a subscription expires; `None` for any other proc.
    lease: Option<u64>,
    created_ms: u64,
    claimed_ms: Option<u64>,
    acked_ms: Option<u64>,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "or_default")]
    extras: Extras,
}

/// The fields of a [`Proc`] that version 6 added. They are stored only if one of them is set, so
/// that other procs keep the encoding of version 4.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Extras {
    /// Set if and only if the proc is shared.
    max_pending: Option<u32>,
    backoff: Backoff,
    /// The shard time at which a serial proc's backoff ends. The proc offers no records until then.
    paused_until: Option<u64>,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "or_default")]
    failures: Failures,
}

/// The fields of a [`Proc`] that version 7 added. They are stored only if one of them is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Failures {
    /// The largest part of its backoff, in thousandths, by which a shared proc shortens a delay.
    jitter: u16,
    /// The cause of a serial proc's latest failure, until the proc moves on or is resumed.
    last: Option<LastFailure>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Claim {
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
    pub(super) fn new(number: u64, offset: Offset, is_subscription: bool, now: Clocks) -> Self {
        let lease = is_subscription.then(|| now.stamp.saturating_add(SUBSCRIPTION_LEASE));
        Self { number, offset, lease, created_ms: now.wall_ms, ..Self::default() }
    }

    /// Makes a new proc serial or shared, as `options` specify, and applies the matching defaults.
    pub(super) fn with_defaults(mut self, topic: &[u8], options: &GivenOptions) -> Self {
        self.rules = options.default_rules(topic);
        if options.shared == Some(true) {
            (self.extras.max_pending, self.extras.backoff) =
                (Some(PENDING_DEFAULT), Backoff::SHARED);
        }
        self
    }

    /// Gives a new shared proc the default jitter.
    pub(super) fn with_jitter(mut self) -> Self {
        self.extras.failures.jitter = if self.is_shared() { JITTER_DEFAULT } else { 0 };
        self
    }

    /// The jitter, in thousandths of the backoff.
    pub(super) fn jitter(&self) -> u16 {
        self.extras.failures.jitter
    }

    pub(super) fn set_jitter(&mut self, jitter: u16) {
        self.extras.failures.jitter = jitter;
    }

    pub(super) fn is_shared(&self) -> bool {
        self.extras.max_pending.is_some()
    }

    /// The maximum number of records in the open claims of a shared proc.
    pub(super) fn max_pending(&self) -> u32 {
        self.extras.max_pending.unwrap_or(0)
    }

    pub(super) fn backoff(&self) -> Backoff {
        self.extras.backoff
    }

    /// The backoff of a record of a shared proc, shortened by its jitter. Records that failed
    /// together thus do not return together.
    pub(super) fn jittered_delay(&self, seq: u64, attempts: u32) -> u64 {
        let delay = self.extras.backoff.delay(attempts);
        let input = [self.number, seq, attempts.into()].map(u64::to_be_bytes);
        let spread = delay / 1000 * u64::from(self.extras.failures.jitter.min(1000));
        delay - XxHash64::oneshot(0, input.as_flattened()) % (spread + 1)
    }

    pub(super) fn last_failure(&self) -> Option<LastFailure> {
        self.extras.failures.last.clone()
    }

    pub(super) fn floor(&self) -> u64 {
        self.unacked
    }

    /// Raises the floor of a shared proc to at least this claim number.
    pub(super) fn with_floor(self, number: u64) -> Self {
        Self { unacked: self.unacked.max(number), ..self }
    }

    /// Issues the next claim number of a shared proc.
    pub(super) fn issue(&mut self, wall_ms: u64) -> u64 {
        (self.claims, self.claimed_ms) = (self.claims + 1, Some(wall_ms));
        self.claims
    }

    /// Returns the reason why a serial proc offers nothing, or `None` if it has records. `end`
    /// is the topic's next `seq`.
    pub(super) fn idle(&self, end: u64) -> Option<Idle> {
        if self.is_disabled {
            return Some(Idle::Disabled);
        }
        let is_paused = self.extras.paused_until.is_some();
        (self.claim.is_some() || is_paused || self.next >= end).then_some(Idle::Nothing)
    }

    pub(super) fn next_claim(&self) -> ClaimId {
        let kind = if self.is_shared() { ClaimId::SHARED } else { 0 };
        ClaimId { proc: self.number | kind, number: self.claims + 1 }
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.next < self.suspect_until
    }

    /// Returns the dead-letter topic if the next record must move there.
    pub(super) fn dead_letter(&self) -> Option<&Bytes> {
        self.dead_letter_topic()
            .filter(|_| self.is_suspect() && self.reclaims >= self.rules.max_reclaims)
    }

    pub(super) fn dead_letter_topic(&self) -> Option<&Bytes> {
        if let OnMaxReclaims::DeadLetter(topic) = &self.rules.on_max_reclaims {
            Some(topic)
        } else {
            None
        }
    }

    /// Checks that a change is allowed. `end` is the topic's next `seq`. `Topics::check_claim`
    /// checks an `End`.
    pub(super) fn allows(&self, op: &ProcOp<&[u8]>, end: u64) -> Result<(), TopicError> {
        let is_offered = |id| id == self.next_claim() && self.idle(end).is_none();
        let holds = match *op {
            ProcOp::Create { .. } | ProcOp::Claim { .. } | ProcOp::Bury(_) if self.is_shared() => {
                return Err(TopicError::NameTaken);
            }
            ProcOp::Ack(_) | ProcOp::Reclaim(_) | ProcOp::Return { .. } if self.is_shared() => {
                return Err(TopicError::NoClaim);
            }
            ProcOp::Configure { ref options, .. } => return self.check_options(options),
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
            | ProcOp::Keep
            | ProcOp::Seek(_)
            | ProcOp::End { .. }
            | ProcOp::StoreError(_) => true,
        };
        if holds { Ok(()) } else { Err(TopicError::Fenced) }
    }

    /// Applies an allowed change. Returns `None` if the proc is destroyed. The caller must set
    /// `next` for a `Seek`, and must update the claims and retries of a shared proc.
    pub(super) fn change(mut self, op: &ProcOp<&[u8]>, now: Clocks) -> Option<Self> {
        let after = |time: u64| now.stamp.saturating_add(time);
        match *op {
            ProcOp::Create { ref rules, updates: true, .. } => self.rules = owned(rules),
            ProcOp::Create { .. } => {}
            ProcOp::Destroy => return None,
            ProcOp::Disable => self.is_disabled = true,
            ProcOp::Resume => {
                (self.is_disabled, self.reclaims, self.extras.paused_until) = (false, 0, None);
                self.extras.failures.last = None;
            }
            ProcOp::Keep => self.lease = self.lease.map(|_| after(SUBSCRIPTION_LEASE)),
            ProcOp::Claim { count, holder, timeout, .. } => {
                self.grant(Claim { count, holder, ends: timeout.map(after) }, now);
            }
            ProcOp::Bury(_) => {
                self.grant(Claim { count: 1, holder: 0, ends: None }, now);
                self.ack(now);
            }
            ProcOp::Ack(_) | ProcOp::End { ending: Ending::Ack, .. } => self.ack(now),
            ProcOp::Reclaim(_) => self.fail(None, now.stamp),
            ProcOp::End { ending: Ending::Fail { delay }, .. } => self.fail(delay, now.stamp),
            ProcOp::Return { .. } | ProcOp::End { ending: Ending::Return, .. } => self.claim = None,
            ProcOp::End { ending: Ending::Bury, .. } => self.advance(),
            ProcOp::Configure { ref options, .. } => {
                self.rules = options.over(&self.rules);
                self.extras.max_pending = options.max_pending.or(self.extras.max_pending);
                self.extras.backoff = options.backoff.unwrap_or(self.extras.backoff);
            }
            ProcOp::Seek(_) => {
                // Use up a claim number. Otherwise records that were offered before the seek could
                // still be claimed, and their ack would skip records that were never delivered.
                if !self.is_shared() {
                    self.next_number();
                }
                (self.claim, self.reclaims, self.suspect_until) = (None, 0, 0);
                (self.is_early, self.extras.paused_until) = (false, None);
                self.extras.failures.last = None;
            }
            ProcOp::StoreError(_) if self.is_shared() => {}
            ProcOp::StoreError(text) => {
                self.extras.failures.last = Some(LastFailure::Error(Bytes::copy_from_slice(text)));
            }
        }
        Some(self)
    }

    /// Returns the earliest time at which the claim, the backoff or the subscription's lease ends.
    pub(super) fn due(&self) -> Option<u64> {
        let claim = self.claim.and_then(|claim| claim.ends);
        [claim, self.lease, self.extras.paused_until].into_iter().flatten().min()
    }

    /// Ends the backoff and fails the open claim, if any. Call it at the time that `due` returned.
    /// Returns `None` if the proc is a subscription whose lease has ended. `version` is that of the
    /// entry.
    pub(super) fn time_out(mut self, now: u64, version: u8) -> Option<Self> {
        let stores_cause = self.claim.is_some() && version >= format::STORES_FAILURES;
        self.extras.paused_until = None;
        self.fail(None, now);
        if stores_cause {
            self.extras.failures.last = Some(LastFailure::TimedOut);
        }
        self.lease.is_none_or(|ends| ends > now).then_some(self)
    }

    /// Extends the open claim, the backoff and the subscription's lease to at least `until`.
    pub(super) fn postpone(mut self, until: u64) -> Self {
        let claim = self.claim.iter_mut().flat_map(|claim| &mut claim.ends);
        for ends in claim.chain(&mut self.lease).chain(&mut self.extras.paused_until) {
            *ends = until.max(*ends);
        }
        self
    }

    /// Delays the timeout of a serial proc's open claim to at least `until`.
    pub(super) fn extend(&mut self, until: u64) {
        for ends in self.claim.iter_mut().flat_map(|claim| &mut claim.ends) {
            *ends = until.max(*ends);
        }
    }

    /// Invalidates all earlier claims, without counting a failure. Returns `None` for a
    /// subscription.
    pub(super) fn end_claims(mut self, raise: impl Fn(&mut u64)) -> Option<Self> {
        raise(&mut self.claims);
        (self.claim, self.acked, self.unacked) = (None, 0, self.claims);
        self.extras.paused_until = None;
        self.lease.is_none().then_some(self)
    }

    /// Advances the proc past those records in `first..end` that precede its starting offset. The
    /// proc must have `is_early` set.
    pub(super) fn pass_over(&mut self, first: LogId, end: u64) {
        self.next =
            (first.seq..end).find(|&seq| self.offset.takes(LogId { seq, ..first })).unwrap_or(end);
        self.is_early = self.next == end;
    }

    /// Describes the proc. `next` is its first unfinished record.
    pub(super) fn info(&self, topic: Bytes, name: Bytes, next: u64, lag: u64) -> ProcInfo {
        let id = ClaimId { proc: self.number, number: self.claims };
        ProcInfo {
            topic,
            name,
            offset: self.offset,
            rules: self.rules.clone(),
            is_disabled: self.is_disabled,
            next,
            lag,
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

    /// The number of records in a serial proc's open claim.
    pub(super) fn claimed(&self) -> u32 {
        self.claim.map_or(0, |claim| claim.count)
    }

    /// Checks that the claim was issued by this proc, rather than by an earlier proc of the same
    /// name.
    pub(super) fn check_issued(&self, id: ClaimId) -> Result<(), TopicError> {
        let proc = id.proc & !ClaimId::SHARED;
        if id.number == 0 || (proc, id.number) > (self.number, self.claims) {
            Err(TopicError::NoClaim)
        } else if proc != self.number {
            Err(TopicError::Fenced)
        } else if id.is_shared() != self.is_shared() {
            Err(TopicError::NoClaim)
        } else {
            Ok(())
        }
    }

    /// Checks that options suit the kind of this proc.
    pub(super) fn check_options(&self, options: &GivenOptions) -> Result<(), TopicError> {
        let rules = options.over(&self.rules);
        let suit = match self.is_shared() {
            true => {
                rules.reclaim_timeout.is_some() && rules.on_max_reclaims != OnMaxReclaims::Disable
            }
            false => options.max_pending.is_none(),
        };
        let is_same = options.shared.is_none_or(|shared| shared == self.is_shared());
        if suit && is_same { Ok(()) } else { Err(TopicError::WrongKind) }
    }

    /// Returns a serial proc's claim if it is open.
    pub(super) fn open_claim(&self, id: ClaimId) -> Result<Claim, TopicError> {
        if id.is_shared() {
            return Err(TopicError::NoClaim);
        }
        self.check_issued(id)?;
        match (self.claims - id.number, self.claim) {
            (0, Some(claim)) => Ok(claim),
            (back @ ..64, _) if (self.acked >> back) & 1 == 1 => Err(TopicError::Acked),
            (64.., _) if id.number > self.unacked => Err(TopicError::Acked),
            _ => Err(TopicError::Fenced),
        }
    }

    fn grant(&mut self, claim: Claim, now: Clocks) {
        self.next_number();
        (self.claim, self.claimed_ms) = (Some(claim), Some(now.wall_ms));
    }

    /// Issues the next claim number of a serial proc.
    fn next_number(&mut self) {
        self.claims += 1;
        if self.acked >> 63 == 0 {
            self.unacked = self.claims.saturating_sub(64);
        }
        self.acked <<= 1;
    }

    fn ack(&mut self, now: Clocks) {
        self.advance();
        self.acked |= 1;
        self.acked_ms = Some(now.wall_ms);
    }

    /// Moves a serial proc past the records of its open claim.
    fn advance(&mut self) {
        let Some(claim) = self.claim.take() else { return };
        self.next += u64::from(claim.count);
        self.reclaims = 0;
        self.extras.failures.last = None;
    }

    /// Fails a serial proc's open claim. `delay` overrides the backoff.
    fn fail(&mut self, delay: Option<u64>, now: u64) {
        let Some(claim) = self.claim.take() else { return };
        self.reclaims = self.reclaims.saturating_add(1);
        self.extras.failures.last = None;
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
        let delay = delay.unwrap_or(self.extras.backoff.delay(self.reclaims));
        if delay > 0 && self.dead_letter().is_none() {
            self.extras.paused_until = Some(now.saturating_add(delay));
        }
    }
}

pub(super) fn owned(rules: &ProcRules<&[u8]>) -> ProcRules<Bytes> {
    let ProcRules { max_reclaims, reclaim_timeout, .. } = *rules;
    let on_max_reclaims = match rules.on_max_reclaims {
        OnMaxReclaims::Disable => OnMaxReclaims::Disable,
        OnMaxReclaims::Continue => OnMaxReclaims::Continue,
        OnMaxReclaims::DeadLetter(to) => OnMaxReclaims::DeadLetter(Bytes::copy_from_slice(to)),
    };
    ProcRules { max_reclaims, reclaim_timeout, on_max_reclaims }
}

/// The jitter of a new shared proc, in thousandths of its backoff.
const JITTER_DEFAULT: u16 = 200;

//! Early redials by a client that has no link.
//!
//! A seed may stand for several members, as behind a load balancer. A frozen member still accepts
//! connections, so one unlucky dial would cost the whole handshake timeout. The client therefore
//! dials the seed again after [`STAGGER`], and doubles that time with each further stall.
//!
//! 1. A dial that has not connected continues beside the new one. The first to connect is used.
//! 2. A connection that awaits its `Welcome` is closed first. If two `Hello`s reached one member,
//!    the second would replace a link that the client already uses.
//! 3. If dials may not overlap, as with a custom transport, only rule 2 applies, and only once the
//!    client has had a link. Such a transport may always be slow, and no lease is at risk before.
//!
//! A client also dials a member at once when a call needs it as a leader. Otherwise a member that
//! leads again soon after a restart would be unreachable for the rest of the client's backoff.

use core::time::Duration;

use super::{Links, STAGGER, Target, TargetState};
use crate::ids::MemberId;
use crate::time::Instant;

impl Links {
    /// How long an attempt at this target may take before the next begins, if less than the
    /// handshake timeout.
    pub(super) fn stall_time(&self, number: u64) -> Option<Duration> {
        let is_urgent = self.overlaps_dials || !self.reached.is_empty();
        let target = self.targets.get(&number).filter(|_| is_urgent)?;
        let applies = self.redials_early && self.up.is_empty() && target.member.is_none();
        let time = STAGGER * (1 << target.stalls.min(DOUBLINGS_MAX));
        (applies && target.stalls < DOUBLINGS_MAX && time < self.timers.handshake).then_some(time)
    }

    /// When a target's dial counts as stalled.
    pub(super) fn stalls_at(&self, number: u64, target: &Target) -> Option<Instant> {
        let TargetState::Dialling(_) = target.state else { return None };
        Some(target.dialled_at + self.stall_time(number).filter(|_| self.overlaps_dials)?)
    }

    /// Rule 1: makes the targets whose dial has stalled due again.
    pub(super) fn redial_stalled(&mut self, now: Instant) {
        while let Some((&number, _)) = (self.targets.iter())
            .find(|(number, target)| self.stalls_at(**number, target).is_some_and(|at| at <= now))
        {
            let target = self.targets.get_mut(&number).expect("the target was just found");
            if let TargetState::Dialling(dial) = target.state {
                target.earlier_dials.push(dial);
            }
            target.stalls += 1;
            target.state = TargetState::Idle { dial_at: now };
        }
    }

    /// Dials a member now instead of after its backoff, at most once per two `redial_min`.
    pub(crate) fn hurry(&mut self, now: Instant, member: MemberId) {
        for target in self.targets.values_mut().filter(|target| target.member == Some(member)) {
            if let TargetState::Idle { dial_at } = &mut target.state {
                *dial_at = (*dial_at).min(now.max(target.dialled_at + self.timers.redial_min * 2));
            }
        }
    }
}

/// Bounds the concurrent dials of one seed.
const DOUBLINGS_MAX: u32 = 5;

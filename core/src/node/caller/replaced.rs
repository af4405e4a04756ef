//! Detects that another cluster of the same name has replaced this node's, as after a restore:
//!
//! 1. It answers at the registered addresses of a majority of the storing members.
//! 2. It has answered at a *seed* (a configured address) for [`WAIT_MAX`], while no storing member
//!    was reachable. A seed may be a host name or a load balancer, which outlives the members'
//!    addresses. The wait gives it time to lead to an old member.
//!
//! No call can succeed then. A call with an ordinary timeout is left to expire, because the old
//! members may return. A longer wait ends early with `Failure::Deadline`, so that its program
//! learns of the problem. The node keeps dialling, so a wait that begins later ends too.
//!
//! # Limits
//! Rule 2 does not apply to a surviving member that stores data, or to the nodes that reach it.

use alloc::string::String;
use core::time::Duration;

use super::{Caller, Context};
use crate::ordered::OrdMap;
use crate::time::Instant;

/// The recent refusals of this node by another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Replacement {
    /// When the refusal at each address is forgotten.
    refusals: OrdMap<String, Instant>,
    /// Rule 1 holds until this time.
    until: Instant,
    at_seeds: Option<Streak>,
}

/// The refusals at seeds since a storing member was last reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Streak {
    first: Instant,
    last: Instant,
    /// The streak ends at this time, unless another refusal comes first.
    expires: Instant,
}

impl Replacement {
    /// Ends the streak once a storing member is reachable. Runs on each tick.
    pub(super) fn check_members(&mut self, cx: &Context<'_>) {
        self.at_seeds.take_if(|_| cx.cluster.storing().iter().any(|it| cx.peers.is_reached(it.0)));
    }

    fn on_refused(&mut self, cx: &Context<'_>, address: String) {
        let now = cx.now;
        let ttl = cx.config.timers.redial_max.saturating_mul(2).max(REFUSAL_TTL_MIN);
        if cx.peers.links().is_seed(&address) {
            let first = self.at_seeds.filter(|it| now < it.expires).map_or(now, |it| it.first);
            // A seed may also lead to dead addresses, whose dials must time out in between.
            self.at_seeds = Some(Streak { first, last: now, expires: now + ttl + WAIT_MAX });
            self.check_members(cx);
        }
        self.refusals.retain(|_, expires| now < *expires);
        self.refusals.insert(address, now + ttl);
        let members = cx.cluster.storing();
        let refusing = members.iter().filter(|(_, at)| self.refusals.contains_key(*at)).count();
        if refusing * 2 > members.len() {
            self.until = now + ttl;
        }
    }
}

impl Caller {
    pub(in crate::node) fn is_replaced(&self, now: Instant) -> bool {
        let is_lasting = |it: Streak| now < it.expires && it.last.since(it.first) >= WAIT_MAX;
        now < self.replacement.until || self.replacement.at_seeds.is_some_and(is_lasting)
    }

    pub(in crate::node) fn on_refused_by_other_cluster(
        &mut self,
        cx: &mut Context<'_>,
        address: String,
    ) {
        self.replacement.on_refused(cx, address);
        if self.is_replaced(cx.now) {
            let limit = cx.now + WAIT_MAX;
            self.router.time_out_beyond(limit, cx.out);
            self.leases.time_out_beyond(cx.now, limit);
            self.consumer.time_out_beyond(limit);
        }
    }
}

const REFUSAL_TTL_MIN: Duration = Duration::from_secs(3);
/// A call whose deadline is further away ends early.
const WAIT_MAX: Duration = Duration::from_secs(20);

//! Detects that another cluster has taken over the members' addresses, as after a restore.
//!
//! No call can succeed then. A call with an ordinary timeout is left to expire, because the old
//! members may return. A longer wait ends early with `Failure::Deadline`, so that its program
//! learns of the problem. The node keeps dialling, so a wait that begins later ends too.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Caller, Context};
use crate::ordered::OrdMap;
use crate::time::Instant;

/// The addresses at which another cluster has recently refused this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Replacement {
    /// When each refusal is forgotten.
    refusals: OrdMap<String, Instant>,
    /// Since when this node has been refused again and again, and has reached no member.
    since: Instant,
    /// The cluster counts as replaced until this time.
    until: Instant,
}

impl Caller {
    pub(in crate::node) fn is_replaced(&self, now: Instant) -> bool {
        now < self.replacement.until
    }

    pub(in crate::node) fn on_refused_by_other_cluster(
        &mut self,
        cx: &mut Context<'_>,
        address: String,
    ) {
        let now = cx.now;
        let ttl = cx.config.timers.redial_max.saturating_mul(2).max(REFUSAL_TTL_MIN);
        let refusals = &mut self.replacement.refusals;
        refusals.retain(|_, expires| now < *expires);
        if refusals.is_empty() || cx.peers.links().connected().next().is_some() {
            self.replacement.since = now;
        }
        refusals.insert(address.clone(), now + ttl);

        let members: Vec<&String> = cx.cluster.storing().into_iter().map(|it| it.1).collect();
        let refusing = members.iter().filter(|it| refusals.contains_key(**it)).count();
        // A load balancer stands for all members, once it has had time to try them.
        let is_balancer = cx.peers.links().gateway().is_some() && !members.contains(&&address);
        let is_lasting = now.since(self.replacement.since) >= WAIT_MAX;
        if refusing * 2 > members.len() || (is_balancer && is_lasting) {
            self.replacement.until = now + ttl;
            let limit = now + WAIT_MAX;
            self.router.time_out_beyond(limit, cx.out);
            self.leases.time_out_beyond(now, limit);
            self.consumer.time_out_beyond(limit);
        }
    }
}

const REFUSAL_TTL_MIN: Duration = Duration::from_secs(3);
/// A call whose deadline is further away ends early.
const WAIT_MAX: Duration = Duration::from_secs(20);

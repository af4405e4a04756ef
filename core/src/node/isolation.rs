//! Tells the nodes that still reach a member that it has lost its majority. T is the longest
//! election timeout.
//!
//! A node without gossip counts each connected member as alive, and a node with gossip each that
//! answers datagrams. Neither shows that the member's handlers can no longer read or write.
//!
//! 1. A member that has lacked a connected majority for T is *isolated*. A shorter gap is usual
//!    after a start.
//! 2. It reports that to every linked node, and again after each T. A report expires after 3 T, in
//!    case the one that revokes it is lost.
//! 3. The requests for a key *bypass* an isolated member while their caller reaches a majority of
//!    members that are not isolated. Without such a majority, no other member would do better.
//!
//! # Limits
//!
//! The hash ring keeps the member, so it remains the owner in the caller's view. Nodes and gateways
//! before protocol version 12 neither send nor get reports.

use alloc::vec::Vec;

use super::peers::Peers;
use crate::config::Timers;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::MemberId;
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::time::Instant;
use crate::wire::message::Message;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Isolation {
    /// When this member's next report is due. `None` while it has a majority.
    next_report: Option<Instant>,
    /// Whether this member has reported that it is isolated.
    is_isolated: bool,
    /// The isolated peers, each with the time at which its report expires.
    reported: OrdMap<MemberId, Instant>,
}

/// As the member that may be isolated.
impl Isolation {
    /// Applies rules 1 and 2. Runs on each tick of a member that is up.
    pub(super) fn review(
        &mut self,
        now: Instant,
        (has_majority, timers): (bool, &Timers),
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        let next = now + timers.election_max;
        let is_due = match has_majority {
            true => self.next_report.take().is_some() && self.is_isolated,
            false => *self.next_report.get_or_insert(next) <= now,
        };
        if is_due {
            self.is_isolated = !has_majority;
            self.next_report = self.is_isolated.then_some(next);
            for peer in peers.links().connected().collect::<Vec<MemberId>>() {
                self.send_report(peer, peers, out);
            }
        }
    }

    pub(super) fn on_connected(&self, peer: MemberId, peers: &mut Peers, out: &mut Vec<Output>) {
        if self.is_isolated {
            self.send_report(peer, peers, out);
        }
    }

    fn send_report(&self, to: MemberId, peers: &mut Peers, out: &mut Vec<Output>) {
        if peers.decodes(to, format::ISOLATION_REPORTS) {
            let (is_isolated, extensions) = (self.is_isolated, Extensions::default());
            peers.send(to, Message::Isolation { is_isolated, extensions }, out);
        }
    }
}

/// As a caller.
impl Isolation {
    pub(super) fn on_report(
        &mut self,
        now: Instant,
        from: MemberId,
        is_isolated: bool,
        timers: &Timers,
    ) {
        if is_isolated {
            self.reported.insert(from, now + timers.election_max * REPORT_TIMEOUTS);
        } else {
            self.reported.remove(&from);
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: MemberId) {
        self.reported.remove(&peer);
    }

    /// Runs on each tick.
    pub(super) fn expire(&mut self, now: Instant) {
        self.reported.retain(|_, expires| now < *expires);
    }

    /// Applies rule 3. `storing` lists the members that count for a majority.
    pub(super) fn is_bypassed(
        &self,
        member: MemberId,
        peers: &Peers,
        storing: impl FnOnce() -> Vec<MemberId>,
    ) -> bool {
        if !self.reported.contains_key(&member) {
            return false;
        }
        let storing = storing();
        let works = |it: &&MemberId| peers.is_reached(**it) && !self.reported.contains_key(it);
        storing.iter().filter(works).count() * 2 > storing.len()
    }
}

/// The lifetime of a report, in election timeouts.
const REPORT_TIMEOUTS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::fixture::Fixture;
    use crate::node::fixture::Is::{Absent, Sound};

    #[test]
    fn an_isolated_member_reports_once_per_election_timeout() {
        let Fixture { now, config, mut peers, .. } = Fixture::follower([Sound, Sound, Absent]);
        let mut isolation = Isolation::default();
        let reports = [0, 1, 2, 3, 4, 5].map(|halves| {
            let (now, mut out) = (now + config.timers.election_max / 2 * halves, Vec::new());
            isolation.review(now, (false, &config.timers), &mut peers, &mut out);
            out.len()
        });
        assert_eq!(reports, [0, 0, 1, 0, 1, 0]);
    }
}

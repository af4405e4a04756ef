//! The addresses that a node dials.
//!
//! Each registered member is a *target*, which is dialled at its registered address. A configured
//! address is a *seed*. A seed is dialled only while it may lead to a disconnected member that has
//! no working registered address. If the wrong member answers at a registered address, the node
//! keeps dialling that address.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Conn, Links, Stage};
use crate::event::Event;
use crate::ids::{ConnId, MemberId};
use crate::io::Dial;
use crate::ordered::OrdMap;
use crate::time::Instant;

/// An address to dial. It is either a member's registered address, with one target per member, or a
/// configured *seed*, at which different members may answer over time.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Target {
    pub(super) address: String,
    /// The member expected at the address, or `None` for a seed.
    pub(super) member: Option<MemberId>,
    /// The member that last answered at the address, if it is not `member`.
    pub(super) found: Option<MemberId>,
    pub(super) state: TargetState,
    pub(super) backoff: Duration,
    /// The earliest time at which a lost link may be redialled immediately, without backoff.
    pub(super) next_quick_dial: Instant,
    /// The number of consecutive dials that failed to connect.
    pub(super) failures: u32,
    /// The number of consecutive dials that did not result in a link.
    pub(super) fruitless: u32,
    /// Whether the target's link was lost and has not been redialled since.
    pub(super) was_lost: bool,
    /// When the last dial began.
    pub(super) dialled_at: Instant,
    /// The stalled dials that may still connect (`redial.rs`).
    pub(super) earlier_dials: Vec<u64>,
    /// The number of attempts that have stalled since the last link.
    pub(super) stalls: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum TargetState {
    Idle { dial_at: Instant },
    Dialling(u64),
    Connected(ConnId),
}

impl Target {
    /// The member at this address, if known.
    pub(super) fn peer(&self) -> Option<MemberId> {
        self.member.or(self.found)
    }

    /// Whether a dial of this target has become a link.
    pub(super) fn has_link(&self, conns: &OrdMap<ConnId, Conn>) -> bool {
        let TargetState::Connected(conn) = self.state else { return false };
        matches!(conns.get(&conn), Some(Conn { stage: Stage::Up(_), .. }))
    }

    /// Schedules the next dial after the current backoff, and doubles the backoff.
    pub(super) fn wait(&mut self, now: Instant, redial_max: Duration) {
        self.state = TargetState::Idle { dial_at: now + self.backoff };
        self.backoff = (self.backoff * 2).min(redial_max);
    }
}

impl Links {
    /// Changes a member's address, or stops dialling the member if `address` is `None`. An
    /// established link stays up until the peer closes it.
    pub(crate) fn readdress(&mut self, now: Instant, member: MemberId, address: Option<&String>) {
        let Some(address) = address else {
            self.targets.retain(|_, target| target.member != Some(member));
            return;
        };
        let is_its = |target: &&mut Target| target.member == Some(member);
        let moved = |target: &&mut Target| !address.is_empty() && target.address != *address;
        let Some(target) = self.targets.values_mut().find(is_its).filter(moved) else { return };
        target.address.clone_from(address);
        target.backoff = self.timers.redial_min;
        // Abandon any dial or handshake at the old address.
        if !target.has_link(&self.conns) {
            target.state = TargetState::Idle { dial_at: now };
        }
        // The member may no longer be at the other addresses where it was found.
        for target in self.targets.values_mut().filter(|target| target.member.is_some()) {
            target.found = target.found.filter(|found| *found != member);
        }
    }

    /// Starts maintaining a connection to `member`, or to any member at `address`.
    pub(crate) fn add_target(&mut self, at: Instant, member: Option<MemberId>, address: String) {
        let is_there = |target: &Target| match member {
            Some(_) => target.member == member,
            None => target.member.is_none() && target.address == address,
        };
        if self.targets.values().any(is_there) {
            return;
        }
        let target = Target {
            address,
            member,
            found: None,
            state: TargetState::Idle { dial_at: at },
            backoff: self.timers.redial_min,
            next_quick_dial: Instant(0),
            failures: 0,
            fruitless: 0,
            was_lost: false,
            dialled_at: Instant(0),
            earlier_dials: Vec::new(),
            stalls: 0,
        };
        self.targets.insert(self.next_target, target);
        self.next_target += 1;
    }

    /// Whether a dial is unnecessary because it would reach no new member. A second connection to a
    /// member would only replace the existing link.
    pub(super) fn is_needless(&self, number: u64, target: &Target) -> bool {
        let is_up = |peer: Option<MemberId>| peer.is_some_and(|peer| self.up.contains_key(&peer));
        if is_up(target.member) || is_up(target.found) {
            return true;
        }
        if self.gateway().is_some() {
            return target.member.is_none();
        }
        let idle = |other: &Target| matches!(other.state, TargetState::Idle { .. });
        let others = || self.targets.iter().filter(|(other, _)| **other != number);
        let is_served = |other: &Target| {
            other.address == target.address && (!idle(other) || is_up(other.member))
        };
        if others().any(|(_, other)| is_served(other)) {
            return true;
        }
        if target.member.is_some() || self.gateway.is_some() {
            return false;
        }
        // Skip a seed that is a registered address, or that leads to the same member as another
        // target.
        let is_listed = |address: &String| {
            let listed = |other: &Target| other.member.is_some() && other.address == *address;
            self.targets.values().any(listed)
        };
        is_listed(&target.address)
            || others().any(|(&other_number, other)| {
                let is_same = target.found.is_some() && other.peer() == target.found;
                let is_tried = match other.member {
                    Some(_) => other.fruitless < FRUITLESS && !is_up(other.found),
                    None => other_number < number && !is_listed(&other.address),
                };
                is_same && is_tried
            })
    }

    /// Handles a failed dial. Returns an event only for the first failure in a series of
    /// consecutive failures.
    pub(crate) fn on_connect_failed(&mut self, now: Instant, dial: Dial) -> Option<Event> {
        let redial_max = self.timers.redial_max;
        let (_, target) = self.target_of(dial)?;
        target.earlier_dials.retain(|earlier| *earlier != dial.0);
        if target.state == TargetState::Dialling(dial.0) {
            target.wait(now, redial_max);
        }
        target.failures = target.failures.saturating_add(1);
        target.fruitless = target.fruitless.saturating_add(1);
        let (member, address) = (target.peer(), target.address.clone());
        target.found = None;
        (target.failures == 1).then_some(Event::PeerFailed { member, address })
    }

    /// Drops a seed at which this node has reached itself. An address that is registered for
    /// another member is still dialled, because that member may return to the address.
    pub(crate) fn on_dialled_itself(&mut self, conn: ConnId) {
        let Some(number) = self.conns.get(&conn).and_then(|conn| conn.target) else { return };
        if self.targets.get(&number).is_some_and(|target| target.member.is_none()) {
            self.targets.remove(&number);
        }
    }

    /// The address that was dialled for a connection.
    pub(crate) fn dialled(&self, conn: ConnId) -> Option<&str> {
        let number = self.conns.get(&conn)?.target?;
        Some(&self.targets.get(&number)?.address)
    }

    /// The number of consecutive dials of an address that did not result in a link, or `None` if
    /// the address is not a target.
    pub(crate) fn fruitless_at(&self, address: &str) -> Option<u32> {
        let there = self.targets.values().filter(|target| target.address == address);
        there.map(|target| target.fruitless).max()
    }

    pub(crate) fn is_seed(&self, address: &str) -> bool {
        self.targets.values().any(|target| target.member.is_none() && target.address == address)
    }

    /// Stops dialling a seed. A member that is registered at the same address is still dialled.
    pub(crate) fn forget_seed(&mut self, address: &str) {
        let is_it = |target: &Target| target.member.is_none() && target.address == address;
        self.targets.retain(|_, target| !is_it(target));
    }

    /// Records which member answered at the dialled address.
    pub(crate) fn identify(&mut self, now: Instant, conn: ConnId, peer: MemberId) {
        let Some(number) = self.conns.get(&conn).and_then(|conn| conn.target) else { return };
        let Some(target) = self.targets.get_mut(&number) else { return };
        if target.state != TargetState::Connected(conn) {
            return; // The target has since moved on to another dial.
        }
        target.found = (target.member != Some(peer)).then_some(peer);
        if target.member.is_some_and(|member| member != peer) {
            // The connection belongs to another member. Keep dialling, because the expected member
            // may return while this connection is open.
            target.state = TargetState::Idle { dial_at: now + self.timers.redial_max };
        }
    }

    /// Whether a member is being dialled, and no dial of it has succeeded or failed yet.
    pub(crate) fn is_first_dial(&self, member: MemberId) -> bool {
        let is_untried = |target: &Target| target.member == Some(member) && target.fruitless == 0;
        !self.was_up(member) && self.targets.values().any(is_untried)
    }

    /// The number of targets.
    pub(crate) fn targets(&self) -> usize {
        self.targets.len()
    }

    pub(super) fn target_of(&mut self, dial: Dial) -> Option<(u64, &mut Target)> {
        let is_it = |target: &Target| {
            target.state == TargetState::Dialling(dial.0) || target.earlier_dials.contains(&dial.0)
        };
        let found = self.targets.iter_mut().find(|(_, target)| is_it(target));
        found.map(|(&number, target)| (number, target))
    }
}

/// After this many consecutive dials of a member's registered address have produced no link, the
/// member is also dialled at the seeds where it was found before.
pub(super) const FRUITLESS: u32 = 3;

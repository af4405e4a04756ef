//! Corrects this member's wall clock by those of its *witnesses*, the other members that store
//! replicas. Entries, schedules and reads all use the corrected clock.
//!
//! 1. A member requests a peer's uncorrected clock when their link opens. It requests those of its
//!    witnesses every second, and at once when its own clock has jumped.
//! 2. The peer has read its clock between the request and the response, so a *reading* is an
//!    interval. It advances by the monotonic clock. A response that took over
//!    [`ROUND_TRIP_MAX_MS`] moves it only as far as it must.
//! 3. A clock that is certainly over [`TOLERANCE_MS`] from the lower median of itself and the
//!    readings is replaced by that median. No delay of a message thus corrects a correct clock.
//! 4. A peer that cannot send a reading, or has no clock, agrees with every clock.
//! 5. A leader with other voters writes no data entry before it has a reading. A group's only voter
//!    waits for one during its first [`START_WAIT`], if it has witnesses.
//! 6. The reading of a peer that is down counts while another clock confirms it, and is dropped
//!    once two contradict it. A wrong clock would otherwise vote on after its machine was stopped.
//! 7. All clocks may have been set together, so a member that its own jump has made wrong writes no
//!    data entry until its connected witnesses have responded again, or their time is up.
//!
//! With two prompt readings and one wrong clock, the result is within a second of the others.
//!
//! # Limits
//!
//! Of two clocks, the earlier wins. Reads do not wait for a reading, so they are a round trip late
//! after all clocks were set forward.

mod reading;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::time::Duration;

use self::reading::{Median, Offset, Reading, offset_of};
use super::peers::Peers;
use super::replica::Group;
use super::replicas::Replicas;
use crate::format;
use crate::ids::MemberId;
use crate::io::Output;
use crate::ordered::{OrdMap, OrdSet};
use crate::registry::{Registered, Standing, Table};
use crate::time::{Instant, Now};
use crate::wire::clock::{ClockMessage, ClockResponse};
use crate::wire::message::Message;

/// This member's wall clock, and its readings of the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct WallClock {
    /// The uncorrected clocks of the current turn.
    own: Now,
    witnesses: OrdSet<MemberId>,
    /// The version of the table and the number of replicas when the witnesses were chosen.
    chosen_for: (u64, usize),
    readings: OrdMap<MemberId, Reading>,
    /// `None` until a witness has a reading.
    median: Option<Median>,
    /// The clock that replaces this member's.
    replacement: Option<Offset>,
    next_requests: Instant,
    /// This member's clock when it last sent its requests.
    requested_with: Offset,
    started: Instant,
    /// When that clock last jumped, and the witnesses that have not responded since.
    jump: Option<(Instant, OrdSet<MemberId>)>,
}

/// The members, and the way to them.
pub(super) struct Context<'a> {
    pub(super) table: Option<&'a Table>,
    pub(super) replicas: &'a Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) out: &'a mut Vec<Output>,
}

impl WallClock {
    pub(super) fn new(now: Now) -> Self {
        Self {
            own: now,
            witnesses: OrdSet::new(),
            chosen_for: (0, 0),
            readings: OrdMap::new(),
            median: None,
            replacement: None,
            next_requests: now.instant,
            requested_with: offset_of(now),
            started: now.instant,
            jump: None,
        }
    }

    /// Takes the world's clocks, which [`Self::correct`] must follow.
    pub(super) fn set(&mut self, now: Now) {
        self.own = now;
    }

    /// Applies rule 3. Returns whether the correction has changed.
    pub(super) fn correct(&mut self) -> bool {
        let replacement = self.median.and_then(|median| median.replace(offset_of(self.own)));
        core::mem::replace(&mut self.replacement, replacement) != replacement
    }

    /// The corrected clock, in milliseconds since 1970.
    pub(super) fn wall_ms(&self) -> u64 {
        self.replacement.map_or(self.own.wall_ms, |it| reading::wall_ms(it, self.own.instant))
    }

    /// The milliseconds by which this member's clock is ahead, while it is corrected.
    pub(super) fn error_ms(&self) -> Option<i64> {
        let error = offset_of(self.own) - self.replacement?;
        Some(i64::try_from(error).unwrap_or(if error < 0 { -i64::MAX } else { i64::MAX }))
    }

    /// Whether every replica may write a data entry.
    pub(super) fn is_checked(&self) -> bool {
        self.median.is_some() && (self.replacement.is_none() || self.jump.is_none())
    }

    /// Whether rules 5 and 7 let a replica write a data entry.
    pub(super) fn may_stamp(&self, group: &Group) -> bool {
        if self.median.is_some() {
            return self.is_checked();
        }
        let has_waited = self.own.instant.since(self.started) >= START_WAIT;
        (has_waited || self.witnesses.is_empty())
            && group.raft.membership().all_voters().all(|it| it.id == group.raft.id())
    }

    pub(super) fn on_linked(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        if cx.exchanges_clocks(peer) {
            self.send_request(cx, peer);
            self.next_requests = self.next_requests.min(self.own.instant + RETRY);
        } else {
            self.readings.insert(peer, Reading::AGREES);
            self.update_median(cx);
        }
    }

    pub(super) fn on_message(&mut self, cx: &mut Context<'_>, from: MemberId, it: &ClockMessage) {
        let now = self.own.instant;
        if let Some(response) = it.response.filter(|response| response.requested_at <= now) {
            let new = Reading::of(response, now);
            let old = self.readings.get(&from).copied();
            self.readings.insert(from, old.map_or(new, |old| old.updated(new)));
            self.jump.take_if(|(at, awaited)| {
                response.requested_at >= *at && awaited.remove(&from) && awaited.is_empty()
            });
            self.update_median(cx);
        }
        if let Some(requested_at) = it.request {
            // The peer has dropped this member's first request if its end of the link was not up.
            let requests = it.response.is_none() && !self.readings.contains_key(&from);
            let message = ClockMessage {
                request: requests.then_some(now),
                response: Some(ClockResponse { requested_at, wall_ms: self.own.wall_ms }),
                ..ClockMessage::default()
            };
            cx.peers.send(from, Message::Clock(message), cx.out);
        }
    }

    /// Chooses the witnesses and sends the requests, if that is due. Runs in each turn.
    pub(super) fn drive(&mut self, cx: &mut Context<'_>) {
        let now = self.own.instant;
        self.jump.take_if(|(at, _)| now.since(*at) >= JUMP_WAIT);
        let known = (cx.table.map_or(0, |table| table.version), cx.replicas.len());
        let has_jumped = (offset_of(self.own) - self.requested_with).abs() > TOLERANCE_MS / 2;
        if now < self.next_requests && known == self.chosen_for && !has_jumped {
            return;
        }
        (self.witnesses, self.chosen_for) = (cx.witnesses(), known);
        self.readings.retain(|peer, _| self.witnesses.contains(peer) || cx.peers.is_linked(*peer));
        self.update_median(cx);

        let (mut pause, mut awaited) = (INTERVAL, OrdSet::new());
        for &peer in &self.witnesses {
            if cx.exchanges_clocks(peer) {
                self.send_request(cx, peer);
                awaited.extend(has_jumped.then_some(peer));
                pause = if self.readings.contains_key(&peer) { pause } else { RETRY };
            }
        }
        if !awaited.is_empty() {
            self.jump = Some((now, awaited));
        }
        (self.next_requests, self.requested_with) = (now + pause, offset_of(self.own));
    }

    fn send_request(&self, cx: &mut Context<'_>, to: MemberId) {
        let message = ClockMessage { request: Some(self.own.instant), ..ClockMessage::default() };
        cx.peers.send(to, Message::Clock(message), cx.out);
    }

    /// Applies rule 6. It also runs when a link has closed.
    pub(super) fn update_median(&mut self, cx: &mut Context<'_>) {
        let read = |peer: &MemberId| Some((*peer, *self.readings.get(peer)?));
        let all: Vec<(MemberId, Reading)> = self.witnesses.iter().filter_map(read).collect();
        let own = Reading::exact(offset_of(self.own));
        let mut counted = Vec::new();
        for &(peer, reading) in &all {
            if cx.peers.is_linked(peer) {
                counted.push(reading);
                continue;
            }
            let others = all.iter().filter(|it| it.0 != peer && it.1 != Reading::AGREES);
            let (confirming, contradicting): (Vec<Reading>, Vec<Reading>) =
                others.map(|it| it.1).chain([own]).partition(|other| reading.is_near(*other));
            if contradicting.len() >= 2 {
                self.readings.remove(&peer);
            } else if !confirming.is_empty() {
                counted.push(reading);
            }
        }
        self.median = Median::of(counted);
    }
}

impl Context<'_> {
    fn exchanges_clocks(&self, peer: MemberId) -> bool {
        let decodes = |member| self.peers.decodes(member, format::CLOCK_READINGS);
        decodes(self.peers.me()) && decodes(peer)
    }

    /// A member that stores nothing writes no entry, and so has no witnesses. The table may be
    /// missing or outdated, so the voters of this member's groups count too.
    fn witnesses(&self) -> OrdSet<MemberId> {
        let own = self.replicas.values().flat_map(|group| group.raft.membership().all_voters());
        let mut members: OrdSet<MemberId> = own.map(|voter| voter.member).collect();
        if let Some(table) = self.table {
            members.extend(table.groups.iter().flat_map(|it| it.replicas()).map(|it| it.member));
            let may_store = |it: &&Registered| it.weight > 0 && it.standing != Standing::Lost;
            members.extend(table.members.iter().filter(may_store).map(|it| it.id));
            // Its successor may run on the same machine, whose clock would then count twice.
            members.retain(|id| !table.member(*id).is_some_and(Registered::is_former));
        }
        if !members.remove(&self.peers.me()) && self.replicas.is_empty() {
            members.clear();
        }
        members
    }
}

/// Together with [`ROUND_TRIP_MAX_MS`], it is the second of the guarantee.
const TOLERANCE_MS: Offset = 500;
const ROUND_TRIP_MAX_MS: Offset = 500;
const JUMP_WAIT: Duration = Duration::from_millis(500);
const START_WAIT: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a connected witness has no reading.
const RETRY: Duration = Duration::from_millis(100);

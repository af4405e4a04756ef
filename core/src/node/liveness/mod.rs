//! Runs the failure detector ([`Membership`]) and determines which *registered* members are alive.
//! `ring.rs` places the keys on them.
//!
//! # Live members
//!
//! A member is alive if it meets both of these conditions:
//!
//! 1. *Registered*: the member is in the newest registry table that this node has received or,
//!    before there is a table, in the genesis. An unknown node that gossips therefore never owns a
//!    slot, nor does a member that is unaware of having been replaced or removed. Members of other
//!    clusters are rejected earlier, because their datagrams name another cluster.
//! 2. *Present*: the failure detector considers the member alive or suspect. A suspect can still
//!    refute, and slots should not move for every lost datagram.
//!
//! If the failure detector has no information about a member (it does not gossip, or has not been
//! heard from yet), the member is alive while its link is connected. Clients, and nodes without a
//! datagram address, use links alone.
//!
//! If a gossiping node loses the link to a member for which the failure detector has no
//! information, the member stays alive for a grace period equal to the minimum suspicion timeout.
//! The grace period is needed when two members dial each other. They close one connection once the
//! second connection is up, and one member may see the first connection close before it sees the
//! second come up.
//!
//! Members with equal registry tables and equal failure detector views agree on the set of live
//! members. No guarantee that needs a majority depends on this set. The set determines only where
//! requests go and which events the application receives.
//!
//! # Incarnations
//!
//! Each *start* (process run) begins with an incarnation greater than all earlier incarnations. The
//! incarnation's upper part is the start counter, which is durable before this node sends anything
//! ([`Incarnation::before_start`]), so incarnations need no WAL record.
//!
//! A peer may report this member as suspect or dead with an incarnation from a start later than the
//! current one. That can happen only if this data directory was rolled back, so the node does not
//! refute the report. Peers that saw the later start refuse the handshake, which halts this node.
//! Until then, those peers correctly consider the node dead.
//!
//! # Faults
//!
//! - Clean shutdown: the member announces its departure, and its next start overrides the
//!   announcement.
//! - Crash: the next start has a greater incarnation. The failure detector needs no other state.
//! - Lost, late or duplicated datagrams and syncs: see [`membership`](crate::membership).
//! - Links down, datagrams delivered: no change. Members are alive as long as they respond.
//! - Datagrams lost, links up: a response on the link counts as proof of life. A suspect learns of
//!   the suspicion over the link, and refutes the suspicion.
//! - Stale registry table: a member that is missing from the table is not alive yet. A removed
//!   member that the table still lists is alive while it is present.

mod ring;

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::mem;
use core::net::{IpAddr, Ipv4Addr, SocketAddr};

use super::cluster::Cluster;
use super::peers::Peers;
use crate::config::{Config, ConfigError};
use crate::event::{Event, MemberChange, Peer};
use crate::ids::{Boot, MemberId};
use crate::io::Output;
use crate::membership::{
    self, Effects, Event as MembershipEvent, Incarnation, Membership, Profile, ProfileError, State,
    SyncMessage,
};
use crate::ordered::{OrdMap, Order as _};
use crate::registry::Registered;
use crate::ring::RingView;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wire::message::Message;

pub use self::ring::Awaited;

/// This node's view of the live members.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Liveness {
    /// The address for datagrams, if this node gossips.
    address: Option<SocketAddr>,
    /// `None` if this node does not gossip, or has not started yet.
    gossip: Option<Membership>,
    /// The registered members that are alive, sorted, including this member, as of the last turn.
    members: Vec<MemberId>,
    /// Incremented when `members` changes.
    version: u64,
    /// The other registered members, as last reported to the application.
    peers: OrdMap<MemberId, Known>,
    /// The inputs from which `members` was last computed: the registry table's version, and whether
    /// the cluster existed.
    follows: (u64, bool),
    /// Whether `members` must be recomputed, because the failure detector's view or a link has
    /// changed.
    is_due: bool,
    /// This member has announced its departure.
    is_leaving: bool,
    /// The failure detector received input in this turn.
    is_touched: bool,
    /// The value of `is_touched` in the previous turn.
    was_touched: bool,
    /// The member that was pinged over its link after it missed a datagram probe, and the time of
    /// that ping.
    asked: Option<(MemberId, Instant)>,
    /// Disconnected members that were known only by their link, each with the end of its grace
    /// period.
    unlinked: OrdMap<MemberId, Instant>,
    ring: RingView,
    /// The set of live members may have changed since the ring was computed.
    is_ring_due: bool,
}

/// What liveness depends on, and where its messages and events go.
pub(super) struct Context<'a> {
    pub(super) config: &'a Config,
    pub(super) cluster: &'a Cluster,
    pub(super) own: Own,
    pub(super) rng: &'a Rng,
    pub(super) peers: &'a mut Peers,
    pub(super) out: &'a mut Vec<Output>,
}

/// This member's own state, which the failure detector cannot observe.
#[derive(Clone, Copy)]
pub(super) struct Own {
    pub(super) boot: Boot,
    pub(super) is_up: bool,
    /// It has begun a clean shutdown.
    pub(super) is_stopping: bool,
    pub(super) has_left: bool,
}

/// The state of a member as last reported to the application.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Known {
    peer: Peer,
    /// The start counter in the member's incarnation. `None` if the member is known only by its
    /// link.
    life: Option<u64>,
}

impl Liveness {
    pub(super) fn new(me: MemberId, config: &Config) -> Self {
        Self {
            address: config.gossip,
            gossip: None,
            members: Vec::new(),
            version: 0,
            peers: OrdMap::new(),
            follows: (0, false),
            is_due: false,
            is_leaving: false,
            is_touched: false,
            was_touched: false,
            asked: None,
            unlinked: OrdMap::new(),
            ring: RingView::new(me, config.limits.tracks),
            is_ring_due: false,
        }
    }

    /// The next deadline of the failure detector or of a grace period.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let gossip = self.gossip.as_ref().and_then(Membership::deadline);
        self.unlinked.values().copied().chain(gossip).min()
    }

    pub(super) fn gossip(&self) -> Option<&Membership> {
        self.gossip.as_ref()
    }

    pub(super) fn members(&self) -> &[MemberId] {
        &self.members
    }

    pub(super) fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values().map(|known| &known.peer)
    }

    pub(super) fn peer(&self, id: MemberId) -> Option<&Peer> {
        self.peers.get(&id).map(|known| &known.peer)
    }

    pub(super) fn check(&self) {
        if let Some(gossip) = self.gossip.as_ref().filter(|_| self.is_touched || self.was_touched) {
            gossip.check();
        }
    }

    /// A member's state and start counter according to the failure detector. `None` if the member
    /// is unknown, or is known only from another member's suspicion.
    fn opinion(&self, id: MemberId) -> Option<(State, u64)> {
        let gossip = self.gossip.as_ref()?;
        let (incarnation, state) = gossip.thought(id)?;
        let is_known = gossip.has_profile(id) || !state.is_present();
        is_known.then_some((state, incarnation.life()))
    }
}

/// The failure detector, and the events of members.
impl Liveness {
    /// See [`Node::set_gossip_address`](crate::Node::set_gossip_address).
    pub(super) fn set_address(&mut self, now: Instant, address: SocketAddr, config: &Config) {
        let profile = profile_at(config, address);
        if self.address.is_none() || self.is_leaving || profile.check().is_err() {
            return;
        }
        self.address = Some(address);
        if let Some(gossip) = &mut self.gossip {
            gossip.update_profile(now, profile).expect("the profile was checked above");
            self.is_touched = true;
        }
    }

    /// Handles a datagram. An invalid one is dropped and counted, but is not reported as a peer
    /// fault.
    pub(super) fn on_datagram(&mut self, now: Instant, from: SocketAddr, bytes: &[u8]) {
        if let Some(gossip) = &mut self.gossip {
            gossip.on_datagram(now, from, bytes);
            self.is_touched = true;
        }
    }

    /// Handles a peer's state sync.
    pub(super) fn on_sync(&mut self, now: Instant, from: MemberId, message: SyncMessage) {
        if let Some(gossip) = &mut self.gossip {
            gossip.on_sync(now, from, message);
            self.is_touched = true;
        }
    }

    /// Syncs state with a member as soon as its link is up. This is how two members learn each
    /// other's datagram addresses, and how the halves of a split cluster rediscover each other.
    pub(super) fn on_connected(&mut self, now: Instant, with: MemberId) {
        self.is_due = true;
        self.unlinked.remove(&with);
        if let Some(gossip) = self.gossip.as_mut().filter(|_| !with.is_client()) {
            gossip.on_connected(now, with);
            self.is_touched = true;
        }
    }

    /// Handles the loss of the link to a member.
    pub(super) fn on_disconnected(&mut self, now: Instant, to: MemberId) {
        self.is_due = true;
        let was_here = self.members.binary_search(&to).is_ok();
        if let Some(gossip) = self.gossip.as_ref().filter(|_| was_here)
            && self.opinion(to).is_none()
        {
            let until = now + gossip.suspicion_timeout_min();
            self.unlinked.insert(to, until);
        }
    }

    /// Runs the failure detector at the end of a turn: handles its timers, sends its messages and
    /// emits membership events.
    pub(super) fn drive(&mut self, now: Instant, cx: &mut Context<'_>) {
        let follows = (cx.cluster.table_version(), cx.cluster.confirmed_genesis().is_some());
        if follows != mem::replace(&mut self.follows, follows) {
            self.is_due = true;
            self.add_seeds(now, cx.peers);
        }
        self.begin_gossip(now, cx);
        self.follow_departure(now, cx.own);
        if let Some(gossip) = &mut self.gossip {
            if let Some((member, since)) = self.asked
                && cx.peers.links().has_received(member, since)
            {
                gossip.vouch(member);
                self.asked = None;
                self.is_touched = true;
            }
            if gossip.deadline().is_some_and(|at| at <= now) {
                gossip.on_wakeup(now);
                self.is_touched = true;
            }
            let mut effects = Effects::default();
            gossip.flush(&mut effects);
            // The detector asks to persist an incarnation only in order to refute a report about a
            // later start of this member. The node must not refute such a report; see
            // "Incarnations" above.
            effects.persist.clear();
            self.carry_out_gossip(now, cx, effects);
        }
        self.was_touched = mem::take(&mut self.is_touched);
        let before = self.unlinked.len();
        self.unlinked.retain(|_, until| *until > now);
        self.is_due |= self.unlinked.len() < before;
        // The detector emits no event when it adds or forgets a member that is not present. Either
        // changes whether the link decides.
        let is_stale = |peer: &Peer| peer.state.is_present() != self.is_alive(cx, peer.id);
        self.is_due |= self.was_touched && self.peers().any(is_stale);
        if mem::take(&mut self.is_due) {
            let registered = cx.cluster.registered();
            self.count_alive(cx, &registered);
            self.emit_member_changes(cx, registered);
        }
    }

    fn carry_out_gossip(&mut self, now: Instant, cx: &mut Context<'_>, effects: Effects) {
        for (to, bytes) in effects.datagrams {
            cx.out.push(Output::Datagram { to, bytes });
        }
        for (to, message) in effects.syncs {
            cx.peers.send(to, Message::Sync(message), cx.out);
        }
        for member in effects.asks {
            if let Some(conn) = cx.peers.links().conn_of(member) {
                cx.peers.ping(now, conn, cx.out);
                self.asked = Some((member, now));
            }
        }
        for event in effects.events {
            match event {
                MembershipEvent::Joined(_)
                | MembershipEvent::Suspected(_)
                | MembershipEvent::Recovered(_)
                | MembershipEvent::Failed(_)
                | MembershipEvent::Left(_)
                | MembershipEvent::Updated { .. } => self.is_due = true,
                MembershipEvent::Departed => {}
                // These events need no action here. They appear in the detector's counters.
                MembershipEvent::Refuted { .. }
                | MembershipEvent::JoinFailed { .. }
                | MembershipEvent::Twin { .. }
                | MembershipEvent::Stalled { .. } => {}
            }
        }
    }

    /// Starts the failure detector once this member belongs to the cluster: after bootstrap for an
    /// initial member, and after the first registration for a member that joins.
    fn begin_gossip(&mut self, now: Instant, cx: &Context<'_>) {
        let belongs = cx.cluster.is_bootstrapped() && (cx.peers.me().is_founder() || cx.own.is_up);
        if self.gossip.is_some() || cx.config.client || !belongs {
            return;
        }
        let Some(profile) = self.address.map(|at| profile_at(cx.config, at)) else { return };
        let Some(genesis) = cx.cluster.genesis() else { return };
        let config = membership::Config::new(genesis.cluster).paced(&cx.config.detector);
        let restored = Incarnation::before_start(cx.own.boot.count());
        let rng = cx.rng.fork(GOSSIP);
        let made = Membership::new(config, cx.peers.me(), profile, restored, rng, now);
        let mut gossip = made.expect("profile and pace were checked when this node was made");
        // The start counter is already durable, because the node sends nothing until it is.
        gossip.on_persisted(now, gossip.incarnation());
        gossip.flush(&mut Effects::default());
        for member in cx.peers.links().connected().filter(|member| !member.is_client()) {
            gossip.on_connected(now, member);
        }
        self.gossip = Some(gossip);
        self.is_touched = true;
        self.add_seeds(now, cx.peers);
    }

    /// Seeds the failure detector with the members' registered addresses. Host names are skipped,
    /// because core cannot resolve them.
    fn add_seeds(&mut self, now: Instant, peers: &Peers) {
        let Some(gossip) = &mut self.gossip else { return };
        if self.is_leaving {
            return;
        }
        let others = peers.addresses().iter().filter(|(id, _)| **id != peers.me());
        let seeds: Vec<SocketAddr> =
            others.filter_map(|(_, (_, address))| address.parse().ok()).collect();
        gossip.join(now, &seeds);
        self.is_touched = true;
    }

    /// Announces by gossip that this member has left the cluster.
    fn follow_departure(&mut self, now: Instant, own: Own) {
        if own.has_left && !self.is_leaving {
            self.announce_departure(now);
            // The member no longer counts itself as alive, so the ring must be recomputed.
            self.is_ring_due = true;
        }
    }

    pub(super) fn announce_departure(&mut self, now: Instant) {
        if let Some(gossip) = &mut self.gossip {
            gossip.leave(now);
            self.is_leaving = true;
            self.is_touched = true;
        }
    }

    /// Whether a member is connected, or within its grace period after a disconnection.
    fn is_linked(&self, cx: &Context<'_>, id: MemberId) -> bool {
        cx.peers.is_linked(id) || self.unlinked.contains_key(&id)
    }

    fn count_alive(&mut self, cx: &Context<'_>, registered: &[Registered]) {
        let ids = registered.iter().map(|member| member.id);
        let mut members: Vec<MemberId> = ids.filter(|&id| self.is_alive(cx, id)).collect();
        members.order();
        if members != self.members {
            self.members = members;
            self.version += 1;
            self.is_ring_due = true;
        }
    }

    /// Whether a registered member is alive, as far as this node knows now.
    fn is_alive(&self, cx: &Context<'_>, id: MemberId) -> bool {
        match self.opinion(id) {
            // A closing member keeps its keys in its own ring, for the handlers that still run.
            Some(_) if id == cx.peers.me() && cx.own.is_stopping => !cx.own.has_left,
            Some((state, _)) => state.is_present(),
            None => id == cx.peers.me() || self.is_linked(cx, id),
        }
    }

    /// Emits an event for each member whose state differs from its last reported state.
    fn emit_member_changes(&mut self, cx: &mut Context<'_>, registered: Vec<Registered>) {
        let registered = registered.into_iter().filter(|m| m.id != cx.peers.me());
        let registered: OrdMap<MemberId, String> =
            registered.map(|member| (member.id, member.name)).collect();
        let gone: Vec<MemberId> =
            self.peers.keys().filter(|id| !registered.contains_key(id)).copied().collect();
        for id in gone {
            let Some(Known { mut peer, .. }) = self.peers.remove(&id) else { continue };
            if mem::replace(&mut peer.state, State::Left) != State::Left {
                cx.event(Event::Member { peer: Box::new(peer), change: MemberChange::Left });
            }
        }
        for (id, name) in registered {
            let before = self.peers.get(&id);
            let Some(now) = self.known(cx, id, name, before) else { continue };
            for change in changes(before, &now) {
                cx.event(Event::Member { peer: Box::new(now.peer.clone()), change });
            }
            self.peers.insert(id, now);
        }
    }

    /// The current state of a member. Returns `None` if the member has neither gossip state nor a
    /// link, unless it was last reported as present.
    fn known(
        &self,
        cx: &Context<'_>,
        id: MemberId,
        name: String,
        before: Option<&Known>,
    ) -> Option<Known> {
        let (state, life) = match self.opinion(id) {
            Some((state, life)) => (state, Some(life)),
            None if self.is_linked(cx, id) => (State::Alive, None),
            None if before.is_some_and(|known| known.peer.state.is_present()) => {
                (State::Dead, None)
            }
            None => return None,
        };
        let profile = self.gossip().and_then(|gossip| gossip.profile(id));
        let tags = profile.map_or_else(Vec::new, |profile| profile.tags);
        Some(Known { peer: Peer { id, name, state, tags }, life })
    }
}

impl Context<'_> {
    fn event(&mut self, event: Event) {
        self.out.push(Output::Event(event));
    }
}

/// The changes, in order, that lead from a member's last reported state to its current state.
fn changes(before: Option<&Known>, now: &Known) -> Vec<MemberChange> {
    let state = now.peer.state;
    let Some(before) = before else {
        return match state {
            State::Alive => alloc::vec![MemberChange::Joined],
            State::Suspect => alloc::vec![MemberChange::Joined, MemberChange::Suspect],
            State::Dead => alloc::vec![MemberChange::Failed],
            State::Left => alloc::vec![MemberChange::Left],
        };
    };
    let mut changes = Vec::new();
    let was = before.peer.state;
    if state.is_present() && !was.is_present() {
        changes.push(MemberChange::Joined);
    } else if state.is_present() {
        let restarted = before.life.is_some() && now.life.is_some() && before.life != now.life;
        if restarted || before.peer.tags != now.peer.tags || before.peer.name != now.peer.name {
            changes.push(MemberChange::Updated);
        }
    }
    match state {
        State::Alive if was == State::Suspect => changes.push(MemberChange::Recovered),
        State::Suspect if was != State::Suspect => changes.push(MemberChange::Suspect),
        State::Dead if was != State::Dead => changes.push(MemberChange::Failed),
        State::Left if was != State::Left => changes.push(MemberChange::Left),
        State::Alive | State::Suspect | State::Dead | State::Left => {}
    }
    changes
}

fn profile_at(config: &Config, address: SocketAddr) -> Profile {
    Profile {
        name: config.name.clone(),
        datagram: address,
        stream: address,
        weight: u32::from(config.weight),
        tags: config.tags.clone(),
    }
}

/// Validates the detector settings and the gossip profile. This is done even if the member does not
/// gossip, so that a configuration is equally valid on every member.
pub(super) fn validate(config: &Config) -> Result<(), ConfigError> {
    config.detector.check()?;
    let anywhere = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);
    let profile = profile_at(config, config.gossip.unwrap_or(anywhere));
    profile.check().map_err(|error| {
        let field = match error {
            ProfileError::Address { .. } => "gossip",
            ProfileError::Name { .. } => "name",
            ProfileError::Tags { .. }
            | ProfileError::TagOrder { .. }
            | ProfileError::TooLarge { .. } => "tags",
        };
        ConfigError { field, problem: error.to_string() }
    })
}

/// The id of the failure detector's RNG stream.
const GOSSIP: u64 = 2;

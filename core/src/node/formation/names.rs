//! Tracks which members answer at each host name in `join`, for a bootstrap with `expect`.
//!
//! The world resolves each name repeatedly and calls `Node::on_resolved`. During peer discovery
//! every address is dialled, and every member that answers must be an initial member. After
//! bootstrap, unknown addresses are probed, so that a second cluster behind the name is refused and
//! reported. An entry of `join` that the world never resolves represents only the member that
//! answers at that address.
//!
//! A name is *covered*, and no longer delays the bootstrap, when each of its addresses was tried
//! and more than half of them have answered. Two members that resolve the name to the same
//! addresses then reach a common member, even if the network is split. Two exceptions allow for
//! hosts that have addresses at which no member listens:
//!
//! 1. Only IPv4 addresses are counted, or only IPv6 addresses if no IPv4 address answers.
//! 2. If `join` has at least `max(expect, 2)` distinct entries, a name needs only one answering
//!    address instead of a majority.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{Context, Formation};
use crate::bounded::MEMBERS_MAX;
use crate::event::Event;
use crate::ids::MemberId;
use crate::io::{Dial, Output};
use crate::ordered::{OrdMap, OrdSet};

/// The resolution state of the names in `join`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Names {
    /// The addresses of each name, during peer discovery.
    addresses: OrdMap<String, OrdSet<SocketAddr>>,
    /// The member that answered last at each dialled address.
    found: OrdMap<SocketAddr, MemberId>,
    /// Addresses that are dialled only because a name resolves to them.
    seeds: OrdSet<SocketAddr>,
}

impl Formation {
    /// See [`Node::on_resolved`](crate::Node::on_resolved). The addresses in `known` belong to
    /// connected members.
    pub(in crate::node) fn on_resolved(
        &mut self,
        cx: &mut Context<'_>,
        name: &str,
        found: &[SocketAddr],
        known: &OrdSet<SocketAddr>,
    ) -> Vec<SocketAddr> {
        let is_joined = cx.config.join.iter().any(|entry| entry == name);
        if cx.config.expect.is_none() || !is_joined || name == cx.config.address {
            return Vec::new();
        }
        let mut addresses: OrdSet<SocketAddr> = found.iter().copied().take(MEMBERS_MAX).collect();
        if self.discovery.is_none() {
            self.probe_unknown(cx, &addresses, known);
            return Vec::new();
        }
        // Keep the earlier addresses if the lookup failed, and always keep the addresses of
        // connected members, because a DNS resolver may return a different subset each time.
        let before = self.names.addresses.remove(name).unwrap_or_default();
        let stays = |address: &SocketAddr| found.is_empty() || self.is_reached_at(cx, *address);
        addresses.extend(before.into_iter().filter(stays));
        for &address in &addresses {
            self.add_seed(cx, address);
        }
        let silent = addresses.iter().copied().filter(|&address| self.is_silent(cx, address));
        let silent =
            if self.behind(cx, &addresses).is_none() { silent.collect() } else { Vec::new() };
        self.names.addresses.insert(name.into(), addresses);
        self.follow_names(cx);
        silent
    }

    /// Records which member answered at a dialled address.
    pub(super) fn note_member_at(&mut self, cx: &mut Context<'_>, address: &str, peer: MemberId) {
        let names = &mut self.names;
        if let Ok(address) = address.parse()
            && (self.discovery.is_some() || names.seeds.contains(&address))
        {
            names.found.insert(address, peer);
        }
        self.follow_names(cx);
    }

    /// Handles a failed dial. A failure at one resolved address of a host name emits no event,
    /// because the name itself is dialled too.
    pub(in crate::node) fn on_connect_failed(&mut self, cx: &mut Context<'_>, dial: Dial) {
        let seeds = &self.names.seeds;
        let is_of_name = |event: &Event| {
            let Event::PeerFailed { member: None, address } = event else { return false };
            address.parse().is_ok_and(|address| seeds.contains(&address))
        };
        let event = cx.peers.on_connect_failed(cx.now, dial).filter(|event| !is_of_name(event));
        cx.out.extend(event.map(Output::Event));
        self.follow_names(cx);
    }

    /// Passes the members behind each name to peer discovery, and stops dialling the resolved
    /// addresses that are no longer needed.
    pub(super) fn follow_names(&mut self, cx: &mut Context<'_>) {
        let names = &self.names;
        let behind = names.addresses.iter().map(|(name, all)| (name.clone(), self.behind(cx, all)));
        let behind: Vec<_> = behind.collect();
        let is_done = |address: &SocketAddr| match self.discovery {
            Some(_) => {
                !names.addresses.values().any(|all| all.contains(address))
                    && !self.introduced.contains(&address.to_string())
            }
            None => names.found.contains_key(address) || self.is_silent(cx, *address),
        };
        let done: Vec<SocketAddr> = names.seeds.iter().copied().filter(is_done).collect();
        for address in done {
            cx.peers.forget_seed(&address.to_string());
            self.names.seeds.remove(&address);
            if self.discovery.is_some() {
                self.names.found.remove(&address);
            }
        }
        match &mut self.discovery {
            Some(discovery) => discovery.set_behind(behind),
            None => self.names.addresses.clear(),
        }
    }

    /// The members behind a name with these addresses, or `None` while the name is not covered.
    fn behind(&self, cx: &Context<'_>, addresses: &OrdSet<SocketAddr>) -> Option<OrdSet<MemberId>> {
        let found = &self.names.found;
        let has_answered = |address: &&SocketAddr| found.contains_key(*address);
        if !addresses.iter().all(|address| has_answered(&address) || self.is_silent(cx, *address)) {
            return None;
        }
        // IPv4 addresses sort first.
        let first = addresses.iter().find(has_answered)?;
        let counted = addresses.iter().filter(|address| address.is_ipv4() == first.is_ipv4());
        let is_majority = counted.clone().filter(has_answered).count() * 2 > counted.count();
        let entries: OrdSet<&String> = cx.config.join.iter().collect();
        let lists_all = entries.len() >= usize::from(cx.config.expect?).max(2);
        let members = addresses.iter().filter_map(|address| found.get(address).copied());
        (is_majority || lists_all).then(|| members.collect())
    }

    /// For a name with several addresses, makes one connection attempt to each address that belongs
    /// to no known member of this cluster.
    fn probe_unknown(
        &mut self,
        cx: &mut Context<'_>,
        addresses: &OrdSet<SocketAddr>,
        known: &OrdSet<SocketAddr>,
    ) {
        let ipv4 = addresses.iter().filter(|address| address.is_ipv4()).count();
        // Just after startup the links are not up yet, and every address would be unknown.
        let is_early = cx.now.since(self.started) < cx.config.timers.redial_max;
        if is_early || (ipv4 < 2 && addresses.len() - ipv4 < 2) {
            return;
        }
        let mut found = core::mem::take(&mut self.names.found);
        found.retain(|_, peer| has_connection(cx, *peer));

        for address in addresses.difference(known).filter(|address| !found.contains_key(address)) {
            self.add_seed(cx, *address);
        }
        self.names.found = found;
    }

    fn add_seed(&mut self, cx: &mut Context<'_>, address: SocketAddr) {
        let text = address.to_string();
        if cx.peers.links().fruitless_at(&text).is_none() {
            cx.peers.add_seed(cx.now, text);
            self.names.seeds.insert(address);
        }
    }

    /// Whether an address was tried, and no member has answered there.
    fn is_silent(&self, cx: &Context<'_>, address: SocketAddr) -> bool {
        !self.names.found.contains_key(&address)
            && cx.peers.links().fruitless_at(&address.to_string()).is_some_and(|dials| dials > 0)
    }

    fn is_reached_at(&self, cx: &Context<'_>, address: SocketAddr) -> bool {
        self.names.found.get(&address).is_some_and(|peer| has_connection(cx, *peer))
    }
}

/// Whether a member is this one, or has a connection to it that may still await its link.
fn has_connection(cx: &Context<'_>, member: MemberId) -> bool {
    member == cx.peers.me() || cx.peers.links().has_conn(member)
}

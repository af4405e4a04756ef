//! Propagates the members' zones.
//!
//! Only the registry's group stores them. A node learns them from a peer whenever the two compare
//! their tables, and placement never uses a value that was only received from a peer.

use alloc::string::String;
use alloc::vec::Vec;

use super::Node;
use crate::format;
use crate::ids::MemberId;
use crate::registry::Zones;

impl Node {
    /// The zone under which this member registers. Before format 7 the registry cannot store one.
    pub(super) fn own_zone(&self) -> Option<&String> {
        self.config.zone.as_ref().filter(|_| self.cluster.version() >= format::ZONES)
    }

    /// Passes the zone in a member's registration to the registry controller.
    pub(super) fn request_zone(&mut self, member: MemberId, zone: Option<String>) {
        if self.cluster.version() >= format::ZONES {
            self.controller.request_zone(member, zone);
        }
    }

    /// Handles a member's copy of the stored zones.
    pub(super) fn on_zones(&mut self, from: MemberId, zones: Zones) {
        match zones.is_sound() {
            true => self.take_zones(zones),
            false => self.peer_fault(Some(from), "an invalid list of zones"),
        }
    }

    /// Adopts the stored zones if they are newer. The registry's leader also broadcasts them.
    pub(super) fn take_zones(&mut self, zones: Zones) {
        if self.cluster.adopt_zones(zones) && self.controller.leads() {
            let peers: Vec<MemberId> = self.peers.links().connected().collect();
            peers.into_iter().for_each(|peer| {
                self.cluster.send_zones(peer, &mut self.peers, &mut self.outputs.0)
            });
        }
    }
}

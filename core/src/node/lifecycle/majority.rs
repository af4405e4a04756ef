//! Reports whether this node is connected to a majority of the storing members.

use core::mem;

use super::{Context, Lifecycle};
use crate::config::Timers;
use crate::event::Event;
use crate::node::cluster::Cluster;
use crate::node::peers::Peers;
use crate::time::Instant;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Majority {
    /// Whether the last event was `Event::Ready`.
    is_connected: bool,
    /// Whether the connected or registered members have changed since the last count.
    is_due: bool,
    /// Whether the members may differ from the initial ones while this node has no table. A client
    /// assumes so until an initial member reports that it has no table either.
    expects_table: bool,
    /// Until this time, the first dial of a new member postpones `Event::NotReady`.
    first_dials_until: Instant,
}

impl Majority {
    pub(super) fn new(is_client: bool) -> Self {
        Self {
            is_connected: false,
            is_due: true,
            expects_table: is_client,
            first_dials_until: Instant(0),
        }
    }

    /// Returns the number of connected storing members (including this node, if it is one) and
    /// the total number of storing members. `None` if this node does not know the members yet.
    fn count(&self, cluster: &Cluster, peers: &Peers) -> Option<(usize, usize)> {
        if cluster.table().is_none() && (self.expects_table || cluster.genesis().is_none()) {
            return None;
        }
        let storing = cluster.storing();
        Some((storing.iter().filter(|(id, _)| peers.is_reached(*id)).count(), storing.len()))
    }

    fn report(&mut self, cx: &mut Context<'_>) {
        let Some((connected, registered)) = self.count(cx.cluster, cx.peers) else { return };
        let is_connected = connected * 2 > registered;
        if is_connected == self.is_connected {
            return;
        }
        // A cluster that has grown has lost no majority while its new members are being dialled.
        if !is_connected && (connected + self.count_first_dials(cx)) * 2 > registered {
            self.is_due = true;
            return;
        }
        self.is_connected = is_connected;
        cx.event(if is_connected { Event::Ready } else { Event::NotReady });
    }

    fn count_first_dials(&self, cx: &Context<'_>) -> usize {
        let table = cx.cluster.table().filter(|_| cx.now < self.first_dials_until);
        let storing = table.into_iter().flat_map(|table| table.storing());
        storing.filter(|it| cx.peers.links().is_first_dial(it.id)).count()
    }
}

impl Lifecycle {
    /// Whether the last event was `Event::Ready`.
    pub(in crate::node) fn has_majority(&self) -> bool {
        self.majority.is_connected
    }

    /// See [`Majority::count`].
    pub(in crate::node) fn count_connected(
        &self,
        cluster: &Cluster,
        peers: &Peers,
    ) -> Option<(usize, usize)> {
        self.majority.count(cluster, peers)
    }

    /// Runs when a link or the table has changed.
    pub(in crate::node) fn on_members_changed(&mut self) {
        self.majority.is_due = true;
    }

    /// Runs when a table has added a member, which this node now dials.
    pub(in crate::node) fn on_new_member(&mut self, now: Instant, timers: &Timers) {
        self.majority.first_dials_until = now + timers.handshake;
    }

    /// Runs when an initial member has reported that it has no table.
    pub(in crate::node) fn on_no_table(&mut self) {
        self.majority.is_due |= mem::take(&mut self.majority.expects_table);
    }

    /// Emits `Ready` or `NotReady` when this node has gained or lost a connected majority.
    pub(in crate::node) fn report_majority(&mut self, cx: &mut Context<'_>) {
        if mem::take(&mut self.majority.is_due) && (self.is_up || cx.config.client) {
            self.majority.report(cx);
        }
    }
}

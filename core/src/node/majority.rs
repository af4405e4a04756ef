//! Reports whether this node is connected to a majority of the storing members.

use super::Node;
use crate::event::Event;
use crate::time::Instant;

impl Node {
    /// Emits `Ready` or `NotReady` when this node gains or loses a connected majority.
    pub(super) fn emit_ready(&mut self, now: Instant) {
        if !core::mem::take(&mut self.ready_due)
            || (self.is_up, self.config.client) == (false, false)
        {
            return;
        }
        let Some((connected, registered)) = self.count_connected() else { return };
        let is_ready = connected * 2 > registered;
        if is_ready == self.is_ready {
            return;
        }
        // A cluster that has grown has lost no majority while its new members are being dialled.
        if !is_ready && (connected + self.count_first_dials(now)) * 2 > registered {
            self.ready_due = true;
            return;
        }
        self.is_ready = is_ready;
        self.event(if is_ready { Event::Ready } else { Event::NotReady });
    }

    /// Returns the number of connected storing members (including this node, if it is one) and
    /// the total number of storing members. `None` if this node does not know the members yet.
    pub(super) fn count_connected(&self) -> Option<(usize, usize)> {
        if self.cluster.table().is_none()
            && (self.expects_table || self.cluster.genesis().is_none())
        {
            return None;
        }
        let storing = self.cluster.storing();
        Some((storing.iter().filter(|(id, _)| self.peers.is_reached(*id)).count(), storing.len()))
    }

    fn count_first_dials(&self, now: Instant) -> usize {
        let table = self.cluster.table().into_iter().filter(|_| now < self.first_dials_until);
        table
            .flat_map(|table| table.storing())
            .filter(|it| self.peers.links().is_first_dial(it.id))
            .count()
    }
}

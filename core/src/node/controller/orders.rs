//! Follows the registry's orders in the groups that this member leads.
//!
//! The controller only orders a group's voters. The group's leader changes the Raft membership step
//! by step, and reports when the order is *settled*.

use alloc::vec::Vec;

use crate::node::peers::Members;
use crate::node::repair::can_keep_data;
use crate::node::replica::Group;
use crate::node::replicas::Replicas;
use crate::raft::Effects;
use crate::registry::{Assignment, Step, Table};
use crate::time::Instant;
use crate::wire::message::Message;

/// The unsettled orders for the groups that this member leads.
#[derive(Default)]
pub(in crate::node) struct DueOrders {
    /// Those that need a step, each with whether the data is safe with the new voters.
    pub(in crate::node) open: Vec<(Assignment, bool)>,
    /// The reports of those that are carried out.
    pub(in crate::node) settled: Vec<Message>,
}

impl DueOrders {
    pub(in crate::node) fn of(table: &Table, members: Members<'_>, replicas: &Replicas) -> Self {
        let mut due = Self::default();
        for assignment in table.groups.iter().filter(|assignment| !assignment.settled) {
            let &Assignment { group: id, order, .. } = assignment;
            let Some(group) = replicas.get(&id).filter(|it| it.serves_writes()) else { continue };
            let is_safe = |voters| can_keep_data(members, id, group.raft.membership(), voters);
            match group.raft.committed_membership() {
                // Settling lets the retiring replicas be deleted, and one may be the last sound
                // copy.
                Some(committed) if assignment.is_settled_by(committed) => {
                    let is_safe = is_safe(&committed.voters);
                    due.settled.extend(is_safe.then_some(Message::Settled { group: id, order }));
                }
                Some(_) => due.open.push((assignment.clone(), is_safe(&assignment.voters))),
                None => {}
            }
        }
        due
    }
}

/// Takes the next step of an open order.
pub(in crate::node) fn follow_order(
    now: Instant,
    (assignment, may_switch): (Assignment, bool),
    group: &mut Group,
    fx: &mut Effects,
) {
    let present = group.raft.membership().clone();
    // The order may count on a member whose failure the registry had not yet detected.
    let round = group.note_order(assignment.order);
    let is_ready = |replica| {
        replica == group.raft.id()
            || (group.has_caught_up(replica)
                && group.raft.is_in_contact(now, replica)
                && group.raft.has_responded_after(replica, round))
    };
    let (Step::Learn(next) | Step::Switch(next)) =
        assignment.next_step(&present, |replica| may_switch && is_ready(replica))
    else {
        return;
    };
    // Raft refuses the change during another membership change or a leadership transfer. The next
    // tick retries.
    let _ = group.raft.change_membership(now, next.voters, next.learners, next.order, fx);
}

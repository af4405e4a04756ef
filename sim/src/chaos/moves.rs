//! While at most one member is down and nothing else is wrong, every leave finishes if connected
//! members can take its replicas, and no group loses its majority (check MOVE).
//!
//! Plans with full disks or damage are exempt, because those rightly hold up a move.

use ring_core::ids::{GroupId, MemberId, len_usize};
use ring_core::ordered::OrdSet;
use ring_core::raft::message::Replica;
use ring_core::registry::{Standing, Table};

use crate::cluster::Cluster;
use crate::world::clock::Nanos;

/// Watches the periods in which the rule applies.
#[derive(Default)]
pub(super) struct MoveCheck(Option<Period>);

struct Period {
    down: Option<MemberId>,
    /// The groups that have had a majority in this period.
    working: OrdSet<GroupId>,
    /// The leaving members with the number of their replicas, and since when these are the same.
    leaving: (Vec<(MemberId, usize)>, Nanos),
}

impl MoveCheck {
    /// Runs periodically. `is_disturbed` is whether a fault other than a stopped process is in
    /// effect, or has begun since the last call.
    pub(super) fn check(&mut self, cluster: &Cluster, is_disturbed: bool) -> Result<(), String> {
        let table = cluster.sim.oracle(|oracle| oracle.newest_table().cloned());
        let applies = table.filter(|_| !is_disturbed);
        let Some((down, table)) = applies.and_then(|it| Some((only_failure(cluster, &it)?, it)))
        else {
            self.0 = None;
            return Ok(());
        };
        let now = cluster.sim.now();
        let begin = || Period { down, working: OrdSet::new(), leaving: (Vec::new(), now) };
        self.0.take_if(|period| period.down != down);
        let period = self.0.get_or_insert_with(begin);

        for group in table.groups.iter().map(|it| it.group) {
            let Some(shape) = cluster.sim.oracle(|oracle| oracle.membership(group)) else {
                continue;
            };
            let is_majority = |voters: &[Replica]| {
                2 * voters.iter().filter(|it| runs(cluster, it.member)).count() > voters.len()
            };
            if is_majority(&shape.voters)
                && (shape.outgoing.is_empty() || is_majority(&shape.outgoing))
            {
                period.working.insert(group);
            } else if period.working.contains(&group) {
                return Err(format!("{group} has lost its majority to a move: {shape:?}"));
            }
        }

        let held =
            |id| table.groups.iter().filter(|it| it.replicas().any(|it| it.member == id)).count();
        let leaving = table.members.iter().filter(|it| it.standing == Standing::Leaving);
        let leaving: Vec<(MemberId, usize)> = leaving.map(|it| (it.id, held(it.id))).collect();
        let can_move = period.working.len() == table.groups.len();
        if leaving.is_empty() || leaving != period.leaving.0 || !can_move {
            period.leaving = (leaving, now);
        } else if now > period.leaving.1 + STALL_MAX {
            return Err(format!("{leaving:?} cannot leave, and only {down:?} is down: {table:?}"));
        }
        Ok(())
    }
}

/// The member that is down, if any. `None` if the rule does not apply.
fn only_failure(cluster: &Cluster, table: &Table) -> Option<Option<MemberId>> {
    let plan = cluster.plan();
    let replicas = cluster.sim.oracle(|oracle| oracle.replicas_set()).unwrap_or(plan.replication);
    let recipients = table.active().filter(|&(id, weight)| weight > 0 && runs(cluster, id));
    let is_exempt = plan.disk_bytes.is_some() || plan.has_damage();
    if is_exempt || recipients.count() < len_usize(replicas.max(3).into()) {
        return None;
    }
    let mut down = table.members.iter().map(|it| it.id).filter(|&id| !runs(cluster, id));
    let first = down.next();
    down.next().is_none().then_some(first)
}

fn runs(cluster: &Cluster, member: MemberId) -> bool {
    let machine = cluster.sim.oracle(|oracle| oracle.machine_of(member));
    machine.map(|m| &cluster.sim.machines[m]).is_some_and(|it| it.inbox.runs() && !it.state().lost)
}

/// How long the leaving members may keep all their replicas.
const STALL_MAX: Nanos = 12_000_000_000;

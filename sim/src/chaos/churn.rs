//! Carries out the scheduled membership changes.

use std::time::Duration;

use ring_core::call::Action;
use ring_core::event::Halt;
use ring_core::ids::{GroupId, MemberId};
use ring_core::raft::message::{EntryBody, Membership};
use ring_core::registry::Standing;
use ring_core::wal::RecoveredGroup;

use super::{Backup, Chaos, StepKind, find};
use crate::cluster::Cluster;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::plan::{Change, Name, Target};
use crate::rng::substream;
use crate::world::call::Ask;
use crate::world::clock::Nanos;
use crate::world::disk::DiskFaults;
use crate::world::inbox::Delivery;
use crate::world::machine::{Joins, MachineState};
use crate::world::net;
use crate::world::wal::recover_disk;

/// The time within which a wiped first member must have started and halted.
const HALT_MAX: Nanos = 5_000_000_000;
/// The time within which members close a silent link, with the default timers.
const SILENT_MAX: Nanos = 5_000_000_000;

impl Chaos {
    /// Begins a membership change. Returns false if it has no target, or would cause more losses
    /// than the design tolerates.
    pub(super) fn change(&mut self, cluster: &mut Cluster, now: Nanos, change: &Change) -> bool {
        if !may_be_early(cluster, change) && !cluster.is_founded() {
            return false;
        }
        match change {
            Change::Join(m, name, through) => {
                if !cluster.sim.machines[*m].state().idle {
                    return false;
                }
                self.renew(cluster, *m, *name, through);
                cluster.boot(*m);
            }
            Change::Leave(target, least) => {
                let may = |m: &usize| others(cluster, *m) >= *least && may_leave(cluster, *m);
                let Some(m) = find(cluster, *target).filter(may) else {
                    return false;
                };
                cluster.leave(m + 1);
            }
            Change::LeaveAndDie(target, long) => {
                let may = |m: &usize| others(cluster, *m) > 0 && may_leave(cluster, *m);
                let Some(m) = find(cluster, *target).filter(may) else {
                    return false;
                };
                cluster.leave(m + 1);
                self.at(now + long, StepKind::Die(m));
            }
            Change::Bury(target) => {
                let Some(m) = self.may_lose(cluster, find(cluster, *target)) else {
                    return false;
                };
                cluster.kill(m, true);
                lock(&cluster.sim.machines[m].state).lost = true;
                lock(&cluster.sim.machines[m].state).gone = true;
                cluster.sim.oracle(|oracle| oracle.on_lost(m));
                cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::MemberBuried));
            }
            Change::Renew(target, long, name, through) => {
                let Some(m) = self.may_lose(cluster, find(cluster, *target)) else {
                    return false;
                };
                self.renew(cluster, m, *name, through);
                cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::MemberRenewed));
                self.at(now + long, StepKind::Start(m));
            }
            Change::Revive(m) => {
                let machine = &cluster.sim.machines[*m];
                let state = machine.state();
                // A member that left and was then permanently lost cannot return.
                if !state.idle || !state.founded || state.gone {
                    return false;
                }
                lock(&machine.state).idle = false;
                cluster.boot(*m);
                cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::MemberRevived));
            }
            Change::Abandon(target, long) => return self.abandon(cluster, now + long, *target),
            Change::Replicate(m, replicas) => return replicate(cluster, *m, *replicas),
            Change::Remove(target, caller, long) => {
                return self.remove(cluster, now + long, *target, *caller);
            }
            Change::Deploy(plan) => return self.begin_deployment(cluster, *plan),
            Change::Copy(m) => return self.copy(cluster, *m),
            Change::Restore(m) => return self.restore(cluster, *m),
            Change::Forget(m, long) => return self.forget(cluster, now + long, *m),
            Change::WipeFirst(long, through) => {
                return self.wipe_first(cluster, now + long, through);
            }
            Change::Uninform(m, long) => {
                lock(&cluster.sim.machines[*m].state).uninformed = true;
                self.at(now + long, StepKind::Informed(*m));
            }
        }
        true
    }

    /// Makes a member ask to leave while other members are permanently lost. If it is still present
    /// at the time `then`, it is forced out.
    fn abandon(&mut self, cluster: &mut Cluster, then: Nanos, target: Target) -> bool {
        let decides = || cluster.sim.oracle(|oracle| oracle.may_lose(None, |_| false));
        let may = |m: &usize| others(cluster, *m) > 0 && decides();
        let Some(m) = find(cluster, target).filter(may) else {
            return false;
        };
        cluster.leave(m + 1);
        let id = cluster.sim.oracle(|oracle| oracle.id_of(m));
        self.at(then, StepKind::Force(m, id));
        true
    }

    /// Kills a member, asks for its removal, and restarts it at `then`.
    fn remove(
        &mut self,
        cluster: &mut Cluster,
        then: Nanos,
        target: Target,
        caller: usize,
    ) -> bool {
        let may = |m: &usize| *m != caller && others(cluster, *m) > 1 && may_leave(cluster, *m);
        let Some(m) = find(cluster, target).filter(may) else {
            return false;
        };
        cluster.kill(m, false);
        self.at(then, StepKind::Start(m));
        lock(&cluster.sim.machines[m].state).leaving = true;
        let member = cluster.sim.oracle(|oracle| {
            oracle.on_leave_asked(m);
            oracle.id_of(m)
        });
        let (timeout, action) = (Duration::from_secs(5), Action::Leave { member, force: false });
        let ask = Ask { timeout, partition: String::new(), action };
        drop(cluster.sim.machines[caller].inbox.call(ask));
        true
    }

    /// Wipes an initial member's disk before bootstrap, and restarts it at `then`.
    fn forget(&mut self, cluster: &mut Cluster, then: Nanos, m: usize) -> bool {
        let state = cluster.sim.machines[m].state();
        let may = m < cluster.plan().begin() && !state.founded;
        if !may || !cluster.sim.oracle(|oracle| oracle.may_forget(m)) {
            return false;
        }
        empty(cluster, m);
        cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::FounderForgot));
        self.at(then, StepKind::Start(m));
        true
    }

    /// Wipes the disk of the only initial member, and restarts it at `then` without `join`. The
    /// check BIRTH fails if it bootstraps a second cluster.
    fn wipe_first(&mut self, cluster: &mut Cluster, then: Nanos, through: &[usize]) -> bool {
        let is_lone = cluster.plan().members == 1 && lock(&cluster.sim.machines[0].joins).is_none();
        if !is_lone || self.may_lose(cluster, Some(0)).is_none() {
            return false;
        }
        // After a power cut, the peers dial only once they have found their links silent.
        let is_noticed = then > cluster.sim.now() + SILENT_MAX;
        cluster.kill(0, is_noticed);
        cluster.sim.oracle(|oracle| oracle.on_first_wiped(0));
        erase(cluster, 0);
        lock(&cluster.sim.machines[0].state).lost = true;
        self.at(then, StepKind::Start(0));
        self.at(then + HALT_MAX, StepKind::ReplaceFirst(through.to_vec()));
        true
    }

    /// Checks that the wiped first member has halted, and follows the remedy that it names.
    pub(super) fn replace_first(&mut self, cluster: &mut Cluster, through: &[usize]) {
        let halt = cluster.sim.machines[0].state().halted;
        if !matches!(halt, Some(Halt::OtherCluster { .. })) {
            let problem =
                format!("n1 has started beside its old cluster, and its halt is {halt:?}");
            return cluster.sim.oracle(|oracle| oracle.fail("BIRTH", problem));
        }
        self.renew(cluster, 0, Name::Own, through);
        cluster.boot(0);
    }

    /// Copies a data directory, provided that each group with a replica in the directory has at
    /// least three voters. If the copied replica were a quorum by itself, no peer could distinguish
    /// the copy's messages from the real group's messages.
    fn copy(&mut self, cluster: &Cluster, m: usize) -> bool {
        let machine = &cluster.sim.machines[m];
        let state = machine.state();
        if !machine.inbox.is_up() || state.lost || !state.founded {
            return false;
        }
        let mut disk = lock(&machine.disk).clone();
        *disk.faults() = DiskFaults::default();
        let Ok(log) = recover_disk(&disk) else { return false };
        let is_small = |shape: &Membership| {
            shape.voters.len() < 3 || (!shape.outgoing.is_empty() && shape.outgoing.len() < 3)
        };
        let is_alone = |group: &RecoveredGroup| {
            let later = group.entries.iter().filter_map(|entry| match &entry.body {
                EntryBody::Membership(shape) => Some(&**shape),
                EntryBody::Noop | EntryBody::Data(_) => None,
            });
            later.chain([&group.membership]).any(is_small)
        };
        if log.groups.is_empty() || log.groups.values().any(is_alone) {
            return false;
        }
        self.copies.insert(m, Backup { disk, store: machine.store.copy() });
        true
    }

    /// Restarts a departed member from an earlier copy of its data. The cluster must refuse the
    /// member or give it new replicas, and must not count its old state.
    ///
    /// A peer whose registry table still names the old replicas would trust those replicas. The
    /// restart is therefore skipped until all peers have durably stored a table without those
    /// replicas.
    fn restore(&mut self, cluster: &mut Cluster, m: usize) -> bool {
        let state = cluster.sim.machines[m].state();
        let may = state.idle && state.founded && !state.gone;
        let Some(copy) = self.copies.get(&m).filter(|_| may) else {
            return false;
        };
        let Ok(log) = recover_disk(&copy.disk) else { return false };
        let is_void = |other: usize| {
            let machine = &cluster.sim.machines[other];
            let mut disk = lock(&machine.disk).clone();
            disk.power_cut(&mut cluster.rng.fork(substream::POWER_CUT));
            *disk.faults() = DiskFaults::default();
            let table = recover_disk(&disk).ok().and_then(|log| log.table);
            let names = |(group, found): (&GroupId, &RecoveredGroup)| {
                let assignment = table.as_ref().and_then(|table| table.group(*group));
                let named = assignment.map(|a| a.replicas().any(|r| r.id == found.replica));
                named.unwrap_or(true)
            };
            machine.state().idle || machine.state().gone || !log.groups.iter().any(names)
        };
        if self.restored || !(0..cluster.sim.members).all(|other| other == m || is_void(other)) {
            return false;
        }
        let Some(copy) = self.copies.remove(&m) else { return false };
        self.restored = true;
        let machine = &cluster.sim.machines[m];
        {
            let state = &mut *lock(&machine.state);
            (state.idle, state.restored) = (false, true);
        }
        lock(&machine.disk).roll_back(&copy.disk, &mut cluster.rng);
        machine.store.roll_back(&copy.store);
        cluster.sim.oracle(|oracle| oracle.on_restored(m));
        cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::MemberRestored));
        cluster.boot(m);
        true
    }

    /// Returns `machine` if it is a member, and the cluster can tolerate the loss of its disk.
    fn may_lose(&self, cluster: &Cluster, machine: Option<usize>) -> Option<usize> {
        // The plan may reduce any shard to three replicas, and three replicas tolerate only one
        // undetected loss of a member.
        if cluster.plan().replicates() && cluster.sim.oracle(|oracle| oracle.is_lost_linked()) {
            return None;
        }
        let is_member =
            |m: &usize| *m < cluster.sim.members && !cluster.sim.machines[*m].state().lost;
        let may = |m: &usize| {
            let leaves = |other: usize| cluster.sim.machines[other].state().leaving;
            cluster.sim.oracle(|oracle| oracle.may_lose(Some(*m), leaves))
        };
        machine.filter(is_member).filter(may)
    }

    /// Wipes a machine's disk, and configures its next process to join the cluster.
    fn renew(&mut self, cluster: &mut Cluster, m: usize, name: Name, through: &[usize]) {
        self.names += 1;
        // A copy of an earlier member's data does not belong to the new member.
        self.copies.remove(&m);
        empty(cluster, m);
        let machine = &cluster.sim.machines[m];
        let own = format!("n{}", m + 1);
        let name = match name {
            Name::Own => own,
            Name::Other => format!("{own}.{}", self.names),
        };
        let through = through.iter().map(|m| net::address(*m).to_string()).collect();
        *lock(&machine.joins) = Some(Joins { name, through });
    }
}

/// Whether the change may happen before bootstrap.
fn may_be_early(cluster: &Cluster, change: &Change) -> bool {
    // A joining member may start before the cluster exists.
    matches!(change, Change::Forget(..))
        || (matches!(change, Change::Join(..)) && cluster.plan().birth.is_some())
}

/// Wipes a machine's disk, so that its next process is a new member.
fn empty(cluster: &mut Cluster, m: usize) {
    cluster.kill(m, true);
    erase(cluster, m);
}

/// Erases the disk of a machine whose process has ended.
fn erase(cluster: &mut Cluster, m: usize) {
    let machine = &cluster.sim.machines[m];
    lock(&machine.disk).wipe();
    machine.store.wipe();
    cluster.sim.oracle(|oracle| oracle.on_renewed(m));
    let state = &mut *lock(&machine.state);
    let MachineState { slow, slow_store, added_bytes, may_be_too_small, .. } = *state;
    *state =
        MachineState { slow, slow_store, added_bytes, may_be_too_small, ..MachineState::default() };
}

/// Whether the remaining members keep their majorities after the member on machine `m` leaves. The
/// registry controller makes the same check, but may not yet have detected a recent loss.
fn may_leave(cluster: &Cluster, m: usize) -> bool {
    let leaves = |other: usize| other == m || cluster.sim.machines[other].state().leaving;
    cluster.sim.oracle(|oracle| oracle.may_lose(None, leaves))
}

/// Sets the number of replicas, and ignores the reply. The checks read the number from the registry
/// instead.
fn replicate(cluster: &Cluster, m: usize, replicas: u32) -> bool {
    let (inbox, action) = (&cluster.sim.machines[m].inbox, Action::SetReplication { replicas });
    drop(inbox.call(Ask { timeout: Duration::from_secs(3), partition: String::new(), action }));
    inbox.is_up()
}

/// Forces out a member that asked to leave and is still present.
pub(super) fn force(cluster: &Cluster, m: usize, id: MemberId) {
    let machine = &cluster.sim.machines[m];
    let is_there = machine.inbox.is_up() && !machine.state().left;
    if !is_there || cluster.sim.oracle(|oracle| oracle.id_of(m)) != id {
        return;
    }
    cluster.sim.oracle(|oracle| oracle.on_leave_forced(m));
    cluster.sim.tracker(|tracker| tracker.reach(CoveragePoint::LeaveForced));
    machine.inbox.push(Delivery::Leave { force: true });
}

/// The number of other members that are staying, according to the newest registry table.
fn others(cluster: &Cluster, m: usize) -> usize {
    let stays = |other: usize| {
        let machine = &cluster.sim.machines[other];
        other != m && machine.inbox.is_up() && !machine.state().leaving
    };
    cluster.sim.oracle(|oracle| {
        let table = oracle.newest_table();
        let members = table.iter().flat_map(|table| &table.members);
        let active = members.filter(|member| member.standing == Standing::Active);
        active.filter(|one| oracle.machine_of(one.id).is_some_and(stays)).count()
    })
}

//! Damages the end of a member's WAL.

use ring_core::ids::{LogIndex, MemberId};
use ring_core::shard::Worker;
use ring_core::wal::{Recovered, check_end};

use crate::cluster::Cluster;
use crate::lock;
use crate::world::disk::{Disk, Tear};
use crate::world::machine::Machine;
use crate::world::wal::recover_disk;

/// Cuts a machine's power, and damages its WAL as far as the design tolerates. A longer loss that
/// keeps the member from starting is one of the faults `Lose`.
pub(super) fn tear(cluster: &mut Cluster, m: usize, tear: Tear) {
    cluster.kill(m, true);
    if !is_minority(cluster, m) {
        return;
    }
    let machine = &cluster.sim.machines[m];
    let mut whole = lock(&machine.disk).clone();
    let faults = std::mem::take(whole.faults());
    let Ok(Recovered { tail, .. }) = recover_disk(&whole) else { return };
    let rng = &mut cluster.rng.fork(cluster.sim.now());
    for tear in std::iter::successors(Some(tear), |tear| tear.halved()) {
        let mut torn = whole.clone();
        if let Some(log) = torn.tear(tear, &tail, rng).and_then(|()| recover(machine, &torn)) {
            *torn.faults() = faults;
            *lock(&machine.disk) = torn;
            cluster.sim.note(m, format!("its WAL is torn: {tear:?}"));
            return cluster.sim.oracle(|oracle| oracle.on_torn(m, &log));
        }
    }
}

/// Whether each majority that any group has ever had keeps a sound WAL if this one is torn too.
fn is_minority(cluster: &Cluster, m: usize) -> bool {
    let sim = &cluster.sim;
    let is_torn = |other: &usize| *other == m || lock(&sim.machines[*other].disk).end.is_torn;
    let torn: Vec<usize> = (0..sim.members).filter(is_torn).collect();
    sim.oracle(|oracle| {
        let torn: Vec<MemberId> = torn.iter().map(|m| oracle.id_of(*m)).collect();
        oracle.genesis().is_some()
            && oracle.voter_sets().all(|voters| {
                voters.iter().filter(|it| torn.contains(&it.member)).count() <= voters.len() / 2
            })
    })
}

/// The WAL on `disk`, if the machine's member would start with it.
fn recover(machine: &Machine, disk: &Disk) -> Option<Recovered> {
    let log = recover_disk(disk).ok().filter(|log| log.founded)?;
    let (_, store) = Worker::new(machine.store.copy().open(), &machine.config.limits).ok()?;
    let stored = |id| store.iter().find(|it| it.group == id).map_or(LogIndex(0), |it| it.index);
    let fits = log.groups.iter().all(|(id, group)| stored(*id) >= group.cut_index);
    (fits && check_end(&log, &store, disk.end.mark).is_ok()).then_some(log)
}

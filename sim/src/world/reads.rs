//! What the store of a process is asked: each answer is held against what its replica has applied at that moment.

use std::collections::BTreeMap;

use ring_core::ids::{GroupId, LogIndex, ReadId};
use ring_core::shard::command::{Answer, Query};
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::StoreState;

use crate::world::Sim;

/// Where the groups of a store stand, and what it was asked.
#[derive(Debug, Default)]
pub(crate) struct StoreReads {
    applied: BTreeMap<GroupId, LogIndex>,
    open: BTreeMap<ReadId, (GroupId, Query)>,
    /// What was applied when a read was last deferred. A count in steps shows that moment.
    deferred: BTreeMap<ReadId, LogIndex>,
}

impl StoreReads {
    /// Of a store that a process finds like this.
    pub(crate) fn of(states: &[StoreState]) -> Self {
        let applied = states.iter().map(|state| (state.group, state.index));
        Self { applied: applied.collect(), ..Self::default() }
    }

    /// These tasks are about to be carried out.
    pub(crate) fn on_tasks(&mut self, tasks: &[StoreTask]) {
        for task in tasks {
            if let StoreTask::Read { read, group, query, .. } = task
                && !matches!(query, Query::Watch(_))
            {
                self.open.insert(*read, (*group, query.clone()));
            }
        }
    }

    /// What came of them, in the order in which it was done.
    pub(crate) fn on_done(&mut self, sim: &Sim, me: usize, done: &[StoreDone]) {
        for done in done {
            match done {
                StoreDone::Applied { group, index, .. } => {
                    self.applied.insert(*group, *index);
                }
                StoreDone::Installed { state, .. } => {
                    self.applied.insert(state.group, state.index);
                }
                StoreDone::Dropped { group } => {
                    self.applied.remove(group);
                }
                StoreDone::Read { read, answer } => {
                    let Some((group, query)) = self.open.remove(read) else { continue };
                    let counted =
                        if let Answer::Info(info) = answer { Some(info.applied) } else { None };
                    let applied = self.deferred.remove(read).filter(|&at| counted == Some(at));
                    let applied = applied.or(self.applied.get(&group).copied()).unwrap_or_default();
                    sim.oracle(|oracle| oracle.on_store_read(me, (group, applied), &query, answer));
                }
                StoreDone::Deferred { read } => {
                    let applied =
                        self.open.get(read).and_then(|(group, _)| self.applied.get(group));
                    self.deferred.insert(*read, applied.copied().unwrap_or_default());
                }
                StoreDone::Persisted { .. }
                | StoreDone::Cancelled { .. }
                | StoreDone::AwaitSent { .. }
                | StoreDone::Unfinished
                | StoreDone::Locked { .. }
                | StoreDone::Loaded { .. }
                | StoreDone::Staged { .. }
                | StoreDone::InstallRefused { .. }
                | StoreDone::Failed { .. } => {}
            }
        }
    }
}

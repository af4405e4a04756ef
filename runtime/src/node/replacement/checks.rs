//! The decisions of a replacement, without I/O: whether it may begin, and when the old files may be
//! deleted.

use std::path::PathBuf;
use std::sync::Arc;

use ring_core::disk::DiskSpace;
use ring_core::ids::{ClusterId, GroupId, LogIndex, MemberId, Term, len_usize};
use ring_core::ordered::OrdMap;
use ring_core::raft::message::{Replica, Role};
use ring_core::registry::{Assignment, Registered, Standing, Table};
use ring_core::wire::message::{GroupStatus, MemberStatus};

use crate::error::obstacle::ReplacementObstacle as Obstacle;

/// What is known about a damaged member before it contacts its cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Local {
    pub(super) has_seeds: bool,
    pub(super) has_transport: bool,
    pub(super) has_left: bool,
    pub(super) has_forgotten: bool,
    /// The time between now and the last replacement.
    pub(super) last_age_ms: Option<u64>,
    /// The file that records the last replacement.
    pub(super) record: PathBuf,
    /// The folder of an earlier replacement, if it exists.
    pub(super) folder: Option<PathBuf>,
    pub(super) immovable: Option<PathBuf>,
    pub(super) has_empty_store: bool,
    pub(super) data_bytes: u64,
    pub(super) space: Option<DiskSpace>,
}

/// The member that is to be replaced. The ids are `None` if its WAL does not show them.
#[derive(Clone, Debug, Default)]
pub(super) struct Damaged {
    pub(super) name: String,
    pub(super) birth: Option<u64>,
    pub(super) cluster: Option<ClusterId>,
    /// Its entry in the newest list of members in its WAL.
    pub(super) registration: Option<Registered>,
    pub(super) members_max: usize,
}

/// One round of responses from a cluster.
#[derive(Clone, Debug)]
pub(super) struct Survey {
    pub(super) cluster: ClusterId,
    pub(super) table: Arc<Table>,
    pub(super) replication: u32,
    pub(super) reports: OrdMap<MemberId, Report>,
}

#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) status: MemberStatus,
    /// Whether the member reports neither damage, nor lost files, nor a stalled disk.
    pub(super) is_sound: bool,
}

/// For each group, the term and the last index of its leader, when a survey first saw that leader.
///
/// A leader has every acknowledged write. Replicas that are still in its term, and have applied
/// that index, therefore have them too. The index stays fixed, so that they reach it under load.
#[derive(Debug, Default)]
pub(super) struct Marks(OrdMap<GroupId, (Term, LogIndex)>);

impl Local {
    pub(super) fn check(self) -> Result<(), Obstacle> {
        let missing = self
            .space
            .map(|disk| (self.data_bytes + disk.reserve_bytes()).saturating_sub(disk.free_bytes));
        let recent = |age_ms| Obstacle::Recent { age_ms, record: self.record };
        let obstacles = [
            self.has_forgotten.then_some(Obstacle::Forgotten),
            (!self.has_seeds).then_some(Obstacle::NoSeeds),
            self.has_transport.then_some(Obstacle::Transport),
            self.has_left.then_some(Obstacle::Left),
            // Without the record, which `Recent` advises to delete, the folder would be forgotten.
            self.folder.map(Obstacle::Folder),
            self.last_age_ms.filter(|age| *age < DAY_MS).map(recent),
            self.immovable.map(Obstacle::Immovable),
            self.has_empty_store.then_some(Obstacle::EmptyStore),
            missing.filter(|it| *it > 0).map(|missing_bytes| Obstacle::NoRoom { missing_bytes }),
        ];
        obstacles.into_iter().flatten().next().map_or(Ok(()), Err)
    }
}

impl Survey {
    /// Checks that the cluster loses nothing without the damaged member, and returns its id.
    pub(super) fn check(&self, damaged: &Damaged, marks: &mut Marks) -> Result<MemberId, Obstacle> {
        marks.update(self);
        if damaged.cluster.is_some_and(|cluster| cluster != self.cluster) {
            return Err(Obstacle::OtherCluster);
        }
        let listed = self.table.members.iter().find(|it| it.name == damaged.name);
        let old = listed.or_else(|| self.find_forgotten(damaged)).ok_or(Obstacle::Unlisted)?;
        if damaged.birth.is_some_and(|birth| birth != old.birth) {
            return Err(Obstacle::OtherDirectory);
        } else if old.standing == Standing::Leaving {
            return Err(Obstacle::Left);
        } else if self.reports.contains_key(&old.id) || self.is_seen(old.id) {
            return Err(Obstacle::Running);
        } else if self.table.members.len() >= damaged.members_max {
            return Err(Obstacle::Full);
        }
        let holds = |group: &Assignment, id| group.replicas().any(|it| it.member == id);
        for other in &self.table.members {
            let mut groups = self.table.groups.iter();
            let is_peer = groups.any(|group| holds(group, old.id) && holds(group, other.id));
            match self.reports.get(&other.id).filter(|_| is_peer) {
                Some(report) if !report.is_sound => {
                    return Err(Obstacle::Unsound(other.name.clone()));
                }
                None if is_peer && self.is_seen(other.id) => {
                    return Err(Obstacle::Silent(other.name.clone()));
                }
                Some(_) | None => {}
            }
        }
        for group in &self.table.groups {
            // The table does not show who votes in a group that is moving.
            if !group.settled && holds(group, old.id) {
                return Err(Obstacle::Moving(group.group));
            } else if group.settled && self.count_current(group, marks) * 2 <= group.voters.len() {
                return Err(Obstacle::NoMajority(group.group));
            }
        }
        Ok(old.id)
    }

    /// Whether the member `new` has taken the place of `old`, and every group has all its voters.
    pub(super) fn is_complete(&self, old: MemberId, new: MemberId, marks: &mut Marks) -> bool {
        marks.update(self);
        let storing = self.table.active().filter(|(_, weight)| *weight > 0).count();
        let is_whole = |group: &Assignment| {
            let voters = group.voters.len();
            let expected = storing.min(len_usize(self.replication.into()));
            group.settled
                && (group.group == GroupId::DIRECTORY || voters >= expected)
                && self.count_current(group, marks) == voters
        };
        self.table.member(old).is_none()
            && self.table.active().any(|(id, _)| id == new)
            && self.table.groups.iter().all(is_whole)
    }

    /// The last registration of a member that the registry has forgotten. The registry forgets lost
    /// and removed members alike, so only the member's own WAL can show a removal.
    fn find_forgotten<'a>(&self, damaged: &'a Damaged) -> Option<&'a Registered> {
        let last = damaged.registration.as_ref()?;
        let is_its_own = damaged.cluster == Some(self.cluster) && last.name == damaged.name;
        // A member whose name was taken stays listed under another.
        (is_its_own && self.table.member(last.id).is_none()).then_some(last)
    }

    /// Whether any member is connected to this one.
    fn is_seen(&self, member: MemberId) -> bool {
        self.reports.values().any(|report| report.status.connected.contains(&member))
    }

    /// The number of a group's voters that are sound, and have reached its mark.
    fn count_current(&self, group: &Assignment, marks: &Marks) -> usize {
        let Some(&(term, index)) = marks.0.get(&group.group) else { return 0 };
        let voters = group.voters.iter().filter_map(|voter| self.status_of(group.group, *voter));
        voters.filter(|it| it.term == term && it.applied >= index).count()
    }

    fn status_of(&self, group: GroupId, replica: Replica) -> Option<&GroupStatus> {
        let report = self.reports.get(&replica.member).filter(|report| report.is_sound)?;
        report.status.groups.iter().find(|it| it.group == group && it.replica == replica.id)
    }
}

impl Marks {
    fn update(&mut self, survey: &Survey) {
        for Assignment { group, voters, .. } in &survey.table.groups {
            let statuses = voters.iter().filter_map(|voter| survey.status_of(*group, *voter));
            match statuses.filter(|it| it.role == Role::Leader).max_by_key(|it| it.term) {
                Some(leader) if self.0.get(group).is_some_and(|it| it.0 == leader.term) => {}
                Some(leader) => drop(self.0.insert(*group, (leader.term, leader.last))),
                None => drop(self.0.remove(group)),
            }
        }
    }
}

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[cfg(test)]
mod tests;

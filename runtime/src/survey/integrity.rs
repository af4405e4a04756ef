//! The part of a survey about damage, repairs and scrubs.

use ring_core::ids::{GroupId, MemberId};
use ring_core::node::{Defect, TransferPhase};
use ring_core::ordered::OrdSet;
use ring_core::registry::{Assignment, Majority};

use super::Survey;
use super::problem::{MemberProblem, Problem};
use crate::node::report::{Code, Defects, IntegrityReport};

/// What is not sound on a member.
pub(super) fn damage(integrity: &IntegrityReport) -> impl Iterator<Item = MemberProblem<'_>> {
    let has_defects = !integrity.defects.is_empty();
    let findings = integrity.findings.iter();
    let findings = findings.map(move |finding| MemberProblem::Finding { finding, has_defects });
    integrity.defects.iter().map(MemberProblem::Defects).chain(findings)
}

fn frequent_refills(integrity: &IntegrityReport) -> Option<MemberProblem<'_>> {
    let frequent = integrity.refills.iter().filter(|(_, count)| *count >= FREQUENT_REFILLS);
    let groups: Vec<GroupId> = frequent.map(|(group, _)| *group).collect();
    (!groups.is_empty()).then_some(MemberProblem::FrequentRefills(groups))
}

impl Survey {
    pub(super) fn integrity_problems(&self) -> impl Iterator<Item = Problem<'_>> {
        self.integrity.iter().flat_map(|(member, integrity)| {
            let doubt = integrity.wal_doubt.iter().map(MemberProblem::Doubt);
            let all = damage(integrity).chain(doubt).chain(frequent_refills(integrity));
            all.map(|it| self.at(*member, it))
        })
    }

    /// A member that waits for an absent one, because its WAL may have lost its end.
    pub(super) fn waiting_doubt(&self) -> Option<Problem<'_>> {
        self.integrity.iter().find_map(|(member, integrity)| {
            let doubt = integrity.wal_doubt.as_ref().filter(|it| !it.awaited.is_empty())?;
            Some(self.at(*member, MemberProblem::Doubt(doubt)))
        })
    }

    /// The shards that serve nothing, because each of their reachable replicas is damaged or has
    /// diverged.
    pub(super) fn wholly_damaged(&self) -> Vec<GroupId> {
        let is_damaged = |member: &MemberId, group| {
            self.damage_of(*member, group).is_some() || self.has_diverged(*member, group)
        };
        let shards = self.shards.iter().filter(|shard| {
            !shard.lag.is_empty() && shard.lag.keys().all(|member| is_damaged(member, shard.group))
        });
        shards.map(|shard| shard.group).collect()
    }

    /// The groups whose majority needs a replica that takes no entries: it receives a snapshot, or
    /// is damaged and cannot be refilled.
    pub(super) fn awaiting_replicas(&self) -> Vec<GroupId> {
        let here: OrdSet<MemberId> = self.answering().collect();
        let transfers = self.transfers().into_iter().map(|(_, transfer)| transfer);
        let snapshots = transfers.filter(|it| it.phase != TransferPhase::Entries);
        let receivers: OrdSet<_> = snapshots.map(|it| (it.group, it.member)).collect();
        let waits = |assignment: &&Assignment| {
            let takes_entries = |member| {
                here.contains(&member)
                    && !receivers.contains(&(assignment.group, member))
                    && self
                        .damage_of(member, assignment.group)
                        .is_none_or(|it| it.obstacle.is_none())
            };
            assignment.majority(|member| here.contains(&member)) == Majority::Present
                && assignment.majority(takes_entries) == Majority::Lost
        };
        self.assignments().filter(waits).map(|assignment| assignment.group).collect()
    }

    pub(super) fn damage_of(&self, member: MemberId, group: GroupId) -> Option<&Defects> {
        self.find_defect(member, group, Defect::Damaged)
    }

    pub(super) fn has_diverged(&self, member: MemberId, group: GroupId) -> bool {
        self.find_defect(member, group, Defect::Diverged).is_some()
    }

    fn find_defect(&self, member: MemberId, group: GroupId, defect: Defect) -> Option<&Defects> {
        let mut defects = self.integrity.get(&member)?.defects.iter();
        defects.find(|it| it.defect == Code::Known(defect) && it.shard_ids.contains(&group))
    }
}

/// The alert `RingDiskUnreliable` has the same threshold.
pub(super) const FREQUENT_REFILLS: u32 = 4;

#[cfg(test)]
mod tests {
    use ring_core::node::{RepairObstacle, Transfer};
    use ring_core::registry::Standing;

    use super::*;
    use crate::node::report::{AwaitedMember, DoubtReport};
    use crate::survey::tests::survey;
    use crate::verdict::Level;

    #[test]
    fn a_shard_works_until_all_its_replicas_are_damaged() {
        let mut survey = survey(&[1, 2, 3], Standing::Active);
        for (member, state) in [(1, Level::AtRisk), (2, Level::AtRisk), (3, Level::NotWorking)] {
            survey.integrity.entry(MemberId(member)).or_default().defects.push(Defects {
                shard_ids: vec![GroupId(2)],
                defect: Code::Known(Defect::Damaged),
                obstacle: None,
                advice: "wait".into(),
            });
            survey.behind.insert(MemberId(member), vec![GroupId(2)]);
            assert!(!survey.problems().concat().contains("does not keep up"));
            assert_eq!((survey.level(), survey.failure().is_none()), (state, member < 3));
            assert!(survey.summary().ends_with("the data of m1 is damaged in 1 shard (2): wait"));
        }
    }

    #[test]
    fn a_shard_works_until_all_its_replicas_have_diverged() {
        let mut survey = survey(&[1, 2, 3], Standing::Active);
        for member in 1..=3 {
            survey.integrity.entry(MemberId(member)).or_default().defects.push(Defects {
                shard_ids: vec![GroupId(2)],
                defect: Code::Known(Defect::Diverged),
                obstacle: None,
                advice: "choose".into(),
            });
            assert_eq!(survey.level() == Level::NotWorking, member == 3);
        }
        assert!(format!("{:?}", survey.failure()).contains("ring verify --refill"));
    }

    #[test]
    fn a_shard_whose_majority_needs_a_replica_that_takes_no_entries_does_not_work() {
        let stopped = Defects {
            shard_ids: vec![GroupId(2)],
            defect: Code::Known(Defect::Damaged),
            obstacle: Some(Code::Known(RepairObstacle::NotFinalized)),
            advice: "finalize".into(),
        };
        let snapshot = Transfer::new(GroupId(2), MemberId(2));
        for (reached, is_stopped) in [(2, false), (2, true), (3, false), (3, true)] {
            let mut survey = survey(&[1, 2, 3][..reached], Standing::Active);
            if is_stopped {
                survey.integrity.entry(MemberId(2)).or_default().defects.push(stopped.clone());
            } else {
                survey.activity.entry(MemberId(1)).or_default().transfers.push(snapshot);
            }
            let is_named = survey.problems().iter().any(|it| it.contains("(2): writes wait"));
            assert_eq!(survey.summary().contains("1 of 2 shards cannot be used"), reached == 2);
            assert_eq!((survey.failure().is_some(), is_named), (reached == 2, reached == 2));
        }
    }

    #[test]
    fn a_doubt_about_a_wal_is_a_problem_that_names_the_awaited_member() {
        let mut whole = survey(&[1, 2, 3], Standing::Active);
        whole.integrity.entry(MemberId(2)).or_default().wal_doubt = Some(DoubtReport::default());
        assert_eq!(whole.level(), Level::AtRisk);
        assert!(whole.summary().contains("wait until it has caught up, and check its disk"));

        let mut survey = survey(&[1, 2], Standing::Active);
        let shard_ids = vec![GroupId(1)];
        let peer = AwaitedMember { id: MemberId(3), name: "m3".into(), shard_ids };
        let doubt = DoubtReport { shard_ids: vec![GroupId(1)], awaited: vec![peer] };
        survey.integrity.entry(MemberId(2)).or_default().wal_doubt = Some(doubt);
        survey.shards[0].leader = None;
        for text in [survey.summary(), format!("{:?}", survey.failure())] {
            assert!(text.contains("m3") && text.contains("`ring accept-loss`"), "{text}");
        }
    }

    #[test]
    fn the_fourth_refill_of_a_shard_calls_for_another_disk() {
        let mut survey = survey(&[1, 2, 3], Standing::Active);
        for count in [3, 4] {
            let refills = vec![(GroupId(1), 3), (GroupId(2), count)];
            survey.integrity.entry(MemberId(1)).or_default().refills = refills;
            assert_eq!(survey.summary().ends_with("replace its disk"), count == 4);
        }
    }
}

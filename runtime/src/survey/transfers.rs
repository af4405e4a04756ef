//! The part of a survey about the replicas that their leaders are bringing up to date.

use ring_core::ids::MemberId;
use ring_core::node::{Transfer, TransferPhase};
use ring_core::ordered::{OrdMap, Order as _};

use super::Survey;
use super::problem::{MemberProblem, Problem};

impl Survey {
    /// One problem for each member that cannot keep up.
    pub(super) fn transfer_problems(&self) -> impl Iterator<Item = Problem<'_>> {
        let mut members: OrdMap<MemberId, (Transfer, usize)> = OrdMap::new();
        for (_, transfer) in self.transfers().into_iter().filter(|(_, it)| it.restarts > 0) {
            members.entry(transfer.member).or_insert((transfer, 0)).1 += 1;
        }
        members.into_iter().map(|(member, (transfer, shards))| {
            self.at(member, MemberProblem::SlowTransfer { transfer, others: shards - 1 })
        })
    }

    /// Whether a transfer to this member makes progress, so that its lag is no fault.
    pub(super) fn is_receiving(&self, member: MemberId) -> bool {
        self.transfers().iter().any(|(_, it)| {
            it.member == member && it.restarts == 0 && it.snapshot_bytes.max(it.receive_rate) > 0
        })
    }

    /// Each transfer with its sender: first those that have restarted, and last those that wait.
    pub fn transfers(&self) -> Vec<(MemberId, Transfer)> {
        let mut all: Vec<(MemberId, Transfer)> = Vec::new();
        for (leader, activity) in &self.activity {
            all.extend(activity.transfers.iter().map(|transfer| (*leader, *transfer)));
        }
        all.order_by_key(|(_, it)| {
            (it.restarts == 0, it.phase == TransferPhase::Waiting, it.group)
        });
        all
    }
}

#[cfg(test)]
mod tests {
    use ring_core::ids::GroupId;
    use ring_core::registry::Standing;

    use super::*;
    use crate::survey::tests::survey;

    /// A cluster in which member 1 sends 20 shards to member 3.
    fn sending(restarts: u32) -> Survey {
        let transfers = (1..=20).map(|shard| {
            let mut transfer = Transfer::new(GroupId(shard), MemberId(3));
            transfer.phase = TransferPhase::Snapshot;
            transfer.receive_rate = 1 << 10;
            transfer.write_rate = 2 << 10;
            transfer.restarts = restarts;
            transfer
        });
        let mut survey = survey(&[1, 2, 3], Standing::Active);
        survey.activity.entry(MemberId(1)).or_default().transfers = transfers.collect();
        survey
    }

    #[test]
    fn only_the_receiver_of_a_transfer_is_catching_up() {
        let mut survey = sending(0);
        survey.behind = [2, 3].map(|member| (MemberId(member), vec![GroupId(1)])).into();
        let problems = survey.problems();
        assert!(problems[0].starts_with("m2 does not keep up"), "{problems:?}");
        assert!(problems[1].starts_with("m3 is catching up"), "{problems:?}");
    }

    #[test]
    fn a_member_that_cannot_keep_up_is_one_problem() {
        let survey = sending(1);
        let expected = "m3 cannot keep up with shard 1: it receives 1 KiB/s while 2 KiB/s are \
                        written; reduce the writes, or give it a faster link or disk (also in 19 \
                        other shards)";
        assert_eq!(survey.problems(), [expected]);
        assert!(survey.summary().starts_with("at risk") && survey.failure().is_none());
    }
}

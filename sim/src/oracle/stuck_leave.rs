//! Checks the verdict on a leave that does not finish (check LEAVE). Programs and the command ask
//! for it, so each new table gets that question for every member and every set of missing members.
//!
//! 1. A leave waits only for missing members, and never for the member that leaves.
//! 2. It reports a lost majority if and only if a settled group of the member has none.

use ring_core::ids::MemberId;
use ring_core::registry::{Assignment, Table};

pub(super) fn check(table: &Table) -> Result<(), String> {
    let members: Vec<MemberId> = table.members.iter().map(|it| it.id).take(MEMBERS_MAX).collect();
    for set in 0..1_usize << members.len() {
        let missing = members.iter().enumerate().filter(|(place, _)| set >> place & 1 == 1);
        let missing: Vec<MemberId> = missing.map(|(_, member)| *member).collect();
        for leaver in members.iter().copied() {
            let verdict = table.stuck_leave(leaver, |member| !missing.contains(&member));
            let is_absent = |member: &MemberId| *member != leaver && missing.contains(member);
            let has_no_majority = |group: &Assignment| {
                let absent = group.voters.iter().filter(|voter| is_absent(&voter.member)).count();
                let is_held = group.replicas().any(|replica| replica.member == leaver);
                is_held && group.settled && absent * 2 >= group.voters.len()
            };
            let is_majority_lost = table.groups.iter().any(has_no_majority);
            let is_right = verdict.as_ref().map_or(!is_majority_lost, |it| {
                it.awaited.iter().all(is_absent) && it.is_majority_lost == is_majority_lost
            });
            if !is_right {
                return Err(format!("without {missing:?}, {leaver} gets {verdict:?} in {table:?}"));
            }
        }
    }
    Ok(())
}

/// Further members always count as present.
const MEMBERS_MAX: usize = 6;

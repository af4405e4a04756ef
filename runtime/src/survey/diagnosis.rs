//! Derives the level, the problems and the worst cause from a survey.

use ring_core::disk::DiskLevel;
use ring_core::ids::{GroupId, MemberId};
use ring_core::membership::State as MemberState;
use ring_core::ordered::OrdSet;
use ring_core::registry::{Assignment, Majority, Standing, Table, former_name};
use ring_core::wire::message::MemberStatus;

use super::problem::{
    Cause, Leaderless, MemberProblem, Outage, Problem, Rejection, ShardProblem, Shortage,
};
use super::{Absence, Procs, Queues, Survey};
use crate::node::view::Member;
use crate::options::address::unix_path;
use crate::verdict::Level;

impl Survey {
    pub fn level(&self) -> Level {
        if self.shards.is_empty() || !self.broken().is_empty() {
            Level::NotWorking
        } else if self.diagnose().is_empty() {
            Level::Healthy
        } else {
            Level::AtRisk
        }
    }

    /// `None` if a member has responded and every shard takes writes.
    pub(super) fn outage(&self) -> Option<Outage<'_>> {
        let has_diverged =
            |group: &GroupId| self.answering().any(|it| self.has_diverged(it, *group));
        let (diverged, damaged): (Vec<_>, Vec<_>) =
            self.wholly_damaged().into_iter().partition(has_diverged);
        if !damaged.is_empty() {
            return Some(Outage::WhollyDamaged(damaged));
        } else if !diverged.is_empty() {
            return Some(Outage::Diverged(diverged));
        }
        let mut waiting = self.awaiting_replicas();
        waiting.retain(|group| *group != GroupId::DIRECTORY);
        if !waiting.is_empty() {
            return Some(Outage::WritesWait(waiting));
        }
        if self.shards.is_empty() {
            return Some(Outage::NoResponse);
        }
        // A shard without a majority counts as leaderless, because its leader is about to step
        // down.
        let leaderless: Vec<GroupId> = self.broken().into_iter().collect();
        if leaderless.is_empty() {
            return None;
        }
        let reason = if let Some(rejection) = self.first_rejection() {
            Leaderless::Rejection(rejection)
        } else if let Some(problem) = self.waiting_doubt() {
            Leaderless::Doubt(problem)
        } else if self.is_cut_off() {
            Leaderless::CutOff(self.vantage)
        } else if self.silent().count() * 2 >= self.storing().count() {
            Leaderless::MajorityAbsent
        } else if self.silent().next().is_some() {
            Leaderless::MembersAbsent
        } else {
            Leaderless::Election
        };
        Some(Outage::Leaderless(leaderless, reason))
    }

    pub(super) fn cause(&self) -> Option<Cause<'_>> {
        if let Some(rejection) = self.first_rejection() {
            return Some(Cause::Rejection(rejection));
        }
        if let Some(problem) = self.waiting_doubt() {
            return Some(Cause::Other(problem));
        }
        let names = |is_lost: bool| {
            let of = self.silent().filter(|member| (member.standing == Standing::Lost) == is_lost);
            of.map(|member| member.name.as_str()).collect::<Vec<_>>()
        };
        let (silent, lost) = (names(false), names(true));
        if !silent.is_empty() {
            let are_local = self.silent().all(|member| unix_path(&member.address).is_some());
            Some(if are_local { Cause::Stopped(silent) } else { Cause::Silent(silent) })
        } else if lost.is_empty() {
            self.cause_among_answering()
        } else if !self.broken().is_empty() {
            Some(Cause::MajorityLost(lost))
        } else if lost.iter().all(|name| self.has_successor(name)) {
            Some(Cause::Replaced(lost))
        } else {
            Some(Cause::Lost(lost))
        }
    }

    /// The worst problem while all storing members answer.
    fn cause_among_answering(&self) -> Option<Cause<'_>> {
        if !self.wholly_damaged().is_empty() {
            return self.integrity_problems().next().map(Cause::Other);
        }
        if self.shards.iter().any(|shard| shard.leader.is_none()) {
            return Some(Cause::Election);
        }
        let problems = self.diagnose();
        if let [Problem::Shards(_, ShardProblem::FewReplicas(shortage))] = problems[..]
            && shortage.missing_members > 0
        {
            return Some(Cause::FewMembers(shortage));
        }
        let worst = problems.into_iter().next().map(Cause::Other);
        worst.or(self.is_sole().then_some(Cause::OneCopy))
    }

    /// A cluster of one member works as designed, although it is ready to grow to more replicas.
    fn is_sole(&self) -> bool {
        self.directory.as_ref().is_some_and(|table| table.members.len() == 1)
    }

    /// All problems, the worst first.
    pub(super) fn diagnose(&self) -> Vec<Problem<'_>> {
        let mut problems = Vec::new();
        for (member, status) in self.storing() {
            let problem = self.connection_problem(member, status);
            problems.extend(problem.map(|it| Problem::Member(member.name.clone(), it)));
        }
        let other = self.other_clusters.iter().next();
        problems.extend(other.map(|(&id, other)| self.at(id, MemberProblem::OtherCluster(other))));
        problems.extend(self.stuck_leaves());
        for (&member, activity) in &self.activity {
            problems.extend(activity.sickness.map(|it| self.at(member, MemberProblem::Sick(it))));
        }
        problems.extend(self.integrity_problems());
        for (&member, usage) in &self.disk {
            let full = usage.space.filter(|&(_, level)| level != DiskLevel::Normal);
            problems.extend(full.map(|(disk, _)| self.at(member, MemberProblem::DiskFull(disk))));
        }
        for (&member, activity) in &self.activity {
            let problem = activity.clock_error_ms.map(MemberProblem::WrongClock);
            problems.extend(problem.map(|it| self.at(member, it)));
        }
        problems.extend(self.transfer_problems());
        let reached = self.storing().filter(|(_, status)| status.is_ok());
        problems.extend(reached.filter_map(|(member, _)| self.suspicion(member)));
        problems.extend(self.behind.iter().filter_map(|(id, groups)| self.lag(*id, groups)));
        problems.extend(self.shard_problems());
        problems.extend(self.procs.iter().flat_map(Procs::problems).map(Problem::Work));
        problems.extend(self.queues.iter().flat_map(Queues::problems).map(Problem::Work));
        problems
    }

    /// Attributes a problem to a member.
    pub(super) fn at<'a>(&self, member: MemberId, problem: MemberProblem<'a>) -> Problem<'a> {
        Problem::Member(self.names.name(member), problem)
    }

    fn connection_problem<'a>(
        &'a self,
        member: &Member,
        status: &'a Result<MemberStatus, Absence>,
    ) -> Option<MemberProblem<'a>> {
        match (status, member.standing) {
            (Err(_), Standing::Lost) if self.has_successor(&member.name) => {
                Some(MemberProblem::Replaced)
            }
            (Err(why), Standing::Lost) => Some(MemberProblem::Lost(why)),
            (Err(why), Standing::Active | Standing::Leaving) => {
                let is_running = matches!(why, Absence::Rejected(_));
                Some(match unix_path(&member.address) {
                    Some(_) if !is_running => MemberProblem::Stopped(why),
                    Some(_) | None => MemberProblem::Unreachable(why),
                })
            }
            (Ok(_), Standing::Lost) => Some(MemberProblem::Returned),
            (Ok(status), Standing::Active | Standing::Leaving) => {
                let missing = self.storing().filter(|(other, answer)| {
                    other.id != member.id && answer.is_ok() && !status.connected.contains(&other.id)
                });
                let missing: Vec<&str> = missing.map(|(other, _)| other.name.as_str()).collect();
                (!missing.is_empty()).then_some(MemberProblem::Disconnected(missing))
            }
        }
    }

    fn stuck_leaves(&self) -> Vec<Problem<'_>> {
        let here: OrdSet<MemberId> = self.answering().collect();
        let Some(table) = &self.directory else { return Vec::new() };
        let leaving = table.members.iter().filter(|it| it.standing == Standing::Leaving);
        leaving.filter_map(|member| stuck_leave(table, &here, member.id)).collect()
    }

    fn suspicion(&self, member: &Member) -> Option<Problem<'_>> {
        let suspects = |peer: &&MemberStatus| {
            let seen = peer.members.iter().find(|(id, _)| *id == member.id);
            seen.is_some_and(|(_, state)| !matches!(state, MemberState::Alive | MemberState::Left))
        };
        let peers = self.statuses().filter(suspects);
        let peers: Vec<String> = peers.map(|peer| self.names.name(peer.member)).collect();
        (!peers.is_empty())
            .then(|| Problem::Member(member.name.clone(), MemberProblem::Suspected(peers)))
    }

    fn lag(&self, member: MemberId, groups: &[GroupId]) -> Option<Problem<'_>> {
        // A damaged replica applies nothing, and has its own advice.
        let mut groups = groups.to_vec();
        groups.retain(|&group| self.damage_of(member, group).is_none());
        if groups.is_empty() {
            return None;
        }
        let problem = match self.is_receiving(member) {
            true => MemberProblem::CatchingUp(groups),
            false => MemberProblem::Lagging(groups),
        };
        Some(self.at(member, problem))
    }

    fn shard_problems(&self) -> impl Iterator<Item = Problem<'_>> {
        let here: OrdSet<MemberId> = self.answering().collect();
        let (mut thin, mut few) = (Vec::new(), Vec::new());
        let (mut waiting, damaged) = (self.awaiting_replicas(), self.wholly_damaged());
        waiting.retain(|group| !damaged.contains(group));
        let stuck = self.without_majority();
        for group in self.assignments().filter(|group| !stuck.contains(&group.group)) {
            if group.voters.iter().any(|voter| !here.contains(&voter.member)) {
                thin.push(group.group);
            } else if group.group != GroupId::DIRECTORY
                && group.voters.len() < self.replication
                && !self.is_sole()
            {
                few.push(group.group);
            }
        }
        let problems = [
            (stuck, ShardProblem::NoMajority(self.first_rejection())),
            (waiting, ShardProblem::WritesWait),
            (thin, ShardProblem::AbsentReplicas),
            (few, ShardProblem::FewReplicas(self.shortage())),
        ];
        let problems = problems.into_iter().filter(|(groups, _)| !groups.is_empty());
        problems.map(|(groups, problem)| Problem::Shards(groups, problem))
    }

    fn shortage(&self) -> Shortage {
        let replication = self.replication;
        let shards = self.assignments().filter(|group| group.group != GroupId::DIRECTORY);
        let voters = shards.map(|shard| shard.voters.len()).min().unwrap_or(replication);
        let holders = self.directory.as_deref().map_or(0, holders);
        Shortage { replication, missing_members: replication.saturating_sub(voters.max(holders)) }
    }

    /// Shards that take no writes: they have no leader, no majority of their voters is reachable
    /// and takes entries, or all their replicas are damaged.
    pub(super) fn broken(&self) -> OrdSet<GroupId> {
        let leaderless = self.shards.iter().filter(|shard| shard.leader.is_none());
        let all = leaderless.map(|shard| shard.group).chain(self.without_majority());
        let all = all.chain(self.wholly_damaged()).chain(self.awaiting_replicas());
        all.filter(|group| *group != GroupId::DIRECTORY).collect()
    }

    /// The groups that the registry alone shows to lack a majority among the members that answer.
    fn without_majority(&self) -> Vec<GroupId> {
        let here: OrdSet<MemberId> = self.answering().collect();
        let is_stuck =
            |it: &&Assignment| it.majority(|member| here.contains(&member)) == Majority::Lost;
        self.assignments().filter(is_stuck).map(|group| group.group).collect()
    }

    /// A rejection precedes other causes, because it makes a working member look down.
    fn first_rejection(&self) -> Option<Rejection<'_>> {
        let mut expected = self.storing().filter(|(member, _)| member.standing != Standing::Lost);
        expected.find_map(|(member, status)| {
            let Err(Absence::Rejected(why)) = status else { return None };
            Some(Rejection { name: &member.name, why })
        })
    }

    /// Whether a member that answers has taken the name of this one, which is now `NAME (lost)`.
    fn has_successor(&self, listed: &str) -> bool {
        let name = former_name(listed);
        self.members.iter().any(|(member, status)| status.is_ok() && Some(&*member.name) == name)
    }

    /// Whether some members do not answer, and this node has no connection to them although
    /// other members have.
    pub(super) fn is_cut_off(&self) -> bool {
        let reached: OrdSet<_> = self.statuses().flat_map(|status| &status.connected).collect();
        let mut silent = self.silent().peekable();
        silent.peek().is_some() && silent.all(|it| !it.connected && reached.contains(&it.id))
    }
}

/// The leave of a member, if it waits for members that are not `here`.
pub(super) fn stuck_leave<'a>(
    table: &'a Table,
    here: &OrdSet<MemberId>,
    member: MemberId,
) -> Option<Problem<'a>> {
    let stuck = table.stuck_leave(member, |it| here.contains(&it))?;
    Some(Problem::Leave { table, member, stuck })
}

/// The number of members that can hold replicas.
pub fn holders(table: &Table) -> usize {
    table.active().filter(|&(_, weight)| weight > 0).count()
}

//! The sentences of a diagnosis. Each gives the cause, and then the remedy.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use ring_core::ids::MemberId;
use ring_core::ordered::OrdSet;
use ring_core::registry::{StuckLeave, Table};
use ring_core::shard::topic::query::ProcStatus;

use super::diagnosis::stuck_leave;
use super::integrity::{FREQUENT_REFILLS, damage};
use super::problem::{
    Cause, Leaderless, MemberProblem, Outage, Problem, Rejection, ShardProblem, Shortage,
    WorkProblem,
};
use super::{Absence, Survey, Vantage};
use crate::error::proc_warnings::explain_disabled;
use crate::node::report::{Defects, IntegrityReport};
use crate::node::transfers::explain_transfer;
use crate::text::{self, all_of, count, shards};
use crate::verdict::Level;

impl Survey {
    /// Why the cluster is not working: a shard takes no writes, or no member responded.
    pub fn failure(&self) -> Option<String> {
        self.outage().as_ref().map(describe_outage)
    }

    /// A one-sentence summary: the level, the members present, the moves in progress, and the worst
    /// problem with its remedy.
    pub fn summary(&self) -> String {
        let (all, level) = (self.members.len(), self.level());
        let members = match self.answering().count() {
            here if here == all => count(all, "member"),
            1 => format!("1 of {all} members answers"),
            here => format!("{here} of {all} members answer"),
        };
        let (shards, broken) = (self.shard_count(), self.broken().len());
        let shards = match level {
            Level::Healthy => count(shards, "shard"),
            Level::AtRisk if shards == 1 => String::from("the only shard works"),
            Level::AtRisk => format!("all {shards} shards work"),
            Level::NotWorking if broken == 0 => String::from("no shard is known to work"),
            Level::NotWorking => format!("{broken} of {shards} shards cannot be used"),
        };
        let moves = match self.directory.as_ref().map_or(0, |table| table.moving()) {
            0 => String::from("nothing on the move"),
            moving => format!("{moving} on the move"),
        };
        let cause = match self.cause() {
            _ if self.is_blind => format!("; {BLIND}"),
            None => String::new(),
            Some(Cause::Rejection(rejection)) => format!("; {rejection}"),
            Some(cause) if self.is_cut_off() => {
                format!("; {cause}; {}", describe_cut_off(self.vantage))
            }
            Some(cause) => format!("; {cause}"),
        };
        format!("{level}: {members}, {shards}, {moves}{cause}")
    }

    /// A line for each problem.
    pub fn problems(&self) -> Vec<String> {
        self.diagnose().iter().map(Problem::to_string).collect()
    }
}

/// Describes the leave of a member, if it waits for members that are not `here`.
pub fn describe_stuck_leave(
    table: &Table,
    here: &OrdSet<MemberId>,
    member: MemberId,
) -> Option<String> {
    stuck_leave(table, here, member).as_ref().map(Problem::to_string)
}

/// A line for each thing that is not sound on the member with this name.
pub fn describe_damage(name: &str, integrity: &IntegrityReport) -> Vec<String> {
    damage(integrity).map(|problem| describe_member(name, &problem)).collect()
}

fn describe_outage(outage: &Outage<'_>) -> String {
    match outage {
        Outage::WhollyDamaged(groups) => format!(
            "{} with only damaged replicas: start a member with a sound replica, save the readable \
             data with `ring recover DIR… --data NEW`, or restore a backup",
            shards(groups)
        ),
        Outage::Diverged(groups) => format!(
            "{} with only diverged replicas: start a member with a sound replica, or check the \
             data and run `ring verify --refill MEMBER --shard N` for all but one right replica",
            shards(groups)
        ),
        Outage::WritesWait(groups) => format!("{}: {WRITES_WAIT}", shards(groups)),
        Outage::NoResponse => String::from("no member responded"),
        Outage::Leaderless(groups, reason) => {
            let shards = shards(groups);
            let line = format!("{shards} without a leader: start the members that are missing");
            match reason {
                Leaderless::Rejection(it) => format!("{shards} without a known leader: {it}"),
                Leaderless::Doubt(problem) => format!("{shards} without a leader: {problem}"),
                Leaderless::CutOff(vantage) => format!("{line}; {}", describe_cut_off(*vantage)),
                Leaderless::MajorityAbsent => format!("{line}; {RECOVER}"),
                Leaderless::MembersAbsent => line,
                Leaderless::Election => {
                    format!("{shards} without a leader: check again in a few seconds")
                }
            }
        }
    }
}

impl Display for Cause<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejection(rejection) => rejection.fmt(f),
            Self::Silent(names) => match names[..] {
                [one] => write!(f, "{one} does not answer: start it, or check its network"),
                _ => {
                    write!(f, "{} do not answer: start them, or check their network", all_of(names))
                }
            },
            Self::Stopped(names) => {
                let verb = if names.len() == 1 { "does" } else { "do" };
                write!(f, "{} {verb} not answer: {START_SERVICE}", all_of(names))
            }
            Self::Lost(names) => match names[..] {
                [one] => write!(f, "{one} is lost: start it, or another member in its place"),
                _ => write!(f, "{} are lost: start them, or others in their place", all_of(names)),
            },
            Self::MajorityLost(names) => write!(
                f,
                "there is no majority without {}: start each lost member on its old data directory",
                all_of(names)
            ),
            Self::Replaced(names) => {
                write!(f, "wait until the replicas of {} have moved", all_of(names))
            }
            Self::Election => {
                f.write_str("a leader is being elected: check again in a few seconds")
            }
            Self::FewMembers(shortage) => write!(f, "shards have {shortage}"),
            Self::OneCopy => f.write_str("the data has one copy: keep backups"),
            Self::Other(problem) => problem.fmt(f),
        }
    }
}

impl Display for Problem<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Member(name, problem) => describe_member(name, problem),
            Self::Leave { table, member, stuck } => describe_leave(table, *member, stuck),
            Self::Shards(groups, it) => format!("{}: {}", shards(groups), describe_shards(it)),
            Self::Work(problem) => describe_work(problem),
        })
    }
}

fn describe_member(name: &str, problem: &MemberProblem<'_>) -> String {
    match problem {
        MemberProblem::Replaced => {
            format!("{name} was replaced: wait until its replicas have moved")
        }
        MemberProblem::Lost(why) => format!(
            "{name} is lost ({why}): its replicas move to other members, if there are any; start \
             it, or another member in its place"
        ),
        MemberProblem::Unreachable(Absence::Rejected(why)) => Rejection { name, why }.to_string(),
        MemberProblem::Unreachable(why) => {
            format!("{name} is unreachable: {why}; start it, or check its network")
        }
        MemberProblem::Stopped(why) => format!("{name} is unreachable: {why}; {START_SERVICE}"),
        MemberProblem::Returned => format!("{name} was lost and is back: it gets replicas again"),
        MemberProblem::Disconnected(peers) => {
            let peers = peers.join(", ");
            format!("{name} is not connected to {peers}: check the network between them")
        }
        MemberProblem::Suspected(peers) => format!(
            "{name} does not answer the gossip of {}: check its load, and whether UDP gets through \
             between them",
            peers.join(", ")
        ),
        MemberProblem::OtherCluster(other) => format!(
            "{name} has met another cluster of the same name ({other}), which may have your data: \
             check this one with `ring kv partitions`, and stop the members of the wrong one"
        ),
        MemberProblem::Sick(sickness) => format!("{name} is sick: {sickness}"),
        MemberProblem::Doubt(doubt) => doubt.describe(name),
        MemberProblem::WrongClock(error_ms) => format!(
            "the clock of {name} is {} {} the other members' clocks, so it uses theirs: \
             synchronize the clocks; of only two, either may be the wrong one",
            text::span(Duration::from_millis(error_ms.unsigned_abs())),
            if *error_ms < 0 { "behind" } else { "ahead of" }
        ),
        MemberProblem::Defects(Defects { shard_ids, defect, advice, .. }) => {
            format!("the data of {name} is {defect} in {}: {advice}", shards(shard_ids))
        }
        MemberProblem::Finding { finding, has_defects } => {
            let remedy = if *has_defects { "" } else { "; if this lasts, replace the member" };
            format!("{name} found damage: {finding}{remedy}")
        }
        MemberProblem::FrequentRefills(groups) => format!(
            "{name} has refilled {} at least {FREQUENT_REFILLS} times in 24 hours: replace its disk",
            shards(groups)
        ),
        MemberProblem::DiskFull(disk) => {
            let [free, needed] = [disk.free_bytes, disk.resume_bytes()].map(text::bytes);
            format!(
                "the disk of {name} is full ({free} free, {needed} needed); a shard refuses new \
                 data if most of its members are full or down: delete data, or enlarge the disk"
            )
        }
        MemberProblem::SlowTransfer { transfer, others } => {
            let line = format!("{name} {}", explain_transfer(transfer).unwrap_or_default());
            match *others {
                0 => line,
                others => format!("{line} (also in {})", count(others, "other shard")),
            }
        }
        MemberProblem::CatchingUp(groups) => {
            format!("{name} is catching up in {}: wait for its transfers", shards(groups))
        }
        MemberProblem::Lagging(groups) => format!(
            "{name} does not keep up in {}: check its load, its disk and its log output",
            shards(groups)
        ),
    }
}

fn describe_leave(table: &Table, member: MemberId, stuck: &StuckLeave) -> String {
    let StuckLeave { awaited, at_risk, is_majority_lost, .. } = stuck;
    let name = |id: &MemberId| table.member(*id).map_or("", |it| it.name.as_str());
    let (leaver, awaited) = (name(&member), all_of(&awaited.iter().map(name).collect::<Vec<_>>()));
    let risk = match at_risk.is_empty() {
        true => format!("the shards of {leaver} would lack a replica without it"),
        false => format!("{} may have no majority without {leaver}", shards(at_risk)),
    };
    let remedy = match is_majority_lost {
        true => format!("start {awaited}; {RECOVER}"),
        false => {
            format!("start {awaited} or another member, or remove {awaited} with `ring leave`")
        }
    };
    format!("the leave of {leaver} waits for {awaited}, and {risk}: {remedy}")
}

fn describe_shards(problem: &ShardProblem<'_>) -> String {
    match problem {
        ShardProblem::NoMajority(Some(rejection)) => {
            format!("no majority of the replicas is reachable: {rejection}")
        }
        ShardProblem::NoMajority(None) => format!(
            "no majority of the replicas is reachable: nothing can be written or read until they \
             are back; {RECOVER}"
        ),
        ShardProblem::WritesWait => WRITES_WAIT.into(),
        ShardProblem::AbsentReplicas => {
            "some replicas are unreachable: losing more members may cause an outage".into()
        }
        ShardProblem::FewReplicas(shortage) => shortage.to_string(),
    }
}

fn describe_work(problem: &WorkProblem<'_>) -> String {
    match *problem {
        WorkProblem::DisabledProc(ProcStatus { info, .. }) => {
            let [topic, name] = [&info.topic, &info.name].map(|it| String::from_utf8_lossy(it));
            let lag = count(usize::try_from(info.lag).unwrap_or(usize::MAX), "record");
            format!("{} ({lag} not acked)", explain_disabled(&topic, &name))
        }
        WorkProblem::MoreDisabledProcs(more) => {
            format!("{}: `ring topic procs` lists all", count(more, "more disabled proc"))
        }
        WorkProblem::FullProc(proc) => format!(
            "proc {:?} has {} retries, and delivers no new record until some end: fix the cause of \
             the failures",
            String::from_utf8_lossy(&proc.info.name),
            proc.retries
        ),
        WorkProblem::OverdueSchedule { queue, late } => format!(
            "a schedule of queue \"{}\" is {} overdue: check the log output of the members, their \
             free disk space, and the clocks",
            text::show(queue),
            text::span(late)
        ),
        WorkProblem::MoreOverdueQueues(more) => {
            format!("{} with an overdue schedule", count(more, "more queue"))
        }
    }
}

impl Display for Absence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(why) => f.write_str(why),
            Self::NotConnected => f.write_str("not connected"),
            Self::TimedOut(limit) => write!(f, "no answer within {}", text::span(*limit)),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

impl Display for Rejection<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "this client cannot connect to {}: {}", self.name, self.why)
    }
}

impl Display for Shortage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "fewer replicas than the {} configured: ", self.replication)?;
        match self.missing_members {
            0 => f.write_str("more are being created"),
            missing => write!(f, "start {}", count(missing, "more member")),
        }
    }
}

/// The remedy for a permanently lost majority.
pub const RECOVER: &str = "if the majority is gone for good, `ring recover DIR… --data NEW` \
                                  restores a new cluster from the surviving data directories";

const START_SERVICE: &str = "start the service, or resume it if it is suspended";

const WRITES_WAIT: &str = "writes wait for a replica that is damaged or receives a snapshot: start \
                           the members that are missing, and follow the advice for damaged data";

/// The remedy if the members reach each other, but the surveying node does not reach them all.
pub(super) fn describe_cut_off(vantage: Vantage) -> &'static str {
    match vantage {
        Vantage::Command => {
            "the members reach each other, so add `--single-connection` if this client is behind a \
             load balancer or a port forward"
        }
        Vantage::Client => {
            "the members reach each other, so open this client with a single connection if it is \
             behind a load balancer or a port forward"
        }
        Vantage::Member => "other members reach them, so check the network of this machine",
    }
}

/// The cause if [`Survey::is_blind`].
pub const BLIND: &str = "the member of this machine does not respond, and without the secret this \
                         process reaches no other: try again, or use another machine or the secret";

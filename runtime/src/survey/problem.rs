//! The results of a diagnosis.

use std::time::Duration;

use ring_core::disk::DiskSpace;
use ring_core::ids::{GroupId, MemberId};
use ring_core::node::{Sickness, Transfer};
use ring_core::registry::{StuckLeave, Table};
use ring_core::shard::topic::query::ProcStatus;

use super::{Absence, Vantage};
use crate::node::report::{Defects, DoubtReport};

/// One line of the list of problems.
pub(super) enum Problem<'a> {
    /// A problem of the member with this name.
    Member(String, MemberProblem<'a>),
    Leave {
        table: &'a Table,
        member: MemberId,
        stuck: StuckLeave,
    },
    Shards(Vec<GroupId>, ShardProblem<'a>),
    Work(WorkProblem<'a>),
}

pub(super) enum MemberProblem<'a> {
    /// It is lost, and another member has taken its name.
    Replaced,
    Lost(&'a Absence),
    Unreachable(&'a Absence),
    /// It does not answer on its Unix socket, so no network is involved.
    Stopped(&'a Absence),
    /// It answers, although the registry still lists it as lost.
    Returned,
    /// It has no connection to these members, which answer.
    Disconnected(Vec<&'a str>),
    /// These members do not consider it alive, although it answers.
    Suspected(Vec<String>),
    /// It has had contact with this other cluster of the same name.
    OtherCluster(&'a str),
    Sick(Sickness),
    /// Its WAL may have lost its end.
    Doubt(&'a DoubtReport),
    /// Its clock is ahead by these milliseconds, or behind, and is corrected.
    WrongClock(i64),
    Defects(&'a Defects),
    /// A damaged place in its files. The advice for a defect replaces that for a finding.
    Finding {
        finding: &'a str,
        has_defects: bool,
    },
    FrequentRefills(Vec<GroupId>),
    DiskFull(DiskSpace),
    /// A transfer to it has restarted, and so have `others` more.
    SlowTransfer {
        transfer: Transfer,
        others: usize,
    },
    /// It lags in these shards, and is receiving a transfer.
    CatchingUp(Vec<GroupId>),
    Lagging(Vec<GroupId>),
}

pub(super) enum ShardProblem<'a> {
    NoMajority(Option<Rejection<'a>>),
    /// A majority needs a replica that takes no entries.
    WritesWait,
    /// Some voters are unreachable, but not a majority.
    AbsentReplicas,
    FewReplicas(Shortage),
}

/// A problem of a proc or a queue.
pub(super) enum WorkProblem<'a> {
    DisabledProc(&'a ProcStatus),
    /// The number of disabled procs that have no line of their own.
    MoreDisabledProcs(usize),
    /// It has the maximum number of retries.
    FullProc(&'a ProcStatus),
    OverdueSchedule {
        queue: &'a [u8],
        late: Duration,
    },
    /// The number of queues with an overdue schedule that have no line of their own.
    MoreOverdueQueues(usize),
}

/// The worst problem, for the summary.
pub(super) enum Cause<'a> {
    Rejection(Rejection<'a>),
    /// These members do not answer, and are not lost yet.
    Silent(Vec<&'a str>),
    /// Like `Silent`, for members on Unix sockets.
    Stopped(Vec<&'a str>),
    Lost(Vec<&'a str>),
    /// A shard has no majority without these lost members, so they cannot be replaced.
    MajorityLost(Vec<&'a str>),
    /// Each of these lost members has a successor.
    Replaced(Vec<&'a str>),
    Election,
    FewMembers(Shortage),
    /// No problem, but the cluster has a single member.
    OneCopy,
    Other(Problem<'a>),
}

/// Why the cluster is not working.
pub(super) enum Outage<'a> {
    WhollyDamaged(Vec<GroupId>),
    /// Their only readable replicas have diverged.
    Diverged(Vec<GroupId>),
    WritesWait(Vec<GroupId>),
    NoResponse,
    Leaderless(Vec<GroupId>, Leaderless<'a>),
}

/// Why this node finds shards without a leader.
pub(super) enum Leaderless<'a> {
    Rejection(Rejection<'a>),
    /// A member whose WAL may have lost its end waits for an absent one.
    Doubt(Problem<'a>),
    /// The members reach each other, but this node does not reach them all.
    CutOff(Vantage),
    /// At least half of the storing members do not answer.
    MajorityAbsent,
    MembersAbsent,
    /// All storing members answer.
    Election,
}

/// A member that runs, but with which this node cannot connect.
#[derive(Clone, Copy)]
pub(super) struct Rejection<'a> {
    pub(super) name: &'a str,
    pub(super) why: &'a str,
}

/// Shards have fewer replicas than the replication factor.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    pub(super) replication: usize,
    /// The number of additional members that this factor needs.
    pub(super) missing_members: usize,
}

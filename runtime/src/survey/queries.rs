//! The queries that fill a survey.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ring_core::call::{Action, Failure, Reply};
use ring_core::error::Refused;
use ring_core::ids::{GroupId, MemberId};
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::raft::message::Role;
use ring_core::time::Instant;
use ring_core::wire::message::{GroupStatus, MemberStatus};

use super::{Absence, Procs, Queues, Shard, Survey, Vantage};
use crate::error::Error;
use crate::node::Node;
use crate::node::report::{MemberReport, info_request, parse};
use crate::node::view::Member;
use crate::state::calls::{Origin, wrong};
use crate::sys::coop::on_any_executor;

/// What a survey covers, and how long it waits.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub vantage: Vantage,
    /// The time that a member has for a response.
    pub time_limit: Duration,
    /// The time at which the survey must be complete, which may shorten the later queries.
    pub end: Option<Instant>,
    /// Without it, the survey has only the worst procs.
    pub lists_all_procs: bool,
    /// Members for which it returns false are reported as not connected.
    pub is_asked: &'a (dyn Fn(&Member) -> bool + Sync),
}

impl Survey {
    /// Queries all members concurrently, and queries lagging members again shortly afterwards.
    pub async fn of(node: &Node, scope: Scope<'_>) -> Self {
        let time = scope.time_limit / 3;
        let (mut survey, procs, queues) = tokio::join!(
            biased;
            Self::of_members(node, scope),
            Procs::of(node, time, scope.lists_all_procs),
            Queues::of(node, time),
        );
        (survey.procs, survey.queues) = (procs, queues);
        survey
    }

    /// Adds what the members report within `time_limit`.
    pub async fn add_info(&mut self, node: &Node, time_limit: Duration) {
        let call = |id| Some((id, node.call_member(id, info_request().deadline(time_limit)).ok()?));
        let calls: Vec<_> = self.answering().filter_map(call).collect();
        for (id, call) in calls {
            if let Ok(info) = call.response().await.and_then(|it| parse(id, &it.body)) {
                self.add_report(id, info);
            }
        }
    }

    fn add_report(&mut self, id: MemberId, info: MemberReport) {
        self.disk.insert(id, info.disk_usage());
        self.activity.insert(id, info.activity());
        self.integrity.insert(id, info.integrity);
        self.replacements.extend(info.replacement.map(|replacement| (id, replacement)));
        self.other_clusters.extend(info.other_cluster.map(|other| (id, other)));
        self.sharing.extend(info.sharing.map(|sharing| (id, sharing)));
    }

    async fn of_members(node: &Node, scope: Scope<'_>) -> Self {
        let listed = node.members();
        let ids: Vec<_> = listed.iter().filter(|it| (scope.is_asked)(it)).map(|it| it.id).collect();
        let mut answers = ask(node, &ids, scope.time_limit).await.into_iter();
        let answer = |member: Member| {
            let answer = ids.contains(&member.id).then(|| answers.next()).flatten();
            let status = match answer {
                Some(Ok(status)) => Ok(status),
                _ if let Some(why) = node.rejection_at(&member.address) => {
                    Err(Absence::Rejected(why))
                }
                None => Err(Absence::NotConnected),
                Some(Err(Error::Failed(Failure::Deadline))) => {
                    Err(Absence::TimedOut(scope.time_limit))
                }
                Some(Err(error)) => Err(Absence::Failed(error)),
            };
            (member, status)
        };
        let mut survey = Self {
            directory: node.registry(),
            replication: usize::try_from(node.replication()).unwrap_or(usize::MAX),
            zones: node.zones(),
            format: node.format(),
            ..Self::new(scope.vantage, node.ring(), listed.into_iter().map(answer).collect())
        };
        survey.is_blind = is_blind(node, &survey);
        survey.behind = behind(node, &survey, scope).await;
        // The query has no deadline of its own, and a stalled core thread would never answer it.
        survey.format_available = tokio::select! {
            biased;
            format = node.format_available() => format.unwrap_or(survey.format),
            () = node.inner.alarm(scope.next_limit(node)) => survey.format,
        };
        survey
    }
}

impl Scope<'_> {
    fn time_left(&self, node: &Node) -> Duration {
        self.end.map_or(Duration::MAX, |end| node.time_until(end))
    }

    /// The time limit of a later query, which leaves time for those that follow it.
    fn next_limit(&self, node: &Node) -> Duration {
        self.time_limit.min(self.time_left(node) / 2)
    }
}

/// Waits until this node has received the registry. Members that have just started cannot send the
/// registry until its Raft group has elected a leader. After `time_limit`, a caller continues with
/// the list of initial members.
pub async fn await_registry(node: &Node, time_limit: Duration) {
    let mut events = node.events();
    let has_registry =
        async { while node.registry().is_none() && events.next().await.is_some() {} };
    tokio::select! {
        biased;
        () = has_registry => {}
        () = node.inner.alarm(time_limit) => {}
    }
}

/// The statuses of those members that respond within the default deadline.
pub async fn statuses(node: &Node, members: &[MemberId]) -> Vec<MemberStatus> {
    ask(node, members, node.deadline).await.into_iter().flatten().collect()
}

/// Queries the members' statuses concurrently. The results are in the order of `members`.
async fn ask(
    node: &Node,
    members: &[MemberId],
    time_limit: Duration,
) -> Vec<Result<MemberStatus, Error>> {
    let calls = &node.inner.shared.calls;
    let begin =
        |&member| calls.call_for(Origin::Monitor, "", Action::Status { member }, time_limit);
    let mut statuses = Vec::new();
    for call in members.iter().map(begin).collect::<Vec<_>>() {
        let reply = match call {
            Ok(answer) => on_any_executor(answer).await.unwrap_or(Err(Refused::Halted.into())),
            Err(error) => Err(error),
        };
        statuses.push(reply.and_then(|reply| {
            let Reply::Status(status) = reply else { return wrong(&reply) };
            Ok(*status)
        }));
    }
    statuses
}

/// See [`Survey::is_blind`]. The member may have responded just before it stopped.
fn is_blind(node: &Node, survey: &Survey) -> bool {
    let is_alone = || !node.members().iter().any(|member| member.connected);
    node.inner.shared.lacks_secret.load(Ordering::Relaxed)
        && survey.members.len() > 1
        && survey.silent().next().is_some()
        && (survey.answering().next().is_none() || is_alone())
}

/// Finds the members that do not keep up, and the shards in which they lag.
///
/// Under load there always is some lag, so lagging members are queried again after `SECOND_LOOK`. A
/// replica is behind if, at the second query, it still knows no leader or has not applied the
/// entries that were committed at the first query. Shards that are moving or have no leader are
/// skipped.
async fn behind(node: &Node, survey: &Survey, scope: Scope<'_>) -> OrdMap<MemberId, Vec<GroupId>> {
    let (shards, table) = (&survey.shards, survey.directory.as_deref());
    let apart = survey.statuses().filter(|peer| peer.groups.iter().any(is_apart));
    let apart = apart.map(|peer| peer.member);
    let is_settled = |group| {
        let assignment = table.and_then(|table| table.group(group));
        assignment.is_none_or(|assignment| assignment.settled)
    };
    let known: OrdMap<GroupId, u64> = shards
        .iter()
        .filter(|shard| shard.leader.is_some() && is_settled(shard.group))
        .map(|shard| (shard.group, shard.commit))
        .collect();
    let lagging = shards.iter().filter(|shard| known.contains_key(&shard.group));
    let lagging = lagging.flat_map(|shard| &shard.lag).filter(|(_, lag)| **lag > 0);
    let lagging: OrdSet<MemberId> = lagging.map(|(member, _)| *member).chain(apart).collect();
    let mut behind = OrdMap::new();
    if lagging.is_empty() || scope.time_left(node) <= SECOND_LOOK {
        return behind;
    }
    node.inner.alarm(SECOND_LOOK).await;
    let lagging: Vec<MemberId> = lagging.into_iter().collect();
    for status in ask(node, &lagging, scope.next_limit(node)).await.into_iter().flatten() {
        let late = status.groups.iter().filter(|replica| {
            let is_late = |&commit: &u64| replica.applied.0 < commit || is_apart(replica);
            known.get(&replica.group).is_some_and(is_late)
        });
        let late: Vec<GroupId> = late.map(|replica| replica.group).collect();
        if !late.is_empty() {
            behind.insert(status.member, late);
        }
    }
    behind
}

/// True for a replica that knows no leader.
fn is_apart(replica: &GroupStatus) -> bool {
    replica.leader.is_none() && replica.role != Role::Leader
}

/// Merges the members' statuses. A shard's leader is the member that claims leadership in the
/// highest known term: a member that is cut off may still claim leadership in an older term.
pub(super) fn shards<'a>(statuses: impl Iterator<Item = &'a MemberStatus>) -> Vec<Shard> {
    let mut shards: OrdMap<GroupId, Shard> = OrdMap::new();
    let mut applied: OrdMap<(GroupId, MemberId), u64> = OrdMap::new();
    let mut commits: OrdMap<(GroupId, MemberId), u64> = OrdMap::new();
    for status in statuses {
        for replica in &status.groups {
            let shard = shards.entry(replica.group).or_insert_with(|| Shard {
                group: replica.group,
                leader: None,
                term: replica.term,
                commit: 0,
                lag: OrdMap::new(),
            });
            if replica.term > shard.term {
                shard.term = replica.term;
                shard.leader = None;
            }
            if replica.role == Role::Leader && replica.term == shard.term {
                shard.leader = Some(status.member);
            }
            commits.insert((replica.group, status.member), replica.commit.0);
            applied.insert((replica.group, status.member), replica.applied.0);
        }
    }
    // The leader's commit index is authoritative: a replica may have committed entries that the
    // others have lost.
    for shard in shards.values_mut() {
        let known_commit = |(&(group, member), &commit): (&(GroupId, MemberId), &u64)| {
            let counts = shard.leader.is_none_or(|leader| leader == member);
            (group == shard.group && counts).then_some(commit)
        };
        shard.commit = commits.iter().filter_map(known_commit).max().unwrap_or_default();
    }
    for ((group, member), applied) in applied {
        if let Some(shard) = shards.get_mut(&group) {
            shard.lag.insert(member, shard.commit.saturating_sub(applied));
        }
    }
    shards.into_values().collect()
}

/// A replica is behind if it does not apply previously committed entries within this time.
const SECOND_LOOK: Duration = Duration::from_millis(500);

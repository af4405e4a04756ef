//! The queries that fill a report.

use std::time::Duration;

use libring::diagnostics::{GroupId, GroupStatus, MemberStatus, Role, Table};
use libring::{Error, Failure, Member, MemberId, Node};
use ring_core::ordered::{OrdMap, OrdSet};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{Absence, Report, Shard};
use crate::command::status::jobs::Queues;
use crate::command::status::procs::Procs;
use crate::output::events::Names;

impl Report {
    /// Queries all members concurrently, and queries lagging members again shortly afterwards.
    /// Members for which `is_asked` returns false are reported as not connected. Unless
    /// `lists_all_procs` is set, the report has only the worst procs.
    pub(crate) async fn of(
        node: &Node,
        time_limit: Duration,
        lists_all_procs: bool,
        is_asked: impl Fn(&Member) -> bool,
    ) -> Self {
        let asked = node.clone();
        let contended = tokio::spawn(async move { asked.contended().await });
        let (asked, time) = (node.clone(), time_limit / 3);
        let transactions = tokio::spawn(async move { asked.open_transactions(time).await });
        let procs = tokio::spawn(Procs::of(node.clone(), time, lists_all_procs));
        let queues = tokio::spawn(Queues::of(node.clone(), time));
        let listed = node.members();
        let names = Names::of(&listed);
        let ids: Vec<MemberId> = listed.iter().filter(|it| is_asked(it)).map(|it| it.id).collect();
        let mut answers = ask(node, ids.iter().copied()).await;
        let answer = |member: Member| {
            let answer = answers.remove(&member.id);
            let status = match answer {
                Some(Ok(status)) => Ok(status),
                _ if let Some(why) = node.rejection_at(&member.address) => {
                    Err(Absence::Rejected(why))
                }
                None if !ids.contains(&member.id) => Err(Absence::NotConnected),
                None | Some(Err(Error::Failed(Failure::Deadline))) => {
                    Err(Absence::TimedOut(time_limit))
                }
                Some(Err(error)) => Err(Absence::Failed(error)),
            };
            (member, status)
        };
        let members: Vec<_> = listed.into_iter().map(answer).collect();
        let mut shards = shards(members.iter().filter_map(|(_, status)| status.as_ref().ok()));
        shards.retain(|shard| shard.group != GroupId::DIRECTORY);
        let replication = usize::try_from(node.replication()).unwrap_or(usize::MAX);
        let (directory, ring) = (node.registry(), node.ring());
        let apart = members.iter().filter_map(|(_, status)| status.as_ref().ok());
        let apart = apart.filter(|peer| peer.groups.iter().any(is_apart)).map(|peer| peer.member);
        let behind = behind(node, &shards, apart, directory.as_deref()).await;
        // This optional query has been running in the background. The rest of the report is
        // complete, so wait only briefly.
        let contended = timeout(EXTRA, contended).await;
        let contended = contended.ok().and_then(|asked| asked.ok()?.ok());
        let transactions = transactions.await.ok().and_then(Result::ok);
        let procs = procs.await.ok().flatten();
        // The shards have now had their time to respond.
        let queues = timeout(QUEUES_EXTRA, queues).await;
        Self {
            members,
            shards,
            behind,
            contended,
            transactions,
            procs,
            queues: queues.ok().and_then(|asked| asked.ok()?),
            disk: OrdMap::new(),
            activity: OrdMap::new(),
            integrity: OrdMap::new(),
            replacements: OrdMap::new(),
            other_clusters: OrdMap::new(),
            load: None,
            zones: node.zones(),
            format: node.format(),
            format_available: node.format_available().await.unwrap_or(node.format()),
            names,
            directory,
            ring,
            replication,
        }
    }

    /// Adds what the members report within `time_limit`.
    pub(crate) async fn add_info(&mut self, node: &Node, time_limit: Duration) {
        let mut queries = JoinSet::new();
        for id in self.answering() {
            let node = node.clone();
            queries.spawn(async move {
                Some((id, timeout(time_limit, node.member_report(id)).await.ok()?.ok()?))
            });
        }
        for (id, info) in queries.join_all().await.into_iter().flatten() {
            self.disk.insert(id, info.disk_usage());
            self.activity.insert(id, info.activity());
            self.integrity.insert(id, info.integrity);
            self.replacements.extend(info.replacement.map(|replacement| (id, replacement)));
            self.other_clusters.extend(info.other_cluster.map(|other| (id, other)));
        }
    }
}

/// Queries the members' statuses concurrently.
pub(crate) async fn ask(
    node: &Node,
    members: impl Iterator<Item = MemberId>,
) -> OrdMap<MemberId, Result<MemberStatus, Error>> {
    let mut asked = JoinSet::new();
    for id in members {
        let node = node.clone();
        asked.spawn(async move { (id, node.status(id).await) });
    }
    let mut answers = OrdMap::new();
    while let Some(answer) = asked.join_next().await {
        answers.extend(answer);
    }
    answers
}

/// Finds the members that do not keep up, and the shards in which they lag.
///
/// Under load there always is some lag, so lagging members are queried again after `SECOND_LOOK`. A
/// replica is behind if, at the second query, it still knows no leader or has not applied the
/// entries that were committed at the first query. Shards that are moving or have no leader are
/// skipped. `apart` lists the members with a replica that knew no leader at the first query.
async fn behind(
    node: &Node,
    shards: &[Shard],
    apart: impl Iterator<Item = MemberId>,
    table: Option<&Table>,
) -> OrdMap<MemberId, Vec<GroupId>> {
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
    if lagging.is_empty() {
        return behind;
    }
    tokio::time::sleep(SECOND_LOOK).await;
    for (member, status) in ask(node, lagging.into_iter()).await {
        let Ok(status) = status else { continue };
        let late = status.groups.iter().filter(|replica| {
            let is_late = |&commit: &u64| replica.applied.0 < commit || is_apart(replica);
            known.get(&replica.group).is_some_and(is_late)
        });
        let late: Vec<GroupId> = late.map(|replica| replica.group).collect();
        if !late.is_empty() {
            behind.insert(member, late);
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

/// The extra time for which a report waits for optional data.
const EXTRA: Duration = Duration::from_millis(300);
/// The same for the list of queues, which may have many pages.
const QUEUES_EXTRA: Duration = Duration::from_secs(1);

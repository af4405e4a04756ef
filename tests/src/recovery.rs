//! Waits for a cluster to recover fully, as shown by the current status of its members and not by a
//! client's cached view.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use libring::diagnostics::{
    GroupId, GroupStatus, LogIndex, MemberStatus, Role, Standing, Table, Term,
};
use libring::{MemberId, MemberState, Node};
use tokio::task::JoinSet;

use crate::WAIT_TIMEOUT;

/// Members' ids by name.
pub type Ids = BTreeMap<String, MemberId>;

/// The commit index of each group at one time.
type Marks = BTreeMap<GroupId, LogIndex>;

/// Waits until the cluster has recovered fully, and returns the ids of its members:
///
/// - Exactly these members are registered, none is leaving, and each sees all others as alive.
/// - Every shard has as many voters as it can have, and no replica is moving.
/// - Each voter is up, matches the registry, and has applied all entries that were committed at the
///   time of this call.
///
/// # Panics
/// When [`WAIT_TIMEOUT`] elapses first. The message names the unmet condition.
pub async fn wait_recovered(client: &Node, shards: u32, names: &[&str]) -> Ids {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut events = client.events();
    let mut marks = Marks::new();
    loop {
        let statuses = statuses(client).await;
        let missing = match client.registry() {
            None => String::from("the registry is not known"),
            // First record the commit indexes that the replicas must reach. Any current leader has
            // every entry that was committed before the call.
            Some(table) if marks.is_empty() => match self::marks(&table, &statuses) {
                Ok(found) => {
                    marks = found;
                    continue;
                }
                Err(group) => format!("{group:?} has no leader"),
            },
            Some(table) => {
                let replication = usize::try_from(client.replication()).expect("few");
                let expected = Expected { names, shards, replicas: replication.min(names.len()) };
                match expected.missing(&table, &statuses, &marks) {
                    None => return ids(&table),
                    Some(missing) => missing,
                }
            }
        };
        assert!(
            Instant::now() < deadline,
            "{names:?} have not recovered: {missing}\n{statuses:#?}"
        );
        // No event reports a replica's progress, so poll.
        drop(tokio::time::timeout(AGAIN, events.next()).await);
    }
}

/// The registered members' ids by name, as far as a client knows.
#[must_use]
pub fn ids(table: &Table) -> Ids {
    table.members.iter().map(|member| (member.name.clone(), member.id)).collect()
}

/// The expected state of a cluster.
struct Expected<'a> {
    names: &'a [&'a str],
    shards: u32,
    replicas: usize,
}

impl Expected<'_> {
    /// Describes the first condition that is not met yet, if any.
    fn missing(
        &self,
        table: &Table,
        statuses: &BTreeMap<MemberId, MemberStatus>,
        marks: &Marks,
    ) -> Option<String> {
        let mut listed: Vec<&str> = table.members.iter().map(|m| m.name.as_str()).collect();
        listed.sort_unstable();
        if listed != self.names || table.moving() != 0 {
            return Some(format!(
                "{listed:?} are registered, {} groups are moving",
                table.moving()
            ));
        }
        for member in &table.members {
            let Some(status) = statuses.get(&member.id) else {
                return Some(format!("{} does not answer", member.name));
            };
            let alive = status.members.iter().filter(|(_, state)| *state == MemberState::Alive);
            if member.standing != Standing::Active || alive.count() + 1 != self.names.len() {
                return Some(format!("{member:?} sees as alive: {:?}", status.members));
            }
        }
        let of_shards = table.groups.iter().filter(|group| group.group != GroupId::DIRECTORY);
        if of_shards.clone().count() != usize::try_from(self.shards).expect("few")
            || of_shards.clone().any(|group| group.voters.len() != self.replicas)
        {
            return Some(format!("not {} replicas everywhere: {table:#?}", self.replicas));
        }
        for group in &table.groups {
            for voter in &group.voters {
                let held = statuses
                    .get(&voter.member)
                    .and_then(|status| status.groups.iter().find(|held| held.group == group.group));
                let mark = marks.get(&group.group).copied();
                let is_whole =
                    |held: &GroupStatus| held.replica == voter.id && Some(held.applied) >= mark;
                if !held.is_some_and(is_whole) {
                    return Some(format!("{voter:?} of {:?} is {held:?}", group.group));
                }
            }
        }
        None
    }
}

/// The status of each member that responds.
async fn statuses(client: &Node) -> BTreeMap<MemberId, MemberStatus> {
    let mut asked = JoinSet::new();
    for member in client.members() {
        let client = client.clone();
        // Do not wait for an unreachable member.
        asked.spawn(async move { tokio::time::timeout(ANSWER, client.status(member.id)).await });
    }
    let answers = asked.join_all().await.into_iter().flatten().flatten();
    answers.map(|status| (status.member, status)).collect()
}

/// The commit index of each group, from its leader in the highest known term. Returns an error
/// naming a group that has no leader in that term.
fn marks(table: &Table, statuses: &BTreeMap<MemberId, MemberStatus>) -> Result<Marks, GroupId> {
    let held = || statuses.values().flat_map(|status| &status.groups);
    let mark = |group: GroupId| {
        let mut replicas = held().filter(|held| held.group == group);
        let term = replicas.clone().map(|held| held.term).max().unwrap_or(Term(0));
        let leader = replicas.find(|held| held.role == Role::Leader && held.term == term);
        Ok((group, leader.ok_or(group)?.commit))
    };
    table.groups.iter().map(|group| mark(group.group)).collect()
}

const AGAIN: Duration = Duration::from_millis(100);
const ANSWER: Duration = Duration::from_secs(2);

//! Leaders are killed under load: no acknowledged write is lost, and writes resume soon.

mod rolling;

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use libring::diagnostics::{GroupId, Role, Term};
use libring::{MemberId, Node};
use serde_json::json;
use tests::WAIT_TIMEOUT;
use tests::churn::Churn;
use tests::journal::Journal;
use tests::load::{self, Load, Shape};
use tests::members::Members;
use tokio::runtime::Runtime;

/// Kills the leader of a loaded shard with SIGKILL, `RING_CYCLES` times (10 by default), and then
/// all members at once. After each kill, writes to every shard that the member led must succeed
/// again within 2 s. Every acknowledged write is read back while the member is still down.
#[test]
fn no_acknowledged_write_is_lost_when_leaders_are_killed() {
    let cycles = cycles();
    let runtime = Runtime::new().expect("worker threads can be started");
    let mut members = Members::new(3, SHARDS);
    members.start_all();
    let client = runtime.block_on(members.client());
    let history = history(&members);
    let journal =
        Arc::new(Journal::create(&history, json!({ "cycles": cycles, "shards": SHARDS })));
    let load = Load::start(&runtime, &client, &journal, LOAD);
    let churn = Churn::start(&runtime, &client);

    let shards = runtime.block_on(shards_of(&client));

    let mut outages = Vec::new();
    let mut checked = 0;
    for cycle in 0..cycles {
        journal.await_puts(&load::partitions(PARTITIONS));
        let _: Duration = journal.wait_puts();
        let target = format!("load-{}", cycle % PARTITIONS);
        let leaders = runtime.block_on(leaders(&client));
        let leader = leaders[&shards[&target]];
        let k = usize::try_from(leader.0 - 1).expect("ids are counted from 1");
        let led: Vec<String> = shards
            .iter()
            .filter(|(_, shard)| leaders[*shard] == leader)
            .map(|(name, _)| name.clone())
            .collect();

        journal.fault("kill -9", &members.name(k));
        journal.await_puts(&led);
        members.kill(k);
        let outage = journal.wait_puts();
        outages.push(outage);

        let acknowledged = journal.tally().acknowledged;
        runtime.block_on(load::all_there(&client, &journal, &acknowledged[checked..]));
        eprintln!(
            "cycle {cycle}: killed {}, the leader of {} of {PARTITIONS} partitions; writes \
             resumed after {outage:?}; {} acknowledged writes read back",
            members.name(k),
            led.len(),
            acknowledged.len() - checked
        );
        checked = acknowledged.len();
        journal.fault("start", &members.name(k));
        members.start(k);
        members.wait_up(k);
        runtime.block_on(caught_up(&client, leader));
    }
    load.stop(&runtime);
    let churned = churn.stop(&runtime);

    for k in 0..3 {
        journal.fault("kill -9", &members.name(k));
        members.kill(k);
    }
    members.start_all();
    let found = runtime.block_on(load::scan_all(&client, PARTITIONS));
    runtime.block_on(churned.check(&client));
    journal.flush();
    check(&journal, &found, &outages);
}

fn check(journal: &Journal, found: &load::Found, outages: &[Duration]) {
    let tally = journal.tally();
    tally.check(found);
    let worst = outages.iter().max().copied().unwrap_or_default();
    let sum: Duration = outages.iter().sum();
    let count = u32::try_from(outages.len()).expect("few").max(1);
    eprintln!(
        "{} kills: {} writes acknowledged and all found, {} unknown, {} failed; writes resumed \
         after {:?} on average, {worst:?} at worst",
        outages.len(),
        tally.acknowledged.len(),
        tally.unknown,
        tally.failed.len(),
        sum / count,
    );
    assert!(worst <= OUTAGE_MOST, "writes resumed only after {worst:?}: {outages:?}");
}

/// The shard that holds each partition.
async fn shards_of(client: &Node) -> BTreeMap<String, GroupId> {
    let mut shards = BTreeMap::new();
    for name in load::partitions(PARTITIONS) {
        let info = client.partition(&name).info().await;
        let info = info.unwrap_or_else(|e| panic!("{name}: {e}"));
        shards.insert(name, info.shard);
    }
    shards
}

/// The leader of each shard: the member that reports leading in the highest term. Waits until each
/// shard has one.
async fn leaders(client: &Node) -> BTreeMap<GroupId, MemberId> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let mut found: BTreeMap<GroupId, (Term, Option<MemberId>)> = BTreeMap::new();
        for member in client.members() {
            let status = client.status(member.id).await;
            let status = status.unwrap_or_else(|e| panic!("{}: {e}", member.name));
            for replica in status.groups {
                let leads = (replica.role == Role::Leader).then_some(member.id);
                let known = found.entry(replica.group).or_insert((replica.term, leads));
                *known = (*known).max((replica.term, leads));
            }
        }
        let leaders: BTreeMap<GroupId, MemberId> = found
            .iter()
            .filter_map(|(group, (_, leader))| leader.map(|leader| (*group, leader)))
            .collect();
        if leaders.len() == found.len() {
            return leaders;
        }
        assert!(Instant::now() < deadline, "not every shard has a leader: {found:?}");
    }
}

/// Waits until a restarted member has applied, in every group, the entries committed before this
/// call.
async fn caught_up(client: &Node, member: MemberId) {
    let mut commits = BTreeMap::new();
    for other in client.members() {
        let status = client.status(other.id).await;
        let status = status.unwrap_or_else(|e| panic!("{}: {e}", other.name));
        for replica in status.groups {
            let commit = commits.entry(replica.group).or_insert(replica.commit);
            *commit = replica.commit.max(*commit);
        }
    }
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let status = client.status(member).await;
        let status = status.unwrap_or_else(|e| panic!("{member}: {e}"));
        let behind = status.groups.iter().find(|replica| {
            let commit = commits.get(&replica.group);
            commit.is_some_and(|commit| replica.applied < *commit)
        });
        let Some(behind) = behind else { return };
        assert!(Instant::now() < deadline, "{member} does not catch up: {behind:?}");
    }
}

fn cycles() -> usize {
    let text = env::var("RING_CYCLES").unwrap_or_else(|_| String::from("10"));
    text.parse().expect("RING_CYCLES is a number")
}

/// The path of the history: `RING_HISTORY` if set, or else a file that is deleted with the data.
fn history(members: &Members) -> PathBuf {
    let named = env::var_os("RING_HISTORY").map(PathBuf::from);
    named.unwrap_or_else(|| members.dir().join("history.jsonl"))
}

const SHARDS: u32 = 8;
const PARTITIONS: usize = 8;
const LOAD: Shape = Shape { partitions: PARTITIONS, writers: 16, bytes_max: 0 };
/// After a kill, each shard that the dead member led must acknowledge a new write within this time.
const OUTAGE_MOST: Duration = Duration::from_secs(2);

//! Clusters that change under a load of writes and requests. No acknowledged write is lost, and
//! every request gets a response.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use libring::Node;
use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::callers::Callers;
use tests::followers::Followers;
use tests::journal::{Journal, Tally};
use tests::load::{self, Load, Shape};
use tests::members::Members;
use tests::network::Network;
use tests::program::Program;
use tests::recovery::{self, Ids};
use tests::skip::skip;
use tokio::runtime::Runtime;

/// A cluster goes through these steps under load:
///
/// 1. One member starts. Two join, and every shard gets three replicas.
/// 2. Each member is killed and restarted, beginning with the only one that the client is
///    configured with.
/// 3. One member is suspended for a while.
/// 4. One loses its disk, returns under its name and recovers.
/// 5. A fourth joins, and the first leaves.
/// 6. The others leave too, until only the member from step 4 is left.
///
/// In the end every acknowledged write is present, and every request has had a response.
#[test]
fn a_cluster_grows_and_changes_under_load() {
    grows_and_changes(Members::joining(4, SHARDS));
}

#[test]
fn a_cluster_with_keys_grows_and_changes_under_load() {
    grows_and_changes(Members::joining(4, SHARDS).with_keys());
}

fn grows_and_changes(mut members: Members) {
    members.start(0);
    members.wait_up(0);
    let run = Run::begin(&members, &[0]);
    run.go_on();

    for k in [1, 2] {
        run.fault("join", &members.name(k));
        members.start(k);
        members.wait_up(k);
    }
    run.wait_recovered(&["member-1", "member-2", "member-3"]);
    wait_shown(&members, 3);
    run.go_on();

    for k in 0..3 {
        run.fault("kill -9", &members.name(k));
        members.kill(k);
        run.go_on();
        members.start(k);
        members.wait_up(k);
        run.wait_recovered(&["member-1", "member-2", "member-3"]);
    }

    run.fault("SIGSTOP", &members.name(1));
    members.program(1).freeze();
    run.go_on();
    members.program(1).thaw();
    run.go_on();

    let before = run.wait_recovered(&["member-1", "member-2", "member-3"]);
    run.fault("wipe", &members.name(2));
    members.kill(2);
    fs::remove_dir_all(members.data(2)).expect("the directory is writable");
    run.go_on();
    members.start(2);
    members.wait_up(2);
    let after = run.wait_recovered(&["member-1", "member-2", "member-3"]);
    assert_ne!(after["member-3"], before["member-3"], "a new data directory gets a new id");
    run.go_on();

    run.fault("join", &members.name(3));
    members.start(3);
    members.wait_up(3);
    run.wait_recovered(&["member-1", "member-2", "member-3", "member-4"]);
    leave(&run, &mut members, 0);
    run.wait_recovered(&["member-2", "member-3", "member-4"]);
    run.go_on();
    let listed = members.run(&["members"]);
    assert!(!listed.ok().contains("member-1 "), "{listed:?}");
    wait_shown(&members, 3);

    leave(&run, &mut members, 1);
    run.wait_recovered(&["member-3", "member-4"]);
    leave(&run, &mut members, 3);
    run.wait_recovered(&["member-3"]);
    run.go_on();
    // Only the wiped member is left, so no other replica can mask data that this member failed to
    // receive.
    drop(run.end(&["member-1", "member-2", "member-3", "member-4"]));
}

/// Each shard has a single replica, so a member that left without handing its shards over would
/// lose them.
#[test]
fn a_member_that_leaves_is_drained_first() {
    let mut members = Members::joining(2, SHARDS).replicated(1);
    for k in [0, 1] {
        members.start(k);
        members.wait_up(k);
    }
    let run = Run::begin(&members, &[0, 1]);
    run.wait_recovered(&["member-1", "member-2"]);
    let held = |name: &str| {
        let table = run.client.registry().expect("the registry is known");
        let id = recovery::ids(&table)[name];
        table.groups.iter().filter(|group| group.on_member(id).is_some()).count()
    };
    assert!(held("member-1") > 1 && held("member-2") > 1, "both hold shards");
    run.go_on();
    leave(&run, &mut members, 0);
    run.go_on();
    drop(run.end(&["member-1", "member-2"]));
}

/// The replication factor goes from three to five and back under load. In between, all members are
/// killed and restarted, some with `--replication 3` and some with `--replication 5`.
#[test]
fn the_number_of_replicas_changes_under_load() {
    let all = ["member-1", "member-2", "member-3", "member-4", "member-5"];
    let mut members = Members::new(5, SHARDS);
    members.start_all();
    members.wait_led();
    let run = Run::begin(&members, &[0]);
    run.go_on();
    members.run(&["replicas", "10"]).refused(2, &["10"]);
    assert!(members.run(&["replicas", "5"]).ok().ends_with("5 replicas of each shard\n"));
    run.go_on();
    run.wait_recovered(&all);
    assert_eq!(run.client.replication(), 5);

    run.fault("kill -9", "all");
    (0..5).for_each(|k| members.kill(k));
    for (k, replication) in [3, 5, 3, 5, 3].into_iter().enumerate() {
        members = members.replicated(replication);
        members.start(k);
    }
    (0..5).for_each(|k| members.wait_up(k));
    wait_shown(&members, 5);
    assert_eq!(members.run(&["replicas"]).ok(), "5 replicas of each shard\n");
    assert!(members.run(&["replicas", "7"]).ok().ends_with("start 2 more\n"));

    let lowered = members.run(&["--json", "replicas", "3"]);
    let done = json!({ "replicas": 3, "shards": SHARDS, "done": SHARDS, "members_missing": 0 });
    assert_eq!(serde_json::from_str::<Value>(lowered.ok()).expect("the output is JSON"), done);
    wait_shown(&members, 3);
    run.go_on();
    drop(run.end(&all));
}

/// Makes a member leave, and deletes its disk once its process has exited.
fn leave(run: &Run, members: &mut Members, k: usize) {
    let name = members.name(k);
    run.fault("leave", &name);
    let left = members.run(&["leave", &name]);
    assert!(left.ok().contains(&format!("{name} has left")), "{left:?}");
    let gone = members.take(k);
    gone.wait_exit().ok();
    assert!(gone.output().contains("has left: it no longer holds any data"), "{}", gone.output());
    fs::remove_dir_all(members.data(k)).expect("the directory is writable");
}

/// Each member in turn is stopped cleanly and restarted, twice. No write or request is lost or
/// fails.
#[test]
fn a_rolling_restart_loses_nothing() {
    rolling_restart(Members::new(3, SHARDS));
}

#[test]
fn a_rolling_restart_of_members_with_keys_loses_nothing() {
    rolling_restart(Members::new(3, SHARDS).with_keys());
}

fn rolling_restart(mut members: Members) {
    members.start_all();
    members.wait_led();
    let run = Run::begin(&members, &[0, 1, 2]);
    run.go_on();
    for k in (0..3).chain(0..3) {
        run.fault("restart", &members.name(k));
        members.stop(k);
        run.go_on();
        members.start(k);
        members.wait_up(k);
        members.wait_led();
        run.go_on();
    }
    let tally = run.end(&["member-1", "member-2", "member-3"]);
    assert!(tally.failed.is_empty(), "{:?}", tally.failed);
    assert_eq!(tally.unknown, 0, "a write is resent to the next leader");
}

/// Release 0.1.0 defaulted to 64 shards. The members of a 64-shard cluster restart one by one
/// without a configured shard count, and the cluster keeps 64. Only two members run during each
/// write, so the write needs both. The first write therefore shows that a member with a configured
/// count of 64 can connect to a member with no configured count.
#[test]
fn a_cluster_keeps_its_shards_while_its_members_are_upgraded() {
    for mut members in [Members::new(3, 64), Members::expecting(3, 3, 64).replaced_after("60m")] {
        members.start_all();
        members.set_shards(0);
        members.stop(0);
        for k in 0..3 {
            members.start_all();
            members.stop((k + 1) % 3);
            members.wait_led();
            members.run(&["kv", "put", &members.name(k), "upgraded"]).ok();
        }
        members.start_all();
        assert_eq!(members.run(&["kv", "get", &members.name(0)]).ok().trim(), "upgraded");
        let status = members.run(&["status", "--json"]);
        let report: Value = serde_json::from_str(&status.stdout).expect("the output is JSON");
        assert_eq!(report["shards"].as_array().map(Vec::len), Some(64));
    }
}

/// Members in separate network namespaces, with TLS. One member is cut off under load until the
/// others declare it dead. The others continue, another member joins, and the first member catches
/// up once it is reconnected. Then a second member is cut off until it is replaced. A caller on the
/// minority side gets a definite failure or an unknown outcome.
#[test]
fn a_member_that_was_cut_off_is_whole_again() {
    let network = match Network::new(4) {
        Ok(network) => network,
        Err(why) => {
            skip("a_member_that_was_cut_off_is_whole_again", &why);
            return;
        }
    };
    let mut members = Members::joining(4, SHARDS).in_network(network).with_keys();
    for k in 0..3 {
        members.start(k);
        members.wait_up(k);
    }
    let run = Run::begin(&members, &[0]);
    run.wait_recovered(&["member-1", "member-2", "member-3"]);
    let all = ["member-1", "member-2", "member-3", "member-4"];
    for k in [0, 2] {
        run.fault("cut", &members.name(k));
        members.network().cut(k);
        // Some writes go to shards that the member believes it still leads.
        nothing_is_written_through(&members, k);
        run.go_on();
        if k == 0 {
            // No spare member can replace the member that is cut off.
            for other in [1, 2] {
                drop(members.program(other).wait_line("member-1 is dead"));
            }
        } else {
            run.wait_recovered(&["member-1", "member-2", "member-4"]);
        }
        nothing_is_written_through(&members, k);
        if k == 0 {
            run.fault("join", &members.name(3));
            members.start(3); // Its join list includes the member that is cut off.
            members.wait_up(3);
        }
        run.go_on();
        run.fault("heal", &members.name(k));
        members.network().heal(k);
        // The reconnected node is a member again and has caught up, whether or not it was replaced.
        run.wait_recovered(&all);
        run.go_on();
    }
    drop(run.end(&all));
}

/// Enters the network namespace of a member that is cut off, and sends it a put for each partition.
/// Asserts that no put is acknowledged.
fn nothing_is_written_through(members: &Members, k: usize) {
    let put = |partition: String| {
        let words = ["--timeout", "2s", "kv", "--partition", &partition, "put", "cut off", "v"];
        Program::spawn(members.network().inside(k, &members.calling(&[k], &words)))
    };
    let puts: Vec<Program> = load::partitions(PARTITIONS).into_iter().map(put).collect();
    for put in puts {
        let exit = put.wait_exit();
        assert!(matches!(exit.code, Some(3 | 4)), "{exit:?}");
    }
}

/// A workload, and the client that sends it.
struct Run {
    runtime: Runtime,
    client: Node,
    journal: Arc<Journal>,
    load: Load,
    callers: Callers,
    followers: Followers,
}

impl Run {
    /// Starts the load from a client that is configured with these members.
    fn begin(members: &Members, known: &[usize]) -> Self {
        let runtime = Runtime::new().expect("worker threads can be started");
        let client = runtime.block_on(members.client_through(known));
        let history: PathBuf = members.dir().join("history.jsonl");
        let journal = Arc::new(Journal::create(&history, json!({ "shards": SHARDS })));
        let load = Load::start(&runtime, &client, &journal, LOAD);
        let callers = Callers::start(&runtime, &client);
        let followers = Followers::start(&runtime, &client, &load::partitions(PARTITIONS));
        Self { runtime, client, journal, load, callers, followers }
    }

    /// Records a fault injected into a member.
    fn fault(&self, fault: &str, member: &str) {
        self.journal.fault(fault, member);
        self.callers.blame(fault);
    }

    /// Waits until each partition has acknowledged a new write, and some new requests have
    /// succeeded. Only operations that begin after this call count.
    fn go_on(&self) {
        self.journal.await_puts(&load::partitions(PARTITIONS));
        let _ = self.journal.wait_puts();
        self.callers.go_on(REQUESTS);
    }

    fn wait_recovered(&self, names: &[&str]) -> Ids {
        self.runtime.block_on(recovery::wait_recovered(&self.client, SHARDS, names))
    }

    /// Checks that every acknowledged write is present and was delivered to the watch of its
    /// partition. Also checks that every request got a response, and that each of these members
    /// handled some requests. Returns the outcomes of the writes.
    fn end(self, names: &[&str]) -> Tally {
        self.load.stop(&self.runtime);
        let answers = self.callers.end(&self.runtime);
        eprintln!("the longest requests took {:?}, answered by {:?}", answers.worst, answers.by);
        assert!(names.iter().all(|&name| answers.by.contains_key(name)), "{:?}", answers.by);
        let found = self.runtime.block_on(load::scan_all(&self.client, PARTITIONS));
        self.journal.flush();
        let tally = self.journal.tally();
        tally.check(&found);
        self.followers.check(&self.runtime, &tally);
        eprintln!("{} writes acknowledged and all found", tally.acknowledged.len());
        tally
    }
}

/// Waits until `ring status` shows every shard with a leader and `replicas` replicas, no moves and
/// no problems.
fn wait_shown(members: &Members, replicas: usize) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let status = members.run(&["status", "--json"]);
        let report: Value = serde_json::from_str(&status.stdout).expect("the output is JSON");
        let shards = report["shards"].as_array().expect("a list of shards");
        let whole = shards.iter().filter(|shard| {
            let held = shard["replicas"].as_array().expect("a list of replicas");
            !shard["leader"].is_null() && held.len() == replicas
        });
        let is_whole = whole.count() == usize::try_from(SHARDS).expect("few");
        let is_quiet = report["directory"]["moving"] == 0 && report["problems"] == json!([]);
        if status.code == Some(0) && is_whole && is_quiet {
            return;
        }
        assert!(Instant::now() < deadline, "not {replicas} replicas everywhere: {status:?}");
    }
}

const SHARDS: u32 = 8;
const PARTITIONS: usize = 8;
/// Enough requests for each caller to reach several members.
const REQUESTS: usize = 100;
const LOAD: Shape = Shape { partitions: PARTITIONS, writers: 8, bytes_max: 0 };

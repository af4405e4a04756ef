//! Flipped bits and lost rows on real members: what repairs itself, and what `ring verify` reports.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use libring::{Change, Node, Options, Range};
use ring_core::node::RepairObstacle;
use ring_core::store::{Store, View, WriteBatch};
use serde_json::{Value, json};
use tests::journal::Journal;
use tests::load::{Load, Shape, scan_all};
use tests::members::Members;
use tests::program::{Program, run_ring};
use tests::recovery::wait_recovered;
use tests::{WAIT_TIMEOUT, wait};
use tokio::runtime::Runtime;

#[test]
fn every_member_repairs_a_block_of_small_values_under_load() {
    repair_under_load(SMALL, |cluster| cluster.read_marked_keys());
}

#[test]
fn every_member_repairs_a_large_value_under_load() {
    repair_under_load(LARGE, |cluster| cluster.read_marked_keys());
}

#[test]
fn a_repair_survives_a_kill() {
    for size in [SMALL, LARGE] {
        repair_under_load(size, |cluster| {
            let scrub = ["request", "monitoring/verify", "--body=scrub", "--member", NAMES[0]];
            let _request = Program::spawn(cluster.members.calling(&[0, 1, 2], &scrub));
            // The first kill precedes the hole, and the second follows it.
            let health = cluster.members.data(0).join("HEALTH");
            wait::until("the finding is stored", || {
                fs::read_to_string(&health).is_ok_and(|text| text.starts_with("table "))
            });
            cluster.members.kill(0);
            cluster.members.start_all();
            let originals = cluster.members.data(0).join("store/damaged");
            let deadline = Instant::now() + WAIT_TIMEOUT;
            while !originals.exists() {
                assert!(Instant::now() < deadline, "the table is not rewritten");
                std::thread::yield_now();
            }
            cluster.members.kill(0);
            cluster.members.start_all();
        });
    }
}

/// Damages another shard on each member, and runs `disturb` before the verification.
fn repair_under_load(size: Size, disturb: impl Fn(&mut Cluster)) {
    let mut cluster = Cluster::start(3, size);
    let journal = Arc::new(Journal::create(&cluster.members.dir().join("history"), json!({})));
    let load = Load::start(&cluster.runtime, &cluster.client, &journal, LOAD);
    journal.wait_acknowledged(20);

    for (k, shard) in cluster.shards_by_leader().into_iter().enumerate() {
        cluster.flip(k, shard);
    }
    disturb(&mut cluster);
    cluster.members.run(&["verify"]).ok();
    journal.wait_acknowledged(20);
    load.stop(&cluster.runtime);

    cluster.settle();
    cluster.check_data();
    journal.tally().check(&cluster.runtime.block_on(scan_all(&cluster.client, LOAD.partitions)));
    for k in 1..3 {
        drop(cluster.members.program(k).wait_line("has refilled"));
    }
    for k in 0..3 {
        assert!(!cluster.members.program(k).has_ended());
        cluster.members.stop(k);
        run_ring(&["fsck", &cluster.members.data(k).to_string_lossy()]).ok();
    }
}

#[test]
fn damage_that_nothing_reads_is_found_and_repaired() {
    let cluster = Cluster::start(3, LARGE);
    cluster.flip(1, 2);
    let exit = cluster.members.run(&["verify"]);
    let expected = "sound: scrubbed 3 members, compared 3 shards and the registry\n\
                    repaired shard 2 on member-2\n";
    assert_eq!(exit.ok(), expected);

    let metrics = cluster.members.metrics(1);
    assert!(metrics["ring_damage_found_total"] > 0);
    assert_eq!((metrics["ring_damage_unresolved"], metrics["ring_shard_refills_max"]), (0, 1));
    cluster.settle();
    assert!(cluster.members.run(&["status"]).stdout.contains("\noldest scrub: "));
}

#[test]
fn a_single_member_discards_nothing_and_names_the_remedy() {
    let mut cluster = Cluster::start(1, LARGE);
    let bit = cluster.flip(0, 2);
    let remedy = RepairObstacle::OnlyCopy.to_string();
    cluster.members.run(&["verify"]).refused(1, &["1 shard (2)", &remedy]);
    assert!(cluster.members.run(&["status"]).ok().contains(&remedy));
    cluster.members.run(&["verify", "--refill", NAMES[0], "--shard", "2"]).refused(5, &[&remedy]);

    cluster.members.stop(0);
    bit.flip();
    cluster.members.start_all();
    cluster.members.run(&["verify"]).ok();
    cluster.check_data();
}

#[test]
fn a_single_member_fails_a_read_of_a_damaged_value_and_can_delete_it() {
    let cluster = Cluster::start(1, LARGE);
    cluster.flip(0, 2);
    let (partition, bad) = (cluster.client.partition(&cluster.partitions[&2]), key(LARGE.keys / 2));
    cluster.runtime.block_on(async {
        partition.with_deadline(REFUSAL).get(bad.clone()).await.expect_err("it is unreadable");
        assert!(partition.delete(bad.clone()).await.expect("the key is readable"));
        assert!(partition.get(bad).await.expect("the value is dead").is_none());
    });
    cluster.members.run(&["compact"]).ok();
    cluster.members.run(&["verify"]).ok();
}

/// The increments are in the memtable when the entry fails, and must be applied exactly once.
#[test]
fn an_entry_that_meets_damage_stops_only_its_shard_on_a_single_member() {
    let mut cluster = Cluster::start(1, SMALL);
    let bit = cluster.flip(0, 2);
    let kv = |cluster: &Cluster, shard: u32, words: &[&str]| {
        cluster.members.run(&[&["kv", "--partition", &cluster.partitions[&shard]], words].concat())
    };
    let counter = cluster.client.partition(&cluster.partitions[&2]);
    let increment = |cluster: &Cluster| cluster.runtime.block_on(counter.increment("k00001", 1));
    assert_eq!([1, 2, 3].map(|_| increment(&cluster).expect("it is readable")), [1, 2, 3]);
    let hasty = counter.with_deadline(REFUSAL);
    cluster.runtime.block_on(hasty.delete(key(SMALL.keys / 2))).expect_err("it is unreadable");

    let remedy = RepairObstacle::OnlyCopy.to_string();
    for start in 0..2 {
        drop(cluster.members.program(0).wait_line(&format!("is damaged: {remedy}")));
        if start == 0 {
            kv(&cluster, 2, &["get", "k00001", "--timeout", "6s"])
                .refused(3, &["shard 2", &remedy]);
        }
        kv(&cluster, 1, &["put", "new", "v"]).ok();
        cluster.members.run(&["compact"]).ok();
        let status = cluster.members.run(&["status"]);
        assert!(status.stdout.contains("1 of 3 shards cannot be used"), "{status:?}");
        assert!(status.stdout.contains(&remedy) && status.code == Some(1), "{status:?}");
        cluster.members.stop(0);
        cluster.members.start_all();
    }

    cluster.members.stop(0);
    bit.flip();
    cluster.members.start_all();
    cluster.settle();
    assert_eq!(increment(&cluster).expect("the shard works"), 4);
    assert_eq!(kv(&cluster, 1, &["get", "new"]).ok(), "v\n");
}

#[test]
fn a_timeout_on_a_single_member_names_its_damage() {
    let mut cluster = Cluster::start(1, LARGE);
    cluster.members.stop(0);
    cluster.flip(0, 2);
    let (data, listen) = (cluster.members.data(0), cluster.members.addresses());
    let options = Options { name: NAMES[0].into(), ..tests::one::options(&data) };
    let options = Options { members: vec![(NAMES[0].into(), listen)], shards: SHARDS, ..options };
    cluster.runtime.block_on(async {
        let node = Node::open(options).await.expect("the member starts");
        node.wait_until_ready().await.expect("the member runs");
        let partition = node.partition(&cluster.partitions[&2]).with_deadline(REFUSAL);
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let error = partition.get(key(LARGE.keys / 2)).await.expect_err("it is unreadable");
            let text = node.diagnostics().explain(&error);
            if text.contains("shard 2") && text.contains(&RepairObstacle::OnlyCopy.to_string()) {
                break;
            }
            assert!(Instant::now() < deadline, "{text}");
        }
        node.close().await.expect("the member has not halted");
    });
}

#[test]
fn a_shard_without_a_sound_copy_discards_nothing_and_names_the_remedy() {
    let cluster = Cluster::start(3, LARGE);
    let bits = [0, 1, 2].map(|k| cluster.flip(k, 2));
    let originals = bits.map(|bit| fs::read(bit.path).unwrap());
    let remedy = RepairObstacle::NoSoundCopy.to_string();
    cluster.members.run(&["verify"]).refused(1, &["1 shard (2)", &remedy]);
    assert!(cluster.members.run(&["status"]).stdout.contains(&remedy));

    for (k, original) in originals.iter().enumerate() {
        assert!(!cluster.members.program(k).has_ended());
        assert!(files(&cluster.members.data(k)).values().any(|bytes| bytes == original));
    }
    cluster.members.run(&["kv", "--partition", &cluster.partitions[&1], "put", "k", "v"]).ok();
}

#[test]
fn a_removed_row_is_reported_until_its_replica_is_refilled() {
    let mut cluster = Cluster::start(3, SMALL);
    cluster.members.stop(1);
    remove_row(&cluster.members.data(1), &cluster.mark(3));
    cluster.members.start_all();
    cluster.settle();
    let exit = cluster.members.run(&["verify"]);
    exit.refused(1, &["shard 3 differs on member-2 (", "--refill MEMBER --shard 3"]);

    drop(cluster.members.program(1).wait_line("is diverged"));
    cluster.members.stop(1);
    cluster.members.start_all();
    cluster.settle();
    let status = cluster.members.run(&["status"]);
    assert!(status.stdout.contains("member-2 is diverged in 1 shard (3)"), "{status:?}");
    cluster.check_data();

    for (shard, name) in [("3", "shard 3"), ("registry", "the registry")] {
        let exit = cluster.members.run(&["verify", "--refill", NAMES[1], "--shard", shard]);
        assert_eq!(exit.ok(), format!("sound: compared {name}\nrepaired {name} on member-2\n"));
    }
    cluster.check_data();
}

#[test]
fn a_member_that_is_down_is_unchecked() {
    let mut cluster = Cluster::start(3, SMALL);
    let absent = cluster.members.run(&["verify", "--refill", NAMES[0], "--shard", "4"]);
    absent.refused(5, &[&RepairObstacle::NoReplica.to_string()]);

    cluster.members.stop(2);
    let exit = cluster.members.run(&["verify", "--json"]);
    assert_eq!(exit.code, Some(3), "{exit:?}");
    let result: Value = serde_json::from_str(&exit.stdout).unwrap();
    assert_eq!(result["state"], "incomplete");
    assert_eq!(result["members"][2]["checked"], false);
    assert_eq!(result["shards"][1]["unchecked"], json!([3]));
}

/// Members with one partition in each shard. Its even keys were overwritten and its odd keys
/// deleted in a later table, so old values would return if a block were simply dropped.
struct Cluster {
    client: Node,
    runtime: Runtime,
    members: Members,
    count: usize,
    size: Size,
    partitions: BTreeMap<u32, String>,
}

impl Cluster {
    fn start(count: u16, size: Size) -> Self {
        let mut members = Members::new(count, SHARDS).with_metrics();
        members.set_env("RING_LOG", "warn");
        members.start_all();
        let runtime = Runtime::new().expect("the runtime starts");
        let client = runtime.block_on(members.client());
        let mut partitions = BTreeMap::new();
        for name in (0..32).map(|k| format!("p{k}")) {
            let info = runtime.block_on(client.partition(&name).info()).expect("the shard works");
            partitions.insert(info.shard.0, name);
        }
        let mut cluster = Self { client, runtime, members, count: count.into(), size, partitions };
        cluster.write(0);
        cluster.members.run(&["compact"]).ok();
        cluster.write(1);
        // A restart writes the second table, and empties the caches.
        (0..cluster.count).for_each(|k| cluster.members.stop(k));
        cluster.members.start_all();
        cluster.settle();
        cluster
    }

    fn write(&self, round: usize) {
        for (&shard, name) in &self.partitions {
            let changes = (0..self.size.keys).map(|index| {
                let is_kept = round == 0 || index.is_multiple_of(2);
                let value = is_kept.then(|| self.value(shard, index, round).into());
                Change { key: key(index).into(), value }
            });
            let partition = self.client.partition(name);
            self.runtime.block_on(partition.batch(changes.collect())).expect("the shard works");
        }
        self.settle();
    }

    fn settle(&self) {
        self.runtime.block_on(wait_recovered(&self.client, SHARDS, &NAMES[..self.count]));
    }

    /// An incompressible value, which appears verbatim in a table.
    fn value(&self, shard: u32, index: usize, round: usize) -> Vec<u8> {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let words = (0..self.size.bytes / 8).map(|k| hasher.hash_one((shard, index, round, k)));
        words.flat_map(u64::to_le_bytes).collect()
    }

    /// Some bytes of the value in the middle of a shard's partition.
    fn mark(&self, shard: u32) -> Vec<u8> {
        self.value(shard, self.size.keys / 2, 1)[64..80].to_vec()
    }

    fn flip(&self, member: usize, shard: u32) -> Bit {
        let mark = self.mark(shard);
        let mut newest_first = files(&self.members.data(member).join("store")).into_iter().rev();
        let bit = newest_first.find_map(|(path, bytes)| {
            Some(Bit { path, offset: find(&bytes, &mark)?.try_into().ok()? })
        });
        let bit = bit.expect("the value is in a table");
        bit.flip();
        bit
    }

    /// In this order, a member gets the shard that it reads from, if the leaders have spread.
    fn shards_by_leader(&self) -> Vec<u32> {
        let mut shards: Vec<u32> = self.partitions.keys().copied().collect();
        shards.sort_by_cached_key(|shard| {
            let partition = self.client.partition(&self.partitions[shard]);
            self.runtime.block_on(partition.info()).expect("the shard works").leader
        });
        shards
    }

    fn read_marked_keys(&self) {
        let index = self.size.keys / 2;
        for (&shard, name) in &self.partitions {
            let partition = self.client.partition(name).with_deadline(WAIT_TIMEOUT);
            let get = |index| self.runtime.block_on(partition.get(key(index))).expect(name);
            assert!(get(index).is_some_and(|found| found.value == self.value(shard, index, 1)));
            assert!(get(index + 1).is_none(), "a deleted key has returned");
        }
    }

    fn check_data(&self) {
        self.runtime.block_on(async {
            for (&shard, name) in &self.partitions {
                let mut scan = self.client.partition(name).scan(Range::all());
                for index in (0..self.size.keys).step_by(2) {
                    let item = scan.next().await.expect(name).expect("no key is lost");
                    assert_eq!(item.key, key(index));
                    assert!(item.value == self.value(shard, index, 1), "{name} {index}");
                }
                assert!(scan.next().await.expect(name).is_none(), "a deleted key has returned");
            }
        });
    }
}

/// The number of a partition's keys, and the length of each value.
#[derive(Clone, Copy)]
struct Size {
    keys: usize,
    bytes: usize,
}

struct Bit {
    path: PathBuf,
    offset: u64,
}

impl Bit {
    fn flip(&self) {
        let file = File::options().read(true).write(true).open(&self.path).expect("it exists");
        let mut byte = [0];
        file.read_exact_at(&mut byte, self.offset).expect("the file is readable");
        file.write_all_at(&[byte[0] ^ 4], self.offset).expect("the file is writable");
        file.sync_all().expect("the file is writable");
    }
}

/// Deletes the row whose value contains `mark` from the store of a stopped member.
fn remove_row(data: &Path, mark: &[u8]) {
    let mut store = libring::bench::open_store(&data.join("store")).expect("the store is sound");
    let mut batch = WriteBatch { writes: Vec::new(), whole: true };
    let mut visit = |key: &[u8], value: &[u8]| {
        if find(value, mark).is_some() {
            batch.writes.push((key.to_vec().into(), None));
        }
        true
    };
    store.scan(&[0], &[0xff; 16], false, &mut visit).expect("the store is sound");
    assert_eq!(batch.writes.len(), 1);
    store.write(batch).expect("the store is writable");
    store.sync().expect("the store is writable");
}

fn key(index: usize) -> String {
    format!("k{index:05}")
}

fn find(bytes: &[u8], mark: &[u8]) -> Option<usize> {
    bytes.windows(mark.len()).position(|window| window == mark)
}

/// The contents of all files below a directory, except those of the WAL.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).expect("the directory exists").flatten().map(|it| it.path()) {
        if path.is_dir() && !path.ends_with("log") {
            all.extend(files(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            all.insert(path, bytes);
        }
    }
    all
}

/// The deadline of a call that is expected to fail.
const REFUSAL: Duration = Duration::from_secs(2);
const SHARDS: u32 = 3;
const NAMES: [&str; 3] = ["member-1", "member-2", "member-3"];
const SMALL: Size = Size { keys: 800, bytes: 256 };
/// These values are stored in value tables.
const LARGE: Size = Size { keys: 28, bytes: 20_000 };
const LOAD: Shape = Shape { partitions: 8, writers: 8, bytes_max: 0 };

//! Data directories of earlier formats open without loss: see `docs/guide/upgrading.md`.
//!
//! `tests/formats/N.tar.gz` is a data directory written by the commit that froze format N.
//! `RING_WRITE_FORMAT=1 cargo test --workspace --test processes format_N` writes the archive of
//! the current format. Run that command once, when the format is frozen. From format 5 on, `N.ring`
//! is a backup written by that commit. `9.tar.gz` holds the directories of three members.
//! [`releases`] opens a whole cluster of each release.

mod format_11;
mod format_7;
mod format_8;
mod format_9;
mod inventory;
mod releases;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use libring::backup::{self, BackupError, Control, NewMember, TakeError};
use libring::diagnostics::Holder;
use libring::errors::SemaphoreError;
use libring::{
    CommitOptions, Data, Error, Expiry, Headers, Log, Node, Options, ProcSettings, Queue, Range,
    Ttl,
};
use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::ports::Ports;
use tests::program::run_ring;
use tests::recovery::wait_recovered;
use tokio::time::{Instant, sleep};

/// The directory holds a semaphore with a holder, a lock, keys with a TTL of years, and the data of
/// earlier formats.
#[tokio::test]
async fn format_2_opens_whole() {
    let dir = unpacked(2);
    for round in 0..2 {
        let node = Node::open(options(dir.path())).await.expect("the node opens");
        let jobs = node.semaphore("jobs", None);
        let info = jobs.read().await.expect("the semaphore exists");
        assert_eq!((info.permits, info.active, info.waiting), (3, 1, 0));
        let Holder { holder, token, value, .. } = &info.holders[0];
        assert_eq!((&holder[..], token.0, &value[..]), (&b"worker"[..], 1, &b""[..]));
        let exists = node.semaphore("jobs", 4).create().await;
        assert_eq!(exists, Err(Error::Semaphore(SemaphoreError::Exists { permits: 3 })));
        let next = jobs.acquire().await.expect("a permit is free");
        assert!(next.token().0 > 1 + round, "tokens keep increasing");
        drop(next);

        let mut scan = node.partition("fruit").scan(Range::all());
        let mut found = Vec::new();
        while let Some(item) = scan.next().await.expect("the path is readable") {
            found.push((item.key, item.value));
        }
        drop(scan);
        assert_eq!(found, [("apple".into(), "red".into()), ("fig".into(), "green".into())]);
        node.close().await.expect("the node closes");
    }
}

/// The directory holds unfinished transactions, one or more at each step of the commit protocol.
#[tokio::test]
async fn format_3_opens_whole() {
    let dir = unpacked(3);
    let node = Node::open(options(dir.path())).await.expect("the node opens");
    for writer in 0..WRITERS {
        let mut counts = BTreeSet::new();
        for partition in PARTITIONS {
            let found = node.partition(partition).get(vec![writer]).await;
            counts.insert(found.expect("no lock remains").expect("the data was written").value);
        }
        assert_eq!(counts.len(), 1, "transactions are atomic: {counts:?}");
        count(&node, writer, 0).await.expect("the keys are unlocked");
    }
    node.close().await.expect("the node closes");
}

async fn count(node: &Node, writer: u8, count: u8) -> Result<(), Error> {
    let transaction = node.transaction();
    for partition in PARTITIONS {
        transaction.put(partition, vec![writer], vec![count]);
    }
    transaction.commit().await
}

/// The directory holds a topic whose first record was removed, a record that a worker has claimed,
/// and unfinished multi-shard commits at each step of the commit protocol.
#[tokio::test]
async fn format_4_opens_whole() {
    let dir = unpacked(4);
    let node = Node::open(options(dir.path())).await.expect("the node opens");
    let proc = node.find_proc("billing").await.expect("the proc is found by name");
    let info = proc.topic().status().await.expect("the topic exists").info;
    assert_eq!((info.length, info.retention.map(|r| r.excess.count)), (2, Some(Some(100))));
    node.ack(&"1.1.billing@orders".parse().expect("a token")).await.expect("the claim is open");
    let claim = proc
        .claim(9, Duration::ZERO)
        .await
        .expect("the proc is active")
        .expect("one record is left");
    assert_eq!(claim.records(), [Log { id: info.last, body: "fig".into() }]);
    let ids = node.commit(PARTITIONS.map(|topic| (topic, "x"))).await.expect("no lock remains");
    assert!(ids.iter().all(|id| id.seq == ids[0].seq), "commits are atomic: {ids:?}");
    node.close().await.expect("the node closes");
}

/// The directory holds a changed number of replicas and a backup in progress. `5.ring` is a backup
/// taken just before.
#[tokio::test]
async fn format_5_opens_whole_and_its_backup_is_restored() {
    let dir = unpacked(5);
    for (options, is_restored) in original_and_restored(5, dir.path()).await {
        let node = Node::open(options).await.expect("the node opens");
        let found = node
            .partition("fruit")
            .get("apple")
            .await
            .expect("the call is accepted")
            .expect("the path exists");
        assert_eq!((&found.value[..], found.revision.0), (&b"red"[..], 1));
        assert_eq!(node.read_replication().await, Ok(5));
        let jobs = node.semaphore("jobs", None).read().await.expect("the path exists");
        assert_eq!((jobs.permits, jobs.active == 0), (2, is_restored));
        let proc = node.find_proc("billing").await.expect("the proc is found by name");
        let claim = proc
            .claim(9, Duration::ZERO)
            .await
            .expect("the proc is active")
            .expect("one record is left");
        assert_eq!((claim.records().len(), claim.records()[0].id.seq), (1, 1));
        count(&node, 0, 1).await.expect("no backup hold remains");
        node.close().await.expect("the node closes");
    }
}

/// The directory holds the data of [`write_keys_and_queue`] twice: in tables, and only in the WAL.
/// `6.ring` is a backup of the same data.
#[tokio::test]
async fn format_6_opens_whole_and_its_backup_is_restored() -> Result<(), Error> {
    let dir = unpacked(6);
    for (options, is_restored) in original_and_restored(6, dir.path()).await {
        let node = Node::open(options).await.expect("the node opens");
        for name in COPIES {
            check_keys_and_queue(&node, name, is_restored).await?;
        }
        node.close().await.expect("the node closes");
    }
    Ok(())
}

async fn check_keys_and_queue(node: &Node, name: &str, is_restored: bool) -> Result<(), Error> {
    let keys = node.partition(name);
    assert!(keys.get("large").await?.is_some_and(|found| found.value == LARGE));
    assert_eq!((keys.increment("counter", 1).await?, keys.get("old").await?), (43, None));
    assert!(matches!(keys.ttl("counter").await?, Some(Ttl::Left(left)) if left > DAY / 2));
    assert_eq!(node.semaphore(name, None).read().await?.active == 0, is_restored);

    let topic = node.topic(name);
    let repeated = topic.commit_with("again", CommitOptions::new().dedupe("once")).await?;
    assert!(repeated.is_duplicate);
    assert_eq!(repeated.ids[0].seq, 1, "the id of the deleted record is not reused");
    // The scheduled record is appended if the test runs ten years after the data was written.
    assert_eq!(topic.scheduled().await?.records + topic.length().await?, 5);

    let proc = node.find_proc(name).await?;
    let status = proc.status().await?;
    assert_eq!((status.is_shared, status.pending == 0), (true, is_restored));
    let mut bodies = Vec::new();
    while let Some(claim) = proc.claim(1, Duration::ZERO).await? {
        if claim.records()[0].body != "later" {
            assert_eq!(claim.headers(0).get("trace"), Some(&b"17"[..]));
            bodies.push(claim.records()[0].body.clone());
        }
        claim.ack().await?;
    }
    let expected: &[&str] = if is_restored { &["open", "new"] } else { &["new"] };
    assert_eq!(bodies, expected);
    assert_eq!(proc.status().await?.retries, 1);
    Ok(())
}

/// Data of release 0.1.0 can be restored with more shards. That release has no backups, so the
/// current code opens the old directory and takes the backup.
#[tokio::test]
async fn a_backup_of_format_4_is_restored_with_more_shards() {
    let dir = unpacked(4);
    let (file, new) = (dir.path().join("file"), dir.path().join("new"));
    let old = Node::open(options(dir.path())).await.expect("the node opens");
    // A backup waits only 2 s for the transactions that the crash has left open.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while let Err(error) = old.backup(&file, Control::default()).await {
        let is_open = matches!(error, BackupError::Take(TakeError::Open(_)));
        assert!(is_open && Instant::now() < deadline, "{error}");
    }
    let node = Node::open(resharded(&file, &new, 16).await).await.expect("the node opens");

    assert_eq!(node.topic("orders").status().await, old.topic("orders").status().await);
    let proc = node.find_proc("billing").await.expect("the proc is found by name");
    let claim = proc
        .claim(9, Duration::ZERO)
        .await
        .expect("the proc is active")
        .expect("two records are left");
    assert_eq!((claim.records().len(), &claim.records()[1].body[..]), (2, &b"fig"[..]));
}

/// Two members join the old one, and each of them collects its garbage on its own.
#[tokio::test]
async fn replicas_of_released_data_match() {
    for format in 2..=8 {
        let dir = unpacked(format);
        let ports = Ports::reserve(3);
        let old = Options { listen: Some(ports.address(0)), ..options(dir.path()) };
        let old_name = old.name.clone();
        let mut nodes = vec![Node::open(old).await.unwrap()];
        nodes[0].finalize_upgrade(11).await.unwrap();
        let mut names = [old_name.as_str(), "second", "third"];
        for (k, name) in names.into_iter().enumerate().skip(1) {
            let new = Options {
                name: name.into(),
                listen: Some(ports.address(k)),
                join: vec![ports.address(0)],
                ..options(&dir.path().join(name))
            };
            nodes.push(Node::open(new).await.unwrap());
        }
        names.sort_unstable();
        wait_recovered(&nodes[0], 4, &names).await;

        let exit = run_ring(&["--connect", &ports.address(0), "verify"]);
        let expected = "sound: scrubbed 3 members, compared 4 shards and the registry\n";
        assert_eq!(exit.stdout, expected, "format {format}: {exit:?}");
    }
}

/// The options of the member in `dir`, and of the [`restored`] members. The flag is true for those.
async fn original_and_restored(format: u8, dir: &Path) -> Vec<(Options, bool)> {
    let mut all = vec![(options(dir), false)];
    all.extend(restored(format, dir).await.into_iter().map(|options| (options, true)));
    all
}

/// Restores the format's backup below `dir` with the same, fewer and more shards, and returns the
/// options of these members.
async fn restored(format: u8, dir: &Path) -> Vec<Options> {
    let (file, new) = (backup_file(format), dir.join("new"));
    let restored = backup::restore(&file, NewMember::at(new.join("data")), Control::default());
    restored.await.expect("the backup is valid");
    let mut all = vec![options(&new)];
    for shards in [1, 16] {
        all.push(resharded(&file, &dir.join(shards.to_string()), shards).await);
    }
    all
}

/// Restores a backup below `dir`, and returns the options of its member.
async fn resharded(file: &Path, dir: &Path, shards: u32) -> Options {
    let member = NewMember::at(dir.join("data"));
    let restored = backup::restore_with_shards(file, member, shards, Control::default());
    restored.await.expect("the backup is valid");
    options(dir)
}

/// Writes each kind of data that format 6 added, under one name.
async fn write_keys_and_queue(node: &Node, name: &str) -> Result<(), Error> {
    let keys = node.partition(name);
    keys.put("large", LARGE).await?;
    keys.increment_with("counter", 41, Expiry::After(DAY)).await?;
    keys.put_with("counter", "42", Expiry::Keep).await?;
    keys.put("old", "").await?;
    keys.delete_range(Range::prefix("old")).await?;
    node.semaphore(name, 2).with_lease(DAY).acquire_as("ada").await?;

    let topic = node.topic(name);
    topic.commit("deleted").await?;
    topic.delete().await?;
    let headers = Headers::new([("trace", "17")]).expect("the header is valid");
    let once = CommitOptions::new().headers(headers).dedupe("once").dedupe_window(DAY);
    topic.commit_all_with(["open", "retried", "acked", "new"], once).await?;
    topic.commit_with("later", CommitOptions::new().delay(DAY * 3650)).await?;
    let proc = topic.proc_with(name, ProcSettings::new().shared().reclaim_timeout(DAY));
    let mut claims = Vec::new();
    for _ in 0..3 {
        claims.extend(proc.claim(1, DAY).await?);
    }
    claims[1].reclaim_with(Some(DAY), None).await?;
    claims[2].ack().await
}

async fn until(holds: impl AsyncFn() -> Result<bool, Error>) -> Result<(), Error> {
    let start = Instant::now();
    while !holds().await? {
        assert!(start.elapsed() < WAIT_TIMEOUT, "timed out waiting for a condition");
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

fn queue(node: &Node, name: &str, suffix: &str) -> Queue<String> {
    node.queue(&format!("{name}-{suffix}"))
}

fn pack(format: u8, dir: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(archive(format)).arg("-C").arg(dir).arg(".");
    assert!(tar.status().expect("tar is installed").success());
}

/// A copy of a directory of this format.
fn unpacked(format: u8) -> TempDir {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    unpack(format, dir.path());
    dir
}

fn unpack(format: u8, dir: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive(format)).arg("-C").arg(dir);
    assert!(tar.status().expect("tar is installed").success());
}

fn archive(format: u8) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("formats/{format}.tar.gz"))
}

fn backup_file(format: u8) -> PathBuf {
    archive(format).with_file_name(format!("{format}.ring"))
}

fn options(dir: &Path) -> Options {
    Options { data: Data::Dir(dir.join("data")), shards: 4, ..Options::default() }
}

const WRITERS: u8 = 8;
const PARTITIONS: [&str; 4] = ["a", "b", "c", "d"];
const COPIES: [&str; 2] = ["tables", "wal"];
/// A value that is stored in a value table.
const LARGE: &[u8] = &[7; 16 << 10];
const DAY: Duration = Duration::from_secs(86_400);

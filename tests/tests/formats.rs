//! Data directories of earlier formats open without loss: see `docs/guide/upgrading.md`.
//!
//! `tests/formats/N.tar.gz` is a data directory written by the commit that froze format N.
//! `RING_WRITE_FORMAT=1 cargo test -p tests --test formats` writes the archive of the current
//! format. Run that command once, when the format is frozen. From format 5 on, `N.ring` is a backup
//! written by that commit.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use libring::backup::{self, Control, NewMember};
use libring::{Data, Error, Holder, Log, Node, Options, ProcOptions, Range, SemaphoreError};
use ring_core::call::{Action, BackupAction};
use ring_core::ids::GroupId;
use ring_core::shard::PAYLOAD_VERSION;
use ring_core::shard::backup::command::BackupStep;
use tempfile::TempDir;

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
    let info = proc.topic().info().await.expect("the topic exists");
    assert_eq!((info.length, info.retention.map(|r| r.excess.count)), (2, Some(Some(100))));
    node.ack(&"1.1.billing@orders".parse().expect("a token")).await.expect("the claim is open");
    let claim = proc
        .claim(9, Duration::ZERO)
        .await
        .expect("the proc is active")
        .expect("one record is left");
    assert_eq!(claim.logs, [Log { id: info.last, body: "fig".into() }]);
    let ids = node.commit(PARTITIONS.map(|topic| (topic, "x"))).await.expect("no lock remains");
    assert!(ids.iter().all(|id| id.seq == ids[0].seq), "commits are atomic: {ids:?}");
    node.close().await.expect("the node closes");
}

/// The directory holds a changed number of replicas and a backup in progress. `5.ring` is a backup
/// taken just before.
#[tokio::test]
async fn format_5_opens_whole_and_its_backup_is_restored() {
    if std::env::var_os("RING_WRITE_FORMAT").is_some() {
        assert_eq!(PAYLOAD_VERSION, 5, "a later format has a file of its own");
        write_5().await;
    }
    let dir = unpacked(5);
    let (file, new) = (archive(5).with_file_name("5.ring"), dir.path().join("new"));
    let restored = backup::restore(&file, NewMember::at(new.join("data")), Control::default());
    restored.await.expect("the backup is valid");
    let mut all = vec![(options(dir.path()), false), (options(&new), true)];
    for shards in [1, 16] {
        let new = dir.path().join(shards.to_string());
        all.push((resharded(&file, &new, shards).await, true));
    }
    for (options, is_restored) in all {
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
        assert_eq!((claim.logs.len(), claim.logs[0].id.seq), (1, 1));
        count(&node, 0, 1).await.expect("no backup hold remains");
        node.close().await.expect("the node closes");
    }
}

/// Data of release 0.1.0 can be restored with more shards. That release has no backups, so the
/// current code opens the old directory and takes the backup.
#[tokio::test]
async fn a_backup_of_format_4_is_restored_with_more_shards() {
    let dir = unpacked(4);
    let (file, new) = (dir.path().join("file"), dir.path().join("new"));
    let old = Node::open(options(dir.path())).await.expect("the node opens");
    old.backup(&file, Control::default()).await.expect("open transactions are resolved");
    let node = Node::open(resharded(&file, &new, 16).await).await.expect("the node opens");

    assert_eq!(node.topic("orders").info().await, old.topic("orders").info().await);
    let proc = node.find_proc("billing").await.expect("the proc is found by name");
    let claim = proc
        .claim(9, Duration::ZERO)
        .await
        .expect("the proc is active")
        .expect("two records are left");
    assert_eq!((claim.logs.len(), &claim.logs[1].body[..]), (2, &b"fig"[..]));
}

/// Restores a backup below `dir`, and returns the options of its member.
async fn resharded(file: &Path, dir: &Path, shards: u32) -> Options {
    let member = NewMember::at(dir.join("data"));
    let restored = backup::restore_with_shards(file, member, shards, Control::default());
    restored.await.expect("the backup is valid");
    options(dir)
}

async fn write_5() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let node = Node::open(options(dir.path())).await.expect("the node opens");
    let (day, orders) = (Duration::from_secs(86_400), node.topic("orders"));
    node.set_replication(5).await.expect("the replica count is valid");
    node.partition("fruit").put_for("apple", "red", day).await.expect("the put succeeds");
    node.semaphore("jobs", 2).with_lease(day).acquire_as("ada").await.expect("a permit is free");
    orders.commit_all(["plum", "fig"]).await.expect("the commit succeeds");
    let claim = orders.proc("billing", ProcOptions::default()).claim(1, day).await;
    claim
        .expect("the proc is created")
        .expect("the topic has records")
        .ack()
        .await
        .expect("the claim is open");
    count(&node, 0, 0).await.expect("the commit succeeds");
    node.backup(archive(5).with_file_name("5.ring"), Control::default())
        .await
        .expect("the backup succeeds");
    let (tell, told) = std::sync::mpsc::channel();
    for (id, step) in [(1, BackupStep::Hold), (1, BackupStep::Pin), (2, BackupStep::Hold)] {
        let (action, tell) = (
            Action::Backup { shard: GroupId(1), id, action: BackupAction::Step(step) },
            tell.clone(),
        );
        node.submit("", action, None, move |_, result| drop(tell.send(result)))
            .expect("the call is accepted");
        told.recv().expect("the call completes").expect("the call succeeds");
    }
    node.close().await.expect("the node closes");
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(archive(5)).arg("-C").arg(dir.path()).arg(".");
    assert!(tar.status().expect("tar is installed").success());
}

/// A copy of a directory of this format.
fn unpacked(format: u8) -> TempDir {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive(format)).arg("-C").arg(dir.path());
    assert!(tar.status().expect("tar is installed").success());
    dir
}

fn archive(format: u8) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("formats/{format}.tar.gz"))
}

fn options(dir: &Path) -> Options {
    Options { data: Data::Dir(dir.join("data")), shards: 4, ..Options::default() }
}

const WRITERS: u8 = 8;
const PARTITIONS: [&str; 4] = ["a", "b", "c", "d"];

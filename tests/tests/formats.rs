//! Data directories of earlier formats open whole: see `docs/upgrading.md`.
//!
//! `tests/formats/N.tar.gz` is a data directory of the commit that froze format N. That of the
//! present format is written by `RING_WRITE_FORMAT=1 cargo test -p tests --test formats`, once,
//! before its issue is resolved.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use libring::{Data, Error, Holder, Log, Node, Options, ProcOptions, Prune, Range, SemaphoreError};
use ring_core::shard::PAYLOAD_VERSION;
use tempfile::TempDir;

/// A semaphore with a holder, a lock, keys that end in years, and what there was before.
#[tokio::test]
async fn format_2_opens_whole() {
    let dir = unpacked(2);
    for round in 0..2 {
        let node = Node::open(options(dir.path())).await.expect("it opens");
        let jobs = node.semaphore("jobs", None);
        let info = jobs.read().await.expect("the semaphore is there");
        assert_eq!((info.permits, info.active, info.waiting), (3, 1, 0));
        let Holder { holder, token, value, .. } = &info.holders[0];
        assert_eq!((&holder[..], token.0, &value[..]), (&b"worker"[..], 1, &b""[..]));
        let exists = node.semaphore("jobs", 4).create().await;
        assert_eq!(exists, Err(Error::Semaphore(SemaphoreError::Exists { permits: 3 })));
        let next = jobs.acquire().await.expect("a permit is free");
        assert!(next.token().0 > 1 + round, "tokens go on rising");
        drop(next);

        let mut scan = node.partition("fruit").scan(Range::all());
        let mut found = Vec::new();
        while let Some(item) = scan.next().await.expect("it can be read") {
            found.push((item.key, item.value));
        }
        drop(scan);
        assert_eq!(found, [("apple".into(), "red".into()), ("fig".into(), "green".into())]);
        node.close().await.expect("it closes");
    }
}

/// A member that was closed while transactions were at all their steps.
#[tokio::test]
async fn format_3_opens_whole() {
    let dir = unpacked(3);
    let node = Node::open(options(dir.path())).await.expect("it opens");
    for writer in 0..WRITERS {
        let mut counts = BTreeSet::new();
        for partition in PARTITIONS {
            let found = node.partition(partition).get(vec![writer]).await;
            counts.insert(found.expect("no lock stays").expect("it was written").value);
        }
        assert_eq!(counts.len(), 1, "all of a transaction or nothing: {counts:?}");
        count(&node, writer, 0).await.expect("its keys are free");
    }
    node.close().await.expect("it closes");
}

async fn count(node: &Node, writer: u8, count: u8) -> Result<(), Error> {
    let transaction = node.transaction();
    for partition in PARTITIONS {
        transaction.put(partition, vec![writer], vec![count]);
    }
    transaction.commit().await
}

/// A topic without its first log, an open claim, and commits over several shards at all steps.
#[tokio::test]
async fn format_4_opens_whole() {
    if std::env::var_os("RING_WRITE_FORMAT").is_some() {
        assert_eq!(PAYLOAD_VERSION, 4, "a later format has a file of its own");
        write_4().await;
    }
    let dir = unpacked(4);
    let node = Node::open(options(dir.path())).await.expect("it opens");
    let proc = node.find_proc("billing").await.expect("its name leads to it");
    let info = proc.topic().info().await.expect("the topic is there");
    assert_eq!((info.length, info.retention.map(|r| r.excess.count)), (2, Some(Some(100))));
    node.ack(&"1.1.billing@orders".parse().expect("a token")).await.expect("the claim is open");
    let claim = proc.claim(9, Duration::ZERO).await.expect("it is active").expect("one is left");
    assert_eq!(claim.logs, [Log { id: info.last, body: "fig".into() }]);
    let ids = node.commit(PARTITIONS.map(|topic| (topic, "x"))).await.expect("no lock stays");
    assert!(ids.iter().all(|id| id.seq == ids[0].seq), "all of a commit or nothing: {ids:?}");
    node.close().await.expect("it closes");
}

async fn write_4() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let node = Node::open(options(dir.path())).await.expect("it opens");
    let (orders, last) = (node.topic("orders"), |n| Prune { count: Some(n), ..Prune::default() });
    orders.commit_all(["apple", "plum", "fig"]).await.expect("it commits");
    orders.gc(last(2)).await.expect("it is there");
    orders.retain(last(100), Duration::from_secs(30)).await.expect("it is there");
    let endless = ProcOptions { reclaim_timeout: None, ..ProcOptions::default() };
    drop(orders.proc("billing", endless).claim(1, Duration::ZERO).await.expect("it is made"));
    let writer = node.clone();
    tokio::spawn(async move {
        while writer.commit(PARTITIONS.map(|topic| (String::from(topic), "x"))).await.is_ok() {}
    });
    while node.topic(PARTITIONS[0]).length().await.unwrap_or(0) < 10 {}
    while node.metrics().await.expect("it runs").transactions.prepared == 0 {}
    node.close().await.expect("it closes");
    let mut tar = Command::new("tar");
    tar.arg("-czf").arg(archive(4)).arg("-C").arg(dir.path()).arg(".");
    assert!(tar.status().expect("there is a tar").success());
}

/// A copy of a directory of this format.
fn unpacked(format: u8) -> TempDir {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let mut tar = Command::new("tar");
    tar.arg("-xzf").arg(archive(format)).arg("-C").arg(dir.path());
    assert!(tar.status().expect("there is a tar").success());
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

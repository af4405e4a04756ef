//! The disk space of deleted data is reclaimed, on request and automatically.

use std::path::Path;
use std::time::Duration;

use libring::diagnostics::DiskUsage;
use libring::{Data, Node, Options};
use ring_core::rng::Rng;

use crate::common::{alone, client, members, open_all, quick};

/// Bytes of all files below a directory.
fn file_bytes(path: &Path) -> u64 {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| file_bytes(&entry.unwrap().path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

/// A value that does not compress.
fn value(key: u8) -> Vec<u8> {
    let mut rng = Rng::new(key.into());
    Vec::from_iter((0..VALUE_BYTES / 8).map(|_| rng.next().to_le_bytes())).into_flattened()
}

async fn put_values(node: &Node, count: u8) {
    for key in 0..count {
        node.partition("p").put(vec![key], value(key)).await.unwrap();
    }
}

async fn delete_all_but_first(node: &Node, count: u8) {
    for key in 1..count {
        node.partition("p").delete(vec![key]).await.unwrap();
    }
}

#[tokio::test]
async fn short_runs_leave_a_bounded_number_of_segments_and_lose_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for run in 1..=60 {
        let node = Node::open(alone(dir.path())).await.unwrap();
        assert_eq!(node.partition("runs").increment("count", 1).await, Ok(run));
        // A node that is dropped stops as if it were killed.
        if run % 3 == 0 {
            node.close().await.unwrap();
        } else {
            drop(node);
        }
        let segments = std::fs::read_dir(dir.path().join("log")).unwrap().count();
        assert!(segments <= 20, "{segments} segments after {run} runs");
    }
}

#[tokio::test]
async fn a_client_compacts_a_member_which_then_restarts_with_the_live_data() {
    let dir = tempfile::tempdir().unwrap();
    let options = members(1, Some(dir.path()));
    let member = open_all(&options).await.remove(0);
    let client = Node::open(client(&options)).await.unwrap();
    put_values(&client, 10).await;
    let full = client.compact(member.whoami(), |_| ()).await.unwrap().now;
    assert!(full.store_bytes > 5 << 20 && full.wal_bytes < 64 << 10, "{full:?}");
    let marker = std::fs::read_to_string(dir.path().join("n1/store/FORMAT")).unwrap();
    assert!(marker.contains("value tables and lz4"), "a new cluster has format 9: {marker}");

    delete_all_but_first(&client, 10).await;
    let done = client.compact(member.whoami(), |_| ()).await.unwrap();
    assert!(done.before.bytes() > 5 << 20 && done.now.bytes() < 600 << 10, "{done:?}");
    assert!(!done.lacks_space && done.done_bytes == done.total_bytes, "{done:?}");
    assert_eq!(member.metrics().await.unwrap().disk.store_bytes, done.now.store_bytes);
    client.close().await.unwrap();
    member.close().await.unwrap();
    assert!(file_bytes(dir.path()) < 700 << 10);

    let member = open_all(&options).await.remove(0);
    let found = member.partition("p").get(vec![0]).await.unwrap().unwrap();
    assert!(found.value == value(0));
    assert_eq!(member.partition("p").get(vec![1]).await, Ok(None));
}

#[tokio::test]
async fn an_idle_member_reclaims_its_store_and_its_wal() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::open(alone(dir.path())).await.unwrap();
    put_values(&node, 36).await;
    delete_all_but_first(&node, 36).await;
    let shrunk = async {
        let mut looks = tokio::time::interval(Duration::from_millis(100));
        while file_bytes(dir.path()) > 36 * (512 << 10) / 10 {
            looks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), shrunk).await.expect("a tenth remains at most");
}

#[tokio::test]
async fn a_member_in_memory_has_nothing_to_compact() {
    let node = Node::open(Options { data: Data::Memory, ..quick() }).await.unwrap();
    put_values(&node, 1).await;
    let done = node.compact(node.whoami(), |_| ()).await.unwrap();
    assert_eq!((done.before, done.now), (DiskUsage::default(), DiskUsage::default()));
}

const VALUE_BYTES: usize = 512 << 10;

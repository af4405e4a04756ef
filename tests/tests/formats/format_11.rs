//! The data of format 11: evictable keys, and TTLs in shards that have missed time.
//!
//! The TTLs are the longest possible. The directory's keys expire ten years after it was written.

use std::time::{Duration, SystemTime};
use std::{env, fs};

use libring::backup::Control;
use libring::{Bytes, Error, Expiry, Node, Partition, Range, Ttl};
use ring_core::shard::PAYLOAD_VERSION;
use tokio::time::sleep;

use super::{COPIES, backup_file, options, original_and_restored, pack, unpacked};

/// The directory holds the data twice: in tables, and only in the WAL. `11.ring` is a backup of it.
#[tokio::test]
async fn format_11_opens_whole_and_its_backup_is_restored() -> Result<(), Error> {
    if env::var_os("RING_WRITE_FORMAT").is_some() {
        write().await?;
    }
    let dir = unpacked(11);
    let backup = fs::read(backup_file(11)).expect("the backup exists");
    assert_eq!(backup[FORMAT_OFFSET], 11);
    let marker = fs::read_to_string(dir.path().join("data/LIBRING")).expect("the marker exists");
    assert_eq!(marker, "libring data directory, format 11, for libring 0.8.0 or later\n");

    for (options, _) in original_and_restored(11, dir.path()).await {
        let node = Node::open(options).await.expect("the node opens");
        for name in COPIES {
            check_ttls(&node.partition(name)).await?;
            check_eviction(&node, name).await?;
        }
        node.close().await.expect("the node closes");
    }
    Ok(())
}

async fn write() -> Result<(), Error> {
    assert_eq!(PAYLOAD_VERSION, 11, "a later format has files of its own");
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let mut node = Node::open(options(dir.path())).await.expect("the node opens");
    for name in COPIES {
        write_ttl(&node.partition(name), "before").await?;
        node.close().await.expect("the node closes");
        sleep(STOP).await;
        node = Node::open(options(dir.path())).await.expect("the node opens");
        write_ttl(&node.partition(name), "after").await?;
        write_cache(&node, name).await?;
        if name == COPIES[0] {
            node.compact(node.whoami(), |_| ()).await.expect("the compaction succeeds");
        }
    }
    node.backup(backup_file(11), Control::default()).await.expect("the backup succeeds");
    // The node is still open, so the archive holds what a crash would leave.
    pack(11, dir.path());
    Ok(())
}

/// The key's value is the time at which it expires, in seconds since 1970.
async fn write_ttl(keys: &Partition, key: &'static str) -> Result<(), Error> {
    keys.put_with_ttl(key, (wall_time() + TTL).as_secs().to_string(), TTL).await.map(drop)
}

/// Leaves the evictable keys "a", "b" and "c", in this order. They count as 4,097 bytes.
async fn write_cache(node: &Node, name: &str) -> Result<(), Error> {
    let cache = node.partition(name).with_max_bytes(BUDGET);
    cache.put_with_ttl("evicted", vec![0; 2048], TTL).await?;
    cache.put_with_ttl("c", "1", TTL).await?;
    cache.put_with_ttl("a", vec![0; 2048], TTL).await?;
    let transaction = node.transaction();
    transaction.increment_with(name, "b", 1, .., Expiry::After(TTL).evictable(BUDGET));
    transaction.commit().await?;
    cache.increment("c", 1).await.map(drop)
}

/// The time since the data was written counts, also after a restore.
async fn check_ttls(keys: &Partition) -> Result<(), Error> {
    for (key, at_most) in [("before", TTL - STOP), ("after", TTL)] {
        let value = keys.get(key).await?.expect("the key has not expired").value;
        let end = String::from_utf8_lossy(&value).parse().expect("the value is a number");
        let expected = Duration::from_secs(end).saturating_sub(wall_time()).min(at_most);
        let Some(Ttl::Left(left)) = keys.ttl(key).await? else { panic!("{key} has no TTL") };
        assert!(left <= at_most && left.abs_diff(expected) < TOLERANCE, "{key}: {left:?}");
    }
    Ok(())
}

/// Each write exceeds the budget by one byte. The first one does not name the budget.
async fn check_eviction(node: &Node, name: &str) -> Result<(), Error> {
    let keys = &node.partition(name);
    assert_eq!(list(keys).await, ["a", "after", "b", "before", "c"]);
    keys.put_with("b", vec![0; 2047], Expiry::Keep).await?;
    assert_eq!(list(keys).await, ["after", "b", "before", "c"]);
    keys.with_max_bytes(BUDGET).put_with_ttl("d", vec![0; 2048], TTL).await?;
    // A restored cluster has the newest format, which spares the small key "c".
    let is_original = node.format() == 11;
    let left =
        if is_original { ["after", "b", "before", "d"] } else { ["after", "before", "c", "d"] };
    assert_eq!(list(keys).await, left);
    Ok(())
}

async fn list(keys: &Partition) -> Vec<Bytes> {
    let mut scan = keys.scan(Range::all());
    let mut found = Vec::new();
    while let Some(item) = scan.next().await.expect("the scan succeeds") {
        found.push(item.key);
    }
    found
}

fn wall_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().expect("the clock is after 1970")
}

const BUDGET: u64 = 5 << 10;
const TTL: Duration = Duration::from_secs(3650 * 86_400);
/// How long the writer stays closed for each copy.
const STOP: Duration = Duration::from_secs(20);
/// Covers both stops, and the time that the test takes.
const TOLERANCE: Duration = Duration::from_secs(300);
/// Where a backup has its format: after the magic bytes and the head of the first frame.
const FORMAT_OFFSET: usize = 32;

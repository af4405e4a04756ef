//! Merging restores of a partition through the Rust API.

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use libring::backup::{BackupError, Control, Merged, PartitionRestore};
use libring::{Bytes, Data, Expiry, Limits, Node, Options, Partition, Ttl, Write};
use tempfile::TempDir;

use crate::common::{quick, until};

const HOUR: Duration = Duration::from_secs(3600);
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A member with one shard, its partition "p", and the place of a backup.
struct Fixture {
    node: Node,
    keys: Partition,
    file: PathBuf,
    _dir: TempDir,
}

impl Fixture {
    /// The cluster has format 9, because a merge needs no finalization.
    async fn new(limits: Limits) -> Self {
        let options =
            Options { data: Data::Memory, shards: 1, deadline: WAIT_TIMEOUT, limits, ..quick() };
        let node = Node::builder(options).previous_format(true).open().await.unwrap();
        let dir = tempfile::tempdir().unwrap();
        Self { keys: node.partition("p"), node, file: dir.path().join("file"), _dir: dir }
    }

    /// A cluster of format 11, which has eviction, and whose backups date their TTLs.
    async fn of_format_11() -> Self {
        let fixture = Self::new(Limits::default()).await;
        fixture.node.finalize_upgrade(11).await.unwrap();
        fixture
    }

    /// Writes the first `count` numbered keys.
    async fn fill(&self, count: usize, value: Vec<u8>) {
        let value = Bytes::from(value);
        let put = |n| Write::Put { key: key(n), value: value.clone(), expiry: Expiry::Never };
        for first in (0..count).step_by(1000) {
            self.keys
                .batch_with((first..count.min(first + 1000)).map(put).collect())
                .await
                .unwrap();
        }
    }

    async fn back_up_and_clear(&self) {
        self.node.backup(&self.file, Control::default()).await.unwrap();
        self.keys.clear().await.unwrap();
    }

    /// Returns the numbers of keys written, kept and skipped.
    async fn merge(&self) -> (u64, u64, u64) {
        let merged = self.keys.restore_merging(&self.file, None, Control::default()).await;
        let Merged { written, kept, skipped, .. } = merged.unwrap();
        (written, kept, skipped)
    }

    async fn value(&self, key: impl Into<Bytes>) -> Option<Bytes> {
        let key: Bytes = key.into();
        self.keys.get(key).await.unwrap().map(|found| found.value)
    }
}

fn key(number: usize) -> Bytes {
    format!("{number:05}").into()
}

#[tokio::test]
async fn a_merge_writes_only_absent_keys_that_have_not_expired() {
    let it = Fixture::of_format_11().await;
    for key in ["", "changed", "deleted"] {
        it.keys.put(key, "old").await.unwrap();
    }
    it.keys.put_with_ttl("session", "old", HOUR).await.unwrap();
    it.keys.put_until("dated", "old", SystemTime::now() + HOUR).await.unwrap();
    it.keys.put_while_up("ephemeral", "old").await.unwrap();
    let end = SystemTime::now() + Duration::from_secs(3);
    it.keys.put_until("brief", "old", end).await.unwrap();
    it.back_up_and_clear().await;
    let revision = it.keys.put("changed", "new").await.unwrap();
    it.keys.put("newer", "new").await.unwrap();
    let is_over = async || SystemTime::now() > end + Duration::from_millis(100);
    until("the brief key has expired", WAIT_TIMEOUT, is_over).await;

    let plain = it.keys.restore(&it.file, PartitionRestore::default(), Control::default()).await;
    let message = plain.unwrap_err().to_string();
    assert!(message.contains("--merge") && message.contains("deleted keys return"), "{message}");

    assert_eq!(it.merge().await, (4, 1, 2));
    assert_eq!(it.merge().await, (0, 5, 2));
    for key in ["", "deleted", "session", "dated"] {
        assert_eq!(it.value(key).await.unwrap(), "old", "{key}");
    }
    assert_eq!(it.keys.get("changed").await.unwrap().unwrap().revision, revision);
    assert_eq!(it.keys.info().await.unwrap().keys, 6);
    assert_eq!(it.keys.ttl("deleted").await.unwrap(), Some(Ttl::Never));
    for key in ["session", "dated"] {
        let Some(Ttl::Left(left)) = it.keys.ttl(key).await.unwrap() else { panic!("no TTL") };
        assert!((HOUR / 2..HOUR - Duration::from_secs(2)).contains(&left), "{key}: {left:?}");
    }
}

#[tokio::test]
async fn a_merge_verifies_the_file_first_and_takes_another_name() {
    let it = Fixture::new(Limits::default()).await;
    it.fill(3, b"old".into()).await;
    it.back_up_and_clear().await;
    let other = it.node.partition("other");
    let merge = async |from| other.restore_merging(&it.file, from, Control::default()).await;

    assert!(matches!(merge(None).await, Err(BackupError::NoPartition(_))));
    let whole = std::fs::read(&it.file).unwrap();
    std::fs::write(&it.file, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(merge(Some("p")).await, Err(BackupError::File(_))));
    assert_eq!(other.info().await.unwrap().keys, 0);

    std::fs::write(&it.file, whole).unwrap();
    assert_eq!(merge(Some("p")).await.unwrap().written, 3);
    assert_eq!((other.info().await.unwrap().keys, it.value(key(0)).await), (3, None));
}

#[tokio::test]
async fn only_the_keys_that_were_evictable_are_so_after_a_merge() {
    let it = Fixture::of_format_11().await;
    let cache = it.keys.with_max_bytes(4096);
    cache.put_with_ttl("page", "old", HOUR).await.unwrap();
    it.keys.put_with_ttl("session", "old", HOUR).await.unwrap();
    it.back_up_and_clear().await;

    let merged = cache.restore_merging(&it.file, None, Control::default()).await.unwrap();
    assert_eq!(merged.written, 2);
    for number in 0..8 {
        cache.put_with_ttl(key(number), "new", HOUR).await.unwrap();
    }
    assert_eq!((it.value("page").await, it.value("session").await), (None, Some("old".into())));
}

#[tokio::test]
async fn a_merge_evicts_no_newer_key_and_keeps_the_budget_in_force() {
    for (max_bytes, written) in [(3 << 10, 0), (5 << 10, 2), (16 << 10, 4)] {
        let it = Fixture::of_format_11().await;
        for number in 0..4 {
            it.keys.with_max_bytes(4 << 10).put_with_ttl(key(number), "old", HOUR).await.unwrap();
        }
        it.back_up_and_clear().await;
        for number in 4..7 {
            it.keys.with_max_bytes(max_bytes).put_with_ttl(key(number), "new", HOUR).await.unwrap();
        }

        assert_eq!(it.merge().await, (written, 0, 4 - written));
        assert_eq!(it.merge().await, (0, written, 4 - written));
        let budget = it.keys.info().await.unwrap().budget.unwrap();
        assert_eq!((budget.max_bytes, budget.keys, budget.evictions), (max_bytes, 3 + written, 0));
    }
}

#[tokio::test]
async fn a_merge_overwrites_no_concurrent_write() {
    const KEYS: usize = 10_000;
    let it = Fixture::new(Limits::default()).await;
    it.fill(KEYS, b"old".into()).await;
    it.back_up_and_clear().await;
    // The stride visits every run of the merge, so some writes fall between its read and its write.
    let scattered = || (0..KEYS).map(|n| key(n * 2_003 % KEYS));
    let mut puts = 0;
    let writer = async {
        for key in scattered() {
            it.keys.put(key, "new").await.unwrap();
            puts += 1;
        }
        std::future::pending::<()>().await;
    };

    let (written, kept, skipped) = tokio::select! {
        merged = it.merge() => merged,
        () = writer => unreachable!(),
    };
    assert_eq!((usize::try_from(written + kept).unwrap(), skipped), (KEYS, 0));
    assert_eq!(it.keys.info().await.unwrap().keys, written + kept);
    for key in scattered().take(puts) {
        assert_eq!(it.value(key.clone()).await.unwrap(), "new", "{key:?}");
    }
}

#[tokio::test]
async fn a_merge_stays_within_the_limits_of_calls() {
    // The last key fills a batch, which leaves no room for a transaction's condition.
    let batch_bytes = (8 << 20) + (64 << 10) + 100;
    let it = Fixture::new(Limits { batch_ops: 5, batch_bytes, ..Limits::default() }).await;
    for number in 0..7 {
        it.keys.put(key(number), "old").await.unwrap();
    }
    it.keys.put(vec![b'z'; 64 << 10], vec![1; 8 << 20]).await.unwrap();
    it.back_up_and_clear().await;
    // One read cannot return both values.
    for number in 0..2 {
        it.keys.put(key(number), vec![2; 7 << 20]).await.unwrap();
    }

    assert_eq!(it.merge().await, (6, 2, 0));
    assert_eq!(it.value(key(1)).await.unwrap().len(), 7 << 20);
}

#[tokio::test]
async fn an_interrupted_merge_is_reported_and_can_be_repeated() {
    let it = Fixture::new(Limits { chunk_bytes: 1024, ..Limits::default() }).await;
    it.fill(8, vec![1; 1000]).await;
    it.back_up_and_clear().await;
    // Cancels once the second pass over the file, which writes, has read half of it.
    let (own, furthest) = (Arc::new(OnceLock::<Control>::new()), AtomicU64::new(0));
    let control = Control::on_progress({
        let own = Arc::clone(&own);
        move |progress| {
            let percent = progress.percent.unwrap();
            if (50..furthest.fetch_max(percent, Ordering::Relaxed)).contains(&percent) {
                own.get().unwrap().cancel();
            }
            // A listener this slow is called for each piece.
            std::thread::sleep(Duration::from_millis(100));
        }
    });
    own.set(control.clone()).unwrap();

    let error = it.keys.restore_merging(&it.file, None, control).await.unwrap_err();
    assert!(matches!(error, BackupError::PartlyMerged(_)), "{error:?}");
    assert!(!error.to_string().contains("replace"), "{error}");
    let kept = it.keys.info().await.unwrap().keys;
    assert!((1..8).contains(&kept), "{kept}");
    assert_eq!(it.merge().await, (8 - kept, kept, 0));
}

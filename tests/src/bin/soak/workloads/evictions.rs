//! One caller floods a partition with numbered evictable keys. The newest must stay, without a gap
//! and within the budget, and so must a key that was written without the budget.

use std::cell::Cell;
use std::time::Duration;

use libring::{Node, Partition, Range, ScanError};

use super::retry;
use crate::Checked;
use crate::calls::Calls;

pub(super) struct Evictions {
    partition: Partition,
    calls: Calls,
    /// The number of acknowledged writes. A failed one is repeated.
    written: Cell<u64>,
}

impl Evictions {
    pub(super) async fn start(node: &Node, calls: &Calls) -> Checked<Self> {
        let partition = node.partition("pages");
        let pin = async || partition.put_with_ttl(PINNED, "", TTL).await;
        retry("writing the key that is not evictable", pin).await?;
        let partition = partition.with_max_bytes(KEPT * len_of_entry());
        Ok(Self { partition, calls: calls.clone(), written: Cell::new(0) })
    }

    pub(super) async fn write(&self) -> Checked {
        let number = self.written.get();
        let put = self.partition.put_with_ttl(key(number), vec![0; VALUE_BYTES], TTL);
        if self.calls.count("evictable put", put).await.is_err() {
            return Ok(());
        }
        self.written.set(number + 1);
        if number.is_multiple_of(KEPT)
            && let Ok(keys) = self.calls.count("scan of a cache", self.keys()).await
        {
            self.check(&keys)?;
        }
        Ok(())
    }

    /// Returns the number of evicted keys.
    pub(super) async fn check_end(&self) -> Checked<u64> {
        let before = self.written.get();
        while self.written.get() == before {
            self.write().await?; // settles a write whose outcome was unknown
        }
        self.check(&retry("scanning the cache", async || self.keys().await).await?)?;
        Ok(self.written.get().saturating_sub(KEPT))
    }

    async fn keys(&self) -> Result<Vec<String>, ScanError> {
        let (mut scan, mut keys) = (self.partition.scan(Range::all()), Vec::new());
        while let Some(item) = scan.next().await? {
            keys.push(String::from_utf8_lossy(&item.key).into_owned());
        }
        Ok(keys)
    }

    fn check(&self, keys: &[String]) -> Checked {
        let written = self.written.get();
        let newest = (written.saturating_sub(KEPT)..written).map(key);
        if keys.iter().cloned().eq(newest.chain([PINNED.into()])) {
            return Ok(());
        }
        Err(format!("after {written} evictable writes, the cache has {keys:?}"))
    }
}

fn key(number: u64) -> String {
    format!("{number:012}")
}

fn len_of_entry() -> u64 {
    (key(0).len() + VALUE_BYTES).try_into().expect("a small length")
}

/// The number of keys that fit the budget.
const KEPT: u64 = 100;
const VALUE_BYTES: usize = 8 << 10;
const PINNED: &str = "pinned";
const TTL: Duration = Duration::from_secs(365 * 24 * 3600);

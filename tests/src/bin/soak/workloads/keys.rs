//! A fixed set of keys that are overwritten, deleted and read.
//!
//! A *row* is a run of consecutive keys that one batch writes with one version. Only one call uses
//! a row at a time, so a read must return the last acknowledged version. The exception is a write
//! whose outcome is unknown, which may take effect once, at any later time.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use libring::{Bytes, Change, Error, Expect, Node, Partition, Range, ScanError};
use ring_core::ring::shard_of;
use ring_core::rng::Rng;
use tokio::task::JoinSet;

use super::retry;
pub(crate) use super::values::Stored;
use super::values::Values;
use crate::Checked;
use crate::calls::Calls;

/// The default number of shards.
pub(super) const SHARDS: u32 = 16;

pub(crate) struct Keys {
    calls: Calls,
    /// Row `r` is in the partition `r % partitions.len()`.
    partitions: Vec<Partition>,
    rows: u32,
    row_keys: u32,
    values: Values,
    last_version: Cell<u32>,
    /// The version of each row that was acknowledged or read last.
    versions: RefCell<BTreeMap<u32, u32>>,
    /// The rows and versions of the writes whose outcome is unknown.
    unknown: RefCell<Vec<(u32, u32)>>,
    busy: RefCell<BTreeSet<u32>>,
}

impl Keys {
    /// Rows of 32 values of 1,000 bytes.
    pub(super) fn bulk(node: &Node, calls: &Calls, megabytes: u32) -> Self {
        let partitions = (0..256).map(|k| node.partition(&format!("bulk-{k}"))).collect();
        Self::new(calls, partitions, (megabytes * 1000).div_ceil(32), 32, 1000)
    }

    /// Single keys, in one partition of each shard.
    pub(super) fn small(node: &Node, calls: &Calls) -> Self {
        let partitions = (1..=SHARDS).map(|shard| {
            let mut names = (0..u32::MAX).map(|k| format!("small-{k}"));
            let name = names.find(|name| shard_of(name.as_bytes(), SHARDS).0 == shard);
            node.partition(&name.expect("some name belongs to each shard"))
        });
        Self::new(calls, partitions.collect(), SHARDS * SMALL_ROWS_PER_SHARD, 1, 100)
    }

    /// Writes every row.
    pub(super) async fn load(self: &Rc<Self>) -> Checked {
        let mut loaders = JoinSet::new();
        for first in 0..LOADERS {
            let keys = Rc::clone(self);
            loaders.spawn_local(async move {
                for row in (0..keys.rows).filter(|row| row % LOADERS == first) {
                    let version = keys.next_version();
                    retry("loading", async || keys.write(row, version).await).await?;
                }
                Ok(())
            });
        }
        loaders.join_all().await.into_iter().collect()
    }

    /// Rewrites or reads a row.
    pub(super) async fn use_any(&self, rng: &mut Rng) -> Checked {
        let row = below(rng, self.rows);
        if rng.chance(2, 5) {
            return self.read("bulk read", row).await;
        }
        if self.busy.borrow_mut().insert(row) {
            drop(self.calls.count("bulk write", self.write(row, self.next_version())).await);
            self.busy.borrow_mut().remove(&row);
        }
        Ok(())
    }

    /// Puts, deletes or gets a small key, as the only caller of its partition. `waits_since` is the
    /// start of the first write after the last successful one.
    pub(super) async fn use_partition(
        &self,
        partition: u32,
        waits_since: &mut Option<Instant>,
        rng: &mut Rng,
    ) -> Checked {
        let row = below(rng, SMALL_ROWS_PER_SHARD) * SHARDS + partition;
        let (kind, version) = match rng.below(10) {
            0..4 if waits_since.is_none() => return self.read("get", row).await,
            4..6 => ("delete", ABSENT),
            _ => ("put", self.next_version()),
        };
        let since = *waits_since.get_or_insert_with(Instant::now);
        if self.calls.count(kind, self.write(row, version)).await.is_ok() {
            self.calls.record_gap(partition + 1, since.elapsed());
            *waits_since = None;
        }
        Ok(())
    }

    /// Makes every replica read a key: the leader for a query, and the others for a conditional
    /// write that changes nothing.
    pub(crate) async fn touch(&self, value: Stored) -> Checked {
        let row = value.key / self.row_keys;
        self.read("bulk read", row).await?;
        let call = self.partition(row).compare_and_set(name(value.key), Expect::Value(None), None);
        drop(self.calls.count("compare and set", call).await);
        Ok(())
    }

    /// Writes a row, and then restores its previous values without updating the checker.
    pub(crate) async fn lose_write(&self) -> Checked {
        let (row, version) = (self.rows / 2, self.next_version());
        let previous = self.version(row);
        retry("writing", async || self.write(row, version).await).await?;
        self.unknown.borrow_mut().retain(|(other, _)| *other != row);
        let revert = async || self.partition(row).batch(self.changes(row, previous)).await;
        retry("reverting", revert).await.map(drop)
    }

    /// Scans all partitions, and returns the number of keys.
    pub(super) async fn check_end(&self) -> Checked<usize> {
        let mut count = 0;
        for (first, partition) in (0..).zip(&self.partitions) {
            let mut found = retry(partition.name(), async || scan(partition).await).await?;
            count += found.len();
            for row in (first..self.rows).step_by(self.partitions.len()) {
                self.check(row, self.keys(row).map(|key| found.remove(&name(key))))?;
            }
            if let Some(key) = found.keys().next() {
                return Err(format!("{key:?} in {} was never written", partition.name()));
            }
        }
        Ok(count)
    }

    /// Identifies the value with which `bytes` begin.
    pub(crate) fn recognize(&self, bytes: &[u8]) -> Option<Stored> {
        self.values.recognize(bytes)
    }

    pub(crate) fn is_current(&self, value: Stored) -> bool {
        self.version(value.key / self.row_keys) == value.version
    }

    pub(crate) fn share_partition(&self, one: Stored, other: Stored) -> bool {
        let name = |value: Stored| self.partition(value.key / self.row_keys).name();
        name(one) == name(other)
    }

    pub(crate) fn shard(&self, value: Stored) -> u32 {
        shard_of(self.partition(value.key / self.row_keys).name().as_bytes(), SHARDS).0
    }

    fn new(
        calls: &Calls,
        partitions: Vec<Partition>,
        rows: u32,
        row_keys: u32,
        value_len: usize,
    ) -> Self {
        Self {
            calls: calls.clone(),
            partitions,
            rows,
            row_keys,
            values: Values::new(value_len),
            last_version: Cell::new(ABSENT),
            versions: RefCell::default(),
            unknown: RefCell::default(),
            busy: RefCell::default(),
        }
    }

    async fn write(&self, row: u32, version: u32) -> Result<(), Error> {
        let partition = self.partition(row);
        let result = match <[_; 1]>::try_from(self.changes(row, version)) {
            Ok([Change { key, value: Some(value) }]) => partition.put(key, value).await.map(drop),
            Ok([Change { key, value: None }]) => partition.delete(key).await.map(drop),
            Err(changes) => partition.batch(changes).await.map(drop),
        };
        match &result {
            Ok(()) => drop(self.versions.borrow_mut().insert(row, version)),
            Err(e) if e.is_outcome_unknown() => self.unknown.borrow_mut().push((row, version)),
            Err(_) => {}
        }
        result
    }

    /// Skips a row that another call uses.
    async fn read(&self, kind: &'static str, row: u32) -> Checked {
        if !self.busy.borrow_mut().insert(row) {
            return Ok(());
        }
        let partition = self.partition(row);
        let call = async {
            match self.row_keys {
                1 => partition.get(name(row)).await.map(|found| vec![found]),
                _ => partition.get_many(self.keys(row).map(name)).await,
            }
        };
        let result = self.calls.count(kind, call).await;
        self.busy.borrow_mut().remove(&row);
        let Ok(found) = result else { return Ok(()) };
        self.check(row, found.into_iter().map(|found| found.map(|found| found.value)))
    }

    fn check(&self, row: u32, found: impl Iterator<Item = Option<Bytes>>) -> Checked {
        let found = Vec::from_iter(found);
        let first = found.first().and_then(|value| self.recognize(value.as_ref()?));
        let version = first.map_or(ABSENT, |stored| stored.version);
        let place = || format!("{:?} in {}", name(row * self.row_keys), self.partition(row).name());
        if !self.keys(row).map(|key| self.value(key, version)).eq(found) {
            return Err(format!("the row at {} is corrupt, or has parts of two writes", place()));
        }
        let expected = self.version(row);
        if version != expected {
            let mut unknown = self.unknown.borrow_mut();
            let Some(index) = unknown.iter().position(|write| *write == (row, version)) else {
                return Err(format!(
                    "an acknowledged write is lost: {} has version {version} instead of \
                     {expected} ({ABSENT} means absent)",
                    place()
                ));
            };
            unknown.swap_remove(index);
            self.versions.borrow_mut().insert(row, version);
        }
        Ok(())
    }

    fn changes(&self, row: u32, version: u32) -> Vec<Change<Bytes>> {
        let change = |key| Change { key: name(key), value: self.value(key, version) };
        self.keys(row).map(change).collect()
    }

    fn value(&self, key: u32, version: u32) -> Option<Bytes> {
        (version != ABSENT).then(|| self.values.make(Stored { key, version }))
    }

    fn keys(&self, row: u32) -> std::ops::Range<u32> {
        row * self.row_keys..(row + 1) * self.row_keys
    }

    fn partition(&self, row: u32) -> &Partition {
        &self.partitions[usize::try_from(row).expect("32 bits") % self.partitions.len()]
    }

    fn version(&self, row: u32) -> u32 {
        self.versions.borrow().get(&row).copied().unwrap_or(ABSENT)
    }

    fn next_version(&self) -> u32 {
        self.last_version.update(|version| version + 1);
        self.last_version.get()
    }
}

async fn scan(partition: &Partition) -> Result<BTreeMap<Bytes, Bytes>, ScanError> {
    let (mut scan, mut items) = (partition.scan(Range::all()), Vec::new());
    while let Some(item) = scan.next().await? {
        items.push((item.key, item.value));
    }
    Ok(BTreeMap::from_iter(items))
}

fn name(key: u32) -> Bytes {
    format!("{key:010}").into()
}

fn below(rng: &mut Rng, bound: u32) -> u32 {
    rng.below(bound.into()).try_into().expect("less than the bound")
}

/// The version of a row that is deleted, or was never written.
const ABSENT: u32 = 0;
const SMALL_ROWS_PER_SHARD: u32 = 32;
const LOADERS: u32 = 32;

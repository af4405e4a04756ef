//! A node's read cache: the entries, and the table against which they are checked. The rules are in
//! [`ring_core::read_cache`].

use std::hash::RandomState;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quick_cache::sync::DefaultLifecycle;
use quick_cache::{OptionsBuilder, Weighter};
use ring_core::call::{Action, KeyRead, Reply, WrittenKeys};
use ring_core::config::Limits;
use ring_core::ids::{ConnId, len_u64};
use ring_core::key_hash::KeyHash;
use ring_core::read_cache::{Entries, Entry, Miss, ReadCache, Table};

use super::tally::Tally;
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::sys::shared_table::TableReader;

pub(crate) struct Cache {
    reader: ReadCache<Map>,
    clock: Clock,
    table: Mutex<Option<Attachment>>,
    tally: Arc<Tally>,
    /// The number of hits after which the next read is sent to the member.
    pause_at: AtomicU64,
}

/// A table, for as long as this node's calls go to its member.
#[derive(Clone)]
pub(crate) struct Attachment(Arc<Attached>);

struct Attached {
    table: TableReader,
    /// The connection on which the table has arrived. `None` for the member's own.
    conn: Option<ConnId>,
    is_current: AtomicBool,
}

/// Keys that are read once do not push out those that are read again.
struct Map(quick_cache::sync::Cache<KeyHash, Arc<Entry<Attachment>>, Weight, RandomState>);

#[derive(Clone)]
struct Weight;

impl Cache {
    /// Returns `None` if the limits turn the cache off.
    pub(crate) fn new(limits: &Limits, clock: Clock, tally: Arc<Tally>) -> Option<Arc<Self>> {
        if limits.cache_bytes == 0 {
            return None;
        }
        let options = OptionsBuilder::new()
            .shards(SHARDS)
            .weight_capacity(len_u64(limits.cache_bytes))
            .estimated_items_capacity(limits.cache_bytes.div_ceil(TYPICAL_BYTES))
            .build()
            .expect("the capacity is set");
        let (hasher, lifecycle) = (RandomState::new(), DefaultLifecycle::default());
        let map = Map(quick_cache::sync::Cache::with_options(options, Weight, hasher, lifecycle));
        Some(Arc::new(Self {
            reader: ReadCache::new(map, limits),
            clock,
            table: Mutex::new(None),
            tally,
            pause_at: AtomicU64::new(HITS_IN_A_ROW),
        }))
    }

    pub(crate) fn attach(&self, table: TableReader, conn: Option<ConnId>) {
        self.detach_if(|_| true);
        let attached = Attached { table, conn, is_current: AtomicBool::new(true) };
        *self.table.lock() = Some(Attachment(Arc::new(attached)));
    }

    /// Forgets the table and all entries, if `is_over` is true of the table's connection.
    pub(crate) fn detach_if(&self, is_over: impl Fn(Option<ConnId>) -> bool) {
        let Some(old) = self.table.lock().take_if(|table| is_over(table.0.conn)) else { return };
        old.0.is_current.store(false, Ordering::SeqCst);
        self.reader.entries().0.clear();
    }

    /// Answers a read if it hits. After a run of hits, nothing does until a read is sent. A loop
    /// that polls a key therefore waits now and then, and lets its event loop run.
    pub(crate) fn lookup<K: AsRef<[u8]>>(
        &self,
        partition: &[u8],
        read: &KeyRead<'_, K>,
    ) -> Option<Reply> {
        if self.must_pause() {
            return None;
        }
        let reply = self.reader.lookup(partition, read, || self.clock.now())?;
        self.tally.count_hit();
        Some(reply)
    }

    fn must_pause(&self) -> bool {
        self.tally.hits() >= self.pause_at.load(Ordering::Relaxed)
    }

    /// See [`ReadCache::begin_read`].
    pub(crate) fn begin_read(
        &self,
        partition: &str,
        action: &mut Action,
    ) -> Option<Miss<Attachment>> {
        KeyRead::of(action)?;
        if self.must_pause() {
            self.pause_at.store(self.tally.hits() + HITS_IN_A_ROW, Ordering::Relaxed);
        }
        let table = self.table.lock().clone()?;
        self.reader.begin_read(table, (partition.as_bytes(), action), self.clock.now())
    }

    pub(crate) fn end_read(&self, miss: Miss<Attachment>, reply: Reply) -> Reply {
        self.reader.end_read(miss, reply, self.clock.now())
    }

    pub(crate) fn begin_write(&self, partition: &str, action: &Action) -> WrittenKeys {
        self.reader.begin_write(partition.as_bytes(), action)
    }

    pub(crate) fn end_write(&self, keys: &WrittenKeys) {
        self.reader.end_write(keys);
    }
}

impl Table for Attachment {
    fn is_alive(&self) -> bool {
        self.0.table.is_alive() && self.0.is_current.load(Ordering::SeqCst)
    }

    fn generation(&self) -> u64 {
        self.0.table.generation()
    }

    fn counter(&self, key: KeyHash) -> u64 {
        self.0.table.counter(key)
    }
}

impl Entries for Map {
    type Table = Attachment;

    fn get(&self, key: KeyHash) -> Option<Arc<Entry<Attachment>>> {
        self.0.get(&key)
    }

    fn insert(&self, key: KeyHash, entry: Arc<Entry<Attachment>>) {
        self.0.insert(key, entry);
    }
}

impl Weighter<KeyHash, Arc<Entry<Attachment>>> for Weight {
    fn weight(&self, _: &KeyHash, entry: &Arc<Entry<Attachment>>) -> u64 {
        len_u64(entry.bytes() + OVERHEAD_BYTES)
    }
}

/// The number of parts of the map that have a lock of their own.
const SHARDS: usize = 8;
/// The expected size of an entry. It determines how many evicted keys the map remembers.
const TYPICAL_BYTES: usize = 512;
/// The memory of an entry beside its names and its value: itself, its allocations and its slot.
const OVERHEAD_BYTES: usize = 256;
/// This many hits take about a millisecond in Node.js or Python.
const HITS_IN_A_ROW: u64 = 1024;

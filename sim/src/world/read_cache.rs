//! The read cache of a machine: the table of its process, and a reader that outlives the process,
//! as the other processes of a shared member do.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use ring_core::call::{KeyRead, Reply};
use ring_core::key_hash::KeyHash;
use ring_core::ordered::OrdMap;
use ring_core::read_cache::{Entries, Entry, ReadCache, Table};

use crate::coverage::CoveragePoint;
use crate::lock;
use crate::world::Sim;
use crate::world::call::{Ask, Ended};

/// The table of a machine's latest process, and the machine's reader.
#[derive(Default)]
pub(crate) struct MachineCache {
    table: Mutex<SimTable>,
    reader: OnceLock<ReadCache<SimEntries>>,
    open_calls: AtomicUsize,
}

/// The table of one process.
#[derive(Clone, Default)]
struct SimTable(Arc<Mutex<Numbers>>);

#[derive(Clone, Default, PartialEq)]
struct Numbers {
    is_alive: bool,
    generation: u64,
    counters: OrdMap<usize, u64>,
}

/// It has few places, so that keys also meet the entries of other keys.
#[derive(Default)]
struct SimEntries(Mutex<OrdMap<usize, Arc<Entry<SimTable>>>>);

impl MachineCache {
    pub(crate) fn on_process_started(&self) {
        let numbers = Numbers { is_alive: true, ..Numbers::default() };
        *lock(&self.table) = SimTable(Arc::new(Mutex::new(numbers)));
    }

    /// Only a kill ends a table. A node that halts or stops must withdraw its generation.
    pub(crate) fn on_process_killed(&self) {
        lock(&lock(&self.table).0).is_alive = false;
    }

    pub(crate) fn set_generation(&self, generation: u64) {
        lock(&lock(&self.table).0).generation = generation;
    }

    pub(crate) fn count_changes(&self, keys: &[KeyHash]) {
        let table = lock(&self.table);
        for key in keys {
            *lock(&table.0).counters.entry(key.counter()).or_default() += 1;
        }
    }
}

impl Sim {
    /// Makes a call through a machine's read cache. It is submitted before this returns. Without
    /// `may_hit`, a read neither uses the cache nor fills it.
    pub(crate) fn call_cached(
        self: &Arc<Self>,
        machine: usize,
        mut ask: Ask,
        may_hit: bool,
    ) -> impl Future<Output = Ended> + use<> {
        let (sim, asked) = (Arc::clone(self), ask.clone());
        let (reader, partition) = (self.reader_of(machine), asked.partition.as_bytes());
        let begun = self.oracle(|oracle| oracle.hits.tick());
        let call = match may_hit.then(|| self.hit(machine, &asked)).flatten() {
            Some(reply) => Err(reply),
            None => {
                let table = lock(&self.machines[machine].cache.table).clone();
                let (read, before) = ((partition, &mut ask.action), lock(&table.0).clone());
                let miss = may_hit
                    .then(|| reader.begin_read(table.clone(), read, self.clocks_of(machine)));
                let written = reader.begin_write(partition, &asked.action);
                self.machines[machine].cache.open_calls.fetch_add(1, Ordering::Relaxed);
                let pending = self.machines[machine].inbox.call_unrecorded(ask);
                Ok((pending, miss.flatten().zip(Some((table, before))), written))
            }
        };
        async move {
            let (pending, miss, written) = match call {
                Ok(call) => call,
                Err(hit) => return Ended::Answered(Ok(hit)),
            };
            let ended = pending.await;
            let (reader, now) = (sim.reader_of(machine), sim.clocks_of(machine));
            reader.end_write(&written);
            let cache = &sim.machines[machine].cache;
            let is_last_call = cache.open_calls.fetch_sub(1, Ordering::Relaxed) == 1;
            let Ended::Answered(Ok(mut reply)) = ended else { return ended };
            if let Some((miss, (table, before))) = miss {
                sim.oracle(|oracle| oracle.hits.on_fill(machine, &asked, &reply, now));
                let never_expires = matches!(&reply, Reply::Expiring { values, expiries, .. }
                    if values.len() == 1 && expiries.of(0).is_none());
                reply = reader.end_read(miss, reply, now);
                if never_expires && is_last_call && before.is_alive && before == *lock(&table.0) {
                    sim.check_kept(machine, &asked);
                }
            }
            sim.oracle(|oracle| oracle.hits.on_reply(begun, &asked, &reply));
            Ended::Answered(Ok(reply))
        }
    }

    /// A read must hit directly after it has missed, if nothing has changed and no write is open.
    fn check_kept(&self, machine: usize, ask: &Ask) {
        let (reader, now) = (self.reader_of(machine), self.clocks_of(machine));
        let read = KeyRead::of(&ask.action).expect("only a read can miss");
        if reader.lookup(ask.partition.as_bytes(), &read, || now).is_none() {
            let problem = format!("machine {machine}: {ask:?} misses again");
            self.oracle(|oracle| oracle.fail("CACHE", problem));
        }
    }

    fn hit(&self, machine: usize, ask: &Ask) -> Option<Reply> {
        let (read, now) = (KeyRead::of(&ask.action)?, self.clocks_of(machine));
        let reply = self.reader_of(machine).lookup(ask.partition.as_bytes(), &read, || now)?;
        let corrected = lock(&self.machines[machine].clock).corrected(self.now());
        self.check(|oracle| oracle.hits.check(machine, ask, &reply, corrected));
        let is_paused = self.machines[machine].inbox.is_paused();
        let generation = lock(&self.machines[machine].cache.table).generation();
        self.tracker(|tracker| {
            tracker.reach(CoveragePoint::CacheHit);
            if is_paused {
                tracker.reach(CoveragePoint::CacheHitInPause);
            }
            if generation > 1 {
                tracker.reach(CoveragePoint::CacheHitInLaterGeneration);
            }
        });
        Some(reply)
    }

    fn reader_of(&self, machine: usize) -> &ReadCache<SimEntries> {
        let machine = &self.machines[machine];
        let new = || ReadCache::new(SimEntries::default(), &machine.config.limits);
        machine.cache.reader.get_or_init(new)
    }

    fn clocks_of(&self, machine: usize) -> ring_core::time::Now {
        lock(&self.machines[machine].clock).now(self.now())
    }
}

impl Table for SimTable {
    fn is_alive(&self) -> bool {
        lock(&self.0).is_alive
    }

    fn generation(&self) -> u64 {
        lock(&self.0).generation
    }

    fn counter(&self, key: KeyHash) -> u64 {
        lock(&self.0).counters.get(&key.counter()).copied().unwrap_or(0)
    }
}

impl Entries for SimEntries {
    type Table = SimTable;

    fn get(&self, key: KeyHash) -> Option<Arc<Entry<SimTable>>> {
        lock(&self.0).get(&(key.counter() % PLACES)).cloned()
    }

    fn insert(&self, key: KeyHash, entry: Arc<Entry<SimTable>>) {
        lock(&self.0).insert(key.counter() % PLACES, entry);
    }
}

const PLACES: usize = 128;

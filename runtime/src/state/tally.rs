//! The measurements of a node's own calls and handlers.
//!
//! They are plain words, so that the client of a shared member can keep them in shared memory. The
//! member then [collects](super::ledger) them without any work of the client, also after its death.
//!
//! Invariants:
//! 1. Only the owner writes a tally's first half, and its counters never fall.
//! 2. The second half has a *watermark* for each counter: the value up to which it is collected.
//!    Any process may raise it, so each increment is collected at most once.
//! 3. No content of another process's tally makes this one panic.

use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ring_core::ids::{len_u64, len_usize};
use ring_core::ordered::OrdMap;

use super::calls::CallCounts;
use super::meters::{BUCKETS, Histogram, LABELLED_QUEUES_MAX};
use crate::sys::locks::Mutex;
use crate::sys::shared_table::Words;

pub(crate) struct Tally {
    words: Words<{ 2 * HALF }>,
    /// Also serializes the writes of run times.
    queues: Mutex<QueueIndex>,
}

/// What a tally, or a sum of tallies, holds about calls and requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallTotals {
    pub(crate) counts: CallCounts,
    /// A hit of the read cache counts as taking no time.
    pub(crate) reads: Histogram,
    pub(crate) writes: Histogram,
    pub(crate) requests_waiting: u64,
}

/// Records the run times of one queue's jobs.
pub(crate) struct RunTimes {
    tally: Arc<Tally>,
    at: usize,
}

/// Where the run times of each queue begin, for the first `known` queues.
#[derive(Default)]
struct QueueIndex {
    places: OrdMap<String, usize>,
    known: usize,
}

/// Only one thread at a time may call the methods that count calls, other than `count_hit`. They
/// then need no atomic addition.
impl Tally {
    /// Creates a tally that other processes can map.
    pub(crate) fn shared() -> io::Result<Self> {
        let words = Words::shared("libring-metrics")?;
        words[LAYOUT_NUMBER].store(LAYOUT, Ordering::Release);
        Ok(Self { words, queues: Mutex::default() })
    }

    /// Maps the tally of another process. It fails if the layout is not that of this release.
    pub(crate) fn map(file: OwnedFd) -> io::Result<Self> {
        let words = Words::map(file)?;
        if words[LAYOUT_NUMBER].load(Ordering::Acquire) != LAYOUT {
            return Err(io::Error::other("the metrics have another layout"));
        }
        Ok(Self { words, queues: Mutex::default() })
    }

    /// The file for [`Tally::map`], if the tally is shared.
    pub(crate) fn file(&self) -> Option<Arc<OwnedFd>> {
        self.words.file()
    }

    /// Frees the descriptor of a tally that is not passed on.
    pub(crate) fn without_file(mut self) -> Self {
        self.words.close_file();
        self
    }

    pub(crate) fn count_hit(&self) {
        self.words[HITS].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_answered(&self) {
        self.add(ANSWERED, 1);
    }

    pub(crate) fn count_failed(&self, calls: u64) {
        self.add(FAILED, calls);
    }

    pub(crate) fn record_call(&self, is_write: bool, duration: Duration) {
        self.record(if is_write { WRITES } else { READS }, duration);
    }

    pub(crate) fn set_open_calls(&self, calls: usize, bytes: usize) {
        self.words[OPEN].store(len_u64(calls), Ordering::Relaxed);
        self.words[OPEN_BYTES].store(len_u64(bytes), Ordering::Relaxed);
    }

    pub(crate) fn set_requests_waiting(&self, requests: usize) {
        self.words[REQUESTS_WAITING].store(len_u64(requests), Ordering::Relaxed);
    }

    /// The recorder for a queue, unless too many queues have one.
    pub(crate) fn run_times(self: &Arc<Self>, queue: &str) -> Option<RunTimes> {
        Some(RunTimes { at: self.place_of(queue)?, tally: Arc::clone(self) })
    }

    pub(crate) fn hits(&self) -> u64 {
        self.load(HITS)
    }

    pub(crate) fn calls(&self) -> CallTotals {
        let (cache_hits, mut reads) = (self.hits(), self.histogram(READS));
        reads.counts[0] = reads.counts[0].saturating_add(cache_hits);
        let counts = CallCounts {
            answered: self.load(ANSWERED).saturating_add(cache_hits),
            cache_hits,
            failed: self.load(FAILED),
            ..CallCounts::default()
        };
        let mut totals =
            CallTotals { counts, reads, writes: self.histogram(WRITES), requests_waiting: 0 };
        self.add_gauges_to(&mut totals);
        totals
    }

    pub(crate) fn add_gauges_to(&self, totals: &mut CallTotals) {
        for (total, at) in [
            (&mut totals.counts.open, OPEN),
            (&mut totals.counts.open_bytes, OPEN_BYTES),
            (&mut totals.requests_waiting, REQUESTS_WAITING),
        ] {
            *total = total.saturating_add(self.load(at));
        }
    }

    /// The run times of jobs, in the order of their queues' names.
    pub(crate) fn job_runs(&self) -> Vec<(String, Histogram)> {
        let mut index = self.queues.lock();
        self.update(&mut index);
        index.places.iter().map(|(queue, at)| (queue.clone(), self.histogram(*at))).collect()
    }

    /// Adds what `other` has counted since it was last collected.
    pub(crate) fn collect(&self, other: &Self) {
        let transfer = |from: Range<usize>, to: usize| {
            for (from, to) in from.zip(to..) {
                self.words[to].fetch_add(other.take_new(from), Ordering::Relaxed);
            }
        };
        transfer(COUNTERS, COUNTERS.start);
        for queue in 0..other.queue_count() {
            if let Some(to) = self.place_of(&other.queue_name(queue)) {
                let from = run_times_of(queue);
                transfer(from..from + HISTOGRAM_WORDS, to);
            }
        }
    }

    /// Marks all counts as collected.
    pub(crate) fn discard_uncollected(&self) {
        let queues = (0..self.queue_count()).map(run_times_of);
        for at in COUNTERS.chain(queues.flat_map(|at| at..at + HISTOGRAM_WORDS)) {
            self.take_new(at);
        }
    }

    /// For a sum of tallies: a number for the process that adds to it.
    pub(crate) fn keeper(&self) -> u64 {
        self.load(KEEPER)
    }

    pub(crate) fn set_keeper(&self, keeper: u64) {
        self.words[KEEPER].store(keeper, Ordering::Relaxed);
    }

    fn load(&self, at: usize) -> u64 {
        self.words[at].load(Ordering::Relaxed)
    }

    fn add(&self, at: usize, amount: u64) {
        self.words[at].store(self.load(at).saturating_add(amount), Ordering::Relaxed);
    }

    fn take_new(&self, at: usize) -> u64 {
        let value = self.load(at);
        value.saturating_sub(self.words[HALF + at].fetch_max(value, Ordering::Relaxed))
    }

    fn record(&self, at: usize, duration: Duration) {
        self.add(at + Histogram::bucket_of(duration), 1);
        self.add(at + BUCKETS, u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX));
    }

    fn histogram(&self, at: usize) -> Histogram {
        let counts = std::array::from_fn(|bucket| self.load(at + bucket));
        Histogram { counts, sum: Duration::from_nanos(self.load(at + BUCKETS)) }
    }

    /// Where the run times of a queue begin. It adds the queue if that is new, and there is room.
    fn place_of(&self, queue: &str) -> Option<usize> {
        let mut index = self.queues.lock();
        self.update(&mut index);
        if let Some(at) = index.places.get(queue) {
            return Some(*at);
        }
        let number = Some(index.known).filter(|number| *number < LABELLED_QUEUES_MAX)?;
        let mut name = [0; NAME_WORDS * 8];
        name[0] = u8::try_from(queue.len()).ok()?;
        name[1..=queue.len()].copy_from_slice(queue.as_bytes());
        for (word, bytes) in self.words[name_of(number)..].iter().zip(name.as_chunks().0) {
            word.store(u64::from_le_bytes(*bytes), Ordering::Relaxed);
        }
        self.words[QUEUE_COUNT].store(len_u64(number + 1), Ordering::Release);
        Some(run_times_of(number))
    }

    /// Indexes the queues that were added, also by other processes.
    fn update(&self, index: &mut QueueIndex) {
        while index.known < self.queue_count() {
            index.places.insert(self.queue_name(index.known), run_times_of(index.known));
            index.known += 1;
        }
    }

    fn queue_count(&self) -> usize {
        let count = self.words[QUEUE_COUNT].load(Ordering::Acquire);
        len_usize(count.min(len_u64(LABELLED_QUEUES_MAX)))
    }

    fn queue_name(&self, queue: usize) -> String {
        let words: [_; NAME_WORDS] =
            std::array::from_fn(|word| self.load(name_of(queue) + word).to_le_bytes());
        let bytes = words.as_flattened();
        String::from_utf8_lossy(&bytes[1..=usize::from(bytes[0])]).into_owned()
    }
}

/// A tally for this process alone.
impl Default for Tally {
    fn default() -> Self {
        Self { words: Words::private(), queues: Mutex::default() }
    }
}

impl RunTimes {
    pub(crate) fn record(&self, duration: Duration) {
        let _only_writer = self.tally.queues.lock();
        self.tally.record(self.at, duration);
    }
}

fn name_of(queue: usize) -> usize {
    QUEUES + queue * QUEUE_WORDS
}

fn run_times_of(queue: usize) -> usize {
    name_of(queue) + NAME_WORDS
}

/// The number of this layout, including the bounds of the buckets. Processes of two releases may
/// share a directory, and each ignores a tally with another number.
const LAYOUT: u64 = 1;

// The positions of the words.
const LAYOUT_NUMBER: usize = 0;
const KEEPER: usize = 1;
const QUEUE_COUNT: usize = 2;
/// Shares its cache line with no word that a call writes.
const HITS: usize = 7;
const ANSWERED: usize = 8;
const FAILED: usize = 9;
const READS: usize = 10;
const WRITES: usize = READS + HISTOGRAM_WORDS;
const COUNTERS: Range<usize> = HITS..OPEN;
const OPEN: usize = WRITES + HISTOGRAM_WORDS;
const OPEN_BYTES: usize = OPEN + 1;
const REQUESTS_WAITING: usize = OPEN + 2;
const QUEUES: usize = OPEN + 3;
const HALF: usize = QUEUES + LABELLED_QUEUES_MAX * QUEUE_WORDS;

/// The buckets, and the sum in nanoseconds.
const HISTOGRAM_WORDS: usize = BUCKETS + 1;
/// A byte for the length, and up to 255 for the name.
const NAME_WORDS: usize = 32;
const QUEUE_WORDS: usize = NAME_WORDS + HISTOGRAM_WORDS;

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: Duration = Duration::from_millis(3);

    fn runs(tally: &Tally) -> Vec<(String, u64)> {
        tally.job_runs().into_iter().map(|(queue, times)| (queue, times.count())).collect()
    }

    #[test]
    fn each_count_is_collected_once_and_stays_with_its_owner() {
        let own = Arc::new(Tally::default());
        let (first, second) = (Tally::default(), Tally::default());
        let count = |queue| {
            own.count_hit();
            own.count_answered();
            own.count_failed(2);
            own.record_call(true, TIME);
            own.run_times(queue).unwrap().record(TIME);
        };
        count("a");
        first.collect(&own);
        first.collect(&own);
        assert_eq!((first.calls(), first.job_runs()), (own.calls(), own.job_runs()));

        count("a");
        own.discard_uncollected();
        count("b");
        second.collect(&own);
        assert_eq!(second.calls(), first.calls());
        assert_eq!(runs(&second), [("a".into(), 0), ("b".into(), 1)]);
        assert_eq!((own.calls().counts.answered, own.calls().writes.sum()), (6, TIME * 3));
    }

    #[test]
    fn the_queues_are_bounded_and_keep_their_whole_names() {
        let tally = Arc::new(Tally::default());
        assert!(tally.run_times(&"x".repeat(256)).is_none());
        let name = |number: usize| format!("é{number:0253}");
        for number in 0..LABELLED_QUEUES_MAX {
            tally.run_times(&name(number)).unwrap().record(TIME);
        }
        assert!(tally.run_times("another").is_none() && tally.run_times(&name(0)).is_some());
        assert_eq!(runs(&tally), Vec::from_iter((0..LABELLED_QUEUES_MAX).map(|it| (name(it), 1))));
    }

    #[test]
    fn a_tally_with_any_content_can_be_collected() {
        let (sum, garbage) = (Tally::default(), Tally::default());
        garbage.words[..HALF].iter().for_each(|word| word.store(u64::MAX, Ordering::Relaxed));
        sum.collect(&garbage);
        assert_eq!((sum.calls().counts.answered, sum.job_runs()), (u64::MAX, Vec::new()));
    }
}

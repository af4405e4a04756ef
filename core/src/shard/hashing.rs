//! Hashes the rows of a replica at one index, so that replicas can be compared.
//!
//! The hashes cover the suffix and the value of every row, with two exceptions:
//!
//! - Each replica deletes the obsolete rows of topics at its own pace, so those are skipped.
//! - The digest is omitted, because it would preserve the past differences of an older release.

use alloc::boxed::Box;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

use super::key;
use super::state::{Meta, State};
use crate::store::{StoreError, View};

/// Changes whenever equal rows would get other hashes.
pub(crate) const HASH_VERSION: u8 = 1;

/// One hash for each kind of row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RowHashes(Box<[u64; KINDS.len()]>);

/// How far a replica has hashed its rows. Part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum HashProgress {
    /// This many steps are done, and another must follow.
    Steps(u64),
    /// All rows are hashed.
    Done(RowHashes),
    /// The replica does not have the rows of that index, or cannot read them.
    Unavailable,
}

/// Hashes a snapshot in steps.
pub(super) struct Hashing<V> {
    snapshot: V,
    /// The topics as of the snapshot, which determine the obsolete rows.
    state: State,
    /// The first key that was not examined, and the key before which all further rows are live.
    from: Vec<u8>,
    live_until: Vec<u8>,
    hashes: RowHashes,
    steps: u64,
}

impl<V: View> Hashing<V> {
    /// The snapshot must have been taken after `state` was written to the store.
    pub(super) fn new(state: &State, snapshot: V) -> Self {
        let (state, from) = (state.with_only_topics(), state.prefix.to_vec());
        let hashes = RowHashes::default();
        Self { snapshot, state, from, live_until: Vec::new(), hashes, steps: 0 }
    }

    /// Hashes about `rows_max` rows, or fewer large ones.
    pub(super) fn step(&mut self, rows_max: usize) -> Result<HashProgress, StoreError> {
        let Self { snapshot, state, from, live_until, hashes, steps } = self;
        let (end, mut cost) = (key::after(&state.prefix), 0);
        while cost < rows_max {
            let (mut next, mut may_be_obsolete) = (None, false);
            let paused = snapshot.scan_step(from, &end, false, rows_max, &mut |full, value| {
                let suffix = &full[key::PREFIX..];
                may_be_obsolete = is_collected(suffix) && *full >= live_until[..];
                if may_be_obsolete || cost >= rows_max {
                    next = Some(full.to_vec());
                    return false;
                }
                hashes.add(suffix, value);
                cost += 1 + (suffix.len() + value.len()) / ROW_BYTES;
                true
            })?;
            match (next, paused) {
                (Some(found), _) if may_be_obsolete => {
                    let first_live;
                    (first_live, *live_until) = state.find_leftovers(snapshot, &found)?;
                    *from = found.max(first_live);
                    cost += SEARCH_ROWS;
                }
                (Some(next), _) => *from = next,
                (None, Some(last)) => (*from, cost) = (key::next(last), rows_max),
                (None, None) => return Ok(HashProgress::Done(hashes.clone())),
            }
        }
        *steps += 1;
        Ok(HashProgress::Steps(*steps))
    }
}

impl RowHashes {
    /// The names of the kinds whose hashes differ. A name may repeat.
    pub(crate) fn differences(&self, other: &Self) -> impl Iterator<Item = &'static str> {
        (0..KINDS.len()).filter(|&kind| self.0[kind] != other.0[kind]).map(|kind| KINDS[kind])
    }

    fn add(&mut self, suffix: &[u8], value: &[u8]) {
        let kind = suffix.first().map_or(0, |kind| usize::from(*kind)).min(KINDS.len() - 1);
        let seed = XxHash64::oneshot(self.0[kind], suffix);
        self.0[kind] = match (suffix == [key::META]).then(|| Meta::decode(value)) {
            Some(Ok(meta)) => XxHash64::oneshot(seed, &Meta { digest: 0, ..meta }.encode()),
            Some(Err(_)) | None => XxHash64::oneshot(seed, value),
        };
    }
}

fn is_collected(suffix: &[u8]) -> bool {
    let is_kind = |kind| key::COLLECTED.iter().any(|(first, last)| (first..=last).contains(&kind));
    suffix.first().is_some_and(is_kind)
}

/// What the rows hold, by the first byte of their suffix.
const KINDS: [&str; 18] = [
    "metadata",
    "sessions",
    "keys",
    "transactions",
    "semaphores",
    "leases",
    "topics",
    "records",
    "backups",
    "expiry",
    "expiry",
    "scheduled records",
    "deduplication keys",
    "expiry",
    "last changes",
    "topics",
    "jobs",
    "jobs",
];
/// A step counts this many bytes as one more row, and a search as this many rows.
const ROW_BYTES: usize = 256;
const SEARCH_ROWS: usize = 16;

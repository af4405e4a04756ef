//! Limits the *background work* of an entry to its [`Allowance`].
//!
//! An entry of a few bytes can make a shard write megabytes: it copies the payloads of jobs,
//! appends scheduled records, and rewrites the rows of jobs whose delay has ended. A leader that is
//! short of disk space therefore states how much such work an entry may do (`node/space/`).
//! The rest waits, and the shard reports that it needs room. Work that only deletes has no limit.

use serde::{Deserialize, Serialize};

use crate::ids::len_u64;

/// The background work that one entry may do. An entry without an allowance has no such limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Allowance {
    /// The bytes that queues may write. Scheduled records may write as much again.
    pub bytes: u64,
    /// Whether the entry answers a request for room, and so resumes postponed copies at once.
    pub is_requested: bool,
}

impl Allowance {
    /// The bytes that a row is assumed to take in addition to its payload.
    pub const ROW_BYTES: usize = 256;

    /// An allowance of this size.
    #[must_use]
    pub fn new(bytes: u64, is_requested: bool) -> Self {
        Self { bytes, is_requested }
    }
}

/// What applying entries has meant for the disk. Replicas need not agree on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct SpaceNews {
    /// The bytes by which the entries' writes exceed the entries.
    pub(crate) excess_bytes: u64,
    /// The bytes that background work has written.
    pub(crate) background_bytes: u64,
    /// Whether a prepared participant changes an expiry, after the entries.
    pub(crate) has_prepared_rewrites: bool,
    /// The size of the prepared transactions after the entries.
    pub(crate) prepared_bytes: u64,
    /// Whether work was left for lack of an allowance.
    pub needs_room: bool,
}

/// The unused part of the current entry's allowance, for one kind of work.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room(u64);

impl Room {
    pub(super) fn of(allowance: Option<Allowance>) -> Self {
        Self(allowance.map_or(u64::MAX, |allowance| allowance.bytes))
    }

    /// The number of rows without a payload that fit.
    pub(super) fn rows(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX) / Allowance::ROW_BYTES
    }

    /// Uses the room for a row with a payload of this size. Returns false if it does not fit.
    pub(super) fn take_row(&mut self, payload_bytes: usize, news: &mut SpaceNews) -> bool {
        let bytes = payload_bytes + Allowance::ROW_BYTES;
        let fits = len_u64(bytes) <= self.0;
        match fits {
            true => self.spend(bytes, news),
            false => news.needs_room = true,
        }
        fits
    }

    pub(super) fn spend(&mut self, bytes: usize, news: &mut SpaceNews) {
        self.0 = self.0.saturating_sub(len_u64(bytes));
        news.background_bytes += len_u64(bytes);
    }
}

/// How long work that lacks room causes no further entry, in milliseconds.
pub(super) const DEFERRAL_MS: u64 = 1000;

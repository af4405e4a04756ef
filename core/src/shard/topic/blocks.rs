//! How logs stand in the store. The logs of one commit share a key, in blocks of up to 32 KiB.
//!
//! A block stands under the `seq` of its last log, so a scan from any `seq` begins with the block
//! that holds it. `seq`, `ms`, shard time and the sum of bytes all rise along a topic,
//! so one binary
//! search finds a log by any of them.

use alloc::format;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::LOGS_MAX;
use super::id::{LogId, Position};
use super::query::Log;
use crate::bounded;
use crate::ids::len_u64;
use crate::shard::command::show_name;
use crate::shard::key;
use crate::shard::pending::Pending;
use crate::shard::records::encode;
use crate::shard::state::COUNTER_MAX;
use crate::store::{StoreError, View};

/// Where a log stands, by every measure.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) id: LogId,
    /// The shard time of its commit.
    pub(super) stamp: u64,
    /// Bytes of all bodies before it, kept or not.
    pub(super) before: u64,
}

/// What a block begins with. The bodies follow it.
#[derive(Serialize, Deserialize)]
struct Header {
    first: Mark,
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    lengths: Vec<usize>,
}

/// The blocks of one topic.
pub(super) struct Blocks<'a, V> {
    pub(super) prefix: &'a [u8; key::PREFIX],
    pub(super) topic: &'a [u8],
    pub(super) view: &'a V,
    pub(super) pending: &'a mut Pending,
}

impl<V: View> Blocks<'_, V> {
    /// Writes logs, the first of them at `first`.
    pub(super) fn write(&mut self, mut first: Mark, mut bodies: &[&[u8]]) {
        while !bodies.is_empty() {
            let mut size = 0;
            let fitting = bodies.iter().take_while(|body| {
                size += body.len() + 1;
                size <= BLOCK_BYTES
            });
            let (block, rest) = bodies.split_at(fitting.count().max(1));
            let header = Header { first, lengths: block.iter().map(|body| body.len()).collect() };
            first.id.seq += len_u64(block.len());
            first.before += len_u64(header.lengths.iter().sum());
            let room = Vec::with_capacity(40 + 3 * block.len());
            let header = postcard::to_extend(&header, room).expect("memory does not fail");
            let key = self.key(first.id.seq - 1);
            self.pending.put(&[&key], Some(&[&[&header[..]], block].concat()));
            bodies = rest;
        }
    }

    /// The first log of `within` that `is_late` holds for. It must hold for all later ones, too.
    pub(super) fn search(
        &mut self,
        mut within: Range<u64>,
        is_late: impl Fn(&Mark) -> bool,
    ) -> Result<Option<Mark>, StoreError> {
        let mut found = None;
        let mut middle = within.start; // A retention often finds that the oldest log stays.
        while !within.is_empty() {
            for (mark, _) in self.header_at(middle)?.logs() {
                if !within.contains(&mark.id.seq) {
                    continue;
                }
                if is_late(&mark) {
                    (within.end, found) = (mark.id.seq, Some(mark));
                } else {
                    within.start = mark.id.seq + 1;
                }
            }
            middle = within.start.midpoint(within.end);
        }
        Ok(found)
    }

    /// The `seq` of the first log of `kept` at or after a place, or `behind` it; else `kept.end`.
    pub(super) fn seek(
        &mut self,
        kept: Range<u64>,
        position: Position,
        behind: bool,
    ) -> Result<u64, StoreError> {
        let id = match position {
            Position::Seq(seq) => {
                return Ok(seq.saturating_add(u64::from(behind)).clamp(kept.start, kept.end));
            }
            Position::Ms(ms) => LogId { ms, seq: if behind { u64::MAX } else { 0 } },
            Position::Id(id) => id,
        };
        let found = self.search(kept.clone(), |mark| mark.id > id || (mark.id == id && !behind))?;
        Ok(found.map_or(kept.end, |mark| mark.id.seq))
    }

    /// Logs from one end of `wanted`: the first, and as many more as fit `bytes_max`. None of them
    /// may be pending.
    pub(super) fn read(
        &mut self,
        mut wanted: Range<u64>,
        reverse: bool,
        bytes_max: usize,
    ) -> Result<Vec<Log>, StoreError> {
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let end = if reverse { self.header_at(wanted.end - 1)?.seqs().end } else { u64::MAX };
        let (mut logs, mut bytes) = (Vec::new(), 0);
        self.view.scan(&self.key(wanted.start), &self.key(end), reverse, &mut |_, stored| {
            let Some((header, bodies)) = Header::decode(stored) else { return false };
            let bodies = Bytes::copy_from_slice(bodies);
            let mut block: Vec<_> =
                header.logs().filter(|(mark, _)| wanted.contains(&mark.id.seq)).collect();
            if reverse {
                block.reverse();
            }
            for (mark, place) in block {
                bytes += place.len();
                let due = if reverse { wanted.next_back() } else { wanted.next() };
                if due != Some(mark.id.seq) || (bytes > bytes_max && !logs.is_empty()) {
                    return false;
                }
                logs.push(Log { id: mark.id, body: bodies.slice(place) });
            }
            !wanted.is_empty() && bytes < bytes_max
        })?;
        if logs.is_empty() { Err(self.damaged(wanted.start)) } else { Ok(logs) }
    }

    /// The header of the block that holds a log.
    fn header_at(&mut self, seq: u64) -> Result<Header, StoreError> {
        let (from, to) = (self.key(seq), self.key(u64::MAX));
        let decode = |stored: &[u8]| Header::decode(stored).map(|(header, _)| header);
        let mut found = None;
        self.view.scan(&from, &to, false, &mut |_, stored| {
            found = decode(stored);
            false
        })?;
        // Pending blocks come after all that are in the store.
        let found = found.or_else(|| decode(self.pending.first_written(&from, &to)?));
        found.filter(|header| header.seqs().contains(&seq)).ok_or_else(|| self.damaged(seq))
    }

    fn key(&self, seq: u64) -> Vec<u8> {
        key::block(self.prefix, self.topic, seq)
    }

    fn damaged(&self, seq: u64) -> StoreError {
        StoreError(format!("log {seq} of topic {} is missing or damaged", show_name(self.topic)))
    }
}

impl Header {
    /// Splits a block into header and bodies. None when it is damaged.
    fn decode(stored: &[u8]) -> Option<(Self, &[u8])> {
        let (header, bodies) = postcard::take_from_bytes::<Self>(stored).ok()?;
        let bytes = header.lengths.iter().try_fold(0, |sum: usize, &len| sum.checked_add(len))?;
        let is_sound = bytes == bodies.len()
            && !header.lengths.is_empty()
            && header.first.id.seq.max(header.first.before) < COUNTER_MAX;
        is_sound.then_some((header, bodies))
    }

    fn seqs(&self) -> Range<u64> {
        self.first.id.seq..self.first.id.seq + len_u64(self.lengths.len())
    }

    /// Each log, with the place of its body.
    fn logs(&self) -> impl Iterator<Item = (Mark, Range<usize>)> {
        let (first, mut end) = (self.first, 0);
        (0..).zip(&self.lengths).map(move |(place, len)| {
            let mark =
                Mark { id: first.id.plus(place), before: first.before + len_u64(end), ..first };
            end += len;
            (mark, end - len..end)
        })
    }
}

/// Whether a pair of a snapshot can be a block.
pub(in crate::shard) fn is_block(suffix: &[u8], value: &[u8]) -> bool {
    let last = suffix.get(1..).and_then(key::split_name).map(|(_, last)| last);
    Header::decode(value)
        .is_some_and(|(header, _)| last == Some(&(header.seqs().end - 1).to_be_bytes()))
}

/// A block whose shard time has passed through `moved`. None when it is damaged.
pub(in crate::shard) fn moved_block(stored: &[u8], moved: impl Fn(u64) -> u64) -> Option<Vec<u8>> {
    let (mut header, bodies) = Header::decode(stored)?;
    header.first.stamp = moved(header.first.stamp);
    Some([&encode(&header)[..], bodies].concat())
}

/// A read of one small log copies this much at most.
const BLOCK_BYTES: usize = 32 << 10;

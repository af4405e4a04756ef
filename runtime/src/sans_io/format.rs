//! The files of a sans-IO member. This is a released format, with a fixture in `tests/formats`.
//!
//! The top byte of a file's number is its [`Kind`], and the rest is its index. WAL segments have
//! the format of [`ring_core::wal`]. Every other file consists of chunks and a trailer. `field:n`
//! is a little-endian field of n bytes.
//!
//! | part | fields |
//! |---|---|
//! | chunk | `checksum:4 length:4`, and that many bytes of entries |
//! | entry | `key length:4 value length:4 key value`; the length 2^32 - 1 marks a deletion |
//! | trailer | `checksum:4 "RGST" version:8 birth:8 number:8 offset:8` |
//!
//! A checksum is the CRC-32 of the rest of its part. That of a chunk first covers `birth:8 number:8
//! offset:8`, so a chunk is valid in only one place. `birth` is the random id of the member's WAL.
//!
//! A file is *complete* if it ends with a trailer. The trailer is written after the chunks are
//! durable, so a bad chunk in a complete file is damage, and never a torn write.
//!
//! A file of the kind [`Kind::Newest`] may hold the [`EndMark`](ring_core::wal::EndMark), which
//! releases before 0.9.0 ignore. Release 0.5.0 refuses unknown kinds, so its number lies in the
//! upper half of the quarantines: it takes the file for a torn one, and deletes it. Files of the
//! kinds [`Kind::Marker`] and [`Kind::Doubt`] have no content. Releases before 0.8.0 refuse the
//! first kind, and those before 0.9.0 the second.

use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use ring_core::ids::{GroupId, LogIndex, ReplicaId, len_u64, len_usize};
use ring_core::raft::Loss;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId {
    pub(super) kind: Kind,
    /// Counts from 1 within each kind.
    pub(super) index: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Segment,
    /// The keys that were changed or deleted since the previous delta.
    Delta,
    /// All keys, as of the delta with the same index.
    Image,
    /// Shards that must stay quarantined after a restart.
    Quarantine,
    /// Records that the segment with the same index is durable.
    Newest,
    /// Its index is a format that the member has applied.
    Marker,
    /// Exists while the WAL may have lost its end. Its index is 1.
    Doubt,
}

/// The place of a chunk or a trailer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) birth: u64,
    pub(super) number: u64,
    pub(super) offset: u64,
}

/// A chunk under construction.
pub(super) struct Chunk(Vec<u8>);

/// A key, with its value unless it was deleted.
pub(super) type Entry = (Bytes, Option<Bytes>);

impl FileId {
    pub(super) fn of(number: u64) -> Option<Self> {
        if number >> NEWEST_BITS == NEWEST_BASE >> NEWEST_BITS {
            return Some(Kind::Newest.file(number - NEWEST_BASE));
        }
        let kinds =
            [Kind::Segment, Kind::Delta, Kind::Image, Kind::Quarantine, Kind::Marker, Kind::Doubt];
        let index = number & ((1 << INDEX_BITS) - 1);
        let file = kinds.into_iter().map(|kind| kind.file(index)).find(|it| it.number() == number);
        // Half of the range stays free, so that later indexes cannot reach the top byte.
        file.filter(|_| (1..1 << (INDEX_BITS - 1)).contains(&index))
    }

    pub(super) fn number(self) -> u64 {
        let kind: u64 = match self.kind {
            Kind::Segment => 0,
            Kind::Delta => 1,
            Kind::Image => 2,
            Kind::Quarantine => 3,
            Kind::Marker => 4,
            Kind::Doubt => 5,
            Kind::Newest => return NEWEST_BASE | self.index,
        };
        kind << INDEX_BITS | self.index
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "file {:016x}", self.number())
    }
}

impl Kind {
    pub(super) fn has_trailer(self) -> bool {
        !matches!(self, Self::Segment | Self::Newest | Self::Marker | Self::Doubt)
    }

    pub(super) fn file(self, index: u64) -> FileId {
        FileId { kind: self, index }
    }
}

impl Place {
    pub(super) fn trailer(self, version: u64) -> Vec<u8> {
        let fields = [&MAGIC[..], &version.to_le_bytes(), &self.bytes()].concat();
        [&crc32fast::hash(&fields).to_le_bytes()[..], &fields].concat()
    }

    /// The version and the place that a file's trailer states; `None` if the file is incomplete.
    pub(super) fn of_trailer(file: &[u8]) -> Option<(u64, Self)> {
        let mut trailer = &file.last_chunk::<TRAILER_BYTES>()?[..];
        if trailer.get_u32_le() != crc32fast::hash(trailer) {
            return None;
        }
        let mut fields = trailer.strip_prefix(MAGIC)?;
        let version = fields.get_u64_le();
        let birth = fields.get_u64_le();
        let number = fields.get_u64_le();
        let offset = fields.get_u64_le();
        // An incomplete file ends with a value, which may itself be such a file.
        let is_in_place = offset == len_u64(file.len() - TRAILER_BYTES);
        is_in_place.then_some((version, Self { birth, number, offset }))
    }

    /// Decodes the chunk at this place, and advances past it. Returns `None` if it is invalid.
    pub(super) fn read_chunk(&mut self, chunks: &[u8]) -> Option<Vec<Entry>> {
        let chunk = chunks.get(len_usize(self.offset)..)?;
        let mut header = chunk.get(..HEADER_BYTES)?;
        let checksum = header.get_u32_le();
        let len = HEADER_BYTES.checked_add(len_usize(header.get_u32_le().into()))?;
        if self.checksum(chunk.get(..len)?) != checksum {
            return None;
        }
        let mut rest = Bytes::copy_from_slice(&chunk[HEADER_BYTES..len]);
        let mut entries = Vec::new();
        while !rest.is_empty() {
            let key_len = rest.try_get_u32_le().ok().filter(|len| *len > 0)?;
            let value_len = rest.try_get_u32_le().ok()?;
            let key = take(&mut rest, key_len)?;
            let value = if value_len == DELETED { None } else { Some(take(&mut rest, value_len)?) };
            entries.push((key, value));
        }
        self.offset += len_u64(len);
        Some(entries)
    }

    fn checksum(self, chunk: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.bytes());
        hasher.update(&chunk[size_of::<u32>()..]);
        hasher.finalize()
    }

    fn bytes(self) -> Vec<u8> {
        [self.birth, self.number, self.offset].map(u64::to_le_bytes).concat()
    }
}

impl Chunk {
    pub(super) fn new() -> Self {
        Self(vec![0; HEADER_BYTES])
    }

    pub(super) fn is_full(&self) -> bool {
        len_u64(self.0.len()) >= CHUNK_BYTES
    }

    pub(super) fn push(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.0.put_u32_le(short_len(key));
        self.0.put_u32_le(value.map_or(DELETED, short_len));
        self.0.put_slice(key);
        self.0.put_slice(value.unwrap_or_default());
    }

    /// Adds a quarantined shard as the key `group:4 replica:8 first:8 last:8`.
    pub(super) fn push_quarantine(&mut self, group: GroupId, loss: Loss) {
        if let Loss::Forgotten { replica, first, last } = loss {
            let numbers = [replica.0, first.0, last.0].map(u64::to_le_bytes).concat();
            self.push(&[&group.0.to_le_bytes()[..], &numbers].concat(), None);
        }
    }

    pub(super) fn finish(mut self, place: Place) -> Vec<u8> {
        let len = short_len(&self.0[HEADER_BYTES..]);
        (&mut self.0[size_of::<u32>()..]).put_u32_le(len);
        let checksum = place.checksum(&self.0);
        self.0.as_mut_slice().put_u32_le(checksum);
        self.0
    }
}

pub(super) fn read_quarantine(mut key: Bytes) -> Option<(GroupId, Loss)> {
    let group = GroupId(key.try_get_u32_le().ok()?);
    let replica = ReplicaId(key.try_get_u64_le().ok()?);
    let first = LogIndex(key.try_get_u64_le().ok()?);
    let last = LogIndex(key.try_get_u64_le().ok()?);
    Some((group, Loss::Forgotten { replica, first, last }))
}

fn take(rest: &mut Bytes, len: u32) -> Option<Bytes> {
    let len = len_usize(len.into());
    (len <= rest.len()).then(|| rest.split_to(len))
}

fn short_len(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("core limits keys and values to megabytes")
}

pub(super) const VERSION: u64 = 1;
/// The version of files that may hold states of the cluster's format 9. Their layout is the same,
/// but 0.5.0 would take such a state for damage, and advise replacing the member.
pub(super) const VERSION_FINALIZED: u64 = 9;
pub(super) const TRAILER_BYTES: usize = 40;
/// A chunk ends with the entry that reaches this size.
pub(super) const CHUNK_BYTES: u64 = 1 << 20;
const HEADER_BYTES: usize = 8;
const INDEX_BITS: u32 = 56;
const NEWEST_BITS: u32 = INDEX_BITS - 2;
const NEWEST_BASE: u64 = 3 << INDEX_BITS | 1 << NEWEST_BITS;
const MAGIC: &[u8; 4] = b"RGST";
const DELETED: u32 = u32::MAX;

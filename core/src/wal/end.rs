//! Detects that a WAL has lost its end.
//!
//! Only later batches prove a batch durable, so the WAL alone cannot tell the loss of its last
//! batches from a write that a crash has interrupted. There are two further signs:
//!
//! 1. The WAL ends before its [`EndMark`], which a world keeps in another file.
//! 2. Its end is *garbled*: bytes follow the last valid batch, and no missing sector explains them.
//!
//! A member with either sign is in *doubt*: see `node/doubt`. The next segment hides the signs, so
//! the world must durably record the doubt before it writes that segment, and keep the record until
//! [`Output::DoubtEnded`](crate::io::Output::DoubtEnded).
//!
//! # Limits
//!
//! A loss after the mark goes unnoticed if it looks like missing sectors. So does any such loss if
//! the mark is lost too.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::ids::{GroupId, LogIndex, SegmentId, len_u64, len_usize};
use crate::raft::message::{EntryBody, Membership};
use crate::store::StoreState;
use crate::time::Instant;
use crate::wal::codec::stated_len;
use crate::wal::{Recovered, RecoveredGroup, segment_name};

/// A position up to which a WAL was durable. It is a lower bound, so it stays true while a release
/// that ignores it extends the WAL.
///
/// Its file has two blocks, which are written in turn, so that a torn write leaves the other. A
/// block has the bytes `RGEN`, the CRC-32 of the three fields, those fields, and zeros. All numbers
/// are little-endian.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EndMark {
    /// The random id of the WAL's data directory.
    pub birth: u64,
    /// The segment of the last sync.
    pub segment: SegmentId,
    /// The length of that segment, in bytes.
    pub len: u64,
}

impl EndMark {
    /// The size of a block in bytes.
    pub const BLOCK_BYTES: usize = 4 << 10;

    /// The offset of the next block in a file to which `written` marks have been written.
    #[must_use]
    pub fn offset(written: u64) -> u64 {
        written % 2 * len_u64(Self::BLOCK_BYTES)
    }

    /// Encodes the mark as a block.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let fields = [self.birth, self.segment.0, self.len].map(u64::to_le_bytes).concat();
        let mut block = [&MAGIC[..], &crc32fast::hash(&fields).to_le_bytes(), &fields].concat();
        block.resize(Self::BLOCK_BYTES, 0);
        block
    }

    /// The later of the intact marks in a file that belong to the WAL with this `birth`.
    #[must_use]
    pub fn decode(file: &[u8], birth: u64) -> Option<Self> {
        let marks = file.chunks(Self::BLOCK_BYTES).filter_map(Self::decode_block);
        marks.filter(|mark| mark.birth == birth).max()
    }

    fn decode_block(block: &[u8]) -> Option<Self> {
        let (sum, rest) = block.strip_prefix(&MAGIC)?.split_first_chunk()?;
        let words: &[[u8; 8]; 3] = rest.as_chunks().0.first_chunk()?;
        let [birth, segment, len] = words.map(u64::from_le_bytes);
        let is_intact = crc32fast::hash(words.as_flattened()) == u32::from_le_bytes(*sum);
        is_intact.then_some(Self { birth, segment: SegmentId(segment), len })
    }
}

/// Decides when a world writes the mark, so that many syncs of the WAL share one.
#[derive(Clone, Debug, Default)]
pub struct MarkSchedule {
    pending: Option<(Instant, EndMark)>,
}

impl MarkSchedule {
    /// The time from a sync of the WAL until its mark is due. It leaves half of 100 ms for the
    /// mark's own sync.
    pub const DELAY: Duration = Duration::from_millis(50);

    /// Notes that the WAL is durable up to `mark`.
    pub fn note(&mut self, now: Instant, mark: EndMark) {
        self.pending = Some((self.deadline().unwrap_or(now + Self::DELAY), mark));
    }

    /// When a mark is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.pending.map(|(due, _)| due)
    }

    /// Takes the mark to write, if one is due.
    pub fn take_due(&mut self, now: Instant) -> Option<EndMark> {
        self.pending.take_if(|(due, _)| *due <= now).map(|(_, mark)| mark)
    }
}

/// Returns whether a recovered WAL shows a sign that it has lost its end.
///
/// # Errors
/// The WAL ends before its mark, and no other replica can have the lost writes of some group. The
/// member must not start.
pub fn check_end(
    log: &Recovered,
    store: &[StoreState],
    mark: Option<EndMark>,
) -> Result<bool, LostEnd> {
    let Some(lost) = LostEnd::of(log, mark) else { return Ok(log.tail.is_garbled) };
    // Without the bootstrap, the voters are unknown.
    if !log.founded || is_sole_voter(log, store) { Err(lost) } else { Ok(true) }
}

fn is_sole_voter(log: &Recovered, store: &[StoreState]) -> bool {
    let Some(genesis) = &log.genesis else { return true };
    let layout = genesis.layout();
    let stored = |id: GroupId| store.iter().find(|state| state.group == id);
    let in_wal = log.groups.iter().any(|(&id, group)| {
        let initial = layout.membership(id);
        last_membership(group, stored(id), &initial).has_quorum(|voter| voter == group.replica)
    });
    // The lost end may have created a replica whose state has reached the store.
    let mut orphans = store.iter().filter(|state| !log.groups.contains_key(&state.group));
    let me = genesis.member_of(log.birth);
    in_wal || orphans.any(|state| state.membership.all_voters().map(|it| it.member).eq([me]))
}

/// The membership with which a replica starts.
fn last_membership<'a>(
    group: &'a RecoveredGroup,
    stored: Option<&'a StoreState>,
    initial: &'a Membership,
) -> &'a Membership {
    let last_index = group.entries.last().map_or(group.cut_index, |entry| entry.index);
    if let Some(state) = stored.filter(|state| state.index > last_index && !state.is_damaged) {
        return &state.membership;
    }
    let logged = group.entries.iter().rev().find_map(|entry| match &entry.body {
        EntryBody::Membership(membership) => Some(&**membership),
        EntryBody::Noop | EntryBody::Data(_) => None,
    });
    logged.unwrap_or(if group.cut_index == LogIndex(0) { initial } else { &group.membership })
}

/// Whether the bytes of a segment from `end` on are garbled. An interrupted write instead leaves a
/// batch that has only zeros in one of its sectors, or that the file's last sector cuts short.
pub(super) fn is_garbled(bytes: &[u8], segment: SegmentId, end: u64) -> bool {
    let start = len_usize(end);
    if is_zero(&bytes[start..]) {
        return false;
    }
    let stop = start.saturating_add(stated_len(bytes, segment, end));
    if stop > bytes.len() && bytes.len().is_multiple_of(SECTOR_BYTES) {
        return false;
    }
    let batch = &bytes[start..stop.min(bytes.len())];
    let (first, rest) = batch.split_at((SECTOR_BYTES - start % SECTOR_BYTES).min(batch.len()));
    !is_zero(first) && !rest.chunks(SECTOR_BYTES).any(is_zero)
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// A WAL that ends before its mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostEnd {
    /// The mark.
    pub mark: EndMark,
    /// The valid length of the mark's segment, in bytes.
    pub len: u64,
}

impl LostEnd {
    /// Compares a recovered WAL with its mark.
    #[must_use]
    pub fn of(log: &Recovered, mark: Option<EndMark>) -> Option<Self> {
        let (last, last_len) = (log.tail.last, log.tail.last_len);
        let mark = mark.filter(|mark| (last, last_len) < (Some(mark.segment), mark.len))?;
        Some(Self { mark, len: if last == Some(mark.segment) { last_len } else { 0 } })
    }
}

impl fmt::Display for LostEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, len, synced) = (segment_name(self.mark.segment), self.len, self.mark.len);
        write!(f, "WAL file {name} ends at byte {len}, but was synced up to byte {synced}")
    }
}

impl core::error::Error for LostEnd {}

const MAGIC: [u8; 4] = *b"RGEN";
/// The smallest unit that a disk writes as a whole.
const SECTOR_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;

    use super::*;
    use crate::ids::{ReplicaId, Term};
    use crate::ordered::OrdMap;
    use crate::raft::message::Entry;
    use crate::wal::record::{Checkpoint, Record};
    use crate::wal::{Log, Tail, encode_batch, recover};

    const MARK: EndMark = EndMark { birth: 7, segment: SegmentId(1), len: 96 };

    /// A segment whose last batch has an entry of `size` bytes, and that batch's offset.
    fn segment(size: usize) -> (Vec<u8>, usize) {
        let (mut log, mut bytes) = (Log::new(&Tail::default(), 1 << 20), Vec::new());
        log.open_segment(Checkpoint::default());
        encode_batch(&log.seal().unwrap(), &mut bytes);
        let offset = bytes.len();
        let body = EntryBody::Data(vec![b'x'; size].into());
        let entries = vec![Entry { index: LogIndex(1), term: Term(0), body }];
        log.push(Record::Entries { group: GroupId(1), replica: ReplicaId(1), entries });
        encode_batch(&log.seal().unwrap(), &mut bytes);
        (bytes, offset)
    }

    fn recovered(bytes: &[u8]) -> Recovered {
        recover(&mut OrdMap::from([(SegmentId(1), Bytes::copy_from_slice(bytes))])).unwrap()
    }

    #[test]
    fn a_mark_has_frozen_bytes() {
        let block = MARK.encode();
        let fields =
            [[7, 0, 0, 0, 0, 0, 0, 0], [1, 0, 0, 0, 0, 0, 0, 0], [96, 0, 0, 0, 0, 0, 0, 0]];
        let sum = crc32fast::hash(fields.as_flattened()).to_le_bytes();
        assert_eq!(block, [b"RGEN", &sum, fields.as_flattened(), &[0; 4064]].concat());
    }

    #[test]
    fn the_later_intact_mark_of_the_same_directory_counts() {
        let later = EndMark { segment: SegmentId(2), len: 8, ..MARK };
        for blocks in [[MARK, later], [later, MARK]] {
            assert_eq!(EndMark::decode(&blocks.map(EndMark::encode).concat(), 7), Some(later));
        }
        let file = [later, MARK].map(EndMark::encode).concat();
        assert_eq!(EndMark::decode(&file, 8), None);
        for at in 0..32 {
            let mut torn = file.clone();
            torn[at] ^= 1;
            assert_eq!(EndMark::decode(&torn, 7), Some(MARK), "{at}");
            assert_eq!(EndMark::decode(&file[..at], 7), None, "{at}");
        }
    }

    #[test]
    fn further_syncs_do_not_delay_a_mark() {
        let (mut schedule, later) = (MarkSchedule::default(), EndMark { len: 200, ..MARK });
        let at = |ms| Instant(0) + Duration::from_millis(ms);
        schedule.note(at(0), MARK);
        schedule.note(at(49), later);
        assert_eq!([49, 50, 200].map(|ms| schedule.take_due(at(ms))), [None, Some(later), None]);
    }

    #[test]
    fn only_a_wal_that_ends_before_its_mark_has_lost_its_end() {
        let log = recovered(&segment(10).0);
        let len = log.tail.last_len;
        let lost = |segment, len| {
            LostEnd::of(&log, Some(EndMark { segment: SegmentId(segment), len, ..MARK }))
        };
        assert_eq!([lost(0, len + 8), lost(1, len - 8), lost(1, len)], [None; 3]);
        assert_eq!(lost(1, len + 8).map(|lost| lost.len), Some(len));
        assert_eq!(lost(2, 8).map(|lost| lost.len), Some(0));
        assert_eq!(check_end(&log, &[], None), Ok(false));
    }

    #[test]
    fn missing_sectors_are_not_garbled() {
        let (whole, offset) = segment(1900);
        for file_len in [whole.len(), 4096] {
            for landed in 0..1 << 5 {
                let mut torn = whole.clone();
                torn.resize(file_len, 0);
                for (at, byte) in torn.iter_mut().enumerate().skip(offset) {
                    *byte *= u8::from(landed >> (at / SECTOR_BYTES) & 1 == 1);
                }
                assert!(!recovered(&torn).tail.is_garbled, "{landed:b}");
            }
        }
        for len in (SECTOR_BYTES..whole.len()).step_by(SECTOR_BYTES) {
            assert!(!recovered(&whole[..len]).tail.is_garbled, "{len}");
        }
    }

    #[test]
    fn a_flipped_bit_noise_and_a_cut_within_a_sector_are_garbled() {
        let (whole, offset) = segment(1000);
        let length_field = offset + 12..offset + 16;
        for at in offset..whole.len() {
            let mut padded = whole.clone();
            padded.resize(4096, 0);
            padded[at] ^= 0x10;
            // A greater length reaches into the zeros, which look like a missing sector.
            assert!(recovered(&padded).tail.is_garbled || length_field.contains(&at), "{at}");
            padded[at..].fill(0xEE);
            assert!(recovered(&padded).tail.is_garbled, "{at}");
            let is_explained = at == offset || at.is_multiple_of(SECTOR_BYTES);
            assert_eq!(recovered(&whole[..at]).tail.is_garbled, !is_explained, "{at}");
        }
    }

    #[test]
    fn noise_in_place_of_a_new_segment_is_garbled() {
        let first = Bytes::from(segment(10).0);
        for (filler, is_garbled) in [(0, false), (0xEE, true)] {
            let next = Bytes::from(vec![filler; 4096]);
            let mut files = OrdMap::from([(SegmentId(1), first.clone()), (SegmentId(2), next)]);
            assert_eq!(recover(&mut files).unwrap().tail.is_garbled, is_garbled);
        }
    }
}

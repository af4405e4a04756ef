//! The end of a WAL: the files that guard it, and the faults that damage it.

use ring_core::ids::len_usize;
use ring_core::rng::Rng;
use ring_core::time::Instant;
use ring_core::wal::{EndMark, MarkSchedule, Tail, decode_batch, segment_name};
use serde::{Deserialize, Serialize};

use super::Disk;
use crate::world::clock::Nanos;

/// How the end of a WAL is damaged, although it was synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tear {
    /// One bit of the last batch flips.
    Flipped,
    /// This many bytes become noise.
    Garbled(u64),
    /// This many bytes become zeros, and so do all bytes after the mark.
    Zeroed(u64),
    /// This many bytes are cut off, and so are all bytes after the mark.
    Cut(u64),
}

/// The runtime's files `END` and `DOUBT`.
#[derive(Clone, Debug, Default)]
pub(crate) struct WalEnd {
    schedule: MarkSchedule,
    pub(crate) mark: Option<EndMark>,
    pub(crate) is_in_doubt: bool,
    /// Whether a [`Tear`] has happened since the last doubt ended. The member cannot read this.
    pub(crate) is_torn: bool,
}

impl WalEnd {
    pub(crate) fn on_synced(&mut self, now: Nanos, end: EndMark) {
        self.mark = self.schedule.take_due(Instant(now)).or(self.mark);
        self.schedule.note(Instant(now), end);
    }

    /// The process has ended, so it writes no further mark.
    pub(crate) fn on_killed(&mut self, now: Nanos) {
        self.mark = std::mem::take(&mut self.schedule).take_due(Instant(now)).or(self.mark);
    }
}

impl Tear {
    /// The same damage to half as many bytes.
    pub(crate) fn halved(self) -> Option<Self> {
        match self {
            Self::Garbled(bytes @ 2..) => Some(Self::Garbled(bytes / 2)),
            Self::Zeroed(bytes @ 2..) => Some(Self::Zeroed(bytes / 2)),
            Self::Cut(bytes @ 2..) => Some(Self::Cut(bytes / 2)),
            Self::Flipped | Self::Garbled(_) | Self::Zeroed(_) | Self::Cut(_) => None,
        }
    }
}

impl Disk {
    /// Damages the last segment after its first batch, whose loss is `Loss::NewestSegment`. Returns
    /// `None` if that is not possible. Call it after a power cut, with the WAL's end.
    pub(crate) fn tear(&mut self, tear: Tear, tail: &Tail, rng: &mut Rng) -> Option<()> {
        let segment = tail.last?;
        let marked = self.end.mark.filter(|mark| mark.segment == segment).map(|mark| mark.len);
        let content = &mut self.file(&segment_name(segment)).ok()?.durable;
        let mut ends = vec![0];
        while let Ok(batch) = decode_batch(content, segment, *ends.last()?) {
            ends.push(batch.offset + batch.len);
        }
        let (&[_, first, ..], &[.., last, end]) = (&ends[..], &ends[..]) else { return None };
        let before = |end: u64, bytes: u64| {
            let from = end.saturating_sub(bytes).max(first);
            (from < end).then(|| len_usize(from))
        };
        match tear {
            Tear::Flipped => {
                // A longer batch, or one that ends with zeros, may seem to lack a sector.
                let word = &content[len_usize(end) - 8..len_usize(end)];
                before(end, 1).filter(|_| word.iter().filter(|byte| **byte != 0).count() > 1)?;
                let place = last + AFTER_LENGTH + rng.below(end - last - AFTER_LENGTH);
                content[len_usize(place)] ^= 1 << rng.below(8);
            }
            Tear::Garbled(bytes) => {
                let from = before(end, bytes)?;
                content.truncate(len_usize(end));
                content[from..].iter_mut().for_each(|byte| *byte = other_than(*byte, rng));
            }
            Tear::Zeroed(bytes) => {
                let (marked, from) = (marked?, before(marked?, bytes)?);
                content[from..len_usize(marked)].iter().find(|byte| **byte != 0)?;
                content[from..].fill(0);
            }
            Tear::Cut(bytes) => content.truncate(before(marked?, bytes)?),
        }
        self.end.is_torn = true;
        Some(())
    }
}

/// A random byte that is neither zero nor `byte`.
fn other_than(byte: u8, rng: &mut Rng) -> u8 {
    let mut bytes = std::iter::repeat_with(|| rng.next().to_le_bytes()[0]);
    bytes.find(|other| ![0, byte].contains(other)).expect("the iterator has no end")
}

/// The offset in a batch at which its length ends.
const AFTER_LENGTH: u64 = 16;

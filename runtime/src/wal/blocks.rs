//! The end of a segment in whole blocks, as a write past the page cache needs it.
//!
//! A write begins with the block in which the last one ended, and is filled up with zeros. A small
//! write that makes the file longer takes more zeros along. The next writes go into these
//! *prepared* blocks, so their syncs need not store a new length of the file.
//!
//! Zeros are prepared in proportion to recent small writes, [`AHEAD_MAX`] at most. An idle member
//! prepares nothing. Nor do large writes: writing their bytes twice costs more than the length.
//! No other thread prepares: file systems lock a file while it grows, so the log would wait anyway.
//!
//! # Power cuts
//!
//! Durable bytes of the last block are written again, unchanged. They survive if a power cut leaves
//! each byte of a sector old or new. No sector has to be atomic, and sectors may land in any order.
//! An append through the page cache rests on the same: the system writes its last page again.
//!
//! A disk that garbles the last block loses all its batches, some 30 small writes, with those that
//! prove them durable. Recovery takes that for a torn end, and [`super::torn_end`] warns of it.
//!
//! Zeros are no batch. Recovery ends at them as at any torn end ([`ring_core::wal`]).

use std::io;

use ring_core::ids::{len_u64, len_usize};

/// What a segment's next write consists of.
///
/// Invariants:
/// 1. `buffer[start..]` are the segment's bytes from `offset` on.
/// 2. Their address, `offset` and `file_len` are multiples of [`BLOCK`].
#[derive(Debug, Default)]
pub(super) struct Blocks {
    buffer: Vec<u8>,
    start: usize,
    offset: u64,
    /// Bytes at the end of the buffer that are not in the file.
    unwritten: usize,
    /// The file's length, zeros included.
    file_len: u64,
    /// Bytes of recent small writes less those of large ones: how far to prepare.
    ahead: usize,
}

impl Blocks {
    /// The segment's length: with unwritten bytes, without zeros.
    pub(super) fn len(&self) -> u64 {
        self.offset + len_u64(self.held())
    }

    pub(super) fn unwritten(&self) -> usize {
        self.unwritten
    }

    /// Adds the `len` bytes that `encode` appends.
    pub(super) fn push(&mut self, len: u64, encode: impl FnOnce(&mut Vec<u8>)) {
        let len = len_usize(len);
        self.reserve(self.held() + len);
        let before = self.buffer.len();
        encode(&mut self.buffer);
        assert_eq!(self.buffer.len() - before, len, "core knows how long its batches are");
        self.unwritten += len;
    }

    /// Gives `write` the blocks with unwritten bytes, and their offset. An error ends the segment.
    pub(super) fn write(
        &mut self,
        write: impl FnOnce(&[u8], u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let held = self.held();
        let mut len = held.next_multiple_of(BLOCK);
        if self.unwritten > SMALL_MAX {
            self.ahead = self.ahead.saturating_sub(self.unwritten);
        } else {
            self.ahead = AHEAD_MAX.min(self.ahead + self.unwritten);
            if self.len() > self.file_len {
                len += self.ahead - self.ahead % BLOCK;
            }
        }
        self.reserve(len);
        self.buffer.resize(self.start + len, 0);
        write(&self.buffer[self.start..], self.offset)?;
        self.file_len = self.file_len.max(self.offset + len_u64(len));

        let full = held - held % BLOCK;
        self.buffer.truncate(self.start + held);
        self.buffer.drain(self.start..self.start + full);
        self.offset += len_u64(full);
        self.unwritten = 0;
        Ok(())
    }

    /// Gives back the memory that large writes took.
    pub(super) fn shrink(&mut self) {
        if self.buffer.capacity() > BUFFER_KEPT {
            self.reallocate(self.held());
        }
    }

    fn held(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Makes room for `len` bytes in all. A vector that grew by itself would lose its alignment.
    fn reserve(&mut self, len: usize) {
        if self.start + len > self.buffer.capacity() {
            self.reallocate(len.max(2 * self.held()));
        }
    }

    fn reallocate(&mut self, len: usize) {
        let mut buffer: Vec<u8> = Vec::with_capacity(len.next_multiple_of(BLOCK) + BLOCK);
        let start = buffer.as_ptr().addr().wrapping_neg() % BLOCK;
        buffer.resize(start, 0);
        buffer.extend_from_slice(&self.buffer[self.start..]);
        (self.buffer, self.start) = (buffer, start);
    }
}

/// A multiple of the sector of usual disks, and the block of usual file systems.
pub(super) const BLOCK: usize = 4 << 10;
/// Most zeros that one write prepares.
const AHEAD_MAX: usize = 256 << 10;
/// A write of more bytes prepares nothing.
const SMALL_MAX: usize = 32 << 10;
/// A buffer that grew past this is given back.
const BUFFER_KEPT: usize = 2 * AHEAD_MAX;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Writes pieces of these lengths. Answers how often the file grew, and all bytes written.
    fn cost(lens: &[usize]) -> (usize, usize) {
        let (mut blocks, mut grown, mut written) = (Blocks::default(), 0, 0);
        for len in lens {
            let before = blocks.file_len;
            blocks.push(len_u64(*len), |out| out.extend_from_slice(&vec![1; *len]));
            let count = |bytes: &[u8], _| {
                written += bytes.len();
                Ok(())
            };
            blocks.write(count).unwrap();
            grown += usize::from(blocks.file_len > before);
        }
        (grown, written)
    }

    #[test]
    fn small_writes_seldom_make_the_file_longer() {
        let (grown, _) = cost(&[BLOCK; 640]);
        assert!(grown <= 15, "{grown} times");
    }

    #[test]
    fn large_writes_are_not_written_twice() {
        assert_eq!(cost(&[100 * BLOCK; 10]).1, 1000 * BLOCK);
        assert_eq!(cost(&[100 * BLOCK, BLOCK].repeat(10)).1, 1020 * BLOCK);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 32,
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_file_is_what_appends_leave_and_zeros(
            writes in prop::collection::vec(prop::collection::vec(prop_oneof![
                8 => 1..300_usize,
                8 => (1..9_usize).prop_map(|halves| halves * BLOCK / 2),
                1 => 1..2 * BUFFER_KEPT,
            ], 1..4), 1..30),
        ) {
            let (mut blocks, mut file, mut twin) = (Blocks::default(), Vec::new(), Vec::new());
            for (byte, lens) in (1_u8..).zip(writes) {
                for piece in lens.into_iter().map(|len| vec![byte; len]) {
                    blocks.push(len_u64(piece.len()), |out| out.extend_from_slice(&piece));
                    twin.extend_from_slice(&piece);
                }
                blocks.write(|bytes, offset| {
                    let (from, to) = (len_usize(offset), len_usize(offset) + bytes.len());
                    assert_eq!([bytes.as_ptr().addr(), from, to].map(|at| at % BLOCK), [0; 3]);
                    file.resize(to.max(file.len()), 0xEE);
                    file[from..to].copy_from_slice(bytes);
                    Ok(())
                })?;
                blocks.shrink();
                let (data, zeros) = file.split_at(len_usize(blocks.len()));
                prop_assert!(data == twin && zeros == vec![0; zeros.len()]);
                prop_assert!(zeros.len() < BLOCK + AHEAD_MAX.min(data.len()));
                prop_assert!(blocks.buffer.capacity() <= BUFFER_KEPT);
            }
        }
    }
}

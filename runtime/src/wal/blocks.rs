//! Buffers the tail of a segment in whole blocks, as direct I/O requires.
//!
//! A write starts with the block in which the previous write ended, and is padded with zeros. A
//! small write that extends the file appends additional zeros. Blocks filled with these zeros are
//! called *prepared*. The next writes go into the prepared blocks, so their syncs need not update
//! the file's length.
//!
//! The number of prepared bytes grows with the total size of recent small writes, up to
//! [`AHEAD_MAX`]. An idle member prepares nothing. Large writes prepare nothing either, because
//! writing their blocks twice costs more than updating the file's length. Preparing on another
//! thread would not help: file systems lock a file while it grows, so the WAL would wait anyway.
//!
//! # Power cuts
//!
//! The durable bytes of the last block are rewritten unchanged. They survive if a power cut leaves
//! each byte of a sector either old or new. Sector writes need not be atomic or ordered. A buffered
//! append depends on the same assumption, because the kernel rewrites the last page. A sector that
//! is written only in part loses nothing, but looks like corruption.
//!
//! A disk that corrupts the last block loses all batches in that block (about 30 small writes). The
//! loss includes the later batches, which would have proven that the earlier batches were durable.
//! The member then starts in doubt: see [`ring_core::wal::check_end`].
//!
//! Zeros are not a valid batch, so recovery stops when it reaches them, as it does at a torn write
//! ([`ring_core::storage`]).

use std::io;

use ring_core::ids::{len_u64, len_usize};

/// The buffer for a segment's next write.
///
/// Invariants:
/// 1. `buffer[start..]` are the segment's bytes from `offset` on.
/// 2. The address of `buffer[start]`, `offset` and `file_len` are all multiples of [`BLOCK`].
#[derive(Debug, Default)]
pub(super) struct Blocks {
    buffer: Vec<u8>,
    start: usize,
    offset: u64,
    /// Bytes at the end of the buffer that are not in the file.
    unwritten: usize,
    /// The file's length, zeros included.
    file_len: u64,
    /// The number of bytes to prepare: the total size of recent small writes minus the total size
    /// of recent large writes.
    ahead: usize,
}

impl Blocks {
    /// The segment's length, including unwritten bytes and excluding padding.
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
        assert_eq!(self.buffer.len() - before, len, "a batch has the length that core computed");
        self.unwritten += len;
    }

    /// Passes the blocks with unwritten bytes, and their offset, to `write`. After an error the
    /// segment is unusable.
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

    /// Whether large writes have allocated memory that [`Blocks::shrink`] would free.
    pub(super) fn is_large(&self) -> bool {
        self.buffer.capacity() > BUFFER_KEPT
    }

    /// Frees the memory that large writes allocated.
    pub(super) fn shrink(&mut self) {
        if self.is_large() {
            self.reallocate(self.held());
        }
    }

    fn held(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Reserves a total of `len` bytes. Letting the vector grow by itself would lose its alignment.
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

/// A multiple of the common sector sizes, and the block size of common file systems.
pub(super) const BLOCK: usize = 4 << 10;
/// The maximum number of bytes that one write prepares.
const AHEAD_MAX: usize = 256 << 10;
/// The size of the largest write that prepares blocks.
const SMALL_MAX: usize = 32 << 10;
/// A buffer with a larger capacity is shrunk.
const BUFFER_KEPT: usize = 2 * AHEAD_MAX;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Writes pieces of these lengths. Returns how often the file grew, and the total bytes
    /// written.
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
        fn the_file_is_the_appended_bytes_followed_by_zeros(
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

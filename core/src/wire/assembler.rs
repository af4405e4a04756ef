//! Reassembles messages that are sent in chunks.

use alloc::vec::Vec;
use core::mem;

use super::frame::{Chunk, Lane, WireError};

/// The incomplete messages of one connection, at most one per priority lane. Memory grows with the
/// bytes received, never with the length that a first chunk claims.
#[derive(Clone, Debug, Default)]
pub struct Assembler {
    urgent: Partial,
    bulk: Partial,
    /// The number of messages dropped because a chunk was missing.
    lost: u64,
}

/// The message that is being reassembled on one lane.
#[derive(Clone, Debug, Default)]
struct Partial {
    /// The newest stream number (see `Chunk::stream`) that a chunk has carried.
    stream: Option<u32>,
    /// The total length and the next expected chunk; `None` once the message is complete or
    /// dropped.
    open: Option<Open>,
    data: Vec<u8>,
    /// The length of the longest message that was completed.
    longest: usize,
}

#[derive(Clone, Copy, Debug)]
struct Open {
    total: usize,
    next: u32,
}

/// The result of accepting a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Accepted {
    /// The chunk was added, and more must follow.
    More,
    /// The chunk completed this message.
    Whole(Vec<u8>),
    /// The chunk is a duplicate, or its message was dropped.
    Stale,
    /// An earlier chunk is missing, so the message is dropped.
    Gap,
}

impl Assembler {
    /// Creates an empty assembler.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of messages dropped because a chunk was lost or reordered.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lost
    }

    /// Returns the bytes of memory held for incomplete messages.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.urgent.data.capacity() + self.bulk.data.capacity()
    }

    /// Accepts a chunk of a message of at most `limit` bytes. An error drops the message.
    pub(super) fn accept(
        &mut self,
        lane: Lane,
        chunk: &Chunk<'_>,
        last: bool,
        limit: usize,
    ) -> Result<Accepted, WireError> {
        let partial = match lane {
            Lane::Urgent => &mut self.urgent,
            Lane::Bulk => &mut self.bulk,
        };
        let newer = partial.stream.is_none_or(|s| follows(chunk.stream, s));
        if newer {
            if partial.open.take().is_some() {
                self.lost += 1;
            }
            partial.begin(chunk, limit)?;
        } else if partial.stream != Some(chunk.stream) {
            return Ok(Accepted::Stale);
        }
        let Some(open) = &mut partial.open else {
            if newer {
                self.lost += 1;
                return Ok(Accepted::Gap);
            }
            return Ok(Accepted::Stale);
        };
        if chunk.number < open.next {
            return Ok(Accepted::Stale);
        }
        if chunk.number > open.next {
            partial.close();
            self.lost += 1;
            return Ok(Accepted::Gap);
        }
        // This cannot overflow: every chunk holds at least one byte, and messages are shorter than
        // 4 GiB.
        open.next += 1;

        let total = open.total;
        let len = partial.data.len() + chunk.data.len();
        if len > total || last != (len == total) {
            partial.close();
            return Err(WireError::ChunkTotal { stream: chunk.stream, total });
        }
        partial.add(chunk.data, total);
        if !last {
            return Ok(Accepted::More);
        }
        partial.open = None;
        partial.longest = partial.longest.max(total);
        Ok(Accepted::Whole(mem::take(&mut partial.data)))
    }
}

impl Partial {
    /// Switches to a new stream, and opens the stream if the received chunk is its first.
    fn begin(&mut self, chunk: &Chunk<'_>, limit: usize) -> Result<(), WireError> {
        self.stream = Some(chunk.stream);
        self.data = Vec::new();
        let Some(total) = chunk.total else {
            return Ok(());
        };
        if total > limit {
            return Err(WireError::MessageTooLong { limit });
        }
        self.open = Some(Open { total, next: 0 });
        Ok(())
    }

    /// Drops the message.
    fn close(&mut self) {
        self.open = None;
        self.data = Vec::new();
    }

    /// Appends data. The buffer doubles when it is full, but never exceeds the message's length.
    /// Growing copies the data, so the buffer starts at a length that the peer has already sent.
    fn add(&mut self, data: &[u8], total: usize) {
        let need = self.data.len() + data.len();
        if need > self.data.capacity() {
            let capacity = need.max(2 * self.data.capacity()).max(self.longest).min(total);
            self.data.reserve_exact(capacity - self.data.len());
        }
        self.data.extend_from_slice(data);
    }
}

/// Whether stream `a` began after stream `b`, allowing for wraparound.
fn follows(a: u32, b: u32) -> bool {
    let ahead = a.wrapping_sub(b);
    ahead != 0 && ahead < 1 << 31
}

#[cfg(test)]
mod tests {

    use super::*;

    const LIMIT: usize = 100;

    fn first(stream: u32, total: usize, data: &[u8]) -> Chunk<'_> {
        Chunk { stream, number: 0, total: Some(total), data }
    }

    fn later(stream: u32, number: u32, data: &[u8]) -> Chunk<'_> {
        Chunk { stream, number, total: None, data }
    }

    fn whole(bytes: &[u8]) -> Accepted {
        Accepted::Whole(bytes.to_vec())
    }

    impl Assembler {
        fn bulk(&mut self, chunk: &Chunk<'_>, last: bool) -> Result<Accepted, WireError> {
            self.accept(Lane::Bulk, chunk, last, LIMIT)
        }
    }

    #[test]
    fn chunks_in_order_make_a_message_and_duplicates_change_nothing() {
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(5, 4, b"ab"), false).unwrap(), Accepted::More);
        assert_eq!(a.bulk(&first(5, 4, b"ab"), false).unwrap(), Accepted::Stale);
        assert_eq!(a.bulk(&later(5, 1, b"c"), false).unwrap(), Accepted::More);
        assert_eq!(a.bulk(&later(5, 2, b"d"), true).unwrap(), whole(b"abcd"));
        assert_eq!(a.bulk(&later(5, 2, b"d"), true).unwrap(), Accepted::Stale);
        assert_eq!(a.bulk(&first(4, 1, b"x"), true).unwrap(), Accepted::Stale);
        assert_eq!(a.lost(), 0);
    }

    #[test]
    fn the_lanes_do_not_disturb_each_other() {
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(1, 2, b"a"), false).unwrap(), Accepted::More);
        let urgent = first(2, 1, b"u");
        assert_eq!(a.accept(Lane::Urgent, &urgent, true, LIMIT).unwrap(), whole(b"u"));
        assert_eq!(a.bulk(&later(1, 1, b"b"), true).unwrap(), whole(b"ab"));
    }

    #[test]
    fn a_missing_chunk_drops_its_message_once() {
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(1, 4, b"a"), false).unwrap(), Accepted::More);
        assert_eq!(a.bulk(&later(1, 2, b"c"), false).unwrap(), Accepted::Gap);
        assert_eq!(a.bulk(&later(1, 1, b"b"), false).unwrap(), Accepted::Stale);
        assert_eq!(a.bulk(&later(1, 3, b"d"), true).unwrap(), Accepted::Stale);
        assert_eq!(a.lost(), 1);
        assert_eq!(a.bulk(&later(2, 1, b"z"), true).unwrap(), Accepted::Gap);
        assert_eq!(a.lost(), 2);
        assert_eq!(a.bulk(&first(3, 1, b"x"), true).unwrap(), whole(b"x"));
    }

    #[test]
    fn a_newer_message_drops_the_older_one() {
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(1, 4, b"a"), false).unwrap(), Accepted::More);
        assert_eq!(a.bulk(&first(2, 2, b"x"), false).unwrap(), Accepted::More);
        assert_eq!(a.bulk(&later(1, 1, b"b"), false).unwrap(), Accepted::Stale);
        assert_eq!(a.lost(), 1);
        assert_eq!(a.bulk(&later(2, 1, b"y"), true).unwrap(), whole(b"xy"));
    }

    #[test]
    fn totals_must_be_kept() {
        let total = |stream, total| Err(WireError::ChunkTotal { stream, total });
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(1, 2, b"abc"), false), total(1, 2));
        assert_eq!(a.bulk(&first(2, 3, b"ab"), true), total(2, 3));
        assert_eq!(a.bulk(&first(3, 2, b"ab"), false), total(3, 2));
        assert_eq!(
            a.bulk(&first(4, LIMIT + 1, b"ab"), false),
            Err(WireError::MessageTooLong { limit: LIMIT })
        );
        assert_eq!(a.bulk(&later(4, 1, b"c"), true).unwrap(), Accepted::Stale);
    }

    #[test]
    fn stream_numbers_wrap_round() {
        let mut a = Assembler::new();
        let end = u32::MAX;
        assert_eq!(a.bulk(&first(end, 1, b"x"), true).unwrap(), whole(b"x"));
        assert_eq!(a.bulk(&first(0, 1, b"y"), true).unwrap(), whole(b"y"));
        assert_eq!(a.bulk(&first(end, 1, b"x"), true).unwrap(), Accepted::Stale);
    }

    /// A chunk that claims megabytes costs only the bytes that were sent.
    #[test]
    fn memory_grows_with_the_bytes_received() {
        let mut a = Assembler::new();
        let chunk = first(1, 16 << 20, &[7; 1000]);
        a.accept(Lane::Bulk, &chunk, false, 16 << 20).unwrap();
        assert_eq!(a.held_bytes(), 1000);
        for number in 1..100 {
            let chunk = later(1, number, &[7; 1000]);
            a.accept(Lane::Bulk, &chunk, false, 16 << 20).unwrap();
            assert!(a.held_bytes() <= 2 * 1000 * (usize::try_from(number).unwrap() + 1));
        }
    }

    #[test]
    fn a_buffer_starts_at_the_length_of_the_longest_completed_message() {
        let mut a = Assembler::new();
        assert_eq!(a.bulk(&first(1, 4, b"abcd"), true).unwrap(), whole(b"abcd"));
        for (stream, total, held) in [(2, LIMIT, 4), (3, LIMIT, 4), (4, 3, 3)] {
            assert_eq!(a.bulk(&first(stream, total, b"a"), false).unwrap(), Accepted::More);
            assert_eq!(a.held_bytes(), held);
        }
    }
}

//! The ids of operations, delivered requests and streams.
//!
//! The lower bits encode an id's kind, so that an unassigned id, or one of the wrong kind, is
//! always recognized. The ids of streams directly follow the id of their operation or request.
//!
//! - Bits 0 to 6: the stream's index, counted from 1; 0 for the operation or request itself.
//! - Bits 7 to 13: the number of streams of the operation or request.
//! - Bit 14: set for a delivered request.
//! - Bits 15 and up: a counter. Its 2^48 values last nine years at a million per second.

use std::sync::atomic::{AtomicU64, Ordering};

use ring_core::ids::len_u64;
use ring_core::request::STREAMS_MAX;

/// Assigns the ids of one node.
#[derive(Default)]
pub(crate) struct Ids {
    given: AtomicU64,
}

impl Ids {
    /// Assigns an operation's id. The ids of its streams, at most [`STREAMS_MAX`], follow it.
    pub(crate) fn new_op(&self, streams: usize) -> u64 {
        self.new_ids(0, streams)
    }

    /// Assigns the id of a delivered request. The ids of its streams follow it.
    pub(crate) fn new_session(&self, streams: usize) -> u64 {
        self.new_ids(SESSION, streams)
    }

    /// Assigns the id of a single stream that a response adds, independent of the operation's id.
    pub(crate) fn new_stream(&self) -> u64 {
        self.new_ids(0, 1) + 1
    }

    /// Whether an id was assigned to a delivered request.
    pub(crate) fn was_session(&self, id: u64) -> bool {
        self.was_given(id) && id & SESSION != 0 && id & INDEX == 0
    }

    /// Whether an id was assigned to a stream.
    pub(crate) fn was_stream(&self, id: u64) -> bool {
        let (index, count) = (id & INDEX, id >> COUNT_SHIFT & INDEX);
        self.was_given(id) && (1..=count).contains(&index)
    }

    pub(crate) fn was_given(&self, id: u64) -> bool {
        id >= PENDING_BIT
            && (id & !PENDING_BIT) >> NUMBER_SHIFT < self.given.load(Ordering::Relaxed)
    }

    fn new_ids(&self, kind: u64, streams: usize) -> u64 {
        let number = self.given.fetch_add(1, Ordering::Relaxed);
        PENDING_BIT | number << NUMBER_SHIFT | kind | len_u64(streams) << COUNT_SHIFT
    }
}

/// This bit is set in every id that this crate assigns, and never in core's call ids.
pub(crate) const PENDING_BIT: u64 = 1 << 63;
const INDEX: u64 = 127;
const COUNT_SHIFT: u32 = 7;
const SESSION: u64 = 1 << 14;
const NUMBER_SHIFT: u32 = 15;
const _: () = assert!(STREAMS_MAX <= 127);

#[cfg(test)]
mod tests {
    use super::*;

    /// The id alone distinguishes streams, operations and requests, even long after they ended.
    #[test]
    fn an_id_encodes_its_kind() {
        let ids = Ids::default();
        let (op, session, alone) = (ids.new_op(2), ids.new_session(STREAMS_MAX), ids.new_stream());
        let last = session + len_u64(STREAMS_MAX);
        for stream in [op + 1, op + 2, session + 1, last, alone] {
            assert!(ids.was_stream(stream) && !ids.was_session(stream), "{stream:#x}");
        }
        assert!(ids.was_session(session) && !ids.was_session(op) && !ids.was_session(alone));
        let later = Ids::default();
        for _ in 0..4 {
            later.new_op(0);
        }
        let never = later.new_session(1);
        for other in
            [0, 1, PENDING_BIT - 1, op, op + 3, session, last + 1, alone + 1, never, never + 1]
        {
            assert!(!ids.was_stream(other), "{other:#x}");
        }
        assert!(!ids.was_session(never));
        assert!(ids.new_op(0) > alone, "they rise");
    }
}

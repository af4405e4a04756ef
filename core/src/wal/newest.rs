//! Detects the loss of a WAL's newest segments.
//!
//! Each segment names its predecessor, but nothing in the WAL names the last one. A world therefore
//! records the id of each new segment outside the WAL, durably, and in this order:
//!
//! 1. after the segment and its name are durable, or a power cut would look like a loss;
//! 2. before it reports the opening batch as stored, or acknowledged writes could vanish unnoticed.
//!
//! The id is a lower bound, so it stays true while a release that ignores it extends the WAL.

use core::fmt;

use crate::ids::SegmentId;
use crate::wal::{Tail, segment_name};

/// Checks that a recovered WAL reaches the segment that was recorded as its newest, if any was.
///
/// # Errors
/// The WAL ends earlier. The member must not start: it may have lost votes and acknowledged writes.
pub fn check_newest(tail: &Tail, newest: Option<SegmentId>) -> Result<(), LostSegment> {
    let Some(segment) = newest.filter(|_| tail.last < newest) else { return Ok(()) };
    Err(LostSegment { segment, exists: tail.segments.iter().any(|(id, _)| *id == segment) })
}

/// A segment that was durable, but that recovery did not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LostSegment {
    /// The segment.
    pub segment: SegmentId,
    /// Whether its file exists, without a valid opening batch.
    pub exists: bool,
}

impl fmt::Display for LostSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.exists { "damaged at byte 0" } else { "missing" };
        write!(f, "the newest WAL file {} is {state}", segment_name(self.segment))
    }
}

impl core::error::Error for LostSegment {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recorded_segment_is_a_lower_bound() {
        let check = |last: Option<u64>, newest: Option<u64>| {
            let tail = Tail { last: last.map(SegmentId), ..Tail::default() };
            check_newest(&tail, newest.map(SegmentId))
        };
        let lost = Err(LostSegment { segment: SegmentId(2), exists: false });
        assert_eq!(check(None, None), Ok(()));
        assert_eq!(check(Some(2), None), Ok(()));
        assert_eq!(check(Some(2), Some(2)), Ok(()));
        assert_eq!(check(Some(3), Some(2)), Ok(()));
        assert_eq!(check(Some(1), Some(2)), lost);
        assert_eq!(check(None, Some(2)), lost);
    }
}

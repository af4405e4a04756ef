//! The replay window: the counters already received from one process run of a sender.

use super::Dropped;

/// A sliding window (as RFC 4303, 3.4.3.1, and appendix A2).
///
/// 1. For each counter `c` in `end - WINDOW .. end`, bit `c % WINDOW` is set if `c` was accepted.
/// 2. No counter at or above `end` was accepted. Counters below `end - WINDOW` or `begin` are
///    rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Window {
    begin: u64,
    end: u64,
    bits: [u64; WORDS],
}

impl Window {
    /// Creates a window that rejects counters below `begin` as too old.
    pub(super) fn beginning_at(begin: u64) -> Self {
        Self { begin, end: begin, bits: [0; WORDS] }
    }

    /// Raises `begin`; never lowers it.
    pub(super) fn begin_at(&mut self, begin: u64) {
        self.begin = self.begin.max(begin);
    }

    /// Checks whether this counter may be accepted.
    pub(super) fn look(&self, counter: u64) -> Result<(), Dropped> {
        // Reject `u64::MAX`, which would overflow `end`. No sender uses that counter.
        if counter == u64::MAX || counter < self.begin {
            return Err(Dropped::TooOld);
        }
        if counter >= self.end {
            return Ok(());
        }
        if self.end - counter > WINDOW {
            return Err(Dropped::TooOld);
        }
        let (word, bit) = place(counter);
        if self.bits[word] & bit == 0 { Ok(()) } else { Err(Dropped::Replayed) }
    }

    /// Records a counter that has passed `look`.
    pub(super) fn take(&mut self, counter: u64) {
        if counter >= self.end {
            if counter - self.end >= WINDOW {
                self.bits = [0; WORDS];
            } else {
                for passed in self.end..counter {
                    let (word, bit) = place(passed);
                    self.bits[word] &= !bit;
                }
            }
            self.end = counter + 1;
        }
        let (word, bit) = place(counter);
        self.bits[word] |= bit;
    }
}

fn place(counter: u64) -> (usize, u64) {
    let within = counter % WINDOW;
    let word = usize::try_from(within / 64).expect("less than WORDS");
    (word, 1 << (within % 64))
}

/// The reordering tolerance: the number of later datagrams that may overtake a datagram.
pub(super) const WINDOW: u64 = 1024;
const WORDS: usize = 16;

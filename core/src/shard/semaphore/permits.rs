//! The stored row of a semaphore: its number of permits, and the numbers that it had before.

use alloc::vec::Vec;
use core::iter;

use crate::shard::key;
use crate::shard::partition::damaged;
use crate::shard::pending::Pending;
use crate::store::{StoreError, View};

/// A semaphore's numbers of permits, each stored as four big-endian bytes, the current one first.
///
/// Callers state the number that they expect, and during a rolling deployment some still state an
/// earlier one. They must keep working, whereas a number that no resize has set is a mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::shard) struct Permits {
    pub(in crate::shard) current: u32,
    /// The distinct numbers that resizes have replaced. It stops growing once it has more than
    /// [`EARLIER_MAX`] of them.
    earlier: Vec<u32>,
}

impl Permits {
    pub(super) fn new(current: u32) -> Self {
        Self { current, earlier: Vec::new() }
    }

    /// Reads the row of a semaphore. Returns `None` if the semaphore does not exist.
    pub(in crate::shard) fn load(
        prefix: &[u8; key::PREFIX],
        view: &dyn View,
        pending: &mut Pending,
        name: &[u8],
    ) -> Result<Option<Self>, StoreError> {
        let full = key::join(prefix, &key::semaphore(name));
        let Some(stored) = pending.get(view, &full)? else { return Ok(None) };
        Self::decode(&stored).map(Some).ok_or_else(|| damaged(&full))
    }

    /// Decodes the stored form. Returns `None` if it is damaged.
    pub(in crate::shard) fn decode(stored: &[u8]) -> Option<Self> {
        let (numbers, rest) = stored.as_chunks();
        let (&current, earlier) = numbers.split_first()?;
        let is_sound =
            rest.is_empty() && earlier.len() <= EARLIER_MAX + 1 && !numbers.contains(&[0; 4]);
        let earlier = || earlier.iter().copied().map(u32::from_be_bytes).collect();
        is_sound.then(|| Self { current: u32::from_be_bytes(current), earlier: earlier() })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = iter::once(&self.current).chain(&self.earlier);
        numbers.flat_map(|number| number.to_be_bytes()).collect()
    }

    /// Whether the row has the form that only a resize writes.
    pub(in crate::shard) fn is_resized(&self) -> bool {
        !self.earlier.is_empty()
    }

    /// Whether a caller may state this number. Once the row is full, any number may be an earlier
    /// one: to forget one instead would fail all acquires of a process that has worked until then.
    pub(super) fn accepts(&self, stated: u32) -> bool {
        stated == self.current || self.earlier.contains(&stated) || self.is_full()
    }

    pub(super) fn resize(&mut self, permits: u32) {
        if permits != self.current && !self.earlier.contains(&self.current) && !self.is_full() {
            self.earlier.push(self.current);
        }
        self.current = permits;
    }

    fn is_full(&self) -> bool {
        self.earlier.len() > EARLIER_MAX
    }
}

/// The most earlier numbers that a semaphore tells from other numbers. Frozen.
const EARLIER_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_their_golden_bytes() {
        let mut permits = Permits::new(3);
        permits.resize(3);
        assert_eq!(permits.encode(), [0, 0, 0, 3], "the form of earlier formats");

        for number in [258, 3, 258] {
            permits.resize(number);
        }
        let golden = [0, 0, 1, 2, 0, 0, 0, 3, 0, 0, 1, 2];
        assert_eq!(permits.encode(), golden);
        assert_eq!(Permits::decode(&golden), Some(permits));
    }

    #[test]
    fn damaged_rows_are_rejected() {
        let too_long = [1; 4 * (EARLIER_MAX + 3)];
        for row in [&[][..], &[0; 4], &[1; 3], &[1; 5], &[0, 0, 0, 1, 0, 0, 0, 0], &too_long] {
            assert_eq!(Permits::decode(row), None, "{row:?}");
        }
    }

    #[test]
    fn no_number_of_resizes_locks_out_an_earlier_number() {
        let mut permits = Permits::new(1);
        for number in 2..100 {
            permits.resize(number);
            permits = Permits::decode(&permits.encode()).unwrap();
            assert!((1..=number).all(|earlier| permits.accepts(earlier)));
            assert_eq!(permits.accepts(1000), number > 17, "{number}");
        }
    }
}

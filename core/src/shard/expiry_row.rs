//! An expiry row in memory, and the orders in which the index keeps such rows.
//!
//! A shard may have millions of expiring keys. Each takes one allocation, which all orders share.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::iter;

use serde::{Deserialize, Serialize};

use super::key;
use super::kv::command::KEY_BYTES_MIN;
use super::records::decode;
use super::ttl::End;
use crate::ids::Revision;
use crate::ordered::OrdSet;

/// A key's name, its expiry and, if it is evictable, its usage. The bytes are the length of the
/// usage, the usage if there is one, and the row's suffix in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ExpiryRow(Arc<[u8]>);

/// What an evictable key stores in its expiry row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The revision of the key's last write, or 0 if the key alone exceeds the budget.
    pub order: Revision,
    /// The size that the key counts as.
    pub bytes: u32,
    /// The partition's budget at that write.
    pub max_bytes: u64,
}

/// A row that compares as its suffix does from the offset `FROM` on.
#[derive(Clone, Debug)]
pub(super) struct By<const FROM: usize>(pub(super) ExpiryRow);

/// Ordered by expiry, as [`End`] is, and then by name. That is the order of the store.
pub(super) type ByEnd = By<0>;
/// Ordered by name.
pub(super) type ByName = By<END_BYTES>;

impl ExpiryRow {
    /// The partition's name must be valid.
    pub(super) fn new(end: End, (partition, key): (&[u8], &[u8]), usage: Option<Usage>) -> Self {
        let len = u8::try_from(partition.len()).expect("the name was checked");
        Self::join(usage, &[&key::end_begin(end), &[len], partition, key])
    }

    /// Decodes a stored row. Returns `None` if it is damaged.
    pub(super) fn decode(suffix: &[u8], value: &[u8]) -> Option<Self> {
        key::split_end(suffix)?;
        Some(Self::join(Usage::decode(value)?, &[suffix]))
    }

    /// The row's key in the store, without the group's prefix.
    pub(super) fn suffix(&self) -> &[u8] {
        &self.0[1 + usize::from(self.0[0])..]
    }

    /// The partition and the key, as `key::name` joins them.
    pub(super) fn name(&self) -> &[u8] {
        &self.suffix()[END_BYTES..]
    }

    pub(super) fn end(&self) -> End {
        key::split_end(self.suffix()).expect("the suffix was checked").0
    }

    pub(super) fn usage(&self) -> Option<Usage> {
        let (order, rest) = self.0[1..][..usize::from(self.0[0])].split_first_chunk()?;
        let (bytes, rest) = rest.split_first_chunk()?;
        Some(Usage {
            order: Revision(u64::from_le_bytes(*order)),
            bytes: u32::from_le_bytes(*bytes),
            max_bytes: u64::from_le_bytes(*rest.first_chunk()?),
        })
    }

    fn join(usage: Option<Usage>, suffix: &[&[u8]]) -> Self {
        let head: &[&[u8]] = match usage {
            Some(Usage { order, bytes, max_bytes }) => &[
                &[USAGE_BYTES],
                &order.0.to_le_bytes(),
                &bytes.to_le_bytes(),
                &max_bytes.to_le_bytes(),
            ],
            None => &[&[0]],
        };
        let parts = head.iter().chain(suffix);
        let len = parts.clone().map(|part| part.len()).sum();
        // A vector would be a second allocation.
        let mut row: Arc<[u8]> = iter::repeat_n(0, len).collect();
        let mut rest = Arc::get_mut(&mut row).expect("the row is new");
        for part in parts {
            let place = rest.split_off_mut(..part.len()).expect("the parts were measured");
            place.copy_from_slice(part);
        }
        Self(row)
    }
}

impl Usage {
    /// Decodes the value of an expiry row. Returns `None` if it is damaged, and `Some(None)` for a
    /// key that is not evictable.
    pub(super) fn decode(value: &[u8]) -> Option<Option<Self>> {
        if value.is_empty() {
            return Some(None);
        }
        decode::<Self>(value).filter(|usage| u64::from(usage.bytes) >= KEY_BYTES_MIN).map(Some)
    }
}

/// Orders rows by name. Returns `None` if two have the same name.
///
/// A comparison of two names reads two scattered allocations, and often a long common prefix. This
/// is therefore a radix sort: it copies a *digit* of each name beside its row, sorts by the digits,
/// and repeats that with the next digit for each run of equal ones.
pub(super) fn order_by_name(rows: &[ExpiryRow]) -> Option<OrdSet<ByName>> {
    let mut sorted = Vec::from_iter(rows.iter().map(|row| (0, row.clone())));
    let mut runs = Vec::from([(0..sorted.len(), 0)]);
    while let Some((range, offset)) = runs.pop() {
        let mut start = range.start;
        let unsorted = &mut sorted[range];
        for (digit, row) in &mut *unsorted {
            *digit = first_digit(&row.name()[offset..]);
        }
        unsorted.sort_unstable_by_key(|(digit, _)| *digit);
        for run in unsorted.chunk_by(|one, next| one.0 == next.0) {
            if let [(_, row), _, ..] = run {
                if row.name().len() < offset + DIGIT_BYTES {
                    return None;
                }
                runs.push((start..start + run.len(), offset + DIGIT_BYTES));
            }
            start += run.len();
        }
    }
    Some(OrdSet::from_ascending(sorted.into_iter().map(|(_, row)| By(row))))
}

/// Up to `DIGIT_BYTES` bytes, padded with zeros, and then their number. A name therefore precedes
/// each name that continues it.
fn first_digit(name: &[u8]) -> u64 {
    let len = name.len().min(DIGIT_BYTES);
    let mut digit = [0; DIGIT_BYTES + 1];
    digit[..len].copy_from_slice(&name[..len]);
    digit[DIGIT_BYTES] = u8::try_from(len).expect("a digit is short");
    u64::from_be_bytes(digit)
}

impl<const FROM: usize> By<FROM> {
    fn key(&self) -> &[u8] {
        &self.0.suffix()[FROM..]
    }
}

impl<const FROM: usize> Borrow<[u8]> for By<FROM> {
    fn borrow(&self) -> &[u8] {
        self.key()
    }
}

impl<const FROM: usize> Ord for By<FROM> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.key().cmp(other.key())
    }
}

impl<const FROM: usize> PartialOrd for By<FROM> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<const FROM: usize> PartialEq for By<FROM> {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl<const FROM: usize> Eq for By<FROM> {}

/// The length of [`key::end_begin`].
const END_BYTES: usize = 9;
const USAGE_BYTES: u8 = 20;
const DIGIT_BYTES: usize = 7;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::encoding::encode;
    use crate::ids::Token;

    #[test]
    fn a_row_keeps_its_parts() {
        let usage = Usage { order: Revision(7), bytes: 2000, max_bytes: u64::MAX };
        for usage in [None, Some(usage)] {
            let row = ExpiryRow::new(End::Wall(258), (b"p", b"key"), usage);
            assert_eq!(row.name(), b"\x01pkey");
            assert_eq!((row.end(), row.usage()), (End::Wall(258), usage));
            let value = usage.as_ref().map(encode).unwrap_or_default();
            assert_eq!(ExpiryRow::decode(row.suffix(), &value), Some(row));
        }
    }

    #[test]
    fn rows_are_ordered_as_their_expiries() {
        let ends = [End::At(255), End::At(256), End::With(Token(1)), End::Wall(0)];
        assert!(ends.is_sorted());
        assert!(ends.map(|end| By::<0>(ExpiryRow::new(end, (b"p", b""), None))).is_sorted());
    }

    proptest! {
        /// The names share prefixes, end within and between digits, and contain zeros.
        #[test]
        fn the_radix_sort_equals_single_insertions(
            keys in vec((0..20_usize, vec(0..3_u8, 0..9)), 0..24),
        ) {
            let row = |(zeros, tail): &(usize, Vec<u8>)| {
                let key = [&[0; 20][..*zeros], tail].concat();
                ExpiryRow::new(End::At(1), (b"p", &key), None)
            };
            let rows = Vec::from_iter(keys.iter().map(row));
            let inserted: OrdSet<ByName> = rows.iter().cloned().map(By).collect();
            prop_assert_eq!(order_by_name(&rows), (inserted.len() == rows.len()).then_some(inserted));
        }
    }
}

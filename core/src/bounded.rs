//! Length limits for the lists in messages, and a decoder that enforces them.
//!
//! A list's length precedes its elements. If the decoder trusted that length, four bytes of input
//! could make it reserve gigabytes. In addition, an element of 2 bytes on the wire can take 90
//! bytes in memory. A list is therefore rejected if its length exceeds its limit or the number of
//! remaining bytes. At most [`RESERVE_BYTES_MAX`] are reserved up front. Beyond that, capacity
//! grows with the decoded elements, to at most twice their size. A member's configuration must keep
//! its messages within these limits.

use alloc::vec::Vec;
use core::fmt;
use core::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};

/// The maximum number of members in a cluster, and of replicas in each list of a group's
/// membership.
pub const MEMBERS_MAX: usize = 1024;
/// The maximum number of groups. It also limits the heartbeats in one message and the replicas in a
/// member's status.
pub const GROUPS_MAX: usize = 65_536;
/// The maximum number of entries in one append.
pub const ENTRIES_MAX: usize = 65_536;
/// The maximum number of commands in one proposal, and of outcomes in its response.
pub const COMMANDS_MAX: usize = 65_536;
/// The maximum number of changes in one batch command.
pub const CHANGES_MAX: usize = 65_536;
/// The maximum number of keys on one page of a scan.
pub const PAGE_KEYS_MAX: usize = 65_536;
/// The fewest keys per page that a scan without a limit requests by default, in any language. A
/// member takes a smaller first page for a scan's last, and evicts its cursor first.
pub const FULL_PAGE_KEYS: u32 = 1024;

/// The maximum number of leases, each named by its token, that one command renews.
pub const TOKENS_MAX: usize = 65_536;

/// The maximum memory reserved for a list before its first element is decoded.
pub const RESERVE_BYTES_MAX: usize = 64 << 10;

/// Decodes a list of at most `MAX` elements. For `#[serde(deserialize_with)]`.
///
/// # Errors
/// The declared length exceeds `MAX` or the remaining bytes, or an element is malformed.
pub fn list<'de, const MAX: usize, T, D>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    deserializer.deserialize_seq(List::<MAX, T>(PhantomData))
}

struct List<const MAX: usize, T>(PhantomData<T>);

impl<'de, const MAX: usize, T: Deserialize<'de>> Visitor<'de> for List<MAX, T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of at most {MAX} elements")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Vec<T>, A::Error> {
        let count = count::<MAX, _>(&elements)?;
        let mut list = Vec::with_capacity(reserve::<T>(count));
        while let Some(element) = elements.next_element()? {
            if list.len() == list.capacity() {
                // Double the capacity, as `Vec` does, but never beyond the declared length.
                list.reserve_exact(list.len().max(1).min(count - list.len()));
            }
            list.push(element);
        }
        Ok(list)
    }
}

/// Returns the declared length of a list.
///
/// # Errors
/// The length exceeds `MAX` or the remaining bytes.
pub(crate) fn count<'de, const MAX: usize, A: SeqAccess<'de>>(
    elements: &A,
) -> Result<usize, A::Error> {
    // Postcard's hint is `None` if and only if the declared length exceeds the remaining bytes.
    match elements.size_hint() {
        None => Err(A::Error::custom("a list longer than its message")),
        Some(count) if count > MAX => {
            let list: List<MAX, ()> = List(PhantomData);
            Err(A::Error::invalid_length(count, &list))
        }
        Some(count) => Ok(count),
    }
}

/// Returns the number of elements to reserve before the first is decoded.
pub(crate) fn reserve<T>(count: usize) -> usize {
    count.min(RESERVE_BYTES_MAX / size_of::<T>().max(1))
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::encoding::Undecodable;
    use alloc::vec;

    fn decode<const MAX: usize>(bytes: &[u8]) -> Result<Vec<u64>, Undecodable> {
        Ok(list::<MAX, u64, _>(&mut postcard::Deserializer::from_bytes(bytes))?)
    }

    #[test]
    fn a_list_at_its_bound_is_decoded_and_one_beyond_is_not() {
        assert_eq!(decode::<3>(&[3, 7, 8, 9]).unwrap(), vec![7, 8, 9]);
        assert_eq!(decode::<2>(&[3, 7, 8, 9]), Err(Undecodable::Refused));
        assert_eq!(decode::<0>(&[0]).unwrap(), Vec::<u64>::new());
    }

    /// The declared length is 2^32 - 1, and 3 bytes follow.
    #[test]
    fn a_list_longer_than_what_follows_is_refused_before_its_first_element() {
        let bytes = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2, 3];
        assert_eq!(decode::<{ usize::MAX }>(&bytes), Err(Undecodable::Refused));
        assert_eq!(decode::<{ usize::MAX }>(&[3, 7, 8]), Err(Undecodable::Refused));
    }

    #[test]
    fn a_declared_length_reserves_bounded_memory() {
        assert_eq!(reserve::<[u8; 64]>(10), 10);
        assert_eq!(reserve::<[u8; 64]>(1 << 40), 1024);
        assert_eq!(reserve::<()>(5), 5);
    }
}

//! Keys that are too long for a table, which stores key lengths in 2 bytes.
//!
//! All keys of at least [`HEAD`] bytes that share their first `HEAD` bytes form one table entry, a
//! *bundle*. Its key is that prefix, and its value lists the suffix and value of each key, in
//! order. No other entry has a key of that length, and a bundle has the same position in the sort
//! order as the keys that it holds.

use bytes::{BufMut, Bytes};
use ring_core::store::Map;

/// The length of the prefix that is a bundle's key.
pub(super) const HEAD: usize = 60_000;

/// The key of the bundle that contains `key`, or `None` if `key` has its own entry.
pub(super) fn head(key: &[u8]) -> Option<&[u8]> {
    key.get(..HEAD)
}

/// The first key after all keys of the table entry `key`.
pub(super) fn after(key: &[u8]) -> Vec<u8> {
    let Some(head) = head(key) else { return [key, &[0]].concat() };
    match head.iter().rposition(|byte| *byte < u8::MAX) {
        Some(at) => [&head[..at], &[head[at] + 1]].concat(),
        // No key of a shard begins like this.
        None => head.repeat(2),
    }
}

/// Decodes a bundle into key suffixes and values. Returns `None` if it is damaged.
pub(super) fn open(bundle: &Bytes) -> Option<Map<Bytes>> {
    let mut rest = bundle.clone();
    let mut map = Map::new();
    while !rest.is_empty() {
        let key = take(&mut rest)?;
        let value = take(&mut rest)?;
        map.insert(key, value);
    }
    Some(map)
}

/// Encodes a bundle. Returns `None` if the map is empty.
pub(super) fn close(map: &Map<Bytes>) -> Option<Bytes> {
    let mut bundle = Vec::new();
    for part in map.iter().flat_map(|(key, value)| [key, value]) {
        let len = u32::try_from(part.len()).expect("keys and values are far shorter than 4 GiB");
        bundle.put_u32(len);
        bundle.extend_from_slice(part);
    }
    (!map.is_empty()).then(|| bundle.into())
}

fn take(rest: &mut Bytes) -> Option<Bytes> {
    let len = rest.split_off_checked(4)?;
    let len = usize::try_from(u32::from_be_bytes(len[..].try_into().ok()?)).ok()?;
    rest.split_off_checked(len)
}

trait Take {
    fn split_off_checked(&mut self, len: usize) -> Option<Bytes>;
}

impl Take for Bytes {
    fn split_off_checked(&mut self, len: usize) -> Option<Bytes> {
        (self.len() >= len).then(|| self.split_to(len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_round_trips() {
        let mut map = Map::new();
        map.insert(Bytes::from_static(b""), Bytes::from_static(b"the head itself"));
        map.insert(Bytes::from_static(b"rest"), Bytes::new());
        let bundle = close(&map).unwrap();
        let opened = open(&bundle).unwrap();
        assert!(opened.iter().eq(map.iter()));
        assert_eq!(close(&Map::new()), None);
        for len in 0..bundle.len() {
            let cut = open(&bundle.slice(..len)).map_or(0, |map| map.len());
            assert!(cut < 2, "cut to {len}");
        }
        assert!(head(&[7; HEAD - 1]).is_none());
        assert_eq!(head(&[7; HEAD + 1]).map(<[u8]>::len), Some(HEAD));
    }
}

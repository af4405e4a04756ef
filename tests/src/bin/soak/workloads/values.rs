//! Values that name their key and version, so that a checker need not store them.

use libring::Bytes;
use ring_core::rng::Rng;

/// A value is a tag of 8 bytes, then random bytes, and then a quarter that compresses well. The tag
/// and the random bytes appear verbatim in a compressed table.
pub(super) struct Values {
    len: usize,
    /// Copying from here is much faster than an unoptimized RNG.
    pool: Vec<u8>,
}

/// What a value's tag contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(super) key: u32,
    pub(super) version: u32,
}

impl Values {
    pub(super) fn new(len: usize) -> Self {
        let mut rng = Rng::new(len.try_into().expect("a small length"));
        let words = std::iter::repeat_with(|| rng.next().to_le_bytes());
        Self { len, pool: words.flatten().take(POOL_STARTS + len).collect() }
    }

    pub(super) fn make(&self, stored: Stored) -> Bytes {
        let plain = u64::from(stored.key) << 32 | u64::from(stored.version);
        let tag = fold(plain.wrapping_mul(SCRAMBLE));
        let mut value = Vec::with_capacity(self.len);
        value.extend_from_slice(&tag.to_le_bytes());
        value.extend_from_slice(self.random_part(tag));
        value.extend_from_slice(&vec![0; self.len - value.len()]);
        value.into()
    }

    /// Identifies the value with which `bytes` begin, by all but its last quarter.
    pub(super) fn recognize(&self, bytes: &[u8]) -> Option<Stored> {
        let (tag, rest) = bytes.split_first_chunk()?;
        let tag = u64::from_le_bytes(*tag);
        let plain = fold(tag).wrapping_mul(UNSCRAMBLE);
        let (key, version) = (plain >> 32, plain & u64::from(u32::MAX));
        let stored = Stored { key: key.try_into().ok()?, version: version.try_into().ok()? };
        rest.starts_with(self.random_part(tag)).then_some(stored)
    }

    fn random_part(&self, tag: u64) -> &[u8] {
        let start = usize::try_from(tag >> 32).expect("32 bits") % POOL_STARTS;
        &self.pool[start..start + self.len * 3 / 4 - 8]
    }
}

/// Its own inverse. Without it the tags of one version would begin alike, and be compressed.
fn fold(tag: u64) -> u64 {
    tag ^ tag >> 32
}

const POOL_STARTS: usize = 1 << 20;
const SCRAMBLE: u64 = 0x9e37_79b9_7f4a_7c15;
const UNSCRAMBLE: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(SCRAMBLE.wrapping_mul(UNSCRAMBLE) == 1);

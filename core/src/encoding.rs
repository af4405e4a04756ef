//! Postcard encoding into vectors.

use alloc::vec::Vec;

use postcard::ser_flavors::Flavor;
use serde::Serialize;

/// Encodes a value with one allocation. Computing the size first is cheaper than growing the
/// vector, and `Bytes::from` takes a full vector without allocating.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(encoded_len(value));
    append(&mut bytes, value);
    bytes
}

pub(crate) fn encoded_len(value: &impl Serialize) -> usize {
    postcard::experimental::serialized_size(value).expect(INFALLIBLE)
}

pub(crate) fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    postcard::serialize_with_flavor(value, Append(bytes)).expect(INFALLIBLE);
}

/// Like `extend_from_slice`. Most encoded numbers have one byte, and then need no call of `memcpy`.
#[inline]
pub(crate) fn extend(bytes: &mut Vec<u8>, data: &[u8]) {
    match *data {
        [byte] => bytes.push(byte),
        _ => bytes.extend_from_slice(data),
    }
}

struct Append<'a>(&'a mut Vec<u8>);

impl Flavor for Append<'_> {
    type Output = ();

    #[inline]
    fn try_extend(&mut self, data: &[u8]) -> postcard::Result<()> {
        extend(self.0, data);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

const INFALLIBLE: &str = "encoding to memory cannot fail";

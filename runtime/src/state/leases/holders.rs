//! The holder names that a node generates for its leases.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// Generates unique holder names. They include the node's name, so that operators can identify the
/// holder.
pub(crate) struct Holders {
    prefix: String,
    /// The number of names generated.
    count: AtomicU64,
}

impl Holders {
    /// `start` identifies this run of the node.
    pub(crate) fn new(node: &str, start: u32) -> Self {
        let node = &node[..node.floor_char_boundary(NAME_SHOWN)];
        Self { prefix: format!("{node}/{start:08x}/"), count: AtomicU64::new(0) }
    }

    pub(crate) fn generate(&self) -> Bytes {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        [self.prefix.as_str(), &number.to_string()].concat().into()
    }
}

/// The maximum number of bytes of the node's name in a holder name.
const NAME_SHOWN: usize = 200;

//! What the C library's sans-IO member needs besides core. Nothing here performs I/O or reads a
//! clock. This module is not part of the crate's stable API.
//!
//! | module | contents |
//! |---|---|
//! | `format` | the numbers of files, and the bytes of images and deltas |
//! | `store` | a store in memory whose syncs the host completes |
//! | `files` | turns WAL batches and syncs of the store into effects on files |
//! | `reopen` | validates the files after a restart |
//! | `storage` | runs the tasks of the store |
//! | `send_queue` | the flow control of a connection |

mod files;
mod format;
mod reopen;
mod send_queue;
mod storage;
mod store;
#[cfg(test)]
mod tests;

use ring_core::Config;

pub use self::files::{FileEffect, Files};
pub use self::reopen::ReopenError;
pub use self::send_queue::SendQueue;
pub use self::storage::Storage;
use crate::error::Error;
use crate::net::udp::checksum;
pub use crate::node::retry::{Retry, RetryStep};
use crate::options::Options;
pub use crate::state::leases::table::LeaseTable;

/// The checksum that protects the datagrams of a cluster without keys.
pub struct DatagramChecksum(crc32fast::Hasher);

impl DatagramChecksum {
    /// The checksum for the cluster with this name.
    #[must_use]
    pub fn new(cluster: &str) -> Self {
        let mut name = crc32fast::Hasher::new();
        name.update(cluster.as_bytes());
        Self(name)
    }

    /// Appends the wire form of core's datagram to `out`.
    pub fn encode(&self, payload: &[u8], out: &mut Vec<u8>) {
        out.extend(checksum(&self.0, payload));
        out.extend(payload);
    }

    /// The payload of a datagram, unless it is corrupt or belongs to another cluster.
    #[must_use]
    pub fn decode<'a>(&self, datagram: &'a [u8]) -> Option<&'a [u8]> {
        let (sum, payload) = datagram.split_first_chunk()?;
        (*sum == checksum(&self.0, payload)).then_some(payload)
    }
}

/// Core's configuration for these options.
#[must_use]
pub fn config(options: &Options) -> Config {
    options.config(None)
}

/// Whether a long-running read repeats its call after this error.
#[must_use]
pub fn is_transient(error: &Error) -> bool {
    error.is_transient()
}

//! Reads that take many calls. Each is a state machine without I/O that holds the read's position.
//!
//! A driver submits [`Reader::action`], passes the reply to the reader's `on_reply`, and repeats
//! until the read is done. It keeps one call in flight. A failed call leaves the position as it
//! was.
//!
//! `on_reply` returns any reply that is not a page, such as a refusal, as its error. The driver
//! reports that reply as it would for a single call.
//!
//! | file | contents |
//! |---|---|
//! | `scan.rs` | the keys of a range, from one snapshot |
//! | `watch.rs` | the changes to a range of keys |
//! | `mirror.rs` | a copy of a range of keys, with several calls in flight and its own contract |
//! | `leader.rs` | the leaders of an election |
//! | `records.rs` | ranges and tails of a topic |

mod leader;
mod mirror;
mod records;
mod scan;
mod watch;

pub use leader::LeaderReader;
pub use mirror::{MirrorCall, MirrorCopy, MirrorEnd, MirrorReader};
pub use records::{RecordBatch, RecordReader};
pub use scan::{ScanReader, close_abandoned};
pub use watch::WatchReader;

use core::time::Duration;

use crate::call::Action;

/// The next call of a read.
pub trait Reader {
    /// The action that requests the next page.
    fn action(&self) -> Action;

    /// How long a replica may hold the call while nothing changes. Add it to the call's timeout.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether the read waits through outages, by repeating the call after a transient error.
    fn resumes(&self) -> bool {
        false
    }
}

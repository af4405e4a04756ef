//! The position of a watch.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::Reader;
use crate::call::{Action, Reply};
use crate::ids::Revision;
use crate::shard::command::{Changed, WATCH_WAIT, WatchLimit};

/// Reads the changes to a range of keys, without gaps or duplicates. It is never done.
#[derive(Clone, Debug)]
pub struct WatchReader {
    from: Bytes,
    to: Option<Bytes>,
    after: Option<Revision>,
    is_open: bool,
}

impl WatchReader {
    /// Watches the keys in `from..to` after a revision, or else after the current one.
    #[must_use]
    pub fn new(from: Bytes, to: Option<Bytes>, after: Option<Revision>) -> Self {
        Self { from, to, after, is_open: false }
    }

    /// The revision up to which all changes have been read, once it is known.
    #[must_use]
    pub fn revision(&self) -> Option<Revision> {
        self.after
    }

    /// Whether a replica has responded to this watch.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Returns the changes of a page, which may be empty.
    ///
    /// # Errors
    /// The reply, if it is [`Reply::Compacted`] or of another kind.
    pub fn on_reply(&mut self, reply: Reply) -> Result<Vec<Changed>, Box<Reply>> {
        let Reply::Changes { changes, upto, .. } = reply else { return Err(reply.into()) };
        self.after = Some(upto);
        self.is_open = true;
        Ok(changes)
    }
}

impl Reader for WatchReader {
    fn action(&self) -> Action {
        let limit = WatchLimit::Changes(if self.is_open { PAGE_CHANGES } else { 0 });
        Action::Watch { from: self.from.clone(), to: self.to.clone(), after: self.after, limit }
    }

    fn wait(&self) -> Duration {
        WATCH_WAIT * u32::from(self.after.is_some())
    }

    /// A watch that does not know its revision yet would miss the changes during the outage.
    fn resumes(&self) -> bool {
        self.after.is_some()
    }
}

/// The maximum number of changes in a page. A page is also limited to 1 MiB.
const PAGE_CHANGES: u32 = 1024;

//! The position of a scan.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::Reader;
use crate::call::{Action, Consistency, Reply};
use crate::ids::{CursorId, Revision, len_u64};

/// The action that releases the snapshot of a reply that nobody will read, if the reply holds one.
#[must_use]
pub fn close_abandoned(reply: &Reply) -> Option<Action> {
    let &Reply::Page { cursor: Some(cursor), .. } = reply else { return None };
    Some(Action::ScanClose { cursor })
}

/// Reads a range of keys from one snapshot. It does not resume, because an outage loses the
/// snapshot. However the scan ends, the driver submits the action of [`ScanReader::close`].
#[derive(Clone, Debug)]
pub struct ScanReader {
    from: Bytes,
    to: Option<Bytes>,
    reverse: bool,
    limit: u64,
    consistency: Consistency,
    page_keys: u64,
    count: u64,
    last: Option<Bytes>,
    cursor: Option<CursorId>,
    has_ended: bool,
    restarts: u32,
    revision: Option<Revision>,
    staleness: Option<Duration>,
}

impl ScanReader {
    /// Scans up to `limit` keys in `from..to`, in pages of up to `page_keys`.
    #[must_use]
    pub fn new(
        from: Bytes,
        to: Option<Bytes>,
        reverse: bool,
        limit: Option<u64>,
        consistency: Consistency,
        page_keys: u64,
    ) -> Self {
        Self {
            from,
            to,
            reverse,
            limit: limit.unwrap_or(u64::MAX),
            consistency,
            page_keys,
            count: 0,
            last: None,
            cursor: None,
            has_ended: false,
            restarts: 0,
            revision: None,
            staleness: None,
        }
    }

    /// Whether no page follows.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.has_ended || self.count >= self.limit
    }

    /// Whether the next page opens a local snapshot, and so sets [`ScanReader::staleness`].
    #[must_use]
    pub fn awaits_staleness(&self) -> bool {
        self.cursor.is_none() && self.consistency == Consistency::Local
    }

    /// The number of keys read.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The revision of the snapshot, or `None` before the first page.
    #[must_use]
    pub fn revision(&self) -> Option<Revision> {
        self.revision
    }

    /// The staleness bound of a local snapshot when it was opened, if known.
    #[must_use]
    pub fn staleness(&self) -> Option<Duration> {
        self.staleness
    }

    /// The inclusive start of the unread range, or its exclusive end for a reverse scan. `None`
    /// before the first key.
    #[must_use]
    pub fn resume_key(&self) -> Option<Bytes> {
        let last = self.last.as_ref()?;
        Some(if self.reverse { last.clone() } else { [&last[..], &[0]].concat().into() })
    }

    /// Returns the keys of a page, each with its value and revision.
    ///
    /// # Errors
    /// The reply, if it is of another kind.
    pub fn on_reply(&mut self, reply: Reply) -> Result<Vec<(Bytes, Bytes, Revision)>, Box<Reply>> {
        let Reply::Page { page, cursor, age, .. } = reply else { return Err(reply.into()) };
        if self.cursor.is_none() {
            self.staleness = age;
        }
        if let Some((key, _, _)) = page.items.last() {
            self.last = Some(key.clone());
        }
        self.revision = Some(page.revision);
        self.count += len_u64(page.items.len());
        self.cursor = cursor.filter(|_| page.more);
        self.has_ended = self.cursor.is_none();
        Ok(page.items)
    }

    /// Handles [`Failure::Interrupted`](crate::call::Failure::Interrupted), and returns whether the
    /// scan restarts. It does so a few times, and only if it has read no key.
    pub fn on_interrupted(&mut self) -> bool {
        self.cursor = None;
        self.restarts += 1;
        self.has_ended = self.last.is_some() || self.restarts > RESTARTS_MAX;
        !self.has_ended
    }

    /// Ends the scan. Returns the action that releases its snapshot, if it still has one.
    pub fn close(&mut self) -> Option<Action> {
        self.has_ended = true;
        self.cursor.take().map(|cursor| Action::ScanClose { cursor })
    }
}

impl Reader for ScanReader {
    fn action(&self) -> Action {
        let left = self.limit.saturating_sub(self.count);
        let limit = u32::try_from(left.min(self.page_keys)).unwrap_or(u32::MAX);
        match self.cursor {
            Some(cursor) => Action::ScanNext { cursor, limit },
            None => Action::Scan {
                from: self.from.clone(),
                to: self.to.clone(),
                reverse: self.reverse,
                limit,
                consistency: self.consistency,
            },
        }
    }
}

const RESTARTS_MAX: u32 = 3;

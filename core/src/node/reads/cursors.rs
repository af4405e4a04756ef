//! The scans for which the store may be keeping a snapshot. A snapshot keeps old versions of the
//! store's data alive, so an idle scan is closed.

use super::Context;
use super::pending::PendingRead;
use crate::config::Timers;
use crate::ids::{CursorId, MemberId};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::shard::command::{Answer, Query};
use crate::shard::task::StoreTask;
use crate::time::Instant;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Cursors(OrdMap<CursorId, OpenScan>);

impl Cursors {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn on_read(&mut self, now: Instant, read: &PendingRead, timers: &Timers) {
        if let Some(cursor) = read.cursor {
            self.0.insert(cursor, OpenScan { caller: read.caller, until: now + timers.cursor_ttl });
        }
    }

    /// Extends a scan's idle timeout after the store has returned a page. After the last of several
    /// pages, the store retains the changes of the range for one more `cursor_ttl`.
    pub(super) fn on_page(
        &mut self,
        now: Instant,
        read: &PendingRead,
        answer: &Answer,
        timers: &Timers,
    ) {
        let (caller, Some(cursor)) = (read.caller, read.cursor) else { return };
        // Keep the scan after `NoCursor`: the query may have been a duplicate, and the store may
        // still have the scan.
        let Answer::Page(page) = answer else { return };
        if page.more {
            let until = now + timers.cursor_idle(page.items.len());
            self.0.insert(cursor, OpenScan { caller, until });
        } else if (read.continues || read.is_deferred) && !read.closes {
            self.on_read(now, read, timers);
        } else {
            self.0.remove(&cursor);
        }
    }

    pub(super) fn close_idle(&mut self, cx: &mut Context<'_>) {
        let is_idle = |_: &CursorId, scan: &mut OpenScan| {
            if !cx.peers.is_reached(scan.caller) {
                scan.until = scan.until.min(cx.now + cx.config.timers.cursor_ttl);
            }
            scan.until <= cx.now
        };
        for (cursor, _) in self.0.extract_if(.., is_idle) {
            cx.out.push(Output::Store(StoreTask::CloseCursor { cursor }));
        }
    }
}

/// The scan that a query begins or continues.
pub(super) fn cursor_of(query: &Query) -> Option<CursorId> {
    match query {
        Query::Scan(scan) => Some(scan.cursor),
        Query::ScanNext { cursor, .. } | Query::ScanClose { cursor } => Some(*cursor),
        Query::Get { .. }
        | Query::Info { .. }
        | Query::Watch(_)
        | Query::Semaphore(_)
        | Query::Topic { .. }
        | Query::Backup { .. }
        | Query::Key { .. }
        | Query::Transactions => None,
    }
}

/// A scan between two pages, or shortly after its last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct OpenScan {
    caller: MemberId,
    /// When the idle scan is closed.
    until: Instant,
}

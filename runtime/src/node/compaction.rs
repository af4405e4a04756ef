//! A member's disk usage, and manual compaction.
//!
//! Both are implemented as requests (RPCs) to the member's `monitoring/` routes.

use std::time::Duration;

use ring_core::call::Failure;
use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::MemberId;

use super::Node;
use super::condition::disk_space;
use super::metrics::look;
use super::report::{DiskReport, SpaceReport};
use crate::error::Error;
use crate::request::{COMPACT, Request};
use crate::state::Shared;
use crate::state::store_control::Progress;

/// The size of a member's data directory. All fields are zero for a member without a data
/// directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskUsage {
    /// Bytes of the store's tables. A table that was replaced does not count, even if an open scan
    /// still reads it.
    pub store_bytes: u64,
    /// Bytes of the WAL.
    pub wal_bytes: u64,
    /// The size of the disk and how full it is. `None` if the member's system reports no size.
    pub space: Option<(DiskSpace, DiskLevel)>,
}

impl DiskUsage {
    /// Returns this node's disk usage. It is zero for a node without a data directory, although
    /// `ring_core` counts WAL bytes for such a node too.
    pub(crate) fn of(
        shared: &Shared,
        wal_bytes: u64,
        space: Option<(DiskSpace, DiskLevel)>,
    ) -> Self {
        let store = shared.store();
        store.map(|store| Self { store_bytes: store.bytes(), wal_bytes, space }).unwrap_or_default()
    }

    /// The total size of the store and the WAL, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.store_bytes.saturating_add(self.wal_bytes)
    }
}

/// The progress or the result of [`Node::compact`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Compaction {
    /// The member's size when the compaction began.
    pub before: DiskUsage,
    /// The member's current size.
    pub now: DiskUsage,
    /// The total size of the tables checked so far, in bytes.
    pub done_bytes: u64,
    /// The total size of the tables to check, in bytes. It is zero during the first phase. That
    /// phase compacts the tables that hold mostly deleted or overwritten data.
    pub total_bytes: u64,
    /// Whether some deleted data remains because the disk had no room to rewrite its table.
    pub lacks_space: bool,
}

impl Node {
    /// Returns the disk usage of a member, which may be this one.
    ///
    /// # Errors
    /// See [`Node::request`].
    pub async fn disk_usage(&self, member: MemberId) -> Result<DiskUsage, Error> {
        Ok(self.member_report(member).await?.disk_usage())
    }

    /// Removes all deleted and overwritten data from a member's disk now, and compacts its WAL.
    /// Calls `on_progress` up to ten times per second, and resolves when the member is done. The
    /// member keeps serving calls, and finishes even if this future is dropped.
    ///
    /// Members reclaim most space automatically. This call needs
    /// [`Right::Admin`](crate::security::Right).
    ///
    /// # Errors
    /// [`Failure::OutcomeUnknown`] if the member restarted in the meantime; call again.
    /// See also [`Node::request`].
    pub async fn compact(
        &self,
        member: MemberId,
        mut on_progress: impl FnMut(&Compaction),
    ) -> Result<Compaction, Error> {
        let first = self.member_report(member).await?.disk;
        let mut request = Request::new(COMPACT);
        loop {
            let state: DiskReport = self.request_report(member, request).await?;
            if state.start != first.start {
                return Err(Failure::OutcomeUnknown.into());
            }
            let compaction = Compaction {
                before: first.usage(),
                now: state.usage(),
                done_bytes: state.compaction_done_bytes,
                total_bytes: state.compaction_total_bytes,
                lacks_space: state.compaction_lacks_space,
            };
            if !state.compacting {
                return Ok(compaction);
            }
            on_progress(&compaction);
            request = Request::new(COMPACT).body(FOLLOW);
        }
    }
}

impl DiskReport {
    pub(crate) async fn of(shared: &Shared) -> Result<Self, Error> {
        let closed = || Error::from(Failure::Closed { maybe: false });
        // Read the store's state first, and then the WAL's. The store requests the WAL compaction
        // before it finishes its own, so at least one of the two appears busy while work remains.
        let store = shared.store();
        let progress = store.map(|store| store.progress().ok_or_else(closed)).transpose()?;
        let (is_running, Progress { done_bytes, total_bytes, lacks_space }) =
            progress.unwrap_or_default();
        let (wal_bytes, compacts_wal, space) = look(shared, |view, now| {
            (view.status(now).log_bytes, view.compacts_wal(), disk_space(view))
        })
        .await?;
        let usage = DiskUsage::of(shared, wal_bytes, space);
        Ok(Self {
            space: usage.space.map(SpaceReport::from),
            start: shared.start,
            store_bytes: usage.store_bytes,
            wal_bytes: usage.wal_bytes,
            compacting: is_running || compacts_wal,
            compaction_done_bytes: done_bytes,
            compaction_total_bytes: total_bytes,
            compaction_lacks_space: lacks_space,
        })
    }

    /// Handles `monitoring/compact`: begins a compaction unless the body is `follow`, and responds
    /// after a pause.
    pub(crate) async fn after_compact(shared: &Shared, body: &[u8]) -> Result<Self, Error> {
        if let Some(store) = shared.store() {
            if body != FOLLOW.as_bytes() {
                store.compact();
            }
            crate::sys::time::sleep(PROGRESS_PAUSE).await;
        }
        Self::of(shared).await
    }
}

const FOLLOW: &str = "follow";
const PROGRESS_PAUSE: Duration = Duration::from_millis(100);

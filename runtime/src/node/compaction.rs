//! A member's disk usage, and manual compaction.
//!
//! Both are implemented as requests (RPCs) to the member's `monitoring/` routes. The disk usage is
//! part of the response to `monitoring/info`, which every release serves. If a response lacks the
//! disk usage, the member runs an older release and is never sent `monitoring/compact`.

use std::str::FromStr;
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::MemberId;

use super::Node;
use super::condition::disk_space;
use super::metrics::look;
use crate::error::Error;
use crate::request::{COMPACT, INFO, Request};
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
    /// The size of the disk and how full it is. `None` if the member runs release 0.3.0, or its
    /// system reports no size.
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
        let store = shared.store.get();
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
    /// [`Failure::Older`] if the member runs release 0.2.0 or older. See also [`Node::request`].
    pub async fn disk_usage(&self, member: MemberId) -> Result<DiskUsage, Error> {
        Ok(self.disk_state(member, Request::new(INFO)).await?.usage)
    }

    /// Removes all deleted and overwritten data from a member's disk now, and compacts its WAL.
    /// Calls `on_progress` up to ten times per second, and resolves when the member is done. The
    /// member keeps serving calls, and finishes even if this future is dropped.
    ///
    /// Members reclaim most space automatically. This call needs
    /// [`Right::Admin`](crate::security::Right).
    ///
    /// # Errors
    /// [`Failure::Older`] if the member runs release 0.2.0 or older; the call then has no effect.
    /// [`Failure::OutcomeUnknown`] if the member restarted in the meantime; call again.
    /// See also [`Node::request`].
    pub async fn compact(
        &self,
        member: MemberId,
        mut on_progress: impl FnMut(&Compaction),
    ) -> Result<Compaction, Error> {
        let first = self.disk_state(member, Request::new(INFO)).await?;
        let mut request = Request::new(COMPACT);
        loop {
            let state = self.disk_state(member, request).await?;
            if state.start != first.start {
                return Err(Failure::OutcomeUnknown.into());
            }
            let Progress { done_bytes, total_bytes, lacks_space } = state.progress;
            let (before, now) = (first.usage, state.usage);
            let compaction = Compaction { before, now, done_bytes, total_bytes, lacks_space };
            if !state.is_compacting {
                return Ok(compaction);
            }
            on_progress(&compaction);
            request = Request::new(COMPACT).body(FOLLOW);
        }
    }

    async fn disk_state(&self, member: MemberId, request: Request) -> Result<DiskState, Error> {
        let response = self.request_to(member, request).await?;
        DiskState::parse(&String::from_utf8_lossy(&response.body)).ok_or(Failure::Older.into())
    }
}

/// A member's report of its disk usage and compaction progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskState {
    /// A random number that changes when the member restarts.
    start: u32,
    usage: DiskUsage,
    is_compacting: bool,
    progress: Progress,
}

impl DiskState {
    pub(crate) async fn of(shared: &Shared) -> Result<Self, Error> {
        let closed = || Error::from(Failure::Closed { maybe: false });
        // Read the store's state first, and then the WAL's. The store requests the WAL compaction
        // before it finishes its own, so at least one of the two appears busy while work remains.
        let store = shared.store.get();
        let progress = store.map(|store| store.progress().ok_or_else(closed)).transpose()?;
        let (is_running, progress) = progress.unwrap_or_default();
        let (wal_bytes, compacts_wal, space) = look(shared, |view, now| {
            (view.status(now).log_bytes, view.compacts_wal(), disk_space(view))
        })
        .await?;
        let usage = DiskUsage::of(shared, wal_bytes, space);
        Ok(Self { start: shared.start, usage, is_compacting: is_running || compacts_wal, progress })
    }

    /// Handles `monitoring/compact`: begins a compaction unless the body is `follow`, and responds
    /// after a pause.
    pub(crate) async fn after_compact(shared: &Shared, body: &[u8]) -> Result<Self, Error> {
        if let Some(store) = shared.store.get() {
            if body != FOLLOW.as_bytes() {
                store.compact();
            }
            crate::sys::time::sleep(PROGRESS_PAUSE).await;
        }
        Self::of(shared).await
    }

    /// Formats the state as the fields of a JSON object, without the braces.
    pub(crate) fn json(&self) -> String {
        let Self {
            start, usage: DiskUsage { store_bytes, wal_bytes, space }, is_compacting, ..
        } = self;
        let Progress { done_bytes, total_bytes, lacks_space } = self.progress;
        let space = space.map_or_else(String::new, |(DiskSpace { free_bytes, total_bytes, .. }, level)| {
            let level = LEVELS.iter().position(|known| *known == level).unwrap_or(0);
            format!("\"free_bytes\":{free_bytes},\"total_bytes\":{total_bytes},\"disk_level\":{level},")
        });
        format!(
            "{space}\"start\":{start},\"store_bytes\":{store_bytes},\"wal_bytes\":{wal_bytes},\
             \"compacting\":{is_compacting},\"compaction_done_bytes\":{done_bytes},\
             \"compaction_total_bytes\":{total_bytes},\"compaction_lacks_space\":{lacks_space}"
        )
    }

    fn parse(json: &str) -> Option<Self> {
        let space = || {
            let disk = DiskSpace::new(field(json, "free_bytes")?, field(json, "total_bytes")?);
            Some((disk, *LEVELS.get(field::<usize>(json, "disk_level")?)?))
        };
        Some(Self {
            start: field(json, "start")?,
            usage: DiskUsage {
                store_bytes: field(json, "store_bytes")?,
                wal_bytes: field(json, "wal_bytes")?,
                space: space(),
            },
            is_compacting: field(json, "compacting")?,
            progress: Progress {
                done_bytes: field(json, "compaction_done_bytes")?,
                total_bytes: field(json, "compaction_total_bytes")?,
                lacks_space: field(json, "compaction_lacks_space")?,
            },
        })
    }
}

/// Parses a number or boolean field of a flat JSON object. Text inside a string value cannot match
/// the name, because quotes inside a string are escaped.
pub(super) fn field<T: FromStr>(json: &str, name: &str) -> Option<T> {
    let (_, rest) = json.split_once(&format!("\"{name}\":"))?;
    rest.split([',', '}']).next()?.parse().ok()
}

/// Splits a field that is an array of flat objects, whose strings contain no brackets or braces.
pub(super) fn objects<'a>(json: &'a str, name: &str) -> Option<Vec<&'a str>> {
    let (_, rest) = json.split_once(&format!("\"{name}\":["))?;
    Some(rest.split_once(']')?.0.split_terminator('}').collect())
}

/// A level is reported as its index in this list.
const LEVELS: [DiskLevel; 4] =
    [DiskLevel::Normal, DiskLevel::Full, DiskLevel::Critical, DiskLevel::Exhausted];
const FOLLOW: &str = "follow";
const PROGRESS_PAUSE: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_parsed_from_its_json_and_not_from_that_of_an_older_member() {
        let state = DiskState {
            start: 1,
            usage: DiskUsage {
                store_bytes: 2,
                wal_bytes: 3,
                space: Some((DiskSpace::new(6, 7), DiskLevel::Normal)),
            },
            is_compacting: true,
            progress: Progress { done_bytes: 4, total_bytes: 5, lacks_space: true },
        };
        let older = r#"{"id":"1","name":"\"start\":7,","version":"0.2.0","routes":3"#;
        assert_eq!(DiskState::parse(&format!("{older},{}}}", state.json())), Some(state));
        assert_eq!(DiskState::parse(&format!("{older}}}")), None);
    }
}

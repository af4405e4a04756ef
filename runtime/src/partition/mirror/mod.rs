//! Mirrors: copies of a key range in this process's memory. Core's `MirrorReader` has the protocol.
//!
//! | file | contents |
//! |---|---|
//! | `follow.rs` | the task that drives the reader, and publishes each copy |
//! | `items.rs` | iteration |

mod follow;
mod items;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::ids::Revision;
use ring_core::reader::{MirrorCopy, MirrorReader};
use ring_core::time::Instant;

use self::follow::{Follower, Published};
pub use self::items::MirrorItems;
use super::scan::Range;
use super::{Partition, Value};
use crate::error::mirror::MirrorError;

/// A copy of a key range in memory, which follows the changes of its partition. Reads are
/// synchronous, and never wait for I/O or for another thread's work.
///
/// A mirror is always one committed state of its range. It never shows part of a batch or of a
/// transaction, and never returns to an earlier state. It lags behind the partition, also behind
/// this program's own writes: see [`Mirror::refresh`] and [`Mirror::staleness`].
///
/// Reads omit a key whose TTL or time has passed, also in an outage. Ephemeral keys stay.
///
/// Clones share the copy. It is released by [`Mirror::close`], or when the last clone is dropped.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let settings = node.partition("settings");
/// let mirror = settings.mirror(libring::Range::all()).await?;
///
/// settings.put("theme", "dark").await?;
/// mirror.refresh().await?;
/// assert_eq!(mirror.get("theme")?.map(|found| found.value), Some("dark".into()));
/// # Ok(())
/// # }
/// ```
pub struct Mirror {
    inner: Arc<Inner>,
    deadline: Duration,
    /// The revision that [`Mirror::changed`] has last returned, or that of the load.
    seen: AtomicU64,
}

/// The options of [`Partition::mirror_with`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorOptions {
    max_bytes: u64,
    max_staleness: Option<Duration>,
}

/// What the clones of a mirror share.
struct Inner {
    partition: Partition,
    from: Bytes,
    to: Option<Bytes>,
    max_staleness: Option<Duration>,
    published: Arc<Published>,
}

impl Partition {
    /// Loads a range of keys into memory, and keeps it current. The mirror serves through outages,
    /// and may take 64 MiB.
    ///
    /// # Errors
    /// See [`Partition::mirror_with`].
    pub async fn mirror(&self, range: Range) -> Result<Mirror, MirrorError> {
        self.mirror_with(range, MirrorOptions::new()).await
    }

    /// Like [`Partition::mirror`], with options. The deadline applies to each page of the load.
    ///
    /// # Errors
    /// [`MirrorError::TooLarge`], or [`MirrorError::Call`] if a read fails. A range that is
    /// reversed or limited is refused, and so is a `max_staleness` below 1 s.
    pub async fn mirror_with(
        &self,
        range: Range,
        options: MirrorOptions,
    ) -> Result<Mirror, MirrorError> {
        let MirrorOptions { max_bytes, max_staleness } = options;
        let invalid = |what| Err(MirrorError::Call(Refused::Invalid { what }.into()));
        if range.reverse || range.limit.is_some() {
            return invalid("a mirror of a range that is reversed or limited");
        }
        if max_staleness.is_some_and(|max| max < MAX_STALENESS_MIN) {
            return invalid("a mirror's maximum staleness below 1 s");
        }
        let (from, to) = (range.from, range.to);
        let reader = MirrorReader::new(from.clone(), to.clone(), max_bytes, max_staleness);
        let published = Follower::spawn(self, reader, max_bytes)?;
        let inner = Arc::new(Inner { partition: self.clone(), from, to, max_staleness, published });
        let loaded = inner.published.until(|copy| Some(copy.revision)).await?;
        let mirror = Mirror { inner, deadline: self.deadline, seen: AtomicU64::new(loaded.0) };
        // A long load is stale when it ends.
        if max_staleness.is_some_and(|max| mirror.staleness().is_ok_and(|age| age > max / 2)) {
            mirror.refresh().await?;
        }
        Ok(mirror)
    }
}

impl Mirror {
    /// Returns the value of a key, or `None` if the key does not exist.
    ///
    /// # Errors
    /// [`MirrorError::OutOfRange`], [`MirrorError::Stale`], or the error that has ended the mirror.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>, MirrorError> {
        self.get_with(key.as_ref(), |found| {
            found.map(|(value, revision)| Value { value: value.clone(), revision: *revision })
        })
    }

    /// Like [`Mirror::get`], but lends the value to `read`, which must not use the mirror.
    #[doc(hidden)]
    pub fn get_with<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(Option<&(Bytes, Revision)>) -> T,
    ) -> Result<T, MirrorError> {
        let Inner { from, to, .. } = &*self.inner;
        if *key < from[..] || to.as_ref().is_some_and(|to| *key >= to[..]) {
            return Err(MirrorError::OutOfRange);
        }
        self.read(|copy| read(copy.get(key, || self.now())))
    }

    /// Iterates over the mirrored keys within `range`, in order. The iteration sees the present
    /// state, however long it takes, and delays no change.
    ///
    /// # Errors
    /// [`MirrorError::OutOfRange`] if `range` lies entirely outside the mirrored range, or any
    /// error of [`Mirror::len`].
    pub fn scan(&self, range: Range) -> Result<MirrorItems, MirrorError> {
        let Inner { from, to, .. } = &*self.inner;
        let ends_before = range.to.as_ref().is_some_and(|end| end <= from);
        if ends_before || to.as_ref().is_some_and(|to| range.from >= to) {
            return Err(MirrorError::OutOfRange);
        }
        Ok(MirrorItems::new(self.read(MirrorCopy::clone)?, range, self.now()))
    }

    /// Returns the number of keys.
    ///
    /// # Errors
    /// [`MirrorError::Stale`], or the error that has ended the mirror.
    pub fn len(&self) -> Result<usize, MirrorError> {
        // Counting many expired keys takes time, for which no change may wait.
        Ok(self.read(MirrorCopy::clone)?.count(self.now()))
    }

    /// Returns whether the range has no keys.
    ///
    /// # Errors
    /// See [`Mirror::len`].
    pub fn is_empty(&self) -> Result<bool, MirrorError> {
        Ok(self.len()? == 0)
    }

    /// Returns the revision of the present state: that of its last change, or of its load.
    ///
    /// # Errors
    /// The mirror has ended.
    pub fn revision(&self) -> Result<Revision, MirrorError> {
        self.inner.published.read(|copy| copy.revision)
    }

    /// Returns a bound on staleness: the mirror has every write that was acknowledged longer ago
    /// than this. On a healthy cluster it stays below about 5 s, or a third of `max_staleness`,
    /// although changes arrive within a round trip. It grows during an outage.
    ///
    /// # Errors
    /// The mirror has ended.
    pub fn staleness(&self) -> Result<Duration, MirrorError> {
        self.inner.published.read(|copy| self.staleness_of(copy))
    }

    /// Waits until the mirror has every write that was acknowledged before this call. Concurrent
    /// calls share their round trips.
    ///
    /// # Errors
    /// [`MirrorError::Call`] at the deadline, after which the mirror still works; or the error that
    /// has ended the mirror.
    pub async fn refresh(&self) -> Result<(), MirrorError> {
        let Inner { partition, published, .. } = &*self.inner;
        let number = published.request_refresh()?;
        let refreshed = published.until(|copy| (copy.refreshes >= number).then_some(()));
        tokio::select! {
            biased;
            result = refreshed => result,
            () = partition.node.alarm(self.deadline) => {
                // The alarm also ends when the node closes.
                published.read(|_| ())?;
                Err(MirrorError::Call(Failure::Deadline.into()))
            }
        }
    }

    /// Waits for a state that is newer than the one that this method last returned, or than the
    /// load, and returns its revision. A loop that reads the mirror after each call therefore
    /// misses no last change. Each clone keeps its own position. Cancel safe.
    ///
    /// # Errors
    /// The mirror has ended.
    pub async fn changed(&self) -> Result<Revision, MirrorError> {
        let revision = self.changed_after(Revision(self.seen.load(Ordering::Relaxed))).await?;
        self.seen.fetch_max(revision.0, Ordering::Relaxed);
        Ok(revision)
    }

    /// Waits until [`Mirror::revision`] exceeds `revision`, and returns it. Cancel safe.
    ///
    /// # Errors
    /// The mirror has ended.
    pub async fn changed_after(&self, revision: Revision) -> Result<Revision, MirrorError> {
        self.inner.published.until(|copy| Some(copy.revision).filter(|it| *it > revision)).await
    }

    /// Returns a clone whose [`Mirror::refresh`] uses `deadline`.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// Ends the mirror for all clones, and releases its memory. Open iterations continue.
    pub fn close(&self) {
        self.inner.published.end(MirrorError::Closed);
    }

    /// Reads the copy, unless it is too stale.
    fn read<T>(&self, read: impl FnOnce(&MirrorCopy) -> T) -> Result<T, MirrorError> {
        self.inner.published.read(|copy| {
            if let Some(max_staleness) = self.inner.max_staleness
                && let staleness = self.staleness_of(copy)
                && staleness > max_staleness
            {
                return Err(MirrorError::Stale { staleness, max_staleness });
            }
            Ok(read(copy))
        })?
    }

    fn staleness_of(&self, copy: &MirrorCopy) -> Duration {
        self.now().since(copy.confirmed)
    }

    fn now(&self) -> Instant {
        self.inner.partition.shared().clock.instant()
    }
}

impl Clone for Mirror {
    fn clone(&self) -> Self {
        let seen = AtomicU64::new(self.seen.load(Ordering::Relaxed));
        Self { inner: Arc::clone(&self.inner), deadline: self.deadline, seen }
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror")
            .field("partition", &self.inner.partition.name())
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.published.end(MirrorError::Closed);
    }
}

impl MirrorOptions {
    /// The defaults: 64 MiB, and no bound on staleness.
    #[must_use]
    pub fn new() -> Self {
        Self { max_bytes: 64 << 20, max_staleness: None }
    }

    /// Ends the mirror with [`MirrorError::TooLarge`] when its keys and values, plus 128 bytes for
    /// each key, exceed this size.
    #[must_use]
    pub fn max_bytes(self, max_bytes: u64) -> Self {
        Self { max_bytes, ..self }
    }

    /// Fails reads with [`MirrorError::Stale`] while [`Mirror::staleness`] exceeds this bound,
    /// which is at least 1 s. Set it for data that must not outlive its removal, such as tokens
    /// that can be revoked.
    #[must_use]
    pub fn max_staleness(self, max_staleness: Duration) -> Self {
        Self { max_staleness: Some(max_staleness), ..self }
    }
}

impl Default for MirrorOptions {
    fn default() -> Self {
        Self::new()
    }
}

const MAX_STALENESS_MIN: Duration = Duration::from_secs(1);

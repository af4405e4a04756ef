//! Scans: paged reads of a key range from one snapshot of a partition.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use ring_core::call::{Consistency, Failure};
use ring_core::ids::{Revision, len_u64};
use ring_core::reader::ScanReader;

use super::Partition;
use crate::error::Error;
use crate::error::reader::ScanError;
use crate::key::IntoKey;
use crate::node::fetch::Fetch;
use crate::state::calls::wrong;
use crate::sys::stream::try_unfold;

/// A key-value pair returned by a scan.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Item {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision of the key's last change.
    pub revision: Revision,
}

/// The keys that a scan reads. The default is all keys.
#[derive(Clone, Debug, Eq, Default)]
pub struct Range {
    pub(crate) from: Bytes,
    pub(crate) to: Option<Bytes>,
    pub(crate) reverse: bool,
    pub(crate) limit: Option<u64>,
    consistency: Consistency,
    /// `from` and `to` select only among the keys with this prefix.
    prefix: Bytes,
}

impl Range {
    /// Every key.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// The keys that begin with `prefix`.
    #[must_use]
    pub fn prefix<M>(prefix: impl IntoKey<M>) -> Self {
        let prefix = prefix.into_key();
        Self { from: prefix.clone(), to: Self::after_prefix(&prefix), prefix, ..Self::default() }
    }

    /// Returns the smallest key greater than all keys that begin with `prefix`, or `None` if there
    /// is no such key.
    #[must_use]
    pub fn after_prefix(prefix: &[u8]) -> Option<Bytes> {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
        let mut next = prefix.get(..=last)?.to_vec();
        *next.last_mut()? += 1;
        Some(next.into())
    }

    /// Starts the range at `key` (inclusive), but not before its prefix.
    #[must_use]
    pub fn from<M>(self, key: impl IntoKey<M>) -> Self {
        Self { from: key.into_key().max(self.prefix.clone()), ..self }
    }

    /// Ends the range at `key` (exclusive), but not after its prefix.
    #[must_use]
    pub fn to<M>(self, key: impl IntoKey<M>) -> Self {
        let key = key.into_key();
        let end = Self::after_prefix(&self.prefix).filter(|end| *end < key);
        Self { to: end.or(Some(key)), ..self }
    }

    /// Reads the range in descending order.
    #[must_use]
    pub fn reverse(self) -> Self {
        Self { reverse: true, ..self }
    }

    /// Limits the number of keys returned.
    #[must_use]
    pub fn limit(self, keys: u64) -> Self {
        Self { limit: Some(keys), ..self }
    }

    /// Sets the read consistency.
    #[must_use]
    pub fn consistency(self, consistency: Consistency) -> Self {
        Self { consistency, ..self }
    }
}

/// Ranges with the same bounds and options are equal, whether or not a prefix gave the bounds.
impl PartialEq for Range {
    fn eq(&self, other: &Self) -> bool {
        let Self { from, to, reverse, limit, consistency, prefix: _ } = self;
        *from == other.from
            && *to == other.to
            && *reverse == other.reverse
            && *limit == other.limit
            && *consistency == other.consistency
    }
}

/// A scan in progress, which fetches one page at a time. [`Scan::next`] is cancel safe: dropping
/// its future loses no key.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let files = node.partition("files");
/// files.put("ada/notes", "1843").await?;
/// files.put("bob/notes", "1978").await?;
///
/// let mut scan = files.scan(libring::Range::prefix("ada/"));
/// while let Some(item) = scan.next().await? {
///     assert_eq!(item.value, "1843");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Scan {
    partition: Partition,
    reader: ScanReader,
    fetch: Fetch,
    /// Items fetched but not yet returned.
    page: VecDeque<(Bytes, Bytes, Revision)>,
}

impl Scan {
    pub(crate) fn new(partition: Partition, range: Range) -> Self {
        let Range { from, to, reverse, limit, consistency, prefix: _ } = range;
        let page_keys = len_u64(partition.shared().options.limits.scan_keys);
        let reader = ScanReader::new(from, to, reverse, limit, consistency, page_keys);
        Self { partition, reader, fetch: Fetch::default(), page: VecDeque::new() }
    }

    /// Returns the next key, or `None` at the end of the range.
    ///
    /// # Errors
    /// [`ScanError::Interrupted`] if the snapshot is gone. Any error ends the scan.
    pub async fn next(&mut self) -> Result<Option<Item>, ScanError> {
        while self.page.is_empty() && !self.reader.is_done() {
            let fetched = self.fetch_page().await;
            if fetched.is_err() || self.reader.is_done() {
                self.close();
            }
            fetched?;
        }
        Ok(self.page.pop_front().map(|(key, value, revision)| Item { key, value, revision }))
    }

    /// Converts the scan to a [`Stream`], which ends after its first error.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = Result<Item, ScanError>> + Send + Unpin + 'static {
        try_unfold(self, |mut scan| async move { (scan.next().await.transpose(), scan) })
    }

    /// The revision of the scan's snapshot, or `None` before the first page.
    #[must_use]
    pub fn revision(&self) -> Option<Revision> {
        self.reader.revision()
    }

    /// The staleness bound of a scan with [`Consistency::Local`], as in
    /// [`Local::staleness`](crate::Local::staleness). Available after the first key; `None` if
    /// unknown.
    #[must_use]
    pub fn staleness(&self) -> Option<Duration> {
        self.reader.staleness()
    }

    async fn fetch_page(&mut self) -> Result<(), ScanError> {
        let Partition { node, name, deadline, .. } = &self.partition;
        match self.fetch.reply(node, name, *deadline, &self.reader).await {
            Ok(reply) => {
                let items = self.reader.on_reply(reply).or_else(|other| wrong(&other));
                self.page = items.map_err(ScanError::Call)?.into();
                Ok(())
            }
            Err(Error::Failed(Failure::Interrupted)) if self.reader.on_interrupted() => Ok(()),
            Err(error @ Error::Failed(Failure::Interrupted)) => match self.reader.resume_key() {
                Some(resume) => Err(ScanError::Interrupted { resume }),
                None => Err(ScanError::Call(error)),
            },
            Err(error) => Err(ScanError::Call(error)),
        }
    }

    /// Ends the scan, and releases its snapshot.
    fn close(&mut self) {
        if let Some(action) = self.reader.close() {
            // Best effort: if the call fails, the snapshot expires after its idle timeout.
            let _: Result<_, Error> = self.partition.ask(action);
        }
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_next_one() {
        assert_eq!(Range::after_prefix(b"ab"), Some(Bytes::from_static(b"ac")));
        assert_eq!(Range::after_prefix(b"a\xff\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(Range::after_prefix(b"\xff"), None);
        assert_eq!(Range::after_prefix(b""), None);
    }

    #[test]
    fn a_range_is_built_step_by_step() {
        let range = Range::prefix("a").reverse().limit(3).consistency(Consistency::Local);
        assert_eq!((&*range.from, range.to.as_deref()), (&b"a"[..], Some(&b"b"[..])));
        assert!(range.reverse);
        assert_eq!(range.limit, Some(3));
        assert_eq!(Range::all().from("x").to("y"), Range::default().to("y").from("x"));
    }
}

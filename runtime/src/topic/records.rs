//! Paged reads of a topic's records. A *range* has fixed bounds, and a *tail* follows new records.

use std::collections::VecDeque;
use std::ops::RangeBounds;

use futures_core::Stream;
use ring_core::ids::len_u64;
use ring_core::reader::RecordReader;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::{Offset, Position};
use ring_core::shard::topic::query::Log;

use super::{Topic, accepted};
use crate::error::Error;
use crate::node::fetch::Fetch;
use crate::state::calls::wrong;
use crate::sys::stream::try_unfold;

/// A record of a topic. This is an alias of [`Log`].
pub type Record = Log;

/// The id of a record within its topic. This is an alias of [`LogId`](crate::LogId).
pub type RecordId = ring_core::shard::topic::id::LogId;

/// A reader of the records in a range or tail of a topic. This is an alias of [`Logs`].
pub type Records = Logs;

/// A stream of one topic's records, in order and without duplicates. It buffers one page at a time.
/// [`Logs::next`] is cancel safe: dropping its future loses no record.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let orders = node.topic("orders");
/// orders.commit("tea").await?;
/// let mut tail = orders.tail(libring::Offset::Live).await?;
///
/// orders.commit("milk").await?;
/// assert_eq!(tail.next().await?.expect("a tail has no end").body, "milk");
/// assert_eq!(orders.range(..).collect().await?.len(), 2);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "nothing is read before `next`"]
pub struct Logs {
    topic: Topic,
    reader: RecordReader,
    fetch: Fetch,
    /// The number of records that may still be returned.
    left: u64,
    /// Records fetched but not yet returned.
    page: VecDeque<(Log, Headers)>,
}

impl Topic {
    /// Reads the records between two positions, oldest first. The range covers the records
    /// committed before its first read. `..` selects all records, and a range that ends before it
    /// begins is empty. If it begins at the id or the `seq` of a removed record, the read fails
    /// with [`TopicError::Collected`]. A range from `seq` 0 begins at the oldest kept record.
    pub fn range(&self, bounds: impl RangeBounds<Position>) -> Logs {
        self.between(bounds, false)
    }

    /// Reads the same records as [`Topic::range`] with the same bounds, newest first.
    pub fn revrange(&self, bounds: impl RangeBounds<Position>) -> Logs {
        self.between(bounds, true)
    }

    /// Follows the topic from `offset`, including future records. The topic need not exist yet.
    /// Unlike a proc, a tail does not prevent pruning. Once this call has returned, the tail waits
    /// through an outage of any length and resumes at its position.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn tail(&self, offset: Offset) -> Result<Logs, Error> {
        let mut tail = self.logs(RecordReader::tail(offset));
        while tail.reader.is_opening() {
            tail.fetch_page().await?;
        }
        Ok(tail)
    }

    fn between(&self, bounds: impl RangeBounds<Position>, reverse: bool) -> Logs {
        let from = bounds.start_bound().cloned();
        let to = bounds.end_bound().cloned();
        self.logs(RecordReader::range(from, to, reverse))
    }

    fn logs(&self, reader: RecordReader) -> Logs {
        let topic = self.clone();
        let page = VecDeque::new();
        Logs { topic, reader, fetch: Fetch::default(), left: u64::MAX, page }
    }
}

impl Logs {
    /// Limits the number of records returned.
    pub fn limit(mut self, left: u64) -> Self {
        self.reader.set_limit(left.saturating_sub(len_u64(self.page.len())));
        Self { left, ..self }
    }

    /// Makes a tail report an outage as an error after the topic's deadline, as a range does,
    /// instead of waiting through it.
    pub fn without_retry(mut self) -> Self {
        self.reader.disable_retries();
        self
    }

    /// Returns the next record, or `None` at the end. A tail waits for new records.
    ///
    /// # Errors
    /// [`TopicError::NoTopic`] for a range of a topic that has never had a record.
    /// [`TopicError::Collected`] if records were pruned before they were read. After any error, the
    /// next call continues the read, except that [`TopicError::Deleted`] ends a tail.
    pub async fn next(&mut self) -> Result<Option<Log>, Error> {
        Ok(self.next_with_headers().await?.map(|(log, _)| log))
    }

    /// Like [`Logs::next`], but also returns the record's headers.
    ///
    /// # Errors
    /// The same as [`Logs::next`].
    pub async fn next_with_headers(&mut self) -> Result<Option<(Log, Headers)>, Error> {
        while self.left > 0 {
            if let Some(record) = self.page.pop_front() {
                self.left -= 1;
                return Ok(Some(record));
            }
            if self.reader.is_done() {
                break;
            }
            self.fetch_page().await?;
        }
        Ok(None)
    }

    /// Whether [`Logs::next`] can return a buffered record without waiting.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.left > 0 && !self.page.is_empty()
    }

    /// Reads all remaining records into memory.
    ///
    /// # Errors
    /// The same as [`Logs::next`].
    pub async fn collect(mut self) -> Result<Vec<Log>, Error> {
        let mut all = Vec::new();
        while let Some(log) = self.next().await? {
            all.push(log);
        }
        Ok(all)
    }

    /// Converts the reader to a [`Stream`], which ends after its first error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Log, Error>> + Send + Unpin + 'static {
        try_unfold(self, |mut records| async move { (records.next().await.transpose(), records) })
    }

    /// Like [`Logs::into_stream`], with the headers of each record.
    pub fn into_stream_with_headers(
        self,
    ) -> impl Stream<Item = Result<(Log, Headers), Error>> + Send + Unpin + 'static {
        try_unfold(self, |mut records| async move {
            (records.next_with_headers().await.transpose(), records)
        })
    }

    async fn fetch_page(&mut self) -> Result<(), Error> {
        let Topic { node, name, deadline } = &self.topic;
        let reply = self.fetch.reply(&node.inner, name, *deadline, &self.reader).await?;
        let batch = self.reader.on_reply(reply).or_else(|other| wrong(&accepted(*other)?))?;
        self.page = batch.records.into();
        if batch.follows_gap {
            return Err(TopicError::Collected.into());
        }
        Ok(())
    }
}

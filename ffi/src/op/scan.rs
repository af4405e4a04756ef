//! Converts the pages of scans, watches, observers, ranges and tails to events.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use libring::errors::TopicError;
use libring::raw::{Action, Reply, TopicOutcome};
use libring::{Changed, Error, Failure, WatchError};
use ring_core::ids::len_u64;
use ring_core::reader::{LeaderReader, Reader, RecordReader, ScanReader, WatchReader};
use ring_core::shard::command::WATCH_WAIT;
use ring_core::shard::topic::headers::Headers;

use super::Command;
use super::input::Input;
use super::topic::encode::record;
use crate::error::Fault;
use crate::header::status;
use crate::header::topic::RING_EV_LOG;
use crate::header::types::{
    RING_EV_CHANGED, RING_EV_DONE, RING_EV_ELECTED, RING_EV_ITEM, RING_EV_REMOVED,
    RING_EV_STALENESS, RING_EV_WATCHING,
};
use crate::node::event::{failed, staleness};
use crate::queue::Event;

/// The position of a paginated operation.
#[derive(Clone, Debug)]
pub(crate) enum Paging {
    Scan(ScanReader),
    Watch(WatchReader),
    Election(LeaderReader),
    Records { reader: RecordReader, has_headers: bool },
}

impl Paging {
    /// The command of a watch or an observer. A replica delays its response while nothing changes,
    /// so the timeout of a page must exceed that delay.
    pub(super) fn waiting_for_changes(self, input: &mut Input<'_>) -> Command {
        input.timeout = input.timeout.map(|timeout| timeout.max(WATCH_WAIT.saturating_mul(2)));
        Command::Pages(self)
    }

    /// The action that requests the next page.
    pub(crate) fn action(&self) -> Action {
        self.reader().action()
    }

    /// The timeout for one page. `limit` is the operation's own timeout, and `default` is the
    /// node's.
    pub(crate) fn timeout(&self, limit: Option<Duration>, default: Duration) -> Duration {
        if let Self::Records { reader, .. } = self {
            return limit.unwrap_or(default).saturating_add(reader.wait());
        }
        limit.unwrap_or(default.saturating_add(self.reader().wait()))
    }

    /// Whether the operation can resume after an outage without a gap.
    pub(crate) fn can_resume(&self) -> bool {
        self.reader().resumes()
    }

    /// The action that releases the operation's remote state, if it has any.
    pub(crate) fn close(&mut self) -> Option<Action> {
        match self {
            Self::Scan(scan) => scan.close(),
            Self::Watch(_) | Self::Election(_) | Self::Records { .. } => None,
        }
    }

    /// Converts a page to events in `out`. After the last page it adds DONE and returns false.
    pub(crate) fn on_answer(
        &mut self,
        tag: u64,
        id: u64,
        answer: Result<Reply, Error>,
        out: &mut Vec<Event>,
    ) -> bool {
        let mut events = Events { tag, id, out };
        let end = match (&mut *self, answer) {
            (Self::Scan(scan), Ok(reply)) => events.on_keys(scan, reply),
            (Self::Watch(watch), Ok(reply)) => events.on_changes(watch, reply).map(|()| None),
            (Self::Election(observer), Ok(reply)) => {
                events.on_leader(observer, reply).map(|()| None)
            }
            (Self::Records { reader, has_headers }, Ok(reply)) => {
                events.on_records(reader, reply, *has_headers)
            }
            (Self::Scan(scan), Err(Error::Failed(Failure::Interrupted))) => {
                Ok(events.on_interrupted(scan))
            }
            (_, Err(error)) => Ok(Some(failed(tag, id, &error.into()))),
        };
        let Some(done) = end.unwrap_or_else(|other| Some(events.failure(&other))) else {
            return true;
        };
        out.push(self.ended(done));
        false
    }

    /// Fills in the completion event of an operation that failed or was cancelled. For a watch, it
    /// adds the revision to resume after.
    pub(crate) fn ended(&self, event: Event) -> Event {
        match self {
            Self::Scan(_) | Self::Election(_) | Self::Records { .. } => event,
            Self::Watch(watch) => Event { a: watch.revision().unwrap_or_default().0, ..event },
        }
    }

    fn reader(&self) -> &dyn Reader {
        match self {
            Self::Scan(scan) => scan,
            Self::Watch(watch) => watch,
            Self::Election(observer) => observer,
            Self::Records { reader, .. } => reader,
        }
    }
}

/// The events of one page of an operation.
struct Events<'a> {
    tag: u64,
    id: u64,
    out: &'a mut Vec<Event>,
}

impl Events<'_> {
    /// Returns DONE after the last page.
    fn on_keys(
        &mut self,
        scan: &mut ScanReader,
        reply: Reply,
    ) -> Result<Option<Event>, Box<Reply>> {
        let has_staleness = scan.awaits_staleness();
        let items = scan.on_reply(reply)?;
        // A scan that restarts emits RING_EV_STALENESS again, which replaces the earlier event.
        if has_staleness {
            let a = staleness(scan.staleness());
            self.out.push(Event { a, ..self.event(RING_EV_STALENESS) });
        }
        self.out.reserve(items.len());
        for (key, value, revision) in items {
            let a = len_u64(key.len());
            let data = joined(&key, &value);
            self.out.push(Event { a, b: revision.0, data, ..self.event(RING_EV_ITEM) });
        }
        let a = scan.revision().unwrap_or_default().0;
        Ok(scan.is_done().then(|| Event { a, b: scan.count(), ..self.event(RING_EV_DONE) }))
    }

    /// Returns DONE unless the scan restarts.
    fn on_interrupted(&self, scan: &mut ScanReader) -> Option<Event> {
        if scan.on_interrupted() {
            return None;
        }
        let data = scan.resume_key().unwrap_or_default();
        Some(Event { status: status::RING_INTERRUPTED, data, ..self.event(RING_EV_DONE) })
    }

    fn on_changes(&mut self, watch: &mut WatchReader, reply: Reply) -> Result<(), Box<Reply>> {
        let was_open = watch.is_open();
        let after = watch.revision();
        let changes = watch.on_reply(reply)?;
        if !was_open {
            let a = after.or(watch.revision()).unwrap_or_default().0;
            self.out.push(Event { a, ..self.event(RING_EV_WATCHING) });
        }
        self.out.reserve(changes.len());
        for Changed { revision, key, value } in changes {
            let a = len_u64(key.len());
            let event = match value {
                None => Event { data: key, ..self.event(RING_EV_REMOVED) },
                Some(value) => Event { data: joined(&key, &value), ..self.event(RING_EV_CHANGED) },
            };
            self.out.push(Event { a, b: revision.0, ..event });
        }
        Ok(())
    }

    fn on_leader(&mut self, observer: &mut LeaderReader, reply: Reply) -> Result<(), Box<Reply>> {
        if let Some(leader) = observer.on_reply(reply)? {
            let a = leader.as_ref().map_or(0, |leader| leader.token.0);
            let data = leader.map_or_else(Bytes::new, |leader| leader.value);
            self.out.push(Event { a, data, ..self.event(RING_EV_ELECTED) });
        }
        Ok(())
    }

    /// Returns DONE after the last record.
    fn on_records(
        &mut self,
        reader: &mut RecordReader,
        reply: Reply,
        has_headers: bool,
    ) -> Result<Option<Event>, Box<Reply>> {
        let was_opening = reader.is_opening();
        let batch = reader.on_reply(reply)?;
        if batch.follows_gap {
            return Err(Reply::Topic(TopicOutcome::Refused(TopicError::Collected)).into());
        }
        if was_opening && !reader.is_opening() {
            self.out.push(self.event(RING_EV_WATCHING));
        }
        for (log, headers) in batch.records {
            let headers = if has_headers { headers } else { Headers::default() };
            self.out.push(record(self.event(RING_EV_LOG), log, &headers));
        }
        Ok(reader.is_done().then(|| self.event(RING_EV_DONE)))
    }

    /// The DONE for a reply that is not a page.
    fn failure(&self, reply: &Reply) -> Event {
        if let &Reply::Topic(TopicOutcome::Refused(error)) = reply {
            return failed(self.tag, self.id, &Error::Topic(error).into());
        }
        let &Reply::Compacted { first } = reply else {
            return failed(self.tag, self.id, &Error::Failed(Failure::Malformed).into());
        };
        let fault = Fault::new(status::RING_COMPACTED, WatchError::Compacted { first }.to_string());
        Event { b: first.0, ..failed(self.tag, self.id, &fault) }
    }

    fn event(&self, kind: u32) -> Event {
        Event { tag: self.tag, id: self.id, kind, ..Event::default() }
    }
}

/// Concatenates a key and its value.
fn joined(key: &[u8], value: &[u8]) -> Bytes {
    let mut data = BytesMut::with_capacity(key.len() + value.len());
    data.put_slice(key);
    data.put_slice(value);
    data.freeze()
}

#[cfg(test)]
mod tests;

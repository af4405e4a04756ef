//! Dead letters: how many remain, and what replays have done with each.

use std::ops::Bound;

use libring::{Bytes, Error, Headers, LogId, Position, Topic};
use ring_core::ordered::OrdMap;
use serde_json::{Value, json};

use super::listing::{READ_BYTES_MAX, if_exists};

/// The first letters of a dead-letter topic that have not been replayed.
#[derive(Default)]
pub(super) struct Remaining {
    pub(super) by_proc: OrdMap<Bytes, u64>,
    pub(super) has_more: bool,
}

impl Remaining {
    pub(super) async fn of(topic: &Topic) -> Result<Self, Error> {
        let (mut letters, mut count, mut bytes) = (Self::default(), 0, 0);
        let mut records = topic.unreplayed().await?.limit(LETTERS_MAX + 1);
        while let Some((record, headers)) = if_exists(records.next_with_headers().await)?.flatten()
        {
            if count == LETTERS_MAX || bytes > READ_BYTES_MAX {
                return Ok(Self { has_more: true, ..letters });
            }
            (count, bytes) = (count + 1, bytes + record.body.len());
            let proc = Bytes::copy_from_slice(headers.get(Headers::DEAD_PROC).unwrap_or_default());
            *letters.by_proc.entry(proc).or_default() += 1;
        }
        Ok(letters)
    }
}

/// What replays have done with the letters on one page of a topic.
///
/// All replays of a topic share one position. The replay of one proc passes the letters of the
/// others by appending them again with the same headers, which name the original record. A passed
/// letter has therefore been replayed unless a later record has its headers.
pub(super) struct Outcomes {
    /// The number of records in the whole topic that no replay has passed.
    pub(super) unreplayed: u64,
    /// The `seq` of the first of them.
    position: u64,
    /// The newest record that was found with the headers of each passed letter.
    newest: OrdMap<Bytes, LogId>,
    /// Whether all later records were read.
    is_complete: bool,
}

impl Outcomes {
    /// `page` has consecutive records, newest first. Returns `None` if none is a dead letter.
    pub(super) async fn of(
        topic: &Topic,
        page: &[(LogId, Headers)],
    ) -> Result<Option<Self>, Error> {
        let has_letters = page.iter().any(|(_, headers)| is_letter(headers));
        let Some((top, _)) = page.first().filter(|_| has_letters) else { return Ok(None) };
        let end = topic.status().await?.info.last.seq + 1;
        let first = if_exists(topic.unreplayed().await?.limit(1).next().await)?.flatten();
        let position = first.map_or(end, |first| first.id.seq);
        let unreplayed = end.saturating_sub(position);
        let mut outcomes = Self { unreplayed, position, newest: OrdMap::new(), is_complete: true };
        for (id, headers) in page.iter().rev() {
            if id.seq < position && is_letter(headers) {
                outcomes.newest.insert(headers.encoded().clone(), *id);
            } else {
                outcomes.on_later_record(*id, headers);
            }
        }
        // Reading these after the position finds the copies of a concurrent replay too.
        if !outcomes.newest.is_empty() {
            outcomes.read_after(topic, top.seq).await?;
        }
        Ok(Some(outcomes))
    }

    /// The outcome for a record of the page. It is null for a passed record that is no letter.
    pub(super) fn json(&self, id: LogId, headers: &Headers) -> Value {
        if id.seq >= self.position {
            return json!({ "state": "waiting" });
        }
        match self.newest.get(headers.encoded()) {
            Some(copy) if *copy != id => json!({ "state": "copied", "copy": copy.to_string() }),
            Some(_) if self.is_complete => json!({ "state": "replayed" }),
            Some(_) => json!({ "state": "passed" }),
            None => Value::Null,
        }
    }

    async fn read_after(&mut self, topic: &Topic, seq: u64) -> Result<(), Error> {
        let later = (Bound::Excluded(Position::Seq(seq)), Bound::Unbounded);
        let (mut records, mut count, mut bytes) = (topic.range(later).limit(LETTERS_MAX + 1), 0, 0);
        while let Some((record, headers)) = records.next_with_headers().await? {
            if count == LETTERS_MAX || bytes > READ_BYTES_MAX {
                self.is_complete = false;
                break;
            }
            (count, bytes) = (count + 1, bytes + record.body.len());
            self.on_later_record(record.id, &headers);
        }
        Ok(())
    }

    fn on_later_record(&mut self, id: LogId, headers: &Headers) {
        if let Some(newest) = self.newest.get_mut(headers.encoded()) {
            *newest = id;
        }
    }
}

fn is_letter(headers: &Headers) -> bool {
    headers.get(Headers::DEAD_TOPIC).is_some()
}

/// The maximum number of dead letters that are read to count them, or to find copies.
const LETTERS_MAX: u64 = 2000;

//! Semaphores, locks and elections: who holds what until when, and who is next.
//!
//! One machine serves all. A name has *holders* and a queue of *waiters*; each has a row under its
//! token. Tokens come from one counter of the group, so they rise for each name, whatever was
//! destroyed in between.
//!
//! 1. A place is given to the front of the queue only, and only if it fits beside the holders. So a
//!    stream of readers starves no writer.
//! 2. Nobody holds a place beyond its end in shard time, and nobody loses it earlier.
//! 3. What ends and who is next is decided while an entry applies: each replica comes to the same.
//! 4. Everything is in memory, and goes to the store with whole batches, as sessions do. Only how
//!    many permits a semaphore has is written at once, and read when it is asked for: there may be
//!    many that nobody uses.

pub mod command;

mod apply;

pub(super) use apply::{decode_permits, is_within_limits, permits};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::command::{HOLDERS_MAX, Holder, Kind, PLACE, SemaphoreAnswer, SemaphoreInfo, Want};
use super::key::NAME_MAX;
use crate::ids::{Token, len_u64};

/// Most holders and waiters of one name.
const QUEUE_MAX: usize = 65_536;
/// Most of a group.
const ROWS_MAX: usize = 262_144;
/// Most calls that a row records.
const CALLS_MAX: usize = 16;

/// All semaphores of a group that somebody holds or awaits.
#[derive(Clone, Debug, Default)]
pub(super) struct Semaphores {
    /// The last token given.
    last: Token,
    rows: BTreeMap<Token, Row>,
    queues: BTreeMap<Bytes, Queue>,
    /// Of some semaphores how many permits they have; of other names that they are none. Spares
    /// reading the store.
    known: BTreeMap<Bytes, Option<u32>>,
    /// When each row ends.
    ends: BTreeSet<(u64, Token)>,
    /// Rows that the store does not have as they are here.
    touched: BTreeSet<Token>,
    /// The last token that it knows of. It has no row of a later one.
    last_written: Token,
    /// What the entries applied since the last look decided.
    news: News,
}

/// What those who wait want to know.
#[derive(Clone, Debug, Default)]
pub(super) struct News {
    /// Places that became holdings or ended.
    pub(super) decided: Vec<Token>,
    /// Elections with another leader, or none.
    pub(super) elections: BTreeSet<Bytes>,
}

/// A holder or a waiter, as it stands in the store too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Row {
    name: Bytes,
    holder: Bytes,
    value: Bytes,
    want: Want,
    /// How long it lasts from each renewal. Never falls: its holder counts on what it was told
    /// last, and an answer that says otherwise can be lost.
    lease: u64,
    ends: u64,
    is_held: bool,
    /// The acquires that have entered this row and were not withdrawn. Empty: the row cannot be
    /// withdrawn, because a command without a call id, or too many calls, may rely on it. Stored
    /// behind the other fields unless it is empty, so rows of formats 2 to 5 keep their bytes.
    #[serde(skip)]
    calls: Vec<u64>,
}

impl Row {
    /// Reads the stored form. None when it is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (row, rest) = postcard::take_from_bytes::<Self>(bytes).ok()?;
        let (calls, rest) = rest.as_chunks();
        let is_sound = rest.is_empty() && calls.len() <= CALLS_MAX && row.name.len() <= NAME_MAX;
        is_sound
            .then(|| Self { calls: calls.iter().copied().map(u64::from_le_bytes).collect(), ..row })
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::to_allocvec(self).expect("memory does not fail");
        bytes.extend(self.calls.iter().flat_map(|call| call.to_le_bytes()));
        bytes
    }

    /// Records a repeated acquire; none: it has no call id.
    fn add_call(&mut self, call: Option<u64>) {
        match call {
            Some(call) if self.calls.contains(&call) => {}
            Some(call) if (1..CALLS_MAX).contains(&self.calls.len()) => self.calls.push(call),
            Some(_) | None => self.calls.clear(),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        self.want.kind()
    }

    pub(super) fn name(&self) -> &[u8] {
        &self.name
    }
}

/// A name that somebody holds or awaits.
#[derive(Clone, Debug)]
struct Queue {
    kind: Kind,
    /// Of a semaphore; 0: it was destroyed.
    permits: u32,
    held: BTreeSet<Token>,
    waiting: BTreeSet<Token>,
    holders: BTreeMap<Bytes, Token>,
    /// True while the lock is held by one who wants it alone.
    is_exclusive: bool,
}

impl Queue {
    fn new(kind: Kind, permits: u32) -> Self {
        Self {
            kind,
            permits,
            held: BTreeSet::new(),
            waiting: BTreeSet::new(),
            holders: BTreeMap::new(),
            is_exclusive: false,
        }
    }

    /// Whether one more fits beside the holders.
    fn fits(&self, want: Want) -> bool {
        match want {
            Want::Permit { .. } => len_u64(self.held.len()) < u64::from(self.permits),
            Want::Shared => !self.is_exclusive,
            Want::Exclusive | Want::Lead => self.held.is_empty(),
            Want::Life => true,
        }
    }

    fn len(&self) -> usize {
        self.held.len() + self.waiting.len()
    }
}

/// Whether somebody found a place.
enum Entered {
    Held { token: Token, ends: u64 },
    Queued(Token),
    Taken,
    Upgrade,
    Full,
}

impl Semaphores {
    /// Takes up a row from the store. `permits` are those of its semaphore, 0 for anything else.
    pub(super) fn restore(&mut self, token: Token, row: Row, permits: u32) {
        let kind = row.want.kind();
        let queue =
            self.queues.entry(row.name.clone()).or_insert_with(|| Queue::new(kind, permits));
        if row.is_held {
            queue.held.insert(token);
            queue.is_exclusive |= row.want == Want::Exclusive;
        } else {
            queue.waiting.insert(token);
        }
        queue.holders.insert(row.holder.clone(), token);
        self.ends.insert((row.ends, token));
        self.rows.insert(token, row);
    }

    /// Remembers how many permits a semaphore has, if it is one.
    fn know(&mut self, name: Bytes, permits: Option<u32>) {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        self.known.insert(name, permits);
    }

    pub(super) fn restore_last(&mut self, last: Token) {
        (self.last, self.last_written) = (last, last);
    }

    /// Lets the next token skip some numbers.
    pub(super) fn raise_tokens(&mut self, raise: impl Fn(&mut u64)) {
        raise(&mut self.last.0);
    }

    pub(super) fn last(&self) -> Token {
        self.last
    }

    /// Whether somebody holds this. Only then do keys live with it: a place in a queue may go
    /// without a trace.
    pub(super) fn is_held(&self, token: Token) -> bool {
        self.rows.get(&token).is_some_and(|row| row.is_held)
    }

    /// Whether this holder has this name under this token.
    pub(super) fn is_held_by(&self, name: &[u8], holder: &[u8], token: Token) -> bool {
        let row = self.rows.get(&token);
        row.is_some_and(|row| row.is_held && row.name == name && row.holder == holder)
    }

    /// When the first row ends.
    pub(super) fn due(&self) -> Option<u64> {
        self.ends.first().map(|&(at, _)| at)
    }

    pub(super) fn take_news(&mut self) -> News {
        mem::take(&mut self.news)
    }

    /// Puts every touched row among the writes; without a token it is the last one given.
    pub(super) fn write(&mut self, mut put: impl FnMut(Option<Token>, Option<Vec<u8>>)) {
        for token in mem::take(&mut self.touched) {
            put(Some(token), self.rows.get(&token).map(Row::encode));
        }
        if mem::replace(&mut self.last_written, self.last) != self.last {
            put(None, Some(postcard::to_allocvec(&self.last).expect("memory does not fail")));
        }
    }

    /// Ends what is over at `now`, and gives the places to who is next. Says what ended and who got
    /// a place.
    fn expire(&mut self, now: u64, ended: &mut Vec<Token>, granted: &mut Vec<Token>) {
        let mut names = BTreeSet::new();
        while let Some(&(ends, token)) = self.ends.first()
            && ends <= now
        {
            names.insert(self.remove(token));
            ended.push(token);
        }
        for name in names {
            self.grant(&name, now, granted);
        }
    }

    /// Gives free places to the front of the queue; says to whom.
    fn grant(&mut self, name: &Bytes, now: u64, granted: &mut Vec<Token>) {
        let Some(queue) = self.queues.get_mut(name) else { return };
        while let Some(&token) = queue.waiting.first() {
            let row = self.rows.get_mut(&token).expect("a queue names rows");
            if !queue.fits(row.want) {
                break;
            }
            queue.waiting.remove(&token);
            queue.held.insert(token);
            queue.is_exclusive |= row.want == Want::Exclusive;
            self.ends.remove(&(row.ends, token));
            row.is_held = true;
            row.ends = now.saturating_add(row.lease);
            self.ends.insert((row.ends, token));
            self.touched.insert(token);
            self.news.decided.push(token);
            if queue.kind == Kind::Election {
                self.news.elections.insert(name.clone());
            }
            granted.push(token);
        }
        if queue.len() == 0 {
            self.queues.remove(name);
        }
    }

    /// Removes a row; says of which name. The name's queue stays until `grant`.
    fn remove(&mut self, token: Token) -> Bytes {
        let row = self.rows.remove(&token).expect("only rows are removed");
        self.ends.remove(&(row.ends, token));
        if token > self.last_written {
            self.touched.remove(&token);
        } else {
            self.touched.insert(token);
        }
        self.news.decided.push(token);
        let queue = self.queues.get_mut(&row.name).expect("a row has a queue");
        queue.holders.remove(&row.holder);
        if row.is_held {
            queue.held.remove(&token);
            queue.is_exclusive &= row.want != Want::Exclusive;
            if queue.kind == Kind::Election {
                self.news.elections.insert(row.name.clone());
            }
        } else {
            queue.waiting.remove(&token);
        }
        row.name
    }

    /// Makes a row last: one that is held for its lease, another for as long as a place does. Never
    /// brings an end forward: a late command would otherwise leave two holders.
    fn renew(&mut self, token: Token, now: u64) -> Option<&Row> {
        let row = self.rows.get_mut(&token)?;
        let ends = now.saturating_add(if row.is_held { row.lease } else { PLACE_NANOS });
        if ends > row.ends {
            self.ends.remove(&(row.ends, token));
            row.ends = ends;
            self.ends.insert((ends, token));
            self.touched.insert(token);
        }
        Some(row)
    }

    /// Somebody asks for a place. `permits` are those of the semaphore, if it is one.
    fn enter(&mut self, row: Row, waits: bool, permits: u32, now: u64) -> Entered {
        let name = row.name.clone();
        let known = self.queues.get(&name).and_then(|queue| queue.holders.get(&row.holder));
        if let Some(&token) = known {
            return self.enter_again(token, &row, waits, now);
        }
        let kind = row.want.kind();
        let queue = self.queues.get(&name);
        let is_free = queue.is_none_or(|queue| queue.waiting.is_empty() && queue.fits(row.want));
        if !is_free && !waits {
            return Entered::Taken;
        }
        if self.rows.len() >= ROWS_MAX || queue.is_some_and(|queue| queue.len() >= QUEUE_MAX) {
            return Entered::Full;
        }
        self.last = self.last.next();
        let token = self.last;
        let queue = self.queues.entry(name.clone()).or_insert_with(|| Queue::new(kind, permits));
        queue.holders.insert(row.holder.clone(), token);
        let ends = now.saturating_add(if is_free { row.lease } else { PLACE_NANOS });
        if is_free {
            queue.held.insert(token);
            queue.is_exclusive |= row.want == Want::Exclusive;
            if kind == Kind::Election {
                self.news.elections.insert(name);
            }
        } else {
            queue.waiting.insert(token);
        }
        self.ends.insert((ends, token));
        self.touched.insert(token);
        self.rows.insert(token, Row { ends, is_held: is_free, ..row });
        if is_free { Entered::Held { token, ends } } else { Entered::Queued(token) }
    }

    /// A holder that asks again has what it has: its answer was lost, or it is impatient.
    fn enter_again(&mut self, token: Token, asked: &Row, waits: bool, now: u64) -> Entered {
        let row = self.rows.get_mut(&token).expect("a queue names rows");
        if row.want == Want::Shared && asked.want == Want::Exclusive {
            return Entered::Upgrade;
        }
        if !row.is_held && !waits {
            let name = self.remove(token);
            self.grant(&name, now, &mut Vec::new());
            return Entered::Taken;
        }
        row.lease = row.lease.max(asked.lease);
        row.add_call(asked.calls.first().copied());
        self.touched.insert(token);
        let row = self.renew(token, now).expect("just found");
        match row.is_held {
            true => Entered::Held { token, ends: row.ends },
            false => Entered::Queued(token),
        }
    }

    /// Removes a call from its holder's row. True if it was the last: the row is to be released.
    fn withdraw(&mut self, name: &[u8], holder: &[u8], call: u64) -> bool {
        let token = self.queues.get(name).and_then(|queue| queue.holders.get(holder));
        let Some(&token) = token else { return false };
        let calls = &mut self.rows.get_mut(&token).expect("a queue names rows").calls;
        let Some(place) = calls.iter().position(|&known| known == call) else { return false };
        calls.remove(place);
        self.touched.insert(token);
        calls.is_empty()
    }

    /// A semaphore has as many permits from now on; 0: it was destroyed, and nobody waits for it
    /// any more.
    fn set_permits(&mut self, name: &Bytes, permits: u32, now: u64, granted: &mut Vec<Token>) {
        let Some(queue) = self.queues.get_mut(name) else { return };
        queue.permits = permits;
        if permits == 0 {
            for token in mem::take(&mut queue.waiting) {
                self.remove(token);
            }
        }
        self.grant(name, now, granted);
    }

    /// What has become of a place. A replica that has not applied yet what gave it says that it
    /// waits.
    pub(super) fn awaited(&self, token: Token) -> SemaphoreAnswer {
        match self.rows.get(&token) {
            Some(row) if row.is_held => SemaphoreAnswer::Held { ends: row.ends },
            Some(_) => SemaphoreAnswer::Waiting,
            None if token > self.last => SemaphoreAnswer::Waiting,
            None => SemaphoreAnswer::Over,
        }
    }

    /// Who leads.
    pub(super) fn leader(&self, name: &Bytes, now: u64) -> Option<Holder> {
        let queue = self.queues.get(name).filter(|queue| queue.kind == Kind::Election)?;
        queue.held.first().map(|&token| self.holder(token, now))
    }

    fn holder(&self, token: Token, now: u64) -> Holder {
        let row = &self.rows[&token];
        Holder {
            holder: row.holder.clone(),
            token,
            left: row.ends.saturating_sub(now),
            value: row.value.clone(),
        }
    }

    /// Numbers and holders of a name. `permits` are those of the semaphore of this name, if there
    /// is one.
    pub(super) fn info(
        &self,
        name: &Bytes,
        permits: Option<u32>,
        now: u64,
    ) -> Option<SemaphoreInfo> {
        let queue = self.queues.get(name);
        let count = |set: &BTreeSet<Token>| u32::try_from(set.len()).unwrap_or(u32::MAX);
        let kind = queue.map_or(Kind::Semaphore, |queue| queue.kind);
        if queue.is_none() && permits.is_none() {
            return None;
        }
        let held = queue.iter().flat_map(|queue| &queue.held).take(HOLDERS_MAX);
        Some(SemaphoreInfo {
            name: String::from_utf8_lossy(name).into_owned(),
            kind,
            permits: match kind {
                Kind::Semaphore => permits.unwrap_or(0),
                Kind::Lock | Kind::Election => 1,
                Kind::Life => u32::MAX,
            },
            active: queue.map_or(0, |queue| count(&queue.held)),
            waiting: queue.map_or(0, |queue| count(&queue.waiting)),
            holders: held.map(|&token| self.holder(token, now)).collect(),
        })
    }

    /// The names for which most wait, without their holders.
    pub(super) fn busiest(&self) -> Vec<SemaphoreInfo> {
        let mut busy: Vec<(usize, &Bytes)> = self
            .queues
            .iter()
            .filter(|(_, queue)| !queue.waiting.is_empty())
            .map(|(name, queue)| (queue.waiting.len(), name))
            .collect();
        busy.sort_by(|a, b| b.0.cmp(&a.0).then(a.1.cmp(b.1)));
        busy.truncate(BUSIEST);
        let info = |(_, name): (usize, &Bytes)| {
            let permits = self.queues[name].permits;
            let info = self.info(name, Some(permits), 0).expect("somebody waits for it");
            SemaphoreInfo { holders: Vec::new(), ..info }
        };
        busy.into_iter().map(info).collect()
    }

    /// Asserts what the module says.
    #[cfg(test)]
    pub(super) fn check(&self, now: u64) {
        let mut rows = 0;
        for (name, queue) in &self.queues {
            assert!(queue.len() > 0, "a queue that nobody uses is gone");
            assert_eq!(queue.len(), queue.holders.len(), "a holder has one row");
            rows += queue.len();
            let exclusive = queue.held.iter().filter(|t| self.rows[t].want == Want::Exclusive);
            assert_eq!(exclusive.count(), usize::from(queue.is_exclusive), "{name:?}");
            assert!(!queue.is_exclusive || queue.held.len() == 1, "who is alone is alone");
            if let Some(first) = queue.waiting.first() {
                assert!(!queue.fits(self.rows[first].want), "1: the next one has no place");
            }
        }
        assert_eq!((rows, rows), (self.rows.len(), self.ends.len()));
        assert!(self.due().is_none_or(|due| due > now), "2: nobody stays beyond the end");
    }
}

/// Most names whose permits are remembered.
const KNOWN_MAX: usize = 16_384;
/// Most names that are told of as the busiest.
const BUSIEST: usize = 16;
/// [`PLACE`] as shard time counts.
const PLACE_NANOS: u64 = PLACE.as_secs() * 1_000_000_000;

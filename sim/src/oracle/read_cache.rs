//! Checks each hit in a read cache against what callers have seen (check CACHE). A hit is stale if:
//!
//! 1. a reply has shown or acknowledged a later revision of the key;
//! 2. a put or a change of the expiry that began after the entry's read had ended was acknowledged;
//! 3. a read that began after the entry's read had ended has found something else;
//! 4. the key has expired according to the entry's own read, or is ephemeral.
//!
//! The history of the key-value clients, which includes their hits, is also checked for
//! linearizability.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, KeyRead, Reply, TransactionAction};
use ring_core::ids::Revision;
use ring_core::ordered::OrdMap;
use ring_core::shard::expiries::KeyEnd;
use ring_core::shard::kv::command::KeyCommand;
use ring_core::shard::transaction::command::Op;
use ring_core::time::{Instant, Now};

use super::{Checked, Violation};
use crate::world::call::Ask;

/// The facts about the keys of the calls that pass through read caches.
#[derive(Debug, Default)]
pub(crate) struct Hits {
    last: Tick,
    keys: OrdMap<Name, KeyFacts>,
}

/// Orders the beginnings and the ends of calls.
type Tick = u64;
/// A partition and a key.
type Name = (Bytes, Bytes);

#[derive(Debug, Default)]
struct KeyFacts {
    newest: Revision,
    /// The latest beginning of a put that was acknowledged.
    put_begun: Tick,
    /// The result of the read that began last, among those that a member has answered.
    read: Option<(Tick, Found)>,
    /// By machine: the last end of a read that may have filled its cache.
    filled: OrdMap<usize, Tick>,
    /// By machine and revision: when the key has certainly expired.
    ends: OrdMap<(usize, Revision), End>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Found {
    Absent,
    /// A read of a TTL has no revision.
    Present(Option<Revision>),
}

#[derive(Clone, Copy, Debug)]
enum End {
    At(Instant),
    WallClock(u64),
    Unknown,
}

impl Hits {
    pub(crate) fn tick(&mut self) -> Tick {
        self.last += 1;
        self.last
    }

    /// Records the reply to a read that has missed, before the cache of `machine` sees it.
    pub(crate) fn on_fill(&mut self, machine: usize, ask: &Ask, reply: &Reply, now: Now) {
        let (keys, tick) = (keys_of(ask), self.tick());
        for (position, key) in keys.iter().enumerate() {
            let facts = self.facts(&ask.partition, key);
            facts.filled.insert(machine, tick);
            let Reply::Expiring { values, expiries, .. } = reply else { continue };
            let Some(((_, revision), end)) = values[position].as_ref().zip(expiries.of(position))
            else {
                continue;
            };
            let end = match end {
                KeyEnd::RealTime(at) => {
                    let left = at.saturating_sub(expiries.clocks.real_time);
                    End::At(now.instant + Duration::from_nanos(left))
                }
                KeyEnd::WallClock(at) => End::WallClock(at),
                KeyEnd::Ephemeral => End::Unknown,
            };
            facts.ends.insert((machine, *revision), end);
        }
    }

    /// Records a member's reply to a call.
    pub(crate) fn on_reply(&mut self, begun: Tick, ask: &Ask, reply: &Reply) {
        for (key, found) in keys_of(ask).iter().zip(results_of(reply)) {
            let facts = self.facts(&ask.partition, key);
            if let Found::Present(Some(revision)) = found {
                facts.newest = facts.newest.max(revision);
            }
            if facts.read.is_none_or(|(earlier, _)| earlier < begun) {
                facts.read = Some((begun, found));
            }
        }
        let revision = if let Reply::Written { revision }
        | Reply::Compared { swapped: true, revision } = reply
        {
            *revision
        } else {
            Revision(0)
        };
        if revision != Revision(0) || reply.is_committed() {
            for name in puts_of(ask) {
                let facts = self.keys.entry(name).or_default();
                facts.newest = facts.newest.max(revision);
                facts.put_begun = facts.put_begun.max(begun);
            }
        }
    }

    /// Checks a hit on `machine`, whose member's clocks show `now`.
    pub(crate) fn check(&mut self, machine: usize, ask: &Ask, hit: &Reply, now: Now) -> Checked {
        for (key, found) in keys_of(ask).iter().zip(results_of(hit)) {
            if let Some(why) = self.facts(&ask.partition, key).why_stale(machine, found, now) {
                let problem = format!("machine {machine}: {ask:?} hits with {hit:?}, but {why}");
                return Err(Violation { check: "CACHE", problem });
            }
        }
        Ok(())
    }

    fn facts(&mut self, partition: &str, key: &Bytes) -> &mut KeyFacts {
        self.keys.entry((Bytes::from(partition.to_owned()), key.clone())).or_default()
    }
}

impl KeyFacts {
    fn why_stale(&self, machine: usize, found: Found, now: Now) -> Option<String> {
        let Some(&filled) = self.filled.get(&machine) else {
            return Some("the key was never read".into());
        };
        if self.put_begun > filled {
            return Some("a later put was acknowledged".into());
        }
        if let Some((_, other)) = self.read.filter(|&(begun, _)| begun > filled)
            && (other == Found::Absent) != (found == Found::Absent)
        {
            return Some(format!("a later read has found {other:?}"));
        }
        let Found::Present(Some(revision)) = found else { return None };
        if revision < self.newest {
            return Some(format!("a reply has shown {:?}", self.newest));
        }
        let end = *self.ends.get(&(machine, revision))?;
        let may_be_over = match end {
            End::At(at) => now.instant >= at,
            End::WallClock(at) => now.wall_ms >= at,
            End::Unknown => true,
        };
        may_be_over.then(|| format!("the key's end is {end:?}, and it is {now:?}"))
    }
}

fn keys_of(ask: &Ask) -> &[Bytes] {
    KeyRead::of(&ask.action).map_or(&[], |read| read.keys())
}

fn results_of(reply: &Reply) -> Vec<Found> {
    let of_value = |found: &Option<(Bytes, Revision)>| {
        found.as_ref().map_or(Found::Absent, |(_, revision)| Found::Present(Some(*revision)))
    };
    if let Reply::Value(found) = reply {
        vec![of_value(found)]
    } else if let Reply::Values(values) = reply {
        values.iter().map(of_value).collect()
    } else if let Reply::Ttl(ttl) = reply {
        vec![ttl.map_or(Found::Absent, |_| Found::Present(None))]
    } else {
        Vec::new()
    }
}

/// The keys to which a call gives a value, or only a new expiry.
fn puts_of(Ask { partition, action, .. }: &Ask) -> Vec<Name> {
    let name = |key: &Bytes| (Bytes::from(partition.clone()), key.clone());
    if let Action::Put { key, .. } | Action::Key(KeyAction::Write(KeyCommand::Expire { key, .. })) =
        action
    {
        vec![name(key)]
    } else if let Action::Batch { changes } = action {
        changes.iter().filter(|it| it.value.is_some()).map(|it| name(&it.key)).collect()
    } else if let Action::Key(KeyAction::Write(command)) = action {
        command.writes().filter(|(_, value, _)| value.is_some()).map(|it| name(it.0)).collect()
    } else if let Action::Transaction(TransactionAction::Commit { ops }) = action {
        let put = |op: &Op<Bytes>| {
            let Op::Put { partition, key, .. } = op else { return None };
            Some((partition.clone(), key.clone()))
        };
        ops.iter().filter_map(put).collect()
    } else {
        Vec::new()
    }
}

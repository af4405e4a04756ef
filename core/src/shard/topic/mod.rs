//! Topics and their procs in one shard. `docs/design/topics.md` describes the protocol.
//!
//! 1. The store has every log from a head's `first` up to its `next`. Earlier ones are garbage.
//! 2. No proc's `next` is below its topic's `first`.
//! 3. A proc's `next` moves only with an ack, or past logs that its offset leaves out.
//! 4. A proc that a prepared part has locked keeps its claim, whatever the time.
//! 5. Only ids and times for people come from the wall clock. All ages are shard time.
//!
//! | file | what it is |
//! |---|---|
//! | [`id`], [`command`], [`query`] | identifiers, commands, queries and their results |
//! | `blocks` | the storage of records, in blocks |
//! | `proc` | the state of one proc (durable consumer), and its transitions |
//! | `apply` | appends and removes records |
//! | `ops` | operations in transactions, and timeouts |
//! | `read` | answers queries |
//! | `counts` | statistics of procs, for metrics |
//! | `backup` | the summary of topics in a backup, and the state that a restore clears |

pub mod command;
pub mod id;
pub mod query;

mod apply;
mod backup;
mod blocks;
mod counts;
mod ops;
mod proc;
mod read;

pub(super) use apply::is_within_limits;
pub(super) use blocks::{is_block, moved_block};
pub use counts::ProcCounts;
pub(super) use ops::{end_lock, fits, lock_of};
pub(super) use read::{answer, locks_of};

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::command::{PERIOD_MIN, Retention};
use self::counts::Tally;
use self::id::{is_proc, is_topic};
use self::proc::Proc;
use super::key::{self, TOPIC};
use super::records::{Records, decode};
use super::state::COUNTER_MAX;

/// All topics and procs of one group, and the names of procs that fall to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    heads: Records<TOPIC, HEAD, Bytes, Head>,
    /// By topic and name, as [`key::name`] joins them.
    procs: Records<TOPIC, PROC, Bytes, Proc>,
    /// The topic of each name.
    names: Records<TOPIC, NAME, Bytes, Bytes>,
    /// Topics by the time of their next collection, and procs by that of their next time-out.
    heads_due: BTreeSet<(u64, Bytes)>,
    procs_due: BTreeSet<(u64, Bytes)>,
    /// Procs whose offset is a time that their topic has not reached.
    early: BTreeSet<Bytes>,
    /// For the worker to take: topics whose logs or procs have changed, and logs that can go.
    pub(super) changed: BTreeSet<Bytes>,
    pub(super) garbage: Vec<(Bytes, Range<u64>)>,
    /// For the worker to take: a topic whose `ms` is ahead of the leader's clock, and by how much.
    pub(super) ahead: Option<(Bytes, u64)>,
    /// The shard time before which that is not told again.
    quiet_until: u64,
    /// None until the first apply after a start or a snapshot.
    tally: Option<Tally>,
}

/// One topic. Before its first log it exists only for the sake of procs and of a retention.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Head {
    /// The `seq` of the first log that is kept, and of the log to come.
    first: u64,
    next: u64,
    /// Bytes of all bodies before each of those two.
    removed_bytes: u64,
    bytes: u64,
    /// The `ms` of the last log.
    ms: u64,
    procs_made: u64,
    retention: Option<Retention>,
    /// When the retention is applied next.
    due: Option<u64>,
}

/// A record of any kind, as it was read from the store or from a snapshot.
pub(super) enum TopicRecord {
    Head(Bytes, Head),
    Proc(Bytes, Proc),
    Name(Bytes, Bytes),
}

impl Topics {
    /// Takes up a record from the store.
    pub(super) fn restore(&mut self, record: TopicRecord) {
        match record {
            TopicRecord::Head(topic, head) => {
                self.heads_due.extend(head.due.map(|due| (due, topic.clone())));
                if head.first > 0 {
                    self.garbage.push((topic.clone(), 0..head.first));
                }
                self.heads.restore(topic, head);
            }
            TopicRecord::Proc(both, proc) => {
                self.index(&both, &proc);
                self.procs.restore(both, proc);
            }
            TopicRecord::Name(name, topic) => self.names.restore(name, topic),
        }
    }

    /// Hands over suffix and value of each record that the store lacks.
    pub(super) fn write(&mut self, mut put: impl FnMut(Vec<u8>, Option<Vec<u8>>)) {
        self.heads.write(&mut put);
        self.procs.write(&mut put);
        self.names.write(&mut put);
    }

    /// The shard time of the next collection or time-out.
    pub(super) fn due(&self) -> Option<u64> {
        self.heads_due.first().into_iter().chain(self.procs_due.first()).map(|&(at, _)| at).min()
    }

    fn head(&self, topic: &[u8]) -> Head {
        self.heads.get(topic).copied().unwrap_or_default()
    }

    fn has_room_for(&self, topic: &[u8]) -> bool {
        self.heads.len() < RECORDS_MAX || self.heads.contains_key(topic)
    }

    /// Keeps a head, unless nothing needs it.
    fn set_head(&mut self, topic: &[u8], head: Head) {
        let (topic, due) = match self.heads.get_key_value(topic) {
            Some((topic, before)) => (topic.clone(), before.due),
            None => (Bytes::copy_from_slice(topic), None),
        };
        if due != head.due {
            if let Some(due) = due {
                self.heads_due.remove(&(due, topic.clone()));
            }
            self.heads_due.extend(head.due.map(|due| (due, topic.clone())));
        }
        self.changed.insert(topic.clone());
        if head.next == 0 && head.retention.is_none() && self.procs_of(&topic).next().is_none() {
            self.heads.remove(&topic);
        } else {
            self.heads.insert(topic, head);
        }
    }

    fn proc(&self, topic: &[u8], name: &[u8]) -> Option<&Proc> {
        self.procs.get(&key::name(topic, name)[..])
    }

    fn procs_of(&self, topic: &[u8]) -> impl Iterator<Item = &Proc> {
        let begin = key::name(topic, &[]);
        let from = self.procs.range::<[u8], _>((Bound::Included(&begin[..]), Bound::Unbounded));
        from.take_while(move |(both, _)| both.starts_with(&begin)).map(|(_, proc)| proc)
    }

    /// Takes a proc out of all tables. `put_proc` brings it back.
    fn take_proc(&mut self, both: &Bytes) -> Option<Proc> {
        let proc = self.procs.remove(both)?;
        self.early.remove(both);
        if let Some(due) = proc.due() {
            self.procs_due.remove(&(due, both.clone()));
        }
        Some(proc)
    }

    fn put_proc(&mut self, both: Bytes, proc: Proc) {
        self.index(&both, &proc);
        self.procs.insert(both, proc);
    }

    fn index(&mut self, both: &Bytes, proc: &Proc) {
        self.procs_due.extend(proc.due().map(|due| (due, both.clone())));
        if proc.is_early {
            self.early.insert(both.clone());
        }
    }
}

impl Head {
    fn kept(&self) -> Range<u64> {
        self.first..self.next
    }

    /// More logs may be free to go: the retention is applied within its interval.
    fn arm(&mut self, now: u64) {
        if let Some(retention) = self.retention {
            let due = now.saturating_add(retention.interval);
            self.due = Some(self.due.map_or(due, |before| before.min(due)));
        }
    }

    fn is_sound(&self) -> bool {
        self.first <= self.next
            && self.removed_bytes <= self.bytes
            && self.next.max(self.bytes).max(self.procs_made) < COUNTER_MAX
            && self.retention.is_none_or(|retention| retention.interval >= PERIOD_MIN)
    }
}

impl TopicRecord {
    /// None when it is damaged.
    pub(super) fn decode(suffix: &[u8], value: &[u8]) -> Option<Self> {
        let [TOPIC, kind, name @ ..] = suffix else { return None };
        let name: Bytes = decode(name)?;
        let are_names = |(topic, name)| is_topic(topic) && is_proc(name);
        Some(match *kind {
            HEAD if is_topic(&name) => Self::Head(name, decode(value).filter(Head::is_sound)?),
            PROC if key::split_name(&name).is_some_and(are_names) => {
                Self::Proc(name, decode(value).filter(Proc::is_sound)?)
            }
            NAME if is_proc(&name) => Self::Name(name, decode(value)?),
            _ => return None,
        })
    }
}

const HEAD: u8 = 0;
const PROC: u8 = 1;
const NAME: u8 = 2;
/// Most topics of a group, most procs, and most names: all are in memory.
pub(super) const RECORDS_MAX: usize = 65_536;

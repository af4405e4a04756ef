//! The replicated state of topics and their procs (durable consumers) in one shard.
//! `docs/internals/topics.md` describes the protocol.
//!
//! 1. The store has every record of a topic from `Head::first` up to, but excluding, `Head::next`.
//!    Earlier records are garbage that awaits deletion.
//! 2. No proc's `next` is below its topic's `first`.
//! 3. A proc's `next` advances only on an ack, or past records that its offset excludes.
//! 4. The claim of a proc does not time out while a prepared participant has the proc locked.
//! 5. Only record ids and informational timestamps use the wall clock. All ages use shard time.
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

/// All topics and procs of one group, and the proc names that hash to it.
#[derive(Clone, Debug, Default)]
pub(super) struct Topics {
    heads: Records<TOPIC, HEAD, Bytes, Head>,
    /// The procs, keyed by topic name and proc name, joined by [`key::name`]. Variables call such a
    /// key `both`.
    procs: Records<TOPIC, PROC, Bytes, Proc>,
    /// The topic of each registered proc name.
    names: Records<TOPIC, NAME, Bytes, Bytes>,
    /// The topics, ordered by their next retention run. `procs_due` likewise orders the procs by
    /// their next timeout.
    heads_due: BTreeSet<(u64, Bytes)>,
    procs_due: BTreeSet<(u64, Bytes)>,
    /// The procs whose starting offset is a timestamp or id that their topic has not reached.
    early: BTreeSet<Bytes>,
    /// The topics whose records or procs changed. `garbage` holds the ranges of records to delete.
    /// The worker takes both after an apply.
    pub(super) changed: BTreeSet<Bytes>,
    pub(super) garbage: Vec<(Bytes, Range<u64>)>,
    /// A topic whose `ms` is ahead of the leader's wall clock, and the difference in milliseconds.
    /// The worker takes it after an apply.
    pub(super) ahead: Option<(Bytes, u64)>,
    /// The shard time before which `ahead` is not reported again.
    quiet_until: u64,
    /// The proc statistics; `None` until the first apply after a start or a snapshot installation.
    tally: Option<Tally>,
}

/// The metadata of one topic. A topic that has never had a record has a head only while it has
/// procs or a retention policy.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Head {
    /// The `seq` of the first retained record. `next` is the `seq` of the next record to be
    /// appended.
    first: u64,
    next: u64,
    /// The total size of the bodies of all removed records. `bytes` is the total size of all bodies
    /// ever appended.
    removed_bytes: u64,
    bytes: u64,
    /// The `ms` of the last record.
    ms: u64,
    procs_made: u64,
    retention: Option<Retention>,
    /// The shard time at which the retention policy is next applied.
    due: Option<u64>,
}

/// A metadata record of any kind, decoded from the store or from a snapshot.
pub(super) enum TopicRecord {
    Head(Bytes, Head),
    Proc(Bytes, Proc),
    Name(Bytes, Bytes),
}

impl Topics {
    /// Loads a metadata record from the store.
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

    /// Calls `put` with the suffix and value of each metadata record that changed since the last
    /// call.
    pub(super) fn write(&mut self, mut put: impl FnMut(Vec<u8>, Option<Vec<u8>>)) {
        self.heads.write(&mut put);
        self.procs.write(&mut put);
        self.names.write(&mut put);
    }

    /// The shard time of the next retention run or timeout.
    pub(super) fn due(&self) -> Option<u64> {
        self.heads_due.first().into_iter().chain(self.procs_due.first()).map(|&(at, _)| at).min()
    }

    fn head(&self, topic: &[u8]) -> Head {
        self.heads.get(topic).copied().unwrap_or_default()
    }

    fn has_room_for(&self, topic: &[u8]) -> bool {
        self.heads.len() < RECORDS_MAX || self.heads.contains_key(topic)
    }

    /// Stores a head, or removes it if the topic never had records and has no procs or retention
    /// policy.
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

    /// Removes a proc from all tables. `put_proc` reinserts it.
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

    /// Schedules a retention run within the interval, because more records may have become
    /// removable.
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
    /// Returns `None` if the pair is damaged.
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
/// The maximum number of topics in a group, and likewise of procs and of proc names. All are kept
/// in memory.
pub(super) const RECORDS_MAX: usize = 65_536;

//! The expiries that accompany pages, changes and the response to `KeyQuery::Expiring`.
//!
//! An expiry is a point on one of the shard's two clocks, so it stays valid however late it is
//! delivered. A reading of both clocks comes with it. The store reports the expiries beside its
//! response, and the node joins the two for a caller that can decode that. A page or a list of
//! changes in which no key expires is sent as it is.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{Answer, Changed, Page};
use super::expiry_row::ExpiryRow;
use super::key;
use super::kv::query::{BudgetUse, KeyAnswer, MANY_KEYS_MAX};
use super::state::State;
use super::transaction::is_name;
use super::ttl::End;
use crate::bounded::{self, CHANGES_MAX, PAGE_KEYS_MAX};
use crate::extensions::{Extensions, Field};
use crate::format;
use crate::ids::{Revision, Term, len_u64};

/// When the keys of a response expire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Expiries {
    /// The keys that expire, by ascending position in the response.
    #[serde(deserialize_with = "bounded::list::<PAGE_KEYS_MAX, _, _>")]
    pub ends: Vec<(u64, KeyEnd)>,
    /// The replica's revision. A page has the expiries that its keys have at this revision, even if
    /// its snapshot is older. A change has the expiry that it gave its key.
    pub revision: Revision,
    /// The shard's clocks at some moment during the call.
    pub clocks: ShardClocks,
}

/// When a key expires. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyEnd {
    /// When [`ShardClocks::real_time`] reaches this value.
    RealTime(u64),
    /// When the leader's [`ShardClocks::wall_ms`] reaches this value.
    WallClock(u64),
    /// With the node that wrote it. Pages and changes omit this.
    Ephemeral,
}

/// One replica's reading of the clocks by which keys expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ShardClocks {
    /// The term of the replica's last entry. A new leader may resume at an earlier real time.
    pub term: Term,
    /// The clock of TTLs, in nanoseconds. A follower knows only that of its last entry.
    pub real_time: u64,
    /// The replica's wall clock, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Whether the replica leads in `term`.
    pub is_leader: bool,
    /// Whether the leader of `term` has yet to add the time that the shard has missed.
    pub lacks_missed_time: bool,
}

/// The expiries as the store reports them, with the real time of its last entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct StoredExpiries {
    expiries: Expiries,
    /// The shard time of that entry.
    stamp: u64,
    evictable: Positions,
    budget: Option<BudgetUse>,
}

/// Ascending positions in the response to a get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Positions(#[serde(deserialize_with = "bounded::list::<MANY_KEYS_MAX, _, _>")] Vec<u64>);

/// A response with its expiries. Since version 11.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ExpiringAnswer {
    /// The response.
    pub keys: ExpiringKeys,
    /// When its keys expire.
    pub expiries: Expiries,
    /// Later fields.
    pub extensions: Extensions,
}

/// The responses that may have expiries. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ExpiringKeys {
    /// As [`KeyAnswer::Values`].
    Values(
        #[serde(deserialize_with = "bounded::list::<MANY_KEYS_MAX, _, _>")]
        Vec<Option<(Bytes, Revision)>>,
    ),
    /// As [`Answer::Page`].
    Page(Page),
    /// As [`Answer::Changes`].
    Changes {
        /// The changes.
        #[serde(deserialize_with = "bounded::list::<CHANGES_MAX, _, _>")]
        changes: Vec<Changed>,
        /// All changes up to this revision have been reported.
        upto: Revision,
    },
}

impl ExpiringAnswer {
    const EVICTABLE: Field<Positions> = Field::new(0, format::REPORTS_BUDGETS);
    const BUDGET: Field<Option<BudgetUse>> = Field::new(1, format::REPORTS_BUDGETS);

    /// The positions of the evictable keys of a get. A member of version 11 reports none.
    pub(crate) fn evictable(&self) -> Vec<u64> {
        self.extensions.get(&Self::EVICTABLE).unwrap_or_default().0
    }

    /// The use of the partition's budget, after a get without keys. A member of version 11 reports
    /// none.
    pub(crate) fn budget(&self) -> Option<BudgetUse> {
        self.extensions.get(&Self::BUDGET).flatten()
    }
}

impl Expiries {
    /// When the key at a position in the response expires, if it does.
    #[must_use]
    pub fn of(&self, position: usize) -> Option<KeyEnd> {
        let found = self.ends.binary_search_by_key(&len_u64(position), |&(at, _)| at);
        found.ok().map(|place| self.ends[place].1)
    }
}

impl StoredExpiries {
    /// The expiries of a get. An empty list is reported too, because the caller needs the clocks.
    /// A get without keys also has the use of the budget.
    pub(super) fn of_values(
        state: &State,
        (partition, keys): (&[u8], &[Bytes]),
        values: &[Option<(Bytes, Revision)>],
    ) -> Box<Self> {
        let mut stored = Self::new(state, Vec::new());
        if keys.is_empty() && is_name(partition) {
            stored.budget = state.endings.evictables.use_of(&key::name(partition, &[]));
        }
        for ((at, key), _) in (0..).zip(keys).zip(values).filter(|(_, value)| value.is_some()) {
            let Some(row) = state.row_of(partition, key) else { continue };
            stored.expiries.ends.push((at, row.end().into()));
            stored.evictable.0.extend(row.usage().map(|_| at));
        }
        stored
    }

    /// The expiries of a page whose range had expiring keys at its snapshot. An empty list is
    /// reported too if the snapshot is outdated, because such keys may have been removed since.
    pub(super) fn of_page(state: &State, partition: &[u8], page: &Page) -> Option<Box<Self>> {
        let keys = (0..).zip(&page.items);
        let ends = keys.filter_map(|(at, (key, ..))| Some((at, state.end_of(partition, key)?)));
        let ends: Vec<_> = ends.filter(|&(_, end)| end != KeyEnd::Ephemeral).collect();
        (!ends.is_empty() || page.revision != state.meta.revision).then(|| Self::new(state, ends))
    }

    pub(super) fn of_changes(state: &State, ends: Vec<(u64, KeyEnd)>) -> Option<Box<Self>> {
        (!ends.is_empty()).then(|| Self::new(state, ends))
    }

    pub(super) fn size(&self) -> usize {
        size_of_val(&*self.expiries.ends) + size_of_val(&*self.evictable.0)
    }

    /// Adds the expiries to their response. `leading` is the replica's term and the current shard
    /// time, if it is the leader.
    pub(crate) fn join(self, answer: Answer, wall_ms: u64, leading: Option<(Term, u64)>) -> Answer {
        let Self { mut expiries, stamp, evictable, budget } = self;
        let clocks = &mut expiries.clocks;
        clocks.wall_ms = wall_ms;
        if let Some((_, now)) = leading.filter(|&(term, _)| term == clocks.term) {
            clocks.real_time = clocks.real_time.saturating_add(now.saturating_sub(stamp));
            clocks.is_leader = true;
        }
        let keys = if let Answer::Page(page) = answer {
            ExpiringKeys::Page(page)
        } else if let Answer::Changes { changes, upto } = answer {
            ExpiringKeys::Changes { changes, upto }
        } else if let Answer::Key(answer) = answer
            && let KeyAnswer::Values(values) = *answer
        {
            ExpiringKeys::Values(values)
        } else {
            unreachable!("the store reports the expiries of no other response")
        };
        let extensions = Extensions::default()
            .with(&ExpiringAnswer::EVICTABLE, &evictable)
            .with(&ExpiringAnswer::BUDGET, &budget);
        Answer::Expiring(Box::new(ExpiringAnswer { keys, expiries, extensions }))
    }

    fn new(state: &State, ends: Vec<(u64, KeyEnd)>) -> Box<Self> {
        let clocks = ShardClocks {
            term: state.meta.term,
            real_time: state.real_time(),
            lacks_missed_time: state.lacks_missed_time(),
            ..ShardClocks::default()
        };
        let expiries = Expiries { ends, revision: state.meta.revision, clocks };
        Box::new(Self {
            expiries,
            stamp: state.meta.stamp,
            evictable: Positions::default(),
            budget: None,
        })
    }
}

impl State {
    /// The current expiry of a key.
    pub(super) fn end_of(&self, partition: &[u8], key: &[u8]) -> Option<KeyEnd> {
        self.row_of(partition, key).map(|row| row.end().into())
    }

    /// Each increment calls this, so it allocates only for a long key.
    fn row_of(&self, partition: &[u8], key: &[u8]) -> Option<&ExpiryRow> {
        if self.endings.is_empty() || !is_name(partition) {
            return None;
        }
        let mut buffer = [0; NAME_BUFFER_BYTES];
        match key::name_in(&mut buffer, partition, key) {
            Some(name) => self.endings.row(name),
            None => self.endings.row(&key::name(partition, key)),
        }
    }
}

impl From<End> for KeyEnd {
    fn from(end: End) -> Self {
        match end {
            End::At(time) => Self::RealTime(time),
            End::Wall(ms) => Self::WallClock(ms),
            End::With(_) => Self::Ephemeral,
        }
    }
}

const NAME_BUFFER_BYTES: usize = 256;

//! Compares the expiries in a reply with the reference model. Members and callers of an earlier
//! release have none, so only the driver of mirrors can require that a reply has them.

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, Reply};
use ring_core::ids::{Revision, len_u64};
use ring_core::shard::expiries::{Expiries, KeyEnd};
use ring_core::shard::kv::query::BudgetUse;

use super::{Found, OpenCall, Oracle, require, unchecked};

impl Oracle {
    pub(super) fn check_expiring(
        &self,
        open: &OpenCall,
        values: &[Option<(Bytes, Revision)>],
        expiries: &Expiries,
        evictable: &[u64],
    ) -> Found {
        let Action::Key(KeyAction::GetExpiring { keys }) = &open.call.action else {
            return unchecked();
        };
        open.check_read(&Reply::Values(values.to_vec()))?;
        let found = keys.iter().zip(values);
        let found = found.map(|(key, value)| value.as_ref().map(|(_, revision)| (key, *revision)));
        let (shard, partition) = (self.answers.shard_or_empty(open.group), &open.call.partition);
        for (place, found) in (0..).zip(found.clone()) {
            let due = found.map_or(Some(false), |(key, revision)| {
                shard.is_evictable_at((partition.as_bytes(), key), revision.0)
            });
            require(due != Some(!evictable.contains(&place)), "the evictable keys are wrong")?;
        }
        self.check_ends(open, found.collect(), expiries, |_| true)
    }

    /// A get without keys has the use of the budget, unless an earlier release serves it.
    pub(super) fn check_budget(
        &self,
        open: &OpenCall,
        budget: Option<BudgetUse>,
        expiries: &Expiries,
    ) -> Found {
        let is_requested = matches!(&open.call.action, Action::Key(KeyAction::GetExpiring { keys }) if keys.is_empty());
        let (shard, partition) = (self.answers.shard_or_empty(open.group), &open.call.partition);
        let fits = || shard.fits_budget_at(&partition.clone().into(), expiries.revision.0, budget);
        require(budget.is_none() || (is_requested && fits()), "the use of the budget is wrong")
    }

    /// `keys` has each key of a page or of changes, and the revision at which its expiry counts.
    pub(super) fn check_timed_ends<'a>(
        &self,
        open: &OpenCall,
        keys: impl Iterator<Item = (&'a Bytes, Option<Revision>)>,
        expiries: Option<&Expiries>,
    ) -> Found {
        let Some(expiries) = expiries else { return Ok(()) };
        let keys = keys.map(|(key, revision)| Some((key, revision.unwrap_or(expiries.revision))));
        self.check_ends(open, keys.collect(), expiries, |end| *end != KeyEnd::Ephemeral)
    }

    fn check_ends(
        &self,
        open: &OpenCall,
        keys: Vec<Option<(&Bytes, Revision)>>,
        expiries: &Expiries,
        is_reported: fn(&KeyEnd) -> bool,
    ) -> Found {
        let positions = expiries.ends.iter().map(|&(at, _)| at).chain([len_u64(keys.len())]);
        require(positions.is_sorted_by(|one, next| one < next), "an expiry is misplaced")?;
        let (shard, partition) = (self.answers.shard_or_empty(open.group), &open.call.partition);
        for (place, found) in keys.into_iter().enumerate() {
            let due = match found {
                Some((key, revision)) => shard.end_at((partition.as_bytes(), key), revision.0),
                None => Some(None),
            };
            if due.is_some_and(|due| due.filter(is_reported) != expiries.of(place)) {
                return Err(format!("the expiry of {found:?} is {due:?}"));
            }
        }
        Ok(())
    }
}

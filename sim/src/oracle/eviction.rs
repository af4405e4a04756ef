//! Checks eviction against what the callers requested (check EVICT). `oracle/model/eviction.rs`
//! models each entry, and `workload/cache.rs` checks what its clients find.
//!
//! 1. A write is applied with exactly the budget that its caller gave it. Only a node that may not
//!    know of the finalization applies it without one.
//! 2. The excess is bounded: an entry that leaves an unlocked key above a budget has reduced the
//!    size of the shard's evictable keys.

use bytes::Bytes;
use ring_core::ids::GroupId;
use ring_core::ordered::OrdMap;
use ring_core::shard::command::Command;
use ring_core::shard::kv::command::Expiry;

use super::model::Shard;
use super::model::kv::{ExpiringWrite, expiring_writes};
use super::{Checked, violated};
use crate::coverage::{CoveragePoint, Reached};

/// The evictable writes that callers have requested.
#[derive(Debug, Default)]
pub(crate) struct Evictions {
    /// Each with its expiry, and whether its node may drop the budget.
    requested: OrdMap<WriteId, (Expiry, bool)>,
    pub(super) reached: Reached,
}

/// A write's partition, key, value and amount. No two writes of a run have the same.
type WriteId = (Bytes, Bytes, Option<Bytes>, i64);

impl Evictions {
    /// Records a command that a caller is about to request.
    pub(crate) fn on_request(&mut self, command: &Command<Bytes>, may_downgrade: bool) {
        for write in writes_of_values(command).iter().filter(|it| is_evictable(it.expiry)) {
            self.requested.insert(id_of(write), (write.expiry, may_downgrade));
        }
    }

    /// Checks a command that a shard has applied.
    pub(super) fn on_applied(&mut self, command: &Command<Bytes>) -> Checked {
        for write in writes_of_values(command) {
            let requested = self.requested.get(&id_of(&write)).copied();
            let fits = match requested {
                Some((expiry, true)) if write.expiry == expiry.plain() => {
                    self.reached.add(CoveragePoint::EvictableDowngraded);
                    true
                }
                Some((expiry, _)) => write.expiry == expiry,
                None => !is_evictable(write.expiry),
            };
            if !fits {
                return violated("EVICT", format!("{requested:?} is applied as {write:?}"));
            }
        }
        Ok(())
    }
}

/// Checks a shard after a data entry, before which its evictable keys had the size `before`.
pub(super) fn check_excess(group: GroupId, shard: &Shard, before: u64) -> Checked {
    let after = shard.evictable_bytes();
    if after >= before && shard.is_evicting() {
        let problem = format!("{group} grows from {before} to {after} B above a budget");
        return violated("EVICT", problem);
    }
    Ok(())
}

/// A change of only an expiry has no value that identifies it.
fn writes_of_values(command: &Command<Bytes>) -> Vec<ExpiringWrite<'_, Bytes>> {
    expiring_writes(command).into_iter().filter(|write| !write.keeps_value).collect()
}

fn id_of(write: &ExpiringWrite<'_, Bytes>) -> WriteId {
    (write.partition.clone(), write.key.clone(), write.value.cloned(), write.by)
}

fn is_evictable(expiry: Expiry) -> bool {
    matches!(expiry, Expiry::Evictable(_))
}

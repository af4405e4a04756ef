//! The free space below which a leader may refuse evictable writes, although no disk is full.

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, TransactionAction};
use ring_core::disk::DiskSpace;
use ring_core::ids::GroupId;
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::transaction::command::Op;

use super::failures::REPORT_AGE_MAX;
use super::{OpenCall, Oracle};
use crate::world::clock::Nanos;

/// The floor of a call, by its largest evictable key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EvictableFloor {
    /// One and a half reserves, for at most 1 KiB with the value.
    Small,
    /// Two reserves.
    Large,
}

impl EvictableFloor {
    /// `None` if the call writes no evictable key.
    pub(super) fn of(action: &Action) -> Option<Self> {
        if let Action::Key(KeyAction::Write(command)) = action {
            return command.writes().filter_map(Self::of_write).max();
        }
        let Action::Transaction(TransactionAction::Commit { ops }) = action else { return None };
        let of_op = |op: &Op<Bytes>| {
            if let Op::PutWith { key, value, expiry, .. } = op {
                Self::of_write((key, Some(value), *expiry))
            } else if let Op::IncrementWith { key, expiry, .. } | Op::Expire { key, expiry, .. } =
                op
            {
                Self::of_write((key, None, *expiry))
            } else {
                None
            }
        };
        ops.iter().filter_map(of_op).max()
    }

    pub(super) fn is_above(self, disk: DiskSpace) -> bool {
        let halves = match self {
            Self::Small => 3,
            Self::Large => 4,
        };
        disk.free_bytes < disk.reserve_bytes() * halves / 2
    }

    fn of_write((key, value, expiry): (&Bytes, Option<&Bytes>, Expiry)) -> Option<Self> {
        let is_small = key.len() + value.map_or(0, Bytes::len) <= 1024;
        matches!(expiry, Expiry::Evictable(_)).then_some(if is_small {
            Self::Small
        } else {
            Self::Large
        })
    }
}

impl Oracle {
    /// Records the disk of a member with replicas of these groups, as that member sees it.
    pub(crate) fn on_disk(
        &mut self,
        groups: impl Iterator<Item = GroupId>,
        disk: DiskSpace,
        now: Nanos,
    ) {
        let floors = [EvictableFloor::Small, EvictableFloor::Large].into_iter();
        let floors = floors.filter(|floor| floor.is_above(disk));
        let passed =
            groups.flat_map(|group| floors.clone().map(move |floor| ((group, floor), now)));
        self.replies.last_below_floors.extend(passed);
    }

    /// Whether any leader may have refused an evictable write at true time `at`, or later.
    pub(crate) fn may_refuse_evictables_since(&self, at: Nanos) -> bool {
        self.replies.last_below_floors.values().any(|last| last + REPORT_AGE_MAX >= at)
    }

    /// Whether a group's leader may have known of a disk below the call's floor, during the call.
    pub(super) fn was_below_floor(&self, open: &OpenCall, group: GroupId) -> bool {
        let floor = EvictableFloor::of(&open.call.action);
        let last = floor.and_then(|floor| self.replies.last_below_floors.get(&(group, floor)));
        last.is_some_and(|last| last + REPORT_AGE_MAX >= open.submitted_at)
    }
}

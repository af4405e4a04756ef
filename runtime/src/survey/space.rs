//! The part of a survey about disks that are too full for evictable keys, but not for other data.

use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::{GroupId, MemberId};
use ring_core::ordered::OrdSet;
use ring_core::registry::Majority;

use super::Survey;
use crate::text::{self, shards};

impl Survey {
    /// A note if shards refuse evictable writes while they accept others. It is no problem, because
    /// the cluster may have no evictable keys, and a cache usually regains its space by itself.
    pub(super) fn evictable_refusals(&self) -> Option<String> {
        let [large, small] =
            [0, 1].map(|kind| move |disk: DiskSpace| disk.evictable_floors()[kind]);
        let (groups, fullest) = self.shortage_below(&large)?;
        let disk = self.disk.get(&fullest)?.space?.0;
        let refuse_all = self.shortage_below(&small).is_some_and(|(all, _)| all == groups);
        let [free, needed] = [disk.free_bytes, large(disk)].map(text::bytes);
        Some(format!(
            "the disk of {} is too full for a cache ({free} free, {needed} needed), so evictable \
             writes{} fail in {}, while other writes succeed: if this lasts, delete data, lower a \
             cache's budget, or enlarge the disk",
            self.names.name(fullest),
            if refuse_all { "" } else { " of over 1 KiB" },
            shards(&groups),
        ))
    }

    /// The shards that have a majority with room for data, but none with the free space `floor`.
    /// Also returns the fullest of their members that have room for data.
    fn shortage_below(&self, floor: &dyn Fn(DiskSpace) -> u64) -> Option<(Vec<GroupId>, MemberId)> {
        let space = |member| self.disk.get(&member).and_then(|usage| usage.space);
        let is_full = |member| space(member).is_some_and(|(_, level)| level != DiskLevel::Normal);
        let with_room: OrdSet<MemberId> = self.answering().filter(|it| !is_full(*it)).collect();
        let free_if_short = |member| {
            let (disk, _) = space(member).filter(|_| with_room.contains(&member))?;
            (disk.free_bytes < floor(disk)).then_some((disk.free_bytes, member))
        };
        let (mut groups, mut short) = (Vec::new(), Vec::new());
        for shard in self.assignments().filter(|it| it.group != GroupId::DIRECTORY) {
            let has_room = |member| with_room.contains(&member);
            if shard.majority(has_room) == Majority::Present
                && shard.majority(|it| has_room(it) && free_if_short(it).is_none())
                    == Majority::Lost
            {
                groups.push(shard.group);
                short.extend(shard.voters.iter().filter_map(|voter| free_if_short(voter.member)));
            }
        }
        Some((groups, short.into_iter().min()?.1))
    }
}

#[cfg(test)]
mod tests {
    use ring_core::registry::Standing;

    use super::*;
    use crate::node::compaction::DiskUsage;
    use crate::survey::tests::survey;
    use crate::verdict::Level;

    /// A cluster of three with large disks, of which the members that respond have these MiB free.
    fn with_free(mebibytes: &[u64]) -> Survey {
        let mut survey = survey(&[1, 2, 3][..mebibytes.len()], Standing::Active);
        for (member, free) in (1..).zip(mebibytes) {
            let disk = DiskSpace::new(free << 20, 10 << 30);
            let space = Some((disk, disk.level_after(DiskLevel::Normal)));
            survey.disk.insert(MemberId(member), DiskUsage { store_bytes: 0, wal_bytes: 0, space });
        }
        survey
    }

    #[test]
    fn a_note_appears_only_while_a_majority_has_room_for_other_writes_alone() {
        for free in [&[512, 512, 300][..], &[900, 100, 900], &[100, 100, 400], &[400]] {
            assert_eq!(with_free(free).notes(), [""; 0], "{free:?}");
        }
        for (free, refused) in [
            (&[900, 511, 400][..], "writes of over 1 KiB fail"),
            (&[900, 400], "writes of over 1 KiB fail"),
            (&[900, 383, 300], "writes fail"),
            (&[900, 300, 100], "writes fail"),
        ] {
            assert!(with_free(free).notes().concat().contains(refused), "{free:?}");
        }
    }

    #[test]
    fn the_note_names_the_fullest_disk_and_leaves_the_level() {
        let survey = with_free(&[900, 400, 500]);
        let note = "the disk of m2 is too full for a cache (400.0 MiB free, 512.0 MiB needed), so \
                    evictable writes of over 1 KiB fail in 2 shards (1, 2), while other writes \
                    succeed: if this lasts, delete data, lower a cache's budget, or enlarge the \
                    disk";
        assert_eq!((survey.level(), survey.advice()), (Level::Healthy, vec![note.into()]));
    }
}

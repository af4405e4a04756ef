use alloc::vec::Vec;

use proptest::prelude::*;

use super::*;
use crate::ring::ShardPlacement;

proptest! {
    /// Otherwise the first table of a new cluster would move replicas.
    #[test]
    fn a_fixed_placement_stays_whoever_is_absent(
        members in prop::collection::vec((0..5_u16,  any::<bool>()), 1..14),
        shards in 1..40_u32,
        replicas in 1..6_u32,
    ) {
        let set = || (1..).map(MemberId).zip(members.iter().map(|member| member.0));
        let member = |id: MemberId| members[id.0 as usize - 1];
        let fixed = ShardPlacement::new(set(), shards, replicas);
        let before: Vec<Vec<MemberId>> = fixed.iter().map(|(_, holders)| holders.to_vec()).collect();
        let holding = |holders: &Vec<MemberId>| Holding { holders: holders.clone(), ..Holding::default() };
        let holdings: Vec<Holding> = before.iter().map(holding).collect();

        let after = rebalance(set(), (|_| None, |id| member(id).1), &holdings, replicas as usize);
        prop_assert_eq!(&after, &before);
        let leaders: Vec<_> = before.iter().map(|holders| holders.first().copied()).collect();
        prop_assert_eq!(choose_leaders(set(), &before), leaders);
    }
}

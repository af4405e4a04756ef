//! Finds substitutes for the absent members to which a placement would move a shard.

use alloc::vec::Vec;

use super::progress::Obstacles;
use super::table::{Assignment, Registered, Standing, Table};
use crate::ids::{MemberId, len_usize};
use crate::ordered::Order as _;

/// The `planned` members of a shard, without those that could not receive a replica now. Others
/// take their places, so the result may contain a member that is leaving.
pub(super) fn with_substitutes(
    table: &Table,
    shard: &Assignment,
    mut planned: Vec<MemberId>,
    obstacles: &Obstacles,
) -> Vec<MemberId> {
    let holds = |id| shard.replicas().any(|replica| replica.member == id);
    let is_usable =
        |id| obstacles.is_here(id) || (shard.has_voter(id) && !obstacles.is_overdue(shard, id));
    let required = planned.len();
    planned.retain(|&id| is_usable(id));
    if planned.len() == required {
        return planned;
    }

    let stays = |member: &Registered| member.standing == Standing::Active && member.weight > 0;
    let is_candidate = |member: &&Registered| match holds(member.id) {
        true => member.standing != Standing::Lost && !planned.contains(&member.id),
        false => stays(member) && obstacles.is_here(member.id) && !planned.contains(&member.id),
    };
    let mut candidates: Vec<&Registered> = table.members.iter().filter(is_candidate).collect();
    // Among equal candidates, each shard begins with another one.
    let first = len_usize(shard.group.0.into()).checked_rem(candidates.len()).unwrap_or(0);
    candidates.rotate_left(first);
    candidates.order_by_key(|member| {
        let id = member.id;
        // An order that must wait keeps its absent voter, or two would replace each other forever.
        (!is_usable(id), is_usable(id) && !stays(member), !shard.has_voter(id), !holds(id))
    });
    planned.extend(candidates.iter().map(|member| member.id).take(required - planned.len()));
    planned
}

//! Tests of the steps that a group's leader takes for an *order*: a target membership that the
//! registry assigns to the group.

use alloc::vec;
use alloc::vec::Vec;

use crate::ids::{GroupId, MemberId, ReplicaId};
use crate::raft::message::{Membership, Replica};
use crate::registry::{Assignment, Step};

fn replicas(ids: &[u64]) -> Vec<Replica> {
    ids.iter().map(|&id| Replica { id: ReplicaId(id), member: MemberId(id) }).collect()
}

fn present(voters: &[u64], learners: &[u64], order: u64) -> Membership {
    let (voters, learners) = (replicas(voters), replicas(learners));
    Membership { voters, outgoing: Vec::new(), learners, order }
}

fn order(voters: &[u64], order: u64) -> Assignment {
    Assignment {
        group: GroupId(1),
        order,
        voters: replicas(voters),
        learners: Vec::new(),
        retiring: Vec::new(),
        settled: false,
    }
}

fn ready(ids: &[u64]) -> impl Fn(ReplicaId) -> bool {
    move |replica| ids.contains(&replica.0)
}

/// A group of three does not shrink to two while one of those two is unreachable: the reachable
/// voter could neither commit nor undo the change.
#[test]
fn voters_that_are_away_hold_a_change_up() {
    let order = order(&[1, 2], 7);
    let before = present(&[1, 2, 3], &[], 3);
    assert_eq!(order.next_step(&before, ready(&[1, 3])), Step::Wait);
    let after = present(&[1, 2], &[], 7);
    assert_eq!(order.next_step(&before, ready(&[1, 2])), Step::Switch(after));
}

/// One of three voters may be unreachable as long as the others are a majority of the target.
#[test]
fn a_minority_that_is_away_holds_nothing_up() {
    let order = order(&[1, 2, 4], 7);
    let before = present(&[1, 2, 3], &[4], 3);
    let after = present(&[1, 2, 4], &[], 7);
    assert_eq!(order.next_step(&before, ready(&[1, 4])), Step::Switch(after));
    assert_eq!(
        order.next_step(&before, ready(&[1, 2])),
        Step::Wait,
        "new voters must catch up first"
    );
}

/// New voters are learners first. An order that is not newer than the current order is ignored.
#[test]
fn an_order_is_followed_once_and_in_steps() {
    let order = order(&[1, 2, 4], 7);
    let learning = present(&[1, 2, 3], &[4], 3);
    assert_eq!(
        order.next_step(&present(&[1, 2, 3], &[], 3), ready(&[1, 2, 3])),
        Step::Learn(learning)
    );
    assert_eq!(order.next_step(&present(&[1, 2, 3], &[], 7), ready(&[1, 2, 3])), Step::Done);
    let joint = Membership { outgoing: replicas(&[1, 2, 3]), ..present(&[1, 2, 4], &[], 6) };
    assert_eq!(order.next_step(&joint, ready(&[1, 2, 3, 4])), Step::Wait);
    let unsorted = Assignment { voters: replicas(&[4, 1, 2]), ..order };
    let after = vec![ReplicaId(1), ReplicaId(2), ReplicaId(4)];
    let Step::Switch(shape) = unsorted.next_step(&present(&[1, 2, 3], &[4], 3), ready(&[1, 2, 4]))
    else {
        panic!("expected a step: all replicas are ready");
    };
    assert!(shape.voters.iter().map(|voter| voter.id).eq(after));
}

use crate::format::PLANS_FROM_TABLE;
use crate::ids::MemberId;
use crate::node::fixture::Fixture;
use crate::node::fixture::Is::{Absent, Sound};

/// The peers of a fixture speak version 9, as release 0.6.0 does.
#[test]
fn only_a_connected_member_counts_as_older() {
    let mut peers = Fixture::leader([Sound, Sound, Absent]).peers;
    let older = [1, 2, 3].map(|member| peers.is_older_than(MemberId(member), PLANS_FROM_TABLE));
    assert_eq!(older, [false, true, false]);

    peers.limit_format(8);
    assert!(peers.is_older_than(MemberId(1), PLANS_FROM_TABLE));
}

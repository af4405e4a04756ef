use super::*;
use crate::ids::ConnId;
use crate::io::Output;
use crate::node::fixture::Is::{Absent, Sound};
use crate::node::fixture::{Fixture, SHARD, genesis};
use crate::wire::message::Message;

#[test]
fn the_genesis_stands_in_for_the_first_table() {
    let fixture = Fixture::leader([Sound; 3]);
    let (without, with) = (fixture.cluster(false), fixture.cluster(true));
    assert_eq!(without.registered(), with.registered());
    assert_eq!(without.active(), with.active());
    assert_eq!(without.storing(), with.storing());
    assert_eq!(without.voters(SHARD), with.voters(SHARD));
    assert_eq!(without.holders(SHARD), with.holders(SHARD));
    let preferred = without.preferred_leader(SHARD, without.initial_layout().as_ref());
    assert_eq!(preferred, Some(with.preferred_leader(SHARD, None).unwrap()));
}

#[test]
fn a_table_is_accepted_only_from_a_member_that_some_list_names() {
    let cluster = Fixture::leader([Sound; 3]).cluster(true);
    let joiner = MemberId::joiner(7);
    let without = Table::of_genesis(&genesis());
    let mut with = without.clone();
    with.members.push(Registered { id: joiner, name: "7".into(), ..without.members[0].clone() });

    assert_eq!(cluster.check_table(MemberId(2), &without), Ok(true));
    assert_eq!(cluster.check_table(joiner, &with), Ok(true));
    assert!(cluster.check_table(joiner, &without).is_err());
}

#[test]
fn a_comparison_of_versions_moves_the_newer_table() {
    let mut fixture = Fixture::leader([Sound, Sound, Absent]);
    let cluster = fixture.cluster(true);
    let table = Message::Table(cluster.table().unwrap().clone());
    for (theirs, response) in [(0, Some(table)), (1, None), (2, Some(Message::TableVersion(1)))] {
        let mut out = Vec::new();
        cluster.on_table_version(MemberId(2), theirs, &mut fixture.peers, &mut out);
        let sent = response.map(|message| Output::Send { conn: ConnId(2), message });
        assert_eq!(out, Vec::from_iter(sent), "their version is {theirs}");
    }
}

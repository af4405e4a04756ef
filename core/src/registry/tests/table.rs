//! Tests of the guards that keep an inconsistent table from being stored or adopted.

use super::controller::{genesis, registration};
use crate::ids::MemberId;
use crate::registry::{Change, ChangeRefused, Table};

/// Invariants 1 to 3.
#[test]
fn a_table_that_breaks_an_invariant_is_not_decoded() {
    let sound = Table::of_genesis(&genesis(3, 1));
    assert_eq!(Table::decode(&sound.encode()), Ok(sound.clone()));
    let changes: [fn(&mut Table); 7] = [
        |table| table.groups[1].voters.clear(),
        |table| table.groups[1].voters[0].id = table.groups[1].voters[1].id,
        |table| table.groups[1].voters[0].member = table.groups[1].voters[1].member,
        |table| table.groups[1].voters[0].member = MemberId(9),
        |table| table.groups[1].voters[0].id = table.next_replica,
        |table| table.groups[1].order = table.version + 1,
        |table| table.groups[1].retiring = table.groups[1].voters.split_off(2),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut table = sound.clone();
        change(&mut table);
        assert!(Table::decode(&table.encode()).is_err(), "change {number}");
    }
}

/// Invariant 3: a new data directory would act as the replicas of the old one.
#[test]
fn a_registered_id_is_refused_to_another_directory_or_name() {
    let table = Table::of_genesis(&genesis(3, 1));
    let Change::Register(known) = registration(2, 1) else { unreachable!() };
    let (mut reborn, mut renamed) = (known.clone(), known);
    reborn.birth += 1;
    renamed.name.push('x');
    for other in [reborn, renamed] {
        let result = table.with(&Change::Register(other), 255, |_, _| true);
        assert_eq!(result, Err(ChangeRefused::IdTaken));
    }
}

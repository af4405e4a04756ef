use ring_core::ids::ReplicaId;
use ring_core::registry::Registered;

use super::*;

const REGISTRY: GroupId = GroupId::DIRECTORY;
const SHARD: GroupId = GroupId(1);

/// Checks an order that changes a settled group's voters, with three replicas. `members` has a
/// letter for each member from 1: `p` is present, `a` absent, `g` leaving and `l` lost.
fn check(members: &str, group: GroupId, old: &[u64], new: &[u64]) -> Result<(), String> {
    let states = || (1..).map(MemberId).zip(members.chars());
    let member = |(id, state)| Registered {
        id,
        name: String::new(),
        address: String::new(),
        birth: 0,
        weight: 1,
        standing: match state {
            'g' => Standing::Leaving,
            'l' => Standing::Lost,
            _ => Standing::Active,
        },
    };
    let table = |version, voters: &[u64]| {
        let voters = voters.iter().map(|&id| Replica { id: ReplicaId(id), member: MemberId(id) });
        let assignment = Assignment {
            group,
            order: version,
            voters: voters.collect(),
            learners: Vec::new(),
            retiring: Vec::new(),
            settled: version == 1,
        };
        let members = states().map(member).collect();
        Table { version, next_replica: ReplicaId(9), members, groups: vec![assignment] }
    };
    let (first, mut orders) = (table(1, old), Orders::default());
    orders.on_committed(&first, &first, 3).unwrap();
    orders.on_planned(2, states().filter(|(_, state)| "pg".contains(*state)).map(|(id, _)| id));
    let checked = orders.on_committed(&first, &table(2, new), 3);
    checked.map_err(|violation| violation.problem.split(':').next().unwrap().to_owned())
}

#[test]
fn sound_orders_pass() {
    assert_eq!(check("pagp", SHARD, &[1, 2, 3], &[1, 2, 4]), Ok(()));
    assert_eq!(check("pppaa", SHARD, &[1, 2, 3, 4, 5], &[1, 2, 3]), Ok(()));
    assert_eq!(check("ppgll", SHARD, &[1, 2, 3, 4, 5], &[1, 2, 4]), Ok(()));
    assert_eq!(check("pgl", SHARD, &[1, 2, 3], &[1]), Ok(()));
    assert_eq!(check("pgl", REGISTRY, &[1, 2, 3], &[1]), Ok(()));
    assert_eq!(check("pppag", REGISTRY, &[1, 2, 3, 4, 5], &[1, 2, 3]), Ok(()));
}

#[test]
fn each_rule_rejects_an_order() {
    let (three, five) = (&[1, 2, 3][..], &[1, 2, 3, 4, 5][..]);
    let added = "a replica is added on an absent or inactive member";
    let waits = "the registry shrinks to one voter while it should wait";
    for (members, group, old, new, problem) in [
        ("ppga", SHARD, three, &[1, 2, 4][..], added),
        ("pppg", SHARD, three, &[1, 2, 4], added),
        ("pgl", SHARD, three, &[1, 3], "too many lost voters are kept"),
        ("palp", SHARD, three, &[1, 2, 4], "a group without a majority gets an order"),
        ("ppga", SHARD, three, &[1, 2], "a shard loses a voter without a successor"),
        ("pppp", SHARD, three, &[1, 2, 3, 4], "a shard has too many voters"),
        ("ppppa", SHARD, five, &[1, 2, 5], "a shard shrinks to an absent voter"),
        ("ppppg", REGISTRY, five, &[1, 2, 3, 4], "the registry has a wrong number of voters"),
        ("ppga", REGISTRY, three, &[1], waits),
        ("ppg", REGISTRY, three, &[1], waits),
    ] {
        assert_eq!(check(members, group, old, new), Err(problem.to_owned()), "{members}");
    }
}

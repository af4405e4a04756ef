//! The ownership of data directories, and the renaming of replaced members.

use super::*;

/// Starts a node from this configuration and WAL state. If that is refused, returns the invalid
/// field and the reason.
fn refusal(cluster: &Cluster, config: Config, log: Recovered) -> Option<(&'static str, String)> {
    let (_, store) = Worker::new(MemoryStore::new(), &config.limits).unwrap();
    match Node::new(config, Restored { log, store, ..Restored::default() }, 77, cluster.now) {
        Ok(_) => None,
        Err(super::super::super::StartError::Config(error)) => Some((error.field, error.problem)),
        Err(error) => panic!("{error}"),
    }
}

/// The data directory of a member that joined a cluster cannot be used under another name until the
/// member has left. A `members` list may take the place of `join`.
#[test]
fn a_joined_members_directory_has_one_name() {
    let mut cluster = Cluster::alone();
    let second = cluster.join("m1");
    cluster.run(Duration::from_secs(10));
    let log =
        Recovered { table: Some(Box::new(cluster.table(0).clone())), ..cluster.log_of(second) };

    assert_eq!(refusal(&cluster, joining(second, "m1"), log.clone()), None);
    let (field, problem) = refusal(&cluster, joining(second, "other"), log.clone()).unwrap();
    assert_eq!(field, "name");
    let expected = "the data directory belongs to member \"m1\", not \"other\": a member keeps its \
                    name, so set `name` to \"m1\", or use another directory";
    assert_eq!(problem, expected);

    let members = ["m0", "m1"].map(|name| (name.to_string(), name.to_string())).into();
    let listed = |name: &str| Config { name: name.to_string(), members, ..settings() };
    assert_eq!(refusal(&cluster, listed("m1"), log), None);

    cluster.members[second].node.leave(false);
    cluster.run(Duration::from_secs(20));
    let left =
        Recovered { table: Some(Box::new(cluster.table(0).clone())), ..cluster.log_of(second) };
    assert_eq!(refusal(&cluster, joining(second, "other"), left), None, "the directory is free");
}

/// Initial members that used peer discovery are identified by the genesis (the cluster's initial
/// configuration), even before they have a registry table.
#[test]
fn an_initial_members_directory_has_one_name() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    let log = cluster.log_of(1);
    let mut genesis = log.genesis.clone().unwrap();
    for founder in &mut genesis.members {
        founder.id = MemberId::joiner(founder.birth);
    }
    let found_each_other = Recovered { genesis: Some(genesis), ..log.clone() };
    assert_eq!(refusal(&cluster, joining(1, "m1"), found_each_other.clone()), None);
    for (log, name) in [(found_each_other, "m2"), (log, "m0")] {
        let (field, problem) = refusal(&cluster, joining(1, name), log).unwrap();
        assert_eq!(field, "name");
        assert_eq!(problem, crate::ConfigError::other_owner("m1", name).problem);
    }
}

/// A member whose name has passed to a replacement is listed as "m1 (lost)". Its old data directory
/// can still be started under the original name.
#[test]
fn a_taken_name_is_reported() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.run(Duration::from_secs(10));
    let (old, log) = (cluster.id(1), cluster.log_of(1));
    let wiped = cluster.joiner(1, "m1", 2_000);
    cluster.replace(1, wiped);
    let is_there =
        |cluster: &Cluster| cluster.table(0).members.iter().any(|m| m.name == "m1 (lost)");
    while !is_there(&cluster) {
        cluster.run(Duration::from_millis(100));
        assert!(
            cluster.now.instant < crate::time::Instant(60_000_000_000),
            "{:?}",
            cluster.table(0)
        );
    }
    let former = cluster.table(0).member(old).unwrap();
    assert_eq!((former.name.as_str(), former.standing), ("m1 (lost)", Standing::Lost));
    let log = Recovered { table: Some(Box::new(cluster.table(0).clone())), ..log };
    assert_eq!(refusal(&cluster, joining(1, "m1"), log), None);
}

/// One of two members is down, so the shards have no majority. A new member takes the absent
/// member's name. When the old member returns, it helps to move its own replicas to the other
/// members, and learns that its name is taken.
#[test]
fn a_replaced_member_returns_what_it_holds() {
    let mut cluster = Cluster::alone();
    cluster.join("m1");
    cluster.run(Duration::from_secs(20));
    cluster.call(1, put("k", "v")).unwrap();
    cluster.net.isolated.insert(1);
    cluster.run(Duration::from_secs(15));
    let next = cluster.join("m1");
    cluster.run(Duration::from_secs(60));
    let old = cluster.id(1);
    assert_eq!(cluster.table(0).member(old).unwrap().name, "m1 (lost)");
    assert!(cluster.call(0, get("k")).is_err(), "one of two is not a majority");

    cluster.net.isolated.clear();
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.table(0).member(old), None, "{:?}", cluster.table(0).members);
    for group in &GROUPS[1..] {
        assert_eq!(cluster.voters(*group), cluster.ids(&[0, next]), "{group}");
    }
    cluster.assert_reads(next, "v");
    let refused = Event::ChangeRefused { reason: ChangeRefused::NameTaken };
    assert!(cluster.members[1].events.contains(&refused));
}

/// A new member takes over its predecessor's address, and so reaches itself when it dials the
/// predecessor. It reports this only while the predecessor has a different name and is not marked
/// as lost.
#[test]
fn a_replacement_does_not_report_its_own_address() {
    for name in ["m2", "other"] {
        let mut cluster = Cluster::alone();
        cluster.join("m1");
        cluster.join("m2");
        cluster.run(Duration::from_secs(10));
        let mut member = cluster.joiner(2, name, 2_000);
        // With weight 0 the new member takes over no replicas, so its predecessor stays registered.
        member.node.config.weight = 0;
        let old = cluster.id(2);
        cluster.replace(2, member);
        let is_itself = |event: &Event| {
            matches!(
                event,
                Event::PeerRefused { reason: crate::wire::message::Refusal::Itself, .. }
            )
        };
        cluster.run(Duration::from_secs(25));
        assert_eq!(cluster.members[2].events.iter().any(is_itself), name == "other");
        assert_eq!(cluster.table(2).member(old).unwrap().standing, Standing::Lost);
        cluster.members[2].events.clear();
        cluster.run(Duration::from_secs(5));
        assert!(!cluster.members[2].events.iter().any(is_itself), "{name}");
    }
}

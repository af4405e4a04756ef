//! Watches in a whole cluster, with any leader.

use super::*;
use crate::ids::LogIndex;
use crate::shard::command::Changed;

fn watch(after: u64) -> Action {
    Action::Watch { from: Bytes::new(), to: None, after: Some(Revision(after)), limit: 10.into() }
}

/// The reply to a call, if it has arrived.
fn answer(
    cluster: &mut Cluster,
    member: usize,
    request: RequestId,
) -> Option<(Vec<Changed>, Revision)> {
    match cluster.members[member].replies.remove(&request)? {
        Ok(Reply::Changes { changes, upto, .. }) => Some((changes, upto)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_watch_returns_a_change_at_once_and_ends_empty_without_one() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(30));
    cluster.call(0, put("k", "1")).unwrap();
    for member in 0..3 {
        let waiting = cluster.submit(member, "p", watch(1));
        cluster.run(Duration::from_secs(1));
        assert_eq!(answer(&mut cluster, member, waiting), None, "the watch is waiting");
        cluster.run(Duration::from_secs(5));
        let reported = answer(&mut cluster, member, waiting);
        assert_eq!(reported, Some((Vec::new(), Revision(1))), "the repeated query is answered");
    }
    let waiting = cluster.submit(2, "p", watch(1));
    cluster.run(Duration::from_secs(1));
    let begin = cluster.now.instant;
    let written = cluster.submit(1, "p", put("k", "2"));
    while !cluster.members[2].replies.contains_key(&waiting) {
        cluster.run(Duration::from_millis(10));
    }
    assert!(cluster.now.instant.since(begin) < Duration::from_millis(300));
    let (changes, upto) = answer(&mut cluster, 2, waiting).unwrap();
    assert_eq!((changes.len(), upto), (1, Revision(2)));
    assert_eq!(changes[0].value.as_deref(), Some(&b"2"[..]));
    cluster.run(Duration::from_secs(1));
    assert!(cluster.members[1].replies.contains_key(&written));
}

#[test]
fn a_member_that_ends_its_waits_answers_a_watch_at_once() {
    let mut cluster = Cluster::start(1);
    cluster.call(0, put("k", "1")).unwrap();
    let waiting = cluster.submit(0, "p", watch(1));
    cluster.settle();
    assert_eq!(answer(&mut cluster, 0, waiting), None);

    cluster.members[0].node.end_waits();
    assert!(cluster.members[0].node.is_ending_waits());
    cluster.settle();
    assert_eq!(answer(&mut cluster, 0, waiting), Some((Vec::new(), Revision(1))));
    assert!(!cluster.members[0].node.is_ending_waits());
}

/// The leader is isolated just before a watch begins, and returns later. The watch misses no
/// change.
#[test]
fn a_watch_outlives_the_replica_that_was_asked() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(30));
    let group = crate::ring::shard_of(b"p", 4);
    let leader = cluster.leaders(group)[0];
    let (cut, caller) = (leader, (leader + 1) % 3);
    cluster.call(caller, put("k", "1")).unwrap();
    cluster.net.isolated.insert(cut);
    let mut seen = Vec::new();
    let mut after = 0;
    let mut waiting = cluster.submit(caller, "p", watch(after));
    for number in 2..=6 {
        let value = alloc::format!("{number}");
        let action = Action::Put { key: Bytes::from("k"), value: Bytes::from(value) };
        cluster.submit(caller, "p", action);
        cluster.run(Duration::from_secs(8));
        if number == 4 {
            cluster.net.isolated.clear();
        }
        while let Some((changes, upto)) = answer(&mut cluster, caller, waiting) {
            seen.extend(changes.iter().map(|changed| changed.revision.0));
            after = upto.0;
            waiting = cluster.submit(caller, "p", watch(after));
            cluster.run(Duration::from_millis(200));
        }
    }
    assert_eq!(seen, [1, 2, 3, 4, 5, 6]);
}

/// A replica loses its link to the leader, before or after it requests a read index. The read is
/// not blocked, because another replica serves it.
#[test]
fn a_read_does_not_wait_for_a_broken_link() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    cluster.call(0, put("k", "v")).unwrap();
    let leads = |cluster: &Cluster, i: usize| {
        let mut groups = cluster.members[i].node.replicas.iter();
        groups.any(|(&id, group)| {
            let has_written = id != GroupId::DIRECTORY && group.raft.commit() > LogIndex(2);
            has_written && group.raft.is_leader()
        })
    };
    let leader = (0..3).find(|&i| leads(&cluster, i)).expect("the shard has a leader");
    let reader = (leader + 1) % 3;
    for asked_before in [false, true] {
        let submit = |cluster: &mut Cluster| cluster.submit(reader, "p", get("k"));
        let early = asked_before.then(|| submit(&mut cluster));
        cluster.break_links(|a, b| (a, b) == (leader, reader));
        let request = early.unwrap_or_else(|| submit(&mut cluster));
        cluster.run(Duration::from_millis(400));
        let reply = cluster.members[reader].replies.remove(&request);
        assert!(matches!(reply, Some(Ok(_))), "{reply:?}");
        cluster.run(Duration::from_secs(5));
    }
}

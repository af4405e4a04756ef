//! A cluster is upgraded member by member.

use super::*;
use crate::call::{KeyAction, SemaphoreAction, TopicAction, TransactionAction};
use crate::format::AUTOMATIC;
use crate::ids::Boot;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::topic::command::TopicOp;
use crate::shard::topic::job::command::{JobCommand, NewJob};
use crate::shard::topic::job::query::JobQuery;
use crate::shard::topic::query::TopicQuery;
use crate::shard::transaction::command::Op;
use crate::wire::message::Refusal;
use crate::wire::message::VERSION_MAX;

const SECOND: Duration = Duration::from_secs(1);

fn create() -> Action {
    Action::Semaphore(SemaphoreAction::Create { permits: 1 })
}

#[test]
fn new_calls_wait_for_the_last_older_member_and_older_ones_stay_out_then() {
    let mut cluster = Cluster::start(3);
    cluster.net.old.insert(2);
    cluster.run(SECOND * 10);

    assert!(matches!(cluster.call(0, put("a", "1")), Ok(Reply::Written { .. })));
    assert_eq!(cluster.call(0, create()), Err(Failure::Older));
    let older =
        |cluster: &Cluster| cluster.members.iter().all(|member| member.node.cluster.version() == 1);
    assert!(older(&cluster));

    // Upgrade the older member to the current release.
    cluster.net.old.clear();
    cluster.break_links(|from, to| from == 2 || to == 2);
    cluster.run(SECOND * 10);
    assert!(matches!(cluster.call(0, create()), Ok(Reply::Semaphore(_))));
    assert!(cluster.members.iter().all(|member| member.node.cluster.version() == AUTOMATIC));

    // Another member is downgraded. Its peers refuse it with the reason.
    cluster.net.old.insert(1);
    cluster.break_links(|from, to| from == 1 || to == 1);
    cluster.members[1].events.clear();
    cluster.run(SECOND * 10);
    let reason = Refusal::Version { min: AUTOMATIC.into(), max: VERSION_MAX };
    let reported = cluster.members[1].events.iter().any(|event| match event {
        Event::PeerRefused { reason: reported, .. } => *reported == reason,
        _ => false,
    });
    assert!(reported, "{:?}", cluster.members[1].events);
    assert!(!cluster.members[0].node.peers.is_linked(MemberId(2)));
    assert!(matches!(cluster.call(0, put("a", "2")), Ok(Reply::Written { .. })));
}

#[test]
fn key_calls_of_version_6_fail_in_a_cluster_of_version_5() {
    let mut cluster = Cluster::start(3);
    cluster.net.old.insert(2);
    cluster.net.old_version = Some(5);
    cluster.run(SECOND * 10);

    let (key, expiry) = (|| Bytes::from("k"), Expiry::After(SECOND));
    let actions = [
        KeyAction::Write(KeyCommand::Increment { key: key(), by: 1, expiry }),
        KeyAction::Ttl { key: key() },
        KeyAction::GetMany { keys: Vec::from([key()]) },
        KeyAction::Keys { from: key(), to: None, limit: 1 },
        KeyAction::Partitions { shard: GroupId(1), from: Bytes::new(), limit: 1 },
    ];
    let ops = Vec::from([Op::PutWith { partition: key(), key: key(), value: key(), expiry }]);
    let commit = Action::Transaction(TransactionAction::Commit { ops });
    for action in actions.map(Action::Key).into_iter().chain([commit]) {
        assert_eq!(cluster.call(0, action), Err(Failure::Older));
    }
}

#[test]
fn queue_calls_fail_in_a_cluster_of_version_6() {
    let mut cluster = Cluster::start(3);
    cluster.net.old.insert(2);
    cluster.net.old_version = Some(6);
    cluster.run(SECOND * 10);

    let (name, jobs) = (|| Bytes::from("queue:mail"), || Vec::from([NewJob::default()]));
    let commands = [
        JobCommand::Add { jobs: jobs(), dedupe: None },
        JobCommand::Configure { settings: Default::default(), paused: Some(true), creates: true },
        JobCommand::RemoveCron(Bytes::from("daily")),
    ];
    let writes = commands.map(|command| Action::Topic(TopicAction::Job { name: name(), command }));
    let query = TopicQuery::Job { name: name(), query: JobQuery::Status };
    let status = Action::Topic(TopicAction::Ask { query, shard: None });
    let op = TopicOp::Add { ms: None, name: name(), jobs: jobs() };
    let ops = Vec::from([Op::Topic { topic: Bytes::from("mail"), op }]);
    let commit = Action::Transaction(TransactionAction::Commit { ops });
    for action in writes.into_iter().chain([status, commit]) {
        let request = cluster.submit(0, "mail", action);
        cluster.run(SECOND);
        assert_eq!(cluster.members[0].replies.get(&request), Some(&Err(Failure::Older)));
    }
}

/// A call that arrives before the members have agreed on the version waits, but only until its
/// deadline.
#[test]
fn a_call_waits_for_the_version_until_its_deadline() {
    let mut cluster = Cluster::start(3);
    cluster.net.isolated.extend([1, 2]);

    let request = cluster.submit(0, "s", create());
    cluster.run(SECOND * 9);
    assert_eq!(cluster.members[0].replies.get(&request), None);
    cluster.run(SECOND * 2);

    assert_eq!(cluster.members[0].replies.get(&request), Some(&Err(Failure::Deadline)));
}

#[test]
fn a_waiting_call_fails_as_soon_as_an_older_member_connects() {
    let mut cluster = Cluster::start(3);
    cluster.net.old.insert(2);
    cluster.net.isolated.extend([1, 2]);
    let request = cluster.submit(0, "s", create());
    cluster.run(SECOND);
    assert_eq!(cluster.members[0].replies.get(&request), None);

    cluster.net.isolated.clear();
    cluster.run(SECOND * 7);

    assert_eq!(cluster.members[0].replies.get(&request), Some(&Err(Failure::Older)));
}

/// A node accepts a member's `Version` message before the link is up, while the node is still
/// persisting the member's start counter (the number of its process run). The node ignores the same
/// message from a client.
#[test]
fn a_members_version_counts_before_its_link_is_up() {
    let mut cluster = Cluster::start(3);
    cluster.net.isolated.extend([1, 2]);
    cluster.run(SECOND);
    let (now, node, conn) = (cluster.now, &mut cluster.members[0].node, ConnId(9999));
    node.handle(now, Input::Connected { conn, dial: None });

    for (peer, known) in [(MemberId(u64::MAX), 1), (MemberId(2), 5)] {
        node.peers.links_mut().hold(conn, (peer, Boot(1), 5), node.wal.next_seq(), None);
        node.handle(now, Input::Message { conn, message: Message::Version(5) });
        assert_eq!(node.cluster.version(), known, "a client: {}", peer.is_client());
    }
}

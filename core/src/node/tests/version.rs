//! Peers of other releases, and calls that wait for the cluster version.

use super::*;
use crate::call::SemaphoreAction;
use crate::shard::PAYLOAD_VERSION;
use crate::wire::message::{Refusal, VERSION_MAX, VERSION_MIN};

const SECOND: Duration = Duration::from_secs(1);

fn create() -> Action {
    Action::Semaphore(SemaphoreAction::Create { permits: 1 })
}

/// The reasons and names in the refusals that a member has made.
fn refusals_by(cluster: &Cluster, member: usize) -> Vec<(Refusal, Option<String>)> {
    let mut refusals = Vec::new();
    for event in &cluster.members[member].events {
        if let Event::PeerRefused { reason, by_us: true, older, .. } = event {
            refusals.push((reason.clone(), older.clone()));
        }
    }
    refusals.dedup();
    refusals
}

#[test]
fn a_member_or_client_of_an_unsupported_release_is_refused_by_name() {
    for (older, name, min) in [(2, "m2", PAYLOAD_VERSION.into()), (3, "client", VERSION_MIN)] {
        let mut cluster = Cluster::start(3);
        cluster.run(SECOND * 3);
        cluster.client("m0", Config::default());
        cluster.net.old = ([older].into(), VERSION_MIN - 1);
        cluster.break_links(|from, _| from == older);
        cluster.run(SECOND * 5);

        let reason = Refusal::Version { min, max: VERSION_MAX };
        assert_eq!(refusals_by(&cluster, 0), [(reason, Some(name.to_string()))]);
        assert!(!cluster.members[0].node.peers.is_linked(cluster.members[older].node.me()));
        assert!(matches!(cluster.call(0, put("a", "1")), Ok(Reply::Written { .. })));
    }
}

#[test]
fn a_member_without_the_clusters_format_stays_out() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 3);
    cluster.set_older(&[1]);
    cluster.break_links(|from, _| from == 1);
    cluster.run(SECOND * 10);

    let reason = Refusal::Version { min: PAYLOAD_VERSION.into(), max: VERSION_MAX };
    assert_eq!(refusals_by(&cluster, 0), [(reason, Some("m1".to_string()))]);
    assert!(!cluster.members[0].node.peers.is_linked(MemberId(2)));
    assert!(matches!(cluster.call(0, put("a", "2")), Ok(Reply::Written { .. })));
}

#[test]
fn a_mixed_bootstrap_has_the_previous_format() {
    let mut cluster = Cluster::start(3);
    cluster.set_older(&[2]);
    cluster.run(SECOND * 5);

    for member in 0..3 {
        assert!(matches!(cluster.call(member, put("a", "1")), Ok(Reply::Written { .. })));
        let view = cluster.members[member].node.view();
        assert_eq!((view.format(), view.format_available()), (PREVIOUS, PREVIOUS));
    }
}

#[test]
fn an_older_client_of_a_finalized_cluster_learns_the_previous_format() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 3);
    let client = cluster.client("m0", Config::default());
    cluster.set_older(&[client]);
    cluster.run(SECOND * 3);

    assert_eq!(cluster.members[0].node.view().format(), PAYLOAD_VERSION);
    assert_eq!(cluster.members[client].node.view().format(), PREVIOUS);
    assert!(matches!(cluster.call(client, create()), Ok(Reply::Semaphore(_))));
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
fn a_waiting_call_fails_as_soon_as_the_cluster_turns_out_to_be_older() {
    let mut cluster = Cluster::start(3);
    cluster.members.iter_mut().for_each(|member| member.node.bootstrap_with_previous_format());
    cluster.net.isolated.extend([1, 2]);
    let request = cluster.submit(0, "p", expiring_increment());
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
        node.peers.hold_until(conn, (peer, Boot(1), 5), node.wal.next_seq());
        node.handle(now, Input::Message { conn, message: Message::Version(5) });
        assert_eq!(node.cluster.version(), known, "a client: {}", peer.is_client());
    }
}

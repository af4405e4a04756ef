//! An upgraded cluster keeps its format until a call finalizes the upgrade.

use super::*;
use crate::call::{KeyAction, SemaphoreAction, TransactionAction};
use crate::error::Refused;
use crate::extensions::{Extensions, Field};
use crate::format::SKIPPED;
use crate::shard::PAYLOAD_VERSION;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::shard::semaphore::command::SemaphoreOutcome;
use crate::shard::transaction::command::Op;
use crate::wire::finalize::{FinalizeRequest, Obstacle};

const SECOND: Duration = Duration::from_secs(1);

impl Cluster {
    /// A cluster that the previous release has created, and whose three members are upgraded.
    fn upgraded() -> Self {
        Self::upgraded_at(PREVIOUS)
    }

    /// The same, with either of the formats that such a cluster can have.
    fn upgraded_at(format: u8) -> Self {
        let mut cluster = Self::start(3);
        if format == AUTOMATIC {
            cluster.members.iter_mut().for_each(|it| it.node.bootstrap_with_previous_format());
        }
        cluster.run_with_older(&[0, 1, 2]);
        cluster.run_with_older(&[]);
        cluster.assert_format(format);
        cluster
    }

    /// Lets exactly these members run the earlier release.
    fn run_with_older(&mut self, older: &[usize]) {
        self.set_older(older);
        self.break_links(|_, _| true);
        self.run(SECOND * 10);
    }

    /// Returns a failure with the name of the member in the way.
    fn finalize(&mut self, caller: usize) -> Result<(), (Failure, Option<String>)> {
        self.finalize_to(caller, PAYLOAD_VERSION)
    }

    fn finalize_to(&mut self, caller: usize, format: u8) -> Result<(), (Failure, Option<String>)> {
        let request = RequestId(self.now.instant.0);
        let deadline = self.now.instant + SECOND * 3;
        let node = &mut self.members[caller].node;
        node.finalize_upgrade(self.now, request, format, deadline).unwrap();
        self.run(SECOND * 4);
        let [result] = core::mem::take(&mut self.members[caller].finalizations).try_into().unwrap();
        result.map_err(|error| (error.failure, error.member))
    }

    fn assert_format(&self, expected: u8) {
        let formats: Vec<u8> = self.members.iter().map(|it| it.node.view().format()).collect();
        assert!(formats.iter().all(|format| *format == expected), "{formats:?}");
    }
}

#[test]
fn any_member_finalizes_and_a_repeated_call_succeeds() {
    for caller in 0..3 {
        let mut cluster = Cluster::upgraded();
        assert_eq!(cluster.members[caller].node.view().format_available(), PAYLOAD_VERSION);
        assert!(cluster.members[caller].node.view().is_finalization_due());

        assert_eq!(cluster.finalize(caller), Ok(()));

        cluster.assert_format(PAYLOAD_VERSION);
        assert!(!cluster.members[caller].node.view().is_finalization_due());
        cluster.cut_off(caller);
        assert_eq!(cluster.finalize(caller), Ok(()));
    }
}

#[test]
fn a_cluster_at_the_floor_goes_directly_to_the_newest_format() {
    let mut cluster = Cluster::upgraded_at(AUTOMATIC);
    cluster.net.loses = Some(|message| {
        assert_ne!(*message, Message::Version(PREVIOUS));
        false
    });

    assert_eq!(cluster.finalize(0), Ok(()));

    cluster.assert_format(PAYLOAD_VERSION);
}

/// A program that was written for the previous release passes that release's format.
#[test]
fn the_previous_format_can_still_be_finalized_and_allows_a_rollback() {
    let mut cluster = Cluster::upgraded_at(AUTOMATIC);
    cluster.run_with_older(&[2]);

    assert_eq!(cluster.finalize_to(0, PREVIOUS), Ok(()));

    cluster.run_with_older(&[0, 1, 2]);
    assert!(cluster.call(0, expiring_increment()).is_ok());
    cluster.assert_format(PREVIOUS);
}

#[test]
fn a_client_finalizes_through_any_gateway() {
    for gateway in ["m0", "m1", "m2"] {
        let mut cluster = Cluster::upgraded();
        let config = Config { single_connection: true, ..Config::default() };
        let client = cluster.client(gateway, config);
        cluster.run(SECOND);

        assert_eq!(cluster.finalize(client), Ok(()));
        cluster.assert_format(PAYLOAD_VERSION);
    }
}

/// The older member is in turn the registry's leader and a follower.
#[test]
fn an_older_member_is_named_and_the_refusal_is_final() {
    let mut cluster = Cluster::upgraded();
    for older in 0..3 {
        cluster.run_with_older(&[older]);
        let caller = (older + 1) % 3;
        let name = alloc::format!("m{older}");
        assert_eq!(cluster.finalize(caller), Err((Failure::Older, Some(name))));
        assert_eq!(cluster.members[caller].node.view().format_available(), PREVIOUS);

        cluster.run_with_older(&[]);
        cluster.assert_format(PREVIOUS);
    }
}

#[test]
fn an_unreachable_member_is_named_and_a_late_check_has_no_effect() {
    let mut cluster = Cluster::upgraded();
    cluster.cut_off(2);
    cluster.run(SECOND * 5);
    assert_eq!(cluster.finalize(0), Err((Failure::Deadline, Some("m2".into()))));

    cluster.net.isolated.clear();
    cluster.run(SECOND * 10);
    let check = FinalizeRequest::new(1, PAYLOAD_VERSION, false);
    for member in &mut cluster.members {
        member.node.on_finalize(cluster.now.instant, MemberId(1), &check);
    }
    cluster.run(SECOND * 3);

    cluster.assert_format(PREVIOUS);
}

/// It still holds replicas, and may return with the previous release.
#[test]
fn a_lost_member_prevents_the_finalization() {
    let mut cluster = Cluster::upgraded();
    cluster.cut_off(2);
    cluster.run(SECOND * 5);
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    let lose = crate::registry::Change::Lose(cluster.members[2].node.me());
    cluster.members[leader].node.controller.director_mut().ask(lose);
    cluster.run(SECOND * 5);

    assert_eq!(cluster.finalize(0), Err((Failure::Deadline, Some("m2".into()))));
    cluster.assert_format(PREVIOUS);
}

#[test]
fn a_cancelled_call_does_not_proceed_when_its_obstacle_is_gone() {
    let mut cluster = Cluster::upgraded();
    cluster.cut_off(2);
    let deadline = cluster.now.instant + SECOND * 60;
    let node = &mut cluster.members[0].node;
    node.finalize_upgrade(cluster.now, RequestId(1), PAYLOAD_VERSION, deadline).unwrap();
    cluster.run(SECOND * 5);

    cluster.members[0].node.cancel_finalization(RequestId(1));
    cluster.net.isolated.clear();
    cluster.run(SECOND * 10);

    cluster.assert_format(PREVIOUS);
}

#[test]
fn a_new_cluster_can_start_with_the_previous_format() {
    let mut cluster = Cluster::start(1);
    cluster.members[0].node.bootstrap_with_previous_format();
    cluster.run(SECOND * 3);
    cluster.assert_format(AUTOMATIC);
    assert!(!cluster.members[0].node.view().is_finalization_due());

    assert_eq!(cluster.finalize(0), Ok(()));
}

#[test]
fn a_timeout_after_a_commit_has_an_unknown_outcome() {
    let mut cluster = Cluster::upgraded();
    cluster.net.loses = Some(|message| matches!(message, Message::Raft(_)));
    assert_eq!(cluster.finalize(0), Err((Failure::OutcomeUnknown, None)));

    cluster.net.loses = None;
    cluster.run(SECOND * 5);
    assert_eq!(cluster.finalize(0), Ok(()));
}

/// An earlier request to switch may still be under way.
#[test]
fn an_obstacle_after_a_commit_leaves_the_outcome_unknown() {
    let mut cluster = Cluster::upgraded();
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    let (caller, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.net.loses = Some(|message| {
        let Message::Finalize(request) = message else { return false };
        request.extensions.get(&FinalizeRequest::COMMITS) == Some(true)
    });
    let deadline = cluster.now.instant + SECOND * 20;
    let node = &mut cluster.members[caller].node;
    node.finalize_upgrade(cluster.now, RequestId(1), PAYLOAD_VERSION, deadline).unwrap();
    cluster.run(SECOND);

    cluster.run_with_older(&[other]);
    assert_eq!(cluster.members[caller].finalizations, []);
    cluster.run(SECOND * 10);

    let [Err(error)] = &cluster.members[caller].finalizations[..] else { panic!("no failure") };
    let older = Obstacle::Older(cluster.members[other].node.me());
    assert_eq!((&error.failure, error.obstacle), (&Failure::OutcomeUnknown, Some(older)));
}

#[test]
fn unknown_formats_and_fields_change_nothing() {
    let mut cluster = Cluster::upgraded();
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    let now = cluster.now;
    let node = &mut cluster.members[leader].node;
    for format in [0, SKIPPED, PAYLOAD_VERSION + 1] {
        let refused = node.finalize_upgrade(now, RequestId(1), format, now.instant + SECOND);
        assert!(matches!(refused, Err(Refused::Invalid { .. })), "{refused:?}");
        node.on_finalize(now.instant, MemberId(1), &FinalizeRequest::new(1, format, true));
    }
    let mut request = FinalizeRequest::new(1, PAYLOAD_VERSION, true);
    request.extensions = request.extensions.with(&Field::new(2, PAYLOAD_VERSION + 1), &true);
    node.on_finalize(now.instant, MemberId(1), &request);
    assert_eq!(node.peers.faults(), 2);

    cluster.run(SECOND * 3);
    cluster.assert_format(PREVIOUS);
}

#[test]
fn a_change_of_an_expiry_needs_the_finalization() {
    let expiry = Expiry::After(SECOND);
    let ops = Vec::from([Op::expire(("p".into(), "k".into()), expiry)]);
    let calls = [
        Action::Key(KeyAction::Write(KeyCommand::expire("k".into(), None, expiry))),
        Action::Transaction(TransactionAction::Commit { ops }),
    ];
    let mut cluster = Cluster::upgraded();
    for call in calls.clone() {
        assert_eq!(cluster.call(0, call), Err(Failure::Older));
    }

    assert_eq!(cluster.finalize(0), Ok(()));
    for call in calls {
        assert!(cluster.call(0, call).is_ok());
    }
}

#[test]
fn a_call_that_needs_the_finalization_fails_at_once() {
    let mut cluster = Cluster::upgraded_at(AUTOMATIC);
    assert_eq!(cluster.call(0, expiring_increment()), Err(Failure::Older));

    // This client makes its call before it knows the format.
    cluster.net.loses = Some(|message| matches!(message, Message::Version(_)));
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND);
    let early = cluster.submit(client, "p", expiring_increment());
    cluster.net.loses = None;
    cluster.break_links(|from, to| from == client || to == client);
    cluster.run(SECOND * 3);
    assert_eq!(cluster.members[client].replies.get(&early), Some(&Err(Failure::Older)));

    assert_eq!(cluster.finalize(0), Ok(()));
    assert!(cluster.call(0, expiring_increment()).is_ok());
}

#[test]
fn a_resize_needs_the_finalization() {
    let mut cluster = Cluster::upgraded();
    let resize = || Action::Semaphore(SemaphoreAction::Resize { permits: 3, create: Some(2) });
    assert_eq!(cluster.call(0, resize()), Err(Failure::Older));

    assert_eq!(cluster.finalize(0), Ok(()));
    let resized = SemaphoreOutcome::Resized { previous: 2, extensions: Extensions::default() };
    assert_eq!(cluster.call(0, resize()), Ok(Reply::Semaphore(resized)));
}

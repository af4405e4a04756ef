//! When a route keeps its session, when it opens another, and when it pauses.

use alloc::vec;

use super::*;
use crate::ids::{Revision, Seq, SessionId};
use crate::shard::command::{ItemOutcome, Outcome};
use crate::shard::semaphore::command::SemaphoreCommand;
use crate::wire::message::Message;

pub(super) struct OneMember;

impl Reach for OneMember {
    fn is_connected(&self, _: MemberId) -> bool {
        true
    }

    fn replicas(&self, _: GroupId) -> Vec<MemberId> {
        vec![MemberId(1)]
    }

    fn local_replica(&self, _: GroupId) -> Option<MemberId> {
        None
    }
}

fn put() -> Command<Bytes> {
    Command::Put { partition: Bytes::new(), key: Bytes::new(), value: Bytes::new() }
}

/// Makes one write at each of the times in `writes`, and returns the number of opened sessions. The
/// responses to the first `Open` and to the first command take the times in `delays`. All times are
/// in seconds.
fn sessions(timers: Timers, delays: (u64, u64), writes: &[u64]) -> u64 {
    let mut router = Router::new(timers, &Limits::default(), Rng::new(1));
    let (mut open_delay, mut command_delay) = delays;
    let (mut opened, mut replies) = (0, Vec::new());
    for (request, &second) in (1..).zip(writes) {
        let mut now = Instant(1) + Duration::from_secs(second);
        router.write(now, RequestId(request), now + Duration::from_secs(600), GroupId(1), &put());
        while router.len() > 0 {
            let mut sent = Vec::new();
            router.drive(now, &OneMember, &mut sent, &mut replies);
            router.check();
            match sent.pop().expect("a pending write sends a message") {
                (to, Message::Open { group, nonce }) => {
                    now = now + Duration::from_secs(core::mem::take(&mut open_delay));
                    opened += 1;
                    router.on_opened(now, to, group, nonce, SessionId(opened));
                }
                (to, Message::Propose { group, session, first, .. }) => {
                    now = now + Duration::from_secs(core::mem::take(&mut command_delay));
                    let done = ItemOutcome::Done(Outcome::Written { revision: Revision(1) });
                    router.on_proposed(now, to, group, session, vec![(first, done)], &mut replies);
                }
                other => panic!("unexpected: {other:?}"),
            }
        }
    }
    opened
}

#[test]
fn a_session_in_use_is_kept() {
    assert_eq!(sessions(Timers::default(), (0, 0), &[0, 25, 50, 75, 100]), 1);
}

#[test]
fn an_idle_session_is_replaced() {
    assert_eq!(sessions(Timers::default(), (0, 0), &[0, 35]), 2);
}

#[test]
fn a_session_whose_opening_was_answered_late_is_replaced() {
    assert_eq!(sessions(Timers::default(), (55, 0), &[0]), 2);
}

#[test]
fn a_session_whose_last_command_was_answered_late_is_replaced() {
    assert_eq!(sessions(Timers::default(), (0, 55), &[0, 75]), 2);
}

#[test]
fn a_slow_group_is_usable_with_a_short_session_ttl() {
    let timers = Timers { session_ttl: Duration::from_secs(2), ..Timers::default() };
    assert_eq!(sessions(timers, (5, 0), &[0]), 1);
}

#[test]
fn a_write_after_an_outage_is_not_sent_in_the_expired_session() {
    let mut router = Router::new(Timers::default(), &Limits::default(), Rng::new(1));
    let at = |second| Instant(1) + Duration::from_secs(second);
    let drive = |router: &mut Router, second| {
        let mut sent = Vec::new();
        router.drive(at(second), &OneMember, &mut sent, &mut Vec::new());
        router.check();
        assert!(router.deadline().is_none_or(|due| due > at(second)), "no busy loop");
        sent.pop().expect("a pending write sends a message")
    };
    router.write(at(0), RequestId(1), at(10), GroupId(1), &put());
    let (to, Message::Open { group, nonce }) = drive(&mut router, 0) else { panic!() };
    router.on_opened(at(0), to, group, nonce, SessionId(1));
    // The first write is lost and times out, so a skip takes its place.
    drive(&mut router, 0);
    drive(&mut router, 10);
    assert_eq!(router.len(), 0);

    router.write(at(90), RequestId(2), at(100), group, &put());
    let (_, Message::Propose { session, commands, .. }) = drive(&mut router, 90) else { panic!() };
    let outcomes = commands.iter().map(|(seq, _)| (*seq, ItemOutcome::Expired)).collect();
    router.on_proposed(at(90), to, group, session, outcomes, &mut Vec::new());
    assert_eq!(router.len(), 1, "the second write is still pending");
    assert!(matches!(drive(&mut router, 90), (_, Message::Open { .. })));
}

/// The shard may have applied the command, so a retry under another number could apply it twice.
#[test]
fn a_command_whose_reply_the_shard_has_forgotten_has_an_unknown_outcome() {
    let mut router = Router::new(Timers::default(), &Limits::default(), Rng::new(1));
    let (now, mut sent, mut replies) = (Instant(1), Vec::new(), Vec::new());
    router.write(now, RequestId(1), now + Duration::from_secs(10), GroupId(1), &put());
    router.drive(now, &OneMember, &mut sent, &mut replies);
    let Some((to, Message::Open { group, nonce })) = sent.pop() else { panic!() };
    router.on_opened(now, to, group, nonce, SessionId(1));
    router.drive(now, &OneMember, &mut sent, &mut replies);
    let Some((_, Message::Propose { session, first, .. })) = sent.pop() else { panic!() };

    router.on_proposed(
        now,
        to,
        group,
        session,
        vec![(first, ItemOutcome::Forgotten)],
        &mut replies,
    );
    router.drive(now, &OneMember, &mut sent, &mut replies);
    assert!(
        matches!(replies[..], [Output::Reply { result: Err(Failure::OutcomeUnknown), .. }]),
        "{replies:?}"
    );
    assert_eq!(sent, []);
}

/// `Busy` names no lane. A lease must not be delayed because plain writes have been rejected.
#[test]
fn a_busy_leader_pauses_only_the_lane_that_awaits_a_response() {
    let mut router = Router::new(Timers::default(), &Limits::default(), Rng::new(1));
    let (now, group, leader) = (Instant(1), GroupId(1), MemberId(1));
    let drive = |router: &mut Router| {
        let mut sent = Vec::new();
        router.drive(now, &OneMember, &mut sent, &mut Vec::new());
        sent
    };
    let deadline = now + Duration::from_secs(10);
    let urgent = Command::Semaphore(SemaphoreCommand::Keep { tokens: Vec::new() });
    for (id, command) in [(1, &urgent), (2, &put())] {
        router.write(now, RequestId(id), deadline, group, command);
        let [(_, Message::Open { nonce, .. })] = drive(&mut router)[..] else { panic!() };
        router.on_opened(now, leader, group, nonce, SessionId(id));
        assert_eq!(drive(&mut router).len(), 1);
    }
    let done = vec![(Seq(1), ItemOutcome::Done(Outcome::Malformed))];
    router.on_proposed(now, leader, group, SessionId(1), done, &mut Vec::new());

    router.on_busy(now, leader, group);
    router.write(now, RequestId(3), deadline, group, &urgent);
    let sent = drive(&mut router);
    assert!(matches!(sent[..], [(_, Message::Propose { session: SessionId(1), .. })]), "{sent:?}");
}

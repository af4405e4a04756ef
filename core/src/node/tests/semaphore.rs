//! Semaphores, locks and ephemeral keys while members fail.

mod undo;

use super::*;
use crate::call::{SemaphoreAction, put_action};
use crate::ids::Token;
use crate::shard::kv::command::Expiry;
use crate::shard::semaphore::command::{SemaphoreAnswer, SemaphoreOutcome, Want};

const SECOND: Duration = Duration::from_secs(1);

impl Cluster {
    fn acquire(
        &mut self,
        member: usize,
        name: &str,
        holder: &'static str,
        seconds: u64,
    ) -> RequestId {
        let action = Action::Semaphore(SemaphoreAction::Acquire {
            holder: Bytes::from(holder),
            want: Want::Exclusive,
            lease: SECOND * u32::try_from(seconds).unwrap(),
            wait: SECOND * 3600,
            keep: true,
            value: Bytes::new(),
        });
        self.submit_within(member, name, action, SECOND * 3600)
    }

    fn release(&mut self, member: usize, name: &str, holder: &'static str) -> RequestId {
        let action = SemaphoreAction::Release { holder: Bytes::from(holder), token: None };
        self.submit(member, name, Action::Semaphore(action))
    }

    pub(super) fn submit_within(
        &mut self,
        member: usize,
        partition: &str,
        action: Action,
        time: Duration,
    ) -> RequestId {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        let deadline = self.now.instant + time;
        let call = Call { deadline, partition: partition.to_string(), action };
        self.members[member].node.submit(self.now, request, call).unwrap();
        request
    }

    fn has(&self, member: usize, request: RequestId) -> Option<(Token, Instant)> {
        match self.members[member].replies.get(&request)? {
            Ok(Reply::Held { token, until }) => Some((*token, *until)),
            other => panic!("{other:?}"),
        }
    }

    /// Runs until the request completes, and returns the elapsed time.
    fn until_held(&mut self, member: usize, request: RequestId, most: Duration) -> Duration {
        let begin = self.now.instant;
        while self.has(member, request).is_none() {
            assert!(self.now.instant.since(begin) < most, "the acquire never completed");
            self.run(Duration::from_millis(10));
        }
        self.now.instant.since(begin)
    }

    fn lost(&mut self, member: usize) -> Vec<Token> {
        let events = core::mem::take(&mut self.members[member].events);
        let lost = events.into_iter().filter_map(|event| match event {
            Event::LeaseLost { token, .. } => Some(token),
            _ => None,
        });
        lost.collect()
    }
}

#[test]
fn a_lock_can_be_had_as_soon_as_the_cluster_is_there() {
    for count in [1, 3] {
        let mut cluster = Cluster::start(count);
        let request = cluster.acquire(0, "l", "a", 5);
        cluster.until_held(0, request, SECOND * 5);
    }
}

/// After a release, the waiter gets the lock through messages alone, without polling or timers.
#[test]
fn a_release_hands_over_at_once() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 30);
    cluster.until_held(0, first, SECOND * 5);
    let second = cluster.acquire(1, "l", "b", 30);
    cluster.run(SECOND * 7);
    assert_eq!(cluster.has(1, second), None);

    cluster.release(0, "l", "a");
    cluster.settle();

    let (first, _) = cluster.has(0, first).unwrap();
    let (second, _) = cluster.has(1, second).expect("granted without a timer");
    assert!(second > first);
}

#[test]
fn an_automatically_renewed_lease_lasts() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 2);
    cluster.until_held(0, first, SECOND * 5);
    let second = cluster.acquire(1, "l", "b", 2);

    cluster.run(SECOND * 60);

    assert_eq!(cluster.lost(0), []);
    assert_eq!(cluster.has(1, second), None);
}

/// An isolated holder learns that it has lost the lock before another holder gets it.
#[test]
fn an_isolated_holder_stops_before_the_next_one_begins() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 5);
    cluster.until_held(0, first, SECOND * 5);
    let second = cluster.acquire(1, "l", "b", 5);
    cluster.run(SECOND);
    cluster.lost(0);

    cluster.net.isolated.insert(0);
    let begin = cluster.now.instant;
    let mut lost_at = None;
    while cluster.has(1, second).is_none() {
        cluster.run(Duration::from_millis(10));
        if !cluster.lost(0).is_empty() {
            lost_at = lost_at.or(Some(cluster.now.instant));
        }
        assert!(cluster.now.instant.since(begin) < SECOND * 10);
    }

    assert!(lost_at.expect("the holder was notified") < cluster.now.instant);
    // The handover may take the lease duration plus 1 s. Allow a further two election timeouts plus
    // 1 s, in case the isolated member was the leader.
    assert!(cluster.now.instant.since(begin) <= SECOND * 9);
}

#[test]
fn a_waiter_that_times_out_leaves_nothing_behind() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 30);
    cluster.until_held(0, first, SECOND * 5);
    let action = |wait| {
        Action::Semaphore(SemaphoreAction::Acquire {
            holder: Bytes::from("b"),
            want: Want::Exclusive,
            lease: SECOND,
            wait,
            keep: false,
            value: Bytes::new(),
        })
    };
    for wait in [Duration::ZERO, SECOND] {
        let taken = Ok(Reply::Semaphore(SemaphoreOutcome::Taken));
        let request = cluster.submit(1, "l", action(wait));
        cluster.run(SECOND * 2);
        assert_eq!(cluster.members[1].replies.get(&request), Some(&taken));
    }

    let read = cluster.submit(2, "l", Action::Semaphore(SemaphoreAction::Read));
    cluster.settle();
    let Some(Ok(Reply::SemaphoreAnswer(answer))) = cluster.members[2].replies.get(&read) else {
        panic!("not answered");
    };
    let SemaphoreAnswer::Info(Some(info)) = &**answer else { panic!("{answer:?}") };
    assert_eq!((info.active, info.waiting), (1, 0));
}

/// A waiter's place in the queue expires while the waiter's node is isolated. After reconnecting,
/// the node keeps waiting and gets the lock.
#[test]
fn a_waiter_that_was_away_for_long_waits_on() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 30);
    cluster.until_held(0, first, SECOND * 5);
    let second = cluster.acquire(1, "l", "b", 30);
    cluster.run(SECOND);
    cluster.net.isolated.insert(1);
    cluster.break_links(|from, to| from == 1 || to == 1);
    cluster.run(SECOND * 15);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 15);
    assert_eq!(cluster.has(1, second), None);

    cluster.release(0, "l", "a");

    cluster.until_held(1, second, SECOND);
}

#[test]
fn a_waiter_queues_again_when_a_renewal_finds_its_place_expired() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 600);
    cluster.until_held(0, first, SECOND * 5);
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND);
    let second = cluster.acquire(client, "l", "b", 600);
    cluster.run(SECOND);
    cluster.cut_off(client);
    cluster.run(SECOND * 12);

    // The response to its query would report the expiry too.
    cluster.net.loses = Some(|message| matches!(message, Message::Answer { .. }));
    cluster.net.isolated.clear();
    cluster.run(SECOND * 8);
    cluster.acquire(0, "l", "c", 600);
    cluster.run(SECOND);
    cluster.net.loses = None;
    cluster.release(0, "l", "a");

    cluster.until_held(client, second, SECOND * 10);
}

fn renew(holder: &'static str, token: Token, lease: Duration) -> Action {
    Action::Semaphore(SemaphoreAction::Renew { holder: Bytes::from(holder), token, lease })
}

/// A holder may miss the response to a renewal with a shorter duration, so such a renewal must not
/// shorten the lease.
#[test]
fn a_shorter_lease_whose_answer_is_lost_shortens_nothing() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 20);
    cluster.until_held(0, first, SECOND * 5);
    let (token, _) = cluster.has(0, first).unwrap();
    let second = cluster.acquire(1, "l", "b", 20);
    cluster.run(SECOND);

    cluster.members.iter_mut().for_each(|member| member.disk_stalls = true);
    let renewal = cluster.submit_within(0, "l", renew("a", token, SECOND), SECOND / 20);
    cluster.run(SECOND / 10);
    cluster.members.iter_mut().for_each(|member| member.disk_stalls = false);
    cluster.run(SECOND * 40);
    let unknown = Some(&Err(Failure::OutcomeUnknown));
    assert_eq!(cluster.members[0].replies.get(&renewal), unknown);
    assert_eq!((cluster.lost(0), cluster.has(1, second)), (Vec::new(), None));

    cluster.net.isolated.insert(0);
    while cluster.lost(0).is_empty() {
        assert_eq!(cluster.has(1, second), None, "two holders at once");
        cluster.run(SECOND / 10);
    }
}

#[test]
fn a_holder_cannot_release_another_holders_lease() {
    let mut cluster = Cluster::start(3);
    let first = cluster.acquire(0, "l", "a", 2);
    cluster.until_held(0, first, SECOND * 5);
    let (token, _) = cluster.has(0, first).unwrap();
    let second = cluster.acquire(1, "l", "b", 2);

    let release = SemaphoreAction::Release { holder: Bytes::from("c"), token: Some(token) };
    let release = cluster.submit(0, "l", Action::Semaphore(release));
    cluster.run(SECOND * 10);

    let none = Some(&Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld)));
    assert_eq!(cluster.members[0].replies.get(&release), none);
    assert_eq!((cluster.lost(0), cluster.has(1, second)), (Vec::new(), None));
}

/// The first put of an ephemeral key makes the node acquire a lease. Puts that arrive meanwhile
/// wait for the lease until their own deadlines.
#[test]
fn puts_of_ephemeral_keys_keep_their_own_deadlines() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 3);
    cluster.net.isolated.insert(0);
    let mut put = |key: &'static str, seconds| {
        let (key, value) = (Bytes::from(key), Bytes::from("here"));
        let action = put_action(key, value, Expiry::WhileUp);
        cluster.submit_within(0, "p", action, SECOND * seconds)
    };
    let (first, short, long) = (put("a", 4), put("b", 2), put("c", 60));

    cluster.run(SECOND * 3);
    let late = Some(&Err(Failure::Deadline));
    assert_eq!(cluster.members[0].replies.get(&short), late);
    assert_eq!(cluster.members[0].replies.get(&first), None);
    cluster.run(SECOND * 20);
    assert_eq!(cluster.members[0].replies.get(&first), late);
    cluster.net.isolated.clear();
    cluster.run(SECOND * 15);

    let done = cluster.members[0].replies.get(&long);
    assert!(matches!(done, Some(Ok(Reply::Written { .. }))), "{done:?}");
}

#[test]
fn a_client_holds_a_lock_and_breaks_no_rule() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 5);
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND * 2);

    let request = cluster.acquire(client, "l", "a", 5);
    cluster.until_held(client, request, SECOND * 5);

    let mut events = cluster.members.iter().flat_map(|member| &member.events);
    assert_eq!(events.find(|event| matches!(event, Event::PeerFault { .. })), None);
}

#[test]
fn ephemeral_keys_expire_with_their_node() {
    let mut cluster = Cluster::start(3);
    let put = |key: &'static str| {
        let (key, value) = (Bytes::from(key), Bytes::from("here"));
        put_action(key, value, Expiry::WhileUp)
    };
    for key in ["one", "two"] {
        assert!(matches!(cluster.call(0, put(key)), Ok(Reply::Written { .. })));
    }
    let get = || Action::Get { key: Bytes::from("two"), consistency: Consistency::Linearizable };
    cluster.run(SECOND * 30);
    assert!(matches!(cluster.call(1, get()), Ok(Reply::Value(Some(_)))));

    cluster.net.isolated.insert(0);
    cluster.run(SECOND * 14);

    assert_eq!(cluster.call(1, get()), Ok(Reply::Value(None)));
    assert_eq!(cluster.lost(0).len(), 1, "the node reported the loss");
}

#[test]
fn a_release_goes_on_after_a_short_deadline() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 3);
    let first = cluster.acquire(0, "door", "a", 60);
    cluster.until_held(0, first, SECOND);
    let second = cluster.acquire(1, "door", "b", 60);

    let release = SemaphoreAction::Release { holder: Bytes::from("a"), token: None };
    let request = cluster.submit_within(0, "door", Action::Semaphore(release), Duration::ZERO);

    cluster.until_held(1, second, SECOND);
    assert_eq!(cluster.members[0].replies[&request], Err(Failure::OutcomeUnknown));
}

#[test]
fn an_acquire_ends_at_its_deadline_while_the_disk_stalls_at_the_start() {
    let mut cluster = Cluster::start(1);
    cluster.members[0].disk_stalls = true;
    cluster.members[0].node.cluster.set_version(crate::format::AUTOMATIC); // as after a restart

    let request = cluster.acquire(0, "door", "a", 60);
    cluster.run(SECOND * 3600);

    assert_eq!(cluster.members[0].replies[&request], Err(Failure::Deadline));
}

#[test]
fn a_waiter_that_has_died_blocks_the_lock_no_longer_than_its_place() {
    let mut cluster = Cluster::start(3);
    cluster.run(SECOND * 3);
    let client = cluster.client("m0", Config::default());
    cluster.run(SECOND);
    let first = cluster.acquire(0, "l", "a", 600);
    cluster.until_held(0, first, SECOND);
    cluster.acquire(client, "l", "dead", 600);
    cluster.run(SECOND);
    let last = cluster.acquire(1, "l", "c", 600);
    cluster.run(SECOND);
    cluster.cut_off(client);
    cluster.release(0, "l", "a");

    cluster.until_held(1, last, SECOND * 11);
    let (_, until) = cluster.has(1, last).unwrap();
    assert!(until.since(cluster.now.instant) > SECOND * 580, "a confirmed grant lasts its lease");
}

#[test]
fn a_grant_that_is_not_confirmed_when_the_wait_ends_counts_as_taken() {
    let taken = Ok(Reply::Semaphore(SemaphoreOutcome::Taken));
    for (wait, expected) in [(SECOND * 3, taken), (SECOND * 2, Err(Failure::Deadline))] {
        let mut cluster = Cluster::start(3);
        cluster.run(SECOND * 3);
        let client = cluster.client("m0", Config::default());
        cluster.run(SECOND);
        let first = cluster.acquire(0, "l", "a", 600);
        cluster.until_held(0, first, SECOND);
        let (holder, want, value) = (Bytes::from("b"), Want::Exclusive, Bytes::new());
        let action =
            SemaphoreAction::Acquire { holder, want, lease: SECOND * 600, wait, keep: true, value };
        let waiter = cluster.submit_within(client, "l", Action::Semaphore(action), SECOND * 3);
        cluster.run(SECOND);

        cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
        cluster.release(0, "l", "a");
        cluster.run(SECOND * 3);
        assert_eq!(cluster.members[client].replies.remove(&waiter), Some(expected));
    }
}

//! A failed acquire leaves no holder or waiter in the shard, and does not release a lease that
//! another call of the same holder has obtained.

use super::*;
use crate::call::Reply::Semaphore;

const TAKEN: Result<Reply, Failure> = Ok(Semaphore(SemaphoreOutcome::Taken));
const CLIENT: usize = 3;

impl Cluster {
    /// Starts three members, and a client with an open session.
    fn with_session() -> Self {
        let mut cluster = Self::start(3);
        cluster.run(SECOND * 3);
        cluster.client("m0", Config::default());
        cluster.run(SECOND * 2);
        cluster.release(CLIENT, "l", "warm-up");
        cluster.run(SECOND);
        cluster
    }

    /// Submits an acquire with a lease of one hour and a deadline of 2 s.
    fn enter(&mut self, member: usize, holder: &'static str, keep: bool) -> RequestId {
        let (holder, value, want) = (Bytes::from(holder), Bytes::new(), Want::Exclusive);
        let (lease, wait) = (SECOND * 3600, SECOND * 2);
        let action = SemaphoreAction::Acquire { holder, want, lease, wait, keep, value };
        self.submit_within(member, "l", Action::Semaphore(action), wait)
    }

    fn outcome(&mut self, member: usize, request: RequestId) -> Result<Reply, Failure> {
        self.run(SECOND * 2);
        self.members[member].replies.remove(&request).expect("answered by its deadline")
    }

    fn token(&mut self, member: usize, holder: &'static str, keep: bool) -> Token {
        let request = self.enter(member, holder, keep);
        let outcome = self.outcome(member, request);
        let Ok(Reply::Held { token, .. }) = outcome else { panic!("{outcome:?}") };
        token
    }

    /// Runs an acquire on the client, drops the response after the shard has applied the acquire,
    /// and then isolates the client.
    fn unanswered(&mut self, holder: &'static str, keep: bool) -> Result<Reply, Failure> {
        self.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
        let request = self.enter(CLIENT, holder, keep);
        self.settle();
        self.net.loses = None;
        self.net.isolated.insert(CLIENT);
        self.outcome(CLIENT, request)
    }

    fn heal(&mut self) {
        self.net.isolated.clear();
        self.run(SECOND * 10);
    }

    fn cancel(&mut self, member: usize, acquire: RequestId) {
        self.submit(member, "", Action::Semaphore(SemaphoreAction::Cancel(acquire)));
        self.settle();
    }

    /// The holders' tokens, and the number of waiters.
    fn rows(&mut self) -> (Vec<Token>, u32) {
        self.settle();
        let read = self.submit(0, "l", Action::Semaphore(SemaphoreAction::Read));
        self.settle();
        let Ok(Reply::SemaphoreAnswer(answer)) = &self.members[0].replies[&read] else { panic!() };
        let SemaphoreAnswer::Info(Some(info)) = &**answer else { return (Vec::new(), 0) };
        (info.holders.iter().map(|holder| holder.token).collect(), info.waiting)
    }
}

#[test]
fn a_repeat_that_times_out_keeps_the_first_lease() {
    for (first, keep) in [(CLIENT, false), (CLIENT, true), (1, false), (1, true)] {
        let mut cluster = Cluster::with_session();
        let token = cluster.token(first, "me", keep);
        assert_eq!(cluster.unanswered("me", keep), Err(Failure::Deadline));
        cluster.heal();
        assert_eq!(cluster.rows(), (Vec::from([token]), 0), "{first} {keep}");
    }
}

#[test]
fn a_late_undo_keeps_the_lease_of_a_retry_from_another_node() {
    let mut cluster = Cluster::with_session();
    assert_eq!(cluster.unanswered("me", true), Err(Failure::Deadline));
    let token = cluster.token(1, "me", false);
    cluster.heal();
    assert_eq!(cluster.rows(), (Vec::from([token]), 0));
}

#[test]
fn a_late_undo_keeps_a_lease_that_was_renewed_by_its_token() {
    let mut cluster = Cluster::with_session();
    assert_eq!(cluster.unanswered("me", false), Err(Failure::Deadline));
    let (tokens, _) = cluster.rows();
    let renewal = cluster.submit(1, "l", renew("me", tokens[0], SECOND * 3600));
    assert!(matches!(cluster.outcome(1, renewal), Ok(Reply::Held { .. })));
    cluster.heal();
    assert_eq!(cluster.rows(), (tokens, 0));
}

/// An acquire that timed out is undone once the client reconnects, even if the outage was long
/// enough for its session to expire.
#[test]
fn an_acquire_that_timed_out_is_undone_after_an_outage_of_any_length() {
    for keep in [false, true] {
        for seconds in [30, 400] {
            let mut cluster = Cluster::with_session();
            assert_eq!(cluster.unanswered("me", keep), Err(Failure::Deadline));
            cluster.run(SECOND * seconds);
            assert_eq!(cluster.rows().0.len(), 1, "the acquire was applied");
            cluster.heal();
            assert_eq!(cluster.rows(), (Vec::new(), 0), "{keep} {seconds}");
            assert_eq!(cluster.members[CLIENT].node.caller.leases().len(), 0);
        }
    }
}

#[test]
fn a_waiter_that_misses_its_grant_does_not_keep_it() {
    let mut cluster = Cluster::with_session();
    cluster.token(1, "first", false);
    let request = cluster.enter(CLIENT, "me", false);
    cluster.settle();
    cluster.net.isolated.insert(CLIENT);
    cluster.release(1, "l", "first");
    let outcome = cluster.outcome(CLIENT, request);
    cluster.heal();
    assert_eq!((outcome, cluster.rows().0.len()), (TAKEN, 0));
}

#[test]
fn a_waiter_leaves_the_queue_at_its_deadline_or_when_cancelled() {
    let mut cluster = Cluster::with_session();
    let only_first = (Vec::from([cluster.token(1, "first", false)]), 0);
    let request = cluster.enter(CLIENT, "me", false);
    assert_eq!(cluster.outcome(CLIENT, request), TAKEN);
    assert_eq!(cluster.rows(), only_first);

    let request = cluster.enter(CLIENT, "me", false);
    assert_eq!(cluster.rows().1, 1);
    cluster.cancel(CLIENT, request);
    assert_eq!(cluster.members[CLIENT].replies[&request], Err(Failure::Interrupted));
    assert_eq!(cluster.rows(), only_first);
}

#[test]
fn a_cancel_after_the_grant_undoes_only_its_own_call() {
    let mut cluster = Cluster::with_session();
    let request = cluster.enter(CLIENT, "me", true);
    assert_eq!(cluster.rows().0.len(), 1);
    cluster.cancel(CLIENT, request);
    assert_eq!(cluster.rows(), (Vec::new(), 0));

    let first = cluster.acquire(CLIENT, "l", "me", 2);
    cluster.until_held(CLIENT, first, SECOND);
    let held = cluster.rows();
    for member in [CLIENT, 1] {
        let repeat = cluster.acquire(member, "l", "me", 2);
        cluster.until_held(member, repeat, SECOND);
        cluster.cancel(member, repeat);
    }
    cluster.run(SECOND * 10);
    assert_eq!(cluster.rows(), held, "the first lease is still renewed");
}

#[test]
fn a_close_waits_for_undos_and_keeps_the_lease_of_a_repeat() {
    let mut cluster = Cluster::with_session();
    let token = cluster.token(1, "me", false);
    cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
    cluster.enter(CLIENT, "me", false);
    let waiter = cluster.enter(CLIENT, "other", true);
    cluster.settle();
    cluster.cancel(CLIENT, waiter);
    let close = cluster.submit(CLIENT, "", Action::Semaphore(SemaphoreAction::ReleaseAll));
    cluster.settle();
    assert_eq!(cluster.members[CLIENT].replies.get(&close), None);

    cluster.net.loses = None;
    assert_eq!(cluster.outcome(CLIENT, close), Ok(Semaphore(SemaphoreOutcome::Released)));
    assert_eq!(cluster.rows(), (Vec::from([token]), 0));
}

impl Cluster {
    /// Submits an acquire of the holder `me` on the client, with a lease of 2 s.
    fn enter_briefly(&mut self, wait: Duration, keep: bool) -> RequestId {
        let (holder, value, want) = (Bytes::from("me"), Bytes::new(), Want::Exclusive);
        let action =
            SemaphoreAction::Acquire { holder, want, lease: SECOND * 2, wait, keep, value };
        let request = self.submit_within(CLIENT, "l", Action::Semaphore(action), wait + SECOND);
        self.settle();
        request
    }
}

#[test]
fn a_lease_ends_when_all_of_its_calls_are_cancelled() {
    for order in [[0, 1], [1, 0]] {
        let mut cluster = Cluster::with_session();
        let calls = [true, true].map(|keep| cluster.enter_briefly(SECOND, keep));
        cluster.cancel(CLIENT, calls[order[0]]);
        cluster.run(SECOND * 5);
        assert_eq!(cluster.rows().0.len(), 1, "the other call relies on the lease");
        cluster.cancel(CLIENT, calls[order[1]]);
        assert_eq!(cluster.rows(), (Vec::new(), 0), "{order:?}");
    }
}

#[test]
fn a_cancelled_call_does_not_keep_the_lease_of_another_call_renewed() {
    let mut cluster = Cluster::with_session();
    let [_, kept] = [false, true].map(|keep| cluster.enter_briefly(SECOND, keep));
    cluster.cancel(CLIENT, kept);
    assert_eq!(cluster.rows().0.len(), 1);
    cluster.run(SECOND * 4);
    assert_eq!(cluster.rows(), (Vec::new(), 0));
}

#[test]
fn a_waiter_keeps_its_place_when_another_call_of_its_holder_times_out() {
    let mut cluster = Cluster::with_session();
    let token = cluster.token(1, "rival", false);
    let [long, short] = [60, 1].map(|wait| cluster.enter_briefly(SECOND * wait, false));
    assert_eq!(cluster.outcome(CLIENT, short), TAKEN);
    cluster.run(SECOND * 20);
    cluster.release(1, "l", "rival");
    let outcome = cluster.outcome(CLIENT, long);
    let Ok(Reply::Held { token: granted, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(granted, token.next(), "the waiter has its first place");
}

#[test]
fn a_failed_repeat_does_not_keep_an_expired_lease_alive() {
    let mut cluster = Cluster::with_session();
    let (holder, value, want) = (Bytes::from("a"), Bytes::new(), Want::Exclusive);
    let (lease, wait) = (SECOND * 5, SECOND);
    let short = SemaphoreAction::Acquire { holder, want, lease, wait, keep: false, value };
    cluster.submit(0, "l", Action::Semaphore(short));
    assert_eq!(cluster.rows().0.len(), 1);
    assert!(cluster.unanswered("a", false).is_err());
    cluster.heal();
    assert_eq!(cluster.rows(), (Vec::new(), 0));
}

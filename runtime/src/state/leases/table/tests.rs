//! Compares the table with a model of two shards, for every short sequence of calls and every order
//! of their replies. One holder uses both shards, whose tokens are equal.

use ring_core::call::Failure;
use ring_core::shard::semaphore::command::Want;

use super::*;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    Acquire,
    Renew,
    Release,
    ReleaseByName,
    /// A transaction that releases the lease. Its reply is lost.
    Commit,
    /// The same transaction, when it fails.
    Abort,
    /// Cancels every acquire so far.
    Cancel,
    ReleaseAll,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Call(Call),
    /// The reply to the call at this position among those in flight.
    Reply(usize),
}

/// A table, and a shard that applies each call as soon as it is made.
#[derive(Default)]
struct Model {
    table: LeaseTable,
    last_request: RequestId,
    last_token: u64,
    is_held: bool,
    acquires: Vec<RequestId>,
    replies: Vec<(RequestId, Result<Reply, Error>)>,
    has_overlapped: bool,
}

#[test]
fn validity_is_never_overstated_and_is_exact_for_sequential_calls() {
    assert!(explore(&mut Vec::new(), 3) > 10_000);
}

#[test]
fn a_renewal_that_overlaps_the_loss_of_its_lease_leaves_no_time() {
    let mut model = Model::holding_both();
    model.call(Call::Renew);
    model.table.on_lost(b"a", &HOLDER, Token(1));
    assert_eq!(model.reply(0), Ok(Reply::Held { token: Token(1), until: Instant(0) }));
    assert!(!model.is_valid("a", 1) && model.is_valid("b", 1));
}

#[test]
fn an_acquire_may_follow_a_release_without_awaiting_it() {
    for release in [Call::Release, Call::ReleaseByName, Call::Commit] {
        let mut model = Model::holding_both();
        let steps =
            [Step::Call(release), Step::Call(Call::Acquire), Step::Reply(0), Step::Reply(0)];
        steps.into_iter().for_each(|step| model.step(step));
        assert!(model.is_valid("a", 2), "{release:?}");
    }
}

#[test]
fn a_refused_renewal_ends_the_lease() {
    let mut model = Model::holding_both();
    model.is_held = false; // Another process has released it.
    model.call(Call::Renew);
    model.step(Step::Reply(0));
    assert!(!model.is_valid("a", 1));
}

#[test]
fn an_automatic_renewal_extends_only_its_own_lease() {
    let Model { mut table, .. } = Model::holding_both();
    table.on_renewed(b"a", &HOLDER, Token(1), Instant(300));
    table.on_renewed(b"b", &HOLDER, Token(2), Instant(300));
    let left = |name| table.left(NOW, name, &HOLDER, None).as_nanos();
    assert_eq!((left(b"a"), left(b"b")), (299, 99));
}

#[test]
fn an_earlier_lease_does_not_stand_in_for_a_holders_latest() {
    let Model { mut table, .. } = Model::holding_both();
    assert_eq!(table.latest_of(NOW, &HOLDER), Some(("a".into(), Token(1), UNTIL.since(NOW))));
    table.on_lost(b"a", &HOLDER, Token(1));
    assert_eq!(table.latest_of(NOW, &HOLDER), None);
}

#[test]
fn an_acquire_regains_the_lease_of_a_release_that_was_never_sent() {
    let mut model = Model::holding_both();
    model.call(Call::Release);
    model.replies[0].1 = Err(Failure::Deadline.into());
    model.is_held = true;
    model.call(Call::Acquire);
    (0..2).for_each(|_| model.step(Step::Reply(0)));
    assert!(model.is_valid("a", 1));
}

#[test]
fn leases_that_expire_without_an_event_are_removed() {
    let mut table = LeaseTable::default();
    for number in 1..1000 {
        let (request, token) = (RequestId(number), Token(number));
        let renew = SemaphoreAction::Renew { holder: HOLDER, token, lease: Duration::ZERO };
        table.on_call(request, &number.to_string(), &Action::Semaphore(renew));
        let mut reply = Ok(Reply::Held { token, until: Instant(number + 10) });
        table.on_reply(Instant(number), request, &mut reply);
        assert!(table.slots.len() <= 20, "{}", table.slots.len());
    }
}

#[test]
fn the_room_of_many_ended_leases_is_freed() {
    let mut model = Model::default();
    let names = || (0..10_000).map(|number: u32| number.to_string());
    for name in names() {
        let request = model.submit(&name, acquire());
        model.table.on_reply(NOW, request, &mut Ok(Reply::Held { token: Token(1), until: UNTIL }));
    }
    assert_eq!(model.table.slots.len(), 10_000);
    for name in names() {
        let release = SemaphoreAction::Release { holder: HOLDER, token: None };
        let request = model.submit(&name, Action::Semaphore(release));
        model.table.on_reply(NOW, request, &mut Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld)));
    }
    // A slot takes about 200 bytes.
    assert!(model.table.slots.allocation_size() < 500_000);
}

/// Checks the state after `steps`, and after each continuation. Returns the number of states.
fn explore(steps: &mut Vec<Step>, calls_left: usize) -> usize {
    use Call::{Abort, Acquire, Cancel, Commit, Release, ReleaseAll, ReleaseByName, Renew};

    let mut model = Model::holding_both();
    steps.iter().for_each(|step| model.step(*step));
    let replies = (0..model.replies.len()).map(|place| (Step::Reply(place), calls_left));
    model.check(steps);

    let calls = [Acquire, Renew, Release, ReleaseByName, Commit, Abort, Cancel, ReleaseAll];
    let calls =
        calls.into_iter().filter_map(|it| Some((Step::Call(it), calls_left.checked_sub(1)?)));
    let mut states = 1;
    for (step, calls_left) in replies.chain(calls) {
        steps.push(step);
        states += explore(steps, calls_left);
        steps.pop();
    }
    states
}

impl Model {
    fn holding_both() -> Self {
        let mut model = Self::default();
        let request = model.submit("b", acquire());
        model.table.on_reply(NOW, request, &mut Ok(Reply::Held { token: Token(1), until: UNTIL }));
        model.call(Call::Acquire);
        model.step(Step::Reply(0));
        model
    }

    fn check(mut self, steps: &[Step]) {
        for token in 1..=self.last_token {
            let is_held = self.is_held && token == self.last_token;
            assert!(is_held || !self.is_valid("a", token), "{token} is overstated: {steps:?}");
        }
        let has_closed = steps.iter().any(|step| matches!(step, Step::Call(Call::ReleaseAll)));
        assert_eq!(self.is_valid("b", 1), !has_closed, "{steps:?}");
        if self.replies.is_empty() {
            let is_exact = self.is_valid("a", self.last_token) == self.is_held;
            assert!(is_exact || self.has_overlapped, "understated: {steps:?}");
            self.table.on_lost(b"a", &HOLDER, Token(self.last_token));
            self.table.on_lost(b"b", &HOLDER, Token(1));
            let LeaseTable { slots, calls, latest, .. } = &self.table;
            assert_eq!(slots.len() + calls.len() + latest.len(), 0, "a leak: {steps:?}");
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Call(call) => self.call(call),
            Step::Reply(place) => drop(self.reply(place)),
        }
    }

    fn call(&mut self, call: Call) {
        self.has_overlapped |= !self.replies.is_empty();
        self.last_token += u64::from(call == Call::Acquire && !self.is_held);
        self.is_held =
            call == Call::Acquire || (self.is_held && matches!(call, Call::Renew | Call::Abort));
        let (holder, token) = (HOLDER, Token(self.last_token));
        let state = match self.is_held {
            true => Ok(Reply::Held { token, until: UNTIL }),
            false => Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld)),
        };
        let (action, reply) = match call {
            Call::Acquire => (acquire(), state),
            Call::Renew => {
                let lease = Duration::ZERO;
                (Action::Semaphore(SemaphoreAction::Renew { holder, token, lease }), state)
            }
            Call::Release | Call::ReleaseByName => {
                let token = (call == Call::Release).then_some(token);
                (Action::Semaphore(SemaphoreAction::Release { holder, token }), state)
            }
            Call::Commit | Call::Abort => {
                let ops = vec![Op::Release { name: "a".into(), holder, token }];
                let failure =
                    if call == Call::Commit { Failure::OutcomeUnknown } else { Failure::Locked };
                (Action::Transaction(TransactionAction::Commit { ops }), Err(failure.into()))
            }
            Call::ReleaseAll => (Action::Semaphore(SemaphoreAction::ReleaseAll), state),
            Call::Cancel => {
                for acquire in std::mem::take(&mut self.acquires) {
                    self.submit("", Action::Semaphore(SemaphoreAction::Cancel(acquire)));
                }
                return;
            }
        };
        let request = self.submit("a", action);
        self.acquires.extend((call == Call::Acquire).then_some(request));
        self.replies.push((request, reply));
    }

    fn submit(&mut self, name: &str, action: Action) -> RequestId {
        self.last_request = self.last_request.next();
        self.table.on_call(self.last_request, name, &action);
        self.last_request
    }

    fn reply(&mut self, place: usize) -> Result<Reply, Error> {
        let (request, mut reply) = self.replies.remove(place);
        self.table.on_reply(NOW, request, &mut reply);
        reply
    }

    fn is_valid(&self, name: &str, token: u64) -> bool {
        !self.table.left(NOW, name.as_bytes(), &HOLDER, Some(Token(token))).is_zero()
    }
}

fn acquire() -> Action {
    Action::Semaphore(SemaphoreAction::Acquire {
        holder: HOLDER,
        want: Want::Exclusive,
        lease: Duration::ZERO,
        wait: Duration::ZERO,
        keep: true,
        value: Bytes::new(),
    })
}

const HOLDER: Bytes = Bytes::from_static(b"holder");
const NOW: Instant = Instant(1);
const UNTIL: Instant = Instant(100);

//! Tests of changing a semaphore's number of permits.

use super::*;
use crate::encoding::encode;
use crate::extensions::{Extensions, Field};
use crate::format;
use crate::shard::growth::Growth;

impl Bench {
    /// A semaphore "s" with two permits, the holders "a" and "b", and three waiters.
    fn contended() -> Self {
        let mut bench = Self::new();
        bench.shard.version = format::RESIZES;
        for holder in ["a", "b", "c", "d", "e"] {
            bench.acquire("s", holder, PERMIT, 30);
        }
        bench
    }

    /// The tokens of those five that hold a permit.
    fn holding(&mut self) -> Vec<u64> {
        (1..=5)
            .filter(|&token| matches!(self.awaited(token), SemaphoreAnswer::Held { .. }))
            .collect()
    }
}

fn resize(name: &str, permits: u32, create: Option<u32>) -> SemaphoreCommand<Bytes> {
    let extensions = Extensions::default();
    SemaphoreCommand::Resize { name: bytes(name), permits, create, extensions }
}

fn resized(previous: u32) -> SemaphoreOutcome {
    SemaphoreOutcome::Resized { previous, extensions: Extensions::default() }
}

fn stating(permits: u32) -> Want {
    Want::Permit { create: Some(permits) }
}

#[test]
fn growing_admits_the_oldest_waiters_at_once() {
    let mut bench = Bench::contended();

    assert_eq!(bench.ask(resize("s", 4, None)), resized(2));
    assert_eq!(bench.holding(), [1, 2, 3, 4]);
    assert_eq!(bench.ask(resize("s", 4, None)), resized(4));
    assert_eq!(bench.awaited(5), SemaphoreAnswer::Waiting);
}

#[test]
fn shrinking_ends_no_lease_and_admits_no_waiter_until_there_is_room() {
    let mut bench = Bench::contended();

    assert_eq!(bench.ask(resize("s", 1, None)), resized(2));
    bench.restart();
    assert_eq!(bench.holding(), [1, 2]);
    bench.wait(5);
    assert_eq!(bench.acquire("s", "b", PERMIT, 30), held(2, 5, 35), "a repeat keeps its lease");

    bench.release("s", "a", 1);
    assert_eq!(bench.holding(), [2]);
    bench.release("s", "b", 2);
    assert_eq!(bench.holding(), [3]);
}

#[test]
fn a_provisional_grant_survives_a_shrink_and_its_withdrawal_makes_no_room() {
    let mut bench = Bench::contended();
    let (name, holder, value) = (bytes("s"), bytes("f"), Bytes::new());
    let lease = 60 * SECOND;
    let acquire = Acquire {
        name: name.clone(),
        holder: holder.clone(),
        want: PERMIT,
        lease,
        waits: true,
        value,
    };
    let provisional = SemaphoreCommand::AcquireProvisional { acquire, call: 7 };
    assert_eq!(bench.ask(provisional.clone()), queued(6, 0));

    bench.ask(resize("s", 6, None));
    assert_eq!(bench.awaited(6), SemaphoreAnswer::Held { ends: 10 * SECOND });
    bench.ask(resize("s", 5, None));
    assert_eq!(bench.ask(provisional), held(6, 0, 60));

    assert_eq!(bench.acquire("s", "g", PERMIT, 30), queued(7, 0));
    let withdraw = SemaphoreCommand::Withdraw { name, holder, call: 7 };
    assert_eq!(bench.ask(withdraw), SemaphoreOutcome::Released);
    assert_eq!(bench.awaited(7), SemaphoreAnswer::Waiting);
}

#[test]
fn an_earlier_number_is_accepted_and_changes_nothing_until_a_destroy() {
    let mut bench = Bench::contended();
    let create = |permits| SemaphoreCommand::Create { name: bytes("s"), permits };
    bench.ask(resize("s", 3, None));
    bench.ask(resize("s", 1, None));
    bench.wait(31);
    bench.restart();

    assert_eq!(bench.ask(create(2)), SemaphoreOutcome::Created);
    assert_eq!(bench.acquire("s", "a", stating(2), 30), held(6, 31, 61));
    assert_eq!(bench.acquire("s", "b", stating(3), 30), queued(7, 31));
    let exists = SemaphoreOutcome::Exists { permits: 1 };
    assert_eq!(bench.acquire("s", "c", stating(4), 30), exists);
    assert_eq!(bench.ask(create(4)), exists);

    bench.ask(SemaphoreCommand::Destroy { name: bytes("s") });
    assert_eq!(bench.ask(create(1)), SemaphoreOutcome::Created);
    assert_eq!(bench.ask(create(2)), exists);
}

#[test]
fn a_resize_creates_only_with_a_first_number() {
    let mut bench = Bench::contended();

    assert_eq!(bench.ask(resize("new", 1, None)), SemaphoreOutcome::NotFound);
    assert_eq!(bench.ask(resize("new", 1, Some(2))), resized(2));
    assert_eq!(bench.acquire("new", "a", PERMIT, 30), held(6, 0, 30));
    assert_eq!(bench.acquire("new", "b", PERMIT, 30), queued(7, 0));
    assert_eq!(bench.ask(resize("new", 3, Some(9))), resized(1));
    assert_eq!(bench.acquire("new", "c", stating(9), 30), SemaphoreOutcome::Exists { permits: 3 });
}

#[test]
fn locks_and_elections_are_not_resized() {
    let mut bench = Bench::contended();
    for (name, want) in [("l", Want::Shared), ("e", Want::Lead)] {
        bench.acquire(name, "a", want, 30);
        assert_eq!(bench.ask(resize(name, 2, Some(1))), SemaphoreOutcome::OtherKind(want.kind()));
    }
}

#[test]
fn an_invalid_or_early_resize_is_malformed() {
    let mut bench = Bench::new();
    bench.shard.version = format::PREVIOUS;
    assert_eq!(bench.command(&Command::Semaphore(resize("s", 3, Some(2)))), Outcome::Malformed);

    bench.shard.version = format::RESIZES;
    let extensions = Extensions::default().with(&Field::new(1, u8::MAX), &true);
    let later = SemaphoreCommand::Resize { name: bytes("s"), permits: 3, create: None, extensions };
    for command in [resize("s", 0, Some(2)), resize("s", 3, Some(0)), resize("", 3, Some(2)), later]
    {
        assert_eq!(bench.command(&Command::Semaphore(command)), Outcome::Malformed);
    }
    assert_eq!(bench.ask(resize("s", 3, None)), SemaphoreOutcome::NotFound);
}

#[test]
fn a_resize_needs_no_more_room_than_an_acquire() {
    let growth = |create| Growth::of(&encode(&Command::Semaphore(resize("s", 3, create))));
    assert_eq!((growth(None), growth(Some(2))), (Growth::Bounded, Growth::Lease));
}

#[test]
fn a_resize_has_its_golden_bytes() {
    let command = Command::Semaphore(resize("s", 300, Some(2)));
    assert_eq!(encode(&command), *b"\x05\x09\x01s\xac\x02\x01\x02\0");
    assert_eq!(command.since(), 12);
    assert_eq!(encode(&Outcome::Semaphore(resized(2))), [5, 14, 2, 0]);
}

use std::time::Duration;

use ring_core::extensions::Extensions;
use ring_core::format;
use ring_core::ids::{LogIndex, MemberId, Seq, SessionId};
use ring_core::raft::message::{Entry, EntryBody};
use ring_core::shard::command::{Command, Item, Payload};
use ring_core::shard::semaphore::command::{Acquire, SemaphoreCommand, SemaphoreOutcome};

use super::*;
use crate::oracle::Oracle;

const G: GroupId = GroupId(1);
const ALL: [bool; 3] = [true; 3];

/// An oracle with one group, and the counters of its inputs.
struct World {
    oracle: Oracle,
    index: u64,
    requests: u64,
    /// The format of the next entries.
    version: u8,
}

impl World {
    fn new() -> Self {
        let mut world = Self { oracle: Oracle::new(3), index: 0, requests: 0, version: 2 };
        world.oracle.expect_shards(1);
        world.apply(0, vec![Item::Open { member: MemberId(1), nonce: 1 }]);
        world.oracle.groups.entry(G).or_default().leaders.insert(Term(1), MemberId(1));
        world.oracle.leases.on_role(0, G, Some(Term(1)));
        world
    }

    fn apply(&mut self, seconds: u64, items: Vec<Item<Bytes>>) {
        self.index += 1;
        let payload = Payload { version: self.version, stamp: seconds * SECOND, items };
        let data = Bytes::from(postcard::to_vec(&payload).expect("plain data always encodes"));
        let body = EntryBody::Data(data);
        let entry = Entry { index: LogIndex(self.index), term: Term(1), body };
        self.oracle.apply_to_model(G, &entry);
    }

    fn command(&mut self, seconds: u64, command: SemaphoreCommand<Bytes>) {
        let command = Command::Semaphore(command);
        let command = Bytes::from(postcard::to_vec(&command).expect("plain data always encodes"));
        let (session, seq) = (SessionId(1), Seq(self.index));
        self.apply(seconds, vec![Item::Command { session, seq, first: seq, command }]);
    }

    /// Gives a holder a place for 10 s.
    fn place(&mut self, seconds: u64, (name, holder): (&str, &str), want: Want) {
        self.command(
            seconds,
            SemaphoreCommand::Acquire(Acquire {
                name: Bytes::from(name.to_owned()),
                holder: Bytes::from(holder.to_owned()),
                want,
                lease: 10 * SECOND,
                waits: true,
                value: Bytes::new(),
            }),
        );
    }

    fn ask(&mut self, machine: usize, at: Nanos, name: &str, action: SemaphoreAction) -> RequestId {
        self.requests += 1;
        let request = RequestId(self.requests);
        let (partition, action) = (name.to_owned(), Action::Semaphore(action));
        let call = Call { deadline: Instant(0), partition, action };
        self.oracle.on_lease_call(machine, request, &call, (at, at + 5 * SECOND));
        request
    }

    fn acquire(
        &mut self,
        (machine, at): (usize, Nanos),
        (name, holder): (&str, &str),
        (want, keep): (Want, bool),
    ) -> RequestId {
        self.ask(
            machine,
            at,
            name,
            SemaphoreAction::Acquire {
                holder: Bytes::from(holder.to_owned()),
                want,
                lease: Duration::from_secs(10),
                wait: Duration::from_secs(5),
                keep,
                value: Bytes::new(),
            },
        )
    }

    fn release(&mut self, machine: usize, at: Nanos, name: &str, holder: &str) -> RequestId {
        let holder = Bytes::from(holder.to_owned());
        self.ask(machine, at, name, SemaphoreAction::Release { holder, token: None })
    }

    fn reply(&mut self, machine: usize, request: RequestId, now: Nanos, reply: Reply) {
        let runs = || ALL.to_vec();
        let at = (now, &runs);
        self.oracle.on_lease_reply(machine, request, &Ok(reply), at, |instant| instant.0);
    }

    /// Replies that the lease is held for 10 s from `now`.
    fn held(&mut self, machine: usize, request: RequestId, now: Nanos, token: u64) {
        let (token, until) = (Token(token), Instant(now + 10 * SECOND));
        self.reply(machine, request, now, Reply::Held { token, until });
    }

    /// Runs the periodic checks on a healthy cluster, from second `from` to second `to`.
    fn look(&mut self, from: u64, to: u64) {
        let health = Health { well: true, runs: ALL.to_vec(), election: SECOND };
        for tenths in from * 10..=to * 10 {
            self.oracle.watch_leases(tenths * SECOND / 10, &health);
        }
    }

    fn found(&self) -> Option<&'static str> {
        self.oracle.violation().map(|violation| violation.check)
    }
}

/// Two holders that hold a lock one after the other cause no violation.
#[test]
fn honest_holders_pass() {
    let mut world = World::new();
    let first = world.acquire((0, 0), ("l", "a"), (Want::Exclusive, true));
    let second = world.acquire((1, SECOND), ("l", "b"), (Want::Exclusive, false));
    world.place(0, ("l", "a"), Want::Exclusive);
    world.place(1, ("l", "b"), Want::Exclusive);
    world.held(0, first, SECOND, 1);
    world.look(1, 2);
    let release = world.release(0, 2 * SECOND, "l", "a");
    let (name, holder) = (Bytes::from("l"), Bytes::from("a"));
    world.command(2, SemaphoreCommand::Release { name, holder, token: None });
    world.reply(0, release, 2 * SECOND, Reply::Semaphore(SemaphoreOutcome::Released));
    world.held(1, second, 2 * SECOND, 2);
    world.look(2, 12);
    assert_eq!(world.oracle.violation(), None);
    assert_eq!(world.oracle.leases.counts().held, 2);
}

/// Holders from before a shrink may exceed the new number, but no later holder may join them.
#[test]
fn a_grant_counts_against_the_permits_of_its_time() {
    let (name, want) = ("resized.0", Want::Permit { create: Some(2) });
    let mut world = World::new();
    world.version = format::RESIZES;
    let holders = ["a", "b", "c"];
    let calls = holders.map(|holder| world.acquire((0, 0), (name, holder), (want, true)));
    for holder in holders {
        world.place(0, (name, holder), want);
    }
    let (permits, create, extensions) = (1, None, Extensions::default());
    world.command(0, SemaphoreCommand::Resize { name: name.into(), permits, create, extensions });
    world.held(0, calls[0], SECOND, 1);
    world.held(0, calls[1], SECOND, 2);
    assert_eq!(world.found(), None);

    // The shard ends both leases, but "b" goes on relying on its own.
    world.release(0, SECOND, name, "a");
    for holder in ["a", "b"] {
        let (name, holder) = (name.into(), holder.into());
        world.command(1, SemaphoreCommand::Release { name, holder, token: None });
    }
    assert_eq!(world.found(), None);
    world.held(0, calls[2], SECOND, 3);
    assert_eq!(world.found(), Some("LEASE"));
}

#[test]
fn each_lie_is_noticed() {
    type Lie = fn(&mut World, RequestId);
    let lies: [Lie; 9] = [
        // An exclusive lock gets a second holder: first an exclusive holder, then a shared holder.
        |world, _| {
            let second = world.acquire((1, SECOND), ("l", "b"), (Want::Exclusive, false));
            world.place(1, ("l", "b"), Want::Exclusive);
            world.held(1, second, 2 * SECOND, 2);
        },
        |world, _| {
            let second = world.acquire((1, SECOND), ("l", "b"), (Want::Shared, false));
            world.place(1, ("l", "b"), Want::Shared);
            world.held(1, second, 2 * SECOND, 2);
        },
        // The place was never granted, or belongs to another holder.
        |world, _| {
            let other = world.acquire((1, SECOND), ("e", "b"), (Want::Lead, false));
            world.held(1, other, 2 * SECOND, 2);
        },
        |world, _| {
            let other = world.acquire((1, SECOND), ("e", "b"), (Want::Lead, false));
            world.held(1, other, 2 * SECOND, 1);
        },
        // The lease had expired when it was reported.
        |world, _| {
            world.place(1, ("e", "b"), Want::Lead);
            let other = world.acquire((1, SECOND), ("e", "b"), (Want::Lead, false));
            let (token, until) = (Token(2), Instant(2 * SECOND));
            world.reply(1, other, 2 * SECOND, Reply::Held { token, until });
        },
        // A call is not answered by its deadline.
        |world, _| {
            world.acquire((1, SECOND), ("l", "b"), (Want::Exclusive, false));
            world.look(1, 7);
        },
        // A lease never expires.
        |world, _| world.look(1, 17),
        // In a healthy cluster: a released place is not removed, and a waiter is not notified of
        // its grant.
        |world, _| {
            world.oracle.leases.be_quiet(SECOND);
            let release = world.release(0, 2 * SECOND, "l", "a");
            world.reply(0, release, 2 * SECOND, Reply::Semaphore(SemaphoreOutcome::Released));
            world.look(2, 5);
        },
        |world, _| {
            world.oracle.leases.be_quiet(SECOND);
            world.acquire((1, SECOND), ("e", "b"), (Want::Lead, false));
            world.place(1, ("e", "b"), Want::Lead);
            world.look(1, 5);
        },
    ];
    for (number, lie) in lies.iter().enumerate() {
        let mut world = World::new();
        let first = world.acquire((0, 0), ("l", "a"), (Want::Exclusive, true));
        world.place(0, ("l", "a"), Want::Exclusive);
        world.held(0, first, SECOND / 2, 1);
        assert_eq!(world.oracle.violation(), None);
        lie(&mut world, first);
        assert_eq!(world.found(), Some("LEASE"), "lie {number}");
    }
}

/// A paused process does not use its leases. When it resumes, it must know that it has lost them.
#[test]
fn a_stopped_process_holds_nothing_until_it_resumes() {
    for knows in [true, false] {
        let mut world = World::new();
        let first = world.acquire((0, 0), ("l", "a"), (Want::Exclusive, true));
        world.place(0, ("l", "a"), Want::Exclusive);
        world.held(0, first, SECOND, 1);
        let second = world.acquire((1, SECOND), ("l", "b"), (Want::Exclusive, false));
        world.place(11, ("l", "b"), Want::Exclusive);
        let (token, until) = (Token(2), Instant(30 * SECOND));
        let runs = || vec![false, true, true];
        let now = (11 * SECOND, &runs);
        let reply = Ok(Reply::Held { token, until });
        world.oracle.on_lease_reply(1, second, &reply, now, |instant| instant.0);
        assert_eq!(world.oracle.violation(), None);

        if knows {
            let seeker = (String::from("l"), Bytes::from("a"));
            world.oracle.leases.on_lost(0, seeker, Token(1));
        }
        let checked = world.oracle.leases.on_went_on(0, 12 * SECOND, &ALL);
        world.oracle.record(checked);
        assert_eq!(world.found().is_none(), knows);
    }
}

/// A repeated acquire that fails must not end the lease that its holder already has.
#[test]
fn a_failed_repeat_must_not_end_the_lease() {
    for ends in [false, true] {
        let mut world = World::new();
        world.oracle.leases.be_quiet(0);
        let first = world.acquire((0, 0), ("l", "a"), (Want::Exclusive, false));
        world.place(0, ("l", "a"), Want::Exclusive);
        world.held(0, first, SECOND / 2, 1);
        let again = world.acquire((1, SECOND), ("l", "a"), (Want::Exclusive, false));
        world.reply(1, again, SECOND, Reply::Semaphore(SemaphoreOutcome::Taken));
        if ends {
            let (name, holder) = (Bytes::from("l"), Bytes::from("a"));
            world.command(1, SemaphoreCommand::Release { name, holder, token: None });
        }
        world.look(1, 9);
        assert_eq!(world.found(), ends.then_some("LEASE"));
    }
}

/// An acquire that failed under faults is undone afterwards, unless its node has died.
#[test]
fn a_failed_acquire_must_leave_nothing() {
    for lives in [false, true] {
        let mut world = World::new();
        let call = world.acquire((0, 0), ("l", "a"), (Want::Exclusive, false));
        world.place(0, ("l", "a"), Want::Exclusive);
        world.reply(0, call, SECOND / 2, Reply::Semaphore(SemaphoreOutcome::Taken));
        if !lives {
            world.oracle.leases.on_process_lost(0);
        }
        world.oracle.leases.be_quiet(SECOND);
        world.look(1, 4);
        assert_eq!(world.found(), None);
        world.look(4, 8);
        assert_eq!(world.found(), lives.then_some("LEASE"));
    }
}

/// A semaphore's name encodes its number of permits.
#[test]
fn names_have_room() {
    let rooms = [("s2.0", Some(2)), ("{p0}s1.1", Some(1)), ("l0", None), ("{p0}l1", None)];
    for (name, expected) in rooms {
        assert_eq!(room(name), expected, "{name}");
    }
}

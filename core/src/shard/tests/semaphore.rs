//! Tests of semaphores, locks, elections and key expiry. They check individual rules, and compare
//! the shard with a reference model across restarts and snapshots.

use alloc::collections::BTreeMap;
use alloc::string::String;

use proptest::prelude::*;

use super::*;
use crate::ids::Token;
use crate::shard::semaphore::command::{
    Acquire, Kind, SemaphoreAnswer, SemaphoreCommand, SemaphoreOutcome, SemaphoreQuery, Want,
};
use crate::shard::ttl::Life;

/// A group with one session.
struct Shard {
    worker: Worker<MemoryStore>,
    index: u64,
    session: u64,
    seq: u64,
    now: u64,
    version: u8,
    answers: Vec<StoreDone>,
}

impl Shard {
    fn new() -> Self {
        let (mut worker, _) = Worker::new(MemoryStore::new(), &Limits::default()).unwrap();
        run(&mut worker, [create(), apply(&[entry(1, data(0, vec![open()]))])]);
        Self { worker, index: 1, session: 1, seq: 0, now: 0, version: 2, answers: Vec::new() }
    }

    fn entry(&mut self, items: Vec<Item<Bytes>>) -> Vec<ItemOutcome> {
        self.index += 1;
        let payload = Payload { version: self.version, stamp: self.now, items };
        let body = EntryBody::Data(payload.encode(0));
        let done = run(&mut self.worker, [apply(&[entry(self.index, body)])]);
        let mut outcomes = Vec::new();
        for done in done {
            match done {
                StoreDone::Applied { outcomes: mut of, .. } => outcomes = of.remove(0),
                other => self.answers.push(other),
            }
        }
        if let Some(state) = self.worker.state(GROUP) {
            state.semaphores.check(self.now);
        }
        outcomes
    }

    fn command(&mut self, command: &Command<Bytes>) -> Outcome {
        self.seq += 1;
        let item = item(self.session, self.seq, self.seq, command);
        match self.entry(vec![item]).remove(0) {
            ItemOutcome::Done(outcome) => outcome,
            // The session has expired after a minute without commands, so open a new one.
            ItemOutcome::Expired => {
                let [ItemOutcome::Opened(session)] = self.entry(vec![open()])[..] else {
                    panic!("no session")
                };
                (self.session, self.seq) = (session.0, 0);
                self.command(command)
            }
            other => panic!("{other:?}"),
        }
    }

    fn ask(&mut self, command: SemaphoreCommand<Bytes>) -> SemaphoreOutcome {
        match self.command(&Command::Semaphore(command)) {
            Outcome::Semaphore(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    /// Advances the shard's clock by applying an entry.
    fn wait(&mut self, seconds: u64) {
        self.now += seconds * SECOND;
        self.entry(vec![]);
    }

    fn acquire(&mut self, name: &str, holder: &str, want: Want, seconds: u64) -> SemaphoreOutcome {
        self.ask(SemaphoreCommand::Acquire(Acquire {
            name: bytes(name),
            holder: bytes(holder),
            want,
            lease: seconds * SECOND,
            waits: true,
            value: bytes(holder),
        }))
    }

    fn release(&mut self, name: &str, holder: &str, token: u64) -> SemaphoreOutcome {
        let token = Some(Token(token));
        self.ask(SemaphoreCommand::Release { name: bytes(name), holder: bytes(holder), token })
    }

    fn awaited(&mut self, token: u64) -> SemaphoreAnswer {
        // If the query has to wait, `CloseWatch` forces a response.
        let query = Query::Semaphore(SemaphoreQuery::Await { token: Token(token) });
        let read = ReadId(77);
        let tasks = [
            StoreTask::Read { read, group: GROUP, peer: None, query },
            StoreTask::CloseWatch { read, group: GROUP },
        ];
        match run(&mut self.worker, tasks).remove(0) {
            StoreDone::Read { answer: Answer::Semaphore(answer), .. } => *answer,
            other => panic!("{other:?}"),
        }
    }

    /// Reloads the shard from its store.
    fn restart(&mut self) {
        let mut done = Vec::new();
        self.worker.run([StoreTask::Persist], &mut done);
        self.worker.finish(&mut done);
        let store = self.worker.store().clone();
        self.worker = Worker::new(store, &Limits::default()).unwrap().0;
    }
}

const PERMIT: Want = Want::Permit { create: Some(2) };

fn held(token: u64, at: u64, ends: u64) -> SemaphoreOutcome {
    SemaphoreOutcome::Held { token: Token(token), at: at * SECOND, ends: ends * SECOND }
}

fn queued(token: u64, at: u64) -> SemaphoreOutcome {
    SemaphoreOutcome::Queued { token: Token(token), at: at * SECOND }
}

#[test]
fn permits_go_to_the_oldest_waiter() {
    let mut shard = Shard::new();

    assert_eq!(shard.acquire("s", "a", PERMIT, 30), held(1, 0, 30));
    assert_eq!(shard.acquire("s", "b", PERMIT, 30), held(2, 0, 30));
    assert_eq!(shard.acquire("s", "c", PERMIT, 30), queued(3, 0));
    assert_eq!(shard.acquire("s", "d", PERMIT, 30), queued(4, 0));
    shard.wait(5);
    assert_eq!(shard.release("s", "a", 1), SemaphoreOutcome::Released);

    assert_eq!(shard.awaited(3), SemaphoreAnswer::Held { ends: 35 * SECOND });
    assert_eq!(shard.awaited(4), SemaphoreAnswer::Waiting);
    assert_eq!(shard.awaited(1), SemaphoreAnswer::Over);
    assert_eq!(shard.awaited(5), SemaphoreAnswer::Waiting, "not applied here yet");
}

#[test]
fn a_release_answers_the_next_waiter() {
    let mut shard = Shard::new();
    shard.acquire("s", "a", Want::Exclusive, 30);
    shard.acquire("s", "b", Want::Exclusive, 30);
    let query = Query::Semaphore(SemaphoreQuery::Await { token: Token(2) });
    let ask = StoreTask::Read { read: ReadId(5), group: GROUP, peer: None, query };
    assert_eq!(run(&mut shard.worker, [ask]), []);

    shard.release("s", "a", 1);

    let answer = Answer::Semaphore(Box::new(SemaphoreAnswer::Held { ends: 30 * SECOND }));
    assert_eq!(shard.answers, [StoreDone::Read { read: ReadId(5), answer }]);
}

#[test]
fn a_lease_expires_on_time_and_never_earlier() {
    let mut shard = Shard::new();
    shard.acquire("s", "a", Want::Exclusive, 9);
    shard.acquire("s", "b", Want::Exclusive, 9);

    shard.wait(8);
    assert_eq!(shard.awaited(2), SemaphoreAnswer::Waiting);
    shard.wait(1);

    assert_eq!(shard.awaited(2), SemaphoreAnswer::Held { ends: 18 * SECOND });
    assert_eq!(shard.release("s", "a", 1), SemaphoreOutcome::Fenced);
    assert_eq!(shard.release("s", "b", 2), SemaphoreOutcome::Released);
    assert_eq!(shard.release("s", "b", 2), SemaphoreOutcome::NotHeld, "twice");
}

#[test]
fn a_waiter_that_is_not_renewed_expires() {
    let mut shard = Shard::new();
    shard.acquire("s", "a", Want::Exclusive, 60);
    shard.acquire("s", "dead", Want::Exclusive, 60);
    shard.acquire("s", "c", Want::Exclusive, 60);

    shard.wait(6);
    let keep = SemaphoreCommand::Keep { tokens: vec![Token(1), Token(3), Token(9)] };
    let kept = SemaphoreOutcome::Kept { at: 6 * SECOND, lost: vec![Token(9)] };
    assert_eq!(shard.ask(keep), kept);
    shard.wait(6);

    assert_eq!(shard.awaited(2), SemaphoreAnswer::Over);
    shard.release("s", "a", 1);
    assert_eq!(shard.awaited(3), SemaphoreAnswer::Held { ends: 72 * SECOND });
}

#[test]
fn readers_share_and_starve_no_writer() {
    let mut shard = Shard::new();
    assert_eq!(shard.acquire("l", "r1", Want::Shared, 30), held(1, 0, 30));
    assert_eq!(shard.acquire("l", "r2", Want::Shared, 30), held(2, 0, 30));
    assert_eq!(shard.acquire("l", "w", Want::Exclusive, 30), queued(3, 0));
    assert_eq!(shard.acquire("l", "r3", Want::Shared, 30), queued(4, 0), "behind the writer");
    assert_eq!(shard.acquire("l", "r4", Want::Shared, 30), queued(5, 0));
    assert_eq!(shard.acquire("l", "r1", Want::Exclusive, 30), SemaphoreOutcome::Upgrade);

    shard.release("l", "r1", 1);
    assert_eq!(shard.awaited(3), SemaphoreAnswer::Waiting);
    shard.release("l", "r2", 2);
    assert_eq!(shard.awaited(3), SemaphoreAnswer::Held { ends: 30 * SECOND });
    assert_eq!(shard.awaited(4), SemaphoreAnswer::Waiting);
    shard.release("l", "w", 3);

    assert_eq!(shard.awaited(4), SemaphoreAnswer::Held { ends: 30 * SECOND });
    assert_eq!(shard.awaited(5), SemaphoreAnswer::Held { ends: 30 * SECOND });
}

#[test]
fn a_repeated_acquire_returns_the_existing_row() {
    let mut shard = Shard::new();
    shard.acquire("s", "a", Want::Exclusive, 30);
    shard.acquire("s", "b", Want::Exclusive, 30);
    shard.wait(2);

    assert_eq!(shard.acquire("s", "a", Want::Exclusive, 30), held(1, 2, 32));
    assert_eq!(shard.acquire("s", "a", Want::Exclusive, 1), held(1, 2, 32), "never shortened");
    assert_eq!(shard.acquire("s", "b", Want::Exclusive, 30), queued(2, 2));
    shard.wait(1);
    assert_eq!(shard.acquire("s", "a", Want::Exclusive, 1), held(1, 3, 33), "nor later");
}

#[test]
fn destroying_a_semaphore_ends_its_waiters_and_keeps_its_holders() {
    let mut shard = Shard::new();
    let one = Want::Permit { create: Some(1) };
    shard.acquire("s", "a", one, 30);
    shard.acquire("s", "b", one, 30);
    let name = || bytes("s");

    assert_eq!(shard.ask(SemaphoreCommand::Destroy { name: name() }), SemaphoreOutcome::Destroyed);
    assert_eq!(shard.awaited(2), SemaphoreAnswer::Over);
    let none = Want::Permit { create: None };
    assert_eq!(shard.acquire("s", "b", none, 30), SemaphoreOutcome::NotFound);
    assert_eq!(shard.ask(SemaphoreCommand::Destroy { name: name() }), SemaphoreOutcome::NotFound);

    assert_eq!(shard.acquire("s", "b", one, 30), queued(3, 0), "a still holds");
    shard.release("s", "a", 1);
    assert_eq!(shard.awaited(3), SemaphoreAnswer::Held { ends: 30 * SECOND });
}

#[test]
fn a_name_has_one_kind() {
    let mut shard = Shard::new();
    let create = |permits| SemaphoreCommand::Create { name: bytes("s"), permits };
    assert_eq!(shard.ask(create(2)), SemaphoreOutcome::Created);
    assert_eq!(shard.ask(create(2)), SemaphoreOutcome::Created);
    assert_eq!(shard.ask(create(3)), SemaphoreOutcome::Exists { permits: 2 });
    let three = Want::Permit { create: Some(3) };
    assert_eq!(shard.acquire("s", "a", three, 9), SemaphoreOutcome::Exists { permits: 2 });

    let other = SemaphoreOutcome::OtherKind(Kind::Semaphore);
    assert_eq!(shard.acquire("s", "a", Want::Shared, 9), other);
    assert_eq!(shard.acquire("s", "a", Want::Lead, 9), other);
    shard.acquire("l", "a", Want::Shared, 9);
    assert_eq!(shard.acquire("l", "b", PERMIT, 9), SemaphoreOutcome::OtherKind(Kind::Lock));
    shard.wait(9);
    assert_eq!(shard.acquire("l", "b", PERMIT, 9), held(2, 9, 18), "the lock is free");
}

#[test]
fn semaphore_commands_in_an_older_entry_are_malformed() {
    let (mut worker, _) = Worker::new(MemoryStore::new(), &Limits::default()).unwrap();
    let create = Command::Semaphore(SemaphoreCommand::Create { name: bytes("s"), permits: 1 });
    let payload = Payload { version: 1, stamp: 0, items: vec![open(), item(1, 1, 1, &create)] };
    let old = EntryBody::Data(Bytes::from(postcard::to_allocvec(&payload).unwrap()));

    let done = run(&mut worker, [super::create(), apply(&[entry(1, old)])]);

    let StoreDone::Applied { outcomes, news, .. } = &done[0] else { panic!("{done:?}") };
    assert_eq!(outcomes[0][1], ItemOutcome::Done(Outcome::Malformed));
    assert_eq!(news.version, 1);
}

fn put_living(key: &str, life: Life) -> Command<Bytes> {
    Command::PutLiving { partition: bytes("p"), key: bytes(key), value: bytes("v"), life }
}

#[test]
fn keys_expire_after_their_ttl_unless_they_are_written_again() {
    let mut shard = Shard::new();
    for key in ["a", "b", "c"] {
        shard.command(&put_living(key, Life::For(5 * SECOND)));
    }
    shard.command(&put("b", "for ever"));
    shard.command(&put_living("c", Life::For(9 * SECOND)));

    shard.wait(4);
    assert!(get(&mut shard.worker, "a").is_some());
    shard.wait(1);

    assert_eq!(get(&mut shard.worker, "a"), None);
    assert_eq!(get(&mut shard.worker, "b").unwrap().0, "for ever");
    assert!(get(&mut shard.worker, "c").is_some());
    shard.restart();
    shard.wait(4);
    assert_eq!(get(&mut shard.worker, "c"), None);
}

#[test]
fn ephemeral_keys_expire_with_their_lease() {
    let mut shard = Shard::new();
    assert_eq!(shard.acquire("", "node", Want::Life, 10), held(1, 0, 10));
    for key in ["a", "b"] {
        shard.command(&put_living(key, Life::While(Token(1))));
    }
    let late = shard.command(&put_living("c", Life::While(Token(2))));
    assert_eq!(late, Outcome::Semaphore(SemaphoreOutcome::NotHeld));
    shard.acquire("l", "a", Want::Exclusive, 60);
    assert_eq!(shard.acquire("l", "b", Want::Exclusive, 60), queued(3, 0));
    let waiting = shard.command(&put_living("c", Life::While(Token(3))));
    assert_eq!(waiting, Outcome::Semaphore(SemaphoreOutcome::NotHeld));
    shard.command(&put("b", "for ever"));
    shard.restart();

    shard.wait(10);

    assert_eq!(get(&mut shard.worker, "a"), None);
    assert!(get(&mut shard.worker, "b").is_some());
}

/// The reference model of a shard, as a single list.
#[derive(Clone, Debug, Default)]
struct Twin {
    last: u64,
    rows: Vec<TwinRow>,
}

#[derive(Clone, Debug, PartialEq)]
struct TwinRow {
    token: u64,
    name: u8,
    holder: u8,
    shared: bool,
    held: bool,
    lease: u64,
    ends: u64,
}

impl Twin {
    fn fits(&self, name: u8, shared: bool) -> bool {
        let mut held = self.rows.iter().filter(|row| row.name == name && row.held);
        held.all(|row| row.shared && shared)
    }

    fn grant(&mut self, now: u64) {
        for place in 0..self.rows.len() {
            let row = self.rows[place].clone();
            let ahead = self.rows[..place].iter().any(|r| r.name == row.name && !r.held);
            if !row.held && !ahead && self.fits(row.name, row.shared) {
                self.rows[place] = TwinRow { held: true, ends: now + row.lease, ..row };
            }
        }
    }

    fn tick(&mut self, now: u64) {
        self.rows.retain(|row| row.ends > now);
        self.grant(now);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Acquire { name: u8, holder: u8, shared: bool, lease: u64 },
    Release { name: u8, holder: u8 },
    Keep,
    Wait(u64),
    Restart,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..2_u8, 0..5_u8, any::<bool>(), 1..20_u64)
            .prop_map(|(name, holder, shared, lease)| Step::Acquire { name, holder, shared, lease }),
        4 => (0..2_u8, 0..5_u8).prop_map(|(name, holder)| Step::Release { name, holder }),
        1 => Just(Step::Keep),
        3 => (0..12_u64).prop_map(Step::Wait),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 300, ..ProptestConfig::default() })]

    /// Locks match the reference model for any steps, including restarts.
    #[test]
    fn locks_match_the_reference_model(steps in proptest::collection::vec(any_step(), 1..60)) {
        let (mut shard, mut twin) = (Shard::new(), Twin::default());
        for step in steps {
            match step {
                Step::Acquire { name, holder, shared, lease } => {
                    let want = if shared { Want::Shared } else { Want::Exclusive };
                    let now = shard.now / SECOND;
                    let known = twin.rows.iter_mut().find(|r| (r.name, r.holder) == (name, holder));
                    let expected = match known {
                        Some(row) if row.shared && !shared => SemaphoreOutcome::Upgrade,
                        Some(row) => {
                            row.lease = row.lease.max(lease);
                            row.ends = row.ends.max(now + if row.held { row.lease } else { 10 });
                            match row.held {
                                true => held(row.token, now, row.ends),
                                false => queued(row.token, now),
                            }
                        }
                        None => {
                            twin.last += 1;
                            let waits = twin.rows.iter().any(|r| r.name == name && !r.held);
                            let is_held = !waits && twin.fits(name, shared);
                            let ends = now + if is_held { lease } else { 10 };
                            let token = twin.last;
                            twin.rows.push(TwinRow { token, name, holder, shared, held: is_held, lease, ends });
                            if is_held { held(token, now, ends) } else { queued(token, now) }
                        }
                    };
                    let outcome = shard.acquire(&text(name), &text(holder), want, lease);
                    prop_assert_eq!(outcome, expected);
                }
                Step::Release { name, holder } => {
                    let before = twin.rows.len();
                    twin.rows.retain(|r| (r.name, r.holder) != (name, holder));
                    let expected = match twin.rows.len() == before {
                        true => SemaphoreOutcome::NotHeld,
                        false => SemaphoreOutcome::Released,
                    };
                    twin.grant(shard.now / SECOND);
                    let (name, holder) = (bytes(&text(name)), bytes(&text(holder)));
                    let release = SemaphoreCommand::Release { name, holder, token: None };
                    prop_assert_eq!(shard.ask(release), expected);
                }
                Step::Keep => {
                    let tokens = twin.rows.iter().map(|row| Token(row.token)).collect();
                    let now = shard.now / SECOND;
                    for row in &mut twin.rows {
                        row.ends = row.ends.max(now + if row.held { row.lease } else { 10 });
                    }
                    let kept = SemaphoreOutcome::Kept { at: shard.now, lost: vec![] };
                    prop_assert_eq!(shard.ask(SemaphoreCommand::Keep { tokens }), kept);
                }
                Step::Wait(seconds) => {
                    shard.wait(seconds);
                    twin.tick(shard.now / SECOND);
                }
                Step::Restart => shard.restart(),
            }
            let rows: BTreeMap<u64, TwinRow> = twin.rows.iter().map(|r| (r.token, r.clone())).collect();
            for token in 1..=twin.last {
                let expected = match rows.get(&token) {
                    Some(row) if row.held => SemaphoreAnswer::Held { ends: row.ends * SECOND },
                    Some(_) => SemaphoreAnswer::Waiting,
                    None => SemaphoreAnswer::Over,
                };
                prop_assert_eq!(shard.awaited(token), expected);
            }
        }
    }
}

fn text(number: u8) -> String {
    String::from(char::from(b'a' + number))
}

/// A holder's *row* (its stored record) lists the acquire calls that rely on it. Withdrawing the
/// last of them releases the row, unless the row had more than 16 calls. The shard restarts before
/// each withdrawal, so the row is read from the store.
#[test]
fn a_row_is_withdrawn_with_its_last_call_unless_it_has_too_many() {
    for (calls, is_withdrawn) in [(1, true), (16, true), (17, false)] {
        let (mut shard, name, holder) = (Shard::new(), || bytes("l"), || bytes("me"));
        shard.version = 6;
        for call in (0..calls).chain([0]) {
            let (want, value) = (Want::Exclusive, Bytes::new());
            let acquire =
                Acquire { name: name(), holder: holder(), want, lease: SECOND, waits: true, value };
            shard.ask(SemaphoreCommand::AcquireOnce { acquire, call });
        }
        for call in [99, 99].into_iter().chain(0..calls) {
            shard.restart();
            let outcome =
                shard.ask(SemaphoreCommand::Withdraw { name: name(), holder: holder(), call });
            let is_released = outcome == SemaphoreOutcome::Released;
            assert_eq!(is_released, is_withdrawn && call == calls - 1, "{call} of {calls}");
        }
    }
}

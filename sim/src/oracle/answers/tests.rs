use ring_core::ids::{MemberId, Revision, Seq, SessionId, Term};
use ring_core::raft::message::EntryBody;
use ring_core::shard::command::{
    Command, Expect, Item, ItemOutcome, Outcome, Page, PartitionInfo, Payload, Scan,
};

use super::*;

const G: GroupId = GroupId(1);
const SECOND: Nanos = 1_000_000_000;

fn key(name: &str) -> Key {
    Key::new("p", name)
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(name: &str, value: u64) -> Command<Bytes> {
    let (partition, key) = (bytes("p"), bytes(name));
    Command::Put { partition, key, value: bytes(&value.to_string()) }
}

fn delete(name: &str) -> Command<Bytes> {
    Command::Delete { partition: bytes("p"), key: bytes(name) }
}

fn swap(name: &str, old: &str, new: u64) -> Command<Bytes> {
    Command::CompareAndSet {
        partition: bytes("p"),
        key: bytes(name),
        expect: Expect::Value(Some(bytes(old))),
        value: Some(bytes(&new.to_string())),
    }
}

/// Command `seq` of a session whose caller has received all replies before `first`.
fn item(session: u64, seq: u64, first: u64, command: &Command<Bytes>) -> Item<Bytes> {
    let command = Bytes::from(postcard::to_vec(command).expect("plain data always encodes"));
    Item::Command { session: SessionId(session), seq: Seq(seq), first: Seq(first), command }
}

fn open() -> Item<Bytes> {
    Item::Open { member: MemberId(1), nonce: 1 }
}

/// An entry with these items, whose timestamp is `seconds`.
fn entry(index: u64, seconds: u64, items: Vec<Item<Bytes>>) -> Entry {
    let payload = Payload { version: 1, stamp: seconds * SECOND, items };
    let data = Bytes::from(postcard::to_vec(&payload).expect("plain data always encodes"));
    Entry { index: LogIndex(index), term: Term(1), body: EntryBody::Data(data) }
}

/// An oracle with five committed revisions: a = 1, b = 2, a = 3, b removed, c = 5.
fn committed() -> Oracle {
    let mut oracle = Oracle::new(2);
    let commands = [put("a", 1), put("b", 2), swap("a", "1", 3), delete("b"), put("c", 5)];
    oracle.apply_to_model(G, &entry(1, 1, vec![open()]));
    for (number, command) in (1..).zip(&commands) {
        oracle.apply_to_model(G, &entry(number + 1, 1, vec![item(1, number, 1, command)]));
    }
    assert_eq!(oracle.violation(), None);
    oracle
}

fn applied(last: u64, outcomes: Vec<ItemOutcome>) -> StoreDone {
    StoreDone::Applied {
        group: G,
        index: LogIndex(last),
        outcomes: vec![outcomes],
        digest: 0,
        stamp: 0,
        news: ring_core::shard::task::News::default(),
    }
}

fn written(revision: u64) -> Outcome {
    Outcome::Written { revision: Revision(revision) }
}

fn value(number: u64, revision: u64) -> Done {
    Done::Value(Some((Value::Number(number), Some(revision))))
}

fn get(name: &str, local: bool) -> Op {
    Op::Get { key: key(name), local }
}

fn scan(to: Option<&str>, limit: u64, reverse: bool) -> Op {
    Op::Scan { from: key("a"), to: to.map(key), limit, reverse, local: false }
}

fn page(items: &[(&str, u64, u64)], more: bool, revision: u64) -> Done {
    let item = |&(name, number, revision): &(&str, u64, u64)| {
        (key(name), Value::Number(number), Some(revision))
    };
    Done::Page { items: items.iter().map(item).collect(), more, revision: Some(revision) }
}

/// Checks a response to a client that knew everything up to revision `least`.
fn answer(op: &Op, done: &Done, least: u64) -> Option<&'static str> {
    let mut oracle = committed();
    let question = Question { group: G, at: 0, least, stuck: 0 };
    oracle.on_answer(op, question, done, None);
    oracle.violation().map(|violation| violation.check)
}

#[test]
fn true_answers_pass() {
    let put = |name, value| Op::Put { key: key(name), value: Value::Number(value) };
    let swap = Op::Cas { key: key("a"), old: Some(1.into()), new: Some(3.into()) };
    let by_revision = Op::CasRev { key: key("a"), revision: 1, new: Some(9.into()) };
    let batch = Op::Batch { changes: vec![(key("b"), Some(2.into()))] };
    let right = [
        (put("a", 1), Done::Written { revision: Some(1) }, 0),
        (batch, Done::Written { revision: Some(2) }, 1),
        (swap, Done::Compared { swapped: true, revision: Some(3) }, 2),
        (by_revision, Done::Compared { swapped: false, revision: Some(3) }, 4),
        (Op::Delete { key: key("b") }, Done::Deleted { existed: Some(true), revision: Some(4) }, 3),
        (
            Op::Delete { key: key("b") },
            Done::Deleted { existed: Some(false), revision: Some(5) },
            5,
        ),
        (get("a", false), value(1, 1), 2),
        (get("a", false), value(3, 3), 5),
        (get("b", false), Done::Value(None), 3),
        (scan(None, 9, false), page(&[("a", 3, 3), ("c", 5, 5)], false, 5), 5),
        (scan(None, 1, true), page(&[("b", 2, 2)], true, 3), 3),
        (scan(Some("b"), 9, false), page(&[("a", 1, 1)], false, 2), 0),
    ];
    for (op, done, least) in right {
        assert_eq!(answer(&op, &done, least), None, "{op} -> {done} after v{least}");
    }
}

#[test]
fn each_false_answer_is_noticed() {
    let put = |name, value| Op::Put { key: key(name), value: Value::Number(value) };
    let swap = |old: u64| Op::Cas { key: key("a"), old: Some(old.into()), new: Some(3.into()) };
    let wrong = [
        // The response is of the wrong kind for the operation.
        (swap(1), Done::Written { revision: Some(3) }, 0),
        (put("a", 1), Done::Compared { swapped: true, revision: Some(1) }, 0),
        // Writes that report the wrong revision, were never committed, or do not follow the
        // revision that the client knew.
        (put("a", 1), Done::Written { revision: Some(2) }, 0),
        (put("a", 8), Done::Written { revision: Some(1) }, 0),
        (put("a", 1), Done::Written { revision: Some(1) }, 1),
        // A compare-and-set that swapped although the value differed, and a compare-and-set that
        // did not swap although the value matched.
        (swap(2), Done::Compared { swapped: true, revision: Some(3) }, 0),
        (swap(3), Done::Compared { swapped: false, revision: Some(3) }, 3),
        (
            Op::Delete { key: key("b") },
            Done::Deleted { existed: Some(false), revision: Some(3) },
            0,
        ),
        // A value that is too old, never existed, or does not exist yet.
        (get("a", false), value(1, 1), 3),
        (get("a", false), value(3, 2), 0),
        (get("a", false), Done::Value(None), 1),
        (get("b", false), value(2, 2), 4),
        // Pages that are out of range, too long, in the wrong order, a mix of two revisions, too
        // old, wrong about `more`, or from a future revision.
        (scan(Some("b"), 9, false), page(&[("a", 3, 3), ("c", 5, 5)], false, 5), 0),
        (scan(None, 1, false), page(&[("a", 3, 3), ("c", 5, 5)], false, 5), 0),
        (scan(None, 9, true), page(&[("a", 3, 3), ("c", 5, 5)], false, 5), 0),
        (scan(None, 9, false), page(&[("a", 1, 1), ("c", 5, 5)], false, 5), 0),
        (scan(None, 9, false), page(&[("a", 1, 1), ("b", 2, 2)], false, 2), 3),
        (scan(None, 9, false), page(&[("a", 3, 3)], false, 5), 0),
        (scan(None, 9, false), page(&[("a", 3, 3), ("c", 5, 5)], true, 5), 0),
        (scan(None, 9, false), page(&[], false, 6), 0),
    ];
    for (op, done, least) in wrong {
        assert_eq!(answer(&op, &done, least), Some("ANSWER"), "{op} -> {done} after v{least}");
    }
}

/// Revision 3 was acknowledged at 10 s and revision 5 at 20 s. A local read at 21 s returns
/// revision 3, so it must not report an age of 0.
#[test]
fn a_local_read_is_not_older_than_its_reported_age() {
    let old_page = page(&[("a", 3, 3), ("b", 2, 2)], false, 3);
    let old_scan = Op::Scan { from: key("a"), to: None, limit: 9, reverse: false, local: true };
    for (op, done) in [(get("c", true), Done::Value(None)), (old_scan, old_page)] {
        for (age, is_true) in [(None, true), (Some(2), true), (Some(12), true), (Some(0), false)] {
            let mut oracle = committed();
            let question = oracle.on_question("p", 0);
            for (at, revision) in [(10, 3), (20, 5)] {
                let done = Done::Written { revision: Some(revision) };
                oracle.on_acknowledged(question, &done, at * SECOND);
            }
            let age = age.map(Duration::from_secs);
            oracle.on_answer(&op, question, &done, Some((21 * SECOND, age)));
            assert_eq!(oracle.violation().is_none(), is_true, "{op} -> {done} at {age:?}");
        }
    }
}

/// A revision reported to one client is a lower bound for all later requests.
#[test]
fn a_reported_revision_bounds_later_reads() {
    let mut oracle = committed();
    let early = oracle.on_question("p", 0);
    oracle.on_answer(&get("a", false), early, &value(3, 3), None);
    oracle.on_answer(&get("a", false), early, &value(1, 1), None);
    assert_eq!(oracle.violation(), None, "the request was made before that revision was reported");
    let late = oracle.on_question("p", 1);
    oracle.on_answer(&get("a", false), late, &value(1, 1), None);
    assert!(oracle.violation().is_some());
}

#[test]
fn what_was_certainly_not_done_is_not_committed() {
    for (value, is_committed) in [(5, true), (6, false)] {
        let mut oracle = committed();
        oracle.on_refused(&Op::Put { key: key("c"), value: Value::Number(value) });
        oracle.on_answers_over();
        assert_eq!(oracle.violation().is_some(), is_committed);
    }
}

/// A call ends without a result only on timeout, or when its session has legitimately expired.
#[test]
fn no_call_fails_early_without_a_reason() {
    let op = get("a", false);
    let fails = |failure: &Failure, waited: Nanos, forgets: bool| {
        let mut oracle = committed();
        if forgets {
            oracle.apply_to_model(G, &entry(7, 62, vec![item(1, 5, 1, &put("c", 5))]));
            oracle.on_outcomes(0, SECOND, &applied(7, vec![ItemOutcome::Expired]));
        }
        let question = oracle.on_question("p", 2 * SECOND);
        let ends = (2 * SECOND + waited, 5 * SECOND);
        oracle.on_failure(&op, question, failure, ends);
        oracle.violation().is_some()
    };
    assert!(fails(&Failure::OutcomeUnknown, SECOND, false));
    assert!(fails(&Failure::Deadline, SECOND, true));
    assert!(!fails(&Failure::OutcomeUnknown, SECOND, true));
    assert!(!fails(&Failure::OutcomeUnknown, 5 * SECOND, false));
    assert!(!fails(&Failure::Deadline, 5 * SECOND, false));
}

/// A reply is kept until its caller has received it. A session is kept until it has been idle for a
/// minute.
#[test]
fn nothing_is_forgotten_early() {
    // Command 6 confirms that the caller has received the replies before `first`. Command 3 is then
    // resent.
    let again = |first: u64, seconds: u64, outcome: ItemOutcome| {
        let mut oracle = committed();
        oracle.apply_to_model(G, &entry(7, 1, vec![item(1, 6, first, &put("d", 6))]));
        oracle.apply_to_model(G, &entry(8, seconds, vec![item(1, 3, 3, &swap("a", "1", 3))]));
        oracle.on_outcomes(0, 0, &applied(8, vec![outcome]));
        (oracle.violation().is_none(), oracle.strays())
    };
    let outcome = Outcome::Compared { swapped: true, revision: Revision(3) };
    let done = ItemOutcome::Done(outcome);
    assert_eq!(again(3, 2, done.clone()), (true, 0));
    assert_eq!(
        again(4, 2, done.clone()),
        (true, 0),
        "a reply may be kept for longer than required"
    );
    assert_eq!(again(4, 2, ItemOutcome::Forgotten), (true, 0));
    assert_eq!(again(3, 2, ItemOutcome::Forgotten), (false, 0));
    assert_eq!(again(3, 60, ItemOutcome::Expired), (false, 0));
    assert_eq!(again(3, 62, ItemOutcome::Expired), (true, 1));
    assert_eq!(again(3, 62, done), (false, 1));
}

/// A command that is applied a second time, in another session, is a violation.
#[test]
fn a_value_that_is_set_twice_is_noticed() {
    let mut oracle = committed();
    oracle.apply_to_model(G, &entry(7, 1, vec![open()]));
    oracle.apply_to_model(G, &entry(8, 1, vec![item(2, 1, 1, &put("a", 1))]));
    assert_eq!(oracle.violation().map(|violation| violation.check), Some("TRUTH"));
}

#[test]
fn other_outcomes_are_noticed() {
    for (revision, is_true) in [(5, true), (6, false)] {
        let mut oracle = committed();
        let outcomes = vec![ItemOutcome::Done(written(revision))];
        oracle.on_outcomes(0, 0, &applied(6, outcomes));
        assert_eq!(oracle.violation().is_none(), is_true);
    }
}

/// A registry table counts only once it is committed, not when it is merely written.
#[test]
fn an_uncommitted_table_is_noticed() {
    let table = |version| Table {
        version,
        next_replica: ring_core::ids::ReplicaId(1),
        members: Vec::new(),
        groups: Vec::new(),
    };
    let mut oracle = Oracle::new(1);
    let command = Command::Put {
        partition: bytes("directory"),
        key: bytes("table"),
        value: Bytes::from(table(2).encode()),
    };
    let items = vec![open(), item(1, 1, 1, &command)];
    oracle.apply_to_model(GroupId::DIRECTORY, &entry(1, 1, items));
    oracle.on_table(0, &table(2));
    assert_eq!(oracle.violation(), None);
    oracle.on_table(0, &table(3));
    assert_eq!(oracle.violation().map(|violation| violation.check), Some("TABLE"));
}

/// A store's reads must match its applied index: here entry 4, which is revision 3.
#[test]
fn a_store_finds_what_it_has_applied() {
    let ask = |query: &Query, answer: &Answer| {
        let mut oracle = committed();
        oracle.on_store_read(0, (G, LogIndex(4), 0), query, answer);
        oracle.violation().is_none()
    };
    let (partition, revision) = (bytes("p"), Revision(3));
    let get = Query::Get { partition: partition.clone(), key: bytes("b") };
    assert!(ask(&get, &Answer::Value(Some((bytes("2"), Revision(2))))));
    assert!(!ask(&get, &Answer::Value(None)), "half of a state");
    assert!(!ask(&get, &Answer::Value(Some((bytes("2."), Revision(2))))));

    let scan = Scan {
        partition: partition.clone(),
        from: bytes("a"),
        to: None,
        reverse: false,
        limit: 1,
        cursor: ring_core::ids::CursorId(1),
    };
    let scan = Query::Scan(Box::new(scan));
    let items = [("a", "3", 3), ("b", "2", 2)];
    let items = items.map(|(key, value, r)| (bytes(key), bytes(value), Revision(r)));
    let page = |count: usize, more, revision| {
        Answer::Page(Page { items: items[..count].to_vec(), more, revision })
    };
    assert!(ask(&scan, &page(1, true, revision)));
    assert!(!ask(&scan, &page(1, false, revision)));
    assert!(!ask(&scan, &page(2, false, revision)), "one was asked for");
    assert!(!ask(&scan, &page(1, true, Revision(2))));
    assert!(!ask(&scan, &Answer::Value(None)));

    let info = |keys| {
        let (applied, applied_term) = (LogIndex(4), Term(1));
        let (bytes, group, budget) = (4, G, None);
        Answer::Info(PartitionInfo { keys, bytes, revision, applied, applied_term, group, budget })
    };
    assert!(ask(&Query::Info { partition: partition.clone() }, &info(2)));
    assert!(!ask(&Query::Info { partition }, &info(1)));
}

//! Golden bytes of the topic encodings of entry version 4, in the Raft log and in the store. The
//! wire tests cover the queries.

use super::*;
use crate::encoding::encode;
use crate::shard::command::version_of;
use crate::shard::topic::command::ProcOp::*;

#[track_caller]
fn assert_frozen(command: Command<Bytes>, parts: [&[u8]; 2]) {
    let frozen = parts.concat();
    assert_eq!(encode(&command), frozen, "{command:?}");
    assert_eq!(postcard::from_bytes(&frozen), Ok(command));
    assert_eq!(version_of(&frozen), 4);
}

#[test]
fn the_wall_clock_follows_an_entry_since_version_4() {
    let data = |version| Payload { version, stamp: 9, items: vec![open()] }.encode(300);
    assert_eq!(data(3)[..], [3, 9, 1, 0, 1, 1]);
    assert_eq!(data(4)[..], [4, 9, 1, 0, 1, 1, 0xac, 2]);

    let clock = |data: &[u8]| Payload::decode(data).map(|(_, wall_ms)| wall_ms);
    assert_eq!([clock(&data(3)), clock(&data(4)), clock(&[4, 9, 0])], [0, 300, 0].map(Some));
    assert_eq!([clock(&[3, 9, 0, 1]), clock(&[4, 9, 0, 0xac]), clock(&[4, 9, 0, 1, 1])], [None; 3]);
}

#[test]
fn an_allowance_follows_the_wall_clock_since_version_8() {
    let allowance = Some(crate::shard::Allowance::new(5, true));
    let data = |version| {
        Payload::<Bytes> { version, stamp: 9, items: Vec::new() }.encode_with(300, allowance)
    };
    assert_eq!(data(7)[..], [7, 9, 0, 0xac, 2]);
    assert_eq!(data(8)[..], [8, 9, 0, 0xac, 2, 5, 1]);

    let decoded = |data: &[u8]| Payload::decode_with_allowance(data).map(|(.., found)| found);
    assert_eq!([decoded(&data(8)), decoded(&[8, 9, 0, 1])], [Some(allowance), Some(None)]);
    let damaged: [&[u8]; 3] = [&[7, 9, 0, 1, 5, 1], &[8, 9, 0, 1, 5], &[8, 9, 0, 1, 5, 1, 0]];
    assert_eq!(damaged.map(decoded), [None; 3]);
}

#[test]
fn commands_are_frozen() {
    let excess = Excess { age: Some(5), bytes: Some(6), count: Some(7) };
    let retention = Retention { excess, interval: 8 };
    let commands: [(_, &[u8]); 4] = [
        (commit(&["a", ""]), b"\0\x02\x01a\0"),
        (keep_last(5), &[1, 0, 0, 1, 5]),
        (TopicCommand::Retain(None), &[2, 0]),
        (TopicCommand::Retain(Some(retention)), &[2, 1, 1, 5, 1, 6, 1, 7, 8]),
    ];
    for (command, frozen) in commands {
        assert_frozen(plain(command), [b"\x08\x01t", frozen]);
    }
}

#[test]
fn operations_are_frozen() {
    let ops: [(_, &[u8]); 4] = [
        (TopicOp::Append { ms: Some(5), bodies: vec![bytes("a")] }, b"\0\x01\x05\x01\x01a"),
        (TopicOp::ReadEnd, b"\x01"),
        (TopicOp::Register(bytes("p")), b"\x03\x01p"),
        (TopicOp::Unregister(bytes("p")), b"\x04\x01p"),
    ];
    for (op, frozen) in ops {
        assert_frozen(transact(vec![on("t", op)]), [b"\x07\0\x01\x05\x01t", frozen]);
    }

    let create = |offset, on_max_reclaims| {
        let rules = ProcRules { max_reclaims: 8, reclaim_timeout: Some(9), on_max_reclaims };
        Create { offset, rules, updates: true }
    };
    let after = |position| create(Offset::After(position), OnMaxReclaims::Disable);
    let claim = ClaimId { proc: 3, number: 4 };
    let dead_letter = OnMaxReclaims::DeadLetter(bytes("d"));
    let changes: [(_, &[u8]); 14] = [
        (create(Offset::All, OnMaxReclaims::Continue), &[0, 0, 8, 1, 9, 1, 1]),
        (create(Offset::Live, dead_letter), &[0, 1, 8, 1, 9, 2, 1, b'd', 1]),
        (after(Position::Id(id(5, 6))), &[0, 2, 0, 5, 6, 8, 1, 9, 0, 1]),
        (after(Position::Ms(5)), &[0, 2, 1, 5, 8, 1, 9, 0, 1]),
        (after(Position::Seq(6)), &[0, 2, 2, 6, 8, 1, 9, 0, 1]),
        (Destroy, &[1]),
        (Disable, &[2]),
        (Resume, &[3]),
        (Keep, &[4]),
        (Claim { id: claim, count: 6, holder: 7, timeout: Some(8) }, &[5, 3, 4, 6, 7, 1, 8]),
        (Bury(claim), &[6, 3, 4]),
        (Ack(claim), &[7, 3, 4]),
        (Reclaim(claim), &[8, 3, 4]),
        (Return { id: claim, holder: Some(7) }, &[9, 3, 4, 1, 7]),
    ];
    for (op, frozen) in changes {
        assert_frozen(transact(vec![change("p", op)]), [b"\x07\0\x01\x05\x01t\x02\x01p", frozen]);
    }
}

#[test]
fn outcomes_are_frozen() {
    let topic = |outcome| encode(&Outcome::Topic(outcome));
    assert_eq!(topic(TopicOutcome::Appended(id(5, 6))), [7, 0, 5, 6]);
    assert_eq!(topic(TopicOutcome::Collected(5)), [7, 1, 5]);
    assert_eq!(topic(TopicOutcome::Done), [7, 2]);
    assert_eq!(encode(&Outcome::Placed { wall_ms: 4, ids: vec![id(5, 6)] }), [8, 4, 1, 5, 6]);
    let errors = [NoTopic, NoProc, NameTaken, Disabled, Fenced, Acked, NoClaim, Full, Collected];
    for (number, error) in (0..).zip(errors) {
        assert_eq!(topic(TopicOutcome::Refused(error)), [7, 3, number]);
        let step = Outcome::Transaction(TransactionOutcome::Refused(error));
        assert_eq!(encode(&step), [6, 7, number]);
    }
}

/// Returns a shard whose entries have left one stored record of each kind.
fn history() -> Bench {
    let mut bench = Bench::new();
    bench.commit(&["aaa", "bb"]);
    (bench.now, bench.wall_ms) = (9, 101);
    bench.commit(&["c", "dd", ""]);
    let on_max_reclaims = OnMaxReclaims::DeadLetter(bytes("d"));
    let rules = ProcRules { max_reclaims: 8, reclaim_timeout: Some(50), on_max_reclaims };
    let create = change("p", Create { offset: Offset::All, rules, updates: false });
    bench.transact(vec![create, on("t", TopicOp::Register(bytes("p")))]).unwrap();
    for end in [Ack, Reclaim, Reclaim] {
        let id = bench.claim(2).id;
        bench.wall_ms += 1;
        bench.change(end(id)).unwrap();
    }
    bench.claim(1);
    let rules = ProcRules { reclaim_timeout: None, ..ProcRules::default() };
    let early = Create { offset: Offset::After(Position::Ms(120)), rules, updates: false };
    bench.transact(vec![change("~", early)]).unwrap();
    bench.write(keep_last(0));
    let excess = Excess { count: Some(1), ..Excess::default() };
    bench.write(TopicCommand::Retain(Some(Retention { excess, interval: 1 << 28 })));
    bench.one(prepare(vec![append("t", &["e"])]));
    bench
}

#[test]
fn heads_procs_names_blocks_and_parts_are_frozen() {
    let bench = history();
    let retention = [1, 0, 0, 1, 1, 0x80, 0x80, 0x80, 0x80, 1];
    let due = [1, 0x89, 0x80, 0x80, 0x80, 1];
    let lease = [1, 0x89, 0xb0, 0x9d, 0xc2, 0xdf, 1];
    // The fields of a proc: number, offset and rules; position and claims; lease; timestamps.
    let frozen: [(&[u8], &[&[u8]]); 6] = [
        (b"\x03\0\x02\x09\x01", &[&[9, 16, 7, 2, 2, 9, 1, 5], b"\x01\x05\x01t\0\x01\x68\x01\x01e"]),
        (b"\x06\0\x01t", &[&[2, 5, 5, 8, 101, 2], &retention, &due]),
        (
            b"\x06\x01\x03\x01tp",
            &[
                &[1, 0, 8, 1, 50, 2, 1, b'd'],
                &[0, 2, 0, 4, 8, 0, 1, 1, 7, 1, 59, 1, 4],
                &[0],
                &[101, 1, 104, 1, 102],
            ],
        ),
        (
            b"\x06\x01\x03\x01t~",
            &[&[2, 2, 1, 120, 10, 0, 0], &[0, 5, 1, 0, 0, 0, 0, 0, 0], &lease, &[104, 0, 0]],
        ),
        (b"\x06\x02\x01p", &[b"\x01t"]),
        (b"\x07\x01t\0\0\0\0\0\0\0\x04", &[&[101, 2, 9, 5, 3, 1, 2, 0], b"cdd"]),
    ];
    let found = [key::TRANSACTION, key::TOPIC, key::BLOCK].map(|kind| stored(&bench.worker, kind));
    assert_eq!(found.concat(), frozen.map(|(key, value)| (key.to_vec(), value.concat())));
}

/// Replicas of all later releases must compute this digest.
#[test]
fn the_digest_is_frozen() {
    let mut bench = history();
    bench.one(resolve(true));
    bench.tick(100 * SECOND);
    assert_eq!(standing(&bench.worker), (18_332_044_588_659_889_205, None));
}

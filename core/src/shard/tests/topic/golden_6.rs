//! Golden bytes of the topic encodings of entry version 6, in the Raft log and in the store.

use super::*;
use crate::encoding::encode;
use crate::shard::command::version_of;

/// One of each command that needs version 6, with its encoding.
fn commands() -> Vec<(Command<Bytes>, &'static [u8])> {
    let id = ClaimId { proc: 1, number: 2 };
    let alone = |op| transact(vec![change("p", op)]);
    let ending = |ending| transact(vec![end(id, ending)]);
    let headed =
        Publish { headers: vec![bytes("\x01k\0")], ..records(&["a"], Some(Due::After(5))) };
    let dedupe = Some(Dedupe { key: bytes("k"), window: 6 });
    let options = GivenOptions {
        offset: Some(Offset::Live),
        max_reclaims: Some(2),
        reclaim_timeout: Some(Some(1 << 28)),
        on_max_reclaims: Some(OnMaxReclaims::Continue),
        shared: Some(true),
        max_pending: Some(3),
        backoff: Some(Backoff { min: 4, max: 5 }),
    };
    let (offset, rules) = (Offset::All, rules(OnMaxReclaims::DeadLetter(bytes("."))));
    let rules = ProcRules { reclaim_timeout: None, ..rules };
    let publish = TopicOp::Publish { ms: None, number: 3, records: records(&["a"], None) };
    vec![
        (plain(later(&["a"], Due::At(5))), b"\x08\x01t\x03\x01\x01a\0\x01\x01\x05\0"),
        (
            plain(TopicCommand::Publish { records: headed, dedupe }),
            b"\x08\x01t\x03\x01\x01a\x01\x03\x01k\0\x01\0\x05\x01\x01k\x06",
        ),
        (
            plain(TopicCommand::Cancel(ScheduleId { due_ms: 5, number: 6 })),
            b"\x08\x01t\x04\x05\x06",
        ),
        (plain(TopicCommand::Delete), b"\x08\x01t\x05"),
        (
            Command::Topic { topic: bytes("a:b"), command: commit(&["a"]) },
            b"\x08\x03a:b\0\x01\x01a",
        ),
        (step("p", grant(2, 3)), b"\x0b\x01t\x01p\0\x07\x02\x03"),
        (step("p", ProcStep::Release { holder: 7, from: 2 }), b"\x0b\x01t\x01p\x01\x07\x02"),
        (step("p", ProcStep::Extend { id, time: 3 }), b"\x0b\x01t\x01p\x02\x01\x02\x03"),
        (transact(vec![append("a.b", &["a"])]), b"\x07\0\x01\x05\x03a.b\0\0\x01\x01a"),
        (transact(vec![on("t", publish)]), b"\x07\0\x01\x05\x01t\x05\0\x03\x01\x01a\0\0"),
        (
            alone(ProcOp::Create { offset, rules, updates: false }),
            b"\x07\0\x01\x05\x01t\x02\x01p\0\0\x02\0\x02\x01.\0",
        ),
        (
            alone(configure(&options)),
            b"\x07\0\x01\x05\x01t\x02\x01p\x0a\x01\x01\x01\x02\x01\x01\x80\x80\x80\x80\x01\x01\x01\
              \x01\x01\x01\x03\x01\x04\x05\x01",
        ),
        (alone(ProcOp::Seek(Offset::Live)), b"\x07\0\x01\x05\x01t\x02\x01p\x0b\x01"),
        (ending(Ending::Ack), b"\x07\0\x01\x05\x01t\x02\x01p\x0c\x01\x02\0"),
        (
            ending(Ending::Fail { delay: Some(3) }),
            b"\x07\0\x01\x05\x01t\x02\x01p\x0c\x01\x02\x01\x01\x03",
        ),
        (ending(Ending::Return), b"\x07\0\x01\x05\x01t\x02\x01p\x0c\x01\x02\x02"),
        (ending(Ending::Bury), b"\x07\0\x01\x05\x01t\x02\x01p\x0c\x01\x02\x03"),
    ]
}

#[test]
fn commands_are_frozen() {
    for (command, frozen) in commands() {
        assert_eq!(encode(&command), frozen, "{command:?}");
        assert_eq!((postcard::from_bytes(frozen), version_of(frozen)), (Ok(command), 6));
    }
}

#[test]
fn new_commands_and_names_are_malformed_only_before_version_6() {
    for (command, _) in commands() {
        let mut bench = Bench { version: 5, has_twin: false, ..Bench::new() };
        assert_eq!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
        assert_eq!(stored(&bench.worker, key::TOPIC), []);
        bench.version = 6;
        assert_ne!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
    }
}

#[test]
fn rows_are_frozen() {
    let mut bench = Bench::v6();
    let headers = vec![bytes("\x01k\0"), bytes("")];
    let records = Publish { headers, ..records(&["a", "b"], None) };
    let dedupe = Some(Dedupe { key: bytes("k"), window: 6 });
    bench.publish(TopicCommand::Publish { records, dedupe });
    bench.publish(later(&["c"], Due::At(120)));
    let options = GivenOptions {
        reclaim_timeout: Some(Some(1 << 28)),
        max_pending: Some(3),
        backoff: Some(Backoff { min: 4, max: 5 }),
        ..shared()
    };
    bench.change(configure(&options)).unwrap();
    let id = bench.grant(2, 1).first;
    bench.end(id, Ending::Fail { delay: None }).unwrap();

    let row = |suffix: &[&[u8]], value: &[u8]| (suffix.concat(), value.to_vec());
    let word = u64::to_be_bytes;
    let rows = [
        row(&[b"\x06\0\x01t"], b"\0\x02\0\x05\x64\x01\0\0\0\0\x01\x01\x78\0\x01\x01\x06"),
        row(
            &[b"\x06\x01\x03\x01tp"],
            b"\x01\0\x02\x01\x80\x80\x80\x80\x01\x02\x06t-dead\0\x02\0\x02\0\0\0\0\0\0\x64\x01\
              \x64\0\x01\x03\x04\x05\0",
        ),
        row(&[b"\x06\x03\x03\x01tp\x02"], b"\x01\x01\0\0\x07\x80\x80\x80\x80\x01"),
        row(&[b"\x06\x04\x03\x01tp\0"], b"\x01\x01\x01\x04"),
        row(&[b"\x06\x05\x03\x01tp\x01"], b"\0"),
        row(&[b"\x07\x01t", &word(1)], b"\x64\0\0\0\x02\x04\x01\x01k\0ab\x03\0"),
        row(&[b"\x0b\x01t", &word(0), &word(120), &word(0)], b"\0c"),
        row(&[b"\x0c\x01t", &word(0), b"\0k"], b"\x06\x64\0\x02\0\0"),
        row(&[b"\x0c\x01t", &word(0), b"\x01", &word(6), b"k"], b""),
    ];
    let found = (key::TOPIC..=key::DEDUPE).flat_map(|kind| stored(&bench.worker, kind));
    assert_eq!(found.collect::<Vec<_>>(), rows);
}

//! Golden bytes of entry version 7, in the Raft log and in the store. The wire tests cover the
//! queries.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use super::*;
use crate::encoding::encode;
use crate::ids::Token;
use crate::shard::command::version_of;
use crate::shard::kv::command::{Expiry, KeyError};
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, Want};
use crate::shard::topic::job::command::{JobCommand, JobFailure, NewJob};
use crate::shard::topic::job::cron::{CronSpec, CronStep, Moment, Recurrence};
use crate::shard::topic::job::options::{KeySettings, QueueSettings, Rate};

/// One of each command that needs version 7, with its encoding.
fn commands() -> Vec<(Command<Bytes>, &'static str)> {
    let claim = ClaimId { proc: 1, number: 2 };
    let jobs = vec![NewJob { due: Some(Due::At(5)), ..keyed("k", -2) }];
    let dedupe = Some(Dedupe { key: bytes("d"), window: 6 });
    let excess = Excess { age: Some(5), bytes: Some(6), count: Some(7) };
    let (partition, key) = (bytes("p"), bytes("k"));
    let increment = Op::Increment { partition, key, by: 1, min: Some(-2), max: Some(3) };
    let held = Op::ExpectHeld { name: bytes("s"), holder: bytes("h"), token: Token(4) };
    vec![
        (
            job(JobCommand::Add { jobs: jobs.clone(), dedupe }),
            "0c01740170000101610301680001016bfe01010501016406",
        ),
        (
            configure_queue(),
            "0c01740170010101020103000400017d0105000106010107080009010a01010b0c000d01640001650001\
             0001",
        ),
        (finish(claim, JobFailure::Retry(Some(3))), "0c017401700201020001030165"),
        (finish(claim, JobFailure::Permanent), "0c01740170020102010165"),
        (finish(claim, JobFailure::Postponed(3)), "0c0174017002010202030165"),
        (job(JobCommand::Retry(id(5, 6))), "0c01740170030506"),
        (job(JobCommand::Remove(id(5, 6))), "0c01740170040506"),
        (pause_key(), "0c0174017005016f010201000101"),
        (job(JobCommand::ResetKey(bytes("k"))), "0c0174017006016b"),
        (
            set_cron(Recurrence::Cron { expression: "@daily".into(), time_zone: "UTC".into() }),
            "0c017401700701630006406461696c790355544301016bff010162",
        ),
        (set_cron(Recurrence::Every(1000)), "0c0174017007016301e80701016bff010162"),
        (job(JobCommand::RemoveCron(bytes("c"))), "0c01740170080163"),
        (
            job(JobCommand::PlanCron { name: bytes("c"), step: cron_step(2, 5) }),
            "0c017401700901630205000f0177",
        ),
        (
            job(JobCommand::Fire { name: bytes("c"), step: cron_step(2, 5) }),
            "0c017401700a01630205000f0177",
        ),
        (
            plain(TopicCommand::RetainFinished(Retention { excess, interval: 1 << 28 })),
            "080174060105010601078080808001",
        ),
        (plain(TopicCommand::CancelAndFree(ScheduleId { due_ms: 5, number: 6 })), "080174070506"),
        (
            transact(vec![on("t", TopicOp::Add { ms: None, name: bytes("p"), jobs })]),
            "070001050174060001700101610301680001016bfe010105",
        ),
        (transact(vec![change("p", ProcOp::StoreError(bytes("e")))]), "0700010501740201700d0165"),
        (transact(vec![increment]), "070001070170016b0201030106"),
        (transact(vec![held]), "070001080173016804"),
        (put_until(300), "070001060170016b017605ac02"),
        (acquire("h"), "05080173016802808080808001010009"),
    ]
}

#[test]
fn commands_are_frozen() {
    for (command, frozen) in commands() {
        let encoded = encode(&command);
        assert_eq!(hex(&encoded), frozen, "{command:?}");
        assert_eq!((postcard::from_bytes(&encoded), version_of(&encoded)), (Ok(command), 7));
    }
}

#[test]
fn new_commands_are_malformed_only_before_version_7() {
    for (command, _) in commands() {
        let mut bench = Bench::v6();
        assert_eq!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
        bench.version = 7;
        assert_ne!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
    }
}

#[test]
fn outcomes_are_frozen() {
    let refused = TransactionOutcome::NotIncremented { op: 2, error: KeyError::OutOfBounds };
    assert_eq!(encode(&Outcome::Transaction(refused)), [6, 10, 2, 3]);
    assert_eq!(encode(&Outcome::Topic(TopicOutcome::Changed(true))), [7, 7, 1]);
    assert_eq!(encode(&Outcome::Topic(TopicOutcome::Refused(Running))), [7, 3, 12]);
    assert_eq!(encode(&Outcome::Topic(TopicOutcome::Refused(HasWorkers))), [7, 3, 13]);
}

/// The queue has a row in each of its tables.
#[test]
fn the_rows_of_a_queue_are_frozen() {
    let mut bench = Bench { version: 7, now: 3, ..Bench::new() };
    let add = |jobs| job(JobCommand::Add { jobs, dedupe: None });
    let start_job = |bench: &mut Bench, key| {
        bench.now += 1;
        bench.one(add(vec![keyed(key, 1)]));
        bench.take_ids(1, 1)[0]
    };
    bench.all(&[configure_queue(), pause_key(), set_cron(Recurrence::Every(1000))]);
    let dead = start_job(&mut bench, "a");
    bench.one(finish(dead, JobFailure::Permanent));
    bench.tick(61 * SECOND); // Retention copies the dead job.

    let completed = start_job(&mut bench, "b");
    bench.end(completed, Ending::Ack).unwrap();
    let retrying = start_job(&mut bench, "k");
    bench.one(finish(retrying, JobFailure::Retry(Some(SECOND))));
    start_job(&mut bench, "k");
    let delayed = NewJob { due: Some(Due::At(300)), ..NewJob::default() };
    let keyless = NewJob { priority: 2, ..NewJob::default() };
    bench.one(add(vec![NewJob::default(), delayed, keyless, keyed("l", -1), keyed("k", -1)]));
    bench.one(job(JobCommand::PlanCron { name: bytes("c"), step: cron_step(2, 100) }));
    bench.wall_ms = 110;
    let fired = bench.one(job(JobCommand::Fire { name: bytes("c"), step: cron_step(3, 110) }));

    assert_eq!(fired, Outcome::Topic(TopicOutcome::Changed(true)));
    assert_rows(
        &bench,
        &[key::TOPIC, key::ATTRIBUTES, key::JOB],
        &[
            "06000174=010a04196e0101010000008094ebdc030181d8f3fbe601000000000000010a04",
            "060103017470=0100020180e497d01201000a00040100000000006401640164010680bcc1960b80d0acf\
             30e007d00",
            "06030301747004=030100000783a8a0eff5010001",
            "06050301747001=00",
            "06050301747003=01",
            "060603017470=01010301070800090a010b0c000d0180d0dbc3f40280e4c6a0f80200010001020100010\
             4010101010100000104050101ff016c016b01020006060101000506ac0208000000000000000507ffd7f\
             3fbe60108000000000000000208a1aba0a7e701016209010800000000000000000afec3889fe30108000\
             0000000000001a3f6f781f001000000",
            "0607030174700163=01e807046e000178017701016bff01016e090100",
            "1001740000000000000001=01016201000000",
            "1001740000000000000002=01016b01000000",
            "1001740000000000000003=01016b01000000",
            "1001740000000000000005=000001ac020000",
            "1001740000000000000006=0002000000",
            "1001740000000000000007=01016cff000000",
            "1001740000000000000008=01016bff000000",
            "1001740000000000000009=01016bff000101636e00",
            "11017400000000000000010000000000000000046f=0102010001",
            "110174000000000000000100000000000000000563=0162",
            "11017400000000000000010000000000000001000000000000000000=040101610100000101016501000\
             100010164000000",
            "11017400000000000000010000000000000001000000000000000001=05010162010000000000010000f\
             ec3889fe30164000000",
            "11017400000000000000010000000000000001000000000000000002=0301016b0101cc0800010101650\
             100010000ffc3889fe30164ffd7f3fbe6010000",
            "11017400000000000000010000000000000001000000000000000003=0201016b0100000000000100008\
             0c4889fe30164000000",
            "11017400000000000000010000000000000001000000000000000005=00000001ac02000000000000008\
             0c4889fe30164000000",
            "11017400000000000000010000000000000001000000000000000006=010002000000000000000080c48\
             89fe30164000000",
            "11017400000000000000010000000000000001000000000000000007=0101016cff00000000000000008\
             0c4889fe30164000000",
            "11017400000000000000010000000000000001000000000000000008=0101016bff00000000000000008\
             0c4889fe30164000009",
            "11017400000000000000010000000000000001000000000000000009=0101016bff000101636e0000000\
             0000080c4889fe3016e000800",
            "110174000000000000000100000000000000010162=0000000000a1aba0a7e7010001a1aba0a7e701",
            "11017400000000000000010000000000000001016b=01ff00080902010101c592b8afeb0101ff64016c0\
             000",
            "11017400000000000000010000000000000001016c=01ff000707010000000001ff6400016b00",
            "11017400000000000000010000000000000001020000000000000004=04",
            "11017400000000000000010000000000000001030000000000000000=6400016103016800",
            "1101740000000000000001000000000000000106000000000000012c0000000000000005=",
            "11017400000000000000010000000000000001070000000e6f7cebff0000000000000002=",
            "11017400000000000000010000000000000001080000000e74e815a162=",
            "110174000000000000000100000000000000010900000000000000010000000000000000=",
            "110174000000000000000100000000000000010a0000000e33e221fe0000000000000001=",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 8_604_899_781_901_834_899);
}

#[test]
fn the_rows_of_failures_and_cancellations_are_frozen() {
    let mut bench = Bench { version: 7, ..Bench::with_proc(rules(OnMaxReclaims::Continue)) };
    let id = bench.claim(1).id;
    let error = change("p", ProcOp::StoreError(bytes("e")));
    bench.transact(vec![end(id, Ending::Fail { delay: None }), error]).unwrap();
    bench.publish(once("k", records(&["d"], Some(Due::At(120)))));
    bench.write(TopicCommand::Cancel(ScheduleId { due_ms: 120, number: 0 }));

    assert_rows(
        &bench,
        &[key::TOPIC, key::DEDUPE],
        &[
            "06000174=00030003640100000000000001018094ebdc03",
            "060103017470=010002018094ebdc03010000000100000001000064016400000000000001010165",
            "0c01740000000000000000006b=8094ebdc03780001010001",
            "0c0174000000000000000001000000003b9aca006b=",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 10_000_857_674_621_104_407);
}

#[test]
fn the_rows_of_timeouts_are_frozen() {
    let mut bench = Bench { version: 7, ..Bench::new() };
    bench.commit(&["a", "b"]);
    bench.change(configure(&shared())).unwrap();
    bench.grant(2, 1);
    bench.tick(2 * SECOND);
    bench.tick(9 * SECOND);
    assert_eq!(bench.grant(1, 1).claims, 1);

    assert_rows(
        &bench,
        &[key::TOPIC],
        &[
            "06000174=0002000264010000",
            "060103017470=010002018094ebdc030206742d64656164000200030000000000006401640001904e809\
             4ebdc0380e0a596bb1100c80100",
            "06030301747003=010101000780c8afa0250100",
            "06040301747000=010101c5c2d6df0a01",
            "06050301747001=00",
            "06050301747002=01",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 1_317_938_357_483_041_661);
}

#[test]
fn the_rows_of_waiters_expiries_changes_and_dormant_topics_are_frozen() {
    let mut bench = Bench { version: 7, ..Bench::new() };
    bench.all(&[acquire("h"), acquire("w"), put_until(300)]);
    bench.commit(&["a"]);
    bench.write(TopicCommand::Delete);

    let kinds = [key::DATA, key::HOLDER, key::WALL_END, key::LAST_CHANGES, key::DORMANT];
    assert_rows(
        &bench,
        &kinds,
        &[
            "0201706b=000000000000000176",
            "050000000000000001=017301680002808080808001808080808001010900000000000000",
            "050000000000000002=01730177000280808080800180c8afa02500090000000000000001",
            "0d000000000000012c01706b=",
            "0e=0001ef0501",
            "0f74=0101010164000000010100000000",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 1_923_956_761_285_416_851);
}

/// Compares the rows of these kinds, each as `suffix=value`.
#[track_caller]
pub(super) fn assert_rows(bench: &Bench, kinds: &[u8], frozen: &[&str]) {
    let rows = kinds.iter().flat_map(|&kind| stored(&bench.worker, kind));
    let rows = rows.map(|(suffix, value)| format!("{}={}", hex(&suffix), hex(&value)));
    assert_eq!(rows.collect::<Vec<_>>(), frozen);
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

pub(super) fn job(command: JobCommand<Bytes>) -> Command<Bytes> {
    Command::Job { topic: bytes("t"), name: bytes("p"), command }
}

pub(super) fn keyed(key: &str, priority: i8) -> NewJob<Bytes> {
    let key = Some(bytes(key));
    NewJob { body: bytes("a"), headers: bytes("\x01h\0"), key, priority, ..NewJob::default() }
}

pub(super) fn configure_queue() -> Command<Bytes> {
    let seconds = Duration::from_secs;
    let settings = QueueSettings::new()
        .attempts(2)
        .backoff(seconds(3), seconds(4))
        .jitter(0.125)
        .stall_timeout(seconds(5))
        .max_running(6)
        .rate(Rate::new(7, seconds(8)).burst(9))
        .per_key(KeySettings::new().concurrency(10).rate(Rate::new(11, seconds(12)).burst(13)))
        .keep_dead(seconds(100))
        .keep_completed(seconds(101));
    job(JobCommand::Configure { settings: Box::new(settings), paused: Some(false), creates: true })
}

pub(super) fn pause_key() -> Command<Bytes> {
    let settings = KeySettings::new().concurrency(2).rate(None);
    job(JobCommand::SetKey { key: bytes("o"), settings, paused: Some(true) })
}

fn finish(id: ClaimId, failure: JobFailure) -> Command<Bytes> {
    job(JobCommand::Finish { id, failure, error: bytes("e") })
}

pub(super) fn set_cron(rule: Recurrence) -> Command<Bytes> {
    let spec = Box::new(CronSpec { rule, key: Some(bytes("k")), priority: -1, overlap: true });
    job(JobCommand::SetCron { name: bytes("c"), spec, body: bytes("b") })
}

pub(super) fn cron_step(revision: u64, ms: u64) -> CronStep {
    let due = Moment { ms: ms + 10, offset: Some(-60) };
    postcard::from_bytes(&encode(&(revision, Moment { ms, offset: None }, due))).unwrap()
}

fn put_until(ms: u64) -> Command<Bytes> {
    let (partition, key, value) = (bytes("p"), bytes("k"), bytes("v"));
    transact(vec![Op::PutWith { partition, key, value, expiry: Expiry::At(ms) }])
}

fn acquire(holder: &str) -> Command<Bytes> {
    let (name, holder, value) = (bytes("s"), bytes(holder), Bytes::new());
    let want = Want::Exclusive;
    let acquire = Acquire { name, holder, want, lease: 1 << 35, waits: true, value };
    Command::Semaphore(SemaphoreCommand::AcquireProvisional { acquire, call: 9 })
}

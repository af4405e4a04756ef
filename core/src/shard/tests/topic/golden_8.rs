//! Golden bytes of entry version 8, in the Raft log and in the store. The wire tests cover the
//! queries.

use super::golden_7::{
    assert_rows, configure_queue, cron_step, hex, job, keyed, pause_key, set_cron,
};
use super::*;
use crate::encoding::encode;
use crate::shard::command::version_of;
use crate::shard::topic::job::attempt::{Attempt, Cause};
use crate::shard::topic::job::command::{JobCommand, JobFailure, JobTarget, NewJob};
use crate::shard::topic::job::cron::Recurrence;

/// One of each command that needs version 8, with its encoding.
fn commands() -> Vec<(Command<Bytes>, &'static str)> {
    let claim = ClaimId { proc: 1, number: 2 };
    let delayed = NewJob { due: Some(Due::At(5)), reference: Some(bytes("r")), ..keyed("k", -2) };
    let addition = TopicOp::Add { ms: None, name: bytes("p"), jobs: family("r", 1) };
    let step = cron_step(2, 5);
    vec![
        (add(vec![delayed]), "0c01740170000101610301680001016bfe020101050101720000"),
        (
            transact(vec![on("t", addition)]),
            "0700010501740600017002000000000200010172010101610301680001016b0000",
        ),
        (job(JobCommand::defer(claim, 3)), "0c017401700b010203"),
        (
            job(JobCommand::FireLate { name: bytes("c"), step, missed: 3 }),
            "0c017401700c01630205000f017703",
        ),
        (job(JobCommand::RewindCron { name: bytes("c"), step }), "0c017401700d01630205000f0177"),
        (report_job(claim), "0c017401700e0102017703010167010176"),
        (complete_job(claim), "0c017401700f01020177030176"),
        (fail_job(claim), "0c01740170100102017703000180c8afa025016b01650173"),
        (cancel_job(6), "0c0174017011006406"),
        (job(JobCommand::Cancel(JobTarget::Ref(bytes("r")))), "0c0174017011010172"),
        (job(JobCommand::RetryRef(bytes("r"))), "0c01740170120172"),
        (job(JobCommand::RemoveRef(bytes("r"))), "0c01740170130172"),
    ]
}

#[test]
fn commands_are_frozen() {
    for (command, frozen) in commands() {
        let encoded = encode(&command);
        assert_eq!(hex(&encoded), frozen, "{command:?}");
        assert_eq!((postcard::from_bytes(&encoded), version_of(&encoded)), (Ok(command), 8));
    }
}

#[test]
fn new_commands_are_malformed_only_before_version_8() {
    for (command, _) in commands() {
        let mut bench = Bench { version: 7, ..Bench::new() };
        assert_eq!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
        bench.version = 8;
        assert_ne!(bench.one(command.clone()), Outcome::Malformed, "{command:?}");
    }
}

#[test]
fn the_rows_of_families_and_attempts_are_frozen() {
    let mut bench = Bench { version: 8, now: 3, ..Bench::new() };
    bench.all(&[configure_queue(), add(family("r", 6))]);
    bench.now += 4;
    let claims = bench.take_ids(4, 1);
    bench.all(&[complete_job(claims[0]), fail_job(claims[1]), report_job(claims[2])]);
    bench.all(&[cancel_job(4), cancel_job(5), cancel_job(6)]); // The first of these is running.
    bench.one(add(family("o", 1)));
    bench.one(job(JobCommand::RemoveRef(bytes("o"))));

    assert_rows(
        &bench,
        &[key::TOPIC, key::ATTRIBUTES, key::JOB],
        &[
            "06000174=0009001c640101010000008094ebdc03018394ebdc03000000000000010901",
            "060103017470=0100020180e497d01201000900040100000000006401640164010680bcc1960b80d0acf\
             30e007d00",
            "06030301747003=030100000787e497d01200010001",
            "06030301747004=040100000787e497d01200010100",
            "06050301747002=00",
            "060603017470=01010301070800090a010b0c000d0180d0dbc3f40280e4c6a0f80200000001010000010\
             10201020100000000000100016b016b000100000506dc560800000000000000020784c8afa0250800000\
             0000000000209040800000000000000050a0408000000000000000112041000000000000000080000000\
             000000009e0ede983110000000104b7bbfaa004010000000000000000010201",
            "1001740000000000000000=000000000001017200010600000000",
            "1001740000000000000001=01016b0000000000010000",
            "1001740000000000000002=01016b0000000000010000",
            "1001740000000000000003=01016b0000000000010000",
            "1001740000000000000004=01016b0000000000010000",
            "1001740000000000000005=01016b0000000000010000",
            "1001740000000000000006=01016b0000000000010000",
            "1001740000000000000007=000000000001016f00010100000000",
            "1001740000000000000008=01016b0000000000010700",
            "11017400000000000000010000000000000001000000000000000000=000000000000000000000000640\
             00000000101720001030100020000000000",
            "11017400000000000000010000000000000001000000000000000001=0501016b0000000000000100000\
             464000000000001000000010101776100",
            "11017400000000000000010000000000000001000000000000000002=0301016b0001f44e00010101650\
             100010000046484c8afa025000000000100000000000100",
            "11017400000000000000010000000000000001000000000000000003=0201016b0000000000000100000\
             464000000000001000000000000",
            "11017400000000000000010000000000000001000000000000000004=0201016b0000000000000100000\
             464000000000001000000000000",
            "11017400000000000000010000000000000001000000000000000005=0401016b0000000000000000000\
             464000000000001000001000000",
            "11017400000000000000010000000000000001000000000000000006=0401016b0000000000000000000\
             464000000000001000001000000",
            "11017400000000000000010000000000000001000000000000000008=0101016b0000000000000000000\
             464000000000001070000000000",
            "11017400000000000000010000000000000001016b=010000080801020101909ddfa0100100640000000\
             104a3e797880401",
            "11017400000000000000010000000000000001060000000000002b5c0000000000000002=",
            "110174000000000000000100000000000000010700000002540be4040000000000000002=",
            "110174000000000000000100000000000000010900000000000000040000000000000005=",
            "110174000000000000000100000000000000010900000000000000040000000000000006=",
            "110174000000000000000100000000000000010a00000000000000040000000000000001=",
            "110174000000000000000100000000000000010d72=00",
            "110174000000000000000100000000000000010e0000000000000003=01017761010167010176",
            "110174000000000000000100000000000000010f0000000000000001=01010176",
            "110174000000000000000100000000000000010f0000000000000005=0300",
            "110174000000000000000100000000000000010f0000000000000006=0300",
            "11017400000000000000010000000000000001100000000000000000=",
            "11017400000000000000010000000000000001110000000000000000=01010165016b01730101776164",
            "110174000000000000000100000000000000011200000000000000040000000000000008000000000000\
             0009=",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 6_601_777_307_304_538_656);
}

#[test]
fn the_rows_of_an_active_copy_are_frozen() {
    let mut bench = Bench { version: 8, ..Bench::new() };
    bench.all(&[pause_key(), add(vec![keyed("o", 0), NewJob::default(), NewJob::default()])]);
    for claim in bench.take_ids(2, 1) {
        bench.end(claim, Ending::Ack).unwrap();
    }
    bench.tick(61 * SECOND);
    bench.tick(122 * SECOND); // Retention copies the job of the paused key.

    assert_rows(
        &bench,
        &[key::TOPIC, key::JOB],
        &[
            "06000174=03030404640101010000008094ebdc0300000000000000010101",
            "060103017470=01000a0180c8afa0250100030002010000000000640164016401904e8094ebdc0380e0a\
             596bb1100c80100",
            "060603017470=01010000010001808088ba90adcd0400000100020000000001000000000101000000000\
             00000000000000000040104640003808891bec60303000000",
            "11017400000000000000010000000000000000046f=0102010001",
            "11017400000000000000010000000000000001000000000000000000=0101016f0000000000000000010\
             06400000001640400000000000000",
            "11017400000000000000010000000000000001016f=010000000001000000000000",
            "11017400000000000000010000000000000001030000000000000000=6400016103016800",
            "110174000000000000000100000000000000010b0000000000000000=64",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 14_138_311_498_198_579_955);
}

#[test]
fn the_row_of_a_rewound_schedule_is_frozen() {
    let mut bench = Bench { version: 8, ..Bench::new() };
    bench.one(set_cron(Recurrence::Every(1000)));
    bench.wall_ms = 70_200;
    for command in [
        JobCommand::PlanCron { name: bytes("c"), step: cron_step(2, 70_100) },
        JobCommand::Fire { name: bytes("c"), step: cron_step(3, 70_110) },
        JobCommand::FireLate { name: bytes("c"), step: cron_step(4, 70_200), missed: 8 },
        JobCommand::RewindCron { name: bytes("c"), step: cron_step(5, 70_100) },
    ] {
        assert_eq!(bench.one(job(command)), Outcome::Topic(TopicOutcome::Changed(true)));
    }

    assert_rows(
        &bench,
        &[key::TOPIC],
        &[
            "06000174=00020002b8a4040101010000008094ebdc03018094ebdc03000000000000010206",
            "060103017470=01000a0180c8afa025010002000000000000000064000001904e8094ebdc0380e0a596b\
             b1100c80100",
            "060603017470=01010000010001808088ba90adcd040000000000000008000200000000000000000001f\
             f016b016b0000000000000000",
            "0607030174700163=01e80706e8a30401770001016bff0101b8a40401020801dea3040177e8a3040177",
        ],
    );
    assert_eq!(standing(&bench.worker).0, 7_760_024_748_178_435_382);
}

#[test]
fn the_row_of_a_destroyed_queue_is_frozen() {
    let mut bench = Bench { version: 8, ..Bench::new() };
    bench.one(add(vec![NewJob::default(); 2]));
    bench.change(ProcOp::Destroy).unwrap();

    assert_rows(&bench, &[key::JOB], &["110174000000000000000000000000000000000c70=02"]);
    assert_eq!(standing(&bench.worker).0, 335_593_028_399_562_393);
}

fn add(jobs: Vec<NewJob<Bytes>>) -> Command<Bytes> {
    job(JobCommand::Add { jobs, dedupe: None })
}

fn family(reference: &str, children: u32) -> Vec<NewJob<Bytes>> {
    let reference = Some(bytes(reference));
    let parent = NewJob { reference, children: Some(children), ..NewJob::default() };
    [parent].into_iter().chain((0..children).map(|_| keyed("k", 0))).collect()
}

fn report_job(claim: ClaimId) -> Command<Bytes> {
    job(attempt(claim).report(Some(bytes("g")), Some(bytes("v"))))
}

fn complete_job(claim: ClaimId) -> Command<Bytes> {
    job(attempt(claim).complete(bytes("v")))
}

/// The delay is long enough for a timer on the wall clock.
fn fail_job(claim: ClaimId) -> Command<Bytes> {
    let cause = Cause::new(bytes("k"), bytes("e"), bytes("s"));
    job(attempt(claim).fail(JobFailure::Retry(Some(10 * SECOND)), cause))
}

fn cancel_job(seq: u64) -> Command<Bytes> {
    job(JobCommand::Cancel(JobTarget::Id(id(100, seq))))
}

fn attempt(claim: ClaimId) -> Attempt<Bytes> {
    Attempt::new(claim, bytes("w"), 3)
}

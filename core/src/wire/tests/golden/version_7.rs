//! Golden bytes of the queries and responses that protocol version 7 added.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Golden, answer, ask, b};
use crate::disk::DiskLevel;
use crate::ids::{GroupId, LogIndex, MemberId, Revision, Term};
use crate::shard::command::{Answer, Description, PartitionInfo, Query};
use crate::shard::topic::command::{OnMaxReclaims, ProcRules};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::{ClaimId, LogId, Offset};
use crate::shard::topic::job::cron::{CronSpec, Moment, Recurrence, Timing};
use crate::shard::topic::job::options::{KeyLimits, KeySettings, QueueOptions, Rate};
use crate::shard::topic::job::query::*;
use crate::shard::topic::options::Backoff;
use crate::shard::topic::query::*;
use crate::wire::message::Fitness;

pub(super) fn all() -> Vec<Golden> {
    [queries(), responses(), job_responses()].concat()
}

#[test]
fn states_and_levels_are_frozen() {
    use JobState::{Completed, Dead, Delayed, Retrying, Running, Waiting};
    let states = [Delayed, Waiting, Running, Retrying, Dead, Completed];
    assert_eq!(postcard::to_vec(&states).unwrap(), [0, 1, 2, 3, 4, 5]);
    let levels = [DiskLevel::Normal, DiskLevel::Full, DiskLevel::Critical, DiskLevel::Exhausted];
    assert_eq!(postcard::to_vec(&levels).unwrap(), [0, 1, 2, 3]);
    let fitness = [Fitness::Ready, Fitness::Behind, Fitness::Unable, Fitness::Stopping];
    assert_eq!(postcard::to_vec(&fitness).unwrap(), [0, 1, 2, 3]);
}

fn queries() -> Vec<Golden> {
    let topic = |query: TopicQuery| ask(Query::Topic { topic: b(b"t"), query: query.into() });
    let job = |query| topic(TopicQuery::Job { name: b(b"p"), query });
    let first = ClaimId { proc: 3, number: 4 };
    let (state, key) = (Some(JobState::Dead), Some(b(b"k")));
    let jobs = JobQuery::Jobs { state, key, from: cursor(), until: Some(3), limit: 9 };
    let due = JobQuery::Due { after: Some(Box::new(due_schedule())), until_ms: 9 };
    vec![
        (
            "query grants",
            topic(TopicQuery::Granted { name: b(b"p"), first, claims: 9 }),
            "0dc8010308017410017003040901",
        ),
        ("diagnose", topic(TopicQuery::Diagnose { name: b(b"p") }), "0dc8010308017411017001"),
        ("describe", topic(TopicQuery::Describe), "0dc801030801741201"),
        ("describe all", topic(TopicQuery::DescribeAll), "0dc801030801741301"),
        (
            "was cancelled",
            topic(TopicQuery::WasCancelled { key: b(b"k") }),
            "0dc8010308017414016b01",
        ),
        ("worst procs", topic(TopicQuery::WorstProcs { limit: 9 }), "0dc80103080174150901"),
        ("queue status", job(JobQuery::Status), "0dc801030801741601700001"),
        ("list queues", job(JobQuery::Queues), "0dc801030801741601700101"),
        ("get a job", job(JobQuery::Get(ID)), "0dc8010308017416017002050601"),
        ("list jobs", job(jobs), "0dc8010308017416017003010401016b070801030901"),
        (
            "list keys",
            job(JobQuery::Keys { from: b(b"k"), limit: 9 }),
            "0dc8010308017416017004016b0901",
        ),
        (
            "list schedules",
            job(JobQuery::Schedules { from: b(b"c") }),
            "0dc8010308017416017005016301",
        ),
        (
            "list due schedules",
            job(due),
            "0dc80103080174160170060101740170016301020304000105010b0901",
        ),
    ]
}

fn responses() -> Vec<Golden> {
    let topic = |found: TopicAnswer| answer(Answer::Topic(found.into()));
    let info = PartitionInfo {
        keys: 1,
        bytes: 2,
        revision: Revision(3),
        applied: LogIndex(4),
        applied_term: Term(5),
        group: GroupId(6),
        budget: None,
    };
    let partition = Description { info, leader: Some(MemberId(7)), voters: vec![MemberId(8)] };
    let info = TopicInfo { topic: b(b"t"), length: 3, bytes: 4, last: ID, retention: None };
    let status = TopicStatus { info, scheduled: 7, removes_only_finished: true };
    let granted = TopicAnswer::Granted { claims: vec![(claim(), TIMEOUTS)], next: 9 };
    let worst = TopicAnswer::Worst { procs: vec![proc()], disabled: 2, behind: 3 };
    vec![
        (
            "partition",
            answer(Answer::Described(Box::new(partition))),
            "0ec801000b01020304050601070108",
        ),
        ("granted", topic(granted), "0ec801000811010304010164010506016100020109"),
        (
            "diagnosis",
            topic(TopicAnswer::Diagnosis(proc(), Some(LastFailure::TimedOut))),
            "0ec80100081201740170010200010005060008090000010102030407080105060100",
        ),
        (
            "described",
            topic(TopicAnswer::Described(vec![status])),
            "0ec80100081301017403040506000701",
        ),
        ("cancelled", topic(TopicAnswer::WasCancelled(true)), "0ec80100081401"),
        (
            "worst",
            topic(worst),
            "0ec8010008150101740170010200010005060008090000010102030407080105060203",
        ),
    ]
}

fn job_responses() -> Vec<Golden> {
    let job = |found: JobAnswer| answer(Answer::Topic(TopicAnswer::Job(found.into()).into()));
    let details = JobDetails {
        key: Some(b(b"k")),
        priority: -2,
        due_ms: Some(3),
        schedule: Some((b(b"c"), 4)),
        last_error: Some(LastFailure::Error(b(b"e"))),
    };
    let claims = vec![(claim(), TIMEOUTS, Some(Box::new(details.clone())))];
    let (state, headers) = (JobState::Retrying, Headers::new([("h", "v")]).unwrap());
    let jobs = vec![JobRecord { id: ID, state, attempts: 2, details, headers, payload: b(b"a") }];
    let keys = vec![KeyStatus {
        key: b(b"k"),
        waiting: 2,
        running: 3,
        retrying: 4,
        limits: KeyLimits { concurrency: 5, rate: None },
        overrides: KeySettings::new().concurrency(6),
        is_paused: true,
    }];
    let schedules = vec![ScheduleStatus {
        name: b(b"c"),
        spec: CronSpec { rule: Recurrence::Every(2), key: None, priority: 3, overlap: true },
        payload: b(b"a"),
        next_ms: Some(4),
        last_job: Some(ID),
        added: 7,
        skipped: 8,
    }];
    let due = JobAnswer::Due { schedules: vec![due_schedule()], next_ms: Some(9) };
    vec![
        (
            "queues",
            job(JobAnswer::Queues { queues: vec![queue()], has_more: true }),
            "0ec80100081600010174017001020300040005060007010809000a0b000c000d00010164010203040506\
             0708090a0b010c0d010e01",
        ),
        (
            "jobs",
            job(JobAnswer::Jobs { jobs, next: Some(cursor()), now: 9 }),
            "0ec80100081601010506030201016bfe010301016304010101650401680176016101070809",
        ),
        (
            "keys",
            job(JobAnswer::Keys { keys, next: Some(b(b"l")) }),
            "0ec8010008160201016b02030405000106000101016c",
        ),
        (
            "schedules",
            job(JobAnswer::Schedules { schedules, next: Some(b(b"d")) }),
            "0ec801000816030101630102000301016101040105060708010164",
        ),
        ("due schedules", job(due), "0ec801000816040101740170016301020304000105010b0109"),
        (
            "granted jobs",
            job(JobAnswer::Granted { claims, next: 9, has_rate: true }),
            "0ec8010008160501030401016401050601610002010101016bfe010301016304010101650901",
        ),
    ]
}

pub(super) fn queue() -> QueueStatus {
    let seconds = Duration::from_secs;
    let options = QueueOptions {
        attempts: Some(2),
        backoff: (seconds(3), seconds(4)),
        jitter: 5,
        stall_timeout: seconds(6),
        max_running: 7,
        rate: Some(Rate::new(8, seconds(9)).burst(10)),
        per_key: KeyLimits { concurrency: 11, rate: None },
        keep_dead: seconds(12),
        keep_completed: seconds(13),
        dead_letter: Some(b(b"d")),
    };
    QueueStatus {
        name: b(b"t"),
        proc: b(b"p"),
        options,
        is_paused: true,
        counts: JobCounts {
            delayed: 2,
            waiting: 3,
            running: 4,
            retrying: 5,
            dead: 6,
            completed: 7,
        },
        totals: JobTotals { completed: 8, failed: 9, dead: 10, skipped: 11 },
        waiting_since_ms: Some(12),
        schedules: 13,
        next_occurrence_ms: Some(14),
        bytes: None,
        oldest_job: None,
        cancelled: 0,
        workers: None,
    }
}

fn proc() -> ProcStatus {
    let on_max_reclaims = OnMaxReclaims::Continue;
    let info = ProcInfo {
        topic: b(b"t"),
        name: b(b"p"),
        offset: Offset::Live,
        rules: ProcRules { max_reclaims: 2, reclaim_timeout: None, on_max_reclaims },
        is_disabled: false,
        next: 5,
        lag: 6,
        claim: None,
        reclaims: 8,
        created_ms: 9,
        claimed_ms: None,
        acked_ms: None,
    };
    ProcStatus {
        info,
        is_shared: true,
        max_pending: Some(2),
        backoff: Backoff { min: 3, max: 4 },
        pending: 7,
        retries: 8,
        oldest: Some(ID),
    }
}

pub(super) fn claim() -> OpenClaim {
    let page = RecordPage { logs: vec![Log { id: ID, body: b(b"a") }], headers: Vec::new() };
    OpenClaim { number: 3, attempts: 4, dead_letter: Some(b(b"d")), page }
}

fn due_schedule() -> DueSchedule {
    let (after, due) = (Moment { ms: 4, offset: None }, Some(Moment { ms: 5, offset: Some(-6) }));
    let timing = Timing { rule: Recurrence::Every(2), revision: 3, after, due };
    DueSchedule { topic: b(b"t"), proc: b(b"p"), name: b(b"c"), timing }
}

pub(super) fn cursor() -> JobCursor {
    postcard::from_bytes(&[7, 8]).unwrap()
}

pub(super) const ID: LogId = LogId { ms: 5, seq: 6 };
pub(super) const TIMEOUTS: Timeouts = Timeouts { count: 2, runs_alone: true };

//! Golden bytes of the queries and responses that protocol version 8 added.

use alloc::vec;
use alloc::vec::Vec;

use super::version_7::{ID, TIMEOUTS, claim, cursor, queue};
use super::{Golden, answer, ask, b};
use crate::shard::command::{Answer, Query};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::job::command::JobTarget;
use crate::shard::topic::job::query::*;
use crate::shard::topic::job::view::*;
use crate::shard::topic::query::{LastFailure, TopicAnswer, TopicQuery};

pub(super) fn all() -> Vec<Golden> {
    [queries(), responses()].concat()
}

#[test]
fn the_outcomes_of_children_are_frozen() {
    use ChildOutcome::{Cancelled, Completed, Dead, Pending, Removed};
    let outcomes = [Pending, Completed, Dead, Cancelled, Removed];
    assert_eq!(postcard::to_vec(&outcomes).unwrap(), [0, 1, 2, 3, 4]);
}

#[test]
fn the_fields_of_a_usage_are_frozen() {
    let status = QueueStatus {
        bytes: Some(2),
        oldest_job: Some(ID),
        cancelled: 3,
        workers: Some(4),
        ..queue()
    };
    assert_eq!(
        measured().into_queues(),
        JobAnswer::Queues { queues: vec![status], has_more: true }
    );
}

fn queries() -> Vec<Golden> {
    let topic = |query: TopicQuery| ask(Query::Topic { topic: b(b"t"), query: query.into() });
    let job = |query| topic(TopicQuery::Job { name: b(b"p"), query });
    let list = JobQuery::list(Some(JobState::Dead), Some(b(b"k")), cursor(), 9);
    let workers = JobQuery::Workers(vec![((b(b"u"), b(b"q")), 2)]);
    vec![
        ("measure a queue", job(JobQuery::Measure), "0dc801030801741601700701"),
        ("measure all queues", job(JobQuery::MeasureAll), "0dc801030801741601700801"),
        (
            "list dead jobs",
            job(JobQuery::dead(cursor(), Some(3))),
            "0dc80103080174160170090708010301",
        ),
        ("remains of a queue", job(JobQuery::Remains), "0dc801030801741601700a01"),
        (
            "inspect a job",
            job(JobQuery::Inspect(JobTarget::Id(ID))),
            "0dc801030801741601700b00050601",
        ),
        ("list views", job(list), "0dc801030801741601700c010401016b07080901"),
        (
            "wait for a job",
            job(JobQuery::Wait(JobTarget::Ref(b(b"r")))),
            "0dc801030801741601700d01017201",
        ),
        (
            "list children",
            job(JobQuery::children(JobTarget::Id(ID), 2)),
            "0dc801030801741601700e0005060201",
        ),
        ("worker started", job(JobQuery::WorkerStarted), "0dc801030801741601700f01"),
        ("worker stopped", job(JobQuery::WorkerStopped), "0dc801030801741601701001"),
        ("workers", job(workers), "0dc801030801741601701101017501710201"),
    ]
}

fn responses() -> Vec<Golden> {
    let job = |found: JobAnswer| answer(Answer::Topic(TopicAnswer::Job(found.into()).into()));
    let views = JobAnswer::Views { jobs: vec![view()], next: Some(cursor()), now: 9 };
    let child = Child { id: ID, outcome: ChildOutcome::Completed, result: Some(b(b"v")) };
    let page = ChildPage { parent: ID, children: vec![child], next: Some(2) };
    let granted = JobAnswer::GrantedRelated {
        claims: vec![(claim(), TIMEOUTS, None)],
        next: 9,
        has_rate: true,
        relations: vec![(3, relations())],
    };
    vec![
        (
            "measured",
            job(measured()),
            "0ec80100081606010174017001020300040005060007010809000a0b000c000d00010164010203040506\
             0708090a0b010c0d010e0201050603010401",
        ),
        ("left topic", job(JobAnswer::LeftTopic), "0ec80100081607"),
        (
            "views",
            job(views),
            "0ec801000816080105060402000000000004016801760161010172010201030405060701010177080109\
             0101670101760102010165016b0173010178030401070809",
        ),
        (
            "children",
            job(JobAnswer::Children(Some(page))),
            "0ec80100081609010506010506010101760102",
        ),
        (
            "granted related jobs",
            job(granted),
            "0ec8010008160a010304010164010506016100020100090101030101720102010304050607",
        ),
        ("noted", job(JobAnswer::Noted), "0ec8010008160b"),
    ]
}

fn measured() -> JobAnswer {
    let usage = postcard::from_bytes(&[2, 1, 5, 6, 3, 1, 4]).unwrap();
    JobAnswer::Measured { queues: vec![(queue(), usage)], has_more: true }
}

fn view() -> JobView {
    let record = JobRecord {
        id: ID,
        state: JobState::Dead,
        attempts: 2,
        details: JobDetails::default(),
        headers: Headers::new([("h", "v")]).unwrap(),
        payload: b(b"a"),
    };
    let failure = FailureRecord {
        attempt: 2,
        error: LastFailure::Error(b(b"e")),
        kind: b(b"k"),
        stack: b(b"s"),
        start: Some(Start { worker: b(b"x"), ms: 3 }),
        ended_ms: 4,
    };
    JobView {
        record,
        relations: relations(),
        is_cancelled: true,
        start: Some(Start { worker: b(b"w"), ms: 8 }),
        ended_ms: Some(9),
        progress: Some(b(b"g")),
        result: Some(b(b"v")),
        failures: vec![failure],
    }
}

fn relations() -> Relations {
    let counts = ChildCounts { pending: 3, completed: 4, dead: 5, cancelled: 6, removed: 7 };
    Relations { reference: Some(b(b"r")), parent: Some(2), children: Some(counts) }
}
